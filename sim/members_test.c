/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a program that uses only skein/members.h gets its changes done under the simulator's usual
 * faults, from any shard, over QUIC or TLS. It invites node 4 with a ticket, demotes and promotes
 * node 2, moves leadership, and removes node 3. Each report fits what has been done so far.
 *
 *     sim_members_test [COUNT [FIRST_SEED]]
 */
#include "sim/library_tests.h"
#include "skein/members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "skein/sim.h"

#define CALL_NS (1000 * MS_NS)
#define NODE_COUNT 4
#define SHARD_COUNT 2

enum step { INVITE, JOIN, DEMOTE, PROMOTE, TRANSFER, REMOVE, DONE };

/* It lives outside the machines, so it survives their crashes. */
struct story {
    struct skein_sim *sim;
    struct skein_key keys[NODE_COUNT + 1];
    enum skein_peer_transport transport;
    char peers[512], ticket[SKEIN_TICKET_TEXT_BYTES];
    enum step step;
    bool has_seen_removal; /* node 3 has */
    uint64_t count;        /* the highest that a write has returned */
};

struct process {
    struct story *story;
    struct skein_replica *replica;
    uint32_t node;
};

#define EXPECT(story, holds) \
    ((holds) ? (void)0 : skein_sim_fail((story)->sim, "line %d: not %s", __LINE__, #holds))

static const struct skein_machine_ops counter = {
    "counter", counter_open, counter_apply, counter_query, counter_save, counter_load, mem_free};

/* **Returns** a bit for each member; @out_voters has one for each voter. */
static uint32_t
list(const struct process *process, uint32_t *out_voters)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint32_t count = skein_members_list(process->replica, members), all = 0;
    *out_voters = 0;
    for (const struct skein_member *member = members; member < members + count; member++) {
        struct skein_public_key key;
        char addr[32];
        snprintf(addr, sizeof addr, "10.0.0.%u:7100", member->node);
        EXPECT(process->story, member->node <= NODE_COUNT && all >> member->node == 0);
        EXPECT(process->story, strcmp(member->addr, addr) == 0);
        if (skein_members_key(process->replica, member->node, &key) == 0)
            EXPECT(process->story,
                   skein_public_key_equal(&key, &process->story->keys[member->node].public_key));
        all |= 1u << member->node;
        *out_voters |= (uint32_t)member->votes << member->node;
    }
    return all;
}

/* **Returns** whether the change has ended well. Otherwise it is asked for again. */
static bool
change(const struct process *process, enum skein_members_kind kind, const char *nodes)
{
    struct skein_members_status status = {.state = SKEIN_MEMBERS_RUNNING};
    char why[SKEIN_WHY_BYTES_MAX] = "";
    uint64_t id = 0, deadline_ns = skein_deadline_in(CALL_NS);
    int rc = skein_members_change(process->replica, kind, nodes, false, &id, why);
    EXPECT(process->story, rc == 0 ? id != 0 : why[0] != '\0');
    while (rc == 0 && status.state == SKEIN_MEMBERS_RUNNING && skein_now_ns() < deadline_ns) {
        rc = skein_sleep(skein_deadline_in(10 * MS_NS));
        skein_members_status(process->replica, &status);
    }
    EXPECT(process->story, status.state != SKEIN_MEMBERS_FAILED || status.failure < 0);
    return rc == 0 && status.id == id && status.state == SKEIN_MEMBERS_DONE;
}

static bool
invite(const struct process *process)
{
    struct story *story = process->story;
    struct skein_public_key key;
    char why[SKEIN_WHY_BYTES_MAX], ticket[SKEIN_TICKET_TEXT_BYTES];
    EXPECT(story, skein_members_key(process->replica, 9, &key) == -SKEIN_ENOTFOUND);
    EXPECT(story, skein_members_invite(process->replica, "2", false, 3600, ticket, why) < 0);
    int rc = skein_members_invite(process->replica, NULL, false, 3600, ticket, why);
    if (rc == 0 && story->step == INVITE)
        memcpy(story->ticket, ticket, sizeof ticket);
    return rc == 0;
}

/* A node that believes that it leads. **Returns** whether @step is done. */
static bool
take_step(const struct process *process, enum step step)
{
    char why[SKEIN_WHY_BYTES_MAX];
    uint32_t voters, all = list(process, &voters);
    switch (step) {
    case INVITE:
        return invite(process);
    case JOIN:
        return voters >> 4 & 1;
    case DEMOTE:
        return change(process, SKEIN_MEMBERS_DEMOTE, "2") && list(process, &voters) &&
               !(voters >> 2 & 1);
    case PROMOTE:
        return change(process, SKEIN_MEMBERS_PROMOTE, "2") && list(process, &voters) &&
               voters >> 2 & 1;
    case TRANSFER:
        EXPECT(process->story, skein_members_transfer(process->replica, 9, why) < 0);
        if (process->node != 4)
            (void)!skein_members_transfer(process->replica, 4, why);
        return process->node == 4;
    case REMOVE:
        return all >> 3 & 1 ? change(process, SKEIN_MEMBERS_REMOVE, "3") : true;
    case DONE:
        return false;
    }
    return false;
}

static void
take_turn(void *arg)
{
    const struct process *process = arg;
    struct story *story = process->story;
    struct skein_replica_status status;
    uint64_t count = 0, least = story->count + 1;
    ssize_t n = skein_replica_write(process->replica, "+", 1, &count, sizeof count,
                                    skein_deadline_in(CALL_NS));
    EXPECT(story, n < 0 || (n == sizeof count && count >= least));
    story->count = count > story->count ? count : story->count;
    enum step step = story->step;
    skein_replica_status(process->replica, &status);
    EXPECT(story, skein_replica_edition(process->replica) <= 1);
    if (n >= 0 && status.leads && take_step(process, step) && story->step == step)
        story->step++;
}

/* On any shard. */
static int64_t
take_turn_with_large_stack(void *process)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "turn", take_turn, process, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc;
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct story *story = arg;
    struct process process = {story, NULL, node};
    char why[SKEIN_WHY_BYTES_MAX];
    story->sim = sim;
    while (node == 4 && story->step == INVITE)
        (void)!skein_sleep(skein_deadline_in(100 * MS_NS));
    const struct skein_replica_options options = {.cluster_name = node < 4 ? "sim" : NULL,
                                                  .node = node < 4 ? node : 0,
                                                  .peers = node < 4 ? story->peers : NULL,
                                                  .ticket = node < 4 ? NULL : story->ticket,
                                                  .key = &story->keys[node],
                                                  .peer_transport = story->transport,
                                                  .data_dir = "/data",
                                                  .machine = &counter,
                                                  .segment_bytes = 64 << 10,
                                                  .checkpoint_entries = 20,
                                                  .keep_log_bytes = 1};
    int rc = skein_replica_open(&process.replica, &options, why);
    while (rc == 0 && (rc = skein_replica_failure(process.replica, why)) == 0 &&
           (rc = skein_sleep(skein_deadline_in(skein_random() % (400 * MS_NS)))) == 0)
        (void)!skein_call((unsigned)(skein_random() % SHARD_COUNT), take_turn_with_large_stack,
                          &process, SKEIN_NEVER);
    if (process.replica)
        skein_replica_close(process.replica, skein_deadline_in(CALL_NS));
    if (rc == -SKEIN_EINVALID || rc == -SKEIN_EIDENTITY || rc == -SKEIN_EREFUSED ||
        (rc == -SKEIN_EREMOVED && (node != 3 || story->step < REMOVE)))
        skein_sim_fail(sim, "node %u ends: %s", node, why);
    story->has_seen_removal |= rc == -SKEIN_EREMOVED;
    return 1; /* it is started again */
}

