/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LOG_CLOCK_H
#define REPLICA_LOG_CLOCK_H

#include <stdint.h>

/*
 * Log time: what leaders stamp on entries, in ms, and what ends keys and sessions. It never goes
 * back, and is the wall clock's, unless a stamp in the log is ahead of it: a leader's clock was
 * wrong, or is now. Then it goes on from that stamp at 63/64 of the time that passes, until the
 * wall clock has caught up. If it waited for the wall clock instead, one leader whose clock was a
 * year ahead for a moment would let nothing expire for a year.
 *
 * Zeroed is a clock that has seen no stamp.
 */
struct log_clock {
    uint64_t time_ms;        /* highest seen in the log or stamped */
    uint64_t from_ms, at_ns; /* whence it goes on: the last that was seen, and when, monotonic */
};

/* log_clock_see - @time_ms stands in the log, or in a checkpoint. */
void log_clock_see(struct log_clock *clock, uint64_t time_ms, uint64_t now_ns);
/* log_clock_stamp - the log time of an entry that is proposed now. */
uint64_t log_clock_stamp(struct log_clock *clock, uint64_t wall_ms, uint64_t now_ns);

#endif
