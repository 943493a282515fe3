/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: every pattern works in every dialect that has it, whichever side listens. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "tests/support/msg_fixture.h"

struct setting {
    enum skein_msg_dialect dialect;
    bool reversed;
    const char *url;
};

struct couple {
    struct skein_msg_socket *a, *b;
};

/* Normally @a listens. */
static struct couple
couple_open(const struct setting *setting, enum skein_msg_pattern a, enum skein_msg_pattern b)
{
    struct skein_msg_socket *listener = msg_test_open(setting->reversed ? b : a, NULL);
    const char *url = msg_test_listen(listener, setting->url, NULL);
    struct skein_msg_socket *dialer =
        msg_test_dial(setting->reversed ? a : b, NULL, url, setting->dialect);
    return setting->reversed ? (struct couple){dialer, listener}
                             : (struct couple){listener, dialer};
}

static void
couple_close(struct couple couple)
{
    MUST_BE(msg_test_stats(couple.a).protocol_error_count, 0);
    MUST_BE(msg_test_stats(couple.b).protocol_error_count, 0);
    msg_test_close(couple.b);
    msg_test_close(couple.a);
}

static void
replies_in_any_order(const struct setting *setting)
{
    static const char *const texts[] = {"one", "", "PING"};
    struct couple c = couple_open(setting, SKEIN_MSG_REP, SKEIN_MSG_REQ);
    struct skein_msg requests[3];
    for (size_t i = 0; i < 3; i++) {
        requests[i] = msg_test_text(texts[i]);
        requests[i].tag = 100 + i;
    }
    MUST_BE(skein_msg_send_batch(c.b, requests, 3, SKEIN_MSG_NOW), 3);
    for (size_t i = 0; i < 3; i++)
        requests[i] = msg_test_recv(c.a);
    for (size_t i = 3; i-- > 0;) {
        MUST_BE(skein_msg_reply(c.a, &requests[i], &requests[i], SKEIN_MSG_NOW), 0);
        struct skein_msg reply = msg_test_recv(c.b);
        MUST(reply.tag == 100 + i && reply.status == 0 && msg_test_is(reply.body, texts[i]));
        skein_msg_release(&reply, 1);
    }
    MUST_BE(skein_msg_reply(c.a, &requests[0], &requests[0], SKEIN_MSG_NOW), 0);
    EVENTUALLY(msg_test_drops(c.b, SKEIN_MSG_DROP_LATE) == 1);
    skein_msg_release(requests, 3);
    MUST_BE(skein_msg_reply(c.a, &requests[0], &requests[0], SKEIN_MSG_NOW), -SKEIN_EINVALID);
    MUST_BE(msg_test_stats(c.b).latency.count, 3);

    msg_test_send(c.b, "fail");
    struct skein_msg request = msg_test_recv(c.a), error = msg_test_text("no");
    error.status = -ENOENT;
    MUST_BE(skein_msg_reply(c.a, &request, &error, SKEIN_MSG_NOW), 0);
    skein_msg_release(&request, 1);
    error = msg_test_recv(c.b);
    bool native = setting->dialect == SKEIN_MSG_DIALECT_MSG;
    MUST_BE(error.status, native ? -EREMOTEIO : 0);
    MUST_BE(skein_msg_error(&error), native ? -ENOENT : 0);
    MUST(msg_test_is(error.body, native ? "no" : "ERROR: no"));
    skein_msg_release(&error, 1);
    couple_close(c);
}

