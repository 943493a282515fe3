/* SPDX-License-Identifier: Apache-2.0 */
/* Baseline of 0.1.0, never to be edited: the simulator and the checker of histories. A durable
 * register passes, one that does not sync is caught, and a seed repeats itself (its hash may differ
 * between releases). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <skein/core.h>
#include <skein/linear.h>
#include <skein/sim.h>
#define CHECK(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #x), exit(1)))
#define SECOND 1000000000ull

static int
server(struct skein_sim *sim, uint32_t node, void *flags)
{
    struct skein_addr addr = skein_sim_addr(node, 7000);
    int listener = skein_socket_listen(&addr, 16);
    int file = skein_file_open("/register", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0644);
    CHECK(skein_shard_count() == 2);
    if (listener < 0 || file < 0 || skein_file_sync(file, 0) < 0 ||
        skein_file_sync_directory("/") < 0)
        return 1;
    for (int client; (client = skein_socket_accept(listener, &addr, SKEIN_NEVER)) >= 0;
         skein_close(client)) {
        char c; /* '?' reads, a letter is written */
        if (skein_socket_recv(client, &c, 1, skein_deadline_in(SECOND)) != 1)
            continue;
        if (c != '?' && skein_file_pwrite(file, &c, 1, 0, *(uint32_t *)flags) < 0)
            return 1;
        ssize_t n = skein_file_pread(file, &c, 1, 0);
        if (n < 0)
            return 1;
        if (skein_socket_send(client, n && c ? &c : "-", 1, SKEIN_NEVER) < 0)
            continue;
    }
    return 1;
}

static int
workload(struct skein_sim *sim, void *arg)
{
    struct skein_linear_history *history = skein_linear_open(0);
    struct skein_linear_value none = SKEIN_LINEAR_ABSENT, key = {"k", 1};
    struct skein_addr addr = skein_sim_addr(1, 7000);
    for (uint32_t i = 0, calm = 0; calm < 10; i++) {
        bool read = skein_random() % 2;
        char c = read ? '?' : 'a' + i % 26, answer;
        size_t op = skein_linear_call(history, i, read ? SKEIN_LINEAR_READ : SKEIN_LINEAR_WRITE,
                                      key, read ? none : (struct skein_linear_value){&c, 1}, none,
                                      skein_now_ns());
        int h = skein_socket_connect(&addr, skein_deadline_in(SECOND));
        if (h < 0)
            skein_linear_fail(history, op);
        else if (skein_socket_send(h, &c, 1, skein_deadline_in(SECOND)) < 0 ||
                 skein_socket_recv(h, &answer, 1, skein_deadline_in(SECOND)) != 1)
            skein_linear_unknown(history, op);
        else {
            skein_linear_ok(history, op, read,
                            answer == '-' ? none : (struct skein_linear_value){&answer, 1},
                            skein_now_ns());
            calm += skein_sim_calm(sim);
        }
        if (h >= 0)
            skein_close(h);
        (void)skein_sleep(skein_deadline_in(SECOND / 20));
    }
    struct skein_linear_options o = {
        .model = skein_linear_model_find("store"), .step_count_max = 0, .explain = true};
    struct skein_linear_result result;
    CHECK(skein_linear_checked_count(history) >= 10 && skein_linear_op_count(history) >= 10);
    if (skein_linear_check(history, &o, &result) != SKEIN_LINEAR_OK)
        skein_sim_fail(sim, "lost %d", 1);
    skein_linear_result_deinit(&result);
    skein_linear_close(history);
    return 0;
}
static int
stuck(struct skein_sim *sim, void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static struct skein_sim_result
simulate(uint64_t seed, uint32_t flags, int (*work)(struct skein_sim *, void *))
{
    struct skein_sim_options o = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result r;
    char why[SKEIN_SIM_WHY_BYTES];
    o.seed = seed;
    o.node_count = 1;
    o.shard_count = 2;
    o.node_main = server;
    o.workload_main = work;
    o.arg = &flags;
    o.faults = SKEIN_SIM_CRASH | SKEIN_SIM_PAUSE | SKEIN_SIM_DELAY | SKEIN_SIM_ISOLATE;
    o.always.late = 5;
    o.faults_ns = 20 * SECOND;
    o.latency_ns_max = SECOND / 1000;
    o.time_ns_max = 200 * SECOND;
    o.trace = NULL;
    CHECK(skein_sim_set(&o, "no-such=1", why) == -SKEIN_EINVALID);
    CHECK(skein_sim_set(&o, "power-loss=40,rot=off,loss=5%,fault-gap-ms=800", why) == 0 &&
          (o.faults & SKEIN_SIM_POWER_LOSS));
    CHECK(skein_sim_run(&o, &r) == 0);
    return r;
}

int
main(void)
{
    uint64_t caught = 0, crashes = 0;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct skein_sim_result good = simulate(seed, SKEIN_FILE_DSYNC, workload),
                                bad = simulate(seed, 0, workload);
        CHECK(good.verdict == SKEIN_SIM_PASSED && good.simulated_ns >= 20 * SECOND &&
              good.event_count > 0);
        CHECK(good.trace_hash == simulate(seed, SKEIN_FILE_DSYNC, workload).trace_hash);
        caught += bad.verdict == SKEIN_SIM_SAFETY && strstr(bad.why, "lost 1");
        crashes += good.crashes;
    }
    CHECK(caught > 0 && crashes > 0 && simulate(1, 0, stuck).verdict == SKEIN_SIM_LIVENESS);
    static const char stale[] = "{:process 0, :type :invoke, :f :write, :value 1}\n{:process 0, "
                                ":type :ok, :f :write, :value 1}\n"
                                "{:process 1, :type :invoke, :f :read, :value nil}\n{:process 1, "
                                ":type :ok, :f :read, :value 2}\n";
    struct skein_linear_history *history = skein_linear_open(1 << 20);
    struct skein_linear_options o = {0};
    char why[256];
    CHECK(skein_linear_read(history, stale, sizeof stale - 1, NULL, &o.model, why) == 0);
    CHECK(skein_linear_check(history, &o, NULL) == SKEIN_LINEAR_VIOLATION);
    skein_linear_close(history);
    return 0;
}
