/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/http/fixture.h"

#include <stdlib.h>
#include <unistd.h>

#include "http/h2/h2.h"
#include "sim/world/disk.h"
#include "sim/world/world.h"
#include "skein/backend.h"
#ifdef HAVE_TLS
#include "tests/support/tls_fixture.h"
#endif

#define SEED_COUNT 2

struct rig rig;

#ifdef HAVE_TLS
static struct tls_fixture certificates;
#endif

uint64_t
soon(void)
{
    return skein_deadline_in((rig.simulated ? 3600 : 60) * SECOND_NS);
}

void
rig_expect_text(const char *text, const char *expected, const char *file, int line)
{
    bool same = text && expected ? strcmp(text, expected) == 0 : text == expected;
    if (!check_that(&rig.check, same, expected ? expected : "NULL", file, line))
        fprintf(stderr, "    got: %.400s\n", text ? text : "NULL");
}

void
rig_route(const char *method, const char *pattern, skein_http_handler *handler)
{
    REQUIRE(skein_http_route(rig.router, method, pattern, handler, NULL) == 0);
}

void
rig_spawn(void (*fn)(void *arg), void *arg)
{
    REQUIRE(skein_spawn(&rig.fibers, "case", fn, arg, SKEIN_STACK_LARGE) == 0);
}

static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hello");
}

static int
echo(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    size_t bytes;
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", body, bytes);
}

static void
serve_pipe(void *stream)
{
    skein_http_server_serve(rig.server, stream);
}

static int
connect_pipe(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    rig_spawn(serve_pipe, ends[1]);
    *out_stream = ends[0];
    return 0;
}

void
rig_start(void)
{
    char address[SKEIN_ENDPOINT_TEXT_BYTES], why[SKEIN_WHY_BYTES_MAX] = "";
    const char *backend = address;
    (void)!skein_http_route(rig.router, "GET", "/", hello, NULL);
    rig_route(NULL, "/echo", echo);
    if (rig.transport == UNIX)
        snprintf(address, sizeof(address), "unix:@skein-http-test-%d", (int)getpid());
    else
        snprintf(address, sizeof(address), "%s:0", rig.simulated ? "10.0.0.1" : "127.0.0.1");
    REQUIRE(skein_net_parse(address, &rig.endpoint, why) == 0);
    rig.server_options.listen = rig.transport == PIPE ? NULL : address;
#ifdef HAVE_TLS
    struct skein_tls_options server_tls = tls_fixture_server_options(&certificates, true);
    struct skein_tls_options client_tls = tls_fixture_client_options(&certificates, true);
    if (rig.transport == TLS) {
        rig.server_options.tls = &server_tls;
        rig.client_options.tls = &client_tls;
        if (rig.version == 20)
            rig.client_options.protocol = SKEIN_HTTP_AUTO;
    }
#endif
    int rc = skein_http_server_start(&rig.server, &rig.server_options, why);
    EXPECT_TEXT(why, "");
    REQUIRE(rc == 0);
    rig.endpoint.addr.port = skein_http_server_port(rig.server);
    if (rig.transport == UNIX) {
        rig.client_options.backends = &backend;
        rig.client_options.backend_count = 1;
    } else if (rig.transport == PIPE) {
        rig.client_options.connect = connect_pipe;
    }
    REQUIRE(skein_http_client_open_why(&rig.client, &rig.client_options, NULL) == 0);
    rig.server_options.listen = NULL;
    rig.server_options.tls = rig.client_options.tls = NULL;
    rig.client_options.backends = NULL;
}

const char *
rig_url(const char *target)
{
    char address[SKEIN_ENDPOINT_TEXT_BYTES] = "test";
    if (rig.transport == TCP || rig.transport == TLS)
        skein_net_format(&rig.endpoint, address);
    snprintf(rig.url, sizeof(rig.url), "%s://%s%s", rig.transport == TLS ? "https" : "http",
             address, target);
    return rig.url;
}

struct skein_http_exchange *
rig_fetch(const char *method, const char *target, const char *const *headers, const char *body)
{
    char url[sizeof(rig.url)];
    struct skein_http_field fields[8];
    struct skein_http_request request = {method, url, fields, 0, body, body ? strlen(body) : 0};
    struct skein_http_exchange *x = NULL;
    memcpy(url, rig_url(target), sizeof(url));
    for (; headers && *headers; headers += 2)
        fields[request.header_count++] = (struct skein_http_field){headers[0], headers[1]};
    rig.result = skein_http_fetch(rig.client, &request, &x, soon());
    return x;
}

struct skein_http_exchange *
rig_begin(const char *method, const char *target)
{
    struct skein_http_request request = {.method = method, .url = rig_url(target)};
    struct skein_http_exchange *x;
    REQUIRE(skein_http_begin(rig.client, &request, &x, soon()) == 0);
    return x;
}

void
rig_finish(struct skein_http_exchange *x, int status, const char *body, const char *file, int line)
{
    const char *text = NULL;
    int got = x ? skein_http_await(x, soon()) : rig.result;
    if (!check_that(&rig.check, got == status, "the status", file, line))
        fprintf(stderr, "    got %d (%s), not %d\n", got, skein_error_name(got), status);
    if (got > 0) {
        int rc = skein_http_body(x, &text, NULL, soon());
        check_that(&rig.check, rc == 0, skein_error_name(rc), file, line);
    }
    if (body)
        rig_expect_text(text, body, file, line);
    skein_http_close(x);
}

