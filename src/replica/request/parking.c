/* SPDX-License-Identifier: Apache-2.0 */
/* Parks the requests that wait for a transaction's lock (replica/txn/participant.h). They keep the
 * state REQUEST_QUEUED, so a request that reaches its deadline here is reported as not applied. */
#include "base/amount.h"
#include "base/sometimes.h"
#include "replica/locks/locks.h"
#include "replica/request/answer.h"
#include "replica/request/lock_queue.h"
#include "replica/request/parking.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/txn/participant.h"
#include "skein/shard.h"

/* A request starves once its blocker has changed this often. Beyond that, wait.overtaken_count
 * counts how often the time for which new transactions are held back has doubled. */
#define OVERTAKEN_MAX 4u
#define HOLD_DOUBLINGS_MAX 5u

static struct request *
request_at(struct skein_list *link)
{
    return LIST_ENTRY(link, struct request, link);
}

static bool
is_nearly_starving(const struct request *request)
{
    return request->wait.overtaken_count >= OVERTAKEN_MAX - 1;
}

void
txn_park(struct replica *replica, struct request *request, uint64_t blocker)
{
    struct txn_parking *parking = &replica->parking;
    skein_assert(request->state != REQUEST_FORWARDED && request->state != REQUEST_DONE);
    if (request->wait.order == 0) {
        uint64_t now_ns = skein_coarse_now_ns();
        uint64_t left_ns = request->deadline_ns > now_ns ? request->deadline_ns - now_ns : 0;
        request->wait.order = ++parking->order_count;
        /* End the wait before the deadline, because expiry is checked only at ticks, and the
         * refusal must reach the origin in time. */
        uint64_t tick_ns = replica->host->options.tick_ns;
        uint64_t early_ns = left_ns / 8 + (tick_ns < left_ns / 2 ? tick_ns : left_ns / 2);
        request->wait.until_ns = request->deadline_ns - early_ns;
    } else if (blocker && blocker != request->wait.blocker && !is_nearly_starving(request)) {
        request->wait.overtaken_count++; /* it followed one release, and met another lock */
    }
    sometimes_if(request->kind == REPLICA_READ, "txn.read_parked");
    sometimes_if(request->kind == REPLICA_WRITE, "txn.write_parked");
    request->wait.blocker = blocker;
    request->state = REQUEST_QUEUED;
    request->admitted_term = 0; /* later writes may now overtake this request */
    list_remove(&request->link);
    wave_leave(request); /* the next wave must not wait for it */
    struct skein_list *before = parking->parked.prev;
    while (before != &parking->parked && request_at(before)->wait.order > request->wait.order)
        before = before->prev;
    list_insert_between(&request->link, before, before->next);
    replica_signal(replica);
}

static bool
decode(const struct replica *replica, const struct request *request, struct txn_request *out)
{
    return request->in_session && txn_decode(replica, request->command, out);
}

static bool
begins_transaction(const struct replica *replica, const struct request *request)
{
    struct txn_request decoded;
    return decode(replica, request, &decoded) && decoded.op == TXN_LOCK && decoded.step == 1;
}

static bool
is_held_back(const struct replica *replica, const struct request *request)
{
    const struct txn_parking *parking = &replica->parking;
    if (replica->edition_drain_until_ns && skein_now_ns() < replica->edition_drain_until_ns)
        return begins_transaction(replica, request);
    return parking->starved_order &&
           (request->wait.order == 0 || request->wait.order > parking->starved_order) &&
           skein_now_ns() < parking->starved_until_ns && begins_transaction(replica, request);
}

static void
refuse(struct replica *replica, struct request *request, struct lock_ruling ruling)
{
    struct wire_writer out = {0};
    const struct txn_reply reply = lock_queue_refusal(ruling);
    txn_reply_encode(&out, &reply);
    request_finish(replica, request, 0, out.data, out.count);
    wire_writer_deinit(&out);
}

/* Parks or refuses the LOCK @request, unless @ruling lets it go. **Returns** whether it did. */
static bool
enforce(struct replica *replica, struct request *request, struct lock_ruling ruling)
{
    if (ruling.turn == LOCK_WAITS)
        txn_park(replica, request, ruling.rival.random);
    if (ruling.turn == LOCK_IS_REFUSED)
        refuse(replica, request, ruling);
    return ruling.turn != LOCK_GOES;
}

