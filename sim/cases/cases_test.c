/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the replica's own tests (tests/support/replica_cluster.h) also pass on a simulated machine.
 * There they wait for no real time, a seed replays them, and each case must free its memory and
 * close its files.
 *
 *     sim_cases_test NAME [FIRST_SEED [LAST_SEED]]
 *
 * SKEIN_TEST_FILTER chooses cases, and SKEIN_TEST_LOG shows the log.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/internal.h"
#include "sim/cases/cases.h"
#include "sim/world/net.h"

#define ROOT "/test"
#define FIRST_PORT 7101
#define LIFE_NS (3600 * SIM_SECOND)

#define ROW(name) {#name, cases_##name},
static const struct {
    const char *name;
    int (*run)(void);
} suites[] = {CASE_SUITES(ROW)};

/* The case in progress. */
static struct {
    uint64_t seed;
    struct sim_world world;
    struct test_cluster cluster;
    void (*fn)(struct test_cluster *cluster);
} run;

static void
on_log(void *owner, const char *line, uint64_t bytes)
{
    if (getenv("SKEIN_TEST_LOG"))
        fwrite(line, 1, bytes, stderr);
    test_log_add(line, bytes);
}

static int
machine_main(void *arg)
{
    skein_assert(skein_file_mkdir(ROOT, 0700) == 0);
    run.fn(&run.cluster);
    test_stop_all(&run.cluster);
    skein_assert(case_state.host->shard->running->shield_depth == 0);
    skein_assert(skein_shard_backend()->hurry_count == 0);
    return 0;
}

static void
on_machine_exit(struct sim_host *host, int result)
{
    sim_world_stop(host->world);
}

void
test_run(uint32_t count, void (*fn)(struct test_cluster *cluster))
{
    test_cluster_init(&run.cluster, ROOT, count);
    for (uint32_t i = 0; i < count; i++)
        run.cluster.peers[i].addr.port = (uint16_t)(FIRST_PORT + i);
    run.cluster.is_simulated = true;
    run.fn = fn;
    sim_world_open(&run.world, run.seed, NULL);
    sim_net_options(run.world.net)->tail_per_mille = 0;
    struct sim_host *host = sim_host_add(&run.world, sim_disk_open(&run.world));
    sim_disk_faults(host->disk)->is_steady = true;
    case_state = (struct case_state){.host = host};
    host->main_fn = machine_main;
    host->on_exit = on_machine_exit;
    host->sink.level = OBS_INFO;
    host->sink.write = on_log;
    sim_host_start(host);
    bool has_ended = sim_world_run(&run.world, LIFE_NS) && host->state == SIM_HOST_DOWN;
    size_t leaked_bytes = host->leaked_bytes, leaked_file_count = host->leaked_file_count;
    sim_world_close(&run.world);
    assert_true(has_ended);
    assert_int_equal(leaked_bytes, 0);
    assert_int_equal(leaked_file_count, 0);
}

void
test_prepare(void)
{
    /* main has done that */
}

int
main(int argc, char **argv)
{
    size_t at = 0;
    while (at < BASE_COUNT_OF(suites) && (argc < 2 || strcmp(suites[at].name, argv[1]) != 0))
        at++;
    if (at == BASE_COUNT_OF(suites)) {
        fprintf(stderr, "usage: sim_cases_test NAME [FIRST_SEED [LAST_SEED]]\n");
        return 2;
    }
    if (getenv("SKEIN_TEST_FILTER"))
        cmocka_set_test_filter(getenv("SKEIN_TEST_FILTER"));
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    uint64_t last = argc > 3 ? strtoull(argv[3], NULL, 10) : first;
    for (run.seed = first; run.seed <= last; run.seed++) {
        printf("replay: sim_cases_test %s %" PRIu64 "\n", argv[1], run.seed);
        fflush(stdout);
        /* The tests' static variables expect a fresh process. */
        int status = 0;
        pid_t child = run.seed < last ? fork() : 0;
        if (child == 0)
            return suites[at].run() != 0;
        if (child < 0 || waitpid(child, &status, 0) < 0 || status != 0)
            return 1;
    }
    return 0;
}
