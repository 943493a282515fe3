/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stored form of an ordinary struct, read or written in one pass. Every replica does that for
 * each row of each command, and the general code takes five times as long.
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

INLINE const char *
read_integer(const struct input *in, const char *at, const struct skein_field *field, void *item)
{
    const bool is_signed = field->kind == SKEIN_KIND_INT, is_negative = is_signed && *at == '-';
    const char *first = at += is_negative;
    uint64_t value = 0;
    for (unsigned digit; at < in->end && (digit = (unsigned)(*at - '0')) < 10; at++)
        value = value * 10 + digit;
    /* 18 digits fit into either type of 64 bits. */
    if (at == first || at - first > 18 || (*first == '0' && at - first > 1))
        return NULL;
    value = is_negative ? -value : value;
    field_store(item, field->item_bytes, value);
    return field_load(item, field->item_bytes, is_signed) == value ? at : NULL;
}

INLINE const char *
read_item(const struct input *in, const char *at, const struct skein_field *field, char *item,
          unsigned depth)
{
    if (at == in->end)
        return NULL;
    if (is_integer(field))
        return read_integer(in, at, field, item);
    if (field->kind == SKEIN_KIND_STRUCT)
        return read_struct(in, at, field->type(), item, depth + 1);
    if (field->kind == SKEIN_KIND_BOOL) {
        *(bool *)item = true;
        return in->end - at >= 4 && memcmp(at, "true", 4) == 0 ? at + 4 : NULL;
    }
    const char *close = plain_end(at + 1, in->end, PLAIN_ASCII);
    const size_t bytes = (size_t)(close - at - 1);
    if (*at != '"' || close == in->end || *close != '"')
        return NULL;
    if (field->kind == SKEIN_KIND_CHARS && bytes < field->item_bytes) {
        mem_copy(item, at + 1, bytes); /* its NUL is there already */
        return close + 1;
    }
    if (field->kind != SKEIN_KIND_ENUM && (field->kind != SKEIN_KIND_TEXT || !in->arena))
        return NULL;
    return scalar_read(field, item, at + 1, bytes, in->arena) == 0 ? close + 1 : NULL;
}

INLINE const char *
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

/* Whether the text has @key after the brace or the comma at @at. */
INLINE bool
has_key(const struct input *in, const char *at, const struct type_key *key)
{
    if (in->end - at <= key->bytes || key->bytes == 0)
        return false;
    if (in->end - at <= 8)
        return memcmp(at + 1, key->text, key->bytes) == 0;
    const uint64_t difference = wire_load(at + 1, 8) ^ wire_load(key->text, 8);
    if (key->bytes <= 8)
        return difference << (64 - 8 * key->bytes) == 0;
    return difference == 0 && memcmp(at + 9, key->text + 8, key->bytes - 8u) == 0;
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
    char separator = '{';
    for (const struct type_key *key = type_keys(type), *last = key + type->count; key < last;
         key++) {
        const struct skein_field *field = &type->fields[key->index];
        if (*at != separator || !has_key(in, at, key)) {
            type_leave_empty(field, base);
            continue;
        }
        separator = ',';
        if (!(at = read_field(in, at + 1 + key->bytes, field, base, depth)) || at == in->end)
            return NULL;
    }
    at += separator == '{';
    return at < in->end && *at == '}' ? at + 1 : NULL;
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

static char *write_struct(char *at, const char *limit, const struct skein_type *type,
                          const char *base, unsigned depth);

INLINE char *
write_item(char *at, const char *limit, const struct skein_field *field, const char *item,
           unsigned depth)
{
    if (at > limit)
        return NULL;
    if (is_integer(field)) {
        uint64_t value = field_load(item, field->item_bytes, field->kind == SKEIN_KIND_INT);
        if (field->kind == SKEIN_KIND_INT && value >> 63) {
            *at++ = '-';
            value = -value;
        }
        return at + decimal_put(at, value);
    }
    if (field->kind == SKEIN_KIND_STRUCT)
        return write_struct(at, limit, field->type(), item, depth + 1);
    if (field->kind == SKEIN_KIND_BOOL)
        return stpcpy(at, *item ? "true" : "false");
    const char *text = NULL;
    size_t bytes = 0;
    if (field->kind == SKEIN_KIND_CHARS || field->kind == SKEIN_KIND_TEXT) {
        text = field_text(field, item, &bytes);
    } else if (field->kind == SKEIN_KIND_ENUM) {
        uint64_t value = field_load(item, field->item_bytes, false);
        text = value < field->type()->count ? field->type()->enumerators[value] : NULL;
        bytes = text ? strlen(text) : 0;
    }
    /* In a char array, the NUL ends the search, which can then take 16 bytes at a time. */
    size_t known_bytes = field->kind == SKEIN_KIND_CHARS ? field->item_bytes : bytes;
    if (!text || bytes > (size_t)(limit - at) ||
        plain_end(text, text + known_bytes, PLAIN_ASCII) != text + bytes)
        return NULL;
    at[0] = at[1 + bytes] = '"';
    mem_copy(at + 1, text, bytes);
    return at + bytes + 2;
}

INLINE char *
write_field(char *at, const char *limit, const struct skein_field *field, const char *base,
            unsigned depth)
{
    const char *items = base + field->offset;
    if (field->flag_end > 0 && !base[field->flag_end - 1])
        return NULL;
    if (field->count_bytes == 0)
        return write_item(at, limit, field, items, depth);
    const uint64_t count = field_load(base + field->count_offset, field->count_bytes, false);
    if (field->is_pointer)
        memcpy(&items, base + field->offset, sizeof(items));
    if (count == 0 || !items || count > field_capacity(field))
        return NULL;
    for (size_t i = 0; i < count; i++) {
        *at++ = i == 0 ? '[' : ',';
        if (!(at = write_item(at, limit, field, items + i * field->item_bytes, depth)))
            return NULL;
    }
    *at = ']';
    return at + 1;
}

static char *
write_struct(char *at, const char *limit, const struct skein_type *type, const char *base,
             unsigned depth)
{
    if (depth > TYPE_QUICK_DEPTH_MAX || type_check(type) & TYPE_OMITS_MEMBER)
        return NULL;
    if (type->is_wrapper)
        return write_field(at, limit, type->fields, base, depth);
    char separator = '{';
    for (const struct type_key *key = type_keys(type), *last = key + type->count; key < last;
         key++) {
        const struct skein_field *field = &type->fields[key->index];
        if (field_is_zero(field, base))
            continue;
        if (at > limit || key->bytes == 0)
            return NULL;
        *at = separator;
        separator = ',';
        memcpy(at + 1, key->text, sizeof(key->text));
        if (!(at = write_field(at + 1 + key->bytes, limit, field, base, depth)))
            return NULL;
    }
    if (separator == '{')
        *at++ = '{';
    *at = '}';
    return at + 1;
}

size_t
type_write_quickly(const struct skein_type *type, const void *value, char *out, size_t capacity)
{
    skein_assert(capacity > SLACK_BYTES);
    const char *end = write_struct(out, out + capacity - SLACK_BYTES, type, value, 0);
    return end ? (size_t)(end - out) : 0;
}
