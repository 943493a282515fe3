/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_LOAD_H
#define PARTITION_LOAD_H

#include "cluster/partition/map/map.h"
#include "cluster/partition/planner/room.h"

/*
 * What partitions hold and serve, as their leaders report it with each poll, and what the planner
 * concludes from that (docs/design/partitions.md). Everything here is pure. None of it is
 * stored: a new leader of the root has all reports again after a second.
 *
 *   u16 count x (u32 partition | u32 generation | u64 bytes | u32 requests/s)
 */

/* A partition splits above either limit. 0 turns that measure off, for placement too. */
struct partition_limits {
    uint64_t bytes;
    uint32_t requests_per_second; /* as replica/peer/balance.h counts them */
};

struct partition_measure {
    uint32_t id, generation;
    uint64_t bytes, requests;
    uint64_t heard_ns; /* 0: unknown */
};

/* The newest report on each partition, ordered by id. Zeroed is empty. */
struct partition_reports {
    struct partition_measure *list;
    size_t count, capacity;
    uint64_t rest_ns; /* how long a node may rest between two polls; usually 0 */
};

/* Whether a node is full, as the controller has seen it over time (plan_relief.c). */
struct partition_pressure {
    uint64_t room_bytes; /* for clients' writes, from its report; at 0 it refuses them */
    bool needs_relief;   /* replicas are to move away from it */
    uint32_t relief_count;
    uint64_t full_since_ns;  /* 0: it is not full */
    uint64_t rests_until_ns; /* after a relief, the load moves no replica back to it; or 0 */
};

/* The planner's input. Its measures are by place in map->partitions. */
struct partition_load {
    struct partition_limits limits;
    uint64_t room_bytes; /* the least of the nodes with storage whose `rooms` are unknown */
    bool is_complete;    /* all nodes that are up, and their partitions, have reported lately */
    struct partition_measure *measures;
    bool holds_splits; /* partition_backoff_holds */
    /* The map has just changed. An operator's transfer may end before --priority undoes it. */
    bool holds_leaders;
    uint8_t ranks[SKEIN_PARTITION_NODES_MAX]; /* election ranks, by place in map->nodes */
    struct partition_room *rooms;             /* by place in map->nodes; may be NULL */
    bool divides_small;                       /* split in place however little data there is */
    struct partition_pressure *pressures;     /* by place in map->nodes; may be NULL */
};

/* The pause after aborted splits. Zeroed, it has seen no map. */
struct partition_backoff {
    uint32_t partition_count, aborted_count; /* in the last map that it saw */
    uint32_t pause_count;                    /* since the last commit */
    uint64_t until_ns;
};

void partition_report_encode(struct wire_writer *out, const struct partition_reports *led);
/* partition_report_take - **Returns** false if it is malformed, and may then have taken a part. */
bool partition_report_take(struct partition_reports *reports, struct wire_reader *in,
                           uint64_t now_ns);
/* partition_reports_put - add or replace the report on measure->id. */
void partition_reports_put(struct partition_reports *reports,
                           const struct partition_measure *measure);
void partition_reports_deinit(struct partition_reports *reports);

/* partition_load_fill - set load->measures from the reports that are recent and of the map's
 * generation, and clear load->is_complete if one lacks. **Ownership**: partition_load_deinit. */
void partition_load_fill(struct partition_load *load, const struct partition_map *map,
                         const struct partition_reports *reports, uint64_t now_ns);
void partition_load_deinit(struct partition_load *load);

/* partition_load_weigh - each partition's part of the whole: for placing its replicas, and for its
 * leader. Without @load, or while little is stored and served, these are its part of the keys, and
 * the same for all. **Returns** whether anything measured counts. */
bool partition_load_weigh(const struct partition_load *load, const struct partition_map *map,
                          double *out_held, double *out_led);

/* partition_load_excess - how far the partition at @place is above a limit, as a factor; 0 if it is
 * not, or a split would not help. @lane_count: how many partitions can run in parallel. */
double partition_load_excess(const struct partition_load *load, const struct partition_map *map,
                             uint32_t place, double lane_count);

/* partition_backoff_holds - whether the planner must not begin a split yet. Call it with each map.
 * The pause doubles with every abort, from 0.25 s to 32 s, and a commit resets it. */
bool partition_backoff_holds(struct partition_backoff *backoff, const struct partition_map *map,
                             uint64_t now_ns);

#endif
