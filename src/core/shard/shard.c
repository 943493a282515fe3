/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/shard.h"

#include <errno.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/surplus.h"
#include "core/stand_in.h"
#include "core/process/limits.h"
#include "core/sched/chaos.h"
#include "core/sched/fork.h"
#include "core/sched/internal.h"
#include "core/smp/mailbox_port.h"
#include "core/mem/heap.h"
#include "core/sched/run_queue.h"
#include "skein/metrics.h"
#include "skein/unstable/shard.h"

#define FIBER_COUNT_MAX_DEFAULT 65536
#define SWEEP_NS UINT64_C(100000000)
#define STALL_NS_DEFAULT UINT64_C(25000000)
/*
 * The most rounds in one skein_shard_turn, so that fibers which only yield cannot hold the caller
 * indefinitely.
 */
#define TURN_ROUND_COUNT_MAX 1024
/*
 * When a shard runs inside a program's own event loop, skein_shard_turn starts no further round of
 * fibers after this long, so that the program's loop is not starved.
 */
#define TURN_HOSTED_NS UINT64_C(1000000)

__thread struct skein_shard *shard_current;

/*
 * Lets the debugger find the shard between the turns of a program's own event loop, when the thread
 * has no current shard.
 */
static __thread struct skein_shard *volatile skein_debugger_shard;

/* tools/gdb/skein-gdb.py reads these in this order, so that it needs no debug information. */
static __attribute__((used)) const uint32_t skein_debugger_offsets[] = {
    offsetof(struct skein_shard, fibers),    offsetof(struct skein_fiber, shard_link),
    offsetof(struct skein_list, next),       offsetof(struct skein_fiber, state),
    offsetof(struct skein_fiber, cancelled), offsetof(struct skein_fiber, name),
    offsetof(struct skein_fiber, fn),        offsetof(struct skein_fiber, context),
    offsetof(struct skein_fiber, stack),     offsetof(struct core_stack, low)};

struct skein_shard *
skein_shard_current(void)
{
    return shard_current;
}

struct skein_shard *
shard_set_current(struct skein_shard *shard)
{
    struct skein_shard *previous = shard_current;
    shard_current = shard;
    return previous;
}

int
skein_shard_open(struct skein_shard **out_shard, const struct skein_shard_options *options)
{
    OPTIONS_CHECK(shard_options, options, NULL);
    USAGE_REQUIRE(options->backend != NULL,
                  "the option `backend` is NULL; get one from skein_backend_open");
    USAGE_REQUIRE(options->stacks != NULL,
                  "the option `stacks` is NULL; get a pool from skein_stack_pool_open");
    struct skein_shard *shard = mem_zalloc(sizeof(*shard));
    shard->magic = SHARD_MAGIC;
    fork_forget(shard);
    shard->backend = options->backend;
    shard->stacks = options->stacks;
    shard->fiber_count_max =
        options->fiber_count_max ? options->fiber_count_max : FIBER_COUNT_MAX_DEFAULT;
    list_init(&shard->fibers);
    list_init(&shard->future_work);
    list_init(&shard->holds);
    timer_wheel_init(&shard->timers, shard->backend->ops->now_ns(shard->backend));
    chaos_open(shard, options->chaos);
    skein_scope_init(&shard->main_scope);
    skein_scope_init(&shard->root_scope);
    shard_metrics_open(shard);
    shard->sched.group_count_max =
        options->group_count_max ? options->group_count_max : GROUP_COUNT_MAX_DEFAULT;
    shard->stall_ns = options->stall_ns ? options->stall_ns : STALL_NS_DEFAULT;
    sched_init(shard);
    *out_shard = skein_debugger_shard = shard;
    return 0;
}

static void
main_fiber(void *arg)
{
    struct skein_shard *shard = arg;
    shard->main_result = shard->main_fn(shard->main_arg);
    owner_check_scopes();
    skein_scope_cancel(&shard->root_scope);
    skein_scope_join(&shard->root_scope);
    owner_check_holds(shard);
}

void
skein_shard_start(struct skein_shard *shard, int (*main_fn)(void *arg), void *arg)
{
    OBJECT_CHECK(shard);
    USAGE_REQUIRE(!shard->started,
                  "the shard has been started before; open a new shard for each run");
    shard->started = true;
    shard->main_fn = main_fn;
    shard->main_arg = arg;
    int rc = fiber_spawn(shard, &shard->main_scope, "main", main_fiber, shard, SKEIN_STACK_LARGE);
    if (rc < 0)
        base_die(__FILE__, __LINE__, "no memory for the first fiber of a shard");
}

/*
 * Binds the shard to the calling thread. Returns the C++ exceptions that the thread is handling,
 * which the caller restores when it leaves the shard.
 */
