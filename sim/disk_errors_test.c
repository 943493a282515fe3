/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a node survives a fault at every single disk operation of its rare tasks, which random
 * faults hardly ever hit. Each task is repeated with the fault at its first operation, its second,
 * and so on. Afterwards the power fails, and the node starts again on a healthy disk.
 *
 * - Every acknowledged write is still there, and so is whatever a task has reported as done.
 * - Each error comes with a message that names a path.
 * - A process that ends has freed its memory and closed its files.
 *
 *     sim_disk_errors_test [FIRST_SEED [COUNT]]
 *
 * The seed decides the latencies, and which kind of fault each operation gets.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "disk/wal/wal_inspect.h"
#include "replica/snapshot/backup.h"
#include "sim/library_tests.h"
#include "sim/world/disk.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/replica.h"

#define GROUP_COUNT_MAX 2
#define COMMAND_BYTES 5000
#define BALLAST_BYTES (SKEIN_SINK_HELD_BYTES + 5000)
#define CALL_NS (3 * SECOND_NS)
#define LIFE_NS (60 * SECOND_NS)
#define DATA "/data"
#define BACKUP "/backup"

enum fault { ERROR_ONCE, ERRORS, FULL, POWER_LOSS, FAULT_COUNT };

struct trial;

/* The steps run on node 1, each as a process of its own. Only `act` meets the fault. */
struct task {
    const char *name;
    uint32_t node_count, group_count;
    int (*prepare)(struct trial *trial), (*act)(struct trial *trial), (*check)(struct trial *trial);
};

struct trial {
    struct sim_world world;
    const struct task *task;
    enum fault fault;
    uint64_t fault_at, operation_count;
    bool is_armed;
    int (*step)(struct trial *trial);
    int result, act_result; /* of the last step, and of `act`; -EINTR after a power loss */
    uint64_t begun[GROUP_COUNT_MAX], acknowledged[GROUP_COUNT_MAX];
    uint64_t backed_up[GROUP_COUNT_MAX];
    bool wants_writes; /* of node 2, which node 1 will miss */
    char why[SKEIN_WHY_BYTES_MAX], failure[2 * SKEIN_WHY_BYTES_MAX];
};

static void __attribute__((format(printf, 2, 3))) fail(struct trial *trial, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (!trial->failure[0])
        vsnprintf(trial->failure, sizeof trial->failure, format, args);
    va_end(args);
}

/* ---- a counter whose snapshot is larger than a sink holds ---- */

static int
save_with_ballast(void *machine, struct skein_sink *sink)
{
    uint64_t piece[128] = {*(uint64_t *)machine};
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < BALLAST_BYTES; at += sizeof piece, piece[1]++)
        rc = skein_sink_put(sink, piece, sizeof piece);
    return rc;
}

static int
load_with_ballast(void *machine, struct skein_source *source)
{
    uint64_t piece[128] = {0};
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < BALLAST_BYTES; at += sizeof piece) {
        rc = skein_source_get(source, piece, sizeof piece);
        skein_assert(rc < 0 || piece[1] == at / sizeof piece);
    }
    *(uint64_t *)machine = rc < 0 ? 0 : piece[0];
    return rc;
}

static const struct skein_machine_ops counter = {
    "counter",         counter_open,      counter_apply, counter_query,
    save_with_ballast, load_with_ballast, mem_free};

/* ---- what a program does with its node ---- */

static int
open_node(struct trial *trial, uint32_t node, struct skein_replica **out_replica, char *why)
{
    const struct skein_replica_options options = {
        .cluster_name = "sim",
        .node = node,
        .peers = trial->task->node_count == 1 ? "1=10.0.0.1:7100"
                                              : "1=10.0.0.1:7100,2=10.0.0.2:7100,3=10.0.0.3:7100",
        .data_dir = DATA,
        .machine = &counter,
        .group_count = trial->task->group_count,
        .election_rank = node == 2 ? 0 : 4,
        .segment_bytes = 64 << 10,
        .checkpoint_entries = 12,
        .keep_log_bytes = 1};
    return skein_replica_open(out_replica, &options, why);
}

