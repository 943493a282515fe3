/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_FATAL_H
#define REPLICA_APPLY_FATAL_H

#include "replica/state/replica.h"

/*
 * Detects fatal entries, which crash the process when they are applied
 * (docs/design/recovery.md). The apply loop makes these calls for each entry:
 *
 *   fatal_check -> fatal_enter -> fatal_at_command ... -> fatal_leave -> fatal_forget_passed
 *
 * Normally only the entries that were in the log at startup are watched, that is, recorded in the
 * crash log while they are applied. For other entries the calls cost only a few memory writes.
 */

#define FATAL_FILE_NAME "fatal"

/* ---- fatal.c ---- */

/* fatal_load - read the stored counts, and add the previous process's death if it was applying an
 * entry of this replica. Call it once the checkpoint is loaded. @last_index is the log's last
 * index. It returns no error, because an unusable file only costs further crashes. Suspends. */
void fatal_load(struct replica *replica, uint64_t last_index);
void fatal_deinit(struct replica *replica);
/* fatal_decode - parse the file's contents into @fatal. The result has no suspects if @data is
 * malformed or belongs to another @lineage. */
void fatal_decode(struct bytes data, uint64_t lineage, struct replica_fatal *fatal);

/* fatal_find - return the record of the deaths that this build of the program has had while
 * applying @entry, or NULL if there were none. */
const struct suspect *fatal_find(const struct replica *replica, const struct raft_entry *entry);
/* fatal_is_proven - whether the process has died at @suspect's entry often enough for the entry to
 * count as fatal. */
bool fatal_is_proven(const struct suspect *suspect);

static inline bool
fatal_watches(const struct replica *replica, const struct raft_entry *entry)
{
    return entry->index <= replica->fatal.watched_index;
}

/* fatal_check - halt and quarantine the replica if @entry is the next to be applied and has proved
 * fatal. Call it for the entries that fatal_watches selects. */
void fatal_check(struct replica *replica, const struct raft_entry *entry);
/* fatal_forget_passed - drop the death counts of the entries that have now been applied.
 * Suspends. */
void fatal_forget_passed(struct replica *replica);
/* fatal_tick - retry the fatal entry when that is due, or end the halt if the replica is past the
 * entry. Call it on each tick while halted_index is set. */
void fatal_tick(struct replica *replica, uint64_t now_ns);

void fatal_set_slot(struct replica *replica, const struct raft_entry *entry);
void fatal_clear_slot(struct replica *replica);

static inline void
fatal_enter(struct replica *replica, const struct raft_entry *entry)
{
    struct host_running *running = &replica->host->running;
    running->replica = replica;
    running->entry = entry;
    running->ordinal = 0;
    if (fatal_watches(replica, entry))
        fatal_set_slot(replica, entry);
}

/* fatal_at_command - record which command of the entry is about to run, for a crash report. @waiter
 * is the request that waits for that command, or NULL. */
static inline void
fatal_at_command(struct replica *replica, uint32_t ordinal, const struct request *waiter)
{
    replica->host->running.ordinal = ordinal;
    replica->host->running.request = waiter;
    if (replica->fatal.slot)
        replica->fatal.slot->ordinal = ordinal;
}

static inline void
fatal_leave(struct replica *replica)
{
    replica->host->running.request = NULL;
    if (replica->fatal.slot || replica->phase == REPLICA_FAILED)
        fatal_clear_slot(replica);
    replica->host->running.entry = NULL;
}

/* ---- running.c ---- */

/* running_activity - return the callbacks that tell a crash report what a host was executing. The
 * calling fiber must set the result's `subject` to the host that it works for. */
struct crash_activity running_activity(void);
/* running_place - return the position of @entry's first command, as the crash log records it. */
struct crash_entry running_place(const struct replica *replica, const struct raft_entry *entry);
/* running_machine_command - return the part of @command that is passed to the state machine. The
 * result is empty if the replica handles the whole command itself. */
struct bytes running_machine_command(struct bytes command, bool in_session);

/* ---- left_out.c; only in a recovery ---- */

/* left_out_begin - call this before applying each entry. **Returns** whether @entry is fatal, so
 * that the recovery leaves out some of its commands. */
bool left_out_begin(struct replica *replica, const struct raft_entry *entry);
/* left_out_takes - whether @command is left out, and so must not be applied. Call it only while
 * replica->fatal.leaving is set. */
bool left_out_takes(struct replica *replica, uint32_t ordinal, struct bytes command,
                    bool in_session);
/* left_out_end - write a record to the registry that says which commands were left out. */
void left_out_end(struct replica *replica);

#endif
