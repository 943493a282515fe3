/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stored form of an ordinary struct, read or written in one pass. Every replica does that for
 * each row of each command, and the general code takes five times as long. It also writes replies.
 *
 * It knows booleans, integers, enums, text that needs no escapes, and structs and arrays of those.
 * At anything else, and at any mistake, it gives up and leaves the whole value to read.c or
 * write.c. So it explains nothing, and whatever it does finish must be exactly their result, which
 * tests/fuzz/struct_fuzz.c checks.
 */
#include "core/type/type.h"

#include "base/copy.h"
#include "base/text/decimal.h"
#include "base/text/plain.h"

#define INLINE static inline __attribute__((always_inline))

/* The functions below return where the text continues, or NULL to give up. */

static bool
is_integer(const struct skein_field *field)
{
    return (field->kind == SKEIN_KIND_UINT || field->kind == SKEIN_KIND_INT) && field->unit_ns == 0;
}

/* ---- reading ---- */

struct input {
    const char *end;
    struct skein_arena *arena;
};

static const char *read_struct(const struct input *in, const char *at,
                               const struct skein_type *type, char *base, unsigned depth);

/* 18 digits fit into either type of 64 bits. */
INLINE const char *
read_digits(const char *first, const char *end, uint64_t *out_value)
{
    const char *at = first;
    uint64_t value = 0;
    for (uint64_t digit; at < end && (digit = (uint64_t)(uint8_t)*at - '0') < 10; at++)
        value = value * 10 + digit;
    *out_value = value;
    return at == first || at - first > 18 || (*first == '0' && at - first > 1) ? NULL : at;
}

INLINE const char *
read_integer(const struct input *in, const char *at, const struct skein_field *field, void *item)
{
    const bool is_signed = field->kind == SKEIN_KIND_INT, is_negative = is_signed && *at == '-';
    uint64_t value;
    at = read_digits(at + is_negative, in->end, &value);
    value = is_negative ? -value : value;
    field_store(item, field->item_bytes, value);
    return field_load(item, field->item_bytes, is_signed) == value ? at : NULL;
}

/* **Returns** the quote that closes the string at @at, which is before @end. */
INLINE const char *
find_close(const char *at, const char *end)
{
    const char *close = plain_end(at + 1, end, PLAIN_ASCII);
    return *at == '"' && close < end && *close == '"' ? close : NULL;
}

INLINE const char *
read_chars(const char *at, const char *end, const struct skein_field *field, char *item)
{
    const char *close = find_close(at, end);
    if (!close || (size_t)(close - at) > field->item_bytes)
        return NULL;
    mem_copy(item, at + 1, (size_t)(close - at - 1)); /* its NUL is there already */
    return close + 1;
}

/* The name of an enumerator needs no escapes. */
INLINE const char *
read_enumerator(const char *at, const char *end, const struct skein_field *field, char *item)
{
    const struct skein_type *type = field->type();
    for (size_t i = 0; *at == '"' && i < type->count; i++) {
        const char *name = type->enumerators[i], *text = at + 1;
        for (; name && *name && text < end && *name == *text; name++)
            text++;
        if (name && !*name && text < end && *text == '"') {
            field_store(item, field->item_bytes, i);
            return text + 1;
        }
    }
    return NULL;
}

INLINE const char *
read_item(const struct input *in, const char *at, const struct skein_field *field, char *item,
          unsigned depth)
{
    if (at == in->end)
        return NULL;
    if (is_integer(field))
        return read_integer(in, at, field, item);
    if (field->kind == SKEIN_KIND_ENUM)
        return read_enumerator(at, in->end, field, item);
    if (field->kind == SKEIN_KIND_STRUCT)
        return read_struct(in, at, field->type(), item, depth + 1);
    if (field->kind == SKEIN_KIND_BOOL) {
        *(bool *)item = true;
        return in->end - at >= 4 && memcmp(at, "true", 4) == 0 ? at + 4 : NULL;
    }
    if (field->kind == SKEIN_KIND_CHARS)
        return read_chars(at, in->end, field, item);
    const char *close = find_close(at, in->end);
    if (!close || field->kind != SKEIN_KIND_TEXT || !in->arena)
        return NULL;
    const size_t bytes = (size_t)(close - at - 1);
    return scalar_read(field, item, at + 1, bytes, in->arena) == 0 ? close + 1 : NULL;
}

static __attribute__((noinline)) const char *
read_field(const struct input *in, const char *at, const struct skein_field *field, char *base,
           unsigned depth)
{
    if (field->flag_end > 0)
        base[field->flag_end - 1] = true;
    if (field->count_bytes == 0)
        return read_item(in, at, field, base + field->offset, depth);
    if (field->is_pointer || at == in->end || *at != '[')
        return NULL;
    size_t count = 0;
    for (const size_t capacity = field_capacity(field); count == 0 || *at == ','; count++) {
        char *item = base + field->offset + count * field->item_bytes;
        if (count == capacity || !(at = read_item(in, at + 1, field, item, depth)) || at == in->end)
            return NULL;
    }
    field_store(base + field->count_offset, field->count_bytes, count);
    return *at == ']' ? at + 1 : NULL;
}

