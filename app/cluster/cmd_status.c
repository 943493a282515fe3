/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "app/backup/history/history.h"
#include "skein/shard.h"
#include "net/addr.h"
#include "skein/error.h"
#include "replica/membership/relays.h"

/* Extra time for get-cluster, because the node that is asked waits for the other nodes. */
#define VERDICT_NS (3000 * MS_NS)
/* How long to retry before reporting an outage. An election, as in a rolling restart, ends
 * sooner. */
#define ELECTION_NS (3000 * MS_NS)
#define PAUSE_NS (250 * MS_NS)

struct status_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    bool json;
};

struct status {
    struct status_options options;
    bool has_leader;
    /* The cluster id and the address of the first listed node that belongs to a cluster. */
    char cluster[40], cluster_addr[NET_ADDR_TEXT_BYTES];
    bool split;
    char waiting[192]; /* what a node says it waits for */
    json_t *map;       /* one node's result of list-partitions; may be NULL */
    json_t *history;   /* the result of describe-history; may be NULL */
    json_t *verdict;   /* the result of get-cluster; may be NULL */
};

static const struct flags_row rows[] = {
    NODES_CONNECT_ROW(struct status_options, "The nodes, separated by commas: client addresses, or "
                                             "http://, https:// or quic:// addresses "
                                             "of the management API."),
    {"timeout-ms", "MS", "2000",
     "How long to wait for each node. The default grows with the distances in the cluster.",
     flags_parse_number, FLAGS_FIELD(struct status_options, timeout_ns), 1, 3600000, 1000000},
    FLAGS_JSON_ROW(struct status_options, "Print every field of INFO skein as JSON."),
    NODES_API_ROWS(struct status_options),
    NODES_ACCESS_ROWS(struct status_options),
};

