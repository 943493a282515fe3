/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/history/packing.h"

#include "base/mem.h"
#include "base/sometimes.h"
#include "base/wire.h"
#include "replica/history/format.h"
#include "skein/error.h"

#define PREFIX_BYTES 8u
#define CONTENT_OFFSET (HISTORY_HEAD_BYTES + PREFIX_BYTES)
/* Padding wastes half a page, which is 3 % of this. */
#define PADDED_BYTES_MIN ((size_t)64 << 10)

#ifdef HAVE_LZ4
#include <lz4.h>

#define SAMPLE_BYTES ((size_t)8 << 10)
#define SAMPLED_BYTES_MIN (8 * SAMPLE_BYTES)
#define COARSE_ACCELERATION 12

static size_t
compress_at(int acceleration, void *state, struct bytes plain, uint8_t *out, size_t bytes_max)
{
    int count = LZ4_compress_fast_extState(state, (const char *)plain.data, (char *)out,
                                           (int)plain.count, (int)bytes_max, acceleration);
    return count > 0 ? (size_t)count : 0;
}

/* Often only the commands around the values compress. Searching those values byte by byte then
 * takes most of the time and finds nothing, whereas text needs that search. So a sample decides:
 * the coarse search may give 3 % more bytes, unless they would keep the body from being compressed.
 */
static int
choose_acceleration(void *state, struct bytes plain, uint8_t *out, size_t bytes_max)
{
    if (plain.count < SAMPLED_BYTES_MIN)
        return 1;
    const struct bytes sample = bytes_borrow(plain.data + plain.count / 2, SAMPLE_BYTES);
    size_t fine_bytes = compress_at(1, state, sample, out, bytes_max);
    size_t coarse_bytes = compress_at(COARSE_ACCELERATION, state, sample, out, bytes_max);
    size_t share_bytes = (size_t)((uint64_t)SAMPLE_BYTES * bytes_max / plain.count);
    if (coarse_bytes > fine_bytes + fine_bytes / 32 ||
        (coarse_bytes > share_bytes && fine_bytes <= share_bytes))
        return 1;
    return COARSE_ACCELERATION;
}

/* **Returns** the bytes in @out, or 0 if they would be more than @bytes_max. */
static size_t
compress(const uint8_t *data, size_t bytes, uint8_t *out, size_t bytes_max)
{
    const struct bytes plain = bytes_borrow(data, bytes);
    void *state = mem_try_alloc((size_t)LZ4_sizeofState()); /* too large for a fiber's stack */
    if (!state)
        return 0;
    int acceleration = choose_acceleration(state, plain, out, bytes_max);
    size_t count = compress_at(acceleration, state, plain, out, bytes_max);
    mem_free(state);
    return count;
}

static int
decompress(const uint8_t *data, size_t bytes, uint8_t *out, size_t plain_bytes)
{
    int count = LZ4_decompress_safe((const char *)data, (char *)out, (int)bytes, (int)plain_bytes);
    return count == (int)plain_bytes ? 0 : -SKEIN_ECORRUPT;
}
#else
static size_t
compress(const uint8_t *plain, size_t bytes, uint8_t *out, size_t bytes_max)
{
    return 0;
}

static int
decompress(const uint8_t *data, size_t bytes, uint8_t *out, size_t plain_bytes)
{
    return -SKEIN_EFORMAT;
}
#endif

static size_t
rest_of_page(uint64_t offset)
{
    return -offset % PACKING_PAGE_BYTES;
}

/* With room for @content_bytes and any padding. */
static bool
allocate(struct packed *packed, size_t content_bytes)
{
    uint8_t *memory = mem_try_alloc(CONTENT_OFFSET + content_bytes + 2 * PACKING_PAGE_BYTES);
    if (!memory)
        return false;
    *packed = (struct packed){memory, memory + rest_of_page((uintptr_t)memory), CONTENT_OFFSET};
    return true;
}

static void
try_compressing(struct packed *packed)
{
    size_t plain_bytes = packed->bytes - CONTENT_OFFSET, bytes_max = plain_bytes / 4 * 3;
    struct packed small;
    if (!allocate(&small, bytes_max))
        return;
    size_t bytes = compress(packed->data + CONTENT_OFFSET, plain_bytes, small.data + CONTENT_OFFSET,
                            bytes_max);
    small.bytes += bytes;
    small.is_compressed = true;
    mem_free(bytes ? packed->memory : small.memory);
    if (bytes)
        *packed = small;
}

bool
packing_pack(const struct iovec *parts, int part_count, uint64_t offset, bool compresses,
             struct packed *out_packed)
{
    struct packed packed;
    size_t plain_bytes = 0;
    for (int i = 0; i < part_count; i++)
        plain_bytes += parts[i].iov_len;
    bool is_small = plain_bytes < (compresses ? PACKING_BYTES_MIN : PADDED_BYTES_MIN);
    if ((is_small && !buggify("load.history_packed")) || plain_bytes > PACKING_BYTES_MAX ||
        !allocate(&packed, plain_bytes))
        return false;
    for (int i = 0; i < part_count; i++) {
        memcpy(packed.data + packed.bytes, parts[i].iov_base, parts[i].iov_len);
        packed.bytes += parts[i].iov_len;
    }
    if (compresses)
        try_compressing(&packed);
    uint8_t *prefix = packed.data + HISTORY_HEAD_BYTES;
    wire_store(prefix, plain_bytes, 4);
    wire_store(prefix + 4, packed.is_compressed ? packed.bytes - CONTENT_OFFSET : 0, 4);
    bool pads = packed.bytes >= PADDED_BYTES_MIN || buggify("load.history_padded");
    size_t padding = pads ? rest_of_page(offset + packed.bytes) : 0;
    memset(packed.data + packed.bytes, 0, padding);
    packed.bytes += padding;
    *out_packed = packed;
    return true;
}

int
packing_unpack(struct bytes body, struct bytes *out_plain)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    size_t plain_bytes = wire_get_u32(&in), compressed_bytes = wire_get_u32(&in);
    const uint8_t *content = wire_get_raw(&in, compressed_bytes ? compressed_bytes : plain_bytes);
    if (in.failed || plain_bytes == 0 || plain_bytes > PACKING_BYTES_MAX ||
        wire_left(&in) >= PACKING_PAGE_BYTES)
        return -SKEIN_ECORRUPT;
    if (compressed_bytes == 0) {
        *out_plain = bytes_slice(body, PREFIX_BYTES, plain_bytes);
        return 0;
    }
    struct skein_bytes_buf *buf = bytes_try_new(plain_bytes);
    if (!buf)
        return -SKEIN_ENOMEM;
    *out_plain = bytes_of(buf, plain_bytes);
    int rc = decompress(content, compressed_bytes, buf->data, plain_bytes);
    if (rc < 0)
        bytes_unref(out_plain);
    return rc;
}
