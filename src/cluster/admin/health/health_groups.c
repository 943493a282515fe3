/* SPDX-License-Identifier: Apache-2.0 */
/* The problems of Raft groups and partitions: which are unavailable, and how many more failures the
 * others can survive. */
#include "cluster/admin/internal.h"
#include "cluster/partition/report/redundancy.h"
#include "replica/replica.h"
#include "replica/status.h"

#define RESTART_FIX "bring the missing nodes back; if they are lost, run skein cluster "
#define MINORITY_FIX                                                                           \
    "check whether the other nodes run, because this node may only be cut off from them; if "  \
    "they are down, bring the missing nodes back; if they are lost, follow \"A lost majority " \
    "or cluster\" in the manual"

/* Counts the Raft groups that have the same problem, so that it is listed only once. */
struct tally {
    uint32_t count, first;
};

struct findings {
    struct tally leaderless_root, leaderless, stuck, short_of_voters, short_of_copies, fragile;
    uint32_t fragile_voter_count; /* the voters of the first partition in `fragile` */
    bool has_fragile_root;        /* the root has too few voters to lose one */
    bool has_lost_margin;         /* a Raft group has over two voters, but cannot lose another */
    uint32_t vital_relay;         /* a node whose relay some Raft group needs, or 0 */
    int spare_count_min;
    uint32_t any_voter;
    bool has_several_voters;
};

static void
count(struct tally *tally, uint32_t group)
{
    if (tally->count++ == 0)
        tally->first = group;
}

/* ---- evidence ---- */

static bool
is_lost(struct health *health, uint32_t number)
{
    const struct health_node *node = health_node(health, number);
    return !node || !node->is_reachable ||
           report_number(node->report, FIGURE_DISK_STALL_SECONDS) > 0;
}

/*
 * Adds a report for each member's replica of each of the root's Raft groups. This is for programs
 * that use skein/replica.h, which cannot ask other nodes for read barriers.
 */
static void
expect_members(struct health *health)
{
    for (uint32_t group = 0; group < health->admin->group_count; group++) {
        for (uint32_t i = 0; i < health->members.count; i++) {
            struct replica_report *replica = replica_reports_add(
                &health->map.replica_reports, group, member_list_at(&health->members, i)->node);
            replica->is_root = true;
            if (replica->node == health->admin->node)
                replica_report_note_members(replica, replica_group(health->admin->replica, group));
        }
    }
}

/* Fills in the state of root replicas that could not be asked, from their members' periodic
 * reports, because such a member may still replicate well. With partitions, this covers only
 * members that cannot be dialled, and only if @takes_undialable is set. The caller sets that after
 * counting the tolerated failures, because can-stop does not count such a member either. */
static void
fall_back_on_reports(struct health *health, const struct replica_reports *all,
                     bool takes_undialable)
{
    const struct health_node *self = health_node(health, health->admin->node);
    bool is_deaf = self && self->is_undialable;
    for (size_t i = 0; i < all->count; i++) {
        struct replica_report *replica = replica_reports_at(all, i);
        const struct health_node *node = health_node(health, replica->node);
        if (!replica->is_root || replica->state != REPLICA_REPORT_UNKNOWN || !node ||
            !node->is_reachable)
            continue;
        if (!health->admin->partitions || (takes_undialable && (is_deaf || node->is_undialable)))
            replica->state = report_has(node->report, FIGURE_UNREADY) ? REPLICA_REPORT_BEHIND
                                                                      : REPLICA_REPORT_CURRENT;
    }
}

static const struct partition_summary *
summary_of(const struct health *health, uint32_t id)
{
    for (uint32_t i = 0; i < health->map.count; i++)
        if (health->map.partitions[i].id == id)
            return &health->map.partitions[i];
    return NULL;
}

/* ---- one group ---- */

/* Whether the Raft group cannot commit. Voters that are merely slow do not count as lost, provided
 * that a read barrier has shown that a leader is working. */
