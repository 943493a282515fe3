/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LINES_H
#define SIM_LINES_H

#include <stdbool.h>

/*
 * Slow lines (sim/world/net/net_line.h), whose draws have a random stream of their own.
 *
 * With `lines`, some nodes have a slow line for as long as the faults last. It may be too slow for
 * the clients' load, so it counts as a fault.
 *
 * With `copies`, every node has a slow line and there are no faults. The cluster's data is then
 * copied once, and judges require that this disturbs nobody and sends little more than the data.
 */

struct sim_cluster;
struct sim_plan;

/* sim_lines_draw - draw the plan's lines. Call it before the settings are applied. */
void sim_lines_draw(struct sim_plan *plan);
/* sim_lines_fit_copies - give a run with `copies` the timing and the sizes of a home cluster. */
void sim_lines_fit_copies(struct sim_plan *plan);
/* sim_lines_open - call this once all other hosts exist. */
void sim_lines_open(struct sim_cluster *cluster);
/* sim_lines_is_copying - whether a run with `copies` has yet to finish its copy. */
bool sim_lines_is_copying(const struct sim_cluster *cluster);
void sim_lines_close(struct sim_cluster *cluster);

#endif
