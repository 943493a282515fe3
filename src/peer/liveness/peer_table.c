/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The failure detector's part of the table of nodes. These invariants let every shard use it
 * without a lock:
 *
 * - Other shards touch only an entry's atomic fields, and post all other work to the table's shard.
 * - Only a peer's ping fiber declares it silent. Any shard may clear that state.
 */
#include "peer/table/entry.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/units.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "skein/call.h"
#include "skein/group.h"
#include "skein/shard.h"

bool
peer_entry_ask(struct peer_entry *peer)
{
    if (atomic_load(&peer->is_asked) || atomic_exchange(&peer->is_asked, true))
        return false;
    atomic_fetch_add(&peer->table->ping_count, 1);
    return true;
}

/* ---- requests, which the table's shard carries out ---- */

struct errand {
    struct peer_table *table;
    uint32_t node;
    bool is_connected;           /* false if the request is only for a ping */
    struct skein_addr addr;      /* port 0: unknown */
    struct skein_public_key key; /* all zero if the peer has proved no key */
};

static struct peer_entry *
meet(struct peer_table *table, uint32_t node)
{
    skein_assert(node != table->node);
    peer_table_lock(table);
    struct peer_entry *peer = peer_table_add(table, node);
    peer_table_unlock(table);
    atomic_store(&peer->is_met, true);
    return peer;
}

/* Closes the ping connections in both directions, so that both nodes must dial again. */
static void
close_connections(struct peer_entry *peer)
{
    peer->must_redial = true;
    atomic_store(&peer->has_proved_key, false);
    echo_drop(peer->table->echo, peer->node);
}

bool
peer_entry_is_revoked(const struct peer_entry *peer)
{
    skein_assert(skein_shard_index() == peer->table->shard);
    return atomic_load(&peer->has_key) &&
           !peer_table_has_key(peer->table, PEER_MEMBERS, peer->node, &peer->key) &&
           !peer_table_has_key(peer->table, PEER_CLUSTER, peer->node, &peer->key);
}

void
peer_table_review_keys(struct peer_table *table)
{
    for (struct peer_entry *peer = peer_table_first(table); peer; peer = peer_entry_next(peer)) {
        bool has_connection = atomic_load(&peer->has_proved_key) || atomic_load(&peer->handle) >= 0;
        if (!has_connection || !peer_entry_is_revoked(peer))
            continue;
        close_connections(peer);
        skein_wake_all(&peer->wake);
    }
}

/* Records the peer's key. While a cluster migrates to keys, two nodes also have plaintext
 * connections, which report no key and must not erase the known key. */
static void
take_key(struct peer_entry *peer, const struct skein_public_key *key)
{
    if (!replica_key_is_set(key) || !peer->table->secure || skein_public_key_equal(&peer->key, key))
        return;
    peer->key = *key;
    atomic_store(&peer->has_key, true);
    close_connections(peer);
}

static void
note_connection(struct peer_entry *peer, const struct errand *errand)
{
    const struct skein_addr *addr = &errand->addr;
    bool was_silent = atomic_exchange(&peer->silent_since_ns, 0) != 0;
    atomic_store(&peer->answered_ns, skein_now_ns());
    take_key(peer, &errand->key);
    peer->must_redial |= was_silent || !atomic_load(&peer->is_connected);
    if (addr->port != 0) {
        peer->must_redial |=
            peer->addr.port != addr->port || memcmp(peer->addr.ip, addr->ip, sizeof addr->ip) != 0;
        peer->addr = *addr;
    }
    /* Request a ping. If the peer has restarted, the ping reveals that the old connection is
     * closed. */
    (void)peer_entry_ask(peer);
}

