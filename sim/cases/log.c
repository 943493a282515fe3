/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log's statistics, its files and the marks in its blocks agree with what was
 * written, under random writes of many Raft groups. Scrubbing finds each kind of damage in time,
 * and a shared log survives an error at any step of a move (docs/design/0002, 0014, 0050).
 */
#include "sim/cases/log_fixture.h"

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
expect_mark(uint32_t group)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_position at = {log_case.wal->end.segment, log_case.wal->end.block - 1};
    uint64_t generation = log_case.wal->segment_generation;
    log_read_block(at, raw);
    struct wal_judged judged = wal_block_judge(raw, at, generation, true);
    const struct wal_mark *mark = &judged.block.mark;
    const struct log_model *model = &log_case.groups[mark->group];
    skein_assert(judged.verdict == WAL_VERDICT_GOOD && mark->group_count == log_known_count());
    skein_assert(group == LOG_GROUP_COUNT || mark->group == group || log_stats().moved_bytes > 0);
    skein_assert(!memcmp(&mark->state.hard_state, &model->hard_state, sizeof model->hard_state));
    skein_assert(mark->last_index == model->last && mark->last_term == model->terms[model->last]);
    skein_assert(mark->state.start_index == model->start);
    for (model = log_case.groups; model < log_case.groups + LOG_GROUP_COUNT; model++)
        skein_assert(mark->term_max >= model->hard_state.term && mark->index_max >= model->last);
}

/* Each count that the log keeps equals a recount. */
static void
expect_books(void)
{
    case_sleep(30);
    const struct wal_stats found = log_stats();
    const struct wal *wal = log_case.wal;
    skein_assert(found.submits == log_case.submit_count && found.group_count == log_known_count());
    skein_assert(found.queued_bytes == 0 && found.latched == 0 && found.scrub_findings == 0);
    skein_assert(wal->groups.count == log_known_count() &&
                 found.write_bytes % WAL_BLOCK_BYTES == 0);
    skein_assert(found.write_bytes / WAL_BLOCK_BYTES ==
                 (wal->end.segment - wal->first_own) * (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES - 1) +
                     wal->end.block - 1);
    skein_assert(case_file_count(LOG_DIR, ".wal") == found.segment_count + 1); /* and the spare */
    skein_assert(case_file_count(LOG_DIR, ".free") == wal->free_count &&
                 case_file_count(LOG_DIR, ".tmp") == 0);
    uint64_t filled_bytes = found.fill_bytes - found.recycled_count * WAL_BLOCK_BYTES;
    skein_assert(filled_bytes % LOG_SEGMENT_BYTES == 0);
    CASE_IN(filled_bytes / LOG_SEGMENT_BYTES + found.recycled_count,
            wal->segment - wal->first_own + 1, wal->segment - wal->first_own + 2);
    for (size_t s = 0; s < wal->segments.count; s++) {
        uint64_t pin_count = 0;
        for (size_t g = 0; g < wal->groups.count; g++)
            for (size_t p = 0; p < wal->groups.items[g]->pin_count; p++)
                pin_count += wal->groups.items[g]->pins[p].segment == wal->segments.items[s].number;
        skein_assert(wal->segments.items[s].pin_count == pin_count);
        skein_assert(s > 0 || pin_count > 0 || wal->segments.count == 1);
    }
    CASE_DURABLE(LOG_DIR);
}

static void
expect_inspection(void)
{
    struct wal_inspect found;
    skein_assert(wal_inspect(LOG_DIR, &found, case_why) == 0 && found.verdict == WAL_INSPECT_WHOLE);
    skein_assert(found.identity.node == 9 && found.identity.cluster[0] == 7);
    skein_assert(found.segment_count == case_file_count(LOG_DIR, ".wal"));
    for (size_t i = 0; i < found.segment_count; i++) {
        const struct wal_inspect_segment *segment = &found.segments[i];
        struct skein_stat stat;
        skein_assert(skein_file_stat(log_path(segment->number), &stat) == 0);
        skein_assert(segment->file_bytes == stat.size_bytes && segment->bad_blocks == 0);
        skein_assert(segment->version == WAL_FORMAT_VERSION);
        skein_assert(segment->generation > (i ? segment[-1].generation : 0));
        if (i + 2 < found.segment_count)
            skein_assert(segment->good_blocks == stat.size_bytes / WAL_BLOCK_BYTES - 1);
    }
    const struct wal_inspect_segment *last = &found.segments[found.segment_count - 2];
    const struct log_model *model = &log_case.groups[last->group];
    skein_assert(last->last_index == model->last && last->last_term == model->terms[model->last]);
    log_expect_all(&found.log);
    wal_inspect_deinit(&found);
}

