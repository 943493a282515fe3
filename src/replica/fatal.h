/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FATAL_H
#define REPLICA_FATAL_H

#include "base/wire.h"

/*
 * Handles log entries that crash the process when they are applied
 * (docs/design/recovery.md). A replica that has a crash log halts before such an entry.
 * These functions run on its shard, and do not suspend.
 */

struct replica;

#define FATAL_CAUSE_BYTES 256

struct fatal_halt {
    uint32_t group; /* the number of the Raft group or partition that has halted */
    uint64_t index;
    uint32_t death_count;
    uint32_t retry_in_s;           /* 0: the replica waits for fatal_retry */
    char cause[FATAL_CAUSE_BYTES]; /* the cause of the last crash */
};

/* fatal_is_halted - whether the replica has halted before a fatal entry. @out_halt is set only in
 * that case. */
bool fatal_is_halted(const struct replica *replica, struct fatal_halt *out_halt);
/* fatal_retry - let a halted replica apply its entry once more, which may end the process. */
void fatal_retry(struct replica *replica);
/* fatal_list_writes - append a line for each write that a recovery from this halted replica would
 * leave out. The lines name keys, or show the first bytes of a service's commands. */
void fatal_list_writes(struct replica *replica, struct wire_writer *out);

/* Describes the part of a fatal entry that a recovery did not apply. The recovery skipped all state
 * machine commands from position `first` on. It also skipped the writes of each transaction whose
 * commit is at a position from `first` to `last`. */
struct left_out {
    uint64_t index, term;
    uint32_t first, last; /* ordinals in the entry */
};

struct table;
/* left_out_find - whether the state with @registry descends from a recovery that left out entry
 * @index of @group in the Raft cluster @cluster. A replay of that log must leave out the same
 * writes. */
bool left_out_find(struct table *registry, const uint8_t cluster[16], uint32_t group,
                   uint64_t index, struct left_out *out_left_out);

#endif
