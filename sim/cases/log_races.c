/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log keeps its entries when it lacks fibers or room in its queue, and when
 * a segment changes or is damaged while it is being read, moved from or removed.
 */
#include "sim/cases/cases.h"

#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_int.h"
#include "disk/wal/wal_reference.h"

#define DIR "/test/wal"
#define OLDEST DIR "/00000001.wal"
#define SEGMENT_BYTES (64 << 10)
#define GROUP_COUNT 2

static struct {
    struct wal *wal;
    struct skein_scope scope;
    struct wal_options options;
    size_t entry_bytes;
    uint64_t term, last[GROUP_COUNT], last_terms[GROUP_COUNT];
} t;

static void
begin(void)
{
    memset(&t, 0, sizeof t);
    t.options =
        (struct wal_options){.dir = DIR, .identity.node = 1, .segment_bytes = SEGMENT_BYTES};
    t.entry_bytes = 100;
    t.term = 1;
}

/* Each group must end with what was written last. */
static int
open_log(void)
{
    struct wal_recovery recovery;
    skein_scope_init(&t.scope);
    int rc = wal_open(&t.wal, &t.options, &t.scope, &recovery, case_why);
    if (rc < 0)
        return rc;
    for (uint32_t group = 0; group < GROUP_COUNT; group++) {
        struct wal_group_recovery found = wal_recovery_take(&recovery, group);
        struct raft_entry last = {.index = found.start_index, .term = found.start_term};
        if (found.entry_count > 0)
            last = found.entries[found.entry_count - 1];
        skein_assert(last.index == t.last[group] && last.term == t.last_terms[group]);
        wal_group_recovery_deinit(&found);
    }
    wal_recovery_deinit(&recovery);
    return 0;
}

static void
close_log(void)
{
    wal_close(t.wal);
    skein_scope_join(&t.scope);
    wal_free(t.wal);
}

static struct wal_stats
stats(void)
{
    struct wal_stats found;
    wal_stats(t.wal, &found);
    return found;
}

static void
append(uint32_t group, uint32_t times)
{
    static uint8_t zeros[1 << 20];
    for (; times > 0; times--) {
        const struct raft_hard_state hard_state = {.term = t.term};
        const struct raft_entry entry = {
            .term = t.term, .index = ++t.last[group], .data = bytes_borrow(zeros, t.entry_bytes)};
        t.last_terms[group] = t.term;
        skein_assert(wal_write_now(t.wal, (struct wal_write){.group = group,
                                                             .hard_state = &hard_state,
                                                             .entries = &entry,
                                                             .entry_count = 1}) == 0);
    }
}

static void
compact(uint32_t group, uint64_t index)
{
    wal_compact(t.wal, group, index, t.term);
    case_sleep(2);
}

/* The log works without its optional fibers, and closes as usual. */
static void
few_fibers(struct test_cluster *cluster)
{
    begin();
    t.options.dir = "/wal";
    t.options.scrub_period_ns = SIM_SECOND;
    for (uint32_t count = 0; count < 5; count++) {
        case_limit_fibers(count);
        int rc = open_log();
        case_limit_fibers(CASE_ANY_COUNT);
        skein_assert(rc == (count < 2 ? -SKEIN_EAGAIN : 0));
        if (rc == 0) {
            append(0, 20);
            CASE_DURABLE("/wal");
            close_log();
        }
        skein_scope_join(&t.scope);
    }
}

static void
append_in_fiber(void *group)
{
    append(*(const uint32_t *)group, 3);
}

/* A write that finds the queue full waits for room. */
static void
full_queue(struct test_cluster *cluster)
{
    struct skein_scope scope;
    uint32_t other = 1;
    begin();
    t.entry_bytes = 3000;
    t.options.queue_bytes_max = 4000;
    skein_assert(open_log() == 0);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "append", append_in_fiber, &other, SKEIN_STACK_LARGE) == 0);
    append(0, 3);
    skein_scope_join(&scope);
    close_log();
    skein_assert(open_log() == 0);
    close_log();
}

/* Group 0 writes until the keeper has begun to read the oldest segment, or has given up. */
static void
provoke_move(void)
{
    for (uint32_t i = 0; !t.wal->move && !test_log_count("cannot read what pins"); i++) {
        skein_assert(i < 200);
        append(0, 1);
        compact(0, t.last[0]);
    }
}

/* Entries that were compacted or overwritten while their segment was read do not come back. */
static void
changes_during_a_move(struct test_cluster *cluster)
{
    begin();
    skein_assert(open_log() == 0);
    append(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    case_sleep(50);
    compact(1, 1);
    t.last[1] = 3;
    t.term++;
    append(1, 1);
    case_delay(BACKEND_READ, "", 0);
    case_sleep(200);
    skein_assert(stats().moved_bytes == WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 100));
    append(0, 1);
    close_log();
    skein_assert(open_log() == 0);
    close_log();
}