static void
read_held(uint32_t group)
{
    const struct log_model *model = &log_case.groups[group];
    struct wal_group_recovery run;
    for (uint64_t after = model->held; after && after < model->start;) {
        skein_assert(wal_read(log_case.wal, group, after + 1, &run) == 0);
        skein_assert(run.entries[0].index == after + 1);
        while (run.entries[run.entry_count - 1].index > model->start)
            bytes_unref(&run.entries[--run.entry_count].data);
        log_expect_entries(model, &run, after);
        after += run.entry_count;
        wal_group_recovery_deinit(&run);
    }
    skein_assert(model->held ||
                 wal_read(log_case.wal, group, model->last, &run) == -SKEIN_ENOTFOUND);
}

static void
random_step(void)
{
    uint32_t group = (uint32_t)below(1 + below(LOG_GROUP_COUNT));
    struct log_model *model = &log_case.groups[group];
    uint64_t dice = below(100), index = model->start + below(model->last - model->start + 1);
    if (dice < 70 || !model->is_known) {
        skein_assert(log_append_after(log_case.wal, group, model, dice < 8 ? index : model->last,
                                      1 + below(LOG_ENTRY_COUNT_MAX)) == 0);
        if (!log_case.wal->move && log_case.wal->batch_blocks == 0 &&
            log_case.wal->segments.count < 4)
            expect_mark(group);
    } else if (dice < 90) {
        log_compact(group, dice % 2 ? model->last : index);
    } else if (dice < 94) {
        bool forgets = dice == 90;
        const struct raft_snapshot snapshot = {model->last + 5, model->hard_state.term};
        log_case.submit_count++;
        skein_assert(wal_write_now(log_case.wal, (struct wal_write){
                                                     .group = group,
                                                     .forget = forgets,
                                                     .snapshot = forgets ? NULL : &snapshot}) == 0);
        model->terms[model->start = model->last = snapshot.index] = (uint16_t)snapshot.term;
        if (forgets)
            memset(model, 0, sizeof *model);
    }
}

static void
random_writes(struct test_cluster *cluster)
{
    log_begin(0);
    for (uint32_t life = 0; life < 8; life++) {
        log_case.options.scrub_period_ns = life % 2 * 20 * SIM_MS;
        log_open();
        if (log_known_count() > 0 && log_stats().segment_count < 4)
            expect_mark(LOG_GROUP_COUNT);
        for (uint32_t i = 0; i < 60; i++)
            random_step();
        log_append(0, 1);
        expect_books();
        log_close();
        expect_inspection();
    }
    skein_assert(test_log_count(" warn ") + test_log_count(" error ") == 0);
}

/* Entries that are held can be read behind a start, across segments, and not afterwards. */
static void
held_entries(struct test_cluster *cluster)
{
    log_start(0);
    log_append(1, 3);
    for (uint32_t round = 0; round < 4; round++) {
        log_compact(1, log_case.groups[1].last);
        wal_hold(log_case.wal, 1, log_case.groups[1].held = log_case.groups[1].last);
        for (uint32_t i = 0; i < 40; i++)
            log_append(i % 4 == 0 ? 0 : 1, 1);
        log_compact(0, log_case.groups[0].last);
        log_compact(1, log_case.groups[1].last);
        read_held(1);
        wal_hold(log_case.wal, 1, log_case.groups[1].held = 0);
        expect_books();
        skein_assert(log_stats().segment_count == 1);
        read_held(1);
        log_case.entry_bytes = round == 2 ? 70000 : 0;
    }
    log_close();
}

/* An idle group's few entries move on, and a busy group's many stay until its checkpoint. */
static void
idle_group(struct test_cluster *cluster)
{
    log_start(3000);
    log_append(1, 2);
    for (uint32_t round = 0; round < 20; round++) {
        log_append(0, 14);
        log_compact(0, log_case.groups[0].last);
        CASE_IN(log_stats().segment_count, 1, 4);
    }
    const uint64_t frame_bytes = WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 3000);
    skein_assert(log_stats().moved_bytes % frame_bytes == 0);
    CASE_IN(log_stats().moved_bytes / frame_bytes, 6, 11);
    CASE_IN(log_stats().recycled_count, log_case.wal->segment / 2, log_case.wal->segment);
    log_compact(1, 2);
    uint64_t moved_bytes = log_stats().moved_bytes;
    log_append(0, 120);
    skein_assert(log_stats().moved_bytes == moved_bytes);
    expect_books();
    log_close();
    expect_inspection();
}

