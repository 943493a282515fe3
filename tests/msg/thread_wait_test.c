/* SPDX-License-Identifier: Apache-2.0 */
/* Threads wait for sockets as they do for descriptors: several at once, until a signal comes, and
 * never for a peer other than the one that they address. */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#include "skein/msg_thread.h"
#include "skein/unstable/msg_thread.h"
#include "tests/support/net_fixture.h"

#define WAIT_MS 60000
#define WAIT_NS (WAIT_MS * UINT64_C(1000000))

static char filler[64 << 10];
static atomic_uint signal_count;

static struct skein_msgt *
open_with(enum skein_msg_pattern pattern, struct skein_msg_options options)
{
    struct skein_msgt *socket;
    assert_int_equal(skein_msgt_open(&socket, pattern, &options, NULL), 0);
    return socket;
}

static struct skein_msgt *
open_socket(enum skein_msg_pattern pattern)
{
    return open_with(pattern, (struct skein_msg_options){.linger_ns = WAIT_NS});
}

static void
discard(struct skein_msgt *socket)
{
    skein_msgt_shutdown(socket, 0, NULL);
    skein_msgt_close(socket);
}

/* **Returns** the client's endpoint. */
static int
link_sockets(struct skein_msgt *server, struct skein_msgt *client)
{
    char url[SKEIN_MSG_URL_BYTES];
    int endpoint = skein_msgt_listen(server, "tcp://127.0.0.1:0", NULL, NULL);
    assert_int_equal(skein_msgt_endpoint_url(server, endpoint, url), 0);
    endpoint = skein_msgt_connect(client, url, NULL, NULL);
    assert_true(endpoint >= 0);
    return endpoint;
}

static void
send_text(struct skein_msgt *socket, const char *text)
{
    struct skein_msg message = skein_msg_of(text, strlen(text));
    assert_int_equal(skein_msgt_send(socket, &message, WAIT_MS), 0);
}

/* **Returns** the sender. */
static uint64_t
expect_text(struct skein_msgt *socket, const char *text, int timeout_ms)
{
    struct skein_msg *message;
    assert_int_equal(skein_msgt_recv(socket, &message, timeout_ms), 0);
    assert_int_equal(message->body.count, strlen(text));
    assert_memory_equal(message->body.data, text, strlen(text));
    uint64_t peer = message->peer;
    skein_msgt_release(message);
    return peer;
}

static struct skein_msg_stats
stats_of(struct skein_msgt *socket)
{
    struct skein_msg_stats stats;
    assert_int_equal(skein_msgt_stats_read(socket, &stats), 0);
    return stats;
}

static void
await_received(struct skein_msgt *socket, uint64_t count)
{
    for (;; usleep(1000)) {
        struct skein_msg_traffic traffic = stats_of(socket).traffic;
        if (traffic.received_count + traffic.drop_counts[SKEIN_MSG_DROP_REPLACED] >= count)
            return;
    }
}

static bool
readable(int fd, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, timeout_ms) == 1;
}

static void
descriptors_follow_the_queues(void **state)
{
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *push = open_socket(SKEIN_MSG_PUSH);
    assert_int_equal(skein_msgt_fd(pull, POLLIN | POLLOUT), -SKEIN_EINVALID);
    int in = skein_msgt_fd(pull, POLLIN), out = skein_msgt_fd(push, POLLOUT);
    assert_false(readable(in, 0));
    assert_false(readable(skein_msgt_fd(pull, POLLOUT), 0));
    struct skein_msg message = skein_msg_of(filler, sizeof(filler)), *received;
    unsigned count = 0;
    for (; readable(out, 0); count++)
        assert_int_equal(skein_msgt_send(push, &message, 0), 0);
    assert_in_range(count, 4, 10);
    link_sockets(pull, push);
    assert_true(readable(out, WAIT_MS));
    for (; count > 0; count--) {
        assert_true(readable(in, WAIT_MS));
        assert_int_equal(skein_msgt_recv(pull, &received, 0), 0);
        skein_msgt_release(received);
    }
    assert_false(readable(in, 0));
    assert_int_equal(skein_msgt_shutdown(pull, 0, NULL), 0);
    assert_true(readable(in, 0));
    discard(push);
    discard(pull);
}

