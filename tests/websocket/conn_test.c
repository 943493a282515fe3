/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an open connection stays bounded and responsive whatever its peer does, and is a conforming
 * stream. Both ends run over in-memory pipes, in virtual time. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "http/ws/conn.h"
#include "http/ws/deflate.h"
#include "http/ws/stream.h"
#include "tests/conformance/stream_suite.h"
#include "tests/support/clock_world.h"

static struct check check;

struct pair {
    struct skein_ws *server, *client;
};

static struct pair
open_pair(void)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    options.queue_bytes_max = 8192;
    struct skein_stream *ends[2];
    skein_assert(skein_stream_pipe(ends, 4096) == 0);
    struct ws_agreement server = {.compression = ws_deflate_available()}, client = server;
    client.is_client = true;
    return (struct pair){ws_open(ends[0], &options, &server), ws_open(ends[1], &options, &client)};
}

static void
close_pair(struct pair pair)
{
    skein_ws_close(pair.server, 0);
    skein_ws_close(pair.client, 0);
}

static bool
receives(struct skein_ws *ws, const char *text)
{
    struct skein_ws_message m;
    return skein_ws_recv(ws, &m, SKEIN_NEVER) == 0 && strcmp(m.data, text) == 0;
}

static int
receive_all(void *ws)
{
    struct skein_ws_message m;
    int rc;
    while ((rc = skein_ws_recv(ws, &m, SKEIN_NEVER)) == 0)
        continue;
    return rc;
}

static void
messages_wait_behind_fragments(void)
{
    struct pair p = open_pair();
    CHECK(&check, skein_ws_send(p.client, SKEIN_WS_TEXT, "\xff", 1, 0) == -SKEIN_EINVALID);
    CHECK(&check, skein_ws_send_fragment(p.client, SKEIN_WS_TEXT, "a\xc3", 2, false, 0) == 0);
    CHECK(&check, skein_ws_send(p.client, SKEIN_WS_TEXT, "later", 5, 0) == 0);
    CHECK(&check, skein_ws_ping(p.client) == 0);
    CHECK(&check,
          skein_ws_send_fragment(p.client, SKEIN_WS_TEXT, "", 0, true, 0) == -SKEIN_EINVALID);
    CHECK(&check, skein_ws_send_fragment(p.client, SKEIN_WS_TEXT, "\xa9", 1, true, 0) == 0);
    CHECK(&check, receives(p.server, "a\xc3\xa9") && receives(p.server, "later"));
    close_pair(p);
}

static void
closing_handshake(void)
{
    struct pair p = open_pair();
    struct skein_ws_info info;
    CHECK(&check, skein_ws_shutdown(p.client, SKEIN_WS_NO_CODE, NULL) == -SKEIN_EINVALID);
    CHECK(&check, skein_ws_send(p.server, SKEIN_WS_TEXT, "crossed", 7, 0) == 0);
    CHECK(&check, skein_ws_shutdown(p.client, 4000, "bye") == 0);
    CHECK(&check, skein_ws_send(p.client, SKEIN_WS_TEXT, "x", 1, 0) == -SKEIN_ECLOSED);
    CHECK(&check, receive_all(p.server) == -SKEIN_ECLOSED);
    skein_ws_info(p.server, &info);
    CHECK(&check, info.close_code == 4000 && strcmp(info.close_reason, "bye") == 0);
    CHECK(&check, receives(p.client, "crossed") && receive_all(p.client) == -SKEIN_ECLOSED);
    close_pair(p);
}

