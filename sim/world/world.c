/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/world.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "base/amount.h"
#include "core/mem/heap.h"
#include "core/sched/internal.h"
#include "core/smp/runtime.h"
#include "skein/fiber.h"
#include "sim/world/backend.h"
#include "sim/world/disk.h"
#include "sim/world/heap.h"
#include "sim/world/net/net.h"
#include "sim/world/story.h"
#include "skein/unstable/shard.h"

#define EVENT_COUNT_MAX 5000000ull
#define BUSY_TURN_NS 50000
/* This much of an arena's memory stays mapped for the host's next process. */
#define ARENA_WARM_BYTES ((size_t)64 << 20)

struct sim_event *
sim_turn_event(struct sim_host *host, unsigned shard)
{
    return shard == 0 ? &host->turn_event : &host->others[shard - 1].turn_event;
}

static unsigned
shard_count(const struct sim_host *host)
{
    return host->shard_count ? host->shard_count : 1;
}

static struct skein_shard *
shard_of(struct sim_host *host, unsigned shard)
{
    return shard == 0 ? host->shard : host->others[shard - 1].shard;
}

static void
cancel_turns(struct sim_host *host)
{
    for (unsigned i = 0; i < shard_count(host); i++)
        sim_event_cancel(host->world, sim_turn_event(host, i));
}

void
sim_world_open(struct sim_world *world, uint64_t seed, FILE *trace)
{
    *world = (struct sim_world){.now_ns = SIM_TIME_START, .event_count_max = EVENT_COUNT_MAX};
    prng_init(&world->random, seed);
    sim_trace_init(&world->trace, &world->now_ns, trace);
    if (sim_crashes)
        sim_crashes->count = 0;
    world->stacks = skein_stack_pool_open();
    world->net = sim_net_open(world);
}

void
sim_world_close(struct sim_world *world)
{
    /* The crashes below are no part of the run. */
    world->is_closing = true;
    world->trace.file = NULL;
    for (uint32_t i = 0; i < world->host_count; i++) {
        struct sim_host *host = world->hosts[i];
        if (host->state == SIM_HOST_UP)
            sim_host_crash(host, false);
    }
    sim_net_close(world->net);
    for (uint32_t i = 0; i < world->host_count; i++) {
        struct sim_host *host = world->hosts[i];
        cancel_turns(host);
        sim_disk_close(host->disk);
        mem_free(host->backend.handles);
        munmap(host->region, ARENA_REGION_BYTES);
        mem_free(host);
    }
    sim_ops_close(world);
    skein_stack_pool_close(world->stacks);
    mem_free(world->queue.heap);
    *world = (struct sim_world){0};
}

static uint64_t
sink_wall_ns(void *owner)
{
    struct sim_host *host = owner;
    return SIM_WALL_START + host->world->now_ns;
}

static void
sink_write(void *owner, const char *line, uint64_t line_bytes)
{
    struct sim_host *host = owner;
    fprintf(stderr, "%u: %.*s", host->number, (int)line_bytes, line);
}

/* Handles the failure of an allocation that must not fail: it schedules the crash of the host, and
 * suspends the calling fiber forever. If the simulator itself was allocating in the host's arena,
 * there is no fiber to suspend, so this returns and the run ends. */
static void
die_exhausted(void *owner)
{
    struct sim_host *host = owner;
    if (!skein_shard_current())
        return;
    host->dying = true;
    /* Allow the sleep below, even if the fiber is in a state machine's apply, which must not
     * suspend. */
    skein_shard_current()->suspend_forbidden = NULL;
    sim_event_at(host->world, &host->exhausted_event, host->world->now_ns);
    skein_shield(true);
    for (;;)
        (void)skein_sleep(SKEIN_NEVER);
}

static void
on_exhausted(struct sim_event *event)
{
    struct sim_host *host = event->owner;
    SIM_TRACE_TOLD(&host->world->trace, host->number, "memory.exhausted", 0, 0, 0,
                   "lacks memory that it cannot do without");
    sim_host_crash(host, false);
    if (host->on_exit)
        host->on_exit(host, -ENOMEM);
}

