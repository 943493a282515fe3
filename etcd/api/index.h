/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_INDEX_H
#define ETCD_API_INDEX_H

#include "etcd/state/history.h"

/*
 * The history is in the order of time, so a watch of a few keys that resumes far back would read
 * all of it. The index is a cache of blocks of the history, each sorted by key. The first such
 * watch builds them in one pass, and every other one needs only a binary search in each.
 *
 * Blocks cover whole revisions and do not overlap. They stay true while the floor rises, because
 * nothing below the floor is asked for, but not when the state is replaced.
 */

#define ETCD_INDEX_BLOCK_COUNT_MAX 512

struct etcd_block {
    int64_t first, last;              /* revisions */
    struct etcd_buffer entries, keys; /* both empty if a revision was too large */
    uint64_t used_at;                 /* a reading of the index's `use_count` */
};

struct etcd_index {
    struct etcd_block blocks[ETCD_INDEX_BLOCK_COUNT_MAX]; /* by revision */
    size_t block_count;
    struct etcd_pool pool; /* only counts, and limits one buffer */
    size_t bytes_max;
    uint64_t use_count;
    int64_t block_revision_count; /* how many revisions would have filled the last block */
    uint64_t read_count;          /* changes that were read to build blocks */
};

void etcd_index_init(struct etcd_index *index, size_t bytes_max);
/* etcd_index_clear - free all blocks. */
void etcd_index_clear(struct etcd_index *index);

/* etcd_index_find - the block with @revision, or NULL. It is valid until the next build. */
const struct etcd_block *etcd_index_find(struct etcd_index *index, int64_t revision);
/* etcd_index_build - add the block with @revision, which has none, in bounded time. It does
 * nothing if the store fails. */
void etcd_index_build(struct etcd_index *index, struct etcd_store *store, int64_t revision);

/* etcd_block_select - put the positions of the changes of @keys from the revision @first on into
 * @out_positions, as an array in their order. Returns false if reading the history is cheaper. */
bool etcd_block_select(const struct etcd_block *block, struct etcd_keys keys, int64_t first,
                       struct etcd_buffer *out_positions);

#endif