static const struct flags_command status_command = {
    .name = "status",
    .usage = "[--json] [OPTION...]",
    .summary = "show the state of each node, and the cluster's health",
    .details = "CURRENT counts the node's replicas that have every acknowledged write, out of all "
               "that it\n"
               "should have, and LAG counts the log entries that its remaining replicas lack.\n"
               "\n"
               "Exit status: 0 a listed node leads; 1 none leads, none answers, some keys are\n"
               "unavailable, or the nodes belong to different clusters. With relays, the leader "
               "need not be\n"
               "listed.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

/* Whether the value is a whole number that every JSON reader accepts: it has no leading zero and at
 * most 15 digits. */
static bool
is_number(const struct nodes_line *line)
{
    size_t digits = 0;
    while (digits < line->value_bytes && line->value[digits] >= '0' && line->value[digits] <= '9')
        digits++;
    return digits > 0 && digits <= 15 && digits == line->value_bytes &&
           (digits == 1 || line->value[0] != '0');
}

/* Asks a node for the fields of INFO skein, and adds them to @node. */
static int
ask_info(const struct skein_addr *addr, json_t *node, uint64_t deadline_ns)
{
    struct bytes text = {0};
    struct nodes_line line;
    int rc = nodes_info(addr, &text, deadline_ns);
    for (size_t at = 0; nodes_next(text, "skein", &at, &line);)
        json_object_setn_new(node, line.key, line.key_bytes,
                             is_number(&line) ? json_integer(strtoll(line.value, NULL, 10))
                                              : admin_json_bytes(line.value, line.value_bytes));
    bytes_unref(&text);
    return rc;
}

/* A data node passes on a member's view, in which the role and the log are not its own. */
static void
describe_data_node(const json_t *cluster, json_t *node)
{
    json_int_t number = admin_integer(cluster, "asked_node");
    json_t *keys = NULL;
    cluster_for_each (one, cluster, "data_nodes")
        if (admin_integer(one, "node") == number)
            keys = json_object_get(one, "keys");
    json_object_update_new(node,
                           json_pack("{s:I,s:s,s:i,s:i,s:i,s:O?}", "node", number, "role", "data",
                                     "term", 0, "commit", 0, "applied", 0, "keys", keys));
}

/* Asks the management API for those fields of INFO skein that every service has. */
static int
ask_api(uint32_t at, json_t *node, uint64_t deadline_ns)
{
    struct manage_result result;
    json_t *cluster = manage_ask(at, "get-cluster", NULL, &result, deadline_ns);
    json_int_t number = admin_integer(cluster, "node"), leader = admin_integer(cluster, "leader");
    json_t *keys = NULL;
    if (!cluster && strcmp(result.code, "witness") == 0)
        return NODES_EWITNESS;
    if (!cluster && strcmp(result.code, "loading") == 0) {
        json_object_set_new(node, "loading", admin_json_format("%s", result.why));
        return NODES_ELOADING;
    }
    if (!cluster)
        return result.status < 0 ? result.status : -SKEIN_EPROTO;
    cluster_for_each (member, cluster, "members")
        if (admin_integer(member, "node") == number)
            keys = json_object_get(member, "keys");
    json_object_update_new(node,
                           json_pack("{s:I,s:s,s:s,s:I,s:I,s:I,s:I,s:O?,s:s}", "node", number,
                                     "phase", admin_text(cluster, "phase"), "role",
                                     leader == number ? "leader" : "follower", "leader", leader,
                                     "term", (json_int_t)admin_integer(cluster, "term"), "commit",
                                     (json_int_t)admin_integer(cluster, "commit_index"), "applied",
                                     (json_int_t)admin_integer(cluster, "applied_index"), "keys",
                                     keys, "cluster_id", admin_text(cluster, "id")));
    if (admin_integer_or(cluster, "asked_node", number) != number)
        describe_data_node(cluster, node);
    json_decref(cluster);
    return 0;
}

/* The timeout of one request. An explicit --timeout-ms sets the fixed deadline_ns. The default sets
 * lan_ns, which grows with the network latency (patience.c). */
struct limit {
    uint64_t lan_ns, deadline_ns;
};

static struct limit
limit_of(const struct status *status, uint64_t extra_lan_ns)
{
    uint64_t timeout_ns = status->options.timeout_ns;
    if (!flags_was_given("timeout-ms"))
        return (struct limit){timeout_ns + extra_lan_ns, SKEIN_NEVER};
    return (struct limit){SKEIN_NEVER, skein_deadline_in(timeout_ns + patience_ns(extra_lan_ns))};
}

static json_t *
ask_informant(const struct status *status, uint32_t at, const char *operation,
              uint64_t extra_lan_ns)
{
    struct manage_result result;
    struct limit limit = limit_of(status, extra_lan_ns);
    return manage_ask_within(at, operation, NULL, &result, limit.lan_ns, limit.deadline_ns);
}

struct question {
    const struct nodes *nodes;
    uint32_t at;
    json_t *node;
    uint64_t deadline_ns;
    int rc;
};

static void
ask_fields(void *arg)
{
    struct question *q = arg;
    q->rc = q->nodes->path == NODES_RESP ? ask_info(&q->nodes->list[q->at], q->node, q->deadline_ns)
                                         : ask_api(q->at, q->node, q->deadline_ns);
}

/* **Returns** the node's element of the JSON output. */
static json_t *
ask_node(const struct status *status, uint32_t at, int *out_rc)
{
    const struct nodes *nodes = &status->options.nodes;
    struct limit limit = limit_of(status, 0);
    char addr[NET_ADDR_TEXT_BYTES] = REPLICA_PLACE_RELAY;
    if (nodes->list[at].port != 0)
        net_addr_format(&nodes->list[at], addr);
    json_t *node = json_pack("{s:s,s:s,s:b}", "address", addr, "connect",
                             nodes_name(&nodes->list[at]).text, "reachable", true);
    struct question question = {nodes, at, node, limit.deadline_ns};
    if (limit.lan_ns == SKEIN_NEVER)
        ask_fields(&question);
    else if (!patience_run(at, limit.lan_ns, ask_fields, &question) && question.rc < 0)
        question.rc = -SKEIN_ETIMEDOUT;
    *out_rc = question.rc;
    if (*out_rc == NODES_ELOADING && nodes->path == NODES_RESP)
        json_object_set_new(node, "loading", admin_json_format("%s", nodes_error_text(*out_rc)));
    if (*out_rc < 0)
        json_object_update_new(
            node, json_pack("{s:b,s:s}", "reachable", false, "error", skein_error_name(*out_rc)));
    return node;
}

static struct cluster_tally
tally_of(const struct status *status, const json_t *node)
{
    return cluster_tally_replicas(status->map, admin_integer(node, "node"));
}

static void
print_json(const struct status *status, json_t *nodes)
{
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        struct cluster_tally tally = tally_of(status, json_array_get(nodes, i));
        if (tally.count > tally.unknown_count)
            json_object_update_new(json_array_get(nodes, i),
                                   json_pack("{s:i,s:i,s:i,s:I}", "replicas", (int)tally.count,
                                             "replicas_current", (int)tally.current_count,
                                             "replicas_quarantined", (int)tally.quarantined_count,
                                             "lag_entries", (json_int_t)tally.lag_entries));
    }
    json_t *all = json_pack("{s:O}", "nodes", nodes);
    static const char *const fields[] = {"health", "failures_tolerated", "missing_copies",
                                         "problems", "work"};
    for (size_t i = 0; i < BASE_COUNT_OF(fields); i++)
        if (json_object_get(status->verdict, fields[i]))
            json_object_set(all, fields[i], json_object_get(status->verdict, fields[i]));
    if (json_array_size(json_object_get(status->verdict, "links")) > 0) {
        json_object_set(all, "links", json_object_get(status->verdict, "links"));
        json_object_set(all, "nodes_without_udp",
                        json_object_get(status->verdict, "nodes_without_udp"));
    }
    /* Remove the key "node" from the problems, and rename it in the tasks, because scripts search
     * the output for that key to find the nodes' numbers. */
    json_t *problems = json_object_get(all, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++)
        json_object_del(json_array_get(problems, i), "node");
    json_t *work = json_object_get(all, "work");
    for (size_t i = 0; i < json_array_size(work); i++) {
        json_t *task = json_array_get(work, i);
        json_object_set(task, "on", json_object_get(task, "node"));
        json_object_del(task, "node");
    }
    if (status->history)
        json_object_set(all, "history_from_ms", json_object_get(status->history, "from_ms"));
    json_object_set(all, "places", json_object_get(status->history, "places"));
    json_object_set(all, "rehearsals", json_object_get(status->history, "rehearsals"));
    cluster_print_json(all);
    json_decref(all);
}

