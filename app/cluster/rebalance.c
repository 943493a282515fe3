/* SPDX-License-Identifier: Apache-2.0 */
/* The actions that change the partition map, and the wait until the cluster matches the new map. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "base/amount.h"
#include "base/units.h"
#include "skein/error.h"
#include "skein/shard.h"

#define PAUSE_NS (100 * MS_NS)
/* The longest wait for a node that is starting. */
#define START_NS_MAX (30000 * MS_NS)

struct progress {
    uint32_t count, splitting_count, moving_count, dropping_count, catching_up_count,
        leaderless_count;
    uint32_t down_node; /* one of the nodes that do not answer */
    bool is_new;        /* down_node has never reported, so it may just be starting late */
    bool is_led;        /* the partition that is being recovered has a leader */
    bool lacks_readers; /* some partition has fewer than --read-replicas */
    bool lacks_voters;  /* some partition has fewer than --replicas */
    /* The number of nodes that are admitted but have never reported, and the last such node. */
    uint32_t starting_count, starting_node;
    uint64_t left_bytes;
    bool lacks_room;
    char obstacle[256]; /* describes the lack of space, or why the last split was aborted */
    /* The node that is drained. */
    struct {
        unsigned node, replica_count;
        bool is_member, is_active, is_draining;
    } subject;
};

static bool
is_action(const struct cluster *cluster, const char *action)
{
    return strcmp(cluster->action, action) == 0;
}

/* The action's first argument: a node or a partition. */
static unsigned long
subject_of(const struct cluster *cluster)
{
    return (unsigned long)admin_integer(cluster->args, cluster->operation->params[0].name);
}

static int
finish(struct cluster *cluster, const char *result)
{
    bool failed = strcmp(result, "done") != 0 && strcmp(result, "begun") != 0;
    if (failed)
        fprintf(stderr, "skein cluster: %s: %s\n", result, cluster->note);
    cluster_print_result(cluster, result, cluster->note);
    return failed;
}

static int
finish_with(struct cluster *cluster, const char *result, const char *note)
{
    snprintf(cluster->note, sizeof(cluster->note), "%s", note);
    return finish(cluster, result);
}

static void
read_outlook(const json_t *outlook, struct progress *progress)
{
    const char *reason = admin_text(outlook, "abort_reason");
    progress->left_bytes = (uint64_t)admin_integer(outlook, "left_bytes");
    progress->lacks_room = admin_text(outlook, "lack")[0] != '\0';
    if (progress->lacks_room)
        snprintf(progress->obstacle, sizeof progress->obstacle, "%s", admin_text(outlook, "lack"));
    else if (reason[0])
        snprintf(progress->obstacle, sizeof progress->obstacle, "a split was aborted by %s",
                 reason);
}

