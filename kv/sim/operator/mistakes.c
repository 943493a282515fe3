/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mistakes that offer the cluster an older or an emptier state. None of them is excused: the
 * oracles still allow only one cluster to serve, and no node of it may refuse its directory.
 *
 * The mistakes around a recovery are staged in recover.c. Here a backup is restored beside the
 * running cluster. A copy that is cut off from its original serves, so this runs after the faults.
 */
#include <errno.h>
#include <stdio.h>

#include "kv/sim/operator/operator.h"
#include "kv/sim/rules/rules.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"

#define COPY_PATH "/copied"

void
operator_set_clock(struct sim_node *node, int64_t error_ns)
{
    if (!node->has_wrong_clock)
        node->right_offset_ns = node->host->wall_offset_ns;
    node->has_wrong_clock = error_ns != 0;
    node->host->wall_offset_ns = node->right_offset_ns + error_ns;
    sim_rules_note_clocks();
}

static int
remove_directory(struct sim_node *node)
{
    int rc = skein_file_remove_tree(node->data_dir);
    if (rc == 0 || rc == -ENOENT)
        rc = skein_file_sync_directory("/");
    if (rc < 0)
        snprintf(node->why, sizeof node->why, "the operator cannot empty the directory");
    return rc;
}

static int
remove_copy(struct sim_node *node)
{
    operator_set_clock(node, 0);
    return remove_directory(node);
}

/* An error of the disk ends the tool, and it is run again. */
static int
restore_copy(struct sim_node *node)
{
    struct kv_node_options options;
    uint32_t group_count;
    sim_node_options(node, &options);
    const struct backup_restore target = {COPY_PATH, node->data_dir, options.replica.cluster_name,
                                          node->host->number};
    int rc = remove_directory(node);
    if (rc == 0)
        rc = operator_restore(&target, node->cluster->admin->copied, &group_count, node->why);
    if (rc < 0)
        snprintf(node->why, sizeof node->why, "the operator cannot restore the backup");
    return rc < 0 ? -EIO : 0;
}

static void
wipe_and_restore(void *arg)
{
    struct sim_node *node = arg;
    struct sim_cluster *cluster = node->cluster;
    sim_node_lose_disk(node);
    node->tool = restore_copy;
    node->stray_remedy = remove_copy;
    if (!sim_chance(&cluster->world, cluster->plan.task_per_mille[SIM_TASK_WRONG_CLOCK]))
        return;
    operator_set_clock(node, sim_chance(&cluster->world, 500) ? OPERATOR_CLOCK_ERROR_NS
                                                              : -OPERATOR_CLOCK_ERROR_NS);
    cluster->admin->counts[SIM_TASK_WRONG_CLOCK]++;
}

bool
operator_restore_beside(struct sim_operator *admin)
{
    const struct sim_plan *plan = &admin->cluster->plan;
    struct sim_node *node = &admin->cluster->nodes[skein_random() % sim_plan_member_count(plan)];
    struct wire_writer file = {0};
    /* Under discovery the copy would wait for ever, and a partitioned backup has one Raft group. */
    if (!plan->link_tcp || plan->discovery || plan->witness ||
        (plan->partitions && plan->group_count > 1))
        return false;
    admin->copied = &file;
    bool is_done =
        operator_fetch_backup(admin, &file) && operator_empty(admin, node, wipe_and_restore);
    while (node->tool == restore_copy)
        operator_nap(100 * MS_NS);
    admin->copied = NULL;
    wire_writer_deinit(&file);
    return is_done;
}
