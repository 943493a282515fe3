/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares replicas that apply no entries while they take a digest (docs/design/recovery.md).
 *
 *   round 1: all but the leader --> a stand-in leads --> round 2: all but the stand-in --> back
 *
 * Invariants:
 * - Hashes are compared only within a round. The rounds are linked by the replicas that agree with
 *   the stand-in in the first, and take part in the second.
 * - Only a replica that has agreed with another stands in, so none that is suspect serves clients.
 *   If the first round shows only differences, all replicas take a digest at once.
 */
#include "cluster/admin/internal.h"

#define LOOK_NS (20 * MS_NS)
#define CATCH_UP_NS (60 * SECOND_NS)
#define RENEWAL_NS (2 * SECOND_NS)
/* A leader that serves, and two replicas to compare. */
#define ROUND_REPLICAS_MIN 3u

struct rounds {
    struct skein_admin *admin;
    const struct verify_replicas *replicas;
    const struct verify_caller *caller;
    uint16_t stand_in; /* 0 outside the second round */
    uint64_t renewal_ns;
};

static struct verify_reply
tell(const struct rounds *rounds, enum verify_action action, uint64_t number, uint16_t node)
{
    struct verify_reply reply = {0};
    if (verify_node_is_up(rounds->admin, node))
        verify_call(rounds->admin->partitions,
                    &(struct verify_request){action, rounds->replicas->group, number}, &node, 1,
                    &reply);
    return reply;
}

/* **Returns** the node whose replica leads, or 0. */
static uint16_t
find_leader(const struct rounds *rounds)
{
    for (uint32_t i = 0; i < rounds->replicas->count; i++)
        if (tell(rounds, VERIFY_RESULT, 0, rounds->replicas->nodes[i]).result.leads)
            return rounds->replicas->nodes[i];
    return 0;
}

static bool
goes_on(void *arg)
{
    struct rounds *rounds = arg;
    if (rounds->stand_in && skein_now_ns() >= rounds->renewal_ns) {
        (void)tell(rounds, VERIFY_LEND, 1, rounds->stand_in);
        rounds->renewal_ns = skein_deadline_in(RENEWAL_NS);
    }
    return rounds->caller->goes_on(rounds->caller->arg);
}

/* **Returns** whether @to has become the leader in place of @from. */
static bool
transfer(struct rounds *rounds, uint16_t from, uint16_t to)
{
    const struct skein_admin *admin = rounds->admin;
    uint64_t until_ns = admin_deadline(admin, TIMEOUT_FAILOVER);
    (void)tell(rounds, VERIFY_TRANSFER, to, from);
    while (!tell(rounds, VERIFY_RESULT, 0, to).result.leads)
        if (skein_now_ns() >= until_ns || skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            return false;
    return true;
}

/* Waits until @node has applied what was written during its digest, because its clients would have
 * to wait for that once it leads. A replica that stays behind is given up on after a while. */
static void
await_catching_up(struct rounds *rounds, uint16_t node)
{
    uint64_t until_ns = skein_deadline_in(CATCH_UP_NS);
    while (tell(rounds, VERIFY_RESULT, 0, node).result.is_behind && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && goes_on(rounds))
        continue;
}

static bool
is_equal(const struct digest_result *a, const struct digest_result *b)
{
    return a->state == DIGEST_DONE && b->state == DIGEST_DONE && a->hash == b->hash;
}

static bool
has_equal(const struct digest_result *results, uint32_t count, uint32_t place)
{
    for (uint32_t i = 0; i < count; i++)
        if (i != place && is_equal(&results[i], &results[place]))
            return true;
    return false;
}

/* Takes the second round while the replica at @place leads in place of @leader. **Returns** its
 * index, or 0. */
static uint64_t
take_second_round(struct rounds *rounds, uint16_t leader, uint32_t place,
                  struct digest_result *out_results)
{
    const struct verify_caller *caller = rounds->caller;
    uint16_t stand_in = rounds->replicas->nodes[place];
    bool moves_verifier = rounds->replicas->group == 0;
    uint64_t index = 0;
    await_catching_up(rounds, stand_in);
    if (!goes_on(rounds) || !tell(rounds, VERIFY_LEND, 1, stand_in).is_answered)
        return 0;
    rounds->stand_in = stand_in;
    if (moves_verifier)
        caller->on_lend(caller->arg, true);
    if (transfer(rounds, leader, stand_in)) {
        index = verify_digest(rounds->admin,
                              &(struct verify_order){rounds->replicas, goes_on, rounds, stand_in},
                              out_results);
        await_catching_up(rounds, leader);
        (void)transfer(rounds, stand_in, leader);
    }
    if (moves_verifier)
        caller->on_lend(caller->arg, false);
    rounds->stand_in = 0;
    (void)tell(rounds, VERIFY_LEND, 0, stand_in);
    return index;
}

static struct verify_outcome
judge(const struct digest_result *results, uint32_t count, uint64_t index)
{
    if (index == 0)
        return (struct verify_outcome){0};
    struct verify_outcome outcome = verify_judge(results, count);
    outcome.index = index;
    return outcome;
}

static struct verify_outcome
compare_at_once(struct rounds *rounds)
{
    struct digest_result results[RAFT_MEMBERS_MAX];
    uint64_t index = verify_digest(
        rounds->admin, &(struct verify_order){rounds->replicas, goes_on, rounds}, results);
    return judge(results, rounds->replicas->count, index);
}

/* Completes the comparison whose first round, at @index and without @leader, had @first. */
static struct verify_outcome
continue_rounds(struct rounds *rounds, uint16_t leader, const struct digest_result *first,
                uint64_t index)
{
    struct digest_result second[RAFT_MEMBERS_MAX];
    uint32_t count = rounds->replicas->count;
    bool has_agreement = false;
    for (uint32_t place = 0; place < count; place++) {
        if (!has_equal(first, count, place))
            continue;
        has_agreement = true;
        uint64_t second_index = take_second_round(rounds, leader, place, second);
        if (second_index == 0) /* a learner cannot stand in, for example */
            continue;
        /* The stand-in counts with the result of a replica that it has agreed with. */
        for (uint32_t i = 0; i < count && second[place].state != DIGEST_DONE; i++)
            if (i != place && is_equal(&first[i], &first[place]) && second[i].state == DIGEST_DONE)
                second[place] = second[i];
        return judge(second, count, second_index);
    }
    const struct verify_outcome outcome = judge(first, count, index);
    if (!has_agreement && (outcome.lacks_majority || outcome.damaged))
        return compare_at_once(rounds);
    return outcome; /* the leader is skipped */
}

struct verify_outcome
verify_compare(struct skein_admin *admin, const struct verify_replicas *replicas,
               const struct verify_caller *caller)
{
    struct rounds rounds = {admin, replicas, caller};
    struct digest_result first[RAFT_MEMBERS_MAX];
    if (!digest_needs_rounds(admin->replica))
        return compare_at_once(&rounds);
    if (replicas->count == 1) /* its writes would pause for nothing */
        return (struct verify_outcome){.compared = 1, .agreeing = 1};
    if (replicas->count < ROUND_REPLICAS_MIN)
        return compare_at_once(&rounds);
    uint16_t leader = find_leader(&rounds);
    const struct verify_order order = {replicas, goes_on, &rounds, leader, .is_probe = true};
    uint64_t index = leader ? verify_digest(admin, &order, first) : 0;
    if (index == VERIFY_NO_ROUNDS)
        return compare_at_once(&rounds);
    return index ? continue_rounds(&rounds, leader, first, index) : (struct verify_outcome){0};
}
