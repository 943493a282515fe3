/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the store to the judge that checks all answers (sim/world/judge.h), and adds the check
 * that needs the store's state machine. */
#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/noop.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/oracle/oracle.h"
#include "sim/world/raft_judge.h"
#include "table/overlay.h"

static void
on_violation(void *owner, const char *why)
{
    sim_violation(owner, SIM_SAFETY, "%s", why);
}

static bool
are_faults_on(void *owner)
{
    const struct sim_cluster *cluster = owner;
    return cluster->faults_on && (!cluster->plan.calm || sim_outage_has_begun(cluster));
}

/* Checks a write that was answered with 0 without going through the log. It executes the write on a
 * scratch copy, and requires the same reply. The copy runs at the time that the write's log entry
 * would have got, because a client may already have seen that time, as a TTL of 0. */
static bool
on_shortcut(void *owner, const void *shortcut)
{
    const struct kv_noop_shortcut *skipped = shortcut;
    const struct keyspace *keys = skipped->exec->keys;
    struct wire_writer reply = {0};
    if (!keys->table->ops->edit || keys->failure)
        return false;
    struct keyspace *copy = mem_alloc(sizeof(*copy));
    *copy = *keys;
    copy->listener = (struct keyspace_listener){0};
    copy->observer = NULL;
    copy->usage = NULL;
    copy->expires_soon = NULL;
    if (table_overlay_open(&copy->table, keys->table) == 0) {
        struct kv_exec exec = {.keys = copy,
                               .limits = skipped->exec->limits,
                               .edition = skipped->exec->edition,
                               .out = &reply,
                               .out_bytes_max = skipped->exec->limits->reply_bytes_max};
        kv_keyspace_advance(copy, keys->query_ms);
        sim_cold_excuse(true);
        kv_exec_run(&exec, skipped->command, skipped->argv, skipped->argc);
        sim_cold_excuse(false);
        if (!copy->failure && (reply.count != 4 || memcmp(reply.data, ":0\r\n", 4) != 0))
            sim_violation(owner, SIM_SAFETY,
                          "%s was answered with 0 without the log, which would have replied %.*s",
                          skipped->command->name, (int)reply.count - 2, (const char *)reply.data);
        copy->table->ops->close(copy->table);
    }
    wire_writer_deinit(&reply);
    mem_free(copy);
    return !keys->may_yield;
}

void
oracle_answers_start(struct sim_cluster *cluster, struct sim_judge *judge)
{
    *judge = (struct sim_judge){cluster, &cluster->world.now_ns, on_violation, are_faults_on,
                                on_shortcut};
    sim_judge_start(judge, cluster->plan.seed);
    sim_raft_judge_start(judge);
    sim_cold_start(on_violation, cluster);
}
