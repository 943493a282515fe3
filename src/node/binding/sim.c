/* SPDX-License-Identifier: Apache-2.0 */
/* skein_binding_simulate: the nodes and the clients' machine of a simulation. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/usage.h"
#include "cluster/admin/resources.h"
#include "core/fiber/fiber.h"
#include "node/binding/attempts.h"
#include "node/binding/log.h"
#include "node/binding/machine.h"
#include "node/binding/sim_link.h"
#include "node/service.h"
#include "node/sim/fleet.h"

struct run {
    const struct skein_binding_simulation *simulation;
    const struct skein_binding_upgrade *upgrade; /* may be NULL */
    struct binding binding, old;
    struct binding_checks checks;
    struct fleet fleet;
    struct skein_sim *sim; /* NULL outside the run */

    struct gateway *gateway;
    struct skein_waitq progress; /* of the clients' calls */
    uint64_t next_poll_ns;
};

/* ---- failures and logs ---- */

struct failure {
    const struct run *run;
    const char *why;
    const struct skein_command *command;
};

static void
call_fail(void *arg)
{
    const struct failure *failure = arg;
    const struct skein_binding_simulation *simulation = failure->run->simulation;
    simulation->fail(simulation->arg, failure->run->sim, failure->why, failure->command);
}

static void
fail(struct binding_checks *checks, const char *why, const struct skein_command *command)
{
    const struct run *run = BASE_CONTAINER_OF(checks, struct run, checks);
    skein_assert(run->sim);
    deep_stack_call(call_fail, &(struct failure){run, why, command});
}

/* An abort, as after a stack overflow, ends a test program before it can name the seed. */
static _Thread_local const uint64_t *running_seed;

static void
on_abort(int number)
{
    char line[64];
    if (running_seed) {
        int count =
            snprintf(line, sizeof line, "skein: aborted in seed %" PRIu64 "\n", *running_seed);
        (void)!write(STDERR_FILENO, line, (size_t)count);
    }
    signal(number, SIG_DFL);
    raise(number);
}

static void
replace_abort_handler(void (*from)(int), void (*to)(int))
{
    struct sigaction before;
    if (sigaction(SIGABRT, NULL, &before) == 0 && !(before.sa_flags & SA_SIGINFO) &&
        before.sa_handler == from)
        signal(SIGABRT, to);
}

static void
write_line(void *owner, const char *line, uint64_t line_bytes)
{
    const struct run *run = owner;
    (void)binding_log(run->simulation->log, line, line_bytes);
}

/* ---- a node ---- */

struct port {
    struct sim_link_server server;
    uint32_t number;
    struct run *run;
    struct binding *binding;
    struct binding_attempts attempts;
};

static struct binding *
find_binding(struct binding_checks *checks)
{
    struct run *run = BASE_CONTAINER_OF(checks, struct run, checks);
    return run->upgrade && run->fleet.nodes[fleet_current(&run->fleet)].runs_old ? &run->old
                                                                                 : &run->binding;
}

/* The clients have the new version's types. An old node takes only what its own clients could have
 * sent, in their form. Any node may pass a query on to an old one. */
static int
execute_in_upgrade(void *node, const struct skein_gateway_call *call, struct wire_writer *scratch,
                   struct bytes *out_reply)
{
    const struct port *port = ((struct skein_node *)node)->options.arg;
    const struct run *run = port->run;
    const struct bytes given = bytes_borrow(call->request.command, call->request.command_bytes);
    bool is_write = call->kind == SKEIN_GATEWAY_WRITE ||
                    call->kind == SKEIN_GATEWAY_TRANSACTION_WRITE ||
                    call->kind == SKEIN_GATEWAY_ATTEMPT_SUCCEED;
    if (run->fleet.has_only_new || given.count == 0 || call->kind == SKEIN_GATEWAY_FEED ||
        call->kind == SKEIN_GATEWAY_TRANSACTION_END || call->kind == SKEIN_GATEWAY_ATTEMPT_TAKE ||
        call->kind == SKEIN_GATEWAY_ATTEMPT_FAIL || (is_write && port->binding != &run->old))
        return binding_node_ops.execute(node, call, scratch, out_reply);
    enum skein_binding_type type = is_write ? SKEIN_BINDING_COMMAND : SKEIN_BINDING_QUERY;
    struct skein_gateway_call old = *call;
    struct wire_writer form = {0};
    int rc = -SKEIN_EFORMAT;
    if (binding_encode_again(&run->old, type, given, &form) &&
        binding_is_same(&run->binding, type, given, bytes_borrow(form.data, form.count))) {
        old.request.command = form.data;
        old.request.command_bytes = form.count;
        if (old.edition > run->old.ops.edition)
            old.edition = run->old.ops.edition;
        rc = binding_node_ops.execute(node, &old, scratch, out_reply);
    }
    wire_writer_deinit(&form);
    return rc;
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    struct port *port = arg;
    struct gateway_ops ops = binding_node_ops;
    if (port->run->upgrade)
        ops = (struct gateway_ops){execute_in_upgrade, binding_node_ops.deadline_ns};
    binding_attach(port->binding, node);
    int rc = sim_link_serve(&port->server, &ops, node, port->number);
    return rc < 0 ? rc : SIM_LINK_PORT;
}

