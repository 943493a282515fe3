/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_FATAL_H
#define REPLICA_STATE_FATAL_H

#include "core/fiber/crash.h"
#include "replica/fatal.h"

/* The parts of a host and of a Raft group that concern crashes (apply/fatal.h). */

struct raft_entry;

/* What the host's state machines are doing, for the record of a crash. */
struct host_running {
    const struct replica *replica; /* the replica that is applying `entry` */
    const struct raft_entry *entry;
    uint32_t ordinal;
    /* The request that waits for the running command, or that is being queried or resolved. */
    const struct request *request;
};

/* A log entry that was being applied when one or more earlier processes of this node died. */
struct suspect {
    struct left_out entry;
    uint32_t death_count, crash_count;
    bool has_just_crashed; /* the last death was a crash */
    uint64_t build;        /* the build of the program that died last */
    char cause[FATAL_CAUSE_BYTES];
};

struct replica_fatal {
    /* Entries up to this index are watched: each is checked against `suspects`, and noted in `slot`
     * while it is applied. */
    uint64_t watched_index;
    uint64_t replayed_index;           /* the log's last index when this process started */
    volatile struct crash_entry *slot; /* NULL unless a watched entry is being applied */
    struct suspect *suspects;
    size_t count, capacity;
    uint64_t counted_death; /* the crash_death.id of the last death that was counted */
    uint64_t halted_index;  /* the entry at which the replica has halted; 0 if it has not */
    uint64_t retry_ns;      /* when to try that entry again; SKEIN_NEVER if only on request */
    uint64_t excused_index; /* an entry that this process tries however many deaths it has caused */

    /* The remaining fields are used only by a recovery that leaves out fatal entries. */

    /* What to leave out of the entry that is being applied; or NULL. */
    const struct left_out *leaving;
    struct wire_writer *lost_writes;
    bool has_left_out;
};

#endif
