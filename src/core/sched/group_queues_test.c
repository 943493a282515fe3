/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: on real backends, background work holds up the foreground neither in the helper threads nor
 * in the calls between shards, and the limit on the disk breaks no promise of a real file.
 */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/units.h"
#include "core/backend/helper_queue.h"
#include "core/io/work.h"
#include "core/sched/group.h"
#include "skein/core.h"
#include "tests/support/check.h"

#define READY_CALL_COUNT 3
#define BACKLOG_COUNT 5000
#define MANY_GROUP_COUNT 1000
#define APPEND_BYTES ((size_t)256 << 10)
#define EXPECT(holds) CHECK(&check, holds)

static struct check check;
static struct skein_scope scope;
static atomic_int started_count;
static atomic_bool is_released;

static void
spawn(enum skein_priority priority, int count, void (*fn)(void *arg), void *arg)
{
    for (int i = 0; i < count; i++)
        EXPECT(skein_spawn_at(priority, &scope, "test", fn, arg, SKEIN_STACK_SMALL) == 0);
}

static void
await_started(int count)
{
    while (started_count < count)
        skein_sleep(skein_deadline_in(MS_NS));
}

static void
release_all(void)
{
    is_released = true;
    skein_scope_join(&scope);
    is_released = false;
    started_count = 0;
}

/* Returns how many have started before it. */
static int64_t
block(void *arg)
{
    int position = started_count++;
    while (!is_released) {
        if (skein_shard_current())
            skein_sleep(skein_deadline_in(MS_NS));
        else
            usleep(1000);
    }
    return position;
}

static void
block_own_thread(void *arg)
{
    EXPECT(work_own(block, NULL) >= 0);
}

static void
files_overtake_blocked_helpers(void)
{
    struct skein_stat stat;
    spawn(SKEIN_PRIORITY_IDLE, 8, block_own_thread, NULL);
    await_started(1);
    spawn(SKEIN_PRIORITY_LOW, 8, block_own_thread, NULL);
    await_started(2);
    EXPECT(skein_file_stat(".", &stat) == 0);
    EXPECT(started_count == 2);
    release_all();
}

/* This open waits for a writer. Because it might create the file, io_uring runs it on a thread. */
static void
block_kernel_thread(void *arg)
{
    started_count++;
    int handle = skein_file_open("fifo", SKEIN_FILE_RDONLY | SKEIN_FILE_CREATE, 0600);
    EXPECT(handle >= 0 && skein_close(handle) == 0);
}

static void
files_overtake_blocked_kernel_threads(void)
{
    int count = 4 * (int)sysconf(_SC_NPROCESSORS_ONLN); /* the most threads that a ring gets */
    EXPECT(mkfifo("fifo", 0600) == 0);
    spawn(SKEIN_PRIORITY_IDLE, count, block_kernel_thread, NULL);
    await_started(count);
    EXPECT(skein_file_mkdir("made", 0700) == 0);
    int writer = open("fifo", O_RDWR | O_CLOEXEC);
    release_all();
    EXPECT(close(writer) == 0 && unlink("fifo") == 0 && rmdir("made") == 0);
}

static void
block_user_thread(void *arg)
{
    EXPECT(skein_work(block, NULL) >= 0);
}

static void
release_thread(void *arg)
{
    EXPECT(started_count == 1); /* helper_count holds for the program's work */
    is_released = true;
}

static void
work_goes_by_shares(void)
{
    spawn(SKEIN_PRIORITY_IDLE, 8, block_user_thread, NULL);
    await_started(1);
    spawn(SKEIN_PRIORITY_NORMAL, 1, release_thread, NULL);
    EXPECT(skein_work(block, NULL) == 1);
    release_all();
}

/* Keeps the shard busy, so that the calls after this one cannot begin. */
static int64_t
spin(void *arg)
{
    int position = started_count++;
    for (uint64_t end_ns = skein_deadline_in(2 * MS_NS); !is_released && skein_now_ns() < end_ns;)
        continue;
    return position;
}

static int64_t
count_started(void *arg)
{
    return started_count;
}

static void
call_in_order(void *next)
{
    int position = (*(int *)next)++;
    int64_t result = skein_call(1, spin, NULL, SKEIN_NEVER);
    EXPECT(result == position || skein_cancelled());
}

static void
calls_overtake_the_backlog_of_another_group(void)
{
    int next = 0;
    spawn(SKEIN_PRIORITY_IDLE, BACKLOG_COUNT, call_in_order, &next);
    await_started(2 * READY_CALL_COUNT);
    EXPECT(skein_call(1, count_started, NULL, SKEIN_NEVER) < BACKLOG_COUNT / 2);
    /* A call that is cancelled in the backlog never runs. */
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT(started_count < BACKLOG_COUNT);
    skein_scope_init(&scope);
    release_all();
}

