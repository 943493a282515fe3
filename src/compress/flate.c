/* SPDX-License-Identifier: Apache-2.0 */
#include "compress/flate.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/surplus.h"
#include "skein/error.h"

#ifdef HAVE_ZLIB
#define ZLIB_CONST
#include <zlib.h>

struct flate_state {
    z_stream z;
    bool encodes;
};

static void *
allocate(void *opaque, unsigned count, unsigned bytes)
{
    return mem_try_alloc((size_t)count * bytes);
}

static void
release(void *opaque, void *memory)
{
    surplus_give(memory, SIZE_MAX);
}

/* A decoder has no @level. */
static int
init(struct flate *flate, enum flate_format format, int level, int bits)
{
    struct flate_state *state = mem_alloc(sizeof(*state));
    *state = (struct flate_state){.z = {.zalloc = allocate, .zfree = release}, .encodes = level};
    /* zlib takes the format from the sign and the high bits of the window's size. */
    int window = format == FLATE_RAW ? -bits : bits + (format == FLATE_GZIP ? 16 : 32);
    int rc = level
                 ? deflateInit2(&state->z, level, Z_DEFLATED, window, bits - 7, Z_DEFAULT_STRATEGY)
                 : inflateInit2(&state->z, window);
    *flate = (struct flate){.state = rc == Z_OK ? state : NULL};
    if (rc != Z_OK)
        mem_free(state);
    return rc == Z_OK ? 0 : -SKEIN_ENOMEM;
}

void
flate_deinit(struct flate *flate)
{
    if (flate->state)
        (flate->state->encodes ? deflateEnd : inflateEnd)(&flate->state->z);
    mem_free(flate->state);
    flate->state = NULL;
}

int
flate_step(struct flate *flate, enum flate_flush flush)
{
    static const int modes[] = {Z_NO_FLUSH, Z_SYNC_FLUSH, Z_FINISH};
    z_stream *z = &flate->state->z;
    skein_assert(flate->in_bytes <= UINT32_MAX && flate->out_bytes <= UINT32_MAX);
    z->next_in = flate->in;
    z->avail_in = (unsigned)flate->in_bytes;
    z->next_out = flate->out;
    z->avail_out = (unsigned)flate->out_bytes;
    int rc = (flate->state->encodes ? deflate : inflate)(z, modes[flush]);
    *flate = (struct flate){z->next_in, z->next_out, z->avail_in, z->avail_out, flate->state};
    if (rc == Z_OK || rc == Z_BUF_ERROR)
        return 0;
    return rc == Z_STREAM_END ? FLATE_END : rc == Z_MEM_ERROR ? -SKEIN_ENOMEM : -SKEIN_ECORRUPT;
}

void
flate_restart(struct flate *flate, bool keep_window)
{
    skein_assert(!flate->state->encodes);
    (keep_window ? inflateResetKeep : inflateReset)(&flate->state->z);
}

#else

static int
init(struct flate *flate, enum flate_format format, int level, int bits)
{
    *flate = (struct flate){0};
    return -SKEIN_ENOMEM;
}

void
flate_deinit(struct flate *flate)
{
    skein_assert(!flate->state);
}

int
flate_step(struct flate *flate, enum flate_flush flush)
{
    skein_unreachable();
}

void
flate_restart(struct flate *flate, bool keep_window)
{
    skein_unreachable();
}

#endif

int
flate_encoder_init(struct flate *flate, enum flate_format format, int level, int window_bits)
{
    skein_assert(level >= 1 && level <= 9 && format != FLATE_GZIP_OR_ZLIB);
    return init(flate, format, level, window_bits);
}

int
flate_decoder_init(struct flate *flate, enum flate_format format)
{
    return init(flate, format, 0, FLATE_WINDOW_BITS_MAX);
}

ssize_t
flate_encode(enum flate_format format, int level, int window_bits, enum flate_flush flush,
             const void *data, size_t count, void *out, size_t room)
{
    struct flate flate;
    int rc = flate_encoder_init(&flate, format, level, window_bits);
    if (rc < 0)
        return rc;
    flate = (struct flate){data, out, count, room, flate.state};
    rc = flate_step(&flate, flush);
    flate_deinit(&flate);
    /* A sync flush is known to be complete only if it leaves room. */
    bool complete = flush == FLATE_FINISH ? rc == FLATE_END
                                          : rc == 0 && flate.in_bytes == 0 && flate.out_bytes > 0;
    return complete ? (ssize_t)(room - flate.out_bytes) : -SKEIN_ETOOBIG;
}
