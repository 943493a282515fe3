/* SPDX-License-Identifier: Apache-2.0 */
#include "node/copy.h"

#include <string.h>

#include "node/service.h"
#include "replica/session/outbox_records.h"
#include "replica/status.h"
#include "skein/call.h"
#include "table/table.h"

/* A data node is no member of the root, so it must ask one. */
static void
learn_cluster(struct skein_node *node)
{
    struct replica_status status;
    struct table *registry;
    if (node->replicas.root) {
        replica_status(node->replicas.root, &status);
        memcpy(node->copy.cluster, status.cluster_id, CLUSTER_ID_BYTES);
    } else if (root_access_snapshot(&node->replicas.access,
                                    node_command_deadline(node, SKEIN_NEVER), &registry,
                                    node->copy.cluster) == 0) {
        registry->ops->close(registry);
    }
}

static int64_t
judge(void *arg)
{
    struct skein_node *node = arg;
    const struct root_access *root = &node->replicas.access;
    const uint8_t *cluster = node->copy.cluster;
    if (!cluster_id_is_set(cluster))
        learn_cluster(node);
    if (!cluster_id_is_set(cluster))
        return 0;
    /* A data node's saved records may be from before the root was recovered. */
    bool knows = root->replica ? root_access_trust(root) != ROOT_UNKNOWN : root->is_current;
    struct table *registry = root_access_view(root).registry;
    if (cluster_id_origin(cluster) == CLUSTER_FOUNDED ||
        (knows && registry && !outbox_holds_handlers(registry, cluster)))
        node->copy.handlers_may_run = true;
    return 0;
}

bool
node_handlers_may_run(struct skein_node *node)
{
    if (node->copy.handlers_may_run)
        return true;
    if (skein_shard_index() == 0)
        (void)judge(node);
    else
        (void)!skein_call(0, judge, node, SKEIN_NEVER);
    return node->copy.handlers_may_run;
}
