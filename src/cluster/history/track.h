/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_TRACK_H
#define HISTORY_TRACK_H

#include "cluster/history/replay.h"
#include "cluster/history/start.h"
#include "replica/wire/entry.h"

/* What replay.c and track.c share: the replay of one partition, and of all. */

enum track_state {
    TRACK_RUNNING, /* running, or waiting for another track */
    TRACK_AT_TIME, /* its next command is too late, unless another track needs it */
    TRACK_AT_END,  /* the archive has no more of its entries */
    TRACK_STOPPED  /* its next command is the write that is to be left out */
};

/* The slots that a partition owns from a generation on. */
struct track_range {
    uint32_t generation;
    struct partition_slots slots;
};

struct track {
    uint32_t partition;
    struct replica *replica;
    struct start start;
    enum track_state state;
    uint64_t limit_ms;
    uint32_t generation, map_generation;
    uint32_t due_generation; /* the map's generation, not counting aborted splits */
    /*
     * For a split's child, the generation at which it became a partition of its own. Until it
     * reaches that generation, the track only repeats its parent's log.
     */
    uint32_t founded_generation;
    bool was_recovered, is_extended;
    struct track_range *ranges; /* in ascending order; the root's map may be ahead of the track */
    size_t range_count, range_capacity;

    struct archive_reader reader;
    bool has_entry, has_begun_entry;
    struct bytes entry;           /* the entry at reader.next_index - 1 */
    struct entry_reader commands; /* the entry's remaining commands */
    uint32_t ordinal;

    /*
     * In the base, all transaction records up to this number have ended, except those in base_ids.
     */
    uint64_t base_number;
    struct txn_id *base_ids;
    size_t base_id_count, base_id_capacity;
    /* The position of a command that the track must apply. An index of 0 means that there is
     * none. */
    uint64_t required_index;
    uint32_t required_ordinal;
    uint64_t memory_bytes;
};

/* One participant's part of a transaction that another participant has committed. */
struct pending_commit {
    struct txn_id id;
    struct txn_participant participant;
    uint64_t time_ms;
};

struct replaying {
    const struct replay_job *job;
    struct archive *archive;
    struct replay *result;
    struct track **tracks; /* the first is the root's first Raft group */
    size_t track_count, track_capacity;
    struct pending_commit *pending;
    size_t pending_count, pending_capacity;
    struct txn_id left_out; /* the transaction of the write to stop before; zero if it has none */
    uint32_t map_epoch;
    bool has_moved;                /* some track has advanced in this round */
    const struct track *exhausted; /* a track that was needed beyond its last entry */
    uint64_t memory_bytes;         /* of all tracks */
    int failure;
    char *why;
};

/* ---- track.c; track_open and track_run suspend ---- */

/*
 * track_open - add a track for the partition of @wish, and load its base (its starting checkpoint).
 * **Returns** NULL after a failure.
 */
struct track *track_open(struct replaying *replaying, const struct start_wish *wish);
/* track_run - apply the commands of @track until it must wait or stop. */
void track_run(struct replaying *replaying, struct track *track);
void track_free(struct track *track);

/* track_announce - tell the observer, if there is one, of the command that @track applies next.
 * @committed may be NULL. Suspends. */
void track_announce(const struct replaying *replaying, const struct track *track, uint64_t time_ms,
                    const struct txn_id *committed);

/* track_find - the open track of @partition, or NULL. */
struct track *track_find(const struct replaying *replaying, uint32_t partition);
/* track_extend - let @track continue past the requested time, because another track needs that.
 * NULL stands for a partition that the root's map does not have yet, and extends the root's
 * track. */
void track_extend(struct replaying *replaying, struct track *track);
/* track_is_prepared - whether @track, which may be NULL, has prepared or ended that record. */
bool track_is_prepared(const struct track *track, struct txn_id id, uint64_t number);
/*
 * track_require_prepared - whether the participant has prepared the transaction, or has lost its
 * part in a recovery. If neither holds, the participant's track is extended.
 */
bool track_require_prepared(struct replaying *replaying, struct txn_id id,
                            struct txn_participant participant);
/* track_require_cause - the same for the whole entry that @cause names. */
bool track_require_cause(struct replaying *replaying, struct cause cause);
/* track_may_have_lost - whether the recovery of @track may have lost what began at @begun_ms. */
bool track_may_have_lost(const struct replaying *replaying, const struct track *track,
                         uint64_t begun_ms);
/* track_open_record - the participant's record, unless it is absent or committed. */
const struct txn_record *track_open_record(const struct track *track, struct txn_id id,
                                           uint64_t number);
/* track_follow_map - open the partitions of the root's present map. Suspends. */
void track_follow_map(struct replaying *replaying);

/* ---- track_memory.c; after -SKEIN_ENOMEM, the replay is repeated with the state on disk ---- */

/* track_expect_memory - call this before loading a base of @bytes. */
int track_expect_memory(struct replaying *replaying, uint64_t bytes) SKEIN_MUST_CHECK;
/* track_bound_memory - call this after the state of @track has changed. Suspends. */
int track_bound_memory(struct replaying *replaying, struct track *track) SKEIN_MUST_CHECK;

static inline bool
txn_id_equal(struct txn_id a, struct txn_id b)
{
    return a.timestamp == b.timestamp && a.random == b.random;
}

#endif
