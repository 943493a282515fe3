/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/unstable/binding.h works without Rust. Callbacks have a large stack, every call ends
 * once, no value outlives a simulated crash, replicas that differ fail the run, and another thread
 * can use and stop a real node. tools/check-rust tests the rest through the crate.
 */
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "skein/table.h"
#include "skein/unstable/binding.h"
#include "tests/support/ports.h"

#define WRITE_COUNT 50

static int value_count;
static bool is_unreadable;
static uint64_t drift; /* makes every application differ, if it is not 0 */

static void *
load(const void *data, size_t count, char out_why[512])
{
    uint64_t *total = calloc(1, sizeof *total);
    if (data && count == sizeof *total)
        memcpy(total, data, count);
    value_count++;
    return total;
}

static void
save(void *total, struct skein_reply *out, char out_why[512])
{
    skein_reply_put(out, total, sizeof(uint64_t));
}

static void
close_value(void *total)
{
    value_count--;
    free(total);
}

static void
query(void *total, const struct skein_command *command, struct skein_reply *reply,
      char out_why[512])
{
    save(total, reply, out_why);
}

static void
apply(void *total, const struct skein_command *command, struct skein_reply *reply,
      char out_why[512])
{
    volatile char more_than_a_fiber_has[1 << 19];
    more_than_a_fiber_has[0] = 1;
    if (is_unreadable)
        skein_binding_report_unreadable("no total");
    *(uint64_t *)total += drift ? drift++ : (uint64_t)more_than_a_fiber_has[0];
    save(total, reply, out_why);
}

static uint64_t
next_timer_ms(void *total, char out_why[512])
{
    return UINT64_MAX;
}

static const struct skein_binding_machine machine = {
    "total", 0, load, save, close_value, apply, query, apply, next_timer_ms, NULL};

/* A client with one write in progress at a time. */
static struct client {
    struct skein_gateway gateway;
    struct skein_gateway_call call;
    bool is_waiting;
    uint64_t sure, unknown, last_total;
    sem_t answered;
    pthread_t thread;
} client;

static void
done(struct skein_gateway_call *call, int status, const void *reply, size_t count)
{
    client.is_waiting = false;
    client.sure += status == 0;
    client.unknown += status == -SKEIN_EUNKNOWN;
    if (status == 0 && count == sizeof client.last_total)
        memcpy(&client.last_total, reply, count);
    sem_post(&client.answered);
}

static int
submit_write(uint32_t node)
{
    client.call =
        (struct skein_gateway_call){.kind = SKEIN_GATEWAY_WRITE, .node = node, .done = done};
    client.is_waiting = true;
    return skein_gateway_submit(&client.gateway, &client.call);
}

static int
open_client(void **state)
{
    client = (struct client){0};
    drift = 0;
    is_unreadable = false;
    skein_gateway_init(&client.gateway);
    return sem_init(&client.answered, 0, 0);
}

static int
close_client(void **state)
{
    assert_false(client.is_waiting);
    assert_int_equal(value_count, 0);
    assert_int_equal(submit_write(1), -SKEIN_ECLOSED);
    skein_gateway_deinit(&client.gateway);
    return sem_destroy(&client.answered);
}

/* ---- simulated ---- */

static uint64_t
poll_client(void *arg, struct skein_sim *sim, uint64_t now_ns)
{
    if (client.is_waiting)
        return SKEIN_NEVER;
    if (skein_sim_calm(sim) && client.sure >= WRITE_COUNT)
        return 0;
    if (submit_write((uint32_t)(now_ns / 1000 % 3) + 1) < 0)
        skein_sim_fail(sim, "a call was refused");
    return SKEIN_NEVER;
}

static void
fail_run(void *arg, struct skein_sim *sim, const char *why, const struct skein_command *command)
{
    skein_sim_fail(sim, "%s", why);
}

static struct skein_sim_result
simulate(void)
{
    const struct skein_binding_simulation simulation = {&machine, &client.gateway, skein_sim_run,
                                                        .poll = poll_client, .fail = fail_run};
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    options.seed = 1;
    options.faults = SKEIN_SIM_CRASH;
    options.faults_ns = UINT64_C(3000000000);
    assert_int_equal(skein_binding_simulate(&simulation, &options, &result), 0);
    return result;
}

static void
replicas_that_differ_fail_the_run(void **state)
{
    drift = 1;
    assert_non_null(strstr(simulate().why, "not deterministic"));
}

static void
an_unreadable_value_fails_the_run(void **state)
{
    is_unreadable = true;
    assert_non_null(strstr(simulate().why, "no total"));
}

static void
writes_survive_crashes(void **state)
{
    struct skein_sim_result result = simulate();
    assert_string_equal(result.why, "");
    assert_true(result.crashes > 0);
    assert_in_range(client.last_total, client.sure, client.sure + client.unknown);
}

