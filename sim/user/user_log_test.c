/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a simulated program gets its log lines with node and virtual time, stall reports, and a
 * message for what cannot be simulated; none of them, and no certificate, changes the trace. */
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/core.h"
#include "skein/db.h"
#include "skein/http_client.h"
#include "skein/sim.h"
#include "skein/tls.h"
#include "core/stack/context.h"
#include "skein/msg_thread.h"
#include "skein/test/netem.h"
#include "skein/test/rig.h"
#ifdef HAVE_TLS
#include "net/tls/context.h"
#endif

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
    char why[SKEIN_WHY_BYTES_MAX];
    skein_fiber_set_name("noisy");
    skein_log(SKEIN_LOG_DEBUG, "app", "too_fine", "n=%u", number);
    skein_log(SKEIN_LOG_INFO, "app", "hello", "n=%u", number);
    skein_assert(skein_child_open_why(&child, &(struct skein_child_options){"/bin/true", argv},
                                      NULL) == -ENOSYS);
    skein_assert(skein_db_open_why(&db, "postgresql://host/name", NULL, why, SKEIN_NEVER) ==
                 -EOPNOTSUPP);
    skein_assert(strstr(why, "escape the simulation") != NULL);
    if (arg)
        usleep(150000);
    return skein_sleep(SKEIN_NEVER);
}

static int
wait_a_second(struct skein_sim *sim, void *arg)
{
    return skein_sleep(skein_deadline_in(SECOND_NS));
}

static void
diagnostics_appear_and_leave_the_hash_alone(void **state)
{
    struct skein_sim_options options = {.seed = 1,
                                        .node_count = 2,
                                        .node_main = noisy_node,
                                        .workload_main = wait_a_second,
                                        .allowed = SKEIN_SIM_ALLOW_CLOCKS};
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

static int
idle_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static int
ask_for_threads(struct skein_sim *sim, void *outside)
{
    char why[1024];
    struct skein_rig *rig;
    struct skein_netem *netem;
    struct skein_netem_options hosts = {0};
    skein_assert(skein_rig_open(&rig, NULL, why) == -ENOSYS && strstr(why, "simulated"));
    why[0] = 0;
    skein_assert(skein_netem_open(&netem, &hosts, why) == -ENOSYS && strstr(why, "simulated"));
#ifdef HAVE_MSG
    struct skein_msgt *socket;
    struct skein_msg message = skein_msg_of("x", 1);
    why[0] = 0;
    skein_assert(skein_msgt_open(&socket, SKEIN_MSG_PUB, NULL, why) < 0 &&
                 strstr(why, "simulated"));
    skein_assert(skein_msgt_send(outside, &message, 0) == -SKEIN_ECLOSED);
    skein_assert(strstr(lines, "a socket for threads cannot be simulated") != NULL);
#endif
    return 0;
}

static void
real_threads_are_refused(void **state)
{
    struct skein_sim_options options = {
        .seed = 1, .node_count = 1, .node_main = idle_node, .workload_main = ask_for_threads};
    struct skein_log_sink sink = {.level = SKEIN_LOG_INFO, .wall_ns = no_time, .write = keep_line};
    struct skein_sim_result result;
#ifdef HAVE_MSG
    struct skein_msgt *outside;
    assert_int_equal(skein_msgt_open(&outside, SKEIN_MSG_PUB, NULL, NULL), 0);
    options.arg = outside;
#endif
    lines[0] = 0;
    skein_log_set_sink(&sink);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    skein_log_set_sink(NULL);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
#ifdef HAVE_MSG
    skein_msgt_close(outside);
#endif
}

static int
dig(const volatile char *above, int depth)
{
    volatile char frame[512] = {*above};
    return depth ? dig(frame, depth - 1) + frame[0] : 0;
}

static int
digging_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    skein_fiber_set_name("digger");
    return dig("", 1 << 20);
}

static void
a_stack_overflow_names_its_fiber(void **state)
{
#if defined(CONTEXT_ASAN) || defined(CONTEXT_TSAN)
    skip(); /* the sanitizers handle the signal themselves */
#endif
    struct skein_sim_options options = {
        .seed = 1, .node_count = 1, .node_main = digging_node, .workload_main = wait_a_second};
    struct skein_sim_result result;
    char text[256] = "";
    int ends[2], status;
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        dup2(ends[1], STDERR_FILENO);
        signal(SIGSEGV, SIG_DFL); /* cmocka has its own handler */
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        _exit(skein_sim_run(&options, &result) < 0);
    }
    close(ends[1]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(read(ends[0], text, sizeof(text) - 1) > 0);
    close(ends[0]);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGSEGV);
    assert_non_null(strstr(text, "stack overflow in fiber \"digger\""));
}

#ifdef HAVE_TLS
static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hi");
}

