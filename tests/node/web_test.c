/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node serves routes on every shard and a messaging handler on every node, refuses to do so
 * in the open, reports the checks of all shards, and drains both ports when it stops or leaves.
 * Its feed reaches a client as server-sent events, unchanged and without a gap. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/assert.h"
#include "base/units.h"
#include "core/trace/trace.h"
#include "skein/call.h"
#include "skein/msg_auth.h"
#include "skein/node_cluster.h"
#include "skein/sim_http.h"
#include "tests/node/web_service.h"
#include "tests/support/check.h"

#define NODE_COUNT 3
#define ALONE "--node 1 --peers 1=10.0.0.1:7101 --data a "

struct host {
    struct web_site site;
    struct skein_node_options options;
    struct skein_node *node;
    unsigned leave_count;
    char flags[512], *argv[32], why[SKEIN_WHY_BYTES_MAX];
};

static struct check check;
static struct host hosts[1 + NODE_COUNT];
static const struct skein_msg_token token = {.token = "sesame"};

static void
sleep_ms(uint64_t ms)
{
    (void)skein_sleep(skein_deadline_in(ms * MS_NS));
}

static int
open_host(struct host *host, const char *flags)
{
    int argc = 0;
    char *rest;
    snprintf(host->flags, sizeof host->flags, "--allow-plaintext %s", flags);
    for (char *word = strtok_r(host->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        host->argv[argc++] = word;
    return skein_node_open(&host->node, &host->options, argc, host->argv, host->why);
}

static void
simulate(uint32_t node_count, int (*node_main)(struct skein_sim *, uint32_t, void *),
         int (*workload_main)(struct skein_sim *, void *))
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = node_count,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1};
    check = (struct check){0};
    memset(hosts, 0, sizeof hosts);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

/* ---- bad input ---- */

static bool is_done;

static void
refuses(struct host *host, const char *flags, int rc, const char *text)
{
    if (!CHECK(&check, open_host(host, flags) == rc && strstr(host->why, text)))
        fprintf(stderr, "%s: %s\n", flags, host->why);
    CHECK(&check, host->site.live_count == 0 && !skein_node_current());
    host->options = web_options(&host->site);
}

static void
refuse_options(struct host *host)
{
    struct skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    host->options.routes = (struct skein_http_route_row[]){{"GET", "bare", post_command}, {NULL}};
    refuses(host, ALONE, -SKEIN_EINVALID, "the route \"GET bare\"");
    host->options.http = &http;
    host->options.routes = NULL;
    refuses(host, ALONE, -SKEIN_EINVALID, "either options.routes or");
    http.listen = "127.0.0.1:80";
    host->options.http = &http;
    refuses(host, ALONE, -SKEIN_EINVALID, "come from --listen");
    host->options.on_message = NULL;
    host->options.messaging_hook = skein_msg_token_hook(&token);
    refuses(host, ALONE, -SKEIN_EINVALID, "need options.on_message");
    host->options.messaging = &(struct skein_msg_options){.raw = true};
    refuses(host, ALONE, -SKEIN_EINVALID, "options.messaging: raw");
    host->site.start_result = -SKEIN_EBUSY;
    refuses(host, ALONE, -SKEIN_EBUSY, "the start hook failed on shard 1");
    host->site.start_result = 0;
}

static void
refuse_flags(struct host *host)
{
    refuses(host, ALONE "--low 6", -SKEIN_EINVALID, "--low exceeds --high");
    refuses(host, ALONE "--listen 10.0.0.1:80", -SKEIN_EINVALID, "--listen: 10.0.0.1:80 is not");
    host->options.authenticates = true;
    refuses(host, ALONE "--listen 0.0.0.0:80", -SKEIN_EINVALID, "tcp://0.0.0.0:580 is not loop");
    refuses(host, ALONE "--messaging tcp://*:80", -SKEIN_EINVALID, "is not loopback");
    refuses(host, ALONE "--messaging tcp://*:80 --tls-cert c --tls-key k --tls-client-ca a",
            -SKEIN_EINVALID, "is not loopback");
    refuses(host, ALONE "--messaging tls://127.0.0.1:80", -SKEIN_EINVALID, "needs --tls-cert");
    refuses(host, ALONE "--messaging 80", -SKEIN_EINVALID, "must begin with");
    refuses(host, ALONE "--listen 127.0.0.1:65500", -SKEIN_EINVALID, "--messaging is required");
    refuses(host, ALONE "--messaging tcp://127.0.0.1:7001", -EADDRINUSE, "--messaging: ");
    refuses(host, ALONE "--tls-cert c", -SKEIN_EINVALID, "both --tls-cert and --tls-key");
    refuses(host, ALONE "--tls-client-ca a", -SKEIN_EINVALID, "--tls-client-ca needs");
}

/* Even the node's most basic options give way, and presets and messages follow them. */
static void
take_a_name(struct host *host)
{
    static const struct skein_option rows[] = {{"data", "TEXT", NULL, "Mine.", skein_option_text,
                                                SKEIN_OPTION_FIELD(struct web_settings, data)}};
    host->options.options = rows;
    host->options.option_count = 1;
    const struct skein_node_options options = host->options;
    refuses(host, ALONE, -SKEIN_EINVALID, "--skein-data DIR is required");
    host->options = options;
    if (!CHECK(&check, open_host(host, "--preset development --log-level error") == 0))
        return;
    CHECK(&check, strcmp(skein_node_data_dir(host->node), "skein-node-1") == 0);
    CHECK(&check, host->site.settings.data == NULL);
    hosts[2].options = web_options(&hosts[2].site);
    CHECK(&check, open_host(&hosts[2], "--node 1 --peers 1=10.0.0.1:7102 --data b --cluster b") ==
                          -SKEIN_EEXIST &&
                      skein_node_current() == host->node);
    skein_node_close(host->node);
}

static int
refusing_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    hosts[1].options = web_options(&hosts[1].site);
    refuse_options(&hosts[1]);
    refuse_flags(&hosts[1]);
    take_a_name(&hosts[1]);
    is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_done(struct skein_sim *sim, void *arg)
{
    while (!is_done)
        sleep_ms(100);
    return 0;
}

static void
bad_options_and_flags(void **state)
{
    simulate(1, refusing_main, await_done);
}

/* ---- spans ---- */

static const struct skein_trace_context parent = {{1}, {2}, SKEIN_TRACE_SAMPLED};

static int64_t
write_in_trace(void *arg)
{
    struct skein_bytes answer = {0};
    struct skein_span span;
    trace_adopt(&span, &parent);
    int rc = ask_node("a=1", 3, true, &answer);
    skein_span_end(&span, rc);
    skein_bytes_unref(&answer);
    return rc;
}

static void
request_in_trace(void)
{
    struct skein_msg_socket *socket = NULL;
    struct skein_msg request = skein_msg_of("a", 1), answer = {0};
    struct skein_span span;
    CHECK(&check, skein_msg_open(&socket, SKEIN_MSG_REQ, NULL, NULL) == 0 &&
                      skein_msg_connect(socket, "tcp://127.0.0.1:7501", NULL, NULL) >= 0);
    sleep_ms(100);
    trace_adopt(&span, &parent);
    CHECK(&check, skein_msg_request(socket, &request, &answer, SKEIN_NEVER) == 0);
    skein_span_end(&span, 0);
    skein_msg_release(&answer, 1);
    (void)skein_msg_close(socket, 0, NULL);
}

static bool
has_span(const struct tracer *tracer, const char *name)
{
    for (const struct skein_span_record *record = tracer->first; record; record = record->next)
        if (strcmp(record->data.name, name) == 0 &&
            memcmp(record->data.context.trace_id, parent.trace_id, sizeof parent.trace_id) == 0)
            return true;
    return false;
}

static int
tracing_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct tracer tracer = {.follow_parent = true, .count_max = 100, .wake_count = 100};
    skein_waitq_init(&tracer.filled);
    hosts[1].options = web_options(&hosts[1].site);
    if (CHECK(&check, open_host(&hosts[1], ALONE) == 0 && trace_install(&tracer))) {
        CHECK(&check, skein_call(1, write_in_trace, NULL, SKEIN_NEVER) == 0);
        request_in_trace();
        CHECK(&check, has_span(&tracer, "messaging") && has_span(&tracer, "replica.read"));
        CHECK(&check, has_span(&tracer, "shard") && !has_span(&tracer, "partition"));
        (void)trace_install(NULL);
    }
    is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static void
spans_continue_the_clients_trace(void **state)
{
    is_done = false;
    simulate(1, tracing_main, await_done);
}

/* ---- three nodes ---- */

static int
on_leave(void *host, bool is_leaving)
{
    ((struct host *)host)->leave_count += is_leaving;
    return 0;
}

static int
start(void *site, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    CHECK(&check, listen == NULL);
    return skein_node_on_leave(node, on_leave, BASE_CONTAINER_OF(site, struct host, site));
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct host *host = &hosts[number];
    char flags[400];
    *host = (struct host){.options = web_options(&host->site)};
    host->options.start = start;
    host->options.authenticates = true;
    host->options.messaging_hook = skein_msg_token_hook(&token);
    snprintf(flags, sizeof flags,
             "--node %u --peers 1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --data a "
             "--listen 10.0.0.%u:80 --http 0.0.0.0:81 --allow-anonymous-admin --zone CET "
             "--skein-zone rack --preset testing --shutdown-timeout-ms 5000 --priority %u",
             number, number, number == 3 ? 0 : 4);
    int rc = open_host(host, flags);
    if (!CHECK(&check, rc == 0))
        return rc;
    CHECK(&check, strcmp(host->site.settings.zone, "CET") == 0 && host->site.live_count == 2);
    (void)skein_node_wait(host->node, host->why);
    skein_node_close(host->node);
    CHECK(&check, host->site.live_count == 0);
    (void)skein_sleep(SKEIN_NEVER);
    return 0;
}

static char reply[256];

static int
fetch(uint32_t node, const char *port_and_path, const char *body, size_t count)
{
    char url[128];
    snprintf(url, sizeof url, "http://10.0.0.%u:%s", node, port_and_path);
    const struct skein_http_request request = {body ? "POST" : "GET", url, .body = body,
                                               .body_bytes = count};
    return skein_sim_fetch(&request, reply, sizeof reply);
}

static void
post(uint32_t node, const char *command)
{
    CHECK(&check, fetch(node, "80/", command, strlen(command)) == 200);
}

static void
await_ready(void)
{
    for (uint32_t node = 1; node <= NODE_COUNT; node++)
        while (fetch(node, "80/readyz", NULL, 0) != 200)
            sleep_ms(50);
}

static struct skein_msg_socket *
dial(uint32_t first, uint32_t last, const struct skein_msg_token *secret)
{
    const struct skein_msg_endpoint_options endpoint = {.hook = skein_msg_token_hook(secret)};
    struct skein_msg_socket *socket = NULL;
    CHECK(&check, skein_msg_open(&socket, SKEIN_MSG_REQ, NULL, NULL) == 0);
    for (uint32_t node = first; node <= last; node++) {
        char url[64];
        snprintf(url, sizeof url, "tcp://10.0.0.%u:580", node);
        CHECK(&check, skein_msg_connect(socket, url, &endpoint, NULL) >= 0);
    }
    sleep_ms(100);
    return socket;
}

static bool
answers(struct skein_msg_socket *socket, const char *key, const char *value)
{
    struct skein_msg request = skein_msg_of(key, strlen(key)), answer;
    int rc = skein_msg_request(socket, &request, &answer, skein_deadline_in(1500 * MS_NS));
    bool ok = rc == 0 && skein_bytes_equal(answer.body, skein_bytes_static(value, strlen(value)));
    skein_msg_release(&answer, 1);
    return ok;
}

static void
check_probes(struct skein_sim *sim)
{
    static const char *const probes[] = {"80/readyz", "81/readyz"};
    for (size_t i = 0; i < BASE_COUNT_OF(probes); i++) {
        CHECK(&check, fetch(1, probes[i], NULL, 0) == 200);
        hosts[1].site.is_sick = true;
        CHECK(&check, fetch(1, probes[i], NULL, 0) == 503 && strstr(reply, "shelf"));
        CHECK(&check, fetch(1, "81/healthz", NULL, 0) == 200);
        hosts[1].site.is_sick = false;
    }
    /* The service's own probe also has the node's checks. */
    skein_sim_pause(sim, 2, 5 * SECOND_NS);
    skein_sim_pause(sim, 3, 5 * SECOND_NS);
    sleep_ms(4000);
    CHECK(&check, fetch(1, "80/readyz", NULL, 0) == 503 && strstr(reply, "leader"));
    await_ready();
}

static int
serving_workload(struct skein_sim *sim, void *arg)
{
    await_ready();
    post(2, "fig=ripe");
    struct skein_msg_socket *stranger = dial(1, 1, &(struct skein_msg_token){"other"});
    CHECK(&check, !answers(stranger, "fig", "ripe"));
    (void)skein_msg_close(stranger, 0, NULL);
    check_probes(sim);

    /* A paused node costs a worker one request, with default options. */
    struct skein_msg_socket *worker = dial(1, NODE_COUNT, &token);
    unsigned failed_count = 0;
    skein_sim_pause(sim, 3, 60 * SECOND_NS);
    sleep_ms(2000);
    for (int i = 0; i < 30; i++)
        failed_count += !answers(worker, "fig", "ripe");
    CHECK(&check, failed_count <= 1);
    (void)skein_msg_close(worker, 0, NULL);

    /* A crash leaves nothing of the shards' state behind. */
    skein_sim_pause(sim, 3, 0);
    skein_sim_crash(sim, 3);
    skein_sim_restart(sim, 3);
    await_ready();
    return 0;
}

static void
routes_messages_and_probes(void **state)
{
    simulate(NODE_COUNT, node_main, serving_workload);
}

/* Sends a slow request to each port of @node, and runs @disturb while both are in flight. */
static void
check_drain(struct skein_sim *sim, uint32_t node, void (*disturb)(struct skein_sim *sim))
{
    struct skein_msg_socket *worker = dial(node, node, &token);
    struct skein_http_client *client = NULL;
    struct skein_http_exchange *x = NULL;
    struct skein_msg answer = {0};
    char url[64];
    snprintf(url, sizeof url, "http://10.0.0.%u:80/?sleep=1", node);
    CHECK(&check, skein_http_client_open_why(&client, NULL, NULL) == 0 &&
                      skein_http_begin(client, &(struct skein_http_request){"POST", url}, &x,
                                       SKEIN_NEVER) == 0 &&
                      skein_http_end(x, "late=1", 6, SKEIN_NEVER) == 0);
    CHECK(&check, skein_msg_send(worker, "sleep", 5, SKEIN_NEVER) == 0);
    sleep_ms(100);
    disturb(sim);
    CHECK(&check, skein_http_await(x, SKEIN_NEVER) == 200);
    CHECK(&check, skein_msg_recv(worker, &answer, SKEIN_NEVER) == 0 && answer.status == 0);
    CHECK(&check, fetch(node, "80/readyz", NULL, 0) == -ECONNREFUSED);
    skein_msg_release(&answer, 1);
    skein_http_close(x);
    skein_http_client_close(client);
    (void)skein_msg_close(worker, 0, NULL);
}

static void
stop_node_2(struct skein_sim *sim)
{
    (void)skein_sim_stop(sim, 2, 0);
}

static void
remove_node_3(struct skein_sim *sim)
{
    const struct skein_http_request request = {"DELETE", "http://10.0.0.1:81/api/v1/members/3"};
    /* The operation waits for the drain, which may take longer than this client waits. */
    int status = skein_sim_fetch(&request, reply, sizeof reply);
    CHECK(&check, status == 202 || status == -SKEIN_ETIMEDOUT);
}

/* The leader crashes while node 3 drains, and so forgets the removal. */
static void
abandon_a_removal(struct skein_sim *sim)
{
    struct skein_msg_socket *worker = dial(3, 3, &token);
    CHECK(&check, skein_msg_send(worker, "doze", 4, SKEIN_NEVER) == 0);
    remove_node_3(sim);
    CHECK(&check, fetch(3, "80/readyz", NULL, 0) == -ECONNREFUSED);
    for (uint32_t node = 1; node <= 2; node++) {
        skein_sim_crash(sim, node);
        skein_sim_restart(sim, node);
    }
    await_ready();
    CHECK(&check,
          skein_msg_wait_peers(worker, 1, SKEIN_NEVER) == 0 && answers(worker, "late", "1"));
    CHECK(&check, hosts[3].leave_count == 1 && hosts[3].site.live_count == 2);
    (void)skein_msg_close(worker, 0, NULL);
}

static int
draining_workload(struct skein_sim *sim, void *arg)
{
    await_ready();
    check_drain(sim, 2, stop_node_2);
    CHECK(&check, skein_sim_stop(sim, 2, SKEIN_NEVER) == 0);
    skein_sim_restart(sim, 2);
    await_ready();
    sleep_ms(2000);
    abandon_a_removal(sim);
    sleep_ms(2000);
    check_drain(sim, 3, remove_node_3);
    sleep_ms(3000);
    CHECK(&check, hosts[3].leave_count == 2 && hosts[3].site.live_count == 0);
    return 0;
}

static void
a_stop_and_a_removal_drain(void **state)
{
    simulate(NODE_COUNT, node_main, draining_workload);
}

/* ---- server-sent events ---- */

#define KEEP_ALIVE "event: skein-cursor\ndata: {}\n\n"

struct follower {
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    bool is_browser, uses_http2;
    char id[128];    /* the latest, which is sent as Last-Event-ID */
    char text[4096]; /* of the last `listen`, without the ids */
    unsigned id_count;
};

static void
unfollow(struct follower *follower)
{
    skein_http_close(follower->x);
    skein_http_client_close(follower->client);
    follower->x = NULL;
    follower->client = NULL;
}

/* **Returns** the status. */
static int
follow(struct follower *follower, uint32_t node, const char *query)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    const struct skein_http_field fields[] = {
        {"Accept", follower->is_browser ? "text/event-stream" : "*/*"},
        {"Last-Event-ID", follower->id}};
    char url[256];
    unfollow(follower);
    if (follower->uses_http2)
        options.protocol = SKEIN_HTTP_2;
    snprintf(url, sizeof url, "http://10.0.0.%u:80/events?%s", node, query);
    const struct skein_http_request request = {"GET", url, fields, 2};
    int rc = skein_http_client_open_why(&follower->client, &options, NULL);
    if (rc == 0)
        rc = skein_http_fetch(follower->client, &request, &follower->x, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_status(follower->x);
}

/* Reads for @ms, and checks that the events are @expected, unless that is NULL.
 * **Returns** 0 at the stream's orderly end; -SKEIN_ETIMEDOUT; another error. */
static int
listen_for(struct follower *follower, uint64_t ms, const char *expected)
{
    uint64_t deadline_ns = skein_deadline_in(ms * MS_NS);
    char *text = follower->text;
    size_t used = 0;
    ssize_t count;
    while ((count = skein_http_read(follower->x, text + used, sizeof follower->text - 1 - used,
                                    deadline_ns)) > 0)
        used += (size_t)count;
    text[used] = '\0';
    follower->id_count = 0;
    for (char *line = text, *end; (end = strchr(line, '\n'));) {
        if (strncmp(line, "id: ", 4) != 0) {
            line = end + 1;
            continue;
        }
        snprintf(follower->id, sizeof follower->id, "%.*s", (int)(end - line - 4), line + 4);
        follower->id_count++;
        memmove(line, end + 1, strlen(end));
    }
    if (expected && !CHECK(&check, strcmp(text, expected) == 0))
        fprintf(stderr, "got [%s]\n", text);
    return (int)count;
}

static void
overrun_the_feed(void)
{
    static char command[20000] = "other=";
    memset(command + 6, 'x', sizeof command - 7);
    for (int i = 0; i < 40; i++)
        post(1, command);
}

static void
check_any_bytes_and_resuming(void)
{
    static const char odd[] = "a\n\nid: 1\r=\"\\\0\xc3\xa9";
    struct follower json = {0}, plain = {.uses_http2 = true}, late = {.id = "nonsense"};
    char query[160];
    CHECK(&check, follow(&late, 1, "") == 400);
    CHECK(&check, listen_for(&late, 100, NULL) == 0 && strstr(late.text, "Last-Event-ID is not"));
    CHECK(&check, follow(&json, 1, "") == 200 && follow(&plain, 2, "plain=1") == 200);
    CHECK(&check, strcmp(skein_http_header(json.x, "content-type"), "text/event-stream") == 0);
    listen_for(&json, 100, "\n");
    snprintf(query, sizeof query, "prefix=b&after=%s", json.id);
    CHECK(&check, fetch(3, "80/", odd, sizeof odd - 1) == 200);
    post(3, "\xff=\xfe\xfd");
    post(3, "b=");
    post(3, "b");
    listen_for(&json, 500,
               "data: {\"key\":\"a\\n\\nid: 1\\r\",\"value\":\"\\\"\\\\\\u0000\xc3\xa9\"}\n\n"
               "data: {\"key_base64\":\"/w==\",\"value_base64\":\"/v0=\"}\n\n"
               "data: {\"key\":\"b\",\"value\":\"\"}\n\n"
               "data: {\"key\":\"b\",\"removed\":true}\n\n");
    CHECK(&check, json.id_count == 4);

    late.id[0] = '\0';
    CHECK(&check, follow(&late, 3, query) == 200);
    listen_for(&late, 500,
               "\ndata: {\"key\":\"b\",\"value\":\"\"}\n\n"
               "data: {\"key\":\"b\",\"removed\":true}\n\n");
    /* The header beats the cursor in the URL, which a browser sends again. */
    unfollow(&late);
    CHECK(&check, follow(&plain, 2, "plain=1") == 200);
    post(1, "b=1\r\n\nevent: x\r");
    post(1, "b");
    CHECK(&check, follow(&late, 2, query) == 200);
    listen_for(&late, 500,
               "\ndata: {\"key\":\"b\",\"value\":\"1\\r\\n\\nevent: x\\r\"}\n\n"
               "data: {\"key\":\"b\",\"removed\":true}\n\n");
    listen_for(&plain, 500, "\ndata: 1\ndata: \ndata: event: x\ndata: \n\n");
    unfollow(&json);
    unfollow(&plain);
    unfollow(&late);
}

static void
check_trimming(void)
{
    static const char trimmed[] = "event: trimmed\ndata: {}\n\n";
    struct follower idle = {0}, gone = {0}, slow = {.is_browser = true};
    CHECK(&check, follow(&idle, 1, "prefix=z") == 200 && follow(&slow, 2, "plain=1") == 200);
    listen_for(&idle, 100, "\n");
    memcpy(gone.id, idle.id, sizeof gone.id);
    post(1, "a=slow");
    overrun_the_feed();

    /* Keep-alives move the cursor of a client that wants none of those records, without delay. */
    listen_for(&idle, 100, NULL);
    CHECK(&check, idle.id_count > 0 && strspn(idle.text, "\n") == strlen(idle.text));
    CHECK(&check, follow(&idle, 3, "prefix=z") == 200);
    post(1, "z=1");
    listen_for(&idle, 500, "\ndata: {\"key\":\"z\",\"value\":\"1\"}\n\n");
    listen_for(&idle, 16000, "\n");

    CHECK(&check, listen_for(&slow, 500, NULL) == 0);
    const char *end = strstr(slow.text, trimmed);
    CHECK(&check, strstr(slow.text, KEEP_ALIVE "data: slow\n\n") == slow.text);
    CHECK(&check, end && strcmp(end, trimmed) == 0);
    CHECK(&check, follow(&slow, 1, "") == 410);
    CHECK(&check, follow(&gone, 2, "") == 410);
    gone.is_browser = true;
    CHECK(&check, follow(&gone, 2, "") == 200 && listen_for(&gone, 500, trimmed) == 0);
    CHECK(&check, follow(&gone, 2, "") == 410);
    unfollow(&idle);
    unfollow(&gone);
    unfollow(&slow);
}

/* Each write is one chunk of HTTP/1, and no event has a carriage return. */
static void
check_one_write(void)
{
    static char text[32768];
    struct follower first = {0};
    struct skein_endpoint endpoint;
    struct skein_stream *stream;
    size_t used = 0, event_count = 0, break_count = 0;
    CHECK(&check, follow(&first, 1, "") == 200);
    listen_for(&first, 100, "\n");
    unfollow(&first);
    for (int i = 0; i < 100; i++)
        post(1, "n=1");
    snprintf(text, sizeof text, "GET /events?after=%s HTTP/1.1\r\nHost: a\r\n\r\n", first.id);
    if (!CHECK(&check, skein_net_parse("10.0.0.1:80", &endpoint, reply) == 0 &&
                           skein_stream_connect(&stream, &endpoint, NULL, SKEIN_NEVER) == 0))
        return;
    CHECK(&check, skein_stream_write(stream, text, strlen(text), SKEIN_NEVER) == 0);
    uint64_t deadline_ns = skein_deadline_in(SECOND_NS);
    for (ssize_t count;
         (count = skein_stream_read(stream, text + used, sizeof text - 1 - used, deadline_ns)) > 0;)
        used += (size_t)count;
    text[used] = '\0';
    for (const char *at = strstr(text, "\r\n\r\n"); at && *at; at++) {
        event_count += *at == '{';
        break_count += *at == '\r';
    }
    CHECK(&check, event_count == 100 && break_count <= 2 + 2 * 2);
    skein_stream_close(stream);
}

/* A browser must never get a 503, after which it would not try again. */
static void
check_outages(struct skein_sim *sim)
{
    struct follower followers[] = {{.is_browser = true}, {.uses_http2 = true}};
    for (size_t i = 0; i < 2; i++)
        CHECK(&check, follow(&followers[i], 1, "") == 200);
    skein_sim_pause(sim, 2, 120 * SECOND_NS);
    skein_sim_pause(sim, 3, 120 * SECOND_NS);
    for (size_t i = 0; i < 2; i++)
        CHECK(&check, listen_for(&followers[i], 30000, NULL) == 0);
    CHECK(&check, follow(&followers[0], 1, "") == 200);
    CHECK(&check, listen_for(&followers[0], 30000, NULL) == 0);
    struct follower fresh = {.is_browser = true};
    CHECK(&check, follow(&fresh, 1, "retry=1") == 200 && listen_for(&fresh, 30000, NULL) == 0);
    CHECK(&check, strstr(fresh.text, "retry: 250\n" KEEP_ALIVE) == fresh.text);
    skein_sim_pause(sim, 2, 0);
    skein_sim_pause(sim, 3, 0);
    await_ready();
    sleep_ms(2000);

    /* Its stream has looked open, so it gets what was written since, or learns that it cannot. */
    post(1, "y=1");
    CHECK(&check, follow(&fresh, 2, "prefix=y&plain=1") == 200);
    listen_for(&fresh, 500, KEEP_ALIVE "data: 1\n\n");
    strcpy(fresh.id, "unplaced");
    CHECK(&check, follow(&fresh, 2, "prefix=y&plain=1") == 200);
    post(1, "y=2");
    listen_for(&fresh, 500, "event: trimmed\ndata: {}\n\ndata: 2\n\n");
    unfollow(&fresh);

    /* Before a removal only the port closes, so its drain alone must wake the streams. */
    for (size_t i = 0; i < 2; i++)
        CHECK(&check, follow(&followers[i], 3, "") == 200);
    remove_node_3(sim);
    for (size_t i = 0; i < 2; i++)
        CHECK(&check, listen_for(&followers[i], 500, NULL) == 0 && followers[i].id_count == 4);
    for (size_t i = 0; i < 2; i++)
        CHECK(&check, follow(&followers[i], 2, "") == 200);
    stop_node_2(sim);
    for (size_t i = 0; i < 2; i++) {
        CHECK(&check, listen_for(&followers[i], 500, NULL) == 0);
        unfollow(&followers[i]);
    }
}

static int
following_workload(struct skein_sim *sim, void *arg)
{
    await_ready();
    check_any_bytes_and_resuming();
    check_trimming();
    check_one_write();
    check_outages(sim);
    return 0;
}

static void
the_feed_as_events(void **state)
{
    simulate(NODE_COUNT, node_main, following_workload);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bad_options_and_flags),
        cmocka_unit_test(spans_continue_the_clients_trace),
        cmocka_unit_test(routes_messages_and_probes),
        cmocka_unit_test(a_stop_and_a_removal_drain),
        cmocka_unit_test(the_feed_as_events),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
