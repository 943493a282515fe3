/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which nodes get a request of the server (kv/server/nodes/fanout.h). */
#include "kv/server/nodes/fanout.h"

#include <errno.h>

#include "cluster/partition/node_list.h"
#include "kv/server/server.h"

bool
kv_fanout_is_on(const struct kv_server *server)
{
    return server->options.redis_mode == KV_REDIS_STANDALONE && server->options.link;
}

uint32_t
kv_fanout_ask(struct kv_server *server, enum kv_fanout_kind kind, struct bytes request,
              kv_fanout_take_fn *take, void *arg)
{
    bool is_for_all_modes =
        kind == KV_FANOUT_RUNNING || kind == KV_FANOUT_CENSUS || kind == KV_FANOUT_EDITION;
    if (!server->options.link || server->stopping || !(is_for_all_modes || kv_fanout_is_on(server)))
        return 0;
    struct node_list nodes = {0};
    struct wire_writer body = {0};
    node_list_add_serving(&nodes, server->options.replica, server->partitions);
    wire_put_u8(&body, (uint8_t)kind);
    wire_put_raw(&body, request.data, request.count);
    /* Only requests about subscriptions give up early on a suspected node. There a false
     * suspicion merely makes a node count a subscriber late, but the other requests would fail. */
    const struct peer_call call = {PEER_PROGRAM,
                                   bytes_borrow(body.data, body.count),
                                   SKEIN_NEVER,
                                   take,
                                   arg,
                                   .patience = TIMEOUT_COMMIT,
                                   .is_hasty = kind == KV_FANOUT_SUBSCRIPTIONS ||
                                               kind == KV_FANOUT_REFRESH};
    struct peer_replies replies =
        peer_call_all(server->options.link->node, nodes.numbers, nodes.count, &call);
    uint32_t missing_node = 0;
    /* A node that is starting or stopping has no clients, and so nothing to add. */
    for (uint32_t i = 0; i < replies.count; i++)
        if (replies.list[i].status < 0 && replies.list[i].status != -ESHUTDOWN)
            missing_node = replies.list[i].node;
    peer_replies_deinit(&replies);
    wire_writer_deinit(&body);
    return missing_node;
}
