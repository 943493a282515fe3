/* SPDX-License-Identifier: Apache-2.0 */
/*
 * On the root's leader: keep the map's nodes in step with the root's members, and store what the
 * planner decides. All its progress is in the map, so a new leader can continue.
 */
#include <stdio.h>
#include <string.h>

#include "base/sometimes.h"
#include "cluster/failure/detector.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/map/drain.h"
#include "cluster/partition/planner/plan.h"
#include "cluster/partition/timeouts.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/oldest.h"
#include "peer/previous/previous.h"
#include "replica/control.h"
#include "replica/edition.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

/* The measured request rates need this long to reflect a change of the map. */
#define CALM_NS (10 * SECOND_NS)
/* A node needs this long to free the space that the last step has released, and to report that. */
#define FREE_NS (2500 * MS_NS)
/*
 * Spare copies (the extra non-voting replicas that a promoted learner still has) are kept this
 * long. An operator who moves the cluster to another region then has time between promoting the new
 * nodes and demoting the old ones.
 */
#define SPARE_COPIES_NS (300 * SECOND_NS)

struct controller {
    struct partition_reports reports;
    struct partition_backoff backoff;
    uint64_t calm_since_ns; /* when the map last changed */
    uint32_t calm_epoch;
    bool has_started_node; /* a node has started since the last decision */
    /* Indexed like the detector's sightings. */
    struct partition_pressure pressures[SKEIN_PARTITION_NODES_MAX];
};

static struct partition_pressure *
pressure_of(struct partition_host *host, const struct sighting *sighting)
{
    return &host->controller->pressures[sighting - host->options.detector->sightings];
}

static struct sighting *
sighting_of(struct partition_host *host, uint32_t node)
{
    if (!host->controller)
        host->controller = mem_zalloc(sizeof *host->controller);
    return detector_sighting(host->options.detector, control_figures(host->options.root).term,
                             node);
}

bool
controller_heard(struct partition_host *host, uint32_t node, bool is_outdated,
                 struct wire_reader *report)
{
    struct sighting *sighting = sighting_of(host, node);
    uint64_t now_ns = skein_now_ns();
    previous_space_take_first(reports_of(host->options.link), report);
    (void)partition_report_take(&host->controller->reports, report, now_ns);
    sighting->rank = wire_get_u8(report);
    bool has_started = wire_get_u8(report) != 0;
    is_outdated |= !measure_take_space(host, node, report);
    if (is_outdated && !sighting->is_refused)
        obs_log(OBS_ERROR, "partition", "refusing a peer of a release before " OLDEST_PEER_RELEASE,
                "node=%u peer=%u remedy=\"" OLDEST_PEER_REMEDY "\"", host->options.replica.node,
                node);
    sighting->is_refused = is_outdated;
    if (sighting->is_refused)
        return false;
    if (sighting->polled_ns == 0) {
        *pressure_of(host, sighting) = (struct partition_pressure){0};
        skein_wake_all(&host->root_changed);
    }
    sighting->polled_ns = now_ns;
    host->controller->has_started_node |= has_started;
    return true;
}

bool
controller_is_current(const struct partition_host *host)
{
    const struct partition_map *map = host->shards[0]->map;
    return host->controller && map && host->controller->calm_epoch == map->epoch;
}

void
controller_close(struct partition_host *host)
{
    if (host->controller)
        partition_reports_deinit(&host->controller->reports);
    mem_free(host->controller);
}

/*
 * Whether @node has a non-voting replica that is no longer being moved. This tells a real learner
 * from a node that is a learner only during a membership change, which has hardly begun to get its
 * replicas.
 */
static bool
has_finished_copy(const struct partition_map *map, uint32_t node)
{
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        const struct partition_holder *holder = partition_holder(one, node);
        if (holder && holder->role == PARTITION_LEARNER && !one->moving)
            return true;
    }
    return false;
}

/* Copies the members' learner roles into the map. A voter that is a learner only temporarily,
 * during a membership change, is ignored so that no replica moves. */
