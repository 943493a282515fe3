/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a replica works from any shard, refuses another state machine's directory, compares session
 * commands from a cluster's first moment, and the simulator explains loopback peers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "skein/call.h"
#include "skein/file.h"
#include "skein/members.h"
#include "skein/net.h"
#include "skein/runtime.h"
#include "skein/sim.h"
#include "tests/misuse/machine.h"
#include "tests/support/check.h"
#include "tests/support/ports.h"

#define WRITER_COUNT 300 /* more than the calls that a shard may have in flight on another */

struct fixture {
    struct check check;
    const char *peers;
    char dir[64];
    void (*body)(struct fixture *fixture, uint32_t node);
    struct skein_replica *replica;
    uint64_t counts[4];
    bool done;
};

static uint64_t
patient(void)
{
    return skein_deadline_in(60 * SECOND_NS);
}

static int
open_as(struct fixture *s, uint32_t node, const struct skein_machine_ops *ops,
        struct skein_replica **out_replica, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct skein_replica_options options = {.cluster_name = "test",
                                                  .node = node,
                                                  .peers = s->peers,
                                                  .data_dir = s->dir,
                                                  .segment_bytes = 1 << 20,
                                                  .machine = ops,
                                                  .machine_config = &s->counts[node]};
    return skein_replica_open(out_replica, &options, out_why);
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct fixture *s = arg;
    s->body(s, node);
    s->done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!((struct fixture *)arg)->done)
        skein_sleep(skein_deadline_in(SECOND_NS / 10));
    return 0;
}

static struct skein_sim_result
simulate(void (*body)(struct fixture *, uint32_t), uint32_t node_count, const char *peers,
         uint64_t seed)
{
    struct fixture s = {.peers = peers, .dir = "/data", .body = body};
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = node_count,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1,
                                              .time_ns_max = 30 * SECOND_NS,
                                              .arg = &s};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(s.check.failed_count, 0);
    return result;
}

static int
write_one(void *arg, size_t index)
{
    struct fixture *s = arg;
    return (int)skein_replica_write(s->replica, "+", 1, NULL, 0, patient());
}

static int64_t
use_everything(void *arg)
{
    struct fixture *s = arg;
    struct skein_replica *r = skein_replica_group(s->replica, 0);
    struct skein_replica_status status;
    struct skein_members_status change;
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    char why[SKEIN_WHY_BYTES_MAX], path[80];
    uint64_t count = 0, session = 0, id;
    CHECK(&s->check, skein_for_each(WRITER_COUNT, WRITER_COUNT, write_one, s) == 0);
    CHECK(&s->check,
          skein_replica_read(r, "", 0, &count, 8, patient()) == 8 && count == WRITER_COUNT);
    CHECK(&s->check, skein_session_open(r, 60000, &session, patient()) == 0);
    for (int i = 0; i < 2; i++)
        CHECK(&s->check, skein_session_write(r, session, 1, "+", 1, &count, 8, patient()) == 8 &&
                             count == WRITER_COUNT + 1);
    CHECK(&s->check, skein_session_close(r, session, patient()) == 0);
    CHECK(&s->check, skein_replica_read_at(r, SKEIN_READ_LEASE, 0, "", 0, &count, 8, patient()) ==
                         -SKEIN_EREFUSED);
    skein_replica_status(r, &status);
    skein_members_status(r, &change);
    CHECK(&s->check, status.leads && change.state == SKEIN_MEMBERS_NONE);
    CHECK(&s->check, skein_replica_edition(r) == 1 && skein_replica_failure(r, why) == 0);
    CHECK(&s->check, skein_members_list(r, members) == 1 && members[0].node == 1);
    CHECK(&s->check,
          skein_members_change(r, SKEIN_MEMBERS_ADD, "?", false, &id, why) == -SKEIN_EINVALID);
    CHECK(&s->check, skein_members_transfer(r, 9, why) < 0);
    snprintf(path, sizeof(path), "%s/backup", s->dir);
    CHECK(&s->check, skein_replica_backup(r, path, patient(), why) == 0);
    return 0;
}

static void
write_while_stopping(void *arg)
{
    struct fixture *s = arg;
    ssize_t rc = skein_replica_write(s->replica, "+", 1, NULL, 0, patient());
    CHECK(&s->check, rc == 8 || rc == -SKEIN_ECLOSED);
}

