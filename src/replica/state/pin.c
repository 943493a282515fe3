/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bounds what a captured state keeps of memory and of the disk. It is allowed three quarters of
 * the room that there would be without it.
 *
 *   pinned, of that:  0 ---------- 1/4 ----------- 1/3 ---------------------- 1
 *                      work pauses     it hurries      writes are slowed down   it fails
 *
 * It also hurries, however much room there is, once it makes a table's file a quarter larger.
 * Tables say what they keep. Any other machine is charged with all room that is lost meanwhile.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "table/size.h"

#define MIB (UINT64_C(1) << 20)
/* A node without any room takes hardly any writes, and can still be backed up. */
#define ALLOWED_BYTES_MIN (UINT64_C(256) << 10)
#define WRITE_RATE_MIN (UINT64_C(1) << 10)

struct usage {
    uint64_t pinned_bytes, allowed_bytes;
};

static struct usage
usage_of(uint64_t pinned_bytes, uint64_t room_bytes)
{
    return (struct usage){pinned_bytes,
                          amount_max((pinned_bytes + room_bytes) / 4 * 3, ALLOWED_BYTES_MIN)};
}

static double
fraction_of(struct usage usage)
{
    return (double)usage.pinned_bytes / (double)usage.allowed_bytes;
}

void
pin_begin(struct replica_pin *pin, struct replica *replica, const char *what)
{
    struct account *account = replica->host->options.account;
    struct table_size size;
    room_post(replica);
    (void)room_measure(replica, &size);
    *pin = (struct replica_pin){.replica = replica,
                                .what = what,
                                .begun = {.ns = skein_now_ns(),
                                          .log_bytes = replica->checkpoint.log_bytes,
                                          .padded_bytes = replica->room.padded_bytes,
                                          .state_bytes = replica->room.state_bytes,
                                          .old_memory_bytes = size.old_memory_bytes,
                                          .unused_bytes = size.unused_bytes,
                                          .flush_count = size.flush_count,
                                          .memory_room_bytes = account_memory_room(account),
                                          .freeable_bytes = account_disk(account).freeable_bytes},
                                .flush_count = size.flush_count,
                                .reusable_bytes = size.unused_bytes,
                                .allowed_bytes = ALLOWED_BYTES_MIN};
    list_push_back(&replica->host->room.pins, &pin->link);
}

void
pin_end(struct replica_pin *pin)
{
    list_remove(&pin->link);
}

static struct usage
memory_usage(const struct replica_pin *pin, const struct table_size *size)
{
    uint64_t room_bytes = account_memory_room(pin->replica->host->options.account);
    if (!pin->replica->room.is_measured)
        return usage_of(amount_less(pin->begun.memory_room_bytes, room_bytes), room_bytes);
    return usage_of(amount_less(size->old_memory_bytes, pin->begun.old_memory_bytes), room_bytes);
}

/* No page that is freed after the capture can be reused. A flush that finds no room would stop the
 * node, so the next one counts in advance. The first has its room in the account, if it fits. */
static struct usage
table_usage(struct replica_pin *pin, const struct table_size *size, const struct account_disk *disk)
{
    uint64_t room_bytes = amount_less(disk->freeable_bytes, disk->reserve_bytes);
    if (!pin->replica->room.is_measured)
        return usage_of(amount_less(pin->begun.freeable_bytes, disk->freeable_bytes), room_bytes);
    pin->reusable_bytes =
        amount_less(pin->reusable_bytes, (size->flush_count - pin->flush_count) * pin->flush_bytes);
    pin->reusable_bytes = amount_min(pin->reusable_bytes, size->unused_bytes); /* it may shrink */
    pin->flush_count = size->flush_count;
    pin->flush_bytes = amount_max(
        pin->flush_bytes, size->changed_bytes + amount_min(size->tree_bytes, size->page_bytes));
    struct usage usage =
        usage_of(amount_less(size->unused_bytes, pin->begun.unused_bytes), room_bytes);
    uint64_t next_bytes = amount_less(pin->flush_bytes, pin->reusable_bytes);
    if (size->flush_count != pin->begun.flush_count || next_bytes > disk->freeable_bytes)
        usage.pinned_bytes += next_bytes;
    return usage;
}

