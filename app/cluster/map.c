/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster partitions: fetching the map, and printing it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "kv/route.h"
#include "skein/error.h"

/* The node itself waits for the root, and for partitions without a leader. */
#define ASK_NS (5000 * UINT64_C(1000000))

static bool
copy_line(const struct nodes_line *line, const char *key, char out[1024])
{
    snprintf(out, 1024, "%.*s", (int)line->value_bytes, line->value);
    return line->key_bytes == strlen(key) && memcmp(line->key, key, line->key_bytes) == 0;
}

bool
cluster_partition_parse(const struct nodes_line *line, struct cluster_partition *out)
{
    char text[1024];
    return copy_line(line, "partition", text) &&
           sscanf(text, "%u slots=%u-%u leader=%u state=%15s voters=%95s readers=%95s leaving=%95s",
                  &out->id, &out->first_slot, &out->last_slot, &out->leader, out->state,
                  out->voters, out->readers, out->leaving) == 8;
}

bool
cluster_host_parse(const struct nodes_line *line, struct cluster_host *out)
{
    char text[1024];
    out->zone[0] = '\0';
    return copy_line(line, "host", text) &&
           sscanf(text,
                  "%u address=%135s client=%135s member=%d up=%d state=%15s slots=%u replicas=%u "
                  "leads=%u zone=%63s",
                  &out->node, out->address, out->client, &out->is_member, &out->is_up, out->state,
                  &out->slot_count, &out->replica_count, &out->leader_count, out->zone) >= 9;
}

int
cluster_fetch_map(struct cluster *cluster, struct bytes *out_text)
{
    static const char *const argv[] = {"SKEIN", "PARTITIONS"};
    const struct nodes *nodes = &cluster->options.nodes;
    uint32_t first = cluster->leader_at;
    int rc = -SKEIN_ENOTFOUND;
    *out_text = (struct bytes){0};
    for (uint32_t i = 0; i < nodes->count && !nodes_number(*out_text, "current"); i++) {
        struct kv_reply reply = {.type = KV_REPLY_NULL};
        uint32_t at = (first + i) % nodes->count;
        rc = cluster_ask_within(cluster, at, BASE_COUNT_OF(argv), argv, &reply, ASK_NS);
        if (rc == 0 && reply.type == KV_REPLY_BULK) {
            bytes_unref(out_text);
            *out_text = bytes_ref(reply.text);
            cluster->leader_at = at;
        } else if (rc == 0 && !cluster_text_begins(reply.text, "NOTLEADER")) {
            rc = -SKEIN_EREFUSED;
            if (cluster_text_begins(reply.text, "ERR unknown subcommand"))
                snprintf(cluster->note, sizeof(cluster->note),
                         "a node runs a version without partitions; upgrade all nodes first");
            else
                snprintf(cluster->note, sizeof(cluster->note), "%.*s", (int)reply.text.count,
                         (const char *)reply.text.data);
        } else {
            rc = rc < 0 ? rc : -SKEIN_ENOLEADER;
        }
        kv_reply_deinit(&reply);
        if (rc == -SKEIN_EREFUSED && !out_text->count)
            return rc;
    }
    if (!out_text->count)
        snprintf(cluster->note, sizeof(cluster->note), "no node answers at --connect (%s)",
                 skein_error_text(rc));
    return out_text->count ? 0 : rc;
}

bool
cluster_map_lacks_voters(struct bytes text)
{
    uint64_t wanted = nodes_number(text, "policy_replicas");
    struct nodes_line line;
    struct cluster_partition p;
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_partition_parse(&line, &p))
            continue;
        uint64_t count = 1;
        for (const char *c = p.voters; *c; c++)
            count += *c == ',';
        if (count < wanted)
            return true;
    }
    return false;
}

/* The map also settles when nothing more can be done, which must not read as good health. */
static const char *
describe_state(struct bytes text)
{
    struct nodes_line line;
    struct cluster_partition p;
    struct cluster_host h;
    if (!nodes_number(text, "settled"))
        return "rebalancing";
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (cluster_partition_parse(&line, &p) && !p.leader)
            return "settled, but a partition has no leader";
        if (cluster_host_parse(&line, &h) && !h.is_up && h.replica_count)
            return "settled, but a node is down";
    }
    return cluster_map_lacks_voters(text) ? "settled, but with too few replicas" : "settled";
}

