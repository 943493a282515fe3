/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HISTORY_PACKING_H
#define REPLICA_HISTORY_PACKING_H

#include <stdbool.h>
#include <sys/uio.h>

#include "base/bytes.h"

/*
 * A packed body costs the disk less than a plain one: it is compressed, or at least ends on a page,
 * so that the next block can bypass the page cache.
 *
 *     u32 plain bytes | u32 compressed bytes, or 0 | a block of LZ4, or the plain body | zeros
 */

#define PACKING_PAGE_BYTES 4096u
/* A smaller body gains too little. A larger one would take too much memory and time at once. */
#define PACKING_BYTES_MIN ((size_t)4 << 10)
#define PACKING_BYTES_MAX ((size_t)16 << 20)

struct packed {
    void *memory;  /* mem_free */
    uint8_t *data; /* begins a page, with room for the block's head. The body follows. */
    size_t bytes;  /* of both */
    bool is_compressed;
};

/* packing_pack - the plain body @parts, for a block at @offset of its file. It compresses only if
 * @compresses, and if that saves a quarter. False if the body had better stay plain. */
bool packing_pack(const struct iovec *parts, int part_count, uint64_t offset, bool compresses,
                  struct packed *out_packed) SKEIN_MUST_CHECK;
/* packing_unpack - **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_ENOMEM; -SKEIN_EFORMAT in a build without
 * compression. **Ownership**: bytes_unref; it may be a part of @body. */
int packing_unpack(struct bytes body, struct bytes *out_plain) SKEIN_MUST_CHECK;

#endif
