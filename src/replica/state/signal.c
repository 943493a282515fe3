/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/state/signal.h"

#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "skein/unstable/shard.h"

void
driver_wake(struct driver *driver)
{
    if (driver->is_woken || driver->idle_count == 0)
        return;
    driver->is_woken = true;
    skein_wake_one(&driver->wake);
}

void
driver_signal(struct host *host)
{
    struct host_schedule *schedule = &host->schedule;
    if (schedule->is_signalled)
        return;
    schedule->is_signalled = true;
    if (!schedule->is_attached || schedule->is_in_round)
        return;
    list_push_back(&host->driver->due, &schedule->due_link);
    driver_wake(host->driver);
}

/* An acknowledgement is one completion, and many clients may be waiting behind it. */
void
driver_note_awaiting(struct replica *replica)
{
    bool awaits = !list_is_empty(&replica->proposals) || !list_is_empty(&replica->reads.batches) ||
                  !list_is_empty(&replica->forwarded);
    if (awaits != replica->awaits)
        skein_hurry(awaits);
    replica->awaits = awaits;
}

void
replica_signal(struct replica *replica)
{
    struct host *host = replica->host;
    if (!replica->ready)
        list_push_back(&host->schedule.ready, &replica->ready_link);
    if (!replica->awake)
        list_push_back(&host->schedule.awake, &replica->awake_link);
    replica->ready = replica->awake = true;
    /* A running round either gives the group its turn, or finds it ready when it ends. */
    if (!host->schedule.is_in_round)
        driver_signal(host);
}

void
replica_wake(struct replica *replica)
{
    if (!replica->raft || !raft_asleep(replica->raft))
        return;
    raft_wake(replica->raft);
    replica_signal(replica);
}

void
checkpoint_signal(struct replica *replica)
{
    struct host *host = replica->host;
    if (replica->checkpoint.busy || list_is_linked(&replica->checkpoint.link))
        return;
    list_push_back(&host->checkpoints.due, &replica->checkpoint.link);
    skein_wake_one(&host->checkpoints.wake);
}

void
replica_want_checkpoint(struct replica *replica)
{
    if (persist_is_machines(replica))
        replica->checkpoint.persist_wanted = true;
    else
        replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
}
