/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes of the store on partitions, as `skein serve` runs them, and an operator on each. */
#include "cluster/partition/operator.h"
#include "kv/node.h"
#include "kv/server/face.h"
#include "replica/link/link_tcp.h"
#include "sim/partitions/partitions_ledger.h"
#include "sim/user/user.h"

#define CALL_NS (3 * SIM_SECOND)
#define PARTITIONS_MAX 16u

struct process {
    struct ledger *ledger;
    struct kv_node *node;
    struct partition_shard *shard;
    int failure;
};

static struct replica_peer
peer_of(uint32_t node)
{
    return (struct replica_peer){.node = node, .addr = skein_sim_addr(node, SIM_PEER_PORT)};
}

static void
give(struct process *process, struct partition_order order)
{
    char why[512];
    (void)!partition_order(process->shard, &order, skein_deadline_in(CALL_NS), why);
}

/* Partitions the cluster and attaches the data nodes. **Returns** whether that was done before. */
static bool
set_up(struct process *process)
{
    const struct ledger *ledger = process->ledger;
    const struct partition_map *map = partition_shard_map(process->shard);
    bool is_due = ledger->sim->world.now_ns >= SIM_TIME_START + ledger->partitioned_ns;
    if (!map && ledger->partitioned_ns && is_due)
        give(process, (struct partition_order){.kind = PARTITION_ORDER_REBALANCE,
                                               .partitions = ledger->policy.partition_count,
                                               .replicas = ledger->policy.replica_count,
                                               .read_replicas = ledger->policy.read_replica_count,
                                               .bytes_per_second = PARTITION_UNCHANGED,
                                               .moves = PARTITION_UNCHANGED});
    for (uint32_t node = ROOT_COUNT + 1; map && node <= ledger->node_count; node++) {
        if (!partition_map_node(map, node)) {
            give(process, (struct partition_order){PARTITION_ORDER_ATTACH, peer_of(node)});
            return false;
        }
    }
    return map != NULL;
}

static void
change_something(struct process *process)
{
    const struct partition_map *map = partition_shard_map(process->shard);
    const struct partition *one = &map->partitions[below(map->count)];
    uint32_t other = 1 + (uint32_t)below(process->ledger->node_count);
    struct partition_order order = {.peer.node = other, .partition = one->id};
    uint64_t dice = below(10);
    if (dice < 4 && map->count < PARTITIONS_MAX) {
        order.kind = PARTITION_ORDER_SPLIT;
    } else if (dice < 7) {
        order.kind = PARTITION_ORDER_MOVE;
        order.peer.node = one->holders[below(one->holder_count + !one->holder_count)].node;
        order.to = other;
    } else {
        order.kind = dice < 8 ? PARTITION_ORDER_DRAIN : PARTITION_ORDER_UNDRAIN;
    }
    give(process, order);
}

static bool
has_settled(struct process *process)
{
    struct ledger *ledger = process->ledger;
    struct partition_map *map;
    if (partition_read_map(process->shard, skein_deadline_in(CALL_NS), &map) < 0)
        return false;
    bool settled = partition_map_is_settled(map) && map->node_count == ledger->node_count;
    for (uint32_t i = 0; i < map->node_count; i++)
        settled &= !(map->nodes[i].flags & PARTITION_NODE_NO_DATA) ==
                   (map->nodes[i].peer.node != ledger->witness);
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        settled &= !partition_is_home(map, one) || partition_is_empty(map, one);
    ledger->result->group_count = partition_map_owning_count(map);
    ledger->result->map_epoch = map->epoch;
    partition_map_unref(map);
    return settled;
}

static void
operator_main(void *arg)
{
    struct process *process = arg;
    struct ledger *ledger = process->ledger;
    while (nap(SIM_SECOND) && !set_up(process))
        continue;
    while (nap(2 * SIM_SECOND * ledger->node_count) && !skein_sim_calm(ledger->sim))
        change_something(process);
    while (!ledger->settled && nap(SIM_SECOND))
        ledger->settled |= has_settled(process);
}

static void
supervisor_main(void *arg)
{
    struct process *process = arg;
    char why[512];
    process->failure = kv_node_wait(process->node, why);
}

static int
open_node(struct process *process, uint32_t number, const struct replica_peer *peers,
          const char *zone)
{
    const struct ledger *ledger = process->ledger;
    bool is_member = number <= ROOT_COUNT;
    struct kv_node_options options;
    char why[512];
    kv_node_options_init(&options);
    options.replica.node = number;
    options.replica.peers = peers;
    options.replica.peer_count = ROOT_COUNT + !is_member;
    options.replica.data_dir = "data";
    options.replica.group_count = is_member ? ledger->group_count : 1;
    options.replica.witness = number == ledger->witness;
    options.replica.segment_bytes = 64 << 10;
    options.replica.checkpoint_log_bytes = 16 << 10;
    options.replica.keep_log_bytes = 4 << 10;
    options.listen = skein_sim_addr(number, SIM_CLIENT_PORT);
    options.command_timeout_ns = 2 * SIM_SECOND;
    options.shutdown_timeout_ns = SIM_SECOND;
    options.allow_plaintext = true;
    options.partitions = (struct node_partition_options){true, !is_member, .zone = zone};
    if (!ledger->partitioned_ns)
        options.partitions.policy = ledger->policy;
    struct link_tcp_options link = {.cluster_name = options.replica.cluster_name,
                                    .node = number,
                                    .peers = is_member ? peers : peers + ROOT_COUNT,
                                    .peer_count = is_member ? ROOT_COUNT : 1,
                                    .queue_bytes_max = 16u << 20};
    int rc = link_tcp_open(&options.replica.link, &link);
    return rc < 0 ? rc : kv_node_open(&process->node, &options, why);
}

int
sim_store_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    const struct replica_peer peers[ROOT_COUNT + 1] = {peer_of(1), peer_of(2), peer_of(3),
                                                       peer_of(number)};
    const char zone[] = {(char)('a' + number % 3), '\0'};
    struct process process = {.ledger = arg};
    struct skein_scope scope;
    ledger_attach(process.ledger, sim);
    if (open_node(&process, number, peers, zone) < 0)
        return 1;
    process.shard = kv_node_face(process.node)->partitions;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "supervisor", supervisor_main, &process, SKEIN_STACK_LARGE);
    if (rc == 0 && number != process.ledger->witness)
        rc = skein_spawn(&scope, "operator", operator_main, &process, SKEIN_STACK_LARGE);
    while (rc == 0 && ledger_keeps_running(process.ledger, process.shard))
        rc = process.failure;
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    kv_node_stop(process.node);
    return 1;
}