static void
publishes_by_topic(const struct setting *setting)
{
    struct couple c = couple_open(setting, SKEIN_MSG_PUB, SKEIN_MSG_SUB);
    MUST_BE(skein_msg_subscribe(c.b, "a.>.c", 5), -SKEIN_EINVALID);
    MUST_BE(skein_msg_subscribe(c.b, "fx.*.bid", 8), 0);
    MUST_BE(skein_msg_wait_subscribed(c.b, msg_test_soon()), 0);
    if (setting->dialect != SKEIN_MSG_DIALECT_MSG) /* the others do not acknowledge */
        MUST_BE(skein_msg_wait_subscribers(c.a, "fx.eur.bid", 10, 1, msg_test_soon()), 0);
    MUST_BE(skein_msg_publish(c.a, "news", "0", 1, SKEIN_MSG_NOW), 0);
    if (setting->dialect != SKEIN_MSG_DIALECT_SP) /* where a topic has no end */
        MUST_BE(skein_msg_publish(c.a, "fx.eur.ask", "1", 1, SKEIN_MSG_NOW), 0);
    MUST_BE(skein_msg_publish(c.a, "fx.eur.bid", "2", 1, SKEIN_MSG_NOW), 0);
    struct skein_msg message = msg_test_recv(c.b);
    bool whole = setting->dialect == SKEIN_MSG_DIALECT_SP;
    MUST(msg_test_is(message.topic, whole ? "fx." : "fx.eur.bid"));
    MUST(msg_test_is(message.body, whole ? "fx.eur.bid2" : "2"));
    MUST_BE(message.gap_count, 0);
    MUST_BE(msg_test_stats(c.a).unmatched_count,
            whole ? 0 : 1 + (setting->dialect == SKEIN_MSG_DIALECT_MSG));
    MUST_BE(skein_msg_send_batch(c.a, &message, 1, SKEIN_MSG_NOW), 1); /* forwarded unchanged */
    skein_msg_release(&message, 1);
    msg_test_expect_text(c.b, whole ? "fx.eur.bid2" : "2");
    MUST_BE(skein_msg_unsubscribe(c.b, "fx.*.bid", 8), 0);
    MUST_BE(skein_msg_unsubscribe(c.b, "fx.*.bid", 8), -SKEIN_ENOTFOUND);
    if (!whole)
        EVENTUALLY(skein_msg_wait_subscribers(c.a, "fx.eur.bid", 10, 1, SKEIN_MSG_NOW) < 0);
    couple_close(c);
}

static void
pushes_every_size(const struct setting *setting)
{
    static const size_t sizes[] = {0,    1,     255,   256, 1014,   2047, 2048,
                                   9000, 70000, 70000, 3,   600000, 5};
    static uint8_t data[600000];
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (uint8_t)(i * 7 + (i >> 8));
    struct couple c = couple_open(setting, SKEIN_MSG_PULL, SKEIN_MSG_PUSH);
    MUST_BE(skein_msg_send(c.b, "x", 1, SKEIN_MSG_NOW), -SKEIN_EAGAIN);
    MUST_BE(skein_msg_send(c.a, "x", 1, SKEIN_MSG_NOW), -EOPNOTSUPP);
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++)
        MUST_BE(skein_msg_send(c.b, data, sizes[i], msg_test_soon()), 0);
    msg_test_close(c.b); /* delivers what is queued */
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++) {
        struct skein_msg message = msg_test_recv(c.a);
        MUST(skein_bytes_equal(message.body, skein_bytes_static(data, sizes[i])));
        skein_msg_release(&message, 1);
    }
    msg_test_close(c.a);
}

enum { MIXED_COUNT = 3000, MIXED_BYTES_MAX = 100, MIXED_BUDGET_BYTES = 64 << 10 };

/* Queues the messages that fit, @step at a time, and checks that they arrive whole and in order
 * within the receiver's budget. **Returns** how many were queued. */