static bool
has_found(struct test_cluster *cluster, uint64_t count)
{
    return log_stats().scrub_findings >= count;
}

static void
scrubbing(struct test_cluster *cluster)
{
    static const char *const reasons[] = {"checksum does not match", "the header is damaged",
                                          "a block that was synced is not there", "EIO",
                                          "checksum does not match"};
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    for (size_t kind = 0; kind < BASE_COUNT_OF(reasons); kind++) {
        log_begin(100);
        log_case.options.scrub_period_ns = SIM_SECOND;
        log_open();
        log_append(0, 20);
        log_append(1, 20);
        case_sleep(1000);
        struct wal_stats before = log_stats();
        case_sleep(10000);
        CASE_IN(log_stats().scrub_passes - before.scrub_passes, 9, 11);
        CASE_IN((log_stats().scrub_bytes - before.scrub_bytes) / LOG_SEGMENT_BYTES, 27, 33);
        skein_assert(log_stats().segment_count == 3 && !has_found(cluster, 1));
        const char *path = log_path(kind == 4 ? 3 : 1);
        if (kind == 2)
            log_write_block((struct wal_position){1, 15}, zeros);
        else if (kind == 3)
            case_break(BACKEND_READ, "01.wal", -EIO);
        else
            test_flip(path, kind == 1 ? 100 : 11 * WAL_BLOCK_BYTES + 100);
        CASE_IN(case_await(cluster, has_found, 1), 0, 1100);
        case_sleep(3000);
        skein_assert(log_stats().scrub_findings == 1 && test_log_count(reasons[kind]) == 1);
        /* Only groups with entries up to there are asked, and again in each pass. */
        skein_assert(log_case.rot_counts[0] >= 2 && (log_case.rot_counts[1] > 0) == (kind == 4));
        skein_assert(log_case.wal->segment == 3 + (kind == 4));
        log_compact(0, 20);
        if (kind == 4)
            log_compact(1, 20);
        case_sleep(10);
        skein_assert(!test_exists(path) &&
                     case_file_count(LOG_DIR, kind == 4 ? "03.wal.free" : ".free") == 0);
        case_break(BACKEND_READ, "", 0);
        log_close();
        test_remove(LOG_DIR);
        test_log_clear();
    }
}

/* A disk that is full for less than two seconds costs nothing, and is reported once. */
static void
free_space_soon(void *ms)
{
    case_sleep(*(const uint64_t *)ms);
    case_break(BACKEND_ALLOCATE, "", 0);
}

static void
full_for_a_while(struct test_cluster *cluster)
{
    log_start(2 * LOG_SEGMENT_BYTES);
    for (uint64_t ms = 1750; ms <= 2050; ms += 300) {
        case_sleep(10);
        test_log_clear();
        case_break(BACKEND_ALLOCATE, ".tmp", -ENOSPC);
        log_spawn(free_space_soon, &ms);
        struct log_model model = log_case.groups[0];
        int rc = log_append_after(log_case.wal, 0, &model, model.last, 1);
        skein_assert(rc == (ms < 2000 ? 0 : -ENOSPC) && log_stats().latched == rc);
        log_case.groups[0] = rc == 0 ? model : log_case.groups[0];
        log_join();
        case_sleep(10);
        skein_assert(test_log_count("cannot prepare the next segment") == 1);
        skein_assert(case_file_count(LOG_DIR, ".tmp") == 0 && log_stats().queued_bytes == 0);
    }
    skein_assert(wal_submit(log_case.wal, &(struct wal_write){0}) == -SKEIN_ELATCHED);
    log_close();
    struct wal_inspect found;
    skein_assert(wal_inspect(LOG_DIR, &found, case_why) == 0 && found.verdict == WAL_INSPECT_TORN);
    CASE_IN(found.log.torn_bytes, LOG_SEGMENT_BYTES / 2, 2 * LOG_SEGMENT_BYTES);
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
    struct wal_options own = log_case.options;
    own.dir = case_path(member, "wal");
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
    int rc = wal_shared_join(shared, &own, &wal, &group, &recovery, case_why);
    if (rc < 0)
        return rc;
    skein_assert(case_why[0] == '\0');
    log_expect_group(&log_case.groups[member], &recovery, group);
    wal_recovery_deinit(&recovery);
    for (uint32_t i = 0; appends && i < 3; i++)
        skein_assert(log_append_after(wal, group, &log_case.groups[member],
                                      log_case.groups[member].last, 2) == 0);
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
    case_why[0] = '\0';
    int rc = wal_shared_open(&shared, &options, case_why);
    if (rc < 0)
        return rc;
    uint32_t count = plan == LEAVE_BEHIND ? 1 : 2;
    for (uint32_t member = 1; rc == 0 && member <= count; member++)
        rc = wal_shared_keep(shared, case_path(member, "wal"), plan != EXPORT, case_why);
    if (rc == 0)
        rc = wal_shared_sweep(shared, case_why);
    for (uint32_t member = 1; rc == 0 && member <= count; member++)
        rc = plan == EXPORT ? wal_shared_export(shared, case_path(member, "wal"), case_why)
                            : visit(shared, member, plan == APPEND);
    wal_shared_close(shared);
    return rc;
}

