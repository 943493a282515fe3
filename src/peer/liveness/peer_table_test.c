/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the meter adapts its threshold and finds only persistent trouble, and on the kernel's
 * sockets pings are answered while the shard is blocked. With keys, strangers, removed nodes and
 * forged records have no effect. The times of whole clusters are checked by silence.txt and
 * sickness.txt in tests/scenario/replica/peer.
 */
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/units.h"
#include "core/io/echo.h"
#include "net/identity/digest.h"
#include "net/stream/socket.h"
#include "peer/conn/set.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/ping_meter.h"
#include "peer/table/entry.h"
#include "peer/liveness/peer_path.h"
#include "skein/shard.h"
#include "skein/stream.h"
#include "skein/tls.h"
#include "tests/support/kernel_backend.h"
#include "tests/support/ports.h"

#define TIMEOUT_NS (500 * MS_NS)

static uint64_t now_ns = SECOND_NS;

/* **Returns** whether the peer is unreliable after a pause and a ping with that delay. */
static bool
ping(struct ping_meter *meter, uint64_t pause_ms, uint64_t delay_ms, uint64_t round_trip_ms)
{
    now_ns += pause_ms * MS_NS;
    for (uint64_t ms = 20; ms <= delay_ms; ms += 20)
        ping_meter_on_wait(meter, ms * MS_NS, now_ns + ms * MS_NS);
    now_ns += delay_ms * MS_NS;
    ping_meter_on_answer(meter, delay_ms * MS_NS, round_trip_ms * MS_NS, now_ns);
    return now_ns < ping_meter_unreliable_until_ns(meter);
}

