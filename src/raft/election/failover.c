/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fast failover: an election without the timeout, on evidence that the leader's process has ended.
 *
 * The evidence may be false, so it changes only when this node asks for pre-votes and grants them.
 *
 * - A node without evidence of its own ignores pre-votes as before. Deposing a leader therefore
 *   takes evidence on a majority.
 * - The promise behind a lease (lease.c) is never shortened.
 * - The election timeout runs on, and takes over if this attempt fails.
 *
 * All followers get the evidence at nearly the same time, so no random timeout keeps them apart.
 * Instead the one with the best log stands, and among equals the one with the lowest id.
 */
#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/internal.h"

/* The time that another node gets to go first. Only the second tick is sure to be a full one. */
#define YIELD_TICKS 2u

static bool
is_active(const struct raft *raft)
{
    return raft->failover.left_ticks > 0 && raft->failover.term == raft->term &&
           raft->leader == RAFT_NONE;
}

static void
stand_if_due(struct raft *raft)
{
    if (!is_active(raft) || raft->failover.wait_ticks > 0)
        return;
    if (raft->role == RAFT_PRE_CANDIDATE)
        raft_repeat_pre_vote(raft);
    else
        raft_start_campaign(raft, false);
}

/* A peer's evidence came first. A witness never asks in turn, so that peer would lose a tick. */
static void
answer_ignored_pre_vote(struct raft *raft)
{
    struct raft_message request = raft->failover.ignored;
    if (raft->failover.ignored_ticks == 0)
        return;
    sometimes("raft.pre_vote_before_evidence");
    raft->failover.ignored_ticks = 0;
    raft_step(raft, &request);
}

void
raft_report_down(struct raft *raft, uint64_t peer)
{
    const struct raft_options *options = &raft->options;
    struct raft_failover *failover = &raft->failover;
    skein_assert(raft->magic == RAFT_MAGIC && peer != RAFT_NONE);
    skein_assert(options->pre_vote && options->check_quorum && !options->lease_reads);
    if (raft->role != RAFT_FOLLOWER || raft->leader != peer)
        return;
    if (mutation_on(MUTATION_FAILOVER_BREAKS_LEASE))
        raft->promise_ticks = 0;
    sometimes_if(raft->promise_ticks > 0, "raft.failover_awaits_lease");
    raft_wake(raft);
    raft->leader = RAFT_NONE;
    raft_reads_drop(raft);
    failover->leader = peer;
    failover->term = raft->term;
    failover->wait_ticks = raft->promise_ticks + YIELD_TICKS * options->election_rank;
    failover->left_ticks = failover->wait_ticks + options->election_ticks;
    answer_ignored_pre_vote(raft);
    stand_if_due(raft);
}

void
raft_failover_tick(struct raft *raft)
{
    struct raft_failover *failover = &raft->failover;
    if (failover->ignored_ticks > 0)
        failover->ignored_ticks--;
    if (failover->left_ticks == 0)
        return;
    if (raft->leader != RAFT_NONE) {
        sometimes_if(failover->term == raft->term, "raft.evidence_was_false");
        failover->left_ticks = 0;
        return;
    }
    failover->left_ticks--;
    if (failover->wait_ticks > 0)
        failover->wait_ticks--;
    stand_if_due(raft);
}

void
raft_failover_note_ignored(struct raft *raft, const struct raft_message *m)
{
    if (m->type != RAFT_PRE_VOTE || raft->role != RAFT_FOLLOWER)
        return;
    raft->failover.ignored = *m;
    raft->failover.ignored.entries = NULL;
    raft->failover.ignored.snapshot = NULL;
    raft->failover.ignored_ticks = YIELD_TICKS;
}

bool
raft_failover_goes_first(const struct raft *raft, const struct raft_message *m)
{
    return is_active(raft) && raft->role == RAFT_PRE_CANDIDATE && raft->id < m->from &&
           m->term == raft->term + 1 && m->index == raft_log_last(&raft->log) &&
           m->log_term == raft_log_last_term(&raft->log);
}

void
raft_failover_yield(struct raft *raft)
{
    if (!is_active(raft))
        return;
    sometimes_if(raft->role == RAFT_PRE_CANDIDATE, "raft.failover_yields");
    /* A pre-candidate differs only in its role. raft_become_follower would restart the timeout. */
    raft->role = RAFT_FOLLOWER;
    if (raft->failover.wait_ticks < YIELD_TICKS)
        raft->failover.wait_ticks = YIELD_TICKS;
}

void
raft_failover_on_elected(struct raft *raft)
{
    struct raft_progress *former = raft_peer(raft, raft->failover.leader);
    if (raft->failover.left_ticks > 0 && former && raft->options.witnesses_trail) {
        sometimes("raft.elected_on_evidence");
        /* A witness would otherwise trail the former leader for an election timeout (tick.c). */
        former->lags = true;
        former->round_index = raft_log_last(&raft->log);
        former->round_ticks = raft->options.election_ticks;
    }
    raft->failover = (struct raft_failover){0};
}
