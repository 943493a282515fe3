/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_WIRE_COMPRESS_H
#define MSG_WIRE_COMPRESS_H

#include <stddef.h>

#include "skein/bytes.h"
#include "skein/error.h"

/*
 * Compression of one payload, in the encodings of msg-rs.
 *
 * The functions keep no state and never suspend, so a simulated crash cannot strand what the
 * libraries allocate with malloc.
 */

/* The values are the ids on the wire. */
enum compress_kind {
    COMPRESS_NONE,
    COMPRESS_GZIP,   /* one RFC 1952 member */
    COMPRESS_ZSTD,   /* one or more frames, with or without a content size */
    COMPRESS_SNAPPY, /* a raw block */
    COMPRESS_LZ4,    /* the original size as a little-endian u32, then a block */
};

/*
 * compress_encode - compress @data into a new buffer. @level applies to gzip and zstd; 0 selects a
 * fast default, and other values are clamped to the algorithm's range.
 * **Returns** 0; -SKEIN_ETOOBIG if the result would not be smaller, so that the caller should send
 * the original; -SKEIN_EFORMAT if @kind is none or unknown; -SKEIN_ENOMEM.
 */
int compress_encode(unsigned kind, int level, const void *data, size_t count,
                    struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

/*
 * compress_decode - decompress a peer's @data into a new buffer. Memory and time are bounded by
 * @bytes_max, whatever the input claims.
 * **Returns** 0; -SKEIN_ETOOBIG if the result exceeds @bytes_max; -SKEIN_ECORRUPT if @data is
 * malformed; -SKEIN_EFORMAT if @kind is none or unknown; -SKEIN_ENOMEM.
 */
int compress_decode(unsigned kind, const void *data, size_t count, size_t bytes_max,
                    struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

#endif