/* A damaged segment is neither moved from nor read, and stays until nothing needs it. */
static void
damage_stops_a_move(struct test_cluster *cluster)
{
    struct wal_group_recovery run;
    begin();
    skein_assert(open_log() == 0);
    append(1, 4);
    test_flip(OLDEST, 4 * WAL_BLOCK_BYTES + 100);
    case_delay(BACKEND_READ, "01.wal", 10);
    provoke_move();
    case_sleep(100);
    skein_assert(test_log_count("cannot read what pins the oldest segment") == 1);
    skein_assert(stats().moved_bytes == 0 && test_exists(OLDEST));
    compact(1, 4);
    append(0, 1);
    case_sleep(10);
    skein_assert(!test_exists(OLDEST));
    skein_assert(wal_read(t.wal, 1, 1, &run) == -SKEIN_ENOTFOUND);
    case_delay(BACKEND_READ, "", 0);
    close_log();
}

static void
release_soon(void *arg)
{
    case_sleep(50);
    wal_hold(t.wal, 1, 0);
}

/* Entries that are released during a read are not handed out: their file may have been reused. */
static void
released_during_a_read(struct test_cluster *cluster)
{
    struct wal_group_recovery run;
    struct skein_scope scope;
    begin();
    skein_assert(open_log() == 0);
    append(1, 1);
    compact(1, 1);
    wal_hold(t.wal, 1, 1);
    append(1, 3);
    compact(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "release", release_soon, NULL, SKEIN_STACK_SMALL) == 0);
    skein_assert(wal_read(t.wal, 1, 2, &run) == -SKEIN_ENOTFOUND);
    skein_scope_join(&scope);
    case_delay(BACKEND_READ, "", 0);
    close_log();
}

/* A large segment is freed in steps. Neither a failed removal nor a stop leaves its file open. */
static void
large_segments(struct test_cluster *cluster)
{
    begin();
    t.options.segment_bytes = 2 << 20;
    t.entry_bytes = 1 << 20;
    skein_assert(open_log() == 0);
    append(0, 2);
    t.wal->segments.items[0].unclean = true; /* so that its file is not reused */
    append(0, 1);
    case_break(BACKEND_UNLINK, "01.wal", -EIO);
    case_delay(BACKEND_TRUNCATE, "", 100);
    compact(0, 3);
    append(0, 1);
    case_sleep(1000);
    skein_assert(test_log_count("cannot remove a segment") > 0 && test_exists(OLDEST));
    case_break(BACKEND_UNLINK, "", 0);
    compact(0, 4);
    append(0, 1);
    for (uint32_t ms = 0; test_exists(OLDEST); ms += 10, case_sleep(10))
        skein_assert(ms < 10000);
    close_log();
    case_delay(BACKEND_TRUNCATE, "", 0);
}

/* An entry that is overwritten while its copy waits for the writer does not come back. */
static void
changes_before_the_copy(struct test_cluster *cluster)
{
    struct skein_scope scope;
    uint32_t busy = 0;
    begin();
    skein_assert(open_log() == 0);
    append(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    case_sleep(20);
    case_delay(BACKEND_WRITE, ".wal", 200);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "append", append_in_fiber, &busy, SKEIN_STACK_LARGE) == 0);
    case_sleep(150);
    skein_assert(t.wal->move && t.wal->move->ready);
    case_delay(BACKEND_WRITE, "", 0);
    compact(1, 1);
    t.last[1] = 3;
    t.term++;
    append(1, 1);
    skein_scope_join(&scope);
    case_sleep(10);
    CASE_IN((stats().moved_bytes - WAL_FRAME_HEAD_BYTES) / (WAL_ENTRY_HEAD_BYTES + 100), 2, 4);
    append(0, 1);
    close_log();
    skein_assert(open_log() == 0);
    close_log();
}

/* A state that is written in several pieces arrives whole, and nothing before it can be read. */
static void
state_in_pieces(struct test_cluster *cluster)
{
    static uint8_t zeros[600 << 10];
    struct raft_entry entries[3];
    const struct wal_group_recovery state = {.hard_state.term = 1,
                                             .start_index = 10,
                                             .start_term = 1,
                                             .entries = entries,
                                             .entry_count = BASE_COUNT_OF(entries)};
    struct wal_group_recovery found;
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++)
        entries[i] = (struct raft_entry){
            .term = 1, .index = 11 + i, .data = bytes_borrow(zeros, sizeof zeros)};
    begin();
    t.options.segment_bytes = 2 << 20;
    skein_assert(open_log() == 0 && wal_state_put(t.wal, 0, &state) == 0);
    wal_hold(t.wal, 0, 1);
    skein_assert(wal_read(t.wal, 0, 5, &found) == -SKEIN_ENOTFOUND);
    close_log();
    skein_assert(wal_state_read(&t.options, &found, case_why) == 0);
    skein_assert(found.start_index == 10 && found.entry_count == 3 && found.entries->index == 11);
    wal_group_recovery_deinit(&found);
}

CASE(few_fibers, 1)
CASE(full_queue, 1)
CASE(changes_during_a_move, 1)
CASE(damage_stops_a_move, 1)
CASE(released_during_a_read, 1)
CASE(large_segments, 1)
CASE(changes_before_the_copy, 1)
CASE(state_in_pieces, 1)

int
cases_log_races(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_few_fibers),
                                       cmocka_unit_test(test_full_queue),
                                       cmocka_unit_test(test_changes_during_a_move),
                                       cmocka_unit_test(test_damage_stops_a_move),
                                       cmocka_unit_test(test_released_during_a_read),
                                       cmocka_unit_test(test_large_segments),
                                       cmocka_unit_test(test_changes_before_the_copy),
                                       cmocka_unit_test(test_state_in_pieces)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
