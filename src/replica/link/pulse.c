/* SPDX-License-Identifier: Apache-2.0 */
/* The table of peers, and the way to it from every shard. */
#include "replica/link/pulse_internal.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/io/echo.h"
#include "replica/peer_table.h"
#include "skein/call.h"
#include "skein/group.h"
#include "skein/shard.h"

/* Schedulers and CPU quotas delay a healthy process for as long, whatever the election timeout. */
#define TIMEOUT_NS_MIN (500 * MS_NS)
#define PINGS_PER_TIMEOUT 25u
/* A peer that could not be connected to is left alone for this long, unless it is met again. */
#define RETRY_NS (30 * SECOND_NS)
/* Dormant partitions repeat a complaint only every ten seconds. */
#define RECENT_NS (11 * SECOND_NS)

static struct pulse_peer *
find(const struct pulse *pulse, uint32_t node)
{
    struct pulse_peer *peer = pulse ? atomic_load(&pulse->buckets[node % PULSE_BUCKETS]) : NULL;
    while (peer && peer->node != node)
        peer = peer->next;
    return peer;
}

struct pulse *
pulse_open(uint32_t node, const char *cluster_name, uint64_t election_ns)
{
    struct pulse *pulse = mem_zalloc(sizeof *pulse);
    pulse->node = node;
    pulse->shard = skein_shard_index();
    pulse->cluster_name = cluster_name;
    pulse->timeout_ns = amount_max(election_ns, TIMEOUT_NS_MIN);
    pulse->period_ns = pulse->timeout_ns / PINGS_PER_TIMEOUT;
    pulse->echo = echo_open();
    atomic_store(&pulse->reference_count, 1);
    skein_scope_init(&pulse->fibers);
    return pulse;
}

static void
unref(struct pulse *pulse)
{
    if (atomic_fetch_sub(&pulse->reference_count, 1) > 1)
        return;
    skein_assert(pulse->is_closed);
    for (uint32_t i = 0; i < PULSE_BUCKETS; i++) {
        struct pulse_peer *next = atomic_load(&pulse->buckets[i]);
        for (struct pulse_peer *peer = next; peer; peer = next) {
            next = peer->next;
            mem_free(peer);
        }
    }
    mem_free(pulse);
}

void
pulse_close(struct pulse *pulse)
{
    if (!pulse)
        return;
    pulse->is_closed = true;
    skein_scope_cancel(&pulse->fibers);
    skein_scope_join(&pulse->fibers);
    echo_close(pulse->echo);
    unref(pulse);
}

void
pulse_accept(struct pulse *pulse, int handle, struct bytes hello)
{
    struct wire_reader in = wire_reader_of(hello.data, hello.count);
    (void)wire_get_u64(&in);
    (void)wire_get_u8(&in);
    uint32_t from = wire_get_u16(&in), to = wire_get_u16(&in);
    if (in.failed || !find(pulse, from) || to != pulse->node ||
        wire_left(&in) != strlen(pulse->cluster_name) ||
        memcmp(in.at, pulse->cluster_name, wire_left(&in)) != 0) {
        skein_close(handle);
        return;
    }
    link_watch(handle);
    echo_adopt(pulse->echo, from, handle);
}

/* ---- requests, which the detector's shard carries out ---- */

struct errand {
    struct pulse *pulse;
    uint32_t node;
    struct skein_addr addr; /* where the node was met; port 0 if it is only to be pinged */
};

static struct pulse_peer *
add_peer(struct pulse *pulse, uint32_t node)
{
    struct pulse_peer *peer = mem_zalloc(sizeof *peer);
    peer->pulse = pulse;
    peer->node = node;
    atomic_store(&peer->handle, -1);
    peer->meter.timeout_ns = pulse->timeout_ns;
    skein_waitq_init(&peer->wake);
    peer->next = atomic_load(&pulse->buckets[node % PULSE_BUCKETS]);
    atomic_store(&pulse->buckets[node % PULSE_BUCKETS], peer);
    return peer;
}

