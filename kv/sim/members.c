/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An operator who changes the members while the clients work and faults strike (skein sim
 * --members). Three nodes found the cluster, and the others are spare machines. Each change is
 * drawn at random and given to the leader, and again to the next leader if leadership changes, as
 * `skein cluster --wait` does. A node that reports that it was removed gets a new disk and becomes
 * a spare again. So a node that wrongly stops as removed loses its disk, and the oracles see the
 * consequences.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "db/redis/client.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

#define TURN_NS (100 * MS_NS)
#define ANSWER_NS (500 * MS_NS)
/* The operator gives up on a change that has not finished after this long. */
#define PATIENCE_NS (20 * SECOND_NS)

struct sim_members {
    bool stopping;
    bool active; /* a change is wanted */
    bool begun;  /* some leader has begun the change */
    struct replica_change change;
    uint64_t wanted_ns, next_ns;
    uint64_t id; /* the change's id at the node that carries it out */
    struct sim_node *leader;
    /* The configuration of the leader that most recently sent a message. */
    struct raft_config config;
};

static struct sim_node *
leader_of(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        const struct replica *replica = sim_node_group(node, 0);
        if (replica && !sim_host_paused(node->host) && replica_leads(replica))
            return node;
    }
    return NULL;
}

static void
say(struct sim_cluster *cluster, const char *what)
{
    struct mem_arena *previous = mem_arena_set_current(NULL);
    sim_trace_text(&cluster->world.trace, 0, "members", "%s", what);
    mem_arena_set_current(previous);
}

/* Draws a node that is in the roster of @replica if @inside, and otherwise outside it. Returns 0 if
 * there is no such node. */
static uint32_t
draw_number(struct sim_cluster *cluster, const struct replica *replica, bool inside)
{
    uint32_t numbers[REPLICA_NODES_MAX], count = 0;
    for (uint32_t number = 1; number <= sim_plan_member_count(&cluster->plan); number++)
        if ((roster_find(members_roster(replica), number) != NULL) == inside)
            numbers[count++] = number;
    return count ? numbers[sim_draw(&cluster->world, 0, count - 1)] : 0;
}

static void
name_node(struct sim_cluster *cluster, struct replica_change *change, uint32_t number)
{
    struct sim_node *node = &cluster->nodes[number - 1];
    change->peers[change->peer_count++] = node->peers[number - 1];
    bool adds = change->kind == REPLICA_ADD || change->kind == REPLICA_ADD_LEARNER ||
                change->kind == REPLICA_SET ||
                (change->kind == REPLICA_REPLACE && change->peer_count == 2);
    if (!node->spare || !adds)
        return;
    node->spare = node->held_down = false;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    sim_event_at(&cluster->world, &node->restart_event, cluster->world.now_ns);
    mem_arena_set_current(previous);
}

static void
draw_set(struct sim_cluster *cluster, struct replica_change *change)
{
    uint32_t wanted = (uint32_t)sim_draw(&cluster->world, 3, sim_plan_member_count(&cluster->plan));
    for (uint32_t number = 1; number <= sim_plan_member_count(&cluster->plan); number++) {
        uint32_t left = sim_plan_member_count(&cluster->plan) - number + 1;
        uint32_t missing = wanted - change->peer_count;
        if (sim_draw(&cluster->world, 1, left) <= missing)
            name_node(cluster, change, number);
    }
}

