/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ATTEMPT_H
#define PARTITION_ATTEMPT_H

#include "cluster/partition/internal.h"
#include "replica/control.h"
#include "replica/outcome.h"

/* What the files of the calling side share. */

enum attempt_form {
    FORM_PLAIN,
    FORM_QUESTION, /* it only asks for the term and the index that the write needs */
    FORM_STAMPED,
    FORM_NUMBERED
};

/* One call while it is being made. */
struct attempt {
    struct pending_call pending; /* in shard->calls */
    struct partition_call *call;
    enum { ATTEMPT_NONE, ATTEMPT_LOCAL, ATTEMPT_SENT, ATTEMPT_ANSWERED, ATTEMPT_FINAL } state;
    uint64_t sent_ns, until_ns;
    struct trace_stages *stages; /* the caller's, if it watches them */
    uint32_t node;               /* in ATTEMPT_NONE, the one whose answer to a probe it waits for */
    uint32_t count, lane;
    const struct skein_trace_context *trace; /* the caller's, or NULL */
    struct order_stamp stamp;                /* as of its last message */
    enum attempt_form form;                  /* of that message */
    enum texts_form texts_form;
    uint64_t index;            /* the outcome_index before it; 0: no inquiry can help */
    uint32_t suspicion_count;  /* of the nodes that it has not waited for (replica/probe.h) */
    uint64_t trusted_until_ns; /* its node is not suspected earlier */
    bool doubtful;             /* an earlier attempt may have been applied */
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

static inline bool
call_is_repeatable(const struct partition_call *call)
{
    return call->call.kind == REPLICA_READ || call->call.session != 0 || call_is_inquiry(call);
}

/* ---- call.c ---- */

/* call_answer - end @attempt with @status, and wake its caller. */
void call_answer(struct attempt *attempt, int status);

/* ---- call_choice.c ---- */

/* call_hint - what this shard has learned of @partition; zeroed if nothing. */
const struct partition_hint *call_hint(const struct partition_shard *shard, uint32_t partition);
/* call_set_hint - a reply has named @leader. **Returns** the hint, for what else it has told. */
struct partition_hint *call_set_hint(struct partition_shard *shard, uint32_t partition,
                                     uint32_t leader);
/* call_choose - set the attempt's lane and its node, which is 0 if there is none to call. */
void call_choose(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);

/* ---- call_inquiry.c ---- */

/* call_watch - look for evidence against the node of an attempt in ATTEMPT_SENT.
 * **Returns** when to look again, or 0 if the caller is to stop waiting for that node. */
uint64_t call_watch(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns);
/* call_needs_inquiry - whether such an attempt can end only through call_inquire. */
bool call_needs_inquiry(const struct attempt *attempt);
/* call_inquire - ask about the attempts that are still in ATTEMPT_SENT, and about those that have
 * ended in doubt. Suspends. **Returns** whether there were any; they may need awaiting again. */
bool call_inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
                  uint64_t deadline_ns);

#endif
