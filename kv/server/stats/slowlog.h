/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SLOWLOG_H
#define KV_SLOWLOG_H

#include "base/bytes.h"
#include "base/list.h"
#include "kv/server/stats/latency.h"
#include "replica/api/activity.h"

/*
 * SLOWLOG, and the spans of clients' commands. Both measure the same thing: one batch of pipelined
 * commands, or one command that is executed alone, from its submission to its reply.
 */

struct kv_slowlog_options {
    uint64_t threshold_ns; /* UINT64_MAX logs nothing */
    uint32_t entries_max;
    uint64_t latency_ns; /* the threshold of LATENCY; 0 records nothing */
};

struct kv_slowlog {
    struct skein_list entries; /* newest first */
    uint32_t count;
    uint64_t next_id;
    struct kv_latency latency;
};

/* A measurement in progress. One that begins within another does nothing. */
struct kv_measure {
    uint64_t begun_ns; /* 0 within another */
    struct trace_stages stages;
    struct skein_span span;
    struct slow_transaction transaction;
};

struct kv_arg;
struct kv_conn;

/* kv_measure_begin - @now_ns may be coarse. */
void kv_measure_begin(struct kv_measure *measure, uint64_t now_ns);
/* kv_measure_note_transaction - for the running fiber's measurement, if it has one. */
void kv_measure_note_transaction(struct slow_transaction transaction);
/* kv_measure_end_batch - the subject was @batch, and @other_count commands for other groups. */
void kv_measure_end_batch(struct kv_measure *measure, struct kv_conn *conn, struct bytes batch,
                          uint32_t other_count, int status, uint64_t now_ns);
/* kv_measure_end_command - the subject was @argv. A command that is repeated after a split is no
 * longer the one in @conn's parser. */
void kv_measure_end_command(struct kv_measure *measure, struct kv_conn *conn,
                            const struct kv_arg *argv, uint32_t argc);

/* kv_slowlog_newest - store up to @count_max entries, newest first, and return their number. */
uint32_t kv_slowlog_newest(const struct kv_slowlog *slowlog, struct slow_command *out_commands,
                           uint32_t count_max);

/* kv_slowlog_move - make the entries of @from the newest of @to. */
void kv_slowlog_move(struct kv_slowlog *to, struct kv_slowlog *from);
/* kv_slowlog_trim - drop the oldest entries beyond @count_max. */
void kv_slowlog_trim(struct kv_slowlog *slowlog, uint32_t count_max);

#endif
