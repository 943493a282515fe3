/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica finds its own log, whole, wherever a move into a shared log or out of it was cut
 * off, and after its directory was away. It never gets another replica's.
 */
#include "tests/support/disk_fixture.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/wal/wal_inspect.h"
#include "disk/wal/wal_reference.h"
#include "disk/wal/wal_shared.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define START 4u
#define ENTRY_BYTES 9000u

static char folder[256];
static char why[512];

static const char *
path_of(const char *name)
{
    static char paths[4][400];
    static unsigned next;
    char *path = paths[next++ % 4];
    snprintf(path, sizeof paths[0], "%s/%s", folder, name);
    return path;
}

static bool
exists(const char *name)
{
    struct skein_stat stat;
    return skein_file_stat(path_of(name), &stat) == 0;
}

/* Replica @id is in the directory of that name, and its term is @id too. */
static struct wal_options
options_of(unsigned id)
{
    char name[32];
    snprintf(name, sizeof name, "%u/wal", id);
    return (struct wal_options){.dir = path_of(name), .identity = {"a partition", id}};
}

static struct wal_group_recovery
state_of(unsigned id, uint64_t last)
{
    struct wal_group_recovery state = {.hard_state = {id, 7, START},
                                       .start_index = START,
                                       .start_term = id,
                                       .entries = mem_zalloc(last * sizeof *state.entries)};
    uint8_t data[ENTRY_BYTES];
    for (uint64_t index = START + 1; index <= last; index++) {
        memset(data, (int)(index + id), sizeof data);
        state.entries[state.entry_count++] =
            (struct raft_entry){.index = index, .term = id, .data = bytes_copy(data, sizeof data)};
    }
    return state;
}

/* **Returns** its last index. */
static uint64_t
check_state(const struct wal_group_recovery *state, unsigned id)
{
    assert_int_equal(state->hard_state.term, id);
    assert_int_equal(state->hard_state.vote, 7);
    assert_int_equal(state->start_index, START);
    for (size_t i = 0; i < state->entry_count; i++) {
        assert_int_equal(state->entries[i].index, START + 1 + i);
        assert_int_equal(state->entries[i].data.count, ENTRY_BYTES);
        assert_int_equal(state->entries[i].data.data[99], (uint8_t)(START + 1 + i + id));
    }
    return START + state->entry_count;
}

static void
make_own_log(unsigned id, uint64_t last)
{
    char name[16];
    struct wal_group_recovery state = state_of(id, last);
    snprintf(name, sizeof name, "%u", id);
    assert_int_equal(skein_file_mkdir(path_of(name), 0700), 0);
    struct wal_options own = options_of(id);
    assert_int_equal(wal_state_write(own.dir, own.identity, &state, why), 0);
    wal_group_recovery_deinit(&state);
}

static int
open_shared(struct wal_shared **out_shared, uint32_t number, bool may_quarantine)
{
    struct wal_shared_options options = {folder, number, 4, 1 << 16, 0, may_quarantine};
    return wal_shared_open(out_shared, &options, why);
}

/* As a node starts that has the replicas 1 to 3. */
static struct wal_shared *
start(uint32_t number, bool stay)
{
    struct wal_shared *shared;
    assert_int_equal(open_shared(&shared, number, true), 0);
    if (wal_shared_is_damaged(shared))
        assert_int_equal(wal_shared_quarantine(shared, why), 0);
    for (unsigned id = 1; id <= 3; id++)
        assert_int_equal(wal_shared_keep(shared, options_of(id).dir, stay, why), 0);
    assert_int_equal(wal_shared_sweep(shared, why), 0);
    return shared;
}

/* Joins, appends one entry and leaves. @out_last: the last entry that is durable. */
static int
visit(struct wal_shared *shared, unsigned id, uint64_t *out_last)
{
    struct wal_options own = options_of(id);
    struct wal_recovery recovery;
    struct wal *wal;
    uint32_t group;
    int rc = wal_shared_join(shared, &own, &wal, &group, &recovery, why);
    if (rc < 0)
        return rc;
    *out_last = check_state(&recovery.groups[0], id);
    wal_recovery_deinit(&recovery);
    wal_shared_begin(shared, group);
    struct wal_group_recovery state = state_of(id, *out_last + 1);
    rc = wal_write_now(wal, (struct wal_write){.group = group,
                                               .entries = &state.entries[state.entry_count - 1],
                                               .entry_count = 1});
    *out_last += rc == 0;
    wal_shared_leave(shared, group, &state);
    return rc;
}

static uint64_t
must_visit(struct wal_shared *shared, unsigned id)
{
    uint64_t last = 0;
    assert_int_equal(visit(shared, id, &last), 0);
    return last;
}

static uint64_t
inspected(unsigned id)
{
    struct wal_inspect log;
    assert_int_equal(wal_inspect(options_of(id).dir, &log, why), 0);
    assert_int_equal(log.log.group_count, 1);
    assert_int_equal(log.identity.node, id);
    uint64_t last = check_state(&log.log.groups[0], id);
    wal_inspect_deinit(&log);
    return last;
}

