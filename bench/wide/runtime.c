/* SPDX-License-Identifier: Apache-2.0 */
/* The runtime and QUIC, whose peers are in go/runtime.go. SIZE counts fibers, timers or bytes. */
#include <stdlib.h>

#include "bench/wide/turns.h"
#include "skein/core.h"
#include "skein/quic.h"

#define STEP_COUNT 100
#define CHANNEL_CAPACITY 16
#define ETHERNET_BYTES 1452
#define PROTOCOL "wide"

static struct skein_channel channel;
static struct skein_mutex mutex;
static char piece[65536];

/* SIZE fibers run @fn, in which each does @units of work. */
static void
repeat_in_fibers(void (*fn)(void *), size_t units)
{
    while (wide_next(wide_size * units)) {
        struct skein_scope scope;
        skein_scope_init(&scope);
        for (size_t i = 0; i < wide_size; i++)
            wide_check(skein_spawn(&scope, "case", fn, NULL, SKEIN_STACK_SMALL));
        skein_scope_join(&scope);
    }
}

static void
yield(void *arg)
{
    skein_yield();
}

static void
spawn(void)
{
    repeat_in_fibers(yield, 1);
}

static void
nap(void *arg)
{
    (void)skein_sleep(skein_deadline_in((uint64_t)(1 + random() % 10) * SKEIN_MS));
}

static void
sleepers(void)
{
    repeat_in_fibers(nap, 1);
}

static void
send_items(void *arg)
{
    for (int i = 0; i < STEP_COUNT; i++)
        wide_check(skein_channel_send(&channel, &i, SKEIN_NEVER));
}

static void
receive_items(void *arg)
{
    for (int item; skein_channel_recv(&channel, &item, SKEIN_NEVER) == 0;)
        continue;
}

static void
channels(void)
{
    wide_check(skein_channel_init(&channel, sizeof(int), CHANNEL_CAPACITY));
    wide_check(skein_spawn(skein_shard_scope(), "case", receive_items, NULL, SKEIN_STACK_SMALL));
    repeat_in_fibers(send_items, STEP_COUNT);
}

static void
hold_mutex(void *arg)
{
    for (int i = 0; i < STEP_COUNT; i++) {
        wide_check(skein_mutex_lock(&mutex, SKEIN_NEVER));
        skein_yield();
        skein_mutex_unlock(&mutex);
    }
}

static void
mutexes(void)
{
    skein_mutex_init(&mutex);
    repeat_in_fibers(hold_mutex, STEP_COUNT);
}

static int64_t
nothing(void *arg)
{
    return 0;
}

static void
call_shard(void *arg)
{
    for (int i = 0; i < STEP_COUNT; i++)
        wide_check(skein_call(1, nothing, NULL, SKEIN_NEVER));
}

static void
shard_calls(void)
{
    repeat_in_fibers(call_shard, STEP_COUNT);
}

static void
call_helper(void *arg)
{
    for (int i = 0; i < STEP_COUNT; i++)
        wide_check(skein_work(nothing, NULL));
}

static void
helper_calls(void)
{
    repeat_in_fibers(call_helper, STEP_COUNT);
}

static void
timers(void)
{
    struct skein_timer *all = calloc(wide_size, sizeof *all);
    for (size_t i = 0; i < wide_size; i++)
        skein_timer_init(&all[i], yield, NULL);
    while (wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++)
            skein_timer_arm(&all[i], skein_deadline_in((600000 + i * 997 % 1000) * SKEIN_MS));
    }
}

static void
sleep_for_ever(void *arg)
{
    (void)skein_sleep(SKEIN_NEVER);
}

static void
idle(void)
{
    while (wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++)
            wide_check(
                skein_spawn(skein_shard_scope(), "case", sleep_for_ever, NULL, SKEIN_STACK_SMALL));
        (void)skein_sleep(skein_deadline_in(200 * SKEIN_MS)); /* all begin to run */
    }
}

