/* SPDX-License-Identifier: Apache-2.0 */
/* The sender: it visits the connections that are due and hands their packets to the kernel, as many
 * as possible in one system call. */
#include "core/backoff.h"
#include "net/addr.h"
#include "net/quic/address_book.h"
#include "net/quic/tunnel.h"

#define BATCH_BYTES ((size_t)256 << 10)
#define BATCH_COUNT 16
#define GSO_BYTES_MAX 65000
#define GSO_COUNT_MAX 64
/* The most bytes that one connection may send before other connections have a turn and pacing is
 * applied. */
#define VISIT_BYTES_MAX 64000
/* This many relayed packets, with their headers, still fit into one GSO message. */
#define VISIT_RELAYED_COUNT_MAX (GSO_BYTES_MAX / (QUIC_CHANNEL_HEADER_BYTES + RELAY_BODY_BYTES_MAX))
#define SETTLING_PACKET_BYTES 2048 /* fits the longest datagram */
#define LOOSE_BYTES_MAX ((size_t)1 << 20)
#define STUCK_PROBE_NS_MAX (2 * SECOND_NS)
#define SOCKET_FULL_WAIT_NS (100 * MS_NS)

struct batch {
    struct skein_quic *quic;
    size_t bytes;
    int count;
    /* The size of the GSO segments that can still be appended to the last message, whose
     * destination is `route`. It is 0 if nothing can be appended. */
    size_t segment_bytes;
    struct quic_route route;
    struct skein_datagram messages[BATCH_COUNT];
    struct iovec iov[BATCH_COUNT];
    uint8_t data[BATCH_BYTES + QUIC_CHANNEL_HEADER_BYTES]; /* the last packet may get a header */
};

static bool
batch_has_room(const struct batch *batch, size_t bytes)
{
    return batch->count < BATCH_COUNT && batch->bytes + bytes <= BATCH_BYTES;
}

/* Appends a packet to the last message if possible. With GSO, all packets of a message have one
 * size, except that the last may be shorter. */
static bool
batch_extend(struct batch *batch, const struct quic_route *route, size_t bytes)
{
    if (bytes > batch->segment_bytes || !quic_route_equal(route, &batch->route))
        return false;
    struct iovec *iov = &batch->iov[batch->count - 1];
    if (iov->iov_len + bytes > MIN(GSO_BYTES_MAX, GSO_COUNT_MAX * batch->segment_bytes))
        return false;
    iov->iov_len += bytes;
    batch->messages[batch->count - 1].segment_bytes = (uint16_t)batch->segment_bytes;
    if (bytes < batch->segment_bytes)
        batch->segment_bytes = 0;
    return true;
}

/* Adds a packet to the batch. The caller has already written it at batch->data + batch->bytes. */
static void
batch_add(struct batch *batch, const struct quic_route *route, size_t bytes, bool alone)
{
    struct skein_quic *quic = batch->quic;
    uint8_t *packet = batch->data + batch->bytes;
    if (route->relayed) {
        const struct skein_quic_conn *carrier = quic_relay_carrier(quic, route);
        if (!carrier || bytes > RELAY_BODY_BYTES_MAX) {
            quic_relay_send(quic, route, RELAY_PACKET, packet, bytes);
            return;
        }
        memmove(packet + QUIC_CHANNEL_HEADER_BYTES, packet, bytes);
        quic_channel_put_header(carrier->channel, route->key.bytes, packet);
        bytes += QUIC_CHANNEL_HEADER_BYTES;
        route = &carrier->route;
    }
    quic->stats.sent_packet_count++;
    if (quic_is_tunnel(&route->remote)) {
        quic_tunnel_send(quic, &route->remote, packet, bytes);
        return;
    }
    batch->bytes += bytes;
    if (batch_extend(batch, route, bytes))
        return;
    batch->iov[batch->count] = (struct iovec){packet, bytes};
    batch->messages[batch->count] = (struct skein_datagram){
        .iov = &batch->iov[batch->count],
        .iov_count = 1,
        .has_addr = true,
        .addr = route->remote,
        /* A reply must leave from the address that the peer wrote to. */
        .has_local = quic->wildcard && !net_addr_is_unspecified(&route->local),
        .local = route->local,
    };
    batch->count++;
    batch->route = *route;
    batch->segment_bytes = alone || quic->without_gso ? 0 : bytes;
}

