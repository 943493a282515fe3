/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a table of skein/table.h returns the memory of deleted rows of every size, also while it is
 * idle, and never disturbs a reader or a snapshot. */
#include "table/compactor.h"

#include "skein/runtime.h"
#include "table/api.h"
#include "table/memtable.h"
#include "tests/support/clock_cases.h"

#define ROW_COUNT_MAX 100000u
#define VALUE_BYTES_MAX 1500000u

static struct skein_table *table;
static uint32_t lengths[ROW_COUNT_MAX];     /* 0: the row is absent */
static uint8_t text[VALUE_BYTES_MAX + 256]; /* a value begins at the last byte of its number */

static uint32_t
draw(uint32_t below)
{
    static uint64_t state = 1;
    state = state * UINT64_C(6364136223846793005) + 1;
    return (uint32_t)(state >> 33) % below;
}

static void
set_row(uint32_t number, uint32_t bytes)
{
    uint64_t key = __builtin_bswap64(number);
    struct bytes value = bytes_copy(text + number % 256, bytes);
    if (bytes)
        EXPECT(skein_table_put(table, &key, 8, bytes_to_public(value)) == 0);
    else if (lengths[number])
        EXPECT(skein_table_remove(table, &key, 8) == 0);
    bytes_unref(&value);
    lengths[number] = bytes;
}

static struct skein_bytes
get_row(struct skein_table *from, uint32_t number)
{
    uint64_t key = __builtin_bswap64(number);
    struct skein_bytes value = {0};
    (void)!skein_table_get(from, &key, 8, &value);
    return value;
}

/* It releases @value. */
static void
expect_value(struct skein_bytes value, uint32_t number, uint32_t bytes)
{
    EXPECT(value.count == bytes && (!bytes || memcmp(value.data, text + number % 256, bytes) == 0));
    skein_bytes_unref(&value);
}

static void
expect_rows(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        expect_value(get_row(table, i), i, lengths[i]);
}

static void
fill(uint32_t count, uint32_t bytes)
{
    for (uint32_t i = 0; i < count; i++)
        set_row(i, bytes - draw(bytes / 8));
}

static void
thin_out(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (i % 10)
            set_row(i, 0);
}

static const struct heap *
heap(void)
{
    return BASE_CONTAINER_OF(table->inner, struct memtable, base)->slabs.heap;
}

static bool
is_compact(void)
{
    struct skein_table_stats stats;
    skein_table_stats(table, &stats);
    return heap()->used_bytes + heap()->free_bytes < stats.memory_bytes / 4 * 5 + (200u << 10);
}

static void
an_idle_table_shrinks_at_every_size(void)
{
    static const uint32_t sizes[] = {40, 300, 3000, 40000, 400000, VALUE_BYTES_MAX};
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++) {
        uint32_t count = (16u << 20) / (sizes[i] + 200);
        fill(count, sizes[i]);
        sleep_ms(5000);
        thin_out(count);
        EXPECT(sizes[i] > 40000 || !is_compact());
        sleep_ms(3000);
        EXPECT(is_compact());
        expect_rows(count);
        skein_table_clear(table);
        memset(lengths, 0, sizeof(lengths));
        sleep_ms(3000);
        EXPECT(heap()->used_bytes + heap()->free_bytes < 200u << 10);
    }
}

static void
a_busy_table_waits_unless_it_is_hurried(void)
{
    for (int hurries = 0; hurries < 2; hurries++) {
        fill(5000, 1000);
        sleep_ms(5000);
        thin_out(5000);
        (void)lap_ms();
        if (hurries)
            table_compactor_hurry();
        for (int i = 0; i < 1000 && !is_compact() && sleep_ms(10); i++)
            set_row(0, 1000);
        uint64_t took_ms = lap_ms();
        EXPECT(is_compact() && (hurries ? took_ms < 100 : took_ms > 1000));
    }
}

static void
growing_values_use_the_memory_of_smaller_ones(void)
{
    fill(20000, 1000);
    uint64_t full_bytes = heap()->used_bytes + heap()->free_bytes;
    for (uint32_t i = 0; i < 20000; i++) {
        if (i % 10)
            set_row(i, i % 50 == 1 ? 40000 : 0);
        if (i % 50 == 0 && sleep_ms(2) &&
            !EXPECT(heap()->used_bytes + heap()->free_bytes < full_bytes / 4 * 5))
            return;
    }
    expect_rows(20000);
}

static void
nothing_moves_under_a_snapshot(void)
{
    struct skein_bytes key, value;
    uint64_t middle = __builtin_bswap64(2500);
    fill(5000, 1000);
    thin_out(5000);
    struct skein_table *snapshot = skein_table_snapshot(table);
    struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, &middle, 8);
    EXPECT(skein_table_cursor_next(cursor, &key, &value) == 0);
    table_compactor_hurry();
    sleep_ms(60000);
    EXPECT(!is_compact());
    expect_value(value, 2500, lengths[2500]);
    skein_table_cursor_close(cursor);
    skein_table_close(snapshot);
    sleep_ms(3000);
    EXPECT(is_compact());
    expect_rows(5000);
}

