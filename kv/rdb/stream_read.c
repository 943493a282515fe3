/* SPDX-License-Identifier: Apache-2.0 */
/* A stream in RDB: listpacks of entries, its counters, its consumer groups and its producers. */
#include <stdlib.h>

#include "base/mem.h"
#include "kv/machine/types/stream_idempotence.h"
#include "kv/rdb/format.h"

/* Charged for each record of XADD IDMP, which takes far more work than its few bytes suggest. */
#define RECORD_BYTES 256

/* Strings that were copied out of a listpack, each behind its length. */
struct texts {
    struct wire_writer bytes;
    uint32_t count;
};

struct loading {
    struct rdb_reader *reader;
    uint8_t type;
    struct kv_stream stream;
    struct wire_writer buffer, group_name;
    struct texts names, fields;
    struct kv_arg *args;
    size_t arg_capacity;
    /* The pending entries of the current group. Its consumers then say whose each one is. */
    struct stream_pending *pending;
    size_t pending_count, pending_capacity;
};

static bool
require(struct loading *loading, bool condition, const char *what)
{
    if (!condition)
        rdb_fail(loading->reader, -SKEIN_ECORRUPT, "a stream has %s", what);
    return !loading->reader->failure;
}

static struct stream_id
id_of(const uint8_t *raw)
{
    if (!raw)
        return STREAM_ID_MIN;
    return (struct stream_id){__builtin_bswap64(wire_load(raw, 8)),
                              __builtin_bswap64(wire_load(raw + 8, 8))};
}

static struct stream_id
get_id(struct rdb_reader *reader)
{
    uint64_t ms = rdb_get_length(reader);
    return (struct stream_id){ms, rdb_get_length(reader)};
}

static uint64_t
next_integer(struct loading *loading, struct rdb_packed *packed)
{
    struct rdb_item item;
    if (rdb_packed_need(packed, &item))
        require(loading, item.is_integer, "a string in place of a number");
    return (uint64_t)item.integer;
}

static void
add_text(struct texts *texts, struct kv_arg text)
{
    wire_put_u32(&texts->bytes, (uint32_t)text.count);
    wire_put_raw(&texts->bytes, text.data, text.count);
    texts->count++;
}

static struct kv_arg
take_text(struct wire_reader *in)
{
    size_t count = wire_get_u32(in);
    return (struct kv_arg){wire_get_raw(in, count), count};
}

static void
copy_text(struct loading *loading, struct rdb_packed *packed, struct texts *texts)
{
    struct rdb_item item;
    if (rdb_packed_need(packed, &item) && rdb_fits(loading->reader, item.text) &&
        require(loading, texts->count < KV_ARGC_MAX, "an entry with too many fields"))
        add_text(texts, item.text);
}

static void
add_entry(struct loading *loading, struct stream_id id)
{
    struct texts *fields = &loading->fields;
    struct wire_reader in = wire_reader_of(fields->bytes.data, fields->bytes.count);
    if (!require(loading, fields->count > 0, "an entry without fields") ||
        !require(loading, kv_stream_id_compare(id, loading->stream.last_id) > 0,
                 "IDs out of order"))
        return;
    for (size_t i = 0; i < fields->count; i++) {
        mem_grow(&loading->args, &loading->arg_capacity, i, sizeof(*loading->args));
        loading->args[i] = take_text(&in);
    }
    kv_stream_add(&loading->stream, id, loading->args, fields->count / 2);
}

static void
read_entry(struct loading *loading, struct rdb_packed *packed, struct stream_id id)
{
    struct rdb_reader *reader = loading->reader;
    struct texts *fields = &loading->fields;
    struct wire_reader names =
        wire_reader_of(loading->names.bytes.data, loading->names.bytes.count);
    uint64_t flags = next_integer(loading, packed);
    id.ms += next_integer(loading, packed);
    id.seq += next_integer(loading, packed);
    bool same = flags & RDB_ENTRY_SAME_NAMES;
    /* Repeating the names expands the input, as compression does. */
    size_t repeated = same ? loading->names.bytes.count : 0;
    if (repeated > reader->inflate_bytes_left)
        rdb_fail(reader, -SKEIN_ETOOBIG, "the stream expands to too many bytes");
    else
        reader->inflate_bytes_left -= repeated;
    fields->bytes.count = fields->count = 0;
    for (uint64_t left = same ? loading->names.count : next_integer(loading, packed);
         left > 0 && !reader->failure; left--) {
        if (same)
            add_text(fields, take_text(&names));
        else
            copy_text(loading, packed, fields);
        copy_text(loading, packed, fields);
    }
    next_integer(loading, packed); /* for reading backwards */
    if (!(flags & RDB_ENTRY_DELETED))
        add_entry(loading, id);
}