bool
txn_take_conflict(struct replica *replica, struct request *request, const struct txn_request *lock)
{
    if (!request->claim || !enforce(replica, request, lock_queue_judge_applied(replica, lock)))
        return false;
    replica->parking.has_released = true; /* its rival's release may be on its way already */
    return true;
}

/* Rules again on a parked LOCK that has a claim. Shortly before its deadline it is refused, so that
 * its coordinator learns why it has waited. */
static void
review_claim(struct replica *replica, struct request *request)
{
    struct txn_request lock;
    struct lock_ruling ruling = {LOCK_GOES};
    if (decode(replica, request, &lock))
        ruling = lock_queue_judge(replica, &lock);
    if (ruling.turn == LOCK_GOES)
        request_requeue(replica, request);
    else if (ruling.turn == LOCK_IS_REFUSED)
        refuse(replica, request, ruling);
    else if (skein_coarse_now_ns() >= request->wait.until_ns) /* the rival is not to blame */
        refuse(replica, request, (struct lock_ruling){.hash = ruling.hash});
    else
        request->wait.blocker = ruling.rival.random;
}

/* A parked read already has its read index, so it may be answered from any later state. */
void
txn_answer_parked(struct replica *replica)
{
    list_for_each_safe (link, &replica->parking.parked) {
        struct request *request = request_at(link);
        if (request->kind != REPLICA_READ || txn_read_blocker(replica, request->command))
            continue;
        if (!apply_parked_read(replica, request))
            return;
    }
}

/* Checks whether the oldest blocked request is starving. Only that request can starve, because the
 * others wait behind it. */
static void
note_oldest(struct replica *replica, struct request *request, uint64_t blocker)
{
    struct txn_parking *parking = &replica->parking;
    bool is_overtaken = blocker != request->wait.blocker;
    uint32_t *count = &request->wait.overtaken_count;
    if (is_overtaken && (*count < OVERTAKEN_MAX || skein_now_ns() >= parking->starved_until_ns))
        ++*count;
    if (*count < OVERTAKEN_MAX && !buggify("load.parked_request_starves"))
        return;
    parking->starved_order = request->wait.order;
    /* Hold new transactions back for a limited time, which restarts whenever the blocking
     * transaction changes. If it does not change for that long, it is stuck, and holding others
     * back would not help. If it ends after all, it was only slow, so the time doubles. */
    uint64_t doublings = amount_min(amount_less(*count, OVERTAKEN_MAX), HOLD_DOUBLINGS_MAX);
    if (is_overtaken)
        parking->starved_until_ns =
            skein_deadline_in(timeouts_ns(replica_timeouts(replica), TIMEOUT_LOCKS) << doublings);
}

/* Only applying a write shows which rows it needs, and that costs a log entry. So it waits for the
 * transaction that was in its way, and after several such attempts for all of them. */
static uint64_t
row_blocker(const struct replica *replica, const struct request *request)
{
    const struct txn_locks *locks = txn_held_locks(replica);
    if (!locks)
        return 0;
    if (is_nearly_starving(request))
        return txn_locks_blocker(locks, TXN_ALL, true);
    const struct txn_record *record = hash_table_find(&locks->records, request->wait.blocker, NULL);
    return record && record->locks.count > 0 ? request->wait.blocker : 0;
}

