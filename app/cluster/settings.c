/* SPDX-License-Identifier: Apache-2.0 */
/* Settings for the whole cluster. */
#include <inttypes.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "skein/shard.h"

#define PAUSE_NS (100 * MS_NS)
/* How long to wait for the nodes to apply a setting. Each node reports every second, so a node that
 * has not confirmed the value by then has refused it. */
#define APPLY_NS (10000 * MS_NS)
#define LIST_BYTES 96

static const char *
list_nodes(const json_t *setting, const char *field, char out[LIST_BYTES])
{
    out[0] = '\0';
    cluster_for_each (node, setting, field) {
        size_t at = strlen(out);
        snprintf(out + at, LIST_BYTES - at, "%s%" JSON_INTEGER_FORMAT, at ? "," : "",
                 json_integer_value(node));
    }
    return out;
}

static int
complain(const struct cluster *cluster, struct manage_result *result)
{
    cluster_print_result(
        cluster, result->status >= 400 && result->status < 500 ? "refused" : "failed", result->why);
    return manage_complain(result);
}

static void
print_table(const json_t *list)
{
    printf("%-27s %s\n", "OPTION", "VALUE");
    cluster_for_each (setting, list, "settings") {
        const char *value = json_string_value(json_object_get(setting, "value"));
        char nodes[LIST_BYTES];
        printf("%-27s ", admin_text(setting, "name"));
        manage_print_text(value ? value : "-", 0);
        if (list_nodes(setting, "pending", nodes)[0])
            printf("  (pending on %s)", nodes);
        if (value && list_nodes(setting, "absent", nodes)[0])
            printf("  (not confirmed by %s)", nodes);
        putchar('\n');
    }
}

int
cluster_show_settings(struct cluster *cluster)
{
    struct manage_result result;
    json_t *list = manage_get("list-settings", NULL, &result, cluster->deadline_ns);
    if (!list)
        return complain(cluster, &result);
    if (cluster->options.json)
        cluster_print_json(list);
    else
        print_table(list);
    json_decref(list);
    return 0;
}

/* Whether the @stored setting is in effect on every node that is able to apply it now. It describes
 * the state in cluster->note. */
static bool
is_applied(struct cluster *cluster, const json_t *stored)
{
    struct manage_result result;
    const char *name = admin_text(stored, "name");
    json_t *list = manage_get("list-settings", NULL, &result, cluster->deadline_ns);
    const json_t *value = json_object_get(stored, "value"), *found = NULL;
    char nodes[LIST_BYTES], *note = cluster->note;
    bool is_done = false;
    cluster_for_each (setting, list, "settings")
        if (cluster_field_is(setting, "name", name))
            found = setting;
    if (!found) {
        snprintf(note, sizeof(cluster->note), "the setting is stored, but unconfirmed: %.300s",
                 result.why);
    } else if (!json_equal(json_object_get(found, "value"), value)) {
        snprintf(note, sizeof(cluster->note), "another change of %.64s has replaced this one",
                 name);
    } else if (list_nodes(found, "pending", nodes)[0]) {
        snprintf(note, sizeof(cluster->note),
                 "the setting is stored, but node %s has not applied it; see skein status", nodes);
    } else {
        int at =
            snprintf(note, sizeof(cluster->note), "%.64s is %.100s on every node", name,
                     json_is_null(value) ? "back to its local value" : json_string_value(value));
        if (list_nodes(found, "absent", nodes)[0])
            snprintf(
                note + at, sizeof(cluster->note) - (size_t)at,
                " but %s: a node applies it once it is up and upgraded, and a witness never does",
                nodes);
        is_done = true;
    }
    json_decref(list);
    return is_done;
}

int
cluster_change_setting(struct cluster *cluster)
{
    struct manage_result result;
    json_t *stored = manage_get(cluster->operation->name, json_incref(cluster->args), &result,
                                cluster->deadline_ns);
    if (!stored)
        return complain(cluster, &result);
    uint64_t until_ns = skein_deadline_in(patience_ask_ns(result.node, APPLY_NS));
    bool is_done = cluster->options.no_wait;
    while (!is_done && !(is_done = is_applied(cluster, stored)) && skein_now_ns() < until_ns &&
           skein_now_ns() < cluster->deadline_ns && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    json_decref(stored);
    if (!is_done)
        return cluster_failed(cluster);
    if (cluster_field_is(cluster->args, "name", "voters") && !cluster->options.json)
        fprintf(stderr, "skein cluster: spares become voters in the background, and no voter is "
                        "demoted; skein cluster members shows the result\n");
    if (cluster->options.no_wait)
        cluster_print_result(cluster, "begun",
                             "the setting is stored, and the nodes are applying it");
    else
        cluster_print_result(cluster, "done", cluster->note);
    return 0;
}
