/* SPDX-License-Identifier: Apache-2.0 */
/* A program's cold table: which calls of skein/table.h block the shard, and how often. */
#include "replica/api/table_machine.h"
#include "skein/machine.h"
#include "skein/table.h"
#include "table/cold.h"
#include "tests/scenario/fixture/host.h"

#define ROW_COUNT 600u
#define VALUE_BYTES 3000u

static unsigned blocked_count;

static void
count_read(struct table_cold_judge *judge)
{
    blocked_count++;
}

/* Each row's value has a page of its own, and begins with the number of another row. */
static struct skein_table *
open_cold(void)
{
    static struct table_cold_judge judge = {count_read};
    const struct skein_table_options options = {.dir = "/table"};
    struct skein_table *table = NULL;
    EXPECT_THAT(skein_table_open(&table, &options, NULL) == 0, "no table");
    for (uint32_t row = 0; row < ROW_COUNT; row++) {
        const uint32_t value[VALUE_BYTES / 4] = {(row + 7) % ROW_COUNT};
        EXPECT_THAT(skein_table_write(table, &row, 4, value, sizeof value) == 0, "no put");
    }
    EXPECT_THAT(skein_table_persist(table, "n", 1) == 0, "no persist");
    skein_table_close(table);
    table_cold_judge_set(&judge);
    EXPECT_THAT(skein_table_open(&table, &options, NULL) == 0, "the table is lost");
    blocked_count = 0;
    return table;
}

static void
close_cold(struct skein_table *table)
{
    skein_table_close(table);
    table_cold_judge_set(NULL);
}

static void
walk(struct skein_table *table, struct skein_bytes *value)
{
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
    struct skein_bytes key;
    unsigned count = 0;
    for (; skein_table_cursor_next(cursor, &key, value) == 0; count++)
        EXPECT_THAT(!value || (value->data && value->count == VALUE_BYTES), "a wrong value");
    skein_table_cursor_close(cursor);
    EXPECT_THAT(count == ROW_COUNT, "%u rows", count);
}

HOST_SCENARIO(cursors_read_ahead_and_can_skip_values)
{
    struct skein_table *table = open_cold();
    walk(table, NULL);
    unsigned for_keys = blocked_count;
    walk(table, &(struct skein_bytes){0});
    EXPECT_THAT(blocked_count > 2 * for_keys, "the walk over the keys has read values");
    EXPECT_THAT(blocked_count < ROW_COUNT / 20, "%u waits", blocked_count);
    close_cold(table);
}

HOST_SCENARIO(a_snapshot_that_waits_never_blocks)
{
    struct skein_table *table = open_cold(), *snapshot = skein_table_snapshot(table);
    uint32_t row = 300;
    skein_table_allow_waits(snapshot);
    EXPECT_THAT(skein_table_read(snapshot, &row, 4, &row, 4) > 0 && row == 307, "a wrong value");
    walk(snapshot, &(struct skein_bytes){0});
    EXPECT_THAT(blocked_count == 0, "%u waits", blocked_count);
    skein_table_close(snapshot);
    close_cold(table);
}

/* Removes a chain of rows, each of which names the next. */
static void
remove_chain(void *unused, struct skein_table *table, size_t index)
{
    uint32_t row = (uint32_t)index, next = 0;
    for (unsigned i = 0; i < 20; i++, row = next)
        if (skein_table_read(table, &row, 4, &next, 4) < 0 ||
            skein_table_remove(table, &row, 4) < 0)
            return;
}

HOST_SCENARIO(only_unrehearsed_work_blocks)
{
    struct skein_table *table = open_cold();
    struct skein_table_stats stats;
    remove_chain(NULL, table, 6);
    EXPECT_THAT(blocked_count >= 20, "the table is not cold");
    blocked_count = 0;
    skein_table_rehearse(table, remove_chain, NULL, 5);
    skein_table_stats(table, &stats);
    EXPECT_THAT(stats.key_count == ROW_COUNT - 20, "the rehearsal has changed the table");
    for (size_t i = 0; i < 5; i++)
        remove_chain(NULL, table, i);
    skein_table_stats(table, &stats);
    EXPECT_THAT(stats.key_count == ROW_COUNT - 120 && blocked_count == 0, "%u waits",
                blocked_count);
    close_cold(table);
}

