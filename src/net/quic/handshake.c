/* SPDX-License-Identifier: Apache-2.0 */
/* Setting up ngtcp2 and GnuTLS for a connection, and admitting the peer. */
#include <stdio.h>

#include "net/addr.h"
#include "net/quic/address_book.h"

#define INITIAL_RTT_NS (100 * MS_NS)
#define DATAGRAM_FRAME_BYTES_MAX 1452

void
quic_conn_explain(struct skein_quic_conn *conn, enum skein_tls_failure failure, const char *text)
{
    struct skein_tls_error *error = &conn->tls.error;
    if (error->failure != SKEIN_TLS_OK)
        return;
    error->failure = failure;
    snprintf(error->text, sizeof(error->text), "%s", text);
}

static int
refuse(struct skein_quic_conn *conn, int error, gnutls_alert_description_t alert)
{
    conn->handshake_error = error;
    ngtcp2_conn_set_tls_alert(conn->ng, (uint8_t)alert);
    return NGTCP2_ERR_CALLBACK_FAILURE;
}

static int
on_crypto_data(ngtcp2_conn *ng, ngtcp2_encryption_level level, uint64_t offset, const uint8_t *data,
               size_t count, void *arg)
{
    struct skein_quic_conn *conn = arg;
    /* Ignore TLS data that arrives after the handshake. It can only be a session ticket, and Skein
     * does not use those. */
    if (ngtcp2_conn_get_handshake_completed(ng))
        return 0;
    conn->handshake_bytes += count;
    if (conn->handshake_bytes > SKEIN_TLS_HANDSHAKE_BYTES_MAX) {
        quic_conn_explain(conn, SKEIN_TLS_TOO_BIG,
                          "the peer's handshake exceeds 32 KiB; it needs a shorter chain");
        return refuse(conn, -SKEIN_ETOOBIG, GNUTLS_A_RECORD_OVERFLOW);
    }
    return ngtcp2_crypto_recv_crypto_data_cb(ng, level, offset, data, count, arg);
}

void
quic_conn_set_keep_alive(struct skein_quic_conn *conn, uint64_t interval_ns)
{
    ngtcp2_conn_set_keep_alive_timeout(
        conn->ng, interval_ns == SKEIN_NEVER ? COMPAT_NO_KEEP_ALIVE : MAX(interval_ns, 10 * MS_NS));
}

static void
establish(struct skein_quic_conn *conn)
{
    uint64_t idle_ns = ngtcp2_conn_get_remote_transport_params(conn->ng)->max_idle_timeout;
    idle_ns = idle_ns ? MIN(idle_ns, conn->idle_timeout_ns) : conn->idle_timeout_ns;
    uint64_t keep_alive_ns = conn->keep_alive_ns ? conn->keep_alive_ns : idle_ns / 3;
    if (keep_alive_ns != SKEIN_NEVER && conn->punch)
        keep_alive_ns = quic_punch_watch(conn, keep_alive_ns);
    conn->keep_alive_ns = keep_alive_ns;
    quic_conn_set_keep_alive(conn, keep_alive_ns);
    conn->established = true;
    conn->deadline_ns = SKEIN_NEVER;
    conn->quic->stats.established_count++;
    quic_book_note_path(conn);
}

static bool
note_protocol(struct skein_quic_conn *conn)
{
    gnutls_datum_t name;
    if (gnutls_alpn_get_selected_protocol(conn->tls.gnutls, &name) < 0 ||
        name.size >= sizeof(conn->protocol))
        return false;
    memcpy(conn->protocol, name.data, name.size);
    conn->protocol[name.size] = '\0';
    return true;
}

static void
hand_to_listener(struct skein_quic_conn *conn, struct quic_listener *listener)
{
    struct skein_quic *quic = conn->quic;
    establish(conn);
    net_guard_leave(&conn->handshake);
    quic->stats.handshake_count--;
    quic->accepted_count++;
    conn->ref_count++;
    list_push_back(&listener->conns, &conn->wait_link);
    skein_wake_one(&listener->arrived);
}

