/* SPDX-License-Identifier: Apache-2.0 */
/* The signals of a simulated program. A signal that skein_signals_open has blocked stays pending
 * until it is read. Any other signal goes to the program's handler, or has its default effect. */
#include "sim/program/process.h"
#include "skein/process.h"

struct delivery {
    struct sigaction action;
    int number;
};

void
sim_process_signal(struct sim_process *process, int number)
{
    struct sim_host *host = process->host;
    skein_assert(host->state == SIM_HOST_UP && process->base.stand_in.has_main);
    skein_assert(number >= 1 && number < NSIG);
    process->life.pending_signals |= STAND_IN_SIGNAL(number);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_event_at(host->world, &process->signal_event, host->world->now_ns);
    mem_arena_set_current(arena);
}

static void
call_handler(void *arg)
{
    const struct delivery *delivery = arg;
    if (delivery->action.sa_flags & SA_SIGINFO)
        delivery->action.sa_sigaction(delivery->number, &(siginfo_t){.si_signo = delivery->number},
                                      NULL);
    else
        delivery->action.sa_handler(delivery->number);
}

static bool
is_fatal(int number)
{
    return number != SIGCHLD && number != SIGURG && number != SIGWINCH && number != SIGCONT;
}

static void
wake_waiters(void *life)
{
    skein_wake_all(&((struct sim_life *)life)->signalled);
}

void
sim_signals_deliver(struct sim_event *event)
{
    struct sim_process *process = event->owner;
    struct sim_life *life = &process->life;
    struct sim_host *host = process->host;
    if (sim_host_paused(host)) {
        sim_event_at(host->world, event, host->paused_until_ns);
        return;
    }
    for (int number = 1; number < NSIG && !host->dying; number++) {
        struct delivery delivery = {life->actions[number], number};
        if (!(life->pending_signals & ~life->blocked_signals & STAND_IN_SIGNAL(number)))
            continue;
        life->pending_signals &= ~STAND_IN_SIGNAL(number);
        if (delivery.action.sa_handler == SIG_DFL && is_fatal(number))
            sim_process_doom(process, SIM_END_QUICK_EXIT, 128 + number);
        if (delivery.action.sa_handler == SIG_DFL || delivery.action.sa_handler == SIG_IGN)
            continue;
        life->handled_count++;
        sim_process_call(process, call_handler, &delivery);
    }
    sim_process_call(process, wake_waiters, life);
    sim_host_wake(host);
}

void
sim_signals_block(uint64_t signals, bool are_blocked)
{
    struct sim_process *process = sim_process_current();
    struct sim_life *life = &process->life;
    life->blocked_signals &= ~signals;
    if (are_blocked)
        life->blocked_signals |= signals;
    else if (life->pending_signals & signals)
        sim_process_signal(process, __builtin_ctzll(life->pending_signals & signals) + 1);
}

int
sim_signals_next(uint64_t signals, struct skein_signal *out_signal, uint64_t deadline_ns)
{
    struct sim_life *life = &sim_process_current()->life;
    while (!(life->pending_signals & signals)) {
        int rc = skein_wait(&life->signalled, deadline_ns);
        if (rc < 0)
            return rc;
    }
    int number = __builtin_ctzll(life->pending_signals & signals) + 1;
    life->pending_signals &= ~STAND_IN_SIGNAL(number);
    *out_signal = (struct skein_signal){.number = number, .sender = 1};
    return 0;
}
