/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: each kind of damage in each block of a log gets the right verdict and place, and repair
 * keeps exactly what lies before it (docs/design/storage.md). Frames and carries whose checksums
 * are right and whose content is not are refused with their reason.
 */
#include "tests/scenario/fixture/log.h"

#include "base/hash/crc32c.h"
#include "disk/wal/wal_carry.h"
#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_inspect.h"

#define ENTRY_COUNT 10
#define BLOCK_COUNT (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES)

enum harm { FLIP, BLANK_SECTOR, BLANK_BLOCK, MISPLACE, CUT, HARM_COUNT };

static const uint8_t zeros[2 * WAL_BLOCK_BYTES];
static struct wal_damage promise;

static int
on_damage(void *owner, const struct wal_damage *damage)
{
    promise = *damage;
    return 0;
}

/* It appends @count entries of two blocks each. **Returns** how many it had found, or an error. */
static int
use_log(uint32_t count)
{
    struct wal_recovery recovery;
    log_begin(0);
    log_fixture.options.on_damage = on_damage;
    int rc = log_recover(&recovery);
    if (rc < 0)
        return rc;
    size_t found = recovery.group_count ? recovery.groups[0].entry_count : 0;
    for (uint64_t index = found + 1; index <= found + count; index++) {
        const struct raft_hard_state hard_state = {5, 3, index - 1};
        const struct raft_entry entry = {
            .term = 4, .index = index, .data = bytes_borrow(zeros, 6000)};
        EXPECT(wal_write_now(log_fixture.wal, (struct wal_write){.hard_state = &hard_state,
                                                                 .entries = &entry,
                                                                 .entry_count = 1}) == 0);
    }
    sleep_ms(5);
    wal_recovery_deinit(&recovery);
    log_close();
    return (int)found;
}

/* A copy is kept, from which the log is put back after each damage. */
static void
make_good_log(uint32_t count)
{
    EXPECT(use_log(count) == 0);
    test_copy(LOG_DIR, "/test/good");
}

static void
do_harm(enum harm harm, struct wal_position at)
{
    uint8_t other[WAL_BLOCK_BYTES];
    uint64_t offset = (uint64_t)at.block * WAL_BLOCK_BYTES;
    uint64_t sector = offset + skein_random() % WAL_SECTORS * WAL_SECTOR_BYTES;
    const char *path = log_path(at.segment);
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0), rc = 0;
    if (harm == FLIP)
        test_flip(path, sector + 100);
    else if (harm == BLANK_SECTOR)
        rc = skein_file_pwrite(handle, zeros, WAL_SECTOR_BYTES, sector, 0);
    else if (harm == BLANK_BLOCK)
        rc = skein_file_pwrite(handle, zeros, WAL_BLOCK_BYTES, offset, 0);
    else if (harm == CUT)
        rc = skein_file_truncate(handle, offset);
    else if (skein_file_pread(handle, other, sizeof other, offset - sizeof other) > 0)
        rc = skein_file_pwrite(handle, other, sizeof other, offset, 0);
    EXPECT(handle >= 0 && rc == 0);
    skein_close(handle);
}

/* The first segment has a carry and seven entries. The second's carry shares a batch with the
 * eighth, and the tenth ends with block 7. */
