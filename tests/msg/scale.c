/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations that scale_test.py measures, with as many peers, topics or requests as the
 * argument says. Each step prints its name and has callgrind write its counts.
 * The peers act one after another in virtual time, so that a socket cannot serve many of them in
 * one pass.
 */
#include <valgrind/callgrind.h>

#include "msg/pattern.h"
#include "tests/support/clock_world.h"
#include "tests/support/msg_fixture.h"

#define COUNT_MAX 4000
#define FRONT "inproc://front"
#define BACK "inproc://back"

static const struct skein_msg_options options = {.heartbeat_ns = SKEIN_NEVER,
                                                 .last_value_bytes_max = 64 << 20,
                                                 .peer_recv_bytes_max = 64 << 20,
                                                 .peer_metrics_count_max = 1};
static size_t count;
static struct skein_msg_socket *peers[COUNT_MAX], *ends[2];
static struct skein_scope scope;
static char subject[64];

static void
settle(void)
{
    skein_sleep(skein_deadline_in(1000));
}

static void
step_ends(const char *name)
{
    printf("%s: %s\n", subject, name);
    CALLGRIND_DUMP_STATS;
}

static struct skein_msg_socket *
listen_at(enum skein_msg_pattern pattern, const char *url, uint64_t limit)
{
    struct skein_msg_socket *socket = msg_test_open(pattern, &options);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_PEER_OUTSTANDING_MAX, limit, NULL), 0);
    msg_test_listen(socket, url, NULL);
    return socket;
}

static struct skein_msg_socket *
dial(enum skein_msg_pattern pattern, const char *url)
{
    return msg_test_dial(pattern, &options, url, SKEIN_MSG_DIALECT_MSG);
}

static const char *
topic_of(size_t number)
{
    static char text[32];
    snprintf(text, sizeof(text), "t.%05zu", number);
    return text;
}

static void
proxy_main(void *arg)
{
    MUST_BE(skein_msg_proxy(ends[0], ends[1], NULL, SKEIN_NEVER), -SKEIN_ECLOSED);
}

static void
proxy_start(enum skein_msg_pattern front, enum skein_msg_pattern back, const char *name)
{
    snprintf(subject, sizeof(subject), "proxy with many %s", name);
    ends[0] = listen_at(front, FRONT, 0);
    ends[1] = listen_at(back, BACK, 0);
    skein_scope_init(&scope);
    MUST_BE(skein_spawn(&scope, "proxy", proxy_main, NULL, SKEIN_STACK_LARGE), 0);
}

static void
proxy_stop(void)
{
    msg_test_abort(ends[0]);
    msg_test_abort(ends[1]);
    skein_scope_join(&scope);
    step_ends("close");
}

/* Opening is a step of its own, because it would hide the cost of connecting. */
static void
peers_open(enum skein_msg_pattern pattern)
{
    for (size_t i = 0; i < count; i++)
        peers[i] = msg_test_open(pattern, &options);
    step_ends("open");
}

static void
peers_join(enum skein_msg_pattern pattern, const char *url)
{
    peers_open(pattern);
    for (size_t i = 0; i < count; i++, settle())
        MUST(skein_msg_connect(peers[i], url, NULL, NULL) >= 0);
    step_ends("connect");
}

static void
peers_leave(void)
{
    for (size_t i = 0; i < count; i++, settle())
        msg_test_abort(peers[i]);
    step_ends("peers close");
}

static void
fan_out(enum skein_msg_pattern sends, enum skein_msg_pattern receives, uint64_t limit)
{
    snprintf(subject, sizeof(subject), "%s%s", skein_msg_pattern_name(sends),
             limit ? " with a limit" : "");
    struct skein_msg_socket *hub = listen_at(sends, FRONT, limit);
    bool is_for_all = sends == SKEIN_MSG_BUS || sends == SKEIN_MSG_SURVEYOR;
    peers_join(receives, FRONT);
    for (size_t i = 0; i < 4 * (is_for_all ? 1 : count); i++)
        msg_test_send(hub, "job");
    settle();
    step_ends("send");
    for (size_t i = 0; i < count; i++, settle()) {
        if (receives == SKEIN_MSG_PULL || receives == SKEIN_MSG_BUS)
            msg_test_expect_text(peers[i], "job");
        else
            msg_test_echo(peers[i]);
    }
    step_ends("work");
    peers_leave();
    msg_test_abort(hub);
    step_ends("close");
}