static void
begin_shared(void)
{
    log_begin(100);
    skein_assert(skein_file_mkdir("/test/1", 0700) == 0 && skein_file_mkdir("/test/2", 0700) == 0);
    skein_assert(skein_file_sync_directory("/test") == 0 && live(APPEND) == 0);
}

static void
expect_members_inspected(void)
{
    for (uint32_t member = 1; member <= 2; member++) {
        struct wal_inspect found;
        skein_assert(wal_inspect(case_path(member, "wal"), &found, case_why) == 0);
        skein_assert(found.verdict == WAL_INSPECT_WHOLE && found.identity.node == member);
        skein_assert(found.segment_count > 0 && found.segments[0].version == WAL_FORMAT_VERSION);
        log_expect_group(&log_case.groups[member], &found.log, 0);
        wal_inspect_deinit(&found);
    }
}

static void
moves(struct test_cluster *cluster)
{
    begin_shared();
    static const enum plan plans[] = {LEAVE_BEHIND, APPEND, EXPORT, APPEND, LEAVE_BEHIND, EXPORT};
    for (size_t i = 0; i < BASE_COUNT_OF(plans); i++) {
        test_log_clear();
        skein_assert(live(plans[i]) == 0);
        CASE_DURABLE("/test/");
        expect_members_inspected();
        skein_assert(case_file_count("/test", ".orphan") == (plans[i] == LEAVE_BEHIND));
        skein_assert(test_log_count("replica that is not here") == (plans[i] == LEAVE_BEHIND));
        skein_assert(test_exists("/test/log.0") == (plans[i] != EXPORT));
        skein_assert(test_exists("/test/reached.0") == (plans[i] != EXPORT));
        skein_assert(case_file_count("/test", ".gone") == 0);
        skein_assert((case_file_count("/test/1/wal", "") == 1) == (plans[i] != EXPORT));
    }
}

/* Each process is repeated with an error at its next operation, from where the last one ended. */
static void
moves_with_errors(struct test_cluster *cluster)
{
    static const enum plan plans[] = {LEAVE_BEHIND, KEEP, EXPORT, KEEP};
    struct sim_disk_faults *faults = sim_disk_faults(case_state.host->disk);
    begin_shared();
    for (step.fault_at = 1 + below(4); step.fault_at < 260; step.fault_at += 4) {
        for (size_t i = 0; i < BASE_COUNT_OF(plans); i++) {
            step.count = 0;
            faults->intercept = fail_one;
            int rc = live(plans[i]);
            faults->intercept = NULL;
            if (rc < 0)
                CASE_HAS(case_why, "/test");
            skein_assert(rc == 0 || (step.count >= step.fault_at && live(plans[i]) == 0));
        }
        skein_assert(live(KEEP) == 0);
    }
    expect_members_inspected();
}

