/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/faults/cold.h"

#include <stdio.h>

#include "sim/world/world.h"
#include "skein/shard.h"
#include "table/cold.h"

/* The latency of a read, as on a network volume. */
#define READ_NS UINT64_C(500000)

static _Thread_local struct cold {
    struct table_cold_judge judge;
    void (*on_violation)(void *owner, const char *why);
    void *owner;
    /* Counts the consecutive blocking reads within one turn of one machine. */
    const struct sim_host *host;
    uint64_t turn;
    uint32_t read_count;
    uint32_t excuse_depth;
    const void *tool_backend;
} cold;

static void
on_blocking_read(struct table_cold_judge *judge)
{
    struct sim_host *host = ((struct sim_backend *)skein_shard_backend())->host;
    char why[160];
    if (cold.host != host || cold.turn != host->turns)
        cold.read_count = 0;
    cold.host = host;
    cold.turn = host->turns;
    uint64_t pause_ns = ++cold.read_count * READ_NS;
    if (host->paused_until_ns < host->world->now_ns + pause_ns)
        sim_host_pause(host, pause_ns);
    if (cold.read_count != SIM_COLD_READS_MAX + 1 || skein_shard_backend() == cold.tool_backend)
        return;
    snprintf(why, sizeof why, "a shard of node %u has waited for more than %u disk reads in a row",
             host->number, SIM_COLD_READS_MAX);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    cold.on_violation(cold.owner, why);
    mem_arena_set_current(arena);
}

void
sim_cold_start(void (*on_violation)(void *owner, const char *why), void *owner)
{
    cold = (struct cold){{on_blocking_read}, on_violation, owner};
    table_cold_judge_set(&cold.judge);
}

void
sim_cold_stop(void)
{
    table_cold_judge_set(NULL);
    cold.on_violation = NULL;
}

void
sim_cold_set_tool(bool on)
{
    cold.tool_backend = on ? skein_shard_backend() : NULL;
}

void
sim_cold_excuse(bool on)
{
    skein_assert(on || cold.excuse_depth > 0);
    cold.excuse_depth = on ? cold.excuse_depth + 1 : cold.excuse_depth - 1;
    table_cold_judge_set(cold.excuse_depth == 0 && cold.on_violation ? &cold.judge : NULL);
}
