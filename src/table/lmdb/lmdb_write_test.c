/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a flush of many transactions is atomic wherever it is interrupted, also twice in a row; a
 * stored journal is replayed, and a corrupt one refused; prefetching finds the right pages; a
 * value that is lent outlasts later flushes; a file that is mostly unused shrinks.
 *
 *   lmdb_write_test SAMPLE.xz
 *   lmdb_write_test SAMPLE --write
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "skein/core.h"
#include "table/lmdb/lmdb_int.h"

#define KEY_COUNT 150u
#define KEY_BYTES 300u
#define VALUE_BYTES 200u
#define FILE_BYTES_MAX (8u << 20)

static char top[256], why[512];

/* ---- every committed state of the file is kept, as a crash would leave it ---- */

struct images {
    struct bytes files[64];
    size_t count;
};
static struct images *recording;

static struct bytes
read_image(int file)
{
    struct stat status;
    skein_assert(fstat(file, &status) == 0);
    uint8_t *data = malloc((size_t)status.st_size);
    skein_assert(data && pread(file, data, (size_t)status.st_size, 0) == status.st_size);
    return bytes_borrow(data, (size_t)status.st_size);
}

/* LMDB calls this when a transaction lacks only its meta page. */
int
fdatasync(int file)
{
    if (recording) {
        skein_assert(recording->count < BASE_COUNT_OF(recording->files));
        recording->files[recording->count++] = read_image(file);
    }
    return 0;
}

static void
write_file(const char *path, struct bytes image)
{
    FILE *file = fopen(path, "wb");
    skein_assert(file && fwrite(image.data, 1, image.count, file) == image.count);
    fclose(file);
}

static int
open_image(struct table **out_table, struct bytes image)
{
    char path[300];
    snprintf(path, sizeof(path), "%s/data.mdb", top);
    write_file(path, image);
    const struct table_lmdb_options options = {
        .dir = top, .map_bytes = 16 << 20, .memory_bytes_max = 64 << 10};
    int verdict = image.count ? table_lmdb_verify(top, why) : 0;
    skein_assert(table_lmdb_open(out_table, &options, why) == verdict);
    return verdict;
}

/* ---- round r removes a fifth of the keys, leaves a fifth, and fills the others with r ---- */

static uint8_t
value_after(uint32_t number, uint8_t round)
{
    while (round > 0 && (number + 2 * round) % 5 == 1)
        round--;
    return (number + 2 * round) % 5 == 0 ? 0 : round;
}

static void
run_round(struct table *table, uint8_t round)
{
    for (uint32_t i = 0; i < KEY_COUNT; i++) {
        uint8_t key[KEY_BYTES] = {(uint8_t)i}, value[VALUE_BYTES];
        memset(value, value_after(i, round), sizeof(value));
        if (value[0] == round)
            skein_assert(table->ops->put(table, key, KEY_BYTES, bytes_borrow(value, VALUE_BYTES)) ==
                         0);
        else if (value[0] != value_after(i, round - 1))
            skein_assert(table->ops->remove(table, key, KEY_BYTES) == 0);
    }
    skein_assert(table->ops->disk->persist(table, bytes_borrow(&round, 1)) == 0);
}

/* Checks that the table is as its note says, and returns that round. */
static uint8_t
check_round(struct table *table)
{
    struct bytes note = {0}, key, value;
    struct table_stats stats;
    uint8_t round = table->ops->disk->note(table, &note) == 0 ? note.data[0] : 0;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    uint64_t count = 0;
    for (uint32_t i = 0; i < KEY_COUNT; i++) {
        if (value_after(i, round) == 0)
            continue;
        skein_assert(table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == i);
        skein_assert(value.count == VALUE_BYTES && value.data[0] == value_after(i, round));
        count++;
    }
    skein_assert(table->ops->cursor_next(cursor, &key, &value) == -SKEIN_ENOTFOUND);
    table->ops->cursor_close(cursor);
    table->ops->stats(table, &stats);
    skein_assert(stats.key_count == count && stats.data_bytes == count * (KEY_BYTES + VALUE_BYTES));
    bytes_unref(&note);
    return round;
}

