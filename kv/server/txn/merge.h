/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_MERGE_H
#define KV_TXN_MERGE_H

#include "kv/server/txn.h"

/*
 * Merging the waves of ordered pipelines (turn/combine.h). If the waves of several shards keep
 * meeting each other's locks, they run one after another, and each pays for two commits in every
 * partition. Where processor time is short, they are then treated as writes on one contended key,
 * so they are forwarded (forward.c) and share a group (group.c).
 *
 * They collide on different keys each time, so the empty key stands for all of those. A client's
 * contended write to that key may share their groups, which affects only speed.
 */

#define KV_TXN_WAVE_KEY ((struct kv_arg){(const uint8_t *)"", 0})

static inline bool
kv_txn_is_wave_key(struct kv_arg key)
{
    return key.count == 0;
}

struct kv_txn_wave {
    uint64_t fetched_bytes_max; /* as in struct kv_txn_bulk */
    uint64_t number;            /* counts the shard's waves */
    bool is_alone;              /* the shard has no other batch of writes in flight */
};

/* kv_txn_submit_wave - like kv_txn_submit_bulk, but merges the wave if waves collide. */
int kv_txn_submit_wave(struct kv_conn *conn, struct replica_call *call,
                       const struct kv_txn_wave *wave, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
