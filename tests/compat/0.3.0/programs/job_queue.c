/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated job queue on skein/node.h as release 0.3.0 shipped it, joined into one file. */
#include "skein/http.h"
#include "skein/node.h"

struct service {
    struct skein_http_server *server;
};

extern const struct skein_machine_ops queue_machine;
bool queue_drop(void *machine, const struct skein_partition_range *keep);
int queue_merge(void *machine, struct skein_source *source);
int queue_handle(struct skein_http_exchange *x, void *node);
struct skein_node_options queue_service(struct service *service);

/*
 * A replicated job queue: the state machine and its HTTP handlers (docs/library/services.md).
 *
 *   cc -o job_queue main.c service.c queue.c $(pkg-config --cflags --libs skein)
 *   ./job_queue --node 1 --peers 1=127.0.0.1:7101 --data jobs --http 8080 &
 *   curl -X PUT -d 'to: ann' 'localhost:7001/mail?job=welcome'   # add a job, unless it is there
 *   curl -X POST 'localhost:7001/mail?lease_ms=30000'            # take one: "welcome to: ann"
 *   curl -X DELETE 'localhost:7001/mail?job=welcome'             # it is done
 *   curl localhost:7001/mail                                     # count the queue's jobs
 *
 * A job that is not done when its lease ends is given out again. The queue's name is the key, so
 * each queue lives in one partition.
 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/memory.h"

#define QUEUE_JOBS_MAX 10000

/* Commands and snapshots are these structs as they are, so all nodes need one byte order. */
struct job {
    char queue[32], name[32], body[192];
    uint64_t leased_until_ms;
};

struct command {
    enum { ADD = 1, TAKE, FINISH } action;
    uint32_t lease_ms;
    struct job job;
};

struct reply {
    int status; /* of HTTP */
    char text[228];
};

/* ---- the state machine: all jobs, oldest first ---- */

struct jobs {
    struct job *list;
    size_t count, capacity;
};

/* `apply` cannot fail on one node alone, so a node without memory ends. */
static struct job *
append(struct jobs *jobs)
{
    if (jobs->count == jobs->capacity) {
        jobs->capacity = 2 * jobs->capacity + 16;
        struct job *list = skein_alloc(jobs->capacity * sizeof *list);
        if (!list)
            abort();
        if (jobs->count)
            memcpy(list, jobs->list, jobs->count * sizeof *list);
        skein_free(jobs->list);
        jobs->list = list;
    }
    return &jobs->list[jobs->count++];
}

static bool
is_same(const char a[32], const char b[32])
{
    return memcmp(a, b, 32) == 0;
}

static size_t
count_jobs(const struct jobs *jobs, const char queue[32])
{
    size_t count = 0;
    for (size_t i = 0; i < jobs->count; i++)
        count += is_same(jobs->list[i].queue, queue);
    return count;
}

/* The job that @command names, or for TAKE the oldest one without a lease. */
static struct job *
find(const struct jobs *jobs, const struct command *command, uint64_t time_ms)
{
    for (size_t i = 0; i < jobs->count; i++) {
        struct job *job = &jobs->list[i];
        if (is_same(job->queue, command->job.queue) &&
            (command->action == TAKE ? job->leased_until_ms <= time_ms
                                     : is_same(job->name, command->job.name)))
            return job;
    }
    return NULL;
}

static void
jobs_apply(void *machine, const struct skein_command *entry, struct skein_reply *out)
{
    struct jobs *jobs = machine;
    struct command command;
    struct reply reply = {200};
    if (entry->count != sizeof command)
        return;
    memcpy(&command, entry->data, sizeof command);
    struct job *job = find(jobs, &command, entry->time_ms);
    if (command.action == ADD) {
        if (!job && count_jobs(jobs, command.job.queue) < QUEUE_JOBS_MAX)
            *append(jobs) = command.job;
        else if (!job)
            reply.status = 429;
    } else if (!job) {
        reply.status = 404;
    } else if (command.action == TAKE) {
        job->leased_until_ms = entry->time_ms + command.lease_ms;
        snprintf(reply.text, sizeof reply.text, "%.31s %.191s", job->name, job->body);
    } else {
        memmove(job, job + 1, (size_t)(&jobs->list[--jobs->count] - job) * sizeof *job);
    }
    skein_reply_put(out, &reply, sizeof reply);
}

static void
jobs_query(void *machine, const struct skein_command *queue, struct skein_reply *out)
{
    struct reply reply = {200};
    if (queue->count == 32)
        snprintf(reply.text, sizeof reply.text, "%zu", count_jobs(machine, queue->data));
    skein_reply_put(out, &reply, sizeof reply);
}

