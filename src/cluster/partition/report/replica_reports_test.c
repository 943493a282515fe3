/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node's report keeps its format, and recovery and can-stop decide by what replicas hold.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/report/redundancy.h"

/* Partition 7 since epoch 9, current, lineage 5, at term 2 and index 40, with 3 keys and one voter.
 */
static const uint8_t sample[] = {7, 0, 0, 0, 9,  0, 0, 0, 5, 5, 0, 0, 0,  0, 0, 0, 0, 2, 0, 0, 0,
                                 0, 0, 0, 0, 40, 0, 0, 0, 0, 0, 0, 0, 39, 0, 0, 0, 0, 0, 0, 0, 38,
                                 0, 0, 0, 0, 0,  0, 0, 3, 0, 0, 0, 0, 0,  0, 0, 1, 4, 0, 1};

static void
a_malformed_report_adds_nothing(void **state)
{
    struct replica_reports replica_reports = {0};
    uint8_t crowded[sizeof sample + (size_t)3 * 255] = {0};
    for (size_t count = 1; count < sizeof sample; count++)
        assert_false(local_report_decode(bytes_borrow(sample, count), 4, &replica_reports));
    memcpy(crowded, sample, sizeof sample);
    crowded[sizeof sample - 4] = 255;
    assert_false(local_report_decode(bytes_borrow(crowded, sizeof crowded), 4, &replica_reports));
    assert_int_equal(replica_reports.count, 0);
    replica_reports_deinit(&replica_reports);
}

static void
the_stored_sample_is_read(void **state)
{
    struct replica_reports replica_reports = {0};
    assert_true(local_report_decode(bytes_borrow(sample, sizeof sample), 4, &replica_reports));
    const struct replica_report *one = replica_reports.list;
    assert_int_equal(replica_reports.count, 1);
    assert_true(one->partition == 7 && one->node == 4 && one->since == 9 && one->lineage == 5);
    assert_string_equal(replica_report_state_name(one->state), "current");
    assert_true(one->last_term == 2 && one->last_index == 40 && one->commit_index == 39);
    assert_true(one->applied_index == 38 && one->key_count == 3 && one->member_count == 1);
    assert_true(one->members[0].node == 4 && one->members[0].roles == RAFT_VOTER);
    replica_reports_deinit(&replica_reports);
}

static void
add(struct replica_reports *replica_reports, uint32_t node, enum replica_report_state state,
    uint64_t lineage, uint64_t term, uint64_t index)
{
    struct replica_report *replica_report = replica_reports_add(replica_reports, 7, node);
    replica_report->state = state;
    replica_report->lineage = lineage;
    replica_report->last_term = term;
    replica_report->last_index = index;
}

static void
the_best_replica_has_the_latest_log(void **state)
{
    struct replica_reports replica_reports = {0};
    add(&replica_reports, 1, REPLICA_REPORT_EMPTY, 0, 0, 0);
    add(&replica_reports, 2, REPLICA_REPORT_UNKNOWN, 0, 0, 0);
    assert_null(replica_reports_best(&replica_reports, 0));
    add(&replica_reports, 1, REPLICA_REPORT_QUARANTINED, 8, 9, 900);
    assert_int_equal(replica_reports_best(&replica_reports, 0)->node, 1);
    /* A copy from before an earlier recovery loses, however long its log is. */
    add(&replica_reports, 3, REPLICA_REPORT_LEADERLESS, 5, 2, 50);
    assert_int_equal(replica_reports_best(&replica_reports, 0)->node, 3);
    add(&replica_reports, 4, REPLICA_REPORT_CLOSED, 5, 3, 45);
    assert_int_equal(replica_reports_best(&replica_reports, 0)->node, 4);
    add(&replica_reports, 5, REPLICA_REPORT_UNLISTED, 5, 3, 46);
    assert_int_equal(replica_reports_best(&replica_reports, 0)->node, 5);
    /* Node 3 would use its listed directory. */
    add(&replica_reports, 3, REPLICA_REPORT_UNLISTED, 5, 4, 99);
    assert_int_equal(replica_reports_best(&replica_reports, 3)->last_index, 50);
    assert_null(replica_reports_best(&replica_reports, 2));
    replica_reports_deinit(&replica_reports);
}

