/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeping a node's rules of access as new as the data that it serves (docs/design/store.md).
 *
 * 1. A node gets data through other nodes even if its own log stands still. So whenever it cannot
 *    confirm its records with the leader, it asks all nodes for theirs, and takes the newest.
 * 2. The records are ROOT_FRESH for TIMEOUT_OPERATION after some node confirmed them with the
 *    leader. A partition can commit without the root, but its nodes cannot tell whether the root is
 *    down or is removing rights out of their reach. So that makes the records fresh only if they
 *    protect nothing.
 * 3. A node that has started trusts nothing until its records are confirmed, or until it has
 *    replayed its log, has asked the others, and still knows no leader. An empty disk is no
 *    evidence that the cluster is open.
 * 4. The leader makes the cluster require logins once every voter's flags do.
 *
 * The request of PEER_RULES:  u8 ROOT_RULES | u64 the asking node's version
 * The reply:  u8 enum root_guard | u8 has records | u64 ns since they were confirmed, or NEVER |
 *             u64 their version | the records, if that version is higher
 */
#include "base/amount.h"
#include "base/units.h"
#include "cluster/admin/root.h"
#include "cluster/member_list.h"
#include "cluster/partition/node.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "core/housekeeping.h"
#include "obs/log.h"
#include "replica/inspect.h"
#include "replica/lag.h"
#include "replica/replica.h"
#include "skein/shard.h"

/* The voters' flags change only when they restart, so the leader soon asks for them rarely. */
#define POLL_NS_MAX (4 * SECOND_NS)

struct follower {
    struct root_access *root;
    uint64_t started_ns;
    struct control_figures seen; /* at the previous look */
    bool is_behind;              /* the last attempt to catch up has failed */
    uint64_t next_poll_ns, poll_gap_ns;
};

static uint64_t
wait_ns(const struct root_access *root, enum timeout kind)
{
    return timeouts_ns(node_timeouts(root->replica, root->partitions), kind);
}

/* ---- trust ---- */

enum root_trust
root_access_trust(const struct root_access *root)
{
    if (!root->is_known)
        return ROOT_UNKNOWN;
    return skein_now_ns() < root->fresh_until_ns ? ROOT_FRESH : ROOT_KNOWN;
}

bool
root_access_is_outrun(const struct root_access *root)
{
    return root_access_trust(root) == ROOT_KNOWN && skein_now_ns() < root->outrun_until_ns;
}

static void
trust_since(struct root_access *root, uint64_t at_ns)
{
    bool was_fresh = root_access_trust(root) == ROOT_FRESH;
    root->is_known = true;
    root->fresh_until_ns =
        amount_max(root->fresh_until_ns, at_ns + wait_ns(root, TIMEOUT_OPERATION));
    if (!was_fresh)
        skein_wake_all(&root->changed);
}

void
root_confirm(struct root_access *root, uint64_t at_ns)
{
    root->confirmed_ns = amount_max(root->confirmed_ns, at_ns);
    trust_since(root, at_ns);
}

int
root_access_await(struct root_access *root, enum root_trust trust, uint64_t deadline_ns)
{
    while (root_access_trust(root) < trust) {
        if (skein_now_ns() >= deadline_ns)
            return -SKEIN_ENOLEADER;
        /* A member's wait for its log is short, because another node may bring the records first.
         */
        uint64_t until_ns =
            amount_min(deadline_ns, skein_deadline_in(wait_ns(root, TIMEOUT_BARRIER)));
        int rc =
            root->replica ? root_catch_up(root, until_ns) : skein_wait(&root->changed, until_ns);
        if (rc < 0 && skein_now_ns() < until_ns)
            return rc;
    }
    return 0;
}

/* ---- asking the other nodes ---- */

static int
serve_rules(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct root_access *root = arg;
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    uint8_t tag = wire_get_u8(&in);
    uint64_t known = wire_get_u64(&in), version = root_registry_version(root);
    struct table *registry = root_access_view(root).registry;
    if (!wire_done(&in) || tag != ROOT_RULES)
        return -SKEIN_EPROTO;
    if (!root->is_known && registry != root->copy) /* it may be half replayed */
        registry = NULL;
    wire_put_u8(reply, (uint8_t)root->guard);
    wire_put_u8(reply, registry != NULL);
    wire_put_u64(reply, root->confirmed_ns ? skein_now_ns() - root->confirmed_ns : SKEIN_NEVER);
    wire_put_u64(reply, version);
    if (registry && version > known)
        registry_export(registry, reply);
    return 0;
}

