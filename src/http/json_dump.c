/* SPDX-License-Identifier: Apache-2.0 */
/* JSON text in which each real number has the fewest digits that preserve its value. */
#include <float.h>
#include <jansson.h>
#include <string.h>

#include "core/json/json.h"
#include "http/json.h"

#define REAL_BYTES 40

/* Filters Jansson's output to shorten each real number, because Jansson itself uses one precision
 * for all numbers. The filter relies on Jansson passing each number to its callback in one piece,
 * and each quotation mark around a string as a piece of its own. */
struct shortener {
    int (*put)(const char *data, size_t count, void *arg);
    void *arg;
    bool is_in_string;
};

static int
put_shortened(const char *data, size_t count, void *arg)
{
    struct shortener *shortener = arg;
    if (count == 1 && *data == '"')
        shortener->is_in_string = !shortener->is_in_string;
    if (shortener->is_in_string || count <= DBL_DIG || !memchr(data, '.', count))
        return shortener->put(data, count, shortener->arg);
    /* Jansson does both conversions, because it is independent of the program's locale. */
    char text[REAL_BYTES];
    json_t *real = json_loadb(data, count, JSON_DECODE_ANY, NULL);
    size_t flags = JSON_ENCODE_ANY | JSON_REAL_PRECISION(json_writer_digits(json_real_value(real)));
    size_t bytes = real ? json_dumpb(real, text, sizeof(text), flags) : 0;
    json_decref(real);
    if (bytes == 0 || bytes >= count || bytes > sizeof(text))
        return shortener->put(data, count, shortener->arg);
    return shortener->put(text, bytes, shortener->arg);
}

int
http_json_dump(const struct json_t *value, int (*put)(const char *data, size_t count, void *arg),
               void *arg)
{
    struct shortener shortener = {put, arg};
    return json_dump_callback(value, put_shortened, &shortener, JSON_COMPACT | JSON_ENCODE_ANY);
}
