/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the file shrinks whatever has freed its pages, without harm to snapshots or to concurrent
 * writes, and not again and again. A copy that fails loses nothing, waste that has to stay is
 * reported, and the size of a loaded table is predicted.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/wire.h"
#include "skein/core.h"
#include "table/disk_size.h"
#include "table/lmdb/lmdb_int.h"
#include "table/size.h"
#include "table/table_stream.h"

#define MIB (UINT64_C(1) << 20)
#define ROW_COUNT 400u
#define LARGE_BYTES 60000u

static char top[256], why[512];
static struct table *table;
static uint8_t versions[ROW_COUNT]; /* 0: absent */
static uint8_t buffer[LARGE_BYTES];
static _Atomic bool next_sync_fails;

/* Durability is not the subject here. */
int
fdatasync(int file)
{
    if (!next_sync_fails)
        return 0;
    next_sync_fails = false;
    errno = EIO;
    return -1;
}

static void
reopen(bool is_empty)
{
    const struct table_lmdb_options options = {.dir = top, .memory_bytes_max = 2 * MIB};
    if (table)
        table->ops->close(table);
    if (is_empty) {
        memset(versions, 0, sizeof versions);
        skein_assert(skein_file_remove_tree(top) == 0);
    }
    skein_assert(table_lmdb_open(&table, &options, why) == 0);
}

/* Every seventh key needs a link. */
static void
set(uint32_t first, uint32_t end, uint8_t version)
{
    memset(buffer, version, sizeof buffer);
    for (uint32_t i = first; i < end; i++) {
        const uint8_t key[600] = {(uint8_t)(i >> 8), (uint8_t)i};
        size_t bytes = i % 7 ? 2 : sizeof key;
        if (version)
            skein_assert(table->ops->put(table, key, bytes, bytes_borrow(buffer, LARGE_BYTES)) ==
                         0);
        else if (versions[i])
            skein_assert(table->ops->remove(table, key, bytes) == 0);
        versions[i] = version;
    }
}

static void
check(struct table_snapshot *snapshot, const uint8_t *expected)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    struct table_stats stats;
    struct bytes key, value;
    uint64_t count = 0;
    for (uint32_t i = 0; i < ROW_COUNT; i++) {
        if (expected[i] == 0)
            continue;
        skein_assert(table->ops->cursor_next(cursor, &key, &value) == 0);
        skein_assert(key.data[0] * 256u + key.data[1] == i && value.data[0] == expected[i]);
        count++;
    }
    skein_assert(table->ops->cursor_next(cursor, &key, &value) == -SKEIN_ENOTFOUND);
    table->ops->cursor_close(cursor);
    table->ops->stats(table, &stats);
    skein_assert(snapshot || stats.key_count == count);
}

static struct table_size
size(void)
{
    struct table_size sum = {0};
    table_size_add(&sum, table);
    return sum;
}

/* **Returns** whether the file has shrunk. */
static bool
persist(void)
{
    uint64_t before_bytes = size().file_bytes;
    skein_assert(table->ops->disk->persist(table, bytes_borrow(versions, 0)) == 0);
    return size().file_bytes < before_bytes;
}

static void
write_meanwhile(void *unused)
{
    set(0, 3, 0);
    set(390, 400, 9);
}

static void
check_removals(bool fails)
{
    uint8_t persisted[ROW_COUNT];
    struct skein_scope scope;
    reopen(true);
    set(5, 395, 1);
    skein_assert(!persist() && !size().waste.wants_persist);
    set(20, 370, 0);
    set(0, 10, 2);
    set(100, 102, 2);
    set(398, 399, 2);
    skein_assert(size().waste.wants_persist);
    memcpy(persisted, versions, sizeof versions);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "writer", write_meanwhile, NULL, SKEIN_STACK_LARGE) == 0);
    next_sync_fails = fails;
    skein_assert(persist() == !fails && versions[399] == 9);
    skein_scope_join(&scope);
    skein_assert((size().waste.stuck_bytes > 16 * MIB) == fails);
    check(NULL, versions);
    reopen(false);
    check(NULL, persisted);
    skein_assert(persist() == fails && size().file_bytes < 4 * MIB);
    check(NULL, persisted);
}

static void
check_snapshot(void)
{
    uint8_t old[ROW_COUNT];
    reopen(true);
    set(0, 100, 1);
    skein_assert(!persist());
    memcpy(old, versions, sizeof versions);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    for (uint8_t round = 2; round < 30; round++) {
        set(round, round + 20, round);
        (void)persist();
    }
    check(snapshot, old);
    table->ops->snapshot_release(snapshot);
    skein_assert(size().waste.wants_persist);
    (void)persist();
    skein_assert(!size().waste.wants_persist && size().file_bytes < 12 * MIB);
    reopen(false);
    check(NULL, versions);
}

