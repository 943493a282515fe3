/* SPDX-License-Identifier: Apache-2.0 */
/* Judges whether the nodes' own history can undo a mistake. A history that is merely short is not a
 * problem. */
#include <inttypes.h>

#include "cluster/admin/places.h"
#include "cluster/history/keeper.h"
#include "skein/metrics.h"

#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_history, member)

static const struct skein_metric metrics[] = {
    {"skein_history_reach_seconds",
     "How far back a point-in-time restore from this node's history can go; 0 if none is possible.",
     FIGURE(reach_s)},
    {"skein_history_stopped", "1 while this node fails to record its history of writes.",
     FIGURE(is_stopped)},
    {"skein_history_without_undo",
     "1 while this node cannot keep the checkpoint that undoing writes requires, and no history is "
     "uploaded.",
     FIGURE(lacks_undo)},
};

/* Returns the name of the node's trouble with its history, or NULL. The lack of a checkpoint to
 * undo from is no trouble if the history is shipped, because the destination then has everything
 * that an undo needs. */
static const char *
trouble_of(const struct history_standing *standing, bool is_shipped)
{
    if (standing->state == HISTORY_WRITE_FAILED)
        return "stopped";
    if (standing->state == HISTORY_NO_ROOM && !standing->is_recording)
        return "full";
    if (standing->state == HISTORY_LARGE_TABLE && !is_shipped)
        return "table";
    if (standing->state == HISTORY_NO_ROOM && !is_shipped)
        return standing->is_budget ? "budget" : "disk";
    return NULL;
}

void
admin_report_history(struct skein_admin *admin, struct node_report *report)
{
    const struct history_standing standing = history_keeper_standing(admin->root->history);
    const char *trouble = trouble_of(&standing, admin->gauges.shipping.lag_s_max > 0);
    struct health_history *figures = &admin->gauges.history;
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    if (!figures->is_exported && admin->root->history)
        (void)!skein_metrics_add(skein_shard_metrics(), figures, metrics, BASE_COUNT_OF(metrics),
                                 NULL, 0);
    *figures = (struct health_history){.is_exported = admin->root->history != NULL};
    if (standing.from_ms > 0 && standing.from_ms < now_ms)
        figures->reach_s = (int64_t)(now_ms - standing.from_ms) / 1000;
    if (standing.given_up_bytes > 0)
        report_put_number(report, FIGURE_HISTORY_GIVEN_UP_MIB,
                          (int64_t)(standing.given_up_bytes >> 20) + 1);
    if (!trouble)
        return;
    figures->is_stopped = standing.state == HISTORY_WRITE_FAILED || !standing.is_recording;
    figures->lacks_undo = !figures->is_stopped;
    report_put_text(report, FIGURE_HISTORY_TROUBLE, trouble);
    report_put_number(report, FIGURE_HISTORY_WANTED_MIB,
                      (int64_t)(standing.wanted_bytes >> 20) + 1);
}

/*
 * A history that cannot undo a mistake is only a notice. A small disk may be deliberate, and must
 * not hold up a rolling restart, which waits for "ok".
 */
static void
judge_node(struct health *health, const struct health_node *node)
{
    const char *trouble = report_text(node->report, FIGURE_HISTORY_TROUBLE);
    struct health_problem problem = {PROBLEM_NO_UNDO, node->number};
    if (strcmp(trouble, "stopped") == 0) {
        problem = (struct health_problem){PROBLEM_HISTORY_STOPPED, node->number,
                                          "read its log, and check the folder history in its data "
                                          "directory"};
        health_add(health, problem, "node %u cannot write its history", node->number);
    } else if (strcmp(trouble, "full") == 0) {
        problem = (struct health_problem){PROBLEM_HISTORY_STOPPED, node->number,
                                          "free some disk space, or enlarge its disk"};
        health_add(health, problem, "node %u has no room to record its history", node->number);
    } else if (strcmp(trouble, "table") == 0) {
        problem.fix = "run skein backup ship";
        health_add(health, problem, "node %u has no undo, because its LMDB table is too large",
                   node->number);
    } else if (trouble[0]) {
        problem.fix = "enlarge its disk, or run skein backup ship";
        if (strcmp(trouble, "budget") == 0)
            problem.fix = "raise --history-disk-bytes, or run skein backup ship";
        health_add(health, problem,
                   "node %u has no undo, because its history needs %" PRId64 " MiB", node->number,
                   report_number(node->report, FIGURE_HISTORY_WANTED_MIB));
    }
}

static void
judge_hold(struct health *health, const struct health_node *node)
{
    const struct health_problem problem = {
        PROBLEM_HOLD_SHORTENED, node->number,
        "finish the undo soon, or enlarge its disk; skein history release ends the hold"};
    int64_t mib = report_number(node->report, FIGURE_HISTORY_GIVEN_UP_MIB);
    if (mib > 0)
        health_add(health, problem,
                   "node %u is short of disk space, so its hold has given up the oldest %" PRId64
                   " MiB of history",
                   node->number, mib);
}

static void
judge_old_files(struct health *health, const struct health_node *node)
{
    int64_t bytes = report_number(node->report, FIGURE_REPLACED_BYTES);
    if (bytes > 0)
        health_add(
            health,
            (struct health_problem){
                PROBLEM_OLD_FILES, node->number,
                "once you are sure that no data is missing, run skein cluster remove-replaced"},
            "node %u keeps %" PRId64 " MiB of its former state in replaced-* or before-*",
            node->number, (bytes >> 20) + 1);
}

void
health_judge_history(struct health *health)
{
    for (uint32_t i = 0; i < health->node_count; i++) {
        judge_node(health, &health->nodes[i]);
        judge_hold(health, &health->nodes[i]);
        judge_old_files(health, &health->nodes[i]);
    }
}
