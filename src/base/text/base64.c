/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/base64.h"

#include <string.h>

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

static inline void
put_group(char *out_text, const uint8_t *bytes)
{
    uint32_t group = (uint32_t)bytes[0] << 16 | (uint32_t)bytes[1] << 8 | bytes[2];
    out_text[0] = alphabet[group >> 18];
    out_text[1] = alphabet[group >> 12 & 63];
    out_text[2] = alphabet[group >> 6 & 63];
    out_text[3] = alphabet[group & 63];
}

size_t
base64_encode(const void *data, size_t count, char *out_text)
{
    const uint8_t *bytes = data;
    size_t length = 0;
    for (; count >= 3; count -= 3, bytes += 3, length += 4)
        put_group(out_text + length, bytes);
    if (count > 0) {
        put_group(out_text + length, (uint8_t[]){bytes[0], count == 2 ? bytes[1] : 0, 0});
        memset(out_text + length + count + 1, '=', 3 - count);
        length += 4;
    }
    out_text[length] = '\0';
    return length;
}

ssize_t
base64_decode(const char *text, size_t length, void *out_data, size_t capacity)
{
    uint8_t *bytes = out_data;
    size_t count = 0;
    uint32_t bits = 0, bit_count = 0;
    if (length > 0 && length % 4 == 0 && text[length - 1] == '=')
        length -= text[length - 2] == '=' ? 2 : 1;
    if (length % 4 == 1)
        return -1;
    for (size_t i = 0; i < length; i++) {
        const char *digit = memchr(alphabet, text[i], sizeof(alphabet) - 1);
        if (!digit)
            return -1;
        bits = (bits << 6 | (uint32_t)(digit - alphabet)) & 0xffff;
        bit_count += 6;
        if (bit_count < 8)
            continue;
        if (count == capacity)
            return -1;
        bit_count -= 8;
        bytes[count++] = (uint8_t)(bits >> bit_count);
    }
    return (ssize_t)count;
}
