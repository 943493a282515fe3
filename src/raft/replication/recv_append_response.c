/* SPDX-License-Identifier: Apache-2.0 */
#include <skein/error.h>

#include "base/link_window.h"
#include "base/sometimes.h"
#include "raft/internal.h"

static void
on_rejected(struct raft *raft, struct raft_progress *p, const struct raft_message *m)
{
    if (m->context == RAFT_CONTEXT_NEEDS_SNAPSHOT) {
        /* If match is above 0, the request is stale, because the peer has stored entries since. A
         * peer that lost its whole log sends RAFT_CONTEXT_SHORTER first. */
        sometimes_if(p->match > 0, "raft.late_snapshot_request");
        if (p->state == RAFT_SNAPSHOTTING || p->match)
            return;
        raft_progress_become_probe(p);
        p->needs_snapshot = true;
        raft_send_append(raft, p);
        return;
    }
    if (m->context == RAFT_CONTEXT_SHORTER) {
        raft_repair_on_asked(raft, p, m);
        return;
    }
    /* Skip the leader's entries whose terms are too high to match the follower's log (end of
     * section 5.3). */
    uint64_t hint = m->reject_hint;
    uint64_t unused;
    if (m->log_term > 0)
        hint = raft_log_hint(&raft->log, hint, m->log_term, &unused);
    /* Lowering the hint is safe, because it only resends entries that the follower has. */
    if (hint > raft->log.base_index && buggify("raft.probe_further_back"))
        hint--;
    if (raft_progress_rejected(p, m->index, hint))
        raft_send_append(raft, p);
}

static void
on_accepted(struct raft *raft, struct raft_progress *p, const struct raft_message *m)
{
    p->needs_snapshot = false;
    if (!raft_progress_update(p, m->index) && !(p->match == m->index && p->state == RAFT_PROBE))
        return;
    switch (p->state) {
    case RAFT_PROBE:
        raft_progress_become_replicate(p);
        break;
    case RAFT_SNAPSHOTTING:
        sometimes_if(p->match < raft->log.base_index, "raft.ack_below_log_during_snapshot");
        /* Resume normal replication if the follower has reached the start of the leader's log,
         * whether through the snapshot or in another way. */
        if (p->match >= raft->log.base_index)
            raft_progress_become_replicate(p);
        break;
    case RAFT_REPLICATE:
        raft_inflights_free_to(&p->inflights, m->index);
        p->stalled_beats = 0;
        if (p->catch_up)
            link_flow_ack(p->catch_up, m->index, raft->answer_ns);
        break;
    }
    if (p->match > raft->log.commit && raft_maybe_commit(raft)) {
        raft_reads_start(raft);
        raft_send_appends(raft);
    } else if (raft->leaving_index || (raft->options.witnesses_trail && !p->witness &&
                                       raft_config_count(&raft->config, RAFT_WITNESS))) {
        raft_send_appends(raft); /* witnesses may be waiting for this acknowledgement */
    } else if (raft->options.eager_sends && p->id != raft->id &&
               raft_progress_can_bump_commit(p, raft->log.commit)) {
        raft_send_append(raft, p);
    }
    raft_send_rest(raft, p);
    raft_transfer_maybe_finish(raft, p);
}

int
raft_on_append_response(struct raft *raft, const struct raft_message *m)
{
    if (raft->role != RAFT_LEADER)
        return 0;
    struct raft_progress *p = raft_peer(raft, m->from);
    if (!p)
        return 0; /* the sender is not a member */
    if (!m->reject && m->index > raft_log_last(&raft->log))
        return -SKEIN_EPROTO;
    p->recent_active = true;
    if (m->reject)
        on_rejected(raft, p, m);
    else
        on_accepted(raft, p, m);
    return 0;
}

void
raft_report_unreachable(struct raft *raft, uint64_t peer)
{
    struct raft_progress *p = raft->role == RAFT_LEADER ? raft_peer(raft, peer) : NULL;
    if (raft->leader == peer)
        raft_wake(raft); /* an unreachable leader can no longer wake this node */
    if (p && p->id != raft->id && p->state == RAFT_REPLICATE)
        raft_progress_become_probe(p);
}
