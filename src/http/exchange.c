/* SPDX-License-Identifier: Apache-2.0 */
/* The memory and the plain properties of an exchange. */
#include "http/exchange.h"

#include <errno.h>

#include "base/copy.h"
#include "base/mem.h"
#include "base/surplus.h"
#include "core/owner.h"
#include "http/memory.h"

#define BLOCK_BYTES 4096

struct http_block {
    struct http_block *next;
    size_t bytes;
    _Alignas(16) char data[];
};

void
http_exchange_init(struct skein_http_exchange *x, const struct http_exchange_ops *ops,
                   struct skein_budget *budget, void *memory, size_t memory_bytes)
{
    static const struct skein_http_exchange blank = {
        .method = "",
        .target = "",
        .authority = "",
        .path = "",
        .route_path = "",
        .version = 11,
        .in = {.length = HTTP_LENGTH_UNKNOWN,
               .bytes_max = UINT64_MAX,
               .credit_ns = SKEIN_NEVER,
               .credit_ns_max = SKEIN_NEVER},
        .out = {.length = HTTP_LENGTH_UNKNOWN, .piece_ns = SKEIN_NEVER},
    };
    *x = blank;
    OBJECT_OPEN(x);
    x->ops = ops;
    x->shard = skein_shard_current();
    x->budget = budget;
    x->free_begin = memory;
    x->free_end = x->free_begin + memory_bytes;
}

void
http_exchange_deinit(struct skein_http_exchange *x)
{
    if (x->in.coding)
        x->in.coding->close(x);
    if (x->out.coding)
        x->out.coding->close(x);
    http_buffer_deinit(&x->in.body, x->budget);
    if (x->in.encoded.data)
        http_buffer_deinit(&x->in.encoded, x->budget);
    if (x->events) {
        struct http_event_reader *events = x->events;
        struct http_buffer *buffers[] = {&events->input, &events->name, &events->data,
                                         &events->next_id, &events->id};
        for (size_t i = 0; i < BASE_COUNT_OF(buffers); i++)
            http_buffer_deinit(buffers[i], x->budget);
    }
    while (x->blocks) {
        struct http_block *block = x->blocks;
        x->blocks = block->next;
        skein_budget_give(x->budget, block->bytes);
        surplus_give(block, block->bytes);
    }
    OBJECT_CLOSE(x);
}

void *
http_allocate_block(struct skein_http_exchange *x, size_t bytes)
{
    /* A large request gets a block of its own, and the current block stays in use. */
    bool own = bytes > BLOCK_BYTES / 2;
    size_t total = sizeof(struct http_block) + (own ? bytes : BLOCK_BYTES);
    if (skein_budget_take(x->budget, total) < 0)
        return NULL;
    struct http_block *block = mem_try_alloc(total);
    if (!block) {
        skein_budget_give(x->budget, total);
        return NULL;
    }
    block->next = x->blocks;
    block->bytes = total;
    x->blocks = block;
    if (!own) {
        x->free_begin = block->data + bytes;
        x->free_end = block->data + BLOCK_BYTES;
    }
    return block->data;
}

void *
skein_http_alloc(struct skein_http_exchange *x, size_t bytes)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    return http_allocate(x, bytes);
}

size_t
http_held_bytes(const struct skein_http_exchange *x)
{
    size_t bytes = x->in.body.capacity;
    for (const struct http_block *block = x->blocks; block; block = block->next)
        bytes += block->bytes;
    return bytes;
}

char *
http_copy(struct skein_http_exchange *x, const void *data, size_t count)
{
    char *copy = http_allocate(x, count + 1);
    if (copy) {
        mem_copy(copy, data, count);
        copy[count] = '\0';
    }
    return copy;
}

int
skein_http_version(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->version;
}

const char *
skein_http_method(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->method;
}

const char *
skein_http_target(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->target;
}

const char *
skein_http_authority(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->authority;
}

const char *
skein_http_path(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->path;
}

int
skein_http_status(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->status;
}

void
skein_http_set_status(struct skein_http_exchange *x, int status)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (!x->front || x->out.head_sent)
        return;
    /* A proxy passes on what another server said, so a bad status is not asserted on. */
    x->status = status >= 200 && status <= 599 ? status : 500;
    if (x->status >= 400)
        x->out.refused = false; /* the handler has noticed, and reports the error itself */
}

int
skein_http_peer(struct skein_http_exchange *x, struct skein_endpoint *out_endpoint)
{
    OBJECT_CHECK(x);
    struct skein_stream *stream = x->ops->transport(x);
    return stream ? skein_stream_peer(stream, out_endpoint) : -ENOTCONN;
}

void
skein_http_identity(struct skein_http_exchange *x, struct skein_identity *out_identity)
{
    OBJECT_CHECK(x);
    struct skein_stream *stream = x->ops->transport(x);
    if (stream)
        skein_stream_identity(stream, out_identity);
    else
        *out_identity = (struct skein_identity){.kind = SKEIN_IDENTITY_NONE};
}

void
skein_http_abort(struct skein_http_exchange *x, uint32_t code)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (x->aborted || x->upgraded)
        return;
    x->aborted = true;
    x->ops->abort(x, code);
}

uint32_t
skein_http_reset_code(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->reset_code;
}

int
skein_http_upgrade(struct skein_http_exchange *x, struct skein_stream **out_stream,
                   uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (x->version != 11)
        return -EOPNOTSUPP;
    if (x->aborted)
        return -ECONNABORTED;
    if (x->upgraded)
        return -SKEIN_EINVALID;
    int rc = x->ops->upgrade(x, out_stream, deadline_ns);
    if (rc == 0)
        x->upgraded = x->out.ended = true;
    return rc;
}
