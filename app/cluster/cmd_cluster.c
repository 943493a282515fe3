/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "cluster/partition/operator.h"
#include "kv/route.h"
#include "kv/server/local.h"
#include "net/addr.h"
#include "replica/keys/admission.h"
#include "skein/error.h"
#include "skein/shard.h"

/* How long between two looks at a change under way, and two rounds for a leader. */
#define PAUSE_NS (50 * UINT64_C(1000000))
/* A leader that is to leave has handed over by then, or tries no more. */
#define HAND_OVER_NS (1000 * UINT64_C(1000000))

/* 0 is a valid value, so a flag that was given is stored plus one. */
static int
parse_policy(const struct flags_row *row, const char *text, void *field, char out_why[256])
{
    bool is_size = strcmp(row->name, "bytes-per-second") == 0;
    int rc = (is_size ? flags_parse_bytes : flags_parse_number)(row, text, field, out_why);
    *(uint64_t *)field += rc == 0;
    return rc;
}

/* The variables differ from those of skein serve, which may be set in the same environment. */
#define POLICY_ROW(name, value, field, max, help)                                                \
    {                                                                                            \
        name, value, NULL, "rebalance: " help, parse_policy,                                     \
            FLAGS_FIELD(struct cluster_options, policy[field]), 0, max, .env = "rebalance-" name \
    }

