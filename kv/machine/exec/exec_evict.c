/* SPDX-License-Identifier: Apache-2.0 */
/* Choosing and removing the victims of eviction (evict.h). */
#include <stdlib.h>

#include "kv/machine/evict.h"
#include "kv/machine/exec.h"

/* LRU and LFU take the least useful eighth of a sample. */
#define SAMPLES_PER_VICTIM 8u
#define SAMPLES_MAX ((size_t)KV_VICTIMS_MAX * SAMPLES_PER_VICTIM)
#define LOOKS_MAX (4 * SAMPLES_MAX)
#define SAMPLE_BYTES_MAX (512u << 10)
#define ROW_OVERHEAD_BYTES 32
#define COLLECT_COUNT 1024

struct candidate {
    uint64_t worth;
    size_t at, key_bytes; /* in the sample's keys */
};

struct sample {
    struct wire_writer keys;
    size_t count;
    struct candidate candidates[SAMPLES_MAX];
};

const char *
kv_evict_policy_name(enum kv_evict_policy policy)
{
    static const char *const names[] = {"noeviction",     "volatile-lru", "allkeys-lru",
                                        "volatile-lfu",   "allkeys-lfu",  "volatile-random",
                                        "allkeys-random", "volatile-ttl"};
    return names[policy];
}

static uint64_t
draw(struct keyspace *keys)
{
    return kv_keyspace_mix(keys->time_ms + ++keys->drawn * UINT64_C(0x9e3779b97f4a7c15));
}

/* Selects a database in proportion to its candidates, or the one whose key expires first. */
static void
choose_db(struct keyspace *keys, enum kv_evict_policy policy)
{
    uint64_t total = 0, first_ms = UINT64_MAX;
    uint8_t chosen = 0;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        const struct keyspace_db *db = &keys->dbs[keys->db];
        uint64_t count = policy % 2 ? db->expiring_count : db->key_count;
        uint64_t expiry_ms = kv_keyspace_first_expiring(keys, 0, NULL);
        total += count;
        if (policy == KV_EVICT_VOLATILE_TTL ? expiry_ms < first_ms
                                            : count && draw(keys) % total < count)
            chosen = keys->db;
        first_ms = expiry_ms < first_ms ? expiry_ms : first_ms;
    }
    keys->db = chosen;
}

/* Returns whether the sample has room for more. */
static bool
add(struct sample *sample, struct kv_arg key, uint64_t worth)
{
    sample->candidates[sample->count++] =
        (struct candidate){.worth = worth, .at = sample->keys.count, .key_bytes = key.count};
    wire_put_raw(&sample->keys, key.data, key.count);
    return sample->count < SAMPLES_MAX && sample->keys.count < SAMPLE_BYTES_MAX;
}

static bool
add_expiring(void *owner, struct kv_arg key, uint64_t expiry_ms)
{
    return add(owner, key, expiry_ms);
}

/* Keys are in hash order, so a run of them from a random position is a random sample. */
static void
sample_keys(struct keyspace *keys, enum kv_evict_policy policy, struct sample *sample)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint64_t start = draw(keys) & KEYSPACE_HASH_MAX, looks = 0;
    bool random = policy == KV_EVICT_ALLKEYS_RANDOM || policy == KV_EVICT_VOLATILE_RANDOM;
    bool has_room = true;
    for (int wrapped = 0; wrapped < 2; wrapped++) {
        kv_keyspace_cursor_open(keys, &cursor, wrapped ? 0 : start);
        cursor.is_bounded = true;
        while (has_room && looks++ < LOOKS_MAX && kv_keyspace_cursor_next(&cursor, &item) &&
               (!wrapped || item.hash < start))
            if (item.type != KV_NONE && (policy % 2 == 0 || item.expiry_ms))
                has_room = add(sample, item.key, random ? draw(keys) : kv_usage_worth(keys, &item));
        kv_keyspace_cursor_close(&cursor);
    }
}

static int
compare_worth(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    return (x->worth > y->worth) - (x->worth < y->worth);
}

static uint64_t
bytes_of_key(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry = {0};
    struct kv_object object;
    (void)kv_keyspace_get(keys, key, &entry);
    uint64_t bytes = key.count + entry.value_bytes + ROW_OVERHEAD_BYTES;
    if (entry.type > KV_STRING && kv_object_open(&object, keys, key, entry.type)) {
        bytes += kv_object_bytes(&object);
        kv_object_close(&object);
    }
    kv_keyspace_entry_deinit(&entry);
    return bytes;
}

static void
reply_victims(struct kv_exec *exec, struct sample *sample, uint64_t wanted_bytes)
{
    size_t count = (sample->count + SAMPLES_PER_VICTIM - 1) / SAMPLES_PER_VICTIM;
    uint64_t bytes = 0;
    qsort(sample->candidates, sample->count, sizeof(sample->candidates[0]), compare_worth);
    for (size_t i = 0; i < count && bytes < wanted_bytes; i++) {
        const struct candidate *victim = &sample->candidates[i];
        struct kv_arg key = {victim->key_bytes ? sample->keys.data + victim->at : NULL,
                             victim->key_bytes};
        bytes += bytes_of_key(exec->keys, key);
        wire_put_u32(exec->out, (uint32_t)key.count);
        wire_put_raw(exec->out, key.data, key.count);
    }
}

static enum kv_evict_policy
policy_of(struct kv_arg arg)
{
    return arg.count == 1 && arg.data[0] < KV_EVICT_POLICY_COUNT ? arg.data[0] : KV_EVICT_NONE;
}

KV_EXEC_COMMAND(victims)
{
    struct keyspace *keys = exec->keys;
    enum kv_evict_policy policy = policy_of(argv[1]);
    if (!exec->out || policy == KV_EVICT_NONE || argv[2].count != 8)
        return;
    choose_db(keys, policy);
    wire_put_u8(exec->out, keys->garbage_count > 0);
    wire_put_u8(exec->out, keys->db);
    /* What was deleted already may free enough. */
    if (keys->garbage_count > 0)
        return;
    struct sample *sample = mem_zalloc(sizeof(*sample));
    if (policy != KV_EVICT_VOLATILE_TTL)
        sample_keys(keys, policy, sample);
    if (sample->count == 0 && policy % 2)
        kv_keyspace_each_expiring(keys, add_expiring, sample);
    reply_victims(exec, sample, wire_load(argv[2].data, 8));
    wire_writer_deinit(&sample->keys);
    mem_free(sample);
}

KV_EXEC_COMMAND(evict)
{
    struct keyspace *keys = exec->keys;
    struct keyspace_entry entry;
    int64_t count = 0;
    for (uint32_t i = 2; i < argc; i++) {
        if (!kv_keyspace_get(keys, argv[i], &entry))
            continue;
        /* The key may have lost its expiry since it was chosen. */
        bool eligible = policy_of(argv[1]) % 2 == 0 || entry.expiry_ms;
        kv_keyspace_entry_deinit(&entry);
        if (eligible && kv_keyspace_remove(keys, argv[i])) {
            kv_keyspace_event(keys, 'e', "evicted", argv[i]);
            count++;
        }
    }
    keys->evicted_total += (uint64_t)count;
    kv_keyspace_collect(keys, COLLECT_COUNT);
    kv_exec_integer(exec, count);
}
