/* SPDX-License-Identifier: Apache-2.0 */
#include "http/ws/deflate.h"

#include "base/mem.h"
#include "compress/flate.h"
#include "http/exchange.h"

/* Below this size, setting up zlib costs more than the bytes saved are worth. */
#define COMPRESS_BYTES_MIN 128
/* A sync flush ends in 00 00 ff ff, which is not sent. */
#define FLUSH_BYTES 4

struct ws_inflater {
    struct flate z;
    bool finished; /* the message had a final block */
};

bool
ws_deflate_available(void)
{
    return http_has_gzip;
}

size_t
ws_deflate(const void *data, size_t count, int window_bits, uint8_t *out)
{
    if (count < COMPRESS_BYTES_MIN || count > UINT32_MAX)
        return 0;
    ssize_t bytes = flate_encode(FLATE_RAW, FLATE_FASTEST, flate_window_bits(count, window_bits),
                                 FLATE_SYNC, data, count, out, count);
    return bytes < 0 ? 0 : (size_t)bytes - FLUSH_BYTES;
}

struct ws_inflater *
ws_inflater_open(void)
{
    struct ws_inflater *inflater = mem_zalloc(sizeof(*inflater));
    if (flate_decoder_init(&inflater->z, FLATE_RAW) == 0)
        return inflater;
    mem_free(inflater);
    return NULL;
}

void
ws_inflater_close(struct ws_inflater *inflater)
{
    if (inflater)
        flate_deinit(&inflater->z);
    mem_free(inflater);
}

ssize_t
ws_inflate(struct ws_inflater *inflater, const uint8_t **data, size_t *count, uint8_t *out,
           size_t capacity)
{
    struct flate *z = &inflater->z;
    if (inflater->finished) { /* only padding can follow (RFC 7692, section 7.2.3.4) */
        *count = 0;
        return 0;
    }
    *z = (struct flate){*data, out, *count, capacity, z->state};
    int rc = flate_step(z, FLATE_SYNC);
    if (rc < 0)
        return rc == -SKEIN_ENOMEM ? rc : -SKEIN_EPROTO;
    inflater->finished = rc == FLATE_END;
    *data = z->in;
    *count = z->in_bytes;
    return (ssize_t)(capacity - z->out_bytes);
}

void
ws_inflater_end_message(struct ws_inflater *inflater)
{
    if (inflater->finished)
        flate_restart(&inflater->z, true);
    inflater->finished = false;
}
