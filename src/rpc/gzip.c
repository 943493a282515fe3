/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/gzip.h"

#include "compress/flate.h"

#define COMPRESS_BYTES_MIN 256
#define STEP_BYTES 16384u

size_t
rpc_gzip(const void *data, size_t count, void *out)
{
    if (count < COMPRESS_BYTES_MIN)
        return 0;
    ssize_t bytes =
        flate_encode(FLATE_GZIP, FLATE_FASTEST, flate_window_bits(count, FLATE_WINDOW_BITS_MAX),
                     FLATE_FINISH, data, count, out, count);
    return bytes < 0 ? 0 : (size_t)bytes;
}

int
rpc_gunzip(const void *data, size_t count, size_t bytes_max, struct http_buffer *out,
           struct skein_budget *budget)
{
    struct flate z;
    size_t made = 0;
    int rc = flate_decoder_init(&z, FLATE_GZIP_OR_ZLIB);
    z.in = data;
    z.in_bytes = count;
    /* A step that leaves room for output has run out of input. */
    while (rc == 0 && z.out_bytes == 0 && made <= bytes_max &&
           (rc = http_buffer_reserve(out, budget, STEP_BYTES)) == 0) {
        z.out = (uint8_t *)out->data + out->end;
        z.out_bytes = STEP_BYTES;
        rc = flate_step(&z, FLATE_MORE);
        out->end += STEP_BYTES - z.out_bytes;
        made += STEP_BYTES - z.out_bytes;
    }
    flate_deinit(&z);
    if (made > bytes_max)
        return -SKEIN_ETOOBIG;
    return rc < 0 ? rc : rc == FLATE_END && z.in_bytes == 0 ? 0 : -SKEIN_ECORRUPT;
}
