/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_VERSION_H
#define KV_VERSION_H

#include <stdint.h>
#include <stdio.h>

/* The Redis release that scripts and RDB files name, and the default of --redis-version. Clients
 * choose features by that setting. A number has one byte for each part. */
#define KV_REDIS_VERSION "7.4.0"
#define KV_REDIS_VERSION_NUMBER 0x070400
#define KV_REDIS_VERSION_BYTES 12

/* From this version on, XINFO STREAM always has the fields of XADD IDMP and XNACK. The server asks
 * the machine for that with a last argument of one zero byte. */
#define KV_REDIS_VERSION_ALL_FIELDS 0x080800

/* kv_redis_version - @number as text, where 0 stands for the default. Returns @out. */
static inline const char *
kv_redis_version(uint32_t number, char out[KV_REDIS_VERSION_BYTES])
{
    if (number == 0)
        number = KV_REDIS_VERSION_NUMBER;
    snprintf(out, KV_REDIS_VERSION_BYTES, "%u.%u.%u", number >> 16 & 255, number >> 8 & 255,
             number & 255);
    return out;
}

#endif
