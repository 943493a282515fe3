/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stored form of an ordinary struct, read or written in one pass. Every replica does that for
 * each row of each command, and the general code takes five times as long. It also reads the bodies
 * of requests, and writes replies.
 *
 * It knows booleans, integers, enums, text that needs no escapes, and structs and arrays of those.
 * At anything else, and at any mistake, it gives up and leaves the whole value to read.c or
 * write.c. So it explains nothing, and whatever it does finish must be exactly their result, which
 * tests/fuzz/struct_fuzz.c checks.
 */
#include "core/type/type.h"

#include "base/copy.h"
#include "base/mem.h"
#include "base/text/decimal.h"
#include "base/text/plain.h"
#include "core/json/json.h"

#define INLINE static inline __attribute__((always_inline))

/* The functions below return where the text continues, or NULL to give up. */

static bool
is_integer(const struct skein_field *field)
{
    return (field->kind == SKEIN_KIND_UINT || field->kind == SKEIN_KIND_INT) && field->unit_ns == 0;
}

static bool
is_uint32(const struct skein_field *field)
{
    return field->kind == SKEIN_KIND_UINT && field->item_bytes == 4; /* a time has 64 bits */
}

/* ---- reading ---- */

/* The reader works on a copy of the text, which so many zeros follow. They match nothing, so no
 * step needs to compare its place with the end, and a wide load never passes the copy. */
#define PADDING_BYTES 32
#define SHORT_TEXT_BYTES 480
#define DEFERRED_COUNT_MAX 32

/* An arena gives nothing back, so the general reader would have less room after this one has given
 * up. Text for an arena with a limit is therefore copied only once the whole value has been read.
 */
struct deferred {
    size_t count;
    struct deferred_text {
        const struct skein_field *field;
        char *item;
        const char *data;
        size_t bytes;
    } texts[DEFERRED_COUNT_MAX];
};

struct input {
    const char *limit; /* the end of the padding */
    struct skein_arena *arena;
    struct deferred *deferred;
    bool is_stored; /* or else it is ordinary JSON */
};

static const char *read_struct(const struct input *in, const char *at,
                               const struct skein_type *type, char *base, unsigned depth);

INLINE const char *
skip_spaces(const char *at)
{
    while (json_is_space(*at))
        at++;
    return at;
}

/* 18 digits fit into either type of 64 bits. */
INLINE const char *
read_digits(const char *at, uint64_t *out_value)
{
    const char *first = at++;
    uint64_t value = (uint64_t)(uint8_t)*first - '0';
    *out_value = 0;
    if (value - 1 >= 9) /* no digit may follow a leading zero */
        return value == 0 ? at : NULL;
    for (uint64_t digit; (digit = (uint64_t)(uint8_t)*at - '0') < 10; at++)
        value = value * 10 + digit;
    *out_value = value;
    return at - first > 18 ? NULL : at;
}

INLINE const char *
read_uint32(const char *at, char *item)
{
    uint64_t value;
    at = read_digits(at, &value);
    *(any32 *)item = (uint32_t)value;
    return value <= UINT32_MAX ? at : NULL;
}

INLINE const char *
read_integer(const char *at, const struct skein_field *field, void *item)
{
    const bool is_signed = field->kind == SKEIN_KIND_INT, is_negative = is_signed && *at == '-';
    uint64_t value;
    at = read_digits(at + is_negative, &value);
    value = is_negative ? -value : value;
    field_store(item, field->item_bytes, value);
    return field_load(item, field->item_bytes, is_signed) == value ? at : NULL;
}

/* **Returns** the quote that closes the string at @at. */
INLINE const char *
find_close(const struct input *in, const char *at)
{
    const char *close = plain_end(at + 1, in->limit, PLAIN_ASCII);
    return *at == '"' && *close == '"' ? close : NULL;
}

INLINE const char *
read_chars(const struct input *in, const char *at, const struct skein_field *field, char *item)
{
    const char *close = find_close(in, at);
    if (!close || (size_t)(close - at) > field->item_bytes)
        return NULL;
    mem_copy(item, at + 1, (size_t)(close - at - 1)); /* its NUL is there already */
    return close + 1;
}

