/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a counter that uses only skein/replica.h, under the simulator's usual faults. Each
 * acknowledged increment counts once, also if it is retried in a session, and no read is stale.
 * Calls come from either shard, and each documented limit admits its last value and no more.
 *
 *     sim_replica_test [COUNT [FIRST_SEED]]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "net/addr.h"
#include "sim/library_tests.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/proposal.h"
#include "skein/replica.h"
#include "skein/shard.h"
#include "skein/sim.h"

#define CALL_NS (1000 * MS_NS)
#define NODE_COUNT 3
#define PEER_PORT 7100
#define ATTEMPT_COUNT_MAX 4
#define CALM_COUNT 20
#define SHARD_COUNT 2
#define COMMAND_BYTES_MAX 1024

#define EXPECT(sim, holds) \
    ((holds) ? (void)0 : skein_sim_fail(sim, "line %d: not %s", __LINE__, #holds))

/* Increments, of all nodes. */
struct ledger {
    uint64_t begun, acknowledged; /* the latter is the highest value that was returned */
};

static void
apply_plus(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    *(uint64_t *)machine += command->count > 0 && *(const char *)command->data == '+';
    counter_query(machine, command, reply);
}

static const struct skein_machine_ops counter = {
    "counter", counter_open, apply_plus, counter_query, counter_save, counter_load, mem_free};

static ssize_t
increment_once(struct skein_replica *replica, uint64_t *out_value)
{
    uint64_t session;
    ssize_t n = skein_session_open(replica, 60000, &session, skein_deadline_in(CALL_NS));
    if (n < 0)
        return n;
    /* Repeating it even after success must change nothing. */
    for (uint64_t left = 1 + skein_random() % ATTEMPT_COUNT_MAX; left > 0; left--)
        n = skein_session_write(replica, session, 1, "+", 1, out_value, sizeof(*out_value),
                                skein_deadline_in(CALL_NS));
    (void)!skein_session_close(replica, session, skein_deadline_in(CALL_NS));
    return n;
}

static void
take_turn(struct skein_sim *sim, struct ledger *ledger, struct skein_replica *replica)
{
    const struct skein_proposal_metadata metadata = {.origin = "sim"};
    uint64_t value = 0, dice = skein_random() % 7, deadline_ns = skein_deadline_in(CALL_NS);
    bool writes = dice >= 4;
    uint64_t least = ledger->acknowledged + writes;
    ledger->begun += writes;
    ssize_t n = dice < 3    ? skein_replica_read_at(replica, (enum skein_read_level)dice, 0, "?", 1,
                                                    &value, 8, deadline_ns)
                : dice == 3 ? skein_replica_read(replica, "?", 1, &value, 8, deadline_ns)
                : dice == 4 ? skein_replica_write(replica, "+", 1, &value, 8, deadline_ns)
                : dice == 5
                    ? skein_replica_propose(replica, &metadata, "+", 1, &value, 8, deadline_ns)
                    : increment_once(replica, &value);
    if (n < 0)
        return;
    if (n != sizeof(value) || value < least || value > ledger->begun)
        skein_sim_fail(sim, "the counter is %" PRIu64 ", and not %" PRIu64 " to %" PRIu64, value,
                       least, ledger->begun);
    ledger->acknowledged = value > ledger->acknowledged ? value : ledger->acknowledged;
}

/* A fault may cause any other error. These commands do not change the counter. */
static void
probe_limits(struct skein_sim *sim, struct skein_replica *replica)
{
    static const char zeros[COMMAND_BYTES_MAX + 1];
    char text[SKEIN_PROPOSAL_TEXT_BYTES_MAX + 2] = "", reply[2] = {0, '!'};
    uint64_t session, deadline_ns = skein_deadline_in(CALL_NS);
    size_t over = skein_random() % 2;
    ssize_t n =
        skein_replica_write(replica, zeros, COMMAND_BYTES_MAX + over, reply, 1, deadline_ns);
    EXPECT(sim, over ? n < 0 : n != -SKEIN_ETOOBIG);
    EXPECT(sim, (n < 0 || n == sizeof(uint64_t)) && reply[1] == '!');
    memset(text, 'x', SKEIN_PROPOSAL_TEXT_BYTES_MAX + over);
    const struct skein_proposal_metadata metadata[] = {
        {.origin = text},
        {.correlation_id = text},
        {.priority = (enum skein_proposal_priority)(SKEIN_PROPOSAL_CRITICAL + over)}};
    for (size_t i = 0; i < BASE_COUNT_OF(metadata); i++)
        EXPECT(sim, over == (skein_replica_propose(replica, &metadata[i], "?", 1, NULL, 0,
                                                   deadline_ns) == -SKEIN_EINVALID));
    n = skein_replica_read_at(replica, (enum skein_read_level)(SKEIN_READ_STALE + over), CALL_NS,
                              "?", 1, NULL, 0, deadline_ns);
    EXPECT(sim, over == (n == -SKEIN_EINVALID));
    n = skein_session_open(replica, skein_random() % 2 ? 1000 - over : 604800000 + over, &session,
                           deadline_ns);
    EXPECT(sim, over == (n == -SKEIN_EINVALID));
    if (n < 0)
        return;
    EXPECT(sim, skein_session_write(replica, session, 0, "?", 1, NULL, 0, deadline_ns) ==
                    -SKEIN_EINVALID);
    if (skein_session_close(replica, session, deadline_ns) == 0)
        EXPECT(sim, skein_session_write(replica, session, 1, "+", 1, NULL, 0, deadline_ns) < 0);
}

/* Each has one field just past its limit. None touches the disk or the network. */
static void
open_with_bad_options(struct skein_sim *sim, const struct skein_replica_options *good)
{
    struct skein_machine_ops incomplete = counter;
    struct skein_replica_options bad[20];
    size_t count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        bad[i] = *good;
    incomplete.snapshot_load = NULL;
    bad[count++].cluster_name = "";
    bad[count++].cluster_name = "sixty-five bytes, which is one more than a cluster's name may be.";
    bad[count++].node = 0;
    bad[count++].node = NODE_COUNT + 1;
    bad[count++].peers = NULL;
    bad[count++].peers = "1=nowhere";
    bad[count++].data_dir = "";
    bad[count++].machine = &incomplete;
    bad[count++].tick_ns = MS_NS - 1;
    bad[count++].tick_ns = 60000 * MS_NS + 1;
    bad[count++].command_bytes_max = (63 << 20) + 1;
    bad[count++].election_ticks = 1;
    bad[count++].election_ticks = 1001;
    bad[count++].segment_bytes = (64 << 10) + 1;
    bad[count++].segment_bytes = 60 << 10;
    bad[count++].segment_bytes = (1 << 30) + 4096;
    bad[count++].migrate_to_keys = true;
    bad[count++].peer_listen = "no port";
    bad[count++].ticket = "not a ticket";
    for (size_t i = 0; i < count; i++) {
        char why[SKEIN_WHY_BYTES_MAX] = "";
        struct skein_replica *replica;
        if (skein_replica_open(&replica, &bad[i], why) != -SKEIN_EINVALID || !why[0])
            skein_sim_fail(sim, "bad option %zu is not refused with a message: %s", i, why);
    }
}

static void
look_after(struct skein_sim *sim, struct skein_replica *replica)
{
    struct skein_replica_status status;
    char why[SKEIN_WHY_BYTES_MAX];
    skein_replica_status(replica, &status);
    if (status.applied_index > status.commit_index || (status.leads && status.leader_node == 0))
        skein_sim_fail(sim, "a status contradicts itself");
    if (skein_random() % 50 == 0)
        (void)!skein_replica_backup(replica, "/backup", skein_deadline_in(CALL_NS), why);
}

struct turn {
    struct skein_sim *sim;
    struct ledger *ledger;
    struct skein_replica *replica;
};

static void
run_turn(void *arg)
{
    const struct turn *turn = arg;
    take_turn(turn->sim, turn->ledger, turn->replica);
    look_after(turn->sim, turn->replica);
    if (skein_random() % 20 == 0)
        probe_limits(turn->sim, turn->replica);
}

/* On any shard. */
static int64_t
run_turn_with_large_stack(void *turn)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "turn", run_turn, turn, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc;
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *ledger)
{
    char peers[NODE_COUNT * (NET_ADDR_TEXT_BYTES + 4)], text[NET_ADDR_TEXT_BYTES];
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *replica;
    size_t at = 0;
    for (uint32_t i = 1; i <= NODE_COUNT; i++) {
        struct skein_addr addr = skein_sim_addr(i, PEER_PORT);
        at += (size_t)snprintf(peers + at, sizeof(peers) - at, "%s%u=%s", at ? "," : "", i,
                               net_addr_format(&addr, text));
    }
    const struct skein_replica_options options = {.cluster_name = "sim",
                                                  .node = node,
                                                  .peers = peers,
                                                  .data_dir = "/data",
                                                  .machine = &counter,
                                                  .segment_bytes = 64 << 10,
                                                  .checkpoint_entries = 40,
                                                  .keep_log_bytes = 1,
                                                  .command_bytes_max = COMMAND_BYTES_MAX,
                                                  .lease_drift_ppm = 100000};
    open_with_bad_options(sim, &options);
    if (skein_replica_open(&replica, &options, why) < 0)
        return 1;
    struct turn turn = {sim, ledger, skein_replica_group(replica, 0)};
    EXPECT(sim, turn.replica == replica && !skein_replica_group(replica, 1));
    while (skein_replica_failure(replica, why) == 0 && skein_random() % 500 != 0 &&
           skein_sleep(skein_deadline_in(skein_random() % (100 * MS_NS))) == 0)
        (void)!skein_call((unsigned)(skein_random() % SHARD_COUNT), run_turn_with_large_stack,
                          &turn, SKEIN_NEVER);
    skein_replica_close(replica, skein_deadline_in(CALL_NS));
    return 1; /* it is started again */
}

/* The run fails by its time limit unless the counter goes on once the faults have ended. */
static int
await_progress(struct skein_sim *sim, void *arg)
{
    const struct ledger *ledger = arg;
    for (uint64_t wanted = UINT64_MAX; ledger->acknowledged < wanted;) {
        if (wanted == UINT64_MAX && skein_sim_calm(sim))
            wanted = ledger->acknowledged + CALM_COUNT;
        if (skein_sleep(skein_deadline_in(100 * MS_NS)) < 0)
            return 1;
    }
    return 0;
}

static bool
run_seed(uint64_t seed)
{
    struct ledger ledger = {0};
    struct skein_sim_result result = {0};
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = NODE_COUNT,
                                              .shard_count = SHARD_COUNT,
                                              .arg = &ledger,
                                              .node_main = node_main,
                                              .workload_main = await_progress,
                                              .faults = SKEIN_SIM_FAULTS_USUAL};
    bool passed = skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED;
    if (passed)
        printf("seed %" PRIu64 ": passed, the counter is %" PRIu64 "\n", seed, ledger.acknowledged);
    else
        printf("seed %" PRIu64 ": %s; replay: sim_replica_test 1 %" PRIu64 "\n", seed, result.why,
               seed);
    return passed;
}

int
main(int argc, char **argv)
{
    return sim_run_seeds(argc, argv, 3, run_seed);
}
