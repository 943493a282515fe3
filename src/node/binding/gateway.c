/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A call goes from `incoming`, which any thread fills, through `ready` to a worker fiber. One
 * that needs no fiber goes straight to `running`. A commit ends hundreds of those, and handed over
 * one by one, each would wake the caller's thread anew. So their results are held until some dozens
 * are there, or the driver yields.
 *
 * Invariants:
 * - A call that was accepted is in exactly one of the three lists until its `done` is called.
 * - While a result is held, a worker is on its way to release it.
 * - At most one post is on its way, so a burst of calls wakes the shard once.
 * - No thread posts after gateway_close has returned, because the runtime may then end.
 */
#include "node/binding/gateway.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/usage.h"
#include "core/fiber/fiber.h"
#include "skein/fiber.h"

#define PENDING_BYTES_MAX ((size_t)64 << 20)
#define CALL_OVERHEAD_BYTES 256u
#define WORKER_COUNT_MAX 16384u
/* Calls that wait for a change must leave workers for those that make one. */
#define WAIT_COUNT_MAX (WORKER_COUNT_MAX * 3 / 4)
#define IDLE_COUNT_MAX 1024u
#define SCRATCH_BYTES_MAX 4096u
/* About 64 small results. The caller's thread works on them while the next are applied. */
#define HELD_BYTES_MAX 3072u

struct gateway {
    pthread_mutex_t lock; /* for the fields up to the empty line */
    struct skein_list incoming;
    struct skein_runtime *runtime;
    size_t accepted_bytes; /* of all calls so far */
    size_t known_done_bytes;
    bool is_open, is_posted, is_finished;

    _Atomic unsigned poster_count; /* threads between the lock and the end of their post */
    char apart[MEM_LINE_BYTES];    /* the shard writes what follows for every call */
    _Atomic size_t done_bytes;

    const struct gateway_ops *ops; /* NULL while it is closed */
    void *owner;
    struct skein_list ready, running;
    struct skein_scope workers;
    struct skein_waitq idle;
    uint32_t idle_count, wait_count, started_count;
    struct wire_writer scratch; /* for `start` */
    struct wire_writer held;    /* for each result, a struct ending and its reply */
};

static size_t
bytes_of_call(const struct skein_gateway_call *call)
{
    return CALL_OVERHEAD_BYTES + call->request.key_bytes + call->request.command_bytes;
}

/* ---- the end of a call ---- */

struct ending {
    struct skein_gateway_call *call;
    int status;
    struct bytes reply;
};

static void
call_done(void *arg)
{
    const struct ending *ending = arg;
    ending->call->done(ending->call, ending->status, ending->reply.data, ending->reply.count);
}

static void
end_call(struct gateway *gateway, struct skein_gateway_call *call, int status, struct bytes reply)
{
    size_t done_bytes = atomic_load_explicit(&gateway->done_bytes, memory_order_relaxed);
    atomic_store_explicit(&gateway->done_bytes, done_bytes + bytes_of_call(call),
                          memory_order_relaxed);
    list_remove(&call->link);
    deep_stack_call(call_done, &(struct ending){call, status, reply});
    if (gateway->ops && gateway->ops->on_done)
        gateway->ops->on_done(gateway->owner);
}

static struct skein_gateway_call *
first_of(const struct skein_list *calls)
{
    return list_is_empty(calls) ? NULL : LIST_ENTRY(calls->next, struct skein_gateway_call, link);
}

static void
end_all(struct gateway *gateway, const struct skein_list *calls, int status)
{
    for (struct skein_gateway_call *call; (call = first_of(calls));)
        end_call(gateway, call, status, (struct bytes){0});
}

static void
end_held_calls(void *arg)
{
    struct gateway *gateway = arg;
    for (size_t at = 0; at < gateway->held.count;) {
        struct ending ending;
        memcpy(&ending, gateway->held.data + at, sizeof ending);
        at += sizeof ending;
        end_call(gateway, ending.call, ending.status,
                 bytes_borrow(gateway->held.data + at, ending.reply.count));
        at += ending.reply.count;
    }
    gateway->held.count = 0;
}

static void
release_held(struct gateway *gateway)
{
    if (gateway->held.count > 0)
        deep_stack_call(end_held_calls, gateway);
}

/* ---- workers ---- */

static void
carry_out(struct gateway *gateway, struct skein_gateway_call *call, struct wire_writer *scratch)
{
    bool waits = call->kind == SKEIN_GATEWAY_WAIT || call->kind == SKEIN_GATEWAY_WATCH ||
                 call->kind == SKEIN_GATEWAY_VIEW || call->kind == SKEIN_GATEWAY_EVENTS ||
                 call->kind == SKEIN_GATEWAY_FEED || call->kind == SKEIN_GATEWAY_FEED_WAIT ||
                 call->kind == SKEIN_GATEWAY_ATTEMPT_TAKE;
    struct bytes reply = {0};
    int status = -SKEIN_EBUSY;
    list_remove(&call->link);
    list_push_back(&gateway->running, &call->link);
    if (!waits || gateway->wait_count < WAIT_COUNT_MAX) {
        gateway->wait_count += waits;
        scratch->count = 0;
        status = gateway->ops->execute(gateway->owner, call, scratch, &reply);
        gateway->wait_count -= waits;
    }
    end_call(gateway, call, status, reply);
    bytes_unref(&reply);
    if (scratch->capacity > SCRATCH_BYTES_MAX)
        wire_writer_deinit(scratch);
}

