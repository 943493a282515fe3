/* SPDX-License-Identifier: Apache-2.0 */
#include "http/buffer.h"

#include "base/mem.h"
#include "base/surplus.h"

#define CAPACITY_MIN 256

int
http_buffer_grow(struct http_buffer *buffer, struct skein_budget *budget, size_t count)
{
    size_t have = http_buffer_count(buffer);
    if (buffer->begin > 0) {
        memmove(buffer->data, buffer->data + buffer->begin, have);
        buffer->begin = 0;
        buffer->end = have;
        /* Moving alone pays only if it frees as much as it copies. */
        if (buffer->capacity - have >= count && buffer->capacity >= 2 * have)
            return 0;
    }
    size_t capacity = buffer->capacity ? 2 * buffer->capacity : CAPACITY_MIN;
    if (capacity < have + count)
        capacity = have + count;
    if (skein_budget_take(budget, capacity - buffer->capacity) < 0)
        return -SKEIN_ENOMEM;
    char *data = mem_try_realloc(buffer->data, capacity);
    if (!data) {
        skein_budget_give(budget, capacity - buffer->capacity);
        return -SKEIN_ENOMEM;
    }
    buffer->data = data;
    buffer->capacity = capacity;
    return 0;
}

void
http_buffer_deinit(struct http_buffer *buffer, struct skein_budget *budget)
{
    if (!buffer->data)
        return;
    skein_budget_give(budget, buffer->capacity);
    surplus_give(buffer->data, buffer->capacity);
    *buffer = (struct http_buffer){0};
}
