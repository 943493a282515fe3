/* SPDX-License-Identifier: Apache-2.0 */
/* Small sizes for what clients can fill, so that a few clients reach the limits, and the check that
 * all of it is given back once they have left. */
#include "kv/sim/tables.h"

#include <inttypes.h>

#include "kv/server/server.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "replica/white_box.h"

#define TABLES_SEED UINT64_C(0x7461626c6573)
#define SHORT_TTL_MS 20000u
#define LONG_TTL_MS 3600000u
/* A spare session is closed well within this time. */
#define GIVEN_BACK_NS (30 * SECOND_NS)
#define LOOK_NS (500 * MS_NS)

void
sim_tables_draw(struct sim_plan *plan)
{
    struct prng random;
    prng_init(&random, plan->seed ^ TABLES_SEED);
    plan->small_tables = prng_chance(&random, 1, 8);
    plan->pop_limits =
        (struct kv_pop_limits){.session_count_max = (uint32_t)prng_range(&random, 2, 8),
                               .granted_count = (uint32_t)prng_range(&random, 1, 2),
                               .reply_bytes_max = UINT64_C(16) << prng_below(&random, 12)};
}

void
sim_tables_fit(struct sim_plan *plan)
{
    /* In these runs nothing may be refused or delayed. */
    plan->small_tables &= !plan->calm && !plan->large && !plan->copies;
    /* In a gentle run nothing excuses a session that expires while its pop is in doubt. */
    plan->pop_limits.ttl_ms = plan->gentle ? LONG_TTL_MS : SHORT_TTL_MS;
}

void
sim_tables_widen(struct sim_plan *plan)
{
    plan->pop_limits.session_count_max = SESSIONS_BORROWED_COUNT_MAX;
}

static size_t
pool_count_of(const struct kv_server *server)
{
    size_t count = server->blocked.pools.by_partition.count;
    for (uint32_t i = 0; i < server->workers.count; i++)
        count += server->workers.servers[i]->blocked.pools.by_partition.count;
    return count;
}

/* Sessions expire in log time, which a clock that was wrong can keep from advancing. */
static bool
have_expired(const struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    return plan->small_tables && !plan->gentle && cluster->fault_counts[SIM_FAULT_CLOCK] == 0 &&
           !plan->upkeep && !plan->careless;
}

/* A failure leaves sessions that only their expiry removes. Without one, all must be closed. */
static bool
is_at_baseline(const struct sim_cluster *cluster, const struct sim_replica *one)
{
    struct sessions_stats stats;
    sessions_stats(one->replica->sessions, &stats);
    if (stats.borrowed_count == 0)
        return stats.borrowed_reply_bytes == 0;
    if (have_expired(cluster) && replica_leads(one->replica))
        return false;
    return sim_oracle_has_failure(cluster);
}

/* Returns a node that still holds something, or NULL. */
static const struct sim_node *
find_holder(const struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
        if (!sim_node_up(node) || !node->kv || !kv_node_server(node->kv))
            continue;
        if (pool_count_of(kv_node_server(node->kv)) > 0 && !sim_oracle_has_failure(cluster))
            return node;
        for (uint32_t count = sim_node_replicas(node, replicas); count-- > 0;)
            if (!is_at_baseline(cluster, &replicas[count]))
                return node;
    }
    return NULL;
}

static bool
run_for(struct sim_cluster *cluster, uint64_t duration_ns)
{
    return cluster->verdict == SIM_PASSED &&
           sim_world_run(&cluster->world, cluster->world.now_ns + duration_ns);
}

void
sim_tables_check_baseline(struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    if (have_expired(cluster) && !run_for(cluster, 2 * SHORT_TTL_MS * MS_NS))
        return;
    uint64_t end_ns = cluster->world.now_ns + sim_stretch_ns(plan, GIVEN_BACK_NS);
    for (const struct sim_node *node;
         cluster->verdict == SIM_PASSED && (node = find_holder(cluster));)
        if (cluster->world.now_ns >= end_ns || !run_for(cluster, LOOK_NS))
            sim_violation(cluster, SIM_LIVENESS,
                          "the clients have left, but node %u still holds sessions of their pops",
                          node->host->number);
}
