/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/feed.h keeps each of its promises in a situation that is arranged for it, and the
 * stored forms of a feed stay readable. feed_sim.c judges followers under random faults.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "cluster/partition/feed/hub.h"
#include "replica/api/adapter.h"
#include "replica/feed/log.h"
#include "replica/session/sessions.h"
#include "skein/memory.h"
#include "skein/node_cluster.h"
#include "tests/node/feed_service.h"
#include "tests/support/check.h"

#define ALONE "--peers=1=10.0.0.1:7101 "
#define THREE "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --data=a "
#define EXPECT(condition) CHECK(&check, condition)

static struct check check;
static char why[SKEIN_WHY_BYTES_MAX];

/* What the machines of one run tell each other. */
static struct {
    void (*script)(struct skein_sim *sim, uint32_t number);
    unsigned step;
    uint32_t running_count;
    struct answer answer;
} run;

static uint64_t
in_ms(uint64_t ms)
{
    return skein_deadline_in(ms * SKEIN_MS);
}

static void
await_step(unsigned step)
{
    while (run.step < step && skein_sleep(in_ms(1)) == 0)
        continue;
}

static struct skein_node *
open_node(uint32_t number, const char *flags)
{
    struct skein_node *node = NULL;
    if (!EXPECT(open_service(&node, number, flags, why) == 0))
        fprintf(stderr, "%s\n", why);
    return node;
}

static struct answer
send_command(struct skein_node *node, char action, unsigned tag)
{
    struct answer answer = {0};
    EXPECT(ask(node, (struct skein_partition_request){0}, action, tag, &answer) == 0);
    return answer;
}

static struct skein_feed *
open_feed(struct skein_node *node, const char *prefix, const char *cursor)
{
    struct skein_feed *feed = NULL;
    EXPECT(skein_feed_open(&feed, node, prefix, strlen(prefix), cursor, SKEIN_NEVER) == 0);
    return feed;
}

/* Whether the records that come next are @text, as in "rA1 eA1 rA-". */
static bool
delivers(struct skein_feed *feed, const char *text)
{
    struct skein_feed_record record;
    char seen[200] = "";
    int rc;
    while ((rc = skein_feed_next(feed, &record, in_ms(1500))) == 0) {
        char *end = seen + strlen(seen);
        sprintf(end, record.is_removed ? " %c%c-" : " %c%c%u", record.key.data[0],
                record.key.data[2], (unsigned)number_of(&record));
    }
    if (rc != -SKEIN_ETIMEDOUT || strcmp(seen + !!seen[0], text) != 0)
        fprintf(stderr, "the feed has delivered \"%s\" and %s\n", seen, skein_error_name(rc));
    return rc == -SKEIN_ETIMEDOUT && strcmp(seen + !!seen[0], text) == 0;
}

static bool
leads_to(struct skein_node *node, const char *prefix, const char *cursor, const char *text)
{
    struct skein_feed *feed = open_feed(node, prefix, cursor);
    bool is_right = feed && delivers(feed, text);
    skein_feed_close(feed);
    return is_right;
}

/* The error that a follower at @cursor meets first. */
static int
error_at(struct skein_node *node, const char *cursor)
{
    struct skein_feed *feed = NULL;
    int rc = skein_feed_open(&feed, node, "", 0, cursor, SKEIN_NEVER);
    if (rc == 0)
        rc = skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(3000));
    skein_feed_close(feed);
    return rc;
}

