/* SPDX-License-Identifier: Apache-2.0 */
#include "table/slab.h"

#include "base/amount.h"

#define SLOTS_MIN 4u
#define SLOTS_MAX 255u
#define NO_SLOT UINT8_MAX
/* A new slab takes at most this share of what is in use, so that a small table stays small. */
#define GROWTH_DIVISOR 16u
/* The emptiest of so many slabs is evacuated. */
#define VICTIM_SAMPLES 8u

/* A released slot has node_refs 0, and the index of the next released one in key_bytes. */
struct slab {
    struct slab *previous, *next;
    uint8_t slot_count, used_count;
    uint8_t touched_count; /* the slots from here on were never used */
    uint8_t released;      /* the first of them, or NO_SLOT */
    uint8_t slots[];
};

static struct record *
slot_at(struct slab *slab, size_t index, size_t slot_bytes)
{
    return (struct record *)(slab->slots + index * slot_bytes);
}

static void
link_slab(struct slab_class *class, struct slab *slab)
{
    slab->previous = NULL;
    slab->next = class->open;
    if (class->open)
        class->open->previous = slab;
    class->open = slab;
}

static void
unlink_slab(struct slab_class *class, struct slab *slab)
{
    *(slab->previous ? &slab->previous->next : &class->open) = slab->next;
    if (slab->next)
        slab->next->previous = slab->previous;
}

static bool
add_slab(struct slabs *slabs, struct slab_class *class, size_t slot_bytes)
{
    uint64_t bytes = slabs->used_bytes / GROWTH_DIVISOR;
    size_t count = (bytes < SLAB_BYTES_MAX ? bytes : SLAB_BYTES_MAX) / slot_bytes;
    count = count < SLOTS_MIN ? SLOTS_MIN : count > SLOTS_MAX ? SLOTS_MAX : count;
    struct slab *slab = heap_try_alloc(slabs->heap, HEAP_SLAB, sizeof(*slab) + count * slot_bytes);
    if (!slab)
        return false;
    *slab = (struct slab){.slot_count = (uint8_t)count, .released = NO_SLOT};
    link_slab(class, slab);
    class->free_bytes += count * slot_bytes;
    slabs->free_bytes += count * slot_bytes;
    return true;
}

/* Takes an open slab out of its list, and its free slots out of the sums. */
static void
retire(struct slabs *slabs, struct slab_class *class, struct slab *slab, size_t slot_bytes)
{
    size_t free_bytes = (size_t)(slab->slot_count - slab->used_count) * slot_bytes;
    unlink_slab(class, slab);
    class->free_bytes -= free_bytes;
    slabs->free_bytes -= free_bytes;
}

struct record *
slabs_acquire(struct slabs *slabs, size_t slot_bytes)
{
    struct slab_class *class = &slabs->classes[slot_bytes / SLAB_STEP_BYTES];
    if (!class->open && !add_slab(slabs, class, slot_bytes))
        return NULL;
    struct slab *slab = class->open;
    uint8_t index = slab->released == NO_SLOT ? slab->touched_count++ : slab->released;
    struct record *record = slot_at(slab, index, slot_bytes);
    if (slab->released != NO_SLOT)
        slab->released = record->key_bytes;
    if (++slab->used_count == slab->slot_count)
        unlink_slab(class, slab);
    class->free_bytes -= slot_bytes;
    slabs->free_bytes -= slot_bytes;
    slabs->used_bytes += slot_bytes;
    record->slot = index;
    return record;
}

void
slabs_release(struct slabs *slabs, struct record *record)
{
    size_t slot_bytes = slab_slot_bytes(record->key_bytes, record->stored_bytes);
    struct slab_class *class = &slabs->classes[slot_bytes / SLAB_STEP_BYTES];
    struct slab *slab =
        BASE_CONTAINER_OF((uint8_t *)record - record->slot * slot_bytes, struct slab, slots);
    skein_assert(record->node_refs == 0 && record->slot < slab->touched_count);
    record->key_bytes = slab->released;
    slab->released = record->slot;
    if (slab->used_count-- == slab->slot_count)
        link_slab(class, slab);
    class->free_bytes += slot_bytes;
    slabs->free_bytes += slot_bytes;
    slabs->used_bytes -= slot_bytes;
    if (slab->used_count == 0) {
        retire(slabs, class, slab, slot_bytes);
        heap_release(slab);
    }
}

uint64_t
slabs_excess_bytes(const struct slabs *slabs, unsigned divisor)
{
    uint64_t bytes = 0, tolerated_bytes = slabs->used_bytes / divisor;
    for (size_t i = 0; i < SLAB_CLASS_COUNT && slabs->free_bytes > tolerated_bytes; i++)
        bytes += amount_less(slabs->classes[i].free_bytes, SLAB_BYTES_MAX);
    return amount_less(bytes, tolerated_bytes);
}

size_t
slabs_evacuate(struct slabs *slabs, slab_moved_fn *moved, void *owner)
{
    struct slab_class *class = slabs->classes;
    for (size_t i = 1; i < SLAB_CLASS_COUNT; i++)
        if (slabs->classes[i].free_bytes > class->free_bytes)
            class = &slabs->classes[i];
    /* The other slabs of the class therefore have room for all records of any one. */
    skein_assert(class->free_bytes >= SLAB_BYTES_MAX);
    size_t slot_bytes = (size_t)(class - slabs->classes) * SLAB_STEP_BYTES;
    struct slab *victim = class->open, *other = victim->next;
    for (size_t i = 1; other && i < VICTIM_SAMPLES; i++, other = other->next)
        if (other->used_count * victim->slot_count < victim->used_count * other->slot_count)
            victim = other;
    retire(slabs, class, victim, slot_bytes);
    for (size_t i = 0; i < victim->touched_count; i++) {
        const struct record *from = slot_at(victim, i, slot_bytes);
        if (from->node_refs == 0)
            continue;
        skein_assert(class->open);
        struct record *to = slabs_acquire(slabs, slot_bytes);
        uint8_t index = to->slot;
        memcpy(to, from, slot_bytes);
        to->slot = index;
        moved(owner, from, to);
        slabs->used_bytes -= slot_bytes;
    }
    size_t count = victim->used_count;
    heap_release(victim);
    return count;
}

size_t
slabs_adopt_copy(struct slabs *slabs, struct slab *from, struct slab *to, slab_moved_fn *moved,
                 void *owner)
{
    size_t slot_bytes = (heap_block_bytes(from) - sizeof(*from)) / from->slot_count;
    if (from->used_count < from->slot_count) {
        struct slab_class *class = &slabs->classes[slot_bytes / SLAB_STEP_BYTES];
        unlink_slab(class, from);
        link_slab(class, to);
    }
    for (size_t i = 0; i < to->touched_count; i++)
        if (slot_at(to, i, slot_bytes)->node_refs > 0)
            moved(owner, slot_at(from, i, slot_bytes), slot_at(to, i, slot_bytes));
    return to->used_count;
}