static void
test_threshold(void **state)
{
    struct ping_meter meter = {.timeout_ns = TIMEOUT_NS};
    ping(&meter, 0, 3000, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
    ping(&meter, 0, 60, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 240 * MS_NS);
    ping(&meter, 0, 400, 1);
    ping(&meter, 299000, 1, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), SECOND_NS);
    ping(&meter, 301000, 1, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
}

static void
test_lone_delay(void **state)
{
    struct ping_meter meter = {.timeout_ns = TIMEOUT_NS};
    ping(&meter, 0, 200, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 800 * MS_NS);
    ping(&meter, 5000, 1, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
    ping(&meter, 60000, 200, 1);
    ping(&meter, 299000, 1, 1);
    assert_int_equal(ping_meter_threshold_ns(&meter, now_ns), 800 * MS_NS);
}

static void
test_unreliable(void **state)
{
    static const struct {
        uint64_t count, pause_ms, delay_ms, round_trip_ms;
        bool is_unreliable;
    } cases[] = {{2, 1000, 60000, 1, false},   /* two long outages */
                 {3, 4000, 3000, 1, true},     /* it keeps hanging */
                 {50, 120000, 3000, 1, false}, /* but rarely */
                 {10, 20, 300, 10, true},      /* starved */
                 {20, 1000, 210, 1, true},     /* retransmission timeouts */
                 {999, 10, 90, 10, false},     /* a CPU quota */
                 {999, 20, 300, 300, false}};  /* far away */
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct ping_meter meter = {.timeout_ns = TIMEOUT_NS};
        bool was_unreliable = false;
        for (uint64_t n = 0; n < cases[i].count; n++)
            was_unreliable |=
                ping(&meter, cases[i].pause_ms, cases[i].delay_ms, cases[i].round_trip_ms);
        assert_int_equal(was_unreliable, cases[i].is_unreliable);
        assert_false(ping(&meter, 6000, 1, 1));
    }
}

static void
test_losses(void **state)
{
    struct ping_meter meter = {.timeout_ns = TIMEOUT_NS};
    for (int i = 0; i < 1000; i++) {
        ping_meter_on_loss(&meter, now_ns += 6 * SECOND_NS);
        assert_false(ping(&meter, 0, 21, 1));
    }
    for (int i = 0; i < 30; i++) {
        ping_meter_on_loss(&meter, now_ns += SECOND_NS / 2);
        ping(&meter, 0, 21, 1);
    }
    assert_true(ping(&meter, 0, 1, 1));
}

/* Does what the peer port does with the socket @handle, whose first @frame has been read. */
static void
pass_to_pings(struct peer_table *table, int handle, struct bytes frame)
{
    struct peer_conn_set set;
    struct peer_inbound inbound = {.conn = {&set, .stream = skein_stream_from_socket(handle)}};
    peer_conn_set_init(&set, NULL, table, 1, SECOND_NS);
    net_guard_enter(&set.strangers, &inbound.stranger, 0);
    if (peer_greeting_decode(frame, false, &inbound.greeting) == 0)
        ping_accept(&inbound, inbound.conn.stream);
    net_guard_leave(&inbound.stranger);
    peer_conn_close(&inbound.conn);
    peer_conn_set_deinit(&set);
}

/* **Returns** a blocking socket whose other end has been offered to @table. */
static int
offer(struct peer_table *table, int listener, const char *hello, size_t count)
{
    struct skein_addr addr;
    skein_assert(skein_socket_local_addr(listener, &addr) == 0);
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons(addr.port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    skein_assert(fd >= 0 && connect(fd, (struct sockaddr *)&to, sizeof to) == 0);
    int handle = skein_socket_accept(listener, &addr, SKEIN_NEVER);
    skein_assert(handle >= 0);
    pass_to_pings(table, handle, bytes_borrow(hello, count));
    return fd;
}

static void
expect_closed(int fd)
{
    uint8_t byte;
    skein_assert(skein_socket_recv(fd, &byte, 1, SKEIN_NEVER) <= 0);
    skein_close(fd);
}

/* This blocks the shard's thread. The kernel may interrupt that for the sake of io_uring. */
static char
read_byte(int fd)
{
    char byte = 0;
    ssize_t n;
    while ((n = read(fd, &byte, 1)) != 1)
        skein_assert(n < 0 && errno == EINTR);
    return byte;
}

static void
expect_echo(int fd)
{
    (void)read_byte(fd);
    skein_assert(write(fd, "", 1) == 1 && read_byte(fd) == 0);
}

static int
answer_pings(void *arg)
{
    static const char hello[] = "KIEGUEST\x80\2\0\1\0test", flood[1000] = "";
    const size_t count = sizeof hello - 1;
    struct skein_addr addr = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct peer_table *table = peer_table_open(1, "test", TIMEOUT_NS, NULL, true);
    int listener = skein_socket_listen(&addr, 8), held = reserve_port(&addr.port);
    expect_closed(offer(table, listener, hello, count)); /* node 2 has not been met */
    peer_table_on_connected(table, 2, &addr, NULL);
    for (size_t part = 0; part < count; part++)
        expect_closed(offer(table, listener, hello, part));
    expect_closed(offer(table, listener, "KIEGUEST\x80\2\0\3\0test", count));
    expect_closed(offer(table, listener, "KIEGUEST\x80\2\0\1\0best", count));

    int first = offer(table, listener, hello, count);
    expect_echo(first);
    int second = offer(table, listener, hello, count);
    expect_echo(second);
    expect_closed(first);
    skein_assert(write(second, flood, sizeof flood) == sizeof flood);
    expect_closed(second);

    int last = offer(table, listener, hello, count);
    expect_echo(last);
    skein_assert(!peer_table_has_heard_crash(table, 0));
    const struct echo_record alarm = echo_record(&(struct echo_seal){0}, ECHO_ALARM, 0);
    echo_send_alarm(last, &alarm);
    skein_assert(write(last, "", 1) == 1 && read_byte(last) == 0);
    skein_assert(peer_table_has_heard_crash(table, 0));
    skein_assert(!peer_table_is_silent(table, 2)); /* a refused connection is no silence */
    peer_table_close(table);
    expect_closed(last);
    skein_close(listener);
    close(held);
    return 0;
}

/* Reads the first frame of @handle. **Returns** it, or no bytes. */
static struct bytes
read_frame(int handle)
{
    struct socket_stream stream;
    struct bytes frame = {0};
    socket_stream_borrow(&stream, handle);
    struct peer_conn conn = {.stream = &stream.base};
    (void)!peer_conn_read_frame(&conn, LINK_HELLO_BYTES_MAX, &frame, SKEIN_NEVER);
    return frame;
}

/* Sends the answer to a hello, and the thread's first byte. */
static int
welcome(int handle)
{
    uint8_t bytes[LINK_FRAME_HEADER_BYTES + 2] = {[LINK_FRAME_HEADER_BYTES] = LINK_WELCOME};
    link_frame_header(bytes, bytes + LINK_FRAME_HEADER_BYTES, 1);
    return skein_socket_send(handle, bytes, sizeof bytes, SKEIN_NEVER);
}

static void
greet_all(void *listener)
{
    uint8_t data[64];
    int handle;
    while ((handle = skein_socket_accept(*(int *)listener, &(struct skein_addr){0}, SKEIN_NEVER)) >=
           0) {
        (void)!welcome(handle);
        while (skein_socket_recv(handle, data, sizeof data, SKEIN_NEVER) > 0)
            continue;
        skein_close(handle);
    }
}

/* The peer accepts the connection, and then its pings are lost. */
static int
lose_pings(void *arg)
{
    struct skein_addr addr = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct peer_table *table = peer_table_open(1, "test", TIMEOUT_NS, NULL, true);
    int listener = skein_socket_listen(&addr, 8);
    skein_assert(skein_socket_local_addr(listener, &addr) == 0);
    peer_table_on_connected(table, 2, &addr, NULL);
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "greet", greet_all, &listener, SKEIN_STACK_SMALL) == 0);
    while (!peer_table_is_silent(table, 2)) {
        if (!peer_table_find(table, 2)->has_fiber) /* a busy machine has made it give up */
            peer_table_on_connected(table, 2, &addr, NULL);
        skein_assert(skein_sleep(skein_deadline_in(MS_NS)) == 0);
    }
    skein_assert(!peer_table_may_lead(table, 2) && peer_table_round_trip_max_ns(table) > 0);
    peer_table_on_heard(table, 2, skein_now_ns());
    skein_assert(peer_table_is_silent(table, 2));
    peer_table_on_answer(table, 2, skein_now_ns());
    skein_assert(!peer_table_is_silent(table, 2));
    peer_table_close(table);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(listener);
    return 0;
}

