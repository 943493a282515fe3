/* SPDX-License-Identifier: Apache-2.0 */
/* The relay, and connections that move between it and a direct path. nat_test.sh has real NATs. */
#include "net/quic/relay.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "tests/quic/cases.h"

struct relayed {
    struct quic_node node;
    struct skein_quic_relay *relay;
    struct quic_pair pair;
    /* The acceptor reaches the relay through this proxy, so the address that the relay sees leads
     * nowhere, as behind a symmetric NAT. */
    struct quic_wire nat;
    struct skein_stream *ends[2];
};

static struct skein_quic_relay_stats
stats_of(const struct relayed *r)
{
    struct skein_quic_relay_stats stats;
    skein_quic_relay_stats_read(r->relay, &stats);
    return stats;
}

static void
relayed_open(struct relayed *r, bool behind_nat, const struct skein_quic_relay_options *options)
{
    *r = (struct relayed){0};
    quic_node_open(&r->node, DEFAULTS);
    skein_assert(skein_quic_relay_open_why(&r->relay, r->node.quic, options, NULL) == 0);
    quic_wire_open(&r->nat, &r->node.addr);
    for (size_t i = 0; i < 2; i++) {
        quic_node_open(&r->pair.nodes[i], DEFAULTS);
        const struct skein_addr *addr = i == 1 && behind_nat ? &r->nat.addr : &r->node.addr;
        skein_assert(!skein_quic_use_relay(r->pair.nodes[i].quic, &r->node.key.public_key, addr,
                                           NULL, PATIENT));
    }
}

static void
relayed_close(struct relayed *r)
{
    skein_stream_close(r->ends[0]);
    skein_stream_close(r->ends[1]);
    quic_pair_close(&r->pair);
    quic_wire_close(&r->nat);
    skein_quic_relay_close(r->relay);
    skein_quic_close(r->node.quic, 0);
}

static bool
talks(struct relayed *r, size_t bytes)
{
    return (r->ends[0] || quic_pair_streams(&r->pair, r->ends) == 0) &&
           quic_test_transfer(r->ends[0], r->ends[1], bytes) &&
           quic_test_transfer(r->ends[1], r->ends[0], bytes);
}

static bool
is_relayed(const struct relayed *r)
{
    return quic_test_info(r->pair.conns[0]).relayed || quic_test_info(r->pair.conns[1]).relayed;
}

static void
a_relayed_connection_goes_direct(struct check *check)
{
    struct relayed r;
    relayed_open(&r, false, NULL);
    quic_pair_connect(&r.pair, NULL);
    CHECK(check, is_relayed(&r) && stats_of(&r).client_count == 2);
    CHECK(check, talks(&r, 300 * KIB));
    QUIC_TEST_UNTIL(talks(&r, 10) && !is_relayed(&r));
    CHECK(check, !is_relayed(&r));
    skein_quic_relay_close(r.relay);
    r.relay = NULL;
    CHECK(check, talks(&r, 300 * KIB));
    relayed_close(&r);
}

static void
a_failed_direct_path_returns_to_the_relay(struct check *check)
{
    struct relayed r;
    struct quic_wire direct;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_pair_connect(&r.pair, &direct.addr);
    for (int round = 0; round < 2; round++) {
        CHECK(check, talks(&r, 100 * KIB) && !is_relayed(&r));
        direct.loss_percent = 100;
        CHECK(check, talks(&r, 100 * KIB) && is_relayed(&r));
        direct.loss_percent = 0;
        for (int i = 0; i < 100 && is_relayed(&r); i++)
            CHECK(check, !skein_sleep(skein_deadline_in(SECOND_NS)) && talks(&r, 10));
    }
    quic_wire_close(&direct);
    relayed_close(&r);
}

