/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_SNAPSHOT_H
#define TXN_SNAPSHOT_H

#include "replica/txn/coordinator.h"

/*
 * A consistent snapshot of several partitions, for backups. While a transaction has a shared lock
 * on each whole partition, nothing is written, and every other transaction is applied everywhere or
 * nowhere. Reads go on.
 *
 * A partition whose edition has no transactions cannot be locked, and takes part in none. Its
 * edition may rise at any time, so it is asked again after the capture.
 */

struct txn_target {
    uint32_t partition, generation;
};

struct txn_snapshot {
    const struct txn_target *targets;
    uint32_t count;
    uint32_t attempt; /* from 0; later ones hold the locks for longer, if they need to */
    /* Called at most once, under the locks. Each replica must catch up with its leader before it
     * captures its state, and all that should take at most @patience_ns. */
    int (*capture)(void *arg, uint64_t patience_ns);
    void *arg;
};

/*
 * txn_hold_snapshot - **Returns** 0 if the captured states are consistent; -SKEIN_ESTALE if
 * they may not be, or if a generation is outdated; the error of `capture`; as txn_run. Suspends.
 */
int txn_hold_snapshot(struct txn_coordinator *coordinator, const struct txn_snapshot *snapshot,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
