/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SUBMIT_H
#define KV_SUBMIT_H

#include "kv/server/server.h"

/*
 * How a batch reaches the partition that has its keys, on whichever shard or node that is.
 * Without a partition map, the layout is a fixed one of the root's Raft groups.
 *
 * A partition refuses a batch that was routed by an outdated map, without applying any of it. The
 * batch is then routed again. Only if its slots are no longer in one partition does the caller see
 * -SKEIN_EMOVED, and divide or refuse it.
 */

struct kv_call {
    struct kv_slots slots;
    struct replica_call call; /* without a replica and a generation */
    bool awaits_pruning;      /* the reply would count keys that the partition no longer owns */
    bool needs_leader;        /* no follower may answer this linearizable read */
    struct kv_part part;      /* set: the partition that was asked last */

    bool is_pending; /* private */
};

/* kv_submit_all - make the calls concurrently and wait for all. Each status is as of
 * replica_submit_any, or -SKEIN_EMOVED, or -EINPROGRESS if pruning outlasts the deadline. */
void kv_submit_all(struct kv_server *server, struct kv_call *calls, uint32_t count,
                   uint64_t deadline_ns);
/* kv_submit - one call. **Returns** its status. */
int kv_submit(struct kv_server *server, struct kv_slots slots, struct replica_call *call,
              uint64_t deadline_ns);

/* kv_submit_opening - open @session in the partition of @slots, with the @body that sessions.h
 * describes. Every later owner of @slots inherits it, even if that partition is splitting
 * meanwhile. It sets *@may_exist, and never clears it, unless the opening is certain to have no
 * effect.
 * **Returns** as kv_submit. */
int kv_submit_opening(struct kv_server *server, struct kv_slots slots, uint64_t session,
                      struct bytes body, bool *may_exist, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* kv_submit_closings - close @count @sessions, which were opened in @partition while it had @slots.
 * It closes them there and in every later owner of those slots, even one that is splitting
 * meanwhile.
 * **Returns** 0, or the first failure of kv_submit. */
int kv_submit_closings(struct kv_server *server, uint32_t partition, struct kv_slots slots,
                       const uint64_t *sessions, uint32_t count,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