static struct progress
read_progress(const struct cluster *cluster, const json_t *map)
{
    struct progress progress = {.lacks_voters = cluster_map_lacks_voters(map)};
    size_t reader_count = (size_t)admin_integer(json_object_get(map, "policy"), "read_replicas");
    read_outlook(json_object_get(map, "outlook"), &progress);
    cluster_for_each (partition, map, "partitions") {
        bool has_leader = admin_integer(partition, "leader") != 0;
        progress.count++;
        progress.lacks_readers |=
            json_array_size(json_object_get(partition, "readers")) < reader_count;
        progress.leaderless_count += !has_leader;
        progress.is_led |= is_action(cluster, "recover-partition") && has_leader &&
                           (unsigned long)admin_integer(partition, "id") == subject_of(cluster) &&
                           !cluster_field_is(partition, "state", "recovering");
        progress.splitting_count += cluster_field_is(partition, "state", "splitting");
        progress.moving_count += cluster_field_is(partition, "state", "moving");
        progress.dropping_count += cluster_field_is(partition, "state", "dropping");
        progress.catching_up_count += cluster_field_is(partition, "state", "catching-up");
    }
    /* A node that has never reported is recognized by its missing client address. That works only
     * if some node has such an address, because a service need not have a client port. */
    bool has_clients = false;
    cluster_for_each (host, map, "nodes")
        has_clients |= admin_text(host, "client")[0] != '\0';
    cluster_for_each (host, map, "nodes") {
        uint32_t node = (uint32_t)admin_integer(host, "node");
        bool is_active = cluster_field_is(host, "state", "active");
        bool is_starting = cluster_field_is(host, "state", "attached");
        if (!admin_is_true(host, "up") && is_active) {
            progress.down_node = node;
            progress.is_new = has_clients && !admin_text(host, "client")[0];
            is_starting = progress.is_new;
        }
        if (is_starting) {
            progress.starting_node = node;
            progress.starting_count++;
        }
        if (!is_action(cluster, "drain") || node != subject_of(cluster))
            continue;
        progress.subject.node = node;
        progress.subject.replica_count = (unsigned)admin_integer(host, "replicas");
        progress.subject.is_member = admin_is_true(host, "member");
        progress.subject.is_active = is_active;
        progress.subject.is_draining = cluster_field_is(host, "state", "draining");
    }
    return progress;
}

/* Describes the progress in a note. Figures that change often go after a colon, because tell_is_due
 * limits the rate of notes that differ only there. */
static void
describe(const struct progress *progress, char out[256])
{
    if (progress->obstacle[0] && (progress->lacks_room || progress->moving_count == 0)) {
        snprintf(out, 256, "%s", progress->obstacle);
        return;
    }
    int at = progress->subject.node
                 ? snprintf(out, 256, "node %u has %u replicas left", progress->subject.node,
                            progress->subject.replica_count)
                 : snprintf(out, 256, "%u partition%s", progress->count,
                            progress->count == 1 ? "" : "s");
    if (progress->down_node)
        at += snprintf(out + at, 256 - (size_t)at, ", node %u %s", progress->down_node,
                       progress->is_new ? "has not reported yet" : "is down");
    snprintf(out + at, 256 - (size_t)at,
             ": %u splitting, %u moving, %u dropping keys, %u catching up",
             progress->splitting_count, progress->moving_count, progress->dropping_count,
             progress->catching_up_count);
}

/* The progress of the whole action. The progress bar shows only the current step. */
struct estimate {
    uint64_t begun_ns, total_bytes;
};

static void
append_estimate(struct estimate *estimate, const struct progress *now, char note[256])
{
    char figures[PROGRESS_TEXT_BYTES];
    size_t at = strlen(note);
    if (now->left_bytes > estimate->total_bytes)
        estimate->total_bytes = now->left_bytes;
    if (now->left_bytes == 0 || now->obstacle[0])
        return;
    uint64_t done_bytes = estimate->total_bytes - now->left_bytes;
    /* Estimate the remaining time only after 2% is done, because a smaller change may be noise in
     * the reported sizes. */
    int64_t left_s = -1;
    if (done_bytes > estimate->total_bytes / 50)
        left_s =
            progress_left_s(done_bytes, estimate->total_bytes, skein_now_ns() - estimate->begun_ns);
    snprintf(note + at, 256 - at, "; %s",
             progress_format(done_bytes, estimate->total_bytes, left_s, figures));
}

static void
name_starting_nodes(const struct progress *now, char out[64])
{
    if (now->starting_count == 1)
        snprintf(out, 64, "node %u", now->starting_node);
    else
        snprintf(out, 64, "node %u and %u more", now->starting_node, now->starting_count - 1);
}

static void
append_starting_nodes(struct cluster *cluster, const struct progress *now)
{
    char nodes[64];
    size_t at = strlen(cluster->note);
    name_starting_nodes(now, nodes);
    snprintf(cluster->note + at, sizeof(cluster->note) - at,
             "; %s %s not started, and replicas will move again when %s", nodes,
             now->starting_count == 1 ? "has" : "have",
             now->starting_count == 1 ? "it does" : "they do");
}

