/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_WIRE_POOL_H
#define ETCD_WIRE_POOL_H

#include <stdbool.h>
#include <stddef.h>

/*
 * The memory that clients' requests and responses share on a node with a memory limit. A small
 * holder is not counted, and the large ones together leave a quarter, so that a few large calls
 * cannot make all others fail.
 */

struct etcd_pool {
    size_t bytes_max;        /* 0: no limit */
    size_t buffer_bytes_max; /* of the content of one buffer */
    size_t used_bytes;
    bool counts_untouched; /* the limit also counts unused pages of a mapping, as ulimit does */
    bool has_refused;      /* since its owner last cleared this */
};

/* etcd_pool_resize - a holder that has @old_bytes is to have @bytes. False, and nothing changes, if
 * there is no room; shrinking always succeeds. @pool may be NULL. */
bool etcd_pool_resize(struct etcd_pool *pool, size_t old_bytes, size_t bytes);
/* etcd_pool_has_room - whether a write of @bytes would get its buffers. */
bool etcd_pool_has_room(const struct etcd_pool *pool, size_t bytes);
/* etcd_pool_wants_back - whether the pool is short, and would gain from a holder of @bytes. */
bool etcd_pool_wants_back(const struct etcd_pool *pool, size_t bytes);

#endif