static void
judge(enum harm harm, struct wal_position at)
{
    uint32_t first = at.block < (at.segment == 1 ? 2 : 4) ? 1 : at.block / 2 * 2;
    uint32_t before = (at.segment - 1) * 7 + (first > 1 ? first / 2 - 1 : 0);
    bool is_blank = harm == BLANK_SECTOR || harm == BLANK_BLOCK;
    bool is_torn = is_blank && before == ENTRY_COUNT - 1;
    bool is_last = at.segment == 2 && at.block == 7;
    struct wal_inspect found;
    struct skein_stat stat;
    char place[64];
    test_copy("/test/good", LOG_DIR);
    do_harm(harm, at);
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
    EXPECT_IN(found.log.group_count ? found.log.groups[0].entry_count : 0, before, before);
    snprintf(place, sizeof place, "%u.wal is damaged at byte %u: ", at.segment,
             (is_blank ? first : at.block) * WAL_BLOCK_BYTES);
    if (is_torn) {
        EXPECT(found.verdict == WAL_INSPECT_TORN);
        EXPECT_IN(found.log.torn_bytes / WAL_BLOCK_BYTES, 2 - (harm == BLANK_BLOCK),
                  2 - (harm == BLANK_BLOCK));
    } else {
        EXPECT_HAS(found.why, place);
        EXPECT_HAS(found.why, is_blank      ? "a batch is missing"
                              : harm == CUT ? "the file is truncated"
                                            : "checksum");
        /* Without its last block, nothing tells what the log has promised. */
        EXPECT(found.verdict == (is_last ? WAL_INSPECT_DAMAGED : WAL_INSPECT_REPAIRABLE));
        EXPECT(is_last || found.summary.last_index == ENTRY_COUNT);
        EXPECT(found.segments[at.segment - 1].bad_blocks == (harm == FLIP || harm == MISPLACE));
    }
    wal_inspect_deinit(&found);

    promise = (struct wal_damage){0};
    forget_log();
    if (is_last && !is_torn) {
        EXPECT(use_log(0) == -SKEIN_ECORRUPT && promise.last_index == 0);
        EXPECT_HAS(fixture_why, place);
        return;
    }
    EXPECT(use_log(1) == (int)before);
    EXPECT(logged_count("dropped a torn final write") == is_torn);
    /* The damaged segment keeps its tail as evidence, unless all of it is quarantined. */
    if (harm != CUT && first > 1 && before > 0)
        EXPECT(skein_file_stat(log_path(at.segment), &stat) == 0 &&
               stat.size_bytes == (is_torn ? first : BLOCK_COUNT) * (uint64_t)WAL_BLOCK_BYTES);
    EXPECT((fixture_file_count(LOG_DIR, ".damaged") > 0) == !is_torn);
    EXPECT(is_torn ? promise.last_index == 0
                   : promise.last_index == ENTRY_COUNT && promise.last_term == 4 &&
                         promise.hard_state.term == 5 && promise.hard_state.vote == 3);
    promise = (struct wal_damage){0};
    EXPECT(use_log(0) == (int)before + 1 && promise.last_index == 0);
    EXPECT(wal_forget_damaged(LOG_DIR) == 0 && fixture_file_count(LOG_DIR, ".damaged") == 0);
}

REPLICA_SCENARIO(every_block, 1)
{
    make_good_log(ENTRY_COUNT);
    for (uint32_t segment = 1; segment <= 2; segment++)
        for (uint32_t block = 1; block < (segment == 1 ? BLOCK_COUNT : 8); block++)
            for (int harm = 0; harm < HARM_COUNT - (segment == 2); harm++)
                judge((enum harm)harm, (struct wal_position){segment, block});
}

/* ---- well-sealed nonsense ---- */

struct forgery {
    uint32_t at, bytes;
    uint64_t value;
    const char *reason;
};

#define FIRST_AT WAL_FRAME_HEAD_BYTES
#define SECOND_AT (FIRST_AT + WAL_ENTRY_HEAD_BYTES + 8)
#define FRAME_BYTES (SECOND_AT + WAL_ENTRY_HEAD_BYTES)
#define CARRY_BYTES (WAL_CARRY_HEAD_BYTES + WAL_CARRY_ROW_BYTES)

/* A segment with a frame of two entries, in pieces of any size, and the next one's carry. The
 * forgery's offset runs through the frame and then the carry. */