static int
conclude(struct cluster *cluster, const struct progress *now, const struct progress *before)
{
    char down[48] = "";
    if (now->down_node)
        snprintf(down, sizeof down, ", and node %u is down", now->down_node);
    if (is_action(cluster, "split") && now->count <= before->count)
        return finish_with(cluster, "failed",
                           now->obstacle[0] ? now->obstacle
                                            : "a node failed, so the split was abandoned");
    if (is_action(cluster, "drain") && now->subject.is_active)
        return finish_with(cluster, "failed", "somebody has undrained the node");
    if (is_action(cluster, "drain"))
        snprintf(cluster->note, sizeof(cluster->note),
                 "node %lu has no replicas; skein cluster %s %lu takes it out of the cluster",
                 subject_of(cluster), now->subject.is_member ? "remove" : "detach",
                 subject_of(cluster));
    else if (now->leaderless_count)
        snprintf(
            cluster->note, sizeof(cluster->note),
            "the map has settled with %u partition%s, but %u without a leader%s; skein cluster "
            "partitions shows what their replicas hold",
            now->count, now->count == 1 ? "" : "s", now->leaderless_count, down);
    else if (now->down_node)
        snprintf(cluster->note, sizeof(cluster->note),
                 "the map has settled with %u partition%s, but node %u is down", now->count,
                 now->count == 1 ? "" : "s", now->down_node);
    else if (now->lacks_voters || now->lacks_readers)
        snprintf(
            cluster->note, sizeof(cluster->note),
            "the map has settled with %u partition%s, but with fewer copies than %s; add nodes",
            now->count, now->count == 1 ? "" : "s",
            now->lacks_voters ? "--replicas" : "--read-replicas");
    else
        snprintf(cluster->note, sizeof(cluster->note), "the map has settled with %u partition%s",
                 now->count, now->count == 1 ? "" : "s");
    if (is_action(cluster, "rebalance") && now->starting_count > 0)
        append_starting_nodes(cluster, now);
    return finish(cluster, "done");
}

/* Reports progress to cluster->wait, which postpones the timeout. A new epoch of the map counts
 * only while replicas move and nothing splits, because the map also changes when a split keeps
 * failing. */
static void
count_steps(struct cluster *cluster, const json_t *map, const struct progress *now)
{
    progress_wait_count(&cluster->wait, "partitions", now->count);
    if (now->moving_count > 0 && now->splitting_count == 0)
        progress_wait_count(&cluster->wait, "moves", (uint64_t)admin_integer(map, "epoch"));
    if (now->dropping_count > 0 && now->leaderless_count == 0) /* dropping needs only a leader */
        progress_wait_advance(&cluster->wait);
}

