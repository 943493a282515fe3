/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PARTITIONS_H
#define SIM_PARTITIONS_H

#include "cluster/partition/node.h"
#include "sim/world/disk.h"
#include "skein/partition.h"
#include "skein/sim.h"

/* Counters on skein/partition.h in the simulator, for the library's tests and its benchmark. */

#define SIM_COUNTERS_PORT 7100
#define SIM_COUNTER_COUNT 24u
/* A command is one byte: a counter's number. With a u32 after it, the reply has so many further
 * bytes, which count from 0 to 250 over and over. This query instead lists the counters above 0. */
#define SIM_COUNTERS_PRESENT 0xffu

/* sim_partitions_open - start the counters on machine @number, with the scheme and the policy of
 * @options. The first @root_count machines are the root. **Returns** as skein_partitions_open. */
int sim_partitions_open(struct skein_partitions **out_node, uint32_t number, uint32_t root_count,
                        struct skein_partitions_options options) SKEIN_MUST_CHECK;
/* sim_partitions_open_with - the same, after @adjust has changed the complete options. */
int sim_partitions_open_with(struct skein_partitions **out_node, uint32_t number,
                             uint32_t root_count, struct skein_partitions_options options,
                             void (*adjust)(struct skein_partitions_options *options),
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* sim_partitions_corrupt - delete the identity of every partition replica on the disk of a machine
 * that is down.
 */
void sim_partitions_corrupt(struct sim_disk *disk);

#endif
