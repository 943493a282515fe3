/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator passes a correct second version of a bank, and finds each mistake in one. That
 * version limits deposits, adds a command, and migrates its balances from euros to cents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "skein/table.h"
#include "skein/upgrade.h"

#define OWNER_COUNT 8
/* Of each owner, so that the migration has several steps. */
#define ACCOUNT_COUNT 100

enum mistake {
    NONE,
    RULE_TOO_EARLY,
    COMMAND_TOO_EARLY,
    FORM_TOO_EARLY,
    WRONG_FACTOR,
    UNEVEN_MIGRATION
};
enum { OWNER, ACCOUNT, VERB, AMOUNT, COMMAND_BYTES };
enum { DEPOSIT, EMPTY };

static enum mistake mistake;
static unsigned later_step_count, refusal_count, late_old_row_count, between_count;
static uint64_t last_step_index;

/* The first version stores 4 bytes of euros, and the second 8 bytes of cents. */
static uint32_t
get_euros(void *table, const uint8_t *key, bool knows_cents)
{
    union {
        uint32_t euros;
        uint64_t cents;
    } value = {.cents = 0};
    int count = skein_table_read(table, key, 2, &value, sizeof value);
    return count == 8 && knows_cents ? (uint32_t)(value.cents / 100) : value.euros;
}

static void
put_euros(void *table, const uint8_t *key, uint32_t euros, bool as_cents)
{
    uint64_t cents = (uint64_t)euros * 100;
    (void)!(as_cents ? skein_table_write(table, key, 2, &cents, 8)
                     : skein_table_write(table, key, 2, &euros, 4));
}

static void
deposit(void *table, const uint8_t *command, bool knows_cents, bool as_cents,
        struct skein_reply *reply)
{
    if (get_euros(table, (uint8_t[]){command[OWNER], ACCOUNT_COUNT}, knows_cents) == 0)
        for (uint8_t i = 0; i <= ACCOUNT_COUNT; i++)
            put_euros(table, (uint8_t[]){command[OWNER], i}, 10, as_cents);
    uint32_t euros = get_euros(table, command, knows_cents) + command[AMOUNT];
    put_euros(table, command, euros, as_cents);
    skein_reply_put(reply, &euros, sizeof euros);
}

static void
first_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    if (((const uint8_t *)command->data)[VERB] == DEPOSIT)
        deposit(table, command->data, false, false, reply);
}

static void
second_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const uint8_t *data = command->data;
    bool is_new = skein_command_edition() >= 2;
    if (last_step_index && command->index > last_step_index)
        late_old_row_count += skein_table_read(table, data, 2, &(uint64_t){0}, 8) == 4;
    between_count += is_new && later_step_count == 0;
    if (data[VERB] == EMPTY)
        put_euros(table, data, 0, is_new);
    else if (data[AMOUNT] > 100 && (is_new || mistake == RULE_TOO_EARLY))
        refusal_count++;
    else
        deposit(table, data, true, is_new || mistake == FORM_TOO_EARLY, reply);
}

static void
first_query(void *table, const struct skein_command *query, struct skein_reply *reply)
{
    skein_reply_put(reply, &(uint32_t){get_euros(table, query->data, false)}, 4);
}

static void
second_query(void *table, const struct skein_command *query, struct skein_reply *reply)
{
    skein_reply_put(reply, &(uint32_t){get_euros(table, query->data, true)}, 4);
}

static void
to_cents(void *table, struct skein_bytes key, struct skein_bytes value)
{
    static uint32_t call_count;
    uint32_t euros = get_euros(table, key.data, true);
    if (mistake == UNEVEN_MIGRATION)
        euros += call_count++;
    if (value.count == 4)
        put_euros(table, key.data, mistake == WRONG_FACTOR ? euros * 10 : euros, true);
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    later_step_count += step->count > 0;
    if (step->count > 0 && ((const uint8_t *)step->data)[OWNER] == OWNER_COUNT - 1)
        last_step_index = step->index;
    if (edition == 2)
        skein_table_migrate(table, step, next, to_cents, table);
}

static size_t
owner_of(const void *data, size_t count, const void **out_key)
{
    *out_key = data;
    return count > 0;
}

static size_t
random_query(void *arg, uint64_t random, void *out)
{
    memcpy(out,
           (uint8_t[]){random % OWNER_COUNT, (uint8_t)((random >> 8) % ACCOUNT_COUNT), DEPOSIT,
                       (uint8_t)(random >> 32)},
           COMMAND_BYTES);
    return COMMAND_BYTES;
}