static void
read_forged(const struct forgery *forgery)
{
    const struct raft_entry entries[] = {{.term = 2, .index = 1, .data = bytes_borrow(zeros, 8)},
                                         {.term = 2, .index = 2}};
    const struct wal_write write = {.group = 3, .entries = entries, .entry_count = 2};
    struct wal_groups groups = {0}, written = {0};
    struct wal_segments segments = {0};
    struct wal_frames frames;
    uint8_t raw[FRAME_BYTES + CARRY_BYTES] = {0};
    wal_frame_head(raw, &write);
    wal_entry_head(raw + FIRST_AT, &entries[0]);
    wal_entry_head(raw + SECOND_AT, &entries[1]);
    *wal_groups_get(&written, 3) = (struct wal_group){3, true, .last_index = 2, .last_term = 2};
    wal_carry_encode(raw + FRAME_BYTES, &(struct wal_carry){0}, &written);
    wire_store(raw + forgery->at, forgery->value, forgery->bytes);

    wal_frames_init(&frames, &groups, &segments);
    wal_frames_segment(&frames, 1);
    int rc = wal_frames_carry(&frames, zeros, WAL_CARRY_HEAD_BYTES);
    for (size_t at = 0, count; rc == 0 && at < FRAME_BYTES; at += count) {
        count = 1 + skein_random() % 20;
        count = count < FRAME_BYTES - at ? count : FRAME_BYTES - at;
        rc = wal_frames_push(&frames, 1, raw + at, count);
    }
    wal_frames_segment(&frames, 2);
    if (rc == 0)
        rc = wal_frames_carry(&frames, raw + FRAME_BYTES, WAL_CARRY_HEAD_BYTES);
    if (rc == 0)
        rc = wal_frames_carry(&frames, raw + FRAME_BYTES + WAL_CARRY_HEAD_BYTES,
                              WAL_CARRY_ROW_BYTES);
    if (rc == 0)
        rc = wal_frames_push(&frames, 2, zeros, 0);
    EXPECT_HAS(rc == -SKEIN_ECORRUPT ? frames.error : "intact", forgery->reason);
    wal_frames_deinit(&frames);
    wal_groups_deinit(&groups);
    wal_groups_deinit(&written);
    wal_segments_deinit(&segments);
}

REPLICA_SCENARIO(forged_frames, 1)
{
    enum { ROW_AT = FRAME_BYTES + WAL_CARRY_HEAD_BYTES };
    static const struct forgery forgeries[] = {
        {0, 4, WAL_FRAME_MAGIC, "intact"},
        {0, 4, 1, "header is missing or malformed"},
        {4, 2, 2 * WAL_FRAME_MOVED, "header is missing or malformed"},
        {4, 2, WAL_FRAME_FORGET, "deletes its Raft group, but also has entries"},
        {4, 2, WAL_FRAME_MOVED, "that its Raft group does not have"},
        {8, 8, WAL_FRAME_HEAD_BYTES - 1, "shorter than its entries"},
        {8, 8, FRAME_BYTES + 1, "longer than its entries"},
        {16, 8, 3, "shorter than its entries"},
        {FIRST_AT, 8, 0, "an entry has an invalid index or type"},
        {FIRST_AT, 8, UINT64_MAX, "an entry has an invalid index or type"},
        {FIRST_AT + 20, 4, RAFT_ENTRY_TYPE_END, "an entry has an invalid index or type"},
        {FIRST_AT + 20, 4, RAFT_ENTRY_TYPE_END - 1, "intact"},
        {SECOND_AT, 8, 3, "are not consecutive"},
        {SECOND_AT + 16, 4, 1, "longer than its frame"},
        {FRAME_BYTES, 8, 1, "does not continue the previous segment"},
        {FRAME_BYTES + 8, 4, 0, "lists different Raft groups"},
        {FRAME_BYTES + 8, 4, WAL_GROUPS_MAX, "before the segment's opening state is complete"},
        {FRAME_BYTES + 8, 4, WAL_GROUPS_MAX + 1, "the segment's opening state is malformed"},
        {FRAME_BYTES + 12, 4, 2, "the segment's opening state is malformed"},
        {FRAME_BYTES + 72, 4, WAL_GROUPS_MAX, "the segment's opening state is malformed"},
        {ROW_AT + 8, 8, 1, "contradicts earlier segments"},
        {ROW_AT + 40, 8, 1, "contradicts earlier segments"},
        {ROW_AT + 48, 8, 1, "contradicts earlier segments"},
        {ROW_AT + 56, 4, 2, "contradicts earlier segments"}};
    for (size_t i = 0; i < BASE_COUNT_OF(forgeries); i++)
        read_forged(&forgeries[i]);
}

/* The oldest segment's carry is compared with nothing, so its own order must be checked. */
REPLICA_SCENARIO(forged_first_carry, 1)
{
    static const uint32_t seconds[] = {2, 3, 4, WAL_GROUPS_MAX - 1, WAL_GROUPS_MAX};
    uint8_t raw[CARRY_BYTES + WAL_CARRY_ROW_BYTES] = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(seconds); i++) {
        struct wal_group first = {3, true}, second = {seconds[i], true};
        struct wal_scan scan;
        wal_carry_encode(raw, &(struct wal_carry){0},
                         &(struct wal_groups){(struct wal_group *[]){&first, &second}, 2});
        wal_scan_init(&scan, &(struct wal_identity){0});
        EXPECT(wal_frames_carry(&scan.frames, raw, sizeof raw) ==
               (i == 2 || i == 3 ? 0 : -SKEIN_ECORRUPT));
        wal_scan_deinit(&scan);
    }
}

