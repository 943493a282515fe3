/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Under faults a timeout or an election hides a lost wake-up or a dropped message. With calm=on
 * there are none, so nothing excuses an error, a warning, an election or a wait for the next tick.
 * While the operator changes the partition map, or a node of higher priority takes over, only
 * errors and long waits count. Between distant nodes a reply may take any time within the command's
 * timeout. If the run has an outage (distances.h), nothing that overlaps the outage or the recovery
 * from it is judged. Once a run with hot=on has slowed its disks, only errors count.
 */
#include "kv/sim/oracle/oracle.h"

#include <string.h>

#include "cluster/partition/map/map.h"
#include "kv/sim/transactions/transactions.h"
#include "replica/replica.h"

#define SETTLED_NS (2 * SECOND_NS)
/* The longest time for a reply, which is shorter than any tick. */
#define REPLY_NS (15 * MS_NS)
/* Transactions across partitions may conflict, and then begin again. A transaction that meets a
 * lock waits for up to 25 ms first (kv/server/txn/remote_keys.c), and this allows for three such
 * waits. */
#define PARTITIONED_REPLY_NS (100 * MS_NS)
#define DISTURBED_REPLY_NS (400 * MS_NS)

/* A digest of the preferred leaders. The planner may change them in a map that stays settled, and
 * handovers then follow. */
static uint64_t
digest_preferred_leaders(const struct partition_map *map)
{
    uint64_t digest = 0;
    for (uint32_t i = 0; map && i < map->count; i++)
        if (partition_at(map, i)->holder_count > 0)
            digest = digest * 31 + partition_at(map, i)->holders[0].node;
    return digest;
}

void
oracle_calm_note_map(struct sim_cluster *cluster)
{
    struct sim_oracle *oracle = cluster->oracle;
    if (!cluster->plan.calm || !cluster->plan.partitions)
        return;
    const struct partition_map *map = sim_newest_map(cluster);
    uint64_t leaders_digest = digest_preferred_leaders(map);
    if (!map || !partition_map_is_settled(map) || sim_operator_may_change_map(cluster) ||
        leaders_digest != oracle->leaders_digest)
        oracle->disturbed_until_ns =
            cluster->world.now_ns + sim_stretch_ns(&cluster->plan, SETTLED_NS);
    oracle->leaders_digest = leaders_digest;
}

/* Whether nothing has gone wrong from @since_ns until now. */
static bool
is_watched(const struct sim_cluster *cluster, uint64_t since_ns)
{
    if (!cluster->plan.calm || cluster->workload_stopping)
        return false;
    if (sim_outage_has_begun(cluster))
        return since_ns > cluster->distances.recovered_ns;
    return since_ns > SIM_TIME_START + sim_formed_ns(&cluster->plan);
}

bool
oracle_is_calm(const struct sim_cluster *cluster)
{
    return is_watched(cluster, cluster->world.now_ns) && !cluster->transactions->is_hot &&
           cluster->world.now_ns > cluster->oracle->disturbed_until_ns;
}

/* Describes any sign of a retry, a probe or a timeout, or returns NULL if there is none. */
static const char *
waste_of(const struct oracle_view *view)
{
    const struct replica *replica = view->replica;
    const struct host *host = replica->host;
    /* The detour flag counts only while requests are forwarded. Only the next request clears it, so
     * it may date from before the first election. */
    if (replica->detour.active && !list_is_empty(&replica->forwarded))
        return "goes around its leader";
    /* Skip the remaining checks once an outage has begun, because they read counters, which keep
     * showing what the outage caused. */
    if (sim_outage_has_begun(view->cluster))
        return NULL;
    if (host->counters.inbox_dropped || host->counters.chunks_dropped ||
        replica->counters.chunks_dropped)
        return "has dropped a message";
    if (host->sends.silent || replica->counters.snapshots_resumed)
        return "has interrupted a snapshot";
    if (replica->counters.repairs || replica->counters.scrub_findings ||
        replica->checkpoint.failures)
        return "has trouble with its files";
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (replica->views[i].send_refusals)
            return "has had a snapshot refused";
    return NULL;
}

bool
oracle_lacks_clock(const struct oracle_view *view)
{
    const struct raft_config *config = &view->replica->config;
    for (uint32_t i = 0; view->cluster->plan.calm && i < config->count; i++) {
        struct host *host = view->replica->host;
        const struct peer *peer = host_peer(host, replica_raft_node(config->ids[i]));
        if (config->roles[i] & RAFT_VOTER && peer &&
            peer_table_remarks(host_table(host), peer->node).clock_offset_ms == 0)
            return true;
    }
    return false;
}

