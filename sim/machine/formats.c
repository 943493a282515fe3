/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What replicas store and exchange has exact limits, and must stay the same between releases: rows,
 * snapshots, batches, the digests of WATCH, and the division of a collection into pages.
 */
#include <inttypes.h>

#include "base/crc32c.h"
#include "kv/machine/page.h"
#include "sim/machine/rig.h"

#define REQUIRE(condition) sim_rig_require(condition, "formats.c:%d: %s", __LINE__, #condition)

static struct sim_rig rig;
static uint8_t row[STORE_KEY_BYTES_MAX + 1];

/* Whether a load accepts a row of @kind. If it is a key's, the name has @name_bytes zeros. */
static bool
accepts(uint8_t kind, uint64_t space, size_t name_bytes, struct keyspace_tally *tally)
{
    static const uint8_t plain_value[ROW_PLAIN_HEAD_BYTES];
    memset(row, 0, sizeof row);
    size_t at = kv_row_prefix(row, kind, space);
    if (kind == ROW_KEY) {
        kv_store_big_endian(row + at, kv_keyspace_hash((struct kv_arg){row + at, name_bytes}),
                            KEYSPACE_HASH_BYTES);
        at += KEYSPACE_HASH_BYTES;
    } else if (kind == ROW_FIELDS) {
        row[0] = kind;
        at = ROW_PREFIX_BYTES_MAX + 8;
    }
    struct bytes value = bytes_borrow(plain_value, kind == ROW_KEY ? sizeof plain_value : 0);
    return kv_keyspace_check_entry(rig.keys, bytes_borrow(row, at + name_bytes), value, tally) == 0;
}

static void
check_rows(void)
{
    struct keyspace_tally tally = {0};
    const uint64_t flushed = rig.keys->dbs[1].space;
    SIM_RIG_CALL(&rig, "MSET a 1 b 2");
    SIM_RIG_CALL(&rig, "MOVE b 1");
    rig.context.db = 1;
    SIM_RIG_CALL(&rig, "FLUSHDB");
    const uint64_t unused = rig.keys->space_count;

    /* The rows of a flushed database wait for their removal, and count for nothing. */
    REQUIRE(accepts(ROW_KEY, flushed, 1, &tally) && accepts(ROW_FIELDS, flushed, 1, &tally));
    REQUIRE(memcmp(&tally, &(struct keyspace_tally){0}, sizeof tally) == 0);
    for (size_t excess = 0; excess < 2; excess++) {
        REQUIRE(accepts(ROW_KEY, unused - 1 + excess, 1, &tally) == !excess);
        REQUIRE(accepts(ROW_FIELDS, unused - 1 + excess, 0, &tally) == !excess);
        REQUIRE(accepts(ROW_KEY, 0, ROW_USER_KEY_BYTES_MAX + excess, &tally) == !excess);
        REQUIRE(accepts(ROW_META, 0, KV_KEY_BYTES_MAX + excess, &tally) == !excess);
        REQUIRE(accepts(ROW_GARBAGE, 0, 1 - excess, &tally) == !excess);
    }
}

/* A key that a load accepts can also be found. */
static void
check_longest_key(void)
{
    const struct kv_arg key = {row, ROW_USER_KEY_BYTES_MAX};
    kv_keyspace_put(rig.keys, key, SIM_TEXT("v"), SIM_TEXT(""), 0);
    REQUIRE(kv_keyspace_has(rig.keys, key));
    REQUIRE(!kv_keyspace_has(rig.keys, (struct kv_arg){row, key.count + 1}));
}

static bool
is_snapshot(uint32_t fields_bytes, uint32_t key_bytes)
{
    struct wire_writer out = {0};
    wire_put_u8(&out, 2); /* extended */
    memset(wire_put_space(&out, 24), 0, 24);
    wire_put_u32(&out, fields_bytes);
    wire_put_raw(&out, row, fields_bytes);
    wire_put_u32(&out, 8 + key_bytes); /* a block of one row */
    wire_put_u32(&out, key_bytes);
    wire_put_u32(&out, 0);
    wire_put_raw(&out, row, key_bytes);
    wire_put_u32(&out, 0);
    wire_put_u64(&out, 1);
    bool is_one = kv_machine_is_snapshot(out.data, out.count, true);
    wire_writer_deinit(&out);
    return is_one;
}

static void
check_snapshots(void)
{
    REQUIRE(is_snapshot(2048, STORE_KEY_BYTES_MAX));
    REQUIRE(!is_snapshot(2049, 1) && !is_snapshot(0, STORE_KEY_BYTES_MAX + 1));
}

