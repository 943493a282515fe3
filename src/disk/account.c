/* SPDX-License-Identifier: Apache-2.0 */
/* One fiber measures the disk, as often as the room and the writes call for. The rest is sums. */
#include "disk/account.h"

#include <stdatomic.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/housekeeping.h"
#include "core/io/space.h"
#include "core/process/headroom.h"
#include "disk/shortfall.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define LOOK_NEAR_NS (10 * MS_NS)
#define LOOK_NS (100 * MS_NS)
#define LOOK_IDLE_NS (1000 * MS_NS)
/* Held logs go at their replicas' next tick. */
#define YIELD_NS (300 * MS_NS)
/* Beside a segment, which the log allocates at once. */
#define RESERVE_BYTES (UINT64_C(16) << 20)

struct account {
    _Atomic uint64_t items[ACCOUNT_ITEM_COUNT];
    _Atomic uint64_t free_bytes, total_bytes, reserve_bytes;
    _Atomic uint64_t memory_bytes, next_memory_ns;
    _Atomic uint64_t slowed_ns;
    _Atomic uint64_t shortfall_bytes, shortfall_until_ns;
    atomic_bool is_busy; /* something was posted since the fiber's last turn */
    uint64_t auto_reserve_bytes, memory_bound_bytes;

    /* Only for the shard that has opened it. */
    const char *data_dir;
    bool (*give_way)(void *arg);
    void *give_way_arg;
    bool is_measuring, has_awaited_holds;
    uint64_t measured_ns;
    struct skein_waitq measured;
    struct skein_scope scope;
};

/* ---- figures ---- */

void
account_post(struct account *account, enum account_item item, struct account_entry *entry,
             uint64_t bytes)
{
    if (account && bytes != entry->bytes) {
        uint64_t before = atomic_fetch_add(&account->items[item], bytes - entry->bytes);
        skein_assert(before >= entry->bytes);
    }
    if (account && item == ACCOUNT_NEEDED && !account->is_busy)
        account->is_busy = true;
    entry->bytes = bytes;
}

static uint64_t
room_with(const struct account_disk *disk, uint64_t free_bytes)
{
    if (disk->reserve_bytes == 0)
        return ACCOUNT_PLENTY;
    /* A table's free pages are of no use to the log, so half of the reserve must be really free. */
    if (free_bytes < disk->reserve_bytes / 2)
        return 0;
    return amount_less(free_bytes + disk->items[ACCOUNT_REUSABLE],
                       disk->items[ACCOUNT_NEEDED] + disk->reserve_bytes);
}

struct account_disk
account_disk(const struct account *account)
{
    struct account_disk disk = {.free_bytes = ACCOUNT_PLENTY};
    if (account) {
        disk.free_bytes = account->free_bytes;
        disk.total_bytes = account->total_bytes;
        disk.reserve_bytes = account->reserve_bytes;
        for (size_t i = 0; i < ACCOUNT_ITEM_COUNT; i++)
            disk.items[i] = account->items[i];
        /* The second reserve is for what is written until the history has gone. */
        disk.floor_bytes =
            disk.items[ACCOUNT_NEEDED] + disk.items[ACCOUNT_INCOMING] +
            2 * (disk.reserve_bytes ? disk.reserve_bytes : account->auto_reserve_bytes);
    }
    disk.freeable_bytes =
        disk.free_bytes + disk.items[ACCOUNT_HISTORY] + disk.items[ACCOUNT_HELD_LOG];
    disk.room_bytes = room_with(&disk, disk.free_bytes);
    disk.slack_bytes = room_with(&disk, disk.freeable_bytes);
    return disk;
}

void
account_note_shortfall(struct account *account, uint64_t bytes, uint64_t until_ns)
{
    if (!account)
        return;
    account->shortfall_bytes = bytes;
    account->shortfall_until_ns = until_ns;
}

uint64_t
account_shortfall(const struct account *account)
{
    uint64_t bytes = account ? account->shortfall_bytes : 0;
    return bytes > 0 && skein_now_ns() < account->shortfall_until_ns ? bytes : 0;
}

bool
account_is_tight(const struct account *account)
{
    const struct account_disk disk = account_disk(account);
    return disk.free_bytes < disk.floor_bytes;
}

uint64_t
account_memory_room(struct account *account)
{
    if (!account || account->memory_bound_bytes == 0)
        return ACCOUNT_PLENTY;
    uint64_t now_ns = skein_now_ns();
    if (now_ns >= account->next_memory_ns) {
        account->memory_bytes = admission_amount(headroom_available(MEMORY_FOR_SNAPSHOT));
        account->next_memory_ns = now_ns + LOOK_NEAR_NS;
    }
    return account->memory_bytes;
}

void
account_note_slowed(struct account *account, uint64_t ns)
{
    if (account)
        account->slowed_ns += ns;
}

/* ---- measuring ---- */

