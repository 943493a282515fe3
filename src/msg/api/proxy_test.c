/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: requests, publications and jobs pass a proxy unchanged between any two dialects; an XPUB
 * reports its subscriptions; and a subscriber can keep only the latest values. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define ZMTP SKEIN_MSG_DIALECT_ZMTP

struct proxy {
    struct skein_msg_socket *front, *back, *capture;
    const char *front_url, *back_url;
    struct skein_scope scope;
    int result;
};

static void
proxy_main(void *arg)
{
    struct proxy *proxy = arg;
    proxy->result = skein_msg_proxy(proxy->front, proxy->back, proxy->capture, SKEIN_NEVER);
}

static void
proxy_start(struct proxy *proxy, enum skein_msg_pattern front, enum skein_msg_pattern back,
            struct skein_msg_socket *capture)
{
    *proxy = (struct proxy){msg_test_open(front, NULL), msg_test_open(back, NULL), capture};
    proxy->front_url = msg_test_listen(proxy->front, TCP, NULL);
    proxy->back_url = msg_test_listen(proxy->back, TCP, NULL);
    skein_scope_init(&proxy->scope);
    MUST_BE(skein_spawn(&proxy->scope, "proxy", proxy_main, proxy, SKEIN_STACK_LARGE), 0);
}

/* Closing either socket ends the proxy. */
static void
proxy_stop(struct proxy *proxy)
{
    msg_test_close(proxy->back);
    skein_scope_join(&proxy->scope);
    MUST_BE(proxy->result, -SKEIN_ECLOSED);
    msg_test_close(proxy->front);
}

static void
expect_filter(struct skein_msg_socket *xpub, bool add, const char *prefix)
{
    struct skein_msg message = msg_test_recv(xpub);
    MUST(message.body.count > 0 && message.body.data[0] == add);
    MUST(msg_test_is(skein_bytes_static(message.body.data + 1, message.body.count - 1), prefix));
    skein_msg_release(&message, 1);
}

static void
refuses_what_cannot_work(void)
{
    static const enum skein_msg_pattern pairs[][2] = {{SKEIN_MSG_REP, SKEIN_MSG_REQ},
                                                      {SKEIN_MSG_PULL, SKEIN_MSG_SUB},
                                                      {SKEIN_MSG_PUSH, SKEIN_MSG_PUB},
                                                      {SKEIN_MSG_PULL, SKEIN_MSG_PUSH}};
    for (size_t i = 0; i < BASE_COUNT_OF(pairs); i++) {
        struct skein_msg_socket *a = msg_test_open(pairs[i][0], NULL);
        struct skein_msg_socket *b = msg_test_open(pairs[i][1], NULL);
        MUST_BE(skein_msg_proxy(a, b, a, SKEIN_NEVER), -SKEIN_EINVALID);
        MUST_BE(skein_msg_proxy(a, b, NULL, skein_deadline_in(MS_NS)),
                i == 3 ? -SKEIN_ETIMEDOUT : -SKEIN_EINVALID);
        msg_test_close(a);
        msg_test_close(b);
    }
}

static void
forwards_requests(enum skein_msg_dialect front, enum skein_msg_dialect back)
{
    struct proxy proxy;
    proxy_start(&proxy, SKEIN_MSG_ROUTER, SKEIN_MSG_DEALER, NULL);
    struct skein_msg_socket *clients[] = {
        msg_test_dial(SKEIN_MSG_REQ, NULL, proxy.front_url, front),
        msg_test_dial(SKEIN_MSG_DEALER, NULL, proxy.front_url, front)};
    struct skein_msg_socket *worker = msg_test_dial(SKEIN_MSG_REP, NULL, proxy.back_url, back);
    msg_test_send(clients[0], "one");
    struct skein_msg first = msg_test_recv(worker), error = msg_test_text("no");
    MUST(msg_test_is(first.body, "one") && first.part_count == 0);
    msg_test_send(clients[1], "two");
    msg_test_echo(worker);
    msg_test_expect_text(clients[1], "two");
    error.status = -ENOENT;
    MUST_BE(skein_msg_reply(worker, &first, &error, SKEIN_MSG_NOW), 0);
    skein_msg_release(&first, 1);
    bool native = front == SKEIN_MSG_DIALECT_MSG && back == SKEIN_MSG_DIALECT_MSG;
    error = msg_test_recv(clients[0]);
    MUST(msg_test_is(error.body, native ? "no" : "ERROR: no"));
    MUST_BE(skein_msg_error(&error), native ? -ENOENT : 0);
    skein_msg_release(&error, 1);
    msg_test_close(worker);
    EVENTUALLY(msg_test_stats(proxy.back).peer_count == 0);

    if (back != SKEIN_MSG_DIALECT_SP) { /* a worker that sees the envelope and returns it */
        worker = msg_test_dial(SKEIN_MSG_DEALER, NULL, proxy.back_url, back);
        msg_test_send(clients[0], "three");
        first = msg_test_recv(worker);
        MUST(first.part_count == 3 && first.parts[1].count == 0);
        MUST_BE(skein_msg_send_batch(worker, &first, 1, SKEIN_MSG_NOW), 1);
        skein_msg_release(&first, 1);
        msg_test_expect_text(clients[0], "three");
        msg_test_send(worker, "no envelope");
        EVENTUALLY(msg_test_drops(proxy.front, SKEIN_MSG_DROP_MALFORMED) == 1);
        msg_test_close(worker);
    }
    msg_test_close(clients[0]);
    msg_test_close(clients[1]);
    proxy_stop(&proxy);
}

