/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads three nodes of examples/jobs, for the section `whole-service` of bench/run. peers.go makes
 * the same loads for NATS and etcd. Every client has a connection of its own, to one of the nodes.
 *
 *     bench_jobs_load jobs|feed QUEUE MILLISECONDS CLIENTS PID... PORT... MESSAGING_PORT... TOKEN
 *
 * jobs  Each client submits one job after another, and as many workers each hold one job at a time.
 *       The time ends when the service has confirmed the completion of every job.
 * feed  Each client makes one change, and the next round begins when all followers have all of
 *       them. So no follower lags, which would let the server send it larger batches.
 *
 * It prints the number of jobs or deliveries, the seconds, and the CPU seconds of the nodes and of
 * itself. The nodes' time includes a short while after the load, for work that they have put off.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "skein/core.h"
#include "skein/http_client.h"
#include "skein/msg.h"
#include "skein/msg_auth.h"

enum { NODE_COUNT = 3, FOLLOWER_COUNT = 1000, CLIENT_COUNT_MAX = 1000, PAYLOAD_BYTES = 256 };
#define SETTLING_NS (SKEIN_SECOND / 5)
#define PATIENCE_NS (60 * SKEIN_SECOND)

struct client {
    struct skein_http_client *http;
    const char *port;
};

static const char *queue, *token;
static char **pids, **ports, **messaging_ports;
static char authorization[SKEIN_MSG_TOKEN_BYTES_MAX], payload[PAYLOAD_BYTES + 1];
static char submission[PAYLOAD_BYTES + 32];
static long client_count, submitted_count;
static uint64_t duration_ns, until_ns;
static struct client clients[CLIENT_COUNT_MAX];
static bool *is_complete;  /* by the job's id, which counts from 0 */
static long pending_count; /* jobs that are not complete, or deliveries that have not been made */
static struct skein_waitq none_pending;
static struct skein_scope background;

/* The process ends without closing its connections, also after a success. */
static void
require(bool holds, const char *what, const char *detail)
{
    if (holds)
        return;
    fprintf(stderr, "bench_jobs_load: %s: %s\n", what, detail);
    _exit(1);
}

static void
check(int rc, const char *what)
{
    if (rc < 0)
        require(false, what, skein_error_text(rc));
}

static void
arrive(void)
{
    if (--pending_count == 0)
        skein_wake_all(&none_pending);
}

static void
await_arrivals(void)
{
    uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
    while (pending_count > 0)
        check(skein_wait(&none_pending, deadline_ns), "a job or a change has not arrived");
}

/* The number that follows @lead in JSON that the example has written. */
static long
number_after(const char *text, const char *lead)
{
    const char *at = strstr(text, lead);
    require(at, "an answer lacks a field", text);
    return strtol(at + strlen(lead), NULL, 10);
}

/* ---- submitting ---- */

static struct skein_http_exchange *
fetch(struct client *client, const char *method, const char *path, const char *body, int status)
{
    const struct skein_http_field headers[] = {{"Authorization", authorization},
                                               {"Content-Type", "application/json"}};
    char url[256];
    snprintf(url, sizeof url, "http://127.0.0.1:%s%s", client->port, path);
    const struct skein_http_request request = {method, url, headers, 2, body, strlen(body)};
    struct skein_http_exchange *x;
    check(skein_http_fetch(client->http, &request, &x, skein_deadline_in(PATIENCE_NS)), url);
    if (skein_http_status(x) != status) {
        const char *text;
        size_t count;
        check(skein_http_body(x, &text, &count, skein_deadline_in(PATIENCE_NS)), url);
        require(false, url, text);
    }
    return x;
}

static void
call(struct client *client, const char *method, const char *path, const char *body, int status)
{
    struct skein_http_exchange *x = fetch(client, method, path, body, status);
    const char *text;
    size_t count;
    check(skein_http_body(x, &text, &count, skein_deadline_in(PATIENCE_NS)), path);
    skein_http_close(x);
}

