/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/schema.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "obs/log.h"
#include "skein/struct.h"
#include "skein/table.h"

/* The arguments of "%.*s" for a part of a message. */
#define SHOWN(text) (int)((text).count < 100 ? (text).count : 100), (const char *)(text).data

struct line {
    struct bytes path, type;
    struct bytes declared; /* the type with its capacity, as in "text[23]" */
    uint64_t capacity;     /* in bytes or items; UINT64_MAX if there is no limit */
    bool has_initializer;  /* the line ends in " =": the member does not begin as zero */
};

static bool
is_equal(struct bytes a, struct bytes b)
{
    return skein_bytes_equal(bytes_to_public(a), bytes_to_public(b));
}

static bool
is_word(struct bytes text, const char *word)
{
    return is_equal(text, bytes_borrow(word, strlen(word)));
}

/* Removes @prefix from @text, and returns whether it was there. */
static bool
take_prefix(struct bytes *text, const char *prefix)
{
    size_t count = strlen(prefix);
    if (text->count < count || memcmp(text->data, prefix, count) != 0)
        return false;
    *text = bytes_borrow(text->data + count, text->count - count);
    return true;
}

/* Removes @text up to and including the first @end, and returns what came before that. */
static struct bytes
take_until(struct bytes *text, char end)
{
    const uint8_t *found = memchr(text->data, end, text->count);
    const struct bytes head =
        bytes_borrow(text->data, found ? (size_t)(found - text->data) : text->count);
    size_t count = head.count + (found != NULL);
    *text = bytes_borrow(text->data + count, text->count - count);
    return head;
}

static bool
take_line(struct bytes *schema, struct line *out_line)
{
    if (schema->count == 0)
        return false;
    struct bytes type = take_until(schema, '\n');
    out_line->path = take_until(&type, ' ');
    out_line->has_initializer = type.count >= 2 && memcmp(type.data + type.count - 2, " =", 2) == 0;
    type = out_line->declared =
        bytes_borrow(type.data, type.count - (out_line->has_initializer ? 2 : 0));
    out_line->capacity = UINT64_MAX;
    out_line->type = type;
    if (type.count > 0 && type.data[type.count - 1] == ']' && memchr(type.data, '[', type.count)) {
        out_line->type = take_until(&type, '[');
        out_line->capacity = 0;
        for (size_t i = 0; i + 1 < type.count; i++)
            out_line->capacity = out_line->capacity * 10 + (uint8_t)(type.data[i] - '0');
    }
    return true;
}

static bool
find(struct bytes schema, struct bytes path, struct line *out_line)
{
    while (take_line(&schema, out_line))
        if (is_equal(out_line->path, path))
            return true;
    return false;
}

/* ---- integers, whose types may be widened ---- */

struct range {
    uint64_t below, above; /* the largest distances from zero; `above` is 0 for another type */
};

static struct range
range_of(struct bytes type)
{
    static const char *const widths[] = {"8", "16", "32", "64"};
    bool is_signed = take_prefix(&type, "int");
    if (!is_signed && !take_prefix(&type, "uint"))
        return (struct range){0};
    for (unsigned i = 0; i < BASE_COUNT_OF(widths); i++) {
        uint64_t max = UINT64_MAX >> (64 - (8u << i));
        if (is_word(type, widths[i]))
            return is_signed ? (struct range){max / 2 + 1, max / 2} : (struct range){0, max};
    }
    return (struct range){0};
}

static bool
is_in_range(struct skein_json_value number, struct range range)
{
    struct bytes digits = bytes_borrow(number.text, number.bytes);
    uint64_t max = take_prefix(&digits, "-") ? range.below : range.above, value = 0;
    for (size_t i = 0; i < digits.count; i++)
        if (__builtin_mul_overflow(value, 10, &value) ||
            __builtin_add_overflow(value, digits.data[i] - '0', &value))
            return false;
    return value <= max;
}

/* Removes the word "optional" from both types, and returns whether they agree in it. */
static bool
take_optional(struct bytes *a, struct bytes *b)
{
    return take_prefix(a, "optional ") == take_prefix(b, "optional ");
}

/* ---- stored data ---- */

static bool
type_reads(struct bytes own, struct bytes earlier)
{
    if (!take_optional(&own, &earlier))
        return false;
    const struct range wide = range_of(own), narrow = range_of(earlier);
    return is_equal(own, earlier) ||
           (narrow.above > 0 && wide.above >= narrow.above && wide.below >= narrow.below);
}

