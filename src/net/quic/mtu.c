/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The size of packets, and the detection of black holes (RFC 8899, section 4.3). ngtcp2 searches
 * for a path's size only once, and does not notice if packets of that size begin to vanish.
 *
 * When a stream stalls after long packets were sent, streams fall back to the base size. An outage
 * looks the same, so single longer packets then probe the path, and one that arrives raises the
 * limit to its own size. A lost probe costs only a retransmission. Datagrams are judged by their
 * own losses, because programs see their size limit, and an outage must not lower it.
 */
#include "core/backoff.h"
#include "net/addr.h"
#include "net/quic/internal.h"

#define STALL_NS_MIN (300 * MS_NS)
#define PROBE_PAUSE_NS_MIN (100 * MS_NS)
#define PROBE_PAUSE_NS_MAX (60 * SECOND_NS)
/* These are the RFC's MAX_PROBES and PMTU_RAISE_TIMER. */
#define LOSS_COUNT_MAX 3
#define RAISE_NS (600 * SECOND_NS)
/* Three losses in a row are common on a lossy path. Streams soon recover from such a mistake, but a
 * lower limit for datagrams makes the program's sends fail, so it needs more evidence. */
#define DATAGRAM_LOSS_COUNT_MAX 10

/* The size that every path must carry. */
static size_t
base_bytes(const struct skein_quic_conn *conn)
{
    bool carries_packets =
        conn->fixed_packet_bytes && (conn->quic->serves_relay || quic_relay_owns(conn->quic, conn));
    return carries_packets ? QUIC_PACKET_BYTES_RELAY : QUIC_PACKET_BYTES_MIN;
}

size_t
quic_conn_packet_bytes(struct skein_quic_conn *conn)
{
    if (!conn->established || conn->route.relayed)
        return QUIC_PACKET_BYTES_MIN;
    if (conn->mtu.is_exceeded)
        return base_bytes(conn);
    if (!conn->fixed_packet_bytes)
        return ngtcp2_conn_get_path_max_tx_udp_payload_size(conn->ng);
    size_t bytes = MIN(conn->fixed_packet_bytes,
                       ngtcp2_conn_get_remote_transport_params(conn->ng)->max_udp_payload_size);
    bool left_loopback =
        !conn->quic->options.packet_bytes && !net_addr_is_loopback(&conn->route.remote);
    return left_loopback ? MIN(bytes, QUIC_PACKET_BYTES_RELAY) : bytes;
}

size_t
quic_mtu_datagram_packet_bytes(struct skein_quic_conn *conn)
{
    size_t bytes = quic_conn_packet_bytes(conn);
    return conn->quic->now_ns < conn->mtu.short_datagrams_until_ns ? MIN(bytes, base_bytes(conn))
                                                                   : bytes;
}

/* In this time, ngtcp2 sends lost data at least three times. */
static uint64_t
stall_ns(struct skein_quic_conn *conn)
{
    return MAX(4 * ngtcp2_conn_get_pto(conn->ng), STALL_NS_MIN);
}

void
quic_mtu_check(struct skein_quic_conn *conn)
{
    struct quic_mtu *mtu = &conn->mtu;
    uint64_t oldest_ns = SKEIN_NEVER;
    if (mtu->check_ns == 0 || conn->quic->now_ns < mtu->check_ns)
        return;
    list_for_each (link, &conn->streams) {
        const struct quic_stream *stream = LIST_ENTRY(link, struct quic_stream, link);
        if (!stream->out_error && stream->out.bytes > stream->out.unsent_bytes)
            oldest_ns = MIN(oldest_ns, stream->progress_ns);
    }
    mtu->check_ns = 0;
    if (oldest_ns == SKEIN_NEVER)
        return;
    if (conn->quic->now_ns < oldest_ns + stall_ns(conn))
        mtu->check_ns = oldest_ns + stall_ns(conn);
    else if (quic_conn_packet_bytes(conn) > base_bytes(conn))
        mtu->stream_packet_bytes = base_bytes(conn);
}

/* The stream whose turn it is, if a probe is due and that stream has enough data for it. */
static struct quic_stream *
stream_for_probe(struct skein_quic_conn *conn)
{
    if (conn->quic->now_ns < conn->mtu.next_probe_ns)
        return NULL;
    for (size_t i = 0; i < SKEIN_QUIC_PRIORITY_COUNT; i++) {
        if (list_is_empty(&conn->sendable[i]))
            continue;
        struct quic_stream *stream =
            LIST_ENTRY(conn->sendable[i].next, struct quic_stream, send_link);
        bool is_moving = stream->out.bytes == stream->out.unsent_bytes ||
                         conn->quic->now_ns < stream->progress_ns + ngtcp2_conn_get_pto(conn->ng);
        return is_moving && stream->out.unsent_bytes > conn->mtu.stream_packet_bytes ? stream
                                                                                     : NULL;
    }
    return NULL;
}