static struct client
open_client(long index)
{
    struct client client = {.port = ports[index % NODE_COUNT]};
    check(skein_http_client_open_why(&client.http, NULL, NULL), "opening a client");
    return client;
}

static void
submit_one(void *client)
{
    char path[128];
    snprintf(path, sizeof path, "/v1/jobs/%s/%ld", queue, submitted_count++);
    call(client, "PUT", path, submission, 201);
}

static void
each_client(void (*work)(void *client))
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (long i = 0; i < client_count; i++)
        check(skein_spawn(&scope, "client", work, &clients[i], SKEIN_STACK_SMALL), "spawning");
    skein_scope_join(&scope);
}

/* ---- jobs ---- */

/* Sends @text, and replaces it by the answer. On a busy machine a Take can outlast its deadline.
 * Every command is safe to repeat. */
static void
ask(struct skein_msg_socket *socket, char *text, size_t capacity)
{
    struct skein_msg request = skein_msg_of(text, strlen(text)), reply;
    uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
    int rc;
    for (;;) {
        rc = skein_msg_request(socket, &request, &reply, deadline_ns);
        if ((rc != -EREMOTEIO && rc != -SKEIN_ETIMEDOUT) || skein_now_ns() >= deadline_ns)
            break;
        skein_msg_release(&reply, 1);
    }
    check(rc, text);
    snprintf(text, capacity, "%.*s", (int)reply.body.count, (const char *)reply.body.data);
    skein_msg_release(&reply, 1);
}

static void
work(void *socket)
{
    char text[2048];
    for (long id = -1, attempt = 0;;) {
        if (id < 0)
            snprintf(text, sizeof text, "{\"Take\":{\"queue\":\"%s\",\"worker\":\"%p\"}}", queue,
                     socket);
        else
            snprintf(text, sizeof text,
                     "{\"Report\":{\"queue\":\"%s\",\"worker\":\"%p\",\"id\":\"%ld\","
                     "\"attempt\":%ld,\"result\":\"\",\"take_next\":true}}",
                     queue, socket, id, attempt);
        ask(socket, text, sizeof text);
        /* A report is refused if its lease has expired, and then the job runs again. */
        if (id >= 0 && strstr(text, "\"accepted\":true")) {
            require(!is_complete[id], "a job was completed twice", text);
            is_complete[id] = true;
            arrive();
        }
        id = -1;
        if (strstr(text, "\"job\":{")) {
            id = number_after(text, "\"id\":\"");
            attempt = number_after(text, "\"attempt\":");
            require(id < submitted_count && strstr(text, payload), "a job is wrong", text);
        }
    }
}

static void
start_worker(long index)
{
    static struct skein_msg_token credentials;
    credentials.token = token;
    const struct skein_msg_endpoint_options options = {.hook = skein_msg_token_hook(&credentials)};
    struct skein_msg_socket *socket;
    char url[64], why[SKEIN_WHY_BYTES_MAX];
    snprintf(url, sizeof url, "tcp://127.0.0.1:%s", messaging_ports[index % NODE_COUNT]);
    require(skein_msg_open(&socket, SKEIN_MSG_REQ, NULL, why) == 0 &&
                skein_msg_connect(socket, url, &options, why) >= 0,
            url, why);
    check(skein_spawn(&background, "worker", work, socket, SKEIN_STACK_SMALL), "spawning");
}

static void
submit_jobs(void *client)
{
    static long capacity;
    while (skein_now_ns() < until_ns) {
        if (submitted_count == capacity) {
            capacity = 2 * capacity + 1024;
            is_complete = realloc(is_complete, (size_t)capacity * sizeof *is_complete);
            require(is_complete, "counting jobs", "out of memory");
        }
        is_complete[submitted_count] = false;
        pending_count++;
        submit_one(client);
    }
}

static long
run_jobs(void)
{
    each_client(submit_jobs);
    await_arrivals();
    return submitted_count;
}

/* ---- changes ---- */

