/* SPDX-License-Identifier: Apache-2.0 */
/* The machine removes the right keys unasked: those that a policy names, and after a split those
 * of the other half. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/command/route.h"
#include "kv/machine/evict.h"
#include "kv/machine/types/fields.h"
#include "tests/scenario/fixture/store.h"

/* Key N has an expiry if N is even, a later one for a higher N, and is in use if N ends in 0. */
#define KEY_COUNT 5000u
#define VALUE_BYTES 1000
#define ALL_BYTES UINT64_MAX

struct victims {
    bool has_garbage;
    uint8_t db;
    uint32_t count, numbers[KV_VICTIMS_MAX];
};

static struct victims
choose(struct rig *rig, uint8_t policy, uint64_t wanted_bytes)
{
    uint8_t name = KV_INTERNAL_VICTIMS, wanted[8];
    wire_store(wanted, wanted_bytes, sizeof wanted);
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {&policy, 1}, {wanted, sizeof wanted}}, 3);
    rig_query(rig);
    struct wire_reader in = wire_reader_of(rig->reply.data, rig->reply.count);
    struct victims victims = {.has_garbage = wire_get_u8(&in)};
    victims.db = wire_get_u8(&in);
    while (wire_left(&in) > 0 && !in.failed) {
        char key[16];
        int bytes = (int)wire_get_u32(&in);
        snprintf(key, sizeof key, "%.*s", bytes, (const char *)wire_get_raw(&in, (size_t)bytes));
        EXPECT_THAT(victims.count < KV_VICTIMS_MAX, "there are too many victims");
        victims.numbers[victims.count++] = (uint32_t)strtoul(key, NULL, 10);
    }
    EXPECT_THAT(!in.failed, "the victims are malformed");
    return victims;
}

static void
fill(struct rig *rig, uint32_t count)
{
    for (uint32_t i = 1; i <= count; i++)
        if (i % 2)
            rig_write(rig, "SET %u %0*d", i, VALUE_BYTES, 0);
        else
            rig_write(rig, "SET %u %0*d EX %u", i, VALUE_BYTES, 0, 100000 + i);
    rig_apply(rig);
}

static void
use(struct rig *rig, uint32_t last_digit, int times)
{
    for (int k = 0; k < times; k++) {
        for (uint32_t i = last_digit; i <= KEY_COUNT; i += 10)
            rig_write(rig, "STRLEN %u", i);
        rig_query(rig);
    }
}

static void
check_policy(uint64_t seed, enum kv_evict_policy policy)
{
    const char *name = kv_evict_policy_name(policy);
    bool by_frequency = strstr(name, "lfu"), by_use = by_frequency || strstr(name, "lru");
    uint32_t used_count = 0, lasting_count = 0, odd_count = 0;
    struct rig rig;
    rig_open(&rig);
    rig.time_ms += seed;
    rig.context.db = 3;
    kv_usage_track(rig.keys, policy);
    fill(&rig, KEY_COUNT);
    use(&rig, 0, by_frequency ? 50 : 1);
    kv_usage_track(rig.keys, policy); /* which forgets nothing */
    /* One look at all other keys is more recent, but not more frequent. */
    for (uint32_t digit = 1; digit < 10 && by_frequency; digit++)
        use(&rig, digit, 1);
    struct victims victims = choose(&rig, policy, ALL_BYTES);
    EXPECT_THAT(victims.db == 3 && victims.count == KV_VICTIMS_MAX && !victims.has_garbage,
                "%s chooses %u keys of database %u", name, victims.count, victims.db);
    for (uint32_t i = 0; i < victims.count; i++) {
        used_count += victims.numbers[i] % 10 == 0;
        lasting_count += victims.numbers[i] != 2 * (i + 1);
        odd_count += victims.numbers[i] % 2;
    }
    /* Frequencies are approximate. By chance alone, at least 25 would be expected. */
    EXPECT_THAT((used_count <= 4) == by_use, "%s chooses %u keys in use", name, used_count);
    EXPECT_THAT((odd_count == 0) == policy % 2, "%s chooses %u without expiry", name, odd_count);
    EXPECT_THAT((lasting_count == 0) == (policy == KV_EVICT_VOLATILE_TTL),
                "%s chooses %u keys out of the order of expiries", name, lasting_count);
    victims = choose(&rig, policy, 10 * VALUE_BYTES);
    EXPECT_THAT(victims.count == 10, "%s frees ten values with %u", name, victims.count);
    /* What was frequent long ago no longer counts. */
    rig.time_ms += 3600000;
    RIG_CALL(&rig, "DEL none");
    use(&rig, 2, 1);
    victims = choose(&rig, policy, ALL_BYTES);
    for (uint32_t i = 0; i < victims.count && by_use; i++)
        EXPECT_THAT(victims.numbers[i] % 10 != 2, "%s chooses a key of this minute", name);
    rig_close(&rig);
}