static bool
is_stuck(struct health *health, const struct replica_quorum *quorum)
{
    uint32_t lost_count = 0;
    for (uint32_t i = 0; i < quorum->voter_count; i++)
        lost_count += !quorum->voters[i].is_current && is_lost(health, quorum->voters[i].node);
    return quorum->current_count == 0 || 2 * lost_count >= quorum->voter_count;
}

static void
judge_availability(struct health *health, const struct replica_report *any,
                   const struct replica_quorum *quorum, struct findings *found)
{
    uint32_t id = any->partition;
    const struct partition_summary *summary = summary_of(health, id);
    const struct replica *root = any->is_root ? replica_group(health->admin->replica, id) : NULL;
    if (root && !control_figures(root).leader)
        count(&found->leaderless_root, id);
    else if (summary && !summary->leader)
        count(&found->leaderless, id);
    else if (is_stuck(health, quorum))
        count(&found->stuck, id);
    else
        return;
    json_array_append_new(health->unavailable, json_integer(id));
    health->figures.unavailable_count++;
    found->spare_count_min = 0;
}

static void
judge_group(struct health *health, const struct replica_reports *replicas, struct findings *found)
{
    const struct replica_report *any = replica_reports_at(replicas, 0);
    if (!any->is_root && !summary_of(health, any->partition))
        return; /* the map no longer lists this partition; only its directories remain */
    int spare_count = redundancy_spare_count(replicas);
    uint32_t vital_relay = spare_count == 0 ? redundancy_vital_relay(replicas) : 0;
    fall_back_on_reports(health, replicas, true);
    struct replica_quorum quorum = redundancy_quorum(replicas, RAFT_VOTER);
    judge_availability(health, any, &quorum, found);
    for (uint32_t i = 0; i < quorum.voter_count; i++) {
        found->has_several_voters |= found->any_voter && found->any_voter != quorum.voters[i].node;
        found->any_voter = quorum.voters[i].node;
    }
    uint32_t wanted_count = quorum.voter_count;
    if (!any->is_root && health->map.policy.replica_count)
        wanted_count = health->map.policy.replica_count;
    if (quorum.current_count < wanted_count) {
        health->figures.missing_count += wanted_count - quorum.current_count;
        json_array_append_new(health->short_groups,
                              json_pack("{s:I,s:i,s:i}", "group", (json_int_t)any->partition,
                                        "current", (int)quorum.current_count, "wanted",
                                        (int)wanted_count));
    }
    if (quorum.voter_count < wanted_count)
        count(&found->short_of_voters, any->partition);
    else if (quorum.current_count < wanted_count && !any->is_root)
        count(&found->short_of_copies, any->partition);
    if (spare_count < found->spare_count_min)
        found->spare_count_min = spare_count;
    if (spare_count > 0)
        return;
    if (vital_relay) {
        found->vital_relay = vital_relay;
    } else if (quorum.voter_count > 2) {
        found->has_lost_margin = true;
    } else if (any->is_root) {
        found->has_fragile_root = true;
    } else {
        if (found->fragile.count == 0)
            found->fragile_voter_count = quorum.voter_count;
        count(&found->fragile, any->partition);
    }
}

static void
judge_split(struct health *health, struct findings *found)
{
    int spare_count = redundancy_split_spare_count(&health->map.replica_reports);
    if (spare_count >= found->spare_count_min)
        return;
    found->spare_count_min = spare_count;
    found->has_lost_margin |= spare_count <= 0;
}

/* ---- one node's replicas ---- */

