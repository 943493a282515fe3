/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what was queued for a connection that ended reaches the next peer whole, once and in order,
 * and closing waits for a peer that keeps reading. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "msg/peer.h"
#include "skein/msg_auth.h"
#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define COUNT 60
#define LARGE_BYTES 9000

struct variant {
    enum skein_msg_pattern sender, receiver;
    enum skein_msg_dialect dialect;
    enum skein_msg_compression compression;
    bool curve;
};

static size_t
size_of(size_t i)
{
    return (size_t[]){0, 1, 300, LARGE_BYTES, 7}[i % 5];
}

/* Nothing is written meanwhile, because this does not suspend. */
static void
queue_all(struct skein_msg_socket *socket, bool with_parts)
{
    struct skein_bytes parts[] = {skein_bytes_static("", 0), skein_bytes_static("tail", 4)};
    for (size_t i = 0; i < COUNT; i++) {
        struct skein_msg message = {.parts = parts, .part_count = with_parts && i % 3 == 0 ? 2 : 0};
        uint8_t *data = NULL;
        MUST_BE(skein_bytes_alloc(LARGE_BYTES, &message.body, &data), 0);
        memset(data, (int)i, LARGE_BYTES);
        message.body.count = size_of(i);
        message.flags = i % 2 ? SKEIN_MSG_SHARE_PARTS : 0;
        parts[0] = message.body;
        parts[0].count = size_of(i / 2);
        MUST_BE(skein_msg_send_batch(socket, &message, 1, SKEIN_MSG_NOW), 1);
        skein_bytes_unref(&message.body);
    }
}

static void
expect_all(struct skein_msg_socket *socket, bool with_parts)
{
    for (size_t i = 0; i < COUNT; i++) {
        struct skein_msg message = msg_test_recv(socket);
        MUST_BE(message.body.count, size_of(i));
        for (size_t at = 0; at < message.body.count; at++)
            MUST_BE(message.body.data[at], i);
        MUST_BE(message.part_count, with_parts && i % 3 == 0 ? 2 : 0);
        MUST(message.part_count == 0 || msg_test_is(message.parts[1], "tail"));
        MUST(message.part_count == 0 || message.parts[0].count == size_of(i / 2));
        skein_msg_release(&message, 1);
    }
}

static void
break_connection(struct skein_msg_socket *socket)
{
    msg_peer_fail(socket->peers.ready[0], -ECONNRESET, NULL);
}

static void
the_queue_survives_a_reconnect(struct variant variant, bool closes)
{
    struct skein_msg_endpoint_options server = {0}, client = {.dialect = variant.dialect};
    char public_key[SKEIN_MSG_CURVE_KEY_BYTES], secret_key[SKEIN_MSG_CURVE_KEY_BYTES];
    if (variant.curve) {
        MUST_BE(skein_msg_curve_generate(public_key, secret_key), 0);
        server.zmtp.mechanism = client.zmtp.mechanism = SKEIN_MSG_ZMTP_CURVE;
        server.zmtp.secret_key = secret_key;
        client.zmtp.server_key = public_key;
    }
    struct skein_msg_socket *receiver = msg_test_open(variant.receiver, NULL);
    struct skein_msg_socket *sender = msg_test_open(
        variant.sender, &(struct skein_msg_options){.compression = variant.compression});
    MUST(skein_msg_connect(sender, msg_test_listen(receiver, TCP, &server), &client, NULL) >= 0);
    msg_test_send(sender, "first");
    msg_test_expect_text(receiver, "first");
    bool with_parts = variant.dialect != SKEIN_MSG_DIALECT_SP;
    queue_all(sender, with_parts);
    break_connection(sender);
    if (!closes)
        msg_test_send(sender, "last");
    struct skein_msg_close_report report;
    skein_msg_close(sender, msg_test_soon(), &report);
    MUST_BE(report.unsent_count, 0);
    MUST_BE(report.stats.traffic.sent_count, COUNT + 1 + !closes);
    MUST_BE(report.stats.traffic.send_queue_bytes, 0);
    expect_all(receiver, with_parts);
    if (!closes)
        msg_test_expect_text(receiver, "last");
    MUST_BE(msg_test_stats(receiver).traffic.received_count, COUNT + 1 + !closes);
    msg_test_abort(receiver);
}

static void
a_worker_of_another_dialect_takes_over(void)
{
    struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, NULL);
    const char *url = msg_test_listen(push, TCP, NULL);
    struct skein_msg_socket *pull =
        msg_test_dial(SKEIN_MSG_PULL, NULL, url, SKEIN_MSG_DIALECT_ZMTP);
    MUST_BE(skein_msg_wait_peers(push, 1, msg_test_soon()), 0);
    queue_all(push, true);
    break_connection(push);
    msg_test_abort(pull);
    pull = msg_test_dial(SKEIN_MSG_PULL, NULL, url, SKEIN_MSG_DIALECT_MSG);
    expect_all(pull, true);

    queue_all(push, true);
    break_connection(push);
    msg_test_abort(pull);
    struct skein_msg_close_report report;
    MUST_BE(skein_msg_close(push, SKEIN_MSG_NOW, &report), -SKEIN_ETIMEDOUT);
    MUST_BE(report.unsent_count, COUNT);
    MUST_BE(report.stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED], COUNT);
}

