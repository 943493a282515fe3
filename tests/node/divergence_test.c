/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the simulator fails a service whose replicas or versions differ under the edition in force,
 * although its workload checks nothing, and passes one that differs only in how it stores its
 * state. Nodes 1 and 2 run the first version, and node 3 runs the variant.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "skein/feed.h"
#include "skein/table.h"
#include "tests/node/sites.h"

enum variant {
    FIRST,
    ASKS_EDITION, /* adds two, but only under its own edition */
    ADDS_TWO,
    REPLIES_MORE,
    EMITS_MORE,
    WRITES_TWICE, /* and removes a missing row */
    PADS,         /* stores a longer value, and has a digest_value that ignores the rest */
    PADS_ADDING_TWO,
    REORDERS, /* saves and answers in another order */
    MIGRATES_BY_CLOCK
};

static struct world {
    enum variant variant;
    uint16_t edition; /* of the variant */
    bool is_table, is_done;
} world;

static uint8_t
step_of(enum variant variant)
{
    bool adds_two = variant == ADDS_TWO || variant == PADS_ADDING_TWO ||
                    (variant == ASKS_EDITION && skein_command_edition() >= 2);
    return adds_two ? 2 : 1;
}

/* ---- a counter in a table ---- */

static void
apply_as(enum variant variant, void *table, struct skein_reply *reply)
{
    uint8_t value[2] = {0};
    skein_table_read(table, "n", 1, value, 1);
    if (variant == WRITES_TWICE) {
        skein_table_write(table, "n", 1, "interim", 7);
        (void)!skein_table_remove(table, "missing", 7);
    }
    value[0] += step_of(variant);
    skein_table_write(table, "n", 1, value, variant == PADS || variant == PADS_ADDING_TWO ? 2 : 1);
    CHECK(&check, skein_feed_emit("n", 1, "++", variant == EMITS_MORE ? 2 : 1) == 0);
    skein_reply_put(reply, "ok!", variant == REPLIES_MORE ? 3 : 2);
}

static void
apply_first(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    apply_as(FIRST, table, reply);
}

static void
apply_variant(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    apply_as(world.variant, table, reply);
}

static void
query_nothing(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static bool
first_byte(const void *value, size_t count, struct skein_reply *out)
{
    skein_reply_put(out, value, 1);
    return true;
}

static void
migrate_by_clock(void *table, uint16_t edition, const struct skein_command *step,
                 struct skein_reply *next)
{
    skein_table_write(table, "t", 1, &(uint64_t){skein_wall_ns()}, sizeof(uint64_t));
}

/* ---- a counter that is not a table ---- */

struct counter {
    enum variant variant;
    uint8_t value;
};

static int
counter_open(void **out_machine, void *config)
{
    struct counter *counter = *out_machine = skein_zalloc(sizeof *counter);
    counter->variant = *(const enum variant *)config;
    return 0;
}

static void
counter_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counter *counter = machine;
    counter->value += step_of(counter->variant);
    skein_reply_put(reply, "ok!", counter->variant == REPLIES_MORE ? 3 : 2);
}

static void
encode(const struct counter *counter, uint8_t out_bytes[2])
{
    bool is_reversed = counter->variant == REORDERS;
    out_bytes[is_reversed] = counter->value;
    out_bytes[!is_reversed] = 0;
}

static void
counter_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    encode(machine, skein_reply_reserve(reply, 2));
}

static int
counter_save(void *machine, struct skein_sink *sink)
{
    uint8_t bytes[2];
    encode(machine, bytes);
    return skein_sink_put(sink, bytes, sizeof bytes);
}

static int
counter_load(void *machine, struct skein_source *source)
{
    uint8_t bytes[2] = {0};
    int rc = skein_source_get(source, bytes, sizeof bytes);
    ((struct counter *)machine)->value = bytes[0] | bytes[1];
    return rc;
}

/* ---- running ---- */

static void
use(struct site *site)
{
    struct skein_partition_request request = {.command = "+", .command_bytes = 1};
    for (unsigned i = 0; i < 12; i++, pause_ms(100)) {
        request.write = i % 2;
        request.level = request.write ? 0 : SKEIN_READ_STALE;
        request.stale_ns = request.write ? 0 : SECOND_NS;
        while (submit(site, request) < 0)
            pause_ms(50);
    }
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    bool is_variant = number == 3 || world.variant == MIGRATES_BY_CLOCK;
    enum variant variant = is_variant ? world.variant : FIRST;
    struct skein_machine_ops ops = {"counter",    counter_open, counter_apply, counter_query,
                                    counter_save, counter_load, skein_free};
    struct site site = {
        sim, number, {.machine = &ops, .machine_config = &variant}, SKEIN_MACHINE_EXTRAS_INIT};
    if (world.is_table) {
        ops = (struct skein_machine_ops){
            "counter", .apply = is_variant ? apply_variant : apply_first, .query = query_nothing};
        site.extras.feed_edition = 1;
    }
    ops.edition = is_variant ? world.edition : 1;
    if (variant == PADS || variant == PADS_ADDING_TWO)
        site.extras.digest_value = first_byte;
    if (variant == MIGRATES_BY_CLOCK)
        site.extras.migrate = migrate_by_clock;
    must_open(&site, THREE "--data a --checkpoint-entries 4");
    use(&site);
    pause_ms(1000);
    world.is_done |= number == 1;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!world.is_done)
        pause_ms(100);
    return 0;
}

/* An empty @part expects the run to pass. */
static void
expect(struct world given, const char *part)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = 3,
                                              .shard_count = 1,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1,
                                              .time_ns_max = 120 * SECOND_NS};
    world = given;
    check = (struct check){0};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(check.failed_count, 0);
    if (!part[0] || !strstr(result.why, part))
        assert_string_equal(result.why, part);
}

static void
tables_must_change_alike(void **state)
{
    for (uint16_t edition = 1; edition <= 2; edition++) {
        expect((struct world){ADDS_TWO, edition, true}, "changed the table in another way");
        expect((struct world){EMITS_MORE, edition, true}, "changed the table in another way");
        expect((struct world){REPLIES_MORE, edition, true}, "got another reply");
    }
    expect((struct world){ADDS_TWO, 2, true}, "differ between the versions");
    expect((struct world){ASKS_EDITION, 2, true}, "");
    expect((struct world){WRITES_TWICE, 2, true}, "");
}

static void
values_are_compared_in_their_canonical_form(void **state)
{
    expect((struct world){PADS, 2, true}, "");
    expect((struct world){PADS_ADDING_TWO, 2, true}, "changed the table in another way");
}

static void
other_states_must_answer_alike(void **state)
{
    for (uint16_t edition = 1; edition <= 2; edition++) {
        expect((struct world){ADDS_TWO, edition}, "a query gets another answer");
        expect((struct world){REPLIES_MORE, edition}, "got another reply");
        expect((struct world){REORDERS, edition}, "");
    }
    expect((struct world){ASKS_EDITION, 2}, "");
}

/* In a static link, the simulator finds the caller by this program's debug information. */
static void
a_migration_may_read_no_clock(void **state)
{
#if __has_include(<elfutils/libdwfl.h>)
    expect((struct world){MIGRATES_BY_CLOCK, 2, true}, "called skein_wall_ns in migrate_by_clock");
#else
    skip();
#endif
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tables_must_change_alike),
        cmocka_unit_test(values_are_compared_in_their_canonical_form),
        cmocka_unit_test(other_states_must_answer_alike),
        cmocka_unit_test(a_migration_may_read_no_clock)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
