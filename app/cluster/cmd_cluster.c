/* SPDX-License-Identifier: Apache-2.0 */
#include <ctype.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "cluster/admin/transport/command.h"
#include "cluster/partition/operator.h"
#include "kv/command/route.h"
#include "node/process.h"
#include "replica/reconfig/invite.h"
#include "skein/error.h"
#include "skein/process.h"
#include "skein/shard.h"

/* 0 is a valid value, so a flag that was given is stored plus one. */
static int
parse_policy(const struct flags_row *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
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
     "also remove a member that a partition needs, which may lose its keys. rebalance: partition a "
     "cluster of two nodes and a witness, although it can then survive no failure. put-back: "
     "proceed although the replacement replica has asked to be admitted, provided that no leader "
     "has reached it. restart, restore and recover: continue even if the configuration files are "
     "outdated or fail their check.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, force)},
    FLAGS_JSON_ROW(struct cluster_options, "Print JSON."),
    NODES_CONNECT_ROW(
        struct cluster_options,
        "Any one node, or several separated by commas: client addresses, or http://, https:// or "
        "quic:// "
        "addresses of the management API."),
    {"data", "DIR", NULL, "recover, put-back and init: the data directory of a stopped node.",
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
    {"lost", "LIST", NULL,
     "restore and recover: the machines that are permanently lost, separated by commas. All others "
     "must be reachable.",
     flags_parse_text, FLAGS_FIELD(struct cluster_options, lost)},
    {"yes", NULL, NULL, "restore, recover and remove-replaced: do not ask for confirmation.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, yes)},
    {"attempt", "N", "1",
     "restore: the attempt number. Repeating a number only finishes that earlier run, and a higher "
     "number restores the same backup again.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, attempt), 1, 1000000},
    CLUSTER_RESTORE_ROWS(struct cluster_options, ),
    {"remove-replaced", NULL, NULL,
     "restore and set-aside: delete the old data instead of keeping it.", flags_parse_switch,
     FLAGS_FIELD(struct cluster_options, removes_replaced)},
    {"free-bytes", "BYTES", "0",
     "set-aside: delete the old history and spare checkpoints until this much space is free.",
     flags_parse_bytes, FLAGS_FIELD(struct cluster_options, free_bytes), 0, UINT64_C(1) << 60},
    {"valid-seconds", "N", "3600", "invite: the ticket expires after this time.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, valid_s), 1,
     REPLICA_TICKET_VALID_S_MAX},
    {"learner", NULL, NULL, "invite and add: the new node stays a learner and does not vote.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, learner)},
    {"reserve", NULL, NULL,
     "can-stop: if the answer is yes, the cluster counts the node as lost until it has restarted "
     "and caught up, so that nobody stops a second node meanwhile.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, reserve)},
    {"reserve-seconds", "N", "600",
     "can-stop and restart: the reservation ends after this time at the latest.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, reserve_s), 1,
     PARTITION_RESERVE_S_MAX},
    POLICY_ROW("partitions", "N", CLUSTER_PARTITIONS, SKEIN_PARTITION_COUNT_MAX,
               "split until there are at least N partitions. Partitions never merge."),
    POLICY_ROW("replicas", "R", CLUSTER_REPLICAS, SKEIN_PARTITION_REPLICAS_MAX,
               "keep each partition on R nodes. 0 means every node, up to 7."),
    POLICY_ROW("read-replicas", "N", CLUSTER_READ_REPLICAS, SKEIN_PARTITION_READ_REPLICAS_MAX,
               "keep N further copies of each partition, which do not vote."),
    POLICY_ROW("bytes-per-second", "SIZE", CLUSTER_BYTES_PER_SECOND, PARTITION_RATE_MAX,
               "limit the copy rate of each move, such as 20M. 0 means no limit."),
    POLICY_ROW("moves", "N", CLUSTER_MOVES, SKEIN_PARTITION_COUNT_MAX,
               "move at most N partitions at once. 0 means two to and from each node."),
    {"no-wait", NULL, NULL,
     "rebalance, drain, undrain, split, move, verify, set NAME and unset: return once the change "
     "has "
     "begun.",
     flags_parse_switch, FLAGS_FIELD(struct cluster_options, no_wait)},
    {"timeout-ms", "MS", "60000",
     "How long to keep trying and waiting. The default limit counts only time without progress, as "
     "does any limit for restart.",
     flags_parse_number, FLAGS_FIELD(struct cluster_options, timeout_ns), 1, 86400000, 1000000},
    NODES_API_ROWS(struct cluster_options),
    NODES_ACCESS_ROWS(struct cluster_options),
};

static const struct flags_command cluster_command = {
    .name = "cluster",
    .usage = "ACTION [NODE...] [OPTION...]",
    .summary = "list or change the members, leaders, partitions and settings",
    .details =
        "Members:\n"
        "init --data DIR              create the first node of a new cluster, once\n"
        "members                      list the members and their state\n"
        "add NODE=ADDR:PORT...        add voters (learners until they have caught up)\n"
        "learner NODE=ADDR:PORT...    add learners, which do not vote\n"
        "invite [NODE[=ADDR:PORT]]    print a ticket with which one new node can join\n"
        "remove NODE...               remove members; they then exit\n"
        "promote NODE...              turn learners into voters\n"
        "demote NODE...               turn voters into learners\n"
        "replace NODE NODE=ADDR:PORT  replace a member with a new node\n"
        "set NODE[=ADDR:PORT]...      make these the voters and remove all others\n\n"
        "Settings:\n"
        "set NAME VALUE               set a reloadable option on all nodes, permanently\n"
        "unset NAME                   let each node use its own value again\n"
        "settings                     list those options and their stored values\n\n"
        "Leaders and maintenance:\n"
        "transfer NODE                make this node the leader wherever it votes\n"
        "stepdown [NODE]              move leadership off this node (default: the leader)\n"
        "restart [COMMAND] [NODE...]  restart the nodes one at a time, the leader last; sh\n"
        "                             runs COMMAND for each, with $NODE and $HOST; a folder\n"
        "                             of skein setup by default hands out its files\n"
        "can-stop NODE                exit with 0 if the cluster stays available without\n"
        "                             this node; with --wait, wait until it does\n"
        "verify                       compare the replicas' data; exit with 0 if all agree\n"
        "reserve-stop NODE            the same as can-stop NODE --reserve\n"
        "release-stop NODE            end a reservation without stopping the node\n"
        "start-handlers               let a test copy of a service run its outside handlers\n"
        "record-backup NAME SECONDS   note that a backup has been stored, and report a\n"
        "                             problem unless the next follows in time; 0 ends that\n"
        "record-shipping SECONDS [UNTIL_MS [GAP_FROM_MS]] [place=PLACE]\n"
        "                             the same for the end of the shipped history\n\n"
        "Partitions:\n"
        "partitions                   show the partition map, and each replica's lag\n"
        "rebalance                    even out the shares; first use partitions the cluster\n"
        "drain NODE                   move all replicas off a node\n"
        "undrain NODE                 let a drained node hold replicas again\n"
        "split PARTITION [SLOT]       split a partition in the middle, or before SLOT\n"
        "move PARTITION NODE NODE     move a replica from the first node to the second\n"
        "remove-strays                delete the misplaced entries that verify reports\n"
        "attach NODE=ADDR:PORT        admit a data node, which is not a member of the root\n"
        "detach NODE                  forget a data node that has been drained\n\n"
        "After a lost majority, or at an entry that crashes the nodes:\n"
        "retry-entry [GROUP]          let halted replicas apply their fatal entry again\n"
        "put-back --data DIR          undo the quarantine of a stopped node's state\n"
        "restore FILE                 in a folder of skein setup: replace all data with a backup\n"
        "recover                      in such a folder: go on from the most advanced survivor\n"
        "remove-replaced              delete the old files that these have kept: on all of the\n"
        "                             folder's machines, or in --data DIR\n"
        "inspect --data DIR           their steps on a machine: describe a directory as JSON,\n"
        "set-aside [MARK] --data DIR  and move a stopped node's files into a folder in it\n"
        "recover --data DIR           after permanently losing a majority, create a new\n"
        "                             cluster from one node's data (needs --accept-loss)\n"
        "recover-partition PARTITION [NODE|empty]\n"
        "                             show what each replica holds; with --accept-loss,\n"
        "                             restart a partition that has permanently lost its\n"
        "                             majority from one replica, by default the best\n"
        "recover-partition all        the same for every partition without a leader\n\n"
        "ADDR:PORT is the node's peer address. Start a new node before or after adding\n"
        "it, with --join and with itself and the members in --peers. A change applies to\n"
        "all Raft groups. Exit status: 0 done, or started without --wait; 1 refused or\n"
        "failed. In a folder of skein setup, a machine's name can stand for its node.\n\n"
        "Changes of the partition map wait until it has settled, unless --no-wait is given.\n"
        "The cluster remembers the flags of rebalance. Partitioning cannot be undone.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = 1 + REPLICA_NODES_MAX,
};

static int
start_handlers(struct cluster *cluster)
{
    struct manage_result result;
    if (!manage_send(&(struct admin_request){cluster->operation, cluster->args}, &result,
                     cluster->deadline_ns))
        return result.status < 0 ? manage_complain(&result) : cluster_refused(cluster, &result);
    manage_result_deinit(&result);
    puts(cluster->options.json ? "{}" : "the handlers are started");
    return 0;
}

/*
 * Any verb of the table of operations is an action. These rows are for actions that have another
 * name, need no node, or word their usage differently.
 */
static const struct action {
    const char *name, *verb;
    cluster_action_fn *run; /* NULL: as the operation's result implies */
    const char *usage;
    int min, max; /* of the arguments, if there is a usage */
} actions[] = {
    {"init", NULL, cluster_init, "no node"},
    {"recover", NULL, cluster_recover, "no node"},
    {"put-back", NULL, cluster_put_back, "no node"},
    {"restore", NULL, cluster_rebuild, "a backup's file", 1, 1},
    {"remove-replaced", NULL, cluster_remove_replaced, "no argument"},
    {"inspect", NULL, cluster_inspect, "no argument"},
    {"set-aside", NULL, cluster_set_aside, "at most a mark", 0, 1},
    {"verify", NULL, cluster_verify, "no argument"},
    {"remove-strays", NULL, cluster_remove_strays, "no argument"},
    {"start-handlers", NULL, start_handlers, "no argument"},
    {"members", "members", NULL, "no node"},
    {"partitions", "partitions", NULL, "no argument"},
    {"rebalance", "rebalance", NULL, "only flags"},
    {"replace", "replace", NULL, "two nodes", 2, 2},
    {"invite", "invite", NULL, "at most one node", 0, 1},
    {"transfer", "transfer", NULL, "one node", 1, 1},
    {"stepdown", "transfer", NULL, "at most one node", 0, 1},
    {"reserve-stop", "reserve-stop", cluster_can_stop, "NODE", 1, 1},
    {"release-stop", "release-stop", cluster_release_stop, "NODE", 1, 1},
    {"attach", "attach", NULL, "NODE=[KEY@]ADDR:PORT", 1, 1},
    {"move", "move", NULL, "PARTITION NODE NODE", 3, 3},
    {"recover-partition", "recover", NULL, "PARTITION [NODE|empty]", 1, 2},
};

/* An operation whose result has no layout of its own. */
static int
run_plainly(struct cluster *cluster)
{
    struct manage_result result;
    json_t *answer = cluster_ask_leader(cluster, &result);
    if (!answer)
        return result.status < 0 ? 1 : cluster_refused(cluster, &result);
    cluster_print_json(answer);
    json_decref(answer);
    return 0;
}

static cluster_action_fn *
runner_of(const struct admin_operation *operation)
{
    static const struct {
        const char *result, *method;
        cluster_action_fn *run;
    } runners[] = {{"Members", "GET", cluster_show},     {"Change", "POST", cluster_change_members},
                   {"Ticket", "POST", cluster_invite},   {"Transfer", "POST", cluster_transfer},
                   {"CanStop", "GET", cluster_can_stop}, {"Map", "GET", cluster_show_map},
                   {"Map", "POST", cluster_change_map}};
    for (size_t i = 0; operation->result && i < BASE_COUNT_OF(runners); i++)
        if (strcmp(runners[i].result, operation->result) == 0 &&
            strcmp(runners[i].method, operation->method) == 0)
            return runners[i].run;
    return run_plainly;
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

/* "SPLIT <partition> [<slot>]" takes PARTITION [SLOT]. */
static const char *
usage_of(const struct admin_operation *operation, char out[128])
{
    size_t count = 0;
    const char *syntax = operation->syntax.words;
    if (strstr(syntax, "<peer>..."))
        return "at least one node";
    for (const char *c = syntax + strcspn(syntax, " "); *c && count + 1 < 128; c++)
        if (!strchr("<>", *c) && (count > 0 || *c != ' '))
            out[count++] = (char)toupper((unsigned char)*c);
    out[count] = '\0';
    return count ? out : "no argument";
}

/* A node begins with a digit, which tells "set NODE..." from "set NAME VALUE". */
static bool
is_about_settings(char **words, int count)
{
    if (strcmp(words[0], "set") == 0)
        return count > 1 && isalpha((unsigned char)words[1][0]) &&
               strcasecmp(words[1], "force") != 0;
    return strcmp(words[0], "unset") == 0 || strcmp(words[0], "settings") == 0;
}

/* Sets the action, its operation and its arguments. **Returns** NULL after printing a mistake. */
static cluster_action_fn *
find_setting_action(struct cluster *cluster, char **words, int count)
{
    /* By the number of arguments. */
    static const struct {
        const char *name, *operation, *usage;
    } forms[] = {{"settings", "list-settings", "no argument"},
                 {"unset", "unset-setting", "NAME"},
                 {"set", "set-setting", "NAME VALUE, or nodes"}};
    int wanted = 0;
    while (wanted < 2 && strcmp(forms[wanted].name, words[0]) != 0)
        wanted++;
    if (count - 1 != wanted) {
        fprintf(stderr, "skein cluster: %s takes %s; see: skein cluster --help\n", words[0],
                forms[wanted].usage);
        return NULL;
    }
    cluster->action = words[0];
    cluster->operation = admin_operation_find(forms[wanted].operation);
    for (int i = 0; i < wanted; i++)
        json_object_set_new(cluster->args, cluster->operation->params[i].name,
                            admin_json_bytes(words[i + 1], strlen(words[i + 1])));
    return wanted ? cluster_change_setting : cluster_show_settings;
}

/* A shipper reports every few seconds, and cannot wait for a node that is cut off. */
static int
record_shipping(struct cluster *cluster)
{
    struct manage_result result;
    manage_send_hedged(&(struct admin_request){cluster->operation, cluster->args}, &result,
                       cluster->deadline_ns);
    json_t *answer = manage_take_json(&result, cluster->deadline_ns);
    if (!answer)
        return result.status < 0 ? manage_complain(&result) : cluster_refused(cluster, &result);
    cluster_print_json(answer);
    json_decref(answer);
    return 0;
}

/* The same for record-backup and the like, whose operations have no SKEIN subcommand either. */
static cluster_action_fn *
find_backup_action(struct cluster *cluster, char **words, int count)
{
    char why[512] = "see: skein cluster --help";
    cluster->action = words[0];
    cluster->operation = admin_operation_find(words[0]);
    bool is_backup = strcmp(words[0], "record-backup") == 0;
    bool fits = count >= (is_backup ? 3 : 2) && count <= 1 + ADMIN_PARAM_COUNT_MAX;
    for (int i = 1; fits && i < count; i++) {
        const struct admin_param *param = &cluster->operation->params[i - 1];
        char *equals = is_backup && i < 3 ? NULL : strchr(words[i], '=');
        if (equals) {
            *equals = '\0';
            param = admin_param_find(cluster->operation, words[i]);
        }
        fits = param && param->name && (equals || !is_backup || i < 3);
        if (fits)
            json_object_set_new(cluster->args, param->name,
                                admin_argument_of_text(param, equals ? equals + 1 : words[i]));
    }
    if (fits && admin_arguments_check(cluster->operation, cluster->args, why))
        return is_backup ? run_plainly : record_shipping;
    const char *form = is_backup ? "NAME SECONDS [place=PLACE]" : "NAME=VALUE...";
    if (strcmp(words[0], "record-shipping") == 0)
        form = "SECONDS [UNTIL_MS [GAP_FROM_MS]] [place=PLACE]";
    fprintf(stderr, "skein cluster: %s takes %s; %s\n", words[0], form, why);
    return NULL;
}

/* The same for restart, which consists of several operations. */
static cluster_action_fn *
find_restart_action(struct cluster *cluster, char **words, int count)
{
    const char *command = count > 1 ? words[1] : "";
    json_t *nodes = json_array();
    cluster->action = words[0];
    cluster->operation = admin_operation_find("reserve-stop");
    json_object_set_new(cluster->args, "nodes", nodes);
    /* Digits are a node. Only a folder has a command of its own. */
    bool has_command = command[strspn(command, "0123456789 ")];
    json_object_set_new(cluster->args, "command", json_string_nocheck(has_command ? command : ""));
    if (!has_command && !cluster->options.nodes.folder) {
        fprintf(stderr, "skein cluster: restart takes a command in single quotes, such as 'ssh "
                        "root@$HOST systemctl restart skein@$NODE'\n");
        return NULL;
    }
    for (int i = 1 + has_command; i < count; i++) {
        if (!is_node(cluster->action, words[i]))
            return NULL;
        json_array_append_new(nodes, json_integer(strtol(words[i], NULL, 10)));
    }
    return cluster_restart;
}

/* Sets the action and its operation. **Returns** NULL after printing a mistake. */
static cluster_action_fn *
find_action(struct cluster *cluster, const char *name, int count)
{
    struct action action = {name, name};
    char usage[128], given[24] = "";
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++)
        if (strcmp(name, actions[i].name) == 0)
            action = actions[i];
    /* The verb of stepdown means transfer if it has an argument. */
    uint32_t word_count = strcmp(name, "stepdown") == 0 ? 0 : (uint32_t)count;
    bool is_lower_case = !name[strspn(name, "abcdefghijklmnopqrstuvwxyz-")];
    cluster->action = name;
    if (action.verb && is_lower_case)
        cluster->operation = admin_command_find(action.verb, word_count);
    /* These have no SKEIN subcommand. */
    if (action.run == cluster_verify || action.run == cluster_remove_strays ||
        action.run == start_handlers)
        cluster->operation = admin_operation_find(name);
    if (!action.run && !cluster->operation) {
        fprintf(stderr,
                "skein cluster: no such action: \"%.40s\"; skein cluster --help lists them\n",
                name);
        return NULL;
    }
    if (action.usage ? count >= action.min && count <= action.max
                     : admin_command_takes(cluster->operation, word_count))
        return action.run ? action.run : runner_of(cluster->operation);
    const char *takes = action.usage ? action.usage : usage_of(cluster->operation, usage);
    if (strstr(takes, " node"))
        snprintf(given, sizeof(given), ", not %d", count);
    fprintf(stderr, "skein cluster: %s takes %s%s; see: skein cluster --help\n", name, takes,
            given);
    return NULL;
}

/* Turns the words and flags into the operation's arguments. **Returns** 0, or the exit status. */
static int
read_arguments(struct cluster *cluster, char **arguments, int count)
{
    const struct admin_operation *operation = cluster->operation;
    const char *words[2 + REPLICA_NODES_MAX] = {cluster->action};
    struct manage_result result = {.status = 400};
    uint32_t word_count = 1;
    char seconds[24];
    if (!operation || !operation->syntax.words)
        return 0;
    if (runner_of(operation) == cluster_transfer || runner_of(operation) == cluster_can_stop) {
        if (count > 0 && !is_node(cluster->action, arguments[0]))
            return FLAGS_EXIT_USAGE;
        if (count > 0)
            json_object_set_new(cluster->args, "node",
                                json_integer(strtol(arguments[0], NULL, 10)));
        return 0;
    }
    snprintf(seconds, sizeof(seconds), "%" PRIu64, cluster->options.valid_s);
    if (runner_of(operation) == cluster_invite)
        words[word_count++] = seconds;
    for (int i = 0; i < count; i++)
        words[word_count++] = arguments[i];
    if (strcmp(cluster->action, "recover-partition") == 0 && count == 2) {
        if (strcmp(arguments[1], "empty") == 0)
            words[2] = "0";
        else if (!is_node(cluster->action, arguments[1]))
            return FLAGS_EXIT_USAGE;
    }
    if (cluster->options.force && admin_param_find(operation, "force"))
        json_object_set_new(cluster->args, "force", json_true());
    if (cluster->options.learner && admin_param_find(operation, "learner"))
        json_object_set_new(cluster->args, "learner", json_true());
    return admin_command_read(operation, words, word_count, cluster->args, result.why)
               ? 0
               : cluster_refused(cluster, &result);
}

static bool
flags_fit(const struct cluster *cluster)
{
    if (strcmp(cluster->action, "remove-replaced") == 0) /* it has both forms */
        return true;
    bool recovers = strcmp(cluster->action, "recover") == 0;
    /* The environment may name a directory for skein serve, which is no mistake. */
    bool needs_data = !cluster->operation;
    bool has_data = cluster->options.data_dir && (needs_data || !getenv("SKEIN_DATA"));
    bool recovers_partition = strcmp(cluster->action, "recover-partition") == 0;
    if (needs_data != has_data ||
        (cluster->options.accept_loss && !recovers && !recovers_partition)) {
        fprintf(stderr, "skein cluster: recover needs --data DIR, and so do init and put-back; "
                        "this flag does not apply to other actions\n");
        return false;
    }
    if (cluster->options.reserve && strcmp(cluster->action, "can-stop") != 0 &&
        strcmp(cluster->action, "reserve-stop") != 0) {
        fprintf(stderr, "skein cluster: only can-stop takes --reserve\n");
        return false;
    }
    for (size_t i = 0; i < CLUSTER_POLICY_COUNT; i++) {
        if (cluster->options.policy[i] && strcmp(cluster->action, "rebalance") != 0) {
            fprintf(stderr, "skein cluster: only rebalance takes --partitions, --replicas, "
                            "--read-replicas, --bytes-per-second and --moves\n");
            return false;
        }
    }
    return true;
}

/* A flag that these ignored would make them act on another cluster than was meant, or unasked. */
static bool
rebuild_fits(const struct cluster *cluster)
{
    const struct cluster_options *options = &cluster->options;
    if (!cluster->argument &&
        (options->replaces || options->makes_copy || options->reverts_access)) {
        fprintf(stderr,
                "skein cluster: only restore takes --replaces, --copy and --revert-access\n");
        return false;
    }
    if (options->nodes.folder && !options->json && !options->accept_loss &&
        (!options->data_dir || getenv("SKEIN_DATA")))
        return true;
    fprintf(stderr,
            "skein cluster: %s; to act on a whole cluster, run the command in a folder of skein "
            "setup, without --data, --json and --accept-loss\n",
            cluster->argument ? "skein snapshot restore restores a single data directory"
                              : "recover needs --data DIR");
    return false;
}

/* Without the flag these actions would do something else than was meant, and report success. */
static bool
has_misleading_flag(const struct cluster *cluster, const char *action, bool has_only_node_flag)
{
    bool may_name_node = strcmp(action, "stepdown") == 0 || strcmp(action, "invite") == 0;
    bool adds_voter = strcmp(action, "replace") == 0 || strcmp(action, "set") == 0 ||
                      strcmp(action, "promote") == 0 || strcmp(action, "attach") == 0;
    if (may_name_node && has_only_node_flag)
        fprintf(stderr, "skein cluster: only init takes --node; write: skein cluster %s NODE\n",
                action);
    else if (adds_voter && cluster->options.learner)
        fprintf(stderr, "skein cluster: only add and invite take --learner\n");
    else
        return false;
    return true;
}

struct job {
    struct cluster cluster;
    cluster_action_fn *run;
};

static int
cluster_main(void *arg)
{
    struct job *job = arg;
    struct progress_wait *wait = &job->cluster.wait;
    progress_wait_begin(wait, job->cluster.options.timeout_ns, flags_was_given("timeout-ms"));
    if (job->cluster.options.json)
        wait->bar.next_ns = SKEIN_NEVER;
    job->cluster.deadline_ns = wait->deadline_ns;
    if (job->cluster.operation && !cluster_leave_witness(&job->cluster))
        return cluster_refused(&job->cluster,
                               &(struct manage_result){.why = CLUSTER_ONLY_A_WITNESS});
    return job->run(&job->cluster);
}

int
cluster_run_step(const struct cluster_options *options, char **words, int count)
{
    static struct job job; /* the session goes on pointing to its nodes */
    struct cluster *cluster = &job.cluster;
    job = (struct job){.cluster = {.options = *options, .args = json_object()}};
    job.run = find_action(cluster, words[0], count - 1);
    skein_assert(job.run);
    int status = 0;
    if (strcmp(words[0], "recover-partition") == 0)
        job.run = cluster_recover_all;
    else
        status = read_arguments(cluster, words + 1, count - 1);
    if (status == 0)
        status = nodes_switch(&cluster->options.nodes) < 0 ? 1 : cluster_main(&job);
    json_decref(cluster->args);
    return status;
}

static int
run_job(struct job *job)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    struct cluster *cluster = &job->cluster;
    /* An interrupted restart gives its reservation back. */
    int rc = job->run == cluster_restart
                 ? skein_signals_open(&cluster->signals, signals, BASE_COUNT_OF(signals))
                 : 0;
    if (rc < 0) {
        fprintf(stderr, "skein cluster: cannot wait for signals: %s\n", skein_error_text(rc));
        return 1;
    }
    if (job->run == cluster_rebuild || job->run == cluster_remove_replaced)
        cluster->options.nodes.use = NODES_REBUILDS;
    else if (cluster->operation && strcmp(cluster->operation->method, "GET") != 0)
        cluster->options.nodes.use = NODES_CHANGES;
    int status = nodes_run("cluster", &cluster->options.nodes, cluster_main, job);
    skein_signals_close(cluster->signals);
    if (job->run == cluster_rebuild || job->run == cluster_inspect ||
        job->run == cluster_remove_replaced)
        return status;
    if (!cluster->operation)
        return node_restore_owner("skein cluster", cluster->options.data_dir, status);
    if (status == 0)
        cluster_update_folder(cluster);
    return status;
}

/* These work on a directory, and need no context. */
static bool
apply_context(struct cluster_options *options, char **words, int count)
{
    static const char *const local[] = {"init",      "recover",  "inspect",
                                        "set-aside", "put-back", "remove-replaced"};
    struct nodes *nodes = &options->nodes;
    for (size_t i = 0; i < BASE_COUNT_OF(local); i++)
        nodes->has_sought_context |= options->data_dir && strcmp(words[0], local[i]) == 0;
    return nodes_use_context("cluster", nodes) == 0 &&
           (!nodes->folder || cluster_resolve_names(nodes->folder, words, count));
}

int
cmd_cluster(int argc, char **argv)
{
    struct job job = {.run = NULL};
    struct cluster *cluster = &job.cluster;
    char **arguments;
    int count;
    bool has_node_flag = false; /* and not SKEIN_NODE, which may be meant for skein serve */
    for (int i = 1; i < argc; i++)
        has_node_flag |= strcmp(argv[i], "--node") == 0 || strncmp(argv[i], "--node=", 7) == 0;
    enum flags_outcome outcome =
        flags_parse(&cluster_command, argc - 1, argv + 1, &cluster->options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (has_misleading_flag(cluster, arguments[0], count == 1 && has_node_flag))
        return FLAGS_EXIT_USAGE;
    if (cluster->options.learner && strcmp(arguments[0], "add") == 0)
        arguments[0] = (char *)"learner";
    if (!apply_context(&cluster->options, arguments, count))
        return FLAGS_EXIT_USAGE;
    cluster->args = json_object();
    if (is_about_settings(arguments, count))
        job.run = find_setting_action(cluster, arguments, count);
    else if (strncmp(arguments[0], "record-", strlen("record-")) == 0 &&
             admin_operation_find(arguments[0]))
        job.run = find_backup_action(cluster, arguments, count);
    else if (strcmp(arguments[0], "restart") == 0)
        job.run = find_restart_action(cluster, arguments, count);
    else if (strcmp(arguments[0], "retry-entry") == 0)
        job.run = cluster_find_retry_action(cluster, arguments, count);
    else
        job.run = find_action(cluster, arguments[0], count - 1);
    int status = FLAGS_EXIT_USAGE;
    if (count == 2 && strcmp(arguments[0], "recover-partition") == 0 &&
        strcmp(arguments[1], "all") == 0)
        job.run = cluster_recover_all;
    bool has_own_arguments = job.run == cluster_recover_all || job.run == cluster_restart;
    cluster->argument = count > 1 ? arguments[1] : NULL;
    if (job.run == cluster_recover && !cluster->options.data_dir)
        job.run = cluster_rebuild;
    if (job.run && (job.run == cluster_rebuild ? rebuild_fits(cluster) : flags_fit(cluster)))
        status = has_own_arguments ? 0 : read_arguments(cluster, arguments + 1, count - 1);
    if (status == 0)
        status = run_job(&job);
    json_decref(cluster->args);
    return status;
}
