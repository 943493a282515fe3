/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/transactions/transactions.h"

#include <inttypes.h>

#include "kv/command/edition.h"
#include "replica/inspect.h"
#include "replica/txn/participant.h"
#include "replica/white_box.h"
#include "kv/sim/commands/commands.h"

#define BURST_COUNT_MAX 3
#define FLUSH_TURN_COUNT 12
#define FOCUS_NS (500 * MS_NS)

static uint32_t
key_space_count(const struct sim_plan *plan)
{
    return !plan->transactions ? 0 : sim_plan_has_operator(plan) ? 1 : plan->group_count;
}

struct sim_transactions *
transactions_of(const struct sim_client *client)
{
    const struct sim_cluster *cluster = client->cluster;
    return &cluster->transactions[sim_plan_has_operator(&cluster->plan) ? 0 : client->group];
}

void
sim_transactions_open(struct sim_cluster *cluster)
{
    cluster->transactions = mem_zalloc(SIM_GROUPS_MAX * sizeof(struct sim_transactions));
    for (uint32_t i = 0; i < key_space_count(&cluster->plan); i++) {
        struct appends *appends = &cluster->transactions[i].appends;
        appends->history = serial_open();
        for (; appends->key_count < APPENDS_OPEN_COUNT; appends->key_count++)
            appends->keys[appends->key_count] = appends->key_count;
        cluster->transactions[i].wide.history = skein_linear_open(0);
    }
}

void
sim_transactions_close(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < key_space_count(&cluster->plan); i++) {
        serial_close(cluster->transactions[i].appends.history);
        skein_linear_close(cluster->transactions[i].wide.history);
    }
    mem_free(cluster->transactions);
}

void
sim_transactions_check(struct sim_cluster *cluster, FILE *report)
{
    const struct skein_linear_options options = {.step_count_max = 20000000,
                                                 .explain = report != NULL};
    for (uint32_t i = 0; i < key_space_count(&cluster->plan); i++) {
        const struct sim_transactions *space = &cluster->transactions[i];
        struct skein_linear_result result;
        char why[SERIAL_WHY_BYTES];
        if (!serial_check(space->appends.history, why))
            sim_violation(cluster, SIM_SAFETY, "the appends are not strictly serializable: %s",
                          why);
        enum skein_linear_verdict verdict =
            skein_linear_check(space->wide.history, &options, &result);
        if (verdict == SKEIN_LINEAR_VIOLATION && report)
            skein_linear_print(space->wide.history, &options, &result, report);
        if (verdict == SKEIN_LINEAR_VIOLATION || verdict == SKEIN_LINEAR_UNDECIDED)
            sim_violation(cluster, SIM_SAFETY, "the history of MSET and MGET is %s",
                          verdict == SKEIN_LINEAR_VIOLATION ? "not linearizable"
                                                            : "too wide to be decided");
        skein_linear_result_deinit(&result);
    }
}

static bool
is_left_out(struct sim_cluster *cluster, uint32_t node)
{
    const struct sim_node *leader = cluster->plan.partitions ? NULL : sim_leader_of(cluster, 0);
    return leader && !roster_find(members_roster(sim_node_group(leader, 0)), node);
}

bool
sim_transactions_are_over(struct sim_cluster *cluster, bool reports)
{
    if (cluster->transactions->flusher_count > 0 && !reports)
        return false;
    for (uint32_t node = 0; node < cluster->plan.node_count; node++) {
        struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
        uint32_t count = sim_node_replicas(&cluster->nodes[node], replicas);
        for (uint32_t i = 0; i < count; i++) {
            struct txn_status status;
            txn_status(replicas[i].replica, &status);
            /* Ignore a member that was removed while it was away, because it keeps its last state
             * forever. It usually has no leader. If its own log had not admitted it yet, it may
             * have one, and is_left_out recognizes it. */
            if ((!status.lock_count && !status.record_count && !status.parked_count) ||
                !replica_leader(replicas[i].replica) || is_left_out(cluster, node + 1))
                continue;
            if (reports)
                sim_violation(cluster, SIM_LIVENESS,
                              "transactions have left %" PRIu64 " locks, %u records and %u parked "
                              "requests in group %u of node %u",
                              status.lock_count, status.record_count, status.parked_count,
                              replicas[i].group, node + 1);
            return false;
        }
    }
    return true;
}

uint64_t
sim_transactions_answered_count(const struct sim_cluster *cluster)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < key_space_count(&cluster->plan); i++)
        count += cluster->transactions[i].answered_count;
    return count;
}

static bool
has_edition_everywhere(const struct sim_cluster *cluster)
{
    for (const struct sim_node *node = cluster->nodes;
         node < cluster->nodes + cluster->plan.node_count; node++) {
        struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
        uint32_t count = sim_node_replicas(node, replicas);
        if (count == 0 && !node->spare && !sim_node_is_data_node(node))
            return false;
        for (uint32_t i = 0; i < count; i++)
            if (replicas[i].replica->edition.machine < KV_EDITION_TXN)
                return false;
    }
    return true;
}