static void
unanswered_envelopes_are_given_up(void)
{
    struct skein_msg_options options = {
        .raw = true, .request_count_max = 1, .timeout_ns = 20 * MS_NS};
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    struct skein_msg_socket *dealer =
        msg_test_dial(SKEIN_MSG_DEALER, &options, msg_test_listen(rep, TCP, NULL), 0);
    msg_test_send(dealer, "slow");
    msg_test_send(dealer, "next");
    msg_test_echo(rep);
    msg_test_echo(rep);
    struct skein_msg error = msg_test_recv(dealer);
    MUST(error.status == -EREMOTEIO && skein_msg_error_is_temporary(&error));
    skein_msg_release(&error, 1);
    msg_test_expect_text(dealer, "next");
    MUST_BE(msg_test_drops(dealer, SKEIN_MSG_DROP_LATE), 1);
    msg_test_close(dealer);
    msg_test_close(rep);
}

/* The second proxy is reached in the dialect @between. */
static void
keeps_the_parts_of_publications(enum skein_msg_dialect between)
{
    struct proxy first, second;
    proxy_start(&first, SKEIN_MSG_XSUB, SKEIN_MSG_XPUB, NULL);
    proxy_start(&second, SKEIN_MSG_XSUB, SKEIN_MSG_XPUB, NULL);
    struct skein_msg_endpoint_options link = {.dialect = between};
    MUST(skein_msg_connect(second.front, first.back_url, &link, NULL) >= 0);
    struct skein_msg_socket *pub = msg_test_dial(SKEIN_MSG_XPUB, NULL, first.front_url, ZMTP);
    struct skein_msg_socket *sub = msg_test_dial(SKEIN_MSG_SUB, NULL, second.back_url, ZMTP);
    MUST_BE(skein_msg_subscribe(sub, "weather", 7), 0);
    expect_filter(pub, true, "weather");

    msg_test_send(pub, "sports 3");
    msg_test_send(pub, "weather 21");
    struct skein_bytes parts[] = {skein_bytes_static("21", 2), skein_bytes_static("7", 1)};
    struct skein_msg message = msg_test_text("weather.rome");
    message.parts = parts;
    message.part_count = 2;
    MUST_BE(skein_msg_send_batch(pub, &message, 1, SKEIN_MSG_NOW), 1);
    MUST_BE(msg_test_stats(pub).unmatched_count, 1);
    message = msg_test_recv(sub);
    MUST(msg_test_is(message.body, "weather 21") && (message.flags & SKEIN_MSG_TOPIC_IN_BODY));
    skein_msg_release(&message, 1);
    message = msg_test_recv(sub);
    MUST(msg_test_is(message.topic, "weather.rome") && msg_test_is(message.body, "21"));
    MUST(message.part_count == 1 && msg_test_is(message.parts[0], "7"));
    skein_msg_release(&message, 1);

    MUST_BE(skein_msg_subscribe(sub, "", 0), 0);
    expect_filter(pub, true, "");
    message = msg_test_text("after an empty part");
    message.flags = SKEIN_MSG_TOPIC_EMPTY;
    MUST_BE(skein_msg_send_batch(pub, &message, 1, SKEIN_MSG_NOW), 1);
    message = msg_test_recv(sub);
    MUST_BE(message.flags, SKEIN_MSG_TOPIC_EMPTY);
    skein_msg_release(&message, 1);

    MUST_BE(skein_msg_unsubscribe(sub, "", 0), 0);
    expect_filter(pub, false, "");
    msg_test_close(sub);
    expect_filter(pub, false, "weather");
    msg_test_close(pub);
    proxy_stop(&second);
    proxy_stop(&first);
}

static void
reports_subscriptions(bool verbose)
{
    struct skein_msg_options options = {.verbose_subscriptions = verbose};
    struct skein_msg_socket *xpub = msg_test_open(SKEIN_MSG_XPUB, &options);
    const char *url = msg_test_listen(xpub, TCP, NULL);
    struct skein_msg_socket *dotted = msg_test_dial(SKEIN_MSG_SUB, NULL, url, 0);
    struct skein_msg_socket *xsub = msg_test_dial(SKEIN_MSG_XSUB, NULL, url, ZMTP);
    MUST_BE(skein_msg_subscribe(dotted, "a.*.c", 5), 0);
    expect_filter(xpub, true, "a.");
    MUST_BE(skein_msg_wait_peers(xsub, 1, msg_test_soon()), 0);
    msg_test_send(xsub, "\1a.");
    msg_test_send(xsub, "upstream");
    if (verbose)
        expect_filter(xpub, true, "a.");
    msg_test_expect_text(xpub, "upstream");
    msg_test_close(dotted);
    EVENTUALLY(msg_test_stats(xpub).peer_count == 1);
    if (verbose)
        expect_filter(xpub, false, "a.");
    MUST_BE(skein_msg_send(xsub, "\0a.", 3, SKEIN_MSG_NOW), 0);
    expect_filter(xpub, false, "a.");
    msg_test_close(xsub);
    struct skein_msg message;
    MUST_BE(skein_msg_recv(xpub, &message, SKEIN_MSG_NOW), -SKEIN_EAGAIN);
    msg_test_close(xpub);
}