/* Nodes from 1 on. @states: c current, b behind, u unknown. @roles: a digit of enum raft_member, or
 * w for a witness. */
static bool
can_stop(const char *states, const char *roles, uint32_t node)
{
    struct replica_reports replica_reports = {0};
    char why[512] = "";
    for (uint32_t i = 0; states[i]; i++)
        add(&replica_reports, i + 1,
            states[i] == 'c'   ? REPLICA_REPORT_CURRENT
            : states[i] == 'b' ? REPLICA_REPORT_BEHIND
                               : REPLICA_REPORT_UNKNOWN,
            5, 1, 1);
    replica_reports.list->applied_index = 1;
    for (uint32_t i = 0; roles[i]; i++)
        replica_reports.list->members[replica_reports.list->member_count++] =
            (struct replica_report_member){
                (uint16_t)(i + 1),
                (uint8_t)(roles[i] == 'w' ? RAFT_VOTER | RAFT_WITNESS : roles[i] - '0')};
    bool yes = redundancy_can_stop(&replica_reports, node, why);
    assert_true(yes == (why[0] == '\0'));
    replica_reports_deinit(&replica_reports);
    return yes;
}

static void
a_node_can_stop_if_a_current_majority_remains(void **state)
{
    assert_false(can_stop("c", "1", 1));
    assert_false(can_stop("cc", "11", 2));
    assert_true(can_stop("ccc", "111", 1));
    assert_false(can_stop("ccb", "111", 1));
    assert_true(can_stop("ccu", "111", 3));
    assert_true(can_stop("ccccu", "11111", 1));
    assert_false(can_stop("cccbu", "11111", 1));
    /* The map lists node 3, which is not a member yet or only a learner. */
    assert_false(can_stop("ccc", "11", 1));
    assert_false(can_stop("ccc", "114", 1));
    assert_true(can_stop("cbc", "114", 3));
    /* Both halves of a joint configuration count. */
    assert_false(can_stop("cccu", "3312", 1));
    assert_true(can_stop("cccc", "3312", 1));
    assert_true(can_stop("ccc", "11w", 1));
    assert_false(can_stop("ccc", "1ww", 1));
}

static void
a_new_disk_does_not_have_the_vote_of_the_former_one(void **state)
{
    struct replica_reports replica_reports = {0};
    char why[512];
    for (uint32_t node = 1; node <= 3; node++) {
        add(&replica_reports, node, REPLICA_REPORT_CURRENT, 5, 1, 1);
        struct replica_report *one = &replica_reports.list[node - 1];
        one->applied_index = 1;
        for (uint16_t member = 1; member <= 3; member++)
            one->members[one->member_count++] = (struct replica_report_member){member, RAFT_VOTER};
        one->members[one->member_count++] = (struct replica_report_member){3, RAFT_LEARNER};
    }
    struct replica_report *third = &replica_reports.list[2];
    assert_false(redundancy_can_stop(&replica_reports, 1, why));
    assert_non_null(strstr(why, "node 3 does not vote yet"));
    assert_true(redundancy_can_stop(&replica_reports, 3, why));
    assert_true(replica_report_awaits_vote(third, false));
    third->member_count = 3;
    assert_false(replica_report_awaits_vote(third, true));
    third->members[2].roles = RAFT_LEARNER;
    assert_true(replica_report_awaits_vote(third, true));
    assert_false(replica_report_awaits_vote(third, false));
    third->members[0].roles = RAFT_VOTER | RAFT_OUTGOING;
    assert_true(replica_report_awaits_vote(third, false));
    replica_reports_deinit(&replica_reports);
}

