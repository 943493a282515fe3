/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Splits the partitions of a simulated service while its timers, migrations and transactions run.
 * Its own splits come at the start, when it has no data yet. A cluster without partitions is left
 * alone, because it may use calls that partitions lack.
 */
#include "base/audit.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "node/service.h"
#include "skein/shard.h"

#define GAP_NS_MAX (6 * SECOND_NS)
/* Each partition slows the simulation down, so only this many are added to the policy's. */
#define EXTRA_COUNT_MAX 4u

static void
split_at_random(void *arg)
{
    struct skein_partitions *partitions = arg;
    char why[SKEIN_WHY_BYTES_MAX];
    while (skein_sleep(skein_deadline_in(skein_random() % GAP_NS_MAX)) == 0 &&
           audit_hook(&(struct audit_event){AUDIT_MAY_DISTURB})) {
        const struct partition_map *map = partition_shard_map(partition_api_shard(partitions));
        if (!map ||
            partition_map_owning_count(map) >= map->policy.partition_count + EXTRA_COUNT_MAX)
            continue;
        const struct partition_bound at = partition_bound_of_number(skein_random());
        /* A refusal, as during another split, is as good as any other draw. */
        (void)!skein_partitions_split(partitions, partition_map_owner(map, &at)->id, NULL, 0,
                                      skein_deadline_in(SECOND_NS), why);
    }
}

void
node_draw_splits(struct skein_node *node)
{
    if (audit_is_on() && node->machine.can_partition &&
        audit_hook(&(struct audit_event){AUDIT_MAY_DISTURB}))
        (void)!skein_spawn(&node->scope, "splits", split_at_random, node->machine.partitions,
                           SKEIN_STACK_LARGE);
}
