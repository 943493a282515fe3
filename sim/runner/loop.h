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
    /* The simulated time at which sim_loop_gives_up was true, or 0. A repetition gets that of the
     * first run, and stops at the same event. */
    uint64_t given_up_ns;
    bool is_repetition;
};

/* sim_loop_prepare - call this in the parent, before it forks. */
void sim_loop_prepare(void);
/* sim_loop_watch - in the child: fill @loop and end the process at SIGXCPU, or once a turn of a
 * machine of skein/sim.h has taken @turn_seconds_max, unless that is 0. */
void sim_loop_watch(struct sim_loop *loop, uint32_t turn_seconds_max);
/* sim_loop_cpu_ns - the processor time of this process. */
uint64_t sim_loop_cpu_ns(void);
/* sim_loop_gives_up - whether a run should end at the simulated time @now_ns, because the child has
 * used @cpu_ns_max of processor time. It is false in a process that no runner has started. */
bool sim_loop_gives_up(uint64_t now_ns, uint64_t cpu_ns_max);
/* sim_loop_describe - write the backtrace, or an empty text. */
void sim_loop_describe(const struct sim_loop *loop, char *out, size_t out_bytes);

#endif
