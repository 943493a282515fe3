/* SPDX-License-Identifier: Apache-2.0 */
/* What skein cluster prints. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "app/json.h"
#include "skein/error.h"

void
cluster_print_string(const char *text)
{
    json_print(text, strlen(text));
}

void
cluster_print_result(const struct cluster *cluster, const char *result, const char *note)
{
    if (!cluster->options.json) {
        if (strcmp(result, "done") == 0 || strcmp(result, "begun") == 0)
            printf("%s: %s\n", result, note);
        return;
    }
    printf("{\"action\": \"%s\", \"result\": \"%s\", \"note\": ", cluster->action, result);
    cluster_print_string(note);
    printf("}\n");
}

static void
print_value(json_t *value, int depth)
{
    const char *name, *between = "";
    json_t *member;
    if (json_is_array(value) && depth == 1) {
        putchar('[');
        for (size_t i = 0; i < json_array_size(value); i++) {
            printf("%s\n  ", i ? "," : "");
            print_value(json_array_get(value, i), depth + 1);
        }
        printf("\n]");
    } else if (json_is_object(value)) {
        putchar('{');
        json_object_foreach(value, name, member)
        {
            printf("%s", between);
            between = ", ";
            cluster_print_string(name);
            printf(": ");
            print_value(member, depth + 1);
        }
        putchar('}');
    } else {
        json_print_value(value, 0);
    }
}

void
cluster_print_json(json_t *object)
{
    print_value(object, 0);
    putchar('\n');
}

static void
print_table(const json_t *view, bool from_leader)
{
    const json_t *change = json_object_get(view, "change");
    int64_t groups = admin_integer(view, "groups");
    bool has_keys = false;
    cluster_for_each (member, view, "members")
        has_keys |= admin_text(member, "key")[0] != '\0';
    printf("%-5s %-12s %-22s %-6s %-7s %-10s %s\n", "NODE", "ROLE", "ADDRESS", "LEADS", "ANSWERS",
           "MATCH", has_keys ? "STATE     KEY" : "STATE");
    cluster_for_each (member, view, "members") {
        const char *key = admin_text(member, "key");
        const char *answers = admin_is_true(member, "answers") ? "yes" : "no";
        int64_t led = admin_integer(member, "groups_led");
        char leads[48];
        if (groups > 1)
            snprintf(leads, sizeof(leads), "%" PRId64 "/%" PRId64, led, groups);
        else
            snprintf(leads, sizeof(leads), "%s", led ? "yes" : "no");
        printf("%-5" PRId64 " %-12s %-22s %-6s %-7s %-10" PRId64 " %-*s%s\n",
               admin_integer(member, "node"), admin_text(member, "role"),
               admin_text(member, "address"), leads, from_leader ? answers : "?",
               admin_integer(member, "match_index"), key[0] ? 10 : 0,
               from_leader ? admin_text(member, "progress") : "?", key);
    }
    if (!cluster_field_is(change, "state", "none"))
        printf("\nlast change: %s: %s\n", admin_text(change, "state"), admin_text(change, "note"));
}

/* The names differ from those of the API, and scripts depend on them. */
static void
print_json(const json_t *view, bool from_leader)
{
    const json_t *change = json_object_get(view, "change");
    json_int_t leader = admin_integer(view, "leader");
    json_t *members = json_array();
    cluster_for_each (member, view, "members") {
        json_int_t node = admin_integer(member, "node");
        json_t *shown = json_pack(
            "{s:I,s:s,s:s,s:s,s:b,s:I,s:s*}", "node", node, "role", admin_text(member, "role"),
            "address", admin_text(member, "address"), "raft_id", admin_text(member, "raft_id"),
            "leads", node == leader, "groups_led", (json_int_t)admin_integer(member, "groups_led"),
            "key", json_string_value(json_object_get(member, "key")));
        if (from_leader)
            json_object_update_new(
                shown, json_pack("{s:b,s:I,s:s}", "answers", admin_is_true(member, "answers"),
                                 "match", (json_int_t)admin_integer(member, "match_index"), "state",
                                 admin_text(member, "progress")));
        json_array_append_new(members, shown);
    }
    json_t *all = json_pack("{s:I,s:I,s:I,s:I,s:s,s:s,s:o}", "leader", leader, "asked",
                            (json_int_t)admin_integer(view, "node"), "groups",
                            (json_int_t)admin_integer(view, "groups"), "commit",
                            (json_int_t)admin_integer(view, "commit_index"), "change",
                            admin_text(change, "state"), "change_note", admin_text(change, "note"),
                            "members", members);
    cluster_print_json(all);
    json_decref(all);
}

/* Completes a follower's @view with what only the leader knows. **Returns** whether it could. */
static bool
add_progress(struct cluster *cluster, uint32_t at, json_t *view)
{
    static const char *const fields[] = {"answers", "match_index", "progress"};
    if (cluster_forwards(cluster) || !admin_integer(view, "leader"))
        return false;
    cluster_miss_leader(cluster, at);
    json_t *leaders = cluster_members(cluster, at), *members = json_object_get(view, "members");
    bool is_leaders = admin_integer(leaders, "node") == admin_integer(view, "leader");
    size_t known_count = 0;
    for (size_t i = 0; is_leaders && i < json_array_size(members); i++) {
        json_t *member = json_array_get(members, i);
        cluster_for_each (known, leaders, "members") {
            if (admin_integer(known, "node") != admin_integer(member, "node"))
                continue;
            for (size_t k = 0; k < BASE_COUNT_OF(fields); k++)
                json_object_set(member, fields[k], json_object_get(known, fields[k]));
            known_count++;
        }
    }
    json_decref(leaders);
    return is_leaders && known_count == json_array_size(members);
}

/* The leader's view if it answers, and otherwise anybody's. */
int
cluster_show(struct cluster *cluster)
{
    struct manage_result result = {.status = -SKEIN_ENOTFOUND};
    json_t *best = NULL;
    bool from_leader = false;
    for (uint32_t i = 0; i < cluster->options.nodes.count && !from_leader; i++) {
        json_t *view = cluster_ask(cluster, i, "list-members", NULL, &result, 0);
        from_leader = view && admin_integer(view, "node") == admin_integer(view, "leader");
        if (!best)
            cluster->leader_at = i;
        json_decref(from_leader || !best ? best : view);
        best = from_leader || !best ? view : best;
    }
    if (!best) {
        fprintf(stderr, "skein cluster: no node answers at --connect (%s)\n",
                result.status < 0 ? nodes_error_text(result.status) : result.why);
        return 1;
    }
    from_leader = from_leader || add_progress(cluster, cluster->leader_at, best);
    (cluster->options.json ? print_json : print_table)(best, from_leader);
    json_decref(best);
    return 0;
}
