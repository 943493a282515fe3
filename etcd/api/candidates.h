/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_CANDIDATES_H
#define ETCD_API_CANDIDATES_H

#include "etcd/state/history.h"

/*
 * The candidates of a lock or an election. Each candidate leaves a deleted key behind until the
 * next compaction, so a scan of a busy lock's range would take longer with every call. A node
 * therefore remembers the live keys of such ranges, and brings them up to date from the history.
 */

#define ETCD_CANDIDATE_LISTS_MAX 64u

struct etcd_candidate_list {
    struct etcd_buffer prefix; /* empty if the list is unused */
    struct etcd_buffer keys;   /* each is a varint create_revision | a varint length | the key */
    int64_t revision, change_count; /* the store's, when the list was current */
    int64_t deleted_count;          /* at least so many deleted keys are in the range */
    uint64_t used_at;
};

/* Zeroed memory is an empty cache. */
struct etcd_candidates {
    struct etcd_candidate_list lists[ETCD_CANDIDATE_LISTS_MAX];
    uint64_t use_count;
};

typedef void etcd_candidate_fn(void *arg, const struct etcd_change *change);
/* etcd_candidates_each - visit the newest change of every key that exists in @keys, which are all
 * keys with the prefix keys.key. @visit must not use the store. Does not suspend. */
void etcd_candidates_each(struct etcd_candidates *cache, struct etcd_store *store,
                          struct etcd_keys keys, etcd_candidate_fn *visit, void *arg);
void etcd_candidates_deinit(struct etcd_candidates *cache);

#endif
