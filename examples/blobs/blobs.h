/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOBS_H
#define BLOBS_H

#include "skein/core.h"

#define BLOB_BYTES_MAX (1u << 20)
/* A key belongs to the shard key % BLOBS_SHARD_COUNT, so a folder must keep its number of shards.
 */
#define BLOBS_SHARD_COUNT 2

struct blob {
    uint64_t key;
    void *data;
    size_t bytes; /* for a get, the size of the buffer */
};

/* A sharded service whose argument is its folder, which only one process may use at a time. */
extern const struct skein_service_ops blobs_ops;

/* Invoke these on the key's shard, with a struct blob. A get returns the size of the blob. */
int64_t blobs_put(void *local, void *arg);
int64_t blobs_get(void *local, void *arg);

#endif
