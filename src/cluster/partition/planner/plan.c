/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/planner/plan.h"

#include <string.h>

#include "base/audit_outbox.h"
#include "base/mem.h"
#include "cluster/partition/planner/planner.h"

/* The weight of a shard's replica count in a node's load. It is smaller than any partition's share
 * of the load, so that the spread over shards only breaks ties. */
#define SHARD_WEIGHT 1e-8

static uint32_t
smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

static bool
is_learners_copy(const struct planner *p, const struct partition_holder *holder)
{
    return holder->role == PARTITION_LEARNER && is_learner(p, place_of(p, holder->node));
}

/* Counts the replicas in @role that count towards the replication policy. Those on learner nodes do
 * not. */
static uint32_t
policy_count(const struct planner *p, const struct partition *partition, uint8_t role)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        count += partition->holders[i].role == role && !is_learners_copy(p, &partition->holders[i]);
    return count;
}

/* Whether the partition has more read replicas than the policy asks for, as after a learner node's
 * promotion. The extra replicas are called spare copies. */
static bool
has_spare_copy(const struct planner *p, const struct partition *partition)
{
    return policy_count(p, partition, PARTITION_LEARNER) > p->wanted[PARTITION_LEARNER];
}

static bool
is_spare_copy(const struct planner *p, const struct partition *partition,
              const struct partition_holder *holder)
{
    return holder->role == PARTITION_LEARNER && !is_learners_copy(p, holder) &&
           has_spare_copy(p, partition);
}

struct planner *
planner_open(struct partition_map *map, const uint8_t *health, const struct partition_load *load)
{
    struct planner *p = mem_zalloc(sizeof *p);
    uint32_t voter_node_count = 0;
    p->map = map;
    p->health = health;
    p->load = load;
    p->ranks = load ? load->ranks : NULL;
    p->held_parts = mem_alloc(2 * (size_t)map->count * sizeof(double));
    p->led_parts = p->held_parts + map->count;
    p->is_measured = partition_load_weigh(load, map, p->held_parts, p->led_parts);
    for (uint32_t i = 0; i < map->node_count; i++) {
        p->eligible_count += is_eligible(p, i);
        p->has_learners |= is_learner(p, i);
        voter_node_count += partition_node_may_vote(&map->nodes[i]);
    }
    /* voter_node_count includes dead nodes, so that an outage never lowers the replication
     * factor. */
    uint32_t replicas = map->policy.replica_count;
    p->wanted[PARTITION_VOTER] =
        smaller(replicas ? replicas : SKEIN_PARTITION_REPLICAS_MAX, voter_node_count);
    p->wanted[PARTITION_LEARNER] =
        smaller(map->policy.read_replica_count, voter_node_count - p->wanted[PARTITION_VOTER]);
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        double share = p->held_parts[one - map->partitions];
        for (uint32_t i = 0; i < one->holder_count; i++) {
            uint32_t place = place_of(p, one->holders[i].node);
            bool is_spare = is_spare_copy(p, one, &one->holders[i]);
            p->has_spare_copies |= is_spare;
            if (one->holders[i].role == PARTITION_LEAVING || is_spare)
                continue;
            p->votes[place] |= one->holders[i].role == PARTITION_VOTER;
            p->loads[place] += share;
            p->shards[place][shard_of(p, place, one->lane)].held++;
        }
        if (one->holder_count)
            (void)planner_count_leader(p, one, true);
    }
    p->lacks = mem_zalloc(sizeof *p->lacks);
    planner_count_moves(p);
    planner_count_room(p);
    return p;
}

void
planner_close(struct planner *p)
{
    mem_free(p->held_parts);
    mem_free(p->lacks);
    mem_free(p);
}

static uint32_t
role_count(const struct partition *partition, uint8_t role)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        count += partition->holders[i].role == role;
    return count;
}