/* The sectors that a crash has left decide between a torn end and damage. */
REPLICA_SCENARIO(torn_and_damaged, 1)
{
    /* A letter for each block from 6 on, where the last batch has two: f flipped, b blank. */
    static const struct {
        const char *blocks;
        bool is_torn;
    } ends[] = {{"bf", true}, {"fb", true}, {".b.f", true}, {".fb", false}, {"...f", true}};
    struct wal_inspect found;
    make_good_log(3);
    for (size_t i = 0; i < BASE_COUNT_OF(ends); i++) {
        for (uint32_t at = 0; ends[i].blocks[at]; at++)
            if (ends[i].blocks[at] == 'f')
                test_flip(log_path(1), (6 + at) * WAL_BLOCK_BYTES + 1000);
            else if (ends[i].blocks[at] == 'b')
                do_harm(BLANK_BLOCK, (struct wal_position){1, 6 + at});
        EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
        EXPECT((found.verdict <= WAL_INSPECT_TORN) == ends[i].is_torn);
        wal_inspect_deinit(&found);
        test_copy("/test/good", LOG_DIR);
    }
    /* The verdict on the last batch does not depend on a spare segment after it. */
    test_remove(log_path(2));
    test_flip(log_path(1), 7 * WAL_BLOCK_BYTES + 1000);
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
    EXPECT_HAS(found.why, "1.wal is damaged at byte 28672");
    wal_inspect_deinit(&found);
    test_copy("/test/good", LOG_DIR);
    /* A segment whose torn end has a damaged block is never reused. */
    do_harm(BLANK_BLOCK, (struct wal_position){1, 6});
    test_flip(log_path(1), 7 * WAL_BLOCK_BYTES + 1000);
    EXPECT(log_recover(&found.log) == 0 && log_fixture.wal->segments.items[0].unclean);
    wal_recovery_deinit(&found.log);
    log_close();
    test_copy("/test/good", LOG_DIR);
    /* Damage behind the end does no harm, but the file is not reused. */
    test_flip(log_path(1), 9 * WAL_BLOCK_BYTES + 1000);
    EXPECT(log_recover(&found.log) == 0);
    wal_recovery_deinit(&found.log);
    wal_compact(log_fixture.wal, 0, 3, 4);
    sleep_ms(10);
    EXPECT(!test_exists(log_path(1)) && fixture_file_count(LOG_DIR, ".free") == 0);
    EXPECT(log_stats().recycled_count == 0);
    log_close();
}

/* Blocks that are intact and contradict each other are no damage that peers may repair. */
REPLICA_SCENARIO(forged_block, 1)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    EXPECT(use_log(3) == 0);
    const struct wal_block block = log_unseal((struct wal_position){1, 4}, raw);
    raw[WAL_BLOCK_HEAD_BYTES] ^= 1;
    log_seal(&block, raw);
    EXPECT(use_log(0) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why,
               "1.wal is damaged at byte 16384: a frame's header is missing or malformed");
}

/* Nothing is promised or quarantined. The good log is then put back. */
static void
expect_refused(int code, const char *text)
{
    promise = (struct wal_damage){0};
    EXPECT(use_log(0) == code);
    EXPECT_HAS(fixture_why, text);
    EXPECT(promise.last_index == 0 && fixture_file_count(LOG_DIR, ".damaged") == 0);
    test_copy("/test/good", LOG_DIR);
}

REPLICA_SCENARIO(forged_batches, 1)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    struct wal_inspect found;
    make_good_log(3);
    struct wal_block block = log_unseal((struct wal_position){1, 5}, raw);
    block.kind = WAL_BLOCK_CARRY;
    log_seal(&block, raw);
    expect_refused(-SKEIN_ECORRUPT,
                   "at byte 16384: a batch has the segment's opening state after its frames");
    /* No crash leaves an old batch at the end, even if the rest of it is blank. */
    block = log_unseal((struct wal_position){1, 6}, raw);
    block.batch--;
    log_seal(&block, raw);
    do_harm(BLANK_BLOCK, (struct wal_position){1, 7});
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0 && found.verdict != WAL_INSPECT_TORN);
    EXPECT_HAS(found.why, "at byte 24576: a batch is out of sequence");
    wal_inspect_deinit(&found);
}

