/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes whose flags disagree on whether clients need credentials. */
#include "cluster/admin/internal.h"

static const char *const guard_names[] = {
    [ROOT_UNGUARDED] = "none", [ROOT_GUARDED] = "credentials", [ROOT_OPEN] = "open"};

static bool
requires_logins(const struct skein_admin *admin)
{
    return access_logins(root_access_view(admin->root)) == ACCESS_LOGINS_REQUIRED;
}

void
admin_report_access(struct skein_admin *admin, struct node_report *report)
{
    if (!admin_is_witness(admin))
        report_put_text(report, FIGURE_GUARD, guard_names[admin->root->guard]);
    report_put_flag(report, FIGURE_LOGINS_REQUIRED, requires_logins(admin));
    enum skein_role role;
    if (admin->root->is_known && access_anonymous_role(root_access_view(admin->root), &role) &&
        (role == SKEIN_ROLE_NONE || requires_logins(admin)))
        report_put_flag(report, FIGURE_CLOSED, true);
}

/* It is false for a witness, a node that is down and one of an earlier release. */
static bool
has_guard(const struct health_node *node, enum root_guard guard)
{
    return strcmp(report_text(node->report, FIGURE_GUARD), guard_names[guard]) == 0;
}

void
health_judge_access(struct health *health)
{
    uint32_t guarded = 0;
    bool is_required = requires_logins(health->admin);
    for (uint32_t i = 0; i < health->node_count; i++) {
        is_required |= report_has(health->nodes[i].report, FIGURE_LOGINS_REQUIRED);
        if (!guarded && has_guard(&health->nodes[i], ROOT_GUARDED))
            guarded = health->nodes[i].number;
    }
    for (uint32_t i = 0; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        struct health_problem problem = {PROBLEM_LOGINS, node->number,
                                         "give every node the same flags for passwords"};
        if (has_guard(node, ROOT_OPEN) && (guarded || is_required)) {
            problem.fix = "restart it without --allow-open-node";
            problem.is_mild = true;
            health_add(health, problem, "node %u admits clients without credentials", node->number);
        } else if (has_guard(node, ROOT_UNGUARDED) && guarded) {
            health_add(health, problem, "node %u lacks the password that node %u has, so %s",
                       node->number, guarded,
                       is_required ? "it admits only the cluster's users and tokens"
                                   : "the cluster is open through it");
        }
    }
}
