/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One log beside fio doing the same writes, in turn, several times: appends of one entry at a time,
 * each durable before the next, that make up one block or sixteen; segments of 64 MiB, a checkpoint
 * each 64 MiB; measured from when the first segment is used again. fio: O_DIRECT, O_DSYNC, in
 * sequence over a filled file of 64 MiB. Both keep their files from beginning to end.
 *
 * A disk's speed drifts within seconds by more than the two differ, so each repeat consists of
 * short turns, fio's and ours, so that neither ever follows itself and begins warm. The core that
 * takes the disk's interrupts can be a quarter faster than another: in a turn both run on the same
 * one, and the cores alternate.
 *
 *     bench_wal_log [--dir DIR] [--seconds S] [--json]
 *
 * Also: what went to the disk for each byte of the log (new segments are filled or used again).
 */
#include <errno.h>
#include <getopt.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "bench/disk.h"
#include "bench/series.h"
#include "disk/wal/wal_frame.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define SEGMENT_BYTES (64u << 20)
#define KIND_COUNT 2
#define TURN_COUNT 8

static const uint32_t kind_blocks[KIND_COUNT] = {1, 16};
static const char *const kind_names[KIND_COUNT] = {"block_4k", "blocks_64k"};

struct bench {
    char dir[300];
    double seconds;
    bool json;
    cpu_set_t cores;
    unsigned core;
    struct series ours[KIND_COUNT], fio[KIND_COUNT];
    uint64_t write_bytes, fill_bytes;
};

struct run {
    struct wal *wal;
    uint64_t index;
    uint64_t uncompacted_bytes;
    struct skein_waitq q;
    int status; /* 1: in flight */
};

/* ---- ours ---- */

static void
on_durable(struct wal_write *write, int status)
{
    struct run *run = write->owner;
    run->status = status;
    skein_wake_all(&run->q);
}

/* At least until @end_ns, and until so many segments were used again. Returns the appends. */
static uint64_t
append_until(struct run *run, uint32_t blocks, uint64_t end_ns, uint64_t recycled_count)
{
    struct wal *wal = run->wal;
    struct wal_stats stats = {0};
    size_t bytes = (size_t)blocks * WAL_PAYLOAD_BYTES - WAL_FRAME_HEAD_BYTES - WAL_ENTRY_HEAD_BYTES;
    struct skein_bytes_buf *data = bytes_new(bytes);
    memset(data->data, 'w', bytes);
    uint64_t first = run->index;
    struct raft_entry entry = {.term = 1, .data = bytes_of(data, bytes)};
    struct wal_write write = {
        .entries = &entry, .entry_count = 1, .sync = true, .on_durable = on_durable, .owner = run};
    while (skein_now_ns() < end_ns || stats.recycled_count < recycled_count) {
        wal_stats(wal, &stats);
        entry.index = ++run->index;
        run->status = 1;
        int rc = wal_submit(wal, &write);
        while (rc == 0 && run->status == 1)
            rc = skein_wait(&run->q, SKEIN_NEVER);
        if (rc < 0 || run->status < 0)
            die("append", rc < 0 ? rc : run->status);
        run->uncompacted_bytes += (uint64_t)blocks * WAL_BLOCK_BYTES;
        if (run->uncompacted_bytes >= SEGMENT_BYTES) {
            wal_compact(wal, 0, entry.index, 1);
            run->uncompacted_bytes = 0;
        }
    }
    bytes_unref(&entry.data);
    return run->index - first;
}

static double
measure_ours(struct run *run, uint32_t blocks, double seconds)
{
    uint64_t begin_ns = skein_now_ns();
    uint64_t count = append_until(run, blocks, begin_ns + (uint64_t)(seconds * 1e9), 0);
    return (double)count * 1e9 / (double)(skein_now_ns() - begin_ns);
}

/* ---- fio ---- */

static double
measure_fio(const struct bench *bench, uint32_t blocks, double seconds)
{
    /* The field of fio's terse format (version 3) that holds the rate of the writes, from 1. */
    enum { RATE_FIELD = 49 };
    char command[1024];
    snprintf(command, sizeof command,
             "fio --name=wal --filename='%s.fio' --size=%u --ioengine=io_uring --direct=1 "
             "--sync=dsync --rw=write --bs=%u --iodepth=1 --overwrite=1 --time_based "
             "--runtime=%dms --minimal",
             bench->dir, SEGMENT_BYTES, blocks * WAL_BLOCK_BYTES, (int)(seconds * 1000));
    /* The shard's watch for stalls would keep waking up on fio's core. */
    sigset_t watch, before;
    sigemptyset(&watch);
    sigaddset(&watch, SIGURG);
    sigprocmask(SIG_BLOCK, &watch, &before);
    double rate = fio_rate(command, RATE_FIELD);
    sigprocmask(SIG_SETMASK, &before, NULL);
    return rate;
}

/* ---- in turn ---- */