static int
moves_main(void *arg)
{
    make_own_log(1, 300);
    make_own_log(2, 20);
    struct wal_shared *shared = start(0, true);
    assert_false(exists("log.0"));
    assert_int_equal(must_visit(shared, 1), 301);
    assert_int_equal(must_visit(shared, 2), 21);
    assert_int_equal(must_visit(shared, 2), 22);
    wal_shared_close(shared);
    assert_true(exists("1/wal/shared") && !exists("1/wal/newest"));
    assert_int_equal(inspected(1), 301);

    shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 302);
    wal_shared_close(shared);

    /* The node has another number of shards now. */
    wal_shared_close(start(0, false));
    assert_true(!exists("log.0") && !exists("1/wal/shared"));
    assert_int_equal(inspected(2), 22);
    shared = start(1, true);
    assert_int_equal(must_visit(shared, 1), 303);
    wal_shared_close(shared);
    return 0;
}

static int
away_main(void *arg)
{
    make_own_log(1, 10);
    make_own_log(2, 20);
    struct wal_shared *shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 11);
    wal_shared_close(shared);

    /* Replica 2 gets the group that 1 had. */
    assert_int_equal(skein_file_rename(path_of("1"), path_of("away")), 0);
    shared = start(0, true);
    assert_int_equal(must_visit(shared, 2), 21);
    wal_shared_close(shared);
    assert_int_equal(skein_file_rename(path_of("away"), path_of("1")), 0);
    assert_int_equal(inspected(1), 11);
    shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 12);
    assert_int_equal(must_visit(shared, 2), 22);
    wal_shared_close(shared);
    return 0;
}

static int
corrupt_main(void *arg)
{
    uint64_t last;
    make_own_log(1, 30);
    make_own_log(2, 20);
    struct wal_shared *shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 31);
    wal_shared_close(shared);
    disk_test_flip(path_of("log.0/00000002.wal"), 20000, 1);
    assert_int_equal(open_shared(&shared, 0, false), -SKEIN_ECORRUPT);
    assert_true(exists("log.0"));

    shared = start(0, true);
    assert_true(exists("log.0.damaged"));
    assert_int_equal(must_visit(shared, 2), 21);
    assert_int_equal(visit(shared, 1, &last), -SKEIN_ECORRUPT);
    assert_non_null(strstr(why, "the log is gone"));
    wal_shared_close(shared);
    return 0;
}

static void
copy_log(const char *from, const char *to)
{
    struct skein_names names;
    static uint8_t data[1 << 16];
    char name[64];
    (void)!skein_file_remove_tree(path_of(to));
    assert_int_equal(skein_file_mkdir(path_of(to), 0700), 0);
    assert_int_equal(skein_file_list(path_of(from), &names), 0);
    for (size_t i = 0; i < names.count; i++) {
        snprintf(name, sizeof name, "%s/%.30s", from, names.names[i]);
        int handle = skein_file_open(path_of(name), SKEIN_FILE_RDONLY, 0);
        if (handle == -ENOENT)
            continue; /* a spare segment that has just got its name */
        ssize_t count = skein_file_pread(handle, data, sizeof data, 0);
        assert_true(count >= 0);
        skein_close(handle);
        snprintf(name, sizeof name, "%s/%.30s", to, names.names[i]);
        disk_test_write(path_of(name), data, (size_t)count);
    }
    skein_names_deinit(&names);
}

static bool
is_inspected_as_older(const char *name)
{
    struct wal_inspect log;
    assert_int_equal(wal_inspect(path_of(name), &log, why), 0);
    bool is_older = log.verdict == WAL_INSPECT_DAMAGED && strstr(log.why, "is an older copy");
    wal_inspect_deinit(&log);
    return is_older;
}

static void
expect_refusal(const char *copy)
{
    struct wal_shared *shared;
    copy_log(copy, "log.0");
    assert_true(is_inspected_as_older("1/wal"));
    /* A refusal changes nothing, so a second start is refused too. */
    for (int i = 0; i < 2; i++) {
        assert_int_equal(open_shared(&shared, 0, false), -SKEIN_ECORRUPT);
        assert_non_null(strstr(why, "log.0 is an older copy"));
        assert_non_null(strstr(why, "delete the file `reached.0`"));
    }
}

