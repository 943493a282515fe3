/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool in mixed company: a busy and a quiet client, a chain of up to two proxies, and equally
 * fast workers, some of which speak another library's protocol, run requests concurrently, or hang.
 *
 * No job is done twice, and the pool recovers from faults. Without faults, the quiet client waits
 * only for a few jobs, no worker exceeds the limit or its share, and the workers are kept busy.
 */
#include <inttypes.h>
#include <string.h>

#include "sim/messaging/topology.h"

#define JOB_COUNT_MAX 4096
#define BUSY_COUNT 200
#define WORKER_COUNT_MAX 4
#define START_NS (2 * SECOND_NS)    /* everybody has connected by then */
#define LONG_JOB_NS (7 * SECOND_NS) /* longer than a proxy's timeout_ns */
#define HANG_NOTICED_NS (10 * SECOND_NS)

static struct company {
    bool has_replies, has_deadlines, has_hung_worker;
    /* Workers ignore the busy client's requests, which fill a proxy that has no limit. */
    bool has_notes;
    uint64_t limit, job_ns;
    uint32_t proxy_count, worker_count;
    uint32_t reporting_count; /* workers whose load the sender knows, and that do not hang */
    struct actor *entrance;   /* the first proxy, or NULL */
    uint32_t count, started_count, busy_count;
    uint32_t shares[WORKER_COUNT_MAX];
    uint64_t began_ns, busy_ended_ns;
    bool has_recovered;
    struct {
        bool is_quiet, is_started;
        uint32_t started_count; /* of all jobs, when this one was sent */
        uint64_t sent_ns;
    } jobs[JOB_COUNT_MAX];
} company;

static void
set(const struct watched *watched, enum skein_msg_option_name name, uint64_t value)
{
    JUDGE(skein_msg_set(watched->socket, name, value, NULL) == 0, "an option was refused");
}

/* ---- clients and proxies ---- */

static uint32_t
send_job(struct watched *client, bool is_quiet)
{
    uint8_t buffer[BODY_BYTES_MAX];
    uint32_t id = company.count++;
    struct skein_msg message = body_make(id, buffer);
    company.jobs[id].is_quiet = is_quiet;
    company.jobs[id].started_count = company.started_count;
    company.jobs[id].sent_ns = true_ns();
    message.deadline_ns = skein_deadline_in(100 * SECOND_NS);
    int rc;
    do
        rc = skein_msg_send_batch(client->socket, &message, 1, SKEIN_NEVER);
    while (lacked_memory(rc));
    JUDGE(rc == 1 || skein_cancelled(), "sending failed with %s", skein_error_name(rc));
    return id;
}

static void
client_main(struct actor *actor)
{
    struct watched client;
    bool is_quiet = actor->number == 1;
    watched_open(&client, company.has_replies ? SKEIN_MSG_REQ : SKEIN_MSG_PUSH, actor,
                 &actor->options);
    set(&client, SKEIN_MSG_SEND_DEADLINES, company.has_deadlines);
    if (company.entrance) {
        attach(&client, company.entrance, 0, false, actor->dialect);
    } else {
        set(&client, SKEIN_MSG_PEER_OUTSTANDING_MAX, company.limit);
        attach(&client, actor, 1, true, 0);
    }
    skein_sleep(skein_deadline_in(START_NS));
    if (!is_quiet && company.began_ns == 0) {
        company.began_ns = true_ns();
        for (uint32_t i = 0; i < BUSY_COUNT && (!company.has_notes || nap(200 * MS_NS)); i++)
            send_job(&client, false);
    }
    while (is_quiet && company.count < JOB_COUNT_MAX - BUSY_COUNT && nap(SECOND_NS)) {
        uint32_t id = send_job(&client, true);
        /* The client gives up on a job that a fault or a hung worker may have swallowed. */
        uint64_t until_ns = skein_deadline_in(3 * SECOND_NS + 20 * company.job_ns);
        while (!company.jobs[id].is_started && skein_now_ns() < until_ns && nap(200 * MS_NS))
            continue;
    }
    skein_sleep(SKEIN_NEVER);
    watched_close(&client);
}

