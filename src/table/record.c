/* SPDX-License-Identifier: Apache-2.0 */
#include "table/record.h"

#include "base/wire.h"
#include "table/slab.h"
#include "table/table.h"

/* A value above this size is not a page of a collection, and seldom grows again. */
#define PAGE_BYTES_MAX 2048u

static bool
fits_heap(const struct slabs *slabs, size_t data_bytes)
{
    return slabs->heap &&
           sizeof(struct skein_bytes_buf) + sizeof(struct large_record) + data_bytes <=
               HEAP_BLOCK_BYTES_MAX;
}

/* Returns whether a record may reference @value's buffer instead of copying it. The buffer may be
 * at most about twice the value's size, because a referenced buffer can never be moved or
 * trimmed. */
static bool
is_shareable(struct bytes value)
{
    return value.buf && value.count > RECORD_INLINE_MAX &&
           value.buf->capacity_bytes <= 2 * value.count + 64;
}

static bool
is_worth_referencing(const struct slabs *slabs, size_t key_bytes, struct bytes value)
{
    return is_shareable(value) && !fits_heap(slabs, key_bytes + value.count);
}

bool
record_copies_for_heap(const struct slabs *slabs, size_t key_bytes, struct bytes value)
{
    return is_shareable(value) && fits_heap(slabs, key_bytes + value.count);
}

static bool
is_in_heap(const struct skein_bytes_buf *buf)
{
    return buf->capacity_bytes == BYTES_OWNED;
}

static size_t
capacity_bytes(const struct record *record)
{
    const struct skein_bytes_buf *buf = record_buf(record);
    return is_in_heap(buf) ? heap_block_bytes(buf) - sizeof(*buf) : buf->capacity_bytes;
}

/* Returns how many leading zero bytes to omit from a packed value: 8, 7 or 0. Those counts match
 * the store's values without an expiry time, which begin with eight zeros, or seven zeros and a
 * flag. Shorter runs are kept, because a value with omitted zeros cannot be changed in place. */
static size_t
zeros_to_omit(struct bytes value)
{
    uint64_t first = value.count >= RECORD_ZERO_BYTES_MAX ? wire_load(value.data, 8) : 1;
    return first == 0 ? 8 : first << 8 == 0 ? 7 : 0;
}

static void
set_packed_value(struct record *record, struct bytes value, size_t zero_bytes)
{
    record->zero_bytes = (uint8_t)zero_bytes;
    record->stored_bytes = (uint8_t)(value.count - zero_bytes);
    if (value.count)
        mem_copy((uint8_t *)(record + 1) + record->key_bytes, value.data + zero_bytes,
                 value.count - zero_bytes);
}

/* Allocates a large record's buffer from the heap. It falls back to malloc, which may still have a
 * free block when the heap cannot grow. */
static struct skein_bytes_buf *
new_buffer(const struct slabs *slabs, size_t data_bytes)
{
    size_t bytes = sizeof(struct large_record) + data_bytes;
    if (!fits_heap(slabs, data_bytes))
        return bytes_try_new(bytes);
    if (mem_try_fails())
        return NULL;
    struct skein_bytes_buf *buf = heap_acquire(slabs->heap, HEAP_RECORD, sizeof(*buf) + bytes);
    if (!buf)
        return bytes_try_new(bytes);
    *buf = (struct skein_bytes_buf){.refs = 1, .capacity_bytes = BYTES_OWNED};
    return buf;
}

static struct large_record *
new_large(const struct slabs *slabs, const void *key, size_t key_bytes, size_t data_bytes)
{
    struct skein_bytes_buf *buf = new_buffer(slabs, data_bytes);
    if (!buf)
        return NULL;
    struct large_record *large = (struct large_record *)(void *)buf->data;
    *large = (struct large_record){.head = {.node_refs = 1, .key_bytes = RECORD_LARGE},
                                   .key_bytes = (uint32_t)key_bytes};
    mem_copy(large->data, key, key_bytes);
    return large;
}

struct record *
record_new(struct slabs *slabs, const void *key, size_t key_bytes, struct bytes value)
{
    skein_assert(key_bytes <= TABLE_KEY_BYTES_MAX);
    skein_assert(value.count <= TABLE_VALUE_BYTES_MAX);
    size_t zero_bytes = zeros_to_omit(value);
    size_t slot_bytes = slab_slot_bytes(key_bytes, value.count - zero_bytes);
    if (slot_bytes <= RECORD_PACKED_BYTES_MAX) {
        struct record *record = slabs_acquire(slabs, slot_bytes);
        if (!record)
            return NULL;
        record->node_refs = 1;
        record->key_bytes = (uint8_t)key_bytes;
        mem_copy(record + 1, key, key_bytes);
        set_packed_value(record, value, zero_bytes);
        return record;
    }
    bool external = is_worth_referencing(slabs, key_bytes, value);
    struct large_record *large = new_large(
        slabs, key, key_bytes,
        external ? record_external_offset(key_bytes) + sizeof(value) : key_bytes + value.count);
    if (!large)
        return NULL;
    /* Prefetch the memory 1 KiB ahead. A growing table is given consecutive blocks, so one of the
     * next records will probably be written there. */
    if (key_bytes + value.count <= 1024)
        mem_prefetch((const void *)((uintptr_t)large + 1024),
                     sizeof(*large) + key_bytes + value.count);
    large->value_bytes = external ? RECORD_EXTERNAL : (uint32_t)value.count;
    if (external)
        *record_external(&large->head) = bytes_ref(value);
    else
        mem_copy(large->data + key_bytes, value.data, value.count);
    return &large->head;
}