/* Whether @path belongs to a query that @own no longer has. Nothing of a query is stored. */
static bool
is_of_removed_query(struct bytes own, struct bytes path)
{
    struct bytes rest = path;
    struct line line;
    if (!take_prefix(&rest, "query.") && !take_prefix(&rest, "answer."))
        return false;
    const struct bytes name = take_until(&rest, '.');
    return !find(own, bytes_borrow(path.data, (size_t)(name.data - path.data) + name.count), &line);
}

static bool
names_key_part(struct bytes path)
{
    return take_prefix(&path, "part.");
}

static bool
is_key_part(struct bytes path)
{
    return take_prefix(&path, "table.") && take_until(&path, '.').count > 0 &&
           take_prefix(&path, "key.");
}

static struct bytes
parent_of(struct bytes path)
{
    const uint8_t *dot = memrchr(path.data, '.', path.count);
    return bytes_borrow(path.data, dot ? (size_t)(dot - path.data) : 0);
}

static bool
reads_line(struct bytes own, const struct line *old, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct line new;
    if (!find(own, old->path, &new)) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "it lacks %.*s; run a version that has it under that name", SHOWN(old->path));
        return false;
    }
    if (type_reads(new.type, old->type) && new.capacity >= old->capacity)
        return true;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.*s was \"%.*s\" and is now \"%.*s\"; %s",
             SHOWN(old->path), SHOWN(old->declared), SHOWN(new.declared),
             names_key_part(old->path) || is_key_part(old->path)
                 ? "keep the order and the types of a key's parts"
                 : "keep the type, and add a new name");
    return false;
}

bool
schema_reads(struct bytes own, struct bytes earlier, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct line old, new;
    for (struct bytes rest = earlier; take_line(&rest, &old);)
        if (!is_of_removed_query(own, old.path) && !reads_line(own, &old, out_why))
            return false;
    for (struct bytes rest = own; take_line(&rest, &new);) {
        if (!new.has_initializer || find(earlier, new.path, &old) ||
            !find(earlier, parent_of(new.path), &old))
            continue;
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "the new field %.*s has an initializer, but is zero in older data; make it "
                 "optional",
                 SHOWN(new.path));
        return false;
    }
    return true;
}

/* ---- the keys of rows ---- */

static bool
is_integer_part(const struct line *line)
{
    return range_of(line->type).above > 0 && is_key_part(line->path);
}

/* All integers look alike in a row's key, but their types tell them apart even without names. */
static bool
differs_from_other_part(struct bytes schema, const struct line *part)
{
    for (struct line other; is_integer_part(part) && take_line(&schema, &other);)
        if (is_equal(parent_of(other.path), parent_of(part->path)) && is_integer_part(&other) &&
            !is_equal(other.type, part->type))
            return true;
    return false;
}

void
schema_put_key_names(struct bytes schema, struct wire_writer *out)
{
    const uint8_t *begin = schema.data;
    const struct bytes whole = schema;
    for (struct line line; take_line(&schema, &line); begin = schema.data)
        if (names_key_part(line.path) || differs_from_other_part(whole, &line))
            wire_put_raw(out, begin, (size_t)(schema.data - begin));
}

static bool
has_line_within(struct bytes schema, struct bytes parent)
{
    for (struct line line; take_line(&schema, &line);)
        if (is_equal(parent_of(line.path), parent))
            return true;
    return false;
}

/* In a rolling upgrade, an older node gets the snapshots of a version that has added a table, has
 * given a tuple's parts names, or has widened integers. Only a swap widens some and narrows others.
 */
bool
schema_reads_keys(struct bytes own, struct bytes key_names, char out_why[SKEIN_WHY_BYTES_MAX])
{
    bool may_be_newer = true, may_be_older = true;
    for (struct line old, new; take_line(&key_names, &old);) {
        if (names_key_part(old.path)) {
            if (has_line_within(own, parent_of(old.path)) && !reads_line(own, &old, out_why))
                return false;
        } else if (find(own, old.path, &new)) {
            may_be_newer &= reads_line(own, &old, out_why);
            may_be_older &= type_reads(old.type, new.type);
        }
    }
    return may_be_newer || may_be_older;
}

