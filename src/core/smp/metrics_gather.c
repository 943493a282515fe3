/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "core/sched/internal.h"
#include "core/smp/call.h"
#include "obs/metric.h"
#include "skein/call.h"
#include "skein/metrics.h"

/* A shard yields to its other fibers after copying or merging this many series. */
#define SERIES_AT_ONCE 16

/*
 * One metrics snapshot for each shard. Each shard makes its own, and the caller reads them once all
 * calls have returned.
 */
struct gather {
    struct skein_snapshot **snapshots;
};

static void
take_here(struct skein_snapshot *snapshot)
{
    uint64_t cursor = 0, turn_end_ns = 0;
    while (skein_metrics_snapshot(skein_shard_metrics(), snapshot, &cursor, SERIES_AT_ONCE,
                                  skein_now_ns()))
        call_yield_own(&turn_end_ns);
}

static int64_t
take_there(void *arg)
{
    const struct gather *gather = arg;
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    take_here(snapshot);
    gather->snapshots[skein_shard_index()] = snapshot;
    return 0;
}

int
skein_metrics_gather(struct skein_snapshot *snapshot, uint64_t deadline_ns)
{
    OBJECT_CHECK(snapshot);
    unsigned count = skein_shard_count();
    if (count == 1) {
        take_here(snapshot);
        return 0;
    }
    struct gather gather = {.snapshots = mem_zalloc(count * sizeof(struct skein_snapshot *))};
    int rc = call_own_all(take_there, &gather, deadline_ns);
    uint64_t turn_end_ns = 0;
    for (unsigned i = 0; i < count; i++) {
        for (bool has_more = rc == 0; has_more; call_yield_own(&turn_end_ns))
            has_more = snapshot_move(snapshot, gather.snapshots[i], SERIES_AT_ONCE);
        skein_snapshot_close(gather.snapshots[i]);
    }
    mem_free(gather.snapshots);
    return rc;
}
