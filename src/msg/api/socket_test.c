/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a socket survives broken connections, accounts for every message, and always closes. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "skein/metrics.h"
#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define NATIVE SKEIN_MSG_DIALECT_MSG
#define OPTIONS(...) (&(struct skein_msg_options){__VA_ARGS__})

static void
remember_peer(void *arg, const struct skein_msg_peer_info *info)
{
    *(uint64_t *)arg = info->peer;
}

static void
disconnect(struct skein_msg_socket *socket)
{
    uint64_t peer = 0;
    skein_msg_peers_visit(socket, remember_peer, &peer);
    MUST_BE(skein_msg_disconnect(socket, peer), 0);
    MUST_BE(skein_msg_disconnect(socket, peer), -SKEIN_ENOTFOUND);
}

static int
bad_options(void *arg)
{
    const struct skein_msg_options cases[] = {
        {.message_bytes_max = (size_t)2 << 30},
        {.reconnect_ns_min = 2, .reconnect_ns_max = 1},
        {.heartbeat_ns = 1},
        {.heartbeat_ns = 2 * MS_NS, .heartbeat_timeout_ns = MS_NS},
        {.request_count_max = UINT32_MAX}};
    struct skein_msg_socket *socket = NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        char why[SKEIN_WHY_BYTES_MAX] = "";
        MUST_BE(skein_msg_open(&socket, SKEIN_MSG_REQ, &cases[i], why), -SKEIN_EINVALID);
        MUST(why[0]);
    }
    socket = msg_test_open(SKEIN_MSG_REQ, OPTIONS(.message_bytes_max = 3, .request_count_max = 1));
    MUST_BE(skein_msg_send(socket, "four", 4, SKEIN_MSG_NOW), -SKEIN_ETOOBIG);
    MUST_BE(skein_msg_send(socket, "one", 3, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_send(socket, "two", 3, SKEIN_MSG_NOW), -SKEIN_EAGAIN);
    struct skein_msg_close_report report;
    MUST_BE(skein_msg_close(socket, SKEIN_MSG_NOW, &report), -SKEIN_ETIMEDOUT);
    MUST_BE(report.unsent_count, 1);
    return 0;
}

static int
requests_end_without_a_server(void *arg)
{
    struct skein_msg_socket *req =
        msg_test_dial(SKEIN_MSG_REQ, OPTIONS(.timeout_ns = 5 * MS_NS), "inproc://late", NATIVE);
    struct skein_msg request = msg_test_text("anybody?"), reply;
    MUST_BE(skein_msg_request(req, &request, &reply, SKEIN_NEVER), -SKEIN_ETIMEDOUT);
    request.tag = 7;
    MUST_BE(skein_msg_send_batch(req, &request, 1, SKEIN_MSG_NOW), 1);
    reply = msg_test_recv(req);
    MUST(reply.status == -SKEIN_ETIMEDOUT && reply.tag == 7);
    MUST_BE(msg_test_stats(req).timeout_count, 2);
    EVENTUALLY(strstr(skein_msg_last_error(req), "inproc://late: no socket"));
    MUST(!strstr(skein_msg_last_error(req), "connected since"));

    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    request.deadline_ns = SKEIN_NEVER;
    MUST_BE(skein_msg_send_batch(req, &request, 1, SKEIN_MSG_NOW), 1);
    msg_test_listen(rep, "inproc://late", NULL);
    request = msg_test_recv(rep);
    MUST(strstr(skein_msg_last_error(req), "(it has connected since)"));
    disconnect(rep);
    MUST_BE(msg_test_recv(req).status, -ECONNRESET);
    MUST_BE(skein_msg_reply(rep, &request, &request, SKEIN_MSG_NOW), 0);
    MUST_BE(msg_test_drops(rep, SKEIN_MSG_DROP_DISCONNECTED), 1);
    MUST_BE(msg_test_stats(rep).traffic.received_count, 1); /* none of those that timed out */
    skein_msg_release(&request, 1);
    msg_test_close(req);
    msg_test_close(rep);
    return 0;
}