/* A removed node counts as lost even if it still answers, because it is about to exit. */
static bool
is_lost(const struct planner *p, const struct partition_holder *holder)
{
    uint32_t place = place_of(p, holder->node);
    return !is_up(p, place) || (p->map->nodes[place].flags & PARTITION_NODE_GONE);
}

/* Counts the voters that are silent or removed, including voters that are leaving. */
static uint32_t
lost_count(const struct planner *p, const struct partition *partition)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        count +=
            partition_holder_may_vote(&partition->holders[i]) && is_lost(p, &partition->holders[i]);
    return count;
}

/* For a moving partition this assumes the worst case, because the map does not show how far the
 * move has come. */
bool
planner_has_majority(const struct planner *p, const struct partition *partition)
{
    uint32_t voters = role_count(partition, PARTITION_VOTER), lost = lost_count(p, partition);
    if (partition->moving && role_count(partition, PARTITION_LEAVING) == 0)
        voters--;
    return lost == 0 || 2 * lost < voters;
}

const struct partition *
partition_plan_needs(struct partition_map *map, const uint8_t *health, uint32_t node)
{
    struct planner *p = planner_open(map, health, NULL);
    const struct partition *needy = NULL;
    /* Include the child of a pending split, because the split may already be committing. */
    for (uint32_t i = 0; i < map->count + map->split.pending && !needy; i++) {
        struct partition *one = i < map->count ? partition_at(map, i) : &map->split.child;
        skein_assert(i < map->count || (i == map->count && map->split.pending));
        const struct partition_holder *holder = partition_holder(one, node);
        if (holder && partition_holder_may_vote(holder) && !planner_has_majority(p, one))
            needy = one;
    }
    planner_close(p);
    return needy;
}

uint32_t
planner_zone_mates(const struct planner *p, const struct partition *partition, uint8_t role,
                   uint32_t place, uint32_t except)
{
    const char *zone = p->map->nodes[place].zone;
    uint32_t count = 0;
    for (uint32_t i = 0; zone[0] && i < partition->holder_count; i++) {
        const struct partition_holder *holder = &partition->holders[i];
        count += holder->role == role && holder->node != except && !is_learners_copy(p, holder) &&
                 strcmp(partition_map_node(p->map, holder->node)->zone, zone) == 0;
    }
    return count;
}

int
planner_best_node(const struct planner *p, struct partition *partition, uint8_t role, uint32_t from,
                  enum copy_reason reason)
{
    const struct planner_copy copy = {reason, role, from, partition,
                                      planner_bytes_of(p, partition)};
    return planner_best_node_for(p, partition, copy);
}

int
planner_best_node_for(const struct planner *p, struct partition *partition,
                      struct planner_copy copy)
{
    bool is_zone_lost = copy.reason == COPY_FOR_LOST_ZONE;
    int best = -1;
    uint32_t best_mates = 0;
    double best_load = 0;
    for (uint32_t i = 0; i < p->map->node_count; i++) {
        if (partition->holder_count == PARTITION_HOLDERS_MAX || !is_eligible(p, i) ||
            !is_up(p, i) || partition_holder(partition, p->map->nodes[i].peer.node))
            continue;
        uint32_t mates = planner_zone_mates(p, partition, copy.role, i, copy.from);
        if (is_zone_lost)
            copy.reason = mates > 0 ? COPY_FOR_LOST_ZONE : COPY_TO_REPAIR;
        if (!planner_takes(p, i, &copy))
            continue;
        double load = p->loads[i] + SHARD_WEIGHT * held_beside(p, i, partition->lane);
        if (best < 0 || mates < best_mates || (mates == best_mates && load < best_load - EPSILON)) {
            best_load = load;
            best = (int)i;
            best_mates = mates;
        }
    }
    return best;
}

/* Returns the index in the map of the best node whose spare copy could take over the vote of node
 * @except, or -1. */
