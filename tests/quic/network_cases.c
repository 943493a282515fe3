/* SPDX-License-Identifier: Apache-2.0 */
/* Real packets over a bad or changing network. */
#include "net/quic/internal.h"
#include "skein/file.h"
#include "tests/quic/cases.h"

struct flow {
    struct skein_stream *from, *to;
    size_t bytes;
};

static int
run_flow(void *flows, size_t index)
{
    const struct flow *flow = (struct flow *)flows + index;
    char byte;
    bool ok = quic_test_transfer(flow->from, flow->to, flow->bytes) &&
              skein_stream_shutdown(flow->from, PATIENT) == 0 &&
              skein_stream_read(flow->to, &byte, 1, PATIENT) == 0;
    return ok ? 0 : -SKEIN_ECORRUPT;
}

static void
over_bad_wire(struct check *check, uint32_t packet_bytes, size_t flow_bytes)
{
    struct skein_quic_options options = {.packet_bytes = packet_bytes,
                                         .stream_window_bytes = 128 * KIB,
                                         .handshake_timeout_ns = 90 * SECOND_NS,
                                         .idle_timeout_ns = 90 * SECOND_NS};
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *ends[4][2];
    struct flow flows[8];
    quic_node_open(&pair.nodes[0], options);
    quic_node_open(&pair.nodes[1], options);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    wire.loss_percent = 10;
    wire.reorder_percent = 20;
    wire.duplicate_percent = 5;
    quic_pair_connect(&pair, &wire.addr);
    /* Anybody on the path can break a handshake by damaging it, so that begins only now. */
    wire.corrupt_percent = 2;
    wire.secret = "\x1f\x3e\x5d\x7c\x9b\xba\xd9\xf8"; /* from the pattern that the flows send */
    for (size_t i = 0; i < 4; i++) {
        skein_assert(quic_pair_streams(&pair, ends[i]) == 0);
        flows[2 * i] = (struct flow){ends[i][0], ends[i][1], flow_bytes};
        flows[2 * i + 1] = (struct flow){ends[i][1], ends[i][0], flow_bytes >> (4 * i)};
    }
    CHECK(check, skein_for_each(8, 8, run_flow, flows) == 0);
    CHECK(check, wire.lost_count > 0 && wire.reordered_count > 0 && wire.secret_count == 0);
    CHECK(check, packet_bytes ? wire.largest_bytes == packet_bytes : wire.largest_bytes > 9000);
    for (size_t i = 0; i < 8; i++)
        skein_stream_close(flows[i].from);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
loss_and_reordering(struct check *check)
{
    over_bad_wire(check, 1200, 150 * KIB);
}

static void
loss_and_reordering_of_large_packets(struct check *check)
{
    over_bad_wire(check, 0, 600 * KIB);
}

/* Loss makes ngtcp2 keep state for every stream, which must not count as an attack. */
static void
a_thousand_streams_under_loss(struct check *check)
{
    static struct flow flows[1000];
    struct skein_quic_options options = {.packet_bytes = 1200,
                                         .connection_window_bytes = 256 * KIB};
    struct quic_pair pair;
    struct quic_wire wire;
    quic_node_open(&pair.nodes[0], options);
    quic_node_open(&pair.nodes[1], options);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    for (size_t i = 0; i < 1000; i++) {
        struct skein_stream *ends[2];
        skein_assert(quic_pair_streams(&pair, ends) == 0);
        flows[i] = (struct flow){ends[0], ends[1], 6000};
    }
    wire.loss_percent = 10;
    wire.reorder_percent = 20;
    CHECK(check, skein_for_each(1000, 100, run_flow, flows) == 0);
    for (size_t i = 0; i < 2; i++)
        fprintf(stderr, "  %zu KiB in use\n",
                (size_t)quic_node_stats(&pair.nodes[i]).memory_bytes / KIB);
    for (size_t i = 0; i < 1000; i++) {
        skein_stream_close(flows[i].from);
        skein_stream_close(flows[i].to);
    }
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
migration_loses_nothing(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    struct skein_addr addr;
    char got[6];
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    CHECK(check, skein_quic_rebind(pair.nodes[0].quic, &pair.nodes[1].addr) == -EADDRINUSE);
    for (uint64_t i = 1; i <= 6; i++) {
        CHECK(check, skein_stream_write(ends[1], "moving", 6, PATIENT) == 0);
        CHECK(check, skein_quic_rebind(pair.nodes[0].quic, &quic_test_loopback) == 0);
        CHECK(check, !skein_stream_read_all(ends[0], got, 6, PATIENT) && !memcmp(got, "moving", 6));
        CHECK(check, quic_test_transfer(ends[0], ends[1], 100 * KIB));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 100 * KIB));
        skein_quic_local(pair.nodes[0].quic, &addr);
        CHECK(check, quic_test_info(pair.conns[1]).peer.port == addr.port);
        CHECK(check, quic_node_stats(&pair.nodes[1]).migration_count == i);
    }
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_pair_close(&pair);
}