static void
a_dialer_that_only_receives_returns_to_the_relay(struct check *check)
{
    struct relayed r;
    struct quic_wire direct;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_pair_connect(&r.pair, &direct.addr);
    CHECK(check, talks(&r, 10));
    for (int round = 0; round < 4; round++) {
        /* Silence alone is no reason to leave the direct path. */
        skein_sleep(skein_deadline_in(40 * SECOND_NS));
        for (int i = 0; i < 100; i++)
            CHECK(check, !skein_sleep(skein_deadline_in(SECOND_NS / 4)) && !is_relayed(&r));
        direct.loss_percent = 100;
        if (round == 2) /* the path fails while nobody sends */
            skein_sleep(skein_deadline_in(60 * SECOND_NS));
        uint64_t begun_ns = skein_now_ns();
        CHECK(check, quic_test_transfer(r.ends[1], r.ends[0], 10) && is_relayed(&r));
        CHECK(check, skein_now_ns() - begun_ns < 8 * SECOND_NS);
        direct.loss_percent = 0;
        skein_sleep(skein_deadline_in(60 * SECOND_NS));
    }
    quic_wire_close(&direct);
    relayed_close(&r);
}

/* The acceptor is still validating the NAT's new port when the dialer leaves that path. */
static void
a_return_to_the_relay_overtakes_a_new_port(struct check *check)
{
    struct relayed r;
    struct quic_wire direct, moved;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_wire_open(&moved, &r.pair.nodes[1].addr);
    quic_pair_connect(&r.pair, &direct.addr);
    for (int round = 0; round < 12; round++) {
        CHECK(check, talks(&r, 10) && !is_relayed(&r));
        direct.server = moved.addr;
        direct.drops_replies = true;
        for (int i = 0; i < 100 && !is_relayed(&r); i++)
            skein_sleep(skein_deadline_in(100 * MS_NS));
        CHECK(check, talks(&r, 10) && is_relayed(&r));
        direct.server = r.pair.nodes[1].addr;
        direct.drops_replies = false;
        skein_sleep(skein_deadline_in(60 * SECOND_NS));
    }
    quic_wire_close(&moved);
    quic_wire_close(&direct);
    relayed_close(&r);
}

/* The new port answers a short challenge, and never gets the full one (net/quic/compat.h). */
static void
a_former_port_returns_during_a_validation(struct check *check)
{
    struct relayed r;
    struct quic_wire direct, moved;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_wire_open(&moved, &r.pair.nodes[1].addr);
    direct.reply_bytes_max = 1200; /* so that there is a larger size left to discover */
    moved.reply_bytes_max = 1000;
    quic_pair_connect(&r.pair, &direct.addr);
    CHECK(check, talks(&r, 10) && !skein_sleep(skein_deadline_in(SECOND_NS)));
    direct.server = moved.addr;
    CHECK(check, quic_test_transfer(r.ends[0], r.ends[1], 10));
    skein_sleep(skein_deadline_in(10 * MS_NS));
    direct.server = r.pair.nodes[1].addr;
    CHECK(check, talks(&r, 10) && !is_relayed(&r));
    quic_wire_close(&moved);
    quic_wire_close(&direct);
    relayed_close(&r);
}

/* Packets that are still on their way through the relay arrive after their connection ID has been
 * retired. A stateless reset in answer to them could end the connection. */
static void
late_packets_of_a_slow_relay_reset_nothing(struct check *check)
{
    struct relayed r;
    struct quic_wire direct;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    direct.loss_percent = 100;
    direct.delay_ns = 600 * MS_NS;
    r.nat.delay_ns = 1400 * MS_NS;
    quic_pair_connect(&r.pair, &direct.addr);
    CHECK(check, is_relayed(&r));
    direct.loss_percent = 0;
    for (int i = 0; i < 600 && check->failed_count == 0; i++) {
        CHECK(check, skein_quic_datagram_send(r.pair.conns[0], "x", 1) == 0);
        skein_sleep(skein_deadline_in(50 * MS_NS));
    }
    CHECK(check, quic_node_stats(&r.pair.nodes[1]).stray_packet_count == 0);
    CHECK(check, talks(&r, 10) && !is_relayed(&r));
    quic_wire_close(&direct);
    relayed_close(&r);
}

