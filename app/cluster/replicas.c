/* SPDX-License-Identifier: Apache-2.0 */
/* What the replicas hold: for a recovery, and for skein cluster can-stop. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "base/units.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The node itself waits for the root, for leaders and for other nodes. */
#define ASK_NS (8000 * MS_NS)
#define PAUSE_NS (200 * MS_NS)

bool
cluster_replica_is_listed(const json_t *replica)
{
    return !cluster_field_is(replica, "state", "unlisted") &&
           !cluster_field_is(replica, "state", "quarantined");
}

struct cluster_tally
cluster_tally_replicas(const json_t *map, int64_t node)
{
    struct cluster_tally tally = {0};
    cluster_for_each (replica, map, "replicas") {
        if (admin_integer(replica, "node") != node)
            continue;
        tally.quarantined_count += cluster_field_is(replica, "state", "quarantined");
        if (!cluster_replica_is_listed(replica))
            continue;
        tally.count++;
        tally.current_count += cluster_field_is(replica, "state", "current");
        tally.unknown_count += cluster_field_is(replica, "state", "unknown");
        tally.lag_entries += (uint64_t)admin_integer(replica, "lag_entries");
    }
    return tally;
}

static const char *
figure(int64_t value, char out[24])
{
    snprintf(out, 24, "%" PRId64, value);
    return value < 0 ? "-" : out;
}

void
cluster_print_replicas(const json_t *map, bool all)
{
    bool is_first = true;
    cluster_for_each (replica, map, "replicas") {
        char lag[24], keys[24], term[24], index[24], name[32];
        int64_t last_index = admin_integer(replica, "last_index");
        if (!all && cluster_field_is(replica, "state", "current"))
            continue;
        if (is_first)
            printf("%s%-10s %-5s %-12s %-10s %-10s %-10s %s\n", all ? "" : "\n", "PARTITION",
                   "NODE", "REPLICA", "LAG", "KEYS", "LAST TERM", "LAST INDEX");
        is_first = false;
        snprintf(name, sizeof(name), "%" PRId64 "%s", admin_integer(replica, "partition"),
                 admin_is_true(replica, "root") ? " (root)" : "");
        printf("%-10s %-5" PRId64 " %-12s %-10s %-10s %-10s %s\n", name,
               admin_integer(replica, "node"), admin_text(replica, "state"),
               figure(admin_integer_or(replica, "lag_entries", -1), lag),
               figure(admin_integer_or(replica, "keys", -1), keys),
               figure(last_index ? admin_integer(replica, "last_term") : -1, term),
               figure(last_index ? last_index : -1, index));
    }
    if (admin_integer(map, "best_replica"))
        printf("\nNode %" PRId64 " has the best replica.\n", admin_integer(map, "best_replica"));
}

bool
cluster_show_partition(struct cluster *cluster)
{
    json_t *args = json_pack("{s:O}", "partition", json_object_get(cluster->args, "partition"));
    json_t *map = NULL;
    bool exists = true;
    struct tour tour = tour_begin(&cluster->options.nodes, cluster->leader_at, SKEIN_NEVER);
    do {
        struct manage_result result;
        map = cluster_ask(cluster, tour.at, "list-partitions", args, &result, ASK_NS);
        exists = result.status != 404;
        if (!exists)
            snprintf(cluster->note, sizeof(cluster->note), "%.383s", result.why);
    } while (!map && exists && !nodes_denied() && !tour_ends_round(&tour) && tour_next(&tour));
    if (map && cluster->options.json)
        cluster_print_json(map);
    else if (map)
        cluster_print_replicas(map, true);
    json_decref(map);
    json_decref(args);
    fflush(stdout);
    return exists;
}

static bool
reserves(const struct cluster *cluster)
{
    return cluster->options.reserve || strcmp(cluster->action, "reserve-stop") == 0;
}

/* The arguments of restart include some that a node would refuse. */
static json_t *
ask_plainly(struct cluster *cluster, uint32_t at, struct manage_result *out_result)
{
    json_t *args = json_pack("{s:O}", "node", json_object_get(cluster->args, "node"));
    json_t *answer = cluster_ask(cluster, at, "can-stop", args, out_result, ASK_NS);
    json_decref(args);
    return answer;
}