static void
on_turn(struct sim_event *event)
{
    struct sim_host *host = event->owner;
    for (unsigned i = 0; i < shard_count(host); i++)
        if (event == sim_turn_event(host, i)) {
            sim_shard_turn(host, i);
            return;
        }
}

struct sim_host *
sim_host_add(struct sim_world *world, struct sim_disk *disk)
{
    skein_assert(world->host_count < SIM_MACHINE_MAX);
    struct sim_host *host = mem_zalloc(sizeof(*host));
    host->world = world;
    host->number = world->host_count + 1;
    host->state = SIM_HOST_DOWN;
    host->region = sim_heap_map();
    madvise(host->region, ARENA_WARM_BYTES, MADV_HUGEPAGE);
    host->disk = disk;
    host->turn_event = (struct sim_event){.fire = on_turn, .owner = host};
    host->exhausted_event = (struct sim_event){.fire = on_exhausted, .owner = host};
    host->sink =
        (struct obs_sink){host, world->log ? OBS_DEBUG : OBS_ERROR + 1, sink_wall_ns, sink_write};
    prng_init(&host->entropy, prng_next(&world->random));
    sim_backend_init(&host->backend, host, 0);
    for (unsigned i = 1; i < SIM_SHARD_MAX; i++) {
        sim_backend_init(&host->others[i - 1].backend, host, i);
        host->others[i - 1].turn_event = (struct sim_event){.fire = on_turn, .owner = host};
    }
    world->hosts[world->host_count++] = host;
    return host;
}

static void
switch_process(struct sim_host_process *next)
{
    struct sim_host_process *previous = (struct sim_host_process *)stand_in_leave();
    if (previous)
        previous->on_leave(previous);
    if (!next)
        return;
    next->enter_count++;
    next->on_enter(next);
    stand_in_return(&next->stand_in);
}

struct sim_context
sim_host_enter(struct sim_host *host)
{
    struct sim_context context = {.stand_in = stand_in};
    if (context.stand_in || host->process)
        switch_process(host->process);
    context.arena = mem_arena_set_current(host->arena);
    context.sink = obs_set_sink(&host->sink);
    mem_on_exhausted(die_exhausted, host);
    if (host->memory_error_per_mille > 0 || (host->fails_once && host->failing_in > 0)) {
        context.failing = host;
        if (host->failing_in == 0)
            host->failing_in =
                1 + sim_draw(host->world, 0, 2 * (1000 / host->memory_error_per_mille));
        mem_fail_at(host->failing_in);
    }
    return context;
}

void
sim_host_leave(struct sim_context context)
{
    mem_on_exhausted(NULL, NULL);
    if (context.failing) {
        uint64_t count = mem_fail_at(0), left = context.failing->failing_in;
        context.failing->failing_in = count < left ? left - count : 0;
        if (count >= left)
            SIM_TRACE_TOLD(&context.failing->world->trace, context.failing->number, "memory.full",
                           left, 0, 0, "an allocation has failed");
    }
    obs_set_sink(context.sink);
    mem_arena_set_current(context.arena);
    if (stand_in || context.stand_in)
        switch_process((struct sim_host_process *)context.stand_in);
}

static struct skein_shard *
open_shard(struct sim_world *world, struct skein_backend *backend)
{
    struct skein_shard *shard;
    struct sim_host *host = ((struct sim_backend *)(void *)backend)->host;
    struct skein_chaos *chaos = host->shard ? &host->chaos_others : &host->chaos;
    struct skein_shard_options options = {
        .backend = backend, .stacks = world->stacks, .chaos = host->chaos_on ? chaos : NULL};
    if (skein_shard_open(&shard, &options) < 0)
        base_die(__FILE__, __LINE__, "a simulated shard could not be opened");
    shard->watch.watch = world->watch;
    return shard;
}

/* The fibers that the shard has already are those on which a program's main runs. */
static void
limit_shard(struct skein_shard *shard, unsigned index, const struct skein_runtime_options *options)
{
    if (options->fiber_count_max)
        shard->fiber_count_max = (uint32_t)amount_min(
            (uint64_t)options->fiber_count_max + shard->fiber_count, UINT32_MAX);
    if (options->group_count_max)
        shard->sched.group_count_max = options->group_count_max;
    if (shard->pool)
        shard->pool->held_bytes_max = options->memory_bytes_max;
    else if (options->memory_bytes_max)
        shard->pool = pool_open(index, -1, options->memory_bytes_max);
}

