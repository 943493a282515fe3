/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a file call of several steps keeps one promise. Each call is cancelled, made to fail, and
 * cut off by a power loss at each of its steps, with and without a limit on the disk. Its effect
 * must fit its result, both at once and after a power loss.
 */
#include <errno.h>
#include <stdlib.h>

#include "sim/world/disk.h"
#include "skein/core.h"

#define BYTES 270001 /* several pieces even if they are durable, and not aligned */
#define SEED_COUNT 4
#define UNFINISHED 1
#define REQUIRE(holds) ((holds) ? (void)0 : fail(__LINE__, #holds))

enum fault { CANCEL, FAIL, CUT, FAULT_COUNT };

struct promise {
    const char *name;
    int (*call)(void);
    void (*check)(void);
    uint32_t flags;
    /* Ops of this kind and with these flags always fail with `refusal`, unless that is 0. */
    enum backend_op_kind refused;
    uint32_t refused_flags;
    int refusal;
};

static struct trial {
    const struct promise *promise;
    enum fault fault;
    unsigned step, seed, op_count;
    int handle, result;
    bool has_rebooted, has_ended, has_flushed;
    struct skein_scope scope;
    struct sim_world world;
    struct sim_host *host;
} trial;
static char data[BYTES];

static _Noreturn void
fail(int line, const char *text)
{
    fprintf(stderr,
            "line %d: expected %s\n%s, flags %u, fault %d at step %u, seed %u: result %d%s\n", line,
            text, trial.promise->name, trial.promise->flags, (int)trial.fault, trial.step,
            trial.seed, trial.result, trial.has_rebooted ? ", after a power loss" : "");
    _Exit(1);
}

static bool
has(const char *path, const void *wanted, size_t wanted_bytes)
{
    void *found;
    size_t bytes;
    if (skein_file_load(path, 2 * sizeof data, &found, &bytes) < 0)
        return false;
    bool is_equal = bytes == wanted_bytes && memcmp(found, wanted, bytes) == 0;
    skein_free(found);
    return is_equal;
}

static bool
is_old(const char *path)
{
    return has(path, "old", 3);
}

static bool
exists(const char *path)
{
    struct skein_stat stat;
    return skein_file_stat(path, &stat) == 0;
}

/* ---- the calls, and their promises ---- */

static int
store(void)
{
    return skein_file_store("a/b/file", data, BYTES, 0600);
}

static int
write_durably(void)
{
    struct iovec iov[] = {{data, 7}, {data, 0}, {data + 7, BYTES - 7}};
    return skein_file_pwritev(trial.handle, iov, 3, 0, SKEIN_FILE_DSYNC);
}

static void
check_written(void)
{
    REQUIRE(trial.result != 0 || has("a/b/file", data, BYTES));
    REQUIRE(trial.result != -SKEIN_ECANCELED || is_old("a/b/file"));
}

static void
check_stored(void)
{
    check_written();
    REQUIRE(is_old("a/b/file") || has("a/b/file", data, BYTES));
    REQUIRE(trial.has_rebooted || !exists("a/b/file.new") || is_old("a/b/file.new"));
}

static int
write_behind(void)
{
    struct skein_file_stream_options options = {.flags = trial.promise->flags};
    struct skein_file_writer *writer = skein_file_writer_open(trial.handle, &options);
    REQUIRE(skein_file_writer_write(writer, data, 5000, NULL, SKEIN_NEVER) == 0);
    int rc = skein_file_writer_flush(writer);
    trial.has_flushed = rc == 0;
    REQUIRE(skein_file_writer_write(writer, data + 5000, BYTES - 5000, NULL, SKEIN_NEVER) == rc);
    return skein_file_writer_close(writer);
}

static void
check_writer(void)
{
    REQUIRE(trial.result != -SKEIN_ECANCELED);
    if (trial.has_rebooted && !(trial.promise->flags & SKEIN_FILE_DSYNC))
        return;
    check_written();
    if (!trial.has_flushed)
        return;
    /* No later fault may take what was flushed, although direct I/O writes its end again. */
    void *found;
    size_t bytes;
    REQUIRE(skein_file_load("a/b/file", 2 * sizeof data, &found, &bytes) == 0);
    REQUIRE(bytes >= 5000 && memcmp(found, data, 5000) == 0);
    skein_free(found);
}

