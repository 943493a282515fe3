/* SPDX-License-Identifier: Apache-2.0 */
/* The browser of a typed service's tables, which knows the service only by its schema. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/hex.h"
#include "cluster/admin/internal.h"
#include "cluster/partition/api/api_entries.h"
#include "core/json/member.h"
#include "core/type/type.h"
#include "replica/api/adapter.h"
#include "replica/api/typed_text.h"
#include "replica/locks/protocol.h"
#include "skein/group.h"

#define PAGE_COUNT 50
/* The values of a page share this much, so a shorter page shows more of each. */
#define PAGE_BYTES (512u << 10)
#define KEY_TEXT_BYTES (16u << 10)
#define PATH_BYTES 512

/* ---- the schema, whose lines are "PATH TYPE" ---- */

struct field {
    char name[128], type[128];
};

/* Takes the next line of @schema whose path is @outer, a dot and a name, which may have dots. */
static bool
next_within(const char **schema, const char *outer, struct field *out)
{
    const size_t outer_bytes = strlen(outer);
    while (**schema) {
        const char *line = *schema, *end = strchrnul(line, '\n');
        const char *space = memchr(line, ' ', (size_t)(end - line));
        *schema = end + (*end != '\0');
        if (!space || strncmp(line, outer, outer_bytes) != 0 || line[outer_bytes] != '.')
            continue;
        const char *name = line + outer_bytes + 1;
        snprintf(out->name, sizeof(out->name), "%.*s", (int)(space - name), name);
        snprintf(out->type, sizeof(out->type), "%.*s", (int)(end - space - 1), space + 1);
        return true;
    }
    return false;
}

static bool
next_field(const char **schema, const char *outer, struct field *out)
{
    while (next_within(schema, outer, out))
        if (!strchr(out->name, '.'))
            return true;
    return false;
}

static bool
find_field(const char *schema, const char *outer, const char *name, struct field *out)
{
    while (next_field(&schema, outer, out))
        if (strcmp(out->name, name) == 0)
            return true;
    return false;
}

static bool
is_type(const struct field *field, const char *word)
{
    return strncmp(field->type, word, strlen(word)) == 0;
}

static const char *
schema_of(struct admin_call *call)
{
    const struct adapter *machine = admin_typed_machine(call->admin);
    if (!machine || !call->subject.partitions)
        admin_fail(call, 409, "unsupported", "only a typed service has tables to browse");
    return machine && call->subject.partitions ? machine->extras.schema : NULL;
}

/* Lists the names of the fields of a table's value, or the types of the parts of its key. */
static json_t *
list_fields(const char *schema, const char *table, bool of_key)
{
    json_t *list = json_array();
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "table.%s.%s", table, of_key ? "key" : "value");
    for (struct field field; next_field(&schema, path, &field);)
        if (field.name[0] != '*') /* which stands for the items of a list or a map */
            json_array_append_new(list, admin_json_format("%s", of_key ? field.type : field.name));
    return list;
}

void
admin_list_tables(struct admin_call *call)
{
    const char *schema = schema_of(call), *at = schema;
    if (!schema)
        return;
    json_t *tables = json_array();
    /* A table begins with "table.NAME.key 2 parts, by part 0", and the last table comes first. */
    for (struct field table; next_within(&at, "table", &table);) {
        char *dot = strrchr(table.name, '.');
        if (!dot || !strstr(table.type, " parts, by part "))
            continue;
        *dot = '\0';
        json_array_insert_new(tables, 0,
                              json_pack("{s:o,s:o,s:o}", "name",
                                        admin_json_format("%s", table.name), "key",
                                        list_fields(at, table.name, true), "fields",
                                        list_fields(at, table.name, false)));
    }
    admin_reply(call, json_pack("{s:o}", "tables", tables));
}

/* ---- values ---- */