static void
print_policy(struct bytes text)
{
    uint64_t replicas = nodes_number(text, "policy_replicas");
    uint64_t rate = nodes_number(text, "policy_bytes_per_second");
    printf("epoch %" PRIu64 ", %s; replicas: ", nodes_number(text, "epoch"), describe_state(text));
    if (replicas)
        printf("%" PRIu64, replicas);
    else
        printf("every node, up to %d", SKEIN_PARTITION_REPLICAS_MAX);
    printf("; read replicas: %" PRIu64, nodes_number(text, "policy_read_replicas"));
    if (rate)
        printf("; copy rate: %" PRIu64 " bytes/s", rate);
    printf("\n");
}

/* "1:0,2:1200,3:?": the entries that each replica lacks. */
static const char *
format_lag(struct bytes text, unsigned partition, char out[512])
{
    struct nodes_line line;
    struct cluster_replica r;
    size_t count = 0;
    snprintf(out, 512, "-");
    for (size_t at = 0; count < 450 && nodes_next(text, NULL, &at, &line);) {
        if (!cluster_replica_parse(&line, &r) || r.partition != partition ||
            !cluster_replica_is_listed(&r))
            continue;
        count += (size_t)snprintf(out + count, 16, "%s%u:", count ? "," : "", r.node);
        if (r.lag_entries < 0 || strcmp(r.state, "empty") == 0)
            count += (size_t)snprintf(out + count, 8, r.lag_entries < 0 ? "?" : "empty");
        else
            count += (size_t)snprintf(out + count, 24, "%" PRId64, r.lag_entries);
    }
    return out;
}

static void
print_tables(struct bytes text)
{
    struct nodes_line line;
    struct cluster_partition p;
    struct cluster_host h;
    print_policy(text);
    printf("\n%-10s %-12s %-7s %-11s %-14s %-8s %-8s %s\n", "PARTITION", "SLOTS", "LEADER", "STATE",
           "VOTERS", "READERS", "LEAVING", "LAG");
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        char slots[24], leader[12] = "none", lag[512];
        if (!cluster_partition_parse(&line, &p))
            continue;
        snprintf(slots, sizeof(slots), "%u-%u", p.first_slot, p.last_slot);
        if (p.leader)
            snprintf(leader, sizeof(leader), "%u", p.leader);
        printf("%-10u %-12s %-7s %-11s %-14s %-8s %-8s %s\n", p.id, slots, leader, p.state,
               p.voters, p.readers, p.leaving, format_lag(text, p.id, lag));
    }
    printf("\n%-5s %-7s %-22s %-10s %-9s %-4s %-7s %-9s %s\n", "NODE", "KIND", "CLIENTS", "ZONE",
           "STATE", "UP", "SHARE", "REPLICAS", "LEADS");
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        char share[16];
        if (!cluster_host_parse(&line, &h))
            continue;
        snprintf(share, sizeof(share), "%.1f%%", 100.0 * h.slot_count / KV_SLOT_COUNT);
        printf("%-5u %-7s %-22s %-10s %-9s %-4s %-7s %-9u %u\n", h.node,
               h.is_member ? "member" : "data", h.client, h.zone[0] ? h.zone : "-", h.state,
               h.is_up ? "yes" : "no", share, h.replica_count, h.leader_count);
    }
    cluster_print_replicas(text, false);
}

static const char *
boolean(uint64_t value)
{
    return value ? "true" : "false";
}

/* "1,2,3" or "-" */
static void
print_json_list(const char *name, const char *list)
{
    printf(", \"%s\": [%.*s]", name, (int)strspn(list, "0123456789,"), list);
}

static void
print_json_text(const char *name, const char *text)
{
    printf(", \"%s\": ", name);
    if (text[0])
        cluster_print_string(text);
    else
        printf("null");
}

