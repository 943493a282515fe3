/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log works up to each of its limits and refuses what is beyond. A restart
 * finds what counts and nothing else, and the log does no more work on the disk than it must.
 */
#include "sim/cases/log_fixture.h"

#include "base/crc32c.h"
#include "disk/wal/wal_inspect.h"
#include "disk/wal/wal_reference.h"

#define BLOCK_COUNT (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES)
#define FRAME_OVERHEAD_BYTES (WAL_FRAME_HEAD_BYTES + WAL_ENTRY_HEAD_BYTES)

static uint64_t done_count;

static void
on_durable(struct wal_write *write, int status)
{
    done_count += status == 0;
}

/* It queues a write that has only a hard state, without waiting. */
static int
submit(struct wal_write *write, uint32_t group, bool sync)
{
    static const struct raft_hard_state hard_state = {.term = 1};
    *write = (struct wal_write){
        .group = group, .hard_state = &hard_state, .sync = sync, .on_durable = on_durable};
    return wal_submit(log_case.wal, write);
}

static void
write_now(struct wal_write write)
{
    skein_assert(wal_write_now(log_case.wal, write) == 0);
}

static uint64_t
file_bytes(const char *path)
{
    struct skein_stat stat;
    skein_assert(skein_file_stat(path, &stat) == 0);
    return stat.size_bytes;
}

static void
expect_corrupt(const char *text)
{
    struct wal_inspect found;
    skein_assert(log_try_open() == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, text);
    skein_assert(wal_inspect(LOG_DIR, &found, case_why) == 0 && !case_why[0]);
    skein_assert(found.verdict >= WAL_INSPECT_REPAIRABLE);
    CASE_HAS(found.why, text);
    wal_inspect_deinit(&found);
    skein_assert(found.segment_count == 0 && found.log.group_count == 0);
}

/* ---- limits ---- */

static void
write_header(uint32_t number, uint32_t version)
{
    uint8_t raw[WAL_BLOCK_BYTES] = {0};
    log_write_block((struct wal_position){number, BLOCK_COUNT - 1}, raw);
    wal_header_encode(
        raw, &(struct wal_header){log_case.options.identity, number, 1, LOG_SEGMENT_BYTES});
    wire_store(raw + 12, version, 4);
    wire_store(raw, crc32c(0, raw + 4, sizeof raw - 4), 4);
    log_write_block((struct wal_position){number, 0}, raw);
}

/* An empty log whose only segment is @number. */
static void
begin_at(uint32_t number)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    log_start(3000);
    log_close();
    struct wal_block carry = log_unseal((struct wal_position){1, 1}, raw);
    test_remove(LOG_DIR);
    skein_assert(skein_file_mkdir(LOG_DIR, 0700) == 0);
    write_header(carry.at.segment = number, WAL_FORMAT_VERSION);
    log_seal(&carry, raw);
}

static void
segment_numbers(struct test_cluster *cluster)
{
    static const char *const others[] = {"/1.wal", "/099999999.wal", "/4294967295.wal",
                                         "/10000000000.wal"};
    char path[64];
    for (uint32_t last = 99999999; last <= 999999999; last += 900000000) {
        begin_at(last - 1);
        log_open();
        log_append(0, 20);
        for (size_t i = 0; i < BASE_COUNT_OF(others); i++) {
            snprintf(path, sizeof path, LOG_DIR "%s", others[i]);
            test_copy(log_path(last), path);
        }
        skein_assert(log_case.wal->segment == last + 1);
        log_close_and_verify();
        test_remove(LOG_DIR);
    }
    begin_at(WAL_SEGMENT_NUMBER_MAX - 1);
    log_open();
    log_append(0, BLOCK_COUNT - 2);
    struct log_model lost = log_case.groups[0];
    skein_assert(log_append_after(log_case.wal, 0, &lost, lost.last, 1) == -EOVERFLOW);
    log_close();
    expect_corrupt("has used up its segment numbers");
}

