/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Truncates a corrupt log so that peers can repair it. Invariant: what the log had acknowledged is
 * durable elsewhere before any segment is touched.
 *
 *   step                 a crash after it leaves
 *   survey_all           the log unchanged
 *   group_give_up        the same, and the owner's record of the damage
 *   wal_newest_remove    the same, and the log may now legally become shorter
 *   quarantine_segments  a shorter log without gaps; the owner's record shows what it lacks
 */
#include "disk/wal/wal_salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "base/wire.h"
#include "disk/explain.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define READ_BYTES (256u << 10)

void
wal_survey_block(struct wal_survey *survey, const uint8_t raw[WAL_BLOCK_BYTES],
                 struct wal_position at, const struct wal_header *header)
{
    uint64_t generation = header->generation;
    if (generation == 0) {
        /* The header is unreadable, so use the block's own generation. A block left over in a
         * recycled file has a lower segment number, and is skipped. */
        struct wal_position own = {(uint32_t)wire_load(raw + 16, 4),
                                   (uint32_t)wire_load(raw + 20, 4)};
        generation = wal_block_generation(raw, at.block);
        if (own.segment < at.segment &&
            wal_block_judge(raw, own, generation).verdict == WAL_VERDICT_GOOD)
            return;
    } else if (survey->generation_max < generation) {
        survey->generation_max = generation;
    }
    struct wal_judged judged = wal_block_judge(raw, at, generation);
    /* Without any generation, nothing shows that the block was torn rather than damaged. */
    if (generation == 0 && judged.verdict == WAL_VERDICT_TORN)
        judged.verdict = WAL_VERDICT_BAD;
    switch (judged.verdict) {
    case WAL_VERDICT_BLANK:
    case WAL_VERDICT_TORN: /* a torn block belongs to a batch that was never durable */
        survey->ended = !survey->bad_after;
        return;
    case WAL_VERDICT_BAD:
        survey->bad_after = !survey->ended;
        survey->bad_blocks++;
        return;
    case WAL_VERDICT_GOOD:
        survey->seen = true;
        if (survey->generation_max < generation)
            survey->generation_max = generation;
        survey->good_blocks++;
        survey->bad_after = survey->ended = false;
        survey->summary = judged.block.summary;
        survey->at = at;
        return;
    }
}

bool
wal_survey_certain(const struct wal_survey *survey)
{
    return survey->seen && !survey->bad_after && survey->summary.group_count <= 1;
}

static int
survey_file(struct wal_survey *survey, uint32_t number, int handle, uint8_t *chunk,
            uint32_t *out_version, struct wal_header *out_header, uint64_t *out_bytes)
{
    uint64_t offset = 0;
    for (;;) {
        ssize_t got = skein_file_pread(handle, chunk, READ_BYTES, offset);
        if (got < 0)
            return (int)got;
        size_t count = (size_t)got - (size_t)got % WAL_BLOCK_BYTES;
        for (size_t at = 0; at < count; at += WAL_BLOCK_BYTES) {
            uint64_t block = (offset + at) / WAL_BLOCK_BYTES;
            struct wal_header header;
            uint32_t version;
            if (block > 0) {
                wal_survey_block(survey, chunk + at, (struct wal_position){number, (uint32_t)block},
                                 out_header);
            } else if (wal_header_decode(chunk, &header, &version) == 0 &&
                       header.segment == number) {
                *out_header = header;
                *out_version = version;
            }
        }
        *out_bytes = offset + (size_t)got;
        if (count == 0)
            return 0;
        offset += count;
        skein_yield();
    }
}

int
wal_survey_segment(const struct wal *wal, uint32_t number, struct wal_survey *survey,
                   uint32_t *out_version, struct wal_header *out_header, uint64_t *out_bytes)
{
    char path[WAL_PATH_BYTES];
    *out_header = (struct wal_header){0};
    *out_version = 0;
    wal_path(wal, number, "", path);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    if (handle < 0)
        return handle;
    uint8_t *chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, READ_BYTES);
    int rc = survey_file(survey, number, handle, chunk, out_version, out_header, out_bytes);
    mem_free(chunk);
    (void)skein_close(handle);
    return rc;
}

static int
survey_all(struct wal *wal, const struct wal_found *found, struct wal_survey *survey)
{
    struct wal_header header;
    uint64_t bytes;
    uint32_t version;
    int rc = 0;
    for (uint32_t number = found->first_number; number <= found->last_number && rc == 0; number++)
        rc = wal_survey_segment(wal, number, survey, &version, &header, &bytes);
    return rc;
}

