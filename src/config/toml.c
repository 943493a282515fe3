/* SPDX-License-Identifier: Apache-2.0 */
/* TOML 1.0: keys, tables and arrays. */
#include "config/toml.h"

#define BARE_KEY "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

/* How a table or an array came to be, which decides what may be added to it later. */
enum origin {
    LITERAL, /* written as a value, and so complete */
    IMPLIED, /* `a` of [a.b]; it may still get a header of its own */
    HEADER,  /* [a], or the array and the tables of [[a]] */
    DOTTED   /* `a` of a.b = 1 */
};

bool
toml_fail(struct toml *toml, const char *message)
{
    if (toml->at[0] == '\r' && toml->at[1] != '\n')
        message = "a carriage return without a line feed; save the file with LF or CRLF line ends";
    return document_fail(toml->document, toml->line, "%s", message);
}

bool
toml_is_control(char c)
{
    return ((unsigned char)c < 0x20 && c != '\t') || c == 0x7f;
}

bool
toml_newline(struct toml *toml)
{
    const char *at = toml->at + (*toml->at == '\r');
    if (*at != '\n')
        return false;
    toml->at = at + 1;
    toml->line++;
    return true;
}

static void
skip_spaces(struct toml *toml)
{
    toml->at += strspn(toml->at, " \t");
}

static bool
take(struct toml *toml, char c)
{
    if (*toml->at != c)
        return false;
    toml->at++;
    return true;
}

/* A control character ends the comment, and whatever reads next refuses it. */
static void
skip_comment(struct toml *toml)
{
    skip_spaces(toml);
    if (*toml->at == '#')
        while (!toml_is_control(*toml->at))
            toml->at++;
}

static void
skip_blank_lines(struct toml *toml)
{
    do
        skip_comment(toml);
    while (toml_newline(toml));
}

static bool
read_key_part(struct toml *toml, struct document_text *out_key)
{
    skip_spaces(toml);
    size_t count = strspn(toml->at, BARE_KEY);
    if (count > 0) {
        *out_key = document_text(toml->document, toml->at, count);
        toml->at += count;
    } else if (*toml->at != '"' && *toml->at != '\'') {
        return toml_fail(toml, "expected a key, as in key = \"value\"; comments begin with #");
    } else if (!toml_string(toml, true, out_key)) {
        return false;
    }
    skip_spaces(toml);
    return true;
}

static struct value *
refuse_redefinition(struct toml *toml, const struct value *value)
{
    document_fail(toml->document, toml->line,
                  "\"%.64s\" is already defined on line %u; keep its keys in one place",
                  value->key.data, value->line);
    return NULL;
}

static struct value *
add(struct toml *toml, struct value *parent, struct document_text key, enum value_type type,
    enum origin origin)
{
    struct value *value = document_add(toml->document, parent, key, type, toml->line);
    if (value)
        value->mark = (uint8_t)origin;
    return value;
}

/* Read a dotted key. Returns the table that holds its last part, or NULL. */
static struct value *
read_key(struct toml *toml, struct value *table, bool in_header, struct document_text *out_last)
{
    while (table && read_key_part(toml, out_last)) {
        if (!take(toml, '.'))
            return table;
        struct value *next = document_find(toml->document, table, *out_last);
        if (!next) {
            table = add(toml, table, *out_last, VALUE_TABLE, in_header ? IMPLIED : DOTTED);
            continue;
        }
        if (next->mark == LITERAL || (!in_header && next->mark == HEADER))
            return refuse_redefinition(toml, next);
        if (!in_header)
            next->mark = DOTTED;
        table = next->type == VALUE_ARRAY ? next->last : next;
    }
    return NULL;
}

static bool read_value(struct toml *toml, struct value *parent, struct document_text key);

static bool
read_pair(struct toml *toml, struct value *table)
{
    struct document_text key = {0};
    table = read_key(toml, table, false, &key);
    if (!table)
        return false;
    if (!take(toml, '='))
        return toml_fail(toml, *toml->at == ':'
                                   ? "TOML has key = value, not key: value; is this file YAML?"
                                   : "expected = after the key, as in key = \"value\"");
    skip_spaces(toml);
    return read_value(toml, table, key);
}

