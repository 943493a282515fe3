/* SPDX-License-Identifier: Apache-2.0 */
/* Steps of scripts that look into other nodes, or put a partition on data nodes. */
#include "core/internal.h"
#include "sim/partitions/script.h"
#include "sim/world/disk.h"
#include "sim/world/net.h"

struct sim_host *
host_of(uint32_t number)
{
    return t.sim->nodes[number - 1].host;
}

struct sim_disk *
disk_of(uint32_t number)
{
    return host_of(number)->disk;
}

const char *
path_of(uint32_t id, uint32_t since, const char *suffix)
{
    static char paths[4][96];
    static unsigned turn;
    char *path = paths[turn++ % BASE_COUNT_OF(paths)];
    snprintf(path, sizeof paths[0], "data/partitions/%u-%u%s", id, since, suffix);
    return path;
}

bool
exists(uint32_t number, const char *path)
{
    struct skein_stat stat;
    return sim_disk_stat(disk_of(number), path, &stat) == 0;
}

void
put_path(uint32_t number, const char *from, const char *path, bool is_folder)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct sim_inode *file = NULL;
    int rc = from        ? sim_disk_rename(disk_of(number), from, path)
             : is_folder ? sim_disk_mkdir(disk_of(number), path)
                         : sim_disk_lookup(disk_of(number), path,
                                           SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, &file);
    if (file)
        sim_disk_release(disk_of(number), file, false);
    mem_arena_set_current(arena);
    EXPECT(rc == 0);
}

void
copy_file(const char *from, const char *to)
{
    static uint8_t data[16 << 10];
    int source = skein_file_open(from, SKEIN_FILE_RDWR, 0);
    int target = skein_file_open(to, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    ssize_t n = skein_file_pread(source, data, sizeof data, 0);
    EXPECT(n > 0 && (size_t)n < sizeof data &&
           skein_file_pwrite(target, data, (size_t)n, 0, 0) == 0);
    skein_close(source);
    skein_close(target);
}

struct partition_shard *
shard_of(uint32_t number)
{
    struct partition_host *host = partitions_of(number);
    return host->shards[partition_shard_of(host, owner_of(0)->lane)];
}

uint32_t
since_of(uint32_t number)
{
    return partition_holder(owner_of(0), number)->since;
}

struct replica_report
replica_report_of(uint32_t id, uint32_t number, enum replica_report_state state)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_report found = {0};
    struct replica_reports replica_reports;
    replica_reports_collect(shard, map, id, &replica_reports);
    for (size_t i = replica_reports.count; i-- > 0;)
        if (replica_reports.list[i].node == number && replica_reports.list[i].state == state)
            found = replica_reports.list[i];
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    EXPECT(found.node == number && found.partition == id && !found.is_root);
    return found;
}

void
await_failure(uint32_t number, int code, const char *text)
{
    for (uint64_t begun_ns = skein_now_ns(); t.nodes[number].running; pause_ms(20))
        EXPECT(ms_since(begun_ns) < 2000);
    snprintf(t.why, sizeof t.why, "%s", t.nodes[number].why);
    EXPECT(t.nodes[number].failure == code && strstr(t.why, text));
    t.nodes[number].may_fail = false;
}

void
restart_failing(uint32_t number, int code, const char *text)
{
    t.nodes[number].may_fail = true;
    set_running(number, true);
    await_failure(number, code, text);
}

void
cut(uint32_t from, uint32_t to)
{
    sim_net_block(t.sim->world.net, from, to, true);
    sim_net_block(t.sim->world.net, to, from, true);
}

static struct {
    struct sim_event event;
    bool loses_power;
} crash;

static void
on_crash(struct sim_event *event)
{
    struct user_node *node = event->owner;
    t.nodes[node->number].handle = NULL;
    t.nodes[node->number].running = false;
    user_node_crash(node, crash.loses_power, 0);
}

void
crash_in(uint32_t number, uint64_t delay_ns, bool loses_power)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    crash.event = (struct sim_event){.fire = on_crash, .owner = &t.sim->nodes[number - 1]};
    crash.loses_power = loses_power;
    sim_event_at(&t.sim->world, &crash.event, t.sim->world.now_ns + delay_ns);
    mem_arena_set_current(arena);
}

int
change_nothing(struct partition_map *map, void *arg)
{
    return 1;
}

int
recover_from(uint32_t id, uint32_t number)
{
    return skein_partitions_recover(t.node, id, number, soon(), t.why);
}

void
leave_fibers(uint32_t number, uint32_t count)
{
    struct sim_host *host = host_of(number);
    for (unsigned i = 0; i < host->shard_count; i++) {
        struct skein_shard *shard = i ? host->others[i - 1].shard : host->shard;
        shard->fiber_count_max = count ? shard->fiber_count + count : 0;
    }
}

struct partition_host *
partitions_of(uint32_t number)
{
    return partition_api_shard(t.nodes[number].handle)->host;
}

struct partition_hooks *
own_hooks(uint32_t number)
{
    static struct partition_hooks hooks[NODE_COUNT + 1];
    struct partition_options *options = &partitions_of(number)->options;
    hooks[number] = *options->hooks;
    options->hooks = &hooks[number];
    return &hooks[number];
}

uint32_t
move_to_data_nodes(uint32_t last)
{
    (void)settle(ROOT_COUNT);
    for (uint32_t number = ROOT_COUNT + 1; number <= last; number++)
        set_running(number, true);
    (void)settle(last);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        drain(number);
    (void)settle(last);
    await_leaders();
    await_verdicts();
    script_forget_log();
    return t.all[0].id;
}

uint32_t
move_away(uint32_t last)
{
    (void)move_to_data_nodes(last);
    increment_all();
    EXPECT(t.status.partition_count == 1 && holds(1) == 0);
    return t.all[0].nodes[0];
}

static void
check_ready(struct skein_partitions *node)
{
    t.result = partition_is_ready(partition_api_shard(node), t.why);
}

bool
is_ready(uint32_t number)
{
    return script_on(number, check_ready);
}
