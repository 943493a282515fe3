/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relayed packets that travel beside the connection between a relay and its client, as in TURN's
 * channels (RFC 8656, section 12). They are encrypted and acknowledged from end to end already.
 * Inside that connection they would be so once more on each leg, and wait for two more congestion
 * windows.
 *
 *     0 | the channel's ID (12) | the other end's key, XOR the channel's mask (32) | packet
 *
 * Only a machine on the path sees the ID. It could send packets in the client's name, which fail
 * their decryption at the other end, and it could as well drop the client's own.
 */
#include "net/quic/internal.h"

#define QUEUE_BYTES_MAX ((size_t)4 << 20)

_Static_assert(QUIC_CHANNEL_HEADER_BYTES + RELAY_BODY_BYTES_MAX <= QUIC_PACKET_BYTES_RELAY,
               "a channel needs no larger packets than its connection");

static void
mask_key(const struct quic_channel *channel, const uint8_t *key, uint8_t *out)
{
    for (size_t i = 0; i < SKEIN_PUBLIC_KEY_BYTES; i++)
        out[i] = key[i] ^ channel->secret.mask[i];
}

void
quic_channel_open(struct skein_quic_conn *conn, struct quic_channel *channel)
{
    if (!conn->ng)
        return;
    conn->channel = channel;
    quic_ids_add(conn, QUIC_ID_CHANNEL, channel->secret.id, QUIC_ID_BYTES);
}

void
quic_channel_put_header(const struct quic_channel *channel, const uint8_t *key, uint8_t *out)
{
    out[0] = 0;
    memcpy(out + 1, channel->secret.id, QUIC_ID_BYTES);
    mask_key(channel, key, out + 1 + QUIC_ID_BYTES);
}

int
quic_channel_forward(struct skein_quic_conn *conn, const uint8_t *key, const uint8_t *data,
                     size_t count)
{
    struct skein_quic *quic = conn->quic;
    struct quic_packet *packet = NULL;
    if (quic->forwarded.bytes < QUEUE_BYTES_MAX && !conn->route.relayed)
        packet = quic_packet_new(&conn->route, NULL, QUIC_CHANNEL_HEADER_BYTES + count);
    if (!packet) {
        quic->stats.dropped_datagram_count++;
        return -SKEIN_EAGAIN;
    }
    quic_channel_put_header(conn->channel, key, packet->data);
    memcpy(packet->data + QUIC_CHANNEL_HEADER_BYTES, data, count);
    quic_queue_push(&quic->forwarded, packet);
    skein_wake_one(&quic->sender_idle);
    return 0;
}

bool
quic_channel_receive(struct skein_quic *quic, const struct quic_route *route, uint8_t *data,
                     size_t count)
{
    /* Addresses come only through the connection, which authenticates them. */
    if (count <= QUIC_CHANNEL_HEADER_BYTES + RELAY_INSIDE_BYTES ||
        count > QUIC_CHANNEL_HEADER_BYTES + RELAY_BODY_BYTES_MAX)
        return false;
    struct skein_quic_conn *conn =
        quic_ids_find(&quic->ids, QUIC_ID_CHANNEL, data + 1, QUIC_ID_BYTES);
    if (!conn || !conn->channel)
        return false;
    /* After a NAT's new mapping, the client's next call moves the connection. */
    if (!quic_addr_equal(&route->remote, &conn->route.remote)) {
        quic->stats.stray_packet_count++;
        return true;
    }
    uint8_t *message = data + QUIC_CHANNEL_HEADER_BYTES - RELAY_HEADER_BYTES;
    message[0] = RELAY_PACKET;
    mask_key(conn->channel, message + 1, message + 1);
    conn->channel->on_message(conn->channel, message, count - (size_t)(message - data));
    return true;
}
