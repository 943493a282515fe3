/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What file calls cost, and how well scheduling groups protect them.
 *
 *     bench_shares --json DIR SCALE
 *
 * It prints one round as lines of JSON: the process's CPU time for three calls with 32 in flight,
 * beside libuv and a bare loop, and the slowest critical read beside idle stores of two sizes.
 * SCALE is 1 for the full amount of work.
 *
 * The cost of waking a thread depends on the cores that the kernel picks, and that choice lasts for
 * many calls. So the contenders take short turns, and each figure is the median of its turns.
 */
#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "base/units.h"
#include "bench/disk.h"
#include "skein/core.h"

#define DEPTH 32
#define TURN_COUNT 15
#define CONTENDER_COUNT 4
#define READ_BYTES 4096
#define LOAD_BYTES 1000
#define SMALL_STORE_BYTES ((size_t)64 << 10)
#define LARGE_STORE_BYTES ((size_t)32 << 20)
#define MUST(call) must((long)(call), #call)

enum kind { KIND_READ, KIND_LOAD, KIND_STAT, KIND_COUNT };

static enum kind kind;
static long left_count;
static double turn_us; /* the CPU time per call of the last turn */
static int handle;
static double scale;
static char payload[LARGE_STORE_BYTES];

static int
must(long rc, const char *what)
{
    if (rc < 0)
        die(what, (int)rc);
    return (int)rc;
}

static void
run_on(enum skein_backend_kind backend, int (*fn)(void *arg), void *arg)
{
    struct skein_runtime_options options = {.shard_count = 1, .backend = backend};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    must(skein_runtime_run(&options, fn, arg, &result, why), why);
    MUST(result);
}

/* ---- the cost of a call ---- */

/* Runs @calls once to start its threads and warm the caches, and then again to measure it. */
static void
measure_turn(void (*calls)(void))
{
    long count = DEPTH + (long)(20000 * scale);
    left_count = count / 10;
    calls();
    left_count = count;
    clock_t begun = clock();
    calls();
    turn_us = (double)(clock() - begun) * 1e6 / CLOCKS_PER_SEC / (double)count;
}

static int
call_ours(void *arg, size_t index)
{
    char block[READ_BYTES];
    struct skein_stat stat;
    while (left_count-- > 0) {
        void *data = NULL;
        size_t bytes;
        if (kind == KIND_READ)
            MUST(skein_file_pread(handle, block, sizeof block, 0));
        else if (kind == KIND_STAT)
            MUST(skein_file_stat("small", &stat));
        else
            MUST(skein_file_load("small", 1 << 20, &data, &bytes));
        skein_free(data);
    }
    return 0;
}

static void
call_in_fibers(void)
{
    MUST(skein_for_each(DEPTH, DEPTH, call_ours, NULL));
}

static int
run_fibers(void *arg)
{
    measure_turn(call_in_fibers);
    return 0;
}

static void
with_io_uring(void)
{
    run_on(SKEIN_BACKEND_IO_URING, run_fibers, NULL);
}

static void
with_epoll(void)
{
    run_on(SKEIN_BACKEND_EPOLL, run_fibers, NULL);
}

struct request {
    uv_fs_t fs; /* must be the first member */
    int file;
    char block[READ_BYTES];
};

/* A load is an open, a stat, one read and a close. */
static void
step_libuv(uv_fs_t *fs)
{
    struct request *request = (struct request *)fs;
    uv_loop_t *loop = uv_default_loop();
    uv_buf_t buffer = uv_buf_init(request->block, READ_BYTES);
    uv_fs_type done = fs->fs_type;
    int result = MUST(fs->result);
    uv_fs_req_cleanup(fs);
    if (done == UV_FS_OPEN) {
        request->file = result;
        MUST(uv_fs_fstat(loop, fs, result, step_libuv));
    } else if (done == UV_FS_FSTAT) {
        MUST(uv_fs_read(loop, fs, request->file, &buffer, 1, 0, step_libuv));
    } else if (done == UV_FS_READ && kind == KIND_LOAD) {
        MUST(uv_fs_close(loop, fs, request->file, step_libuv));
    } else if (left_count-- <= 0) {
        return;
    } else if (kind == KIND_READ) {
        MUST(uv_fs_read(loop, fs, handle, &buffer, 1, 0, step_libuv));
    } else if (kind == KIND_STAT) {
        MUST(uv_fs_stat(loop, fs, "small", step_libuv));
    } else {
        MUST(uv_fs_open(loop, fs, "small", O_RDONLY, 0, step_libuv));
    }
}

static void
call_libuv(void)
{
    static struct request requests[DEPTH];
    memset(requests, 0, sizeof requests);
    for (int i = 0; i < DEPTH; i++)
        step_libuv(&requests[i].fs);
    MUST(uv_run(uv_default_loop(), UV_RUN_DEFAULT));
}