static int
send_messages(struct skein_quic *quic, struct skein_datagram *messages, int count)
{
    quic->stats.send_call_count++;
    uint64_t deadline_ns = quic->now_ns + SOCKET_FULL_WAIT_NS;
    int rc = skein_datagram_send(quic->socket, messages, count, deadline_ns);
    /* Retry once, because these errors concern an earlier packet, possibly to another peer
     * (refusal.c). */
    if (rc == -ECONNREFUSED || rc == -EHOSTUNREACH || rc == -ENETUNREACH)
        rc = skein_datagram_send(quic->socket, messages, count, deadline_ns);
    return rc;
}

static void
send_segments_singly(struct skein_quic *quic, const struct skein_datagram *joined)
{
    for (size_t at = 0; at < joined->iov->iov_len; at += joined->segment_bytes) {
        struct iovec iov = {(uint8_t *)joined->iov->iov_base + at,
                            MIN(joined->segment_bytes, joined->iov->iov_len - at)};
        struct skein_datagram message = *joined;
        message.iov = &iov;
        message.segment_bytes = 0;
        quic->stats.send_error_count += send_messages(quic, &message, 1) < 0;
    }
}

/* Reduces the packet size of the connections to @remote. An MTU probe can succeed wrongly, because
 * the kernel fragments a single packet that exceeds the route's MTU. The kernel refuses to fragment
 * GSO messages, and that refusal reveals the mistake. */
static void
shrink_packets(struct skein_quic *quic, const struct skein_addr *remote)
{
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        conn->mtu.is_exceeded |= quic_addr_equal(&conn->route.remote, remote);
    }
}

/* A packet that cannot be sent is treated like one that the network lost. */
static void
batch_send(struct batch *batch)
{
    struct skein_quic *quic = batch->quic;
    for (int at = 0; at < batch->count;) {
        struct skein_datagram *first = &batch->messages[at];
        int rc = send_messages(quic, first, batch->count - at);
        at += MAX(rc, 1);
        if (first->segment_bytes && (rc == -EIO || rc == -EINVAL || rc == -EMSGSIZE)) {
            quic->without_gso |= rc == -EIO; /* the device cannot compute checksums */
            if (rc != -EIO && first->segment_bytes > QUIC_PACKET_BYTES_RELAY)
                shrink_packets(quic, &first->addr);
            send_segments_singly(quic, first);
        } else if (rc < 0) {
            quic->stats.send_error_count++;
        }
    }
    batch->bytes = batch->segment_bytes = 0;
    batch->count = 0;
}

void
quic_send_loose(struct skein_quic *quic, const struct quic_route *route, const void *data,
                size_t count)
{
    if (route->relayed) {
        quic_relay_send(quic, route, RELAY_PACKET, data, count);
        return;
    }
    struct quic_packet *packet =
        quic->loose.bytes < LOOSE_BYTES_MAX ? quic_packet_new(route, data, count) : NULL;
    if (!packet) {
        quic->stats.overflow_packet_count++;
        return;
    }
    quic_queue_push(&quic->loose, packet);
    skein_wake_one(&quic->sender_idle);
}

void
quic_conn_schedule(struct skein_quic_conn *conn)
{
    if (list_is_linked(&conn->due_link) || !conn->ng)
        return;
    list_push_back(&conn->quic->due, &conn->due_link);
    skein_wake_one(&conn->quic->sender_idle);
}

static void
note_path(struct skein_quic_conn *conn)
{
    struct quic_route route = conn->route;
    quic_route_from_path(&route, conn, ngtcp2_conn_get_path(conn->ng));
    if (quic_route_equal(&route, &conn->route))
        return;
    conn->route = route;
    conn->mtu = (struct quic_mtu){0};
    if (conn->punch) /* restart the silence timer for the new path */
        conn->punch->heard_ns = conn->quic->now_ns;
    conn->quic->stats.migration_count++;
    quic_book_note_path(conn);
}