static void
proxy_main(struct actor *actor)
{
    struct watched front, back, capture;
    watched_open(&front, company.has_replies ? SKEIN_MSG_ROUTER : SKEIN_MSG_PULL, actor,
                 &actor->options);
    watched_open(&back, company.has_replies ? SKEIN_MSG_DEALER : SKEIN_MSG_PUSH, actor,
                 &actor->options);
    watched_open(&capture, SKEIN_MSG_PUB, actor, &actor->options);
    set(&back, SKEIN_MSG_PEER_OUTSTANDING_MAX, company.limit);
    if (actor->partner)
        attach(&front, actor->partner, 1, false, 0);
    else
        attach(&front, actor, 0, true, 0);
    attach(&back, actor, 1, true, 0);
    proxy_run(&front, &back, below(2) ? capture.socket : NULL);
    watched_close(&front);
    watched_close(&back);
    watched_close(&capture);
}

/* ---- workers ---- */

static void
judge_wait(uint32_t id)
{
    uint64_t waited_ms = (true_ns() - company.jobs[id].sent_ns) / MS_NS;
    uint32_t passed_count = company.started_count - company.jobs[id].started_count;
    if (company.has_notes) {
        JUDGE(waited_ms < 1000, "unanswered requests delayed another by %" PRIu64 " ms", waited_ms);
        return;
    }
    /* Jobs queue at the workers if none of them reports its load. Otherwise a job waits for what
     * the proxies and the workers have, and as many can start elsewhere while it waits at its
     * worker. */
    JUDGE(company.reporting_count == 0 ||
              passed_count <=
                  2 * (company.worker_count + company.proxy_count) * (company.limit + 1),
          "the quiet client waited for %u other jobs", passed_count);
}

/* **Returns** whether the job needs work. */
static bool
start_job(const struct actor *actor, const struct skein_msg *message)
{
    uint32_t id = body_id(message->body, JOB_COUNT_MAX);
    JUDGE(!company.jobs[id].is_started, "job %u was done twice", id);
    company.jobs[id].is_started = true;
    company.has_recovered |= run.phase >= PHASE_FINAL;
    if (company.jobs[id].is_quiet && !run.has_faults)
        judge_wait(id);
    company.started_count++;
    company.shares[actor->number]++;
    if (company.jobs[id].is_quiet)
        return true;
    company.busy_count++;
    company.busy_ended_ns = true_ns();
    return !company.has_notes;
}

/* A concurrent worker goes on receiving while its requests run, as an event loop does. */
static void
work(struct watched *worker, const struct actor *actor, bool is_concurrent)
{
    struct skein_msg running[8];
    size_t count = 0, count_max = is_concurrent ? BASE_COUNT_OF(running) : 1;
    if (is_concurrent)
        set(worker, SKEIN_MSG_HOLD, SKEIN_MSG_HOLD_UNTIL_RELEASE);
    while (!skein_cancelled()) {
        uint64_t due_ns = count > 0 ? running[0].tag : SKEIN_NEVER;
        if (count < count_max && skein_msg_recv(worker->socket, &running[count], due_ns) == 0) {
            running[count].tag = skein_deadline_in(company.job_ns);
            if (start_job(actor, &running[count]))
                count++;
            else
                skein_msg_release(&running[count], 1);
            JUDGE(run.has_faults || company.limit == 0 || count <= company.limit,
                  "a worker runs %zu requests, above the limit", count);
        } else if (count > 0 && skein_sleep(due_ns) == 0) {
            JUDGE(!company.has_replies || echo(worker->socket, running) == 0 || skein_cancelled(),
                  "a reply failed");
            skein_msg_release(running, 1);
            memmove(running, running + 1, --count * sizeof(running[0]));
        }
    }
    skein_msg_release(running, count);
}

