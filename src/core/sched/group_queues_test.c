/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: on real backends, background work holds up the foreground neither in the helper threads nor
 * in the calls between shards, and the limit on the disk breaks no promise of a real file.
 */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/units.h"
#include "core/io/work.h"
#include "core/sched/group.h"
#include "skein/core.h"
#include "tests/support/check.h"

#define CREDIT_COUNT 3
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

static void
hold_credit(void *arg)
{
    EXPECT(skein_call(1, block, NULL, SKEIN_NEVER) >= 0);
}

static int64_t
count_started(void *arg)
{
    return started_count;
}

static void
calls_overtake_only_on_request(void)
{
    spawn(SKEIN_PRIORITY_IDLE, 20, hold_credit, NULL);
    await_started(CREDIT_COUNT);
    EXPECT(skein_call(1, count_started, NULL, skein_deadline_in(20 * MS_NS)) == -SKEIN_ETIMEDOUT);
    release_all();
    skein_group_separate_credits();
    spawn(SKEIN_PRIORITY_IDLE, 20, hold_credit, NULL);
    spawn(SKEIN_PRIORITY_LOW, 20, hold_credit, NULL);
    await_started(2 * CREDIT_COUNT);
    EXPECT((int)skein_call(1, count_started, NULL, SKEIN_NEVER) == 2 * CREDIT_COUNT);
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

static int
run(void *arg)
{
    skein_scope_init(&scope);
    time_counts_for_the_new_group();
    files_overtake_blocked_helpers();
    work_goes_by_shares();
    calls_overtake_only_on_request();
    appends_stay_whole();
    a_leftover_does_not_decide_the_mode();
    return 0;
}

int
main(void)
{
    struct skein_runtime_options options = {
        .shard_count = 2, .call_count_max = CREDIT_COUNT, .helper_count = 1};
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
