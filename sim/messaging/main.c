/* SPDX-License-Identifier: Apache-2.0 */
/* The machines and the phases of a run. `sim_messaging --help` lists the flags. */
#include <stdarg.h>
#include <string.h>

#include "base/assert.h"
#include "sim/messaging/topology.h"

#define BUSY_NS (8 * SECOND_NS)
#define ALIVE_NS (100 * MS_NS)

struct run run;

uint64_t
draw(uint64_t limit)
{
    return prng_next(&run.prng) % limit;
}

void
note(const char *format, ...)
{
    va_list arguments;
    if (!run.trace)
        return;
    va_start(arguments, format);
    fputs("note ", run.trace);
    vfprintf(run.trace, format, arguments);
    fputc('\n', run.trace);
    va_end(arguments);
}

struct actor *
actor_add(void (*main)(struct actor *actor), uint32_t number)
{
    skein_assert(run.actor_count < ACTOR_COUNT_MAX);
    struct actor *actor = &run.actors[run.actor_count++];
    *actor = (struct actor){.main = main,
                            .machine = 1 + (uint32_t)draw(MACHINE_COUNT),
                            .number = number,
                            .port = (uint16_t)(7000 + 2 * run.actor_count),
                            .options = {.reconnect_ns_max = 500 * MS_NS,
                                        .handshake_ns = 2 * SECOND_NS,
                                        .heartbeat_ns = run.heartbeat_ns}};
    if (draw(4) > 0) {
        actor->options.peer_send_bytes_max = (size_t)8192 << draw(4);
        actor->options.peer_recv_bytes_max = (size_t)2048 << draw(5);
    }
    if (draw(8) == 0) {
        actor->options.compression = SKEIN_MSG_COMPRESS_LZ4;
        actor->options.compress_bytes_min = 1000;
    }
    return actor;
}

static void
actor_main(void *arg)
{
    struct actor *actor = arg;
    actor->main(actor);
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct skein_scope scope;
    run.sim = sim;
    run.boot_ns[node] = true_ns();
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < run.actor_count; i++)
        if (run.actors[i].machine == node)
            JUDGE(skein_spawn(&scope, "actor", actor_main, &run.actors[i], SKEIN_STACK_LARGE) == 0,
                  "an actor cannot start");
    do
        run.alive_ns[node] = true_ns();
    while (skein_sleep(skein_deadline_in(ALIVE_NS)) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    run.sim = sim;
    skein_sleep(skein_deadline_in(BUSY_NS));
    while (run.has_faults && !skein_sim_calm(sim))
        nap(100 * MS_NS);
    run.phase = PHASE_CALM;
    skein_sleep(skein_deadline_in((run.heartbeat_ns == 0 ? 40 : 15) * SECOND_NS));
    run.phase = PHASE_FINAL;
    skein_sleep(skein_deadline_in(10 * SECOND_NS));
    run.phase = PHASE_CHECK;
    skein_sleep(skein_deadline_in(8 * SECOND_NS));
    run.scenario->judge();
    return 0;
}

static void
prepare(struct skein_sim_options *options)
{
    if (options->seed % 2 == 0)
        options->faults = 0;
}

static int
run_seed(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    static const struct scenario *const scenarios[] = {
        &feed_scenario, &pool_scenario,    &feed_scenario,     &mesh_scenario,   &feed_scenario,
        &pool_scenario, &company_scenario, &exchange_scenario, &company_scenario};
    memset(&run, 0, sizeof(run));
    prng_init(&run.prng, options->seed);
    run.trace = options->trace;
    run.has_faults = options->faults != 0;
    run.heartbeat_ns = draw(2) == 0 ? 0 : 400 * MS_NS;
    run.scenario = scenarios[options->seed / 2 % BASE_COUNT_OF(scenarios)];
    run.scenario->build();
    run.has_batches = draw(3) > 0;
    return skein_sim_run(options, out_result);
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.options.node_count = MACHINE_COUNT;
    program.options.node_main = node_main;
    program.options.workload_main = workload_main;
    /* The judges compare the machines' wall clocks (true_ns). */
    program.options.faults &= ~(uint32_t)SKEIN_SIM_CLOCK;
    program.options.faults_ns = BUSY_NS;
    program.options.fault_gap_ns_max = 2 * SECOND_NS;
    program.prepare = prepare;
    program.run = run_seed;
    return skein_sim_main(&program, argc, argv);
}