static void
print_row(const struct status *status, const json_t *node, int rc)
{
    char current[24] = "-", lag[24] = "-", keys[24] = "-";
    struct cluster_tally tally = tally_of(status, node);
    if (tally.count > tally.unknown_count) {
        snprintf(current, sizeof(current), "%u/%u", tally.current_count, tally.count);
        snprintf(lag, sizeof(lag), "%" PRIu64, tally.lag_entries);
    }
    if (!json_is_null(json_object_get(node, "keys"))) /* a service need not count its keys */
        snprintf(keys, sizeof(keys), "%" PRId64, admin_integer(node, "keys"));
    if (rc < 0) {
        printf("%-15s %-4s ", admin_text(node, "connect"), "-");
        manage_print_text(rc == NODES_ELOADING ? admin_text(node, "loading") : nodes_error_text(rc),
                          0);
        putchar('\n');
        return;
    }
    printf("%-15s %-4" PRId64 " %-8s %-10s %-6" PRId64 " %-5" PRId64 " %-9" PRId64 " %-9" PRId64
           " %-9s %-7s %s\n",
           admin_text(node, "connect"), admin_integer(node, "node"), admin_text(node, "phase"),
           admin_text(node, "role"), admin_integer(node, "leader"), admin_integer(node, "term"),
           admin_integer(node, "commit"), admin_integer(node, "applied"), keys, current, lag);
}

static void
print_replica_notes(const struct status *status, const json_t *node)
{
    struct cluster_tally tally = tally_of(status, node);
    int64_t number = admin_integer(node, "node");
    if (tally.current_count + tally.unknown_count < tally.count)
        printf("\nnode %" PRId64 " has not caught up: %u of its %u replicas are current\n", number,
               tally.current_count, tally.count);
    if (tally.quarantined_count)
        printf("\nnode %" PRId64 " has quarantined %u of its replicas; see skein cluster "
               "partitions\n",
               number, tally.quarantined_count);
}

static void
print_copy_lag(const json_t *verdict, const char *list)
{
    cluster_for_each (node, verdict, list) {
        int64_t seconds = admin_integer_or(node, "copy_lag_seconds", -1);
        if (seconds >= 0)
            printf("the copy on node %" PRId64 " is at most %" PRId64 " s behind\n",
                   admin_integer(node, "node"), seconds);
    }
}

static void
print_links(const json_t *verdict)
{
    if (json_array_size(json_object_get(verdict, "links")) > 0)
        printf("\n%-11s PATH\n", "LINK");
    cluster_for_each (link, verdict, "links") {
        char pair[48];
        snprintf(pair, sizeof(pair), "%" PRId64 "-%" PRId64, admin_integer(link, "from"),
                 admin_integer(link, "to"));
        printf("%-11s ", pair);
        manage_print_text(admin_text(link, "path"), 0);
        putchar('\n');
    }
    cluster_for_each (number, verdict, "nodes_without_udp")
        printf("node %" PRId64 " reaches its relays by TCP, because UDP does not pass\n",
               (int64_t)json_integer_value(number));
}

