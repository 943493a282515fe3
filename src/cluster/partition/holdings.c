/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes' reports on their replicas, joined with what the map and the root expect of them. */
#include <stdio.h>
#include <stdlib.h>

#include "cluster/partition/internal.h"
#include "replica/reconfig/steer.h"

#define ASK_NS (900 * PARTITION_MS)
/* A node may have to read logs, and a recovery must not overlook a node that is merely slow. */
#define ASK_ONE_NS (2500 * PARTITION_MS)
/* Longer than the pause between two attempts to connect. */
#define DIAL_NS (600 * PARTITION_MS)
#define PROBE_NS (500 * PARTITION_MS)

void
holdings_deinit(struct holdings *holdings)
{
    mem_free(holdings->list);
    *holdings = (struct holdings){0};
}

struct holding *
holdings_add(struct holdings *holdings, uint32_t partition, uint32_t node)
{
    mem_grow(&holdings->list, &holdings->capacity, holdings->count, sizeof *holdings->list);
    holdings->list[holdings->count] =
        (struct holding){.partition = partition, .node = node, .key_count = -1, .lag_entries = -1};
    return &holdings->list[holdings->count++];
}

/* ---- gathering ---- */

struct inquiry {
    struct partition_shard *shard;
    struct partition_map *map;
    uint32_t partition;
    struct partition_call calls[SKEIN_PARTITION_NODES_MAX];
    uint32_t call_count;
    struct holdings reported;
};

/* The root's own list is right also where the map lags, or there is none. */
static uint32_t
list_members(const struct inquiry *inquiry, uint32_t out_nodes[REPLICA_NODES_MAX])
{
    const struct replica *root = inquiry->shard->host->options.root;
    const struct partition_map *map = inquiry->map;
    uint32_t count = 0;
    for (; root && count < replica_roster(root)->count; count++)
        out_nodes[count] = replica_roster(root)->peers[count].node;
    for (uint32_t i = 0; !root && map && i < map->node_count && count < REPLICA_NODES_MAX; i++)
        if (partition_node_at(map, i)->flags & PARTITION_NODE_ROOT)
            out_nodes[count++] = map->nodes[i].peer.node;
    return count;
}

/* Status would otherwise wait for each node that is known to be down. */
static bool
is_worth_asking(const struct inquiry *inquiry, uint32_t node)
{
    const struct partition_options *options = &inquiry->shard->host->options;
    if (node == inquiry->shard->node)
        return true;
    if (inquiry->map && mesh_connected(inquiry->shard, node))
        return true;
    if (options->root && roster_find(replica_roster(options->root), node))
        return options->link->ops->connected(options->link, node);
    return partition_node_is_up(inquiry->shard, node);
}

/* A node that has just returned counts as down for a moment, and a recovery must not miss it. */
static void
await_connections(const struct inquiry *inquiry)
{
    const struct partition_map *map = inquiry->map;
    uint64_t until_ns = skein_deadline_in(DIAL_NS);
    bool is_missing;
    do {
        is_missing = false;
        for (uint32_t i = 0; map && i < map->node_count; i++)
            is_missing |= !(partition_node_at(map, i)->flags &
                            (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA)) &&
                          !mesh_connected(inquiry->shard, map->nodes[i].peer.node);
    } while (is_missing && skein_now_ns() < until_ns &&
             skein_sleep(skein_deadline_in(10 * PARTITION_MS)) == 0);
}

static const struct partition_call *
call_to(const struct inquiry *inquiry, uint32_t node)
{
    for (uint32_t i = 0; i < inquiry->call_count; i++) {
        skein_assert(inquiry->calls[i].partition == PARTITION_INVENTORY);
        if (inquiry->calls[i].node == node)
            return &inquiry->calls[i];
    }
    return NULL;
}

static void
add_call(struct inquiry *inquiry, uint32_t node, struct bytes request)
{
    if (inquiry->call_count < SKEIN_PARTITION_NODES_MAX && !call_to(inquiry, node) &&
        is_worth_asking(inquiry, node))
        inquiry->calls[inquiry->call_count++] = (struct partition_call){
            PARTITION_SERVE, PARTITION_INVENTORY, node, {.kind = REPLICA_READ, .command = request}};
}

