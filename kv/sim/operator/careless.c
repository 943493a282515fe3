/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/operator/careless.h"

#include <stdio.h>
#include <string.h>

#include "net/addr.h"
#include "replica/reconfig/reservations.h"

/* A number that no machine has. */
#define NOBODY 14u
#define PAUSE_NS_MAX (1500 * MS_NS)
#define DENSE_DIVISOR 10
#define POLL_NS (100 * MS_NS)
#define STOP_NS_MAX (6 * SECOND_NS)
/* Each partition costs the run its heartbeats. */
#define PARTITIONS_MAX 6u

static uint32_t
below(uint32_t limit)
{
    skein_assert(limit > 0);
    return (uint32_t)(skein_random() % limit);
}

/* A dense run has only a few seconds for its mistakes. */
static void
hesitate(const struct sim_operator *admin, uint64_t ns_max)
{
    operator_nap(admin->cluster->plan.dense ? ns_max / DENSE_DIVISOR : ns_max);
}

static uint32_t
draw_number(const struct sim_operator *admin)
{
    return below(12) == 0 ? NOBODY : 1 + below(admin->cluster->plan.node_count);
}

static struct sim_node *
machine(struct sim_operator *admin, uint32_t number)
{
    return number == NOBODY ? NULL : &admin->cluster->nodes[number - 1];
}

static const struct replica *
root_leader(struct sim_operator *admin)
{
    const struct sim_node *leader = sim_leader_of(admin->cluster, 0);
    return leader ? sim_node_group(leader, 0) : NULL;
}

/* ---- naming nodes ---- */

static struct replica_peer
true_peer(struct sim_operator *admin, uint32_t number)
{
    const struct sim_node *node = machine(admin, number);
    struct replica_peer peer = {.node = number, .addr = sim_host_addr(number, SIM_PEER_PORT)};
    if (node)
        peer.key = node->key;
    else if (admin->cluster->plan.keys)
        peer.key = (struct skein_public_key){{0xee, 0xee}};
    return peer;
}

static struct replica_peer
draw_peer(struct sim_operator *admin, uint32_t number)
{
    struct replica_peer peer = true_peer(admin, number);
    uint32_t dice = below(12);
    if (dice == 0)
        peer.key = true_peer(admin, draw_number(admin)).key;
    else if (dice == 1)
        peer.key = (struct skein_public_key){{0xdd, (uint8_t)below(256)}};
    else if (dice == 2 && number != NOBODY)
        peer.key = admin->careless->first_keys[number - 1];
    else if (dice == 3)
        peer.addr = true_peer(admin, draw_number(admin)).addr;
    else if (dice == 4)
        peer.addr.port++;
    return peer;
}

static void
append_peer(char list[CARELESS_LIST_BYTES], const struct replica_peer *peer)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "", addr[NET_ADDR_TEXT_BYTES];
    size_t at = strlen(list);
    if (replica_key_is_set(&peer->key))
        skein_public_key_format(&peer->key, key);
    if (peer->addr.port == 0)
        snprintf(list + at, CARELESS_LIST_BYTES - at, " %u", peer->node);
    else
        snprintf(list + at, CARELESS_LIST_BYTES - at, " %u=%s%s%s", peer->node, key,
                 key[0] ? "@" : "", net_addr_format(&peer->addr, addr));
}

/* If the node is down, the cluster cannot know better, and records what it is told. */
static void
note_named(struct sim_operator *admin, const struct replica_peer *peer)
{
    const struct replica_peer truth = true_peer(admin, peer->node);
    struct sim_node *node = machine(admin, peer->node);
    if (node && replica_key_is_set(&peer->key) && !skein_public_key_equal(&peer->key, &truth.key))
        node->is_misnamed = true;
}

static void
start_spare(void *arg)
{
    struct sim_node *node = arg;
    if (!node->spare)
        return;
    node->spare = node->held_down = false;
    sim_event_at(&node->cluster->world, &node->restart_event, node->cluster->world.now_ns);
}

/* ---- members ---- */