static void
draw_change(struct sim_cluster *cluster, const struct replica *replica)
{
    static const enum replica_change_kind kinds[] = {
        REPLICA_ADD,     REPLICA_ADD,     REPLICA_ADD_LEARNER, REPLICA_REMOVE,
        REPLICA_REMOVE,  REPLICA_PROMOTE, REPLICA_DEMOTE,      REPLICA_REPLACE,
        REPLICA_REPLACE, REPLICA_SET,     REPLICA_SET};
    struct sim_members *members = cluster->members;
    struct replica_change *change = &members->change;
    *change = (struct replica_change){
        .kind = kinds[sim_draw(&cluster->world, 0, BASE_COUNT_OF(kinds) - 1)]};
    /* With only two voters, add a node at once, because the loss of either would stop the
     * cluster. */
    if (raft_config_count(&replica->config, RAFT_VOTER) < 3)
        change->kind = REPLICA_ADD;
    uint32_t present = draw_number(cluster, replica, true);
    uint32_t absent = draw_number(cluster, replica, false);
    bool adds = change->kind == REPLICA_ADD || change->kind == REPLICA_ADD_LEARNER;
    bool by_ticket = cluster->plan.keys && adds && absent && cluster->nodes[absent - 1].spare &&
                     sim_chance(&cluster->world, 700);
    if (!absent && (adds || change->kind == REPLICA_REPLACE))
        change->kind = REPLICA_PROMOTE;
    if (change->kind == REPLICA_SET)
        draw_set(cluster, change);
    else if (change->kind == REPLICA_REPLACE && present && absent) {
        name_node(cluster, change, present);
        name_node(cluster, change, absent);
    } else if (present) {
        name_node(cluster, change, adds && absent ? absent : present);
    }
    members->active = change->peer_count > 0;
    /* The manual says to empty such a node first, which this operator does only once it stops. */
    for (uint32_t i = 0; i < change->peer_count; i++)
        if (sim_keys_are_outdated(&cluster->nodes[change->peers[i].node - 1],
                                  members_roster(replica)))
            members->active = false;
    if (by_ticket && sim_keys_invite(leader_of(cluster), &cluster->nodes[absent - 1],
                                     change->kind == REPLICA_ADD_LEARNER)) {
        members->active = false;
        members->next_ns = cluster->world.now_ns + sim_draw(&cluster->world, 0, 3 * SECOND_NS);
    }
    members->begun = false;
    members->leader = NULL;
    members->wanted_ns = cluster->world.now_ns;
    char text[64];
    snprintf(text, sizeof(text), "wanted kind %d nodes %u first %u", (int)change->kind,
             change->peer_count, change->peers[0].node);
    say(cluster, text);
}

static void
end_change(struct sim_cluster *cluster, const char *how)
{
    struct sim_members *members = cluster->members;
    members->active = false;
    /* Pause longer if there are careless operators. They are refused while a change runs, and would
     * otherwise get little done. */
    uint64_t pause_ns_max = cluster->plan.careless ? 8 * SECOND_NS : SECOND_NS;
    members->next_ns = cluster->world.now_ns + sim_draw(&cluster->world, 50 * MS_NS, pause_ns_max);
    say(cluster, how);
}

/* Sends the SKEIN command for the change to @node, as `skein cluster` does. @out gets the answer,
 * or "". */
