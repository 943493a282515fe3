/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies the durable blocks of an open log in the background, so that corruption is found while
 * the groups still have their state in memory. They then write checkpoints, and the corrupt segment
 * is removed. A crash before that leaves the corruption to recovery. */
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/wal/wal_int.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/file.h"

#include <inttypes.h>

#define READ_BYTES (64u << 10)

struct pass {
    struct wal *wal;
    uint8_t *chunk;
    uint32_t number;     /* the segment being read */
    uint64_t generation; /* 0: its header was not read yet */
    uint64_t pause_ns;   /* between two reads */
};

static int segment_scrub(struct pass *pass);
static int segment_read(struct pass *pass);

static struct wal_segment *
segment_find(struct wal *wal, uint32_t number)
{
    if (wal->segments.count == 0 || number < wal->segments.items[0].number)
        return NULL;
    size_t place = number - wal->segments.items[0].number;
    return place < wal->segments.count ? &wal->segments.items[place] : NULL;
}

/* Sleeps for @ns. **Returns** false if the log has closed or failed. */
static bool
pause_for(struct wal *wal, uint64_t ns)
{
    uint64_t until = skein_deadline_in(ns);
    while (!wal->closing && wal->latched == 0)
        if (skein_wait(&wal->scrubber.wake, until) == -SKEIN_ETIMEDOUT)
            return true;
    return false;
}

void
wal_scrubber(void *arg)
{
    struct wal *wal = arg;
    skein_assert(!wal->scrubber.done);
    struct pass pass = {.wal = wal, .chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, READ_BYTES)};
    skein_shield(true);
    while (!wal->closing && wal->latched == 0) {
        uint32_t first = wal->segments.items[0].number;
        for (pass.number = first; pass.number <= wal->active.number; pass.number++) {
            /* Spread the reads evenly over the scrub period. The pause is computed anew for each
             * segment, because the log may have grown since the pass began. */
            uint64_t reads = wal->segments.count * (wal->options.segment_bytes / READ_BYTES);
            pass.pause_ns = wal->options.scrub_period_ns / (reads + 1) + 1;
            if (segment_scrub(&pass) < 0)
                break;
        }
        wal->stats.scrub_passes += pass.number > wal->active.number;
        (void)!pause_for(wal, pass.pause_ns);
    }
    mem_free(pass.chunk);
    wal->scrubber.done = true;
    skein_shield(false);
}

/* Records a corrupt block. If it is in the active segment, the writer starts a new segment. */
static void
found(struct wal *wal, uint32_t number, uint64_t block, const char *reason)
{
    struct wal_segment *segment = segment_find(wal, number);
    wal->stats.scrub_findings++;
    skein_assert(segment);
    sometimes("wal.scrub_found_corruption");
    obs_log(OBS_ERROR, "wal", "a block of the log is damaged; checkpoints will replace it",
            "segment=%08u.wal offset=%" PRIu64 " why=\"%s\"", number, block * WAL_BLOCK_BYTES,
            reason);
    if (number == wal->active.number && !segment->unclean) {
        wal->active.rotate_due = true;
        skein_wake_one(&wal->writer.wake);
    }
    segment->unclean = true;
}

/* Asks for a checkpoint from every group that keeps segment @number from being removed. */
static void
request_checkpoints(struct wal *wal, uint32_t number)
{
    for (size_t i = 0; i < wal->groups.count && wal->options.on_rot; i++) {
        const struct wal_group *group = wal->groups.items[i];
        if (group->pin_count > 0 && group->pins[0].segment <= number)
            wal->options.on_rot(wal->options.owner, group->id);
    }
}

/* Verifies the chunk's blocks below block number @durable, which were synced before the read. */
static void
chunk_check(struct pass *pass, uint64_t offset, size_t count, uint64_t durable)
{
    for (size_t at = 0; at < count; at += WAL_BLOCK_BYTES) {
        uint64_t number = (offset + at) / WAL_BLOCK_BYTES;
        struct wal_header header;
        uint32_t version;
        if (number >= durable)
            return;
        if (number == 0) {
            if (wal_header_decode(pass->chunk, &header, &version) == 0) {
                pass->generation = header.generation;
            } else {
                found(pass->wal, pass->number, 0, "the header is damaged");
            }
            continue;
        }
        struct wal_judged judged =
            wal_block_judge(pass->chunk + at, (struct wal_position){pass->number, (uint32_t)number},
                            pass->generation ? pass->generation : UINT64_MAX);
        /* A blank block is an error only in segments that this process wrote. Older segments may
         * end in an unused tail. */
        bool must_exist = pass->number >= pass->wal->active.first_number && pass->generation;
        if (judged.verdict == WAL_VERDICT_BAD)
            found(pass->wal, pass->number, number, judged.reason);
        else if (judged.verdict != WAL_VERDICT_GOOD && must_exist)
            found(pass->wal, pass->number, number, "a block that was synced is missing");
    }
}

static int
segment_scrub(struct pass *pass)
{
    struct wal *wal = pass->wal;
    const struct wal_segment *segment = segment_find(wal, pass->number);
    int rc = segment && !segment->unclean ? segment_read(pass) : 0;
    segment = segment_find(wal, pass->number);
    if (segment && segment->unclean)
        request_checkpoints(wal, pass->number);
    return rc;
}

/* Reads one chunk. The file is opened for each read, because the pause between reads can last for
 * hours, and an open file keeps its disk space after it is deleted. **Returns** 0, or the error of
 * opening the file. */
static int
chunk_read(struct pass *pass, uint64_t offset, ssize_t *out_got)
{
    char path[WAL_PATH_BYTES];
    wal_path(pass->wal, pass->number, "", path);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    if (handle < 0)
        return handle;
    *out_got = skein_file_pread(handle, pass->chunk, READ_BYTES, offset);
    (void)skein_close(handle);
    return 0;
}

static int
segment_read(struct pass *pass)
{
    struct wal *wal = pass->wal;
    pass->generation = 0;
    for (uint64_t offset = 0; offset < wal->options.segment_bytes; offset += READ_BYTES) {
        const struct wal_segment *segment = segment_find(wal, pass->number);
        if (!segment)
            break;
        uint64_t durable = segment->used_blocks;
        if (pass->number == wal->end.segment)
            durable = wal->end.block;
        if (offset / WAL_BLOCK_BYTES >= durable)
            break;
        ssize_t got = 0;
        int rc = chunk_read(pass, offset, &got);
        /* The segment was removed during the read, and its file may have been recycled. */
        if (!segment_find(wal, pass->number))
            break;
        if (rc < 0)
            return rc;
        if (got < 0)
            found(wal, pass->number, offset / WAL_BLOCK_BYTES, skein_error_name((int)got));
        size_t count = got < 0 ? 0 : (size_t)got - (size_t)got % WAL_BLOCK_BYTES;
        chunk_check(pass, offset, count, durable);
        wal->stats.scrub_bytes += count;
        if (!pause_for(wal, pass->pause_ns))
            return -SKEIN_ECLOSED;
        if (count < READ_BYTES && got >= 0)
            break;
    }
    return 0;
}