static bool
follow_votes(struct partition_map *map, const struct replica *root)
{
    struct replica_change_status change;
    bool changed = false;
    replica_change_status(root, &change);
    for (struct partition_node *node = map->nodes; node < map->nodes + map->node_count; node++) {
        uint8_t roles = replica_assignment(root, node->peer.node).roles;
        /*
         * Skip a member without a role. It has none while its emptied disk is replacing its former
         * disk.
         */
        if (roles == 0 || (node->flags & PARTITION_NODE_NO_DATA))
            continue;
        bool is_learner = roles == RAFT_LEARNER;
        if (is_learner == ((node->flags & PARTITION_NODE_LEARNER) != 0) ||
            (is_learner && change.state == REPLICA_CHANGE_RUNNING &&
             partition_map_votes(map, node->peer.node)))
            continue;
        node->flags ^= PARTITION_NODE_LEARNER;
        map->keeps_spare_copies |= !is_learner && has_finished_copy(map, node->peer.node);
        map->rebalancing |= !map->policy.manual;
        changed = true;
    }
    return changed;
}

static bool
follow_roster(struct partition_map *map, const struct replica *root)
{
    const struct roster *roster = replica_roster(root);
    bool changed = false;
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct partition_node *node = &map->nodes[i];
        if ((node->flags & PARTITION_NODE_ROOT) && !roster_find(roster, node->peer.node)) {
            node->flags = PARTITION_NODE_GONE;
            map->rebalancing |= !map->policy.manual;
            changed = true;
        }
    }
    for (const struct replica_peer *peer = roster->peers; peer < roster->peers + roster->count;
         peer++) {
        struct partition_node *node = partition_map_add_node(map, peer->node);
        /* Flag a witness here, because it cannot read the map and so never describes itself. */
        uint8_t flags =
            PARTITION_NODE_ROOT |
            (replica_assignment(root, peer->node).is_witness ? PARTITION_NODE_NO_DATA : 0);
        if (!node || ((node->flags & flags) == flags && peer_same_place(&node->peer, peer) &&
                      skein_public_key_equal(&node->peer.key, &peer->key)))
            continue;
        node->peer = *peer;
        node->flags = (node->flags & (uint8_t)~PARTITION_NODE_GONE) | flags;
        changed = true;
    }
    return follow_votes(map, root) || changed;
}

bool
controller_lags(const struct partition_map *map, const struct replica *root)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, map);
    struct partition_map *copy = partition_map_decode(bytes_borrow(out.data, out.count));
    bool lags = copy && follow_roster(copy, root);
    partition_map_unref(copy);
    wire_writer_deinit(&out);
    return lags;
}

struct partition_map *
controller_first_map(struct partition_host *host)
{
    const struct partition_options *options = &host->options;
    struct partition_map *map = partition_map_create(skein_random() | 1, options->scheme,
                                                     replica_group_count(options->root));
    map->policy = options->policy;
    map->policy.manual |= !options->creates_map;
    map->rebalancing = options->creates_map;
    if (options->count_max)
        map->count_max = options->count_max;
    (void)follow_roster(map, options->root);
    return map;
}

/* **Returns** false while a node has had too little time to report to this leader. */
static bool
judge_nodes(struct partition_host *host, struct partition_map *map, uint8_t *out_health,
            bool *out_has_newcomer)
{
    static const uint8_t health_of[] = {[DETECTOR_UP] = PARTITION_UP,
                                        [DETECTOR_UNKNOWN] = PARTITION_UP,
                                        [DETECTOR_SILENT] = PARTITION_SILENT,
                                        [DETECTOR_GONE] = PARTITION_DEAD};
    const struct replica *root = host->options.root;
    const struct reservations reservations = reservations_read(root);
    bool known = true;
    host->options.detector->policy_ns = map->policy.down_ns;
    host->silent_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        uint32_t node = map->nodes[i].peer.node;
        bool has_data = !(map->nodes[i].flags & PARTITION_NODE_NO_DATA);
        enum detector_verdict verdict = detector_judge(host->options.detector, root, node,
                                                       !replica_assignment(root, node).is_witness);
        struct sighting *sighting = sighting_of(host, node);
        known &= verdict != DETECTOR_UNKNOWN || !has_data;
        out_health[i] = health_of[verdict];
        if (out_health[i] != PARTITION_UP || (!has_data && verdict == DETECTOR_UNKNOWN))
            host->silent[host->silent_count++] = (uint16_t)node;
        skein_assert(host->silent_count <= i + 1);
        /*
         * Treat a node that is reserved for a stop as unusable. It gets no replicas meanwhile, so
         * the end of its reservation must trigger a rebalancing, as a new node does.
         */
        bool is_usable = out_health[i] == PARTITION_UP && !reservations_hold(&reservations, node);
        sighting->counted &= is_usable;
        *out_has_newcomer |= is_usable && has_data && !sighting->counted;
    }
    return known;
}

