/* SPDX-License-Identifier: Apache-2.0 */
#include "base/sometimes.h"
#include "raft/internal.h"

/* CheckQuorum (thesis section 6.2): a leader that nobody answers must not go on leading. */
static bool
quorum_is_active(struct raft *raft)
{
    enum raft_ballot active[RAFT_MEMBERS_MAX];
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = &raft->peers[i];
        bool answers = p->id == raft->id || p->recent_active;
        active[i] = answers ? RAFT_BALLOT_GRANTED : RAFT_BALLOT_REFUSED;
        p->recent_active = p->id == raft->id;
    }
    return raft_quorum_vote(&raft->config, active) == RAFT_VOTE_WON;
}

void
raft_report_busy(struct raft *raft, uint64_t peer)
{
    struct raft_progress *p = raft->role == RAFT_LEADER ? raft_peer(raft, peer) : NULL;
    if (p)
        p->recent_active = true;
}

/* A peer lags once a round of replication takes it an election timeout, and until one takes it
 * half of that. */
static void
watch_laggards(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = raft_peer_at(raft, i);
        if (p->match >= p->round_index) {
            p->lags &= 2 * p->round_ticks >= raft->options.election_ticks;
            p->round_index = raft_log_last(&raft->log);
            p->round_ticks = 0;
        } else if (p->round_ticks < raft->options.election_ticks &&
                   ++p->round_ticks == raft->options.election_ticks) {
            sometimes("raft.voter_lags_beside_witness");
            p->lags = true;
            raft_send_appends(raft);
        }
    }
}

static void
tick_leader(struct raft *raft)
{
    if (raft->options.witnesses_trail && raft_config_count(&raft->config, RAFT_WITNESS))
        watch_laggards(raft);
    if (raft->pace_tick_bytes)
        raft_pace_tick(raft);
    raft->heartbeat_elapsed++;
    if (raft_quiesce_tick(raft))
        return;
    if (++raft->election_elapsed >= raft->options.election_ticks) {
        raft->election_elapsed = 0;
        if (raft->options.check_quorum && !quorum_is_active(raft) &&
            !buggify("raft.leader_lingers")) {
            sometimes("raft.leader_lost_quorum");
            raft_become_follower(raft, raft->term, RAFT_NONE);
            return;
        }
        sometimes_if(raft->transferee != RAFT_NONE, "raft.transfer_timed_out");
        raft->transferee = RAFT_NONE;
        /* Refused while it was in progress; who knows when the next entry comes. */
        if (!raft->options.etcd_rules)
            raft_config_maybe_leave(raft);
    }
    if (raft->heartbeat_elapsed >= raft->options.heartbeat_ticks) {
        raft->heartbeat_elapsed = 0;
        raft_send_heartbeats(raft);
    }
}

void
raft_set_election_timeout(struct raft *raft, uint32_t ticks)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    skein_assert(ticks > 0);
    raft->election_timeout = ticks;
}

void
raft_tick(struct raft *raft)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    if (raft->asleep)
        return;
    if (raft->promise_ticks)
        raft->promise_ticks--;
    if (raft->role == RAFT_LEADER) {
        tick_leader(raft);
        return;
    }
    raft_failover_tick(raft);
    if (raft->election_elapsed < UINT32_MAX)
        raft->election_elapsed++;
    /* With the shortest timeout, candidates collide. */
    if (raft->election_elapsed == raft->options.election_ticks && buggify("raft.early_election"))
        raft->election_timeout = raft->election_elapsed;
    if (raft->election_elapsed >= raft->election_timeout && raft_promotable(raft)) {
        raft->election_elapsed = 0;
        raft_start_campaign(raft, false);
    }
}
