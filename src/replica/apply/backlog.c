/* SPDX-License-Identifier: Apache-2.0 */
/* A machine on a slow disk may refuse entries for a while, or block on reads. The driver must not
 * wait for it, because it also sends and answers heartbeats. So it applies for at most a tick, and
 * the remaining committed entries wait here in order. Raft bounds their number. */
#include "base/mem.h"
#include "base/spare.h"
#include "base/units.h"
#include "raft/unloaded.h"
#include "replica/apply/apply.h"
#include "replica/apply/internal.h"
#include "replica/request/group_commit.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* The pause before a full machine is tried again. */
#define PAUSE_NS (5 * MS_NS)
/* A machine in memory applies for this long before the replies leave. The clients and the other
 * shards then work on the next commands while it applies the rest. */
#define TURN_NS UINT64_C(500000)

static bool
is_full(const struct replica *replica)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    if (replica->quarantine.cause != QUARANTINE_NONE || replica->digest.awaits_capture ||
        replica_is_held(replica))
        return true;
    if (replica->fence.is_disposable && !spare_allows_copy())
        return true;
    return ops->is_full && ops->is_full(replica->machine);
}

static void
ask_again_soon(struct replica *replica)
{
    uint64_t now_ns = skein_now_ns();
    if (replica->quarantine.cause == QUARANTINE_NONE) /* its end signals the replica */
        (void)group_commit_until(replica, now_ns + PAUSE_NS, now_ns);
}

uint64_t
backlog_turn_end_ns(const struct replica *replica)
{
    return skein_now_ns() +
           (persist_is_machines(replica) ? replica->host->options.tick_ns : TURN_NS);
}

bool
backlog_takes(struct replica *replica, const struct raft_entry *entries, size_t count,
              uint64_t turn_end_ns)
{
    struct backlog *backlog = &replica->backlog;
    uint64_t now_ns = skein_now_ns();
    bool full = is_full(replica);
    if (backlog->count == 0 && !full && now_ns < turn_end_ns)
        return false;
    for (size_t i = 0; i < count; i++) {
        skein_assert(backlog->count == 0 ||
                     entries[i].index == backlog->entries[backlog->count - 1].index + 1);
        mem_grow(&backlog->entries, &backlog->capacity, backlog->count, sizeof(entries[0]));
        backlog->entries[backlog->count] = entries[i];
        backlog->entries[backlog->count++].data = bytes_ref(entries[i].data);
    }
    if (full)
        ask_again_soon(replica);
    else
        replica_signal(replica);
    return true;
}

static void
drop(struct backlog *backlog)
{
    for (size_t i = 0; i < backlog->count; i++)
        bytes_unref(&backlog->entries[i].data);
    mem_free(backlog->entries);
    *backlog = (struct backlog){.logged_bytes = backlog->logged_bytes};
}

void
backlog_drop(struct replica *replica)
{
    drop(&replica->backlog);
    replica->backlog.logged_bytes = 0;
}

void
backlog_turn(struct replica *replica)
{
    struct backlog taken = replica->backlog;
    if (taken.count == 0) {
        if (taken.logged_bytes && !raft_has_ready(replica->raft) &&
            !raft_first_unloaded(replica->raft))
            replica->backlog.logged_bytes = 0;
        return;
    }
    /* Raft has accepted a snapshot that covers these entries. load_begin will drop them. */
    if (raft_entry_term(replica->raft, taken.entries[0].index) == 0)
        return;
    if (is_full(replica)) {
        ask_again_soon(replica);
        return;
    }
    replica->backlog = (struct backlog){.logged_bytes = taken.logged_bytes};
    apply_entries(replica, taken.entries, taken.count);
    drop(&taken);
}

void
backlog_note_logged(struct replica *replica, const struct raft_entry *entries, size_t count)
{
    /* Entries that are still to be read from the disk wait too. */
    if (count == 0 || (replica->backlog.count == 0 && !raft_first_unloaded(replica->raft)))
        return;
    for (size_t i = 0; i < count; i++)
        replica->backlog.logged_bytes += entries[i].data.count;
}