static void
readers_keep_their_values(void)
{
    struct skein_bytes held[250];
    fill(5000, 1000);
    for (uint32_t i = 0; i < BASE_COUNT_OF(held); i++)
        held[i] = get_row(table, 20 * i);
    thin_out(5000);
    sleep_ms(10000);
    EXPECT(!is_compact());
    for (uint32_t i = 0; i < BASE_COUNT_OF(held); i++)
        expect_value(held[i], 20 * i, lengths[(size_t)20 * i]);
    sleep_ms(20000);
    EXPECT(is_compact());
    held[0] = get_row(table, 4000);
    skein_table_close(table);
    table = NULL;
    expect_value(held[0], 4000, lengths[4000]);
}

static void
values_are_shared_while_others_hold_them(void)
{
    enum { FIRST = 1024, COUNT = 1024, BYTES = 10000 };
    struct bytes values[256];
    fill(FIRST, 1000);
    for (uint32_t i = 0; i < 256; i++)
        values[i] = bytes_copy(text + i, BYTES);
    for (uint32_t i = FIRST; i < FIRST + COUNT; i++) {
        uint64_t key = __builtin_bswap64(i);
        EXPECT(skein_table_put(table, &key, 8, bytes_to_public(values[i % 256])) == 0);
        lengths[i] = BYTES;
    }
    for (uint32_t i = 0; i < 256; i++)
        bytes_unref(&(struct bytes){.buf = values[i].buf});
    fill(FIRST, 1000);
    sleep_ms(10000);
    for (uint32_t i = FIRST; i < FIRST + COUNT; i++) {
        struct skein_bytes value = get_row(table, i);
        EXPECT(value.data == values[i % 256].data);
        expect_value(value, i, BYTES);
    }
    /* A value that is left with one row joins the heap. */
    for (uint32_t i = FIRST + 256; i < FIRST + COUNT; i++)
        set_row(i, 0);
    fill(FIRST, 1000);
    EXPECT(heap()->used_bytes > (uint64_t)256 * BYTES);
    expect_rows(FIRST + COUNT);
}

/* Peeking gives the rows shortcuts, which must follow them. */
static void
changes_between_the_steps_agree_with_a_model(void)
{
    enum { COUNT = 20000 };
    struct skein_table *snapshot = NULL;
    for (uint32_t round = 0; round < 600; round++) {
        uint32_t number = draw(COUNT), bytes = lengths[number];
        struct skein_bytes held = get_row(table, number);
        set_row(number, 0);
        for (uint32_t i = 0; i < 300; i++) {
            uint64_t key = __builtin_bswap64(draw(COUNT));
            set_row(draw(COUNT), round / 100 % 2 ? 0 : draw(100u << round / 100));
            (void)table->inner->ops->peek(table->inner, &key, 8, &(size_t){0});
        }
        skein_table_close(snapshot);
        snapshot = draw(10) == 0 ? skein_table_snapshot(table) : NULL;
        if (round % 100 == 99)
            expect_rows(COUNT);
        sleep_ms(round % 25 ? 1 : 1200);
        expect_value(held, number, bytes);
    }
    skein_table_close(snapshot);
    sleep_ms(20000);
    EXPECT(is_compact());
    expect_rows(COUNT);
}

static void
only_turnover_under_a_snapshot_is_reported(void)
{
    const struct skein_bytes value = skein_bytes_static(text, 10000);
    fill(1000, 10000);
    struct skein_table *snapshot = skein_table_snapshot(table);
    for (uint64_t i = 0; i < 500; i++)
        EXPECT(skein_table_put(table, &(uint64_t){__builtin_bswap64(i)}, 8, value) == 0);
    EXPECT(table_memory().turnover_bytes == 0);
    for (uint64_t i = 500; i < 1000; i++) {
        set_row((uint32_t)i, 0);
        EXPECT(skein_table_put(table, &i, 8, value) == 0);
    }
    EXPECT(table_memory().turnover_bytes > 0);
    skein_table_close(snapshot);
    for (int i = 0; i < 3000 && table_memory().turnover_bytes > 0; i++)
        sleep_ms(10);
    EXPECT(table_memory().turnover_bytes == 0);
}

static void
around(clock_case_fn *body)
{
    memset(lengths, 0, sizeof(lengths));
    EXPECT(skein_table_open(&table, NULL, NULL) == 0);
    body();
    skein_table_close(table);
}

/* A simulated table publishes no figures. */
static int
run_in_real_time(void *arg)
{
    around(only_turnover_under_a_snapshot_is_reported);
    return 0;
}

int
main(void)
{
    clock_case_fn *cases[] = {an_idle_table_shrinks_at_every_size,
                              a_busy_table_waits_unless_it_is_hurried,
                              growing_values_use_the_memory_of_smaller_ones,
                              nothing_moves_under_a_snapshot,
                              readers_keep_their_values,
                              values_are_shared_while_others_hold_them,
                              changes_between_the_steps_agree_with_a_model};
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (uint8_t)(1 + draw(255));
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    options.shard_count = 1;
    options.pin = false;
    options.stall_ns = SKEIN_NEVER;
    EXPECT(skein_runtime_run(&options, run_in_real_time, NULL, &result, why) == 0);
    return CLOCK_CASES_RUN(cases, around);
}
