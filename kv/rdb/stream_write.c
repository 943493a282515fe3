/* SPDX-License-Identifier: Apache-2.0 */
/* A stream in RDB (stream_read.c reads it). */
#include "base/mem.h"
#include "base/spare.h"
#include "kv/machine/types/stream_idempotence.h"
#include "kv/rdb/format.h"

/* The number of nodes precedes them, so all have the same number of entries. */
#define NODE_ENTRIES 64u
#define NODE_BYTES ((size_t)1 << 20)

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

/* A node is built in memory, so it gets fewer entries if the stream has large ones. */
static uint64_t
entries_per_node(struct kv_stream *stream, struct stream_range range)
{
    struct tree_cursor cursor;
    struct stream_entry entry;
    size_t bytes_max = NODE_BYTES / NODE_ENTRIES;
    kv_tree_at(&cursor, &stream->object, range.first);
    for (; range.count > 0 && kv_stream_step(stream, &cursor, false, &entry); range.count--)
        if (entry.names.count + entry.data.count > bytes_max)
            bytes_max = entry.names.count + entry.data.count;
    kv_tree_close(&cursor);
    return bytes_max < NODE_BYTES ? NODE_BYTES / bytes_max : 1;
}

/* False if the writer has stopped instead. */
static bool
reserve_entry(struct rdb_writer *writer, struct rdb_listpack *node, struct stream_entry entry)
{
    size_t bytes = 2 * entry.names.count + entry.data.count;
    if (writer->is_bounded &&
        (entry.data.count > writer->flush_bytes || !spare_reserve(&node->out, bytes)))
        writer->stopped = true;
    return !writer->stopped;
}

static void
put_entries(struct rdb_writer *writer, struct kv_stream *stream)
{
    struct stream_range range = kv_stream_entries(stream, STREAM_ID_MIN, STREAM_ID_MAX);
    struct rdb_listpack node = {0};
    struct tree_cursor cursor;
    struct stream_entry entry;
    struct stream_id base = {0};
    uint64_t per_node = entries_per_node(stream, range);
    rdb_put_length(writer, (range.count + per_node - 1) / per_node);
    kv_tree_at(&cursor, &stream->object, range.first);
    for (uint64_t i = 0; i < range.count && rdb_goes_on(writer); i++) {
        if (!kv_stream_step(stream, &cursor, false, &entry) || !reserve_entry(writer, &node, entry))
            break;
        if (i % per_node == 0) {
            base = entry.id;
            begin_node(&node, entry, range.count - i < per_node ? range.count - i : per_node);
        }
        add_entry(&node, entry, base);
        if ((i + 1) % per_node && i + 1 < range.count)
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
        rdb_put_length(writer, (uint64_t)kv_stream_deliveries(&pending));
        kv_tree_close(&cursor);
    }
}

static void
put_released(struct rdb_writer *writer, struct kv_stream *stream, const struct stream_group *group)
{
    struct stream_pending *released;
    size_t count = kv_stream_list_released(stream, group, &released);
    rdb_put_length(writer, count);
    for (size_t i = 0; i < count && rdb_goes_on(writer); i++)
        put_raw_id(&writer->out, released[i].id);
    mem_free(released);
}

static void
put_group(struct rdb_writer *writer, struct kv_stream *stream, const struct stream_group *group,
          uint8_t type)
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
        if (type >= RDB_STREAM_3)
            wire_put_u64(&writer->out, (uint64_t)consumer.active_ms);
        put_pending(writer, stream, group, &consumer);
    }
    kv_tree_close(&cursor);
    if (type >= RDB_STREAM_5 && !writer->stopped)
        put_released(writer, stream, group);
}

static void
put_records(struct rdb_writer *writer, struct kv_stream *stream, struct stream_range range)
{
    struct stream_record record;
    struct tree_cursor cursor;
    rdb_put_length(writer, range.count);
    kv_tree_at(&cursor, &stream->object, range.first);
    for (; range.count > 0 && rdb_goes_on(writer) && kv_stream_step_record(&cursor, &record);
         range.count--) {
        rdb_put_string(writer, record.iid);
        put_id(writer, record.id);
    }
    kv_tree_close(&cursor);
}

static void
put_idempotence(struct rdb_writer *writer, struct kv_stream *stream)
{
    struct stream_idempotence state;
    struct tree_cursor cursor;
    struct kv_arg producer;
    (void)kv_stream_idempotence(stream, &state);
    struct stream_id horizon = kv_stream_horizon(&state, stream->object.keys->time_ms);
    struct stream_range range = kv_stream_producers(stream, horizon);
    rdb_put_length(writer, state.duration_s);
    rdb_put_length(writer, state.record_count_max);
    rdb_put_length(writer, range.count);
    kv_tree_at(&cursor, &stream->object, range.first);
    for (; range.count > 0 && rdb_goes_on(writer) && kv_stream_step_producer(&cursor, &producer);
         range.count--) {
        rdb_put_string(writer, producer);
        put_records(writer, stream, kv_stream_records(stream, producer, horizon));
    }
    kv_tree_close(&cursor);
    rdb_put_length(writer, state.added_count);
    rdb_put_length(writer, state.duplicate_count);
}

/* Statistics alone are not worth a type that Valkey and older versions of Redis refuse. */
static uint8_t
type_of(struct kv_stream *stream)
{
    struct stream_range range = kv_stream_groups(stream);
    struct stream_idempotence state;
    struct stream_group group;
    struct tree_cursor cursor;
    bool has_released = false;
    kv_tree_at(&cursor, &stream->object, range.first);
    for (; range.count > 0 && !has_released && kv_stream_step_group(&cursor, &group); range.count--)
        has_released = kv_stream_released(stream, &group).count > 0;
    kv_tree_close(&cursor);
    if (has_released)
        return RDB_STREAM_5;
    if (!kv_stream_idempotence(stream, &state))
        return RDB_STREAM_2;
    struct stream_id horizon = kv_stream_horizon(&state, stream->object.keys->time_ms);
    if (!kv_stream_has_default_settings(&state) || kv_stream_producers(stream, horizon).count > 0)
        return RDB_STREAM_4;
    return RDB_STREAM_2;
}

uint8_t
rdb_stream_type(struct keyspace *keys, struct kv_arg key)
{
    struct kv_stream stream;
    bool was_reading = keys->reading;
    uint8_t type = RDB_STREAM_2;
    keys->reading = false; /* this is no lookup of a client's */
    if (kv_stream_open(&stream, keys, key)) {
        type = type_of(&stream);
        kv_stream_close(&stream, NULL);
    }
    keys->reading = was_reading;
    return type;
}

void
rdb_write_stream(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key)
{
    struct kv_stream stream;
    struct stream_group group;
    struct tree_cursor cursor;
    if (!kv_stream_open(&stream, keys, key))
        return;
    uint8_t type = type_of(&stream);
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
        put_group(writer, &stream, &group, type);
    kv_tree_close(&cursor);
    if (type >= RDB_STREAM_4)
        put_idempotence(writer, &stream);
    kv_stream_close(&stream, NULL);
}