static void
send_change(struct sim_operator *admin, const struct replica_change *change)
{
    static const char *const verbs[] = {"ADD",    "LEARNER", "REMOVE", "PROMOTE",
                                        "DEMOTE", "REPLACE", "SET"};
    char list[CARELESS_LIST_BYTES] = "", reply[OPERATOR_REPLY_BYTES];
    for (uint32_t i = 0; i < change->peer_count; i++) {
        append_peer(list, &change->peers[i]);
        note_named(admin, &change->peers[i]);
    }
    const struct replica *root = root_leader(admin);
    const struct roster before = root ? *members_roster(root) : (struct roster){0};
    operator_ask(admin, reply, "SKEIN %s%s", verbs[change->kind], list);
    careless_check_change(admin, change, &before, reply);
}

static void
name_with_address(struct sim_operator *admin, struct replica_change *change, uint32_t number)
{
    struct sim_node *node = machine(admin, number);
    change->peers[change->peer_count++] = draw_peer(admin, number);
    /* Now and then the new node is never started. */
    if (node && node->spare && !sim_node_is_data_node(node) && below(8) > 0 &&
        !admin->careless->nodes[number - 1].is_claimed)
        operator_act(admin, start_spare, node);
}

static void
change_members(struct sim_operator *admin)
{
    struct replica_change change = {.kind = (enum replica_change_kind)below(REPLICA_SET + 1)};
    uint32_t count = below(4) == 0 ? 2 + below(2) : 1;
    if (change.kind == REPLICA_REPLACE)
        count = 2;
    if (change.kind == REPLICA_SET)
        count = 1 + below(4);
    while (change.peer_count < count) {
        bool has_address = change.kind == REPLICA_ADD || change.kind == REPLICA_ADD_LEARNER ||
                           (change.kind == REPLICA_REPLACE && change.peer_count == 1) ||
                           (change.kind == REPLICA_SET && below(3) > 0);
        if (has_address)
            name_with_address(admin, &change, draw_number(admin));
        else
            change.peers[change.peer_count++] = (struct replica_peer){.node = draw_number(admin)};
    }
    send_change(admin, &change);
}

static void
keep_list(struct sim_operator *admin)
{
    struct careless *careless = admin->careless;
    const struct replica *leader = root_leader(admin);
    if (leader)
        careless->lists[careless->list_count++ % CARELESS_LIST_COUNT] = *members_roster(leader);
}

/* skein cluster set $(cat peers) */
static void
send_old_list(struct sim_operator *admin)
{
    struct careless *careless = admin->careless;
    struct replica_change change = {.kind = below(3) ? REPLICA_SET : REPLICA_ADD};
    if (careless->list_count == 0 || below(3) == 0)
        keep_list(admin);
    const struct roster *list = &careless->lists[below(CARELESS_LIST_COUNT)];
    if (list->count == 0)
        list = &careless->lists[0];
    for (; change.peer_count < list->count; change.peer_count++) {
        const struct replica_peer *old = &list->peers[change.peer_count];
        change.peers[change.peer_count] =
            (struct replica_peer){.node = old->node, .addr = old->addr, .key = old->key};
    }
    if (change.peer_count > 0)
        send_change(admin, &change);
}

static void
move_leaders(struct sim_operator *admin)
{
    char reply[OPERATOR_REPLY_BYTES];
    uint32_t number = draw_number(admin), dice = below(4);
    if (dice == 0)
        operator_ask(admin, reply, "SKEIN TRANSFER");
    else if (dice == 1)
        operator_ask(admin, reply, "SKEIN INVITE 60 %u", number);
    else
        operator_ask(admin, reply, "SKEIN TRANSFER %u", number);
    if (dice > 1 && number == NOBODY && strcmp(reply, "STARTED") == 0)
        sim_violation(admin->cluster, SIM_SAFETY, "leadership goes to a node that does not exist");
}

/* ---- partitions; `numbers` are those of the command ---- */

