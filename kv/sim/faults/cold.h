/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_COLD_H
#define SIM_COLD_H

#include <stdbool.h>

/*
 * Makes the simulated tables in LMDB cold: they keep losing their pages from memory (table/cold.h).
 * A read that blocks on such a page pauses its machine, and it is a violation if a shard makes more
 * than SIM_COLD_READS_MAX of them before it next looks for events.
 */

#define SIM_COLD_READS_MAX 8u

/* sim_cold_start - for the tables that this thread opens until sim_cold_stop. */
void sim_cold_start(void (*on_violation)(void *owner, const char *why), void *owner);
void sim_cold_stop(void);
/* sim_cold_set_tool - the calling machine runs an offline tool now, or no longer. Its reads still
 * take their time, but may block, because no client or peer waits for its shard. */
void sim_cold_set_tool(bool on);
/* sim_cold_excuse - around an oracle's reads of a node's table, which take no time. It nests. */
void sim_cold_excuse(bool on);

#endif
