/* SPDX-License-Identifier: Apache-2.0 */
/* Submits batches to the partitions that own their slots. Each pass routes the pending calls by the
 * current layout, dispatches them, and judges their results. A call whose keys have moved stays
 * pending, and is routed again once there is a newer map. */
#include "kv/server/turn/submit.h"

#include <errno.h>

#include "base/amount.h"
#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/group/long_read.h"
#include "replica/audit.h"
#include "replica/session/sessions.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define STACK_CALL_COUNT 4u

static bool
are_long_reads(const struct kv_long_reads *reads, const struct partition_call *calls,
               uint32_t count)
{
    for (const struct partition_call *one = calls; one < calls + count; one++)
        if (one->call.kind != REPLICA_READ || !one->home || !reads || !reads->is_long(&one->call))
            return false;
    return true;
}

static bool
may_follower_answer(const struct kv_call *one)
{
    return one->call.kind == REPLICA_READ && one->call.level == REPLICA_LINEARIZABLE &&
           !one->call.is_unconfirmed && !one->needs_leader;
}

/* Whether this node leads, and has answered the lone lease read @one at once. */
static bool
reads_in_place(const struct kv_server *server, struct kv_call *one)
{
    const struct kv_long_reads *reads = server->options.long_reads;
    if (one->call.level != REPLICA_LEASE || one->call.kind != REPLICA_READ || !one->part.replica ||
        !reads)
        return false;
    one->call.replica = one->part.replica;
    return reads->read_in_place(&one->call);
}

static void
dispatch(struct kv_server *server, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct partition_call on_stack[STACK_CALL_COUNT];
    struct partition_call *inner =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*inner));
    struct kv_long_reads *reads = server->options.long_reads;
    uint32_t inner_count = 0;
    for (struct kv_call *one = calls; one < calls + count; one++) {
        if (!one->is_pending)
            continue;
        one->call.replica = one->part.replica;
        inner[inner_count] = (struct partition_call){PARTITION_SUBMIT, one->part.id, 0, one->call,
                                                     one->part.replica};
        inner[inner_count++].call.prefers_local = may_follower_answer(one);
    }
    skein_assert(inner_count > 0);
    if (!inner->home && !server->layout->epoch && !server->options.is_member) {
        for (uint32_t i = 0; i < inner_count; i++) /* a data node before its first map */
            inner[i].call.status = -SKEIN_EMOVED;
    } else if (inner_count == count && are_long_reads(reads, inner, count)) {
        /* The time that a long read runs does not count. */
        uint64_t begun_ns = skein_now_ns();
        for (uint32_t i = 0; i < count; i++)
            reads->read(reads, &inner[i].call, deadline_ns + (skein_now_ns() - begun_ns));
    } else {
        partition_call_all(server->partitions, inner, inner_count, deadline_ns);
    }
    for (uint32_t i = 0, at = 0; i < count && at < inner_count; i++) {
        if (calls[i].is_pending) {
            calls[i].call.status = inner[at].call.status;
            calls[i].call.is_doubtful = inner[at].call.is_doubtful;
            calls[i].call.is_suspect = inner[at].call.is_suspect;
            calls[i].call.reply = inner[at++].call.reply;
        }
    }
    if (inner != on_stack)
        mem_free(inner);
}

/* A leader cannot send a follower a reply of more than one message. The follower can answer the
 * read itself, and it stays linearizable. */
static void
repeat_long_reads(struct kv_server *server, struct kv_call *calls, uint32_t count,
                  uint64_t deadline_ns)
{
    for (struct kv_call *one = calls; one < calls + count; one++) {
        if (!one->is_pending || one->call.status != -SKEIN_ETOOBIG ||
            one->call.kind != REPLICA_READ || one->call.level >= REPLICA_FOLLOWER)
            continue;
        one->call.level = REPLICA_FOLLOWER;
        dispatch(server, one, 1, deadline_ns);
    }
}

/* An error is not definite if an earlier attempt may still be applied. */
static void
finish(struct kv_call *call, int status)
{
    bool is_certain = status == 0 || status == -SKEIN_EREPEATED || status == -SKEIN_ECANCELED;
    call->call.status = call->call.is_doubtful && !is_certain ? -SKEIN_EUNKNOWN : status;
    call->is_pending = false;
    if (audit_is_on())
        audit_offer(&call->call, true);
}

