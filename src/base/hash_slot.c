/* SPDX-License-Identifier: Apache-2.0 */
#include "base/hash_slot.h"

#include <string.h>

/* CRC-16/XMODEM. The polynomial x^16 + x^12 + x^5 + 1 is so sparse that shifts do a whole byte. */
static uint16_t
crc16(const uint8_t *data, size_t count)
{
    uint16_t crc = 0;
    for (size_t i = 0; i < count; i++) {
        unsigned top = (unsigned)(crc >> 8) ^ data[i];
        top ^= top >> 4;
        crc = (uint16_t)((unsigned)crc << 8 ^ top << 12 ^ top << 5 ^ top);
    }
    return crc;
}

struct bytes
hash_slot_tag(const void *key, size_t count)
{
    const uint8_t *open = count ? memchr(key, '{', count) : NULL;
    size_t left = open ? (size_t)((const uint8_t *)key + count - open) - 1 : 0;
    const uint8_t *close = left ? memchr(open + 1, '}', left) : NULL;
    return close && close > open + 1 ? bytes_borrow(open + 1, (size_t)(close - open) - 1)
                                     : bytes_borrow(key, count);
}

uint32_t
hash_slot(const void *key, size_t count)
{
    struct bytes tag = hash_slot_tag(key, count);
    return crc16(tag.data, tag.count) % HASH_SLOT_COUNT;
}
