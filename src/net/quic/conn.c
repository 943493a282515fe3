/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and frees QUIC connections, and handles each way in which a connection can end. */
#include "base/usage.h"
#include "net/addr.h"
#include "net/quic/internal.h"
#include "skein/log.h"

/* A closed connection waits for its reader as long as the peer lives. After LINGER_NS it gives way
 * if the endpoint is full, because peers that never read could otherwise keep everybody out. */
#define LINGER_NS (120 * SECOND_NS)
#define LINGER_CHECK_NS (5 * SECOND_NS)
#define FAREWELL_NS_MAX (2 * SECOND_NS)
/* An established connection keeps its share of the budget until its farewell ends, so few may
 * linger. A failed handshake has no share. While it lingers, the client's repeated first packets
 * cannot start a second handshake, which would take a slot and never finish. */
#define FAREWELL_COUNT_MAX 256
#define HANDSHAKE_FAREWELL_COUNT_MAX 2048

static void
on_timer(void *arg)
{
    struct skein_quic_conn *conn = arg;
    if (conn->ng)
        quic_conn_schedule(conn);
    else
        quic_conn_end_farewell(conn);
}

struct skein_quic_conn *
quic_conn_new(struct skein_quic *quic, const struct quic_route *route)
{
    struct skein_quic_conn *conn = mem_zalloc(sizeof(*conn));
    OBJECT_OPEN(conn);
    conn->quic = quic;
    conn->ref_count = 1;
    conn->route = *route;
    conn->deadline_ns = skein_deadline_in(quic->options.handshake_timeout_ns);
    conn->idle_timeout_ns = quic->options.idle_timeout_ns;
    conn->keep_alive_ns = quic->options.keep_alive_ns;
    list_init(&conn->ids);
    list_init(&conn->streams);
    for (size_t i = 0; i < SKEIN_QUIC_PRIORITY_COUNT; i++) {
        list_init(&conn->sendable[i]);
        list_init(&conn->writers[i]);
    }
    list_init(&conn->starved);
    list_init(&conn->incoming);
    list_init(&conn->opened);
    quic_queue_init(&conn->datagrams_in);
    quic_queue_init(&conn->datagrams_out);
    skein_waitq_init(&conn->changed);
    skein_waitq_init(&conn->openers);
    skein_waitq_init(&conn->datagram_arrived);
    skein_timer_init(&conn->timer, on_timer, conn);
    quic_budget_init_allocator(conn);
    list_push_back(&quic->conns, &conn->link);
    quic->ref_count++;
    quic->stats.connection_count++;
    quic->stats.memory_bytes += sizeof(*conn);
    return conn;
}

void
quic_conn_unref(struct skein_quic_conn *conn)
{
    struct skein_quic *quic = conn->quic;
    if (--conn->ref_count > 0)
        return;
    skein_assert(conn->error < 0 && list_is_empty(&conn->streams) && conn->library_bytes == 0);
    quic_queue_clear(&conn->datagrams_in);
    /* The memory budget is released only now, because unread data can be read after the connection
     * has ended. */
    quic_budget_release(conn);
    quic->accepted_count -= conn->established && !conn->dialed;
    quic->stats.memory_bytes -= sizeof(*conn);
    mem_free(conn->punch);
    OBJECT_CLOSE(conn);
    mem_free(conn);
    quic_unref(quic);
}

void
quic_conn_end_farewell(struct skein_quic_conn *conn)
{
    skein_timer_cancel(&conn->timer);
    quic_ids_remove_all(conn);
    list_remove(&conn->link);
    conn->quic->farewells[conn->established].count--;
    mem_free(conn->farewell);
    conn->farewell = NULL;
    quic_conn_unref(conn);
}

/* Sends CONNECTION_CLOSE (the "farewell"). It may be lost, so for a while it is repeated in answer
 * to whatever the peer sends. */
static void
say_farewell(struct skein_quic_conn *conn, const ngtcp2_ccerr *reason)
{
    struct skein_quic *quic = conn->quic;
    uint8_t packet[QUIC_PACKET_BYTES_MIN];
    quic->now_ns = skein_now_ns();
    ngtcp2_ssize bytes = ngtcp2_conn_write_connection_close(conn->ng, NULL, NULL, packet,
                                                            sizeof(packet), reason, quic->now_ns);
    if (bytes <= 0)
        return;
    quic_send_loose(quic, &conn->route, packet, (size_t)bytes);
    conn->farewell = quic_packet_new(&conn->route, packet, (size_t)bytes);
    if (!conn->farewell)
        return;
    struct quic_farewells *farewells = &quic->farewells[conn->established];
    if (farewells->count == (conn->established ? FAREWELL_COUNT_MAX : HANDSHAKE_FAREWELL_COUNT_MAX))
        quic_conn_end_farewell(LIST_ENTRY(farewells->conns.next, struct skein_quic_conn, link));
    conn->ref_count++;
    farewells->count++;
    list_push_back(&farewells->conns, &conn->link);
    skein_timer_arm(&conn->timer,
                    quic->now_ns + MIN(3 * ngtcp2_conn_get_pto(conn->ng), FAREWELL_NS_MAX));
}