static void
carry_out(const struct errand *errand)
{
    struct peer_table *table = errand->table;
    struct peer_entry *peer = peer_table_find(table, errand->node);
    skein_assert(skein_shard_index() == table->shard);
    if (table->is_closed)
        return;
    if (!peer)
        peer = meet(table, errand->node);
    if (errand->is_connected)
        note_connection(peer, errand);
    skein_wake_all(&peer->wake);
    bool may_dial =
        table->has_pings && peer->addr.port != 0 &&
        (errand->is_connected || skein_now_ns() >= peer->gave_up_ns + PEER_PING_RETRY_NS);
    if (!peer->has_fiber && may_dial)
        peer->has_fiber =
            skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &table->fibers, "ping", ping_main, peer,
                           table->secure ? SKEIN_STACK_LARGE : SKEIN_STACK_SMALL) == 0;
    if (!peer->has_fiber)
        atomic_store(&peer->is_asked, false);
}

static void
on_post(void *arg)
{
    struct errand *errand = arg;
    carry_out(errand);
    peer_table_unref(errand->table);
    mem_free(errand);
}

static bool
submit(struct errand errand)
{
    if (skein_shard_index() == errand.table->shard) {
        carry_out(&errand);
        return true;
    }
    struct errand *copy = mem_alloc(sizeof *copy);
    *copy = errand;
    atomic_fetch_add(&errand.table->reference_count, 1);
    if (skein_post(errand.table->shard, on_post, copy) == 0)
        return true;
    atomic_fetch_sub(&errand.table->reference_count, 1);
    mem_free(copy);
    return false;
}

bool
peer_table_has_detector(const struct peer_table *table)
{
    return table && table->election_ns != 0;
}

/* ---- evidence ---- */

void
peer_table_on_connected(struct peer_table *table, uint32_t node, const struct skein_addr *addr,
                        const struct skein_public_key *key)
{
    struct errand errand = {table, node, .is_connected = true};
    if (!peer_table_has_detector(table) || node == table->node)
        return;
    if (addr)
        errand.addr = *addr;
    if (key)
        errand.key = *key;
    (void)submit(errand);
}

static void
renew(_Atomic uint64_t *time_ns, uint64_t now_ns)
{
    if (now_ns > atomic_load(time_ns) + PEER_GRAIN_NS)
        atomic_store_explicit(time_ns, now_ns, memory_order_relaxed);
}

void
peer_table_on_heard(struct peer_table *table, uint32_t node, uint64_t now_ns)
{
    struct peer_entry *peer = peer_table_find(table, node);
    if (peer)
        renew(&peer->heard_ns, now_ns);
    if (mutation_on(MUTATION_HEARD_IS_ANSWER))
        peer_table_on_answer(table, node, now_ns);
}

void
peer_table_on_answer(struct peer_table *table, uint32_t node, uint64_t now_ns)
{
    struct peer_entry *peer = peer_table_find(table, node);
    if (!peer)
        return;
    renew(&peer->answered_ns, now_ns);
    if (atomic_load(&peer->silent_since_ns) != 0 && atomic_exchange(&peer->silent_since_ns, 0) != 0)
        obs_log(OBS_INFO, "link", "peer answers again", "node=%u peer=%u", table->node, node);
}

/* Recomputes the maximum without a lock. Two shards may race here, and the next sample corrects a
 * wrong result. */
static void
find_longest_round_trip(struct peer_table *table, uint64_t now_ns)
{
    uint64_t max_ns = 0;
    for (struct peer_entry *peer = peer_table_first(table); peer; peer = peer_entry_next(peer)) {
        uint64_t seen_ns =
            amount_max(atomic_load(&peer->heard_ns), atomic_load(&peer->measured_ns));
        if (now_ns < seen_ns + PEER_MEMORY_NS)
            max_ns = amount_max(max_ns, peer_table_round_trip_ns(table, peer->node));
    }
    atomic_store(&table->round_trip_max_ns, max_ns);
}

void
peer_table_on_round_trip(struct peer_table *table, uint32_t node, uint64_t round_trip_ns)
{
    struct peer_entry *peer = peer_table_find(table, node);
    if (!peer)
        return;
    round_trip_ns = amount_max(round_trip_ns, 1); /* 0 stands for no sample */
    atomic_store(&peer->round_trip_ns[1], atomic_exchange(&peer->round_trip_ns[0], round_trip_ns));
    atomic_store(&peer->measured_ns, skein_now_ns());
    find_longest_round_trip(table, skein_now_ns());
}

