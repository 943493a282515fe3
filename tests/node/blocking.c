/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Programs whose shard blocks, for blocked_test.py.
 *
 *     blocking node FLAG...   a node with a fiber that deadlocks
 *     blocking http           a server that deadlocks after a request; /flood fills its log
 *     blocking slow           a server whose stop hook computes until its standard input ends
 *     blocking own            its own runtime, sink and signals; it polls for its standard input
 *     blocking bare           its own runtime without a sink, which deadlocks
 */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/have.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/http_main.h"
#include "skein/log.h"
#include "skein/node.h"
#include "skein/process.h"

/* Two of these deadlock, because the first one suspends while it holds the mutex. */
static void
hold_mutex(void *unused)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&mutex);
    (void)skein_sleep(SKEIN_NEVER);
    pthread_mutex_unlock(&mutex);
}

static int
deadlock(void)
{
    int rc = skein_spawn(skein_shard_scope(), "holder", hold_mutex, NULL, SKEIN_STACK_SMALL);
    return rc < 0 ? rc
                  : skein_spawn(skein_shard_scope(), "waiter", hold_mutex, NULL, SKEIN_STACK_SMALL);
}

static int
handle(struct skein_http_exchange *x, void *unused)
{
    int rc = skein_http_reply_text(x, 200, "blocking");
    while (rc == 0 && strcmp(skein_http_path(x), "/flood") == 0)
        skein_log(SKEIN_LOG_INFO, "test", "nobody reads this", NULL);
    return deadlock();
}

static int
start_node(void *arg, struct skein_node *node, const char *listen,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    return deadlock();
}

static int
open_machine(void **out_machine, void *config)
{
    static int state;
    *out_machine = &state;
    return 0;
}

static void
execute(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
save(void *machine, struct skein_sink *sink)
{
    return 0;
}

static int
load(void *machine, struct skein_source *source)
{
    return 0;
}

static void
close_machine(void *machine)
{
}

static void
write_on_shard(void *owner, const char *line, uint64_t line_bytes)
{
    if (memmem(line, line_bytes, "is blocked", strlen("is blocked")))
        abort();
}

static int
poll_input(void *signals)
{
    struct skein_signal signal;
    struct pollfd input = {.events = POLLIN};
    int count = poll(&input, 1, -1);
    /* Without signalfd, the test's one SIGTERM reaches a handler, and so interrupts the call. */
    if (count < 0 && !HAVE_SIGNALFD)
        count = poll(&input, 1, -1);
    if (count != 1)
        return 2;
    return skein_signals_next(signals, &signal, SKEIN_NEVER) < 0;
}

static int
run_own(void)
{
    struct skein_runtime_options options = {.shard_count = 1};
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    struct skein_signals *signals = NULL;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    sink.write = write_on_shard;
    skein_log_set_sink(&sink);
    if (skein_signals_open(&signals, (int[]){SIGTERM}, 1) == 0)
        (void)!skein_runtime_run(&options, poll_input, signals, &result, why);
    skein_signals_close(signals);
    skein_log_set_sink(NULL);
    return result;
}

static int
deadlock_and_wait(void *unused)
{
    return deadlock() < 0 ? 1 : skein_sleep(SKEIN_NEVER);
}

static void
compute(void *state, void *unused)
{
    while (poll(&(struct pollfd){.events = POLLIN}, 1, 0) != 1)
        continue;
}

int
main(int argc, char **argv)
{
    if (strcmp(argv[1], "node") == 0) {
        static const struct skein_machine_ops machine = {
            "blocking", open_machine, execute, execute, save, load, close_machine};
        const struct skein_node_options options = {.machine = &machine, .start = start_node};
        return skein_node_main(&options, argc - 1, argv + 1);
    }
    if (strcmp(argv[1], "bare") == 0) {
        const struct skein_runtime_options options = {.shard_count = 1};
        char why[SKEIN_WHY_BYTES_MAX];
        int result;
        return skein_runtime_run(&options, deadlock_and_wait, NULL, &result, why) < 0;
    }
    if (strcmp(argv[1], "http") == 0 || strcmp(argv[1], "slow") == 0) {
        struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
        options.server.listen = "127.0.0.1:0";
        options.server.handler = handle;
        options.drain_ns = SECOND_NS;
        options.stop = strcmp(argv[1], "slow") == 0 ? compute : NULL;
        return skein_http_main_with(&options);
    }
    return run_own();
}
