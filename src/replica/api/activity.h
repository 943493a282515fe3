/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ACTIVITY_H
#define REPLICA_ACTIVITY_H

#include "core/trace/trace.h"
#include "replica/txn/contention.h"

/* A node's slow requests and contended keys, as operators see them. */

/* Each node reports so many, and every member gets that report each second. */
#define SLOW_COUNT_MAX 16

/* Of a transaction; zeros for any other command. */
struct slow_transaction {
    uint32_t partition_count, conflict_count;
};

/* A command without its arguments, which may be shown to those who may not read data. */
struct slow_command {
    uint64_t time_ms, took_ns;
    struct trace_stages stages;
    const char *cause; /* the name of the longest stage, or "other" */
    uint32_t more_count;
    struct slow_transaction transaction;
    char name[64];
};

/* slow_command_of - the times of a command that has just ended. @stages are read only if they have
 * a total_ns, which @took_ns is not below. */
struct slow_command slow_command_of(const struct trace_stages *stages, uint64_t took_ns);

/* ---- those of a typed service; any shard may call these ---- */

struct activity;
struct activity *activity_open(void);
/* activity_close - @activity may be NULL. */
void activity_close(struct activity *activity);
void activity_set_threshold(struct activity *activity, uint64_t slow_ns);

struct activity_measure {
    struct activity *activity; /* NULL if nothing is measured */
    uint64_t begun_ns;
    struct trace_stages stages;
    /* The caller may set these. */
    uint32_t more_count;
    struct slow_transaction transaction;
};

/* activity_begin, activity_end - enclose a @request of the running fiber. They do nothing if
 * @activity is NULL, or within another measurement. */
void activity_begin(struct activity *activity, struct activity_measure *out_measure);
void activity_end(struct activity_measure *measure, struct bytes request);

/* activity_note_conflict - a transaction has met a rival on the key of @request. @activity may be
 * NULL. */
void activity_note_conflict(struct activity *activity, struct bytes request);

struct activity_view {
    struct slow_command slow[SLOW_COUNT_MAX]; /* the newest first */
    uint32_t slow_count;
    struct txn_contention contention;
};

/* activity_view - get a copy, with its keys sorted. **Ownership**: mem_free. */
struct activity_view *activity_view(struct activity *activity);

#endif