/* The name of an enumerator needs no escapes. */
INLINE const char *
read_enumerator(const char *at, const struct skein_field *field, char *item)
{
    const struct skein_type *type = field->type();
    for (size_t i = 0; *at == '"' && i < type->count; i++) {
        const char *name = type->enumerators[i], *text = at + 1;
        if (!name || *name != *text)
            continue;
        while (*++name == *++text && *name)
            continue;
        if (!*name && *text == '"') {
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
    if (is_uint32(field))
        return read_uint32(at, item);
    if (is_integer(field))
        return read_integer(at, field, item);
    if (field->kind == SKEIN_KIND_ENUM)
        return read_enumerator(at, field, item);
    if (field->kind == SKEIN_KIND_STRUCT)
        return read_struct(in, at, field->type(), item, depth + 1);
    if (field->kind == SKEIN_KIND_BOOL) {
        *(bool *)item = memcmp(at, "true", 4) == 0;
        if (*(bool *)item)
            return at + 4;
        return memcmp(at, "false", 5) == 0 ? at + 5 : NULL;
    }
    if (field->kind == SKEIN_KIND_CHARS)
        return read_chars(in, at, field, item);
    const char *close = find_close(in, at);
    if (!close || field->kind != SKEIN_KIND_TEXT || !in->arena)
        return NULL;
    const size_t bytes = (size_t)(close - at - 1);
    if (in->arena->bytes_max == SIZE_MAX)
        return scalar_read(field, item, at + 1, bytes, in->arena) == 0 ? close + 1 : NULL;
    if (in->deferred->count == DEFERRED_COUNT_MAX)
        return NULL;
    in->deferred->texts[in->deferred->count++] = (struct deferred_text){field, item, at + 1, bytes};
    return close + 1;
}

static __attribute__((noinline)) const char *
read_field(const struct input *in, const char *at, const struct skein_field *field, char *base,
           unsigned depth)
{
    char *item = base + field->offset;
    if (field->flag_end > 0)
        base[field->flag_end - 1] = true;
    if (field->count_bytes == 0)
        return read_item(in, at, field, item, depth);
    if (field->is_pointer || *at != '[')
        return NULL;
    const char *end = item + field->bytes;
    size_t count = 0;
    for (; count == 0 || *at == ','; count++, item += field->item_bytes)
        if (item == end || !(at = read_item(in, skip_spaces(at + 1), field, item, depth)))
            return NULL;
    field_store(base + field->count_offset, field->count_bytes, count);
    const bool fits = field->count_bytes >= 4 || count >> 8 * field->count_bytes == 0;
    return fits && *at == ']' ? at + 1 : NULL;
}

INLINE bool
has_key(const char *at, const struct type_key *key)
{
    const size_t bytes = key->bytes;
    const uint64_t difference = wire_load(at, 8) ^ wire_load(key->text, 8);
    if (bytes <= 8)
        return bytes > 0 && difference << (64 - 8 * bytes) == 0;
    if (difference != 0 || wire_load(at + bytes - 8, 8) != wire_load(key->text + bytes - 8, 8))
        return false;
    return bytes <= 16 || memcmp(at + 8, key->text + 8, bytes - 16) == 0;
}

INLINE const char *
read_shape(const struct input *in, const char *at, const struct type_key *key,
           const struct skein_field *field, char *base, unsigned depth)
{
    char *item = base + field->offset;
    if (key->shape == TYPE_UINT32)
        return read_uint32(at, item);
    if (key->shape == TYPE_CHARS)
        return read_chars(in, at, field, item);
    if (key->shape == TYPE_ENUM)
        return read_enumerator(at, field, item);
    if (key->shape == TYPE_OTHER)
        return read_field(in, at, field, base, depth);
    uint64_t value;
    at = read_digits(at, &value);
    *(any64 *)item = value;
    return at;
}

/* Ordinary JSON has spaces, and its fields in any order. They are usually in that of the struct, so
 * each search goes on from the last field. */
static __attribute__((noinline)) const char *
read_any_members(const struct input *in, const char *at, const struct skein_type *type, char *base,
                 unsigned depth)
{
    const struct type_key *keys = type_keys(type);
    uint64_t seen = 0;
    if (type->count == 0 || type->count > 64)
        return NULL;
    for (size_t index = type->count - 1; seen == 0 || *at == ',';) {
        at = skip_spaces(at + 1);
        size_t left = type->count;
        do
            index = index + 1 < type->count ? index + 1 : 0;
        while (!has_key(at, &keys[keys[index].rank]) && --left > 0);
        if (left == 0 || seen >> index & 1)
            return NULL;
        seen |= UINT64_C(1) << index;
        const struct type_key *key = &keys[keys[index].rank];
        at = read_shape(in, skip_spaces(at + key->bytes), key, &type->fields[index], base, depth);
        if (!at)
            return NULL;
        at = skip_spaces(at);
    }
    for (size_t i = 0; i < type->count; i++) {
        if (seen >> i & 1)
            continue;
        if (!field_may_be_absent(&type->fields[i]))
            return NULL;
        type_leave_empty(&type->fields[i], base);
    }
    return *at == '}' ? at + 1 : NULL;
}

static const char *
read_struct(const struct input *in, const char *at, const struct skein_type *type, char *base,
            unsigned depth)
{
    type_check(type);
    const struct skein_field *fields = type->fields;
    const struct type_key *key = type_keys(type), *last = key + type->count;
    if (depth > TYPE_QUICK_DEPTH_MAX)
        return NULL;
    if (type->is_wrapper)
        return read_shape(in, at, key, fields, base, depth);
    if (*at != '{')
        return NULL;
    if (!in->is_stored)
        return read_any_members(in, at, type, base, depth);
    for (at++; key < last; key++) {
        const struct skein_field *field = &fields[key->index];
        if (!has_key(at, key)) {
            if (key->shape == TYPE_OTHER)
                type_leave_empty(field, base);
            continue;
        }
        if (!(at = read_shape(in, at + key->bytes, key, field, base, depth)))
            return NULL;
        if (*at != ',')
            break;
        if (*++at != '"')
            return NULL;
    }
    while (key < last && ++key < last)
        type_leave_empty(&fields[key->index], base);
    return *at == '}' ? at + 1 : NULL;
}

bool
type_read_quickly(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
                  const char *text, size_t bytes, struct skein_arena *arena)
{
    char short_copy[SHORT_TEXT_BYTES + PADDING_BYTES];
    char *copy = bytes <= SHORT_TEXT_BYTES ? short_copy : mem_try_alloc(bytes + PADDING_BYTES);
    if (!copy)
        return false;
    mem_copy(copy, text, bytes);
    memset(copy + bytes, 0, PADDING_BYTES);
    memset(out_value, 0, type->bytes);
    struct deferred deferred;
    deferred.count = 0;
    const struct input in = {copy + bytes + PADDING_BYTES, arena, &deferred,
                             encoding != SKEIN_ENCODING_JSON};
    const char *end = read_struct(&in, copy, type, out_value, 0);
    bool is_whole = end && skip_spaces(end) == copy + bytes;
    for (size_t i = 0; i < deferred.count && is_whole; i++) {
        const struct deferred_text *one = &deferred.texts[i];
        is_whole = scalar_read(one->field, one->item, one->data, one->bytes, arena) == 0;
    }
    if (copy != short_copy)
        mem_free(copy);
    return is_whole;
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
    if (is_uint32(field))
        return at + decimal_put(at, *(const any32 *)item);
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
    /* The count has at most 32 bits in the product. */
    if (count == 0 || !items || count > UINT32_MAX ||
        (!field->is_pointer && count * field->item_bytes > field->bytes))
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
    if (shape == TYPE_UINT32 || shape == TYPE_ENUM)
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
    if (shape == TYPE_ENUM)
        return write_enumerator(next, out->limit, field, item);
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
        for (; key < last; key++)
            if (!(at = write_member(at, out, key, &fields[key->index], base, true, depth)))
                return NULL;
    if (!at)
        return NULL;
    *first = '{'; /* in place of the first comma, if there is one */
    at += at == first;
    *at = '}';
    return at + 1;
}

INLINE size_t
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
