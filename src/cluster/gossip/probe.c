/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Failure detection. Each interval probes one node in up to three rounds: directly, and then
 * twice both directly and through helpers. With SWIM's single indirect round, 5 % packet loss would
 * make a cluster of 1,000 nodes suspect a healthy one every second.
 */
#include "cluster/gossip/internal.h"

#define ROUNDS 3u
#define HELPERS 3u

void
probe_adjust_health(struct gossip *gossip, int64_t change)
{
    int64_t score = (int64_t)gossip->stats.health_score + change;
    score = score < 0 ? 0 : score;
    gossip->stats.health_score = score > GOSSIP_HEALTH_MAX ? GOSSIP_HEALTH_MAX : (uint64_t)score;
}

void
probe_ping(struct gossip *gossip, const struct gossip_node *node, uint32_t sequence,
           uint64_t now_ns)
{
    struct packet packet;
    packet_begin(gossip, &packet, PACKET_PING, &node->id, sequence);
    /* The accused hears of it first, and refutes in its answer (Lifeguard's buddy system). */
    if (node->state != GOSSIP_ALIVE)
        (void)packet_put_record(&packet, node);
    if (gossip_is_live(node))
        packet_add_news(gossip, &packet, now_ns);
    packet_send(gossip, &packet, &node->addr);
}

static struct gossip_node *
next_target(struct gossip *gossip)
{
    for (size_t i = 1; i < gossip->count; i++) {
        gossip->probe_index = gossip->probe_index % (gossip->count - 1) + 1;
        if (gossip_is_live(gossip->nodes[gossip->probe_index]))
            return gossip->nodes[gossip->probe_index];
    }
    return NULL;
}

static void
begin(struct gossip *gossip, uint64_t now_ns)
{
    uint64_t interval_ns = gossip->options.probe_ns * (gossip->stats.health_score + 1);
    struct probe *probe = &gossip->probe;
    *probe = (struct probe){.target = next_target(gossip),
                            .sequence = ++gossip->sequence,
                            .round = 1,
                            .round_ns = interval_ns / ROUNDS,
                            .next_ns = now_ns + interval_ns / ROUNDS,
                            .end_ns = now_ns + interval_ns};
    if (probe->target)
        probe_ping(gossip, probe->target, probe->sequence, now_ns);
}

static void
ask_helpers(struct gossip *gossip, uint64_t now_ns)
{
    struct probe *probe = &gossip->probe;
    probe_ping(gossip, probe->target, probe->sequence, now_ns);
    for (uint32_t i = 0; i < HELPERS; i++) {
        const struct gossip_node *helper = node_table_pick(gossip, GOSSIP_ALIVE, probe->target);
        struct packet packet;
        if (!helper)
            return;
        packet_begin(gossip, &packet, PACKET_PING_FOR, &helper->id, probe->sequence);
        packet_put(&packet, &probe->target->id, sizeof probe->target->id);
        packet_send(gossip, &packet, &helper->addr);
        probe->asked_count++;
    }
}

static void
accuse(struct gossip *gossip, uint64_t now_ns)
{
    struct probe *probe = &gossip->probe;
    struct record record = {.state = GOSSIP_SUSPECT,
                            .id = probe->target->id,
                            .incarnation = probe->target->incarnation,
                            .accuser = (uint32_t)wire_load(gossip->options.id.bytes, 4)};
    /* If most helpers are silent too, the fault is more likely this node's. */
    if (2 * probe->nack_count < probe->asked_count)
        probe_adjust_health(gossip, 1);
    probe->target = NULL;
    report_apply(gossip, &record, now_ns);
}

static void
answer_asker(struct gossip *gossip, const struct relay *relay, enum packet_type type)
{
    struct packet packet;
    packet_begin(gossip, &packet, type, &relay->asker, relay->asker_sequence);
    packet_send(gossip, &packet, &relay->asker_addr);
}

static uint64_t
tick_relays(struct gossip *gossip, uint64_t now_ns)
{
    uint64_t next_ns = UINT64_MAX;
    for (uint32_t i = 0; i < GOSSIP_RELAYS_MAX; i++) {
        struct relay *relay = &gossip->relays[i];
        if (!relay->nack_ns)
            continue;
        if (relay->nack_ns <= now_ns) {
            relay->nack_ns = 0;
            answer_asker(gossip, relay, PACKET_NACK);
        } else if (relay->nack_ns < next_ns) {
            next_ns = relay->nack_ns;
        }
    }
    return next_ns;
}

uint64_t
probe_tick(struct gossip *gossip, uint64_t now_ns)
{
    struct probe *probe = &gossip->probe;
    if (probe->target && now_ns >= probe->next_ns) {
        /* Each round gets its full time, even if this node was paused through the interval. */
        probe->next_ns = now_ns + probe->round_ns;
        if (probe->round++ < ROUNDS)
            ask_helpers(gossip, now_ns);
        else
            accuse(gossip, now_ns);
    }
    if (!probe->target && now_ns >= probe->end_ns)
        begin(gossip, now_ns);
    uint64_t next_ns = probe->target ? probe->next_ns : probe->end_ns;
    uint64_t relay_ns = tick_relays(gossip, now_ns);
    return relay_ns < next_ns ? relay_ns : next_ns;
}

void
probe_on_ack(struct gossip *gossip, uint32_t sequence)
{
    if (gossip->probe.target && gossip->probe.sequence == sequence) {
        gossip->probe.target = NULL;
        probe_adjust_health(gossip, -1);
        return;
    }
    for (uint32_t i = 0; i < GOSSIP_RELAYS_MAX; i++) {
        if (gossip->relays[i].open && gossip->relays[i].sequence == sequence) {
            answer_asker(gossip, &gossip->relays[i], PACKET_ACK);
            gossip->relays[i] = (struct relay){0};
        }
    }
}

void
probe_on_nack(struct gossip *gossip, uint32_t sequence)
{
    gossip->probe.nack_count += gossip->probe.sequence == sequence;
}

void
probe_on_request(struct gossip *gossip, const struct skein_public_key *asker,
                 const struct skein_addr *asker_addr, uint32_t sequence,
                 const struct skein_public_key *target, uint64_t now_ns)
{
    const struct gossip_node *node = node_table_find(gossip, target);
    struct relay *relay = &gossip->relays[gossip->relay_next++ % GOSSIP_RELAYS_MAX];
    /* The nack must arrive within the asker's round. */
    *relay = (struct relay){.nack_ns = now_ns + gossip->options.probe_ns / ROUNDS * 3 / 4,
                            .sequence = ++gossip->sequence,
                            .asker_sequence = sequence,
                            .asker_addr = *asker_addr,
                            .asker = *asker,
                            .open = true};
    if (node)
        probe_ping(gossip, node, relay->sequence, now_ns);
}