static void *
shut_down(void *socket)
{
    skein_msgt_shutdown(socket, 0, NULL);
    return NULL;
}

static void
one_call_waits_for_sockets_and_descriptors(void **state)
{
    struct skein_msgt *a = open_socket(SKEIN_MSG_PAIR), *b = open_socket(SKEIN_MSG_PAIR);
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    link_sockets(a, b);
    struct skein_msgt_poll_item items[] = {
        {a, 0, POLLIN}, {NULL, ends[0], POLLIN}, {b, 0, POLLIN}, {b, 0, POLLIN | POLLOUT}};
    assert_int_equal(skein_msgt_poll(items, 3, 5), 0);
    send_text(a, "to b");
    assert_int_equal(skein_msgt_poll(items, 3, WAIT_MS), 1);
    assert_int_equal(items[2].revents, POLLIN);
    assert_int_equal(write(ends[1], "x", 1), 1);
    assert_int_equal(skein_msgt_poll(items, 4, WAIT_MS), 3);
    assert_int_equal(items[1].revents, POLLIN);
    assert_int_equal(items[3].revents, POLLIN | POLLOUT);
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, shut_down, a), 0);
    assert_int_equal(skein_msgt_poll(items, 1, WAIT_MS), 1);
    assert_int_equal(items[0].revents, POLLIN | POLLHUP);
    pthread_join(thread, NULL);
    assert_int_equal(skein_msgt_poll(items, 1, -1), 1);
    close(ends[0]);
    close(ends[1]);
    discard(a);
    discard(b);
}

static void
on_signal(int number)
{
    signal_count++;
}

/* Signals repeat, so that one of them finds the call waiting. */
static void
signal_every(suseconds_t us, int flags)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = flags};
    assert_int_equal(sigaction(SIGALRM, &action, NULL), 0);
    assert_int_equal(setitimer(ITIMER_REAL, &(struct itimerval){{0, us}, {0, us}}, NULL), 0);
}

static void
a_signal_interrupts_every_wait(void **state)
{
    struct skein_msgt *req =
        open_with(SKEIN_MSG_REQ, (struct skein_msg_options){.timeout_ns = SKEIN_NEVER});
    struct skein_msgt *sub = open_socket(SKEIN_MSG_SUB), *pub = open_socket(SKEIN_MSG_PUB);
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg message = skein_msg_of(filler, sizeof(filler)), *received;
    signal_every(2000, 0);
    for (int timeout_ms = -1; timeout_ms < WAIT_MS; timeout_ms += WAIT_MS) {
        int rc;
        while ((rc = skein_msgt_send(push, &message, timeout_ms)) == 0)
            continue;
        assert_int_equal(rc, -EINTR);
        assert_int_equal(skein_msgt_flush(push, timeout_ms), -EINTR);
        assert_int_equal(skein_msgt_recv(sub, &received, timeout_ms), -EINTR);
        assert_int_equal(skein_msgt_request(req, &message, &received, timeout_ms), -EINTR);
        assert_int_equal(skein_msgt_wait_peers(sub, 1, timeout_ms), -EINTR);
        assert_int_equal(skein_msgt_wait_subscribed(sub, timeout_ms), -EINTR);
        assert_int_equal(skein_msgt_wait_subscribers(pub, "t", 1, 1, timeout_ms), -EINTR);
        struct skein_msgt_poll_item item = {sub, 0, POLLIN};
        assert_int_equal(skein_msgt_poll(&item, 1, timeout_ms), -EINTR);
    }
    assert_int_equal(stats_of(req).request_count, 0);
    assert_int_equal(skein_msgt_close(push), -EINTR);

    /* A program that asks for restarts sees no EINTR, also in a wait with a timeout. */
    signal_every(2000, SA_RESTART);
    for (unsigned before = signal_count; signal_count < before + 5;)
        assert_int_equal(skein_msgt_recv(sub, &received, 20), -SKEIN_ETIMEDOUT);
    signal_every(0, SA_RESTART);
    discard(req);
    discard(sub);
    discard(pub);
}

