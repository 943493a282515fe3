/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_SEGMENT_H
#define DISK_WAL_SEGMENT_H

#include "disk/wal/wal.h"
#include "skein/fiber.h"

/* One less than the 32-bit maximum, so that no loop over segment numbers wraps. */
#define WAL_SEGMENT_NUMBER_MAX (UINT32_MAX - 1)
/* This many removed segments are kept for recycling. Further ones are deleted. */
#define WAL_FREE_MAX 2u
/* A disk may be full only briefly, for example until a checkpoint that does not fit is abandoned.
 * Creating a segment is tried this many times, at this interval, before the log fails. */
#define WAL_SPACE_TRIES 20u
#define WAL_SPACE_WAIT_NS 100000000ull

/* The segment that receives new batches. */
struct wal_active {
    int handle;
    uint32_t number;       /* 0 until the first segment is begun */
    uint32_t first_number; /* the first segment that this process wrote */
    uint64_t generation;
    uint32_t block_count;
    uint32_t next_block;
    bool rotate_due; /* the next batch must begin a new segment, even if this one has room */
};

/* The next segment, which the keeper prepares in advance. */
struct wal_spare {
    int handle; /* -1 until it is ready */
    uint32_t block_count;
    uint64_t generation, next_generation;
    int error;        /* of the last attempt; the keeper retries once this is reset to 0 */
    int logged_error; /* so that a repeated error is logged only once */
    struct skein_waitq prepared;
    uint32_t free_numbers[WAL_FREE_MAX]; /* the files <number>.wal.free, which can be recycled */
    uint32_t free_count;
    uint64_t tight_until_ns; /* wal_free_space */
    uint64_t begun_writes;   /* stats.writes when the active segment began */
    bool is_bulk;            /* the segment before it was filled by large writes */
};

/* wal_free_note - keep the file <@number>.wal.free for recycling, or delete it if it has the wrong
 * size or enough are kept. **Returns** 0 or -errno. */
int wal_free_note(struct wal *wal, uint32_t number) SKEIN_MUST_CHECK;
/* wal_segment_prepare - durably create segment @number as the spare. **Returns** 0; -errno;
 * -SKEIN_ECLOSED if the log closed meanwhile; -EOVERFLOW beyond WAL_SEGMENT_NUMBER_MAX. */
int wal_segment_prepare(struct wal *wal, uint32_t number) SKEIN_MUST_CHECK;
struct wal_found;
/* wal_segment_resume - when the log opens, reuse the blank spare that recovery has @found if it has
 * the configured size, or else prepare a new one. */
int wal_segment_resume(struct wal *wal, const struct wal_found *found) SKEIN_MUST_CHECK;
/* wal_segment_advance - wait for the spare, and make it the active segment. */
int wal_segment_advance(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_keeper - the keeper fiber; @arg is the log. */
void wal_keeper(void *arg);

#endif