static bool
has_journal(struct table *base)
{
    const struct lmdb_table *table = lmdb_table_of(base);
    struct lmdb_record record;
    skein_assert(lmdb_record_read(table->view->txn, table->dbi, &record) == 0);
    return record.journal != 0;
}

/* This takes the place of the C library's function. LMDB itself asks sysconf. */
static bool has_small_pages;
int
getpagesize(void)
{
    return has_small_pages ? 1024 : (int)sysconf(_SC_PAGESIZE);
}

/* After a whole flush, earlier releases can open the file, and it has no garbage. */
static void
check_flushed(struct table *base)
{
    const struct lmdb_table *table = lmdb_table_of(base);
    const struct lmdb_view *view = table->view;
    MDB_stat tree;
    MDB_val stored;
    skein_assert(!has_journal(base));
    skein_assert(mdb_stat(view->txn, table->dbi, &tree) == 0 &&
                 tree.ms_entries == table->key_count + 2);
    /* Prefetching also finds the pages of a file from a machine whose pages are larger. */
    has_small_pages = true;
    skein_assert(lmdb_pages_of(view->txn, table->dbi).map == view->pages.map);
    has_small_pages = false;
    for (uint32_t i = 0; i < KEY_COUNT; i++) {
        uint8_t bytes[KEY_BYTES] = {(uint8_t)i};
        struct bytes key = bytes_borrow(bytes, KEY_BYTES);
        const void *leaf = lmdb_page_of(&view->pages, view->root, key, view->pages.depth);
        if (lmdb_find(view->txn, table->dbi, view->root, key, &stored) == 0)
            skein_assert((uintptr_t)stored.mv_data - (uintptr_t)leaf < tree.ms_psize);
    }
}

static unsigned image_count, journal_count;
static const char *sample_to_write;

/* Goes on from @image for two rounds, and then from each state in between. Returns its round. */
static uint8_t
explore(struct bytes image, unsigned crashes_left) /* NOLINT(misc-no-recursion) */
{
    struct table *table;
    struct images images = {0};
    skein_assert(open_image(&table, image) == 0);
    uint8_t first = check_round(table), seen = first;
    image_count++;
    if (has_journal(table) && ++journal_count == 2 && sample_to_write)
        write_file(sample_to_write, image);
    recording = crashes_left ? &images : NULL;
    uint8_t last = first + (crashes_left ? 2 : 1);
    for (uint8_t round = first + 1; round <= last; round++) {
        run_round(table, round);
        skein_assert(check_round(table) == round);
        check_flushed(table);
    }
    recording = NULL;
    table->ops->close(table);
    for (size_t i = 0; i < images.count; i++) {
        uint8_t round = explore(images.files[i], crashes_left - 1);
        skein_assert(round == seen || round == seen + 1);
        seen = round;
        free((void *)images.files[i].data);
    }
    return first;
}

static void
check_sample(const char *path)
{
    static const uint8_t head_of_put[] = {1, KEY_BYTES % 256, KEY_BYTES / 256, 0, 0, VALUE_BYTES};
    struct table *table;
    char command[4200];
    snprintf(command, sizeof(command), "xz -dc '%s'", path);
    FILE *file = popen(command, "r");
    uint8_t *data = mem_alloc(FILE_BYTES_MAX);
    skein_assert(file);
    struct bytes image = bytes_borrow(data, fread(data, 1, FILE_BYTES_MAX, file));
    skein_assert(pclose(file) == 0);
    journal_count = 0;
    skein_assert(explore(image, 0) == 2 && journal_count == 1);
    uint8_t *head = memmem(data, image.count, head_of_put, sizeof(head_of_put));
    skein_assert(head);
    head[0] = 2;
    skein_assert(open_image(&table, image) == -SKEIN_ECORRUPT && strstr(why, top));
    mem_free(data);
}

