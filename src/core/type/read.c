/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads checked JSON, or parameters, into a described struct. Memory is zeroed before an item is
 * read into it. The recursion follows the text, whose depth the check has limited, and the large
 * buffers are in functions that do not recurse.
 */
#include "core/type/type.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/text/base64.h"
#include "base/text/utf8.h"
#include "base/usage.h"
#include "core/json/json.h"

#define LEAF __attribute__((noinline))

struct reader {
    enum skein_encoding encoding;
    const char *text;
    struct skein_json_value root;
    struct skein_arena *arena;
    struct skein_json_error *error;
};

static int read_struct(const struct reader *reader, const struct skein_type *type, char *base,
                       struct skein_json_value value);

/* ---- errors ---- */

static int
refuse(const struct reader *reader, struct skein_json_value value, const char *problem)
{
    return skein_json_explain(reader->text, value.text, problem, reader->error);
}

static LEAF int
refuse_item(const struct reader *reader, struct skein_json_value value,
            const struct skein_field *field, const char *text, size_t bytes)
{
    char problem[SCALAR_PROBLEM_BYTES];
    scalar_problem(field, text, bytes, problem);
    return refuse(reader, value, problem);
}

static LEAF int
refuse_count(const struct reader *reader, struct skein_json_value value,
             const struct skein_field *field)
{
    char problem[64];
    snprintf(problem, sizeof(problem), "must have at most %zu %s", field_capacity(field),
             field->kind == SKEIN_KIND_BYTE ? "bytes" : "items");
    return refuse(reader, value, problem);
}

static int
refuse_missing(const struct reader *reader, struct skein_json_value object, const char *name)
{
    json_locate(reader->text, object.text, reader->error);
    json_append_member(reader->error->field, name, strlen(name));
    return json_word_error(reader->error, "is missing");
}

/* ---- absent fields ---- */

void
type_leave_struct_empty(const struct skein_type *type, char *base)
{
    for (size_t i = 0; i < type->count; i++)
        type_leave_empty(&type->fields[i], base);
}

void
type_clear(const struct skein_type *type, void *out_value)
{
    memset(out_value, 0, type->bytes);
    type_leave_struct_empty(type, out_value);
}

static void
zero_field(const struct skein_field *field, char *base)
{
    memset(base + field->offset, 0, field->bytes);
    memset(base + field->count_offset, 0, field->count_bytes);
    if (field->flag_end > 0)
        base[field->flag_end - 1] = false;
}

/* ---- strings ---- */

/* The text of a string, which is copied only if it has escapes. */
struct unquoted {
    const char *text;
    size_t bytes;
    char *block;
    char small[128];
};

static int
unquote(const struct reader *reader, struct skein_json_value string, struct unquoted *out)
{
    out->text = string.text + 1;
    out->bytes = string.bytes - 2;
    out->block = NULL;
    if (!memchr(out->text, '\\', out->bytes))
        return 0;
    char *copy = out->small;
    if (string.bytes > sizeof(out->small) &&
        !(copy = out->block = type_alloc_block(reader->arena, string.bytes)))
        return -SKEIN_ENOMEM;
    out->bytes = skein_json_unquote(string, copy);
    out->text = copy;
    return 0;
}

static void
require_arena(const struct skein_field *field, const struct skein_arena *arena)
{
    if (!arena)
        usage_fail("skein_struct_read", "the field %s has a pointer; pass an arena",
                   field->member_name);
}

/* ---- fields ---- */

static LEAF int
read_scalar(const struct reader *reader, const struct skein_field *field, void *item,
            struct skein_json_value value)
{
    char first = value.text[0];
    struct unquoted plain;
    plain.block = NULL;
    if (field->kind == SKEIN_KIND_TEXT)
        require_arena(field, reader->arena);
    if (field->kind == SKEIN_KIND_BOOL) {
        *(bool *)item = first == 't';
        return first == 't' || first == 'f' ? 0 : refuse_item(reader, value, field, NULL, 0);
    }
    if (field->unit_ns == 0 && field->kind >= SKEIN_KIND_INT && field->kind <= SKEIN_KIND_REAL) {
        /* A bare number may end the text, and then nothing may be read after it. */
        bool is_bare = field->kind == SKEIN_KIND_REAL && value.text == reader->root.text;
        if (is_bare && !(plain.block = type_alloc_block(reader->arena, value.bytes + 1)))
            return -SKEIN_ENOMEM;
        if (is_bare)
            *(char *)mempcpy(plain.block, value.text, value.bytes) = '\0';
        plain.text = is_bare ? plain.block : value.text;
        plain.bytes = value.bytes;
    } else if (first != '"') {
        return refuse_item(reader, value, field, NULL, 0);
    } else if (unquote(reader, value, &plain) < 0) {
        return -SKEIN_ENOMEM;
    }
    int rc = scalar_read(field, item, plain.text, plain.bytes, reader->arena);
    if (rc == -SKEIN_EINVALID)
        refuse_item(reader, value, field, plain.text, plain.bytes);
    mem_free(plain.block);
    return rc;
}

