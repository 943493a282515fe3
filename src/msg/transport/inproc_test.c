/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: inproc connects sockets on different shards, keeps the order, and copies no large body.
 * Peers that do not read hold up nothing else. */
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

/* ---- stalled peers and the calls between shards ---- */

#define CALL_COUNT_MAX 4
#define STALLED_COUNT (2 * CALL_COUNT_MAX)
#define BACKLOG_COUNT 40

static struct skein_msg_socket *stalled[STALLED_COUNT];

static int64_t
open_stalled(void *arg)
{
    const struct skein_msg_options options = {.peer_recv_bytes_max = LARGE_BYTES};
    for (size_t i = 0; i < STALLED_COUNT; i++) {
        stalled[i] = msg_test_dial(SKEIN_MSG_SUB, &options, URL, SKEIN_MSG_DIALECT_MSG);
        MUST_BE(skein_msg_subscribe(stalled[i], "", 0), 0);
    }
    return 0;
}

/* Half of the subscribers catch up, and the others go away with their backlog. */
static int64_t
end_stalled(void *arg)
{
    for (size_t i = 0; i < STALLED_COUNT; i++) {
        for (size_t n = 0; n < BACKLOG_COUNT && i % 2 == 0; n++) {
            struct skein_msg message = msg_test_recv(stalled[i]);
            MUST(message.body.count == LARGE_BYTES && message.body.data[0] == n);
            skein_msg_release(&message, 1);
        }
        msg_test_abort(stalled[i]);
    }
    return 0;
}

static int64_t
do_nothing(void *arg)
{
    return 0;
}

static int
stall_subscribers(void *arg)
{
    static uint8_t body[LARGE_BYTES];
    struct skein_msg_socket *publisher = msg_test_open(SKEIN_MSG_PUB, NULL);
    msg_test_listen(publisher, URL, NULL);
    MUST_BE(skein_call(1, open_stalled, NULL, msg_test_soon()), 0);
    MUST_BE(skein_msg_wait_subscribers(publisher, "t", 1, STALLED_COUNT, msg_test_soon()), 0);
    for (uint8_t n = 0; n < BACKLOG_COUNT; n++) {
        body[0] = n;
        MUST_BE(skein_msg_publish(publisher, "t", body, sizeof(body), msg_test_soon()), 0);
        MUST_BE(skein_call(1, do_nothing, NULL, msg_test_soon()), 0);
    }
    MUST(msg_test_stats(publisher).traffic.send_queue_bytes > 0);
    MUST_BE(skein_call(1, end_stalled, NULL, msg_test_soon()), 0);
    EVENTUALLY(msg_test_stats(publisher).peer_count == 0);
    msg_test_abort(publisher);
    return 0;
}

static void
stalled_peers_hold_up_no_calls(void **state)
{
    struct skein_runtime_options options = {.shard_count = 2, .call_count_max = CALL_COUNT_MAX};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    assert_int_equal(skein_runtime_run(&options, stall_subscribers, NULL, &result, why), 0);
    assert_int_equal(result, 0);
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
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    assert_int_equal(skein_runtime_run(&options, both_shards, NULL, &result, why), 0);
    assert_int_equal(result, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases),
                                       cmocka_unit_test(stalled_peers_hold_up_no_calls)};
    return cmocka_run_group_tests_name("msg inproc", tests, NULL, NULL);
}