static void
follow(void *x)
{
    for (long serial = 1;; serial++) {
        struct skein_http_event event;
        check(skein_http_read_event(x, &event, SKEIN_NEVER), "following");
        require(number_after(event.data, "\"serial\":") == serial,
                "a change is missing or repeated", event.data);
        arrive();
    }
}

static void
start_follower(long index)
{
    struct client client = open_client(index);
    char path[128];
    snprintf(path, sizeof path, "/v1/events?queue=%s", queue);
    struct skein_http_exchange *x = fetch(&client, "GET", path, "", 200);
    check(skein_spawn(&background, "follower", follow, x, SKEIN_STACK_SMALL), "spawning");
}

static long
run_feed(void)
{
    while (skein_now_ns() < until_ns) {
        pending_count += client_count * FOLLOWER_COUNT;
        each_client(submit_one);
        await_arrivals();
    }
    return submitted_count * FOLLOWER_COUNT;
}

/* ---- measuring ---- */

static double
cpu_seconds(pid_t pid)
{
    clockid_t clock;
    struct timespec now = {0};
    require(clock_getcpuclockid(pid, &clock) == 0 && clock_gettime(clock, &now) == 0,
            "reading a CPU clock", "the process has ended");
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double
nodes_cpu_seconds(void)
{
    double sum = 0;
    for (int node = 0; node < NODE_COUNT; node++)
        sum += cpu_seconds((pid_t)strtol(pids[node], NULL, 10));
    return sum;
}

static void
measure(long (*load)(void))
{
    check(skein_sleep(skein_deadline_in(SETTLING_NS)), "sleeping");
    double nodes = nodes_cpu_seconds(), own = cpu_seconds(0);
    uint64_t began_ns = skein_now_ns();
    until_ns = began_ns + duration_ns;
    long count = load();
    double seconds = (double)(skein_now_ns() - began_ns) / SKEIN_SECOND;
    own = cpu_seconds(0) - own;
    check(skein_sleep(skein_deadline_in(SETTLING_NS)), "sleeping");
    printf("%ld %f %f %f\n", count, seconds, nodes_cpu_seconds() - nodes, own);
    fflush(stdout);
}

static int
run(void *kind)
{
    bool is_jobs = strcmp(kind, "jobs") == 0;
    skein_scope_init(&background);
    skein_waitq_init(&none_pending);
    for (long i = 0; i < client_count; i++) {
        clients[i] = open_client(i);
        call(&clients[i], "GET", "/", "", 200); /* connects */
    }
    for (long i = 0; i < (is_jobs ? client_count : FOLLOWER_COUNT); i++)
        (is_jobs ? start_worker : start_follower)(i);
    memset(payload, 'p', is_jobs ? PAYLOAD_BYTES : 0);
    snprintf(submission, sizeof submission, "{\"payload\":\"%s\"}", payload);
    measure(is_jobs ? run_jobs : run_feed);
    _exit(0);
}

int
main(int argc, char **argv)
{
    require(argc == 6 + 3 * NODE_COUNT && (!strcmp(argv[1], "jobs") || !strcmp(argv[1], "feed")),
            "usage", "jobs|feed QUEUE MILLISECONDS CLIENTS PID... PORT... MESSAGING_PORT... TOKEN");
    queue = argv[2];
    duration_ns = strtoull(argv[3], NULL, 10) * (SKEIN_SECOND / 1000);
    client_count = strtol(argv[4], NULL, 10);
    require(client_count > 0 && client_count <= CLIENT_COUNT_MAX, "CLIENTS", "use 1 to 1000");
    pids = argv + 5;
    ports = pids + NODE_COUNT;
    messaging_ports = ports + NODE_COUNT;
    token = messaging_ports[NODE_COUNT];
    snprintf(authorization, sizeof authorization, "Bearer %s", token);

    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int status = 1;
    options.shard_count = 1;
    require(skein_runtime_run(&options, run, argv[1], &status, why) == 0, "starting", why);
    return status;
}
