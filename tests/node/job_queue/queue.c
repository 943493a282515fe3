/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replicated job queue: the state machine and its HTTP handlers.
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
#include "queue.h"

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

/* `apply` cannot fail on one node alone. So this avoids skein_alloc, whose callers must survive a
 * failure, and relies on the node, which refuses writes before its memory runs out. */
static struct job *
append(struct jobs *jobs)
{
    if (jobs->count == jobs->capacity) {
        jobs->capacity = 2 * jobs->capacity + 16;
        struct job *list = realloc(jobs->list, jobs->capacity * sizeof *list);
        if (!list)
            abort();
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

/* While a node is short of memory or disk space, only new jobs are refused. */
bool
queue_frees(const void *data, size_t count)
{
    struct command command = {ADD};
    memcpy(&command, data, count < sizeof command ? count : sizeof command);
    return command.action != ADD;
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

static int
jobs_save(void *machine, struct skein_sink *sink)
{
    const struct jobs *jobs = machine;
    return skein_sink_put(sink, jobs->list, jobs->count * sizeof(struct job));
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
    free(((struct jobs *)machine)->list);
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

/* The server turns an error into a status: 503 if nothing was applied, 504 if that is unknown. */
int
queue_handle(struct skein_http_exchange *x, void *node)
{
    struct command command = {0};
    char *queue = command.job.queue;
    if (!copy_text(queue, 32, skein_http_path(x) + 1))
        return -SKEIN_EINVALID;
    struct skein_partition_request request = {
        .key = queue, .key_bytes = strlen(queue), .command = queue, .command_bytes = 32};
    int rc = 0;
    if (strcmp(skein_http_method(x), "GET") != 0) {
        rc = read_command(x, &command);
        request.command = &command;
        request.command_bytes = sizeof command;
        request.write = true;
    }
    struct skein_bytes answer;
    if (rc < 0 || (rc = skein_node_request(node, &request, &answer, SKEIN_NEVER)) < 0)
        return rc;
    struct reply reply = {500};
    if (answer.count == sizeof reply)
        memcpy(&reply, answer.data, sizeof reply);
    skein_bytes_unref(&answer);
    return skein_http_reply_text(x, reply.status, reply.text);
}