static void
judge_replicas_of(struct health *health, struct health_node *node)
{
    const struct replica_reports *all = &health->map.replica_reports;
    const struct replica_member *member = member_list_find(&health->members, node->number);
    uint32_t lagging = 0, unknown = 0, answered = 0, quarantined = 0, votes = 0;
    for (size_t i = 0; i < all->count; i++) {
        const struct replica_report *replica = replica_reports_at(all, i);
        if (replica->node != node->number)
            continue;
        answered += replica->state != REPLICA_REPORT_UNKNOWN;
        quarantined += replica->state == REPLICA_REPORT_QUARANTINED;
        votes += !replica->is_root && replica_report_votes(replica);
        /* Do not count a moving replica as lagging, because it may be new or about to leave. If the
         * Raft group needs it, the check of the quorum reports the problem. */
        if (replica->is_moving)
            continue;
        lagging +=
            replica->state == REPLICA_REPORT_EMPTY || replica->state == REPLICA_REPORT_BEHIND;
        unknown += replica->state == REPLICA_REPORT_UNKNOWN;
    }
    struct health_problem behind = {PROBLEM_BEHIND, node->number,
                                    "if this persists, check the node, its disk and its network"};
    if (lagging && !node->has_warning)
        health_add(health, behind, "node %u: %u of its replicas have not caught up", node->number,
                   lagging);
    /* A node that has just died still counts as reachable, until the failure detector decides. */
    node->is_unanswering = unknown > 0 && answered == 0 && !node->is_undialable;
    behind.fix = "check that the node runs and that the other nodes can reach it";
    if (unknown && !node->has_warning)
        health_add(health, behind, "node %u has not reported on its replicas", node->number);
    if (quarantined)
        health_add(health, (struct health_problem){PROBLEM_QUARANTINED, node->number},
                   "node %u has quarantined %u of its replicas; delete partitions/*.quarantined "
                   "there once you are sure that no key is missing",
                   node->number, quarantined);
    if (votes && member && member->roles == RAFT_LEARNER)
        health_add(
            health,
            (struct health_problem){PROBLEM_LEARNER_VOTES, node->number,
                                    "a voter with enough space must replace it: add one, lower "
                                    "--replicas with skein cluster rebalance, or promote the node"},
            "node %u is a learner, but still votes in %u partitions", node->number, votes);
}

/* ---- the whole ---- */

static void
list_reservations(struct health *health)
{
    const struct replica_context *context = health->map.replica_reports.context;
    for (uint32_t i = 0; context && i < health->node_count; i++) {
        uint32_t node = health->nodes[i].number;
        if (reservations_hold(&context->reservations, node))
            health_add(health,
                       (struct health_problem){
                           PROBLEM_RESERVED, node,
                           "if you no longer plan to stop it, run skein cluster release-stop"},
                       "node %u is reserved for a stop, and counts as lost until it is back", node);
    }
}

static void
list_obstacles(struct health *health)
{
    const struct replica_context *context = health->map.replica_reports.context;
    if (!context)
        return;
    const struct partition_outlook *outlook = &context->outlook;
    if (outlook->lack[0])
        health_add(health, (struct health_problem){PROBLEM_NO_ROOM}, "%s", outlook->lack);
    if (outlook->abort_count >= OUTLOOK_ABORT_COUNT_LISTED)
        health_add(health,
                   (struct health_problem){PROBLEM_SPLIT_ABORTS, 0,
                                           "remove the cause; the cluster tries again by itself"},
                   "a split was aborted %u times in a row: %s", outlook->abort_count,
                   outlook->abort_reason[0] ? outlook->abort_reason : "one of its nodes failed");
}

static bool
has_halted_replica(const struct health *health)
{
    for (uint32_t i = 0; i < health->node_count; i++)
        if (admin_figure(health->nodes[i].report, FIGURE_HALTED))
            return true;
    return false;
}

