/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_FATAL_H
#define REPLICA_APPLY_FATAL_H

#include "replica/state/replica.h"

/*
 * How applying notices fatal entries (docs/design/0080-fatal-entries.md). For each entry:
 *
 *   fatal_check -> fatal_enter -> fatal_at_command ... -> fatal_leave -> fatal_forget_passed
 *
 * Only the entries that the log had at the start are watched. The others cost a few stores.
 */

#define FATAL_FILE_NAME "fatal"

/* ---- fatal.c ---- */

/* fatal_load - count the last death, once the checkpoint is loaded. @last_index: of the log. A file
 * that cannot be used only costs further crashes, so there is no error. Suspends. */
void fatal_load(struct replica *replica, uint64_t last_index);
void fatal_deinit(struct replica *replica);
/* fatal_decode - the file's contents. It has no suspects if malformed, or of another @lineage. */
void fatal_decode(struct bytes data, uint64_t lineage, struct replica_fatal *fatal);

/* fatal_find - NULL unless @entry is a suspect, and this build's. */
const struct suspect *fatal_find(const struct replica *replica, const struct raft_entry *entry);
/* fatal_is_proven - whether it has ended enough processes to count as fatal. */
bool fatal_is_proven(const struct suspect *suspect);

static inline bool
fatal_watches(const struct replica *replica, const struct raft_entry *entry)
{
    return entry->index <= replica->fatal.watched_index;
}

/* fatal_check - quarantine the replica if the watched @entry is the next one, and fatal. */
void fatal_check(struct replica *replica, const struct raft_entry *entry);
/* fatal_forget_passed - drop the counts of the entries that are applied. Suspends. */
void fatal_forget_passed(struct replica *replica);
/* fatal_tick - of a replica with a halted_index. */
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

/* @waiter may be NULL. */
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

/* running_activity - for a fiber that works for the host which it makes the subject. */
struct crash_activity running_activity(void);
/* running_place - @entry of the replica, at its first command. */
struct crash_entry running_place(const struct replica *replica, const struct raft_entry *entry);
/* running_machine_command - what the state machine would get of a command; empty if nothing. */
struct bytes running_machine_command(struct bytes command, bool in_session);

/* ---- left_out.c; only in a recovery ---- */

/* left_out_begin - before each entry. **Returns** whether some of its commands are left out. */
bool left_out_begin(struct replica *replica, const struct raft_entry *entry);
/* left_out_takes - while fatal.leaving is set: whether the command is not to be applied. */
bool left_out_takes(struct replica *replica, uint32_t ordinal, struct bytes command,
                    bool in_session);
/* left_out_end - record what was left out in the registry. */
void left_out_end(struct replica *replica);

#endif
