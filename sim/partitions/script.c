/* SPDX-License-Identifier: Apache-2.0 */
/* The machines on which scripts run, their oracles, and the steps that many scripts take. */
#include "sim/partitions/script.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "core/internal.h"
#include "sim/world/disk.h"
#include "sim/world/net.h"
#include "skein/log.h"

#define EPOCH_COUNT_MAX 4096u

struct script_state t;

static struct run {
    const struct script *script;
    uint64_t seed;
    bool is_done, shows_log;
    uint32_t map_checksums[EPOCH_COUNT_MAX]; /* by epoch */
    struct unsynced {
        const struct skein_fiber *fiber; /* whose next operation must be the sync */
        uint64_t since_ns;               /* 0: there is none */
    } unsynced[NODE_COUNT + 1];          /* a rename whose sync has not begun */
    char names[NODE_COUNT + 1][16];      /* of the cluster, as lent to each node while it opens */
    size_t log_bytes;
    char log[1 << 18];
} run;

static void
report(const char *why)
{
    printf("%s\nreplay: sim_partitions_test --log %s %" PRIu64 "\n", why, run.script->name,
           run.seed);
}

void
script_expect(bool holds, const char *what, const char *file, int line)
{
    char why[SKEIN_SIM_WHY_BYTES];
    if (holds)
        return;
    snprintf(why, sizeof why, "%.24s:%d: %.100s (%.110s)", strrchr(file, '/') + 1, line, what,
             t.why);
    if (!t.sim) {
        report(why);
        exit(1);
    }
    skein_sim_fail(t.sim, "%s", why);
    skein_shield(true);
    (void)!skein_sleep(SKEIN_NEVER);
}

/* ---- steps ---- */

uint64_t
soon(void)
{
    return skein_deadline_in(10 * SIM_SECOND);
}

void
pause_ms(uint64_t ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * SIM_MS));
}

void
increment_all(void)
{
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++) {
        uint64_t value = 0, begun_ns = skein_now_ns();
        ssize_t n = skein_partitions_write(t.node, &key, 1, &key, 1, &value, 8, soon());
        if (n < 0)
            snprintf(t.why, sizeof t.why, "%s in partition %u after %" PRIu64 " ms",
                     skein_error_name((int)n), owner_of(key)->id, ms_since(begun_ns));
        EXPECT(n == 8);
        EXPECT(value == ++t.counts[key]);
        if (skein_now_ns() - begun_ns > t.write_ns_max)
            t.write_ns_max = skein_now_ns() - begun_ns;
    }
}

uint64_t
settle(uint32_t node_count)
{
    uint64_t begun_ns = skein_now_ns(), epoch;
    do {
        epoch = t.status.epoch;
        increment_all();
        list();
    } while (!t.status.settled || t.status.node_count != node_count || t.status.epoch != epoch);
    return skein_now_ns() - begun_ns;
}

uint32_t
holds(uint32_t number)
{
    return partition_map_holds(partition_api_shard(t.node)->map, number);
}

void
drain(uint32_t number)
{
    EXPECT(skein_partitions_set_use(t.node, number, SKEIN_PARTITION_DRAIN, soon(), t.why) == 0);
}

uint32_t
count_replicas(enum replica_report_state state)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_reports replica_reports;
    uint32_t count = 0;
    replica_reports_collect(shard, map, REPLICA_REPORTS_ALL, &replica_reports);
    for (size_t i = 0; i < replica_reports.count; i++)
        count += replica_reports.list[i].state == state && !replica_reports.list[i].is_root;
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return count;
}

void
await_verdicts(void)
{
    while (count_replicas(REPLICA_REPORT_UNLISTED) > 0)
        pause_ms(100);
}

uint64_t
in_ms(uint64_t ms)
{
    return skein_deadline_in(ms * SIM_MS);
}

uint64_t
ms_since(uint64_t begun_ns)
{
    return (skein_now_ns() - begun_ns) / SIM_MS;
}

void
set_running(uint32_t number, bool wanted)
{
    struct script_node *node = &t.nodes[number];
    node->failure = 0;
    for (node->wanted = wanted; node->running != node->wanted;)
        pause_ms(10);
}

void
isolate(uint32_t number)
{
    for (uint32_t other = 1; other <= NODE_COUNT; other++) {
        sim_net_block(t.sim->world.net, number, other, other != number);
        sim_net_block(t.sim->world.net, other, number, other != number);
    }
}

void
heal(void)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_net_heal(t.sim->world.net);
    mem_arena_set_current(arena);
}

