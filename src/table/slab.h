/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_SLAB_H
#define TABLE_SLAB_H

#include "table/heap.h"
#include "table/record.h"

/*
 * The memory of one table's packed records. malloc would add 8 to 23 bytes to each of them, which
 * is a third of a typical record. A slab is a block of equal slots; a record finds its slab by its
 * size and its index, so slabs need no alignment and may be as small as their table.
 *
 * Free slots serve only records of their own size. So that they cannot add up when the sizes of the
 * values drift, the table moves records out of sparse slabs (slabs_evacuate).
 */

#define SLAB_STEP_BYTES 4u
#define SLAB_CLASS_COUNT (RECORD_PACKED_BYTES_MAX / SLAB_STEP_BYTES + 1)
#define SLAB_BYTES_MAX (12u << 10)
/* Free slots are tolerated up to this size, plus a quarter of the size of the used slots. */
#define SLABS_FREE_BYTES_MIN ((uint64_t)2 * SLAB_CLASS_COUNT * SLAB_BYTES_MAX)

/* A zeroed struct is empty and holds no memory. The same is true again once all records are
 * released. */
struct slabs {
    struct heap *heap; /* The heap for the slabs and the table's other memory; NULL means malloc. */
    uint64_t used_bytes, free_bytes;
    struct slab_class {
        struct slab *open; /* a list of the slabs that have a free slot */
        uint64_t free_bytes;
    } classes[SLAB_CLASS_COUNT];
};

static inline size_t
slab_slot_bytes(size_t key_bytes, size_t stored_bytes)
{
    size_t bytes = sizeof(struct record) + key_bytes + stored_bytes;
    return (bytes + SLAB_STEP_BYTES - 1) & ~(size_t)(SLAB_STEP_BYTES - 1);
}

/* slabs_acquire - allocate a record in which only `slot` is set. Returns NULL if memory is
 * short. */
struct record *slabs_acquire(struct slabs *slabs, size_t slot_bytes) SKEIN_MUST_CHECK;
/* slabs_release - free the slot of a record whose node_refs is 0. */
void slabs_release(struct slabs *slabs, struct record *record);

static inline bool
slabs_are_sparse(const struct slabs *slabs)
{
    return slabs->free_bytes > SLABS_FREE_BYTES_MIN + slabs->used_bytes / 4;
}

/* slabs_excess_bytes - return by how much the memory that slabs_evacuate can free exceeds
 * 1/@divisor of the used slots. */
uint64_t slabs_excess_bytes(const struct slabs *slabs, unsigned divisor);

/* slabs_evacuate - free one slab of sparse @slabs, by moving its records to the free slots of
 * others. @moved must make whatever refers to @from refer to @to. It allocates nothing.
 * **Returns** the number of records. */
typedef void slab_moved_fn(void *owner, const struct record *from, struct record *to);
size_t slabs_evacuate(struct slabs *slabs, slab_moved_fn *moved, void *owner);
/* slabs_adopt_copy - use @to, which is a copy of the slab @from, in its place. **Returns** the
 * number of records. */
size_t slabs_adopt_copy(struct slabs *slabs, struct slab *from, struct slab *to,
                        slab_moved_fn *moved, void *owner);

#endif