/* With large segments, the carry of so many groups takes several batches. */
static void
most_groups(struct test_cluster *cluster)
{
    struct wal_recovery recovery;
    for (uint64_t bytes = LOG_SEGMENT_BYTES; bytes <= 3 << 20; bytes *= 48) {
        const uint32_t count = (uint32_t)wal_groups_max(bytes);
        struct wal_write *writes = mem_alloc((count + 1) * sizeof *writes);
        log_begin(0);
        log_case.options.segment_bytes = bytes;
        log_case.options.queue_bytes_max = 2 * bytes;
        log_open();
        for (uint32_t group = 0; group <= count; group++)
            skein_assert(submit(&writes[group], group, true) ==
                         (group < count ? 0 : -SKEIN_ETOOBIG));
        write_now((struct wal_write){.group = count - 2, .forget = true});
        skein_assert(submit(&writes[count], count, true) == 0);
        for (uint32_t life = 0; life < 2; life++) {
            log_close();
            skein_assert(log_recover(&recovery) == 0 && recovery.group_count == count);
            wal_recovery_deinit(&recovery);
        }
        log_close();
        mem_free(writes);
        test_remove(LOG_DIR);
    }
}

static void
queue_limits(struct test_cluster *cluster)
{
    struct wal_write writes[WAL_LAZY_COUNT_MAX + 2];
    log_begin(0);
    log_case.options.queue_bytes_max = (WAL_LAZY_COUNT_MAX + 1) * WAL_FRAME_HEAD_BYTES;
    log_open();
    done_count = 0;
    for (uint32_t i = 0; i <= WAL_LAZY_COUNT_MAX; i++) {
        case_sleep(2);
        skein_assert(done_count == 0 && log_stats().queued_bytes == i * WAL_FRAME_HEAD_BYTES);
        skein_assert(submit(&writes[i], 0, false) == 0);
    }
    skein_assert(submit(&writes[WAL_LAZY_COUNT_MAX + 1], 0, false) == -SKEIN_EAGAIN);
    case_sleep(2);
    /* Each write that needs no sync waits a second for one that does. */
    for (uint64_t count = WAL_LAZY_COUNT_MAX + 1; count < WAL_LAZY_COUNT_MAX + 3; count++) {
        skein_assert(submit(writes, 0, false) == 0);
        case_sleep(999);
        skein_assert(done_count == count);
        case_sleep(3);
        skein_assert(done_count == count + 1);
    }
    skein_assert(log_stats().writes == 4 && skein_histogram_count(log_case.wal->sync_latency) == 4);
    log_close();
}

static void
longest_path(struct test_cluster *cluster)
{
    char dir[WAL_PATH_BYTES];
    struct wal_inspect found;
    for (size_t over = 0; over <= 1; over++) {
        snprintf(dir, sizeof dir, "/test/%0250d", 0);
        skein_assert(over || skein_file_mkdir(dir, 0700) == 0);
        snprintf(dir, sizeof dir, "/test/%0250d/%0*d", 0, (int)(WAL_PATH_BYTES - 32 - 257 + over),
                 0);
        log_begin(0);
        log_case.options.dir = dir;
        skein_assert(log_try_open() == (over ? -ENAMETOOLONG : 0));
        if (!over)
            log_close();
        skein_assert(wal_inspect(dir, &found, case_why) == (over ? -ENAMETOOLONG : 0));
        wal_inspect_deinit(&found);
    }
}

/* ---- what a restart finds ---- */

/* The second of two writes in a batch begins @left bytes before the end of the first segment. */
static void
split_frame(size_t left)
{
    static const uint8_t zeros[LOG_SEGMENT_BYTES];
    const size_t bytes = (BLOCK_COUNT - 3) * WAL_PAYLOAD_BYTES - FRAME_OVERHEAD_BYTES - left;
    const struct raft_entry filler = {1, 1, .data = bytes_borrow(zeros, bytes)};
    struct wal_write write = {.entries = &filler, .entry_count = 1, .on_durable = on_durable};
    struct wal_group_recovery run;
    log_start(5000);
    log_case.groups[1].hard_state.term = 1;
    write_now((struct wal_write){.group = 1, .snapshot = &(struct raft_snapshot){1, 1}});
    log_case.groups[1].terms[log_case.groups[1].start = log_case.groups[1].last = 1] = 1;
    skein_assert(wal_submit(log_case.wal, &write) == 0);
    log_append(1, 1);
    wal_hold(log_case.wal, 1, 1);
    skein_assert(wal_read(log_case.wal, 1, 2, &run) == 0 && run.entry_count == 1);
    log_expect_entries(&log_case.groups[1], &run, 1);
    wal_group_recovery_deinit(&run);
    skein_assert(wal_read(log_case.wal, 1, 3, &run) == -SKEIN_ENOTFOUND);
    log_close();
}

