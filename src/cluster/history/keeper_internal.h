/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_KEEPER_INTERNAL_H
#define HISTORY_KEEPER_INTERNAL_H

#include "cluster/history/keeper.h"
#include "cluster/history/retention.h"
#include "cluster/partition/node.h"
#include "disk/account.h"

/* What keeper.c and serve.c share. */

#define HISTORY_MS_NS UINT64_C(1000000)

struct history_keeper {
    struct history_folder folder;
    struct history_options options;
    const struct replica_options *replica;
    struct account *account;
    struct account_entry posted;
    struct replica *root;
    struct partition_host *host; /* NULL unless the keeper runs */
    struct skein_scope scope;
    uint64_t started_ns;

    /* Looks at the folder. */
    bool wants_look;
    uint64_t begun_count, done_count;
    uint64_t looked_ns, looked_written_bytes;
    struct skein_waitq wake, looked;
    struct retention retention; /* as of the last one */
    uint64_t kept_bytes, base_bytes;
    uint64_t held_since_ms, held_until_ms;
    uint32_t erasing_count;

    /* The fiber that stores bases. */
    bool is_storing, has_missed_bases;
    bool is_storing_first; /* one of those bases is the first of its chain */
    struct skein_waitq stored;
    uint32_t *borrowed; /* the partitions whose bases a tool has asked for */
    size_t borrowed_count, borrowed_capacity;
    uint64_t lent_until_ns;
};

/* All but the first suspend. */

/* keeper_partitions - those of which the node is to have a replica. **Ownership**: mem_free. */
uint32_t *keeper_partitions(const struct history_keeper *keeper, size_t *out_count);
/* keeper_visit - as partition_visit, also for the root's Raft groups. */
int keeper_visit(const struct history_keeper *keeper, uint32_t partition,
                 void (*visit)(void *arg, struct replica *replica), void *arg);
/* keeper_await_look - until a look that begins after the call has ended, or for a few seconds. */
void keeper_await_look(struct history_keeper *keeper);
/* keeper_hold - for @duration_ms from now, durably. */
int keeper_hold(struct history_keeper *keeper, uint64_t duration_ms) SKEIN_MUST_CHECK;

#endif
