/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/stream_idempotence.h"

#include <xxhash.h>

#include "base/mem.h"
#include "kv/machine/keyspace/rows.h"

#define BY_IID 'i'
#define NEWEST 'n'
#define BY_AGE 'o'
#define STATE 's'
#define LENGTH_BYTES 4
/* A write adds at most one record and one producer, so removing two of each keeps up. */
#define EXPIRED_PER_WRITE 2

static const struct kv_arg state_key = {(const uint8_t[]){STATE}, 1};

/* ---- keys; the caller deinitialises @key ---- */

static void
put_id(struct tree_buffer *key, struct stream_id id)
{
    uint8_t *to = tree_buffer_space(key, STREAM_ID_BYTES);
    kv_store_big_endian(to, id.ms, 8);
    kv_store_big_endian(to + 8, id.seq, 8);
}

static struct stream_id
id_at(const uint8_t *from)
{
    return (struct stream_id){kv_load_big_endian(from, 8), kv_load_big_endian(from + 8, 8)};
}

static void
begin_key(struct tree_buffer *key, uint8_t tag, struct kv_arg producer)
{
    tree_buffer_init(key);
    tree_buffer_put(key, &tag, 1);
    kv_store_big_endian(tree_buffer_space(key, LENGTH_BYTES), producer.count, LENGTH_BYTES);
    tree_buffer_put(key, producer.data, producer.count);
}

static struct kv_arg
record_key(struct tree_buffer *key, uint8_t tag, const struct stream_record *record)
{
    begin_key(key, tag, record->producer);
    if (tag == BY_AGE)
        put_id(key, record->id);
    tree_buffer_put(key, record->iid.data, record->iid.count);
    return tree_buffer_view(key);
}

static struct kv_arg
newest_key(struct tree_buffer *key, struct stream_id id, struct kv_arg producer)
{
    tree_buffer_init(key);
    tree_buffer_put(key, &(uint8_t){NEWEST}, 1);
    put_id(key, id);
    tree_buffer_put(key, producer.data, producer.count);
    return tree_buffer_view(key);
}

/* The rows from @key on that share its first @prefix_bytes. This deinitialises @key. */
static struct stream_range
rest_of_prefix(struct kv_stream *stream, struct tree_buffer *key, size_t prefix_bytes)
{
    uint64_t first = kv_tree_rank(&stream->object, tree_buffer_view(key));
    /* The least key above them all. The tag is below 0xff, so the loop ends there at the latest. */
    for (key->count = prefix_bytes; key->data[key->count - 1] == 0xff;)
        key->count--;
    key->data[key->count - 1]++;
    uint64_t end = kv_tree_rank(&stream->object, tree_buffer_view(key));
    tree_buffer_deinit(key);
    return (struct stream_range){first, end > first ? end - first : 0};
}

static void
remove_prefix(struct kv_stream *stream, struct tree_buffer *key)
{
    struct stream_range rows = rest_of_prefix(stream, key, key->count);
    kv_tree_remove_range(&stream->object, rows.first, rows.count);
}

static bool
is_damaged(struct kv_object *object, bool condition)
{
    if (condition)
        kv_row_note(object->keys, -SKEIN_ECORRUPT);
    return condition;
}

/* ---- settings and statistics ---- */

bool
kv_stream_idempotence(struct kv_stream *stream, struct stream_idempotence *out_state)
{
    struct tree_cursor cursor;
    struct kv_arg value;
    *out_state = (struct stream_idempotence){STREAM_IDMP_DURATION_S, STREAM_IDMP_RECORDS};
    if (stream->object.count == stream->length)
        return false;
    bool found = kv_tree_seek(&cursor, &stream->object, state_key, &value) &&
                 !is_damaged(&stream->object, value.count != sizeof(*out_state));
    if (found)
        memcpy(out_state, value.data, sizeof(*out_state));
    kv_tree_close(&cursor);
    return found;
}

void
kv_stream_put_idempotence(struct kv_stream *stream, const struct stream_idempotence *state)
{
    _Static_assert(sizeof(*state) == 32, "it is stored as it is");
    (void)kv_tree_put(&stream->object, state_key,
                      (struct kv_arg){(const uint8_t *)state, sizeof(*state)});
}

bool
kv_stream_has_default_settings(const struct stream_idempotence *state)
{
    return state->duration_s == STREAM_IDMP_DURATION_S &&
           state->record_count_max == STREAM_IDMP_RECORDS;
}

struct stream_id
kv_stream_horizon(const struct stream_idempotence *state, uint64_t time_ms)
{
    uint64_t duration_ms = state->duration_s * 1000;
    return (struct stream_id){time_ms >= duration_ms ? time_ms - duration_ms + 1 : 0, 0};
}

