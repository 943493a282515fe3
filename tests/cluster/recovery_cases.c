/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: automatic recovery picks the right change, and never one that weakens the cluster. */
#include "cluster/gossip/formation/formation.h"
#include "cluster/recovery/reconciler.h"
#include "cluster/recovery/plan.h"
#include "replica/membership/descent.h"
#include "tests/cluster/cases.h"

/* A node is a letter and its zone. Members: V voter, W witness, L learner, in lower case if dead.
 * Spares: S standby, T standby that asks to be a learner, X witness. */
static struct plan
plan_for(const char *text, uint32_t voter_count)
{
    struct plan_node nodes[20];
    size_t count = 0;
    for (; *text; text += 2 + (text[2] == ' ')) {
        bool is_member = strchr("VvWwLl", *text), is_dead = *text >= 'a';
        nodes[count++] = (struct plan_node){.placement = {.zone = (uint32_t)text[1],
                                                          .witness = strchr("WwX", *text),
                                                          .votes = strchr("VvWw", *text),
                                                          .eligible = !is_dead,
                                                          .has_data = is_member},
                                            .is_member = is_member,
                                            .is_dead = is_dead,
                                            .wants_data = *text == 'T'};
    }
    return plan_next(nodes, count, voter_count);
}

static void
test_plans(void **state)
{
    static const struct {
        const char *nodes;
        struct plan plan;
    } cases[] = {
        {"V1 V2 V3 S1", {PLAN_NOTHING}},
        {"V1 V2 v3", {PLAN_NOTHING}},    /* no spare: the cluster does not shrink */
        {"V1 V2 v3 X3", {PLAN_NOTHING}}, /* nor does it lose a copy of the data */
        {"V1 V2 v3 S1", {PLAN_REPLACE, 2, 3}},
        {"V1 V2 v3 L1 S3", {PLAN_REPLACE, 2, 4}},
        {"V1 V2 v3 S3 L3", {PLAN_REPLACE, 2, 4}},
        {"V1 V2 w3 X3", {PLAN_REPLACE, 2, 3}},
        {"V1 V2 w3 S3 X3", {PLAN_REPLACE, 2, 4}},
        {"V1 V2 w3 S3", {PLAN_REPLACE, 2, 3}},
        {"V1 V2 w3 W3 S1", {PLAN_REMOVE, 2}},
        {"V1 v2 W3 W3 S1", {PLAN_REPLACE, 1, 4}},
        {"V1 V2 V3 l1", {PLAN_REMOVE, 3}},
        {"V1 V2 S1 S3", {PLAN_ADD_VOTER, 0, 3}},
        {"V1 W2 X3", {PLAN_NOTHING}},
        {"V1 V2 V3 S1 T1", {PLAN_ADD_LEARNER, 0, 4}},
        {"V1 V2 V3 L1 L1 L1 L1 L1 L1 L1 L1 L1 L1 L1 T1", {PLAN_NOTHING}},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct plan plan = plan_for(cases[i].nodes, 3), wanted = cases[i].plan;
        if (plan.action != wanted.action || plan.old != wanted.old || plan.new != wanted.new)
            fail_msg("%s: action %d, %zu, %zu", cases[i].nodes, plan.action, plan.old, plan.new);
    }
}

static void
test_the_stored_assignment_keeps_its_format(void **state)
{
    uint8_t sample[3 + 2 + 22 + 34 + 8] = {
        ASSIGNMENT_INVITED, 4, 0, 2, 1, 4, [25] = 0xbd, 0x1b, 1, 0xaa};
    struct assignment assignment;
    assert_true(assignment_decode(bytes_borrow(sample, sizeof sample), &assignment));
    assert_true(assignment.kind == ASSIGNMENT_INVITED && assignment.node == 4 &&
                assignment.roster.count == 1);
    assert_true(assignment.roster.peers[0].addr.port == 7101 &&
                assignment.roster.peers[0].key.bytes[0] == 0xaa);
    sample[1] = 5; /* a node that is not in its own list */
    assert_false(assignment_decode(bytes_borrow(sample, sizeof sample), &assignment));
}

static void
test_a_grown_list_founds_nothing_by_itself(void **state)
{
    assert_false(formation_may_miss_cluster(3, 0, 0));
    assert_false(formation_may_miss_cluster(3, 5, 3));
    assert_true(formation_may_miss_cluster(3, 6, 4));
    assert_true(formation_may_miss_cluster(3, 7, 5)); /* two old voters are a majority */
    assert_false(formation_may_miss_cluster(3, 7, 6));
    assert_true(formation_may_miss_cluster(1, 3, 2));
}

/* The ids are samples of the stored format. */
static void
test_the_descent_of_a_cluster(void **state)
{
    const uint8_t *founded = (const uint8_t *)"rootzzzzSk\xff\x10\xa5\xd4\xe8\0";
    const uint8_t *recovered = (const uint8_t *)"nextrootSk\x03ro\xfe\x7f\0";
    const uint8_t *restored = (const uint8_t *)"lastrootSk\0ne\xfd\x7f\0";
    const uint8_t *copy = (const uint8_t *)"copyrootSk\xfe\xff\xff\xff\xff\x07";
    const uint8_t *released = (const uint8_t *)"zzzzzzzzzzzzzzzz";
    assert_int_equal(descent_relation(founded, recovered), DESCENT_SUCCESSOR);
    assert_int_equal(descent_relation(restored, recovered), DESCENT_ANCESTOR);
    assert_int_equal(descent_relation(restored, founded), DESCENT_ANCESTOR);
    assert_int_equal(descent_relation(copy, restored), DESCENT_ORIGINAL);
    assert_int_equal(descent_relation(founded, copy), DESCENT_COPY);
    assert_int_equal(descent_relation(founded, released), DESCENT_UNRELATED);
    assert_int_equal(cluster_id_origin(released), CLUSTER_FOUNDED);
    assert_int_equal(cluster_id_origin(restored), CLUSTER_RESTORED);
    assert_true(cluster_id_was_recovered_on(recovered, 3));
}