/* A dry run finds such rows in memory, and so fetches nothing for them. */
HOST_SCENARIO(removing_rows_that_were_just_written_never_blocks)
{
    struct skein_table *table = open_cold();
    for (uint32_t row = ROW_COUNT - 50; row < ROW_COUNT + 50; row++)
        EXPECT_THAT(skein_table_write(table, &row, 4, "v", 1) == 0, "no put");
    for (unsigned i = 0; i < 100; i++) /* here the simulated table loses its pages */
        EXPECT_THAT(skein_table_throttle(table) == 0, "the table is full");
    blocked_count = 0;
    for (uint32_t row = ROW_COUNT - 50; row < ROW_COUNT + 50; row++)
        EXPECT_THAT(skein_table_remove(table, &row, 4) == 0, "no removal");
    EXPECT_THAT(blocked_count == 0, "%u waits", blocked_count);
    EXPECT_THAT(skein_table_persist(table, "m", 1) == 0, "no persist");
    for (uint32_t row = 0; row < ROW_COUNT + 50; row++)
        EXPECT_THAT((skein_table_read(table, &row, 4, NULL, 0) > 0) == (row < ROW_COUNT - 50),
                    "row %u is wrong", row);
    close_cold(table);
}

/* ---- a state machine that makes dry runs of its commands ---- */

static void
apply_chain(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    remove_chain(NULL, table, *(const uint8_t *)command->data);
}

static void
dry_run_command(void *commands, struct skein_table *scratch, size_t index)
{
    apply_chain(scratch, (const struct skein_command *)commands + index, NULL);
}

static int
read_ahead(void *table)
{
    const struct skein_command *commands;
    size_t count = skein_command_upcoming(&commands);
    skein_table_rehearse(table, dry_run_command, (void *)commands, count);
    return 0;
}

static int
adopt_table(void **out_machine, const char *dir, void *table)
{
    *out_machine = table;
    return 0;
}

static int
no_position(void *table, struct skein_bytes *out_position)
{
    return -SKEIN_ENOTFOUND;
}

static void
run_replica(void *table)
{
    struct skein_machine_ops ops = {.name = "chains", .apply = apply_chain, .query = apply_chain};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    table_machine_complete(&ops, &extras);
    extras.open_durable = adopt_table;
    extras.position = no_position;
    extras.throttle = read_ahead;
    const struct skein_replica_options options = {
        "cold", 1, "1=127.0.0.1:7101", "/replica", &ops, table, .segment_bytes = 1 << 20};
    struct skein_replica *replica = NULL;
    struct skein_table_stats stats;
    char why[SKEIN_WHY_BYTES_MAX];
    EXPECT_THAT(skein_replica_open_with(&replica, &options, &extras, why) == 0, "%s", why);
    EXPECT_THAT(skein_replica_write(replica, "\3", 1, why, sizeof why, SKEIN_NEVER) == 0,
                "no write");
    skein_table_stats(table, &stats);
    EXPECT_THAT(stats.key_count == ROW_COUNT - 20 && blocked_count == 0, "%u waits", blocked_count);
    skein_replica_close(replica, SKEIN_NEVER);
}

HOST_SCENARIO(a_machine_reads_ahead_for_its_next_entry)
{
    const struct skein_command *commands;
    struct skein_scope scope;
    EXPECT_THAT(skein_command_upcoming(&commands) == 0, "there are commands outside `throttle`");
    skein_scope_init(&scope);
    EXPECT_THAT(skein_spawn(&scope, "replica", run_replica, open_cold(), SKEIN_STACK_LARGE) == 0,
                "no fiber");
    skein_scope_join(&scope);
    table_cold_judge_set(NULL);
}