static void
frames_across_segments(struct test_cluster *cluster)
{
    static const size_t lefts[] = {1, WAL_FRAME_HEAD_BYTES, WAL_FRAME_HEAD_BYTES + 1, 200};
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_recovery recovery;
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(lefts); i++) {
        const bool is_torn = i % 2;
        split_frame(lefts[i / 2]);
        /* The mark already promises the frame that is in progress. */
        struct wal_mark mark = log_unseal((struct wal_position){1, BLOCK_COUNT - 1}, raw).mark;
        skein_assert(mark.group == 1 && mark.last_index == 2 && !mark.alone);
        skein_assert(log_unseal((struct wal_position){2, 1}, raw).mark.alone);
        memset(raw, 0, sizeof raw);
        if (is_torn) {
            log_write_block((struct wal_position){2, 3}, raw);
            log_case.groups[1].last = 1;
            log_case.groups[1].hard_state = (struct raft_hard_state){0};
        }
        for (uint32_t life = 0; life < 2; life++) {
            skein_assert(log_recover(&recovery) == 0);
            if (life == 0)
                skein_assert(recovery.torn_bytes == is_torn * (2 * sizeof raw + lefts[i / 2]));
            log_expect_group(&log_case.groups[1], &recovery, 1);
            wal_recovery_deinit(&recovery);
            log_case.groups[1].hard_state.term += is_torn;
            log_append(1, 1);
            log_close();
        }
        test_remove(LOG_DIR);
    }
}

static struct wal_mark
last_mark(void)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    const struct wal_position end = log_case.wal->end;
    return log_unseal((struct wal_position){end.segment, end.block - 1}, raw).mark;
}

/* Each bound in a mark holds for hard states, snapshots and starts alike. */
static void
marks(struct test_cluster *cluster)
{
    log_start(100);
    log_append(1, 2);
    skein_assert(last_mark().alone);
    write_now((struct wal_write){.hard_state = &(struct raft_hard_state){.term = 5}});
    skein_assert(!last_mark().alone && last_mark().term_max == 5);
    write_now((struct wal_write){.snapshot = &(struct raft_snapshot){9, 6}});
    skein_assert(last_mark().term_max == 6 && last_mark().state.start_term == 6);
    wal_compact(log_case.wal, 1, 20, 7);
    case_sleep(2);
    skein_assert(last_mark().group == 1 && last_mark().last_index == 20);
    skein_assert(last_mark().index_max == 20 && last_mark().term_max == 7);
    write_now((struct wal_write){.group = 1, .forget = true});
    skein_assert(last_mark().last_index == 0 && last_mark().state.hard_state.term == 0);
    log_close();
}

/* Entries before a snapshot, a start or the end of a group neither return nor keep a segment. */
static void
void_entries(struct test_cluster *cluster)
{
    struct log_model *model = &log_case.groups[1];
    struct wal_recovery recovery;
    for (uint32_t way = 0; way < 4; way++) {
        log_start(100);
        log_append(0, 1);
        log_append(1, 20);
        if (way == 0) {
            write_now((struct wal_write){.group = 1, .forget = true});
            *model = (struct log_model){0};
            write_now((struct wal_write){.group = 1, .hard_state = NULL});
            skein_assert(last_mark().last_index == 0);
            model->is_known = true;
        } else if (way == 1) {
            write_now((struct wal_write){.group = 1, .snapshot = &(struct raft_snapshot){5, 1}});
            model->start = model->last = 5;
        } else if (way == 2) {
            log_compact(1, 13); /* the last one in the first segment */
        } else {
            model->terms[model->last = 25] = 1;
            log_compact(1, 25);
        }
        skein_assert(log_case.wal->segments.items[0].pin_count == 1);
        log_close();
        skein_assert(log_recover(&recovery) == 0);
        skein_assert(recovery.groups[1].entry_count == (way == 2 ? 7 : 0));
        skein_assert(wal_group_mark(log_case.wal->groups.items[1]).last_index == model->last);
        log_expect_all(&recovery);
        wal_recovery_deinit(&recovery);
        log_compact(0, 1);
        case_sleep(10);
        skein_assert(!test_exists(log_path(1)));
        log_close_and_verify();
        test_remove(LOG_DIR);
    }
}

