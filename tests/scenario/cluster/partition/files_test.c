/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node deals with whatever it finds in its folder for replicas: a corrupt log of a shard,
 * directories that were moved while it was down, and several copies of one partition. */
#include "cluster/partition/replica/owner.h"
#include "disk/wal/wal_shared.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

/* **Returns** how many names in a node's folder have @text. The last is in @out_path. */
static uint32_t
find_names(uint32_t number, const char *folder, const char *text, char out_path[256])
{
    struct skein_names names = {0};
    uint32_t count = 0;
    EXPECT(sim_disk_list(disk_of(number), folder, &names, NULL) == 0);
    for (size_t i = 0; i < names.count; i++)
        if (strstr(names.names[i], text) && ++count)
            snprintf(out_path, 256, "%.120s/%.120s", folder, names.names[i]);
    skein_names_deinit(&names);
    return count;
}

/* ---- single directories ---- */

static int
note_sync(void *has_synced, const struct backend_op *op)
{
    *(bool *)has_synced |= op->kind == BACKEND_OPEN && strcmp(op->path, "spare") == 0;
    return 0;
}

PARTITION_SCENARIO(judge_directories, {0}, SKEIN_PARTITION_RANGES)
{
    static bool has_synced;
    struct partition_host host = {.root_dir = (char[]){"spare"},
                                  .data_dir = (char[]){"spare/partitions"},
                                  .options.replica.node = 1};
    uint64_t lineage;
    (void)settle(ROOT_COUNT);
    struct partition_map *map = partition_map_ref(partition_api_shard(t.node)->map);
    EXPECT(skein_file_mkdir(host.root_dir, 0700) == 0);
    has_synced = false;
    sim_disk_faults(disk_of(1))->intercept = note_sync;
    sim_disk_faults(disk_of(1))->owner = &has_synced;
    EXPECT(partition_make_dir(&host) == 0 && has_synced);

    /* A map knows the directories up to its own epoch. */
    for (uint32_t since = map->epoch; since <= map->epoch + 1; since++) {
        char *dir = partition_replica_dir(host.root_dir, 70, since);
        EXPECT(
            part_replica_dir_is_unlisted(&host, map, &(struct part_replica_dir){dir, 70, since}) ==
            (since == map->epoch));
        put_path(1, NULL, dir, true);
        part_replicas_sweep(&host, map);
        EXPECT(exists(1, dir) == (since > map->epoch));
        mem_free(dir);
    }
    partition_map_unref(map);

    /* Replicas are listed by their numbers. */
    struct skein_names names;
    put_path(1, NULL, "spare/partitions/8-2", true);
    EXPECT(partition_list_replicas("spare", &names) == 0 && names.count == 2);
    EXPECT(strcmp(names.names[0], "8-2") == 0);
    skein_names_deinit(&names);

    /* A log without an identity may have data. */
    put_path(1, NULL, "spare/a", true);
    EXPECT(part_replica_dir_content(&host, "spare/a", &lineage) == PART_REPLICA_NOTHING);
    put_path(1, NULL, "spare/a/wal", true);
    EXPECT(part_replica_dir_content(&host, "spare/a", &lineage) == PART_REPLICA_DATA &&
           lineage == 0);

    /* The remains of an earlier removal do not hinder the next. */
    put_path(1, NULL, "spare/a.gone", true);
    put_path(1, NULL, "spare/a.gone/identity", false);
    part_replica_dir_remove("spare/a");
    EXPECT(!exists(1, "spare/a") && !exists(1, "spare/a.gone"));
}

static uint32_t closing_since;

static void
close_slowly(void *owner, uint32_t id, struct replica *replica)
{
    sleep_ms(3000);
    t.result = exists(4, path_of(id, closing_since, "/identity")) ||
               exists(5, path_of(id, closing_since, "/identity"));
}

static int
fail_at_the_folder(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_MKDIR && strcmp(op->path, "data/partitions") == 0 ? -EIO : 0;
}

