/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/sites.h"

#include <string.h>

#include "base/sometimes.h"
#include "core/sched/internal.h"
#include "kv/sim/cluster.h"
#include "sim/hunt/coverage.h"

/* Two transactions in one place make the count too low, never too high. */
#define TRANSACTION_COUNT 1021u

/* The linker defines the bounds of a section. */
extern struct sometimes_site sites_begin[] __asm__("__start_skein_sites");
extern struct sometimes_site sites_end[] __asm__("__stop_skein_sites");

struct transaction {
    const struct skein_fiber *fiber;
    uint64_t fault_count; /* when it began */
    bool has_met_point;
};

/* With the setting `splits`: how often their fault points fire, and their marks bring a fault. */
#define SPLIT_POINT_PER_MILLE 400
#define SPLIT_STRIKE_PER_MILLE 30

static struct {
    struct sim_cluster *cluster;
    struct sim_mark_set *reached;
    struct sim_points points;
    struct sim_contention *contention;
    uint32_t begun_number, contended_number; /* of the marks around a transaction */
    uint64_t fault_count;
    uint64_t txn_failed_ns;
    struct transaction transactions[TRANSACTION_COUNT];
} run;

const struct sim_mark_table *
sim_sites_table(void)
{
    static struct sim_mark_table table;
    if (table.count == 0)
        for (struct sometimes_site *site = sites_begin; site < sites_end; site++)
            site->number = sim_mark_declare(&table, site->name);
    return &table;
}

/* NULL for the oracles and the operator's restored node, which run the same code, and must not be
 * disturbed. */
static struct sim_node *
current_node(void)
{
    const struct skein_shard *shard = skein_shard_current();
    if (!shard)
        return NULL;
    const struct sim_backend *backend = (const void *)shard->backend;
    uint32_t number = backend->host->number;
    return number <= run.cluster->plan.node_count ? &run.cluster->nodes[number - 1] : NULL;
}

static void
count_transaction(uint32_t number, bool is_fault)
{
    if (!is_fault && number != run.begun_number && number != run.contended_number)
        return;
    const struct skein_fiber *fiber = skein_shard_current()->running;
    struct transaction *own = &run.transactions[(uintptr_t)fiber % TRANSACTION_COUNT];
    if (number == run.begun_number) {
        *own = (struct transaction){fiber, run.fault_count};
    } else if (is_fault) {
        own->has_met_point |= own->fiber == fiber;
    } else {
        run.contention->contended_count++;
        run.contention->faulted_count +=
            own->fiber == fiber && (own->has_met_point || own->fault_count != run.fault_count);
    }
}

/* A fault by the clock often finds all clients still waiting for the last one to pass. */
static bool
is_next_fault_due(uint32_t number)
{
    uint32_t count = run.cluster->plan.strike_after_count;
    return number == run.contended_number && count > 0 &&
           run.contention->contended_count % count == 0;
}

static bool
fires(const struct sometimes_site *site)
{
    const struct sim_plan *plan = &run.cluster->plan;
    if (sim_point_is_loaded(&run.points, site->number, site->name))
        return true;
    /* The reconciler passes over a spare for two minutes after its change has timed out, which is
     * longer than a run may take to heal. */
    if (plan->discovery && strcmp(site->name, "members.short_patience") == 0)
        return false;
    return (plan->buggify_per_mille > 0 || plan->lost_pops) &&
           sim_point_fires(&run.points, &run.cluster->world, site->number, site->name);
}

static bool
fails_transactions(const char *name)
{
    return strcmp(name, "txn.recovery_impatient") == 0 || strncmp(name, "txn_loss.", 9) == 0;
}

static bool
on_visit(struct sometimes_site *site)
{
    struct sim_cluster *cluster = run.cluster;
    struct sim_node *node = current_node();
    bool is_troubled = node && cluster->faults_on, is_point = site->kind != SOMETIMES_MARK;
    bool is_aim = is_troubled && cluster->plan.splits && strncmp(site->name, "split.", 6) == 0;
    bool is_forced = is_aim && site->kind != SOMETIMES_PAUSE && is_point &&
                     sim_chance(&cluster->world, SPLIT_POINT_PER_MILLE);
    if (is_point && !is_forced && !(is_troubled && fires(site)))
        return false;
    sim_mark_set_add(run.reached, site->number);
    sim_coverage_mark(site->name, cluster->world.now_ns);
    if (is_point && fails_transactions(site->name))
        run.txn_failed_ns = cluster->world.now_ns;
    if (node)
        count_transaction(site->number, is_point && !run.points.points[site->number].is_loaded);
    if (is_troubled &&
        (is_next_fault_due(site->number) ||
         (is_aim && !is_point && sim_chance(&cluster->world, SPLIT_STRIKE_PER_MILLE)) ||
         (cluster->plan.strike_per_mille > 0 &&
          sim_mark_strikes(&run.points, &cluster->world, site->number, site->name))))
        sim_faults_strike(node);
    if (site->kind == SOMETIMES_PAUSE)
        sim_point_pause(&run.points, &cluster->world, site->number);
    return true;
}

uint64_t
sim_sites_txn_failed_ns(void)
{
    return run.txn_failed_ns;
}

void
sim_sites_on_fault(const char *name)
{
    if (!run.cluster)
        return;
    run.fault_count++;
    sim_coverage_fault(name, run.cluster->world.now_ns);
}

void
sim_sites_start(struct sim_cluster *cluster, struct sim_mark_set *reached,
                struct sim_contention *contention)
{
    const struct sim_plan *plan = &cluster->plan;
    skein_assert(!sometimes_hook);
    memset(&run, 0, sizeof(run));
    run.cluster = cluster;
    run.reached = reached;
    run.contention = contention;
    run.begun_number = sim_mark_find(sim_sites_table(), "txn.begun");
    run.contended_number = sim_mark_find(sim_sites_table(), "txn.contended");
    run.points.seed = plan->seed;
    run.points.armed_per_mille = plan->buggify_per_mille;
    run.points.loaded_per_mille = plan->loaded_per_mille;
    run.points.loses_pops = plan->lost_pops;
    run.points.strike_per_mille = plan->strike_per_mille;
    run.points.pause_divisor = plan->dense ? SIM_DENSE_DIVISOR : 1;
    sometimes_hook = on_visit;
}

void
sim_sites_stop(void)
{
    sometimes_hook = NULL;
    run.cluster = NULL;
    run.reached = NULL;
}