static void
ask(struct sim_cluster *cluster, const struct sim_node *node, char out[128])
{
    static const char *const verbs[] = {"ADD",    "LEARNER", "REMOVE", "PROMOTE",
                                        "DEMOTE", "REPLACE", "SET"};
    const struct replica_change *change = &cluster->members->change;
    char words[REPLICA_NODES_MAX][SIM_PEER_TEXT_BYTES];
    const char *argv[2 + REPLICA_NODES_MAX] = {"SKEIN", verbs[change->kind]};
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&cluster->plan, ANSWER_NS));
    struct skein_addr to = sim_host_addr(node->host->number, SIM_CLIENT_PORT);
    struct kv_client *client;
    struct kv_reply reply = {0};
    out[0] = '\0';
    for (uint32_t i = 0; i < change->peer_count; i++) {
        sim_keys_format_peer(&cluster->nodes[change->peers[i].node - 1], words[i]);
        argv[2 + i] = words[i];
    }
    if (kv_client_connect(&client, &to, deadline_ns) < 0)
        return;
    if (kv_client_call(client, &reply, deadline_ns, 2 + change->peer_count, argv) == 0)
        snprintf(out, 128, "%.*s", (int)reply.text.count, (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    kv_client_close(client);
}

static void
begin_change(struct sim_cluster *cluster, struct sim_node *leader)
{
    struct sim_members *members = cluster->members;
    char answer[128];
    ask(cluster, leader, answer);
    say(cluster, answer);
    if (strncmp(answer, "STARTED ", 8) == 0) {
        members->begun = true;
        members->leader = leader;
        members->id = strtoull(answer + 8, NULL, 16);
    } else if (strncmp(answer, "NOMEMBER", 8) == 0 && members->begun) {
        cluster->member_changes++;
        end_change(cluster, "done by the leader before");
    } else if (strncmp(answer, "REFUSED", 7) == 0) {
        end_change(cluster, "refused");
    } else if (answer[0] && strncmp(answer, "NOTLEADER", 9) != 0 &&
               strncmp(answer, "BUSY", 4) != 0) {
        end_change(cluster, "makes no sense now");
    }
}

static void
look_at_change(struct sim_cluster *cluster)
{
    struct sim_members *members = cluster->members;
    struct sim_node *at = members->leader;
    struct replica_change_status status = {.state = REPLICA_CHANGE_NONE};
    if (sim_node_up(at) && at->kv)
        replica_change_status(kv_node_replica(at->kv), &status);
    if (status.id == members->id && status.state == REPLICA_CHANGE_RUNNING)
        return;
    if (status.id == members->id && status.state == REPLICA_CHANGE_DONE) {
        /* A change that had nothing to do records no members, so --peers still applies. */
        cluster->member_changes += kv_node_replica(at->kv)->roster.count > 0;
        end_change(cluster, "done");
    } else if (status.id == members->id && status.failure != -SKEIN_ENOTLEADER) {
        end_change(cluster, "failed");
    } else {
        members->leader = NULL; /* try again with the next leader */
    }
}

static void
take_turn(struct sim_cluster *cluster)
{
    struct sim_members *members = cluster->members;
    uint64_t now_ns = cluster->world.now_ns;
    struct sim_node *leader = leader_of(cluster);
    if (members->active && members->leader)
        look_at_change(cluster);
    if (members->active &&
        now_ns - members->wanted_ns > sim_stretch_ns(&cluster->plan, PATIENCE_NS))
        end_change(cluster, "left alone");
    if (leader && members->active && !members->leader)
        begin_change(cluster, leader);
    else if (leader && !members->active && !members->stopping && now_ns >= members->next_ns &&
             !sim_operator_is_busy(cluster))
        draw_change(cluster, kv_node_replica(leader->kv));
}

void
sim_members_run(void *arg)
{
    struct sim_cluster *cluster = arg;
    while (!cluster->members->stopping || cluster->members->active) {
        take_turn(cluster);
        if (skein_sleep(skein_deadline_in(TURN_NS)) < 0)
            return;
    }
}

void
sim_members_open(struct sim_cluster *cluster)
{
    cluster->members = mem_zalloc(sizeof(*cluster->members));
    cluster->members->next_ns = cluster->world.now_ns + 2 * SECOND_NS;
}

void
sim_members_stop(struct sim_cluster *cluster)
{
    if (cluster->members)
        cluster->members->stopping = true;
}

void
sim_members_close(struct sim_cluster *cluster)
{
    mem_free(cluster->members);
    cluster->members = NULL;
}

bool
sim_members_settled(const struct sim_cluster *cluster)
{
    return !cluster->members || !cluster->members->active;
}

/* Draws a random subset of the voters of @config, without the leader. */
static uint32_t
draw_former(struct sim_cluster *cluster, const struct raft_config *config, uint64_t leader)
{
    uint32_t former = 0;
    for (uint32_t i = 0; i < config->count; i++)
        if ((config->roles[i] & (RAFT_VOTER | RAFT_OUTGOING)) && config->ids[i] != leader &&
            sim_chance(&cluster->world, 800))
            former |= 1u << replica_raft_node(config->ids[i]);
    return former;
}

void
sim_members_on_sent(struct sim_cluster *cluster, uint32_t from)
{
    struct sim_members *members = cluster->members;
    const struct replica *replica = sim_node_group(&cluster->nodes[from - 1], 0);
    if (!replica || !replica_leads(replica) ||
        raft_config_equal(&replica->config, &members->config))
        return;
    const struct raft_config before = members->config;
    members->config = replica->config;
    if (before.count == 0 || !sim_chance(&cluster->world, 500))
        return;
    uint32_t former = draw_former(cluster, &before, replica->host->raft_id);
    for (uint32_t a = 1; a <= cluster->plan.node_count; a++)
        for (uint32_t b = 1; b <= cluster->plan.node_count; b++)
            if ((former >> a & 1) != (former >> b & 1))
                sim_net_block(cluster->world.net, a, b, true);
    say(cluster, "cut off from those of before");
}

/* Whether the current change adds node @number again, without having waited until the node knew
 * that it was removed. */
static bool
is_awaited(const struct sim_cluster *cluster, uint32_t number)
{
    const struct sim_members *members = cluster->members;
    const struct replica_change *change = &members->change;
    bool named = false;
    for (uint32_t i = 0; members->active && i < change->peer_count; i++)
        named = named || (change->peers[i].node == number &&
                          (change->kind == REPLICA_ADD || change->kind == REPLICA_ADD_LEARNER ||
                           change->kind == REPLICA_SET || change->kind == REPLICA_REPLACE));
    return named && !(change->kind == REPLICA_REPLACE && change->peers[0].node == number);
}

void
sim_members_removed(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    bool awaited = is_awaited(cluster, node->host->number);
    sim_oracle_removed(node);
    if (cluster->plan.keys && sim_keys_on_emptied(node, awaited))
        awaited = true;
    sim_disk_wipe(node->host->disk);
    node->host->state = SIM_HOST_DOWN;
    node->late = true;
    node->older = false; /* a node that is set up again gets the newest build */
    node->spare = node->held_down = !awaited;
    if (awaited)
        sim_event_at(&cluster->world, &node->restart_event, cluster->world.now_ns);
    sim_trace_text(&cluster->world.trace, node->host->number, "members",
                   awaited ? "a new disk at once" : "spare again");
}
