/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster partitions: fetching the map, and printing it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "base/units.h"
#include "skein/error.h"

/* The node itself waits for the root, and for partitions without a leader. */
#define ASK_NS (5000 * MS_NS)

int
cluster_fetch_map(struct cluster *cluster, json_t **out_map)
{
    int rc = -SKEIN_ENOTFOUND;
    *out_map = NULL;
    cluster->is_map_denied = false;
    struct tour tour = tour_begin(&cluster->options.nodes, cluster->leader_at, SKEIN_NEVER);
    do {
        struct manage_result result;
        json_t *map = cluster_ask(cluster, tour.at, "list-partitions", NULL, &result, ASK_NS);
        if (map) {
            json_decref(*out_map);
            *out_map = map;
            cluster->leader_at = tour.at;
        } else if (result.status > 0 && result.status < 500 && !*out_map) {
            cluster->is_map_denied = true;
            snprintf(cluster->note, sizeof(cluster->note), "%.383s", result.why);
            return -SKEIN_EREFUSED;
        } else {
            /* Without a code, the answer is not a node's, but perhaps a proxy's. */
            cluster->is_map_denied |= result.status == -EACCES && result.code[0];
            rc = result.status < 0 ? result.status : -SKEIN_ENOLEADER;
        }
    } while (!admin_is_true(*out_map, "current") && !tour_ends_round(&tour) && tour_next(&tour));
    if (!*out_map)
        snprintf(cluster->note, sizeof(cluster->note), "no node answers at --connect (%s)",
                 nodes_error_text(rc));
    return *out_map ? 0 : rc;
}

bool
cluster_lists_node(const json_t *partition, const char *name, uint64_t node)
{
    cluster_for_each (listed, partition, name)
        if ((uint64_t)json_integer_value(listed) == node)
            return true;
    return false;
}

bool
cluster_map_lacks_voters(const json_t *map)
{
    size_t wanted = (size_t)admin_integer(json_object_get(map, "policy"), "replicas");
    cluster_for_each (partition, map, "partitions")
        if (json_array_size(json_object_get(partition, "voters")) < wanted)
            return true;
    return false;
}

/* The map also settles when nothing more can be done, which must not read as good health. */
static const char *
describe_state(const json_t *map)
{
    if (!admin_is_true(map, "settled"))
        return "rebalancing";
    cluster_for_each (partition, map, "partitions")
        if (!admin_integer(partition, "leader"))
            return "settled, but a partition has no leader";
    cluster_for_each (host, map, "nodes")
        if (!admin_is_true(host, "up") && admin_integer(host, "replicas"))
            return "settled, but a node is down";
    return cluster_map_lacks_voters(map) ? "settled, but with too few replicas" : "settled";
}

static void
print_policy(const json_t *map)
{
    const json_t *policy = json_object_get(map, "policy");
    int64_t replicas = admin_integer(policy, "replicas");
    int64_t rate = admin_integer(policy, "bytes_per_second");
    printf("epoch %" PRId64 ", %s; replicas: ", admin_integer(map, "epoch"), describe_state(map));
    if (replicas)
        printf("%" PRId64, replicas);
    else
        printf("every node, up to %d", SKEIN_PARTITION_REPLICAS_MAX);
    printf("; read replicas: %" PRId64, admin_integer(policy, "read_replicas"));
    if (rate)
        printf("; copy rate: %" PRId64 " bytes/s", rate);
    printf("\n");
}

/* "1:0,2:1200,3:?": the entries that each replica lacks. */
static void
print_lag(const json_t *map, int64_t partition)
{
    const char *between = "";
    cluster_for_each (replica, map, "replicas") {
        int64_t lag = admin_integer_or(replica, "lag_entries", -1);
        if (admin_integer(replica, "partition") != partition || !cluster_replica_is_listed(replica))
            continue;
        printf("%s%" PRId64 ":", between, admin_integer(replica, "node"));
        between = ",";
        if (lag < 0 || cluster_field_is(replica, "state", "empty"))
            printf(lag < 0 ? "?" : "empty");
        else
            printf("%" PRId64, lag);
    }
    puts(between[0] ? "" : "-");
}

