/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/node.h refuses bad options with a reason, and gives a state machine commands,
 * sessions, options, backups and recovery alike before, during and after the cluster is
 * partitioned.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "cluster/partition/operator.h"
#include "base/sometimes.h"
#include "replica/snapshot/backup.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/members.h"
#include "skein/memory.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "tests/support/check.h"
#include "tests/support/node_calls.h"

#define KEY_COUNT 64u
#define KEY_IN_SESSION 5
/* More than one piece of a transfer, and more than a sink holds back. */
#define PADDING_BYTES ((size_t)300 << 10)

/* ---- counters: a command is a counter's number, and an empty query gets them all ---- */

struct counters {
    uint64_t of[KEY_COUNT];
    uint8_t padding[PADDING_BYTES];
};

static int
counters_open(void **out_machine, void *config)
{
    return (*out_machine = skein_zalloc(sizeof(struct counters))) ? 0 : -SKEIN_ENOMEM;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    const struct counters *counters = machine;
    if (command->count)
        skein_reply_put(reply, &counters->of[*(const uint8_t *)command->data], sizeof(uint64_t));
    else
        skein_reply_put(reply, counters, 8192);
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ((struct counters *)machine)->of[*(const uint8_t *)command->data]++;
    counters_query(machine, command, reply);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    struct counters *counters = machine;
    int rc = skein_sink_put(sink, counters->of, sizeof counters->of);
    return rc < 0 ? rc : skein_sink_put(sink, counters->padding, PADDING_BYTES);
}

/* It adds, so a key that is in two partitions of a backup shows. */
static int
counters_merge(void *machine, struct skein_source *source)
{
    struct counters *counters = machine;
    uint64_t more[KEY_COUNT];
    int rc = skein_source_get(source, more, sizeof more);
    for (size_t i = 0; rc == 0 && i < KEY_COUNT; i++)
        counters->of[i] += more[i];
    return rc < 0 ? rc : skein_source_get(source, counters->padding, PADDING_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return counters_merge(memset(machine, 0, sizeof(struct counters)), source);
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        if (!skein_partition_contains(keep, &key, 1))
            ((struct counters *)machine)->of[key] = 0;
    return true;
}

static const struct skein_machine_ops counters_ops = {"counters",     counters_open, counters_apply,
                                                      counters_query, counters_save, counters_load,
                                                      skein_free};

/* ---- the fixture ---- */

struct own_settings {
    uint32_t workers, limit;
};

static const struct skein_option own_rows[] = {
    {"workers", "N", "4", "Workers.", skein_option_number,
     SKEIN_OPTION_FIELD(struct own_settings, workers), 1, 9},
    {"limit", "N", "1", "A limit.", skein_option_number,
     SKEIN_OPTION_FIELD(struct own_settings, limit), 1, 9, .live = true}};

struct site {
    struct skein_node_options options;
    struct skein_node *node;
    struct own_settings settings;
    struct skein_config *config;
    int start_result, start_count, stop_count, change_count;
    char flags[512], *argv[16], why[SKEIN_WHY_BYTES_MAX];
};

static struct check check;
static void (*body)(struct site *site, uint32_t number);
static uint32_t done_count;
static bool others_may_close, has_transactions;
static uint64_t acknowledged[KEY_COUNT];

static uint64_t
patient(void)
{
    return skein_deadline_in(60 * SECOND_NS);
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    struct site *site = arg;
    site->start_count++;
    CHECK(&check, strcmp(listen, "127.0.0.1:7001") == 0);
    return site->start_result;
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    ((struct site *)arg)->stop_count++;
}

static void
manage(void *arg, struct skein_admin_options *options)
{
    ((struct site *)arg)->config = options->config;
}

static void
on_change(void *arg)
{
    ((struct site *)arg)->change_count++;
}

static int __attribute__((format(printf, 2, 3)))
open_site(struct site *site, const char *format, ...)
{
    va_list arguments;
    int argc = 0;
    char *rest;
    strcpy(site->flags, "--allow-plaintext --preset testing ");
    size_t at = strlen(site->flags);
    va_start(arguments, format);
    vsnprintf(site->flags + at, sizeof site->flags - at, format, arguments);
    va_end(arguments);
    for (char *word = strtok_r(site->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        site->argv[argc++] = word;
    return skein_node_open(&site->node, &site->options, argc, site->argv, site->why);
}

#define ALONE "--node 1 --peers 1=10.0.0.1:7101 --data "
#define THREE "--peers 1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101"

static bool
opened(struct site *site, int rc)
{
    if (rc < 0)
        fprintf(stderr, "%s\n", site->why);
    return CHECK(&check, rc == 0);
}

static void
refuses(struct site *site, const char *flags, int rc, const char *text)
{
    if (!CHECK(&check, open_site(site, "%s", flags) == rc && strstr(site->why, text)))
        fprintf(stderr, "%s: %s\n", flags, site->why);
}

static void
add_to_all(struct site *site)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        uint64_t value = 0;
        CHECK(&check, write_at_node(site->node, &key, 1, &key, 1, &value, 8) == 8);
        CHECK(&check, value == ++acknowledged[key]);
    }
}

static void
expect_all(struct site *site, const uint64_t *least, const uint64_t *most)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        uint64_t value = 0;
        CHECK(&check, read_at_node(site->node, &key, 1, &key, 1, &value, 8) == 8);
        CHECK(&check, value >= least[key] && value <= most[key]);
    }
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    if (count > 0)
        *out_key = command;
    return count > 0;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct site site = {.options = SKEIN_NODE_OPTIONS_INIT};
    site.options.machine = &counters_ops;
    site.options.drop = counters_drop;
    site.options.merge = counters_merge;
    site.options.arg = &site;
    site.options.start = start;
    site.options.stop = stop;
    site.options.key_of = has_transactions ? key_of : NULL;
    site.options.transaction_edition = has_transactions;
    body(&site, number);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (done_count < *(const uint32_t *)arg)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    return 0;
}

