/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SUPPORT_GOSSIP_NET_H
#define TESTS_SUPPORT_GOSSIP_NET_H

#include "base/prng.h"
#include "base/units.h"
#include "cluster/gossip/gossip.h"

/* Many gossip machines on a simulated network with loss, delay and partitions. */

#define GOSSIP_NET_PROBE_NS (SECOND_NS / 2)

struct gossip_net_node {
    struct gossip_net *net;
    struct gossip *gossip; /* NULL: crashed */
    struct skein_public_key id;
    uint32_t side;     /* packets pass only between nodes of the same side */
    uint64_t delay_ns; /* added to everything that it receives, as on an overloaded machine */
    uint64_t tick_ns;
    uint64_t broadcast_count;
};

struct gossip_net {
    struct gossip_net_node *nodes;
    uint32_t count;
    uint32_t loss_per_mille;
    uint32_t cut[2]; /* no packet passes between these two nodes, unless they are the same */
    uint64_t now_ns;
    struct prng prng;

    uint64_t sent_bytes; /* with encryption and IPv4 headers, and with exchanges of the state */
    uint64_t exchange_count;
    uint64_t event_counts[GOSSIP_ON_LEFT + 1];
    uint64_t false_failure_count; /* about a node that runs without delay on the reporter's side */

    struct gossip_net_event *heap;
    size_t heap_count, heap_capacity;
};

/* gossip_net_init - start @count nodes, 20 ms apart, each joining through an earlier one. */
void gossip_net_init(struct gossip_net *net, uint32_t count, uint32_t loss_per_mille,
                     uint64_t seed);
void gossip_net_deinit(struct gossip_net *net);
/* gossip_net_start - with incarnation 1, as after a restart with a clock that was set back. */
void gossip_net_start(struct gossip_net *net, uint32_t node, uint32_t through, const char *meta);
void gossip_net_crash(struct gossip_net *net, uint32_t node);
void gossip_net_run(struct gossip_net *net, uint64_t duration_ns);
/* gossip_net_settle - run until every node lists as live exactly the running nodes of its side.
 * **Returns** how long that took, or UINT64_MAX after @duration_ns_max. */
uint64_t gossip_net_settle(struct gossip_net *net, uint64_t duration_ns_max);

#endif
