/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RDB_FORMAT_H
#define KV_RDB_FORMAT_H

#include "kv/machine/types/tree.h"
#include "kv/rdb/rdb.h"
#include "skein/error.h"

/* The numbers and primitives of the RDB format, for the files that implement it. */

#define RDB_REDIS_VERSION_MAX 14
#define RDB_VALKEY_VERSION 80
/* A DUMP payload ends with its version and a checksum. */
#define RDB_PAYLOAD_END_BYTES 10

enum rdb_type {
    RDB_STRING = 0,
    RDB_LIST = 1,
    RDB_SET = 2,
    RDB_ZSET_TEXT = 3,
    RDB_HASH = 4,
    RDB_ZSET = 5,
    RDB_MODULE_OLD = 6,
    RDB_MODULE = 7,
    RDB_LIST_ZIPLIST = 10,
    RDB_SET_INTSET = 11,
    RDB_ZSET_ZIPLIST = 12,
    RDB_HASH_ZIPLIST = 13,
    RDB_LIST_ZIPLISTS = 14,
    RDB_STREAM_1 = 15,
    RDB_HASH_LISTPACK = 16,
    RDB_ZSET_LISTPACK = 17,
    RDB_LIST_LISTPACKS = 18,
    RDB_STREAM_2 = 19,
    RDB_SET_LISTPACK = 20,
    RDB_STREAM_3 = 21,
    RDB_HASH_EXPIRING_EARLY = 22, /* Redis' release candidates; Valkey gives it another layout */
    RDB_HASH_EXPIRING_LISTPACK_EARLY = 23,
    RDB_HASH_EXPIRING = 24,
    RDB_HASH_EXPIRING_LISTPACK = 25,
    RDB_STREAM_4 = 26, /* with idempotent producers */
    RDB_STREAM_5 = 27  /* and with released entries */
};

static inline bool
rdb_has_expiring_fields(uint8_t type)
{
    return type >= RDB_HASH_EXPIRING_EARLY && type <= RDB_HASH_EXPIRING_LISTPACK;
}

enum rdb_entry_flag { RDB_ENTRY_DELETED = 1, RDB_ENTRY_SAME_NAMES = 2 };

enum rdb_opcode {
    RDB_SLOT_INFO = 244,
    RDB_FUNCTION = 245,
    RDB_MODULE_AUX = 247,
    RDB_IDLE = 248,
    RDB_FREQUENCY = 249,
    RDB_AUX = 250,
    RDB_RESIZE = 251,
    RDB_EXPIRY_MS = 252,
    RDB_EXPIRY_S = 253,
    RDB_SELECT = 254,
    RDB_END = 255
};

/* ---- input.c: after a failure these return zeros and empty strings ---- */

const uint8_t *rdb_get_raw(struct rdb_reader *reader, uint64_t count);
/* rdb_get_uint - little-endian. */
uint64_t rdb_get_uint(struct rdb_reader *reader, size_t bytes);
uint64_t rdb_get_length(struct rdb_reader *reader);
/* rdb_get_string - a view into the input or into @buffer. */
struct kv_arg rdb_get_string(struct rdb_reader *reader, struct wire_writer *buffer);
/* rdb_fits - whether an element is within the limit. */
bool rdb_fits(struct rdb_reader *reader, struct kv_arg element);

/* ---- module.c: a module's data is the name of its type, and then its items ---- */

void rdb_read_module_type(struct rdb_reader *reader, char out_name[RDB_MODULE_TYPE_BYTES + 1]);
void rdb_skip_module_data(struct rdb_reader *reader);

/* ---- packed.c: ziplists, listpacks and intsets ---- */

enum rdb_packing { RDB_ZIPLIST, RDB_LISTPACK, RDB_INTSET };

struct rdb_packed {
    struct rdb_reader *reader;
    struct wire_reader in;
    enum rdb_packing packing;
    size_t integer_bytes; /* of an intset */
};

/* An integer is also given as text, which lives in the struct. */
struct rdb_item {
    struct kv_arg text;
    bool is_integer;
    int64_t integer;
    char digits[24];
};

void rdb_packed_open(struct rdb_packed *packed, struct rdb_reader *reader, enum rdb_packing packing,
                     struct kv_arg blob);
/* rdb_packed_next - false at the end, and after a failure. rdb_packed_need fails at the end. */
bool rdb_packed_next(struct rdb_packed *packed, struct rdb_item *out_item);
bool rdb_packed_need(struct rdb_packed *packed, struct rdb_item *out_item);

/* A listpack under construction. begin empties it. */
struct rdb_listpack {
    struct wire_writer out;
    size_t count;
};
void rdb_listpack_begin(struct rdb_listpack *listpack);
void rdb_listpack_add(struct rdb_listpack *listpack, struct kv_arg text);
void rdb_listpack_add_integer(struct rdb_listpack *listpack, int64_t value);
struct kv_arg rdb_listpack_end(struct rdb_listpack *listpack);

/* ---- write.c ---- */

void rdb_put_length(struct rdb_writer *writer, uint64_t length);
void rdb_put_string(struct rdb_writer *writer, struct kv_arg text);

/* ---- stream_read.c, stream_write.c ---- */

/* rdb_read_stream - read a stream, and store it as rdb_read_value does. */
void rdb_read_stream(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                     struct kv_arg key, uint64_t expiry_ms, bool last);
/* rdb_stream_type - the oldest type that can hold the stream. */
uint8_t rdb_stream_type(struct keyspace *keys, struct kv_arg key);
void rdb_write_stream(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key);
/* rdb_value_ends - call it behind a value; false if the value must not be stored. */
bool rdb_value_ends(struct rdb_reader *reader, bool last);

#endif
