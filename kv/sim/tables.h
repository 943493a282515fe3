/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_TABLES_H
#define SIM_TABLES_H

#include "kv/sim/cluster.h"

/* sim_tables_draw - draw whether the run has small tables, and their sizes, from a separate random
 * stream. sim_tables_fit - adapt them to the finished plan. */
void sim_tables_draw(struct sim_plan *plan);
void sim_tables_fit(struct sim_plan *plan);

/* sim_tables_widen - give every node's pops a place, because after the faults each client must make
 * progress. */
void sim_tables_widen(struct sim_plan *plan);

/* sim_tables_check_baseline - after the clients have left, let the lifetimes pass, and require that
 * the sessions of pops and their replies are gone. */
void sim_tables_check_baseline(struct sim_cluster *cluster);

#endif