static void
an_interrupted_proxy_keeps_its_job(void **state)
{
    struct skein_msgt *front = open_socket(SKEIN_MSG_PULL), *back = open_socket(SKEIN_MSG_PUSH);
    struct skein_msgt *client = open_socket(SKEIN_MSG_PUSH), *worker = open_socket(SKEIN_MSG_PULL);
    link_sockets(front, client);
    send_text(client, "job");
    await_received(front, 1);
    while (stats_of(front).traffic.recv_queue_bytes > 0) {
        signal_every(2000, 0);
        assert_int_equal(skein_msgt_proxy(front, back, NULL, -1), -EINTR);
        signal_every(0, SA_RESTART);
    }
    link_sockets(back, worker);
    while (stats_of(back).traffic.sent_count == 0)
        assert_int_equal(skein_msgt_proxy(front, back, NULL, 1), -SKEIN_ETIMEDOUT);
    expect_text(worker, "job", WAIT_MS);
    discard(client);
    discard(front);
    discard(back);
    discard(worker);
}

static void
an_interrupted_shutdown_goes_on_sending(void **state)
{
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msgt *alone = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg_close_report report;
    assert_true(skein_msgt_connect(push, "inproc://late", NULL, NULL) >= 0);
    send_text(push, "job");
    send_text(alone, "job");
    signal_every(2000, 0);
    assert_int_equal(skein_msgt_shutdown(push, -1, &report), -EINTR);
    assert_int_equal(skein_msgt_shutdown(alone, -1, &report), -EINTR);
    signal_every(0, SA_RESTART);
    assert_int_equal(skein_msgt_shutdown(alone, 0, &report), -SKEIN_ETIMEDOUT);
    assert_int_equal(report.unsent_count, 1);
    assert_true(skein_msgt_listen(pull, "inproc://late", NULL, NULL) >= 0);
    expect_text(pull, "job", WAIT_MS);
    assert_int_equal(skein_msgt_close(push), 0);
    discard(pull);
    discard(alone);
}

static void
a_request_outlasts_its_waits(void **state)
{
    struct skein_msgt *rep = open_socket(SKEIN_MSG_REP), *req = open_socket(SKEIN_MSG_REQ);
    struct skein_msgt_pending *pending;
    struct skein_msg message = skein_msg_of("?", 1), *request, *reply;
    assert_int_equal(skein_msgt_request_start(req, &message, &pending, WAIT_MS), 0);
    skein_msgt_request_end(pending);
    assert_int_equal(stats_of(req).request_count, 0);
    assert_int_equal(skein_msgt_request_start(req, &message, &pending, WAIT_MS), 0);
    assert_int_equal(skein_msgt_request_wait(pending, &reply, 1), -SKEIN_EAGAIN);
    int endpoint = link_sockets(rep, req);
    assert_int_equal(skein_msgt_recv(rep, &request, WAIT_MS), 0);
    assert_int_equal(skein_msgt_reply(rep, request, request, WAIT_MS), 0);
    assert_int_equal(skein_msgt_request_wait(pending, &reply, WAIT_MS), 0);
    assert_true(skein_bytes_equal(reply->body, message.body));
    skein_msgt_request_end(pending);
    assert_int_equal(skein_msgt_disconnect(rep, request->peer), 0);
    assert_int_equal(skein_msgt_disconnect(rep, request->peer), -SKEIN_ENOTFOUND);
    assert_int_equal(skein_msgt_endpoint_close(req, endpoint), 0);
    assert_int_equal(skein_msgt_endpoint_close(req, endpoint), -SKEIN_ENOTFOUND);
    skein_msgt_release(request);
    skein_msgt_release(reply);
    discard(req);
    discard(rep);
}

