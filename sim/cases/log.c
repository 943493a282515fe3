/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log's statistics, its files and the marks in its blocks agree with what was
 * written, under random writes of many Raft groups. Scrubbing finds each kind of damage in time,
 * and a shared log survives an error at any step of a move (docs/design/0002, 0014, 0050).
 */
#include "sim/cases/cases.h"

#include "disk/smallfile.h"
#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_inspect.h"
#include "disk/wal/wal_int.h"
#include "disk/wal/wal_reference.h"
#include "disk/wal/wal_shared.h"

#define DIR "/test/wal"
#define SEGMENT_BYTES (64 << 10)
#define GROUP_COUNT 5
#define INDEX_MAX 2048
#define ENTRY_COUNT_MAX 3

/* What has been written. An entry's bytes follow from its index and term. */
struct model {
    bool is_known;
    struct raft_hard_state hard_state;
    uint64_t start, last, held;
    uint16_t terms[INDEX_MAX];
};

static struct {
    struct wal *wal;
    struct skein_scope scope;
    struct wal_options options;
    struct model groups[GROUP_COUNT];
    uint64_t submit_count, rot_counts[GROUP_COUNT];
    size_t entry_bytes; /* 0: of all sizes */
} t;

static uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

static struct raft_entry
entry_of(uint64_t index, uint64_t term)
{
    static uint8_t pattern[1 << 21];
    uint64_t hash = (index * 977 + term) * UINT64_C(0x9e3779b97f4a7c15) >> 40;
    size_t bytes = hash % 41 == 0 ? hash % 90000 : hash % 3 == 0 ? hash % 5000 : hash % 50;
    for (size_t i = pattern[1] ? sizeof pattern : 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251);
    return (struct raft_entry){
        .index = index,
        .term = term,
        .data = bytes_borrow(pattern + hash % 251, t.entry_bytes ? t.entry_bytes : bytes)};
}

static void
expect_entries(const struct model *model, const struct wal_group_recovery *found, uint64_t after)
{
    for (size_t i = 0; i < found->entry_count; i++) {
        const struct raft_entry *entry = &found->entries[i];
        if (entry->index <= after)
            continue;
        skein_assert(entry->index == ++after && after <= model->last);
        struct raft_entry wanted = entry_of(after, model->terms[after]);
        skein_assert(entry->term == wanted.term && entry->data.count == wanted.data.count);
        skein_assert(!entry->data.count ||
                     !memcmp(entry->data.data, wanted.data.data, entry->data.count));
    }
}

static void
expect_group(const struct model *model, struct wal_recovery *recovery, uint32_t group)
{
    struct wal_group_recovery found = wal_recovery_take(recovery, group);
    skein_assert(memcmp(&found.hard_state, &model->hard_state, sizeof found.hard_state) == 0);
    skein_assert(found.start_index == model->start &&
                 found.start_term == model->terms[model->start]);
    expect_entries(model, &found, model->start);
    skein_assert(model->last == model->start ||
                 found.entries[found.entry_count - 1].index == model->last);
    wal_group_recovery_deinit(&found);
}

static uint32_t
known_count(void)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        count += t.groups[i].is_known;
    return count;
}

static void
expect_all(struct wal_recovery *recovery)
{
    skein_assert(recovery->group_count == known_count() && recovery->torn_bytes == 0);
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        expect_group(&t.groups[i], recovery, i);
}

static void
on_rot(void *owner, uint32_t group)
{
    t.rot_counts[group]++;
}

static void
begin(void)
{
    memset(&t, 0, sizeof t);
    t.options = (struct wal_options){.dir = DIR,
                                     .identity = {{7}, 9},
                                     .segment_bytes = SEGMENT_BYTES,
                                     .queue_bytes_max = 1 << 20,
                                     .on_rot = on_rot};
}

static int
open_log(void)
{
    struct wal_recovery recovery;
    skein_scope_init(&t.scope);
    t.submit_count = 0;
    int rc = wal_open(&t.wal, &t.options, &t.scope, &recovery, case_why);
    if (rc < 0)
        return rc;
    expect_all(&recovery);
    wal_recovery_deinit(&recovery);
    return 0;
}

