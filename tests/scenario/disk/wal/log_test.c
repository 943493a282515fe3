/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log's statistics, its files and the summaries in its blocks agree with what
 * was written, under random writes of many Raft groups. Scrubbing finds each kind of damage in
 * time, and a shared log survives an error at any step of a move (docs/design/storage.md).
 */
#include "tests/scenario/fixture/log.h"

#include "disk/smallfile.h"
#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_inspect.h"
#include "disk/wal/wal_reference.h"
#include "disk/wal/wal_shared.h"

static uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

/* Repair trusts the last block: it must be exact for its group, and a bound for all others. */
static void
expect_summary(uint32_t group)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_position at = {log_fixture.wal->end.segment, log_fixture.wal->end.block - 1};
    uint64_t generation = log_fixture.wal->active.generation;
    log_read_block(at, raw);
    struct wal_judged judged = wal_block_judge(raw, at, generation);
    const struct wal_summary *summary = &judged.block.summary;
    const struct log_model *model = &log_fixture.groups[summary->group];
    EXPECT(judged.verdict == WAL_VERDICT_GOOD && summary->group_count == log_known_count());
    EXPECT(group == LOG_GROUP_COUNT || summary->group == group || log_stats().moved_bytes > 0);
    EXPECT(!memcmp(&summary->state.hard_state, &model->hard_state, sizeof model->hard_state));
    EXPECT(summary->last_index == model->last && summary->last_term == model->terms[model->last]);
    EXPECT(summary->state.start_index == model->start);
    for (model = log_fixture.groups; model < log_fixture.groups + LOG_GROUP_COUNT; model++)
        EXPECT(summary->term_max >= model->hard_state.term && summary->index_max >= model->last);
}

/* Each count that the log keeps equals a recount. */
static void
expect_books(void)
{
    sleep_ms(30);
    const struct wal_stats found = log_stats();
    const struct wal *wal = log_fixture.wal;
    EXPECT(found.submits == log_fixture.submit_count && found.group_count == log_known_count());
    EXPECT(found.queued_bytes == 0 && found.latched == 0 && found.scrub_findings == 0);
    EXPECT(wal->groups.count == log_known_count() && found.write_bytes % WAL_BLOCK_BYTES == 0);
    EXPECT(found.write_bytes / WAL_BLOCK_BYTES ==
           (wal->end.segment - wal->active.first_number) *
                   (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES - 1) +
               wal->end.block - 1);
    EXPECT(fixture_file_count(LOG_DIR, ".wal") == found.segment_count + 1); /* and the spare */
    EXPECT(fixture_file_count(LOG_DIR, ".free") == wal->spare.free_count &&
           fixture_file_count(LOG_DIR, ".tmp") == 0);
    uint64_t filled_bytes = found.fill_bytes - found.recycled_count * WAL_BLOCK_BYTES;
    EXPECT(filled_bytes % LOG_SEGMENT_BYTES == 0);
    EXPECT_IN(filled_bytes / LOG_SEGMENT_BYTES + found.recycled_count,
              wal->active.number - wal->active.first_number + 1,
              wal->active.number - wal->active.first_number + 2);
    for (size_t s = 0; s < wal->segments.count; s++) {
        uint64_t pin_count = 0;
        for (size_t g = 0; g < wal->groups.count; g++)
            for (size_t p = 0; p < wal->groups.items[g]->pin_count; p++)
                pin_count += wal->groups.items[g]->pins[p].segment == wal->segments.items[s].number;
        EXPECT(wal->segments.items[s].pin_count == pin_count);
        EXPECT(s > 0 || pin_count > 0 || wal->segments.count == 1);
    }
    EXPECT_DURABLE(LOG_DIR);
}

