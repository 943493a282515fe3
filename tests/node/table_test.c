/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a machine with only apply and query keeps every entry exactly once through restarts, splits
 * and a restore, in memory and on disk; a change outside the command's slot or in a query is
 * refused; and a machine that cannot be opened says why.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/edition.h"
#include "replica/snapshot/backup.h"
#include "skein/core.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "tests/support/check.h"
#include "tests/support/node_calls.h"

#define KEY_COUNT 8
#define ROW_COUNT 300 /* of each key, so that dropping takes several steps */

static struct check check;

/* An entry's key is a routing key of one byte, and a number. */
struct command {
    char key;
    char row_key; /* the routing key of the entries that it writes */
    char verb;    /* 'p'ut, 'r'emove or 'c'lear */
};

static size_t
first_byte(const void *bytes, size_t count, const void **out_key)
{
    *out_key = count ? bytes : NULL;
    return 1;
}

static void
apply(void *table, const struct skein_command *entry, struct skein_reply *reply)
{
    const struct command *command = entry->data;
    int rc = 0;
    for (int i = 0; i < ROW_COUNT && rc == 0; i++) {
        const uint8_t key[] = {(uint8_t)command->row_key, (uint8_t)(i >> 8), (uint8_t)i};
        if (command->verb == 'p')
            rc = skein_table_write(table, key, sizeof key, &i, sizeof i);
        else if (command->verb == 'r')
            rc = skein_table_remove(table, key, sizeof key);
        else
            skein_table_clear(table);
    }
    skein_reply_put(reply, &rc, sizeof rc);
}

/* Without a key it counts all entries, and with one it reads that key's last. */
static void
query(void *table, const struct skein_command *entry, struct skein_reply *reply)
{
    struct skein_table_stats stats;
    CHECK(&check, skein_table_write(table, "q", 1, "", 0) == -SKEIN_EINVALID);
    skein_table_stats(table, &stats);
    int answer = entry->count ? -1 : (int)stats.key_count;
    if (entry->count) {
        const uint8_t key[] = {*(const uint8_t *)entry->data, (ROW_COUNT - 1) >> 8,
                               (ROW_COUNT - 1) & 255};
        skein_table_read(table, key, sizeof key, &answer, sizeof answer);
    }
    skein_reply_put(reply, &answer, sizeof answer);
}

static const struct skein_machine_ops machine = {.name = "rows", .apply = apply, .query = query};

struct site {
    struct skein_node_options options;
    struct skein_machine_extras extras;
    struct skein_node *node;
    char flags[256], *argv[24], why[512];
};