static void
print_verdict(const json_t *verdict)
{
    printf("\nhealth: ");
    manage_print_text(admin_text(verdict, "health"), 0);
    if (json_object_get(verdict, "failures_tolerated"))
        printf("; failures tolerated: %" PRId64, admin_integer(verdict, "failures_tolerated"));
    putchar('\n');
    cluster_for_each (problem, verdict, "problems") {
        printf("  ");
        manage_print_text(admin_text(problem, "severity"), 0);
        printf(": ");
        manage_print_text(admin_text(problem, "message"), 0);
        if (admin_text(problem, "fix")[0])
            printf("\n    fix: ");
        manage_print_text(admin_text(problem, "fix"), 0);
        putchar('\n');
    }
    cluster_for_each (task, verdict, "work") {
        char what[128], figures[PROGRESS_TEXT_BYTES];
        printf("%s: %s\n", progress_describe(task, what),
               progress_format((uint64_t)admin_integer(task, "done_bytes"),
                               (uint64_t)admin_integer(task, "total_bytes"),
                               admin_integer_or(task, "seconds_left", -1), figures));
    }
    print_copy_lag(verdict, "members");
    print_copy_lag(verdict, "data_nodes");
    cluster_for_each (standby, verdict, "standbys") {
        printf("the standby that gossips at ");
        manage_print_text(admin_text(standby, "address"), 0);
        printf(" serves no clients until it is needed\n");
    }
}

static void
print_table(const struct status *status, const json_t *nodes, const int *results)
{
    printf("%-15s %-4s %-8s %-10s %-6s %-5s %-9s %-9s %-9s %-7s %s\n", "ADDRESS", "NODE", "PHASE",
           "ROLE", "LEADER", "TERM", "COMMIT", "APPLIED", "KEYS", "CURRENT", "LAG");
    for (size_t i = 0; i < json_array_size(nodes); i++)
        print_row(status, json_array_get(nodes, i), results[i]);
    if (status->waiting[0])
        printf("\n%s\n", status->waiting);
    for (size_t i = 0; i < json_array_size(nodes); i++)
        print_replica_notes(status, json_array_get(nodes, i));
    print_links(status->verdict);
    if (status->verdict)
        print_verdict(status->verdict);
    if (status->history)
        history_print_reach(status->history);
    history_print_places(status->history);
}

static void
note_cluster(struct status *status, const json_t *node)
{
    const char *id = admin_text(node, "cluster_id"), *addr = admin_text(node, "connect");
    if (id[strspn(id, "0")] == '\0') /* unreachable, or not yet a member */
        return;
    if (!status->cluster[0]) {
        snprintf(status->cluster, sizeof(status->cluster), "%s", id);
        snprintf(status->cluster_addr, sizeof(status->cluster_addr), "%s", addr);
    } else if (strcmp(id, status->cluster) != 0) {
        status->split = true;
        fprintf(stderr,
                "skein status: %s and %s belong to different clusters and do not share data; "
                "correct --connect, or stop the node that does not belong\n",
                status->cluster_addr, addr);
    }
}

/* Suggests the management API if an address accepts the connection but does not speak RESP, as a
 * service's own port and --http do. */
static void
suggest_api(const struct nodes *nodes, const int *results)
{
    bool is_foreign = false;
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (results[i] == 0)
            return;
        is_foreign |= results[i] == -SKEIN_ETIMEDOUT || results[i] == -SKEIN_EPROTO ||
                      results[i] == -SKEIN_EEOF;
    }
    if (is_foreign && nodes->path == NODES_RESP)
        fprintf(stderr, "skein status: no address answered as a node of the store; for another "
                        "service, give its --http address as --connect http://HOST:PORT\n");
}

static bool
is_unavailable(const struct status *status)
{
    return cluster_field_is(status->verdict, "health", "unavailable");
}

/* Whether asking again may find a leader. The nodes are asked in turn, so leadership may also
 * have moved from a node that was not yet asked to a node that already was. */
static bool
may_be_electing(const json_t *nodes)
{
    bool any_runs = false, is_in_doubt = false;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        int64_t leader = admin_integer(node, "leader");
        if (cluster_field_is(node, "role", "data"))
            continue;
        any_runs |= cluster_field_is(node, "phase", "running");
        is_in_doubt |= leader == 0; /* the leader is also 0 for an unreachable node */
        for (size_t k = 0; k < json_array_size(nodes); k++)
            is_in_doubt |= leader == admin_integer(json_array_get(nodes, k), "node");
    }
    return any_runs && is_in_doubt;
}