static int
older_main(void *arg)
{
    uint64_t last;
    struct wal_position before, reached;
    make_own_log(1, 6);
    struct wal_shared *shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 7);
    wal_shared_close(shared);
    copy_log("log.0", "stopped");

    /* The record follows a running log, also within a segment. */
    shared = start(0, true);
    copy_log("log.0", "running");
    assert_int_equal(wal_reached_read(path_of("log.0"), &before, why), 0);
    assert_int_equal(must_visit(shared, 1), 8);
    do {
        assert_int_equal(skein_sleep(skein_deadline_in(1000000)), 0);
        assert_int_equal(wal_reached_read(path_of("log.0"), &reached, why), 0);
    } while (reached.block <= before.block);
    assert_int_equal(reached.segment, before.segment);
    wal_shared_close(shared);
    copy_log("log.0", "latest");
    expect_refusal("stopped");
    expect_refusal("running");

    copy_log("latest", "log.0");
    shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 9);
    wal_shared_close(shared);

    /* Without the record, the loss is accepted. */
    expect_refusal("running");
    assert_int_equal(skein_file_unlink(path_of("reached.0"), 0), 0);
    shared = start(0, true);
    assert_int_equal(must_visit(shared, 1), 8);
    wal_shared_close(shared);

    /* Where other nodes have the replicas, a new log takes its place. */
    copy_log("stopped", "log.0");
    make_own_log(2, 6);
    shared = start(0, true);
    assert_int_equal(visit(shared, 1, &last), -SKEIN_ECORRUPT);
    assert_int_equal(must_visit(shared, 2), 7);
    wal_shared_close(shared);
    assert_int_equal(open_shared(&shared, 0, false), 0);
    wal_shared_close(shared);
    return 0;
}

/* **Returns** whether the fault was reached. */
static bool
cut_off(enum backend_op_kind kind, uint64_t countdown)
{
    struct wal_shared *shared;
    uint64_t last = 12;
    make_own_log(1, last);
    assert_int_equal(open_shared(&shared, 0, false), 0);
    *disk_test_fault() = (struct disk_test_fault){kind, 0, countdown, -EIO, .sticky = true};
    if (visit(shared, 1, &last) == 0)
        (void)!wal_shared_export(shared, options_of(1).dir, why);
    wal_shared_close(shared);
    bool was_reached = disk_test_fault()->count >= countdown;
    *disk_test_fault() = (struct disk_test_fault){0};
    shared = start(0, true);
    assert_in_range(must_visit(shared, 1), last + 1, 14);
    wal_shared_close(shared);
    assert_int_equal(skein_file_remove_tree(folder), 0);
    assert_int_equal(skein_file_mkdir(folder, 0700), 0);
    return was_reached;
}

static int
cut_off_main(void *arg)
{
    static const enum backend_op_kind kinds[] = {BACKEND_WRITE, BACKEND_RENAME, BACKEND_UNLINK};
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++) {
        uint64_t countdown = 1;
        while (cut_off(kinds[i], countdown))
            countdown++;
        assert_true(countdown > 2);
    }
    return 0;
}

/* A stored reference, and a record of how far a log has come, both of version 1. */
static int
sample_main(void *arg)
{
    static const char sample[] =
        "\x53\x4b\x45\x49\x4e\x52\x45\x46\x01\x00\x00\x00\x28\x00\x00\x00\x1a\x8f\x8d\x50"
        "\x03\x00\x00\x00\x06\x00\x00\x00\x89\x77\x66\x55\x44\x33\x22\x11\x61\x20\x70\x61"
        "\x72\x74\x69\x74\x69\x6f\x6e\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00";
    struct wal_reference reference;
    disk_test_write(path_of(WAL_SHARED_NAME), sample, sizeof sample - 1);
    assert_int_equal(wal_reference_read(folder, &reference, why), 0);
    assert_int_equal(reference.number, 3);
    assert_int_equal(reference.group, 6);
    assert_int_equal(reference.token, 0x1122334455667789);
    assert_string_equal((const char *)reference.identity.cluster, "a partition");
    assert_int_equal(reference.identity.node, 9);

    char record[] = "SKEINRCH\x01\x00\x00\x00\x07\x00\x00\x00\x2c\x01\x00\x00\x04\xb3\xc2\x94";
    struct wal_position reached;
    disk_test_write(path_of("reached.3"), record, sizeof record - 1);
    assert_int_equal(wal_reached_read(path_of("log.3"), &reached, why), 0);
    assert_true(reached.segment == 7 && reached.block == 300);
    record[12]++;
    disk_test_write(path_of("reached.3"), record, sizeof record - 1);
    assert_int_equal(wal_reached_read(path_of("log.3"), &reached, why), 0);
    assert_int_equal(reached.segment, 0);
    return 0;
}

#define TEST(name)                        \
    static void test_##name(void **state) \
    {                                     \
        disk_test_run(name##_main, NULL); \
    }
TEST(moves)
TEST(away)
TEST(corrupt)
TEST(older)
TEST(cut_off)
TEST(sample)

#define IN_FOLDER(test) \
    cmocka_unit_test_prestate_setup_teardown(test, disk_test_begin, disk_test_end, folder)

int
main(void)
{
    const struct CMUnitTest tests[] = {IN_FOLDER(test_moves),   IN_FOLDER(test_away),
                                       IN_FOLDER(test_corrupt), IN_FOLDER(test_cut_off),
                                       IN_FOLDER(test_older),   IN_FOLDER(test_sample)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
