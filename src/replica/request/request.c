/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life cycle of requests (request.h), in three parts: how a request ends, how it is queued and
 * admitted, and the calls with which a fiber submits one and waits for it.
 *
 * Invariants:
 * 1. Every request that was queued ends exactly once, in request_finish, and is charged to the
 *    host's pending bytes until then.
 * 2. A write gets a definite error only if it can never be applied. Otherwise its outcome is
 *    unknown, and no later write from the same process can be overtaken by it (replica/order.h).
 */
#include <errno.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "replica/audit.h"
#include "peer/liveness/internal.h"
#include "replica/lease_read.h"
#include "replica/replica.h"
#include "replica/request/answer.h"
#include "replica/request/forward.h"
#include "replica/request/lock_queue.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/timing.h"
#include "replica/request/wave.h"
#include "skein/shard.h"
#include "replica/control.h"
#include "replica/state/replica.h"
#include "replica/withdraw.h"
#include "skein/error.h"
#include "skein/timer.h"

/* ---- ending ---- */

static uint64_t
charged_bytes(const struct request *request)
{
    return request->command.count + REPLICA_REQUEST_BYTES;
}

/* Whether the request may safely be applied after a later write from the same origin. That holds
 * for a transaction's requests, which its locks keep in order, and for an inquiry, which changes
 * nothing. */
static bool
may_come_late(const struct request *request)
{
    return request->in_session && (request->is_inquiry || txn_is_request(request->command));
}

/* Takes @request out of all lists, and returns what it was charged. */
static void
retire(struct replica *replica, struct request *request, int status)
{
    if (delivery_is_abandoned(&request->delivery) && request->stamp.origin &&
        !request->keeps_stamp && !may_come_late(request))
        order_abandon(order_origin_of(replica), request->stamp); /* invariant 2 */
    inquiry_end(request);
    list_remove(&request->attempt.link);
    list_remove(&request->open_attempt.link);
    list_remove(&request->link);
    audit_act_if(status == -SKEIN_EUNKNOWN && !request->keeps_stamp && !may_come_late(request),
                 AUDIT_ACT_DOUBTS, replica, &request->stamp, order_origin_of(replica)->serial);
    timing_leave(request);
    if (request->claim)
        lock_queue_leave(replica, request);
    wave_leave(request);
    request->state = REQUEST_DONE;
    skein_assert(replica->host->requests.pending_bytes >= charged_bytes(request));
    replica->host->requests.pending_bytes -= charged_bytes(request);
    bytes_unref(&request->command);
}

void
replica_refuse_long_replies(struct replica *replica, bool refuse)
{
    replica->host->requests.refuses_long_replies = refuse;
}

/* Returns 0 if this node can afford a long reply. Otherwise a read is refused, but a write has been
 * applied, so its caller can only be told that the outcome is unknown. */
static int
judge_long_reply(const struct replica *replica, const struct request *request, size_t *reply_bytes)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    bool is_read = request->kind == REPLICA_READ;
    if (is_read && request->origin == 0 && replica->host->requests.refuses_long_replies)
        return -SKEIN_EBUSY;
    if (!ops->has_room || !replica->machine || ops->has_room(replica->machine, *reply_bytes))
        return 0;
    *reply_bytes = 0;
    return is_read ? -SKEIN_EBUSY : -SKEIN_EUNKNOWN;
}

/* Answers a request from another shard or node, and frees it, because no fiber here owns it. */
static void
answer_remote(struct request *request, int status, struct bytes reply)
{
    if (request->on_done) {
        struct trace_stages stages = timing_end(request, status, skein_coarse_now_ns());
        request->on_done(request->done_arg, status, reply, &stages);
    } else {
        forward_answer(request->replica->host, request, status, reply.data, reply.count);
    }
    list_remove(&request->remote_link);
    mem_free(request);
}

/* Leaves the result for the fiber that waits in await_result. */
static void
answer_local(struct host *host, struct request *request, int status, struct bytes reply)
{
    request->status = status;
    /* Hand a large reply's buffer over to the request, because copying it into newly allocated
     * pages would cost more than producing the reply did. */
    if (status == 0 && reply.count > REPLICA_LONG_REPLY_BYTES && request->kind == REPLICA_READ &&
        reply.data == host->reply.data && reply.count == host->reply.count)
        request->reply = spare_take(&host->reply);
    else if (status == 0)
        request->reply = bytes_copy(reply.data, reply.count);
    skein_wake_all(&request->done);
}

