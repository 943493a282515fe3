/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FEED_LOG_H
#define REPLICA_FEED_LOG_H

#include "replica/feed/ring.h"
#include "replica/machine.h"

/*
 * A service's feed in one Raft group. It is replicated state, which a checkpoint holds between the
 * sessions and the state machine:
 *
 *   u32 lineage | u32 partition | u32 birth | position `start` | position `floor` | u64 count |
 *   (u32 bytes | records)* | u32 0
 *
 * The index of a position counts records, and commands without any. A log index would not do,
 * because a child that begins as a whole copy repeats its parent's commands under other indexes.
 *
 * A chunk that no longer fits is *retired*, on all replicas alike. A replica that is being followed
 * keeps it in memory for a moment, so that a burst between two polls does not look like a gap.
 */

/* The kinds of records, whose name is the key. These numbers are stored. */
enum { FEED_VALUE = 1, FEED_REMOVAL };
#define FEED_LOG_CLASS 1u

#define FEED_LOG_BYTES_DEFAULT (UINT64_C(4) << 20)
/* A durable machine stores the feed in its note, together with the sessions. */
#define FEED_LOG_BYTES_MAX (UINT64_C(64) << 20)
/* The most that one command, may add, and the most that is kept of retired chunks. */
#define FEED_LOG_BURST_BYTES_MAX (UINT64_C(32) << 20)

struct feed_log {
    struct feed_ring ring;
    struct feed_pool pool;
    bool is_on; /* the machine's feed_edition is in force */
    /* The Raft group that its positions belong to, by a hash of its cluster's id; 0 if none yet. */
    uint32_t lineage;
    uint32_t partition;
    uint32_t birth; /* the generation of the split that has created the partition, or 0 */
    struct feed_position start; /* what precedes it may have been lost in a recovery */
    uint64_t count;

    struct feed_position floor; /* the records up to here are retired */
    struct feed_chunk *kept;    /* the oldest chunk that is not retired; NULL: the oldest of all */
    uint64_t retired_bytes;
    uint64_t asked_ns; /* when a node last asked for records, or 0 */
};

/* feed_log_open - an empty feed that is off, and will retain about @bytes_max. */
struct feed_log *feed_log_open(uint64_t bytes_max);
/* feed_log_close - @log may be NULL. */
void feed_log_close(struct feed_log *log);
/* feed_log_clear - make it as feed_log_open did. Requests may be waiting at its ring. */
void feed_log_clear(struct feed_log *log);

/* feed_log_restart - drop all records, and be complete after @position. */
void feed_log_restart(struct feed_log *log, struct feed_position position);

/* feed_log_add - add a record, after the last position. */
void feed_log_add(struct feed_log *log, uint32_t generation, const struct feed_record *record);
/* feed_log_skip - advance over changes that have no records, so that every cursor is too old. */
void feed_log_skip(struct feed_log *log, uint32_t generation);
/* feed_log_trim - retire old records, as long as @bytes_max remain. */
void feed_log_trim(struct feed_log *log, uint64_t bytes_max);
/* feed_log_note_request - a node is asking for records. */
void feed_log_note_request(struct feed_log *log);

/* The state of a feed at one moment, which shares its memory. */
struct feed_capture {
    struct wire_writer head, newest;
    struct feed_chunk **chunks;
    size_t count, capacity;
};

void feed_capture_init(struct feed_capture *capture, const struct feed_log *log);
void feed_capture_deinit(struct feed_capture *capture);
/* feed_capture_save, feed_log_load - both may suspend. **Returns** 0; the error of @sink or
 * @source; -SKEIN_ECORRUPT. */
int feed_capture_save(const struct feed_capture *capture,
                      struct replica_sink *sink) SKEIN_MUST_CHECK;
int feed_log_load(struct feed_log *log, struct replica_source *source) SKEIN_MUST_CHECK;

#endif