static void
report_failed_handshake(struct skein_quic_conn *conn)
{
    struct skein_quic *quic = conn->quic;
    const struct skein_tls_error *error = &conn->tls.error;
    quic_conn_explain(conn, SKEIN_TLS_TRANSPORT, skein_error_text(conn->error));
    if (conn->dialed) {
        if (conn->out_error)
            *conn->out_error = *error;
        if (conn->dialer)
            skein_wake_all(conn->dialer);
        return;
    }
    char addr[NET_ADDR_TEXT_BYTES];
    skein_log(SKEIN_LOG_DEBUG, "quic", "handshake failed", "peer=%s reason=\"%s\"",
              net_addr_format(&conn->route.remote, addr), error->text);
    net_guard_leave(&conn->handshake);
    quic->stats.handshake_count--;
    quic->stats.handshake_failure_counts[error->failure]++;
    quic_note_rejection(quic, &conn->route,
                        error->failure == SKEIN_TLS_OVERLOAD ? -SKEIN_EBUSY : conn->error,
                        error->text);
}

static size_t
undelivered_bytes(const struct skein_quic_conn *conn)
{
    size_t bytes = 0;
    list_for_each (link, &conn->streams) {
        const struct quic_stream *stream = LIST_ENTRY(link, struct quic_stream, link);
        if (!stream->out_error)
            bytes += stream->out.bytes;
    }
    return bytes;
}

void
quic_conn_end(struct skein_quic_conn *conn, int error, const ngtcp2_ccerr *reason)
{
    struct skein_quic *quic = conn->quic;
    skein_assert(error < 0);
    if (conn->error)
        return;
    conn->error = error;
    if (conn->finishing && undelivered_bytes(conn) > 0)
        quic->has_lost_data = true;
    quic_budget_end_plan(conn);
    list_remove(&conn->link);
    list_remove(&conn->due_link);
    skein_timer_cancel(&conn->timer);
    quic->stats.connection_count--;
    if (reason && conn->ng)
        say_farewell(conn, reason);
    if (!conn->farewell)
        quic_ids_remove_all(conn);
    if (!conn->established)
        report_failed_handshake(conn);
    ngtcp2_conn_del(conn->ng);
    conn->ng = NULL;
    conn->channel = NULL;
    quic_budget_deinit_allocator(conn);
    tls_session_deinit(&conn->tls);
    quic_queue_clear(&conn->datagrams_out);
    list_for_each_safe (link, &conn->streams)
        quic_stream_forget(LIST_ENTRY(link, struct quic_stream, link), error, error);
    skein_wake_all(&conn->changed);
    skein_wake_all(&conn->openers);
    skein_wake_all(&conn->datagram_arrived);
    skein_wake_all(&quic->conn_ended);
    quic_conn_unref(conn);
}

static int
explain_peer_close(struct skein_quic_conn *conn)
{
    ngtcp2_ccerr reason;
    compat_peer_close_error(conn->ng, &reason);
    uint64_t code = reason.error_code;
    if (reason.type == NGTCP2_CCERR_TYPE_APPLICATION) {
        conn->close_code = code;
        if (reason.reasonlen == sizeof(conn->close_details))
            memcpy(conn->close_details, reason.reason, reason.reasonlen);
        return -ECONNRESET;
    }
    if (code == NGTCP2_NO_ERROR || code == NGTCP2_APPLICATION_ERROR)
        return -ECONNRESET;
    if (conn->established)
        return -SKEIN_EPROTO;
    if (code == NGTCP2_CONNECTION_REFUSED) {
        quic_conn_explain(conn, SKEIN_TLS_OVERLOAD, "the peer takes no more connections");
        return -ECONNREFUSED;
    }
    if (code == NGTCP2_INVALID_TOKEN) {
        quic_conn_explain(conn, SKEIN_TLS_TRANSPORT,
                          "the peer has restarted during the handshake, or was too busy to finish "
                          "it in time; dial again");
        return -ECONNREFUSED;
    }
    if ((code & ~UINT64_C(0xff)) == NGTCP2_CRYPTO_ERROR)
        return tls_session_explain_alert(&conn->tls, (int)(code & 0xff));
    quic_conn_explain(conn, SKEIN_TLS_PROTOCOL, "the peer reported a QUIC protocol error");
    return -SKEIN_EPROTO;
}