/* If the file system cannot say, writes find out. */
void
account_refresh(struct account *account)
{
    struct backend_space space = {0};
    account->measured_ns = skein_now_ns();
    int rc = file_space(account->data_dir, &space);
    if (rc == -SKEIN_ECANCELED)
        return;
    account->total_bytes = rc == 0 ? space.total_bytes : 0;
    account->free_bytes =
        account->total_bytes ? amount_min(space.free_bytes, ACCOUNT_PLENTY) : ACCOUNT_PLENTY;
}

/* Once for each shortage, because a hold may free less than its holder has posted. */
static void
await_holds(struct account *account)
{
    const struct account_disk disk = account_disk(account);
    bool is_of_use = disk.slack_bytes > 0 && disk.items[ACCOUNT_HELD_LOG] > 0;
    uint64_t deadline_ns = skein_deadline_in(YIELD_NS);
    while (is_of_use && !account->has_awaited_holds && account_disk(account).room_bytes == 0 &&
           skein_now_ns() < deadline_ns && skein_sleep(skein_deadline_in(LOOK_NEAR_NS)) == 0)
        account_refresh(account);
    account->has_awaited_holds = account_disk(account).room_bytes == 0;
}

void
account_measure(struct account *account)
{
    if (account->is_measuring) {
        (void)!skein_wait(&account->measured, SKEIN_NEVER);
        return;
    }
    account->is_measuring = true;
    account_refresh(account);
    if (account->give_way && account_is_tight(account) && account->give_way(account->give_way_arg))
        account_refresh(account);
    await_holds(account);
    account->is_measuring = false;
    skein_wake_all(&account->measured);
}

static void
watch(void *arg)
{
    struct account *account = arg;
    uint64_t pause_ns = LOOK_NS;
    while (skein_sleep(housekeeping_deadline(pause_ns)) == 0) {
        bool is_busy = atomic_exchange(&account->is_busy, false) && account->total_bytes;
        if (is_busy || account_disk(account).room_bytes == 0 ||
            skein_now_ns() - account->measured_ns > LOOK_IDLE_NS - LOOK_NEAR_NS)
            account_measure(account);
        bool is_near = account_disk(account).room_bytes < ACCOUNT_NEAR_BYTES;
        pause_ns = is_busy && is_near ? LOOK_NEAR_NS : LOOK_NS;
    }
}

/* ---- opening and closing ---- */

struct account *
account_open(const char *data_dir, uint64_t segment_bytes)
{
    struct account *account = mem_zalloc(sizeof *account);
    account->data_dir = data_dir;
    account->free_bytes = ACCOUNT_PLENTY;
    account->reserve_bytes = account->auto_reserve_bytes = RESERVE_BYTES + segment_bytes;
    account->memory_bound_bytes = headroom_limits().bound_bytes;
    skein_waitq_init(&account->measured);
    skein_scope_init(&account->scope);
    return account;
}

static int64_t
read_room(const void *account)
{
    return (int64_t)account_disk(account).slack_bytes;
}

static int64_t
read_needed(const void *account)
{
    return (int64_t)account_disk(account).items[ACCOUNT_NEEDED];
}

static int64_t
read_slowed(const void *account)
{
    return (int64_t)(((const struct account *)account)->slowed_ns / MS_NS);
}

int
account_start(struct account *account)
{
    static const struct skein_metric rows[] = {
        {"skein_disk_room_bytes",
         "The disk space that writes may still use, including the space that deleting the history "
         "would free.",
         SKEIN_GAUGE, .read = read_room},
        {"skein_disk_needed_bytes", "The disk space that is kept free for the next checkpoints.",
         SKEIN_GAUGE, .read = read_needed},
        {"skein_writes_slowed_milliseconds_total",
         "How long this leader has held writes back, so that background work could finish.",
         SKEIN_COUNTER, .read = read_slowed}};
    account_measure(account);
    (void)!skein_metrics_add(skein_shard_metrics(), account, rows, BASE_COUNT_OF(rows), NULL, 0);
    return skein_spawn(&account->scope, "account", watch, account, SKEIN_STACK_SMALL);
}

void
account_close(struct account *account)
{
    if (!account)
        return;
    skein_scope_cancel(&account->scope);
    skein_scope_join(&account->scope);
    skein_metrics_remove(skein_shard_metrics(), account);
    for (size_t i = 0; i < ACCOUNT_ITEM_COUNT; i++)
        skein_assert(account->items[i] == 0);
    mem_free(account);
}

void
account_set_reserve(struct account *account, uint64_t bytes)
{
    account->reserve_bytes = bytes == ACCOUNT_RESERVE_AUTO ? account->auto_reserve_bytes
                                                           : amount_min(bytes, ACCOUNT_PLENTY / 4);
}

void
account_on_tight(struct account *account, bool (*give_way)(void *arg), void *arg)
{
    account->give_way = give_way;
    account->give_way_arg = arg;
}
