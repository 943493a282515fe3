/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node refuses requests that it does not know, a request to all nodes reaches each once
 * even without a leader, and the services keep the first bytes that 0.10.0 sends. */
#include "tests/scenario/fixture/partitions.h"
#include "cluster/partition/node_list.h"

static struct partition_shard *
own_shard(void)
{
    return partitions_of(1)->shards[0];
}

/* **Returns** the length of node 2's reply, or the error. */
static int
send_raw(const char *command, size_t bytes)
{
    struct partition_call call = {PARTITION_SERVE,
                                  UINT32_MAX - 1,
                                  2,
                                  {.kind = REPLICA_READ, .command = bytes_borrow(command, bytes)}};
    int rc = call_one(own_shard(), &call, soon());
    if (rc == 0)
        rc = (int)call.call.reply.count;
    bytes_unref(&call.call.reply);
    return rc;
}
#define SEND(literal) send_raw(literal, sizeof(literal) - 1)

static int
echo(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    wire_put_raw(reply, request->body.data, request->body.count);
    return 0;
}

static void
serve_on(uint32_t node, enum peer_service service, peer_service_fn *handler)
{
    struct partition_shard *shard = partitions_of(node)->shards[0];
    peer_serve(partition_peer_node(shard), service, handler, NULL, &shard->serving);
}

static struct peer_replies
ask_all(const struct node_list *nodes, enum peer_service service, struct bytes body,
        uint64_t wait_ns)
{
    return peer_call_all(partition_peer_node(own_shard()), nodes->numbers, nodes->count,
                         &(struct peer_call){service, body, skein_deadline_in(wait_ns)});
}

PARTITION_SCENARIO(first_bytes, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    settle(ROOT_COUNT);
    /* Unknown services, and requests that are cut short. */
    for (const char *first = "\x02\xff\x01\x80\x90\x91\x92"; *first; first++)
        EXPECT_IS(send_raw(first, 1), -SKEIN_EPROTO);

    EXPECT(SEND("\x01\xff\xff\xff\xff") > 0);
    EXPECT_IS(SEND("\x80\x01\0\0\0\0\0\0\0\0\0\0\0\0\0"), 24);
    EXPECT_IS(SEND("\x81\x01"), 17);
    EXPECT(SEND("\x82") > 0);
    EXPECT_IS(SEND("\x90\xff\xff\xff\xff"), 0);
    EXPECT_IS(SEND("\x91\xff\xff\xff\xff"), 0);
    EXPECT_IS(SEND("\x92\xff\xff\xff\xff"), 0);
    serve_on(2, PEER_HISTORY, echo);
    EXPECT_IS(SEND("\xa0xyz"), 3);
    serve_on(2, PEER_VERSIONS, echo);
    EXPECT_IS(SEND("\xb3xy"), 2);
}

PARTITION_SCENARIO(all_nodes_without_a_leader, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct node_list nodes = {0};
    set_running(4, true);
    settle(4);
    set_running(2, false);
    set_running(3, false);
    sleep_ms(3000);
    node_list_add_cluster(&nodes, partitions_of(1)->options.root, own_shard()->map, 0);
    struct peer_replies replies = ask_all(&nodes, PEER_PRESENCE, bytes_borrow("", 1), SECOND_NS);
    EXPECT(replies.count == 4 && !peer_replies_find(&replies, 5));
    for (uint32_t number = 1; number <= 4; number++) {
        const struct peer_reply *reply = &replies.list[number - 1];
        EXPECT(reply == peer_replies_find(&replies, number));
        if (t.nodes[number].running)
            EXPECT(reply->status == 0 &&
                   wire_load(reply->body.data, 8) == partitions_of(number)->stops.process);
        else
            EXPECT(reply->status == -SKEIN_ETIMEDOUT && reply->body.count == 0);
    }
    peer_replies_deinit(&replies);
    set_running(2, true);
    set_running(3, true);
}

static uint32_t hung_count;

static int
hang(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    hung_count++;
    return skein_sleep(skein_deadline_in(20 * SECOND_NS));
}

static void
start_main(void *number)
{
    sleep_ms(200);
    set_running(*(uint32_t *)number, true);
}

/* Node 1 asks the others. @late can be dialled only after the request has reached @hung. */
static void
ask_hung_and_late(uint32_t hung, uint32_t late)
{
    struct node_list nodes = {0};
    struct skein_scope scope;
    settle(ROOT_COUNT);
    const struct peer_call call = {PEER_HISTORY, .deadline_ns = soon()};
    EXPECT_IS(peer_call(partition_peer_node(own_shard()), hung, &call).status, -ESHUTDOWN);
    hung_count = 0;
    serve_on(hung, PEER_HISTORY, hang);
    set_running(late, false);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "start", start_main, &late, SKEIN_STACK_LARGE) == 0);
    node_list_add(&nodes, 2);
    node_list_add(&nodes, 3);
    struct peer_replies replies = ask_all(&nodes, PEER_HISTORY, (struct bytes){0}, 10 * SECOND_NS);
    skein_scope_join(&scope);
    EXPECT_IS(peer_replies_find(&replies, hung)->status, -SKEIN_ETIMEDOUT);
    EXPECT(hung_count == 1);
    /* It has answered that it lacks the service. */
    EXPECT_IS(peer_replies_find(&replies, late)->status, -ESHUTDOWN);
    peer_replies_deinit(&replies);
}

PARTITION_SCENARIO(first_node_hangs, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    ask_hung_and_late(2, 3);
}

PARTITION_SCENARIO(last_node_hangs, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    ask_hung_and_late(3, 2);
}
