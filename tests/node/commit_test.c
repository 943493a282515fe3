/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a transaction on a table commits whole or not at all, although the time and the rows that
 * its commands read change between its trial and its commit. Time never goes back, and no other
 * command's change is lost or overruled. The locks of rows starve no write. Under an edition that
 * keeps no trials, a torn commit is never silent.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/audit.h"
#include "node/service.h"
#include "replica/edition.h"
#include "replica/white_box.h"
#include "skein/feed.h"
#include "skein/table.h"
#include "tests/node/sites.h"

#define SELLER_COUNT 3u
#define SALE_COUNT 60u
#define SYNC_MS 4u
#define BIN_COUNT 4

/* ---- a shop: a sale pays for a seat, and grants a ticket under another key ---- */

enum verb {
    PAY,      /* unless the hold has ended */
    PAY_OPEN, /* unless a scan finds certain values in the row "shut" */
    ADD,      /* adds one to the row */
    CLAIM,    /* the same, unless the row `other` exists */
    FILL,     /* adds one to the row, and to the row `other` */
    FILL_ALL  /* adds one to the rows "bin0", "bin1" and so on */
};

struct command {
    char key[16];
    uint64_t verb, due_ms;
    char other[16];
};

static struct world {
    void (*run)(struct site *site);
    const char *flags;
    uint32_t node_count;
    bool is_routed; /* or else every command also changes the rows "total" and "time" */
    enum verb verb;
    bool has_restarts;

    bool is_done, sellers_are_done;
    unsigned sale_count, late_undo_count, add_count;
    int results[SALE_COUNT];
} world;

static size_t
text_key(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return strnlen(bytes, count);
}

static uint64_t
row(void *table, const char *name)
{
    uint64_t number = 0;
    skein_table_read(table, name, strlen(name), &number, sizeof number);
    return number;
}

static void
set_row(void *table, const char *name, uint64_t number)
{
    skein_table_write(table, name, strlen(name), &number, sizeof number);
}

static uint64_t
scan_shut(void *table)
{
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "shut", 4);
    struct skein_bytes key, value;
    uint64_t number = 0;
    if (skein_table_cursor_next(cursor, &key, &value) == 0 && key.data[0] == 's')
        memcpy(&number, value.data, sizeof number);
    skein_table_cursor_close(cursor);
    return number;
}

static void
apply_to_other_rows(void *table, const struct command *command)
{
    if (command->verb == CLAIM && row(table, command->other) > 0)
        CHECK(&check, skein_command_undo() == 0);
    if (command->verb == FILL)
        set_row(table, command->other, row(table, command->other) + 1);
    for (char bin[] = "bin0"; command->verb == FILL_ALL && bin[3] < '0' + BIN_COUNT; bin[3]++)
        set_row(table, bin, row(table, bin) + 1);
}

static void
apply(void *table, const struct skein_command *given, struct skein_reply *reply)
{
    struct command command;
    memcpy(&command, given->data, sizeof command);
    set_row(table, command.key, row(table, command.key) + 1);
    if (command.verb >= CLAIM) {
        apply_to_other_rows(table, &command);
        return;
    }
    if (!world.is_routed) {
        CHECK(&check, given->time_ms >= row(table, "time"));
        set_row(table, "time", given->time_ms);
        set_row(table, "total", row(table, "total") + 1);
    }
    if (command.verb == ADD)
        return;
    CHECK(&check, skein_feed_emit("paid", 4, command.key, sizeof command.key) == 0);
    if (command.verb == PAY ? given->time_ms <= command.due_ms : scan_shut(table) % 7 < 4)
        return;
    CHECK(&check, skein_command_undo() == 0);
    world.late_undo_count += reply != NULL; /* a trial has no reply */
}

static void
query(void *table, const struct skein_command *given, struct skein_reply *reply)
{
    skein_reply_put(reply, &(uint64_t){row(table, given->data)}, sizeof(uint64_t));
}

static int64_t
read_row(struct site *site, const char *name)
{
    int64_t number;
    const struct skein_partition_request request = {.command = name,
                                                    .command_bytes = strlen(name) + 1};
    while ((number = submit(site, request)) < 0)
        pause_ms(50);
    return number;
}