/* ---- node 1 dials a fake node 2 ---- */

static struct fake_peer {
    struct skein_addr addr;
    int listener;
    struct skein_scope scope;
    struct peer_table *table;
    void (*serve)(int handle, bool is_keyed);
    uint32_t keyed_count, plaintext_count;
    uint64_t answered_ns;
} fake;

static void
fake_main(void *arg)
{
    int handle;
    while ((handle = skein_socket_accept(fake.listener, &(struct skein_addr){0}, SKEIN_NEVER)) >=
           0) {
        struct bytes frame = read_frame(handle);
        struct peer_greeting greeting;
        if (frame.count > 0 && peer_greeting_decode(frame, false, &greeting) == 0)
            fake.serve(handle, greeting.has_tls);
        bytes_unref(&frame);
        skein_close(handle);
    }
}

static void
fake_open(void (*serve)(int handle, bool is_keyed), struct link_secure *secure,
          const struct skein_public_key *key)
{
    fake = (struct fake_peer){.addr.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}, .serve = serve};
    fake.table = peer_table_open(1, "test", TIMEOUT_NS, secure, true);
    fake.listener = skein_socket_listen(&fake.addr, 8);
    skein_assert(skein_socket_local_addr(fake.listener, &fake.addr) == 0);
    skein_scope_init(&fake.scope);
    skein_assert(skein_spawn(&fake.scope, "fake", fake_main, NULL, SKEIN_STACK_SMALL) == 0);
    if (key)
        peer_table_set_member(fake.table, &(struct replica_peer){.node = 2, .key = *key});
    peer_table_on_connected(fake.table, 2, &fake.addr, key);
}

static void
fake_pause(void)
{
    if (!peer_table_find(fake.table, 2)->has_fiber) /* a busy machine has made it give up */
        peer_table_on_connected(fake.table, 2, &fake.addr, NULL);
    skein_assert(skein_sleep(skein_deadline_in(MS_NS)) == 0);
}

static void
fake_close(void)
{
    peer_table_close(fake.table);
    skein_scope_cancel(&fake.scope);
    skein_scope_join(&fake.scope);
    skein_close(fake.listener);
}

