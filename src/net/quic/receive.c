/* SPDX-License-Identifier: Apache-2.0 */
/* Passes packets from the socket to their connections, and decides when to acknowledge them. */
#include "net/quic/tunnel.h"
#include "net/socket.h"
#include "skein/call.h"

#define BATCH_COUNT 8
#define SLOT_BYTES ((size_t)64 << 10) /* GRO joins packets up to this size */

/* Received data beyond this size is acknowledged at once. The size is half of the smallest initial
 * congestion window. */
#define HOLD_BYTES_MAX 6000
#define HOLD_COUNT_MAX 16
/* Above this many bytes the acknowledgement is delayed only briefly, because a sender that filled
 * two packets may be waiting for its congestion window to open. */
#define SHORT_HOLD_BYTES 2000
#define SHORT_HOLD_NS MS_NS
#define FAREWELL_REPEAT_COUNT_MAX 4

/*
 * Delays the acknowledgement of a small amount of data until the program replies or a timer fires.
 * A packet that only acknowledges would cost both sides a system call, and the peer a wake-up.
 */
static void
schedule_answer(struct skein_quic_conn *conn, bool same_route, size_t count)
{
    conn->held_bytes += count;
    conn->held_count++;
    if (list_is_linked(&conn->due_link))
        return;
    if (!conn->delivered || !same_route || !conn->established || conn->finishing ||
        conn->held_bytes > MAX(HOLD_BYTES_MAX, conn->fixed_packet_bytes) ||
        conn->held_count > HOLD_COUNT_MAX || quic_conn_has_sendable(conn)) {
        quic_conn_schedule(conn);
        return;
    }
    bool short_hold = conn->held_bytes > MAX(SHORT_HOLD_BYTES, conn->fixed_packet_bytes / 2);
    uint64_t at_ns = conn->quic->now_ns + (short_hold ? SHORT_HOLD_NS : QUIC_ACK_HOLD_NS);
    if (at_ns < skein_timer_deadline_ns(&conn->timer))
        skein_timer_arm(&conn->timer, at_ns);
}

static void
repeat_farewell(struct skein_quic_conn *conn)
{
    const struct quic_packet *farewell = conn->farewell;
    if (conn->farewell_repeat_count++ < FAREWELL_REPEAT_COUNT_MAX)
        quic_send_loose(conn->quic, &farewell->route, farewell->data, farewell->bytes);
    else if (conn->established)
        quic_conn_end_farewell(conn); /* further packets get a stateless reset */
}

void
quic_conn_receive(struct skein_quic_conn *conn, const struct quic_route *from, const uint8_t *data,
                  size_t count)
{
    struct skein_quic *quic = conn->quic;
    if (!conn->ng) {
        repeat_farewell(conn);
        return;
    }
    struct quic_route route = *from;
    if (route.relayed && !skein_public_key_equal(&route.key, &conn->route.key)) {
        quic->stats.stray_packet_count++;
        return;
    }
    /* Ignore the local address of an outgoing connection's packets, because the kernel chooses that
     * connection's source address. */
    if (conn->dialed && !route.relayed)
        route.local = quic_route_to(quic, &route.remote).local;
    ngtcp2_path_storage path;
    quic_path_of_packet(conn, &route, &path);
    quic_retire_guard(conn);
    conn->delivered = false;
    int rc = conn->has_short_challenge
                 ? compat_read_without_discovery(conn->ng, &path.path, data, count, quic->now_ns)
                 : ngtcp2_conn_read_pkt(conn->ng, &path.path, NULL, data, count, quic->now_ns);
    if (rc == NGTCP2_ERR_RETRY)
        quic_send_retry(quic, &route, data, count);
    if (rc < 0) {
        quic_conn_fail(conn, rc);
        return;
    }
    if (quic_budget_is_exceeded(conn)) {
        ngtcp2_ccerr reason;
        ngtcp2_ccerr_default(&reason);
        ngtcp2_ccerr_set_transport_error(&reason, NGTCP2_INTERNAL_ERROR, NULL, 0);
        quic->stats.over_budget_count++;
        quic_conn_end(conn, -SKEIN_ENOMEM, &reason);
        return;
    }
    /* Choose the relay for our own packets. The dialing side stays with the first relay that
     * answers, and the accepting side uses the relay of the latest packet that it has received. */
    if (route.relayed && (!conn->dialed || conn->route.relay == 0))
        conn->route.relay = route.relay;
    bool same_route = quic_route_equal(&route, &conn->route);
    conn->asked_ns = 0;
    if (conn->announcement != QUIC_ANNOUNCEMENT_NONE && same_route) {
        conn->announcement = QUIC_ANNOUNCEMENT_NONE;
        quic_conn_set_keep_alive(conn, conn->keep_alive_ns);
    }
    if (conn->punch && same_route) {
        conn->punch->unanswered_count = 0;
        conn->punch->is_suspect = false;
        conn->punch->heard_ns = quic->now_ns;
    }
    quic_conn_plan_recheck(conn);
    schedule_answer(conn, same_route, count);
}

