/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_MAILBOX_H
#define CORE_MAILBOX_H

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "core/sched/sanitizer.h"

/*
 * One direction between two shards: a ring with one writer and one reader.
 *
 *   writer: batch (private) --flush--> slots: 128 of 32 bytes ----> reader: take, run
 *              ^                                                        |
 *              +---- reclaim: messages go home <---- head (shared) <----+ release
 *
 * Each slot's stamp holds the lap of the ring in which it was written, which shows whether the slot
 * is full. The reader therefore polls only the cache line of the next item, and an item costs the
 * transfer of one line. The writer gathers up to 16 items in private memory, and copies them from
 * the last to the first, so that the line which the reader polls is transferred only once.
 *
 * The reader returns slots by advancing the shared head, once it has finished their items. The
 * writer then calls the `home` callback of each message between the old head and the new one, which
 * is called sending it home. Only the writer ever frees anything, so no memory changes owners, and
 * there is no return queue that could fill up.
 *
 * Memory ordering: the stamp's release store in mailbox_flush pairs with its acquire load in
 * mailbox_take. The head's release store in mailbox_release pairs with its acquire load in
 * mailbox_reclaim.
 */

#ifndef MAILBOX_SLOT_COUNT /* tests/interleavings needs a ring that is soon full */
#define MAILBOX_SLOT_COUNT 128u
#define MAILBOX_BATCH_COUNT 16u
#endif
/* mailbox_take prefetches the argument of the item that is this many places ahead. */
#define MAILBOX_PREFETCH_COUNT 2u

enum mailbox_kind {
    MAILBOX_POST,    /* the reader calls fn(arg) */
    MAILBOX_MESSAGE, /* arg is a skein_message: the reader calls `run`, the writer `home` */
    MAILBOX_CALL,    /* the reader runs fn(arg) in a fiber; tag holds the call's id */
    MAILBOX_CANCEL,  /* tag is the id of the call to cancel */
    MAILBOX_REPLY    /* tag is the call's id, and word its result */
};

struct mailbox_item {
    uint64_t word; /* a function, or a result */
    void *arg;
    uint64_t tag;
    uint64_t stamp; /* lap << 8 | kind */
};
_Static_assert(sizeof(struct mailbox_item) == 32, "two to a cache line");
_Static_assert((MAILBOX_SLOT_COUNT & (MAILBOX_SLOT_COUNT - 1)) == 0, "a power of two");

struct mailbox_ring {
    _Alignas(128) struct mailbox_item slots[MAILBOX_SLOT_COUNT];
    /* The number of items that the reader has finished. Only the reader writes it. */
    _Alignas(128) uint64_t head;
    /* Set by a writer that goes to sleep and must be woken when `head` advances. Only the writer
     * changes it. */
    uint32_t wanted;
};

struct mailbox_out {
    struct mailbox_ring *ring;
    uint64_t tail;       /* the total of items written to slots */
    uint64_t reclaimed;  /* how many of those slots have been reclaimed */
    uint64_t home_count; /* messages in slots whose `home` callback is still to be called */
    uint64_t told;       /* the value of `tail` when the reader was last notified */
    uint32_t batch_count;
    struct mailbox_item batch[MAILBOX_BATCH_COUNT];
};

struct mailbox_in {
    struct mailbox_ring *ring;
    uint64_t head; /* items taken since the beginning */
};

struct mailbox_ring *mailbox_ring_open(void);
void mailbox_ring_close(struct mailbox_ring *ring);

/* mailbox_flush - move as many items from the batch into the ring as fit. Returns their number. */
uint32_t mailbox_flush(struct mailbox_out *out);
/*
 * mailbox_reclaim - take back the slots that the reader has finished, and call `home` for the
 * messages in them. Returns the number of slots.
 */
uint32_t mailbox_reclaim(struct mailbox_out *out);

/*
 * mailbox_abandon - after the reader has stopped, call `home` for every pushed message, whether or
 * not it was taken.
 */
void mailbox_abandon(struct mailbox_out *out);

/* mailbox_has_room - whether one more item can be pushed, after a flush if need be. */
static inline bool
mailbox_has_room(struct mailbox_out *out)
{
    if (out->batch_count == MAILBOX_BATCH_COUNT)
        mailbox_flush(out);
    return out->batch_count < MAILBOX_BATCH_COUNT;
}

/* mailbox_room - how many more items can be pushed, by the slots that have been reclaimed. */
static inline uint32_t
mailbox_room(const struct mailbox_out *out)
{
    uint32_t slot_count = MAILBOX_SLOT_COUNT - (uint32_t)(out->tail - out->reclaimed);
    return slot_count + MAILBOX_BATCH_COUNT - out->batch_count;
}

/* mailbox_push - add an item to the batch. mailbox_has_room must have returned true. */
static inline void
mailbox_push(struct mailbox_out *out, enum mailbox_kind kind, uint64_t word, void *arg,
             uint64_t tag)
{
    skein_assert(out->batch_count < MAILBOX_BATCH_COUNT);
    out->batch[out->batch_count++] =
        (struct mailbox_item){.word = word, .arg = arg, .tag = tag, .stamp = kind};
}

static inline uint64_t
mailbox_lap(uint64_t position)
{
    return position / MAILBOX_SLOT_COUNT + 1;
}

/* mailbox_is_empty - whether the reader has no item to take. */
static inline bool
mailbox_is_empty(const struct mailbox_in *in)
{
    const struct mailbox_item *slot = &in->ring->slots[in->head % MAILBOX_SLOT_COUNT];
    return __atomic_load_n(&slot->stamp, __ATOMIC_ACQUIRE) >> 8 != mailbox_lap(in->head);
}

/* mailbox_take - take the next item, in the order of pushing. Returns false if there is none. */
static inline bool
mailbox_take(struct mailbox_in *in, struct mailbox_item *out_item)
{
    const struct mailbox_item *slots = in->ring->slots;
    const struct mailbox_item *slot = &slots[in->head % MAILBOX_SLOT_COUNT];
    uint64_t stamp = __atomic_load_n(&slot->stamp, __ATOMIC_ACQUIRE);
    if (stamp >> 8 != mailbox_lap(in->head))
        return false;
    uint64_t ahead = in->head + MAILBOX_PREFETCH_COUNT;
    const struct mailbox_item *next = &slots[ahead % MAILBOX_SLOT_COUNT];
    if (__atomic_load_n(&next->stamp, __ATOMIC_ACQUIRE) >> 8 == mailbox_lap(ahead))
        __builtin_prefetch(__atomic_load_n(&next->arg, __ATOMIC_RELAXED));
    *out_item = (struct mailbox_item){
        .word = __atomic_load_n(&slot->word, __ATOMIC_RELAXED),
        .arg = __atomic_load_n(&slot->arg, __ATOMIC_RELAXED),
        .tag = __atomic_load_n(&slot->tag, __ATOMIC_RELAXED),
        .stamp = stamp & 0xff,
    };
    in->head++;
    if (__builtin_expect(sanitizer_present, 0))
        sanitizer_acquire(in->ring->slots);
    return true;
}

/*
 * mailbox_release - return the slots of all items taken so far to the writer. Those items must be
 * finished.
 */
static inline void
mailbox_release(struct mailbox_in *in)
{
    if (__builtin_expect(sanitizer_present, 0))
        sanitizer_release(&in->ring->head);
    __atomic_store_n(&in->ring->head, in->head, __ATOMIC_RELEASE);
}

#endif