static void
expect_inspection(void)
{
    struct wal_inspect found;
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0 && found.verdict == WAL_INSPECT_INTACT);
    EXPECT(found.identity.node == 9 && found.identity.cluster[0] == 7);
    EXPECT(found.segment_count == fixture_file_count(LOG_DIR, ".wal"));
    for (size_t i = 0; i < found.segment_count; i++) {
        const struct wal_inspect_segment *segment = &found.segments[i];
        struct skein_stat stat;
        EXPECT(skein_file_stat(log_path(segment->number), &stat) == 0);
        EXPECT(segment->file_bytes == stat.size_bytes && segment->bad_blocks == 0);
        EXPECT(segment->version == WAL_FORMAT_VERSION);
        EXPECT(segment->generation > (i ? segment[-1].generation : 0));
        if (i + 2 < found.segment_count)
            EXPECT(segment->good_blocks == stat.size_bytes / WAL_BLOCK_BYTES - 1);
    }
    const struct wal_inspect_segment *last = &found.segments[found.segment_count - 2];
    const struct log_model *model = &log_fixture.groups[last->group];
    EXPECT(last->last_index == model->last && last->last_term == model->terms[model->last]);
    log_expect_all(&found.log);
    wal_inspect_deinit(&found);
}

static void
random_step(void)
{
    uint32_t group = (uint32_t)below(1 + below(LOG_GROUP_COUNT));
    struct log_model *model = &log_fixture.groups[group];
    uint64_t dice = below(100), index = model->start + below(model->last - model->start + 1);
    if (dice < 70 || !model->is_known) {
        EXPECT(log_append_after(log_fixture.wal, group, model, dice < 8 ? index : model->last,
                                1 + below(LOG_ENTRY_COUNT_MAX)) == 0);
        if (!log_fixture.wal->mover.move && log_fixture.wal->batch.block_count == 0 &&
            log_fixture.wal->segments.count < 4)
            expect_summary(group);
    } else if (dice < 90) {
        log_compact(group, dice % 2 ? model->last : index);
    } else if (dice < 94) {
        bool forgets = dice == 90;
        const struct raft_snapshot snapshot = {model->last + 5, model->hard_state.term};
        log_fixture.submit_count++;
        EXPECT(wal_write_now(log_fixture.wal,
                             (struct wal_write){.group = group,
                                                .forget = forgets,
                                                .snapshot = forgets ? NULL : &snapshot}) == 0);
        model->terms[model->start = model->last = snapshot.index] = (uint16_t)snapshot.term;
        if (forgets)
            memset(model, 0, sizeof *model);
    }
}

REPLICA_SCENARIO(random_writes, 1)
{
    log_begin(0);
    for (uint32_t life = 0; life < 8; life++) {
        log_fixture.options.scrub_period_ns = life % 2 * 20 * MS_NS;
        log_open();
        if (log_known_count() > 0 && log_stats().segment_count < 4)
            expect_summary(LOG_GROUP_COUNT);
        for (uint32_t i = 0; i < 60; i++)
            random_step();
        log_append(0, 1);
        expect_books();
        log_close();
        expect_inspection();
    }
    EXPECT(logged_count(" warn ") + logged_count(" error ") == 0);
}

static bool
has_found(struct test_cluster *cluster, uint64_t count)
{
    return log_stats().scrub_findings >= count;
}