/* Records why the handshake failed on this side. ngtcp2 reports only the TLS alert that GnuTLS
 * chose, so GnuTLS's error code is inferred from that alert. */
static int
explain_own_alert(struct skein_quic_conn *conn, uint8_t alert)
{
    int code = GNUTLS_E_UNEXPECTED_HANDSHAKE_PACKET;
    if (alert == GNUTLS_A_NO_APPLICATION_PROTOCOL)
        code = GNUTLS_E_NO_APPLICATION_PROTOCOL;
    else if (alert == GNUTLS_A_CERTIFICATE_REQUIRED)
        code = GNUTLS_E_CERTIFICATE_REQUIRED;
    else if (alert == GNUTLS_A_UNSUPPORTED_CERTIFICATE)
        code = GNUTLS_E_UNSUPPORTED_CERTIFICATE_TYPE;
    else if (alert == GNUTLS_A_HANDSHAKE_FAILURE)
        code = GNUTLS_E_NO_CIPHER_SUITES;
    return tls_session_explain(&conn->tls, code);
}

static void
fail_and_tell_peer(struct skein_quic_conn *conn, int library_error)
{
    ngtcp2_ccerr reason;
    ngtcp2_ccerr_default(&reason);
    int error = conn->handshake_error;
    uint8_t alert = ngtcp2_conn_get_tls_alert(conn->ng);
    if (error == -SKEIN_ENOMEM) {
        ngtcp2_ccerr_set_transport_error(&reason, NGTCP2_CONNECTION_REFUSED, NULL, 0);
    } else if (error < 0 || library_error == NGTCP2_ERR_CRYPTO) {
        ngtcp2_ccerr_set_tls_alert(&reason, alert, NULL, 0);
        error = error < 0 ? error : explain_own_alert(conn, alert);
    } else {
        ngtcp2_ccerr_set_liberr(&reason, library_error, NULL, 0);
        quic_conn_explain(conn, SKEIN_TLS_PROTOCOL, ngtcp2_strerror(library_error));
        /* A failed callback on an established connection counts as a lack of memory, because our
         * stream callbacks fail for no other reason. */
        bool no_memory = library_error == NGTCP2_ERR_NOMEM ||
                         (library_error == NGTCP2_ERR_CALLBACK_FAILURE && conn->established);
        error = no_memory ? -SKEIN_ENOMEM : -SKEIN_EPROTO;
    }
    /* After an allocation has failed, a packet may be half written, so no CONNECTION_CLOSE can be
     * written. */
    quic_conn_end(conn, error, library_error == NGTCP2_ERR_NOMEM ? NULL : &reason);
}

void
quic_conn_fail(struct skein_quic_conn *conn, int library_error)
{
    switch (library_error) {
    case NGTCP2_ERR_DRAINING:
        quic_conn_end(conn, explain_peer_close(conn), NULL);
        break;
    case NGTCP2_ERR_IDLE_CLOSE:
    case NGTCP2_ERR_HANDSHAKE_TIMEOUT:
        quic_conn_explain(conn, SKEIN_TLS_TIMEOUT,
                          "the peer did not answer in time; check its address and that UDP passes");
        quic_conn_end(conn, -ETIMEDOUT, NULL);
        break;
    case NGTCP2_ERR_RECV_VERSION_NEGOTIATION:
        quic_conn_explain(conn, SKEIN_TLS_VERSION, "the peer does not speak QUIC version 1");
        quic_conn_end(conn, -SKEIN_EPROTO, NULL);
        break;
    case NGTCP2_ERR_RETRY:
    case NGTCP2_ERR_DROP_CONN:
        quic_conn_explain(conn, SKEIN_TLS_PROTOCOL, "the first packet starts no handshake");
        quic_conn_end(conn, -SKEIN_EPROTO, NULL);
        break;
    default:
        fail_and_tell_peer(conn, library_error);
    }
}

