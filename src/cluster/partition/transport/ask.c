/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a node's services, and the calls that reach them. */
#include "cluster/partition/transport/ask.h"

#include "cluster/partition/internal.h"

/* ---- answering ---- */

/* These services belong to higher layers, which not every node has. */
static int
serve_history(const struct ask_request *request, struct wire_writer *reply)
{
    const struct partition_options *options = &request->host->options;
    if (!options->serve_history)
        return -SKEIN_EPROTO;
    return options->serve_history(options->history_arg, request->body, reply);
}

static int
serve_rules(const struct ask_request *request, struct wire_writer *reply)
{
    const struct partition_options *options = &request->host->options;
    if (!options->serve_root)
        return -SKEIN_EPROTO;
    return options->serve_root(options->root_arg, 0, request->body, reply, skein_now_ns());
}

static int
serve_versions(const struct ask_request *request, struct wire_writer *reply)
{
    const struct partition_options *options = &request->host->options;
    if (!options->hooks->serve_versions)
        return -SKEIN_EPROTO;
    return options->hooks->serve_versions(options->owner, request->body, reply);
}

static ask_handler *const services[UINT8_MAX + 1] = {
    [ASK_REPLICAS] = local_report_serve,   [ASK_DIGEST] = verify_serve,
    [ASK_PRESENCE] = local_presence_serve, [ASK_ROOM] = measure_serve,
    [ASK_HALTED] = halted_serve,           [ASK_HALTED_WRITES] = halted_serve,
    [ASK_HALTED_RETRY] = halted_serve,     [ASK_HISTORY] = serve_history,
    [ASK_VERSIONS] = serve_versions,       [ASK_RULES] = serve_rules,
};

int
ask_serve(struct partition_host *host, struct bytes command, struct wire_writer *reply)
{
    if (command.count == 0 || !services[command.data[0]])
        return -SKEIN_EPROTO;
    const struct ask_request request = {host, command.data[0],
                                        bytes_borrow(command.data + 1, command.count - 1)};
    return services[request.service](&request, reply);
}

/* ---- asking ---- */

static void
call_nodes(struct partition_shard *shard, enum ask_service service, struct bytes body,
           struct ask_replies replies, uint64_t deadline_ns)
{
    struct partition_call *calls = mem_alloc(replies.count * sizeof *calls);
    struct wire_writer command = {0};
    wire_put_u8(&command, (uint8_t)service);
    if (body.count > 0)
        wire_put_raw(&command, body.data, body.count);
    /* As a read, a call is repeated until the node's connection is up. */
    for (uint32_t i = 0; i < replies.count; i++)
        calls[i] = (struct partition_call){
            PARTITION_SERVE,
            PARTITION_ASK,
            replies.list[i].node,
            {.kind = REPLICA_READ, .command = bytes_borrow(command.data, command.count)}};
    partition_call_all(shard, calls, replies.count, deadline_ns);
    for (uint32_t i = 0; i < replies.count; i++) {
        replies.list[i].status = calls[i].call.status;
        replies.list[i].body = calls[i].call.reply;
    }
    wire_writer_deinit(&command);
    mem_free(calls);
}

struct ask_replies
ask_all(struct partition_shard *shard, const struct node_list *nodes, enum ask_service service,
        struct bytes body, uint64_t deadline_ns)
{
    struct ask_replies replies = {.count = nodes->count};
    if (replies.count == 0)
        return replies;
    replies.list = mem_alloc(replies.count * sizeof *replies.list);
    for (uint32_t i = 0; i < replies.count; i++)
        replies.list[i].node = node_list_at(nodes, i);
    call_nodes(shard, service, body, replies, deadline_ns);
    return replies;
}

const struct ask_reply *
ask_replies_find(const struct ask_replies *replies, uint32_t node)
{
    for (uint32_t i = 0; i < replies->count; i++)
        if (replies->list[i].node == node)
            return &replies->list[i];
    return NULL;
}

void
ask_replies_deinit(struct ask_replies *replies)
{
    for (uint32_t i = 0; i < replies->count; i++)
        bytes_unref(&replies->list[i].body);
    mem_free(replies->list);
    *replies = (struct ask_replies){0};
}

struct ask_reply
ask_one(struct partition_shard *shard, uint32_t node, enum ask_service service, struct bytes body,
        uint64_t deadline_ns)
{
    struct ask_reply reply = {.node = node};
    call_nodes(shard, service, body, (struct ask_replies){&reply, 1}, deadline_ns);
    return reply;
}