static size_t
push_mixed(const struct setting *setting, const struct skein_msg *messages, size_t step)
{
    struct skein_msg_options options = {.message_bytes_max = MIXED_BYTES_MAX,
                                        .peer_send_bytes_max = MIXED_BUDGET_BYTES,
                                        .peer_recv_bytes_max = MIXED_BUDGET_BYTES / 16};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    struct skein_msg_socket *push = msg_test_dial(
        SKEIN_MSG_PUSH, &options, msg_test_listen(pull, setting->url, NULL), setting->dialect);
    MUST_BE(skein_msg_wait_peers(push, 1, msg_test_soon()), 0);
    MUST_BE(skein_msg_flush(push, msg_test_soon()), 0);
    struct skein_msg refused[] = {messages[0], messages[1], messages[2], messages[3]};
    refused[2].body.count = MIXED_BYTES_MAX + 1;
    MUST_BE(skein_msg_send_batch(push, refused, 4, SKEIN_MSG_NOW), 2);
    size_t count = 2;
    for (int n; (n = skein_msg_send_batch(push, &messages[count], step, SKEIN_MSG_NOW)) > 0;)
        count += (size_t)n;
    for (size_t i = 0; i < count; i++) {
        struct skein_msg message = msg_test_recv(pull);
        MUST(skein_bytes_equal(message.body, messages[i].body));
        MUST_BE(message.part_count, messages[i].part_count);
        MUST(message.peer != 0 && msg_test_stats(pull).traffic.recv_queue_bytes <=
                                      options.peer_recv_bytes_max + MIXED_BYTES_MAX + 256);
        skein_msg_release(&message, 1);
    }
    MUST_BE(msg_test_stats(push).traffic.sent_count, count);
    MUST_BE(msg_test_stats(pull).traffic.received_count, count);
    MUST_BE(msg_test_stats(pull).traffic.recv_queue_bytes, 0);
    couple_close((struct couple){pull, push});
    return count;
}

static void
batches_keep_the_limits(const struct setting *setting)
{
    static struct skein_msg messages[MIXED_COUNT];
    static uint8_t data[2 * MIXED_BYTES_MAX];
    const struct skein_bytes part = skein_bytes_static("tail", 4);
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (uint8_t)i;
    for (size_t i = 0; i < MIXED_COUNT; i++) {
        messages[i] = skein_msg_of(data + i % 89, i % 97);
        messages[i].parts = &part;
        messages[i].part_count = i % 53 == 52;
    }
    MUST_BE(push_mixed(setting, messages, 200), push_mixed(setting, messages, 1));
}

static void
talks_both_ways(const struct setting *setting, enum skein_msg_pattern pattern)
{
    struct couple c = couple_open(setting, pattern, pattern);
    MUST_BE(skein_msg_wait_peers(c.a, 1, msg_test_soon()), 0);
    MUST_BE(skein_msg_wait_peers(c.b, 1, msg_test_soon()), 0);
    const struct skein_bytes parts[] = {{0}, skein_bytes_static("tail", 4)};
    struct skein_msg message = msg_test_text("head");
    message.parts = parts;
    message.part_count = 2;
    MUST_BE(skein_msg_send_batch(c.a, &message, 1, msg_test_soon()), 1);
    msg_test_send(c.b, "back");
    message = msg_test_recv(c.b);
    if (setting->dialect == SKEIN_MSG_DIALECT_SP)
        MUST(message.part_count == 0 && msg_test_is(message.body, "headtail"));
    else
        MUST(message.part_count == 2 && msg_test_is(message.body, "head") &&
             message.parts[0].count == 0 && msg_test_is(message.parts[1], "tail"));
    msg_test_expect_text(c.a, "back");
    couple_close(c);
    MUST(message.identity->name[0] == '\0' &&
         message.body.data[0] == 'h'); /* outlives its socket */
    skein_msg_release(&message, 1);
}

static void
surveys(const struct setting *setting)
{
    struct couple c = couple_open(setting, SKEIN_MSG_SURVEYOR, SKEIN_MSG_RESPONDENT);
    MUST_BE(skein_msg_wait_peers(c.a, 1, msg_test_soon()), 0);
    struct skein_msg questions[2] = {msg_test_text("over"), msg_test_text("open")};
    questions[0].tag = 1;
    questions[0].deadline_ns = skein_now_ns();
    questions[1].tag = 2;
    MUST_BE(skein_msg_send_batch(c.a, questions, 2, msg_test_soon()), 2);
    struct skein_msg message = msg_test_recv(c.a);
    MUST(message.tag == 1 && message.status == -SKEIN_EEOF && !message.identity);
    msg_test_echo(c.b);
    msg_test_echo(c.b);
    message = msg_test_recv(c.a);
    MUST(message.tag == 2 && message.status == 0 && msg_test_is(message.body, "open"));
    skein_msg_release(&message, 1);
    MUST_BE(msg_test_drops(c.a, SKEIN_MSG_DROP_LATE), 1);
    couple_close(c);
}