static int
on_handshake_completed(ngtcp2_conn *ng, void *arg)
{
    struct skein_quic_conn *conn = arg;
    struct skein_quic *quic = conn->quic;
    if (tls_session_finish(&conn->tls) < 0)
        return refuse(conn, -SKEIN_EIDENTITY, GNUTLS_A_BAD_CERTIFICATE);
    struct quic_listener *listener = NULL;
    if (!note_protocol(conn) ||
        (!conn->dialed && !(listener = quic_find_listener(quic, conn->protocol)))) {
        quic_conn_explain(conn, SKEIN_TLS_ALPN, "the peer named none of our application protocols");
        return refuse(conn, -SKEIN_EPROTO, GNUTLS_A_NO_APPLICATION_PROTOCOL);
    }
    compat_tolerate_retired_ids(ng);
    conn->identity = conn->tls.identity;
    char *algorithms = gnutls_session_get_desc(conn->tls.gnutls);
    snprintf(conn->algorithms, sizeof(conn->algorithms), "%s", algorithms ? algorithms : "");
    gnutls_free(algorithms);
    if (conn->route.relayed && !quic_conn_has_peer_key(conn, &conn->route.key)) {
        quic_conn_explain(conn, SKEIN_TLS_PIN,
                          "the peer's key is not the one that the relay named");
        return refuse(conn, -SKEIN_EIDENTITY, GNUTLS_A_BAD_CERTIFICATE);
    }
    memcpy(conn->route.key.bytes, conn->identity.key, sizeof(conn->route.key.bytes));
    if (listener && quic->options.admit &&
        !quic->options.admit(quic->options.admit_arg, &conn->identity, conn->protocol)) {
        quic_conn_explain(conn, SKEIN_TLS_NOT_ADMITTED, "the peer may not use this protocol");
        return refuse(conn, -SKEIN_EIDENTITY, GNUTLS_A_ACCESS_DENIED);
    }
    bool full =
        listener && (quic->closing || quic->accepted_count >= quic->options.connection_count_max);
    if (full || !quic_budget_grant(conn)) {
        quic_conn_explain(conn, SKEIN_TLS_OVERLOAD,
                          "the endpoint has reached connection_count_max or budget_bytes");
        return refuse(conn, -SKEIN_ENOMEM, GNUTLS_A_INTERNAL_ERROR);
    }
    if (listener)
        hand_to_listener(conn, listener);
    return 0;
}

/* A client's handshake completes before the server has admitted it, so a dialed connection is
 * established only on this confirmation. */
static int
on_handshake_confirmed(ngtcp2_conn *ng, void *arg)
{
    struct skein_quic_conn *conn = arg;
    if (conn->dialed && !conn->established) {
        establish(conn);
        if (conn->dialer)
            skein_wake_all(conn->dialer);
    }
    return 0;
}

static void
on_random(uint8_t *out, size_t count, const ngtcp2_rand_ctx *context)
{
    skein_entropy(out, count);
}

static int
on_path_challenge(ngtcp2_conn *ng, uint8_t *out, void *arg)
{
    struct skein_quic_conn *conn = arg;
    skein_entropy(out, NGTCP2_PATH_CHALLENGE_DATALEN);
    conn->writes_challenge = COMPAT_DISCOVERS_EARLY && !conn->dialed;
    return 0;
}

#if COMPAT_DISCOVERS_EARLY
static int
on_validation_ended(ngtcp2_conn *ng, uint32_t flags, const ngtcp2_path *path,
                    ngtcp2_path_validation_result result, void *arg)
{
    struct skein_quic_conn *conn = arg;
    conn->has_short_challenge = conn->is_stranded = false;
    return 0;
}
#endif

static int
on_new_id(ngtcp2_conn *ng, ngtcp2_cid *out_id, uint8_t *out_token, size_t bytes, void *arg)
{
    struct skein_quic_conn *conn = arg;
    skein_assert(bytes == QUIC_ID_BYTES);
    quic_id_generate(conn->quic, out_id);
    quic_reset_token(conn->quic, out_id->data, out_id->datalen, out_token);
    quic_ids_add(conn, QUIC_ID_CONNECTION, out_id->data, out_id->datalen);
    return 0;
}

static int
on_retired_id(ngtcp2_conn *ng, const ngtcp2_cid *id, void *conn)
{
    quic_ids_retire(conn, id->data, id->datalen);
    return 0;
}

static int
on_peer_id(ngtcp2_conn *ng, ngtcp2_connection_id_status_type type, uint64_t sequence,
           const ngtcp2_cid *id, const uint8_t *token, void *conn)
{
    if (token && type == NGTCP2_CONNECTION_ID_STATUS_TYPE_ACTIVATE)
        quic_ids_add(conn, QUIC_ID_RESET_TOKEN, token, NGTCP2_STATELESS_RESET_TOKENLEN);
    else if (token)
        quic_ids_remove(conn, QUIC_ID_RESET_TOKEN, token, NGTCP2_STATELESS_RESET_TOKENLEN);
    return 0;
}