static void
missing_parts(struct test_cluster *cluster)
{
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    uint8_t noise[WAL_BLOCK_BYTES];
    log_start(100);
    log_append(0, 35);
    log_close();
    log_case.options.identity.node++;
    skein_assert(log_try_open() == -SKEIN_EIDENTITY);
    CASE_HAS(case_why, "00000001.wal belongs to another cluster or node");
    log_case.options.identity.node--;
    test_remove(log_path(2));
    expect_corrupt(LOG_DIR "/00000002.wal is missing");
    test_remove(log_path(1));
    expect_corrupt("3.wal is damaged at byte 0: entries between the log's start and this segment");
    log_write_block((struct wal_position){3, 1}, zeros);
    test_remove(LOG_DIR "/newest");
    expect_corrupt("3.wal is damaged at byte 4096: the carry of the oldest segment");
    memset(noise, 0x5a, sizeof noise);
    log_write_block((struct wal_position){3, 1}, noise);
    expect_corrupt("3.wal is damaged at byte 4096: the carry of the oldest segment");
}

/* Versions 1 and 2 carry one group in 88 bytes, and version 3 has today's carry. */
static void
older_formats(struct test_cluster *cluster)
{
    const struct wal_state state = {{3, 2, 7}, 7, 1};
    struct wal_group group = {.known = true, .state = state}, *item = &group;
    uint8_t raw[WAL_BLOCK_BYTES];
    for (uint32_t version = 1; version <= 3; version++) {
        struct wal_block block = {WAL_BLOCK_CARRY, WAL_CARRY_OLD_BYTES,  1, {5, 1}, .batch = 9,
                                  .count = 1,      .layout = version - 1};
        log_begin(100);
        log_case.groups[0] = (struct log_model){true, state.hard_state, 7, 7, .terms[7] = 1};
        skein_assert(skein_file_mkdir(LOG_DIR, 0700) == 0);
        write_header(5, version);
        write_header(6, version);
        memset(raw, 0, sizeof raw);
        wal_state_encode(raw + WAL_BLOCK_HEAD_BYTES, &state);
        if (version == 3) {
            block.payload_bytes = WAL_CARRY_HEAD_BYTES + WAL_CARRY_ROW_BYTES;
            wal_carry_encode(raw + WAL_BLOCK_HEAD_BYTES, &(struct wal_carry){0},
                             &(struct wal_groups){&item, 1});
        }
        log_seal(&block, raw);
        log_open();
        log_append(0, 35);
        log_close_and_verify();
        test_remove(LOG_DIR);
    }
}

/* ---- work on the disk ---- */

/* A start reuses the prepared segment, drops any behind it, and frees the rest of the last one. */
static void
restarts(struct test_cluster *cluster)
{
    log_start(100);
    log_append(0, 3);
    case_sleep(10);
    log_close();
    write_header(3, WAL_FORMAT_VERSION);
    write_header(4, WAL_FORMAT_VERSION);
    log_open();
    skein_assert(log_stats().fill_bytes == 0 && !test_exists(log_path(4)));
    skein_assert(file_bytes(log_path(1)) == 5 * WAL_BLOCK_BYTES);
    case_sleep(10);
    CASE_DURABLE(LOG_DIR "/00000004");
    /* It also reuses the segments that the last process has removed. */
    log_compact(0, 3);
    case_sleep(10);
    log_append(0, 30);
    log_compact(0, 33);
    case_sleep(10);
    log_close();
    log_open();
    case_sleep(10);
    skein_assert(log_stats().recycled_count == 1);
    log_close_and_verify();
}

/* Segments of an earlier process are scrubbed too, and a stop does not wait for the scrubber. */
static void
scrubbing_after_a_restart(struct test_cluster *cluster)
{
    log_begin(100);
    log_case.options.segment_bytes = 2 * LOG_SEGMENT_BYTES;
    log_open();
    log_append(0, 50);
    log_close();
    log_case.options.scrub_period_ns = SIM_SECOND;
    log_open();
    test_flip(log_path(1), 31 * WAL_BLOCK_BYTES + 100);
    test_flip(log_path(2), 21 * WAL_BLOCK_BYTES + 100);
    case_sleep(1100);
    skein_assert(log_stats().scrub_findings == 2 && log_case.rot_counts[0] >= 2);
    uint64_t begun_ms = case_now_ms();
    log_close();
    CASE_IN(case_now_ms() - begun_ms, 0, 2);
}

static uint64_t truncate_count;

static int
count_truncates(void *owner, const struct backend_op *op)
{
    truncate_count += op->kind == BACKEND_TRUNCATE;
    return 0;
}