static void
with_libuv(void)
{
    measure_turn(call_libuv);
}

static void
call_directly(void)
{
    char block[READ_BYTES];
    struct stat info;
    while (left_count-- > 0) {
        if (kind == KIND_READ) {
            MUST(pread(handle, block, sizeof block, 0));
        } else if (kind == KIND_STAT) {
            MUST(stat("small", &info));
        } else {
            int file = MUST(open("small", O_RDONLY | O_CLOEXEC));
            MUST(fstat(file, &info));
            MUST(read(file, block, sizeof block));
            MUST(close(file));
        }
    }
}

static void
with_bare_loop(void)
{
    measure_turn(call_directly);
}

static int
compare(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static void
print_cpu_us(void)
{
    static const char *const names[CONTENDER_COUNT] = {"libuv", "io_uring", "epoll", "bare"};
    void (*runs[CONTENDER_COUNT])(void) = {with_libuv, with_io_uring, with_epoll, with_bare_loop};
    double us[CONTENDER_COUNT][TURN_COUNT];
    for (int turn = 0; turn < TURN_COUNT; turn++)
        for (int i = 0; i < CONTENDER_COUNT; i++) {
            runs[i]();
            us[i][turn] = turn_us;
        }
    for (int i = 0; i < CONTENDER_COUNT; i++) {
        qsort(us[i], TURN_COUNT, sizeof(us[i][0]), compare);
        printf(",\"%s\":%.3f", names[i], us[i][TURN_COUNT / 2]);
    }
}

/* ---- a read beside stores ---- */

static void
read_now_and_then(void *arg)
{
    uint64_t *slowest_ns = arg;
    char block[READ_BYTES];
    while (skein_sleep(skein_deadline_in(MS_NS + skein_random() % (4 * MS_NS))) == 0) {
        uint64_t begun_ns = skein_now_ns();
        ssize_t n = skein_file_pread(handle, block, sizeof block, 0);
        if (n != -SKEIN_ECANCELED && MUST(n) > 0 && skein_now_ns() - begun_ns > *slowest_ns)
            *slowest_ns = skein_now_ns() - begun_ns;
    }
}

static double
slowest_read_ms(size_t store_bytes, size_t total_bytes)
{
    struct skein_scope scope;
    uint64_t slowest_ns = 0;
    skein_scope_init(&scope);
    MUST(skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &scope, "read", read_now_and_then, &slowest_ns,
                        SKEIN_STACK_SMALL));
    for (size_t done = 0; done < total_bytes; done += store_bytes)
        MUST(skein_file_store("stored", payload, store_bytes, 0600));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return (double)slowest_ns / 1e6;
}

static int
read_beside_stores(void *arg)
{
    size_t bytes = scale < 1 ? LARGE_STORE_BYTES / 16 : LARGE_STORE_BYTES;
    MUST(skein_io_limit(&(struct skein_io_properties){10000, 10000, 16000000, 16000000}));
    skein_group_switch(skein_group_preset(SKEIN_PRIORITY_IDLE));
    printf("{\"small_ms\":%.3f,", slowest_read_ms(SMALL_STORE_BYTES, bytes));
    printf("\"large_ms\":%.3f}\n", slowest_read_ms(bytes, bytes));
    return 0;
}

static int
make_files(void *arg)
{
    MUST(skein_file_store("small", payload, LOAD_BYTES, 0600));
    MUST(skein_file_store("block", payload, READ_BYTES, 0600));
    handle = MUST(skein_file_open("block", SKEIN_FILE_RDONLY, 0));
    return 0;
}

static int
remove_files(void *folder)
{
    MUST(skein_close(handle));
    MUST(chdir(".."));
    return skein_file_remove_tree(folder);
}

int
main(int argc, char **argv)
{
    static const char *const names[] = {"a cached read of 4 KiB", "loading a file of 1 KB", "stat"};
    char folder[] = "skein-bench-shares-XXXXXX";
    if (argc != 4 || strcmp(argv[1], "--json") != 0 || (scale = strtod(argv[3], NULL)) <= 0) {
        fprintf(stderr, "usage: bench_shares --json DIR SCALE\n");
        return 2;
    }
    if (chdir(argv[2]) < 0 || !mkdtemp(folder) || chdir(folder) < 0)
        die(argv[2], -errno);
    run_on(SKEIN_BACKEND_AUTO, make_files, NULL);
    for (kind = KIND_READ; kind < KIND_COUNT; kind++) {
        printf("{\"call\":\"%s\"", names[kind]);
        print_cpu_us();
        printf("}\n");
    }
    run_on(SKEIN_BACKEND_AUTO, read_beside_stores, NULL);
    run_on(SKEIN_BACKEND_AUTO, remove_files, folder);
    return 0;
}
