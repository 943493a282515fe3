/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_BUFFER_H
#define HTTP_BUFFER_H

#include <stddef.h>
#include <string.h>

#include "base/assert.h"
#include "skein/memory.h"

/* A growing queue of bytes whose capacity counts against a budget. Zeroed is empty. */
struct http_buffer {
    char *data;
    size_t begin, end, capacity;
};

/* http_buffer_grow - the slow part of http_buffer_reserve. */
int http_buffer_grow(struct http_buffer *buffer, struct skein_budget *budget,
                     size_t count) SKEIN_MUST_CHECK;
void http_buffer_deinit(struct http_buffer *buffer, struct skein_budget *budget);

static inline size_t
http_buffer_count(const struct http_buffer *buffer)
{
    return buffer->end - buffer->begin;
}

/* http_buffer_reserve - make room for @count more bytes. Returns 0 or -SKEIN_ENOMEM. */
static inline int
http_buffer_reserve(struct http_buffer *buffer, struct skein_budget *budget, size_t count)
{
    return buffer->capacity - buffer->end >= count ? 0 : http_buffer_grow(buffer, budget, count);
}

/* http_buffer_put - append into room that was reserved. */
static inline void
http_buffer_put(struct http_buffer *buffer, const void *data, size_t count)
{
    if (count == 0)
        return;
    skein_assert(buffer->data != NULL);
    memcpy(buffer->data + buffer->end, data, count);
    buffer->end += count;
}

#define HTTP_PUT_LITERAL(buffer, text) http_buffer_put(buffer, text, sizeof(text) - 1)

static inline int
http_buffer_append(struct http_buffer *buffer, struct skein_budget *budget, const void *data,
                   size_t count)
{
    int rc = http_buffer_reserve(buffer, budget, count);
    if (rc == 0)
        http_buffer_put(buffer, data, count);
    return rc;
}

/* http_buffer_drop - consume the first @count bytes. */
static inline void
http_buffer_drop(struct http_buffer *buffer, size_t count)
{
    buffer->begin += count;
    if (buffer->begin == buffer->end)
        buffer->begin = buffer->end = 0;
}

#endif