/* Sets up the host's shards as skein_runtime_run does, but without threads. The caller starts the
 * main fiber of the first shard. */
static void
start_runtime(struct sim_host *host, const struct skein_runtime_options *options,
              int (*main_fn)(void *arg), void *arg)
{
    unsigned count = host->shard_count;
    skein_assert(count <= SIM_SHARD_MAX);
    struct launch *launch = mem_zalloc(sizeof(*launch));
    *launch = (struct launch){.main_fn = main_fn, .main_arg = arg, .count = count};
    launch->shards = mem_zalloc(count * sizeof(launch->shards[0]));
    launch->runtime = group_open(count, options->call_count_max, PORT_FENCE_NONE);
    host->launch = launch;
    for (unsigned i = 0; i < count; i++) {
        struct launch_shard *mine = &launch->shards[i];
        if (i > 0)
            host->others[i - 1].shard = open_shard(host->world, &host->others[i - 1].backend.base);
        *mine = (struct launch_shard){.launch = launch, .index = i, .shard = shard_of(host, i)};
        skein_waitq_init(&mine->changed);
        limit_shard(mine->shard, i, options);
        mine->port = port_open(launch->runtime, i, mine->shard, options->inbox_count_max);
    }
    for (unsigned i = 0; i < count; i++) {
        port_connect(launch->shards[i].port);
        if (i > 0)
            skein_shard_start(shard_of(host, i), launch_main_other, &launch->shards[i]);
    }
}

static void
stop_runtime(struct sim_host *host)
{
    struct launch *launch = host->launch;
    for (unsigned i = 0; i < launch->count * 2; i++)
        launch_drain(&launch->shards[i % launch->count]);
    for (unsigned i = 0; i < launch->count; i++)
        port_close(launch->shards[i].port);
    group_close(launch->runtime);
    mem_free(launch->shards);
    mem_free(launch);
    host->launch = NULL;
}

void
sim_host_wake(struct sim_host *host)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    for (unsigned i = 0; i < shard_count(host); i++)
        sim_event_at(host->world, sim_turn_event(host, i), host->world->now_ns);
    mem_arena_set_current(arena);
}

int
sim_host_run_shards(struct sim_host *host, const struct skein_runtime_options *options,
                    int (*main_fn)(void *arg), void *arg)
{
    unsigned count = options->shard_count;
    uint32_t fiber_count_max = host->shard->fiber_count_max;
    uint32_t group_count_max = host->shard->sched.group_count_max;
    struct skein_scope scope;
    struct skein_task task;
    int result = 0, other;
    skein_assert(!host->launch && skein_shard_current() == host->shard);
    skein_scope_init(&scope);
    host->shard_count = count;
    start_runtime(host, options, main_fn, arg);
    sim_host_wake(host);
    int rc = skein_task_spawn(&task, &scope, "main", launch_main_first, host->launch->shards,
                              SKEIN_STACK_LARGE);
    if (rc < 0 || skein_task_join(&task, SKEIN_NEVER, &result) < 0)
        mem_exhausted("the main fiber of a simulated runtime");
    skein_scope_join(&scope);
    for (unsigned i = 1; i < count; i++)
        while (!skein_shard_finished(shard_of(host, i), &other))
            (void)skein_sleep(skein_deadline_in(BUSY_TURN_NS));
    stop_runtime(host);
    for (unsigned i = 1; i < count; i++) {
        sim_event_cancel(host->world, sim_turn_event(host, i));
        skein_shard_close(shard_of(host, i));
    }
    host->shard_count = 0;
    /* Reset the shard's limits and its cancelled scope, because the caller may run another runtime.
     */
    host->shard->fiber_count_max = fiber_count_max;
    host->shard->sched.group_count_max = group_count_max;
    skein_scope_init(skein_shard_scope());
    return result;
}

