/* SPDX-License-Identifier: Apache-2.0 */
/* Handles calls of skein/replica.h and skein/members.h from other shards. Each call is made again
 * by a fiber on the replica's shard, which borrows the caller's arguments while the caller
 * waits. */
#include <errno.h>
#include <stdio.h>

#include "core/trace/trace.h"
#include "replica/api/api.h"
#include "skein/call.h"
#include "skein/fiber.h"

/* The calling shard waits this long past the deadline for the replica's own result, which says more
 * precisely than a plain timeout what happened to the request. */
#define VERDICT_NS UINT64_C(1000000000)
#define RETRY_NS UINT64_C(1000000)

static int64_t
dispatch(const struct api_call *c)
{
    struct skein_replica *r = c->replica;
    switch (c->function) {
    case API_WRITE:
        return skein_replica_write(r, c->data, c->count, c->out, c->capacity, c->deadline_ns);
    case API_PROPOSE:
        return skein_replica_propose(r, c->metadata, c->data, c->count, c->out, c->capacity,
                                     c->deadline_ns);
    case API_READ:
        return skein_replica_read(r, c->data, c->count, c->out, c->capacity, c->deadline_ns);
    case API_READ_AT:
        return skein_replica_read_at(r, c->kind, c->number, c->data, c->count, c->out, c->capacity,
                                     c->deadline_ns);
    case API_SESSION_OPEN:
        return skein_session_open(r, c->number, c->out, c->deadline_ns);
    case API_SESSION_CLOSE:
        return skein_session_close(r, c->number, c->deadline_ns);
    case API_SESSION_WRITE:
        return skein_session_write(r, c->number, c->sequence, c->data, c->count, c->out,
                                   c->capacity, c->deadline_ns);
    case API_BACKUP:
        return skein_replica_backup(r, c->data, c->deadline_ns, c->out_why);
    case API_MEMBERS_CHANGE:
        return skein_members_change(r, c->kind, c->data, c->force, c->out, c->out_why);
    case API_MEMBERS_TRANSFER:
        return skein_members_transfer(r, (uint32_t)c->number, c->out_why);
    case API_MEMBERS_INVITE:
        return skein_members_invite(r, c->data, c->force, c->number, c->out, c->out_why);
    case API_MEMBERS_KEY:
        return skein_members_key(r, (uint32_t)c->number, c->out);
    case API_STATUS:
        skein_replica_status(r, c->out);
        return 0;
    case API_EDITION:
        return skein_replica_edition(r);
    case API_FAILURE:
        return skein_replica_failure(r, c->out_why);
    case API_MEMBERS_STATUS:
        skein_members_status(r, c->out);
        return 0;
    case API_MEMBERS_LIST:
        return skein_members_list(r, c->out);
    case API_STOP:
        skein_replica_close(r, c->deadline_ns);
        return 0;
    }
    skein_unreachable();
}

static int
start(void *arg)
{
    struct api_call *call = arg;
    if (call->replica->node->stopping)
        return -SKEIN_ECLOSED;
    call->started = true;
    struct skein_span span;
    trace_adopt(&span, call->trace);
    int rc = (int)dispatch(call);
    skein_span_end(&span, rc);
    return rc;
}

static int64_t
on_replica_shard(void *arg)
{
    struct api_call *call = arg;
    if (call->function != API_BACKUP && call->function != API_STOP)
        return start(call);
    /* Backup and stop run the user's state machine, which may need a large stack. */
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&task, &scope, "replica-call", start, call, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc < 0 ? rc : task.result;
}

static bool
lacked_a_fiber(const struct api_call *call, int64_t rc)
{
    return !call->started && (rc == -SKEIN_EAGAIN || rc == -ENOMEM);
}

static int64_t
call_surely(struct api_call *call, unsigned shard)
{
    int64_t rc;
    skein_shield(true);
    while (lacked_a_fiber(call, rc = skein_call(shard, on_replica_shard, call, SKEIN_NEVER)))
        skein_sleep(skein_deadline_in(RETRY_NS));
    skein_shield(false);
    return rc;
}

/* Makes the call once, and maps errors of the cross-shard call to those that the public function
 * documents. */
static int64_t
call_once(struct api_call *call, unsigned shard)
{
    enum api_function function = call->function;
    bool has_deadline = function < API_MEMBERS_CHANGE;
    bool reads = function == API_READ || function == API_READ_AT;
    call->deadline_ns = has_deadline ? skein_deadline_nearest(call->deadline_ns) : SKEIN_NEVER;
    uint64_t wait_ns =
        call->deadline_ns < SKEIN_NEVER - VERDICT_NS ? call->deadline_ns + VERDICT_NS : SKEIN_NEVER;
    int64_t rc = skein_call(shard, on_replica_shard, call, wait_ns);
    if (lacked_a_fiber(call, rc) || (!call->started && rc == -SKEIN_ETIMEDOUT))
        return -SKEIN_EBUSY;
    if (rc == -SKEIN_ETIMEDOUT && has_deadline && function != API_BACKUP)
        return reads ? -SKEIN_ENOLEADER : -SKEIN_EUNKNOWN;
    return rc;
}

int64_t
api_remote(struct api_call *call)
{
    struct skein_replica *node = call->replica->node;
    unsigned shard = node->shard_index;
    if (!skein_shard_current() || shard == skein_shard_index() || shard >= skein_shard_count())
        owner_violated("a replica function"); /* on a plain thread, or in another runtime */
    call->trace = skein_trace_current();
    if (call->function == API_STOP)
        return call_surely(call, shard);
    /* The count keeps the handle alive if the replica stops while this call is on its way. */
    atomic_fetch_add(&node->remote_count, 1);
    int64_t rc = call->function < API_STATUS ? call_once(call, shard) : call_surely(call, shard);
    atomic_fetch_sub(&node->remote_count, 1);
    if (rc < 0 && !call->started && call->out_why)
        snprintf(call->out_why, SKEIN_WHY_BYTES_MAX,
                 "the replica's shard did not accept the call: %s", skein_error_text((int)rc));
    return rc;
}