void
request_finish(struct replica *replica, struct request *request, int status, const void *reply,
               size_t reply_bytes)
{
    skein_assert(request->state != REQUEST_DONE); /* invariant 1 */
    if (reply_bytes > REPLICA_LONG_REPLY_BYTES && status == 0)
        status = judge_long_reply(replica, request, &reply_bytes);
    /* The delivery turns an error into -SKEIN_EUNKNOWN if an attempt may still be applied. */
    (void)delivery_step(&request->delivery, (struct delivery_event){DELIVERY_ON_END, 0, status});
    status = request->delivery.status;
    if (audit_is_on() && audit_end(request, status, bytes_borrow(reply, reply_bytes))) {
        request_repeat(replica, request);
        return;
    }
    balance_note(replica, request, reply_bytes);
    retire(replica, request, status);
    if (request->on_done || request->origin != 0)
        answer_remote(request, status, bytes_borrow(reply, reply_bytes));
    else
        answer_local(replica->host, request, status, bytes_borrow(reply, reply_bytes));
}

/* ---- queueing, and giving up ---- */

void
request_enqueue(struct replica *replica, struct request *request)
{
    skein_assert(request->replica == replica && request->state == REQUEST_QUEUED);
    skein_assert(!request->in_session || request->kind == REPLICA_WRITE);
    request->is_control = request->in_session && control_is(request->command);
    request->is_inquiry = request->in_session && inquiry_is(request->command);
    if (request->kind == REPLICA_READ || request->is_inquiry)
        request->delivery.kind = DELIVERY_HARMLESS;
    else if (request->in_session && !request->is_control)
        request->delivery.kind = DELIVERY_IN_SESSION;
    if (request->in_session)
        lock_queue_enter(replica, request);
    list_push_back(&replica->queue, &request->link);
    if (request->on_done || request->origin != 0)
        list_push_back(&replica->remotes, &request->remote_link);
    replica->host->requests.pending_bytes += charged_bytes(request);
    if (audit_is_on())
        audit_begin(request);
}

void
request_requeue(struct replica *replica, struct request *request)
{
    skein_assert(request->state != REQUEST_DONE && request->delivery.state == DELIVERY_IDLE);
    inquiry_end(request);
    list_remove(&request->link);
    request->state = REQUEST_QUEUED;
    request->admitted_term = 0;
    request->sequence.state = SEQUENCE_UNKNOWN;
    request->prefers_local = false;
    list_push_back(&replica->queue, &request->link);
    replica_signal(replica);
}

void
request_repeat(struct replica *replica, struct request *request)
{
    skein_assert(delivery_is_repeatable(&request->delivery));
    request->delivery = (struct delivery){request->delivery.kind, .has_open_attempt = true};
    request_requeue(replica, request);
}

static bool
is_in_order(struct replica *replica, const struct request *request, uint64_t term)
{
    /* A write without a stamp cannot be ordered, so it is refused. */
    if (!request->stamp.origin)
        return false;
    bool is_latest = order_take_serial(replica, request->stamp);
    if (may_come_late(request) || mutation_on(MUTATION_ABANDONED_OVERTAKES))
        return true;
    sometimes_if(request->stamp.term != term, "forward.write_of_other_term");
    return is_latest && request->stamp.term == term;
}

/* Each queued write is checked only once per term. A second check could refuse it as stale merely
 * because a later write from its origin has been admitted since. */
void
request_admit_writes(struct replica *replica)
{
    struct order_stamp own = order_stamp_of(order_origin_of(replica), raft_term(replica->raft));
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE || request->admitted_term == own.term)
            continue;
        request->admitted_term = own.term;
        if (!request->keeps_stamp) {
            /*
             * A local write cannot be stale here, because its caller removes it from the queue on
             * giving up. It still gets a stamp, because the caller may also give up later, when the
             * write is in the log but not yet visible to reads (replica/order.h).
             */
            request->stamp = own;
            if (own.serial > 0)
                (void)order_take_serial(replica, own);
        } else if (!is_in_order(replica, request, own.term)) {
            request_finish(replica, request, -SKEIN_ESTALE, NULL, 0);
        }
    }
}

/* Returns the status with which @request ends if it is given up now. That is normally
 * @queued_status, but the outcome of a proposed write is unknown. For a forwarded request, the
 * delivery later turns the status into -SKEIN_EUNKNOWN where necessary. */
