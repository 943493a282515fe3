/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: in a user's simulation, skein/table.h keeps its limits, a table on disk survives crashes,
 * and a checkpoint of either kind of table loads into the other. */
#include <errno.h>
#include <string.h>

#include "base/units.h"
#include "skein/core.h"
#include "skein/replica.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "tests/support/check.h"

static struct check check;
static char why[SKEIN_WHY_BYTES_MAX];
static const uint8_t zeros[SKEIN_TABLE_KEY_BYTES_MAX + 1];
static struct skein_table_options on_disk = {.dir = "/table", .buffer_bytes = 10000};
static bool done;

static uint64_t
key_count(struct skein_table *table)
{
    struct skein_table_stats stats;
    skein_table_stats(table, &stats);
    return stats.key_count;
}

static void
add_entry(struct skein_table *table)
{
    uint64_t key = key_count(table);
    CHECK(&check, skein_table_put(table, &key, 8, skein_bytes_static(zeros, 3000)) == 0);
}

static int
persist_task(void *table)
{
    return skein_table_persist(table, NULL, 0);
}

static int
keeps_limits(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct skein_table *table;
    struct skein_bytes key, value = {0};
    struct skein_task task;
    struct skein_scope scope;
    CHECK(&check,
          skein_table_open(&table, &(struct skein_table_options){"/no/parent"}, why) == -ENOENT &&
              strstr(why, "/no/parent"));
    CHECK(&check, skein_table_open(&table, &on_disk, why) == 0);
    CHECK(&check, skein_table_put(table, zeros, sizeof(zeros), value) == -SKEIN_ETOOBIG);
    CHECK(&check,
          skein_table_put(table, "", 0, skein_bytes_static(zeros, SIZE_MAX)) == -SKEIN_ETOOBIG);
    CHECK(&check, skein_table_remove(table, zeros, sizeof(zeros)) == -SKEIN_ENOTFOUND);
    CHECK(&check, skein_table_persist(table, zeros, SIZE_MAX) == -SKEIN_ETOOBIG);

    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
    while (skein_table_throttle(table) == 0 && CHECK(&check, key_count(table) < 10))
        add_entry(table);
    skein_scope_init(&scope);
    CHECK(&check,
          skein_task_spawn(&task, &scope, "persist", persist_task, table, SKEIN_STACK_LARGE) == 0);
    skein_yield();
    CHECK(&check, persist_task(table) == -SKEIN_EBUSY);
    while (!skein_table_is_full(table) && CHECK(&check, key_count(table) < 20))
        add_entry(table);
    skein_scope_join(&scope);
    CHECK(&check, !skein_table_is_full(table));

    skein_table_cursor_seek(cursor, &(uint64_t){2}, 8);
    CHECK(&check, skein_table_cursor_next(cursor, &key, &value) == 0);
    skein_table_warm(table, &key, 1);
    skein_table_cursor_seek(cursor, key.data, key.count);
    CHECK(&check, skein_table_cursor_next(cursor, &key, &value) == 0 &&
                      memcmp(key.data, &(uint64_t){2}, 8) == 0);
    skein_table_cursor_close(cursor);
    skein_table_close(table);
    done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
survives_crashes(struct skein_sim *sim, uint32_t node, void *arg)
{
    static uint64_t acknowledged;
    struct skein_table *table;
    struct skein_bytes note = {0};
    CHECK(&check, skein_table_open(&table, &on_disk, why) == 0);
    uint64_t count = key_count(table);
    CHECK(&check, count == acknowledged || count == acknowledged + 1);
    CHECK(&check, count == 0 || (skein_table_note(table, &note) == 0 &&
                                 skein_bytes_equal(note, skein_bytes_static(&count, 8))));
    skein_bytes_unref(&note);
    while (!skein_sim_calm(sim)) {
        acknowledged = count++;
        add_entry(table);
        skein_sleep(skein_deadline_in(SECOND_NS / 20));
        CHECK(&check, skein_table_persist(table, &count, 8) == 0);
    }
    skein_table_close(table);
    done = CHECK(&check, count > 0);
    return skein_sleep(SKEIN_NEVER);
}

static unsigned load_count;

static int
machine_open(void **out_machine, void *options)
{
    return skein_table_open((struct skein_table **)out_machine, options, why);
}

static void
machine_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    add_entry(table);
}

static void
machine_query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, &(uint64_t){key_count(table)}, 8);
}

static int
machine_save(void *table, struct skein_sink *sink)
{
    int rc = skein_table_save(table, sink);
    return rc < 0 ? rc : skein_sink_put(sink, "end", 3);
}

static int
machine_load(void *table, struct skein_source *source)
{
    char end[3];
    CHECK(&check, skein_table_put(table, "old", 3, skein_bytes_static("", 0)) == 0);
    CHECK(&check, skein_table_load(table, source) == 0);
    CHECK(&check, skein_source_get(source, end, 3) == 0 && memcmp(end, "end", 3) == 0);
    load_count++;
    return 0;
}

static void
machine_close(void *table)
{
    skein_table_close(table);
}

static int
loads_checkpoints(struct skein_sim *sim, uint32_t node, void *arg)
{
    static const struct skein_machine_ops ops = {"table",       machine_open, machine_apply,
                                                 machine_query, machine_save, machine_load,
                                                 machine_close};
    struct skein_replica_options options = {.cluster_name = "test",
                                            .node = 1,
                                            .peers = "1=10.0.0.1:7000",
                                            .data_dir = "/data",
                                            .machine = &ops,
                                            .segment_bytes = 1 << 20,
                                            .checkpoint_entries = 30};
    for (uint64_t life = 0; life < 3; life++) {
        struct skein_replica *replica;
        uint64_t count = 1, deadline_ns = skein_deadline_in(60 * SECOND_NS);
        options.machine_config = life == 1 ? &on_disk : NULL;
        if (!CHECK(&check, skein_replica_open(&replica, &options, why) == 0))
            break;
        CHECK(&check, skein_replica_read(replica, "", 0, &count, 8, deadline_ns) == 8);
        CHECK(&check, count == 100 * life && load_count == life);
        for (int i = 0; i < 100; i++)
            CHECK(&check, skein_replica_write(replica, "+", 1, NULL, 0, deadline_ns) == 0);
        skein_replica_close(replica, deadline_ns);
    }
    done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
wait_until_done(struct skein_sim *sim, void *arg)
{
    while (!done)
        skein_sleep(skein_deadline_in(SECOND_NS));
    return 0;
}

static void
simulate(int (*node_main)(struct skein_sim *, uint32_t, void *), uint32_t faults)
{
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = 1,
                                              .node_main = node_main,
                                              .workload_main = wait_until_done,
                                              .faults = faults};
    struct skein_sim_result result;
    done = false;
    CHECK(&check, skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED);
    CHECK(&check, faults == 0 || result.crashes > 2);
}

int
main(void)
{
    simulate(keeps_limits, 0);
    simulate(survives_crashes, SKEIN_SIM_CRASH | SKEIN_SIM_POWER_LOSS);
    simulate(loads_checkpoints, 0);
    return check.failed_count > 0;
}