static void
wrong_directories(struct test_cluster *cluster)
{
    struct wal_inspect found;
    begin_shared();
    test_copy("/test/log.0", "/test/old");
    skein_assert(live(APPEND) == 0);
    test_copy("/test/log.0", "/test/new");
    test_copy("/test/old", "/test/log.0");
    skein_assert(live(KEEP) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "delete the file `reached.0` beside it");
    test_copy("/test/new", "/test/log.0");

    test_copy("/test/1/wal", "/test/old");
    test_copy("/test/2/wal", "/test/1/wal");
    skein_assert(live(KEEP) == -SKEIN_EIDENTITY);
    CASE_HAS(case_why, "/test/1/wal belongs to another replica");
    test_flip("/test/1/wal/shared", 30);
    skein_assert(wal_inspect("/test/1/wal", &found, case_why) == 0);
    skein_assert(found.verdict == WAL_INSPECT_DAMAGED);
    CASE_HAS(found.why, "/test/1/wal/shared is damaged");
    wal_inspect_deinit(&found);
    test_copy("/test/old", "/test/1/wal");
    skein_assert(live(KEEP) == 0);

    /* A corrupt log is quarantined once. */
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES,
                                               .may_quarantine = true};
    struct wal_shared *shared;
    test_copy("/test/old", "/test/log.0/00000099.wal");
    case_break(BACKEND_SYNC, "/test", -EIO);
    skein_assert(wal_shared_open(&shared, &options, case_why) == -EIO);
    CASE_HAS(case_why, "cannot quarantine /test/log.0");
    case_break(BACKEND_SYNC, "", 0);
    skein_assert(skein_file_rename("/test/log.0.damaged", "/test/log.0") == 0);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
    CASE_DURABLE("/test/log.0.damaged/0000000");
    skein_assert(visit(shared, 1, false) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "/test/1/wal: the log is gone from log.0");
    wal_shared_close(shared);
    test_copy("/test/log.0.damaged", "/test/log.0");
    skein_assert(wal_shared_open(&shared, &options, case_why) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, ".wal is missing");
    CASE_HAS(case_why, "it was corrupt before: check the disk, and remove /test/log.0.damaged");
    test_remove("/test/log.0");
    test_remove("/test/log.0.damaged");
    skein_assert(wal_inspect("/test/1/wal", &found, case_why) == -SKEIN_ENOTFOUND);
    CASE_HAS(case_why, "the shared log that it refers to is gone");
}

/* Scrubbing tells a member of its damage as if the log were its own. */
static void
shared_scrubbing(struct test_cluster *cluster)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES,
                                               .scrub_period_ns = SIM_SECOND};
    struct wal_recovery recovery;
    struct wal_shared *shared;
    uint32_t group;
    begin_shared();
    const struct wal_options own = own_options(2);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
    skein_assert(wal_shared_keep(shared, own.dir, true, case_why) == 0);
    skein_assert(wal_shared_join(shared, &own, &log_case.wal, &group, &recovery, case_why) == 0);
    wal_recovery_deinit(&recovery);
    test_flip("/test/log.0/00000001.wal", 2 * WAL_BLOCK_BYTES + 100);
    case_await(cluster, has_found, 1);
    case_sleep(1000);
    skein_assert(group != 0 && log_case.rot_counts[0] > 0 && log_case.rot_counts[group] == 0);
    wal_shared_leave(shared, group, NULL);
    wal_shared_close(shared);
}

