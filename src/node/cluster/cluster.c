/* SPDX-License-Identifier: Apache-2.0 */
#include "node/cluster/cluster.h"

#include "base/assert.h"
#include "base/list.h"
#include "core/smp/call.h"
#include "skein/call.h"
#include "skein/dns.h"

void
node_cluster_init(struct node_cluster *cluster)
{
    *cluster = (struct node_cluster){.starter = skein_fiber_self()};
    skein_waitq_init(&cluster->started);
    skein_waitq_init(&cluster->view.changed);
    skein_scope_init(&cluster->waits);
    skein_scope_init(&cluster->calls);
    list_init(&cluster->conns);
}

void
node_cluster_on_started(struct node_cluster *cluster)
{
    skein_assert(cluster->phase == NODE_CLUSTER_STARTING);
    cluster->phase = NODE_CLUSTER_SERVING;
    cluster->starter = NULL;
    skein_wake_all(&cluster->started);
}

void
node_cluster_end_waits(struct node_cluster *cluster)
{
    cluster->phase = NODE_CLUSTER_STOPPING;
    skein_wake_all(&cluster->started);
    skein_wake_all(&cluster->view.changed);
    skein_scope_cancel(&cluster->waits);
    skein_scope_join(&cluster->waits);
    skein_assert(list_is_empty(&cluster->conns));
}

void
node_cluster_deinit(struct node_cluster *cluster)
{
    node_cluster_end_waits(cluster);
    skein_scope_cancel(&cluster->calls);
    skein_scope_join(&cluster->calls);
    skein_dns_close(cluster->dns);
    cluster->dns = NULL;
}

struct job {
    struct skein_scope *scope;
    int (*fn)(void *arg);
    void *arg;
};

static int64_t
run_here(void *arg)
{
    const struct job *job = arg;
    struct skein_task task;
    int result = 0;
    if (job->scope->cancelled)
        return -SKEIN_ECLOSED;
    int rc = skein_task_spawn(&task, job->scope, "node-call", job->fn, job->arg, SKEIN_STACK_LARGE);
    if (rc < 0)
        return rc;
    rc = skein_task_join(&task, SKEIN_NEVER, &result);
    if (rc == 0)
        return result == -SKEIN_ECANCELED ? -SKEIN_ECLOSED : result;
    /* The task uses the caller's memory, and may yet have a result that the caller must release. */
    skein_task_cancel(&task);
    skein_shield(true);
    (void)!skein_task_join(&task, SKEIN_NEVER, &result);
    skein_shield(false);
    return result >= 0 || result == -SKEIN_EUNKNOWN ? result : rc;
}

int
node_cluster_run(struct skein_scope *scope, int (*fn)(void *arg), void *arg)
{
    struct job job = {scope, fn, arg};
    if (skein_shard_index() == 0)
        return (int)run_here(&job);
    return (int)call_own(0, run_here, &job, SKEIN_NEVER);
}
