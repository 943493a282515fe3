/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/thread/job.h"

#include <errno.h>

#include "core/sched/internal.h"
#include "msg/thread/socket.h"

static void
finish(struct msgt_job *job, int result)
{
    struct skein_msgt *socket = job->socket;
    job->fiber = NULL;
    if (socket->is_exiting) /* the job's thread waits until the process has ended (exit.c) */
        return;
    pthread_mutex_lock(&socket->lock);
    job->result = result;
    job->done = true;
    condition_broadcast(&job->ended);
    msgt_leave(socket); /* the job is its thread's again, and may be gone */
}

static void
job_main(void *arg)
{
    struct msgt_job *job = arg;
    if (job->socket->is_exiting)
        return;
    job->fiber = skein_fiber_self();
    if (job->cancelled)
        fiber_cancel(job->fiber);
    msgt_subscriptions_apply(job->socket);
    finish(job, job->socket->core ? job->fn(job->socket, job->arg) : -SKEIN_ECLOSED);
}

static void
on_start(void *arg)
{
    int rc = skein_spawn(skein_shard_scope(), "msg call", job_main, arg, SKEIN_STACK_LARGE);
    if (rc < 0)
        finish(arg, rc);
}

void
msgt_job_start(struct msgt_job *job, struct skein_msgt *socket,
               int (*fn)(struct skein_msgt *socket, void *arg), void *arg)
{
    *job = (struct msgt_job){.socket = socket, .fn = fn, .arg = arg};
    condition_init(&job->ended);
    socket->call_count++;
    msgt_post(socket, on_start, job);
}

int
msgt_job_wait(struct msgt_job *job, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && !job->done)
        rc = condition_wait(&job->ended, &job->socket->lock, deadline_ns);
    return job->done ? 0 : rc;
}

static int64_t
cancel_on_shard(void *arg)
{
    struct msgt_job *job = arg;
    job->cancelled = true;
    if (job->fiber)
        fiber_cancel(job->fiber);
    return 0;
}

int
msgt_job_end(struct msgt_job *job)
{
    if (!job->done) {
        /* A call, because a post could run after the job has ended and its memory is gone. */
        pthread_mutex_unlock(&job->socket->lock);
        background_call_surely(job->socket->background, cancel_on_shard, job);
        pthread_mutex_lock(&job->socket->lock);
    }
    while (msgt_job_wait(job, SKEIN_NEVER) < 0)
        continue;
    condition_deinit(&job->ended);
    return job->result;
}

int
msgt_run(struct skein_msgt *socket, int (*fn)(struct skein_msgt *socket, void *arg), void *arg)
{
    struct msgt_job job;
    if (msgt_may_wait() < 0)
        return -EDEADLK;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    msgt_job_start(&job, socket, fn, arg);
    bool interrupted = msgt_job_wait(&job, SKEIN_NEVER) < 0;
    int rc = msgt_job_end(&job);
    msgt_leave(socket);
    return interrupted && rc == -SKEIN_ECANCELED ? -EINTR : rc;
}