REPLICA_SCENARIO(scrubbing, 1)
{
    static const char *const reasons[] = {"checksum does not match", "the header is damaged",
                                          "a block that was synced is missing", "EIO",
                                          "checksum does not match"};
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    for (size_t kind = 0; kind < BASE_COUNT_OF(reasons); kind++) {
        log_begin(100);
        log_fixture.options.scrub_period_ns = SECOND_NS;
        log_open();
        log_append(0, 20);
        log_append(1, 20);
        sleep_ms(1000);
        struct wal_stats before = log_stats();
        sleep_ms(10000);
        EXPECT_IN(log_stats().scrub_passes - before.scrub_passes, 9, 11);
        EXPECT_IN((log_stats().scrub_bytes - before.scrub_bytes) / LOG_SEGMENT_BYTES, 27, 33);
        EXPECT(log_stats().segment_count == 3 && !has_found(cluster, 1));
        const char *path = log_path(kind == 4 ? 3 : 1);
        if (kind == 2)
            log_write_block((struct wal_position){1, 15}, zeros);
        else if (kind == 3)
            fixture_break(BACKEND_READ, "01.wal", -EIO);
        else
            test_flip(path, kind == 1 ? 100 : 11 * WAL_BLOCK_BYTES + 100);
        EXPECT_IN(fixture_await(cluster, has_found, 1), 0, 1100);
        sleep_ms(3000);
        EXPECT(log_stats().scrub_findings == 1 && logged_count(reasons[kind]) == 1);
        /* Only groups with entries up to there are asked, and again in each pass. */
        EXPECT(log_fixture.rot_counts[0] >= 2 && (log_fixture.rot_counts[1] > 0) == (kind == 4));
        EXPECT(log_fixture.wal->active.number == 3 + (kind == 4));
        log_compact(0, 20);
        if (kind == 4)
            log_compact(1, 20);
        sleep_ms(10);
        EXPECT(!test_exists(path) &&
               fixture_file_count(LOG_DIR, kind == 4 ? "03.wal.free" : ".free") == 0);
        fixture_break(BACKEND_READ, "", 0);
        log_close();
        test_remove(LOG_DIR);
        forget_log();
    }
}

/* A disk that is full for less than two seconds costs nothing, and is reported once. */
static void
free_space_soon(void *ms)
{
    sleep_ms(*(const uint64_t *)ms);
    fixture_break(BACKEND_ALLOCATE, "", 0);
}

REPLICA_SCENARIO(full_for_a_while, 1)
{
    log_start(2 * LOG_SEGMENT_BYTES);
    for (uint64_t ms = 1750; ms <= 2050; ms += 300) {
        sleep_ms(10);
        forget_log();
        fixture_break(BACKEND_ALLOCATE, ".tmp", -ENOSPC);
        log_spawn(free_space_soon, &ms);
        struct log_model model = log_fixture.groups[0];
        int rc = log_append_after(log_fixture.wal, 0, &model, model.last, 1);
        EXPECT(rc == (ms < 2000 ? 0 : -ENOSPC) && log_stats().latched == rc);
        log_fixture.groups[0] = rc == 0 ? model : log_fixture.groups[0];
        log_join();
        sleep_ms(10);
        EXPECT(logged_count("cannot prepare the next segment") == 1);
        EXPECT(fixture_file_count(LOG_DIR, ".tmp") == 0 && log_stats().queued_bytes == 0);
    }
    EXPECT(wal_submit(log_fixture.wal, &(struct wal_write){0}) == -SKEIN_ELATCHED);
    log_close();
    struct wal_inspect found;
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0 && found.verdict == WAL_INSPECT_TORN);
    EXPECT_IN(found.log.torn_bytes, LOG_SEGMENT_BYTES / 2, 2 * LOG_SEGMENT_BYTES);
    wal_inspect_deinit(&found);
}

/* ---- a shared log, whose members are /test/1 and /test/2 ---- */

static struct {
    uint64_t fault_at, count;
} step;

static int
fail_one(void *owner, const struct backend_op *op)
{
    return ++step.count == step.fault_at ? -EIO : 0;
}

static struct wal_options
own_options(uint32_t member)
{
    struct wal_options own = log_fixture.options;
    own.dir = fixture_path(member, "wal");
    own.identity.node = member;
    return own;
}

/* It joins, must find its entries, and leaves. */
static int
visit(struct wal_shared *shared, uint32_t member, bool appends)
{
    const struct wal_options own = own_options(member);
    struct wal_recovery recovery;
    struct wal *wal;
    uint32_t group;
    int rc = wal_shared_join(shared, &own, &wal, &group, &recovery, fixture_why);
    if (rc < 0)
        return rc;
    EXPECT(fixture_why[0] == '\0');
    log_expect_group(&log_fixture.groups[member], &recovery, group);
    wal_recovery_deinit(&recovery);
    for (uint32_t i = 0; appends && i < 3; i++)
        EXPECT(log_append_after(wal, group, &log_fixture.groups[member],
                                log_fixture.groups[member].last, 2) == 0);
    wal_shared_leave(shared, group, NULL);
    return 0;
}

