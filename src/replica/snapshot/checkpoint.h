/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_CHECKPOINT_H
#define REPLICA_SNAPSHOT_CHECKPOINT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/pace.h"
#include "skein/fiber.h"

/* How many Raft groups may write a checkpoint at the same time. */
#define REPLICA_CHECKPOINTERS 2u

struct replica;

/* ---- checkpoint.c ---- */
/* checkpoint_run - one of the fibers that take the checkpoints of all groups, in turn. */
void checkpoint_run(void *arg);
/* checkpoint_run_claimed - the fiber that writes a backup's checkpoint. The caller sets `busy`. */
void checkpoint_run_claimed(void *arg);
/* checkpoint_describe - the header for a checkpoint of the current state. */
void checkpoint_describe(const struct replica *replica, struct checkpoint_info *out_info);
/* checkpoint_note_applied - count the applied entry @index, which has @bytes, toward the log's
 * growth, and start a checkpoint if one is now due. */
void checkpoint_note_applied(struct replica *replica, uint64_t index, uint64_t bytes);

/* ---- checkpoint_policy.c ---- */
/* checkpoint_is_time - whether a checkpoint is due, by the log's size or age or at the machine's
 * request. */
bool checkpoint_is_time(const struct replica *replica);
/* checkpoint_lacks_room - whether one more checkpoint file of the current state would leave less
 * than the minimum of free disk space. */
bool checkpoint_lacks_room(const struct replica *replica);
/* checkpoint_interval_end_ns - when a checkpoint is due by time alone, or SKEIN_NEVER. */
uint64_t checkpoint_interval_end_ns(const struct replica *replica);
/* How fast one checkpoint is written and its predecessor is removed. */
struct checkpoint_pace {
    const struct replica *replica;
    bool is_wanted; /* the checkpoint was requested, so a caller waits for it */
    uint64_t begun_log_bytes;
    struct disk_pace disk;
};
void checkpoint_pace_init(struct checkpoint_pace *pace, const struct replica *replica,
                          uint64_t now_ns);
/* checkpoint_pace_write_ns - the pause after a piece of a file that now has @written_bytes. */
uint64_t checkpoint_pace_write_ns(struct checkpoint_pace *pace, uint64_t written_bytes,
                                  uint64_t now_ns);
/* checkpoint_pace_remove_ns - the pause after a part of an old file has been freed. */
uint64_t checkpoint_pace_remove_ns(struct checkpoint_pace *pace, uint64_t now_ns);
/* checkpoint_keep_from - the first entry to keep in memory after a checkpoint at @index, up to
 * which @bytes_at_index were logged. The result is at most @index + 1. */
uint64_t checkpoint_keep_from(const struct replica *replica, uint64_t index,
                              uint64_t bytes_at_index);
void checkpoint_forget_samples(struct replica *replica, uint64_t before);
/* checkpoint_note_log - add the @bytes of the entry at @index to the log's total size. */
void checkpoint_note_log(struct replica *replica, uint64_t index, uint64_t bytes);

#endif