static bool
key_fits(struct bytes schema, struct bytes name, struct bytes rest)
{
    struct skein_bytes parts = skein_bytes_static(rest.data, rest.count);
    char path[256], shape[48];
    struct line line;
    unsigned count = 0, routing_part = 0;
    size_t root_bytes = (size_t)snprintf(path, sizeof path, "table.%.*s.key", SHOWN(name));
    for (; parts.count > 0; count++) {
        struct skein_key_part part;
        snprintf(path + root_bytes, sizeof path - root_bytes, ".%u", count);
        if (!skein_key_next(&parts, &part, NULL) ||
            !find(schema, bytes_borrow(path, strlen(path)), &line) ||
            is_word(line.type, "text") != (part.text != NULL) || part.bytes > line.capacity)
            return false;
        if (part.routes)
            routing_part = count;
    }
    snprintf(shape, sizeof shape, "%u parts, by part %u", count, routing_part);
    return find(schema, bytes_borrow(path, root_bytes), &line) && is_word(line.type, shape);
}

/* Moves @cursor to the next table that has lines in @rest, and puts its name and a NUL in @name. */
static bool
seek_table(struct bytes *rest, struct skein_table_cursor *cursor, struct wire_writer *name)
{
    for (struct line line; take_line(rest, &line);) {
        if (!take_prefix(&line.path, "table."))
            continue;
        const struct bytes own = take_until(&line.path, '.');
        if (!is_word(line.path, "key"))
            continue;
        name->count = 0;
        wire_put_raw(name, own.data, own.count);
        wire_put_u8(name, 0);
        skein_table_cursor_seek(cursor, name->data, name->count);
        return true;
    }
    return false;
}

