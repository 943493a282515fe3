/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/timing.h"

#include "base/mem.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

_Static_assert(ENVELOPE_STAGE_COUNT == TRACE_FORWARD,
               "a leader reports the stages before this one");

struct request_trace {
    struct skein_trace_context parent;
    struct skein_span whole, forward; /* inert if this node exports no traces */
};

void
timing_begin(struct request *request, const struct skein_trace_context *parent)
{
    if (!parent || !(parent->flags & SKEIN_TRACE_SAMPLED)) {
        request->timing.begun_ns = skein_coarse_now_ns();
        return;
    }
    struct request_trace *trace = mem_zalloc(sizeof(*trace));
    request->timing.begun_ns = skein_now_ns();
    request->timing.trace = trace;
    trace->parent = *parent;
    (void)trace_begin_detached(&trace->whole,
                               request->kind == REPLICA_WRITE ? "replica.write" : "replica.read",
                               request->origin ? SKEIN_SPAN_SERVER : SKEIN_SPAN_INTERNAL, parent);
}

const struct skein_trace_context *
timing_forward(struct request *request, uint64_t now_ns)
{
    struct request_trace *trace = request->timing.trace;
    request->timing.sent_ns = now_ns;
    if (!trace)
        return NULL;
    if (trace->whole.record && !trace->forward.record)
        (void)trace_begin_detached(&trace->forward, trace_stage_names[TRACE_FORWARD],
                                   SKEIN_SPAN_CLIENT, &trace->whole.context);
    return trace->forward.record ? &trace->forward.context : &trace->parent;
}

void
timing_synced(struct replica *replica, uint64_t index, uint64_t now_ns)
{
    list_for_each (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        /* Record no sync time for an entry that is already committed: the followers were faster, so
         * this node's own sync did not delay it. */
        if (proposal->index <= index && !proposal->synced_ns && !proposal->committed_ns)
            proposal->synced_ns = now_ns;
    }
}

void
timing_committed(struct replica *replica, uint64_t index)
{
    list_for_each (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        if (proposal->index <= index && !proposal->committed_ns)
            proposal->committed_ns = skein_now_ns();
    }
}

void
timing_leave(struct request *request)
{
    struct request_timing *timing = &request->timing;
    timing->is_forwarded = request->state == REQUEST_FORWARDED;
    if (request->state == REQUEST_QUEUED) {
        timing->sent_ns = 0;
    } else if (request->state == REQUEST_PROPOSED) {
        timing->sent_ns = request->proposal->begun_ns;
        timing->synced_ns = request->proposal->synced_ns;
        timing->committed_ns = request->proposal->committed_ns;
    }
}

static uint64_t
within(uint64_t value, uint64_t low, uint64_t high)
{
    return value < low ? low : value > high ? high : value;
}

/* Splits a local request's time into stages. A stage that never ended gets all the remaining
 * time. */
static void
split_local(const struct request *request, uint64_t sent_ns, uint64_t end_ns,
            struct trace_stages *stages)
{
    const struct request_timing *timing = &request->timing;
    /* Count the time that a script ran before its entry was written (resolve.c) as applying, and
     * not as syncing. */
    uint64_t ran_ns = within(timing->leader_us[TRACE_APPLY] * UINT64_C(1000), 0, end_ns - sent_ns);
    sent_ns += ran_ns;
    uint64_t committed_ns =
        timing->committed_ns ? within(timing->committed_ns, sent_ns, end_ns) : end_ns;
    bool is_syncing = request->kind == REPLICA_WRITE && !timing->synced_ns && !timing->committed_ns;
    uint64_t synced_ns = is_syncing ? end_ns : within(timing->synced_ns, sent_ns, committed_ns);
    stages->ns[TRACE_SYNC] = synced_ns - sent_ns;
    stages->ns[TRACE_REPLICATE] = committed_ns - synced_ns;
    stages->ns[TRACE_APPLY] = ran_ns + end_ns - committed_ns;
}

/* Splits a forwarded request's time. Whatever the leader's stages do not cover counts as
 * forwarding. */
static void
split_forwarded(const struct request_timing *timing, uint64_t left_ns, struct trace_stages *stages)
{
    for (size_t i = 0; i < ENVELOPE_STAGE_COUNT; i++) {
        uint64_t ns = within(timing->leader_us[i] * UINT64_C(1000), 0, left_ns);
        stages->ns[i] += ns;
        left_ns -= ns;
    }
    stages->ns[TRACE_FORWARD] = left_ns;
}

static void
emit_stage(const struct request_trace *trace, enum trace_stage stage, uint64_t begun_ns,
           uint64_t ended_ns)
{
    struct skein_span span;
    (void)trace_begin_detached(&span, trace_stage_names[stage], SKEIN_SPAN_INTERNAL,
                               &trace->whole.context);
    trace_end_at(&span, 0, begun_ns, ended_ns);
}

static void
emit(const struct request *request, int status, const struct trace_stages *stages, uint64_t sent_ns)
{
    const struct request_timing *timing = &request->timing;
    struct request_trace *trace = timing->trace;
    uint64_t end_ns = timing->begun_ns + stages->total_ns, at_ns = sent_ns;
    bool ran_here = timing->sent_ns && !timing->is_forwarded;
    emit_stage(trace, TRACE_QUEUE, timing->begun_ns, sent_ns);
    for (enum trace_stage stage = TRACE_SYNC; ran_here && stage <= TRACE_APPLY; stage++) {
        if (stage != TRACE_SYNC || request->kind == REPLICA_WRITE)
            emit_stage(trace, stage, at_ns, at_ns + stages->ns[stage]);
        at_ns += stages->ns[stage];
    }
    if (timing->is_forwarded) {
        skein_span_set_number(&trace->forward, "skein.peer", request->attempt.target);
        trace_end_at(&trace->forward, status, sent_ns, end_ns);
    } else { /* any forward span belongs to a refused attempt, whose time counts as queued */
        trace_end_at(&trace->forward, -SKEIN_ENOTLEADER, timing->begun_ns, sent_ns);
    }
    skein_span_set_number(&trace->whole, "skein.node", request->replica->host->options.node);
    skein_span_set_number(&trace->whole, "skein.group", replica_number(request->replica));
    trace_end_at(&trace->whole, status, timing->begun_ns, end_ns);
}

struct trace_stages
timing_end(struct request *request, int status, uint64_t now_ns)
{
    struct request_timing *timing = &request->timing;
    /* Some of these times are coarse, and so may be slightly out of order. */
    uint64_t end_ns =
        within(within(now_ns, timing->committed_ns, UINT64_MAX), timing->begun_ns, UINT64_MAX);
    uint64_t sent_ns = timing->sent_ns ? within(timing->sent_ns, timing->begun_ns, end_ns) : end_ns;
    struct trace_stages stages = {end_ns - timing->begun_ns,
                                  {[TRACE_QUEUE] = sent_ns - timing->begun_ns}};
    if (timing->is_forwarded)
        split_forwarded(timing, end_ns - sent_ns, &stages);
    else
        split_local(request, sent_ns, end_ns, &stages);
    if (timing->trace && timing->trace->whole.record)
        emit(request, status, &stages, sent_ns);
    if (timing->trace)
        mem_free(timing->trace);
    timing->trace = NULL;
    return stages;
}