static int
best_copy(const struct planner *p, const struct partition *partition, uint32_t except)
{
    int best = -1;
    uint32_t best_mates = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        uint32_t place = place_of(p, partition->holders[i].node);
        if (!is_spare_copy(p, partition, &partition->holders[i]) || !is_eligible(p, place) ||
            !is_up(p, place))
            continue;
        uint32_t mates = planner_zone_mates(p, partition, PARTITION_VOTER, place, except);
        if (best < 0 || mates < best_mates ||
            (mates == best_mates && p->loads[place] < p->loads[best] - EPSILON)) {
            best = (int)place;
            best_mates = mates;
        }
    }
    return best;
}

void
planner_add_holder(const struct partition_map *map, struct partition *partition, uint32_t node,
                   uint8_t role)
{
    skein_assert(partition->holder_count < PARTITION_HOLDERS_MAX);
    partition->holders[partition->holder_count++] =
        (struct partition_holder){(uint16_t)node, role, map->epoch + 1};
    partition->moving = true;
}

/* Demotes @holder to @role, which is PARTITION_LEAVING, or PARTITION_LEARNER for a voter that keeps
 * its data. */
static void
lower_holder(struct partition *partition, struct partition_holder *holder, uint8_t role)
{
    skein_assert(role == PARTITION_LEAVING || holder->role == PARTITION_VOTER);
    holder->role = role;
    holder->is_demoted = role == PARTITION_LEARNER;
    partition->moving = true;
    for (uint32_t i = 1; partition->holders[0].role != PARTITION_VOTER; i++) {
        skein_assert(i < partition->holder_count);
        if (partition->holders[i].role == PARTITION_VOTER)
            make_first(partition, &partition->holders[i]);
    }
}

static void
retire_holder(struct partition *partition, struct partition_holder *holder)
{
    lower_holder(partition, holder, PARTITION_LEAVING);
}

void
planner_replace_holder(const struct partition_map *map, struct partition *partition,
                       struct partition_holder *holder, uint32_t to)
{
    planner_add_holder(map, partition, to, holder->role);
    retire_holder(partition, holder);
}

static uint32_t
learners_copy_count(const struct planner *p, const struct partition *partition)
{
    return role_count(partition, PARTITION_LEARNER) - policy_count(p, partition, PARTITION_LEARNER);
}

/* Returns the role that @holder gets when it is replaced. A holder on a learner node loses only its
 * vote, because the node would otherwise have to fetch the partition again. That is possible only
 * at the start of a move, because the map can flag just one demoted holder. */
static uint8_t
next_role(const struct planner *p, const struct partition *partition,
          const struct partition_holder *holder)
{
    uint32_t place = place_of(p, holder->node);
    if (holder->role != PARTITION_VOTER || partition->moving || !has_storage(p, place))
        return PARTITION_LEAVING;
    if (is_learner(p, place) && learners_copy_count(p, partition) < LEARNER_COPY_COUNT_MAX)
        return PARTITION_LEARNER;
    return PARTITION_LEAVING;
}

/* Gives the vote of @voter to the node of @copy, which has the data already. */
static void
pass_vote(struct partition *partition, struct partition_holder *voter,
          struct partition_holder *copy, uint8_t voters_next_role)
{
    copy->role = PARTITION_VOTER;
    lower_holder(partition, voter, voters_next_role);
}

const char *
partition_plan_move(struct partition_map *map, struct partition *partition, uint32_t from,
                    uint32_t to)
{
    struct partition_holder *holder = partition_holder(partition, from);
    const struct partition_node *target = partition_map_node(map, to);
    if (partition_is_home(map, partition))
        return "this partition is still on every node; rebalance first";
    if (partition->moving || is_splitting(map, partition) || partition == &map->split.child)
        return "this partition is being moved or split; wait until that has finished";
    if (!holder)
        return "the source node has no replica of this partition";
    if ((target && (target->flags & PARTITION_NODE_LEARNER)) ||
        (holder->role == PARTITION_LEARNER &&
         (partition_map_node(map, from)->flags & PARTITION_NODE_LEARNER)))
        return "a learner has a copy of every partition and no vote; promote or drain it instead";
    if (!target || !partition_node_may_vote(target))
        return "the destination node is unknown, draining or without storage";
    if (partition_holder(partition, to) || partition->holder_count == PARTITION_HOLDERS_MAX)
        return "the destination node has a replica of this partition already";
    planner_replace_holder(map, partition, holder, to);
    return NULL;
}

