/* SPDX-License-Identifier: Apache-2.0 */
/* Streams and datagrams on an established connection. */
#include "tests/conformance/stream_suite.h"
#include "tests/quic/cases.h"

static int
open_ends(void *pair, struct skein_stream *out_ends[2])
{
    return quic_pair_streams(pair, out_ends);
}

static void
run_suite(struct check *check, struct skein_quic_options options)
{
    struct quic_pair pair;
    quic_pair_open(&pair, options);
    stream_suite_run(check,
                     &(struct stream_subject){"quic", open_ends, &pair, true, SKEIN_IDENTITY_KEY});
    quic_pair_close(&pair);
}

static void
stream_contract(struct check *check)
{
    run_suite(check, DEFAULTS);
}

static void
stream_contract_with_small_limits(struct check *check)
{
    run_suite(check, (struct skein_quic_options){.packet_bytes = 1200,
                                                 .stream_window_bytes = 16 * KIB,
                                                 .connection_window_bytes = 64 * KIB,
                                                 .stream_count_max = 1});
}

static void
close_ends(struct skein_stream *ends[2])
{
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

static void
a_reset_is_not_an_end(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    char byte;
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    CHECK(check, quic_test_transfer(ends[1], ends[0], 10)); /* the acceptor speaks first */
    skein_quic_stream_reset(ends[0]);
    CHECK(check, skein_stream_read(ends[0], &byte, 1, PATIENT) == -SKEIN_ECLOSED);
    CHECK(check, skein_stream_write(ends[0], "x", 1, PATIENT) == -SKEIN_ECLOSED);
    CHECK(check, skein_stream_read(ends[1], &byte, 1, PATIENT) == -ECONNRESET);
    close_ends(ends);
    quic_pair_close(&pair);
}

/* However a stream ends, the peer may open another, and no credit is lost. */
static void
streams_are_recycled(struct check *check)
{
    static const char data[9000];
    struct quic_pair pair;
    quic_pair_open(&pair, (struct skein_quic_options){.stream_count_max = 2,
                                                      .connection_window_bytes = 64 * KIB});
    for (unsigned i = 0; i < 120; i++) {
        struct skein_stream *ends[2];
        if (!CHECK(check, quic_pair_streams(&pair, ends) == 0))
            break;
        CHECK(check, quic_test_transfer(ends[i % 2], ends[1 - i % 2], 5000));
        if (i & 2)
            CHECK(check, skein_stream_write(ends[i % 2], data, sizeof(data), PATIENT) == 0);
        if (i % 3 == 0)
            skein_quic_stream_reset(ends[i / 4 % 2]);
        if (i % 5 == 0)
            skein_sleep(skein_deadline_in(MS_NS));
        close_ends(ends);
    }
    quic_pair_close(&pair);
}

static void
closing_everything_still_delivers(struct check *check)
{
    static char data[300 * KIB], got[sizeof(data)];
    struct quic_pair pair = {0};
    struct skein_stream *stream;
    quic_node_open(&pair.nodes[0], DEFAULTS);
    quic_node_open(&pair.nodes[1], DEFAULTS);
    CHECK(check, !quic_node_dial(&pair.nodes[0], &pair.nodes[1], &pair.nodes[1].addr,
                                 &pair.conns[0], NULL));
    memset(data, 'd', sizeof(data));
    CHECK(check, skein_quic_stream_open(pair.conns[0], &stream, PATIENT) == 0);
    skein_quic_conn_close(pair.conns[0]);
    CHECK(check, skein_stream_write(stream, data, sizeof(data), PATIENT) == 0);
    skein_stream_close(stream);
    skein_quic_close(pair.nodes[0].quic, PATIENT);
    /* The sender is gone before the receiver has even accepted the connection. */
    CHECK(check, !skein_quic_accept(pair.nodes[1].quic, QUIC_TEST_PROTOCOL, &pair.conns[1], 0));
    CHECK(check, skein_quic_conn_wait(pair.conns[1], PATIENT) == -ECONNRESET);
    CHECK(check, skein_quic_stream_accept(pair.conns[1], &stream, PATIENT) == 0);
    skein_quic_close(pair.nodes[1].quic, 0);
    skein_quic_conn_close(pair.conns[1]);
    CHECK(check, skein_stream_read_all(stream, got, sizeof(got), PATIENT) == 0);
    CHECK(check, memcmp(got, data, sizeof(data)) == 0);
    CHECK(check, skein_stream_read(stream, got, 1, PATIENT) == 0);
    skein_stream_close(stream);
}

static void
a_released_connection_refuses_new_streams(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2], *late;
    char byte;
    quic_pair_open(&pair, (struct skein_quic_options){.stream_count_max = 2});
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    skein_quic_conn_close(pair.conns[1]);
    pair.conns[1] = NULL;
    for (size_t i = 0; i < 6; i++) {
        skein_assert(skein_quic_stream_open(pair.conns[0], &late, PATIENT) == 0);
        CHECK(check, skein_stream_write(late, "x", i % 2, PATIENT) == 0);
        CHECK(check, i % 3 > 0 || skein_stream_shutdown(late, PATIENT) == 0);
        CHECK(check, skein_stream_read(late, &byte, 1, PATIENT) == -ECONNRESET);
        skein_stream_close(late);
    }
    CHECK(check, quic_test_transfer(ends[0], ends[1], 10));
    close_ends(ends);
    CHECK(check, skein_quic_conn_wait(pair.conns[0], PATIENT) == -ECONNRESET);
    quic_pair_close(&pair);
}

