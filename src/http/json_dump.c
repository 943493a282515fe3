/* SPDX-License-Identifier: Apache-2.0 */
/* Writes jansson's values with Skein's writer. */
#include <jansson.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/text/real.h"
#include "http/json.h"
#include "skein/json.h"

/* Writes the number as jansson does. Unlike skein_json_real, it keeps the point in 1.0, so that a
 * reader gets a real number again, and its exponent has no plus sign and no leading zero. */
static void
put_real(struct skein_json *json, const char *key, const json_t *real)
{
    char text[REAL_TEXT_BYTES + sizeof(".0")];
    size_t bytes = real_format(text, json_real_value(real));
    char *exponent = strchr(text, 'e');
    if (exponent) {
        char *digits = exponent + 1 + (exponent[1] == '-');
        size_t padding = strspn(digits, "+0");
        bytes -= padding;
        memmove(digits, digits + padding, (size_t)(text + bytes - digits));
    } else if (!strchr(text, '.')) {
        bytes = (size_t)(stpcpy(text + bytes, ".0") - text);
    }
    skein_json_raw(json, key, text, bytes);
}

static void put(struct skein_json *json, const char *key, const json_t *value, unsigned depth);

/* A handler may wrap a client's value, which can itself be as deep as the writer allows. The writer
 * then counts its levels anew, while this frame remembers the outer ones. */
static __attribute__((noinline)) void
put_deep(struct skein_json *json, const char *key, const json_t *value, unsigned depth)
{
    const struct skein_json outer = *json;
    json->depth = 1;
    put(json, key, value, depth);
    json->depth = outer.depth;
    memcpy(json->object_bits, outer.object_bits, sizeof(outer.object_bits));
}

/* The writer fails when it is full for the second time, which ends even a cycle. */
static void
put(struct skein_json *json, const char *key, const json_t *value, unsigned depth)
{
    json_t *tree = (json_t *)value; /* jansson's iterators do not take a const value */
    if (json->depth == SKEIN_JSON_DEPTH_MAX && depth <= SKEIN_JSON_DEPTH_MAX) {
        put_deep(json, key, value, depth);
    } else if (json_is_object(value)) {
        skein_json_object(json, key);
        for (void *at = json_object_iter(tree); at && !json->error;
             at = json_object_iter_next(tree, at))
            put(json, json_object_iter_key(at), json_object_iter_value(at), depth + 1);
        skein_json_end(json);
    } else if (json_is_array(value)) {
        skein_json_array(json, key);
        for (size_t i = 0; i < json_array_size(value) && !json->error; i++)
            put(json, NULL, json_array_get(value, i), depth + 1);
        skein_json_end(json);
    } else if (json_is_string(value)) {
        skein_json_text_bytes(json, key, json_string_value(value), json_string_length(value));
    } else if (json_is_integer(value)) {
        skein_json_int(json, key, json_integer_value(value));
    } else if (json_is_real(value)) {
        put_real(json, key, value);
    } else if (json_is_boolean(value)) {
        skein_json_bool(json, key, json_is_true(value));
    } else if (json_is_null(value)) {
        skein_json_null(json, key);
    }
}

void
http_json_put(struct skein_json *json, const char *key, const struct json_t *value)
{
    put(json, key, value, 0);
}

size_t
http_json_format(char *out_text, size_t size, const struct json_t *value)
{
    struct skein_json json = {0};
    const char *text;
    size_t bytes;
    skein_assert(size > 0);
    out_text[0] = '\0';
    if (!value)
        return 0;
    put(&json, NULL, value, 0);
    if (skein_json_finish(&json, &text, &bytes, NULL) < 0)
        mem_exhausted("out of memory for a JSON text");
    if (bytes < size)
        memcpy(out_text, text, bytes + 1);
    skein_json_deinit(&json);
    return bytes;
}