static int
give_up_status(const struct request *request, int queued_status)
{
    if (request->level == REPLICA_STALE && queued_status == -SKEIN_ENOLEADER)
        return -SKEIN_ESTALE;
    return request->state == REQUEST_PROPOSED ? -SKEIN_EUNKNOWN : queued_status;
}

static void
finish_list(struct replica *replica, struct skein_list *head, int queued_status)
{
    while (!list_is_empty(head)) {
        struct request *request = LIST_ENTRY(head->next, struct request, link);
        request_finish(replica, request, give_up_status(request, queued_status), NULL, 0);
    }
}

void
request_finish_all(struct replica *replica, int queued_status)
{
    finish_list(replica, &replica->queue, queued_status);
    finish_list(replica, &replica->parking.parked, queued_status);
    finish_list(replica, &replica->sequence.held, queued_status);
    finish_list(replica, &replica->forwarded, queued_status);
    while (!list_is_empty(&replica->proposals)) {
        struct proposal *proposal = LIST_ENTRY(replica->proposals.next, struct proposal, link);
        finish_list(replica, &proposal->requests, queued_status);
        list_remove(&proposal->link);
        bytes_unref(&proposal->replayable);
        mem_free(proposal);
    }
    while (!list_is_empty(&replica->reads.batches)) {
        struct read_batch *batch = LIST_ENTRY(replica->reads.batches.next, struct read_batch, link);
        finish_list(replica, &batch->requests, queued_status);
        list_remove(&batch->link);
        mem_free(batch);
    }
}

void
request_send_away(struct replica *replica)
{
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        /* Refuse another node's request explicitly. -SKEIN_ECLOSED sends no reply, so its origin
         * would not learn the outcome. */
        int status = request->origin ? -SKEIN_ENOTLEADER : give_up_status(request, -SKEIN_ECLOSED);
        request_finish(replica, request, status, NULL, 0);
    }
}

/*
 * Returns whether a write is better handed back to its origin. A replica that has lost its
 * leadership or its leader may be cut off, while the origin can still ask the other nodes about the
 * write, or resend it to them.
 */
static bool
is_stranded(const struct replica *replica, const struct request *request, uint64_t now_ns)
{
    const struct replica_options *options = &replica->host->options;
    if (!request->stamp.number || !replica->raft || replica_is_leader(replica) ||
        now_ns < replica->leader_since_ns +
                     peer_path_patience_ticks(options->election_ticks) * options->tick_ns)
        return false;
    return request->state == REQUEST_PROPOSED ||
           (request->state == REQUEST_QUEUED && raft_leader(replica->raft) == RAFT_NONE);
}

bool
replica_has_live_leader(struct replica *replica)
{
    struct peer_path path;
    uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
    if (leader == 0 || !replica_peer_path(replica, leader, &path))
        return leader != 0;
    return !peer_path_is_silent(&path, skein_now_ns());
}

static bool
has_met_silence(const struct request *request, uint64_t now_ns)
{
    return request->silent_after_ns && request->silent_after_ns <= now_ns &&
           !replica_has_live_leader(request->replica);
}

void
request_expire(struct replica *replica, uint64_t now_ns)
{
    /*
     * A forwarded write that waits for a lock is refused early. At its deadline the origin would
     * have given up, without learning that it was not applied. A LOCK is exempt, because one with
     * an unknown outcome is simply aborted.
     */
    list_for_each_safe (link, &replica->parking.parked) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        bool is_lock = request->in_session && txn_is_request(request->command);
        /* A write that came over the partitions' mesh (on_done is set) counts as forwarded only if
         * it is in a session, whose caller would otherwise send it again. */
        bool is_forwarded = request->origin != 0 || (request->on_done && request->in_session);
        if (is_forwarded && request->kind == REPLICA_WRITE && !is_lock &&
            request->wait.until_ns <= now_ns)
            request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
    }
    list_for_each_safe (link, &replica->remotes) {
        struct request *request = LIST_ENTRY(link, struct request, remote_link);
        if (request->deadline_ns <= now_ns || is_stranded(replica, request, now_ns) ||
            has_met_silence(request, now_ns))
            request_finish(replica, request, give_up_status(request, -SKEIN_ENOLEADER), NULL, 0);
    }
}

bool
replica_withdraw(struct replica *replica, struct bytes command)
{
    if (replica->host->pause.is_active) /* the driver may be using the queue */
        return false;
    list_for_each (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->command.data != command.data || request->state != REQUEST_QUEUED ||
            request->delivery.state != DELIVERY_IDLE || delivery_is_doubtful(&request->delivery))
            continue;
        request_finish(replica, request, -SKEIN_ENOLEADER, NULL, 0);
        return true;
    }
    return false;
}

