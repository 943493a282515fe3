/* SPDX-License-Identifier: Apache-2.0 */
#include <signal.h>
#include <stdio.h>

#include "app/commands.h"
#include "app/msg/tool.h"
#include "core/process/limits.h"
#include "skein/process.h"
#include "skein/runtime.h"

#define BENCH_COUNT 100000
#define COUNT_NOT_GIVEN UINT64_MAX

static const struct tool_mode modes[] = {
    {"req", SKEIN_MSG_REQ, tool_run_request, tool_bench_request},
    {"rep", SKEIN_MSG_REP, tool_run_reply, tool_run_reply},
    {"pub", SKEIN_MSG_PUB, tool_run_send, tool_bench_send},
    {"sub", SKEIN_MSG_SUB, tool_run_receive, tool_bench_receive},
    {"push", SKEIN_MSG_PUSH, tool_run_send, tool_bench_send},
    {"pull", SKEIN_MSG_PULL, tool_run_receive, tool_bench_receive},
    {"survey", SKEIN_MSG_SURVEYOR, tool_run_survey},
    {"respond", SKEIN_MSG_RESPONDENT, tool_run_reply},
    {"pair", SKEIN_MSG_PAIR, tool_run_both},
    {"bus", SKEIN_MSG_BUS, tool_run_both},
    {"dealer", SKEIN_MSG_DEALER, tool_run_both},
    {"router", SKEIN_MSG_ROUTER, tool_run_reply},
};

static const struct tool_mode proxies[] = {
    {"router-dealer", SKEIN_MSG_ROUTER, tool_run_proxy, .back_pattern = SKEIN_MSG_DEALER},
    {"xsub-xpub", SKEIN_MSG_XSUB, tool_run_proxy, .back_pattern = SKEIN_MSG_XPUB},
    {"pull-push", SKEIN_MSG_PULL, tool_run_proxy, .back_pattern = SKEIN_MSG_PUSH},
};

struct session {
    struct tool tool;
    struct skein_signals *signals;
};

static int
keygen(void)
{
    char public_key[SKEIN_MSG_CURVE_KEY_BYTES], secret_key[SKEIN_MSG_CURVE_KEY_BYTES];
    int rc = skein_msg_curve_generate(public_key, secret_key);
    if (rc < 0) {
        fprintf(stderr, "skein msg: no random bytes: %s\n", skein_error_text(rc));
        return 1;
    }
    printf("public %s\nsecret %s\n", public_key, secret_key);
    return 0;
}

static int
select_proxy(struct tool *tool, const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(proxies); i++) {
        if (strcmp(name, proxies[i].name) == 0) {
            tool->mode = &proxies[i];
            return 0;
        }
    }
    fputs("skein msg: give the proxy's sockets: proxy router-dealer, xsub-xpub or pull-push\n",
          stderr);
    return FLAGS_EXIT_USAGE;
}

static int
select_mode(struct tool *tool, char **words, int count)
{
    if (count > 0 && strcmp(words[0], "proxy") == 0)
        return select_proxy(tool, count == 2 ? words[1] : "");
    tool->bench = count > 0 && strcmp(words[0], "bench") == 0;
    for (size_t i = 0; count == 1 + tool->bench && i < BASE_COUNT_OF(modes); i++) {
        if (strcmp(words[count - 1], modes[i].name) == 0 && (!tool->bench || modes[i].bench)) {
            tool->mode = &modes[i];
            return 0;
        }
    }
    fprintf(stderr, "skein msg: give one mode: %s\n",
            tool->bench ? "bench req, rep, pub, sub, push or pull"
                        : "req, rep, pub, sub, push, pull, survey, respond, pair, bus, dealer, "
                          "router, proxy, bench or keygen; see skein msg --help");
    return FLAGS_EXIT_USAGE;
}

static uint64_t
default_count(const struct tool *tool)
{
    if (tool->mode->run == tool_run_reply || tool->mode->run == tool_run_receive)
        return TOOL_UNLIMITED;
    if (tool->bench)
        return BENCH_COUNT;
    return tool->options.data && tool->options.interval_ns == 0 ? 1 : TOOL_UNLIMITED;
}

static int
run_mode(void *arg)
{
    struct tool *tool = arg;
    int status = tool_open(tool);
    if (status == 0 && !skein_cancelled())
        status = tool_serve_metrics(tool);
    if (status == 0)
        status = (tool->bench ? tool->mode->bench : tool->mode->run)(tool);
    return status;
}

/* The first signal ends the mode gracefully. A second signal ends the process. */
static void
watch_signals(void *arg)
{
    struct session *session = arg;
    struct skein_signal signal;
    if (skein_signals_next(session->signals, &signal, SKEIN_NEVER) < 0)
        return;
    session->tool.interrupted = true;
    skein_task_cancel(&session->tool.task);
    skein_signals_close(session->signals);
    session->signals = NULL;
}

static int
main_fiber(void *arg)
{
    struct session *session = arg;
    struct tool *tool = &session->tool;
    struct skein_scope *scope = &tool->scope;
    int status = 1;
    skein_scope_init(scope);
    int rc = skein_spawn(scope, "signals", watch_signals, session, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_task_spawn(&tool->task, scope, "msg", run_mode, tool, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_task_join(&tool->task, SKEIN_NEVER, &status);
    if (rc < 0)
        fprintf(stderr, "skein msg: %s\n", skein_error_text(rc));
    status = tool_close(tool, status);
    skein_http_server_stop(tool->metrics, 0);
    skein_scope_cancel(scope);
    skein_scope_join(scope);
    skein_tls_close(tool->secure.tls);
    return status;
}

static int
run(struct session *session)
{
    struct skein_runtime_options options = {
        .shard_count = 1, .idle_poll_ns = session->tool.options.poll ? SKEIN_IDLE_POLL_ALWAYS : 0};
    char why[SKEIN_WHY_BYTES_MAX] = "cannot watch for signals";
    int status = 1;
    /* Each peer takes a descriptor, and the usual soft limit is 1,024. */
    limits_raise_descriptors();
    int rc = skein_signals_open(&session->signals, (const int[]){SIGINT, SIGTERM}, 2);
    if (rc == 0)
        rc = skein_runtime_run(&options, main_fiber, session, &status, why);
    if (rc < 0)
        fprintf(stderr, "skein msg: %s\n", why);
    skein_signals_close(session->signals);
    wire_writer_deinit(&session->tool.input);
    wire_writer_deinit(&session->tool.output);
    return status;
}

int
cmd_msg(int argc, char **argv)
{
    struct session session = {.tool.options.count = COUNT_NOT_GIVEN};
    struct tool *tool = &session.tool;
    char **words;
    int word_count;
    enum flags_outcome outcome =
        flags_parse(&tool_command, argc - 1, argv + 1, &tool->options, &words, &word_count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (word_count == 1 && strcmp(words[0], "keygen") == 0)
        return keygen();
    int status = select_mode(tool, words, word_count);
    if (status != 0 || (status = tool_options_check(tool)) != 0)
        return status;
    if (tool->options.count == COUNT_NOT_GIVEN)
        tool->options.count = default_count(tool);
    else if (tool->options.count == 0)
        tool->options.count = TOOL_UNLIMITED;
    return run(&session);
}
