/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client gets UNKNOWN only for a cause that the manual lists (docs/store/clients.md), and only if
 * that cause has occurred. A failure of a node or a link excuses most UNKNOWN replies, so this
 * check is strongest in gentle runs, in which things are only slow and leaders change only by plan.
 */
#include <string.h>

#include "cluster/partition/map/map.h"
#include "kv/command/command.h"
#include "kv/server/blocking/pop.h"
#include "kv/sim/oracle/oracle.h"
#include "replica/replica.h"

/* A group without a leader for this long counts as leaderless. A planned transfer between healthy
 * nodes is shorter. */
#define LEADERLESS_NS (300 * MS_NS)

static bool
has_leader(struct sim_cluster *cluster, uint32_t group)
{
    const struct sim_node *leader = sim_leader_of(cluster, group);
    return leader && replica_leads(sim_node_group(leader, group));
}

void
oracle_excuses_look(struct sim_cluster *cluster)
{
    struct sim_oracle *oracle = cluster->oracle;
    if (!cluster->plan.gentle)
        return;
    const struct partition_map *map = sim_newest_map(cluster);
    bool is_led = true;
    for (uint32_t i = 0; i < (map ? map->count : cluster->plan.group_count); i++)
        if (!map || !partition_is_empty(map, partition_at(map, i)))
            is_led &= has_leader(cluster, map ? partition_at(map, i)->id : i);
    if (is_led)
        oracle->led_ns = cluster->world.now_ns;
    else if (cluster->world.now_ns >= oracle->led_ns + LEADERLESS_NS)
        oracle->leaderless_ns = cluster->world.now_ns;
}

bool
sim_oracle_has_failure(const struct sim_cluster *cluster)
{
    bool has_one = !cluster->plan.gentle || cluster->spells.stranded_node != 0;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        has_one |= cluster->nodes[i].crashes + cluster->nodes[i].exits > 0;
    return has_one;
}

/* A pop outlasts the command timeout, so that is no excuse for it. */
static bool
awaits_outcome(struct kv_arg name)
{
    const struct kv_command *command = kv_command_find(name);
    return command &&
           (command->blocks != KV_BLOCKS_NEVER || kv_pop_role_of(command) == KV_POP_TAKES);
}

void
oracle_excuse_unknown(struct sim_cluster *cluster, struct kv_arg command, uint64_t sent_ns,
                      struct bytes error)
{
    uint64_t took_ns = cluster->world.now_ns - sent_ns;
    uint64_t timeout_ns = cluster->plan.command_timeout_ns;
    if (error.count < 7 || memcmp(error.data, "UNKNOWN", 7) != 0 ||
        sim_oracle_has_failure(cluster) || cluster->oracle->leaderless_ns >= sent_ns)
        return;
    /* Allow a margin, because a node that serves another node's call gives up an eighth of the
     * timeout earlier. */
    if (!awaits_outcome(command) && took_ns >= timeout_ns - timeout_ns / 4)
        return;
    sim_violation(cluster, SIM_SAFETY,
                  "%.*s gets UNKNOWN after %" PRIu64
                  " ms, although nothing has failed and there was a leader",
                  (int)command.count, (const char *)command.data, (uint64_t)(took_ns / MS_NS));
}