static void
a_path_is_kept_if_the_relay_has_no_other(struct check *check)
{
    struct relayed r;
    struct quic_wire direct;
    relayed_open(&r, true, NULL);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_pair_connect(&r.pair, &direct.addr);
    CHECK(check, talks(&r, 10) && !is_relayed(&r));
    direct.loss_percent = r.nat.loss_percent = 100;
    skein_sleep(skein_deadline_in(12 * SECOND_NS));
    direct.loss_percent = 0;
    CHECK(check, talks(&r, 10) && !is_relayed(&r));
    quic_wire_close(&direct);
    relayed_close(&r);
}

static void
the_relay_limits_each_key(struct check *check)
{
    struct relayed r;
    relayed_open(&r, true, &(struct skein_quic_relay_options){.bytes_per_second = 50 * KIB});
    quic_pair_connect(&r.pair, NULL);
    uint64_t begun_ns = skein_now_ns();
    CHECK(check, talks(&r, 200 * KIB) && is_relayed(&r));
    CHECK(check, skein_now_ns() - begun_ns > 7 * SECOND_NS && stats_of(&r).limited_count > 0);
    relayed_close(&r);
}

static void
clients_survive_a_restart_of_the_relay(struct check *check)
{
    struct relayed r;
    relayed_open(&r, true, NULL);
    quic_pair_connect(&r.pair, NULL);
    CHECK(check, talks(&r, 10));
    skein_quic_relay_close(r.relay);
    skein_quic_close(r.node.quic, 0);
    skein_sleep(skein_deadline_in(2 * SECOND_NS));
    quic_node_reopen(&r.node, DEFAULTS);
    CHECK(check, skein_quic_relay_open_why(&r.relay, r.node.quic, NULL, NULL) == 0);
    CHECK(check, talks(&r, 100 * KIB) && is_relayed(&r));
    /* A close also finds its way through the relay. */
    skein_sleep(skein_deadline_in(SECOND_NS));
    skein_quic_close(r.pair.nodes[0].quic, PATIENT);
    r.pair.nodes[0].quic = NULL;
    CHECK(check,
          skein_quic_conn_wait(r.pair.conns[1], skein_deadline_in(SECOND_NS)) == -ECONNRESET);
    relayed_close(&r);
}

/* The acceptor's inside address is loopback here, and is not tried. */
static void
a_second_relay_takes_over(struct check *check)
{
    struct relayed r;
    struct quic_node second;
    struct quic_wire nat;
    struct skein_quic_relay *relay;
    relayed_open(&r, true, NULL);
    quic_node_open(&second, DEFAULTS);
    quic_wire_open(&nat, &second.addr);
    CHECK(check, skein_quic_relay_open_why(&relay, second.quic, NULL, NULL) == 0);
    const struct skein_public_key *key = &second.key.public_key;
    struct skein_quic *dialer = r.pair.nodes[0].quic;
    CHECK(check, skein_quic_use_relay(dialer, key, &second.addr, NULL, PATIENT) == 0);
    CHECK(check, skein_quic_use_relay(dialer, key, &second.addr, NULL, PATIENT) == -SKEIN_EEXIST);
    quic_pair_connect(&r.pair, NULL); /* they have only the first in common */
    CHECK(check, skein_quic_use_relay(r.pair.nodes[1].quic, key, &nat.addr, NULL, PATIENT) == 0);
    CHECK(check, talks(&r, 100 * KIB) && is_relayed(&r));
    r.nat.loss_percent = 100;
    CHECK(check, talks(&r, 100 * KIB) && is_relayed(&r));
    relayed_close(&r);
    quic_wire_close(&nat);
    skein_quic_relay_close(relay);
    skein_quic_close(second.quic, 0);
}

