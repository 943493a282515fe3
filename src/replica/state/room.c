/* SPDX-License-Identifier: Apache-2.0 */
/* Reports a replica's needs for disk space and memory to its node's account (disk/account.h). */
#include "replica/state/room.h"

#include "base/amount.h"
#include "replica/state/replica.h"
#include "table/size.h"

/* Reported sizes are rounded up to this step, so that shards seldom write to the shared account. */
#define STEP_BYTES UINT64_C(4096)
/* The disk space to allow for each logged byte, because a small change may cost a table on disk a
 * whole page. */
#define PAGE_BYTES_PER_LOGGED 64u

bool
room_measure(const struct replica *replica, struct table_size *out_size)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    *out_size = (struct table_size){0};
    return ops->measure && replica->machine && ops->measure(replica->machine, out_size);
}

/* Returns the disk space that a table's flushes need. LMDB copies each page that it changes, and
 * reuses the old page two transactions later. The estimate follows the amount of change, because
 * reserving two copies of every page would leave the data only a third of the disk. */
static uint64_t
needed_for_flushes(struct replica *replica, const struct table_size *size)
{
    const struct host *host = replica->host;
    uint64_t log_bytes =
        host->options.checkpoint_log_bytes / amount_max(host->driver->host_count, 1);
    if (!replica->room.is_measured)
        return 2 * (replica->checkpoint.log_bytes - replica->checkpoint.covered_log_bytes);
    uint64_t most_bytes = 2 * amount_min(size->tree_bytes, PAGE_BYTES_PER_LOGGED * log_bytes);
    uint64_t standing_bytes = amount_min(most_bytes, table_standing_bytes(size->tree_bytes));
    replica->room.page_bytes =
        amount_less(amount_min(most_bytes, size->page_bytes), standing_bytes);
    return standing_bytes + replica->room.page_bytes + 2 * size->changed_bytes;
}

/* Returns the disk space that checkpoint files need. The log is truncated only once a new
 * checkpoint is complete, while the previous checkpoint still exists. While a checkpoint is being
 * written, the next checkpoint must fit too, and may use the space that the current checkpoint will
 * free. */
static uint64_t
needed_for_files(const struct replica *replica)
{
    const struct replica_room *room = &replica->room;
    uint64_t next_bytes = persist_is_machines(replica) ? 0 : room->state_bytes;
    if (room->file.index == 0)
        return amount_less(next_bytes, room->spare_file_bytes);
    uint64_t allocated_bytes = amount_max(room->file.written_bytes, room->spare_file_bytes);
    return amount_less(room->file.bytes, allocated_bytes) +
           amount_less(next_bytes, room->file.freed_bytes);
}

void
room_post(struct replica *replica)
{
    const struct replica_checkpoint *checkpoint = &replica->checkpoint;
    struct replica_room *room = &replica->room;
    struct account *account = replica->host->options.account;
    struct table_size size;
    if (witness_is_self(replica))
        return;
    room->is_measured = room_measure(replica, &size);
    room->change_count = 1 + (size.has_all_data ? size.change_count : room->change_count);
    if (room->is_measured)
        room->state_bytes = size.stream_bytes + room->other_bytes;
    else
        room->state_bytes =
            checkpoint->file_bytes + checkpoint->log_bytes - checkpoint->covered_log_bytes;
    uint64_t flush_bytes = persist_is_machines(replica) ? needed_for_flushes(replica, &size) : 0;
    uint64_t bytes = needed_for_files(replica) + amount_less(flush_bytes, size.unused_bytes);
    account_post(account, ACCOUNT_NEEDED, &room->needed,
                 (bytes + STEP_BYTES - 1) / STEP_BYTES * STEP_BYTES);
    account_post(account, ACCOUNT_REUSABLE, &room->reusable,
                 amount_less(size.unused_bytes, flush_bytes) / STEP_BYTES * STEP_BYTES);
}

void
room_withdraw(struct replica *replica)
{
    struct account *account = replica->host->options.account;
    skein_assert(list_is_empty(&replica->host->room.pins));
    account_post(account, ACCOUNT_NEEDED, &replica->room.needed, 0);
    account_post(account, ACCOUNT_REUSABLE, &replica->room.reusable, 0);
    account_post(account, ACCOUNT_INCOMING, &replica->room.incoming, 0);
    account_post(account, ACCOUNT_HELD_LOG, &replica->room.held, 0);
}

/* Uses the larger of the padded and unpadded sizes. The padded size alone may be too small, because
 * it counts only the log that this process has written. */
uint64_t
room_log_bytes(const struct replica *replica)
{
    return amount_max(replica->checkpoint.log_bytes - replica->checkpoint.covered_log_bytes,
                      replica->room.padded_bytes - replica->room.covered_padded_bytes);
}

uint64_t
room_share_of(const struct replica *replica, uint64_t bytes)
{
    const struct replica_room *room = &replica->room;
    uint64_t all_bytes = account_disk(replica->host->options.account).items[ACCOUNT_NEEDED];
    uint64_t others_bytes = amount_less(all_bytes, room->needed.bytes);
    /* Add the log's allowance to the replica's weight, because a small state can have a busy
     * log. */
    double own = (double)(room->state_bytes + replica->host->options.checkpoint_log_bytes + 1);
    return (uint64_t)((double)bytes * (own / (own + (double)others_bytes)));
}

/* When space is short, the history is deleted first, and the log that is held for a lagging member
 * only after it. Without that log the member would need a snapshot, which takes even more space. */
bool
room_may_hold_log(struct replica *replica, uint64_t bytes)
{
    struct account *account = replica->host->options.account;
    account_post(account, ACCOUNT_HELD_LOG, &replica->room.held, bytes);
    const struct account_disk disk = account_disk(account);
    return disk.free_bytes >= disk.floor_bytes - disk.reserve_bytes / 4 * 3;
}

uint64_t
room_expect_snapshot(struct replica *replica, uint64_t bytes)
{
    struct account *account = replica->host->options.account;
    /* Cap the size, because it comes from a peer, and the account's sums must not overflow. */
    account_post(account, ACCOUNT_INCOMING, &replica->room.incoming,
                 amount_min(bytes, ACCOUNT_PLENTY >> 12));
    const struct account_disk disk = account_disk(account);
    return amount_less(bytes, amount_less(disk.freeable_bytes, disk.reserve_bytes / 2));
}