uint64_t
read_counter(uint8_t key)
{
    uint64_t value = 0;
    EXPECT(skein_partitions_read(t.node, &key, 1, &key, 1, &value, 8, soon()) == 8);
    return value;
}

/* The voters come first, then the read replicas. All members vote on the root's keys. */
static void
check_listed(struct partition_map *map, const struct skein_partition_info *info)
{
    struct partition *partition = partition_map_find(map, info->id);
    EXPECT(info->voter_count > 0 && info->voter_count <= info->node_count);
    for (uint32_t i = 0; i < info->node_count; i++) {
        const struct partition_holder *holder = partition_holder(partition, info->nodes[i]);
        uint8_t role = i < info->voter_count ? PARTITION_VOTER : PARTITION_LEARNER;
        EXPECT(partition_is_home(map, partition)
                   ? role == PARTITION_VOTER && info->nodes[i] <= ROOT_COUNT
                   : holder && holder->role == role);
    }
}

void
list(void)
{
    EXPECT(skein_partitions_list(t.node, &t.status, t.all, PARTITIONS_MAX, soon()) == 0);
    struct partition_map *map = partition_api_shard(t.node)->map;
    EXPECT(map->epoch >= t.status.epoch); /* a node routes by the newest map that it has read */
    for (uint32_t i = 0; i < t.status.partition_count && i < PARTITIONS_MAX; i++)
        if (map->epoch == t.status.epoch)
            check_listed(map, &t.all[i]);
}

struct partition *
owner_of(uint8_t key)
{
    const struct partition_map *map = partition_api_shard(t.node)->map;
    struct partition_bound position = partition_position(map->scheme, &key, 1);
    return partition_map_owner(map, &position);
}

struct replica *
replica_on(uint32_t number, uint32_t partition)
{
    struct skein_partitions *handle = t.nodes[number].handle;
    struct partition_host *host = handle ? partition_api_shard(handle)->host : NULL;
    for (unsigned i = 0; host && i < host->shard_count; i++)
        if (partition_local(host->shards[i], partition))
            return partition_local(host->shards[i], partition);
    return NULL;
}

uint32_t
leader_of(uint32_t partition)
{
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        if (replica_on(number, partition) && replica_leads(replica_on(number, partition)))
            return number;
    return 0;
}

void
await_leaders(void)
{
    uint64_t begun_ns = skein_now_ns();
    list();
    for (uint32_t i = 0; i < t.status.partition_count; i++)
        for (; leader_of(t.all[i].id) != t.all[i].nodes[0]; pause_ms(50))
            EXPECT(ms_since(begun_ns) < 8000);
    pause_ms(100);
}

int
script_on(uint32_t number, void (*job)(struct skein_partitions *node))
{
    for (t.nodes[number].job = job; t.nodes[number].job;)
        pause_ms(10);
    return t.result;
}

/* ---- the log ---- */

static void
keep_line(void *owner, const char *line, uint64_t bytes)
{
    if (run.shows_log)
        fwrite(line, 1, bytes, stdout);
    if (run.log_bytes + bytes >= sizeof run.log)
        script_forget_log();
    memcpy(run.log + run.log_bytes, line, bytes);
    run.log[run.log_bytes += bytes] = '\0';
}

void
script_forget_log(void)
{
    run.log[run.log_bytes = 0] = '\0';
}

uint32_t
script_logged(const char *text)
{
    uint32_t count = 0;
    for (const char *at = run.log; (at = strstr(at, text)); at++)
        count++;
    return count;
}

/* ---- maps ---- */

static void
check_partition(const struct partition_map *map, const struct partition *one)
{
    EXPECT(one->id < map->next_id && (one->holder_count == 0) == partition_is_home(map, one));
    EXPECT(one->recovering ? one->moving : !one->starts_empty);
    for (uint32_t i = 0; i < one->holder_count; i++) {
        const struct partition_holder *holder = &one->holders[i];
        EXPECT(holder->since >= 1 && holder->since <= map->epoch);
        EXPECT(one->moving || holder->role != PARTITION_LEAVING);
        EXPECT(!one->recovering || holder->role == (i ? PARTITION_LEAVING : PARTITION_VOTER));
        EXPECT(partition_map_node(map, holder->node) != NULL);
    }
    EXPECT(one->holder_count == 0 || one->holders[0].role == PARTITION_VOTER);
}

