/* SPDX-License-Identifier: Apache-2.0 */
/*
 * YAML 1.2 with the core schema and merge keys. The tree is built here from libfyaml's events, so
 * that aliases are expanded under the document's limits.
 */
#include "config/document.h"

#ifdef HAVE_LIBFYAML
#include <errno.h>
#include <libfyaml.h>
#include <stdio.h>
#include <stdlib.h>

#define INDICATORS_MAX 100000u
#define DIRECTIVES_MAX 100u
#define DECIMAL "0123456789"
#define STANDARD_TAG "tag:yaml.org,2002:"

struct reader {
    struct document *document;
    struct fy_parser *parser;
    struct fy_diag *diag;
    struct fy_event *event; /* the current one */
    struct value *anchors;  /* a table; each member's `first` is the anchored value */
    uint32_t line;
};

static bool
advance(struct reader *reader)
{
    if (reader->event)
        fy_parser_event_free(reader->parser, reader->event);
    reader->event = fy_parser_parse(reader->parser);
    if (!reader->event) {
        void *cursor = NULL;
        const struct fy_diag_error *error = fy_diag_errors_iterate(reader->diag, &cursor);
        return document_fail(
            reader->document, error && error->line > 0 ? (uint32_t)error->line : reader->line,
            "invalid YAML: %s; check the indentation (spaces, not tabs) and quotes",
            error ? error->msg : "a syntax error");
    }
    const struct fy_mark *mark = fy_event_start_mark(reader->event);
    if (mark && mark->line >= 0)
        reader->line = (uint32_t)mark->line + 1;
    return true;
}

static struct document_text
text_of(struct reader *reader, struct fy_token *token)
{
    size_t count = 0;
    const char *data = token ? fy_token_get_text(token, &count) : NULL;
    return document_text(reader->document, data, data ? count : 0);
}

static bool
is_plain(struct fy_token *token)
{
    return !token || fy_token_scalar_style(token) == FYSS_PLAIN;
}

/* Whether @text is one of @words, each of which has a space on both sides. */
static bool
is_one_of(struct document_text text, const char *words)
{
    char padded[12];
    if (text.count > 8 || strchr(text.data, ' '))
        return false;
    snprintf(padded, sizeof(padded), " %.8s ", text.data);
    return strstr(words, padded) != NULL;
}

static enum value_type
decimal_type(const char *at)
{
    at += *at == '+' || *at == '-';
    size_t digits = strspn(at, DECIMAL);
    at += digits;
    if (digits > 0 && !*at)
        return VALUE_INTEGER;
    if (*at == '.') {
        digits += strspn(at + 1, DECIMAL);
        at += 1 + strspn(at + 1, DECIMAL);
    }
    if (*at == 'e' || *at == 'E') {
        at += 1 + (at[1] == '+' || at[1] == '-');
        digits *= strspn(at, DECIMAL) > 0;
        at += strspn(at, DECIMAL);
    }
    return digits > 0 && !*at ? VALUE_FLOAT : VALUE_STRING;
}

/* 0x1f and 0o17. One that is too large stays a string. */
static void
resolve_prefixed(struct document *document, struct value *value)
{
    const char *text = value->text.data;
    char decimal[24];
    if (value->text.count < 3 || text[0] != '0' || (text[1] != 'x' && text[1] != 'o') ||
        text[2 + strspn(text + 2, text[1] == 'x' ? DECIMAL "abcdefABCDEF" : "01234567")])
        return;
    errno = 0;
    int count = snprintf(decimal, sizeof(decimal), "%llu",
                         strtoull(text + 2, NULL, text[1] == 'x' ? 16 : 8));
    if (errno != 0)
        return;
    value->type = VALUE_INTEGER;
    value->text = document_text(document, decimal, (size_t)count);
}

/* Give an unquoted scalar its type. */
static void
resolve(struct document *document, struct value *value)
{
    static const struct {
        const char *words;
        enum value_type type;
        const char *text;
    } constants[] = {
        {"  ~ null Null NULL ", VALUE_NULL, ""},
        {" true True TRUE ", VALUE_BOOL, "true"},
        {" false False FALSE ", VALUE_BOOL, "false"},
        {" .inf .Inf .INF +.inf +.Inf +.INF ", VALUE_FLOAT, "inf"},
        {" -.inf -.Inf -.INF ", VALUE_FLOAT, "-inf"},
        {" .nan .NaN .NAN ", VALUE_FLOAT, "nan"},
    };
    value->spelling = value->text.data;
    for (size_t i = 0; i < BASE_COUNT_OF(constants); i++) {
        if (is_one_of(value->text, constants[i].words)) {
            value->type = constants[i].type;
            value->text = (struct document_text){constants[i].text, strlen(constants[i].text)};
            return;
        }
    }
    enum value_type type = decimal_type(value->text.data);
    if (type != VALUE_STRING)
        document_set_number(document, value, type, value->text.data, value->text.count);
    else
        resolve_prefixed(document, value);
}

