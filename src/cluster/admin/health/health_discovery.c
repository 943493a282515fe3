/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The problems that discovery sees: nodes with another secret, sources without an answer, and
 * standbys that cannot take a voter's place. Each node puts its findings into its report:
 *
 *   FIGURE_DISCOVERY: false, or [{"code", "warning", "subject", "message", "fix"}, ...]
 */
#include "cluster/admin/internal.h"

void
admin_use_discovery(struct skein_admin *admin, admin_discovery_fn *find, void *arg)
{
    admin->insight.find_in_discovery = find;
    admin->insight.discovery_arg = arg;
}

static void
add_finding(void *findings, const struct admin_finding *finding)
{
    json_array_append_new(findings, json_pack("{s:s,s:b,s:o,s:o,s:o}", "code", finding->code,
                                              "warning", finding->is_warning, "subject",
                                              admin_json_format("%s", finding->subject), "message",
                                              admin_json_format("%s", finding->message), "fix",
                                              admin_json_format("%s", finding->fix)));
}

void
admin_report_discovery(struct skein_admin *admin, struct node_report *report)
{
    const struct admin_insight *insight = &admin->insight;
    json_t *findings = insight->find_in_discovery ? json_array() : json_false();
    if (insight->find_in_discovery)
        insight->find_in_discovery(insight->discovery_arg, add_finding, findings);
    admin_put_figure(report, FIGURE_DISCOVERY, findings);
}

/* Nodes with tickets can be part of such a cluster, so this node's own flags do not tell. */
bool
admin_has_discovery(const struct skein_admin *admin)
{
    struct node_list nodes;
    bool has_discovery = admin->insight.find_in_discovery != NULL;
    admin_nodes(admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++) {
        const struct node_report *report = admin_report_of(admin, node_list_at(&nodes, i), false);
        has_discovery |= json_is_array(admin_figure(report, FIGURE_DISCOVERY));
    }
    return has_discovery;
}

/* Several nodes usually find the same, which is listed once. */
static void
list_findings(struct health *health, const struct health_node *node, json_t *seen)
{
    const json_t *findings = admin_figure(node->report, FIGURE_DISCOVERY);
    for (size_t i = 0; i < json_array_size(findings); i++) {
        const json_t *finding = admin_json_at(findings, i);
        char name[256];
        snprintf(name, sizeof(name), "%.32s %.200s", admin_text(finding, "code"),
                 admin_text(finding, "subject"));
        if (json_object_get(seen, name) || json_object_set_new(seen, name, json_true()) < 0)
            continue;
        health_add(health,
                   (struct health_problem){health_kind_of(admin_text(finding, "code")), 0,
                                           admin_text(finding, "fix"),
                                           .is_mild = !admin_is_true(finding, "warning")},
                   "node %u: %s", node->number, admin_text(finding, "message"));
    }
}

void
health_judge_discovery(struct health *health)
{
    json_t *seen = json_object();
    for (uint32_t i = 0; i < health->node_count; i++)
        list_findings(health, &health->nodes[i], seen);
    json_decref(seen);
    const struct health_node *leader =
        health_node(health, control_figures(health->admin->replica).leader);
    if (leader && json_is_false(admin_figure(leader->report, FIGURE_DISCOVERY)) &&
        admin_has_discovery(health->admin))
        health_add(
            health,
            (struct health_problem){PROBLEM_DISCOVERY, leader->number,
                                    "run skein cluster transfer to a node that has --discover"},
            "node %u leads without --discover, so no spare is added and no voter replaced",
            leader->number);
}
