/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HISTORY_FOLDER_H
#define REPLICA_HISTORY_FOLDER_H

#include <stdatomic.h>

#include "replica/history/format.h"

/*
 * A node's folder of history, to which all its replicas add what they have applied
 * (docs/design/recovery.md). Its owner deletes old files, and decides when a base is stored.
 *
 * No write, checkpoint or snapshot ever waits for history, and no failure of it reaches a replica.
 * Whatever goes wrong leaves a gap.
 */

struct replica;

#define HISTORY_FOLDER_NAME "history"
#define HISTORY_TEMPORARY_NAME "base.tmp"

/* It is shared by all shards. */
struct history_folder {
    char *dir;
    /* Set by the owner. */
    atomic_bool is_on, is_closing;
    _Atomic uint64_t file_bytes_max, file_ms_max; /* then a replica begins another log file */
    /* Set by the replicas. */
    atomic_bool has_new_run; /* a chain has begun, or has a gap, and so needs a base */
    _Atomic uint64_t queued_bytes, written_bytes;
    _Atomic uint64_t state_bytes;   /* about what one base of each would take */
    _Atomic uint32_t failing_count; /* of those whose last write has failed */
};

/* These run on the replica's shard, and all but the first suspend. */

struct history_chain history_chain_of(const struct replica *replica);

/* history_flush - wait until what the replica has applied so far is in the folder, or is known to
 * be left out. **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED. */
int history_flush(struct replica *replica, uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct history_base_order {
    uint64_t index_min; /* the folder has the entries after this index */
    bool has_base;      /* there is one at newest_index, so only a later one is of use */
    uint64_t newest_index;
    bool wants_fresh;     /* an existing checkpoint will not do */
    bool only_if_changed; /* its only purpose is to let deleted data expire */
    bool is_lent;
    uint64_t bytes_max;
};

#define HISTORY_UNCHANGED 1

/* history_store_base - link a checkpoint into the folder, and if there is no fitting one, write it
 * first. Only one replica of a node may do that at a time. **Returns** 0;
 * HISTORY_UNCHANGED if none is needed; -SKEIN_ETOOBIG;
 * -EFBIG for a table on disk that is too large to be copied regularly; -SKEIN_EAGAIN if the replica
 * has no state now, or none that is newer; as replica_backup. */
int history_store_base(struct replica *replica,
                       const struct history_base_order *order) SKEIN_MUST_CHECK;

#endif
