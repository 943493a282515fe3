/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ATTEMPT_H
#define PARTITION_ATTEMPT_H

#include "cluster/partition/internal.h"
#include "core/backoff.h"
#include "replica/control.h"
#include "replica/delivery.h"

/* The calling side of the mesh. Each call has a delivery (replica/delivery.h), the state machine
 * that decides whether to wait, inquire or send again. */

/* The log index cached in a partition's hint is used for at most this long. An inquiry about a
 * write names that index, and a replica that has restarted since then could not answer it. */
#define CALL_HINT_NS (30 * SECOND_NS)

/* A call in progress, with the state of its latest attempt. */
struct attempt {
    struct pending_call pending; /* in shard->calls */
    struct partition_call *call;
    struct delivery delivery;
    enum delivery_action next; /* the next action for the caller's fiber, which waits on `wake` */
    struct skein_waitq *wake;
    bool is_local;       /* the call goes to the replica on this shard */
    uint32_t wave_count; /* the size of the wave for which it has waited, or 0 */
    struct backoff backoff;
    uint64_t retry_ns, sent_ns, until_ns, deadline_ns;
    uint64_t patience_ns; /* the timeout of the first attempt, if the call is safe to repeat */
    /* Receives the time that the call has spent in each stage; NULL unless the caller measures
     * that. */
    struct trace_stages *stages;
    uint32_t node; /* the target; before sending, the node whose answer to a probe is awaited */
    uint32_t count, message_count, lane; /* `count` is the number of attempts that have failed */
    uint32_t slow_count;                 /* the attempts that have used much of their patience */
    const struct skein_trace_context *trace; /* the caller's trace context, or NULL */
    struct order_stamp stamp;                /* the stamp of the call's last message */
    bool is_question; /* the last message only asks for the term and index that the write needs */
    enum texts_form texts_form;
    /* For a numbered write, a log index that precedes the write (replica/outcome.h); otherwise
     * 0. */
    uint64_t index;
    uint64_t asked_id; /* the attempt that a running inquiry is about, or 0 */
    /* Before this time, the target node is not suspected of having failed. */
    uint64_t trusted_until_ns;
    bool is_long; /* the other side has said that it is still working */
    struct {
        struct skein_bytes_buf *buf;
        uint64_t tag, received_bytes, total_bytes;
    } pieces; /* reassembles a reply that is too long for one message */
    struct skein_list poll_link;
    struct mesh_peer *polled; /* the peer in whose `long_polls` it is, or NULL */
};

static inline bool
call_is_inquiry(const struct partition_call *call)
{
    return call->call.sequence == CONTROL_INQUIRY && call->call.session == 0 &&
           call->call.kind == REPLICA_WRITE;
}

/* ---- call.c ---- */

/* call_step - give @event to the delivery, and wake the caller if there is something to do.
 * **Ownership**: it takes @reply. */
void call_step(struct attempt *attempt, struct delivery_event event, struct bytes reply);
/* call_report - like call_step, for an event of the last attempt that brings no reply. */
void call_report(struct attempt *attempt, enum delivery_event_type type, int status);

/* ---- call_choice.c ---- */

/* call_hint - what this shard has learned of @partition; zeroed if nothing. */
const struct partition_hint *call_hint(const struct partition_shard *shard, uint32_t partition);
/* call_set_hint - record that a reply has named @leader. **Returns** the hint, so that the caller
 * can store the rest of the reply in it. */
struct partition_hint *call_set_hint(struct partition_shard *shard, uint32_t partition,
                                     uint32_t leader);
/* call_forget_refusal - a call is on its way to @partition, and may find the leader that an earlier
 * call lacked. Cancelling it for that lack would lose its reply. */
void call_forget_refusal(struct partition_shard *shard, uint32_t partition);
/* call_joins_wave - whether @call should wait for this shard's next wave (replica/wave.h). */
bool call_joins_wave(struct partition_shard *shard, const struct partition_call *call);
/* call_choose - set the attempt's lane and its node, which is 0 if there is none to call. */
void call_choose(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);

/* ---- call_inquiry.c ---- */

/* call_watch - check whether the target of a waiting call seems to have failed, and if so tell the
 * delivery. **Returns** when to check again, if the call still waits. */
uint64_t call_watch(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);
/* call_end_poll - take a call out of its peer's long polls, because it no longer waits there. */
void call_end_poll(struct attempt *attempt);
/* call_inquire - send an inquiry for each attempt whose next action is DELIVERY_INQUIRE, and handle
 * the answers. Suspends. **Returns** whether it sent any, in which case the caller must check all
 * attempts again. */
bool call_inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
                  uint64_t deadline_ns);

#endif
