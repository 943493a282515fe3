/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_SLICES_H
#define ETCD_API_SLICES_H

#include "etcd/api/index.h"
#include "etcd/api/interests.h"

/* A slice is the encoded events of some whole revisions. Watches that ask for the same share it. */

#define ETCD_EVENTS_FIELD 11

enum etcd_slice_flag {
    ETCD_NO_PUTS = 1,
    ETCD_NO_DELETES = 2,
    ETCD_PREVIOUS = 4,          /* events have prev_kv */
    ETCD_FIRST_IS_COMPACTED = 8 /* except those of the first revision */
};

struct etcd_slice {
    uint64_t interest_id;
    unsigned flags;
    int64_t first, last; /* revisions */
    size_t event_count;
    struct etcd_buffer events; /* as fields of a WatchResponse */
};

struct etcd_slices {
    struct etcd_slice recent[64];
    struct etcd_pool *pool;
    struct etcd_index index;
    const struct etcd_interests *interests;
    uint64_t reset_count; /* of `interests`, when the slices and the index were begun */
};

/* etcd_slices_init - to free them, clear both the slices and their index. */
void etcd_slices_init(struct etcd_slices *slices, struct etcd_pool *pool,
                      const struct etcd_interests *interests, size_t index_bytes_max);

/* etcd_slice_get - get the events from the revision @first on, and at most up to @last, in bounded
 * time. The slice is valid until the next call. Check events.failed and the store's error. */
const struct etcd_slice *etcd_slice_get(struct etcd_slices *slices, struct etcd_store *store,
                                        const struct etcd_interest *interest, unsigned flags,
                                        int64_t first, int64_t last);

/* etcd_slices_clear - free all slices. */
void etcd_slices_clear(struct etcd_slices *slices);
/* etcd_slice_read_ahead - bring into memory what etcd_slice_get would read. It may suspend. */
void etcd_slice_read_ahead(struct etcd_slices *slices, struct etcd_store *store,
                           const struct etcd_interest *interest, unsigned flags, int64_t first,
                           int64_t last);

#endif