/* ---- submitting ---- */

/* Returns 0 if a new request from this process may be queued, or why not. */
static int
check_submission(struct replica *replica, const struct request *request)
{
    if (request->level == REPLICA_LEASE && !replica->host->options.lease_drift_ppm)
        return -SKEIN_EREFUSED;
    if (replica->host->failure < 0)
        return host_refusal(replica->host);
    if (replica->host->stopping || replica->host->groups[0]->removal.stop_ns)
        return -SKEIN_ECLOSED;
    if (replica->host->options.witness)
        return -EOPNOTSUPP;
    if (request->command.count > replica->host->options.command_bytes_max)
        return -SKEIN_ETOOBIG;
    if (replica->host->requests.pending_bytes + charged_bytes(request) >
        replica->host->options.pending_bytes_max)
        return -SKEIN_EBUSY;
    return 0;
}

/* Queues @request, or refuses it. **Ownership**: it takes the reference to the command. */
static int
queue_request(struct replica *replica, struct request *request)
{
    struct host *host = replica->host;
    skein_assert(host->magic == REPLICA_MAGIC);
    skein_assert(!request->prefers_local ||
                 (request->kind == REPLICA_READ && request->level == REPLICA_LINEARIZABLE &&
                  !request->is_unconfirmed));
    int rc = check_submission(replica, request);
    if (rc < 0) {
        bytes_unref(&request->command);
        return rc;
    }
    request->replica = replica;
    skein_waitq_init(&request->done);
    timing_begin(request, trace_may_be_on() && !request->on_done ? skein_trace_current() : NULL);
    request_enqueue(replica, request);
    skein_assert(host->requests.pending_bytes <= host->options.pending_bytes_max);
    host->requests.local_count += !request->on_done;
    if (request->kind == REPLICA_WRITE)
        replica->counters.proposals++;
    else if (!request->is_barrier) /* monitoring must not look like traffic */
        replica->counters.reads++;
    return 0;
}

/* As queue_request, and has the driver see to it. */
static int
begin_request(struct replica *replica, struct request *request)
{
    int rc = queue_request(replica, request);
    if (rc == 0 && !wave_join(replica->host, request))
        replica_signal(replica);
    return rc;
}

static void
end_timing(struct request *request, int status)
{
    struct trace_stages *slowest = trace_watched_stages();
    struct trace_stages stages =
        timing_end(request, status, request->timing.trace ? skein_now_ns() : skein_coarse_now_ns());
    if (slowest && stages.total_ns >= slowest->total_ns)
        *slowest = stages;
}

/* Waits until the driver is no longer paused, because it may be using @request or its list link. If
 * @request is NULL, the wait covers all requests. */
static void
await_pause(struct host *host, const struct request *request)
{
    skein_shield(true);
    while (host->pause.is_active && (!request || request->state != REQUEST_DONE))
        (void)!skein_wait(&host->pause.ended, SKEIN_NEVER);
    skein_shield(false);
}

