/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TRACE_H
#define SKEIN_TRACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Distributed tracing: spans, and W3C trace context.
 *
 *     struct skein_span span;
 *     skein_span_begin(&span, "checkout", SKEIN_SPAN_INTERNAL, NULL);
 *     skein_span_set_number(&span, "cart.items", count);
 *     rc = skein_replica_write(replica, command, bytes, reply, sizeof(reply), deadline_ns);
 *     skein_span_end(&span, rc);
 *
 * Each fiber has a current span. HTTP requests, RPC calls, messages and replica requests that the
 * fiber makes carry its context, and an HTTP or RPC handler runs within a span of its own. A new
 * fiber has no current span; give it a copy of the context to use as a parent.
 *
 * All of this does nothing until the shard exports traces (skein/telemetry.h).
 *
 * tracestate passes only through HTTP and RPC, within one fiber, and is not exported. Beyond 512
 * bytes its last entries are dropped, and a malformed one is dropped whole.
 */

/* In skein_trace_context.flags: the trace is being recorded. */
#define SKEIN_TRACE_SAMPLED 1u

/* What identifies a span across processes. It is a plain value. */
struct skein_trace_context {
    uint8_t trace_id[16];
    uint8_t span_id[8];
    uint8_t flags;
};

/* The size of a traceparent header's value, with its NUL. */
#define SKEIN_TRACE_TEXT_BYTES 56

/* skein_trace_parse - read a traceparent header. **Returns** 0; -SKEIN_EINVALID. */
int skein_trace_parse(const char *text, struct skein_trace_context *out_context) SKEIN_MUST_CHECK;

/* skein_trace_format - write a traceparent header's value. **Returns** @out. */
const char *skein_trace_format(const struct skein_trace_context *context,
                               char out[SKEIN_TRACE_TEXT_BYTES]);

/*
 * skein_trace_current - get the context of the running fiber's current span, or NULL. It is valid
 * until that span ends.
 */
const struct skein_trace_context *skein_trace_current(void);

/* The values are those of OTLP. */
enum skein_span_kind {
    SKEIN_SPAN_INTERNAL = 1,
    SKEIN_SPAN_SERVER,
    SKEIN_SPAN_CLIENT,
    SKEIN_SPAN_PRODUCER,
    SKEIN_SPAN_CONSUMER
};

struct skein_span_record;

/* A span in progress, usually on the stack. Its members are private. */
struct skein_span {
    struct skein_trace_context context;
    bool is_current;
    struct skein_span *outer;
    struct skein_span_record *record; /* NULL unless it is sampled */
    const char *state;                /* the tracestate header, or NULL */
};

/*
 * skein_span_begin - begin a span and make it the running fiber's current one. Spans of a fiber
 * must end in reverse order. None of the span functions suspends.
 * @name: is copied. Keep the number of different names small.
 * @parent: a context from elsewhere. If it is NULL, the parent is the current span, and without one
 * a new trace begins.
 */
void skein_span_begin(struct skein_span *span, const char *name, enum skein_span_kind kind,
                      const struct skein_trace_context *parent);

/* skein_span_is_recording - check whether attributes are kept, so that costly ones can be skipped.
 */
bool skein_span_is_recording(const struct skein_span *span);

/*
 * skein_span_set_text, skein_span_set_number - add an attribute, or replace the one with the same
 * @key. The strings are copied. A span keeps 16 attributes and 768 bytes of text, and counts those
 * that do not fit. A value is cut at 256 bytes, and bytes that are not UTF-8 are replaced.
 */
void skein_span_set_text(struct skein_span *span, const char *key, const char *value);
void skein_span_set_number(struct skein_span *span, const char *key, int64_t value);

/* skein_span_end - end a span and queue it for export. A negative @status marks it as failed. */
void skein_span_end(struct skein_span *span, int64_t status);

#ifdef __cplusplus
}
#endif

#endif
