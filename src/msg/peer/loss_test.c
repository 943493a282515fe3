/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no end of a connection loses a message without a count, also with peers that confirm
 * nothing, and half-received messages stay within the budget. */
#include "tests/support/net_fixture.h"

#include <errno.h>

#include "msg/peer.h"
#include "msg/peer/control.h"
#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define SP_PUSH 0x50
#define SP_PULL 0x51
#define SP_GREETING_BYTES 8
#define ZMTP_GREETING_BYTES 64

static struct skein_stream *
connect_raw(const char *url)
{
    struct skein_endpoint endpoint;
    struct skein_stream *stream = NULL;
    char why[128];
    MUST_BE(skein_net_parse(url + strlen("tcp://"), &endpoint, why), 0);
    MUST_BE(skein_stream_connect(&stream, &endpoint, NULL, msg_test_soon()), 0);
    return stream;
}

static void
put(struct skein_stream *stream, const void *data, size_t count)
{
    MUST_BE(skein_stream_write(stream, data, count, msg_test_soon()), 0);
}

static void
skip_bytes(struct skein_stream *stream, size_t count)
{
    uint8_t data[128];
    MUST_BE(skein_stream_read_all(stream, data, count, msg_test_soon()), 0);
}

static struct skein_stream *
connect_sp(const char *url, uint8_t protocol)
{
    struct skein_stream *stream = connect_raw(url);
    put(stream, (const uint8_t[]){0, 'S', 'P', 0, 0, protocol, 0, 0}, SP_GREETING_BYTES);
    skip_bytes(stream, SP_GREETING_BYTES);
    return stream;
}

static struct skein_stream *
connect_zmtp_push(const char *url, const void *frames, size_t frame_bytes)
{
    static const uint8_t greeting[ZMTP_GREETING_BYTES] = {0xff, [9] = 0x7f, 3,   1,
                                                          'N',  'U',        'L', 'L'};
    static const char ready[] = "\4\x1a\5READY\x0bSocket-Type\0\0\0\4PUSH";
    struct skein_stream *stream = connect_raw(url);
    put(stream, greeting, sizeof(greeting));
    /* In one write, so that the connection is never quiet before the frames. */
    struct iovec iov[] = {{(void *)ready, sizeof(ready) - 1}, {(void *)frames, frame_bytes}};
    MUST_BE(skein_stream_writev(stream, iov, 2, msg_test_soon()), 0);
    skip_bytes(stream, sizeof(greeting) + sizeof(ready) - 1);
    return stream;
}

/* Dials as a Skein publisher whose connection @id replaces the one before it. */
static struct skein_stream *
connect_publisher(const char *url, uint8_t id)
{
    enum { HELLO_BYTES = 40 };
    uint8_t frame[FRAME_DATA_HEADER_BYTES + HELLO_BYTES];
    const uint8_t hello[HELLO_BYTES] = {1,        SKEIN_MSG_PUB, [4] = 0xff,
                                        0xff,     0xff,          0xff,
                                        [15] = 7, [23] = id,     [31] = (uint8_t)(id - 1)};
    frame_put_data(frame, FRAME_CONTROL, CONTROL_HELLO, 0, HELLO_BYTES);
    memcpy(frame + FRAME_DATA_HEADER_BYTES, hello, HELLO_BYTES);
    struct skein_stream *stream = connect_raw(url);
    put(stream, frame, sizeof(frame));
    return stream;
}

/* Each character of @bodies becomes one publication. */
static void
put_publications(struct skein_stream *stream, const char *bodies)
{
    for (uint32_t i = 0; bodies[i]; i++) {
        uint8_t frame[22];
        *frame_put_topic(frame, 0, 1, 0, i, 1) = 't';
        frame[sizeof(frame) - 1] = (uint8_t)bodies[i];
        put(stream, frame, sizeof(frame));
    }
}

/* A busy machine must not make the replaced connection look silent. */
static void
keep_replaced_connection(void *arg, const struct skein_msg_event *event)
{
    struct msg_peer **replaced = arg;
    if (event->kind == SKEIN_MSG_CONNECTED && *replaced)
        skein_timer_cancel(&(*replaced)->timer);
}