/* Commands are applied while a large snapshot is written, so it is written from a copy. */
static int
jobs_save(void *machine, struct skein_sink *sink)
{
    const struct jobs *jobs = machine;
    size_t bytes = jobs->count * sizeof(struct job);
    if (bytes == 0)
        return 0;
    void *copy = skein_alloc(bytes);
    int rc = copy ? skein_sink_put(sink, memcpy(copy, jobs->list, bytes), bytes) : -SKEIN_ENOMEM;
    skein_free(copy);
    return rc;
}

int
queue_merge(void *machine, struct skein_source *source)
{
    struct job job;
    int rc;
    while ((rc = skein_source_get(source, &job, sizeof job)) == 0)
        *append(machine) = job;
    return rc == -SKEIN_EEOF ? 0 : rc;
}

static int
jobs_load(void *machine, struct skein_source *source)
{
    struct jobs *jobs = machine;
    jobs->count = 0;
    int rc = queue_merge(jobs, source);
    if (rc < 0)
        jobs->count = 0;
    return rc;
}

bool
queue_drop(void *machine, const struct skein_partition_range *keep)
{
    struct jobs *jobs = machine;
    size_t kept = 0;
    for (size_t i = 0; i < jobs->count; i++)
        if (skein_partition_contains(keep, jobs->list[i].queue, strnlen(jobs->list[i].queue, 32)))
            memmove(&jobs->list[kept++], &jobs->list[i], sizeof(struct job));
    jobs->count = kept;
    return true;
}

static int
jobs_open(void **out_machine, void *config)
{
    *out_machine = skein_zalloc(sizeof(struct jobs));
    return *out_machine ? 0 : -SKEIN_ENOMEM;
}

static void
jobs_close(void *machine)
{
    skein_free(((struct jobs *)machine)->list);
    skein_free(machine);
}

const struct skein_machine_ops queue_machine = {"jobs",    jobs_open, jobs_apply, jobs_query,
                                                jobs_save, jobs_load, jobs_close};

/* ---- the handlers ---- */

static bool
copy_text(char *field, size_t field_bytes, const char *text)
{
    return text && text[0] && snprintf(field, field_bytes, "%s", text) < (int)field_bytes;
}

static int
read_command(struct skein_http_exchange *x, struct command *command)
{
    const char *method = skein_http_method(x), *lease = skein_http_query(x, "lease_ms"), *body;
    struct job *job = &command->job;
    if (strcmp(method, "POST") == 0) {
        char *end = NULL;
        unsigned long lease_ms = lease ? strtoul(lease, &end, 10) : 30000;
        command->action = TAKE;
        command->lease_ms = (uint32_t)lease_ms;
        return (end && *end) || lease_ms == 0 || lease_ms > 86400000 ? -SKEIN_EINVALID : 0;
    }
    command->action = strcmp(method, "PUT") == 0 ? ADD : FINISH;
    if (!copy_text(job->name, sizeof job->name, skein_http_query(x, "job")))
        return -SKEIN_EINVALID;
    if (command->action == FINISH)
        return strcmp(method, "DELETE") == 0 ? 0 : -SKEIN_EINVALID;
    int rc = skein_http_body(x, &body, NULL, SKEIN_NEVER);
    return rc < 0 || copy_text(job->body, sizeof job->body, body) ? rc : -SKEIN_EINVALID;
}

/* The server turns an error into a status: 503 if nothing was applied, 500 if that is unknown. */
int
queue_handle(struct skein_http_exchange *x, void *node)
{
    struct command command = {0};
    struct reply reply = {500};
    char *queue = command.job.queue;
    ssize_t rc;
    if (!copy_text(queue, 32, skein_http_path(x) + 1))
        return -SKEIN_EINVALID;
    if (strcmp(skein_http_method(x), "GET") == 0)
        rc = skein_node_read(node, queue, strlen(queue), queue, 32, &reply, sizeof reply);
    else if ((rc = read_command(x, &command)) == 0)
        rc = skein_node_write(node, queue, strlen(queue), &command, sizeof command, &reply,
                              sizeof reply);
    return rc < 0 ? (int)rc : skein_http_reply_text(x, reply.status, reply.text);
}

/* With main.c, all that turns the state machine and its handlers into a node of a cluster. */

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    struct service *service = arg;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = queue_handle;
    options.arg = node;
    int rc = skein_http_server_start(&service->server, &options, out_why);
    return rc < 0 ? rc : skein_http_server_port(service->server);
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    skein_http_server_stop(((struct service *)arg)->server, deadline_ns);
}