static void
a_report_may_have_the_most_members_and_a_newer_state(void **state)
{
    struct replica_reports replica_reports = {0};
    uint8_t full[sizeof sample + (size_t)3 * (RAFT_MEMBERS_MAX - 1)] = {0};
    memcpy(full, sample, sizeof sample);
    full[sizeof sample - 4] = RAFT_MEMBERS_MAX;
    full[8] = REPLICA_REPORT_STATE_END;
    assert_true(local_report_decode(bytes_borrow(full, sizeof full), 4, &replica_reports));
    assert_int_equal(replica_reports.list->member_count, RAFT_MEMBERS_MAX);
    assert_int_equal(replica_reports.list->state, REPLICA_REPORT_UNKNOWN);
    assert_false(local_report_decode(bytes_borrow(full, sizeof full - 1), 5, &replica_reports));
    assert_int_equal(replica_reports.count, 1);
    replica_reports_deinit(&replica_reports);
}

static void
expect_objection(const struct replica_reports *replica_reports, const char *text)
{
    char why[512] = "";
    assert_false(redundancy_can_stop(replica_reports, 1, why));
    assert_non_null(strstr(why, "without node 1, partition 7 would lack a majority: "));
    assert_non_null(strstr(why, text));
}

/* The replica of node 4 moves to node 1, which is still a learner. */
static void
the_voters_after_a_move_need_a_majority_too(void **state)
{
    struct replica_reports replica_reports = {0};
    char why[512];
    for (uint16_t node = 1; node <= 4; node++) {
        add(&replica_reports, node, node == 1 ? REPLICA_REPORT_BEHIND : REPLICA_REPORT_CURRENT, 5,
            1, 1);
        replica_reports.list[node - 1].will_vote = node != 4;
        replica_reports.list->members[replica_reports.list->member_count++] =
            (struct replica_report_member){node, node == 1 ? RAFT_LEARNER : RAFT_VOTER};
    }
    replica_reports.list->applied_index = 1;
    for (uint32_t node = 1; node <= 4; node++)
        assert_true(redundancy_can_stop(&replica_reports, node, why));
    replica_reports.list[2].state = REPLICA_REPORT_EMPTY;
    expect_objection(&replica_reports, "the replica on node 3 is empty");
    replica_reports.list->state = REPLICA_REPORT_UNKNOWN; /* a node that is down gets no vote */
    assert_true(redundancy_can_stop(&replica_reports, 1, why));
    replica_reports_deinit(&replica_reports);
}

static void
without_a_list_of_members_all_listed_replicas_vote(void **state)
{
    struct replica_reports replica_reports = {0};
    char why[512];
    add(&replica_reports, 1, REPLICA_REPORT_CURRENT, 0, 0, 0);
    add(&replica_reports, 2, REPLICA_REPORT_CURRENT, 0, 0, 0);
    expect_objection(&replica_reports, "it has too few voters");
    add(&replica_reports, 3, REPLICA_REPORT_UNKNOWN, 0, 0, 0);
    expect_objection(&replica_reports, "node 3 does not answer");
    replica_reports.list[2].state = REPLICA_REPORT_CURRENT;
    add(&replica_reports, 4, REPLICA_REPORT_UNLISTED, 0, 0, 0);
    assert_true(redundancy_can_stop(&replica_reports, 1, why));
    replica_reports_deinit(&replica_reports);
}

/* The map lists the members 1 and 2, and the data node 3. @roles: those of node 2 in the root. */
static bool
can_stop_beside(uint8_t roles)
{
    struct partition_map *map = partition_map_create(1, SKEIN_PARTITION_SLOTS, 1);
    struct replica_reports replica_reports = {0};
    char why[512];
    struct replica_report *root = replica_reports_add(&replica_reports, 0, 1);
    root->is_root = true;
    root->applied_index = 1;
    root->members[root->member_count++] = (struct replica_report_member){1, RAFT_LEARNER};
    if (roles)
        root->members[root->member_count++] = (struct replica_report_member){2, roles};
    for (uint32_t node = 1; node <= 3; node++) {
        partition_map_add_node(map, node)->flags = node < 3 ? PARTITION_NODE_ROOT : 0;
        add(&replica_reports, node, REPLICA_REPORT_CURRENT, 5, 1, 1);
    }
    replica_reports_discount_removed(&replica_reports, map);
    bool yes = redundancy_can_stop(&replica_reports, 1, why);
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return yes;
}

