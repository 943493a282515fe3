/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_INSPECTION_H
#define SIM_INSPECTION_H

#include "kv/sim/cluster.h"

/* sim_inspect - run the world until a client has had the transcript of inspection.txt with one
 * member. The nodes must have converged, and serve the management API. @output may be NULL. */
void sim_inspect(struct sim_cluster *cluster, FILE *output);
/* sim_inspect_disks - after the last orderly stop, no unfinished checkpoint is left. */
void sim_inspect_disks(struct sim_cluster *cluster);

#endif
