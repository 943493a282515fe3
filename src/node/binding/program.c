/* SPDX-License-Identifier: Apache-2.0 */
/* skein_binding_main: a node whose clients are served by other threads. */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/mem_cache.h"
#include "core/fiber/deep_stack.h"
#include "core/sched/sanitizer.h"
#include "node/binding/gateway.h"
#include "node/binding/log.h"
#include "node/binding/machine.h"
#include "node/log_output.h"
#include "node/service.h"
#include "skein/runtime.h"

/* Of the time for stopping, what is kept for ending the calls that are left. */
#define CLOSE_NS UINT64_C(200000000)

static const int node_signals[] = {SIGTERM, SIGINT, SIGHUP};

/* A process runs one, and its signal handler and its log need to find it. */
static struct {
    const struct skein_binding_program *program;
    pthread_t thread;
    struct skein_node *node;
    struct gateway_ops ops;
    struct gateway *gateway;
    struct skein_waitq finished;
    bool is_finished;
} running;

/* ---- signals ---- */

/* The node's thread blocks these signals and reads them, but other threads may not block them. */
static void
pass_signal_on(int number)
{
    int saved_errno = errno;
    if (pthread_equal(pthread_self(), running.thread)) /* no node is listening */
        signal(number, SIG_DFL);
    pthread_kill(running.thread, number);
    errno = saved_errno;
}

static void
replace_handlers(void (*from)(int), void (*to)(int))
{
    struct sigaction before, action = {.sa_handler = to, .sa_flags = SA_RESTART};
    sigemptyset(&action.sa_mask);
    for (size_t i = 0; i < BASE_COUNT_OF(node_signals); i++)
        if (sigaction(node_signals[i], NULL, &before) == 0 && !(before.sa_flags & SA_SIGINFO) &&
            before.sa_handler == from)
            (void)sigaction(node_signals[i], &action, NULL);
}

/* ---- the clients' port ---- */

static void
on_finish(void *node)
{
    running.is_finished = true;
    skein_wake_all(&running.finished);
    node_interrupt(&running.node->node);
}

struct starting {
    const char *listen;
    char *why;
    uint16_t port;
};

static void
call_start(void *arg)
{
    struct starting *starting = arg;
    const struct skein_binding_program *program = running.program;
    starting->port = program->start(program->arg, starting->listen, starting->why);
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    int rc = running.program->authenticates ? 0 : skein_node_check_open_port(node, NULL, out_why);
    if (rc < 0)
        return rc;
    running.node = node;
    skein_waitq_init(&running.finished);
    running.ops = binding_node_ops;
    running.ops.on_finish = on_finish;
    running.gateway =
        gateway_open(running.program->gateway, skein_runtime_self(), &running.ops, node);
    struct starting starting = {listen, out_why};
    out_why[0] = '\0';
    deep_stack_call(call_start, &starting);
    if (!out_why[0])
        return starting.port;
    gateway_close(running.gateway);
    return -SKEIN_EREFUSED;
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    deep_stack_call(running.program->stop, running.program->arg);
    uint64_t until_ns = deadline_ns > CLOSE_NS ? deadline_ns - CLOSE_NS : 0;
    while (!running.is_finished && skein_wait(&running.finished, until_ns) == 0)
        continue;
    gateway_close(running.gateway);
}

static bool
take_line(const char *line, size_t line_bytes)
{
    return binding_log(running.program->log, line, line_bytes);
}

int
skein_binding_main(const struct skein_binding_program *program, int argc, char **argv)
{
    static atomic_flag was_called = ATOMIC_FLAG_INIT;
    USAGE_NOT_NULL(program);
    USAGE_REQUIRE(program->machine && program->start && program->stop,
                  "the machine, `start` or `stop` is NULL; all are required");
    USAGE_INITIALIZED(program->gateway, internal, "skein_gateway_init");
    USAGE_REQUIRE(!atomic_flag_test_and_set(&was_called), "a process runs one node; call it once");
    /* A write without a fiber has its request on the heap, and a commit frees hundreds at once.
     * The program may have a sanitizer that the library was built without. */
    if (!sanitizer_present)
        (void)mem_cache_enable();
    struct binding binding;
    binding_init(&binding, program->machine, NULL);
    struct skein_node_options options = binding_options(&binding, 0);
    options.start = start;
    options.stop = stop;
    options.options = program->options;
    options.option_count = program->option_count;
    options.settings = program->settings;
    options.settings_bytes = program->settings_bytes;
    options.env_prefix = program->env_prefix;
    running.program = program;
    running.thread = pthread_self();
    node_log_output_divert(program->log ? take_line : NULL);
    replace_handlers(SIG_DFL, pass_signal_on);
    int status = skein_node_main_with(&options, &binding.extras, argc, argv);
    replace_handlers(pass_signal_on, SIG_DFL);
    node_log_output_divert(NULL);
    binding_deinit(&binding);
    return status;
}
