/* SPDX-License-Identifier: Apache-2.0 */
/* Push and pull: work goes out to three threads, and their results are collected. */
#include <pthread.h>

#include <skein/msg_thread.h>

#include "msg_example.h"

enum { WORKER_COUNT = 3, JOB_COUNT = 1000 };

struct worker {
    pthread_t thread;
    struct skein_msgt *jobs, *results;
};

static void *
work(void *arg)
{
    struct worker *worker = arg;
    struct skein_msg *job;
    while (skein_msgt_recv(worker->jobs, &job, -1) == 0) { /* until the socket is shut down */
        long number;
        memcpy(&number, job->body.data, sizeof(number));
        skein_msgt_release(job);
        number *= number;
        struct skein_msg result = skein_msg_of(&number, sizeof(number));
        MUST(skein_msgt_send(worker->results, &result, -1));
    }
    return NULL;
}

int
main(void)
{
    struct skein_msgt *jobs, *results;
    struct worker workers[WORKER_COUNT];
    MUST(skein_msgt_open(&jobs, SKEIN_MSG_PUSH, NULL, NULL));
    MUST(skein_msgt_open(&results, SKEIN_MSG_PULL, NULL, NULL));
    MUST(skein_msgt_listen(jobs, "inproc://jobs", NULL, NULL));
    MUST(skein_msgt_listen(results, "inproc://results", NULL, NULL));
    for (struct worker *worker = workers; worker < workers + WORKER_COUNT; worker++) {
        MUST(skein_msgt_open(&worker->jobs, SKEIN_MSG_PULL, NULL, NULL));
        MUST(skein_msgt_open(&worker->results, SKEIN_MSG_PUSH, NULL, NULL));
        MUST(skein_msgt_connect(worker->jobs, "inproc://jobs", NULL, NULL));
        MUST(skein_msgt_connect(worker->results, "inproc://results", NULL, NULL));
        MUST(-pthread_create(&worker->thread, NULL, work, worker));
    }
    MUST(skein_msgt_wait_peers(jobs, WORKER_COUNT, -1)); /* or the first one gets all the work */

    long sum = 0, square;
    for (long number = 1; number <= JOB_COUNT; number++) {
        struct skein_msg job = skein_msg_of(&number, sizeof(number));
        MUST(skein_msgt_send(jobs, &job, -1));
    }
    for (int i = 0; i < JOB_COUNT; i++) {
        struct skein_msg *result;
        MUST(skein_msgt_recv(results, &result, -1));
        memcpy(&square, result->body.data, sizeof(square));
        sum += square;
        skein_msgt_release(result);
    }
    printf("the sum of the squares is %ld\n", sum);

    for (struct worker *worker = workers; worker < workers + WORKER_COUNT; worker++) {
        skein_msgt_shutdown(worker->jobs, -1, NULL);
        pthread_join(worker->thread, NULL);
        skein_msgt_close(worker->jobs);
        skein_msgt_close(worker->results);
    }
    skein_msgt_close(jobs);
    skein_msgt_close(results);
    return 0;
}
