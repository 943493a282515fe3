/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SESSION_POOL_H
#define KV_SESSION_POOL_H

#include "base/hash/table.h"
#include "kv/group/layout.h"
#include "skein/fiber.h"

/*
 * The sessions that a server borrows for its clients' pops (pop.h, conn_block.c). Each partition
 * has a pool of its own, so that one which is down holds up no other.
 *
 *   open --> LENT <--> SPARE --idle--> DROPPED --> closed
 *              +--its write is given up---^
 *
 * Invariants:
 * 1. A pop that gets no session waits, or is refused before it runs. Only an edition without such
 *    sessions lets it run without one.
 * 2. Every session whose opening was submitted is closed, and its reply with it. Only those of a
 *    server that has crashed or cannot reach the partition are left to expire.
 * 3. A session is not closed while it is lent, because a client then waits for its outcome.
 * 4. The replies that are expected for the lent sessions fit the node's budget, beyond a few
 *    sessions that always let a queue drain.
 */

struct kv_server;
struct kv_session_pool;

/* The sizes of the pools. The simulator draws small ones. */
struct kv_pop_limits {
    uint32_t session_count_max; /* in one partition, for all nodes together */
    uint32_t granted_count;     /* of one pool, which it lends whatever their replies take */
    uint64_t reply_bytes_max;   /* of one node; 0: its share of the memory limit */
    uint64_t ttl_ms;            /* an outcome can be learned after an outage of this length */
};

/* A session in one partition, so that an attempt survives a change of leader with its reply. */
struct kv_block_session {
    uint64_t id, sequence;
    struct kv_session_pool *pool;
    struct kv_slots slots; /* the partition's at the opening; each of their owners inherits it */
    bool is_borrowed;      /* false before REPLICA_EDITION_BORROWED */
    uint64_t released_ns;
    size_t reply_bytes;
};

struct kv_session_pools {
    struct hash_table by_partition; /* a pool exists only while it has sessions or waiters */
    struct skein_scope scope;       /* one fiber for each pool */
    struct skein_waitq emptied;
    bool is_closing;
};

void kv_session_pools_init(struct kv_session_pools *pools);
/* kv_session_pools_close - close the spare sessions until @deadline_ns, and free the pools. No
 * session may be lent. Suspends, even if cancelled. */
void kv_session_pools_close(struct kv_session_pools *pools, uint64_t deadline_ns);

/*
 * kv_block_session_acquire - take a spare session of the partition of @slots, or open one.
 * Suspends. The session's id is 0 if the edition in force has none. A caller that @holds_others
 * does not wait for the budget, because two such callers could wait for each other. Any other waits
 * beyond @deadline_ns while the pops before it succeed.
 * **Returns** 0; -SKEIN_ENOLEADER, also if cancelled; -SKEIN_EBUSY; or another refusal of
 * kv_submit.
 */
int kv_block_session_acquire(struct kv_server *server, struct kv_slots slots, bool holds_others,
                             uint64_t deadline_ns,
                             struct kv_block_session *out_session) SKEIN_MUST_CHECK;

/* kv_block_session_release - the write in @session has ended with @status, and a reply of
 * @reply_bytes. Nobody may ask for its outcome any more. It sets the session's id to 0. */
void kv_block_session_release(struct kv_block_session *session, int status, size_t reply_bytes);

#endif
