/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_PLAN_H
#define PARTITION_PLAN_H

#include "cluster/partition/planner/load.h"

/* Placement. Pure: each function edits a map, which its caller then stores as the next epoch. */

enum partition_health { PARTITION_UP, PARTITION_SILENT, PARTITION_DEAD };

/*
 * partition_plan - begin whatever should happen next: replace replicas on nodes that are draining,
 * removed, dead or full, and while the map is rebalancing, split and move towards equal shares.
 * With @load, which may be NULL, shares are weighed by it, and a settled map that is not manual
 * splits and moves what is too large or too busy.
 * @health: by place in map->nodes. **Returns** whether it changed the map.
 */
bool partition_plan(struct partition_map *map, const uint8_t *health,
                    const struct partition_load *load);

struct partition_forecast {
    struct partition_lack lack; /* of a split or a repair that is due */
    uint64_t left_bytes;        /* that splits and moves still have to copy */
};

/* partition_plan_forecast - partition_plan, which also tells what lies ahead. */
bool partition_plan_forecast(struct partition_map *map, const uint8_t *health,
                             const struct partition_load *load, struct partition_forecast *out);

/* partition_pressure_step - follow the reports of a node that is up, after setting
 * pressure->room_bytes. **Returns** true once, when a node that was relieved has had room for long
 * enough to get its share back. */
bool partition_pressure_step(struct partition_pressure *pressure, const struct partition_room *room,
                             uint64_t now_ns);

/* partition_plan_split - the positions from @at on are to become a new partition. A NULL @at is the
 * middle. @health may be NULL. **Returns** NULL, or the objection. */
const char *partition_plan_split(struct partition_map *map, const uint8_t *health,
                                 struct partition *parent, const struct partition_bound *at);

/* partition_plan_split_within - the same within the room that @load reports. The objection may be
 * @text. */
const char *partition_plan_split_within(struct partition_map *map, const uint8_t *health,
                                        const struct partition_load *load, struct partition *parent,
                                        const struct partition_bound *at,
                                        char text[PARTITION_REASON_BYTES]);

/* partition_plan_move_lack - what node @to lacks for a replica of @partition. */
struct partition_lack partition_plan_move_lack(struct partition_map *map,
                                               const struct partition_load *load,
                                               struct partition *partition, uint32_t to);

/* partition_plan_move - the replica on @from is to move to @to. **Returns** NULL or the objection.
 */
const char *partition_plan_move(struct partition_map *map, struct partition *partition,
                                uint32_t from, uint32_t to);

/* partition_plan_leader - @node is to lead every partition in which it votes, or if not @leads none
 * that has another voter. @ranks: as in struct partition_load. **Returns** how many it changed. */
uint32_t partition_plan_leader(struct partition_map *map, const uint8_t *health,
                               const uint8_t *ranks, uint32_t node, bool leads);

/* partition_plan_release_copies - spare copies may be dropped from now on. */
void partition_plan_release_copies(struct partition_map *map);

/* partition_plan_take_back - call a move off: the leaving replica on @node stays as the only voter.
 */
void partition_plan_take_back(struct partition *partition, uint32_t node);

/* partition_plan_recover - @partition is to continue on @node, which becomes a holder if it is
 * none.
 * **Returns** NULL or the objection. */
const char *partition_plan_recover(struct partition_map *map, struct partition *partition,
                                   uint32_t node);

/* partition_plan_needs - a partition in which @node votes, and whose voters that are up and not
 * removed are no majority; NULL if there is none. */
const struct partition *partition_plan_needs(struct partition_map *map, const uint8_t *health,
                                             uint32_t node);

#endif
