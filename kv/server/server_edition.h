/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_EDITION_H
#define KV_SERVER_EDITION_H

#include "base/bytes.h"

struct kv_server;

/* The edition of the partitions (kv/compat/server). A worker is told by the main server. */
struct kv_server_edition {
    uint32_t known; /* all have at least this one */
    bool is_followed;
    bool lacks_txn;            /* a partition has been seen without transactions */
    uint64_t awaited_until_ns; /* kv_server_transacts; 0: it has not waited yet */
    bool is_root_raised;       /* when that wait began */
};

/* kv_server_edition - of commands that every node reads, in every group (kv/command/edition.h). */
uint32_t kv_server_edition(const struct kv_server *server);
/* kv_server_edition_comes - no node is known to lack @edition, so it is worth waiting for. */
bool kv_server_edition_comes(const struct kv_server *server, uint32_t edition);
/* kv_server_transacts - false while some partition has no transactions (kv/server/txn.h). It
 * suspends where that is about to change. */
bool kv_server_transacts(struct kv_server *server);
/* kv_server_awaits_txn - some partition lacks transactions, but no node is known to. Only the main
 * server sees that change, so clients stay with it. */
bool kv_server_awaits_txn(const struct kv_server *server);
/* kv_server_follow_editions - there is a map: begin to ask its partitions. */
void kv_server_follow_editions(struct kv_server *server);

#endif
