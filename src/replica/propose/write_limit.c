/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/propose/propose.h"

#include <inttypes.h>

#include "base/amount.h"
#include "replica/peer/status_msg.h"
#include "replica/request/group_commit.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/wire/entry.h"
#include "skein/shard.h"

#define PAUSE_NS_MAX UINT64_C(2000000000)
#define STEP_BYTES (UINT64_C(128) << 10)
#define LOG_GAP_NS UINT64_C(10000000000)

static uint64_t
own_rate(struct host *host, uint64_t now_ns)
{
    const struct replica_pin *cause = NULL;
    uint64_t least = 0;
    list_for_each (link, &host->room.pins) {
        struct replica_pin *pin = LIST_ENTRY(link, struct replica_pin, link);
        if (!pin->is_too_much)
            pin_look(pin, pin->done_bytes);
        uint64_t rate = pin_write_rate(pin, now_ns);
        if (rate && (!cause || rate < least)) {
            cause = pin;
            least = rate;
        }
    }
    if (cause && now_ns >= host->room.next_log_ns) {
        host->room.next_log_ns = now_ns + LOG_GAP_NS;
        host_log(host, OBS_WARN, "writes are slowed down, so that background work can finish",
                 "work=\"%s\" short_of=%s bytes_per_second=%" PRIu64 " room_bytes=%" PRIu64,
                 cause->what, cause->is_of_disk ? "disk" : "memory", least,
                 amount_less(cause->allowed_bytes, cause->pinned_bytes));
    }
    if (least == 0 || host->room.split_rate == 0)
        return amount_max(least, host->room.split_rate);
    return amount_min(least, host->room.split_rate);
}

/* Recomputes the limit on the write rate. **Returns** whether the peers must be told. */
static bool
update(struct host *host, uint64_t now_ns)
{
    struct host_room *room = &host->room;
    uint64_t rate = own_rate(host, now_ns);
    /* Ignore changes of less than an eighth, because each change costs a message to every peer. */
    bool has_changed = rate < room->own_rate / 8 * 7 || rate / 8 * 7 > room->own_rate;
    if (has_changed) {
        room->own_rate = rate;
        host->status_msg.next_ns = 0;
    }
    room->rate = status_msg_write_rate(host, now_ns);
    return has_changed;
}

/* Updates the limit between ticks too, because a bulk load writes tens of megabytes in one tick. */
void
write_limit_on_applied(struct host *host, uint64_t before_bytes, uint64_t after_bytes)
{
    if (before_bytes / STEP_BYTES != after_bytes / STEP_BYTES && !list_is_empty(&host->room.pins) &&
        update(host, skein_now_ns()))
        status_msg_tick(host, skein_now_ns());
}

void
write_limit_tick(struct host *host, uint64_t now_ns)
{
    (void)update(host, now_ns);
    if (host->wal && account_is_tight(host->options.account))
        (void)wal_free_space(host->wal);
}

/* Returns the total size of the queued writes, and lowers *@until_ns so that each still has time to
 * commit before its deadline. */
static uint64_t
survey_queue(const struct replica *replica, uint64_t *until_ns)
{
    uint64_t bytes = 0;
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        bytes += request->command.count + ENTRY_COMMAND_HEADER_BYTES;
        *until_ns = amount_min(*until_ns,
                               amount_less(request->deadline_ns,
                                           timeouts_ns(replica_timeouts(replica), TIMEOUT_ANSWER)));
    }
    return bytes;
}

bool
write_limit_admits(struct replica *replica, uint64_t now_ns)
{
    struct replica_room *room = &replica->room;
    uint64_t rate = replica->host->room.rate, until_ns = room->next_write_ns;
    if (rate == 0) {
        room->admitted_bytes = room->held_since_ns = 0;
        return true;
    }
    if (room->admitted_bytes == 0) {
        uint64_t queued_bytes = survey_queue(replica, &until_ns);
        /* Check again within a tick, because the limit may be lifted. */
        until_ns = amount_min(until_ns, now_ns + replica->host->options.tick_ns);
        if (group_commit_until(replica, until_ns, now_ns)) {
            room->held_since_ns = room->held_since_ns ? room->held_since_ns : now_ns;
            return false;
        }
        if (room->held_since_ns)
            account_note_slowed(replica->host->options.account,
                                amount_min(now_ns - room->held_since_ns, PAUSE_NS_MAX));
        room->held_since_ns = 0;
        room->admitted_bytes = queued_bytes;
        room->next_write_ns =
            now_ns + amount_min(queued_bytes * 1000000 / rate, PAUSE_NS_MAX / 1000) * 1000;
    }
    return true;
}

void
write_limit_spend(struct replica *replica, uint64_t entry_bytes)
{
    struct replica_room *room = &replica->room;
    room->admitted_bytes = amount_less(room->admitted_bytes, entry_bytes - ENTRY_HEADER_BYTES);
}
