/* SPDX-License-Identifier: Apache-2.0 */
/* Starts a membership change and waits for it, also across changes of the leader. */
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "skein/shard.h"

#define PAUSE_NS (50 * MS_NS)
/* Within this time, a leader that is being removed has handed over its leadership or given up. */
#define HAND_OVER_NS (1000 * MS_NS)
#define AS_WANTED "the membership is as requested"

static int
finish(struct cluster *cluster, const char *result, const char *note, int status)
{
    cluster_print_result(cluster, result, note);
    return status;
}

/* Whether the action is a removal and its nodes are gone from the member list in @view. The
 * reported change cannot always show that: with --discover, the leader begins to promote a spare
 * right after a removal, and then reports that change instead of ours. */
static bool
has_removed(const struct cluster *cluster, const json_t *view)
{
    struct replica_peers peers;
    char why[SKEIN_WHY_BYTES_MAX];
    if (strcmp(cluster->action, "remove") != 0 ||
        replica_peers_parse_some(admin_text(cluster->args, "nodes"), &peers, why) < 0)
        return false;
    cluster_for_each (member, view, "members")
        for (uint32_t i = 0; i < peers.count; i++)
            if (admin_integer(member, "node") == peers.list[i].node)
                return false;
    return true;
}

enum progress { CHANGE_RUNNING, CHANGE_DONE, CHANGE_FAILED, CHANGE_LOST };

/* **Returns** the state of the change @id according to @view, and describes it in cluster->note. */
static enum progress
judge(struct cluster *cluster, const json_t *view, const char *id)
{
    const json_t *change = json_object_get(view, "change");
    bool same = cluster_field_is(change, "id", id);
    bool running = cluster_field_is(change, "state", "running");
    if (!same && has_removed(cluster, view)) {
        snprintf(cluster->note, sizeof(cluster->note), AS_WANTED);
        return CHANGE_DONE;
    }
    if (!same && running) {
        snprintf(cluster->note, sizeof(cluster->note), "another change has replaced it");
        return CHANGE_FAILED;
    }
    if (!same || (cluster_field_is(change, "state", "failed") &&
                  cluster_field_is(change, "failure", "ENOTLEADER")))
        return CHANGE_LOST;
    const char *note = admin_text(change, "note");
    cluster_tell(cluster, note);
    /* Count a new note as progress. If the notes keep changing without real progress, the leader
     * itself ends the change. */
    if (strcmp(cluster->note, note) != 0)
        progress_wait_advance(&cluster->wait);
    snprintf(cluster->note, sizeof(cluster->note), "%s", note);
    return running                                     ? CHANGE_RUNNING
           : cluster_field_is(change, "state", "done") ? CHANGE_DONE
                                                       : CHANGE_FAILED;
}