/* Renames the highest segment first, so that a crash leaves no gap. */
static int
quarantine_segments(struct wal *wal, uint32_t first, uint32_t last)
{
    char path[WAL_PATH_BYTES], renamed[WAL_PATH_BYTES];
    for (uint32_t number = last; number >= first; number--) {
        wal_path(wal, number, "", path);
        wal_path(wal, number, ".damaged", renamed);
        int rc = skein_file_rename(path, renamed);
        if (rc == 0)
            rc = skein_file_sync_directory(wal->dir);
        if (rc < 0)
            return rc;
    }
    return 0;
}

/* Reports to the owner what the log's only group had acknowledged, according to @summary. */
static int
group_give_up(struct wal *wal, struct wal_scan *scan, const struct wal_summary *summary,
              const char *why)
{
    struct wal_group *group = wal_groups_get(&scan->groups, summary->group);
    const struct wal_state *state = &summary->state;
    bool later_start = state->start_index > group->state.start_index;
    bool by_start = summary->last_index < state->start_index;
    struct wal_state before = group->state;
    if (later_start)
        group->state.start_index = state->start_index;
    bool is_prefix_intact = wal_frames_contiguous(group);
    group->state = before;
    if (!is_prefix_intact)
        return -SKEIN_ECORRUPT;
    struct wal_damage damage = {
        .group = summary->group,
        .hard_state = state->hard_state,
        .start_index = state->start_index,
        .last_index = by_start ? state->start_index : summary->last_index,
        .last_term = by_start ? state->start_term : summary->last_term,
        .why = why,
    };
    int rc = wal->options.on_damage(wal->options.owner, &damage);
    /* The lost part had advanced the log start, and older segments may be gone already. Write that
     * start again, or the log would seem to have a gap. */
    if (rc == 0 && later_start) {
        sometimes("wal.salvage_rewrites_start");
        wal_compact_queue(wal, group, state->start_index, state->start_term);
    }
    return rc < 0 ? -SKEIN_ECORRUPT : 0;
}

/* Starts an empty log, because not even the first carry is readable. */
static void
scan_reset(struct wal_scan *scan)
{
    wal_segments_deinit(&scan->segments);
    scan->lowest = 0;
    scan->end = (struct wal_position){0, 0};
}

int
wal_salvage(struct wal *wal, struct wal_scan *scan, struct wal_found *found, char out_why[512])
{
    struct wal_survey survey = {0};
    int rc = survey_all(wal, found, &survey);
    if (rc < 0)
        return disk_explain(rc, "cannot read the damaged log in", wal->dir, out_why);
    if (!wal_survey_certain(&survey)) {
        sometimes("wal.corrupt_beyond_repair");
        return -SKEIN_ECORRUPT;
    }
    wal_frames_end(&scan->frames);
    rc = group_give_up(wal, scan, &survey.summary, out_why);
    if (rc < 0)
        return rc;
    obs_log(OBS_WARN, "wal", "truncating a corrupt log",
            "segment=%u offset=%" PRIu64 " bad_blocks=%" PRIu64 " last_index=%" PRIu64,
            scan->suspect_at.segment, (uint64_t)scan->suspect_at.block * WAL_BLOCK_BYTES,
            survey.bad_blocks, survey.summary.last_index);
    if (!scan->frames.carried) {
        sometimes("wal.salvaged_nothing");
        scan_reset(scan);
    }
    sometimes("wal.salvaged");
    uint32_t keep = scan->end.segment;
    rc = wal_newest_remove(wal);
    if (rc == 0)
        rc = quarantine_segments(wal, keep < found->first_number ? found->first_number : keep + 1,
                                 found->last_number);
    if (rc < 0)
        return disk_explain(rc, "cannot quarantine the damaged part in", wal->dir, out_why);
    if (scan->generation_max < survey.generation_max)
        scan->generation_max = survey.generation_max;
    scan->torn_blocks = 0;
    found->last_number = keep;
    found->spare_usable = false;
    found->keeps_tail = true;
    return 0;
}

int
wal_forget_damaged(const char *dir)
{
    struct skein_names names = {0};
    char path[WAL_PATH_BYTES];
    int rc = skein_file_list(dir, &names);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        const char *dot = strstr(names.names[i], ".wal.damaged");
        if (!dot || dot[12] != '\0')
            continue;
        snprintf(path, sizeof path, "%s/%s", dir, names.names[i]);
        rc = skein_file_unlink(path, 0);
    }
    skein_names_deinit(&names);
    return rc;
}