static size_t
first_command(void *arg, uint64_t random, uint16_t edition, void *out)
{
    return random_query(arg, random, out);
}

static size_t
second_command(void *arg, uint64_t random, uint16_t edition, void *out)
{
    random_query(arg, random, out);
    if (random >> 63 && (edition >= 2 || mistake == COMMAND_TOO_EARLY))
        ((uint8_t *)out)[VERB] = EMPTY;
    return COMMAND_BYTES;
}

static struct skein_sim_result
simulate(enum mistake made, uint64_t seed, uint32_t node_count, const char *flag)
{
    const struct skein_machine_ops first = {"bank", .apply = first_apply, .query = first_query};
    const struct skein_machine_ops second = {"bank", .apply = second_apply, .query = second_query,
                                             .edition = 2};
    struct skein_machine_extras routed = SKEIN_MACHINE_EXTRAS_INIT, migrating;
    routed.routing_key = owner_of;
    migrating = routed;
    migrating.migrate = migrate;
    const struct skein_upgrade_options upgrade = {
        .from = {&(struct skein_node_options){&first, .key_of = owner_of}, &routed, first_command},
        .to = {&(struct skein_node_options){&second, .key_of = owner_of}, &migrating,
               second_command},
        .query = random_query,
        .run = skein_sim_run,
        .flags = &flag,
        .flag_count = flag != NULL,
        .migration_changes_answers = made == UNEVEN_MIGRATION};
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    options.seed = seed;
    options.node_count = node_count;
    mistake = made;
    last_step_index = later_step_count = refusal_count = late_old_row_count = between_count = 0;
    assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), 0);
    return result;
}

static void
missing_callbacks_are_named(void **state)
{
    const struct skein_upgrade_options upgrade = SKEIN_UPGRADE_OPTIONS_INIT;
    const struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), -SKEIN_EINVALID);
    assert_non_null(strstr(result.why, "`command`"));
}

static void
a_correct_version_passes(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct skein_sim_result result = simulate(NONE, seed, 3, NULL);
        assert_string_equal(result.why, "");
        assert_true(result.faults > 0 && refusal_count > 0 && last_step_index > 0);
        assert_int_equal(late_old_row_count, 0);
        assert_true(between_count >= 20); /* commands have met a half-migrated table */
    }
}

static void
a_table_on_disk_restarts_in_its_migration(void **state)
{
    struct skein_sim_result result = simulate(NONE, 4, 3, "--store=lmdb");
    assert_string_equal(result.why, "");
    assert_true(last_step_index > 0 && late_old_row_count == 0);
}

/* With five nodes, some partitions lack the last one, and must wait for it all the same. */
static void
partitions_can_go_back_until_the_last_node(void **state)
{
    struct skein_sim_result result = simulate(NONE, 1, 5, "--partitions=3");
    assert_string_equal(result.why, "");
    assert_true(refusal_count > 0 && later_step_count > 0);
}

static void
each_mistake_is_found(void **state)
{
    for (enum mistake made = RULE_TOO_EARLY; made <= UNEVEN_MIGRATION; made++) {
        struct skein_sim_result result = {0};
        for (uint64_t seed = 1; seed <= 10 && result.verdict == SKEIN_SIM_PASSED; seed++)
            result = simulate(made, seed, 3, NULL);
        if (!strstr(result.why,
                    made == WRONG_FACTOR ? "has changed the answer" : "replicas differ"))
            fail_msg("mistake %d: \"%s\"", made, result.why);
    }
}

/* ---- a counter, whose second version puts a mark before its snapshot ---- */

static int
counter_open(void **out_machine, void *config)
{
    *out_machine = mem_zalloc(sizeof(uint64_t));
    return 0;
}

static void
counter_apply(void *count, const struct skein_command *command, struct skein_reply *reply)
{
    ++*(uint64_t *)count;
}

static void
counter_query(void *count, const struct skein_command *query, struct skein_reply *reply)
{
    skein_reply_put(reply, count, 8);
}

static int
first_save(void *count, struct skein_sink *sink)
{
    return skein_sink_put(sink, count, 8);
}

static int
first_load(void *count, struct skein_source *source)
{
    *(uint64_t *)count = 0;
    return skein_source_get(source, count, 8);
}