static void
close_log(void)
{
    wal_close(t.wal);
    skein_assert(wal_submit(t.wal, &(struct wal_write){0}) == -SKEIN_ECLOSED);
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

/* After the entry @after, which overwrites what follows it in a new term. */
static int
append_to(struct wal *wal, uint32_t group, struct model *model, uint64_t after, size_t count)
{
    struct raft_entry entries[ENTRY_COUNT_MAX];
    model->hard_state.term += after < model->last || !model->is_known;
    model->hard_state.vote = 1 + below(9);
    model->is_known = true;
    for (size_t i = 0; i < count; i++) {
        entries[i] = entry_of(model->last = after + 1 + i, model->hard_state.term);
        model->terms[model->last] = (uint16_t)model->hard_state.term;
    }
    t.submit_count++;
    return wal_write_now(wal, (struct wal_write){.group = group,
                                                 .hard_state = &model->hard_state,
                                                 .entries = entries,
                                                 .entry_count = count});
}

static void
append(uint32_t group, uint32_t times)
{
    for (struct model *model = &t.groups[group]; times > 0; times--)
        skein_assert(append_to(t.wal, group, model, model->last, 1) == 0);
}

static void
compact(uint32_t group, uint64_t index)
{
    struct model *model = &t.groups[group];
    wal_compact(t.wal, group, index, model->terms[index]);
    wal_compact(t.wal, group, index / 2, model->terms[index / 2]); /* an older one is ignored */
    model->start = index;
    case_sleep(2);
}

static const char *
segment_path(uint32_t number)
{
    static char path[64];
    snprintf(path, sizeof path, DIR "/%08u.wal", number);
    return path;
}

/* Repair trusts the last block: it must be exact for its group, and a bound for all others. */
static void
expect_mark(uint32_t group)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_position at = {t.wal->end.segment, t.wal->end.block - 1};
    uint64_t generation = t.wal->segment_generation;
    int handle = skein_file_open(segment_path(at.segment), SKEIN_FILE_RDONLY, 0);
    skein_assert(skein_file_pread(handle, raw, sizeof raw, at.block * sizeof raw) == sizeof raw);
    skein_close(handle);
    struct wal_judged judged = wal_block_judge(raw, at, generation, true);
    const struct wal_mark *mark = &judged.block.mark;
    const struct model *model = &t.groups[mark->group];
    skein_assert(judged.verdict == WAL_VERDICT_GOOD && mark->group_count == known_count());
    skein_assert(group == GROUP_COUNT || mark->group == group || stats().moved_bytes > 0);
    skein_assert(!memcmp(&mark->state.hard_state, &model->hard_state, sizeof model->hard_state));
    skein_assert(mark->last_index == model->last && mark->last_term == model->terms[model->last]);
    skein_assert(mark->state.start_index == model->start);
    for (model = t.groups; model < t.groups + GROUP_COUNT; model++)
        skein_assert(mark->term_max >= model->hard_state.term && mark->index_max >= model->last);
}

/* Each count that the log keeps equals a recount. */
static void
expect_books(void)
{
    case_sleep(30);
    const struct wal_stats found = stats();
    const struct wal *wal = t.wal;
    skein_assert(found.submits == t.submit_count && found.group_count == known_count());
    skein_assert(found.queued_bytes == 0 && found.latched == 0 && found.scrub_findings == 0);
    skein_assert(wal->groups.count == known_count() && found.write_bytes % WAL_BLOCK_BYTES == 0);
    skein_assert(found.write_bytes / WAL_BLOCK_BYTES ==
                 (wal->end.segment - wal->first_own) * (SEGMENT_BYTES / WAL_BLOCK_BYTES - 1) +
                     wal->end.block - 1);
    skein_assert(case_file_count(DIR, ".wal") == found.segment_count + 1); /* and the spare */
    skein_assert(case_file_count(DIR, ".free") == wal->free_count &&
                 case_file_count(DIR, ".tmp") == 0);
    uint64_t filled_bytes = found.fill_bytes - found.recycled_count * WAL_BLOCK_BYTES;
    skein_assert(filled_bytes % SEGMENT_BYTES == 0);
    CASE_IN(filled_bytes / SEGMENT_BYTES + found.recycled_count, wal->segment - wal->first_own + 1,
            wal->segment - wal->first_own + 2);
    for (size_t s = 0; s < wal->segments.count; s++) {
        uint64_t pin_count = 0;
        for (size_t g = 0; g < wal->groups.count; g++)
            for (size_t p = 0; p < wal->groups.items[g]->pin_count; p++)
                pin_count += wal->groups.items[g]->pins[p].segment == wal->segments.items[s].number;
        skein_assert(wal->segments.items[s].pin_count == pin_count);
        skein_assert(s > 0 || pin_count > 0 || wal->segments.count == 1);
    }
    CASE_DURABLE(DIR);
}