static const char *
evict(struct rig *rig, uint8_t policy, const char *key)
{
    uint8_t name = KV_INTERNAL_EVICT;
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {&policy, 1}, {(const uint8_t *)key, strlen(key)}},
            3);
    return rig_apply(rig);
}

static void
check_few_keys(uint64_t seed)
{
    struct kv_machine_stats stats;
    struct rig rig;
    rig_open(&rig);
    rig.time_ms += seed;
    fill(&rig, 8);
    /* Without any record of use, as after a restart, the oldest write goes first. */
    for (int i = 0; i < 20; i++) {
        struct victims victims = choose(&rig, KV_EVICT_ALLKEYS_LRU, ALL_BYTES);
        EXPECT_THAT(victims.count == 1 && victims.numbers[0] == 1, "a newer key goes first");
    }
    EXPECT_THAT(strcmp(evict(&rig, KV_EVICT_VOLATILE_LRU, "1"), ":0\r\n") == 0 &&
                    strcmp(evict(&rig, KV_EVICT_VOLATILE_LRU, "2"), ":1\r\n") == 0 &&
                    strcmp(evict(&rig, KV_EVICT_ALLKEYS_LRU, "2"), ":0\r\n") == 0 &&
                    strcmp(evict(&rig, KV_EVICT_ALLKEYS_LRU, "1"), ":1\r\n") == 0,
                "a victim is not judged again when it is removed");
    kv_machine_stats(rig.machine, &stats);
    EXPECT_THAT(stats.evicted_total == 2 && stats.key_count == 6, "evictions are miscounted");

    /* Databases lose keys in proportion to their size, or the one whose key expires first. */
    uint32_t large_count = 0;
    rig.context.db = 5;
    fill(&rig, 18);
    rig.context.db = 2;
    RIG_CALL(&rig, "SET 77 v EX 100");
    for (int i = 0; i < 400; i++)
        large_count += choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 1).db == 5;
    EXPECT_THAT(large_count > 230 && large_count < 345, "%u of 400 victims are from 18 of 25 keys",
                large_count);
    struct victims victims = choose(&rig, KV_EVICT_VOLATILE_TTL, 1);
    EXPECT_THAT(victims.db == 2 && victims.numbers[0] == 77, "a later expiry goes first");

    /* A collection counts with its elements, and what is already deleted goes before any key. */
    rig.context.db = 0;
    RIG_CALL(&rig, "FLUSHALL");
    for (int i = 0; i < 16 * 150; i++)
        rig_write(&rig, "RPUSH %d %0*d", i % 16, VALUE_BYTES, 0);
    rig_apply(&rig);
    EXPECT_THAT(choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 100 * VALUE_BYTES).count == 1 &&
                    choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 250 * VALUE_BYTES).count == 2,
                "a list's size is misjudged");
    RIG_CALL(&rig, "DEL 0 1 2 3");
    victims = choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 1);
    EXPECT_THAT(victims.has_garbage && victims.count == 0, "keys go before the garbage");
    evict(&rig, KV_EVICT_ALLKEYS_RANDOM, "none");
    EXPECT_THAT(!choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 1).has_garbage, "the garbage stays");
    rig_close(&rig);
}

/* Each database has its chance. A request for nothing, or with no policy, has no victim. */
static void
check_equal_databases(uint64_t seed)
{
    uint32_t first_count = 0;
    struct rig rig;
    rig_open(&rig);
    rig.time_ms += seed;
    for (rig.context.db = 0; rig.context.db < 2; rig.context.db++)
        fill(&rig, 1);
    for (int i = 0; i < 200; i++)
        first_count += choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 1).db == 0;
    EXPECT_THAT(first_count > 50 && first_count < 150,
                "%u of 200 victims are from one of two equal databases", first_count);
    EXPECT_THAT(choose(&rig, KV_EVICT_ALLKEYS_RANDOM, 0).count == 0, "a key goes for nothing");
    rig_write(&rig, "\\x%02x \\x%02x $[8]", KV_INTERNAL_VICTIMS, KV_EVICT_POLICY_COUNT);
    rig_query(&rig);
    EXPECT_THAT(rig.reply.count == 0, "an unknown policy has victims");
    rig_close(&rig);
}

