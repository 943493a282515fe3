/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The faults and the operator always leave one intact copy of every acknowledged write, so none may
 * ever be missed. Unlike the history, the ledger says so at once, and also applies to backups.
 */
#include "kv/sim/oracle/oracle.h"

void
oracle_ledger_reply(struct sim_cluster *cluster, struct oracle_ledger *ledger, uint32_t key,
                    uint64_t least, uint64_t value)
{
    if (value < least)
        sim_violation(cluster, SIM_SAFETY,
                      "an acknowledged write has disappeared: ledger:%u is %" PRIu64
                      ", and must be at least %" PRIu64,
                      key, value, least);
    else if (value > ledger->possible[key])
        sim_violation(cluster, SIM_SAFETY,
                      "ledger:%u is %" PRIu64 " after at most %" PRIu64 " increments", key, value,
                      ledger->possible[key]);
    if (value > ledger->acknowledged[key])
        ledger->acknowledged[key] = value;
}

void
oracle_ledger_backup(struct sim_cluster *cluster, const struct oracle_ledger *before,
                     const struct oracle_ledger *after, const uint64_t values[ORACLE_LEDGER_KEYS])
{
    for (uint32_t key = 0; key < ORACLE_LEDGER_KEYS; key++)
        if (values[key] < before->acknowledged[key] || values[key] > after->possible[key])
            sim_violation(cluster, SIM_SAFETY,
                          "a backup has ledger:%u at %" PRIu64 ", not at %" PRIu64 " to %" PRIu64,
                          key, values[key], before->acknowledged[key], after->possible[key]);
}

void
oracle_ledger_instant(struct sim_cluster *cluster, const struct oracle_increments *increments,
                      const uint64_t values[ORACLE_LEDGER_KEYS])
{
    uint64_t first_missing = UINT64_MAX, last_present = 0;
    for (uint32_t i = 0; i < ORACLE_INCREMENTS; i++) {
        const struct oracle_increment *one = &increments->ring[i];
        bool is_present = values[one->key] >= one->value;
        if (is_present && one->pipeline > last_present)
            last_present = one->pipeline;
        if (!is_present && one->pipeline < first_missing)
            first_missing = one->pipeline;
    }
    if (first_missing < last_present)
        sim_violation(cluster, SIM_SAFETY, "a backup has a write, but lacks an earlier one");
}
