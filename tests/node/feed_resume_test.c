/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: followers that resume or stall cost a bounded amount of memory and delay nobody, one that
 * has missed nothing can resume, and one that would miss something is told.
 */
#include "base/arena.h"
#include "cluster/partition/feed/cursor.h"
#include "node/feed.h"
#include "replica/feed/log.h"
#include "tests/node/feed_cases.h"

static uint64_t
memory_bytes(void)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    (void)mem_arena_set_current(arena);
    return arena_used_bytes(arena);
}

static bool
is_next(struct skein_feed *feed, uint64_t number)
{
    struct skein_feed_record record;
    return skein_feed_next(feed, &record, in_ms(3000)) == 0 && number_of(&record) == number;
}

/* The cursors come in falling order, so that each is older than all that the shard has. */
static void
resume_crowd(struct skein_node *node, const struct answer *answers, unsigned answer_count)
{
    enum { CROWD = 300 };
    static struct skein_feed *feeds[CROWD];
    uint64_t before_bytes = memory_bytes(), last = answers[answer_count - 1].number + 1;
    for (unsigned i = 0; i < CROWD; i++) {
        const struct answer *from = &answers[(CROWD - 1 - i) * answer_count / CROWD];
        feeds[i] = open_feed(node, "e{A", from->cursor);
        EXPECT(is_next(feeds[i], from->number + 1));
    }
    EXPECT(memory_bytes() < before_bytes + 2 * FEED_LOG_BYTES_DEFAULT);
    for (unsigned i = 0; i < CROWD; i++) {
        for (uint64_t n = answers[(CROWD - 1 - i) * answer_count / CROWD].number + 2; n <= last;
             n++)
            EXPECT(is_next(feeds[i], n));
        EXPECT(skein_feed_next(feeds[i], &(struct skein_feed_record){0}, 0) == -SKEIN_ETIMEDOUT);
        skein_feed_close(feeds[i]);
    }
}

/* The first crowd finds no log on its shard, and the second one a log of many small batches. */
static void
resume_crowds(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_feed *current = NULL;
    struct answer answers[30];
    for (const char *action = "mn"; *action; action++) {
        for (unsigned i = 0; i < 30; i++) {
            answers[i] = send_command(node, '+', 0);
            for (unsigned n = 0; n < (*action == 'n' ? 15 : 1); n++)
                (void)send_command(node, *action, 0);
        }
        (void)send_command(node, '+', 0);
        resume_crowd(node, answers, 30);
        if (!current)
            current = open_feed(node, "other", NULL);
    }
    skein_feed_close(current);
    skein_node_close(node);
}

static unsigned
count_records(struct skein_feed *feed)
{
    unsigned count = 0;
    int rc;
    while ((rc = skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(1500))) == 0)
        count++;
    EXPECT(rc == -SKEIN_ETIMEDOUT);
    return count;
}

/* The partitions together retain more than a shard keeps for the followers that are behind. */
static void
stall_in_backlog(struct skein_sim *sim, uint32_t number)
{
    enum { EACH = 11, ALL = EACH * TAG_COUNT };
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_feed *stalled[TAG_COUNT];
    struct skein_feed_record records[TAG_COUNT];
    settle(node, 16, 0);
    const struct answer first = send_command(node, '?', 0);
    for (unsigned i = 0; i < ALL; i++)
        (void)send_command(node, 'b', i % TAG_COUNT);
    EXPECT(skein_sleep(in_ms(15000)) == 0);
    uint64_t before_bytes = memory_bytes();
    for (unsigned tag = 0; tag < TAG_COUNT; tag++) {
        stalled[tag] = open_feed(node, (char[]){'b', '{', (char)('A' + tag), 0}, first.cursor);
        EXPECT(skein_feed_next(stalled[tag], &records[tag], in_ms(3000)) == 0);
    }
    EXPECT(memory_bytes() < before_bytes + (11 << 20));
    struct skein_feed *eager = open_feed(node, "b", first.cursor);
    EXPECT(count_records(eager) == ALL);
    skein_feed_close(eager);
    for (unsigned tag = 0; tag < TAG_COUNT; tag++) {
        EXPECT(records[tag].key.data[2] == 'A' + tag && count_records(stalled[tag]) == EACH - 1);
        skein_feed_close(stalled[tag]);
    }
    skein_node_close(node);
}

/* One batch of each partition is more than the budget. The tags lie in different partitions. */
static void
catch_up_on_large_records(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    settle(node, 16, 0);
    const struct answer first = send_command(node, '?', 0);
    for (unsigned tag = 0; tag < 4; tag++)
        (void)send_command(node, 'B', tag);
    struct skein_feed *feed = open_feed(node, "B", first.cursor);
    EXPECT(count_records(feed) == 4);
    skein_feed_close(feed);
    skein_node_close(node);
}

static void
note_overstay(void *flag)
{
    *(bool *)flag = true;
}