static void
settle(struct skein_node *node, uint32_t partition_count, uint32_t replica_count)
{
    const struct skein_partition_policy policy = {replica_count, 0, partition_count};
    struct skein_partitions *all = skein_node_partitions(node);
    while (skein_partitions_set_policy(all, &policy, in_ms(5000), why) < 0 &&
           skein_sleep(in_ms(100)) == 0)
        continue;
    for (struct skein_partitions_status status = {0}; !status.settled;)
        EXPECT(skein_sleep(in_ms(50)) == 0 &&
               skein_partitions_list(all, &status, NULL, 0, in_ms(5000)) == 0);
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    run.script(sim, number);
    run.running_count--;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_script(struct skein_sim *sim, void *arg)
{
    while (run.running_count > 0 && skein_sleep(in_ms(100)) == 0)
        continue;
    return 0;
}

static void
simulate(void (*script)(struct skein_sim *, uint32_t), uint32_t node_count, struct service given)
{
    const struct skein_sim_options options = {1,        node_count,   2,
                                              run_node, await_script, .faults_ns = 1};
    struct skein_sim_result result;
    memset(&run, 0, sizeof run);
    run.script = script;
    run.running_count = node_count;
    service = given;
    check.failed_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

/* ---- one node ---- */

static int
write_two(struct skein_transaction *transaction, void *result)
{
    int rc = skein_transaction_write(transaction, "+{B}", 4);
    if (rc == 0)
        rc = skein_transaction_write(transaction, "+{B}", 4);
    return rc < 0 ? rc : *(int *)result;
}

static void
emit_all_kinds(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_partitions *all = skein_node_partitions(node);
    struct answer answer, first = send_command(node, '+', 0);
    struct skein_feed_record record;
    EXPECT(error_at(node, "c") == -SKEIN_EINVALID && error_at(node, "{ }") == -SKEIN_EINVALID);
    EXPECT(skein_feed_wait(node, first.cursor + 1, SKEIN_NEVER) == -SKEIN_EINVALID);
    EXPECT(skein_feed_emit("k", 1, "v", 1) == -SKEIN_EINVALID && strlen(first.cursor) < 16);
    struct skein_feed *feed = open_feed(node, "", NULL);
    EXPECT(skein_feed_next(feed, &record, 0) == -SKEIN_ETIMEDOUT);
    EXPECT(ask(node, (struct skein_partition_request){0}, '!', 0, &answer) == -SKEIN_ETOOBIG);
    for (const char *action = "+u--+"; *action; action++)
        (void)send_command(node, *action, 0);
    EXPECT(delivers(feed, "rA2 eA2 rA- rA1 eA1"));
    EXPECT(skein_partitions_transact(all, write_two, &(int){-EDOM}, SKEIN_NEVER) == -EDOM);
    EXPECT(skein_partitions_transact(all, write_two, &(int){0}, SKEIN_NEVER) == 0);
    EXPECT(delivers(feed, "rB1 eB1 rB2 eB2"));
    EXPECT(send_command(node, 'c', 0).number == 1);
    EXPECT(send_command(node, 'c', 0).number == 0);
    EXPECT(skein_partitions_write(all, "", 0, "*", 1, NULL, 0, SKEIN_NEVER) == 0);
    EXPECT(delivers(feed, "rA- rB-"));
    skein_node_close(node);
    EXPECT(skein_feed_next(feed, &record, SKEIN_NEVER) == -SKEIN_ECLOSED);
    skein_feed_close(feed);
    node = open_node(1, ALONE "--data=a");
    EXPECT(leads_to(node, "e", first.cursor, "eA2 eA1 eB1 eB2"));
    skein_node_close(node);
}

static void
records_follow_the_commands_that_are_kept(void **state)
{
    simulate(emit_all_kinds, 1, (struct service){1, 1});
}

static void
make_noise(void *node)
{
    for (unsigned i = 0; i < 25; i++) {
        EXPECT(skein_sleep(skein_deadline_in(skein_random() % SKEIN_MS)) == 0);
        (void)send_command(node, 'n', i % TAG_COUNT);
    }
}

static void
flood(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct answer first = send_command(node, '+', 0);
    struct skein_feed *narrow = open_feed(node, "r", first.cursor), *slow = open_feed(node, "", "");
    struct skein_feed_record record;
    struct skein_scope writers;
    skein_scope_init(&writers);
    for (unsigned i = 0; i < 100; i++)
        EXPECT(skein_spawn(&writers, "noise", make_noise, node, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&writers);
    EXPECT(error_at(node, first.cursor) == -SKEIN_ETRIMMED);
    EXPECT(skein_feed_wait(node, first.cursor, SKEIN_NEVER) == 0);
    (void)send_command(node, '+', 0);
    EXPECT(leads_to(node, "r", skein_feed_cursor(narrow), "rA2") && delivers(narrow, "rA2"));
    EXPECT(skein_feed_next(slow, &record, SKEIN_NEVER) == 0);
    EXPECT(skein_feed_next(slow, &record, SKEIN_NEVER) == -SKEIN_ETRIMMED);
    skein_feed_close(narrow);
    skein_feed_close(slow);

    /* A command that emits too much is kept, and no follower passes over it unawares. */
    const struct answer before = send_command(node, '?', 0);
    narrow = open_feed(node, "r", before.cursor);
    const struct answer huge = send_command(node, 'N', 0);
    (void)send_command(node, '+', 0);
    EXPECT(skein_feed_next(narrow, &record, in_ms(3000)) == -SKEIN_ETRIMMED);
    EXPECT(error_at(node, before.cursor) == -SKEIN_ETRIMMED);
    EXPECT(leads_to(node, "r", huge.cursor, "rA3"));
    skein_feed_close(narrow);
    skein_node_close(node);
}

/* The leaders of some partitions are far away, and fill their feeds several times between two
 * polls. */
static void
flood_from_afar(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(number, THREE);
    struct skein_scope writers;
    settle(node, 3, 0);
    if (number == 1) {
        struct skein_feed *narrow = open_feed(node, "r", NULL);
        for (uint32_t other = 2; other <= 3; other++)
            skein_sim_slow(sim, 1, other, 50 * SKEIN_MS);
        run.step = 1;
        await_step(2);
        EXPECT(delivers(narrow, "rA1"));
        skein_feed_close(narrow);
        run.step = 3;
    } else if (number == 2) {
        await_step(1);
        skein_scope_init(&writers);
        for (unsigned i = 0; i < 20; i++)
            EXPECT(skein_spawn(&writers, "noise", make_noise, node, SKEIN_STACK_LARGE) == 0);
        skein_scope_join(&writers);
        (void)send_command(node, '+', 0);
        run.step = 2;
    }
    await_step(3);
    skein_node_close(node);
}

static void
only_a_slow_follower_is_trimmed(void **state)
{
    simulate(flood, 1, (struct service){1, 1, 4096});
    simulate(flood_from_afar, 3, (struct service){1, 1, 1024});
}

/* Followers of many prefixes are idle for most writes, and all of them are during the splits. */
static void
follow_own_prefixes(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_feed *feeds[TAG_COUNT], *twins[TAG_COUNT];
    char unused[300] = "";
    const struct answer first = send_command(node, '?', 0);
    struct skein_feed *idle = open_feed(node, memset(unused, 'r', sizeof unused - 1), first.cursor);
    for (unsigned tag = 0; tag < TAG_COUNT; tag++) {
        feeds[tag] = open_feed(node, (char[]){'r', '{', (char)('A' + tag), 0}, first.cursor);
        twins[tag] = open_feed(node, (char[]){'r', '{', (char)('A' + tag), '}', 0}, first.cursor);
    }
    for (unsigned round = 1; round <= 3; round++) {
        for (unsigned tag = 0; tag < TAG_COUNT; tag++) {
            const char text[] = {'r', (char)('A' + tag), (char)('0' + round), 0};
            char cursor[200];
            snprintf(cursor, sizeof cursor, "%s", skein_feed_cursor(idle));
            (void)send_command(node, '+', tag);
            EXPECT(delivers(feeds[tag], text) && delivers(twins[tag], text));
            /* An idle follower's cursor lies after what it has skipped. */
            EXPECT(leads_to(node, "r", cursor, text));
        }
        settle(node, 1 + round, 0);
    }
    (void)send_command(node, '+', 0);
    EXPECT(delivers(feeds[0], "rA4") && delivers(feeds[1], ""));
    skein_node_close(node);
    node = open_node(1, ALONE "--data=a");
    EXPECT(leads_to(node, "", skein_feed_cursor(idle), ""));
    for (unsigned tag = 0; tag < TAG_COUNT; tag++) {
        skein_feed_close(feeds[tag]);
        skein_feed_close(twins[tag]);
    }
    skein_feed_close(idle);
    skein_node_close(node);
}

static void
an_idle_follower_misses_nothing_and_its_cursor_moves(void **state)
{
    simulate(follow_own_prefixes, 1, (struct service){1, 1});
}

static void
split_and_repeat(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_partition_request request = {.sequence = 1};
    struct answer first, again;
    EXPECT(skein_node_session_open(node, 600000, &request.session, SKEIN_NEVER) == 0);
    EXPECT(ask(node, request, '+', 0, &first) == 0);
    struct skein_feed *feed = open_feed(node, "r{A", NULL);
    for (uint32_t count = 2; count <= 8; count *= 2) {
        (void)send_command(node, '+', 0);
        settle(node, count, 0);
    }
    (void)send_command(node, '+', 0);
    EXPECT(ask(node, request, '+', 0, &again) == 0 && again.number == 1);
    EXPECT(strcmp(first.cursor, again.cursor) == 0);
    EXPECT(delivers(feed, "rA2 rA3 rA4 rA5") &&
           leads_to(node, "r", again.cursor, "rA2 rA3 rA4 rA5"));
    skein_feed_close(feed);
    for (unsigned tag = 1; tag < TAG_COUNT; tag++) {
        char prefix[] = {'r', '{', (char)('A' + tag), 0}, text[] = {'r', prefix[2], '2', 0};
        (void)send_command(node, '+', tag);
        first = send_command(node, '?', tag);
        (void)send_command(node, '+', tag);
        EXPECT(leads_to(node, prefix, first.cursor, text));
    }
    skein_node_close(node);
}

static void
cursors_outlast_splits(void **state)
{
    simulate(split_and_repeat, 1, (struct service){1, 1});
    simulate(split_and_repeat, 1, (struct service){1, 1, .has_drop = true});
}

static void
expect_new_lineage(const char *flags, const char *old_cursor, const char *text)
{
    struct skein_node *node = open_node(1, flags);
    struct answer first = send_command(node, 'c', 0);
    EXPECT(first.number == 1); /* the table has noticed */
    for (unsigned i = 0; i < 3; i++)
        (void)send_command(node, '+', 0);
    EXPECT(error_at(node, old_cursor) == -SKEIN_ETRIMMED);
    EXPECT(skein_feed_wait(node, old_cursor, SKEIN_NEVER) == -SKEIN_ETRIMMED);
    EXPECT(leads_to(node, "r", first.cursor, text));
    skein_node_close(node);
}

static void
restore_and_recover(struct skein_sim *sim, uint32_t number)
{
    struct skein_node_options options;
    struct skein_machine_extras extras;
    struct skein_node *node = open_node(1, ALONE "--data=a");
    (void)send_command(node, 'c', 0);
    EXPECT(skein_node_backup(node, "backup", why) == 0);
    struct answer last = send_command(node, '+', 0);
    skein_node_close(node);
    EXPECT(restore_service("backup", "b") == 0);
    expect_new_lineage(ALONE "--data=b", last.cursor, "rA1 rA2 rA3");
    describe(&options, &extras);
    EXPECT(skein_node_recover_with(&options, &extras, "a", why) == 0);
    expect_new_lineage(ALONE "--data=a", last.cursor, "rA2 rA3 rA4");
}

static void
a_restore_or_a_recovery_ends_all_cursors(void **state)
{
    simulate(restore_and_recover, 1, (struct service){1, 1});
}

static void
add_feed(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct answer answer;
    EXPECT(error_at(node, NULL) == -EOPNOTSUPP);
    EXPECT(skein_partitions_write(skein_node_partitions(node), "", 0, "+{A}", 4, NULL, 0,
                                  SKEIN_NEVER) == 8);
    skein_node_close(node);
    service.feed_edition = 2;
    EXPECT(open_service(&node, 1, ALONE "--data=a", why) == -SKEIN_EINVALID);
    service.feed_edition = 1;
    node = open_node(1, ALONE "--data=a");
    EXPECT(ask(node, (struct skein_partition_request){0}, '?', 0, &answer) == 0);
    EXPECT(error_at(node, answer.cursor) == -SKEIN_EFORMAT);
    EXPECT(ask(node, (struct skein_partition_request){0}, '+', 0, &answer) < 0);
    EXPECT(skein_node_wait(node, why) < 0 && strstr(why, "raise both"));
    skein_node_close(node);
    service = (struct service){2, 2};
    node = open_node(1, ALONE "--data=a");
    struct skein_feed *feed = open_feed(node, "", NULL);
    (void)send_command(node, '+', 1);
    EXPECT(delivers(feed, "rB1 eB1"));
    skein_feed_close(feed);
    skein_node_close(node);
}

static void
a_feed_begins_at_its_edition(void **state)
{
    simulate(add_feed, 1, (struct service){1, 0});
}

/* ---- several nodes ---- */

static void
lag_and_cut(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(number, THREE);
    struct skein_node_status status;
    struct skein_feed_record record;
    (void)send_command(node, '?', 0);
    skein_node_status(node, &status);
    if (status.leads) {
        await_step(1);
        run.answer = send_command(node, '+', 0);
        run.step = 2;
    } else if (number == status.leader_node % 3 + 1) {
        const struct skein_partition_request stale = {.level = SKEIN_READ_STALE,
                                                      .stale_ns = 60 * SKEIN_SECOND};
        struct skein_feed *feed = open_feed(node, "r", NULL);
        struct answer answer;
        skein_sim_slow(sim, status.leader_node, number, 100 * SKEIN_MS);
        run.step = 1;
        await_step(2);
        EXPECT(ask(node, stale, '?', 0, &answer) == 0 && answer.number == 0);
        EXPECT(skein_feed_wait(node, run.answer.cursor, in_ms(5)) == -SKEIN_ETIMEDOUT);
        EXPECT(skein_feed_wait(node, run.answer.cursor, SKEIN_NEVER) == 0);
        EXPECT(ask(node, stale, '?', 0, &answer) == 0 && answer.number == 1);
        EXPECT(delivers(feed, "rA1"));
        EXPECT(skein_feed_next(feed, &record, in_ms(40000)) == -SKEIN_ETIMEDOUT);
        for (uint32_t other = 1; other <= 3; other++)
            if (other != number)
                skein_sim_cut(sim, other, number);
        EXPECT(skein_feed_next(feed, &record, in_ms(40000)) == -SKEIN_ENOLEADER);
        skein_feed_close(feed);
        run.step = 3;
    }
    await_step(3);
    skein_node_close(node);
}

static void
a_node_catches_up_or_says_that_it_cannot(void **state)
{
    simulate(lag_and_cut, 3, (struct service){1, 1});
}

/* Node 2 is a data node, which is lost with the only replicas of some partitions. */
static void
lose_data_node(struct skein_sim *sim, uint32_t number)
{
    struct skein_partition_info partitions[8];
    struct skein_partitions_status status;
    char *result = NULL;
    if (number == 2) {
        await_step(1);
        struct skein_node *node =
            open_node(2, "--data-node --peers=1=10.0.0.1:7101,2=10.0.0.2:7101 --data=a");
        await_step(2);
        EXPECT(skein_feed_wait(node, run.answer.cursor, SKEIN_NEVER) == 0);
        EXPECT(leads_to(node, "r{A", run.answer.cursor, "rA2"));
        run.answer = send_command(node, '+', 0);
        skein_node_close(node);
        run.step = 3;
        return;
    }
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_partitions *all = skein_node_partitions(node);
    run.answer = send_command(node, '+', 0);
    settle(node, 4, 1);
    EXPECT(skein_node_manage(node, "attach-node", "{\"node\":2,\"address\":\"10.0.0.2:7101\"}",
                             &result, why) == 0);
    skein_free(result);
    run.step = 1;
    EXPECT(skein_sleep(in_ms(3000)) == 0);
    settle(node, 4, 1);
    (void)send_command(node, '+', 0);
    run.step = 2;
    await_step(3);
    struct skein_feed *feed = open_feed(node, "", run.answer.cursor);
    EXPECT(skein_partitions_list(all, &status, partitions, 8, SKEIN_NEVER) == 0);
    for (uint32_t i = 0; i < status.partition_count; i++)
        if (partitions[i].nodes[0] == 2)
            EXPECT(skein_partitions_recover(all, partitions[i].id, 0, in_ms(20000), why) == 0);
    int rc;
    while ((rc = skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(30000))) == 0 ||
           rc == -SKEIN_ENOLEADER)
        continue;
    EXPECT(rc == -SKEIN_ETRIMMED && error_at(node, run.answer.cursor) == -SKEIN_ETRIMMED);
    skein_feed_close(feed);
    feed = open_feed(node, "e", NULL);
    for (unsigned tag = 1; tag < TAG_COUNT; tag++) {
        (void)send_command(node, '+', tag);
        EXPECT(delivers(feed, (char[]){'e', (char)('A' + tag), '1', 0}));
    }
    skein_feed_close(feed);
    skein_node_close(node);
}

static void
a_data_node_follows_and_its_loss_ends_cursors(void **state)
{
    simulate(lose_data_node, 2, (struct service){1, 1});
}

/* The shard has heard of partition 1, but has not yet followed its parent up to the split. */
static void
a_cursor_puts_a_parent_after_its_split(void **state)
{
    struct feed_hub hub = {0};
    struct feed_cursor cursor = {0};
    struct hub_stream *parent = feed_stream_add(&hub.follower, 0, sizeof *parent);
    struct hub_stream *child = feed_stream_add(&hub.follower, 1, sizeof *child);
    parent->fetched.position = (struct feed_position){2, 50};
    child->parent = parent;
    child->is_heard = true;
    child->birth = 3;
    hub_fill_cursor(&hub, &(struct feed_place){1, 1, {3, 7}}, &cursor);
    assert_true(cursor.at[0].generation == 3 && cursor.at[0].index == 0 && cursor.at[1].index == 7);
    feed_cursor_deinit(&cursor);
    feed_follower_deinit(&hub.follower);
}

/* ---- formats ---- */

static void
a_cursor_of_all_partitions_fits_a_header(void **state)
{
    struct feed_cursor cursor = {UINT32_MAX}, parsed = {0};
    struct wire_writer text = {0};
    feed_cursor_reserve(&cursor, 1100);
    for (uint32_t id = 1100 - SKEIN_PARTITION_COUNT_MAX; id < 1100; id++)
        cursor.at[id] =
            (struct feed_position){3 + id % 5, (id * UINT64_C(2654435761)) % (1ull << 34)};
    cursor.at[99].index = 0;
    cursor.at[100] = (struct feed_position){FEED_UNKNOWN - 1, UINT64_MAX};
    feed_cursor_format(&cursor, &text);
    assert_in_range(text.count, 1, 8000);
    assert_true(feed_cursor_parse(&parsed, (char *)text.data, 1100));
    assert_true(parsed.lineage == cursor.lineage && parsed.count == cursor.count);
    for (uint32_t id = 0; id < cursor.count; id++)
        assert_true(parsed.at[id].generation == cursor.at[id].generation &&
                    parsed.at[id].index == cursor.at[id].index);
    feed_cursor_deinit(&parsed);
    assert_false(feed_cursor_parse(&parsed, (char *)text.data, 1099));
    feed_cursor_deinit(&parsed);
    text.data[50] ^= 1;
    assert_false(feed_cursor_parse(&parsed, (char *)text.data, 1100));
    feed_cursor_deinit(&cursor);
    wire_writer_deinit(&text);
}

struct sample {
    struct replica_source source;
    struct replica_sink sink;
    struct wire_reader in;
    struct wire_writer out;
};

static int
read_sample(struct replica_source *source, void *data, size_t count)
{
    const uint8_t *bytes =
        wire_get_raw(&BASE_CONTAINER_OF(source, struct sample, source)->in, count);
    if (bytes)
        memcpy(data, bytes, count);
    return bytes ? 0 : -SKEIN_EEOF;
}

static int
write_sample(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct sample, sink)->out, data, count);
    return 0;
}