static const struct flags_row rows[] = {
    {"wait", NULL, NULL,
     "Wait until the change is complete, report progress, and resubmit it after a failover. "
     "can-stop: wait until the answer is yes.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, wait)},
    {"force", NULL, NULL,
     "Make the change even if a majority of the new voters is unreachable. No acknowledged write "
     "is lost, but the cluster is unavailable until a majority is up. In a partitioned cluster, "
     "also remove a member that a partition needs, which may lose its keys.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, force)},
    {"json", NULL, NULL, "Print JSON.", flags_parse_switch,
     FLAGS_FIELD(struct cluster_options, json)},
    {"connect", "LIST", NODES_DEFAULT,
     "Client addresses of the nodes to ask for the leader, separated by commas.", nodes_parse,
     FLAGS_FIELD(struct cluster_options, nodes)},
    {"data", "DIR", NULL, "recover and init: the data directory of a stopped node.",
     flags_parse_text, FLAGS_FIELD(struct cluster_options, data_dir)},
    {"node", "N", "1", "init: the first node's number.", flags_parse_number,
     FLAGS_FIELD(struct cluster_options, node), 1, 65535},
    {"cluster", "NAME", "skein", "init: the cluster's name, as in skein serve --cluster.",
     flags_parse_text, FLAGS_FIELD(struct cluster_options, cluster_name), 1, 64},
    {"groups", "N", "1", "init: the number of Raft groups, as in skein serve --groups.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, group_count), 1, KV_GROUPS_MAX},
    {"accept-loss", NULL, NULL,
     "recover and recover-partition: proceed although acknowledged writes may be lost. Without "
     "this flag, nothing is "
     "changed.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, accept_loss)},
    {"valid-seconds", "N", "3600", "invite: the ticket expires after this time.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, valid_s), 1,
     REPLICA_TICKET_VALID_S_MAX},
    {"learner", NULL, NULL, "invite: the new node stays a learner and does not vote.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, learner)},
    POLICY_ROW("partitions", "N", CLUSTER_PARTITIONS, SKEIN_PARTITION_COUNT_MAX,
               "split until there are at least N partitions. Partitions never merge."),
    POLICY_ROW("replicas", "R", CLUSTER_REPLICAS, SKEIN_PARTITION_REPLICAS_MAX,
               "keep each partition on R nodes. 0 means every node, up to 7."),
    POLICY_ROW("read-replicas", "N", CLUSTER_READ_REPLICAS, SKEIN_PARTITION_READ_REPLICAS_MAX,
               "keep N further copies of each partition, which do not vote."),
    POLICY_ROW("bytes-per-second", "SIZE", CLUSTER_BYTES_PER_SECOND, PARTITION_RATE_MAX,
               "limit the copy rate of each move, such as 20M. 0 means no limit."),
    POLICY_ROW("moves", "N", CLUSTER_MOVES, SKEIN_PARTITION_COUNT_MAX,
               "move at most N partitions at once. 0 means 2."),
    {"no-wait", NULL, NULL,
     "rebalance, drain, undrain, split and move: return once the change has begun.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, no_wait)},
    {"timeout-ms", "MS", "60000", "How long to keep trying and waiting.", flags_parse_number,
     FLAGS_FIELD(struct cluster_options, timeout_ns), 1, 86400000, 1000000},
    NODES_API_ROWS(struct cluster_options),
    NODES_ACCESS_ROWS(struct cluster_options),
};

static const struct flags_command cluster_command = {
    .name = "cluster",
    .usage = "ACTION [NODE...] [OPTION...]",
    .summary = "list or change the members, the leader and the partitions",
    .details =
        "init --data DIR              create the first node of a new cluster, once\n"
        "members                      list the members and their state\n"
        "add NODE=ADDR:PORT...        add voters (learners until they have caught up)\n"
        "learner NODE=ADDR:PORT...    add learners, which do not vote\n"
        "remove NODE...               remove members; they then exit\n"
        "promote NODE...              turn learners into voters\n"
        "demote NODE...               turn voters into learners\n"
        "replace NODE NODE=ADDR:PORT  replace a member with a new node\n"
        "set NODE[=ADDR:PORT]...      make these the voters and remove all others\n"
        "invite [NODE[=ADDR:PORT]]    print a ticket with which one new node can join\n"
        "transfer NODE                make this node the leader of every Raft group\n"
        "stepdown [NODE]              move leadership off this node (default: the leader)\n"
        "recover --data DIR           after permanently losing a majority, create a new\n"
        "                             cluster from one node's data (needs --accept-loss)\n"
        "can-stop NODE                exit with 0 if the cluster stays available without\n"
        "                             this node; with --wait, wait until it does\n"
        "partitions                   show the partition map, and each replica's lag\n"
        "rebalance                    even out the shares; first use partitions the cluster\n"
        "drain NODE                   move all replicas off a node\n"
        "undrain NODE                 let a drained node hold replicas again\n"
        "split PARTITION [SLOT]       split a partition in the middle, or before SLOT\n"
        "move PARTITION NODE NODE     move a replica from the first node to the second\n"
        "attach NODE=ADDR:PORT        admit a data node, which is no member of the root\n"
        "detach NODE                  forget a data node that has been drained\n"
        "recover-partition PARTITION [NODE|empty]\n"
        "                             show what each replica holds; with --accept-loss,\n"
        "                             restart a partition that has permanently lost its\n"
        "                             majority from one replica, by default the best\n"
        "\n"
        "ADDR:PORT is the node's peer address. Start a new node before or after adding\n"
        "it, with --join and with itself and the members in --peers. A change applies to\n"
        "all Raft groups. Exit status: 0 done, or started without --wait; 1 refused or\n"
        "failed.\n"
        "\n"
        "Changes of the partition map wait until it has settled, unless --no-wait is given.\n"
        "The cluster remembers the flags of rebalance. Partitioning cannot be undone: older\n"
        "versions can no longer join, and transactions, scripts and most multi-key commands\n"
        "fail with CROSSSLOT if their keys are in different partitions.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = 1 + REPLICA_NODES_MAX,
};

/* ---- asking ---- */

bool
cluster_text_begins(struct bytes text, const char *word)
{
    size_t bytes = strlen(word);
    return text.count >= bytes && memcmp(text.data, word, bytes) == 0;
}

int
cluster_ask_within(struct cluster *cluster, uint32_t at, uint32_t argc, const char *const *argv,
                   struct kv_reply *out_reply, uint64_t timeout_ns)
{
    uint64_t deadline_ns = skein_deadline_in(timeout_ns);
    if (deadline_ns > cluster->deadline_ns)
        deadline_ns = cluster->deadline_ns;
    int rc = nodes_call(&cluster->options.nodes.list[at], argc, argv, out_reply, deadline_ns);
    /* A data node names the root's members, which are then asked as well. */
    if (rc == 0 && out_reply->type == KV_REPLY_ERROR &&
        cluster_text_begins(out_reply->text, KV_DATA_NODE_ERROR)) {
        size_t skipped = strlen(KV_DATA_NODE_ERROR);
        char list[1024];
        snprintf(list, sizeof(list), "%.*s", (int)(out_reply->text.count - skipped),
                 (const char *)out_reply->text.data + skipped);
        nodes_extend(&cluster->options.nodes, list);
    }
    return rc;
}

int
cluster_ask(struct cluster *cluster, uint32_t at, uint32_t argc, const char *const *argv,
            struct kv_reply *out_reply)
{
    return cluster_ask_within(cluster, at, argc, argv, out_reply, 2000 * UINT64_C(1000000));
}

/* The leader's answer: each node is asked, again and again, until one leads. */
int
cluster_ask_leader(struct cluster *cluster, uint32_t argc, const char *const *argv,
                   struct kv_reply *out_reply)
{
    int rc = -SKEIN_ENOLEADER;
    for (;;) {
        for (uint32_t i = 0; i < cluster->options.nodes.count; i++) {
            struct kv_reply reply = {.type = KV_REPLY_NULL};
            int asked = cluster_ask(cluster, i, argc, argv, &reply);
            bool other = asked == 0 && reply.type == KV_REPLY_ERROR &&
                         (cluster_text_begins(reply.text, "NOTLEADER") ||
                          (cluster->options.wait && cluster_text_begins(reply.text, "BUSY")));
            if (asked == 0 && !other) {
                cluster->leader_at = i;
                *out_reply = reply;
                return 0;
            }
            rc = asked < 0 ? asked : -SKEIN_ENOLEADER;
            cluster->reached |= asked == 0;
            kv_reply_deinit(&reply);
        }
        if (nodes_denied() && !cluster->reached)
            return -EACCES;
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0 || skein_now_ns() >= cluster->deadline_ns)
            return cluster->reached ? -SKEIN_ENOLEADER : rc;
    }
}

int
cluster_members(struct cluster *cluster, uint32_t at, struct bytes *out_text)
{
    static const char *const argv[] = {"SKEIN", "MEMBERS"};
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    int rc = cluster_ask(cluster, at, BASE_COUNT_OF(argv), argv, &reply);
    if (rc == 0 && reply.type == KV_REPLY_BULK)
        *out_text = bytes_ref(reply.text);
    else if (rc == 0)
        rc = -SKEIN_EPROTO;
    kv_reply_deinit(&reply);
    return rc;
}

/* ---- a change ---- */

static int
finish(struct cluster *cluster, const char *result, const char *note, int status)
{
    cluster_print_result(cluster, result, note);
    return status;
}

/* With --discover, the leader begins to promote a spare as soon as a removal is complete, and that
 * change hides the outcome of ours. The member list in @text still tells. */
static bool
has_removed(const struct cluster *cluster, struct bytes text)
{
    bool removed = strcmp(cluster->argv[1], "REMOVE") == 0;
    for (uint32_t i = 2u + cluster->options.force; removed && i < cluster->argc; i++) {
        char line[32];
        int count =
            snprintf(line, sizeof(line), "\nmember:%lu ", strtoul(cluster->argv[i], NULL, 10));
        removed = text.count > 0 && !memmem(text.data, text.count, line, (size_t)count);
    }
    return removed;
}

enum waited { WAITED_DONE, WAITED_FAILED, WAITED_AGAIN };

static enum waited
await(struct cluster *cluster, const char *id)
{
    while (skein_now_ns() < cluster->deadline_ns) {
        struct bytes text = {0};
        char value[32], failure[32], note[256];
        if (cluster_members(cluster, cluster->leader_at, &text) < 0)
            return WAITED_AGAIN; /* it may be gone, and with it the change: the next leader knows */
        nodes_text(text, "change", value, sizeof(value));
        nodes_text(text, "change_failure", failure, sizeof(failure));
        nodes_text(text, "change_note", note, sizeof(note));
        char now_id[32];
        bool same = strcmp(nodes_text(text, "change_id", now_id, sizeof(now_id)), id) == 0;
        bool removed = !same && has_removed(cluster, text);
        bytes_unref(&text);
        if (removed) {
            snprintf(cluster->note, sizeof(cluster->note), "the members are as wanted");
            return WAITED_DONE;
        }
        if (!same && strcmp(value, "running") == 0) {
            snprintf(cluster->note, sizeof(cluster->note), "another change took its place");
            return WAITED_FAILED;
        }
        if (!same || (strcmp(value, "failed") == 0 && strcmp(failure, "ENOTLEADER") == 0))
            return WAITED_AGAIN;
        if (!cluster->options.json && tell_is_due(&cluster->tell, note, skein_now_ns()))
            fprintf(stderr, "skein cluster: %s\n", note);
        snprintf(cluster->note, sizeof(cluster->note), "%s", note);
        if (strcmp(value, "running") != 0)
            return strcmp(value, "done") == 0 ? WAITED_DONE : WAITED_FAILED;
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    snprintf(cluster->note, sizeof(cluster->note),
             "it is not carried out yet; the cluster goes on with it");
    return WAITED_FAILED;
}

/* A leader that is to go hands over first, and the change is lost with its office: true when that
 * has happened to the one just begun, and the next leader has to be asked. */
static bool
left_behind(struct cluster *cluster, const char *id)
{
    uint64_t until_ns = skein_deadline_in(HAND_OVER_NS);
    while (strcmp(cluster->argv[1], "ADD") != 0 && strcmp(cluster->argv[1], "LEARNER") != 0) {
        struct bytes text = {0};
        char value[32], failure[32], now_id[32];
        if (cluster_members(cluster, cluster->leader_at, &text) < 0)
            return true;
        bool same = strcmp(nodes_text(text, "change_id", now_id, sizeof(now_id)), id) == 0;
        nodes_text(text, "change", value, sizeof(value));
        nodes_text(text, "change_failure", failure, sizeof(failure));
        bytes_unref(&text);
        if (!same || strcmp(value, "running") != 0)
            return same && strcmp(failure, "ENOTLEADER") == 0;
        if (skein_now_ns() >= until_ns || skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    return false;
}

int
cluster_refused(struct cluster *cluster, const struct kv_reply *reply)
{
    char text[512];
    snprintf(text, sizeof(text), "%.*s", (int)reply->text.count, (const char *)reply->text.data);
    bool can_force = cluster_text_begins(reply->text, "REFUSED");
    const char *why = strchr(text, ' ');
    fprintf(stderr, "skein cluster: %s%s%s\n", can_force ? "refused: " : "", why ? why + 1 : text,
            can_force ? " (--force)" : "");
    return finish(cluster, "refused", why ? why + 1 : text, 1);
}

/* True: the leader has begun it, and said so in @reply; else the command ends with @status. */
static bool
ask_to_begin(struct cluster *cluster, bool again, struct kv_reply *reply, int *status)
{
    int rc = cluster_ask_leader(cluster, cluster->argc, cluster->argv, reply);
    if (rc < 0) {
        fprintf(stderr, "skein cluster: no leader answers at --connect (%s)\n",
                skein_error_text(rc));
        *status = finish(cluster, "failed", skein_error_text(rc), 1);
        return false;
    }
    if (reply->type == KV_REPLY_SIMPLE)
        return true;
    /* Begun by an earlier leader, which carried it out. */
    if (again && cluster_text_begins(reply->text, "NOMEMBER") &&
        strcmp(cluster->argv[1], "REMOVE") == 0)
        *status = finish(cluster, "done", "the members are as wanted", 0);
    else
        *status = cluster_refused(cluster, reply);
    kv_reply_deinit(reply);
    return false;
}

static int
change_main(struct cluster *cluster)
{
    for (bool again = false;; again = true) {
        struct kv_reply reply = {.type = KV_REPLY_NULL};
        char id[32] = "";
        int status;
        if (!ask_to_begin(cluster, again, &reply, &status))
            return status;
        if (reply.text.count > 8 && reply.text.count < 8 + sizeof(id))
            memcpy(id, reply.text.data + 8, reply.text.count - 8);
        kv_reply_deinit(&reply);
        if (!cluster->options.wait && left_behind(cluster, id)) {
            cluster->options.wait = true;
            continue;
        }
        if (!cluster->options.wait)
            return finish(
                cluster, "begun",
                "skein cluster members shows how it comes on; when its leader goes, it is "
                "lost with what is left to do, and members says so (--wait goes on)",
                0);
        switch (await(cluster, id)) {
        case WAITED_DONE:
            return finish(cluster, "done", cluster->note, 0);
        case WAITED_FAILED:
            fprintf(stderr, "skein cluster: failed: %s\n", cluster->note);
            return finish(cluster, "failed", cluster->note, 1);
        case WAITED_AGAIN:
            break;
        }
    }
}

static int
cluster_main(void *arg)
{
    struct cluster *cluster = arg;
    cluster->deadline_ns = skein_deadline_in(cluster->options.timeout_ns);
    if (strcmp(cluster->action, "recover") == 0)
        return cluster_recover(cluster);
    if (strcmp(cluster->action, "init") == 0)
        return cluster_init(cluster);
    if (strcmp(cluster->action, "invite") == 0)
        return cluster_invite(cluster);
    if (strcmp(cluster->action, "partitions") == 0)
        return cluster_show_map(cluster);
    if (strcmp(cluster->action, "can-stop") == 0)
        return cluster_can_stop(cluster);
    if (strcmp(cluster->action, "recover-partition") == 0 && !cluster->options.accept_loss) {
        cluster_show_partition(cluster);
        fprintf(stderr,
                "skein cluster: recover-partition loses every write that the chosen replica lacks; "
                "if the other replicas cannot return, confirm with --accept-loss\n");
        return FLAGS_EXIT_USAGE;
    }
    if (cluster->changes_map)
        return cluster_change_map(cluster);
    if (cluster->argc == 0)
        return cluster_show(cluster);
    return strcmp(cluster->argv[1], "TRANSFER") == 0 ? cluster_transfer(cluster)
                                                     : change_main(cluster);
}

static bool
is_node(const char *action, const char *text)
{
    char *end;
    unsigned long node = text[0] >= '1' && text[0] <= '9' ? strtoul(text, &end, 10) : 0;
    if (node > 0 && node <= UINT16_MAX && *end == '\0')
        return true;
    fprintf(stderr, "skein cluster: %s takes a node's number, from 1 to 65535, not \"%.40s\"\n",
            action, text);
    return false;
}

static bool
translate_map_action(struct cluster *cluster, char **arguments, int count)
{
    static const struct {
        const char *action, *command, *usage;
        int min, max;
    } actions[] = {{"partitions", NULL, "no argument", 0, 0},
                   {"can-stop", "CAN-STOP", "NODE", 1, 1},
                   {"rebalance", "REBALANCE", "only flags", 0, 0},
                   {"drain", "DRAIN", "NODE", 1, 1},
                   {"undrain", "UNDRAIN", "NODE", 1, 1},
                   {"split", "SPLIT", "PARTITION [SLOT]", 1, 2},
                   {"move", "MOVE", "PARTITION NODE NODE", 3, 3},
                   {"attach", "ATTACH", "NODE=[KEY@]ADDR:PORT", 1, 1},
                   {"detach", "DETACH", "NODE", 1, 1},
                   {"recover-partition", "RECOVER", "PARTITION [NODE|empty]", 1, 2}};
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++) {
        if (strcmp(arguments[0], actions[i].action) != 0)
            continue;
        if (count - 1 < actions[i].min || count - 1 > actions[i].max) {
            fprintf(stderr, "skein cluster: %s takes %s; see: skein cluster --help\n", arguments[0],
                    actions[i].usage);
            return false;
        }
        cluster->action = actions[i].action;
        cluster->changes_map = actions[i].command != NULL;
        cluster->argv[cluster->argc++] = "SKEIN";
        cluster->argv[cluster->argc++] = actions[i].command;
        for (int a = 1; a < count; a++)
            cluster->argv[cluster->argc++] = arguments[a];
        if (strcmp(cluster->action, "can-stop") == 0)
            return is_node(arguments[0], arguments[1]);
        if (strcmp(cluster->action, "recover-partition") != 0 || count == 2)
            return true;
        if (strcmp(arguments[2], "empty") != 0)
            return is_node(arguments[0], arguments[2]);
        cluster->argv[3] = "0";
        return true;
    }
    fprintf(stderr, "skein cluster: no such action: \"%.40s\"; skein cluster --help lists them\n",
            arguments[0]);
    return false;
}

/* The words of the command line become those of the SKEIN command. */
static bool
translate(struct cluster *cluster, char **arguments, int count)
{
    static const struct {
        const char *action, *command;
        int min, max;
    } actions[] = {{"members", NULL, 0, 0},
                   {"add", "ADD", 1, REPLICA_NODES_MAX},
                   {"learner", "LEARNER", 1, REPLICA_NODES_MAX},
                   {"remove", "REMOVE", 1, REPLICA_NODES_MAX},
                   {"promote", "PROMOTE", 1, REPLICA_NODES_MAX},
                   {"demote", "DEMOTE", 1, REPLICA_NODES_MAX},
                   {"replace", "REPLACE", 2, 2},
                   {"set", "SET", 1, REPLICA_NODES_MAX},
                   {"invite", "INVITE", 0, 1},
                   {"transfer", "TRANSFER", 1, 1},
                   {"stepdown", "TRANSFER", 0, 1},
                   {"init", NULL, 0, 0},
                   {"recover", NULL, 0, 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++) {
        if (strcmp(arguments[0], actions[i].action) != 0)
            continue;
        if (count - 1 < actions[i].min || count - 1 > actions[i].max) {
            fprintf(stderr, "skein cluster: %s takes %s, not %d; see: skein cluster --help\n",
                    arguments[0],
                    actions[i].max == 0   ? "no node"
                    : actions[i].min == 0 ? "at most one node"
                    : actions[i].max == 1 ? "one node"
                    : actions[i].max == 2 ? "two nodes"
                                          : "at least one node",
                    count - 1);
            return false;
        }
        cluster->action = actions[i].action;
        if (!actions[i].command)
            return true;
        cluster->argv[cluster->argc++] = "SKEIN";
        cluster->argv[cluster->argc++] = actions[i].command;
        if (cluster->options.force && strcmp(actions[i].command, "TRANSFER") != 0)
            cluster->argv[cluster->argc++] = "FORCE";
        for (int a = 1; a < count; a++)
            cluster->argv[cluster->argc++] = arguments[a];
        return strcmp(actions[i].command, "TRANSFER") != 0 || count == 1 ||
               is_node(arguments[0], arguments[1]);
    }
    return translate_map_action(cluster, arguments, count);
}

int
cmd_cluster(int argc, char **argv)
{
    struct cluster cluster = {.argc = 0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&cluster_command, argc - 1, argv + 1, &cluster.options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (!translate(&cluster, arguments, count))
        return FLAGS_EXIT_USAGE;
    bool recovers = strcmp(cluster.action, "recover") == 0;
    /* The environment may name a directory for skein serve, which is no mistake. */
    bool needs_data = recovers || strcmp(cluster.action, "init") == 0;
    bool has_data = cluster.options.data_dir && (needs_data || !getenv("SKEIN_DATA"));
    bool recovers_partition = strcmp(cluster.action, "recover-partition") == 0;
    if (needs_data != has_data ||
        (cluster.options.accept_loss && !recovers && !recovers_partition)) {
        fprintf(stderr,
                "skein cluster: recover needs --data DIR, as init does, and nothing else has it\n");
        return FLAGS_EXIT_USAGE;
    }
    for (size_t i = 0; i < CLUSTER_POLICY_COUNT; i++) {
        if (cluster.options.policy[i] && strcmp(cluster.action, "rebalance") != 0) {
            fprintf(stderr, "skein cluster: only rebalance takes --partitions, --replicas, "
                            "--read-replicas, --bytes-per-second and --moves\n");
            return FLAGS_EXIT_USAGE;
        }
    }
    return nodes_run("cluster", &cluster.options.nodes, cluster_main, &cluster);
}