struct skein_stream *
rig_connect(const char *text)
{
    struct skein_stream *stream;
    REQUIRE(skein_stream_connect(&stream, &rig.endpoint, NULL, soon()) == 0);
    EXPECT(skein_stream_write(stream, text, strlen(text), soon()) == 0);
    return stream;
}

const char *
rig_read_all(struct skein_stream *stream)
{
    static char text[1 << 16];
    size_t count = 0;
    ssize_t n;
    while ((n = skein_stream_read(stream, text + count, sizeof(text) - 1 - count, soon())) > 0)
        count += (size_t)n;
    EXPECT(n != -SKEIN_ETIMEDOUT);
    text[count] = '\0';
    skein_stream_close(stream);
    return text;
}

static int
case_main(void *arg)
{
    const struct rig_case *one = arg;
    rig.server_options = (struct skein_http_server_options)SKEIN_HTTP_SERVER_OPTIONS_INIT;
    rig.client_options = (struct skein_http_client_options)SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    rig.server_options.handler = skein_http_dispatch;
    rig.server_options.arg = rig.router = skein_http_router_open();
    rig.client_options.protocol = rig.version == 20 ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    skein_scope_init(&rig.fibers);
    one->body();
    skein_http_client_close(rig.client);
    skein_scope_join(&rig.fibers);
    /* This asserts that the whole memory budget has come back. */
    skein_http_server_stop(rig.server, 0);
    skein_http_router_close(rig.router);
    return 1;
}

static void
on_exit_of_main(struct sim_host *host, int result)
{
    *(int *)host->world->owner = result;
    sim_world_stop(host->world);
}

static int
second_host_main(void *arg)
{
    ((const struct rig_case *)arg)->second_host();
    return 0;
}

static void
run_simulated(const struct rig_case *one, uint64_t seed)
{
    struct sim_world world;
    int finished = 0;
    sim_world_open(&world, seed, NULL);
    world.owner = &finished;
    struct sim_host *host =
        sim_host_add(&world, one->flags & NEEDS_DISK ? sim_disk_open(&world) : NULL);
    host->main_fn = case_main;
    host->main_arg = (void *)(uintptr_t)one;
    host->on_exit = on_exit_of_main;
    sim_host_start(host);
    if (one->second_host) {
        host = sim_host_add(&world, NULL);
        host->main_fn = second_host_main;
        host->main_arg = (void *)(uintptr_t)one;
        sim_host_start(host);
    }
    EXPECT(sim_world_run(&world, 100000 * SECOND_NS) && finished);
    sim_world_close(&world);
}

static void
run_on_kernel(const struct rig_case *one)
{
    struct skein_backend *backend;
    struct skein_backend_options backend_options = {0};
    struct skein_backend_choice choice;
    struct skein_shard *shard;
    REQUIRE(skein_backend_open(&backend, &backend_options, &choice) == 0);
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    REQUIRE(skein_shard_open(&shard, &options) == 0);
    skein_shard_run(shard, case_main, (void *)(uintptr_t)one);
    skein_shard_close(shard);
    skein_stack_pool_close(stacks);
    skein_backend_close(backend);
}

/* Seed 0 is the kernel. */
static bool
run(const struct rig_case *one, int version, enum transport transport, uint64_t seed)
{
    static const char *const names[] = {"TCP", "Unix", "pipe", "TLS"};
    rig = (struct rig){.version = version, .transport = transport, .simulated = seed > 0};
    if (seed > 0)
        run_simulated(one, seed);
    else
        run_on_kernel(one);
    if (rig.check.failed_count > 0)
        fprintf(stderr, "FAILED %s: version %d over %s, seed %d\n", one->name, version,
                names[transport], (int)seed);
    return rig.check.failed_count == 0;
}

static bool
run_everywhere(const struct rig_case *one, int version)
{
    bool ok = true;
    for (uint64_t seed = 1; seed <= SEED_COUNT && !(one->flags & ON_KERNEL); seed++)
        ok &= run(one, version, TCP, seed);
    if (!(one->flags & IN_SIMULATOR))
        ok &= run(one, version, TCP, 0);
    if (one->flags & ALL_TRANSPORTS) {
        ok &= run(one, version, UNIX, 0);
        ok &= run(one, version, PIPE, 0);
#ifdef HAVE_TLS
        ok &= run(one, version, TLS, 0);
#endif
    }
    return ok;
}

int
rig_main(const struct rig_case *cases, size_t count, int argc, char **argv)
{
    bool ok = true;
#ifdef HAVE_TLS
    tls_fixture_init(&certificates);
#endif
    for (const struct rig_case *one = cases; one < cases + count; one++) {
        if (argc > 1 && strcmp(argv[1], one->name) != 0)
            continue;
#ifndef HAVE_TLS
        if (one->flags & NEEDS_TLS)
            continue;
#endif
        fprintf(stderr, "%s %s\n", argv[0], one->name);
        if (!(one->flags & ONLY_H2))
            ok &= run_everywhere(one, 11);
        if (!(one->flags & ONLY_H1) && h2_available)
            ok &= run_everywhere(one, 20);
    }
#ifdef HAVE_TLS
    tls_fixture_deinit(&certificates);
#endif
    return !ok;
}
