/* SPDX-License-Identifier: Apache-2.0 */
/* The operations on members and leaders. Any node accepts them, and passes them to the leader. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/relays.h"
#include "cluster/partition/operator.h"
#include "cluster/partition/timeouts.h"
#include "net/addr.h"
#include "replica/reconfig/invite.h"
#include "replica/reconfig/roles.h"
#include "replica/membership/member_change.h"

#define POLL_NS (25 * MS_NS)

static json_t *
describe_change(const struct replica *replica)
{
    struct replica_change_status change;
    replica_change_status(replica, &change);
    return json_pack("{s:o,s:s,s:s,s:o}", "id", admin_json_format("%016" PRIx64, change.id),
                     "state", replica_change_state_name(change.state), "failure",
                     change.failure ? skein_error_name(change.failure) : "", "note",
                     admin_json_format("%s", change.note));
}

void
admin_list_members(struct admin_call *call)
{
    static const char *const progress_names[] = {
        [RAFT_PROBE] = "probe", [RAFT_REPLICATE] = "replicate", [RAFT_SNAPSHOTTING] = "snapshot"};
    const struct admin_subject *subject = &call->subject;
    uint32_t leader = control_figures(subject->replica).leader;
    if (!call->is_forwarded && leader) {
        admin_ask(call, leader, "list-members", call->args,
                  timeouts_deadline(node_timeouts(call->subject.replica, call->subject.partitions),
                                    TIMEOUT_BARRIER));
        if (call->status < 400)
            return;
    }
    struct control_figures figures = control_figures(subject->replica);
    struct replica_member members[RAFT_MEMBERS_MAX];
    uint32_t count = replica_members(subject->replica, members);
    json_t *list = json_array();
    for (uint32_t i = 0; i < count; i++) {
        json_t *member = admin_describe_member(subject, &members[i]);
        json_object_update_new(
            member, json_pack("{s:o,s:b,s:I,s:s}", "raft_id",
                              admin_json_format("%016" PRIx64, members[i].raft_id), "answers",
                              members[i].answers, "match_index", (json_int_t)members[i].match,
                              "progress", progress_names[members[i].state]));
        json_array_append_new(list, member);
    }
    admin_reply(call, json_pack("{s:i,s:o,s:i,s:I,s:o,s:o}", "node", (int)subject->node, "leader",
                                admin_json_count(figures.leader ? (int64_t)figures.leader : -1),
                                "groups", (int)subject->group_count, "commit_index",
                                (json_int_t)figures.commit_index, "change",
                                describe_change(subject->replica), "members", list));
}

/* ---- changes ---- */

bool
admin_may_connect(struct admin_call *call, const struct replica_peer *peer)
{
    char place[REPLICA_PLACE_BYTES];
    if (replica_peer_needs_relay(peer))
        return admin_may_omit_address(call);
    /* For a SKEIN command, a host name is not checked here. The link checks the address whenever it
     * resolves the name. */
    bool is_local = net_addr_is_loopback(&peer->addr);
    if (peer->host[0])
        is_local = call->is_command || strcmp(peer->host, "localhost") == 0;
    if (!call->subject.loopback_peers_only || replica_has_key(call->subject.replica) ||
        peer->addr.port == 0 || is_local)
        return true;
    admin_fail(
        call, 409, "refused",
        "%s is not loopback, and nothing is encrypted or authenticated; on a network that you "
        "trust start the nodes with --allow-plaintext",
        replica_place_format(peer, place));
    return false;
}

static void
begin_change(struct admin_call *call)
{
    static const char *const actions[] = {
        [REPLICA_ADD] = "add",       [REPLICA_ADD_LEARNER] = "learner",
        [REPLICA_REMOVE] = "remove", [REPLICA_PROMOTE] = "promote",
        [REPLICA_DEMOTE] = "demote", [REPLICA_REPLACE] = "replace",
        [REPLICA_SET] = "set"};
    struct replica_change change = {.force = admin_is_true(call->args, "force")};
    struct replica_peers peers = {.count = 0};
    char why[512];
    uint64_t id;
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++)
        if (strcmp(actions[i], admin_text(call->args, "action")) == 0)
            change.kind = (enum replica_change_kind)i;
    if (replica_peers_parse_some(admin_text(call->args, "nodes"), &peers, why) < 0) {
        admin_fail(call, 409, "refused", "the nodes are not %s", why);
        return;
    }
    for (; change.peer_count < peers.count; change.peer_count++) {
        change.peers[change.peer_count] = peers.list[change.peer_count];
        if (!admin_may_connect(call, &peers.list[change.peer_count]))
            return;
    }
    int rc = partition_check_members(call->subject.partitions, &change, why);
    if (rc == 0)
        rc = replica_change_begin(call->subject.replica, &change, &id, why);
    if (rc == 0) {
        admin_reply(call, describe_change(call->subject.replica));
        /* Record the members' roles now, because a backup may follow at once. If this fails, the
         * fiber in watch.c tries again. */
        (void)roles_keep(
            call->subject.replica, true,
            timeouts_deadline(node_timeouts(call->subject.replica, call->subject.partitions),
                              TIMEOUT_BARRIER));
    } else if (rc == -SKEIN_EBUSY || rc == -SKEIN_EREFUSED)
        admin_fail(call, 409, rc == -SKEIN_EBUSY ? "change_running" : "needs_force", "%s", why);
    else
        admin_fail_with(call, rc, why);
}

