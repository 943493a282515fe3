/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: one first membership and no second one: nobody is counted who spoke to a former disk, a
 * disk that lost its memory joins instead of voting, and messages that make no sense change
 * nothing.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/prng.h"
#include "replica/membership/bootstrap.h"
#include "skein/error.h"

static const uint32_t nodes[] = {1, 2, 3};
static const uint8_t cluster_id[16] = {7, 7, 7};

static struct bootstrap
make(uint32_t node, uint64_t incarnation)
{
    struct bootstrap bootstrap;
    bootstrap_init(&bootstrap, "test", node, incarnation, nodes, 3);
    return bootstrap;
}

static struct bootstrap_outcome
say(const struct bootstrap *from, struct bootstrap *to, bool join)
{
    struct bootstrap_message message;
    struct bootstrap_outcome outcome;
    bootstrap_compose(from, to->node, join, &message);
    bootstrap_step(to, from->node, &message, 99 + from->node, &outcome);
    return outcome;
}

/* Everybody tells everybody, twice: then each knows that it was heard. */
static void
meet(struct bootstrap *all[3])
{
    for (int turn = 0; turn < 2; turn++)
        for (int i = 0; i < 3; i++)
            for (int j = 0; j < 3; j++)
                if (i != j)
                    say(all[i], all[j], false);
}

static struct bootstrap_map
decide(struct bootstrap *decider)
{
    struct bootstrap_map map;
    assert_true(bootstrap_may_decide(decider));
    bootstrap_draw_map(decider, cluster_id, &map);
    bootstrap_done(decider, BOOTSTRAP_MEMBER, &map);
    return map;
}

static void
test_forms_once(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap *all[3] = {&a, &b, &c};
    char text[64];
    assert_false(bootstrap_may_decide(&a));
    bootstrap_waiting_for(&a, text, sizeof text);
    assert_string_equal(text, "2,3");
    meet(all);
    bootstrap_waiting_for(&b, text, sizeof text);
    assert_string_equal(text, "node 1 to decide");
    assert_false(bootstrap_may_decide(&b));
    assert_false(bootstrap_may_decide(&c));
    struct bootstrap_map map = decide(&a);
    assert_int_equal(map.count, 3);
    struct bootstrap_outcome outcome = say(&a, &b, false);
    assert_true(outcome.adopt);
    assert_false(outcome.join);
    bootstrap_done(&b, BOOTSTRAP_MEMBER, &outcome.map);
    /* The map may come from any member. */
    assert_true(say(&c, &b, false).reply);
    bootstrap_waiting_for(&b, text, sizeof text);
    assert_string_equal(text, "1");
    outcome = say(&b, &c, false);
    assert_true(outcome.adopt);
    assert_memory_equal(outcome.map.cluster, cluster_id, 16);
}

static void
test_unheard_does_not_count(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap_outcome outcome = say(&b, &a, false);
    assert_true(outcome.reply);
    say(&c, &a, false);
    assert_false(bootstrap_may_decide(&a));
    say(&a, &b, false);
    say(&b, &a, false);
    assert_false(bootstrap_may_decide(&a));
    say(&a, &c, false);
    say(&c, &a, false);
    assert_true(bootstrap_may_decide(&a));
    /* Nor does a new directory count for what its predecessor has heard. */
    c = make(3, 34);
    say(&c, &a, false);
    assert_false(bootstrap_may_decide(&a));
}

/* Whoever was started to join founds nothing, and nobody founds anything with it. */
static void
test_joiners_found_nothing(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap *all[3] = {&a, &b, &c};
    a.join_only = true;
    meet(all);
    assert_false(bootstrap_may_decide(&a));
    a.join_only = false;
    b.join_only = true;
    meet(all);
    assert_false(bootstrap_may_decide(&a));
    b.join_only = false;
    meet(all);
    struct bootstrap_map map = decide(&a);
    /* Told of a membership without its disk it joins, with another list of nodes, too. */
    struct bootstrap d;
    bootstrap_init(&d, "test", 4, 44, (const uint32_t[]){1, 2, 3, 4}, 4);
    d.join_only = true;
    bootstrap_set_nodes(&a, (const uint32_t[]){1, 2, 3, 4}, 4);
    say(&d, &a, false);
    say(&a, &d, false);
    struct bootstrap_outcome outcome = say(&a, &d, false);
    assert_true(outcome.join);
    assert_memory_equal(outcome.map.ids, map.ids, sizeof map.ids);
}

