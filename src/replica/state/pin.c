/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the memory and disk space that a captured state keeps from being freed (pins). It may pin
 * three quarters of the space that would be available without it. The work that reads the state
 * reacts to the share of that allowance in use:
 *
 *   pinned, of that:  0 ---------- 1/4 ----------- 1/3 ---------------------- 1
 *                      work pauses     it hurries      writes are slowed down   it fails
 *
 * The work also hurries, however much space is available, once it has made a table's file a quarter
 * larger. Tables report what they pin. Any other state machine is charged with all space that is
 * lost meanwhile.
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
/* The minimum allowance, so that a node without available space can still be backed up. Such a node
 * accepts hardly any writes. */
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

/*
 * Returns the disk space that the pin takes in a table on disk, where no page that is freed after
 * the capture can be reused. The next flush is counted in advance, because a flush that finds no
 * space would stop the node. The first flush after the capture is not counted if it fits, because
 * the account has already reserved its space.
 */
static struct usage
table_usage(struct replica_pin *pin, const struct table_size *size, const struct account_disk *disk)
{
    uint64_t room_bytes = amount_less(disk->freeable_bytes, disk->reserve_bytes);
    if (!pin->replica->room.is_measured)
        return usage_of(amount_less(pin->begun.freeable_bytes, disk->freeable_bytes), room_bytes);
    pin->reusable_bytes =
        amount_less(pin->reusable_bytes, (size->flush_count - pin->flush_count) * pin->flush_bytes);
    /* The file may have shrunk. */
    pin->reusable_bytes = amount_min(pin->reusable_bytes, size->unused_bytes);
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
    /* Leave out one segment, because the log allocates a whole segment at once. */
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
    /* An unchanged state pins nothing, even if something else has used up space. */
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

/* Returns the ratio of remaining work to finished work. The ratio is capped, because work that has
 * hardly begun gives a poor estimate. */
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
    /* Add a second, and use only half of the remaining allowance, as a margin for a wrong
     * estimate. */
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
