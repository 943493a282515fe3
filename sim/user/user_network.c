/* SPDX-License-Identifier: Apache-2.0 */
/* The lines and routers that a test sets up. These functions run on a simulated machine, so they
 * leave its memory arena before they allocate for the world. */
#include <inttypes.h>

#include "base/amount.h"
#include "base/options.h"
#include "core/sched/internal.h"
#include "sim/user/user.h"
#include "sim/world/net/nat.h"
#include "sim/world/net/net_line.h"

#define BITS_PER_SECOND_MIN 1000u
#define QUEUE_NS (2 * SECOND_NS)
#define MAPPING_NS (30 * SECOND_NS)

_Static_assert(SKEIN_SIM_ROUTERS_MAX <= SIM_MACHINE_MAX, "the network has room for them");

/* A macro, so that a misuse names the public function. */
#define CHECK_MACHINE(sim, node)                       \
    USAGE_REQUIRE((node) <= (sim)->options.node_count, \
                  "there is no such machine; give a node's number or SKEIN_SIM_WORKLOAD")

static uint32_t
host_of(const struct skein_sim *sim, uint32_t node)
{
    return node == SKEIN_SIM_WORKLOAD ? sim->options.node_count + 1 : node;
}

static bool
is_rate(uint64_t bits_per_second)
{
    return bits_per_second == 0 || bits_per_second >= BITS_PER_SECOND_MIN;
}

void
skein_sim_set_line(struct skein_sim *sim, uint32_t node, const struct skein_sim_line *line)
{
    struct sim_line_options options = {0};
    OBJECT_CHECK_LENT(sim);
    CHECK_MACHINE(sim, node);
    if (line) {
        OPTIONS_REQUIRE(sim_line, line);
        USAGE_REQUIRE(is_rate(line->up_bits_per_second) && is_rate(line->down_bits_per_second),
                      "a rate is too low; give at least 1000 bits per second, or 0 for no limit");
        USAGE_REQUIRE(line->queue_ns <= SKEIN_SIM_TIME_NS_MAX,
                      "the queue is too long; give at most SKEIN_SIM_TIME_NS_MAX");
        options.up_bits_per_second = line->up_bits_per_second;
        options.down_bits_per_second = line->down_bits_per_second;
        options.queue_ns = line->queue_ns ? line->queue_ns : QUEUE_NS;
    }
    sim->result.faults++;
    sim_trace_text(&sim->world.trace, host_of(sim, node), "fault",
                   "has a line of %" PRIu64 " bit/s up and %" PRIu64 " bit/s down",
                   options.up_bits_per_second, options.down_bits_per_second);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_line_set(sim->world.net, host_of(sim, node), &options);
    mem_arena_set_current(arena);
}

uint32_t
skein_sim_add_router(struct skein_sim *sim, const struct skein_sim_router *router)
{
    OBJECT_CHECK_LENT(sim);
    USAGE_NOT_NULL(router);
    OPTIONS_REQUIRE(sim_router, router);
    USAGE_REQUIRE(sim_nat_router_count(sim->world.net) < SKEIN_SIM_ROUTERS_MAX,
                  "the run has too many routers; add at most SKEIN_SIM_ROUTERS_MAX");
    const struct sim_router_options options = {
        .is_symmetric = router->is_symmetric,
        .idle_ns =
            router->idle_ns ? amount_min(router->idle_ns, SKEIN_SIM_TIME_NS_MAX) : MAPPING_NS,
        .closed_tcp_port = router->closed_tcp_port};
    struct mem_arena *arena = mem_arena_set_current(NULL);
    uint32_t number = sim_nat_add_router(sim->world.net, &options);
    mem_arena_set_current(arena);
    return number;
}

void
skein_sim_move(struct skein_sim *sim, uint32_t node, uint32_t router)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_MACHINE(sim, node);
    USAGE_REQUIRE(router <= sim_nat_router_count(sim->world.net),
                  "there is no such router; give 0 or a number from skein_sim_add_router");
    if (router == sim_nat_router_of(sim->world.net, host_of(sim, node)))
        return;
    sim->result.faults++;
    sim_trace_text(&sim->world.trace, host_of(sim, node), "fault", "moves behind router %u",
                   router);
    sim_nat_place(sim->world.net, host_of(sim, node), router);
}

void
skein_sim_reset_router(struct skein_sim *sim, uint32_t router, bool changes_address)
{
    OBJECT_CHECK_LENT(sim);
    USAGE_REQUIRE(router >= 1 && router <= sim_nat_router_count(sim->world.net),
                  "there is no such router; give a number from skein_sim_add_router");
    sim->result.faults++;
    sim_trace_text(&sim->world.trace, 0, "fault", "router %u restarts%s", router,
                   changes_address ? " with another address" : "");
    sim_nat_flush(sim->world.net, router, changes_address);
}

void
skein_sim_block_udp(struct skein_sim *sim, uint32_t router, bool blocks)
{
    OBJECT_CHECK_LENT(sim);
    USAGE_REQUIRE(router >= 1 && router <= sim_nat_router_count(sim->world.net),
                  "there is no such router; give a number from skein_sim_add_router");
    sim->result.faults += blocks;
    sim_trace_text(&sim->world.trace, 0, "fault", "router %u %s UDP", router,
                   blocks ? "blocks" : "passes");
    sim_nat_block_udp(sim->world.net, router, blocks);
}
