/* SPDX-License-Identifier: Apache-2.0 */
/* What a report about a member changes: precedence, refutation and the suspicion timeout. */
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
spread(struct gossip *gossip, struct gossip_member *member)
{
    member->sends_left = report_send_limit(gossip);
    list_remove(&member->update_link);
    list_push_front(&gossip->updates, &member->update_link);
}

static uint64_t
digest_of(const struct gossip_member *member)
{
    uint64_t mixed =
        (wire_load(member->id.bytes, 8) ^ member->incarnation) * UINT64_C(0x9e3779b97f4a7c15);
    return gossip_is_live(member) ? mixed ^ mixed >> 29 : 0;
}

static void
drop_suspect(struct gossip *gossip, const struct gossip_member *member)
{
    size_t at = 0;
    while (gossip->suspects[at] != member)
        at++;
    gossip->suspects[at] = gossip->suspects[--gossip->suspect_count];
}

void
report_set(struct gossip *gossip, struct gossip_member *member, enum gossip_state state,
           uint64_t incarnation, uint64_t now_ns)
{
    if (member->state == GOSSIP_SUSPECT)
        drop_suspect(gossip, member);
    if (state == GOSSIP_SUSPECT) {
        mem_grow(&gossip->suspects, &gossip->suspect_capacity, gossip->suspect_count,
                 sizeof(struct gossip_member *));
        gossip->suspects[gossip->suspect_count++] = member;
    }
    gossip->stats.member_counts[member->state]--;
    gossip->stats.member_counts[state]++;
    gossip->digest ^= digest_of(member);
    member->state = state;
    member->incarnation = incarnation;
    member->since_ns = now_ns;
    member->accuser_count = 0;
    gossip->digest ^= digest_of(member);
    spread(gossip, member);
}

void
report_take_details(struct gossip_member *member, const struct skein_addr *addr, struct bytes meta)
{
    uint8_t *copy = meta.count ? memcpy(mem_alloc(meta.count), meta.data, meta.count) : NULL;
    mem_free(member->meta);
    member->meta = copy;
    member->meta_bytes = (uint16_t)meta.count;
    member->addr = *addr;
}

static bool
has_details(const struct gossip_member *member, const struct record *record)
{
    return member->addr.port == record->addr.port &&
           memcmp(member->addr.ip, record->addr.ip, sizeof member->addr.ip) == 0 &&
           member->meta_bytes == record->meta.count &&
           (!member->meta_bytes ||
            memcmp(member->meta, record->meta.data, member->meta_bytes) == 0);
}

static void
notify(struct gossip *gossip, enum gossip_event event, const struct gossip_member *member)
{
    gossip->options.handler.on_event(gossip->options.handler.owner, event, member);
}

/* A record about this node that it did not write is an accusation, or an earlier process's. */
static void
refute(struct gossip *gossip, const struct record *record, uint64_t now_ns)
{
    struct gossip_member *self = gossip_self(gossip);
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
    }
    report_set(gossip, self, GOSSIP_ALIVE, record->incarnation + 1, now_ns);
}

static void
apply_alive(struct gossip *gossip, struct gossip_member *member, const struct record *record,
            uint64_t now_ns)
{
    if (member && record->incarnation <= member->incarnation)
        return;
    if (!member && !(member = member_table_add(gossip, &record->id)))
        return;
    enum gossip_state before = member->state;
    bool changed = !has_details(member, record);
    if (changed)
        report_take_details(member, &record->addr, record->meta);
    report_set(gossip, member, GOSSIP_ALIVE, record->incarnation, now_ns);
    if (before != GOSSIP_ALIVE)
        notify(gossip, before == GOSSIP_SUSPECT ? GOSSIP_ON_CLEARED : GOSSIP_ON_JOINED, member);
    if (changed && before <= GOSSIP_SUSPECT)
        notify(gossip, GOSSIP_ON_UPDATED, member);
}