/*
 * Polls the membership change that @leader has begun, which the result of @call describes. Returns
 * whether the change was lost because that node stopped leading, as happens whenever the leader
 * itself has to leave.
 */
static bool
was_lost(struct admin_call *call, uint32_t leader, uint64_t until_ns)
{
    json_t *change = json_incref(call->json), *none = json_object();
    bool deposed = false;
    while (strcmp(admin_text(change, "state"), "running") == 0 && !deposed &&
           skein_now_ns() < until_ns && skein_sleep(skein_deadline_in(POLL_NS)) == 0) {
        deposed = control_figures(call->admin->replica).leader != leader;
        admin_ask(call, leader, "list-members", none,
                  timeouts_deadline(node_timeouts(call->subject.replica, call->subject.partitions),
                                    TIMEOUT_BARRIER));
        json_t *now = json_object_get(call->json, "change");
        if (strcmp(admin_text(now, "id"), admin_text(change, "id")) != 0)
            continue;
        json_decref(change);
        change = json_incref(now);
    }
    json_decref(none);
    admin_reply(call, change);
    return strcmp(admin_text(change, "failure"), "ENOTLEADER") == 0 ||
           (deposed && strcmp(admin_text(change, "state"), "running") == 0);
}

/* **Ownership**: takes @nodes. */
static void
change_members(struct admin_call *call, const char *action, json_t *nodes)
{
    json_t *args = json_pack("{s:s,s:o,s:b}", "action", action, "nodes", nodes, "force",
                             admin_is_true(call->args, "force"));
    bool removes = strcmp(action, "remove") == 0;
    /* Wait until the call's deadline only for a removal or a demotion. Other actions are watched
     * only briefly, because they may need a node to start and to catch up. */
    bool is_quick = removes || strcmp(action, "demote") == 0;
    for (bool again = false;; again = true) {
        uint32_t leader = admin_ask_leader(call, "change-members", args);
        /* The previous attempt has already removed the node. */
        if (again && removes && admin_failed_as(call, "not_found"))
            admin_reply(call, json_pack("{s:s,s:s,s:s,s:s}", "id", "", "state", "done", "failure",
                                        "", "note", "the membership is as requested"));
        else if (again && call->status == 503)
            admin_fail_with(call, -SKEIN_EUNKNOWN, "");
        uint64_t until_ns =
            is_quick
                ? call->deadline_ns
                : timeouts_deadline(node_timeouts(call->subject.replica, call->subject.partitions),
                                    TIMEOUT_ANSWER);
        if (call->status >= 400 || !was_lost(call, leader, until_ns) ||
            skein_now_ns() >= call->deadline_ns)
            break;
    }
    json_decref(args);
    if (strcmp(admin_text(call->json, "state"), "failed") == 0)
        admin_fail(call, 409, "change_failed", "%s", admin_text(call->json, "note"));
}

void
admin_change_members(struct admin_call *call)
{
    if (call->is_forwarded)
        begin_change(call);
    else
        change_members(call, admin_text(call->args, "action"),
                       json_string(admin_text(call->args, "nodes")));
}

void
admin_add_member(struct admin_call *call)
{
    const char *key = admin_text(call->args, "key"), *address = admin_text(call->args, "address");
    if (strpbrk(address, ",@="))
        admin_fail(call, 409, "refused", "\"address\" is one address, such as db-4:7101");
    else
        change_members(call, admin_is_true(call->args, "learner") ? "learner" : "add",
                       admin_json_format("%" PRId64 "=%s%s%s", admin_integer(call->args, "node"),
                                         key, key[0] ? "@" : "", address));
}

void
admin_update_member(struct admin_call *call)
{
    change_members(call,
                   strcmp(admin_text(call->args, "role"), "voter") == 0 ? "promote" : "demote",
                   admin_json_format("%" PRId64, admin_integer(call->args, "node")));
}

void
admin_remove_member(struct admin_call *call)
{
    change_members(call, "remove",
                   admin_json_format("%" PRId64, admin_integer(call->args, "node")));
}

void
admin_invite(struct admin_call *call)
{
    struct replica_invitation invitation = {
        .learner = admin_is_true(call->args, "learner"),
        .valid_s = (uint64_t)admin_integer_or(call->args, "valid_seconds", 3600)};
    const char *node = admin_text(call->args, "node");
    struct wire_writer ticket = {0};
    char why[512], text[TICKET_TEXT_BYTES];
    if (!call->is_forwarded) {
        admin_ask_leader(call, "invite", call->args);
        return;
    }
    if (node[0] && replica_peer_parse(node, strlen(node), true, &invitation.invited, why) < 0) {
        admin_fail(call, 409, "refused", "\"node\" is not %s", why);
        return;
    }
    if (invitation.invited.addr.port == 0 && admin_has_relays(call) &&
        !admin_may_omit_address(call))
        return;
    int rc =
        replica_invite_durably(call->subject.replica, &invitation, &ticket, why, call->deadline_ns);
    if (rc == 0) {
        ticket_format(bytes_borrow(ticket.data, ticket.count), text);
        admin_reply(call, json_pack("{s:s}", "ticket", text));
    } else {
        admin_fail_with(call, rc, why);
    }
    wire_writer_deinit(&ticket);
}