/* The dialer moves more often than it has spare connection IDs, and it only receives. */
static void
quick_migrations_lose_nothing(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    quic_pair_open(&pair, (struct skein_quic_options){.keep_alive_ns = SKEIN_NEVER});
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    for (unsigned round = 0; round < 8 && check->failed_count == 0; round++) {
        for (unsigned i = 0; i < 4 + round; i++) {
            CHECK(check, skein_quic_rebind(pair.nodes[0].quic, &quic_test_loopback) == 0);
            if (round % 2)
                skein_sleep(skein_deadline_in(skein_random() % (MS_NS / 2)));
        }
        CHECK(check, quic_test_transfer(ends[1], ends[0], 20 * KIB));
    }
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_pair_close(&pair);
}

/* Moves without a spare ID alternate with moves that have one, so the acceptor's paths share IDs.
 */
static void
moves_between_requests_lose_nothing(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    for (unsigned round = 0; round < 60 && check->failed_count == 0; round++) {
        CHECK(check, quic_test_transfer(ends[0], ends[1], 1));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 1));
        for (unsigned i = 0; i < 2 + round % 2; i++) {
            CHECK(check, skein_quic_rebind(pair.nodes[0].quic, &quic_test_loopback) == 0);
            skein_sleep(skein_deadline_in(skein_random() % (MS_NS / 2)));
        }
    }
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_pair_close(&pair);
}

static void
offers_of_retired_ids_are_blanked(struct check *check)
{
#define OFFER(sequence, prior_to)     \
    "\x18" sequence prior_to "\4idid" \
    "sixteen byte key"
#define OTHERS                 \
    "\2\5\0\1\0\x18\x18"       \
    "\x0e\0\x40\x18\2\x18\x18" \
    "\x1a"                     \
    "\x18\0\0\0\0\0\0\0"
#define BLANK "\1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
    uint8_t frames[] =
        OFFER("\1", "\0") OTHERS OFFER("\5", "\5") OFFER("\4", "\0") "\x08\0" OFFER("\0", "\0");
    static const uint8_t wanted[] = BLANK OTHERS OFFER("\5", "\5") BLANK "\x08\0" OFFER("\0", "\0");
    quic_blank_retired_ids(frames, sizeof(frames) - 1, 2);
    CHECK(check, sizeof(frames) == sizeof(wanted) && memcmp(frames, wanted, sizeof(frames)) == 0);
}

