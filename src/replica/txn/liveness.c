/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps an outage from spreading through locks. A coordinator remembers the partitions that are
 * silent, and takes no lock for a transaction that needs such a partition. It also tells its
 * participants that it is alive, so that they can recover soon after its death, however long its
 * work takes. Safety depends on neither mechanism.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/session/sessions.h"
#include "peer/timeouts.h"
#include "replica/txn/parts.h"
#include "skein/error.h"
#include "skein/shard.h"

static size_t
find_silent(const struct txn_coordinator *coordinator, uint32_t partition)
{
    size_t at = 0;
    while (at < coordinator->silent_count && coordinator->silent[at] != partition)
        at++;
    return at;
}

bool
txn_is_silent(const struct txn_coordinator *coordinator, uint32_t partition)
{
    return find_silent(coordinator, partition) < coordinator->silent_count;
}

void
txn_set_silent(struct txn_coordinator *coordinator, uint32_t partition, bool is_silent)
{
    size_t at = find_silent(coordinator, partition);
    if (is_silent && at == coordinator->silent_count) {
        mem_grow(&coordinator->silent, &coordinator->silent_capacity, at, sizeof(uint32_t));
        coordinator->silent[coordinator->silent_count++] = partition;
    } else if (!is_silent && at < coordinator->silent_count) {
        coordinator->silent[at] = coordinator->silent[--coordinator->silent_count];
    }
}

void
txn_note_answer(struct txn_coordinator *coordinator, uint32_t partition)
{
    txn_set_silent(coordinator, partition, false);
}

bool
txn_has_silent_part(const struct txn *txn)
{
    for_each_part (part, txn)
        if (part->is_silent)
            return true;
    return false;
}

bool
txn_part_is_late(const struct txn_part *part)
{
    return (part->is_silent || part->is_late) && part->may_hold;
}

struct timeouts
txn_timeouts(struct txn_coordinator *coordinator)
{
    return coordinator->timeouts ? coordinator->timeouts(coordinator) : (struct timeouts){0};
}

uint32_t
txn_timeout_ms(struct txn_coordinator *coordinator, enum timeout kind)
{
    return (uint32_t)(timeouts_ns(txn_timeouts(coordinator), kind) / MS_NS);
}

/* Returns when the next renewal is due. Three such periods fit into the participants' patience. */
static uint64_t
renewal_deadline(const struct txn *txn)
{
    return skein_deadline_in(txn_timeout_ms(txn->coordinator, TIMEOUT_BARRIER) * MS_NS);
}

bool
txn_renew(struct txn *txn, uint64_t deadline_ns)
{
    struct bytes command = txn_request_encode(&(struct txn_request){TXN_LOCK, txn->id, .step = 0});
    struct txn_call *calls = mem_alloc((txn->part_count + 1) * sizeof(*calls));
    uint32_t count = 0;
    for_each_part (part, txn)
        if (part->step > 0)
            calls[count++] = (struct txn_call){part->partition,
                                               {.kind = REPLICA_WRITE,
                                                .session = TXN_SESSION,
                                                .sequence = SESSIONS_OPEN,
                                                .command = command}};
    sometimes("txn.locks_renewed");
    if (count > 0)
        txn->coordinator->call_all(txn->coordinator, calls, count, deadline_ns);
    bool are_held = true;
    for (uint32_t i = 0; i < count; i++) {
        struct replica_call *call = &calls[i].call;
        struct txn_reply reply;
        are_held &=
            call->status == 0 && txn_reply_decode(call->reply, &reply) && reply.verdict == TXN_HELD;
        if (call->status == 0)
            bytes_unref(&call->reply);
    }
    mem_free(calls);
    bytes_unref(&command);
    return are_held;
}

/* A renewal that is not answered in its period is still applied, so a slow disk keeps the pace. */
static void
renewal_main(void *arg)
{
    for (int rc = 0; rc == 0 && !skein_cancelled() && !buggify("txn.renewals_lost");) {
        uint64_t next_ns = renewal_deadline(arg);
        (void)txn_renew(arg, next_ns);
        rc = skein_sleep(next_ns);
    }
}

/* A failure to spawn is ignored. Without renewals, recovery may end a long attempt, and the next
 * attempt then asks participants to wait longer. */
static void
on_renewal_due(void *arg)
{
    struct txn *txn = arg;
    skein_scope_init(&txn->renewal);
    txn->renewal_state = TXN_RENEWAL_RUNNING;
    (void)!skein_spawn(&txn->renewal, "txn-renewal", renewal_main, txn, SKEIN_STACK_SMALL);
}

/* Most attempts end before their first renewal, and so cost only a timer. */
void
txn_start_renewal(struct txn *txn)
{
    if (txn->renewal_state != TXN_RENEWAL_OFF)
        return;
    txn->renewal_state = TXN_RENEWAL_DUE;
    skein_timer_init(&txn->renewal_timer, on_renewal_due, txn);
    skein_timer_arm(&txn->renewal_timer, renewal_deadline(txn));
}

void
txn_stop_renewal(struct txn *txn)
{
    if (txn->renewal_state == TXN_RENEWAL_DUE)
        skein_timer_cancel(&txn->renewal_timer);
    if (txn->renewal_state == TXN_RENEWAL_RUNNING) {
        skein_scope_cancel(&txn->renewal);
        skein_scope_join(&txn->renewal);
    }
    txn->renewal_state = TXN_RENEWAL_OFF;
}
