/* SPDX-License-Identifier: Apache-2.0 */
/* A data node whose members run release 0.2.0. */
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/compat/peers.h"
#include "cluster/partition/operator.h"

/* An error reply has room for about this many. */
#define NAMED_MEMBERS_BYTES_MAX 380

void
compat_refer_to_members(struct admin_call *call)
{
    struct partition_map_status map_status;
    char list[NAMED_MEMBERS_BYTES_MAX + 2] = "";
    partition_map_status(call->subject.partitions, 0, &map_status);
    for (uint32_t i = 0; i < map_status.node_count; i++) {
        const struct partition_node_summary *node = &map_status.nodes[i];
        size_t at = strlen(list);
        if (node->is_member && node->is_up && node->client[0] &&
            at + strlen(node->client) < NAMED_MEMBERS_BYTES_MAX)
            snprintf(list + at, sizeof(list) - at, "%s%s", at ? "," : "", node->client);
    }
    partition_map_status_deinit(&map_status);
    admin_fail(call, 503, "not_leader", ADMIN_ASK_A_MEMBER "%s", list);
}