static struct usage
disk_usage(struct replica_pin *pin, const struct table_size *size)
{
    const struct replica *replica = pin->replica;
    const struct account_disk disk = account_disk(replica->host->options.account);
    if (disk.total_bytes && persist_is_machines(replica))
        return table_usage(pin, size, &disk);
    if (!pin->is_checkpoint)
        return usage_of(0, 0);
    /* The log takes a whole segment at once. */
    uint64_t room_bytes = amount_less(disk.slack_bytes, replica->host->options.segment_bytes);
    return usage_of(replica->room.padded_bytes - pin->begun.padded_bytes +
                        amount_less(replica->room.state_bytes, pin->begun.state_bytes),
                    room_share_of(replica, room_bytes));
}

void
pin_look(struct replica_pin *pin, uint64_t done_bytes)
{
    struct table_size size;
    pin->done_bytes = done_bytes;
    /* Whatever else has taken room, an unchanged state keeps nothing. */
    if (pin->replica->checkpoint.log_bytes == pin->begun.log_bytes &&
        pin->replica->room.page_bytes == 0)
        return;
    (void)room_measure(pin->replica, &size);
    pin->inflates_file = size.waste.keeps_old_file ||
                         table_pins_much(amount_less(size.unused_bytes, pin->begun.unused_bytes),
                                         amount_less(size.file_bytes, size.unused_bytes));
    const struct usage memory = memory_usage(pin, &size), disk = disk_usage(pin, &size);
    pin->is_of_disk = fraction_of(disk) > fraction_of(memory);
    const struct usage *scarcer = pin->is_of_disk ? &disk : &memory;
    pin->pinned_bytes = scarcer->pinned_bytes;
    pin->allowed_bytes = scarcer->allowed_bytes;
}

bool
pin_is_urgent(const struct replica_pin *pin)
{
    return pin->pinned_bytes > pin->allowed_bytes / 4 || pin->inflates_file;
}

/* How many times as much work is left as is done. One that has hardly begun tells little. */
static double
work_left(const struct replica_pin *pin)
{
    uint64_t total_bytes = pin->begun.state_bytes;
    uint64_t done_bytes = amount_max(pin->done_bytes, total_bytes / 16 + 1);
    return (double)amount_less(total_bytes, done_bytes) / (double)done_bytes;
}

uint64_t
pin_write_rate(const struct replica_pin *pin, uint64_t now_ns)
{
    if (pin->is_optional || pin->pinned_bytes <= pin->allowed_bytes / 3)
        return 0;
    /* The extra second, and the half, leave a margin for a wrong estimate. */
    double seconds_left = 1 + (double)(now_ns - pin->begun.ns) / 1e9 * work_left(pin);
    double logged_bytes = (double)(pin->replica->checkpoint.log_bytes - pin->begun.log_bytes);
    double left_bytes = (double)amount_less(pin->allowed_bytes, pin->pinned_bytes) / 2;
    double rate = left_bytes / (double)pin->pinned_bytes * logged_bytes / seconds_left;
    return amount_max((uint64_t)rate, WRITE_RATE_MIN);
}

int
pin_check(struct replica_pin *pin, uint64_t done_bytes, char *out_why, size_t why_bytes)
{
    char why[320];
    if (!pin->is_too_much)
        pin_look(pin, done_bytes);
    if (pin->pinned_bytes <= pin->allowed_bytes)
        return 0;
    const struct replica *replica = pin->replica;
    double all_bytes = (double)pin->pinned_bytes * (1 + work_left(pin));
    uint64_t missing_bytes = amount_less((uint64_t)all_bytes, pin->allowed_bytes) / 3 * 4;
    snprintf(why, sizeof why,
             "node %u lacks about %" PRIu64
             " MiB of %s to keep the data that clients change during "
             "the %s; give it more, or try again with fewer writes or a faster reader",
             replica->host->options.node, missing_bytes / MIB + 1,
             pin->is_of_disk ? "disk space" : "memory", pin->what);
    if (!pin->is_too_much)
        replica_log(replica, OBS_WARN,
                    "background work was abandoned for lack of memory or disk space",
                    "pinned_bytes=%" PRIu64 " why=\"%s\"", pin->pinned_bytes, why);
    pin->is_too_much = true;
    if (out_why)
        snprintf(out_why, why_bytes, "%s", why);
    return pin->is_of_disk ? -ENOSPC : -SKEIN_ENOMEM;
}
