/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/locks/locks.h"

#include "base/assert.h"
#include "base/mem.h"

#define SLOTS_MIN 64u
/* A table that a large transaction has grown beyond this is freed when it is empty. */
#define SLOTS_KEPT_MAX 4096u
/* Clearing so many slots costs about as much as finding and freeing one. */
#define SLOTS_PER_SEARCH 16u
/* A record keeps a buffer alive in place of a copy if that is at most so many times as large. */
#define SHARED_BUFFER_FACTOR 8u

void
txn_locks_init(struct txn_locks *locks)
{
    *locks =
        (struct txn_locks){.records = HASH_TABLE_OF(struct txn_record, table_link, id.random, 0)};
    list_init(&locks->holding);
    list_init(&locks->committed);
}

void
txn_locks_clear(struct txn_locks *locks)
{
    hash_table_for_each (struct txn_record, record, &locks->records)
        txn_record_remove(locks, record);
    hash_table_deinit(&locks->records);
    skein_assert(locks->held_count == 0 && locks->stored_bytes == 0);
    skein_assert(locks->slot_count == 0 && locks->exclusive_count == 0);
    skein_assert(locks->record_count == 0 && list_is_empty(&locks->holding) &&
                 list_is_empty(&locks->committed));
    mem_free(locks->slots);
    txn_locks_init(locks);
}

static uint64_t
mix(uint64_t value)
{
    value = (value ^ value >> 32) * UINT64_C(0xd6e8feb86659fd93);
    value = (value ^ value >> 32) * UINT64_C(0xd6e8feb86659fd93);
    return value ^ value >> 32;
}

uint64_t
txn_key_hash(const void *key, size_t count)
{
    uint64_t hash = mix(count + 1);
    for (size_t at = 0; at < count; at += 8)
        hash = mix(hash ^ wire_load((const uint8_t *)key + at, count - at < 8 ? count - at : 8));
    return hash == TXN_ALL ? 1 : hash;
}

uint64_t
txn_once_hash(uint64_t session, uint64_t sequence)
{
    return mix(mix(session) ^ sequence) | 1;
}

/* ---- the table ---- */

/* The slot of @hash, or the free one where it belongs. */
static struct txn_slot *
slot_of(const struct txn_locks *locks, uint64_t hash)
{
    size_t mask = locks->slot_capacity - 1, at = hash & mask;
    while (locks->slots[at].hash != TXN_ALL && locks->slots[at].hash != hash)
        at = (at + 1) & mask;
    return &locks->slots[at];
}

static void
grow(struct txn_locks *locks)
{
    struct txn_slot *old = locks->slots;
    size_t old_capacity = locks->slot_capacity;
    locks->slot_capacity = old_capacity ? 2 * old_capacity : SLOTS_MIN;
    locks->slots = mem_zalloc(locks->slot_capacity * sizeof(*old));
    for (size_t i = 0; i < old_capacity; i++)
        if (old[i].hash != TXN_ALL)
            *slot_of(locks, old[i].hash) = old[i];
    mem_free(old);
}

/* Linear probing stops at a free slot, so the slots that follow this one are inserted again. */
static void
free_slot(struct txn_locks *locks, struct txn_slot *slot)
{
    size_t mask = locks->slot_capacity - 1, at = (size_t)(slot - locks->slots);
    *slot = (struct txn_slot){0};
    locks->slot_count--;
    while (locks->slots[at = (at + 1) & mask].hash != TXN_ALL) {
        struct txn_slot moved = locks->slots[at];
        locks->slots[at] = (struct txn_slot){0};
        *slot_of(locks, moved.hash) = moved;
    }
}

static void
take(struct txn_locks *locks, const struct txn_record *record)
{
    for (size_t at = 0; at < record->locks.count; at += TXN_LOCK_BYTES) {
        uint64_t hash = wire_load(record->locks.data + at, 8);
        bool is_exclusive = record->locks.data[at + 8];
        if (2 * (locks->slot_count + 1) > locks->slot_capacity)
            grow(locks);
        struct txn_slot *slot = hash == TXN_ALL ? &locks->all : slot_of(locks, hash);
        skein_assert(!slot->is_exclusive && !(is_exclusive && slot->shared_count));
        locks->slot_count += slot->hash != hash;
        *slot = (struct txn_slot){hash, record->id.random, slot->shared_count + !is_exclusive,
                                  is_exclusive};
        locks->held_count++;
        locks->exclusive_count += is_exclusive;
    }
}

