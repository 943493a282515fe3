/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON writer. Until `error` is set, `data` holds the beginning of a valid text, and has room
 * for one more byte, the NUL. Once `error` is set, nothing more is written.
 */
#include "core/json/json.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/text/base64.h"
#include "base/text/decimal.h"
#include "base/text/escape.h"
#include "base/text/plain.h"
#include "base/text/real.h"
#include "base/mem.h"
#include "base/usage.h"
#include "base/text/utf8.h"

#define CAPACITY_MIN 256
/*
 * Below this size the buffer grows eightfold. An owner such as an HTTP exchange keeps the old
 * buffers until its end, so a few large steps waste less than many small ones.
 */
#define SMALL_CAPACITY ((size_t)64 << 10)
#define SHORT_KEY_BYTES 32
#define REPLACEMENT "\xef\xbf\xbd" /* U+FFFD */

static __attribute__((cold)) bool
fail(struct skein_json *json, int error, const char *problem)
{
    if (!json->error) {
        json->error = error;
        json->problem = problem;
    }
    return false;
}

static __attribute__((noinline)) bool
grow(struct skein_json *json, size_t count)
{
    if (count > SIZE_MAX / 4 || json->capacity > SIZE_MAX / 4)
        return fail(json, -SKEIN_ENOMEM, "there is no memory for it");
    size_t capacity = json->capacity * (json->capacity < SMALL_CAPACITY ? 8 : 2);
    if (capacity <= json->bytes + count)
        capacity = json->bytes + count + CAPACITY_MIN - (json->bytes + count) % CAPACITY_MIN;
    char *data =
        json->alloc ? json->alloc(json->owner, capacity) : mem_try_realloc(json->data, capacity);
    if (!data)
        return fail(json, -SKEIN_ENOMEM, "there is no memory for it");
    if (json->alloc && json->bytes > 0)
        memcpy(data, json->data, json->bytes);
    json->data = data;
    json->capacity = capacity;
    return true;
}

static inline bool
reserve(struct skein_json *json, size_t count)
{
    return json->capacity - json->bytes > count || grow(json, count);
}

static inline bool
put(struct skein_json *json, const char *data, size_t count)
{
    if (!reserve(json, count))
        return false;
    memcpy(json->data + json->bytes, data, count);
    json->bytes += count;
    return true;
}

/* ---- strings ---- */

static inline bool
is_plain(uint8_t byte)
{
    static const bool plain[256] = {
        [' ' ... '!'] = true, ['#' ... '['] = true, [']' ... 0x7f] = true};
    return plain[byte];
}

/*
 * Copies the leading bytes of @text that need no escaping or validation. **Returns** their number.
 */
static inline size_t
copy_plain(char *out, const char *text, size_t bytes)
{
    size_t at = 0;
    for (uint64_t word; bytes - at >= sizeof(word); at += sizeof(word)) {
        memcpy(&word, text + at, sizeof(word));
        if (!plain_word(word, PLAIN_ASCII))
            break;
        memcpy(out + at, &word, sizeof(word));
    }
    for (; at < bytes && is_plain((uint8_t)text[at]); at++)
        out[at] = text[at];
    return at;
}

/*
 * Writes the first character of @text, or U+FFFD if it is not UTF-8.
 * **Returns** how many bytes of @text it has consumed.
 */
static size_t
put_character(struct skein_json *json, const char *text, size_t bytes)
{
    struct utf8_state state = {0};
    size_t count = 0;
    while (count < bytes && utf8_feed(&state, text + count, 1)) {
        count++;
        if (state.missing_count == 0) {
            put(json, text, count);
            return count;
        }
    }
    /* Replace the invalid sequence, but do not consume the byte that broke it, which may begin the
     * next character.
     */
    put(json, REPLACEMENT, strlen(REPLACEMENT));
    return count > 0 ? count : 1;
}

/*
 * Writes the start of @text, which is a byte that needs escaping or a run of text beyond ASCII.
 * **Returns** how many bytes of @text it has consumed.
 */
