/* SPDX-License-Identifier: Apache-2.0 */
/* Writing RDB. Collections use the plain types, and Redis packs them as it loads them. */
#include <stdio.h>
#include <string.h>

#include "base/spare.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/rdb/format.h"
#include "kv/command/version.h"

void
rdb_writer_take(struct rdb_writer *writer)
{
    writer->checksum = rdb_crc64(writer->checksum, writer->out.data, writer->out.count);
    writer->out.count = 0;
}

bool
rdb_goes_on(struct rdb_writer *writer)
{
    if (!writer->stopped && writer->flush && writer->out.count >= writer->flush_bytes)
        writer->stopped = !writer->flush(writer);
    return !writer->stopped;
}

void
rdb_put_length(struct rdb_writer *writer, uint64_t length)
{
    struct wire_writer *out = &writer->out;
    if (length < 0x40) {
        wire_put_u8(out, (uint8_t)length);
    } else if (length < 0x4000) {
        wire_put_u16(out, __builtin_bswap16((uint16_t)(0x4000 | length)));
    } else if (length <= UINT32_MAX) {
        wire_put_u8(out, 0x80);
        wire_put_u32(out, __builtin_bswap32((uint32_t)length));
    } else {
        wire_put_u8(out, 0x81);
        wire_put_u64(out, __builtin_bswap64(length));
    }
}

void
rdb_put_string(struct rdb_writer *writer, struct kv_arg text)
{
    if (writer->is_bounded && (writer->out.count + text.count > writer->flush_bytes ||
                               !spare_reserve(&writer->out, text.count))) {
        writer->stopped = true;
        return;
    }
    rdb_put_length(writer, text.count);
    wire_put_raw(&writer->out, text.data, text.count);
}

static void
put_collection(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key,
               enum kv_type type)
{
    struct kv_object object;
    struct tree_cursor cursor;
    struct kv_element element;
    if (!kv_object_open(&object, keys, key, type))
        return;
    if (object.expiring_count)
        wire_put_u64(&writer->out, object.first_expiry_ms);
    rdb_put_length(writer, kv_object_size(&object));
    kv_elements_open(&cursor, &object, 0);
    while (rdb_goes_on(writer) && kv_elements_next(&cursor, &element)) {
        if (object.expiring_count) {
            uint64_t expiry_ms = kv_field_expiry(&object, element.name);
            rdb_put_length(writer, expiry_ms ? expiry_ms - object.first_expiry_ms + 1 : 0);
        }
        rdb_put_string(writer, element.name);
        if (type == KV_HASH)
            rdb_put_string(writer, element.value);
        else if (type == KV_ZSET)
            wire_put_raw(&writer->out, &element.score, sizeof(element.score));
    }
    kv_tree_close(&cursor);
    kv_object_close(&object);
}

static void
put_type(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key, enum kv_type type,
         struct kv_arg stored)
{
    static const uint8_t types[] = {[KV_STRING] = RDB_STRING,
                                    [KV_LIST] = RDB_LIST,
                                    [KV_SET] = RDB_SET,
                                    [KV_ZSET] = RDB_ZSET,
                                    [KV_HASH] = RDB_HASH};
    if (type == KV_STREAM)
        wire_put_u8(&writer->out, rdb_stream_type(keys, key));
    else
        wire_put_u8(&writer->out,
                    kv_row_field_expiry(type, stored) ? RDB_HASH_EXPIRING : types[type]);
}

/* @stored is used only for a string. */
static void
put_content(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key, enum kv_type type,
            struct kv_arg stored)
{
    if (type == KV_STRING)
        rdb_put_string(writer, stored);
    else if (type == KV_STREAM)
        rdb_write_stream(writer, keys, key);
    else
        put_collection(writer, keys, key, type);
}

void
rdb_write_value(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key,
                const struct keyspace_entry *entry)
{
    put_type(writer, keys, key, entry->type, (struct kv_arg){entry->value, entry->value_bytes});
    put_content(writer, keys, key, entry->type, (struct kv_arg){entry->value, entry->value_bytes});
}

static void
put_checksum(struct rdb_writer *writer)
{
    wire_put_u64(&writer->out, rdb_crc64(writer->checksum, writer->out.data, writer->out.count));
}

void
rdb_write_payload_end(struct rdb_writer *writer)
{
    wire_put_u16(&writer->out, RDB_VERSION_WRITTEN);
    put_checksum(writer);
}

void
rdb_write_head(struct rdb_writer *writer)
{
    char magic[16];
    wire_put_raw(&writer->out, magic,
                 (size_t)snprintf(magic, sizeof(magic), "REDIS%04d", RDB_VERSION_WRITTEN));
    rdb_write_aux(writer, "redis-ver", KV_REDIS_VERSION, strlen(KV_REDIS_VERSION));
}

void
rdb_write_aux(struct rdb_writer *writer, const char *name, const void *value, size_t count)
{
    wire_put_u8(&writer->out, RDB_AUX);
    rdb_put_string(writer, (struct kv_arg){(const uint8_t *)name, strlen(name)});
    rdb_put_string(writer, (struct kv_arg){value, count});
}

void
rdb_write_library(struct rdb_writer *writer, struct kv_arg code)
{
    wire_put_u8(&writer->out, RDB_FUNCTION);
    rdb_put_string(writer, code);
}

void
rdb_write_key(struct rdb_writer *writer, struct keyspace *keys, const struct keyspace_item *item,
              bool selects)
{
    if (selects) {
        wire_put_u8(&writer->out, RDB_SELECT);
        rdb_put_length(writer, keys->db);
    }
    if (item->expiry_ms) {
        wire_put_u8(&writer->out, RDB_EXPIRY_MS);
        wire_put_u64(&writer->out, item->expiry_ms);
    }
    put_type(writer, keys, item->key, item->type, item->value);
    rdb_put_string(writer, item->key);
    put_content(writer, keys, item->key, item->type, item->value);
}

void
rdb_write_database(struct rdb_writer *writer, struct keyspace *keys, struct kv_slots slots)
{
    bool first = true, all = kv_slots_cover(slots, KV_SLOTS_ALL);
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    kv_keyspace_cursor_open(keys, &cursor, 0);
    while (rdb_goes_on(writer) && kv_keyspace_cursor_next(&cursor, &item)) {
        if (!all && !kv_slots_cover(slots, kv_slots_of(item.key)))
            continue;
        rdb_write_key(writer, keys, &item, first);
        first = false;
    }
    kv_keyspace_cursor_close(&cursor);
}

void
rdb_write_end(struct rdb_writer *writer)
{
    wire_put_u8(&writer->out, RDB_END);
    put_checksum(writer);
}
