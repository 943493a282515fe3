/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "kv/sim/oracle/oracle.h"

uint64_t
oracle_lineage(const struct replica *replica)
{
    const uint8_t *id = replica->host->identity.map.cluster;
    return (wire_load(id, 8) ^ wire_load(id + 8, 8)) | 1;
}

/* A recovery founds a new cluster, whose log has nothing to do with the old one's. */
static void
succeed(struct oracle_group *known, uint64_t lineage)
{
    uint64_t former[ORACLE_LINEAGES] = {known->lineage};
    memcpy(former + 1, known->former_lineages, sizeof former - sizeof former[0]);
    oracle_group_deinit(known);
    memcpy(known->former_lineages, former, sizeof former);
    known->lineage = lineage;
}

bool
oracle_one_cluster(const struct oracle_view *view, bool serves)
{
    struct oracle_group *known = view->known;
    uint64_t lineage = oracle_lineage(view->replica);
    if (known->lineage == 0 && serves)
        known->lineage = lineage;
    if (known->lineage == 0 || known->lineage == lineage)
        return true;
    /* The last leader of a lost majority takes a while to notice, and commits nothing meanwhile. */
    for (size_t i = 0; i < ORACLE_LINEAGES; i++)
        if (known->former_lineages[i] == lineage)
            return false;
    if (!serves)
        return false;
    if (sim_operator_recovers(view->cluster)) {
        succeed(known, lineage);
        return true;
    }
    oracle_violation(view, "node %u leads a second cluster", view->number);
    return false;
}
