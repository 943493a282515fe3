/* SPDX-License-Identifier: Apache-2.0 */
#include "app/world.h"

#include <stdio.h>

#include "node/process.h"

int
world_run(const char *command, int (*main_fn)(void *arg), void *arg)
{
    struct skein_backend_choice choice;
    char program[64];
    snprintf(program, sizeof program, "skein %s", command);
    return node_run_one_shard(program, (struct skein_backend_options){0}, &choice, main_fn, arg);
}

struct obs_sink
world_sink(const struct skein_log_levels *levels)
{
    struct obs_sink sink = skein_log_stderr(SKEIN_LOG_DEBUG);
    sink.levels = *levels;
    return sink;
}