static json_t *
ask_node(struct cluster *cluster, uint32_t at, struct manage_result *out_result)
{
    if (!reserves(cluster))
        return ask_plainly(cluster, at, out_result);
    json_t *args = json_pack("{s:O,s:I,s:O*}", "node", json_object_get(cluster->args, "node"),
                             "valid_seconds", (json_int_t)cluster->options.reserve_s, "exclusive",
                             json_object_get(cluster->args, "exclusive"));
    json_t *answer = cluster_ask(cluster, at, "reserve-stop", args, out_result, CLUSTER_ORDER_NS);
    json_decref(args);
    return answer;
}

/* Whether the node says that it has no leader. It may be cut off, and then takes all others for
 * lost. */
static bool
lacks_leader(struct cluster *cluster, uint32_t at)
{
    json_t *view = cluster_members(cluster, at);
    bool lacks = view && admin_integer(view, "leader") == 0;
    json_decref(view);
    return lacks;
}

int
cluster_ask_can_stop(struct cluster *cluster)
{
    char *note = cluster->note;
    bool has_no = false; /* a node without a leader has refused, and the note has its reason */
    for (uint32_t at = 0; at < cluster->options.nodes.count && !nodes_denied(); at++) {
        struct manage_result result;
        json_t *answer = ask_node(cluster, at, &result);
        if (answer) {
            bool can_stop = admin_is_true(answer, "can_stop");
            snprintf(note, sizeof(cluster->note), "%s", admin_text(answer, "reason"));
            json_decref(answer);
            if (can_stop)
                return 0;
            has_no = at + 1 < cluster->options.nodes.count && lacks_leader(cluster, at);
            if (!has_no)
                return -SKEIN_EAGAIN;
        }
        if (has_no)
            continue;
        if (result.status > 0)
            snprintf(note, sizeof(cluster->note), "%.383s", result.why);
        else if (!note[0])
            snprintf(note, sizeof(cluster->note), "no node answers at --connect (%s)",
                     skein_error_text(result.status));
        if (result.status > 0 && result.status < 500)
            return -SKEIN_EREFUSED;
    }
    return nodes_denied() && !has_no ? -SKEIN_EREFUSED : -SKEIN_EAGAIN;
}

static void
note_yes(struct cluster *cluster)
{
    int64_t node = admin_integer(cluster->args, "node");
    char reason[200];
    snprintf(reason, sizeof(reason), "%.199s", cluster->note);
    if (!reserves(cluster))
        snprintf(cluster->note, sizeof(cluster->note), "node %" PRId64 " can be stopped now", node);
    else if (reason[0])
        snprintf(cluster->note, sizeof(cluster->note),
                 "node %" PRId64
                 " can be stopped now, but nothing is reserved, so work on one node "
                 "at a time: %s",
                 node, reason);
    else
        snprintf(cluster->note, sizeof(cluster->note),
                 "node %" PRId64 " can be stopped now, and is reserved until it is back, for at "
                 "most %" PRIu64 " s",
                 node, cluster->options.reserve_s);
}

int
cluster_release_stop(struct cluster *cluster)
{
    struct manage_result result;
    json_t *answer = cluster_ask_leader(cluster, &result);
    if (!answer)
        return result.status < 0 ? 1 : cluster_refused(cluster, &result);
    json_decref(answer);
    snprintf(cluster->note, sizeof(cluster->note), "node %" PRId64 " is no longer reserved",
             admin_integer(cluster->args, "node"));
    if (cluster->options.json)
        cluster_print_result(cluster, "done", cluster->note);
    else
        printf("done: %s\n", cluster->note);
    return 0;
}

int
cluster_can_stop(struct cluster *cluster)
{
    int rc;
    while ((rc = cluster_ask_can_stop(cluster)) == -SKEIN_EAGAIN && cluster->options.wait &&
           cluster_keeps_waiting(cluster, PROGRESS_CATCHING_UP) &&
           skein_deadline_in(2 * PAUSE_NS) < cluster->deadline_ns) {
        cluster_tell(cluster, cluster->note);
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    progress_bar_clear(&cluster->wait.bar);
    if (rc == 0)
        note_yes(cluster);
    if (cluster->options.json)
        cluster_print_result(cluster, rc == 0 ? "yes" : "no", cluster->note);
    else if (rc == 0)
        printf("yes: %s\n", cluster->note);
    if (rc < 0 && cluster->note[0])
        fprintf(stderr, "skein cluster: no: %s\n", cluster->note);
    return rc < 0;
}