static int
await(struct cluster *cluster, const struct progress *before)
{
    char note[256] = "no node has answered";
    struct estimate estimate = {.begun_ns = skein_now_ns()};
    uint32_t down_node = 0;
    do {
        json_t *map;
        int rc = cluster_fetch_map(cluster, &map);
        if (rc == -SKEIN_EREFUSED || (rc < 0 && nodes_denied()))
            return finish(cluster, "failed");
        bool current = admin_is_true(map, "current"), settled = admin_is_true(map, "settled");
        struct progress now = read_progress(cluster, map);
        if (current)
            count_steps(cluster, map, &now);
        if (settled || now.is_led)
            progress_bar_clear(&cluster->wait.bar);
        json_decref(map);
        if (!current)
            continue;
        /* Do not wait for the map to settle, because other partitions may still need recovery. */
        if (now.is_led)
            return finish_with(cluster, "done",
                               "the partition serves again, and its other replicas are "
                               "quarantined; now drain the nodes that are lost");
        /* A drain is not complete while its node is still draining, even if the map has settled.
         * The map also settles when a replica has nowhere to move until another node returns. */
        if (settled && !now.subject.is_draining && !is_action(cluster, "recover-partition"))
            return conclude(cluster, &now, before);
        /* Fail for lack of space only if no partition was split. After a split, a node may just be
         * slow to free the data that the parent has dropped. */
        if (now.lacks_room && now.count == before->count &&
            !is_action(cluster, "recover-partition")) {
            progress_bar_clear(&cluster->wait.bar);
            snprintf(cluster->note, sizeof(cluster->note),
                     "%s; the cluster continues once there is enough space", now.obstacle);
            return finish(cluster, "failed");
        }
        describe(&now, note);
        append_estimate(&estimate, &now, note);
        down_node = now.moving_count ? now.down_node : 0;
        cluster_tell(cluster, note);
    } while (skein_sleep(skein_deadline_in(PAUSE_NS)) == 0 &&
             cluster_keeps_waiting(cluster, PROGRESS_CATCHING_UP | PROGRESS_OF(PROGRESS_SPLIT)));
    progress_bar_clear(&cluster->wait.bar);
    if (down_node && !cluster->options.json)
        fprintf(stderr,
                "skein cluster: a move may be waiting for node %u; start it, or run skein "
                "cluster drain %u\n",
                down_node, down_node);
    snprintf(cluster->note, sizeof(cluster->note),
             "not finished within --timeout-ms (%.255s); the cluster continues, and skein cluster "
             "partitions shows the progress",
             note);
    return finish(cluster, "failed");
}

/* Sends the action to the cluster. **Returns** 0 if it was accepted, or else the exit status. */
static int
give_order(struct cluster *cluster)
{
    /* Some actions must not be sent twice, because the first attempt may have been executed
     * although its reply was lost. */
    bool repeatable = !is_action(cluster, "split") && !is_action(cluster, "move") &&
                      !is_action(cluster, "recover-partition");
    struct tour tour =
        tour_begin(&cluster->options.nodes, cluster->leader_at, cluster->deadline_ns);
    do {
        struct manage_result result;
        json_t *map = cluster_ask(cluster, tour.at, cluster->operation->name, cluster->args,
                                  &result, CLUSTER_ORDER_NS);
        json_decref(map);
        if (result.status > 0 && result.status < 300)
            return 0;
        bool elsewhere = result.status == -ECONNREFUSED ||
                         (result.status == 503 && strcmp(result.code, "not_yet") != 0);
        bool unknown = !elsewhere && (result.status < 0 || result.status == 504);
        if (result.status > 0)
            snprintf(cluster->note, sizeof(cluster->note), "%.383s", result.why);
        else
            snprintf(cluster->note, sizeof(cluster->note),
                     "no reply (%s); skein cluster partitions shows whether the map has changed",
                     skein_error_text(result.status));
        if (!elsewhere && !unknown)
            return finish(cluster, "refused");
        if (unknown && !repeatable)
            break;
    } while (!nodes_denied() && tour_next(&tour));
    return finish(cluster, "failed");
}

static void
add_policy(struct cluster *cluster)
{
    static const char *const names[CLUSTER_POLICY_COUNT] = {
        [CLUSTER_PARTITIONS] = "partitions",
        [CLUSTER_REPLICAS] = "replicas",
        [CLUSTER_READ_REPLICAS] = "read_replicas",
        [CLUSTER_BYTES_PER_SECOND] = "bytes_per_second",
        [CLUSTER_MOVES] = "moves"};
    for (size_t i = 0; i < CLUSTER_POLICY_COUNT; i++)
        if (cluster->options.policy[i])
            json_object_set_new(cluster->args, names[i],
                                json_integer((json_int_t)cluster->options.policy[i] - 1));
}