/* **Returns** what a missing @field stands for, or NULL if that has no simple form. */
static const char *
zero_of(const struct field *field, char out[PATH_BYTES])
{
    static const char *const zeros[][2] = {
        {"optional", "null"}, {"bool", "false"}, {"int", "0"},      {"uint", "0"},
        {"float", "0"},       {"text", "\"\""},  {"bytes", "\"\""}, {"list", "[]"},
        {"set", "[]"},        {"map", "{}"},     {"struct", "{}"}};
    for (size_t i = 0; i < BASE_COUNT_OF(zeros); i++)
        if (is_type(field, zeros[i][0]))
            return zeros[i][1];
    const char *name = field->type + strlen("enum ");
    if (!is_type(field, "enum "))
        return NULL;
    snprintf(out, PATH_BYTES, "\"%.*s\"", (int)strcspn(name, " "), name);
    return out;
}

static void
put_name(struct typed_text *text, size_t start, struct bytes name)
{
    typed_text_word(text, text->count > start ? ",\"" : "\"");
    typed_text_put(text, name);
    typed_text_word(text, "\":");
}

/* Puts the @value of the field @name of @outer. A stored struct lacks the fields that are zero,
 * which a reader would miss, so they are added after the others. The schema limits the depth. */
static void
put_value(struct typed_text *text, const char *schema, /* NOLINT(misc-no-recursion) */
          const char *outer, const char *name, struct skein_json_value value)
{
    struct field field;
    char path[PATH_BYTES], zero_text[PATH_BYTES];
    if (value.text[0] != '{' || !find_field(schema, outer, name, &field) ||
        !(is_type(&field, "struct") || is_type(&field, "optional struct"))) {
        typed_text_put(text, bytes_borrow(value.text, value.bytes));
        return;
    }
    snprintf(path, sizeof(path), "%.380s.%.127s", outer, name);
    typed_text_word(text, "{");
    const size_t start = text->count;
    for (struct skein_json_value at = {0}; skein_json_next(value, &at);) {
        put_name(text, start, bytes_borrow(at.text + 1, at.bytes - 2));
        snprintf(field.name, sizeof(field.name), "%.*s", (int)at.bytes - 2, at.text + 1);
        skein_json_next(value, &at);
        put_value(text, schema, path, field.name, at);
    }
    for (const char *at = schema, *zero; next_field(&at, path, &field);) {
        if (json_find_member(value, field.name, &(struct skein_json_value){0}) ||
            !(zero = zero_of(&field, zero_text)))
            continue;
        put_name(text, start, bytes_borrow(field.name, strlen(field.name)));
        put_value(text, schema, path, field.name, (struct skein_json_value){zero, strlen(zero)});
    }
    typed_text_word(text, "}");
}

/* ---- pages ---- */

struct browser {
    const char *schema, *table;
    char path[PATH_BYTES];  /* of the table */
    struct wire_writer key; /* begins with the page's prefix */
    struct partition_rows page;
    char text[PAGE_BYTES];
};

/* Appends the part @index of a key, whose text is @word. **Returns** why it cannot be, or NULL. */
static const char *
add_part(struct browser *browser, size_t index, const char *word, size_t bytes)
{
    struct field shape, field;
    char path[PATH_BYTES + 8], name[24], *end;
    snprintf(path, sizeof(path), "%s.key", browser->path);
    snprintf(name, sizeof(name), "%zu", index);
    if (!find_field(browser->schema, browser->path, "key", &shape) ||
        !find_field(browser->schema, path, name, &field))
        return "does not exist";
    struct skein_key_part part = {word, bytes,
                                  .routes = !strcmp(strrchr(shape.type, ' ') + 1, name)};
    if (!is_type(&field, "text")) {
        errno = 0;
        part.text = NULL;
        part.number = word[0] == '-' ? (uint64_t)strtoll(word, &end, 10) : strtoull(word, &end, 10);
        part.is_negative = word[0] == '-' && part.number != 0;
        if (errno != 0 || bytes == 0 || end != word + bytes)
            return "must be an integer";
    }
    key_put_part(&browser->key, &part);
    return NULL;
}

