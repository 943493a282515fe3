/* SPDX-License-Identifier: Apache-2.0 */
/* Packets, records and the whole state as bytes (docs/design/formats.md). */
#include "cluster/gossip/internal.h"
#include "skein/error.h"

void
packet_put(struct packet *packet, const void *data, size_t count)
{
    skein_assert(count <= sizeof packet->data - packet->count);
    if (count)
        memcpy(packet->data + packet->count, data, count);
    packet->count += count;
}

void
packet_put_uint(struct packet *packet, uint64_t value, size_t bytes)
{
    packet_put(packet, &value, bytes);
}

void
packet_begin(const struct gossip *gossip, struct packet *packet, enum packet_type type,
             const struct skein_public_key *to, uint32_t sequence)
{
    packet->count = 0;
    packet_put_uint(packet, type, 1);
    packet_put(packet, &gossip->options.id, sizeof *to);
    packet_put(packet, to, 8);
    packet_put_uint(packet, sequence, 4);
    packet_put_uint(packet, gossip->digest, 8);
}

static bool
put_record_as(struct packet *packet, const struct gossip_node *node, enum gossip_state state)
{
    size_t extra = state == GOSSIP_ALIVE ? 20u + node->meta_bytes : 4;
    if (packet->count + 41 + extra > sizeof packet->data)
        return false;
    packet_put_uint(packet, state, 1);
    packet_put(packet, &node->id, sizeof node->id);
    packet_put_uint(packet, node->incarnation, 8);
    if (state == GOSSIP_ALIVE) {
        packet_put(packet, node->addr.ip, sizeof node->addr.ip);
        packet_put_uint(packet, node->addr.port, 2);
        packet_put_uint(packet, node->meta_bytes, 2);
        packet_put(packet, node->meta, node->meta_bytes);
    } else if (state == GOSSIP_SUSPECT) {
        packet_put_uint(packet, node->accusers[node->accuser_count - 1], 4);
    }
    return true;
}

bool
packet_put_record(struct packet *packet, const struct gossip_node *node)
{
    return put_record_as(packet, node, node->state);
}

bool
packet_get_record(struct wire_reader *in, struct record *out_record)
{
    uint8_t state = wire_get_u8(in);
    const uint8_t *id = wire_get_raw(in, sizeof out_record->id);
    *out_record = (struct record){.state = state, .incarnation = wire_get_u64(in)};
    /* The bound leaves room for any number of refutations. */
    if (in->failed || state >= GOSSIP_STATE_COUNT || out_record->incarnation >> 63)
        return false;
    memcpy(&out_record->id, id, sizeof out_record->id);
    if (state == GOSSIP_SUSPECT)
        out_record->accuser = wire_get_u32(in);
    if (state != GOSSIP_ALIVE)
        return !in->failed;
    const uint8_t *ip = wire_get_raw(in, sizeof out_record->addr.ip);
    out_record->addr.port = wire_get_u16(in);
    uint16_t meta_bytes = wire_get_u16(in);
    out_record->meta = bytes_borrow(wire_get_raw(in, meta_bytes), meta_bytes);
    if (in->failed || meta_bytes > GOSSIP_META_BYTES_MAX)
        return false;
    memcpy(out_record->addr.ip, ip, sizeof out_record->addr.ip);
    return true;
}

/* New records are at the front, and those that were sent go to the back. They leave space for one
 * broadcast, which would otherwise expire unsent while members keep changing. The longest record
 * and the longest broadcast fit into a packet together. */
void
packet_add_news(struct gossip *gossip, struct packet *packet, uint64_t now_ns)
{
    const size_t count_max = sizeof packet->data - broadcast_next_bytes(gossip);
    struct skein_list sent, *link;
    list_init(&sent);
    while (!list_is_empty(&gossip->updates)) {
        struct gossip_node *node =
            LIST_ENTRY(gossip->updates.next, struct gossip_node, update_link);
        const size_t count = packet->count;
        if (!packet_put_record(packet, node) || packet->count > count_max) {
            packet->count = count;
            break;
        }
        list_remove(&node->update_link);
        if (--node->sends_left > 0)
            list_push_back(&sent, &node->update_link);
    }
    while ((link = list_pop_front(&sent)))
        list_push_back(&gossip->updates, link);
    broadcast_fill(gossip, packet, now_ns);
}

void
packet_send(struct gossip *gossip, const struct packet *packet, const struct skein_addr *to)
{
    gossip->stats.sent_count++;
    gossip->stats.sent_bytes += packet->count;
    gossip->options.handler.send(gossip->options.handler.owner, to,
                                 bytes_borrow(packet->data, packet->count));
}

/* A suspect is listed as alive, so that the peer learns its address and forms its own opinion. */
void
gossip_state_encode(const struct gossip *gossip, struct wire_writer *out)
{
    for (size_t i = 0; i < gossip->count; i++) {
        const struct gossip_node *node = gossip->nodes[i];
        struct packet record;
        record.count = 0;
        (void)put_record_as(&record, node, gossip_is_live(node) ? GOSSIP_ALIVE : node->state);
        wire_put_raw(out, record.data, record.count);
    }
}

int
gossip_state_merge(struct gossip *gossip, struct bytes state, uint64_t now_ns)
{
    struct wire_reader in = wire_reader_of(state.data, state.count);
    struct record record;
    bool was_alone = gossip->count == 1;
    while (wire_left(&in) > 0) {
        if (!packet_get_record(&in, &record)) {
            gossip->stats.malformed_count++;
            return -SKEIN_EPROTO;
        }
        report_apply(gossip, &record, now_ns);
    }
    /* What a newcomer has just learned is news to nobody else. */
    for (size_t i = 1; was_alone && i < gossip->count; i++)
        list_remove(&gossip->nodes[i]->update_link);
    return 0;
}
