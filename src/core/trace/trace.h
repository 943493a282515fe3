/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_TRACE_H
#define CORE_TRACE_H

#include "base/prng.h"
#include "skein/fiber.h"
#include "skein/telemetry.h"

/*
 * The internals of skein/trace.h, for the layers that create spans and the layer that exports them.
 */

#define TRACE_ATTRIBUTES_MAX 16
#define TRACE_TEXT_BYTES 768
/*
 * The size of a trace context as Skein processes exchange it: the trace id, the span id and the
 * flags.
 */
#define TRACE_CONTEXT_BYTES 25u
_Static_assert(sizeof(struct skein_trace_context) == TRACE_CONTEXT_BYTES, "it is sent as it is");

struct skein_span_record {
    struct skein_span_data data;
    struct skein_span_record *next; /* in the tracer's queue */
    uint64_t begun_ns;
    size_t text_bytes;
    struct skein_attribute attributes[TRACE_ATTRIBUTES_MAX];
    char text[TRACE_TEXT_BYTES];
};

/* A shard's sampler, and its queue of finished spans. */
struct tracer {
    struct prng ids;
    uint64_t threshold; /* a trace is sampled if the last 56 bits of its id are below this */
    bool follow_parent;
    uint64_t wall_offset_ns; /* from monotonic to wall-clock time */
    struct skein_span_record *first, *last;
    uint32_t count, count_max;
    uint32_t wake_count; /* at this many spans, `filled` is woken */
    struct skein_waitq filled;
    uint64_t overflow_count;
};

/* trace_install - set the shard's tracer, or remove it with NULL. **Returns** false if there is
 * one already. */
bool trace_install(struct tracer *tracer);

extern __thread unsigned trace_installed_count;
/*
 * trace_may_be_on - return false if no shard of this thread has a tracer. It is cheap enough for
 * hot paths.
 */
static inline bool
trace_may_be_on(void)
{
    return __builtin_expect(trace_installed_count != 0, 0);
}

/* trace_is_valid - whether both the trace id and the span id are non-zero. */
bool trace_is_valid(const struct skein_trace_context *context);

/* trace_current_span - the running fiber's current span, or NULL. */
struct skein_span *trace_current_span(void);

/* trace_begin_detached - like skein_span_begin, but the span does not become current, so it may end
 * at any time and in any fiber. **Returns** false, with @span inert, if the shard has no tracer. */
bool trace_begin_detached(struct skein_span *span, const char *name, enum skein_span_kind kind,
                          const struct skein_trace_context *parent);
/* trace_adopt - make @context current until skein_span_end, without a span of its own. */
void trace_adopt(struct skein_span *span, const struct skein_trace_context *context);
/* trace_rename - give a span a name that was not known when it began. */
void trace_rename(struct skein_span *span, const char *name);
/* trace_fail - flag a span as failed, for a reason that has no error code. */
void trace_fail(struct skein_span *span, const char *why);
/* trace_end_at - end a span that covers the monotonic times @begun_ns to @ended_ns. */
void trace_end_at(struct skein_span *span, int64_t status, uint64_t begun_ns, uint64_t ended_ns);

/*
 * The stages in which a replicated request spends its time. They follow each other and do not
 * overlap.
 */
enum trace_stage {
    TRACE_QUEUE,     /* waiting for a leader, and for a place in a log entry */
    TRACE_SYNC,      /* the leader's log write */
    TRACE_REPLICATE, /* waiting for a majority after that */
    TRACE_APPLY,     /* the state machine, including earlier commands */
    TRACE_FORWARD,   /* to the leader and back */
    TRACE_STAGE_COUNT
};
extern const char *const trace_stage_names[TRACE_STAGE_COUNT];

struct trace_stages {
    uint64_t total_ns;
    uint64_t ns[TRACE_STAGE_COUNT];
};

/*
 * trace_watch_stages - from now on, record in @stages how long each stage of the running fiber's
 * slowest replicated request took, whether or not it is traced. Pass NULL to stop.
 */
void trace_watch_stages(struct trace_stages *stages);
/* trace_watched_stages - what the running fiber has passed to trace_watch_stages, or NULL. */
struct trace_stages *trace_watched_stages(void);

#endif