static ngtcp2_conn *
on_get_conn(ngtcp2_crypto_conn_ref *ref)
{
    return ((struct skein_quic_conn *)ref->user_data)->ng;
}

struct setup {
    ngtcp2_callbacks callbacks;
    ngtcp2_settings settings;
    ngtcp2_transport_params params;
    ngtcp2_path_storage path;
    ngtcp2_cid id;
};

static const ngtcp2_callbacks callbacks = {
    .client_initial = ngtcp2_crypto_client_initial_cb,
    .recv_client_initial = ngtcp2_crypto_recv_client_initial_cb,
    .recv_retry = ngtcp2_crypto_recv_retry_cb,
    .encrypt = ngtcp2_crypto_encrypt_cb,
#if COMPAT_RETIRES_TWICE
    .decrypt = quic_retire_decrypt,
#else
    .decrypt = ngtcp2_crypto_decrypt_cb,
#endif
    .hp_mask = ngtcp2_crypto_hp_mask_cb,
    .update_key = ngtcp2_crypto_update_key_cb,
    .delete_crypto_aead_ctx = ngtcp2_crypto_delete_crypto_aead_ctx_cb,
    .delete_crypto_cipher_ctx = ngtcp2_crypto_delete_crypto_cipher_ctx_cb,
    .version_negotiation = ngtcp2_crypto_version_negotiation_cb,
    .recv_crypto_data = on_crypto_data,
    .handshake_completed = on_handshake_completed,
    .handshake_confirmed = on_handshake_confirmed,
    .rand = on_random,
    .get_path_challenge_data = on_path_challenge,
    .get_new_connection_id = on_new_id,
    .remove_connection_id = on_retired_id,
    .dcid_status = on_peer_id,
    .recv_datagram = quic_on_datagram,
    .ack_datagram = quic_mtu_on_datagram_acked,
    .lost_datagram = quic_mtu_on_datagram_lost,
#if COMPAT_DISCOVERS_EARLY
    .path_validation = on_validation_ended,
#endif
};

static void
prepare(struct skein_quic_conn *conn, uint32_t packet_bytes_min, struct setup *setup)
{
    const struct skein_quic_options *options = &conn->quic->options;
    conn->fixed_packet_bytes = MAX(options->packet_bytes, packet_bytes_min);
    if (!options->packet_bytes && net_addr_is_loopback(&conn->route.remote))
        conn->fixed_packet_bytes = QUIC_PACKET_BYTES_MAX;

    setup->callbacks = callbacks;
    quic_stream_set_callbacks(&setup->callbacks);
    quic_route_to_path(&conn->route, conn->dialed, 0, &setup->path);
    quic_id_generate(conn->quic, &setup->id);
    quic_ids_add(conn, QUIC_ID_CONNECTION, setup->id.data, setup->id.datalen);

    ngtcp2_settings *settings = &setup->settings;
    ngtcp2_settings_default(settings);
    settings->initial_ts = conn->quic->now_ns;
    settings->initial_rtt = INITIAL_RTT_NS;
    /* Disable ngtcp2's handshake timeout. Skein has its own, which also covers the wait for
     * admission. */
    settings->handshake_timeout = UINT64_MAX;
    /* Attach pending ACKs to every outgoing packet. receive.c, rather than ngtcp2, decides how long
     * an ACK is delayed. */
    settings->ack_thresh = 1;
    /* Do not set no_pmtud, even for a fixed packet size. With that setting, a peer that migrates
     * and returns trips an assertion in ngtcp2 0.12.1. */
    settings->no_tx_udp_payload_size_shaping = conn->fixed_packet_bytes != 0;
    settings->max_tx_udp_payload_size =
        conn->fixed_packet_bytes ? conn->fixed_packet_bytes : QUIC_PACKET_BYTES_DISCOVERED;

    ngtcp2_transport_params *params = &setup->params;
    ngtcp2_transport_params_default(params);
    quic_budget_plan(conn);
    params->initial_max_data = QUIC_CREDIT_BYTES_FIRST;
    params->initial_max_stream_data_bidi_local = quic_budget_opening_window(conn, false);
    params->initial_max_stream_data_bidi_remote = quic_budget_opening_window(conn, true);
    params->initial_max_streams_bidi = options->stream_count_max;
    params->max_idle_timeout = conn->idle_timeout_ns;
    params->max_datagram_frame_size = DATAGRAM_FRAME_BYTES_MAX;
    params->active_connection_id_limit = COMPAT_ID_COUNT;
}

