/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log works up to each of its limits and refuses what is beyond. A restart
 * finds what counts and nothing else, and the log does no more work on the disk than it must.
 */
#include "tests/scenario/fixture/log.h"

#include "base/hash/crc32c.h"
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
    return wal_submit(log_fixture.wal, write);
}

static void
write_now(struct wal_write write)
{
    EXPECT(wal_write_now(log_fixture.wal, write) == 0);
}

static uint64_t
file_bytes(const char *path)
{
    struct skein_stat stat;
    EXPECT(skein_file_stat(path, &stat) == 0);
    return stat.size_bytes;
}

static void
expect_corrupt(const char *text)
{
    struct wal_inspect found;
    EXPECT(log_try_open() == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, text);
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0 && !fixture_why[0]);
    EXPECT(found.verdict >= WAL_INSPECT_REPAIRABLE);
    EXPECT_HAS(found.why, text);
    wal_inspect_deinit(&found);
    EXPECT(found.segment_count == 0 && found.log.group_count == 0);
}

/* ---- limits ---- */

static void
write_header(uint32_t number)
{
    uint8_t raw[WAL_BLOCK_BYTES] = {0};
    log_write_block((struct wal_position){number, BLOCK_COUNT - 1}, raw);
    wal_header_encode(
        raw, &(struct wal_header){log_fixture.options.identity, number, 1, LOG_SEGMENT_BYTES});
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
    EXPECT(skein_file_mkdir(LOG_DIR, 0700) == 0);
    write_header(carry.at.segment = number);
    log_seal(&carry, raw);
}

REPLICA_SCENARIO(segment_numbers, 1)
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
        EXPECT(log_fixture.wal->active.number == last + 1);
        log_close_and_verify();
        test_remove(LOG_DIR);
    }
    begin_at(WAL_SEGMENT_NUMBER_MAX - 1);
    log_open();
    log_append(0, BLOCK_COUNT - 2);
    struct log_model lost = log_fixture.groups[0];
    EXPECT(log_append_after(log_fixture.wal, 0, &lost, lost.last, 1) == -EOVERFLOW);
    log_close();
    expect_corrupt("has used up its segment numbers");
}

/* With large segments, the carry of so many groups takes several batches. */
REPLICA_SCENARIO(most_groups, 1)
{
    struct wal_recovery recovery;
    for (uint64_t bytes = LOG_SEGMENT_BYTES; bytes <= 3 << 20; bytes *= 48) {
        const uint32_t count = (uint32_t)wal_groups_max(bytes);
        struct wal_write *writes = mem_alloc((count + 1) * sizeof *writes);
        log_begin(0);
        log_fixture.options.segment_bytes = bytes;
        log_fixture.options.queue_bytes_max = 2 * bytes;
        log_open();
        for (uint32_t group = 0; group <= count; group++)
            EXPECT(submit(&writes[group], group, true) == (group < count ? 0 : -SKEIN_ETOOBIG));
        write_now((struct wal_write){.group = count - 2, .forget = true});
        EXPECT(submit(&writes[count], count, true) == 0);
        for (uint32_t life = 0; life < 2; life++) {
            log_close();
            EXPECT(log_recover(&recovery) == 0 && recovery.group_count == count);
            wal_recovery_deinit(&recovery);
        }
        log_close();
        mem_free(writes);
        test_remove(LOG_DIR);
    }
}

REPLICA_SCENARIO(longest_path, 1)
{
    char dir[WAL_PATH_BYTES];
    struct wal_inspect found;
    for (size_t over = 0; over <= 1; over++) {
        snprintf(dir, sizeof dir, "/test/%0250d", 0);
        EXPECT(over || skein_file_mkdir(dir, 0700) == 0);
        snprintf(dir, sizeof dir, "/test/%0250d/%0*d", 0, (int)(WAL_PATH_BYTES - 32 - 257 + over),
                 0);
        log_begin(0);
        log_fixture.options.dir = dir;
        EXPECT(log_try_open() == (over ? -ENAMETOOLONG : 0));
        if (!over)
            log_close();
        EXPECT(wal_inspect(dir, &found, fixture_why) == (over ? -ENAMETOOLONG : 0));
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
    log_fixture.groups[1].hard_state.term = 1;
    write_now((struct wal_write){.group = 1, .snapshot = &(struct raft_snapshot){1, 1}});
    log_fixture.groups[1].terms[log_fixture.groups[1].start = log_fixture.groups[1].last = 1] = 1;
    EXPECT(wal_submit(log_fixture.wal, &write) == 0);
    log_append(1, 1);
    wal_hold(log_fixture.wal, 1, 1);
    EXPECT(wal_read(log_fixture.wal, 1, 2, &run) == 0 && run.entry_count == 1);
    log_expect_entries(&log_fixture.groups[1], &run, 1);
    wal_group_recovery_deinit(&run);
    EXPECT(wal_read(log_fixture.wal, 1, 3, &run) == -SKEIN_ENOTFOUND);
    log_close();
}

REPLICA_SCENARIO(frames_across_segments, 1)
{
    static const size_t lefts[] = {1, WAL_FRAME_HEAD_BYTES, WAL_FRAME_HEAD_BYTES + 1, 200};
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_recovery recovery;
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(lefts); i++) {
        const bool is_torn = i % 2;
        split_frame(lefts[i / 2]);
        /* The summary already promises the frame that is in progress. */
        struct wal_summary summary =
            log_unseal((struct wal_position){1, BLOCK_COUNT - 1}, raw).summary;
        EXPECT(summary.group == 1 && summary.last_index == 2 && !summary.alone);
        EXPECT(log_unseal((struct wal_position){2, 1}, raw).summary.alone);
        memset(raw, 0, sizeof raw);
        if (is_torn) {
            log_write_block((struct wal_position){2, 3}, raw);
            log_fixture.groups[1].last = 1;
            log_fixture.groups[1].hard_state = (struct raft_hard_state){0};
        }
        for (uint32_t life = 0; life < 2; life++) {
            EXPECT(log_recover(&recovery) == 0);
            if (life == 0)
                EXPECT(recovery.torn_bytes == is_torn * (2 * sizeof raw + lefts[i / 2]));
            log_expect_group(&log_fixture.groups[1], &recovery, 1);
            wal_recovery_deinit(&recovery);
            log_fixture.groups[1].hard_state.term += is_torn;
            log_append(1, 1);
            log_close();
        }
        test_remove(LOG_DIR);
    }
}

