/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes an HTTP service through the testing kit: it is started, loaded over a slow link, killed and
 * frozen. The service is any program that takes HOST:PORT, such as http_hello.
 *
 *     cc testing.c $(pkg-config --cflags --libs skein-test) -o testing
 *     ./testing ./http_hello [REPORT.xml]
 */
#include <stdio.h>

#include <skein/runtime.h>
#include <skein/shard.h>
#include <skein/test/chaos.h>
#include <skein/test/load.h>

struct test {
    struct skein_rig *rig;
    struct skein_report *report;
};

/* Sends 200 requests a second for 100 ms. Returns 0 if all succeeded. */
static int
load(const char *url, uint64_t *out_p50_ns, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_load_request request = {.url = url};
    struct skein_load_options options = SKEIN_LOAD_OPTIONS_INIT;
    options.duration_ns = 100 * SKEIN_MS;
    options.connection_count = 10;
    options.rate = 200;
    options.timeout_ns = 30 * SKEIN_SECOND;
    struct skein_load_target *target;
    struct skein_load_result result;
    int rc = skein_load_target_open(&target, &request, why);
    if (rc == 0 && (rc = skein_load_run(target, &options, &result, why)) == 0) {
        *out_p50_ns = result.total.p50_ns;
        snprintf(why, SKEIN_WHY_BYTES_MAX, "p50 %.1f ms %.200s", (double)*out_p50_ns / SKEIN_MS,
                 result.first_error);
        rc = result.total.error_count > 0 ? -SKEIN_EPROTO : 0;
        skein_load_result_deinit(&result);
    }
    skein_load_target_close(target);
    return rc;
}

static void
test_slow_link(struct test *test)
{
    struct skein_addr addr = skein_rig_addr(test->rig, "web");
    struct skein_netem_proxy_options options = SKEIN_NETEM_PROXY_OPTIONS_INIT;
    options.listen = addr;
    options.server = addr;
    struct skein_netem *proxy;
    char url[64], why[SKEIN_WHY_BYTES_MAX];
    uint64_t p50_ns = 0;
    options.listen.port = 0;
    int rc = skein_netem_open_proxy(&proxy, &options, &addr, why);
    rc = rc < 0 ? rc : skein_netem_apply(proxy, "client:server delay=10ms", why);
    snprintf(url, sizeof(url), "http://127.0.0.1:%u/", addr.port);
    rc = rc < 0 ? rc : load(url, &p50_ns, why);
    skein_netem_close(proxy);
    struct skein_report_case done = {"answers over a slow link", .message = why};
    done.status = rc == 0 && p50_ns >= 20 * SKEIN_MS ? SKEIN_REPORT_PASSED : SKEIN_REPORT_FAILED;
    skein_report_add(test->report, &done);
}

static int
still_serves(void *arg, struct skein_fault_round *round)
{
    struct test *test = arg;
    uint64_t p50_ns;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = load(skein_rig_expand(test->rig, "web", "http://{host}:{port}/"), &p50_ns, why);
    snprintf(round->message, sizeof(round->message), "%.255s", why);
    return rc;
}

static int
run(void *arg)
{
    struct test *test = arg;
    struct skein_fault_options faults = SKEIN_FAULT_OPTIONS_INIT;
    faults.seed = 1;
    faults.round_count = 2;
    faults.hold_ns = 50 * SKEIN_MS;
    faults.after = still_serves;
    faults.arg = test;
    faults.faults = 1u << SKEIN_FAULT_KILL | 1u << SKEIN_FAULT_PAUSE;
    test_slow_link(test);
    return skein_fault_run(test->rig, &faults, test->report);
}

int
main(int argc, char **argv)
{
    struct test test;
    char why[SKEIN_WHY_BYTES_MAX] = "usage: testing PROGRAM [REPORT]";
    if (argc < 2 || skein_rig_open(&test.rig, NULL, why) < 0) {
        fprintf(stderr, "%s\n", why);
        return 1;
    }
    const char *const command[] = {argv[1], "{host}:{port}", NULL};
    struct skein_rig_service web = {"web", command, .probe = "GET / HTTP/1.0\r\n\r\n",
                                    .expect = " 200 "};
    struct skein_runtime_options one_shard = SKEIN_RUNTIME_OPTIONS_INIT;
    one_shard.shard_count = 1;
    one_shard.pin = false; /* several of these processes may share a machine */
    int rc = -1;
    test.report = skein_report_open("web");
    if (skein_rig_add(test.rig, &web) < 0 || skein_rig_start(test.rig, NULL) < 0)
        fprintf(stderr, "%s\n", skein_rig_why(test.rig));
    else if (skein_runtime_run(&one_shard, run, &test, &rc, why) < 0)
        fprintf(stderr, "%s\n", why);
    skein_rig_attach_logs(test.rig, test.report);
    skein_report_write(test.report, SKEIN_REPORT_TEXT, stdout);
    if (argc > 2 && skein_report_save(test.report, argv[2]) < 0) {
        fprintf(stderr, "%s cannot be written\n", argv[2]);
        rc = -1;
    }
    bool failed = rc < 0 || skein_report_count(test.report, SKEIN_REPORT_FAILED) > 0;
    skein_report_close(test.report);
    skein_rig_close(test.rig);
    return failed;
}
