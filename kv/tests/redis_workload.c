/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the simulator's workload of every data command against a real server, and prints the name of
 * each command that succeeds.
 *
 *     redis_workload URL SEED COUNT
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/sim/commands/generate.h"
#include "skein/runtime.h"
#include "skein/shard.h"

#define CALL_NS UINT64_C(60000000000)
/* Nobody else feeds a blocked command, so it is abandoned. */
#define BLOCKED_NS UINT64_C(10000000)

static void
run(struct skein_redis *redis, struct sim_generator *generator, struct sim_request *request)
{
    const struct kv_command *command = kv_command_find(request->argv[0]);
    struct skein_redis_arg *argv = mem_alloc(request->argc * sizeof *argv);
    struct skein_redis_reply reply = {0};
    for (uint32_t i = 0; i < request->argc; i++)
        argv[i] = (struct skein_redis_arg){request->argv[i].data, request->argv[i].count};
    if (skein_redis_call(redis, argv, request->argc, &reply,
                         skein_deadline_in(command->blocks ? BLOCKED_NS : CALL_NS)) == 0)
        puts(command->name);
    sim_generator_learn(generator, request, &reply);
    skein_redis_reply_deinit(&reply);
    sim_request_deinit(request);
    mem_free(argv);
}

static bool
is_drawn(struct sim_generator *generator, const struct kv_command *command)
{
    if (strncmp(command->name, "flush", 5) == 0 || strcmp(command->name, "swapdb") == 0)
        return prng_chance(&generator->random, 1, 20);
    return command->kind != KV_LOCAL || command->script || strcmp(command->name, "function") == 0;
}

static int
workload_main(void *arg)
{
    char **argv = arg, why[SKEIN_WHY_BYTES_MAX];
    struct sim_generator generator;
    struct skein_redis *redis;
    if (skein_redis_open(&redis, argv[1], NULL, why, skein_deadline_in(CALL_NS)) < 0) {
        fprintf(stderr, "redis_workload: %s\n", why);
        return 1;
    }
    sim_generator_init(&generator, strtoull(argv[2], NULL, 10));
    generator.keeps_payloads_intact = true;
    for (uint64_t left = strtoull(argv[3], NULL, 10); left > 0; left--) {
        const struct kv_command *command =
            generator.commands[prng_below(&generator.random, generator.command_count)];
        struct sim_request request = {0};
        generator.wall_ms = skein_wall_ns() / 1000000;
        generator.tag = (uint32_t)(left / 100);
        if (is_drawn(&generator, command))
            sim_generate(&generator, command, &request);
        else
            sim_generate_fill(&generator, SIM_SMALL_FILL_COUNT, &request);
        run(redis, &generator, &request);
        if (sim_generate_repair(&generator, &request))
            run(redis, &generator, &request);
    }
    sim_generator_deinit(&generator);
    skein_redis_close(redis);
    return 0;
}

int
main(int argc, char **argv)
{
    if (argc != 4) {
        fputs("usage: redis_workload URL SEED COUNT\n", stderr);
        return 64;
    }
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int status = 1;
    options.shard_count = 1;
    if (skein_runtime_run(&options, workload_main, argv, &status, why) < 0)
        fprintf(stderr, "redis_workload: %s\n", why);
    return status;
}
