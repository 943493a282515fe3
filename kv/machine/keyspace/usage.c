/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When or how often keys were used, for eviction. It is an array of four-byte slots indexed by a
 * key's hash, so a read writes nothing to the table. Keys that share a slot look as useful as the
 * best of them.
 */
#include "base/units.h"
#include "kv/machine/evict.h"
#include "replica/machine.h"

#define SLOTS_MIN 4096u
#define SLOTS_PER_KEY 2
#define RECORD_BYTES 4u
/* For LFU, a slot's low byte is a logarithmic counter of uses (Morris 1978), which decreases by one
 * per minute. The upper three bytes hold the minute of the last use. */
#define COUNTER_NEW 5u
#define COUNTER_FACTOR 10u

struct keyspace_usage {
    bool by_frequency;
    uint32_t clock; /* counts uses, and may wrap around */
    uint64_t slot_count;
    struct wire_writer *usage_records; /* during a follower's query; else NULL */
    uint32_t slots[];
};

void
kv_usage_track(struct keyspace *keys, enum kv_evict_policy policy)
{
    bool by_frequency = policy == KV_EVICT_ALLKEYS_LFU || policy == KV_EVICT_VOLATILE_LFU;
    bool wanted = by_frequency || policy == KV_EVICT_ALLKEYS_LRU || policy == KV_EVICT_VOLATILE_LRU;
    if (wanted && keys->usage && keys->usage->by_frequency == by_frequency)
        return;
    mem_free(keys->usage);
    keys->usage = NULL;
    if (!wanted)
        return;
    keys->usage = mem_zalloc(sizeof(*keys->usage) + SLOTS_MIN * sizeof(uint32_t));
    keys->usage->by_frequency = by_frequency;
    keys->usage->slot_count = SLOTS_MIN;
}

/* Doubles the array, and copies the old slots into the new half. Each key thus keeps its value,
 * whichever half its hash now selects. */
static void
grow(struct keyspace *keys)
{
    size_t bytes = keys->usage->slot_count * sizeof(uint32_t);
    struct keyspace_usage *usage = mem_try_realloc(keys->usage, sizeof(*usage) + 2 * bytes);
    if (!usage)
        return;
    memcpy(usage->slots + usage->slot_count, usage->slots, bytes);
    usage->slot_count *= 2;
    keys->usage = usage;
}

static uint32_t
minute_of(const struct keyspace *keys)
{
    return (uint32_t)(keys->time_ms / MINUTE_MS) << 8;
}

static uint32_t
counter_of(const struct keyspace *keys, uint32_t slot)
{
    uint32_t minutes = (minute_of(keys) - (slot & ~0xffu)) >> 8, counter = slot & 0xff;
    return counter > minutes ? counter - minutes : 0;
}

static void
touch_hash(struct keyspace *keys, uint64_t hash)
{
    struct keyspace_usage *usage = keys->usage;
    uint32_t *slot = &usage->slots[hash & (usage->slot_count - 1)];
    usage->clock++;
    if (!usage->by_frequency) {
        *slot = usage->clock;
        return;
    }
    uint32_t counter = counter_of(keys, *slot);
    if (counter < COUNTER_NEW)
        counter = COUNTER_NEW;
    else if (counter < 0xff)
        counter +=
            kv_keyspace_mix(usage->clock) % ((counter - COUNTER_NEW) * COUNTER_FACTOR + 1) == 0;
    *slot = minute_of(keys) | counter;
}

static void
fit_to_db(struct keyspace *keys, uint8_t db)
{
    if (keys->dbs[db].key_count * SLOTS_PER_KEY > keys->usage->slot_count)
        grow(keys);
}

void
kv_usage_touch(struct keyspace *keys, struct kv_arg key)
{
    struct wire_writer *usage_records = keys->usage->usage_records;
    uint64_t hash = kv_keyspace_hash(key);
    fit_to_db(keys, keys->db);
    touch_hash(keys, hash);
    if (usage_records && usage_records->count + RECORD_BYTES <= REPLICA_USAGE_BYTES_MAX)
        wire_put_u32(usage_records, (uint32_t)hash);
}

void
kv_usage_record(struct keyspace *keys, struct wire_writer *usage_records)
{
    keys->usage->usage_records = usage_records;
}

void
kv_usage_take_records(struct keyspace *keys, struct bytes usage_records)
{
    if (!keys->usage)
        return;
    for (uint8_t db = 0; db < KV_DB_COUNT; db++)
        fit_to_db(keys, db);
    for (size_t at = 0; at + RECORD_BYTES <= usage_records.count; at += RECORD_BYTES)
        touch_hash(keys, wire_load(usage_records.data + at, RECORD_BYTES));
}

uint64_t
kv_usage_worth(const struct keyspace *keys, const struct keyspace_item *item)
{
    const struct keyspace_usage *usage = keys->usage;
    /* The time of the last write breaks ties, such as after a restart. */
    uint64_t age = keys->command_count + 1 - item->version;
    uint64_t written = age < UINT32_MAX ? UINT32_MAX - age : 0;
    if (!usage)
        return written;
    uint32_t slot = usage->slots[item->hash & (usage->slot_count - 1)];
    uint32_t used =
        usage->by_frequency ? counter_of(keys, slot) : UINT32_MAX - (usage->clock - slot);
    return (uint64_t)used << 32 | written;
}