/* ---- the clients ---- */

static int
write_sale(struct skein_transaction *transaction, void *arg)
{
    unsigned sale = *(const unsigned *)arg;
    /* Some holds end before the trial, some after the commit, and the others in between. */
    struct command pay = {"", world.verb, skein_wall_ns() / MS_NS + sale % 12 * SYNC_MS},
                   grant = {"", ADD};
    if (sale % 12 == 11)
        pay.due_ms = UINT64_MAX;
    snprintf(pay.key, sizeof pay.key, "seat%u", sale);
    snprintf(grant.key, sizeof grant.key, "ticket%u", sale);
    int rc = skein_transaction_write(transaction, &grant, sizeof grant);
    return rc < 0 ? rc : skein_transaction_write(transaction, &pay, sizeof pay);
}

static void
sell(void *arg)
{
    struct site *site = arg;
    while (world.sale_count < SALE_COUNT) {
        unsigned sale = world.sale_count++;
        world.results[sale] =
            skein_partitions_transact(skein_node_partitions(site->node), write_sale, &sale,
                                      skein_deadline_in(30 * SECOND_NS));
    }
}

static void
keep_adding(void *arg)
{
    const struct command add = {"shut", ADD};
    const struct skein_partition_request request = {
        .command = &add, .command_bytes = sizeof add, .write = true};
    for (; !world.sellers_are_done; pause_ms(skein_random() % SYNC_MS)) {
        CHECK(&check, submit(arg, request) == 0);
        world.add_count++;
    }
}

