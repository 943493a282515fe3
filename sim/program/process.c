/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/process.h"

#include <dlfcn.h>
#include <pthread.h>
#include <unistd.h>

#include "core/sched/internal.h"
#include "sim/world/backend.h"
#include "skein/runtime.h"

_Static_assert(STAND_IN_SHARDS_MAX == SIM_SHARD_MAX, "what a host can have");

/* ---- main ---- */

/* Hides the shard, so that the library treats the program's main as a plain thread, although main
 * runs on a fiber in order to wait. */
static void
hide_shard(struct sim_process *process)
{
    process->life.hidden_shard = shard_set_current(NULL);
}

static void
reveal_shard(struct sim_process *process)
{
    skein_assert(process->life.hidden_shard);
    shard_set_current(process->life.hidden_shard);
    process->life.hidden_shard = NULL;
}

static void
run_main(void *arg)
{
    struct sim_process *process = arg;
    char **argv = sim_command_argv(&process->life.command);
    int argc = 0;
    while (argv[argc])
        argc++;
    /* This makes getopt forget the program that used it last. */
    optind = 0;
    opterr = 1;
    (void)getopt(1, argv, "");
    hide_shard(process);
    sim_process_exit(process, SIM_END_EXIT, sim_image_run(process->image, argc, argv, environ));
}

static int
start_main(void *process)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "program", run_main, process, SKEIN_STACK_HUGE);
    skein_scope_join(&scope);
    return rc;
}

/* Names the options that ask for something which a simulated machine lacks. */
static void
warn_of_options(struct sim_process *process, const struct skein_runtime_options *options)
{
    const struct skein_runtime_options usual = SKEIN_RUNTIME_OPTIONS_INIT;
    const struct {
        bool is_ignored;
        const char *text;
    } rows[] = {
        {options->shard_count > SIM_SHARD_MAX,
         "shard_count, because a machine has at most 4 shards"},
        {options->cpus != NULL, "cpus, because all shards share one thread"},
        {options->spread, "spread, because all shards share one thread"},
        {options->idle_poll_ns && options->idle_poll_ns != usual.idle_poll_ns,
         "idle_poll_ns, because no shard polls"},
        {options->stall_ns && options->stall_ns != SKEIN_NEVER,
         "stall_ns, because code takes no simulated time"},
        {options->backend != usual.backend, "backend, because the simulator is the backend"},
        {options->gather_ns != 0, "gather_ns, because the simulator is the backend"},
        {options->helper_count != 0, "helper_count, because all work can run at once"},
        {options->measure_stacks, "measure_stacks, because all machines share their stacks"},
        {options->root != NULL, "root, because a machine has no /sys or /proc"},
    };
    sim_output_leave(&process->output);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        if (rows[i].is_ignored && sim_is_first_warning(rows[i].text))
            fprintf(stderr, "skein: warning: %s cannot keep its runtime option %s\n", process->name,
                    rows[i].text);
    sim_output_enter(&process->output);
}

static int
run_shards(const struct skein_runtime_options *options, int (*main_fn)(void *arg), void *arg)
{
    struct sim_process *process = sim_process_current();
    USAGE_REQUIRE(process->life.hidden_shard,
                  "a simulated program can start a runtime only from its main function");
    struct skein_runtime_options kept = *options;
    kept.shard_count = (unsigned)amount_min(
        kept.shard_count ? kept.shard_count : process->shard_count, SIM_SHARD_MAX);
    warn_of_options(process, options);
    reveal_shard(process);
    /* All log lines go to the simulation's sink, because the program's own sink would end with this
     * turn. */
    struct skein_log_sink *sink = skein_log_set_sink(&process->host->sink);
    int result = sim_host_run_shards(process->host, &kept, main_fn, arg);
    skein_log_set_sink(sink);
    hide_shard(process);
    return result;
}

uint64_t
sim_process_sleep(struct sim_process *process, uint64_t ns)
{
    struct sim_life *life = &process->life;
    /* In the test's workload, suspend only the calling fiber instead of blocking the machine. The
     * workload is not a program under test, and may poll the run's state between sleeps. */
    if (!process->is_node && shard_current && shard_current->running) {
        uint64_t until_ns = skein_deadline_in(ns + 1);
        (void)skein_sleep(until_ns);
        return amount_less(until_ns, skein_now_ns());
    }
    if (!life->hidden_shard) {
        sim_host_block(process->host, amount_min(ns, SKEIN_SIM_TIME_NS_MAX));
        return 0;
    }
    reveal_shard(process);
    uint64_t deadline_ns = skein_deadline_in(ns + 1), handled_count = life->handled_count;
    while (life->handled_count == handled_count && skein_wait(&life->signalled, deadline_ns) == 0)
        continue;
    uint64_t left_ns = amount_less(deadline_ns, skein_now_ns());
    hide_shard(process);
    return left_ns;
}