uint64_t
peer_table_heard_ns(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    return peer ? atomic_load(&peer->heard_ns) : 0;
}

/* Returns the lower of the last two samples, because either may include a stall. */
uint64_t
peer_table_round_trip_ns(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    if (!peer)
        return 0;
    uint64_t last_ns = atomic_load(&peer->round_trip_ns[0]);
    uint64_t previous_ns = atomic_load(&peer->round_trip_ns[1]);
    return previous_ns == 0 ? last_ns : amount_min(last_ns, previous_ns);
}

uint64_t
peer_table_round_trip_max_ns(const struct peer_table *table)
{
    return table ? atomic_load(&table->round_trip_max_ns) : 0;
}

uint64_t
peer_table_timeout_ns(const struct peer_table *table, uint32_t node, enum timeout kind)
{
    return timeout_for(kind, table ? table->election_ns : 0, peer_table_round_trip_ns(table, node));
}

/* ---- gathering evidence ---- */

void
peer_table_ping(struct peer_table *table, uint32_t node)
{
    struct peer_entry *peer = table && table->has_pings ? peer_table_find(table, node) : NULL;
    if (!peer || !peer_entry_ask(peer))
        return;
    if (!submit((struct errand){.table = table, .node = node}))
        atomic_store(&peer->is_asked, false);
}

bool
peer_table_is_pinging(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    return peer && atomic_load(&peer->is_asked);
}

uint32_t
peer_table_ping_count(const struct peer_table *table)
{
    return table ? atomic_load(&table->ping_count) : 0;
}

/* **Returns** the entry of @node if a pending ping could still get it declared silent, or NULL. */
static const struct peer_entry *
find_pinged(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    if (!peer || !atomic_load(&peer->is_asked) || !atomic_load(&peer->is_connected) ||
        atomic_load(&peer->silent_since_ns) != 0)
        return NULL;
    return peer;
}

/* Whether the ping has not been sent yet, or the table's shard is too busy to check for its answer.
 * In both cases the wait for an answer starts again, so the published times are out of date. */
static bool
is_held_up(const struct peer_entry *peer, uint64_t now_ns)
{
    return atomic_load(&peer->verdict_ns) + peer->table->period_ns < now_ns;
}

uint64_t
peer_table_verdict_ns(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = find_pinged(table, node);
    if (!peer)
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns();
    if (is_held_up(peer, now_ns))
        return now_ns + 4 * table->period_ns;
    return amount_max(atomic_load(&peer->verdict_ns), now_ns) + PEER_LAST_LOOK_NS;
}

uint64_t
peer_table_doubt_ns(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = find_pinged(table, node);
    if (!peer)
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns();
    return is_held_up(peer, now_ns) ? now_ns + 2 * table->period_ns : atomic_load(&peer->doubt_ns);
}

uint64_t
peer_table_await(struct peer_table *table, uint32_t node, uint64_t since_ns)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    if (!peer || !table->has_pings)
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns();
    since_ns = amount_max(since_ns, atomic_load(&peer->answered_ns));
    /* Postpone the ping if other messages have come from the peer, because it is then probably just
     * slow. Postpone it by at most four periods, because the peer may be able to send but not to
     * receive. */
    since_ns = amount_min(amount_max(since_ns, atomic_load(&peer->heard_ns)),
                          since_ns + PEER_POSTPONE_PERIODS * table->period_ns);
    /* No reply is overdue before a round trip has passed. */
    uint64_t due_ns = since_ns + table->period_ns + peer_table_round_trip_ns(table, node);
    if (now_ns < due_ns)
        return amount_min(due_ns, peer_table_verdict_ns(table, node));
    peer_table_ping(table, node);
    uint64_t pause_ns = amount_min(now_ns - since_ns, table->timeout_ns);
    return amount_min(now_ns + pause_ns, peer_table_verdict_ns(table, node));
}

