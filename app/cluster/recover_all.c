/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster recover-partition all sends one recovery request for each partition that has no
 * leader. The node that gets a request checks the partition again, so a partition that was only in
 * an election is left alone. */
#include <inttypes.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "base/mem.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define PAUSE_NS (200 * MS_NS)
/* The number of concurrent requests. Each request first waits seconds for the nodes that are
 * down. */
#define WORKER_COUNT 16

struct lost_partition {
    int64_t id;
    bool serves;
    struct manage_result order;
};

struct recovery {
    struct cluster *cluster;
    uint32_t count, ordered_count;
    struct lost_partition lost[SKEIN_PARTITION_COUNT_MAX];
};

/* Whether the partition serves requests. The map still names a leader that has just died, so a
 * replica must also be "current", which it is only if a majority answers. */
static bool
serves(const json_t *map, const json_t *partition)
{
    int64_t id = admin_integer(partition, "id");
    if (!admin_integer(partition, "leader") || cluster_field_is(partition, "state", "recovering"))
        return false;
    cluster_for_each (replica, map, "replicas")
        if (admin_integer(replica, "partition") == id &&
            cluster_field_is(replica, "state", "current"))
            return true;
    return false;
}

/* Whether the recovery request was certainly refused. A request without a reply may have been
 * executed, so the command waits for that partition, but never repeats the request. */
static bool
was_refused(const struct lost_partition *lost)
{
    return lost->order.status >= 300 && lost->order.status != 504;
}

static void
give_orders(void *arg)
{
    struct recovery *recovery = arg;
    const struct cluster *cluster = recovery->cluster;
    while (recovery->ordered_count < recovery->count) {
        struct lost_partition *lost = &recovery->lost[recovery->ordered_count++];
        json_t *args = json_pack("{s:I}", "partition", (json_int_t)lost->id);
        json_decref(manage_ask_within(cluster->leader_at, "recover-partition", args, &lost->order,
                                      CLUSTER_ORDER_NS, SKEIN_NEVER));
        json_decref(args);
    }
}

/* Notes which partitions serve in @map. **Returns** how many are still awaited. */
static uint32_t
note_progress(struct recovery *recovery, const json_t *map)
{
    uint32_t awaited_count = 0;
    for (uint32_t i = 0; i < recovery->count; i++) {
        struct lost_partition *lost = &recovery->lost[i];
        cluster_for_each (partition, map, "partitions")
            if (admin_integer(partition, "id") == lost->id)
                lost->serves |= serves(map, partition);
        awaited_count += !lost->serves && !was_refused(lost);
    }
    return awaited_count;
}

/* --timeout-ms limits the time without progress, because there may be a thousand partitions. */
static void
await_leaders(struct recovery *recovery)
{
    struct cluster *cluster = recovery->cluster;
    uint32_t fewest_count = recovery->count;
    cluster->deadline_ns = skein_deadline_in(cluster->options.timeout_ns);
    while (fewest_count > 0 && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0 &&
           cluster_keeps_waiting(cluster, PROGRESS_CATCHING_UP)) {
        json_t *map;
        uint32_t awaited_count = fewest_count;
        if (cluster_fetch_map(cluster, &map) == 0 && admin_is_true(map, "current"))
            awaited_count = note_progress(recovery, map);
        json_decref(map);
        if (awaited_count < fewest_count) {
            fewest_count = awaited_count;
            cluster->deadline_ns = skein_deadline_in(cluster->options.timeout_ns);
        }
    }
    progress_bar_clear(&cluster->wait.bar);
}

static int
report(const struct recovery *recovery)
{
    struct cluster *cluster = recovery->cluster;
    uint32_t failed_count = 0;
    for (uint32_t i = 0; i < recovery->count; i++) {
        const struct lost_partition *lost = &recovery->lost[i];
        if (lost->serves)
            continue;
        failed_count++;
        fprintf(stderr, "skein cluster: partition %" PRId64 ": %s\n", lost->id,
                lost->order.why[0] ? lost->order.why : "no leader within --timeout-ms");
    }
    if (failed_count > 0) {
        snprintf(cluster->note, sizeof cluster->note,
                 "%u of %u partitions were not recovered; see skein cluster recover-partition "
                 "PARTITION",
                 failed_count, recovery->count);
        return cluster_failed(cluster);
    }
    snprintf(cluster->note, sizeof cluster->note, "every partition serves; %u had no leader",
             recovery->count);
    cluster_print_result(cluster, "done", cluster->note);
    return 0;
}

static int
ask_for_consent(const struct recovery *recovery, json_t *map)
{
    if (recovery->cluster->options.json)
        cluster_print_json(map);
    else
        cluster_print_replicas(map, false);
    fflush(stdout);
    if (recovery->count == 0) {
        fprintf(stderr, "skein cluster: partitions without a leader: 0, so there is nothing to "
                        "recover\n");
        return FLAGS_EXIT_USAGE;
    }
    fprintf(stderr,
            "skein cluster: partitions without a leader: %u. Each would lose every write that its "
            "best replica lacks; if the other replicas cannot return, confirm with --accept-loss\n",
            recovery->count);
    return FLAGS_EXIT_USAGE;
}

static int
recover(struct recovery *recovery)
{
    struct skein_scope workers;
    skein_scope_init(&workers);
    /* Ignore a failure to spawn a worker. This fiber sends requests too, so only time is lost. */
    for (uint32_t i = 1; i < WORKER_COUNT && i < recovery->count; i++)
        (void)!skein_spawn(&workers, "recover", give_orders, recovery, SKEIN_STACK_LARGE);
    give_orders(recovery);
    skein_scope_join(&workers);
    await_leaders(recovery);
    return report(recovery);
}

int
cluster_recover_all(struct cluster *cluster)
{
    json_t *map = cluster_await_current_map(cluster);
    if (!map)
        return 1;
    struct recovery *recovery = mem_zalloc(sizeof *recovery);
    recovery->cluster = cluster;
    cluster_for_each (partition, map, "partitions")
        if (!serves(map, partition) && recovery->count < BASE_COUNT_OF(recovery->lost))
            recovery->lost[recovery->count++].id = admin_integer(partition, "id");
    if (recovery->count > 0)
        cluster_show_fatal_entries(cluster);
    int status = cluster->options.accept_loss ? recover(recovery) : ask_for_consent(recovery, map);
    mem_free(recovery);
    json_decref(map);
    return status;
}