void
partition_plan_take_back(struct partition *partition, uint32_t node)
{
    make_first(partition, partition_holder(partition, node));
    partition->holders[0].role = PARTITION_VOTER;
    for (uint32_t i = 1; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->role == PARTITION_VOTER)
            partition->holders[i].role = PARTITION_LEAVING;
}

const char *
partition_plan_recover(struct partition_map *map, struct partition *partition, uint32_t node)
{
    const struct partition_node *listed = partition_map_node(map, node);
    struct partition_holder *holder = partition_holder(partition, node);
    if (partition_is_home(map, partition))
        return "this partition is part of the root; recover the cluster instead";
    if (!listed || (listed->flags & (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA)))
        return "the node is unknown, removed or without storage";
    if (!holder && partition->holder_count == PARTITION_HOLDERS_MAX)
        return "this partition has too many replicas; recover from one of them";
    if (is_splitting(map, partition))
        partition_map_abort_split(map);
    if (!holder) {
        planner_add_holder(map, partition, node, PARTITION_VOTER);
        holder = &partition->holders[partition->holder_count - 1];
    }
    make_first(partition, holder);
    for (uint32_t i = 0; i < partition->holder_count; i++)
        partition->holders[i].role =
            partition_holder_at(partition, i)->node == node ? PARTITION_VOTER : PARTITION_LEAVING;
    /* Jump ahead in generations, so that the old majority, if it returns, refuses all requests that
     * this map has routed. */
    partition->generation += PARTITION_GENERATION_SKIP;
    partition->moving = partition->recovering = true;
    (void)audit_outbox(AUDIT_OUTBOX_MAY_BE_LOST);
    /* Prune the replica, because it may predate a split and hold keys outside the partition's
     * range. */
    partition->pruning = true;
    return NULL;
}

/* The first holder in @role whose node is up and may have replicas, or NULL. */
static struct partition_holder *
usable_holder(const struct planner *p, struct partition *partition, uint8_t role)
{
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        uint32_t place = place_of(p, partition_holder_at(partition, i)->node);
        if (partition->holders[i].role == role && is_eligible(p, place) && is_up(p, place))
            return &partition->holders[i];
    }
    return NULL;
}

/* Whether the learner node at index @place keeps its vote in @partition. A learner can have a vote
 * after a demotion or a recovery, or because an earlier release allowed that. Unless it is drained
 * or dead, it keeps the vote until the policy is met without it. */
static bool
keeps_vote(const struct planner *p, struct partition *partition, uint32_t place)
{
    uint32_t policy = p->map->policy.replica_count;
    if (!is_learner(p, place) || !has_storage(p, place))
        return false;
    if (partition->moving)
        return is_up(p, place);
    if (role_count(partition, PARTITION_VOTER) > (policy ? policy : p->wanted[PARTITION_VOTER]))
        return false;
    if (p->load && (!p->load->measures[partition - p->map->partitions].heard_ns ||
                    !planner_has_room_for(p, partition)))
        return true;
    return planner_best_node(p, partition, PARTITION_VOTER, 0, COPY_TO_DRAIN) < 0;
}

/* Gives a missing vote to a spare copy. A learner node that was promoted already has the data, so
 * nothing needs to be sent. */
static bool
promote_copy(const struct planner *p, struct partition *partition)
{
    uint32_t eligible_count = 0;
    if (partition->moving || !has_spare_copy(p, partition) || !planner_has_majority(p, partition))
        return false;
    struct partition_holder *barred = NULL;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        if (partition->holders[i].role != PARTITION_VOTER)
            continue;
        if (is_eligible(p, place_of(p, partition->holders[i].node)))
            eligible_count++;
        else
            barred = &partition->holders[i];
    }
    int place = best_copy(p, partition, barred ? barred->node : 0);
    if (eligible_count >= p->wanted[PARTITION_VOTER] || place < 0)
        return false;
    struct partition_holder *copy = partition_holder(partition, p->map->nodes[place].peer.node);
    if (barred)
        pass_vote(partition, barred, copy, next_role(p, partition, barred));
    else
        copy->role = PARTITION_VOTER;
    partition->moving = true;
    return true;
}