static int
serve_https(const struct skein_tls_options *tls)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server;
    options.listen = "0.0.0.0:443";
    options.handler = hello;
    options.tls = tls;
    skein_assert(skein_http_server_start(&server, &options, NULL) == 0);
    /* It stops before the run ends, because a crash would leak what GnuTLS allocated. */
    skein_assert(skein_sleep(skein_deadline_in(3 * SECOND_NS)) == 0);
    skein_http_server_stop(server, SKEIN_NEVER);
    return skein_sleep(SKEIN_NEVER);
}

static int
https_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    return serve_https(&(struct skein_tls_options){.self_signed_name = "node"});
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
    skein_assert(wait_a_second(sim, arg) == 0 &&
                 skein_http_client_open_why(&client, &options, NULL) == 0);
    int rc = skein_http_fetch(client, &request, &x, SKEIN_NEVER);
    if (rc == 0)
        skein_http_close(x);
    skein_http_client_close(client);
    return rc < 0 ? rc : skein_sleep(skein_deadline_in(20 * SECOND_NS));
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

#define START_S 1767225600 /* of every simulation */

struct dated {
    gnutls_datum_t certificate, key;
    enum skein_tls_failure failure; /* of the client's handshake */
};

static void
make_dated(struct dated *out, time_t begin_s, time_t end_s)
{
    gnutls_x509_crt_t crt;
    gnutls_x509_privkey_t key;
    assert_int_equal(tls_self_sign("node", &out->certificate, &out->key), 0);
    assert_int_equal(gnutls_x509_crt_init(&crt), 0);
    assert_int_equal(gnutls_x509_privkey_init(&key), 0);
    assert_int_equal(gnutls_x509_crt_import(crt, &out->certificate, GNUTLS_X509_FMT_PEM), 0);
    assert_int_equal(gnutls_x509_privkey_import(key, &out->key, GNUTLS_X509_FMT_PEM), 0);
    assert_int_equal(gnutls_x509_crt_set_activation_time(crt, begin_s), 0);
    assert_int_equal(gnutls_x509_crt_set_expiration_time(crt, end_s), 0);
    assert_int_equal(gnutls_x509_crt_sign2(crt, crt, key, GNUTLS_DIG_SHA256, 0), 0);
    gnutls_free(out->certificate.data);
    assert_int_equal(gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &out->certificate), 0);
    gnutls_x509_crt_deinit(crt);
    gnutls_x509_privkey_deinit(key);
}

static int
dated_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    const struct dated *dated = arg;
    struct skein_tls_options tls = {.certificate = {.chain_pem = (char *)dated->certificate.data,
                                                    .key_pem = (char *)dated->key.data}};
    return serve_https(&tls);
}

static int
dated_client(struct skein_sim *sim, void *arg)
{
    struct dated *dated = arg;
    struct skein_tls_options options = {.ca_pem = (char *)dated->certificate.data};
    struct skein_tls_peer peer = {.name = "node"};
    struct skein_tls_error error = {0};
    struct skein_endpoint endpoint;
    struct skein_stream *stream;
    struct skein_tls *tls;
    skein_assert(skein_sleep(skein_deadline_in(2 * SECOND_NS)) == 0);
    skein_assert(skein_tls_open_why(&tls, &options, NULL) == 0);
    skein_assert(skein_net_parse("10.0.0.1:443", &endpoint, error.text) == 0);
    skein_assert(skein_stream_connect(&stream, &endpoint, NULL, SKEIN_NEVER) == 0);
    dated->failure = skein_tls_connect(tls, &stream, &peer, &error, SKEIN_NEVER) < 0 ? error.failure
                                                                                     : SKEIN_TLS_OK;
    skein_stream_close(stream);
    skein_tls_close(tls);
    return skein_sleep(skein_deadline_in(20 * SECOND_NS));
}

static enum skein_tls_failure
handshake_with(time_t begin_s, time_t end_s)
{
    struct dated dated;
    struct skein_sim_options options = {.seed = 1,
                                        .node_count = 1,
                                        .node_main = dated_node,
                                        .workload_main = dated_client,
                                        .arg = &dated};
    struct skein_sim_result result;
    make_dated(&dated, begin_s, end_s);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    gnutls_free(dated.certificate.data);
    gnutls_free(dated.key.data);
    return dated.failure;
}

static void
certificates_expire_by_the_simulated_clock(void **state)
{
    assert_int_equal(handshake_with(START_S - 60, START_S + 60), SKEIN_TLS_OK);
    assert_int_equal(handshake_with(START_S - 60, START_S + 1), SKEIN_TLS_EXPIRED);
    assert_int_equal(handshake_with(START_S + 1000000, START_S + 2000000), SKEIN_TLS_OK);
}
#endif

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(diagnostics_appear_and_leave_the_hash_alone),
        cmocka_unit_test(real_threads_are_refused),
        cmocka_unit_test(a_stack_overflow_names_its_fiber),
#ifdef HAVE_TLS
        cmocka_unit_test(certificates_expire_by_the_simulated_clock),
        cmocka_unit_test(certificates_give_one_trace),
#endif
    };
    return cmocka_run_group_tests_name("sim/user_log", tests, NULL, NULL);
}