static void
closing_an_endpoint_sends_its_queue(void)
{
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_socket *push = msg_test_dial(
        SKEIN_MSG_PUSH, NULL, msg_test_listen(pull, TCP, NULL), SKEIN_MSG_DIALECT_ZMTP);
    MUST_BE(skein_msg_wait_peers(push, 1, msg_test_soon()), 0);
    queue_all(push, true);
    MUST_BE(skein_msg_endpoint_close(push, 0), 0);
    expect_all(pull, true);
    msg_test_close(push);
    msg_test_close(pull);
}

static void
only_the_default_linger_starts_over(bool chosen)
{
    struct skein_msg_options options = {.linger_ns = chosen ? 5 * SECOND_NS : 0};
    struct skein_msg_socket *push = NULL;
    MUST_BE(skein_msg_open(&push, SKEIN_MSG_PUSH, &options, NULL), 0);
    struct msg_linger expired = {.until_ns = 1};
    MUST_BE(msg_linger_next(push, &expired, SKEIN_NEVER), 0);
    struct skein_msg_socket *pull = msg_test_dial(
        SKEIN_MSG_PULL, NULL, msg_test_listen(push, TCP, NULL), SKEIN_MSG_DIALECT_MSG);
    MUST_BE(skein_msg_wait_peers(push, 1, msg_test_soon()), 0);
    msg_test_send(push, "job");
    MUST_BE(skein_msg_flush(push, msg_test_soon()), 0);
    MUST_BE(msg_linger_next(push, &expired, SKEIN_NEVER) == 0, chosen);
    msg_test_abort(push);
    msg_test_abort(pull);
}

static void
a_reply_follows_a_curve_client_without_a_key(void)
{
    char public_key[SKEIN_MSG_CURVE_KEY_BYTES], secret_key[SKEIN_MSG_CURVE_KEY_BYTES];
    MUST_BE(skein_msg_curve_generate(public_key, secret_key), 0);
    struct skein_msg_endpoint_options server = {
        .zmtp = {.mechanism = SKEIN_MSG_ZMTP_CURVE, .secret_key = secret_key}};
    struct skein_msg_endpoint_options client = {
        .dialect = SKEIN_MSG_DIALECT_ZMTP,
        .zmtp = {.mechanism = SKEIN_MSG_ZMTP_CURVE, .server_key = public_key, .routing_id = "me"}};
    struct skein_msg_socket *router = msg_test_open(SKEIN_MSG_ROUTER, NULL);
    struct skein_msg_socket *dealer = msg_test_open(SKEIN_MSG_DEALER, NULL);
    MUST(skein_msg_connect(dealer, msg_test_listen(router, TCP, &server), &client, NULL) >= 0);
    msg_test_send(dealer, "question");
    struct skein_msg request = msg_test_recv(router);
    MUST_BE(skein_msg_disconnect(router, request.peer), 0);
    MUST_BE(skein_msg_wait_routing_id(router, "me", 2, NULL, msg_test_soon()), 0);
    MUST_BE(skein_msg_reply(router, &request, &request, msg_test_soon()), 0);
    MUST_BE(msg_test_drops(router, SKEIN_MSG_DROP_DISCONNECTED), 0);
    skein_msg_release(&request, 1);
    msg_test_expect_text(dealer, "question");
    msg_test_abort(dealer);
    msg_test_abort(router);
}

static int
all_cases(void *arg)
{
    static const struct variant variants[] = {
        {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_DIALECT_MSG, 0, false},
        {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_DIALECT_MSG, SKEIN_MSG_COMPRESS_ZSTD, false},
        {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_DIALECT_SP, 0, false},
        {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_DIALECT_ZMTP, 0, false},
        {SKEIN_MSG_PUSH, SKEIN_MSG_PULL, SKEIN_MSG_DIALECT_ZMTP, 0, true},
        {SKEIN_MSG_PAIR, SKEIN_MSG_PAIR, SKEIN_MSG_DIALECT_MSG, 0, false},
        {SKEIN_MSG_DEALER, SKEIN_MSG_ROUTER, SKEIN_MSG_DIALECT_ZMTP, 0, false},
        {SKEIN_MSG_DEALER, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_ZMTP, 0, false},
        {SKEIN_MSG_DEALER, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_MSG, 0, false},
    };
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(variants); i++)
        the_queue_survives_a_reconnect(variants[i / 2], i % 2);
    a_worker_of_another_dialect_takes_over();
    a_reply_follows_a_curve_client_without_a_key();
    closing_an_endpoint_sends_its_queue();
    only_the_default_linger_starts_over(false);
    only_the_default_linger_starts_over(true);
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
    return cmocka_run_group_tests_name("msg leftover", tests, NULL, NULL);
}
