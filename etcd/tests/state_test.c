/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: stored commands keep their replies and rows; old reads are right at every stage of a sweep,
 * which leaves nothing behind; a change wakes exactly those who wait for its key; the index gives
 * watches exactly the events of the history.
 *
 *   etcd_state_test SAMPLE...
 */
#include <stdio.h>
#include <stdlib.h>

#include "etcd/api/slices.h"
#include "etcd/state/history.h"
#include "etcd/state/machine.h"
#include "skein/runtime.h"

#define REVISION_COUNT 6000
#define KEY_COUNT 3
#define SUBSCRIBER_COUNT 60

#define REQUIRE(condition) require((condition), #condition, __LINE__)

static void
require(bool holds, const char *text, int line)
{
    if (holds)
        return;
    fprintf(stderr, "state_test.c:%d: %s\n", line, text);
    exit(1);
}

static unsigned
below(unsigned count)
{
    static uint64_t state = 1;
    state = state * UINT64_C(6364136223846793005) + 1;
    return (unsigned)(state >> 33) % count;
}

static struct etcd_store *
open_store(void)
{
    void *store = NULL;
    REQUIRE(etcd_machine_ops.open(&store, &(struct etcd_machine_config){0}) == 0);
    return store;
}

/* ---- the stored sample ---- */

static void
print_hex(FILE *to, const char *label, struct etcd_span bytes)
{
    fputs(label, to);
    for (size_t i = 0; i < bytes.count; i++)
        fprintf(to, "%s%02x", i == 0 ? " " : "", bytes.data[i]);
    fputc('\n', to);
}

static void
replay(struct etcd_store *store, const char *hex, FILE *to)
{
    struct etcd_buffer command = {0}, out = {0};
    for (; hex[0] && hex[1]; hex += 2)
        etcd_put_raw(&command, &(uint8_t){strtoul((char[]){hex[0], hex[1], 0}, NULL, 16)}, 1);
    enum etcd_error error =
        etcd_command_apply(store, etcd_buffer_span(&command), store->meta.time_ms + 1, &out);
    fprintf(to, "  error %d, revision %lld", error, (long long)store->meta.revision);
    print_hex(to, "", etcd_buffer_span(&out));
    etcd_buffer_deinit(&command);
    etcd_buffer_deinit(&out);
}

static void
print_rows(struct etcd_store *store, FILE *to)
{
    struct etcd_rows rows;
    etcd_store_write_meta(store);
    etcd_rows_open(&rows, store, (struct etcd_row){0});
    while (etcd_rows_next(&rows)) {
        print_hex(to, "  key", rows.key);
        print_hex(to, "    value", rows.value);
    }
    etcd_rows_close(&rows);
}

/* The sample's indented lines are what the others must give. */
static void
test_sample(const char *path)
{
    struct etcd_store *store = open_store();
    struct etcd_buffer expected = {0};
    char line[1024], *actual;
    size_t actual_bytes;
    FILE *from = fopen(path, "r"), *to = open_memstream(&actual, &actual_bytes);
    REQUIRE(from && to);
    while (fgets(line, sizeof(line), from)) {
        etcd_put_raw(&expected, line, strlen(line));
        if (line[0] != ' ')
            fputs(line, to);
        if (strncmp(line, "apply ", 6) == 0)
            replay(store, line + 6, to);
        else if (strcmp(line, "rows\n") == 0)
            print_rows(store, to);
    }
    fclose(from);
    fclose(to);
    bool is_same = etcd_compare(etcd_buffer_span(&expected), etcd_text(actual)) == 0;
    if (!is_same)
        fputs(actual, stdout);
    REQUIRE(is_same && store->meta.revision > 1 && store->failure == 0);
    free(actual);
    etcd_buffer_deinit(&expected);
    etcd_machine_ops.close(store);
}

/* ---- history ---- */

static struct etcd_span
key_of(size_t index)
{
    return (struct etcd_span){(const uint8_t *)"abc" + index, 1};
}