/* The packet that opens the stream is lost, and so is a later one that ends it. */
static void
an_empty_stream_is_lost(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    quic_node_open(&pair.nodes[0], DEFAULTS);
    quic_node_open(&pair.nodes[1], DEFAULTS);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    for (uint64_t outage_ms = 2; outage_ms < 500 && check->failed_count == 0; outage_ms *= 2) {
        struct skein_stream *ends[2] = {0};
        char byte;
        wire.loss_percent = 100;
        skein_assert(skein_quic_stream_open(pair.conns[0], &ends[0], PATIENT) == 0);
        skein_sleep(skein_deadline_in(MS_NS));
        CHECK(check, skein_stream_shutdown(ends[0], PATIENT) == 0);
        skein_sleep(skein_deadline_in(outage_ms * MS_NS));
        wire.loss_percent = 0;
        CHECK(check, skein_quic_datagram_send(pair.conns[0], "x", 1) == 0);
        if (CHECK(check, skein_quic_stream_accept(pair.conns[1], &ends[1], PATIENT) == 0))
            CHECK(check, skein_stream_read(ends[1], &byte, 1, PATIENT) == 0);
        skein_stream_close(ends[0]);
        skein_stream_close(ends[1]);
        skein_sleep(skein_deadline_in(SECOND_NS));
    }
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

/* Uses the stream in a random way, which ends within a bounded time, and closes it. */
static void
use_randomly(void *stream)
{
    static char data[6000];
    uint64_t choice = skein_random();
    for (int step = 0; step < 4; step++, choice /= 6) {
        uint64_t deadline_ns = skein_deadline_in(skein_random() % (5 * MS_NS));
        if (choice % 6 == 0)
            (void)!skein_stream_write(stream, data, skein_random() % sizeof(data), PATIENT);
        else if (choice % 6 == 1)
            (void)!skein_stream_read(stream, data, sizeof(data), deadline_ns);
        else if (choice % 6 == 2)
            (void)!skein_stream_shutdown(stream, deadline_ns);
        else if (choice % 6 == 3 && step > 1)
            skein_quic_stream_reset(stream);
        else if (choice % 6 == 4)
            skein_sleep(deadline_ns);
    }
    skein_stream_close(stream);
}

static int
open_and_use_randomly(void *conn, size_t index)
{
    struct skein_stream *stream;
    int rc = skein_quic_stream_open(conn, &stream, PATIENT);
    if (rc == 0)
        use_randomly(stream);
    return rc;
}

static void
accept_and_use_randomly(void *conn)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (struct skein_stream *stream; skein_quic_stream_accept(conn, &stream, SKEIN_NEVER) == 0;)
        skein_assert(skein_spawn(&scope, "use", use_randomly, stream, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
}

static void
every_stream_is_freed_under_loss(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_scope scope;
    quic_node_open(&pair.nodes[0], DEFAULTS);
    quic_node_open(&pair.nodes[1], (struct skein_quic_options){.stream_count_max = 20});
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    wire.loss_percent = wire.reorder_percent = 15;
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "accept", accept_and_use_randomly, pair.conns[1],
                             SKEIN_STACK_SMALL) == 0);
    CHECK(check, skein_for_each(600, 10, open_and_use_randomly, pair.conns[0]) == 0);
    wire.loss_percent = 0;
    skein_sleep(skein_deadline_in(20 * SECOND_NS));
    for (size_t i = 0; i < 2; i++)
        CHECK(check, pair.conns[i]->error == 0 && pair.conns[i]->stream_count == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
a_nat_changes_the_port(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *ends[2];
    quic_node_open(&pair.nodes[0], DEFAULTS);
    quic_node_open(&pair.nodes[1], DEFAULTS);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    /* The server sees another source, and then the first one again. The client notices nothing. */
    struct quic_wire nat;
    quic_wire_open(&nat, &pair.nodes[1].addr);
    for (int i = 0; i < 4; i++) {
        wire.server = i % 2 ? pair.nodes[1].addr : nat.addr;
        CHECK(check, quic_test_transfer(ends[0], ends[1], 50 * KIB));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 50 * KIB));
        CHECK(check, quic_test_info(pair.conns[1]).peer.port == (i % 2 ? wire : nat).addr.port);
        skein_sleep(skein_deadline_in(SECOND_NS));
    }
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_wire_close(&nat);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

/* A small packet from a new port makes the server validate that port twice. The outage begins at
 * each moment of those validations in turn. */
static void
an_outage_follows_a_move(struct check *check)
{
    for (uint64_t ms = 1; ms < 40 && check->failed_count == 0; ms += 3) {
        struct quic_pair pair;
        struct quic_wire wire, nat;
        struct skein_stream *ends[2];
        quic_node_open(&pair.nodes[0], DEFAULTS);
        quic_node_open(&pair.nodes[1], DEFAULTS);
        quic_wire_open(&wire, &pair.nodes[1].addr);
        quic_wire_open(&nat, &pair.nodes[1].addr);
        wire.delay_ns = 5 * MS_NS;
        quic_pair_connect(&pair, &wire.addr);
        CHECK(check, quic_pair_streams(&pair, ends) == 0);
        skein_sleep(skein_deadline_in(SECOND_NS));
        wire.server = nat.addr;
        CHECK(check, quic_test_transfer(ends[0], ends[1], 1));
        skein_sleep(skein_deadline_in(ms * MS_NS));
        wire.loss_percent = 100;
        skein_sleep(skein_deadline_in(5 * SECOND_NS));
        wire.loss_percent = 0;
        CHECK(check, quic_test_transfer(ends[0], ends[1], 20 * KIB));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 20 * KIB));
        skein_stream_close(ends[0]);
        skein_stream_close(ends[1]);
        quic_wire_close(&nat);
        quic_wire_close(&wire);
        quic_pair_close(&pair);
    }
}