static void
sell_all(struct site *site)
{
    struct skein_scope sellers, others;
    skein_scope_init(&sellers);
    skein_scope_init(&others);
    for (uint32_t number = 1; number <= world.node_count; number++)
        skein_sim_slow_disk(site->sim, number, SYNC_MS * MS_NS);
    if (!world.has_restarts)
        CHECK(&check, skein_spawn(&others, "adder", keep_adding, site, SKEIN_STACK_LARGE) == 0);
    for (unsigned i = 0; i < SELLER_COUNT; i++)
        CHECK(&check, skein_spawn(&sellers, "seller", sell, site, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&sellers);
    world.sellers_are_done = true;
    skein_scope_join(&others);
}

static bool
has_row(struct site *site, const char *prefix, unsigned sale)
{
    char name[24];
    snprintf(name, sizeof name, "%s%u", prefix, sale);
    int64_t number = read_row(site, name);
    CHECK(&check, number <= 1);
    return number;
}

static void
add_reply(void *sum, const void *reply, size_t count)
{
    uint64_t number;
    memcpy(&number, reply, sizeof number);
    *(uint64_t *)sum += number;
}

static unsigned
count_records(struct skein_feed *feed)
{
    struct skein_feed_record record;
    unsigned count = 0;
    while (skein_feed_next(feed, &record, SOON) == 0)
        count++;
    return count;
}

static void
sales_are_whole(struct site *site)
{
    struct skein_feed *feed = NULL;
    unsigned sold_count = 0;
    uint64_t total = 0;
    CHECK(&check, skein_feed_open(&feed, site->node, "paid", 4, NULL, SOON) == 0);
    sell_all(site);
    for (unsigned sale = 0; sale < SALE_COUNT; sale++) {
        bool is_sold = has_row(site, "seat", sale);
        CHECK(&check, has_row(site, "ticket", sale) == is_sold);
        CHECK(&check, world.results[sale] == (is_sold ? 0 : -SKEIN_EREFUSED));
        sold_count += is_sold;
    }
    CHECK(&check, sold_count > 0 && sold_count < SALE_COUNT && world.late_undo_count > 0);
    CHECK(&check, count_records(feed) == sold_count);
    skein_feed_close(feed);
    CHECK(&check, !lists_problem(site, "partial_transaction"));
    if (world.is_routed)
        return;
    CHECK(&check, skein_partitions_read_all(skein_node_partitions(site->node), "total", 6,
                                            add_reply, &total, SOON) == 0);
    CHECK(&check, total == 2 * sold_count + world.add_count);
}

/* ---- ordinary commands beside transactions ---- */

static int
write_command(struct skein_transaction *transaction, void *command)
{
    return skein_transaction_write(transaction, command, sizeof(struct command));
}

static int
transact(struct site *site, struct command command)
{
    return skein_partitions_transact(skein_node_partitions(site->node), write_command, &command,
                                     SOON);
}

static int64_t
write_alone(struct site *site, struct command command)
{
    return submit(site, (struct skein_partition_request){
                            .command = &command, .command_bytes = sizeof command, .write = true});
}

static struct command
claim_of(const char *own, const char *other, unsigned number)
{
    struct command claim = {.verb = CLAIM};
    snprintf(claim.key, sizeof claim.key, "%s%u", own, number);
    snprintf(claim.other, sizeof claim.other, "%s%u", other, number);
    return claim;
}

static void
withdraw_seat(void *site)
{
    pause_ms(world.sale_count % 6 * SYNC_MS);
    CHECK(&check, write_alone(site, claim_of("off", "seat", world.sale_count)) >= 0);
}

/* A seat is sold unless it is withdrawn, and withdrawn unless it is sold. */
static void
one_claim_wins(struct site *site)
{
    for (uint32_t number = 1; number <= world.node_count; number++)
        skein_sim_slow_disk(site->sim, number, SYNC_MS * MS_NS);
    for (; world.sale_count < 12; world.sale_count++) {
        struct skein_scope scope;
        skein_scope_init(&scope);
        CHECK(&check, skein_spawn(&scope, "rival", withdraw_seat, site, SKEIN_STACK_LARGE) == 0);
        int rc = transact(site, claim_of("seat", "off", world.sale_count));
        skein_scope_join(&scope);
        bool is_sold = has_row(site, "seat", world.sale_count);
        CHECK(&check, rc == (is_sold ? 0 : -SKEIN_EREFUSED));
        CHECK(&check, is_sold != has_row(site, "off", world.sale_count));
    }
}

static void
keep_filling(void *site)
{
    struct command fill = claim_of("filler", "bin", world.sale_count++);
    fill.verb = FILL;
    while (!world.sellers_are_done)
        CHECK(&check, transact(site, fill) == 0);
}

/* At almost any moment, one of the bins is locked. */
static void
a_write_gets_its_turn(struct site *site)
{
    struct skein_scope fillers;
    skein_scope_init(&fillers);
    for (unsigned i = 0; i < BIN_COUNT; i++) {
        CHECK(&check, skein_spawn(&fillers, "filler", keep_filling, site, SKEIN_STACK_LARGE) == 0);
        pause_ms(3);
    }
    uint64_t until_ns = skein_deadline_in(SECOND_NS);
    for (unsigned i = 0; i < 5 && skein_now_ns() < until_ns; i++)
        CHECK(&check, write_alone(site, (struct command){"all", FILL_ALL}) == 0);
    world.sellers_are_done = true;
    CHECK(&check, skein_now_ns() < until_ns);
    skein_scope_join(&fillers);
    CHECK(&check, read_row(site, "bin0") == read_row(site, "filler0") + 5);
}

/* ---- an edition that keeps no trials ---- */

static bool (*judge)(const struct audit_event *event);

static bool
judge_all_but_tears(const struct audit_event *event)
{
    return event->kind != AUDIT_TORN && judge(event);
}

/* The simulator would end the run at the first tear, before its caller has heard of it. */
static void
tears_are_reported(struct site *site)
{
    unsigned torn_count = 0;
    judge = audit_hook;
    audit_hook = judge_all_but_tears;
    sell_all(site);
    for (unsigned sale = 0; sale < SALE_COUNT; sale++) {
        bool is_torn = has_row(site, "seat", sale) != has_row(site, "ticket", sale);
        CHECK(&check, is_torn == (world.results[sale] == -SKEIN_ECORRUPT));
        torn_count += is_torn;
    }
    CHECK(&check, torn_count > 0 && lists_problem(site, "partial_transaction"));
}

/* ---- running ---- */

static bool
drop_nothing(void *machine, const struct skein_partition_range *keep)
{
    return true; /* the test splits only an empty table */
}

static int
merge_nothing(void *machine, struct skein_source *source)
{
    return -SKEIN_EINVALID;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops shop = {.name = "shop", .apply = apply, .query = query};
    struct site site = {sim,
                        number,
                        {.machine = &shop, .key_of = text_key, .transaction_edition = 1},
                        SKEIN_MACHINE_EXTRAS_INIT};
    site.extras.feed_edition = 1;
    if (world.is_routed) {
        site.extras.routing_key = text_key;
    } else {
        site.options.drop = drop_nothing;
        site.options.merge = merge_nothing;
    }
    must_open(&site, world.flags);
    if (world.run == tears_are_reported || world.run == sell_all)
        site.node->replicas.root->host->options.edition_max.log = REPLICA_EDITION_TRIALS - 1;
    if (number == 1) {
        if (strstr(world.flags, "--partitions"))
            await_partitions(&site, 2);
        (void)read_row(&site, "shut");
        pause_ms(3000);
        world.run(&site);
        world.is_done = true;
    }
    return skein_sleep(SKEIN_NEVER);
}

/* The third node starts from checkpoints and snapshots that hold prepared transactions. */
static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!world.is_done) {
        pause_ms(60);
        if (!world.has_restarts || world.sale_count == 0 || world.sellers_are_done)
            continue;
        skein_sim_crash(sim, 3);
        skein_sim_restart(sim, 3);
        pause_ms(200);
    }
    return 0;
}