static int
resent_requests_run_once(void *arg)
{
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    struct skein_msg_socket *req = msg_test_dial(SKEIN_MSG_REQ, OPTIONS(.resend = true),
                                                 msg_test_listen(rep, TCP, NULL), NATIVE);
    /* The connection breaks after the reply was queued, before it, and before a reply to a copy. */
    for (unsigned round = 0; round < 3; round++) {
        msg_test_send(req, "pay");
        struct skein_msg request = msg_test_recv(rep), copy = request,
                         reply = msg_test_text("paid");
        copy.identity = round == 2 ? NULL : copy.identity;
        if (round == 0)
            MUST_BE(skein_msg_reply(rep, &copy, &reply, SKEIN_MSG_NOW), 0);
        disconnect(rep);
        EVENTUALLY(msg_test_drops(rep, SKEIN_MSG_DROP_DUPLICATE) == round + 1);
        if (round > 0)
            MUST_BE(skein_msg_reply(rep, &copy, &reply, SKEIN_MSG_NOW), 0);
        skein_msg_release(&request, 1);
        msg_test_expect_text(req, "paid");
        MUST_BE(msg_test_stats(rep).traffic.received_count, round + 1);
    }
    MUST_BE(msg_test_stats(req).resend_count, 3);
    MUST_BE(msg_test_stats(req).traffic.send_queue_bytes, 0);
    msg_test_close(req);
    msg_test_close(rep);
    return 0;
}

/* Sends until the receiver's and the kernel's buffers are full too. **Returns** how many. */
static uint64_t
fill(struct skein_msg_socket *push)
{
    static const char data[1000];
    uint64_t count = 0;
    MUST_BE(skein_msg_wait_peers(push, 1, msg_test_soon()), 0);
    while (skein_msg_send(push, data, sizeof(data), skein_deadline_in(20 * MS_NS)) == 0)
        count++;
    return count;
}

static int
broken_connections_are_settled(void *arg)
{
    const struct skein_msg_options small = {.peer_send_bytes_max = 65536,
                                            .peer_recv_bytes_max = 9000};
    for (unsigned push_listens = 0; push_listens < 2; push_listens++) {
        struct skein_msg_socket *first =
            msg_test_open(push_listens ? SKEIN_MSG_PUSH : SKEIN_MSG_PULL, &small);
        struct skein_msg_socket *second =
            msg_test_dial(push_listens ? SKEIN_MSG_PULL : SKEIN_MSG_PUSH, &small,
                          msg_test_listen(first, TCP, NULL), NATIVE);
        struct skein_msg_socket *push = push_listens ? first : second;
        struct skein_msg_socket *pull = push_listens ? second : first;
        uint64_t count = fill(push);
        MUST(msg_test_stats(pull).traffic.recv_queue_bytes < 9000 + 2000);
        disconnect(second);
        EVENTUALLY(msg_test_drops(push, SKEIN_MSG_DROP_LOST) > 0);
        struct skein_msg_stats stats = msg_test_stats(push);
        MUST(stats.traffic.sent_count == count && stats.unconfirmed_count == 0);
        /* The queue is dropped only if the sender itself has disconnected. */
        uint64_t dropped_count = stats.traffic.drop_counts[SKEIN_MSG_DROP_DISCONNECTED];
        MUST_BE(dropped_count == 0, push_listens);
        for (count -= dropped_count + stats.traffic.drop_counts[SKEIN_MSG_DROP_LOST];
             count-- > 0;) {
            struct skein_msg message = msg_test_recv(pull);
            skein_msg_release(&message, 1);
        }
        msg_test_close(push);
        struct skein_msg_close_report report;
        MUST_BE(skein_msg_close(pull, msg_test_soon(), &report), 0);
        MUST_BE(report.unread_count, 0);
    }
    return 0;
}

static void
send_until_closed(void *arg)
{
    static const char data[1000];
    int rc;
    do
        rc = skein_msg_send(arg, data, sizeof(data), SKEIN_NEVER);
    while (rc == 0);
    MUST_BE(rc, -SKEIN_ECLOSED);
}

static void
receive_until_closed(void *arg)
{
    struct skein_msg message;
    MUST_BE(skein_msg_recv(arg, &message, SKEIN_NEVER), -SKEIN_ECLOSED);
}

