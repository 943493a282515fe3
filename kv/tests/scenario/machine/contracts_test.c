/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: scans, expiry, checksums and batches do what their headers say, also where no reply shows
 * it.
 */
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "kv/command/edition.h"
#include "kv/machine/evict.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/types/object.h"
#include "kv/machine/types/page.h"
#include "kv/machine/types/stream.h"
#include "kv/rdb/rdb.h"
#include "tests/scenario/fixture/store.h"

#define REPLIES(text, ...) EXPECT(strcmp(RIG_CALL(&rig, __VA_ARGS__), text) == 0)
#define ENTRY_COUNT 600u

static struct rig rig;
static struct keyspace *keys;

static void
with_keyspace(void (*body)(void))
{
    sim_heap_enter();
    rig_open(&rig);
    keys = rig.keys;
    RIG_CALL(&rig, "DEL none"); /* sets the log time, and extends the keyspace */
    body();
    EXPECT(!keys->failure);
    rig_close(&rig);
    EXPECT_IS(sim_heap_leave(), 0);
}

#define KEYSPACE_SCENARIO(name) SCENARIO_IN(with_keyspace(name), name, void)

static void
note_hash(void *last, const struct kv_element *element)
{
    *(uint64_t *)last = kv_keyspace_hash(element->name);
}

/* A scan does not stop among hashes that its cursor cannot distinguish. */
KEYSPACE_SCENARIO(check_scans)
{
    struct kv_object set;
    uint64_t last = 0;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        rig_write(&rig, "SADD set member%u", i);
    rig_apply(&rig);
    EXPECT(kv_object_open(&set, keys, RIG_TEXT("set"), KV_SET));
    for (uint64_t next = 0; (next = kv_elements_scan(&set, next, 1, 44, note_hash, &last));)
        EXPECT(next >> 44 > last >> 44);
    kv_object_close(&set);
}

/* Long reads work on copies of the keyspace, which must not repeat each other's random choices. */
KEYSPACE_SCENARIO(check_long_reads)
{
    uint32_t sums[2];
    RIG_CALL(&rig, "SADD set a b c d");
    for (size_t i = 0; i < 2; i++) {
        rig_write(&rig, "SRANDMEMBER set -40");
        struct replica_command command = rig_take_batch(&rig);
        EXPECT(kv_machine_query_snapshot(rig.machine, command.data, 0, &rig.reply) == 0);
        sums[i] = crc32c(0, rig.reply.data, rig.reply.count);
        bytes_unref(&command.data);
    }
    EXPECT(sums[0] != sums[1]);
}

/* A batch needs the edition of the commands that are appended to it. */
KEYSPACE_SCENARIO(check_appending)
{
    struct wire_writer joined = {0};
    struct kv_batch_reader reader;
    rig_write(&rig, "GET k");
    kv_batch_begin(&joined, &rig.limits);
    kv_batch_append(&joined, bytes_borrow(rig.batch.data, rig.batch.count));
    EXPECT(kv_batch_open(&reader, bytes_borrow(joined.data, joined.count)) == 0);
    EXPECT(reader.edition == KV_EDITION);
    wire_writer_deinit(&joined);
}

static bool
count_key(void *count, struct kv_arg key, uint64_t expiry_ms)
{
    ++*(int *)count;
    return true;
}

