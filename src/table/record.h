/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_RECORD_H
#define TABLE_RECORD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/bytes.h"
#include "base/copy.h"
#include "base/list.h"
#include "base/mem.h"

/*
 * A *record* is a key with its value in the in-memory table. It has one of two forms.
 *
 * A *packed* record is five bytes, the key and the value, in a slot of a slab (table/slab.h).
 * Readers get a copy of its value, so only nodes refer to it and it may be moved. Zeros at the
 * start of the value are left out, because most of the store's values begin with an unused expiry.
 *
 * A *large* record is a bytes_buf of its own, with the key and either the value or a reference to
 * it. All nodes together hold one reference of that buffer, and each reader of the value another.
 * If the buffer lies in the table's heap (table/heap.h), it may be moved
 * while it has no reader. Its capacity is then BYTES_OWNED, so nobody else reuses or frees it.
 *
 * Nodes that share a record (a clone and its original) count in node_refs.
 */

#define RECORD_PACKED_BYTES_MAX 256u
/* Values up to this size are always copied into the record. */
#define RECORD_INLINE_MAX 512
#define RECORD_REFS_MAX UINT8_MAX

struct record {
    uint8_t node_refs;
    uint8_t key_bytes; /* RECORD_LARGE if this is the start of a struct large_record */
    uint8_t stored_bytes;
    uint8_t zero_bytes; /* the number of zeros that precede the stored bytes of the value */
    uint8_t slot;       /* its index in the slab */
};
#define RECORD_LARGE UINT8_MAX
#define RECORD_ZERO_BYTES_MAX 8u
/* Room for the value of any packed record. */
#define RECORD_UNPACKED_BYTES (RECORD_PACKED_BYTES_MAX + RECORD_ZERO_BYTES_MAX)

struct large_record {
    struct record head;
    bool has_shortcut; /* the record may be in the table's shortcuts */
    /* In a table that has a lender, this means that the record belongs to the lender
     * (table/lend.h). */
    bool was_lent;
    bool is_listed; /* the record is from record_new_listed */
    uint32_t key_bytes;
    /* If this is RECORD_EXTERNAL, the key is followed by an aligned struct bytes. */
    uint32_t value_bytes;
    _Alignas(struct bytes) uint8_t data[];
};
#define RECORD_EXTERNAL UINT32_MAX

/* The data that follows the key in a record from record_new_listed. */
struct record_listing {
    struct bytes value; /* as in any record with RECORD_EXTERNAL */
    struct skein_list link;
    struct record *record;
};

struct slabs;

static inline bool
record_is_packed(const struct record *record)
{
    return record->key_bytes != RECORD_LARGE;
}

static inline struct large_record *
record_large(const struct record *record)
{
    return (struct large_record *)(uintptr_t)record;
}

static inline struct skein_bytes_buf *
record_buf(const struct record *record)
{
    return BASE_CONTAINER_OF(record, struct skein_bytes_buf, data);
}

static inline const uint8_t *
record_key(const struct record *record)
{
    return record_is_packed(record) ? (const uint8_t *)(record + 1) : record_large(record)->data;
}

static inline size_t
record_key_bytes(const struct record *record)
{
    return record_is_packed(record) ? record->key_bytes : record_large(record)->key_bytes;
}

/* The offset of a large record's struct bytes. */
static inline size_t
record_external_offset(size_t key_bytes)
{
    return (key_bytes + _Alignof(struct bytes) - 1) & ~(_Alignof(struct bytes) - 1);
}

/* record_external - the reference that a large record holds in place of its value, or NULL. */
static inline struct bytes *
record_external(const struct record *record)
{
    struct large_record *large = record_large(record);
    if (large->value_bytes != RECORD_EXTERNAL)
        return NULL;
    return (struct bytes *)(void *)(large->data + record_external_offset(large->key_bytes));
}

/* record_large_value - return a borrowed view of a large record's value. The view's buf is set, so
 * bytes_ref keeps the value alive. */
static inline struct bytes
record_large_value(const struct record *record)
{
    const struct large_record *large = record_large(record);
    if (large->value_bytes == RECORD_EXTERNAL)
        return *record_external(record);
    return (struct bytes){.buf = record_buf(record),
                          .data = large->data + large->key_bytes,
                          .count = large->value_bytes};
}

static inline size_t
record_value_bytes(const struct record *record)
{
    return record_is_packed(record) ? (size_t)record->zero_bytes + record->stored_bytes
                                    : record_large_value(record).count;
}

/* record_unpack - copy the value of a packed record, and return its length. */
static inline size_t
record_unpack(const struct record *record, uint8_t to[RECORD_UNPACKED_BYTES])
{
    memset(to, 0, RECORD_ZERO_BYTES_MAX);
    mem_copy(to + record->zero_bytes, (const uint8_t *)(record + 1) + record->key_bytes,
             record->stored_bytes);
    return (size_t)record->zero_bytes + record->stored_bytes;
}

/* record_prefetch - prefetch the record's header, its key and the start of its value. It must be
 * inlined, or GCC takes it for a function without effect and drops the call. */
static inline __attribute__((always_inline)) void
record_prefetch(const struct record *record)
{
    mem_prefetch(record_buf(record), (size_t)3 * MEM_LINE_BYTES);
}

/* record_new - create a record with node_refs 1. The value is copied, or referenced when it is
 * large, does not go to a heap, and fills most of its buffer. Returns NULL if memory is short. */
struct record *record_new(struct slabs *slabs, const void *key, size_t key_bytes,
                          struct bytes value) SKEIN_MUST_CHECK;
/* record_copies_for_heap - whether record_new would reference @value if there were no heap, but
 * copies it because there is a heap. */
bool record_copies_for_heap(const struct slabs *slabs, size_t key_bytes, struct bytes value);
/* record_new_listed - create a record that references @value, never moves, and is in @list until it
 * is freed. Returns NULL if memory is short. */
struct record *record_new_listed(struct skein_list *list, const void *key, size_t key_bytes,
                                 struct bytes value) SKEIN_MUST_CHECK;
/* record_overwrite - overwrite the record's value with @value. Returns false if @value does not
 * fit, or a reader or a snapshot shares the record. */
bool record_overwrite(const struct slabs *slabs, struct record *record, struct bytes value);
/* record_writable - return the value's bytes for writing. Returns NULL if a reader or a snapshot
 * shares them, or if leading zeros were omitted. */
uint8_t *record_writable(struct record *record);
/* record_resize - cut or extend the value to @value_bytes, and return its bytes. Returns NULL if
 * the record is packed, the new size does not fit, or the value is shared. */
uint8_t *record_resize(struct record *record, size_t value_bytes);
/* record_copy - create a large record with the same key and value, and space for a value of
 * @room_bytes. Returns NULL if memory is short. */
struct record *record_copy(struct slabs *slabs, const struct record *record,
                           size_t room_bytes) SKEIN_MUST_CHECK;
/* record_memory_bytes - return the record's memory, including a referenced value. */
size_t record_memory_bytes(const struct record *record);
/* record_free - free a record whose node_refs is 0. A large record lives on while a reader holds
 * its value. */
void record_free(struct slabs *slabs, struct record *record);

#endif