static const char *
simulate(struct world given)
{
    static struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = given.node_count,
                                              .shard_count = 1,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1,
                                              .time_ns_max = 300 * SECOND_NS};
    world = given;
    check = (struct check){0};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(check.failed_count, 0);
    return result.why;
}

static void
a_hold_ends_before_the_commit(void **state)
{
    const char *flags = THREE "--data a --partitions 2";
    assert_string_equal(simulate((struct world){sales_are_whole, flags, 3, true, PAY}), "");
}

static void
another_key_changes_before_the_commit(void **state)
{
    const char *flags = ALONE "--data a --store lmdb";
    assert_string_equal(simulate((struct world){sales_are_whole, flags, 1, true, PAY_OPEN}), "");
}

static void
shared_rows_lose_no_change(void **state)
{
    const char *flags = THREE "--data a --partitions 2";
    assert_string_equal(simulate((struct world){sales_are_whole, flags, 3, false, PAY}), "");
}

static void
no_change_is_overruled(void **state)
{
    const char *flags = THREE "--data a";
    assert_string_equal(simulate((struct world){one_claim_wins, flags, 3, true}), "");
    assert_string_equal(simulate((struct world){one_claim_wins, flags, 3, false}), "");
}

static void
locked_rows_starve_no_write(void **state)
{
    const char *flags = THREE "--data a";
    assert_string_equal(simulate((struct world){a_write_gets_its_turn, flags, 3, false}), "");
}

static void
a_trial_outlasts_a_restart(void **state)
{
    const char *flags = THREE "--data a --checkpoint-entries 3";
    assert_string_equal(simulate((struct world){sales_are_whole, flags, 3, true, PAY, true}), "");
}

static void
an_older_edition_reports_a_tear(void **state)
{
    const char *flags = THREE "--data a";
    assert_string_equal(simulate((struct world){tears_are_reported, flags, 3, true, PAY}), "");
    assert_non_null(strstr(simulate((struct world){sell_all, flags, 3, true, PAY}),
                           "a transaction commits only in part"));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_hold_ends_before_the_commit),
                                       cmocka_unit_test(another_key_changes_before_the_commit),
                                       cmocka_unit_test(shared_rows_lose_no_change),
                                       cmocka_unit_test(no_change_is_overruled),
                                       cmocka_unit_test(locked_rows_starve_no_write),
                                       cmocka_unit_test(a_trial_outlasts_a_restart),
                                       cmocka_unit_test(an_older_edition_reports_a_tear)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
