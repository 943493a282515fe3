/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the room for writes follows from memory and disk space to the byte, the disk is looked at
 * as often as its room calls for, and only a large loss of data causes a checkpoint or trims the
 * heap. The node has no replica, and the test sets the statistics of its data.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <string.h>

#include "base/units.h"
#include "disk/account.h"
#include "kv/shortage.h"
#include "replica/open.h"
#include "skein/metrics.h"
#include "tests/support/check.h"
#include "tests/support/clock_world.h"

#define MIB (UINT64_C(1) << 20)
#define RESERVE_BYTES (20 * MIB)
#define EXPECT(condition) CHECK(&check, condition)

static struct check check;
static struct account *account;
static struct kv_shortage shortage;
static struct kv_machine_stats *const data = &shortage.part_replica_stats;
static struct {
    uint64_t free_bytes;
    int status;
    uint32_t look_count, trim_count;
} machine;

static void
pause_ms(uint64_t ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * MS_NS));
}

static bool
answer_space(struct skein_backend *backend, struct backend_op *op)
{
    machine.look_count += strcmp(op->path, "data") == 0;
    *op->space = (struct backend_space){machine.free_bytes, UINT64_C(1) << 41};
    op->result = machine.status;
    return true;
}

static void
trim_heap(void)
{
    machine.trim_count++;
}

/* The room on a disk with @free_bytes. */
static uint64_t
disk_room(uint64_t free_bytes)
{
    machine.free_bytes = free_bytes;
    account_refresh(account);
    shortage.measure(&shortage);
    EXPECT(shortage.own == (shortage.disk_room_bytes ? 0 : SHORT_OF_DISK));
    return shortage.disk_room_bytes;
}

static void
memory_limit(void)
{
    struct kv_resources limits = {.maxmemory_bytes = 1000};
    kv_shortage_set_limits(&shortage, &limits);
    EXPECT(shortage.allowance_bytes == 0);
    data->table.memory_bytes = 600;
    shortage.measure(&shortage);
    EXPECT(shortage.own == 0 && shortage.allowance_bytes == 100 && !shortage.evicts);
    data->table = (struct table_stats){.memory_bytes = 1000, .current_bytes = 200};
    data->table.snapshot_count = 1;
    shortage.measure(&shortage);
    /* What only a checkpoint holds neither refuses a write nor evicts a key. */
    EXPECT(shortage.own == 0 && shortage.allowance_bytes == 200);
    limits.policy = KV_EVICT_NONE + 1;
    kv_shortage_set_limits(&shortage, &limits);
    shortage.measure(&shortage);
    EXPECT(shortage.own == 0 && shortage.memory_bytes == 200 && shortage.evicts);
    data->table.snapshot_count = 0;
    shortage.measure(&shortage);
    EXPECT(kv_shortage_admission(&shortage) == ADMISSION_WAIT && shortage.allowance_bytes == 0);
    shortage.has_no_victims = true;
    shortage.measure(&shortage);
    EXPECT(shortage.own == SHORT_OF_MEMORY);
    data->on_disk = true;
    shortage.measure(&shortage);
    EXPECT(shortage.own == 0 && !shortage.evicts && shortage.highest_memory_bytes == 1000);
}

static void
disk_limit(void)
{
    struct account_entry needed = {0}, reusable = {0};
    account_post(account, ACCOUNT_NEEDED, &needed, 1160);
    EXPECT(disk_room(RESERVE_BYTES + 1161) == 1);
    EXPECT(disk_room(RESERVE_BYTES + 1160) == 0);
    account_post(account, ACCOUNT_NEEDED, &needed, 0);

    /* LMDB's free pages count, but half of the reserve must be free for the log. */
    account_post(account, ACCOUNT_REUSABLE, &reusable, RESERVE_BYTES);
    EXPECT(disk_room(RESERVE_BYTES / 2) == RESERVE_BYTES / 2);
    EXPECT(disk_room(RESERVE_BYTES / 2 - 1) == 0);
    account_post(account, ACCOUNT_REUSABLE, &reusable, 0);
}

