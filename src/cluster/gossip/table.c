/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes, by id and in a random order. */
#include "cluster/gossip/internal.h"

/* Ids are public keys of admitted nodes, so their first bytes are a good hash. */
static uint64_t
hash_of(const struct skein_public_key *id)
{
    return wire_load(id->bytes, 8);
}

struct gossip_node *
node_table_find(const struct gossip *gossip, const struct skein_public_key *id)
{
    struct gossip_node *node = NULL;
    while ((node = hash_table_find(&gossip->by_id, hash_of(id), node)))
        if (memcmp(&node->id, id, sizeof *id) == 0)
            break;
    return node;
}

struct gossip_node *
node_table_add(struct gossip *gossip, const struct skein_public_key *id)
{
    /* Dead nodes must not keep a live one out. */
    if (gossip->count >= gossip->options.member_count_max &&
        gossip_live_count(gossip) < gossip->count)
        node_table_forget(gossip, UINT64_MAX);
    if (gossip->count >= gossip->options.member_count_max) {
        gossip->stats.overflow_count++;
        return NULL;
    }
    struct gossip_node *node = mem_zalloc(sizeof *node);
    node->id = *id;
    node->state = GOSSIP_FAILED;
    gossip->stats.member_counts[GOSSIP_FAILED]++;

    /* A random place gives every node its own order of probing (SWIM, section 4.3). */
    size_t at = gossip->count ? 1 + prng_below(&gossip->prng, gossip->count) : 0;
    mem_grow(&gossip->nodes, &gossip->capacity, gossip->count, sizeof(struct gossip_node *));
    gossip->nodes[gossip->count] = node;
    gossip->nodes[gossip->count++] = gossip->nodes[at];
    gossip->nodes[at] = node;
    node->hash = hash_of(id);
    hash_table_add(&gossip->by_id, node);
    return node;
}

void
node_table_forget(struct gossip *gossip, uint64_t before_ns)
{
    size_t kept = 1;
    for (size_t i = 1; i < gossip->count; i++) {
        struct gossip_node *node = gossip->nodes[i];
        if (gossip_is_live(node) || node->since_ns >= before_ns) {
            gossip->nodes[kept++] = node;
            continue;
        }
        if (gossip->probe.target == node)
            gossip->probe.target = NULL;
        gossip->stats.member_counts[node->state]--;
        list_remove(&node->update_link);
        hash_table_remove(&gossip->by_id, node);
        mem_free(node->meta);
        mem_free(node);
    }
    if (kept == gossip->count)
        return;
    gossip->count = kept;
    node_table_check(gossip);
}

void
node_table_check(const struct gossip *gossip)
{
    uint64_t counts[GOSSIP_STATE_COUNT] = {0};
    for (size_t i = 0; i < gossip->count; i++)
        counts[gossip->nodes[i]->state]++;
    skein_assert(gossip->by_id.count == gossip->count);
    skein_assert(memcmp(counts, gossip->stats.member_counts, sizeof counts) == 0);
    skein_assert(gossip->suspect_count == counts[GOSSIP_SUSPECT]);
    list_for_each (link, &gossip->updates) {
        const struct gossip_node *node = LIST_ENTRY(link, struct gossip_node, update_link);
        skein_assert(node->sends_left > 0 && node_table_find(gossip, &node->id) == node);
    }
}

struct gossip_node *
node_table_pick(struct gossip *gossip, enum gossip_state state, const struct gossip_node *except)
{
    size_t others = gossip->count - 1;
    size_t start = others ? prng_below(&gossip->prng, others) : 0;
    for (size_t i = 0; i < others; i++) {
        struct gossip_node *node = gossip->nodes[1 + (start + i) % others];
        if (node->state == state && node != except)
            return node;
    }
    return NULL;
}

uint32_t
gossip_count(const struct gossip *gossip)
{
    return (uint32_t)gossip->count;
}

const struct gossip_node *
gossip_at(const struct gossip *gossip, uint32_t index)
{
    skein_assert(index < gossip->count);
    return gossip->nodes[index];
}

const struct gossip_node *
gossip_find(const struct gossip *gossip, const struct skein_public_key *id)
{
    return node_table_find(gossip, id);
}
