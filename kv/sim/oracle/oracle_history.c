/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/oracle/oracle.h"

void
sim_oracle_history(struct sim_cluster *cluster, FILE *report)
{
    const struct skein_linear_options options = {.step_count_max = 20000000,
                                                 .memory_bytes_max = (uint64_t)1 << 30,
                                                 .explain = report != NULL};
    struct skein_linear_result result;
    enum skein_linear_verdict verdict = skein_linear_check(cluster->history, &options, &result);
    if (report)
        skein_linear_print(cluster->history, &options, &result, report);
    skein_linear_result_deinit(&result);
    if (verdict == SKEIN_LINEAR_VIOLATION)
        sim_violation(cluster, SIM_SAFETY, "the history is not linearizable");
    if (verdict == SKEIN_LINEAR_UNDECIDED)
        sim_violation(cluster, SIM_SAFETY, "the history is too wide to be decided");
    size_t checked = skein_linear_checked_count(cluster->history);
    /* Time without a majority yields nothing to check, and faults may cause much of such time, so
     * it is subtracted below. */
    uint64_t whole_ns = cluster->plan.safety_ns + cluster->healed_ns;
    /* Subtract the outages twice, because the phase after the faults ends after a few operations
     * and so cannot make up for them. They are capped at the length of the phase with faults, or
     * else a run that hardly writes would need no operations at all. */
    uint64_t faulty_ns = cluster->plan.safety_ns;
    uint64_t lost_ns = 2 * (cluster->outage_ns < faulty_ns ? cluster->outage_ns : faulty_ns);
    if (lost_ns < cluster->write_gap_ns_max)
        lost_ns = cluster->write_gap_ns_max;
    uint64_t seconds = (lost_ns < whole_ns ? whole_ns - lost_ns : 0) / SECOND_NS;
    uint64_t least = SIM_CHECKED_PER_SECOND * seconds;
    /* With an operator only the calm phase counts, because each partition has its own outages.
     * The same holds with small tables, which keep clients waiting. */
    if (sim_plan_has_operator(&cluster->plan) || cluster->plan.small_tables)
        least = SIM_CALM_OPS * cluster->plan.client_count / 2;
    if (cluster->plan.copies) /* the clients begin after the copy */
        least = SIM_CALM_OPS * cluster->plan.client_count / 2;
    /* Expect fewer operations from distant clients, because each takes several round trips. */
    least = least * SECOND_NS / (SECOND_NS + 100 * cluster->plan.round_trip_ns_max);
    if (cluster->plan.transactions) /* transactions use up some of the clients' turns */
        least /= 2;
    if (checked < least)
        sim_violation(cluster, SIM_LIVENESS,
                      "only %zu operations were checked, %" PRIu64 " are the least", checked,
                      least);
}
