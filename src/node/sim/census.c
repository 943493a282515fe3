/* SPDX-License-Identifier: Apache-2.0 */
#include "node/sim/census.h"

#include "base/audit_outbox.h"
#include "base/units.h"
#include "cluster/partition/api/commands.h"
#include "node/service.h"
#include "skein/shard.h"

#define LOOK_NS (250 * MS_NS)
#define PATIENCE_NS SECOND_NS

/* A partition whose edition has no messages yet gives an empty reply, and so does an old node. */
static void
note_reply(void *is_complete, struct bytes reply)
{
    *(bool *)is_complete &= reply.count > 0;
}

/* As a query, COMMAND_SETTLE only reports each message as seen. */
static void
take_censuses(void *arg)
{
    struct skein_node *node = arg;
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0) {
        if (!node->node.is_open || !audit_outbox(AUDIT_OUTBOX_MAY_COUNT, skein_fiber_self()))
            continue;
        struct replica_call call = {.kind = REPLICA_READ,
                                    .command = bytes_copy(&(uint8_t){COMMAND_SETTLE}, 1)};
        bool is_complete = true;
        int rc = partition_route_all(partition_api_shard(node->machine.partitions), &call,
                                     note_reply, &is_complete, skein_deadline_in(PATIENCE_NS));
        bytes_unref(&call.command);
        if (rc == 0 && is_complete)
            (void)audit_outbox(AUDIT_OUTBOX_COUNTED, skein_fiber_self());
    }
}

void
node_sim_count_messages(struct skein_node *node)
{
    /* Without the fiber, the other nodes take the censuses. */
    if (audit_outbox_hook && node->machine.adapter->ops.outbox_edition &&
        !node->node.settings->replica.witness)
        (void)!skein_spawn(&node->scope, "census", take_censuses, node, SKEIN_STACK_LARGE);
}