static void
simulate(void (*one)(struct site *, uint32_t), uint32_t node_count, uint64_t seed)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = node_count,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .arg = &node_count,
                                              .faults_ns = 1};
    check = (struct check){0};
    body = one;
    done_count = 0;
    others_may_close = false;
    memset(acknowledged, 0, sizeof acknowledged);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

/* ---- bad input ---- */

static void
mistakes_body(struct site *site, uint32_t number)
{
    const struct skein_node_options good = site->options;
    struct skein_machine_ops other = counters_ops;
    site->options.machine = NULL;
    refuses(site, ALONE "a", -SKEIN_EINVALID, "six callbacks");
    site->options.machine = &other;
    other.name = "two words";
    refuses(site, ALONE "a", -SKEIN_EINVALID, "a name");
    site->options = good;
    site->options.merge = NULL;
    refuses(site, ALONE "a", -SKEIN_EINVALID, "both");
    site->options.drop = NULL;
    refuses(site, ALONE "a --partitions 2", -SKEIN_EINVALID, "--partitions");
    site->options = good;
    site->options.options = own_rows;
    site->options.option_count = 1;
    refuses(site, ALONE "a", -SKEIN_EINVALID, "settings_bytes");
    site->options.options =
        (struct skein_option[]){{"skein-data", "X", NULL, "", skein_option_text},
                                {"data", "X", NULL, "", skein_option_text}};
    site->options.option_count = 2;
    refuses(site, ALONE "a", -SKEIN_EINVALID, "another name");
    site->options.option_count = 1;
    site->options.options = &(struct skein_option){"--mine", "X", NULL, "", skein_option_text};
    refuses(site, ALONE "a", -SKEIN_EINVALID, "options[0] needs a name without dashes");
    site->options.options = &(struct skein_option){0};
    refuses(site, ALONE "a", -SKEIN_EINVALID, "options[0] needs a name");
    site->options.options = &(struct skein_option){"mine", "X", "x", ""};
    refuses(site, ALONE "a", -SKEIN_EINVALID, "a parser");
    site->options.options = NULL;
    refuses(site, ALONE "a", -SKEIN_EINVALID, "options.options is NULL");
    site->options = good;
    refuses(site, "--data a", -SKEIN_EINVALID, "--node N is required");
    refuses(site, ALONE "a --shards 2", -SKEIN_EINVALID, "--shards");
    refuses(site, ALONE "a --key absent", -ENOENT, "--key absent");
    CHECK(&check, site->start_count == 0);
    site->start_result = -EADDRINUSE;
    refuses(site, ALONE "a", -EADDRINUSE, "127.0.0.1:7001");
    CHECK(&check, site->start_count == 1 && site->stop_count == 0);
    site->start_result = 0;
    other.name = "other";
    site->options.machine = &other;
    refuses(site, ALONE "a", -SKEIN_EIDENTITY, "counters");
    /* Its commands are framed, so the bare machine must not get them. */
    const struct skein_replica_options bare = {"skein", 1, "1=10.0.0.1:7101", "a", &counters_ops};
    CHECK(&check,
          skein_replica_open(&(struct skein_replica *){0}, &bare, site->why) == -SKEIN_EIDENTITY);
}

