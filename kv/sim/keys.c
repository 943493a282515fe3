/* SPDX-License-Identifier: Apache-2.0 */
/* An operator of a cluster with keys (skein sim --set keys=on). It rotates one key at a time as the
 * manual says. With --members it also invites nodes, and sets removed nodes up with a new key and
 * their old ticket. No unknown key may get in, and no ticket may work twice. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "net/addr.h"
#include "replica/reconfig/invite.h"
#include "replica/replica.h"
#include "peer/transport/link_tcp.h"
#include "replica/white_box.h"
#include "kv/sim/routers.h"

#define LOOK_NS (50 * MS_NS)

static bool
has_real_keys(const struct sim_plan *plan)
{
    return plan->discovery || (plan->keys && plan->link_tcp);
}

/* A simulated link needs no secret keys, and not generating them saves most of a run's time. */
static void
make_key(struct sim_node *node)
{
    uint8_t seed[SKEIN_KEY_SEED_BYTES] = {0};
    wire_store(seed, ++node->cluster->keys.made_count, 4);
    memcpy(node->key.bytes, seed, sizeof node->key.bytes);
    node->secret.public_key = node->key;
    if (!has_real_keys(&node->cluster->plan))
        return;
    int rc = skein_key_from_seed(&node->secret, seed);
    skein_assert(rc == 0);
    node->key = node->secret.public_key;
}

/* Reassigns the keys so that they ascend with the machine numbers. Discovery numbers the founders
 * in the order of their keys, and the oracles assume that a node has its machine's number. */
static void
sort_keys(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        for (uint32_t j = i + 1; j < cluster->plan.node_count; j++) {
            struct sim_node *low = &cluster->nodes[i], *high = &cluster->nodes[j];
            if (memcmp(&low->key, &high->key, sizeof low->key) < 0)
                continue;
            const struct skein_key secret = low->secret;
            low->secret = high->secret;
            high->secret = secret;
            low->key = low->secret.public_key;
            high->key = high->secret.public_key;
        }
    }
}

static void
list_keys(struct sim_node *node)
{
    for (uint32_t i = 0; i < node->cluster->plan.node_count; i++)
        node->peers[i].key = node->cluster->nodes[i].key;
}

static const struct replica *
newest_leader(const struct sim_cluster *cluster)
{
    const struct replica *best = NULL;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *replica = sim_node_group(&cluster->nodes[i], 0);
        if (replica && replica_leads(replica) &&
            (!best || replica->applied_index > best->applied_index))
            best = replica;
    }
    return best;
}

static void
check_tickets(struct sim_cluster *cluster, const struct replica *leader)
{
    struct sim_keys *keys = &cluster->keys;
    bool present[SIM_TICKETS_MAX] = {false};
    if (leader->applied_index < keys->looked_index)
        return;
    keys->looked_index = leader->applied_index;
    for (uint32_t i = 0; i < leader->roster.count; i++) {
        uint64_t id = leader->roster.peers[i].ticket;
        uint32_t at = 0;
        while (at < keys->redeemed_count && keys->redeemed[at].id != id)
            at++;
        if (id == 0 || at == SIM_TICKETS_MAX)
            continue;
        keys->redeemed_count += at == keys->redeemed_count;
        keys->redeemed[at].id = id;
        present[at] = true;
        if (keys->redeemed[at].left)
            sim_violation(cluster, SIM_SAFETY, "ticket %" PRIu64 " has admitted node %u twice", id,
                          leader->roster.peers[i].node);
    }
    for (uint32_t at = 0; at < keys->redeemed_count; at++)
        keys->redeemed[at].left = !present[at];
}

/* Whether every member is up and has recorded the key that @node has now. */
static bool
all_know(const struct sim_node *node, const struct roster *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct replica *replica =
            sim_node_group(&node->cluster->nodes[members->peers[i].node - 1], 0);
        const struct replica_peer *listed =
            replica ? roster_find(members_roster(replica), node->host->number) : NULL;
        if (!listed || replica->phase != REPLICA_RUNNING ||
            !skein_public_key_equal(&listed->key, &node->key))
            return false;
    }
    return true;
}

static void
rotate(struct sim_cluster *cluster, const struct roster *members)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!node->rotates && !replica_key_is_set(&node->previous_key))
            continue;
        if (!node->rotates && all_know(node, members)) {
            node->previous_key = (struct skein_public_key){{0}};
            cluster->keys.rotations++;
            sim_trace_text(&cluster->world.trace, i + 1, "keys", "rotated");
        }
        return;
    }
    uint32_t number = members->peers[sim_draw(&cluster->world, 0, members->count - 1)].node;
    struct sim_node *node = &cluster->nodes[number - 1];
    if (!cluster->faults_on || cluster->plan.calm || sim_operator_is_busy(cluster) ||
        !all_know(node, members) || sim_routers_is_only_relay(node))
        return;
    node->rotates = true;
    sim_trace_text(&cluster->world.trace, number, "keys", "to be rotated");
    sim_node_stop(node);
}

