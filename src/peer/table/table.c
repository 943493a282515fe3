/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes the table of nodes, and keeps its entries. */
#include "peer/table/entry.h"

#include "base/mem.h"
#include "peer/node.h"
#include "peer/timeouts.h"
#include "skein/call.h"

struct peer_table *
peer_table_open(uint32_t node, const char *cluster_name, uint64_t election_ns,
                struct link_secure *secure, bool has_pings)
{
    struct peer_table *table = mem_zalloc(sizeof *table);
    table->node = node;
    table->shard = skein_shard_index();
    table->cluster_name = cluster_name;
    table->election_ns = election_ns;
    table->timeout_ns = timeout_for(TIMEOUT_OUTAGE, election_ns, 0);
    table->period_ns = timeout_for(TIMEOUT_PING, election_ns, 0);
    table->has_pings = has_pings && election_ns != 0;
    table->secure = secure;
    table->keys = secure ? link_secure_keys(secure) : NULL;
    table->echo = echo_open();
    atomic_store(&table->reference_count, 1);
    pthread_mutex_init(&table->lock, NULL);
    skein_scope_init(&table->fibers);
    if (table->keys)
        rotation_begin_history(table);
    return table;
}

void
peer_table_unref(struct peer_table *table)
{
    if (atomic_fetch_sub(&table->reference_count, 1) > 1)
        return;
    skein_assert(table->is_closed);
    struct peer_entry *next = peer_table_first(table);
    for (struct peer_entry *entry = next; entry; entry = next) {
        next = peer_entry_next(entry);
        mem_free(entry);
    }
    pthread_mutex_destroy(&table->lock);
    mem_free(table);
}

void
peer_table_close(struct peer_table *table)
{
    if (!table)
        return;
    table->is_closed = true;
    skein_scope_cancel(&table->fibers);
    skein_scope_join(&table->fibers);
    echo_close(table->echo);
    peer_table_unref(table);
}

struct peer_table *
link_peer_table(const struct replica_link *link)
{
    return link && link->node ? link->node->table : NULL;
}

void
peer_table_lock(struct peer_table *table)
{
    pthread_mutex_lock(&table->lock);
}

void
peer_table_unlock(struct peer_table *table)
{
    pthread_mutex_unlock(&table->lock);
}

struct peer_entry *
peer_table_add(struct peer_table *table, uint32_t node)
{
    struct peer_entry *entry = peer_table_entry(table, node);
    if (entry)
        return entry;
    entry = mem_zalloc(sizeof *entry);
    entry->table = table;
    entry->node = node;
    atomic_store(&entry->handle, -1);
    entry->meter.timeout_ns = table->timeout_ns;
    skein_waitq_init(&entry->wake);
    entry->next = atomic_load(&table->buckets[node % PEER_TABLE_BUCKETS]);
    atomic_store(&table->buckets[node % PEER_TABLE_BUCKETS], entry);
    atomic_store(table->last ? &table->last->next_added : &table->first, entry);
    table->last = entry;
    return entry;
}

struct peer_entry *
peer_table_make(struct peer_table *table, uint32_t node)
{
    struct peer_entry *entry = peer_table_entry(table, node);
    if (entry)
        return entry;
    peer_table_lock(table);
    entry = peer_table_add(table, node);
    peer_table_unlock(table);
    return entry;
}

const struct peer_profile *
peer_table_profile(const struct peer_table *table, uint32_t node)
{
    static const struct peer_profile unknown;
    const struct peer_entry *entry = peer_table_entry(table, node);
    return entry ? &entry->profile : &unknown;
}

struct peer_profile *
peer_table_edit_profile(struct peer_table *table, uint32_t node)
{
    skein_assert(skein_shard_index() == table->shard);
    return &peer_table_make(table, node)->profile;
}

void
peer_table_on_remarks(struct peer_table *table, uint32_t node, struct peer_remarks remarks)
{
    if (!table)
        return;
    struct peer_entry *entry = peer_table_make(table, node);
    atomic_store(&entry->clock_offset_ms, remarks.clock_offset_ms);
    atomic_store(&entry->complains, remarks.complains);
}

struct peer_remarks
peer_table_remarks(const struct peer_table *table, uint32_t node)
{
    const struct peer_entry *entry = peer_table_entry(table, node);
    if (!entry)
        return (struct peer_remarks){0};
    return (struct peer_remarks){atomic_load(&entry->clock_offset_ms),
                                 atomic_load(&entry->complains)};
}