static void
urgent_overtakes_bulk(struct check *check)
{
    static char data[900 * KIB];
    struct quic_pair pair;
    struct skein_stream *bulk[2] = {0}, *urgent[2] = {0};
    quic_pair_open(&pair, (struct skein_quic_options){.packet_bytes = 1200});
    CHECK(check, quic_pair_streams(&pair, bulk) == 0 && quic_pair_streams(&pair, urgent) == 0);
    skein_quic_stream_set_priority(bulk[0], SKEIN_QUIC_BULK);
    skein_quic_stream_set_priority(urgent[0], SKEIN_QUIC_URGENT);
    CHECK(check, skein_stream_write(bulk[0], data, sizeof(data), PATIENT) == 0);
    CHECK(check, skein_stream_write(urgent[0], data, 100 * KIB, PATIENT) == 0);
    CHECK(check, skein_stream_read_all(urgent[1], data, 100 * KIB, PATIENT) == 0);
    /* Taking turns would have delivered as much of the bulk by now. */
    CHECK(check, skein_stream_read(bulk[1], data, sizeof(data), 0) < (ssize_t)(50 * KIB));
    close_ends(bulk);
    close_ends(urgent);
    quic_pair_close(&pair);
}

static void
unread_bulk_cannot_block_urgent(struct check *check)
{
    static const char data[MIB];
    struct quic_pair pair;
    struct skein_stream *bulk[2] = {0}, *urgent[2] = {0};
    quic_pair_open(&pair, (struct skein_quic_options){.connection_window_bytes = 64 * KIB});
    CHECK(check, quic_pair_streams(&pair, bulk) == 0 && quic_pair_streams(&pair, urgent) == 0);
    skein_quic_stream_set_priority(urgent[0], SKEIN_QUIC_URGENT);
    CHECK(check, skein_stream_write(bulk[0], data, sizeof(data), skein_deadline_in(SECOND_NS)) ==
                     -SKEIN_ETIMEDOUT);
    for (int i = 0; i < 300; i++)
        if (!CHECK(check, quic_test_transfer(urgent[0], urgent[1], 500)))
            break;
    close_ends(bulk);
    close_ends(urgent);
    quic_pair_close(&pair);
}

static void
fill_stream(struct check *check, struct quic_pair *pair, struct skein_stream *out_ends[2])
{
    static char data[4 * MIB];
    skein_assert(quic_pair_streams(pair, out_ends) == 0);
    CHECK(check, skein_stream_write(out_ends[0], data, sizeof(data),
                                    skein_deadline_in(SECOND_NS)) == -SKEIN_ETIMEDOUT);
}

/* Each side in turn has a window that the budget has cut, or that is less than a stream's. */
static void
an_unread_stream_blocks_no_other(struct check *check)
{
    const struct skein_quic_options tight[] = {
        {.budget_bytes = 8 * MIB}, {.budget_bytes = MIB}, {.connection_window_bytes = 64 * KIB}};
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(tight); i++) {
        struct quic_pair pair;
        struct skein_stream *unread[2], *other[2];
        quic_node_open(&pair.nodes[i % 2], tight[i / 2]);
        quic_node_open(&pair.nodes[1 - i % 2], DEFAULTS);
        quic_pair_connect(&pair, &pair.nodes[1].addr);
        fill_stream(check, &pair, unread);
        skein_assert(quic_pair_streams(&pair, other) == 0);
        CHECK(check, quic_test_transfer(other[0], other[1], 200 * KIB));
        close_ends(unread);
        close_ends(other);
        quic_pair_close(&pair);
    }
}

