/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A membership change, as the leader executes it (docs/design/membership.md). Every
 * tick runs the first of these stages that is not complete:
 *
 *   stage              waits for                       a lost leader leaves
 *   leave_joint        a joint configuration to end    Raft ends it under the next leader
 *   add_learners       each new node to ask to join    learners, which affect no quorum
 *   wait_for_learners  future voters to catch up       the same
 *   change_voters      the final entry to be applied   the old or the new voters
 *
 * Invariants:
 * - The target is only in the leader's memory. Each stage derives its work from the target and the
 *   applied configuration, so the same request continues the change on the next leader.
 * - A new node votes only after it has caught up. A witness needs no data, and votes at once.
 * - Unless the change is forced, an entry is proposed only if its voters can serve (guard.h).
 * - Each entry carries the roster: the addresses and keys of all nodes in its configuration.
 */
#include "base/sometimes.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/fence.h"
#include "replica/membership/indexes.h"
#include "replica/membership/member_change.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/audit_act.h"
#include "raft/membership/confchange.h"
#include "replica/reconfig/guard.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/member_change_groups.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* A stage returns one of these, or an error that fails the change. */
enum stage_result { STAGE_WAITING, STAGE_COMPLETE };

const char *
replica_change_state_name(enum replica_change_state state)
{
    switch (state) {
    case REPLICA_CHANGE_NONE:
        return "none";
    case REPLICA_CHANGE_RUNNING:
        return "running";
    case REPLICA_CHANGE_DONE:
        return "done";
    case REPLICA_CHANGE_FAILED:
        return "failed";
    }
    return "?";
}

static void __attribute__((format(printf, 2, 3)))
note(struct member_change *change, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(change->status.note, sizeof change->status.note, format, args);
    va_end(args);
}

static void
end(struct replica *replica, int failure)
{
    struct member_change *change = &replica->change;
    skein_assert(change->status.state == REPLICA_CHANGE_RUNNING && failure <= 0);
    change->status.failure = failure;
    change->status.state = failure ? REPLICA_CHANGE_FAILED : REPLICA_CHANGE_DONE;
    /* A change may cause a transfer of leadership, or begin during one. That is no fault, because
     * the caller sends the change to the next leader. */
    replica_log(replica, failure && failure != -SKEIN_ENOTLEADER ? OBS_WARN : OBS_INFO,
                "change of members ended", "result=%s note=\"%s\"",
                failure ? skein_error_name(failure) : "done", change->status.note);
    members_sync_group(replica);
}

/* ---- whether a configuration would have a quorum ---- */

static struct guard_target
target_of(const struct member_change *change)
{
    return (struct guard_target){&change->target, change->target_roles, change->has_found_nodes,
                                 change->replaces_absent};
}

/* **Returns** a lagging voter that a majority of @config would need, or 0. Such a voter answers,
 * but nothing could be committed until it had caught up. */
static uint32_t
find_behind(const struct replica *replica, const struct raft_config *config)
{
    struct raft_status status;
    uint32_t voters = 0, ready = 0, behind = 0;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < config->count; i++) {
        const struct raft_peer_status *peer = raft_status_peer(&status, id_at(config, i));
        bool follows =
            id_at(config, i) == replica->host->raft_id || (peer && peer->state == RAFT_REPLICATE);
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        follows |= !peer && (config->roles[i] & RAFT_WITNESS); /* it needs no data */
        voters++;
        ready += follows;
        if (!follows)
            behind = replica_raft_node(id_at(config, i));
    }
    return ready > voters / 2 ? 0 : behind;
}

/* ---- one configuration entry ---- */

/* Keeps departing nodes in the roster of a joint configuration, because they still vote in it. */
static void
put_leaving(struct replica *replica, const struct raft_config *next, struct roster *roster)
{
    for (uint32_t i = 0; raft_config_joint(next) && i < next->count; i++) {
        uint32_t node = replica_raft_node(id_at(next, i));
        const struct replica_peer *known = roster_find(members_roster(replica), node);
        if (known && !roster_find(roster, node))
            (void)roster_put(roster, known); /* check_wanted has ensured that there is room */
    }
}

/* Proposes one configuration entry, or postpones it to a later tick if that is unsafe now.
 * **Returns** STAGE_WAITING in both cases, or an error. */
