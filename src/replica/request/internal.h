/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_INTERNAL_H
#define REPLICA_REQUEST_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/wire.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- follower_reads.c ---- */

/*
 * Where a linearizable read with replica_call.prefers_local is answered
 * (docs/design/replication.md). A follower asks the leader for a read index and answers
 * from its own state, as at REPLICA_FOLLOWER. But it forwards the read instead of waiting for
 * anything that the leader need not wait for.
 *
 * 1. Both routes are linearizable, so nothing here decides whether a reply is correct.
 * 2. A read changes its route at most once: request_requeue clears prefers_local.
 */

struct read_batch;
struct replica;

/* follower_reads_route - leave the queued reads to the leader unless this replica can answer them
 * promptly. **Returns** whether any stays here. */
bool follower_reads_route(struct replica *replica, uint64_t now_ns);

/* follower_reads_review - forward the reads whose index will not come, or is not applied in time.
 * Call it after each turn and each tick. */
void follower_reads_review(struct replica *replica);

/* follower_reads_forward - forward those reads of @batch that the leader may answer. */
void follower_reads_forward(struct replica *replica, struct read_batch *batch);

/* follower_reads_asked_ns - since when such a read has waited for its index; 0 if none does. */
uint64_t follower_reads_asked_ns(const struct replica *replica);

/* ---- read_report.c ---- */

/*
 * A follower tells the leader about the reads that it has answered itself, because the leader
 * chooses which keys to evict and measures a partition's load. A report is only a hint, so one that
 * cannot be sent is dropped.
 */

struct host;

/* read_report_usage - the buffer in which the next query records the keys that it uses
 * (replica_command.usage_records); NULL on a leader. If many records have piled up, it sends them
 * first. */
struct wire_writer *read_report_usage(struct replica *replica);

/* read_report_send_usage - call this before sending the leader a request. The usage records then
 * share its packet, and precede a write that may cause an eviction. */
void read_report_send_usage(struct replica *replica);

/* read_report_tick - send the usage records and the load that have not been reported yet. */
void read_report_tick(struct replica *replica);

/* read_report_on_message - take an ENVELOPE_READ_REPORT. */
void read_report_on_message(struct host *host, struct bytes message);

/* ---- read_time.c ---- */

/*
 * Log time stands still during an outage, an election or a pause, so the first reads afterwards
 * would find keys that have long expired. Such a read waits until log time has advanced.
 *
 * 1. A node's clock decides only whether a read waits. What the read finds depends on the log
 * alone.
 * 2. A read waits for at most one command that was submitted after it began, however the leader
 *    stamps that command. So clocks that disagree cannot hold it up for longer.
 * 3. While the leader's timer is punctual (replica/log_timer.h), reads do not wait for it.
 */

struct request;

/* read_time_has_no_timer - true only if nothing waits for log time. It reads no clock. */
bool read_time_has_no_timer(struct replica *replica);
/* read_time_overdue_ns - by how much the machine's earliest timer is later than a commit explains;
 * usually 0. @now_ms is replica_now_ms. */
uint64_t read_time_overdue_ns(struct replica *replica, uint64_t now_ms);
/* read_time_holds - whether @request must wait. If so, the timer's fiber advances log time, and
 * then has the reads looked at again. */
bool read_time_holds(struct replica *replica, const struct request *request, uint64_t overdue_ns,
                     uint64_t now_ns);

/* ---- window.c ---- */

/*
 * Which request ids of one origin have been seen. Ids ascend at the origin; messages may be
 * repeated and reordered. An id is taken once; one that is older than the window is refused, as it
 * cannot be told from a repeat.
 */
#define WINDOW_IDS 16384u

struct window {
    uint64_t highest;
    uint64_t bits[WINDOW_IDS / 64];
};

/* window_take - true: the first time, execute it. */
bool window_take(struct window *window, uint64_t id);

#endif
