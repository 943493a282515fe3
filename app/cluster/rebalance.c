/* SPDX-License-Identifier: Apache-2.0 */
/* The actions that change the partition map, and waiting until the cluster has followed it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

#define PAUSE_NS (100 * UINT64_C(1000000))
/* Longer than a node's own limit for an order, so that its explanation arrives. */
#define ORDER_NS (15000 * UINT64_C(1000000))

struct progress {
    uint32_t count, splitting_count, moving_count, dropping_count, catching_up_count,
        leaderless_count;
    uint32_t down_node;          /* one of the nodes that do not answer */
    bool is_new;                 /* that one has never reported, so it may only be late */
    bool is_led;                 /* the partition that is recovered */
    bool lacks_voters;           /* some partition has fewer than --replicas */
    struct cluster_host subject; /* the node that is drained */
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
    return cluster->argc > 2 ? strtoul(cluster->argv[2], NULL, 10) : 0;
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

static struct progress
read_progress(const struct cluster *cluster, struct bytes text)
{
    struct progress progress = {.lacks_voters = cluster_map_lacks_voters(text)};
    struct nodes_line line;
    struct cluster_partition partition;
    struct cluster_host host;
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (cluster_partition_parse(&line, &partition)) {
            progress.count++;
            progress.leaderless_count += !partition.leader;
            progress.is_led |= is_action(cluster, "recover-partition") &&
                               partition.id == subject_of(cluster) && partition.leader &&
                               strcmp(partition.state, "recovering") != 0;
            progress.splitting_count += strcmp(partition.state, "splitting") == 0;
            progress.moving_count += strcmp(partition.state, "moving") == 0;
            progress.dropping_count += strcmp(partition.state, "dropping") == 0;
            progress.catching_up_count += strcmp(partition.state, "catching-up") == 0;
        } else if (cluster_host_parse(&line, &host)) {
            if (!host.is_up && strcmp(host.state, "active") == 0) {
                progress.down_node = host.node;
                progress.is_new = !strchr(host.client, ':');
            }
            if (is_action(cluster, "drain") && host.node == subject_of(cluster))
                progress.subject = host;
        }
    }
    return progress;
}