static struct exceptions
enter_thread(struct skein_shard *shard)
{
    fork_check_entry(shard);
    context_init_self(&shard->scheduler);
    shard->errno_at = &errno;
    shard->exceptions = exceptions_of_thread();
    return exceptions_take(shard->exceptions);
}

uint64_t
skein_shard_turn(struct skein_shard *shard)
{
    OBJECT_CHECK(shard);
    USAGE_REQUIRE(
        shard->running == NULL,
        "it was called from a fiber of that shard; call it from the thread that drives the shard");
    struct skein_shard *previous = shard_set_current(shard);
    struct exceptions outer = enter_thread(shard);
    if (shard->port)
        port_awake(shard->port);
    const struct backend_ops *ops = shard->backend->ops;
    /*
     * A shard is "hosted" if a program's own event loop drives it. This function must then poll the
     * backend for completed I/O. The other kind of caller is the simulator, which delivers
     * completions itself.
     */
    bool hosted = ops->may_rest != NULL, rests = false;
    if (hosted)
        watch_attach(shard);
    uint64_t now_ns = ops->now_ns(shard->backend), begun_ns = now_ns;
    shard->coarse_now_ns = now_ns;
    for (int round = 0; round < TURN_ROUND_COUNT_MAX && !rests; round++) {
        shard->stats.turns++;
        watch_begin(shard);
        sched_run_round(shard);
        watch_end(shard);
        bool moved = shard->port && port_turn(shard->port);
        now_ns = shard->backend->ops->now_ns(shard->backend);
        shard->coarse_now_ns = now_ns;
        timer_fire_due(&shard->timers, now_ns);
        if (hosted)
            ops->wait(shard->backend, 0);
        rests = sched_is_idle(shard) && !moved && (!shard->port || port_rest(shard->port)) &&
                (!hosted || ops->may_rest(shard->backend));
        if (hosted && now_ns - begun_ns >= TURN_HOSTED_NS)
            break;
    }
    bool idle = hosted ? rests : sched_is_idle(shard);
    /*
     * If work remains, make the shard's descriptor readable, so that the program's event loop calls
     * again at once. The returned deadline alone could be served late by a loop with coarse timers.
     */
    if (hosted && !idle)
        ops->wake(shard->backend);
    uint64_t next_ns = idle ? timer_next_ns(&shard->timers) : now_ns;
    *shard->exceptions = outer;
    shard_set_current(previous);
    return next_ns;
}

int
skein_shard_descriptor(struct skein_shard *shard)
{
    OBJECT_CHECK(shard);
    const struct backend_ops *ops = shard->backend->ops;
    return ops->descriptor ? ops->descriptor(shard->backend) : -EOPNOTSUPP;
}

int
skein_shard_spawn(struct skein_shard *shard, const char *name, void (*fn)(void *arg), void *arg)
{
    OBJECT_CHECK(shard);
    USAGE_REQUIRE(shard->started, "the shard has no main fiber; call skein_shard_start first");
    if (shard->fiber_count == 0 || shard->root_scope.cancelled)
        return -SKEIN_ECLOSED;
    int rc = fiber_spawn(shard, &shard->root_scope, name, fn, arg, SKEIN_STACK_SMALL);
    if (rc == 0)
        shard->backend->ops->wake(shard->backend);
    return rc;
}

/* Releases a part of the surplus if @due_ns has come. **Returns** when the next sweep is due. */
static __attribute__((noinline)) uint64_t
sweep(struct skein_shard *shard, uint64_t due_ns)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (due_ns == SKEIN_NEVER)
        return now_ns + SWEEP_NS;
    if (now_ns < due_ns)
        return due_ns;
    bool has_stacks = stack_pool_sweep(shard->stacks);
    surplus_needs_sweep = surplus_sweep() || has_stacks;
    return surplus_needs_sweep ? now_ns + SWEEP_NS : SKEIN_NEVER;
}

static void
wait_for_something(struct skein_shard *shard, uint64_t sweep_ns)
{
    const struct backend_ops *ops = shard->backend->ops;
    if (shard->port && !port_idle(shard->port, timer_next_ns(&shard->timers))) {
        shard->coarse_now_ns = 0;
        return;
    }
    uint64_t begun_ns = ops->now_ns(shard->backend);
    uint64_t timer_ns = timer_next_ns(&shard->timers);
    ops->wait(shard->backend, timer_ns < sweep_ns ? timer_ns : sweep_ns);
    shard->coarse_now_ns = ops->now_ns(shard->backend);
    uint64_t slept_ns = shard->coarse_now_ns - begun_ns;
    shard->stats.sleep_ns += slept_ns;
    if (shard->port)
        port_slept(shard->port, slept_ns);
}