static void
odd_inspections(struct test_cluster *cluster)
{
    static const char *const paths[] = {"/test/1/wal/", "/test/1/./wal", "/test/1/wal/."};
    static const uint8_t no_token[40];
    char long_path[WAL_PATH_BYTES];
    struct wal_inspect found;
    begin_shared();
    for (size_t i = 0; i < BASE_COUNT_OF(paths); i++) {
        skein_assert(wal_inspect(paths[i], &found, case_why) == 0);
        log_expect_group(&log_case.groups[1], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    skein_assert(wal_inspect("/test/1", &found, case_why) == -SKEIN_ENOTFOUND);
    CASE_HAS(case_why, "/test/1: there is no log here");
    skein_assert(wal_inspect("/test/absent", &found, case_why) == -ENOENT);
    CASE_HAS(case_why, "cannot list the log's directory /test/absent");
    case_break(BACKEND_READ, ".wal", -EIO);
    skein_assert(wal_inspect("/test/1/wal", &found, case_why) == -EIO);
    CASE_HAS(case_why, "/test/log.0: no segment can be read (EIO)");
    case_break(BACKEND_READ, "", 0);
    memset(long_path, 'x', sizeof long_path - 1);
    long_path[sizeof long_path - 1] = '\0';
    log_case.options.dir = long_path;
    skein_assert(log_try_open() == -ENAMETOOLONG);
    for (size_t bytes = sizeof no_token - 1; bytes <= sizeof no_token; bytes++) {
        skein_assert(smallfile_write("/test/1/wal", "shared", "SKEINREF", 1, no_token, bytes) == 0);
        skein_assert(wal_inspect("/test/1/wal", &found, case_why) == 0);
        skein_assert(found.verdict == WAL_INSPECT_DAMAGED);
        CASE_HAS(found.why, "/test/1/wal/shared is malformed");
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
static void
outdated_orphan(struct test_cluster *cluster)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct wal_shared *shared;
    struct wal_inspect found;
    begin_shared();
    test_copy("/test/log.0", "/test/old");
    skein_assert(live(LEAVE_BEHIND) == 0 && case_file_count("/test", ".orphan") == 1);
    skein_assert(wal_inspect("/test/log.0", &found, case_why) == 0 && found.log.group_count == 2);
    wal_inspect_deinit(&found);
    test_copy("/test/old", "/test/log.0");
    test_remove("/test/reached.0");
    case_break(BACKEND_UNLINK, ".orphan", -EIO);
    skein_assert(live(KEEP) == -EIO);
    CASE_HAS(case_why, "cannot remove /test/");
    case_break(BACKEND_UNLINK, "", 0);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
    case_sleep(10);
    sim_disk_faults(case_state.host->disk)->intercept = fail_syncs_after_rmdir;
    skein_assert(wal_shared_keep(shared, "/test/2/wal", true, case_why) == -EIO);
    sim_disk_faults(case_state.host->disk)->intercept = NULL;
    wal_shared_close(shared);
    skein_assert(live(APPEND) == 0 && case_file_count("/test", ".orphan") == 0);
    expect_members_inspected();
}

/* An export that fills the disk gives its room back. */
static void
export_on_full_disk(struct test_cluster *cluster)
{
    begin_shared();
    test_remove("/test/1/wal");
    test_remove("/test/2/wal");
    log_case.groups[1] = log_case.groups[2] = (struct log_model){0};
    log_case.entry_bytes = 30000; /* so that each needs several segments */
    skein_assert(live(APPEND) == 0);
    case_break(BACKEND_WRITE, "/1/wal/00000002", -ENOSPC);
    skein_assert(live(EXPORT) == -ENOSPC && case_file_count("/test/1/wal", "") == 1);
    case_break(BACKEND_WRITE, "", 0);
    skein_assert(live(EXPORT) == 0);
    expect_members_inspected();
}

static void
two_shared_logs(struct test_cluster *cluster)
{
    static const uint32_t members[] = {1, 3, 2};
    const struct wal_shared_options options = {"/test", 1, 2, LOG_SEGMENT_BYTES};
    struct wal_inspect_cache cache = {0};
    struct wal_shared *shared;
    struct wal_inspect found;
    begin_shared();
    skein_assert(skein_file_mkdir("/test/3", 0700) == 0);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0 && visit(shared, 3, true) == 0);
    wal_shared_close(shared);
    for (size_t i = 0; i < BASE_COUNT_OF(members); i++) {
        skein_assert(wal_inspect_with(&cache, case_path(members[i], "wal"), &found, case_why) == 0);
        log_expect_group(&log_case.groups[members[i]], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    skein_assert(cache.count == 2);
    wal_inspect_cache_deinit(&cache);
}

static void
remove_tree(void *path)
{
    test_remove(path);
}

/* A member that leaves takes the state that it returns with it. The log ends with its members. */
static void
leaving_and_discarding(struct test_cluster *cluster)
{
    const struct wal_shared_options options = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct wal_recovery recovery;
    struct wal_shared *shared;
    uint32_t group;
    begin_shared();
    const struct wal_options own = own_options(1);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
    skein_assert(wal_shared_keep(shared, own.dir, true, case_why) == 0);
    skein_assert(wal_shared_join(shared, &own, &log_case.wal, &group, &recovery, case_why) == 0);
    struct wal_group_recovery state = wal_recovery_take(&recovery, group);
    wal_recovery_deinit(&recovery);
    wal_shared_begin(shared, group);
    wal_hold(log_case.wal, group, 1);
    state.hard_state.commit = log_case.groups[1].hard_state.commit = 5;
    wal_shared_leave(shared, group, &state);
    skein_assert(wal_groups_find(&log_case.wal->groups, group)->held_index == 0);
    test_copy("/test/log.0/00000001.wal", "/test/1/wal/00000007.wal"); /* left by a crash */
    skein_assert(wal_shared_export(shared, "/test/1/wal", case_why) == 0);
    skein_assert(log_stats().group_count == 2);
    CASE_DURABLE("/test/1/");
    expect_members_inspected();
    /* An import that finds the disk full gives its groups back. */
    case_break(BACKEND_WRITE, "shared.tmp", -ENOSPC);
    skein_assert(visit(shared, 1, false) == -ENOSPC && log_stats().group_count == 2);
    case_break(BACKEND_WRITE, "", 0);
    skein_assert(!wal_shared_discard(shared, "/test/2/wal", remove_tree, (char[]){"/test/absent"}));
    skein_assert(log_stats().group_count == 2);
    test_copy("/test/1/wal", "/test/log.0.gone"); /* likewise */
    skein_assert(wal_shared_discard(shared, "/test/2/wal", remove_tree, (char[]){"/test/2"}));
    skein_assert(!test_exists("/test/log.0") && !test_exists("/test/log.0.gone"));
    skein_assert(visit(shared, 1, true) == 0 && test_exists("/test/log.0"));
    CASE_DURABLE("/test/1/");
    skein_assert(wal_shared_export(shared, "/test/1/wal", case_why) == 0);
    skein_assert(!test_exists("/test/log.0"));
    wal_shared_close(shared);
}

/* Segments are doubled until their carry has room for two groups of each member. */
static void
room_for_members(struct test_cluster *cluster)
{
    struct wal_shared *shared;
    struct skein_stat stat;
    begin_shared();
    for (uint32_t over = 0; over <= 1; over++) {
        const uint32_t count = (uint32_t)wal_groups_max(LOG_SEGMENT_BYTES) / 2 + over;
        const struct wal_shared_options options = {"/test", 0, count, LOG_SEGMENT_BYTES};
        skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
        skein_assert(skein_file_stat(over ? "/test/log.0/00000003.wal" : "/test/log.0/00000002.wal",
                                     &stat) == 0);
        skein_assert(stat.size_bytes == (uint64_t)LOG_SEGMENT_BYTES << over);
        wal_shared_close(shared);
    }
}

/* A member whose frames all lie behind the damage gets the verdict, and nobody else's entries. */
static void
damage_before_a_member(struct test_cluster *cluster)
{
    struct wal_inspect found;
    begin_shared();
    test_flip("/test/log.0/00000001.wal", 5 * WAL_BLOCK_BYTES + 100);
    skein_assert(wal_inspect("/test/2/wal", &found, case_why) == 0);
    skein_assert(found.verdict == WAL_INSPECT_DAMAGED && found.log.group_count == 0);
    wal_inspect_deinit(&found);
}

CASE(random_writes, 1)
CASE(held_entries, 1)
CASE(idle_group, 1)
CASE(scrubbing, 1)
CASE(full_for_a_while, 1)
CASE(moves, 1)
CASE(moves_with_errors, 1)
CASE(wrong_directories, 1)
CASE(shared_scrubbing, 1)
CASE(odd_inspections, 1)
CASE(outdated_orphan, 1)
CASE(export_on_full_disk, 1)
CASE(two_shared_logs, 1)
CASE(leaving_and_discarding, 1)
CASE(room_for_members, 1)
CASE(damage_before_a_member, 1)

int
cases_log(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_writes),     cmocka_unit_test(test_held_entries),
        cmocka_unit_test(test_idle_group),        cmocka_unit_test(test_scrubbing),
        cmocka_unit_test(test_full_for_a_while),  cmocka_unit_test(test_moves),
        cmocka_unit_test(test_moves_with_errors), cmocka_unit_test(test_wrong_directories),
        cmocka_unit_test(test_shared_scrubbing),  cmocka_unit_test(test_odd_inspections),
        cmocka_unit_test(test_outdated_orphan),   cmocka_unit_test(test_export_on_full_disk),
        cmocka_unit_test(test_two_shared_logs),   cmocka_unit_test(test_leaving_and_discarding),
        cmocka_unit_test(test_room_for_members),  cmocka_unit_test(test_damage_before_a_member)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
