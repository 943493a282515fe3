/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_UNLOADED_H
#define RAFT_UNLOADED_H

#include "raft/raft.h"

/*
 * raft_open accepts *unloaded* entries, whose data is only on disk, so that a restart need not hold
 * a long log in memory. Such an entry is a normal one with its index, its term and its size. It
 * counts for elections and for matching logs, but is neither applied nor sent until the caller has
 * supplied its data. The core drops the unloaded entries that are already applied.
 */

static inline bool
raft_entry_is_unloaded(const struct raft_entry *entry)
{
    return entry->data.count > 0 && !entry->data.data;
}

/* raft_first_unloaded - the index of the first unloaded entry, or 0 if there is none. */
uint64_t raft_first_unloaded(const struct raft *raft);
/* raft_load_entry - supply the data of the first unloaded entry, and take a reference to it. Any
 * other @entry is ignored, such as one that the log has since replaced. */
void raft_load_entry(struct raft *raft, const struct raft_entry *entry);

#endif