/* The inbox is empty when the second connection begins, and the rest of the first comes later. */
static void
a_delayed_connection_stays_before_its_successor(void)
{
    struct msg_peer *replaced = NULL;
    struct skein_msg_options options = {.on_event = keep_replaced_connection, .arg = &replaced};
    struct skein_msg_socket *sub = msg_test_open(SKEIN_MSG_SUB, &options);
    const char *url = msg_test_listen(sub, TCP, NULL);
    MUST_BE(skein_msg_subscribe(sub, "t", 1), 0);
    struct skein_stream *first = connect_publisher(url, 1);
    EVENTUALLY(msg_test_stats(sub).connect_count == 1);
    replaced = sub->peers.ready[0];
    struct skein_stream *second = connect_publisher(url, 2);
    EVENTUALLY(msg_test_stats(sub).connect_count == 2);
    put_publications(second, "34");
    put_publications(first, "12");
    MUST_BE(skein_stream_shutdown(first, msg_test_soon()), 0);
    EVENTUALLY(msg_test_stats(sub).traffic.received_count == 4);
    for (int body = '1'; body <= '4'; body++) {
        struct skein_msg message = msg_test_recv(sub);
        MUST_BE(message.body.data[0], body);
        MUST_BE(message.flags, body == '3' ? SKEIN_MSG_RECONNECTED : 0);
        skein_msg_release(&message, 1);
    }
    skein_stream_close(first);
    skein_stream_close(second);
    msg_test_abort(sub);
}

/* Any byte for a producer that has closed would make its kernel discard what it still holds. */
static void
a_backlog_is_not_probed(void)
{
    enum { COUNT = 50 };
    struct skein_msg_options options = {.heartbeat_ns = 50 * MS_NS,
                                        .heartbeat_timeout_ns = 60000 * MS_NS,
                                        .peer_recv_bytes_max = 1};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    char jobs[COUNT][5], byte;
    for (size_t i = 0; i < COUNT; i++)
        memcpy(jobs[i], "\0\3job", sizeof(jobs[i]));
    struct skein_stream *push =
        connect_zmtp_push(msg_test_listen(pull, TCP, NULL), jobs, sizeof(jobs));
    MUST_BE(skein_stream_read(push, &byte, 1, skein_deadline_in(300 * MS_NS)), -SKEIN_ETIMEDOUT);
    for (size_t i = 0; i < COUNT; i++)
        msg_test_expect_text(pull, "job");
    skip_bytes(push, 9); /* now that it is quiet, a PING comes */
    put(push, "\0\3jo", 4);
    skein_stream_close(push);
    EVENTUALLY(msg_test_drops(pull, SKEIN_MSG_DROP_DISCONNECTED) == 1);
    msg_test_close(pull);
}

/* The sender gives up and closes, and its kernel holds what the receiver has no room for. */
static void
a_slow_receiver_gets_the_rest(void)
{
    enum { COUNT = 1000 };
    static const char job[1000];
    static const struct skein_socket_option small = {SKEIN_SOCKET_RECV_BUFFER_BYTES, 16384};
    struct skein_msg_options options = {.heartbeat_ns = 20 * MS_NS,
                                        .heartbeat_timeout_ns = 60000 * MS_NS,
                                        .peer_recv_bytes_max = 1};
    struct skein_msg_endpoint_options endpoint = {
        .transport_options = &(struct skein_net_options){.options = &small, .option_count = 1}};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    struct skein_msg_socket *push =
        msg_test_dial(SKEIN_MSG_PUSH, NULL, msg_test_listen(pull, TCP, &endpoint), 0);
    uint64_t written_count = 0;
    for (size_t i = 0; i < COUNT && written_count == i; i++) {
        MUST_BE(skein_msg_send(push, job, sizeof(job), msg_test_soon()), 0);
        written_count += skein_msg_flush(push, skein_deadline_in(200 * MS_NS)) == 0;
    }
    EVENTUALLY(push->peers.ready[0]->control.peer_is_busy);
    MUST_BE(skein_msg_close(push, SKEIN_MSG_NOW, NULL), -SKEIN_ETIMEDOUT);
    skein_sleep(skein_deadline_in(5 * options.heartbeat_ns));
    while (written_count-- > 0) {
        struct skein_msg message = msg_test_recv(pull);
        skein_msg_release(&message, 1);
    }
    msg_test_close(pull);
}