/* A key is absent from the millisecond of its expiry on, although its rows are still there. */
KEYSPACE_SCENARIO(check_expired_keys)
{
    uint64_t now_ms = keys->time_ms;
    int count = 0;
    kv_keyspace_put(keys, RIG_TEXT("soon"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 1);
    kv_keyspace_put(keys, RIG_TEXT("late"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 9);
    kv_keyspace_advance(keys, now_ms + 1);
    kv_keyspace_each_expiring(keys, count_key, &count);
    EXPECT(count == 1 && kv_keyspace_count(keys) == 1);
    kv_keyspace_advance(keys, now_ms + 2);
    EXPECT(kv_keyspace_count(keys) == 1);
    kv_keyspace_put(keys, RIG_TEXT("past"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 2);
    EXPECT(kv_keyspace_count(keys) == 1);
}

/* The checksum depends on where a key ends and its value begins. */
KEYSPACE_SCENARIO(check_checksum)
{
    uint32_t sums[2];
    for (size_t i = 0; i < 2; i++) {
        const uint8_t text[] = "abc";
        kv_row_put(keys, text, 1 + i, bytes_borrow(text + 1 + i, 2 - i));
        sums[i] = kv_machine_checksum(rig.machine);
        kv_row_remove(keys, text, 1 + i);
    }
    EXPECT(sums[0] != sums[1]);
}

/* A batch brings its protocol and its clock along, and a script's lookups count. */
KEYSPACE_SCENARIO(check_contexts)
{
    RIG_CALL(&rig, "SET k v PX 1000");
    rig_write(&rig, "PTTL k");
    rig.time_ms += 300;
    EXPECT(strcmp(rig_query(&rig), ":700\r\n") == 0);
    uint64_t miss_count = keys->miss_count;
    RIG_CALL(&rig, "EVAL 'return redis.call(\"get\", \"none\")' 0");
    EXPECT(keys->miss_count == miss_count + 1);
    rig.context.resp3 = true;
    REPLIES("%0\r\n", "HGETALL none");
}

/* A session recognizes a repeated script by the checksum that its effects carry. */
KEYSPACE_SCENARIO(check_effects)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    uint32_t checksum;
    rig_write(&rig, "EVAL 'return 1' 0");
    struct replica_command command = rig_take_batch(&rig);
    resolver->begin(rig.machine);
    EXPECT(resolver->resolve(rig.machine, &command,
                             REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_IN_SESSION,
                             &rig.batch) == REPLICA_RESOLVED);
    resolver->end(rig.machine);
    EXPECT(resolver->original_checksum(bytes_borrow(rig.batch.data, rig.batch.count), false,
                                       &checksum));
    EXPECT(checksum == crc32c(0, command.data.data + KV_BATCH_LIMITS_BYTES,
                              command.data.count - KV_BATCH_LIMITS_BYTES));
    bytes_unref(&command.data);
}

/* Redis compresses the code of a library. This LZF stream has two runs of literals. */
KEYSPACE_SCENARIO(check_compressed_library)
{
    static const char library[] = "\xf5\xc3\x33\x31"
                                  "\x1f#!lua name=l\nredis.register_func"
                                  "\x10tion('f', type)  "
                                  "\x0a\x00";
    struct wire_writer payload = {0};
    wire_put_raw(&payload, library, sizeof library - 1);
    wire_put_u64(&payload, rdb_crc64(0, payload.data, payload.count));
    const struct kv_arg argv[] = {
        RIG_TEXT("FUNCTION"), RIG_TEXT("RESTORE"), {payload.data, payload.count}};
    rig_add(&rig, argv, BASE_COUNT_OF(argv));
    EXPECT(strcmp(rig_apply(&rig), "+OK\r\n") == 0);
    wire_writer_deinit(&payload);
}

KEYSPACE_SCENARIO(check_sorted_set)
{
    struct kv_object zset;
    struct tree_cursor cursor;
    struct kv_element element;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        rig_write(&rig, "ZADD z %u m%u", i, i);
    rig_apply(&rig);
    EXPECT(kv_object_open(&zset, keys, RIG_TEXT("z"), KV_ZSET));
    kv_elements_open(&cursor, &zset, 1);
    EXPECT(kv_elements_previous(&cursor, &element) && !kv_elements_previous(&cursor, &element));
    kv_tree_close(&cursor);
    kv_object_close(&zset);
}

static void
count_row(void *count, struct kv_arg name, struct kv_arg value)
{
    ++*(int *)count;
}

KEYSPACE_SCENARIO(check_other_rows)
{
    int count = 0;
    kv_keyspace_meta_put(keys, RIG_TEXT("a"), RIG_TEXT("v"));
    kv_keyspace_meta_put(keys, RIG_TEXT("ab"), RIG_TEXT("v"));
    kv_keyspace_meta_put(keys, RIG_TEXT("b"), RIG_TEXT("v"));
    kv_keyspace_meta_each(keys, RIG_TEXT("a"), count_row, &count);
    EXPECT(count == 2);

    /* The index of fields names a hash that does not exist. */
    RIG_CALL(&rig, "SET other v");
    kv_row_put(keys, keys->scratch, kv_row_fields_key(keys, 1, RIG_TEXT("h")), (struct bytes){0});
    keys->field_expiry_ms = 0;
    kv_fields_expire(keys, 1);
    EXPECT(keys->failure == -SKEIN_ECORRUPT);
    keys->failure = 0;
}