static void
fan_in(enum skein_msg_pattern receives, enum skein_msg_pattern sends)
{
    snprintf(subject, sizeof(subject), "%s", skein_msg_pattern_name(receives));
    struct skein_msg_socket *hub = listen_at(receives, FRONT, 0);
    peers_open(sends);
    for (size_t i = 0; i < count; i++, settle()) {
        MUST(skein_msg_connect(peers[i], FRONT, NULL, NULL) >= 0);
        msg_test_send(peers[i], "job");
    }
    step_ends("connect and send");
    for (size_t i = 0; i < count; i++, settle()) {
        if (receives == SKEIN_MSG_PULL)
            msg_test_expect_text(hub, "job");
        else
            msg_test_echo(hub);
    }
    step_ends("receive");
    for (size_t i = 0; i < count; i++, settle())
        MUST_BE(skein_msg_disconnect(peers[i], peers[i]->peers.ready[0]->id), 0);
    EVENTUALLY(msg_test_stats(hub).connect_count == 2 * count);
    step_ends("reconnect");
    msg_test_close(hub);
    for (size_t i = 0; i < count; i++)
        msg_test_abort(peers[i]);
    step_ends("close");
}

/* One socket dials each of its peers, and closes those endpoints one by one. */
static void
many_endpoints(enum skein_msg_pattern dials, enum skein_msg_pattern listens)
{
    snprintf(subject, sizeof(subject), "%s with many endpoints", skein_msg_pattern_name(dials));
    struct skein_msg_socket *hub = msg_test_open(dials, &options);
    peers_open(listens);
    for (size_t i = 0; i < count; i++) {
        char url[64];
        snprintf(url, sizeof(url), "inproc://%s", topic_of(i));
        msg_test_listen(peers[i], url, NULL);
    }
    step_ends("listen");
    for (size_t i = 0; i < count; i++, settle())
        MUST_BE(skein_msg_connect(hub, skein_msg_endpoint_url(peers[i], 0), NULL, NULL), i);
    step_ends("connect");
    for (size_t i = count; i-- > 0; settle())
        MUST_BE(skein_msg_endpoint_close(hub, (int)i), 0);
    step_ends("close endpoints");
    msg_test_abort(hub);
    peers_leave();
}

static void
many_messages(enum skein_msg_pattern sends, enum skein_msg_pattern receives)
{
    snprintf(subject, sizeof(subject), "%s with many messages", skein_msg_pattern_name(sends));
    struct skein_msg_socket *server = listen_at(receives, FRONT, 0), *client = dial(sends, FRONT);
    struct skein_msg message = msg_test_text("job");
    for (message.tag = 0; message.tag < 10 * count; message.tag++)
        MUST_BE(skein_msg_send_batch(client, &message, 1, SKEIN_NEVER), 1);
    for (size_t i = 0; i < 5 * count; i++)
        msg_test_expect_text(server, "job");
    step_ends("send and receive");
    while (sends == SKEIN_MSG_REQ && message.tag-- > count)
        MUST(msg_requests_cancel(client, message.tag));
    msg_test_abort(client);
    msg_test_abort(server);
    step_ends("cancel and close");
}

static void
many_workers(void)
{
    proxy_start(SKEIN_MSG_ROUTER, SKEIN_MSG_DEALER, "workers");
    peers_join(SKEIN_MSG_REP, BACK);
    struct skein_msg_socket *client = dial(SKEIN_MSG_REQ, FRONT);
    for (size_t i = 0; i < 10 * count; i++)
        msg_test_send(client, "job");
    settle();
    for (size_t i = 0; i < count; i++, settle())
        msg_test_echo(peers[i]);
    step_ends("forward");
    peers_leave();
    msg_test_abort(client);
    proxy_stop();
}

