/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/relays.h"

#include <stdio.h>

#include "cluster/partition/timeouts.h"
#include "peer/conn/link_relay.h"
#include "peer/node.h"
#include "replica/reconfig/steer.h"

/* A node that has just started gets this long to register with its relays. */
#define REGISTER_SECONDS 3

static struct replica_link *
link_of(const struct replica *replica, struct partition_shard *partitions)
{
    return replica ? replica_link_of(replica) : partition_shard_options(partitions)->link;
}

static const struct replica_peer *
find_peer(const struct skein_admin *admin, uint32_t number)
{
    const struct replica_peer *member =
        admin->replica ? roster_find(replica_roster(admin->replica), number) : NULL;
    if (member)
        return member;
    const struct partition_map *map = partition_shard_map(admin->partitions);
    const struct partition_node *node = map ? partition_map_node(map, number) : NULL;
    return node ? &node->peer : NULL;
}

static bool
has_role(void *admin, const struct skein_public_key *key)
{
    return root_access_key_role(((struct skein_admin *)admin)->root, key) > SKEIN_ROLE_NONE;
}

void
admin_open_relay(struct skein_admin *admin, bool is_open)
{
    link_relay_admit_keys(admin->peer_node->link, is_open ? has_role : NULL, admin);
}

/* ---- reports ---- */

void
admin_report_relays(struct skein_admin *admin, struct node_report *report)
{
    const struct replica_link *link = admin->peer_node->link;
    const struct replica_relays *relays = link_relays(link);
    struct node_list nodes;
    char text[REPLICA_PLACE_BYTES];
    if (!relays)
        return;
    json_t *paths = json_object(), *list = json_array();
    admin_nodes(admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++) {
        const struct replica_peer *peer = find_peer(admin, node_list_at(&nodes, i));
        const struct link_path path = peer ? link_path_to(link, &peer->key) : (struct link_path){0};
        snprintf(text, sizeof(text), "%u", node_list_at(&nodes, i));
        if (path.kind != LINK_PATH_NONE)
            json_object_set_new(paths, text,
                                json_string(path.kind == LINK_PATH_DIRECT ? "direct" : "relayed"));
    }
    for (uint32_t i = 0; i < relays->count; i++)
        json_array_append_new(list, json_pack("{s:s,s:s*,s:s*}", "address",
                                              replica_place_format(&relays->list[i], text),
                                              "trouble", link_relay_trouble(link, i), "over",
                                              link_relay_is_over_tcp(link, i) ? "tcp" : NULL));
    admin_put_figure(report, FIGURE_PATHS, paths);
    admin_put_figure(report, FIGURE_RELAYS, list);
}

/* Returns the path that @from reports for its link with @to, or NULL. */
static const char *
reported_path(const struct health_node *from, const struct health_node *to)
{
    char name[12];
    snprintf(name, sizeof(name), "%u", to->number);
    return json_string_value(json_object_get(admin_figure(from->report, FIGURE_PATHS), name));
}

/* The path between two nodes. NULL if neither reports its paths, or if the two need no link. */
static const char *
path_between(const struct health_node *a, const struct health_node *b)
{
    /* Try both reports, because one of them may be older than the connection. */
    const char *path = reported_path(a, b);
    if (!path)
        path = reported_path(b, a);
    /* Check that both nodes are up, because a connection outlives a killed node by some seconds. */
    if (path && (a->is_reachable || a->is_loading) && (b->is_reachable || b->is_loading))
        return path;
    bool tells = admin_figure(a->report, FIGURE_PATHS) || admin_figure(b->report, FIGURE_PATHS);
    return path || (tells && a->is_member && b->is_member) ? "down" : NULL;
}

static bool
lacks_udp(const struct health_node *node)
{
    const json_t *relays = admin_figure(node->report, FIGURE_RELAYS);
    bool uses_tcp = false;
    for (size_t i = 0; i < json_array_size(relays); i++) {
        const json_t *relay = admin_json_at(relays, i);
        if (admin_text(relay, "over")[0])
            uses_tcp = true;
        else if (!admin_text(relay, "trouble")[0])
            return false;
    }
    return uses_tcp;
}

json_t *
admin_describe_nodes_without_udp(struct health *health)
{
    json_t *numbers = json_array();
    for (uint32_t i = 0; i < health->node_count; i++)
        if (health->nodes[i].is_reachable && lacks_udp(&health->nodes[i]))
            json_array_append_new(numbers, json_integer(health->nodes[i].number));
    return numbers;
}

json_t *
admin_describe_links(struct health *health)
{
    json_t *links = json_array();
    for (uint32_t i = 0; i < health->node_count; i++) {
        for (uint32_t k = i + 1; k < health->node_count; k++) {
            const struct health_node *a = &health->nodes[i], *b = &health->nodes[k];
            const char *path = path_between(a, b);
            if (path)
                json_array_append_new(links, json_pack("{s:i,s:i,s:s}", "from", (int)a->number,
                                                       "to", (int)b->number, "path", path));
        }
    }
    return links;
}

/* ---- health ---- */