static void
check_pruning(uint64_t seed)
{
    const struct kv_slots keep = {(uint16_t)(seed % 8000), (uint16_t)(seed % 8000 + 8000)};
    uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES] = {0};
    const struct kv_arg argv[] = {{&name, 1}, {request, sizeof request}};
    uint32_t step_count = 0;
    struct rig rig;
    rig_open(&rig);
    for (rig.context.db = 0; rig.context.db < 3; rig.context.db++)
        fill(&rig, KEY_COUNT >> (rig.context.db + 1) % 3);
    wire_store(request, keep.first, 2);
    wire_store(request + 2, keep.last, 2);
    do {
        rig_add(&rig, argv, 2);
        memcpy(request + 4, rig_apply(&rig), 8);
    } while (++step_count < 100 && wire_load(request + 4, 8) != 0);
    EXPECT_THAT(step_count >= 3 && step_count <= 10, "pruning takes %u steps", step_count);
    for (rig.context.db = 0; rig.context.db < 3; rig.context.db++) {
        for (uint32_t i = 1; i <= KEY_COUNT >> (rig.context.db + 1) % 3; i++) {
            char key[16];
            size_t bytes = (size_t)snprintf(key, sizeof key, "%u", i);
            bool is_own =
                kv_slots_cover(keep, kv_slots_of((struct kv_arg){(const uint8_t *)key, bytes}));
            rig_write(&rig, "EXISTS %s", key);
            EXPECT_THAT(rig_query(&rig)[1] == '0' + is_own, "pruning errs at key %s", key);
        }
    }
    wire_store(request + 4, KEYSPACE_HASH_MAX, 8);
    rig_add(&rig, argv, 2);
    EXPECT_THAT(wire_load(rig_apply(&rig), 8) == 0, "pruning refuses the last position");
    wire_store(request + 4, KEYSPACE_HASH_MAX + 1, 8);
    rig_add(&rig, argv, 2);
    EXPECT_THAT(rig_apply(&rig)[0] == '-', "pruning takes an invalid position");
    rig_close(&rig);
}

/* Replicas of every release must drop the same keys for an entry, so a step has an exact size. */
STORE_SCENARIO(check_pruning_step)
{
    uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES] = {0};
    wire_store(request + 2, 16383, 2);
    for (uint32_t excess = 0; excess < 2; excess++) {
        struct rig rig;
        rig_open(&rig);
        fill(&rig, 1024 + excess);
        rig_add(&rig, (struct kv_arg[]){{&name, 1}, {request, sizeof request}}, 2);
        EXPECT_THAT((wire_load(rig_apply(&rig), 8) != 0) == excess,
                    "a step of pruning does not look at exactly 1024 keys");
        rig_close(&rig);
    }
}

STORE_SCENARIO(check_several_pruning_steps)
{
    uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES + 1] = {[KV_PRUNE_BYTES] = 3};
    wire_store(request + 2, 16383, 2);
    for (uint32_t excess = 0; excess < 2; excess++) {
        struct rig rig;
        rig_open(&rig);
        for (rig.context.db = 0; rig.context.db < 2; rig.context.db++)
            fill(&rig, 3 * 1024 + excess);
        rig_add(&rig, (struct kv_arg[]){{&name, 1}, {request, sizeof request}}, 2);
        EXPECT_IS(wire_load(rig_apply(&rig), 8) != 0, excess);
        rig_close(&rig);
    }
}

/* The second word of the key undoes the first, so that all such keys have one hash. */
static struct kv_arg
colliding_key(uint64_t number, uint8_t out_key[16])
{
    const uint64_t golden = UINT64_C(0x9e3779b97f4a7c15);
    wire_store(out_key, number, 8);
    wire_store(out_key + 8, kv_keyspace_mix(golden ^ 16 ^ number) + golden, 8);
    return (struct kv_arg){out_key, 16};
}

/* A position is a hash, so a step that ended among equal hashes would be repeated for ever. */
STORE_SCENARIO(check_equal_hashes)
{
    const struct kv_slots keep = {0, 14000};
    uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES] = {0}, text[16];
    uint64_t hash = kv_keyspace_hash(colliding_key(0, text)), kept_count = 0;
    struct rig rig;
    char head[32];
    rig_open(&rig);
    for (uint64_t i = 0; i < 2000; i++) {
        struct kv_arg key = colliding_key(i, text);
        EXPECT_THAT(kv_keyspace_hash(key) == hash, "the keys do not collide");
        rig_add(&rig, (struct kv_arg[]){{(const uint8_t *)"SET", 3}, key, key}, 3);
        kept_count += kv_slots_cover(keep, kv_slots_of(key));
    }
    rig_apply(&rig);
    wire_store(request + 2, keep.last, 2);
    rig_add(&rig, (struct kv_arg[]){{&name, 1}, {request, sizeof request}}, 2);
    EXPECT_THAT(wire_load((const uint8_t *)rig_apply(&rig), 8) == 0 &&
                    kv_keyspace_count(rig.keys) == kept_count,
                "pruning stops among equal hashes");
    int bytes = snprintf(head, sizeof head, "*2\r\n$1\r\n0\r\n*%u\r\n", (unsigned)kept_count);
    EXPECT_THAT(strncmp(RIG_CALL(&rig, "SCAN 0 COUNT 10"), head, (size_t)bytes) == 0,
                "SCAN stops among equal hashes");
    rig_close(&rig);
}