static size_t
put_special(struct skein_json *json, const char *text, size_t bytes)
{
    if ((uint8_t)text[0] < 0x80) {
        char escape[ESCAPE_JSON_BYTES] = "";
        size_t count = escape_json_next(text, bytes, ESCAPE_JSON_NAMED, escape);
        skein_assert(count == 1);
        put(json, escape, strlen(escape));
        return count;
    }
    size_t count = (size_t)(plain_end(text, text + bytes, PLAIN_ANY) - text);
    if (utf8_valid(text, count))
        put(json, text, count);
    else
        for (size_t at = 0; at < count && !json->error;)
            at += put_character(json, text + at, count - at);
    return count;
}

static __attribute__((noinline)) bool
put_rest_of_string(struct skein_json *json, const char *text, size_t bytes)
{
    for (size_t at = 0; at < bytes;) {
        at += put_special(json, text + at, bytes - at);
        if (json->error || !reserve(json, bytes - at))
            return false;
        size_t count = copy_plain(json->data + json->bytes, text + at, bytes - at);
        json->bytes += count;
        at += count;
    }
    return put(json, "\"", 1);
}

static inline bool
put_string(struct skein_json *json, const char *text, size_t bytes)
{
    if (!reserve(json, bytes + 2))
        return false;
    char *out = json->data + json->bytes;
    out[0] = '"';
    size_t count = copy_plain(out + 1, text, bytes);
    json->bytes += 1 + count;
    if (count < bytes)
        return put_rest_of_string(json, text + count, bytes - count);
    out[1 + count] = '"';
    json->bytes++;
    return true;
}

/* ---- structure ---- */

static bool
is_in_object(const struct skein_json *json)
{
    return json->object_bits[0] & 1;
}

static __attribute__((noinline)) bool
put_any_key(struct skein_json *json, const char *key)
{
    return put_string(json, key, strlen(key)) && put(json, ":", 1);
}

/* Most keys are short and plain, and are measured, checked and copied in one pass. */
static inline bool
put_key(struct skein_json *json, const char *key)
{
    if (json->capacity - json->bytes <= SHORT_KEY_BYTES + sizeof("\"\":"))
        return put_any_key(json, key);
    char *out = json->data + json->bytes;
    size_t count = 0;
    for (; count < SHORT_KEY_BYTES && is_plain((uint8_t)key[count]); count++)
        out[1 + count] = key[count];
    if (key[count])
        return put_any_key(json, key);
    out[0] = out[1 + count] = '"';
    out[2 + count] = ':';
    json->bytes += 3 + count;
    return true;
}

/* Writes the comma and the key that a value needs here. **Returns** whether to write the value. */
static bool
begin_value(struct skein_json *json, const char *key)
{
    USAGE_NOT_NULL(json);
    if (json->error)
        return false;
    if (is_in_object(json) != (key != NULL))
        return fail(json, -SKEIN_EINVALID,
                    key ? "a value outside an object has a key; pass NULL"
                        : "a value in an object has no key; pass its name");
    if (json->has_value && json->depth == 0)
        return fail(json, -SKEIN_EINVALID, "it has a second value; put both in an array");
    if (json->has_value && !put(json, ",", 1))
        return false;
    json->has_value = true;
    return !key || put_key(json, key);
}

static void
open_level(struct skein_json *json, const char *key, bool is_object)
{
    if (!begin_value(json, key))
        return;
    if (json->depth == SKEIN_JSON_DEPTH_MAX) {
        fail(json, -SKEIN_EINVALID, "it is nested more than 128 levels deep");
        return;
    }
    put(json, is_object ? "{" : "[", 1);
    json->object_bits[1] = json->object_bits[1] << 1 | json->object_bits[0] >> 63;
    json->object_bits[0] = json->object_bits[0] << 1 | is_object;
    json->depth++;
    json->has_value = false;
}

void
skein_json_object(struct skein_json *json, const char *key)
{
    open_level(json, key, true);
}

void
skein_json_array(struct skein_json *json, const char *key)
{
    open_level(json, key, false);
}

