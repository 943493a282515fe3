/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PARTITIONS_H
#define SIM_PARTITIONS_H

#include "cluster/partition/node.h"
#include "sim/run.h"
#include "skein/partition.h"

/*
 * Partitions under the faults of skein/sim.h, while operators split, move and drain them. Clients
 * increment and read a few counters. A ledger outside the nodes checks each counter: no value is
 * returned twice, none is older than what was acknowledged before its call, and none counts more
 * increments than may have been applied.
 *
 * Odd seeds run skein/partition.h, with clients on every shard. Even seeds run the store, which
 * mostly starts unpartitioned, with RESP clients on another machine.
 */

#define SIM_COUNTER_COUNT 24u
/* A command is one byte: a counter's number. This query instead lists the counters above 0. */
#define SIM_COUNTERS_PRESENT 0xffu

/* sim_partitions_run - as sim_run. It uses the seed, nodes, groups, seconds, trace and log, and
 * injects no faults if all kinds are switched off. */
void sim_partitions_run(const struct sim_run_options *options, struct sim_run_result *out_result);

/* ---- partitions_machine.c ---- */
/* sim_partitions_open - start the counters on machine @number, with the scheme and the policy of
 * @options. The first @root_count machines are the root. **Returns** as skein_partitions_open. */
int sim_partitions_open(struct skein_partitions **out_node, uint32_t number, uint32_t root_count,
                        struct skein_partitions_options options) SKEIN_MUST_CHECK;
/* sim_partitions_log - log the state of each of the node's cells. Suspends. */
void sim_partitions_log(struct partition_shard *shard);
/* sim_partitions_corrupt - delete the identity of every cell on the disk of a machine that is down.
 */
void sim_partitions_corrupt(struct sim_disk *disk);

#endif
