/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: each oracle fires when what it watches over is violated, and is silent as long as it is
 * not. The states are made by hand. That of the states' checksums needs whole nodes, and
 * tools/mutation-gate feeds it (local-clock).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "kv/machine/keyspace/keyspace.h"
#include "replica/white_box.h"
#include "kv/sim/operator/operator.h"
#include "kv/sim/oracle/oracle.h"
#include "kv/sim/workload/workload.h"

#define ID(node) ((uint64_t)(node) << 48 | 7)
#define TERM 5

struct fixture {
    struct sim_cluster cluster;
    struct sim_oracle oracle;
    struct replica replica;
    struct host replica_host;
    struct sim_host host;
    struct oracle_view view;
};

static struct fixture *
fixture_open(void)
{
    struct fixture *fixture = mem_zalloc(sizeof(*fixture));
    struct sim_cluster *cluster = &fixture->cluster;
    sim_trace_init(&cluster->world.trace, &cluster->world.now_ns, NULL);
    cluster->oracle = &fixture->oracle;
    cluster->plan.node_count = 3;
    cluster->plan.group_count = 1;
    for (uint32_t i = 0; i < 3; i++)
        cluster->nodes[i] = (struct sim_node){.cluster = cluster, .host = &fixture->host};
    fixture->host.world = &cluster->world;
    fixture->host.number = 1;
    fixture->replica.host = &fixture->replica_host;
    fixture->view.cluster = cluster;
    fixture->view.oracle = &fixture->oracle;
    fixture->view.known = &fixture->oracle.groups[0];
    fixture->view.replica = &fixture->replica;
    fixture->view.node = &cluster->nodes[0];
    return fixture;
}

/* From now on the view is of node @number in TERM, whose log has entries of @terms ("1123"). */
static const struct oracle_view *
look(struct fixture *fixture, uint32_t number, enum raft_role role, const char *terms)
{
    const uint64_t ids[] = {ID(1), ID(2), ID(3)};
    struct raft_entry entries[16];
    size_t count = strlen(terms);
    struct raft_options options = {.id = ID(number),
                                   .seed = 1,
                                   .entries = entries,
                                   .entry_count = count,
                                   .snapshot.config = raft_config_of(ids, 3),
                                   .hard_state.term = TERM};
    for (size_t i = 0; i < count; i++)
        entries[i] = (struct raft_entry){.term = (uint64_t)(terms[i] - '0'), .index = i + 1};
    raft_close(fixture->replica.raft);
    assert_int_equal(raft_open(&fixture->replica.raft, &options), 0);
    raft_status(fixture->replica.raft, &fixture->view.status);
    fixture->view.status.role = role;
    fixture->view.number = number;
    fixture->replica_host.raft_id = ID(number);
    return &fixture->view;
}

/* The verdict so far, forgotten. */
static enum sim_verdict
found(struct fixture *fixture)
{
    enum sim_verdict verdict = fixture->cluster.verdict;
    fixture->cluster.verdict = SIM_PASSED;
    return verdict;
}

static void
fixture_close(struct fixture *fixture)
{
    struct oracle_group *known = fixture->view.known;
    raft_close(fixture->replica.raft);
    mem_free(known->applied);
    mem_free(fixture);
}

