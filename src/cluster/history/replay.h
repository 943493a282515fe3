/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_REPLAY_H
#define HISTORY_REPLAY_H

#include "cluster/history/archive.h"
#include "cluster/partition/map/map.h"
#include "replica/cause.h"
#include "replica/driver/offline.h"

/*
 * Replays an archive up to a moment (docs/design/recovery.md). The result has one replica for
 * each partition. Each has applied its log up to some point, and every transaction is applied in
 * all of them or in none.
 */

struct replay_part {
    uint32_t partition;
    struct replica *replica;
};

struct replay {
    struct replay_part *parts; /* the root's Raft groups come first, in their order */
    uint32_t count;
    struct partition_map *map; /* NULL if the cluster had no map */
    uint64_t time_ms, torn_count;
    uint64_t from_ms; /* every partition was replayed from this time on */
    /* The exception to from_ms: the span between a split and the child's oldest base, which was not
     * replayed. Both are 0 if there is none. */
    uint64_t gap_from_ms, gap_until_ms;
};

/* replay_replica - NULL if there was no such partition. */
struct replica *replay_replica(const struct replay *replay, uint32_t partition);

/* The callbacks that adapt a replay to one state machine, such as the store's. */
struct replay_machine {
    const struct replica_machine_ops *ops;
    void *config;
    /*
     * Append to @out a shortened @command, which does only the part before @position and includes
     * no partial transaction. @edition is the state machine's edition. This callback may be NULL,
     * and may append nothing.
     */
    void (*shorten)(struct bytes command, uint32_t position, uint16_t edition,
                    struct wire_writer *out);
    /* Write the backup of a cluster with a map to @path, and sync it. It may put files in @dir. */
    int (*save_partitions)(const struct replay *replay, const char *dir, const char *path,
                           char out_why[512]);
    /* Set @out_ops to callbacks that keep the state on disk. NULL if the machine has no such
     * variant. */
    void (*use_disk)(void *config, struct replica_machine_ops *out_ops);
    /* Get the entry of another partition from which @command, which may be any bytes, follows. Its
     * index is 0 if there is none. This callback may be NULL. */
    struct cause (*cause_of)(struct bytes command);
};

struct replay_step {
    struct replica *replica;
    struct history_write_id id; /* the write's id, without a position in the command */
    uint64_t time_ms;
    uint64_t transaction; /* a random id of the transaction that the command commits, or 0 */
    struct partition_slots slots; /* the slots that the partition owns */
    /*
     * False if the command is only a copy, which a split's child repeats from its parent's log.
     * Also false if the command is older than another partition's base (its starting checkpoint).
     */
    bool is_original;
};

/* Observes a replay. A replay with an observer writes no backup. The callbacks may suspend. */
struct replay_observer {
    uint64_t from_ms; /* the replay begins before this time, or as early as it can */
    /* Called again if the replay restarts on disk. */
    void (*on_begin)(struct replay_observer *observer);
    void (*on_command)(struct replay_observer *observer, const struct replay_step *next);
    int (*on_end)(struct replay_observer *observer, const struct replay *replay, char out_why[512]);
};

struct replay_job {
    const struct replay_machine *machine;
    const char *history; /* the path of an archive file ("piece"), or of a folder of them */
    struct moment moment;
    const char *dir;  /* for temporary files; it is created and removed */
    const char *path; /* the path of the backup; after a failure, the file may hold anything */
    /*
     * Data beyond this many bytes goes to tables in `dir`. If it is 0, the limit is derived from
     * the process's memory limit.
     */
    uint64_t memory_bytes;
    struct replay_observer *observer; /* may be NULL */
    void (*on_short_memory)(void);    /* called before the replay restarts on disk; may be NULL */
};

struct replay_report {
    uint64_t time_ms; /* the time that was restored */
    /* The number of transactions that are incomplete here, as they were in the cluster, because a
     * recovery lost one partition's part. */
    uint64_t torn_count;
    uint64_t ahead_ms; /* for MOMENT_TIME: how far log time was ahead of the clocks */
};

/* replay_print_report - print @report on standard error, with "@program: " before each line. For a
 * failed replay it prints only the warnings. */
void replay_print_report(const char *program, const struct moment *moment,
                         const struct replay_report *report);

/* replay_backup - write the state at the moment as an ordinary backup. Suspends. **Returns** 0;
 * with @out_why, -SKEIN_ENOTFOUND if the history does not reach the moment; -SKEIN_ECORRUPT if a
 * piece is missing, damaged or foreign; -SKEIN_EREFUSED if it is another machine's; an error of the
 * state machine or the disk. */
int replay_backup(const struct replay_job *job, struct replay_report *out_report,
                  char out_why[512]) SKEIN_MUST_CHECK;

#endif
