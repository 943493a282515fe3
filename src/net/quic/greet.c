/* SPDX-License-Identifier: Apache-2.0 */
/* Handles packets that belong to no connection, by starting a handshake or sending a stateless
 * answer. */
#include <stdio.h>

#include "net/quic/internal.h"

#define RETRY_TOKEN_LIFE_NS (10 * SECOND_NS)
#define FIRST_PACKETS_BYTES_MAX ((size_t)1 << 20)
/* Stateless resets and version negotiations are limited to 10,000 a second, in bursts of 1,000. */
#define STATELESS_INTERVAL_NS UINT64_C(100000)
#define STATELESS_BURST_NS (100 * MS_NS)
#define RESET_BYTES_MAX 43 /* RFC 9000, section 10.3 */

bool
quic_stateless_allowed(struct skein_quic *quic)
{
    if (quic->stateless_at_ns > quic->now_ns + STATELESS_BURST_NS)
        return false;
    quic->stateless_at_ns = MAX(quic->stateless_at_ns, quic->now_ns) + STATELESS_INTERVAL_NS;
    return true;
}

static void
send_if_written(struct skein_quic *quic, const struct quic_route *route, const uint8_t *packet,
                ngtcp2_ssize bytes)
{
    if (bytes > 0)
        quic_send_loose(quic, route, packet, (size_t)bytes);
}

/* The reset is shorter than the packet that caused it, so that two endpoints cannot answer each
 * other forever. */
static void
send_reset(struct skein_quic *quic, const struct quic_route *route, const ngtcp2_version_cid *ids,
           size_t count)
{
    uint8_t packet[RESET_BYTES_MAX], noise[RESET_BYTES_MAX], token[NGTCP2_STATELESS_RESET_TOKENLEN];
    size_t bytes = MIN(count - 1, sizeof(packet));
    if (bytes <= sizeof(token) + NGTCP2_MIN_STATELESS_RESET_RANDLEN ||
        !quic_stateless_allowed(quic))
        return;
    skein_entropy(noise, sizeof(noise));
    quic_reset_token(quic, ids->dcid, ids->dcidlen, token);
    send_if_written(
        quic, route, packet,
        ngtcp2_pkt_write_stateless_reset(packet, bytes, token, noise, bytes - sizeof(token)));
}

static void
send_versions(struct skein_quic *quic, const struct quic_route *route,
              const ngtcp2_version_cid *ids)
{
    uint8_t packet[QUIC_PACKET_BYTES_MIN];
    uint32_t version = NGTCP2_PROTO_VER_V1;
    if (quic_stateless_allowed(quic))
        send_if_written(quic, route, packet,
                        ngtcp2_pkt_write_version_negotiation(packet, sizeof(packet), 0x40,
                                                             ids->scid, ids->scidlen, ids->dcid,
                                                             ids->dcidlen, &version, 1));
}

void
quic_send_retry(struct skein_quic *quic, const struct quic_route *route, const uint8_t *data,
                size_t count)
{
    uint8_t packet[QUIC_PACKET_BYTES_MIN], token[NGTCP2_CRYPTO_MAX_RETRY_TOKENLEN];
    ngtcp2_pkt_hd header;
    ngtcp2_path_storage path;
    ngtcp2_cid id;
    if (ngtcp2_accept(&header, data, count) != 0 || header.version != NGTCP2_PROTO_VER_V1)
        return;
    quic_route_to_path(route, false, 0, &path);
    quic_id_generate(quic, &id);
    ngtcp2_ssize token_bytes = ngtcp2_crypto_generate_retry_token(
        token, quic->retry_secret, sizeof(quic->retry_secret), header.version,
        path.path.remote.addr, path.path.remote.addrlen, &id, &header.dcid, quic->now_ns);
    if (token_bytes < 0)
        return;
    quic->stats.retry_count++;
    send_if_written(quic, route, packet,
                    ngtcp2_crypto_write_retry(packet, sizeof(packet), header.version, &header.scid,
                                              &id, &header.dcid, token, (size_t)token_bytes));
}

static void
refuse(struct skein_quic *quic, const struct quic_route *route, const ngtcp2_pkt_hd *header,
       uint64_t code)
{
    uint8_t packet[QUIC_PACKET_BYTES_MIN];
    quic->stats.refused_count++;
    send_if_written(quic, route, packet,
                    ngtcp2_crypto_write_connection_close(packet, sizeof(packet), header->version,
                                                         &header->scid, &header->dcid, code, NULL,
                                                         0));
}

void
quic_report_rejections(struct skein_quic *quic, struct quic_rejection_handler handler)
{
    quic->rejections = handler;
}

void
quic_note_rejection(struct skein_quic *quic, const struct quic_route *route, int error,
                    const char *why)
{
    if (quic->rejections.on_rejection && !quic->closing)
        quic->rejections.on_rejection(quic->rejections.arg, &route->remote, error, why);
}

static void
note_full(struct skein_quic *quic, const struct quic_route *route)
{
    char why[SKEIN_WHY_BYTES_MAX];
    if (quic_budget_has_room(quic))
        snprintf(why, sizeof(why), "too many connections; QUIC's connection_count_max is %u",
                 quic->options.connection_count_max);
    else
        snprintf(why, sizeof(why), "too many connections; QUIC's budget_bytes is %zu",
                 quic->options.budget_bytes);
    quic_note_rejection(quic, route, -SKEIN_EBUSY, why);
}

static bool
has_retry_token(const ngtcp2_pkt_hd *header)
{
    return COMPAT_TOKEN_BYTES(header) > 0 &&
           COMPAT_TOKEN(header)[0] == NGTCP2_CRYPTO_TOKEN_MAGIC_RETRY;
}

