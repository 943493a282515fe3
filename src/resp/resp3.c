/* SPDX-License-Identifier: Apache-2.0 */
#include "resp/resp3.h"

#include <string.h>

#define NULL_BYTES 5 /* "$-1\r\n" */

/* The decimal length behind '$' or '=', SIZE_MAX when it is none that fits. */
static size_t
length_of(const uint8_t *digits, const uint8_t *end)
{
    size_t length = 0;
    for (; digits < end && *digits != '\r'; digits++) {
        if (*digits < '0' || *digits > '9' || length > SIZE_MAX / 16)
            return SIZE_MAX;
        length = length * 10 + (size_t)(*digits - '0');
    }
    return length;
}

size_t
kv_resp3_null(const uint8_t *data, size_t count, size_t at)
{
    while (at < count) {
        const uint8_t *line = data + at, *end = memchr(line, '\n', count - at);
        if (!end)
            return count;
        size_t bytes = (size_t)(end - line) + 1;
        if (bytes == NULL_BYTES && (line[0] == '$' || line[0] == '*') && line[1] == '-')
            return at;
        at += bytes;
        if (line[0] == '$' || line[0] == '=') {
            size_t length = length_of(line + 1, end);
            if (length > count - at)
                return count;
            at += length + 2;
        }
    }
    return count;
}

size_t
kv_resp3_convert(uint8_t *data, size_t count, size_t begin)
{
    size_t from = kv_resp3_null(data, count, begin), to = from;
    while (from < count) {
        memcpy(data + to, "_\r\n", 3);
        to += 3;
        from += NULL_BYTES;
        size_t next = kv_resp3_null(data, count, from);
        memmove(data + to, data + from, next - from);
        to += next - from;
        from = next;
    }
    return to;
}