static void
note_meeting(struct pulse_peer *peer, const struct skein_addr *addr)
{
    bool has_moved =
        peer->addr.port != addr->port || memcmp(peer->addr.ip, addr->ip, sizeof addr->ip) != 0;
    bool was_silent = atomic_exchange(&peer->is_silent, false);
    peer->must_redial |= has_moved || was_silent || !atomic_load(&peer->is_connected);
    peer->addr = *addr;
    /* If the peer has restarted, a ping reveals that the connection is closed. */
    atomic_store(&peer->is_asked, true);
}

static void
carry_out(const struct errand *errand)
{
    struct pulse *pulse = errand->pulse;
    struct pulse_peer *peer = find(pulse, errand->node);
    bool is_met = errand->addr.port != 0;
    if (pulse->is_closed)
        return;
    if (!peer)
        peer = add_peer(pulse, errand->node);
    if (is_met)
        note_meeting(peer, &errand->addr);
    skein_wake_all(&peer->wake);
    if (!peer->has_fiber && (is_met || skein_now_ns() >= peer->gave_up_ns + RETRY_NS))
        peer->has_fiber = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &pulse->fibers, "pulse",
                                         pulse_ping_main, peer, SKEIN_STACK_SMALL) == 0;
    if (!peer->has_fiber)
        atomic_store(&peer->is_asked, false);
}

static void
on_post(void *arg)
{
    struct errand *errand = arg;
    carry_out(errand);
    unref(errand->pulse);
    mem_free(errand);
}

static bool
submit(struct errand errand)
{
    if (skein_shard_index() == errand.pulse->shard) {
        carry_out(&errand);
        return true;
    }
    struct errand *copy = mem_alloc(sizeof *copy);
    *copy = errand;
    atomic_fetch_add(&errand.pulse->reference_count, 1);
    if (skein_post(errand.pulse->shard, on_post, copy) == 0)
        return true;
    atomic_fetch_sub(&errand.pulse->reference_count, 1);
    mem_free(copy);
    return false;
}

void
pulse_meet(struct pulse *pulse, uint32_t node, const struct skein_addr *addr)
{
    if (pulse && addr->port != 0 && node != pulse->node)
        (void)submit((struct errand){pulse, node, *addr});
}

void
pulse_ask(struct pulse *pulse, uint32_t node)
{
    struct pulse_peer *peer = find(pulse, node);
    if (!peer || atomic_load(&peer->is_asked) || atomic_exchange(&peer->is_asked, true))
        return;
    if (!submit((struct errand){.pulse = pulse, .node = node}))
        atomic_store(&peer->is_asked, false);
}

void
pulse_note_heard(struct pulse *pulse, uint32_t node, uint64_t now_ns)
{
    struct pulse_peer *peer = find(pulse, node);
    /* All shards read this cache line, so it is written rarely. */
    if (peer && now_ns > atomic_load(&peer->heard_ns) + 2 * MS_NS)
        atomic_store_explicit(&peer->heard_ns, now_ns, memory_order_relaxed);
}

uint64_t
pulse_heard_ns(const struct pulse *pulse, uint32_t node)
{
    const struct pulse_peer *peer = find(pulse, node);
    return peer ? atomic_load(&peer->heard_ns) : 0;
}

struct peer_table *
link_peer_table(const struct replica_link *link)
{
    return (struct peer_table *)link_pulse(link);
}

uint64_t
peer_table_round_trip_ns(const struct peer_table *table, uint32_t node)
{
    const struct pulse_peer *peer = find((const struct pulse *)table, node);
    return peer ? atomic_load(&peer->round_trip_ns) : 0;
}

uint64_t
peer_table_round_trip_max_ns(const struct peer_table *table)
{
    const struct pulse *pulse = (const struct pulse *)table;
    uint64_t max_ns = 0;
    for (uint32_t i = 0; pulse && i < PULSE_BUCKETS; i++)
        for (struct pulse_peer *peer = atomic_load(&pulse->buckets[i]); peer; peer = peer->next)
            max_ns = amount_max(max_ns, atomic_load(&peer->round_trip_ns));
    return max_ns;
}

/* ---- verdicts ---- */

