/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calling side: when a request is sent, when it is sent again, and how long its reply is
 * awaited. A call has one id, and a target for each of its nodes.
 *
 *   UNSENT --there is a connection--> SENT --a reply, or the caller gives up--> ENDED
 *      ^-- only if it is idempotent: --+
 *        a connection has broken
 *
 * A target takes the first reply from its node, whichever copy of the request that answers.
 */
#include <errno.h>

#include "base/amount.h"
#include "base/mem.h"
#include "core/backoff.h"
#include "core/smp/call.h"
#include "peer/call/internal.h"
#include "peer/durations.h"
#include "peer/liveness/peer_path.h"
#include "peer/liveness/peer_table.h"
#include "skein/call.h"
#include "skein/error.h"

/* The pauses between the attempts to send a request. They notice a new connection on a LAN about as
 * soon as it is up, and any other before the next could be dialled. */
#define PAUSE_NS_MIN (PEER_NEAR_ROUND_TRIP_NS / 5)
#define PAUSE_NS_MAX PEER_BACKOFF_NS_MIN

enum target_state { TARGET_UNSENT, TARGET_SENT, TARGET_ENDED };

struct target {
    struct peer_reply *reply;
    enum target_state state;
    /* The node has been awaited since this time. While it is excused, the time moves forward. */
    uint64_t since_ns;
    uint64_t send_ns; /* the time of the next attempt, while it is TARGET_UNSENT */
    struct backoff backoff;
    bool may_be_lost; /* a connection has broken since the request was sent */
};

struct caller {
    struct pending_call pending;
    struct peer_calls *calls;
    const struct peer_call *call;
    struct target *targets;
    uint32_t count, open_count;
};

static bool
is_idempotent(const struct caller *caller)
{
    return call_delivery(caller->call->service) == PEER_IDEMPOTENT;
}

static void
end_target(struct caller *caller, struct target *target, int status)
{
    skein_assert(target->state != TARGET_ENDED && caller->open_count > 0);
    target->state = TARGET_ENDED;
    target->reply->status = status;
    caller->open_count--;
}

static void
give_up(struct caller *caller, struct target *target)
{
    bool has_not_run = target->state == TARGET_UNSENT && !is_idempotent(caller);
    end_target(caller, target, has_not_run ? -ENOTCONN : -SKEIN_ETIMEDOUT);
}

/* ---- sending ---- */

static void
try_to_send(struct caller *caller, struct target *target, uint64_t now_ns)
{
    const struct peer_call *call = caller->call;
    skein_assert(target->state == TARGET_UNSENT);
    int rc = call_send(caller->calls, target->reply->node, call->service, caller->pending.id,
                       call->body, amount_less(call->deadline_ns, now_ns));
    target->send_ns = now_ns + backoff_next(&target->backoff);
    if (target->state == TARGET_ENDED) /* this node itself has refused the request */
        return;
    if (rc == 0) {
        target->state = TARGET_SENT;
        target->may_be_lost = false;
        if (call->hold_ns)
            target->since_ns = now_ns + call->hold_ns;
    } else if (rc == -SKEIN_ETOOBIG || rc == -SKEIN_EPROTO) {
        end_target(caller, target, rc);
    }
}

/* ---- waiting for a request that is sent at most once ---- */

/* Gathers evidence on whether an overdue node answers at all. **Returns** when to do so again. */
static uint64_t
probe(const struct peer_path *path, const struct target *target, uint64_t now_ns)
{
    if (now_ns >= target->since_ns + path->tick_ns || path->evidence->asked_ns != 0)
        peer_path_probe(path, now_ns);
    return amount_min(now_ns + path->tick_ns,
                      peer_table_await(path->table, path->node, target->since_ns));
}

/* Whether waiting any longer is useless, whatever the call's patience. */
static bool
is_hopeless(const struct caller *caller, const struct target *target, const struct peer_path *path)
{
    const struct peer_call *call = caller->call;
    if (call->is_hasty && peer_table_is_silent(path->table, path->node))
        return true;
    if (target->state == TARGET_UNSENT)
        return call->is_awaited && !call->is_awaited(call->arg, path->node);
    /* If the connection is up again, the node may still reply on the new one. */
    return target->may_be_lost &&
           call_way_to(caller->calls, path->node, call->service) == PEER_WAY_NONE;
}