static uint8_t
flags_of(struct partition_map *map, uint32_t number)
{
    const struct partition_node *node = partition_map_node(map, number);
    return node ? node->flags : PARTITION_NODE_GONE;
}

static bool
is_draining(struct partition_map *map, const uint32_t *numbers)
{
    return flags_of(map, numbers[0]) & PARTITION_NODE_DRAINING;
}

static bool
is_undrained(struct partition_map *map, const uint32_t *numbers)
{
    return !(flags_of(map, numbers[0]) & (PARTITION_NODE_DRAINING | PARTITION_NODE_GONE));
}

static bool
is_detached(struct partition_map *map, const uint32_t *numbers)
{
    return flags_of(map, numbers[0]) & PARTITION_NODE_GONE;
}

static bool
is_attached(struct partition_map *map, const uint32_t *numbers)
{
    return !(flags_of(map, numbers[0]) & (PARTITION_NODE_GONE | PARTITION_NODE_ROOT));
}

static bool
is_moved(struct partition_map *map, const uint32_t *numbers)
{
    struct partition *partition = partition_map_find(map, numbers[0]);
    return partition && partition_holder(partition, numbers[2]);
}

static bool
is_splitting(struct partition_map *map, const uint32_t *numbers)
{
    return map->split.pending && map->split.parent == numbers[0];
}

static bool
has_policy(struct partition_map *map, const uint32_t *numbers)
{
    return map->policy.replica_count == numbers[0] && map->policy.read_replica_count == numbers[1];
}

static void
change_map(struct sim_operator *admin)
{
    const struct partition_map *map = sim_newest_map(admin->cluster);
    uint32_t id = below(map ? map->next_id + 1 : 2), dice = below(9);
    uint32_t numbers[3] = {draw_number(admin)};
    bool (*is_so)(struct partition_map *, const uint32_t *);
    char order[CARELESS_LIST_BYTES], reply[OPERATOR_REPLY_BYTES];
    if (dice < 2) {
        is_so = dice ? is_draining : is_undrained;
        snprintf(order, sizeof order, "%s %u", dice ? "DRAIN" : "UNDRAIN", numbers[0]);
    } else if (dice == 2) {
        is_so = is_detached;
        snprintf(order, sizeof order, "DETACH %u", numbers[0]);
    } else if (dice == 3) {
        const struct replica_peer peer = draw_peer(admin, numbers[0]);
        is_so = is_attached;
        snprintf(order, sizeof order, "ATTACH");
        append_peer(order, &peer);
        note_named(admin, &peer);
    } else if (dice == 4 && (!map || partition_map_owning_count(map) < PARTITIONS_MAX)) {
        is_so = is_splitting;
        numbers[0] = id;
        snprintf(order, sizeof order, "SPLIT %u", id);
    } else if (dice == 5) {
        is_so = has_policy;
        numbers[0] = below(6);
        numbers[1] = below(2);
        snprintf(order, sizeof order, "REBALANCE REPLICAS %u READ-REPLICAS %u", numbers[0],
                 numbers[1]);
    } else {
        is_so = is_moved;
        numbers[0] = id;
        numbers[1] = draw_number(admin);
        numbers[2] = draw_number(admin);
        snprintf(order, sizeof order, "MOVE %u %u %u", id, numbers[1], numbers[2]);
    }
    uint32_t epoch = careless_stored_epoch(admin->cluster);
    operator_ask(admin, reply, "SKEIN %s", order);
    if (strcmp(reply, "STARTED") == 0)
        careless_check_order(admin, epoch, order, is_so, numbers);
}

/* ---- stopping nodes ---- */

static void
stop(void *arg)
{
    struct sim_node *node = arg;
    node->held_down = true;
    if (node->kv && !sim_host_paused(node->host) && sim_chance(&node->cluster->world, 500))
        sim_node_stop(node);
    else
        sim_node_crash(node, sim_chance(&node->cluster->world, 500), 0);
}

static void
start_again(void *arg)
{
    struct sim_node *node = arg;
    if (node->spare)
        return;
    node->held_down = false;
    sim_event_at(&node->cluster->world, &node->restart_event, node->cluster->world.now_ns);
}

