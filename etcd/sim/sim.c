/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated cluster. A seed's low digits choose the topology, so that consecutive seeds
 * differ. */
#include "etcd/sim/sim.h"

#include "etcd/service/service.h"
#include "etcd/sim/client.h"
#include "skein/file.h"

#define TICK_MS 40u
#define ELECTION_TICKS 10u

struct run {
    struct skein_sim_options options;
    struct record *record;
};

/* The longest round trip between two nodes. One seed in six simulates distant nodes instead of a
 * LAN. */
static uint64_t
round_trip_ms(uint64_t seed)
{
    static const uint64_t distant_ms[] = {150, 700, 10, 400};
    return seed % 6 == 5 ? distant_ms[seed / 6 % ETCD_COUNT_OF(distant_ms)] : 0;
}

/* One seed in nine has slow disks. */
static uint64_t
sync_delay_ms(uint64_t seed)
{
    static const uint64_t delays_ms[] = {600, 100, 1000};
    return seed % 9 == 4 ? delays_ms[seed / 9 % ETCD_COUNT_OF(delays_ms)] : 0;
}

static bool
has_small_quota(uint64_t seed)
{
    return seed % 5 == 0;
}

static bool
has_memory_limit(uint64_t seed)
{
    return (seed % 4 == 3 || seed % 8 == 6) && !has_small_quota(seed);
}

/* The factor by which all times are stretched, so that the election timeout covers five round
 * trips and three syncs. */
static uint32_t
stretch_of(uint64_t seed)
{
    uint64_t needed_ms = round_trip_ms(seed) * 5 + sync_delay_ms(seed) * 3;
    return 1 + (uint32_t)(needed_ms / (ELECTION_TICKS * TICK_MS));
}

static void
place_nodes(struct skein_sim *sim, const struct skein_sim_options *options)
{
    uint64_t way_ns = round_trip_ms(options->seed) * MS_NS / 2;
    for (uint32_t a = 1; way_ns > 0 && a <= options->node_count; a++) {
        for (uint32_t b = a + 1; b <= options->node_count; b++) {
            uint64_t delay_ns = way_ns >> (client_one_in(2) ? 0 : client_draw(1, 10));
            skein_sim_slow(sim, a, b, delay_ns);
            skein_sim_slow(sim, b, a, delay_ns);
        }
    }
}

struct skein_sim_options
etcd_sim_options(uint64_t seed)
{
    uint64_t gap_ms = (seed % 3 + 1) * 700 * stretch_of(seed);
    return (struct skein_sim_options){.seed = seed,
                                      .node_count = seed % 7 == 0 ? 5 : 3,
                                      .faults = SKEIN_SIM_FAULTS_ALL,
                                      .faults_ns = 5000 * MS_NS * (1 + stretch_of(seed)),
                                      .fault_gap_ns_max = gap_ms * MS_NS};
}

/* Small limits make checkpoints, snapshots and progress reports frequent. */
static void
write_flags(const struct skein_sim_options *options, uint32_t number, struct model_text *out)
{
    uint32_t stretch = stretch_of(options->seed);
    model_say(out,
              "--preset testing --tick-ms %u --election-ticks %u --allow-plaintext --data etcd "
              "--listen 0.0.0.0:%d --allow-unauthenticated "
              "--command-timeout-ms %u --watch-progress-ms 400 --checkpoint-entries 60 "
              "--keep-log-bytes 0 --segment-bytes 256K",
              TICK_MS * stretch, ELECTION_TICKS, CLIENT_PORT, 800 * stretch);
    if (options->seed % 2 == 0)
        model_say(out, " --store lmdb --store-buffer-bytes 64K");
    if (has_small_quota(options->seed))
        model_say(out, " --quota-bytes 64K");
    model_say(out, " --node %u --peers ", number);
    for (uint32_t i = 1; i <= options->node_count; i++)
        model_say(out, "%s%u=10.0.0.%u:2380", i > 1 ? "," : "", i, i);
}

/* Returns the only node whose disk the simulator may corrupt or replace. */
static uint32_t
victim_of(const struct skein_sim_options *options)
{
    return (uint32_t)(options->seed / 3 % options->node_count) + 1;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    const struct run *run = arg;
    struct model_text flags = {0};
    struct etcd_service *service;
    char *argv[40], *rest, why[SKEIN_WHY_BYTES_MAX];
    int argc = 0;
    write_flags(&run->options, number, &flags);
    for (char *word = strtok_r(flags.text, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    if (has_memory_limit(run->options.seed))
        skein_sim_limit_memory(sim, number, NEIGHBOURS_LIMIT_BYTES);
    int rc = etcd_service_open(&service, argc, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    /* Act as the operator: move away a data directory that the node cannot repair. */
    if (rc == -SKEIN_ECORRUPT && number == victim_of(&run->options) && skein_sim_calm(sim))
        (void)!skein_file_rename("etcd", "etcd.damaged");
    if (rc == 0) {
        rc = skein_node_wait(etcd_service_node(service), why);
        etcd_service_close(service);
    }
    if (run->options.trace)
        fprintf(run->options.trace, "node %u has stopped: %s\n", number, why);
    return rc; /* the simulator restarts the node */
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    const struct run *run = arg;
    uint32_t count = run->options.node_count;
    for (uint32_t number = 1; number <= count; number++)
        if (number != victim_of(&run->options))
            skein_sim_protect_disk(sim, number);
    place_nodes(sim, &run->options);
    uint64_t seed = run->options.seed;
    const struct conditions conditions = {.node_count = count,
                                          .stretch = stretch_of(seed),
                                          .sync_delay_ns = sync_delay_ms(seed) * MS_NS,
                                          .has_memory_limit = has_memory_limit(seed)};
    return workload_run(sim, &conditions, run->record);
}

int
etcd_sim_run(const struct skein_sim_options *options, struct record *record,
             struct skein_sim_result *out_result)
{
    struct run run = {*options, record};
    run.options.node_main = node_main;
    run.options.workload_main = workload_main;
    run.options.arg = &run;
    if (options->time_ns_max == 0)
        run.options.time_ns_max = options->faults_ns + 130000 * MS_NS * stretch_of(options->seed);
    return skein_sim_run(&run.options, out_result);
}