/* A column of @width: "1,2,3", or "-". */
static void
print_nodes(const json_t *partition, const char *name, int width)
{
    int count = 0;
    cluster_for_each (node, partition, name)
        count += printf("%s%" JSON_INTEGER_FORMAT, count ? "," : "", json_integer_value(node));
    printf("%-*s ", count < width ? width - count : 0, count ? "" : "-");
}

static const char *
text_or_dash(const json_t *object, const char *name)
{
    return admin_text(object, name)[0] ? admin_text(object, name) : "-";
}

static void
print_tables(const json_t *map)
{
    print_policy(map);
    printf("\n%-10s %-12s %-7s %-11s %-14s %-8s %-8s %s\n", "PARTITION", "SLOTS", "LEADER", "STATE",
           "VOTERS", "READERS", "LEAVING", "LAG");
    cluster_for_each (partition, map, "partitions") {
        char slots[48], leader[24] = "none";
        snprintf(slots, sizeof(slots), "%" PRId64 "-%" PRId64,
                 admin_integer(partition, "first_slot"), admin_integer(partition, "last_slot"));
        if (admin_integer(partition, "leader"))
            snprintf(leader, sizeof(leader), "%" PRId64, admin_integer(partition, "leader"));
        printf("%-10" PRId64 " %-12s %-7s %-11s ", admin_integer(partition, "id"), slots, leader,
               admin_text(partition, "state"));
        print_nodes(partition, "voters", 14);
        print_nodes(partition, "readers", 8);
        print_nodes(partition, "leaving", 8);
        print_lag(map, admin_integer(partition, "id"));
    }
    printf("\n%-5s %-7s %-22s %-10s %-9s %-4s %-7s %-9s %s\n", "NODE", "KIND", "CLIENTS", "ZONE",
           "STATE", "UP", "SHARE", "REPLICAS", "LEADS");
    cluster_for_each (host, map, "nodes") {
        char share[32];
        snprintf(share, sizeof(share), "%.1f%%",
                 100.0 * (double)admin_integer(host, "slots") / SKEIN_PARTITION_SLOT_COUNT);
        printf("%-5" PRId64 " %-7s %-22s %-10s %-9s %-4s %-7s %-9" PRId64 " %" PRId64 "\n",
               admin_integer(host, "node"), admin_is_true(host, "member") ? "member" : "data",
               text_or_dash(host, "client"), text_or_dash(host, "zone"), admin_text(host, "state"),
               admin_is_true(host, "up") ? "yes" : "no", share, admin_integer(host, "replicas"),
               admin_integer(host, "leads"));
    }
    cluster_print_replicas(map, false);
}

int
cluster_show_map(struct cluster *cluster)
{
    json_t *map;
    if (cluster_fetch_map(cluster, &map) < 0) {
        fprintf(stderr, "skein cluster: %s\n", cluster->note);
        return 1;
    }
    if (!admin_is_true(map, "current") && cluster_is_witness(cluster, cluster->leader_at)) {
        fprintf(stderr, "skein cluster: " CLUSTER_ONLY_A_WITNESS "\n");
        json_decref(map);
        return 1;
    }
    if (!admin_is_true(map, "current"))
        fprintf(stderr,
                "skein cluster: the root Raft group does not answer, so this may be out of date\n");
    if (cluster->options.json)
        cluster_print_json(map);
    else if (admin_is_true(map, "partitioned"))
        print_tables(map);
    else if (!admin_is_true(map, "current"))
        printf("This node has no partition map, and cannot tell whether the cluster has one.\n");
    else
        printf("The cluster is not partitioned: every node holds all keys.\n"
               "skein cluster rebalance partitions it.\n");
    json_decref(map);
    return 0;
}
