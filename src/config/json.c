/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON, parsed by jansson. Jansson knows neither comments nor the lines of values, so a scanner
 * blanks the comments first, and then follows the text token by token while the tree is copied.
 */
#include "config/document.h"

#ifdef HAVE_JANSSON
#include <jansson.h>

struct scanner {
    struct document *document;
    char *at; /* the text ends with a NUL */
    uint32_t line;
};

static bool
blank_comment(struct scanner *scanner)
{
    char *end = scanner->at + strcspn(scanner->at, "\r\n");
    if (scanner->at[1] == '*') {
        end = strstr(scanner->at + 2, "*/");
        if (!end)
            return document_fail(scanner->document, scanner->line,
                                 "this comment has no closing */");
        end += 2;
    }
    for (char *c = scanner->at; c < end; c++)
        if (*c != '\n')
            *c = ' ';
    return true;
}

static void
skip_any(struct scanner *scanner, const char *skipped)
{
    for (; *scanner->at && strchr(skipped, *scanner->at); scanner->at++)
        scanner->line += *scanner->at == '\n';
}

/* Step over a string, a word or one other character. */
static void
skip_token(struct scanner *scanner)
{
    char *at = scanner->at;
    if (*at == '"') {
        for (at++; *at && *at != '"' && *at != '\n'; at++)
            at += at[0] == '\\' && at[1] && at[1] != '\n';
        scanner->at = at + (*at == '"');
        return;
    }
    size_t count = strcspn(at, " \t\r\n,:[]{}\"/#");
    scanner->at += count ? count : 1;
}

/* Besides blanking comments, refuse deep nesting before jansson recurses into it, and name the
 * common slips. */
static bool
prepare(struct scanner scanner)
{
    struct document *document = scanner.document;
    uint32_t comma_line = 0, tokens = 0;
    int depth = 0;
    for (skip_any(&scanner, " \t\r\n"); *scanner.at; skip_any(&scanner, " \t\r\n")) {
        char c = *scanner.at;
        if (c == '/' && (scanner.at[1] == '/' || scanner.at[1] == '*')) {
            if (!blank_comment(&scanner))
                return false;
            continue;
        }
        if (c == '#')
            return document_fail(document, scanner.line, "a comment in JSON begins with //, not #");
        if (c == '\'')
            return document_fail(document, scanner.line,
                                 "JSON needs double quotes, not single ones");
        if ((c == ']' || c == '}') && comma_line)
            return document_fail(document, comma_line, "a trailing comma before %c; remove it", c);
        depth += (c == '[' || c == '{') - (c == ']' || c == '}');
        if (depth > (int)DOCUMENT_DEPTH_MAX)
            return document_fail(document, scanner.line,
                                 "values are nested more than %u deep; flatten them",
                                 DOCUMENT_DEPTH_MAX);
        comma_line = c == ',' ? scanner.line : 0;
        tokens++;
        skip_token(&scanner);
    }
    return tokens > 0 || document_fail(document, 0, "the file is empty; JSON needs at least {}");
}

/* Move to the next key or value, and return its line. */
static uint32_t
next_token(struct scanner *scanner)
{
    skip_any(scanner, " \t\r\n,:]}");
    return scanner->line;
}

static void
copy_scalar(struct document *document, struct value *value, json_t *json, const char *token,
            size_t count)
{
    if (json_is_string(json)) {
        value->type = VALUE_STRING;
        value->text = document_text(document, json_string_value(json), json_string_length(json));
    } else if (json_is_number(json)) {
        bool is_whole = strspn(token, "-0123456789") == count;
        document_set_number(document, value, is_whole ? VALUE_INTEGER : VALUE_FLOAT, token, count);
    } else if (json_is_boolean(json)) {
        value->type = VALUE_BOOL;
        value->text = document_text(document, token, count);
        value->spelling = value->text.data;
    }
}

/* Jansson keeps members in the order of the text, and duplicates were refused. */
static struct value *
copy(struct scanner *scanner, json_t *json, struct value *parent, struct document_text key,
     uint32_t line)
{
    struct document *document = scanner->document;
    enum value_type type = json_is_object(json)  ? VALUE_TABLE
                           : json_is_array(json) ? VALUE_ARRAY
                                                 : VALUE_NULL;
    struct value *value = document_add(document, parent, key, type, line);
    if (!value)
        return NULL;
    (void)next_token(scanner);
    const char *token = scanner->at;
    skip_token(scanner);
    copy_scalar(document, value, json, token, (size_t)(scanner->at - token));
    for (size_t i = 0; i < json_array_size(json); i++)
        if (!copy(scanner, json_array_get(json, i), value, (struct document_text){0},
                  next_token(scanner)))
            return NULL;
    for (void *it = json_object_iter(json); it; it = json_object_iter_next(json, it)) {
        const char *name = json_object_iter_key(it);
        uint32_t key_line = next_token(scanner);
        skip_token(scanner);
        if (!copy(scanner, json_object_iter_value(it), value,
                  document_text(document, name, strlen(name)), key_line))
            return NULL;
    }
    return value;
}

bool
json_read(struct document *document, const char *data, size_t count)
{
    struct scanner scanner = {document, text_pool_copy(&document->pool, data, count), 1};
    json_error_t error;
    if (!prepare(scanner))
        return false;
    json_t *json = json_loadb(scanner.at, count,
                              JSON_REJECT_DUPLICATES | JSON_DECODE_ANY | JSON_ALLOW_NUL |
                                  JSON_DECODE_INT_AS_REAL,
                              &error);
    if (!json) {
        /* What jansson quotes may be a password, unless it is a key. */
        char *near = strstr(error.text, " near '");
        if (near && json_error_code(&error) != json_error_duplicate_key)
            *near = '\0';
        return document_fail(document, error.line > 0 ? (uint32_t)error.line : 0,
                             "invalid JSON at column %d: %s%s", error.column, error.text,
                             strcmp(error.text, "invalid token") == 0
                                 ? "; keys, text, sizes and durations need double quotes"
                             : strstr(error.text, "' expected") ? "; is a comma or a quote missing?"
                                                                : "");
    }
    document->root = copy(&scanner, json, NULL, (struct document_text){0}, next_token(&scanner));
    json_decref(json);
    return document->root != NULL;
}

#else

bool
json_read(struct document *document, const char *data, size_t count)
{
    return document_fail(document, 0, "this build has no JSON support; use TOML");
}

#endif
