/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each overflow policy keeps its promise within the budget and counts what it drops, and the
 * last-value cache and the authorization of topics do what they say. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "skein/file.h"
#include "tests/support/msg_fixture.h"

#define URL "inproc://publish"
#define BUDGET_BYTES 65536
#define MESSAGE_COUNT 10000
#define TOPIC_COUNT 10

struct fixture {
    struct skein_msg_socket *pub, *slow, *fast;
    struct skein_scope scope;
};

static struct skein_msg_socket *
subscriber(const struct skein_msg_options *options, const char *filter, int expected)
{
    struct skein_msg_socket *sub =
        msg_test_dial(SKEIN_MSG_SUB, options, URL, SKEIN_MSG_DIALECT_MSG);
    MUST_BE(skein_msg_subscribe(sub, filter, strlen(filter)), 0);
    MUST_BE(skein_msg_wait_subscribed(sub, msg_test_soon()), expected);
    return sub;
}

static uint32_t
number_of(const struct skein_msg *message)
{
    uint32_t number;
    memcpy(&number, message->body.data, sizeof(number));
    return number;
}

static void
read_all(void *arg)
{
    for (uint32_t i = 0; i < MESSAGE_COUNT; i++) {
        struct skein_msg message = msg_test_recv(arg);
        MUST(number_of(&message) == i && message.gap_count == 0);
        skein_msg_release(&message, 1);
    }
}

static int
publish(struct skein_msg_socket *pub, uint32_t number, uint64_t deadline_ns)
{
    uint32_t body[25] = {number};
    char topic[] = {'t', '.', (char)('0' + number % TOPIC_COUNT), '\0'};
    return skein_msg_publish(pub, topic, body, sizeof(body), deadline_ns);
}

static void
check_budget(void *arg, const struct skein_msg_peer_info *info)
{
    MUST(info->traffic.send_queue_bytes <= BUDGET_BYTES);
}

/* Publishes everything while one subscriber reads nothing and another misses nothing. */
static void
overflow(struct fixture *fixture, enum skein_msg_overflow policy)
{
    struct skein_msg_options options = {.overflow = policy, .peer_send_bytes_max = BUDGET_BYTES};
    struct skein_msg_options slow = {.peer_recv_bytes_max = 4096,
                                     .reconnect_ns_min = SKEIN_NEVER,
                                     .reconnect_ns_max = SKEIN_NEVER};
    fixture->pub = msg_test_open(SKEIN_MSG_PUB, &options);
    msg_test_listen(fixture->pub, URL, NULL);
    fixture->slow = subscriber(&slow, "t.>", 0);
    fixture->fast = subscriber(NULL, "", 0);
    skein_scope_init(&fixture->scope);
    MUST_BE(skein_spawn(&fixture->scope, "fast", read_all, fixture->fast, SKEIN_STACK_SMALL), 0);
    if (policy == SKEIN_MSG_OVERFLOW_BLOCK)
        return;
    for (uint32_t i = 0; i < MESSAGE_COUNT; i++) {
        MUST_BE(publish(fixture->pub, i, msg_test_soon()), 0);
        if (i % 16 == 0)
            skein_msg_peers_visit(fixture->pub, check_budget, NULL);
    }
    skein_scope_join(&fixture->scope);
}

static void
fixture_close(struct fixture *fixture)
{
    skein_scope_join(&fixture->scope);
    msg_test_close(fixture->slow);
    msg_test_close(fixture->fast);
    msg_test_close(fixture->pub);
}

/* **Returns** the number of the last message that arrived. */
static uint32_t
drain(struct fixture *fixture, enum skein_msg_drop reason)
{
    uint64_t dropped_count = msg_test_drops(fixture->pub, reason);
    uint32_t next = 0;
    MUST(dropped_count > MESSAGE_COUNT / 4);
    MUST_BE(msg_test_stats(fixture->pub).traffic.sent_count, 2 * MESSAGE_COUNT);
    for (uint64_t i = 0; i < MESSAGE_COUNT - dropped_count; i++) {
        struct skein_msg message = msg_test_recv(fixture->slow);
        MUST_BE(number_of(&message), next + message.gap_count);
        next = number_of(&message) + 1;
        skein_msg_release(&message, 1);
    }
    EVENTUALLY(msg_test_stats(fixture->slow).traffic.gap_count == dropped_count);
    return next - 1;
}

static int
policies(void *arg)
{
    struct fixture fixture;
    overflow(&fixture, SKEIN_MSG_OVERFLOW_DROP_OLDEST);
    MUST_BE(drain(&fixture, SKEIN_MSG_DROP_OLDEST), MESSAGE_COUNT - 1);
    fixture_close(&fixture);

    overflow(&fixture, SKEIN_MSG_OVERFLOW_DROP_NEWEST);
    MUST(drain(&fixture, SKEIN_MSG_DROP_NEWEST) < MESSAGE_COUNT - 1);
    fixture_close(&fixture);

    overflow(&fixture, SKEIN_MSG_OVERFLOW_CONFLATE);
    MUST_BE(drain(&fixture, SKEIN_MSG_DROP_REPLACED), MESSAGE_COUNT - 1);
    MUST_BE(msg_test_drops(fixture.pub, SKEIN_MSG_DROP_OLDEST), 0);
    fixture_close(&fixture);

    overflow(&fixture, SKEIN_MSG_OVERFLOW_DISCONNECT);
    MUST_BE(msg_test_stats(fixture.pub).peer_count, 1);
    MUST(msg_test_drops(fixture.pub, SKEIN_MSG_DROP_DISCONNECTED) > 0);
    EVENTUALLY(strstr(skein_msg_last_error(fixture.pub), "too slow"));
    fixture_close(&fixture);

    overflow(&fixture, SKEIN_MSG_OVERFLOW_BLOCK);
    uint32_t count = 0;
    while (publish(fixture.pub, count, skein_deadline_in(5 * MS_NS)) == 0)
        MUST(++count < MESSAGE_COUNT);
    MUST_BE(publish(fixture.pub, count, SKEIN_MSG_NOW), -SKEIN_EAGAIN);
    MUST_BE(skein_spawn(&fixture.scope, "slow", read_all, fixture.slow, SKEIN_STACK_SMALL), 0);
    for (; count < MESSAGE_COUNT; count++)
        MUST_BE(publish(fixture.pub, count, msg_test_soon()), 0);
    fixture_close(&fixture);
    return 0;
}