/* **Returns** the bytes written, or an error of ngtcp2. */
static ngtcp2_ssize
write_packets(struct batch *batch, struct skein_quic_conn *conn)
{
    size_t path_bytes = quic_conn_packet_bytes(conn), total = 0;
    /* If ngtcp2 may probe for a larger MTU, give it a buffer that fits the probes. It still limits
     * ordinary packets to the path's known size. */
    bool probes = conn->established && !conn->fixed_packet_bytes && !conn->route.relayed &&
                  !conn->mtu.is_exceeded;
    size_t room = probes ? QUIC_PACKET_BYTES_DISCOVERED : path_bytes;
    /* ngtcp2 pads its answers to path challenges to the whole buffer, and sets no probe timer for
     * them. Two large ones that were lost in a further move would block the window for good. */
    if (conn->quic->now_ns < conn->settled_ns)
        room = MIN(room, SETTLING_PACKET_BYTES);
    /* The congestion controller may allow a smaller burst, but never less than a packet. */
    size_t burst_bytes = MIN(VISIT_BYTES_MAX, MAX(room, ngtcp2_conn_get_send_quantum(conn->ng)));
    if (conn->route.relayed)
        burst_bytes = MIN(burst_bytes, VISIT_RELAYED_COUNT_MAX * room);
    struct quic_route route = conn->route;
    ngtcp2_path_storage path;
    ngtcp2_path_storage_zero(&path);
    for (;;) {
        if (!batch_has_room(batch, room) || total + room > burst_bytes) {
            quic_conn_schedule(conn);
            break;
        }
        quic_retire_guard(conn);
        ngtcp2_ssize bytes = quic_mtu_fill(conn, &path.path, batch->data + batch->bytes, room);
        conn->has_short_challenge |= conn->writes_challenge && bytes < QUIC_PACKET_BYTES_MIN;
        conn->writes_challenge = false;
        /* ngtcp2 gives the second validation of a peer's new address only a few round trips, in
         * which the peer may have moved again. Its next packet starts a new one (path.c). */
        conn->is_stranded = bytes == NGTCP2_ERR_NO_VIABLE_PATH && !conn->dialed;
        if (conn->is_stranded)
            break;
        if (bytes < 0)
            return bytes;
        if (bytes == 0)
            break;
        quic_route_from_path(&route, conn, &path.path);
        batch_add(batch, &route, (size_t)bytes, (size_t)bytes > path_bytes);
        total += (size_t)bytes;
    }
    if (conn->announcement == QUIC_ANNOUNCEMENT_DUE && total > 0)
        quic_conn_note_announcement(conn);
    /* Before the round trip is measured, pacing would only delay the handshake. */
    if (conn->established)
        ngtcp2_conn_update_pkt_tx_time(conn->ng, conn->quic->now_ns);
    return (ngtcp2_ssize)total;
}

/* Starts a probe timer if the congestion window is full and ngtcp2 has none (compat_is_stuck). */
static void
plan_stuck_probe(struct skein_quic_conn *conn)
{
    if (conn->stuck_probe_ns || !conn->established || !compat_is_stuck(conn->ng))
        return;
    uint64_t pto_ns = ngtcp2_conn_get_pto(conn->ng);
    conn->stuck_probe_ns = conn->quic->now_ns + backoff_doubled(pto_ns, conn->stuck_probe_count,
                                                                MAX(pto_ns, STUCK_PROBE_NS_MAX));
}

/* Stops that timer if the window has opened, or lets ngtcp2 probe if the timer has expired. The
 * acknowledgement of a probe shows which packets were lost, and so frees the window. */
static void
check_stuck_probe(struct skein_quic_conn *conn)
{
    if (conn->stuck_probe_ns == 0 && conn->stuck_probe_count == 0)
        return;
    if (!compat_is_stuck(conn->ng)) {
        conn->stuck_probe_ns = conn->stuck_probe_count = 0;
    } else if (conn->stuck_probe_ns != 0 && conn->stuck_probe_ns <= conn->quic->now_ns) {
        compat_expire_probe_timer(conn->ng, conn->quic->now_ns);
        conn->expiry_ns = conn->quic->now_ns;
        conn->stuck_probe_ns = 0;
        conn->stuck_probe_count++;
    }
}