uint64_t
pulse_verdict_ns(const struct pulse *pulse, uint32_t node)
{
    const struct pulse_peer *peer = find(pulse, node);
    if (!peer || !atomic_load(&peer->is_asked) || !atomic_load(&peer->is_connected) ||
        atomic_load(&peer->is_silent))
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns(), verdict_ns = atomic_load(&peer->verdict_ns);
    /* The ping has not left yet, or the detector's shard is busy. No verdict comes sooner. */
    if (verdict_ns + pulse->period_ns < now_ns)
        return now_ns + 4 * pulse->period_ns;
    return amount_max(verdict_ns, now_ns) + MS_NS;
}

uint64_t
pulse_await(struct pulse *pulse, uint32_t node, uint64_t since_ns)
{
    if (!find(pulse, node))
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns();
    /* A node that is heard is probably just slow, but it may be unable to hear this one. */
    since_ns = amount_min(amount_max(since_ns, pulse_heard_ns(pulse, node)),
                          since_ns + 4 * pulse->period_ns);
    if (now_ns < since_ns + pulse->period_ns)
        return amount_min(since_ns + pulse->period_ns, pulse_verdict_ns(pulse, node));
    pulse_ask(pulse, node);
    uint64_t pause_ns = amount_min(now_ns - since_ns, pulse->timeout_ns);
    return amount_min(now_ns + pause_ns, pulse_verdict_ns(pulse, node));
}

uint64_t
pulse_watch(struct pulse *pulse, uint32_t node, uint64_t since_ns)
{
    const struct pulse_peer *peer = find(pulse, node);
    if (!peer)
        return SKEIN_NEVER;
    uint64_t now_ns = skein_now_ns(), pause_ns = pulse->timeout_ns / 2;
    uint64_t due_ns = amount_max(since_ns, atomic_load(&peer->answered_ns)) + pause_ns;
    if (now_ns < due_ns)
        return due_ns;
    pulse_ask(pulse, node);
    return amount_min(now_ns + pause_ns, pulse_verdict_ns(pulse, node));
}

bool
pulse_is_silent(const struct pulse *pulse, uint32_t node)
{
    const struct pulse_peer *peer = find(pulse, node);
    return peer && atomic_load(&peer->is_silent);
}

bool
pulse_is_unreliable(const struct pulse *pulse, uint32_t node)
{
    const struct pulse_peer *peer = find(pulse, node);
    uint64_t until_ns = peer ? atomic_load(&peer->unreliable_until_ns) : 0;
    return until_ns != 0 && skein_now_ns() < until_ns;
}

bool
pulse_has_kept_answering(const struct pulse *pulse, uint32_t node, uint64_t since_ns)
{
    const struct pulse_peer *peer = find(pulse, node);
    return peer && atomic_load(&peer->is_connected) && atomic_load(&peer->outage_ns) < since_ns &&
           atomic_load(&peer->answered_ns) > since_ns + pulse->timeout_ns / 4;
}

void
pulse_announce_crash(struct pulse *pulse)
{
    for (uint32_t i = 0; pulse && i < PULSE_BUCKETS; i++) {
        for (struct pulse_peer *peer = atomic_load(&pulse->buckets[i]); peer; peer = peer->next) {
            int handle = atomic_exchange(&peer->handle, -1);
            if (handle < 0)
                continue;
            echo_send_alarm(handle);
            (void)atomic_compare_exchange_strong(&peer->handle, &(int){-1}, handle);
        }
    }
}

bool
pulse_has_heard_crash(const struct pulse *pulse, uint64_t since_ns)
{
    if (!pulse)
        return false;
    uint64_t age_ns = echo_alarm_age_ns(pulse->echo);
    return age_ns <= amount_less(skein_now_ns(), since_ns);
}

void
pulse_decline(struct pulse *pulse, uint64_t until_ns)
{
    if (!pulse)
        return;
    atomic_store(&pulse->declined_ns, skein_now_ns());
    uint64_t known_ns = pulse_declines_until_ns(pulse);
    while (known_ns < until_ns)
        if (atomic_compare_exchange_weak(&pulse->declines_until_ns, &known_ns, until_ns))
            return;
}

uint64_t
pulse_declines_until_ns(const struct pulse *pulse)
{
    return pulse ? atomic_load(&pulse->declines_until_ns) : 0;
}

bool
pulse_has_just_declined(const struct pulse *pulse)
{
    return pulse_declines_until_ns(pulse) != 0 &&
           skein_now_ns() < atomic_load(&pulse->declined_ns) + RECENT_NS;
}
