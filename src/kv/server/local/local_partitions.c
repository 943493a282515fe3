/* SPDX-License-Identifier: Apache-2.0 */
/* What local commands must know about partitions and data nodes. */
#include "cluster/partition/operator.h"
#include "kv/server/local.h"

/* An error reply has room for about this many. */
#define NAMED_MEMBERS_BYTES_MAX 380

bool
kv_local_is_partitioned(const struct kv_face *face)
{
    return face->layout->epoch > 0 || !face->options.replica;
}

bool
kv_local_needs_root(struct kv_local *local)
{
    struct partition_survey survey;
    struct wire_writer list = {0};
    if (local->face->options.replica)
        return false;
    partition_survey(local->face->partitions, 0, &survey);
    for (uint32_t i = 0; i < survey.node_count; i++) {
        const struct partition_node_summary *node = &survey.nodes[i];
        if (node->is_member && node->is_up && node->client[0] &&
            list.count + strlen(node->client) < NAMED_MEMBERS_BYTES_MAX)
            kv_local_printf(&list, "%s%s", list.count ? "," : "", node->client);
    }
    wire_put_u8(&list, 0);
    kv_reply_errorf(local->out, KV_DATA_NODE_ERROR "%s", (const char *)list.data);
    wire_writer_deinit(&list);
    partition_survey_deinit(&survey);
    return true;
}
