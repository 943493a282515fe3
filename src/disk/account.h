/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_ACCOUNT_H
#define DISK_ACCOUNT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"

/*
 * A node's account of disk space and memory (docs/design/storage.md). It measures the data
 * directory's disk regularly, although code that needs a fresh figure, as before receiving a
 * snapshot, also measures for itself. Each module posts here how much space it will need, and how
 * much it could give up.
 *
 *   |--- in use ---|-- history, held logs --|------ room ------|-- needed --|-- reserve --|
 *                  |----------------- slack -------------------|
 *                                           |-------------------- free -------------------|
 *
 * The figures may be read and posted on any shard. There a NULL account has unlimited room.
 */

struct account;

/* Of a file system that does not count, and of memory without a limit. Sums do not overflow. */
#define ACCOUNT_PLENTY (UINT64_C(1) << 60)
#define ACCOUNT_RESERVE_AUTO UINT64_MAX
/* With less room, writes can use it up between two ordinary measurements. */
#define ACCOUNT_NEAR_BYTES (UINT64_C(512) << 20)

enum account_item {
    ACCOUNT_NEEDED,   /* by the next checkpoints and flushes, without which no log can be cut */
    ACCOUNT_INCOMING, /* by the rest of the snapshots that are being received */
    ACCOUNT_REUSABLE, /* free pages in tables, beyond what their flushes need */
    ACCOUNT_HISTORY,  /* what deleting the history would free */
    ACCOUNT_HELD_LOG, /* log that only other members need */
    ACCOUNT_WASTED,   /* free pages in tables that are mostly free, and cannot shrink */
    ACCOUNT_ITEM_COUNT
};

/* One holder's part of an item. It starts zeroed, and must be set to 0 before it is freed. */
struct account_entry {
    uint64_t bytes;
};

struct account_disk {
    uint64_t free_bytes, total_bytes; /* as last measured; total_bytes is 0 if they are unknown */
    uint64_t freeable_bytes;          /* free, once all that can give way has done so */
    uint64_t reserve_bytes;
    uint64_t items[ACCOUNT_ITEM_COUNT];
    uint64_t room_bytes;  /* at 0, a service refuses writes that add data */
    uint64_t slack_bytes; /* the room, with freeable_bytes */
    uint64_t floor_bytes; /* the free space that the history must leave */
};

void account_post(struct account *account, enum account_item item, struct account_entry *entry,
                  uint64_t bytes);
struct account_disk account_disk(const struct account *account);
/* account_is_tight - whether less than the floor is free. */
bool account_is_tight(const struct account *account);
/* account_memory_room - what background work may still take of the process's memory. */
uint64_t account_memory_room(struct account *account);
/* account_note_slowed - writes have waited for @ns, so that background work could finish. */
void account_note_slowed(struct account *account, uint64_t ns);

/* ---- on the shard that has opened it ---- */

/* account_open - @data_dir is borrowed, and need not exist yet. @segment_bytes is the log's. */
struct account *account_open(const char *data_dir, uint64_t segment_bytes);
/* account_start - measure now and from now on. Suspends. **Returns** as skein_spawn. */
int account_start(struct account *account) SKEIN_MUST_CHECK;
/* account_close - suspends. Every entry must be 0. @account may be NULL. */
void account_close(struct account *account);

/* account_set_reserve - it is ACCOUNT_RESERVE_AUTO at first. With 0 the room is unlimited. */
void account_set_reserve(struct account *account, uint64_t bytes);
/* account_on_tight - have @give_way called when a measurement finds less than the floor. It may
 * suspend, and returns whether it has freed something. */
void account_on_tight(struct account *account, bool (*give_way)(void *arg), void *arg);
/* account_measure - measure the disk, and wait for what gives way. Callers share a measurement. */
void account_measure(struct account *account);
/* account_refresh - only measure, as give_way must. Suspends. */
void account_refresh(struct account *account);

#endif