/* The facts are letters: we have Kept our majority, are Alone or Unused; the other Serves, has
 * Members, Lists us; We list it, and have the Higher number. */
static void
test_two_clusters_meet(void **state)
{
    static const struct {
        enum descent_relation relation;
        const char *facts;
        enum descent_verdict verdict;
    } rows[] = {
        {DESCENT_SUCCESSOR, "SLW", DESCENT_YIELD},       /* lost nodes return */
        {DESCENT_SUCCESSOR, "", DESCENT_YIELD},          /* while the successor has no leader */
        {DESCENT_SUCCESSOR, "KSLW", DESCENT_UNDECIDED},  /* a copied directory was recovered */
        {DESCENT_ANCESTOR, "ASMLWH", DESCENT_STAY},      /* the recovered node meets them */
        {DESCENT_ORIGINAL, "S", DESCENT_YIELD},          /* a restore beside the running cluster */
        {DESCENT_ORIGINAL, "AMLW", DESCENT_STAY},        /* beside what is left of a lost one */
        {DESCENT_COPY, "ASMLWH", DESCENT_STAY},          /* a single node meets its larger copy */
        {DESCENT_UNRELATED, "ASML", DESCENT_YIELD},      /* an emptied founder */
        {DESCENT_UNRELATED, "AML", DESCENT_STAY},        /* whose cluster has no leader */
        {DESCENT_UNRELATED, "ASM", DESCENT_UNDECIDED},   /* gossip meets a stranger */
        {DESCENT_UNRELATED, "SMLWH", DESCENT_UNDECIDED}, /* two clusters that were founded apart */
        {DESCENT_UNRELATED, "ASLH", DESCENT_UNDECIDED},  /* a new single node dials an old one */
        {DESCENT_UNRELATED, "ASLWH", DESCENT_YIELD},     /* recovered on two nodes */
        {DESCENT_UNRELATED, "ASLW", DESCENT_UNDECIDED},
        {DESCENT_UNRELATED, "USMLW", DESCENT_YIELD}, /* a bootstrap that never got a quorum */
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const char *facts = rows[i].facts;
        const struct descent_meeting meeting = {.relation = rows[i].relation,
                                                .has_kept_majority = strchr(facts, 'K'),
                                                .is_alone = strchr(facts, 'A'),
                                                .is_unused = strchr(facts, 'U'),
                                                .other_serves = strchr(facts, 'S'),
                                                .other_has_members = strchr(facts, 'M'),
                                                .other_lists_us = strchr(facts, 'L'),
                                                .we_list_other = strchr(facts, 'W'),
                                                .has_higher_number = strchr(facts, 'H')};
        if (descent_judge(meeting) != rows[i].verdict)
            fail_msg("row %zu has the verdict %d", i, descent_judge(meeting));
    }
}

/* Times are in seconds. The leader has listened since second 1, and a poll at 0 is none. */
static enum detector_verdict
verdict_at(const struct detector *detector, uint64_t now, uint64_t polled, uint64_t link_silence,
           bool must_poll)
{
    const uint64_t second_ns = 1000000000;
    const struct sighting sighting = {.since_ns = second_ns, .polled_ns = polled * second_ns};
    return detector_verdict(detector, &sighting, link_silence * second_ns, must_poll,
                            now * second_ns);
}

static void
test_a_node_is_gone_when_every_sign_of_life_is_old(void **state)
{
    static struct detector detector;
    for (int must_poll = 0; must_poll < 2; must_poll++) {
        assert_int_equal(verdict_at(&detector, 3, 0, 999, must_poll), DETECTOR_UNKNOWN);
        assert_int_equal(verdict_at(&detector, 300, 0, 999, must_poll), DETECTOR_SILENT);
        assert_int_equal(verdict_at(&detector, 301, 0, 999, must_poll), DETECTOR_GONE);
        assert_int_equal(verdict_at(&detector, 900, 899, 999, must_poll), DETECTOR_UP);
        assert_int_equal(verdict_at(&detector, 900, 700, 999, must_poll), DETECTOR_SILENT);
        assert_int_equal(verdict_at(&detector, 900, 2, 200, must_poll), DETECTOR_SILENT);
    }
    assert_int_equal(verdict_at(&detector, 900, 2, 1, false), DETECTOR_UP);
    assert_int_equal(verdict_at(&detector, 900, 2, 1, true), DETECTOR_SILENT);
    detector.policy_ns = 2 * DETECTOR_SILENT_NS;
    assert_int_equal(verdict_at(&detector, 6, 2, 4, true), DETECTOR_SILENT);
    assert_int_equal(verdict_at(&detector, 8, 2, 6, true), DETECTOR_GONE);
    detector.replace_after_ns = 1;
    assert_int_equal(verdict_at(&detector, 6, 2, 4, true), DETECTOR_GONE);
    assert_int_equal(verdict_at(&detector, 6, 2, 2, true), DETECTOR_SILENT);
    assert_int_equal(verdict_at(&detector, 4, 2, 4, true), DETECTOR_UP);
}

int
recovery_cases(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plans),
        cmocka_unit_test(test_a_node_is_gone_when_every_sign_of_life_is_old),
        cmocka_unit_test(test_a_grown_list_founds_nothing_by_itself),
        cmocka_unit_test(test_the_descent_of_a_cluster),
        cmocka_unit_test(test_two_clusters_meet),
        cmocka_unit_test(test_the_stored_assignment_keeps_its_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
