/* SPDX-License-Identifier: Apache-2.0 */
/* A service's own use of the management layer: events, operations and roles. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/transport/library.h"
#include "node/service.h"
#include "node/token/source.h"
#include "skein/call.h"

/* The management API opens after `start`, so that callback would wait for itself. */
static bool
is_in_start(const struct skein_node *node)
{
    return skein_shard_index() == 0 && node->cluster.starter == skein_fiber_self();
}

static int
await_admin(struct skein_node *node)
{
    int rc = 0;
    while (rc == 0 && node->cluster.phase == NODE_CLUSTER_STARTING)
        rc = skein_wait(&node->cluster.started, SKEIN_NEVER);
    if (rc < 0 || node->node.admin)
        return rc;
    return node->cluster.phase == NODE_CLUSTER_STOPPING ? -SKEIN_ECLOSED : -EOPNOTSUPP;
}

/* ---- events ---- */

struct events_call {
    struct skein_node *node;
    const char *types;
    char *cursor;
    skein_node_event_fn *on_event;
    void *arg;
    uint64_t deadline_ns;
};

static int
events_main(void *arg)
{
    const struct events_call *call = arg;
    int rc = await_admin(call->node);
    if (rc < 0)
        return rc;
    return admin_library_events(call->node->node.admin, call->types, call->cursor, call->on_event,
                                call->arg, call->deadline_ns);
}

int
skein_node_wait_events(struct skein_node *node, const char *types,
                       char cursor[SKEIN_NODE_CURSOR_BYTES], skein_node_event_fn *on_event,
                       void *arg, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    USAGE_REQUIRE(cursor && on_event, "the cursor or the callback is NULL; both are required");
    struct events_call call = {node,     types, cursor,
                               on_event, arg,   skein_deadline_nearest(deadline_ns)};
    if (is_in_start(node))
        return -SKEIN_EAGAIN;
    return node_cluster_run(&node->cluster.waits, events_main, &call);
}

/* ---- operations ---- */

struct manage_call {
    struct skein_node *node;
    const char *operation, *args;
    char **out_result;
    char why[SKEIN_WHY_BYTES_MAX];
};

static int
manage_main(void *arg)
{
    struct manage_call *call = arg;
    int rc = await_admin(call->node);
    if (rc < 0)
        return rc;
    return admin_library_call(call->node->node.admin, call->node->service.name, call->operation,
                              call->args, call->out_result, call->why);
}

int
skein_node_manage(struct skein_node *node, const char *operation, const char *args,
                  char **out_result, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    USAGE_NOT_NULL(operation);
    struct manage_call call = {node, operation, args, out_result};
    int rc = -SKEIN_EAGAIN;
    if (out_result)
        *out_result = NULL;
    if (is_in_start(node))
        snprintf(
            call.why, sizeof call.why,
            "the management API opens after `start`; call it from a fiber that `start` spawns");
    else
        rc = node_cluster_run(&node->cluster.calls, manage_main, &call);
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", call.why[0] ? call.why : skein_error_text(rc));
    return rc;
}

/* ---- roles ---- */

struct role_call {
    struct skein_node *node;
    const struct skein_public_key *key;
    bool linearizable;
    enum skein_role *out_role;
};

static int
role_main(void *arg)
{
    const struct role_call *call = arg;
    struct root_access *root = &call->node->replicas.access;
    if (root->replica && control_is_witness(root->replica))
        return -EOPNOTSUPP;
    int rc = 0;
    if (call->linearizable)
        rc = root_access_sync(root, node_command_deadline(call->node, SKEIN_NEVER));
    else if (!root_access_is_members_key(root, call->key))
        rc = call->node->tokens ? token_await_rules(call->node->tokens, false) : -SKEIN_ECLOSED;
    if (rc < 0)
        return rc;
    *call->out_role = root_access_key_role(root, call->key);
    return root_access_view(root).registry || *call->out_role ? 0 : -SKEIN_EAGAIN;
}

int
skein_node_key_role(struct skein_node *node, const struct skein_public_key *key, bool linearizable,
                    enum skein_role *out_role)
{
    OBJECT_CHECK(node);
    USAGE_NOT_NULL(key);
    struct role_call call = {node, key, linearizable, out_role};
    *out_role = SKEIN_ROLE_NONE;
    return token_explain(node_cluster_run(&node->cluster.calls, role_main, &call));
}
