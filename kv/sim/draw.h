/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SIM_DRAW_H
#define KV_SIM_DRAW_H

#include "kv/sim/run.h"
#include "sim/draw/draw.h"

/* sim_draw_run - like sim_draw_trace, for a run of the store. */
void sim_draw_run(FILE *trace, const struct sim_run_options *options,
                  const struct sim_run_result *result, FILE *page);

#endif
