/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: automatic recovery picks the right change, and never one that weakens the cluster. */
#include "cluster/recovery/pilot.h"
#include "cluster/recovery/plan.h"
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
test_the_stored_seat_keeps_its_format(void **state)
{
    uint8_t sample[3 + 2 + 22 + 34 + 8] = {SEAT_INVITED, 4, 0, 2, 1, 4, [25] = 0xbd, 0x1b, 1, 0xaa};
    struct seat seat;
    assert_true(seat_decode(bytes_borrow(sample, sizeof sample), &seat));
    assert_true(seat.kind == SEAT_INVITED && seat.node == 4 && seat.roster.count == 1);
    assert_true(seat.roster.peers[0].addr.port == 7101 &&
                seat.roster.peers[0].key.bytes[0] == 0xaa);
    sample[1] = 5; /* a node that is not in its own list */
    assert_false(seat_decode(bytes_borrow(sample, sizeof sample), &seat));
}

int
recovery_cases(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plans),
        cmocka_unit_test(test_the_stored_seat_keeps_its_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