#define FAR_NS (300 * MS_NS)

/* It answers one ping, after blocking the shard that it shares with the observer. It does so three
 * times, because the observer may be sending a ping instead of waiting during one of them. */
static void
answer_after_stalls(int handle, bool is_keyed)
{
    uint8_t byte;
    if (welcome(handle) < 0 || skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) != 1)
        return;
    for (int i = 0; i < 3; i++) {
        (void)!skein_sleep(skein_deadline_in(MS_NS));
        for (int ms = 0; ms < 80; ms++)
            usleep(1000);
    }
    peer_table_on_round_trip(fake.table, 2, FAR_NS);
    peer_table_on_round_trip(fake.table, 2, FAR_NS);
    fake.answered_ns = atomic_load(&peer_table_find(fake.table, 2)->answered_ns);
    (void)!skein_socket_send(handle, "", 1, SKEIN_NEVER);
    while (skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) > 0)
        continue;
}

static int
stall_while_pinging(void *arg)
{
    fake_open(answer_after_stalls, NULL, NULL);
    const struct peer_entry *peer = peer_table_find(fake.table, 2);
    while (fake.answered_ns == 0 || atomic_load(&peer->answered_ns) == fake.answered_ns)
        fake_pause();
    skein_assert(peer_table_round_trip_ns(fake.table, 2) == FAR_NS);
    fake_close();
    return 0;
}

static void
refuse_keys(int handle, bool is_keyed)
{
    fake.keyed_count += is_keyed;
    fake.plaintext_count += !is_keyed;
}

/* ---- with keys: node 2 dials node 1 ---- */

struct keyed_node {
    struct skein_key key;
    struct link_secure *secure;
    struct peer_table *table;
};

static struct keyed_node nodes[3]; /* a stranger who poses as node 2, and the nodes 1 and 2 */
static int keyed_listener;

static void
list_member(struct peer_table *table, uint32_t node, const struct skein_public_key *key)
{
    peer_table_set_member(table, &(struct replica_peer){.node = node, .key = *key});
}

static void
accept_one(void *arg)
{
    int handle = skein_socket_accept(keyed_listener, &(struct skein_addr){0}, SKEIN_NEVER);
    struct bytes frame = read_frame(handle);
    pass_to_pings(nodes[1].table, handle, frame);
    bytes_unref(&frame);
}

/* **Returns** a socket that node 1 has accepted, or -1. */
static int
dial_as(const struct keyed_node *node, bool is_keyed, struct echo_seal *out_seal)
{
    struct skein_scope scope;
    struct skein_addr addr;
    skein_scope_init(&scope);
    skein_assert(skein_socket_local_addr(keyed_listener, &addr) == 0);
    skein_assert(skein_spawn(&scope, "accept", accept_one, NULL, SKEIN_STACK_LARGE) == 0);
    int handle = skein_socket_connect(&addr, SKEIN_NEVER);
    int rc = ping_greet(peer_table_find(node->table, 1), &handle, is_keyed, out_seal);
    if (rc < 0)
        skein_close(handle);
    skein_scope_join(&scope);
    return rc < 0 ? -1 : handle;
}

static void
send_record(int handle, const struct echo_seal *seal, enum echo_kind kind, uint64_t number)
{
    const struct echo_record record = echo_record(seal, kind, number);
    skein_assert(skein_socket_send(handle, record.bytes, record.count, SKEIN_NEVER) == 0);
}

static void
expect_answer(int handle, const struct echo_seal *seal, uint64_t number)
{
    const struct echo_record expected = echo_record(seal, ECHO_ANSWER, number);
    struct echo_record answer = {.count = ECHO_SEALED_BYTES};
    send_record(handle, seal, ECHO_PING, number);
    skein_assert(skein_socket_recv(handle, answer.bytes, answer.count, SKEIN_NEVER) ==
                 ECHO_SEALED_BYTES);
    skein_assert(echo_record_equal(&answer, &expected));
}