static void
arm_timer(struct skein_quic_conn *conn, bool has_sent)
{
    uint64_t at_ns = conn->punch ? quic_punch_tend(conn, has_sent) : SKEIN_NEVER;
    uint64_t expiry_ns = conn->expiry_ns = ngtcp2_conn_get_expiry(conn->ng);
    /* Postpone ngtcp2's timer if there is nothing to send. ngtcp2 asks for a pacing timer after
     * every packet, and that timer would only cause a useless wake-up. */
    if (conn->established && !quic_conn_has_sendable(conn))
        expiry_ns = MAX(expiry_ns, conn->quic->now_ns + QUIC_ACK_HOLD_NS);
    if (conn->mtu.check_ns)
        at_ns = MIN(at_ns, conn->mtu.check_ns);
    if (conn->recheck_ns)
        at_ns = MIN(at_ns, conn->recheck_ns);
    plan_stuck_probe(conn);
    if (conn->stuck_probe_ns)
        at_ns = MIN(at_ns, conn->stuck_probe_ns);
    skein_timer_arm(&conn->timer, MIN(MIN(at_ns, expiry_ns), conn->deadline_ns));
}

static void
visit(struct batch *batch, struct skein_quic_conn *conn)
{
    uint64_t now_ns = conn->quic->now_ns;
    ngtcp2_ssize rc = 0;
    check_stuck_probe(conn);
    quic_retire_guard(conn);
    if (conn->deadline_ns <= now_ns && !conn->established)
        rc = NGTCP2_ERR_HANDSHAKE_TIMEOUT;
    else if (conn->expiry_ns <= now_ns)
        rc = ngtcp2_conn_handle_expiry(conn->ng, now_ns);
    if (rc == 0)
        rc = quic_conn_announce_streams(conn);
    if (rc == 0) {
        conn->held_bytes = conn->held_count = 0;
        note_path(conn);
        quic_mtu_check(conn);
        quic_conn_check_credit(conn);
        rc = write_packets(batch, conn);
    }
    if (rc < 0)
        quic_conn_fail(conn, (int)rc);
    else if (conn->finishing && quic_conn_is_finished(conn))
        skein_quic_conn_abort(conn, 0);
    else
        arm_timer(conn, rc > 0);
}

static void
batch_fill(struct batch *batch)
{
    struct skein_quic *quic = batch->quic;
    quic->now_ns = skein_now_ns();
    while (quic->loose.count > 0 && batch_has_room(batch, QUIC_PACKET_BYTES_MAX)) {
        struct quic_packet *packet = quic_queue_pop(&quic->loose);
        memcpy(batch->data + batch->bytes, packet->data, packet->bytes);
        batch_add(batch, &packet->route, packet->bytes, true);
        mem_free(packet);
        /* Fill at most half of the batch with these packets, so that a flood of stateless answers
         * cannot starve the connections. */
        if (batch->count == BATCH_COUNT / 2)
            break;
    }
    while (!list_is_empty(&quic->due) && batch_has_room(batch, QUIC_PACKET_BYTES_MAX))
        visit(batch, LIST_ENTRY(list_pop_front(&quic->due), struct skein_quic_conn, due_link));
}

/* Sends the queued forwarded packets. Packets that arrive meanwhile wait until the endpoint's own
 * connections have had a turn. */
static void
add_forwarded(struct batch *batch)
{
    struct skein_quic *quic = batch->quic;
    for (size_t count = quic->forwarded.count; count > 0; count--) {
        if (!batch_has_room(batch, QUIC_PACKET_BYTES_RELAY))
            batch_send(batch);
        struct quic_packet *packet = quic_queue_pop(&quic->forwarded);
        memcpy(batch->data + batch->bytes, packet->data, packet->bytes);
        batch_add(batch, &packet->route, packet->bytes, false);
        mem_free(packet);
    }
}

int
quic_sender_main(void *arg)
{
    struct skein_quic *quic = arg;
    struct batch *batch = mem_alloc(sizeof(*batch));
    memset(batch, 0, offsetof(struct batch, data));
    batch->quic = quic;
    for (;;) {
        batch_fill(batch);
        add_forwarded(batch);
        batch_send(batch);
        if (quic->stopping && quic->loose.count == 0)
            break;
        if (quic->loose.count > 0 || quic->forwarded.count > 0 || !list_is_empty(&quic->due))
            skein_yield();
        else
            (void)!skein_wait(&quic->sender_idle, SKEIN_NEVER);
    }
    mem_free(batch);
    return 0;
}
