/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes that find each other by gossip, as with `skein serve --discover` and `--key`. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "peer/transport/link_tcp.h"
#include "kv/sim/cluster.h"

#ifdef SKEIN_HAVE_CLUSTER

#include "cluster/recovery/reconciler.h"

#define GOSSIP_PORT 7301
#define ASSIGNMENT_NS (100 * MS_NS)

bool
sim_discovery_is_built(void)
{
    return true;
}

static int
open_reconciler(struct sim_node *node, const struct replica_options *replica,
                struct reconciler **out_reconciler)
{
    const struct sim_plan *plan = &node->cluster->plan;
    char listen[32], seeds[32 * REPLICA_NODES_MAX] = "seeds:";
    snprintf(listen, sizeof listen, "10.0.0.%u:%d", node->host->number, GOSSIP_PORT);
    for (uint32_t i = 1; i <= plan->founder_count; i++)
        snprintf(seeds + strlen(seeds), sizeof seeds - strlen(seeds), "%s10.0.0.%u:%d",
                 i > 1 ? "," : "", i, GOSSIP_PORT);
    const struct reconciler_options options = {
        .cluster = {.cluster_name = replica->cluster_name,
                    .secret = "a secret of the simulator",
                    .key = &node->secret,
                    .listen = listen,
                    .discover = seeds,
                    .expect_count = node->late && plan->replaces ? 0 : plan->founder_count,
                    .witness = replica->witness},
        .data_dir = replica->data_dir,
        .machine_ops = &kv_machine_disk_ops,
        .election_ns = replica->election_ticks * replica->tick_ns,
        .peer_port = SIM_PEER_PORT,
        .kept_node = node->host->number,
        .voter_count = plan->founder_count,
        .wants_data = plan->replaces && node->host->number == plan->node_count};
    return reconciler_open(out_reconciler, &options, node->why);
}

int
sim_discovery_assignment(struct sim_node *node, struct replica_options *options,
                         struct reconciler **out_reconciler)
{
    struct assignment assignment;
    int rc = open_reconciler(node, options, out_reconciler);
    if (rc < 0)
        return rc;
    while ((rc = reconciler_take_assignment(*out_reconciler, &assignment, node->why)) ==
           -SKEIN_EAGAIN)
        (void)!skein_sleep(skein_deadline_in(ASSIGNMENT_NS));
    if (rc < 0)
        return rc;
    if (assignment.node != node->host->number)
        sim_violation(node->cluster, SIM_SAFETY, "machine %u was given the number %u",
                      node->host->number, assignment.node);
    memcpy(node->assigned_peers, assignment.roster.peers, sizeof node->assigned_peers);
    options->peers = node->assigned_peers;
    options->peer_count = assignment.roster.count;
    options->join = assignment.kind == ASSIGNMENT_INVITED;
    node->why[0] = '\0';
    return 0;
}

void
sim_discovery_locate(struct reconciler *reconciler, struct link_tcp_options *link)
{
    link->locate = reconciler_locate;
    link->locate_arg = reconciler;
}

int
sim_discovery_run(struct reconciler *reconciler, struct node_replicas *replicas)
{
    return reconciler_run(reconciler, replicas->root, &replicas->detector, 0);
}

void
sim_discovery_close(struct reconciler *reconciler)
{
    reconciler_close(reconciler);
}

#else /* In this build no plan has discovery, so there is never a reconciler. */

bool
sim_discovery_is_built(void)
{
    return false;
}

int
sim_discovery_assignment(struct sim_node *node, struct replica_options *options,
                         struct reconciler **out_reconciler)
{
    return -EOPNOTSUPP;
}

void
sim_discovery_locate(struct reconciler *reconciler, struct link_tcp_options *link)
{
}

int
sim_discovery_run(struct reconciler *reconciler, struct node_replicas *replicas)
{
    return -EOPNOTSUPP;
}

void
sim_discovery_close(struct reconciler *reconciler)
{
}

#endif