/* The socket takes the first request, and the others wait in front of it. */
static void
a_cancelled_request_is_not_sent(void **state)
{
    struct skein_msgt *rep = open_socket(SKEIN_MSG_REP);
    struct skein_msgt *req = open_with(
        SKEIN_MSG_REQ, (struct skein_msg_options){.request_count_max = 1, .timeout_ns = WAIT_NS});
    for (uint64_t tag = 1; tag <= 4; tag++) {
        struct skein_msg message = skein_msg_of(tag == 4 ? "y" : "n", 1);
        message.tag = tag;
        assert_int_equal(skein_msgt_send(req, &message, WAIT_MS), 0);
    }
    for (uint64_t tag = 3; tag >= 1; tag--) {
        assert_int_equal(skein_msgt_request_cancel(req, tag), 0);
        assert_int_equal(skein_msgt_request_cancel(req, tag), -SKEIN_ENOTFOUND);
    }
    assert_int_equal(skein_msgt_request_cancel(rep, 4), -EOPNOTSUPP);
    link_sockets(rep, req);
    expect_text(rep, "y", WAIT_MS);
    discard(req);
    discard(rep);
}

static void
a_stuck_client_delays_no_other(void **state)
{
    struct skein_msgt *router =
        open_with(SKEIN_MSG_ROUTER, (struct skein_msg_options){.overflow = SKEIN_MSG_OVERFLOW_BLOCK,
                                                               .heartbeat_ns = SKEIN_NEVER});
    struct skein_msgt *stuck =
        open_with(SKEIN_MSG_DEALER, (struct skein_msg_options){.heartbeat_ns = SKEIN_NEVER});
    struct skein_msgt *healthy = open_socket(SKEIN_MSG_DEALER);
    struct skein_msg update = skein_msg_of(filler, sizeof(filler)), *received;
    struct skein_msg news = skein_msg_of("news", 4);
    link_sockets(router, stuck);
    link_sockets(router, healthy);
    send_text(stuck, "hi");
    update.peer = expect_text(router, "hi", WAIT_MS);
    send_text(healthy, "hi");
    news.peer = expect_text(router, "hi", WAIT_MS);
    unsigned count = 0;
    while (memcpy(filler, &count, sizeof(count)) && skein_msgt_send(router, &update, 200) == 0)
        count++;
    assert_int_equal(skein_msgt_send(router, &news, WAIT_MS), 0);
    expect_text(healthy, "news", WAIT_MS);
    for (unsigned i = 0; i < count; i++) {
        assert_int_equal(skein_msgt_recv(stuck, &received, WAIT_MS), 0);
        assert_memory_equal(received->body.data, &i, sizeof(i));
        skein_msgt_release(received);
    }
    assert_int_equal(skein_msgt_flush(router, WAIT_MS), 0);

    /* What waits for a stuck client is reported at the end. */
    while (skein_msgt_send(router, &update, 200) == 0)
        count++;
    struct skein_msg_close_report report;
    assert_int_equal(skein_msgt_shutdown(router, 0, &report), -SKEIN_ETIMEDOUT);
    assert_int_equal(report.stats.traffic.sent_count, count + 1);
    discard(router);
    discard(stuck);
    discard(healthy);
}

static void
reading_without_waiting_finds_all_that_arrived(void **state)
{
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg *none;
    link_sockets(pull, push);
    for (unsigned i = 0; i < 500; i++)
        send_text(push, "job");
    await_received(pull, 500);
    for (unsigned i = 0; i < 500; i++)
        expect_text(pull, "job", 0);
    assert_int_equal(skein_msgt_recv(pull, &none, 0), -SKEIN_ETIMEDOUT);
    discard(push);
    discard(pull);
}

static void
a_quiet_client_overtakes_a_backlog(void **state)
{
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *busy = open_socket(SKEIN_MSG_PUSH);
    struct skein_msgt *quiet = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg *message;
    link_sockets(pull, busy);
    for (unsigned i = 0; i < 3000; i++)
        send_text(busy, "bulk");
    await_received(pull, 3000);
    expect_text(pull, "bulk", WAIT_MS);
    link_sockets(pull, quiet);
    send_text(quiet, "quiet");
    await_received(pull, 3001);
    for (unsigned before = 0, bytes = 0; bytes != 5; before++) {
        assert_in_range(before, 0, 50);
        assert_int_equal(skein_msgt_recv(pull, &message, WAIT_MS), 0);
        bytes = (unsigned)message->body.count;
        skein_msgt_release(message);
    }
    discard(busy);
    discard(quiet);
    discard(pull);
}