enum plan { APPEND, KEEP, LEAVE_BEHIND, EXPORT };

/* One process. With LEAVE_BEHIND the second member's directory is away. */
static int
live(enum plan plan)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct wal_shared *shared;
    fixture_why[0] = '\0';
    int rc = wal_shared_open(&shared, &options, fixture_why);
    if (rc < 0)
        return rc;
    uint32_t count = plan == LEAVE_BEHIND ? 1 : 2;
    for (uint32_t member = 1; rc == 0 && member <= count; member++)
        rc = wal_shared_keep(shared, fixture_path(member, "wal"), plan != EXPORT, fixture_why);
    if (rc == 0)
        rc = wal_shared_sweep(shared, fixture_why);
    for (uint32_t member = 1; rc == 0 && member <= count; member++)
        rc = plan == EXPORT ? wal_shared_export(shared, fixture_path(member, "wal"), fixture_why)
                            : visit(shared, member, plan == APPEND);
    wal_shared_close(shared);
    return rc;
}

static void
begin_shared(void)
{
    log_begin(100);
    EXPECT(skein_file_mkdir("/test/1", 0700) == 0 && skein_file_mkdir("/test/2", 0700) == 0);
    EXPECT(skein_file_sync_directory("/test") == 0 && live(APPEND) == 0);
}

static void
expect_members_inspected(void)
{
    for (uint32_t member = 1; member <= 2; member++) {
        struct wal_inspect found;
        EXPECT(wal_inspect(fixture_path(member, "wal"), &found, fixture_why) == 0);
        EXPECT(found.verdict == WAL_INSPECT_INTACT && found.identity.node == member);
        EXPECT(found.segment_count > 0 && found.segments[0].version == WAL_FORMAT_VERSION);
        log_expect_group(&log_fixture.groups[member], &found.log, 0);
        wal_inspect_deinit(&found);
    }
}

REPLICA_SCENARIO(moves, 1)
{
    begin_shared();
    static const enum plan plans[] = {LEAVE_BEHIND, APPEND, EXPORT, APPEND, LEAVE_BEHIND, EXPORT};
    for (size_t i = 0; i < BASE_COUNT_OF(plans); i++) {
        forget_log();
        EXPECT(live(plans[i]) == 0);
        EXPECT_DURABLE("/test/");
        expect_members_inspected();
        EXPECT(fixture_file_count("/test", ".orphan") == (plans[i] == LEAVE_BEHIND));
        EXPECT(logged_count("replica whose directory is missing") == (plans[i] == LEAVE_BEHIND));
        EXPECT(test_exists("/test/log.0") == (plans[i] != EXPORT));
        EXPECT(test_exists("/test/reached.0") == (plans[i] != EXPORT));
        EXPECT(fixture_file_count("/test", ".gone") == 0);
        EXPECT((fixture_file_count("/test/1/wal", "") == 1) == (plans[i] != EXPORT));
    }
}

/* Each process is repeated with an error at its next operation, from where the last one ended. */
REPLICA_SCENARIO(moves_with_errors, 1)
{
    static const enum plan plans[] = {LEAVE_BEHIND, KEEP, EXPORT, KEEP};
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    begin_shared();
    for (step.fault_at = 1 + below(4); step.fault_at < 260; step.fault_at += 4) {
        for (size_t i = 0; i < BASE_COUNT_OF(plans); i++) {
            step.count = 0;
            faults->intercept = fail_one;
            int rc = live(plans[i]);
            faults->intercept = NULL;
            if (rc < 0)
                EXPECT_HAS(fixture_why, "/test");
            EXPECT(rc == 0 || (step.count >= step.fault_at && live(plans[i]) == 0));
        }
        EXPECT(live(KEEP) == 0);
    }
    expect_members_inspected();
}