/* The bytes of a connection that proves the right key, but was opened for another protocol. */
static void
expect_splice_refused(void)
{
    static const char other_protocol[48] = "the first bytes that the link sends in TLS";
    char frame[LINK_FRAME_HEADER_BYTES + 18] = "", byte;
    struct skein_scope scope;
    struct skein_addr addr;
    memcpy(frame + LINK_FRAME_HEADER_BYTES, "KIEGUEST\x81\2\0\1\0test", 18);
    link_frame_header((uint8_t *)frame, frame + LINK_FRAME_HEADER_BYTES, 17);
    skein_scope_init(&scope);
    skein_assert(skein_socket_local_addr(keyed_listener, &addr) == 0);
    skein_assert(skein_spawn(&scope, "accept", accept_one, NULL, SKEIN_STACK_LARGE) == 0);
    int handle = skein_socket_connect(&addr, SKEIN_NEVER);
    skein_assert(skein_socket_send(handle, frame, sizeof frame - 1, SKEIN_NEVER) == 0);
    skein_assert(skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) == 1);
    struct skein_stream *stream = skein_stream_from_socket(handle);
    skein_assert(skein_tls_connect(link_secure_tls(nodes[2].secure), &stream,
                                   &(struct skein_tls_peer){.key = &nodes[1].key.public_key}, NULL,
                                   SKEIN_NEVER) == 0);
    skein_assert(skein_stream_read_all(stream, &byte, 1, SKEIN_NEVER) == 0);
    skein_assert(skein_stream_write(stream, other_protocol, 48, SKEIN_NEVER) == 0);
    skein_assert(skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) <= 0); /* no greeting */
    skein_stream_close(stream);
    skein_scope_join(&scope);
}

static void
try_removed_node(void)
{
    struct peer_table *table = nodes[1].table;
    struct echo_seal seal;
    int handle = dial_as(&nodes[2], true, &seal);
    list_member(table, 2, &nodes[2].key.public_key);
    expect_answer(handle, &seal, 0);
    peer_table_drop_member(table, 2);
    expect_closed(handle);
    skein_assert(dial_as(&nodes[2], true, &seal) < 0);
    skein_assert(dial_as(&nodes[2], false, &seal) < 0);
    list_member(table, 2, &nodes[2].key.public_key);
}

/* Anybody can hang up on a keyed ping, so that is no reason to try plaintext. */
static void
try_peer_that_refuses_keys(void)
{
    fake_open(refuse_keys, nodes[1].secure, &nodes[2].key.public_key);
    while (fake.keyed_count < 4) /* each attempt tries both releases' handshakes */
        fake_pause();
    skein_assert(fake.plaintext_count == 0 && peer_table_could_miss_crash(fake.table, 2));
    fake_close();
}

static void
try_strangers_and_forgeries(void *arg)
{
    struct echo_seal seal, earlier;
    skein_assert(peer_table_could_miss_crash(nodes[1].table, 2));
    int handle = dial_as(&nodes[2], true, &seal);
    expect_answer(handle, &seal, 0);
    skein_assert(!peer_table_could_miss_crash(nodes[1].table, 2));
    skein_assert(dial_as(&nodes[0], false, &earlier) < 0);
    skein_assert(dial_as(&nodes[0], true, &earlier) < 0);
    expect_splice_refused();
    expect_answer(handle, &seal, 1); /* it was not displaced */
    send_record(handle, &seal, ECHO_PING, 1);
    expect_closed(handle);

    earlier = seal;
    handle = dial_as(&nodes[2], true, &seal);
    send_record(handle, &earlier, ECHO_ALARM, 0);
    expect_closed(handle);
    handle = dial_as(&nodes[2], true, &seal);
    send_record(handle, &seal, ECHO_ANSWER, 0);
    expect_closed(handle);
    skein_assert(!peer_table_has_heard_crash(nodes[1].table, 0));

    handle = dial_as(&nodes[2], true, &seal);
    send_record(handle, &seal, ECHO_ALARM, 0);
    expect_answer(handle, &seal, 0);
    skein_assert(peer_table_has_heard_crash(nodes[1].table, 0));
    send_record(handle, &seal, ECHO_ALARM, 0);
    expect_closed(handle);

    try_removed_node();
    try_peer_that_refuses_keys();

    /* A key that was replaced loses its connection. */
    handle = dial_as(&nodes[2], true, &seal);
    peer_table_on_connected(nodes[1].table, 2, NULL, &nodes[0].key.public_key);
    skein_assert(peer_table_could_miss_crash(nodes[1].table, 2));
    expect_closed(handle);
    skein_assert(dial_as(&nodes[2], true, &seal) < 0);
}

