/* SPDX-License-Identifier: Apache-2.0 */
/* Long work (disk/progress.h): a node's tasks in its report, and all nodes' in get-cluster. */
#include "cluster/admin/internal.h"
#include "replica/replica.h"

#define TASK_COUNT_MAX 16
/* A shorter task would be over before anybody could read of it. */
#define SHOWN_AFTER_NS (500 * MS_NS)

static json_t *
describe_task(uint32_t node, const struct progress_figures *task)
{
    return json_pack("{s:i,s:s,s:i,s:o,s:s,s:I,s:o,s:I,s:o}", "node", (int)node, "kind",
                     progress_kind_name(task->kind), "group", (int)task->group, "peer",
                     admin_json_count(task->peer ? (int64_t)task->peer : -1), "phase", task->phase,
                     "done_bytes", (json_int_t)task->done_bytes, "total_bytes",
                     admin_json_count(task->total_bytes ? (int64_t)task->total_bytes : -1),
                     "elapsed_seconds", (json_int_t)(task->elapsed_ns / SECOND_NS), "seconds_left",
                     admin_json_count(task->left_s));
}

void
admin_report_work(const struct skein_admin *admin, struct node_report *report)
{
    /* By kind, so that a thousand partitions which wait for a snapshot do not hide a backup. */
    for (unsigned kind = 0; kind < PROGRESS_KIND_COUNT; kind++) {
        struct progress_figures tasks[TASK_COUNT_MAX];
        size_t count = progress_list(admin->progress, PROGRESS_OF(kind), tasks, TASK_COUNT_MAX);
        for (size_t i = 0; i < count; i++) {
            if (tasks[i].elapsed_ns < SHOWN_AFTER_NS)
                continue;
            admin_append_figure(report, FIGURE_WORK, describe_task(admin->node, &tasks[i]));
        }
    }
}

json_t *
admin_describe_work(const struct health *health)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        struct progress_figures task;
        if (replica_peer_loading(health->admin->replica, node->number, &task))
            json_array_append_new(list, describe_task(node->number, &task));
        else
            json_array_extend(list, admin_figure(node->report, FIGURE_WORK));
    }
    return list;
}
