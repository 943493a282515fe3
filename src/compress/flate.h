/* SPDX-License-Identifier: Apache-2.0 */
#ifndef COMPRESS_FLATE_H
#define COMPRESS_FLATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * DEFLATE (RFC 1951) and gzip (RFC 1952), by way of zlib. Its memory comes from Skein's allocator,
 * so that a simulated crash frees it. In a build without zlib, no coder can be initialized.
 */

#define FLATE_WINDOW_BITS_MAX 15
#define FLATE_FASTEST 1
/* What zlib allocates for the largest window, from its documentation. */
#define FLATE_ENCODER_BYTES (264 << 10)
#define FLATE_DECODER_BYTES (40 << 10)

enum flate_format { FLATE_RAW, FLATE_GZIP, FLATE_GZIP_OR_ZLIB /* only for decoding */ };

/* What an encoder does after the input that it has. */
enum flate_flush { FLATE_MORE, FLATE_SYNC, FLATE_FINISH };

/* The caller sets the input and the room for output, and each step advances both. */
struct flate {
    const uint8_t *in;
    uint8_t *out;
    size_t in_bytes, out_bytes;
    struct flate_state *state;
};

#define FLATE_END 1

/* flate_encoder_init, flate_decoder_init - **Returns** 0; -SKEIN_ENOMEM. */
int flate_encoder_init(struct flate *flate, enum flate_format format, int level, int window_bits);
int flate_decoder_init(struct flate *flate, enum flate_format format);
void flate_deinit(struct flate *flate);

/* flate_step - work until the input or the room for output runs out.
 * **Returns** 0; FLATE_END at the end of the stream; -SKEIN_ECORRUPT; -SKEIN_ENOMEM. */
int flate_step(struct flate *flate, enum flate_flush flush);
/* flate_restart - let a decoder read another stream, which may refer back to the last one if
 * @keep_window. */
void flate_restart(struct flate *flate, bool keep_window);

/* flate_encode - compress a whole message, which ends as @flush says.
 * **Returns** its size; -SKEIN_ETOOBIG if it does not fit in @room; -SKEIN_ENOMEM. */
ssize_t flate_encode(enum flate_format format, int level, int window_bits, enum flate_flush flush,
                     const void *data, size_t count, void *out, size_t room);

/* flate_window_bits - the window for a message of @count bytes. zlib clears tables in proportion to
 * its window, so a short message gets a small one. */
static inline int
flate_window_bits(size_t count, int bits_max)
{
    while (bits_max > 9 && ((size_t)1 << (bits_max - 2)) > count)
        bits_max--;
    return bits_max;
}

#endif
