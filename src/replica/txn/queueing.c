/* SPDX-License-Identifier: Apache-2.0 */
/* The coordinator's side of the queue for locks (request/lock_queue.c): an attempt's id, and what a
 * refusal means for the next attempt. */
#include "base/amount.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/txn/parts.h"
#include "skein/shard.h"

/* An attempt gets an id from the future once this many before it were overtaken. */
#define POSTDATE_AFTER 2u
#define POSTDATE_DOUBLINGS_MAX 8u

void
txn_draw_id(struct txn *txn, uint64_t ahead_us)
{
    struct txn_coordinator *coordinator = txn->coordinator;
    /* Base the id on wall time, because a participant refuses LOCKs whose id is not above its
     * floor, and wall time usually is. A wrong clock only costs one more attempt. */
    uint64_t wall_us = skein_wall_ns() / 1000 + coordinator->lead_us;
    if (!coordinator->is_seeded)
        prng_init(&coordinator->prng, skein_random());
    coordinator->is_seeded = true;
    coordinator->timestamp =
        wall_us > coordinator->timestamp ? wall_us : coordinator->timestamp + 1;
    txn->id = (struct txn_id){coordinator->timestamp + ahead_us};
    while (txn->id.random == 0)
        txn->id.random = prng_next(&coordinator->prng);
}

/* The id is the attempt's place in the queues, so it is drawn as late as possible. If rivals that
 * are nearer to the leaders keep overtaking it, the id names the time at which the LOCKs are likely
 * to arrive. */
void
txn_begin_locking(struct txn *txn)
{
    skein_assert(txn->phase <= TXN_PHASE_LOCKING);
    if (txn->phase != TXN_PHASE_READING)
        return;
    txn->queues = txn->locks_first || !txn->never_waits_first;
    if (!txn->queues)
        return;
    uint64_t ahead_ns = 0;
    if (txn->overtaken_count >= POSTDATE_AFTER)
        ahead_ns = amount_max(txn->coordinator->commit_ns / 2, MS_NS)
                   << amount_min(txn->overtaken_count - POSTDATE_AFTER, POSTDATE_DOUBLINGS_MAX);
    txn_draw_id(txn, amount_min(ahead_ns, txn_first_round_ms(txn) * MS_NS) / 1000);
}

void
txn_note_refusal(struct txn *txn, struct txn_part *part)
{
    struct txn_coordinator *coordinator = txn->coordinator;
    uint64_t rival_us = part->reply.rival_timestamp;
    txn->has_met_lock = true;
    if (txn->blocked_hash == TXN_ALL)
        txn->blocked_hash = part->reply.blocked_hash;
    if (!txn->queues)
        return;
    if (rival_us < txn->id.timestamp) {
        part->is_stuck = true;
        txn->has_stuck_rival = rival_us > TXN_RIVAL_UNKNOWN;
        txn->blocked_hash = part->reply.blocked_hash;
        return;
    }
    /* The queues go by the fastest clock, so this coordinator follows that clock from now on. */
    sometimes("txn.lock_overtaken");
    coordinator->lead_us =
        amount_max(coordinator->lead_us, amount_less(rival_us, skein_wall_ns() / 1000));
    txn->is_overtaken = true;
}