/* A copy of the first congestion window for each relay would stall a slow line. */
static void
a_return_takes_one_of_two_relays(struct check *check)
{
    struct relayed r;
    struct quic_node second;
    struct quic_wire nat, direct;
    struct skein_quic_relay *relay;
    struct skein_quic_relay_stats stats;
    relayed_open(&r, true, NULL);
    quic_node_open(&second, DEFAULTS);
    quic_wire_open(&nat, &second.addr);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    CHECK(check, skein_quic_relay_open_why(&relay, second.quic, NULL, NULL) == 0);
    const struct skein_public_key *key = &second.key.public_key;
    quic_pair_connect(&r.pair, &direct.addr);
    CHECK(check, !skein_quic_use_relay(r.pair.nodes[0].quic, key, &second.addr, NULL, PATIENT));
    CHECK(check, !skein_quic_use_relay(r.pair.nodes[1].quic, key, &nat.addr, NULL, PATIENT));
    CHECK(check, talks(&r, 10) && !is_relayed(&r));
    uint64_t first_bytes = stats_of(&r).forwarded_bytes;
    direct.loss_percent = 100;
    CHECK(check, quic_test_transfer(r.ends[0], r.ends[1], 100 * KIB) && is_relayed(&r));
    first_bytes = stats_of(&r).forwarded_bytes - first_bytes;
    skein_quic_relay_stats_read(relay, &stats);
    CHECK(check, first_bytes + stats.forwarded_bytes > 100 * KIB);
    CHECK(check, first_bytes < KIB || stats.forwarded_bytes < KIB);
    quic_wire_close(&direct);
    relayed_close(&r);
    quic_wire_close(&nat);
    skein_quic_relay_close(relay);
    skein_quic_close(second.quic, 0);
}

static void
a_short_silence_returns_within_an_election_timeout(struct check *check)
{
    struct relayed r;
    struct quic_wire direct;
    relayed_open(&r, true, NULL);
    quic_relay_set_silence(r.pair.nodes[0].quic, 250 * MS_NS);
    quic_wire_open(&direct, &r.pair.nodes[1].addr);
    quic_pair_connect(&r.pair, &direct.addr);
    for (int round = 0; round < 6; round++) {
        CHECK(check, talks(&r, 10) && !is_relayed(&r));
        direct.loss_percent = 100;
        uint64_t begun_ns = skein_now_ns();
        CHECK(check, quic_test_transfer(r.ends[round % 2], r.ends[1 - round % 2], 10));
        CHECK(check, skein_now_ns() - begun_ns < 400 * MS_NS);
        direct.loss_percent = 0;
        skein_sleep(skein_deadline_in(10 * SECOND_NS));
    }
    quic_wire_close(&direct);
    relayed_close(&r);
}

static bool
admit_nobody(void *arg, const struct skein_identity *peer, const char *protocol)
{
    return false;
}

static void
the_relay_checks_keys_and_messages(struct check *check)
{
    struct relayed r;
    struct quic_node stranger, closed;
    struct skein_quic_relay *closed_relay;
    struct skein_quic_conn *conn;
    relayed_open(&r, false, NULL);
    quic_node_open(&stranger, DEFAULTS);
    quic_node_open(&closed, (struct skein_quic_options){.admit = admit_nobody});
    CHECK(check, quic_node_dial(&r.pair.nodes[0], &stranger, NULL, &conn, NULL) == -ETIMEDOUT);
    CHECK(check, stats_of(&r).unknown_count > 0);

    struct skein_quic_peer peer = {&r.node.key.public_key, NULL, &r.node.addr, 1};
    CHECK(check, !skein_quic_connect(stranger.quic, &peer, "skein-relay/1", &conn, NULL, PATIENT));
    /* A message to itself comes back under its own key. A call brings its address. */
    uint8_t message[64] = {1}, got[64];
    memcpy(message + 1, stranger.key.public_key.bytes, 32);
    CHECK(check, !skein_quic_datagram_send(conn, message, 32)); /* too short */
    CHECK(check, !skein_quic_datagram_send(conn, message, 51)); /* a forged address */
    CHECK(check, !skein_quic_datagram_send(conn, message, 33));
    CHECK(check, skein_quic_datagram_recv(conn, got, sizeof(got), PATIENT) == 51);
    CHECK(check, !memcmp(got, message, 33) && (got[49] << 8 | got[50]) == stranger.addr.port);
    CHECK(check, stats_of(&r).malformed_count == 2);
    /* A peer does not answer the call of a key that it has no connection with. */
    memcpy(message + 1, r.pair.nodes[0].key.public_key.bytes, 32);
    CHECK(check, !skein_quic_datagram_send(conn, message, 33));
    CHECK(check, skein_quic_datagram_recv(conn, got, 64, skein_deadline_in(SECOND_NS)) < 0);
    skein_quic_conn_close(conn);

    CHECK(check, skein_quic_relay_open_why(&closed_relay, closed.quic, NULL, NULL) == 0);
    CHECK(check, skein_quic_use_relay(stranger.quic, &closed.key.public_key, &closed.addr, NULL,
                                      PATIENT) == -SKEIN_EIDENTITY);
    skein_quic_close(closed.quic, 0);
    skein_quic_relay_close(closed_relay);
    skein_quic_close(stranger.quic, 0);
    relayed_close(&r);
}