/* The run fails by its time limit unless the story ends. */
static int
await_end(struct skein_sim *sim, void *arg)
{
    const struct story *story = arg;
    while (story->step != DONE || !story->has_seen_removal)
        if (skein_sleep(skein_deadline_in(100 * MS_NS)) < 0)
            return 1;
    return 0;
}

static bool
run_seed(uint64_t seed)
{
    static struct story story;
    struct skein_sim_result result = {0};
    story = (struct story){.transport = seed % 2 ? SKEIN_PEER_DEFAULT : SKEIN_PEER_TLS};
    for (uint32_t i = 1; i <= NODE_COUNT; i++) {
        const uint8_t key_seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)i};
        char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
        size_t at = strlen(story.peers);
        if (skein_key_from_seed(&story.keys[i], key_seed) < 0)
            return false;
        if (i < NODE_COUNT)
            snprintf(story.peers + at, sizeof story.peers - at, "%s%u=%s@10.0.0.%u:7100",
                     at ? "," : "", i, skein_public_key_format(&story.keys[i].public_key, text), i);
    }
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = NODE_COUNT,
                                              .shard_count = SHARD_COUNT,
                                              .arg = &story,
                                              .node_main = node_main,
                                              .workload_main = await_end,
                                              .faults = SKEIN_SIM_FAULTS_USUAL,
                                              .faults_ns = 15000 * MS_NS,
                                              .time_ns_max = 75000 * MS_NS};
    bool passed = skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED;
    if (passed)
        printf("seed %" PRIu64 ": passed, the counter is %" PRIu64 "\n", seed, story.count);
    else
        printf("seed %" PRIu64 ": at step %d, %s; replay: sim_members_test 1 %" PRIu64 "\n", seed,
               story.step, result.why, seed);
    return passed;
}

int
main(int argc, char **argv)
{
    return sim_run_seeds(argc, argv, 2, run_seed);
}
