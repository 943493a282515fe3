/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TRUSTED_TIME_H
#define REPLICA_TRUSTED_TIME_H

#include <stdint.h>

/*
 * The wall time that a leader may stamp on entries. Log time never goes back, so one stamp from a
 * clock that is ahead would expire keys early for a long time. A clock that is behind only delays
 * expiry. Two rules therefore err on the late side:
 *
 *   - a node follows a large forward jump of its own clock only once the jump has lasted;
 *   - a leader stamps no time that a majority of the voters' clocks has not reached.
 */

#define TRUSTED_JUMP_MS INT64_C(60000)
#define TRUSTED_JUMP_LASTS_MS INT64_C(600000)
/* Allows for ordinary skew, and for the delay of the messages that report the clocks. */
#define TRUSTED_SLACK_MS INT64_C(2000)

struct replica;

/* A wall clock as its distance from the boot clock, which does not jump. Zeroed: not yet read. */
struct steady_clock {
    int64_t offset_ms;
    int64_t jumped_at_ms; /* by the boot clock; 0: no jump is pending */
};

/* steady_clock_read - @wall_ms, without a forward jump that has not lasted yet. Pure. */
uint64_t steady_clock_read(struct steady_clock *clock, uint64_t wall_ms, uint64_t boot_ms);

/* trusted_own_ms - this node's steady clock, as it reports it to its peers. */
uint64_t trusted_own_ms(struct steady_clock *clock);
/* trusted_offset_ms - what a peer's report of @wall_ms is stored as. */
int64_t trusted_offset_ms(uint64_t wall_ms);
/* trusted_time_ms - the latest time that a leader of @replica may stamp now; 0 if it knows none. */
uint64_t trusted_time_ms(struct replica *replica);

#endif
