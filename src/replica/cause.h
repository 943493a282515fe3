/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CAUSE_H
#define REPLICA_CAUSE_H

#include <stdint.h>

/*
 * The entries of other partitions from which a partition's state follows, as a delivered message
 * follows from its sending. Only a restore to a moment reads them. Its replay begins at
 * checkpoints, which no longer have the commands that named those entries
 * (docs/design/recovery.md).
 *
 * The latest cause in each partition is kept, as replicated state in the session table:
 *
 *   "px" | u32 partition -> u64 index | u64 the log time at which it was noted
 */

/* A recovery can set a partition's index back. A cause that this much time has not confirmed is
 * therefore taken to be lost. */
#define CAUSE_LOST_MS UINT64_C(600000)

struct cause {
    uint32_t partition;
    uint64_t index, time_ms;
};

struct replica;

/* cause_note - call this while an entry is applied. An index of 0 is no cause. */
void cause_note(const struct replica *replica, struct cause cause);
/* cause_each - visit what has been noted. */
void cause_each(const struct replica *replica, void (*visit)(void *arg, struct cause cause),
                void *arg);

#endif
