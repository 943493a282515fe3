/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster retry-entry, and the fatal entries that recover-partition would leave out. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"

/* The node itself waits two seconds for those that are down, and a moment for a leader. */
#define ASK_NS (6000 * MS_NS)

/* **Returns** the answer of the first node that gives one, or NULL. */
static json_t *
ask_any(struct cluster *cluster, const char *operation, json_t *args,
        struct manage_result *out_result)
{
    json_t *answer = NULL;
    *out_result = (struct manage_result){0};
    for (uint32_t i = 0; i < cluster->options.nodes.count && !answer && !nodes_denied(); i++)
        answer = cluster_ask(cluster, i, operation, args, out_result, ASK_NS);
    return answer;
}

static bool
is_repeated(const json_t *entries, size_t place)
{
    const json_t *entry = admin_json_at(entries, place);
    for (size_t i = 0; i < place; i++)
        if (admin_integer(admin_json_at(entries, i), "group") == admin_integer(entry, "group") &&
            json_equal(json_object_get(admin_json_at(entries, i), "writes"),
                       json_object_get(entry, "writes")))
            return true;
    return false;
}

void
cluster_show_fatal_entries(struct cluster *cluster)
{
    struct manage_result result;
    json_t *args = json_pack("{s:O*}", "group", json_object_get(cluster->args, "partition"));
    json_t *answer = ask_any(cluster, "list-fatal-entries", args, &result);
    const json_t *entries = json_object_get(answer, "entries");
    FILE *to = cluster->options.json ? stderr : stdout;
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *entry = admin_json_at(entries, i);
        if (is_repeated(entries, i))
            continue;
        fprintf(to,
                "\nEntry %" PRId64 " of partition %" PRId64 " is fatal on node %" PRId64
                " (%s).\nA recovery from there leaves out these writes:\n",
                admin_integer(entry, "index"), admin_integer(entry, "group"),
                admin_integer(entry, "node"), admin_text(entry, "cause"));
        cluster_for_each (line, entry, "writes")
            fprintf(to, "  %s\n", json_is_string(line) ? json_string_value(line) : "");
    }
    fflush(to);
    json_decref(answer);
    json_decref(args);
}

static int
retry(struct cluster *cluster)
{
    struct manage_result result;
    json_t *answer = ask_any(cluster, "retry-entry", cluster->args, &result);
    if (!answer && result.status > 0)
        return cluster_refused(cluster, &result);
    if (!answer) {
        snprintf(cluster->note, sizeof cluster->note, "no node answers at --connect");
        return cluster_failed(cluster);
    }
    size_t count = json_array_size(json_object_get(answer, "entries"));
    if (cluster->options.json) {
        cluster_print_json(answer);
    } else {
        cluster_for_each (entry, answer, "entries")
            printf("node %" PRId64 " tries entry %" PRId64 " of Raft group %" PRId64 " again\n",
                   admin_integer(entry, "node"), admin_integer(entry, "index"),
                   admin_integer(entry, "group"));
    }
    json_decref(answer);
    fflush(stdout);
    if (count == 0)
        fprintf(stderr, "skein cluster: no node that answers has halted at a fatal entry\n");
    else if (!cluster->options.json)
        fprintf(stderr, "The nodes do not confirm this order. See the result with: skein status\n");
    return count == 0;
}

cluster_action_fn *
cluster_find_retry_action(struct cluster *cluster, char **arguments, int count)
{
    char why[512], word[64];
    cluster->action = arguments[0];
    cluster->operation = admin_operation_find("retry-entry");
    snprintf(word, sizeof word, "group=%.40s", count > 1 ? arguments[1] : "");
    if (count == 1 ||
        (count == 2 && admin_argument_add(cluster->operation, cluster->args, word, why) &&
         admin_arguments_check(cluster->operation, cluster->args, why)))
        return retry;
    fprintf(stderr, "skein cluster: retry-entry takes at most the number of one Raft group or "
                    "partition; see: skein cluster --help\n");
    return NULL;
}