static void
count_newcomers(struct partition_host *host, const struct partition_map *map, const uint8_t *health)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        sighting_of(host, map->nodes[i].peer.node)->counted =
            health[i] == PARTITION_UP && !(map->nodes[i].flags & PARTITION_NODE_NO_DATA);
}

/* **Returns** whether a node that was full should get its share of the replicas back. */
static bool
follow_pressures(struct partition_host *host, const struct partition_map *map,
                 const uint8_t *health)
{
    bool has_recovered = false;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct sighting *sighting = sighting_of(host, partition_node_at(map, i)->peer.node);
        struct partition_pressure *pressure = pressure_of(host, sighting);
        if (sighting->polled_ns == 0 || health[i] != PARTITION_UP ||
            !partition_node_may_vote(&map->nodes[i])) {
            *pressure = (struct partition_pressure){.room_bytes = UINT64_MAX};
            continue;
        }
        const struct partition_room room = measure_room_of(host, sighting->node);
        pressure->room_bytes = room.writable_bytes;
        if (pressure->room_bytes == 0 && buggify("relief.at_once"))
            pressure->needs_relief = true;
        has_recovered |= partition_pressure_step(pressure, &room, skein_now_ns());
    }
    return has_recovered;
}

/*
 * Whether some partition has yet to report its measurements. A partition that has lost a node is
 * ignored, because it may have no leader to report, and must not delay planning for the others.
 */
static bool
lacks_measure(const struct partition_map *map, const uint8_t *health,
              const struct partition_load *load)
{
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition *one = partition_at(map, i);
        bool is_due = !load->measures[i].heard_ns && !partition_is_empty(map, one);
        for (uint32_t k = 0; is_due && k < one->holder_count; k++)
            is_due =
                health[partition_map_node(map, one->holders[k].node) - map->nodes] == PARTITION_UP;
        if (is_due)
            return true;
    }
    return false;
}

/* Gathers the planner's input. **Ownership**: partition_load_deinit. */
static struct partition_load
load_of(struct partition_host *host, const struct partition_map *map, const uint8_t *health)
{
    struct controller *controller = host->controller;
    uint64_t now_ns = skein_now_ns();
    if (controller->calm_epoch != map->epoch)
        controller->calm_since_ns = now_ns;
    controller->calm_epoch = map->epoch;
    struct partition_load load = {.limits = host->options.limits, .room_bytes = UINT64_MAX};
    if (timeout_keep_alive_ns(host->options.replica.tick_ns) > PEER_KEEP_ALIVE_NS)
        controller->reports.rest_ns = PEER_REST_NS;
    partition_load_fill(&load, map, &controller->reports, now_ns);
    load.is_complete =
        now_ns - controller->calm_since_ns >= CALM_NS && !lacks_measure(map, health, &load);
    load.pressures = mem_alloc(map->node_count * sizeof *load.pressures);
    load.rooms = mem_zalloc(map->node_count * sizeof *load.rooms);
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct sighting *sighting = sighting_of(host, partition_node_at(map, i)->peer.node);
        load.ranks[i] = sighting->rank;
        load.pressures[i] = *pressure_of(host, sighting);
        if (sighting->polled_ns)
            load.rooms[i] = measure_room_of(host, sighting->node);
        if (!partition_node_may_vote(&map->nodes[i]) || health[i] != PARTITION_UP)
            continue;
        load.is_complete &= sighting->polled_ns != 0;
        if (!load.rooms[i].is_known)
            load.room_bytes = 0;
    }
    load.divides_small = map->rebalancing && buggify("split.in_place_when_small");
    load.holds_leaders = now_ns - controller->calm_since_ns <
                         timeouts_ns(partition_timeouts(host->shards[0]), TIMEOUT_OPERATION);
    load.holds_splits = partition_backoff_holds(&controller->backoff, map, now_ns);
    return load;
}

