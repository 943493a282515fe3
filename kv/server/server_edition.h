/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_EDITION_H
#define KV_SERVER_EDITION_H

#include "base/bytes.h"

struct kv_server;

/* What this server knows about the partitions' edition, which is the feature level of their log
 * entries (kv/compat/server). A worker shard learns it from the main server. */
struct kv_server_edition {
    uint32_t known; /* every partition has at least this edition */
    bool is_followed;
    bool is_newest;   /* kv_server_awaits_rules has seen this release's edition in force */
    bool has_answers; /* the partitions have been asked, so `known` is more than a first guess */
    bool lacks_txn;   /* a partition was seen whose edition lacks transactions */
    /* The deadline of the wait in kv_server_transacts, or 0 before that wait. */
    uint64_t awaited_until_ns;
    bool is_root_raised; /* the root had raised its edition when that wait began */
};

/* kv_server_edition - the edition of commands that every node can read, in every Raft group
 * (kv/command/edition.h). */
uint32_t kv_server_edition(const struct kv_server *server);
/* kv_server_edition_comes - whether the cluster can be expected to reach @edition, so that waiting
 * for it is worthwhile. That is so unless a node is known not to support @edition. */
bool kv_server_edition_comes(const struct kv_server *server, uint32_t edition);
/* kv_server_transacts - whether the partitions support transactions (kv/server/txn.h). If they do
 * not yet but are expected to soon, it first waits for a limited time. */
bool kv_server_transacts(struct kv_server *server);
/* kv_server_awaits_txn - whether some partition has not enabled transactions yet, although no node
 * is known to be too old for them. Only the main server notices when they are enabled, so clients
 * do not migrate to other shards meanwhile. */
bool kv_server_awaits_txn(const struct kv_server *server);
/* kv_server_follow_editions - start polling the partitions' editions, once there is a map. */
void kv_server_follow_editions(struct kv_server *server);

#endif
