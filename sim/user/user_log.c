/* SPDX-License-Identifier: Apache-2.0 */
/* The runtime's diagnostics for a simulated program: its log lines, and stalls. */
#include <inttypes.h>

#include "core/fiber/fiber.h"
#include "core/sched/watch.h"
#include "sim/user/user.h"

/* The threshold for a stall, in real time. It is longer than the runtime's, because simulations run
 * side by side. */
#define STALL_NS (100 * MS_NS)

static void
write_line(void *owner, const char *line, uint64_t line_bytes)
{
    struct sim_host *host = owner;
    struct sim_world *world = host->world;
    struct skein_sim *sim = world->owner;
    uint64_t seconds = world->now_ns / SECOND_NS, rest_ns = world->now_ns % SECOND_NS;
    int bytes = (int)line_bytes - 1;
    /* Write the line to the trace file but not into the trace's hash, so that the log level does
     * not change the hash. */
    if (world->trace.file && !watch_is_reporting(world->watch))
        sim_trace_tell(&world->trace, host->number, "log", "%.*s", bytes, line);
    if (!watch_is_reporting(world->watch))
        user_story_log(host, line, (size_t)bytes);
    if (!sim->sink)
        return;
    char text[1200];
    int count = snprintf(text, sizeof(text),
                         "%.*s sim_node=%" PRIu32 " sim_time=%" PRIu64 ".%09" PRIu64 "\n", bytes,
                         line, host->number, seconds, rest_ns);
    skein_assert(count > 0 && (size_t)count < sizeof(text));
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct stand_in *left = stand_in_leave(); /* the sink belongs to the test */
    sim->sink->write(sim->sink->owner, text, (uint64_t)count);
    stand_in_return(left);
    mem_arena_set_current(arena);
}

void
user_diagnostics_open(struct skein_sim *sim)
{
    sim->sink = skein_log_set_sink(NULL);
    skein_log_set_sink(sim->sink);
    sim->signal_stack = overflow_watch();
    sim->world.watch = watch_open(STALL_NS);
}

void
user_diagnostics_add(struct skein_sim *sim, struct sim_host *host)
{
    if (sim->setup) /* a program may turn its log on */
        host->sink.write = write_line;
    if (!sim->sink && !sim->options.trace && !user_session.logs)
        return;
    host->sink.write = write_line;
    host->sink.level = sim->sink ? sim->sink->level : SKEIN_LOG_INFO;
    if (sim->sink) {
        host->sink.levels = sim->sink->levels;
        host->sink.lines_per_second = sim->sink->lines_per_second;
    }
}

void
user_diagnostics_close(struct skein_sim *sim)
{
    watch_close(sim->world.watch);
    sim->world.watch = NULL;
    overflow_unwatch(sim->signal_stack);
}
