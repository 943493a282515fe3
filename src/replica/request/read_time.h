/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_READ_TIME_H
#define REPLICA_READ_TIME_H

#include <stdbool.h>
#include <stdint.h>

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

struct replica;
struct request;

/* read_time_overdue_ns - by how much the machine's earliest timer is later than a commit explains;
 * usually 0. @now_ms is replica_now_ms. */
uint64_t read_time_overdue_ns(struct replica *replica, uint64_t now_ms);
/* read_time_holds - whether @request must wait. If so, the timer's fiber advances log time, and
 * then has the reads looked at again. */
bool read_time_holds(struct replica *replica, const struct request *request, uint64_t overdue_ns,
                     uint64_t now_ns);

#endif
