/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/internal.h"
#include "core/smp/mailbox_port.h"
#include "core/sched/run_queue.h"

/*
 * Decides how long an idle shard polls before it sleeps. Waking a shard costs its peers tens of
 * microseconds, while polling costs a core.
 *
 * The polling window adapts. It doubles after a sleep that was shorter than the maximum window, and
 * halves after a longer sleep, down to zero. So a shard that gets work often stays awake, and an
 * idle shard uses no CPU at all. If the shard's thread was preempted, the window drops to zero and
 * has to grow again. On a shared CPU, polling only takes time from the threads that the shard is
 * waiting for.
 *
 * This scheme suits a shard with its own processor. A shard that is not pinned polls only under
 * heavy load (poll_budget.h), and yields its processor to any other thread meanwhile.
 */

#define WINDOW_NS_MIN 10000u
#define SPIN_COUNT 32

static inline void
relax(void)
{
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    __asm__ volatile("yield");
#endif
}

static bool
poll_once(struct shard_port *port)
{
    struct skein_backend *backend = port->shard->backend;
    if (port_turn(port))
        return true;
    backend->ops->wait(backend, 0);
    return !sched_is_idle(port->shard);
}

/* Polls for up to @window_ns. Returns whether work has arrived or a timer is due. */
static bool
poll_for_a_while(struct shard_port *port, uint64_t window_ns, uint64_t deadline_ns)
{
    struct skein_backend *backend = port->shard->backend;
    uint64_t begin_ns = 0;
    for (;;) {
        for (int i = 0; i < SPIN_COUNT; i++) {
            if (poll_once(port)) {
                port->stats.poll_count++;
                return true;
            }
            relax();
        }
        if (port->yield)
            port->yield();
        uint64_t now_ns = backend->ops->now_ns(backend);
        if (begin_ns == 0)
            begin_ns = now_ns;
        if (now_ns >= deadline_ns)
            return true; /* a timer is due */
        if (now_ns - begin_ns >= window_ns)
            return false;
    }
}

static bool
was_preempted(struct shard_port *port)
{
    if (!port->preempted_count)
        return false;
    uint64_t count = port->preempted_count();
    bool more = count != port->preempted_seen_count;
    port->preempted_seen_count = count;
    return more;
}

static bool
poll_within_budget(struct shard_port *port, uint64_t deadline_ns)
{
    struct skein_backend *backend = port->shard->backend;
    uint64_t window_ns = poll_budget_begin_wait(&port->budget, port->stats.received_count,
                                                backend->ops->now_ns(backend));
    if (window_ns == 0)
        return false;
    bool has_work = poll_for_a_while(port, window_ns, deadline_ns);
    poll_budget_charge(&port->budget, backend->ops->now_ns(backend));
    return has_work;
}

bool
port_idle(struct shard_port *port, uint64_t deadline_ns)
{
    if (port->yield && poll_within_budget(port, deadline_ns))
        return false;
    if (port->idle_poll_ns > 0 && poll_for_a_while(port, port->idle_poll_ns, deadline_ns))
        return false;
    return port_rest(port);
}

void
port_slept(struct shard_port *port, uint64_t slept_ns)
{
    struct skein_backend *backend = port->shard->backend;
    port_awake(port);
    if (port->yield)
        poll_budget_charge(&port->budget, backend->ops->now_ns(backend));
    if (port->idle_poll_ns_max == 0 || port->idle_poll_ns_max == UINT64_MAX)
        return;
    if (was_preempted(port)) {
        port->idle_poll_ns = 0;
        return;
    }
    if (slept_ns > port->idle_poll_ns_max) {
        port->idle_poll_ns /= 2;
        if (port->idle_poll_ns < WINDOW_NS_MIN)
            port->idle_poll_ns = 0;
        return;
    }
    port->idle_poll_ns = port->idle_poll_ns ? port->idle_poll_ns * 2 : WINDOW_NS_MIN;
    if (port->idle_poll_ns > port->idle_poll_ns_max)
        port->idle_poll_ns = port->idle_poll_ns_max;
}
