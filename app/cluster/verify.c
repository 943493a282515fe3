/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster verify: ask for a comparison of all replicas, and wait for its result. It also
 * looks for the stray entries of a service, which skein cluster remove-strays deletes. */
#include <inttypes.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "skein/shard.h"

#define PAUSE_NS (100 * MS_NS)

static const char *
plural(int64_t count)
{
    return count == 1 ? "" : "s";
}

/* **Returns** the state of the verification, or NULL if no node gives it. */
static json_t *
fetch(struct cluster *cluster)
{
    json_t *state = NULL;
    struct tour tour = tour_begin(&cluster->options.nodes, cluster->leader_at, SKEIN_NEVER);
    do {
        struct manage_result result;
        if ((state = cluster_ask(cluster, tour.at, "get-verification", NULL, &result, 0)))
            cluster->leader_at = tour.at;
    } while (!state && !tour_ends_round(&tour) && tour_next(&tour));
    return state;
}

/* **Returns** the state after the pass that serves @request; NULL if the time is over. */
static json_t *
await_pass(struct cluster *cluster, int64_t request)
{
    while (skein_sleep(skein_deadline_in(PAUSE_NS)) == 0 &&
           cluster_keeps_waiting(cluster, PROGRESS_OF(PROGRESS_VERIFY) | PROGRESS_CATCHING_UP)) {
        json_t *state = fetch(cluster);
        bool has_begun = admin_integer(state, "begun") >= request;
        if (has_begun && !admin_is_true(state, "running"))
            return state;
        snprintf(cluster->note, sizeof(cluster->note), "Raft groups compared so far: %" PRId64,
                 admin_integer(state, "groups"));
        if (has_begun && admin_integer(state, "groups") > 0)
            cluster_tell(cluster, cluster->note);
        progress_wait_count(&cluster->wait, has_begun ? "this pass" : "an earlier pass",
                            (uint64_t)admin_integer(state, "groups"));
        json_decref(state);
    }
    return NULL;
}

/* **Returns** the exit status. */
static int
print_outcome(const struct cluster *cluster, json_t *state)
{
    int64_t groups = admin_integer(state, "groups"), skipped = admin_integer(state, "skipped");
    int64_t differed = admin_integer(state, "differed");
    size_t finding_count = json_array_size(json_object_get(state, "findings"));
    bool agrees = differed == 0 && skipped == 0 && finding_count == 0;
    if (cluster->options.json)
        cluster_print_json(state);
    else if (agrees)
        printf("ok: the replicas agree in %" PRId64 " Raft group%s\n", groups, plural(groups));
    cluster_for_each (finding, state, "findings")
        fprintf(stderr, "skein cluster: %s\n", admin_text(finding, "message"));
    if (finding_count > 0)
        fprintf(stderr,
                "skein cluster: skein status lists this problem until it has been repaired\n");
    else if (differed > 0)
        fprintf(stderr,
                "skein cluster: %" PRId64
                " replica%s differed, and now agree%s; see skein events\n",
                differed, plural(differed), differed == 1 ? "s" : "");
    if (skipped > 0)
        fprintf(stderr,
                "skein cluster: %" PRId64 " replica%s could not be compared, such as that of %s; "
                "try again when skein status is ok\n",
                skipped, plural(skipped), admin_text(state, "first_skipped"));
    return !agrees;
}

/* Runs @operation page by page. **Returns** the first page with strays, or else the last page, with
 * the count of all pages; NULL after a failure. */
static json_t *
visit_strays(const struct cluster *cluster, const char *operation, struct manage_result *out_result)
{
    json_t *all = NULL, *args = NULL;
    int64_t count = 0;
    do {
        json_t *page =
            manage_get(operation, args, out_result, skein_deadline_in(cluster->options.timeout_ns));
        if (count == 0 || !page) {
            json_decref(all);
            all = json_incref(page);
        }
        const char *cursor = admin_text(page, "cursor");
        count += admin_integer(page, "count");
        args = cursor[0] ? json_pack("{s:s}", "cursor", cursor) : NULL;
        json_decref(page);
    } while (args);
    json_object_del(all, "cursor");
    json_object_set_new(all, "count", json_integer(count));
    return all;
}

/* Strays leave the exit status alone, because a timer may keep such entries on purpose. */
static void
report_strays(const struct cluster *cluster, json_t *state)
{
    struct manage_result result;
    json_t *strays = visit_strays(cluster, "list-strays", &result);
    if (!strays)
        fprintf(stderr, "skein cluster: warning: cannot look for stray entries: %s\n", result.why);
    if (admin_integer(strays, "count") > 0) {
        fprintf(stderr,
                "skein cluster: warning: stray entries, which lie outside the partition of their "
                "routing key: %" PRId64 ", such as \"%s\" in partition %" PRId64
                "; unless the service keeps them there on purpose, delete them with: skein cluster "
                "remove-strays\n",
                admin_integer(strays, "count"), admin_text(strays, "key"),
                admin_integer(strays, "partition"));
        json_object_set(state, "strays", strays);
    }
    json_decref(strays);
}

int
cluster_remove_strays(struct cluster *cluster)
{
    struct manage_result result;
    json_t *strays = visit_strays(cluster, "remove-strays", &result);
    if (!strays)
        return cluster_refused(cluster, &result);
    if (cluster->options.json)
        cluster_print_json(strays);
    else
        printf("stray entries removed: %" PRId64 "\n", admin_integer(strays, "count"));
    json_decref(strays);
    return 0;
}

int
cluster_verify(struct cluster *cluster)
{
    struct manage_result result;
    json_t *state = cluster_ask_leader(cluster, &result);
    if (!state)
        return result.status < 0 ? 1 : cluster_refused(cluster, &result);
    int64_t request = admin_integer(state, "requested");
    json_decref(state);
    if (cluster->options.no_wait) {
        cluster_print_result(cluster, "begun", "skein api get-verification shows the result");
        return 0;
    }
    state = await_pass(cluster, request);
    progress_bar_clear(&cluster->wait.bar);
    if (!state) {
        snprintf(cluster->note, sizeof(cluster->note),
                 "the comparison has not ended within --timeout-ms; it continues, and skein api "
                 "get-verification shows the progress");
        return cluster_failed(cluster);
    }
    if (!manage_uses_resp()) /* only the store has client addresses */
        report_strays(cluster, state);
    int status = print_outcome(cluster, state);
    json_decref(state);
    return status;
}