/* What remains of a log whose end is gone cannot tell what was promised. */
REPLICA_SCENARIO(damaged_and_cut, 1)
{
    make_good_log(ENTRY_COUNT);
    do_harm(FLIP, (struct wal_position){1, 4});
    test_remove(LOG_DIR "/00000002.wal");
    test_remove(LOG_DIR "/00000003.wal");
    expect_refused(-SKEIN_ECORRUPT, "its last segments are missing");
}

/* It sets a field in the header of the second segment, and keeps the checksum right. */
static void
forge_header(uint32_t at, uint32_t value)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    log_read_block((struct wal_position){2, 0}, raw);
    wire_store(raw + at, value, 4);
    wire_store(raw, crc32c(0, raw + 4, sizeof raw - 4), 4);
    log_write_block((struct wal_position){2, 0}, raw);
}

static void
expect_reason(const char *text)
{
    struct wal_inspect found;
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
    EXPECT_HAS(found.why, text);
    wal_inspect_deinit(&found);
    test_copy("/test/good", LOG_DIR);
}

REPLICA_SCENARIO(forged_headers, 1)
{
    struct wal_inspect found;
    make_good_log(ENTRY_COUNT);
    forge_header(12, WAL_FORMAT_VERSION + 1);
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == -SKEIN_EFORMAT);
    EXPECT_HAS(fixture_why, "00000002.wal has format version");
    expect_refused(-SKEIN_EFORMAT, "use the program that wrote it");
    forge_header(32, 2);
    expect_refused(-SKEIN_EIDENTITY, "00000002.wal");
    forge_header(40, 1);
    expect_reason("2.wal is damaged at byte 0: the header has the number of another segment");
    do_harm(CUT, (struct wal_position){2, BLOCK_COUNT + 1});
    expect_reason("2.wal is damaged at byte 0: the file's length does not match its header");
    do_harm(CUT, (struct wal_position){2, 0});
    expect_reason("2.wal is damaged at byte 0: the segment's header is damaged");

    for (uint32_t number = 1; number <= 3; number++)
        test_flip(log_path(number), 100);
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "no segment can be read");
    test_copy("/test/good", LOG_DIR);

    test_copy(LOG_DIR "/00000001.wal", LOG_DIR "/00000004.wal.tmp");
    fixture_break(BACKEND_UNLINK, ".wal.tmp", -EIO);
    EXPECT(use_log(0) == -EIO);
    EXPECT_HAS(fixture_why, "cannot remove the leftover file " LOG_DIR "/00000004.wal.tmp");
    fixture_break(BACKEND_UNLINK, "", 0);
    EXPECT(use_log(0) == ENTRY_COUNT && fixture_file_count(LOG_DIR, ".tmp") == 0);
}

static uint64_t
generation_of(uint32_t number)
{
    struct wal_inspect found;
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0 && found.segment_count >= number);
    uint64_t generation = found.segments[number - 1].generation;
    wal_inspect_deinit(&found);
    return generation;
}

/* Without a header its blocks still tell what was promised, and which generation is used up. */
REPLICA_SCENARIO(lost_header, 1)
{
    EXPECT(use_log(ENTRY_COUNT) == 0);
    uint64_t generation = generation_of(2);
    test_remove(LOG_DIR "/00000003.wal");
    test_flip(LOG_DIR "/00000002.wal", 100);
    promise = (struct wal_damage){0};
    EXPECT(use_log(1) == 7 && promise.last_index == ENTRY_COUNT);
    EXPECT(generation_of(2) > generation);
}

/* In a reused file without a header, the blocks of an earlier segment are no damage. */
REPLICA_SCENARIO(reused_without_header, 1)
{
    const struct wal_header lost = {0};
    const struct wal_block block = {
        .kind = WAL_BLOCK_DATA, .generation = 5, .at = {3, 2}, .batch = 9, .count = 1};
    uint8_t raw[WAL_BLOCK_BYTES];
    wal_block_seal(raw, &block);
    for (uint32_t segment = 2; segment <= 4; segment++) {
        struct wal_survey survey = {0};
        wal_survey_block(&survey, raw, (struct wal_position){segment, 2}, &lost);
        EXPECT(survey.good_blocks == (segment == 3) && survey.bad_blocks == (segment == 2));
    }
    /* A damaged generation must not make the other sectors look unwritten. */
    struct wal_survey survey = {0};
    raw[9] ^= 1;
    wal_survey_block(&survey, raw, block.at, &lost);
    EXPECT(survey.bad_blocks == 1 && !survey.ended);
}