/* Each follower keeps another large record, which then leaves the log. */
static void
stall_in_large_records(struct skein_sim *sim, uint32_t number)
{
    enum { COUNT = 7 };
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_feed *feeds[COUNT];
    bool has_overstayed[COUNT] = {0};
    for (unsigned i = 0; i < COUNT; i++) {
        feeds[i] = open_feed(node, (char[]){'B', '{', (char)('A' + i), 0}, NULL);
        node_feed_on_overstay(feeds[i], note_overstay, &has_overstayed[i]);
        (void)send_command(node, 'B', i);
        EXPECT(skein_feed_next(feeds[i], &(struct skein_feed_record){0}, in_ms(3000)) == 0);
    }
    EXPECT(!has_overstayed[0] && !has_overstayed[1] && has_overstayed[COUNT - 2]);
    EXPECT(!has_overstayed[COUNT - 1]); /* whose record is still in the log */
    for (unsigned i = 0; i < COUNT; i++)
        skein_feed_close(feeds[i]);
    skein_node_close(node);
}

static void
followers_that_are_behind_share_a_budget(void **state)
{
    simulate(resume_crowds, 1, (struct service){1, 1});
    simulate(stall_in_backlog, 1, (struct service){1, 1});
    simulate(catch_up_on_large_records, 1, (struct service){1, 1});
    simulate(stall_in_large_records, 1, (struct service){1, 1});
}

/* The manual's loop, whose client could resume at any moment. */
static void
pass_cursors_on(void *feed)
{
    int rc;
    do {
        snprintf(run.answer.cursor, sizeof run.answer.cursor, "%s", skein_feed_cursor(feed));
        run.step++;
        rc = skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(60000));
    } while (rc == -SKEIN_ETIMEDOUT);
    EXPECT(rc == -SKEIN_ECANCELED);
}

static void
wait_for_record(void *feed)
{
    EXPECT(skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(60000)) == 0);
}

static void
stay_quiet(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    const struct answer first = send_command(node, '?', 0);
    struct skein_feed *quiet = open_feed(node, "r{B", NULL);
    struct skein_feed *plain = open_feed(node, "r{A", first.cursor);
    struct skein_scope fibers;
    skein_scope_init(&fibers);
    EXPECT(skein_spawn(&fibers, "quiet", pass_cursors_on, quiet, SKEIN_STACK_LARGE) == 0);
    EXPECT(skein_spawn(&fibers, "plain", wait_for_record, plain, SKEIN_STACK_LARGE) == 0);
    for (unsigned i = 0; i < 100; i++) {
        (void)send_command(node, 'n', 0);
        if (i % 10 == 9)
            skein_feed_close(open_feed(node, "r{B", run.answer.cursor));
    }
    EXPECT(error_at(node, first.cursor) == -SKEIN_ETRIMMED && run.step < 30);
    (void)send_command(node, '+', 0);
    EXPECT(skein_sleep(in_ms(100)) == 0);
    skein_scope_cancel(&fibers);
    skein_scope_join(&fibers);
    skein_feed_close(quiet);
    skein_feed_close(plain);
    skein_node_close(node);
}

static void
a_quiet_follower_renews_its_cursor_in_time(void **state)
{
    simulate(stay_quiet, 1, (struct service){1, 1, 8192});
}

/* @text, after another record in partition @id. */
static struct answer
one_further(const char *text, uint32_t id)
{
    struct feed_cursor cursor = {0};
    struct wire_writer out = {0};
    struct answer further = {0};
    EXPECT(feed_cursor_parse(&cursor, text, 100));
    feed_cursor_reserve(&cursor, id + 1);
    cursor.at[id].generation += id;
    cursor.at[id].index++;
    feed_cursor_format(&cursor, &out);
    snprintf(further.cursor, sizeof further.cursor, "%s", (const char *)out.data);
    wire_writer_deinit(&out);
    feed_cursor_deinit(&cursor);
    return further;
}

/* These are the cursors that clients have after the data was put back from a copy. */
static void
run_ahead(struct skein_sim *sim, uint32_t number)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_feed *feed = NULL;
    const struct answer last = send_command(node, '+', 0);
    for (uint32_t id = 0; id <= 1; id++) {
        const struct answer ahead = one_further(last.cursor, id);
        EXPECT(skein_feed_open(&feed, node, "", 0, ahead.cursor, SKEIN_NEVER) == -SKEIN_ETRIMMED);
        EXPECT(skein_feed_wait(node, ahead.cursor, SKEIN_NEVER) == -SKEIN_ETRIMMED);
        /* Without the time for a barrier, the verdict comes later. */
        EXPECT(skein_feed_open(&feed, node, "", 0, ahead.cursor, 1) == 0);
        EXPECT(skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(100)) ==
               -SKEIN_ETRIMMED);
        skein_feed_close(feed);
    }
    EXPECT(leads_to(node, "", last.cursor, ""));
    skein_node_close(node);
}

static void
a_cursor_ahead_of_the_feed_is_trimmed(void **state)
{
    simulate(run_ahead, 1, (struct service){1, 1});
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(followers_that_are_behind_share_a_budget),
                                       cmocka_unit_test(a_quiet_follower_renews_its_cursor_in_time),
                                       cmocka_unit_test(a_cursor_ahead_of_the_feed_is_trimmed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
