/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_JOB_H
#define MSG_THREAD_JOB_H

#include <stdbool.h>

#include "msg/thread/condition.h"

/*
 * A function that runs in a fiber of the background shard, which a thread can wait for and cancel.
 * A running job counts as a call in its socket. All functions are called with the socket's lock,
 * by a thread that counts as a call too, and let go of the lock while they wait.
 */
struct msgt_job {
    struct skein_msgt *socket;
    int (*fn)(struct skein_msgt *socket, void *arg);
    void *arg;
    struct condition ended;
    bool done; /* with the socket's lock, and then `result` is set */
    int result;
    /* These belong to the shard. */
    struct skein_fiber *fiber;
    bool cancelled;
};

void msgt_job_start(struct msgt_job *job, struct skein_msgt *socket,
                    int (*fn)(struct skein_msgt *socket, void *arg), void *arg);

/* msgt_job_wait - **Returns** 0 once the job is done; -SKEIN_ETIMEDOUT; -EINTR. */
int msgt_job_wait(struct msgt_job *job, uint64_t deadline_ns);

/* msgt_job_end - cancel the job unless it is done, and wait for that. **Returns** its result. */
int msgt_job_end(struct msgt_job *job);

/* msgt_run - enter the socket, without its lock, and run a job unless the socket is closed.
 * **Returns** its result; -EINTR if a signal cancelled it; -SKEIN_ECLOSED. */
int msgt_run(struct skein_msgt *socket, int (*fn)(struct skein_msgt *socket, void *arg), void *arg);

#endif
