/* SPDX-License-Identifier: Apache-2.0 */
/* What a report about a node changes: precedence, refutation and the suspicion timeout. */
#include "cluster/gossip/internal.h"

/* A suspicion that nobody confirms lasts this many times longer than a fully confirmed one. */
#define UNCONFIRMED_FACTOR 6u

static uint32_t
log2_of_size(const struct gossip *gossip)
{
    return 64 - (uint32_t)__builtin_clzll(gossip_live_count(gossip) | 1);
}

static uint64_t
least_suspicion_ns(const struct gossip *gossip)
{
    uint32_t intervals = log2_of_size(gossip);
    return gossip->options.probe_ns * (intervals < 5 ? 5 : intervals);
}

uint8_t
report_send_limit(const struct gossip *gossip)
{
    return (uint8_t)(4 + log2_of_size(gossip) * 3 / 2);
}

static void
spread(struct gossip *gossip, struct gossip_node *node)
{
    node->sends_left = report_send_limit(gossip);
    list_remove(&node->update_link);
    list_push_front(&gossip->updates, &node->update_link);
}

static uint64_t
digest_of(const struct gossip_node *node)
{
    uint64_t mixed =
        (wire_load(node->id.bytes, 8) ^ node->incarnation) * UINT64_C(0x9e3779b97f4a7c15);
    return gossip_is_live(node) ? mixed ^ mixed >> 29 : 0;
}

static void
drop_suspect(struct gossip *gossip, const struct gossip_node *node)
{
    size_t at = 0;
    while (gossip->suspects[at] != node)
        at++;
    gossip->suspects[at] = gossip->suspects[--gossip->suspect_count];
}

void
report_set(struct gossip *gossip, struct gossip_node *node, enum gossip_state state,
           uint64_t incarnation, uint64_t now_ns)
{
    if (node->state == GOSSIP_SUSPECT)
        drop_suspect(gossip, node);
    if (state == GOSSIP_SUSPECT) {
        mem_grow(&gossip->suspects, &gossip->suspect_capacity, gossip->suspect_count,
                 sizeof(struct gossip_node *));
        gossip->suspects[gossip->suspect_count++] = node;
    }
    gossip->stats.member_counts[node->state]--;
    gossip->stats.member_counts[state]++;
    gossip->digest ^= digest_of(node);
    node->state = state;
    node->incarnation = incarnation;
    node->since_ns = now_ns;
    node->accuser_count = 0;
    gossip->digest ^= digest_of(node);
    spread(gossip, node);
}

void
report_take_details(struct gossip_node *node, const struct skein_addr *addr, struct bytes meta)
{
    uint8_t *copy = meta.count ? memcpy(mem_alloc(meta.count), meta.data, meta.count) : NULL;
    mem_free(node->meta);
    node->meta = copy;
    node->meta_bytes = (uint16_t)meta.count;
    node->addr = *addr;
}

static bool
has_details(const struct gossip_node *node, const struct record *record)
{
    return node->addr.port == record->addr.port &&
           memcmp(node->addr.ip, record->addr.ip, sizeof node->addr.ip) == 0 &&
           node->meta_bytes == record->meta.count &&
           (!node->meta_bytes || memcmp(node->meta, record->meta.data, node->meta_bytes) == 0);
}

static void
notify(struct gossip *gossip, enum gossip_event event, const struct gossip_node *node)
{
    gossip->options.handler.on_event(gossip->options.handler.owner, event, node);
}

/* A record about this node that it did not write is an accusation, or an earlier process's. */
static void
refute(struct gossip *gossip, const struct record *record, uint64_t now_ns)
{
    struct gossip_node *self = gossip_self(gossip);
    if (self->state == GOSSIP_LEFT)
        return;
    if (record->incarnation < self->incarnation) {
        if (record->state != GOSSIP_ALIVE)
            spread(gossip, self); /* the accuser has missed the refutation */
        return;
    }
    if (record->state == GOSSIP_ALIVE && record->incarnation == self->incarnation &&
        has_details(self, record))
        return;
    if (record->state != GOSSIP_ALIVE) {
        gossip->stats.refuted_count++;
        probe_adjust_health(gossip, 1);
    } else if (gossip->options.handler.on_claimed) {
        gossip->options.handler.on_claimed(gossip->options.handler.owner, &record->addr);
    }
    report_set(gossip, self, GOSSIP_ALIVE, record->incarnation + 1, now_ns);
}