static void
another_entry_is_applied(void **state)
{
    struct fixture *fixture = fixture_open();
    fixture->replica.applied_index = 3;
    fixture->replica.log_time_ms = 50;
    oracle_state_machine(look(fixture, 1, RAFT_LEADER, "1124"));
    oracle_state_machine(look(fixture, 2, RAFT_FOLLOWER, "1125"));
    assert_int_equal(found(fixture), SIM_PASSED);
    oracle_state_machine(look(fixture, 3, RAFT_FOLLOWER, "1134"));
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture->replica.log_time_ms = 49; /* node 1 was at 50 */
    oracle_state_machine(look(fixture, 1, RAFT_LEADER, "1124"));
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
a_forged_sender_is_believed(void **state)
{
    struct fixture *fixture = fixture_open();
    look(fixture, 1, RAFT_FOLLOWER, "1");
    fixture->oracle.forged[0] = 50;
    fixture->replica_host.counters.forged_dropped = 1;
    oracle_forgery(&fixture->view);
    assert_int_equal(found(fixture), SIM_PASSED);
    fixture->replica_host.counters.forged_dropped = 0;
    fixture->replica_host.inbox.count = 1;
    oracle_forgery(&fixture->view);
    assert_int_equal(found(fixture), SIM_PASSED);
    fixture->replica_host.inbox.count = 0;
    oracle_forgery(&fixture->view);
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
a_voter_ends_as_removed(void **state)
{
    struct fixture *fixture = fixture_open();
    const uint64_t ids[] = {ID(1), ID(2)};
    fixture->replica.config = raft_config_of(ids + 1, 1);
    oracle_members(look(fixture, 2, RAFT_LEADER, "1"));
    sim_oracle_removed(&fixture->cluster.nodes[0]);
    assert_int_equal(found(fixture), SIM_PASSED);
    fixture->replica.config = raft_config_of(ids, 2);
    oracle_members(&fixture->view);
    sim_oracle_removed(&fixture->cluster.nodes[0]);
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
memory_and_clients_are_watched(void **state)
{
    struct fixture *fixture = fixture_open();
    struct sim_client client = {.done_count = 8, .baseline_count = 7};
    fixture->cluster.clients = &client;
    fixture->cluster.plan.client_count = 1;
    sim_oracle_memory(&fixture->cluster, 100 << 20);
    sim_oracle_progress(&fixture->cluster, 3);
    assert_int_equal(found(fixture), SIM_PASSED);
    sim_oracle_memory(&fixture->cluster, (uint64_t)1 << 30);
    assert_int_equal(found(fixture), SIM_SAFETY);
    sim_oracle_all_wrote(&fixture->cluster, SIM_PROGRESS_NS);
    assert_int_equal(found(fixture), SIM_LIVENESS);
    client.has_written = true;
    sim_oracle_all_wrote(&fixture->cluster, SIM_PROGRESS_NS);
    assert_int_equal(found(fixture), SIM_PASSED);
    client.done_count = 7;
    sim_oracle_progress(&fixture->cluster, 3);
    assert_int_equal(found(fixture), SIM_LIVENESS);
    fixture_close(fixture);
}

static void
a_history_is_wrong_or_too_short(void **state)
{
    const struct skein_linear_value none = SKEIN_LINEAR_ABSENT, some = {"a", 1};
    struct fixture *fixture = fixture_open();
    struct skein_linear_history *history = skein_linear_open(0);
    fixture->cluster.history = history;
    fixture->cluster.plan.safety_ns = SECOND_NS;
    sim_oracle_history(&fixture->cluster, NULL);
    assert_int_equal(found(fixture), SIM_LIVENESS);
    for (int i = 0; i < SIM_CHECKED_PER_SECOND; i++)
        skein_linear_ok(history,
                        skein_linear_call(history, 1, SKEIN_LINEAR_WRITE, some, some, none, 0),
                        false, none, 0);
    sim_oracle_history(&fixture->cluster, NULL);
    assert_int_equal(found(fixture), SIM_PASSED);
    skein_linear_ok(history, skein_linear_call(history, 2, SKEIN_LINEAR_READ, some, none, none, 0),
                    true, none, 0);
    sim_oracle_history(&fixture->cluster, NULL);
    assert_int_equal(found(fixture), SIM_SAFETY);
    skein_linear_close(history);
    fixture_close(fixture);
}

/* Whether the other oracles apply to a replica of the cluster whose id begins with @id. */
static bool
belongs(struct fixture *fixture, uint8_t id, bool serves)
{
    fixture->replica_host.identity.map.cluster[1] = id;
    return oracle_one_cluster(&fixture->view, serves);
}

static void
a_second_cluster_serves(void **state)
{
    struct fixture *fixture = fixture_open();
    struct sim_operator admin = {.recovers = true};
    assert_true(belongs(fixture, 1, true));
    assert_false(belongs(fixture, 2, false));
    assert_int_equal(found(fixture), SIM_PASSED);
    assert_false(belongs(fixture, 2, true));
    assert_int_equal(found(fixture), SIM_SAFETY);
    /* A recovery founds one, and what was known of the old log is forgotten. */
    fixture->cluster.admin = &admin;
    oracle_seen_at(fixture->view.known, 9)->node = 1;
    assert_true(belongs(fixture, 2, true));
    assert_int_equal(fixture->view.known->applied_count, 0);
    assert_false(belongs(fixture, 1, true));
    assert_int_equal(found(fixture), SIM_PASSED);
    admin.recovers = false;
    assert_false(belongs(fixture, 3, true));
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
an_acknowledged_write_disappears(void **state)
{
    struct fixture *fixture = fixture_open();
    struct oracle_ledger ledger = {.possible[7] = 6};
    oracle_ledger_reply(&fixture->cluster, &ledger, 7, 1, 5);
    oracle_ledger_reply(&fixture->cluster, &ledger, 7, ledger.acknowledged[7], 5);
    assert_int_equal(found(fixture), SIM_PASSED);
    oracle_ledger_reply(&fixture->cluster, &ledger, 7, ledger.acknowledged[7], 4);
    assert_int_equal(found(fixture), SIM_SAFETY);
    oracle_ledger_reply(&fixture->cluster, &ledger, 7, ledger.acknowledged[7], 7);
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
a_backup_lacks_a_write(void **state)
{
    struct fixture *fixture = fixture_open();
    const struct oracle_ledger before = {.acknowledged[31] = 5, .possible[31] = 5};
    const struct oracle_ledger after = {.acknowledged[31] = 7, .possible[31] = 8};
    for (uint64_t value = 4; value <= 9; value++) {
        const uint64_t values[ORACLE_LEDGER_KEYS] = {[31] = value};
        oracle_ledger_backup(&fixture->cluster, &before, &after, values);
        assert_int_equal(found(fixture), value >= 5 && value <= 8 ? SIM_PASSED : SIM_SAFETY);
    }
    const struct oracle_increments increments = {.ring = {{0, 1, 1}, {1, 1, 1}, {2, 1, 2}}};
    oracle_ledger_instant(&fixture->cluster, &increments,
                          (const uint64_t[ORACLE_LEDGER_KEYS]){0, 1, 0});
    assert_int_equal(found(fixture), SIM_PASSED);
    oracle_ledger_instant(&fixture->cluster, &increments,
                          (const uint64_t[ORACLE_LEDGER_KEYS]){0, 1, 1});
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

static void
a_partition_keeps_anothers_key(void **state)
{
    const struct kv_arg key = {(const uint8_t *)"key", 3};
    struct fixture *fixture = fixture_open();
    struct kv_slots slots = kv_slots_of(key);
    assert_int_equal(kv_machine_ops.open(&fixture->replica.machine, "", NULL), 0);
    oracle_ownership(&fixture->view, KV_SLOTS_NONE);
    kv_keyspace_put(kv_machine_keys(fixture->replica.machine), key, key, key, 0);
    oracle_ownership(&fixture->view, slots);
    assert_int_equal(found(fixture), SIM_PASSED);
    oracle_ownership(&fixture->view, (struct kv_slots){0, slots.first - 1});
    assert_int_equal(found(fixture), SIM_SAFETY);
    oracle_ownership(&fixture->view, KV_SLOTS_NONE);
    assert_int_equal(found(fixture), SIM_SAFETY);
    kv_machine_ops.close(fixture->replica.machine);
    fixture_close(fixture);
}

static void
a_ready_node_lacks_its_data(void **state)
{
    struct fixture *fixture = fixture_open();
    look(fixture, 1, RAFT_FOLLOWER, "1");
    assert_true(belongs(fixture, 1, true));
    oracle_seen_at(fixture->view.known, 9)->node = 2;
    sim_oracle_on_start(fixture->view.node);
    oracle_seen_at(fixture->view.known, 12)->node = 2; /* it may lag behind later writes */
    fixture->replica.applied_index = 9;
    oracle_ready(&fixture->view);
    assert_int_equal(found(fixture), SIM_PASSED);
    fixture->replica.applied_index = 8;
    oracle_ready(&fixture->view);
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture->view.replica = NULL;
    oracle_ready(&fixture->view);
    assert_int_equal(found(fixture), SIM_SAFETY);
    fixture_close(fixture);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(another_entry_is_applied),
        cmocka_unit_test(a_forged_sender_is_believed),
        cmocka_unit_test(a_voter_ends_as_removed),
        cmocka_unit_test(memory_and_clients_are_watched),
        cmocka_unit_test(a_history_is_wrong_or_too_short),
        cmocka_unit_test(a_second_cluster_serves),
        cmocka_unit_test(an_acknowledged_write_disappears),
        cmocka_unit_test(a_backup_lacks_a_write),
        cmocka_unit_test(a_partition_keeps_anothers_key),
        cmocka_unit_test(a_ready_node_lacks_its_data),
    };
    return cmocka_run_group_tests_name("oracle_fire", tests, NULL, NULL);
}
