/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the two services of this folder share. Each has four directories of one node, which release
 * 0.10.0 has left by being killed:
 *
 *   plain, plain-lmdb   without partitions
 *   split, split-lmdb   two partitions at first; one split lies before the checkpoints, and another
 * in the log
 *
 * Half of the writes are in checkpoints, and the rest only in the log. DIR.snap is a backup of the
 * last state, and DIR.txt has what the clients have kept: cursors, sessions and tokens.
 *
 *   PROGRAM         check; it needs $SKEIN to restore the backups
 *   PROGRAM make    how the files were made
 */
#include <sys/syscall.h>
#include <time.h>

#include <skein/node_cluster.h>

#include "../../services.h"

#define AWAIT(condition)                        \
    for (uint64_t end_ns = SOON; !(condition);) \
    CHECK(skein_now_ns() < end_ns && skein_sleep(skein_deadline_in(10 * SKEIN_MS)) == 0)

static struct skein_node *node;
static char why[SKEIN_WHY_BYTES_MAX];
static const char *sample; /* one of the four names */
static time_t shift_s;

/* A session lasts a week at most. So the nodes' date is always 2026-01-01, and a check begins an
 * hour after the making. */
int
clock_gettime(clockid_t clock, struct timespec *out)
#ifdef __cplusplus
    noexcept
#endif
{
    int rc = syscall(SYS_clock_gettime, clock, out);
    if (rc == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        out->tv_sec += shift_s;
    return rc;
}

static int
try_node(const struct skein_node_options *options, const char *dir)
{
    static char peers[40];
    static const char *argv[11] = {"--data",
                                   NULL,
                                   "--node=1",
                                   "--peers",
                                   peers,
                                   "--segment-bytes=1M",
                                   "--history-ms=0",
                                   "--command-timeout-ms=20000",
                                   "--refuse-damaged"};
    int argc = 9;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d", port(0));
    argv[1] = dir;
    if (strstr(dir, "split"))
        argv[argc++] = "--partitions=2";
    if (strstr(dir, "lmdb"))
        argv[argc++] = "--store=lmdb";
    return skein_node_open(&node, options, argc, (char **)argv, why);
}

/* Waits for a settled map of @count partitions, unless @dir has none. Returns the first partition.
 */
static uint32_t
await_map(const char *dir, uint32_t count)
{
    struct skein_partitions_status status;
    struct skein_partition_info first = SKEIN_ZEROED;
    AWAIT(!strstr(dir, "split") ||
          (skein_partitions_list(skein_node_partitions(node), &status, &first, 1, SOON) >= 0 &&
           status.partition_count == count && status.settled));
    return first.id;
}

static void
open_node(const struct skein_node_options *options, const char *dir, uint32_t partition_count)
{
    if (try_node(options, dir) < 0)
        fprintf(stderr, "%s: %s\n", dir, why), _exit(1);
    await_map(dir, partition_count);
}

static void
split_into(const char *dir, uint32_t count)
{
    CHECK(!strstr(dir, "split") ||
          skein_partitions_split(skein_node_partitions(node), await_map(dir, count - 1), NULL, 0,
                                 SOON, why) == 0);
    await_map(dir, count);
}

static void
write_checkpoints(void)
{
    CHECK(skein_node_manage(node, "compact-log", NULL, NULL, why) == 0 &&
          skein_sleep(skein_deadline_in(SKEIN_SECOND)) == 0);
}

/* ---- DIR.txt has lines of "NAME TEXT" ---- */

static FILE *
open_notes(const char *mode)
{
    char path[40];
    snprintf(path, sizeof path, "%s.txt", sample);
    FILE *file = fopen(path, mode);
    CHECK(file);
    return file;
}

static void
note(const char *name, int number, const char *text)
{
    FILE *file = open_notes("a");
    CHECK(fprintf(file, "%s%d %s\n", name, number, text) > 0 && fclose(file) == 0);
}

/* The text is valid until the next call. */
static const char *
noted(const char *name, int number)
{
    static char text[400];
    char wanted[40], found[40] = "";
    FILE *file = open_notes("r");
    snprintf(wanted, sizeof wanted, "%s%d", name, number);
    while (strcmp(found, wanted) != 0)
        CHECK(fscanf(file, "%39s %399s", found, text) == 2);
    fclose(file);
    return text;
}

static void
save_backup_and_die(void)
{
    char path[40];
    snprintf(path, sizeof path, "%s.snap", sample);
    CHECK(skein_node_backup(node, path, why) == 0);
    _exit(0);
}

/* Each backup is restored into a directory without partitions, and with the other store. */
static int
run_samples(bool makes, int (*make)(void *dir), int (*check)(void *dir),
            int (*check_restored)(void *dir))
{
    const char *names[] = {"plain", "plain-lmdb", "split", "split-lmdb"};
    char restored[40], command[300];
    shift_s = 1767225600 + (makes ? 0 : 3600) - time(NULL);
    for (int i = 0; i < 4; i++) {
        sample = names[i];
        CHECK(makes || access(sample, F_OK) == 0);
        run_node(makes ? make : check, (char *)sample);
        if (makes)
            continue;
        snprintf(restored, sizeof restored, "restored-%d%s", i, i % 2 ? "" : "-lmdb");
        snprintf(command, sizeof command,
                 "\"$SKEIN\" snapshot restore %s.snap --data %s >/dev/null", sample, restored);
        CHECK(system(command) == 0);
        run_node(check_restored, restored);
    }
    return 0;
}
