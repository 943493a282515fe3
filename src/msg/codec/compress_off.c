/* SPDX-License-Identifier: Apache-2.0 */
/* A build without the `compression` feature sends payloads as they are, and cannot read others. */
#include "msg/codec/compress.h"

int
compress_encode(unsigned kind, int level, const void *data, size_t count,
                struct skein_bytes *out_bytes)
{
    return -SKEIN_EFORMAT;
}

int
compress_decode(unsigned kind, const void *data, size_t count, size_t bytes_max,
                struct skein_bytes *out_bytes)
{
    return -SKEIN_EFORMAT;
}
