/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_MEMORY_H
#define HTTP_MEMORY_H

#include "http/exchange.h"

/* http_allocate_block - the slow part of http_allocate. @bytes is a multiple of 16. */
void *http_allocate_block(struct skein_http_exchange *x, size_t bytes);

/* http_allocate - skein_http_alloc without its checks of the caller, for the work on each field. */
static inline void *
http_allocate(struct skein_http_exchange *x, size_t bytes)
{
    if (bytes > SIZE_MAX / 2)
        return NULL;
    bytes = (bytes + 15) & ~(size_t)15;
    if (bytes > (size_t)(x->free_end - x->free_begin))
        return http_allocate_block(x, bytes);
    x->free_begin += bytes;
    return x->free_begin - bytes;
}

/* http_fields_push - http_fields_add, without a call while the array has room. */
static inline int
http_fields_push(struct skein_http_exchange *x, struct http_fields *fields, const char *name,
                 const char *value)
{
    if (fields->count == fields->capacity)
        return http_fields_add(x, fields, name, value);
    fields->at[fields->count++] = (struct skein_http_field){name, value};
    return 0;
}

#endif