static void
many_publishers(void)
{
    proxy_start(SKEIN_MSG_XSUB, SKEIN_MSG_XPUB, "publishers");
    peers_join(SKEIN_MSG_PUB, FRONT);
    struct skein_msg_socket *sub = dial(SKEIN_MSG_SUB, BACK);
    MUST_BE(skein_msg_subscribe(sub, "t.>", 3), 0);
    MUST_BE(skein_msg_wait_subscribed(sub, SKEIN_NEVER), 0);
    step_ends("subscribe");
    for (size_t i = 0; i < count; i++, settle()) {
        for (size_t j = 0; j < 8; j++)
            MUST_BE(skein_msg_publish(peers[i], topic_of(8 * i + j), "v", 1, SKEIN_NEVER), 0);
    }
    step_ends("publish");
    MUST_BE(skein_msg_subscribe(sub, "t.*", 3), 0);
    MUST_BE(skein_msg_wait_subscribed(sub, SKEIN_NEVER), 0);
    step_ends("fetch last values");
    peers_leave();
    msg_test_abort(sub);
    proxy_stop();
}

/* Each topic has its own subscriber, or else one subscriber has them all. */
static void
many_topics(bool is_spread)
{
    proxy_start(SKEIN_MSG_XSUB, SKEIN_MSG_XPUB, is_spread ? "subscribers" : "topics");
    struct skein_msg_socket *pub = dial(SKEIN_MSG_PUB, FRONT);
    for (size_t i = 0; i < count; i++, settle()) {
        peers[i] = is_spread || i == 0 ? dial(SKEIN_MSG_SUB, BACK) : peers[0];
        MUST_BE(skein_msg_publish(pub, topic_of(i), "v", 1, SKEIN_NEVER), 0);
    }
    step_ends("connect");
    for (size_t i = 0; i < count; i++, settle()) {
        MUST_BE(skein_msg_subscribe(peers[i], topic_of(i), strlen(topic_of(i))), 0);
        msg_test_expect_text(peers[i], "v");
    }
    step_ends("subscribe");
    for (size_t i = 0; i < count; i++, settle()) {
        MUST_BE(skein_msg_publish(pub, topic_of(i), "w", 1, SKEIN_NEVER), 0);
        msg_test_expect_text(peers[i], "w");
    }
    step_ends("publish");
    for (size_t i = 0; i < count; i++, settle()) {
        if (i % 2 == 0)
            MUST_BE(skein_msg_unsubscribe(peers[i], topic_of(i), strlen(topic_of(i))), 0);
    }
    step_ends("cancel");
    for (size_t i = 0; i < count; i++, settle()) {
        if (is_spread || i == 0)
            msg_test_abort(peers[i]);
    }
    msg_test_abort(pub);
    proxy_stop();
}

static int
all_steps(void *arg)
{
    fan_out(SKEIN_MSG_REQ, SKEIN_MSG_REP, 0);
    fan_out(SKEIN_MSG_REQ, SKEIN_MSG_REP, 2);
    fan_out(SKEIN_MSG_PUSH, SKEIN_MSG_PULL, 4);
    fan_out(SKEIN_MSG_DEALER, SKEIN_MSG_ROUTER, 0);
    fan_out(SKEIN_MSG_SURVEYOR, SKEIN_MSG_RESPONDENT, 0);
    fan_out(SKEIN_MSG_BUS, SKEIN_MSG_BUS, 0);
    fan_in(SKEIN_MSG_PULL, SKEIN_MSG_PUSH);
    fan_in(SKEIN_MSG_REP, SKEIN_MSG_REQ);
    fan_in(SKEIN_MSG_ROUTER, SKEIN_MSG_DEALER);
    many_endpoints(SKEIN_MSG_SUB, SKEIN_MSG_PUB);
    many_endpoints(SKEIN_MSG_DEALER, SKEIN_MSG_ROUTER);
    many_messages(SKEIN_MSG_REQ, SKEIN_MSG_REP);
    many_messages(SKEIN_MSG_PAIR, SKEIN_MSG_PAIR);
    many_workers();
    many_publishers();
    many_topics(true);
    many_topics(false);
    return 0;
}

int
main(int argc, char **argv)
{
    struct clock_world world;
    count = argc == 2 ? strtoul(argv[1], NULL, 10) : 0;
    MUST(count > 0 && count <= COUNT_MAX);
    clock_world_open(&world);
    MUST_BE(clock_world_run(&world, (struct skein_shard_options){0}, all_steps, NULL), 0);
    clock_world_close(&world);
    return 0;
}