static int
write_through_map(void)
{
    struct skein_map *map;
    REQUIRE(skein_map_open(&map, trial.handle, 0, BYTES, SKEIN_FILE_RDWR) == 0);
    int rc = skein_map_write(map, 0, data, BYTES);
    if (rc == 0)
        rc = skein_map_flush(map, 0, BYTES);
    skein_map_close(map);
    return rc;
}

static int
load(void)
{
    void *found = NULL;
    size_t bytes = 0;
    int rc = skein_file_load("a/b/file", 3, &found, &bytes);
    REQUIRE(rc < 0 ? !found : bytes == 3 && strcmp(found, "old") == 0);
    skein_free(found);
    return rc;
}

static int
load_in_pieces(const char *path, size_t wanted_bytes)
{
    void *found = NULL;
    size_t bytes = 0;
    int rc = skein_file_load(path, BYTES, &found, &bytes);
    REQUIRE(rc != -SKEIN_ECANCELED || trial.op_count <= 2); /* only before the first read */
    REQUIRE(rc < 0 || (bytes == wanted_bytes && memcmp(found, data, bytes) == 0));
    skein_free(found);
    return rc;
}

static int
load_medium(void)
{
    return load_in_pieces("medium", BYTES / 4);
}

static int
load_large(void)
{
    return load_in_pieces("large", BYTES);
}

static void
check_unchanged(void)
{
    REQUIRE(is_old("a/b/file"));
}

static int
zero(void)
{
    return skein_file_zero(trial.handle, 1, 4);
}

static void
check_zeroed(void)
{
    REQUIRE(trial.result != 0 || trial.has_rebooted || has("a/b/file", "o\0\0\0\0", 5));
    REQUIRE(trial.result != -SKEIN_ECANCELED || is_old("a/b/file"));
}

static int
move_file(void)
{
    return skein_file_rename_durable("a/b/file", "a/c/file");
}

static int
move_folder(void)
{
    return skein_file_rename_durable("a/b/", "a/c//");
}

static void
check_moved(void)
{
    REQUIRE(is_old("a/b/file") || is_old("a/c/file"));
    REQUIRE(trial.result != 0 || !exists("a/b/file"));
    REQUIRE(trial.result != -SKEIN_ECANCELED || !exists("a/c/file"));
}

static int
make_path(void)
{
    int rc = skein_file_mkdir("a/x", 0700); /* as by a call that has crashed before its sync */
    return rc < 0 ? rc : skein_file_make_path("a/x//y/z/", 0700);
}

static void
check_made(void)
{
    if (!trial.has_rebooted || !trial.promise->refusal)
        REQUIRE(trial.result != 0 || exists("a/x/y/z"));
}

static int
make_path_over_file(void)
{
    int rc = skein_file_make_path("a/b/file", 0700);
    REQUIRE(rc < 0);
    return rc == -ENOTDIR ? 0 : rc;
}

static int
remove_tree(void)
{
    int rc = skein_file_remove_tree("a");
    REQUIRE(trial.op_count <= 3 + 2 * 3 + 2); /* three ops for a subfolder, and one for a file */
    return rc;
}

static void
check_removed(void)
{
    REQUIRE(trial.has_rebooted || exists("a") == (trial.result != 0));
}

static const struct promise promises[] = {
    {"store", store, check_stored},
    {"pwritev", write_durably, check_written},
    {"writer", write_behind, check_writer},
    {"writer", write_behind, check_writer, SKEIN_FILE_DSYNC},
    {"writer", write_behind, check_writer, SKEIN_FILE_DIRECT},
    {"writer", write_behind, check_writer, SKEIN_FILE_DIRECT | SKEIN_FILE_DSYNC},
    {"map", write_through_map, check_written},
    {"load", load, check_unchanged},
    {"load of a medium file", load_medium, check_unchanged},
    {"load of a large file", load_large, check_unchanged},
    {"zero on tmpfs", zero, check_zeroed, 0, BACKEND_ALLOCATE, SKEIN_FILE_ZERO, -EOPNOTSUPP},
    {"rename of a file", move_file, check_moved},
    {"rename of a folder", move_folder, check_moved},
    {"make_path", make_path, check_made},
    {"make_path, unreadable", make_path, check_made, 0, BACKEND_OPEN, 0, -EACCES},
    {"make_path without syncs", make_path, check_made, 0, BACKEND_SYNC, 0, -EINVAL},
    {"make_path over a file", make_path_over_file, check_unchanged},
    {"remove_tree", remove_tree, check_removed},
};

