/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_FATAL_H
#define REPLICA_STATE_FATAL_H

#include "core/fiber/crash.h"
#include "replica/fatal.h"

/* The parts of a host and of a Raft group that concern crashes (apply/fatal.h). */

/* What the host's state machines are doing, for the record of a crash. */
struct host_running {
    const struct replica *replica; /* of the entry */
    const struct raft_entry *entry;
    uint32_t ordinal;
    const struct request *request; /* that waits for the command, or is being queried or resolved */
};

/* An entry at which processes have died. */
struct suspect {
    struct left_out entry;
    uint32_t death_count, crash_count;
    bool has_just_crashed; /* the last death was a crash */
    uint64_t build;        /* of the last death */
    char cause[FATAL_CAUSE_BYTES];
};

struct replica_fatal {
    uint64_t watched_index;            /* entries up to here are marked and checked */
    uint64_t replayed_index;           /* the end of the log at the start */
    volatile struct crash_entry *slot; /* NULL unless a watched entry is being applied */
    struct suspect *suspects;
    size_t count, capacity;
    uint64_t counted_death; /* crash_death.id */
    uint64_t halted_index;  /* 0: it has not halted */
    uint64_t retry_ns;      /* SKEIN_NEVER: when it is told */
    uint64_t excused_index; /* this process tries that entry whatever its count */
    /* In a recovery. */
    const struct left_out *leaving; /* of the entry that is being applied; else NULL */
    struct wire_writer *lost_writes;
    bool has_left_out;
};

#endif
