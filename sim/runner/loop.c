/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/loop.h"

#include <signal.h>
#include <sys/time.h>
#include <time.h>

#include "core/sched/stall.h"
#include "core/stack/symbol.h"
#include "sim/world/world.h"
#include "sim/runner/backtrace.h"

static struct {
    struct sim_loop *loop;
    uint32_t seconds, seconds_max;
    /* The turn that was running at the last tick. */
    const struct sim_host_process *process;
    uint64_t enter_count;
} watch;

static void
on_limit(int number, siginfo_t *info, void *machine)
{
    struct sim_loop *loop = watch.loop;
    void *frames[BASE_COUNT_OF(loop->frames) + 4], *interrupted[STALL_FRAMES_MAX] = {0};
    int count = backtrace(frames, BASE_COUNT_OF(frames)), first = 0;
    (void)stall_frames(machine, NULL, NULL, interrupted);
    while (first < count && frames[first] != interrupted[0]) /* skip the handler's own frames */
        first++;
    loop->frames[0] = interrupted[0];
    for (loop->frame_count = 1;
         ++first < count && loop->frame_count < (int)BASE_COUNT_OF(loop->frames);)
        loop->frames[loop->frame_count++] = frames[first];
    stand_in_leave();
    signal(SIGXCPU, SIG_DFL);
    raise(SIGXCPU);
}

static void
on_tick(int number, siginfo_t *info, void *machine)
{
    const struct sim_host_process *process = (const struct sim_host_process *)stand_in;
    if (!process)
        return;
    if (process != watch.process || process->enter_count != watch.enter_count) {
        watch.process = process;
        watch.enter_count = process->enter_count;
        watch.seconds = 1;
    } else if (++watch.seconds >= watch.seconds_max) {
        watch.loop->is_one_turn = true;
        on_limit(number, info, machine);
    }
}

void
sim_loop_prepare(void)
{
    (void)backtrace(&(void *){NULL}, 1); /* the first call loads the unwinder, which allocates */
}

void
sim_loop_watch(struct sim_loop *loop, uint32_t turn_seconds_max)
{
    struct sigaction action = {.sa_sigaction = on_limit,
                               .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
    watch.loop = loop;
    watch.seconds_max = turn_seconds_max;
    sigemptyset(&action.sa_mask);
    sigaction(SIGXCPU, &action, NULL);
    if (turn_seconds_max == 0)
        return;
    action.sa_sigaction = on_tick;
    sigaction(SIGVTALRM, &action, NULL);
    setitimer(ITIMER_VIRTUAL, &(struct itimerval){{1}, {1}}, NULL);
}

uint64_t
sim_loop_cpu_ns(void)
{
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * SECOND_NS + (uint64_t)used.tv_nsec;
}

bool
sim_loop_gives_up(uint64_t now_ns, uint64_t cpu_ns_max)
{
    struct sim_loop *loop = watch.loop;
    if (loop && !loop->is_repetition && sim_loop_cpu_ns() >= cpu_ns_max)
        loop->given_up_ns = now_ns;
    return loop && loop->given_up_ns == now_ns;
}

void
sim_loop_describe(const struct sim_loop *loop, char *out, size_t out_bytes)
{
    out[0] = '\0';
    if (loop->frame_count > 0)
        symbol_list(loop->frames, (size_t)loop->frame_count, out, out_bytes);
}
