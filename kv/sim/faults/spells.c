/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/faults/spells.h"

#include <string.h>

#include "base/amount.h"
#include "cluster/partition/map/map.h"
#include "kv/sim/cluster.h"
#include "replica/white_box.h"

#define SPELLS_SEED UINT64_C(0x7370656c6c73)
#define STEP_NS (50 * MS_NS)
#define FORMED_NS (5 * SECOND_NS)
/* The longest delay of a sync. It is long enough for the first two attempts at a call to a
 * partition to time out, as can happen on a network volume. */
#define SYNC_DELAY_NS_MAX (1000 * MS_NS)
/* The highest latency of a slow link. It must let clients connect, and they give up after 100
 * ms. */
#define LATENCY_NS_MAX (40 * MS_NS)
/* How long before the end of the faults a follower is cut off from new entries. This exceeds every
 * timeout of the judges. */
#define STRANDED_NS (14 * SECOND_NS)

/* ---- the plan ---- */

void
sim_spells_draw(struct sim_plan *plan, bool may_be_gentle)
{
    struct prng random;
    prng_init(&random, plan->seed ^ SPELLS_SEED);
    plan->gentle = prng_chance(&random, 1, 6) && may_be_gentle;
    plan->stranded = prng_chance(&random, 1, 2);
    plan->spells = prng_chance(&random, 1, 4);
    /* Use smaller jobs where streams arrive in small pieces, because each piece costs the simulator
     * an event. */
    plan->job_bytes_max = plan->piece_bytes_max < 4096 ? 20 << 10 : 80 << 10;
}

void
sim_spells_make_gentle(struct sim_plan *plan)
{
    memset(plan->weights, 0, sizeof plan->weights);
    memset(plan->task_per_mille, 0, sizeof plan->task_per_mille);
    plan->always = (struct sim_rates){0};
    plan->aimed_per_mille = plan->aimed_write_per_mille = 0;
    plan->midway_per_mille = plan->stale_tail_per_mille = plan->buggify_per_mille = 0;
    plan->strike_per_mille = plan->strike_after_count = 0;
    plan->careless = plan->dense = plan->routers = plan->discovery = false;
    plan->members = plan->keys = plan->upgrade = plan->commands = plan->api = false;
    plan->spells = plan->link_tcp = true;
    plan->latency_shape = SIM_NET_UNIFORM;
    plan->piece_bytes_max = 65536;
    /* An election takes two syncs, so slow disks need a longer timeout. */
    plan->tick_ns = 60 * MS_NS;
    plan->election_ticks = 50;
    plan->checkpoint_log_bytes = 4 << 20;
    plan->checkpoint_entries = 0;
    plan->keep_log_bytes = plan->catchup_log_bytes = 16 << 20;
    plan->scrub_period_ns = 20 * SECOND_NS;
}

/* ---- spells ---- */

uint64_t
sim_spells_sync_delay_ns(const struct sim_cluster *cluster, uint32_t number)
{
    return cluster->spells.slow_nodes >> number & 1 ? cluster->spells.sync_delay_ns : 0;
}

static void
delay_syncs(struct sim_cluster *cluster, uint32_t nodes, uint64_t delay_ns)
{
    cluster->spells.slow_nodes = nodes;
    cluster->spells.sync_delay_ns = delay_ns;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        sim_disk_faults(cluster->nodes[i].host->disk)->sync_delay_ns =
            sim_spells_sync_delay_ns(cluster, i + 1);
}

static void
end_spell(struct sim_cluster *cluster)
{
    struct sim_net_options *net = sim_net_options(cluster->world.net);
    delay_syncs(cluster, 0, 0);
    net->latency_ns_min = cluster->plan.latency_ns_min;
    net->latency_ns_max = cluster->plan.latency_ns_max;
    net->window_bytes = cluster->spells.window_bytes;
    cluster->spells.kind = SIM_SPELL_NONE;
}

