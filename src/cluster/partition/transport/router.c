/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/transport/router.h"

#include "base/mem.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "replica/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

#define STACK_CALL_COUNT 4u

void
partition_call_each(struct partition_shard *shard, struct txn_call *calls, uint32_t count,
                    uint64_t deadline_ns)
{
    struct partition_call on_stack[STACK_CALL_COUNT];
    struct partition_call *own =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*own));
    for (uint32_t i = 0; i < count; i++)
        own[i] = (struct partition_call){PARTITION_SUBMIT, calls[i].partition, 0, calls[i].call};
    partition_call_all(shard, own, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++)
        calls[i].call = own[i].call;
    if (own != on_stack)
        mem_free(own);
}

struct visit {
    struct replica *root;
    struct txn_call *calls;
    uint32_t count;
    uint64_t deadline_ns;
};

/* Submits the calls directly to the root's Raft groups, for a node that has no partition map. It
 * runs on shard 0. If the root lacks one of the partitions, all calls fail with -SKEIN_EMOVED,
 * because that partition belongs to a map that has not arrived yet. */
static int64_t
call_groups(void *arg)
{
    const struct visit *visit = arg;
    struct replica *root = visit->root;
    struct txn_call *calls = visit->calls;
    uint32_t count = visit->count;
    struct replica_call *own = mem_alloc(count * sizeof(*own));
    bool has_all = root != NULL;
    for (uint32_t i = 0; i < count && has_all; i++) {
        own[i] = calls[i].call;
        has_all = (own[i].replica = replica_group(root, calls[i].partition)) != NULL;
    }
    if (has_all)
        replica_submit_any(own, count, visit->deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        calls[i].call.status = has_all ? own[i].status : -SKEIN_EMOVED;
        calls[i].call.reply = has_all ? own[i].reply : (struct bytes){0};
    }
    mem_free(own);
    return 0;
}

static struct partition_router *
router_of(struct txn_coordinator *coordinator)
{
    return BASE_CONTAINER_OF(coordinator, struct partition_router, coordinator);
}

static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    const struct partition_router *router = router_of(coordinator);
    struct visit visit = {router->root, calls, count, deadline_ns};
    if (router->shard && partition_shard_map(router->shard))
        partition_call_each(router->shard, calls, count, deadline_ns);
    else if (!router->shard || router->shard->index == 0)
        (void)call_groups(&visit);
    else
        partition_on_shard(0, call_groups, &visit);
}

static int
await_map(struct txn_coordinator *coordinator, uint64_t deadline_ns)
{
    struct partition_shard *shard = router_of(coordinator)->shard;
    const struct partition_map *map = partition_shard_map(shard);
    return shard ? partition_await_map(shard, map ? map->epoch : 0, deadline_ns) : -SKEIN_ENOLEADER;
}

static struct timeouts
timeouts(struct txn_coordinator *coordinator)
{
    return node_timeouts(router_of(coordinator)->root, router_of(coordinator)->shard);
}

static bool
has_live_leader(struct txn_coordinator *coordinator, uint32_t partition)
{
    const struct partition_router *router = router_of(coordinator);
    if (router->shard && partition_shard_map(router->shard))
        return partition_has_live_leader(router->shard, partition);
    bool is_home = router->root && (!router->shard || router->shard->index == 0);
    struct replica *replica = is_home ? replica_group(router->root, partition) : NULL;
    return replica && replica_has_live_leader(replica);
}

void
partition_router_init(struct partition_router *router, struct partition_shard *shard,
                      struct replica *root)
{
    *router =
        (struct partition_router){{call_all, await_map, timeouts, has_live_leader}, shard, root};
}

struct txn_coordinator *
partition_coordinator(struct partition_shard *shard)
{
    return &shard->router.coordinator;
}