/* Whether the voters that are up would be a majority without @leaving. */
static bool
can_spare(const struct planner *p, const struct partition *partition,
          const struct partition_holder *leaving)
{
    uint32_t count = 0, up_count = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = partition_holder_at(partition, i);
        if (holder == leaving || holder->role != PARTITION_VOTER)
            continue;
        count++;
        up_count += !is_lost(p, holder);
    }
    return 2 * up_count > count;
}

/* Takes one step towards having the wanted number of replicas in @role, all on eligible nodes.
 * Spare copies on eligible nodes are left to use_spare_copies. */
static bool
repair(struct planner *p, struct partition *partition, uint8_t role)
{
    uint32_t count = policy_count(p, partition, role), wanted = p->wanted[role];
    struct partition_holder *worst = NULL, *reader;
    bool barred = false;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct partition_holder *holder = &partition->holders[i];
        uint32_t place = place_of(p, holder->node);
        if (holder->role != role || is_learners_copy(p, holder))
            continue;
        /* A learner node that still votes raises the wanted count, up to the policy's number. */
        if (role == PARTITION_VOTER && is_learner(p, place) && has_storage(p, place) &&
            wanted < p->map->policy.replica_count)
            wanted++;
        if (role == PARTITION_VOTER && keeps_vote(p, partition, place))
            continue;
        /* If several voters must go, remove a lost voter first: the others may be needed. */
        if (barred && (role != PARTITION_VOTER || is_eligible(p, place) || is_lost(p, worst) ||
                       !is_lost(p, holder)))
            continue;
        barred = !is_eligible(p, place);
        if (barred || !worst || p->loads[place] > p->loads[place_of(p, worst->node)])
            worst = holder;
    }
    if (partition->moving ? !barred || partition->recovering : !planner_has_majority(p, partition))
        return false;
    p->lacks->last.bytes = 0;
    int to = -1;
    if (barred)
        to = planner_best_node(p, partition, role, worst->node,
                               planner_repair_reason(p, worst->node));
    else if (count < wanted)
        to = planner_best_node(p, partition, role, 0, planner_repair_reason(p, 0));
    /* If no node is free, give the vote to a read replica. Waiting could deadlock: that replica's
     * node is freed only after the current move, which may be waiting for this voter. */
    if (barred && to < 0 && role == PARTITION_VOTER && partition->moving && count <= wanted &&
        (reader = usable_holder(p, partition, PARTITION_LEARNER))) {
        pass_vote(partition, worst, reader, PARTITION_LEAVING);
        return true;
    }
    /* If the voter is down and only a leaving node could replace it, finish the move without either
     * of them. The leaving node is added again afterwards. */
    bool is_blocked = barred && to < 0 && !is_up(p, place_of(p, worst->node)) &&
                      usable_holder(p, partition, PARTITION_LEAVING);
    uint8_t worsts_next_role = worst ? next_role(p, partition, worst) : PARTITION_LEAVING;
    if (worst && (count > wanted || is_blocked) && (role == PARTITION_VOTER ? count > 1 : barred)) {
        /* Keep a live voter that the majority needs. A node that is reserved for a stop still
         * answers, so only this check protects it. */
        if (role == PARTITION_VOTER && !is_lost(p, worst) && !can_spare(p, partition, worst)) {
            p->is_held_back = true;
            return false;
        }
        lower_holder(partition, worst, worsts_next_role);
        return true;
    }
    if (to < 0 && p->lacks->last.bytes)
        p->lacks->blocking = p->lacks->last;
    /* If the best node cannot receive a replica yet, wait for it. A replica that was placed on
     * another node instead would have to move again. */
    if (to < 0 || !planner_may_send(p, partition, (uint32_t)to))
        return false;
    planner_add_holder(p->map, partition, p->map->nodes[to].peer.node, role);
    if (barred)
        lower_holder(partition, worst, worsts_next_role);
    return true;
}