static void
check_loan(void)
{
    static uint8_t large[100000];
    char dir[300];
    struct table *table;
    struct bytes first = {0}, again;
    snprintf(dir, sizeof(dir), "%s/loan", top);
    const struct table_lmdb_options options = {.dir = dir, .lends = true};
    skein_assert(table_lmdb_open(&table, &options, why) == 0);
    /* So many flushes would reuse the first value's pages. */
    for (int letter = 'a'; letter < 'h'; letter++) {
        memset(large, letter, sizeof(large));
        skein_assert(table->ops->put(table, "k", 1, bytes_borrow(large, sizeof(large))) == 0);
        skein_assert(table->ops->disk->persist(table, bytes_borrow("note", 4)) == 0);
        skein_assert(first.buf || table->ops->get(table, "k", 1, &first) == 0);
        skein_assert(table->ops->get(table, "k", 1, &again) == 0);
        skein_assert(again.count == sizeof(large) && memcmp(again.data, large, again.count) == 0);
        skein_assert((again.data == first.data) == (letter == 'a'));
        bytes_unref(&again);
    }
    memset(large, 'a', sizeof(large));
    skein_assert(memcmp(first.data, large, sizeof(large)) == 0);
    bytes_unref(&first);
    table->ops->close(table);
}

static uint64_t
file_bytes_of(const char *name)
{
    char path[300];
    struct stat status;
    snprintf(path, sizeof(path), "%s/%s", top, name);
    return stat(path, &status) == 0 ? (uint64_t)status.st_size : 0;
}

static void
check_shrinking(bool saves_memory)
{
    static uint8_t large[20 << 20];
    const struct table_lmdb_options options = {.dir = top};
    struct table *table;
    char leftover[300];
    recording = NULL;
    skein_assert(open_image(&table, bytes_borrow("", 0)) == 0);
    if (saves_memory)
        table_lmdb_save_memory(table);
    skein_assert(table->ops->put(table, "k", 1, bytes_borrow(large, sizeof(large))) == 0);
    run_round(table, 1);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    skein_assert(table->ops->remove(table, "k", 1) == 0);
    run_round(table, 2);
    skein_assert(!saves_memory || file_bytes_of("data.mdb") > sizeof(large));
    table->ops->snapshot_release(snapshot);
    run_round(table, 3);
    skein_assert(file_bytes_of("data.mdb") < 1 << 20 && check_round(table) == 3);
    run_round(table, 4);
    table->ops->close(table);
    snprintf(leftover, sizeof(leftover), "%s/data.mdb.smaller", top);
    skein_assert(mkdir(leftover, 0700) == 0 && table_lmdb_open(&table, &options, why) == 0);
    skein_assert(check_round(table) == 4 && access(leftover, F_OK) != 0);
    table->ops->close(table);
}

/* A snapshot that was taken of the read-only file outlasts the flushes that could reuse its pages.
 */
static void
check_saving_memory(void)
{
    struct table *table;
    struct bytes key, value;
    skein_assert(open_image(&table, bytes_borrow("", 0)) == 0);
    table_lmdb_save_memory(table);
    run_round(table, 1);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    for (uint8_t round = 2; round < 8; round++)
        run_round(table, round);
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    for (uint32_t i = 0; i < KEY_COUNT; i++)
        skein_assert(value_after(i, 1) == 0 ||
                     (table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == i &&
                      value.data[0] == 1));
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    run_round(table, 8);
    skein_assert(lmdb_table_of(table)->read_only && check_round(table) == 8);
    table->ops->close(table);
}

static int
run(void *sample)
{
    explore(bytes_borrow("", 0), 2);
    printf("%u states, %u with a journal\n", image_count, journal_count);
    skein_assert(journal_count > 10);
    if (!sample_to_write)
        check_sample(sample);
    check_loan();
    check_shrinking(false);
    check_shrinking(true);
    check_saving_memory();
    return 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    const char *parent = getenv("TMPDIR");
    char command[300];
    int result = 1;
    /* LMDB's format depends on the machine. */
    if (getpagesize() != 4096 || __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__)
        return 77;
    snprintf(top, sizeof(top), "%s/skein-lmdb-XXXXXX", parent ? parent : "/tmp");
    if (argc < 2 || !mkdtemp(top))
        return 2;
    sample_to_write = argc > 2 ? argv[1] : NULL;
    if (skein_runtime_run(&options, run, argv[1], &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    snprintf(command, sizeof(command), "rm -rf '%s'", top);
    return system(command) != 0 || result != 0;
}