static int
add(struct trial *trial, struct skein_replica *replica, uint32_t count)
{
    static const char command[COMMAND_BYTES] = "+";
    for (uint32_t i = 0; i < count; i++) {
        uint32_t group = i % trial->task->group_count;
        uint64_t value;
        trial->begun[group]++;
        ssize_t n =
            skein_replica_write(skein_replica_group(replica, group), command, sizeof command,
                                &value, sizeof value, skein_deadline_in(CALL_NS));
        if (n < 0)
            return (int)n;
        if (value <= trial->acknowledged[group] || value > trial->begun[group])
            fail(trial, "a write returns %" PRIu64 " after %" PRIu64, value,
                 trial->acknowledged[group]);
        trial->acknowledged[group] = value;
    }
    return 0;
}

/* The node itself must have the state. */
static int
read_all(struct trial *trial, struct skein_replica *replica)
{
    for (uint32_t group = 0; group < trial->task->group_count; group++) {
        uint64_t value, deadline_ns = skein_deadline_in(2 * CALL_NS);
        ssize_t n;
        while ((n = skein_replica_read_at(skein_replica_group(replica, group), SKEIN_READ_FOLLOWER,
                                          0, "?", 1, &value, sizeof value, deadline_ns)) < 0)
            if (skein_replica_failure(replica, trial->why) < 0 || skein_now_ns() >= deadline_ns ||
                skein_sleep(skein_deadline_in(50 * MS_NS)) < 0)
                return (int)n;
        if (value < trial->acknowledged[group] || value > trial->begun[group])
            fail(trial, "group %u has %" PRIu64 " of %" PRIu64 " acknowledged writes", group, value,
                 trial->acknowledged[group]);
    }
    return 0;
}

/* A request fails only with its node, which then says why. */
static int
end_node(struct trial *trial, struct skein_replica *replica, int rc)
{
    int failure = trial->why[0] ? 0 : skein_replica_failure(replica, trial->why);
    if (rc < 0 && !trial->why[0] && trial->is_armed && trial->fault != ERROR_ONCE)
        snprintf(trial->why, sizeof trial->why, "it waits for " DATA " to work again");
    skein_replica_close(replica, skein_deadline_in(CALL_NS));
    return failure < 0 ? failure : rc;
}

static int
run_node(struct trial *trial, uint32_t write_count)
{
    struct skein_replica *replica;
    int rc = open_node(trial, 1, &replica, trial->why);
    if (rc < 0)
        return rc;
    trial->why[0] = '\0';
    if ((rc = read_all(trial, replica)) == 0)
        rc = add(trial, replica, write_count * trial->task->group_count);
    return end_node(trial, replica, rc);
}

/* Enough for a second segment and a checkpoint. */
static int
serve(struct trial *trial)
{
    return run_node(trial, 16);
}

static int
look(struct trial *trial)
{
    return run_node(trial, 1);
}

static int
back_up(struct trial *trial)
{
    struct skein_replica *replica;
    bool was_armed = trial->is_armed;
    trial->is_armed = false;
    int rc = open_node(trial, 1, &replica, trial->why);
    if (rc < 0)
        return rc;
    trial->why[0] = '\0';
    rc = add(trial, replica, 4);
    memcpy(trial->backed_up, trial->acknowledged, sizeof trial->backed_up);
    trial->is_armed = was_armed;
    if (rc == 0)
        rc = skein_replica_backup(replica, BACKUP, skein_deadline_in(CALL_NS), trial->why);
    return end_node(trial, replica, rc);
}

static int
restore(struct trial *trial)
{
    const struct backup_restore target = {BACKUP, DATA, "sim", 1};
    struct checkpoint_info info;
    uint32_t group_count;
    memcpy(trial->acknowledged, trial->backed_up, sizeof trial->acknowledged);
    return backup_restore(&target, &info, &group_count, trial->why);
}

static int
lose_directory(struct trial *trial)
{
    int rc = skein_file_remove_tree(DATA);
    return rc < 0 && rc != -ENOENT ? rc : skein_file_sync_directory("/");
}

static int
keep_only_a_backup(struct trial *trial)
{
    int rc = back_up(trial);
    return rc < 0 ? rc : lose_directory(trial);
}

static int
restore_anew(struct trial *trial)
{
    int rc = lose_directory(trial);
    if (rc == 0)
        rc = restore(trial);
    return rc < 0 ? rc : look(trial);
}

/* A backup is there whole or not at all. */
static int
check_backup(struct trial *trial)
{
    struct skein_stat stat;
    int rc = look(trial);
    if (rc < 0 || (trial->act_result < 0 && skein_file_stat(BACKUP, &stat) == -ENOENT))
        return rc;
    return restore_anew(trial);
}