static uint64_t
watch(struct caller *caller, struct target *target, const struct peer_path *path, uint64_t now_ns)
{
    const struct peer_call *call = caller->call;
    if (target->state == TARGET_SENT && now_ns < target->since_ns) {
        if (target->may_be_lost)
            give_up(caller, target);
        return target->since_ns;
    }
    uint64_t look_ns = probe(path, target, now_ns);
    if (target->state == TARGET_SENT && !target->may_be_lost && call->is_awaited &&
        call->is_awaited(call->arg, path->node)) {
        target->since_ns = amount_max(target->since_ns, now_ns - path->tick_ns);
        return look_ns;
    }
    uint64_t patience_ns = timeout_for(call->patience, path->election_ticks * path->tick_ns,
                                       peer_table_round_trip_ns(path->table, path->node));
    /* Include the time that earlier calls and requests have already waited for this node. */
    uint64_t waited_ns =
        amount_max(now_ns - target->since_ns, peer_path_unanswered_ns(path, now_ns));
    if (waited_ns >= patience_ns || is_hopeless(caller, target, path)) {
        give_up(caller, target);
        return SKEIN_NEVER;
    }
    return amount_min(look_ns, now_ns + patience_ns - waited_ns);
}

/* ---- the caller's fiber ---- */

/* Does what is due for @target. **Returns** when more will be due. */
static uint64_t
step(struct caller *caller, struct target *target, uint64_t now_ns)
{
    if (target->state == TARGET_UNSENT && now_ns >= target->send_ns)
        try_to_send(caller, target, now_ns);
    if (target->state == TARGET_ENDED)
        return SKEIN_NEVER;
    const uint32_t node = target->reply->node;
    uint64_t due_ns = SKEIN_NEVER;
    struct peer_path path;
    /* An idempotent call waits until its deadline, and this node needs no watching. */
    if (!is_idempotent(caller) && node != caller->calls->shard->node->number) {
        if (call_path_to(caller->calls, node, caller->call->service, &path))
            due_ns = watch(caller, target, &path, now_ns);
        else
            give_up(caller, target); /* the node is unknown here, or this node is stopping */
    }
    return target->state == TARGET_UNSENT ? amount_min(due_ns, target->send_ns) : due_ns;
}