struct skein_node_options
queue_service(struct service *service)
{
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &queue_machine;
    options.drop = queue_drop;
    options.merge = queue_merge;
    options.arg = service;
    options.start = start;
    options.stop = stop;
    options.env_prefix = "JOBS_";
    return options;
}

/*
 * The same service on three simulated machines that crash, lose power and are cut off, while it
 * splits into partitions. Every job whose addition was acknowledged must still be there.
 *
 *   cc -o simulate simulate.c service.c queue.c $(pkg-config --cflags --libs skein-sim)
 *   ./simulate [FIRST_SEED [COUNT]]
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/http_client.h"
#include "skein/sim.h"

#define SECOND_NS UINT64_C(1000000000)
#define QUEUE_COUNT 8

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    char flags[][64] = {"",
                        "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
                        "--data=jobs",
                        "--listen=0.0.0.0:7001",
                        "--allow-plaintext",
                        "--partitions=3",
                        "--preset=testing"};
    char *argv[] = {flags[0], flags[1], flags[2], flags[3], flags[4], flags[5], flags[6]};
    char why[SKEIN_REPLICA_WHY_BYTES];
    struct service service;
    struct skein_node_options options = queue_service(&service);
    struct skein_node *node;
    options.env_prefix = NULL; /* the real environment is no part of a simulation */
    snprintf(flags[0], sizeof flags[0], "--node=%u", number);
    int rc = skein_node_open(&node, &options, 7, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    if (rc < 0)
        return rc; /* a disk fault; the machine starts the node again */
    rc = skein_node_wait(node, why);
    skein_node_close(node);
    return rc;
}

/* Asks one node after another until the answer is 200. Returns the number in its body. */
static long
ask(struct skein_http_client *client, const char *method, unsigned queue, long job)
{
    for (;; skein_sleep(skein_deadline_in(SECOND_NS / 10))) {
        char url[64];
        const char *body;
        struct skein_http_exchange *x;
        snprintf(url, sizeof url, "http://10.0.0.%u:7001/q%u?job=%ld",
                 (unsigned)(skein_random() % 3) + 1, queue, job);
        const struct skein_http_request request = {method, url, .body = "work",
                                                   .body_bytes = job < 0 ? 0 : 4};
        uint64_t deadline_ns = skein_deadline_in(2 * SECOND_NS);
        if (skein_http_fetch(client, &request, &x, deadline_ns) < 0)
            continue;
        bool done =
            skein_http_status(x) == 200 && skein_http_body(x, &body, NULL, deadline_ns) == 0;
        long number = done ? strtol(body, NULL, 10) : 0;
        skein_http_close(x);
        if (done)
            return number;
    }
}

static int
run_client(struct skein_sim *sim, void *arg)
{
    struct skein_http_client *client = NULL;
    long added[QUEUE_COUNT] = {0};
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_http_client_open_why(&client, NULL, why);
    for (unsigned i = 0; rc == 0 && (!skein_sim_calm(sim) || i < 4 * QUEUE_COUNT); i++) {
        ask(client, "PUT", i % QUEUE_COUNT, added[i % QUEUE_COUNT]++);
        skein_sleep(skein_deadline_in(SECOND_NS / 20));
    }
    for (unsigned queue = 0; rc == 0 && queue < QUEUE_COUNT; queue++) {
        long count = ask(client, "GET", queue, -1);
        if (count != added[queue])
            skein_sim_fail(sim, "q%u has %ld of %ld jobs", queue, count, added[queue]);
    }
    skein_http_client_close(client);
    return rc;
}

int
main(int argc, char **argv)
{
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t end = seed + (argc > 2 ? strtoull(argv[2], NULL, 10) : 1);
    bool failed = false;
    for (; seed < end; seed++) {
        struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
        struct skein_sim_result result;
        options.seed = seed;
        options.shard_count = 2;
        options.faults_ns = 10 * SECOND_NS;
        options.node_main = run_node;
        options.workload_main = run_client;
        if (skein_sim_run(&options, &result) < 0)
            return 64;
        printf("seed %llu: %s%s; %u crashes, trace %016llx\n", (unsigned long long)seed,
               result.verdict ? "failed: " : "passed", result.why, (unsigned)result.crashes,
               (unsigned long long)result.trace_hash);
        failed |= result.verdict != SKEIN_SIM_PASSED;
    }
    return failed;
}
