/* SPDX-License-Identifier: Apache-2.0 */
/* What skein cluster prints. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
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

bool
cluster_member_parse(const struct nodes_line *line, struct cluster_member *out)
{
    char text[512];
    size_t count = line->value_bytes < sizeof(text) ? line->value_bytes : sizeof(text) - 1;
    if (line->key_bytes != 6 || memcmp(line->key, "member", 6) != 0)
        return false;
    memcpy(text, line->value, count);
    text[count] = '\0';
    out->key[0] = '\0';
    return sscanf(text,
                  "%u %23s %135s %23s leads=%u answers=%d match=%" SCNu64 " state=%15s key=%64s",
                  &out->node, out->role, out->addr, out->id, &out->leads, &out->answers,
                  &out->match, out->state, out->key) >= 8;
}

static void
print_table(struct bytes text, bool from_leader)
{
    struct nodes_line line;
    struct cluster_member m;
    char state[16], note[256], leads[32];
    uint64_t groups = nodes_number(text, "groups");
    printf("%-5s %-12s %-22s %-6s %-7s %-10s %s\n", "NODE", "ROLE", "ADDRESS", "LEADS", "ANSWERS",
           "MATCH", memmem(text.data, text.count, " key=", 5) ? "STATE     KEY" : "STATE");
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_member_parse(&line, &m))
            continue;
        if (groups > 1)
            snprintf(leads, sizeof(leads), "%u/%" PRIu64, m.leads, groups);
        else
            snprintf(leads, sizeof(leads), "%s", m.leads ? "yes" : "no");
        printf("%-5u %-12s %-22s %-6s %-7s %-10" PRIu64 " %-*s%s\n", m.node, m.role, m.addr, leads,
               !from_leader ? "?"
               : m.answers  ? "yes"
                            : "no",
               m.match, m.key[0] ? 10 : 0, from_leader ? m.state : "?", m.key);
    }
    if (strcmp(nodes_text(text, "change", state, sizeof(state)), "none") != 0)
        printf("\nlast change: %s: %s\n", state,
               nodes_text(text, "change_note", note, sizeof(note)));
}

static void
print_json(struct bytes text, bool from_leader)
{
    struct nodes_line line;
    struct cluster_member m;
    char value[256];
    const char *between = "";
    uint64_t leader = nodes_number(text, "leader");
    printf("{\"leader\": %" PRIu64 ", \"asked\": %" PRIu64 ", \"groups\": %" PRIu64
           ", \"commit\": %" PRIu64 ", \"change\": \"%s\", \"change_note\": ",
           leader, nodes_number(text, "node"), nodes_number(text, "groups"),
           nodes_number(text, "commit"), nodes_text(text, "change", value, sizeof(value)));
    cluster_print_string(nodes_text(text, "change_note", value, sizeof(value)));
    printf(", \"members\": [");
    for (size_t at = 0; nodes_next(text, NULL, &at, &line);) {
        if (!cluster_member_parse(&line, &m))
            continue;
        printf("%s\n  {\"node\": %u, \"role\": \"%s\", \"address\": \"%s\", \"raft_id\": \"%s\", "
               "\"leads\": %s, \"groups_led\": %u",
               between, m.node, m.role, m.addr, m.id, m.node == leader ? "true" : "false", m.leads);
        if (m.key[0])
            printf(", \"key\": \"%s\"", m.key);
        if (from_leader)
            printf(", \"answers\": %s, \"match\": %" PRIu64 ", \"state\": \"%s\"",
                   m.answers ? "true" : "false", m.match, m.state);
        printf("}");
        between = ",";
    }
    printf("\n]}\n");
}

int
cluster_show(struct cluster *cluster)
{
    struct bytes best = {0};
    bool from_leader = false;
    int rc = -SKEIN_ENOTFOUND;
    for (uint32_t i = 0; i < cluster->options.nodes.count && !from_leader; i++) {
        struct bytes text = {0};
        int asked = cluster_members(cluster, i, &text);
        rc = asked < 0 && best.count == 0 ? asked : 0;
        uint64_t node = asked < 0 ? 0 : nodes_number(text, "node");
        from_leader = node && node == nodes_number(text, "leader");
        if (from_leader || !best.count) {
            bytes_unref(&best);
            best = text;
        } else {
            bytes_unref(&text);
        }
    }
    if (!best.count) {
        fprintf(stderr, "skein cluster: no node answers at --connect (%s)\n", skein_error_text(rc));
        return 1;
    }
    if (cluster->options.json)
        print_json(best, from_leader);
    else
        print_table(best, from_leader);
    bytes_unref(&best);
    return 0;
}