static void
expect_inspection(void)
{
    struct wal_inspect found;
    skein_assert(wal_inspect(DIR, &found, case_why) == 0 && found.verdict == WAL_INSPECT_WHOLE);
    skein_assert(found.identity.node == 9 && found.identity.cluster[0] == 7);
    skein_assert(found.segment_count == case_file_count(DIR, ".wal"));
    for (size_t i = 0; i < found.segment_count; i++) {
        const struct wal_inspect_segment *segment = &found.segments[i];
        struct skein_stat stat;
        skein_assert(skein_file_stat(segment_path(segment->number), &stat) == 0);
        skein_assert(segment->file_bytes == stat.size_bytes && segment->bad_blocks == 0);
        skein_assert(segment->version == WAL_FORMAT_VERSION);
        skein_assert(segment->generation > (i ? segment[-1].generation : 0));
        if (i + 2 < found.segment_count)
            skein_assert(segment->good_blocks == stat.size_bytes / WAL_BLOCK_BYTES - 1);
    }
    const struct wal_inspect_segment *last = &found.segments[found.segment_count - 2];
    const struct model *model = &t.groups[last->group];
    skein_assert(last->last_index == model->last && last->last_term == model->terms[model->last]);
    expect_all(&found.log);
    wal_inspect_deinit(&found);
}

static void
read_held(uint32_t group)
{
    const struct model *model = &t.groups[group];
    struct wal_group_recovery run;
    for (uint64_t after = model->held; after && after < model->start;) {
        skein_assert(wal_read(t.wal, group, after + 1, &run) == 0);
        skein_assert(run.entries[0].index == after + 1);
        while (run.entries[run.entry_count - 1].index > model->start)
            bytes_unref(&run.entries[--run.entry_count].data);
        expect_entries(model, &run, after);
        after += run.entry_count;
        wal_group_recovery_deinit(&run);
    }
    skein_assert(model->held || wal_read(t.wal, group, model->last, &run) == -SKEIN_ENOTFOUND);
}