static void
test_wiped_decider_joins(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap *all[3] = {&a, &b, &c};
    struct bootstrap_message late_b, late_c;
    struct bootstrap_outcome outcome;
    meet(all);
    bootstrap_compose(&b, 1, false, &late_b);
    bootstrap_compose(&c, 1, false, &late_c);
    struct bootstrap_map map = decide(&a);
    bootstrap_done(&b, BOOTSTRAP_MEMBER, &map);

    /* Node 1 loses its disk. What was said to the old one arrives late: it may not found a second
     * cluster. */
    struct bootstrap again = make(1, 111);
    bootstrap_step(&again, 2, &late_b, 5, &outcome);
    bootstrap_step(&again, 3, &late_c, 5, &outcome);
    assert_false(bootstrap_may_decide(&again));
    say(&again, &b, false);
    outcome = say(&b, &again, false);
    assert_true(outcome.join);
    assert_false(outcome.adopt);
    assert_false(bootstrap_map_has(&outcome.map, bootstrap_raft_id(1, 111)));
}

static void
test_applicant_is_challenged(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap *all[3] = {&a, &b, &c};
    meet(all);
    struct bootstrap_map map = decide(&a);
    struct bootstrap fresh = make(3, 333);
    say(&fresh, &a, false);
    struct bootstrap_outcome outcome = say(&a, &fresh, false);
    assert_true(outcome.join);
    bootstrap_done(&fresh, BOOTSTRAP_JOINING, &map);
    struct bootstrap stale = fresh;
    stale.peers[0].echo = 12345;
    assert_int_equal(say(&stale, &a, true).applicant, 0);
    assert_true(say(&stale, &a, true).reply);
    say(&a, &fresh, false);
    outcome = say(&fresh, &a, true);
    assert_true(outcome.applicant == bootstrap_raft_id(3, 333));

    /* An application of a disk before it does not stand against the present one for long. */
    struct bootstrap older = make(3, 32);
    bootstrap_done(&older, BOOTSTRAP_JOINING, &map);
    older.peers[0].incarnation = 11;
    older.peers[0].echo = fresh.peers[0].echo;
    struct bootstrap_message message;
    bootstrap_compose(&older, 1, true, &message);
    bootstrap_step(&a, 3, &message, 4242, &outcome);
    assert_int_equal(outcome.applicant, 0);
}

static void
test_other_clusters_are_refused(void **state)
{
    (void)state;
    static const uint32_t other_nodes[] = {1, 2, 4};
    struct bootstrap a = make(1, 11), b;
    bootstrap_init(&b, "test", 2, 22, other_nodes, 3);
    assert_true(say(&b, &a, false).refused);
    assert_false(say(&b, &a, false).refused);
    bootstrap_init(&b, "prod", 2, 22, nodes, 3);
    say(&b, &a, false);
    assert_int_equal(a.peers[1].incarnation, 0);
    struct bootstrap_message message;
    struct bootstrap_outcome outcome;
    bootstrap_compose(&a, 1, false, &message);
    bootstrap_step(&a, 1, &message, 1, &outcome);
    bootstrap_step(&a, 77, &message, 1, &outcome);
    assert_false(outcome.reply || outcome.adopt || outcome.join);
    /* It is reported again if the node has agreed in between. */
    const struct bootstrap agreeing = make(2, 22);
    say(&agreeing, &a, false);
    assert_true(say(&b, &a, false).refused);
}

static void
test_codec(void **state)
{
    (void)state;
    struct bootstrap a = make(1, 11), b = make(2, 22), c = make(3, 33);
    struct bootstrap *all[3] = {&a, &b, &c};
    meet(all);
    decide(&a);
    struct bootstrap_message message, got;
    struct wire_writer out = {0};
    bootstrap_compose(&a, 2, false, &message);
    bootstrap_encode(&out, &message);
    for (size_t count = 0; count < out.count; count++) {
        struct wire_reader in = wire_reader_of(out.data, count);
        assert_int_equal(bootstrap_decode(&in, &got), -SKEIN_EPROTO);
    }
    struct wire_reader in = wire_reader_of(out.data, out.count);
    assert_int_equal(bootstrap_decode(&in, &got), 0);
    assert_memory_equal(&got.map, &message.map, sizeof got.map);
    assert_string_equal(got.name, "test");
    struct prng prng;
    prng_init(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        size_t at = prng_below(&prng, out.count);
        uint8_t old = out.data[at];
        out.data[at] = (uint8_t)prng_next(&prng);
        in = wire_reader_of(out.data, out.count);
        int rc = bootstrap_decode(&in, &got);
        assert_true(rc == 0 || rc == -SKEIN_EPROTO);
        out.data[at] = old;
    }
    wire_writer_deinit(&out);
}

static void
test_member_waits_for_nobody(void **state)
{
    char text[16] = "junk";
    bootstrap_waiting_for(&(struct bootstrap){.state = BOOTSTRAP_MEMBER}, text, sizeof text);
    assert_string_equal(text, "");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_member_waits_for_nobody),
        cmocka_unit_test(test_codec),
        cmocka_unit_test(test_other_clusters_are_refused),
        cmocka_unit_test(test_unheard_does_not_count),
        cmocka_unit_test(test_forms_once),
        cmocka_unit_test(test_joiners_found_nothing),
        cmocka_unit_test(test_wiped_decider_joins),
        cmocka_unit_test(test_applicant_is_challenged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
