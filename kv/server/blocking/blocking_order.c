/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All nodes give their waiters a turn at once, and the leader logs the attempts in the order of its
 * own queues (replica/sequencer.h, docs/design/replication.md).
 *
 * 1. An attempt is held until that of the waiter before it is released, in each queue from which it
 *    could take something. All queues are in the order of the waiters' numbers, so no cycle forms.
 * 2. A waiter is *due* from the moment at which its queue has something for it. If its attempt is
 *    missing a grace period later, its node is presumed dead. The other nodes count from the same
 *    entry, so their wait and the leader's do not add up.
 * 3. No attempt is held for longer than a grace period.
 * 4. A failed node or a new leader changes many queues at once, and reading their keys from a cold
 *    table would block the shard. There, a key is read only if it decides about an attempt.
 */
#include <stdlib.h>

#include "base/amount.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "kv/machine/exec.h"
#include "kv/server/blocking/blocking_internal.h"
#include "table/cold.h"

/* An attempt is a batch of two commands, of which the first names the waiter. */
static uint64_t
waiter_of(struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg head[2];
    uint32_t argc;
    if (batch.count < KV_BATCH_LIMITS_BYTES + 4 || kv_batch_count_of(batch) != 2 ||
        kv_batch_open(&reader, batch) < 0 || kv_batch_skim(&reader, head, 2, &argc) < 0)
        return 0;
    bool is_attempt = argc == 2 && head[0].count == 1 && head[0].data[0] == KV_INTERNAL_WAITER &&
                      head[1].count == 8;
    return is_attempt ? wire_load(head[1].data, 8) : 0;
}

static struct kv_place *
place_at(struct skein_list *link)
{
    return LIST_ENTRY(link, struct kv_place, link);
}

/* Works out which waiters of @queue are due (rule 2). Unless it @reads the key, none is. */
static void
find_due(struct kv_blocking *blocking, struct kv_queue *queue, bool reads)
{
    queue->supply = reads ? kv_blocking_supply(blocking, queue) : (struct kv_supply){0};
    queue->is_unread = !reads;
    struct kv_supply left = queue->supply;
    uint64_t last_due = queue->last_due;
    list_remove(&queue->changed_link);
    queue->last_due = 0;
    list_for_each (link, &queue->places) {
        struct kv_place *place = place_at(link);
        if (!place->waiter->is_logged) /* later waiters get no turn until this waiter has left */
            left = (struct kv_supply){0};
        uint64_t *supply = kv_supply_for(&left, place->waiter);
        if (*supply > 0) {
            --*supply;
            queue->last_due = place->waiter->number;
            if (place->due_ns == 0)
                place->due_ns = queue->changed_ns;
        } else if (left.released > 0 || place->waiter->number <= last_due) {
            place->due_ns = 0;
        } else {
            return;
        }
    }
}

static bool
is_missing(const struct kv_waiter *waiter)
{
    return waiter->arrived_round != waiter->blocking->round_count && waiter->request_count == 0;
}

/* The time at which the leader stops expecting the attempt. The wait starts no earlier than this
 * node's leadership, because no attempt could arrive before that. */
static uint64_t
overdue_ns(const struct kv_place *place, const struct sequencer_round *round)
{
    if (place->due_ns == 0)
        return SKEIN_NEVER;
    return amount_max(place->due_ns, round->leader_since_ns) + kv_waiter_patience_ns(place->waiter);
}

/* A queue may hold thousands of waiters that have timed out, so they all leave in one pass. */
static void
forget_timed_out(struct kv_queue *queue, const struct sequencer_round *round)
{
    list_for_each_safe (link, &queue->places) {
        const struct kv_place *place = place_at(link);
        uint64_t patience_ns = kv_waiter_patience_ns(place->waiter);
        if (!is_missing(place->waiter) || patience_ns == KV_BLOCKING_GRACE_NS)
            continue;
        if (patience_ns == 0 || round->now_ns >= overdue_ns(place, round))
            kv_waiter_forget(place->waiter);
    }
}

static void
give_up_on_node_of(const struct kv_waiter *overdue)
{
    struct kv_blocking *blocking = overdue->blocking;
    uint64_t node = kv_waiter_node(overdue);
    sometimes("commit.waiter_overdue");
    list_for_each_safe (link, &blocking->others) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_waiter, link);
        if (kv_waiter_node(waiter) == node && is_missing(waiter))
            kv_waiter_forget(waiter);
    }
}

/* The missing waiter that becomes overdue first, or NULL. */
static struct kv_waiter *
next_overdue(struct kv_queue *queue, const struct sequencer_round *round, uint64_t *out_end_ns)
{
    struct kv_waiter *first = NULL;
    *out_end_ns = SKEIN_NEVER;
    list_for_each (link, &queue->places) {
        const struct kv_place *place = place_at(link);
        if (place->waiter->number > queue->last_due)
            break;
        uint64_t end_ns = overdue_ns(place, round);
        if (is_missing(place->waiter) && end_ns < *out_end_ns) {
            first = place->waiter;
            *out_end_ns = end_ns;
        }
    }
    return first;
}

/* Removes overdue waiters (rule 2). The queue is not freed meanwhile, because it keeps the
 * waiter whose attempt has arrived.
 * **Returns** when the next waiter will be overdue. */
