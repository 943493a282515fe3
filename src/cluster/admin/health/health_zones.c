/* SPDX-License-Identifier: Apache-2.0 */
/* Whether the loss of one zone would stop a Raft group. With fewer than three zones no placement
 * could prevent that, so it is not reported. */
#include "cluster/admin/internal.h"
#include "cluster/partition/report/redundancy.h"

#define ZONE_COUNT_MIN 3u

/* Empty if it has none. The map also knows the zone of a node that is down, but not a witness's. */
static const char *
zone_of(struct health *health, uint32_t number)
{
    const struct partition_node_summary *listed = partition_map_status_node(&health->map, number);
    const struct health_node *node = health_node(health, number);
    if (listed && listed->zone[0])
        return listed->zone;
    return report_text(node ? node->report : NULL, FIGURE_ZONE);
}

/* A node that is down counts, because that is how a zone is lost. */
static bool
could_vote(const struct health *health, uint32_t number, bool is_for_root)
{
    const struct partition_node_summary *listed = partition_map_status_node(&health->map, number);
    const struct replica_member *member = member_list_find(&health->members, number);
    if (member && member->roles == RAFT_LEARNER)
        return false;
    return (member && is_for_root) || (listed && strcmp(listed->state, "active") == 0);
}

static bool
has_enough_zones(struct health *health, bool is_for_root)
{
    const char *zones[ZONE_COUNT_MIN];
    uint32_t count = 0;
    for (uint32_t i = 0; i < health->node_count && count < ZONE_COUNT_MIN; i++) {
        const char *zone = zone_of(health, health->nodes[i].number);
        bool is_new = zone[0] && could_vote(health, health->nodes[i].number, is_for_root);
        for (uint32_t k = 0; k < count; k++)
            is_new &= strcmp(zones[k], zone) != 0;
        if (is_new)
            zones[count++] = zone;
    }
    return count == ZONE_COUNT_MIN;
}

/* NULL if there is none. A group of one or two voters has the problem no_redundancy instead. */
static const char *
majority_zone(struct health *health, const struct replica_reports *group)
{
    const struct replica_quorum quorum = redundancy_quorum(group, RAFT_VOTER);
    for (uint32_t i = 0; quorum.voter_count >= ZONE_COUNT_MIN && i < quorum.voter_count; i++) {
        const char *zone = zone_of(health, quorum.voters[i].node);
        uint32_t count = 1;
        for (uint32_t k = i + 1; k < quorum.voter_count; k++)
            count += strcmp(zone, zone_of(health, quorum.voters[k].node)) == 0;
        if (zone[0] && 2 * count > quorum.voter_count)
            return zone;
    }
    return NULL;
}

static bool
owns_keys(const struct health *health, uint32_t group)
{
    for (uint32_t i = 0; i < health->map.count; i++)
        if (health->map.partitions[i].id == group)
            return true;
    return health->map.epoch == 0 && !health->is_partial;
}

void
health_judge_zones(struct health *health)
{
    const struct replica_reports *all = &health->map.replica_reports;
    struct health_problem of_root = {PROBLEM_ZONE_MAJORITY, 0,
                                     "replace a member in that zone with one in another zone",
                                     .is_mild = true};
    const char *root_zone = NULL, *first_zone = NULL;
    uint32_t count = 0, first = 0;
    if (!has_enough_zones(health, true))
        return;
    for (size_t at = 0; at < all->count;) {
        const struct replica_reports group = replica_reports_group(all, at);
        const struct replica_report *any = replica_reports_at(&group, 0);
        const char *zone = majority_zone(health, &group);
        at += group.count;
        if (zone && any->is_root) {
            root_zone = zone;
            of_root.is_mild &= !owns_keys(health, any->partition);
        } else if (zone && owns_keys(health, any->partition) && count++ == 0) {
            first = any->partition;
            first_zone = zone;
        }
    }
    if (count > 0 && has_enough_zones(health, false))
        health_add(
            health,
            (struct health_problem){
                PROBLEM_ZONE_MAJORITY, 0,
                "give each zone running nodes with enough space, and run skein cluster rebalance"},
            "%u of %u partitions would stop with the loss of one zone; for example, partition %u "
            "depends on zone %s",
            count, health->map.count, first, first_zone);
    if (root_zone)
        health_add(health, of_root, "zone %s has a majority of the voting members", root_zone);
}
