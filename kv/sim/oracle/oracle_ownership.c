/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/map/map.h"
#include "kv/group/layout.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/oracle/oracle.h"

void
oracle_ownership(const struct oracle_view *view, struct kv_slots slots)
{
    struct keyspace *keys = kv_machine_keys(view->replica->machine);
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint8_t db = keys->db;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        sim_cold_excuse(true);
        kv_keyspace_cursor_open(keys, &cursor, 0);
        while (kv_keyspace_cursor_next(&cursor, &item))
            if (!kv_slots_cover(slots, kv_slots_of(item.key)))
                oracle_violation(view, "node %u keeps \"%.*s\" of slot %u, which is another's",
                                 view->number, (int)(item.key.count < 40 ? item.key.count : 40),
                                 (const char *)item.key.data, kv_slot(item.key));
        kv_keyspace_cursor_close(&cursor);
        sim_cold_excuse(false);
    }
    keys->db = db;
}

void
sim_oracle_ownership(struct sim_cluster *cluster)
{
    struct partition_map *map = sim_newest_map(cluster);
    for (uint32_t i = 0; map && i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        const struct sim_node *leader = sim_leader_of(cluster, 0);
        bool is_member = roster_find(members_roster(sim_node_group(leader, 0)), i + 1) != NULL;
        for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
            if (partition_is_home(map, one) ? !is_member : !partition_holder(one, i + 1))
                continue;
            const struct oracle_view view = {.cluster = cluster,
                                             .group = one->id,
                                             .number = i + 1,
                                             .replica = sim_node_group(node, one->id)};
            struct oracle_visit visit = oracle_enter(node);
            oracle_ownership(&view, partition_is_empty(map, one) ? KV_SLOTS_NONE
                                                                 : kv_layout_slots(map, one));
            oracle_leave(visit);
        }
    }
}