static uint64_t
rotate(uint64_t value)
{
    return value << 1 | value >> 63;
}

/* These are the bytes that Redis 8.8 puts in its RDB files, so a retry is also recognized after a
 * move in either direction. The order of the fields does not matter. */
struct kv_arg
kv_stream_auto_iid(const struct kv_arg *fields, uint32_t field_count,
                   uint8_t out[STREAM_AUTO_IID_BYTES])
{
    XXH128_hash_t sum = {0}, parity = {0};
    struct tree_buffer text;
    tree_buffer_init(&text);
    for (const struct kv_arg *field = fields; field < fields + 2 * (size_t)field_count;
         field += 2) {
        text.count = 0;
        tree_buffer_put(&text, field[0].data, field[0].count);
        wire_store(tree_buffer_space(&text, 8), field[0].count, 8);
        tree_buffer_put(&text, field[1].data, field[1].count);
        XXH128_hash_t hash = XXH3_128bits(text.data, text.count);
        sum.low64 += hash.low64;
        sum.high64 += hash.high64;
        parity.low64 ^= hash.low64;
        parity.high64 ^= hash.high64;
    }
    tree_buffer_deinit(&text);
    wire_store(out, sum.low64 ^ rotate(parity.high64), 8);
    wire_store(out + 8, sum.high64 ^ rotate(parity.low64), 8);
    return (struct kv_arg){out, STREAM_AUTO_IID_BYTES};
}

/* ---- reading ---- */

struct stream_range
kv_stream_producers(struct kv_stream *stream, struct stream_id horizon)
{
    struct tree_buffer key;
    (void)newest_key(&key, horizon, (struct kv_arg){0});
    return rest_of_prefix(stream, &key, 1);
}

bool
kv_stream_step_producer(struct tree_cursor *cursor, struct kv_arg *out_producer)
{
    const size_t at = 1 + STREAM_ID_BYTES;
    struct tree_entry row;
    if (!kv_tree_next(cursor, &row) || is_damaged(cursor->object, row.key.count <= at))
        return false;
    *out_producer = (struct kv_arg){row.key.data + at, row.key.count - at};
    return true;
}

struct stream_range
kv_stream_records(struct kv_stream *stream, struct kv_arg producer, struct stream_id horizon)
{
    struct tree_buffer key;
    (void)record_key(&key, BY_AGE, &(struct stream_record){.producer = producer, .id = horizon});
    return rest_of_prefix(stream, &key, key.count - STREAM_ID_BYTES);
}

bool
kv_stream_step_record(struct tree_cursor *cursor, struct stream_record *out_record)
{
    struct tree_entry row;
    if (!kv_tree_next(cursor, &row))
        return false;
    struct wire_reader in = wire_reader_of(row.key.data, row.key.count);
    (void)wire_get_u8(&in);
    size_t producer_bytes = __builtin_bswap32(wire_get_u32(&in));
    const uint8_t *producer = wire_get_raw(&in, producer_bytes);
    const uint8_t *id = wire_get_raw(&in, STREAM_ID_BYTES);
    if (is_damaged(cursor->object, in.failed))
        return false;
    *out_record =
        (struct stream_record){{producer, producer_bytes}, {in.at, wire_left(&in)}, id_at(id)};
    return true;
}

/* It also finds a record that has expired. */
static bool
find_row(struct kv_stream *stream, struct stream_record *record)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    struct kv_arg value;
    bool found = kv_tree_seek(&cursor, &stream->object, record_key(&key, BY_IID, record), &value) &&
                 !is_damaged(&stream->object, value.count != STREAM_ID_BYTES);
    if (found)
        record->id = id_at(value.data);
    kv_tree_close(&cursor);
    tree_buffer_deinit(&key);
    return found;
}

static bool
has_expired(const struct kv_stream *stream, const struct stream_idempotence *state,
            struct stream_id id)
{
    return kv_stream_id_compare(id, kv_stream_horizon(state, stream->object.keys->time_ms)) < 0;
}

bool
kv_stream_find_record(struct kv_stream *stream, const struct stream_idempotence *state,
                      struct stream_record *record)
{
    return find_row(stream, record) && !has_expired(stream, state, record->id);
}

static struct stream_id
record_id_at(struct kv_stream *stream, uint64_t rank)
{
    struct tree_cursor cursor;
    struct stream_record record = {0};
    kv_tree_at(&cursor, &stream->object, rank);
    (void)kv_stream_step_record(&cursor, &record);
    kv_tree_close(&cursor);
    return record.id;
}

/* ---- writing ---- */

