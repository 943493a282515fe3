/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exercises digests and copies of the state under random faults. No run corrupts a value, so all
 * digests of one index must be equal (oracle_state.c), and the verifier must find nothing. Now and
 * then an intact replica is quarantined anyway, and the other oracles check the effect of copying
 * its state again.
 */
#include "cluster/admin/internal.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"

#define PAUSE_NS_MAX (3 * SECOND_NS)
/* The rate at which a digest reads the state. It is low, so that commands are applied and faults
 * strike while a large state is being read. */
#define BYTES_PER_SECOND (UINT64_C(512) << 10)
#define QUARANTINE_ONE_IN 6
/* A quarantine is lifted after this time, because the other copies may have been lost meanwhile,
 * and the quarantined copy is actually intact. */
#define QUARANTINE_NS_MAX (8 * SECOND_NS)

static bool
is_any_quarantined(const struct sim_cluster *cluster, uint32_t group)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *replica = sim_node_group(&cluster->nodes[i], group);
        if (replica && replica_quarantine(replica, NULL) != QUARANTINE_NONE)
            return true;
    }
    return false;
}

static void
quarantine_for_a_while(struct sim_node *node, struct replica *replica)
{
    const struct sim_plan *plan = &node->cluster->plan;
    if (plan->calm || plan->faults_none || !replica_is_intact(replica) ||
        !quarantine_can_repair(replica, -SKEIN_ECORRUPT) ||
        is_any_quarantined(node->cluster, replica->group))
        return;
    sim_trace_text(&node->cluster->world.trace, node->host->number, "fault", "quarantine");
    quarantine_begin(replica, QUARANTINE_DIVERGED, "the simulator says so");
    uint64_t until_ns = skein_deadline_in(sim_stretch_ns(plan, QUARANTINE_NS_MAX));
    while (replica_quarantine(replica, NULL) != QUARANTINE_NONE) {
        if (skein_sleep(skein_deadline_in(100 * MS_NS)) < 0)
            return;
        if (skein_now_ns() > until_ns && !replica->load)
            quarantine_lift(replica);
    }
}

static void
check_findings(struct sim_node *node, const struct skein_admin *admin)
{
    struct verify_record record;
    verify_record_read(admin, &record);
    if (record.found_count || record.finding_count || record.last_ordered.node)
        sim_violation(node->cluster, SIM_SAFETY,
                      "the verifier has found a difference in group %u, where there is none",
                      record.findings[0].group);
}

int
sim_digests_start_verifier(struct sim_node *node, struct skein_admin *admin)
{
    node->verification = (struct admin_verification){2 * SECOND_NS, BYTES_PER_SECOND};
    /* A low rate makes the verified ranges short, so that even a small state has several ranges. */
    if (node->cluster->plan.seed / 8 % 2)
        node->verification.bytes_per_second = 2048;
    return admin_start_verifier(admin, &node->verification);
}

void
sim_digests_run(struct sim_node *node, struct replica *root, const struct skein_admin *admin)
{
    while (skein_sleep(skein_deadline_in(skein_random() % PAUSE_NS_MAX)) == 0) {
        struct replica *replica = replica_group(root, skein_random() % replica_group_count(root));
        uint64_t index;
        if (admin)
            check_findings(node, admin);
        /* Stop verifying after the faults, because the run ends only once the nodes are idle. */
        if (!node->cluster->faults_on) {
            node->verification.interval_ns = node->verification.bytes_per_second = 0;
            continue;
        }
        if (replica_leads(replica))
            (void)!digest_begin(replica, BYTES_PER_SECOND,
                                skein_deadline_in(sim_stretch_ns(&node->cluster->plan, SECOND_NS)),
                                &index);
        if (skein_random() % QUARANTINE_ONE_IN == 0 && !skein_cancelled())
            quarantine_for_a_while(node, replica);
    }
}
