/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: inproc connects sockets on different shards, keeps the order, and copies no large body. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "skein/runtime.h"
#include "tests/support/msg_fixture.h"

#define URL "inproc://shards"
#define SMALL_COUNT 20000
#define LARGE_BYTES 100000

struct server {
    unsigned shard;
    const void *large;
};

static int64_t
serve(void *arg)
{
    const struct server *server = arg;
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_REP, NULL);
    msg_test_listen(socket, URL, NULL);
    struct skein_msg request = msg_test_recv(socket);
    MUST(request.body.data == server->large);
    MUST_BE(skein_msg_reply(socket, &request, &request, msg_test_soon()), 0);
    skein_msg_release(&request, 1);
    for (unsigned i = 0; i < SMALL_COUNT; i++)
        msg_test_echo(socket);
    msg_test_close(socket);
    return 0;
}

static void
call_server(void *arg)
{
    MUST_BE(skein_call(((struct server *)arg)->shard, serve, arg, SKEIN_NEVER), 0);
}

static void
on_dropped(void *arg)
{
    *(bool *)arg = true;
}

static void
talk_to(unsigned shard)
{
    static uint8_t large[LARGE_BYTES];
    struct server server = {shard, large};
    struct skein_msg_socket *socket =
        msg_test_dial(SKEIN_MSG_REQ, NULL, URL, SKEIN_MSG_DIALECT_MSG);
    struct skein_scope scope;
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "server", call_server, &server, SKEIN_STACK_SMALL), 0);
    struct skein_msg request = {0}, reply;
    bool dropped = false;
    MUST_BE(skein_bytes_wrap(large, sizeof(large), on_dropped, &dropped, &request.body), 0);
    MUST_BE(skein_msg_request(socket, &request, &reply, msg_test_soon()), 0);
    MUST(reply.body.data == large && reply.body.count == sizeof(large));
    skein_msg_release(&request, 1);
    skein_msg_release(&reply, 1);
    EVENTUALLY(dropped);
    MUST_BE(skein_msg_listen(socket, URL, NULL, NULL), -EADDRINUSE);
    for (unsigned i = 0; i < SMALL_COUNT; i++)
        MUST_BE(skein_msg_send(socket, &i, sizeof(i), msg_test_soon()), 0);
    for (unsigned i = 0; i < SMALL_COUNT; i++) {
        reply = msg_test_recv(socket);
        MUST(skein_bytes_equal(reply.body, skein_bytes_static(&i, sizeof(i))));
        skein_msg_release(&reply, 1);
    }
    skein_scope_join(&scope);
    EVENTUALLY(msg_test_stats(socket).peer_count == 0);
    msg_test_close(socket);
}

static int
both_shards(void *arg)
{
    talk_to(0);
    talk_to(1);
    return 0;
}

static void
run_cases(void **state)
{
    struct skein_runtime_options options = {.shard_count = 2};
    char why[SKEIN_WHY_BYTES];
    int result = -1;
    assert_int_equal(skein_runtime_run(&options, both_shards, NULL, &result, why), 0);
    assert_int_equal(result, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg inproc", tests, NULL, NULL);
}