/* Whether the text has @key after the brace or the comma at @at, and goes on after that. */
INLINE bool
has_key(const char *at, const char *end, const struct type_key *key)
{
    const size_t bytes = key->bytes;
    if ((size_t)(end - at) <= bytes + 1 || bytes == 0)
        return false;
    /* The shortest key has four bytes, so two loads that overlap cover up to eight. */
    if (bytes <= 8)
        return wire_load(at + 1, 4) == wire_load(key->text, 4) &&
               wire_load(at + bytes - 3, 4) == wire_load(key->text + bytes - 4, 4);
    for (size_t i = 0; i + 8 < bytes; i += 8)
        if (wire_load(at + 1 + i, 8) != wire_load(key->text + i, 8))
            return false;
    return wire_load(at + bytes - 7, 8) == wire_load(key->text + bytes - 8, 8);
}

INLINE const char *
read_shape(const struct input *in, const char *at, const char *end, const struct type_key *key,
           const struct skein_field *field, char *base, unsigned depth)
{
    char *item = base + field->offset;
    uint64_t value;
    if (key->shape == TYPE_CHARS)
        return read_chars(at, end, field, item);
    if (key->shape == TYPE_OTHER)
        return read_field(in, at, field, base, depth);
    at = read_digits(at, end, &value);
    if (key->shape == TYPE_UINT64) {
        *(any64 *)item = value;
        return at;
    }
    *(any32 *)item = (uint32_t)value;
    return value <= UINT32_MAX ? at : NULL;
}

static const char *
read_struct(const struct input *in, const char *at, const struct skein_type *type, char *base,
            unsigned depth)
{
    type_check(type);
    if (depth > TYPE_QUICK_DEPTH_MAX)
        return NULL;
    if (type->is_wrapper)
        return read_field(in, at, type->fields, base, depth);
    if (*at != '{')
        return NULL;
    const struct skein_field *fields = type->fields;
    const char *end = in->end;
    char separator = '{';
    for (const struct type_key *key = type_keys(type), *last = key + type->count; key < last;
         key++) {
        const struct skein_field *field = &fields[key->index];
        if (*at != separator || !has_key(at, end, key)) {
            type_leave_empty(field, base);
            continue;
        }
        separator = ',';
        at = read_shape(in, at + 1 + key->bytes, end, key, field, base, depth);
        if (!at || at == end)
            return NULL;
    }
    at += separator == '{';
    return at < end && *at == '}' ? at + 1 : NULL;
}

bool
type_read_quickly(const struct skein_type *type, void *out_value, const char *text, size_t bytes,
                  struct skein_arena *arena)
{
    if (bytes == 0)
        return false;
    const struct input in = {text + bytes, arena};
    memset(out_value, 0, type->bytes);
    return read_struct(&in, text, type, out_value, 0) == in.end;
}

/* ---- writing ---- */

/* A key or an item may begin at any place up to `limit`, after which there is room for any key, or
 * for a number, and for the brackets that follow. */
#define SLACK_BYTES 64

struct output {
    const char *limit;
    bool is_stored; /* or else it is ordinary JSON */
};

static char *write_struct(char *at, const struct output *out, const struct skein_type *type,
                          const char *base, unsigned depth);

/* The text ends at the first byte within @known_bytes that is not plain, which must be its NUL. */
INLINE char *
write_text(char *at, const char *limit, const char *text, size_t known_bytes)
{
    const size_t bytes = (size_t)(plain_end(text, text + known_bytes, PLAIN_ASCII) - text);
    if (bytes == known_bytes || text[bytes] != '\0' || (ptrdiff_t)bytes > limit - at)
        return NULL;
    at[0] = at[1 + bytes] = '"';
    mem_copy(at + 1, text, bytes);
    return at + bytes + 2;
}

INLINE char *
write_enumerator(char *at, const char *limit, const struct skein_field *field, const char *item)
{
    const struct skein_type *type = field->type();
    const uint64_t value = field_load(item, field->item_bytes, false);
    const char *name = value < type->count ? type->enumerators[value] : NULL;
    if (!name)
        return NULL;
    for (*at++ = '"'; *name && at < limit; name++)
        *at++ = *name;
    *at = '"';
    return *name ? NULL : at + 1;
}

