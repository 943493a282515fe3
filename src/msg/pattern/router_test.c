/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: peers take turns, a stuck one holds up nobody, and routing ids outlast connections. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define NAMED(text) \
    (&(struct skein_msg_options){.routing_id = (text), .routing_id_bytes = sizeof(text) - 1})

static const enum skein_msg_dialect named_dialects[] = {SKEIN_MSG_DIALECT_MSG,
                                                        SKEIN_MSG_DIALECT_ZMTP};

static int
send_to(struct skein_msg_socket *router, struct skein_bytes routing_id, const char *text)
{
    struct skein_msg message = msg_test_text(text);
    message.topic = routing_id;
    return skein_msg_send_batch(router, &message, 1, msg_test_soon());
}

static void
refuses_bad_options(void)
{
    static const char long_id[256] = "x";
    const struct skein_msg_options bad[] = {{.routing_id = long_id, .routing_id_bytes = 256},
                                            {.routing_id = "a"},
                                            {.routing_id_bytes = 1},
                                            {.routing_id = "\0a", .routing_id_bytes = 2},
                                            {.raw = true},
                                            {.verbose_subscriptions = true},
                                            {.latest_only = true}};
    struct skein_msg_socket *socket;
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        MUST_BE(skein_msg_open(&socket, SKEIN_MSG_REQ, &bad[i], NULL), -SKEIN_EINVALID);
    socket = msg_test_open(SKEIN_MSG_DEALER, NULL);
    struct skein_msg_endpoint_options endpoint = {.peer_routing_id = "a"};
    MUST_BE(skein_msg_connect(socket, "inproc://x", &endpoint, NULL), -SKEIN_EINVALID);
    MUST_BE(skein_msg_wait_routing_id(socket, "a", 1, NULL, SKEIN_MSG_NOW), -EOPNOTSUPP);
    msg_test_close(socket);
}

static void
names_outlast_connections(enum skein_msg_dialect dialect)
{
    struct skein_bytes id = skein_bytes_static("w\0007", 3);
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, NULL);
    const char *url = msg_test_listen(router, TCP, NULL);
    MUST_BE(send_to(router, id, "early"), -SKEIN_ENOTFOUND);
    MUST_BE(skein_msg_wait_routing_id(router, id.data, 3, NULL, SKEIN_MSG_NOW), -SKEIN_EAGAIN);
    struct skein_msg_socket *first = msg_test_dial(SKEIN_MSG_DEALER, NAMED("w\0007"), url, dialect);
    uint64_t peer;
    MUST_BE(skein_msg_wait_routing_id(router, id.data, 3, &peer, msg_test_soon()), 0);
    MUST_BE(send_to(router, id, "unasked"), 1);
    msg_test_expect_text(first, "unasked");
    msg_test_send(first, "job");
    struct skein_msg job = msg_test_recv(router);
    MUST(job.peer == peer && skein_bytes_equal(job.topic, id));

    struct skein_msg_socket *next = msg_test_dial(SKEIN_MSG_DEALER, NAMED("w\0007"), url, dialect);
    MUST_BE(skein_msg_wait_peers(router, 2, msg_test_soon()), 0);
    MUST_BE(send_to(router, id, "taken over"), 1);
    msg_test_expect_text(next, "taken over");
    msg_test_close(first);
    EVENTUALLY(msg_test_stats(router).peer_count == 1);
    MUST_BE(skein_msg_send_batch(router, &job, 1, SKEIN_MSG_NOW), -SKEIN_ENOTFOUND);
    MUST_BE(skein_msg_reply(router, &job, &job, SKEIN_MSG_NOW), 0);
    msg_test_expect_text(next, "job");

    struct skein_msg_socket *req = msg_test_dial(SKEIN_MSG_REQ, NAMED("asker"), url, dialect);
    msg_test_send(req, "question");
    struct skein_msg question = msg_test_recv(router);
    MUST(msg_test_is(question.topic, "asker"));
    skein_msg_release(&question, 1);
    msg_test_abort(req);
    msg_test_close(next);
    msg_test_close(router);
    MUST(skein_bytes_equal(job.topic, id)); /* it outlives the socket */
    skein_msg_release(&job, 1);
}

