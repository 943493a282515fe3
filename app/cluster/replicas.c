/* SPDX-License-Identifier: Apache-2.0 */
/* What the replicas hold: for a recovery, and for skein cluster can-stop. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The node itself waits for the root, for leaders and for other nodes. */
#define ASK_NS (8000 * UINT64_C(1000000))
#define PAUSE_NS (200 * UINT64_C(1000000))

bool
cluster_replica_parse(const struct nodes_line *line, struct cluster_replica *out)
{
    char text[256];
    if (line->key_bytes != 7 || memcmp(line->key, "replica", 7) != 0)
        return false;
    snprintf(text, sizeof(text), "%.*s", (int)line->value_bytes, line->value);
    return sscanf(text,
                  "%u node=%u root=%d state=%15s lag=%" SCNd64 " keys=%" SCNd64 " term=%" SCNu64
                  " index=%" SCNu64,
                  &out->partition, &out->node, &out->is_root, out->state, &out->lag_entries,
                  &out->key_count, &out->last_term, &out->last_index) == 8;
}

bool
cluster_replica_is_listed(const struct cluster_replica *replica)
{
    return strcmp(replica->state, "unlisted") != 0 && strcmp(replica->state, "quarantined") != 0;
}

struct cluster_tally
cluster_tally_replicas(struct bytes text, unsigned node)
{
    struct cluster_tally tally = {0};
    struct cluster_replica r;
    struct nodes_line line;
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_replica_parse(&line, &r) || r.node != node)
            continue;
        tally.quarantined_count += strcmp(r.state, "quarantined") == 0;
        if (!cluster_replica_is_listed(&r))
            continue;
        tally.count++;
        tally.current_count += strcmp(r.state, "current") == 0;
        tally.unknown_count += strcmp(r.state, "unknown") == 0;
        tally.lag_entries += r.lag_entries > 0 ? (uint64_t)r.lag_entries : 0;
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
cluster_print_replicas(struct bytes text, bool all)
{
    uint64_t best = nodes_number(text, "best_replica");
    struct cluster_replica r;
    struct nodes_line line;
    bool is_first = true;
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        char lag[24], keys[24], term[24], index[24], name[24];
        if (!cluster_replica_parse(&line, &r) || (!all && strcmp(r.state, "current") == 0))
            continue;
        if (is_first)
            printf("%s%-10s %-5s %-12s %-10s %-10s %-10s %s\n", all ? "" : "\n", "PARTITION",
                   "NODE", "REPLICA", "LAG", "KEYS", "LAST TERM", "LAST INDEX");
        is_first = false;
        snprintf(name, sizeof(name), r.is_root ? "%u (root)" : "%u", r.partition);
        printf("%-10s %-5u %-12s %-10s %-10s %-10s %s\n", name, r.node, r.state,
               figure(r.lag_entries, lag), figure(r.key_count, keys),
               figure(r.last_index ? (int64_t)r.last_term : -1, term),
               figure(r.last_index ? (int64_t)r.last_index : -1, index));
    }
    if (best)
        printf("\nNode %" PRIu64 " has the best replica.\n", best);
}

void
cluster_show_partition(struct cluster *cluster)
{
    const char *const argv[] = {"SKEIN", "PARTITIONS", cluster->argv[2]};
    bool shown = false;
    for (uint32_t i = 0; i < cluster->options.nodes.count && !shown && !nodes_denied(); i++) {
        struct kv_reply reply = {.type = KV_REPLY_NULL};
        uint32_t at = (cluster->leader_at + i) % cluster->options.nodes.count;
        shown = cluster_ask_within(cluster, at, BASE_COUNT_OF(argv), argv, &reply, ASK_NS) == 0 &&
                reply.type == KV_REPLY_BULK;
        if (shown && cluster->options.json)
            cluster_print_map_json(reply.text);
        else if (shown)
            cluster_print_replicas(reply.text, true);
        kv_reply_deinit(&reply);
    }
    fflush(stdout);
}

/* **Returns** 0 for yes; with cluster->note, -SKEIN_EAGAIN for no, or -SKEIN_EREFUSED if asking
 * again is useless. */
static int
ask_can_stop(struct cluster *cluster)
{
    for (uint32_t at = 0; at < cluster->options.nodes.count && !nodes_denied(); at++) {
        struct kv_reply reply = {.type = KV_REPLY_NULL};
        int rc = cluster_ask_within(cluster, at, cluster->argc, cluster->argv, &reply, ASK_NS);
        const char *text = (const char *)reply.text.data;
        const char *why = rc == 0 && text ? memchr(text, ' ', reply.text.count) : NULL;
        bool is_older = cluster_text_begins(reply.text, "ERR unknown subcommand");
        bool elsewhere = rc < 0 || is_older || cluster_text_begins(reply.text, "NOTLEADER");
        if (is_older)
            snprintf(cluster->note, sizeof(cluster->note),
                     "the node runs an older version; give --connect an upgraded one");
        else if (why)
            snprintf(cluster->note, sizeof(cluster->note), "%.*s",
                     (int)(text + reply.text.count - why - 1), why + 1);
        else if (rc < 0 && !cluster->note[0])
            snprintf(cluster->note, sizeof(cluster->note), "no node answers at --connect (%s)",
                     skein_error_text(rc));
        rc = reply.type == KV_REPLY_SIMPLE                ? 0
             : cluster_text_begins(reply.text, "REFUSED") ? -SKEIN_EAGAIN
                                                          : -SKEIN_EREFUSED;
        kv_reply_deinit(&reply);
        if (!elsewhere)
            return rc;
    }
    return nodes_denied() ? -SKEIN_EREFUSED : -SKEIN_EAGAIN;
}

int
cluster_can_stop(struct cluster *cluster)
{
    int rc;
    while ((rc = ask_can_stop(cluster)) == -SKEIN_EAGAIN && cluster->options.wait &&
           skein_deadline_in(2 * PAUSE_NS) < cluster->deadline_ns) {
        if (!cluster->options.json && tell_is_due(&cluster->tell, cluster->note, skein_now_ns()))
            fprintf(stderr, "skein cluster: %s\n", cluster->note);
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    if (rc == 0)
        snprintf(cluster->note, sizeof(cluster->note), "node %s can be stopped now",
                 cluster->argv[2]);
    if (cluster->options.json)
        cluster_print_result(cluster, rc == 0 ? "yes" : "no", cluster->note);
    else if (rc == 0)
        printf("yes: %s\n", cluster->note);
    if (rc < 0 && cluster->note[0])
        fprintf(stderr, "skein cluster: no: %s\n", cluster->note);
    return rc < 0;
}
