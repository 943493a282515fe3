/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CASES_H
#define SIM_CASES_H

#include "sim/world/disk.h"
#include "tests/support/replica_cluster.h"

/* What a case can do only on the simulated machine. */

/* case_disk - the disk that all nodes share, for its faults and statistics. */
struct sim_disk *case_disk(void);
/* case_compute - the clock advances by @ns, and no other fiber runs. */
void case_compute(uint64_t ns);

#endif
