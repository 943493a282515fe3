/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "app/json.h"
#include "app/client/nodes.h"
#include "skein/shard.h"
#include "net/addr.h"
#include "skein/error.h"

struct status_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    bool json;
};

struct status {
    struct status_options options;
    bool first;
    bool has_leader;
    char cluster[40], cluster_addr[NET_ADDR_TEXT_BYTES]; /* of the first node that has one */
    bool split;
    char waiting[192];     /* what a node says it waits for */
    struct bytes replicas; /* one node's reply to SKEIN PARTITIONS; may be empty */
};

static const struct flags_row rows[] = {
    {"connect", "LIST", NODES_DEFAULT, "Client addresses of the nodes, separated by commas.",
     nodes_parse, FLAGS_FIELD(struct status_options, nodes)},
    {"timeout-ms", "MS", "2000", "How long to wait for each node.", flags_parse_number,
     FLAGS_FIELD(struct status_options, timeout_ns), 1, 3600000, 1000000},
    {"json", NULL, NULL, "Print every field of INFO skein as JSON.", flags_parse_switch,
     FLAGS_FIELD(struct status_options, json)},
    NODES_API_ROWS(struct status_options),
    NODES_ACCESS_ROWS(struct status_options),
};

static const struct flags_command status_command = {
    .name = "status",
    .usage = "[--json] [OPTION...]",
    .summary = "show the state of each node",
    .details =
        "CURRENT counts the node's replicas that have every acknowledged write, of all that it\n"
        "should have, and LAG the log entries that the others lack.\n\nExit status: 0 a node "
        "leads; 1 no node leads, none answers, or the nodes belong "
        "to\ndifferent clusters.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

/* A plain whole number that every JSON reader takes: no leading zero, at most 15 digits. */
static bool
is_number(const struct nodes_line *line)
{
    size_t digits = 0;
    while (digits < line->value_bytes && line->value[digits] >= '0' && line->value[digits] <= '9')
        digits++;
    return digits > 0 && digits <= 15 && digits == line->value_bytes &&
           (digits == 1 || line->value[0] != '0');
}

static struct cluster_tally
tally_of(const struct status *status, struct bytes info)
{
    return cluster_tally_replicas(status->replicas, (unsigned)nodes_number(info, "node"));
}

static void
print_json(struct status *status, const char *addr, int rc, struct bytes text)
{
    struct nodes_line line;
    size_t at = 0;
    printf("%s\n  {\"address\": \"%s\", \"reachable\": %s", status->first ? "" : ",", addr,
           rc == 0 ? "true" : "false");
    if (rc < 0)
        printf(", \"error\": \"%s\"", skein_error_name(rc));
    while (rc == 0 && nodes_next(text, "skein", &at, &line)) {
        printf(", ");
        json_print(line.key, line.key_bytes);
        printf(": ");
        if (is_number(&line))
            printf("%.*s", (int)line.value_bytes, line.value);
        else
            json_print(line.value, line.value_bytes);
    }
    struct cluster_tally tally = tally_of(status, text);
    if (tally.count > tally.unknown_count)
        printf(", \"replicas\": %u, \"replicas_current\": %u, \"replicas_quarantined\": %u, "
               "\"lag_entries\": %" PRIu64,
               tally.count, tally.current_count, tally.quarantined_count, tally.lag_entries);
    printf("}");
}

static void
print_row(struct status *status, const char *addr, int rc, struct bytes text)
{
    char phase[24], role[24], current[24] = "-", lag[24] = "-";
    struct cluster_tally tally = tally_of(status, text);
    if (tally.count > tally.unknown_count) {
        snprintf(current, sizeof(current), "%u/%u", tally.current_count, tally.count);
        snprintf(lag, sizeof(lag), "%" PRIu64, tally.lag_entries);
    }
    if (status->first)
        printf("%-15s %-4s %-8s %-10s %-6s %-5s %-9s %-9s %-9s %-7s %s\n", "ADDRESS", "NODE",
               "PHASE", "ROLE", "LEADER", "TERM", "COMMIT", "APPLIED", "KEYS", "CURRENT", "LAG");
    if (rc < 0) {
        printf("%-15s %-4s %s\n", addr, "-", skein_error_text(rc));
        return;
    }
    printf("%-15s %-4" PRIu64 " %-8s %-10s %-6" PRIu64 " %-5" PRIu64 " %-9" PRIu64 " %-9" PRIu64
           " %-9" PRIu64 " %-7s %s\n",
           addr, nodes_number(text, "node"), nodes_text(text, "phase", phase, sizeof(phase)),
           nodes_text(text, "role", role, sizeof(role)), nodes_number(text, "leader"),
           nodes_number(text, "term"), nodes_number(text, "commit"), nodes_number(text, "applied"),
           nodes_number(text, "keys"), current, lag);
}

static void
note_waiting(struct status *status, struct bytes text)
{
    char waiting_for[128];
    nodes_text(text, "waiting_for", waiting_for, sizeof(waiting_for));
    if (waiting_for[0])
        snprintf(status->waiting, sizeof(status->waiting), "node %" PRIu64 " waits for %s",
                 nodes_number(text, "node"), waiting_for);
}

static void
note_cluster(struct status *status, const char *addr, struct bytes text)
{
    char id[sizeof(status->cluster)];
    nodes_text(text, "cluster_id", id, sizeof(id));
    if (id[strspn(id, "0")] == '\0') /* unreachable, or not yet a member */
        return;
    if (!status->cluster[0]) {
        memcpy(status->cluster, id, sizeof(id));
        snprintf(status->cluster_addr, sizeof(status->cluster_addr), "%s", addr);
    } else if (strcmp(id, status->cluster) != 0) {
        status->split = true;
        fprintf(stderr,
                "skein status: %s and %s belong to different clusters and do not share data; "
                "correct --connect, or stop the node that does not belong\n",
                status->cluster_addr, addr);
    }
}

static void
print_replica_notes(const struct status *status, struct bytes info)
{
    struct cluster_tally tally = tally_of(status, info);
    uint64_t node = nodes_number(info, "node");
    if (tally.current_count + tally.unknown_count < tally.count)
        printf("\nnode %" PRIu64 " has not caught up: %u of its %u replicas are current\n", node,
               tally.current_count, tally.count);
    if (tally.quarantined_count)
        printf("\nnode %" PRIu64 " has quarantined %u of its replicas; see skein cluster "
               "partitions\n",
               node, tally.quarantined_count);
}

static void
ask_replicas(struct status *status, const struct skein_addr *addr)
{
    static const char *const argv[] = {"SKEIN", "PARTITIONS"};
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    if (nodes_call(addr, BASE_COUNT_OF(argv), argv, &reply,
                   skein_deadline_in(status->options.timeout_ns)) == 0 &&
        reply.type == KV_REPLY_BULK)
        status->replicas = bytes_ref(reply.text);
    kv_reply_deinit(&reply);
}

static int
status_main(void *arg)
{
    struct status *status = arg;
    const struct nodes *nodes = &status->options.nodes;
    struct bytes texts[BASE_COUNT_OF(nodes->list)] = {0};
    int results[BASE_COUNT_OF(nodes->list)] = {0};
    const struct skein_addr *informant = NULL;
    char addr[NET_ADDR_TEXT_BYTES], role[24];
    for (uint32_t i = 0; i < nodes->count; i++) {
        results[i] =
            nodes_info(&nodes->list[i], &texts[i], skein_deadline_in(status->options.timeout_ns));
        note_waiting(status, texts[i]);
        note_cluster(status, net_addr_format(&nodes->list[i], addr), texts[i]);
        bool leads = strcmp(nodes_text(texts[i], "role", role, sizeof(role)), "leader") == 0;
        status->has_leader |= leads;
        if (leads ||
            (!informant && (nodes_number(texts[i], "leader") || strcmp(role, "data") == 0)))
            informant = &nodes->list[i];
    }
    if (informant && !status->split)
        ask_replicas(status, informant);
    if (status->options.json)
        printf("{\"nodes\": [");
    for (uint32_t i = 0; i < nodes->count; i++) {
        status->first = i == 0;
        (status->options.json ? print_json : print_row)(
            status, net_addr_format(&nodes->list[i], addr), results[i], texts[i]);
    }
    if (status->options.json)
        printf("\n]}\n");
    else if (status->waiting[0])
        printf("\n%s\n", status->waiting);
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (!status->options.json)
            print_replica_notes(status, texts[i]);
        bytes_unref(&texts[i]);
    }
    bytes_unref(&status->replicas);
    return status->has_leader && !status->split ? 0 : 1;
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