/* The recursion ends at DOCUMENT_DEPTH_MAX, where adding a value fails. */
static struct value *
copy(struct document *document, const struct value *from, struct value *parent,
     struct document_text key, uint32_t line)
{
    struct value *value = document_add(document, parent, key, from->type, line);
    if (!value || !document_count_text(document, from->text.count, line))
        return NULL;
    value->text = from->text;
    value->spelling = from->spelling;
    for (const struct value *child = from->first; child; child = child->next)
        if (!copy(document, child, value, child->key, line))
            return NULL;
    return value;
}

/* An anchor is known only once its value is complete, so no value can contain itself. */
static bool
define_anchor(struct reader *reader, struct document_text name, struct value *value)
{
    if (name.count == 0)
        return true;
    struct value *anchor = document_find(reader->document, reader->anchors, name);
    if (!anchor)
        anchor = document_add(reader->document, reader->anchors, name, VALUE_NULL, reader->line);
    if (anchor)
        anchor->first = value;
    return anchor != NULL;
}

static struct value *
read_alias(struct reader *reader, struct value *parent, struct document_text key, uint32_t line)
{
    struct document_text name = text_of(reader, reader->event->alias.anchor);
    const struct value *anchor = document_find(reader->document, reader->anchors, name);
    if (anchor)
        return copy(reader->document, anchor->first, parent, key, line);
    document_fail(reader->document, reader->line,
                  "an alias without an earlier, complete anchor; quote text that begins with *");
    return NULL;
}

/* `<<: *base` or `<<: [*a, *b]` adds the keys that @table does not have itself. */
static bool
merge(struct document *document, struct value *table, const struct value *merged)
{
    bool is_list = merged->type == VALUE_ARRAY;
    for (const struct value *from = is_list ? merged->first : merged; from;
         from = is_list ? from->next : NULL) {
        if (from->type != VALUE_TABLE)
            return document_fail(document, merged->line, "<< needs a mapping, or a list of them");
        for (const struct value *child = from->first; child; child = child->next)
            if (!document_find(document, table, child->key) &&
                !copy(document, child, table, child->key, child->line))
                return false;
    }
    return true;
}

static struct value *read_node(struct reader *reader, struct value *parent,
                               struct document_text key, uint32_t line);

static bool
read_mapping(struct reader *reader, struct value *table)
{
    struct document *document = reader->document;
    /* Holds keys and merged values, which count toward the depth but are not members. */
    struct value aside = {.type = VALUE_ARRAY, .depth = table->depth}, *merged = NULL;
    while (advance(reader)) {
        if (reader->event->type == FYET_MAPPING_END)
            return !merged || merge(document, table, merged);
        uint32_t line = reader->line;
        const struct value *name = read_node(reader, &aside, (struct document_text){0}, line);
        if (name && name->type >= VALUE_ARRAY)
            return document_fail(document, line, "a key must be text, not a list or a mapping");
        if (!name || !advance(reader))
            return false;
        struct document_text key = name->text;
        if (name->spelling)
            key = (struct document_text){name->spelling, strlen(name->spelling)};
        bool merges = name->spelling && strcmp(name->spelling, "<<") == 0;
        if (merges && merged)
            return document_fail(document, line, "duplicate key <<; write <<: [*a, *b]");
        struct value *value = read_node(reader, merges ? &aside : table, key, line);
        if (!value)
            return false;
        merged = merges ? value : merged;
    }
    return false;
}

static bool
read_sequence(struct reader *reader, struct value *array)
{
    while (advance(reader)) {
        if (reader->event->type == FYET_SEQUENCE_END)
            return true;
        if (!read_node(reader, array, (struct document_text){0}, reader->line))
            return false;
    }
    return false;
}

static bool
read_scalar(struct reader *reader, struct value *value, const char *tag)
{
    struct fy_token *token = reader->event->scalar.value;
    bool is_typed = strcmp(tag, STANDARD_TAG "int") == 0 ||
                    strcmp(tag, STANDARD_TAG "float") == 0 ||
                    strcmp(tag, STANDARD_TAG "bool") == 0 || strcmp(tag, STANDARD_TAG "null") == 0;
    value->text = text_of(reader, token);
    if (is_typed || (!*tag && is_plain(token)))
        resolve(reader->document, value);
    return true;
}

