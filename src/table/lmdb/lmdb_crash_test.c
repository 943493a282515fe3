/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the table on disk is the table in memory, whatever is done to both, and after a crash at
 * any of its writes it is what the last persist said, or the one that was in progress.
 *
 * What operation n does is drawn from the seed and from n alone. A process works on a table on disk
 * and on one in memory until it crashes; the next one reads in the note how far the disk has come,
 * does as much in memory, compares the two and goes on from there.
 *
 *   lmdb_crash_test [--seed N] [--rounds N]
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/prng.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "table/lmdb/lmdb_table.h"

#define ROUNDS 24u
#define KEYS 4000u
#define VALUE_BYTES_MAX 20000u
/* So little that a table which is filled goes to the disk in parts. */
#define MEMORY_BYTES_MAX ((uint64_t)256 << 10)
#define UNDO_MAX 4096u
#define CRASHED 77

/* One program, one thread that writes at a time: its own. */
static struct {
    uint64_t seed;
    uint32_t rounds;
    char dir[256];
    uint64_t *acked; /* shared by all processes: operations in the last persist that returned */
} test;

/* ---- the disk: a crash at one of its writes, and what was not synced is lost in part ---- */

struct undo {
    int file;
    off_t at;
    size_t count;
    uint8_t *was;
};

static struct {
    uint64_t writes_left; /* 0: no crash */
    struct prng prng;
    bool loses_unsynced;
    struct undo undo[UNDO_MAX];
    uint32_t undo_count;
} disk;

static bool
is_of_table(int file)
{
    char link[64], path[512];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", file);
    ssize_t count = readlink(link, path, sizeof(path));
    return count > 9 && memcmp(path + count - 9, "/data.mdb", 9) == 0;
}

static void
crash(void)
{
    while (disk.loses_unsynced && disk.undo_count > 0) {
        const struct undo *undo = &disk.undo[--disk.undo_count];
        if (prng_below(&disk.prng, 2) == 0)
            continue;
        if (syscall(SYS_pwrite64, undo->file, undo->was, undo->count, undo->at) < 0)
            _exit(1);
    }
    _exit(CRASHED);
}

static void
before_write(int file, size_t count, off_t at)
{
    if (disk.writes_left == 0 || !is_of_table(file))
        return;
    if (--disk.writes_left == 0)
        crash();
    if ((fcntl(file, F_GETFL) & O_DSYNC) || disk.undo_count == UNDO_MAX)
        return;
    struct undo undo = {.file = file, .at = at, .count = count, .was = calloc(1, count)};
    if (!undo.was || syscall(SYS_pread64, file, undo.was, count, at) < 0)
        _exit(1);
    disk.undo[disk.undo_count++] = undo;
}

/* LMDB's, too: a library calls what the program has under the name. */
ssize_t
pwrite(int file, const void *data, size_t count, off_t at)
{
    before_write(file, count, at);
    return syscall(SYS_pwrite64, file, data, count, at);
}

ssize_t
writev(int file, const struct iovec *pieces, int piece_count)
{
    size_t count = 0;
    for (int i = 0; i < piece_count; i++)
        count += pieces[i].iov_len;
    before_write(file, count, lseek(file, 0, SEEK_CUR));
    return syscall(SYS_writev, file, pieces, piece_count);
}

int
fdatasync(int file)
{
    if (disk.writes_left > 0 && is_of_table(file) && --disk.writes_left == 0)
        crash();
    for (; disk.undo_count > 0; disk.undo_count--)
        free(disk.undo[disk.undo_count - 1].was);
    return (int)syscall(SYS_fdatasync, file);
}

/* ---- what is done to both tables ---- */

static _Noreturn void
fail(const char *what, uint64_t op, int rc)
{
    fprintf(stderr, "operation %" PRIu64 ": %s (%s); replay: --seed %" PRIu64 "\n", op, what,
            skein_error_name(rc), test.seed);
    exit(1);
}

static size_t
draw_key(struct prng *prng, uint8_t key[2000])
{
    uint32_t number = (uint32_t)prng_below(prng, KEYS);
    size_t before = number % 16 == 0 ? 470 + number % 480 : 0; /* some are in several segments */
    memset(key, 'k', before);
    return before + (size_t)snprintf((char *)key + before, 32, "%u", number * 2654435761u);
}