static void
print_json_count(const char *name, int64_t value)
{
    if (value < 0)
        printf(", \"%s\": null", name);
    else
        printf(", \"%s\": %" PRId64, name, value);
}

static void
print_json_replicas(struct bytes text)
{
    struct nodes_line line;
    struct cluster_replica r;
    const char *between = "";
    uint64_t best = nodes_number(text, "best_replica");
    printf(", \"replicas\": [");
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_replica_parse(&line, &r))
            continue;
        printf("%s\n  {\"partition\": %u, \"node\": %u, \"root\": %s", between, r.partition, r.node,
               boolean(r.is_root != 0));
        print_json_text("state", r.state);
        print_json_count("lag_entries", r.lag_entries);
        print_json_count("keys", r.key_count);
        printf(", \"last_term\": %" PRIu64 ", \"last_index\": %" PRIu64 "}", r.last_term,
               r.last_index);
        between = ",";
    }
    printf("\n]");
    print_json_count("best_replica", best ? (int64_t)best : -1);
}

void
cluster_print_map_json(struct bytes text)
{
    struct nodes_line line;
    struct cluster_partition p;
    struct cluster_host h;
    const char *between = "";
    printf("{\"partitioned\": %s, \"epoch\": %" PRIu64 ", \"current\": %s, \"settled\": %s, "
           "\"policy\": {\"partitions\": %" PRIu64 ", \"replicas\": %" PRIu64
           ", \"read_replicas\": %" PRIu64 ", \"bytes_per_second\": %" PRIu64
           ", \"moves\": %" PRIu64 "}, \"partitions\": [",
           boolean(nodes_number(text, "epoch")), nodes_number(text, "epoch"),
           boolean(nodes_number(text, "current")), boolean(nodes_number(text, "settled")),
           nodes_number(text, "policy_partitions"), nodes_number(text, "policy_replicas"),
           nodes_number(text, "policy_read_replicas"),
           nodes_number(text, "policy_bytes_per_second"), nodes_number(text, "policy_moves"));
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_partition_parse(&line, &p))
            continue;
        printf("%s\n  {\"id\": %u, \"first_slot\": %u, \"last_slot\": %u", between, p.id,
               p.first_slot, p.last_slot);
        printf(p.leader ? ", \"leader\": %u" : ", \"leader\": null", p.leader);
        print_json_text("state", p.state);
        print_json_list("voters", p.voters);
        print_json_list("readers", p.readers);
        print_json_list("leaving", p.leaving);
        printf("}");
        between = ",";
    }
    printf("\n], \"nodes\": [");
    between = "";
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_host_parse(&line, &h))
            continue;
        printf("%s\n  {\"node\": %u, \"member\": %s, \"up\": %s", between, h.node,
               boolean(h.is_member != 0), boolean(h.is_up != 0));
        print_json_text("state", h.state);
        print_json_text("address", h.address);
        print_json_text("client", strcmp(h.client, "-") == 0 ? "" : h.client);
        print_json_text("zone", h.zone);
        printf(", \"slots\": %u, \"replicas\": %u, \"leads\": %u}", h.slot_count, h.replica_count,
               h.leader_count);
        between = ",";
    }
    printf("\n]");
    print_json_replicas(text);
    printf("}\n");
}

int
cluster_show_map(struct cluster *cluster)
{
    struct bytes text;
    if (cluster_fetch_map(cluster, &text) < 0) {
        fprintf(stderr, "skein cluster: %s\n", cluster->note);
        return 1;
    }
    if (!nodes_number(text, "current"))
        fprintf(stderr, "skein cluster: the root does not answer, so this may be out of date\n");
    if (cluster->options.json)
        cluster_print_map_json(text);
    else if (nodes_number(text, "epoch"))
        print_tables(text);
    else if (!nodes_number(text, "current"))
        printf("This node has no partition map, and cannot tell whether the cluster has one.\n");
    else
        printf("The cluster is not partitioned: every node holds all keys.\n"
               "skein cluster rebalance partitions it.\n");
    bytes_unref(&text);
    return 0;
}