/* Read the node that begins with the current event. */
static struct value *
read_node(struct reader *reader, struct value *parent, struct document_text key, uint32_t line)
{
    struct fy_event *event = reader->event;
    if (event->type == FYET_ALIAS)
        return read_alias(reader, parent, key, line);
    struct document_text anchor = text_of(reader, fy_event_get_anchor_token(event));
    const char *tag = text_of(reader, fy_event_get_tag_token(event)).data;
    /* Ignoring a tag such as !env or !secret would take its argument for the value. */
    if (*tag && strcmp(tag, "!") != 0 && strncmp(tag, STANDARD_TAG, strlen(STANDARD_TAG)) != 0) {
        document_fail(reader->document, reader->line,
                      "custom tags are not supported; quote text that begins with !");
        return NULL;
    }
    enum value_type type = event->type == FYET_MAPPING_START    ? VALUE_TABLE
                           : event->type == FYET_SEQUENCE_START ? VALUE_ARRAY
                                                                : VALUE_STRING;
    struct value *value = document_add(reader->document, parent, key, type, line);
    bool complete = value && (type == VALUE_TABLE   ? read_mapping(reader, value)
                              : type == VALUE_ARRAY ? read_sequence(reader, value)
                                                    : read_scalar(reader, value, tag));
    return complete && define_anchor(reader, anchor, value) ? value : NULL;
}

static bool
read_stream(struct reader *reader)
{
    struct document *document = reader->document;
    struct document_text none = {0};
    reader->anchors = document_add(document, NULL, none, VALUE_TABLE, 0);
    document->root = document_add(document, NULL, none, VALUE_NULL, 1);
    while (advance(reader) && reader->event->type != FYET_STREAM_END) {
        if (reader->event->type != FYET_DOCUMENT_START)
            continue;
        struct value *root = advance(reader) ? read_node(reader, NULL, none, reader->line) : NULL;
        if (!root)
            return false;
        if (root->type == VALUE_NULL) /* a stray --- */
            continue;
        if (document->root->type != VALUE_NULL)
            return document_fail(document, root->line,
                                 "a second YAML document begins here; remove the --- before it");
        document->root = root;
    }
    return !document->error[0];
}

/* libfyaml may buffer every token of a flow collection before it yields an event, at hundreds of
 * bytes each, and takes quadratic time for directives. So both are bounded beforehand. Characters
 * within strings count too, which only a very large file notices. */
static bool
is_affordable(struct document *document, const char *data, size_t count)
{
    size_t indicators = 0, directives = 0;
    for (size_t i = 0; i < count; i++) {
        indicators += strchr("[]{},&!*?", data[i]) != NULL;
        directives += data[i] == '%' && (i == 0 || data[i - 1] == '\n' || data[i - 1] == '\r');
    }
    if (directives > DIRECTIVES_MAX)
        return document_fail(document, 0, "more than %u directives", DIRECTIVES_MAX);
    return indicators <= INDICATORS_MAX ||
           document_fail(document, 0,
                         "too large or too deeply nested: more than %u brackets, commas and other "
                         "YAML indicators",
                         INDICATORS_MAX);
}

static void
drop_output(struct fy_diag *diag, void *user, const char *text, size_t count)
{
}

bool
yaml_read(struct document *document, const char *data, size_t count)
{
    struct reader reader = {.document = document, .line = 1};
    struct fy_diag_cfg diag_settings;
    if (!is_affordable(document, data, count))
        return false;
    fy_diag_cfg_default(&diag_settings);
    diag_settings.fp = NULL;
    diag_settings.output_fn = drop_output;
    reader.diag = fy_diag_create(&diag_settings);
    if (!reader.diag)
        return document_fail(document, 0, "out of memory");
    fy_diag_set_collect_errors(reader.diag, true);
    struct fy_parse_cfg settings = {
        .flags = FYPCF_QUIET | FYPCF_JSON_NONE | FYPCF_DEFAULT_VERSION_1_2, .diag = reader.diag};
    reader.parser = fy_parser_create(&settings);
    const char *text = document_text(document, data, count).data;
    bool parsed = reader.parser && fy_parser_set_string(reader.parser, text, count) == 0
                      ? read_stream(&reader)
                      : document_fail(document, 0, "out of memory");
    if (reader.event)
        fy_parser_event_free(reader.parser, reader.event);
    fy_parser_destroy(reader.parser);
    fy_diag_destroy(reader.diag);
    return parsed;
}

#else

bool
yaml_read(struct document *document, const char *data, size_t count)
{
    return document_fail(document, 0, "this build has no YAML support; use TOML");
}

#endif
