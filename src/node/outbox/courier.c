/* SPDX-License-Identifier: Apache-2.0 */
/* When a courier begins and ends. dispatch.c has its work. */
#include "node/outbox/courier.h"

#include "base/units.h"
#include "cluster/admin/insight.h"
#include "cluster/partition/timeouts.h"
#include "core/housekeeping.h"
#include "node/outbox/dispatch.h"
#include "node/outbox/handlers.h"
#include "node/service.h"
#include "replica/fence.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "skein/shard.h"

/* No event signals an election or a new map to a replica's companion. */
#define LOOK_NS (100 * MS_NS)
/* Shorter than the interval at which skein_node_wait_understood asks again. */
#define UNDERSTOOD_NS (40 * MS_NS)

struct partition_shard *
courier_shard(const struct courier *courier)
{
    return partition_host_shard(courier->node->replicas.host);
}

static bool
is_complete_leader(const struct replica *replica)
{
    return replica_leads(replica) && replica_machine_is_whole(replica) &&
           !pruning_is_loading(replica);
}

struct outbox_rows *
courier_rows(struct courier *courier)
{
    struct replica *replica = courier->replica;
    if (!courier->scope.cancelled && is_complete_leader(replica) &&
        fence_generation(replica) == courier->generation)
        return adapter_outbox_rows(replica_machine(replica));
    skein_scope_cancel(&courier->scope);
    return NULL;
}

int
courier_wait(struct courier *courier, uint64_t deadline_ns)
{
    struct adapted *adapted = replica_machine(courier->replica);
    int rc = skein_wait(&adapted->outbox.rows.changed, deadline_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

int
courier_submit(struct courier *courier, const struct wire_writer *command, uint64_t deadline_ns,
               struct bytes *out_reply)
{
    struct replica_call call = {.replica = courier->replica,
                                .kind = REPLICA_WRITE,
                                .generation = courier->generation,
                                .command = bytes_copy(command->data, command->count)};
    replica_submit_all(&call, 1, deadline_ns);
    bytes_unref(&call.command);
    *out_reply = call.reply;
    return call.status == 0 && call.reply.count == 0 ? -SKEIN_EAGAIN : call.status;
}

int
courier_settle(struct courier *courier, const struct wire_writer *command)
{
    struct bytes reply = {0};
    uint64_t deadline_ns =
        timeouts_deadline(partition_timeouts(courier_shard(courier)), TIMEOUT_COMMAND);
    int rc = courier_submit(courier, command, deadline_ns, &reply);
    bytes_unref(&reply);
    return rc;
}

bool
courier_is_understood(struct courier *courier, struct bytes command)
{
    const struct skein_partition_request request = {
        .command = command.data, .command_bytes = command.count, .write = true};
    return skein_node_wait_understood(courier->node, &request, 1,
                                      skein_deadline_in(UNDERSTOOD_NS)) == 0;
}

/* ---- beside each replica ---- */

/* A mark claims all of the sender's slots, so they must be those of the state's own generation. */
static bool
find_slots(struct courier *courier)
{
    struct partition_shard *shard = courier_shard(courier);
    struct partition_map *map = partition_shard_map(shard);
    courier->generation = fence_generation(courier->replica);
    courier->slots = (struct partition_slots){0, SKEIN_PARTITION_SLOT_COUNT};
    if (!map)
        return courier->generation == 0 && courier->replica == courier->node->replicas.root;
    const struct partition *partition = partition_map_find(map, courier->partition);
    if (!partition || partition_is_child(map, partition) ||
        partition->generation != courier->generation || fence_is_unfinished(courier->replica))
        return false;
    courier->slots = partition_range_slots(partition_range(map, partition));
    return true;
}

static int
run_fibers(struct courier *courier)
{
    int rc = skein_spawn(&courier->scope, "outbox", dispatch_run, courier, SKEIN_STACK_LARGE);
    if (rc == 0 && courier->node->options.handlers)
        rc = skein_spawn(&courier->scope, "handlers", handlers_run, courier, SKEIN_STACK_SMALL);
    return rc;
}

/* Runs a courier for as long as @replica needs one. */
static void
try_courier(struct replica *replica)
{
    const struct adapted *adapted = replica_machine(replica);
    struct skein_node *node =
        BASE_CONTAINER_OF(adapted->adapter->owner, struct skein_node, machine);
    struct node_outbox_shard *here =
        node->shards ? &node->shards[skein_shard_index()].outbox : NULL;
    struct courier courier = {node, replica, adapter_partition(adapted)};
    if (!here || !here->is_open || !is_complete_leader(replica) || !adapter_has_outbox(adapted) ||
        !find_slots(&courier))
        return;
    skein_scope_init(&courier.scope);
    list_push_back(&here->couriers, &courier.link);
    if (run_fibers(&courier) < 0)
        skein_scope_cancel(&courier.scope);
    skein_scope_join(&courier.scope);
    list_remove(&courier.link);
    skein_wake_all(&here->changed);
}

static void
accompany(void *replica)
{
    for (int rc = 0; rc != -SKEIN_ECANCELED;) {
        try_courier(replica);
        /* A dormant follower cannot become the leader without waking. */
        struct skein_waitq *dormancy = replica_leads(replica) ? NULL : replica_dormancy(replica);
        rc = dormancy ? skein_wait(dormancy, SKEIN_NEVER)
                      : skein_sleep(housekeeping_deadline(LOOK_NS));
    }
}

/* ---- the node ---- */

void
node_outbox_init(struct skein_node *node)
{
    struct adapter *adapter = node->machine.adapter;
    adapter->ops.accompany = adapter->extras.outbox_edition ? accompany : NULL;
}

static int64_t
open_shard(void *node)
{
    struct node_outbox_shard *here =
        &((struct skein_node *)node)->shards[skein_shard_index()].outbox;
    list_init(&here->couriers);
    skein_waitq_init(&here->changed);
    outbox_figures_open(node);
    here->is_open = true;
    return 0;
}

static int64_t
close_shard(void *node)
{
    struct node_outbox_shard *here =
        &((struct skein_node *)node)->shards[skein_shard_index()].outbox;
    if (!here->is_open)
        return 0;
    here->is_open = false;
    list_for_each (link, &here->couriers)
        skein_scope_cancel(&LIST_ENTRY(link, struct courier, link)->scope);
    skein_shield(true);
    while (!list_is_empty(&here->couriers))
        (void)!skein_wait(&here->changed, SKEIN_NEVER);
    skein_shield(false);
    outbox_figures_close(node);
    return 0;
}

void
node_outbox_start(struct skein_node *node)
{
    if (!node->machine.adapter->ops.accompany)
        return;
    partition_on_all(open_shard, node);
    if (node->node.admin)
        admin_use_outbox(node->node.admin, outbox_figures_measure, node);
}

void
node_outbox_stop(struct skein_node *node)
{
    if (node->machine.adapter->ops.accompany && node->shards)
        partition_on_all(close_shard, node);
}