static void
check_read(struct etcd_store *store, int64_t revision, const int64_t expected[KEY_COUNT])
{
    int64_t found[KEY_COUNT] = {0};
    struct etcd_scan scan;
    etcd_scan_open(&scan, store, (struct etcd_keys){etcd_text("a"), etcd_text("z")}, revision);
    while (etcd_scan_next(&scan)) {
        struct etcd_record record = etcd_record_get(store, scan.change.at);
        found[scan.key.data[0] - 'a'] = record.change.at.revision;
        etcd_record_release(&record);
    }
    etcd_scan_close(&scan);
    REQUIRE(memcmp(found, expected, sizeof(found)) == 0);
}

static void
test_history(void)
{
    static int64_t modified[REVISION_COUNT + 1][KEY_COUNT];
    struct etcd_store *store = open_store();
    struct etcd_change old;
    int64_t floor = 1;
    for (int64_t revision = 2; revision <= REVISION_COUNT; revision++) {
        memcpy(modified[revision], modified[revision - 1], sizeof(modified[0]));
        /* One revision may change a key twice. */
        for (unsigned count = 1 + below(2); count > 0; count--) {
            unsigned key = below(KEY_COUNT);
            bool deletes = etcd_key_get(store, key_of(key), &old) && below(3) < key;
            if (deletes)
                etcd_key_delete(store, key_of(key), &old);
            else
                etcd_key_put(store, key_of(key), &old, etcd_text("value"), below(3));
            modified[revision][key] = deletes ? 0 : revision;
        }
        etcd_revision_end(store);
        if (revision > REVISION_COUNT / 3 && below(20) == 0)
            etcd_history_raise_floor(store, floor += below(revision - floor + 1));
        etcd_history_sweep(store, below(8));
        int64_t read = floor + below(revision - floor + 1);
        check_read(store, read, modified[read]);
    }
    for (size_t key = 0; key < KEY_COUNT; key++)
        if (etcd_key_get(store, key_of(key), &old))
            etcd_key_delete(store, key_of(key), &old);
    etcd_revision_end(store);
    etcd_history_raise_floor(store, ++store->meta.revision);
    etcd_history_sweep(store, SIZE_MAX);
    struct skein_table_stats stats;
    skein_table_stats(store->table, &stats);
    REQUIRE(stats.key_count == 0 && store->failure == 0);
    REQUIRE(store->meta.live_bytes == 0 && store->meta.history_bytes == 0);
    etcd_machine_ops.close(store);
}

/* ---- interests ---- */

static struct etcd_span
any_key(void)
{
    return (struct etcd_span){(const uint8_t *)"\0aabacadbbcbdccdd\0e" + below(18), 1 + below(2)};
}

static void
ignore(struct etcd_subscriber *subscriber, int64_t revision)
{
}

static void
test_interests(void)
{
    struct etcd_interests interests;
    struct etcd_subscriber all[SUBSCRIBER_COUNT] = {0};
    etcd_interests_init(&interests, UINT64_MAX);
    struct etcd_observer observer = etcd_interests_observer(&interests);
    for (int64_t revision = 1; revision < 20000; revision++) {
        struct etcd_subscriber *replaced = &all[below(SUBSCRIBER_COUNT)];
        struct etcd_keys keys = {.key = any_key()};
        if (below(2))
            keys.end = any_key();
        etcd_unsubscribe(&interests, replaced);
        replaced->wake = ignore;
        REQUIRE(etcd_keys_is_empty(keys) || etcd_subscribe(&interests, replaced, keys));
        for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
            if (all[i].interest && !all[i].sleeps)
                etcd_subscriber_sleep(&all[i]);
        struct etcd_span key = any_key();
        observer.on_change(observer.arg, key, revision);
        for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
            REQUIRE(!all[i].interest ||
                    all[i].sleeps != etcd_keys_contain(all[i].interest->keys, key));
    }
    for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
        etcd_unsubscribe(&interests, &all[i]);
    REQUIRE(interests.budget.used_bytes == 0);
}

/* ---- the index ---- */

#define BUSY_REVISION_COUNT 600

