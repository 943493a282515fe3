/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_HEX_H
#define BASE_HEX_H

#include <stddef.h>
#include <stdint.h>

/* hex_digit - the value of a hexadecimal digit in either case, or -1. */
static inline int
hex_digit(int c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    c |= 0x20;
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* hex_read - store the bytes that the pairs of digits at the start of @text stand for, up to
 * @count_max. **Returns** their number. */
static inline size_t
hex_read(const char *text, uint8_t *out, size_t count_max)
{
    size_t count = 0;
    for (; count < count_max && hex_digit(text[0]) >= 0 && hex_digit(text[1]) >= 0; text += 2)
        out[count++] = (uint8_t)(hex_digit(text[0]) * 16 + hex_digit(text[1]));
    return count;
}

#endif