/* Two removed segments are kept. The others are freed a mebibyte at a time. */
static void
prepared_and_removed(struct test_cluster *cluster)
{
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    uint8_t raw[WAL_BLOCK_BYTES];
    log_begin(1 << 20);
    log_case.options.segment_bytes = 3 << 20;
    log_open();
    log_append(0, 9);
    case_sleep(1000);
    for (uint32_t block = 1; block <= 130; block++) {
        log_read_block((struct wal_position){5, block}, raw);
        skein_assert(memcmp(raw, zeros, sizeof raw) == 0);
    }
    sim_disk_faults(case_state.host->disk)->intercept = count_truncates;
    log_compact(0, 9);
    case_sleep(1000);
    skein_assert(truncate_count == 2 && case_file_count(LOG_DIR, ".free") == 2);
    skein_assert(log_stats().segment_count == 1 && test_log_count(" warn ") == 0);
    /* A kept file whose header is damaged is filled anew. */
    test_flip(LOG_DIR "/00000001.wal.free", 100);
    test_flip(LOG_DIR "/00000002.wal.free", 100);
    log_append(0, 6);
    skein_assert(test_log_count("is damaged and filled anew") > 0);
    log_close_and_verify();
}

/* A shared log records its end at once, then at most ten times a second, and not while idle. */
static void
reached_record(struct test_cluster *cluster)
{
    const struct sim_disk_stats *disk = sim_disk_stats(case_state.host->disk);
    struct wal_position reached;
    log_begin(100);
    log_case.options.dir = "/test/log.0";
    log_case.options.segment_bytes = 4 * LOG_SEGMENT_BYTES;
    skein_assert(skein_file_store("/test/reached.0", "", 0, 0600) == 0); /* as after a crash */
    log_open();
    case_sleep(200);
    uint64_t write_count = disk->writes;
    for (uint32_t i = 0; i < 25; i++, case_sleep(10))
        log_append(0, 1);
    case_sleep(1000);
    CASE_IN(disk->writes - write_count, 25 + 3, 25 + 5);
    log_append(0, 1);
    case_sleep(2);
    skein_assert(wal_reached_read("/test/log.0", &reached, case_why) == 0 && reached.block == 28);
    uint64_t begun_ms = case_now_ms();
    log_close();
    CASE_IN(case_now_ms() - begun_ms, 0, 2);
}

/* A state is written without the entries that its start covers, in pieces of a mebibyte. */
static void
pieces_of_a_state(struct test_cluster *cluster)
{
    static uint8_t zeros[(512 << 10) - WAL_ENTRY_HEAD_BYTES];
    struct raft_entry entries[5];
    struct wal_group_recovery found;
    const struct wal_group_recovery state = {0, {1}, 2, 1, entries, BASE_COUNT_OF(entries)};
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++)
        entries[i] = (struct raft_entry){1, i + 1, .data = bytes_borrow(zeros, sizeof zeros)};
    log_begin(0);
    log_case.options.segment_bytes = 2 << 20;
    log_open();
    skein_assert(wal_state_put(log_case.wal, 0, &state) == 0 && log_stats().submits == 2);
    log_close();
    /* A log of its own gets segments of a quarter of its size. */
    test_remove(LOG_DIR);
    skein_assert(wal_state_write(LOG_DIR, log_case.options.identity, &state, case_why) == 0);
    skein_assert(file_bytes(log_path(1)) == 1 << 20);
    skein_assert(wal_state_read(&log_case.options, &found, case_why) == 0);
    skein_assert(found.entry_count == 3 && found.entries->index == 3);
    wal_group_recovery_deinit(&found);
}

/* ---- when entries are moved out of the oldest segment ---- */

/* A log of @count segments, in which group 0 has @bytes in the oldest one and last wrote in
 * @last. Group 1 has @other_bytes in the newest. */
static struct wal *
fake_log(uint32_t count, uint64_t bytes, uint32_t last, uint64_t other_bytes)
{
    static struct wal wal;
    wal_groups_deinit(&wal.groups);
    wal_segments_deinit(&wal.segments);
    wal = (struct wal){.options.segment_bytes = 8000, .carried = count, .moves_at = count - 1};
    for (uint32_t number = 1; number <= count; number++)
        wal_segments_add(&wal.segments, number);
    if (count == 0)
        return NULL;
    wal_group_pin(wal_groups_get(&wal.groups, 0), &wal.segments, 1, 1, bytes);
    wal_group_pin(wal_groups_get(&wal.groups, 0), &wal.segments, last, 2, 0);
    wal_group_pin(wal_groups_get(&wal.groups, 1), &wal.segments, count, 1, other_bytes);
    return &wal;
}

