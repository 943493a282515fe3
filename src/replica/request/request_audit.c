/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the life cycle of requests to the simulator's correctness checker (replica/audit.h). */
#include "base/audit_act.h"
#include "replica/audit.h"
#include "replica/fence.h"
#include "replica/request/request.h"
#include "replica/session/sessions.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"

/* The simulator may repeat a finished write in a session only if its reply is at most this long. A
 * session may be unable to keep a longer reply, so the repetition could get a different result. */
#define REPEATED_REPLY_BYTES_MAX 1024u

static void
split_head(struct replica_call *call)
{
    if (call->command.count < SESSIONS_HEAD_BYTES)
        return;
    call->session = wire_load(call->command.data, 8);
    call->sequence = wire_load(call->command.data + 8, 8);
    call->command = bytes_borrow(call->command.data + SESSIONS_HEAD_BYTES,
                                 call->command.count - SESSIONS_HEAD_BYTES);
}

static struct audit_event
event_of(const struct request *request, enum audit_kind kind)
{
    struct replica_call call = {.kind = request->kind,
                                .level = request->level,
                                .stale_ns = request->stale_ns,
                                .generation = request->generation,
                                .command = request->command,
                                .is_unconfirmed = request->is_unconfirmed};
    if (request->in_session)
        split_head(&call);
    struct audit_event event = {kind, audit_replica_of(request->replica), audit_request_of(&call)};
    event.request.address = request;
    event.request.group = event.replica.group;
    event.request.is_original = request->origin == 0;
    event.request.number = audit_number_of(request->stamp);
    return event;
}

void
audit_recover_request(const struct request *write, struct bytes reply)
{
    audit_recover(event_of(write, AUDIT_RECOVER).request, write->stamp, reply);
}

void
audit_begin(const struct request *request)
{
    audit_act(AUDIT_ACT_QUEUED, request->replica, request, 0);
    struct audit_event event = event_of(request, AUDIT_BEGIN);
    (void)audit_hook(&event);
}

void
audit_direct(const struct request *request)
{
    struct audit_event event = event_of(request, AUDIT_BEGIN);
    event.request.is_routed = true;
    (void)audit_hook(&event);
}

void
audit_direct_call(const struct replica_call *call)
{
    struct audit_event event = {AUDIT_BEGIN, .request = audit_request_of(call)};
    event.request.group = audit_replica_of(call->replica).group;
    event.request.is_routed = event.request.is_original = true;
    (void)audit_hook(&event);
}

bool
audit_end(const struct request *request, int status, struct bytes reply)
{
    enum audit_kind kind = request->state == REQUEST_FORWARDED ? AUDIT_PASS_ON : AUDIT_ANSWER;
    struct audit_event event = event_of(request, status < 0 ? audit_end_of(status) : kind);
    struct audit_request *own = &event.request;
    audit_act_if(status == 0, AUDIT_ACT_ANSWERS, request->replica, request, 0);
    own->reply = audit_hash(reply.data, reply.count);
    if (event.kind == AUDIT_ANSWER && request->kind == REPLICA_READ && !request->is_barrier) {
        event.replica.generation = fence_generation(request->replica);
        own->is_blocked = txn_blocks_query(request->replica, request->command);
    }
    own->may_repeat = status == 0 && request->origin == 0 && request->state != REQUEST_QUEUED &&
                      own->session != 0 && own->sequence != SESSIONS_OPEN &&
                      own->sequence != SESSIONS_CLOSE && reply.count <= REPEATED_REPLY_BYTES_MAX;
    return audit_hook(&event);
}

void
audit_execute(struct replica *replica, uint32_t ordinal, struct bytes command, struct bytes body,
              const struct request *waiter, struct bytes reply)
{
    struct replica_call call = {.kind = REPLICA_WRITE, .command = command};
    if (!replica->raft) /* a tool replays the log */
        return;
    if (body.count != command.count)
        split_head(&call);
    struct audit_event event = {AUDIT_EXECUTE, audit_replica_of(replica), audit_request_of(&call)};
    /* Describe the waiting request if there is one. It has the client's original command, which the
     * leader may have replaced in the log. */
    if (waiter)
        event = event_of(waiter, AUDIT_EXECUTE);
    event.ordinal = ordinal;
    event.replica.generation = fence_generation(replica);
    if (!waiter)
        event.request.generation = event.replica.generation;
    event.request.group = event.replica.group;
    event.request.reply = audit_hash(reply.data, reply.count);
    event.request.is_blocked = txn_write_blocker(replica, body, false) != 0;
    (void)audit_hook(&event);
}

struct audit_event
audit_begin_aside(const struct replica_call *call)
{
    struct audit_event event = {AUDIT_ANSWER, audit_replica_of(call->replica),
                                audit_request_of(call)};
    event.replica.generation = fence_generation(call->replica);
    event.request.address = call;
    event.request.group = event.replica.group;
    event.request.is_blocked = txn_blocks_query(call->replica, call->command);
    return event;
}

void
audit_end_aside(struct audit_event *event, struct bytes reply)
{
    event->request.reply = audit_hash(reply.data, reply.count);
    (void)audit_hook(event);
}
