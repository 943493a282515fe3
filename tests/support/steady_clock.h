/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_STEADY_CLOCK_H
#define TESTS_STEADY_CLOCK_H

#include <pthread.h>
#include <time.h>

#include "base/assert.h"
#include "core/backend.h"

/*
 * A clock for a real backend that leaves out the delays of a busy machine, so that they cause no
 * timeout and no election. It counts the processor time of the shard's thread, and the sleep that
 * the shard asked for. Sockets and files stay real. All parties must run on this one shard.
 */

/* Waking late adds at most this to the clock. */
#define STEADY_SLEEP_NS_MAX UINT64_C(5000000)
/* While the disk or a helper thread works, the clock is this much slower. It does not stop, because
 * that work may wait for a timer. */
#define STEADY_SLOWDOWN 50
#define STEADY_JOBS_MAX 4096

static struct {
    const struct backend_ops *real;
    struct backend_ops ops;
    clockid_t processor;
    uint64_t base_ns, wall_offset_ns;
    uint32_t job_count;
    struct steady_job {
        struct backend_op *op;
        void (*complete)(struct backend_op *op);
    } jobs[STEADY_JOBS_MAX];
} steady;

static inline uint64_t
steady_now_ns(struct skein_backend *backend)
{
    struct timespec used;
    clock_gettime(steady.processor, &used);
    return steady.base_ns + (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static inline uint64_t
steady_wall_ns(struct skein_backend *backend)
{
    return steady_now_ns(backend) + steady.wall_offset_ns;
}

static inline void
steady_complete(struct backend_op *op)
{
    struct steady_job *job = steady.jobs;
    while (job->op != op)
        job++;
    op->complete = job->complete;
    *job = steady.jobs[--steady.job_count];
    op->complete(op);
}

static inline void
steady_submit(struct skein_backend *backend, struct backend_op *op)
{
    bool is_on_file = op->kind < BACKEND_LISTEN;
    if (is_on_file || op->kind == BACKEND_WORK) {
        skein_assert(steady.job_count < STEADY_JOBS_MAX);
        steady.jobs[steady.job_count++] = (struct steady_job){op, op->complete};
        op->complete = steady_complete;
    }
    steady.real->submit(backend, op);
}

static inline void
steady_wait(struct skein_backend *backend, uint64_t deadline_ns)
{
    uint64_t now_ns = steady_now_ns(backend);
    if (deadline_ns <= now_ns) {
        steady.real->wait(backend, 0);
        return;
    }
    uint64_t slowdown = steady.job_count ? STEADY_SLOWDOWN : 1;
    uint64_t asked_ns = STEADY_SLEEP_NS_MAX;
    if (deadline_ns - now_ns < asked_ns / slowdown)
        asked_ns = (deadline_ns - now_ns) * slowdown;
    uint64_t begun_ns = steady.real->now_ns(backend);
    steady.real->wait(backend, begun_ns + asked_ns);
    uint64_t slept_ns = steady.real->now_ns(backend) - begun_ns;
    steady.base_ns += (slept_ns < asked_ns ? slept_ns : asked_ns) / slowdown;
}

/* steady_clock_install - on the shard's thread, before the shard opens. One backend at a time. */
static inline void
steady_clock_install(struct skein_backend *backend)
{
#ifdef __APPLE__
    steady.processor = CLOCK_PROCESS_CPUTIME_ID; /* no clock names a particular thread */
#else
    int rc = pthread_getcpuclockid(pthread_self(), &steady.processor);
    skein_assert(rc == 0);
#endif
    skein_assert(steady.job_count == 0);
    steady.real = backend->ops;
    steady.base_ns = steady.real->now_ns(backend);
    steady.wall_offset_ns = steady.real->wall_ns(backend) - steady_now_ns(backend);
    steady.ops = *steady.real;
    steady.ops.now_ns = steady.ops.boot_ns = steady_now_ns;
    steady.ops.wall_ns = steady_wall_ns;
    steady.ops.submit = steady_submit;
    steady.ops.wait = steady_wait;
    backend->ops = &steady.ops;
}

#endif