static int
load_nothing(void *machine, struct replica_source *source)
{
    return 0;
}

static int
save_nothing(void *machine, struct replica_sink *sink)
{
    return 0;
}

#define NO_SESSIONS "SKEINSE2\0\0\0\0\0\0\0\0\0\0\0\0"
/* Partition 5 was born in generation 2. It lacks position 2.7, has written k = v and removed k. */
#define FEED                           \
    "\x79\x56\x34\x12\5\0\0\0\2\0\0\0" \
    "\0\0\0\0\0\0\0\0\0\0\0\0"         \
    "\2\0\0\0\7\0\0\0\0\0\0\0"         \
    "\12\0\0\0\0\0\0\0"                \
    "\103\0\0\0"                       \
    "\0\0\14\0\0\0\0\0\0\0"            \
    "\2\0\0\0\10\0\0\0\0\0\0\0"        \
    "\1\0\1\0\0\0\1\0\0\0kv"           \
    "\0\0\14\0\0\0\0\0\0\0"            \
    "\3\0\0\0\11\0\0\0\0\0\0\0"        \
    "\2\0\1\0\0\0\0\0\0\0k"            \
    "\0\0\0\0"

/* Never change these samples once they are released. */
static void
stored_samples_are_read(void **state)
{
    static const char stored[] = NO_SESSIONS FEED;
    static const char reply[] =
        "ok\x79\x56\x34\x12\5\0\0\0\3\0\0\0\11\0\0\0\0\0\0\0\376feed\347\261\001";
    const struct replica_machine_ops ops = {.snapshot_save = save_nothing,
                                            .snapshot_load = load_nothing};
    struct sample sample = {{read_sample}, {write_sample}};
    struct sessions *sessions = NULL;
    assert_int_equal(sessions_open(&sessions), 0);
    for (size_t count = 0; count < sizeof stored; count++) {
        sample.in = wire_reader_of(stored, count);
        assert_int_equal(sessions_load(sessions, &ops, NULL, &sample.source) == 0,
                         count == sizeof stored - 1);
    }
    assert_int_equal(sessions_save(sessions, &ops, NULL, &sample.sink), 0);
    assert_int_equal(sample.out.count, sizeof stored - 1);
    assert_memory_equal(sample.out.data, stored, sample.out.count);
    sessions_close(sessions);
    wire_writer_deinit(&sample.out);

    struct feed_log *log = feed_log_open(FEED_LOG_BYTES_DEFAULT);
    sample.in = wire_reader_of(FEED, sizeof FEED - 1);
    assert_int_equal(feed_log_load(log, &sample.source), 0);
    assert_true(log->lineage == 0x12345679 && log->partition == 5 && log->birth == 2 &&
                log->count == 10 && log->floor.index == 7 &&
                feed_ring_newest(&log->ring)->last.generation == 3);
    feed_log_close(log);

    struct bytes rest = bytes_borrow(reply, sizeof reply - 1);
    struct feed_place place;
    assert_true(adapter_take_place(&rest, &place) && rest.count == 2);
    assert_true(place.lineage == 0x12345679 && place.partition == 5 &&
                place.position.generation == 3 && place.position.index == 9);

    struct feed_cursor cursor = {0};
    assert_true(feed_cursor_parse(&cursor, "cEjRWeXKFfQVjCf_", 6));
    assert_true(cursor.lineage == 0x12345679 && cursor.at[0].index == 1000 &&
                cursor.at[5].generation == 3 && cursor.at[5].index == 9);
    feed_cursor_deinit(&cursor);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_follow_the_commands_that_are_kept),
        cmocka_unit_test(only_a_slow_follower_is_trimmed),
        cmocka_unit_test(an_idle_follower_misses_nothing_and_its_cursor_moves),
        cmocka_unit_test(cursors_outlast_splits),
        cmocka_unit_test(a_restore_or_a_recovery_ends_all_cursors),
        cmocka_unit_test(a_feed_begins_at_its_edition),
        cmocka_unit_test(a_node_catches_up_or_says_that_it_cannot),
        cmocka_unit_test(a_data_node_follows_and_its_loss_ends_cursors),
        cmocka_unit_test(a_cursor_puts_a_parent_after_its_split),
        cmocka_unit_test(a_cursor_of_all_partitions_fits_a_header),
        cmocka_unit_test(stored_samples_are_read)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