static int
close_returns_and_reports(void *arg)
{
    /* A heartbeat, or the notice that the receiver is busy, would confirm the one message that it
     * has read. Without them the report covers every message, however long this takes. */
    struct skein_msg_socket *stuck = msg_test_open(
        SKEIN_MSG_PAIR, OPTIONS(.peer_recv_bytes_max = 1, .heartbeat_ns = SKEIN_NEVER));
    const char *url = msg_test_listen(stuck, "inproc://stuck", NULL);
    struct skein_msg_socket *pair = msg_test_dial(
        SKEIN_MSG_PAIR,
        OPTIONS(.peer_send_bytes_max = 65536, .linger_ns = MS_NS, .heartbeat_ns = SKEIN_NEVER), url,
        NATIVE);
    fill(pair);
    struct skein_msg_socket *third = msg_test_dial(SKEIN_MSG_PAIR, NULL, url, NATIVE);
    EVENTUALLY(msg_test_stats(stuck).refused_count > 0);
    msg_test_close(third);
    struct skein_scope scope;
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "send", send_until_closed, pair, SKEIN_STACK_SMALL), 0);
    MUST_BE(skein_spawn(&scope, "receive", receive_until_closed, pair, SKEIN_STACK_SMALL), 0);
    skein_yield();
    struct skein_msg_close_report report;
    MUST_BE(skein_msg_close(pair, SKEIN_NEVER, &report), -SKEIN_ETIMEDOUT);
    skein_scope_join(&scope);
    MUST(report.unsent_count > 0);
    MUST_BE(report.stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED], report.unsent_count);
    MUST_BE(report.unsent_count + report.unconfirmed_count, report.stats.traffic.sent_count);
    msg_test_abort(stuck);
    return 0;
}

static int
repeated_connects_share_a_connection(void *arg)
{
    static const enum skein_msg_pattern dialers[] = {SKEIN_MSG_SUB, SKEIN_MSG_XSUB, SKEIN_MSG_PUB,
                                                     SKEIN_MSG_XPUB};
    const struct skein_msg_endpoint_options zmtp = {.dialect = SKEIN_MSG_DIALECT_ZMTP};
    for (size_t i = 0; i < BASE_COUNT_OF(dialers); i++) {
        struct skein_msg_socket *listener =
            msg_test_open(i < 2 ? SKEIN_MSG_PUB : SKEIN_MSG_SUB, NULL);
        struct skein_msg_socket *dialer = msg_test_open(dialers[i], NULL);
        const char *url = msg_test_listen(listener, TCP, NULL);
        MUST_BE(skein_msg_connect(dialer, url, NULL, NULL), 0);
        MUST_BE(skein_msg_connect(dialer, url, NULL, NULL), 0);
        MUST_BE(skein_msg_wait_peers(dialer, 1, msg_test_soon()), 0);
        MUST_BE(skein_msg_endpoint_close(dialer, 0), 0);
        MUST_BE(msg_test_stats(dialer).peer_count, 1);
        MUST_BE(skein_msg_connect(dialer, url, &zmtp, NULL), 1);
        MUST_BE(skein_msg_endpoint_close(dialer, 0), 0);
        MUST_BE(skein_msg_endpoint_close(dialer, 0), -SKEIN_ENOTFOUND);
        msg_test_abort(dialer);
        msg_test_abort(listener);
    }
    return 0;
}

static int
subscriptions_survive_a_reconnect(void *arg)
{
    struct skein_msg_socket *pub = msg_test_open(SKEIN_MSG_PUB, NULL);
    const char *url = msg_test_listen(pub, TCP, NULL);
    for (unsigned dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        struct skein_msg_socket *sub = msg_test_dial(SKEIN_MSG_SUB, NULL, url, dialect);
        MUST_BE(skein_msg_subscribe(sub, "t", 1), 0);
        for (unsigned round = 0; round < 2; round++) {
            MUST_BE(skein_msg_wait_subscribers(pub, "t", 1, 1, msg_test_soon()), 0);
            MUST_BE(skein_msg_publish(pub, "t", "x", 1, SKEIN_MSG_NOW), 0);
            struct skein_msg message = msg_test_recv(sub);
            MUST_BE(message.flags & SKEIN_MSG_RECONNECTED, round);
            skein_msg_release(&message, 1);
            if (round == 0)
                disconnect(pub);
        }
        msg_test_close(sub);
        EVENTUALLY(msg_test_stats(pub).peer_count + msg_test_stats(pub).handshake_count == 0);
    }
    msg_test_close(pub);
    return 0;
}

struct text {
    char data[1 << 17];
    size_t count;
};