/* Gives a learner node a replica of @partition, because a learner should hold all keys, as in a
 * cluster without partitions. The keys may not fit on the node, so it gets them only once it votes
 * in no partition, and its failure cannot cost a majority. */
static bool
add_learners_copy(const struct planner *p, struct partition *partition)
{
    if (partition->holder_count == 0 || partition->moving ||
        learners_copy_count(p, partition) >= LEARNER_COPY_COUNT_MAX)
        return false;
    int best = -1;
    for (uint32_t i = 0; p->has_learners && i < p->map->node_count; i++)
        if (is_learner(p, i) && !p->votes[i] && has_storage(p, i) && is_up(p, i) &&
            !partition_holder(partition, p->map->nodes[i].peer.node) &&
            (best < 0 || p->loads[i] < p->loads[best]))
            best = (int)i;
    if (best < 0 || partition->holder_count + 1 >= PARTITION_HOLDERS_MAX ||
        !planner_has_majority(p, partition) || !planner_may_send(p, partition, (uint32_t)best))
        return false;
    planner_add_holder(p->map, partition, p->map->nodes[best].peer.node, PARTITION_LEARNER);
    return true;
}

/* Drops a learner node's replica if the node has no storage, or if it is silent while a move waits
 * for it. Such a move would keep the voters from being repaired. */
static bool
drop_learners_copy(const struct planner *p, struct partition *partition)
{
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct partition_holder *holder = &partition->holders[i];
        if (!is_learners_copy(p, holder) ||
            (!partition->moving && !planner_has_majority(p, partition)))
            continue;
        uint32_t place = place_of(p, holder->node);
        bool is_awaited =
            partition->moving && i + 1 == partition->holder_count && !holder->is_demoted;
        if (!has_storage(p, place) || (is_awaited && !is_up(p, place))) {
            retire_holder(partition, holder);
            return true;
        }
    }
    return false;
}

/* Whether the partition may move to balance the load. A node of an older release reports only its
 * free space, so the partition must fit well within the least free space of those nodes. */
static bool
may_follow_load(const struct planner *p, struct partition *partition)
{
    return !has_silent_holder(p, partition) &&
           planner_bytes_of(p, partition) <= p->load->room_bytes / 2;
}

enum target { TO_NEW_NODE, TO_SPARE_COPY };

/* Starts the move that most improves the spread over zones, or else the balance between nodes. */
static bool
balance_replicas(const struct planner *p, enum target target)
{
    double mean = mean_load(p);
    double least =
        !p->is_measured ? EPSILON : mean * (p->map->rebalancing ? REBALANCE_GAIN : FOLLOW_GAIN);
    struct partition_map *map = p->map;
    struct partition *best = NULL;
    struct partition_holder *from = NULL;
    double best_gain = EPSILON;
    int to = -1;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        if (one->moving || !planner_has_majority(p, one) ||
            (!map->rebalancing && !may_follow_load(p, one)))
            continue;
        for (uint32_t i = 0; i < one->holder_count; i++) {
            struct partition_holder *holder = &one->holders[i];
            uint32_t here = place_of(p, holder->node);
            int there = -1;
            if (target == TO_NEW_NODE && !is_spare_copy(p, one, holder))
                there = planner_best_node(p, one, holder->role, holder->node, COPY_TO_BALANCE);
            else if (target == TO_SPARE_COPY && holder->role == PARTITION_VOTER)
                there = best_copy(p, one, holder->node);
            if (there < 0 || !is_eligible(p, here) ||
                (target == TO_NEW_NODE && !planner_may_send(p, one, (uint32_t)there)))
                continue;
            double zones = (double)planner_zone_mates(p, one, holder->role, here, holder->node) -
                           planner_zone_mates(p, one, holder->role, (uint32_t)there, holder->node);
            double part = p->held_parts[one - map->partitions];
            double gain = 4 * zones + p->loads[here] - p->loads[there] - part;
            /* Cap the gain at twice the partition's share of the load. Otherwise a large imbalance
             * would make it seem worthwhile to move a nearly empty partition, which hardly
             * helps. */
            if (p->is_measured && zones <= 0 && gain > 2 * part)
                gain = 2 * part;
            if (gain <= least)
                continue;
            gain += SHARD_WEIGHT *
                    (held_beside(p, here, one->lane) - held_beside(p, (uint32_t)there, one->lane));
            if (gain > best_gain) {
                best_gain = gain;
                best = one;
                from = holder;
                to = there;
            }
        }
    }
    if (best && target == TO_SPARE_COPY)
        pass_vote(best, from, partition_holder(best, map->nodes[to].peer.node),
                  map->keeps_spare_copies ? PARTITION_LEARNER : PARTITION_LEAVING);
    else if (best)
        planner_replace_holder(map, best, from, map->nodes[to].peer.node);
    return best != NULL;
}

