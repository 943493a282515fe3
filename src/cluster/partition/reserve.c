/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements can-stop, which asks whether a node can stop safely, and its variant that also
 * reserves the stop (docs/design/membership.md).
 *
 *   step       what it does                          what it shuts out
 *   judge      asks as can-stop does                 a refusal that would have to be withdrawn
 *   store      swaps the reservation into the root   another operator, who then judges again
 *   fence_map  stores the map again, unchanged       a move that was planned without it
 *   judge      asks again, and the leader answers    a change that began before it was applied
 *
 * Invariants:
 * - Whatever begins after the reservation sees it, and the second judgement sees whatever began
 *   before. Only then is the answer yes.
 * - A reservation that was not granted is withdrawn. If that fails, or the node crashes between the
 *   steps, it stays until it expires, which blocks other work but endangers nothing.
 * - No guard reads a clock. The root's leader deletes a reservation by its own monotonic clock,
 *   counted from when it first saw it, so a wrong clock or a restart never shortens one.
 */
#include <stdio.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/operator.h"
#include "cluster/partition/planner/plan.h"
#include "cluster/partition/report/redundancy.h"
#include "cluster/partition/timeouts.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "peer/timeouts.h"

#define ATTEMPT_COUNT_MAX 3
#define LOOK_NS (400 * MS_NS)

static int
refuse(char out_why[512], const char *why)
{
    snprintf(out_why, 512, "%s", why);
    return -SKEIN_EREFUSED;
}

/* ---- the question ---- */

static int
explain_no_leader(const struct partition_shard *shard, char out_why[512])
{
    const struct replica *root = shard->host->options.root;
    if (root && control_is_witness(root))
        snprintf(out_why, 512,
                 "node %u is a witness, which cannot tell whether a stop is safe; ask another node",
                 shard->node);
    else
        snprintf(out_why, 512, "the members have no leader, or node %u does not reach it",
                 shard->node);
    return -SKEIN_ENOLEADER;
}

/*
 * Decides whether @node can stop. If it can, @out_context gets has_leader and the reservations, and
 * its other fields are zero.
 */
static int
judge(struct partition_shard *shard, uint32_t node, struct replica_context *out_context,
      char out_why[512])
{
    struct partition_map_status map_status;
    const struct replica_reports *reports = &map_status.replica_reports;
    if (!shard)
        return refuse(out_why, "this node runs without partitions");
    partition_map_status(shard, PARTITION_ASK_ROOT | PARTITION_ASK_REPLICAS, &map_status);
    bool is_known = partition_map_status_node(&map_status, node) != NULL;
    for (size_t i = 0; i < reports->count; i++)
        is_known |= replica_reports_at(reports, i)->node == node;
    int rc = 0;
    if (!map_status.current) {
        rc = explain_no_leader(shard, out_why);
    } else if (!is_known) {
        snprintf(out_why, 512, "the cluster has no node %u", node);
        rc = -SKEIN_ENOTFOUND;
    } else if (!redundancy_can_stop(reports, node, out_why)) {
        rc = -SKEIN_EREFUSED;
    }
    *out_context = (struct replica_context){.has_leader = reports->context->has_leader,
                                            .reservations = reports->context->reservations};
    partition_map_status_deinit(&map_status);
    return rc;
}

int
partition_can_stop(struct partition_shard *shard, uint32_t node, char out_why[512])
{
    struct replica_context context;
    return judge(shard, node, &context, out_why);
}

/* ---- ending reservations ---- */

/* Deletes the reservations of @node, or if @node is 0 the reservation with @id. **Returns** how
 * many there were, or an error of the root. */
static int
withdraw(struct replica *root, uint32_t node, uint64_t id)
{
    uint64_t deadline_ns = timeouts_deadline(replica_timeouts(root), TIMEOUT_COMMIT);
    for (;;) {
        int rc = control_catch_up(root, deadline_ns);
        if (rc < 0 || !control_registry(root))
            return rc < 0 ? rc : -SKEIN_ENOLEADER;
        const struct reservations before = reservations_read(root);
        struct reservations after = {0};
        for (uint32_t i = 0; i < before.count; i++)
            if (node ? before.list[i].node != node : before.list[i].id != id)
                after.list[after.count++] = before.list[i];
        if (after.count == before.count)
            return 0;
        rc = reservations_swap(root, &before, &after, deadline_ns);
        if (rc != -SKEIN_ENOTFOUND)
            return rc < 0 ? rc : (int)(before.count - after.count);
    }
}

