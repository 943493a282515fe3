/* SPDX-License-Identifier: Apache-2.0 */
/* The members, by id and in a random order. */
#include "cluster/gossip/internal.h"

/* Ids are public keys of admitted nodes, so their first bytes are a good hash. */
static struct gossip_member **
slot_of(const struct gossip *gossip, const struct skein_public_key *id)
{
    size_t mask = gossip->table_size - 1, at = wire_load(id->bytes, 8) & mask;
    while (gossip->table[at] && memcmp(&gossip->table[at]->id, id, sizeof *id) != 0)
        at = (at + 1) & mask;
    return &gossip->table[at];
}

static void
rebuild(struct gossip *gossip)
{
    mem_free(gossip->table);
    for (gossip->table_size = 16; gossip->table_size < 3 * gossip->count;)
        gossip->table_size *= 2;
    gossip->table = mem_zalloc(gossip->table_size * sizeof(struct gossip_member *));
    for (size_t i = 0; i < gossip->count; i++)
        *slot_of(gossip, &gossip->members[i]->id) = gossip->members[i];
}

struct gossip_member *
member_table_find(const struct gossip *gossip, const struct skein_public_key *id)
{
    return *slot_of(gossip, id);
}

struct gossip_member *
member_table_add(struct gossip *gossip, const struct skein_public_key *id)
{
    /* Dead members must not keep a live one out. */
    if (gossip->count >= gossip->options.member_count_max &&
        gossip_live_count(gossip) < gossip->count)
        member_table_forget(gossip, UINT64_MAX);
    if (gossip->count >= gossip->options.member_count_max) {
        gossip->stats.overflow_count++;
        return NULL;
    }
    struct gossip_member *member = mem_zalloc(sizeof *member);
    member->id = *id;
    member->state = GOSSIP_FAILED;
    gossip->stats.member_counts[GOSSIP_FAILED]++;

    /* A random place gives every node its own order of probing (SWIM, section 4.3). */
    size_t at = gossip->count ? 1 + prng_below(&gossip->prng, gossip->count) : 0;
    mem_grow(&gossip->members, &gossip->capacity, gossip->count, sizeof(struct gossip_member *));
    gossip->members[gossip->count] = member;
    gossip->members[gossip->count++] = gossip->members[at];
    gossip->members[at] = member;
    if (2 * gossip->count > gossip->table_size)
        rebuild(gossip);
    else
        *slot_of(gossip, id) = member;
    return member;
}

void
member_table_forget(struct gossip *gossip, uint64_t before_ns)
{
    size_t kept = 1;
    for (size_t i = 1; i < gossip->count; i++) {
        struct gossip_member *member = gossip->members[i];
        if (gossip_is_live(member) || member->since_ns >= before_ns) {
            gossip->members[kept++] = member;
            continue;
        }
        if (gossip->probe.target == member)
            gossip->probe.target = NULL;
        gossip->stats.member_counts[member->state]--;
        list_remove(&member->update_link);
        mem_free(member->meta);
        mem_free(member);
    }
    if (kept == gossip->count)
        return;
    gossip->count = kept;
    rebuild(gossip);
    member_table_check(gossip);
}

void
member_table_check(const struct gossip *gossip)
{
    uint64_t counts[GOSSIP_STATE_COUNT] = {0};
    size_t indexed_count = 0;
    for (size_t i = 0; i < gossip->table_size; i++)
        indexed_count += gossip->table[i] != NULL;
    for (size_t i = 0; i < gossip->count; i++)
        counts[gossip->members[i]->state]++;
    skein_assert(indexed_count == gossip->count && 2 * indexed_count <= gossip->table_size);
    skein_assert(memcmp(counts, gossip->stats.member_counts, sizeof counts) == 0);
    skein_assert(gossip->suspect_count == counts[GOSSIP_SUSPECT]);
    list_for_each (link, &gossip->updates) {
        const struct gossip_member *member = LIST_ENTRY(link, struct gossip_member, update_link);
        skein_assert(member->sends_left > 0 && member_table_find(gossip, &member->id) == member);
    }
}

struct gossip_member *
member_table_pick(struct gossip *gossip, enum gossip_state state,
                  const struct gossip_member *except)
{
    size_t others = gossip->count - 1;
    size_t start = others ? prng_below(&gossip->prng, others) : 0;
    for (size_t i = 0; i < others; i++) {
        struct gossip_member *member = gossip->members[1 + (start + i) % others];
        if (member->state == state && member != except)
            return member;
    }
    return NULL;
}

uint32_t
gossip_count(const struct gossip *gossip)
{
    return (uint32_t)gossip->count;
}

const struct gossip_member *
gossip_at(const struct gossip *gossip, uint32_t index)
{
    skein_assert(index < gossip->count);
    return gossip->members[index];
}

const struct gossip_member *
gossip_find(const struct gossip *gossip, const struct skein_public_key *id)
{
    return member_table_find(gossip, id);
}
