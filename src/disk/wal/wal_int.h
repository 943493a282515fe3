/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_INT_H
#define DISK_WAL_INT_H

#include "disk/wal/wal_move.h"
#include "disk/wal/wal_queue.h"
#include "disk/wal/wal_segment.h"
#include "disk/wal/wal_write.h"
#include "skein/metrics.h"

/* The inside of the log. Each part of struct wal belongs to the file named beside it. */

#define WAL_MAGIC 0x77616c21u
#define WAL_PATH_BYTES 512u

struct wal_fiber {
    struct skein_waitq wake;
    bool done; /* it has ended, or was never started */
};

/* The file that records how far a shared log has been written. */
struct wal_reached {
    int handle; /* negative if this log has no such file */
    struct wal_position written;
    struct skein_waitq grown, ended; /* the writer wakes both when it exits */
};

struct wal {
    uint32_t magic;
    struct wal_options options;
    char *dir;
    bool reads_only; /* opened by wal_inspect, which must not delete leftover files */
    bool closing;
    int latched; /* 0, or the error that has failed the log permanently */

    struct wal_segments segments;
    struct wal_groups groups; /* as of the last frame that was completely encoded */
    struct wal_position end;  /* the block after the last durable batch */
    uint32_t carried;         /* the newest segment whose complete carry is durable */

    /* wal_queue.c */
    struct wal_queue queue;
    struct wal_fiber writer;
    /* wal_write.c */
    struct wal_frame_cursor frame;
    struct wal_batch batch;
    struct wal_totals totals;
    /* wal_segment.c */
    struct wal_active active;
    struct wal_spare spare;
    struct wal_fiber keeper;

    struct wal_mover mover;     /* wal_move.c */
    struct wal_fiber scrubber;  /* wal_scrub.c */
    struct wal_reached reached; /* wal_reached.c */
    int newest_handle;          /* wal_newest.c */

    uint64_t taken_bytes; /* wal_take_written */
    struct wal_stats stats;
    struct sync_meter sync_meter;
    struct progress_task reading;
    struct skein_histogram *sync_latency; /* NULL if it could not be allocated */
};

/* The segment files that recovery has found. */
struct wal_found {
    uint32_t first_number, last_number; /* 0 if there are no segments */
    bool keeps_tail;   /* corrupt blocks follow the log's end, and are kept for diagnosis */
    bool spare_usable; /* a blank segment follows the log's end */
    uint64_t spare_generation;
    uint64_t spare_bytes;
};

void wal_path(const struct wal *wal, uint32_t number, const char *suffix,
              char out_path[WAL_PATH_BYTES]);
/* wal_handle_close - close *@handle if it is open, and set it to -1. */
void wal_handle_close(int *handle);
/* wal_segments_list - find the first and last segment numbers. **Returns** 0, also for an empty
 * directory; -SKEIN_ECORRUPT if there is a gap (@out_found is still set); -errno. */
int wal_segments_list(struct wal *wal, struct wal_found *out_found,
                      char out_why[512]) SKEIN_MUST_CHECK;
/* wal_recover - read every segment into @scan. Says why in @out_why when it fails. */
int wal_recover(struct wal *wal, struct wal_scan *scan, struct wal_found *out_found,
                char out_why[512]) SKEIN_MUST_CHECK;

/* ---- wal_reached.c; these do nothing unless the log is shared ---- */
/* wal_reached_read - @out_reached is zero if nothing is known. **Returns** 0 or -errno. */
int wal_reached_read(const char *dir, struct wal_position *out_reached,
                     char out_why[512]) SKEIN_MUST_CHECK;
/* wal_reached_check - **Returns** 0, or -SKEIN_ECORRUPT if the log's @end is before @reached. */
int wal_reached_check(const char *dir, struct wal_position reached, struct wal_position end,
                      char out_why[512]) SKEIN_MUST_CHECK;
/* wal_reached_remove - durably delete the record, before a new log is created in @dir. */
int wal_reached_remove(const char *dir) SKEIN_MUST_CHECK;
/* wal_reached_open - record the log's current end. The fiber wal_reached_main then updates it. */
int wal_reached_open(struct wal *wal, char out_why[512]) SKEIN_MUST_CHECK;
void wal_reached_main(void *arg);

/* ---- the file that names the segment being written (wal_newest.c) ---- */
/* wal_newest_read - @out_number is 0 if the file is absent or unreadable. **Returns** 0 or -errno.
 */
int wal_newest_read(const struct wal *wal, uint32_t *out_number,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* wal_newest_explain - **Returns** -SKEIN_ECORRUPT, and says that the log ends too early. */
int wal_newest_explain(const struct wal *wal, uint32_t newest, char out_why[512]);
/* wal_newest_open - creates it if necessary; the caller syncs the directory. It stays open, so that
 * starting a segment needs neither a descriptor nor disk space. */
int wal_newest_open(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_newest_write - durably name the active segment, before its first batch is written. */
int wal_newest_write(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_newest_remove - durably delete the file, before the last segments are quarantined. */
int wal_newest_remove(const struct wal *wal) SKEIN_MUST_CHECK;

/* wal_scrubber - the fiber that verifies all durable blocks once per options.scrub_period_ns. */
void wal_scrubber(void *arg);

/* ---- reading an open log (wal_read.c) ---- */

/* Reads are large, because a busy shard takes milliseconds to resume the reader after each. */
#define WAL_READ_BYTES (1024u << 10)
/* wal_segment_feed - feed the durable blocks of segment @number to @scan. For any segment but the
 * scan's first, it stops once the frame that began in the first is complete. @chunk is a buffer of
 * WAL_READ_BYTES. **Returns** 0; -SKEIN_ECORRUPT; -errno; -SKEIN_ECLOSED. */
int wal_segment_feed(struct wal *wal, struct wal_scan *scan, uint32_t number,
                     uint8_t *chunk) SKEIN_MUST_CHECK;
/* wal_holds_expire - at each new segment: end the inherited holds that nobody has taken over. */
void wal_holds_expire(struct wal *wal);
/* wal_frame_unfinished - whether a frame that begins in segment @home is still incomplete. */
bool wal_frame_unfinished(const struct wal_scan *scan, uint32_t home);

/* wal_metrics_open, wal_metrics_close - register and unregister the log's metrics. */
void wal_metrics_open(struct wal *wal);
void wal_metrics_close(struct wal *wal);

#endif
