/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The generator makes sense of every command: on a machine, each succeeds now and then. The model
 * agrees with that machine, and no reply exceeds its bound (kv/machine/cost/reply_bound.h). A
 * reference that begins as a copy of a machine agrees with it.
 *
 *     sim_generate_test [SEED [SCRIPTS]]
 */
#include "kv/sim/commands/generate.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "db/redis/reply.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine_internal.h"
#include "kv/sim/commands/reference.h"
#include "kv/sim/transactions/transactions.h"

#define ROUND_COUNT 300
#define BEGIN_MS UINT64_C(1767225600000)

static uint64_t seed = 1, script_count = 60;

/* **Returns** whether the reply is no error. */
static bool
run_in(uint8_t edition, void *machine, struct sim_generator *generator,
       const struct sim_request *request)
{
    const struct kv_limits limits = {1 << 16, 1 << 20, 1 << 24};
    struct wire_writer batch = {0}, out = {0};
    struct kv_reply_scan scan = {0};
    struct skein_redis_reply reply;
    kv_batch_begin(&batch, &limits);
    kv_batch_require(&batch, edition);
    kv_batch_add(&batch, request->argv, request->argc);
    struct replica_command command = {.time_ms = generator->wall_ms++,
                                      .edition = edition,
                                      .data = bytes_copy(batch.data, batch.count)};
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    if (resolver->is_needed(command.data, edition)) {
        batch.count = 0;
        resolver->begin(machine);
        (void)resolver->resolve(machine, &command, REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_LONG,
                                &batch);
        resolver->end(machine);
        bytes_unref(&command.data);
        command.data = bytes_copy(batch.data, batch.count);
    }
    uint64_t bound_bytes = kv_batch_reply_bound(kv_machine_keys(machine), command.data);
    kv_machine_ops.apply(machine, &command, &out);
    assert_in_range(out.count, 0, bound_bytes);
    assert_int_equal(redis_scan(&scan, (const char *)out.data, out.count, KV_REPLY_BYTES_MAX), 1);
    assert_int_equal(scan.position, out.count);
    assert_int_equal(redis_build(&scan, (const char *)out.data, &reply), 0);
    sim_generator_learn(generator, request, &reply);
    bool succeeded = reply.type != SKEIN_REDIS_ERROR;
    if (sim_request_is(request, 1, sim_model_script) && strcmp(reply.data, "ok") != 0) {
        print_error("the model disagrees: %s\n", reply.data);
        succeeded = false;
    }
    skein_redis_reply_deinit(&reply);
    bytes_unref(&command.data);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&out);
    return succeeded;
}

static bool
run(void *machine, struct sim_generator *generator, const struct sim_request *request)
{
    return run_in(KV_EDITION, machine, generator, request);
}

/* The server or the leader turns these into something else before a machine applies them. */
static bool
needs_node(const struct kv_command *command)
{
    return command->kind == KV_LOCAL || command->script || command->publishes;
}

static void
every_command_succeeds(void **state)
{
    struct sim_generator generator;
    uint32_t successes[SIM_COMMANDS_MAX] = {0};
    void *machine;
    sim_generator_init(&generator, 1);
    generator.wall_ms = BEGIN_MS;
    assert_int_equal(kv_machine_ops.open(&machine, "", NULL), 0);
    for (size_t i = 0; i < ROUND_COUNT * generator.command_count; i++) {
        size_t row = prng_below(&generator.random, generator.command_count);
        const struct kv_command *command = generator.commands[row];
        struct sim_request request = {0};
        if (strncmp(command->name, "flush", 5) == 0 && !prng_chance(&generator.random, 1, 20))
            continue;
        sim_generate(&generator, command, &request);
        successes[row] += needs_node(command) ? kv_command_arity_ok(command, request.argc)
                                              : run(machine, &generator, &request);
        sim_request_deinit(&request);
        if (sim_generate_repair(&generator, &request))
            (void)run(machine, &generator, &request);
        sim_request_deinit(&request);
    }
    kv_machine_ops.close(machine);
    sim_generator_deinit(&generator);
    for (size_t row = 0; row < generator.command_count; row++)
        if (successes[row] < 3)
            fail_msg(
                "%s hardly ever succeeds: give its arguments values in kv/sim/commands/values.c",
                generator.commands[row]->name);
}

