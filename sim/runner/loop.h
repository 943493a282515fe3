/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LOOP_H
#define SIM_LOOP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Where a child was when it ran out of processor time. The child only notes addresses, because it
 * may have been interrupted in malloc. Its parent has the same memory layout, and looks up their
 * names. */
struct sim_loop {
    void *frames[24];
    int frame_count;
    bool is_one_turn; /* one machine's turn took too long, and not the seed as a whole */
};

/* sim_loop_prepare - call this in the parent, before it forks. */
void sim_loop_prepare(void);
/* sim_loop_watch - in the child: fill @loop and end the process at SIGXCPU, or once a turn of a
 * machine of skein/sim.h has taken @turn_seconds_max, unless that is 0. */
void sim_loop_watch(struct sim_loop *loop, uint32_t turn_seconds_max);
/* sim_loop_describe - write the backtrace, or an empty text. */
void sim_loop_describe(const struct sim_loop *loop, char *out, size_t out_bytes);

#endif