/* Asks all nodes, and replaces the results of any earlier call. */
static void
look(struct status *status, json_t *nodes, int results[NODES_MAX])
{
    uint32_t informant = NODES_MAX;
    json_array_clear(nodes);
    json_decref(status->map);
    json_decref(status->verdict);
    json_decref(status->history);
    status->map = status->verdict = status->history = NULL;
    status->has_leader = false;
    status->waiting[0] = '\0';
    for (uint32_t i = 0; i < status->options.nodes.count; i++) {
        json_t *node = ask_node(status, i, &results[i]);
        json_array_append_new(nodes, node);
        if (admin_text(node, "waiting_for")[0])
            snprintf(status->waiting, sizeof(status->waiting), "node %" PRId64 " waits for %.127s",
                     admin_integer(node, "node"), admin_text(node, "waiting_for"));
        note_cluster(status, node);
        bool leads = cluster_field_is(node, "role", "leader");
        bool knows = admin_integer(node, "leader") || cluster_field_is(node, "role", "data");
        status->has_leader |= leads;
        if (leads || (informant == NODES_MAX && knows))
            informant = i;
    }
    if (informant < NODES_MAX && !status->split)
        status->map = ask_informant(status, informant, "list-partitions", 0);
    for (uint32_t i = 0; informant == NODES_MAX && i < json_array_size(nodes); i++)
        if (results[i] == 0)
            informant = i;
    /* The verdict stays NULL if the user may only run
     * INFO. */
    if (informant < NODES_MAX && !status->split)
        status->verdict = ask_informant(status, informant, "get-cluster", VERDICT_NS);
    /* If the cluster uses relays, accept a leader that is not in --connect, because its client port
     * may be behind a NAT. Only such a cluster lists its links. */
    if (json_array_size(json_object_get(status->verdict, "links")) > 0)
        status->has_leader |= admin_integer(status->verdict, "leader") != 0;
    if (status->verdict && !is_unavailable(status))
        status->history = ask_informant(status, informant, "describe-history", 0);
}

static bool
may_recover(const struct status *status, const json_t *nodes)
{
    if (status->split)
        return false;
    return status->has_leader ? is_unavailable(status) : may_be_electing(nodes);
}

/* Prints the reason for the exit status, as the table may look healthy and --json has no prose. */
static void
explain_failure(const struct status *status, const json_t *nodes)
{
    int64_t leader = 0;
    bool is_reached = false, is_loading = false;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        is_reached |= admin_is_true(json_array_get(nodes, i), "reachable");
        is_loading |= json_object_get(json_array_get(nodes, i), "loading") != NULL;
        leader = leader ? leader : admin_integer(json_array_get(nodes, i), "leader");
    }
    fflush(stdout);
    if (status->split || (!is_reached && nodes_denied())) /* these have been reported */
        return;
    if (!is_reached && is_loading)
        fprintf(stderr, "skein status: no node at --connect has loaded its data yet\n");
    else if (!is_reached)
        fprintf(stderr, "skein status: no node answers at --connect\n");
    else if (is_unavailable(status))
        fprintf(stderr, "skein status: the cluster is unavailable; the listed problems say why\n");
    else if (leader)
        fprintf(stderr,
                "skein status: no node at --connect leads; node %" PRId64
                " does, so add its address\n",
                leader);
    else
        fprintf(stderr, "skein status: no node at --connect leads; list every member there\n");
}

static int
status_main(void *arg)
{
    struct status *status = arg;
    int results[NODES_MAX] = {0};
    json_t *nodes = json_array();
    look(status, nodes, results);
    uint64_t until_ns = 0;
    for (uint32_t i = 0; i < status->options.nodes.count && !until_ns; i++)
        if (results[i] == 0 && may_recover(status, nodes))
            until_ns = skein_deadline_in(patience_ask_ns(i, ELECTION_NS));
    if (!until_ns)
        until_ns = skein_deadline_in(ELECTION_NS);
    while (may_recover(status, nodes) && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        look(status, nodes, results);
    bool serves = status->has_leader && !status->split && !is_unavailable(status);
    if (status->options.json) {
        print_json(status, nodes);
    } else {
        print_table(status, nodes, results);
        suggest_api(&status->options.nodes, results);
    }
    if (!serves)
        explain_failure(status, nodes);
    json_decref(nodes);
    json_decref(status->map);
    json_decref(status->verdict);
    json_decref(status->history);
    return serves ? 0 : 1;
}

int
cmd_status(int argc, char **argv)
{
    struct status status = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&status_command, argc - 1, argv + 1, &status.options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    return nodes_run("status", &status.options.nodes, status_main, &status);
}