/* When a reply is full among equal hashes, all of their keys are left for the next step. */
STORE_SCENARIO(check_full_scan)
{
    uint8_t text[16];
    uint32_t number = 0;
    struct rig rig;
    rig_open(&rig);
    for (uint64_t i = 0; i < 50; i++)
        rig_add(&rig, (struct kv_arg[]){RIG_TEXT("SET"), colliding_key(i, text), {text, 1}}, 3);
    const struct kv_arg lower = {(const uint8_t *)&number, 1};
    while (kv_keyspace_hash(lower) >= kv_keyspace_hash(colliding_key(0, text)))
        number++;
    RIG_CALL(&rig, "SET \\x%02x v", number);
    rig.limits.reply_bytes_max = 500;
    RIG_CALL(&rig, "SCAN 0");
    EXPECT_THAT(memcmp(rig.reply.data + rig.reply.count - 11, "*1\r\n$1\r\n", 8) == 0,
                "SCAN returns a part of the keys with one hash");
    rig_close(&rig);
}

static struct kv_arg
numbered_key(const uint64_t *number)
{
    return (struct kv_arg){(const uint8_t *)number, sizeof *number};
}

static uint64_t
frequency_of(const struct keyspace *keys, uint64_t number)
{
    const struct keyspace_item item = {.hash = kv_keyspace_hash(numbered_key(&number))};
    return kv_usage_worth(keys, &item) >> 32;
}

/* The record of uses grows with the database: it forgets no use, and invents few. */
STORE_SCENARIO(check_many_keys)
{
    const uint64_t used_count = 400000;
    uint32_t invented_count = 0;
    struct rig rig;
    rig_open(&rig);
    kv_usage_track(rig.keys, KV_EVICT_ALLKEYS_LFU);
    for (uint64_t i = 0; i < used_count; i++) {
        rig.keys->dbs[0].key_count = 4 * i; /* as if one key in four were used */
        kv_usage_touch(rig.keys, numbered_key(&i));
    }
    rig.keys->dbs[0].key_count = 0;
    for (uint64_t i = 0; i < 1000; i++) {
        EXPECT_THAT(frequency_of(rig.keys, i) > 0, "a use is forgotten");
        invented_count += frequency_of(rig.keys, used_count + i) > 0;
    }
    EXPECT_THAT(invented_count < 700, "%u of 1000 unused keys seem used", invented_count);

    /* A counter stops at its highest value. */
    for (uint64_t i = 0, hot = 0, frequency = 0; i < 500000; i++) {
        kv_usage_touch(rig.keys, numbered_key(&hot));
        EXPECT_THAT(frequency_of(rig.keys, hot) >= frequency, "a use lowers the frequency");
        frequency = frequency_of(rig.keys, hot);
    }
    rig_close(&rig);
}

/* A hash that has expired as a whole counts as one expired key, whichever sweep meets it first. */
STORE_SCENARIO(check_expired_hash)
{
    struct rig rig;
    rig_open(&rig);
    rig_write(&rig, "HSET h f v g w");
    rig_write(&rig, "HPEXPIRE h 100 FIELDS 1 f");
    RIG_CALL(&rig, "PEXPIRE h 200");
    kv_keyspace_advance(rig.keys, rig.time_ms + 300);
    kv_fields_expire(rig.keys, 10);
    EXPECT_THAT(rig.keys->failure == 0 && rig.keys->expired_total == 1 &&
                    kv_fields_next_expiry_ms(rig.keys) == UINT64_MAX,
                "the sweep of fields leaves an expired hash");
    rig_close(&rig);
}

STORE_SCENARIO(eviction)
{
    for (enum kv_evict_policy policy = KV_EVICT_VOLATILE_LRU; policy < KV_EVICT_POLICY_COUNT;
         policy++)
        check_policy(scenario.seed, policy);
    check_few_keys(scenario.seed);
    check_equal_databases(scenario.seed);
    check_pruning(scenario.seed);
}