static void
routes(const struct setting *setting)
{
    static const enum skein_msg_pattern pairs[][2] = {{SKEIN_MSG_ROUTER, SKEIN_MSG_DEALER},
                                                      {SKEIN_MSG_ROUTER, SKEIN_MSG_REQ},
                                                      {SKEIN_MSG_REP, SKEIN_MSG_DEALER}};
    for (size_t i = 0; i < BASE_COUNT_OF(pairs); i++) {
        struct couple c = couple_open(setting, pairs[i][0], pairs[i][1]);
        msg_test_send(c.b, "question");
        struct skein_msg message = msg_test_recv(c.a), answer = msg_test_text("answer");
        MUST(msg_test_is(message.body, "question"));
        MUST_BE(skein_msg_reply(c.a, &message, &answer, msg_test_soon()), 0);
        msg_test_expect_text(c.b, "answer");
        if (pairs[i][0] == SKEIN_MSG_ROUTER) {
            bool unasked = i == 0 && setting->dialect != SKEIN_MSG_DIALECT_SP;
            answer.peer = message.peer + 1;
            MUST_BE(skein_msg_send_batch(c.a, &answer, 1, SKEIN_MSG_NOW), -SKEIN_ENOTFOUND);
            answer.peer = message.peer;
            MUST_BE(skein_msg_send_batch(c.a, &answer, 1, SKEIN_MSG_NOW),
                    unasked ? 1 : -SKEIN_EINVALID);
            if (unasked)
                msg_test_expect_text(c.b, "answer");
        }
        skein_msg_release(&message, 1);
        couple_close(c);
    }
}

static int
all_patterns(void *arg)
{
    static const char *const urls[] = {"tcp://127.0.0.1:0", "inproc://patterns"};
    for (unsigned i = 0; i < 4 * SKEIN_MSG_DIALECT_COUNT; i++) {
        struct setting setting = {i / 4, i & 1, urls[i >> 1 & 1]};
        replies_in_any_order(&setting);
        publishes_by_topic(&setting);
        pushes_every_size(&setting);
        if (setting.dialect == SKEIN_MSG_DIALECT_MSG && !setting.reversed)
            batches_keep_the_limits(&setting);
        talks_both_ways(&setting, SKEIN_MSG_PAIR);
        routes(&setting);
        if (setting.dialect != SKEIN_MSG_DIALECT_ZMTP) {
            talks_both_ways(&setting, SKEIN_MSG_BUS);
            surveys(&setting);
        }
    }
    return 0;
}

static int
one_port_for_all(void *arg)
{
    struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, NULL), *pulls[3];
    const char *url = msg_test_listen(push, "tcp://127.0.0.1:0", NULL);
    for (unsigned i = 0; i < 3; i++)
        pulls[i] = msg_test_dial(SKEIN_MSG_PULL, NULL, url, i);
    MUST_BE(skein_msg_wait_peers(push, 3, msg_test_soon()), 0);
    for (unsigned i = 0; i < 6; i++)
        msg_test_send(push, i < 3 ? "first" : "second");
    for (unsigned i = 0; i < 3; i++) {
        msg_test_expect_text(pulls[i], "first");
        msg_test_expect_text(pulls[i], "second");
        msg_test_close(pulls[i]);
    }
    msg_test_close(push);
    return 0;
}

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(all_patterns);
    net_test_run(one_port_for_all);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg patterns", tests, NULL, NULL);
}