static void
worker_main(struct actor *actor)
{
    struct watched worker;
    watched_open(&worker, company.has_replies ? SKEIN_MSG_REP : SKEIN_MSG_PULL, actor,
                 &actor->options);
    attach(&worker, actor->partner, 1, false, actor->dialect);
    if (company.has_hung_worker && actor->number == 0)
        skein_sleep(SKEIN_NEVER);
    else
        work(&worker, actor,
             company.has_replies && actor->dialect == SKEIN_MSG_DIALECT_MSG && below(2) == 0);
    watched_close(&worker);
}

/* ---- the topology ---- */

static void
company_build(void)
{
    memset(&company, 0, sizeof(company));
    company.has_replies = draw(2) == 0;
    company.has_deadlines = draw(2) == 0;
    company.proxy_count = (uint32_t)draw(3);
    company.has_notes = company.has_replies && company.proxy_count > 0 && draw(4) == 0;
    company.limit = company.has_notes ? 0 : 1 + draw(3);
    company.job_ns = !company.has_notes && draw(4) == 0 ? LONG_JOB_NS : (30 + draw(50)) * MS_NS;
    company.worker_count = company.has_notes ? 1 : 1 + (uint32_t)draw(WORKER_COUNT_MAX);
    company.has_hung_worker = company.worker_count > 1 && draw(3) == 0;
    struct actor *dealer = actor_add(client_main, 0);
    dealer->dialect = draw(SKEIN_MSG_DIALECT_COUNT);
    if (company.proxy_count > 0) {
        struct actor *quiet = actor_add(client_main, 1);
        quiet->dialect = draw(SKEIN_MSG_DIALECT_COUNT);
        quiet->lacks_extensions = company.has_replies && draw(2) == 0;
    }
    for (uint32_t i = 0; i < company.proxy_count; i++) {
        dealer = actor_add(proxy_main, i);
        dealer->partner = company.entrance;
        dealer->options.request_count_max = company.has_notes ? 64 : 0;
        if (i == 0)
            company.entrance = dealer;
    }
    for (uint32_t i = 0; i < company.worker_count; i++) {
        struct actor *worker = actor_add(worker_main, i);
        worker->partner = dealer;
        if (company.has_hung_worker && i == 0)
            continue;
        if (draw(3) == 0)
            worker->dialect = draw(3) == 0 ? SKEIN_MSG_DIALECT_SP : SKEIN_MSG_DIALECT_ZMTP;
        company.reporting_count += company.has_replies || worker->dialect == SKEIN_MSG_DIALECT_MSG;
    }
}

static void
company_judge(void)
{
    bool is_long = company.job_ns == LONG_JOB_NS;
    JUDGE(company.has_recovered || !company.entrance || is_long || company.has_hung_worker,
          "the pool takes no more jobs");
    if (run.has_faults || company.has_notes)
        return;
    uint32_t live_count = company.worker_count - company.has_hung_worker;
    /* If no worker reports, nothing sets the pace, and the space in the queues decides the shares.
     */
    bool is_paced = !company.has_replies && company.reporting_count > 0;
    for (uint32_t i = 0; i < run.actor_count && is_paced; i++) {
        const struct actor *actor = &run.actors[i];
        if (actor->main == worker_main && actor->dialect != SKEIN_MSG_DIALECT_MSG)
            JUDGE(company.shares[actor->number] <= company.count / live_count + 10,
                  "a worker that reports nothing did %u of %u jobs", company.shares[actor->number],
                  company.count);
    }
    bool is_done = company.busy_count + company.has_hung_worker * company.limit >= BUSY_COUNT;
    uint64_t took_ns = (is_done ? company.busy_ended_ns : true_ns()) - company.began_ns;
    uint64_t allowed_ns =
        2 * company.job_ns * (is_done ? BUSY_COUNT : company.started_count) / live_count;
    if (company.has_hung_worker && company.reporting_count == 0)
        allowed_ns += HANG_NOTICED_NS;
    JUDGE(took_ns <= allowed_ns, "%u workers needed %" PRIu64 " ms for %u jobs of %" PRIu64 " ms",
          live_count, took_ns / MS_NS, company.busy_count, company.job_ns / MS_NS);
}

const struct scenario company_scenario = {company_build, company_judge};
