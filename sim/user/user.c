/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/user/user.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include "base/amount.h"
#include "base/options.h"
#include "base/usage.h"
#include "sim/runner/loop.h"
#include "sim/world/disk.h"
#include "sim/world/judge_outbox.h"
#include "sim/world/net/net.h"
#include "sim/world/raft_judge.h"

#define UNEXCUSED_EXIT_COUNT 3
#define LAST_CENSUS_NS (3 * SECOND_NS)

#define EVENTS_PER_SECOND_MAX 200000

/* A workload that retries for ever could take minutes of processor time to reach the default limit.
 * So once the faults have been over for a minute, it fails if it has since used ten seconds, and
 * several times as much as during the faults. */
#define OVERTIME_NS_MIN (60 * SECOND_NS)
#define OVERTIME_CPU_NS_MIN (10 * SECOND_NS)
#define OVERTIME_CPU_FACTOR 4

_Static_assert(SKEIN_SIM_SHARDS_MAX == SIM_SHARD_MAX, "what a host can have");

static int
node_main(void *arg)
{
    struct user_node *node = arg;
    return node->sim->options.node_main(node->sim, node->number, node->sim->options.arg);
}

static int
workload_main(void *arg)
{
    struct skein_sim *sim = arg;
    return sim->options.workload_main(sim, sim->options.arg);
}

static void
restart_later(struct user_node *node)
{
    struct sim_world *world = &node->sim->world;
    node->orders.is_stopping = false;
    node->orders.paused_until_ns = 0;
    if (node->orders.stays_down)
        return;
    if (node->orders.restarts_at_once) {
        sim_event_at(world, &node->restart_event, world->now_ns);
        return;
    }
    uint64_t delay_ns = sim_chance(world, 700) ? sim_draw(world, 1, 200) * MS_NS
                                               : sim_draw(world, 200, 5000) * MS_NS;
    sim_event_at(world, &node->restart_event, world->now_ns + delay_ns);
}

void
user_node_start(struct user_node *node)
{
    char why[SKEIN_WHY_BYTES_MAX];
    node->orders.restarts_at_once = false;
    node->has_excuse = false;
    user_story_process(node, "starts");
    if (!node->command)
        sim_host_start(node->host);
    else if (!sim_process_start_program(node->process, node->command, why))
        skein_sim_fail(node->sim, "%s", why);
    user_faults_keep_orders(node);
}

static void
on_restart(struct sim_event *event)
{
    struct user_node *node = event->owner;
    if (node->host->state != SIM_HOST_DOWN || node->orders.stays_down)
        return;
    if (node->sim->before_restart)
        node->sim->before_restart(node);
    user_node_start(node);
}

/* A correct program may exit with an error because its disk or memory has failed, or now and then
 * because it has started before a peer. Otherwise that is a crash. */
static void
judge_error_exit(struct user_node *node)
{
    if (node->has_excuse || node->has_lost_data || user_faults_may_fail_calls(node->host) ||
        (node->process->allowed & SKEIN_SIM_ALLOW_CRASHES))
        return;
    if (++node->unexcused_count == UNEXCUSED_EXIT_COUNT)
        skein_sim_fail(node->sim,
                       "%s keeps exiting with status %d, although its disk and memory work; if "
                       "that is intended, set SKEIN_SIM_ALLOW_CRASHES",
                       node->process->name, node->status);
}

static void
on_node_exit(struct sim_host *host, int result)
{
    struct skein_sim *sim = host->world->owner;
    struct user_node *node = &sim->nodes[host->number - 1];
    bool has_main = node->process->base.stand_in.has_main;
    sim->result.exits++;
    if (node->orders.is_stopping && result == -SKEIN_ECANCELED)
        result = 0;
    node->status = has_main && result >= 0 ? result : result != 0;
    user_story_process(node, result == 0 ? "ends" : "ends with an error");
    if (has_main && !node->orders.is_stopping) {
        node->failure_count = result != 0 ? node->failure_count + 1 : 0;
        snprintf(node->last_error, sizeof(node->last_error), "%s",
                 node->process->output.last_error);
        if (result != 0)
            judge_error_exit(node);
    }
    /* Remember an error of node_main for the report, but only after the faults have ended, when no
     * injected fault can have caused it. */
    if (result != 0 && sim->calm && !has_main && !node->orders.is_stopping)
        sim->last_exit = (struct user_exit){host->number, result};
    restart_later(node);
}