static void
silent_peer(void)
{
    struct pair p = open_pair();
    struct skein_ws_message m;
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    CHECK(&check,
          skein_task_spawn(&task, &scope, "peer", receive_all, p.client, SKEIN_STACK_SMALL) == 0);
    CHECK(&check,
          skein_ws_recv(p.server, &m, skein_deadline_in(1000 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    CHECK(&check, p.server->failure == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    ws_read_ahead_pause(p.client);
    uint64_t begun_ns = skein_now_ns();
    CHECK(&check,
          receive_all(p.server) == -ETIMEDOUT && skein_now_ns() - begun_ns <= 60 * SECOND_NS);
    close_pair(p);
}

static void
busy_user_answers_pings(void)
{
    struct pair p = open_pair();
    struct skein_ws_message in_hand, m;
    CHECK(&check, skein_ws_send(p.client, SKEIN_WS_TEXT, "one", 3, 0) == 0);
    CHECK(&check, skein_ws_recv(p.server, &in_hand, SKEIN_NEVER) == 0);
    CHECK(&check, skein_ws_send(p.client, SKEIN_WS_TEXT, "two", 3, 0) == 0);
    CHECK(&check, skein_ws_send_fragment(p.client, SKEIN_WS_TEXT, "thr", 3, false, 0) == 0);
    CHECK(&check,
          skein_ws_recv(p.client, &m, skein_deadline_in(1000 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    CHECK(&check, strcmp(in_hand.data, "one") == 0 && receives(p.server, "two"));
    CHECK(&check, skein_ws_send_fragment(p.client, SKEIN_WS_TEXT, "ee", 2, true, 0) == 0);
    CHECK(&check, skein_ws_shutdown(p.client, 4000, NULL) == 0);
    (void)!skein_sleep(skein_deadline_in(10 * SECOND_NS));
    /* The close frame takes effect in its turn, so the last message can still be answered. */
    CHECK(&check, receives(p.server, "three"));
    CHECK(&check, skein_ws_send(p.server, SKEIN_WS_TEXT, "done", 4, 0) == 0);
    CHECK(&check, receive_all(p.server) == -SKEIN_ECLOSED && receives(p.client, "done"));
    close_pair(p);
}

static void
busy_user_slows_the_peer(void)
{
    static const char body[1000];
    struct pair p = open_pair();
    struct skein_ws_message m;
    int count = 0;
    p.client->window_bits = 0;
    while (count < 1000 && skein_ws_send(p.client, SKEIN_WS_BINARY, body, sizeof(body),
                                         skein_deadline_in(SECOND_NS)) == 0)
        count++;
    CHECK(&check, count < 1000);
    while (skein_ws_recv(p.server, &m, skein_deadline_in(SECOND_NS)) == 0)
        count--;
    CHECK(&check, count == 0);
    close_pair(p);
}

/* The peer takes minutes for one message, and cannot see a ping behind it. */
static void
slow_reader_is_alive(void)
{
    static char large[200000];
    struct pair p = open_pair();
    struct skein_ws_message m;
    ws_read_ahead_pause(p.client);
    p.server->window_bits = 0;
    p.server->options.write_ns = 1000 * SECOND_NS;
    CHECK(&check, skein_ws_send(p.server, SKEIN_WS_BINARY, large, sizeof(large), 0) == 0);
    CHECK(&check,
          skein_ws_recv(p.server, &m, skein_deadline_in(200 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    CHECK(&check, skein_ws_recv(p.client, &m, SKEIN_NEVER) == 0 && m.count == sizeof(large));
    close_pair(p);
}

static void
ping_flood_stays_bounded(void)
{
    struct pair p = open_pair();
    struct skein_ws_message m;
    ws_read_ahead_pause(p.client);
    for (int i = 0; i < 10000; i++) {
        CHECK(&check, skein_ws_ping(p.client) == 0);
        CHECK(&check, skein_ws_recv(p.server, &m, skein_deadline_in(1)) == -SKEIN_ETIMEDOUT);
    }
    CHECK(&check, p.server->queue.bytes > 8192 && p.server->queue.bytes < 80000);
    close_pair(p);
}

static void
broadcast_drops_the_slow_peer(void)
{
    struct pair fast = open_pair(), slow = open_pair();
    struct skein_ws_group *group = skein_ws_group_open();
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    CHECK(&check, skein_task_spawn(&task, &scope, "handler", receive_all, slow.server,
                                   SKEIN_STACK_SMALL) == 0);
    ws_read_ahead_pause(slow.client);
    skein_ws_group_join(group, slow.server);
    skein_ws_group_join(group, fast.server);
    skein_ws_group_join(group, fast.server);
    uint64_t slept_ns = 0, begun_ns = skein_now_ns();
    ssize_t reached = 0;
    for (int i = 0; i < 1000; i++) {
        char text[300];
        int length = snprintf(text, sizeof(text), "%299d", i);
        reached = skein_ws_broadcast(group, SKEIN_WS_TEXT, text, (size_t)length);
        CHECK(&check, (i > 0 || reached == 2) && receives(fast.client, text));
        skein_sleep(skein_deadline_in(20 * MS_NS));
        slept_ns += 20 * MS_NS;
    }
    skein_scope_join(&scope);
    CHECK(&check, task.result == -ENOBUFS && skein_now_ns() - begun_ns < slept_ns + SECOND_NS);
    CHECK(&check, reached == 1 && skein_ws_group_dropped_count(group) == 1);
    close_pair(slow);
    skein_ws_group_leave(group, fast.server);
    CHECK(&check, skein_ws_broadcast(group, SKEIN_WS_BINARY, "", 0) == 0);
    skein_ws_group_close(group);
    close_pair(fast);
}

static int
receive_slowly(void *ws)
{
    struct skein_ws_message m;
    for (int i = 0; i < 400; i++) {
        if (skein_ws_recv(ws, &m, SKEIN_NEVER) < 0 || m.count != 5000)
            return -1;
        skein_sleep(skein_deadline_in(20 * MS_NS));
    }
    return 0;
}

static int
post(void *group, size_t index)
{
    static const char picture[5000];
    for (int i = 0; i < 10; i++)
        CHECK(&check, skein_ws_broadcast(group, SKEIN_WS_BINARY, picture, sizeof(picture)) == 1);
    return 0;
}

/* Forty senders post far more than the queue holds, and never yield by themselves. */
static void
broadcast_slows_the_senders(void)
{
    struct pair p = open_pair();
    struct skein_ws_group *group = skein_ws_group_open();
    struct skein_scope scope;
    struct skein_task task;
    p.server->window_bits = 0;
    skein_scope_init(&scope);
    skein_ws_group_join(group, p.server);
    CHECK(&check, skein_task_spawn(&task, &scope, "member", receive_slowly, p.client,
                                   SKEIN_STACK_SMALL) == 0);
    CHECK(&check, skein_for_each(40, 40, post, group) == 0);
    skein_scope_join(&scope);
    CHECK(&check, task.result == 0 && skein_ws_group_dropped_count(group) == 0);
    skein_ws_group_close(group);
    close_pair(p);
}

/* Neither the side that goes away nor its peer may take that for the end of the data. */
static void
going_away_cuts_a_stream(void)
{
    struct pair p = open_pair();
    struct skein_stream *client = skein_ws_stream(p.client), *server = skein_ws_stream(p.server);
    char got[8];
    CHECK(&check, skein_stream_write(server, "part", 4, SKEIN_NEVER) == 0);
    CHECK(&check, skein_ws_shutdown(p.server, SKEIN_WS_GOING_AWAY, NULL) == 0);
    CHECK(&check, skein_stream_shutdown(server, SKEIN_NEVER) == -EPIPE);
    CHECK(&check, skein_stream_read(client, got, sizeof(got), SKEIN_NEVER) == 4);
    CHECK(&check, skein_stream_read(client, got, sizeof(got), SKEIN_NEVER) == -ECONNRESET);
    skein_stream_close(client);
    CHECK(&check, skein_stream_read(server, got, sizeof(got), SKEIN_NEVER) == -ECONNRESET);
    skein_stream_close(server);
}

static void
a_failed_write_cuts_a_stream(void)
{
    static char data[4 << 20];
    struct pair p = open_pair();
    struct skein_stream *client = skein_ws_stream(p.client), *server = skein_ws_stream(p.server);
    ssize_t n;
    CHECK(&check, skein_stream_write(server, data, sizeof(data), 0) == -SKEIN_ETIMEDOUT);
    CHECK(&check, skein_stream_shutdown(server, 0) == -EPIPE);
    while ((n = skein_stream_read(client, data, sizeof(data), SKEIN_NEVER)) > 0)
        continue;
    CHECK(&check, n == -ECONNRESET);
    skein_stream_close(client);
    skein_stream_close(server);
}

/* A client may subscribe to every topic. If each call searched all of its groups, this case would
 * take many minutes. */
static void
member_of_many_groups(void)
{
    static struct skein_ws_group *groups[300000];
    const size_t count = BASE_COUNT_OF(groups);
    struct pair p = open_pair();
    for (size_t i = 0; i < count; i++)
        groups[i] = skein_ws_group_open();
    for (size_t i = 0; i < 2 * count; i++)
        skein_ws_group_join(groups[i % count], p.server);
    CHECK(&check, skein_ws_broadcast(groups[count / 2], SKEIN_WS_TEXT, "once", 4) == 1);
    CHECK(&check, receives(p.client, "once"));
    for (size_t i = count - 1; i > 1; i--) {
        skein_ws_group_leave(groups[i], p.server);
        CHECK(&check, skein_ws_broadcast(groups[i], SKEIN_WS_TEXT, "", 0) == 0);
    }
    skein_ws_group_close(groups[0]);
    groups[0] = skein_ws_group_open();
    skein_ws_group_join(groups[0], p.server);
    CHECK(&check, skein_ws_broadcast(groups[0], SKEIN_WS_TEXT, "", 0) == 1);
    close_pair(p);
    for (size_t i = 0; i < count; i++) {
        CHECK(&check, skein_ws_broadcast(groups[i], SKEIN_WS_TEXT, "", 0) == 0);
        skein_ws_group_close(groups[i]);
    }
}

/* A queue is limited by the size of its frames, so a frame must not hold much more than that. */
static void
compressed_frame_is_small(void)
{
    static const char zeros[100000];
    struct bytes frame = ws_frame_encode(WS_FINAL | WS_BINARY, zeros, sizeof(zeros), NULL,
                                         ws_deflate_available() ? 15 : 0);
    CHECK(&check, frame.buf->capacity_bytes < 2 * frame.count);
    bytes_unref(&frame);
}

static void
records_keep_boundaries(void)
{
    static const char records[] = "\0\0\0\0\0\0\0\3one\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1!";
    for (size_t cut = 0; cut < sizeof(records); cut++) {
        struct pair p = open_pair();
        struct skein_stream *stream = ws_stream_of_records(p.client);
        char got[11];
        CHECK(&check, skein_stream_write(stream, records, cut, SKEIN_NEVER) == 0);
        CHECK(&check, skein_stream_write(stream, records + cut, sizeof(records) - 1 - cut,
                                         SKEIN_NEVER) == 0);
        CHECK(&check,
              receives(p.server, "one") && receives(p.server, "") && receives(p.server, "!"));
        CHECK(&check, skein_ws_send(p.server, SKEIN_WS_BINARY, "one", 3, 0) == 0);
        CHECK(&check, skein_stream_read_all(stream, got, cut % 11, SKEIN_NEVER) == 0);
        CHECK(&check,
              skein_stream_read_all(stream, got + cut % 11, 11 - cut % 11, SKEIN_NEVER) == 0);
        CHECK(&check, memcmp(got, records, 11) == 0);
        skein_stream_close(stream);
        skein_ws_close(p.server, SKEIN_NEVER);
    }
}

/* One side sends its request and shuts down, and the other side takes long to answer. */
static void
half_closed_stream_waits(bool peer_reads_to_the_end)
{
    struct pair p = open_pair();
    struct skein_stream *asker = skein_ws_stream(p.client), *worker = skein_ws_stream(p.server);
    char got[8];
    CHECK(&check, skein_stream_write(asker, "job", 3, SKEIN_NEVER) == 0);
    CHECK(&check, skein_stream_shutdown(asker, SKEIN_NEVER) == 0);
    CHECK(&check, skein_stream_read(worker, got, sizeof(got), SKEIN_NEVER) == 3);
    if (peer_reads_to_the_end)
        CHECK(&check, skein_stream_read(worker, got, sizeof(got), SKEIN_NEVER) == 0);
    CHECK(&check, skein_stream_read(asker, got, sizeof(got), skein_deadline_in(1000 * SECOND_NS)) ==
                      -SKEIN_ETIMEDOUT);
    CHECK(&check, skein_stream_write(worker, "done", 4, SKEIN_NEVER) == 0);
    CHECK(&check, skein_stream_read(asker, got, sizeof(got), SKEIN_NEVER) == 4);
    CHECK(&check, skein_stream_read(worker, got, sizeof(got), SKEIN_NEVER) == 0);
    /* A peer that stops answering is still given up. */
    ws_read_ahead_pause(p.server);
    CHECK(&check, skein_stream_read(asker, got, sizeof(got), skein_deadline_in(100 * SECOND_NS)) ==
                      -ETIMEDOUT);
    skein_stream_close(asker);
    skein_stream_close(worker);
}

static int
open_streams(void *arg, struct skein_stream *out_ends[2])
{
    struct pair p = open_pair();
    p.server->window_bits = p.client->window_bits = 0; /* the suite floods with zeros */
    out_ends[0] = skein_ws_stream(p.client);
    out_ends[1] = skein_ws_stream(p.server);
    return 0;
}

static int
all_cases(void *arg)
{
    messages_wait_behind_fragments();
    closing_handshake();
    silent_peer();
    busy_user_answers_pings();
    busy_user_slows_the_peer();
    slow_reader_is_alive();
    ping_flood_stays_bounded();
    broadcast_drops_the_slow_peer();
    broadcast_slows_the_senders();
    going_away_cuts_a_stream();
    a_failed_write_cuts_a_stream();
    compressed_frame_is_small();
    records_keep_boundaries();
    half_closed_stream_waits(false);
    half_closed_stream_waits(true);
    member_of_many_groups();
    stream_suite_run(&check, &(struct stream_subject){.name = "websocket", .open = open_streams});
    return 0;
}

static void
connections(void **state)
{
    struct clock_world world;
    clock_world_open(&world);
    assert_int_equal(clock_world_run(&world, (struct skein_shard_options){0}, all_cases, NULL), 0);
    clock_world_close(&world);
    assert_int_equal(check.failed_count, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(connections)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