REPLICA_SCENARIO(wrong_directories, 1)
{
    struct wal_inspect found;
    begin_shared();
    test_copy("/test/log.0", "/test/old");
    EXPECT(live(APPEND) == 0);
    test_copy("/test/log.0", "/test/new");
    test_copy("/test/old", "/test/log.0");
    EXPECT(live(KEEP) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "delete the file `reached.0` beside it");
    test_copy("/test/new", "/test/log.0");

    test_copy("/test/1/wal", "/test/old");
    test_copy("/test/2/wal", "/test/1/wal");
    EXPECT(live(KEEP) == -SKEIN_EIDENTITY);
    EXPECT_HAS(fixture_why, "/test/1/wal belongs to another replica");
    test_flip("/test/1/wal/shared", 30);
    EXPECT(wal_inspect("/test/1/wal", &found, fixture_why) == 0);
    EXPECT(found.verdict == WAL_INSPECT_DAMAGED);
    EXPECT_HAS(found.why, "/test/1/wal/shared is damaged");
    wal_inspect_deinit(&found);
    test_copy("/test/old", "/test/1/wal");
    EXPECT(live(KEEP) == 0);

    /* A corrupt log is quarantined once. */
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES,
                                               .may_quarantine = true};
    struct wal_shared *shared;
    test_copy("/test/old", "/test/log.0/00000099.wal");
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == 0);
    EXPECT(wal_shared_is_damaged(shared) && !test_exists("/test/log.0.damaged"));
    fixture_break(BACKEND_SYNC, "/test", -EIO);
    EXPECT(wal_shared_quarantine(shared, fixture_why) == -EIO);
    EXPECT_HAS(fixture_why, "cannot quarantine /test/log.0");
    fixture_break(BACKEND_SYNC, "", 0);
    EXPECT(wal_shared_quarantine(shared, fixture_why) == 0);
    EXPECT_DURABLE("/test/log.0.damaged/0000000");
    EXPECT(visit(shared, 1, false) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "/test/1/wal: the log is gone from log.0");
    wal_shared_close(shared);
    test_copy("/test/log.0.damaged", "/test/log.0");
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, ".wal is missing");
    EXPECT_HAS(fixture_why,
               "it was corrupt before: check the disk, and remove /test/log.0.damaged");
    test_remove("/test/log.0");
    test_remove("/test/log.0.damaged");
    EXPECT(wal_inspect("/test/1/wal", &found, fixture_why) == -SKEIN_ENOTFOUND);
    EXPECT_HAS(fixture_why, "the shared log that it refers to is gone");
}

/* Scrubbing tells a member of its damage as if the log were its own. */
REPLICA_SCENARIO(shared_scrubbing, 1)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES,
                                               .scrub_period_ns = SECOND_NS};
    struct wal_recovery recovery;
    struct wal_shared *shared;
    uint32_t group;
    begin_shared();
    const struct wal_options own = own_options(2);
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == 0);
    EXPECT(wal_shared_keep(shared, own.dir, true, fixture_why) == 0);
    EXPECT(wal_shared_join(shared, &own, &log_fixture.wal, &group, &recovery, fixture_why) == 0);
    wal_recovery_deinit(&recovery);
    test_flip("/test/log.0/00000001.wal", 2 * WAL_BLOCK_BYTES + 100);
    fixture_await(cluster, has_found, 1);
    sleep_ms(1000);
    EXPECT(group != 0 && log_fixture.rot_counts[0] > 0 && log_fixture.rot_counts[group] == 0);
    wal_shared_leave(shared, group, NULL);
    wal_shared_close(shared);
}

