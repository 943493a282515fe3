/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_REPEAT_H
#define SIM_REPEAT_H

#include "sim/runner/runner.h"
#include "sim/world/trace.h"

/* Finds out whether a job is deterministic, by running it twice. */

/* sim_repeat_open - open a recording that child processes share. **Returns** NULL without
 * memory. */
struct sim_recording *sim_repeat_open(void);
/* sim_repeat_close - free @recording, which may be NULL. */
void sim_repeat_close(struct sim_recording *recording);
/* sim_repeat_enter - call this in the child, before its run. A repetition prints nothing from then
 * on. */
void sim_repeat_enter(struct sim_recording *recording);
/* sim_repeat_compare - fill first->difference if the two runs differ. */
void sim_repeat_compare(const struct sim_recording *recording, struct sim_job *first,
                        const struct sim_job *again);

#endif