static int
last_values(void *arg)
{
    struct skein_msg_socket *pub =
        msg_test_open(SKEIN_MSG_PUB, &(struct skein_msg_options){.last_value_bytes_max = 4096});
    msg_test_listen(pub, URL, NULL);
    static const char large[5000];
    MUST_BE(skein_msg_publish(pub, "a.x", "old", 3, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(pub, "b", "other", 5, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(pub, "a.y", "stale", 5, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(pub, "a.x", "new", 3, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(pub, "a.y", large, sizeof(large), SKEIN_MSG_NOW), 0);
    struct skein_msg_socket *sub = subscriber(NULL, "a.*", 0);
    MUST_BE(skein_msg_subscribe(sub, "b", 1), 0);
    msg_test_expect_text(sub, "new");
    msg_test_expect_text(sub, "other");
    msg_test_close(sub);
    sub = subscriber(&(struct skein_msg_options){.prefix_topics = true}, "a", 0);
    msg_test_expect_text(sub, "new");
    msg_test_close(sub);
    msg_test_close(pub);
    return 0;
}

static int
name_the_peer(void *arg, struct skein_msg_handshake *handshake, uint64_t deadline_ns)
{
    handshake->identity = (struct skein_identity){.kind = SKEIN_IDENTITY_NAME, .name = "guest"};
    return 0;
}

static bool
keep_secrets(void *arg, const struct skein_identity *identity, enum skein_msg_access access,
             const char *topic, size_t topic_bytes)
{
    return strcmp(identity->name, "guest") != 0 || topic_bytes < 6 ||
           memcmp(topic, "secret", 6) != 0;
}

static int
authorization(void *arg)
{
    struct skein_msg_socket *pub =
        msg_test_open(SKEIN_MSG_PUB, &(struct skein_msg_options){.authorize = keep_secrets});
    msg_test_listen(pub, URL, &(struct skein_msg_endpoint_options){.hook = {name_the_peer}});
    struct skein_msg_socket *subs[] = {
        subscriber(NULL, "secret.plan", -EACCES), subscriber(NULL, ">", 0),
        msg_test_dial(SKEIN_MSG_SUB, NULL, URL, SKEIN_MSG_DIALECT_SP)};
    MUST_BE(skein_msg_subscribe(subs[2], "", 0), 0);
    MUST_BE(skein_msg_wait_subscribers(pub, "open", 4, 2, msg_test_soon()), 0);
    MUST_BE(skein_msg_publish(pub, "secret.plan", "1", 1, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(pub, "open", "2", 1, SKEIN_MSG_NOW), 0);
    msg_test_expect_text(subs[1], "2");
    msg_test_expect_text(subs[2], "open2");
    MUST_BE(msg_test_stats(pub).denied_count, 1);
    MUST_BE(msg_test_drops(pub, SKEIN_MSG_DROP_DENIED), 2);
    for (size_t i = 0; i < BASE_COUNT_OF(subs); i++)
        msg_test_close(subs[i]);
    msg_test_close(pub);
    return 0;
}

/* The kernel completes the connection, but nobody answers, as with a stalled publisher. */
static int
silent_publisher(void *arg)
{
    char url[64];
    struct skein_endpoint at;
    int listener = skein_net_listen(&net_test_loopback, NULL);
    MUST(listener >= 0 && skein_net_local(listener, &at) == 0);
    snprintf(url, sizeof(url), "tcp://127.0.0.1:%u", at.addr.port);
    for (int is_msg_rs = 0; is_msg_rs < 2; is_msg_rs++) {
        struct skein_msg_socket *sub =
            msg_test_open(SKEIN_MSG_SUB, &(struct skein_msg_options){.handshake_ns = SECOND_NS});
        struct skein_msg_endpoint_options endpoint = {.no_extensions = is_msg_rs};
        MUST(skein_msg_connect(sub, url, &endpoint, NULL) >= 0);
        MUST_BE(skein_msg_subscribe(sub, "a", 1), 0);
        MUST_BE(skein_msg_wait_peers(sub, 1, msg_test_soon()), 0);
        uint64_t deadline_ns = is_msg_rs ? msg_test_soon() : skein_deadline_in(300 * MS_NS);
        MUST_BE(skein_msg_wait_subscribed(sub, deadline_ns), is_msg_rs ? 0 : -SKEIN_ETIMEDOUT);
        MUST(is_msg_rs || strstr(skein_msg_last_error(sub), "no_extensions"));
        msg_test_abort(sub);
    }
    skein_close(listener);
    return 0;
}

static void
run_cases(void **state)
{
    net_test_run(policies);
    net_test_run(last_values);
    net_test_run(authorization);
    net_test_run(silent_publisher);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg publish", tests, NULL, NULL);
}
