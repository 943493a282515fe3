/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_COMPAT_H
#define NET_QUIC_COMPAT_H

#include <stddef.h>
#include <string.h>

#include <ngtcp2/ngtcp2.h>
#include <ngtcp2/ngtcp2_crypto.h>
#include <ngtcp2/ngtcp2_crypto_gnutls.h>

/* The layer is written for ngtcp2 1.x. This is everything that differs in Debian 12's 0.12.1. */

/* A part of the private state of a connection of 0.12.1. retire.c says why it is needed. */
struct compat_retirements {
    const ngtcp2_mem *allocator; /* the last field of the member before it */
    uint64_t retire_prior_to;
    uint64_t unacked[16];
    size_t unacked_count;
};

/* Before 1.4, a peer can make ngtcp2 abort, and retire.c prevents that only in 0.12.1. The loaded
 * library decides, because it may differ from its headers. */
static inline int
compat_is_safe(void)
{
    int version = ngtcp2_version(0)->version_num;
    return NGTCP2_VERSION_NUM >= 0x010000 ? version >= 0x010400 : version == 0x000c01;
}

#if NGTCP2_VERSION_NUM >= 0x010000

/* From version 1.27, ngtcp2 keeps the connection IDs of up to four paths that it has left. One more
 * is in use and one is the fallback, so a seventh is needed for the next move. */
#define COMPAT_ID_COUNT 7
#define COMPAT_RETIRES_TWICE 0
#define COMPAT_TOKEN(header) ((header)->token)
#define COMPAT_TOKEN_BYTES(header) ((header)->tokenlen)
#define COMPAT_MARK_PRESENT(params, field) ((params)->field##_present = 1)
#define COMPAT_DISCOVERS_EARLY 0
#define COMPAT_NO_KEEP_ALIVE UINT64_MAX

static inline void
compat_set_retry_token(ngtcp2_settings *settings, const ngtcp2_pkt_hd *header)
{
    settings->token = header->token;
    settings->tokenlen = header->tokenlen;
    settings->token_type = NGTCP2_TOKEN_TYPE_RETRY;
}

static inline void
compat_peer_close_error(ngtcp2_conn *conn, ngtcp2_ccerr *out_error)
{
    *out_error = *ngtcp2_conn_get_ccerr(conn);
}

static inline int
compat_is_stuck(ngtcp2_conn *conn)
{
    return 0;
}

static inline void
compat_expire_probe_timer(ngtcp2_conn *conn, ngtcp2_tstamp now)
{
}

static inline struct compat_retirements *
compat_find_retirements(ngtcp2_conn *conn, const ngtcp2_mem *allocator)
{
    return NULL;
}

#else

#define COMPAT_ID_COUNT 4
#define COMPAT_RETIRES_TWICE 1
#define COMPAT_TOKEN(header) ((header)->token.base)
#define COMPAT_TOKEN_BYTES(header) ((header)->token.len)
#define COMPAT_MARK_PRESENT(params, field) ((void)0)
#define COMPAT_DISCOVERS_EARLY 1 /* see compat_read_without_discovery */
#define COMPAT_NO_KEEP_ALIVE 0

#define NGTCP2_CCERR_TYPE_APPLICATION NGTCP2_CONNECTION_CLOSE_ERROR_CODE_TYPE_APPLICATION
#define ngtcp2_ccerr ngtcp2_connection_close_error
#define ngtcp2_ccerr_default ngtcp2_connection_close_error_default
#define ngtcp2_ccerr_set_application_error ngtcp2_connection_close_error_set_application_error
#define ngtcp2_ccerr_set_liberr ngtcp2_connection_close_error_set_transport_error_liberr
#define ngtcp2_ccerr_set_tls_alert ngtcp2_connection_close_error_set_transport_error_tls_alert
#define ngtcp2_ccerr_set_transport_error ngtcp2_connection_close_error_set_transport_error
#define ngtcp2_conn_info ngtcp2_conn_stat
#define ngtcp2_conn_get_conn_info ngtcp2_conn_get_conn_stat
#define ngtcp2_connection_id_status_type int
#define ngtcp2_encryption_level ngtcp2_crypto_level
#define ngtcp2_conn_shutdown_stream(conn, flags, id, code) \
    ngtcp2_conn_shutdown_stream(conn, id, code)
#define ngtcp2_conn_shutdown_stream_read(conn, flags, id, code) \
    ngtcp2_conn_shutdown_stream_read(conn, id, code)
#define ngtcp2_conn_shutdown_stream_write(conn, flags, id, code) \
    ngtcp2_conn_shutdown_stream_write(conn, id, code)