static int
read_item(const struct reader *reader, const struct skein_field *field, char *item,
          struct skein_json_value value)
{
    if (field->kind == SKEIN_KIND_STRUCT)
        return read_struct(reader, field->type(), item, value);
    return read_scalar(reader, field, item, value);
}

/* Gives an array its @count, and zeroed memory for that many items. */
static int
make_room(const struct reader *reader, const struct skein_field *field, char *base,
          struct skein_json_value value, size_t count, char **out_items)
{
    size_t bytes;
    *out_items = base + field->offset;
    if (count > field_capacity(field))
        return refuse_count(reader, value, field);
    field_store(base + field->count_offset, field->count_bytes, count);
    if (!field->is_pointer || count == 0)
        return 0;
    require_arena(field, reader->arena);
    if (__builtin_mul_overflow(count, field->item_bytes, &bytes) ||
        !(*out_items = skein_arena_alloc(reader->arena, bytes)))
        return -SKEIN_ENOMEM;
    memset(*out_items, 0, bytes);
    memcpy(base + field->offset, out_items, sizeof(*out_items));
    return 0;
}

static LEAF int
read_bytes(const struct reader *reader, const struct skein_field *field, char *base,
           struct skein_json_value value)
{
    struct unquoted plain;
    if (value.text[0] != '"')
        return refuse_item(reader, value, field, NULL, 0);
    if (unquote(reader, value, &plain) < 0)
        return -SKEIN_ENOMEM;
    while (plain.bytes > 0 && plain.text[plain.bytes - 1] == '=')
        plain.bytes--;
    size_t count = plain.bytes * 3 / 4;
    char *items;
    int rc = make_room(reader, field, base, value, count, &items);
    if (rc == 0 && base64_decode(plain.text, plain.bytes, items, count) != (ssize_t)count)
        rc = refuse_item(reader, value, field, NULL, 0);
    mem_free(plain.block);
    return rc;
}

static int
read_array(const struct reader *reader, const struct skein_field *field, char *base,
           struct skein_json_value value)
{
    if (value.text[0] != '[')
        return refuse(reader, value, "must be an array");
    size_t count = 0;
    struct skein_json_value at = {0};
    while (skein_json_next(value, &at))
        count++;
    char *item;
    int rc = make_room(reader, field, base, value, count, &item);
    for (at.text = NULL; rc == 0 && skein_json_next(value, &at); item += field->item_bytes)
        rc = read_item(reader, field, item, at);
    return rc;
}

static int
read_field(const struct reader *reader, const struct skein_field *field, char *base,
           struct skein_json_value value)
{
    if (value.text[0] == 'n' && field_may_be_absent(field)) {
        type_leave_empty(field, base);
        return 0;
    }
    if (field->flag_end > 0)
        base[field->flag_end - 1] = true;
    if (field->kind == SKEIN_KIND_BYTE)
        return read_bytes(reader, field, base, value);
    if (field->count_bytes > 0)
        return read_array(reader, field, base, value);
    return read_item(reader, field, base + field->offset, value);
}

/* ---- structs ---- */

/* Most keys come in the order in which they are written, so the search begins at *@next.
 * **Returns** the index of the field, or -1. */
static LEAF int
find_field(const struct reader *reader, const struct skein_type *type, struct skein_json_value key,
           size_t *next)
{
    char buffer[6 * TYPE_NAME_BYTES_MAX + 2]; /* even if every letter is escaped */
    const char *name = key.text + 1;
    size_t bytes = key.bytes - 2;
    if (key.bytes <= sizeof(buffer) && memchr(name, '\\', bytes)) {
        bytes = skein_json_unquote(key, buffer);
        name = buffer;
    }
    for (size_t left = type->count; left > 0; left--) {
        size_t rank = *next < type->count ? *next : 0;
        int index =
            reader->encoding == SKEIN_ENCODING_JSON ? (int)rank : type_keys(type)[rank].index;
        const char *own = field_name(&type->fields[index]);
        *next = rank + 1;
        if (own[0] == name[0] && strlen(own) == bytes && memcmp(own, name, bytes) == 0)
            return type->fields[index].kind == SKEIN_KIND_NONE ? -1 : index;
    }
    return -1;
}