/* ---- leadership ---- */

/*
 * Transfers the leadership of every Raft group that this node leads to @heir, or to the best voter
 * if @heir is 0.
 */
static void
hand_over(struct admin_call *call, uint32_t heir, int partition_count)
{
    char why[512] = "";
    int begun = 0;
    bool is_heir = partition_count > 0 && heir == call->subject.node;
    for (uint32_t i = 0; i < call->subject.group_count && !is_heir; i++) {
        int rc = replica_transfer(admin_subject_group(&call->subject, i), heir, why);
        if (rc < 0 && rc != -SKEIN_ENOTLEADER) {
            admin_fail_with(call, rc, why);
            return;
        }
        begun += rc == 0;
    }
    /* If this node leads nothing, fail a SKEIN command with "not leader", because its client then
     * looks for the leader itself. */
    if (begun + partition_count == 0 && call->is_command)
        admin_fail_with(call, -SKEIN_ENOTLEADER, why);
    else
        admin_reply(call, json_pack("{s:i,s:i}", "groups", begun, "partitions", partition_count));
}

/* Passes the call to members that lead a Raft group: only to @node if @only_node is set, and
 * otherwise to all but @node. */
static void
ask_leaders(struct admin_call *call, uint32_t node, bool only_node, int partition_count)
{
    struct member_list members;
    struct node_list leaders = {0};
    json_int_t begun = 0;
    member_list_read(call->admin->replica, &members);
    if (!member_list_find(&members, node)) {
        admin_fail(call, 404, "not_found", "node %u is not a member", node);
        return;
    }
    for (uint32_t i = 0; i < members.count; i++) {
        const uint32_t other = member_list_at(&members, i)->node;
        if ((other == node) == only_node && admin_leads_any(&call->subject, other))
            node_list_add(&leaders, other);
    }
    json_t *answers =
        admin_ask_all(call, &leaders, call->operation->name, call->args, call->deadline_ns);
    bool has_failed = false;
    for (size_t i = 0; i < json_array_size(answers) && !has_failed; i++) {
        admin_take_answer(call, json_array_get(answers, i));
        has_failed = call->status >= 400;
        begun += admin_integer(call->json, "groups");
    }
    json_decref(answers);
    if (!has_failed)
        admin_reply(call, json_pack("{s:I,s:i}", "groups", begun, "partitions", partition_count));
}

static bool
is_data_node(const struct admin_subject *subject, uint32_t number)
{
    const struct partition_map *map = partition_shard_map(subject->partitions);
    const struct partition_node *node = map ? partition_map_node(map, number) : NULL;
    return node && !(node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_GONE));
}

/*
 * Moves all possible leaderships to @node if @leads is set, and otherwise moves them all away from
 * @node. The partition map is changed first, while the root still has a leader.
 */
static void
move_leadership(struct admin_call *call, uint32_t node, bool leads)
{
    const struct admin_subject *subject = &call->subject;
    /* Decide whether this node changes the leaders in the partition map. It does not if another
     * member has forwarded the call, because that member has already done so. Nor does it for SKEIN
     * TRANSFER NODE if it leads nothing, because the client then tries a leader. */
    bool steers = !call->is_forwarded ||
                  (call->is_command && (!leads || admin_leads_any(subject, subject->node)));
    int count =
        steers ? partition_steer_leaders(subject->partitions, node, leads, call->deadline_ns) : 0;
    /* Ignore the map's refusal if @node is a member. The root's leader decides instead, because it
     * knows better which members are down. */
    if (count == -SKEIN_EREFUSED && !is_data_node(subject, node))
        count = 0;
    if (count == -SKEIN_EREFUSED)
        admin_fail(call, 409, "refused", "node %u does not answer", node);
    else if (count < 0)
        admin_fail_with(call, count, "");
    else if (steers && is_data_node(subject, node))
        admin_reply(call, json_pack("{s:i,s:i}", "groups", 0, "partitions", count));
    else if (call->is_forwarded)
        hand_over(call, leads ? node : 0, count);
    else
        ask_leaders(call, node, !leads, count);
}

void
admin_transfer_leader(struct admin_call *call)
{
    move_leadership(call, (uint32_t)admin_integer(call->args, "node"), true);
}

void
admin_step_down(struct admin_call *call)
{
    uint32_t leader = control_figures(call->subject.replica).leader;
    uint32_t node = call->is_forwarded ? call->subject.node
                                       : (uint32_t)admin_integer_or(call->args, "node", leader);
    if (node)
        move_leadership(call, node, false);
    else
        admin_fail_with(call, -SKEIN_ENOLEADER, "");
}
