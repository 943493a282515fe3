/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/room.h"

#include "base/amount.h"
#include "base/assert.h"
#include "base/mem.h"
#include "kv/command/batch.h"
#include "kv/command/command.h"
#include "skein/shard.h"

/* A shard cannot fill more than a few megabytes in this time. */
#define FRESH_NS UINT64_C(1000000)
/* A node holds an entry in its log, and again while it sends, receives or writes it. */
#define LOG_COPY_COUNT 2u
/* A smaller difference between the nodes, as a part of the room, is not worth a look at the keys.
 */
#define UNEVEN_DIVISOR 4u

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

bool
kv_room_is_uneven(struct kv_room *room)
{
    return room->has_several_leaders && room->surplus_bytes > room->peak_bytes / UNEVEN_DIVISOR;
}

uint64_t
kv_room_least_in(struct kv_room *room, struct kv_slots slots)
{
    uint64_t (*holders_room)(void *, struct kv_slots) = room->holders_room;
    if (!holders_room || kv_slots_is_empty(slots) || !kv_room_is_uneven(room))
        return kv_room_least(room);
    uint64_t surplus_bytes = amount_less(room->peak_bytes, holders_room(room->owner, slots));
    return amount_less(kv_room_own(room), surplus_bytes + room->promised_bytes);
}

uint64_t
kv_room_least_for(struct kv_room *room, struct bytes batch)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (!kv_room_is_uneven(room) || kv_batch_open(&reader, batch) < 0)
        return kv_room_least(room);
    while (kv_slots_is_empty(slots) && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (command && kv_command_arity_ok(command, argc))
            slots = kv_route(command, argv, argc);
    }
    mem_free(argv);
    return kv_room_least_in(room, slots);
}

/* One write gets only a part of the room, because a checkpoint may keep the old version of what it
 * changes, and other leaders may be admitting writes at the same moment. */
uint64_t
kv_room_for_growth(struct kv_room *room, uint64_t least_bytes, uint64_t logged_bytes)
{
    uint64_t bytes = amount_less(least_bytes, LOG_COPY_COUNT * logged_bytes) /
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