/* tell_is_due repeats a note rarely if it differs only after the colon. */
static void
describe(const struct progress *progress, char out[256])
{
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

static int
conclude(struct cluster *cluster, const struct progress *now, const struct progress *before)
{
    char down[48] = "";
    if (now->down_node)
        snprintf(down, sizeof down, ", and node %u is down", now->down_node);
    if (is_action(cluster, "split") && now->count <= before->count)
        return finish_with(cluster, "failed", "a node failed, so the split was abandoned");
    if (is_action(cluster, "drain") && strcmp(now->subject.state, "active") == 0)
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
    else if (now->lacks_voters)
        snprintf(cluster->note, sizeof(cluster->note),
                 "the map has settled with %u partition%s, but with fewer copies than --replicas; "
                 "add nodes",
                 now->count, now->count == 1 ? "" : "s");
    else
        snprintf(cluster->note, sizeof(cluster->note), "the map has settled with %u partition%s",
                 now->count, now->count == 1 ? "" : "s");
    return finish(cluster, "done");
}

static int
await(struct cluster *cluster, const struct progress *before)
{
    char note[256] = "no node has answered";
    uint32_t down_node = 0;
    do {
        struct bytes text;
        int rc = cluster_fetch_map(cluster, &text);
        if (rc == -SKEIN_EREFUSED || (rc < 0 && nodes_denied()))
            return finish(cluster, "failed");
        bool current = nodes_number(text, "current"), settled = nodes_number(text, "settled");
        struct progress now = read_progress(cluster, text);
        bytes_unref(&text);
        if (!current)
            continue;
        /* Other partitions may need recovery too, and keep the map from settling. */
        if (now.is_led)
            return finish_with(cluster, "done",
                               "the partition serves again, and its other replicas are "
                               "quarantined; drain the nodes that are lost");
        /* The map also settles when a replica has nowhere to go, until a node returns. */
        if (settled && strcmp(now.subject.state, "draining") != 0 &&
            !is_action(cluster, "recover-partition"))
            return conclude(cluster, &now, before);
        describe(&now, note);
        down_node = now.moving_count ? now.down_node : 0;
        if (!cluster->options.json && tell_is_due(&cluster->tell, note, skein_now_ns()))
            fprintf(stderr, "skein cluster: %s\n", note);
    } while (skein_sleep(skein_deadline_in(PAUSE_NS)) == 0 &&
             skein_now_ns() < cluster->deadline_ns);
    if (down_node && !cluster->options.json)
        fprintf(stderr,
                "skein cluster: a move may be waiting for node %u; start it, or run skein "
                "cluster drain %u\n",
                down_node, down_node);
    snprintf(cluster->note, sizeof(cluster->note),
             "not finished within --timeout-ms (%.120s); the cluster goes on, and skein cluster "
             "partitions shows how far it is",
             note);
    return finish(cluster, "failed");
}

/* **Returns** the exit status if the order was not accepted, else 0. */
static int
give_order(struct cluster *cluster)
{
    /* The first attempt may have been executed although its reply was lost. */
    bool repeatable = !is_action(cluster, "split") && !is_action(cluster, "move") &&
                      !is_action(cluster, "recover-partition");
    for (uint32_t at = cluster->leader_at;; at = (at + 1) % cluster->options.nodes.count) {
        struct kv_reply reply = {.type = KV_REPLY_NULL};
        int rc = cluster_ask_within(cluster, at, cluster->argc, cluster->argv, &reply, ORDER_NS);
        bool accepted = rc == 0 && reply.type == KV_REPLY_SIMPLE;
        bool elsewhere = rc == -ECONNREFUSED || cluster_text_begins(reply.text, "NOTLEADER");
        bool unknown = !elsewhere && (rc < 0 || cluster_text_begins(reply.text, "UNKNOWN"));
        const char *text = (const char *)reply.text.data;
        const char *why = rc == 0 && text ? memchr(text, ' ', reply.text.count) : NULL;
        if (why)
            snprintf(cluster->note, sizeof(cluster->note), "%.*s",
                     (int)(text + reply.text.count - why - 1), why + 1);
        else
            snprintf(cluster->note, sizeof(cluster->note),
                     "no reply (%s); skein cluster partitions shows whether the map has changed",
                     skein_error_text(rc));
        kv_reply_deinit(&reply);
        if (accepted)
            return 0;
        if (!elsewhere && !unknown)
            return finish(cluster, "refused");
        if ((unknown && !repeatable) || nodes_denied() ||
            skein_sleep(skein_deadline_in(PAUSE_NS)) < 0 || skein_now_ns() >= cluster->deadline_ns)
            return finish(cluster, "failed");
    }
}

static void
add_policy(struct cluster *cluster, char numbers[CLUSTER_POLICY_COUNT][24])
{
    static const char *const names[CLUSTER_POLICY_COUNT] = {
        [CLUSTER_PARTITIONS] = "PARTITIONS",
        [CLUSTER_REPLICAS] = "REPLICAS",
        [CLUSTER_READ_REPLICAS] = "READ-REPLICAS",
        [CLUSTER_BYTES_PER_SECOND] = "BYTES-PER-SECOND",
        [CLUSTER_MOVES] = "MOVES"};
    for (size_t i = 0; i < CLUSTER_POLICY_COUNT; i++) {
        if (!cluster->options.policy[i])
            continue;
        snprintf(numbers[i], 24, "%" PRIu64, cluster->options.policy[i] - 1);
        cluster->argv[cluster->argc++] = names[i];
        cluster->argv[cluster->argc++] = numbers[i];
    }
}

static void
warn(const struct cluster *cluster, bool partitioned, uint32_t count)
{
    uint64_t asked = cluster->options.policy[CLUSTER_PARTITIONS];
    if (!partitioned)
        fprintf(stderr,
                "skein cluster: this partitions the cluster, which cannot be undone.\n"
                "  With more than one partition, transactions, scripts and multi-key commands such "
                "as\n  RENAME fail with CROSSSLOT if their keys are in different partitions; keys "
                "with the\n  same {tag} stay together. Older versions of Skein can no longer "
                "join.\n");
    else if (asked > 1 && asked - 1 < count)
        fprintf(stderr, "skein cluster: partitions never merge, so the cluster keeps its %u\n",
                count);
}

int
cluster_change_map(struct cluster *cluster)
{
    char numbers[CLUSTER_POLICY_COUNT][24];
    struct bytes text;
    int rc;
    /* Like the other actions, wait for a cluster that is starting or electing. */
    while (((rc = cluster_fetch_map(cluster, &text)) < 0 || !nodes_number(text, "current")) &&
           rc != -SKEIN_EREFUSED && !nodes_denied() &&
           skein_deadline_in(2 * PAUSE_NS) < cluster->deadline_ns &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        bytes_unref(&text);
    struct progress before = read_progress(cluster, text);
    bool partitioned = nodes_number(text, "epoch"), current = nodes_number(text, "current");
    bytes_unref(&text);
    if (rc < 0)
        return finish(cluster, rc == -SKEIN_EREFUSED ? "refused" : "failed");
    if (!current)
        return finish_with(cluster, "failed",
                           "the root has no leader; check that a majority of the members is up");
    if (is_action(cluster, "rebalance")) {
        warn(cluster, partitioned, before.count);
        add_policy(cluster, numbers);
    }
    if (is_action(cluster, "recover-partition") && !cluster->options.json)
        cluster_show_partition(cluster);
    int status = give_order(cluster);
    if (status != 0)
        return status;
    if (is_action(cluster, "attach"))
        return finish_with(cluster, "done",
                           "the node is admitted, and gets its share once it runs");
    if (is_action(cluster, "detach"))
        return finish_with(cluster, "done", "the node is no longer part of the cluster");
    if (cluster->options.no_wait)
        return finish_with(cluster, "begun", "skein cluster partitions shows the progress");
    return await(cluster, &before);
}