static void
check_argument_count(void)
{
    for (uint32_t excess = 0; excess < 2; excess++) {
        const size_t lengths_bytes = 4 * ((size_t)KV_ARGC_MAX + excess);
        struct kv_batch_reader reader;
        struct kv_arg *argv = NULL;
        size_t capacity = 0;
        uint32_t argc;
        sim_rig_write(&rig, "''");
        rig.batch.count -= 8; /* the command's count of arguments, and the length of the only one */
        wire_put_u32(&rig.batch, KV_ARGC_MAX + excess);
        memset(wire_put_space(&rig.batch, lengths_bytes), 0, lengths_bytes);
        REQUIRE(kv_batch_open(&reader, bytes_borrow(rig.batch.data, rig.batch.count)) == 0);
        REQUIRE(kv_batch_next(&reader, &argv, &capacity, &argc) == (excess ? -SKEIN_EPROTO : 0));
        rig.batch.count = 0;
        mem_free(argv);
    }
}

/* The logs of earlier releases hold such digests, and must replay as they ran. */
static void
check_digest(void)
{
    struct sim_rig old;
    sim_rig_open(&old);
    old.edition = 2;
    SIM_RIG_CALL(&old, "SET k 12345678");
    sim_rig_write(&old, "\\x00 \\x01 k");
    const char *digest = sim_rig_query(&old) + strlen("*1\r\n$16\r\n");
    sim_rig_require(wire_load(digest, 8) == UINT64_C(0xf664845c80d1a02c) &&
                        wire_load(digest + 8, 8) == UINT64_C(0x2d0855842a33a54b),
                    "the digest of a value has changed to %#" PRIx64 " %#" PRIx64,
                    wire_load(digest, 8), wire_load(digest + 8, 8));
    sim_rig_close(&old);
}

static uint64_t
page_count_of(const char *key)
{
    struct kv_object list;
    REQUIRE(kv_object_open(&list, rig.keys, sim_word(key), KV_LIST));
    uint64_t count = list.page_count;
    REQUIRE((kv_object_bytes(&list) > 0) == (count > 0));
    kv_object_close(&list);
    return count;
}

/* A page splits above its size, unless it holds one entry. A long entry has a head of 3 bytes. */
static void
check_splits(void)
{
    const unsigned half = TREE_PAGE_BYTES / 2 - 3;
    SIM_RIG_CALL(&rig, "RPUSH full $[%u] $[%u]", half, half);
    SIM_RIG_CALL(&rig, "RPUSH single $[%u]", 4 * half);
    SIM_RIG_CALL(&rig, "COPY full copy");
    REQUIRE(page_count_of("full") + page_count_of("single") + rig.keys->object_count == 0);
    SIM_RIG_CALL(&rig, "RPUSH over $[%u] $[%u]", half, half + 1);
    REQUIRE(page_count_of("over") == 2);
    SIM_RIG_CALL(&rig, "LPUSH over $[%u]", half);
    REQUIRE(page_count_of("over") == 2);
}

static uint32_t
add_pages(uint32_t sum)
{
    struct store_table *table = rig.keys->table;
    struct store_cursor *cursor = table->ops->cursor_open(table, NULL, (uint8_t[]){ROW_PAGE}, 1);
    struct bytes key, page;
    while (table->ops->cursor_next(cursor, &key, &page) == 0 && key.data[0] == ROW_PAGE)
        sum = crc32c(crc32c(sum, key.data, key.count), page.data, page.count);
    table->ops->cursor_close(cursor);
    return sum;
}

/*
 * A transaction across partitions writes pages by their numbers, on every replica. So replicas of
 * different releases must split and merge alike, and a change of this sum needs a new edition.
 */
static void
check_layout(void)
{
    enum { COUNT = 3000 };
    uint32_t sum = 0;
    for (uint32_t step = 0; step < 2 * COUNT; step++) {
        bool grows = step < COUNT;
        uint32_t number = step * (grows ? 1237 : 1543) % COUNT, length = number * 7 % 61;
        if (grows) {
            sim_rig_write(&rig, "%s l $[%u]", number % 2 ? "LPUSH" : "RPUSH", length * 4);
            sim_rig_write(&rig, "HSET h %u $[%u]", number, length);
            sim_rig_write(&rig, "ZADD z 0 $[%u]%u", length * 11, number % 500);
        } else {
            sim_rig_write(&rig, "%s l", number % 2 ? "LPOP" : "RPOP");
            sim_rig_write(&rig, "HDEL h %u", number);
            sim_rig_write(&rig, "ZREM z $[%u]%u", length * 11, number % 500);
        }
        if (step % 200 == 199) {
            sim_rig_apply(&rig);
            sum = add_pages(sum);
        }
    }
    sim_rig_require(sum == 0xe534c818, "the division into pages has changed to %#x", sum);
}

void
sim_check_formats(uint64_t seed)
{
    static void (*const checks[])(void) = {check_rows,           check_longest_key, check_snapshots,
                                           check_argument_count, check_splits,      check_digest,
                                           check_layout};
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++) {
        sim_rig_open(&rig);
        SIM_RIG_CALL(&rig, "DEL none"); /* extends the keyspace */
        checks[i]();
        REQUIRE(!rig.keys->failure);
        sim_rig_close(&rig);
    }
}