static bool
is_drained(const struct skein_quic_conn *conn)
{
    if (conn->datagrams_out.count > 0)
        return false;
    /* A connection to a relay must not close before it has delivered the last packets of the
     * connections that it carries. */
    if (quic_relay_owns(conn->quic, conn)) {
        ngtcp2_conn_info info;
        ngtcp2_conn_get_conn_info(conn->ng, &info);
        return info.bytes_in_flight == 0;
    }
    list_for_each (link, &conn->streams) {
        const struct quic_stream *stream = LIST_ENTRY(link, struct quic_stream, link);
        if (!stream->out_error &&
            (stream->out.bytes > 0 || stream->fin_wanted != stream->fin_acked))
            return false;
    }
    return true;
}

bool
quic_conn_is_finished(struct skein_quic_conn *conn)
{
    struct skein_quic *quic = conn->quic;
    if (is_drained(conn))
        return true;
    if (quic->now_ns < conn->deadline_ns)
        return false;
    size_t bytes = undelivered_bytes(conn);
    if (quic->closing || !conn->released || bytes == 0)
        return true;
    if (quic_budget_has_room(quic) && quic->accepted_count < quic->options.connection_count_max) {
        conn->deadline_ns = quic->now_ns + LINGER_CHECK_NS;
        return false;
    }
    char addr[NET_ADDR_TEXT_BYTES];
    skein_log(SKEIN_LOG_WARN, "quic", "dropping the data of a closed connection",
              "peer=%s bytes=%zu why=\"%s\" fix=\"%s\"", net_addr_format(&conn->route.remote, addr),
              bytes, "the peer has not read it for minutes, and the endpoint is full",
              "raise budget_bytes and connection_count_max");
    return true;
}

void
quic_conn_finish(struct skein_quic_conn *conn, uint64_t deadline_ns)
{
    conn->finishing = true;
    conn->deadline_ns = MIN(conn->deadline_ns, deadline_ns);
    quic_conn_schedule(conn);
}

void
quic_conn_check_released(struct skein_quic_conn *conn)
{
    if (conn->released && conn->held_stream_count == 0)
        quic_conn_finish(conn, skein_deadline_in(LINGER_NS));
}

bool
quic_conn_has_peer_key(const struct skein_quic_conn *conn, const struct skein_public_key *key)
{
    return conn->identity.kind == SKEIN_IDENTITY_KEY &&
           memcmp(conn->identity.key, key->bytes, sizeof(key->bytes)) == 0;
}

void
skein_quic_conn_close(struct skein_quic_conn *conn)
{
    OBJECT_CHECK_OR_NULL(conn);
    if (!conn)
        return;
    OWNER_CHECK(conn->quic->shard);
    USAGE_REQUIRE(!conn->released, "the connection is closed already; close it once");
    conn->released = true;
    for (struct skein_list *link; (link = list_pop_front(&conn->incoming));) {
        struct skein_stream *stream = &LIST_ENTRY(link, struct quic_stream, incoming_link)->base;
        skein_quic_stream_reset(stream);
        stream->ops->close(stream);
    }
    quic_conn_check_released(conn);
    quic_conn_unref(conn);
}

void
quic_conn_abort_with(struct skein_quic_conn *conn, uint64_t code, const uint8_t *details)
{
    ngtcp2_ccerr reason;
    ngtcp2_ccerr_default(&reason);
    ngtcp2_ccerr_set_application_error(&reason, code, details,
                                       details ? sizeof(conn->close_details) : 0);
    quic_conn_end(conn, -SKEIN_ECLOSED, &reason);
}

void
skein_quic_conn_abort(struct skein_quic_conn *conn, uint64_t code)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    USAGE_REQUIRE(code <= NGTCP2_MAX_VARINT, "`code` is too large; pass a number below 2^62");
    quic_conn_abort_with(conn, code, NULL);
}

int
skein_quic_conn_wait(struct skein_quic_conn *conn, uint64_t deadline_ns)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    int rc = 0;
    while (!conn->error && rc == 0)
        rc = skein_wait(&conn->changed, deadline_ns);
    return conn->error ? conn->error : rc;
}

void
skein_quic_conn_info(struct skein_quic_conn *conn, struct skein_quic_conn_info *out_info)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    *out_info = (struct skein_quic_conn_info){
        .identity = &conn->identity,
        .protocol = conn->protocol,
        .algorithms = conn->algorithms,
        .peer = conn->route.remote,
        .relayed = conn->route.relayed,
        .error = conn->error,
        .close_code = conn->close_code,
    };
    if (!conn->ng)
        return;
    ngtcp2_conn_info info;
    ngtcp2_conn_get_conn_info(conn->ng, &info);
    out_info->rtt_ns = info.smoothed_rtt;
    out_info->datagram_bytes_max = quic_datagram_bytes_max(conn);
}