bool
sim_edition_is_held_back(const struct sim_cluster *cluster)
{
    for (uint32_t n = 0; n < cluster->plan.node_count; n++) {
        struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
        for (uint32_t i = sim_node_replicas(&cluster->nodes[n], replicas); i-- > 0;)
            if (replicas[i].replica->edition.machine >= KV_EDITION_TXN)
                return false;
    }
    return true;
}

bool
sim_transactions_are_on(const struct sim_cluster *cluster)
{
    if (cluster->plan.transactions && !cluster->transactions->are_due)
        cluster->transactions->are_due = has_edition_everywhere(cluster);
    return cluster->plan.transactions;
}

void
sim_transactions_spawn(struct sim_cluster *cluster, struct skein_scope *scope)
{
    const struct sim_plan *plan = &cluster->plan;
    int rc = plan->hot ? skein_spawn(scope, "hot", hot_main, cluster, SKEIN_STACK_SMALL) : 0;
    skein_assert(rc == 0);
    if (plan->calm)
        return;
    rc = skein_spawn(scope, "pipelines", pipelines_main, cluster, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(scope, "abandoned", abandoned_main, cluster, SKEIN_STACK_SMALL);
    if (rc == 0 && plan->dense && (plan->splits || plan->seed % 3 == 0))
        rc = skein_spawn(scope, "churn", churn_main, cluster, SKEIN_STACK_SMALL);
    skein_assert(rc == 0);
    if (!plan->transactions || (!plan->partitions && !(plan->upkeep && plan->group_count > 1)))
        return;
    rc = skein_spawn(scope, "flicker", flicker_main, cluster, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(scope, "clock", clock_main, cluster, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(scope, "order", order_main, cluster, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(scope, "crowd", crowd_main, cluster, SKEIN_STACK_SMALL);
    skein_assert(rc == 0);
}

struct kv_client *
transactions_connect(const struct sim_cluster *cluster, uint32_t node)
{
    struct kv_client *client;
    if (node == 0)
        node = 1 + transactions_below(cluster->plan.node_count);
    struct skein_addr addr = sim_group_addr(cluster, node, 0);
    return kv_client_connect(&client, &addr, skein_deadline_in(100 * MS_NS)) == 0 ? client : NULL;
}

int64_t
transactions_ask(struct kv_client *client, const char *const *words)
{
    struct kv_reply reply = {0};
    uint32_t count = 0;
    while (words[count])
        count++;
    int rc = kv_client_call(client, &reply, skein_deadline_in(SECOND_NS), count, words);
    int64_t value = rc == 0 && reply.type == KV_REPLY_INTEGER ? reply.integer : -1;
    kv_reply_deinit(&reply);
    return value;
}

void
transactions_turn(struct sim_client *client)
{
    struct workload_call call;
    workload_call_init(&call, client);
    static void (*const turns[])(struct workload_call *) = {
        appends_turn, appends_turn, appends_turn, appends_turn, appends_turn,   wide_turn,
        wide_turn,    wide_turn,    tokens_turn,  tokens_turn,  deadlines_turn, jobs_turn};
    void (*turn)(struct workload_call *) = turns[transactions_below(BASE_COUNT_OF(turns))];
    /* In a dense run all clients mostly use one workload for a while, and so the same few keys. */
    const struct sim_cluster *cluster = client->cluster;
    if (cluster->plan.dense && transactions_below(32) > 0)
        turn = turns[(cluster->plan.seed + cluster->world.now_ns / FOCUS_NS * 5) %
                     BASE_COUNT_OF(turns)];
    for (uint32_t left = 1 + transactions_below(BURST_COUNT_MAX); left > 0 && !call.broken; left--)
        turn(&call);
    workload_call_deinit(&call);
}

bool
transactions_await_flush(struct sim_client *client)
{
    struct sim_cluster *cluster = client->cluster;
    /* Most seeds skip the final flush, because an empty store would hide a partition that keeps
     * another partition's keys. */
    if (!sim_transactions_are_on(cluster) || !cluster->admin || cluster->plan.seed % 4 != 0)
        return false;
    cluster->transactions->flusher_count++;
    while (!sim_workload_done(cluster) || sim_operator_doing(cluster) ||
           !sim_commands_done(cluster))
        if (skein_sleep(skein_deadline_in(20 * MS_NS)) < 0)
            break;
    cluster->transactions->wide.flushes_all = true;
    return true;
}

void
transactions_flush(struct sim_client *client)
{
    struct workload_call call;
    workload_call_init(&call, client);
    for (int i = 0; i < FLUSH_TURN_COUNT && client->connection && !call.broken; i++)
        wide_turn(&call);
    workload_call_deinit(&call);
    client->cluster->transactions->flusher_count--;
}

bool
transactions_audit(struct sim_client *client)
{
    struct workload_call call;
    if (!sim_transactions_are_on(client->cluster))
        return true;
    workload_call_init(&call, client);
    bool answered = appends_audit(&call) && tokens_audit(&call) && wide_audit(&call);
    workload_call_deinit(&call);
    return answered;
}
