/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a service can be called over QUIC by key, and its handler learns the caller's key. */
#include <string.h>

#include "skein/rpc.h"
#include "tests/support/net_fixture.h"
#include "tests/support/quic_fixture.h"
#include "tests/support/rpc_calls.h"

static const struct skein_rpc_method who_method = {"/t.T/Who", &skein_rpc_bytes_codec};
static struct quic_node nodes[2];

static int
who(struct skein_rpc_call *call, void *request, void *arg)
{
    struct skein_identity identity;
    skein_http_identity(skein_rpc_exchange(call), &identity);
    return skein_rpc_send(call, &(struct skein_rpc_bytes){identity.key, sizeof(identity.key)});
}

static void
serve(void *http)
{
    skein_rpc_serve_quic(http, nodes[1].quic);
}

/* Calls node 1, expecting it to have @key. */
static int
call_as(struct check *check, const struct skein_public_key *key)
{
    const struct skein_quic_peer peer = {.key = key, .addrs = &nodes[1].addr, .addr_count = 1};
    struct skein_rpc_quic_target target = {skein_quic_pool_open(nodes[0].quic, NULL), &peer};
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel;
    void *response;
    options.http.connect = skein_rpc_connect_quic;
    options.http.arg = &target;
    skein_assert(skein_rpc_channel_open_why(&channel, "node", &options, NULL) == 0);
    struct skein_rpc_call *call = skein_rpc_open(channel, &who_method, quic_test_patient());
    int code = request_status(call, &(struct skein_rpc_bytes){"", 0}, &response);
    const struct skein_rpc_bytes *seen = response;
    if (code == SKEIN_RPC_OK)
        CHECK(check, seen->count == 32 && memcmp(seen->data, &nodes[0].key.public_key, 32) == 0);
    skein_rpc_close(call);
    skein_rpc_channel_close(channel);
    skein_quic_pool_close(target.pool);
    return code;
}

static int
by_key(void *check)
{
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *http;
    struct skein_scope scope;
    options.handler = skein_rpc_dispatch;
    options.arg = server;
    options.all_shards = false;
    skein_scope_init(&scope);
    for (size_t i = 0; i < 2; i++)
        quic_node_open(&nodes[i], (struct skein_quic_options){0});
    skein_assert(skein_rpc_server_add(server, &who_method, who, NULL) == 0);
    skein_assert(skein_http_server_start(&http, &options, NULL) == 0);
    skein_assert(skein_spawn(&scope, "serve", serve, http, SKEIN_STACK_SMALL) == 0);
    CHECK(check, call_as(check, &nodes[1].key.public_key) == SKEIN_RPC_OK);
    CHECK(check, call_as(check, &nodes[0].key.public_key) == SKEIN_RPC_UNAVAILABLE);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_http_server_stop(http, 0);
    skein_rpc_server_close(server);
    for (size_t i = 0; i < 2; i++)
        skein_quic_close(nodes[i].quic, 0);
    return 0;
}

static void
over_quic(void **state)
{
    net_test_run(by_key);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(over_quic)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