/* Entries before a gap are dropped if the start covers the gap. */
REPLICA_SCENARIO(covered_gap, 1)
{
    struct raft_entry entries[] = {{1, 1}, {1, 2}, {1, 5}, {1, 6}};
    struct wal_group group = {.state.start_index = 3, .entries = entries, .entry_count = 4};
    EXPECT(!wal_frames_contiguous(&group));
    group.state.start_index = 4;
    EXPECT(wal_frames_contiguous(&group) && group.entry_count == 2 && entries->index == 5);
}

/* What was promised is certain if a blank block follows the last intact one. */
REPLICA_SCENARIO(surveys, 1)
{
    /* A letter for each block: g good, b blank, x damaged. */
    static const char *const logs[] = {"+gb", "+gbx", "+xg", "-gx", "-gxb", "-b"};
    uint8_t raw[WAL_BLOCK_BYTES];
    for (size_t i = 0; i < BASE_COUNT_OF(logs); i++) {
        struct wal_survey survey = {0};
        for (uint32_t at = 1; logs[i][at]; at++) {
            const char kind = logs[i][at];
            const struct wal_block block = {WAL_BLOCK_DATA, 0,           5,
                                            {1, at + 1},    .batch = at, .count = 1};
            memset(raw, kind == 'x', sizeof raw);
            if (kind == 'g')
                wal_block_seal(raw, &block);
            wal_survey_block(&survey, raw, block.at, &(struct wal_header){.generation = 5});
        }
        EXPECT(wal_survey_certain(&survey) == (logs[i][0] == '+'));
        EXPECT(survey.generation_max == 5);
    }
}

/* No earlier content of a buffer reaches the disk. */
REPLICA_SCENARIO(unused_bytes, 1)
{
    static struct {
        uint8_t header[WAL_BLOCK_BYTES], block[WAL_BLOCK_BYTES];
        uint8_t carry[WAL_CARRY_HEAD_BYTES], frame[WAL_FRAME_HEAD_BYTES];
    } raw[2];
    for (int i = 0; i < 2; i++) {
        memset(&raw[i], i, sizeof raw[i]);
        wal_header_encode(raw[i].header, &(struct wal_header){0});
        wal_block_seal(raw[i].block, &(struct wal_block){.count = 1});
        wal_carry_encode(raw[i].carry, &(struct wal_carry){0}, &(struct wal_groups){0});
        wal_frame_head(raw[i].frame, &(struct wal_write){0});
    }
    EXPECT(memcmp(raw, raw + 1, sizeof *raw) == 0);
}

/* Without a valid tag, no sector of the block tells whose it is. */
static void
write_noise(struct wal_position at)
{
    uint8_t noise[WAL_BLOCK_BYTES];
    memset(noise, 0x5a, sizeof noise);
    log_write_block(at, noise);
}

static void
expect_verdict(bool is_torn, const char *text)
{
    struct wal_inspect found;
    EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
    EXPECT((found.verdict <= WAL_INSPECT_TORN) == is_torn);
    EXPECT_HAS(found.why, text);
    wal_inspect_deinit(&found);
    test_copy("/test/good", LOG_DIR);
}

/* A blank block excuses damage only if it is known to belong to the last batch. */
REPLICA_SCENARIO(extent_of_the_last_batch, 1)
{
    log_start(10000); /* three blocks each, from block 2 on */
    log_append(0, 2);
    log_close();
    test_copy(LOG_DIR, "/test/good");
    write_noise((struct wal_position){1, 6});
    do_harm(BLANK_BLOCK, (struct wal_position){1, 7});
    expect_verdict(true, "");
    write_noise((struct wal_position){1, 8});
    expect_verdict(false, "1.wal is damaged at byte 32768");
    /* A block of this generation without its head may be of a later batch. */
    do_harm(BLANK_BLOCK, (struct wal_position){1, 5});
    test_flip(log_path(1), 6 * WAL_BLOCK_BYTES + 100);
    expect_verdict(false, "1.wal is damaged at byte 24576");
}