void
txn_unpark(struct replica *replica)
{
    struct txn_parking *parking = &replica->parking;
    bool is_oldest = true, leads = replica_is_leader(replica);
    parking->has_released = false;
    parking->starved_order = 0;
    if (replica->load || list_is_empty(&parking->parked) ||
        replica->quarantine.cause != QUARANTINE_NONE)
        return;
    txn_answer_parked(replica);
    list_for_each_safe (link, &parking->parked) {
        struct request *request = request_at(link);
        if (leads && request->claim) {
            review_claim(replica, request);
            continue;
        }
        bool reads = request->kind == REPLICA_READ;
        uint64_t blocker = reads
                               ? txn_read_blocker(replica, request->command)
                               : txn_write_blocker(replica, request->command, request->in_session);
        if (!blocker && request->wait.is_for_rows)
            blocker = row_blocker(replica, request);
        sometimes_if(!leads, "txn.parked_at_follower");
        /* Requeue on a node that no longer leads, because it may never see the lock's release. */
        if ((!leads && !(reads && reads_is_local(request))) ||
            (!blocker && !is_held_back(replica, request))) {
            request_requeue(replica, request);
            continue;
        }
        if (blocker && is_oldest)
            note_oldest(replica, request, blocker);
        is_oldest &= !blocker;
        request->wait.blocker = blocker;
    }
}

static bool
has_several_holders(const struct replica *replica)
{
    const struct txn_locks *locks = txn_held_locks(replica);
    return locks && locks->holding.next != locks->holding.prev;
}

/*
 * Moves the parked writes that wait for @holder into the queue, right after its @release. It stops
 * after a transaction's first LOCK, because later writes would most likely hit the new locks.
 * Returns the last link that it moved.
 */
static struct skein_list *
move_behind(struct replica *replica, struct skein_list *release, uint64_t holder)
{
    list_for_each_safe (link, &replica->parking.parked) {
        struct request *request = request_at(link);
        if (request->kind != REPLICA_WRITE || request->wait.blocker != holder || request->claim ||
            is_held_back(replica, request))
            continue;
        /* It would probably meet another lock again, and only a parked request holds others back.
         */
        if (is_nearly_starving(request) && has_several_holders(replica))
            continue;
        list_remove(link);
        list_insert_between(link, release, release->next);
        release = link;
        if (begins_transaction(replica, request))
            break;
    }
    return release;
}

/* Moves all queueing LOCKs that wait for the sender of @release behind the link @after. They follow
 * the plain writes, which keep no lock. A LOCK of the sender itself is a copy or has been given up,
 * and would only leave a record to recovery. */
static void
move_claims_behind(struct replica *replica, struct skein_list *after,
                   const struct txn_request *release)
{
    list_for_each_safe (link, &replica->parking.parked) {
        struct request *request = request_at(link);
        struct txn_request lock;
        if (!request->claim || !decode(replica, request, &lock))
            continue;
        if (lock.id.random == release->id.random) {
            refuse(replica, request, (struct lock_ruling){0});
        } else if (request->wait.blocker == release->id.random) {
            list_remove(link);
            list_insert_between(link, after, after->next);
            after = link;
        }
    }
}

/* Delays a new transaction's LOCK, so that a starving request gets its turn first. A LOCK without
 * TXN_WAIT is refused instead of parked, because the starving request may be waiting for that
 * transaction. */
static void
hold_back(struct replica *replica, struct request *request, const struct txn_request *lock)
{
    if (lock->flags & TXN_WAIT)
        txn_park(replica, request, 0);
    else
        refuse(replica, request, (struct lock_ruling){0});
}

void
txn_arrange_queue(struct replica *replica)
{
    struct txn_request decoded;
    for (struct skein_list *link = replica->queue.next, *next; link != &replica->queue;
         link = next) {
        struct request *request = request_at(link);
        next = link->next;
        if (!decode(replica, request, &decoded))
            continue;
        if (decoded.op == TXN_COMMIT || decoded.op == TXN_ABORT) {
            /* Queue the writes that wait for this transaction right after its COMMIT or ABORT. Do
             * that only once, even if the request stays queued; a nonzero `blocker` records that it
             * is done. */
            if (request->wait.blocker == 0) {
                move_claims_behind(replica, move_behind(replica, link, decoded.id.random),
                                   &decoded);
                next = link->next;
            }
            request->wait.blocker = decoded.id.random;
        } else if (decoded.op != TXN_LOCK || delivery_is_doubtful(&request->delivery)) {
            continue; /* only the log can tell whether an earlier copy was granted */
        } else if (is_held_back(replica, request)) {
            hold_back(replica, request, &decoded);
        } else if (enforce(replica, request, lock_queue_judge(replica, &decoded))) {
            sometimes("txn.lock_out_of_turn");
        }
    }
}
