/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool: one client, perhaps a proxy, and workers that are slow, hang, or leave and come back.
 * No job is done twice. Without faults, a job is lost only if it has expired or a hung worker holds
 * it, an expired job is not done, and a worker never has more than the limit.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "sim/messaging/topology.h"

#define JOB_COUNT_MAX 4096
#define WORKER_COUNT_MAX 4
/* How far a worker's view of a job's deadline may differ from the client's. Each hop delays the
 * deadline by its latency, and the machines' clocks run at different rates. */
#define DEADLINE_SLACK_NS (30 * MS_NS)

static struct pool {
    enum skein_msg_pattern client, worker;
    struct actor *dealer; /* the client or the proxy, whichever talks to the workers */
    uint64_t outstanding_max;
    bool has_deadlines, has_hung_worker, has_hung;
    uint32_t count, final_count;
    struct job {
        uint64_t deadline_ns; /* in true time, or 0 */
        bool is_done, is_answered, is_final;
    } jobs[JOB_COUNT_MAX];
} pool;

static void
set_options(struct watched *sender, const struct actor *actor)
{
    struct skein_msg_socket *socket = sender->socket;
    JUDGE(skein_msg_set(socket, SKEIN_MSG_PEER_OUTSTANDING_MAX,
                        actor == pool.dealer ? pool.outstanding_max : 0, NULL) == 0 &&
              skein_msg_set(socket, SKEIN_MSG_SEND_DEADLINES,
                            actor->number == 0 && pool.has_deadlines, NULL) == 0,
          "an option was refused");
}

static void
attach_workers(struct watched *sender, const struct actor *actor)
{
    attach(sender, actor, 1, true, 0);
    for (uint32_t i = 0; i < run.actor_count; i++)
        if (run.actors[i].partner == actor && run.actors[i].listens)
            attach(sender, &run.actors[i], 0, false, 0);
}

/* ---- the client and the proxy ---- */

static void
take_replies(struct watched *client, uint64_t deadline_ns)
{
    struct skein_msg reply;
    while (pool.client != SKEIN_MSG_PUSH &&
           skein_msg_recv(client->socket, &reply, deadline_ns) == 0) {
        if (reply.status == 0) {
            uint32_t id = body_id(reply.body, JOB_COUNT_MAX);
            JUDGE(pool.jobs[id].is_done && !pool.jobs[id].is_answered &&
                      (pool.client != SKEIN_MSG_REQ || reply.tag == id),
                  "the reply to job %u is repeated or misplaced", id);
            pool.jobs[id].is_answered = true;
        }
        JUDGE(reply.status == 0 || reply.status == -SKEIN_ETIMEDOUT || run.has_faults,
              "request %" PRIu64 " failed with %s", reply.tag, skein_error_name(reply.status));
        skein_msg_release(&reply, 1);
    }
    skein_sleep(deadline_ns);
}

static void
send_jobs(struct watched *client, size_t count)
{
    bool is_final = run.phase == PHASE_FINAL;
    if (pool.count + count > JOB_COUNT_MAX - (is_final ? 0 : 64))
        return;
    struct skein_msg *messages = batch_make(pool.count, count);
    for (size_t i = 0; i < count; i++) {
        struct job *job = &pool.jobs[pool.count + i];
        *job = (struct job){.is_final = is_final};
        if (pool.has_deadlines && !is_final && below(2) == 0) {
            uint64_t time_ns = 1 + below(600 * MS_NS);
            messages[i].deadline_ns = skein_deadline_in(time_ns);
            job->deadline_ns = true_ns() + time_ns;
        }
    }
    int rc = skein_msg_send_batch(client->socket, messages, count, SKEIN_MSG_NOW);
    if (rc > 0) {
        pool.count += (uint32_t)rc;
        pool.final_count += is_final ? (uint32_t)rc : 0;
    }
}

static void
client_main(struct actor *actor)
{
    struct watched client;
    struct skein_msg_options options = actor->options;
    options.timeout_ns = run.has_faults ? 4 * SECOND_NS : 60 * SECOND_NS;
    watched_open(&client, pool.client, actor, &options);
    set_options(&client, actor);
    if (actor == pool.dealer)
        attach_workers(&client, actor);
    else
        attach(&client, pool.dealer, 0, false, 0);
    while (!skein_cancelled()) {
        bool sends = run.phase == PHASE_BUSY || (run.phase == PHASE_FINAL && pool.final_count < 20);
        for (size_t left_count = sends ? below(12) : 0, count; left_count > 0;
             left_count -= count) {
            count = batch_count(left_count);
            send_jobs(&client, count);
        }
        take_replies(&client, skein_deadline_in(1 + below((sends ? 150 : 900) * MS_NS)));
    }
    watched_close(&client);
}

static void
proxy_main(struct actor *actor)
{
    struct watched front, back;
    bool pushes = pool.client == SKEIN_MSG_PUSH;
    watched_open(&front, pushes ? SKEIN_MSG_PULL : SKEIN_MSG_ROUTER, actor, &actor->options);
    watched_open(&back, pushes ? SKEIN_MSG_PUSH : SKEIN_MSG_DEALER, actor, &actor->options);
    set_options(&back, actor);
    attach(&front, actor, 0, true, 0);
    attach_workers(&back, actor);
    proxy_run(&front, &back, NULL);
    watched_close(&front);
    watched_close(&back);
}

/* ---- workers ---- */

