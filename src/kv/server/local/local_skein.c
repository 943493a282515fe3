/* SPDX-License-Identifier: Apache-2.0 */
/* SKEIN: the members of the cluster, for `skein cluster`. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/partition/operator.h"
#include "kv/server/local.h"
#include "resp/resp.h"
#include "net/addr.h"
#include "replica/keys/admission.h"
#include "replica/membership/member_change.h"
#include "skein/error.h"

static const struct {
    const char *name;
    enum replica_change_kind kind;
} changes[] = {
    {"add", REPLICA_ADD},         {"learner", REPLICA_ADD_LEARNER}, {"remove", REPLICA_REMOVE},
    {"promote", REPLICA_PROMOTE}, {"demote", REPLICA_DEMOTE},       {"replace", REPLICA_REPLACE},
    {"set", REPLICA_SET},
};

static const char *const help[] = {
    "SKEIN <subcommand> [<arg> ...]. A <node> is a number or number=address:port. Subcommands are:",
    "ADD|LEARNER [FORCE] <node> [<node> ...]",
    "    Take new nodes in, to become voters or to stay learners.",
    "REMOVE|PROMOTE|DEMOTE [FORCE] <node> [<node> ...]",
    "    Change what members are.",
    "REPLACE [FORCE] <node> <node>",
    "    Let the second node take the place of the first one.",
    "SET [FORCE] <node> [<node> ...]",
    "    Make these the voters, and remove everybody else.",
    "INVITE <seconds> [LEARNER] [<node>]",
    "    Return a ticket with which one new node can join within that time.",
    "TRANSFER [<node>]",
    "    Hand over what this node leads, to the voter that is best up to date or to this one.",
    "LEADER",
    "    Return where the leader's clients connect; nil when that is not known, or there are "
    "groups.",
    "MEMBERS",
    "    Return the members, and how the last change on this node stands.",
    "PARTITIONS [<partition>]",
    "    Return the partition map, and what each replica holds, or each of one partition.",
    "CAN-STOP <node>",
    "    Return OK if every Raft group keeps a majority of current replicas without this node.",
    "REBALANCE [PARTITIONS|REPLICAS|READ-REPLICAS|BYTES-PER-SECOND|MOVES <number> ...]",
    "    Set these, and even out the nodes' shares. The first use partitions the cluster.",
    "DRAIN|UNDRAIN <node>",
    "    Move all replicas off a node, or let it hold replicas again.",
    "SPLIT <partition> [<slot>]",
    "    Make a new partition of the slots from this one on, or of the upper half.",
    "MOVE <partition> <node> <node>",
    "    Move a replica from the first node to the second.",
    "ATTACH|DETACH <node>",
    "    Admit a data node, or forget one that has been drained.",
    "RECOVER <partition> [<node>]",
    "    Restart a partition without a majority from the best replica or this one (0: empty).",
    "READ [LINEARIZABLE|LEASE|FOLLOWER|STALE <milliseconds>]",
    "    How fresh this connection's reads are; without an argument, return it.",
    "SESSION OPEN [<milliseconds>] | CLOSE <session>",
    "    A session for writes that are applied once, kept so long without use.",
    "ONCE <session> <sequence> <command> [<arg> ...]",
    "    Apply a write unless its sequence was applied in the session before; the same reply "
    "again.",
    "SLOT <key> [<key> ...]",
    "    Return the slot of each key, its group or partition, and the node that leads it (0: "
    "nobody).",
    "SNAPSHOT",
    "    Return this node's state as a file, for skein snapshot save.",
    "HELP",
    "    Print this help.",
};

static void
reply_failure(struct kv_local *local, int rc, const char *why)
{
    const char *word = rc == -SKEIN_ENOTLEADER  ? "NOTLEADER"
                       : rc == -SKEIN_EBUSY     ? "BUSY"
                       : rc == -SKEIN_ENOTFOUND ? "NOMEMBER"
                       : rc == -SKEIN_EREFUSED  ? "REFUSED"
                                                : "ERR";
    kv_reply_errorf(local->out, "%s %s", word, why);
}

/* "4" or "4=127.0.0.1:7104". */
bool
kv_local_parse_node(const struct kv_local *local, const struct kv_arg *arg,
                    struct replica_peer *out_peer, char why[256])
{
    char text[256], reason[256], place[REPLICA_PLACE_BYTES];
    snprintf(text, sizeof(text), "%.*s", (int)(arg->count < 250 ? arg->count : 250),
             (const char *)arg->data);
    size_t number_bytes = strcspn(text, "=");
    if (replica_peer_parse(text, number_bytes, true, out_peer, reason) < 0) {
        snprintf(why, 256, "a node is a number from 1 to 65535 or like 4=127.0.0.1:7104: \"%.40s\"",
                 text);
        return false;
    }
    if (replica_peer_parse(text, strlen(text), true, out_peer, reason) < 0) {
        snprintf(why, 256, "\"%.100s\" is no %saddress with a port", text + number_bytes + 1,
                 strchr(text, '@') ? "public key of 64 hexadecimal digits, then @ and an " : "");
        return false;
    }
    /* The link checks a name whenever it resolves it. */
    bool local_only = out_peer->host[0] || net_addr_is_loopback(&out_peer->addr);
    if (out_peer->addr.port == 0 || local_only || local->face->options.allow_plaintext ||
        replica_has_key(local->face->options.replica))
        return true;
    snprintf(
        why, 256,
        "%.100s is not loopback, and nothing is encrypted or authenticated; on a network that you "
        "trust start the nodes with --allow-plaintext",
        replica_place_format(out_peer, place));
    return false;
}