static void
apply_suspect(struct gossip *gossip, struct gossip_member *member, const struct record *record,
              uint64_t now_ns)
{
    bool is_news = member->state == GOSSIP_ALIVE;
    if (!gossip_is_live(member))
        return;
    if (is_news || record->incarnation > member->incarnation)
        report_set(gossip, member, GOSSIP_SUSPECT, record->incarnation, now_ns);
    for (uint32_t i = 0; i < member->accuser_count; i++)
        if (member->accusers[i] == record->accuser)
            return;
    if (member->accuser_count <= GOSSIP_CONFIRMATIONS) {
        member->accusers[member->accuser_count++] = record->accuser;
        spread(gossip, member);
    }
    if (is_news)
        notify(gossip, GOSSIP_ON_SUSPECTED, member);
}

static void
apply_gone(struct gossip *gossip, struct gossip_member *member, enum gossip_state state,
           uint64_t incarnation, uint64_t now_ns)
{
    if (member->state >= state)
        return;
    report_set(gossip, member, state, incarnation, now_ns);
    notify(gossip, state == GOSSIP_LEFT ? GOSSIP_ON_LEFT : GOSSIP_ON_FAILED, member);
}

/* The reporter may have been cut off from a healthy member, which must get the time to object. */
static bool
is_premature(const struct gossip *gossip, const struct gossip_member *member,
             const struct record *record, uint64_t now_ns)
{
    return record->state == GOSSIP_FAILED &&
           (member->state == GOSSIP_ALIVE ||
            now_ns - member->since_ns < least_suspicion_ns(gossip) / 2);
}

void
report_apply(struct gossip *gossip, const struct record *record, uint64_t now_ns)
{
    struct gossip_member *member = member_table_find(gossip, &record->id);
    if (member == gossip_self(gossip))
        refute(gossip, record, now_ns);
    else if (record->state == GOSSIP_ALIVE)
        apply_alive(gossip, member, record, now_ns);
    else if (!member || record->incarnation < member->incarnation)
        return;
    else if (record->state == GOSSIP_SUSPECT || is_premature(gossip, member, record, now_ns))
        apply_suspect(gossip, member, record, now_ns);
    else
        apply_gone(gossip, member, record->state, record->incarnation, now_ns);
}

/*
 * The timeout falls logarithmically with the number of independent accusers (Lifeguard, section
 * IV-B). A node that is slow itself hears no confirmations, and so waits the longest.
 */
static uint64_t
suspicion_ns(const struct gossip *gossip, const struct gossip_member *member)
{
    /* 1000 * (1 - log(confirmations + 1) / log(expected + 1)) */
    static const uint16_t remaining[GOSSIP_CONFIRMATIONS + 1][GOSSIP_CONFIRMATIONS + 1] = {
        {0}, {1000}, {1000, 369}, {1000, 500, 208}};
    uint64_t least_ns = least_suspicion_ns(gossip);
    /* This node and one other may be the only accusers; the first accuser confirms nothing. */
    uint64_t expected = gossip->stats.member_counts[GOSSIP_ALIVE];
    skein_assert(expected > 0 && member->accuser_count > 0); /* this node is alive */
    expected = expected > GOSSIP_CONFIRMATIONS ? GOSSIP_CONFIRMATIONS : expected - 1;
    uint32_t share = remaining[expected][member->accuser_count - 1];
    return least_ns + least_ns * (UNCONFIRMED_FACTOR - 1) / 1000 * share;
}

uint64_t
report_expire(struct gossip *gossip, uint64_t now_ns)
{
    uint64_t next_ns = UINT64_MAX;
    for (size_t i = gossip->suspect_count; i-- > 0;) {
        struct gossip_member *member = gossip->suspects[i];
        uint64_t end_ns = member->since_ns + suspicion_ns(gossip, member);
        if (end_ns <= now_ns)
            apply_gone(gossip, member, GOSSIP_FAILED, member->incarnation, now_ns);
        else if (end_ns < next_ns)
            next_ns = end_ns;
    }
    return next_ns;
}