static void
mistakes_are_named(void **state)
{
    simulate(mistakes_body, 1, 1);
}

/* tests/node/job_queue_test.py has the program that starts. */
static void
a_program_refuses_before_it_starts(void **state)
{
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    char words[][16] = {"program", "--node=0"}, *argv[] = {words[0], words[1], NULL};
    assert_int_equal(skein_node_main(&options, 2, argv), 1);
    options.machine = &counters_ops;
    assert_int_equal(skein_node_main(&options, 2, argv), 64);
}

/* ---- one node ---- */

static void
wait_for_cancel(void *arg)
{
    struct site *site = arg;
    CHECK(&check, skein_node_wait(site->node, site->why) == -SKEIN_ECANCELED);
}

static void
stay_standby(void *arg)
{
    struct site *site = arg;
    int rc = open_site(site, "--discover seeds:10.0.0.1:7301 --expect 3 --secret-file secret");
    CHECK(&check, (rc == -SKEIN_ECANCELED || rc == -EOPNOTSUPP) && site->why[0]);
}

static void
cancel_soon(void (*fn)(void *arg), struct site *site)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(&check, skein_spawn(&scope, "waiter", fn, site, SKEIN_STACK_LARGE) == 0);
    skein_sleep(skein_deadline_in(5 * SECOND_NS));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static void
cancel_body(struct site *site, uint32_t number)
{
    CHECK(&check, skein_file_store("secret", "sixteen bytes or more", 21, 0600) == 0);
    cancel_soon(stay_standby, site);
    CHECK(&check, site->start_count == 0);
    if (!opened(site, open_site(site, ALONE "a")))
        return;
    cancel_soon(wait_for_cancel, site);
    add_to_all(site);
    skein_node_close(site->node);
}

static void
waits_can_be_cancelled(void **state)
{
    simulate(cancel_body, 1, 1);
}

