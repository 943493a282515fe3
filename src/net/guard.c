/* SPDX-License-Identifier: Apache-2.0 */
#include "net/guard.h"

#include <string.h>

#include "base/hash/table.h"
#include "core/sched/internal.h"
#include "net/stream/socket.h"

/* A client speaks right after it has connected, so this need not cover a round trip. */
#define SILENCE_NS (100 * MS_NS)
/* A choice looks at so many connections besides the spared ones, which bounds a flood's cost. */
#define LOOK_COUNT_MAX 256

/* The reasons to evict a connection. Each outweighs all those before it. */
enum { FLOODS = 1, STALLED = 2, SILENT = 4, ALL_REASONS = 7 };

static struct skein_list *
guards_of_shard(void)
{
    struct skein_list *guards = &skein_shard_current()->net_guards;
    if (!guards->next)
        list_init(guards);
    return guards;
}

void
net_guard_init(struct net_guard *guard, struct net_guard_options options)
{
    skein_assert(options.count_max > 0 && options.evict != NULL);
    *guard = (struct net_guard){.options = options};
    list_init(&guard->entries);
    if (options.evict_idle)
        list_push_back(guards_of_shard(), &guard->shard_link);
}

void
net_guard_deinit(struct net_guard *guard)
{
    skein_assert(guard->count == 0);
    list_remove(&guard->shard_link);
}

uint64_t
net_guard_host(const struct skein_addr *addr)
{
    static const uint8_t v4_mapped[12] = {[10] = 0xff, 0xff};
    if (!addr)
        return 0;
    bool is_v4 = memcmp(addr->ip, v4_mapped, sizeof(v4_mapped)) == 0;
    return hash_bytes(0, addr->ip, is_v4 ? sizeof(addr->ip) : 8) | 1;
}

void
net_guard_enter(struct net_guard *guard, struct net_guard_entry *entry, uint64_t host)
{
    skein_assert(entry->guard == NULL);
    *entry =
        (struct net_guard_entry){.guard = guard, .host = host, .waiting_since_ns = skein_now_ns()};
    list_push_back(&guard->entries, &entry->link);
    if (guard->count++ == 0 && !guard->options.shares_socket && !guard->options.evict_idle)
        list_push_back(guards_of_shard(), &guard->shard_link);
}

void
net_guard_admit(struct net_guard *guard, struct net_guard_entry *entry, uint64_t host)
{
    if (guard->count >= guard->options.count_max)
        net_guard_evict(guard, host);
    net_guard_enter(guard, entry, host);
}

void
net_guard_leave(struct net_guard_entry *entry)
{
    struct net_guard *guard = entry->guard;
    if (!guard)
        return;
    if (entry->watched)
        entry->watched->watcher = NULL;
    entry->watched = NULL;
    entry->guard = NULL;
    list_remove(&entry->link);
    skein_assert(guard->count > 0);
    if (--guard->count == 0 && !guard->options.evict_idle)
        list_remove(&guard->shard_link);
}

/* ---- whose turn it is ---- */

void
net_guard_watch(struct net_guard_entry *entry, struct skein_stream *stream)
{
    if (!entry->guard || socket_stream_plain_handle(stream) < 0)
        return;
    struct socket_stream *socket = BASE_CONTAINER_OF(stream, struct socket_stream, base);
    if (socket->watcher) /* an outer protocol's guard was first */
        return;
    socket->watcher = entry;
    entry->watched = socket;
}

static uint64_t
age_of(const struct net_guard_entry *entry, uint64_t now_ns)
{
    bool is_waiting = entry->waiting_since_ns <= now_ns;
    return entry->waited_ns + (is_waiting ? now_ns - entry->waiting_since_ns : 0);
}

void
net_guard_begin_read(struct net_guard_entry *entry)
{
    if (entry->waiting_since_ns == SKEIN_NEVER)
        entry->waiting_since_ns = skein_now_ns();
}

