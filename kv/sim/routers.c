/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/routers.h"

#include "net/quic/relay.h"
#include "peer/transport/link_tcp.h"
#include "replica/membership/relays.h"
#include "sim/world/net/nat.h"
#include "skein/quic.h"

#define RELAY_PORT 7400
#define RELAY_TCP_PORT 443
/* The timeout that Linux first gives the NAT mapping of a UDP flow. */
#define MAPPING_NS (30 * SECOND_NS)

struct sim_routers {
    struct replica_relays relays;
    uint32_t router_count;
    bool has_member_relay;
    bool has_old_relay;    /* the separate relay speaks only version 1, and has no TCP port */
    uint32_t udp_blocked;  /* a bit for each router */
    struct roster members; /* as of members_index */
    uint64_t members_index;
    struct sim_host *relay_host; /* the host of the separate relay; may be NULL */
    struct skein_key relay_key;
    struct sim_event restart_event;
    struct skein_addr listen[REPLICA_NODES_MAX];
};

/* ---- the separate relay, which runs until it is crashed ---- */

static int
relay_main(void *arg)
{
    struct sim_routers *routers = arg;
    const struct skein_addr local = sim_host_addr(routers->relay_host->number, RELAY_PORT);
    struct skein_quic_options options = {.reset_key = &routers->relay_key};
    struct skein_quic_relay *relay;
    struct skein_quic *quic;
    int rc = skein_tls_open_why(&options.tls,
                                &(struct skein_tls_options){.key = &routers->relay_key}, NULL);
    if (rc == 0)
        rc = skein_quic_open_why(&quic, &local, &options, NULL);
    if (rc == 0)
        rc = skein_quic_relay_open_why(&relay, quic, NULL, NULL);
    if (rc == 0 && !routers->has_old_relay)
        rc = quic_relay_take_hellos(relay);
    if (rc == 0 && !routers->has_old_relay) {
        const struct skein_addr tcp = sim_host_addr(routers->relay_host->number, RELAY_TCP_PORT);
        rc = quic_relay_listen_tcp(relay, &tcp);
    }
    skein_assert(rc == 0);
    return skein_sleep(SKEIN_NEVER);
}

static void
on_restart(struct sim_event *event)
{
    sim_host_start(event->owner);
}

static void
add_separate_relay(struct sim_cluster *cluster, struct sim_routers *routers)
{
    static const uint8_t seed[SKEIN_KEY_SEED_BYTES] = "the relay";
    int rc = skein_key_from_seed(&routers->relay_key, seed);
    skein_assert(rc == 0);
    struct sim_host *host = routers->relay_host = sim_host_add(&cluster->world, NULL);
    host->main_fn = relay_main;
    host->main_arg = routers;
    routers->restart_event = (struct sim_event){.fire = on_restart, .owner = host};
    routers->has_old_relay = sim_chance(&cluster->world, 200);
    routers->relays.tcp_ports[routers->relays.count] = RELAY_TCP_PORT;
    routers->relays.list[routers->relays.count++] = (struct replica_peer){
        .addr = sim_host_addr(host->number, RELAY_PORT), .key = routers->relay_key.public_key};
    sim_host_start(host);
}

/* ---- the topology ---- */

/* Blocks or unblocks UDP at @router. It does nothing if the relay is an old one without TCP,
 * because a node without UDP can reach only relays that accept TCP. */
static bool
toggle_udp(struct sim_cluster *cluster, uint32_t router)
{
    struct sim_routers *routers = cluster->routers;
    if (routers->has_old_relay)
        return false;
    routers->udp_blocked ^= 1u << router;
    bool blocks = routers->udp_blocked >> router & 1;
    sim_nat_block_udp(cluster->world.net, router, blocks);
    sim_trace_text(&cluster->world.trace, 0, "routers", "router %u %s UDP", router,
                   blocks ? "blocks" : "passes");
    return true;
}

static void
hide(struct sim_cluster *cluster, uint32_t number)
{
    struct sim_routers *routers = cluster->routers;
    const struct sim_router_options options = {sim_chance(&cluster->world, 300), MAPPING_NS,
                                               SIM_PEER_PORT};
    bool shares_router = routers->router_count > 0 && sim_chance(&cluster->world, 200);
    if (!shares_router)
        routers->router_count = sim_nat_add_router(cluster->world.net, &options);
    if (!shares_router && sim_chance(&cluster->world, 150))
        (void)toggle_udp(cluster, routers->router_count);
    sim_nat_place(cluster->world.net, number, routers->router_count);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        cluster->nodes[i].peers[number - 1].addr = (struct skein_addr){0};
    sim_trace_text(&cluster->world.trace, number, "routers", "behind router %u%s",
                   routers->router_count,
                   !shares_router && options.is_symmetric ? ", which is symmetric" : "");
}

