/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/report/redundancy.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

/* The sets of voters of one Raft group. */
enum stage { STAGE_PRESENT, STAGE_OUTGOING, STAGE_FUTURE, STAGE_COUNT };

/* The nodes that are assumed to be stopped or lost. */
struct loss {
    const uint32_t *nodes;
    uint32_t count;
};

static bool
is_reserved(const struct replica_reports *group, uint32_t node)
{
    return group->context && reservations_hold(&group->context->reservations, node);
}

static uint8_t
roles_of(const struct replica_report *reference, uint32_t node)
{
    uint8_t roles = 0;
    for (uint32_t i = 0; i < reference->member_count; i++)
        if (reference->members[i].node == node)
            roles |= reference->members[i].roles;
    return roles;
}

/* ---- the voters ---- */

static bool
misses(const struct replica_reports *group, uint32_t listener, uint32_t node, bool is_root)
{
    for (size_t i = 0; group->context && i < group->context->cut_count; i++) {
        const struct replica_cut *cut = &group->context->cuts[i];
        if (cut->from == listener && cut->to == node && cut->is_root == is_root &&
            cut->relay_count == 0)
            return true;
    }
    return false;
}

static void
add_voter(struct replica_quorum *quorum, const struct replica_reports *group, uint32_t node,
          bool is_current, bool is_witness)
{
    const struct replica_report *report = replica_reports_listed_on(group, node);
    bool is_root = group->list->is_root;
    replica_quorum_add(quorum, node, is_current, is_witness);
    /* Record no failed links for a node that is down, because the network is not at fault. */
    if (!report || report->state == REPLICA_REPORT_UNKNOWN)
        return;
    for (uint32_t i = 0; i + 1 < quorum->voter_count; i++) {
        uint32_t other = quorum->voters[i].node;
        const struct replica_report *others = replica_reports_listed_on(group, other);
        if (others && others->state != REPLICA_REPORT_UNKNOWN &&
            (misses(group, node, other, is_root) || misses(group, other, node, is_root)))
            replica_quorum_cut(quorum, i, quorum->voter_count - 1);
    }
}

/*
 * Whether @node is an up-to-date voter. It is not if the Raft configuration lists it twice, as
 * after its disk was replaced, because the new disk does not have the former disk's vote.
 */
static bool
is_current(const struct replica_reports *group, const struct replica_report *reference,
           uint32_t node)
{
    const struct replica_report *report = replica_reports_listed_on(group, node);
    return report && report->state == REPLICA_REPORT_CURRENT &&
           replica_report_disk_count(reference, node) == 1;
}

struct replica_quorum
redundancy_quorum(const struct replica_reports *group, uint8_t half)
{
    const struct replica_report reference = replica_reports_reference(group);
    struct replica_quorum quorum = {0};
    for (uint32_t i = 0; i < reference.member_count; i++) {
        const struct replica_report_member *member = &reference.members[i];
        if (member->roles & half)
            add_voter(&quorum, group, member->node, is_current(group, &reference, member->node),
                      member->roles & RAFT_WITNESS);
    }
    return quorum;
}

/* The voters after the change in progress. A node that has no vote yet counts as current, because
 * it will have caught up before it gets one. */
static struct replica_quorum
future_quorum(const struct replica_reports *group)
{
    const struct replica_report reference = replica_reports_reference(group);
    const struct replica_context *context = group->context;
    struct replica_quorum quorum = {0};
    uint32_t nodes[RAFT_MEMBERS_MAX], count = 0;
    for (uint32_t i = 0; group->list->is_root && context && i < context->future_count; i++)
        nodes[count++] = context->future_voters[i];
    for (size_t i = 0; i < group->count && count < RAFT_MEMBERS_MAX; i++)
        if (replica_reports_at(group, i)->will_vote)
            nodes[count++] = group->list[i].node;
    for (uint32_t i = 0; i < count; i++) {
        uint8_t roles = roles_of(&reference, nodes[i]);
        add_voter(&quorum, group, nodes[i],
                  !(roles & RAFT_VOTER) || is_current(group, &reference, nodes[i]),
                  roles & RAFT_WITNESS);
    }
    return quorum;
}

static bool
is_lost(const struct loss *loss, uint32_t node)
{
    for (uint32_t i = 0; i < loss->count; i++)
        if (loss->nodes[i] == node)
            return true;
    return false;
}

static bool
loses_relays(const struct replica_reports *group, const struct replica_cut *link,
             const struct loss *loss)
{
    for (uint32_t i = 0; i < link->relay_count; i++)
        if (!is_lost(loss, link->relays[i]) && !is_reserved(group, link->relays[i]))
            return false;
    return link->relay_count > 0;
}

/* Cuts the links between voters whose relays are all lost or reserved for a stop. **Returns** one
 * of those relays that is lost, or 0. */
