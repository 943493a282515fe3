/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an untyped table becomes typed in a rolling upgrade. Every node serves meanwhile, each
 * write counts once, and a timer outlives the change. The simulator compares the replicas. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/assert.h"
#include "skein/table.h"
#include "skein/typed.h"
#include "tests/node/sites.h"

#define EXPECT(condition) CHECK(&check, condition)
#define NAME_COUNT 600u /* more than one step of each partition */
#define LOOKALIKE "1:a {\"add\":{\"name\":\"a\"}}"

/* ---- the untyped machine: a command is a name, and the timer removes "early" ---- */

static size_t
whole(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count;
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = NULL;
    return count == 1 && *(const char *)command == '!' ? 0 : whole(command, count, out_key);
}

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    int64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    skein_reply_put(reply, &count, sizeof count);
}

static void
apply(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    int64_t count = 0;
    if (name->count == 1 && *(const char *)name->data == '!') {
        (void)!skein_table_remove(table, "early", 5);
        return;
    }
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    count++;
    skein_table_write(table, name->data, name->count, &count, sizeof count);
    skein_reply_put(reply, &count, sizeof count);
}

static uint64_t
early_ms(void *table)
{
    return skein_table_read(table, "early", 5, &(int64_t){0}, 8) < 0 ? UINT64_MAX : 1;
}

static const struct skein_machine_ops untyped_ops = {"counts", .apply = apply, .query = query};
static struct skein_machine_extras untyped_extras = {.next_timer_ms = early_ms,
                                                     .timer_command = "!",
                                                     .timer_command_bytes = 1,
                                                     .feed_edition = 1,
                                                     .feed_rows = "n"};

/* ---- the typed machine ---- */

struct add {
    const char *name;
};
SKEIN_STRUCT(add, SKEIN_MEMBER(name))

struct name {
    const char *name;
};
SKEIN_STRUCT(name, SKEIN_MEMBER(name))

struct count {
    int64_t value;
};
SKEIN_STRUCT(count, SKEIN_MEMBER(value))
SKEIN_TABLE(counts, name, count)
SKEIN_TABLE(alarms, name, count)

static int
add_one(struct skein_step *step, const struct add *add, struct count *count)
{
    counts_get(step, (struct name){add->name}, count);
    count->value++;
    counts_put(step, (struct name){add->name}, count);
    return 0;
}

static int
get(struct skein_step *step, const struct name *name, struct count *count)
{
    counts_get(step, *name, count);
    return 0;
}

static uint64_t
next_timer_ms(struct skein_step *step)
{
    struct alarms_row row;
    return alarms_first(step, (struct name){0}, 0, &row) ? 1 : UINT64_MAX;
}

static void
on_timer(struct skein_step *step)
{
    if (alarms_remove(step, (struct name){"alarm"}))
        counts_remove(step, (struct name){"alarm"});
}

static void
convert(struct skein_step *step, struct skein_bytes key, struct skein_bytes value)
{
    struct name name = {(const char *)key.data};
    struct count count;
    memcpy(&count.value, value.data, sizeof count.value);
    counts_put(step, name, &count);
    if (strcmp(name.name, "alarm") == 0)
        alarms_put(step, name, &count);
}

static struct skein_untyped untyped = {&untyped_ops, &untyped_extras, .convert = convert};
static struct skein_typed_machine typed = {
    .name = "counts",
    .requests = SKEIN_REQUESTS(SKEIN_COMMAND(add, count, add_one), SKEIN_QUERY(name, count, get)),
    .tables = SKEIN_TABLES(&counts, &alarms),
    .feed_rows = &counts,
    .next_timer_ms = next_timer_ms,
    .on_timer = on_timer,
    .untyped = &untyped,
    .edition = 2};

/* ---- the nodes ---- */

static const char *flags;
static unsigned arrival_count, typed_count, refused_count;

struct host {
    struct site site;
    struct skein_typed_setup setup;
    bool is_typed;
    unsigned meeting_count;
    int64_t own_count; /* of the counter that only this node writes */
};

static void
meet(struct host *host)
{
    for (arrival_count++, host->meeting_count++; arrival_count < 3 * host->meeting_count;)
        pause_ms(50);
}

static int
reopen(struct host *host, const struct skein_typed_machine *machine)
{
    struct site *site = &host->site;
    skein_node_close(site->node);
    skein_typed_deinit(&host->setup);
    site->node = NULL;
    site->options = (struct skein_node_options){&untyped_ops, .key_of = untyped.key_of};
    site->extras = untyped_extras;
    if ((host->is_typed = machine)) {
        EXPECT(skein_typed_init(&host->setup, machine, NULL, site->why) == 0);
        site->options = host->setup.options;
        site->extras = host->setup.extras;
    }
    return open_site(site, flags);
}

static int64_t
ask_untyped(struct host *host, const char *name, bool writes)
{
    return submit(&host->site, (struct skein_partition_request){.command = name,
                                                                .command_bytes = strlen(name),
                                                                .write = writes});
}

/* **Returns** the count, or an error. */
static int64_t
ask(struct host *host, const char *name, bool writes)
{
    if (!host->is_typed || skein_untyped_may_send(host->site.node, name, strlen(name))) {
        int64_t count = ask_untyped(host, name, writes);
        if (count != -SKEIN_EFORMAT)
            return count;
        refused_count++;
    }
    SKEIN_LOCAL_ARENA(arena);
    struct skein_caller caller = {&typed, .arena = &arena, .node = host->site.node};
    struct add add = {name};
    struct name key = {name};
    struct count count;
    int rc = writes
                 ? skein_typed_call(&caller, SKEIN_AS(add, &add), SKEIN_AS(count, &count), SOON)
                 : skein_typed_call(&caller, SKEIN_AS(name, &key), SKEIN_AS(count, &count), SOON);
    typed_count += rc == 0;
    return rc < 0 ? rc : count.value;
}