static struct peer_replies
ask_for_rules(struct root_access *root, const struct node_list *nodes, uint64_t known)
{
    uint8_t request[1 + sizeof known] = {ROOT_RULES};
    wire_store(request + 1, known, sizeof known);
    const struct peer_call call = {PEER_RULES, bytes_borrow(request, sizeof request),
                                   skein_deadline_in(wait_ns(root, TIMEOUT_BARRIER))};
    return peer_call_all(partition_peer_node(root->partitions), nodes->numbers, nodes->count,
                         &call);
}

/* Takes another node's records if they are newer. Returns when that node confirmed its records, or
 * 0 if it has not. */
static uint64_t
take_rules(struct root_access *root, struct bytes reply, uint64_t known, uint64_t sent_ns)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    (void)wire_get_u8(&in);
    bool has_records = wire_get_u8(&in);
    uint64_t age_ns = wire_get_u64(&in), version = wire_get_u64(&in);
    if (in.failed || !has_records)
        return 0;
    bool is_newer = version > known && version > root_registry_version(root);
    /* A registry that has never changed is empty, which a node without records must learn too. */
    bool is_first = version == 0 && !root_access_view(root).registry;
    if ((is_newer || is_first) &&
        !root_set_copy(root, bytes_borrow(in.at, wire_left(&in)), version))
        return 0;
    return age_ns < sent_ns ? sent_ns - age_ns : 0;
}

/* Whether the nodes that have answered, which include this node, could commit in any partition. */
static bool
could_serve(const struct partition_map *map, const struct peer_replies *replies)
{
    for (uint32_t i = 0; map && i < map->count; i++) {
        const struct partition *partition = partition_at(map, i);
        uint32_t voter_count = 0, answer_count = 0;
        for (uint32_t k = 0; k < partition->holder_count; k++) {
            const struct peer_reply *reply = peer_replies_find(replies, partition->holders[k].node);
            bool has_answered = reply && reply->status == 0;
            voter_count += partition->holders[k].role == PARTITION_VOTER;
            answer_count += has_answered;
        }
        if (answer_count > voter_count / 2)
            return true;
    }
    return false;
}

static void
serve_without_root(struct root_access *root, const struct peer_replies *replies, uint64_t sent_ns)
{
    if (root->serves_anybody || !access_has_rules(root_access_view(root))) {
        if (root->is_known)
            trust_since(root, sent_ns);
        return;
    }
    root->serving_until_ns = sent_ns + wait_ns(root, TIMEOUT_OPERATION);
    for (uint32_t i = 0; i < replies->count; i++) {
        const struct peer_reply *reply = &replies->list[i];
        bool has_own_users =
            reply->status == 0 && reply->body.count > 0 && reply->body.data[0] != ROOT_UNGUARDED;
        if (has_own_users)
            root->outrun_until_ns = root->serving_until_ns;
    }
}

static void
ask_others(struct root_access *root)
{
    struct node_list nodes = {0};
    uint64_t sent_ns = skein_now_ns(), known = root_registry_version(root), confirmed_ns = 0;
    node_list_add_cluster(&nodes, root->replica, partition_shard_map(root->partitions), 0);
    struct peer_replies replies = ask_for_rules(root, &nodes, known);
    for (uint32_t i = 0; i < replies.count; i++) {
        if (replies.list[i].status == 0)
            confirmed_ns =
                amount_max(confirmed_ns, take_rules(root, replies.list[i].body, known, sent_ns));
    }
    if (confirmed_ns > root->confirmed_ns)
        root_confirm(root, confirmed_ns);
    if (could_serve(partition_shard_map(root->partitions), &replies))
        serve_without_root(root, &replies, sent_ns);
    peer_replies_deinit(&replies);
}

/* Whether a node that cannot confirm its records has all that its disk can tell. A node that has
 * saved no records has never seen a rule, provided that it has belonged to its cluster. */
