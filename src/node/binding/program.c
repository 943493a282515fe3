/* SPDX-License-Identifier: Apache-2.0 */
/* skein_binding_main and skein_binding_run: a node whose clients are served by other threads. */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/mem_cache.h"
#include "core/fiber/fiber.h"
#include "core/sched/sanitizer.h"
#include "core/sched/watchdog.h"
#include "node/binding/attempts.h"
#include "node/binding/gateway.h"
#include "node/binding/log.h"
#include "node/binding/machine.h"
#include "node/process.h"
#include "node/service.h"
#include "skein/runtime.h"

/* Of the time for stopping, what is kept for ending the calls that are left. */
#define CLOSE_NS UINT64_C(200000000)

static const int node_signals[] = {SIGTERM, SIGINT, SIGHUP};

struct running {
    const struct skein_binding_program *program;
    struct binding binding;
    struct binding_attempts attempts;
    struct skein_node *node;
    struct gateway_ops ops;
    struct gateway *gateway;
    struct skein_waitq finished;
    bool is_finished;
};

/* Of skein_binding_main, for the signal handler and the log. */
static pthread_t main_thread;
static skein_binding_log_fn *main_log;

/* ---- signals ---- */

/* The node's thread blocks these signals and reads them, but other threads may not block them. */
static void
pass_signal_on(int number)
{
    int saved_errno = errno;
    if (pthread_equal(pthread_self(), main_thread)) /* no node is listening */
        signal(number, SIG_DFL);
    watchdog_note_signal(number);
    pthread_kill(main_thread, number);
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
    struct running *running = ((struct skein_node *)node)->options.arg;
    running->is_finished = true;
    skein_wake_all(&running->finished);
    node_interrupt(&running->node->node);
}

struct starting {
    const struct skein_binding_program *program;
    const char *listen;
    char *why;
    uint16_t port;
};

static void
call_start(void *arg)
{
    struct starting *starting = arg;
    const struct skein_binding_program *program = starting->program;
    starting->port = program->start(program->arg, starting->listen, starting->why);
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    struct running *running = arg;
    running->node = node;
    binding_attach(&running->binding, node);
    skein_waitq_init(&running->finished);
    running->ops = binding_node_ops;
    running->ops.on_finish = on_finish;
    running->gateway =
        gateway_open(running->program->gateway, skein_runtime_self(), &running->ops, node);
    struct starting starting = {running->program, listen, out_why};
    out_why[0] = '\0';
    deep_stack_call(call_start, &starting);
    if (!out_why[0])
        return starting.port;
    gateway_close(running->gateway);
    return -SKEIN_EREFUSED;
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    struct running *running = arg;
    deep_stack_call(running->program->stop, running->program->arg);
    uint64_t until_ns = deadline_ns > CLOSE_NS ? deadline_ns - CLOSE_NS : 0;
    while (!running->is_finished && skein_wait(&running->finished, until_ns) == 0)
        continue;
    gateway_close(running->gateway);
}

static bool
take_line(const char *line, size_t line_bytes)
{
    return binding_log(main_log, line, line_bytes);
}

static struct skein_node_options
options_of(struct running *running)
{
    const struct skein_binding_program *program = running->program;
    struct skein_node_options options = binding_options(&running->binding, 0);
    options.arg = running;
    options.handlers = binding_attempts_init(&running->attempts, running->binding.own.handlers);
    options.authenticates = program->authenticates;
    options.start = start;
    options.stop = stop;
    options.options = program->options;
    options.option_count = program->option_count;
    options.settings = program->settings;
    options.settings_bytes = program->settings_bytes;
    options.env_prefix = program->env_prefix;
    return options;
}

int
skein_binding_main(const struct skein_binding_program *program, int argc, char **argv)
{
    USAGE_NOT_NULL(program);
    return skein_binding_main_with(program, NULL, argc, argv);
}

int
skein_binding_main_with(const struct skein_binding_program *program,
                        const struct skein_binding_extras *extras, int argc, char **argv)
{
    static atomic_flag was_called = ATOMIC_FLAG_INIT;
    USAGE_NOT_NULL(program);
    USAGE_REQUIRE(program->machine && program->start && program->stop,
                  "the machine, `start` or `stop` is NULL; all are required");
    USAGE_INITIALIZED(program->gateway, internal, "skein_gateway_init");
    USAGE_REQUIRE(!atomic_flag_test_and_set(&was_called),
                  "a process can run only one node; call this function only once");
    binding_require_free_thread("skein_binding_main");
    const char *objection = binding_objection(program->machine, extras);
    if (objection) {
        fprintf(stderr, "%s: %s\n", argv[0], objection);
        return 1;
    }
    /* A write without a fiber has its request on the heap, and a commit frees hundreds at once.
     * The program may have a sanitizer that the library was built without. */
    if (!sanitizer_present)
        (void)mem_cache_enable();
    struct running running = {.program = program};
    binding_init(&running.binding, program->machine, extras, NULL);
    binding_use_in_process(&running.binding);
    const struct skein_node_options options = options_of(&running);
    main_log = program->log;
    main_thread = pthread_self();
    node_log_output_divert(program->log ? take_line : NULL);
    replace_handlers(SIG_DFL, pass_signal_on);
    int status = skein_node_main_with(&options, &running.binding.extras, argc, argv);
    replace_handlers(pass_signal_on, SIG_DFL);
    node_log_output_divert(NULL);
    binding_use_in_process(NULL);
    return status;
}

/* ---- one of several nodes in a process ---- */

struct guest {
    struct running running;
    int argc;
    char **argv, *why;
};

static void
write_line(void *owner, const char *line, uint64_t line_bytes)
{
    (void)binding_log(((const struct running *)owner)->program->log, line, line_bytes);
}

static int
guest_main(void *arg)
{
    struct guest *guest = arg;
    struct running *running = &guest->running;
    const struct skein_node_options options = options_of(running);
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    struct skein_node *node;
    sink.owner = running;
    sink.write = write_line;
    struct skein_log_sink *sink_before = skein_log_set_sink(running->program->log ? &sink : NULL);
    binding_use_in_thread(&running->binding);
    int rc = skein_node_open_with(&node, &options, &running->binding.extras, guest->argc,
                                  guest->argv, guest->why);
    if (rc == 0) {
        rc = skein_node_wait(node, guest->why);
        skein_node_close(node);
    }
    binding_use_in_thread(NULL);
    skein_log_set_sink(sink_before);
    return rc;
}

int
skein_binding_run(const struct skein_binding_program *program,
                  const struct skein_binding_extras *extras, int argc, char **argv,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    USAGE_NOT_NULL(program);
    USAGE_REQUIRE(program->machine && program->start && program->stop,
                  "the machine, `start` or `stop` is NULL; all are required");
    USAGE_INITIALIZED(program->gateway, internal, "skein_gateway_init");
    binding_require_free_thread("skein_binding_run");
    const char *objection = binding_objection(program->machine, extras);
    if (objection) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", objection);
        return -SKEIN_EINVALID;
    }
    struct guest guest = {{.program = program}, argc, argv, out_why};
    struct skein_runtime_options runtime = SKEIN_RUNTIME_OPTIONS_INIT;
    runtime.shard_count = 1;
    runtime.pin = false; /* the nodes share the processors */
    runtime.idle_poll_ns = 0;
    binding_init(&guest.running.binding, program->machine, extras, NULL);
    int result = 0, rc = skein_runtime_run(&runtime, guest_main, &guest, &result, out_why);
    return rc < 0 ? rc : result;
}