REPLICA_SCENARIO(odd_inspections, 1)
{
    static const char *const paths[] = {"/test/1/wal/", "/test/1/./wal", "/test/1/wal/."};
    static const uint8_t no_token[40];
    char long_path[WAL_PATH_BYTES];
    struct wal_inspect found;
    begin_shared();
    for (size_t i = 0; i < BASE_COUNT_OF(paths); i++) {
        EXPECT(wal_inspect(paths[i], &found, fixture_why) == 0);
        log_expect_group(&log_fixture.groups[1], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    EXPECT(wal_inspect("/test/1", &found, fixture_why) == -SKEIN_ENOTFOUND);
    EXPECT_HAS(fixture_why, "/test/1: there is no log here");
    EXPECT(wal_inspect("/test/absent", &found, fixture_why) == -ENOENT);
    EXPECT_HAS(fixture_why, "cannot list the log's directory /test/absent");
    fixture_break(BACKEND_READ, ".wal", -EIO);
    EXPECT(wal_inspect("/test/1/wal", &found, fixture_why) == -EIO);
    EXPECT_HAS(fixture_why, "/test/log.0: no segment can be read (EIO)");
    fixture_break(BACKEND_READ, "", 0);
    memset(long_path, 'x', sizeof long_path - 1);
    long_path[sizeof long_path - 1] = '\0';
    log_fixture.options.dir = long_path;
    EXPECT(log_try_open() == -ENAMETOOLONG);
    for (size_t bytes = sizeof no_token - 1; bytes <= sizeof no_token; bytes++) {
        EXPECT(smallfile_write("/test/1/wal", "shared", "SKEINREF", 1, no_token, bytes) == 0);
        EXPECT(wal_inspect("/test/1/wal", &found, fixture_why) == 0);
        EXPECT(found.verdict == WAL_INSPECT_DAMAGED);
        EXPECT_HAS(found.why, "/test/1/wal/shared is malformed");
        wal_inspect_deinit(&found);
    }
}

static int
fail_syncs_after_rmdir(void *owner, const struct backend_op *op)
{
    static bool has_removed;
    has_removed |= op->kind == BACKEND_UNLINK && (op->flags & SKEIN_FILE_DIRECTORY);
    return has_removed && op->kind == BACKEND_SYNC ? -EIO : 0;
}

/* After a crash during a sweep, the shared log counts and the orphan is outdated. */
REPLICA_SCENARIO(outdated_orphan, 1)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct wal_shared *shared;
    struct wal_inspect found;
    begin_shared();
    test_copy("/test/log.0", "/test/old");
    EXPECT(live(LEAVE_BEHIND) == 0 && fixture_file_count("/test", ".orphan") == 1);
    EXPECT(wal_inspect("/test/log.0", &found, fixture_why) == 0 && found.log.group_count == 2);
    wal_inspect_deinit(&found);
    test_copy("/test/old", "/test/log.0");
    test_remove("/test/reached.0");
    fixture_break(BACKEND_UNLINK, ".orphan", -EIO);
    EXPECT(live(KEEP) == -EIO);
    EXPECT_HAS(fixture_why, "cannot remove /test/");
    fixture_break(BACKEND_UNLINK, "", 0);
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == 0);
    sleep_ms(10);
    sim_disk_faults(fixture_host()->disk)->intercept = fail_syncs_after_rmdir;
    EXPECT(wal_shared_keep(shared, "/test/2/wal", true, fixture_why) == -EIO);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    wal_shared_close(shared);
    EXPECT(live(APPEND) == 0 && fixture_file_count("/test", ".orphan") == 0);
    expect_members_inspected();
}

/* An export that fills the disk gives its room back. */
REPLICA_SCENARIO(export_on_full_disk, 1)
{
    begin_shared();
    test_remove("/test/1/wal");
    test_remove("/test/2/wal");
    log_fixture.groups[1] = log_fixture.groups[2] = (struct log_model){0};
    log_fixture.entry_bytes = 30000; /* so that each needs several segments */
    EXPECT(live(APPEND) == 0);
    fixture_break(BACKEND_WRITE, "/1/wal/00000002", -ENOSPC);
    EXPECT(live(EXPORT) == -ENOSPC && fixture_file_count("/test/1/wal", "") == 1);
    fixture_break(BACKEND_WRITE, "", 0);
    EXPECT(live(EXPORT) == 0);
    expect_members_inspected();
}