static bool
give_way_slowly(void *arg)
{
    pause_ms(1);
    machine.free_bytes += MIB;
    return true;
}

static void
measure_main(void *arg)
{
    shortage.measure(&shortage);
    EXPECT(shortage.disk_room_bytes == MIB);
}

/* How often the disk is looked at in a second. */
static uint32_t
count_looks(bool is_busy)
{
    uint32_t before = 0;
    for (uint32_t ms = 0; ms < 1200; ms++) {
        before = ms == 200 ? machine.look_count : before;
        if (is_busy)
            account_post(account, ACCOUNT_NEEDED, &(struct account_entry){0}, 0);
        pause_ms(1);
    }
    return machine.look_count - before;
}

static void
looks_at_the_disk(void)
{
    struct skein_scope scope;
    (void)disk_room(RESERVE_BYTES + 512 * MIB);
    uint32_t before = machine.look_count;
    shortage.measure(&shortage);
    EXPECT(machine.look_count == before);
    EXPECT(count_looks(false) == 1 && count_looks(true) == 10);
    (void)disk_room(RESERVE_BYTES + 512 * MIB - 1);
    EXPECT(count_looks(true) == 100 && count_looks(false) == 1);

    before = machine.look_count;
    pause_ms(20000);
    EXPECT(machine.look_count == before + 20);

    /* Clients that find little room share one look, and all wait for what gives way. */
    before = machine.look_count;
    machine.free_bytes = RESERVE_BYTES;
    account_on_tight(account, give_way_slowly, NULL);
    skein_scope_init(&scope);
    for (int i = 0; i < 3; i++)
        EXPECT(skein_spawn(&scope, "client", measure_main, NULL, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    account_on_tight(account, NULL, NULL);
    EXPECT(machine.look_count == before + 2);
    (void)disk_room(0);
    EXPECT(count_looks(false) == 10);

    /* If the file system cannot tell, no write is refused. */
    machine.status = -1;
    pause_ms(200);
    EXPECT(shortage.own == 0);
}

/* Whether a checkpoint is asked for within @ms. */
static bool
compacts_within(uint64_t ms)
{
    shortage.part_replicas_want_checkpoint = false;
    pause_ms(ms);
    return shortage.part_replicas_want_checkpoint;
}

static bool
compacts_at(uint64_t data_bytes)
{
    data->table.memory_bytes = data->table.data_bytes = data_bytes;
    return compacts_within(1000);
}

static void
deleted_data(void)
{
    EXPECT(!compacts_at(60 * MIB) && !compacts_at(28 * MIB + 1) && machine.trim_count == 0);
    EXPECT(compacts_at(28 * MIB) && machine.trim_count == 1);
    EXPECT(!compacts_at(200 * MIB) && !compacts_at(100 * MIB) && machine.trim_count == 1);

    /* The heap is trimmed after the checkpoint, and checkpoints keep their distance. */
    data->table.memory_bytes = data->table.data_bytes = 100 * MIB - 1;
    EXPECT(compacts_within(100) && machine.trim_count == 1);
    data->table.data_bytes = MIB;
    EXPECT(!compacts_within(400) && machine.trim_count == 1 && compacts_within(100));
    EXPECT(!compacts_within(400) && machine.trim_count == 1);
    EXPECT(!compacts_within(100) && machine.trim_count == 2);
}

static void
full_disk(void)
{
    EXPECT(!compacts_at(8 * MIB));
    for (int i = 0; i < 2; i++) {
        (void)disk_room(UINT64_C(1) << 40);
        EXPECT(!compacts_within(1000));
        (void)disk_room(0);
        EXPECT(compacts_within(1000) && !compacts_within(1000));
    }
    EXPECT(!compacts_at(7 * MIB) && compacts_at(7 * MIB - 1));

    /* LMDB may free more with every transaction. */
    data->on_disk = true;
    data->commands_total++;
    EXPECT(compacts_within(1000) && !compacts_within(1000));
    data->disk.used_bytes++;
    EXPECT(compacts_within(1000));
}

static int
node_main(void *body)
{
    const struct replica_options options = {.data_dir = "data", .checkpoint_log_bytes = MIB};
    account = account_open(options.data_dir, 4 * MIB);
    const struct kv_resources resources = {
        .disk_reserve_bytes = KV_LIMIT_AUTO, .account = account, .trim_heap = trim_heap};
    struct skein_scope scope;
    machine = (__typeof__(machine)){.free_bytes = UINT64_C(1) << 40};
    skein_scope_init(&scope);
    EXPECT(account_start(account) == 0);
    EXPECT(kv_shortage_start(&shortage, NULL, NULL, &options, &resources, &scope) == 0);
    EXPECT(shortage.allowance_bytes > 0 && shortage.disk_reserve_bytes == RESERVE_BYTES);
    (void)!skein_sleep(skein_deadline_in(MS_NS / 2)); /* between two looks from now on */
    (*(void (**)(void))body)();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_metrics_remove(skein_shard_metrics(), &shortage);
    account_close(account);
    return 0;
}

static void
watching(void **state)
{
    static void (*bodies[])(void) = {memory_limit, disk_limit, looks_at_the_disk, deleted_data,
                                     full_disk};
    struct clock_world world;
    struct backend_ops ops = clock_world_ops;
    ops.try_now = answer_space;
    clock_world_open(&world);
    world.base.ops = &ops;
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++)
        assert_int_equal(
            clock_world_run(&world, (struct skein_shard_options){0}, node_main, (void *)&bodies[i]),
            0);
    clock_world_close(&world);
    assert_int_equal(check.failed_count, 0);
}

static void
buffers_fit_the_process(void **state)
{
    const struct kv_resources resources = {.process_bytes_max = 128 * MIB};
    struct replica_options replica = {.checkpoint_log_bytes = 64 * MIB,
                                      .keep_log_bytes = 64 * MIB,
                                      .catchup_log_bytes = 64 * MIB,
                                      .pending_bytes_max = 64 * MIB,
                                      .command_bytes_max = 16 * MIB};
    kv_resources_fit(&resources, &replica);
    assert_int_equal(replica.checkpoint_log_bytes, 8 * MIB);
    assert_int_equal(replica.keep_log_bytes, 4 * MIB);
    assert_int_equal(replica.catchup_log_bytes, 16 * MIB);
    assert_int_equal(replica.pending_bytes_max, 64 * MIB); /* the largest command must fit */
    replica.command_bytes_max--;
    kv_resources_fit(&resources, &replica);
    assert_int_equal(replica.pending_bytes_max, 16 * MIB);
}

static void
work_is_admitted_in_order(void **state)
{
    assert_int_equal(admission_decide(10, 0, 10), ADMISSION_ADMIT);
    assert_int_equal(admission_decide(10, 1, 11), ADMISSION_WAIT);
    assert_int_equal(admission_decide(-5, 6, 1), ADMISSION_WAIT);
    assert_int_equal(admission_decide(-5, 5, 1), ADMISSION_REFUSE);
    assert_int_equal(admission_decide(-5, 5, UINT64_MAX), ADMISSION_REFUSE);
    struct memory_figures figures = {.headroom_bytes = 100 * MIB, .reserve_bytes = 40 * MIB};
    for (enum memory_use use = 1; use < MEMORY_USE_COUNT; use++)
        assert_true(admission_available(figures, use - 1) <= admission_available(figures, use));
    figures.throttled_bytes = 110 * MIB;
    assert_true(admission_available(figures, MEMORY_FOR_SMALL_WRITE) < 0);
    assert_true(admission_available(figures, MEMORY_FOR_BUFFER) > 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(watching),
                                       cmocka_unit_test(work_is_admitted_in_order),
                                       cmocka_unit_test(buffers_fit_the_process)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