/* Drops the spare copy on the node with the highest load. */
static bool
drop_spare_copy(const struct planner *p, struct partition *partition)
{
    struct partition_holder *worst = NULL;
    if (partition->moving || is_splitting(p->map, partition) || !planner_has_majority(p, partition))
        return false;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct partition_holder *holder = &partition->holders[i];
        if (is_spare_copy(p, partition, holder) &&
            (!worst || p->loads[place_of(p, holder->node)] > p->loads[place_of(p, worst->node)]))
            worst = holder;
    }
    if (worst)
        retire_holder(partition, worst);
    return worst != NULL;
}

/* First gives a node its share of the votes in partitions for which it has spare copies, and then
 * drops the remaining spare copies. */
static bool
use_spare_copies(const struct planner *p)
{
    struct partition_map *map = p->map;
    if (map->rebalancing && !map->split.pending && balance_replicas(p, TO_SPARE_COPY))
        return true;
    for (uint32_t i = 0; i < map->count && !map->keeps_spare_copies; i++)
        if (drop_spare_copy(p, partition_at(map, i)))
            return true;
    return false;
}

void
partition_plan_release_copies(struct partition_map *map)
{
    /* Resume rebalancing, because splits were postponed while the spare copies were kept. */
    map->rebalancing |= map->keeps_spare_copies && !map->policy.manual;
    map->keeps_spare_copies = false;
}

/* Whether some partition's size is still unknown. After a split, the sizes are known only once the
 * parent has dropped its children's keys. */
static bool
awaits_measures(const struct planner *p)
{
    for (uint32_t i = 0; planner_has_data(p) && i < p->map->count; i++) {
        const struct partition *one = partition_at(p->map, i);
        if (!planner_is_measured(p, one) && planner_has_majority(p, one) &&
            (one->pruning || p->load->holds_leaders))
            return true;
    }
    return false;
}

static bool
rebalance(struct planner *p)
{
    struct partition_map *map = p->map;
    struct partition *parent = planner_next_to_split(p);
    if (map->split.pending)
        return false;
    if (parent && planner_divide(p, parent))
        return true;
    /* Finish the splits before moving replicas, so that only the keys that must move are sent. The
     * exception is a lasting lack of space that blocks a split, which moves can resolve. */
    if ((parent && (!p->lacks->blocking.bytes || p->load->holds_leaders)) || awaits_measures(p))
        return false;
    p->lacks->last.bytes = 0;
    if (p->moves.may_begin && balance_replicas(p, TO_NEW_NODE))
        return true;
    /* Wait if space is lacking, because a node may still be freeing the replicas that it has just
     * given away. */
    bool awaits_room = p->lacks->last.bytes && p->load->holds_leaders;
    if (parent || p->moves.count > 0 || p->is_held_back || awaits_room)
        return false;
    if (!map->has_chosen_leaders) {
        (void)planner_lead_by_priority(p);
        while (planner_balance_leaders(p))
            continue;
    }
    map->rebalancing = false;
    return true;
}

