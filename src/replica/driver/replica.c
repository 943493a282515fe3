/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and destroys the replica of one Raft group, and opens its state machine. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "core/why.h"
#include "replica/apply/internal.h"
#include "replica/apply/fatal.h"
#include "replica/apply/load.h"
#include "replica/driver/host.h"
#include "replica/driver/ready.h"
#include "replica/history/recorder.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "replica/state/replica.h"
#include "skein/group.h"

char *
replica_group_dir(const char *data_dir, uint32_t group)
{
    char *dir = mem_alloc(strlen(data_dir) + 32);
    if (group == 0)
        sprintf(dir, "%s", data_dir);
    else
        sprintf(dir, "%s/groups/%" PRIu32, data_dir, group);
    return dir;
}

struct replica *
replica_create(struct host *host, uint32_t group)
{
    struct replica *replica = mem_zalloc(sizeof *replica);
    replica->host = host;
    replica->group = replica->log_group = group;
    replica->reads.next_context = skein_random() >> 8;
    replica->edition = REPLICA_EDITION_FIRST;
    replica->dir = replica_group_dir(host->data_dir, group);
    skein_waitq_init(&replica->checkpoint.ended);
    skein_waitq_init(&replica->receive.wake);
    skein_waitq_init(&replica->digest.changed);
    recorder_init(replica);
    list_init(&replica->writes.durable);
    list_init(&replica->queue);
    list_init(&replica->parking.parked);
    list_init(&replica->sequence.held);
    skein_waitq_init(&replica->parking.begun);
    list_init(&replica->proposals);
    list_init(&replica->reads.batches);
    list_init(&replica->forwarded);
    list_init(&replica->remotes);
    return replica;
}

int
replica_open_machine(struct replica *replica, char out_why[512])
{
    const struct replica_options *options = &replica->host->options;
    int rc = sessions_open(&replica->sessions);
    struct why_collector reason;
    out_why[0] = '\0'; /* cleared, so that the check below sees whether a reason was given */
    why_collect(&reason);
    if (rc == 0)
        rc = options->machine_ops->open(&replica->machine, replica->dir, options->machine_config);
    why_collect(NULL);
    if (rc < 0 && !out_why[0])
        snprintf(out_why, 512, "%.150s: the state machine cannot be opened: %.320s", replica->dir,
                 why_collected(&reason, rc));
    if (rc == 0 && options->machine_ops->attach)
        options->machine_ops->attach(replica->machine, replica);
    return rc;
}

void
replica_destroy(struct replica *replica)
{
    progress_end(&replica->replay.task);
    /* No log write may be pending, because the log points into a write until it completes. */
    skein_assert(replica->writes.pending_count == 0);
    skein_assert(replica->host->ending && !replica->host->wal);
    driver_note_awaiting(replica);
    ready_drop_writes(replica);
    load_drop(replica);
    backlog_drop(replica);
    fatal_deinit(replica);
    recorder_deinit(replica);
    room_withdraw(replica);
    raft_close(replica->raft);
    if (replica->machine)
        replica->host->options.machine_ops->close(replica->machine);
    sessions_close(replica->sessions);
    mem_free(replica->quarantine.why);
    wire_writer_deinit(&replica->reads.report.usage_records);
    mem_free(replica->order.seen);
    mem_free(replica->dir);
    mem_free(replica);
}
