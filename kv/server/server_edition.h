/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_EDITION_H
#define KV_SERVER_EDITION_H

#include "base/bytes.h"

struct kv_server;

/* The edition of the partitions (kv/compat/server). A worker shard learns it from the main
 * server. */
struct kv_server_edition {
    uint32_t known; /* every partition has at least this edition */
    bool is_followed;
    bool lacks_txn; /* a partition has been seen without transactions */
    /* The deadline of the wait in kv_server_transacts, or 0 before that wait. */
    uint64_t awaited_until_ns;
    bool is_root_raised; /* the root had raised its edition when that wait began */
};

/* kv_server_edition - the edition of commands that every node can read, in every Raft group
 * (kv/command/edition.h). */
uint32_t kv_server_edition(const struct kv_server *server);
/* kv_server_edition_comes - whether @edition is worth waiting for, because no node is known to lack
 * it. */
bool kv_server_edition_comes(const struct kv_server *server, uint32_t edition);
/* kv_server_transacts - false while some partition has no transactions (kv/server/txn.h). It
 * waits if that is about to change. */
bool kv_server_transacts(struct kv_server *server);
/* kv_server_awaits_txn - whether some partition lacks transactions although no node is known to
 * lack them. Only the main server notices when that changes, so clients do not migrate
 * meanwhile. */
bool kv_server_awaits_txn(const struct kv_server *server);
/* kv_server_follow_editions - start polling the partitions' editions, once there is a map. */
void kv_server_follow_editions(struct kv_server *server);

#endif