/* Without faults, the node stays down until the cluster has shown that it serves. */
static void
keep_down(struct sim_operator *admin, struct sim_node *node)
{
    struct careless *careless = admin->careless;
    struct careless_node *state = &careless->nodes[node->host->number - 1];
    state->stopped_ns = admin->cluster->world.now_ns;
    operator_act(admin, stop, node);
    hesitate(admin, STOP_NS_MAX);
    while (admin->cluster->plan.faults_none && careless->served_ns < state->stopped_ns + SECOND_NS)
        operator_nap(POLL_NS);
    state->stopped_ns = 0;
    operator_act(admin, start_again, node);
    admin->counts[SIM_TASK_RESERVED_STOP]++;
}

static void
release_stop(struct sim_operator *admin, uint32_t number)
{
    char reply[OPERATOR_REPLY_BYTES];
    struct careless_node unknown = {0};
    struct careless_node *state = number == NOBODY ? &unknown : &admin->careless->nodes[number - 1];
    bool was_doubtful = state->may_be_freed;
    state->may_be_freed = true;
    operator_ask(admin, reply, "SKEIN RELEASE-STOP %u", number);
    if (strcmp(reply, "OK") == 0 || strncmp(reply, "NOMEMBER", 8) == 0)
        state->may_be_freed = was_doubtful;
}

/* Releasing another operator's reservation is force by another name, so nobody does that. */
static void
stop_a_node(struct sim_operator *admin)
{
    uint32_t number = draw_number(admin);
    struct sim_node *node = machine(admin, number);
    struct careless_node unknown = {0};
    struct careless_node *state = node ? &admin->careless->nodes[number - 1] : &unknown;
    char reply[OPERATOR_REPLY_BYTES];
    if (state->is_claimed || state->may_be_freed)
        return;
    state->is_claimed = true;
    uint64_t boot = node ? node->host->boot : 0;
    operator_ask(admin, reply, "SKEIN RESERVE-STOP %u 3600", number);
    bool is_granted = strcmp(reply, "OK reserved=1") == 0;
    if (!node && strncmp(reply, "OK", 2) == 0 && !admin->cluster->plan.partitions)
        sim_violation(admin->cluster, SIM_SAFETY, "a node that does not exist can be stopped");
    /* A node that has restarted meanwhile is back, which ends its reservation. */
    if (is_granted && node && !node->spare && node->host->boot == boot && below(8) > 0)
        keep_down(admin, node);
    else if (is_granted || below(2))
        release_stop(admin, number);
    state->is_claimed = false;
}

/* ---- putting things right ---- */

static bool
is_wrong(struct sim_operator *admin, const struct replica_peer *listed)
{
    const struct replica_peer truth = true_peer(admin, listed->node);
    const struct sim_node *node = machine(admin, listed->node);
    bool rotates = node && replica_key_is_set(&node->previous_key) &&
                   skein_public_key_equal(&listed->key, &node->previous_key);
    return !peer_same_place(listed, &truth) ||
           (!skein_public_key_equal(&listed->key, &truth.key) && !rotates);
}

/* **Returns** whether a member is listed wrongly. */
static bool
correct_members(struct sim_operator *admin, const struct replica *leader)
{
    const struct roster *roster = members_roster(leader);
    struct replica_change change = {0};
    for (uint32_t i = 0; i < roster->count; i++) {
        int at = members_find(leader, roster->peers[i].node);
        bool is_learner = at >= 0 && leader->config.roles[at] == RAFT_LEARNER;
        enum replica_change_kind kind = is_learner ? REPLICA_ADD_LEARNER : REPLICA_ADD;
        if (!is_wrong(admin, &roster->peers[i]) || (change.peer_count && change.kind != kind))
            continue;
        change.kind = kind;
        change.peers[change.peer_count++] = true_peer(admin, roster->peers[i].node);
    }
    if (change.peer_count > 0)
        send_change(admin, &change);
    return change.peer_count > 0;
}