static void
stop(void *port, uint64_t deadline_ns)
{
    sim_link_stop(&((struct port *)port)->server);
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct run *run = arg;
    char why[SKEIN_WHY_BYTES_MAX];
    run->sim = sim;
    binding_close_values(&run->checks, number);
    struct binding *binding = fleet_begin_node(&run->fleet, number) ? &run->old : &run->binding;
    struct port port = {.number = number, .run = run, .binding = binding};
    struct skein_node_options options = binding_options(binding, number);
    options.arg = &port;
    options.handlers = binding_attempts_init(&port.attempts, binding->own.handlers);
    options.start = start;
    options.stop = stop;
    int rc = fleet_run_node(&run->fleet, number, &options, &binding->extras, why);
    if (why[0])
        fail(&run->checks, why, NULL);
    return rc;
}

/* ---- the clients ---- */

static void
on_done(void *owner)
{
    skein_wake_all(&((struct run *)owner)->progress);
}

static void
call_poll(void *arg)
{
    struct run *run = arg;
    run->next_poll_ns = run->simulation->poll(run->simulation->arg, run->sim, skein_now_ns());
}

static void
run_upgrade(void *arg)
{
    struct run *run = arg;
    fleet_upgrade(&run->fleet);
    if (run->upgrade->on_done)
        deep_stack_call(run->upgrade->on_done, run->simulation->arg);
    on_done(run);
}

static int
run_clients(struct skein_sim *sim, void *arg)
{
    static const struct gateway_ops ops = {sim_link_execute, sim_link_deadline_ns, on_done};
    struct run *run = arg;
    run->sim = sim;
    skein_waitq_init(&run->progress);
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (run->upgrade && skein_spawn(&scope, "upgrade", run_upgrade, run, SKEIN_STACK_SMALL) < 0)
        return -SKEIN_ENOMEM;
    run->gateway = gateway_open(run->simulation->gateway, NULL, &ops, run);
    for (deep_stack_call(call_poll, run); run->next_poll_ns != 0; deep_stack_call(call_poll, run)) {
        gateway_dispatch(run->gateway);
        (void)!skein_wait(&run->progress, run->next_poll_ns);
    }
    gateway_close(run->gateway);
    skein_scope_join(&scope);
    return 0;
}

int
skein_binding_simulate(const struct skein_binding_simulation *simulation,
                       const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    USAGE_NOT_NULL(simulation);
    return skein_binding_simulate_with(simulation, NULL, NULL, options, out_result);
}

int
skein_binding_simulate_with(const struct skein_binding_simulation *simulation,
                            const struct skein_binding_extras *extras,
                            const struct skein_binding_upgrade *upgrade,
                            const struct skein_sim_options *options,
                            struct skein_sim_result *out_result)
{
    USAGE_NOT_NULL(simulation);
    USAGE_NOT_NULL(options);
    USAGE_REQUIRE(simulation->machine && simulation->run && simulation->poll && simulation->fail,
                  "the machine, `run`, `poll` or `fail` is NULL; all are required");
    USAGE_INITIALIZED(simulation->gateway, internal, "skein_gateway_init");
    binding_require_free_thread("skein_binding_simulate");
    const char *objection = binding_objection(simulation->machine, extras);
    if (objection ||
        (upgrade && (objection = binding_objection(upgrade->machine, upgrade->extras)))) {
        snprintf(out_result->why, sizeof out_result->why, "%s", objection);
        return -SKEIN_EINVALID;
    }
    struct run run = {simulation, upgrade, .checks = {fail, find_binding}};
    struct skein_sim_options whole = *options;
    whole.node_main = run_node;
    whole.workload_main = run_clients;
    whole.arg = &run;
    struct skein_log_sink sink = {&run, SKEIN_LOG_INFO, .write = write_line};
    list_init(&run.checks.values);
    fleet_init(&run.fleet, options, upgrade != NULL, simulation->flags, simulation->flag_count);
    binding_init(&run.binding, simulation->machine, extras, &run.checks);
    if (upgrade) {
        binding_init(&run.old, upgrade->machine, upgrade->extras, &run.checks);
        run.checks.newer = &run.binding;
    }
    binding_use_in_simulation(&run.checks);
    /* The simulator only borrows the sink's `write`, and has clocks of its own. */
    sink.wall_ns = skein_log_stderr(SKEIN_LOG_INFO).wall_ns;
    struct skein_log_sink *sink_before = skein_log_set_sink(simulation->log ? &sink : NULL);
    /* Nodes tell each other their memory and disk space, and the real figures would spoil replays.
     */
    static const struct admin_resources unknown = {NULL, -1, -1, -1, -1};
    admin_use_resources(&unknown);
    running_seed = &whole.seed;
    replace_abort_handler(SIG_DFL, on_abort);
    int rc = simulation->run(&whole, out_result);
    replace_abort_handler(on_abort, SIG_DFL);
    running_seed = NULL;
    admin_use_resources(NULL);
    skein_log_set_sink(sink_before);
    run.sim = NULL;
    if (rc == 0)
        fleet_explain(&run.fleet, out_result);
    if (run.gateway)
        gateway_abandon(run.gateway);
    for (uint32_t number = 1; number <= SKEIN_SIM_NODES_MAX; number++)
        binding_close_values(&run.checks, number);
    fleet_end();
    history_deinit(&run.checks.history);
    binding_use_in_simulation(NULL);
    return rc;
}
