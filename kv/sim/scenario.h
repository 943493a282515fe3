/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCENARIO_H
#define SIM_SCENARIO_H

#include "kv/sim/run.h"

/* A scenario is a name for options of a run. The seed still draws everything else, and a failure is
 * replayed with the options spelled out. */

struct sim_scenario {
    const char *name, *summary;
    const char *faults;   /* as --faults; each of them is on in every seed */
    const char *settings; /* as --set; may be NULL */
    uint32_t node_count, client_count;
    bool members;
};

/* Ends with a row without a name. */
extern const struct sim_scenario sim_scenarios[];

/* sim_scenario_apply - set the faults and settings of @run, and the counts that are still 0.
 * **Returns** 0; -SKEIN_ENOTFOUND. */
int sim_scenario_apply(const char *name, struct sim_run_options *run) SKEIN_MUST_CHECK;

#endif
