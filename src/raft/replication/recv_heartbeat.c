/* SPDX-License-Identifier: Apache-2.0 */
#include <skein/error.h>

#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/internal.h"

int
raft_follow_commit(struct raft *raft, const struct raft_message *m)
{
    uint64_t last = raft_log_last(&raft->log);
    if (m->commit <= raft->log.commit)
        return 0;
    if (m->commit <= last && !raft_repairing(raft)) {
        raft_commit_to(raft, m->commit);
        return 0;
    }
    if (mutation_on(MUTATION_COMMIT_BEYOND_APPEND) && !raft_repairing(raft)) {
        raft_commit_to(raft, last);
        return 0;
    }
    /* The leader believes that this node has more entries than it does, so the disk has lost
     * them. */
    if (raft->options.etcd_rules)
        return -SKEIN_EPROTO;
    sometimes("raft.follower_lost_entries");
    raft_repair_ask(raft, m->from);
    return 0;
}

int
raft_on_heartbeat(struct raft *raft, const struct raft_message *m)
{
    raft->is_left_behind = m->reject;
    if (raft_quiesce_on_heartbeat(raft, m))
        return 0;
    raft->replicated_index = m->reject_hint;
    bool sleep = m->context == RAFT_CONTEXT_SLEEP;
    /* Echo the leader's timestamp only if this node makes the lease promise, because the leader
     * takes the echo as that promise (lease.c). */
    bool promised = raft->options.lease_ns && !sleep;
    raft_send(raft, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                          .to = m->from,
                                          .index = promised ? m->index : 0,
                                          .context = sleep ? 0 : m->context});
    return raft_follow_commit(raft, m);
}

/* Returns whether to skip the empty append that normally follows a heartbeat response. On a slow
 * link, empty appends would pile up behind a large entry. So while the follower has a backlog and
 * does not advance, only the 1st, 2nd, 4th, 8th ... response triggers an empty append. */
static bool
skips_empty_append(struct raft_progress *p)
{
    if (!raft_progress_has_backlog(p))
        return false;
    p->stalled_beats++;
    return (p->stalled_beats & (p->stalled_beats - 1)) != 0;
}

int
raft_on_heartbeat_response(struct raft *raft, const struct raft_message *m)
{
    if (raft->role != RAFT_LEADER)
        return 0;
    struct raft_progress *p = raft_peer(raft, m->from);
    if (!p)
        return 0;
    if (m->context > raft->read_seq_last)
        return -SKEIN_EPROTO;
    p->recent_active = true;
    p->paused = false;
    raft_lease_on_answer(raft, p, m->index);
    /* If the window is full, the append sent here is empty. The answer to it reveals whether all
     * appends in the window were lost. */
    if (skips_empty_append(p))
        raft_send_one(raft, p);
    else if (p->match < raft_log_last(&raft->log) || p->state == RAFT_PROBE)
        raft_send_append(raft, p);
    /* Repeat the request to campaign during a leadership transfer, because writes are held until
     * the transfer ends. The successor may have missed the request, or may have been loading a
     * snapshot. */
    if (!raft->options.etcd_rules)
        raft_transfer_maybe_finish(raft, p);
    sometimes_if(m->context > 0 && m->context < raft_reads_seq(raft),
                 "raft.reply_to_earlier_read_round");
    uint64_t round = mutation_on(MUTATION_REPLY_OF_OLD_ROUND) ? raft->read_seq_last : m->context;
    if (round > p->read_seq) {
        p->read_seq = round;
        raft_reads_settle(raft);
    }
    return 0;
}
