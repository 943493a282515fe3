/* SPDX-License-Identifier: Apache-2.0 */
/* Clients that are idle or have stopped reading, and a client that must be served beside them. */
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/proto/watch.pb-c.h"
#include "etcd/sim/client.h"

/* The values fit under NEIGHBOURS_LIMIT_BYTES once, but not twice. */
#define VALUE_COUNT 44
#define VALUE_BYTES 60000
/* This is more than a node can afford under that limit. */
#define IDLE_COUNT_MAX 600
#define STALLED_COUNT_MAX 4

static struct skein_rpc_call *
open_watch(struct clients *clients, uint32_t node, int64_t last_key, uint64_t deadline_ns)
{
    static const struct skein_rpc_method method = {.path = "/etcdserverpb.Watch/Watch",
                                                   .codec = &client_codec,
                                                   .response_type =
                                                       &etcdserverpb__watch_response__descriptor,
                                                   .client_streams = true,
                                                   .server_streams = true};
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest body = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct skein_rpc_call *call = skein_rpc_open(clients->channels[node], &method, deadline_ns);
    client_keys(0, last_key, &body.key, &body.range_end);
    body.prev_kv = true;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &body;
    (void)!skein_rpc_send(call, &request); /* the node may refuse it */
    return call;
}

static uint32_t
draw_node(const struct clients *clients)
{
    return (uint32_t)client_draw(0, clients->node_count - 1);
}

void
neighbours_run_stalled(void *arg)
{
    struct clients *clients = arg;
    while (!skein_sim_calm(clients->sim)) {
        uint64_t until_ns = skein_deadline_in((uint64_t)client_draw(1, 6) * SECOND_NS);
        struct skein_rpc_call *call =
            open_watch(clients, draw_node(clients), MODEL_KEY_COUNT - 1, until_ns);
        (void)skein_sleep(until_ns);
        skein_rpc_close(call);
    }
}

static void
put(struct clients *clients, uint8_t number)
{
    static uint8_t value[VALUE_BYTES];
    uint8_t key[] = {'n', number};
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){sizeof(key), key};
    request.value = (ProtobufCBinaryData){sizeof(value), value};
    client_demand(clients, draw_node(clients), "/etcdserverpb.KV/Put", &request, NULL);
}

/* Deletes all keys with their history, and writes new ones. */
static void
replace_all(struct clients *clients)
{
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct skein_rpc_call *call;
    void *response;
    client_keys(0, MODEL_KEY_COUNT - 1, &deletion.key, &deletion.range_end);
    const Etcdserverpb__DeleteRangeResponse *deleted =
        client_demand(clients, 0, "/etcdserverpb.KV/DeleteRange", &deletion, &call);
    compaction.revision = deleted->header->revision;
    compaction.physical = true;
    skein_rpc_close(call);
    /* An earlier request may have compacted this revision already. */
    for (int status = SKEIN_RPC_UNAVAILABLE; status == SKEIN_RPC_UNAVAILABLE; client_pause(200)) {
        call = skein_rpc_open(clients->channels[0], client_method("/etcdserverpb.KV/Compact"),
                              SKEIN_NEVER);
        (void)!skein_rpc_request(call, &compaction, &response);
        status = skein_rpc_status(call);
        skein_rpc_close(call);
    }
    /* The nodes need time to tell each other of the free memory. */
    (void)skein_sleep(skein_deadline_in(SECOND_NS * clients->stretch));
    for (uint8_t number = 0; number < VALUE_COUNT; number++) {
        put(clients, number);
        client_pause(150);
    }
}

static struct skein_rpc_call *
open_list(struct clients *clients, uint32_t node)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct skein_rpc_call *call = skein_rpc_open(
        clients->channels[node], client_method("/etcdserverpb.KV/Range"), SKEIN_NEVER);
    client_keys(0, MODEL_KEY_COUNT - 1, &request.key, &request.range_end);
    (void)!skein_rpc_send(call, &request);
    return call;
}

void
neighbours_judge(struct clients *clients)
{
    const Etcdserverpb__LeaseKeepAliveRequest renewal =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct skein_rpc_call *calls[2 * STALLED_COUNT_MAX + IDLE_COUNT_MAX];
    size_t count = 0;
    uint32_t crowded = draw_node(clients);
    replace_all(clients);
    for (int64_t i = client_draw(1, STALLED_COUNT_MAX); i > 0; i--) {
        calls[count++] = open_list(clients, draw_node(clients));
        if (client_one_in(2))
            calls[count++] =
                open_watch(clients, draw_node(clients), MODEL_KEY_COUNT - 1, SKEIN_NEVER);
    }
    for (int64_t i = client_draw(0, IDLE_COUNT_MAX); i > 0; i--)
        calls[count++] = open_watch(clients, crowded, 0, SKEIN_NEVER);
    (void)skein_sleep(skein_deadline_in(SECOND_NS * clients->stretch));
    replace_all(clients);
    client_demand(clients, crowded, "/etcdserverpb.Lease/LeaseKeepAlive", &renewal, NULL);
    while (count > 0)
        skein_rpc_close(calls[--count]);
}