static void
move_policy(struct test_cluster *cluster)
{
    for (uint32_t over = 0; over <= 1; over++) {
        /* At most an eighth of the segment is live, or of the whole log. */
        skein_assert(wal_move_due(fake_log(4, 1000 + over, 1, 9000)) == !over);
        skein_assert(wal_move_due(fake_log(4, 3000, 1, 1000 + over)) == !over);
        /* A group that still writes is waited for, until there are six segments. */
        skein_assert(wal_move_due(fake_log(5, 10, 3 + over, 0)) == !over);
        skein_assert(wal_move_due(fake_log(6 - over, 10, 5, 0)) == !over);
        /* Neither the last carry nor a frame in progress may begin there. */
        struct wal *wal = fake_log(4, 10, 1, 0);
        wal->moves_at = (wal->carried = 2 - over) - 1;
        wal_segments_add(&wal->segments, 5);
        wal_segments_add(&wal->segments, 6);
        skein_assert(wal_move_due(wal) == !over);
        wal = fake_log(4, 10, 1, 0);
        wal->frame_home = 1;
        wal->frame_left_bytes = over;
        skein_assert(wal_move_due(wal) == !over);
    }
    /* Each new segment earns two moves, and a refusal stands until the next one. */
    struct wal *wal = fake_log(4, 10, 1, 0);
    for (uint32_t i = 0; i < 3; i++)
        skein_assert(wal_move_due(wal) == (i < 2));
    wal = fake_log(4, 9000, 1, 0);
    skein_assert(!wal_move_due(wal));
    wal->groups.items[0]->pins[0].bytes = 10;
    skein_assert(!wal_move_due(wal));
    fake_log(0, 0, 0, 0);
}

/* Before version 4 a sector does not name its generation, so such a file is zeroed for its reuse.
 */
static void
reuse_of_an_older_format(struct test_cluster *cluster)
{
    log_begin(100);
    skein_assert(skein_file_mkdir(LOG_DIR, 0700) == 0);
    write_header(1, 3);
    skein_assert(skein_file_rename(log_path(1), LOG_DIR "/00000009.wal.free") == 0);
    log_open();
    skein_assert(log_stats().recycled_count == 1 && log_stats().fill_bytes == LOG_SEGMENT_BYTES);
    skein_assert(test_log_count(" warn ") == 0);
    log_close();
}

static void
carry_fills_its_batch(struct test_cluster *cluster)
{
    log_start(100);
    log_case.wal->buffer_blocks = 1;
    log_append(0, 2 * BLOCK_COUNT);
    log_close_and_verify();
}

CASE(segment_numbers, 1)
CASE(most_groups, 1)
CASE(queue_limits, 1)
CASE(longest_path, 1)
CASE(frames_across_segments, 1)
CASE(marks, 1)
CASE(void_entries, 1)
CASE(missing_parts, 1)
CASE(older_formats, 1)
CASE(restarts, 1)
CASE(scrubbing_after_a_restart, 1)
CASE(prepared_and_removed, 1)
CASE(reached_record, 1)
CASE(pieces_of_a_state, 1)
CASE(move_policy, 1)
CASE(reuse_of_an_older_format, 1)
CASE(carry_fills_its_batch, 1)

int
cases_log_limits(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_segment_numbers),
                                       cmocka_unit_test(test_most_groups),
                                       cmocka_unit_test(test_queue_limits),
                                       cmocka_unit_test(test_longest_path),
                                       cmocka_unit_test(test_frames_across_segments),
                                       cmocka_unit_test(test_marks),
                                       cmocka_unit_test(test_void_entries),
                                       cmocka_unit_test(test_missing_parts),
                                       cmocka_unit_test(test_older_formats),
                                       cmocka_unit_test(test_restarts),
                                       cmocka_unit_test(test_scrubbing_after_a_restart),
                                       cmocka_unit_test(test_prepared_and_removed),
                                       cmocka_unit_test(test_reached_record),
                                       cmocka_unit_test(test_pieces_of_a_state),
                                       cmocka_unit_test(test_move_policy),
                                       cmocka_unit_test(test_reuse_of_an_older_format),
                                       cmocka_unit_test(test_carry_fills_its_batch)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