static int
propose(struct replica *replica, const struct raft_change *changes, uint32_t count,
        const struct roster *roster)
{
    struct member_change *change = &replica->change;
    struct raft_conf_change conf = {.v1 = count == 1, .change_count = count};
    struct raft_next next;
    struct wire_writer out = {0};
    char why[512];
    uint64_t index, term;
    skein_assert(count > 0 && count <= BASE_COUNT_OF(conf.changes));
    skein_assert(!raft_config_joint(&replica->config));
    memcpy(conf.changes, changes, count * sizeof(changes[0]));
    enum raft_refusal refusal = raft_next(&replica->config, &conf, &next);
    if (refusal) {
        note(change, "%s", raft_refusal_text(refusal));
        return -SKEIN_EINVALID;
    }
    const struct guard_target target = target_of(change);
    if (!change->force && guard_objects_to_step(replica, &target, &next.config, roster, why)) {
        /* Wait instead of failing: peers also seem silent after this node was paused. */
        sometimes("members.waits_for_silent_voters");
        note(change, "%.255s", why);
        return STAGE_WAITING;
    }
    uint32_t behind = change->force ? 0 : find_behind(replica, &next.config);
    if (behind) {
        sometimes("members.waits_for_lagging_voter");
        note(change, "waits for node %u to catch up: a majority would need it", behind);
        return STAGE_WAITING;
    }
    struct roster all = *roster;
    put_leaving(replica, &next.config, &all);
    /* Older members cannot read host names. Fall back to addresses, so that a dead member can be
     * removed during an upgrade. */
    if (!roster_is_plain(&all) && edition_bars_names(replica) && roster_drop_names(&change->target))
        (void)roster_drop_names(&all);
    if (!roster_is_plain(&all) && replica->edition.log < REPLICA_EDITION_KEYS) {
        note(change,
             "waits until every member is up and runs a version that supports keys and host names");
        return STAGE_WAITING;
    }
    roster_encode(&out, &all);
    conf.context = bytes_borrow(out.data, out.count);
    int rc = raft_propose_config(replica->raft, &conf, &index, &term);
    wire_writer_deinit(&out);
    change->awaited_index = rc == 0 ? index : UINT64_MAX;
    replica_log(replica, OBS_INFO, "change of members", "changes=%u result=%s", count,
                rc < 0 ? skein_error_name(rc) : "proposed");
    if (rc == 0) {
        audit_act(AUDIT_ACT_RECONFIGURES, replica, &next.config, 0);
        change->proposed_index = index;
        change->moved_ns = skein_now_ns();
        replica_signal(replica);
    }
    return rc == -SKEIN_EBUSY || rc == -SKEIN_EAGAIN ? STAGE_WAITING : rc;
}

/* ---- the stages ---- */

/* The Raft id of the new node at @place in the target, or 0 if it has not asked to join. Other Raft
 * groups can take the id from the first group, even while the node is down, if the node is known to
 * support their edition. */
static uint64_t
find_candidate(const struct replica *replica, uint32_t place)
{
    const struct replica *first = replica->host->groups[0];
    uint32_t node = replica->change.target.peers[place].node;
    int at = members_find(first, node);
    /* Check again, because the edition may have risen since the node asked. */
    if (replica->change.candidates[place])
        return edition_admits(replica, node) ? replica->change.candidates[place] : 0;
    if (replica->group == 0 || at < 0 || roster_find(members_roster(replica), node))
        return 0;
    bool reads =
        edition_covers(first->edition, edition_of_log(replica)) || edition_admits(replica, node);
    return reads ? first->config.ids[at] : 0;
}

static int
leave_joint(struct replica *replica)
{
    if (!raft_config_joint(&replica->config))
        return STAGE_COMPLETE;
    sometimes("members.joint_configuration");
    note(&replica->change, "waits for the joint configuration to end");
    return STAGE_WAITING;
}

/* The change was accepted as if its new node at @place held data. */
static bool
objects_to_witness(struct replica *replica, uint32_t place, char out_why[512])
{
    const struct member_change *change = &replica->change;
    const struct guard_target target = target_of(change);
    struct fence_guard *guard = replica->fence.guard;
    uint8_t roles[REPLICA_NODES_MAX];
    memcpy(roles, change->target_roles, sizeof roles);
    roles[place] = RAFT_WITNESS;
    return guard_objects_to_witness(replica, &target, change->target.peers[place].node, out_why) ||
           (guard && guard->objects(guard, &change->target, roles, out_why));
}