static int
second_save(void *count, struct skein_sink *sink)
{
    bool is_marked = skein_sink_edition(sink) >= 2 || mistake == FORM_TOO_EARLY;
    int rc = is_marked ? skein_sink_put(sink, "COUNT", 5) : 0;
    return rc < 0 ? rc : first_save(count, sink);
}

static int
second_load(void *count, struct skein_source *source)
{
    uint8_t head[8];
    *(uint64_t *)count = 0;
    int rc = skein_source_peek(source, head);
    if (rc == 0 && memcmp(head, "COUNT", 5) == 0)
        rc = skein_source_get(source, head, 5);
    return rc < 0 ? rc : first_load(count, source);
}

static void
a_new_format_of_snapshots_must_wait(void **state)
{
    const struct skein_machine_ops first = {"counter",  counter_open, counter_apply, counter_query,
                                            first_save, first_load,   mem_free};
    const struct skein_machine_ops second = {
        "counter",   counter_open, counter_apply, counter_query,
        second_save, second_load,  mem_free,      2};
    const struct skein_upgrade_options upgrade = {
        {&(struct skein_node_options){&first}, NULL, first_command},
        {&(struct skein_node_options){&second}, NULL, first_command},
        random_query,
        NULL,
        skein_sim_run};
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    mistake = NONE;
    assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), 0);
    assert_string_equal(result.why, "");
    mistake = FORM_TOO_EARLY;
    while (result.verdict == SKEIN_SIM_PASSED && ++options.seed <= 10)
        assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), 0);
    if (!strstr(result.why, "cannot run the old version"))
        fail_msg("\"%s\"", result.why);
}

static unsigned timer_counts[3]; /* by the edition */

/* The timer is due while the count is odd. */
static uint64_t
second_timer_ms(void *count)
{
    return skein_command_edition() >= 2 && *(uint64_t *)count % 2 ? 0 : UINT64_MAX;
}

static void
timed_apply(void *count, const struct skein_command *command, struct skein_reply *reply)
{
    timer_counts[skein_command_edition()] += command->count == 1;
    if (command->count > 1 || *(uint64_t *)count % 2)
        counter_apply(count, command, reply);
}

static void
a_new_timer_can_wait_for_the_edition(void **state)
{
    const struct skein_machine_ops first = {"counter",  counter_open, timed_apply, counter_query,
                                            first_save, first_load,   mem_free};
    struct skein_machine_ops second = first;
    struct skein_machine_extras timed = SKEIN_MACHINE_EXTRAS_INIT;
    second.edition = 2;
    timed.next_timer_ms = second_timer_ms;
    timed.timer_command = "T";
    timed.timer_command_bytes = 1;
    const struct skein_upgrade_options upgrade = {
        {&(struct skein_node_options){&first}, NULL, first_command},
        {&(struct skein_node_options){&second}, &timed, first_command},
        random_query,
        NULL,
        skein_sim_run};
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    for (options.seed = 1; options.seed <= 2; options.seed++) {
        assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), 0);
        assert_string_equal(result.why, "");
    }
    assert_int_equal(timer_counts[1], 0);
    assert_true(timer_counts[2] > 0);
}

static void
close_never(void *machine)
{
    skein_shield(true);
    (void)!skein_sleep(SKEIN_NEVER);
}

static void
a_shutdown_that_hangs_is_found(void **state)
{
    const struct skein_machine_ops first = {"counter",  counter_open, counter_apply, counter_query,
                                            first_save, first_load,   close_never};
    const struct skein_upgrade_version version = {&(struct skein_node_options){&first}, NULL,
                                                  first_command};
    const struct skein_upgrade_options upgrade = {version, version, random_query, NULL,
                                                  skein_sim_run};
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    mistake = NONE;
    assert_int_equal(skein_upgrade_simulate(&upgrade, &options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_LIVENESS);
    assert_non_null(strstr(result.why, "hangs although no fault delays it"));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missing_callbacks_are_named),
        cmocka_unit_test(a_correct_version_passes),
        cmocka_unit_test(partitions_can_go_back_until_the_last_node),
        cmocka_unit_test(a_table_on_disk_restarts_in_its_migration),
        cmocka_unit_test(a_new_timer_can_wait_for_the_edition),
        cmocka_unit_test(each_mistake_is_found),
        cmocka_unit_test(a_shutdown_that_hangs_is_found),
        cmocka_unit_test(a_new_format_of_snapshots_must_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
