/* SPDX-License-Identifier: Apache-2.0 */
/* The machine among other fibers: its long work lets them run, and an early expiry wakes them. */
#include "kv/machine/evict.h"
#include "kv/machine/cost/long_work.h"
#include "tests/scenario/fixture/store.h"
#include "tests/support/clock_world.h"

static struct rig rig;
static struct skein_scope scope;
static struct skein_waitq expires_soon;
static uint64_t turn_count;

static void
count_turns(void *arg)
{
    for (; !skein_cancelled(); turn_count++)
        skein_yield();
}

static void
count_wakes(void *arg)
{
    while (skein_wait(&expires_soon, SKEIN_NEVER) == 0)
        turn_count++;
}

static void
start(void (*fiber)(void *arg))
{
    EXPECT(skein_spawn(&scope, "other", fiber, NULL, SKEIN_STACK_LARGE) == 0);
    skein_yield();
    turn_count = 0;
}

/* It compares a thousand rows of ten thousand cells, which is expected to take 40 ms. */
static int
read_long(void)
{
    rig_write(&rig, "LCS a b LEN");
    struct replica_command command = rig_take_batch(&rig);
    int rc = kv_machine_query_snapshot(rig.machine, command.data, 0, &rig.reply);
    bytes_unref(&command.data);
    return rc;
}

static void
read_until_cancelled(void *arg)
{
    EXPECT(read_long() == -SKEIN_ECANCELED);
}

/* The read works on a view, so it must not touch the record of uses, which may be freed. */
static void
check_long_read(void)
{
    const struct keyspace_item a = {.hash = kv_keyspace_hash(RIG_TEXT("a"))};
    RIG_CALL(&rig, "MSET a $[1000] b $[10000]");
    kv_usage_track(rig.keys, KV_EVICT_ALLKEYS_LFU);
    uint64_t worth = kv_usage_worth(rig.keys, &a);
    start(count_turns);
    EXPECT(read_long() == 0 && turn_count == 20);
    EXPECT(kv_usage_worth(rig.keys, &a) == worth);
    start(read_until_cancelled);
}

/* Each call costs a round trip, so a scan that runs aside returns as many keys as any other. */
static void
check_long_scan(void)
{
    for (int i = 0; i < 200; i++)
        rig_write(&rig, "SET %d v", i);
    rig_apply(&rig);
    rig_write(&rig, "SCAN 0");
    struct replica_command command = rig_take_batch(&rig);
    rig.reply.count = 0;
    EXPECT(kv_machine_query_snapshot(rig.machine, command.data, 1, &rig.reply) == 0);
    EXPECT(memmem(rig.reply.data, rig.reply.count, "*100\r\n", 6));
    bytes_unref(&command.data);
}

static void
check_closing(void)
{
    for (int i = 0; i < 20000; i++)
        rig_write(&rig, "SET %d v", i);
    rig_apply(&rig);
    start(count_turns);
    kv_machine_close_slowly(rig.machine);
    rig_close(&rig);
    EXPECT(turn_count > 0);
    rig_open(&rig);
}

static void
check_expiry(void)
{
    const uint8_t try = KV_INTERNAL_TRY;
    skein_waitq_init(&expires_soon);
    rig.keys->expires_soon = &expires_soon;
    start(count_wakes);
    rig_write(&rig, "SET tried v PX 1");
    struct replica_command tried = rig_take_batch(&rig);
    rig_add(&rig, (struct kv_arg[]){{&try, 1}, {tried.data.data, tried.data.count}}, 2);
    rig_query(&rig);
    bytes_unref(&tried.data);
    RIG_CALL(&rig, "SET late v PX %u", KEYSPACE_SOON_MS + 1);
    skein_yield();
    EXPECT(turn_count == 0);
    RIG_CALL(&rig, "SET soon v PX %u", KEYSPACE_SOON_MS);
    skein_yield();
    EXPECT(turn_count == 1);
}

static int
run_checks(void *arg)
{
    static void (*const checks[])(void) = {check_long_read, check_long_scan, check_closing,
                                           check_expiry};
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++) {
        rig_open(&rig);
        skein_scope_init(&scope);
        checks[i]();
        skein_scope_cancel(&scope);
        skein_scope_join(&scope);
        rig_close(&rig);
    }
    return 0;
}

STORE_SCENARIO(turns)
{
    struct clock_world world;
    clock_world_open(&world);
    EXPECT(clock_world_run(&world, (struct skein_shard_options){0}, run_checks, NULL) == 0);
    clock_world_close(&world);
}
