/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/room.h"

#include "base/amount.h"
#include "base/assert.h"
#include "skein/shard.h"

/* A shard cannot fill more than a few megabytes in this time. */
#define FRESH_NS UINT64_C(1000000)
/* A node holds an entry in its log, and again while it sends, receives or writes it. */
#define LOG_COPY_COUNT 2u

void
kv_room_init(struct kv_room *room, uint64_t process_bytes_max, uint64_t (*measure_headroom)(void))
{
    *room = (struct kv_room){.process_bytes_max = process_bytes_max,
                             .reserve_bytes = admission_reserve_bytes(process_bytes_max),
                             .measure_headroom = measure_headroom,
                             .is_limited = process_bytes_max && measure_headroom};
}

static uint64_t
headroom(struct kv_room *room)
{
    uint64_t now_ns = skein_now_ns(), measured_ns = atomic_load(&room->measured_ns);
    if (measured_ns == 0 || now_ns >= measured_ns + FRESH_NS) {
        atomic_store(&room->headroom_bytes, room->measure_headroom());
        atomic_store(&room->measured_ns, now_ns);
    }
    return atomic_load(&room->headroom_bytes);
}

int64_t
kv_room_available(struct kv_room *room, enum memory_use use)
{
    const struct memory_figures figures = {headroom(room), room->throttled_bytes,
                                           room->reserve_bytes};
    return admission_available(figures, use);
}

bool
kv_room_admits(struct kv_room *room, enum memory_use use, uint64_t bytes)
{
    return !kv_room_is_limited(room) ||
           admission_decide(kv_room_available(room, use), 0, bytes) == ADMISSION_ADMIT;
}

uint64_t
kv_room_own(struct kv_room *room)
{
    return admission_amount(kv_room_available(room, MEMORY_FOR_LARGE_WRITE));
}

/* A reply is copied for its request, and again for the client's connection or the peer's. */
bool
kv_room_takes_reply(struct kv_room *room, uint64_t reply_bytes)
{
    return kv_room_admits(room, MEMORY_FOR_BUFFER, 2 * reply_bytes);
}

uint64_t
kv_room_least(struct kv_room *room)
{
    return amount_less(kv_room_own(room),
                       atomic_load(&room->surplus_bytes) + atomic_load(&room->promised_bytes));
}

/* One write gets only a part of the room, because a checkpoint may keep the old version of what it
 * changes, and other leaders may be admitting writes at the same moment. */
uint64_t
kv_room_for_growth(struct kv_room *room, uint64_t logged_bytes)
{
    uint64_t bytes = amount_less(kv_room_least(room), LOG_COPY_COUNT * logged_bytes) /
                     (atomic_load(&room->has_several_leaders) ? 3 : 2);
    return bytes > KV_ROOM_SMALL_BYTES ? bytes : KV_ROOM_SMALL_BYTES;
}

void
kv_room_promise(struct kv_room *room, uint64_t bytes)
{
    atomic_fetch_add(&room->promised_bytes, bytes);
}

void
kv_room_settle(struct kv_room *room, uint64_t bytes)
{
    uint64_t before = atomic_fetch_sub(&room->promised_bytes, bytes);
    skein_assert(before >= bytes);
}
