/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What file calls cost, and how well scheduling groups protect them.
 *
 *     bench_shares --json DIR SCALE
 *
 * It prints one round as lines of JSON: the process's CPU time for three calls with 32 in flight,
 * beside libuv and a bare loop, and the slowest critical read beside idle stores of two sizes.
 * SCALE is 1 for the full amount of work.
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
#define READ_BYTES 4096
#define LOAD_BYTES 1000
#define SMALL_STORE_BYTES ((size_t)64 << 10)
#define LARGE_STORE_BYTES ((size_t)32 << 20)
#define MUST(call) must((long)(call), #call)

enum kind { KIND_READ, KIND_LOAD, KIND_STAT, KIND_COUNT };

static enum kind kind;
static long left_count;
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

static int
run_fibers(void *arg)
{
    return skein_for_each(DEPTH, DEPTH, call_ours, NULL);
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
with_libuv(void)
{
    static struct request requests[DEPTH];
    memset(requests, 0, sizeof requests);
    for (int i = 0; i < DEPTH; i++)
        step_libuv(&requests[i].fs);
    MUST(uv_run(uv_default_loop(), UV_RUN_DEFAULT));
}

static void
with_bare_loop(void)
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
print_cpu_us(const char *name, void (*run)(void))
{
    long count = DEPTH + (long)(200000 * scale);
    clock_t begun = clock();
    left_count = count;
    run();
    printf(",\"%s\":%.3f", name, (double)(clock() - begun) * 1e6 / CLOCKS_PER_SEC / (double)count);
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
        print_cpu_us("libuv", with_libuv);
        print_cpu_us("io_uring", with_io_uring);
        print_cpu_us("epoll", with_epoll);
        print_cpu_us("bare", with_bare_loop);
        printf("}\n");
    }
    run_on(SKEIN_BACKEND_AUTO, read_beside_stores, NULL);
    run_on(SKEIN_BACKEND_AUTO, remove_files, folder);
    return 0;
}