INLINE char *
write_item(char *at, const struct output *out, const struct skein_field *field, const char *item,
           unsigned depth)
{
    if (at > out->limit)
        return NULL;
    if (is_integer(field)) {
        uint64_t value = field_load(item, field->item_bytes, field->kind == SKEIN_KIND_INT);
        if (field->kind == SKEIN_KIND_INT && value >> 63) {
            *at++ = '-';
            value = -value;
        }
        return at + decimal_put(at, value);
    }
    if (field->kind == SKEIN_KIND_ENUM)
        return write_enumerator(at, out->limit, field, item);
    if (field->kind == SKEIN_KIND_STRUCT)
        return write_struct(at, out, field->type(), item, depth + 1);
    if (field->kind == SKEIN_KIND_BOOL)
        return stpcpy(at, *item ? "true" : "false");
    if (field->kind == SKEIN_KIND_CHARS)
        return write_text(at, out->limit, item, field->item_bytes);
    if (field->kind != SKEIN_KIND_TEXT)
        return NULL;
    size_t bytes;
    const char *text = field_text(field, item, &bytes);
    return write_text(at, out->limit, text, bytes + 1);
}

static __attribute__((noinline)) char *
write_field(char *at, const struct output *out, const struct skein_field *field, const char *base,
            unsigned depth)
{
    const char *items = base + field->offset;
    if (field->flag_end > 0 && !base[field->flag_end - 1])
        return stpcpy(at, "null");
    if (field->count_bytes == 0)
        return write_item(at, out, field, items, depth);
    const uint64_t count = field_load(base + field->count_offset, field->count_bytes, false);
    if (field->is_pointer)
        memcpy(&items, base + field->offset, sizeof(items));
    if (count == 0 && field->kind != SKEIN_KIND_BYTE)
        return stpcpy(at, "[]");
    if (count == 0 || !items || count > field_capacity(field))
        return NULL;
    for (size_t i = 0; i < count; i++) {
        *at++ = i == 0 ? '[' : ',';
        if (!(at = write_item(at, out, field, items + i * field->item_bytes, depth)))
            return NULL;
    }
    *at = ']';
    return at + 1;
}

/* Writes a comma and the field of @key, unless that is zero and @omits_zero is set. */
INLINE char *
write_member(char *at, const struct output *out, const struct type_key *key,
             const struct skein_field *field, const char *base, bool omits_zero, unsigned depth)
{
    const char *item = base + field->offset;
    const enum type_shape shape = key->shape;
    uint64_t value;
    if (shape == TYPE_UINT32)
        value = *(const any32 *)item;
    else if (shape == TYPE_CHARS)
        value = (uint8_t)*item;
    else if (shape == TYPE_UINT64)
        value = *(const any64 *)item;
    else
        value = omits_zero && !field_is_zero(field, base);
    if (omits_zero && value == 0)
        return at;
    char *next = at + 1 + key->bytes;
    if (next > out->limit)
        return NULL;
    *at = ',';
    memcpy(at + 1, key->text, sizeof(key->text));
    if (shape == TYPE_CHARS)
        return write_text(next, out->limit, item, field->item_bytes);
    if (shape == TYPE_OTHER)
        return key->bytes > 0 ? write_field(next, out, field, base, depth) : NULL;
    return next + decimal_put(next, value);
}

static __attribute__((noinline)) char *
write_all_members(char *at, const struct output *out, const struct skein_type *type,
                  const char *base, unsigned depth)
{
    const struct type_key *keys = type_keys(type);
    for (size_t i = 0; at && i < type->count; i++)
        if (type->fields[i].kind != SKEIN_KIND_NONE)
            at = write_member(at, out, &keys[keys[i].rank], &type->fields[i], base, false, depth);
    return at;
}

static char *
write_struct(char *at, const struct output *out, const struct skein_type *type, const char *base,
             unsigned depth)
{
    if (depth > TYPE_QUICK_DEPTH_MAX || type_check(type) & TYPE_OMITS_MEMBER)
        return NULL;
    if (type->is_wrapper)
        return write_field(at, out, type->fields, base, depth);
    const struct skein_field *fields = type->fields;
    const struct type_key *key = type_keys(type), *last = key + type->count;
    char *first = at;
    if (!out->is_stored)
        at = write_all_members(at, out, type, base, depth);
    else
        for (; at && key < last; key++)
            at = write_member(at, out, key, &fields[key->index], base, true, depth);
    if (!at)
        return NULL;
    *first = '{'; /* in place of the first comma, if there is one */
    at += at == first;
    *at = '}';
    return at + 1;
}

static size_t
write_value(const struct skein_type *type, const void *value, bool is_stored, char *out,
            size_t capacity)
{
    skein_assert(capacity > SLACK_BYTES);
    const struct output output = {out + capacity - SLACK_BYTES, is_stored};
    const char *end = write_struct(out, &output, type, value, 0);
    return end ? (size_t)(end - out) : 0;
}

size_t
type_write_quickly(const struct skein_type *type, const void *value, char *out, size_t capacity)
{
    return write_value(type, value, true, out, capacity);
}

size_t
type_write_json_quickly(const struct skein_type *type, const void *value, char *out,
                        size_t capacity)
{
    return write_value(type, value, false, out, capacity);
}