static void
options_body(struct site *site, uint32_t number)
{
    struct skein_node_options *options = &site->options;
    options->drop = NULL;
    options->merge = NULL;
    options->options = own_rows;
    options->option_count = 2;
    options->settings = &site->settings;
    options->settings_bytes = sizeof site->settings;
    options->manage = manage;
    options->on_change = on_change;
    if (!opened(site, open_site(site, ALONE "a --limit 2")))
        return;
    CHECK(&check, site->settings.workers == 4 && site->settings.limit == 2);
    CHECK(&check,
          skein_config_set(site->config, &(struct skein_setting){"limit", "7"}, 1, site->why) == 0);
    CHECK(&check, site->settings.limit == 7 && site->change_count == 1);
    add_to_all(site);
    struct skein_admin *admin = skein_node_admin(site->node);
    CHECK(&check, !admin || skein_admin_publish(admin, "done", "all added", NULL, patient()) == 0);
    CHECK(&check, skein_partitions_rebalance(skein_node_partitions(site->node), patient(),
                                             site->why) == -SKEIN_EREFUSED &&
                      strstr(site->why, "drop"));
    /* As `skein cluster rebalance` asks for it. */
    const struct partition_order order = {PARTITION_ORDER_REBALANCE, .partitions = 2};
    CHECK(&check, partition_order(partition_api_shard(skein_node_partitions(site->node)), &order,
                                  patient(), site->why) == -SKEIN_EREFUSED &&
                      strstr(site->why, "drop"));
    skein_node_close(site->node);
    CHECK(&check, site->stop_count == 1);
    /* A later version of the service can be partitioned. */
    options->drop = counters_drop;
    options->merge = counters_merge;
    if (!opened(site, open_site(site, ALONE "a --partitions 2")))
        return;
    expect_all(site, acknowledged, acknowledged);
    skein_node_close(site->node);
}

static void
own_options_and_a_later_drop(void **state)
{
    simulate(options_body, 1, 1);
}

static void
timeout_body(struct site *site, uint32_t number)
{
    const struct skein_setting shorter = {"command-timeout-ms", "100"};
    site->options.manage = manage;
    if (!opened(site, open_site(site, "--node 1 " THREE " --data a --command-timeout-ms 60s")))
        return;
    CHECK(&check, skein_config_set(site->config, &shorter, 1, site->why) == 0);
    uint64_t limit_ns = skein_deadline_in(SECOND_NS);
    CHECK(&check, write_at_node(site->node, "", 1, "", 1, NULL, 0) == -SKEIN_ENOLEADER);
    CHECK(&check, skein_now_ns() < limit_ns);
    skein_node_close(site->node);
}

static void
the_command_timeout_is_reloadable(void **state)
{
    simulate(timeout_body, 1, 1);
}

static int
never_starts(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct site site = {.options = {.machine = &counters_ops}};
    return open_site(&site, "--no-such-flag");
}

static void
the_verdict_names_a_node_that_cannot_start(void **state)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.node_count = 1,
                                              .node_main = never_starts,
                                              .workload_main = workload_main,
                                              .arg = &(uint32_t){1},
                                              .faults_ns = 1,
                                              .time_ns_max = 10 * SECOND_NS};
    done_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_LIVENESS);
    assert_non_null(strstr(result.why, "node_main of node 1 returned"));
    assert_non_null(strstr(result.why, "EINVALID"));
}

/* The rows of skein_replica_option_rows name keys and tickets by their files. */
static void
key_files_body(struct site *site, uint32_t number)
{
    struct skein_replica_options options = {
        "skein", 1, "1=10.0.0.1:7101", "a", &counters_ops, .key_file = "key"};
    struct skein_replica *replica;
    struct skein_key key;
    struct skein_public_key listed;
    if (skein_key_generate(&key) < 0) /* a build without TLS */
        return;
    CHECK(&check, skein_replica_open(&replica, &options, site->why) == -ENOENT &&
                      strstr(site->why, "key file"));
    CHECK(&check,
          skein_key_store(&key, "key") == 0 && skein_file_store("ticket", "none", 4, 0600) == 0);
    options.ticket_file = "ticket";
    CHECK(&check, skein_replica_open(&replica, &options, site->why) == -SKEIN_EINVALID &&
                      strstr(site->why, "ticket"));
    options.ticket_file = NULL;
    if (!opened(site, skein_replica_open(&replica, &options, site->why)))
        return;
    CHECK(&check, skein_replica_write(replica, "", 1, NULL, 0, patient()) == 8);
    while (skein_members_key(replica, 1, &listed) < 0)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    CHECK(&check, skein_public_key_equal(&listed, &key.public_key));
    skein_replica_close(replica, patient());
}