const char *
admin_explain_attempts(struct skein_admin *admin, uint32_t node, char out[ADMIN_TRIED_BYTES])
{
    const struct replica_link *link = admin->peer_node->link;
    const struct replica_relays *relays = link_relays(link);
    const struct replica_peer *peer = find_peer(admin, node);
    char place[REPLICA_PLACE_BYTES];
    out[0] = '\0';
    if (!relays || !peer)
        return out;
    int at = snprintf(out, ADMIN_TRIED_BYTES, "; node %u tried ", admin->node);
    if (!replica_peer_needs_relay(peer))
        at += snprintf(out + at, (size_t)(ADMIN_TRIED_BYTES - at), "its address %s and ",
                       replica_place_format(peer, place));
    for (uint32_t i = 0; i < relays->count && at < ADMIN_TRIED_BYTES; i++) {
        const char *trouble = link_relay_trouble(link, i);
        at += snprintf(out + at, (size_t)(ADMIN_TRIED_BYTES - at), "%sthe relay %s (%s)",
                       i > 0 ? " and " : "", replica_place_format(&relays->list[i], place),
                       trouble ? trouble : "it is up, but the node does not answer through it");
    }
    return out;
}

static void
judge_registrations(struct health *health, const struct health_node *node)
{
    const json_t *relays = admin_figure(node->report, FIGURE_RELAYS);
    struct health_problem problem = {
        PROBLEM_RELAY_DOWN, node->number,
        "start the relay, and check --relay and that UDP or TCP reaches it"};
    for (size_t i = 0; i < json_array_size(relays); i++)
        problem.is_mild |= !admin_text(admin_json_at(relays, i), "trouble")[0];
    for (size_t i = 0; i < json_array_size(relays); i++) {
        const json_t *relay = admin_json_at(relays, i);
        if (admin_text(relay, "trouble")[0])
            health_add(health, problem, "node %u cannot use the relay %s: %s", node->number,
                       admin_text(relay, "address"), admin_text(relay, "trouble"));
    }
}

void
health_judge_relays(struct health *health)
{
    uint32_t user = 0;
    for (uint32_t i = 0; i < health->node_count && !user; i++) {
        const struct replica_peer *peer = find_peer(health->admin, health->nodes[i].number);
        if (peer && replica_peer_needs_relay(peer))
            user = peer->node;
    }
    for (uint32_t i = 0; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        if (report_number(node->report, FIGURE_UPTIME_SECONDS) < REGISTER_SECONDS)
            continue;
        judge_registrations(health, node);
        if (user && !admin_figure(node->report, FIGURE_RELAYS))
            health_add(health,
                       (struct health_problem){PROBLEM_RELAY_DOWN, node->number,
                                               "restart it with this version and --relay"},
                       "node %u has no relay, so it cannot dial node %u", node->number, user);
    }
}

/* ---- the first node without an address ---- */

bool
admin_has_relays(const struct admin_call *call)
{
    return link_relays(link_of(call->subject.replica, call->subject.partitions)) != NULL;
}

struct probe {
    struct replica_link *link;
    struct replica_peer peer;
    struct timeouts timeouts;
};

/*
 * Opens a QUIC connection to learn whether the peer has relays. Without this probe, two nodes that
 * both have addresses are connected by QUIC only if both are members.
 */
static void
connect_main(void *arg)
{
    struct probe *probe = arg;
    struct skein_stream *stream;
    if (link_relay_dial(probe->link, &probe->peer, &stream,
                        timeouts_deadline(probe->timeouts, TIMEOUT_COMMIT)) == 0)
        skein_stream_close(stream);
}

static bool
shows_relays(const struct admin_call *call, const struct replica_peer *peer)
{
    struct probe probe = {link_of(call->subject.replica, call->subject.partitions), *peer,
                          node_timeouts(call->subject.replica, call->subject.partitions)};
    struct skein_scope scope;
    if (peer->node == call->subject.node)
        return admin_has_relays(call);
    skein_scope_init(&scope);
    if (skein_spawn(&scope, "admin-probe", connect_main, &probe, SKEIN_STACK_LARGE) == 0)
        skein_scope_join(&scope);
    return link_path_to(probe.link, &probe.peer.key).peer_has_relays;
}

bool
admin_may_omit_address(struct admin_call *call)
{
    struct partition_shard *shard = call->subject.partitions;
    const struct partition_map *map = partition_shard_map(shard);
    uint32_t lacking = admin_has_relays(call) ? 0 : call->subject.node;
    for (uint32_t i = 0; map && i < map->node_count; i++)
        if (replica_peer_needs_relay(&map->nodes[i].peer))
            return true;
    for (uint32_t i = 0; !lacking && map && i < map->node_count; i++) {
        const struct partition_node node = map->nodes[i];
        if (!(node.flags & PARTITION_NODE_GONE) && !shows_relays(call, &node.peer))
            lacking = node.peer.node;
        map = partition_shard_map(shard); /* the map may have been replaced during the probe */
    }
    if (lacking)
        admin_fail(call, 409, "refused",
                   "a node needs an address until every node is up and runs "
                   "with --relay, but node %u does not",
                   lacking);
    return lacking == 0;
}