static void
skein_change(struct kv_local *local, enum replica_change_kind kind, const struct kv_arg *argv,
             uint32_t argc)
{
    struct replica_change change = {.kind = kind};
    char why[512];
    uint64_t id = 0;
    if (kv_local_needs_root(local))
        return;
    change.force = argc > 0 && kv_local_is(&argv[0], "force");
    for (uint32_t i = change.force; i < argc; i++) {
        if (change.peer_count == REPLICA_NODES_MAX) {
            kv_reply_errorf(local->out, "ERR at most %d nodes", REPLICA_NODES_MAX);
            return;
        }
        if (!kv_local_parse_node(local, &argv[i], &change.peers[change.peer_count++], why)) {
            kv_reply_errorf(local->out, "ERR %s", why);
            return;
        }
    }
    int rc = partition_check_members(local->face->partitions, &change, why);
    if (rc == 0)
        rc = replica_change_begin(local->face->options.replica, &change, &id, why);
    if (rc < 0) {
        reply_failure(local, rc, why);
        return;
    }
    char started[64];
    snprintf(started, sizeof(started), "STARTED %016" PRIx64, id);
    kv_reply_simple(local->out, started);
}

static void
skein_transfer(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct replica_peer peer = {.node = 0};
    char why[512];
    if (kv_local_needs_root(local))
        return;
    if (argc > 1 || (argc == 1 && !kv_local_parse_node(local, &argv[0], &peer, why))) {
        kv_reply_error(local->out, "ERR TRANSFER takes the number of one node, or nothing");
        return;
    }
    uint32_t begun = 0;
    int rc = 0;
    /* What others lead, they are asked for. */
    for (uint32_t i = 0; i < local->face->group_count && (rc == 0 || rc == -SKEIN_ENOTLEADER);
         i++) {
        rc = replica_transfer(kv_face_group(local->face, i), peer.node, why);
        begun += rc == 0;
    }
    if (rc < 0 && (begun == 0 || rc != -SKEIN_ENOTLEADER))
        reply_failure(local, rc, why);
    else
        kv_reply_simple(local->out, "STARTED");
}

static void
skein_invite(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct replica_invitation invitation = {.learner =
                                                argc > 1 && kv_local_is(&argv[1], "learner")};
    struct wire_writer ticket = {0};
    uint32_t node_at = 1u + invitation.learner;
    char why[512] = "INVITE takes <seconds> [LEARNER] [<node>]";
    int64_t seconds = 0;
    int rc = -SKEIN_EINVALID;
    if (kv_local_needs_root(local))
        return;
    if (argc >= 1 && argc <= node_at + 1 &&
        kv_resp_integer(argv[0].data, argv[0].count, &seconds) &&
        (argc == node_at || kv_local_parse_node(local, &argv[node_at], &invitation.invited, why))) {
        invitation.valid_s = (uint64_t)seconds;
        rc = replica_invite(local->face->options.replica, &invitation, &ticket, why);
    }
    if (rc < 0) {
        reply_failure(local, rc, why);
        return;
    }
    char text[TICKET_TEXT_BYTES];
    ticket_format(bytes_borrow(ticket.data, ticket.count), text);
    kv_reply_bulk(local->out, text, strlen(text));
    wire_writer_deinit(&ticket);
}

