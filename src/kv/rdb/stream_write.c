/* SPDX-License-Identifier: Apache-2.0 */
/* A stream as RDB_STREAM_2 (stream_read.c reads it). */
#include "kv/machine/stream.h"
#include "kv/rdb/format.h"

/* The number of nodes precedes them, so each has a fixed number of entries. */
#define NODE_ENTRIES 64u

static void
put_raw_id(struct wire_writer *out, struct stream_id id)
{
    wire_put_u64(out, __builtin_bswap64(id.ms));
    wire_put_u64(out, __builtin_bswap64(id.seq));
}

static void
put_id(struct rdb_writer *writer, struct stream_id id)
{
    rdb_put_length(writer, id.ms);
    rdb_put_length(writer, id.seq);
}

/* A node begins with the names of its first entry, which later entries could omit. */
static void
begin_node(struct rdb_listpack *node, struct stream_entry first, uint64_t count)
{
    struct kv_arg name, value;
    rdb_listpack_begin(node);
    rdb_listpack_add_integer(node, (int64_t)count);
    rdb_listpack_add_integer(node, 0); /* deleted */
    rdb_listpack_add_integer(node, (int64_t)first.field_count);
    while (kv_stream_field(&first, &name, &value))
        rdb_listpack_add(node, name);
    rdb_listpack_add_integer(node, 0);
}

static void
add_entry(struct rdb_listpack *node, struct stream_entry entry, struct stream_id base)
{
    struct kv_arg name, value;
    int64_t field_count = (int64_t)entry.field_count;
    rdb_listpack_add_integer(node, 0); /* flags */
    rdb_listpack_add_integer(node, (int64_t)(entry.id.ms - base.ms));
    rdb_listpack_add_integer(node, (int64_t)(entry.id.seq - base.seq));
    rdb_listpack_add_integer(node, field_count);
    while (kv_stream_field(&entry, &name, &value)) {
        rdb_listpack_add(node, name);
        rdb_listpack_add(node, value);
    }
    rdb_listpack_add_integer(node, 2 * field_count + 4); /* the items before this one */
}

static void
put_entries(struct rdb_writer *writer, struct kv_stream *stream)
{
    struct stream_range range = kv_stream_entries(stream, STREAM_ID_MIN, STREAM_ID_MAX);
    struct rdb_listpack node = {0};
    struct tree_cursor cursor;
    struct stream_entry entry;
    struct stream_id base = {0};
    rdb_put_length(writer, (range.count + NODE_ENTRIES - 1) / NODE_ENTRIES);
    kv_tree_at(&cursor, &stream->object, range.first);
    for (uint64_t i = 0; i < range.count && rdb_goes_on(writer); i++) {
        if (!kv_stream_step(stream, &cursor, false, &entry))
            break;
        if (i % NODE_ENTRIES == 0) {
            base = entry.id;
            begin_node(&node, entry,
                       range.count - i < NODE_ENTRIES ? range.count - i : NODE_ENTRIES);
        }
        add_entry(&node, entry, base);
        if ((i + 1) % NODE_ENTRIES && i + 1 < range.count)
            continue;
        rdb_put_length(writer, STREAM_ID_BYTES);
        put_raw_id(&writer->out, base);
        rdb_put_string(writer, rdb_listpack_end(&node));
    }
    kv_tree_close(&cursor);
    wire_writer_deinit(&node.out);
}

/* The group's pending entries in full, or the IDs of one consumer's. */
static void
put_pending(struct rdb_writer *writer, struct kv_stream *stream, const struct stream_group *group,
            const struct stream_consumer *consumer)
{
    struct stream_range range =
        kv_stream_pending(stream, group, consumer, STREAM_ID_MIN, STREAM_ID_MAX);
    rdb_put_length(writer, range.count);
    for (uint64_t i = 0; i < range.count && rdb_goes_on(writer); i++) {
        struct stream_id id = kv_stream_pending_id(stream, range.first + i);
        struct stream_pending pending = {0};
        struct tree_cursor cursor;
        put_raw_id(&writer->out, id);
        if (consumer)
            continue;
        kv_stream_find_pending(stream, &cursor, group, id, &pending);
        wire_put_u64(&writer->out, (uint64_t)pending.delivered_ms);
        rdb_put_length(writer, pending.delivery_count);
        kv_tree_close(&cursor);
    }
}

static void
put_group(struct rdb_writer *writer, struct kv_stream *stream, const struct stream_group *group)
{
    struct stream_range range = kv_stream_consumers(stream, group);
    struct stream_consumer consumer;
    struct tree_cursor cursor;
    rdb_put_string(writer, group->name);
    put_id(writer, group->last_id);
    rdb_put_length(writer, (uint64_t)group->read_count);
    put_pending(writer, stream, group, NULL);
    rdb_put_length(writer, range.count);
    kv_tree_at(&cursor, &stream->object, range.first);
    for (; range.count > 0 && rdb_goes_on(writer) && kv_stream_step_consumer(&cursor, &consumer);
         range.count--) {
        rdb_put_string(writer, consumer.name);
        wire_put_u64(&writer->out, (uint64_t)consumer.seen_ms);
        put_pending(writer, stream, group, &consumer);
    }
    kv_tree_close(&cursor);
}

void
rdb_write_stream(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key)
{
    struct kv_stream stream;
    struct stream_group group;
    struct tree_cursor cursor;
    if (!kv_stream_open(&stream, keys, key))
        return;
    put_entries(writer, &stream);
    rdb_put_length(writer, stream.length);
    put_id(writer, stream.last_id);
    put_id(writer, kv_stream_end_id(&stream, false));
    put_id(writer, stream.max_deleted_id);
    rdb_put_length(writer, stream.added_count);
    struct stream_range range = kv_stream_groups(&stream);
    rdb_put_length(writer, range.count);
    kv_tree_at(&cursor, &stream.object, range.first);
    for (; range.count > 0 && rdb_goes_on(writer) && kv_stream_step_group(&cursor, &group);
         range.count--)
        put_group(writer, &stream, &group);
    kv_tree_close(&cursor);
    kv_stream_close(&stream, NULL);
}
