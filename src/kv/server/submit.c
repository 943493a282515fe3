/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/submit.h"

#include <errno.h>

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/group/long_read.h"
#include "replica/session/sessions.h"
#include "skein/call.h"
#include "skein/shard.h"

#define STACK_CALL_COUNT 4u

/* ---- without a map ---- */

static void
call_group(struct kv_face *face, struct kv_call *outer, uint64_t deadline_ns)
{
    struct replica_call *call = &outer->call;
    struct replica *replica = call->replica = kv_face_group(face, outer->part.id);
    struct kv_long_reads *reads = face->options.long_reads;
    if (call->session && call->sequence == SESSIONS_OPEN)
        replica_submit_any(call, 1, deadline_ns);
    else if (call->session)
        call->status = replica_submit_once(replica, call->session, call->sequence, call->command,
                                           deadline_ns, &call->reply);
    else if (call->kind == REPLICA_WRITE)
        call->status =
            replica_submit(replica, REPLICA_WRITE, call->command, deadline_ns, &call->reply);
    else if (reads && reads->is_long(call))
        reads->read(reads, call, deadline_ns);
    else
        call->status = replica_read(replica, call->level, call->stale_ns, call->command,
                                    deadline_ns, &call->reply);
}

static void
call_groups(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    if (count == 1) {
        call_group(face, calls, deadline_ns);
        return;
    }
    struct replica_call on_stack[STACK_CALL_COUNT];
    struct replica_call *inner =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*inner));
    uint32_t inner_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!calls[i].is_pending)
            continue;
        calls[i].call.replica = kv_face_group(face, calls[i].part.id);
        inner[inner_count++] = calls[i].call;
    }
    replica_submit_any(inner, inner_count, deadline_ns);
    for (uint32_t i = 0, at = 0; i < count && at < inner_count; i++)
        if (calls[i].is_pending)
            calls[i].call = inner[at++];
    if (inner != on_stack)
        mem_free(inner);
}

/* The calling shard is suspended meanwhile and holds no other reference to the commands or the
 * replies, so their counts need not be atomic. */
struct hop {
    struct kv_face *home;
    struct kv_call *calls;
    uint32_t count;
    uint64_t deadline_ns;
    struct trace_stages *stages;
    const struct skein_trace_context *trace;
};

static int64_t
arrive(void *arg)
{
    const struct hop *hop = arg;
    struct skein_span span = {0};
    if (hop->trace)
        skein_span_begin(&span, "shard 0", SKEIN_SPAN_INTERNAL, hop->trace);
    trace_watch_stages(hop->stages);
    call_groups(hop->home, hop->calls, hop->count, hop->deadline_ns);
    trace_watch_stages(NULL);
    skein_span_end(&span, 0);
    return 0;
}

static void
fail_pending(struct kv_call *calls, uint32_t count, int status)
{
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].is_pending)
            calls[i].call.status = status;
}

static void
call_home(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct hop hop = {face->home,
                      calls,
                      count,
                      deadline_ns,
                      trace_watched_stages(),
                      trace_may_be_on() ? skein_trace_current() : NULL};
    skein_hurry(true);
    int64_t rc = skein_call(0, arrive, &hop, SKEIN_NEVER);
    skein_hurry(false);
    if (rc < 0)
        fail_pending(calls, count, rc == -SKEIN_ECANCELED ? -SKEIN_ECANCELED : -SKEIN_EBUSY);
}

/* ---- with a map ---- */

static void
call_partitions(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct partition_call on_stack[STACK_CALL_COUNT];
    struct partition_call *inner =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*inner));
    uint32_t inner_count = 0;
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].is_pending)
            inner[inner_count++] =
                (struct partition_call){PARTITION_SUBMIT, calls[i].part.id, 0, calls[i].call};
    partition_call_all(face->partitions, inner, inner_count, deadline_ns);
    for (uint32_t i = 0, at = 0; i < count && at < inner_count; i++)
        if (calls[i].is_pending)
            calls[i].call = inner[at++].call;
    if (inner != on_stack)
        mem_free(inner);
}

/* ---- rounds ---- */

static void
dispatch(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    if (face->layout->epoch)
        call_partitions(face, calls, count, deadline_ns);
    else if (face->group_count)
        call_groups(face, calls, count, deadline_ns);
    else if (face->options.is_member)
        call_home(face, calls, count, deadline_ns);
    else /* a data node before its first map */
        fail_pending(calls, count, -SKEIN_EMOVED);
}