static bool
is_open(int handle)
{
    char byte;
    return skein_socket_recv(handle, &byte, 1, skein_deadline_in(100 * MS_NS)) == -SKEIN_ETIMEDOUT;
}

/* More clients connect by TCP than may be unregistered at once. */
static void
the_first_tunnels_get_time_to_register(struct check *check)
{
    struct relayed r;
    int handles[101];
    relayed_open(&r, false, NULL);
    CHECK(check, quic_relay_listen_tcp(r.relay, &r.node.addr) == 0);
    for (size_t i = 0; i < 100; i++) {
        skein_assert((handles[i] = skein_socket_connect(&r.node.addr, PATIENT)) >= 0);
        CHECK(check,
              !skein_socket_send(handles[i], QUIC_TUNNEL_MAGIC, QUIC_TUNNEL_MAGIC_BYTES, PATIENT));
    }
    CHECK(check, is_open(handles[0]) && is_open(handles[99]));
    CHECK(check, quic_node_stats(&r.node).refused_count > 0);
    skein_sleep(skein_deadline_in(3 * SECOND_NS));
    skein_assert((handles[100] = skein_socket_connect(&r.node.addr, PATIENT)) >= 0);
    CHECK(check, !is_open(handles[0]) && is_open(handles[100]));
    for (size_t i = 0; i < BASE_COUNT_OF(handles); i++)
        CHECK(check, skein_close(handles[i]) == 0);
    relayed_close(&r);
}

const struct quic_case relay_cases[] = {
    QUIC_CASE(a_relayed_connection_goes_direct, ANYWHERE),
    QUIC_CASE(a_failed_direct_path_returns_to_the_relay, IN_SIMULATOR),
    QUIC_CASE(a_dialer_that_only_receives_returns_to_the_relay, IN_SIMULATOR),
    QUIC_CASE(a_return_to_the_relay_overtakes_a_new_port, IN_SIMULATOR),
    QUIC_CASE(a_former_port_returns_during_a_validation, IN_SIMULATOR),
    QUIC_CASE(late_packets_of_a_slow_relay_reset_nothing, IN_SIMULATOR),
    QUIC_CASE(a_path_is_kept_if_the_relay_has_no_other, IN_SIMULATOR),
    QUIC_CASE(the_relay_limits_each_key, IN_SIMULATOR),
    QUIC_CASE(clients_survive_a_restart_of_the_relay, IN_SIMULATOR),
    QUIC_CASE(a_second_relay_takes_over, IN_SIMULATOR),
    QUIC_CASE(a_return_takes_one_of_two_relays, IN_SIMULATOR),
    QUIC_CASE(a_short_silence_returns_within_an_election_timeout, IN_SIMULATOR),
    QUIC_CASE(the_relay_checks_keys_and_messages, IN_SIMULATOR),
    QUIC_CASE(the_first_tunnels_get_time_to_register, IN_SIMULATOR),
    {0},
};
