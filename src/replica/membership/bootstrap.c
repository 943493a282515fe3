/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/bootstrap.h"

#include <stdio.h>
#include <string.h>

#include "replica/membership/indexes.h"

static struct bootstrap_peer *
find_peer(struct bootstrap *bootstrap, uint32_t node)
{
    for (uint32_t i = 0; i < bootstrap->peer_count; i++)
        if (peer_at(bootstrap, i)->node == node)
            return peer_at(bootstrap, i);
    return NULL;
}

const char *
bootstrap_state_name(enum bootstrap_state state)
{
    switch (state) {
    case BOOTSTRAP_UNINITIALIZED:
        return "unborn";
    case BOOTSTRAP_MEMBER:
        return "member";
    case BOOTSTRAP_JOINING:
        return "joining";
    }
    return "?";
}

void
bootstrap_init(struct bootstrap *bootstrap, const char *name, uint32_t node, uint64_t incarnation,
               const uint32_t *nodes, uint32_t node_count)
{
    size_t name_bytes = strlen(name);
    skein_assert(name_bytes >= 1 && name_bytes <= BOOTSTRAP_NAME_BYTES_MAX);
    skein_assert(node_count >= 1 && node_count <= REPLICA_NODES_MAX);
    skein_assert(incarnation != 0 && incarnation >> 48 == 0);
    *bootstrap =
        (struct bootstrap){.node = node, .incarnation = incarnation, .peer_count = node_count};
    memcpy(bootstrap->name, name, name_bytes);
    bootstrap->group_count = 1;
    for (uint32_t i = 0; i < node_count; i++) {
        skein_assert(i == 0 || nodes[i - 1] < nodes[i]);
        bootstrap->peers[i].node = nodes[i];
    }
    struct bootstrap_peer *self = find_peer(bootstrap, node);
    skein_assert(self != NULL);
    self->incarnation = incarnation;
    self->uninitialized = true;
}

bool
bootstrap_map_has(const struct bootstrap_map *map, uint64_t raft_id)
{
    for (uint32_t i = 0; i < map->count; i++)
        if (id_at(map, i) == raft_id)
            return true;
    return false;
}

/* The configured node lists must match only while they may still define the first membership. After
 * the bootstrap, the log defines the members. */
static bool
same_cluster(const struct bootstrap *bootstrap, const struct bootstrap_message *message)
{
    if (strcmp(bootstrap->name, message->name) != 0 ||
        bootstrap->group_count != message->group_count)
        return false;
    if (bootstrap->state != BOOTSTRAP_UNINITIALIZED || message->state != BOOTSTRAP_UNINITIALIZED)
        return true;
    if (message->node_count != bootstrap->peer_count)
        return false;
    for (uint32_t i = 0; i < bootstrap->peer_count; i++)
        if (peer_at(bootstrap, i)->node != message->nodes[i])
            return false;
    return true;
}

/* Handles a peer's report of the initial membership, while this node is uninitialized. */
static void
hear_map(struct bootstrap *bootstrap, const struct bootstrap_message *message,
         struct bootstrap_outcome *out_outcome)
{
    out_outcome->map = message->map;
    if (bootstrap_map_has(&message->map,
                          bootstrap_raft_id(bootstrap->node, bootstrap->incarnation))) {
        out_outcome->adopt = true;
        bootstrap->founders_edition = message->edition;
    } else if (!message->join) { /* an applicant has no proof that its cluster still exists */
        out_outcome->join = true;
    }
}

static void
hear_applicant(struct bootstrap *bootstrap, struct bootstrap_peer *peer,
               const struct bootstrap_message *message, struct bootstrap_outcome *out_outcome)
{
    bool ours = memcmp(message->map.cluster, bootstrap->map.cluster, 16) == 0;
    if (!ours || bootstrap->state == BOOTSTRAP_UNINITIALIZED)
        return;
    if (message->echo == peer->challenge && peer->challenge != 0)
        out_outcome->applicant = bootstrap_raft_id(peer->node, message->incarnation);
    else
        out_outcome->reply = true;
}

void
bootstrap_step(struct bootstrap *bootstrap, uint32_t from, const struct bootstrap_message *message,
               uint64_t random, struct bootstrap_outcome *out_outcome)
{
    *out_outcome = (struct bootstrap_outcome){0};
    struct bootstrap_peer *peer = find_peer(bootstrap, from);
    if (!peer || from == bootstrap->node)
        return;
    if (!same_cluster(bootstrap, message)) {
        out_outcome->refused = !peer->differs;
        peer->differs = true;
        return;
    }
    peer->differs = false;
    if (peer->incarnation != message->incarnation) {
        peer->incarnation = message->incarnation;
        peer->challenge = random && random >> 32 != BOOTSTRAP_EDITION_TAG ? random : 1;
        peer->uninitialized = false;
    }
    if (message->challenge)
        peer->echo = message->challenge;
    if (message->heard != bootstrap->incarnation) {
        /* The sender has not seen this incarnation yet. Reply, and ignore the rest of the
         * message. */
        out_outcome->reply = true;
        return;
    }
    peer->uninitialized = message->state == BOOTSTRAP_UNINITIALIZED && !message->join;
    if (bootstrap->state == BOOTSTRAP_UNINITIALIZED) {
        if (message->state != BOOTSTRAP_UNINITIALIZED)
            hear_map(bootstrap, message, out_outcome);
        else
            peer->edition = message->edition;
        return;
    }
    if (message->state == BOOTSTRAP_UNINITIALIZED)
        out_outcome->reply = true;
    else if (message->join)
        hear_applicant(bootstrap, peer, message, out_outcome);
}