/* Waits once for @request. **Returns** as skein_wait, and -SKEIN_ETIMEDOUT also after silence. */
static int
wait_for_leader(struct request *request)
{
    uint64_t now_ns = skein_now_ns(), look_ns = request->silent_after_ns;
    if (has_met_silence(request, now_ns))
        return -SKEIN_ETIMEDOUT;
    if (look_ns <= now_ns)
        look_ns = now_ns + request->replica->host->options.tick_ns;
    if (look_ns >= amount_min(request->deadline_ns, skein_deadline_ns()))
        return skein_wait(&request->done, request->deadline_ns);
    int rc = skein_wait(&request->done, look_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

/* Waits for a queued @request until its deadline, or gives it up at once if @rc is an error. */
static int
await_result(struct request *request, int rc, struct bytes *out_reply)
{
    struct host *host = request->replica->host;
    while (request->state != REQUEST_DONE && rc == 0)
        rc = request->silent_after_ns ? wait_for_leader(request)
                                      : skein_wait(&request->done, request->deadline_ns);
    if (rc < 0)
        await_pause(host, request);
    if (request->state != REQUEST_DONE) {
        rc = rc == -SKEIN_ECANCELED ? rc : give_up_status(request, -SKEIN_ENOLEADER);
        request_finish(request->replica, request, rc, NULL, 0);
    }
    end_timing(request, request->status);
    skein_assert(request->state == REQUEST_DONE && host->requests.local_count > 0);
    if (--host->requests.local_count == 0)
        skein_wake_all(&host->requests.idle_wake);
    if (request->status == 0)
        *out_reply = request->reply;
    return request->status;
}

static void
request_init(struct request *request, const struct replica_call *call, uint64_t deadline_ns)
{
    bool is_control = call->kind == REPLICA_WRITE && call->session == 0 &&
                      (call->sequence == CONTROL_TAGGED || call->sequence == CONTROL_INQUIRY);
    bool in_session = call->session != 0 || is_control;
    *request = (struct request){.deadline_ns = deadline_ns, .in_session = in_session};
    request->kind = call->kind;
    request->level = call->level;
    request->stale_ns = call->stale_ns;
    request->is_unconfirmed = call->is_unconfirmed;
    request->prefers_local = call->prefers_local;
    request->is_timer = call->is_timer;
    request->generation = call->generation;
    request->silent_after_ns = call->silent_after_ns;
    request->keeps_stamp = call->stamp != NULL;
    if (call->stamp)
        request->stamp = *call->stamp;
    if (in_session)
        request->command =
            sessions_encode(call->session, call->sequence, call->command.data, call->command.count);
    else
        request->command = bytes_ref(call->command);
}

static int
submit_and_await(struct replica *replica, struct request *request, struct bytes *out_reply)
{
    int rc = begin_request(replica, request);
    if (audit_is_on() && rc == 0)
        audit_direct(request);
    return rc < 0 ? rc : await_result(request, 0, out_reply);
}

int
replica_submit(struct replica *replica, enum replica_kind kind, struct bytes command,
               uint64_t deadline_ns, struct bytes *out_reply)
{
    const struct replica_call call = {replica, kind, .command = command};
    struct request request;
    request_init(&request, &call, deadline_ns);
    return submit_and_await(replica, &request, out_reply);
}

int
replica_read(struct replica *replica, enum replica_level level, uint64_t stale_ns,
             struct bytes command, uint64_t deadline_ns, struct bytes *out_reply)
{
    const struct replica_call call = {replica, REPLICA_READ, level, stale_ns, .command = command};
    struct request request;
    request_init(&request, &call, deadline_ns);
    return submit_and_await(replica, &request, out_reply);
}

int
replica_submit_once(struct replica *replica, uint64_t session, uint64_t sequence,
                    struct bytes command, uint64_t deadline_ns, struct bytes *out_reply)
{
    if (session == 0 || sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return -SKEIN_EINVALID;
    const struct replica_call call = {replica, REPLICA_WRITE, .session = session,
                                      .sequence = sequence, .command = command};
    struct request request;
    request_init(&request, &call, deadline_ns);
    return submit_and_await(replica, &request, out_reply);
}

int
control_submit(struct replica *replica, enum control_kind kind, struct bytes body,
               uint64_t deadline_ns, struct bytes *out_reply)
{
    struct request request = {.kind = REPLICA_WRITE,
                              .in_session = true,
                              .command = sessions_encode(0, kind, body.data, body.count),
                              .deadline_ns = deadline_ns};
    return submit_and_await(replica, &request, out_reply);
}

int
control_catch_up(struct replica *replica, uint64_t deadline_ns)
{
    struct request request = {.kind = REPLICA_READ,
                              .level = REPLICA_FOLLOWER,
                              .is_barrier = true,
                              .deadline_ns = deadline_ns};
    struct bytes reply = {0};
    int rc = submit_and_await(replica, &request, &reply);
    bytes_unref(&reply);
    return rc;
}

void
replica_submit_any(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct request one, *requests = count == 1 ? &one : mem_alloc(count * sizeof(*requests));
    int rc = 0;
    for (uint32_t i = 0; i < count; i++) {
        request_init(&requests[i], &calls[i], deadline_ns);
        requests[i].wave.write.is_companion = i > 0;
        calls[i].status = begin_request(calls[i].replica, &requests[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (calls[i].status < 0)
            continue;
        calls[i].status = await_result(&requests[i], rc, &calls[i].reply);
        calls[i].is_doubtful |= delivery_is_doubtful(&requests[i].delivery);
        calls[i].is_suspect |= requests[i].is_suspect;
        /* A fiber's cancellation is reported to only one wait, so remember it and give up the
         * remaining calls too. */
        if (calls[i].status == -SKEIN_ECANCELED)
            rc = -SKEIN_ECANCELED;
    }
    if (requests != &one)
        mem_free(requests);
}

bool
replica_read_in_place(struct replica_call *call)
{
    struct request request;
    uint64_t now_ms;
    skein_assert(call->kind == REPLICA_READ && call->level == REPLICA_LEASE);
    if (!answer_lease_holds(call->replica, call, &now_ms))
        return false;
    request_init(&request, call, SKEIN_NEVER);
    if (queue_request(call->replica, &request) < 0)
        return false;
    answer_by_lease(call->replica, &request, now_ms);
    skein_assert(request.state == REQUEST_DONE);
    /* Only a trace needs its stages, which are too short for the coarse clock. */
    if (request.timing.trace)
        end_timing(&request, request.status);
    call->replica->host->requests.local_count--; /* no other fiber has seen it rise */
    call->status = request.status;
    call->reply = request.reply;
    return call->status == 0;
}

int
replica_start(const struct replica_call *call, uint64_t deadline_ns, replica_done_fn *done,
              void *arg)
{
    struct request *request = mem_alloc(sizeof *request);
    request_init(request, call, deadline_ns);
    request->on_done = done;
    request->done_arg = arg;
    int rc = begin_request(call->replica, request);
    if (rc < 0)
        mem_free(request);
    return rc;
}

void
replica_end_started(struct replica *replica)
{
    await_pause(replica->host, NULL);
    list_for_each_safe (link, &replica->remotes) {
        struct request *request = LIST_ENTRY(link, struct request, remote_link);
        if (request->on_done)
            request_finish(replica, request, give_up_status(request, -SKEIN_ECLOSED), NULL, 0);
    }
}

void
replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        skein_assert(calls[i].kind == REPLICA_READ || calls[i].level == REPLICA_LINEARIZABLE);
        skein_assert(calls[i].session == 0 || calls[i].kind == REPLICA_WRITE);
        skein_assert(calls[i].session == 0 ||
                     (calls[i].sequence != SESSIONS_OPEN && calls[i].sequence != SESSIONS_CLOSE));
        skein_assert(calls[i].level != REPLICA_LEASE || replica_has_leases(calls[i].replica));
        if (audit_is_on())
            audit_direct_call(&calls[i]);
    }
    replica_submit_any(calls, count, deadline_ns);
}

/* Opens or closes @session in each of @groups. **Returns** the first failure. */
static int
change_session(struct replica *const *groups, uint32_t count, uint64_t session, uint64_t sequence,
               struct bytes command, uint64_t deadline_ns)
{
    if (session == 0)
        return -SKEIN_EINVALID;
    struct replica_call *calls = mem_alloc(count * sizeof(*calls));
    int rc = 0;
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct replica_call){groups[i], REPLICA_WRITE, .session = session,
                                         .sequence = sequence, .command = command};
    replica_submit_any(calls, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&calls[i].reply);
        rc = rc < 0 ? rc : calls[i].status;
    }
    mem_free(calls);
    return rc;
}

static int
open_session(struct replica *const *groups, uint32_t count, uint64_t ttl_ms, uint64_t deadline_ns,
             uint64_t *out_session)
{
    uint8_t ttl[8];
    uint64_t id = 0;
    if (ttl_ms < SESSIONS_TTL_MS_MIN || ttl_ms > SESSIONS_TTL_MS_MAX)
        return -SKEIN_EINVALID;
    while (id == 0)
        skein_entropy(&id, sizeof id);
    wire_store(ttl, ttl_ms, 8);
    int rc = change_session(groups, count, id, SESSIONS_OPEN, bytes_borrow(ttl, 8), deadline_ns);
    if (rc == 0)
        *out_session = id;
    return rc;
}

int
replica_session_open(struct replica *replica, uint64_t ttl_ms, uint64_t deadline_ns,
                     uint64_t *out_session)
{
    return open_session(&replica, 1, ttl_ms, deadline_ns, out_session);
}

int
replica_session_close(struct replica *replica, uint64_t session, uint64_t deadline_ns)
{
    return change_session(&replica, 1, session, SESSIONS_CLOSE, (struct bytes){0}, deadline_ns);
}

int
replica_session_open_all(struct replica *any, uint64_t ttl_ms, uint64_t deadline_ns,
                         uint64_t *out_session)
{
    return open_session(any->host->groups, any->host->group_count, ttl_ms, deadline_ns,
                        out_session);
}

int
replica_session_close_all(struct replica *any, uint64_t session, uint64_t deadline_ns)
{
    return change_session(any->host->groups, any->host->group_count, session, SESSIONS_CLOSE,
                          (struct bytes){0}, deadline_ns);
}
