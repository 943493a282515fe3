/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PATTERN_GATHER_H
#define MSG_PATTERN_GATHER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Decides when a fiber that forwards publications pauses, so that more of them share one write and
 * one wake-up of each subscriber. A turn of that fiber forwards everything that is waiting, and a
 * window is the longest pause. Zeroed memory is a feed that has not been measured yet.
 *
 * - A pause only follows a turn, so the first message after a silence never waits.
 * - Gathering starts after a whole period of frequent turns. A proxy behind a publisher that
 *   gathers has one turn in each window, and therefore adds no delay of its own.
 * - Gathering ends when the rate falls, because the sender may be waiting for answers to its
 *   messages. Each such attempt doubles the period before the next one.
 */
struct msg_gather {
    size_t count, bytes; /* of the current turn; the caller adds to them */

    uint64_t period_ns; /* when the measurement began */
    uint64_t period_turn_count, period_count, period_bytes;
    unsigned failure_count; /* attempts in a row that have slowed the feed down */

    /* Messages in a window, in sixteenths: before gathering, and since. 0 while it is measuring. */
    uint64_t expected, average;
};

/* msg_gather_end_turn - a window that holds @batch_bytes gains nothing from a pause.
 * **Returns** whether to pause for @window_ns. */
bool msg_gather_end_turn(struct msg_gather *gather, uint64_t window_ns, size_t batch_bytes,
                         uint64_t now_ns);

#endif