static void
release(struct txn_locks *locks, const struct txn_record *record)
{
    size_t count = record->locks.count / TXN_LOCK_BYTES;
    /* No other record holds a lock. */
    if (locks->slot_count > 0 && count == locks->held_count &&
        locks->slot_capacity <= count * SLOTS_PER_SEARCH) {
        memset(locks->slots, 0, locks->slot_capacity * sizeof(*locks->slots));
        locks->all = (struct txn_slot){0};
        locks->held_count = locks->exclusive_count = locks->slot_count = 0;
        return;
    }
    for (size_t at = 0; at < record->locks.count; at += TXN_LOCK_BYTES) {
        uint64_t hash = wire_load(record->locks.data + at, 8);
        bool is_exclusive = record->locks.data[at + 8];
        struct txn_slot *slot = hash == TXN_ALL ? &locks->all : slot_of(locks, hash);
        skein_assert(is_exclusive ? slot->is_exclusive : slot->shared_count > 0);
        slot->is_exclusive = false;
        slot->shared_count -= !is_exclusive;
        if (slot->shared_count == 0 && hash != TXN_ALL)
            free_slot(locks, slot);
        locks->held_count--;
        locks->exclusive_count -= is_exclusive;
    }
}

static bool
is_in_the_way(const struct txn_slot *slot, bool writes)
{
    return slot->is_exclusive || (writes && slot->shared_count > 0);
}

uint64_t
txn_locks_blocker(const struct txn_locks *locks, uint64_t hash, bool writes)
{
    if (is_in_the_way(&locks->all, writes))
        return locks->all.holder;
    if (hash == TXN_ALL) {
        bool is_blocked = (writes ? locks->held_count : locks->exclusive_count) > 0;
        return is_blocked ? LIST_ENTRY(locks->holding.next, struct txn_record, link)->id.random : 0;
    }
    const struct txn_slot *slot = locks->slot_count ? slot_of(locks, hash) : NULL;
    return slot && is_in_the_way(slot, writes) ? slot->holder : 0;
}

uint64_t
txn_locks_list_blocker(const struct txn_locks *locks, struct bytes list)
{
    uint64_t blocker = 0;
    if (locks->held_count == 0)
        return 0;
    for (size_t at = 0; at < list.count && !blocker; at += TXN_LOCK_BYTES)
        blocker = txn_locks_blocker(locks, wire_load(list.data + at, 8), list.data[at + 8]);
    return blocker;
}

uint64_t
txn_locks_first_blocked(const struct txn_locks *locks, const struct txn_record *own,
                        struct bytes list)
{
    if (locks->all.is_exclusive || locks->all.shared_count > 0) /* no single key is to blame */
        return TXN_ALL;
    for (size_t at = 0; at < list.count; at += TXN_LOCK_BYTES) {
        struct txn_lock lock = txn_lock_at(list, at);
        uint64_t blocker = txn_locks_blocker(locks, lock.hash, lock.is_exclusive);
        if (blocker && (!own || blocker != own->id.random))
            return lock.hash;
    }
    return TXN_ALL;
}

/* Whether @whole begins with a lock on the whole partition that is in the way of @list. */
static bool
covers(struct bytes whole, struct bytes list)
{
    if (whole.count == 0 || txn_lock_at(whole, 0).hash != TXN_ALL)
        return false;
    for (size_t at = 0; at < list.count; at += TXN_LOCK_BYTES)
        if (txn_lock_at(whole, 0).is_exclusive || txn_lock_at(list, at).is_exclusive)
            return true;
    return false;
}

bool
txn_locks_collide(struct bytes a, struct bytes b, uint64_t *out_hash)
{
    *out_hash = TXN_ALL;
    if (covers(a, b) || covers(b, a))
        return true;
    for (size_t at_a = 0, at_b = 0; at_a < a.count && at_b < b.count;) {
        struct txn_lock of_a = txn_lock_at(a, at_a), of_b = txn_lock_at(b, at_b);
        if (of_a.hash == of_b.hash && (of_a.is_exclusive || of_b.is_exclusive)) {
            *out_hash = of_a.hash;
            return true;
        }
        if (of_a.hash <= of_b.hash)
            at_a += TXN_LOCK_BYTES;
        else
            at_b += TXN_LOCK_BYTES;
    }
    return false;
}

/* ---- records ---- */

struct txn_record *
txn_record_find(const struct txn_locks *locks, struct txn_id id)
{
    struct txn_record *record = hash_table_find(&locks->records, id.random, NULL);
    while (record && record->id.timestamp != id.timestamp)
        record = hash_table_find(&locks->records, id.random, record);
    return record;
}