static bool
has_read_its_disk(const struct root_access *root)
{
    const struct replica *replica = root->replica;
    if (!replica)
        return root->copy || (!root->file.is_damaged && partition_shard_map(root->partitions));
    if (replica_phase(replica) == REPLICA_FAILED || replica_quarantine(replica, NULL))
        return true;
    if (replica_phase(replica) != REPLICA_RUNNING)
        return root->copy != NULL;
    struct control_figures now = control_figures(replica);
    if (now.leader)
        return false;
    if (!control_registry(replica) || now.applied_index == 0)
        return root->copy != NULL;
    return now.applied_index >= now.commit_index;
}

static void
do_without_leader(struct follower *follower)
{
    struct root_access *root = follower->root;
    struct replica *replica = root->replica;
    /* The other nodes would refuse a member that no leader has admitted. */
    bool may_ask = root->partitions && (!replica || replica_phase(replica) == REPLICA_RUNNING ||
                                        replica_leader(replica));
    if (may_ask)
        ask_others(root);
    bool has_waited = skein_now_ns() - follower->started_ns >= wait_ns(root, TIMEOUT_ANSWER);
    if (!root->is_known && has_waited && has_read_its_disk(root)) {
        root->is_known = true;
        skein_wake_all(&root->changed);
    }
}

/* ---- requiring logins ---- */

/* Asks the voters for their flags. Returns ROOT_UNGUARDED if a voter has none, ROOT_GUARDED if the
 * voters agree on credentials, and otherwise -1. A witness serves no data and has no say. */
static int
poll_voters(struct root_access *root)
{
    struct member_list members;
    struct node_list voters = {0};
    uint32_t counts[ROOT_OPEN + 1] = {0};
    if (root->guard == ROOT_UNGUARDED)
        return ROOT_UNGUARDED;
    member_list_read(root->replica, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const struct replica_member *member = member_list_at(&members, i);
        if (member->roles & RAFT_VOTER && !(member->roles & RAFT_WITNESS))
            node_list_add(&voters, member->node);
    }
    struct peer_replies replies = ask_for_rules(root, &voters, UINT64_MAX);
    for (uint32_t i = 0; i < replies.count; i++) {
        struct bytes body = replies.list[i].body;
        if (body.count > 0 && body.data[0] <= ROOT_OPEN)
            counts[body.data[0]]++;
    }
    peer_replies_deinit(&replies);
    if (counts[ROOT_UNGUARDED] > 0)
        return ROOT_UNGUARDED;
    bool agree =
        counts[ROOT_GUARDED] > 0 && counts[ROOT_GUARDED] + counts[ROOT_OPEN] == voters.count;
    return agree ? ROOT_GUARDED : -1;
}

/* The swap fails if an admin has decided meanwhile. */
static int
swap_logins(struct root_access *root, uint8_t from, uint8_t to)
{
    const struct registry_update update = {
        .action = REGISTRY_SWAP,
        .name = bytes_borrow(ACCESS_LOGINS, sizeof ACCESS_LOGINS - 1),
        .value = bytes_borrow(&to, to != ACCESS_LOGINS_UNDECIDED),
        .expected = bytes_borrow(&from, from != ACCESS_LOGINS_UNDECIDED)};
    return root_access_update(root, &update, skein_deadline_in(wait_ns(root, TIMEOUT_COMMIT)));
}

/* An admin's waiver ends once a voter has dropped its password, so that the cluster closes again
 * when all voters next have one. */
static void
decide_logins(struct follower *follower)
{
    struct root_access *root = follower->root;
    enum access_logins logins = access_logins(root_access_view(root));
    if (!replica_leads(root->replica) || logins == ACCESS_LOGINS_REQUIRED) {
        follower->next_poll_ns = follower->poll_gap_ns = 0;
        return;
    }
    if (!root->partitions || skein_now_ns() < follower->next_poll_ns)
        return;
    int guard = poll_voters(root);
    if (logins == ACCESS_LOGINS_WAIVED && guard == ROOT_UNGUARDED)
        (void)swap_logins(root, ACCESS_LOGINS_WAIVED, ACCESS_LOGINS_UNDECIDED);
    else if (logins == ACCESS_LOGINS_UNDECIDED && guard == ROOT_GUARDED &&
             swap_logins(root, ACCESS_LOGINS_UNDECIDED, ACCESS_LOGINS_REQUIRED) == 0)
        obs_log(OBS_INFO, "admin", "the cluster now requires logins, as every voter does", NULL);
    follower->next_poll_ns = skein_deadline_in(follower->poll_gap_ns);
    follower->poll_gap_ns = amount_min(2 * follower->poll_gap_ns + ROOT_LOOK_NS, POLL_NS_MAX);
}