static bool
check_retry_token(struct skein_quic *quic, const struct quic_route *route,
                  const ngtcp2_pkt_hd *header, ngtcp2_cid *out_original_id)
{
    ngtcp2_path_storage path;
    quic_route_to_path(route, false, 0, &path);
    return ngtcp2_crypto_verify_retry_token(out_original_id, COMPAT_TOKEN(header),
                                            COMPAT_TOKEN_BYTES(header), quic->retry_secret,
                                            sizeof(quic->retry_secret), header->version,
                                            path.path.remote.addr, path.path.remote.addrlen,
                                            &header->dcid, RETRY_TOKEN_LIFE_NS, quic->now_ns) == 0;
}

static uint64_t
host_of(const struct quic_route *route)
{
    if (route->relayed)
        return hash_bytes(0, route->key.bytes, sizeof(route->key.bytes));
    return net_guard_host(&route->remote);
}

static void
drop_handshake(struct net_guard_entry *entry)
{
    struct skein_quic_conn *victim = BASE_CONTAINER_OF(entry, struct skein_quic_conn, handshake);
    quic_conn_explain(victim, SKEIN_TLS_OVERLOAD, "too many unfinished handshakes");
    ngtcp2_ccerr reason;
    ngtcp2_ccerr_default(&reason);
    ngtcp2_ccerr_set_transport_error(&reason, NGTCP2_CONNECTION_REFUSED, NULL, 0);
    quic_conn_end(victim, -SKEIN_EBUSY, victim->address_proved ? &reason : NULL);
}

void
quic_greeter_init(struct skein_quic *quic)
{
    net_guard_init(&quic->handshakes,
                   (struct net_guard_options){.count_max = quic->options.handshake_count_max,
                                              .timeout_ns = quic->options.handshake_timeout_ns,
                                              .evict = drop_handshake,
                                              .shares_socket = true});
}

static void
start_handshake(struct skein_quic *quic, const struct quic_packet *packet)
{
    const struct quic_route *route = &packet->route;
    ngtcp2_pkt_hd header;
    ngtcp2_cid original_id;
    if (ngtcp2_accept(&header, packet->data, packet->bytes) != 0)
        return;
    /* An earlier packet in the queue may have started this connection. */
    struct skein_quic_conn *conn =
        quic_ids_find(&quic->ids, QUIC_ID_CONNECTION, header.dcid.data, header.dcid.datalen);
    if (conn) {
        quic_conn_receive(conn, route, packet->data, packet->bytes);
        return;
    }
    bool retried = has_retry_token(&header);
    if (retried && !check_retry_token(quic, route, &header, &original_id)) {
        refuse(quic, route, &header, NGTCP2_INVALID_TOKEN);
        return;
    }
    if (quic->closing || quic->accepted_count >= quic->options.connection_count_max ||
        !quic_budget_has_room(quic)) {
        refuse(quic, route, &header, NGTCP2_CONNECTION_REFUSED);
        note_full(quic, route);
        return;
    }
    conn = quic_conn_new(quic, route);
    conn->address_proved = retried || route->relayed;
    net_guard_admit(&quic->handshakes, &conn->handshake, host_of(route));
    if (conn->address_proved) /* any other first packet may be forged */
        net_guard_hear(&conn->handshake);
    quic->stats.handshake_count++;
    int rc = quic_conn_start_server(conn, &header, retried ? &original_id : NULL);
    if (rc < 0)
        quic_conn_end(conn, rc, NULL);
    else
        quic_conn_receive(conn, route, packet->data, packet->bytes);
}

/* The fiber that starts incoming handshakes. It yields after each handshake, because starting one
 * takes as much CPU time as processing hundreds of ordinary packets. */
int
quic_greeter_main(void *arg)
{
    struct skein_quic *quic = arg;
    while (!skein_cancelled()) {
        struct quic_packet *packet = quic_queue_pop(&quic->first_packets);
        if (!packet) {
            (void)!skein_wait(&quic->first_packet_arrived, SKEIN_NEVER);
            continue;
        }
        quic->now_ns = skein_now_ns();
        start_handshake(quic, packet);
        mem_free(packet);
        skein_yield();
    }
    return 0;
}

static bool
needs_retry(const struct skein_quic *quic, const struct quic_route *route,
            const ngtcp2_pkt_hd *header)
{
    if (route->relayed || has_retry_token(header))
        return false;
    return quic->options.always_retry || quic->stats.handshake_count + quic->first_packets.count >=
                                             (quic->options.handshake_count_max + 3) / 4;
}

void
quic_greet(struct skein_quic *quic, const struct quic_route *route, const ngtcp2_version_cid *ids,
           const uint8_t *data, size_t count)
{
    ngtcp2_pkt_hd header;
    if (ids->version != NGTCP2_PROTO_VER_V1 || ngtcp2_accept(&header, data, count) != 0 ||
        quic->listener_count == 0) {
        quic->stats.stray_packet_count++;
        if (!(data[0] & 0x80))
            send_reset(quic, route, ids, count);
        else if (ids->version != NGTCP2_PROTO_VER_V1 && ids->version != 0 &&
                 count >= QUIC_PACKET_BYTES_MIN)
            send_versions(quic, route, ids);
        return;
    }
    if (needs_retry(quic, route, &header)) {
        quic_send_retry(quic, route, data, count);
        return;
    }
    struct quic_packet *packet = NULL;
    if (quic->first_packets.bytes < FIRST_PACKETS_BYTES_MAX)
        packet = quic_packet_new(route, data, count);
    if (!packet) {
        quic->stats.overflow_packet_count++;
        return;
    }
    quic_queue_push(&quic->first_packets, packet);
    skein_wake_one(&quic->first_packet_arrived);
}
