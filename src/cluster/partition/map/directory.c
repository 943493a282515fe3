/* SPDX-License-Identifier: Apache-2.0 */
/* How any node uses the root: it calls a member, reads the map, or replaces the map by
 * compare-and-swap on its epoch. */
#include "cluster/partition/map/directory.h"

#include <errno.h>

#include "base/audit_act.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/map/drain.h"
#include "core/backoff.h"
#include "replica/control.h"
#include "replica/replica.h"

#define RETRY_NS (10 * MS_NS)
#define PAUSE_NS_MIN (2 * MS_NS)
#define PAUSE_NS_MAX (50 * MS_NS)

/* ---- calling a member ---- */

static bool
still_answers(void *shard, uint32_t node)
{
    return !mesh_is_mute(shard, node, skein_now_ns());
}

static bool
may_ask_another(const struct member_call *request, int status)
{
    if (status == -SKEIN_EUNKNOWN)
        return request->reads;
    return status == -ENOTCONN || status == -ESHUTDOWN || status == -SKEIN_ENOTLEADER ||
           status == -SKEIN_ENOLEADER || status == -SKEIN_ECLOSED || status == -SKEIN_ELATCHED;
}

struct peer_reply
directory_call_member(struct partition_shard *shard, struct member_call request)
{
    const uint64_t deadline_ns = request.call.deadline_ns;
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    uint32_t attempt_count = 0;
    skein_assert(shard->index == 0);
    request.call.arg = shard;
    request.call.is_awaited = still_answers;
    do {
        struct peer_reply reply = {.status = -ENOTCONN};
        uint32_t node = call_choose_member(shard, &request, attempt_count++);
        if (node)
            reply = peer_call(partition_peer_node(shard), node, &request.call);
        if (reply.status == -SKEIN_ETIMEDOUT)
            reply.status = -SKEIN_EUNKNOWN;
        if (!may_ask_another(&request, reply.status))
            return reply;
    } while (backoff_sleep(&backoff, deadline_ns) == 0 && skein_now_ns() < deadline_ns);
    return (struct peer_reply){.status = skein_cancelled() ? -SKEIN_ECANCELED : -SKEIN_ENOLEADER};
}

/* ---- the map ---- */

/* Without a map, the reply is the first one that the cluster would get, at epoch 0. */
static int
serve_read(struct partition_host *host, struct wire_writer *reply, uint64_t deadline_ns)
{
    struct replica *root = host->options.root;
    struct bytes stored = {0};
    uint64_t asked = audit_moment();
    int rc = control_catch_up(root, deadline_ns);
    if (rc < 0 || !replica_machine_is_whole(root))
        return rc < 0 ? rc : -SKEIN_ENOLEADER;
    audit_act(AUDIT_ACT_VOUCHES, root, "the partition map", asked);
    if (fence_map(root, &stored) == 0) {
        struct partition_map *first = controller_first_map(host);
        partition_map_encode(reply, first);
        partition_map_unref(first);
    }
    wire_put_raw(reply, stored.data, stored.count);
    bytes_unref(&stored);
    return 0;
}

/* The sender may be cut off from the leader. Each further hop goes to the leader of a later term,
 * so the map cannot travel in a circle. */
static int
relay_store(struct partition_host *host, struct bytes map, uint64_t deadline_ns)
{
    struct partition_call call = {.op = PARTITION_MAP_STORE,
                                  .partition = PARTITION_DIRECTORY,
                                  .node = control_figures(host->options.root).leader,
                                  .call = {.kind = REPLICA_WRITE, .command = map},
                                  .fails_fast = true};
    int rc = call.node ? call_one(host->shards[0], &call, deadline_ns) : -SKEIN_ENOLEADER;
    bytes_unref(&call.call.reply);
    return rc;
}

int
directory_serve(struct partition_host *host, uint32_t from, enum partition_op op,
                struct bytes request, struct wire_writer *reply, uint64_t deadline_ns)
{
    if (op == PARTITION_MAP_READ)
        return serve_read(host, reply, deadline_ns);
    struct partition_map *map = op == PARTITION_MAP_STORE ? partition_map_decode(request) : NULL;
    if (!map)
        return -SKEIN_EPROTO;
    int rc = drain_store_map(host, map, request, deadline_ns);
    partition_map_unref(map);
    if (rc == -SKEIN_ENOTLEADER && from != host->shards[0]->node)
        return relay_store(host, request, deadline_ns);
    return rc;
}

static int
read_any(struct partition_shard *shard, uint64_t deadline_ns, struct partition_map **out_map)
{
    struct partition_call call = {
        PARTITION_MAP_READ, PARTITION_DIRECTORY, 0, {.kind = REPLICA_READ}};
    int rc = call_one(shard, &call, deadline_ns);
    if (rc < 0)
        return rc;
    partition_install(shard, call.call.reply);
    *out_map = partition_map_decode(call.call.reply);
    bytes_unref(&call.call.reply);
    return *out_map ? 0 : -SKEIN_EFORMAT;
}

int
partition_read_map(struct partition_shard *shard, uint64_t deadline_ns,
                   struct partition_map **out_map)
{
    int rc = read_any(shard, deadline_ns, out_map);
    if (rc < 0 || (*out_map)->epoch > 0)
        return rc;
    partition_map_unref(*out_map);
    return -SKEIN_ENOTFOUND;
}

int
directory_store(struct partition_shard *shard, struct partition_map *map, uint64_t deadline_ns)
{
    struct wire_writer out = {0};
    map->epoch++;
    partition_map_encode(&out, map);
    struct partition_call call = {
        PARTITION_MAP_STORE,
        PARTITION_DIRECTORY,
        0,
        {.kind = REPLICA_WRITE, .command = bytes_borrow(out.data, out.count)}};
    int rc = call_one(shard, &call, deadline_ns);
    if (rc == 0)
        partition_install(shard, call.call.command);
    bytes_unref(&call.call.reply);
    wire_writer_deinit(&out);
    return rc;
}

int
partition_update(struct partition_shard *shard, partition_edit *edit, void *arg,
                 uint64_t deadline_ns)
{
    for (;;) {
        struct partition_map *map;
        int rc = read_any(shard, deadline_ns, &map);
        if (rc < 0)
            return rc;
        rc = edit(map, arg);
        bool stores = rc > 0;
        if (stores)
            rc = directory_store(shard, map, deadline_ns);
        partition_map_unref(map);
        if (!stores || (rc != -SKEIN_EAGAIN && rc != -SKEIN_EUNKNOWN))
            return rc;
        if ((rc = skein_sleep(skein_deadline_in(skein_random() % RETRY_NS))) < 0)
            return rc;
    }
}