static uint32_t
cut_relayed(struct replica_quorum *quorum, const struct replica_reports *group,
            const struct loss *loss)
{
    uint32_t relay = 0;
    for (size_t i = 0; group->context && i < group->context->cut_count; i++) {
        const struct replica_cut *link = &group->context->cuts[i];
        if (!loses_relays(group, link, loss))
            continue;
        uint32_t from = replica_quorum_mask(quorum, link->from);
        uint32_t to = replica_quorum_mask(quorum, link->to);
        if (!from || !to || from == to)
            continue;
        replica_quorum_cut(quorum, (uint32_t)__builtin_ctz(from), (uint32_t)__builtin_ctz(to));
        for (uint32_t k = 0; k < link->relay_count; k++)
            if (is_lost(loss, link->relays[k]))
                relay = link->relays[k];
    }
    return relay;
}

/* The quorum at @stage. It has no voters if the Raft group has no such stage. */
static struct replica_quorum
quorum_at(const struct replica_reports *group, enum stage stage)
{
    struct replica_quorum quorum =
        stage == STAGE_FUTURE
            ? future_quorum(group)
            : redundancy_quorum(group, stage == STAGE_PRESENT ? RAFT_VOTER : RAFT_OUTGOING);
    for (uint32_t i = 0; i < quorum.voter_count; i++) {
        if (quorum.voters[i].is_current && is_reserved(group, quorum.voters[i].node)) {
            quorum.voters[i].is_current = false;
            quorum.current_count--;
        }
    }
    (void)cut_relayed(&quorum, group, &(struct loss){0});
    return quorum;
}

/*
 * Creates synthetic reports for the child of a pending split, whose voters need not be its
 * parent's. Each voter counts as current unless it is down, because the child gets its keys only
 * once its voters have caught up. The result borrows @out_list.
 */
static struct replica_reports
child_of_split(const struct replica_reports *all,
               struct replica_report out_list[PARTITION_HOLDERS_MAX])
{
    struct replica_reports group = {.list = out_list, .context = all->context};
    const struct partition_split *split = all->context ? &all->context->split : NULL;
    for (uint32_t i = 0; split && split->pending && i < split->child.holder_count; i++) {
        const struct partition_holder *holder = partition_holder_at(&split->child, i);
        const struct replica_report *any = replica_reports_listed_on(all, holder->node);
        bool is_silent = any && any->state == REPLICA_REPORT_UNKNOWN;
        if (holder->role == PARTITION_VOTER)
            out_list[group.count++] = (struct replica_report){
                .partition = split->child.id,
                .node = holder->node,
                .state = is_silent ? REPLICA_REPORT_UNKNOWN : REPLICA_REPORT_CURRENT};
    }
    return group;
}

/* ---- losing arbitrary nodes ---- */

/* How many nodes can be lost in all, if the relays of @link are lost first. */
static int
spare_count_after(struct replica_quorum quorum, const struct replica_reports *group,
                  const struct replica_cut *link)
{
    uint32_t nodes[REPLICA_RELAYS_MAX];
    const struct loss loss = {nodes, link->relay_count};
    for (uint32_t i = 0; i < loss.count; i++)
        nodes[i] = link->relays[i];
    (void)cut_relayed(&quorum, group, &loss);
    for (uint32_t i = 0; i < quorum.voter_count; i++) {
        if (quorum.voters[i].is_current && is_lost(&loss, quorum.voters[i].node)) {
            quorum.voters[i].is_current = false;
            quorum.current_count--;
        }
    }
    return (int)loss.count + MAX(replica_quorum_spare_count(&quorum), -1);
}

static int
spare_count(const struct replica_quorum *quorum, const struct replica_reports *group)
{
    const struct replica_cut *last = NULL;
    int count = replica_quorum_spare_count(quorum);
    for (size_t i = 0; count > 0 && group->context && i < group->context->cut_count; i++) {
        const struct replica_cut *link = &group->context->cuts[i];
        /* Skip a link that has the same relays as the previous link, as nearly all links do. */
        if (link->relay_count == 0 ||
            (last && memcmp(last->relays, link->relays, sizeof link->relays) == 0))
            continue;
        int after = spare_count_after(*quorum, group, link);
        count = MIN(count, after);
        last = link;
    }
    return count;
}

int
redundancy_spare_count(const struct replica_reports *group)
{
    int count_min = INT_MAX;
    for (enum stage stage = STAGE_PRESENT; stage < STAGE_COUNT; stage++) {
        const struct replica_quorum quorum = quorum_at(group, stage);
        int count = spare_count(&quorum, group);
        if ((quorum.voter_count > 0 || stage == STAGE_PRESENT) && count < count_min)
            count_min = count;
    }
    return count_min;
}

uint32_t
redundancy_vital_relay(const struct replica_reports *group)
{
    const struct replica_quorum quorum = quorum_at(group, STAGE_PRESENT);
    if (!group->context || replica_quorum_spare_count(&quorum) <= 0)
        return 0;
    for (size_t i = 0; i < group->context->cut_count; i++) {
        const struct replica_cut *link = &group->context->cuts[i];
        if (link->relay_count > 0 && spare_count_after(quorum, group, link) == 0)
            return link->relays[0];
    }
    return 0;
}

