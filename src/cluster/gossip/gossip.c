/* SPDX-License-Identifier: Apache-2.0 */
/* Incoming packets, and the periodic work besides probing. */
#include "cluster/gossip/internal.h"

#define RUMORS_PER_INTERVAL 4u
#define RUMOR_FANOUT 3u
#define UPKEEP_INTERVALS 4u
#define MISMATCHES_MAX 8u
#define FAREWELLS 8u

struct gossip *
gossip_open(const struct gossip_options *options, uint64_t now_ns)
{
    struct gossip *gossip = mem_zalloc(sizeof *gossip);
    skein_assert(options->member_count_max > 0 && options->probe_ns > 0);
    gossip->options = *options;
    prng_init(&gossip->prng, options->seed);
    gossip->by_id = HASH_TABLE_OF(struct gossip_node, id_link, hash, 0);
    list_init(&gossip->updates);
    list_init(&gossip->broadcasts);
    gossip->sequence = (uint32_t)prng_next(&gossip->prng);
    gossip->probe.end_ns = now_ns + prng_below(&gossip->prng, options->probe_ns);
    report_set(gossip, node_table_add(gossip, &options->id), GOSSIP_ALIVE, options->incarnation,
               now_ns);
    return gossip;
}

void
gossip_close(struct gossip *gossip)
{
    if (!gossip)
        return;
    node_table_check(gossip);
    broadcast_deinit(gossip);
    for (size_t i = 0; i < gossip->count; i++) {
        mem_free(gossip->nodes[i]->meta);
        mem_free(gossip->nodes[i]);
    }
    mem_free(gossip->nodes);
    hash_table_deinit(&gossip->by_id);
    mem_free(gossip->suspects);
    mem_free(gossip);
}

const struct gossip_stats *
gossip_stats(const struct gossip *gossip)
{
    return &gossip->stats;
}

void
gossip_set_self(struct gossip *gossip, const struct skein_addr *addr, struct bytes meta)
{
    struct gossip_node *self = gossip_self(gossip);
    skein_assert(meta.count <= GOSSIP_META_BYTES_MAX);
    report_take_details(self, addr, meta);
    report_set(gossip, self, self->state, self->incarnation + 1, self->since_ns);
}

/* Nobody waits for an answer, so several nodes hear it at once and pass it on. */
void
gossip_leave(struct gossip *gossip, uint64_t now_ns)
{
    struct gossip_node *self = gossip_self(gossip);
    uint32_t told = 0;
    report_set(gossip, self, GOSSIP_LEFT, self->incarnation + 1, now_ns);
    for (size_t i = 1; i < gossip->count && told < FAREWELLS; i++) {
        const struct gossip_node *node = gossip->nodes[i];
        struct packet packet;
        if (!gossip_is_live(node))
            continue;
        packet_begin(gossip, &packet, PACKET_RUMOR, &node->id, 0);
        packet_add_news(gossip, &packet, now_ns);
        packet_send(gossip, &packet, &node->addr);
        told++;
    }
}

void
gossip_send_direct(struct gossip *gossip, const struct skein_public_key *to, struct bytes data)
{
    const struct gossip_node *node = node_table_find(gossip, to);
    struct packet packet;
    skein_assert(data.count <= GOSSIP_DIRECT_BYTES_MAX);
    if (!node)
        return;
    packet_begin(gossip, &packet, PACKET_DIRECT, to, 0);
    packet_put(&packet, data.data, data.count);
    packet_send(gossip, &packet, &node->addr);
}

static bool
take_records(struct gossip *gossip, struct wire_reader *in, uint64_t now_ns)
{
    struct record record;
    while (wire_left(in) > 0) {
        if (*in->at == GOSSIP_RECORD_BROADCAST) {
            if (!broadcast_step(gossip, in, now_ns))
                return false;
            continue;
        }
        if (!packet_get_record(in, &record))
            return false;
        report_apply(gossip, &record, now_ns);
    }
    return true;
}

static void
ask_for_exchange(struct gossip *gossip, const struct skein_addr *addr)
{
    gossip->divergence = (struct divergence){0};
    gossip->options.handler.on_diverged(gossip->options.handler.owner, addr);
}

/*
 * Seeds that have restarted without their peers' addresses probe at most each other, so their
 * digests match. The others still list them as alive, so discovery does not dial them either. Only
 * pings from unlisted nodes show them the cluster. A few such pings are normal while nodes join.
 */
static void
note_stranger(struct gossip *gossip, const struct skein_addr *from)
{
    if (++gossip->divergence.stranger_count >= MISMATCHES_MAX || gossip_live_count(gossip) == 1)
        ask_for_exchange(gossip, from);
}

static void
answer_ping(struct gossip *gossip, const struct skein_public_key *sender,
            const struct skein_addr *from, uint32_t sequence, uint64_t now_ns)
{
    const struct gossip_node *node = node_table_find(gossip, sender);
    struct packet packet;
    packet_begin(gossip, &packet, PACKET_ACK, sender, sequence);
    if (node && node->state != GOSSIP_ALIVE)
        (void)packet_put_record(&packet, node); /* so that it can refute */
    packet_add_news(gossip, &packet, now_ns);
    packet_send(gossip, &packet, from);
    if (!node)
        note_stranger(gossip, from);
}