static void
a_removed_member_does_not_count_while_it_still_answers(void **state)
{
    assert_true(can_stop_beside(RAFT_VOTER));
    assert_true(can_stop_beside(RAFT_LEARNER));
    assert_true(can_stop_beside(RAFT_VOTER | RAFT_OUTGOING));
    assert_false(can_stop_beside(RAFT_OUTGOING));
    assert_false(can_stop_beside(0));
}

static void
an_empty_directory_does_not_hide_an_unlisted_one(void **state)
{
    struct replica_reports replica_reports = {0};
    add(&replica_reports, 1, REPLICA_REPORT_EMPTY, 0, 0, 0);
    add(&replica_reports, 1, REPLICA_REPORT_UNLISTED, 5, 2, 50);
    assert_ptr_equal(replica_reports_best(&replica_reports, 1), &replica_reports.list[1]);
    /* Of two equal logs, the listed one is taken. */
    add(&replica_reports, 2, REPLICA_REPORT_CLOSED, 5, 2, 50);
    add(&replica_reports, 3, REPLICA_REPORT_QUARANTINED, 5, 2, 50);
    assert_int_equal(replica_reports_best(&replica_reports, 0)->node, 2);
    assert_false(replica_report_awaits_vote(&replica_reports.list[2], true));
    replica_reports_deinit(&replica_reports);
}

static void
the_child_of_a_pending_split_needs_a_majority_too(void **state)
{
    struct replica_reports reports = {.context = mem_zalloc(sizeof *reports.context)};
    struct partition_split *split = &reports.context->split;
    char why[512];
    *split = (struct partition_split){.pending = true, .child = {.id = 8, .holder_count = 2}};
    for (uint16_t i = 0; i < 5; i++) {
        add(&reports, i + 1, REPLICA_REPORT_CURRENT, 5, 1, 1);
        split->child.holders[i] = (struct partition_holder){.node = i + 1, .role = PARTITION_VOTER};
    }
    assert_int_equal(redundancy_split_spare_count(&reports), 0);
    assert_false(redundancy_can_stop(&reports, 1, why));
    assert_non_null(strstr(why, "partition 8"));
    assert_true(redundancy_can_stop(&reports, 3, why));
    split->child.holder_count = 3;
    assert_true(redundancy_can_stop(&reports, 1, why));
    reports.list[2].state = REPLICA_REPORT_UNKNOWN;
    assert_false(redundancy_can_stop(&reports, 1, why));
    assert_true(redundancy_can_stop(&reports, 3, why));
    replica_reports_deinit(&reports);
}

/* Five current voters of partition 7. Each of @cuts is two digits: the first misses the second. */
static struct replica_reports
five_with_cuts(const char *cuts)
{
    struct replica_reports reports = {.context = mem_zalloc(sizeof *reports.context)};
    for (uint32_t node = 1; node <= 5; node++)
        add(&reports, node, REPLICA_REPORT_CURRENT, 5, 1, 1);
    for (; cuts[0]; cuts += cuts[2] ? 3 : 2) {
        const uint8_t links[] = {0xff, 0xff, 0xff, 0xff, 0, 0, (uint8_t)(cuts[1] - '0'), 0, 0};
        assert_false(local_report_decode(bytes_borrow(links, sizeof links - 1), 9, &reports));
        assert_true(local_report_decode(bytes_borrow(links, sizeof links),
                                        (uint32_t)(cuts[0] - '0'), &reports));
    }
    return reports;
}

/* Nodes 2 to 5 reach each other only through the nodes in @relays. Node 9 has no vote. */
static void
a_relay_is_needed_by_the_links_that_it_carries(void **state)
{
    static const struct {
        const char *relays;
        int spare_count;
    } rows[] = {{"\1", 0}, {"\11", 0}, {"\1\11", 1}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct replica_reports reports = five_with_cuts("");
        const uint8_t *relays = (const uint8_t *)rows[i].relays, count = relays[1] ? 2 : 1;
        char why[512];
        for (uint8_t from = 2; from <= 5; from++) {
            for (uint8_t to = from + 1; to <= 5; to++) {
                const uint8_t link[11] = {0xfd, 0xff,  0xff,      0xff, to,
                                          0,    count, relays[0], 0,    relays[1]};
                assert_false(local_report_decode(bytes_borrow(link, 8), from, &reports));
                assert_true(local_report_decode(bytes_borrow(link, 7 + 2 * count), from, &reports));
            }
        }
        assert_int_equal(redundancy_spare_count(&reports), rows[i].spare_count);
        assert_true(redundancy_can_stop(&reports, 2, why));
        assert_true(redundancy_can_stop(&reports, relays[0], why) == (count == 2));
        assert_false(redundancy_can_lose(&reports, (uint32_t[]){1, 9}, 2, why));
        assert_non_null(strstr(why, "only through the relay on node"));
        replica_reports_deinit(&reports);
    }
}