uint64_t
peer_table_watch(struct peer_table *table, uint32_t node, uint64_t since_ns)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    if (!peer || !table->has_pings)
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns(), pause_ns = table->timeout_ns / 2;
    uint64_t due_ns = amount_max(since_ns, atomic_load(&peer->answered_ns)) + pause_ns;
    if (now_ns < due_ns)
        return due_ns;
    peer_table_ping(table, node);
    return amount_min(now_ns + pause_ns, peer_table_verdict_ns(table, node));
}

bool
peer_table_needs_round_trip(const struct peer_table *table, uint32_t node, uint64_t now_ns)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    if (!peer || atomic_load(&peer->is_connected))
        return false;
    return atomic_load(&peer->round_trip_ns[1]) == 0 ||
           now_ns >= atomic_load(&peer->measured_ns) +
                         peer_table_timeout_ns(table, node, TIMEOUT_ABANDON);
}

/* ---- verdicts ---- */

uint64_t
peer_table_silent_since_ns(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    uint64_t since_ns = peer ? atomic_load(&peer->silent_since_ns) : 0;
    return since_ns == 0 ? SKEIN_NEVER : since_ns;
}

bool
peer_table_is_silent(const struct peer_table *table, uint32_t node)
{
    return peer_table_silent_since_ns(table, node) != SKEIN_NEVER;
}

bool
peer_table_is_unreliable(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    uint64_t until_ns = peer ? atomic_load(&peer->unreliable_until_ns) : 0;
    return until_ns != 0 && skein_now_ns() < until_ns;
}

bool
peer_table_may_lead(const struct peer_table *table, uint32_t node)
{
    if (peer_table_is_silent(table, node))
        return false;
    /* An unreliable peer should not lead, except while this node has declined to lead because it is
     * unreliable itself. All peers look unreliable to such a node, so its judgement does not
     * count. */
    return !peer_table_is_unreliable(table, node) ||
           skein_now_ns() < peer_table_declines_until_ns(table);
}

void
peer_table_decline(struct peer_table *table, uint64_t until_ns)
{
    if (!table)
        return;
    atomic_store(&table->declined_ns, skein_now_ns());
    uint64_t known_ns = peer_table_declines_until_ns(table);
    while (known_ns < until_ns)
        if (atomic_compare_exchange_weak(&table->declines_until_ns, &known_ns, until_ns))
            return;
}

uint64_t
peer_table_declines_until_ns(const struct peer_table *table)
{
    return table ? atomic_load(&table->declines_until_ns) : 0;
}

bool
peer_table_has_just_declined(const struct peer_table *table)
{
    return peer_table_declines_until_ns(table) != 0 &&
           skein_now_ns() < atomic_load(&table->declined_ns) + PEER_DECLINED_NS;
}

/* ---- crashes ---- */

void
peer_table_announce_crash(struct peer_table *table)
{
    for (struct peer_entry *peer = peer_table_first(table); peer; peer = peer_entry_next(peer)) {
        int handle = atomic_exchange(&peer->handle, -1);
        if (handle < 0)
            continue;
        echo_send_alarm(handle, &peer->alarm);
        (void)atomic_compare_exchange_strong(&peer->handle, &(int){-1}, handle);
    }
}

bool
peer_table_has_heard_crash(const struct peer_table *table, uint64_t since_ns)
{
    if (!table)
        return false;
    uint64_t age_ns = echo_alarm_age_ns(table->echo);
    return age_ns <= amount_less(skein_now_ns(), since_ns);
}

bool
peer_table_could_miss_crash(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    return peer && table->has_pings && atomic_load(&peer->has_key) &&
           !atomic_load(&peer->has_proved_key);
}

bool
peer_table_has_kept_answering(const struct peer_table *table, uint32_t node, uint64_t since_ns)
{
    const struct peer_entry *peer = peer_table_find(table, node);
    return peer && atomic_load(&peer->is_connected) && atomic_load(&peer->outage_ns) < since_ns &&
           atomic_load(&peer->answered_ns) > since_ns + table->timeout_ns / 4;
}
