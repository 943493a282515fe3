/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_WIRE_BUFFER_H
#define ETCD_WIRE_BUFFER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "etcd/wire/errors.h"
#include "etcd/wire/pool.h"

/* Borrowed bytes, growing buffers, and protobuf's encoding of single fields. */

#define ETCD_COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

struct etcd_span {
    const uint8_t *data;
    size_t count;
};

static inline struct etcd_span
etcd_text(const char *text)
{
    return (struct etcd_span){(const uint8_t *)text, strlen(text)};
}

/* etcd_compare - like memcmp; a prefix comes first. */
static inline int
etcd_compare(struct etcd_span a, struct etcd_span b)
{
    size_t count = a.count < b.count ? a.count : b.count;
    int order = count > 0 ? memcmp(a.data, b.data, count) : 0;
    return order != 0 ? order : (a.count > b.count) - (a.count < b.count);
}

/* A zeroed buffer is empty. Its memory is the shard's. Writers check `failed` once, at the end. */
struct etcd_buffer {
    uint8_t *data;
    size_t count, capacity;
    bool failed;   /* memory ran out, or the buffer's limit was reached; the content is useless */
    bool is_short; /* it has failed only because others use the pool */
    bool is_borrowed;       /* `data` is the caller's, until the content outgrows it */
    struct etcd_pool *pool; /* may be NULL; it stays set when the buffer is freed */
};

#define ETCD_BUFFER_BYTES_MAX ((size_t)1 << 30)

static inline struct etcd_span
etcd_buffer_span(const struct etcd_buffer *buffer)
{
    return (struct etcd_span){buffer->data, buffer->count};
}

/* etcd_buffer_room - how many more bytes the buffer's limit allows. */
size_t etcd_buffer_room(const struct etcd_buffer *buffer);
/* etcd_buffer_error - ETCD_OK unless it has failed; then ETCD_MEMORY_IN_USE or @too_large. */
enum etcd_error etcd_buffer_error(const struct etcd_buffer *buffer, enum etcd_error too_large);

void etcd_buffer_deinit(struct etcd_buffer *buffer);
/* etcd_buffer_clear - empty the buffer for another use. It keeps its memory unless that is large.
 */
void etcd_buffer_clear(struct etcd_buffer *buffer);
/* etcd_buffer_extend - append @count bytes for the caller to fill. Returns NULL after a failure. */
uint8_t *etcd_buffer_extend(struct etcd_buffer *buffer, size_t count);

void etcd_put_raw(struct etcd_buffer *out, const void *data, size_t count);
void etcd_put_varint(struct etcd_buffer *out, uint64_t value);
/* etcd_put_number, etcd_put_bytes - append a field, unless it has its default value. */
void etcd_put_number(struct etcd_buffer *out, unsigned field, int64_t value);
void etcd_put_bytes(struct etcd_buffer *out, unsigned field, struct etcd_span value);
/* etcd_put_length - append the tag and length of a field whose @count bytes follow. */
void etcd_put_length(struct etcd_buffer *out, unsigned field, size_t count);
/* etcd_nest_begin, etcd_nest_end - enclose a field whose length is not known yet. */
size_t etcd_nest_begin(struct etcd_buffer *out, unsigned field);
void etcd_nest_end(struct etcd_buffer *out, size_t begin);

/* What etcd_put_number and etcd_put_bytes append, for a field number below 16. */
size_t etcd_number_size(int64_t value);
size_t etcd_bytes_size(size_t count);

/* These take from the front of @in, and return false if it is malformed or too short. */
static inline bool
etcd_take_varint(struct etcd_span *in, uint64_t *out_value)
{
    uint64_t value = 0;
    for (size_t i = 0; i < in->count && i < 10; i++) {
        value |= (uint64_t)(in->data[i] & 0x7f) << (7 * i);
        if (in->data[i] < 0x80) {
            in->data += i + 1;
            in->count -= i + 1;
            *out_value = value;
            return true;
        }
    }
    return false;
}

bool etcd_take_raw(struct etcd_span *in, uint64_t count, struct etcd_span *out_bytes);

struct etcd_field {
    uint32_t number;
    uint64_t value;         /* of a varint */
    struct etcd_span bytes; /* of any other type */
};
bool etcd_take_field(struct etcd_span *in, struct etcd_field *out_field);
/* etcd_find_field - the first field with this number, or zeros. */
struct etcd_field etcd_find_field(struct etcd_span message, uint32_t number);

#endif