int
partition_release_stop(struct partition_shard *shard, uint32_t node, char out_why[512])
{
    struct replica *root = shard ? shard->host->options.root : NULL;
    if (!root)
        return refuse(out_why, "this node runs without partitions");
    if (control_is_witness(root))
        return explain_no_leader(shard, out_why);
    int rc = withdraw(root, node, 0);
    if (rc != 0)
        return rc < 0 ? rc : 0;
    snprintf(out_why, 512, "node %u is not reserved for a stop", node);
    return -SKEIN_ENOTFOUND;
}

/* ---- making a reservation ---- */

static int
edit_nothing(struct partition_map *map, void *arg)
{
    return map->epoch > 0;
}

/* **Returns** as reservations_swap, or -SKEIN_EREFUSED with @out_why. */
static int
store(struct replica *root, const struct reservations *before, const struct reservation *wanted,
      char out_why[512])
{
    struct reservations after = *before;
    if (after.count == RESERVATION_COUNT_MAX)
        return refuse(out_why, "too many stops are reserved; end some with release-stop");
    after.list[after.count++] = *wanted;
    uint64_t deadline_ns = timeouts_deadline(replica_timeouts(root), TIMEOUT_COMMIT);
    int rc = reservations_swap(root, before, &after, deadline_ns);
    /*
     * If a member is too old, the swap fails at once. A failure only at the deadline means that the
     * cluster's first reservation has waited in vain for the log's edition to rise. Refuse in that
     * case, because agreeing without a reservation would let two operators use up the same
     * redundancy.
     */
    if (rc == -SKEIN_EFORMAT && skein_now_ns() >= deadline_ns && wanted->process)
        return refuse(out_why, "the first reservation needs every member to be up; ask again, or "
                               "ask without reserving");
    if (rc == -SKEIN_EAGAIN)
        return refuse(out_why, "the cluster has too many users, tokens and grants to store more");
    return rc;
}

static int
confirm(struct partition_shard *shard, const struct reservation *wanted, char out_why[512])
{
    struct replica_context context;
    int rc = partition_update(shard, edit_nothing, NULL,
                              timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT));
    if (rc < 0)
        return explain_no_leader(shard, out_why);
    rc = judge(shard, wanted->node, &context, out_why);
    if (rc < 0)
        return rc;
    if (!context.has_leader)
        return refuse(out_why, "the leader has not said whether it is changing the members");
    for (uint32_t i = 0; i < context.reservations.count; i++)
        if (context.reservations.list[i].id == wanted->id)
            return 0;
    return refuse(out_why, "the reservation has ended already; ask again");
}

/* The id of the process that runs as @node, so that a restart can be recognized; 0 if the node is
 * down. */
static uint64_t
ask_process(struct partition_shard *shard, uint32_t node)
{
    struct presence presence;
    if (!mesh_connected(shard, node) || local_presence_ask(shard, node, false, &presence) < 0)
        return 0;
    return presence.process;
}