static const char *
role_name(uint8_t roles)
{
    if (roles & RAFT_LEARNER)
        return "learner";
    if (roles & RAFT_WITNESS)
        return "witness";
    if (!(roles & RAFT_OUTGOING))
        return roles ? "voter" : "none";
    return roles & RAFT_VOTER ? "voter" : roles & RAFT_LEARNER_NEXT ? "learner-next" : "outgoing";
}

const char *
kv_local_progress_name(enum raft_progress_state state)
{
    switch (state) {
    case RAFT_PROBE:
        return "probe";
    case RAFT_REPLICATE:
        return "replicate";
    case RAFT_SNAPSHOTTING:
        return "snapshot";
    }
    return "?";
}

/* Of how many groups @node is the leader, as far as this one knows. */
static uint32_t
led_by(const struct kv_face *face, uint32_t node)
{
    struct replica_status status;
    uint32_t led = 0;
    for (uint32_t i = 0; i < face->group_count; i++) {
        replica_status(kv_face_group(face, i), &status);
        led += status.leader_node == node;
    }
    return led;
}

static void
skein_members(struct kv_local *local)
{
    struct replica *replica = local->face->options.replica;
    struct replica_change_status change;
    struct replica_member members[RAFT_MEMBERS_MAX];
    struct replica_status status;
    struct wire_writer text = {0};
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (kv_local_needs_root(local))
        return;
    replica_status(replica, &status);
    replica_change_status(replica, &change);
    uint32_t count = replica_members(replica, members);
    kv_local_printf(&text, "node:%u\r\nleader:%u\r\ngroups:%u\r\ncommit:%" PRIu64 "\r\n",
                    status.node, status.leader_node, local->face->group_count,
                    status.raft.hard_state.commit);
    kv_local_printf(&text, "change:%s\r\nchange_id:%016" PRIx64 "\r\nchange_failure:%s\r\n",
                    replica_change_state_name(change.state), change.id,
                    change.failure ? skein_error_name(change.failure) : "");
    kv_local_printf(&text, "change_note:%.255s\r\n", change.note);
    for (uint32_t i = 0; i < count; i++) {
        const struct replica_member *m = &members[i];
        bool keyed = replica_key_is_set(&m->key);
        kv_local_printf(
            &text,
            "member:%u %s %s %016" PRIx64 " leads=%u answers=%d match=%" PRIu64 " state=%s%s%s\r\n",
            m->node, role_name(m->roles), m->place, m->raft_id, led_by(local->face, m->node),
            m->answers, m->match, kv_local_progress_name(m->state), keyed ? " key=" : "",
            keyed ? skein_public_key_format(&m->key, key) : "");
    }
    kv_reply_bulk(local->out, text.data, text.count);
    wire_writer_deinit(&text);
}

/* Only a single partition has a leader for all keys. */
static void
partition_leader_address(struct kv_local *local)
{
    struct partition_survey survey;
    partition_survey(local->face->partitions,
                     local->face->layout->count == 1 ? PARTITION_ASK_LEADERS : 0, &survey);
    const struct partition_node_summary *leader =
        survey.count == 1 ? partition_survey_node(&survey, survey.partitions[0].leader) : NULL;
    if (leader && leader->client[0] && local->face->options.advertised)
        kv_local_bulk(local, leader->client);
    else
        kv_reply_null(local->out);
    partition_survey_deinit(&survey);
}

