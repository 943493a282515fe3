/* SPDX-License-Identifier: Apache-2.0 */
/* The testing kit: a property that shrinks, and a rig that runs this program as an HTTP server,
 * loads it through a slow proxy, kills it and reports. Links with skein-test. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/http.h>
#include <skein/test/chaos.h>
#include <skein/test/load.h>
#include <skein/test/netem.h>
#include <skein/test/property.h>
#include <skein/test/report.h>
#include <skein/test/rig.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(10 * SECOND)
#define CHECK(condition)                                                    \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
            exit(1);                                                        \
        }                                                                   \
    } while (0)

static struct skein_rig *rig;
static struct skein_report *report;
static char why[256];

static void
all_below(struct skein_prop *t, void *limit)
{
    const struct skein_value *list =
        skein_prop_draw(t, "list", skein_gen_list(t, skein_gen_int(t, 0, 1000), 0, 20));
    for (size_t i = 0; i < list->count; i++)
        SKEIN_PROP_ASSERT(t, list->items[i].integer < *(int *)limit);
}

static void
check_properties(void)
{
    char *text;
    size_t bytes;
    struct skein_prop_options options = {.seed = 1, .output = open_memstream(&text, &bytes)};
    CHECK(skein_prop_check("true", all_below, &(int){1001}, &options) == 0);
    CHECK(skein_prop_check("false", all_below, &(int){77}, &options) == 1);
    CHECK(fclose(options.output) == 0 && strstr(text, "list = [77]"));
    free(text);
}

static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hello");
}

/* Returns the median latency. */
static uint64_t
load(unsigned port)
{
    char url[64];
    struct skein_load_request request = {.url = url};
    struct skein_load_options options = {
        .duration_ns = SECOND / 5, .connection_count = 4, .rate = 50};
    struct skein_load_target *target;
    struct skein_load_result result;
    snprintf(url, sizeof url, "http://127.0.0.1:%u/", port);
    CHECK(skein_load_target_open(&target, &request, why) == 0);
    CHECK(skein_load_run(target, &options, &result, why) == 0);
    CHECK(result.total.ok_count > 0 && result.total.error_count == 0);
    uint64_t median_ns = result.total.p50_ns;
    skein_load_result_deinit(&result);
    skein_load_target_close(target);
    return median_ns;
}

static int
still_serves(void *arg, struct skein_fault_round *round)
{
    load(skein_rig_addr(rig, round->victim).port);
    return 0;
}

static int
run(void *arg)
{
    struct skein_addr addr = skein_rig_addr(rig, "web");
    struct skein_netem_proxy_options options = {.listen = addr, .server = addr};
    struct skein_netem *proxy;
    options.listen.port = 0;
    CHECK(skein_netem_open_proxy(&proxy, &options, &addr, why) == 0);
    CHECK(skein_netem_apply(proxy, "client:server delay=10ms", why) == 0);
    CHECK(skein_netem_apply(proxy, "client:server delay=soon", why) == -SKEIN_EINVALID);
    CHECK(load(addr.port) >= 19 * SECOND / 1000);
    skein_netem_close(proxy);

    struct skein_fault_options faults = {
        .seed = 1, .round_count = 2, .hold_ns = SECOND / 20, .after = still_serves};
    faults.faults = 1u << SKEIN_FAULT_KILL | 1u << SKEIN_FAULT_PAUSE;
    return skein_fault_run(rig, &faults, report);
}

int
main(int argc, char **argv)
{
    if (argc == 2) {
        struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
        options.listen = argv[1];
        options.handler = hello;
        return skein_http_main(&options);
    }
    check_properties();

    const char *const command[] = {argv[0], "{host}:{port}", NULL};
    struct skein_rig_service web = {"web", command, .probe = "GET / HTTP/1.0\r\n\r\n",
                                    .expect = " 200 "};
    struct skein_runtime_options options = {.shard_count = 1};
    int result;
    report = skein_report_open("web");
    CHECK(skein_rig_open(&rig, NULL, why) == 0);
    CHECK(skein_rig_add(rig, &web) == 0 && skein_rig_start(rig, NULL) == 0);
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    CHECK(skein_rig_stop(rig, NULL) == 0);
    CHECK(skein_report_count(report, SKEIN_REPORT_PASSED) == 2);

    char *text;
    size_t bytes;
    FILE *file = open_memstream(&text, &bytes);
    skein_rig_attach_logs(rig, report);
    skein_report_write(report, SKEIN_REPORT_JUNIT, file);
    CHECK(fclose(file) == 0 && strstr(text, "<testcase") && strstr(text, "listening on"));
    free(text);
    skein_report_close(report);
    skein_rig_close(rig);
    puts("ok");
    return 0;
}
