/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a simulated program gets its log lines with node and virtual time, stall reports, and a
 * message for what cannot be simulated; none of them, and no certificate, changes the trace. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/assert.h"
#include "skein/core.h"
#include "skein/db.h"
#include "skein/http_client.h"
#include "skein/sim.h"
#include "skein/tls.h"

#define SECOND UINT64_C(1000000000)

static char lines[16384];

static uint64_t
no_time(void *owner)
{
    return 0;
}

static void
keep_line(void *owner, const char *line, uint64_t bytes)
{
    if (strlen(lines) + bytes < sizeof(lines))
        strncat(lines, line, bytes);
}

static int
noisy_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    const char *argv[] = {"true", NULL};
    struct skein_child *child;
    struct skein_db *db;
    struct skein_db_error error;
    skein_fiber_set_name("noisy");
    skein_log(SKEIN_LOG_DEBUG, "app", "too_fine", "n=%u", number);
    skein_log(SKEIN_LOG_INFO, "app", "hello", "n=%u", number);
    skein_assert(skein_child_open(&child, &(struct skein_child_options){"/bin/true", argv}) ==
                 -ENOSYS);
    skein_assert(skein_db_open(&db, "sqlite::memory:", NULL, &error, SKEIN_NEVER) == -EOPNOTSUPP);
    skein_assert(strstr(error.text, "escape the simulation") != NULL);
    if (arg)
        usleep(150000);
    return skein_sleep(SKEIN_NEVER);
}

static int
wait_a_second(struct skein_sim *sim, void *arg)
{
    return skein_sleep(skein_deadline_in(SECOND));
}

static void
diagnostics_appear_and_leave_the_hash_alone(void **state)
{
    struct skein_sim_options options = {
        .seed = 1, .node_count = 2, .node_main = noisy_node, .workload_main = wait_a_second};
    struct skein_log_sink sink = {.level = SKEIN_LOG_INFO, .wall_ns = no_time, .write = keep_line};
    struct skein_sim_result quiet, loud;
    char *trace;
    size_t trace_bytes;
    assert_int_equal(skein_sim_run(&options, &quiet), 0);
    options.trace = open_memstream(&trace, &trace_bytes);
    options.arg = &options;
    skein_log_set_sink(&sink);
    assert_int_equal(skein_sim_run(&options, &loud), 0);
    assert_ptr_equal(skein_log_set_sink(NULL), &sink);
    fclose(options.trace);
    assert_int_equal(quiet.trace_hash, loud.trace_hash);
    assert_non_null(strstr(lines, "info app hello n=2 sim_node=2 sim_time="));
    assert_null(strstr(lines, "too_fine"));
    assert_non_null(strstr(lines, "a child process cannot be simulated"));
    assert_non_null(strstr(lines, "fiber=\"noisy\""));
    assert_non_null(strstr(trace, "hello n=1"));
    assert_null(strstr(trace, "a turn took long"));
    free(trace);
}

#ifdef HAVE_TLS
static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hi");
}

static int
https_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_tls_options tls = {.self_signed_name = "node"};
    struct skein_http_server *server;
    options.listen = "0.0.0.0:443";
    options.handler = hello;
    options.tls = &tls;
    skein_assert(skein_http_server_start(&server, &options, NULL) == 0);
    /* It stops before the run ends, because a crash would leak what GnuTLS allocated. */
    skein_assert(skein_sleep(skein_deadline_in(3 * SECOND)) == 0);
    skein_http_server_stop(server, SKEIN_NEVER);
    return skein_sleep(SKEIN_NEVER);
}

static int
https_client(struct skein_sim *sim, void *arg)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_tls_options tls = {.insecure_skip_verify = true};
    struct skein_http_request request = {.url = "https://10.0.0.1/"};
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    options.tls = &tls;
    skein_assert(wait_a_second(sim, arg) == 0 && skein_http_client_open(&client, &options) == 0);
    int rc = skein_http_fetch(client, &request, &x, SKEIN_NEVER);
    if (rc == 0)
        skein_http_close(x);
    skein_http_client_close(client);
    return rc < 0 ? rc : skein_sleep(skein_deadline_in(20 * SECOND));
}

static void
certificates_give_one_trace(void **state)
{
    struct skein_sim_options options = {
        .seed = 1, .node_count = 1, .node_main = https_node, .workload_main = https_client};
    struct skein_sim_result first, next;
    assert_int_equal(skein_sim_run(&options, &first), 0);
    assert_int_equal(first.verdict, SKEIN_SIM_PASSED);
    for (int i = 0; i < 12; i++) {
        assert_int_equal(skein_sim_run(&options, &next), 0);
        assert_int_equal(next.trace_hash, first.trace_hash);
    }
}
#endif

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(diagnostics_appear_and_leave_the_hash_alone),
#ifdef HAVE_TLS
        cmocka_unit_test(certificates_give_one_trace),
#endif
    };
    return cmocka_run_group_tests_name("sim/user_log", tests, NULL, NULL);
}