void
script_check_map(const struct partition_map *map)
{
    double share = 0;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        check_partition(map, one);
        EXPECT(!partition_is_empty(map, one) || partition_is_home(map, one));
        share += partition_share(map, one);
    }
    EXPECT(share > 0.999999 && share < 1.000001);
    EXPECT(partition_map_owning_count(map) <= map->count_max);
    EXPECT(map->split.pending || !map->split.begun);
    if (!map->split.pending)
        return;
    const struct partition *parent = partition_map_owner(map, &map->split.child.start);
    check_partition(map, &map->split.child);
    EXPECT(parent->id == map->split.parent && parent->generation == map->split.child.generation);
    EXPECT(!parent->moving && !parent->pruning && map->split.child.id == map->next_id - 1);
}

static void
watch_map(const struct partition_map *map, uint32_t *epoch)
{
    struct wire_writer out = {0};
    if (!map || map->epoch == *epoch)
        return;
    EXPECT(map->epoch > *epoch && map->epoch < EPOCH_COUNT_MAX);
    script_check_map(map);
    partition_map_encode(&out, map);
    uint32_t checksum = crc32c(0, out.data, out.count);
    uint32_t *known = &run.map_checksums[ *epoch = map->epoch];
    EXPECT(*known == 0 || *known == checksum);
    *known = checksum;
    wire_writer_deinit(&out);
}

static void
check_shard(struct partition_shard *shard)
{
    /* Ids begin at random, so that a reply to an earlier process matches no call. */
    EXPECT(shard->last_call_id > UINT32_MAX && shard->reported_ns <= skein_now_ns());
    list_for_each (link, &shard->part_replicas) {
        const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        const struct partition *child = &shard->map->split.child;
        if (part_replica_partition(part_replica, shard->map) == child)
            EXPECT(part_replica->fence_generation == child->generation + 1);
        /* A replica that was reopened has to show again that it has caught up. */
        EXPECT(!part_replica->replica || !part_replica->currency.proven_ns ||
               part_replica->currency.proven_ns >= part_replica->opened_ns);
    }
    for (uint32_t i = 0; i < MESH_BUCKETS; i++)
        list_for_each (link, &shard->mesh.peers[i]) {
            uint32_t number = LIST_ENTRY(link, struct mesh_peer, link)->queues[0].target;
            EXPECT(number >= 1 && number <= STRANGER);
        }
}

/* ---- disks ---- */

static uint32_t
own_number(void)
{
    for (uint32_t number = 1;; number++) {
        const struct sim_host *host = host_of(number);
        for (unsigned i = 0; i < host->shard_count; i++)
            if ((i ? host->others[i - 1].shard : host->shard) == shard_self())
                return number;
    }
}

/* A replica's directory must not get its former name back after a power loss. */
static uint64_t
watch_syncs(void *owner, const struct backend_op *op)
{
    static const char folder[] = "data/partitions/";
    uint32_t number = own_number();
    struct unsynced *unsynced = &run.unsynced[number];
    if (unsynced->fiber == skein_fiber_self() && op->kind != BACKEND_OPEN)
        *unsynced =
            (struct unsynced){.since_ns = op->kind == BACKEND_SYNC ? 0 : unsynced->since_ns};
    if (!op->path || strncmp(op->path, folder, sizeof folder - 1) != 0)
        return 0;
    const char *name = op->path + sizeof folder - 1;
    if (op->kind == BACKEND_RENAME && isdigit((uint8_t)name[0]) && !strchr(name, '/') &&
        exists(number, op->path))
        *unsynced = (struct unsynced){skein_fiber_self(), skein_now_ns()};
    return 0;
}

/* ---- the machines ---- */

static void
script_main(void *arg)
{
    run.script->run();
    EXPECT(skein_fiber_self()->shield_depth == 0);
    heal();
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        t.nodes[number].wanted = false;
    run.is_done = true;
}

static void
check_leaks(const struct sim_host *host)
{
    if (host->leaked_bytes > 0 || host->leaked_file_count > 0)
        skein_sim_fail(t.sim, "node %u has kept %zu bytes and %zu files", host->number,
                       host->leaked_bytes, host->leaked_file_count);
}

static void
before_restart(struct user_node *node)
{
    check_leaks(node->host);
    node->host->shard_count = node->host->shard_count % 3 + 1;
}

static void
do_damage(struct script_node *own, struct sim_disk *disk)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    if (own->damage == DAMAGE_WIPE)
        sim_disk_wipe(disk);
    if (own->damage == DAMAGE_CORRUPT)
        sim_partitions_corrupt(disk);
    own->damage = DAMAGE_NONE;
    mem_arena_set_current(arena);
}

