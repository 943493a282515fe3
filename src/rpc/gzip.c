/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/gzip.h"

#ifdef HAVE_ZLIB
#include "http/zlib_stream.h"

#define COMPRESS_BYTES_MIN 256
#define STEP_BYTES 16384u
/* Added to the window bits: write gzip; read gzip or zlib. */
#define WRITE_GZIP 16
#define READ_EITHER 32

const bool rpc_has_gzip = true;

size_t
rpc_gzip(const void *data, size_t count, void *out)
{
    z_stream z = http_zlib_stream(data, count);
    int bits = http_zlib_window_bits(count, MAX_WBITS);
    z.next_out = out;
    z.avail_out = (unsigned)count;
    if (count < COMPRESS_BYTES_MIN || deflateInit2(&z, Z_BEST_SPEED, Z_DEFLATED, bits + WRITE_GZIP,
                                                   bits - 7, Z_DEFAULT_STRATEGY) != Z_OK)
        return 0;
    bool complete = deflate(&z, Z_FINISH) == Z_STREAM_END;
    deflateEnd(&z);
    return complete ? count - z.avail_out : 0;
}

int
rpc_gunzip(const void *data, size_t count, size_t bytes_max, struct http_buffer *out,
           struct skein_budget *budget)
{
    z_stream z = http_zlib_stream(data, count);
    if (inflateInit2(&z, MAX_WBITS + READ_EITHER) != Z_OK)
        return -SKEIN_ENOMEM;
    int rc = 0, state = Z_OK;
    while (state == Z_OK && z.total_out <= bytes_max &&
           (rc = http_buffer_reserve(out, budget, STEP_BYTES)) == 0) {
        z.next_out = (uint8_t *)out->data + out->end;
        z.avail_out = STEP_BYTES;
        state = inflate(&z, Z_NO_FLUSH);
        out->end += STEP_BYTES - z.avail_out;
    }
    if (rc == 0 && z.total_out > bytes_max)
        rc = -SKEIN_ETOOBIG;
    else if (rc == 0 && (state != Z_STREAM_END || z.avail_in > 0))
        rc = state == Z_MEM_ERROR ? -SKEIN_ENOMEM : -SKEIN_ECORRUPT;
    inflateEnd(&z);
    return rc;
}

#else

const bool rpc_has_gzip = false;

size_t
rpc_gzip(const void *data, size_t count, void *out)
{
    return 0;
}

int
rpc_gunzip(const void *data, size_t count, size_t bytes_max, struct http_buffer *out,
           struct skein_budget *budget)
{
    return -SKEIN_ECORRUPT;
}

#endif
