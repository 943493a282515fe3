/* SPDX-License-Identifier: Apache-2.0 */
/* Members of release 0.2.0 have no users, and tell a data node only the anonymous role. */
#include "cluster/admin/root.h"
#include "cluster/partition/node.h"
#include "kv/command/service.h"
#include "kv/compat/features.h"
#include "kv/server/server.h"

static int
fetch_role(struct kv_server *server, struct root_access *root, uint64_t deadline_ns)
{
    static const uint8_t request = KV_SERVE_ROLE;
    struct partition_call call = {
        PARTITION_SERVE, 0, 0, {.kind = REPLICA_READ, .command = bytes_borrow(&request, 1)}};
    partition_call_all(server->partitions, &call, 1, deadline_ns);
    if (call.call.reply.count == 1 && call.call.reply.data[0] <= SKEIN_ROLE_ADMIN)
        root->older_anonymous_role = call.call.reply.data[0];
    bytes_unref(&call.call.reply);
    return call.call.status;
}

int
kv_compat_sync_users(struct kv_server *server, struct root_access *root, uint64_t deadline_ns)
{
    int rc = root_access_sync(root, deadline_ns);
    if (rc < 0 && root->is_older)
        return fetch_role(server, root, deadline_ns);
    return rc;
}
