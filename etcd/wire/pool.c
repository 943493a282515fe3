/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/wire/pool.h"

#include <assert.h>

#define SMALL_BYTES_MAX ((size_t)8 << 10)
#define LARGE_BYTES_MIN ((size_t)256 << 10)

static size_t
counted(size_t bytes)
{
    return bytes > SMALL_BYTES_MAX ? bytes : 0;
}

bool
etcd_pool_resize(struct etcd_pool *pool, size_t old_bytes, size_t bytes)
{
    if (!pool || pool->bytes_max == 0)
        return true;
    assert(pool->used_bytes >= counted(old_bytes));
    size_t used = pool->used_bytes - counted(old_bytes) + counted(bytes);
    size_t used_max = bytes >= LARGE_BYTES_MIN ? pool->bytes_max / 4 * 3 : pool->bytes_max;
    if (used > pool->used_bytes && used > used_max)
        return false;
    pool->used_bytes = used;
    return true;
}

bool
etcd_pool_wants_back(const struct etcd_pool *pool, size_t bytes)
{
    return counted(bytes) > 0 && pool->used_bytes > pool->bytes_max / 3;
}
