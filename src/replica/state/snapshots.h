/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_SNAPSHOTS_H
#define REPLICA_STATE_SNAPSHOTS_H

#include "base/list.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/progress.h"
#include "raft/raft.h"
#include "replica/state/peers.h"
#include "skein/fiber.h"

/* The parts of a host and of a Raft group that concern checkpoints and snapshots. */

/* ---- snapshot/checkpoint.h ---- */

#define REPLICA_LOG_SAMPLES 128u

/* The total bytes logged up to an index. These samples convert keep_log_bytes to an index. */
struct log_sample {
    uint64_t index;
    uint64_t bytes;
};

/* The checkpoints of all Raft groups of a host. */
struct host_checkpoints {
    struct skein_list due; /* groups whose checkpoint may be due, in turn */
    struct skein_waitq wake;
    uint32_t backups_open;
};

/* One Raft group's last checkpoint, and what decides on the next. */
struct replica_checkpoint {
    uint64_t index;           /* the log is compacted up to this index */
    uint64_t persisted_index; /* last persisted by the machine itself; may exceed `index` */
    uint64_t begun_ns;        /* when the last one was begun, or the replica started */
    uint64_t file_index;      /* of the newest checkpoint file; 0: there is none */
    uint64_t file_bytes;      /* the content size of the last file; 0: none yet */
    uint64_t log_bytes, covered_log_bytes; /* logged in all, and up to the last checkpoint */
    struct log_sample samples[REPLICA_LOG_SAMPLES];
    uint32_t sample_count;
    int failure; /* the error of the last attempt, or 0 */
    uint64_t failures;
    /* The number of running streams (state_stream.h). Each wakes `ended` when it no longer uses the
     * state machine. */
    uint32_t stream_count;
    bool busy;
    bool is_claimed;        /* only the backup that holds the claim may begin a checkpoint */
    uint64_t claimed_index; /* the index that this backup has captured; 0 before that */
    bool wanted;            /* a checkpoint file has been requested */
    bool is_abandoned;      /* the file being written was only for a backup that is cancelled */
    bool persist_wanted;    /* a machine that persists itself has asked to do so */
    struct skein_list link; /* host_checkpoints.due */
    struct skein_waitq ended;
};

/* ---- snapshot/log_hold.h ---- */

struct log_hold {
    uint64_t index; /* the members that can still catch up from the log all have this entry */
    /* The index and term of the newest checkpoint at or before `index`. The log may no longer have
     * the entry at start_index. */
    uint64_t start_index, start_term;
    /* After disk space ran short, no log is held for absent members until all members have this
     * entry. */
    uint64_t resume_index;
    uint32_t transfer_count; /* the number of running transfers, which hold the log too */
    bool is_set;             /* whether the hold is in force in the write-ahead log */
};

/* ---- snapshot/transfer.h ---- */

/* The snapshots that a host is sending, of all its Raft groups (snapshot_send.c). */
struct host_sends {
    uint32_t active;
    uint32_t silent; /* active transfers whose receiver does not answer */
};

/* The most received chunks of a snapshot that may wait for the disk. This is twice the most that a
 * sender has in flight. */
#define REPLICA_CHUNKS_PENDING 128u

/* A snapshot coming in (snapshot_receive.c). */
struct snapshot_receive {
    uint32_t from;
    uint64_t transfer;    /* 0: none */
    uint64_t term;        /* of its sender */
    uint64_t progress_ns; /* when a chunk was last taken */
    struct checkpoint_identity file;
    struct raft_snapshot snapshot;
    struct checkpoint_receiver *receiver;
    struct early_load *early; /* NULL unless the transfer is loaded while it arrives */
    struct progress_task task;
    bool running;                  /* its fiber exists */
    bool busy;                     /* the fiber is verifying, syncing or loading a file */
    struct inbox_message *pending; /* allocated while the fiber exists */
    size_t pending_capacity;
    uint32_t pending_count;
    uint64_t ended[8]; /* transfers that are over */
    uint32_t ended_next;
    struct raft_snapshot installed; /* its file is durable, so Raft may accept it */
    struct skein_waitq wake;
};

#endif