static void
a_dialer_names_its_peer(void)
{
    struct skein_msg_socket *dealer = msg_test_open(SKEIN_MSG_DEALER, NAMED("own"));
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, NULL);
    struct skein_msg_endpoint_options endpoint = {.peer_routing_id = "given"};
    MUST(skein_msg_connect(router, msg_test_listen(dealer, TCP, NULL), &endpoint, NULL) >= 0);
    MUST_BE(skein_msg_wait_routing_id(router, "given", 5, NULL, msg_test_soon()), 0);
    MUST_BE(send_to(router, skein_bytes_static("given", 5), "hello"), 1);
    msg_test_expect_text(dealer, "hello");
    msg_test_close(router);
    msg_test_close(dealer);
}

static bool
admit_all(void *arg, const char *name, const char *password)
{
    return true;
}

static void
another_user_cannot_take_a_name(void)
{
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, NULL), *dealers[2];
    struct skein_msg_endpoint_options server = {.zmtp = {SKEIN_MSG_ZMTP_PLAIN, .admit = admit_all}};
    const char *url = msg_test_listen(router, TCP, &server);
    for (size_t i = 0; i < 2; i++) {
        struct skein_msg_endpoint_options client = {
            .dialect = SKEIN_MSG_DIALECT_ZMTP,
            .zmtp = {SKEIN_MSG_ZMTP_PLAIN, .username = i ? "bob" : "ann", .password = "p"}};
        dealers[i] = msg_test_open(SKEIN_MSG_DEALER, NAMED("desk"));
        MUST(skein_msg_connect(dealers[i], url, &client, NULL) >= 0);
        msg_test_send(dealers[i], "hello");
        struct skein_msg hello = msg_test_recv(router);
        MUST(msg_test_is(hello.topic, i ? "" : "desk"));
        skein_msg_release(&hello, 1);
    }
    MUST_BE(send_to(router, skein_bytes_static("desk", 4), "private"), 1);
    msg_test_expect_text(dealers[0], "private");
    msg_test_close(dealers[0]);
    msg_test_close(dealers[1]);
    msg_test_close(router);
}

static void
peers_take_turns(enum skein_msg_dialect dialect)
{
    enum { BACKLOG = 3000 };
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    const char *url = msg_test_listen(pull, TCP, NULL);
    struct skein_msg_socket *busy = msg_test_dial(SKEIN_MSG_PUSH, NULL, url, dialect);
    struct skein_msg_socket *quiet = msg_test_dial(SKEIN_MSG_PUSH, NULL, url, dialect);
    for (unsigned i = 0; i < BACKLOG; i++)
        MUST_BE(skein_msg_send(busy, &i, sizeof(i), msg_test_soon()), 0);
    msg_test_close(busy); /* what it leaves behind still takes turns */
    msg_test_send(quiet, "quiet");
    EVENTUALLY(msg_test_stats(pull).traffic.received_count == BACKLOG + 1);
    struct skein_msg batch[100];
    for (unsigned taken = 0, next = 0; taken < BACKLOG + 1;) {
        int count = skein_msg_recv_batch(pull, batch, BASE_COUNT_OF(batch), SKEIN_MSG_NOW);
        MUST(count > 0);
        for (int i = 0; i < count; i++, taken++) {
            if (taken == 1)
                MUST(msg_test_is(batch[i].body, "quiet"));
            else
                MUST_BE(memcmp(batch[i].body.data, &next, sizeof(next)), 0);
            next += taken != 1;
        }
        skein_msg_release(batch, (size_t)count);
    }
    msg_test_close(quiet);
    msg_test_close(pull);
}

static void
a_reconnect_keeps_the_order(bool pull_listens)
{
    struct skein_msg_socket *listener =
        msg_test_open(pull_listens ? SKEIN_MSG_PULL : SKEIN_MSG_PUSH, NULL);
    struct skein_msg_socket *dialer =
        msg_test_dial(pull_listens ? SKEIN_MSG_PUSH : SKEIN_MSG_PULL, NULL,
                      msg_test_listen(listener, TCP, NULL), SKEIN_MSG_DIALECT_MSG);
    struct skein_msg_socket *pull = pull_listens ? listener : dialer;
    struct skein_msg_socket *push = pull_listens ? dialer : listener;
    msg_test_send(push, "0");
    msg_test_send(push, "1");
    msg_test_send(push, "2");
    struct skein_msg first = msg_test_recv(pull);
    EVENTUALLY(msg_test_stats(pull).traffic.received_count == 3);
    MUST_BE(skein_msg_disconnect(pull, first.peer), 0);
    skein_msg_release(&first, 1);
    EVENTUALLY(msg_test_stats(push).connect_count == 2 && msg_test_stats(push).peer_count == 1);
    msg_test_send(push, "3");
    EVENTUALLY(msg_test_stats(pull).traffic.received_count == 4);
    msg_test_expect_text(pull, "1");
    msg_test_expect_text(pull, "2");
    msg_test_expect_text(pull, "3");
    msg_test_close(push);
    msg_test_close(pull);
}