/* Both ends of QUIC run on one shard. A stream carries SIZE bytes, and one byte comes back. */
static struct skein_quic *server, *client;

static void
answer_streams(void *conn)
{
    for (struct skein_stream *stream; skein_quic_stream_accept(conn, &stream, SKEIN_NEVER) == 0;) {
        for (size_t got = 0; got < wide_size;)
            got += wide_check(skein_stream_read(stream, piece, sizeof piece, SKEIN_NEVER));
        wide_check(skein_stream_write(stream, piece, 1, SKEIN_NEVER));
        skein_stream_close(stream);
    }
    skein_quic_conn_close(conn);
}

static void
accept_connections(void *arg)
{
    for (struct skein_quic_conn *conn;
         skein_quic_accept(server, PROTOCOL, &conn, SKEIN_NEVER) == 0;)
        wide_check(
            skein_spawn(skein_shard_scope(), "conn", answer_streams, conn, SKEIN_STACK_LARGE));
}

static struct skein_quic *
open_endpoint(const struct skein_tls_options *credentials)
{
    struct skein_quic_options options = {.packet_bytes = ETHERNET_BYTES};
    struct skein_endpoint loopback;
    struct skein_quic *quic;
    wide_check(skein_net_parse("127.0.0.1:0", &loopback, NULL));
    wide_check(skein_tls_open_why(&options.tls, credentials, NULL));
    wide_check(skein_quic_open_why(&quic, &loopback.addr, &options, NULL));
    return quic;
}

static struct skein_quic_conn *
connect_quic(void)
{
    struct skein_addr addr;
    const struct skein_quic_peer peer = {.name = "localhost", .addrs = &addr, .addr_count = 1};
    struct skein_quic_conn *conn;
    if (!server) {
        server =
            open_endpoint(&(struct skein_tls_options){.certificate = {"ecdsa.pem", "ecdsa.key"}});
        client = open_endpoint(&(struct skein_tls_options){.ca_file = "ecdsa.pem"});
        wide_check(skein_quic_listen(server, PROTOCOL));
        wide_check(
            skein_spawn(skein_shard_scope(), "quic", accept_connections, NULL, SKEIN_STACK_LARGE));
    }
    skein_quic_local(server, &addr);
    wide_check(skein_quic_connect(client, &peer, PROTOCOL, &conn, NULL, SKEIN_NEVER));
    return conn;
}

static void
use_stream(struct skein_quic_conn *conn)
{
    struct skein_stream *stream;
    wide_check(skein_quic_stream_open(conn, &stream, SKEIN_NEVER));
    for (size_t left = wide_size, bytes; left > 0; left -= bytes) {
        bytes = left < sizeof piece ? left : sizeof piece;
        wide_check(skein_stream_write(stream, piece, bytes, SKEIN_NEVER));
    }
    wide_check(skein_stream_read_all(stream, piece, 1, SKEIN_NEVER));
    skein_stream_close(stream);
}

static void
quic_streams(void)
{
    struct skein_quic_conn *conn = connect_quic();
    while (wide_next(1))
        use_stream(conn);
}

static void
quic_handshakes(void)
{
    while (wide_next(1)) {
        struct skein_quic_conn *conn = connect_quic();
        use_stream(conn);
        skein_quic_conn_abort(conn, 0);
        skein_quic_conn_close(conn);
    }
}

const struct wide_case wide_cases[] = {
    {"spawn", spawn, NULL, 1},
    {"sleep", sleepers, NULL, 1},
    {"channel", channels, NULL, 1},
    {"mutex", mutexes, NULL, 1},
    {"shard", shard_calls, NULL, 2},
    {"helper", helper_calls, NULL, 1},
    {"timer", timers, NULL, 1},
    {"fibers", idle, NULL, 1},
    {"quic-stream", quic_streams, NULL, 1},
    {"quic-handshake", quic_handshakes, NULL, 1},
    {NULL},
};
