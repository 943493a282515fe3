/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_SALVAGE_H
#define DISK_WAL_SALVAGE_H

#include "disk/wal/wal_int.h"

/*
 * Finding out what a corrupt log had acknowledged (docs/design/recovery.md).
 *
 * Every block has a struct wal_summary with the hard state, log start and last entry as of its
 * batch. If the last written block is intact, its summary covers everything that this node has
 * acknowledged, whatever is damaged before it. If that block is unreadable, it may have held a
 * later vote or entry, and the log is refused.
 */
struct wal_survey {
    bool seen; /* an intact block was found */
    /* A corrupt block follows the last intact one, with no blank block in between. Corruption after
     * a blank block is harmless, because batches are written without gaps. */
    bool bad_after;
    bool ended; /* a blank block follows the last intact one */
    struct wal_summary summary;
    struct wal_position at; /* of the block with the summary */
    uint64_t generation_max;
    uint64_t good_blocks, bad_blocks;
};

/* wal_survey_block - examine the next block of the log. @header is its segment's header, or zeroed
 * if that is unreadable. */
void wal_survey_block(struct wal_survey *survey, const uint8_t raw[WAL_BLOCK_BYTES],
                      struct wal_position at, const struct wal_header *header);
/* wal_survey_segment - examine all blocks of the segment @number. If its header cannot be read,
 * *@out_version and *@out_header are zero. **Returns** 0 or -errno. */
int wal_survey_segment(const struct wal *wal, uint32_t number, struct wal_survey *survey,
                       uint32_t *out_version, struct wal_header *out_header,
                       uint64_t *out_bytes) SKEIN_MUST_CHECK;
/* wal_survey_certain - whether the survey's summary covers all that the log has acknowledged. */
bool wal_survey_certain(const struct wal_survey *survey);

/* wal_salvage - truncate the log at the corruption that @scan has found, if options.on_damage
 * agrees. Later segments are renamed to <number>.wal.damaged, and @scan and @found are updated.
 * **Returns** 0; -SKEIN_ECORRUPT if the log cannot be salvaged (@out_why is unchanged); -errno. */
int wal_salvage(struct wal *wal, struct wal_scan *scan, struct wal_found *found,
                char out_why[512]) SKEIN_MUST_CHECK;

#endif