int
redundancy_split_spare_count(const struct replica_reports *all)
{
    struct replica_report list[PARTITION_HOLDERS_MAX];
    const struct replica_reports child = child_of_split(all, list);
    return child.count > 0 ? redundancy_spare_count(&child) : INT_MAX;
}

/* ---- losing specific nodes ---- */

/* Finds a node outside @loss that is not current and that @quorum would need. **Returns** 0 if the
 * quorum simply has too few voters. */
static uint32_t
find_lacking(const struct replica_reports *group, const struct replica_quorum *quorum,
             const struct loss *loss)
{
    for (uint32_t i = quorum->voter_count; i-- > 0;)
        if (!quorum->voters[i].is_current && !is_lost(loss, quorum->voters[i].node))
            return quorum->voters[i].node;
    /* Also check the non-voters, because an emptied replica is not a member until it is admitted
     * again. */
    for (size_t i = 0; i < group->count; i++) {
        const struct replica_report *one = replica_reports_at(group, i);
        if (!is_lost(loss, one->node) && one->state < REPLICA_REPORT_CURRENT)
            return one->node;
    }
    return 0;
}

static void
explain_lack(const struct replica_reports *group, uint32_t lacking, char *out, size_t bytes)
{
    const struct replica_report *report = replica_reports_listed_on(group, lacking);
    enum replica_report_state state = report ? report->state : REPLICA_REPORT_UNKNOWN;
    if (!lacking)
        snprintf(out, bytes, "it has too few voters; add replicas first");
    else if (is_reserved(group, lacking))
        snprintf(out, bytes, "node %u is reserved for a stop, and is not back yet", lacking);
    else if (state == REPLICA_REPORT_UNKNOWN)
        snprintf(out, bytes, "node %u does not answer", lacking);
    else if (state == REPLICA_REPORT_CURRENT)
        snprintf(out, bytes, "the replica on node %u does not vote yet", lacking);
    else
        snprintf(out, bytes, "the replica on node %u is %s", lacking,
                 replica_report_state_name(state));
}

/*
 * A node that is down cannot get a vote. A node that is reserved for a stop can, because it may
 * well return before it is stopped.
 */
static bool
cannot_get_vote(const struct replica_reports *group, uint32_t node)
{
    const struct replica_report *report = replica_reports_listed_on(group, node);
    return (!report || report->state == REPLICA_REPORT_UNKNOWN) && !is_reserved(group, node);
}

static bool
survives(const struct replica_reports *group, enum stage stage, const struct loss *loss,
         char out_why[512])
{
    const struct replica_quorum before = quorum_at(group, stage);
    struct replica_quorum quorum = before;
    uint32_t relay = cut_relayed(&quorum, group, loss);
    uint32_t lost_mask = 0, node = relay, ends[2];
    for (uint32_t i = 0; i < loss->count; i++) {
        uint32_t mask = replica_quorum_mask(&quorum, loss->nodes[i]);
        if (!mask || (stage == STAGE_FUTURE && cannot_get_vote(group, loss->nodes[i])))
            continue;
        lost_mask |= mask;
        node = loss->nodes[i];
    }
    if (!node || replica_quorum_serves(&quorum, lost_mask))
        return true;
    size_t at =
        (size_t)snprintf(out_why, 512, "without node %u, %s %u would lack a majority: ", node,
                         group->list->is_root ? "Raft group" : "partition", group->list->partition);
    uint32_t lacking = find_lacking(group, &quorum, loss);
    bool is_cut = replica_quorum_find_cut(&quorum, lost_mask, ends);
    if (is_cut && replica_quorum_serves(&before, lost_mask))
        snprintf(out_why + at, 512 - at,
                 "nodes %u and %u reach each other only through the relay on node %u; add another "
                 "--relay first",
                 ends[0], ends[1], relay);
    else if (is_cut)
        snprintf(out_why + at, 512 - at, "nodes %u and %u do not reach each other", ends[0],
                 ends[1]);
    else if (!lacking && stage == STAGE_FUTURE)
        snprintf(out_why + at, 512 - at, "a change in progress leaves it too few voters");
    else
        explain_lack(group, lacking, out_why + at, 512 - at);
    return false;
}

static bool
group_survives(const struct replica_reports *group, const struct loss *loss, char out_why[512])
{
    for (enum stage stage = STAGE_PRESENT; stage < STAGE_COUNT; stage++)
        if (!survives(group, stage, loss, out_why))
            return false;
    return true;
}

bool
redundancy_can_lose(const struct replica_reports *all, const uint32_t *nodes, uint32_t count,
                    char out_why[512])
{
    const struct loss loss = {nodes, count};
    struct replica_report list[PARTITION_HOLDERS_MAX];
    for (size_t first = 0; first < all->count;) {
        const struct replica_reports group = replica_reports_group(all, first);
        if (!group_survives(&group, &loss, out_why))
            return false;
        first += group.count;
    }
    const struct replica_reports child = child_of_split(all, list);
    return child.count == 0 || group_survives(&child, &loss, out_why);
}
