/* SPDX-License-Identifier: Apache-2.0 */
/* The faults that a test injects itself. Each function runs on a simulated machine, but must not
 * allocate the world's memory from that machine's arena. */
#include <inttypes.h>

#include "core/sched/internal.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "sim/world/net/net.h"
#include "sim/world/story.h"

#define POLL_NS MS_NS

/* These are macros so that a misuse names the public function. */
#define CHECK_NODE(sim, node)                                         \
    USAGE_REQUIRE((node) >= 1 && (node) <= (sim)->options.node_count, \
                  "there is no such node; give a number from 1 to node_count")
#define CHECK_LINK(sim, from, to)                                                                \
    USAGE_REQUIRE(amount_max(from, to) <= (sim)->options.node_count && (from) != (to),           \
                  "there is no such link; give two different machines, each a node's number or " \
                  "SKEIN_SIM_WORKLOAD")
#define CHECK_TIME(ns)                           \
    USAGE_REQUIRE((ns) <= SKEIN_SIM_TIME_NS_MAX, \
                  "the time is too long; give a duration of at most SKEIN_SIM_TIME_NS_MAX")

static struct user_node *
begin_fault(struct skein_sim *sim, uint32_t number, const char *what)
{
    sim->result.faults++;
    sim_trace_text(&sim->world.trace, number, "fault", "%s", what);
    return &sim->nodes[number - 1];
}

static bool
is_up(const struct user_node *node)
{
    return node->host->state == SIM_HOST_UP;
}

static void
kill_node(struct user_node *node, bool power_loss)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    node->orders.stays_down = true;
    sim_story_crash(node->host, "lost power"); /* unless a process ends below, and says how */
    if (is_up(node) && sim_process_current() == node->process)
        sim_process_doom(node->process, power_loss ? SIM_END_POWER_LOSS : SIM_END_CRASH, 0);
    else if (is_up(node))
        node->process->crash(node->process, power_loss);
    else if (power_loss) /* a power loss also loses what the dead process had not synced */
        sim_disk_process_died(node->host->disk, true);
    mem_arena_set_current(arena);
}

void
skein_sim_crash(struct skein_sim *sim, uint32_t node)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    kill_node(begin_fault(sim, node, "crash"), false);
}

void
skein_sim_power_off(struct skein_sim *sim, uint32_t node)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    kill_node(begin_fault(sim, node, "power-loss"), true);
}

static void
ask_to_stop(struct user_node *node)
{
    struct sim_host *host = node->host;
    if (!is_up(node) || node->orders.is_stopping)
        return;
    node->orders.is_stopping = true;
    if (node->process->base.stand_in.has_main) {
        sim_process_signal(node->process, SIGTERM);
        return;
    }
    struct sim_context context = sim_host_enter(host);
    struct skein_shard *previous = shard_set_current(host->shard);
    skein_scope_cancel(&host->shard->main_scope);
    shard_set_current(previous);
    sim_host_leave(context);
    sim_host_wake(host);
}

int
skein_sim_stop(struct skein_sim *sim, uint32_t node, uint64_t deadline_ns)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    struct user_node *stopped = begin_fault(sim, node, "is asked to stop");
    stopped->orders.stays_down = true;
    ask_to_stop(stopped);
    while (stopped->orders.is_stopping) {
        if (deadline_ns <= skein_now_ns())
            return -SKEIN_ETIMEDOUT;
        int rc = skein_sleep(amount_min(deadline_ns, skein_deadline_in(POLL_NS)));
        if (rc < 0)
            return rc;
    }
    return stopped->status;
}

void
skein_sim_restart(struct skein_sim *sim, uint32_t node)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    struct user_node *restarted = &sim->nodes[node - 1];
    restarted->orders.stays_down = false;
    restarted->orders.restarts_at_once = true;
    if (is_up(restarted)) {
        ask_to_stop(restarted);
        return;
    }
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_event_at(&sim->world, &restarted->restart_event, sim->world.now_ns);
    mem_arena_set_current(arena);
}

void
skein_sim_set_command(struct skein_sim *sim, uint32_t node, const char *command)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    USAGE_NOT_NULL(command);
    USAGE_REQUIRE(sim->setup, "the run has no programs; start it with a struct skein_sim_setup");
    const char *problem = user_command_problem(command);
    if (problem) {
        skein_sim_fail(sim, "skein_sim_set_command: %.100s: %s", command, problem);
        return;
    }
    struct mem_arena *arena = mem_arena_set_current(NULL);
    mem_free(sim->nodes[node - 1].command);
    sim->nodes[node - 1].command = mem_strdup(command);
    mem_arena_set_current(arena);
}

