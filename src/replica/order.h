/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ORDER_H
#define REPLICA_ORDER_H

#include <stdatomic.h>

#include "base/wire.h"

/*
 * An abandoned write never overtakes a later write of its node (docs/design/replication.md). A
 * write is abandoned if its call ends while a copy of it may still wait somewhere.
 *
 * 1. A write leaves its origin with a stamp, which stays the same on a detour through another node.
 * 2. The origin raises its serial above that of an abandoned write before the call returns.
 * 3. A leader appends a write only in the stamp's term, and only if it has admitted no higher
 *    serial of that origin. It refuses any other with -SKEIN_ESTALE.
 * 4. A stamp names a term whose leader was already elected, so no later write precedes that term.
 *
 * An origin whose caller still waits sends a refused write again, with a new stamp.
 */

#define ORDER_STAMP_BYTES 24u
/* Every serial but 0 has this bit, and an *epoch* above its low 32 bits. The epoch rises only when
 * the origin abandons a write that another node coordinates. */
#define ORDER_HAS_EPOCH (UINT64_C(1) << 62)

struct replica;

/* The origin of writes, which is a node's process. All its shards and Raft groups share this
 * struct. */
struct order_origin {
    uint64_t id; /* random, and not 0 */
    _Atomic uint64_t serial, last_number;
    _Atomic size_t held_reply_bytes; /* memory used by session/last_replies.h */
};

struct order_stamp {
    uint64_t origin; /* 0 means no stamp. A write from another process is then refused. */
    uint64_t serial;
    uint64_t term; /* 0 if the origin knows no term; it then learns the term from the refusal */
    /* The number of this attempt (replica/outcome.h), or 0. It is not encoded in
     * ORDER_STAMP_BYTES. */
    uint64_t number;
};

static inline struct order_stamp
order_stamp_of(struct order_origin *origin, uint64_t term)
{
    return (struct order_stamp){origin->id, atomic_load(&origin->serial), term};
}

static inline uint64_t
order_next_number(struct order_origin *origin)
{
    return atomic_fetch_add_explicit(&origin->last_number, 1, memory_order_relaxed) + 1;
}

/* order_abandon - raise the origin's serial above that of the abandoned write's @stamp, so that the
 * write cannot overtake later writes (rule 2). Writes that time out together raise the serial only
 * once. */
static inline void
order_abandon(struct order_origin *origin, struct order_stamp stamp)
{
    (void)atomic_compare_exchange_strong(&origin->serial, &stamp.serial,
                                         (stamp.serial + 1) | ORDER_HAS_EPOCH);
}

static inline uint64_t
order_epoch_of(uint64_t serial)
{
    return (serial & ~ORDER_HAS_EPOCH) >> 32;
}

/* order_abandon_coordinated - like order_abandon, for a write that was sent to another node's
 * coordinator when the origin had @sent_serial. The next write then changes order_version. */
static inline void
order_abandon_coordinated(struct order_origin *origin, uint64_t sent_serial)
{
    uint64_t raised = (order_epoch_of(sent_serial) + 1) << 32 | ORDER_HAS_EPOCH;
    uint64_t serial = atomic_load(&origin->serial);
    while (serial < raised && !atomic_compare_exchange_weak(&origin->serial, &serial, raised))
        continue;
}

/* order_first_version - the order_version in @term of a replica that has admitted no new epoch. */
static inline uint64_t
order_first_version(uint64_t term)
{
    return UINT64_C(1) << 63 | term << 32;
}

/* order_can_renew - whether a new stamp for @term would differ from the @refused one. */
static inline bool
order_can_renew(struct order_origin *origin, struct order_stamp refused, uint64_t term)
{
    return refused.term != term || refused.serial != atomic_load(&origin->serial);
}

static inline void
order_store_stamp(uint8_t out[ORDER_STAMP_BYTES], struct order_stamp stamp)
{
    wire_store(out, stamp.origin, 8);
    wire_store(out + 8, stamp.serial, 8);
    wire_store(out + 16, stamp.term, 8);
}

static inline struct order_stamp
order_get_stamp(struct wire_reader *in)
{
    struct order_stamp stamp = {.origin = wire_get_u64(in)};
    stamp.serial = wire_get_u64(in);
    stamp.term = wire_get_u64(in);
    return stamp;
}

/* ---- state/order.c ---- */

/* order_origin_of - the origin of the replica's node. It lives as long as @replica, and any shard
 * may use it. */
struct order_origin *order_origin_of(const struct replica *replica);
/* order_term - the latest term that is known to have had a leader, or 0. */
uint64_t order_term(struct replica *replica);
/* order_learn_term - record a @term that was learned from a refusal. */
void order_learn_term(struct replica *replica, uint64_t term);
/* order_take_serial - admit the serial of @stamp on a leader. Returns false if the leader has
 * already admitted a higher serial from the same origin. */
bool order_take_serial(struct replica *replica, struct order_stamp stamp);
/* order_version - a number, never 0, that changes with the applied term and with each new epoch
 * that this replica admits. */
uint64_t order_version(const struct replica *replica);

#endif
