/* SPDX-License-Identifier: Apache-2.0 */
/* Numbers and strings of the RDB format. */
#include <inttypes.h>
#include <lzf.h>
#include <stdarg.h>
#include <stdio.h>

#include "kv/machine/cost/trial.h"
#include "kv/rdb/format.h"

#define ENCODED 3 /* the top two bits of a length that stands for a special string */
#define ENCODED_LZF 3
/* Three bytes of LZF expand to at most 264. */
#define LZF_RATIO_MAX 88

void
rdb_reader_init(struct rdb_reader *reader, const void *data, size_t count,
                const struct kv_limits *limits)
{
    *reader = (struct rdb_reader){.in = wire_reader_of(data, count),
                                  .begin = data,
                                  .key_bytes_max = limits->key_bytes_max,
                                  .value_bytes_max = limits->value_bytes_max,
                                  .inflate_bytes_left = UINT64_MAX};
}

bool
rdb_fail(struct rdb_reader *reader, int failure, const char *format, ...)
{
    if (reader->failure)
        return false;
    va_list args;
    va_start(args, format);
    vsnprintf(reader->why, sizeof(reader->why), format, args);
    va_end(args);
    reader->failure = failure;
    reader->failure_offset = (size_t)(reader->in.at - reader->begin);
    reader->in.failed = true;
    return false;
}

const uint8_t *
rdb_get_raw(struct rdb_reader *reader, uint64_t count)
{
    const uint8_t *data = wire_get_raw(&reader->in, count);
    if (reader->in.failed)
        rdb_fail(reader, -SKEIN_ECORRUPT,
                 "the data ends early: %" PRIu64 " more bytes are expected, and %zu are left",
                 count, wire_left(&reader->in));
    return data;
}

uint64_t
rdb_get_uint(struct rdb_reader *reader, size_t bytes)
{
    const uint8_t *data = rdb_get_raw(reader, bytes);
    return data ? wire_load(data, bytes) : 0;
}

static uint64_t
length_from(struct rdb_reader *reader, uint8_t first)
{
    if (first < 0x40)
        return first;
    if (first < 0x80)
        return (uint64_t)(first & 0x3f) << 8 | rdb_get_uint(reader, 1);
    if (first == 0x80)
        return __builtin_bswap32((uint32_t)rdb_get_uint(reader, 4));
    if (first == 0x81)
        return __builtin_bswap64(rdb_get_uint(reader, 8));
    rdb_fail(reader, -SKEIN_ECORRUPT, "a length has the unknown encoding %u", first);
    return 0;
}

uint64_t
rdb_get_length(struct rdb_reader *reader)
{
    uint64_t length = length_from(reader, (uint8_t)rdb_get_uint(reader, 1));
    return reader->failure ? 0 : length;
}

static void
inflate(struct rdb_reader *reader, struct wire_writer *buffer)
{
    uint64_t packed_bytes = rdb_get_length(reader), bytes = rdb_get_length(reader);
    const uint8_t *packed = rdb_get_raw(reader, packed_bytes);
    if (!packed)
        return;
    if (!bytes || bytes > packed_bytes * LZF_RATIO_MAX || packed_bytes > UINT32_MAX) {
        rdb_fail(reader, -SKEIN_ECORRUPT, "a compressed string has an impossible length");
    } else if (bytes > reader->inflate_bytes_left || bytes > TABLE_VALUE_BYTES_MAX) {
        rdb_fail(reader, -SKEIN_ETOOBIG, "the compressed strings expand to too many bytes");
    } else if (reader->keys && !kv_keyspace_extend(reader->keys, buffer, bytes)) {
        rdb_fail(reader, -SKEIN_ETOOBIG, "no memory to expand a compressed string");
    } else {
        reader->inflate_bytes_left -= bytes;
        uint8_t *to = wire_put_space(buffer, bytes);
        if (lzf_decompress(packed, (unsigned)packed_bytes, to, (unsigned)bytes) != bytes)
            rdb_fail(reader, -SKEIN_ECORRUPT, "a compressed string is damaged");
    }
}

struct kv_arg
rdb_get_string(struct rdb_reader *reader, struct wire_writer *buffer)
{
    uint8_t first = (uint8_t)rdb_get_uint(reader, 1), encoding = first & 0x3f;
    struct kv_arg text;
    buffer->count = 0;
    if (reader->yield)
        reader->yield();
    if (first >> 6 != ENCODED) {
        text.count = length_from(reader, first);
        text.data = rdb_get_raw(reader, text.count);
        return reader->failure ? (struct kv_arg){reader->begin, 0} : text;
    }
    if (encoding == ENCODED_LZF) {
        inflate(reader, buffer);
    } else if (encoding < ENCODED_LZF) {
        char digits[16];
        unsigned unused = 64 - (8u << encoding);
        int64_t value = (int64_t)(rdb_get_uint(reader, 1u << encoding) << unused) >> unused;
        wire_put_raw(buffer, digits, (size_t)snprintf(digits, sizeof(digits), "%" PRId64, value));
    } else {
        rdb_fail(reader, -SKEIN_ECORRUPT, "a string has the unknown encoding %u", first);
    }
    return reader->failure ? (struct kv_arg){reader->begin, 0}
                           : (struct kv_arg){buffer->data, buffer->count};
}

bool
rdb_fits(struct rdb_reader *reader, struct kv_arg element)
{
    if (element.count > reader->value_bytes_max)
        rdb_fail(reader, -SKEIN_ETOOBIG,
                 "value is larger than %" PRIu64 " bytes (--value-bytes-max)",
                 reader->value_bytes_max);
    return !reader->failure;
}
