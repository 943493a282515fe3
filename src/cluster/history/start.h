/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_START_H
#define HISTORY_START_H

#include "cluster/history/archive.h"

/* Chooses the base (stored checkpoint) from which a partition is replayed. It does no I/O. */

struct start_wish {
    uint32_t partition;
    const uint8_t *lineage; /* NULL accepts any lineage */
    uint64_t time_ms;       /* the entries must be known to be complete up to this time */
    uint64_t base_ms_max;   /* the latest log time of the base */
    /* The partition has just been split off, so its base may have been stored after time_ms. */
    bool is_founded;
    uint64_t write_index; /* if not 0, the entries must reach this index instead of time_ms */
    uint64_t lead_ms;     /* the base should precede time_ms by this additional margin */
};

struct start {
    struct archive_chain chain;
    const struct archive_item *base;
    uint64_t reach_ms;     /* the latest time of the entries and watermarks after the base */
    uint64_t watermark_ms; /* the latest watermark; 0 if the entries end at a gap */
    bool has_other_chains; /* the partition has other chains, so it was recovered at some time */
};

/*
 * start_choose - choose a base that satisfies @wish. **Returns** 0, or an error of replay_backup.
 */
int start_choose(const struct archive *archive, const struct start_wish *wish,
                 struct start *out_start, char out_why[512]) SKEIN_MUST_CHECK;

/* start_was_in_use - whether @chain is known to have had entries by @time_ms. */
bool start_was_in_use(const struct archive_chain *chain, uint64_t time_ms);

#endif