/* Adds the target's new nodes to the configuration, with one entry for each. */
static int
add_learners(struct replica *replica)
{
    struct member_change *change = &replica->change;
    for (uint32_t i = 0; i < change->target.count; i++) {
        const struct replica_peer *peer = roster_at(&change->target, i);
        if (members_find(replica, peer->node) >= 0)
            continue;
        uint64_t candidate = find_candidate(replica, i);
        if (!candidate) {
            note(change,
                 "waits for node %u to be started, with node %u in its --peers, and to ask to be "
                 "admitted",
                 peer->node, replica->host->options.node);
            return STAGE_WAITING;
        }
        struct roster roster = *members_roster(replica);
        if (!roster_put(&roster, peer)) {
            note(change, "there would be more than %d nodes", REPLICA_NODES_MAX);
            return -SKEIN_EINVALID;
        }
        struct raft_change add = {RAFT_CHANGE_ADD_LEARNER, candidate};
        if (witness_is(candidate) && change->target_roles[i] != RAFT_VOTER && !peer->to_promote) {
            note(change, "node %u is a witness, which cannot be a learner", peer->node);
            return -SKEIN_EINVALID;
        }
        char why[512];
        if (witness_is(candidate) && !change->force && objects_to_witness(replica, i, why)) {
            note(change, "%.255s", why);
            return -SKEIN_EREFUSED;
        }
        if (witness_is(candidate)) {
            add.type = RAFT_CHANGE_ADD_WITNESS;
            change->target_roles[i] = RAFT_VOTER;
        }
        note(change, "adds node %u as a %s", peer->node,
             witness_is(candidate) ? "witness" : "learner");
        return propose(replica, &add, 1, &roster);
    }
    return STAGE_COMPLETE;
}

/* A learner catches up in rounds, each to the leader's last index at the round's start. It is ready
 * once a round takes less than an election timeout (Ongaro's thesis, section 4.2.1). */
bool
members_is_caught_up(struct replica *replica, uint32_t place, const struct raft_peer_status *peer,
                     uint64_t last_index)
{
    struct member_change *change = &replica->change;
    uint64_t timeout_ns = replica->host->options.election_ticks * replica->host->options.tick_ns;
    uint64_t now_ns = skein_now_ns();
    bool is_in_round = peer->match < change->round_index[place];
    bool is_long = now_ns - change->round_begun_ns[place] > timeout_ns;
    /* A learner that only keeps up with new writes is no progress. A change that waits for anything
     * else could otherwise neither time out nor be replaced while clients write. */
    if (peer->match > change->matched[place]) {
        if (is_long && change->matched[place] < change->round_index[place])
            change->moved_ns = now_ns;
        change->matched[place] = peer->match;
    }
    if (change->round_index[place] && !is_in_round && !is_long)
        return true;
    if (!is_in_round) {
        change->round_index[place] = last_index;
        change->round_begun_ns[place] = now_ns;
    }
    return peer->match >= last_index;
}

/* Complete when every learner that is to become a voter has caught up. */
static int
wait_for_learners(struct replica *replica)
{
    struct member_change *change = &replica->change;
    struct raft_status status;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < change->target.count; i++) {
        uint32_t node = roster_at(&change->target, i)->node;
        int at = members_find(replica, node);
        if (change->target_roles[i] != RAFT_VOTER || at < 0 ||
            replica->config.roles[at] != RAFT_LEARNER)
            continue;
        for (uint32_t p = 0; p < status.peer_count; p++) {
            const struct raft_peer_status *peer = peer_at(&status, p);
            if (peer->id != replica->config.ids[at] ||
                members_is_caught_up(replica, i, peer, status.last_index))
                continue;
            note(change, "node %u is catching up: %" PRIu64 " of %" PRIu64 " entries", node,
                 peer->match, status.last_index);
            return STAGE_WAITING;
        }
    }
    return STAGE_COMPLETE;
}

