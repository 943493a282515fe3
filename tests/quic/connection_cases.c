/* SPDX-License-Identifier: Apache-2.0 */
/* Dialing, admission, and the ways in which a connection ends. */
#include "tests/quic/cases.h"
#include "tests/support/tls_fixture.h"

static void
bad_options_are_refused(struct check *check)
{
    struct quic_node node;
    struct skein_quic *quic;
    struct skein_quic_conn *conn;
    struct skein_tls *tls;
    quic_node_open(&node, DEFAULTS);
    CHECK(check,
          skein_tls_open_why(&tls, &(struct skein_tls_options){.key = &node.key}, NULL) == 0);
    const struct skein_quic_options bad[] = {
        {.tls = NULL},
        {.tls = tls, .packet_bytes = 1199},
        {.tls = tls, .packet_bytes = 32001},
        {.tls = tls, .stream_window_bytes = 1},
        {.tls = tls, .connection_window_bytes = 63 * KIB},
        {.tls = tls, .connection_window_bytes = SIZE_MAX},
        {.tls = tls, .budget_bytes = 1},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        CHECK(check,
              skein_quic_open_why(&quic, &quic_test_loopback, &bad[i], NULL) == -SKEIN_EINVALID);
    CHECK(check, skein_quic_open_why(&quic, &node.addr, &(struct skein_quic_options){.tls = tls},
                                     NULL) == -EADDRINUSE);
    CHECK(check, skein_quic_listen(node.quic, "") == -SKEIN_EINVALID);
    CHECK(check,
          skein_quic_listen(node.quic, "a name of exactly thirty-two b..") == -SKEIN_EINVALID);
    CHECK(check, skein_quic_listen(node.quic, QUIC_TEST_PROTOCOL) == -SKEIN_EEXIST);
    for (char name[] = "1"; name[0] <= '8'; name[0]++)
        CHECK(check, skein_quic_listen(node.quic, name) == (name[0] < '8' ? 0 : -SKEIN_ETOOBIG));
    CHECK(check, skein_quic_accept(node.quic, "other", &conn, 0) == -SKEIN_ENOTFOUND);
    CHECK(check, quic_node_dial(&node, &node, NULL, &conn, NULL) == -SKEIN_EINVALID);
    struct skein_quic_peer anybody = {.addrs = &node.addr, .addr_count = 1};
    struct skein_tls_error error;
    CHECK(check,
          skein_quic_connect(node.quic, &anybody, "1", &conn, &error, PATIENT) == -SKEIN_EINVALID);
    CHECK(check, error.failure == SKEIN_TLS_CONFIG);
    skein_tls_close(tls);
    skein_quic_close(node.quic, 0);
}

static bool
admit_all_but_secret(void *arg, const struct skein_identity *peer, const char *protocol)
{
    return strcmp(protocol, "secret") != 0;
}

static void
protocols_and_keys_are_checked(struct check *check)
{
    struct quic_pair pair;
    struct skein_quic_conn *conn, *accepted;
    struct skein_tls_error error;
    quic_pair_open(&pair, (struct skein_quic_options){.admit = admit_all_but_secret});
    struct quic_node *client = &pair.nodes[0], *server = &pair.nodes[1];
    for (size_t i = 0; i < 2; i++)
        CHECK(check, !memcmp(quic_test_info(pair.conns[i]).identity->key,
                             pair.nodes[1 - i].key.public_key.bytes, SKEIN_PUBLIC_KEY_BYTES));
    CHECK(check,
          !skein_quic_listen(server->quic, "open") && !skein_quic_listen(server->quic, "secret"));
    struct skein_quic_peer peer = {&server->key.public_key, NULL, &server->addr, 1};
    CHECK(check, skein_quic_connect(client->quic, &peer, "open", &conn, NULL, PATIENT) == 0);
    CHECK(check, skein_quic_accept(server->quic, QUIC_TEST_PROTOCOL, &accepted, 0) < 0);
    CHECK(check, skein_quic_accept(server->quic, "open", &accepted, 0) == 0);
    CHECK(check, strcmp(quic_test_info(accepted).protocol, "open") == 0);
    skein_quic_conn_close(conn);
    CHECK(check, skein_quic_conn_wait(accepted, PATIENT) == -ECONNRESET);
    skein_quic_conn_close(accepted);

    int rc = skein_quic_connect(client->quic, &peer, "unknown", &conn, &error, PATIENT);
    CHECK(check, rc == -SKEIN_EPROTO && error.failure == SKEIN_TLS_ALPN);
    rc = skein_quic_connect(client->quic, &peer, "secret", &conn, &error, PATIENT);
    CHECK(check, rc == -SKEIN_EIDENTITY && error.failure == SKEIN_TLS_REFUSED);
    rc = quic_node_dial(client, client, &server->addr, &conn, &error);
    CHECK(check, rc == -SKEIN_EIDENTITY && error.failure == SKEIN_TLS_PIN);
    struct skein_quic_stats stats = quic_node_stats(server);
    CHECK(check, stats.handshake_failure_counts[SKEIN_TLS_ALPN] == 1);
    CHECK(check, stats.handshake_failure_counts[SKEIN_TLS_NOT_ADMITTED] == 1);
    CHECK(check, stats.established_count == 2);
    quic_pair_close(&pair);
}

static struct skein_quic *
open_with(struct skein_tls_options tls_options, struct skein_addr *out_addr)
{
    struct skein_quic_options options = {0};
    struct skein_quic *quic;
    skein_assert(skein_tls_open_why(&options.tls, &tls_options, NULL) == 0);
    skein_assert(skein_quic_open_why(&quic, &quic_test_loopback, &options, NULL) == 0);
    skein_assert(skein_quic_listen(quic, QUIC_TEST_PROTOCOL) == 0);
    skein_tls_close(options.tls);
    skein_quic_local(quic, out_addr);
    return quic;
}

static int
dial_with(struct skein_tls_options options, const struct skein_quic_peer *peer,
          struct skein_tls_error *out_error)
{
    struct skein_addr addr;
    struct skein_quic_conn *conn = NULL;
    struct skein_quic *quic = open_with(options, &addr);
    int rc = skein_quic_connect(quic, peer, QUIC_TEST_PROTOCOL, &conn, out_error, PATIENT);
    skein_quic_conn_close(conn);
    skein_quic_close(quic, 0);
    return rc;
}

static void
certificates(struct check *check)
{
    struct tls_fixture fixture;
    struct tls_fixture_cert huge;
    struct skein_addr addr;
    struct skein_tls_error error;
    struct skein_quic_stats stats;
    tls_fixture_init(&fixture);
    tls_fixture_issue(&huge, &(struct tls_fixture_spec){
                                 .name = "huge", .issuer = &fixture.ca, .padding_bytes = 40000});
    struct skein_quic *server = open_with(tls_fixture_server_options(&fixture, true), &addr);
    struct skein_quic_peer peer = {.name = "localhost", .addrs = &addr, .addr_count = 1};
    struct skein_tls_options options = tls_fixture_client_options(&fixture, true);
    CHECK(check, dial_with(options, &peer, &error) == 0);
    CHECK(check, dial_with(tls_fixture_client_options(&fixture, false), &peer, &error) ==
                     -SKEIN_EIDENTITY);
    options.certificate =
        (struct skein_tls_certificate){.chain_pem = huge.pem, .key_pem = huge.key_pem};
    CHECK(check, dial_with(options, &peer, &error) == -SKEIN_EPROTO);
    skein_quic_stats_read(server, &stats);
    CHECK(check, stats.handshake_failure_counts[SKEIN_TLS_TOO_BIG] == 1);
    CHECK(check, stats.handshake_failure_counts[SKEIN_TLS_NO_CERTIFICATE] == 1);
    peer.name = "elsewhere";
    CHECK(check, dial_with(options, &peer, &error) < 0 && error.failure == SKEIN_TLS_NAME);
    skein_quic_close(server, 0);
    tls_fixture_cert_deinit(&huge);
    tls_fixture_deinit(&fixture);
}

static void
addresses_are_tried_in_turn(struct check *check)
{
    struct quic_node client, server, impostor;
    struct quic_wire hole;
    struct skein_quic_conn *conn;
    struct skein_tls_error error;
    quic_node_open(&client, DEFAULTS);
    quic_node_open(&server, (struct skein_quic_options){.always_retry = true});
    quic_node_open(&impostor, DEFAULTS);
    quic_wire_open(&hole, &server.addr);
    hole.loss_percent = 100;
    struct skein_addr addrs[] = {hole.addr, impostor.addr, server.addr};
    struct skein_quic_peer peer = {&server.key.public_key, NULL, addrs, 3};
    uint64_t begun_ns = skein_now_ns();
    CHECK(check, !skein_quic_connect(client.quic, &peer, QUIC_TEST_PROTOCOL, &conn, NULL, PATIENT));
    CHECK(check, skein_now_ns() - begun_ns < 300 * MS_NS);
    CHECK(check, quic_test_info(conn).peer.port == server.addr.port);
    CHECK(check, quic_node_stats(&server).retry_count == 1);
    CHECK(check, quic_node_stats(&client).connection_count == 1);
    skein_quic_conn_close(conn);
    peer.addr_count = 1;
    int rc = skein_quic_connect(client.quic, &peer, QUIC_TEST_PROTOCOL, &conn, &error, PATIENT);
    CHECK(check, rc == -ETIMEDOUT && error.failure == SKEIN_TLS_TIMEOUT);
    rc = skein_quic_connect(client.quic, &peer, "x", &conn, &error, skein_deadline_in(SECOND_NS));
    CHECK(check, rc == -SKEIN_ETIMEDOUT && quic_node_stats(&client).memory_bytes < 4 * KIB);
    quic_wire_close(&hole);
    skein_quic_close(client.quic, 0);
    skein_quic_close(server.quic, 0);
    skein_quic_close(impostor.quic, 0);
}

static int
accept_one(void *quic)
{
    struct skein_quic_conn *conn;
    return skein_quic_accept(quic, QUIC_TEST_PROTOCOL, &conn, PATIENT);
}

static void
abort_and_close_wake_everybody(struct check *check)
{
    struct quic_pair pair;
    struct skein_stream *ends[2];
    struct skein_task task;
    char byte;
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    CHECK(check, !skein_task_spawn(&task, skein_shard_scope(), "accept", accept_one,
                                   pair.nodes[1].quic, SKEIN_STACK_SMALL));
    skein_quic_conn_abort(pair.conns[0], 42);
    CHECK(check, skein_stream_write(ends[0], "x", 1, PATIENT) == -SKEIN_ECLOSED);
    CHECK(check, skein_stream_read(ends[1], &byte, 1, PATIENT) == -ECONNRESET);
    CHECK(check, quic_test_info(pair.conns[1]).close_code == 42);
    CHECK(check, skein_quic_datagram_recv(pair.conns[1], &byte, 1, PATIENT) == -ECONNRESET);
    quic_pair_close(&pair);
    CHECK(check, skein_task_join(&task, PATIENT, NULL) == 0 && task.result == -SKEIN_ECLOSED);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

static void
keep_alive_and_idle_timeout(struct check *check)
{
    struct quic_pair pair;
    quic_pair_open(&pair, DEFAULTS);
    CHECK(check, skein_quic_conn_wait(pair.conns[0], skein_deadline_in(300 * SECOND_NS)) ==
                     -SKEIN_ETIMEDOUT);
    CHECK(check, quic_node_stats(&pair.nodes[0]).sent_packet_count < 100);
    quic_pair_close(&pair);
    quic_pair_open(&pair, (struct skein_quic_options){.keep_alive_ns = SKEIN_NEVER,
                                                      .idle_timeout_ns = 2 * SECOND_NS});
    CHECK(check,
          skein_quic_conn_wait(pair.conns[0], skein_deadline_in(3 * SECOND_NS)) == -ETIMEDOUT);
    quic_pair_close(&pair);
}

static void
a_busy_reader_gets_everything_after_a_close(struct check *check)
{
    static char data[20 * KIB]; /* more than the reader's window */
    struct quic_pair pair;
    struct skein_stream *ends[2];
    quic_pair_open(&pair, (struct skein_quic_options){.stream_window_bytes = 16 * KIB});
    CHECK(check, quic_pair_streams(&pair, ends) == 0);
    CHECK(check, skein_stream_write(ends[0], data, sizeof(data), PATIENT) == 0);
    skein_stream_close(ends[0]);
    skein_quic_conn_close(pair.conns[0]);
    pair.conns[0] = NULL;
    skein_sleep(skein_deadline_in(600 * SECOND_NS));
    CHECK(check, skein_stream_read_all(ends[1], data, sizeof(data), PATIENT) == 0);
    skein_stream_close(ends[1]);
    CHECK(check, skein_quic_close(pair.nodes[0].quic, PATIENT) == 0);
    pair.nodes[0].quic = NULL;
    quic_pair_close(&pair);
}

/* The data is lost first because its endpoint is full, and then because that is closed. */
static void
both_sides_learn_of_undelivered_data(struct check *check)
{
    static char data[20 * KIB];
    for (uint32_t count_max = 1; count_max <= 2; count_max++) {
        struct quic_pair pair;
        struct skein_stream *ends[2];
        quic_pair_open(&pair, (struct skein_quic_options){.stream_window_bytes = 16 * KIB,
                                                          .connection_count_max = count_max});
        CHECK(check, quic_pair_streams(&pair, ends) == 0);
        CHECK(check, skein_stream_write(ends[1], data, sizeof(data), PATIENT) == 0);
        skein_stream_close(ends[1]);
        skein_quic_conn_close(pair.conns[1]);
        pair.conns[1] = NULL;
        skein_sleep(skein_deadline_in(130 * SECOND_NS));
        CHECK(check, quic_node_stats(&pair.nodes[1]).connection_count == count_max - 1);
        CHECK(check, skein_quic_close(pair.nodes[1].quic, skein_deadline_in(SECOND_NS)) ==
                         -SKEIN_ETIMEDOUT);
        pair.nodes[1].quic = NULL;
        CHECK(check, skein_quic_conn_wait(pair.conns[0], PATIENT) == -ECONNRESET);
        CHECK(check, skein_stream_read_all(ends[0], data, sizeof(data), PATIENT) == -ECONNRESET);
        skein_stream_close(ends[0]);
        quic_pair_close(&pair);
    }
}

static void
a_failed_write_has_no_clean_end(struct check *check)
{
    static char data[100 * KIB];
    for (int shuts_down = 0; shuts_down < 2; shuts_down++) {
        struct quic_pair pair;
        struct skein_stream *ends[2];
        ssize_t n;
        quic_pair_open(&pair, (struct skein_quic_options){.stream_window_bytes = 16 * KIB});
        CHECK(check, quic_pair_streams(&pair, ends) == 0);
        CHECK(check, skein_stream_write(ends[0], data, sizeof(data),
                                        skein_deadline_in(SECOND_NS)) == -SKEIN_ETIMEDOUT);
        if (shuts_down) {
            CHECK(check, skein_stream_shutdown(ends[0], PATIENT) == 0);
            CHECK(check, quic_test_transfer(ends[1], ends[0], 100));
        }
        skein_stream_close(ends[0]);
        while ((n = skein_stream_read(ends[1], data, sizeof(data), PATIENT)) > 0)
            continue;
        CHECK(check, n == -ECONNRESET);
        skein_stream_close(ends[1]);
        quic_pair_close(&pair);
    }
}

static void
a_restarted_peer_resets(struct check *check)
{
    struct quic_pair pair;
    struct quic_wire wire;
    struct skein_stream *stream;
    quic_node_open(&pair.nodes[0], DEFAULTS);
    quic_node_open(&pair.nodes[1], DEFAULTS);
    quic_wire_open(&wire, &pair.nodes[1].addr);
    quic_pair_connect(&pair, &wire.addr);
    wire.loss_percent = 100; /* so that the close is lost, as in a crash */
    skein_quic_close(pair.nodes[1].quic, 0);
    skein_sleep(skein_deadline_in(100 * MS_NS));
    quic_node_reopen(&pair.nodes[1], DEFAULTS);
    wire.loss_percent = 0;
    CHECK(check, skein_quic_stream_open(pair.conns[0], &stream, PATIENT) == 0);
    CHECK(check, skein_quic_conn_wait(pair.conns[0], skein_deadline_in(SECOND_NS)) == -ECONNRESET);
    skein_stream_close(stream);
    quic_wire_close(&wire);
    quic_pair_close(&pair);
}

const struct quic_case connection_cases[] = {
    QUIC_CASE(bad_options_are_refused, ANYWHERE),
    QUIC_CASE(protocols_and_keys_are_checked, ANYWHERE),
    QUIC_CASE(certificates, ON_KERNEL),
    QUIC_CASE(addresses_are_tried_in_turn, IN_SIMULATOR),
    QUIC_CASE(abort_and_close_wake_everybody, ANYWHERE),
    QUIC_CASE(keep_alive_and_idle_timeout, IN_SIMULATOR),
    QUIC_CASE(a_busy_reader_gets_everything_after_a_close, IN_SIMULATOR),
    QUIC_CASE(both_sides_learn_of_undelivered_data, IN_SIMULATOR),
    QUIC_CASE(a_failed_write_has_no_clean_end, IN_SIMULATOR),
    QUIC_CASE(a_restarted_peer_resets, IN_SIMULATOR),
    {0},
};
