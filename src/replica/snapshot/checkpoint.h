/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_CHECKPOINT_H
#define REPLICA_SNAPSHOT_CHECKPOINT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/pace.h"
#include "skein/fiber.h"

/* Checkpoints that are written at once, each of another group. */
#define REPLICA_CHECKPOINTERS 2u

struct replica;

/* ---- checkpoint.c ---- */
/* checkpoint_run - one of the fibers that take the checkpoints of all groups, in turn. */
void checkpoint_run(void *arg);
/* checkpoint_run_claimed - a fiber that writes a claimed group's file at once. It is `busy`. */
void checkpoint_run_claimed(void *arg);
/* checkpoint_describe - the header of a checkpoint of now. */
void checkpoint_describe(const struct replica *replica, struct checkpoint_info *out_info);
/* checkpoint_note_applied - the log grew: @bytes at @index. */
void checkpoint_note_applied(struct replica *replica, uint64_t index, uint64_t bytes);

/* ---- checkpoint_policy.c ---- */
/* checkpoint_is_time - the log has grown enough, in bytes or entries, or is old enough, or the
 * machine's memory wants it. */
bool checkpoint_is_time(const struct replica *replica);
/* checkpoint_interval_end_ns - when one is due by time alone, or SKEIN_NEVER. */
uint64_t checkpoint_interval_end_ns(const struct replica *replica);
/* How fast one checkpoint is written and its predecessor is removed. */
struct checkpoint_pace {
    const struct replica *replica;
    bool is_wanted; /* somebody waits for it */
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
/* checkpoint_keep_from - where the log begins behind a checkpoint at @index, when it had
 * @bytes_at_index; up to @index + 1. */
uint64_t checkpoint_keep_from(const struct replica *replica, uint64_t index,
                              uint64_t bytes_at_index);
void checkpoint_forget_marks(struct replica *replica, uint64_t before);
/* checkpoint_note_log - count @bytes of the entry at @index. */
void checkpoint_note_log(struct replica *replica, uint64_t index, uint64_t bytes);

#endif