static void
begin_spell(struct sim_cluster *cluster)
{
    struct sim_spells *spells = &cluster->spells;
    struct sim_net_options *net = sim_net_options(cluster->world.net);
    uint64_t election_ns = cluster->plan.tick_ns * cluster->plan.election_ticks;
    uint64_t dice = prng_below(&spells->random, cluster->plan.gentle ? 5 : 3);
    if (dice < 2) {
        uint64_t delay_ns = amount_min(SYNC_DELAY_NS_MAX, election_ns / 3);
        uint32_t some = (uint32_t)prng_next(&spells->random);
        /* Each draw has its own statement, because compilers order arguments differently. */
        delay_ns = prng_range(&spells->random, delay_ns / 4, delay_ns);
        spells->kind = SIM_SPELL_DISKS;
        delay_syncs(cluster, prng_chance(&spells->random, 3, 4) ? UINT32_MAX : some, delay_ns);
    } else if (dice == 2) {
        uint64_t latency_ns = amount_min(LATENCY_NS_MAX, election_ns / 10);
        spells->kind = SIM_SPELL_LINKS;
        net->latency_ns_min = prng_range(&spells->random, latency_ns / 4, latency_ns);
        net->latency_ns_max = net->latency_ns_min + MS_NS;
        net->window_bytes = UINT64_C(32) << 10 << prng_below(&spells->random, 4);
    } else {
        spells->kind = SIM_SPELL_TRANSFERS;
    }
    sim_trace_text(&cluster->world.trace, 0, "spell", "%d", (int)spells->kind);
}

static uint32_t
draw_group(struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    uint64_t at = prng_below(&cluster->spells.random, map ? map->count : cluster->plan.group_count);
    return map ? map->partitions[at].id : (uint32_t)at;
}

static void
transfer(struct sim_cluster *cluster)
{
    uint32_t group = draw_group(cluster);
    struct sim_node *leader = sim_leader_of(cluster, group);
    if (leader)
        (void)sim_faults_begin_transfer(leader, group);
}

/* Leaves one follower behind, while its clients can still write through the other nodes. Either its
 * link to the leader is cut, so that it gets no entries, or its disk hangs, so that it does not
 * apply them. */
static void
strand_follower(struct sim_cluster *cluster)
{
    struct sim_spells *spells = &cluster->spells;
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    uint32_t count = cluster->plan.founder_count;
    if (!leader || count < 3)
        return;
    uint32_t from = leader->host->number, number = 1 + from % count;
    end_spell(cluster);
    spells->kind = SIM_SPELL_STRANDED;
    spells->stranded_node = number;
    spells->end_ns = SKEIN_NEVER;
    sim_trace_text(&cluster->world.trace, number, "spell", "stranded");
    if (prng_chance(&spells->random, 1, 3)) {
        delay_syncs(cluster, 1u << number, STRANDED_NS);
        return;
    }
    sim_net_block(cluster->world.net, from, number, true);
    sim_net_block(cluster->world.net, number, from, true);
}

static void
on_step(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_spells *spells = &cluster->spells;
    const struct sim_plan *plan = &cluster->plan;
    uint64_t now_ns = cluster->world.now_ns;
    if (plan->gentle && plan->stranded && !spells->stranded_node &&
        now_ns + STRANDED_NS >= SIM_TIME_START + plan->safety_ns)
        strand_follower(cluster);
    if (now_ns >= spells->end_ns && spells->kind != SIM_SPELL_NONE) {
        end_spell(cluster);
        spells->end_ns = now_ns + prng_range(&spells->random, 1, plan->gentle ? 2 : 15) * SECOND_NS;
    } else if (now_ns >= spells->end_ns) {
        begin_spell(cluster);
        spells->end_ns = now_ns + prng_range(&spells->random, 3000, 10000) * MS_NS;
    }
    if (spells->kind == SIM_SPELL_TRANSFERS && prng_chance(&spells->random, 1, 4))
        transfer(cluster);
    sim_event_at(&cluster->world, event, now_ns + STEP_NS);
}

void
sim_spells_start(struct sim_cluster *cluster)
{
    struct sim_spells *spells = &cluster->spells;
    *spells =
        (struct sim_spells){.event = {.fire = on_step, .owner = cluster},
                            .window_bytes = sim_net_options(cluster->world.net)->window_bytes};
    prng_init(&spells->random, ~(cluster->plan.seed ^ SPELLS_SEED));
    if (cluster->plan.spells)
        sim_event_at(&cluster->world, &spells->event, SIM_TIME_START + FORMED_NS);
}

void
sim_spells_stop(struct sim_cluster *cluster)
{
    sim_event_cancel(&cluster->world, &cluster->spells.event);
    if (cluster->plan.spells)
        end_spell(cluster);
}