static int
open_site(struct site *site, const char *store, const char *flags)
{
    int argc = 0;
    char *rest;
    snprintf(site->flags, sizeof site->flags,
             "--preset testing --node 1 --peers 1=10.0.0.1:7101 --allow-plaintext %s %s", store,
             flags);
    for (char *word = strtok_r(site->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        site->argv[argc++] = word;
    return skein_node_open_with(&site->node, &site->options, &site->extras, argc, site->argv,
                                site->why);
}

/* **Returns** the result of the command or of its changes. Repeating one does no harm. */
static int
run(struct site *site, struct command command)
{
    const struct skein_partition_request request = {&command.key, &command, 1, sizeof command,
                                                    true};
    struct skein_bytes reply;
    int rc;
    while ((rc = skein_node_request(site->node, &request, &reply, SKEIN_NEVER)) < 0 &&
           rc != -SKEIN_EINVALID)
        (void)!skein_sleep(skein_deadline_in(50 * MS_NS));
    if (rc == 0) {
        memcpy(&rc, reply.data, sizeof rc);
        skein_bytes_unref(&reply);
    }
    return rc;
}

static void
add_count(void *arg, const void *reply, size_t reply_bytes)
{
    int *counts = arg, count;
    memcpy(&count, reply, sizeof count);
    counts[0]++;
    counts[1] += count;
}

static void
await_all_rows(struct site *site, int partition_count)
{
    int counts[2];
    do {
        (void)!skein_sleep(skein_deadline_in(200 * MS_NS));
        counts[0] = counts[1] = 0;
        (void)!skein_partitions_read_all(skein_node_partitions(site->node), "", 0, add_count,
                                         counts, skein_deadline_in(1000 * MS_NS));
    } while (counts[0] != partition_count || counts[1] != KEY_COUNT * ROW_COUNT);
    for (int i = 0; i < KEY_COUNT; i++) {
        const char key = (char)('a' + i);
        int last = 0;
        CHECK(&check, read_at_node(site->node, &key, 1, &key, 1, &last, sizeof last) > 0);
        CHECK(&check, last == ROW_COUNT - 1);
    }
}

static void
refuses_other_slots(struct site *site)
{
    CHECK(&check, run(site, (struct command){'a', 'z', 'p'}) == -SKEIN_EINVALID);
    CHECK(&check, run(site, (struct command){'a', 'b', 'r'}) == -SKEIN_EINVALID);
    CHECK(&check, run(site, (struct command){'a', 'a', 'c'}) == -SKEIN_EINVALID);
    const struct command misrouted = {'z', 'z', 'p'};
    CHECK(&check, write_at_node(site->node, "a", 1, &misrouted, sizeof misrouted, NULL, 0) ==
                      -SKEIN_EINVALID);
}

static int
live(struct site *site, const char *store)
{
    int rc = open_site(site, store, "--data a");
    if (rc < 0)
        return rc;
    for (int i = 0; i < KEY_COUNT; i++)
        CHECK(&check, run(site, (struct command){(char)('a' + i), (char)('a' + i), 'p'}) == 0);
    refuses_other_slots(site);
    await_all_rows(site, 1);
    skein_node_close(site->node);
    if ((rc = skein_node_recover_with(&site->options, &site->extras, "a", site->why)) < 0)
        return rc;
    for (int round = 0; round < 2; round++) {
        if ((rc = open_site(site, store, "--data a --partitions 4")) < 0)
            return rc;
        await_all_rows(site, 4);
        refuses_other_slots(site);
        rc = skein_node_backup(site->node, "rows.backup", site->why);
        skein_node_close(site->node);
        if (rc < 0)
            return rc;
    }
    struct checkpoint_info info;
    struct backup_restore restore = {"rows.backup", "b", "skein", 1};
    if ((rc = backup_restore(&restore, &info, &(uint32_t){0}, site->why)) < 0 ||
        (rc = open_site(site, store, "--data b")) < 0)
        return rc;
    /* The restored cluster must undo a failing command from its first entry on. */
    CHECK(&check, edition_unpack(info.edition).log == REPLICA_EDITION_LOG);
    await_all_rows(site, 1);
    skein_node_close(site->node);
    return 0;
}

static int
open_failing(void **out_machine, void *config)
{
    struct skein_table *table;
    const struct skein_table_options options = {.dir = "missing/parent/table"};
    if (config)
        return skein_table_open(&table, &options, NULL);
    return skein_machine_fail(-EACCES, "the licence %d has expired", 7);
}

static int
save_nothing(void *state, struct skein_sink *sink)
{
    return 0;
}

static int
load_nothing(void *state, struct skein_source *source)
{
    return 0;
}

static void
close_nothing(void *state)
{
}

static void
fail_to_open(struct site *site)
{
    static const struct skein_machine_ops failing = {
        "failing", open_failing, apply, query, save_nothing, load_nothing, close_nothing};
    site->options.key_of = NULL;
    CHECK(&check,
          open_site(site, "", "--data c") == -SKEIN_EINVALID && strstr(site->why, "key_of"));
    site->options.machine = &failing;
    CHECK(&check,
          open_site(site, "", "--data c") == -SKEIN_EINVALID && strstr(site->why, "is a table"));
    site->extras.routing_key = NULL;
    CHECK(&check, open_site(site, "", "--data c") == -EACCES && strstr(site->why, "licence 7"));
    site->options.machine_config = site;
    CHECK(&check, open_site(site, "", "--data c") < 0 && strstr(site->why, "missing/parent/table"));
}

static bool is_done;

static int
node_main(struct skein_sim *sim, uint32_t number, void *store)
{
    struct site site = {.options = {.machine = &machine, .key_of = first_byte},
                        .extras = SKEIN_MACHINE_EXTRAS_INIT};
    site.extras.routing_key = first_byte;
    if (live(&site, store) < 0)
        skein_sim_fail(sim, "%s", site.why);
    fail_to_open(&site);
    is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!is_done)
        (void)!skein_sleep(skein_deadline_in(100 * MS_NS));
    return 0;
}

static void
test_life(void **store)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = 1,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .arg = *store,
                                              .faults_ns = 1,
                                              .time_ns_max = 120000 * MS_NS};
    check = (struct check){0};
    is_done = false;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

int
main(void)
{
    static char memory[] = "--store memory", lmdb[] = "--store lmdb";
    const struct CMUnitTest tests[] = {cmocka_unit_test_prestate(test_life, memory),
                                       cmocka_unit_test_prestate(test_life, lmdb)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