void
sim_host_start(struct sim_host *host)
{
    struct sim_world *world = host->world;
    skein_assert(host->state == SIM_HOST_DOWN);
    skein_assert(list_is_empty(&host->backend.ops));
    if (world->shuffle)
        host->chaos = (struct skein_chaos){.seed = prng_next(&host->entropy) | 1};
    host->chaos_on |= world->shuffle;
    host->chaos_others = (struct skein_chaos){.seed = host->chaos.seed};
    host->boot++;
    host->state = SIM_HOST_UP;
    host->paused_until_ns = host->blocked_until_ns = 0;
    host->mono_offset_ns = sim_draw(world, 0, 1000 * SECOND_NS);
    host->arena = arena_init(host->region, SIM_ARENA_LIMIT_BYTES);
    SIM_TRACE_TOLD(&world->trace, host->number, "host.start", host->boot, 0, 0, "starts%s",
                   host->boot > 1 ? " again" : "");
    struct sim_context context = sim_host_enter(host);
    host->shard = open_shard(world, &host->backend.base);
    if (host->shard_count > 0) {
        start_runtime(host, &(struct skein_runtime_options){0}, host->main_fn, host->main_arg);
        skein_shard_start(host->shard, launch_main_first, host->launch->shards);
    } else {
        skein_shard_start(host->shard, host->main_fn, host->main_arg);
    }
    sim_host_leave(context);
    sim_host_wake(host);
}

static void
excuse_memory(struct sim_host *host)
{
    sim_heap_excuse(host->region, (char *)host->region + arena_touched_bytes(host->arena));
    for (unsigned i = 0; i < shard_count(host); i++) {
        list_for_each (link, &shard_of(host, i)->fibers) {
            const struct skein_fiber *fiber = LIST_ENTRY(link, struct skein_fiber, shard_link);
            const char *low = fiber->stack->low, *used = fiber->context.sp;
            if (used >= low && used < low + fiber->stack->usable_bytes)
                sim_heap_excuse(used, low + fiber->stack->usable_bytes);
            sim_heap_excuse(fiber, fiber + 1);
        }
    }
}

/* Ends the host's process. @finished means that its main has returned, so nothing of it is left to
 * abandon. */
static void
end_life(struct sim_host *host, bool finished, bool power_loss)
{
    struct sim_world *world = host->world;
    cancel_turns(host);
    sim_event_cancel(world, &host->exhausted_event);
    host->dying = false;
    if (!finished)
        excuse_memory(host);
    sim_net_host_down(world->net, host, power_loss);
    host->leaked_file_count = 0;
    for (size_t i = 0; finished && i < host->backend.handle_count; i++)
        host->leaked_file_count += host->backend.handles[i].kind != SIM_HANDLE_FREE;
    sim_backend_drop(&host->backend, power_loss);
    if (host->disk)
        sim_disk_process_died(host->disk, power_loss);
    size_t used_bytes = arena_touched_bytes(host->arena);
    if (used_bytes > host->arena_bytes_max)
        host->arena_bytes_max = used_bytes;
    struct sim_context context = sim_host_enter(host);
    if (finished && host->launch)
        stop_runtime(host);
    for (unsigned i = 0; i < shard_count(host); i++) {
        if (finished)
            skein_shard_close(shard_of(host, i));
        else
            skein_shard_abandon(shard_of(host, i));
    }
    sim_host_leave(context);
    if (host->process)
        host->process->on_end(host->process);
    if (finished)
        host->leaked_bytes = arena_used_bytes(host->arena);
    size_t touched_bytes = arena_touched_bytes(host->arena);
    arena_deinit(host->arena);
    if (touched_bytes > ARENA_WARM_BYTES)
        madvise((char *)host->region + ARENA_WARM_BYTES, ARENA_REGION_BYTES - ARENA_WARM_BYTES,
                MADV_DONTNEED);
    host->arena = NULL;
    host->shard = NULL;
    host->launch = NULL;
    host->link = NULL;
    host->state = SIM_HOST_DOWN;
}

void
sim_host_crash(struct sim_host *host, bool power_loss)
{
    skein_assert(host->state == SIM_HOST_UP);
    SIM_TRACE_TOLD(&host->world->trace, host->number, "host.crash", host->boot, power_loss, 0, "%s",
                   power_loss ? "loses power" : "is killed");
    sim_story_crash(host, power_loss ? "lost power" : "was killed");
    end_life(host, false, power_loss);
}

