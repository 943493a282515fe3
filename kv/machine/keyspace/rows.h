/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ROWS_H
#define KV_ROWS_H

#include "kv/machine/keyspace/keyspace.h"
#include "skein/error.h"

/* The rows of the keyspace's table (keyspace.h), for the files that implement it. */

/* The first byte of a row's key. In spaces other than 0, keys and the index use the next letter. */
/* This one-byte key exists while a split fills a new partition, whose indexes need not match its
 * keys until then. */
#define ROW_UNFINISHED 'e'
#define ROW_META 'f'
#define ROW_GARBAGE 'g'
#define ROW_FIELDS 'h' /* always followed by its space, even by space 0 */
#define ROW_KEY 'k'
#define ROW_PAGE 'p'
#define ROW_INDEX 'x'

#define ROW_SPACE_BYTES 5
#define ROW_PREFIX_BYTES_MAX (1 + ROW_SPACE_BYTES)
#define ROW_ID_BYTES 6
#define ROW_PAGE_KEY_BYTES (1 + 2 * ROW_ID_BYTES)
#define ROW_USER_KEY_BYTES_MAX (TABLE_KEY_BYTES_MAX - KEYSPACE_KEY_HEAD_BYTES_MAX)

/* A value begins with its expiry. If the top bit is set, u8 type and u56 version follow. */
#define ROW_TYPED (UINT64_C(1) << 63)
#define ROW_TYPED_HEAD_BYTES 16

static inline void
kv_store_big_endian(uint8_t *to, uint64_t value, size_t bytes)
{
    if (bytes)
        wire_store(to, __builtin_bswap64(value << (64 - 8 * bytes)), bytes);
}

static inline uint64_t
kv_load_big_endian(const uint8_t *from, size_t bytes)
{
    /* Use two loads for six bytes. The compiler would assemble them in memory, and loading that
     * result stalls the processor. */
    if (bytes == 6)
        return __builtin_bswap64(wire_load(from, 4) << 16 | wire_load(from + 4, 2) << 48);
    return bytes ? __builtin_bswap64(wire_load(from, bytes)) >> (64 - 8 * bytes) : 0;
}

/* Records the table's first unexpected error code as the keyspace's failure. */
static inline void
kv_row_note(struct keyspace *keys, int rc)
{
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && keys->failure == 0)
        keys->failure = rc;
}

static inline bool
kv_row_get(struct keyspace *keys, const uint8_t *key, size_t key_bytes, struct bytes *out_value)
{
    int rc = keys->table->ops->get(keys->table, key, key_bytes, out_value);
    kv_row_note(keys, rc);
    return rc == 0;
}

/* The initial value of string_bytes_max and page_bytes_max. Rows up to this length, including pages
 * that grow in place, therefore need not update those maxima. */
#define ROW_SHORT_BYTES 1536u
/* kv_row_note_length - raise the keyspace's maxima for a row whose key begins with @kind. */
void kv_row_note_length(struct keyspace *keys, uint8_t kind, struct bytes value);

static inline void
kv_row_put(struct keyspace *keys, const uint8_t *key, size_t key_bytes, struct bytes value)
{
    if (value.count > ROW_SHORT_BYTES)
        kv_row_note_length(keys, key[0], value);
    kv_row_note(keys, keys->table->ops->put(keys->table, key, key_bytes, value));
}

/* Removes a row, which must exist. */
static inline void
kv_row_remove(struct keyspace *keys, const uint8_t *key, size_t key_bytes)
{
    int rc = keys->table->ops->remove(keys->table, key, key_bytes);
    kv_row_note(keys, rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc);
}

/* The type and version of a value that is written now. */
static inline uint64_t
kv_row_version_and_type(const struct keyspace *keys, enum kv_type type)
{
    return (keys->command_count + 1) << 8 | type;
}

static inline bool
kv_row_is_expired(const struct keyspace *keys, uint64_t expiry_ms)
{
    return expiry_ms != 0 && expiry_ms <= keys->time_ms;
}

/* Writes what all rows of @kind in @space begin with, and returns its length. */
static inline size_t
kv_row_prefix(uint8_t *to, uint8_t kind, uint64_t space)
{
    to[0] = (uint8_t)(kind + (space != 0));
    if (space == 0)
        return 1;
    kv_store_big_endian(to + 1, space, ROW_SPACE_BYTES);
    return ROW_PREFIX_BYTES_MAX;
}

/* The metadata of a hash with expiring fields: u48 the number of such fields | u64 the earliest
 * expiry. */
#define ROW_FIELDS_META_BYTES (ROW_ID_BYTES + 8)
/* kv_row_field_expiry - the earliest expiry of a field, read from the start of @value, or 0 if no
 * field expires. */
uint64_t kv_row_field_expiry(enum kv_type type, struct kv_arg value);
/* kv_row_fields_key - write the key of an 'h' row to keys->scratch, and return its length. */
size_t kv_row_fields_key(struct keyspace *keys, uint64_t expiry_ms, struct kv_arg key);
/* kv_row_first_fields - the earliest expiry of a field in the current database, or UINT64_MAX if
 * there is none. The hash's key is appended to @out_key, which may be NULL. */
uint64_t kv_row_first_fields(struct keyspace *keys, struct wire_writer *out_key);

/* kv_row_decode - decode the value of a key's row, or return false if it is malformed. @out_entry
 * takes over @stored. */
bool kv_row_decode(struct bytes stored, struct keyspace_entry *out_entry);
/* kv_row_read_key - as kv_keyspace_get, but also finds a key that has expired. */
bool kv_row_read_key(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry);
/* kv_row_head_bytes - the size of the head that precedes the value in a newly written row. */
static inline size_t
kv_row_head_bytes(const struct keyspace *keys)
{
    return kv_plain_head_bytes(keys->plain, ROW_TYPED_HEAD_BYTES);
}
/* kv_row_put_head - write a row's head: the expiry, the key version and the type. */
void kv_row_put_head(const struct keyspace *keys, uint8_t *row, enum kv_type type,
                     uint64_t expiry_ms);
/* kv_row_is_reusable - whether the row of @entry can be edited in place. The table must support
 * that, and the row must be large enough to make it worthwhile and have the same head format as a
 * newly written row. */
bool kv_row_is_reusable(const struct keyspace *keys, const struct keyspace_entry *entry);
/* kv_row_edit - make the reusable row of @entry writable, with a value of @value_bytes and a new
 * head. This releases @entry. Returns NULL if the keyspace has failed. */
uint8_t *kv_row_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *entry,
                     size_t value_bytes, uint64_t expiry_ms);
void kv_row_remove_expired(struct keyspace *keys, struct kv_arg key, uint64_t expiry_ms);
/* kv_row_index_key - write an index entry's key to keys->scratch, and return its length. */
size_t kv_row_index_key(struct keyspace *keys, uint64_t expiry_ms, struct kv_arg key);
/* kv_row_next - the cursor's next row, if its key begins with @prefix. */
bool kv_row_next(struct keyspace *keys, struct table_cursor *cursor, struct kv_arg prefix,
                 struct bytes *out_key, struct bytes *out_value);
/* kv_row_add_garbage - rows that begin with @prefix are removed by later batches. */
void kv_row_add_garbage(struct keyspace *keys, const uint8_t *prefix, size_t prefix_bytes);
/* kv_row_reset_dbs - reset the fields of @keys to those of a keyspace without keys. */
void kv_row_reset_dbs(struct keyspace *keys);

#endif