static bool
read_array(struct toml *toml, struct value *array)
{
    skip_blank_lines(toml);
    while (!take(toml, ']')) {
        if (!*toml->at)
            return document_fail(toml->document, array->line, "this array has no closing ]");
        if (!read_value(toml, array, (struct document_text){0}))
            return false;
        skip_blank_lines(toml);
        if (!take(toml, ',') && *toml->at != ']' && *toml->at)
            return toml_fail(toml, "expected , or ] after an element of an array");
        skip_blank_lines(toml);
    }
    return true;
}

static bool
read_inline_table(struct toml *toml, struct value *table)
{
    static const char advice[] =
        "an inline table is { a = 1, b = 2 } on one line, without a trailing comma";
    skip_spaces(toml);
    if (take(toml, '}'))
        return true;
    do {
        skip_spaces(toml);
        if (strchr("}#\r\n", *toml->at))
            return toml_fail(toml, advice);
        if (!read_pair(toml, table))
            return false;
        skip_spaces(toml);
    } while (take(toml, ','));
    return take(toml, '}') || toml_fail(toml, advice);
}

/* The recursion ends at DOCUMENT_DEPTH_MAX, where adding a value fails. */
static bool
read_value(struct toml *toml, struct value *parent, struct document_text key)
{
    enum value_type type = take(toml, '[')   ? VALUE_ARRAY
                           : take(toml, '{') ? VALUE_TABLE
                                             : VALUE_STRING;
    struct value *value = add(toml, parent, key, type, LITERAL);
    if (!value)
        return false;
    if (type != VALUE_STRING)
        return type == VALUE_ARRAY ? read_array(toml, value) : read_inline_table(toml, value);
    if (*toml->at == '"' || *toml->at == '\'')
        return toml_string(toml, false, &value->text);
    return toml_scalar(toml, value);
}

/* The rest of [a.b] or [[a.b]] after the first bracket. Returns the table that it opens. */
static struct value *
read_header(struct toml *toml)
{
    struct document_text key = {0};
    bool is_array = take(toml, '[');
    struct value *parent = read_key(toml, toml->document->root, true, &key);
    if (!parent)
        return NULL;
    if (!take(toml, ']') || (is_array && !take(toml, ']'))) {
        toml_fail(toml, "expected the closing bracket of [table] or [[array]]");
        return NULL;
    }
    struct value *value = document_find(toml->document, parent, key);
    bool may_reopen = value && (is_array ? value->type == VALUE_ARRAY && value->mark == HEADER
                                         : value->mark == IMPLIED);
    if (value && !may_reopen)
        return refuse_redefinition(toml, value);
    if (value)
        value->mark = HEADER;
    else
        value = add(toml, parent, key, is_array ? VALUE_ARRAY : VALUE_TABLE, HEADER);
    return value && is_array ? add(toml, value, key, VALUE_TABLE, HEADER) : value;
}

static bool
read_lines(struct toml *toml)
{
    struct value *table = toml->document->root;
    for (skip_blank_lines(toml); *toml->at; skip_blank_lines(toml)) {
        if (toml_is_control(*toml->at))
            return toml_fail(toml, "a control character; remove it");
        if (take(toml, '['))
            table = read_header(toml);
        else if (!read_pair(toml, table))
            return false;
        if (!table)
            return false;
        skip_comment(toml);
        if (*toml->at && !toml_newline(toml))
            return toml_fail(toml, "expected the end of the line; text with spaces needs quotes, "
                                   "and comments begin with #");
    }
    return true;
}

bool
toml_read(struct document *document, const char *data, size_t count)
{
    struct toml toml = {document, document_text(document, data, count).data, .line = 1};
    document->root = add(&toml, NULL, (struct document_text){0}, VALUE_TABLE, HEADER);
    bool parsed = read_lines(&toml);
    wire_writer_deinit(&toml.scratch);
    return parsed;
}