/* A wildcard endpoint must answer from the address that was dialed, here not the default one. */
static void
wildcard_replies_from_the_dialed_address(struct check *check)
{
    for (int v6 = 0; v6 < 2; v6++) {
        struct quic_pair pair;
        struct skein_stream *ends[2];
        struct skein_endpoint any = {.addr.ip = {[10] = v6 ? 0 : 0xff, [11] = v6 ? 0 : 0xff}};
        int probe = skein_datagram_open(&any, NULL, NULL);
        if (probe < 0 || skein_close(probe) < 0)
            continue; /* the kernel has no IPv6 */
        for (size_t i = 0; i < 2; i++) {
            CHECK(check, skein_key_generate(&pair.nodes[i].key) == 0);
            pair.nodes[i].addr = any.addr;
            quic_node_reopen(&pair.nodes[i], (struct skein_quic_options){.packet_bytes = 1400});
        }
        struct skein_addr addr = quic_test_loopback;
        addr.ip[15] = 9;
        addr.port = pair.nodes[1].addr.port;
        quic_pair_connect(&pair, &addr);
        CHECK(check, quic_pair_streams(&pair, ends) == 0);
        CHECK(check, quic_test_transfer(ends[1], ends[0], MIB));
        /* GSO carried several packets in each system call. */
        struct skein_quic_stats stats = quic_node_stats(&pair.nodes[1]);
        CHECK(check, stats.sent_packet_count > 2 * stats.send_call_count);
        skein_stream_close(ends[0]);
        skein_stream_close(ends[1]);
        quic_pair_close(&pair);
    }
}

/* Datagrams are not retransmitted, so only a probe can reopen the congestion window. */
static void
a_whole_window_of_datagrams_is_lost(struct check *check)
{
    const struct skein_quic_options options = {.packet_bytes = 1200,
                                               .idle_timeout_ns = 5 * SECOND_NS};
    struct quic_pair pair;
    struct quic_wire wire;
    char data[1000] = {0};
    quic_node_open(&pair.nodes[0], options);
    quic_node_open(&pair.nodes[1], options);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    skein_sleep(skein_deadline_in(500 * MS_NS));
    wire.loss_percent = 100;
    for (int i = 0; i < 50; i++)
        CHECK(check, skein_quic_datagram_send(pair.conns[0], data, sizeof(data)) == 0);
    skein_sleep(skein_deadline_in(500 * MS_NS));
    wire.loss_percent = 0;
    ssize_t count = skein_quic_datagram_recv(pair.conns[1], data, sizeof(data),
                                             skein_deadline_in(2 * SECOND_NS));
    CHECK(check, count == sizeof(data));
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
open_wired(struct quic_pair *pair, struct quic_wire *wire, uint32_t packet_bytes)
{
    for (size_t i = 0; i < 2; i++)
        quic_node_open(&pair->nodes[i], (struct skein_quic_options){.packet_bytes = packet_bytes});
    quic_wire_open(wire, &pair->nodes[1].addr);
    quic_pair_connect(pair, &wire->addr);
}

static void
long_packets_vanish_and_return(struct check *check)
{
    for (uint32_t packet_bytes = 0; packet_bytes <= 1452; packet_bytes += 1452) {
        struct quic_pair pair;
        struct quic_wire wire;
        struct skein_stream *ends[2];
        open_wired(&pair, &wire, packet_bytes);
        skein_assert(quic_pair_streams(&pair, ends) == 0);
        CHECK(check, quic_test_transfer(ends[1], ends[0], 100 * KIB));
        wire.reply_bytes_max = 1300;
        for (int i = 0; i < 10; i++) {
            uint64_t end_ns = skein_deadline_in(i == 0 ? 2 * SECOND_NS : 250 * MS_NS);
            CHECK(check,
                  quic_test_transfer(ends[1], ends[0], 100 * KIB) && skein_now_ns() < end_ns);
            skein_sleep(skein_deadline_in(SECOND_NS));
        }
        wire.reply_bytes_max = 0;
        skein_sleep(skein_deadline_in(61 * SECOND_NS));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 200 * KIB));
        wire.largest_bytes = 0;
        CHECK(check, quic_test_transfer(ends[1], ends[0], 100 * KIB) && wire.largest_bytes > 1300);
        skein_stream_close(ends[0]);
        skein_stream_close(ends[1]);
        quic_wire_close(&wire);
        quic_pair_close(&pair);
    }
}