int
skein_shard_run(struct skein_shard *shard, int (*main_fn)(void *arg), void *arg)
{
    OBJECT_CHECK(shard);
    skein_shard_start(shard, main_fn, arg);
    struct skein_shard *previous = shard_set_current(shard);
    const struct backend_ops *ops = shard->backend->ops;
    struct exceptions outer = enter_thread(shard);
    watch_attach(shard);
    watch_begin(shard);
    surplus_begin(ops->virtual_time ? NULL : limits_memory);
    int result = 0;
    for (uint64_t sweep_ns = SKEIN_NEVER;;) {
        sched_run_round(shard);
        watch_end(shard);
        if (skein_shard_finished(shard, &result))
            break;
        shard->stats.turns++;
        if (surplus_needs_sweep)
            sweep_ns = sweep(shard, sweep_ns);
        bool moved = shard->port && port_turn(shard->port);
        if (sched_is_idle(shard) && !moved) {
            wait_for_something(shard, sweep_ns);
        } else {
            ops->wait(shard->backend, 0);
            shard->coarse_now_ns = 0;
        }
        watch_begin(shard);
        if (shard->timers.count > 0)
            timer_fire_due(&shard->timers, skein_coarse_now_ns());
    }
    surplus_end();
    while (stack_pool_sweep(shard->stacks))
        continue;
    watch_detach(shard);
    *shard->exceptions = outer;
    shard_set_current(previous);
    return result;
}

bool
skein_shard_finished(const struct skein_shard *shard, int *out_result)
{
    OBJECT_CHECK(shard);
    if (!shard->started || shard->fiber_count > 0)
        return false;
    *out_result = shard->main_result;
    return true;
}

void
skein_shard_close(struct skein_shard *shard)
{
    OBJECT_CHECK_OR_NULL(shard);
    if (!shard)
        return;
    USAGE_REQUIRE(shard->fiber_count == 0,
                  "the shard still has fibers; run it until skein_shard_finished is true, or use "
                  "skein_shard_abandon");
    USAGE_REQUIRE(shard != shard_current,
                  "the shard is running; close it after skein_shard_run has returned");
    if (skein_debugger_shard == shard)
        skein_debugger_shard = NULL;
    watch_detach(shard);
    pool_close(shard->pool);
    io_limiter_close(shard);
    sched_deinit(shard);
    chaos_close(shard);
    skein_metrics_close(shard->metrics);
    if (shard->rpc_metrics)
        shard->close_rpc_metrics(shard->rpc_metrics);
    fork_forget(shard);
    shard->magic = 0;
    mem_free(shard);
}

void
skein_shard_abandon(struct skein_shard *shard)
{
    OBJECT_CHECK(shard);
    USAGE_REQUIRE(
        shard->running == NULL,
        "it was called from a fiber of that shard; call it from the thread that drives the shard");
    list_for_each_safe (link, &shard->fibers)
        fiber_drop(LIST_ENTRY(link, struct skein_fiber, shard_link));
    skein_shard_close(shard);
}

struct skein_scope *
skein_shard_scope(void)
{
    return &shard_self()->root_scope;
}

struct skein_backend *
skein_shard_backend(void)
{
    return shard_self()->backend;
}

void
skein_hurry(bool on)
{
    struct skein_backend *backend = skein_shard_backend();
    USAGE_REQUIRE(on || backend->hurry_count > 0,
                  "the setting is not enabled; match each false with an earlier true");
    backend->hurry_count = on ? backend->hurry_count + 1 : backend->hurry_count - 1;
}

uint64_t
skein_now_ns(void)
{
    STAND_IN_NOTE_IMPURE();
    struct skein_backend *backend = skein_shard_backend();
    return backend->ops->now_ns(backend);
}

uint64_t
skein_boot_ns(void)
{
    STAND_IN_NOTE_IMPURE();
    struct skein_backend *backend = skein_shard_backend();
    return backend->ops->boot_ns(backend);
}

uint64_t
skein_wall_ns(void)
{
    STAND_IN_NOTE_IMPURE();
    struct skein_backend *backend = skein_shard_backend();
    return backend->ops->wall_ns(backend);
}

void
skein_entropy(void *data, size_t count)
{
    STAND_IN_NOTE_IMPURE();
    struct skein_backend *backend = skein_shard_backend();
    backend->ops->entropy(backend, data, count);
}

uint64_t
skein_random(void)
{
    STAND_IN_NOTE_IMPURE();
    uint64_t value = 0;
    skein_entropy(&value, sizeof(value));
    return value;
}

uint64_t
skein_deadline_in(uint64_t delay_ns)
{
    STAND_IN_NOTE_IMPURE();
    uint64_t now_ns = skein_now_ns();
    return delay_ns > UINT64_MAX - now_ns ? UINT64_MAX : now_ns + delay_ns;
}