int
schema_check_tables(struct bytes schema, struct skein_table *table, bool allows_others)
{
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
    struct wire_writer next = {0};
    struct skein_bytes key;
    int rc = 0;
    for (struct bytes rest = schema; !allows_others || seek_table(&rest, cursor, &next);) {
        rc = skein_table_cursor_next(cursor, &key, NULL);
        bool is_empty = rc == -SKEIN_ENOTFOUND ||
                        (rc == 0 && allows_others &&
                         (key.count < next.count || memcmp(key.data, next.data, next.count) != 0));
        if (allows_others && is_empty)
            continue;
        if (rc < 0)
            break;
        struct bytes parts = bytes_borrow(key.count ? key.data : (const void *)"", key.count);
        const struct bytes name = take_until(&parts, '\0');
        if (!key_fits(schema, name, parts)) {
            obs_log(OBS_ERROR, "service", "the state has a table that this program would misread",
                    "table=\"%.*s\" fix=\"%s\"", SHOWN(name),
                    "run a version that has this table, with the same type of key; the rows of an "
                    "untyped table need the machine's `untyped`");
            rc = -SKEIN_EFORMAT;
            break;
        }
        next.count = 0;
        wire_put_raw(&next, name.data, name.count);
        wire_put_u8(&next, 1);
        skein_table_cursor_seek(cursor, next.data, next.count);
    }
    wire_writer_deinit(&next);
    skein_table_cursor_close(cursor);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

/* ---- requests and rows ---- */

struct pair {
    struct bytes own, other;
};

static bool value_fits(const struct pair *schemas, struct bytes path,
                       struct skein_json_value value);

/* Checks what the object or array @outer holds. The keys of a struct or a variant are in paths. */
static bool
parts_fit(const struct pair *schemas, struct bytes path, struct skein_json_value outer,
          bool is_struct)
{
    struct wire_writer inner = {0};
    bool fits = true;
    for (struct skein_json_value item = {0}; fits && skein_json_next(outer, &item);) {
        inner.count = 0;
        wire_put_raw(&inner, path.data, path.count);
        wire_put_u8(&inner, '.');
        if (is_struct && outer.text[0] == '{')
            wire_put_raw(&inner, item.text + 1, item.bytes - 2);
        else
            wire_put_u8(&inner, '*');
        if (outer.text[0] == '{')
            skein_json_next(outer, &item);
        fits = value_fits(schemas, bytes_borrow(inner.data, inner.count), item);
    }
    wire_writer_deinit(&inner);
    return fits;
}

/* Whether a JSON value that begins with @first can have the @type. */
static bool
can_begin(struct bytes type, char first)
{
    if (first == 'n' || is_word(type, "json"))
        return true;
    if (first == '{')
        return is_word(type, "struct") || is_word(type, "map") || take_prefix(&type, "like ") ||
               take_prefix(&type, "variant ");
    if (first == '[')
        return is_word(type, "list") || is_word(type, "set") || take_prefix(&type, "array of ");
    if (first == '"')
        return is_word(type, "text") || is_word(type, "bytes") || take_prefix(&type, "time ") ||
               take_prefix(&type, "unsigned time ") || take_prefix(&type, "enum ");
    if (first == 't' || first == 'f')
        return is_word(type, "bool");
    return range_of(type).above > 0 || take_prefix(&type, "float");
}

/* Whether the text, the bytes or the list @value is within the capacity of @line. */
static bool
has_room(const struct line *line, struct skein_json_value value)
{
    uint64_t count = 0;
    if (value.bytes <= line->capacity)
        return true;
    for (struct skein_json_value item = {0}; skein_json_next(value, &item);)
        count++;
    if (value.text[0] == '"') {
        char *text = mem_alloc(value.bytes);
        count = skein_json_unquote(value, text);
        while (is_word(line->type, "bytes") && count > 0 && text[count - 1] == '=')
            count--;
        count = is_word(line->type, "bytes") ? count * 3 / 4 : count;
        mem_free(text);
    }
    return count <= line->capacity;
}

static bool
has_enumerator(struct bytes schema, struct bytes path, struct skein_json_value name)
{
    struct wire_writer inner = {0};
    struct line line;
    wire_put_raw(&inner, path.data, path.count);
    wire_put_u8(&inner, '.');
    wire_put_raw(&inner, name.text + 1, name.bytes - 2);
    bool is_found = find(schema, bytes_borrow(inner.data, inner.count), &line);
    wire_writer_deinit(&inner);
    return is_found;
}

static bool
value_fits(const struct pair *schemas, struct bytes path, struct skein_json_value value)
{
    struct line own, other;
    if (!find(schemas->own, path, &own) || !find(schemas->other, path, &other) ||
        !take_optional(&own.type, &other.type) || !can_begin(other.type, value.text[0]))
        return false;
    if (range_of(own.type).above > 0 && range_of(other.type).above > 0)
        return value.text[0] == 'n' || is_in_range(value, range_of(other.type));
    if (!is_equal(own.type, other.type) || !has_room(&other, value))
        return false;
    if (value.text[0] == '"' && take_prefix(&other.type, "enum "))
        return has_enumerator(schemas->other, path, value);
    if (value.text[0] != '{' && value.text[0] != '[')
        return true;
    /* A struct that contains itself names the path of its description. */
    if (take_prefix(&own.type, "like "))
        return parts_fit(schemas, own.type, value, true);
    return is_word(own.type, "json") ||
           parts_fit(schemas, path, value,
                     is_word(own.type, "struct") || take_prefix(&own.type, "variant "));
}

bool
schema_reads_row(struct bytes schema, struct bytes key, struct bytes value)
{
    char path[128];
    struct skein_json_value parsed;
    if (key.count == 0 || value.count == 0)
        return false;
    const struct bytes name = take_until(&key, '\0');
    /* Every lookup is a linear search, so skip the lines before those of this table. */
    size_t path_bytes = (size_t)snprintf(path, sizeof path, "\ntable.%.*s.", SHOWN(name));
    const uint8_t *before = memmem(schema.data, schema.count, path, path_bytes);
    if (before)
        schema = bytes_borrow(before + 1, schema.count - (size_t)(before + 1 - schema.data));
    path_bytes = (size_t)snprintf(path, sizeof path, "table.%.*s.value", SHOWN(name));
    return key_fits(schema, name, key) &&
           skein_json_parse((const char *)value.data, value.count, &parsed) >= 0 &&
           value_fits(&(struct pair){schema, schema}, bytes_borrow(path, path_bytes), parsed);
}

bool
schema_understands(struct bytes other, struct bytes own, struct bytes request, bool is_write)
{
    const char *root = is_write ? "command" : "query";
    struct skein_json_value value;
    request = bytes_of_public(skein_key_skip(request.data, request.count));
    return skein_json_parse((const char *)request.data, request.count, &value) >= 0 &&
           parts_fit(&(struct pair){own, other}, bytes_borrow(root, strlen(root)), value, true);
}