static void
skein_leader(struct kv_local *local)
{
    struct replica_status status;
    char addr[REPLICA_PLACE_BYTES];
    if (kv_local_is_partitioned(local->face)) {
        partition_leader_address(local);
        return;
    }
    replica_status(local->face->options.replica, &status);
    if (status.leader_client.port == 0 || !local->face->options.advertised) {
        kv_reply_null(local->out);
        return;
    }
    replica_client_format(local->face->options.replica, status.leader_node, addr);
    kv_reply_bulk(local->out, addr, strlen(addr));
}

#define STALE_MS_MAX 3600000

static void
skein_read(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    enum replica_level level = REPLICA_LINEARIZABLE;
    int64_t ms = 0;
    if (argc == 0) {
        kv_reply_simple(local->out, replica_level_name(conn->level));
        return;
    }
    while (replica_level_name(level) && !kv_local_is(&argv[0], replica_level_name(level)))
        level++;
    bool stale = level == REPLICA_STALE;
    if (!replica_level_name(level) || argc != 1u + stale ||
        (stale &&
         (!kv_resp_integer(argv[1].data, argv[1].count, &ms) || ms < 0 || ms > STALE_MS_MAX))) {
        kv_reply_errorf(local->out,
                        "ERR a read is LINEARIZABLE, LEASE, FOLLOWER or STALE <0 to %d "
                        "milliseconds>",
                        STALE_MS_MAX);
        return;
    }
    /* A data node cannot tell; the partition then refuses the read itself. */
    const struct replica *root = local->face->options.replica;
    if (level == REPLICA_LEASE && root && !replica_has_leases(root)) {
        kv_reply_error(local->out, "REFUSED this node was not told by how much clocks may differ: "
                                   "start every node with --lease-drift-ppm");
        return;
    }
    conn->level = level;
    conn->stale_ns = (uint64_t)ms * 1000000;
    kv_reply_simple(local->out, "OK");
}

static void
partition_slots(struct kv_local *local, const struct kv_arg *keys, uint32_t count)
{
    struct partition_survey survey;
    partition_survey(local->face->partitions, PARTITION_ASK_LEADERS, &survey);
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t slot = kv_slot(keys[i]), at = 0;
        while (at < survey.count && survey.partitions[at].last_slot < slot)
            at++;
        kv_reply_array(local->out, 3);
        kv_reply_integer(local->out, slot);
        kv_reply_integer(local->out, at < survey.count ? survey.partitions[at].id : 0);
        kv_reply_integer(local->out, at < survey.count ? survey.partitions[at].leader : 0);
    }
    partition_survey_deinit(&survey);
}

static void
skein_slot(struct kv_local *local, const struct kv_arg *keys, uint32_t count)
{
    struct replica_status status;
    if (kv_local_is_partitioned(local->face)) {
        partition_slots(local, keys, count);
        return;
    }
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t slot = kv_slot(keys[i]), group = kv_slot_group(slot, local->face->group_count);
        replica_status(kv_face_group(local->face, group), &status);
        kv_reply_array(local->out, 3);
        kv_reply_integer(local->out, slot);
        kv_reply_integer(local->out, group);
        kv_reply_integer(local->out, status.leader_node);
    }
}

void
kv_local_skein(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    for (size_t i = 0; i < BASE_COUNT_OF(changes); i++)
        if (kv_local_is(&argv[1], changes[i].name)) {
            skein_change(local, changes[i].kind, argv + 2, argc - 2);
            return;
        }
    if (kv_local_partitions(local, argv, argc))
        return;
    if (kv_local_is(&argv[1], "read"))
        skein_read(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "invite"))
        skein_invite(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "transfer"))
        skein_transfer(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "slot") && argc > 2)
        skein_slot(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "slot"))
        kv_local_wrong_arity(local, "skein", "slot");
    else if (kv_local_is(&argv[1], "leader") && argc == 2)
        skein_leader(local);
    else if (kv_local_is(&argv[1], "leader"))
        kv_local_wrong_arity(local, "skein", "leader");
    else if (kv_local_is(&argv[1], "members") && argc == 2)
        skein_members(local);
    else if (kv_local_is(&argv[1], "members"))
        kv_local_wrong_arity(local, "skein", "members");
    else if (kv_local_is(&argv[1], "help"))
        kv_local_help(local, help, BASE_COUNT_OF(help));
    else
        kv_local_unknown_subcommand(local, &argv[1], "SKEIN");
}