static void
await_count(struct host *host, const char *name, int64_t wanted)
{
    for (int left = 100; ask(host, name, false) != wanted && EXPECT(left-- > 0);)
        pause_ms(100);
}

/* The name sorts last, so it is converted last. A failed write may have counted. */
static void
write_for(struct host *host, uint64_t ms)
{
    const char name[] = {'z', (char)('0' + host->site.number), 0};
    unsigned success_count = 0;
    for (uint64_t end_ns = skein_deadline_in(ms * MS_NS); skein_now_ns() < end_ns; pause_ms(5)) {
        int64_t count = ask(host, name, true);
        if (count >= 0) {
            EXPECT(count == ++host->own_count);
            success_count++;
            continue;
        }
        while ((count = ask(host, name, false)) < 0)
            pause_ms(100);
        EXPECT(count == host->own_count || count == ++host->own_count);
    }
    EXPECT(success_count > 0);
}

static void
use_all_names(struct host *host, bool writes)
{
    char name[16];
    for (unsigned i = host->site.number; i <= NAME_COUNT; i += 3) {
        snprintf(name, sizeof name, "n%u", i);
        EXPECT(ask(host, name, writes) == 1);
    }
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct host host = {{sim, number}};
    EXPECT(reopen(&host, NULL) == 0);
    if (typed.routed_by)
        await_partitions(&host.site, 2);
    await_count(&host, "none", 0);
    use_all_names(&host, true);
    meet(&host);

    /* Nodes 1 and 2 are upgraded, and node 1 goes back and forth. */
    static const struct {
        uint32_t number;
        const struct skein_typed_machine *machine;
    } steps[] = {{1, &typed}, {1, NULL}, {2, &typed}, {1, &typed}};
    for (size_t i = 0; i < BASE_COUNT_OF(steps); i++) {
        if (number == steps[i].number)
            EXPECT(reopen(&host, steps[i].machine) == 0);
        write_for(&host, 1500);
        meet(&host);
    }
    if (number == 3) {
        EXPECT(ask(&host, LOOKALIKE, true) == 1 && ask(&host, "alarm", true) == 1);
        EXPECT(ask(&host, "early", true) == 1);
        await_count(&host, "early", 0);
        EXPECT(typed_count == 0 && reopen(&host, &typed) == 0);
    } else {
        EXPECT(!skein_untyped_may_send(host.site.node, LOOKALIKE, strlen(LOOKALIKE)));
    }
    write_for(&host, 8000);
    use_all_names(&host, false);
    EXPECT(ask(&host, LOOKALIKE, false) == 1 && ask(&host, "a", false) == 0);
    await_count(&host, "alarm", 0);
    EXPECT(!skein_untyped_may_send(host.site.node, "n1", 2));
    EXPECT(ask_untyped(&host, "n1", true) == -SKEIN_EFORMAT);
    EXPECT(ask_untyped(&host, "n1", false) == -SKEIN_EFORMAT);
    meet(&host);

    /* Once the log has no untyped commands, the next version can do without the old code. */
    EXPECT(skein_node_manage(host.site.node, "compact-log", NULL, NULL, host.site.why) == 0);
    pause_ms(2000);
    meet(&host);
    struct skein_typed_machine later = typed;
    later.untyped = NULL;
    EXPECT(reopen(&host, &later) == 0);
    write_for(&host, 3000);
    meet(&host);
    skein_node_close(host.site.node);
    skein_typed_deinit(&host.setup);
    meet(&host);
    return skein_sleep(SKEIN_NEVER);
}

static int
await_nodes(struct skein_sim *sim, void *arg)
{
    while (arrival_count < 3 * 9)
        pause_ms(100);
    pause_ms(100);
    return 0;
}

static void
simulate(uint64_t seed, bool is_routed)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = 3,
                                              .node_main = run_node,
                                              .workload_main = await_nodes,
                                              .faults_ns = 1};
    flags = is_routed ? THREE "--data a --partitions 2" : THREE "--data a";
    untyped.key_of = is_routed ? key_of : NULL;
    untyped_extras.routing_key = is_routed ? whole : NULL;
    typed.routed_by = is_routed ? "name" : NULL;
    arrival_count = typed_count = refused_count = check.failed_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
    assert_true(typed_count > 0 && refused_count > 0);
}

static void
one_group_is_converted(void **state)
{
    simulate(1, false);
}

static void
partitions_are_converted(void **state)
{
    simulate(2, true);
}

static void
expect_refused(struct skein_typed_machine machine, const char *cause)
{
    struct skein_typed_setup setup;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(skein_typed_init(&setup, &machine, NULL, why), -SKEIN_EINVALID);
    if (!strstr(why, cause))
        fail_msg("%s", why);
}

static void
a_wrong_adoption_does_not_start(void **state)
{
    struct skein_typed_machine machine = typed;
    machine.edition = 1;
    expect_refused(machine, "raise");
    machine.edition = 2;
    machine.routed_by = "name";
    expect_refused(machine, "routing_key");
    machine.untyped = &(struct skein_untyped){.convert = convert};
    expect_refused(machine, "apply and query");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_wrong_adoption_does_not_start),
                                       cmocka_unit_test(one_group_is_converted),
                                       cmocka_unit_test(partitions_are_converted)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