#define compat_peer_close_error ngtcp2_conn_get_connection_close_error

static inline void
compat_set_retry_token(ngtcp2_settings *settings, const ngtcp2_pkt_hd *header)
{
    settings->token = header->token;
}

/* 0.12.1 sets no probe timer for packets that hold only datagrams. If those fill the congestion
 * window and are all lost, it would never send anything but acknowledgements again. */
static inline int
compat_is_stuck(ngtcp2_conn *conn)
{
    ngtcp2_conn_stat stat;
    if (ngtcp2_conn_get_cwnd_left(conn) > 0)
        return 0;
    ngtcp2_conn_get_conn_stat(conn, &stat);
    return stat.loss_detection_timer == UINT64_MAX;
}

/*
 * Makes the next ngtcp2_conn_handle_expiry allow two probes beyond the congestion window, as RFC
 * 9002 requires. No function sets that timer, but it is a field of the public ngtcp2_conn_stat that
 * the connection embeds. Only the position of that struct is private, so it is found by comparing
 * its round-trip estimates and their timestamp with the copy that ngtcp2 hands out.
 */
static inline void
compat_expire_probe_timer(ngtcp2_conn *conn, ngtcp2_tstamp now)
{
    ngtcp2_conn_stat copy;
    ngtcp2_conn_get_conn_stat(conn, &copy);
    char *at = (char *)conn;
    while (memcmp(at, &copy, offsetof(ngtcp2_conn_stat, pto_count)) != 0)
        at += _Alignof(ngtcp2_conn_stat);
    memcpy(at + offsetof(ngtcp2_conn_stat, loss_detection_timer), &now, sizeof(now));
}

/* Searches a new connection from its current ID on. No earlier pointer to the allocator is followed
 * by that many zeros. */
static inline struct compat_retirements *
compat_find_retirements(ngtcp2_conn *conn, const ngtcp2_mem *allocator)
{
    const struct compat_retirements fresh = {.allocator = allocator};
    char *at = (char *)(uintptr_t)ngtcp2_conn_get_dcid(conn);
    while (memcmp(at, &fresh, sizeof(fresh)) != 0)
        at += _Alignof(struct compat_retirements);
    return (void *)at;
}

#endif

/*
 * Ends both directions of a stream. If the first frame that 0.12.1 receives for a stream is
 * RESET_STREAM, it never ends its own direction, and the stream stays open on our side forever. It
 * sends these frames in reverse order, so this puts STOP_SENDING first.
 */
static inline int
compat_reset_stream(ngtcp2_conn *conn, int64_t id)
{
    int rc = ngtcp2_conn_shutdown_stream_write(conn, 0, id, 0);
    return rc < 0 ? rc : ngtcp2_conn_shutdown_stream_read(conn, 0, id, 0);
}

/*
 * When a peer migrates while its NAT's new port is being validated, ngtcp2 goes on counting a
 * connection ID that it has retired, and closes the connection when the replacement arrives. So
 * after the handshake it is made to accept more IDs than it has announced. It has room for 8
 * beside the one in use.
 */
static inline void
compat_tolerate_retired_ids(ngtcp2_conn *conn)
{
    const ngtcp2_transport_params *announced = ngtcp2_conn_get_local_transport_params(conn);
    ((ngtcp2_transport_params *)(uintptr_t)announced)->active_connection_id_limit =
        COMPAT_ID_COUNT + 2;
}

/*
 * If the amplification limit has cut a server's PATH_CHALLENGE short, 0.12.1 validates the path a
 * second time, but starts MTU discovery after the first. Should the peer then return to its former
 * path, an assertion that no discovery runs ends the process. So while the answer to such a
 * challenge may arrive, the peer seems to take only the smallest packets, which leaves nothing to
 * discover. The second validation starts the discovery.
 */
static inline int
compat_read_without_discovery(ngtcp2_conn *conn, const ngtcp2_path *path, const uint8_t *data,
                              size_t count, ngtcp2_tstamp now)
{
    ngtcp2_transport_params *peer =
        (ngtcp2_transport_params *)(uintptr_t)ngtcp2_conn_get_remote_transport_params(conn);
    uint64_t announced = peer->max_udp_payload_size;
    peer->max_udp_payload_size = NGTCP2_MAX_UDP_PAYLOAD_SIZE;
    int rc = ngtcp2_conn_read_pkt(conn, path, NULL, data, count, now);
    peer->max_udp_payload_size = announced;
    return rc;
}

#endif