/* Lists the removals and role changes that remain once every new node is a member. */
static uint32_t
list_changes(const struct replica *replica, struct raft_change *out_changes)
{
    const struct member_change *change = &replica->change;
    uint32_t count = 0;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        const struct replica_peer *wanted = roster_find(&change->target, replica_raft_node(id));
        if (!wanted) {
            out_changes[count++] = (struct raft_change){RAFT_CHANGE_REMOVE, id};
            continue;
        }
        uint8_t role = change->target_roles[wanted - change->target.peers];
        if (role != (replica->config.roles[i] & ~RAFT_WITNESS))
            out_changes[count++] = (struct raft_change){
                role == RAFT_VOTER ? RAFT_CHANGE_ADD_VOTER : RAFT_CHANGE_ADD_LEARNER, id};
    }
    return count;
}

/* The most up-to-date voter that stays and answers, or RAFT_NONE. A voter that is being probed or
 * sent a snapshot is skipped, because writes would pause until it caught up. @out_waits tells
 * whether there was such a voter. */
static uint64_t
find_successor(struct replica *replica, bool *out_waits)
{
    const struct member_change *change = &replica->change;
    struct raft_status status;
    uint64_t successor = RAFT_NONE, successor_match = 0;
    *out_waits = false;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < status.peer_count; i++) {
        const struct raft_peer_status *peer = peer_at(&status, i);
        uint32_t node = replica_raft_node(peer->id);
        const struct replica_peer *wanted = roster_find(&change->target, node);
        if (!wanted || change->target_roles[wanted - change->target.peers] != RAFT_VOTER ||
            peer->id == replica->host->raft_id || !members_answers(replica, node) ||
            !raft_config_is(&replica->config, peer->id, RAFT_VOTER) || witness_is(peer->id))
            continue;
        if (peer->state != RAFT_REPLICATE)
            *out_waits = true;
        else if (successor == RAFT_NONE || peer->match > successor_match) {
            successor = peer->id;
            successor_match = peer->match;
        }
    }
    return successor;
}

/* If @changes remove or demote this leader, transfers leadership first, which is faster than an
 * election. **Returns** true if the entry must not be proposed now. */
static bool
hands_over(struct replica *replica, const struct raft_change *changes, uint32_t count)
{
    struct member_change *change = &replica->change;
    bool goes = false, waits;
    for (uint32_t i = 0; i < count; i++) {
        if (changes[i].type == RAFT_CHANGE_UPDATE)
            continue;
        skein_assert(raft_config_find(&replica->config, changes[i].node) >= 0);
        goes |= changes[i].node == replica->host->raft_id;
    }
    if (!goes)
        return false;
    uint64_t successor = find_successor(replica, &waits);
    if (successor == RAFT_NONE) {
        note(change, "waits for a voter that is up to date and can lead");
        return waits;
    }
    if (raft_transfer(replica->raft, successor) < 0)
        return false;
    replica_signal(replica);
    sometimes("members.leader_hands_over");
    note(change, "leadership is handed over to node %u; send the change to that node",
         replica_raft_node(successor));
    end(replica, -SKEIN_ENOTLEADER);
    return true;
}

void
replica_ask_before_removal(struct replica *replica, bool (*may_remove)(void *arg, uint32_t node),
                           void *arg)
{
    replica->host->may_remove = may_remove;
    replica->host->removal_arg = arg;
}

/* Whether a node that @changes remove is still draining its clients. All of them are asked. */
static bool
waits_for_drain(struct replica *replica, const struct raft_change *changes, uint32_t count)
{
    const struct host *host = replica->host;
    bool waits = false;
    for (uint32_t i = 0; host->may_remove && !replica->change.force && i < count; i++) {
        uint32_t node = replica_raft_node(changes[i].node);
        if (changes[i].type != RAFT_CHANGE_REMOVE || node == host->options.node ||
            !members_answers(replica, node) || host->may_remove(host->removal_arg, node))
            continue;
        note(&replica->change, "waits for node %u to drain its clients", node);
        waits = true;
    }
    return waits;
}

/* Proposes all remaining changes in one entry, which is joint if several voters change. The first
 * of several Raft groups needs two entries: it demotes departing voters before it removes them. */
