/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/internal.h"

/* Section 5.4.1: the later last term, then the longer log. */
static bool
up_to_date(const struct raft *raft, const struct raft_message *m)
{
    uint64_t last_term = raft_log_last_term(&raft->log);
    if (raft_repair_refuses(raft, m->log_term, m->index) &&
        !mutation_on(MUTATION_VOTE_DURING_REPAIR)) {
        sometimes_if(raft_repairing(raft), "raft.vote_refused_by_repair");
        return false;
    }
    if (mutation_on(MUTATION_VOTE_FOR_SHORTER) ||
        (mutation_on(MUTATION_VOTE_FOR_LONGER) && m->index > raft_log_last(&raft->log)))
        return true;
    sometimes_if(m->log_term < last_term && m->index > raft_log_last(&raft->log),
                 "raft.candidate_with_longer_stale_log");
    if (m->log_term != last_term)
        return m->log_term > last_term;
    return m->index >= raft_log_last(&raft->log);
}

/* Without a leader, elections are the only way to hear that a change of members is in force. */
static void
learn_commit(struct raft *raft, uint64_t index, uint64_t term)
{
    if (raft->role != RAFT_LEADER && raft_log_matches(&raft->log, index, term)) {
        sometimes_if(index > raft->log.commit, "raft.commit_learned_from_vote");
        raft_commit_to(raft, index);
    }
}

int
raft_on_vote(struct raft *raft, const struct raft_message *m)
{
    bool pre = m->type == RAFT_PRE_VOTE;
    /* The sender yields when this node's own request arrives. */
    if (pre && raft_failover_goes_first(raft, m))
        return 0;
    bool may_vote = raft->vote == m->from || mutation_on(MUTATION_VOTE_TWICE) ||
                    (raft->vote == RAFT_NONE && raft->leader == RAFT_NONE) ||
                    (pre && m->term > raft->term);
    sometimes_if(!pre && !may_vote, "raft.second_candidate_in_term");
    /* Also of who knows no configuration yet, or another one: whoever asks counts it as a voter,
     * and may need its vote before it can tell it. */
    bool granted = may_vote && up_to_date(raft, m);
    /* With the longer log this node has to stand itself, and may not know that the sender votes. */
    if (!granted)
        learn_commit(raft, m->commit, m->reject_hint);
    struct raft_message answer = {
        .type = pre ? RAFT_PRE_VOTE_RESPONSE : RAFT_VOTE_RESPONSE,
        .to = m->from,
        /* A granted pre-vote is for the term asked for; a refusal tells our own. */
        .term = granted ? m->term : raft->term,
        .reject = !granted,
    };
    if (!granted && !raft->options.etcd_rules) {
        answer.index = raft->log.commit;
        answer.log_term = raft_log_term(&raft->log, raft->log.commit);
    }
    if (granted && pre && mutation_on(MUTATION_PRE_VOTE_IS_CONTACT))
        raft->election_elapsed = 0;
    if (granted && pre)
        raft_failover_yield(raft);
    if (granted && !pre) {
        raft->election_elapsed = 0;
        raft->vote = m->from;
    }
    raft_send(raft, answer);
    return 0;
}

int
raft_on_vote_response(struct raft *raft, const struct raft_message *m)
{
    bool pre = m->type == RAFT_PRE_VOTE_RESPONSE;
    /* A removed node with a longer log stands for no election and refuses its vote to those who
     * have not heard that its removal is committed, and so go on asking it: let them hear.
     */
    if (m->reject)
        learn_commit(raft, m->index, m->log_term);
    /* Answers to a pre-vote are never votes, nor the other way round. */
    if (raft->role != (pre ? RAFT_PRE_CANDIDATE : RAFT_CANDIDATE))
        return 0;
    /* One to an earlier round is none to this one; etcd counts it. */
    if (pre && !m->reject && m->term != raft->term + 1 && !raft->options.etcd_rules) {
        sometimes("raft.pre_vote_of_earlier_round");
        return 0;
    }
    raft_count_ballot(raft, m->from, !m->reject);
    return 0;
}
