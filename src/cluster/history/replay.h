/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_REPLAY_H
#define HISTORY_REPLAY_H

#include "cluster/history/archive.h"
#include "cluster/partition/map/map.h"
#include "replica/driver/offline.h"

/*
 * Replays an archive up to a moment (docs/design/0086-history.md). The result has one replica for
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
    struct partition_map *map; /* NULL if the cluster had none */
    uint64_t time_ms, torn_count;
    uint64_t from_ms; /* every partition was replayed from this time on */
    /* Except in this span, between a split and the child's oldest base; both 0 if there is none. */
    uint64_t gap_from_ms, gap_until_ms;
};

/* replay_replica - NULL if there was no such partition. */
struct replica *replay_replica(const struct replay *replay, uint32_t partition);

/* What differs between the store and other services. */
struct replay_machine {
    const struct replica_machine_ops *ops;
    void *config;
    /* Append a command that does only what precedes @position in @command, without a part of a
     * transaction. @edition is the machine's. It may be NULL, and may append nothing. */
    void (*shorten)(struct bytes command, uint32_t position, uint16_t edition,
                    struct wire_writer *out);
    /* Write the backup of a cluster with a map to @path, and sync it. It may put files in @dir. */
    int (*save_partitions)(const struct replay *replay, const char *dir, const char *path,
                           char out_why[512]);
    /* Give the callbacks with which the state is kept on disk; NULL if there are no others. */
    void (*use_disk)(void *config, struct replica_machine_ops *out_ops);
};

struct replay_step {
    struct replica *replica;
    struct history_write_id id; /* without a position */
    uint64_t time_ms;
    uint64_t transaction;         /* a random number for the one that it commits; otherwise 0 */
    struct partition_slots slots; /* that its partition owns */
    /* False if a split's child repeats it, or if it is older than another partition's base. */
    bool is_original;
};

/* Follows a replay, which then writes no backup. The callbacks may suspend. */
struct replay_observer {
    uint64_t from_ms; /* the replay begins before this time, or as early as it can */
    void (*on_begin)(struct replay_observer *observer); /* again if it starts over on disk */
    void (*on_command)(struct replay_observer *observer, const struct replay_step *next);
    int (*on_end)(struct replay_observer *observer, const struct replay *replay, char out_why[512]);
};

struct replay_job {
    const struct replay_machine *machine;
    const char *history; /* a piece, or a folder of them */
    struct moment moment;
    const char *dir;       /* for temporary files; it is created and removed */
    const char *path;      /* of the backup. After a failure it may hold anything. */
    uint64_t memory_bytes; /* more data goes to tables in `dir`; 0: by the process's limit */
    struct replay_observer *observer; /* may be NULL */
};

struct replay_report {
    uint64_t time_ms; /* that was restored */
    /* Transactions of which a partition has lost its part in a recovery, as the cluster did. */
    uint64_t torn_count;
    uint64_t ahead_ms; /* for a time: by how much log time was ahead of the clocks then */
};

/* replay_print_report - on standard error, each line after "@program: ". Of a replay that has
 * failed it prints only the warnings. */
void replay_print_report(const char *program, const struct moment *moment,
                         const struct replay_report *report);

/* replay_backup - write the state at the moment as an ordinary backup. Suspends. **Returns** 0;
 * with @out_why, -SKEIN_ENOTFOUND if the history does not reach the moment; -SKEIN_ECORRUPT if a
 * piece is missing, damaged or foreign; -SKEIN_EREFUSED if it is another machine's; an error of the
 * state machine or the disk. */
int replay_backup(const struct replay_job *job, struct replay_report *out_report,
                  char out_why[512]) SKEIN_MUST_CHECK;

#endif