/* The table's clocks are set, so that the speed of the machine does not matter. */
static void
check_repeats(void)
{
    reopen(true);
    struct lmdb_waste *waste = &lmdb_table_of(table)->waste;
    for (uint8_t round = 1; round < 7; round++) {
        set(0, 200, round);
        waste->working_until_ns = SKEIN_NEVER;
        skein_assert(!persist());
    }
    waste->working_until_ns = 0;
    skein_assert(size().waste.wants_persist && persist());
    for (uint32_t cycle = 0; cycle < 2; cycle++) {
        set(0, ROW_COUNT, 1);
        skein_assert(!persist());
        table->ops->clear(table);
        skein_assert(persist() == (cycle == 0));
    }
    waste->pause_ns = 0;
    skein_assert(persist() && size().file_bytes < MIB);
}

static void
check_too_large(void)
{
    const struct table_disk_stats mostly_free = {.file_bytes = 3000 * MIB,
                                                 .used_bytes = 1000 * MIB};
    const struct table_disk_stats mostly_used = {.file_bytes = 1500 * MIB,
                                                 .used_bytes = 1000 * MIB};
    reopen(true);
    lmdb_table_of(table)->data_bytes = 800 * MIB;
    lmdb_waste_init(lmdb_table_of(table));
    const struct table_waste waste = table->ops->disk->waste(table, &mostly_free);
    skein_assert(!waste.wants_persist && waste.stuck_bytes / MIB == 2000);
    skein_assert(table->ops->disk->waste(table, &mostly_used).stuck_bytes == 0);
}

static int
write_state(void *state, const void *data, size_t count)
{
    wire_put_raw(state, data, count);
    return 0;
}

static void
check_prediction(size_t key_bytes, size_t value_bytes, bool has_long_key)
{
    struct wire_writer state = {0};
    struct table_disk_size predicted = {0};
    reopen(true);
    for (uint32_t i = 0; i < 2 * MIB / (key_bytes + value_bytes + 64); i++) {
        const uint8_t key[2000] = {(uint8_t)(i >> 8), (uint8_t)i};
        skein_assert(table->ops->put(table, key, i == 0 && has_long_key ? sizeof key : key_bytes,
                                     bytes_borrow(buffer, value_bytes)) == 0);
    }
    (void)persist();
    wire_put_raw(&state, "a machine's head\0\0\0\0\0\0\0\0\0\0\0\0", 29);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    skein_assert(table_stream_save(table, snapshot, write_state, &state) == 0);
    table->ops->snapshot_release(snapshot);
    for (uint64_t at = 0; at < state.count;)
        at += table_disk_size_add_state(&predicted, state.data + at, state.count - at);
    double ratio = (double)predicted.bytes / (double)size().file_bytes;
    fprintf(stderr,
            "keys of %zu and values of %zu bytes: %.2f times the state, predicted to %.3f\n",
            key_bytes, value_bytes, (double)size().file_bytes / (double)state.count, ratio);
    skein_assert(size().file_bytes < TABLE_DISK_SIZE_FACTOR_MAX * state.count);
    if (getpagesize() == 4096)
        skein_assert(ratio > 0.96 && ratio < (key_bytes > SEGMENT_BYTES ? 1.25 : 1.03));
    wire_writer_deinit(&state);
}

static int
run(void *unused)
{
    static const size_t value_sizes[] = {0, 100, 1000, 1400, 2100, 4100, LARGE_BYTES};
    check_removals(true);
    check_removals(false);
    check_snapshot();
    check_repeats();
    check_too_large();
    for (size_t i = 0; i < BASE_COUNT_OF(value_sizes); i++)
        check_prediction(24, value_sizes[i], false);
    check_prediction(24, 1400, true);
    check_prediction(400, 10, false);
    check_prediction(1500, 100, false);
    table->ops->close(table);
    return skein_file_remove_tree(top);
}

int
main(void)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    const char *parent = getenv("TMPDIR");
    int result = 1;
    snprintf(top, sizeof top, "%s/skein-lmdb-XXXXXX", parent ? parent : "/tmp");
    if (!mkdtemp(top))
        return 2;
    if (skein_runtime_run(&options, run, NULL, &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    return result != 0;
}