void
sim_routers_open(struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    if (!plan->routers)
        return;
    struct sim_routers *routers = cluster->routers = mem_zalloc(sizeof *routers);
    routers->has_member_relay = plan->seed % 3 != 0;
    if (routers->has_member_relay)
        routers->relays.list[routers->relays.count++] = (struct replica_peer){
            .addr = sim_host_addr(1, SIM_PEER_PORT), .key = cluster->nodes[0].key};
    if (routers->has_member_relay && sim_chance(&cluster->world, 500))
        routers->relays.tcp_ports[0] = RELAY_TCP_PORT;
    /* A run with an operator always gets a separate relay, because recoveries may lose node 1
     * permanently, and no guard can refuse that. */
    if (plan->seed % 3 != 1 || sim_plan_has_operator(plan))
        add_separate_relay(cluster, routers);
    for (uint32_t number = 1; number <= plan->node_count; number++) {
        routers->listen[number - 1] = sim_host_addr(number, SIM_PEER_PORT);
        if ((number > 1 || !routers->has_member_relay) && sim_chance(&cluster->world, 900))
            hide(cluster, number);
    }
}

void
sim_routers_close(struct sim_cluster *cluster)
{
    if (!cluster->routers)
        return;
    sim_event_cancel(&cluster->world, &cluster->routers->restart_event);
    mem_free(cluster->routers);
    cluster->routers = NULL;
}

void
sim_routers_on_link(const struct sim_node *node, struct link_tcp_options *link)
{
    const struct sim_cluster *cluster = node->cluster;
    /* The operator's machine, on which it tries its backups, gets no relays. */
    if (!cluster->routers || node->host->number > cluster->plan.node_count)
        return;
    link->relays = &cluster->routers->relays;
    link->listen = &cluster->routers->listen[node->host->number - 1];
    link->over_tcp = false;
}

bool
sim_routers_block_udp(const struct sim_cluster *cluster)
{
    return cluster->routers && cluster->routers->udp_blocked;
}

uint32_t
sim_routers_relay_host(const struct sim_cluster *cluster)
{
    const struct sim_host *relay = cluster->routers ? cluster->routers->relay_host : NULL;
    return relay ? relay->number : 0;
}

bool
sim_routers_is_only_relay(const struct sim_node *node)
{
    return node->cluster->routers && !node->cluster->routers->relay_host && node->host->number == 1;
}

void
sim_routers_check_members(struct sim_cluster *cluster, const struct roster *members, uint64_t index)
{
    struct sim_routers *routers = cluster->routers;
    if (!sim_routers_is_only_relay(&cluster->nodes[0]) || index < routers->members_index)
        return;
    bool has_left = roster_find(&routers->members, 1) && !roster_find(members, 1);
    const struct replica_peer *user = replica_find_relay_user(members->peers, members->count);
    if (has_left && user)
        sim_violation(cluster, SIM_SAFETY,
                      "node 1, the only relay, was removed although node %u has no address",
                      user->node);
    routers->members = *members;
    routers->members_index = index;
}

/* ---- the faults ---- */

void
sim_routers_isolate(struct sim_cluster *cluster, uint32_t number, bool inbound, bool outbound)
{
    const struct sim_host *relay = cluster->routers ? cluster->routers->relay_host : NULL;
    if (relay && inbound)
        sim_net_block(cluster->world.net, relay->number, number, true);
    if (relay && outbound)
        sim_net_block(cluster->world.net, number, relay->number, true);
}

/* A router restarts, perhaps with a new address, starts or stops blocking UDP, or the machine is
 * carried to another network. */
bool
sim_routers_disturb_nat(struct sim_node *node)
{
    struct sim_world *world = &node->cluster->world;
    uint32_t router = sim_nat_router_of(world->net, node->host->number);
    if (router == 0)
        return false;
    if (sim_chance(world, 200) && toggle_udp(node->cluster, router))
        return true;
    uint32_t other = (uint32_t)sim_draw(world, 1, node->cluster->routers->router_count);
    if (other != router && sim_chance(world, 200))
        sim_nat_place(world->net, node->host->number, other);
    else
        sim_nat_flush(world->net, router, sim_chance(world, 400));
    return true;
}

bool
sim_routers_disturb_relay(struct sim_cluster *cluster)
{
    struct sim_routers *routers = cluster->routers;
    struct sim_world *world = &cluster->world;
    if (!routers)
        return false;
    uint64_t span_ns = sim_faults_span_ns(cluster, 50 * MS_NS, 6 * SECOND_NS);
    if (!routers->relay_host || (routers->has_member_relay && sim_chance(world, 300))) {
        sim_node_crash(&cluster->nodes[0], true, span_ns);
    } else if (routers->relay_host->state != SIM_HOST_UP) {
        return false;
    } else if (sim_chance(world, 300)) {
        sim_host_pause(routers->relay_host, span_ns);
    } else {
        sim_host_crash(routers->relay_host, true);
        sim_event_at(world, &routers->restart_event, world->now_ns + span_ns);
    }
    return true;
}

void
sim_routers_heal(struct sim_cluster *cluster)
{
    struct sim_host *relay = cluster->routers ? cluster->routers->relay_host : NULL;
    if (!relay)
        return;
    sim_event_cancel(&cluster->world, &cluster->routers->restart_event);
    sim_host_resume(relay);
    if (relay->state == SIM_HOST_DOWN)
        sim_host_start(relay);
}
