/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_READ_REPORT_H
#define REPLICA_READ_REPORT_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * A follower tells the leader about the reads that it has answered itself, because the leader
 * chooses which keys to evict and measures a partition's load. A report is only a hint, so one that
 * cannot be sent is dropped.
 */

struct host;
struct replica;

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

#endif
