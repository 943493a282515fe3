/* SPDX-License-Identifier: Apache-2.0 */
/* The address that a node announces if it listens on a wildcard. */
#include "cluster/gossip/node/node.h"
#include "net/addr.h"
#include "net/local_addr.h"

#define REVIEW_NS SECOND_NS
#define ROUTES_MAX 16u

static enum cluster_reach
reach_of(const struct skein_addr *local, const struct skein_addr *remote)
{
    static const uint8_t link_local[] = {[10] = 0xff, 0xff, 169, 254};
    if (net_addr_is_loopback(local))
        return CLUSTER_REACH_LOOPBACK;
    if (memcmp(local->ip, remote->ip, sizeof local->ip) == 0)
        return CLUSTER_REACH_HOST;
    if (memcmp(local->ip, link_local, sizeof link_local) == 0)
        return CLUSTER_REACH_LINK;
    return CLUSTER_REACH_NETWORK;
}

static bool
is_v4(const struct skein_addr *addr)
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff};
    return memcmp(addr->ip, mapped, sizeof mapped) == 0;
}

/* A node that listens on a wildcard learns its address from its connections. It keeps the address
 * until a connection shows a better one or the host loses it, so two networks do not take turns. */
void
cluster_learn_address(struct skein_cluster *cluster, const struct skein_addr *local,
                      const struct skein_addr *remote)
{
    struct skein_addr *addr = &cluster->self.member.addr;
    enum cluster_reach reach = reach_of(local, remote);
    bool is_new = memcmp(addr->ip, local->ip, sizeof addr->ip) != 0;
    /* A node that listens only on IPv4 may still dial a seed over IPv6. */
    if (cluster->reach == CLUSTER_REACH_CONFIGURED || (is_v4(&cluster->bound) && !is_v4(local)))
        return;
    if (reach <= cluster->reach) {
        const struct skein_addr old = *addr;
        /* The question suspends, and another connection may replace the address meanwhile. */
        if (!is_new || reach == CLUSTER_REACH_LOOPBACK || !net_host_lacks_addr(old) ||
            (!cluster_same_addr(addr, &old) && reach <= cluster->reach))
            return;
    }
    cluster->reach = reach;
    memcpy(addr->ip, local->ip, sizeof addr->ip);
    if (is_new)
        cluster_announce(cluster);
}

/* After a restart the others may probe this node before it has had any connection. Its answer would
 * replace the address that they have by a wildcard or a loopback address. */
void
cluster_learn_route(struct skein_cluster *cluster, const struct skein_addr *remote)
{
    const uint64_t *counts = gossip_stats(cluster->gossip)->member_counts;
    struct skein_addr local;
    if (cluster->reach >= CLUSTER_REACH_NETWORK ||
        counts[GOSSIP_ALIVE] + counts[GOSSIP_SUSPECT] > 1)
        return;
    if (net_host_source_toward(*remote, &local) == 0 && !net_addr_is_unspecified(&local))
        cluster_learn_address(cluster, &local, remote);
}

/* Asks the kernel for its routes to some members, and takes the best of their source addresses. The
 * announced address wins a tie. */
static void
follow_routes(struct skein_cluster *cluster, enum cluster_reach reach_min)
{
    struct skein_addr *own = &cluster->self.member.addr, best = {0}, local;
    const struct skein_addr before = *own;
    enum cluster_reach best_reach = CLUSTER_REACH_NONE;
    uint64_t first = skein_random() % gossip_count(cluster->gossip);
    for (uint32_t i = 0, asked = 0; i < gossip_count(cluster->gossip) && asked < ROUTES_MAX; i++) {
        uint32_t index = (uint32_t)((first + i) % gossip_count(cluster->gossip));
        const struct skein_addr remote = gossip_at(cluster->gossip, index)->addr;
        if (index == 0 || net_addr_is_loopback(&remote) ||
            (is_v4(&cluster->bound) && !is_v4(&remote)))
            continue;
        asked++;
        if (net_host_source_toward(remote, &local) < 0 || net_addr_is_unspecified(&local))
            continue;
        enum cluster_reach reach = reach_of(&local, &remote);
        local.port = before.port;
        if (reach > best_reach || (reach == best_reach && cluster_same_addr(&local, &before))) {
            best = local;
            best_reach = reach;
        }
    }
    /* The questions suspend, and a connection may have replaced the address meanwhile. */
    if (best_reach < reach_min || !cluster_same_addr(own, &before))
        return;
    cluster->reach = best_reach;
    memcpy(own->ip, best.ip, sizeof own->ip);
    if (!cluster_same_addr(own, &before))
        cluster_announce(cluster);
}

/* Connections alone do not suffice, because gossip needs none and nobody can dial a wrong address.
 */
void
cluster_address_run(void *arg)
{
    struct skein_cluster *cluster = arg;
    uint64_t refuted_count = 0;
    while (cluster->reach != CLUSTER_REACH_CONFIGURED &&
           skein_sleep(skein_deadline_in(REVIEW_NS)) == 0) {
        /* The host may keep an address on an interface that no longer leads to the others. */
        bool was_missed = gossip_stats(cluster->gossip)->refuted_count > refuted_count;
        refuted_count = gossip_stats(cluster->gossip)->refuted_count;
        if (net_host_lacks_addr(cluster->self.member.addr))
            follow_routes(cluster, CLUSTER_REACH_HOST);
        else if (cluster->reach < CLUSTER_REACH_NETWORK)
            follow_routes(cluster, cluster->reach + 1);
        else if (was_missed)
            follow_routes(cluster, CLUSTER_REACH_NETWORK);
    }
}