int
partition_reserve_stop(struct partition_shard *shard, uint32_t node, uint32_t valid_s,
                       bool is_exclusive, bool *out_is_reserved, char out_why[512])
{
    struct reservation wanted = {.node = node, .valid_s = valid_s, .id = skein_random()};
    struct replica_context context;
    int rc = -SKEIN_ENOTFOUND;
    *out_is_reserved = false;
    for (int attempt = 0; attempt < ATTEMPT_COUNT_MAX && rc == -SKEIN_ENOTFOUND; attempt++) {
        if ((rc = judge(shard, node, &context, out_why)) < 0)
            return rc;
        skein_assert(shard->host->options.root); /* a data node forwards the call */
        if (is_exclusive && reservations_hold(&context.reservations, node)) {
            snprintf(out_why, 512, "node %u is reserved for a stop already", node);
            return -SKEIN_EREFUSED;
        }
        wanted.process = ask_process(shard, node);
        rc = store(shard->host->options.root, &context.reservations, &wanted, out_why);
    }
    if (rc == -SKEIN_ENOTFOUND)
        return refuse(out_why, "another client is reserving a stop at the same time; ask again");
    if (rc == -SKEIN_EFORMAT) {
        snprintf(out_why, 512, "a member is down or runs an older version");
        return 0;
    }
    if (rc == 0)
        rc = confirm(shard, &wanted, out_why);
    else if (rc != -SKEIN_EREFUSED)
        rc = explain_no_leader(shard, out_why);
    *out_is_reserved = rc == 0;
    if (rc < 0)
        (void)withdraw(shard->host->options.root, 0, wanted.id);
    return rc;
}

/* ---- the root's leader ---- */

void
reserve_bar_nodes(const struct reservations *reservations, const struct partition_map *map,
                  uint8_t *health)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (health[i] == PARTITION_UP &&
            reservations_hold(reservations, partition_node_at(map, i)->peer.node))
            health[i] = PARTITION_SILENT;
}

/*
 * Records when each reservation was first seen. Every member does so, so that a new leader does not
 * restart the count.
 */
static void
note_sightings(struct stop_watch *watch, const struct reservations *reservations)
{
    const struct stop_watch before = *watch;
    watch->count = reservations->count;
    for (uint32_t i = 0; i < reservations->count; i++) {
        watch->seen[i] = (struct stop_sighting){reservations->list[i].id, skein_now_ns()};
        for (uint32_t k = 0; k < before.count; k++)
            if (before.seen[k].id == watch->seen[i].id)
                watch->seen[i] = before.seen[k];
    }
}

static bool
is_back(struct partition_shard *shard, const struct reservation *one, uint64_t age_ns)
{
    struct presence presence;
    if (!mesh_connected(shard, one->node) ||
        local_presence_ask(shard, one->node, true, &presence) < 0 || !presence.is_ready)
        return false;
    /*
     * The node is back only if it has restarted, which a new process id shows. If the node did not
     * answer when it was reserved, its old id is unknown, and its uptime must be shorter than the
     * reservation's age instead.
     */
    /*
     * TIMEOUT_COMMIT is added to the age, because a member notices a reservation some time after it
     * was made.
     */
    return one->process ? presence.process != one->process
                        : presence.uptime_ns <
                              age_ns + timeouts_ns(partition_timeouts(shard), TIMEOUT_COMMIT);
}

static bool
has_left(const struct partition_shard *shard, uint32_t number)
{
    const struct partition_node *node = shard->map ? partition_map_node(shard->map, number) : NULL;
    /* The map lists a node until no partition depends on that node any more. */
    return !node && !roster_find(replica_roster(shard->host->options.root), number);
}

void
reserve_turn(struct partition_host *host)
{
    struct replica *root = host->options.root;
    struct partition_shard *shard = host->shards[0];
    if (!control_registry(root))
        return;
    const struct reservations reservations = reservations_read(root);
    note_sightings(&host->stops, &reservations);
    if (reservations.count == 0 || !replica_leads(root) || skein_now_ns() < host->stops.next_ns)
        return;
    /*
     * Check only one reservation per call, because the partition controller runs in the same fiber
     * and is delayed meanwhile.
     */
    uint32_t place = host->stops.turn_count++ % reservations.count;
    const struct reservation *one = &reservations.list[place];
    uint64_t age_ns = skein_now_ns() - host->stops.seen[place].since_ns;
    const char *why = NULL;
    if (age_ns >= one->valid_s * SECOND_NS)
        why = "expired";
    else if (has_left(shard, one->node))
        why = "removed";
    else if (is_back(shard, one, age_ns))
        why = "back";
    if (why && withdraw(root, 0, one->id) > 0)
        obs_log(OBS_INFO, "partition", "a reserved stop has ended", "node=%u why=%s", one->node,
                why);
    host->stops.next_ns = skein_deadline_in(LOOK_NS);
}