static void
on_workload_exit(struct sim_host *host, int result)
{
    struct skein_sim *sim = host->world->owner;
    if (result != 0)
        skein_sim_fail(sim, "the workload returned %d", result);
    sim->done = true;
    sim_world_stop(&sim->world);
}

void
user_node_crash(struct user_node *node, bool power_loss, uint32_t torn_per_mille)
{
    if (node->host->state != SIM_HOST_UP)
        return;
    node->sim->result.crashes++;
    node->status = 128 + SIGKILL;
    user_story_process(node, power_loss ? "loses power" : "is killed");
    sim_disk_faults(node->host->disk)->torn_per_mille = torn_per_mille;
    sim_host_crash(node->host, power_loss);
    restart_later(node);
}

void
user_log(struct skein_sim *sim)
{
    sim->world.log = true;
    for (uint32_t i = 0; i < sim->world.host_count; i++)
        sim->world.hosts[i]->sink.level = OBS_DEBUG;
}

static void
on_calm(struct sim_event *event)
{
    struct skein_sim *sim = event->owner;
    sim->calm = true;
    user_faults_end(sim);
}

struct skein_addr
skein_sim_addr(uint32_t node, uint16_t port)
{
    return sim_host_addr(node, port);
}

void
skein_sim_fail(struct skein_sim *sim, const char *format, ...)
{
    OBJECT_CHECK_LENT(sim);
    va_list args;
    if (sim->failed)
        return;
    va_start(args, format);
    vsnprintf(sim->result.why, sizeof(sim->result.why), format, args);
    va_end(args);
    sim->failed = true;
    sim->result.verdict = SKEIN_SIM_SAFETY;
    sim_trace_text(&sim->world.trace, 0, "violation", "%s", sim->result.why);
    sim_world_stop(&sim->world);
}

void
skein_sim_protect_disk(struct skein_sim *sim, uint32_t node)
{
    OBJECT_CHECK_LENT(sim);
    USAGE_REQUIRE(node >= 1 && node <= sim->options.node_count,
                  "there is no such node; give a number from 1 to node_count");
    sim->nodes[node - 1].is_disk_protected = true;
}

bool
skein_sim_calm(const struct skein_sim *sim)
{
    OBJECT_CHECK_LENT(sim);
    return sim->calm;
}

static void
open_world(struct skein_sim *sim)
{
    const struct skein_sim_options *options = &sim->options;
    struct sim_world *world = &sim->world;
    sim_world_open(world, options->seed, options->trace);
    world->owner = sim;
    world->reorders_names = sim->reorders;
    user_story_init(&sim->story, options->trace != NULL, sim->cluster.shared.node_count > 0);
    user_diagnostics_open(sim);
    sim_hooks_install();
    sim->processes = mem_zalloc((options->node_count + 1) * sizeof(sim->processes[0]));
    world->event_count_max = EVENTS_PER_SECOND_MAX * (options->time_ns_max / SECOND_NS + 1);
    struct sim_net_options *net = sim_net_options(world->net);
    net->delivers_one_way = true;
    net->loopback_guest = options->node_count + 1;
    net->latency_ns_max = options->latency_ns_max;
    net->latency_ns_min = options->latency_ns_max / 10;
    for (uint32_t i = 0; i < options->node_count; i++) {
        struct user_node *node = &sim->nodes[i];
        *node = (struct user_node){.sim = sim, .number = i + 1};
        node->restart_event = (struct sim_event){.fire = on_restart, .owner = node};
        node->host = sim_host_add(world, sim_disk_open(world));
        user_diagnostics_add(sim, node->host);
        node->host->shard_count = options->shard_count;
        node->host->main_fn = node_main;
        node->host->main_arg = node;
        node->host->on_exit = on_node_exit;
        user_setup_add(sim, node->host);
        user_node_start(node);
    }
    /* The resolver needs a disk, on which it looks for its files. */
    sim->workload = sim_host_add(world, sim->setup ? sim_disk_open(world) : NULL);
    user_diagnostics_add(sim, sim->workload);
    sim->workload->shard_count = 1;
    sim->workload->main_fn = workload_main;
    sim->workload->main_arg = sim;
    sim->workload->on_exit = on_workload_exit;
    user_setup_add(sim, sim->workload);
    sim_host_start(sim->workload);
    sim->calm_event = (struct sim_event){.fire = on_calm, .owner = sim};
    sim_event_at(world, &sim->calm_event, world->now_ns + options->faults_ns);
    user_faults_start(sim);
}

