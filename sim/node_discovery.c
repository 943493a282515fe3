/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes that find each other by gossip, as with `skein serve --discover` and `--key`. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "replica/link/link_tcp.h"
#include "sim/cluster.h"

#ifdef SKEIN_HAVE_CLUSTER

#include "cluster/recovery/pilot.h"

#define GOSSIP_PORT 7301
#define SEAT_NS (100 * SIM_MS)

bool
sim_discovery_is_built(void)
{
    return true;
}

static int
open_pilot(struct sim_node *node, const struct replica_options *replica, struct pilot **out_pilot)
{
    const struct sim_plan *plan = &node->cluster->plan;
    char listen[32], seeds[32 * REPLICA_NODES_MAX] = "seeds:";
    snprintf(listen, sizeof listen, "10.0.0.%u:%d", node->host->number, GOSSIP_PORT);
    for (uint32_t i = 1; i <= plan->founder_count; i++)
        snprintf(seeds + strlen(seeds), sizeof seeds - strlen(seeds), "%s10.0.0.%u:%d",
                 i > 1 ? "," : "", i, GOSSIP_PORT);
    const struct pilot_options options = {
        .cluster = {.cluster_name = replica->cluster_name,
                    .secret = "a secret of the simulator",
                    .key = &node->secret,
                    .listen = listen,
                    .discover = seeds,
                    .expect_count = node->late && plan->replaces ? 0 : plan->founder_count,
                    .witness = replica->witness},
        .data_dir = replica->data_dir,
        .machine_ops = &kv_machine_disk_ops,
        .peer_port = SIM_PEER_PORT,
        .kept_node = node->host->number,
        .voter_count = plan->founder_count,
        .wants_data = plan->replaces && node->host->number == plan->node_count};
    return pilot_open(out_pilot, &options, node->why);
}

int
sim_discovery_seat(struct sim_node *node, struct replica_options *options, struct pilot **out_pilot)
{
    struct seat seat;
    int rc = open_pilot(node, options, out_pilot);
    if (rc < 0)
        return rc;
    while ((rc = pilot_take_seat(*out_pilot, &seat, node->why)) == -SKEIN_EAGAIN)
        (void)!skein_sleep(skein_deadline_in(SEAT_NS));
    if (rc < 0)
        return rc;
    if (seat.node != node->host->number)
        sim_violation(node->cluster, SIM_SAFETY, "machine %u was given the number %u",
                      node->host->number, seat.node);
    memcpy(node->seated_peers, seat.roster.peers, sizeof node->seated_peers);
    options->peers = node->seated_peers;
    options->peer_count = seat.roster.count;
    options->join = seat.kind == SEAT_INVITED;
    node->why[0] = '\0';
    return 0;
}

void
sim_discovery_locate(struct pilot *pilot, struct link_tcp_options *link)
{
    link->locate = pilot_locate;
    link->locate_arg = pilot;
}

int
sim_discovery_run(struct pilot *pilot, struct node_replicas *replicas)
{
    return pilot_run(pilot, replicas->root, &replicas->detector, 0);
}

void
sim_discovery_close(struct pilot *pilot)
{
    pilot_close(pilot);
}

#else /* No plan has discovery then, so there is never a pilot. */

bool
sim_discovery_is_built(void)
{
    return false;
}

int
sim_discovery_seat(struct sim_node *node, struct replica_options *options, struct pilot **out_pilot)
{
    return -EOPNOTSUPP;
}

void
sim_discovery_locate(struct pilot *pilot, struct link_tcp_options *link)
{
}

int
sim_discovery_run(struct pilot *pilot, struct node_replicas *replicas)
{
    return -EOPNOTSUPP;
}

void
sim_discovery_close(struct pilot *pilot)
{
}

#endif