/*
 * Treats the members that the root is about to remove as silent, so that the planner gives them no
 * new replicas.
 */
static void
bar_leaving_members(const struct replica *root, const struct partition_map *map, uint8_t *health)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (replica_assignment(root, partition_node_at(map, i)->peer.node).is_leaving &&
            health[i] == PARTITION_UP)
            health[i] = PARTITION_SILENT;
}

static void
note_outlook(struct partition_host *host, const struct partition_map *map,
             const struct partition_forecast *forecast)
{
    const struct controller *controller = host->controller;
    struct partition_outlook *outlook = &host->outlook;
    bool is_at_rest = !map->split.pending && skein_now_ns() - controller->calm_since_ns >= FREE_NS;
    bool is_tried = !partition_map_is_settled(map) ||
                    skein_now_ns() < controller->backoff.until_ns + 2 * CALM_NS;
    bool was_lacking = outlook->lack[0];
    for (uint32_t i = 0; i < map->count; i++)
        is_at_rest &= !partition_at(map, i)->moving && !partition_at(map, i)->pruning;
    outlook->left_bytes = forecast->left_bytes;
    outlook->abort_count = is_tried ? controller->backoff.pause_count : 0;
    outlook->lack[0] = '\0';
    if (!forecast->lack.bytes || !is_at_rest)
        return;
    partition_lack_format(&forecast->lack, outlook->lack);
    if (!was_lacking)
        obs_log(OBS_WARN, "partition", "a split or move waits for memory or disk space",
                "node=%u partition=%u why=\"%s\"", host->options.replica.node,
                forecast->lack.partition, outlook->lack);
}

static bool
decide(struct partition_host *host, struct partition_map *map)
{
    uint8_t health[SKEIN_PARTITION_NODES_MAX];
    bool has_newcomer = false;
    if (follow_roster(map, host->options.root))
        return true;
    if (!judge_nodes(host, map, health, &has_newcomer))
        return false;
    if (host->controller->has_started_node && map->has_chosen_leaders) {
        map->has_chosen_leaders = false;
        map->rebalancing |= !map->policy.manual;
        return true;
    }
    host->controller->has_started_node = false;
    has_newcomer |= follow_pressures(host, map, health);
    if (has_newcomer && !map->policy.manual && !map->rebalancing)
        return map->rebalancing = true;
    const struct reservations reservations = reservations_read(host->options.root);
    reserve_bar_nodes(&reservations, map, health);
    count_newcomers(host, map, health);
    bar_leaving_members(host->options.root, map, health);
    struct partition_load load = load_of(host, map, health);
    struct partition_forecast forecast = {0};
    bool changed = partition_plan_forecast(map, health, &load, &forecast);
    note_outlook(host, map, &forecast);
    if (!changed && map->keeps_spare_copies &&
        skein_now_ns() - host->controller->calm_since_ns >= SPARE_COPIES_NS) {
        partition_plan_release_copies(map);
        changed = true;
    }
    partition_load_deinit(&load);
    return changed;
}

/*
 * Whether the membership change would leave too few nodes for the number of replicas that each
 * partition should have. The drain command refuses that too. Removing a node that is down or
 * reserved for a stop is allowed, because it holds no usable replica anyway, and must not block its
 * own replacement.
 *
 * A new node that has turned out to be a witness has RAFT_WITNESS in @roles.
 */