static void
a_replica_reads_key_files(void **state)
{
    simulate(key_files_body, 1, 1);
}

/* ---- three nodes that split ---- */

static void
sum_counters(void *sums, const void *reply, size_t reply_bytes)
{
    CHECK(&check, reply_bytes == 8192);
    for (size_t i = 0; i < KEY_COUNT; i++) {
        uint64_t value;
        memcpy(&value, (const uint8_t *)reply + 8 * i, 8);
        ((uint64_t *)sums)[i] += value;
    }
}

static void
expect_sums(struct skein_partitions *partitions)
{
    uint64_t sums[KEY_COUNT] = {0};
    CHECK(&check,
          skein_partitions_read_all(partitions, NULL, 0, sum_counters, sums, patient()) == 0);
    CHECK(&check, memcmp(sums, acknowledged, sizeof sums) == 0);
}

static int64_t
add_from_here(void *site)
{
    add_to_all(site);
    return 0;
}

struct writer {
    struct site *site;
    bool stops;
};

static void
keep_adding(void *arg)
{
    struct writer *writer = arg;
    while (!writer->stops)
        add_to_all(writer->site);
}

struct saved {
    char path[16];
    uint64_t least[KEY_COUNT], most[KEY_COUNT];
};

static void
save(struct site *site, struct saved *saved, unsigned index)
{
    snprintf(saved->path, sizeof saved->path, "backup-%u", index);
    memcpy(saved->least, acknowledged, sizeof acknowledged);
    opened(site, skein_node_backup(site->node, saved->path, site->why));
    for (size_t i = 0; i < KEY_COUNT; i++)
        saved->most[i] = acknowledged[i] + 1; /* one write may be in flight */
}

static bool
stall_between_captures(struct sometimes_site *site)
{
    return strcmp(site->name, "backup.captures_apart") == 0;
}

/* Only locks keep the writer from going on between the two halves of this backup. */
static void
save_with_stall(struct site *site, struct saved *saved, unsigned index)
{
    bool (*hook)(struct sometimes_site *) = sometimes_hook;
    sometimes_hook = stall_between_captures;
    save(site, saved, index);
    sometimes_hook = hook;
}

static void
save_another(void *arg)
{
    struct site *site = arg;
    opened(site, skein_node_backup(site->node, "another", site->why));
}

/* The writer goes round the keys, so at any instant they are all equal but for one step down. */
static void
expect_one_instant(struct site *site)
{
    uint64_t values[KEY_COUNT] = {0};
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        CHECK(&check, read_at_node(site->node, &key, 1, &key, 1, &values[key], 8) == 8);
        values[key] -= key == KEY_IN_SESSION;
        CHECK(&check, key == 0 || (values[key] <= values[key - 1] && values[key] + 1 >= values[0]));
    }
}

static void
expect_restored(struct site *site, const struct saved *saved)
{
    char dir[32];
    struct checkpoint_info info;
    snprintf(dir, sizeof dir, "%.15s.data", saved->path);
    const struct backup_restore target = {saved->path, dir, "restored", 1};
    if (!opened(site, backup_check_unpartitioned(saved->path, site->why)) ||
        !opened(site, backup_restore(&target, &info, &(uint32_t){0}, site->why)) ||
        !opened(site,
                open_site(site, ALONE "%s --cluster restored --peer-listen 10.0.0.1:7102", dir)))
        return;
    expect_all(site, saved->least, saved->most);
    expect_one_instant(site);
    skein_node_close(site->node);
}