static int
compare_holdings(const void *left, const void *right)
{
    const struct holding *a = left, *b = right;
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    if (a->since != b->since)
        return a->since > b->since ? -1 : 1;
    return (int)a->state - (int)b->state;
}

static void
sort(struct holdings *holdings)
{
    if (holdings->count)
        qsort(holdings->list, holdings->count, sizeof *holdings->list, compare_holdings);
}

static void
ask(struct inquiry *inquiry, bool asks_all)
{
    struct partition_map *map = inquiry->map;
    struct partition *one = map ? partition_map_find(map, inquiry->partition) : NULL;
    struct wire_writer out = {0};
    uint32_t members[REPLICA_NODES_MAX];
    bool is_patient = asks_all && inquiry->partition != HOLDINGS_ALL;
    if (is_patient)
        await_connections(inquiry);
    inventory_request(&out, inquiry->partition);
    struct bytes request = bytes_borrow(out.data, out.count);
    for (uint32_t i = 0, count = asks_all ? list_members(inquiry, members) : 0; i < count; i++)
        add_call(inquiry, members[i], request);
    for (uint32_t i = 0; map && i < map->node_count; i++) {
        const struct partition_node *node = partition_node_at(map, i);
        if (!(node->flags & (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA)) &&
            (asks_all || (one && partition_holder(one, node->peer.node))))
            add_call(inquiry, node->peer.node, request);
    }
    partition_call_all(inquiry->shard, inquiry->calls, inquiry->call_count,
                       skein_deadline_in(is_patient ? ASK_ONE_NS : ASK_NS));
    for (uint32_t i = 0; i < inquiry->call_count; i++) {
        struct replica_call *call = &inquiry->calls[i].call;
        skein_assert(call->command.data == request.data);
        if (call->status == 0 &&
            !inventory_decode(call->reply, inquiry->calls[i].node, &inquiry->reported))
            call->status = -SKEIN_EPROTO;
        if (call->status < 0 && call->status != -SKEIN_ENOLEADER && call->status != -SKEIN_EFORMAT)
            inquiry->reported.failed_node = inquiry->calls[i].node;
        bytes_unref(&call->reply);
    }
    wire_writer_deinit(&out);
    sort(&inquiry->reported);
}