static void
list_outages(struct health *health, const struct findings *found)
{
    struct health_problem of_root = {PROBLEM_UNAVAILABLE, 0, RESTART_FIX "recover"};
    struct health_problem of_map = {PROBLEM_UNAVAILABLE, 0, RESTART_FIX "recover-partition"};
    const struct skein_admin *admin = health->admin;
    struct replica_status status;
    uint32_t voters = 0, up = 0, answering = 0;
    replica_status(admin->replica, &status);
    for (uint32_t i = 0; i < health->members.count; i++) {
        bool votes = !(member_list_at(&health->members, i)->roles & RAFT_LEARNER);
        voters += votes;
        up += votes && health->nodes[i].is_reachable;
        answering += votes && health->nodes[i].is_reachable && !health->nodes[i].is_unanswering;
    }
    /* A node in a minority cannot tell whether the others are lost or serve without it. In the
     * second case, a recovery would fork the data. */
    if (answering <= voters / 2)
        of_root.fix = of_map.fix = MINORITY_FIX;
    if (status.phase != REPLICA_RUNNING)
        of_root.fix = "start the other nodes, or admit this one with skein cluster add";
    /*
     * Do not advise a recovery here. It would lose writes that a retry or a fixed version would
     * keep.
     */
    if (has_halted_replica(health))
        of_root.fix = of_map.fix = "start every node, and then follow the advice in the problem "
                                   "that reports the fatal entry";
    if (found->stuck.count)
        health_add(health, found->stuck.first < admin->group_count ? of_root : of_map,
                   "%u Raft groups, such as number %u, lack a majority of working replicas",
                   found->stuck.count, found->stuck.first);
    if (found->leaderless.count)
        health_add(health, of_map, "%u of the %u partitions in the map have no leader",
                   found->leaderless.count, health->map.count);
    if (found->leaderless_root.count == admin->group_count || health->members.count == 0)
        health_add(health, of_root, "%s",
                   health->map.epoch
                       ? "the members have no leader, so the map and the users cannot change"
                       : "there is no leader, so nothing can be written");
    else if (found->leaderless_root.count)
        health_add(health, of_root, "%u of %u partitions have no leader",
                   found->leaderless_root.count, admin->group_count);
    if (status.waiting_for[0])
        health_add(health,
                   (struct health_problem){PROBLEM_WAITING, admin->node,
                                           .is_mild = status.leader_node != 0},
                   "node %u waits for %s", admin->node, status.waiting_for);
    if (up <= voters / 2)
        health_add(health, of_root, "node %u reaches only %u of %u voters, and %u are needed",
                   admin->node, up, voters, voters / 2 + 1);
}

/* Returns the advice for partitions that have only one or two voters. The policy need not be the
 * cause, because partitions also have too few voters for a while after a recovery. */
static const char *
fix_for_few_copies(struct health *health)
{
    const struct partition_map_status *map = &health->map;
    uint32_t node_count = 0;
    if (map->policy.replica_count == 1 || map->policy.replica_count == 2)
        return "with three nodes that hold data and vote, run skein cluster rebalance --replicas 3";
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct replica_member *member =
            member_list_find(&health->members, map->nodes[i].node);
        node_count += strcmp(map->nodes[i].state, "active") == 0 &&
                      !is_lost(health, map->nodes[i].node) &&
                      !(member && member->roles == RAFT_LEARNER);
    }
    if (node_count < 3)
        return "start, add or undrain nodes, until three hold data and vote";
    return "the missing copies are being added; skein cluster rebalance waits for them";
}

static void
list_risks(struct health *health, const struct findings *found)
{
    const struct partition_map_status *map = &health->map;
    struct health_problem missing = {PROBLEM_MISSING_COPIES};
    struct health_problem fragile = {PROBLEM_NO_REDUNDANCY};
    missing.fix = "unless a move is already adding the missing copies, add nodes or run skein "
                  "cluster rebalance --replicas N";
    if (found->short_of_voters.count)
        health_add(health, missing, "%u of %u partitions have fewer than %u voting copies",
                   found->short_of_voters.count, map->count, map->policy.replica_count);
    missing.fix =
        "skein cluster partitions lists them; bring their nodes back, or drain those nodes";
    if (found->short_of_copies.count)
        health_add(health, missing, "%u of %u partitions have copies that are not current",
                   found->short_of_copies.count, map->count);
    /* Do not warn of missing redundancy if there is only one voter, which nobody expects to survive
     * a failure, or if the cluster is already unavailable. */
    if (!found->has_several_voters || health->figures.worst == HEALTH_CRITICAL)
        return;
    fragile.fix = fix_for_few_copies(health);
    if (found->fragile.count)
        health_add(health, fragile,
                   "%u of %u partitions have only %s, so one failure would stop them",
                   found->fragile.count, map->count,
                   found->fragile_voter_count == 1 ? "one voting copy" : "two voting copies");
    fragile.fix = admin_has_discovery(health->admin)
                      ? "start a third node, and run skein cluster set voters 3"
                      : "run skein cluster add, until three members vote";
    if (found->has_fragile_root)
        health_add(health, fragile,
                   "fewer than three members vote, so one failure would stop the cluster");
    fragile.fix = "stop no node until skein cluster can-stop allows it";
    if (found->has_lost_margin)
        health_add(health, fragile, "one more failure would stop %s",
                   map->epoch ? "the cluster, or a part of it" : "the cluster");
    /* This is only a notice, because nothing has failed, and the cluster may have only one public
     * machine. */
    fragile.fix = "give the nodes a second --relay";
    fragile.is_mild = true;
    if (found->vital_relay)
        health_add(health, fragile, "a majority is connected only through the relay on node %u",
                   found->vital_relay);
}

