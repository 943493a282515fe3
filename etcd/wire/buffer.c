/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/wire/buffer.h"

#include "skein/memory.h"

#define KEPT_BYTES_MAX ((size_t)256 << 10)

enum wire_type { VARINT = 0, FIXED_64 = 1, DELIMITED = 2, FIXED_32 = 5 };

size_t
etcd_buffer_room(const struct etcd_buffer *buffer)
{
    const struct etcd_pool *pool = buffer->pool;
    size_t bytes_max = ETCD_BUFFER_BYTES_MAX;
    if (pool && pool->bytes_max > 0 && pool->buffer_bytes_max < bytes_max)
        bytes_max = pool->buffer_bytes_max;
    return buffer->count < bytes_max ? bytes_max - buffer->count : 0;
}

enum etcd_error
etcd_buffer_error(const struct etcd_buffer *buffer, enum etcd_error too_large)
{
    if (!buffer->failed)
        return ETCD_OK;
    return buffer->is_short ? ETCD_MEMORY_IN_USE : too_large;
}

static size_t
owned_bytes(const struct etcd_buffer *buffer)
{
    return buffer->is_borrowed ? 0 : buffer->capacity;
}

void
etcd_buffer_deinit(struct etcd_buffer *buffer)
{
    if (!buffer->is_borrowed)
        skein_free(buffer->data);
    etcd_pool_resize(buffer->pool, owned_bytes(buffer), 0);
    *buffer = (struct etcd_buffer){.pool = buffer->pool};
}

void
etcd_buffer_clear(struct etcd_buffer *buffer)
{
    if (buffer->failed || buffer->capacity > KEPT_BYTES_MAX)
        etcd_buffer_deinit(buffer);
    buffer->count = 0;
}

__attribute__((noinline)) static bool
grow(struct etcd_buffer *buffer, size_t count)
{
    if (buffer->failed || count > etcd_buffer_room(buffer))
        return false;
    size_t capacity = 512;
    while (capacity < buffer->count + count)
        capacity *= 2;
    if (capacity - buffer->count > etcd_buffer_room(buffer))
        capacity = buffer->count + etcd_buffer_room(buffer);
    buffer->is_short = !etcd_pool_resize(buffer->pool, owned_bytes(buffer), capacity);
    if (buffer->is_short)
        return false;
    uint8_t *data = skein_alloc(capacity);
    if (!data) {
        etcd_pool_resize(buffer->pool, capacity, owned_bytes(buffer));
        return false;
    }
    if (buffer->data)
        memcpy(data, buffer->data, buffer->count);
    if (!buffer->is_borrowed)
        skein_free(buffer->data);
    buffer->is_borrowed = false;
    buffer->data = data;
    buffer->capacity = capacity;
    return true;
}

uint8_t *
etcd_buffer_extend(struct etcd_buffer *buffer, size_t count)
{
    if ((!buffer->data || count > buffer->capacity - buffer->count) && !grow(buffer, count)) {
        buffer->failed = true;
        return NULL;
    }
    buffer->count += count;
    return buffer->data + buffer->count - count;
}

void
etcd_put_raw(struct etcd_buffer *out, const void *data, size_t count)
{
    uint8_t *to = count > 0 ? etcd_buffer_extend(out, count) : NULL;
    if (to)
        memcpy(to, data, count);
}

static size_t
varint_size(uint64_t value)
{
    return (size_t)(70 - __builtin_clzll(value | 1)) / 7;
}

static void
write_varint(uint8_t *to, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        *to++ = (uint8_t)(value | 0x80);
    *to = (uint8_t)value;
}

void
etcd_put_varint(struct etcd_buffer *out, uint64_t value)
{
    uint8_t *to = etcd_buffer_extend(out, varint_size(value));
    if (to)
        write_varint(to, value);
}

void
etcd_put_number(struct etcd_buffer *out, unsigned field, int64_t value)
{
    if (value == 0)
        return;
    etcd_put_varint(out, field << 3 | VARINT);
    etcd_put_varint(out, (uint64_t)value);
}

void
etcd_put_length(struct etcd_buffer *out, unsigned field, size_t count)
{
    etcd_put_varint(out, field << 3 | DELIMITED);
    etcd_put_varint(out, count);
}

void
etcd_put_bytes(struct etcd_buffer *out, unsigned field, struct etcd_span value)
{
    if (value.count == 0)
        return;
    etcd_put_length(out, field, value.count);
    etcd_put_raw(out, value.data, value.count);
}

size_t
etcd_nest_begin(struct etcd_buffer *out, unsigned field)
{
    etcd_put_length(out, field, 0);
    return out->count;
}

void
etcd_nest_end(struct etcd_buffer *out, size_t begin)
{
    size_t count = out->count - begin, shift = varint_size(count) - 1;
    if (out->failed || !etcd_buffer_extend(out, shift))
        return;
    if (shift > 0)
        memmove(out->data + begin + shift, out->data + begin, count);
    write_varint(out->data + begin - 1, count);
}

size_t
etcd_number_size(int64_t value)
{
    return value == 0 ? 0 : 1 + varint_size((uint64_t)value);
}

size_t
etcd_bytes_size(size_t count)
{
    return count == 0 ? 0 : 1 + varint_size(count) + count;
}

bool
etcd_take_raw(struct etcd_span *in, uint64_t count, struct etcd_span *out_bytes)
{
    if (count > in->count)
        return false;
    *out_bytes = (struct etcd_span){in->data, count};
    in->data += count;
    in->count -= count;
    return true;
}

bool
etcd_take_field(struct etcd_span *in, struct etcd_field *out_field)
{
    uint64_t tag, count;
    if (!etcd_take_varint(in, &tag) || tag > UINT32_MAX || tag >> 3 == 0)
        return false;
    *out_field = (struct etcd_field){.number = (uint32_t)(tag >> 3)};
    switch (tag & 7) {
    case VARINT:
        return etcd_take_varint(in, &out_field->value);
    case FIXED_64:
        return etcd_take_raw(in, 8, &out_field->bytes);
    case FIXED_32:
        return etcd_take_raw(in, 4, &out_field->bytes);
    case DELIMITED:
        return etcd_take_varint(in, &count) && etcd_take_raw(in, count, &out_field->bytes);
    default:
        return false;
    }
}

struct etcd_field
etcd_find_field(struct etcd_span message, uint32_t number)
{
    struct etcd_field field;
    while (etcd_take_field(&message, &field))
        if (field.number == number)
            return field;
    return (struct etcd_field){0};
}
