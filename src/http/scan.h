/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SCAN_H
#define HTTP_SCAN_H

#include <stdbool.h>
#include <stddef.h>

#include "base/text/lanes.h"

/*
 * Tests sixteen bytes at a time whether a text has only the usual characters of its kind. Those are
 * a subset of what the grammar allows, so a text that fails still needs the exact check.
 */

enum http_usual {
    HTTP_USUAL_NAME,     /* lower case, digits and '-' */
    HTTP_USUAL_VALUE,    /* printable ASCII */
    HTTP_USUAL_PATH,     /* printable ASCII without the space */
    HTTP_USUAL_AUTHORITY /* lower case, digits, '-', '.' and ':' */
};

#if HAVE_LANES

static inline __attribute__((always_inline)) lanes
http_mark_between(lanes text, uint8_t first, uint8_t last)
{
    return (unsigned_lanes)((unsigned_lanes)text - first) <= (uint8_t)(last - first);
}

static inline __attribute__((always_inline)) lanes
http_mark_usual(lanes text, enum http_usual kind)
{
    if (kind == HTTP_USUAL_VALUE)
        return http_mark_between(text, ' ', '~');
    if (kind == HTTP_USUAL_PATH)
        return http_mark_between(text, '!', '~');
    lanes letters = http_mark_between(text, 'a', 'z');
    if (kind == HTTP_USUAL_NAME)
        return letters | http_mark_between(text, '0', '9') | (text == '-');
    return letters | http_mark_between(text, '0', ':') | http_mark_between(text, '-', '.');
}

/* Fills the lanes with the 1 to 16 bytes of @text, some of them twice. It reads nothing else. */
static inline __attribute__((always_inline)) lanes
http_load_short(const char *text, size_t count)
{
    typedef uint64_t halves __attribute__((vector_size(16)));
    typedef uint32_t quarters __attribute__((vector_size(16)));
    if (count >= 8) {
        uint64_t first, last;
        memcpy(&first, text, 8);
        memcpy(&last, text + count - 8, 8);
        return (lanes)(halves){first, last};
    }
    uint32_t first, last;
    if (count >= 4) {
        memcpy(&first, text, 4);
        memcpy(&last, text + count - 4, 4);
    } else {
        const uint8_t *raw = (const uint8_t *)text;
        first = raw[0] * 0x0101u + raw[count / 2] * 0x01010000u;
        last = raw[count - 1] * 0x01010101u;
    }
    return (lanes)(quarters){first, last, first, last};
}

/* http_is_usual - false for an empty text. @kind should be a constant. */
static inline __attribute__((always_inline)) bool
http_is_usual(const char *text, size_t count, enum http_usual kind)
{
    if (count == 0)
        return false;
    if (count <= sizeof(lanes))
        return lanes_found(~http_mark_usual(http_load_short(text, count), kind)) == 0;
    const char *last = text + count - sizeof(lanes);
    lanes marks = http_mark_usual(lanes_load(last), kind);
    for (; text < last; text += sizeof(lanes))
        marks &= http_mark_usual(lanes_load(text), kind);
    return lanes_found(~marks) == 0;
}

#else

static inline bool
http_is_usual(const char *text, size_t count, enum http_usual kind)
{
    return false;
}

#endif

#endif
