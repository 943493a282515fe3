/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/feed.h keeps each of its promises in a situation that is arranged for it, and the
 * stored forms of a feed stay readable. feed_sim.c judges followers under random faults.
 */
#include "cluster/partition/feed/hub.h"
#include "replica/api/adapter.h"
#include "replica/feed/log.h"
#include "replica/session/sessions.h"
#include "skein/memory.h"
#include "skein/node_cluster.h"
#include "tests/node/feed_cases.h"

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

/* ---- formats ---- */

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
        cmocka_unit_test(stored_samples_are_read)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