static bool
leaves_too_few(const struct replica *root, const struct partition_map *map, const uint8_t *health,
               const struct roster *wanted, const uint8_t *roles, char out_why[512])
{
    uint32_t present_count = 0, remaining_count = 0, leaving = 0;
    uint32_t wanted_count = map->policy.replica_count;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_node *node = partition_node_at(map, i);
        if (!partition_node_may_vote(node))
            continue;
        present_count++;
        if (!(node->flags & PARTITION_NODE_ROOT))
            remaining_count++;
        else if (health[i] == PARTITION_UP && replica_hears(root, node->peer.node) &&
                 !roster_find(wanted, node->peer.node))
            leaving = node->peer.node;
    }
    /* Count members by @wanted, because the map learns of a new member and its vote only after the
     * root does. */
    for (uint32_t i = 0; i < wanted->count; i++) {
        const struct partition_node *node = partition_map_node(map, wanted->peers[i].node);
        bool is_barred = node && (node->flags & (PARTITION_NODE_DRAINING | PARTITION_NODE_NO_DATA));
        remaining_count += roles[i] == RAFT_VOTER && !is_barred;
        /*
         * The policy of one replica per node (a count of 0) normally allows any number of nodes. If
         * a new node turns out to be a witness, require up to three anyway, because the operator
         * did not intend to lose a replica.
         */
        if (roles[i] == RAFT_WITNESS && wanted_count == 0)
            wanted_count = present_count < 3 ? present_count : 3;
    }
    if (!leaving || remaining_count >= wanted_count)
        return false;
    snprintf(out_why, 512,
             "each partition must have %u copies, and without node %u only %u nodes could hold "
             "them; add a node or lower --replicas first",
             wanted_count, leaving, remaining_count);
    return true;
}

bool
controller_objects(struct fence_guard *guard, const struct roster *wanted, const uint8_t *roles,
                   char out_why[512])
{
    struct partition_host *host = BASE_CONTAINER_OF(guard, struct partition_host, guard);
    uint8_t health[SKEIN_PARTITION_NODES_MAX];
    bool has_newcomer = false, objects = false;
    struct partition_map *map = drain_next_map(host);
    if (!map)
        return false;
    (void)judge_nodes(host, map, health, &has_newcomer);
    const struct reservations reservations = reservations_read(host->options.root);
    reserve_bar_nodes(&reservations, map, health);
    bool is_short = leaves_too_few(host->options.root, map, health, wanted, roles, out_why);
    for (uint32_t i = 0; i < map->node_count; i++)
        if ((partition_node_at(map, i)->flags & PARTITION_NODE_ROOT) &&
            !roster_find(wanted, map->nodes[i].peer.node))
            map->nodes[i].flags = PARTITION_NODE_GONE;
    const struct roster *present = replica_roster(host->options.root);
    for (uint32_t i = 0; i < present->count && !objects; i++) {
        uint32_t node = present->peers[i].node;
        skein_assert(roster_find(present, node) != NULL);
        const struct partition *partition =
            roster_find(wanted, node) ? NULL : partition_plan_needs(map, health, node);
        if ((objects = partition != NULL))
            snprintf(out_why, 512,
                     "without node %u, partition %u would lack a majority of its replicas; drain "
                     "the node first (skein cluster drain %u) and wait until it is empty; with "
                     "--force, the partition stops until it is recovered, which may lose writes",
                     node, partition->id, node);
    }
    partition_map_unref(map);
    return objects || is_short;
}

static bool
may_create_map(struct partition_host *host)
{
    const struct partition_options *options = &host->options;
    char why[256];
    if (!options->creates_map || edition_bars_first_map(options->root))
        return false;
    if (!options->hooks->may_partition || options->hooks->may_partition(options->owner, false, why))
        return true;
    if (!host->has_put_off_map)
        obs_log(OBS_WARN, "partition", "the cluster is not partitioned yet", "why=\"%s\"", why);
    host->has_put_off_map = true;
    return false;
}

void
controller_turn(struct partition_host *host)
{
    struct replica *root = host->options.root;
    struct bytes stored = {0};
    if (!replica_leads(root))
        return;
    bool exists = fence_map(root, &stored) > 0;
    struct partition_map *map = exists                 ? partition_map_decode(stored)
                                : may_create_map(host) ? controller_first_map(host)
                                                       : NULL;
    if (map && (!exists || decide(host, map)))
        (void)directory_store(
            host->shards[0], map,
            timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_COMMIT));
    partition_map_unref(map);
    bytes_unref(&stored);
}