static void
split_body(struct site *site, uint32_t number)
{
    static struct saved saved[7];
    struct skein_partitions_status status = {0};
    if (!opened(site,
                open_site(site, "--node %u " THREE " --data a --command-timeout-ms 30s", number)))
        return;
    while (number != 1 && !others_may_close)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    if (number != 1) {
        skein_node_close(site->node);
        return;
    }
    struct skein_partitions *partitions = skein_node_partitions(site->node);
    uint8_t key = KEY_IN_SESSION;
    uint64_t first = 0, again = 0;
    struct skein_partition_request once = {&key, &key, 1, 1, .write = true, .sequence = 1};
    CHECK(&check, skein_partitions_session_open(partitions, 600000, &once.session, patient()) == 0);
    CHECK(&check, skein_partitions_request(partitions, &once, &first, 8, patient()) == 8);
    acknowledged[key]++;
    CHECK(&check, skein_call(1, add_from_here, site, SKEIN_NEVER) == 0);
    expect_sums(partitions);
    CHECK(&check,
          skein_partitions_list(partitions, &status, NULL, 0, patient()) == -SKEIN_ENOTFOUND);

    /* Backups from before the first split until after the last, under load. */
    struct writer writer = {site};
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(&check, skein_spawn(&scope, "writer", keep_adding, &writer, SKEIN_STACK_LARGE) == 0);
    save(site, &saved[0], 0);
    const struct skein_partition_policy policy = {.partition_count = 4, .replica_count = 2};
    opened(site, skein_partitions_set_policy(partitions, &policy, patient(), site->why));
    for (unsigned i = 1; i < 5; i++) {
        skein_sleep(skein_deadline_in(skein_random() % (SECOND_NS / 2)));
        save(site, &saved[i], i);
    }
    while (skein_partitions_list(partitions, &status, NULL, 0, patient()) == 0 && !status.settled)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    CHECK(&check, status.partition_count >= 4);
    struct skein_scope others;
    skein_scope_init(&others);
    CHECK(&check, skein_spawn(&others, "overlap", save_another, site, SKEIN_STACK_LARGE) == 0);
    save(site, &saved[5], 5);
    skein_scope_join(&others);
    save_with_stall(site, &saved[6], 6);
    writer.stops = true;
    skein_scope_join(&scope);

    CHECK(&check, skein_partitions_request(partitions, &once, &again, 8, patient()) == 8);
    CHECK(&check, again == first);
    CHECK(&check, skein_partitions_session_close(partitions, once.session, patient()) == 0);
    expect_sums(partitions);
    others_may_close = true;
    skein_node_close(site->node);
    for (unsigned i = 0; i < 7; i++)
        expect_restored(site, &saved[i]);
}

static void
splits_keep_sessions_and_backups_whole(void **state)
{
    for (uint64_t seed = 1; seed <= 2; seed++)
        simulate(split_body, 3, seed);
}

static void
with_transactions_a_backup_is_one_instant(void **state)
{
    has_transactions = true;
    simulate(split_body, 3, 3);
    has_transactions = false;
}

static void
no_catchup_body(struct site *site, uint32_t number)
{
    struct skein_partitions_status status = {0};
    if (!opened(site, open_site(site, ALONE "a --catchup-log-bytes 0")))
        return;
    struct skein_partitions *partitions = skein_node_partitions(site->node);
    struct writer writer = {site};
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(&check, skein_spawn(&scope, "writer", keep_adding, &writer, SKEIN_STACK_LARGE) == 0);
    const struct skein_partition_policy policy = {.partition_count = 2};
    opened(site, skein_partitions_set_policy(partitions, &policy, patient(), site->why));
    uint64_t deadline_ns = patient();
    while (skein_partitions_list(partitions, &status, NULL, 0, patient()) == 0 && !status.settled &&
           skein_now_ns() < deadline_ns)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    CHECK(&check, status.settled && status.partition_count >= 2);
    writer.stops = true;
    skein_scope_join(&scope);
    expect_sums(partitions);
    skein_node_close(site->node);
}

static void
a_split_under_writes_needs_no_catchup_log(void **state)
{
    simulate(no_catchup_body, 1, 1);
}