static int
check_restore(struct trial *trial)
{
    return trial->act_result < 0 ? restore_anew(trial) : look(trial);
}

static int
recover(struct trial *trial)
{
    return skein_replica_recover(DATA, &counter, NULL, trial->why);
}

static int
check_recovery(struct trial *trial)
{
    int rc = trial->act_result < 0 ? recover(trial) : 0;
    return rc < 0 ? rc : look(trial);
}

static int
inspect(struct trial *trial)
{
    struct wal_inspect log;
    int rc = wal_inspect(DATA "/wal", &log, trial->why);
    if (rc < 0)
        return rc;
    /* An unreadable block counts as damage. */
    bool is_met = trial->operation_count >= trial->fault_at;
    if (!is_met && (log.verdict != WAL_INSPECT_INTACT || log.segment_count < 2 ||
                    log.log.group_count != trial->task->group_count || log.segments[0].bad_blocks ||
                    !log.segments[0].good_blocks || !log.segments[0].version))
        fail(trial, "an intact log does not look so: %s", log.why);
    wal_inspect_deinit(&log);
    return 0;
}

/* ---- with two peers, which have no faults ---- */

static int
peer_main(void *arg)
{
    struct sim_host *host = arg;
    struct trial *trial = host->world->owner;
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_replica *replica;
    int rc = open_node(trial, host->number, &replica, why);
    while (rc == 0 && (rc = skein_sleep(skein_deadline_in(20 * MS_NS))) == 0) {
        if (host->number != 2 || !trial->wants_writes)
            continue;
        rc = add(trial, replica, 30);
        trial->wants_writes = false;
    }
    fail(trial, "node %u fails with %s", host->number, skein_error_name(rc));
    return skein_sleep(SKEIN_NEVER);
}

static int
fall_behind(struct trial *trial)
{
    int rc = look(trial);
    for (trial->wants_writes = true; trial->wants_writes;)
        (void)!skein_sleep(skein_deadline_in(20 * MS_NS));
    return rc;
}

/* In the first file of @dir whose name ends in @suffix. */
static int
damage(const char *dir, const char *suffix, uint64_t offset)
{
    struct skein_names names;
    char path[256] = "";
    int rc = skein_file_list(dir, &names);
    for (size_t i = rc == 0 ? names.count : 0; i-- > 0;)
        if (strrchr(names.names[i], '.') && strcmp(strrchr(names.names[i], '.'), suffix) == 0)
            snprintf(path, sizeof path, "%s/%s", dir, names.names[i]);
    if (rc == 0)
        skein_names_deinit(&names);
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    if (handle < 0)
        return handle;
    rc = skein_file_pwrite(handle, "damaged", 7, offset, SKEIN_FILE_DSYNC);
    skein_close(handle);
    return rc;
}

static int
damage_log(struct trial *trial)
{
    int rc = serve(trial);
    return rc < 0 ? rc : damage(DATA "/wal", ".wal", 13000);
}

static int
damage_checkpoint(struct trial *trial)
{
    int rc = serve(trial);
    return rc < 0 ? rc : damage(DATA, ".skc", 9000);
}

static const struct task tasks[] = {
    {"found", 1, 1, NULL, serve, look},
    {"restart", 1, 2, serve, serve, look},
    {"back up", 1, 2, NULL, back_up, check_backup},
    {"restore", 1, 2, keep_only_a_backup, restore, check_restore},
    {"recover", 1, 2, serve, recover, check_recovery},
    {"inspect", 1, 2, serve, inspect, look},
    {"install a snapshot", 3, 1, fall_behind, look, look},
    {"repair the log", 3, 1, damage_log, look, look},
    {"quarantine", 3, 1, damage_checkpoint, look, look},
};

/* ---- one trial ---- */

static int
intercept(void *owner, const struct backend_op *op)
{
    struct trial *trial = owner;
    if (!trial->is_armed || ++trial->operation_count < trial->fault_at)
        return 0;
    if (trial->fault == POWER_LOSS)
        sim_world_stop(&trial->world);
    if (trial->fault == FULL)
        return op->kind == BACKEND_WRITE || op->kind == BACKEND_ALLOCATE ||
                       op->kind == BACKEND_MKDIR
                   ? -ENOSPC
                   : 0;
    bool fails = trial->fault == ERRORS ||
                 (trial->fault == ERROR_ONCE && trial->operation_count == trial->fault_at);
    return fails ? -EIO : 0;
}