static void
work(void *arg)
{
    struct gateway *gateway = arg;
    struct wire_writer scratch = {0};
    for (;;) {
        release_held(gateway);
        struct skein_gateway_call *call = first_of(&gateway->ready);
        if (call) {
            carry_out(gateway, call, &scratch);
            continue;
        }
        if (gateway->idle_count >= IDLE_COUNT_MAX)
            break;
        gateway->idle_count++;
        if (skein_wait(&gateway->idle, SKEIN_NEVER) < 0)
            break;
    }
    wire_writer_deinit(&scratch);
}

/* **Returns** whether a worker is on its way. */
static bool
find_worker(struct gateway *gateway)
{
    if (gateway->idle_count > 0) {
        gateway->idle_count--;
        skein_wake_one(&gateway->idle);
        return true;
    }
    return gateway->workers.live_count < WORKER_COUNT_MAX &&
           skein_spawn(&gateway->workers, "gateway", work, gateway, SKEIN_STACK_SMALL) >= 0;
}

/* A call that gets no worker waits until one has ended its own. */
static void
give_to_worker(struct gateway *gateway, struct skein_gateway_call *call)
{
    list_remove(&call->link);
    list_push_back(&gateway->ready, &call->link);
    if (!find_worker(gateway) && gateway->workers.live_count == 0)
        end_call(gateway, call, -SKEIN_EBUSY, (struct bytes){0});
}

static void
begin_call(struct gateway *gateway, struct skein_gateway_call *call)
{
    call->gateway = gateway;
    gateway->scratch.count = 0;
    if (!gateway->ops->start || !gateway->ops->start(gateway->owner, call, &gateway->scratch)) {
        give_to_worker(gateway, call);
        return;
    }
    gateway->started_count++;
    list_remove(&call->link);
    list_push_back(&gateway->running, &call->link);
}

static void
hold_or_end(struct gateway *gateway, struct skein_gateway_call *call, int status,
            struct bytes reply)
{
    const struct ending ending = {call, status, reply};
    if (!gateway->is_open || reply.count > HELD_BYTES_MAX ||
        (gateway->held.count == 0 && !find_worker(gateway))) {
        end_call(gateway, call, status, reply);
        return;
    }
    wire_put_raw(&gateway->held, &ending, sizeof ending);
    wire_put_raw(&gateway->held, reply.data, reply.count);
    if (gateway->held.count >= HELD_BYTES_MAX)
        release_held(gateway);
}

void *
gateway_owner_of(const struct skein_gateway_call *call)
{
    return ((const struct gateway *)call->gateway)->owner;
}

/* Only this shard changes is_open, so it may read that without the lock. */
void
gateway_end_started(struct skein_gateway_call *call, int status, struct bytes reply)
{
    struct gateway *gateway = call->gateway;
    skein_assert(gateway->started_count > 0);
    gateway->started_count--;
    if (status != -SKEIN_EMOVED)
        hold_or_end(gateway, call, status, reply);
    else if (gateway->is_open)
        give_to_worker(gateway, call);
    else
        end_call(gateway, call, -SKEIN_ECLOSED, (struct bytes){0});
}

static void
move_all(struct skein_list *from, struct skein_list *to)
{
    list_init(to);
    if (list_is_empty(from))
        return;
    *to = *from;
    to->next->prev = to->prev->next = to;
    list_init(from);
}

void
gateway_dispatch(struct gateway *gateway)
{
    struct skein_list taken;
    pthread_mutex_lock(&gateway->lock);
    move_all(&gateway->incoming, &taken);
    gateway->is_posted = false;
    bool is_open = gateway->is_open, is_finished = gateway->is_finished;
    pthread_mutex_unlock(&gateway->lock);
    if (!is_open)
        return;
    uint64_t timeout_ns = 0, deadline_ns = 0; /* the clock is read once for a burst */
    for (struct skein_gateway_call *call; (call = first_of(&taken));) {
        if (deadline_ns == 0 || call->timeout_ns != timeout_ns) {
            timeout_ns = call->timeout_ns;
            deadline_ns = gateway->ops->deadline_ns(gateway->owner, timeout_ns);
        }
        call->deadline_ns = deadline_ns;
        begin_call(gateway, call);
    }
    if (is_finished && gateway->ops->on_finish)
        gateway->ops->on_finish(gateway->owner);
}

/* ---- any thread ---- */

static void
on_post(void *gateway)
{
    gateway_dispatch(gateway);
}