/* **Returns** whether the map has a data node that is none, or is listed wrongly. */
static bool
correct_data_nodes(struct sim_operator *admin)
{
    const struct partition_map *map = sim_newest_map(admin->cluster);
    char peer[CARELESS_LIST_BYTES] = "", reply[OPERATOR_REPLY_BYTES];
    for (uint32_t i = 0; map && i < map->node_count; i++) {
        const struct partition_node *listed = &map->nodes[i];
        struct sim_node *node = machine(admin, listed->peer.node);
        const struct replica_peer truth = true_peer(admin, listed->peer.node);
        if (listed->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_GONE))
            continue;
        /* It was attached again just as it learnt of its removal, and its last words say this. */
        if (node && sim_node_is_data_node(node) && node->spare &&
            !(listed->flags & PARTITION_NODE_NO_DATA)) {
            operator_act(admin, start_spare, node);
            return true;
        }
        if (!node || !sim_node_is_data_node(node) || node->spare) {
            operator_ask(admin, reply, "SKEIN DETACH %u", truth.node);
            return true;
        }
        if (is_wrong(admin, &listed->peer)) {
            append_peer(peer, &truth);
            operator_ask(admin, reply, "SKEIN ATTACH%s", peer);
            return true;
        }
    }
    return false;
}

/* A change that waits for a node which never comes is withdrawn, as the manual says. */
static bool
withdraw_change(struct sim_operator *admin, const struct replica *leader)
{
    const struct member_change *running = &leader->change;
    struct replica_change change = {.kind = REPLICA_REMOVE, .peer_count = 1};
    if (running->status.state != REPLICA_CHANGE_RUNNING)
        return false;
    for (uint32_t i = 0; i < running->target.count; i++)
        if (!roster_find(members_roster(leader), running->target.peers[i].node))
            change.peers[0].node = running->target.peers[i].node;
    if (change.peers[0].node)
        send_change(admin, &change);
    return true;
}

/* **Returns** whether anything may still be wrong. */
static bool
correct(struct sim_operator *admin, bool is_final)
{
    const struct replica *leader = root_leader(admin);
    if (!leader)
        return true;
    return correct_members(admin, leader) || correct_data_nodes(admin) ||
           (is_final && withdraw_change(admin, leader));
}

/* A reservation whose answer was lost would keep the map from settling for an hour. */
static bool
release_leftover(struct sim_operator *admin)
{
    const struct replica *leader = root_leader(admin);
    if (!leader)
        return true;
    const struct reservations reservations = reservations_read(leader);
    for (uint32_t i = 0; i < reservations.count; i++) {
        uint32_t number = reservations.list[i].node;
        if (number == NOBODY || !admin->careless->nodes[number - 1].is_claimed) {
            release_stop(admin, number);
            break;
        }
    }
    return reservations.count > 0;
}

static void
take_turn(struct sim_operator *admin)
{
    uint32_t dice = below(20);
    if (dice < 5)
        stop_a_node(admin);
    else if (dice < 7)
        send_old_list(admin);
    else if (dice < 8)
        move_leaders(admin);
    else if (dice < 10)
        (void)correct(admin, false);
    else if (dice < 15 && admin->cluster->plan.partitions)
        change_map(admin);
    else
        change_members(admin);
    admin->counts[SIM_TASK_SLIP]++;
}

void
operator_careless_main(void *arg)
{
    struct sim_operator *admin = arg;
    struct sim_cluster *cluster = admin->cluster;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        admin->careless->first_keys[i] = cluster->nodes[i].key;
    for (hesitate(admin, 3 * SECOND_NS); cluster->faults_on; hesitate(admin, PAUSE_NS_MAX)) {
        if (admin->careless->list_count == 0)
            keep_list(admin);
        take_turn(admin);
    }
    /* A command that a paused node has held may still take effect, so this goes on to the end. */
    while (correct(admin, true) || release_leftover(admin) || !admin->stopping)
        operator_nap(5 * POLL_NS);
    admin->fiber_count--;
}