static void
a_late_urgent_stream_has_credit(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[6][2];
    quic_pair_open(&pair, (struct skein_quic_options){.budget_bytes = MIB});
    for (size_t i = 0; i < 5; i++)
        fill_stream(check, &pair, ends[i]);
    skein_assert(quic_pair_streams(&pair, ends[5]) == 0);
    skein_quic_stream_set_priority(ends[5][0], SKEIN_QUIC_URGENT);
    CHECK(check, quic_test_transfer(ends[5][0], ends[5][1], 200 * KIB));
    for (size_t i = 0; i < 6; i++)
        close_ends(ends[i]);
    quic_pair_close(&pair);
}

/* The budget cuts the second connection's window only while the first is open. */
static void
a_cut_window_grows_again(struct check *check)
{
    static char data[2 * MIB];
    struct quic_pair pair;
    struct skein_stream *ends[2];
    quic_pair_open(&pair, (struct skein_quic_options){.budget_bytes = 32 * MIB});
    struct quic_pair first = pair;
    quic_pair_connect(&pair, &pair.nodes[1].addr);
    skein_quic_conn_close(first.conns[0]);
    skein_quic_conn_close(first.conns[1]);
    skein_sleep(skein_deadline_in(5 * SECOND_NS));
    skein_assert(quic_pair_streams(&pair, ends) == 0);
    CHECK(check, quic_test_transfer(ends[0], ends[1], 300 * KIB));
    CHECK(check, skein_stream_write(ends[0], data, 1500 * KIB, PATIENT) == 0);
    close_ends(ends);
    quic_pair_close(&pair);
}

static void
acknowledgements_ride_on_replies(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    skein_sleep(skein_deadline_in(SECOND_NS));
    uint64_t before = quic_node_stats(&pair.nodes[1]).sent_packet_count;
    for (int i = 0; i < 200; i++)
        CHECK(check, quic_test_transfer(ends[i % 2], ends[1 - i % 2], 64));
    CHECK(check, quic_node_stats(&pair.nodes[1]).sent_packet_count - before <= 105);
    close_ends(ends);
    quic_pair_close(&pair);
}

static void
datagrams(struct check *check)
{
    static char data[2000], got[2000];
    struct quic_pair pair;
    quic_pair_open(&pair, (struct skein_quic_options){.packet_bytes = 1200});
    struct skein_quic_conn *from = pair.conns[0], *to = pair.conns[1];
    size_t bytes_max = quic_test_info(from).datagram_bytes_max;
    memset(data, 'g', sizeof(data));
    CHECK(check, bytes_max >= 1100);
    CHECK(check, skein_quic_datagram_send(from, data, 0) == -SKEIN_EINVALID);
    CHECK(check, skein_quic_datagram_send(from, data, bytes_max + 1) == -SKEIN_ETOOBIG);
    CHECK(check,
          skein_quic_datagram_recv(to, got, 1, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    CHECK(check, skein_quic_datagram_send(from, data, 9) == 0);
    CHECK(check, skein_quic_datagram_send(from, data, bytes_max) == 0);
    CHECK(check, skein_quic_datagram_recv(to, got, 8, PATIENT) == -SKEIN_ETOOBIG);
    CHECK(check, skein_quic_datagram_recv(to, got, sizeof(got), PATIENT) == (ssize_t)bytes_max);
    CHECK(check, memcmp(got, data, bytes_max) == 0);
    int rc = 0;
    for (int i = 0; i < 10000 && rc == 0; i++)
        rc = skein_quic_datagram_send(from, data, bytes_max);
    CHECK(check,
          rc == -SKEIN_EAGAIN && quic_node_stats(&pair.nodes[0]).dropped_datagram_count == 1);
    quic_pair_close(&pair);
}

const struct quic_case stream_cases[] = {
    QUIC_CASE(stream_contract, ANYWHERE),
    QUIC_CASE(stream_contract_with_small_limits, IN_SIMULATOR),
    QUIC_CASE(a_reset_is_not_an_end, IN_SIMULATOR),
    QUIC_CASE(streams_are_recycled, ANYWHERE),
    QUIC_CASE(closing_everything_still_delivers, ANYWHERE),
    QUIC_CASE(a_released_connection_refuses_new_streams, IN_SIMULATOR),
    QUIC_CASE(urgent_overtakes_bulk, IN_SIMULATOR),
    QUIC_CASE(unread_bulk_cannot_block_urgent, IN_SIMULATOR),
    QUIC_CASE(an_unread_stream_blocks_no_other, IN_SIMULATOR),
    QUIC_CASE(a_late_urgent_stream_has_credit, IN_SIMULATOR),
    QUIC_CASE(a_cut_window_grows_again, IN_SIMULATOR),
    QUIC_CASE(acknowledgements_ride_on_replies, IN_SIMULATOR),
    QUIC_CASE(datagrams, IN_SIMULATOR),
    {0},
};
