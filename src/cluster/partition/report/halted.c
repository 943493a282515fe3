/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds halted replicas. The services PEER_HALTED, PEER_HALTED_WRITES and PEER_HALTED_RETRY share
 * their formats.
 *
 *   request: u32 Raft group, or HALTED_ALL
 *   reply:   for each replica, u32 group | u64 index | u32 deaths | u32 seconds until it retries |
 *            u8 bytes | cause | u32 bytes | lines of writes
 */
#include "cluster/partition/report/halted.h"

#include <string.h>

#include "base/mem.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/node_list.h"
#include "cluster/partition/timeouts.h"
#include "disk/crash_log.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The size limit of one replica's list of writes. An entry may hold a hundred thousand writes. */
#define WRITES_BYTES_MAX ((size_t)16 << 10)
#define WRITES_CUT "... and more, which the node logs when it recovers the partition\n"

struct visit {
    struct partition_host *host;
    enum peer_service service;
    uint32_t group;
    struct wire_writer *reply;
};

static void
put_writes(struct replica *replica, struct wire_writer *reply)
{
    struct wire_writer lines = {0};
    fatal_list_writes(replica, &lines);
    if (lines.count > WRITES_BYTES_MAX) {
        lines.count = WRITES_BYTES_MAX;
        while (lines.count > 0 && lines.data[lines.count - 1] != '\n')
            lines.count--;
        wire_put_raw(&lines, WRITES_CUT, strlen(WRITES_CUT));
    }
    txn_put_list(reply, lines.data, lines.count);
    wire_writer_deinit(&lines);
}

static void
visit_replica(const struct visit *visit, struct replica *replica)
{
    struct fatal_halt halt;
    if (!fatal_is_halted(replica, &halt) ||
        (visit->group != HALTED_ALL && visit->group != halt.group))
        return;
    wire_put_u32(visit->reply, halt.group);
    wire_put_u64(visit->reply, halt.index);
    wire_put_u32(visit->reply, halt.death_count);
    wire_put_u32(visit->reply, halt.retry_in_s);
    wire_put_u8(visit->reply, (uint8_t)strlen(halt.cause));
    wire_put_raw(visit->reply, halt.cause, strlen(halt.cause));
    if (visit->service == PEER_HALTED_WRITES)
        put_writes(replica, visit->reply);
    else
        wire_put_u32(visit->reply, 0);
    if (visit->service == PEER_HALTED_RETRY)
        fatal_retry(replica);
}

static int64_t
visit_shard(void *arg)
{
    const struct visit *visit = arg;
    struct partition_shard *shard = partition_host_shard(visit->host);
    struct replica *root = shard->index == 0 && !shard->stopping ? visit->host->options.root : NULL;
    for (uint32_t i = 0; root && i < replica_group_count(root); i++)
        visit_replica(visit, replica_group(root, i));
    list_for_each (link, &shard->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (!part_replica->is_home && part_replica->replica)
            visit_replica(visit, part_replica->replica);
    }
    return 0;
}

static void
visit_node(struct visit *visit)
{
    struct crash_log *log = visit->host->options.replica.crash_log;
    if (log && atomic_load(crash_log_halted(log)) > 0)
        partition_on_all(visit_shard, visit);
}

int
halted_serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    struct visit visit = {arg, request->service, wire_get_u32(&in), reply};
    if (!wire_done(&in))
        return -SKEIN_EPROTO;
    visit_node(&visit);
    return 0;
}

/* Appends the replicas in @reply to @out, and stops at the first malformed record. */
static void
take_reply(struct bytes reply, uint32_t node, struct halted_replicas *out)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    while (wire_left(&in) > 0) {
        struct halted_replica one = {.node = node, .halt.group = wire_get_u32(&in)};
        one.halt.index = wire_get_u64(&in);
        one.halt.death_count = wire_get_u32(&in);
        one.halt.retry_in_s = wire_get_u32(&in);
        size_t cause_bytes = wire_get_u8(&in);
        const uint8_t *cause = wire_get_raw(&in, cause_bytes);
        struct bytes writes = txn_get_list(&in);
        if (in.failed)
            return;
        skein_assert(cause_bytes < sizeof one.halt.cause);
        memcpy(one.halt.cause, cause, cause_bytes);
        txn_append(&one.writes, writes);
        mem_grow(&out->list, &out->capacity, out->count, sizeof one);
        out->list[out->count++] = one;
    }
}

void
halted_of_node(struct partition_shard *shard, struct halted_replicas *out)
{
    struct wire_writer reply = {0};
    *out = (struct halted_replicas){0};
    visit_node(&(struct visit){shard->host, PEER_HALTED, HALTED_ALL, &reply});
    take_reply(txn_view(&reply), shard->node, out);
    wire_writer_deinit(&reply);
}

static struct peer_replies
ask_nodes(struct partition_shard *shard, const struct node_list *nodes, enum peer_service service,
          uint32_t group)
{
    uint8_t body[4];
    wire_store(body, group, sizeof body);
    const struct peer_call call = {service, bytes_borrow(body, sizeof body),
                                   timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT)};
    return peer_call_all(partition_peer_node(shard), nodes->numbers, nodes->count, &call);
}

/*
 * Orders the nodes in @halted to apply their fatal entry again. Their replies are ignored, because
 * a node may be busy with the entry or crash half a second later. For the same reason, this node
 * retries last, when it no longer has to wait for other nodes before it answers the caller.
 */
static void
order_retries(struct partition_shard *shard, const struct halted_replicas *halted, uint32_t group)
{
    struct node_list others = {0};
    struct wire_writer unused = {0};
    bool includes_self = false;
    for (size_t i = 0; i < halted->count; i++) {
        if (halted->list[i].node == shard->node)
            includes_self = true;
        else
            node_list_add(&others, halted->list[i].node);
    }
    struct peer_replies replies = ask_nodes(shard, &others, PEER_HALTED_RETRY, group);
    peer_replies_deinit(&replies);
    if (includes_self)
        visit_node(&(struct visit){shard->host, PEER_HALTED_RETRY, group, &unused});
    wire_writer_deinit(&unused);
}

void
halted_of_cluster(struct partition_shard *shard, enum peer_service service, uint32_t group,
                  uint32_t node, struct halted_replicas *out)
{
    struct node_list nodes = {0};
    bool retries = service == PEER_HALTED_RETRY;
    if (node)
        node_list_add(&nodes, node);
    else
        node_list_add_cluster(&nodes, shard->host->options.root, shard->map,
                              PARTITION_NODE_NO_DATA);
    struct peer_replies replies = ask_nodes(shard, &nodes, retries ? PEER_HALTED : service, group);
    *out = (struct halted_replicas){0};
    for (uint32_t i = 0; i < replies.count; i++)
        if (replies.list[i].status == 0)
            take_reply(replies.list[i].body, replies.list[i].node, out);
    peer_replies_deinit(&replies);
    if (retries)
        order_retries(shard, out, group);
}

void
halted_replicas_deinit(struct halted_replicas *replicas)
{
    for (size_t i = 0; i < replicas->count; i++)
        wire_writer_deinit(&replicas->list[i].writes);
    mem_free(replicas->list);
}