static int
step_main(void *arg)
{
    struct trial *trial = arg;
    return trial->step(trial);
}

static void
on_step_exit(struct sim_host *host, int result)
{
    struct trial *trial = host->world->owner;
    trial->result = result;
    if (host->leaked_bytes > 0 || host->leaked_file_count > 0)
        fail(trial, "%zu bytes and %zu files are kept after \"%s\"", host->leaked_bytes,
             host->leaked_file_count, trial->why);
    sim_world_stop(host->world);
}

static int
run_step(struct trial *trial, int (*step)(struct trial *trial))
{
    struct sim_host *host = trial->world.hosts[0];
    trial->step = step;
    trial->result = -EINTR;
    trial->why[0] = '\0';
    trial->world.stopped = false;
    sim_host_start(host);
    if (!sim_world_run(&trial->world, trial->world.now_ns + LIFE_NS) || !trial->world.stopped)
        fail(trial, "the process does not end");
    if (host->state == SIM_HOST_UP)
        sim_host_crash(host, true);
    return trial->result;
}

static void
run_steps(struct trial *trial)
{
    int rc = trial->task->prepare ? run_step(trial, trial->task->prepare) : 0;
    if (rc < 0) {
        fail(trial, "the preparation fails with %s: %s", skein_error_name(rc), trial->why);
        return;
    }
    trial->is_armed = true;
    rc = trial->act_result = run_step(trial, trial->task->act);
    trial->is_armed = false;
    if (rc < 0 && trial->operation_count < trial->fault_at)
        fail(trial, "it fails without a fault, with %s: %s", skein_error_name(rc), trial->why);
    if (rc < 0 && rc != -EINTR && !strchr(trial->why, '/'))
        fail(trial, "the message for %s names no path: %s", skein_error_name(rc), trial->why);
    sim_disk_process_died(trial->world.hosts[0]->disk, true);
    if ((rc = run_step(trial, trial->task->check)) < 0)
        fail(trial, "afterwards it fails with %s: %s", skein_error_name(rc), trial->why);
}

static void
run_trial(struct trial *trial, uint64_t seed)
{
    sim_world_open(&trial->world, seed << 16 | trial->fault_at, NULL);
    trial->world.owner = trial;
    trial->world.shuffle = seed % 2 == 0;
    for (uint32_t i = 0; i < trial->task->node_count; i++) {
        struct sim_host *host = sim_host_add(&trial->world, sim_disk_open(&trial->world));
        *sim_disk_faults(host->disk) = (struct sim_disk_faults){.is_steady = true,
                                                                .has_atomic_renames = true,
                                                                .slow_factor = 1,
                                                                .intercept = i ? NULL : intercept,
                                                                .owner = trial};
        host->main_fn = i ? peer_main : step_main;
        host->main_arg = i ? (void *)host : trial;
        host->on_exit = on_step_exit;
        if (i > 0)
            sim_host_start(host);
    }
    run_steps(trial);
    sim_world_close(&trial->world);
}

static bool
sweep(const struct task *task, uint64_t seed)
{
    static const char *const faults[] = {"an error", "errors", "a full disk", "a power loss"};
    static struct trial trial;
    bool passed = true;
    uint64_t at = 0;
    do {
        at++;
        trial = (struct trial){
            .task = task, .fault = (enum fault)((seed + at) % FAULT_COUNT), .fault_at = at};
        run_trial(&trial, seed);
        if (trial.failure[0])
            printf("seed %" PRIu64 ", %s, with %s at operation %" PRIu64 ": %s\n", seed, task->name,
                   faults[trial.fault], at, trial.failure);
        passed &= !trial.failure[0];
    } while (trial.operation_count >= at);
    if (passed)
        printf("seed %" PRIu64 ", %s: passed at %" PRIu64 " operations\n", seed, task->name,
               at - 1);
    return passed;
}

int
main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    bool passed = true;
    for (uint64_t seed = first; seed < first + count; seed++)
        for (size_t i = 0; i < BASE_COUNT_OF(tasks); i++)
            passed &= sweep(&tasks[i], seed);
    return !passed;
}