static void
the_model_agrees(void **state)
{
    struct sim_generator generator;
    uint32_t failure_count = 0;
    void *machine;
    sim_generator_init(&generator, seed);
    generator.wall_ms = BEGIN_MS;
    assert_int_equal(kv_machine_ops.open(&machine, "", NULL), 0);
    for (uint64_t i = 0; i < script_count; i++) {
        struct sim_request request = {0};
        for (int j = 0; j < 100; j++) {
            const struct kv_command *command =
                generator.commands[prng_below(&generator.random, generator.command_count)];
            if (j == 0)
                sim_generate_fill(&generator, 100, &request);
            else if (!needs_node(command) && kv_command_has_keys(command) &&
                     !sim_generate_repair(&generator, &request))
                sim_generate(&generator, command, &request);
            if (j > 0 && request.argc > 0 && prng_chance(&generator.random, 1, 10))
                sim_generate_mistake(&generator, &request);
            if (request.argc > 0)
                (void)run(machine, &generator, &request);
            sim_request_deinit(&request);
        }
        sim_generate_checked(&generator, 100, &request);
        failure_count += !run(machine, &generator, &request);
        sim_request_deinit(&request);
    }
    kv_machine_ops.close(machine);
    sim_generator_deinit(&generator);
    assert_int_equal(failure_count, 0);
}

static void
the_checking_scripts_pass(void **state)
{
    struct sim_generator generator;
    void *machine;
    sim_generator_init(&generator, 1);
    assert_int_equal(kv_machine_ops.open(&machine, "", NULL), 0);
    for (size_t i = 0; i < SIM_FROZEN_SCRIPT_COUNT + sim_checking_script_count; i++) {
        bool is_frozen = i < SIM_FROZEN_SCRIPT_COUNT;
        struct sim_request request = {0};
        sim_request_word(&request, "EVAL");
        sim_request_word(&request,
                         sim_checking_scripts[is_frozen ? i : i - SIM_FROZEN_SCRIPT_COUNT]);
        sim_generate_syntax(&generator, "", "1 key", &request);
        if (!run_in(is_frozen ? KV_EDITION_SCRIPT : KV_EDITION, machine, &generator, &request))
            fail_msg("script %zu fails", i);
        sim_request_deinit(&request);
    }
    kv_machine_ops.close(machine);
    sim_generator_deinit(&generator);
}

static void
watch_absent_key(void *machine, uint8_t mode)
{
    const struct kv_limits limits = {1 << 16, 1 << 20, 1 << 24};
    const uint8_t name = KV_INTERNAL_GUARD;
    const struct kv_arg argv[] = {{&name, 1}, {&mode, 1}, {(const uint8_t *)"absent", 6}};
    struct wire_writer batch = {0}, out = {0};
    kv_batch_begin(&batch, &limits);
    kv_batch_require(&batch, KV_EDITION_MARKS);
    kv_batch_add(&batch, argv, BASE_COUNT_OF(argv));
    struct replica_command command = {.time_ms = BEGIN_MS,
                                      .data = bytes_copy(batch.data, batch.count)};
    kv_machine_ops.apply(machine, &command, &out);
    bytes_unref(&command.data);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&out);
}

/* The reference is copied after the first batch, and repeats the second, which finds the mark. */
static void
a_copied_reference_knows_the_marks(void **state)
{
    static struct sim_transactions transactions;
    static struct sim_cluster cluster = {.transactions = &transactions};
    static struct sim_host host = {.number = 1};
    struct sim_reference *reference = sim_reference_open(&cluster);
    void *machine;
    cluster.world.now_ns = 1;
    assert_int_equal(kv_machine_ops.open(&machine, "", NULL), 0);
    kv_machine_of(machine)->tap = sim_reference_tap(reference, &host);
    watch_absent_key(machine, KV_GUARD_MARK);
    watch_absent_key(machine, KV_GUARD_DIGEST);
    assert_string_equal(cluster.reason, "");
    assert_int_equal(sim_reference_stats(reference).writes, 1);
    kv_machine_ops.close(machine);
    sim_reference_close(reference);
}

int
main(int argc, char **argv)
{
    seed = argc > 1 ? strtoull(argv[1], NULL, 10) : seed;
    script_count = argc > 2 ? strtoull(argv[2], NULL, 10) : script_count;
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_command_succeeds),
                                       cmocka_unit_test(the_model_agrees),
                                       cmocka_unit_test(the_checking_scripts_pass),
                                       cmocka_unit_test(a_copied_reference_knows_the_marks)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
