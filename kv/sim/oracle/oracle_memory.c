/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/oracle/oracle.h"

#define MEMORY_BYTES_MAX ((uint64_t)512 << 20)

void
sim_oracle_memory(struct sim_cluster *cluster, uint64_t bytes_max)
{
    if (bytes_max > MEMORY_BYTES_MAX)
        sim_violation(cluster, SIM_SAFETY, "a node used %" PRIu64 " bytes of memory", bytes_max);
}

void
sim_oracle_leaks(struct sim_cluster *cluster, const struct sim_host *host)
{
    if (cluster->plan.leaks && (host->leaked_bytes > 0 || host->leaked_file_count > 0))
        sim_violation(cluster, SIM_SAFETY,
                      "node %u has ended in order, but kept %zu bytes and %zu files", host->number,
                      host->leaked_bytes, host->leaked_file_count);
}