static int
note_started(void *local, struct skein_scope *own, void *out_count)
{
    if (skein_shard_index() == 1)
        *(int *)out_count = started_count;
    return 0;
}

/* Starting a service and collecting metrics are calls of the library, in the caller's group. */
static void
the_librarys_calls_overtake_the_backlog_of_their_group(void)
{
    static const struct skein_service_ops ops = {.bytes = 1, .start = note_started};
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    struct skein_service *service = NULL;
    int next = 0, count = BACKLOG_COUNT;
    spawn(SKEIN_PRIORITY_NORMAL, BACKLOG_COUNT, call_in_order, &next);
    await_started(2 * READY_CALL_COUNT);
    EXPECT(skein_sharded_service_start(&service, &ops, &count) == 0 && count < BACKLOG_COUNT / 2);
    EXPECT(skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    skein_service_stop(service);
    skein_snapshot_close(snapshot);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT(started_count < BACKLOG_COUNT / 2);
    skein_scope_init(&scope);
    release_all();
}

static void
compute(uint64_t ns)
{
    for (uint64_t end_ns = skein_deadline_in(ns); skein_now_ns() < end_ns;)
        continue;
}

static void
time_counts_for_the_new_group(void)
{
    struct skein_group *tenant = skein_group_preset(SKEIN_PRIORITY_HIGH);
    struct skein_group_stats stats;
    for (uint64_t round = 1; round <= 2; round++) {
        struct skein_group *own = skein_group_switch(tenant);
        compute(2 * MS_NS);
        if (round == 2)
            skein_yield();
        skein_group_switch(own);
        skein_group_stats(tenant, &stats);
        EXPECT(stats.run_ns >= round * 2 * MS_NS);
    }
}

static void
append(void *handle)
{
    static char records[8][APPEND_BYTES];
    int number = started_count++;
    memset(records[number], 'a' + number, APPEND_BYTES);
    EXPECT(skein_file_pwrite(*(int *)handle, records[number], APPEND_BYTES, 0, 0) == 0);
}

static void
sync_file(void *handle)
{
    EXPECT(skein_file_sync(*(int *)handle, 0) == 0);
}

static void
appends_stay_whole(void)
{
    struct skein_map *map;
    int handle = open("log", O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    EXPECT(skein_io_limit(&(struct skein_io_properties){9000, 9000, 1 << 26, 1 << 26}) == 0);
    spawn(SKEIN_PRIORITY_LOW, 8, append, &handle);
    release_all();
    if (EXPECT(skein_map_open(&map, handle, 0, 8 * APPEND_BYTES, SKEIN_FILE_RDONLY) == 0)) {
        const char *record = skein_map_data(map);
        EXPECT(skein_map_load(map, 0, 8 * APPEND_BYTES) == 0);
        EXPECT(skein_group_self()->io.bytes == 8 * APPEND_BYTES);
        for (int i = 0; i < 8; i++, record += APPEND_BYTES)
            EXPECT(memcmp(record, record + 1, APPEND_BYTES - 1) == 0);
        skein_map_close(map);
    }
    EXPECT(skein_io_limit(NULL) == 0);
    spawn(SKEIN_PRIORITY_LOW, 8, sync_file, &handle); /* more than io_uring's own threads get */
    release_all();
    EXPECT(skein_close(handle) == 0);
}

static void
a_leftover_does_not_decide_the_mode(void)
{
    struct stat info;
    EXPECT(rename("log", "secret.new") == 0 && chmod("secret.new", 0666) == 0);
    EXPECT(skein_file_store("secret", "x", 1, 0600) == 0);
    EXPECT(stat("secret", &info) == 0 && (info.st_mode & 0777) == 0600);
    EXPECT(unlink("secret") == 0);
}

/* The test plays a store of another shard or process, which holds the lock of its file. */
static void
a_store_leaves_anothers_file_alone(void)
{
    struct stat info;
    int other = skein_file_open("shared.new", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    EXPECT(skein_file_lock(other) == 0 && skein_file_pwrite(other, "half", 4, 0, 0) == 0);
    EXPECT(skein_file_store("shared", "x", 1, 0600) == 0);
    EXPECT(stat("shared", &info) == 0 && info.st_size == 1);
    EXPECT(stat("shared.new", &info) == 0 && info.st_size == 4);
    EXPECT(skein_close(other) == 0 && skein_file_store("shared", "y", 1, 0600) == 0);
    EXPECT(stat("shared.new", &info) < 0 && stat("shared.new1", &info) < 0);
    EXPECT(unlink("shared") == 0);
}

/* ---- no group starves ---- */

#define RIVAL_COUNT 16

static struct {
    void (*use)(void); /* takes one turn of the resource */
    struct skein_group *parent;
    int handle;
} contest;

static int64_t
nap(void *us)
{
    return usleep((unsigned)(uintptr_t)us);
}

static void
use_thread(void)
{
    EXPECT(skein_work(nap, (void *)2000) == 0);
}

static void
use_disk(void)
{
    char byte;
    EXPECT(skein_file_pread(contest.handle, &byte, 1, 0) == 1);
}

static void
use_processor(void)
{
    skein_yield();
    compute(MS_NS / 10);
}

static struct skein_group *
open_group(void)
{
    struct skein_group *group = NULL;
    static unsigned number;
    char name[16];
    snprintf(name, sizeof(name), "job%u", number++);
    struct skein_group_options options = {name, 1000, contest.parent};
    EXPECT(skein_group_open_why(&group, &options, NULL) == 0);
    return group;
}

static void
use_in_new_group(int count)
{
    struct skein_group *group = open_group(), *own = skein_group_switch(group);
    for (int i = 0; i < count; i++)
        contest.use();
    skein_group_switch(own);
    skein_group_close(group);
}

static void
run_brief_groups(void *arg)
{
    uint64_t patience_ns = skein_deadline_in(15 * SECOND_NS);
    while (!is_released && EXPECT(skein_now_ns() < patience_ns))
        use_in_new_group(1);
}

static void
brief_groups_starve_nobody(void)
{
    void (*uses[])(void) = {use_thread, use_disk, use_processor};
    contest.handle = open("/dev/zero", O_RDONLY | O_CLOEXEC);
    EXPECT(skein_io_limit(&(struct skein_io_properties){500, 500, 1 << 26, 1 << 26}) == 0);
    for (int i = 0; i < 6; i++) {
        if (i == 3)
            contest.parent = open_group();
        contest.use = uses[i % 3];
        spawn(SKEIN_PRIORITY_NORMAL, RIVAL_COUNT, run_brief_groups, NULL);
        use_in_new_group(4);
        release_all();
    }
    skein_group_close(contest.parent);
    contest.parent = NULL;
    EXPECT(skein_io_limit(NULL) == 0 && skein_close(contest.handle) == 0);
}

/* Passes an op of the running group through @queue, and lets it take @run_ns. */
static void
pass_through(struct helper_queue *queue, uint64_t run_ns)
{
    struct backend_op op = {0};
    struct helper_run run;
    helper_queue_push(queue, &op);
    if (EXPECT(helper_queue_start(queue, &run)))
        helper_queue_end(queue, &run, skein_now_ns(), skein_deadline_in(run_ns));
}

static void
free_threads_and_closed_groups_cost_nothing(void)
{
    struct helper_queue queue;
    unsigned class_count = 0;
    helper_queue_init(&queue, 1);
    pass_through(&queue, 3600 * SECOND_NS);
    pass_through(&queue, 0);
    EXPECT(queue.floor < MS_NS); /* the virtual time at which the second op had its turn */
    for (int i = 0; i < 100; i++) {
        struct skein_group *group = open_group(), *own = skein_group_switch(group);
        pass_through(&queue, 0);
        skein_group_switch(own);
        skein_group_close(group);
    }
    list_for_each (link, &queue.classes)
        class_count++;
    EXPECT(class_count <= 2); /* each op visits all of them */
    helper_queue_deinit(&queue);
}

/* Passes one op of each group through @queue, and returns the processor time that this took. */
static clock_t
pass_each_through(struct helper_queue *queue, struct skein_group **groups)
{
    clock_t begun = clock();
    for (int i = 0; i < MANY_GROUP_COUNT; i++) {
        struct skein_group *own = skein_group_switch(groups[i]);
        pass_through(queue, 0);
        skein_group_switch(own);
    }
    return clock() - begun;
}

static void
a_first_op_costs_about_as_much_as_later_ones(void)
{
    static struct skein_group *groups[MANY_GROUP_COUNT];
    struct helper_queue queue;
    helper_queue_init(&queue, 1);
    for (int i = 0; i < MANY_GROUP_COUNT; i++) {
        char name[SKEIN_GROUP_NAME_BYTES_MAX];
        snprintf(name, sizeof(name), "job-%d", i);
        EXPECT(skein_group_open_why(&groups[i], &(struct skein_group_options){.name = name},
                                    NULL) == 0);
    }
    clock_t first = pass_each_through(&queue, groups), later = pass_each_through(&queue, groups);
    EXPECT(first <= 10 * later + CLOCKS_PER_SEC / 10);
    for (int i = 0; i < MANY_GROUP_COUNT; i++)
        skein_group_close(groups[i]);
    helper_queue_deinit(&queue);
}

/* ---- removing a tree ---- */

/* The subfolders are removed from the last to the first, so "a" is still waiting for its turn. */
static void
replace_folder_by_link(void *arg)
{
    while (access("tree/c", F_OK) == 0)
        skein_yield();
    EXPECT(rename("tree/a", "moved") == 0 && symlink("../moved", "tree/a") == 0);
}

static void
a_new_link_is_not_followed(void)
{
    const char *paths[] = {"tree", "tree/a", "tree/a/kept", "tree/b", "tree/b/x", "tree/c"};
    for (size_t i = 0; i < BASE_COUNT_OF(paths); i++)
        EXPECT(mkdir(paths[i], 0700) == 0);
    spawn(SKEIN_PRIORITY_NORMAL, 1, replace_folder_by_link, NULL);
    EXPECT(skein_file_remove_tree("tree") == 0);
    release_all();
    EXPECT(rmdir("moved/kept") == 0 && rmdir("moved") == 0);
}

static const char *const deep_paths[] = {"", "/a", "/a/b", "/a/b/c"};

/* Calls @fn for each of the files in @top/a/b/c, and returns how often it has returned 0. */
static int
count_files(const char *top, int (*fn)(const char *path, int mode))
{
    char path[64];
    int count = 0;
    for (int i = 0; i < 9; i++) {
        snprintf(path, sizeof(path), "%s/a/b/c/%d", top, i);
        count += fn(path, F_OK) == 0;
    }
    return count;
}

static int
create_file(const char *path, int mode)
{
    return close(open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600));
}

static void
replace_busy_folder_by_link(void *below)
{
    char from[64], here[64], to[128];
    snprintf(from, sizeof(from), "tree%s", (const char *)below);
    snprintf(to, sizeof(to), "%s/kept%s", getcwd(here, sizeof(here)), (const char *)below);
    while (!is_released && access("tree/a/b/c/0", F_OK) == 0)
        skein_yield();
    EXPECT(rename(from, "moved") == 0 && symlink(to, from) == 0);
}

/* The link replaces the folder that is being emptied, or one of those above it. */
static void
a_link_in_place_of_a_busy_folder_is_not_followed(void)
{
    EXPECT(skein_file_make_path("kept/a/b/c", 0700) == 0 && count_files("kept", create_file) == 9);
    EXPECT(symlink(".", "here") == 0); /* a link on the way to the tree is still followed */
    for (size_t i = 0; i < BASE_COUNT_OF(deep_paths); i++) {
        EXPECT(skein_file_make_path("tree/a/b/c", 0700) == 0);
        EXPECT(count_files("tree", create_file) == 9);
        spawn(SKEIN_PRIORITY_NORMAL, 1, replace_busy_folder_by_link,
              (void *)(uintptr_t)deep_paths[i]);
        EXPECT(skein_file_remove_tree("here/tree/") == 0);
        release_all();
        EXPECT(count_files("kept", access) == 9 && access("tree", F_OK) < 0);
        EXPECT(skein_file_remove_tree("moved") == 0);
    }
    EXPECT(skein_file_remove_tree("kept") == 0 && unlink("here") == 0);
}

static int
run(void *arg)
{
    skein_scope_init(&scope);
    time_counts_for_the_new_group();
    files_overtake_blocked_helpers();
    files_overtake_blocked_kernel_threads();
    work_goes_by_shares();
    calls_overtake_the_backlog_of_another_group();
    the_librarys_calls_overtake_the_backlog_of_their_group();
    appends_stay_whole();
    a_leftover_does_not_decide_the_mode();
    a_store_leaves_anothers_file_alone();
    a_new_link_is_not_followed();
    a_link_in_place_of_a_busy_folder_is_not_followed();
    free_threads_and_closed_groups_cost_nothing();
    brief_groups_starve_nobody();
    a_first_op_costs_about_as_much_as_later_ones();
    return 0;
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = 2,
                                            .group_count_max = 2 * MANY_GROUP_COUNT,
                                            .call_count_max = READY_CALL_COUNT,
                                            .helper_count = 1};
    char folder[] = "/tmp/skein-queues-XXXXXX", why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (!EXPECT(mkdtemp(folder) && chdir(folder) == 0))
        return 1;
    EXPECT(skein_runtime_run(&options, run, NULL, &result, why) == 0);
    options.backend = SKEIN_BACKEND_POLL;
    EXPECT(skein_runtime_run(&options, run, NULL, &result, why) == 0);
    EXPECT(chdir("/") == 0 && rmdir(folder) == 0);
    return check.failed_count > 0;
}