static ngtcp2_ssize
fill_probe(struct quic_stream *stream, ngtcp2_path *out_path, uint8_t *out)
{
    struct skein_quic_conn *conn = stream->conn;
    struct quic_mtu *mtu = &conn->mtu;
    size_t unsent_bytes = stream->out.unsent_bytes, full_bytes = quic_conn_packet_bytes(conn);
    ngtcp2_ssize bytes = quic_conn_fill(conn, out_path, out, full_bytes);
    if (bytes <= (ngtcp2_ssize)mtu->stream_packet_bytes)
        return bytes;
    mtu->probe.deadline_ns = conn->quic->now_ns + ngtcp2_conn_get_pto(conn->ng);
    mtu->next_probe_ns =
        mtu->probe.deadline_ns +
        backoff_doubled(PROBE_PAUSE_NS_MIN, mtu->probe_count++, PROBE_PAUSE_NS_MAX);
    /* Retransmissions may have filled the packet. */
    bool is_proof = stream->out.unsent_bytes < unsent_bytes;
    mtu->probe.packet_bytes = (size_t)bytes;
    mtu->probe.stream_id = stream->id;
    mtu->probe.unacked_bytes = is_proof ? stream->out.bytes - stream->out.unsent_bytes : 0;
    mtu->probe.loss_count = ngtcp2_conn_get_stream_loss_count(conn->ng, stream->id);
    return bytes;
}

static ngtcp2_ssize
fill_short(struct skein_quic_conn *conn, ngtcp2_path *out_path, uint8_t *out, size_t bytes_max)
{
    struct quic_stream *stream = stream_for_probe(conn);
    if (stream && quic_conn_packet_bytes(conn) <= bytes_max)
        return fill_probe(stream, out_path, out);
    size_t bytes = conn->mtu.stream_packet_bytes;
    if (conn->datagrams_out.count > 0 &&
        quic_queue_first(&conn->datagrams_out)->bytes >
            bytes - QUIC_PACKET_HEADER_BYTES - QUIC_DATAGRAM_HEADER_BYTES)
        bytes = quic_mtu_datagram_packet_bytes(conn);
    return quic_conn_fill(conn, out_path, out, MIN(bytes, bytes_max));
}

ngtcp2_ssize
quic_mtu_fill(struct skein_quic_conn *conn, ngtcp2_path *out_path, uint8_t *out, size_t bytes_max)
{
    ngtcp2_ssize bytes = conn->mtu.stream_packet_bytes
                             ? fill_short(conn, out_path, out, bytes_max)
                             : quic_conn_fill(conn, out_path, out, bytes_max);
    if (bytes > QUIC_PACKET_BYTES_MIN && conn->mtu.check_ns == 0)
        conn->mtu.check_ns = conn->quic->now_ns + stall_ns(conn);
    return bytes;
}

void
quic_mtu_on_acked(struct quic_stream *stream, size_t count)
{
    struct skein_quic_conn *conn = stream->conn;
    struct quic_mtu *mtu = &conn->mtu;
    stream->progress_ns = conn->quic->now_ns;
    if (mtu->probe.unacked_bytes == 0 || mtu->probe.stream_id != stream->id)
        return;
    mtu->probe.unacked_bytes -= MIN(count, mtu->probe.unacked_bytes);
    /* Without a loss or a timeout nothing was retransmitted, so the probe itself has arrived. */
    if (mtu->probe.unacked_bytes > 0 || conn->quic->now_ns >= mtu->probe.deadline_ns ||
        ngtcp2_conn_get_stream_loss_count(conn->ng, stream->id) != mtu->probe.loss_count)
        return;
    mtu->stream_packet_bytes = mtu->probe.packet_bytes;
    mtu->next_probe_ns = mtu->probe_count = 0;
    if (mtu->stream_packet_bytes >= quic_conn_packet_bytes(conn))
        *mtu = (struct quic_mtu){.is_exceeded = mtu->is_exceeded};
}

int
quic_mtu_on_datagram_acked(ngtcp2_conn *ng, uint64_t id, void *arg)
{
    struct skein_quic_conn *conn = arg;
    if (id >= conn->mtu.lost_packet_bytes)
        conn->mtu.datagram_loss_count = 0;
    return 0;
}

int
quic_mtu_on_datagram_lost(ngtcp2_conn *ng, uint64_t id, void *arg)
{
    struct skein_quic_conn *conn = arg;
    struct quic_mtu *mtu = &conn->mtu;
    /* A burst of losses counts once, because congestion and outages cause those too. */
    if (id <= base_bytes(conn) || conn->quic->now_ns < mtu->datagram_loss_ns + stall_ns(conn))
        return 0;
    mtu->datagram_loss_ns = conn->quic->now_ns;
    mtu->lost_packet_bytes = mtu->datagram_loss_count ? MIN(mtu->lost_packet_bytes, id) : id;
    if (++mtu->datagram_loss_count >= LOSS_COUNT_MAX)
        mtu->stream_packet_bytes = base_bytes(conn);
    if (mtu->datagram_loss_count >= DATAGRAM_LOSS_COUNT_MAX)
        mtu->short_datagrams_until_ns = conn->quic->now_ns + RAISE_NS;
    return 0;
}