static void
work(struct watched *worker, const struct skein_msg *message)
{
    uint32_t id = body_id(message->body, JOB_COUNT_MAX);
    struct job *job = &pool.jobs[id];
    JUDGE(id < pool.count, "job %u arrived, although sending it had failed", id);
    JUDGE(!job->is_done, "job %u was done twice", id);
    JUDGE(job->deadline_ns == 0 || message->deadline_ns != 0, "job %u has lost its deadline", id);
    JUDGE(run.has_faults || job->deadline_ns == 0 ||
              true_ns() <= job->deadline_ns + DEADLINE_SLACK_NS,
          "job %u was done %" PRIu64 " ms after its deadline", id,
          (true_ns() - job->deadline_ns) / MS_NS);
    JUDGE(job->deadline_ns == 0 ||
              true_ns() + (message->deadline_ns - skein_now_ns()) + DEADLINE_SLACK_NS >=
                  job->deadline_ns,
          "the deadline of job %u has become earlier", id);
    job->is_done = true;
    nap(run.phase == PHASE_BUSY && below(40) == 0 ? 800 * MS_NS : 10 * MS_NS);
    if (pool.worker == SKEIN_MSG_REP)
        JUDGE(echo(worker->socket, message) == 0 || skein_cancelled(), "a reply failed");
}

static void
judge_load(const struct watched *worker, uint64_t taken_count)
{
    struct skein_msg_stats stats;
    skein_msg_stats_read(worker->socket, &stats);
    uint64_t held_count =
        stats.traffic.received_count - taken_count - stats.traffic.drop_counts[SKEIN_MSG_DROP_LATE];
    JUDGE(run.has_faults || pool.outstanding_max == 0 || held_count <= pool.outstanding_max,
          "a worker holds %" PRIu64 " jobs, above the limit", held_count);
}

static void
hang(const struct watched *worker, uint64_t taken_count)
{
    SKEIN_SOMETIMES("pool.worker_hangs");
    pool.has_hung = true;
    while (nap(2 * SECOND_NS))
        judge_load(worker, taken_count);
}

static void
worker_main(struct actor *actor)
{
    while (!skein_cancelled()) {
        struct watched worker;
        struct skein_msg message;
        watched_open(&worker, pool.worker, actor, &actor->options);
        if (actor->listens)
            attach(&worker, actor, 0, true, 0);
        else
            attach(&worker, actor->partner, 1, false, 0);
        int rc = 0;
        for (uint64_t taken_count = 0; rc == 0 || rc == -SKEIN_ETIMEDOUT; taken_count += rc == 0) {
            if (run.phase == PHASE_BUSY && actor->number == 2 && pool.has_hung_worker &&
                below(30) == 0)
                hang(&worker, taken_count);
            else if (run.phase == PHASE_BUSY && below(60) == 0)
                skein_msg_leave(worker.socket);
            if ((rc = skein_msg_recv(worker.socket, &message, skein_deadline_in(SECOND_NS))) < 0)
                continue;
            judge_load(&worker, taken_count);
            work(&worker, &message);
            skein_msg_release(&message, 1);
        }
        if (rc == -SKEIN_EEOF)
            SKEIN_SOMETIMES("pool.worker_has_left");
        JUDGE(watched_close(&worker) == 0 || run.has_faults || skein_cancelled(),
              "a worker that has left could not close");
        nap(500 * MS_NS);
    }
}

/* ---- the topology ---- */

static void
pool_build(void)
{
    static const enum skein_msg_pattern clients[] = {SKEIN_MSG_REQ, SKEIN_MSG_PUSH,
                                                     SKEIN_MSG_DEALER};
    memset(&pool, 0, sizeof(pool));
    pool.client = clients[draw(3)];
    pool.worker = pool.client == SKEIN_MSG_PUSH ? SKEIN_MSG_PULL : SKEIN_MSG_REP;
    pool.outstanding_max = draw(5);
    pool.has_deadlines = draw(2) == 0;
    pool.has_hung_worker = pool.outstanding_max > 0 && draw(2) == 0;
    pool.dealer = actor_add(client_main, 0);
    if (draw(2) == 0)
        pool.dealer = actor_add(proxy_main, 1);
    for (uint32_t i = 0, count = 2 + (uint32_t)draw(WORKER_COUNT_MAX - 1); i < count; i++) {
        struct actor *worker = actor_add(worker_main, 2 + i);
        worker->partner = pool.dealer;
        /* A worker may listen for a REQ client only if outstanding requests are limited. Otherwise
         * the client, which then dials, may send a job before it hears that the worker is
         * leaving. */
        worker->listens = draw(2) == 0 && (pool.client != SKEIN_MSG_REQ || pool.outstanding_max);
    }
}

static void
pool_judge(void)
{
    uint32_t lost_count = 0, final_lost_count = 0, example = 0;
    for (uint32_t id = 0; id < pool.count; id++) {
        const struct job *job = &pool.jobs[id];
        if (job->deadline_ns != 0 ||
            (pool.worker == SKEIN_MSG_REP ? job->is_answered : job->is_done))
            continue;
        lost_count++;
        final_lost_count += job->is_final;
        example = id;
    }
    uint64_t held_count = pool.has_hung ? pool.outstanding_max : 0;
    JUDGE(pool.final_count >= 20, "the pool takes no more jobs");
    JUDGE((run.has_faults ? final_lost_count : lost_count) <= held_count,
          "%u of %u jobs were lost, such as job %u", lost_count, pool.count, example);
}

const struct scenario pool_scenario = {pool_build, pool_judge};