/* Calls that began before the stop may still be on their way when it ends. */
static int64_t
stop_under_writes(void *arg)
{
    struct fixture *s = arg;
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < WRITER_COUNT; i++)
        CHECK(&s->check,
              skein_spawn(&scope, "writer", write_while_stopping, s, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    skein_replica_close(s->replica, patient());
    skein_scope_join(&scope);
    return 0;
}

static void
from_another_shard(struct fixture *s, uint32_t node)
{
    char why[SKEIN_WHY_BYTES_MAX];
    if (!CHECK(&s->check, open_as(s, node, &counter_ops, &s->replica, why) == 0))
        return;
    CHECK(&s->check, skein_call(1, use_everything, s, SKEIN_NEVER) == 0);
    CHECK(&s->check, skein_call(1, stop_under_writes, s, SKEIN_NEVER) == 0);
}

static void
any_shard_simulated(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++)
        assert_int_equal(simulate(from_another_shard, 1, "1=10.0.0.1:7101", seed).verdict,
                         SKEIN_SIM_PASSED);
}

static int
real_main(void *arg)
{
    struct fixture *s = arg;
    char peers[32];
    uint16_t port;
    int reserved = reserve_port(&port);
    snprintf(peers, sizeof(peers), "1=127.0.0.1:%u", port);
    s->peers = peers;
    from_another_shard(s, 1);
    s->peers = NULL;
    close(reserved);
    return 0;
}

static void
any_shard_on_threads(void **state)
{
    struct fixture s = {.dir = "/tmp/skein-shards-XXXXXX"};
    char why[SKEIN_WHY_BYTES_MAX], command[96];
    int result = -1;
    assert_non_null(mkdtemp(s.dir));
    int rc = skein_runtime_run(&(struct skein_runtime_options){.shard_count = 2}, real_main, &s,
                               &result, why);
    snprintf(command, sizeof(command), "rm -rf %s", s.dir);
    assert_int_equal(system(command), 0);
    assert_true(rc == 0 && result == 0 && s.check.failed_count == 0);
}

static void
open_with_two_machines(struct fixture *s, uint32_t node)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_machine_ops bank_ops = counter_ops;
    bank_ops.name = "bank";
    CHECK(&s->check, open_as(s, node, &counter_ops, &s->replica, why) == 0 && write_one(s, 0) == 8);
    skein_replica_close(s->replica, patient());
    CHECK(&s->check, open_as(s, node, &bank_ops, &s->replica, why) == -SKEIN_EIDENTITY);
    CHECK(&s->check,
          strstr(why, "\"counter\"") && strstr(why, "\"bank\"") && strstr(why, "another data"));
    CHECK(&s->check,
          skein_replica_recover(s->dir, &bank_ops, &s->counts[0], why) == -SKEIN_EIDENTITY);
    /* Without the file it is a directory of the first release, or of a renamed state machine. */
    CHECK(&s->check, skein_file_unlink("/data/machine", 0) == 0);
    CHECK(&s->check, open_as(s, node, &bank_ops, &s->replica, why) == 0 && write_one(s, 0) == 8);
    CHECK(&s->check, s->counts[node] == 2);
    skein_replica_close(s->replica, patient());
    CHECK(&s->check, open_as(s, node, &counter_ops, &s->replica, why) == -SKEIN_EIDENTITY);
}

static void
another_machine(void **state)
{
    assert_int_equal(simulate(open_with_two_machines, 1, "1=10.0.0.1:7101", 1).verdict,
                     SKEIN_SIM_PASSED);
}

static void
reuse_a_sequence(struct fixture *s, uint32_t node)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *r;
    uint64_t session;
    if (!CHECK(&s->check, open_as(s, node, &counter_ops, &r, why) == 0))
        return;
    if (CHECK(&s->check, skein_session_open(r, 60000, &session, SKEIN_NEVER) == 0)) {
        CHECK(&s->check, skein_session_write(r, session, 1, "a", 1, NULL, 0, patient()) == 8);
        CHECK(&s->check,
              skein_session_write(r, session, 1, "b", 1, NULL, 0, patient()) == -SKEIN_EINVALID);
    }
}

static void
sessions_compare_from_the_start(void **state)
{
    for (uint64_t seed = 1; seed <= 30; seed++)
        assert_int_equal(
            simulate(reuse_a_sequence, 3, "1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101", seed)
                .verdict,
            SKEIN_SIM_PASSED);
}

static void
loopback_peers(void **state)
{
    struct skein_sim_result result =
        simulate(reuse_a_sequence, 2, "1=127.0.0.1:7101,2=127.0.0.1:7102", 1);
    assert_int_equal(result.verdict, SKEIN_SIM_LIVENESS);
    assert_non_null(strstr(result.why, "use skein_sim_addr"));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_shard_simulated), cmocka_unit_test(any_shard_on_threads),
        cmocka_unit_test(another_machine),     cmocka_unit_test(sessions_compare_from_the_start),
        cmocka_unit_test(loopback_peers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