static void
conflation_gives_the_latest_at_every_read(void **state)
{
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msgt *pull =
        open_with(SKEIN_MSG_PULL, (struct skein_msg_options){.latest_only = true});
    link_sockets(pull, push);
    for (uint64_t round = 1; round <= 3; round++) {
        for (unsigned i = 1; i < 100; i++)
            send_text(push, "stale");
        send_text(push, "latest");
        await_received(pull, 100 * round);
        assert_true(readable(skein_msgt_fd(pull, POLLIN), WAIT_MS));
        expect_text(pull, "latest", 0);
        assert_false(readable(skein_msgt_fd(pull, POLLIN), 0));
    }
    discard(push);
    discard(pull);
}

static void *
forward_until_closed(void *arg)
{
    struct skein_msgt **sockets = arg;
    return skein_msgt_proxy(sockets[0], sockets[1], NULL, -1) == -SKEIN_ECLOSED ? arg : NULL;
}

static void
a_proxy_takes_over_and_hands_back(void **state)
{
    struct skein_msgt *ends[] = {open_socket(SKEIN_MSG_ROUTER), open_socket(SKEIN_MSG_DEALER)};
    struct skein_msgt *rep = open_socket(SKEIN_MSG_REP);
    struct skein_msgt *client = open_with(
        SKEIN_MSG_DEALER, (struct skein_msg_options){.routing_id = "ada", .routing_id_bytes = 3});
    struct skein_msg *request;
    uint64_t peer;
    assert_int_equal(skein_msgt_proxy(ends[0], rep, NULL, -1), -SKEIN_EINVALID);
    assert_int_equal(skein_msgt_proxy(ends[0], ends[1], NULL, 1), -SKEIN_ETIMEDOUT);
    assert_int_equal(skein_msgt_wait_routing_id(ends[0], "ada", 3, &peer, 0), -SKEIN_ETIMEDOUT);
    link_sockets(ends[0], client);
    link_sockets(ends[1], rep);
    assert_int_equal(skein_msgt_wait_routing_id(ends[0], "ada", 3, &peer, WAIT_MS), 0);
    send_text(client, "before the proxy");
    await_received(ends[0], 1);
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, forward_until_closed, ends), 0);
    assert_int_equal(skein_msgt_recv(rep, &request, WAIT_MS), 0);
    assert_int_equal(skein_msgt_reply(rep, request, request, WAIT_MS), 0);
    skein_msgt_release(request);
    expect_text(client, "before the proxy", WAIT_MS);
    assert_int_equal(skein_msgt_proxy(ends[0], ends[1], NULL, -1), -SKEIN_EBUSY);
    skein_msgt_shutdown(ends[1], 0, NULL);
    void *result;
    pthread_join(thread, &result);
    assert_non_null(result);
    send_text(client, "after the proxy");
    assert_int_equal(expect_text(ends[0], "after the proxy", WAIT_MS), peer);
    discard(client);
    discard(rep);
    discard(ends[0]);
    discard(ends[1]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(descriptors_follow_the_queues),
        cmocka_unit_test(one_call_waits_for_sockets_and_descriptors),
        cmocka_unit_test(a_signal_interrupts_every_wait),
        cmocka_unit_test(an_interrupted_proxy_keeps_its_job),
        cmocka_unit_test(an_interrupted_shutdown_goes_on_sending),
        cmocka_unit_test(a_request_outlasts_its_waits),
        cmocka_unit_test(a_cancelled_request_is_not_sent),
        cmocka_unit_test(a_stuck_client_delays_no_other),
        cmocka_unit_test(a_quiet_client_overtakes_a_backlog),
        cmocka_unit_test(conflation_gives_the_latest_at_every_read),
        cmocka_unit_test(a_proxy_takes_over_and_hands_back),
        cmocka_unit_test(reading_without_waiting_finds_all_that_arrived)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