static void
on_look(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    const struct replica *leader = newest_leader(cluster);
    if (cluster->links.impostors_admitted)
        sim_violation(cluster, SIM_SAFETY, "a key that no member has was admitted");
    if (leader) {
        check_tickets(cluster, leader);
        sim_routers_check_members(cluster, members_roster(leader), leader->applied_index);
    }
    if (leader && !cluster->plan.copies &&
        cluster->world.now_ns >= cluster->keys.next_rotation_ns) {
        const struct roster members = *members_roster(leader);
        cluster->keys.next_rotation_ns =
            cluster->world.now_ns +
            sim_draw(&cluster->world, 0, sim_stretch_ns(&cluster->plan, 2 * SECOND_NS));
        rotate(cluster, &members);
    }
    sim_event_at(&cluster->world, event, cluster->world.now_ns + LOOK_NS);
}

void
sim_keys_open(struct sim_cluster *cluster)
{
    if (!cluster->plan.keys && !cluster->plan.discovery)
        return;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        make_key(&cluster->nodes[i]);
    if (cluster->plan.discovery)
        sort_keys(cluster);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        list_keys(&cluster->nodes[i]);
    if (!cluster->plan.keys)
        return;
    cluster->keys.event = (struct sim_event){.fire = on_look, .owner = cluster};
    sim_event_at(&cluster->world, &cluster->keys.event, cluster->world.now_ns + LOOK_NS);
}

void
sim_keys_close(struct sim_cluster *cluster)
{
    sim_event_cancel(&cluster->world, &cluster->keys.event);
}

void
sim_keys_on_start(struct sim_node *node, struct replica_options *options)
{
    if (node->rotates) {
        node->previous_key = node->key;
        node->previous_secret = node->secret;
        make_key(node);
        node->rotates = false;
    }
    /* A founder keeps its first list of keys, however stale. A node with a new disk gets the
     * current list. */
    if (node->late || node->replaced)
        list_keys(node);
    options->ticket = bytes_borrow(node->ticket, node->ticket_bytes);
}

void
sim_keys_on_link(const struct sim_node *node, struct link_tcp_options *link)
{
    if (!has_real_keys(&node->cluster->plan))
        return;
    link->key = &node->secret;
    link->previous_key = replica_key_is_set(&node->previous_key) ? &node->previous_secret : NULL;
    link->over_tcp = !node->cluster->plan.quic;
}

bool
sim_keys_rotating(const struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        if (cluster->nodes[i].rotates || replica_key_is_set(&cluster->nodes[i].previous_key))
            return true;
    return false;
}

bool
sim_keys_are_outdated(const struct sim_node *node, const struct roster *members)
{
    const struct replica *replica = sim_node_group(node, 0);
    if (node->cluster->keys.rotations == 0 || !replica || roster_find(members, node->host->number))
        return false;
    for (uint32_t i = 0; i < members->count; i++) {
        uint32_t number = members->peers[i].node;
        const struct replica_peer *listed = roster_find(members_roster(replica), number);
        if (listed && skein_public_key_equal(&listed->key, &node->cluster->nodes[number - 1].key))
            return false;
    }
    return true;
}

void
sim_keys_format_peer(const struct sim_node *node, char out[SIM_PEER_TEXT_BYTES])
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "", addr[NET_ADDR_TEXT_BYTES];
    uint32_t number = node->host->number;
    if (replica_key_is_set(&node->key))
        skein_public_key_format(&node->key, key);
    if (node->peers[number - 1].addr.port == 0)
        snprintf(out, SIM_PEER_TEXT_BYTES, "%u=%s", number, key);
    else
        snprintf(out, SIM_PEER_TEXT_BYTES, "%u=%s%s%s", number, key, key[0] ? "@" : "",
                 net_addr_format(&node->peers[number - 1].addr, addr));
}

bool
sim_keys_invite(struct sim_node *leader, struct sim_node *node, bool learner)
{
    struct replica_invitation invitation = {
        .invited = {.node = node->host->number, .addr = node->peers[node->host->number - 1].addr},
        .learner = learner,
        .valid_s = sim_chance(&node->cluster->world, 200) ? 1 : 3600};
    struct wire_writer ticket = {0};
    char why[512];
    bool issued = replica_invite(kv_node_replica(leader->kv), &invitation, &ticket, why) == 0;
    skein_assert(ticket.count <= sizeof node->ticket);
    if (issued)
        memcpy(node->ticket, ticket.data, node->ticket_bytes = ticket.count);
    wire_writer_deinit(&ticket);
    return issued;
}

bool
sim_keys_on_emptied(struct sim_node *node, bool awaited)
{
    bool again = node->ticket_bytes && !awaited && sim_chance(&node->cluster->world, 500);
    if (!again)
        node->ticket_bytes = 0;
    node->rotates = false;
    node->previous_key = node->previous_secret.public_key = (struct skein_public_key){{0}};
    /* An awaited node keeps its key, because a membership change that names that key is in
     * flight. */
    if (!awaited)
        make_key(node);
    return again;
}