static void
warn(const struct cluster *cluster, bool partitioned, uint32_t count)
{
    uint64_t asked = cluster->options.policy[CLUSTER_PARTITIONS];
    if (!partitioned)
        fprintf(stderr, "skein cluster: this partitions the cluster, which cannot be undone.\n");
    else if (asked > 1 && asked - 1 < count)
        fprintf(stderr, "skein cluster: partitions never merge, so the cluster keeps its %u\n",
                count);
}

json_t *
cluster_await_current_map(struct cluster *cluster)
{
    json_t *map;
    int rc;
    /* Like the other actions, wait for a cluster that is starting or electing. */
    while (((rc = cluster_fetch_map(cluster, &map)) < 0 || !admin_is_true(map, "current")) &&
           rc != -SKEIN_EREFUSED && !nodes_denied() &&
           skein_deadline_in(2 * PAUSE_NS) < cluster->deadline_ns &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        json_decref(map);
    if (admin_is_true(map, "current"))
        return map;
    json_decref(map);
    if (rc < 0)
        finish(cluster, rc == -SKEIN_EREFUSED ? "refused" : "failed");
    else
        finish_with(
            cluster, "failed",
            "the root Raft group has no leader; check that a majority of the members is up");
    return NULL;
}

/* Waits for the nodes that have never reported, so that the rebalancing plan includes them.
 * Otherwise the map would settle without such a node, and that node's later moves would make the
 * cluster refuse the operator's next command. The node may never start, so most of the timeout is
 * left for the rebalance itself. */
static void
await_starting_nodes(struct cluster *cluster, struct progress *now)
{
    uint64_t until_ns =
        skein_deadline_in(amount_min(cluster->options.timeout_ns / 4, START_NS_MAX));
    while (now->starting_count > 0 && skein_now_ns() < until_ns) {
        char nodes[64], note[96];
        json_t *map;
        name_starting_nodes(now, nodes);
        snprintf(note, sizeof note, "waiting for %s to start", nodes);
        cluster_tell(cluster, note);
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            return;
        int rc = cluster_fetch_map(cluster, &map);
        if (rc == -SKEIN_EREFUSED || (rc < 0 && nodes_denied()))
            return; /* the action itself will be refused too, and reports that */
        if (admin_is_true(map, "current"))
            *now = read_progress(cluster, map);
        json_decref(map);
    }
}

int
cluster_change_map(struct cluster *cluster)
{
    if (is_action(cluster, "recover-partition") && !cluster->options.accept_loss) {
        if (!cluster_show_partition(cluster))
            return finish(cluster, "refused");
        cluster_show_fatal_entries(cluster);
        fprintf(stderr,
                "skein cluster: recover-partition loses every write that the chosen replica lacks; "
                "if the other replicas cannot return, confirm with --accept-loss\n");
        return FLAGS_EXIT_USAGE;
    }
    json_t *map = cluster_await_current_map(cluster);
    if (!map)
        return 1;
    struct progress before = read_progress(cluster, map);
    bool partitioned = admin_is_true(map, "partitioned");
    json_decref(map);
    if (is_action(cluster, "rebalance")) {
        warn(cluster, partitioned, before.count);
        add_policy(cluster);
        if (!cluster->options.no_wait)
            await_starting_nodes(cluster, &before);
    }
    if (is_action(cluster, "recover-partition") && !cluster->options.json)
        cluster_show_partition(cluster);
    if (is_action(cluster, "recover-partition"))
        cluster_show_fatal_entries(cluster);
    int status = give_order(cluster);
    if (status != 0)
        return status;
    if (is_action(cluster, "attach"))
        return finish_with(
            cluster, "done",
            "the node is admitted, and gets its share of the partitions once it runs");
    if (is_action(cluster, "detach"))
        return finish_with(cluster, "done", "the node is no longer part of the cluster");
    if (cluster->options.no_wait)
        return finish_with(cluster, "begun", "skein cluster partitions shows the progress");
    return await(cluster, &before);
}
