/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The same service on three simulated machines that crash, lose power and are cut off, while it
 * splits into partitions. Every job whose addition was acknowledged must still be there.
 *
 *   cc -o simulate simulate.c service.c queue.c $(pkg-config --cflags --libs skein-sim)
 *   ./simulate [FIRST_SEED [COUNT]]
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "queue.h"
#include "skein/core.h"
#include "skein/http_client.h"
#include "skein/sim.h"

#define QUEUE_COUNT 8

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    char flags[][64] = {"",
                        "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
                        "--data=jobs",
                        "--listen=0.0.0.0:7001",
                        "--allow-plaintext",
                        "--allow-unauthenticated",
                        "--partitions=3",
                        "--preset=testing"};
    char *argv[] = {flags[0], flags[1], flags[2], flags[3], flags[4], flags[5], flags[6], flags[7]};
    char why[SKEIN_WHY_BYTES_MAX];
    struct service service;
    struct skein_node_options options = queue_service(&service);
    struct skein_node *node;
    options.env_prefix = NULL; /* the real environment is no part of a simulation */
    snprintf(flags[0], sizeof flags[0], "--node=%u", number);
    int rc = skein_node_open(&node, &options, 8, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    if (rc < 0)
        return rc; /* a disk fault; the machine starts the node again */
    rc = skein_node_wait(node, why);
    skein_node_close(node);
    return rc;
}

/* Asks one node after another until the answer is 200. Returns the number in its body. */
static long
ask(struct skein_http_client *client, const char *method, unsigned queue, long job)
{
    for (;; skein_sleep(skein_deadline_in(SKEIN_SECOND / 10))) {
        char url[64];
        const char *body;
        struct skein_http_exchange *x;
        snprintf(url, sizeof url, "http://10.0.0.%u:7001/q%u?job=%ld",
                 (unsigned)(skein_random() % 3) + 1, queue, job);
        const struct skein_http_request request = {method, url, .body = "work",
                                                   .body_bytes = job < 0 ? 0 : 4};
        uint64_t deadline_ns = skein_deadline_in(2 * SKEIN_SECOND);
        if (skein_http_fetch(client, &request, &x, deadline_ns) < 0)
            continue;
        bool done =
            skein_http_status(x) == 200 && skein_http_body(x, &body, NULL, deadline_ns) == 0;
        long number = done ? strtol(body, NULL, 10) : 0;
        skein_http_close(x);
        if (done)
            return number;
    }
}

static int
run_client(struct skein_sim *sim, void *arg)
{
    struct skein_http_client *client = NULL;
    long added[QUEUE_COUNT] = {0};
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_http_client_open_why(&client, NULL, why);
    for (unsigned i = 0; rc == 0 && (!skein_sim_calm(sim) || i < 4 * QUEUE_COUNT); i++) {
        ask(client, "PUT", i % QUEUE_COUNT, added[i % QUEUE_COUNT]++);
        skein_sleep(skein_deadline_in(SKEIN_SECOND / 20));
    }
    for (unsigned queue = 0; rc == 0 && queue < QUEUE_COUNT; queue++) {
        long count = ask(client, "GET", queue, -1);
        if (count != added[queue])
            skein_sim_fail(sim, "q%u has %ld of %ld jobs", queue, count, added[queue]);
    }
    skein_http_client_close(client);
    return rc;
}

int
main(int argc, char **argv)
{
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t end = seed + (argc > 2 ? strtoull(argv[2], NULL, 10) : 1);
    bool failed = false;
    for (; seed < end; seed++) {
        struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
        struct skein_sim_result result;
        options.seed = seed;
        options.shard_count = 2;
        options.faults_ns = 10 * SKEIN_SECOND;
        options.node_main = run_node;
        options.workload_main = run_client;
        if (skein_sim_run(&options, &result) < 0)
            return 64;
        printf("seed %llu: %s%s; %u crashes, trace %016llx\n", (unsigned long long)seed,
               result.verdict ? "failed: " : "passed", result.why, (unsigned)result.crashes,
               (unsigned long long)result.trace_hash);
        failed |= result.verdict != SKEIN_SIM_PASSED;
    }
    return failed;
}