static uint64_t
drop_overdue(struct kv_blocking *blocking, struct kv_queue *queue,
             const struct sequencer_round *round)
{
    for (;;) {
        uint64_t end_ns, changed_ns = queue->changed_ns;
        struct kv_waiter *overdue = next_overdue(queue, round, &end_ns);
        if (!overdue || round->now_ns < end_ns)
            return end_ns;
        if (kv_waiter_patience_ns(overdue) < KV_BLOCKING_GRACE_NS)
            forget_timed_out(queue, round);
        else
            give_up_on_node_of(overdue);
        queue->changed_ns = amount_max(changed_ns, end_ns); /* the next waiter's turn began then */
        find_due(blocking, queue, true);
    }
}

/* Whether any key of @waiter may have something for it. */
static bool
may_have_supply(const struct kv_waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        struct kv_queue *queue = waiter->places[i].queue;
        if (queue->is_unread || *kv_supply_for(&queue->supply, waiter) > 0)
            return true;
    }
    return false;
}

/* Whether releasing the attempt would overtake an earlier waiter of the queue (rule 1). */
static bool
would_overtake(const struct kv_place *place, const struct sequencer_round *round)
{
    const struct kv_waiter *waiter = place->waiter;
    struct kv_queue *queue = place->queue;
    bool has_supply = *kv_supply_for(&queue->supply, waiter) > 0;
    /* If the key has nothing to pop yet, the attempt is normally still held, because an earlier
     * write may refill the key, and holding it costs nothing otherwise. It is released if no
     * earlier write is pending (is_settled), or if it may be meant for an idle stream entry or for
     * another key that has something. A follower can apply a push before its leader does. */
    if (!has_supply && (round->is_settled || waiter->claims ||
                        (waiter->place_count > 1 && may_have_supply(waiter))))
        return false;
    for (struct skein_list *link = place->link.prev; link != &queue->places; link = link->prev) {
        const struct kv_waiter *ahead = place_at(link)->waiter;
        if (ahead->is_logged && (!has_supply || *kv_supply_for(&queue->supply, ahead) > 0))
            return ahead->released_round != waiter->blocking->round_count;
    }
    return false;
}

/* Whether to hold the waiter's attempt. If so, *@again_ns is lowered to when the hold may end. */
static bool
must_hold(struct kv_waiter *waiter, uint64_t arrived_ns, const struct sequencer_round *round,
          uint64_t *again_ns)
{
    struct kv_blocking *blocking = waiter->blocking;
    uint64_t until_ns = arrived_ns + KV_BLOCKING_GRACE_NS; /* rule 3 */
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        const struct kv_place *place = &waiter->places[i];
        struct kv_queue *queue = place->queue;
        if (queue->checked_round != blocking->round_count && would_overtake(place, round)) {
            queue->checked_round = blocking->round_count;
            *again_ns = amount_min(*again_ns, drop_overdue(blocking, queue, round));
        }
        if (!would_overtake(place, round))
            continue;
        /* The client's timeout ends the hold too. */
        until_ns = amount_min(until_ns, round->now_ns + kv_waiter_patience_ns(waiter));
        if (round->now_ns >= until_ns)
            return false;
        *again_ns = amount_min(*again_ns, until_ns);
        return true;
    }
    return false;
}

static int
compare_writes(const void *left, const void *right)
{
    const struct sequenced_write *a = left, *b = right;
    if (a->rank != b->rank)
        return a->rank < b->rank ? -1 : 1;
    return (a->position > b->position) - (a->position < b->position);
}

/* Brings up to date the queues in which @waiter could overtake another (rule 4). */
static void
read_contested(struct kv_waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        struct kv_queue *queue = waiter->places[i].queue;
        bool is_first = queue->places.next == &waiter->places[i].link;
        if (!is_first && (queue->is_unread || list_is_linked(&queue->changed_link)))
            find_due(waiter->blocking, queue, true);
    }
}

static void
note_changes(struct kv_blocking *blocking)
{
    bool reads = !list_is_empty(&blocking->changed) && !table_is_cold(blocking->keys->table);
    while (!list_is_empty(&blocking->changed))
        find_due(blocking, LIST_ENTRY(blocking->changed.next, struct kv_queue, changed_link),
                 reads);
}

static uint64_t
arrange(struct replica_sequencer *sequencer, const struct sequencer_round *round)
{
    struct kv_blocking *blocking = BASE_CONTAINER_OF(sequencer, struct kv_blocking, sequencer);
    uint64_t again_ns = SKEIN_NEVER;
    if (round->count == 0) {
        note_changes(blocking);
        return again_ns;
    }
    struct sequenced_write *end = round->writes + round->count;
    blocking->round_count++;
    for (struct sequenced_write *write = round->writes; write < end; write++) {
        struct kv_waiter *waiter = kv_blocking_find(blocking, write->waiter);
        write->rank = waiter ? waiter->number : UINT64_MAX; /* a first attempt is in no queue yet */
        if (waiter)
            waiter->arrived_round = blocking->round_count;
        if (waiter && !write->is_released)
            read_contested(waiter);
    }
    note_changes(blocking);
    qsort(round->writes, round->count, sizeof(*round->writes), compare_writes);
    for (struct sequenced_write *write = round->writes; write < end; write++) {
        struct kv_waiter *waiter = kv_blocking_find(blocking, write->waiter);
        if (waiter && !write->is_released && !mutation_on(MUTATION_WAITERS_RACE) &&
            must_hold(waiter, write->arrived_ns, round, &again_ns))
            continue;
        write->is_released = true;
        if (waiter)
            waiter->released_round = blocking->round_count;
    }
    return again_ns;
}

struct replica_sequencer *
kv_blocking_sequencer(struct kv_blocking *blocking)
{
    blocking->sequencer.waiter_of = waiter_of;
    blocking->sequencer.arrange = arrange;
    return &blocking->sequencer;
}
