/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/wire/pool.h"

#include <assert.h>

#define SMALL_BYTES_MAX ((size_t)8 << 10)
#define LARGE_BYTES_MIN ((size_t)256 << 10)
/* skein_alloc maps whole chunks for a large object. */
#define CHUNK_BYTES ((size_t)2 << 20)
#define CHUNK_HEAD_BYTES ((size_t)64 << 10)
/* A write is parsed, decoded and made into a command, in buffers that grow by doubling. */
#define REQUEST_COPY_COUNT 3

static size_t
counted(const struct etcd_pool *pool, size_t bytes)
{
    if (pool->counts_untouched && bytes > LARGE_BYTES_MIN)
        return (bytes + CHUNK_HEAD_BYTES + CHUNK_BYTES - 1) / CHUNK_BYTES * CHUNK_BYTES;
    return bytes > SMALL_BYTES_MAX ? bytes : 0;
}

bool
etcd_pool_resize(struct etcd_pool *pool, size_t old_bytes, size_t bytes)
{
    if (!pool || pool->bytes_max == 0)
        return true;
    assert(pool->used_bytes >= counted(pool, old_bytes));
    size_t used = pool->used_bytes - counted(pool, old_bytes) + counted(pool, bytes);
    size_t used_max = bytes >= LARGE_BYTES_MIN ? pool->bytes_max / 4 * 3 : pool->bytes_max;
    if (used > pool->used_bytes && used > used_max) {
        pool->has_refused = true;
        return false;
    }
    pool->used_bytes = used;
    return true;
}

bool
etcd_pool_has_room(const struct etcd_pool *pool, size_t bytes)
{
    struct etcd_pool trial = *pool;
    for (size_t i = 0; i < REQUEST_COPY_COUNT; i++)
        if (!etcd_pool_resize(&trial, 0, 2 * (bytes + SMALL_BYTES_MAX)))
            return false;
    return true;
}

bool
etcd_pool_wants_back(const struct etcd_pool *pool, size_t bytes)
{
    return counted(pool, bytes) > 0 && pool->used_bytes > pool->bytes_max / 3;
}