static int
authenticate_pings(void *arg)
{
    const struct skein_addr loopback = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct skein_scope scope;
    keyed_listener = skein_socket_listen(&loopback, 8);
    for (uint32_t i = 0; i < 3; i++) {
        struct keyed_node *node = &nodes[i];
        skein_assert(skein_key_generate(&node->key) == 0);
        node->secure = link_secure_open(&(struct link_tcp_options){.key = &node->key});
        skein_assert(
            link_secure_start(node->secure, &loopback, 0, &(struct link_secure_handler){0}) == 0);
        /* A busy machine must not make a handshake time out. */
        node->table = peer_table_open(i == 1 ? 1 : 2, "test", 60 * SECOND_NS, node->secure, true);
    }
    for (uint32_t i = 0; i < 3; i++) {
        uint32_t other = i == 1 ? 2 : 1;
        list_member(nodes[i].table, other, &nodes[other].key.public_key);
        peer_table_on_connected(nodes[i].table, other, NULL, &nodes[other].key.public_key);
    }
    skein_scope_init(&scope);
    skein_assert(
        skein_spawn(&scope, "dial", try_strangers_and_forgeries, NULL, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    for (uint32_t i = 0; i < 3; i++) {
        link_secure_stop_accepting(nodes[i].secure);
        peer_table_close(nodes[i].table);
        link_secure_close(nodes[i].secure);
    }
    skein_close(keyed_listener);
    return 0;
}

static void
run_on_shard(int (*body)(void *arg))
{
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    assert_int_equal(kernel_backend_open(&options.backend, 1), 0);
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    assert_int_equal(skein_shard_run(shard, body, NULL), 0);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
}

static void
test_answers_beside_a_blocked_shard(void **state)
{
    run_on_shard(answer_pings);
}

static void
test_only_an_answer_ends_silence(void **state)
{
    run_on_shard(lose_pings);
}

static void
test_a_stall_is_no_sample(void **state)
{
    run_on_shard(stall_while_pinging);
}

static void
test_strangers_and_forgeries(void **state)
{
    if (!digest_available())
        skip();
    run_on_shard(authenticate_pings);
}

static void
drop_probe(void *owner, uint32_t node)
{
}

/* **Returns** whether the path is mute after @count probes. The answer follows. */
static bool
probe(const struct peer_path *path, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        peer_path_probe(path, now_ns += path->tick_ns);
    bool is_mute = peer_path_is_silent(path, now_ns);
    peer_path_on_answer(path, true, now_ns);
    return is_mute;
}

static void
test_a_queue_is_no_mute_path(void **state)
{
    struct path_evidence evidence = {0};
    const struct peer_path path = {&evidence, .tick_ns = TIMEOUT_NS / 10, .election_ticks = 10,
                                   .send_probe = drop_probe};
    assert_false(probe(&path, 1));
    assert_true(probe(&path, 6));

    /* A late answer has shown a queue, and then a packet is lost behind it. */
    now_ns += 120 * SECOND_NS;
    assert_false(probe(&path, 2));
    assert_false(probe(&path, 6));
    assert_true(probe(&path, 11));

    /* The queue is soon forgotten. */
    now_ns += 120 * SECOND_NS;
    assert_false(probe(&path, 2));
    now_ns += 5 * TIMEOUT_NS;
    assert_true(probe(&path, 6));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_threshold),
                                       cmocka_unit_test(test_lone_delay),
                                       cmocka_unit_test(test_unreliable),
                                       cmocka_unit_test(test_losses),
                                       cmocka_unit_test(test_a_queue_is_no_mute_path),
                                       cmocka_unit_test(test_answers_beside_a_blocked_shard),
                                       cmocka_unit_test(test_only_an_answer_ends_silence),
                                       cmocka_unit_test(test_a_stall_is_no_sample),
                                       cmocka_unit_test(test_strangers_and_forgeries)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