/* ---- the trials ---- */

static int
intercept(void *owner, const struct backend_op *op)
{
    const struct promise *promise = trial.promise;
    if (trial.op_count++ == trial.step) {
        if (trial.fault == FAIL)
            return -EIO;
        if (trial.fault == CUT)
            sim_world_stop(&trial.world);
    }
    bool has_flags = (op->flags & promise->refused_flags) == promise->refused_flags;
    return op->kind == promise->refused && has_flags ? promise->refusal : 0;
}

/* Each op takes long enough for a cancellation to fall within it. */
static uint64_t
delay(void *owner, const struct backend_op *op)
{
    return MS_NS;
}

static void
call(void *arg)
{
    trial.result = trial.promise->call();
}

static int
end_boot(void)
{
    trial.promise->check();
    trial.has_ended = true;
    sim_world_stop(&trial.world);
    return skein_sleep(SKEIN_NEVER);
}

static int
boot(void *arg)
{
    struct sim_disk_faults *faults = sim_disk_faults(trial.host->disk);
    if (trial.has_rebooted)
        return end_boot();
    REQUIRE(skein_file_make_path("a/b", 0700) == 0 && skein_file_make_path("a/c", 0700) == 0);
    REQUIRE(skein_file_store("a/b/file", "old", 3, 0600) == 0);
    REQUIRE(skein_file_store("a/b/file.new", "old", 3, 0600) == 0);
    if (trial.promise->call == load_medium)
        REQUIRE(skein_file_store("medium", data, BYTES / 4, 0600) == 0);
    if (trial.promise->call == load_large)
        REQUIRE(skein_file_store("large", data, BYTES, 0600) == 0);
    trial.handle = skein_file_open("a/b/file",
                                   SKEIN_FILE_RDWR | (trial.promise->flags & SKEIN_FILE_DIRECT), 0);
    if (trial.seed % 2)
        REQUIRE(skein_io_limit(&(struct skein_io_properties){9000, 9000, 1 << 24, 1 << 24}) == 0);
    faults->intercept = intercept;
    faults->delay = delay;
    skein_scope_init(&trial.scope);
    REQUIRE(skein_spawn(&trial.scope, "call", call, NULL, SKEIN_STACK_SMALL) == 0);
    while (trial.fault == CANCEL && trial.result == UNFINISHED) {
        REQUIRE(skein_sleep(skein_deadline_in(MS_NS / 2)) == 0);
        if (trial.op_count >= trial.step)
            skein_scope_cancel(&trial.scope);
    }
    skein_scope_join(&trial.scope);
    faults->intercept = NULL;
    if (trial.fault == FAIL)
        REQUIRE(trial.result == (trial.op_count > trial.step ? -EIO : 0));
    else
        REQUIRE(trial.result == 0 || trial.result == -SKEIN_ECANCELED);
    return end_boot();
}

/* Returns whether the call had that many steps. */
static bool
run_trial(const struct promise *promise, enum fault fault, unsigned step, unsigned seed)
{
    trial = (struct trial){promise, fault, step, seed, .result = UNFINISHED};
    sim_world_open(&trial.world, seed * 1000 + step, NULL);
    trial.world.reorders_names = true;
    trial.host = sim_host_add(&trial.world, sim_disk_open(&trial.world));
    trial.host->main_fn = boot;
    for (int round = 0; round < 2; round++) {
        trial.has_rebooted = round > 0;
        trial.has_ended = trial.world.stopped = false;
        sim_host_start(trial.host);
        REQUIRE(sim_world_run(&trial.world, trial.world.now_ns + 60 * SECOND_NS));
        REQUIRE(trial.has_ended || (fault == CUT && round == 0));
        sim_disk_faults(trial.host->disk)->intercept = NULL;
        sim_host_crash(trial.host, true);
    }
    sim_world_close(&trial.world);
    return trial.op_count > step;
}

int
main(void)
{
    unsigned count = 0;
    for (size_t i = 0; i < BYTES; i++)
        data[i] = (char)(1 + i % 113);
    for (size_t i = 0; i < BASE_COUNT_OF(promises); i++)
        for (int fault = 0; fault < FAULT_COUNT; fault++)
            for (unsigned seed = 0; seed < SEED_COUNT; seed++)
                for (unsigned step = 0; run_trial(&promises[i], (enum fault)fault, step, seed);
                     step++)
                    count++;
    printf("%u faults have broken no promise\n", count);
    return 0;
}