static int
change_voters(struct replica *replica, uint64_t now_ns)
{
    struct member_change *change = &replica->change;
    struct raft_change changes[RAFT_MEMBERS_MAX];
    struct roster roster = change->target;
    uint32_t count = list_changes(replica, changes), behind = 0;
    /* The other Raft groups must record the roster in their own logs, even if it equals the list in
     * the options. */
    const struct roster *present = replica->group ? &replica->roster : members_roster(replica);
    if (replica->group == 0 && replica->host->group_count > 1)
        behind = members_take_stage(replica, changes, &count, &roster, now_ns);
    if (behind) {
        sometimes("members.waits_for_other_group");
        change->waits_for_groups = true;
        note(change, "waits for group %u to have the members that the first group has", behind);
        return STAGE_WAITING;
    }
    if (count == 0 && roster_equal(present, &change->target)) {
        /* An entry that is still in flight will make the members differ again. */
        if (replica->applied_index < change->proposed_index) {
            note(change, "waits for the change that it has replaced");
            return STAGE_WAITING;
        }
        note(change, "the membership is as requested");
        return STAGE_COMPLETE;
    }
    if (count == 0) /* only an address or a key changes */
        changes[count++] = (struct raft_change){RAFT_CHANGE_UPDATE, replica->host->raft_id};
    /* Ask the guard again, because partitions may have moved since the change began. */
    struct fence_guard *guard = change->force ? NULL : replica->fence.guard;
    char why[512];
    if (guard && guard->objects(guard, &change->target, change->target_roles, why)) {
        note(change, "%.255s", why);
        sometimes("members.guard_objects_late");
        return -SKEIN_EREFUSED;
    }
    if (hands_over(replica, changes, count) || waits_for_drain(replica, changes, count))
        return STAGE_WAITING;
    note(change, "changes %u of the members", count);
    return propose(replica, changes, count, &roster);
}

/* Partitions accept a rotated key only once it is recorded, so that cannot wait for the end of a
 * change, which may take minutes. The target follows, or it would put the old key back. */
static int
record_rotations(struct replica *replica)
{
    struct member_change *change = &replica->change;
    struct host *host = replica->host;
    if (replica->group != 0 || host->options.is_partition || !host->keys->own ||
        change->status.state != REPLICA_CHANGE_RUNNING || raft_config_joint(&replica->config))
        return STAGE_WAITING;
    const struct roster *listed = members_roster(replica);
    struct roster roster = *listed;
    if (!keys_rotate(host, &roster) || roster_equal(&roster, &change->target))
        return STAGE_WAITING;
    for (uint32_t i = 0; i < change->target.count; i++) {
        struct replica_peer *wanted = roster_at(&change->target, i);
        const struct replica_peer *old = roster_find(listed, wanted->node);
        if (old && skein_public_key_equal(&old->key, &wanted->key))
            wanted->key = roster_find(&roster, wanted->node)->key;
    }
    const struct raft_change update = {RAFT_CHANGE_UPDATE, host->raft_id};
    return propose(replica, &update, 1, &roster);
}

static int
step(struct replica *replica, uint64_t now_ns)
{
    struct member_change *change = &replica->change;
    change->waits_for_groups = false;
    if (!replica_is_leader(replica)) {
        sometimes("members.leader_lost_during_change");
        note(change, "leadership was lost: send the change to the next leader");
        return -SKEIN_ENOTLEADER;
    }
    change->term = raft_term(replica->raft);
    int rc = leave_joint(replica);
    if (rc == STAGE_COMPLETE)
        rc = add_learners(replica);
    if (rc == STAGE_COMPLETE)
        rc = wait_for_learners(replica);
    if (rc == STAGE_COMPLETE)
        rc = change_voters(replica, now_ns);
    return rc == STAGE_WAITING ? record_rotations(replica) : rc;
}

/* Whether a member that lags is getting its data: it is loading, a snapshot is on its way, or the
 * checkpoint for that snapshot advances. A transfer that stalls ends by itself. */
static bool
is_copying(struct replica *replica)
{
    struct raft_status status;
    uint64_t count = progress_count(replica_progress(replica),
                                    PROGRESS_OF(PROGRESS_CHECKPOINT) | PROGRESS_OF(PROGRESS_SEND));
    bool has_advanced = count != replica->change.progress_count;
    replica->change.progress_count = count;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < status.peer_count; i++) {
        const struct raft_peer_status *peer = peer_at(&status, i);
        uint32_t node = replica_raft_node(peer->id);
        if (replica_peer_loading(replica, node, NULL) ||
            (has_advanced && peer->state != RAFT_REPLICATE && members_answers(replica, node)))
            return true;
    }
    return replica->host->sends.active > 0;
}

/* Gives the learner at @place in the roster its promised vote, if it has caught up. It takes one
 * entry and no change of members, which would wait for all the other nodes to return. */