/* Whether this node may be a candidate only because a leader of lower priority is handing the Raft
 * group to it. A sleeping group does that only when it wakes, which can be long after the start or
 * the outage. This hides no other election, because those begin with a pre-vote, which is still
 * reported. */
static bool
is_handed_back(const struct oracle_view *view)
{
    const struct sim_cluster *cluster = view->cluster;
    for (uint32_t i = 0; view->status.role == RAFT_CANDIDATE && i < cluster->plan.node_count; i++) {
        const struct replica *other = sim_node_group(&cluster->nodes[i], view->group);
        if (other && other->next_yield_ns != 0 &&
            other->host->options.election_rank > view->replica->host->options.election_rank)
            return true;
    }
    return false;
}

void
oracle_calm(const struct oracle_view *view)
{
    if (oracle_is_calm(view->cluster) && is_handed_back(view))
        view->cluster->oracle->disturbed_until_ns =
            view->cluster->world.now_ns + sim_stretch_ns(&view->cluster->plan, SETTLED_NS);
    /* A new leader must learn its voters' clocks quickly, because it delays writes until it knows
     * the time. */
    if (is_watched(view->cluster, view->reign.clocks_known_ns) && oracle_lacks_clock(view) &&
        view->cluster->world.now_ns - view->reign.clocks_known_ns >
            sim_stretch_ns(&view->cluster->plan, DISTURBED_REPLY_NS))
        oracle_violation(view, "without any fault, node %u leads without knowing a voter's clock",
                         view->number);
    if (oracle_is_calm(view->cluster) && view->status.role != RAFT_LEADER &&
        view->status.role != RAFT_FOLLOWER)
        oracle_violation(view, "without any fault, node %u campaigns", view->number);
    if (oracle_is_calm(view->cluster) && waste_of(view))
        oracle_violation(view, "without any fault, node %u %s", view->number, waste_of(view));
}

/* These commands may wait, because they block or need an edition that is raised at its first
 * use. */
static bool
may_wait(struct kv_arg command)
{
    return command.count > 2 &&
           (memcmp(command.data, "BL", 2) == 0 || memcmp(command.data, "ACL", 3) == 0);
}

static bool
is_for_lack_of_room(struct bytes error)
{
    return error.count > 4 &&
           (memcmp(error.data, "OOM ", 4) == 0 || memcmp(error.data, "NOSP", 4) == 0);
}

/* The clients do not know which node is the witness, and it rightly sends them away. */
static bool
is_from_witness(const struct sim_cluster *cluster, struct bytes error)
{
    return cluster->plan.witness && error.count > 8 && memcmp(error.data, "WITNESS ", 8) == 0;
}

void
sim_oracle_reply(struct sim_cluster *cluster, struct kv_arg command, uint64_t sent_ns,
                 struct bytes error)
{
    uint64_t took_ns = cluster->world.now_ns - sent_ns;
    uint64_t took_ns_max = !oracle_is_calm(cluster)   ? DISTURBED_REPLY_NS
                           : cluster->plan.partitions ? PARTITIONED_REPLY_NS
                                                      : REPLY_NS;
    if (cluster->plan.large && is_for_lack_of_room(error))
        sim_violation(cluster, SIM_LIVENESS, "on nodes that have room, %.*s gets the error %.*s",
                      (int)command.count, (const char *)command.data, (int)error.count,
                      (const char *)error.data);
    oracle_excuse_unknown(cluster, command, sent_ns, error);
    if (!is_watched(cluster, sent_ns) || is_from_witness(cluster, error))
        return;
    if (error.count > 0)
        sim_violation(cluster, SIM_LIVENESS, "without any fault, %.*s gets the error %.*s",
                      (int)command.count, (const char *)command.data, (int)error.count,
                      (const char *)error.data);
    else if (took_ns > took_ns_max && !may_wait(command) && !cluster->plan.distant &&
             !cluster->transactions->is_hot)
        sim_violation(cluster, SIM_LIVENESS, "without any fault, %.*s takes %" PRIu64 " ms",
                      (int)command.count, (const char *)command.data, (uint64_t)(took_ns / MS_NS));
}