static uint64_t
count_a_gigabyte_each(void *machine)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < KEY_COUNT; i++)
        bytes += ((struct counters *)machine)->of[i] ? UINT64_C(1) << 30 : 0;
    return bytes;
}

static void
size_body(struct site *site, uint32_t number)
{
    struct skein_partitions_status status = {0};
    site->options.count_bytes = count_a_gigabyte_each;
    if (!opened(site, open_site(site, ALONE "a --partitions 2 --split-bytes 20G")))
        return;
    add_to_all(site);
    while (status.partition_count < 4 || !status.settled) {
        skein_sleep(skein_deadline_in(SECOND_NS));
        (void)!skein_partitions_list(skein_node_partitions(site->node), &status, NULL, 0,
                                     patient());
    }
    expect_all(site, acknowledged, acknowledged);
    skein_node_close(site->node);
}

static void
a_large_partition_splits(void **state)
{
    simulate(size_body, 1, 1);
}

/* ---- a witness, and a lost majority ---- */

static void
witness_body(struct site *site, uint32_t number)
{
    uint8_t key = 0;
    if (!opened(site, open_site(site, "--node %u " THREE " --data a %s", number,
                                number == 3 ? "--witness" : "")))
        return;
    if (number == 3) {
        CHECK(&check, write_at_node(site->node, &key, 1, &key, 1, NULL, 0) == -EOPNOTSUPP);
        CHECK(&check, skein_node_backup(site->node, "backup", site->why) == -EOPNOTSUPP);
    }
    while (number != 1 && acknowledged[KEY_COUNT - 1] < number - 1)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    if (number == 1) {
        add_to_all(site);
        skein_sleep(skein_deadline_in(10 * SECOND_NS));
        add_to_all(site); /* with the witness alone */
        CHECK(&check, skein_node_recover(&site->options, "a", site->why) == -SKEIN_EBUSY);
    }
    skein_node_close(site->node);
    if (number != 1 || !opened(site, skein_node_recover(&site->options, "a", site->why)) ||
        !opened(site, open_site(site, "--node 1 " THREE " --data a")))
        return;
    expect_all(site, acknowledged, acknowledged);
    skein_node_close(site->node);
}

static void
a_witness_votes_and_a_survivor_recovers(void **state)
{
    simulate(witness_body, 3, 1);
}

/* Like a file operation on a stalled disk, this ignores both its deadline and cancellation. */
static void
stop_after_stall(void *arg, uint64_t deadline_ns)
{
    skein_shield(true);
    skein_sleep(deadline_ns + 30 * SECOND_NS);
    skein_shield(false);
    stop(arg, deadline_ns);
}

static void
stall_body(struct site *site, uint32_t number)
{
    site->options.stop = stop_after_stall;
    /* The second round shows that the first one has released the directory and the port. */
    for (int round = 1; round <= 2 && opened(site, open_site(site, ALONE "a")); round++) {
        skein_node_close(site->node);
        CHECK(&check, site->stop_count == round);
    }
}

static void
a_close_outlasts_a_stall(void **state)
{
    simulate(stall_body, 1, 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mistakes_are_named),
        cmocka_unit_test(a_program_refuses_before_it_starts),
        cmocka_unit_test(waits_can_be_cancelled),
        cmocka_unit_test(own_options_and_a_later_drop),
        cmocka_unit_test(the_command_timeout_is_reloadable),
        cmocka_unit_test(the_verdict_names_a_node_that_cannot_start),
        cmocka_unit_test(a_replica_reads_key_files),
        cmocka_unit_test(splits_keep_sessions_and_backups_whole),
        cmocka_unit_test(with_transactions_a_backup_is_one_instant),
        cmocka_unit_test(a_split_under_writes_needs_no_catchup_log),
        cmocka_unit_test(a_large_partition_splits),
        cmocka_unit_test(a_witness_votes_and_a_survivor_recovers),
        cmocka_unit_test(a_close_outlasts_a_stall),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
