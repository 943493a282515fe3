/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ROOM_H
#define KV_ROOM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "core/process/admission.h"
#include "kv/command/route.h"

/*
 * How much memory this process, and the voter that has the least, can still take
 * (docs/design/storage.md). A node has one such struct, which all its shards use.
 *
 * The *room* is the memory that is available to large writes (core/process/admission.h).
 *
 * The room differs between nodes and from one moment to the next. It may refuse a read, or keep a
 * write out of the log, but applying an entry never asks for it.
 */

/* A process without a limit counts as having this one, so that its growth still shows. */
#define KV_ROOM_UNLIMITED (UINT64_C(1) << 62)
/* A request that needs less is never refused by itself; kv/server/shortage.h stops a flood. */
#define KV_ROOM_SMALL_BYTES (UINT64_C(512) << 10)

struct kv_room {
    uint64_t process_bytes_max;         /* at the start, for kv/command/budget.h; 0: no limit */
    uint64_t (*measure_headroom)(void); /* on any thread, without suspending */
    _Atomic uint64_t headroom_bytes, measured_ns;
    _Atomic uint64_t promised_bytes; /* to writes that are admitted but not yet applied */
    /* kv/shortage.c keeps these up to date. */
    _Atomic uint64_t reserve_bytes, throttled_bytes;
    atomic_bool is_limited;          /* this process or a voter has a limit */
    _Atomic uint64_t surplus_bytes;  /* by how much this node's room exceeds the least */
    atomic_bool has_several_leaders; /* which admit writes without knowing of each other */
    _Atomic uint64_t peak_bytes; /* this node's recent room, from which the surplus is counted */
    /* The least room among the nodes that hold @slots. It may be NULL. */
    uint64_t (*_Atomic holders_room)(void *owner, struct kv_slots slots);
    void *owner;
};

/* kv_room_init - @measure_headroom may be NULL, and nothing is then refused. */
void kv_room_init(struct kv_room *room, uint64_t process_bytes_max,
                  uint64_t (*measure_headroom)(void));

/* kv_room_is_limited - if not, there is no use in asking for the room. @room may be NULL. */
static inline bool
kv_room_is_limited(const struct kv_room *room)
{
    return room && atomic_load_explicit(&room->is_limited, memory_order_relaxed);
}

/* kv_room_takes_reply - whether a long reply can be passed on. Any @room will do. */
bool kv_room_takes_reply(struct kv_room *room, uint64_t reply_bytes);

/* kv_room_available - to @use in this process, as of at most a millisecond ago. */
int64_t kv_room_available(struct kv_room *room, enum memory_use use);
/* kv_room_admits - whether @use, which cannot wait, may take @bytes. Any @room will do. */
bool kv_room_admits(struct kv_room *room, enum memory_use use, uint64_t bytes);
/* kv_room_own - this process's room. */
uint64_t kv_room_own(struct kv_room *room);
/* kv_room_least - of this node and all voters, less what has been promised. */
uint64_t kv_room_least(struct kv_room *room);
/* kv_room_is_uneven - whether some partitions may have much more room than that. */
bool kv_room_is_uneven(struct kv_room *room);
/* kv_room_least_in - like kv_room_least, but other nodes count only if they hold some of @slots. */
uint64_t kv_room_least_in(struct kv_room *room, struct kv_slots slots);
/* kv_room_least_for - the same for a @batch whose keys are all in one partition. */
uint64_t kv_room_least_for(struct kv_room *room, struct bytes batch);
/* kv_room_for_growth - how much a write that adds @logged_bytes to the log may add to the data.
 * @least_bytes is the result of one of the functions above. */
uint64_t kv_room_for_growth(struct kv_room *room, uint64_t least_bytes, uint64_t logged_bytes);

/* kv_room_promise - count @bytes as used until kv_room_settle. */
void kv_room_promise(struct kv_room *room, uint64_t bytes);
void kv_room_settle(struct kv_room *room, uint64_t bytes);

#define KV_REPLY_NO_ROOM                                                                         \
    "OOM the command needs more memory than a node has left below its memory limit; it was not " \
    "applied; make it smaller, delete keys, or raise the limit"

#endif
