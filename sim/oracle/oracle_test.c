/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: an oracle says what must not be, and nothing else: a leader lacks an entry only when that
 * was committed in a term before its own, whatever the entry's own term is; and a vote may be
 * repeated, not changed.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "sim/oracle/oracle.h"

#define INDEX 422
#define ENTRY_TERM 20

struct fixture {
    struct sim_cluster cluster;
    struct oracle_group known;
    struct replica replica;
    struct oracle_view view;
};

/* Node 1 begins to lead in @term with an empty log; another one, in term @seen_in, has applied an
 * entry of ENTRY_TERM. */
static enum sim_verdict
leads_without(uint64_t term, uint64_t seen_in)
{
    struct fixture *fixture = mem_zalloc(sizeof(*fixture));
    struct raft_options options = {.id = 1, .seed = 1};
    struct oracle_view *view = &fixture->view;
    sim_trace_init(&fixture->cluster.world.trace, &fixture->cluster.world.now_ns, NULL);
    assert_int_equal(raft_open(&fixture->replica.raft, &options), 0);
    *oracle_seen_at(&fixture->known, INDEX) =
        (struct seen){.node = 2, .term = ENTRY_TERM, .within_term = seen_in};
    view->cluster = &fixture->cluster;
    view->known = &fixture->known;
    view->number = 1;
    view->replica = &fixture->replica;
    raft_status(fixture->replica.raft, &view->status);
    view->status.role = RAFT_LEADER;
    view->status.hard_state.term = term;
    oracle_completeness(view);
    enum sim_verdict verdict = fixture->cluster.verdict;
    raft_close(fixture->replica.raft);
    mem_free(fixture->known.applied);
    mem_free(fixture);
    return verdict;
}

/* As in seed 4807 of three nodes: elected for term 21, its votes came when term 22 had committed
 * what term 20 had left behind. */
static void
a_late_leader_may_lack_what_came_after_its_election(void **state)
{
    assert_int_equal(leads_without(21, 22), SIM_PASSED);
    assert_int_equal(leads_without(22, 22), SIM_PASSED);
}

static void
a_leader_has_what_was_committed_before(void **state)
{
    assert_int_equal(leads_without(23, 22), SIM_SAFETY);
    assert_int_equal(leads_without(21, ENTRY_TERM), SIM_SAFETY);
}

static enum sim_verdict
votes_again(struct raft_message first, struct raft_message second)
{
    struct sim_cluster *cluster = mem_zalloc(sizeof(*cluster));
    cluster->oracle = mem_zalloc(sizeof(*cluster->oracle));
    sim_trace_init(&cluster->world.trace, &cluster->world.now_ns, NULL);
    oracle_vote(cluster, 1, 0, &first);
    assert_int_equal(cluster->verdict, SIM_PASSED);
    oracle_vote(cluster, 1, 0, &second);
    enum sim_verdict verdict = cluster->verdict;
    mem_free(cluster->oracle);
    mem_free(cluster);
    return verdict;
}

static void
one_vote_a_term(void **state)
{
    const struct raft_message vote = {.type = RAFT_VOTE_RESPONSE, .from = 11, .to = 12, .term = 5};
    struct raft_message other = vote;
    assert_int_equal(votes_again(vote, other), SIM_PASSED);
    other.to = 13;
    assert_int_equal(votes_again(vote, other), SIM_SAFETY);
    other.reject = true;
    assert_int_equal(votes_again(vote, other), SIM_PASSED);
    other.reject = false;
    other.term = 6;
    assert_int_equal(votes_again(vote, other), SIM_PASSED);
    other.term = 5;
    other.from = 21; /* another disk of this node */
    assert_int_equal(votes_again(vote, other), SIM_PASSED);
    other = (struct raft_message){.type = RAFT_VOTE, .from = 11, .to = 12, .term = 5};
    assert_int_equal(votes_again(vote, other), SIM_SAFETY);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_late_leader_may_lack_what_came_after_its_election),
        cmocka_unit_test(a_leader_has_what_was_committed_before),
        cmocka_unit_test(one_vote_a_term),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