/* A start need not succeed in cutting off a torn or damaged tail. That tail then has no part in
 * the verdict on the next segment, which has its carry and four entries in the blocks 1 to 9. */
REPLICA_SCENARIO(earlier_tails, 1)
{
    struct wal_inspect found;
    fixture_break(BACKEND_TRUNCATE, ".wal", -EIO);
    for (uint32_t is_repaired = 0; is_repaired <= 1; is_repaired++) {
        EXPECT(use_log(2 + is_repaired) == 0);
        do_harm(BLANK_BLOCK, (struct wal_position){1, 4 + !is_repaired});
        if (is_repaired)
            test_flip(log_path(1), 5 * WAL_BLOCK_BYTES + 100);
        EXPECT(use_log(4) == 1);
        test_copy(LOG_DIR, "/test/good");
        EXPECT(wal_inspect(LOG_DIR, &found, fixture_why) == 0);
        EXPECT(found.verdict == WAL_INSPECT_INTACT && found.log.torn_bytes == 0);
        wal_inspect_deinit(&found);
        test_flip(log_path(2), 9 * WAL_BLOCK_BYTES + 1000);
        expect_verdict(false, "2.wal is damaged at byte 36864");
        do_harm(BLANK_BLOCK, (struct wal_position){2, 4});
        expect_verdict(false, "2.wal is damaged at byte 16384: a batch is missing");
        do_harm(BLANK_BLOCK, (struct wal_position){2, 8});
        test_flip(log_path(2), 9 * WAL_BLOCK_BYTES + 1000);
        expect_verdict(true, "");
        test_remove(LOG_DIR);
    }
}

/* The frame that continues behind a lost header is dropped. */
REPLICA_SCENARIO(lost_header_in_a_frame, 1)
{
    log_start(10000);
    log_append(0, 6);
    log_close();
    test_copy(LOG_DIR, "/test/good");
    test_flip(log_path(2), 100);
    expect_verdict(false, "2.wal is damaged at byte 0");
    test_flip(log_path(2), 100);
    EXPECT(use_log(0) == 4 && promise.last_index == 6);
}

/* A torn block promises nothing, and one of an older generation is blank without a complaint. */
REPLICA_SCENARIO(partial_verdicts, 1)
{
    struct wal_block block = {WAL_BLOCK_DATA,         0, 5, {1, 2}, .batch = 2, .count = 1,
                              .summary.last_index = 7};
    uint8_t raw[WAL_BLOCK_BYTES];
    wal_block_seal(raw, &block);
    memset(raw + WAL_SECTOR_BYTES, 0, WAL_SECTOR_BYTES);
    struct wal_judged judged = wal_block_judge(raw, block.at, 5);
    EXPECT(judged.verdict == WAL_VERDICT_TORN && judged.head);
    EXPECT(judged.block.summary.last_index == 0);
    wal_block_seal(raw, &block);
    judged = wal_block_judge(raw, block.at, 6);
    EXPECT(judged.verdict == WAL_VERDICT_BLANK && !judged.reason);
}

static void
ignore_outcome(struct wal_write *write, int status)
{
}

/* If the second batch of the oldest carry is damaged, the first does not count either. */
REPLICA_SCENARIO(damage_in_a_long_carry, 1)
{
    static struct wal_write writes[100];
    log_start(100);
    log_fixture.wal->batch.buffer_blocks = 1;
    for (uint32_t forgets = 0; forgets <= 1; forgets++) {
        for (uint32_t i = 0; i < BASE_COUNT_OF(writes); i++) {
            writes[i] = (struct wal_write){
                .group = 1 + i, .sync = true, .forget = forgets, .on_durable = ignore_outcome};
            EXPECT(wal_submit(log_fixture.wal, &writes[i]) == 0);
        }
        sleep_ms(20);
        log_fixture.wal->active.rotate_due = !forgets;
        EXPECT(wal_write_now(log_fixture.wal, (struct wal_write){0}) == 0);
    }
    log_append(0, 1);
    log_close();
    EXPECT(!test_exists(log_path(1)));
    test_flip(log_path(2), 2 * WAL_BLOCK_BYTES + 100);
    promise = (struct wal_damage){0};
    EXPECT(use_log(1) == 0 && promise.last_index == 1 && test_exists(log_path(1)));
    EXPECT(use_log(0) == 1);
}