static void
read_node(struct loading *loading)
{
    struct rdb_reader *reader = loading->reader;
    struct rdb_packed packed;
    struct kv_arg key = rdb_get_string(reader, &loading->buffer);
    if (!require(loading, key.count == STREAM_ID_BYTES, "a node without an ID"))
        return;
    struct stream_id base = id_of(key.data);
    rdb_packed_open(&packed, reader, RDB_LISTPACK, rdb_get_string(reader, &loading->buffer));
    uint64_t count = next_integer(loading, &packed);
    count += next_integer(loading, &packed); /* deleted */
    loading->names.bytes.count = loading->names.count = 0;
    for (uint64_t left = next_integer(loading, &packed); left > 0 && !reader->failure; left--)
        copy_text(loading, &packed, &loading->names);
    next_integer(loading, &packed);
    for (; count > 0 && !reader->failure; count--)
        read_entry(loading, &packed, base);
    require(loading, !wire_left(&packed.in), "more entries than it declares");
}

static void
read_counters(struct loading *loading)
{
    struct rdb_reader *reader = loading->reader;
    struct kv_stream *stream = &loading->stream;
    require(loading, rdb_get_length(reader) == stream->length, "a wrong length");
    struct stream_id last_id = get_id(reader);
    require(loading, kv_stream_id_compare(last_id, stream->last_id) >= 0, "a wrong last ID");
    stream->last_id = last_id;
    if (loading->type == RDB_STREAM_1)
        return;
    get_id(reader); /* of the first entry */
    stream->max_deleted_id = get_id(reader);
    stream->added_count = rdb_get_length(reader);
    require(loading, stream->added_count >= stream->length && stream->added_count <= INT64_MAX,
            "a wrong count of added entries");
}

static int
compare_pending(const void *id, const void *pending)
{
    return kv_stream_id_compare(*(const struct stream_id *)id,
                                ((const struct stream_pending *)pending)->id);
}

static int64_t
get_time(struct loading *loading)
{
    int64_t time_ms = (int64_t)rdb_get_uint(loading->reader, 8);
    require(loading, time_ms >= -1, "a time before 1970");
    return time_ms;
}

static void
read_pending(struct loading *loading)
{
    struct rdb_reader *reader = loading->reader;
    loading->pending_count = 0;
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--) {
        size_t at = loading->pending_count++;
        mem_grow(&loading->pending, &loading->pending_capacity, at, sizeof(*loading->pending));
        struct stream_pending *pending = &loading->pending[at];
        *pending = (struct stream_pending){.id = id_of(rdb_get_raw(reader, STREAM_ID_BYTES))};
        pending->delivered_ms = get_time(loading);
        pending->delivery_count = rdb_get_length(reader);
        require(loading, at == 0 || compare_pending(&pending->id, pending - 1) > 0,
                "pending entries out of order");
    }
}

/* Reads an id, and returns its pending entry, which must not have a consumer yet; or NULL. */
static struct stream_pending *
read_unowned(struct loading *loading)
{
    struct stream_id id = id_of(rdb_get_raw(loading->reader, STREAM_ID_BYTES));
    struct stream_pending *pending = NULL;
    if (loading->pending_count > 0)
        pending = bsearch(&id, loading->pending, loading->pending_count, sizeof(*pending),
                          compare_pending);
    return require(loading, pending && !pending->consumer_number, "a wrong pending entry") ? pending
                                                                                           : NULL;
}

/* Returns how many entries XNACK has released. They are listed in that order. */
static uint64_t
read_released(struct loading *loading, const struct stream_group *group)
{
    struct rdb_reader *reader = loading->reader;
    uint64_t count = rdb_get_length(reader);
    if (count > 0 && reader->wants_plain_streams)
        return rdb_fail(
            reader, -SKEIN_EFORMAT,
            "entries that XNACK has released are not supported; claim or acknowledge them");
    for (uint64_t i = 0; i < count; i++) {
        struct stream_pending *pending = read_unowned(loading);
        if (!pending)
            return 0;
        pending->consumer_number = STREAM_NOBODY;
        kv_stream_put_released(&loading->stream, group, pending->id, pending->delivery_count);
        reader->has_new_streams = true;
    }
    return count;
}

/* Returns how many pending entries the consumer has. */
static uint64_t
read_consumer(struct loading *loading, const struct stream_group *group)
{
    struct rdb_reader *reader = loading->reader;
    struct stream_consumer consumer = {.name = rdb_get_string(reader, &loading->buffer)}, other;
    consumer.seen_ms = get_time(loading);
    consumer.active_ms = loading->type >= RDB_STREAM_3 ? get_time(loading) : consumer.seen_ms;
    if (!rdb_fits(reader, consumer.name) ||
        !require(loading, !kv_stream_find_consumer(&loading->stream, group, consumer.name, &other),
                 "the same consumer twice"))
        return 0;
    kv_stream_put_consumer(&loading->stream, group, &consumer);
    uint64_t count = rdb_get_length(reader);
    for (uint64_t i = 0; i < count; i++) {
        struct stream_pending *pending = read_unowned(loading);
        if (!pending)
            return 0;
        if (consumer.name.count > reader->inflate_bytes_left)
            return rdb_fail(reader, -SKEIN_ETOOBIG, "the stream expands to too many bytes");
        reader->inflate_bytes_left -= consumer.name.count;
        pending->consumer_number = consumer.number;
        pending->consumer_name = consumer.name;
        kv_stream_put_pending(&loading->stream, group, pending);
    }
    return count;
}