static int
collect(void *owner, const char *data, size_t count)
{
    struct text *text = owner;
    MUST(text->count + count < sizeof(text->data));
    memcpy(text->data + text->count, data, count);
    text->count += count;
    text->data[text->count] = '\0';
    return 0;
}

static bool
metrics_contain(const char *line)
{
    static struct text text;
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    text.count = 0;
    MUST_BE(skein_metrics_gather(snapshot, msg_test_soon()), 0);
    MUST_BE(skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, collect, &text), 0);
    skein_snapshot_close(snapshot);
    return strstr(text.data, line) != NULL;
}

static void
check_peer(void *arg, const struct skein_msg_peer_info *info)
{
    MUST(info->extended && info->tcp_rtt_ns > 0 && info->latency.count == 1);
    MUST(info->traffic.sent_count == 1 && info->traffic.received_count == 1);
    ++*(unsigned *)arg;
}

static int
statistics_are_exported(void *arg)
{
    uint32_t series_count = skein_metrics_series(skein_shard_metrics());
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    struct skein_msg_socket *req = msg_test_dial(SKEIN_MSG_REQ, OPTIONS(.name = "orders"),
                                                 msg_test_listen(rep, TCP, NULL), NATIVE);
    msg_test_send(req, "x");
    msg_test_echo(rep);
    msg_test_expect_text(req, "x");
    unsigned peer_count = 0;
    skein_msg_peers_visit(req, check_peer, &peer_count);
    MUST_BE(peer_count, 1);
    MUST(metrics_contain("\nskein_msg_sent_total{socket=\"orders\"} 1\n"));
    MUST(metrics_contain("\nskein_msg_latency_seconds_count{socket=\"orders\"} 1\n"));
    MUST(metrics_contain("\nskein_msg_dropped_total{"));
    MUST(metrics_contain("\nskein_msg_peer_tcp_rtt_seconds{"));
    msg_test_close(req);
    msg_test_close(rep);
    MUST_BE(skein_metrics_series(skein_shard_metrics()), series_count);
    return 0;
}

#ifdef TCP_NOTSENT_LOWAT
/* How many of this process' TCP connections have that limit on unsent bytes in the kernel. */
static unsigned
connections_limited_to(int bytes)
{
    unsigned count = 0;
    for (int handle = 0; handle < 1024; handle++) {
        struct sockaddr_storage peer;
        int value = 0;
        count += getpeername(handle, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) == 0 &&
                 getsockopt(handle, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &value,
                            &(socklen_t){sizeof value}) == 0 &&
                 value == bytes;
    }
    return count;
}

static int
unsent_bytes_are_limited(void *arg)
{
    static const struct skein_socket_option own = {SKEIN_SOCKET_UNSENT_BYTES, 70000};
    const struct skein_net_options net = {.options = &own, .option_count = 1};
    const struct skein_msg_endpoint_options endpoints[] = {
        {.dialect = NATIVE}, {.dialect = NATIVE, .transport_options = &net}};
    /* Both ends have the default, and then both keep the user's own limit. */
    for (size_t i = 0; i < BASE_COUNT_OF(endpoints); i++) {
        struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
        struct skein_msg_socket *req = msg_test_open(SKEIN_MSG_REQ, NULL);
        MUST(skein_msg_connect(req, msg_test_listen(rep, TCP, &endpoints[i]), &endpoints[i],
                               NULL) >= 0);
        msg_test_send(req, "x");
        msg_test_echo(rep);
        msg_test_expect_text(req, "x");
        MUST_BE(connections_limited_to(i ? 70000 : 512 << 10), 2);
        msg_test_close(req);
        msg_test_close(rep);
    }
    return 0;
}
#endif

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(bad_options);
    net_test_run(requests_end_without_a_server);
    net_test_run(resent_requests_run_once);
    net_test_run(broken_connections_are_settled);
    net_test_run(close_returns_and_reports);
    net_test_run(repeated_connects_share_a_connection);
    net_test_run(subscriptions_survive_a_reconnect);
    net_test_run(statistics_are_exported);
#ifdef TCP_NOTSENT_LOWAT
    net_test_run(unsent_bytes_are_limited);
#endif
    assert_int_equal(net_test_descriptor_count(), before_count);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg socket", tests, NULL, NULL);
}
