/* SPDX-License-Identifier: Apache-2.0 */
#include "node/process.h"

#include <stdio.h>

#include "base/mem.h"
#include "core/process/limits.h"
#include "core/smp/placement.h"
#include "core/stand_in.h"
#include "obs/log.h"
#include "skein/runtime.h"
#include "skein/shard.h"

/* The number of helper threads, which list directories, run offloaded blocking work and zero-fill
 * the log. Few are needed, because these tasks rarely overlap. */
#define HELPER_COUNT 2
/* The memory to allow for each shard, which is over twice what an idle shard uses. The first value
 * applies under a cgroup limit, which counts only touched pages. The second applies under an
 * rlimit, which counts all mapped memory. */
#define SHARD_TOUCHED_BYTES (8u << 20)
#define SHARD_MAPPED_BYTES (56u << 20)

int
node_run_one_shard(const char *program, struct skein_backend_options wanted,
                   struct skein_backend_choice *out_choice, int (*main_fn)(void *arg), void *arg)
{
    struct skein_backend *backend;
    struct skein_shard *shard;
    wanted.helper_count = HELPER_COUNT;
    int rc = skein_backend_open(&backend, &wanted, out_choice);
    if (rc < 0) {
        fprintf(stderr, "%s: %s\n", program, out_choice->why);
        return 1;
    }
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    rc = skein_shard_open(&shard, &options);
    if (rc == 0) {
        rc = skein_shard_run(shard, main_fn, arg);
        skein_shard_close(shard);
    } else {
        fprintf(stderr, "%s: shard: %s\n", program, skein_error_text(rc));
        rc = 1;
    }
    skein_stack_pool_close(stacks);
    skein_backend_close(backend);
    return rc;
}

static bool
spans_numa_nodes(void)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct placement *placement = mem_alloc(sizeof *placement);
    bool spans = placement_read(placement, "", NULL, why) == 0 && placement->node_count > 1;
    mem_free(placement);
    return spans;
}

/* Reduces --shards to fit the memory limit. With too many shards, the node would run out of memory
 * as it starts. */
static unsigned
fit_given_shards(unsigned shard_count)
{
    uint64_t limit_bytes = limits_memory();
    bool counts_touched = limit_bytes == limits_cgroup_memory("");
    uint64_t count = 2 + limit_bytes / (counts_touched ? SHARD_TOUCHED_BYTES : SHARD_MAPPED_BYTES);
    if (limit_bytes == 0 || shard_count <= count)
        return shard_count;
    obs_log(OBS_WARN, "serve", "using fewer shards",
            "shards=%u why=\"--shards %u does not fit the memory limit of %u MiB\"",
            (unsigned)count, shard_count, (unsigned)(limit_bytes >> 20));
    return (unsigned)count;
}

int
node_run_shards(const char *program, unsigned shard_count, struct skein_backend_options wanted,
                struct skein_backend_choice *out_choice, int (*main_fn)(void *arg), void *arg)
{
    struct skein_backend *backend;
    char why[SKEIN_WHY_BYTES_MAX];
    int status;
    if (stand_in_has_main()) {
        const struct skein_runtime_options simulated = {.shard_count = shard_count};
        *out_choice = (struct skein_backend_choice){.why = "the machine is simulated"};
        if (skein_runtime_run(&simulated, main_fn, arg, &status, why) == 0)
            return status;
        fprintf(stderr, "%s: %s\n", program, why);
        return 1;
    }
    /* Open a backend just to fill in @out_choice, because the runtime does not report which backend
     * it chose, or why. */
    if (skein_backend_open(&backend, &wanted, out_choice) < 0) {
        fprintf(stderr, "%s: %s\n", program, out_choice->why);
        return 1;
    }
    skein_backend_close(backend);
    /* Pin the shards only on a NUMA machine, where pinning keeps each shard near its memory, and
     * only if the node uses all cores. Pinning hurts when other programs share the cores. */
    bool pins = shard_count == 0 && spans_numa_nodes();
    struct skein_runtime_options options = {.shard_count = fit_given_shards(shard_count),
                                            .pin = pins,
                                            .idle_poll_ns = pins ? 0 : SKEIN_IDLE_POLL_AUTO,
                                            .backend = wanted.kind,
                                            .gather_ns = wanted.gather_ns,
                                            .helper_count = HELPER_COUNT};
    if (skein_runtime_run(&options, main_fn, arg, &status, why) == 0)
        return status;
    if (shard_count > 0) {
        fprintf(stderr, "%s: --shards %u: %s\n", program, shard_count, why);
        return 1;
    }
    obs_log(OBS_WARN, "serve", "using one shard", "why=\"%s\"", why);
    return node_run_shards(program, 1, wanted, out_choice, main_fn, arg);
}
