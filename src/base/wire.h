/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_WIRE_H
#define BASE_WIRE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/mem.h"

/*
 * Little-endian encoding and bounded decoding.
 *
 * The reader never passes its end: a read that would gives zero (or NULL) and sets `failed`, which
 * stays set; check it once after a group of reads. The writer grows its own buffer.
 */

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the order of the processor's bytes");

/* wire_store - the low @bytes (at most 8) of @value; a constant number of them is one instruction.
 */
static inline __attribute__((always_inline)) void
wire_store(void *to, uint64_t value, size_t bytes)
{
    memcpy(to, &value, bytes);
}

static inline __attribute__((always_inline)) uint64_t
wire_load(const void *from, size_t bytes)
{
    uint64_t value = 0;
    memcpy(&value, from, bytes);
    return value;
}

struct wire_reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed;
};

static inline struct wire_reader
wire_reader_of(const void *data, size_t count)
{
    const uint8_t *at = data;
    return (struct wire_reader){.at = at, .end = count ? at + count : at};
}

static inline size_t
wire_left(const struct wire_reader *r)
{
    return (size_t)(r->end - r->at);
}

/* wire_get_raw - @count bytes in place, or NULL (and failed) when fewer are left. */
static inline const uint8_t *
wire_get_raw(struct wire_reader *r, size_t count)
{
    if (r->failed || wire_left(r) < count) {
        r->failed = true;
        return NULL;
    }
    const uint8_t *p = r->at;
    r->at += count;
    return p;
}

static inline uint64_t
wire_get_uint(struct wire_reader *r, size_t bytes)
{
    const uint8_t *p = wire_get_raw(r, bytes);
    return p ? wire_load(p, bytes) : 0;
}

static inline uint8_t
wire_get_u8(struct wire_reader *r)
{
    return (uint8_t)wire_get_uint(r, 1);
}

static inline uint16_t
wire_get_u16(struct wire_reader *r)
{
    return (uint16_t)wire_get_uint(r, 2);
}

static inline uint32_t
wire_get_u32(struct wire_reader *r)
{
    return (uint32_t)wire_get_uint(r, 4);
}

static inline uint64_t
wire_get_u64(struct wire_reader *r)
{
    return wire_get_uint(r, 8);
}

/* wire_done - everything was read, and nothing failed. */
static inline bool
wire_done(const struct wire_reader *r)
{
    return !r->failed && r->at == r->end;
}

/* A growing buffer. Zeroed is empty and valid; free with wire_writer_deinit. */
struct wire_writer {
    uint8_t *data;
    size_t count;
    size_t capacity;
};

/* From this size on, a buffer grows by a quarter instead of doubling. */
#define WIRE_LARGE_BYTES ((size_t)2 << 20)

/* wire_capacity_for, wire_grow - of a writer that has no room for @count more bytes. */
size_t wire_capacity_for(const struct wire_writer *w, size_t count);
void wire_grow(struct wire_writer *w, size_t count);

/* wire_put_space - @count uninitialised bytes at the end, to be filled by the caller now. */
static inline uint8_t *
wire_put_space(struct wire_writer *w, size_t count)
{
    if (w->capacity - w->count < count)
        wire_grow(w, count);
    uint8_t *p = w->data + w->count;
    w->count += count;
    return p;
}

static inline void
wire_put_raw(struct wire_writer *w, const void *data, size_t count)
{
    if (count)
        memcpy(wire_put_space(w, count), data, count);
}

static inline void
wire_put_u8(struct wire_writer *w, uint8_t value)
{
    *wire_put_space(w, 1) = value;
}

static inline void
wire_put_u16(struct wire_writer *w, uint16_t value)
{
    wire_store(wire_put_space(w, 2), value, 2);
}

static inline void
wire_put_u32(struct wire_writer *w, uint32_t value)
{
    wire_store(wire_put_space(w, 4), value, 4);
}

static inline void
wire_put_u64(struct wire_writer *w, uint64_t value)
{
    wire_store(wire_put_space(w, 8), value, 8);
}

static inline void
wire_writer_deinit(struct wire_writer *w)
{
    mem_free(w->data);
    *w = (struct wire_writer){0};
}

#endif