enum ending { READS_ALL, RESETS, NEVER_READS, IS_DISCONNECTED, ENDING_COUNT };

static void
note_peer(void *arg, const struct skein_msg_peer_info *info)
{
    *(uint64_t *)arg = info->peer;
}

static void
every_ending_is_counted(enum ending ending)
{
    struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, NULL);
    struct skein_stream *pull = connect_sp(msg_test_listen(push, TCP, NULL), SP_PULL);
    msg_test_send(push, "1");
    msg_test_send(push, "2");
    MUST_BE(skein_msg_flush(push, msg_test_soon()), 0);
    skip_bytes(pull, ending == READS_ALL ? 18 : 9);
    uint64_t peer = 0;
    skein_msg_peers_visit(push, note_peer, &peer);
    if (ending == IS_DISCONNECTED)
        MUST_BE(skein_msg_disconnect(push, peer), 0);
    if (ending == RESETS)
        MUST_BE(skein_net_set(skein_stream_socket(pull), SKEIN_SOCKET_LINGER_S, 0), 0);
    if (ending == READS_ALL || ending == RESETS) {
        skein_stream_close(pull);
        pull = NULL;
        EVENTUALLY(msg_test_stats(push).peer_count == 0);
    }
    struct skein_msg_close_report report;
    MUST_BE(skein_msg_close(push, skein_deadline_in(400 * MS_NS), &report),
            ending == NEVER_READS ? -SKEIN_ETIMEDOUT : 0);
    MUST_BE(report.stats.unconfirmed_count, ending == READS_ALL ? 0 : 2);
    skein_stream_close(pull);
}

#define LARGE_BYTES ((size_t)1 << 17)

static void
start_large(struct skein_stream *stream)
{
    put(stream, (const uint8_t[]){0, 0, 0, 0, 0, LARGE_BYTES >> 16, 0, 0, 'x'}, 9);
}

static void
send_large(void *socket)
{
    static const char large[LARGE_BYTES];
    MUST_BE(skein_msg_send(socket, large, sizeof(large), msg_test_soon()), 0);
}

static void
half_messages_stay_within_the_budget(void)
{
    enum { PEER_COUNT = 10 };
    struct skein_msg_options options = {.recv_bytes_max = 4 * LARGE_BYTES,
                                        .heartbeat_timeout_ns = 300 * MS_NS};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    const char *url = msg_test_listen(pull, TCP, NULL);
    struct skein_stream *stalled[PEER_COUNT];
    for (size_t i = 0; i < PEER_COUNT; i++)
        start_large(stalled[i] = connect_sp(url, SP_PUSH));
    struct skein_msg_socket *push = msg_test_dial(SKEIN_MSG_PUSH, NULL, url, SKEIN_MSG_DIALECT_SP);
    msg_test_send(push, "small");
    msg_test_expect_text(pull, "small");
    send_large(push);
    struct skein_msg message;
    for (uint64_t until_ns = msg_test_soon();
         skein_msg_recv(pull, &message, skein_deadline_in(MS_NS)) < 0;)
        MUST(pull->partials.bytes <= options.recv_bytes_max && skein_now_ns() < until_ns);
    MUST_BE(message.body.count, LARGE_BYTES);
    skein_msg_release(&message, 1);
    MUST(msg_test_drops(pull, SKEIN_MSG_DROP_DISCONNECTED) > 0);
    for (size_t i = 0; i < PEER_COUNT; i++)
        skein_stream_close(stalled[i]);
    EVENTUALLY(msg_test_drops(pull, SKEIN_MSG_DROP_DISCONNECTED) == PEER_COUNT);
    EVENTUALLY(pull->partials.bytes == 0);
    msg_test_close(push);
    msg_test_close(pull);
}

