/* SPDX-License-Identifier: Apache-2.0 */
/* skein_node_wait_view. */
#include <string.h>

#include "cluster/partition/node.h"
#include "core/smp/call.h"
#include "node/service.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "skein/call.h"

/* Field by field, so that the padding stays zero for the digest. */
static void
add_member(struct skein_node_view *view, const struct replica_peer *peer, bool votes,
           bool is_witness)
{
    skein_assert(view->member_count < SKEIN_REPLICA_NODES_MAX);
    struct skein_node_member *member = &view->members[view->member_count++];
    member->node = peer->node;
    member->votes = votes;
    member->is_witness = is_witness;
    member->key = peer->key;
}

static void
describe_root(const struct replica *root, struct skein_node_view *view)
{
    const struct control_figures figures = control_figures(root);
    const struct roster *roster = replica_roster(root);
    view->leader_node = figures.leader;
    view->term = figures.leader ? figures.term : 0;
    view->leads = replica_leads(root);
    /* A node that joins has only its options, and then replays lists that are long outdated. */
    for (uint32_t i = 0; replica_phase(root) == REPLICA_RUNNING && i < roster->count; i++) {
        const struct replica_assignment given = replica_assignment(root, roster->peers[i].node);
        add_member(view, &roster->peers[i], given.roles & (RAFT_VOTER | RAFT_OUTGOING),
                   given.is_witness);
    }
}

static void
describe_map(const struct partition_map *map, struct skein_node_view *view)
{
    for (uint32_t i = 0; map && i < map->node_count; i++) {
        const struct partition_node *listed = partition_node_at(map, i);
        if ((listed->flags & PARTITION_NODE_ROOT) && !(listed->flags & PARTITION_NODE_GONE) &&
            view->member_count < SKEIN_REPLICA_NODES_MAX)
            add_member(view, &listed->peer, !(listed->flags & PARTITION_NODE_LEARNER),
                       listed->flags & PARTITION_NODE_NO_DATA);
    }
}

static void
describe(const struct skein_node *node, struct skein_node_view *out_view)
{
    memset(out_view, 0, sizeof *out_view);
    out_view->node = node->node.settings->replica.node;
    if (node->replicas.root)
        describe_root(node->replicas.root, out_view);
    else
        describe_map(partition_shard_map(node->replicas.access.partitions), out_view);
    uint64_t digest = UINT64_C(0xcbf29ce484222325); /* FNV-1a */
    for (size_t i = 0; i < sizeof *out_view; i++)
        digest = (digest ^ ((const uint8_t *)out_view)[i]) * UINT64_C(0x100000001b3);
    out_view->digest = digest | 1;
}

struct view_wait {
    struct skein_node *node;
    struct skein_node_view *view;
    uint64_t deadline_ns;
};

static int64_t
wait_here(void *arg)
{
    const struct view_wait *wait = arg;
    struct node_cluster *cluster = &wait->node->cluster;
    struct skein_node_view now;
    while (cluster->phase != NODE_CLUSTER_STOPPING) {
        /* Only now, so that the driver of a service that never waits does no work for it. */
        if (wait->node->replicas.root)
            replica_watch_view(wait->node->replicas.root, &cluster->view);
        describe(wait->node, &now);
        if (now.digest != wait->view->digest) {
            memcpy(wait->view, &now, sizeof now);
            return 0;
        }
        int rc = skein_wait(&cluster->view.changed, wait->deadline_ns);
        if (rc < 0)
            return rc;
    }
    return -SKEIN_ECLOSED;
}

int
skein_node_wait_view(struct skein_node *node, struct skein_node_view *view, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    USAGE_NOT_NULL(view);
    struct view_wait wait = {node, view, deadline_ns};
    if (skein_shard_index() == 0)
        return (int)wait_here(&wait);
    return (int)call_own(0, wait_here, &wait, SKEIN_NEVER);
}