/* **Returns** 0 once every target has ended, or why the call must end before. */
static int
run(struct caller *caller)
{
    const uint64_t deadline_ns = amount_min(caller->call->deadline_ns, skein_deadline_ns());
    if (caller->call->body.count > call_bytes_max(caller->call->service))
        return -SKEIN_ETOOBIG;
    int rc = skein_cancelled() ? -SKEIN_ECANCELED : 0;
    while (caller->open_count > 0 && rc != -SKEIN_ECANCELED) {
        uint64_t now_ns = skein_now_ns(), wake_ns = deadline_ns;
        if (now_ns >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
        for (uint32_t i = 0; i < caller->count; i++)
            wake_ns = amount_min(wake_ns, step(caller, &caller->targets[i], now_ns));
        if (caller->open_count > 0)
            rc = skein_wait(&caller->pending.answered, wake_ns);
    }
    return caller->open_count > 0 ? rc : 0;
}

/* ---- what arrives ---- */

static struct target *
find_open_target(struct caller *caller, uint32_t node)
{
    for (struct target *target = caller->targets; target < caller->targets + caller->count;
         target++)
        if (target->reply->node == node && target->state != TARGET_ENDED)
            return target;
    return NULL;
}

void
call_take_reply(struct peer_calls *calls, uint32_t from, enum peer_service service, uint64_t id,
                int status, struct bytes body)
{
    /* Even a late reply shows that the node is worth waiting for again. */
    struct peer_path path;
    if (from != calls->shard->node->number && call_path_to(calls, from, service, &path))
        peer_path_on_answer(&path, false, skein_now_ns());
    struct pending_call *pending = pending_find(&calls->pending, id);
    if (!pending)
        return;
    struct caller *caller = BASE_CONTAINER_OF(pending, struct caller, pending);
    const struct peer_call *call = caller->call;
    struct target *target = find_open_target(caller, from);
    if (!target)
        return;
    if (status == 0 && body.count > call_bytes_max(call->service))
        status = -SKEIN_ETOOBIG;
    if (status == 0 && call->on_reply)
        call->on_reply(call->arg, body);
    else if (status == 0 && !call_copy(body, &target->reply->body))
        status = -SKEIN_EUNKNOWN;
    end_target(caller, target, status);
    pending_wake(pending);
}

static void
note_loss(struct pending_call *pending, void *node)
{
    struct caller *caller = BASE_CONTAINER_OF(pending, struct caller, pending);
    struct target *target = find_open_target(caller, *(uint32_t *)node);
    if (!target || target->state != TARGET_SENT)
        return;
    target->may_be_lost = true;
    if (is_idempotent(caller))
        target->state = TARGET_UNSENT;
    pending_wake(pending);
}

void
call_take_loss(struct peer_listener *listener, uint32_t node)
{
    struct peer_calls *calls = BASE_CONTAINER_OF(listener, struct peer_calls, listener);
    pending_visit(&calls->pending, note_loss, &node);
}

/* ---- the interface ---- */

struct errand {
    struct peer_node *self;
    const struct peer_call *call;
    struct peer_replies replies;
};

/* Runs on the shard of the node's link. */
static int64_t
call_here(void *arg)
{
    const struct errand *errand = arg;
    const uint32_t count = errand->replies.count;
    struct caller caller = {.calls = errand->self->calls,
                            .call = errand->call,
                            .targets = mem_alloc(count * sizeof *caller.targets),
                            .count = count,
                            .open_count = count};
    for (uint32_t i = 0; i < count; i++)
        caller.targets[i] = (struct target){.reply = &errand->replies.list[i],
                                            .since_ns = skein_now_ns(),
                                            .backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX)};
    pending_add(&caller.calls->pending, &caller.pending);
    int rc = run(&caller);
    pending_end(&caller.pending);
    for (struct target *target = caller.targets; target < caller.targets + count; target++) {
        if (target->state == TARGET_ENDED)
            continue;
        if (rc == -SKEIN_ETIMEDOUT)
            give_up(&caller, target);
        else
            end_target(&caller, target, rc);
    }
    skein_assert(caller.open_count == 0);
    mem_free(caller.targets);
    return 0;
}

static void
call_from_any_shard(struct errand *errand)
{
    const struct peer_call *call = errand->call;
    const unsigned home = errand->self->home;
    skein_assert(call_delivery(call->service) != PEER_ONE_WAY);
    /* Only patience ends a call that has no deadline, and the detector's own kinds are too short.
     */
    skein_assert(call_delivery(call->service) == PEER_IDEMPOTENT ||
                 call->patience >= TIMEOUT_EXCHANGE);
    int64_t rc = skein_shard_index() == home ? call_here(errand)
                                             : call_own(home, call_here, errand, SKEIN_NEVER);
    for (uint32_t i = 0; rc < 0 && i < errand->replies.count; i++)
        errand->replies.list[i].status = rc == -SKEIN_ECANCELED ? -SKEIN_ECANCELED : -SKEIN_EBUSY;
}

struct peer_replies
peer_call_all(struct peer_node *self, const uint32_t *nodes, uint32_t count,
              const struct peer_call *call)
{
    if (count == 0)
        return (struct peer_replies){0};
    struct errand errand = {self, call, {mem_alloc(count * sizeof(struct peer_reply)), count}};
    for (uint32_t i = 0; i < count; i++)
        errand.replies.list[i] = (struct peer_reply){.node = nodes[i]};
    call_from_any_shard(&errand);
    return errand.replies;
}

struct peer_reply
peer_call(struct peer_node *self, uint32_t node, const struct peer_call *call)
{
    struct peer_reply reply = {.node = node};
    call_from_any_shard(&(struct errand){self, call, {&reply, 1}});
    return reply;
}

const struct peer_reply *
peer_replies_find(const struct peer_replies *replies, uint32_t node)
{
    for (uint32_t i = 0; i < replies->count; i++)
        if (replies->list[i].node == node)
            return &replies->list[i];
    return NULL;
}

void
peer_replies_deinit(struct peer_replies *replies)
{
    for (uint32_t i = 0; i < replies->count; i++)
        bytes_unref(&replies->list[i].body);
    mem_free(replies->list);
    *replies = (struct peer_replies){0};
}