/* Each sender holds a reservation and needs a larger one for its next part. */
static void
growing_messages_do_not_deadlock(void)
{
    enum { PEER_COUNT = 6, PART_COUNT = 8 };
    static const char large[LARGE_BYTES];
    struct skein_msg_options options = {.recv_bytes_max = 4 * LARGE_BYTES};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options), *pushes[PEER_COUNT];
    const char *url = msg_test_listen(pull, TCP, NULL);
    struct skein_bytes parts[PART_COUNT];
    for (size_t i = 0; i < PART_COUNT; i++)
        parts[i] = skein_bytes_static(large, sizeof(large));
    for (size_t i = 0; i < PEER_COUNT; i++) {
        pushes[i] = msg_test_dial(SKEIN_MSG_PUSH, NULL, url, SKEIN_MSG_DIALECT_ZMTP);
        MUST_BE(skein_msg_wait_peers(pushes[i], 1, msg_test_soon()), 0);
    }
    struct skein_msg message = {.parts = parts, .part_count = PART_COUNT};
    for (size_t i = 0; i < PEER_COUNT; i++)
        MUST_BE(skein_msg_send_batch(pushes[i], &message, 1, SKEIN_MSG_NOW), 1);
    for (size_t i = 0; i < PEER_COUNT; i++) {
        message = msg_test_recv(pull);
        MUST_BE(message.part_count, PART_COUNT);
        skein_msg_release(&message, 1);
    }
    for (size_t i = 0; i < PEER_COUNT; i++)
        msg_test_close(pushes[i]);
    msg_test_close(pull);
}

static void
answered_requests_are_confirmed(enum skein_msg_pattern asks, enum skein_msg_pattern answers,
                                enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *server = msg_test_open(answers, NULL);
    struct skein_msg_socket *client =
        msg_test_dial(asks, NULL, msg_test_listen(server, TCP, NULL), dialect);
    MUST_BE(skein_msg_wait_peers(client, 1, msg_test_soon()), 0);
    for (int i = 0; i < 20; i++) {
        struct skein_msg question = msg_test_text("?");
        question.deadline_ns = SKEIN_NEVER;
        MUST_BE(skein_msg_send_batch(client, &question, 1, msg_test_soon()), 1);
        struct skein_msg request = msg_test_recv(server);
        MUST_BE(skein_msg_reply(server, &request, &request, msg_test_soon()), 0);
        skein_msg_release(&request, 1);
        msg_test_expect_text(client, "?");
    }
    msg_test_abort(server);
    EVENTUALLY(msg_test_stats(client).peer_count == 0);
    MUST_BE(msg_test_stats(client).unconfirmed_count, 0);
    msg_test_abort(client);
}

static int
all_cases(void *arg)
{
    answered_requests_are_confirmed(SKEIN_MSG_REQ, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_MSG);
    answered_requests_are_confirmed(SKEIN_MSG_REQ, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_SP);
    answered_requests_are_confirmed(SKEIN_MSG_DEALER, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_MSG);
    answered_requests_are_confirmed(SKEIN_MSG_DEALER, SKEIN_MSG_REP, SKEIN_MSG_DIALECT_ZMTP);
    answered_requests_are_confirmed(SKEIN_MSG_SURVEYOR, SKEIN_MSG_RESPONDENT,
                                    SKEIN_MSG_DIALECT_MSG);
    a_delayed_connection_stays_before_its_successor();
    a_backlog_is_not_probed();
    a_slow_receiver_gets_the_rest();
    for (enum ending ending = 0; ending < ENDING_COUNT; ending++)
        every_ending_is_counted(ending);
    half_messages_stay_within_the_budget();
    growing_messages_do_not_deadlock();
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
    return cmocka_run_group_tests_name("msg loss", tests, NULL, NULL);
}
