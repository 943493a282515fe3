/* SPDX-License-Identifier: Apache-2.0 */
/* Decompression stays within its limit on any input, and undoes compression. */
#include "base/assert.h"
#include "msg/codec/compress.h"

#define BYTES_MAX (1 << 16)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (count == 0)
        return 0;
    unsigned kind = COMPRESS_GZIP + data[0] % 4;
    struct skein_bytes input = skein_bytes_static(data + 1, count - 1), packed, plain;
    if (compress_decode(kind, input.data, input.count, BYTES_MAX, &plain) == 0) {
        skein_assert(plain.count <= BYTES_MAX);
        skein_bytes_unref(&plain);
    }
    if (compress_encode(kind, 0, input.data, input.count, &packed) == 0) {
        int rc = compress_decode(kind, packed.data, packed.count, input.count, &plain);
        skein_assert(rc == 0 && skein_bytes_equal(plain, input));
        skein_bytes_unref(&plain);
        skein_bytes_unref(&packed);
    }
    return 0;
}