/* Returns the connection that this packet resets, or NULL if the packet is not a stateless reset. A
 * reset looks like a packet with an unknown connection ID, and ends with the connection's reset
 * token. */
static struct skein_quic_conn *
find_reset_conn(struct skein_quic *quic, const uint8_t *data, size_t count)
{
    const size_t token_bytes = NGTCP2_STATELESS_RESET_TOKENLEN;
    if (count <= token_bytes + NGTCP2_MIN_STATELESS_RESET_RANDLEN || (data[0] & 0x80))
        return NULL;
    return quic_ids_find(&quic->ids, QUIC_ID_RESET_TOKEN, data + count - token_bytes, token_bytes);
}

void
quic_receive(struct skein_quic *quic, const struct quic_route *route, const uint8_t *data,
             size_t count)
{
    ngtcp2_version_cid ids;
    int rc = count > 0 ? ngtcp2_pkt_decode_version_cid(&ids, data, count, QUIC_ID_BYTES) : -1;
    if (rc < 0 && rc != NGTCP2_ERR_VERSION_NEGOTIATION) {
        quic->stats.stray_packet_count++;
        return;
    }
    struct skein_quic_conn *conn = NULL;
    if (ids.dcidlen <= NGTCP2_MAX_CIDLEN)
        conn = quic_ids_find(&quic->ids, QUIC_ID_CONNECTION, ids.dcid, ids.dcidlen);
    if (!conn && (conn = find_reset_conn(quic, data, count)) && !conn->ng)
        return;
    if (conn) {
        quic_conn_receive(conn, route, data, count);
        return;
    }
    int shard = quic_id_shard(quic, ids.dcid, ids.dcidlen);
    if (shard >= 0 && (unsigned)shard != skein_shard_index())
        quic_shards_forward(quic, (unsigned)shard, route, data, count);
    else
        quic_greet(quic, route, &ids, data, count);
}

void
quic_receive_datagram(struct skein_quic *quic, const struct quic_route *route, uint8_t *data,
                      size_t count)
{
    quic->stats.received_packet_count++;
    if (data[0] != 0 || !quic_channel_receive(quic, route, data, count))
        quic_receive(quic, route, data, count);
}

static void
receive_message(struct skein_quic *quic, const struct skein_datagram *message)
{
    struct quic_route route = {.local = quic->local, .remote = message->addr};
    /* Tunnel addresses exist only inside this endpoint, so this source address is forged. */
    if (quic_is_tunnel(&route.remote)) {
        quic->stats.stray_packet_count++;
        return;
    }
    if (message->has_local)
        memcpy(route.local.ip, message->local.ip, sizeof(route.local.ip));
    size_t bytes = MIN(message->bytes, SLOT_BYTES);
    size_t step = message->segment_bytes ? message->segment_bytes : bytes;
    for (size_t at = 0; at < bytes; at += step)
        quic_receive_datagram(quic, &route, (uint8_t *)message->iov->iov_base + at,
                              MIN(step, bytes - at));
}

int
quic_receiver_main(void *arg)
{
    struct skein_quic *quic = arg;
    uint8_t *slots = mem_alloc(BATCH_COUNT * SLOT_BYTES);
    struct iovec iov[BATCH_COUNT];
    struct skein_datagram messages[BATCH_COUNT];
    for (size_t i = 0; i < BATCH_COUNT; i++) {
        iov[i] = (struct iovec){slots + i * SLOT_BYTES, SLOT_BYTES};
        messages[i] = (struct skein_datagram){.iov = &iov[i], .iov_count = 1};
    }
    for (int count = 0; !skein_cancelled();) {
        /* A batch that is not full has emptied the socket, so wait for more data before reading
         * again. */
        if (count == BATCH_COUNT)
            skein_yield();
        else if (skein_net_wait(quic->socket, SKEIN_READABLE, SKEIN_NEVER) < 0)
            count = -1;
        if (count >= 0)
            count = net_datagram_try_recv(quic->socket, messages, BATCH_COUNT);
        if (count < 0) {
            if (!quic_take_refusal(quic) && count != -EAGAIN)
                skein_sleep(skein_deadline_in(MS_NS)); /* the kernel is short of memory */
            count = 0;
            continue;
        }
        quic->stats.receive_call_count++;
        quic->now_ns = skein_now_ns();
        for (int i = 0; i < count; i++)
            receive_message(quic, &messages[i]);
    }
    mem_free(slots);
    return 0;
}