/* ---- the end of a life ---- */

void
sim_process_doom(struct sim_process *process, enum sim_end_kind end, int status)
{
    struct sim_host *host = process->host;
    skein_assert(host->state == SIM_HOST_UP);
    if (host->dying)
        return;
    host->dying = true;
    process->life.end = end;
    process->life.status = status;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_event_at(host->world, &process->end_event, sim_host_now_ns(host));
    mem_arena_set_current(arena);
}

void
sim_process_halt(struct sim_process *process)
{
    skein_assert(process->host->dying);
    if (process->life.way_out)
        longjmp(*process->life.way_out, 1);
    if (process->life.hidden_shard)
        reveal_shard(process);
    if (!shard_current || !shard_current->running)
        return;
    shard_current->suspend_forbidden = NULL; /* the caller may be in a state machine's apply */
    skein_shield(true);
    for (;;)
        (void)skein_sleep(SKEIN_NEVER);
}

_Noreturn void
sim_process_exit(struct sim_process *process, enum sim_end_kind end, int status)
{
    sim_process_doom(process, end, status & 0xff);
    sim_process_halt(process);
    base_die(__FILE__, __LINE__, "a simulated program cannot exit in a timer's callback");
}

static void
call_with_way_out(struct sim_host_process *base, void (*fn)(void *arg), void *arg)
{
    struct sim_process *process = (struct sim_process *)base;
    jmp_buf way_out;
    process->life.way_out = &way_out;
    if (setjmp(way_out) == 0)
        fn(arg);
    process->life.way_out = NULL;
}

void
sim_process_call(struct sim_process *process, void (*fn)(void *arg), void *arg)
{
    struct sim_context context = sim_host_enter(process->host);
    call_with_way_out(&process->base, fn, arg);
    sim_host_leave(context);
}

static void
run_exit_handlers(void *arg)
{
    struct sim_process *process = arg;
    struct sim_array *handlers = &process->life.exit_handlers;
    while (handlers->count > 0) {
        struct sim_exit_handler handler =
            ((struct sim_exit_handler *)handlers->items)[--handlers->count];
        handler.fn(handler.arg);
    }
    sim_image_destruct(process->image);
}

static void
on_end_event(struct sim_event *event)
{
    struct sim_process *process = event->owner;
    enum sim_end_kind end = process->life.end;
    if (end == SIM_END_EXIT)
        sim_process_call(process, run_exit_handlers, process);
    if (end == SIM_END_EXIT || end == SIM_END_QUICK_EXIT)
        sim_host_exit(process->host, process->life.status);
    else
        process->crash(process, end == SIM_END_POWER_LOSS);
}

static void
on_end(struct sim_host_process *base)
{
    struct sim_process *process = (struct sim_process *)base;
    struct sim_life *life = &process->life;
    sim_event_cancel(process->host->world, &process->end_event);
    sim_event_cancel(process->host->world, &process->signal_event);
    sim_output_flush(&process->output);
    for (size_t i = 0; i < life->keys.count; i++)
        pthread_key_delete(((pthread_key_t *)life->keys.items)[i]);
    for (size_t i = 0; i < life->devices.count; i++)
        close(((int *)life->devices.items)[i]);
    sim_array_deinit(&life->keys);
    sim_array_deinit(&life->devices);
    sim_array_deinit(&life->exit_handlers);
    sim_array_deinit(&life->variables);
    sim_command_deinit(&life->command);
    memset(life, 0, sizeof(*life));
    base->stand_in.pure.name = NULL; /* it may have ended within that callback */
    memset(base->stand_in.http_parts, 0, sizeof(base->stand_in.http_parts));
}

/* ---- turns ---- */

/* Copies the environment, because setenv moves the list into memory that the next machine's setenv
 * would reuse. */
static void
keep_variables(struct sim_life *life, char **variables)
{
    struct sim_array kept = {0};
    for (char **variable = variables; variable && *variable; variable++)
        *(char **)sim_array_push(&kept, sizeof(char *)) = *variable;
    (void)sim_array_push(&kept, sizeof(char *));
    sim_array_deinit(&life->variables);
    life->variables = kept;
}