/*
 * Rumors can miss a node. Exchanging the whole state on a timer would cost each node traffic in
 * proportion to the cluster's size, so it happens only if the digests keep differing.
 *
 * A run of mismatches is not the only sign, because nodes that have missed the same rumor agree
 * with each other and interrupt the run. A digest is an XOR over the members, so a missed rumor
 * also causes the same difference again and again, whatever other news arrives. Boyer and Moore's
 * majority vote finds that difference among the passing ones.
 */
static void
compare_digests(struct gossip *gossip, const struct skein_public_key *sender, uint64_t digest)
{
    const struct gossip_node *node = node_table_find(gossip, sender);
    struct divergence *seen = &gossip->divergence;
    const uint64_t difference = digest ^ gossip->digest;
    if (difference == 0) {
        seen->mismatch_count = 0;
        return;
    }
    seen->mismatch_count++;
    if (seen->lead_count == 0)
        seen->difference = difference;
    if (seen->difference == difference)
        seen->lead_count++;
    else
        seen->lead_count--;
    if (node && (seen->mismatch_count >= MISMATCHES_MAX || seen->lead_count >= MISMATCHES_MAX))
        ask_for_exchange(gossip, &node->addr);
}

static bool
take_packet(struct gossip *gossip, const struct skein_addr *from, struct wire_reader *in,
            uint64_t now_ns)
{
    struct skein_public_key sender, target;
    uint8_t type = wire_get_u8(in);
    const uint8_t *key = wire_get_raw(in, sizeof sender), *addressee = wire_get_raw(in, 8);
    uint32_t sequence = wire_get_u32(in);
    uint64_t digest = wire_get_u64(in);
    if (in->failed || type < PACKET_PING || type > PACKET_DIRECT)
        return false;
    /* This node may have inherited the address of a dead one, and must not answer for it. */
    if (memcmp(addressee, &gossip->options.id, 8) != 0)
        return true;
    memcpy(&sender, key, sizeof sender);
    if (type == PACKET_DIRECT) {
        gossip->options.handler.on_direct(gossip->options.handler.owner, &sender,
                                          bytes_borrow(in->at, wire_left(in)));
        return true;
    }
    if (type == PACKET_PING_FOR) {
        if (wire_left(in) != sizeof target)
            return false;
        memcpy(&target, in->at, sizeof target);
        probe_on_request(gossip, &sender, from, sequence, &target, now_ns);
        return true;
    }
    if (!take_records(gossip, in, now_ns))
        return false;
    if (type == PACKET_PING) {
        answer_ping(gossip, &sender, from, sequence, now_ns);
    } else if (type == PACKET_NACK) {
        probe_on_nack(gossip, sequence);
    } else if (type == PACKET_ACK) {
        probe_on_ack(gossip, sequence);
        compare_digests(gossip, &sender, digest);
    }
    return true;
}

void
gossip_step(struct gossip *gossip, const struct skein_addr *from, struct bytes packet,
            uint64_t now_ns)
{
    struct wire_reader in = wire_reader_of(packet.data, packet.count);
    gossip->stats.malformed_count += !take_packet(gossip, from, &in, now_ns);
}

static bool
has_news(const struct gossip *gossip)
{
    return gossip_live_count(gossip) > 1 &&
           (!list_is_empty(&gossip->updates) || gossip->broadcast_count > 0);
}

static void
spread_rumors(struct gossip *gossip, uint64_t now_ns)
{
    gossip->next_rumor_ns = now_ns + gossip->options.probe_ns / RUMORS_PER_INTERVAL;
    for (uint32_t i = 0; i < RUMOR_FANOUT && has_news(gossip); i++) {
        const struct gossip_node *node = node_table_pick(gossip, GOSSIP_ALIVE, NULL);
        struct packet packet;
        if (!node)
            return;
        packet_begin(gossip, &packet, PACKET_RUMOR, &node->id, 0);
        packet_add_news(gossip, &packet, now_ns);
        packet_send(gossip, &packet, &node->addr);
    }
}

/* A failed node may only be cut off. The whole cluster pings it about once per upkeep. */
static void
upkeep(struct gossip *gossip, uint64_t now_ns)
{
    uint64_t failed = gossip->stats.member_counts[GOSSIP_FAILED];
    gossip->next_upkeep_ns = now_ns + gossip->options.probe_ns * UPKEEP_INTERVALS;
    if (failed && prng_chance(&gossip->prng, failed, gossip_live_count(gossip)))
        probe_ping(gossip, node_table_pick(gossip, GOSSIP_FAILED, NULL), ++gossip->sequence,
                   now_ns);
    if (gossip_live_count(gossip) < gossip->count && now_ns > gossip->options.forget_ns)
        node_table_forget(gossip, now_ns - gossip->options.forget_ns);
}

uint64_t
gossip_tick(struct gossip *gossip, uint64_t now_ns)
{
    if (gossip_self(gossip)->state == GOSSIP_LEFT)
        return UINT64_MAX;
    if (now_ns >= gossip->next_upkeep_ns)
        upkeep(gossip, now_ns);
    uint64_t next_ns = probe_tick(gossip, now_ns), expiry_ns = report_expire(gossip, now_ns);
    if (expiry_ns < next_ns)
        next_ns = expiry_ns;
    if (has_news(gossip) && now_ns >= gossip->next_rumor_ns)
        spread_rumors(gossip, now_ns);
    return has_news(gossip) && gossip->next_rumor_ns < next_ns ? gossip->next_rumor_ns : next_ns;
}