/* ---- real ---- */

static void
count_in_table(void *table, const struct skein_command *command, struct skein_reply *reply,
               char out_why[512])
{
    uint64_t total = 0;
    skein_table_read(table, "total", 5, &total, sizeof total);
    total++;
    skein_table_write(table, "total", 5, &total, sizeof total);
    skein_reply_put(reply, &total, sizeof total);
}

static size_t
one_key(const void *row_key, size_t count, const void **out_key, char out_why[512])
{
    *out_key = "";
    return 0;
}

static const struct skein_binding_machine table_machine = {
    .name = "total", .apply = count_in_table, .query = count_in_table, .routing_key = one_key};

/* The node is partitioned meanwhile, after which a write takes another way. */
static void *
write_and_finish(void *arg)
{
    while (client.sure < 4 * WRITE_COUNT && submit_write(0) == 0)
        while (sem_wait(&client.answered) < 0)
            continue;
    skein_gateway_finish(&client.gateway);
    return NULL;
}

static uint16_t
start(void *arg, const char *listen, char out_why[512])
{
    if (pthread_create(&client.thread, NULL, write_and_finish, NULL) != 0)
        snprintf(out_why, 512, "no thread");
    return 0;
}

static void
stop(void *has_stopped)
{
    *(bool *)has_stopped = true;
}

static void
a_thread_writes_and_then_stops_the_node(void **state)
{
    bool has_stopped = false;
    const struct skein_binding_program program = {&table_machine, &client.gateway, &has_stopped,
                                                  start, stop};
    char dir[] = "/tmp/skein-binding-XXXXXX", command[64];
    char flags[][64] = {"total", "--node=1", "--shards=1",    "--segment-bytes=1M",
                        "",      "",         "--partitions=2"};
    char *argv[] = {flags[0], flags[1], flags[2], flags[3], flags[4], flags[5], flags[6], NULL};
    uint16_t port;
    int reservation = reserve_port(&port);
    assert_non_null(mkdtemp(dir));
    snprintf(flags[4], sizeof flags[4], "--data=%s/data", dir);
    snprintf(flags[5], sizeof flags[5], "--peers=1=127.0.0.1:%u", port);
    int status = skein_binding_main(&program, 7, argv);
    close(reservation);
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
    assert_int_equal(status, 0);
    assert_int_equal(pthread_join(client.thread, NULL), 0);
    assert_true(has_stopped);
    assert_in_range(client.last_total, 4 * WRITE_COUNT, 4 * WRITE_COUNT + client.unknown);
}

static void
a_missing_callback_is_named(void **state)
{
    struct skein_binding_machine lacking[] = {machine, machine, machine};
    const char *const names[] = {"query", "save", "callback on_timer"};
    lacking[0].query = lacking[2].on_timer = NULL;
    lacking[1].save = NULL;
    for (size_t i = 0; i < 3; i++) {
        const struct skein_binding_program program = {&lacking[i], &client.gateway, NULL, start,
                                                      stop};
        char why[SKEIN_WHY_BYTES_MAX];
        assert_int_equal(skein_binding_run(&program, NULL, 0, NULL, why), -SKEIN_EINVALID);
        assert_non_null(strstr(why, names[i]));
    }
    /* A description is of no use without the callbacks that read one. */
    const struct skein_binding_extras extras = {.description = "u8", .description_bytes = 2};
    const struct skein_binding_simulation simulation = {&machine, &client.gateway, skein_sim_run,
                                                        NULL,     poll_client,     fail_run};
    const struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    assert_int_equal(skein_binding_simulate_with(&simulation, &extras, NULL, &options, &result),
                     -SKEIN_EINVALID);
    assert_non_null(strstr(result.why, "encode_again"));
    /* A process may call this once, and a later test needs that. */
    const struct skein_binding_program program = {&machine, &client.gateway, NULL, start, stop};
    int status;
    pid_t child = fork();
    if (child == 0)
        _exit(skein_binding_main_with(&program, &extras, 1, (char *[]){(char[]){"total"}, NULL}));
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 1);
}

/* The Rust crate's tests send messages, and carry out their attempts. */
static void
only_a_command_sends_a_message(void **state)
{
    const struct skein_partition_request command = {.command = "a", .command_bytes = 1};
    assert_int_equal(skein_binding_send(&command, 1, &(struct skein_outbox_message){0}),
                     -SKEIN_EINVALID);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_client, close_client)

int
main(void)
{
    const struct CMUnitTest tests[] = {TEST(a_missing_callback_is_named),
                                       TEST(only_a_command_sends_a_message),
                                       TEST(replicas_that_differ_fail_the_run),
                                       TEST(an_unreadable_value_fails_the_run),
                                       TEST(writes_survive_crashes),
                                       TEST(a_thread_writes_and_then_stops_the_node)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