static bool
is_working_learner(struct health *health, uint32_t number)
{
    const struct replica_member *member = member_list_find(&health->members, number);
    bool is_active = false;
    for (uint32_t i = 0; i < health->map.node_count; i++)
        is_active |= health->map.nodes[i].node == number &&
                     strcmp(health->map.nodes[i].state, "active") == 0;
    return member && member->roles == RAFT_LEARNER && is_active && !is_lost(health, number);
}

/*
 * Reports partitions that have no learner. Learners are kept so that they can take over the
 * cluster, and a take-over needs every partition. A learner that merely lags is reported elsewhere,
 * as `behind`.
 */
static void
judge_learners(struct health *health)
{
    uint32_t learner_count = 0, copied_count = 0;
    for (uint32_t i = 0; i < health->members.count; i++)
        learner_count += is_working_learner(health, member_list_at(&health->members, i)->node);
    for (uint32_t i = 0; learner_count > 0 && i < health->map.count; i++) {
        const struct partition_summary *summary = &health->map.partitions[i];
        bool is_copied = false;
        for (uint32_t k = 0; k < summary->holder_count; k++)
            is_copied |= is_working_learner(health, summary->holders[k].node);
        copied_count += is_copied;
    }
    if (learner_count > 0 && copied_count < health->map.count)
        health_add(health,
                   (struct health_problem){PROBLEM_MISSING_COPIES, 0,
                                           "run skein cluster rebalance to wait for the copies"},
                   "the learners have no copy of %u of %u partitions yet",
                   health->map.count - copied_count, health->map.count);
}

/* Whether the cluster has partitions but this node lacks their map. A witness never has the map,
 * and a member that has just joined may not have it yet. */
static bool
lacks_map(const struct health *health)
{
    for (uint32_t i = 0; health->map.epoch == 0 && i < health->node_count; i++)
        if (report_has(health->nodes[i].report, FIGURE_PARTITIONED))
            return true;
    return false;
}

void
health_judge_groups(struct health *health)
{
    const struct replica_reports *all = &health->map.replica_reports;
    struct findings found = {.spare_count_min = RAFT_MEMBERS_MAX};
    if (!health->admin->partitions)
        expect_members(health);
    fall_back_on_reports(health, all, false);
    for (size_t first = 0; first < all->count;) {
        const struct replica_reports replicas = replica_reports_group(all, first);
        judge_group(health, &replicas, &found);
        first += replicas.count;
    }
    judge_split(health, &found);
    for (uint32_t i = 0; i < health->node_count; i++)
        judge_replicas_of(health, &health->nodes[i]);
    list_reservations(health);
    list_obstacles(health);
    list_outages(health, &found);
    list_risks(health, &found);
    judge_learners(health);
    health->is_partial = lacks_map(health);
    if (health->is_partial)
        health_add(health,
                   (struct health_problem){PROBLEM_PARTIAL_VIEW, health->admin->node,
                                           "ask a node that holds data"},
                   "node %u has no partition map, and cannot report on the partitions' health",
                   health->admin->node);
    else if (found.spare_count_min > 0 && health->figures.worst != HEALTH_CRITICAL)
        health->figures.tolerated_count = (uint32_t)found.spare_count_min;
}