/* Adds what the node has reported of an expected replica. A node's map may be another epoch. */
static void
expect(struct inquiry *inquiry, uint32_t partition, uint32_t node, uint32_t since,
       struct holdings *out)
{
    const struct partition_call *call = call_to(inquiry, node);
    struct holdings *reported = &inquiry->reported;
    struct holding *holding = holdings_add(out, partition, node);
    size_t low = 0;
    holding->since = since;
    for (size_t high = reported->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (compare_holdings(&reported->list[middle], holding) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    struct holding *found = low < reported->count ? holdings_at(reported, low) : NULL;
    if (found && found->partition == partition && found->node == node && found->since == since &&
        found->state != HOLDING_QUARANTINED) {
        *holding = *found;
        holding->state = found->state == HOLDING_UNLISTED ? HOLDING_CLOSED : found->state;
        found->state = HOLDING_UNKNOWN;
    } else if (call && call->call.status == 0) {
        holding->state = HOLDING_EMPTY;
    }
    holding->is_root = since == 0;
    holding->is_older = call && call->call.status == -SKEIN_EFORMAT;
}

/* Version 0.2.0 sends no report, but two of its calls begin with a read barrier. */
static void
probe_older(const struct inquiry *inquiry, struct holdings *holdings)
{
    struct partition_call *calls = mem_alloc(holdings->count * sizeof *calls);
    size_t *places = mem_alloc(holdings->count * sizeof *places);
    uint32_t count = 0;
    for (size_t i = 0; i < holdings->count; i++) {
        const struct holding *holding = holdings_at(holdings, i);
        if (!holding->is_older || (!inquiry->map && holding->partition > 0))
            continue;
        places[count] = i;
        calls[count++] =
            (struct partition_call){inquiry->map ? PARTITION_GENERATION : PARTITION_MAP_READ,
                                    inquiry->map ? holding->partition : PARTITION_DIRECTORY,
                                    holding->node,
                                    {.kind = REPLICA_READ}};
    }
    partition_call_all(inquiry->shard, calls, count, skein_deadline_in(PROBE_NS));
    for (uint32_t i = 0; i < count; i++) {
        if (calls[i].call.status == 0)
            holdings->list[places[i]].state = HOLDING_CURRENT;
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(places);
    mem_free(calls);
}

/* The elements from @first on that are of one partition. They stay those of @all. */
static struct holdings
partition_from(const struct holdings *all, size_t first)
{
    size_t end = first;
    while (end < all->count && holdings_at(all, end)->partition == all->list[first].partition)
        end++;
    return (struct holdings){all->list + first, end - first};
}

/* The reports are not of one instant, so a current replica has no lag by definition. */
static void
measure_lag(const struct holdings *replicas)
{
    uint64_t commit_index = 0;
    for (size_t i = 0; i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        if (holding_is_listed(one) && one->commit_index > commit_index)
            commit_index = one->commit_index;
    }
    for (size_t i = 0; i < replicas->count; i++) {
        struct holding *one = holdings_at(replicas, i);
        if (one->state == HOLDING_CURRENT)
            one->lag_entries = 0;
        else if (one->state == HOLDING_EMPTY || one->state == HOLDING_BEHIND ||
                 one->state == HOLDING_LEADERLESS)
            one->lag_entries = commit_index > one->applied_index
                                   ? (int64_t)((commit_index - one->applied_index) & INT64_MAX)
                                   : 0;
    }
}

static void
gather(struct partition_shard *shard, struct partition_map *map, uint32_t partition, bool asks_all,
       struct holdings *out)
{
    const struct replica *root = shard->host->options.root;
    struct inquiry *inquiry = mem_zalloc(sizeof *inquiry);
    uint32_t members[REPLICA_NODES_MAX];
    bool all = partition == HOLDINGS_ALL;
    skein_assert(shard->index == 0);
    inquiry->shard = shard;
    inquiry->map = map;
    inquiry->partition = partition;
    ask(inquiry, asks_all);
    *out = (struct holdings){.failed_node = inquiry->reported.failed_node};
    uint32_t member_count = list_members(inquiry, members);
    uint32_t group_count = map ? map->home_count : root ? replica_group_count(root) : 0;
    for (uint32_t group = 0; group < group_count; group++)
        for (uint32_t i = 0; i < member_count && (all || group == partition); i++)
            expect(inquiry, group, members[i], 0, out);
    for (uint32_t at = 0; map && at < map->count; at++) {
        const struct partition *one = &map->partitions[at];
        for (uint32_t i = 0; i < one->holder_count && (all || one->id == partition); i++) {
            expect(inquiry, one->id, one->holders[i].node, one->holders[i].since, out);
            holdings_at(out, out->count - 1)->will_vote =
                one->moving && one->holders[i].role == PARTITION_VOTER;
        }
    }
    for (size_t i = 0; i < inquiry->reported.count; i++) {
        struct holding *one = &inquiry->reported.list[i];
        /* That is brief and harmless, unless the root was recovered from an outdated member. */
        one->has_other_map =
            !all && one->since && one->state != HOLDING_UNKNOWN && holding_is_listed(one);
        if (one->has_other_map)
            one->state = HOLDING_UNLISTED;
        if (!holding_is_listed(one))
            *holdings_add(out, 0, 0) = *one;
    }
    sort(out);
    probe_older(inquiry, out);
    if (map && all)
        holdings_discount_removed(out, map);
    for (size_t first = 0; first < out->count;) {
        const struct holdings replicas = partition_from(out, first);
        measure_lag(&replicas);
        first += replicas.count;
    }
    holdings_deinit(&inquiry->reported);
    mem_free(inquiry);
}

void
holdings_gather(struct partition_shard *shard, struct partition_map *map, uint32_t partition,
                struct holdings *out)
{
    gather(shard, map, partition, true, out);
}

void
holdings_of_holders(struct partition_shard *shard, struct partition_map *map, uint32_t partition,
                    struct holdings *out)
{
    gather(shard, map, partition, false, out);
}

/* ---- decisions ---- */

/* A node is listed twice while its new disk takes the place of the former one. */
static uint32_t
count_disks(const struct holding *holding, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < holding->member_count; i++)
        count += holding->members[i].node == node;
    return count;
}

bool
holding_awaits_vote(const struct holding *holding, bool should_vote)
{
    bool awaits = holding->member_count > 0 && count_disks(holding, holding->node) != 1;
    for (uint32_t i = 0; i < holding->member_count; i++) {
        const struct holding_member *member = &holding->members[i];
        awaits |= (member->roles & RAFT_OUTGOING) ||
                  (should_vote && member->node == holding->node && !(member->roles & RAFT_VOTER));
    }
    return awaits;
}

bool
holdings_better(const struct holding *a, const struct holding *b)
{
    if (!b || a->last_index == 0)
        return a->last_index > 0;
    /* Positions in the logs of two lineages say little, and the listed one has served last. */
    if (a->lineage != b->lineage && holding_is_listed(a) != holding_is_listed(b))
        return holding_is_listed(a);
    if (a->last_term != b->last_term)
        return a->last_term > b->last_term;
    if (a->last_index != b->last_index)
        return a->last_index > b->last_index;
    return holding_is_listed(a) && !holding_is_listed(b);
}

/* A node falls back on an unlisted directory only if its listed one is empty (cell_dir.c). */
static bool
is_shadowed(const struct holdings *holdings, const struct holding *holding)
{
    for (size_t i = 0; !holding_is_listed(holding) && i < holdings->count; i++)
        if (holdings->list[i].node == holding->node && holding_is_listed(&holdings->list[i]) &&
            holdings->list[i].last_index > 0)
            return true;
    return false;
}

const struct holding *
holdings_best(const struct holdings *holdings, uint32_t node)
{
    const struct holding *best = NULL;
    for (size_t i = 0; i < holdings->count; i++) {
        const struct holding *one = &holdings->list[i];
        if ((!node || one->node == node) && !is_shadowed(holdings, one) &&
            holdings_better(one, best))
            best = one;
    }
    return best;
}

static const struct holding *
listed_on(const struct holdings *replicas, uint32_t node)
{
    for (size_t i = 0; i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        if (one->node == node && holding_is_listed(one))
            return one;
    }
    return NULL;
}

/* The members as the most advanced replica knows them. If none has reported, all listed ones vote.
 */
static struct holding
reference_of(const struct holdings *replicas)
{
    struct holding reference = {0};
    for (size_t i = 0; i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        if (one->member_count && one->applied_index > reference.applied_index)
            reference = *one;
    }
    for (size_t i = 0; !reference.applied_index && i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        if (holding_is_listed(one) && reference.member_count < RAFT_MEMBERS_MAX)
            reference.members[reference.member_count++] =
                (struct holding_member){(uint16_t)one->node, RAFT_VOTER};
    }
    return reference;
}

static bool
stays_member(const struct holding *root, uint32_t node)
{
    for (uint32_t i = 0; i < root->member_count; i++)
        if (root->members[i].node == node && root->members[i].roles != RAFT_OUTGOING)
            return true;
    return false;
}

void
holdings_discount_removed(struct holdings *holdings, const struct partition_map *map)
{
    if (holdings->count == 0 || !holdings->list[0].is_root)
        return;
    const struct holdings first_group = partition_from(holdings, 0);
    const struct holding root = reference_of(&first_group);
    for (size_t i = 0; i < holdings->count; i++) {
        struct holding *one = holdings_at(holdings, i);
        const struct partition_node *node = partition_map_node(map, one->node);
        if (!one->is_root && holding_is_listed(one) && node &&
            (node->flags & PARTITION_NODE_ROOT) && !stays_member(&root, one->node))
            one->state = HOLDING_UNKNOWN;
    }
}

static void
explain_lack(const struct holdings *replicas, uint32_t node, uint32_t lacking, char out_why[512])
{
    const struct holding *other = listed_on(replicas, lacking);
    const char *what = replicas->list->is_root ? "Raft group" : "partition";
    enum holding_state state = other ? other->state : HOLDING_UNKNOWN;
    int at = snprintf(out_why, 512, "without node %u, %s %u would lack a majority: ", node, what,
                      replicas->list->partition);
    if (!lacking)
        snprintf(out_why + at, 512 - (size_t)at, "it has too few voters; add replicas first");
    else if (other && other->is_older)
        snprintf(out_why + at, 512 - (size_t)at,
                 "node %u runs an older version, and has not shown that it has caught up", lacking);
    else if (state == HOLDING_UNKNOWN)
        snprintf(out_why + at, 512 - (size_t)at, "node %u does not answer", lacking);
    else if (state == HOLDING_CURRENT)
        snprintf(out_why + at, 512 - (size_t)at, "the replica on node %u does not vote yet",
                 lacking);
    else
        snprintf(out_why + at, 512 - (size_t)at, "the replica on node %u is %s", lacking,
                 holding_state_name(state));
}

/* @half: RAFT_VOTER, or RAFT_OUTGOING for the other half of a joint configuration. */
static bool
survives(const struct holdings *replicas, uint32_t node, uint8_t half, char out_why[512])
{
    struct holding reference = reference_of(replicas);
    uint32_t voter_count = 0, current_count = 0, lacking = 0;
    bool votes = false, has_data = false;
    for (uint32_t i = 0; i < reference.member_count; i++) {
        const struct holding_member *member = &reference.members[i];
        const struct holding *holding = listed_on(replicas, member->node);
        bool is_current = holding && holding->state == HOLDING_CURRENT &&
                          count_disks(&reference, member->node) == 1;
        if (member->node != node && !is_current)
            lacking = member->node;
        if (!(member->roles & half))
            continue;
        voter_count++;
        votes |= member->node == node;
        current_count += is_current && member->node != node;
        has_data |= is_current && member->node != node && !(member->roles & RAFT_WITNESS);
    }
    if (!votes || (2 * current_count > voter_count && has_data))
        return true;
    /* An emptied replica is no member until it is admitted again. */
    for (size_t i = 0; !lacking && i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        if (one->node != node && one->state < HOLDING_CURRENT)
            lacking = one->node;
    }
    explain_lack(replicas, node, lacking, out_why);
    return false;
}

static bool
is_voter(const struct holding *reference, uint32_t node)
{
    for (uint32_t i = 0; i < reference->member_count; i++)
        if (reference->members[i].node == node && (reference->members[i].roles & RAFT_VOTER))
            return true;
    return false;
}

/* A move may end between the answer and the stop, so its voters need a majority too. One that has
 * yet to get its vote will have caught up by then. */
static bool
survives_move(const struct holdings *replicas, uint32_t node, char out_why[512])
{
    const struct holding *own = listed_on(replicas, node);
    if (!own || !own->will_vote || own->state == HOLDING_UNKNOWN)
        return true;
    struct holding reference = reference_of(replicas);
    uint32_t voter_count = 0, current_count = 0, lacking = 0;
    for (size_t i = 0; i < replicas->count; i++) {
        const struct holding *one = holdings_at(replicas, i);
        voter_count += one->will_vote;
        if (!one->will_vote || one == own)
            continue;
        if (!is_voter(&reference, one->node) ||
            (one->state == HOLDING_CURRENT && count_disks(&reference, one->node) == 1))
            current_count++;
        else
            lacking = one->node;
    }
    if (2 * current_count > voter_count)
        return true;
    explain_lack(replicas, node, lacking, out_why);
    return false;
}

bool
holdings_can_stop(const struct holdings *holdings, uint32_t node, char out_why[512])
{
    for (size_t first = 0; first < holdings->count;) {
        const struct holdings replicas = partition_from(holdings, first);
        if (!survives(&replicas, node, RAFT_VOTER, out_why) ||
            !survives(&replicas, node, RAFT_OUTGOING, out_why) ||
            !survives_move(&replicas, node, out_why))
            return false;
        first += replicas.count;
    }
    return true;
}
