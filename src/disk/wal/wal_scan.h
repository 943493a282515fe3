/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_SCAN_H
#define DISK_WAL_SCAN_H

#include "disk/wal/wal_frame.h"

/*
 * Decides where a log ends, and whether it is torn or corrupt. It does no I/O: the caller feeds it
 * every block of every segment, in order.
 *
 * The scan of a segment has two states. It accepts complete batches until a block does not continue
 * the sequence. The rest of the segment is the *tail*, which is only searched for signs of
 * corruption:
 * - A block of a later batch proves that the missing batch was durable, and so was lost.
 * - A bad block means corruption, unless a sector of the missing batch is blank. Then that batch
 *   was torn, and the bad block is left over in a recycled file.
 *
 * If the next segment continues exactly where the tail began, an earlier recovery has already
 * dropped that tail, and its findings are discarded.
 */

enum wal_suspect_kind {
    WAL_SUSPECT_NONE,
    WAL_SUSPECT_BLOCK,   /* the block at suspect_at is corrupt */
    WAL_SUSPECT_MISSING, /* a durable batch is missing at suspect_at */
    WAL_SUSPECT_SHORT    /* the file is truncated at suspect_at */
};

struct wal_scan {
    struct wal_identity identity;
    struct wal_segments segments; /* the segments that contain data, in ascending order */
    struct wal_groups groups;
    struct wal_frames frames;

    uint32_t lowest;         /* the first segment's number; 0: none yet */
    bool started;            /* a complete batch was found */
    uint64_t batch_next;     /* 0: not known yet (the lowest segment is not the first) */
    struct wal_position end; /* after the last complete batch */
    uint64_t generation_max;

    /* The segment being fed. */
    struct wal_header header;
    struct wal_position at; /* the next block */
    bool in_tail;
    uint32_t tail_block;     /* the first block of the tail */
    uint32_t tail_count;     /* the length of the missing batch in blocks; 0: unknown */
    uint32_t tail_blank;     /* the first block with a blank sector; 0: none */
    uint32_t tail_bad;       /* the first bad block; 0: none */
    const char *tail_reason; /* what is wrong with that block */
    bool tail_certain;       /* the tail is corrupt even if the missing batch was torn */

    /* The batch being collected. */
    uint8_t *payload; /* carry_bytes of carry, followed by frames */
    size_t payload_bytes;
    size_t carry_bytes;
    uint64_t batch_id;
    uint16_t batch_have;
    uint16_t batch_count;
    bool begins_segment;

    /* The findings in all tails since the last complete batch. */
    enum wal_suspect_kind suspect;
    struct wal_position suspect_at;
    const char *suspect_reason;
    bool proof; /* a block of a later batch was seen */
    struct wal_position missing_at;
    bool missing_known;
    uint64_t torn_blocks;

    bool last_blank;      /* the last segment fed was never written */
    uint32_t short_block; /* where its file ends too early; 0: it does not */
};

void wal_scan_init(struct wal_scan *scan, const struct wal_identity *identity);
void wal_scan_deinit(struct wal_scan *scan);

/*
 * wal_scan_segment - the next file: its number, length and first block. Then wal_scan_block for
 * each block after it.
 * **Returns** 0; -SKEIN_ECORRUPT: header damaged, or of another segment; -SKEIN_EFORMAT;
 * -SKEIN_EIDENTITY.
 * @out_version: the header's, for EFORMAT.
 */
int wal_scan_segment(struct wal_scan *scan, uint32_t number, uint64_t file_bytes,
                     const uint8_t header[WAL_BLOCK_BYTES], uint32_t *out_version) SKEIN_MUST_CHECK;
/* wal_scan_block - **Returns** 0; -SKEIN_ECORRUPT: suspect_at and suspect_reason say where and why
 * (blocks with good checksums that contradict each other); -SKEIN_ENOMEM. */
int wal_scan_block(struct wal_scan *scan, const uint8_t raw[WAL_BLOCK_BYTES]) SKEIN_MUST_CHECK;
/* wal_scan_settle - end the current segment, and judge its tail into `suspect` and `proof`. */
void wal_scan_settle(struct wal_scan *scan);
/*
 * wal_scan_finish - no more segments. On success the result is in `groups`, `end` and
 * `torn_blocks`.
 * **Returns** 0; -SKEIN_ECORRUPT: suspect, suspect_at and suspect_reason say where and why.
 */
int wal_scan_finish(struct wal_scan *scan) SKEIN_MUST_CHECK;
/* wal_scan_take - build the result of recovery from @groups, which the caller may have taken out of
 * @scan. **Ownership**: the entries move from @groups to the result. */
struct wal_recovery wal_scan_take(const struct wal_scan *scan, struct wal_groups *groups);
/* wal_scan_damaged - after -SKEIN_ECORRUPT, whether the log before the damage can be trusted. It
 * cannot if blocks with valid checksums contradict each other. */
bool wal_scan_damaged(const struct wal_scan *scan);

#endif
