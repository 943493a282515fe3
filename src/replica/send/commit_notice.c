/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/send/send.h"

#include "replica/send/deferred_append.h"
#include "skein/shard.h"

#define PAUSE_NS UINT64_C(1000000)

/* Writes that are spread over several Raft groups reach each of them less often. */
static uint64_t
pause_ns(const struct host *host)
{
    return host->group_count == 1 ? PAUSE_NS : DEFERRED_APPEND_PERIOD_NS;
}

void
commit_notice_on_entries(struct replica *replica)
{
    const struct host *host = replica->host;
    /* The clients of a partition wait at its leader, whichever node they use. */
    if (host->peer_count == 0 || host->options.is_partition)
        return;
    replica->commit_notice = (struct commit_notice){
        .is_owed = true,
        .is_lone = !replica->commit_notice.is_owed &&
                   skein_now_ns() - host->schedule.all_committed_ns >= pause_ns(host)};
}

uint64_t
commit_notice_due_ns(struct replica *replica)
{
    struct commit_notice *notice = &replica->commit_notice;
    if (!notice->is_owed)
        return SKEIN_NEVER;
    if (notice->due_ns == 0) {
        struct raft_figures log = raft_figures(replica->raft);
        if (log.commit < log.last_index)
            return SKEIN_NEVER;
        uint64_t now_ns = replica->host->schedule.all_committed_ns = skein_now_ns();
        notice->due_ns = notice->is_lone ? now_ns : now_ns + pause_ns(replica->host);
    }
    /* Requests that wait for a group commit are about to carry the news. */
    return list_is_empty(&replica->queue) ? notice->due_ns : SKEIN_NEVER;
}

void
commit_notice_send(struct replica *replica)
{
    replica->commit_notice = (struct commit_notice){0};
    raft_send_commit(replica->raft);
}