static void
read_group(struct loading *loading)
{
    struct rdb_reader *reader = loading->reader;
    struct kv_stream *stream = &loading->stream;
    struct stream_group group = {.name = rdb_get_string(reader, &loading->group_name)}, other;
    uint64_t owned = 0;
    group.last_id = get_id(reader);
    group.read_count = loading->type == RDB_STREAM_1
                           ? kv_stream_read_count_at(stream, group.last_id)
                           : (int64_t)rdb_get_length(reader);
    if (!rdb_fits(reader, group.name) ||
        !require(loading, group.read_count >= -1, "a wrong count of read entries") ||
        !require(loading, !kv_stream_find_group(stream, group.name, &other),
                 "the same group twice"))
        return;
    kv_stream_put_group(stream, &group);
    read_pending(loading);
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--)
        owned += read_consumer(loading, &group);
    if (loading->type >= RDB_STREAM_5)
        owned += read_released(loading, &group);
    require(loading, owned == loading->pending_count, "a pending entry without a consumer");
}

/* Redis writes a producer whose records have all expired, with none. */
static void
read_producer(struct loading *loading, const struct stream_idempotence *state)
{
    struct rdb_reader *reader = loading->reader;
    struct stream_record record = {.producer = rdb_get_string(reader, &loading->group_name)};
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--) {
        record.iid = rdb_get_string(reader, &loading->buffer);
        record.id = get_id(reader);
        if (!require(loading, record.producer.count > 0 && record.iid.count > 0,
                     "a producer or an idempotent ID without a name"))
            return;
        /* The producer's name is repeated in the rows of each record. */
        uint64_t bytes = 2 * (uint64_t)record.producer.count + record.iid.count + RECORD_BYTES;
        if (record.producer.count > reader->key_bytes_max ||
            record.iid.count > reader->key_bytes_max) {
            rdb_fail(reader, -SKEIN_ETOOBIG, "a producer or an idempotent ID is longer than a key");
        } else if (bytes > reader->inflate_bytes_left) {
            rdb_fail(reader, -SKEIN_ETOOBIG, "the stream expands to too many bytes");
        } else {
            reader->inflate_bytes_left -= bytes;
            kv_stream_put_record(&loading->stream, state, &record);
        }
    }
}

/* What XADD IDMP remembers: two settings, the producers, and two statistics. */
static void
read_idempotence(struct loading *loading)
{
    struct rdb_reader *reader = loading->reader;
    struct stream_idempotence state = {.duration_s = rdb_get_length(reader)};
    state.record_count_max = rdb_get_length(reader);
    uint64_t producer_count = rdb_get_length(reader);
    if (!reader->wants_plain_streams)
        require(loading,
                state.duration_s >= 1 && state.duration_s <= STREAM_IDMP_DURATION_S_MAX &&
                    state.record_count_max >= 1 &&
                    state.record_count_max <= STREAM_IDMP_RECORDS_MAX,
                "wrong settings for idempotence");
    else if (producer_count > 0)
        rdb_fail(reader, -SKEIN_EFORMAT, "streams with producers of XADD IDMP are not supported");
    for (uint64_t i = 0; i < producer_count && !reader->failure; i++)
        read_producer(loading, &state);
    state.added_count = rdb_get_length(reader);
    state.duplicate_count = rdb_get_length(reader);
    if (reader->failure || reader->wants_plain_streams ||
        (kv_stream_has_default_settings(&state) && producer_count == 0 && state.added_count == 0))
        return;
    kv_stream_put_idempotence(&loading->stream, &state);
    reader->has_new_streams = true;
}

void
rdb_read_stream(struct rdb_reader *reader, uint8_t type, struct keyspace *keys, struct kv_arg key,
                uint64_t expiry_ms, bool last)
{
    struct loading loading = {.reader = reader, .type = type};
    kv_stream_create(&loading.stream, keys, key);
    loading.stream.object.expiry_ms = expiry_ms;
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--)
        read_node(&loading);
    read_counters(&loading);
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--)
        read_group(&loading);
    if (type >= RDB_STREAM_4)
        read_idempotence(&loading);
    if (rdb_value_ends(reader, last))
        kv_stream_close(&loading.stream, NULL);
    else
        kv_object_abandon(&loading.stream.object);
    wire_writer_deinit(&loading.buffer);
    wire_writer_deinit(&loading.group_name);
    wire_writer_deinit(&loading.names.bytes);
    wire_writer_deinit(&loading.fields.bytes);
    mem_free(loading.args);
    mem_free(loading.pending);
}