bool
bootstrap_may_decide(const struct bootstrap *bootstrap)
{
    if (bootstrap->state != BOOTSTRAP_UNINITIALIZED || bootstrap->join_only ||
        bootstrap->peers[0].node != bootstrap->node)
        return false;
    for (uint32_t i = 0; i < bootstrap->peer_count; i++)
        if (!peer_at(bootstrap, i)->uninitialized)
            return false;
    return true;
}

void
bootstrap_draw_map(const struct bootstrap *bootstrap, const uint8_t cluster[16],
                   struct bootstrap_map *out_map)
{
    skein_assert(bootstrap_may_decide(bootstrap));
    *out_map = (struct bootstrap_map){.count = bootstrap->peer_count};
    memcpy(out_map->cluster, cluster, 16);
    for (uint32_t i = 0; i < bootstrap->peer_count; i++)
        out_map->ids[i] =
            bootstrap_raft_id(peer_at(bootstrap, i)->node, peer_at(bootstrap, i)->incarnation);
}

static struct replica_edition
lowest_edition(const struct bootstrap *bootstrap)
{
    struct replica_edition lowest = bootstrap->own_edition;
    for (uint32_t i = 0; i < bootstrap->peer_count; i++) {
        const struct bootstrap_peer *peer = peer_at(bootstrap, i);
        if (peer->node == bootstrap->node)
            continue;
        if (peer->edition.log < lowest.log)
            lowest.log = peer->edition.log;
        if (peer->edition.machine < lowest.machine)
            lowest.machine = peer->edition.machine;
    }
    return lowest;
}

void
bootstrap_done(struct bootstrap *bootstrap, enum bootstrap_state state,
               const struct bootstrap_map *map)
{
    skein_assert(bootstrap->state == BOOTSTRAP_UNINITIALIZED && state != BOOTSTRAP_UNINITIALIZED);
    if (bootstrap->peer_count > 1 && bootstrap_may_decide(bootstrap))
        bootstrap->founders_edition = lowest_edition(bootstrap);
    bootstrap->state = state;
    bootstrap->map = *map;
}

void
bootstrap_set_nodes(struct bootstrap *bootstrap, const uint32_t *nodes, uint32_t node_count)
{
    skein_assert(bootstrap->state != BOOTSTRAP_UNINITIALIZED || bootstrap->join_only);
    skein_assert(node_count <= REPLICA_NODES_MAX);
    struct bootstrap old = *bootstrap;
    bootstrap->peer_count = node_count;
    for (uint32_t i = 0; i < node_count; i++) {
        const struct bootstrap_peer *known = find_peer(&old, nodes[i]);
        bootstrap->peers[i] = known ? *known : (struct bootstrap_peer){.node = nodes[i]};
    }
}

void
bootstrap_compose(const struct bootstrap *bootstrap, uint32_t to, bool join,
                  struct bootstrap_message *out_message)
{
    *out_message = (struct bootstrap_message){
        .state = bootstrap->state,
        .join = join || (bootstrap->join_only && bootstrap->state == BOOTSTRAP_UNINITIALIZED),
        .incarnation = bootstrap->incarnation,
        .node_count = bootstrap->peer_count};
    memcpy(out_message->name, bootstrap->name, sizeof out_message->name);
    out_message->group_count = bootstrap->group_count;
    for (uint32_t i = 0; i < bootstrap->peer_count; i++) {
        const struct bootstrap_peer *peer = peer_at(bootstrap, i);
        out_message->nodes[i] = peer->node;
        if (peer->node != to)
            continue;
        out_message->heard = peer->incarnation;
        out_message->challenge = peer->challenge;
        out_message->echo = peer->echo;
    }
    out_message->edition = bootstrap->own_edition;
    if (bootstrap->state != BOOTSTRAP_UNINITIALIZED) {
        out_message->map = bootstrap->map;
        out_message->edition = bootstrap->founders_edition;
    }
}

void
bootstrap_waiting_for(const struct bootstrap *bootstrap, char *out, size_t out_bytes)
{
    size_t at = 0;
    out[0] = '\0';
    for (uint32_t i = 0; i < bootstrap->peer_count; i++) {
        if (peer_at(bootstrap, i)->uninitialized)
            continue;
        int n =
            snprintf(out + at, out_bytes - at, "%s%u", at ? "," : "", peer_at(bootstrap, i)->node);
        if (n < 0 || (size_t)n >= out_bytes - at)
            return;
        at += (size_t)n;
    }
    if (at == 0 && bootstrap->state == BOOTSTRAP_UNINITIALIZED)
        snprintf(out, out_bytes, "node %u to decide", bootstrap->peers[0].node);
}