static enum progress
await(struct cluster *cluster, const char *id)
{
    while (
        cluster_keeps_waiting(cluster, PROGRESS_CATCHING_UP | PROGRESS_OF(PROGRESS_CHECKPOINT))) {
        json_t *view = cluster_members(cluster, cluster->leader_at);
        /* If the leader does not answer, the change may have been lost with it. The caller then
         * asks the next leader. */
        enum progress progress = view ? judge(cluster, view, id) : CHANGE_LOST;
        json_decref(view);
        if (progress != CHANGE_RUNNING)
            return progress;
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    snprintf(cluster->note, sizeof(cluster->note),
             "the change has not finished yet; the cluster continues it in the background");
    return CHANGE_FAILED;
}

/* Whether the change @id, which has just begun, was lost and must be sent to the next leader. A
 * leader that is being removed hands over its leadership first, which aborts the change. */
static bool
left_behind(struct cluster *cluster, const char *id)
{
    uint64_t until_ns = skein_deadline_in(patience_ns(HAND_OVER_NS));
    while (strcmp(cluster->action, "add") != 0 && strcmp(cluster->action, "learner") != 0) {
        json_t *view = cluster_members(cluster, cluster->leader_at);
        const json_t *change = json_object_get(view, "change");
        bool same = cluster_field_is(change, "id", id);
        bool running = same && cluster_field_is(change, "state", "running");
        bool lost = !view || (same && cluster_field_is(change, "failure", "ENOTLEADER"));
        json_decref(view);
        if (!running)
            return lost;
        if (skein_now_ns() >= until_ns || skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    return false;
}

/* Counts the partitions in which any node that the action names may still vote. */
static unsigned
count_votes(const struct cluster *cluster, const json_t *map)
{
    struct replica_peers peers;
    char why[SKEIN_WHY_BYTES_MAX];
    unsigned count = 0;
    if (replica_peers_parse_some(admin_text(cluster->args, "nodes"), &peers, why) < 0)
        return 0;
    cluster_for_each (partition, map, "partitions") {
        bool votes = false;
        for (uint32_t i = 0; i < peers.count; i++)
            votes |= cluster_lists_node(partition, "voters", peers.list[i].node) ||
                     cluster_lists_node(partition, "leaving", peers.list[i].node);
        count += votes;
    }
    return count;
}

static bool
has_current_copy(const struct replica_peers *peers, const json_t *map, const json_t *partition)
{
    cluster_for_each (replica, map, "replicas") {
        if (admin_integer(replica, "partition") != admin_integer(partition, "id") ||
            !cluster_field_is(replica, "state", "current"))
            continue;
        for (uint32_t i = 0; i < peers->count; i++)
            if (admin_integer(replica, "node") == peers->list[i].node)
                return true;
    }
    return false;
}

/* Counts the partitions of which the action's nodes have no current replica yet. The count is 0
 * once the map has settled, because the nodes then get no more replicas. */
static unsigned
count_awaited_copies(const struct cluster *cluster, const json_t *map)
{
    struct replica_peers peers;
    char why[SKEIN_WHY_BYTES_MAX];
    unsigned count = 0;
    if (admin_is_true(map, "settled") ||
        replica_peers_parse_some(admin_text(cluster->args, "nodes"), &peers, why) < 0)
        return 0;
    cluster_for_each (partition, map, "partitions")
        count += !has_current_copy(&peers, map, partition);
    return count;
}

/* Finishes the action after the root Raft group has its new members. Copying partitions may take
 * hours, so only a demotion waits for it. A demotion is complete once its nodes vote in no
 * partition and have all their copies. **Returns** the exit status. */
static int
finish_partitions(struct cluster *cluster)
{
    bool demotes = strcmp(cluster->action, "demote") == 0;
    char done[sizeof(cluster->note)];
    memcpy(done, cluster->note, sizeof(done));
    do {
        json_t *map;
        int rc = cluster_fetch_map(cluster, &map);
        bool is_partitioned = admin_is_true(map, "partitioned");
        unsigned vote_count = demotes ? count_votes(cluster, map) : 0;
        unsigned copy_count = demotes ? count_awaited_copies(cluster, map) : 0;
        json_decref(map);
        if (demotes && rc < 0 && rc != -SKEIN_EREFUSED)
            continue;
        if (is_partitioned && !demotes && !cluster->options.json)
            fprintf(stderr, "skein cluster: the replicas are moved in the background; skein "
                            "cluster rebalance waits for them\n");
        if (vote_count == 0 && copy_count == 0)
            return finish(cluster, "done", done, 0);
        if (vote_count > 0)
            snprintf(cluster->note, sizeof(cluster->note),
                     "the learner still votes in %u partitions, until voters have replaced it",
                     vote_count);
        else
            snprintf(cluster->note, sizeof(cluster->note),
                     "the learner still lacks its copy of %u partitions", copy_count);
        if (cluster->options.force)
            return finish(cluster, "begun", cluster->note, 0);
        cluster_tell(cluster, cluster->note);
    } while (skein_sleep(skein_deadline_in(2 * PAUSE_NS)) == 0 &&
             skein_now_ns() < cluster->deadline_ns);
    return cluster_failed(cluster);
}

/* Ends the action when no leader has accepted the change. **Returns** the exit status. */
static int
end_unbegun(struct cluster *cluster, const struct manage_result *result)
{
    if (result->status < 0)
        return finish(cluster, "failed", skein_error_text(result->status), 1);
    /* If an earlier attempt may have begun the removal, "not found" means that it succeeded. */
    if (cluster->may_have_begun && strcmp(result->code, "not_found") == 0 &&
        strcmp(cluster->action, "remove") == 0)
        return finish(cluster, "done", AS_WANTED, 0);
    return cluster_refused(cluster, result);
}

int
cluster_change_members(struct cluster *cluster)
{
    for (enum progress progress = CHANGE_LOST;; cluster->may_have_begun = true) {
        struct manage_result result;
        char id[32];
        json_t *change = cluster_ask_leader(cluster, &result);
        if (!change)
            return end_unbegun(cluster, &result);
        snprintf(id, sizeof(id), "%s", admin_text(change, "id"));
        snprintf(cluster->note, sizeof(cluster->note), "%s", admin_text(change, "note"));
        /* Over HTTP and QUIC, the reply may already say that the change is done. Do not poll then,
         * because the node that replied may have been removed and be exiting. */
        bool is_done = cluster_field_is(change, "state", "done");
        json_decref(change);
        if (cluster->options.wait)
            progress = is_done ? CHANGE_DONE : await(cluster, id);
        else if (!is_done && left_behind(cluster, id))
            cluster->options.wait = true;
        else
            return finish(cluster, "begun",
                          "follow the progress with skein cluster members; a leader change aborts "
                          "the remaining steps unless you use --wait",
                          0);
        progress_bar_clear(&cluster->wait.bar);
        if (progress == CHANGE_DONE)
            return finish_partitions(cluster);
        if (progress == CHANGE_FAILED)
            return cluster_failed(cluster);
    }
}
