/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replica votes, follows and leads meanwhile, and the driver applies the entries as it does any
 * others. The fiber here reads one step ahead of it, and drops what it has applied.
 *
 * Invariant: the fiber waits only for entries that this replica can apply on its own. An entry that
 * is not committed may have to be sent to a peer first, and a halted replica applies nothing.
 */
#include "replica/recovery/log_reload.h"

#include <stdio.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "disk/wal/wal_reload.h"
#include "raft/inspect.h"
#include "raft/unloaded.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/transfer.h"
#include "skein/error.h"
#include "skein/shard.h"

#define LOADED_BYTES_MAX (UINT64_C(8) << 20)
#define STEP_BYTES_MAX (UINT64_C(1) << 20)
/* The fiber polls, so that applying an entry need not look for it. */
#define LOOK_NS (1 * MS_NS)

struct log_reload {
    struct replica *replica;
    struct wal_reload *reader;
};

/* Small segments lower both limits, because they show that the node is meant to be small. */
uint64_t
log_reload_loaded_bytes_max(const struct host *host)
{
    if (host->group_count > 1)
        return 0;
    return amount_min(host->options.segment_bytes / 8, LOADED_BYTES_MAX);
}

static uint64_t
step_bytes(const struct host *host)
{
    return amount_min(host->options.segment_bytes / 8, STEP_BYTES_MAX);
}

static bool
is_over(const struct replica *replica)
{
    return replica->host->ending || skein_cancelled() || replica->phase == REPLICA_FAILED ||
           raft_first_unloaded(replica->raft) == 0;
}

static int
load_step(const struct log_reload *reload, char out_why[512])
{
    struct replica *replica = reload->replica;
    const uint64_t bytes_max = step_bytes(replica->host);
    for (uint64_t bytes = 0; bytes < bytes_max && !is_over(replica);) {
        struct wal_group_recovery run;
        int rc = wal_reload_next(reload->reader, bytes_max, &run, out_why);
        if (rc < 0)
            return rc;
        for (size_t i = 0; i < run.entry_count; i++) {
            raft_load_entry(replica->raft, &run.entries[i]);
            bytes += run.entries[i].data.count;
        }
        if (run.entry_count == 0)
            skein_yield();
        wal_group_recovery_deinit(&run);
    }
    return 0;
}

static void
await_applied(struct replica *replica, uint64_t index)
{
    skein_yield();
    while (!is_over(replica) && !replica_is_halted(replica) &&
           replica->applied_index < amount_min(index, raft_figures(replica->raft).commit))
        (void)!skein_sleep(skein_deadline_in(LOOK_NS));
}

/* Raft would keep applied entries until it knows that every member has them, and just after a start
 * it knows nothing. A member that lacks them gets them from the disk. */
static void
drop_applied(struct replica *replica)
{
    if (replica->host->options.catchup_log_bytes == 0)
        return;
    uint64_t from = amount_min(replica->applied_index + 1, snapshot_send_keeps(replica));
    raft_drop_applied(replica->raft, from);
    checkpoint_forget_samples(replica, from);
}

static void
reload_main(void *arg)
{
    struct log_reload *reload = arg;
    struct replica *replica = reload->replica;
    char why[512];
    int rc = 0;
    while (rc == 0 && !is_over(replica)) {
        uint64_t loaded_index = raft_first_unloaded(replica->raft) - 1;
        drop_applied(replica);
        buggify_pause("recovery.slow_log_reload");
        rc = load_step(reload, why);
        if (rc == 0 && !replica->host->ending) {
            replica_signal(replica);
            await_applied(replica, loaded_index);
        }
    }
    /* The next start checks the log again, and repairs it if it is corrupt. */
    if (rc < 0 && !is_over(replica))
        host_fail(replica->host, rc, "%s", why);
    skein_shield(true);
    wal_reload_close(reload->reader);
    skein_shield(false);
    mem_free(reload);
}

int
log_reload_begin(struct replica *replica, char out_why[512])
{
    struct host *host = replica->host;
    uint64_t index = raft_first_unloaded(replica->raft);
    if (index == 0)
        return 0;
    sometimes("recovery.log_reloaded");
    struct log_reload *reload = mem_alloc(sizeof *reload);
    *reload = (struct log_reload){replica, wal_reload_open(host->wal, replica->log_group, index)};
    int rc = skein_spawn(&host->scope, "log reload", reload_main, reload, SKEIN_STACK_LARGE);
    if (rc == 0)
        return 0;
    wal_reload_close(reload->reader);
    mem_free(reload);
    snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}