/* **Returns** 0 if there is a call to make, -EINPROGRESS if they must wait, or -SKEIN_ENOTFOUND. */
static int
route(const struct kv_layout *layout, struct kv_call *calls, uint32_t count)
{
    int rc = -SKEIN_ENOTFOUND;
    for (struct kv_call *call = calls; call < calls + count; call++) {
        if (!call->is_pending)
            continue;
        const struct kv_part *part = kv_layout_find(layout, call->slots);
        if (!part) { /* a split has divided its slots */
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
judge(const struct kv_server *server, struct kv_call *calls, uint32_t count)
{
    bool again = false;
    for (struct kv_call *call = calls; call < calls + count; call++) {
        int status = call->call.status;
        if (!call->is_pending)
            continue;
        /* A write in a session reports a refusal after an attempt in doubt as unknown. */
        bool in_doubt = status == -SKEIN_EUNKNOWN && call->call.session && !call->call.is_suspect;
        if (server->partitions && (status == -SKEIN_EMOVED || in_doubt))
            call->call.is_doubtful |= in_doubt;
        else
            finish(call, status);
        again |= call->is_pending;
    }
    return again;
}

void
kv_submit_all(struct kv_server *server, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    int rc = 0;
    for (uint32_t i = 0; i < count; i++) {
        calls[i].is_pending = true;
        calls[i].call.is_doubtful = calls[i].call.is_suspect = false;
        if (audit_is_on())
            audit_offer(&calls[i].call, false);
        calls[i].call.reply = (struct bytes){0};
    }
    while (rc == 0) {
        uint32_t epoch = server->layout->epoch;
        int routed = route(server->layout, calls, count);
        if (routed == 0 && !(count == 1 && reads_in_place(server, calls))) {
            dispatch(server, calls, count, deadline_ns);
            repeat_long_reads(server, calls, count, deadline_ns);
        }
        if (routed != -EINPROGRESS && !judge(server, calls, count))
            return;
        rc = partition_await_map(server->partitions, epoch, deadline_ns);
        if (rc == -SKEIN_ENOLEADER && routed == -EINPROGRESS)
            rc = routed;
    }
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].is_pending)
            finish(&calls[i], rc);
}

int
kv_submit(struct kv_server *server, struct kv_slots slots, struct replica_call *call,
          uint64_t deadline_ns)
{
    struct kv_call outer = {.slots = slots, .call = *call};
    kv_submit_all(server, &outer, 1, deadline_ns);
    call->reply = outer.call.reply;
    call->is_doubtful = outer.call.is_doubtful;
    return call->status = outer.call.status;
}

/* A fence refuses the opening of a session only if that is borrowed. Otherwise a partition that has
 * just split would have the session while the child with @slots lacks it. A read is refused in that
 * case, and routed again. **Returns** 0 if @opened_in still has @slots, -SKEIN_EMOVED, or why the
 * read failed. */
static int
confirm_owner(struct kv_server *server, struct kv_slots slots, const struct kv_part *opened_in,
              uint64_t deadline_ns)
{
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &server->options.limits);
    struct kv_call read = {
        slots, {.kind = REPLICA_READ, .command = bytes_borrow(batch.data, batch.count)}};
    kv_submit_all(server, &read, 1, deadline_ns);
    bytes_unref(&read.call.reply);
    wire_writer_deinit(&batch);
    if (read.call.status < 0)
        return read.call.status;
    return read.part.id == opened_in->id ? 0 : -SKEIN_EMOVED;
}

int
kv_submit_opening(struct kv_server *server, struct kv_slots slots, uint64_t session,
                  struct bytes body, bool *may_exist, uint64_t deadline_ns)
{
    const struct replica_call call = {
        .kind = REPLICA_WRITE, .session = session, .sequence = SESSIONS_OPEN, .command = body};
    for (;;) {
        struct kv_call opening = {slots, call};
        kv_submit_all(server, &opening, 1, deadline_ns);
        bytes_unref(&opening.call.reply);
        *may_exist |= opening.call.status == 0 || opening.call.status == -SKEIN_EUNKNOWN ||
                      opening.call.status == -SKEIN_ECANCELED;
        if (opening.call.status < 0 || !server->partitions ||
            body.count == SESSIONS_BORROWING_BYTES)
            return opening.call.status;
        int rc = confirm_owner(server, slots, &opening.part, deadline_ns);
        if (rc != -SKEIN_EMOVED || !kv_layout_find(server->layout, slots))
            return rc;
    }
}

/* As with an opening, a child may have copied the sessions before they were closed. */
static int
close_in(struct kv_server *server, const struct kv_part *part, const uint64_t *sessions,
         uint32_t count, uint64_t deadline_ns)
{
    struct kv_call *calls = mem_alloc(count * sizeof(*calls));
    int rc = 0;
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct kv_call){
            part->slots,
            {.kind = REPLICA_WRITE, .session = sessions[i], .sequence = SESSIONS_CLOSE}};
    kv_submit_all(server, calls, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&calls[i].call.reply);
        rc = rc < 0 ? rc : calls[i].call.status;
    }
    mem_free(calls);
    return rc == 0 && server->partitions ? confirm_owner(server, part->slots, part, deadline_ns)
                                         : rc;
}

/* No slot leads to a partition that has given all its keys away, as the root does. */
static int
close_in_empty(struct kv_server *server, uint32_t partition, const uint64_t *sessions,
               uint32_t count, uint64_t deadline_ns)
{
    struct partition_call *calls = mem_alloc(count * sizeof(*calls));
    int rc = 0;
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct partition_call){
            PARTITION_SUBMIT,
            partition,
            0,
            {.kind = REPLICA_WRITE, .session = sessions[i], .sequence = SESSIONS_CLOSE}};
    partition_call_all(server->partitions, calls, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&calls[i].call.reply);
        rc = rc < 0 ? rc : calls[i].call.status;
    }
    mem_free(calls);
    return rc;
}

int
kv_submit_closings(struct kv_server *server, uint32_t partition, struct kv_slots slots,
                   const uint64_t *sessions, uint32_t count, uint64_t deadline_ns)
{
    uint64_t allowed_ns = amount_less(deadline_ns, skein_now_ns());
    int first_rc = 0;
    bool has_slots = false;
    /* Each partition has the whole time, so that one which is down holds up no other. */
    for (uint32_t slot = slots.first; slot <= slots.last && !skein_cancelled();) {
        const struct kv_part part = *kv_layout_owner(server->layout, (uint16_t)slot);
        int rc = close_in(server, &part, sessions, count, skein_deadline_in(allowed_ns));
        first_rc = first_rc < 0 ? first_rc : rc;
        has_slots |= part.id == partition;
        slot = part.slots.last + 1u;
    }
    if (first_rc == 0 && !has_slots && !skein_cancelled())
        first_rc =
            close_in_empty(server, partition, sessions, count, skein_deadline_in(allowed_ns));
    return skein_cancelled() ? -SKEIN_ECANCELED : first_rc;
}
