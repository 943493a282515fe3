/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes with tickets that wait. Only the leader knows why, so the reasons travel in its report. */
#include "cluster/admin/internal.h"
#include "obs/log.h"
#include "replica/reconfig/join_wait.h"

void
health_report_joining(const struct skein_admin *admin, struct node_report *report)
{
    struct join_wait waits[REPLICA_NODES_MAX];
    uint32_t count = admin->replica ? replica_join_waits(admin->replica, waits) : 0;
    if (count == 0)
        return;
    json_t *list = json_array();
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(list, json_pack("{s:i,s:b,s:o}", "node", (int)waits[i].node, "member",
                                              waits[i].is_member, "why",
                                              admin_json_format("%s", waits[i].why)));
    admin_put_figure(report, FIGURE_JOINING, list);
}

static const json_t *
reported_waits(const struct skein_admin *admin)
{
    uint32_t leader = admin->replica ? control_figures(admin->replica).leader : 0;
    return leader ? admin_figure(admin_report_of(admin, leader, true), FIGURE_JOINING) : NULL;
}

void
health_judge_joining(struct health *health)
{
    const json_t *list = reported_waits(health->admin);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *wait = admin_json_at(list, i);
        uint32_t node = (uint32_t)admin_integer(wait, "node");
        health_add(health, (struct health_problem){PROBLEM_JOIN_WAITS, node},
                   "node %u waits to %s: %s", node,
                   admin_is_true(wait, "member") ? "become a voter" : "be admitted",
                   admin_text(wait, "why"));
    }
}

void
health_log_own_wait(const struct skein_admin *admin, uint64_t *next_ns)
{
    const json_t *list = reported_waits(admin);
    for (size_t i = 0; i < json_array_size(list) && skein_now_ns() >= *next_ns; i++) {
        const char *why = admin_text(admin_json_at(list, i), "why");
        if (admin_integer(admin_json_at(list, i), "node") != admin->node)
            continue;
        *next_ns = skein_deadline_in(JOIN_WAIT_REPEAT_NS);
        obs_log(OBS_WARN, "replica", "waits to become a voter", "node=%u why=\"%s\"", admin->node,
                why);
    }
}