static void
serve(struct script_node *own, struct skein_partitions *node)
{
    struct skein_scope scope;
    uint32_t epoch = 0;
    EXPECT(skein_fiber_self()->shield_depth == 0);
    own->handle = node;
    own->running = true;
    skein_scope_init(&scope);
    if (own == &t.nodes[1]) {
        t.node = node;
        EXPECT(skein_spawn(&scope, "script", script_main, NULL, SKEIN_STACK_LARGE) == 0);
    }
    EXPECT(!strstr(own->why, skein_error_text(0)));
    snprintf(own->why, sizeof own->why, UNTOUCHED);
    for (; own->wanted && (own->failure = skein_partitions_failure(node, own->why)) == 0;
         pause_ms(20)) {
        struct partition_host *host = partition_api_shard(node)->host;
        uint32_t number = host->options.replica.node;
        EXPECT(strcmp(own->why, UNTOUCHED) == 0);
        EXPECT(!run.unsynced[number].since_ns || ms_since(run.unsynced[number].since_ns) < 100);
        watch_map(partition_api_shard(node)->map, &epoch);
        EXPECT(!host->wants_whole_map); /* every delta fits */
        for (unsigned i = 0; i < host->shard_count; i++)
            check_shard(host->shards[i]);
        if (own->job)
            own->job(node);
        own->job = NULL;
    }
    own->handle = NULL;
    if (own->failure && !own->may_fail)
        return;
    skein_scope_join(&scope);
    uint64_t begun_ns = skein_now_ns();
    skein_partitions_stop(node, own->stops_at_once ? begun_ns : soon());
    own->stop_ms = ms_since(begun_ns);
}

static void
adjust(struct skein_partitions_options *options)
{
    char *name = run.names[options->replica.node];
    snprintf(name, sizeof run.names[0], "%s", options->replica.cluster_name);
    options->replica.cluster_name = name;
    if (run.script->adjust)
        run.script->adjust(options);
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct script_node *own = &t.nodes[number];
    struct skein_partitions_options options = {.scheme = run.script->scheme, .policy = t.policy};
    struct skein_partitions *node;
    t.sim = sim;
    sim->before_restart = before_restart;
    while (!own->wanted)
        pause_ms(50);
    do_damage(own, sim->nodes[number - 1].host->disk);
    sim_disk_faults(disk_of(number))->delay = watch_syncs;
    run.unsynced[number] = (struct unsynced){0};
    own->why[0] = '\0';
    if (own->spare_fiber_count)
        shard_self()->fiber_count_max = shard_self()->fiber_count + own->spare_fiber_count;
    own->failure = sim_partitions_open_with(&node, number, ROOT_COUNT, options, adjust, own->why);
    run.names[number][0]++;
    if (own->failure == 0)
        serve(own, node);
    if (own->failure && !own->may_fail)
        skein_sim_fail(sim, "node %u has failed: %.200s", number, own->why);
    own->wanted &= !own->failure;
    own->running = false;
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        while (!run.is_done || t.nodes[number].running)
            pause_ms(100);
    pause_ms(100);
    for (uint32_t i = 0; i < NODE_COUNT; i++)
        check_leaks(sim->nodes[i].host);
    return 0;
}

bool
script_perform(const struct script *script, uint64_t seed, bool shows_log)
{
    struct skein_sim_options options = {.seed = seed,
                                        .node_count = NODE_COUNT,
                                        .shard_count = 2,
                                        .node_main = node_main,
                                        .workload_main = workload_main,
                                        .faults_ns = 400 * SIM_SECOND, /* a script heals its own */
                                        .time_ns_max = 400 * SIM_SECOND};
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    struct skein_sim_result result;
    memset(&run, 0, sizeof run);
    run.script = script;
    run.seed = seed;
    run.shows_log = shows_log;
    t = (struct script_state){.policy = script->policy};
    prng_init(&t.random, seed);
    if (script->needs_no_cluster) {
        script->run();
        return true;
    }
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        t.nodes[number].wanted = true;
    sink.write = keep_line;
    sink.lines_per_second = 0;
    struct skein_log_sink *previous = skein_log_set_sink(&sink);
    int rc = skein_sim_run(&options, &result);
    skein_log_set_sink(previous);
    skein_assert(rc == 0);
    if (result.verdict != SKEIN_SIM_PASSED)
        report(result.why);
    return result.verdict == SKEIN_SIM_PASSED;
}
