/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each of Raft's promises is named when it is broken, and what Raft allows is not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/audit_raft.h"
#include "sim/world/raft_judge.h"

#define PROMISE_NS 1000

static uint64_t now_ns;
static char complaint[256];
static struct audit_core cores[4];

static void
on_violation(void *owner, const char *why)
{
    if (!complaint[0])
        snprintf(complaint, sizeof(complaint), "%s", why);
}

/* A log is a string with the digit of each entry's term. */
static uint64_t
term_at(const void *log, uint64_t index)
{
    const char *terms = log;
    return index > 0 && index <= strlen(terms) ? (uint64_t)(terms[index - 1] - '0') : 0;
}

static void
set_log(uint32_t node, const char *terms)
{
    cores[node].log = terms;
    cores[node].last = (struct audit_position){strlen(terms), term_at(terms, strlen(terms))};
}

/* @part: of the complaint that the event must cause; "" for none. */
static void
expect(const char *part, uint32_t node, struct audit_raft_event event)
{
    complaint[0] = '\0';
    audit_raft_hook(&cores[node], &event);
    if (!strstr(complaint, part) || (!part[0] && complaint[0]))
        fail_msg("\"%s\" instead of \"%s\"", complaint, part);
}

#define EXPECT(part, node, ...) \
    expect(part, node, (struct audit_raft_event){AUDIT_RAFT_##__VA_ARGS__})

static void
sync_log(uint32_t node)
{
    EXPECT("", node, SYNCED, cores[node].term, cores[node].vote, cores[node].last);
}

static void
cast(uint32_t node, uint64_t term, uint64_t candidate)
{
    cores[node].term = term;
    cores[node].vote = candidate;
    cores[node].leads = false;
}

static void
vote(uint32_t node, uint64_t term, uint64_t candidate)
{
    cast(node, term, candidate);
    sync_log(node);
    EXPECT("", node, VOTE, term, candidate);
}

static void
lead(const char *part, uint32_t node, uint64_t term, const char *terms)
{
    vote(node, term, node);
    cores[node].leads = true;
    set_log(node, terms);
    EXPECT(part, node, WRITE, .at.index = 1);
}

/* Node 1 leads in term 2. Node 2 has acknowledged index 2, which is not committed yet. */
static int
start(void **state)
{
    static const struct sim_judge judge = {NULL, &now_ns, on_violation};
    sim_raft_judge_start(&judge);
    for (uint32_t node = 1; node <= 3; node++) {
        cores[node] = (struct audit_core){.id = node,
                                          .term = 1,
                                          .node = node,
                                          .term_at = term_at,
                                          .promise_ns = PROMISE_NS,
                                          .voters = {3, {1, 2, 3}}};
        set_log(node, "1");
        EXPECT("", node, OPEN);
    }
    vote(2, 2, 1);
    lead("", 1, 2, "122");
    sync_log(1);
    set_log(2, "12");
    sync_log(2);
    EXPECT("", 2, ACK, 2, .at.index = 2);
    return 0;
}

static int
stop(void **state)
{
    sim_raft_judge_stop();
    return 0;
}

static void
commit(const char *part, uint32_t node, uint64_t index)
{
    cores[node].commit = index;
    EXPECT(part, node, STATE);
}

static void
one_durable_vote_in_a_term(void **state)
{
    EXPECT("", 2, VOTE, 2, 1);
    EXPECT("", 2, OPEN);
    cores[2].vote = 0;
    EXPECT("forgotten its term or its vote", 2, OPEN);
    EXPECT("two candidates", 2, VOTE, 2, 3);
    EXPECT("before it is durable", 3, VOTE, 2, 1);
    cores[2].id = 22; /* another disk */
    EXPECT("", 2, OPEN);
}

static void
no_vote_for_a_log_that_is_behind(void **state)
{
    cast(2, 3, 3);
    EXPECT("behind its own", 2, ASKED, 3, 3, {9, 1});
    cast(2, 4, 3);
    EXPECT("", 2, ASKED, 4, 3, {2, 2});
    cores[2].lost = (struct audit_position){3, 2};
    cast(2, 5, 3);
    EXPECT("behind its own", 2, ASKED, 5, 3, {2, 2});
    cast(2, 6, 2);
    EXPECT("damaged log", 2, STATE);
}

static void
one_leader_with_a_quorum(void **state)
{
    lead("second leader", 3, 2, "12");
    lead("without a majority", 3, 3, "13");
    vote(2, 4, 3);
    cores[3].outgoing = (struct audit_voters){2, {1, 3}};
    lead("without a majority", 3, 4, "134");
}

static void
a_leader_has_what_earlier_terms_have_committed(void **state)
{
    vote(2, 3, 3);
    vote(2, 4, 1);
    lead("", 1, 4, "1224");
    sync_log(1);
    set_log(2, "1224");
    sync_log(2);
    EXPECT("", 2, ACK, 4, .at.index = 4);
    commit("", 1, 4);
    lead("", 3, 3, "13");
    vote(2, 5, 3);
    lead("without the committed index 4", 3, 5, "135");
}

static void
commits_need_a_majority_and_the_own_term(void **state)
{
    commit("of an earlier term", 1, 1);
    commit("", 1, 2);
    commit("durable on no majority", 1, 3);
    set_log(3, "11");
    commit("two different entries", 3, 2);
}

static void
logs_are_the_leaders(void **state)
{
    set_log(2, "122");
    EXPECT("before it is durable", 2, ACK, 2, .at.index = 3);
    set_log(3, "112");
    EXPECT("logs differ before index 3", 3, WRITE, .at.index = 3);
    vote(3, 2, 1);
    EXPECT("is not the leader's", 3, ACK, 2, .at.index = 2);
    set_log(1, "12");
    EXPECT("removed entries", 1, STATE);
}

static void
acknowledged_entries_stay(void **state)
{
    set_log(2, "1");
    EXPECT("forgotten index 2", 2, OPEN);
    cast(2, 3, 0);
    EXPECT("", 2, OPEN);
    commit("", 1, 2);
    EXPECT("forgotten index 2", 2, OPEN);
    cores[2].lost = (struct audit_position){2, 2};
    EXPECT("", 2, OPEN);
}

static void
a_voter_keeps_its_promise(void **state)
{
    EXPECT("", 2, HEARD);
    now_ns += PROMISE_NS - 1;
    EXPECT("", 2, OPEN);
    vote(2, 3, 1);
    cast(2, 4, 3);
    EXPECT("before its promise", 2, STATE);
    now_ns++;
    vote(2, 5, 3);
}

static void
a_lease_rests_on_promises(void **state)
{
    EXPECT("", 2, HEARD);
    cores[1].lease_left_ns = PROMISE_NS;
    EXPECT("", 1, STATE);
    now_ns++;
    EXPECT("outlasts", 1, STATE);
    cores[1].lease_left_ns = 1;
    EXPECT("has a successor", 1, HAND_OVER, 2);
    vote(2, 3, 2);
}

static void
entries_may_be_written_after_stepping_down(void **state)
{
    cores[1].leads = false;
    set_log(1, "1222");
    EXPECT("", 1, WRITE, .at.index = 4);
    set_log(1, "12222");
    EXPECT("logs differ", 1, WRITE, .at.index = 5);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_durable_vote_in_a_term),
        TEST(no_vote_for_a_log_that_is_behind),
        TEST(one_leader_with_a_quorum),
        TEST(a_leader_has_what_earlier_terms_have_committed),
        TEST(commits_need_a_majority_and_the_own_term),
        TEST(logs_are_the_leaders),
        TEST(entries_may_be_written_after_stepping_down),
        TEST(acknowledged_entries_stay),
        TEST(a_voter_keeps_its_promise),
        TEST(a_lease_rests_on_promises),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
