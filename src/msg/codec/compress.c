/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/codec/compress.h"

#include <lz4.h>
#include <snappy-c.h>
#include <sys/types.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire.h"
#include "compress/flate.h"

#define LZ4_HEADER_BYTES 4
/* The libraries count in int. */
#define PAYLOAD_BYTES_MAX ((size_t)LZ4_MAX_INPUT_SIZE)
/* Neither block format can expand its input more than this, so a larger claim is false. */
#define BLOCK_RATIO_MAX 256

/* Each coder returns the size of its output, or -SKEIN_ETOOBIG if that exceeds @room. */

static ssize_t
gzip_encode(int level, const void *data, size_t count, uint8_t *to, size_t room)
{
    level = level < 1 ? 1 : level > 9 ? 9 : level;
    return flate_encode(FLATE_GZIP, level, FLATE_WINDOW_BITS_MAX, FLATE_FINISH, data, count, to,
                        room);
}

static ssize_t
gzip_decode(const void *data, size_t count, uint8_t *to, size_t room)
{
    struct flate z;
    if (flate_decoder_init(&z, FLATE_GZIP) < 0)
        return -SKEIN_ENOMEM;
    z = (struct flate){data, to, count, room, z.state};
    int rc = flate_step(&z, FLATE_FINISH);
    flate_deinit(&z);
    if (rc != 0)
        return rc < 0 ? rc : (ssize_t)(room - z.out_bytes);
    /* A member ends with a trailer, so input remains whenever the output was too small. */
    return z.in_bytes > 0 ? -SKEIN_ETOOBIG : -SKEIN_ECORRUPT;
}

static ssize_t
zstd_result(size_t result)
{
    switch (ZSTD_getErrorCode(result)) {
    case ZSTD_error_no_error:
        return (ssize_t)result;
    case ZSTD_error_dstSize_tooSmall:
        return -SKEIN_ETOOBIG;
    case ZSTD_error_memory_allocation:
        return -SKEIN_ENOMEM;
    default:
        return -SKEIN_ECORRUPT;
    }
}

static ssize_t
encode(unsigned kind, int level, const void *data, size_t count, uint8_t *to, size_t room)
{
    switch (kind) {
    case COMPRESS_GZIP:
        return gzip_encode(level, data, count, to, room);
    case COMPRESS_ZSTD:
        return zstd_result(ZSTD_compress(to, room, data, count, level ? level : 1));
    case COMPRESS_SNAPPY:
        if (snappy_compress(data, count, (char *)to, &room) != SNAPPY_OK)
            return -SKEIN_ETOOBIG;
        return (ssize_t)room;
    default:
        wire_store(to, count, LZ4_HEADER_BYTES);
        int n = LZ4_compress_default(data, (char *)to + LZ4_HEADER_BYTES, (int)count,
                                     (int)(room - LZ4_HEADER_BYTES));
        return n > 0 ? n + LZ4_HEADER_BYTES : -SKEIN_ETOOBIG;
    }
}

static ssize_t
decode(unsigned kind, const void *data, size_t count, uint8_t *to, size_t room)
{
    switch (kind) {
    case COMPRESS_GZIP:
        return gzip_decode(data, count, to, room);
    case COMPRESS_ZSTD:
        /* Unlike the streaming decoder, this one allocates no window of the peer's choice. */
        return zstd_result(ZSTD_decompress(to, room, data, count));
    case COMPRESS_SNAPPY:
        if (snappy_uncompress(data, count, (char *)to, &room) != SNAPPY_OK)
            return -SKEIN_ECORRUPT;
        return (ssize_t)room;
    default: {
        int n = LZ4_decompress_safe((const char *)data + LZ4_HEADER_BYTES, (char *)to,
                                    (int)(count - LZ4_HEADER_BYTES), (int)room);
        return n == (int)room ? n : -SKEIN_ECORRUPT;
    }
    }
}

/* Find the size of the first buffer to decode into. Returns it, or an error. */
static ssize_t
first_room(unsigned kind, const uint8_t *data, size_t count, size_t bytes_max)
{
    size_t claimed;
    if (kind == COMPRESS_GZIP || kind == COMPRESS_ZSTD) {
        /* Only a hint: more frames or other bytes may follow the first frame or member. */
        unsigned long long hint = kind == COMPRESS_ZSTD ? ZSTD_getFrameContentSize(data, count)
                                  : count >= 4          ? wire_load(data + count - 4, 4)
                                                        : 0;
        if (hint == 0 || hint > count * BLOCK_RATIO_MAX)
            hint = count * 8 + 4096;
        return (ssize_t)(hint < bytes_max ? hint : bytes_max);
    }
    if (kind == COMPRESS_SNAPPY) {
        if (snappy_uncompressed_length((const char *)data, count, &claimed) != SNAPPY_OK)
            return -SKEIN_ECORRUPT;
    } else {
        if (count <= LZ4_HEADER_BYTES)
            return -SKEIN_ECORRUPT;
        claimed = wire_load(data, LZ4_HEADER_BYTES);
    }
    if (claimed > bytes_max)
        return -SKEIN_ETOOBIG;
    return claimed > count * BLOCK_RATIO_MAX ? -SKEIN_ECORRUPT : (ssize_t)claimed;
}

/* Budgets count a message by its size, so the unused end of the buffer is given back. */
static int
finish(struct skein_bytes_buf *buf, ssize_t result, struct skein_bytes *out_bytes)
{
    if (result < 0) {
        mem_free(buf);
        return (int)result;
    }
    if ((size_t)result < buf->capacity_bytes) {
        buf = mem_realloc(buf, sizeof(*buf) + (size_t)result);
        buf->capacity_bytes = (size_t)result;
    }
    *out_bytes = bytes_to_public(bytes_of(buf, (size_t)result));
    return 0;
}

int
compress_encode(unsigned kind, int level, const void *data, size_t count,
                struct skein_bytes *out_bytes)
{
    if (kind == COMPRESS_NONE || kind > COMPRESS_LZ4)
        return -SKEIN_EFORMAT;
    if (count <= LZ4_HEADER_BYTES || count > PAYLOAD_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    size_t room = kind == COMPRESS_SNAPPY ? snappy_max_compressed_length(count) : count;
    struct skein_bytes_buf *buf = bytes_try_new(room);
    if (!buf)
        return -SKEIN_ENOMEM;
    ssize_t n = encode(kind, level, data, count, buf->data, room);
    return finish(buf, n >= (ssize_t)count ? -SKEIN_ETOOBIG : n, out_bytes);
}

int
compress_decode(unsigned kind, const void *data, size_t count, size_t bytes_max,
                struct skein_bytes *out_bytes)
{
    if (kind == COMPRESS_NONE || kind > COMPRESS_LZ4)
        return -SKEIN_EFORMAT;
    if (count == 0)
        return -SKEIN_ECORRUPT;
    if (count > PAYLOAD_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if (bytes_max > PAYLOAD_BYTES_MAX)
        bytes_max = PAYLOAD_BYTES_MAX;
    ssize_t first = first_room(kind, data, count, bytes_max);
    if (first < 0)
        return (int)first;
    /* Each retry has four times the room, so all of them cost less than twice the last. */
    for (size_t room = (size_t)first;; room = room < bytes_max / 4 ? room * 4 : bytes_max) {
        struct skein_bytes_buf *buf = bytes_try_new(room);
        if (!buf)
            return -SKEIN_ENOMEM;
        ssize_t n = decode(kind, data, count, buf->data, room);
        if (n != -SKEIN_ETOOBIG || room == bytes_max)
            return finish(buf, n, out_bytes);
        mem_free(buf);
    }
}
