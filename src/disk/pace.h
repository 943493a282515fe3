/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_PACE_H
#define DISK_PACE_H

#include <stdint.h>

/*
 * Pacing of background work on a disk, so that the log's syncs do not queue behind it
 * (docs/design/storage.md). The work is done in small steps. While the log is being
 * written, each step is followed by a pause that is a multiple of the time that the step took.
 * Steps take longer on a slow or crowded disk, so the work adapts to the device and to other
 * processes.
 */

#define DISK_PACE_FACTOR 4u
/* The limit keeps a stall of the disk from being multiplied. */
#define DISK_PACE_PAUSE_NS_MAX UINT64_C(32000000)
/* The log counts as busy for this long after it was seen to write. */
#define DISK_PACE_BUSY_NS UINT64_C(20000000)
/* Freeing blocks holds up the disk, so large files are truncated in steps of this size. */
#define DISK_PACE_FREE_BYTES (UINT64_C(1) << 20)

struct disk_pace {
    uint64_t log_write_count;
    uint64_t log_busy_until_ns;
    uint64_t step_begun_ns; /* the caller sets it after each pause */
};

/* disk_pace_begin - @log_write_count is wal_stats.writes. */
struct disk_pace disk_pace_begin(uint64_t log_write_count, uint64_t now_ns);
/* disk_pace_pause_ns - the pause after the step that ends now; 0 if the log is idle. */
uint64_t disk_pace_pause_ns(struct disk_pace *pace, uint64_t log_write_count, uint64_t now_ns);

#endif
