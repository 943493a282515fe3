/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Without a map, releases up to 0.4.0 scan one Raft group after another. A client may take a cursor
 * to any node, and such a node would skip the groups before the one that the cursor names. So all
 * nodes scan in that way until none is older.
 */
#include "kv/compat/features.h"
#include "kv/server/server.h"

#define CATCH_UP_NS UINT64_C(1000000000)

const struct kv_part *
kv_compat_scan_group(const struct kv_server *server, const struct kv_layout *layout, uint64_t group)
{
    uint32_t last = server->layout->group_count - 1;
    if (server->layout->epoch || group > last || kv_server_has(server, KV_FEATURE_SCAN_IN_STEP))
        return NULL;
    /* The cursor of a scan in step names the last group too, and this node may only lag. In doubt
     * all groups are visited, which at worst repeats keys. */
    if (group == last &&
        (layout || !server->layout->parts->replica || kv_server_catch_up(server, CATCH_UP_NS) < 0 ||
         server->layout->epoch || kv_server_has(server, KV_FEATURE_SCAN_IN_STEP)))
        return NULL;
    return &(layout ? layout : server->layout)->parts[group];
}