static void
finish(struct sim_host *host, int result, bool is_unwound)
{
    SIM_TRACE_TOLD(&host->world->trace, host->number, "host.exit", (uint64_t)(int64_t)result, 0, 0,
                   "ends with %d%s%s", result, result < 0 ? ", " : "",
                   result < 0 ? skein_error_name(result) : "");
    sim_story_crash(host, "ended its process");
    end_life(host, is_unwound, false);
    if (host->on_exit)
        host->on_exit(host, result);
}

void
sim_host_exit(struct sim_host *host, int result)
{
    skein_assert(host->state == SIM_HOST_UP);
    finish(host, result, false);
}

void
sim_host_block(struct sim_host *host, uint64_t ns)
{
    host->blocked_until_ns = sim_host_now_ns(host) + ns;
    if (!host->is_working && host->paused_until_ns < host->blocked_until_ns)
        host->paused_until_ns = host->blocked_until_ns;
}

void
sim_host_pause(struct sim_host *host, uint64_t pause_ns)
{
    host->paused_until_ns = host->world->now_ns + pause_ns;
}

void
sim_host_resume(struct sim_host *host)
{
    struct sim_world *world = host->world;
    host->paused_until_ns = 0;
    if (host->state != SIM_HOST_UP)
        return;
    list_for_each (link, &host->backend.ops) {
        struct sim_op *sop = LIST_ENTRY(link, struct sim_op, link);
        if (sop->is_held_back)
            sim_event_at(world, &sop->event, world->now_ns);
    }
    sim_host_wake(host);
}

void
sim_host_drift(struct sim_host *host, int64_t drift_ppm)
{
    host->drifted_ns = sim_host_drifted_ns(host);
    host->drift_from_ns = host->world->now_ns;
    host->drift_ppm = drift_ppm;
}

/* Whether every shard has finished. @out_result gets the first shard's result. */
static bool
has_finished(struct sim_host *host, int *out_result)
{
    int other;
    for (unsigned i = 1; i < shard_count(host); i++)
        if (!skein_shard_finished(shard_of(host, i), &other))
            return false;
    return skein_shard_finished(host->shard, out_result);
}

void
sim_host_turn(struct sim_host *host)
{
    sim_shard_turn(host, 0);
}

void
sim_shard_turn(struct sim_host *host, unsigned shard)
{
    sim_shard_complete(host, shard, NULL);
}

void
sim_shard_complete(struct sim_host *host, unsigned shard, struct backend_op *done)
{
    struct sim_world *world = host->world;
    struct sim_event *turn_event = sim_turn_event(host, shard);
    skein_assert(host->state == SIM_HOST_UP);
    if (host->dying)
        return;
    if (sim_host_paused(host)) {
        sim_event_at(world, turn_event, host->paused_until_ns);
        return;
    }
    host->turns++;
    struct sim_context context = sim_host_enter(host);
    if (done && (done->kind != BACKEND_WORK || sim_work_run(host, shard, done)))
        done->complete(done);
    uint64_t next_ns = skein_shard_turn(shard_of(host, shard));
    int result = 0;
    bool finished = has_finished(host, &result);
    sim_host_leave(context);
    if (host->dying)
        return;
    if (finished) {
        finish(host, result, true);
        return;
    }
    if (next_ns == UINT64_MAX) {
        sim_event_cancel(world, turn_event);
        return;
    }
    /* Schedule the shard's next turn. If its fibers only yield, a turn ends after a thousand rounds
     * and asks to run again at once. It is then delayed by BUSY_TURN_NS, which a real processor
     * would need for those rounds, so that virtual time advances. */
    uint64_t mono_ns = sim_host_mono_ns(host),
             left_ns = next_ns > mono_ns ? next_ns - mono_ns : BUSY_TURN_NS;
    if (host->drift_ppm != 0)
        left_ns -= (uint64_t)((int64_t)(left_ns / 1000) * host->drift_ppm / 1000);
    if (turn_event->slot == 0 || turn_event->at_ns != world->now_ns + left_ns)
        sim_event_at(world, turn_event, world->now_ns + left_ns);
}