/* A leader cannot send a follower a reply of more than one message. The follower can answer the
 * read itself, and it stays linearizable. */
static void
repeat_long_reads(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    for (struct kv_call *one = calls; one < calls + count; one++) {
        if (!one->is_pending || one->call.status != -SKEIN_ETOOBIG ||
            one->call.kind != REPLICA_READ || one->call.level >= REPLICA_FOLLOWER)
            continue;
        one->call.level = REPLICA_FOLLOWER;
        dispatch(face, one, 1, deadline_ns);
    }
}

static void
finish(struct kv_call *call, int status)
{
    bool is_certain = status == 0 || status == -SKEIN_EREPEATED || status == -SKEIN_ECANCELED;
    call->call.status = call->is_doubtful && !is_certain ? -SKEIN_EUNKNOWN : status;
    call->is_pending = false;
}

/* **Returns** 0 if there is a call to make, -EINPROGRESS if they must wait, or -SKEIN_ENOTFOUND. */
static int
route(const struct kv_layout *layout, struct kv_call *calls, uint32_t count)
{
    int rc = -SKEIN_ENOTFOUND;
    for (struct kv_call *call = calls; call < calls + count; call++) {
        const struct kv_part *part = call->is_pending ? kv_layout_find(layout, call->slots) : NULL;
        if (!part) {
            if (call->is_pending)
                finish(call, -SKEIN_EMOVED);
            continue;
        }
        call->part = *part;
        call->call.generation = part->generation;
        if (rc != -EINPROGRESS)
            rc = call->awaits_pruning && part->pruning ? -EINPROGRESS : 0;
    }
    return rc;
}

/* **Returns** whether any call is to be made again. */
static bool
judge(const struct kv_face *face, struct kv_call *calls, uint32_t count)
{
    bool again = false;
    for (struct kv_call *call = calls; call < calls + count; call++) {
        int status = call->call.status;
        if (!call->is_pending)
            continue;
        /* A write in a session reports a refusal after an attempt in doubt as unknown. */
        bool in_doubt = status == -SKEIN_EUNKNOWN && call->call.session;
        if (face->partitions && (status == -SKEIN_EMOVED || in_doubt))
            call->is_doubtful |= in_doubt;
        else
            finish(call, status);
        again |= call->is_pending;
    }
    return again;
}

void
kv_submit_all(struct kv_face *face, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    int rc = 0;
    for (uint32_t i = 0; i < count; i++) {
        calls[i].is_pending = true;
        calls[i].is_doubtful = false;
        calls[i].call.reply = (struct bytes){0};
    }
    while (rc == 0) {
        uint32_t epoch = face->layout->epoch;
        int routed = route(face->layout, calls, count);
        if (routed == 0) {
            dispatch(face, calls, count, deadline_ns);
            repeat_long_reads(face, calls, count, deadline_ns);
        }
        if (routed != -EINPROGRESS && !judge(face, calls, count))
            return;
        rc = partition_await_map(face->partitions, epoch, deadline_ns);
        if (rc == -SKEIN_ENOLEADER && routed == -EINPROGRESS)
            rc = routed;
    }
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].is_pending)
            finish(&calls[i], rc);
}

int
kv_submit(struct kv_face *face, struct kv_slots slots, struct replica_call *call,
          uint64_t deadline_ns)
{
    struct kv_call outer = {.slots = slots, .call = *call};
    kv_submit_all(face, &outer, 1, deadline_ns);
    call->reply = outer.call.reply;
    return call->status = outer.call.status;
}

int
kv_submit_session(struct kv_face *face, struct kv_slots slots, uint64_t ttl_ms,
                  uint64_t deadline_ns, uint64_t *out_session)
{
    uint8_t ttl[8] = {0};
    struct replica_call call = {.kind = REPLICA_WRITE,
                                .sequence = SESSIONS_OPEN,
                                .command = bytes_borrow(ttl, sizeof(ttl))};
    wire_store(ttl, ttl_ms, sizeof(ttl));
    while (call.session == 0)
        skein_entropy(&call.session, sizeof(call.session));
    *out_session = call.session;
    int rc = kv_submit(face, slots, &call, deadline_ns);
    bytes_unref(&call.reply);
    return rc;
}