static int
read_struct(const struct reader *reader, const struct skein_type *type, char *base,
            struct skein_json_value value)
{
    type_check(type);
    if (type->is_wrapper)
        return read_field(reader, type->fields, base, value);
    if (value.text[0] != '{')
        return refuse(reader, value, "must be an object");
    uint8_t seen[256 / 8] = {0};
    size_t next = 0;
    for (struct skein_json_value at = {0}; skein_json_next(value, &at);) {
        int index = find_field(reader, type, at, &next);
        skein_json_next(value, &at);
        if (index < 0 && reader->encoding == SKEIN_ENCODING_STORED)
            return refuse(reader, at, "is an unknown field");
        if (index < 0)
            continue;
        /* Of a repeated key the last value counts, as in C++. */
        if (seen[index / 8] & 1 << index % 8)
            zero_field(&type->fields[index], base);
        seen[index / 8] |= (uint8_t)(1 << index % 8);
        int rc = read_field(reader, &type->fields[index], base, at);
        if (rc < 0)
            return rc;
    }
    for (size_t i = 0; i < type->count; i++) {
        if (seen[i / 8] & 1 << i % 8)
            continue;
        if (reader->encoding == SKEIN_ENCODING_JSON && !field_may_be_absent(&type->fields[i]))
            return refuse_missing(reader, value, field_name(&type->fields[i]));
        type_leave_empty(&type->fields[i], base);
    }
    return 0;
}

static int
explain_memory(int rc, struct skein_json_error *out_error)
{
    if (rc == -SKEIN_ENOMEM)
        *out_error = (struct skein_json_error){.text = "there is not enough memory for the value"};
    return rc;
}

int
type_read(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
          const char *text, struct skein_json_value value, struct skein_arena *arena,
          struct skein_json_error *out_error)
{
    const struct reader reader = {encoding, text, value, arena, out_error};
    memset(out_value, 0, type->bytes);
    return explain_memory(read_struct(&reader, type, out_value, value), out_error);
}

int
type_read_text(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
               const char *text, size_t bytes, struct skein_arena *arena,
               struct skein_json_error *out_error)
{
    struct skein_json_error ignored, *error = out_error ? out_error : &ignored;
    struct skein_json_value value;
    int rc = skein_json_parse_why(text, bytes, &value, error);
    return rc < 0 ? rc : type_read(type, out_value, encoding, text, value, arena, error);
}

int
skein_struct_read(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
                  const void *text, size_t bytes, struct skein_arena *arena,
                  struct skein_json_error *out_error)
{
    TYPE_REQUIRE_STRUCT(type, out_value);
    if (type_read_quickly(type, out_value, encoding, text, bytes, arena))
        return 0;
    return type_read_text(type, out_value, encoding, text, bytes, arena, out_error);
}

/* ---- parameters ---- */

static int
read_param(const struct skein_field *field, char *base, const char *text, struct skein_arena *arena,
           char out_problem[SCALAR_PROBLEM_BYTES])
{
    bool is_text = field->kind == SKEIN_KIND_CHARS || field->kind == SKEIN_KIND_TEXT;
    /* A form also sends the fields that were left empty. */
    if (!text || (!text[0] && !is_text && field_may_be_absent(field))) {
        strcpy(out_problem, "is missing");
        return field_may_be_absent(field) ? 0 : -SKEIN_EINVALID;
    }
    if (is_text && !utf8_valid(text, strlen(text))) {
        strcpy(out_problem, "must be UTF-8");
        return -SKEIN_EINVALID;
    }
    if (field->flag_end > 0)
        base[field->flag_end - 1] = true;
    int rc = scalar_read(field, base + field->offset, text, strlen(text), arena);
    if (rc == -SKEIN_EINVALID)
        scalar_problem(field, text, strlen(text), out_problem);
    return rc;
}

int
type_read_params(const struct skein_type *type, void *out_value,
                 const char *(*find)(void *arg, const char *name), void *arg,
                 struct skein_arena *arena, struct skein_json_error *out_error)
{
    type_check(type);
    type_clear(type, out_value);
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        if (field->kind == SKEIN_KIND_NONE)
            continue;
        const char *name = field_name(field);
        if (field->count_bytes > 0 || field->kind == SKEIN_KIND_STRUCT)
            usage_fail("skein_http_read_params", "the field %s of %s is no single value", name,
                       type->name);
        char problem[SCALAR_PROBLEM_BYTES];
        int rc = read_param(field, out_value, find(arg, name), arena, problem);
        if (rc == -SKEIN_EINVALID) {
            *out_error = (struct skein_json_error){0};
            json_append_member(out_error->field, name, strlen(name));
            return json_word_error(out_error, problem);
        }
        if (rc < 0)
            return explain_memory(rc, out_error);
    }
    return 0;
}