static struct record_listing *
listing_of(const struct record *record)
{
    return BASE_CONTAINER_OF(record_external(record), struct record_listing, value);
}

struct record *
record_new_listed(struct skein_list *list, const void *key, size_t key_bytes, struct bytes value)
{
    static const struct slabs without_heap;
    struct large_record *large =
        new_large(&without_heap, key, key_bytes,
                  record_external_offset(key_bytes) + sizeof(struct record_listing));
    if (!large)
        return NULL;
    large->is_listed = true;
    large->value_bytes = RECORD_EXTERNAL;
    struct record_listing *listing = listing_of(&large->head);
    *listing = (struct record_listing){.value = bytes_ref(value), .record = &large->head};
    list_push_back(list, &listing->link);
    return &large->head;
}

static size_t
inline_room_bytes(const struct record *record)
{
    return capacity_bytes(record) - sizeof(struct large_record) - record_large(record)->key_bytes;
}

bool
record_overwrite(const struct slabs *slabs, struct record *record, struct bytes value)
{
    if (record->node_refs > 1)
        return false;
    if (record_is_packed(record)) {
        size_t zero_bytes = zeros_to_omit(value);
        if (slab_slot_bytes(record->key_bytes, value.count - zero_bytes) !=
            slab_slot_bytes(record->key_bytes, record->stored_bytes))
            return false;
        set_packed_value(record, value, zero_bytes);
        return true;
    }
    struct large_record *large = record_large(record);
    if (large->value_bytes == RECORD_EXTERNAL || record_buf(record)->refs > 1 ||
        is_worth_referencing(slabs, large->key_bytes, value))
        return false;
    /* Refuse a much shorter value. Otherwise a collection's page that was split would keep twice
     * the space that it needs. */
    size_t room = inline_room_bytes(record);
    size_t idle_bytes_max = room <= PAGE_BYTES_MAX ? room / 4 : room / 16;
    if (value.count > room || value.count < room - idle_bytes_max)
        return false;
    if (value.count)
        memmove(large->data + large->key_bytes, value.data, value.count);
    large->value_bytes = (uint32_t)value.count;
    return true;
}

uint8_t *
record_writable(struct record *record)
{
    if (record->node_refs > 1)
        return NULL;
    if (record_is_packed(record))
        return record->zero_bytes ? NULL : (uint8_t *)(record + 1) + record->key_bytes;
    struct bytes value = record_large_value(record);
    return value.buf->refs > 1 ? NULL : value.buf->data + (value.data - value.buf->data);
}

uint8_t *
record_resize(struct record *record, size_t value_bytes)
{
    uint8_t *data = record_is_packed(record) ? NULL : record_writable(record);
    if (!data)
        return NULL;
    struct bytes *external = record_external(record);
    if (external) {
        if ((size_t)(data - external->buf->data) + value_bytes > external->buf->capacity_bytes)
            return NULL;
        external->count = value_bytes;
        return data;
    }
    if (value_bytes > inline_room_bytes(record))
        return NULL;
    record_large(record)->value_bytes = (uint32_t)value_bytes;
    return data;
}

struct record *
record_copy(struct slabs *slabs, const struct record *record, size_t room_bytes)
{
    uint8_t unpacked[RECORD_UNPACKED_BYTES];
    size_t key_bytes = record_key_bytes(record);
    struct bytes value = record_is_packed(record)
                             ? bytes_borrow(unpacked, record_unpack(record, unpacked))
                             : record_large_value(record);
    skein_assert(room_bytes >= value.count);
    struct large_record *copy =
        new_large(slabs, record_key(record), key_bytes, key_bytes + room_bytes);
    if (!copy)
        return NULL;
    copy->value_bytes = (uint32_t)value.count;
    mem_copy(copy->data + key_bytes, value.data, value.count);
    return &copy->head;
}

size_t
record_memory_bytes(const struct record *record)
{
    if (record_is_packed(record))
        return slab_slot_bytes(record->key_bytes, record->stored_bytes);
    const struct bytes *external = record_external(record);
    size_t own = sizeof(struct skein_bytes_buf) + capacity_bytes(record);
    return own + (external ? sizeof(struct skein_bytes_buf) + external->buf->capacity_bytes : 0);
}

static void
drop_orphan(struct bytes_owned *owned)
{
    heap_release(owned);
}

/* Hands a freed record's buffer to its remaining readers. They see only the value, so the record's
 * header can be overwritten with the data that bytes_unref needs. */
static void
leave_to_readers(struct skein_bytes_buf *buf)
{
    _Static_assert(sizeof(struct bytes_owned) <= sizeof(*buf) + sizeof(struct large_record),
                   "it ends before the key");
    const struct bytes_owned owned = {.buf = {.refs = buf->refs - 1, .capacity_bytes = BYTES_OWNED},
                                      .drop = drop_orphan};
    memcpy(buf, &owned, sizeof(owned));
    heap_block_of(buf)->kind = HEAP_ORPHAN;
}

void
record_free(struct slabs *slabs, struct record *record)
{
    skein_assert(record->node_refs == 0);
    if (record_is_packed(record)) {
        slabs_release(slabs, record);
        return;
    }
    struct bytes *external = record_external(record);
    if (external && record_large(record)->is_listed)
        list_remove(&listing_of(record)->link);
    if (external)
        bytes_unref(external);
    struct bytes own = {.buf = record_buf(record)};
    if (!is_in_heap(own.buf))
        bytes_unref(&own);
    else if (own.buf->refs > 1)
        leave_to_readers(own.buf);
    else
        heap_release(own.buf);
}
