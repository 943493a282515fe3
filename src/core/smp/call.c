/* SPDX-License-Identifier: Apache-2.0 */
#include "core/smp/call.h"

#include <limits.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/failure.h"
#include "core/rejection.h"
#include "core/sched/internal.h"

static void
finish(struct call *call, int64_t result)
{
    call->state = CALL_DONE;
    call->result = result;
    call->done(call);
}

/* Doubles the number of ids. */
static void
add_ids(struct port_peer *peer)
{
    uint32_t count = 2 * peer->id_count;
    peer->calls_there = mem_realloc(peer->calls_there, count * sizeof(peer->calls_there[0]));
    peer->free_ids = mem_realloc(peer->free_ids, count * sizeof(peer->free_ids[0]));
    for (; peer->id_count < count; peer->id_count++) {
        peer->calls_there[peer->id_count] = NULL;
        peer->free_ids[peer->free_id_count++] = peer->id_count;
    }
}

static void
send(struct port_peer *peer, struct call *call)
{
    if (peer->free_id_count == 0)
        add_ids(peer);
    call->id = peer->free_ids[--peer->free_id_count];
    call->state = CALL_THERE;
    peer->calls_there[call->id] = call;
    mailbox_push(&peer->out, MAILBOX_CALL, (uintptr_t)call->fn, call->arg,
                 (uint64_t)call->group_tag << 32 | call->id | (call->is_own ? CALL_ID_OWN : 0));
}

void
call_start(struct shard_port *port, struct call *call)
{
    if (call->shard >= port->group->count)
        usage_fail("skein_call", "there is no shard %u; use a number below skein_shard_count()",
                   call->shard);
    struct port_peer *peer = &port->peers[call->shard];
    call->port = port;
    call->group_tag = group_tag(port->shard);
    call->state = CALL_QUEUED;
    if (list_is_empty(&peer->calls) && mailbox_has_room(&peer->out))
        send(peer, call);
    else if (call->is_own)
        list_push_front(&peer->calls, &call->link);
    else
        list_push_back(&peer->calls, &call->link);
}

void
call_cancel(struct call *call)
{
    struct port_peer *peer = &call->port->peers[call->shard];
    if (call->cancel_asked || call->state == CALL_DONE)
        return;
    call->cancel_asked = true;
    if (call->state != CALL_THERE) {
        list_remove(&call->link);
        finish(call, -SKEIN_ECANCELED);
    } else {
        list_push_back(&peer->cancels, &call->link);
    }
}

void
call_flush(struct shard_port *port, unsigned to)
{
    struct port_peer *peer = &port->peers[to];
    while (!list_is_empty(&peer->cancels) && mailbox_has_room(&peer->out)) {
        struct call *call = LIST_ENTRY(list_pop_front(&peer->cancels), struct call, link);
        mailbox_push(&peer->out, MAILBOX_CANCEL, 0, NULL, call->id);
    }
    while (!list_is_empty(&peer->calls) && mailbox_has_room(&peer->out))
        send(peer, LIST_ENTRY(list_pop_front(&peer->calls), struct call, link));
}

void
call_reply(struct shard_port *port, unsigned from, uint32_t id, int64_t result)
{
    struct port_peer *peer = &port->peers[from];
    skein_assert(id < peer->id_count);
    struct call *call = peer->calls_there[id];
    skein_assert(call != NULL);
    peer->calls_there[id] = NULL;
    peer->free_ids[peer->free_id_count++] = id;
    list_remove(&call->link); /* in case it is still queued in peer->cancels */
    finish(call, result);
}

/* ---- skein_call and skein_call_all: a fiber that waits for a few calls ---- */

struct call_wait {
    struct skein_fiber *fiber;
    struct call *calls;
    unsigned count;
    unsigned pending_count;
    int reason; /* why the calls were cancelled, or 0 if they were not */
};

static void
one_done(struct call *call)
{
    struct call_wait *wait = call->owner;
    skein_assert(wait->pending_count > 0);
    if (--wait->pending_count == 0)
        fiber_ready(wait->fiber, 0);
}

static void
interrupted(struct skein_fiber *fiber, int reason)
{
    struct call_wait *wait = fiber->interrupt_arg;
    if (wait->reason != 0)
        return;
    wait->reason = reason;
    /* Cancelling the last call may make the fiber ready. `wait` stays valid, because the fiber runs
     * only later.
     */
    for (unsigned i = 0; i < wait->count; i++)
        call_cancel(&wait->calls[i]);
}

/*
 * Starts the calls, and parks until all are done. The result of a cancelled call tells whether a
 * deadline or a cancellation ended it.
 */
static void
wait_for(struct shard_port *port, struct call *calls, unsigned count, uint64_t deadline_ns)
{
    struct call_wait wait = {
        .fiber = skein_fiber_self(), .calls = calls, .count = count, .pending_count = count};
    for (unsigned i = 0; i < count; i++) {
        calls[i].done = one_done;
        calls[i].owner = &wait;
        call_start(port, &calls[i]);
    }
    int rc = fiber_park(deadline_ns, interrupted, &wait);
    skein_assert(rc == 0);
    for (unsigned i = 0; i < count && wait.reason != 0; i++)
        if (calls[i].result == -SKEIN_ECANCELED)
            calls[i].result = wait.reason;
}

/*
 * Wraps a call that is made for a request, to bring its failure record (core/failure.h) back to the
 * caller's shard.
 */
struct tracked_call {
    int64_t (*fn)(void *arg);
    void *arg;
    struct failure failure;
    char rejection[REJECTION_BYTES];
};