static void
on_enter(struct sim_host_process *base)
{
    struct sim_process *process = (struct sim_process *)base;
    if (!base->stand_in.has_main)
        return;
    process->outer_variables = environ;
    environ = process->life.variables.items;
    sim_output_enter(&process->output);
}

static void
on_leave(struct sim_host_process *base)
{
    struct sim_process *process = (struct sim_process *)base;
    if (base->stand_in.has_main) {
        if (environ != process->life.variables.items)
            keep_variables(&process->life, environ);
        environ = process->outer_variables;
        sim_output_leave(&process->output);
    }
    if (process->call_count > 0)
        sim_calls_report(process);
}

/* ---- what the library asks ---- */

static int64_t
perform(struct backend_op *op)
{
    struct sim_process *process = sim_process_current();
    int64_t result = sim_backend_perform(process->host, op);
    if (process->on_file_op && !process->host->dying)
        process->on_file_op(process, op);
    return result;
}

static uint64_t
wall_ns(void)
{
    return sim_host_wall_ns(sim_process_current()->host);
}

static void
entropy(void *data, size_t count)
{
    prng_fill(&sim_process_current()->host->entropy, data, count);
}

static void
on_crash(void (*abandon)(void *user), void *user)
{
    sim_backend_add_user(&sim_process_current()->host->backend, abandon, user);
}

static void
forget_crash(const void *user)
{
    struct skein_backend *backend = &sim_process_current()->host->backend.base;
    backend->ops->file_release(backend, user);
}

/* The chance changes with each start, since some bugs need many yields and others a long slice. */
static bool
ends_slice(void)
{
    static const uint32_t per_mille[] = {10, 200, 50, 500};
    const struct sim_process *process = sim_process_current();
    struct sim_host *host = process->host;
    if (!process->yields ||
        !sim_chance(host->world, per_mille[host->boot % BASE_COUNT_OF(per_mille)]))
        return false;
    sim_trace_tell(&host->world->trace, host->number, "should_yield", "is true [%s]",
                   shard_current->running ? skein_fiber_name(shard_current->running)
                                          : "a callback");
    return true;
}

static void
note_crash(const char *message)
{
    struct sim_process *process = sim_process_current();
    if (!(process->allowed & SKEIN_SIM_ALLOW_CRASHES))
        skein_sim_fail(
            process->sim,
            "%s called skein_crash: %.140s; if that is intended, set SKEIN_SIM_ALLOW_CRASHES",
            process->name, message);
}

void
sim_process_init(struct sim_process *process, struct sim_host *host)
{
    static const struct stand_in_ops ops = {
        run_shards,   sim_signals_block, sim_signals_next,    perform,   wall_ns, entropy, on_crash,
        forget_crash, ends_slice,        sim_call_in_machine, note_crash};
    *process = (struct sim_process){
        .base = {{&ops}, on_enter, on_leave, on_end, call_with_way_out},
        .host = host,
        .end_event = {.fire = on_end_event, .owner = process},
        .signal_event = {.fire = sim_signals_deliver, .owner = process},
    };
    host->process = &process->base;
}

void
sim_process_deinit(struct sim_process *process)
{
    sim_output_deinit(&process->output);
}

bool
sim_process_start_program(struct sim_process *process, const char *line,
                          char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct sim_host *host = process->host;
    struct sim_life *life = &process->life;
    bool is_valid = sim_command_init(&life->command, line);
    char **argv = sim_command_argv(&life->command), *path = argv[0];
    skein_assert(is_valid && path);
    process->image = sim_image_get(path, host->number, out_why);
    if (!process->image) {
        sim_command_deinit(&life->command);
        return false;
    }
    argv[0] = NULL; /* the assignments end here */
    keep_variables(life, life->command.words.items);
    argv[0] = path;
    skein_waitq_init(&life->signalled);
    life->started_ns = host->world->now_ns;
    process->output.last_error[0] = '\0';
    process->simulates_libc = process->base.stand_in.has_main = true;
    process->base.stand_in.get_exceptions =
        (void *(*)(void))dlsym(RTLD_DEFAULT, "__cxa_get_globals");
    host->shard_count = 0;
    host->main_fn = start_main;
    host->main_arg = process;
    sim_host_start(host);
    return true;
}