static void
a_stuck_client_blocks_nobody(enum skein_msg_overflow policy)
{
    static const char big[1 << 16];
    struct skein_msg_options options = {
        .overflow = policy, .peer_send_bytes_max = 1 << 18, .send_bytes_max = 1 << 22};
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, &options);
    const char *url = msg_test_listen(router, "inproc://stuck", NULL);
    struct skein_msg_socket *stuck = msg_test_dial(SKEIN_MSG_DEALER, NAMED("a"), url, 0);
    struct skein_msg_socket *healthy = msg_test_dial(SKEIN_MSG_DEALER, NAMED("b"), url, 0);
    MUST_BE(skein_msg_wait_peers(router, 2, msg_test_soon()), 0);
    struct skein_msg update = skein_msg_of(big, sizeof(big));
    update.topic = skein_bytes_static("a", 1);
    uint64_t queued_count = 0;
    for (unsigned i = 0; i < 400; i++) {
        int rc = skein_msg_send_batch(router, &update, 1, SKEIN_NEVER);
        MUST(rc == 1 || (rc == -ENOBUFS && policy != SKEIN_MSG_OVERFLOW_DROP_NEWEST));
        queued_count += rc == 1;
    }
    queued_count -= msg_test_drops(router, SKEIN_MSG_DROP_NEWEST);
    MUST(queued_count > 0 && queued_count < 200);
    MUST_BE(send_to(router, skein_bytes_static("b", 1), "news"), 1);
    msg_test_expect_text(healthy, "news");
    while (queued_count-- > 0) { /* whatever was accepted still arrives */
        update = msg_test_recv(stuck);
        skein_msg_release(&update, 1);
    }
    msg_test_close(router);
    msg_test_close(stuck);
    msg_test_close(healthy);
}

static void
worker_main(void *arg)
{
    for (struct skein_msg job; skein_msg_recv(arg, &job, SKEIN_NEVER) == 0;) {
        int rc = skein_msg_send_batch(arg, &job, 1, SKEIN_NEVER);
        skein_msg_release(&job, 1);
        if (rc < 0)
            return;
    }
}

/* The jobs exceed the worker's budget at the ROUTER, and the worker takes none while it waits to
 * send a result. */
static void
a_worker_with_a_long_queue_can_answer(enum skein_msg_dialect dialect)
{
    enum { COUNT = 600 };
    static const char big[1 << 15];
    struct skein_msg_options small = {.peer_send_bytes_max = 8192, .peer_recv_bytes_max = 8192};
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, &small);
    const char *url = msg_test_listen(router, "ipc://*", NULL);
    struct skein_msg_socket *worker = msg_test_dial(SKEIN_MSG_DEALER, &small, url, dialect);
    msg_test_send(worker, "ready");
    struct skein_msg job = skein_msg_of(big, sizeof(big)), result = msg_test_recv(router);
    job.peer = result.peer;
    skein_msg_release(&result, 1);
    for (unsigned i = 0; i < COUNT; i++)
        MUST_BE(skein_msg_send_batch(router, &job, 1, msg_test_soon()), 1);
    struct skein_scope scope;
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "worker", worker_main, worker, SKEIN_STACK_LARGE), 0);
    for (unsigned i = 0; i < COUNT; i++) {
        result = msg_test_recv(router);
        skein_msg_release(&result, 1);
    }
    msg_test_close(worker);
    skein_scope_join(&scope);
    msg_test_close(router);
}

static int
all_cases(void *arg)
{
    refuses_bad_options();
    for (size_t i = 0; i < BASE_COUNT_OF(named_dialects); i++) {
        names_outlast_connections(named_dialects[i]);
        a_worker_with_a_long_queue_can_answer(named_dialects[i]);
    }
    a_dialer_names_its_peer();
    another_user_cannot_take_a_name();
    for (unsigned dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++)
        peers_take_turns(dialect);
    a_reconnect_keeps_the_order(true);
    a_reconnect_keeps_the_order(false);
    a_stuck_client_blocks_nobody(SKEIN_MSG_OVERFLOW_DROP_OLDEST);
    a_stuck_client_blocks_nobody(SKEIN_MSG_OVERFLOW_DROP_NEWEST);
    return 0;
}

static void
run_cases(void **state)
{
    net_test_run(all_cases);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg router", tests, NULL, NULL);
}
