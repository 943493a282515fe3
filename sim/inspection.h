/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_INSPECTION_H
#define SIM_INSPECTION_H

#include "sim/cluster.h"

/* sim_inspect - run the world until a client has had the dialogue of inspection.txt with one
 * member. The nodes must have converged, and serve the management API. @transcript may be NULL. */
void sim_inspect(struct sim_cluster *cluster, FILE *transcript);
/* sim_inspect_disks - after the last orderly stop, no unfinished checkpoint is left. */
void sim_inspect_disks(struct sim_cluster *cluster);

#endif