static void
apply_alive(struct gossip *gossip, struct gossip_node *node, const struct record *record,
            uint64_t now_ns)
{
    if (node && record->incarnation <= node->incarnation)
        return;
    if (!node && !(node = node_table_add(gossip, &record->id)))
        return;
    enum gossip_state before = node->state;
    bool changed = !has_details(node, record);
    if (changed)
        report_take_details(node, &record->addr, record->meta);
    report_set(gossip, node, GOSSIP_ALIVE, record->incarnation, now_ns);
    if (before != GOSSIP_ALIVE)
        notify(gossip, before == GOSSIP_SUSPECT ? GOSSIP_ON_CLEARED : GOSSIP_ON_JOINED, node);
    if (changed && before <= GOSSIP_SUSPECT)
        notify(gossip, GOSSIP_ON_UPDATED, node);
}

static void
apply_suspect(struct gossip *gossip, struct gossip_node *node, const struct record *record,
              uint64_t now_ns)
{
    bool is_news = node->state == GOSSIP_ALIVE;
    if (!gossip_is_live(node))
        return;
    if (is_news || record->incarnation > node->incarnation)
        report_set(gossip, node, GOSSIP_SUSPECT, record->incarnation, now_ns);
    for (uint32_t i = 0; i < node->accuser_count; i++)
        if (node->accusers[i] == record->accuser)
            return;
    if (node->accuser_count <= GOSSIP_CONFIRMATIONS) {
        node->accusers[node->accuser_count++] = record->accuser;
        spread(gossip, node);
    }
    if (is_news)
        notify(gossip, GOSSIP_ON_SUSPECTED, node);
}

static void
apply_gone(struct gossip *gossip, struct gossip_node *node, enum gossip_state state,
           uint64_t incarnation, uint64_t now_ns)
{
    if (node->state >= state)
        return;
    report_set(gossip, node, state, incarnation, now_ns);
    notify(gossip, state == GOSSIP_LEFT ? GOSSIP_ON_LEFT : GOSSIP_ON_FAILED, node);
}

/* The reporter may have been cut off from a healthy node, which must get the time to object. */
static bool
is_premature(const struct gossip *gossip, const struct gossip_node *node,
             const struct record *record, uint64_t now_ns)
{
    return record->state == GOSSIP_FAILED &&
           (node->state == GOSSIP_ALIVE ||
            now_ns - node->since_ns < least_suspicion_ns(gossip) / 2);
}

void
report_apply(struct gossip *gossip, const struct record *record, uint64_t now_ns)
{
    struct gossip_node *node = node_table_find(gossip, &record->id);
    if (node == gossip_self(gossip))
        refute(gossip, record, now_ns);
    else if (record->state == GOSSIP_ALIVE)
        apply_alive(gossip, node, record, now_ns);
    else if (!node || record->incarnation < node->incarnation)
        return;
    else if (record->state == GOSSIP_SUSPECT || is_premature(gossip, node, record, now_ns))
        apply_suspect(gossip, node, record, now_ns);
    else
        apply_gone(gossip, node, record->state, record->incarnation, now_ns);
}

/*
 * The timeout falls logarithmically with the number of independent accusers (Lifeguard, section
 * IV-B). A node that is slow itself hears no confirmations, and so waits the longest.
 */
static uint64_t
suspicion_ns(const struct gossip *gossip, const struct gossip_node *node)
{
    /* 1000 * (1 - log(confirmations + 1) / log(expected + 1)) */
    static const uint16_t remaining[GOSSIP_CONFIRMATIONS + 1][GOSSIP_CONFIRMATIONS + 1] = {
        {0}, {1000}, {1000, 369}, {1000, 500, 208}};
    uint64_t least_ns = least_suspicion_ns(gossip);
    /* This node and one other may be the only accusers; the first accuser confirms nothing. */
    uint64_t expected = gossip->stats.member_counts[GOSSIP_ALIVE];
    skein_assert(expected > 0 && node->accuser_count > 0); /* this node is alive */
    expected = expected > GOSSIP_CONFIRMATIONS ? GOSSIP_CONFIRMATIONS : expected - 1;
    uint32_t share = remaining[expected][node->accuser_count - 1];
    return least_ns + least_ns * (UNCONFIRMED_FACTOR - 1) / 1000 * share;
}

uint64_t
report_expire(struct gossip *gossip, uint64_t now_ns)
{
    uint64_t next_ns = UINT64_MAX;
    for (size_t i = gossip->suspect_count; i-- > 0;) {
        struct gossip_node *node = gossip->suspects[i];
        uint64_t end_ns = node->since_ns + suspicion_ns(gossip, node);
        if (end_ns <= now_ns)
            apply_gone(gossip, node, GOSSIP_FAILED, node->incarnation, now_ns);
        else if (end_ns < next_ns)
            next_ns = end_ns;
    }
    return next_ns;
}