static size_t
draw_value_bytes(struct prng *prng)
{
    return prng_below(prng, 30) ? prng_below(prng, 400) : prng_below(prng, VALUE_BYTES_MAX);
}

static int
change(struct table *table, uint64_t op)
{
    static uint8_t key[2000], value[VALUE_BYTES_MAX];
    struct prng prng;
    prng_init(&prng, test.seed * UINT64_C(1000003) + op);
    if (prng_below(&prng, 15000) == 0) {
        table->ops->clear(table);
        return 0;
    }
    size_t key_bytes = draw_key(&prng, key), value_bytes = draw_value_bytes(&prng);
    /* It grows and shrinks. */
    if (prng_below(&prng, 10) < (op / 3000 % 2 ? 8 : 2)) {
        int rc = table->ops->remove(table, key, key_bytes);
        return rc == -SKEIN_ENOTFOUND ? 0 : rc;
    }
    memset(value, (int)(op & 255), value_bytes);
    return table->ops->put(table, key, key_bytes, bytes_borrow(value, value_bytes));
}

/* A table, or a snapshot of it. */
struct version {
    struct table *table;
    struct table_snapshot *snapshot;
};

static bool
is_same(struct bytes a, struct bytes b)
{
    return a.count == b.count && (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

static void
compare(struct version a, struct version b, uint64_t op)
{
    struct table_cursor *in_a = a.table->ops->cursor_open(a.table, a.snapshot, NULL, 0);
    struct table_cursor *in_b = b.table->ops->cursor_open(b.table, b.snapshot, NULL, 0);
    struct bytes key_a, key_b, value_a, value_b;
    int rc_a, rc_b;
    for (;;) {
        rc_a = a.table->ops->cursor_next(in_a, &key_a, &value_a);
        rc_b = b.table->ops->cursor_next(in_b, &key_b, &value_b);
        if (rc_a < 0 || rc_b < 0)
            break;
        if (!is_same(key_a, key_b) || !is_same(value_a, value_b))
            fail("the tables have different entries", op, 0);
    }
    if (rc_a != -SKEIN_ENOTFOUND || rc_b != -SKEIN_ENOTFOUND)
        fail("one table ends before the other", op, rc_a == -SKEIN_ENOTFOUND ? rc_b : rc_a);
    a.table->ops->cursor_close(in_a);
    b.table->ops->cursor_close(in_b);
}

static void
compare_now(struct table *table, struct table *model, uint64_t op)
{
    struct table_stats a, b;
    compare((struct version){table, NULL}, (struct version){model, NULL}, op);
    table->ops->stats(table, &a);
    model->ops->stats(model, &b);
    if (a.key_count != b.key_count || a.data_bytes != b.data_bytes)
        fail("the tables count differently", op, 0);
}

/* ---- a process, until it crashes ---- */

struct worker {
    struct table *table, *model;
    struct version held[2]; /* of each, taken at the same time */
    uint64_t op;
    struct skein_scope scope;
    bool persists;
};

static void
persist(void *arg)
{
    struct worker *worker = arg;
    uint64_t op = worker->op;
    int rc = worker->table->ops->disk->persist(worker->table, bytes_borrow(&op, sizeof(op)));
    if (rc < 0)
        fail("persist", op, rc);
    *test.acked = op;
    worker->persists = false;
}

static void
hold_or_compare(struct worker *worker)
{
    struct version *held = worker->held;
    if (held[0].snapshot) {
        compare(held[0], held[1], worker->op);
        for (int i = 0; i < 2; i++)
            held[i].table->ops->snapshot_release(held[i].snapshot);
        held[0].snapshot = NULL;
        return;
    }
    held[0] = (struct version){worker->table, worker->table->ops->snapshot_take(worker->table)};
    held[1] = (struct version){worker->model, worker->model->ops->snapshot_take(worker->model)};
}

static void
step(struct worker *worker, struct prng *prng)
{
    struct table *table = worker->table;
    int rc = change(table, worker->op);
    if (rc == 0)
        rc = change(worker->model, worker->op);
    worker->op++;
    if (rc == 0)
        rc = table->ops->disk->relieve(table);
    if (rc < 0)
        fail("a change", worker->op, rc);
    if (prng_below(prng, 300) == 0)
        hold_or_compare(worker);
    if (!worker->persists && prng_below(prng, 200) == 0) {
        worker->persists = true;
        if (skein_spawn(&worker->scope, "persist", persist, worker, SKEIN_STACK_LARGE) < 0)
            fail("no fiber", worker->op, 0);
        skein_yield(); /* it is as it was at the call */
    }
    if (worker->persists && prng_below(prng, 4) == 0)
        skein_yield();
}

static void
open_tables(struct worker *worker)
{
    char why[512] = "";
    struct bytes note;
    uint64_t done = 0;
    const struct table_lmdb_options options = {.dir = test.dir,
                                               .memory_bytes_max = MEMORY_BYTES_MAX};
    int rc = table_lmdb_open(&worker->table, &options, why);
    if (rc < 0)
        fail(why, *test.acked, rc);
    if (worker->table->ops->disk->note(worker->table, &note) == 0) {
        memcpy(&done, note.data, sizeof(done));
        bytes_unref(&note);
    }
    if (done < *test.acked)
        fail("what was persisted is gone", *test.acked, 0);
    if (table_memtable_open(&worker->model) < 0)
        fail("no memory", done, 0);
    for (; worker->op < done; worker->op++)
        if (change(worker->model, worker->op) < 0)
            fail("a change in memory", worker->op, 0);
    compare_now(worker->table, worker->model, done);
}

static int
work(void *arg)
{
    uint32_t round = *(const uint32_t *)arg;
    struct worker worker = {0};
    struct prng prng;
    prng_init(&prng, test.seed * 1000 + round);
    skein_scope_init(&worker.scope);
    open_tables(&worker);
    disk.prng = prng;
    disk.loses_unsynced = round % 2;
    disk.writes_left = round + 1 < test.rounds ? prng_range(&prng, 1, 400) : 0;
    uint64_t end = worker.op + 8000;
    while (worker.op < end)
        step(&worker, &prng);
    skein_scope_join(&worker.scope);
    if (worker.held[0].snapshot)
        hold_or_compare(&worker);
    compare_now(worker.table, worker.model, worker.op);
    worker.table->ops->close(worker.table);
    worker.model->ops->close(worker.model);
    return 0;
}

static int
run_round(uint32_t round)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1, status;
    fflush(NULL);
    pid_t child = fork();
    if (child == 0) {
        options.shard_count = 1;
        options.pin = false;
        int rc = skein_runtime_run(&options, work, &round, &result, why);
        if (rc < 0)
            fprintf(stderr, "%s\n", why);
        _exit(rc < 0 ? 1 : result);
    }
    if (child < 0 || waitpid(child, &status, 0) != child)
        return 1;
    bool good = WIFEXITED(status) && (WEXITSTATUS(status) == 0 || WEXITSTATUS(status) == CRASHED);
    if (!good)
        fprintf(stderr, "round %u: status 0x%x; replay: --seed %" PRIu64 "\n", round, status,
                test.seed);
    return !good;
}

int
main(int argc, char **argv)
{
    char command[300];
    const char *parent = getenv("TMPDIR");
    test.seed = 1;
    test.rounds = ROUNDS;
    for (int i = 1; i + 1 < argc; i += 2) {
        if (strcmp(argv[i], "--seed") == 0)
            test.seed = strtoull(argv[i + 1], NULL, 10);
        if (strcmp(argv[i], "--rounds") == 0)
            test.rounds = (uint32_t)strtoul(argv[i + 1], NULL, 10);
    }
    test.acked = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    snprintf(test.dir, sizeof(test.dir), "%s/skein-lmdb-XXXXXX", parent ? parent : "/tmp");
    if (test.acked == MAP_FAILED || !mkdtemp(test.dir))
        return 1;
    int rc = 0;
    for (uint32_t round = 0; round < test.rounds && rc == 0; round++)
        rc = run_round(round);
    printf("%" PRIu64 " operations persisted\n", *test.acked);
    snprintf(command, sizeof(command), "rm -rf '%s'", test.dir);
    return system(command) != 0 || rc;
}