static void
promote_returned(struct replica *replica, uint32_t place)
{
    struct roster roster = replica->roster;
    struct replica_peer *listed = roster_at(&roster, place);
    int at = members_find(replica, listed->node);
    if (at < 0 || replica->config.roles[at] != RAFT_LEARNER || !replica_is_leader(replica) ||
        raft_config_joint(&replica->config) || !members_answers(replica, listed->node))
        return;
    struct raft_status status;
    raft_status(replica->raft, &status);
    const struct raft_peer_status *peer = raft_status_peer(&status, replica->config.ids[at]);
    if (!peer || peer->state != RAFT_REPLICATE ||
        !members_is_caught_up(replica, place, peer, status.last_index))
        return;
    struct wire_writer out = {0};
    listed->to_promote = false;
    roster_encode(&out, &roster);
    struct raft_conf_change conf = {.v1 = true,
                                    .changes = {{RAFT_CHANGE_ADD_VOTER, peer->id}},
                                    .change_count = 1,
                                    .context = bytes_borrow(out.data, out.count)};
    uint64_t index, term;
    int rc = raft_propose_config(replica->raft, &conf, &index, &term);
    wire_writer_deinit(&out);
    if (rc < 0) /* the next tick tries again */
        return;
    replica_log(replica, OBS_INFO, "promoting a node that has caught up", "of=%u", listed->node);
    replica_signal(replica);
}

void
members_turn(struct replica *replica, uint64_t now_ns)
{
    struct member_change *change = &replica->change;
    if (change->status.state != REPLICA_CHANGE_RUNNING) {
        /* keys.c promotes the nodes that have a ticket. */
        for (uint32_t i = 0; i < replica->roster.count && !replica->host->options.is_partition; i++)
            if (replica->roster.peers[i].to_promote && !replica->roster.peers[i].ticket)
                promote_returned(replica, i);
        return;
    }
    int rc = step(replica, now_ns);
    if (is_copying(replica))
        change->sent_ns = now_ns;
    uint64_t since_ns = change->sent_ns > change->moved_ns ? change->sent_ns : change->moved_ns;
    bool is_overdue =
        now_ns > since_ns + PROGRESS_PATIENCE_NS ||
        (now_ns > since_ns + PROGRESS_PATIENCE_NS / 60 && buggify("members.short_patience"));
    if (rc == STAGE_WAITING && change->status.state == REPLICA_CHANGE_RUNNING &&
        !change->waits_for_groups && is_overdue) {
        sometimes("members.change_timed_out");
        rc = -SKEIN_ETIMEDOUT;
    }
    if (rc == STAGE_COMPLETE)
        end(replica, 0);
    else if (rc < 0)
        end(replica, rc);
}

uint64_t
members_stalled_ns(const struct replica *replica)
{
    const struct member_change *change = &replica->change;
    skein_assert(change->status.state == REPLICA_CHANGE_RUNNING);
    /* A successor takes its target from the applied members, and so would undo an entry in flight.
     * The progress of the other Raft groups cannot be seen from here. */
    if (replica->applied_index < change->proposed_index ||
        (change->waits_for_groups && !change->is_automatic))
        return 0;
    /* An automatic change waits for no copy of the state, so a copy is no progress of its own. */
    if (!change->is_automatic && change->sent_ns > change->moved_ns)
        return skein_now_ns() - change->sent_ns;
    return skein_now_ns() - change->moved_ns;
}

void
members_hasten(struct replica *replica)
{
    if (replica->change.status.state == REPLICA_CHANGE_RUNNING &&
        replica->host->options.is_partition &&
        replica->applied_index >= replica->change.awaited_index)
        members_turn(replica, skein_now_ns());
}

bool
members_on_applicant(struct replica *replica, uint64_t applicant)
{
    struct member_change *change = &replica->change;
    uint32_t node = replica_raft_node(applicant);
    if (change->status.state == REPLICA_CHANGE_RUNNING && members_find(replica, node) < 0)
        for (uint32_t i = 0; i < change->target.count; i++)
            if (roster_at(&change->target, i)->node == node &&
                !roster_find(members_roster(replica), node)) {
                change->candidates[i] = applicant;
                replica_signal(replica);
                return true;
            }
    return !roster_find(members_roster(replica), node);
}