static void
close_world(struct skein_sim *sim)
{
    struct sim_world *world = &sim->world;
    sim->result.simulated_ns = world->now_ns - SIM_TIME_START;
    sim->result.event_count = world->event_count;
    sim->result.trace_hash = world->trace.hash;
    sim_event_cancel(world, &sim->calm_event);
    sim_event_cancel(world, &sim->fault_event);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim_event_cancel(world, &sim->nodes[i].restart_event);
    user_diagnostics_close(sim);
    sim_world_close(world);
    for (uint32_t i = 0; i <= sim->options.node_count; i++)
        sim_process_deinit(&sim->processes[i]);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        mem_free(sim->nodes[i].command);
    mem_free(sim->processes);
    user_story_deinit(&sim->story);
    user_cluster_deinit(&sim->cluster);
}

static bool
has_valid_rates(const struct skein_sim_options *options)
{
    const struct skein_sim_rates *r = &options->always;
    const uint32_t rates[] = {r->loss,       r->duplicate,   r->late,       r->torn,
                              r->read_error, r->write_error, r->sync_error, r->memory};
    for (size_t i = 0; i < BASE_COUNT_OF(rates); i++)
        if (rates[i] > 1000)
            return false;
    return true;
}

static bool
has_valid_weights(const struct skein_sim_options *options)
{
    for (uint32_t i = 0; i < SKEIN_SIM_FAULT_KINDS; i++)
        if (options->weights[i] > SKEIN_SIM_WEIGHT_MAX)
            return false;
    return true;
}

/* Returns whether an option is out of its range. If so, @out_why names the option and its valid
 * values. */
