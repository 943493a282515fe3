/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queue for locks (docs/design/partitions.md). A LOCK with TXN_QUEUE waits although its
 * transaction holds locks in other partitions, so every leader serves such LOCKs in the same order,
 * that of their ids. This is conservative timestamp ordering.
 *
 * 1. A queueing LOCK waits only for an older transaction, or for one that never waits. There is
 *    thus no deadlock. If a younger transaction that may wait has the lock, it is refused.
 * 2. It is also refused once recovery has frozen a holder, whose locks may then stay for a whole
 *    outage. The outage would otherwise spread to the other keys of all waiting transactions.
 * 3. A queueing LOCK *claims* its keys until it is answered, and no younger transaction takes them
 *    meanwhile. This only avoids refusals, so the search for claims may be cut short.
 * 4. It never waits for a holder that may wait for any transaction, because the two could wait for
 *    each other. Only the log of an old release can leave such a holder behind.
 *
 * The queue is only in the leader's memory. The log has each LOCK like one that does not wait, so
 * members that know nothing of TXN_QUEUE reach the same state.
 */
#include "replica/request/lock_queue.h"

#include "replica/request/request.h"
#include "replica/session/sessions_internal.h"
#include "replica/txn/participant.h"

/* The most requests that one search looks at, so that a long queue does not take quadratic time. */
#define SEARCH_COUNT_MAX 256u

/* One bit for each lock. Two lists whose signatures share no bit cannot conflict. */
static uint64_t
signature_of(struct bytes locks)
{
    uint64_t signature = 0;
    for (size_t at = 0; at < locks.count; at += TXN_LOCK_BYTES) {
        uint64_t hash = txn_lock_at(locks, at).hash;
        signature |= hash == TXN_ALL ? UINT64_MAX : UINT64_C(1) << hash % 64;
    }
    return signature;
}

/* With TXN_WAIT, only the later LOCKs of the transaction queue. */
static bool
queues(const struct txn_request *lock)
{
    return (lock->flags & (TXN_QUEUE | TXN_WAIT)) == TXN_QUEUE;
}

void
lock_queue_enter(struct replica *replica, struct request *request)
{
    struct txn_request lock;
    if (!txn_has_op(request->command, TXN_LOCK) || request->claim ||
        !txn_decode(replica, request->command, &lock) || !queues(&lock))
        return;
    request->claim = signature_of(lock.locks);
    replica->parking.claim_count += request->claim != 0;
}

void
lock_queue_leave(struct replica *replica, struct request *request)
{
    skein_assert(request->claim && replica->parking.claim_count > 0);
    replica->parking.claim_count--;
    request->claim = 0;
}

static bool
is_older(struct txn_id id, struct txn_id other)
{
    return id.timestamp != other.timestamp ? id.timestamp < other.timestamp
                                           : id.random < other.random;
}

/* ---- requests that are not yet applied ---- */

struct search {
    struct replica *replica;
    bool (*matches)(struct search *search, const struct request *request);
    uint32_t count;
    const struct txn_request *lock;
    uint64_t signature;
    struct lock_ruling ruling;
};

static bool
search_list(struct search *search, struct skein_list *list)
{
    list_for_each (link, list) {
        if (++search->count > SEARCH_COUNT_MAX)
            return false;
        if (search->matches(search, LIST_ENTRY(link, struct request, link)))
            return true;
    }
    return false;
}

static bool
search_pending(struct search *search)
{
    list_for_each (link, &search->replica->proposals)
        if (search_list(search, &LIST_ENTRY(link, struct proposal, link)->requests))
            return true;
    return search_list(search, &search->replica->queue);
}

static bool
is_older_claim(struct search *search, const struct request *request)
{
    struct txn_request other;
    if (!(request->claim & search->signature) ||
        !txn_decode(search->replica, request->command, &other) ||
        !is_older(other.id, search->lock->id))
        return false;
    search->ruling.rival = other.id;
    return txn_locks_collide(other.locks, search->lock->locks, &search->ruling.hash);
}

static bool
is_release(struct search *search, const struct request *request)
{
    struct txn_request other;
    return request->in_session &&
           (txn_has_op(request->command, TXN_COMMIT) || txn_has_op(request->command, TXN_ABORT)) &&
           txn_decode(search->replica, request->command, &other) &&
           other.id.random == search->ruling.rival.random;
}

/* ---- rulings ---- */

static bool
may_wait_for(const struct txn_request *lock, const struct txn_record *holder)
{
    if (holder->state != TXN_STATE_OPEN) /* invariant 2 */
        return false;
    if (holder->waits == TXN_WAITS_FOR_OLDER) /* invariant 1 */
        return is_older(holder->id, lock->id);
    return holder->waits == TXN_WAITS_FOR_NONE; /* invariant 4 */
}

/* With @looks_ahead, a holder whose release is on its way into the log does not count. */
static struct lock_ruling
judge_holders(struct replica *replica, const struct txn_request *lock, bool looks_ahead)
{
    struct txn_locks *locks = &replica->sessions->locks;
    struct lock_ruling ruling = {LOCK_GOES};
    if (!txn_locks_list_blocker(locks, lock->locks))
        return ruling;
    list_for_each (link, &locks->holding) {
        const struct txn_record *holder = LIST_ENTRY(link, struct txn_record, link);
        struct search search = {replica, is_release, .ruling = {LOCK_WAITS, holder->id}};
        if (holder->id.random == lock->id.random ||
            !txn_locks_collide(txn_view(&holder->locks), lock->locks, &search.ruling.hash) ||
            (looks_ahead && search_pending(&search)))
            continue;
        ruling = search.ruling;
        if (!may_wait_for(lock, holder)) {
            ruling.turn = LOCK_IS_REFUSED;
            ruling.is_unqueued =
                holder->state == TXN_STATE_OPEN && holder->waits == TXN_WAITS_FOR_ANY;
            break;
        }
    }
    return ruling;
}

struct lock_ruling
lock_queue_judge(struct replica *replica, const struct txn_request *lock)
{
    const struct txn_record *own = txn_record_find(&replica->sessions->locks, lock->id);
    struct lock_ruling ruling = {LOCK_GOES};
    /* A renewal, a copy and a LOCK whose record is lost take no lock. */
    if (own ? own->state != TXN_STATE_OPEN || lock->step <= own->step : lock->step != 1)
        return ruling;
    if (queues(lock))
        ruling = judge_holders(replica, lock, true);
    if (ruling.turn != LOCK_GOES || own || replica->parking.claim_count == 0)
        return ruling;
    struct search search = {replica, is_older_claim, .lock = lock,
                            .signature = signature_of(lock->locks)};
    if (!search_list(&search, &replica->parking.parked) && !search_pending(&search))
        return ruling;
    search.ruling.turn = lock->flags & (TXN_QUEUE | TXN_WAIT) ? LOCK_WAITS : LOCK_IS_REFUSED;
    return search.ruling; /* invariant 3 */
}

struct lock_ruling
lock_queue_judge_applied(struct replica *replica, const struct txn_request *lock)
{
    return judge_holders(replica, lock, false);
}

struct txn_reply
lock_queue_refusal(struct lock_ruling ruling)
{
    struct txn_reply reply = {TXN_CONFLICT, .blocked_hash = ruling.hash,
                              .rival_timestamp = TXN_RIVAL_UNKNOWN};
    if (!ruling.is_unqueued && ruling.rival.timestamp != 0)
        reply.rival_timestamp = ruling.rival.timestamp;
    return reply;
}
