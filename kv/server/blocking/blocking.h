/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BLOCKING_H
#define KV_BLOCKING_H

#include "base/list.h"
#include "kv/machine/keyspace/keyspace.h"
#include "replica/sequencer.h"
#include "skein/fiber.h"

/*
 * The order in which blocked clients are served (docs/design/store.md).
 *
 * Every replica applies the attempts that found nothing, and so learns who waits, in the same
 * order. That knowledge is not replicated state: if it is lost or wrong, clients are served out of
 * order, and nothing worse. The client's node asks one replica for the turn
 * (kv/server/blocking/wait.h), which has adopted the waiter for as long as the request lasts. Any
 * other waiter that is first in its queue is presumed to get its turn elsewhere, or to be using it.
 *
 * All waiters for which there is something get their turns at once, and the leader puts their
 * attempts in order (blocking_order.c). It cannot do so for transactions, for clients that
 * blocked before it started, or while the log edition is below 7. Turns then pass from one node to
 * the next, commit by commit.
 */

/* How long a client has to use its turn before its node is taken for dead. */
#define KV_BLOCKING_GRACE_NS UINT64_C(250000000)

struct kv_blocking; /* of one replica */

struct kv_waiter {
    uint64_t id; /* its upper half is the same for all clients of one server */
    struct skein_waitq wake;
    bool has_turn;      /* its client is to attempt the command again */
    bool must_dispatch; /* call kv_blocking_dispatch */

    /* The rest is private. */
    struct kv_blocking *blocking;
    struct skein_list id_link;
    uint32_t request_count; /* it is adopted; a request may outlast its caller's interest */
    struct skein_list link; /* among those that are not adopted */
    uint64_t deadline_ms;   /* in log time */
    uint64_t turn_ns;       /* since when others have waited for it; 0: they do not */
    bool claims;            /* as in struct keyspace_waiter */
    bool is_logged;         /* its attempts are writes of this Raft group, and not transactions */
    uint64_t entered_ns;    /* when it got its places here */
    uint64_t number;        /* rises along every queue */
    uint64_t arrived_round,
        released_round; /* when the leader last had its attempt, and let it go */
    struct kv_place *places;
    uint32_t place_count;
};

/* kv_blocking_open - observe @keys until closed. */
struct kv_blocking *kv_blocking_open(struct keyspace *keys);
void kv_blocking_close(struct kv_blocking *blocking);
/* kv_blocking_sequencer - for replica_set_sequencer. Take it from the replica before closing. */
struct replica_sequencer *kv_blocking_sequencer(struct kv_blocking *blocking);
/* kv_blocking_of - NULL if nobody observes @keys. */
struct kv_blocking *kv_blocking_of(struct keyspace *keys);

/* kv_blocking_is_queued - whether waiter @id is known here, and has no turn that it has yet to use.
 */
bool kv_blocking_is_queued(struct kv_blocking *blocking, uint64_t id);
/* kv_blocking_adopt - put the waiter into the queues of its keys, unless it is there. Waiters of
 * type KV_NONE only read: all of them go whenever a key changes. It keeps @blocking from being
 * freed. */
struct kv_waiter *kv_blocking_adopt(struct kv_blocking *blocking,
                                    const struct keyspace_waiter *wanted);
/* kv_blocking_dispatch - give their turn to the adopted waiters in @waiter's queues for which there
 * is something. Returns when to call it again even without must_dispatch, or SKEIN_NEVER. */
uint64_t kv_blocking_dispatch(struct kv_waiter *waiter, uint64_t now_ns);
/* kv_blocking_disown - it keeps its places, until its client uses its turn or lets it pass. */
void kv_blocking_disown(struct kv_waiter *waiter);

#endif