/* A directory stays until its replica has closed, and a node that cannot make one says why. */
PARTITION_SCENARIO(come_and_go, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0];
    closing_since = since_of(holder);
    own_hooks(holder)->close = close_slowly;
    t.result = false;
    EXPECT(skein_partitions_move(t.node, id, holder, 9 - holder, soon(), t.why) == 0);
    (void)settle(5);
    sleep_ms(3500);
    await_verdicts();
    EXPECT(t.result && !exists(holder, path_of(id, closing_since, "")));

    t.nodes[holder].may_fail = true;
    sim_disk_faults(disk_of(holder))->intercept = fail_at_the_folder;
    EXPECT(skein_partitions_move(t.node, id, 9 - holder, holder, soon(), t.why) == 0);
    await_failure(holder, -EIO, "cannot create data/partitions");
}

static int
fail_writes(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_WRITE ? -EIO : 0;
}

static void
fail_and_stay(struct skein_partitions *node)
{
    sim_disk_faults(disk_of(4))->intercept = fail_writes;
    EXPECT(skein_partitions_write(node, "\1", 1, "\1", 1, NULL, 0, in_ms(1000)) < 0);
    sleep_ms(2000);
    const struct part_replica *part_replica = part_replica_find(shard_of(4), t.all[0].id);
    EXPECT(part_replica && !part_replica->replica);
}

/* A replica that has failed takes no more calls, and is not started again by the same process. */
PARTITION_SCENARIO(fail_permanently, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(4);
    t.nodes[4].may_fail = true;
    (void)run_on(4, fail_and_stay);
    await_failure(4, -EIO, "data/partitions/");

    /* A member without any other replica reports the failure of its root. */
    t.nodes[2].may_fail = true;
    sim_disk_faults(disk_of(2))->intercept = fail_writes;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    await_failure(2, -EIO, "data/wal");
}

/* ---- the log of a shard ---- */

static void
blank_the_log(uint32_t number, char out_log[256])
{
    struct skein_names names = {0};
    char path[512];
    EXPECT(find_names(number, "data/partitions", WAL_SHARED_PREFIX, out_log) == 1);
    EXPECT(sim_disk_list(disk_of(number), out_log, &names, NULL) == 0);
    for (size_t i = 0; i < names.count; i++) {
        snprintf(path, sizeof path, "%.255s/%.200s", out_log, names.names[i]);
        put_path(number, NULL, "data/blank", false);
        put_path(number, "data/blank", path, false);
    }
    skein_names_deinit(&names);
}

PARTITION_SCENARIO(keep_the_only_log, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    char log[256];
    (void)move_away(4);
    set_running(4, false);
    blank_the_log(4, log);
    t.nodes[4].stop_ms = UINT64_MAX;
    restart_failing(4, -SKEIN_ECORRUPT, "nothing was changed; put missing files back");
    EXPECT(t.nodes[4].stop_ms == UINT64_MAX); /* it has not even opened */
    EXPECT(find_names(4, "data/partitions", ".damaged", log) == 0);
}

static void
await_replicas(void)
{
    for (uint64_t begun_ns = skein_now_ns(); count_replicas(REPLICA_REPORT_CURRENT) < ROOT_COUNT;
         sleep_ms(200))
        EXPECT(ms_since(begun_ns) < 10000);
    sleep_ms(1000);
    increment_all();
}

PARTITION_SCENARIO(recover_beside_corrupt_logs, {0}, SKEIN_PARTITION_RANGES)
{
    char path[256];
    (void)settle(ROOT_COUNT);
    sleep_ms(1000);
    for (uint32_t number = 2; number <= 3; number++) {
        set_running(number, false);
        blank_the_log(number, path);
    }
    set_running(2, true);
    set_running(3, true);
    sleep_ms(10000);
    EXPECT(find_names(2, "data/partitions", ".damaged", path) == 0);
    EXPECT(recover_from(t.all[0].id, 1) == 0);
    (void)settle(ROOT_COUNT);
    await_replicas();
}

PARTITION_SCENARIO(recover_beside_corrupt_directories, {0}, SKEIN_PARTITION_RANGES)
{
    char path[256];
    (void)settle(ROOT_COUNT);
    sleep_ms(1000);
    for (uint32_t number = 2; number <= 3; number++) {
        set_running(number, false);
        t.nodes[number].damage = DAMAGE_CORRUPT;
    }
    set_running(2, true);
    set_running(3, true);
    sleep_ms(10000);
    EXPECT(find_names(2, "data/partitions", ".damaged", path) == 0);
    EXPECT(recover_from(t.all[0].id, 2) < 0);
    EXPECT(recover_from(t.all[0].id, 1) == 0);
    (void)settle(ROOT_COUNT);
    await_replicas();
}