/* This deinitialises @key. */
static void
delete_row(struct kv_stream *stream, struct tree_buffer *key)
{
    (void)is_damaged(&stream->object, !kv_tree_delete(&stream->object, tree_buffer_view(key)));
    tree_buffer_deinit(key);
}

static void
put_row(struct kv_stream *stream, struct tree_buffer *key, struct kv_arg value)
{
    (void)kv_tree_put(&stream->object, tree_buffer_view(key), value);
    tree_buffer_deinit(key);
}

static void
remove_oldest(struct kv_stream *stream, uint64_t rank)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    struct stream_record record;
    kv_tree_at(&cursor, &stream->object, rank);
    bool found = kv_stream_step_record(&cursor, &record);
    if (found)
        (void)record_key(&key, BY_IID, &record);
    kv_tree_close(&cursor);
    if (!found)
        return;
    kv_tree_remove_range(&stream->object, rank, 1);
    delete_row(stream, &key);
}

/* Makes room among the producer's @rows. Returns the id of the newest that remains, or 0-0. */
static struct stream_id
make_room(struct kv_stream *stream, const struct stream_idempotence *state,
          struct stream_range rows)
{
    for (int removed = 0; rows.count > 0 && removed < EXPIRED_PER_WRITE; removed++) {
        if (rows.count < state->record_count_max &&
            !has_expired(stream, state, record_id_at(stream, rows.first)))
            break;
        remove_oldest(stream, rows.first);
        rows.first--; /* its other row came earlier in the tree */
        rows.count--;
    }
    return rows.count > 0 ? record_id_at(stream, rows.first + rows.count - 1) : STREAM_ID_MIN;
}

void
kv_stream_put_record(struct kv_stream *stream, const struct stream_idempotence *state,
                     const struct stream_record *record)
{
    struct stream_record old = *record;
    struct tree_buffer key, value;
    skein_assert(record->producer.count > 0 && record->iid.count > 0);
    struct stream_range rows = kv_stream_records(stream, record->producer, STREAM_ID_MIN);
    if (rows.count > 0) {
        (void)newest_key(&key, record_id_at(stream, rows.first + rows.count - 1), record->producer);
        delete_row(stream, &key);
        if (find_row(stream, &old)) {
            (void)record_key(&key, BY_AGE, &old);
            delete_row(stream, &key);
        }
        rows = kv_stream_records(stream, record->producer, STREAM_ID_MIN);
    }
    struct stream_id newest = make_room(stream, state, rows);
    if (kv_stream_id_compare(record->id, newest) > 0)
        newest = record->id;
    tree_buffer_init(&value);
    put_id(&value, record->id);
    (void)record_key(&key, BY_IID, record);
    put_row(stream, &key, tree_buffer_view(&value));
    (void)record_key(&key, BY_AGE, record);
    put_row(stream, &key, (struct kv_arg){0});
    (void)newest_key(&key, newest, record->producer);
    put_row(stream, &key, (struct kv_arg){0});
}

static void
remove_producer(struct kv_stream *stream, uint64_t rank)
{
    struct tree_cursor cursor;
    struct tree_buffer by_iid, by_age;
    struct kv_arg producer;
    kv_tree_at(&cursor, &stream->object, rank);
    bool found = kv_stream_step_producer(&cursor, &producer);
    if (found) {
        begin_key(&by_iid, BY_IID, producer);
        begin_key(&by_age, BY_AGE, producer);
    }
    kv_tree_close(&cursor);
    if (!found)
        return;
    kv_tree_remove_range(&stream->object, rank, 1);
    remove_prefix(stream, &by_iid);
    remove_prefix(stream, &by_age);
}

void
kv_stream_expire_producers(struct kv_stream *stream)
{
    struct stream_idempotence state;
    if (!kv_stream_idempotence(stream, &state))
        return;
    struct stream_id horizon = kv_stream_horizon(&state, stream->object.keys->time_ms);
    for (int i = 0; i < EXPIRED_PER_WRITE; i++) {
        uint64_t first = kv_tree_rank(&stream->object, (struct kv_arg){&(uint8_t){NEWEST}, 1});
        if (first >= kv_stream_producers(stream, horizon).first)
            break;
        remove_producer(stream, first);
    }
}

void
kv_stream_remove_records(struct kv_stream *stream)
{
    static const uint8_t tags[] = {BY_IID, NEWEST, BY_AGE};
    for (size_t i = 0; i < sizeof(tags); i++) {
        struct tree_buffer key;
        tree_buffer_init(&key);
        tree_buffer_put(&key, &tags[i], 1);
        remove_prefix(stream, &key);
    }
}
