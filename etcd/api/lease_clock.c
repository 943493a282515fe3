/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader advances the lease clock with ticks. Each tick names the reading from which it counts,
 * so several can be in flight as a chain, and the rest of a chain is void if one tick is lost.
 *
 * Invariant: the ticks after a renewal in the log count at most ETCD_CLOCK_STEP_MS_MAX from before
 * that renewal, which is the margin in a lease's deadline. So a tick counts only the time just
 * before it is submitted, and time that was left out is never made up for.
 *
 * That needs ticks to enter the log ahead of every renewal that is sent later. So a tick is bound
 * to its leader's term, and never passed on to the next leader. A new leader has thus applied all
 * earlier ticks, and counts from when it saw the last of them, so no time is counted twice.
 */
#include <assert.h>

#include "etcd/api/server.h"
#include "etcd/state/lease.h"
#include "skein/sim.h"

/* This makes a tick at every second beat. */
#define STEP_NS_MIN (150 * MS_NS)
#define STEP_NS_MAX (ETCD_CLOCK_STEP_MS_MAX * MS_NS)
#define FLYING_COUNT_MAX 128u
/* The clock stops when no tick has committed for this many usual commits. */
#define PATIENCE_COMMITS 2u

struct lease_clock {
    struct etcd_server *server;
    bool has_chain; /* this node leads in `term`, and none of its ticks in flight has failed */
    uint64_t term;
    int64_t seen_ms;     /* the reading at the previous beat */
    int64_t chain_ms;    /* the reading after all ticks in flight */
    uint64_t counted_ns; /* the local time up to which ticks have counted */
    struct skein_scope flying;
    uint32_t flying_count;
    uint64_t progress_ns; /* when a tick last committed, or began with none in flight */
    uint64_t commit_ns;   /* how long the slower commits have taken lately */
};

static uint64_t
larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static bool
write_tick(struct lease_clock *clock, int64_t from_ms, uint32_t elapsed_ms)
{
    Skeinetcd__Tick tick = SKEINETCD__TICK__INIT;
    tick.clock_ms = from_ms;
    tick.elapsed_ms = elapsed_ms;
    tick.quota_bytes = (int64_t)clock->server->limits->quota_bytes;
    /* The estimate rises in steps, so that one outage is not taken for the usual speed. */
    uint64_t began_ns = skein_now_ns(), sample_ns_max = larger(SECOND_NS, 3 * clock->commit_ns);
    struct etcd_buffer command = {0};
    struct skein_bytes reply = {0};
    etcd_command_begin(&command, ETCD_COMMAND_TICK, (struct etcd_user){0});
    etcd_encode(&command, &tick.base);
    int rc = -SKEIN_ENOMEM;
    if (!command.failed)
        rc = skein_node_write_as_leader(clock->server->node, clock->term, command.data,
                                        command.count, &reply, SKEIN_NEVER);
    skein_bytes_unref(&reply);
    etcd_buffer_deinit(&command);
    if (rc < 0)
        return false;
    clock->progress_ns = skein_now_ns();
    uint64_t sample_ns = clock->progress_ns - began_ns;
    if (sample_ns > sample_ns_max)
        sample_ns = sample_ns_max;
    clock->commit_ns = larger(sample_ns, clock->commit_ns / 8 * 7);
    return true;
}

/* The time is taken in this fiber, so that nothing suspends between that and the submission. */
static void
tick_main(void *arg)
{
    struct lease_clock *clock = arg;
    uint64_t now_ns = skein_now_ns();
    if (now_ns > clock->counted_ns + STEP_NS_MAX)
        clock->counted_ns = now_ns - STEP_NS_MAX;
    uint32_t elapsed_ms = (uint32_t)((now_ns - clock->counted_ns) / MS_NS);
    int64_t from_ms = clock->chain_ms;
    assert(elapsed_ms <= ETCD_CLOCK_STEP_MS_MAX); /* `apply` would ignore it */
    clock->chain_ms += elapsed_ms;
    clock->counted_ns += elapsed_ms * MS_NS;
    if (write_tick(clock, from_ms, elapsed_ms) &&
        clock->server->meta->clock_ms >= from_ms + elapsed_ms)
        SKEIN_SOMETIMES("lease.clock_advanced");
    else
        clock->has_chain = false;
    clock->flying_count--;
}

static void
abandon_chain(struct lease_clock *clock)
{
    clock->has_chain = false;
    skein_scope_cancel(&clock->flying);
    skein_scope_join(&clock->flying);
    skein_scope_init(&clock->flying);
    assert(clock->flying_count == 0);
}

static void
extend_chain(struct lease_clock *clock)
{
    uint64_t now_ns = skein_now_ns();
    if (clock->flying_count == 0)
        clock->progress_ns = now_ns;
    if (now_ns < clock->counted_ns + STEP_NS_MIN || clock->flying_count == FLYING_COUNT_MAX ||
        now_ns - clock->progress_ns > PATIENCE_COMMITS * clock->commit_ns)
        return;
    if (clock->flying_count > 0)
        SKEIN_SOMETIMES("lease.several_ticks_in_flight");
    if (skein_spawn(&clock->flying, "etcd-tick", tick_main, clock, SKEIN_STACK_SMALL) == 0)
        clock->flying_count++;
}

static void
step(struct lease_clock *clock)
{
    const struct etcd_meta *meta = clock->server->meta;
    struct skein_node_status status;
    skein_node_status(clock->server->node, &status);
    if (!status.leads || status.term != clock->term || !clock->has_chain)
        abandon_chain(clock);
    clock->term = status.term;
    bool is_needed = clock->server->is_ready && meta->lease_count > 0 && !meta->is_importing;
    if (!is_needed || (!clock->has_chain && meta->clock_ms != clock->seen_ms))
        clock->counted_ns = skein_now_ns();
    clock->seen_ms = meta->clock_ms;
    if (!status.leads || !is_needed)
        return;
    if (!clock->has_chain)
        clock->chain_ms = meta->clock_ms;
    clock->has_chain = true;
    extend_chain(clock);
}

void
etcd_lease_clock_main(void *server)
{
    struct lease_clock clock = {.server = server, .counted_ns = skein_now_ns()};
    skein_scope_init(&clock.flying);
    while (etcd_sleep_to_beat() == 0)
        step(&clock);
    skein_scope_cancel(&clock.flying);
    skein_scope_join(&clock.flying);
}