REPLICA_SCENARIO(two_shared_logs, 1)
{
    static const uint32_t members[] = {1, 3, 2};
    const struct wal_shared_options options = {"/test", 1, 2, LOG_SEGMENT_BYTES};
    struct wal_inspect_cache cache = {0};
    struct wal_shared *shared;
    struct wal_inspect found;
    begin_shared();
    EXPECT(skein_file_mkdir("/test/3", 0700) == 0);
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == 0 && visit(shared, 3, true) == 0);
    wal_shared_close(shared);
    for (size_t i = 0; i < BASE_COUNT_OF(members); i++) {
        EXPECT(wal_inspect_with(&cache, fixture_path(members[i], "wal"), &found, fixture_why) == 0);
        log_expect_group(&log_fixture.groups[members[i]], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    EXPECT(cache.count == 2);
    wal_inspect_cache_deinit(&cache);
}

static void
remove_tree(void *path)
{
    test_remove(path);
}

/* A member that leaves takes the state that it returns with it. The log ends with its members. */
REPLICA_SCENARIO(leaving_and_discarding, 1)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct wal_recovery recovery;
    struct wal_shared *shared;
    uint32_t group;
    begin_shared();
    const struct wal_options own = own_options(1);
    EXPECT(wal_shared_open(&shared, &options, fixture_why) == 0);
    EXPECT(wal_shared_keep(shared, own.dir, true, fixture_why) == 0);
    EXPECT(wal_shared_join(shared, &own, &log_fixture.wal, &group, &recovery, fixture_why) == 0);
    struct wal_group_recovery state = wal_recovery_take(&recovery, group);
    wal_recovery_deinit(&recovery);
    wal_shared_begin(shared, group);
    wal_hold(log_fixture.wal, group, 1);
    state.hard_state.commit = log_fixture.groups[1].hard_state.commit = 5;
    wal_shared_leave(shared, group, &state);
    EXPECT(wal_groups_find(&log_fixture.wal->groups, group)->held_index == 0);
    test_copy("/test/log.0/00000001.wal", "/test/1/wal/00000007.wal"); /* left by a crash */
    EXPECT(wal_shared_export(shared, "/test/1/wal", fixture_why) == 0);
    EXPECT(log_stats().group_count == 2);
    EXPECT_DURABLE("/test/1/");
    expect_members_inspected();
    /* An import that finds the disk full gives its groups back. */
    fixture_break(BACKEND_WRITE, "shared.tmp", -ENOSPC);
    EXPECT(visit(shared, 1, false) == -ENOSPC && log_stats().group_count == 2);
    fixture_break(BACKEND_WRITE, "", 0);
    EXPECT(!wal_shared_discard(shared, "/test/2/wal", remove_tree, (char[]){"/test/absent"}));
    EXPECT(log_stats().group_count == 2);
    test_copy("/test/1/wal", "/test/log.0.gone"); /* likewise */
    EXPECT(wal_shared_discard(shared, "/test/2/wal", remove_tree, (char[]){"/test/2"}));
    EXPECT(!test_exists("/test/log.0") && !test_exists("/test/log.0.gone"));
    EXPECT(visit(shared, 1, true) == 0 && test_exists("/test/log.0"));
    EXPECT_DURABLE("/test/1/");
    EXPECT(wal_shared_export(shared, "/test/1/wal", fixture_why) == 0);
    EXPECT(!test_exists("/test/log.0"));
    wal_shared_close(shared);
}

/* A member whose frames all lie behind the damage gets the verdict, and nobody else's entries. */
REPLICA_SCENARIO(damage_before_a_member, 1)
{
    struct wal_inspect found;
    begin_shared();
    test_flip("/test/log.0/00000001.wal", 5 * WAL_BLOCK_BYTES + 100);
    EXPECT(wal_inspect("/test/2/wal", &found, fixture_why) == 0);
    EXPECT(found.verdict == WAL_INSPECT_DAMAGED && found.log.group_count == 0);
    wal_inspect_deinit(&found);
}
