/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TIMING_H
#define REPLICA_TIMING_H

#include "core/trace/trace.h"
#include "replica/wire/envelope.h"

/*
 * Measures how long a request spends in each stage, for SLOWLOG and for traces.
 *
 * The timestamps are kept for every request, because its proposal records most of them anyway. A
 * leader returns its stages with the reply to a forwarded request. Spans are made afterwards from
 * the same times, and only for a request whose trace is sampled.
 */

struct request;

struct request_timing {
    /* Each time is 0 until its event has happened. `sent_ns` is when the request was proposed,
     * joined a round of reads or was last forwarded. */
    uint64_t begun_ns, sent_ns, synced_ns, committed_ns;
    uint32_t leader_us[ENVELOPE_STAGE_COUNT]; /* from the reply to a forwarded request */
    bool is_forwarded;
    struct request_trace *trace; /* NULL unless it is sampled */
};

/* timing_begin - a request is queued. @parent is its caller's context, or NULL. */
void timing_begin(struct request *request, const struct skein_trace_context *parent);
/* timing_forward - record that @request is being forwarded. **Returns** the context to send along,
 * or NULL. */
const struct skein_trace_context *timing_forward(struct request *request, uint64_t now_ns);
/* timing_leave - copy the times that @request needs before it leaves its queue, proposal or
 * round. */
void timing_leave(struct request *request);
/* timing_end - emit the spans of a finished @request, and split its time up to @now_ns into
 * stages. */
struct trace_stages timing_end(struct request *request, int status, uint64_t now_ns);

struct replica;
/* timing_synced, timing_committed - the entries up to @index have just reached that state. */
void timing_synced(struct replica *replica, uint64_t index, uint64_t now_ns);
void timing_committed(struct replica *replica, uint64_t index);

#endif
