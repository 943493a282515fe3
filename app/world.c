/* SPDX-License-Identifier: Apache-2.0 */
#include "app/world.h"

#include <stdio.h>

#include "base/mem.h"
#include "core/smp/placement.h"
#include "skein/shard.h"
#include "skein/error.h"
#include "skein/runtime.h"

/* Listing directories, work ops and the log's zero-filling: rarely two at once. */
#define HELPER_COUNT 2

int
world_run(const char *command, int (*main_fn)(void *arg), void *arg)
{
    struct skein_backend_choice choice;
    return world_run_on(command, (struct skein_backend_options){0}, &choice, main_fn, arg);
}

int
world_run_on(const char *command, struct skein_backend_options wanted,
             struct skein_backend_choice *out_choice, int (*main_fn)(void *arg), void *arg)
{
    struct backend *backend;
    struct skein_shard *shard;
    wanted.helper_count = HELPER_COUNT;
    int rc = skein_backend_open(&backend, &wanted, out_choice);
    if (rc < 0) {
        fprintf(stderr, "skein %s: %s\n", command, out_choice->why);
        return 1;
    }
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    rc = skein_shard_open(&shard, &options);
    if (rc == 0) {
        rc = skein_shard_run(shard, main_fn, arg);
        skein_shard_close(shard);
    } else {
        fprintf(stderr, "skein %s: shard: %s\n", command, skein_error_text(rc));
        rc = 1;
    }
    skein_stack_pool_close(stacks);
    skein_backend_close(backend);
    return rc;
}

static bool
spans_numa_nodes(void)
{
    char why[SKEIN_WHY_BYTES];
    struct placement *placement = mem_alloc(sizeof *placement);
    bool spans = placement_read(placement, "", NULL, why) == 0 && placement->node_count > 1;
    mem_free(placement);
    return spans;
}

int
world_run_shards(const char *command, unsigned shard_count, struct skein_backend_options wanted,
                 struct skein_backend_choice *out_choice, int (*main_fn)(void *arg), void *arg)
{
    struct backend *backend;
    char why[SKEIN_WHY_BYTES];
    int status;
    /* The runtime does not say which backend it chose, or why. */
    if (shard_count == 1 || skein_backend_open(&backend, &wanted, out_choice) < 0)
        return world_run_on(command, wanted, out_choice, main_fn, arg);
    skein_backend_close(backend);
    /* Pinning hurts when other programs share the cores. It is worth that only on a NUMA machine,
     * where it keeps each shard beside its memory, and only if the node has all cores. */
    struct skein_runtime_options options = {.shard_count = shard_count,
                                            .pin = shard_count == 0 && spans_numa_nodes(),
                                            .backend = wanted.kind,
                                            .gather_ns = wanted.gather_ns,
                                            .helper_count = HELPER_COUNT};
    if (skein_runtime_run(&options, main_fn, arg, &status, why) == 0)
        return status;
    if (shard_count > 0) {
        fprintf(stderr, "skein %s: --shards %u: %s\n", command, shard_count, why);
        return 1;
    }
    obs_log(OBS_WARN, command, "using one shard", "why=\"%s\"", why);
    return world_run_on(command, wanted, out_choice, main_fn, arg);
}

struct obs_sink
world_sink(const struct skein_log_levels *levels)
{
    struct obs_sink sink = skein_log_stderr(SKEIN_LOG_DEBUG);
    sink.levels = *levels;
    return sink;
}