PARTITION_SCENARIO(replace_logs, {0}, SKEIN_PARTITION_RANGES)
{
    char path[256];
    (void)settle(ROOT_COUNT);
    uint32_t id = t.all[0].id, since = since_of(2);
    set_running(2, false);
    blank_the_log(2, path);
    /* The log stays for as long as its partition has no majority without it. */
    set_running(3, false);
    set_running(2, true);
    sleep_ms(10000);
    EXPECT(find_names(2, "data/partitions", ".damaged", path) == 0);
    EXPECT(!exists(2, path_of(id, since, "/wal.damaged")));
    set_running(3, true);
    await_replicas();
    EXPECT(find_names(2, "data/partitions", ".damaged", path) >= 1);

    /* A directory that was quarantined takes its log with it. */
    set_running(2, false);
    put_path(2, path_of(id, since, ""), path_of(id, since, ".quarantined"), true);
    set_running(2, true);
    EXPECT(!exists(2, path_of(id, since, ".quarantined/wal/" WAL_SHARED_NAME)));
    EXPECT(find_names(2, "data/partitions", ".orphan", path) == 0);
    await_replicas();

    /* The log of a directory that has vanished is kept for its return. */
    set_running(2, false);
    put_path(2, path_of(id, since, ""), "data/elsewhere", true);
    set_running(2, true);
    EXPECT(find_names(2, "data/partitions", ".orphan", path) == 1);
}

/* ---- a recovery from a directory that the map no longer lists ---- */

static struct {
    uint32_t id, since;
} kept;

/* It has the checkpoint but not the log, and its name comes later. */
static void
make_a_worse_copy(struct skein_partitions *node)
{
    char from[256], to[512];
    EXPECT(find_names(4, path_of(kept.id, kept.since, ""), ".skc", from) > 0);
    put_path(4, NULL, path_of(kept.id, 99, ".quarantined"), true);
    snprintf(to, sizeof to, "%s%s", path_of(kept.id, 99, ".quarantined"), strrchr(from, '/'));
    copy_file(from, to);
    copy_file(path_of(kept.id, kept.since, "/identity"),
              path_of(kept.id, 99, ".quarantined/identity"));
}

static int
fail_at_the_worse_copy(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_OPEN && strstr(op->path, "-99.quarantined") ? -EMFILE : 0;
}

/* The directory that the new map names exists already, with @leftover in it. */
static void
recover_over(const char *leftover, bool is_quarantined)
{
    uint64_t counts[SIM_COUNTER_COUNT];
    kept.id = move_to_data_nodes(4);
    kept.since = since_of(4);
    increment_all();
    memcpy(counts, t.counts, sizeof counts);
    set_running(4, false);
    set_running(5, true);
    EXPECT(recover_from(kept.id, 0) == 0);
    memset(t.counts, 0, sizeof t.counts);
    (void)settle(5);
    await_verdicts();
    set_running(5, false);
    set_running(4, true);
    sleep_ms(3000);
    (void)run_on(4, make_a_worse_copy);
    uint32_t since = partition_api_shard(t.node)->map->epoch + 1;
    put_path(4, NULL, path_of(kept.id, since, ""), true);
    put_path(4, NULL, path_of(kept.id, since, leftover), true);
    EXPECT(recover_from(kept.id, 4) == 0 && since_of(4) == since);

    /* No copy is chosen while one of them cannot be examined. */
    sim_disk_faults(disk_of(4))->intercept = fail_at_the_worse_copy;
    sleep_ms(1000);
    EXPECT(owner_of(0)->recovering && exists(4, path_of(kept.id, since, leftover)));
    sim_disk_faults(disk_of(4))->intercept = NULL;
    memcpy(t.counts, counts, sizeof counts);
    increment_all();
    EXPECT(exists(4, path_of(kept.id, since, ".quarantined")) == is_quarantined);
    EXPECT(logged_count("cannot quarantine") == 0);
}

PARTITION_SCENARIO(recover_over_nothing, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    recover_over("/junk", false);
}

PARTITION_SCENARIO(recover_over_a_log, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    recover_over("/wal", true);
}