/* Splits or moves partitions according to their load. A cluster with a single partition is left for
 * an operator to split, because all its keys can share a transaction. */
static bool
follow_load(struct planner *p)
{
    struct partition_map *map = p->map;
    if (!p->is_measured || !p->load->is_complete || map->policy.manual ||
        !partition_map_is_settled(map) || partition_map_owning_count(map) < 2)
        return false;
    return planner_split_by_load(p) || balance_replicas(p, TO_NEW_NODE) || planner_lead_by_load(p);
}

static bool
forget_a_removed_node(struct partition_map *map)
{
    for (struct partition_node *node = map->nodes; node < map->nodes + map->node_count; node++) {
        if ((node->flags & PARTITION_NODE_GONE) && !partition_map_holds(map, node->peer.node)) {
            memmove(node, node + 1, (size_t)(map->nodes + --map->node_count - node) * sizeof *node);
            return true;
        }
    }
    return false;
}

static bool
plan(struct planner *p)
{
    struct partition_map *map = p->map;
    bool may_move = p->moves.may_begin;
    if (map->split.pending) {
        /* Abort a split if one of its nodes has failed, because the parent may be fenced meanwhile.
         * The split is then begun again on other nodes. */
        for (uint32_t i = 0; i < map->split.child.holder_count; i++) {
            uint32_t place = place_of(p, map->split.child.holders[i].node);
            /* Draining one of the child's nodes aborts the split only if it has not begun, because
             * a late abort leaves quarantined directories. Draining the source (the first holder)
             * never aborts it, because splitting is how the root's keys leave that node. */
            bool yields = i > 0 && !map->split.begun;
            uint8_t barred = PARTITION_NODE_GONE | (yields ? PARTITION_NODE_DRAINING : 0);
            if (!is_up(p, place) || (map->nodes[place].flags & barred)) {
                partition_map_abort_split(map);
                return true;
            }
        }
    }
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (one->holder_count && (may_move || one->moving) && !is_splitting(map, one) &&
            (promote_copy(p, one) || repair(p, one, PARTITION_VOTER) ||
             repair(p, one, PARTITION_LEARNER) || drop_learners_copy(p, one)))
            return true;
    if (planner_relieve(p))
        return true;
    if (map->keeps_spare_copies && !p->has_spare_copies) {
        partition_plan_release_copies(map);
        return true;
    }
    if (may_move && p->has_spare_copies && use_spare_copies(p))
        return true;
    /* Add learners' replicas last. Voters are more urgent, and a replica that is made before a
     * split would have to be made again after it. */
    if (may_move && !map->split.pending && !(map->rebalancing && planner_next_to_split(p)))
        for (struct partition *one = map->partitions; one < map->partitions + map->count; one++)
            if (add_learners_copy(p, one))
                return true;
    if (!(p->load && p->load->holds_leaders) && planner_lead_by_priority(p))
        return true;
    return (map->rebalancing && rebalance(p)) || forget_a_removed_node(map) || follow_load(p);
}

bool
partition_plan(struct partition_map *map, const uint8_t *health, const struct partition_load *load)
{
    return partition_plan_forecast(map, health, load, &(struct partition_forecast){0});
}

bool
partition_plan_forecast(struct partition_map *map, const uint8_t *health,
                        const struct partition_load *load, struct partition_forecast *out)
{
    struct planner *p = planner_open(map, health, load);
    out->left_bytes = planner_bytes_to_split(p) + planner_bytes_to_move(p);
    bool changed = plan(p);
    if (!p->lacks->blocking.bytes && !map->rebalancing)
        p->lacks->blocking = p->lacks->relieving;
    out->lack = changed ? (struct partition_lack){0} : p->lacks->blocking;
    planner_close(p);
    return changed;
}