/* An outage leaves the datagrams' limit alone, and a path that drops only long ones lowers it. */
static void
long_datagrams_vanish(struct check *check)
{
    static char data[5000];
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *ends[2];
    open_wired(&pair, &wire, 1452);
    skein_assert(quic_pair_streams(&pair, ends) == 0);
    wire.drops_replies = true;
    CHECK(check, skein_stream_write(ends[1], data, sizeof(data), PATIENT) == 0);
    skein_sleep(skein_deadline_in(3 * SECOND_NS));
    wire.drops_replies = false;
    CHECK(check, skein_stream_read_all(ends[0], data, sizeof(data), PATIENT) == 0);
    CHECK(check, skein_quic_datagram_send(pair.conns[1], data, 1400) == 0);
    CHECK(check, skein_quic_datagram_recv(pair.conns[0], data, sizeof(data), PATIENT) == 1400);
    wire.reply_bytes_max = 1300;
    for (int i = 0; i < 11 && skein_quic_datagram_send(pair.conns[1], data, 1400) == 0; i++) {
        skein_sleep(skein_deadline_in(SECOND_NS));
        CHECK(check, quic_test_transfer(ends[1], ends[0], 10));
    }
    size_t bytes = quic_test_info(pair.conns[1]).datagram_bytes_max;
    CHECK(check, bytes >= 1100 && skein_quic_datagram_send(pair.conns[1], data, bytes) == 0);
    CHECK(check,
          skein_quic_datagram_recv(pair.conns[0], data, sizeof(data), PATIENT) == (ssize_t)bytes);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
send_long_datagrams(void *conn)
{
    static const char data[1350];
    do
        (void)!skein_quic_datagram_send(conn, data, sizeof(data));
    while (skein_sleep(skein_deadline_in(10 * MS_NS)) == 0);
}

/* The datagrams go first, and must use up neither the probes nor the retransmissions. */
static void
streams_pass_while_long_datagrams_vanish(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *ends[2];
    struct skein_scope scope;
    open_wired(&pair, &wire, 1452);
    wire.delay_ns = 20 * MS_NS;
    skein_assert(quic_pair_streams(&pair, ends) == 0);
    skein_scope_init(&scope);
    skein_assert(
        skein_spawn(&scope, "send", send_long_datagrams, pair.conns[1], SKEIN_STACK_SMALL) == 0);
    wire.reply_bytes_max = 1300;
    for (int i = 0; i < 40 && check->failed_count == 0; i++) {
        skein_sleep(skein_deadline_in(200 * MS_NS));
        uint64_t end_ns = skein_deadline_in(SECOND_NS);
        CHECK(check, quic_test_transfer(ends[1], ends[0], 10) && skein_now_ns() < end_ns);
    }
    CHECK(check, quic_test_info(pair.conns[1]).datagram_bytes_max < 1300);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

/* After a move, ngtcp2 assumes a short round trip again, so acknowledgements seem overdue. */
static void
datagrams_survive_a_move_on_a_long_path(struct check *check)
{
    static const char data[1000];
    struct quic_pair pair;
    struct quic_wire wire;
    open_wired(&pair, &wire, 1200);
    wire.delay_ns = 700 * MS_NS;
    for (int i = 0; i < 600 && check->failed_count == 0; i++) {
        if (i % 200 == 100) {
            CHECK(check, skein_quic_rebind(pair.nodes[0].quic, &quic_test_loopback) == 0);
            skein_quic_local(pair.nodes[0].quic, &wire.client);
        }
        for (size_t side = 0; side < 2; side++) {
            int rc = skein_quic_datagram_send(pair.conns[side], data, sizeof(data));
            CHECK(check, rc == 0 || rc == -SKEIN_EAGAIN);
        }
        skein_sleep(skein_deadline_in(50 * MS_NS));
    }
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

/* A program may ask for the limit once, and a lossy path that carries its datagrams keeps it. */
static void
random_loss_refuses_no_datagram(struct check *check)
{
    static char data[1400];
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *ends[2];
    int rc = 0;
    open_wired(&pair, &wire, 1452);
    skein_assert(quic_pair_streams(&pair, ends) == 0);
    wire.loss_percent = 20;
    for (int i = 0; i < 1000 && rc == 0; i++) {
        rc = skein_quic_datagram_send(pair.conns[1], data, sizeof(data));
        skein_sleep(skein_deadline_in(SECOND_NS));
        /* Some versions of ngtcp2 notice a lost datagram only through later stream data. */
        CHECK(check, quic_test_transfer(ends[1], ends[0], 10));
    }
    CHECK(check, rc != -SKEIN_ETOOBIG);
    CHECK(check, rc == 0);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

static void
long_packets_vanish_on_a_lossy_path(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    open_wired(&pair, &wire, 1452);
    wire.loss_percent = wire.reorder_percent = 3;
    for (int i = 0; i < 60; i++) {
        struct skein_stream *ends[2];
        wire.reply_bytes_max = 1200 + skein_random() % 400;
        skein_assert(quic_pair_streams(&pair, ends) == 0);
        CHECK(check, quic_test_transfer(ends[1], ends[0], 1 + skein_random() % (KIB << i % 8)));
        skein_stream_close(ends[0]);
        skein_stream_close(ends[1]);
        skein_sleep(skein_deadline_in(skein_random() % SECOND_NS));
    }
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

const struct quic_case network_cases[] = {
    QUIC_CASE(loss_and_reordering, ANYWHERE),
    QUIC_CASE(loss_and_reordering_of_large_packets, IN_SIMULATOR),
    QUIC_CASE(a_thousand_streams_under_loss, IN_SIMULATOR),
    QUIC_CASE(migration_loses_nothing, ANYWHERE),
    QUIC_CASE(quick_migrations_lose_nothing, IN_SIMULATOR),
    QUIC_CASE(moves_between_requests_lose_nothing, ANYWHERE),
    QUIC_CASE(offers_of_retired_ids_are_blanked, ON_KERNEL),
    QUIC_CASE(an_empty_stream_is_lost, IN_SIMULATOR),
    QUIC_CASE(every_stream_is_freed_under_loss, IN_SIMULATOR),
    QUIC_CASE(a_nat_changes_the_port, IN_SIMULATOR),
    QUIC_CASE(an_outage_follows_a_move, IN_SIMULATOR),
    QUIC_CASE(a_whole_window_of_datagrams_is_lost, IN_SIMULATOR),
    QUIC_CASE(long_packets_vanish_and_return, IN_SIMULATOR),
    QUIC_CASE(long_datagrams_vanish, IN_SIMULATOR),
    QUIC_CASE(streams_pass_while_long_datagrams_vanish, IN_SIMULATOR),
    QUIC_CASE(datagrams_survive_a_move_on_a_long_path, IN_SIMULATOR),
    QUIC_CASE(random_loss_refuses_no_datagram, IN_SIMULATOR),
    QUIC_CASE(long_packets_vanish_on_a_lossy_path, IN_SIMULATOR),
    QUIC_CASE(wildcard_replies_from_the_dialed_address, ON_KERNEL),
    {0},
};
