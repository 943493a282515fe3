/* SPDX-License-Identifier: Apache-2.0 */
#include "http/ws/deflate.h"

#include "base/mem.h"

#ifdef HAVE_ZLIB
#include "http/zlib_stream.h"

/* Below this size, setting up zlib costs more than the bytes saved are worth. */
#define COMPRESS_BYTES_MIN 128
/* A sync flush ends in 00 00 ff ff, which is not sent. */
#define FLUSH_BYTES 4

struct ws_inflater {
    z_stream z;
    bool finished; /* the message had a final block */
};

bool
ws_deflate_available(void)
{
    return true;
}

size_t
ws_deflate(const void *data, size_t count, int window_bits, uint8_t *out)
{
    if (count < COMPRESS_BYTES_MIN || count > UINT32_MAX)
        return 0;
    window_bits = http_zlib_window_bits(count, window_bits);
    z_stream z = http_zlib_stream(data, count);
    z.next_out = out;
    z.avail_out = (unsigned)count;
    if (deflateInit2(&z, Z_BEST_SPEED, Z_DEFLATED, -window_bits, window_bits - 7,
                     Z_DEFAULT_STRATEGY) != Z_OK)
        return 0;
    bool complete = deflate(&z, Z_SYNC_FLUSH) == Z_OK && z.avail_in == 0 && z.avail_out > 0;
    deflateEnd(&z);
    return complete ? count - z.avail_out - FLUSH_BYTES : 0;
}

struct ws_inflater *
ws_inflater_open(void)
{
    struct ws_inflater *inflater = mem_zalloc(sizeof(*inflater));
    inflater->z = http_zlib_stream(NULL, 0);
    if (inflateInit2(&inflater->z, -MAX_WBITS) == Z_OK)
        return inflater;
    mem_free(inflater);
    return NULL;
}

void
ws_inflater_close(struct ws_inflater *inflater)
{
    if (inflater)
        inflateEnd(&inflater->z);
    mem_free(inflater);
}

ssize_t
ws_inflate(struct ws_inflater *inflater, const uint8_t **data, size_t *count, uint8_t *out,
           size_t capacity)
{
    z_stream *z = &inflater->z;
    if (inflater->finished) { /* only padding can follow (RFC 7692, section 7.2.3.4) */
        *count = 0;
        return 0;
    }
    skein_assert(*count <= UINT32_MAX && capacity <= UINT32_MAX);
    z->next_in = *data;
    z->avail_in = (unsigned)*count;
    z->next_out = out;
    z->avail_out = (unsigned)capacity;
    int rc = inflate(z, Z_SYNC_FLUSH);
    if (rc != Z_OK && rc != Z_BUF_ERROR && rc != Z_STREAM_END)
        return rc == Z_MEM_ERROR ? -SKEIN_ENOMEM : -SKEIN_EPROTO;
    inflater->finished = rc == Z_STREAM_END;
    *data = z->next_in;
    *count = z->avail_in;
    return (ssize_t)(capacity - z->avail_out);
}

void
ws_inflater_end_message(struct ws_inflater *inflater)
{
    if (inflater->finished)
        inflateResetKeep(&inflater->z);
    inflater->finished = false;
}

#else /* The extension is never negotiated, so nothing but the first function is called. */

bool
ws_deflate_available(void)
{
    return false;
}

size_t
ws_deflate(const void *data, size_t count, int window_bits, uint8_t *out)
{
    skein_unreachable();
}

struct ws_inflater *
ws_inflater_open(void)
{
    skein_unreachable();
}

void
ws_inflater_close(struct ws_inflater *inflater)
{
    skein_assert(inflater == NULL);
}

ssize_t
ws_inflate(struct ws_inflater *inflater, const uint8_t **data, size_t *count, uint8_t *out,
           size_t capacity)
{
    skein_unreachable();
}

void
ws_inflater_end_message(struct ws_inflater *inflater)
{
    skein_unreachable();
}

#endif