/* The post comes after the unlock, so that the shard does not wake up to a held lock. */
static void
unlock_and_post(struct gateway *gateway)
{
    struct skein_runtime *runtime =
        gateway->is_open && !gateway->is_posted ? gateway->runtime : NULL;
    if (runtime) {
        gateway->is_posted = true;
        atomic_fetch_add(&gateway->poster_count, 1);
    }
    pthread_mutex_unlock(&gateway->lock);
    if (!runtime)
        return;
    while (skein_thread_post(runtime, 0, on_post, gateway) == -SKEIN_EAGAIN)
        sched_yield();
    atomic_fetch_sub(&gateway->poster_count, 1);
}

/* A single call may be of any size, so that the node is the one to refuse it as too large. */
static bool
has_room(struct gateway *gateway, size_t bytes)
{
    if (gateway->accepted_bytes - gateway->known_done_bytes + bytes <= PENDING_BYTES_MAX)
        return true;
    gateway->known_done_bytes = atomic_load_explicit(&gateway->done_bytes, memory_order_relaxed);
    size_t pending_bytes = gateway->accepted_bytes - gateway->known_done_bytes;
    return pending_bytes == 0 || pending_bytes + bytes <= PENDING_BYTES_MAX;
}

int
skein_gateway_submit(const struct skein_gateway *handle, struct skein_gateway_call *call)
{
    USAGE_INITIALIZED(handle, internal, "skein_gateway_init");
    USAGE_REQUIRE(call && call->done, "the call or its `done` is NULL; both are required");
    struct gateway *gateway = handle->internal;
    int rc = 0;
    pthread_mutex_lock(&gateway->lock);
    if (!gateway->is_open)
        rc = -SKEIN_ECLOSED;
    else if (!has_room(gateway, bytes_of_call(call)))
        rc = -SKEIN_EBUSY;
    if (rc < 0) {
        pthread_mutex_unlock(&gateway->lock);
        return rc;
    }
    gateway->accepted_bytes += bytes_of_call(call);
    call->link = (struct skein_list){0};
    list_push_back(&gateway->incoming, &call->link);
    unlock_and_post(gateway);
    return 0;
}

void
skein_gateway_finish(const struct skein_gateway *handle)
{
    USAGE_INITIALIZED(handle, internal, "skein_gateway_init");
    struct gateway *gateway = handle->internal;
    pthread_mutex_lock(&gateway->lock);
    gateway->is_finished = true;
    unlock_and_post(gateway);
}

void
skein_gateway_init(struct skein_gateway *handle)
{
    USAGE_NOT_NULL(handle);
    struct gateway *gateway = mem_zalloc(sizeof *gateway);
    pthread_mutex_init(&gateway->lock, NULL);
    list_init(&gateway->incoming);
    list_init(&gateway->ready);
    list_init(&gateway->running);
    handle->internal = gateway;
}

void
skein_gateway_deinit(struct skein_gateway *handle)
{
    USAGE_NOT_NULL(handle);
    struct gateway *gateway = handle->internal;
    if (!gateway)
        return;
    USAGE_REQUIRE(!gateway->ops, "a node still serves the gateway; wait until it has stopped");
    pthread_mutex_destroy(&gateway->lock);
    mem_free(gateway);
    handle->internal = NULL;
}

/* ---- opening and closing ---- */

struct gateway *
gateway_open(const struct skein_gateway *handle, struct skein_runtime *runtime,
             const struct gateway_ops *ops, void *owner)
{
    struct gateway *gateway = handle->internal;
    skein_assert(!gateway->ops);
    gateway->ops = ops;
    gateway->owner = owner;
    gateway->idle_count = gateway->wait_count = 0;
    skein_scope_init(&gateway->workers);
    skein_waitq_init(&gateway->idle);
    pthread_mutex_lock(&gateway->lock);
    gateway->runtime = runtime;
    gateway->is_open = true;
    pthread_mutex_unlock(&gateway->lock);
    return gateway;
}

static void
refuse_calls(struct gateway *gateway)
{
    struct skein_list taken;
    pthread_mutex_lock(&gateway->lock);
    gateway->is_open = false;
    move_all(&gateway->incoming, &taken);
    pthread_mutex_unlock(&gateway->lock);
    end_all(gateway, &gateway->ready, -SKEIN_ECLOSED);
    end_all(gateway, &taken, -SKEIN_ECLOSED);
}

void
gateway_close(struct gateway *gateway)
{
    refuse_calls(gateway);
    release_held(gateway);
    if (gateway->started_count > 0)
        gateway->ops->end_started(gateway->owner);
    wire_writer_deinit(&gateway->scratch);
    wire_writer_deinit(&gateway->held);
    skein_scope_cancel(&gateway->workers);
    skein_scope_join(&gateway->workers);
    skein_assert(list_is_empty(&gateway->running));
    while (atomic_load(&gateway->poster_count) > 0)
        sched_yield();
    gateway->ops = NULL;
}

void
gateway_abandon(struct gateway *gateway)
{
    gateway->ops = NULL;
    refuse_calls(gateway);
    end_all(gateway, &gateway->running, -SKEIN_EUNKNOWN);
}
