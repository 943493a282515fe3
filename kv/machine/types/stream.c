/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stream's own fields and its entries. An entry's value is
 *
 *   varint (2 x fields + 1 if it has the stream's names) | per field: [name] value
 *
 * where each name and value follows its length as a varint.
 */
#include "kv/machine/types/stream.h"

#include "kv/machine/types/page.h"

#define ENTRY_TAG 0x80u
#define ENTRY_KEY_BYTES_MAX (2 + STREAM_ID_BYTES)

int
kv_stream_id_compare(struct stream_id a, struct stream_id b)
{
    if (a.ms != b.ms)
        return a.ms < b.ms ? -1 : 1;
    return (a.seq > b.seq) - (a.seq < b.seq);
}

bool
kv_stream_id_step(struct stream_id *id, bool up)
{
    if (kv_stream_id_compare(*id, up ? STREAM_ID_MAX : STREAM_ID_MIN) == 0)
        return false;
    /* The sequence number wraps around, and carries into the milliseconds. */
    if (up && id->seq == UINT64_MAX)
        id->ms++;
    else if (!up && id->seq == 0)
        id->ms--;
    id->seq = up ? id->seq + 1 : id->seq - 1;
    return true;
}

static void
read_meta(struct kv_stream *stream)
{
    struct kv_arg meta = stream->object.meta;
    struct wire_reader in = wire_reader_of(meta.data, meta.count);
    stream->length = wire_get_u64(&in);
    stream->added_count = wire_get_u64(&in);
    stream->last_id.ms = wire_get_u64(&in);
    stream->last_id.seq = wire_get_u64(&in);
    stream->max_deleted_id.ms = wire_get_u64(&in);
    stream->max_deleted_id.seq = wire_get_u64(&in);
    stream->number_count = wire_get_uint(&in, STREAM_NUMBER_BYTES);
    stream->names_bytes = wire_left(&in);
    if (kv_stream_exists(stream) && (in.failed || stream->names_bytes > STREAM_NAMES_BYTES_MAX ||
                                     stream->length > stream->object.count)) {
        kv_row_note(stream->object.keys, -SKEIN_ECORRUPT);
        stream->length = stream->names_bytes = 0;
    }
    if (stream->names_bytes)
        memcpy(stream->meta + STREAM_FIXED_BYTES, in.at, stream->names_bytes);
}

bool
kv_stream_open(struct kv_stream *stream, struct keyspace *keys, struct kv_arg key)
{
    if (!kv_object_open(&stream->object, keys, key, KV_STREAM))
        return false;
    read_meta(stream);
    return true;
}

void
kv_stream_create(struct kv_stream *stream, struct keyspace *keys, struct kv_arg key)
{
    kv_object_create(&stream->object, keys, key, KV_STREAM);
    stream->object.changed = true;
    read_meta(stream);
}

void
kv_stream_close(struct kv_stream *stream, const char *event)
{
    const uint64_t fields[] = {
        stream->length,      stream->added_count,       stream->last_id.ms,
        stream->last_id.seq, stream->max_deleted_id.ms, stream->max_deleted_id.seq,
        stream->number_count};
    memcpy(stream->meta, fields, STREAM_FIXED_BYTES);
    stream->object.meta = (struct kv_arg){stream->meta, STREAM_FIXED_BYTES + stream->names_bytes};
    kv_object_close_with(&stream->object, 't', event);
}

void
kv_stream_close_group(struct kv_stream *stream, struct kv_arg group)
{
    struct keyspace_observer *observer = stream->object.keys->observer;
    if (observer)
        observer->only_group = &group;
    kv_stream_close(stream, NULL);
    if (observer)
        observer->only_group = NULL;
}

static size_t
put_number(uint8_t *to, uint8_t tag, uint64_t value)
{
    size_t bytes = value ? (size_t)(71 - __builtin_clzll(value)) / 8 : 0;
    to[0] = (uint8_t)(tag + bytes);
    kv_store_big_endian(to + 1, value, bytes);
    return 1 + bytes;
}

static struct kv_arg
entry_key(uint8_t to[ENTRY_KEY_BYTES_MAX], struct stream_id id)
{
    size_t at = put_number(to, ENTRY_TAG, id.ms);
    return (struct kv_arg){to, at + put_number(to + at, 0, id.seq)};
}

static bool
take_number(struct wire_reader *in, uint8_t tag, uint64_t *out_value)
{
    size_t bytes = (uint8_t)(wire_get_u8(in) - tag);
    const uint8_t *data = bytes <= 8 ? wire_get_raw(in, bytes) : NULL;
    *out_value = data ? kv_load_big_endian(data, bytes) : 0;
    return data != NULL;
}

static void
put_string(struct tree_buffer *out, struct kv_arg text)
{
    page_put_varint(out, text.count);
    tree_buffer_put(out, text.data, text.count);
}

/* Whether the entry can omit its names. An empty stream takes them over. */
static bool
shares_names(struct kv_stream *stream, const struct kv_arg *fields, uint32_t field_count)
{
    struct tree_buffer names;
    uint8_t *own = stream->meta + STREAM_FIXED_BYTES;
    tree_buffer_init(&names);
    for (size_t i = 0; i < field_count && names.count <= STREAM_NAMES_BYTES_MAX; i++)
        put_string(&names, fields[2 * i]);
    if (stream->length == 0 && names.count <= STREAM_NAMES_BYTES_MAX) {
        stream->names_bytes = names.count;
        memcpy(own, names.data, names.count);
    }
    bool same = names.count == stream->names_bytes &&
                (names.count == 0 || memcmp(names.data, own, names.count) == 0);
    tree_buffer_deinit(&names);
    return same;
}

void
kv_stream_add(struct kv_stream *stream, struct stream_id id, const struct kv_arg *fields,
              uint32_t field_count)
{
    struct tree_buffer value;
    uint8_t key[ENTRY_KEY_BYTES_MAX];
    bool shared = shares_names(stream, fields, field_count);
    tree_buffer_init(&value);
    page_put_varint(&value, 2 * (size_t)field_count + shared);
    for (size_t i = shared; i < 2 * (size_t)field_count; i += 1 + (size_t)shared)
        put_string(&value, fields[i]);
    /* By key, not at the end: XSETID can move the last id back below a separator. */
    stream->length += kv_tree_put(&stream->object, entry_key(key, id), tree_buffer_view(&value));
    tree_buffer_deinit(&value);
    stream->added_count++;
    stream->last_id = id;
}

bool
kv_stream_delete(struct kv_stream *stream, struct stream_id id)
{
    uint8_t key[ENTRY_KEY_BYTES_MAX];
    if (!kv_tree_delete(&stream->object, entry_key(key, id)))
        return false;
    stream->length--;
    if (kv_stream_id_compare(id, stream->max_deleted_id) > 0)
        stream->max_deleted_id = id;
    return true;
}

void
kv_stream_trim(struct kv_stream *stream, uint64_t count)
{
    kv_tree_remove_range(&stream->object, stream->object.count - stream->length, count);
    stream->length -= count;
}

bool
kv_stream_seek_near(struct tree_cursor *cursor, struct stream_id id)
{
    uint8_t key[ENTRY_KEY_BYTES_MAX];
    return kv_tree_seek_near(cursor, entry_key(key, id), NULL);
}

struct stream_range
kv_stream_entries(struct kv_stream *stream, struct stream_id min, struct stream_id max)
{
    struct kv_object *object = &stream->object;
    struct tree_cursor cursor;
    uint64_t first = object->count - stream->length, end = object->count;
    kv_tree_prepare(&cursor, object);
    if (min.ms || min.seq) {
        (void)kv_stream_seek_near(&cursor, min);
        first = cursor.rank;
    }
    if (kv_stream_id_step(&max, true)) {
        (void)kv_stream_seek_near(&cursor, max);
        end = cursor.rank;
    }
    kv_tree_close(&cursor);
    return (struct stream_range){first, end > first ? end - first : 0};
}

bool
kv_stream_step(struct kv_stream *stream, struct tree_cursor *cursor, bool backward,
               struct stream_entry *out_entry)
{
    struct tree_entry row;
    size_t at = 0, head;
    if (!(backward ? kv_tree_previous : kv_tree_next)(cursor, &row))
        return false;
    struct wire_reader in = wire_reader_of(row.key.data, row.key.count);
    if (!take_number(&in, ENTRY_TAG, &out_entry->id.ms) ||
        !take_number(&in, 0, &out_entry->id.seq) || !page_get_varint(row.value, &at, &head)) {
        kv_row_note(stream->object.keys, -SKEIN_ECORRUPT);
        return false;
    }
    out_entry->field_count = head / 2;
    out_entry->names =
        (struct kv_arg){head % 2 ? stream->meta + STREAM_FIXED_BYTES : NULL, stream->names_bytes};
    out_entry->data = (struct kv_arg){row.value.data + at, row.value.count - at};
    return true;
}

static bool
take_string(struct kv_arg *from, struct kv_arg *out_text)
{
    size_t at = 0, count;
    if (!page_get_varint(*from, &at, &count) || count > from->count - at)
        return false;
    *out_text = (struct kv_arg){from->data + at, count};
    *from = (struct kv_arg){from->data + at + count, from->count - at - count};
    return true;
}

bool
kv_stream_field(struct stream_entry *entry, struct kv_arg *out_name, struct kv_arg *out_value)
{
    return take_string(entry->names.data ? &entry->names : &entry->data, out_name) &&
           take_string(&entry->data, out_value);
}

struct stream_id
kv_stream_id_at(struct kv_stream *stream, uint64_t rank)
{
    struct tree_cursor cursor;
    struct stream_entry entry = {0};
    kv_tree_at(&cursor, &stream->object, rank);
    (void)kv_stream_step(stream, &cursor, false, &entry);
    kv_tree_close(&cursor);
    return entry.id;
}

struct stream_id
kv_stream_end_id(struct kv_stream *stream, bool last)
{
    if (stream->length == 0)
        return STREAM_ID_MIN;
    return kv_stream_id_at(stream, stream->object.count - (last ? 1 : stream->length));
}

bool
kv_stream_has_holes(struct kv_stream *stream, struct stream_id id)
{
    struct stream_id deleted = stream->max_deleted_id;
    return stream->length > 0 && (deleted.ms || deleted.seq) &&
           kv_stream_id_compare(id, deleted) <= 0 &&
           kv_stream_id_compare(kv_stream_end_id(stream, false), deleted) <= 0;
}

int64_t
kv_stream_read_count_at(struct kv_stream *stream, struct stream_id id)
{
    int to_last = kv_stream_id_compare(id, stream->last_id);
    if (stream->added_count == 0 || to_last == 0 || (to_last < 0 && stream->length == 0))
        return (int64_t)stream->added_count;
    int to_first = kv_stream_id_compare(id, kv_stream_end_id(stream, false));
    if (to_last > 0 || to_first > 0 || kv_stream_has_holes(stream, STREAM_ID_MIN))
        return -1;
    return (int64_t)(stream->added_count - stream->length) + (to_first == 0);
}