static void
captures_jobs_and_counts_the_rest(void)
{
    struct proxy proxy;
    struct skein_msg_socket *tap = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_socket *capture =
        msg_test_dial(SKEIN_MSG_PUSH, NULL, msg_test_listen(tap, TCP, NULL), 0);
    proxy_start(&proxy, SKEIN_MSG_PULL, SKEIN_MSG_PUSH, capture);
    struct skein_msg_socket *source = msg_test_dial(SKEIN_MSG_PUSH, NULL, proxy.front_url, ZMTP);
    struct skein_msg_socket *sink =
        msg_test_dial(SKEIN_MSG_PULL, NULL, proxy.back_url, SKEIN_MSG_DIALECT_SP);
    msg_test_send(source, "job");
    msg_test_expect_text(sink, "job");
    msg_test_expect_text(tap, "job");
    msg_test_close(sink);
    EVENTUALLY(msg_test_stats(proxy.back).peer_count == 0);
    msg_test_send(source, "stranded");
    EVENTUALLY(msg_test_stats(proxy.front).traffic.received_count == 2 &&
               msg_test_stats(proxy.front).traffic.recv_queue_bytes == 0);
    skein_scope_cancel(&proxy.scope);
    skein_scope_join(&proxy.scope);
    MUST_BE(proxy.result, -SKEIN_ECANCELED);
    MUST_BE(msg_test_drops(proxy.back, SKEIN_MSG_DROP_CLOSED), 1);
    struct skein_msg_socket *all[] = {source, proxy.front, proxy.back, capture, tap};
    for (size_t i = 0; i < BASE_COUNT_OF(all); i++)
        msg_test_abort(all[i]);
}

static void
conflates(enum skein_msg_dialect dialect, bool latest_only)
{
    enum { COUNT = 20000 };
    static const char *const topics[] = {"a", "b"};
    struct skein_msg_options options = {.latest_only = latest_only};
    options.overflow = latest_only ? 0 : SKEIN_MSG_OVERFLOW_CONFLATE;
    struct skein_msg_socket *pub = msg_test_open(
        SKEIN_MSG_PUB, &(struct skein_msg_options){.overflow = SKEIN_MSG_OVERFLOW_BLOCK});
    struct skein_msg_socket *sub =
        msg_test_dial(SKEIN_MSG_SUB, &options, msg_test_listen(pub, TCP, NULL), dialect);
    for (size_t i = 0; i < 2; i++) {
        MUST_BE(skein_msg_subscribe(sub, topics[i], 1), 0);
        MUST_BE(skein_msg_wait_subscribers(pub, topics[i], 1, 1, msg_test_soon()), 0);
    }
    uint64_t kept_count = latest_only ? 1 : 2;
    for (uint64_t round = 1; round <= 2; round++) {
        for (unsigned i = 0; i < COUNT; i++)
            MUST_BE(skein_msg_publish(pub, topics[i % 2], &i, sizeof(i), msg_test_soon()), 0);
        EVENTUALLY(msg_test_drops(sub, SKEIN_MSG_DROP_REPLACED) == round * (COUNT - kept_count));
        for (unsigned i = COUNT - (unsigned)kept_count; i < COUNT; i++) {
            struct skein_msg message = msg_test_recv(sub);
            MUST(msg_test_is(message.topic, topics[i % 2]));
            MUST_BE(memcmp(message.body.data + message.body.count - sizeof(i), &i, sizeof(i)), 0);
            skein_msg_release(&message, 1);
        }
        MUST_BE(msg_test_stats(sub).traffic.received_count, round * kept_count);
        MUST_BE(msg_test_stats(sub).traffic.recv_queue_bytes, 0);
    }
    msg_test_close(sub);
    msg_test_close(pub);
}

static int
all_cases(void *arg)
{
    refuses_what_cannot_work();
    for (unsigned front = 0; front < SKEIN_MSG_DIALECT_COUNT; front++) {
        for (unsigned back = 0; back < SKEIN_MSG_DIALECT_COUNT; back++)
            forwards_requests(front, back);
        conflates(front, false);
        conflates(front, true);
    }
    unanswered_envelopes_are_given_up();
    keeps_the_parts_of_publications(SKEIN_MSG_DIALECT_MSG);
    keeps_the_parts_of_publications(ZMTP);
    reports_subscriptions(false);
    reports_subscriptions(true);
    captures_jobs_and_counts_the_rest();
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
    return cmocka_run_group_tests_name("msg proxy", tests, NULL, NULL);
}