struct txn_record *
txn_record_add(struct txn_locks *locks, struct txn_id id, uint64_t record_number)
{
    struct txn_record *record = mem_alloc(sizeof(*record));
    *record = (struct txn_record){.id = id, .number = record_number};
    hash_table_add(&locks->records, record);
    list_push_back(&locks->holding, &record->link);
    locks->record_count++;
    return record;
}

/* Appends the union of two sorted lists of locks. A key in both gets the stronger lock. */
static void
merge(struct wire_writer *out, struct bytes a, struct bytes b)
{
    size_t at_a = 0, at_b = 0;
    while (at_a < a.count && at_b < b.count) {
        struct txn_lock of_a = txn_lock_at(a, at_a), of_b = txn_lock_at(b, at_b);
        if (of_a.hash == of_b.hash)
            of_a.is_exclusive |= of_b.is_exclusive;
        txn_put_lock(out, of_a.hash <= of_b.hash ? of_a : of_b);
        if (of_a.hash <= of_b.hash)
            at_a += TXN_LOCK_BYTES;
        if (of_b.hash <= of_a.hash)
            at_b += TXN_LOCK_BYTES;
    }
    if (at_a < a.count)
        wire_put_raw(out, a.data + at_a, a.count - at_a);
    if (at_b < b.count)
        wire_put_raw(out, b.data + at_b, b.count - at_b);
}

uint64_t
txn_record_lock(struct txn_locks *locks, struct txn_record *record, struct bytes list)
{
    skein_assert(record->state != TXN_STATE_COMMITTED);
    if (list.count == 0)
        return 0;
    /* The record's own locks are released for the test, so that it can upgrade a shared lock. */
    release(locks, record);
    uint64_t blocker = txn_locks_list_blocker(locks, list);
    if (!blocker) {
        struct wire_writer merged = {0};
        merge(txn_reserve(&merged, record->locks.count + list.count), txn_view(&record->locks),
              list);
        wire_writer_deinit(&record->locks);
        record->locks = merged;
    }
    take(locks, record);
    return blocker;
}

void
txn_record_unlock(struct txn_locks *locks, struct txn_record *record)
{
    release(locks, record);
    wire_writer_deinit(&record->locks);
    if (locks->slot_count == 0 && locks->slot_capacity > SLOTS_KEPT_MAX) {
        mem_free(locks->slots);
        locks->slots = NULL;
        locks->slot_capacity = 0;
    }
}

void
txn_record_store(struct txn_locks *locks, struct txn_record *record, struct bytes commands)
{
    if (commands.count == 0)
        return;
    locks->stored_bytes += commands.count;
    if (record->commands.count == 0 && commands.buf &&
        commands.buf->capacity_bytes / SHARED_BUFFER_FACTOR <= commands.count) {
        record->commands = bytes_ref(commands);
        return;
    }
    if (record->commands.buf)
        txn_append(&record->copy, record->commands);
    bytes_unref(&record->commands);
    txn_append(&record->copy, commands);
    record->commands = txn_view(&record->copy);
}

void
txn_record_drop_commands(struct txn_locks *locks, struct txn_record *record)
{
    locks->stored_bytes -= record->commands.count;
    bytes_unref(&record->commands);
    wire_writer_deinit(&record->copy);
    wire_writer_deinit(&record->trial);
}

bool
txn_locks_await_receipt(const struct txn_locks *locks, uint64_t origin, uint64_t number)
{
    struct txn_receipt receipt;
    list_for_each (link, &locks->holding) {
        const struct wire_writer *receipts = &LIST_ENTRY(link, struct txn_record, link)->receipts;
        struct wire_reader in = wire_reader_of(receipts->data, receipts->count);
        while (txn_next_receipt(&in, &receipt))
            if (receipt.origin == origin && receipt.number == number)
                return true;
    }
    return false;
}

void
txn_record_commit(struct txn_locks *locks, struct txn_record *record)
{
    txn_record_unlock(locks, record);
    txn_record_drop_commands(locks, record);
    wire_writer_deinit(&record->once);
    wire_writer_deinit(&record->receipts);
    record->state = TXN_STATE_COMMITTED;
    list_remove(&record->link);
    list_push_back(&locks->committed, &record->link);
}

void
txn_record_remove(struct txn_locks *locks, struct txn_record *record)
{
    hash_table_remove(&locks->records, record);
    txn_record_commit(locks, record); /* only to release what it holds */
    list_remove(&record->link);
    locks->record_count--;
    wire_writer_deinit(&record->participants);
    wire_writer_deinit(&record->replies);
    mem_free(record);
}