/* @given is the text of the first part, or an array of the first parts. */
static bool
read_prefix(struct admin_call *call, struct browser *browser, const char *given)
{
    struct skein_json_value parts;
    const char *why = NULL;
    size_t count = 0;
    wire_put_raw(&browser->key, browser->table, strlen(browser->table) + 1);
    if (given[0] == '[' && skein_json_parse(given, strlen(given), &parts) >= 0) {
        for (struct skein_json_value at = {0}; !why && skein_json_next(parts, &at); count++) {
            size_t bytes = at.bytes;
            memcpy(browser->text, at.text, bytes);
            if (at.text[0] == '"')
                bytes = skein_json_unquote(at, browser->text);
            browser->text[bytes] = '\0';
            why = add_part(browser, count, browser->text, bytes);
        }
    } else if (given[0]) {
        why = add_part(browser, count++, given, strlen(given));
    }
    if (why)
        admin_fail(call, 400, "invalid", "part %zu of the key of %s %s; skein rows shows the parts",
                   count, browser->table, why);
    return !why;
}

static json_t *
describe_row(struct browser *browser, const struct partition_row *row, size_t prefix_bytes)
{
    struct typed_text text = {browser->text, KEY_TEXT_BYTES};
    struct skein_json_value value;
    browser->key.count = prefix_bytes;
    wire_put_raw(&browser->key, row->key.data, row->key.count);
    typed_text_key(&text, txn_view(&browser->key));
    json_t *key = admin_json_bytes(text.data, text.count);
    /* The text is shorter than a value that the partition has cut, so it shows that cut too. */
    text = (struct typed_text){browser->text, browser->page.value_bytes_max};
    if (skein_json_parse((const char *)row->value.data, row->value.count, &value) >= 0)
        put_value(&text, browser->schema, browser->path, "value", value);
    else
        typed_text_put(&text, row->value);
    return json_pack("{s:o,s:o,s:b}", "key", key, "value", admin_json_bytes(text.data, text.count),
                     "cut", text.is_cut);
}

static void
browse(struct admin_call *call, struct browser *browser)
{
    struct partition_rows *page = &browser->page;
    page->prefix = txn_view(&browser->key);
    page->count_max = (uint32_t)admin_integer_or(call->args, "limit", PAGE_COUNT);
    page->value_bytes_max = PAGE_BYTES / page->count_max;
    int rc = partition_read_rows(call->subject.partitions, page, call->deadline_ns);
    if (rc < 0) {
        admin_fail_with(call, rc,
                        rc == -SKEIN_EFORMAT ? "a node runs an older release; upgrade all nodes"
                                             : "");
        return;
    }
    json_t *rows = json_array();
    for (size_t i = 0; i < page->count; i++) {
        json_array_append_new(rows, describe_row(browser, &page->rows[i], page->prefix.count));
        if (skein_should_yield())
            skein_yield();
    }
    json_t *cursor = page->from_bytes ? admin_json_hex(page->from, page->from_bytes) : json_null();
    admin_reply(call,
                json_pack("{s:o,s:o,s:b}", "rows", rows, "cursor", cursor, "skips", page->skips));
}

void
admin_browse_rows(struct admin_call *call)
{
    const char *schema = schema_of(call), *cursor = admin_text(call->args, "cursor");
    struct field shape;
    if (!schema)
        return;
    struct browser *browser = mem_zalloc(sizeof(*browser));
    browser->schema = schema;
    browser->table = admin_text(call->args, "table");
    snprintf(browser->path, sizeof(browser->path), "table.%s", browser->table);
    browser->page.from_bytes = hex_read(cursor, browser->page.from, sizeof(browser->page.from));
    if (!find_field(schema, browser->path, "key", &shape) || !strstr(shape.type, " by part "))
        admin_fail(call, 404, "not_found", "the service has no such table; skein rows lists them");
    else if (cursor[2 * browser->page.from_bytes])
        admin_fail(call, 400, "invalid", "the cursor is malformed; give that of the previous page");
    else if (read_prefix(call, browser, admin_text(call->args, "key")))
        browse(call, browser);
    partition_rows_deinit(&browser->page);
    wire_writer_deinit(&browser->key);
    mem_free(browser);
}