void
skein_sim_signal(struct skein_sim *sim, uint32_t node, int number)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    USAGE_REQUIRE(number >= 1 && number < NSIG && number != SIGSTOP,
                  "that signal cannot be sent; give one such as SIGHUP, or use skein_sim_pause");
    struct user_node *signalled = &sim->nodes[node - 1];
    USAGE_REQUIRE(signalled->command, "a node_main has no signals; use skein_sim_stop");
    signalled->has_excuse = true;
    if (is_up(signalled) && signalled->process->base.stand_in.has_main)
        sim_process_signal(begin_fault(sim, node, "gets a signal")->process, number);
}

/* A node whose restart is due at this instant counts as up, so that the answer is true right after
 * skein_sim_restart. */
bool
skein_sim_is_up(const struct skein_sim *sim, uint32_t node)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    const struct user_node *asked = &sim->nodes[node - 1];
    return is_up(asked) || (asked->orders.restarts_at_once && !asked->orders.stays_down);
}

void
skein_sim_pause(struct skein_sim *sim, uint32_t node, uint64_t duration_ns)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    duration_ns = amount_min(duration_ns, SKEIN_SIM_TIME_NS_MAX);
    struct user_node *paused = begin_fault(sim, node, duration_ns ? "is paused" : "is resumed");
    struct mem_arena *arena = mem_arena_set_current(NULL);
    /* Resume first, so that work which an earlier pause has held back does not wait for the end of
     * that pause. */
    sim_host_resume(paused->host);
    paused->orders.paused_until_ns = sim->world.now_ns + duration_ns;
    user_faults_keep_orders(paused);
    user_faults_note_delay(paused);
    paused->delayed_until_ns += duration_ns;
    if (is_up(paused) && paused->process->life.pending_signals)
        sim_event_at(&sim->world, &paused->process->signal_event, sim->world.now_ns);
    mem_arena_set_current(arena);
}

static struct sim_net_rule *
change_link(struct skein_sim *sim, uint32_t from, uint32_t to, const char *how)
{
    uint32_t workload = sim->options.node_count + 1;
    from = from == SKEIN_SIM_WORKLOAD ? workload : from;
    to = to == SKEIN_SIM_WORKLOAD ? workload : to;
    sim->result.faults++;
    sim_trace_text(&sim->world.trace, 0, "fault", "the link from %s to %s is %s",
                   sim->processes[from - 1].name, sim->processes[to - 1].name, how);
    return sim_net_rule(sim->world.net, from, to);
}

void
skein_sim_cut(struct skein_sim *sim, uint32_t from, uint32_t to)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_LINK(sim, from, to);
    change_link(sim, from, to, "cut")->is_cut = true;
}

void
skein_sim_slow(struct skein_sim *sim, uint32_t from, uint32_t to, uint64_t delay_ns)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_LINK(sim, from, to);
    CHECK_TIME(delay_ns);
    change_link(sim, from, to, "slowed")->delay_ns = delay_ns;
}

void
skein_sim_heal(struct skein_sim *sim, uint32_t from, uint32_t to)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_LINK(sim, from, to);
    *change_link(sim, from, to, "healed") = (struct sim_net_rule){0};
}

void
skein_sim_fill_disk(struct skein_sim *sim, uint32_t node, bool is_full)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    struct user_node *filled = begin_fault(sim, node, is_full ? "has a full disk" : "has space");
    filled->orders.is_disk_full = is_full;
    sim_disk_faults(filled->host->disk)->capacity_bytes = 0;
    user_faults_keep_orders(filled);
}

void
skein_sim_slow_disk(struct skein_sim *sim, uint32_t node, uint64_t delay_ns)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    CHECK_TIME(delay_ns);
    struct user_node *slowed =
        begin_fault(sim, node, delay_ns > 0 ? "has a slow disk" : "has a fast disk");
    slowed->orders.sync_delay_ns = delay_ns;
    sim_disk_faults(slowed->host->disk)->sync_delay_ns = delay_ns;
}

void
skein_sim_limit_memory(struct skein_sim *sim, uint32_t node, uint64_t limit_bytes)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    begin_fault(sim, node, "has a new memory limit")->host->memory_bytes_max = limit_bytes;
    user_faults_keep_orders(&sim->nodes[node - 1]);
}

void
skein_sim_shift_clock(struct skein_sim *sim, uint32_t node, int64_t offset_ns)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_NODE(sim, node);
    struct sim_host *host = begin_fault(sim, node, "has its clock shifted")->host;
    USAGE_REQUIRE(offset_ns > 0 ? offset_ns < INT64_MAX - (int64_t)sim_host_wall_ns(host)
                                : offset_ns > -(int64_t)sim_host_wall_ns(host),
                  "the clock would be out of range; keep it between the years 1970 and 2262");
    host->wall_offset_ns += offset_ns;
}
