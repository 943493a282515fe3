/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ATTEMPT_H
#define PARTITION_ATTEMPT_H

#include "cluster/partition/internal.h"
#include "core/backoff.h"
#include "replica/control.h"
#include "replica/delivery.h"

/* What the files of the calling side share. They own a delivery for each call. */

/* One call while it is being made. */
struct attempt {
    struct pending_call pending; /* in shard->calls */
    struct partition_call *call;
    struct delivery delivery;
    enum delivery_action next; /* for the caller's fiber, which waits on `wake` */
    struct skein_waitq *wake;
    bool is_local; /* it is with the replica on this shard */
    struct backoff backoff;
    uint64_t retry_ns, sent_ns, until_ns, deadline_ns;
    uint64_t patience_ns;        /* of a first attempt that is safe to repeat */
    struct trace_stages *stages; /* the caller's, if it watches them */
    uint32_t node;               /* before it is sent, the one whose answer to a probe it awaits */
    uint32_t count, message_count, lane;
    const struct skein_trace_context *trace; /* the caller's, or NULL */
    struct order_stamp stamp;                /* as of its last message */
    bool is_question; /* that message only asks for the term and the index that the write needs */
    enum texts_form texts_form;
    uint64_t index;            /* the outcome_index before it, if it has a number */
    uint64_t asked_id;         /* the attempt that a running inquiry is about, or 0 */
    uint64_t trusted_until_ns; /* its node is not suspected before then */
    bool is_long;              /* the other side has said that it is still working */
    struct {
        struct bytes_buf *buf;
        uint64_t tag, received_bytes, total_bytes;
    } pieces; /* of a long reply */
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
/* call_report - the same for an event of the last attempt that brings no reply. */
void call_report(struct attempt *attempt, enum delivery_event_type type, int status);

/* ---- call_choice.c ---- */

/* call_hint - what this shard has learned of @partition; zeroed if nothing. */
const struct partition_hint *call_hint(const struct partition_shard *shard, uint32_t partition);
/* call_set_hint - a reply has named @leader. **Returns** the hint, for what else it has told. */
struct partition_hint *call_set_hint(struct partition_shard *shard, uint32_t partition,
                                     uint32_t leader);
/* call_choose - set the attempt's lane and its node, which is 0 if there is none to call. */
void call_choose(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);

/* ---- call_inquiry.c ---- */

/* call_watch - look for evidence against the node of a call that waits for its reply, and report
 * it. **Returns** when to look again, if the call still waits. */
uint64_t call_watch(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);
/* call_inquire - carry out each DELIVERY_INQUIRE. Suspends. **Returns** whether there was one,
 * after which the calls may need awaiting again. */
bool call_inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
                  uint64_t deadline_ns);

#endif