static struct wal_summary
last_summary(void)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    const struct wal_position end = log_fixture.wal->end;
    return log_unseal((struct wal_position){end.segment, end.block - 1}, raw).summary;
}

/* Each bound in a summary holds for hard states, snapshots and starts alike. */
REPLICA_SCENARIO(summaries, 1)
{
    log_start(100);
    log_append(1, 2);
    EXPECT(last_summary().alone);
    write_now((struct wal_write){.hard_state = &(struct raft_hard_state){.term = 5}});
    EXPECT(!last_summary().alone && last_summary().term_max == 5);
    write_now((struct wal_write){.snapshot = &(struct raft_snapshot){9, 6}});
    EXPECT(last_summary().term_max == 6 && last_summary().state.start_term == 6);
    wal_compact(log_fixture.wal, 1, 20, 7);
    sleep_ms(2);
    EXPECT(last_summary().group == 1 && last_summary().last_index == 20);
    EXPECT(last_summary().index_max == 20 && last_summary().term_max == 7);
    write_now((struct wal_write){.group = 1, .forget = true});
    EXPECT(last_summary().last_index == 0 && last_summary().state.hard_state.term == 0);
    log_close();
}

/* Entries before a snapshot, a start or the end of a group neither return nor keep a segment. */
REPLICA_SCENARIO(void_entries, 1)
{
    struct log_model *model = &log_fixture.groups[1];
    struct wal_recovery recovery;
    for (uint32_t way = 0; way < 4; way++) {
        log_start(100);
        log_append(0, 1);
        log_append(1, 20);
        if (way == 0) {
            write_now((struct wal_write){.group = 1, .forget = true});
            *model = (struct log_model){0};
            write_now((struct wal_write){.group = 1, .hard_state = NULL});
            EXPECT(last_summary().last_index == 0);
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
        EXPECT(log_fixture.wal->segments.items[0].pin_count == 1);
        log_close();
        EXPECT(log_recover(&recovery) == 0);
        EXPECT(recovery.groups[1].entry_count == (way == 2 ? 7 : 0));
        EXPECT(wal_group_summary(log_fixture.wal->groups.items[1]).last_index == model->last);
        log_expect_all(&recovery);
        wal_recovery_deinit(&recovery);
        log_compact(0, 1);
        sleep_ms(10);
        EXPECT(!test_exists(log_path(1)));
        log_close_and_verify();
        test_remove(LOG_DIR);
    }
}

REPLICA_SCENARIO(missing_parts, 1)
{
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    uint8_t noise[WAL_BLOCK_BYTES];
    log_start(100);
    log_append(0, 35);
    log_close();
    log_fixture.options.identity.node++;
    EXPECT(log_try_open() == -SKEIN_EIDENTITY);
    EXPECT_HAS(fixture_why, "00000001.wal belongs to another cluster or node");
    log_fixture.options.identity.node--;
    test_remove(log_path(2));
    expect_corrupt(LOG_DIR "/00000002.wal is missing");
    test_remove(log_path(1));
    expect_corrupt("3.wal is damaged at byte 0: entries between the log's start and this segment");
    log_write_block((struct wal_position){3, 1}, zeros);
    test_remove(LOG_DIR "/newest");
    expect_corrupt("3.wal is damaged at byte 4096: the oldest segment lacks its opening state");
    memset(noise, 0x5a, sizeof noise);
    log_write_block((struct wal_position){3, 1}, noise);
    expect_corrupt("3.wal is damaged at byte 4096: the oldest segment lacks its opening state");
}

/* ---- work on the disk ---- */

/* A start reuses the prepared segment, drops any behind it, and frees the rest of the last one. */
REPLICA_SCENARIO(restarts, 1)
{
    log_start(100);
    log_append(0, 3);
    sleep_ms(10);
    log_close();
    write_header(3);
    write_header(4);
    log_open();
    EXPECT(log_stats().fill_bytes == 0 && !test_exists(log_path(4)));
    EXPECT(file_bytes(log_path(1)) == 5 * WAL_BLOCK_BYTES);
    sleep_ms(10);
    EXPECT_DURABLE(LOG_DIR "/00000004");
    /* It also reuses the segments that the last process has removed. */
    log_compact(0, 3);
    sleep_ms(10);
    log_append(0, 30);
    log_compact(0, 33);
    sleep_ms(10);
    log_close();
    log_open();
    sleep_ms(10);
    EXPECT(log_stats().recycled_count == 1);
    log_close_and_verify();
}

/* Segments of an earlier process are scrubbed too, and a stop does not wait for the scrubber. */
REPLICA_SCENARIO(scrubbing_after_a_restart, 1)
{
    log_begin(100);
    log_fixture.options.segment_bytes = 2 * LOG_SEGMENT_BYTES;
    log_open();
    log_append(0, 50);
    log_close();
    log_fixture.options.scrub_period_ns = SECOND_NS;
    log_open();
    test_flip(log_path(1), 31 * WAL_BLOCK_BYTES + 100);
    test_flip(log_path(2), 21 * WAL_BLOCK_BYTES + 100);
    sleep_ms(1100);
    EXPECT(log_stats().scrub_findings == 2 && log_fixture.rot_counts[0] >= 2);
    uint64_t begun_ms = clock_ms();
    log_close();
    EXPECT_IN(clock_ms() - begun_ms, 0, 2);
}

static uint64_t truncate_count;

static int
count_truncates(void *owner, const struct backend_op *op)
{
    truncate_count += op->kind == BACKEND_TRUNCATE;
    return 0;
}

/* Two removed segments are kept. The others are freed a mebibyte at a time. */
REPLICA_SCENARIO(prepared_and_removed, 1)
{
    static const uint8_t zeros[WAL_BLOCK_BYTES];
    uint8_t raw[WAL_BLOCK_BYTES];
    log_begin(1 << 20);
    log_fixture.options.segment_bytes = 3 << 20;
    log_open();
    log_append(0, 9);
    sleep_ms(1000);
    for (uint32_t block = 1; block <= 130; block++) {
        log_read_block((struct wal_position){5, block}, raw);
        EXPECT(memcmp(raw, zeros, sizeof raw) == 0);
    }
    sim_disk_faults(fixture_host()->disk)->intercept = count_truncates;
    log_compact(0, 9);
    sleep_ms(1000);
    EXPECT(truncate_count == 2 && fixture_file_count(LOG_DIR, ".free") == 2);
    EXPECT(log_stats().segment_count == 1 && logged_count(" warn ") == 0);
    /* A kept file whose header is damaged is filled anew. */
    test_flip(LOG_DIR "/00000001.wal.free", 100);
    test_flip(LOG_DIR "/00000002.wal.free", 100);
    log_append(0, 6);
    EXPECT(logged_count("is damaged, so it is zeroed") > 0);
    log_close_and_verify();
}

/* A shared log records its end at once, then at most ten times a second, and not while idle. */
REPLICA_SCENARIO(reached_record, 1)
{
    const struct sim_disk_stats *disk = sim_disk_stats(fixture_host()->disk);
    struct wal_position reached;
    log_begin(100);
    log_fixture.options.dir = "/test/log.0";
    log_fixture.options.segment_bytes = 4 * LOG_SEGMENT_BYTES;
    EXPECT(skein_file_store("/test/reached.0", "", 0, 0600) == 0); /* as after a crash */
    log_open();
    sleep_ms(200);
    uint64_t write_count = disk->writes;
    for (uint32_t i = 0; i < 25; i++, sleep_ms(10))
        log_append(0, 1);
    sleep_ms(1000);
    EXPECT_IN(disk->writes - write_count, 25 + 3, 25 + 5);
    log_append(0, 1);
    sleep_ms(2);
    EXPECT(wal_reached_read("/test/log.0", &reached, fixture_why) == 0 && reached.block == 28);
    uint64_t begun_ms = clock_ms();
    log_close();
    EXPECT_IN(clock_ms() - begun_ms, 0, 2);
}

/* ---- when entries are moved out of the oldest segment ---- */

REPLICA_SCENARIO(bulk_load_is_written_once, 1)
{
    const uint64_t segment_bytes = 2 << 20;
    log_begin(600 << 10);
    log_fixture.options.segment_bytes = segment_bytes;
    log_open();
    log_append(0, 16);
    EXPECT_IN(log_stats().fill_bytes, 2 * segment_bytes, 3 * segment_bytes - 1);
    log_close_and_verify();
}

REPLICA_SCENARIO(carry_fills_its_batch, 1)
{
    log_start(100);
    log_fixture.wal->batch.buffer_blocks = 1;
    log_append(0, 2 * BLOCK_COUNT);
    log_close_and_verify();
}