static int
attach_tls(struct skein_quic_conn *conn, const gnutls_datum_t *protocols, size_t protocol_count)
{
    gnutls_session_t session = conn->tls.gnutls;
    int rc = conn->dialed ? ngtcp2_crypto_gnutls_configure_client_session(session)
                          : ngtcp2_crypto_gnutls_configure_server_session(session);
    if (rc < 0 || gnutls_alpn_set_protocols(session, protocols, (unsigned)protocol_count,
                                            GNUTLS_ALPN_MANDATORY) < 0)
        return -SKEIN_ENOMEM;
    conn->tls_ref = (ngtcp2_crypto_conn_ref){on_get_conn, conn};
    gnutls_session_set_ptr(session, &conn->tls_ref);
    ngtcp2_conn_set_tls_native_handle(conn->ng, session);
    return 0;
}

static gnutls_datum_t
datum_of(const char *text)
{
    return (gnutls_datum_t){(unsigned char *)(uintptr_t)text, (unsigned)strlen(text)};
}

int
quic_conn_start_client(struct skein_quic_conn *conn, const struct quic_dial *dial)
{
    struct skein_tls_peer peer = {.name = dial->peer->name, .key = dial->peer->key};
    int rc = tls_session_init(&conn->tls, conn->quic->options.tls, TLS_SESSION_QUIC, &peer);
    if (rc < 0)
        return rc;
    if (dial->idle_timeout_ns) {
        conn->idle_timeout_ns = dial->idle_timeout_ns;
        conn->keep_alive_ns = dial->keep_alive_ns;
    }
    struct setup setup;
    prepare(conn, dial->packet_bytes_min, &setup);
    ngtcp2_cid first_id = {.datalen = 16};
    skein_entropy(first_id.data, first_id.datalen);
    ngtcp2_conn *ng;
    if (ngtcp2_conn_client_new(&ng, &first_id, &setup.id, &setup.path.path, NGTCP2_PROTO_VER_V1,
                               &setup.callbacks, &setup.settings, &setup.params, &conn->allocator,
                               conn) != 0)
        return -SKEIN_ENOMEM;
    conn->ng = ng;
    conn->retirements = compat_find_retirements(ng, &conn->allocator);
    gnutls_datum_t protocols[2] = {datum_of(dial->protocol)};
    size_t count = 1;
    if (dial->older_protocol)
        protocols[count++] = datum_of(dial->older_protocol);
    return attach_tls(conn, protocols, count);
}

int
quic_conn_start_server(struct skein_quic_conn *conn, const ngtcp2_pkt_hd *header,
                       const ngtcp2_cid *original_id)
{
    struct skein_quic *quic = conn->quic;
    int rc = tls_session_init(&conn->tls, quic->options.tls, TLS_SESSION_QUIC | TLS_SESSION_SERVER,
                              NULL);
    if (rc < 0)
        return rc;
    struct setup setup;
    prepare(conn, quic->serves_relay ? QUIC_PACKET_BYTES_RELAY : 0, &setup);
    quic_ids_add(conn, QUIC_ID_CONNECTION, header->dcid.data, header->dcid.datalen);
    setup.params.original_dcid = original_id ? *original_id : header->dcid;
    COMPAT_MARK_PRESENT(&setup.params, original_dcid);
    if (original_id) {
        setup.params.retry_scid = header->dcid;
        setup.params.retry_scid_present = 1;
        compat_set_retry_token(&setup.settings, header);
    }
    quic_reset_token(quic, setup.id.data, setup.id.datalen, setup.params.stateless_reset_token);
    setup.params.stateless_reset_token_present = 1;
    ngtcp2_conn *ng;
    if (ngtcp2_conn_server_new(&ng, &header->scid, &setup.id, &setup.path.path, header->version,
                               &setup.callbacks, &setup.settings, &setup.params, &conn->allocator,
                               conn) != 0)
        return -SKEIN_ENOMEM;
    conn->ng = ng;
    conn->retirements = compat_find_retirements(ng, &conn->allocator);
    gnutls_datum_t protocols[SKEIN_TLS_PROTOCOL_COUNT_MAX];
    size_t count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(quic->listeners); i++)
        if (quic->listeners[i].protocol[0])
            protocols[count++] = datum_of(quic->listeners[i].protocol);
    return attach_tls(conn, protocols, count);
}