static void
random_step(void)
{
    uint32_t group = (uint32_t)below(1 + below(GROUP_COUNT));
    struct model *model = &t.groups[group];
    uint64_t dice = below(100), index = model->start + below(model->last - model->start + 1);
    if (dice < 70 || !model->is_known) {
        skein_assert(append_to(t.wal, group, model, dice < 8 ? index : model->last,
                               1 + below(ENTRY_COUNT_MAX)) == 0);
        if (!t.wal->move && t.wal->batch_blocks == 0 && t.wal->segments.count < 4)
            expect_mark(group);
    } else if (dice < 90) {
        compact(group, dice % 2 ? model->last : index);
    } else if (dice < 94) {
        bool forgets = dice == 90;
        const struct raft_snapshot snapshot = {model->last + 5, model->hard_state.term};
        t.submit_count++;
        skein_assert(
            wal_write_now(t.wal, (struct wal_write){.group = group,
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
    begin();
    for (uint32_t life = 0; life < 8; life++) {
        t.options.scrub_period_ns = life % 2 * 20 * SIM_MS;
        skein_assert(open_log() == 0);
        if (known_count() > 0 && stats().segment_count < 4)
            expect_mark(GROUP_COUNT);
        for (uint32_t i = 0; i < 60; i++)
            random_step();
        append(0, 1);
        expect_books();
        close_log();
        expect_inspection();
    }
    skein_assert(test_log_count(" warn ") + test_log_count(" error ") == 0);
}

/* Entries that are held can be read behind a start, across segments, and not afterwards. */
static void
held_entries(struct test_cluster *cluster)
{
    begin();
    skein_assert(open_log() == 0);
    append(1, 3);
    for (uint32_t round = 0; round < 4; round++) {
        compact(1, t.groups[1].last);
        wal_hold(t.wal, 1, t.groups[1].held = t.groups[1].last);
        for (uint32_t i = 0; i < 40; i++)
            append(i % 4 == 0 ? 0 : 1, 1);
        compact(0, t.groups[0].last);
        compact(1, t.groups[1].last);
        read_held(1);
        wal_hold(t.wal, 1, t.groups[1].held = 0);
        expect_books();
        skein_assert(stats().segment_count == 1);
        read_held(1);
        t.entry_bytes = round == 2 ? 70000 : 0;
    }
    close_log();
}

/* An idle group's few entries move on, and a busy group's many stay until its checkpoint. */
static void
idle_group(struct test_cluster *cluster)
{
    begin();
    t.entry_bytes = 3000;
    skein_assert(open_log() == 0);
    append(1, 2);
    for (uint32_t round = 0; round < 20; round++) {
        append(0, 14);
        compact(0, t.groups[0].last);
        CASE_IN(stats().segment_count, 1, 4);
    }
    const uint64_t frame_bytes = WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 3000);
    skein_assert(stats().moved_bytes % frame_bytes == 0);
    CASE_IN(stats().moved_bytes / frame_bytes, 6, 11);
    CASE_IN(stats().recycled_count, t.wal->segment / 2, t.wal->segment);
    compact(1, 2);
    uint64_t moved_bytes = stats().moved_bytes;
    append(0, 120);
    skein_assert(stats().moved_bytes == moved_bytes);
    expect_books();
    close_log();
    expect_inspection();
}

static bool
has_found(struct test_cluster *cluster, uint64_t count)
{
    return stats().scrub_findings >= count;
}

static void
overwrite(const char *path, uint64_t offset, const void *data, size_t count)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    skein_assert(skein_file_pwrite(handle, data, count, offset, SKEIN_FILE_DSYNC) == 0);
    skein_close(handle);
}

static void
scrubbing(struct test_cluster *cluster)
{
    static const char *const reasons[] = {"checksum does not match", "the header is damaged",
                                          "a block that was synced is not there", "EIO",
                                          "checksum does not match"};
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    for (size_t kind = 0; kind < BASE_COUNT_OF(reasons); kind++) {
        begin();
        t.entry_bytes = 100;
        t.options.scrub_period_ns = SIM_SECOND;
        skein_assert(open_log() == 0);
        append(0, 20);
        append(1, 20);
        case_sleep(1000);
        struct wal_stats before = stats();
        case_sleep(10000);
        CASE_IN(stats().scrub_passes - before.scrub_passes, 9, 11);
        CASE_IN((stats().scrub_bytes - before.scrub_bytes) / SEGMENT_BYTES, 27, 33);
        skein_assert(stats().segment_count == 3 && !has_found(cluster, 1));
        const char *path = segment_path(kind == 4 ? 3 : 1);
        if (kind == 2)
            overwrite(path, 15 * sizeof zeros, zeros, sizeof zeros);
        else if (kind == 3)
            case_break(BACKEND_READ, "01.wal", -EIO);
        else
            test_flip(path, kind == 1 ? 100 : 11 * WAL_BLOCK_BYTES + 100);
        CASE_IN(case_await(cluster, has_found, 1), 0, 1100);
        case_sleep(3000);
        skein_assert(stats().scrub_findings == 1 && test_log_count(reasons[kind]) == 1);
        /* Only groups with entries up to there are asked, and again in each pass. */
        skein_assert(t.rot_counts[0] >= 2 && (t.rot_counts[1] > 0) == (kind == 4));
        skein_assert(t.wal->segment == 3 + (kind == 4));
        compact(0, 20);
        if (kind == 4)
            compact(1, 20);
        case_sleep(10);
        skein_assert(!test_exists(path) &&
                     case_file_count(DIR, kind == 4 ? "03.wal.free" : ".free") == 0);
        case_break(BACKEND_READ, "", 0);
        close_log();
        test_remove(DIR);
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
    begin();
    t.entry_bytes = 2 * SEGMENT_BYTES;
    skein_assert(open_log() == 0);
    for (uint64_t ms = 1750; ms <= 2050; ms += 300) {
        struct skein_scope scope;
        case_sleep(10);
        test_log_clear();
        case_break(BACKEND_ALLOCATE, ".tmp", -ENOSPC);
        skein_scope_init(&scope);
        skein_assert(skein_spawn(&scope, "free", free_space_soon, &ms, SKEIN_STACK_SMALL) == 0);
        struct model model = t.groups[0];
        int rc = append_to(t.wal, 0, &model, model.last, 1);
        skein_assert(rc == (ms < 2000 ? 0 : -ENOSPC) && stats().latched == rc);
        t.groups[0] = rc == 0 ? model : t.groups[0];
        skein_scope_join(&scope);
        case_sleep(10);
        skein_assert(test_log_count("cannot prepare the next segment") == 1);
        skein_assert(case_file_count(DIR, ".tmp") == 0 && stats().queued_bytes == 0);
    }
    skein_assert(wal_submit(t.wal, &(struct wal_write){0}) == -SKEIN_ELATCHED);
    wal_close(t.wal);
    skein_scope_join(&t.scope);
    wal_free(t.wal);
    struct wal_inspect found;
    skein_assert(wal_inspect(DIR, &found, case_why) == 0 && found.verdict == WAL_INSPECT_TORN);
    CASE_IN(found.log.torn_bytes, SEGMENT_BYTES / 2, 2 * SEGMENT_BYTES);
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
    struct wal_options own = t.options;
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
    expect_group(&t.groups[member], &recovery, group);
    wal_recovery_deinit(&recovery);
    for (uint32_t i = 0; appends && i < 3; i++)
        skein_assert(append_to(wal, group, &t.groups[member], t.groups[member].last, 2) == 0);
    wal_shared_leave(shared, group, NULL);
    return 0;
}

enum plan { APPEND, KEEP, LEAVE_BEHIND, EXPORT };

/* One process. With LEAVE_BEHIND the second member's directory is away. */
static int
live(enum plan plan)
{
    const struct wal_shared_options options = {"/test", 0, 2, SEGMENT_BYTES};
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
    begin();
    t.entry_bytes = 100;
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
        expect_group(&t.groups[member], &found.log, 0);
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
    const struct wal_shared_options options = {"/test", 0, 2, SEGMENT_BYTES,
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
    const struct wal_shared_options options = {"/test", 0, 2, SEGMENT_BYTES,
                                               .scrub_period_ns = SIM_SECOND};
    struct wal_recovery recovery;
    struct wal_shared *shared;
    uint32_t group;
    begin_shared();
    const struct wal_options own = own_options(2);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0);
    skein_assert(wal_shared_keep(shared, own.dir, true, case_why) == 0);
    skein_assert(wal_shared_join(shared, &own, &t.wal, &group, &recovery, case_why) == 0);
    wal_recovery_deinit(&recovery);
    test_flip("/test/log.0/00000001.wal", 2 * WAL_BLOCK_BYTES + 100);
    case_await(cluster, has_found, 1);
    case_sleep(1000);
    skein_assert(group != 0 && t.rot_counts[0] > 0 && t.rot_counts[group] == 0);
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
        expect_group(&t.groups[1], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    skein_assert(wal_inspect("/test/1", &found, case_why) == -SKEIN_ENOTFOUND);
    CASE_HAS(case_why, "/test/1: there is no log here");
    memset(long_path, 'x', sizeof long_path - 1);
    long_path[sizeof long_path - 1] = '\0';
    t.options.dir = long_path;
    skein_assert(open_log() == -ENAMETOOLONG);
    for (size_t bytes = sizeof no_token - 1; bytes <= sizeof no_token; bytes++) {
        skein_assert(smallfile_write("/test/1/wal", "shared", "SKEINREF", 1, no_token, bytes) == 0);
        skein_assert(wal_inspect("/test/1/wal", &found, case_why) == 0);
        skein_assert(found.verdict == WAL_INSPECT_DAMAGED);
        CASE_HAS(found.why, "/test/1/wal/shared is malformed");
        wal_inspect_deinit(&found);
    }
}

/* After a crash during a sweep, the shared log counts and the orphan is outdated. */
static void
outdated_orphan(struct test_cluster *cluster)
{
    begin_shared();
    test_copy("/test/log.0", "/test/old");
    skein_assert(live(LEAVE_BEHIND) == 0 && case_file_count("/test", ".orphan") == 1);
    test_copy("/test/old", "/test/log.0");
    test_remove("/test/reached.0");
    case_break(BACKEND_UNLINK, ".orphan", -EIO);
    skein_assert(live(KEEP) == -EIO);
    CASE_HAS(case_why, "cannot remove /test/");
    case_break(BACKEND_UNLINK, "", 0);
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
    t.groups[1] = t.groups[2] = (struct model){0};
    t.entry_bytes = 30000; /* so that each needs several segments */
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
    const struct wal_shared_options options = {"/test", 1, 2, SEGMENT_BYTES};
    struct wal_inspect_cache cache = {0};
    struct wal_shared *shared;
    struct wal_inspect found;
    begin_shared();
    skein_assert(skein_file_mkdir("/test/3", 0700) == 0);
    skein_assert(wal_shared_open(&shared, &options, case_why) == 0 && visit(shared, 3, true) == 0);
    wal_shared_close(shared);
    for (size_t i = 0; i < BASE_COUNT_OF(members); i++) {
        skein_assert(wal_inspect_with(&cache, case_path(members[i], "wal"), &found, case_why) == 0);
        expect_group(&t.groups[members[i]], &found.log, 0);
        wal_inspect_deinit(&found);
    }
    skein_assert(cache.count == 2);
    wal_inspect_cache_deinit(&cache);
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
        cmocka_unit_test(test_two_shared_logs)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
