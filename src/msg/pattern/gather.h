/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PATTERN_GATHER_H
#define MSG_PATTERN_GATHER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Decides when a fiber that forwards publications pauses, so that more of them share one write and
 * one wake-up of each subscriber. In one "turn" that fiber forwards everything that is waiting. A
 * "window" is the length of one pause. A zeroed struct is valid, and starts by measuring the feed.
 *
 * - A pause only follows a turn, so the first message after a silence never waits.
 * - Gathering starts after a measuring period with at least 1.5 turns per window. A proxy whose
 *   publisher already gathers has only one turn per window, so it adds no delay of its own.
 * - Gathering ends when the message rate falls, because the sender may be waiting for answers to
 *   its messages. Each such failed attempt doubles the next measuring period.
 */
struct msg_gather {
    size_t count, bytes; /* the size of the current turn; the caller adds to these */

    uint64_t period_ns; /* when the measurement began */
    uint64_t period_turn_count, period_count, period_bytes;
    unsigned failure_count; /* attempts in a row that have slowed the feed down */

    /* Messages per window, times 16. `expected` was measured before gathering began, and `average`
     * is the moving average since then. Both are 0 during a measuring period. */
    uint64_t expected, average;
};

/* msg_gather_end_turn - account for a finished turn. A feed that sends @batch_bytes in one window
 * fills its writes anyway, and is not paused. **Returns** whether to pause for @window_ns. */
bool msg_gather_end_turn(struct msg_gather *gather, uint64_t window_ns, size_t batch_bytes,
                         uint64_t now_ns);

#endif