static struct etcd_span
numbered_key(unsigned number, char out[8])
{
    snprintf(out, 8, "%03u", number);
    return etcd_text(out);
}

/* Most changes are of one key, and one revision is too large for the index. */
static void
add_revision(struct etcd_store *store)
{
    for (unsigned count = store->meta.revision == 300 ? 3000 : 1 + below(20); count > 0; count--) {
        char text[8];
        struct etcd_change old;
        struct etcd_span key = numbered_key(below(4) ? 500 : below(1000), text);
        if (etcd_key_get(store, key, &old) && below(3) == 0)
            etcd_key_delete(store, key, &old);
        else
            etcd_key_put(store, key, &old, etcd_text("value"), 0);
    }
    etcd_revision_end(store);
}

/* Compares the slices from @first on with a plain walk. */
static void
check_events(struct etcd_slices *slices, struct etcd_store *store,
             const struct etcd_interest *interest, int64_t first, int64_t last)
{
    enum { KV = 2 };
    struct etcd_buffer found = {0}, expected = {0};
    struct etcd_rows rows;
    struct etcd_record record;
    struct etcd_field event;
    etcd_history_open(&rows, store, (struct etcd_position){first, 0});
    while (etcd_history_next(&rows, &record) && record.change.at.revision <= last)
        if (etcd_keys_contain(interest->keys, etcd_record_key(&record)))
            etcd_put_bytes(&expected, KV, record.pair);
    etcd_rows_close(&rows);
    while (first <= last) {
        const struct etcd_slice *slice = etcd_slice_get(slices, store, interest, 0, first, last);
        REQUIRE(slice->last >= first && slice->last <= last);
        for (struct etcd_span rest = etcd_buffer_span(&slice->events);
             etcd_take_field(&rest, &event);)
            etcd_put_bytes(&found, KV, etcd_find_field(event.bytes, KV).bytes);
        first = slice->last + 1;
    }
    REQUIRE(etcd_compare(etcd_buffer_span(&found), etcd_buffer_span(&expected)) == 0);
    etcd_buffer_deinit(&found);
    etcd_buffer_deinit(&expected);
}

static void
test_index(size_t bytes_max)
{
    static struct etcd_slices slices;
    struct etcd_store *store = open_store();
    struct etcd_pool pool = {0};
    const struct etcd_interests interests = {0};
    etcd_slices_init(&slices, &pool, &interests, bytes_max);
    for (uint64_t id = 1; store->meta.revision < BUSY_REVISION_COUNT; id++) {
        char key[8], end[8];
        unsigned number = below(4) ? below(950) : 490;
        struct etcd_interest interest = {.keys.key = numbered_key(number, key), .id = id};
        if (below(2))
            interest.keys.end = numbered_key(number + 1 + below(40), end);
        for (unsigned i = 0; i < 6; i++)
            add_revision(store);
        if (below(25) == 0)
            etcd_history_raise_floor(store, store->meta.revision / 2);
        etcd_history_sweep(store, SIZE_MAX);
        int64_t oldest = store->meta.floor > 0 ? store->meta.floor : 1;
        int64_t first = oldest + below(store->meta.revision - oldest + 1);
        check_events(&slices, store, &interest, first,
                     store->meta.revision - below((store->meta.revision - first) / 4 + 1));
        REQUIRE(slices.index.pool.used_bytes <= bytes_max);
    }
    REQUIRE(slices.index.read_count > 0 && store->failure == 0);
    etcd_slices_clear(&slices);
    etcd_index_clear(&slices.index);
    REQUIRE(slices.index.pool.used_bytes == 0);
    etcd_machine_ops.close(store);
}

static int
test_all(void *samples)
{
    for (char **path = samples; *path; path++)
        test_sample(*path);
    test_index(64 << 10);
    test_index(64 << 20);
    test_history();
    test_interests();
    return 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES];
    int result = 1;
    REQUIRE(argc > 1 && skein_runtime_run(&options, test_all, argv + 1, &result, why) == 0);
    return result;
}