void
net_guard_end_read(struct net_guard_entry *entry, bool has_bytes)
{
    if (!has_bytes)
        return;
    entry->waited_ns = age_of(entry, skein_now_ns());
    entry->waiting_since_ns = SKEIN_NEVER;
    entry->has_spoken = true;
}

/* ---- evicting ---- */

/* Returns the host that most of the latest connections have come from (Boyer and Moore's majority
 * vote), or else @newcomer, so that a host which floods with others displaces only itself. */
static uint64_t
flooding_host(const struct net_guard *guard, uint64_t newcomer)
{
    uint64_t host = 0;
    uint32_t lead = 0, look_count = 0;
    for (struct skein_list *link = guard->entries.prev;
         link != &guard->entries && look_count++ < LOOK_COUNT_MAX; link = link->prev) {
        const struct net_guard_entry *entry = LIST_ENTRY(link, struct net_guard_entry, link);
        if (lead == 0)
            host = entry->host;
        lead = entry->host == host ? lead + 1 : lead - 1;
    }
    return lead > 1 && host != 0 ? host : newcomer;
}

static bool
has_stalled(const struct net_guard_entry *entry, uint64_t age_ns, bool is_young)
{
    /* One that is no longer young may be sending a byte at a time. */
    return (is_young ? age_ns - entry->waited_ns : age_ns) >= NET_GUARD_STALL_NS;
}

/* Returns the first to go of the connections that are not spared, or NULL. */
static struct net_guard_entry *
choose(const struct net_guard *guard, uint64_t newcomer, bool only_stalled)
{
    uint64_t now_ns = skein_now_ns(), flooder = flooding_host(guard, newcomer);
    uint32_t spared_count = 0, look_count = 0;
    struct net_guard_entry *victim = NULL;
    int victim_reasons = -1;
    list_for_each (link, &guard->entries) {
        struct net_guard_entry *entry = LIST_ENTRY(link, struct net_guard_entry, link);
        uint64_t age_ns = age_of(entry, now_ns);
        bool is_young = age_ns < guard->options.timeout_ns / 4;
        if (entry->has_spoken && is_young && spared_count < guard->options.count_max / 2) {
            spared_count++;
            continue;
        }
        int reasons = entry->host != 0 && entry->host == flooder ? FLOODS : 0;
        if (has_stalled(entry, age_ns, is_young))
            reasons |= STALLED;
        if (!entry->has_spoken && age_ns >= SILENCE_NS)
            reasons |= SILENT;
        if (reasons > victim_reasons && (!only_stalled || reasons & STALLED)) {
            victim = entry;
            victim_reasons = reasons;
        }
        if (victim_reasons == ALL_REASONS || ++look_count == LOOK_COUNT_MAX)
            break;
    }
    return victim;
}

static void
evict(struct net_guard *guard, struct net_guard_entry *victim)
{
    net_guard_leave(victim);
    guard->options.evict(victim);
}

struct net_guard_entry *
net_guard_evict(struct net_guard *guard, uint64_t host)
{
    if (guard->count == 0)
        return NULL;
    struct net_guard_entry *victim = choose(guard, host, false);
    /* All are spared if authenticated connections have most of the places. */
    if (!victim)
        victim = LIST_ENTRY(guard->entries.next, struct net_guard_entry, link);
    evict(guard, victim);
    return victim;
}

bool
net_guard_evict_stalled(struct net_guard *guard)
{
    struct net_guard_entry *victim = choose(guard, 0, true);
    if (!victim)
        return guard->options.evict_idle && guard->options.evict_idle(guard);
    evict(guard, victim);
    return true;
}

bool
net_guard_free_descriptor(void)
{
    struct skein_list *guards = guards_of_shard();
    list_for_each (link, guards)
        if (net_guard_evict_stalled(LIST_ENTRY(link, struct net_guard, shard_link)))
            return true;
    return false;
}