void
skein_json_end(struct skein_json *json)
{
    USAGE_NOT_NULL(json);
    if (json->depth == 0)
        fail(json, -SKEIN_EINVALID, "skein_json_end was called without an open object or array");
    if (json->error)
        return;
    put(json, is_in_object(json) ? "}" : "]", 1);
    json->object_bits[0] = json->object_bits[0] >> 1 | json->object_bits[1] << 63;
    json->object_bits[1] >>= 1;
    json->depth--;
    json->has_value = true;
}

/* ---- values ---- */

void
skein_json_text_bytes(struct skein_json *json, const char *key, const char *text, size_t bytes)
{
    if (begin_value(json, key))
        put_string(json, text, bytes);
}

void
skein_json_text(struct skein_json *json, const char *key, const char *text)
{
    if (text)
        skein_json_text_bytes(json, key, text, strlen(text));
    else
        skein_json_null(json, key);
}

void
skein_json_base64(struct skein_json *json, const char *key, const void *data, size_t bytes)
{
    if (!begin_value(json, key) || !put(json, "\"", 1) || !reserve(json, BASE64_TEXT_BYTES(bytes)))
        return;
    json->bytes += base64_encode(data, bytes, json->data + json->bytes);
    put(json, "\"", 1);
}

static void
put_integer(struct skein_json *json, const char *key, bool is_negative, uint64_t magnitude)
{
    if (!begin_value(json, key) || !reserve(json, 1 + DECIMAL_BYTES_MAX))
        return;
    if (is_negative)
        json->data[json->bytes++] = '-';
    json->bytes += decimal_put(json->data + json->bytes, magnitude);
}

void
skein_json_int(struct skein_json *json, const char *key, int64_t value)
{
    put_integer(json, key, value < 0, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
}

void
skein_json_uint(struct skein_json *json, const char *key, uint64_t value)
{
    put_integer(json, key, false, value);
}

void
skein_json_real(struct skein_json *json, const char *key, double value)
{
    if (!isfinite(value)) {
        skein_json_null(json, key);
        return;
    }
    if (begin_value(json, key) && reserve(json, REAL_TEXT_BYTES))
        json->bytes += real_format(json->data + json->bytes, value);
}

void
skein_json_bool(struct skein_json *json, const char *key, bool value)
{
    const char *word = value ? "true" : "false";
    if (begin_value(json, key))
        put(json, word, strlen(word));
}

void
skein_json_null(struct skein_json *json, const char *key)
{
    if (begin_value(json, key))
        put(json, "null", 4);
}

void
skein_json_raw(struct skein_json *json, const char *key, const char *text, size_t bytes)
{
    if (!begin_value(json, key))
        return;
    if (json_check(text, bytes, SKEIN_JSON_DEPTH_MAX - json->depth) >= 0)
        put(json, text, bytes);
    else
        fail(json, -SKEIN_EINVALID, "a raw value is not valid JSON, or is nested too deeply");
}

/* ---- the whole text ---- */

void
skein_json_init(struct skein_json *json)
{
    USAGE_NOT_NULL(json);
    *json = (struct skein_json){0};
}

void
skein_json_deinit(struct skein_json *json)
{
    USAGE_NOT_NULL(json);
    if (!json->alloc)
        mem_free(json->data);
    *json = (struct skein_json){0};
}

int
skein_json_finish(struct skein_json *json, const char **out_text, size_t *out_bytes,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    USAGE_NOT_NULL(json);
    if (json->depth > 0)
        fail(json, -SKEIN_EINVALID, "an object or array is still open; call skein_json_end");
    if (!json->has_value)
        fail(json, -SKEIN_EINVALID, "no value was written");
    if (json->error) {
        if (out_why)
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot write the JSON: %s", json->problem);
        return json->error;
    }
    skein_assert(json->bytes < json->capacity);
    json->data[json->bytes] = 0;
    *out_text = json->data;
    if (out_bytes)
        *out_bytes = json->bytes;
    return 0;
}

void
json_writer_rewind(struct skein_json *json, const struct skein_json *savepoint)
{
    skein_assert(savepoint->bytes <= json->bytes);
    struct skein_json rewound = *savepoint;
    rewound.data = json->data;
    rewound.capacity = json->capacity;
    *json = rewound;
}
