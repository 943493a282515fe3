/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/await.h"

#include <stdatomic.h>

#include "core/backend/io_helper.h"
#include "core/io/work.h"
#include "core/sched/chaos.h"
#include "core/sched/internal.h"
#include "skein/error.h"

struct await {
    struct backend_op *op;
    int reason;              /* the error code for which the op was cancelled, or 0 */
    void (*stop)(void *arg); /* may be NULL; see work_until in work.h */
};

static void
completed(struct backend_op *op)
{
    struct skein_fiber *fiber = op->waiter;
    context_prefetch(&fiber->context);
    fiber_ready(fiber, 0);
}

static void
interrupted(struct skein_fiber *fiber, int reason)
{
    struct await *wait = fiber->interrupt_arg;
    if (wait->reason != 0)
        return;
    wait->reason = reason;
    struct skein_backend *backend = fiber->shard->backend;
    backend->ops->cancel(backend, wait->op);
    if (wait->stop)
        wait->stop(wait->op->work_arg);
}

static inline bool
try_on(struct skein_shard *shard, struct backend_op *op)
{
    struct skein_backend *backend = shard->backend;
    if (!backend->ops->try_now || !backend->ops->try_now(backend, op))
        return false;
    shard_count_result(shard, op);
    return true;
}

bool
op_try_now(struct backend_op *op)
{
    struct skein_shard *shard = skein_shard_current();
    bool is_done = try_on(shard, op);
    shard->stats.ops[op->kind] += is_done;
    return is_done;
}

static int64_t
submit_and_park(struct await *wait, uint64_t deadline_ns, bool to_end)
{
    struct backend_op *op = wait->op;
    struct skein_fiber *fiber = fiber_self();
    struct skein_shard *shard = fiber->shard;
    struct skein_backend *backend = shard->backend;
    shard->stats.ops[op->kind]++;
    if (try_on(shard, op))
        return op->result;
    op->waiter = fiber;
    op->complete = completed;
    backend->ops->submit(backend, op);
    int rc = to_end ? fiber_park_alone(SKEIN_NEVER, fiber_not_interruptible, NULL)
                    : fiber_park(deadline_ns, interrupted, wait);
    skein_assert(rc == 0);
    op->waiter = NULL;
    shard_count_result(shard, op);
    if (op->result == -SKEIN_ECANCELED && wait->reason != 0)
        return wait->reason;
    return op->result;
}

int64_t
await_op(struct backend_op *op, uint64_t deadline_ns)
{
    chaos_point();
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    return submit_and_park(&(struct await){.op = op}, deadline_ns, false);
}

int64_t
await_op_to_end(struct backend_op *op)
{
    chaos_point();
    return submit_and_park(&(struct await){.op = op}, SKEIN_NEVER, true);
}

/* ---- helper threads ---- */

static int64_t
work_to_end(enum helper_lane_id lane, int64_t (*work)(void *arg), void *arg)
{
    struct backend_op op = {.kind = BACKEND_WORK, .flags = lane, .work = work, .work_arg = arg};
    return await_op_to_end(&op);
}

static int64_t
work_withdrawable(enum helper_lane_id lane, int64_t (*work)(void *arg), void (*stop)(void *arg),
                  void *arg, int *out_reason, uint64_t deadline_ns)
{
    struct backend_op op = {
        .kind = BACKEND_WORK, .flags = lane | HELPER_WITHDRAWABLE, .work = work, .work_arg = arg};
    struct await wait = {.op = &op, .stop = stop};
    chaos_point();
    if (skein_cancelled())
        return *out_reason = -SKEIN_ECANCELED;
    int64_t result = submit_and_park(&wait, deadline_ns, false);
    *out_reason = wait.reason;
    return result;
}

int64_t
work_own(int64_t (*work)(void *arg), void *arg)
{
    return work_to_end(HELPER_LANE_OWN, work, arg);
}

int64_t
work_until(int64_t (*work)(void *arg), void (*stop)(void *arg), void *arg, int *out_reason,
           uint64_t deadline_ns)
{
    return work_withdrawable(HELPER_LANE_OWN, work, stop, arg, out_reason, deadline_ns);
}

int64_t
work_statement(int64_t (*work)(void *arg), void (*stop)(void *arg), void *arg, int *out_reason,
               uint64_t deadline_ns)
{
    return work_withdrawable(HELPER_LANE_STATEMENT, work, stop, arg, out_reason, deadline_ns);
}

int64_t
skein_work(int64_t (*work)(void *arg), void *arg)
{
    USAGE_REQUIRE(work != NULL, "`work` is NULL; it is required, so set it");
    return work_to_end(HELPER_LANE_USER, work, arg);
}

/*
 * A job checks that it is still wanted before it runs, because the simulator never withdraws queued
 * work.
 */
struct job {
    int64_t (*work)(void *arg);
    void *arg;
    atomic_bool is_abandoned;
};

static int64_t
run_job(void *arg)
{
    struct job *job = arg;
    if (atomic_load(&job->is_abandoned))
        return -SKEIN_ECANCELED;
    return job->work(job->arg);
}

static void
abandon_job(void *arg)
{
    struct job *job = arg;
    atomic_store(&job->is_abandoned, true);
}

int64_t
skein_work_until(int64_t (*work)(void *arg), void *arg, uint64_t deadline_ns)
{
    USAGE_REQUIRE(work != NULL, "`work` is NULL; it is required, so set it");
    struct job job = {.work = work, .arg = arg};
    int reason;
    if (!skein_cancelled() && skein_deadline_nearest(deadline_ns) <= skein_now_ns())
        return -SKEIN_ETIMEDOUT;
    return work_withdrawable(HELPER_LANE_USER, run_job, abandon_job, &job, &reason, deadline_ns);
}