static int64_t
run_tracked(void *arg)
{
    struct tracked_call *tracked = arg;
    if (!failure_is_tracked())
        failure_resume(&failures_empty);
    int64_t result = tracked->fn(tracked->arg);
    const struct failure *failure = result < 0 ? failure_find((int)result) : NULL;
    if (failure)
        tracked->failure = *failure;
    const char *rejection = rejection_find();
    if (rejection)
        memcpy(tracked->rejection, rejection, REJECTION_BYTES);
    return result;
}

static void
run_calls(struct shard_port *port, struct call *calls, unsigned count, uint64_t deadline_ns)
{
    if (!fiber_self()->failures) {
        wait_for(port, calls, count, deadline_ns);
        return;
    }
    struct tracked_call *tracked = mem_alloc(count * sizeof(*tracked));
    for (unsigned i = 0; i < count; i++) {
        tracked[i] = (struct tracked_call){.fn = calls[i].fn, .arg = calls[i].arg};
        calls[i].fn = run_tracked;
        calls[i].arg = &tracked[i];
    }
    wait_for(port, calls, count, deadline_ns);
    for (unsigned i = 0; i < count; i++) {
        const struct failure *failure = &tracked[i].failure;
        if (failure->code < 0)
            failure_record((int)calls[i].result, failure->flags, "%s", failure->cause);
        if (tracked[i].rejection[0])
            rejection_note(tracked[i].rejection);
    }
    mem_free(tracked);
}

static inline int64_t
call_one(struct call *call, uint64_t deadline_ns)
{
    struct shard_port *port = port_current();
    if (!port)
        owner_needs_runtime();
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    run_calls(port, call, 1, deadline_ns);
    return call->result;
}

int64_t
skein_call(unsigned shard, int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns)
{
    return call_one(&(struct call){.fn = fn, .arg = arg, .shard = shard}, deadline_ns);
}

int64_t
call_own(unsigned shard, int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns)
{
    return call_one(&(struct call){.fn = fn, .arg = arg, .shard = shard, .is_own = true},
                    deadline_ns);
}

#define OWN_TURN_NS (5 * MS_NS)

/* A backlog may wait at its callers, behind a full mailbox, so this counts the calls' fibers. */
static bool
is_crowded(const struct shard_port *port)
{
    for (const struct call_backlog *backlog = &port->backlog; backlog; backlog = backlog->next)
        if (backlog->ready_count > port->group->call_count_max / 4)
            return true;
    return false;
}

void
call_yield_own(uint64_t *turn_end_ns)
{
    const struct shard_port *port = port_current();
    /* Virtual time stands still while a fiber runs, so its turn would never end. */
    if (port && is_crowded(port) && !port->shard->backend->ops->virtual_time) {
        if (*turn_end_ns == 0)
            *turn_end_ns = skein_deadline_in(OWN_TURN_NS);
        if (skein_now_ns() < *turn_end_ns)
            return;
    }
    skein_yield();
    *turn_end_ns = 0;
}

enum callees { ALL_SHARDS, OTHER_SHARDS, ALL_SHARDS_FOR_LIBRARY };

static int
call_each(enum callees callees, int64_t (*fn)(void *arg), void *arg, int64_t *out_results,
          uint64_t deadline_ns)
{
    struct shard_port *port = port_current();
    if (!port)
        owner_needs_runtime();
    if (skein_cancelled()) {
        for (unsigned i = 0; out_results && i < port->group->count; i++)
            out_results[i] = callees == OTHER_SHARDS && i == port->index ? 0 : -SKEIN_ECANCELED;
        return -SKEIN_ECANCELED;
    }
    struct call *calls = mem_alloc(port->group->count * sizeof(calls[0]));
    unsigned count = 0;
    for (unsigned i = 0; i < port->group->count; i++)
        if (callees != OTHER_SHARDS || i != port->index)
            calls[count++] = (struct call){
                .fn = fn, .arg = arg, .shard = i, .is_own = callees == ALL_SHARDS_FOR_LIBRARY};
    int64_t rc = 0;
    if (count > 0)
        run_calls(port, calls, count, deadline_ns);
    else
        skein_yield(); /* a loop of such calls must not hold up the only shard */
    if (out_results)
        out_results[port->index] = 0;
    for (unsigned i = count; i-- > 0;) {
        if (out_results)
            out_results[calls[i].shard] = calls[i].result;
        if (calls[i].result < 0)
            rc = calls[i].result;
    }
    mem_free(calls);
    /* Truncating could turn a failure into a success. */
    return rc < INT_MIN ? INT_MIN : (int)rc;
}

int
skein_call_all(int64_t (*fn)(void *arg), void *arg, int64_t *out_results, uint64_t deadline_ns)
{
    return call_each(ALL_SHARDS, fn, arg, out_results, deadline_ns);
}

int
call_own_all(int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns)
{
    return call_each(ALL_SHARDS_FOR_LIBRARY, fn, arg, NULL, deadline_ns);
}

int
skein_map_reduce(int64_t (*map)(void *arg), void *arg,
                 int64_t (*reduce)(int64_t so_far, int64_t result), int64_t initial,
                 int64_t *out_value, uint64_t deadline_ns)
{
    unsigned count = skein_shard_count();
    int64_t *results = mem_alloc(count * sizeof(results[0]));
    int rc = skein_call_all(map, arg, results, deadline_ns);
    int64_t value = initial;
    for (unsigned i = 0; i < count && rc == 0; i++)
        value = CALLBACK(reduce(value, results[i]));
    mem_free(results);
    if (rc == 0)
        *out_value = value;
    return rc;
}

int
skein_call_others(int64_t (*fn)(void *arg), void *arg, int64_t *out_results, uint64_t deadline_ns)
{
    return call_each(OTHER_SHARDS, fn, arg, out_results, deadline_ns);
}
