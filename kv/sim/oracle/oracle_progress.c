/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/oracle/oracle.h"

/* By then every group has had its first leader. */
#define FORMED_NS (5 * SECOND_NS)

void
sim_oracle_progress(struct sim_cluster *cluster, uint32_t majority)
{
    uint32_t stuck = sim_workload_stuck_client(cluster, 1);
    if (stuck)
        sim_violation(cluster, SIM_LIVENESS,
                      "client %u got nowhere although the nodes of bits %u were healed", stuck,
                      majority);
}

/* Reads do not prove progress, because some may be stale. */
void
sim_oracle_all_wrote(struct sim_cluster *cluster, uint64_t after_ns)
{
    uint32_t stuck = sim_workload_unwritten_client(cluster);
    if (stuck)
        sim_violation(cluster, SIM_LIVENESS,
                      "client %u could not write in the %u s after the faults", stuck,
                      (unsigned)(after_ns / SECOND_NS));
}

void
sim_oracle_written(struct sim_cluster *cluster, uint64_t begun_ns)
{
    uint64_t now_ns = cluster->world.now_ns, before_ns = cluster->written_ns;
    cluster->written_ns = now_ns;
    if (now_ns - (before_ns ? before_ns : SIM_TIME_START) > SECOND_NS &&
        !cluster->workload_stopping)
        cluster->outage_ns += now_ns - (before_ns ? before_ns : SIM_TIME_START);
    if (before_ns && !cluster->workload_stopping && now_ns - before_ns > cluster->write_gap_ns_max)
        cluster->write_gap_ns_max = now_ns - before_ns;
    if (cluster->faults_on && begun_ns > SIM_TIME_START + FORMED_NS &&
        now_ns - begun_ns > cluster->write_ns_max)
        cluster->write_ns_max = now_ns - begun_ns;
}