static void
the_survivors_must_reach_each_other(void **state)
{
    static const struct {
        const char *cuts;
        int spare_count;
    } rows[] = {{"", 2}, {"23", 1}, {"23 32 45", 0}, {"23 24 25 34 35 45", -1}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct replica_reports reports = five_with_cuts(rows[i].cuts);
        bool can_stop_any = true;
        char why[512];
        for (uint32_t node = 1; node <= 5; node++)
            can_stop_any &= redundancy_can_stop(&reports, node, why);
        assert_int_equal(redundancy_spare_count(&reports), rows[i].spare_count);
        assert_true(can_stop_any == (rows[i].spare_count > 0));
        if (rows[i].spare_count == 0)
            expect_objection(&reports, "nodes 2 and 3 do not reach each other");
        replica_reports_deinit(&reports);
    }
}

/* Nodes 4 and 265 are reserved, for 600 s. This record must be read for ever. */
static void
reserved_nodes_count_as_lost(void **state)
{
    static const uint8_t record[] = {1, 2, 4, 0, 7,    0, 0, 0, 0, 0, 0,    0, 8, 0, 0, 0,
                                     0, 0, 0, 0, 0x58, 2, 0, 0, 9, 1, 6,    0, 0, 0, 0, 0,
                                     0, 0, 0, 0, 0,    0, 0, 0, 0, 0, 0x58, 2, 0, 0};
    struct replica_reports reports = five_with_cuts("");
    struct reservations *reserved = &reports.context->reservations;
    char why[512];
    for (size_t count = 0; count < sizeof record; count++)
        assert_int_equal(reservations_decode(bytes_borrow(record, count)).count, 0);
    *reserved = reservations_decode(bytes_borrow(record, sizeof record));
    assert_true(reserved->count == 2 && reserved->list[0].id == 7 && reserved->list[1].node == 265);
    assert_true(reserved->list[0].process == 8 && reserved->list[0].valid_s == 600);
    assert_int_equal(redundancy_spare_count(&reports), 1);
    assert_true(redundancy_can_stop(&reports, 1, why));
    assert_false(redundancy_can_lose(&reports, (uint32_t[]){1, 2}, 2, why));
    reserved->list[1].node = 5;
    expect_objection(&reports, "node 5 is reserved for a stop");
    assert_true(redundancy_can_stop(&reports, 4, why));
    replica_reports_deinit(&reports);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_malformed_report_adds_nothing),
        cmocka_unit_test(the_survivors_must_reach_each_other),
        cmocka_unit_test(reserved_nodes_count_as_lost),
        cmocka_unit_test(a_report_may_have_the_most_members_and_a_newer_state),
        cmocka_unit_test(the_voters_after_a_move_need_a_majority_too),
        cmocka_unit_test(without_a_list_of_members_all_listed_replicas_vote),
        cmocka_unit_test(a_removed_member_does_not_count_while_it_still_answers),
        cmocka_unit_test(an_empty_directory_does_not_hide_an_unlisted_one),
        cmocka_unit_test(the_child_of_a_pending_split_needs_a_majority_too),
        cmocka_unit_test(the_stored_sample_is_read),
        cmocka_unit_test(the_best_replica_has_the_latest_log),
        cmocka_unit_test(a_new_disk_does_not_have_the_vote_of_the_former_one),
        cmocka_unit_test(a_relay_is_needed_by_the_links_that_it_carries),
        cmocka_unit_test(a_node_can_stop_if_a_current_majority_remains)};
    return cmocka_run_group_tests_name("replica_reports", tests, NULL, NULL);
}
