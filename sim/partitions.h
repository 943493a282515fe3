/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PARTITIONS_H
#define SIM_PARTITIONS_H

#include "sim/run.h"
#include "skein/partition.h"

/*
 * skein/partition.h under the faults of skein/sim.h. The state is a few counters. Clients on every
 * shard of every node increment and read them while operators split, move and drain. A ledger
 * outside the nodes checks each counter: no value is returned twice, none is older than what was
 * acknowledged before its call, and none counts more increments than may have been applied.
 */

#define SIM_COUNTER_COUNT 24u
/* A command is one byte: a counter's number. This query instead lists the counters above 0. */
#define SIM_COUNTERS_PRESENT 0xffu

/* sim_partitions_run - as sim_run. It uses the seed, the nodes, the seconds and the trace,
 * and injects no faults if all kinds are switched off. */
void sim_partitions_run(const struct sim_run_options *options, struct sim_run_result *out_result);

/* ---- partitions_machine.c ---- */
extern const struct skein_machine_ops sim_counters_ops;
bool sim_counters_drop(void *machine, const struct skein_partition_range *keep);

#endif