/* ---- the fibers ---- */

/* Whether the registry is current without a question to the leader, which would keep an idle
 * cluster awake. A follower whose log grows must ask, because it may be far behind. So must one
 * that gets heartbeats but not the entries. */
static bool
is_evidently_current(const struct follower *follower, struct control_figures now)
{
    const struct replica *replica = follower->root->replica;
    if (!now.leader || now.term != follower->seen.term || !replica_is_intact(replica) ||
        replica_disk_stall_ns(replica) || replica_is_left_behind(replica))
        return false;
    return replica_leads(replica) || (now.applied_index == follower->seen.applied_index &&
                                      now.applied_index >= now.commit_index);
}

static void
look_as_member(struct follower *follower)
{
    struct root_access *root = follower->root;
    struct control_figures now = control_figures(root->replica);
    bool is_evident = is_evidently_current(follower, now);
    follower->seen = now;
    /* After a longer gap, such as a pause of the process, the replica's own state is no evidence.
     */
    if (!follower->is_behind &&
        skein_now_ns() - root->confirmed_ns < wait_ns(root, TIMEOUT_ANSWER)) {
        if (is_evident)
            root_confirm(root, skein_now_ns());
        return;
    }
    /* A node that has just started waits for its first leader here, to be ready as soon as it can.
     */
    follower->is_behind =
        (!now.leader && root->is_known) ||
        root_catch_up(root, skein_deadline_in(wait_ns(root, TIMEOUT_BARRIER))) < 0;
    if (follower->is_behind && !skein_cancelled())
        do_without_leader(follower);
}

static void
member_main(void *root)
{
    struct follower follower = {root, skein_now_ns(), .is_behind = true};
    do {
        look_as_member(&follower);
        if (!follower.is_behind)
            decide_logins(&follower);
    } while (skein_sleep(housekeeping_deadline(ROOT_LOOK_NS)) == 0);
}

static void
data_node_main(void *arg)
{
    struct root_access *root = arg;
    struct follower follower = {root, skein_now_ns()};
    while (!root->partitions && skein_wait(&root->changed, SKEIN_NEVER) == 0)
        continue;
    while (!skein_cancelled()) {
        uint64_t deadline_ns = skein_deadline_in(wait_ns(root, TIMEOUT_COMMIT));
        if (root_fetch(root, root->is_current, deadline_ns) == 0 || skein_cancelled())
            continue;
        bool was_known = root->is_known;
        do_without_leader(&follower);
        if (root->is_known && !was_known)
            ask_others(root);
        (void)!skein_sleep(skein_deadline_in(ROOT_LOOK_NS));
    }
}

int
root_access_start(struct root_access *root, const char *data_dir)
{
    /* A witness has no records, and refuses whatever would need them. */
    if (root->replica && control_is_witness(root->replica)) {
        root->is_known = true;
        root->fresh_until_ns = SKEIN_NEVER;
        return 0;
    }
    root->file.dir = data_dir;
    root_file_load(root);
    int rc = skein_spawn(&root->scope, "root-follow", root->replica ? member_main : data_node_main,
                         root, SKEIN_STACK_LARGE);
    return rc < 0 ? rc
                  : skein_spawn(&root->scope, "root-file", root_file_main, root, SKEIN_STACK_LARGE);
}

void
root_access_connect(struct root_access *root, struct partition_shard *partitions)
{
    root->partitions = partitions;
    peer_serve(partition_peer_node(partitions), PEER_RULES, serve_rules, root, &root->scope);
    if (root->replica && !control_is_witness(root->replica))
        peer_serve(partition_peer_node(partitions), PEER_REGISTRY, root_access_serve, root,
                   &root->scope);
    skein_wake_all(&root->changed);
}

void
root_access_stop(struct root_access *root)
{
    /* A second stop follows that of the partitions. */
    if (root->partitions && !root->scope.cancelled) {
        peer_withdraw(partition_peer_node(root->partitions), PEER_RULES);
        peer_withdraw(partition_peer_node(root->partitions), PEER_REGISTRY);
    }
    skein_scope_cancel(&root->scope);
    skein_scope_join(&root->scope);
}