/* fio inherits it. */
static void
move_to_next_core(struct bench *bench)
{
    do
        bench->core = (bench->core + 1) % CPU_SETSIZE;
    while (!CPU_ISSET(bench->core, &bench->cores));
    cpu_set_t one;
    CPU_ZERO(&one);
    CPU_SET(bench->core, &one);
    if (sched_setaffinity(0, sizeof one, &one) < 0)
        die("sched_setaffinity", -errno);
}

/* The shard stands still while fio runs, so the log does none of its work in fio's time. */
static void
measure_both(struct bench *bench, struct run *run, int kind)
{
    double ours = 0, fio = 0, seconds = bench->seconds / TURN_COUNT;
    for (int turn = 0; turn < TURN_COUNT; turn++) {
        move_to_next_core(bench);
        fio += measure_fio(bench, kind_blocks[kind], seconds);
        ours += measure_ours(run, kind_blocks[kind], seconds);
    }
    series_add(&bench->ours[kind], ours / TURN_COUNT);
    series_add(&bench->fio[kind], fio / TURN_COUNT);
}

static int
run_main(void *arg)
{
    struct bench *bench = arg;
    struct run run = {0};
    char why[512] = "";
    struct skein_scope scope;
    struct wal_recovery recovery;
    struct wal_stats warm, stats;
    struct wal_options options = {.dir = bench->dir,
                                  .identity = {.cluster = "bench", .node = 1},
                                  .segment_bytes = SEGMENT_BYTES,
                                  .queue_bytes_max = SEGMENT_BYTES};
    skein_scope_init(&scope);
    skein_waitq_init(&run.q);
    int rc = wal_open(&run.wal, &options, &scope, &recovery, why);
    if (rc < 0)
        die(why, rc);
    wal_recovery_deinit(&recovery);
    (void)append_until(&run, 16, 0, 1);
    wal_stats(run.wal, &warm);
    for (int repeat = 0; repeat < SERIES_REPEATS; repeat++)
        for (int kind = 0; kind < KIND_COUNT; kind++)
            measure_both(bench, &run, kind);
    wal_stats(run.wal, &stats);
    bench->write_bytes = stats.write_bytes - warm.write_bytes;
    bench->fill_bytes = stats.fill_bytes - warm.fill_bytes;
    wal_close(run.wal);
    skein_scope_join(&scope);
    wal_free(run.wal);
    return 0;
}

static void
remove_files(const struct bench *bench)
{
    char command[700];
    snprintf(command, sizeof command, "rm -rf '%s' '%s.fio'", bench->dir, bench->dir);
    if (system(command) != 0)
        die(bench->dir, -EIO);
}

/* ---- the report ---- */

static void
report(struct bench *bench)
{
    double disk = (double)(bench->write_bytes + bench->fill_bytes) / (double)bench->write_bytes;
    fputs(bench->json ? "{" : "", stdout);
    for (int k = 0; k < KIND_COUNT; k++) {
        char name[64];
        double ours = series_median(&bench->ours[k]), fio = series_median(&bench->fio[k]);
        if (!bench->json) {
            printf("%-12s ours %8.0f/s (%.0f-%.0f)   fio %8.0f/s (%.0f-%.0f)   ratio %.2f, at "
                   "least 0.9: %s\n",
                   kind_names[k], ours, bench->ours[k].values[0],
                   bench->ours[k].values[SERIES_REPEATS - 1], fio, bench->fio[k].values[0],
                   bench->fio[k].values[SERIES_REPEATS - 1], ours / fio,
                   ours >= 0.9 * fio ? "met" : "missed");
            continue;
        }
        snprintf(name, sizeof name, "%s_ours", kind_names[k]);
        series_print_json(name, &bench->ours[k]);
        snprintf(name, sizeof name, "%s_fio", kind_names[k]);
        printf(", ");
        series_print_json(name, &bench->fio[k]);
        printf(", ");
    }
    if (bench->json)
        printf("\"disk_bytes_per_log_byte\": %.3f}\n", disk);
    else
        printf("%.2f bytes to the disk for each byte of the log\n", disk);
}

int
main(int argc, char **argv)
{
    static struct bench bench = {.seconds = 3};
    static const struct option options[] = {{"dir", required_argument, NULL, 'd'},
                                            {"seconds", required_argument, NULL, 's'},
                                            {"json", no_argument, NULL, 'j'},
                                            {0}};
    const char *dir = "/tmp";
    int option;
    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1) {
        if (option == 'd')
            dir = optarg;
        else if (option == 's')
            bench.seconds = atof(optarg);
        else if (option == 'j')
            bench.json = true;
        else
            optind = argc + 1;
    }
    if (optind != argc || bench.seconds < 0.1) {
        fprintf(stderr, "usage: bench_wal_log [--dir DIR] [--seconds S] [--json]\n");
        return 64;
    }
    snprintf(bench.dir, sizeof bench.dir, "%.200s/bench-wal-%d", dir, (int)getpid());
    if (sched_getaffinity(0, sizeof bench.cores, &bench.cores) < 0)
        die("sched_getaffinity", -errno);
    run_on_shard(run_main, &bench);
    remove_files(&bench);
    report(&bench);
    return 0;
}
