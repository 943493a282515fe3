/* SPDX-License-Identifier: Apache-2.0 */
#include <pthread.h>

#include "kv/rdb/rdb.h"

#define POLYNOMIAL UINT64_C(0x95ac9329ac4bc9b5)

/* tables[n][byte] is the checksum of that byte followed by n zeros ("slicing by 8"). */
static uint64_t tables[8][256];

static void
fill_tables(void)
{
    for (size_t byte = 0; byte < 256; byte++) {
        uint64_t crc = byte;
        for (size_t bit = 1; bit <= 64; bit++) {
            crc = crc >> 1 ^ (crc & 1 ? POLYNOMIAL : 0);
            if (bit % 8 == 0)
                tables[bit / 8 - 1][byte] = crc;
        }
    }
}

uint64_t
rdb_crc64(uint64_t crc, const void *data, size_t count)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    const uint8_t *at = data;
    pthread_once(&once, fill_tables);
    for (; count >= 8; count -= 8, at += 8) {
        uint64_t word = crc ^ wire_load(at, 8);
        crc = 0;
        for (size_t i = 0; i < 8; i++)
            crc ^= tables[7 - i][(word >> 8 * i) & 255];
    }
    for (; count > 0; count--)
        crc = crc >> 8 ^ tables[0][(crc ^ *at++) & 255];
    return crc;
}