static bool
is_refused(const struct skein_sim_options *options, bool has_setup,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct {
        bool wrong;
        const char *why;
    } rows[] = {
        {!options->node_main && !has_setup, "node_main is missing"},
        {!options->workload_main, "workload_main is missing"},
        {options->node_count < 1 || options->node_count > SKEIN_SIM_NODES_MAX,
         "node_count is not from 1 to SKEIN_SIM_NODES_MAX"},
        {options->shard_count > SKEIN_SIM_SHARDS_MAX,
         "shard_count is larger than SKEIN_SIM_SHARDS_MAX"},
        {options->faults & ~(uint32_t)SKEIN_SIM_FAULTS_ALL,
         "faults has a bit that is not in enum skein_sim_fault"},
        {options->allowed >= 2 * SKEIN_SIM_ALLOW_DIVERGENCE,
         "allowed has a bit that is not in enum skein_sim_allowance"},
        {!has_valid_weights(options), "a weight is larger than SKEIN_SIM_WEIGHT_MAX"},
        {!has_valid_rates(options), "a rate in `always` is larger than 1000 per mille"},
        {options->fault_gap_ns_max < SKEIN_SIM_FAULT_GAP_NS_MIN,
         "fault_gap_ns_max is less than SKEIN_SIM_FAULT_GAP_NS_MIN, a millisecond"},
        {options->faults_ns > SKEIN_SIM_TIME_NS_MAX ||
             options->time_ns_max > SKEIN_SIM_TIME_NS_MAX ||
             options->fault_gap_ns_max > SKEIN_SIM_TIME_NS_MAX ||
             options->latency_ns_max > SKEIN_SIM_TIME_NS_MAX,
         "a time is longer than SKEIN_SIM_TIME_NS_MAX, a million seconds"},
        {options->time_ns_max < options->faults_ns, "time_ns_max ends the run before faults_ns"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        if (!rows[i].wrong)
            continue;
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", rows[i].why);
        return true;
    }
    return false;
}

/* Explains a failure that loopback addresses have caused. A list of peers that works on one real
 * machine never forms a cluster here, and the user would otherwise see only a workload that fails
 * or does not end. */
static void
explain_loopback(struct skein_sim *sim)
{
    char first[SKEIN_WHY_BYTES_MAX];
    uint16_t port = sim_net_mistaken_port(sim->world.net);
    uint16_t hidden_port = sim_net_hidden_port(sim->world.net);
    if ((port == 0 && hidden_port == 0) || sim->result.verdict == SKEIN_SIM_PASSED)
        return;
    memcpy(first, sim->result.why, sizeof(first));
    if (port == 0) {
        snprintf(sim->result.why, sizeof(sim->result.why),
                 "%.120s; another machine dialled port %u, which listens only on loopback: listen "
                 "on 0.0.0.0 instead",
                 first, hidden_port);
        return;
    }
    snprintf(sim->result.why, sizeof(sim->result.why),
             "%.80s; port %u was dialled on loopback, but each simulated machine has its own: use "
             "skein_sim_addr(node, port), which is 10.0.0.NODE, instead of 127.0.0.1",
             first, port);
}

/* Adds the last error of a node_main to the report of a run that did not end. A node that cannot
 * start, for example because of a bad option, is restarted forever, and the user would otherwise
 * see only a workload that hangs. */
static void
explain_exits(struct skein_sim *sim)
{
    const struct user_exit *last = &sim->last_exit;
    size_t at = strlen(sim->result.why);
    if (last->node == 0 || sim->result.verdict != SKEIN_SIM_LIVENESS)
        return;
    snprintf(sim->result.why + at, sizeof(sim->result.why) - at,
             "; after the faults had ended, node_main of node %" PRIu32 " returned %d (%s)",
             last->node, last->result, last->result < 0 ? skein_error_name(last->result) : "not 0");
}

/* Like explain_exits, for a program, which has usually printed the reason why it fails. */
static void
explain_programs(struct skein_sim *sim)
{
    size_t at = strlen(sim->result.why);
    for (uint32_t i = 0; sim->result.verdict != SKEIN_SIM_PASSED && i < sim->options.node_count;
         i++) {
        const struct user_node *node = &sim->nodes[i];
        /* A program that has been up for a while has recovered. */
        bool is_failing = node->host->state != SIM_HOST_UP ||
                          sim->world.now_ns - node->process->life.started_ns < SECOND_NS;
        if (node->failure_count == 0 || !is_failing)
            continue;
        if (snprintf(sim->result.why + at, sizeof(sim->result.why) - at,
                     "; %s has exited with an error%s%s", node->process->name,
                     node->last_error[0] ? ": " : "", node->last_error) > 0)
            return;
    }
}

static void
on_violation(void *owner, const char *why)
{
    skein_sim_fail(owner, "%s", why);
}

static bool
are_faults_on(void *owner)
{
    const struct skein_sim *sim = owner;
    return sim->options.faults && !sim->calm;
}

static bool
may_fail_calls(void *owner)
{
    return user_faults_may_fail_calls(sim_process_current()->host);
}

/* A test that scripts all its faults wants one known world. */
static uint32_t
draw_shard_count(const struct skein_sim_options *options)
{
    struct prng random;
    prng_init(&random, options->seed);
    return options->faults ? (uint32_t)prng_range(&random, 1, SKEIN_SIM_SHARDS_MAX) : 1;
}

/* Runs the world until it has a verdict. The steps do not change the order of its events. */
static void
run_world(struct skein_sim *sim, bool may_give_up)
{
    struct sim_world *world = &sim->world;
    uint64_t calm_ns = SIM_TIME_START + sim->options.faults_ns;
    uint64_t end_ns = SIM_TIME_START + sim->options.time_ns_max;
    uint64_t begun_cpu_ns = sim_loop_cpu_ns();
    bool within = sim_world_run(world, may_give_up ? calm_ns : end_ns), gives_up = false;
    uint64_t calm_cpu_ns = sim_loop_cpu_ns();
    uint64_t cpu_ns_max =
        calm_cpu_ns +
        amount_max(OVERTIME_CPU_NS_MIN, OVERTIME_CPU_FACTOR * (calm_cpu_ns - begun_cpu_ns));
    while (within && !sim->failed && !sim->done && !gives_up && world->now_ns < end_ns) {
        within = sim_world_run(world, amount_min(end_ns, world->now_ns + SECOND_NS));
        gives_up = world->now_ns >= calm_ns + OVERTIME_NS_MIN && !sim->done &&
                   sim_loop_gives_up(world->now_ns, cpu_ns_max);
    }
    if (sim->failed || sim->done)
        return;
    sim->result.verdict = SKEIN_SIM_LIVENESS;
    snprintf(sim->result.why, sizeof(sim->result.why), "%s after %" PRIu64 " simulated seconds%s",
             within ? "the workload has not ended" : "the run loops without making progress",
             (uint64_t)((world->now_ns - SIM_TIME_START) / SECOND_NS),
             gives_up ? ", and has used up its processor time; if it needs longer, set time_ns_max"
                      : "");
}

/* A workload may end while messages still wait. The nodes then run on, until they have shown the
 * judge that none is missing. That ends without a verdict if the workload has left them down. */
static void
take_last_census(struct skein_sim *sim)
{
    struct sim_world *world = &sim->world;
    uint64_t end_ns = world->now_ns + LAST_CENSUS_NS;
    while (sim->done && !sim->failed && world->now_ns < end_ns && judge_outbox_wants_census() &&
           sim_world_run(world, world->now_ns + 10 * MS_NS))
        continue;
}

int
skein_sim_run(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    return skein_sim_run_with(options, user_session.setup, out_result);
}

int
skein_sim_run_with(const struct skein_sim_options *options, const struct skein_sim_setup *setup,
                   struct skein_sim_result *out_result)
{
    OPTIONS_CHECK(sim_options, options, out_result->why);
    struct skein_sim_setup expanded;
    if (setup && !user_setup_expand(setup, options->node_count, &expanded, out_result->why))
        return -SKEIN_EINVALID;
    setup = setup ? &expanded : NULL;
    struct skein_sim sim = {.options = *options,
                            .setup = setup,
                            .yields = options->faults & SKEIN_SIM_YIELD,
                            .reorders = options->faults & SKEIN_SIM_REORDER};
    sim.options.faults &= ~(SKEIN_SIM_YIELD | SKEIN_SIM_REORDER);
    if (sim.options.shard_count == 0)
        sim.options.shard_count = draw_shard_count(&sim.options);
    if (setup)
        sim.options.allowed |= setup->allowed;
    if (sim.options.faults_ns == 0)
        sim.options.faults_ns = USER_FAULTS_NS;
    if (sim.options.fault_gap_ns_max == 0)
        sim.options.fault_gap_ns_max = SECOND_NS;
    if (sim.options.latency_ns_max == 0)
        sim.options.latency_ns_max = 2 * MS_NS;
    if (sim.options.time_ns_max == 0)
        sim.options.time_ns_max = sim.options.faults_ns < SKEIN_SIM_TIME_NS_MAX - 600 * SECOND_NS
                                      ? sim.options.faults_ns + 600 * SECOND_NS
                                      : SKEIN_SIM_TIME_NS_MAX;
    if ((setup && !user_setup_check(setup, &sim.options, out_result->why)) ||
        is_refused(&sim.options, setup != NULL, out_result->why))
        return -SKEIN_EINVALID;
    sim.spared = user_setup_spared(setup, sim.options.node_count);
    user_cluster_init(&sim.cluster, setup && setup->cluster ? options->node_count : 0);
    user_marks_start(&sim);
    struct sim_judge judge = {&sim, &sim.world.now_ns, on_violation, are_faults_on};
    judge.allows_divergence = sim.options.allowed & SKEIN_SIM_ALLOW_DIVERGENCE;
    judge.may_fail_calls = may_fail_calls;
    sim_judge_start(&judge, sim.options.seed);
    /* The Raft judge runs only with random faults, because a program that scripts its own faults
     * may forge messages, or put an old disk back. */
    if (sim.options.faults)
        sim_raft_judge_start(&judge);
    struct sim_placeholders placeholders;
    sim_placeholders_open(&placeholders);
    open_world(&sim);
    run_world(&sim, options->time_ns_max == 0 && sim.options.faults != 0);
    take_last_census(&sim);
    explain_exits(&sim);
    explain_programs(&sim);
    explain_loopback(&sim);
    close_world(&sim);
    sim_placeholders_close(&placeholders);
    sim_judge_stop(&judge);
    user_marks_stop();
    *out_result = sim.result;
    return 0;
}
