/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/feed/log.h"
#include "replica/session/sessions.h"

#include <endian.h>
#include <string.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/locks/protocol.h"
#include "replica/registry.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "skein/error.h"

/* One command removes at most this many expired sessions, so that a mass expiry is spread over many
 * commands. */
#define EXPIRE_COUNT_MAX 16
#define SWEEP_COUNT_MAX 256 /* likewise for one entry, and borrowed sessions */
/* A reply up to this size counts as a mere status, because it holds only a tag and a number and no
 * user data. An example is the reply to a pop that found nothing. */
#define STATUS_BYTES_MAX 9u
#define RENEWAL_TAG 'r'
#define BORROWING_TAG 'b'

static size_t
key_of(uint8_t key[SESSIONS_KEY_BYTES_MAX], uint64_t id)
{
    uint64_t big = htobe64(id);
    key[0] = 's';
    memcpy(key + 1, &big, 8);
    return 9;
}

static size_t
index_key_of(uint8_t key[SESSIONS_KEY_BYTES_MAX], const struct sessions_record *record, uint64_t id)
{
    uint64_t big = htobe64(record->expiry_ms);
    key[0] = sessions_index_tag(record->is_borrowed);
    memcpy(key + 1, &big, 8);
    big = htobe64(id);
    memcpy(key + 9, &big, 8);
    return 17;
}

static void
put(struct sessions *sessions, const uint8_t *key, size_t key_bytes, struct bytes value)
{
    if (sessions->table->ops->put(sessions->table, key, key_bytes, value))
        mem_exhausted("out of memory while a committed command was applied");
}

static void
take_out(struct sessions *sessions, const uint8_t *key, size_t key_bytes)
{
    int rc = sessions->table->ops->remove(sessions->table, key, key_bytes);
    skein_assert(rc == 0);
}

struct bytes
sessions_encode(uint64_t id, uint64_t sequence, const void *command, size_t count)
{
    struct skein_bytes_buf *buf = bytes_new(SESSIONS_HEAD_BYTES + count);
    wire_store(buf->data, id, 8);
    wire_store(buf->data + 8, sequence, 8);
    if (count)
        memcpy(buf->data + SESSIONS_HEAD_BYTES, command, count);
    return bytes_of(buf, SESSIONS_HEAD_BYTES + count);
}

struct bytes
sessions_encode_renewal(struct bytes ids)
{
    struct skein_bytes_buf *buf = bytes_new(1 + ids.count);
    buf->data[0] = RENEWAL_TAG;
    memcpy(buf->data + 1, ids.data, ids.count);
    return bytes_of(buf, 1 + ids.count);
}

void
sessions_encode_borrowing(uint64_t ttl_ms, uint32_t count_max,
                          uint8_t out_body[SESSIONS_BORROWING_BYTES])
{
    out_body[0] = BORROWING_TAG;
    wire_store(out_body + 1, ttl_ms, 8);
    wire_store(out_body + 9, count_max, 4);
}

bool
sessions_is_borrowing(struct bytes data)
{
    return data.count == SESSIONS_HEAD_BYTES + SESSIONS_BORROWING_BYTES &&
           wire_load(data.data, 8) != 0 && wire_load(data.data, 8) != TXN_SESSION &&
           wire_load(data.data + 8, 8) == SESSIONS_OPEN &&
           data.data[SESSIONS_HEAD_BYTES] == BORROWING_TAG;
}

const struct sessions_summary *
sessions_summary(struct sessions *sessions)
{
    struct table *table = sessions->table;
    struct table_stats stats;
    table->ops->stats(table, &stats);
    if (sessions->summary.change_count != stats.change_count)
        sessions->summary = (struct sessions_summary){
            .change_count = stats.change_count,
            .generation = fence_record_get(table, FENCE_GENERATION_KEY, NULL),
            .registry_last = registry_positions(table).last};
    return &sessions->summary;
}

int
sessions_open(struct sessions **out_sessions)
{
    struct sessions *sessions = mem_zalloc(sizeof(*sessions));
    int rc = table_memtable_open(&sessions->table);
    txn_locks_init(&sessions->locks);
    sessions->borrowed_soonest_ms = UINT64_MAX;
    if (rc < 0)
        mem_free(sessions);
    else
        *out_sessions = sessions;
    return rc;
}

void
sessions_close(struct sessions *sessions)
{
    if (!sessions)
        return;
    sessions->table->ops->close(sessions->table);
    wire_writer_deinit(&sessions->scratch);
    txn_locks_clear(&sessions->locks);
    last_replies_close(sessions->last_replies);
    feed_log_close(sessions->feed);
    mem_free(sessions);
}

int
sessions_look_up(struct sessions *sessions, uint64_t id, struct bytes *out_value)
{
    uint8_t key[SESSIONS_KEY_BYTES_MAX];
    int rc = sessions->table->ops->get(sessions->table, key, key_of(key, id), out_value);
    if (rc < 0)
        return rc;
    rc = sessions_record_decode(*out_value, &sessions->record);
    skein_assert(rc == 0);
    return 0;
}

/* Stores sessions->record as the record of session @id. */
static void
write_back(struct sessions *sessions, uint64_t id)
{
    uint8_t key[SESSIONS_KEY_BYTES_MAX];
    sessions_record_encode(&sessions->scratch, &sessions->record);
    struct bytes value = bytes_copy(sessions->scratch.data, sessions->scratch.count);
    put(sessions, key, key_of(key, id), value);
    bytes_unref(&value);
}

static uint32_t
data_reply_count(const struct sessions_record *record)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < record->count; i++)
        count += record->kept[i].has_reply && record->kept[i].reply.count > STATUS_BYTES_MAX;
    return count;
}

void
sessions_count_in(struct sessions *sessions)
{
    uint64_t reply_bytes = sessions_record_reply_bytes(&sessions->record);
    sessions->stats.count++;
    sessions->stats.reply_bytes += reply_bytes;
    if (!sessions->record.is_borrowed)
        return;
    sessions->stats.borrowed_count++;
    sessions->stats.borrowed_reply_bytes += reply_bytes;
}

void
sessions_count_out(struct sessions *sessions)
{
    uint64_t reply_bytes = sessions_record_reply_bytes(&sessions->record);
    skein_assert(sessions->stats.count > 0 && sessions->stats.reply_bytes >= reply_bytes);
    sessions->stats.count--;
    sessions->stats.reply_bytes -= reply_bytes;
    if (!sessions->record.is_borrowed)
        return;
    sessions->stats.borrowed_count--;
    sessions->stats.borrowed_reply_bytes -= reply_bytes;
}

/* Removes session @id, whose record must be in sessions->record. */
static void
drop(struct sessions *sessions, uint64_t id)
{
    uint8_t key[SESSIONS_KEY_BYTES_MAX];
    take_out(sessions, key, index_key_of(key, &sessions->record, id));
    take_out(sessions, key, key_of(key, id));
    sessions->dropped_data_count += data_reply_count(&sessions->record);
    sessions_count_out(sessions);
    last_replies_release(sessions->last_replies, id);
}

/* Finds the session of one kind that expires first. Returns false if there is none. */
static bool
first_to_go(struct sessions *sessions, bool is_borrowed, uint64_t *out_expiry_ms, uint64_t *out_id)
{
    const uint8_t tag = sessions_index_tag(is_borrowed);
    struct table_cursor *cursor = sessions->table->ops->cursor_open(sessions->table, NULL, &tag, 1);
    struct bytes key, value;
    bool found = sessions->table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == tag;
    if (found) {
        memcpy(out_expiry_ms, key.data + 1, 8);
        memcpy(out_id, key.data + 9, 8);
        *out_expiry_ms = be64toh(*out_expiry_ms);
        *out_id = be64toh(*out_id);
    }
    sessions->table->ops->cursor_close(cursor);
    return found;
}

static void
drop_first(struct sessions *sessions, uint64_t id)
{
    struct bytes value = {0};
    int rc = sessions_look_up(sessions, id, &value);
    skein_assert(rc == 0);
    drop(sessions, id);
    bytes_unref(&value);
    sometimes("sessions.expired");
    sessions->stats.expired++;
}

static uint64_t *
soonest_of(struct sessions *sessions, bool is_borrowed)
{
    return is_borrowed ? &sessions->borrowed_soonest_ms : &sessions->soonest_ms;
}

static void
expire_kind(struct sessions *sessions, bool is_borrowed, uint32_t count_max, uint64_t time_ms)
{
    uint64_t expiry_ms = 0, id;
    if (time_ms < *soonest_of(sessions, is_borrowed))
        return;
    for (uint32_t i = 0; i < count_max && expiry_ms <= time_ms; i++) {
        if (!first_to_go(sessions, is_borrowed, &expiry_ms, &id))
            expiry_ms = UINT64_MAX;
        else if (expiry_ms <= time_ms)
            drop_first(sessions, id);
    }
    *soonest_of(sessions, is_borrowed) = expiry_ms;
}

static void
expire(struct sessions *sessions, uint64_t time_ms)
{
    expire_kind(sessions, false, EXPIRE_COUNT_MAX, time_ms);
}

void
sessions_drop_expired(struct sessions *sessions, uint64_t time_ms)
{
    while (sessions->soonest_ms <= time_ms && sessions->stats.count > 0)
        expire(sessions, time_ms);
}

void
sessions_sweep(struct sessions *sessions, uint64_t time_ms)
{
    expire_kind(sessions, true, SWEEP_COUNT_MAX, time_ms);
}

uint64_t
sessions_sweep_ms(const struct sessions *sessions)
{
    return sessions->stats.borrowed_count > 0 ? sessions->borrowed_soonest_ms : UINT64_MAX;
}

/* Returns whether the session has been unused for SESSIONS_IDLE_MS. Its expiry shows the last use
 * only to within an eighth of the ttl, so this assumes the latest possible time. */
static bool
is_idle(const struct sessions_record *record, uint64_t time_ms)
{
    uint64_t used_ms = record->expiry_ms - record->ttl_ms - record->ttl_ms / 8;
    return time_ms >= used_ms + record->ttl_ms / 8 + SESSIONS_IDLE_MS;
}

static int
make_room(struct sessions *sessions, uint64_t time_ms)
{
    uint64_t expiry_ms, id;
    struct bytes value = {0};
    if (sessions->stats.count - sessions->stats.borrowed_count < SESSIONS_COUNT_MAX)
        return 0;
    bool found = first_to_go(sessions, false, &expiry_ms, &id);
    skein_assert(found);
    int rc = sessions_look_up(sessions, id, &value);
    skein_assert(rc == 0);
    bool idle = is_idle(&sessions->record, time_ms);
    bytes_unref(&value);
    if (!idle)
        return -SKEIN_EBUSY;
    drop_first(sessions, id);
    return 0;
}

static void
add_to_index(struct sessions *sessions, uint64_t id)
{
    const struct sessions_record *record = &sessions->record;
    uint64_t *soonest_ms = soonest_of(sessions, record->is_borrowed);
    uint8_t key[SESSIONS_KEY_BYTES_MAX];
    if (record->expiry_ms < *soonest_ms)
        *soonest_ms = record->expiry_ms;
    put(sessions, key, index_key_of(key, record, id), (struct bytes){0});
}

static void
move_expiry(struct sessions *sessions, uint64_t id, uint64_t time_ms)
{
    struct sessions_record *record = &sessions->record;
    uint8_t key[SESSIONS_KEY_BYTES_MAX];
    if (record->expiry_ms)
        take_out(sessions, key, index_key_of(key, record, id));
    record->expiry_ms = time_ms + record->ttl_ms + record->ttl_ms / 8;
    add_to_index(sessions, id);
}

void
sessions_adopt_serial(struct sessions *sessions)
{
    struct table *table = sessions->table;
    struct sessions_record *record = &sessions->record;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "x", 1);
    struct wire_writer ids = {0};
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0)
        wire_put_u64(&ids, __builtin_bswap64(wire_load(key.data + 9, 8)));
    table->ops->cursor_close(cursor);
    for (struct wire_reader in = wire_reader_of(ids.data, ids.count); wire_left(&in) > 0;) {
        uint8_t index_key[SESSIONS_KEY_BYTES_MAX];
        uint64_t id = wire_get_u64(&in);
        int rc = sessions_look_up(sessions, id, &value);
        skein_assert(rc == 0);
        if (record->count == 1 && record->kept[0].sequence >= SESSIONS_SERIAL) {
            take_out(sessions, index_key, index_key_of(index_key, record, id));
            sessions_count_out(sessions);
            record->is_borrowed = true;
            sessions_count_in(sessions);
            add_to_index(sessions, id);
            write_back(sessions, id);
        }
        bytes_unref(&value);
    }
    wire_writer_deinit(&ids);
}

/* Opens session @id. If it already exists, an earlier copy of the same command opened it, which
 * counts as success. */
static int
open_one(struct sessions *sessions, uint64_t id, struct bytes body, uint64_t time_ms)
{
    struct bytes value = {0};
    bool borrows = sessions->knows_borrowed && body.count == SESSIONS_BORROWING_BYTES &&
                   body.data[0] == BORROWING_TAG;
    uint64_t ttl_ms = borrows || body.count == 8 ? wire_load(body.data + borrows, 8) : 0;
    if (ttl_ms < SESSIONS_TTL_MS_MIN || ttl_ms > SESSIONS_TTL_MS_MAX)
        return -SKEIN_EINVALID;
    int rc = sessions_look_up(sessions, id, &value);
    bytes_unref(&value);
    if (rc == 0)
        return 0;
    if (borrows && sessions->stats.borrowed_count >=
                       amount_min(wire_load(body.data + 9, 4), SESSIONS_BORROWED_COUNT_MAX))
        return -SKEIN_EBUSY;
    if (!borrows && (rc = make_room(sessions, time_ms)) < 0)
        return rc;
    sessions->record = (struct sessions_record){.ttl_ms = ttl_ms, .is_borrowed = borrows};
    move_expiry(sessions, id, time_ms);
    write_back(sessions, id);
    sessions_count_in(sessions);
    sessions->stats.opened++;
    return 0;
}

static int
close_one(struct sessions *sessions, uint64_t id)
{
    struct bytes value = {0};
    if (sessions_look_up(sessions, id, &value) == 0)
        drop(sessions, id);
    bytes_unref(&value);
    return 0;
}

bool
sessions_is_renewal(struct bytes data)
{
    return data.count > SESSIONS_HEAD_BYTES && (data.count - SESSIONS_HEAD_BYTES) % 8 == 1 &&
           wire_load(data.data, 8) != 0 && wire_load(data.data + 8, 8) == SESSIONS_OPEN &&
           data.data[SESSIONS_HEAD_BYTES] == RENEWAL_TAG;
}

/* A session whose time is over is renewed too while its record is left, because it has forgotten
 * nothing. This partition may have been down while the session was in use elsewhere. */
struct bytes
sessions_renew(struct sessions *sessions, struct bytes data, uint64_t time_ms)
{
    skein_assert(sessions_is_renewal(data));
    struct wire_reader ids =
        wire_reader_of(data.data + SESSIONS_HEAD_BYTES + 1, data.count - SESSIONS_HEAD_BYTES - 1);
    struct wire_writer ttls = {0};
    while (wire_left(&ids) > 0) {
        struct bytes value = {0};
        uint64_t id = wire_get_u64(&ids);
        bool exists = sessions_look_up(sessions, id, &value) == 0;
        if (exists) {
            move_expiry(sessions, id, time_ms);
            write_back(sessions, id);
        }
        wire_put_u32(&ttls, exists ? (uint32_t)sessions->record.ttl_ms : 0);
        bytes_unref(&value);
    }
    expire(sessions, time_ms);
    struct bytes reply = bytes_copy(ttls.data, ttls.count);
    wire_writer_deinit(&ttls);
    return reply;
}

void
sessions_compare(struct sessions *sessions, uint32_t head_bytes)
{
    sessions->compares = true;
    sessions->head_bytes = head_bytes;
}

void
sessions_set_resolver(struct sessions *sessions, const struct replica_resolver_ops *resolver)
{
    sessions->resolver = resolver;
}

static uint32_t
print_of(const struct replica_resolver_ops *resolver, uint32_t head_bytes, struct bytes body,
         const struct sessions_record *record)
{
    size_t head = head_bytes < body.count ? head_bytes : body.count;
    uint32_t print;
    if (!resolver || !resolver->original_checksum(body, record->is_borrowed, &print))
        print = crc32c(0, body.data + head, body.count - head);
    return print ? print : 1;
}

/* **Returns** as sessions_recall. */
static int
find_reply(const struct sessions_record *record, uint64_t sequence, uint32_t print,
           struct bytes *out_kept)
{
    const struct sessions_kept *kept = sessions_record_find(record, sequence);
    if (!kept)
        return sequence <= record->floor ? -SKEIN_EREPEATED : 1;
    if (kept->print && print && kept->print != print)
        return -SKEIN_EINVALID;
    if (!kept->has_reply)
        return -SKEIN_EREPEATED;
    *out_kept = bytes_copy(kept->reply.data, kept->reply.count);
    return 0;
}

/* If @rc says that the write @data is a repetition whose reply the session has not kept, looks for
 * that reply among those held in memory (last_replies.h). Returns 0 if it is found, or else @rc. */
static int
add_last_reply(struct sessions *sessions, struct bytes data, int rc, struct bytes *out_kept)
{
    if (rc != -SKEIN_EREPEATED ||
        !last_replies_find(sessions->last_replies, wire_load(data.data, 8),
                           wire_load(data.data + 8, 8), out_kept))
        return rc;
    return 0;
}

/* Checks a write against its session, and renews the session. @body is NULL if taken_print is set
 * already.
 * @out_kept is as in sessions_take. */
static int
take_write(struct sessions *sessions, uint64_t id, uint64_t sequence, const struct bytes *body,
           uint64_t time_ms, struct bytes *out_kept)
{
    struct sessions_record *record = &sessions->record;
    struct bytes value = {0};
    int rc = sessions_look_up(sessions, id, &value);
    if (rc < 0 || record->expiry_ms <= time_ms) {
        bytes_unref(&value);
        return -SKEIN_ESESSION;
    }
    if (body)
        sessions->taken_print =
            sessions->compares ? print_of(sessions->resolver, sessions->head_bytes, *body, record)
                               : 0;
    rc = find_reply(record, sequence, sessions->taken_print, out_kept);
    if (rc == -SKEIN_EINVALID) {
        bytes_unref(&value);
        return rc;
    }
    sometimes_if(rc != 1, "sessions.write_repeated");
    sessions->stats.repeated += rc != 1;
    if (record->expiry_ms - time_ms < record->ttl_ms) {
        move_expiry(sessions, id, time_ms);
        write_back(sessions, id);
    }
    bytes_unref(&value);
    sessions->taken_id = id;
    sessions->taken_sequence = sequence;
    return rc;
}

int
sessions_recall(struct sessions *sessions, const struct replica_machine_ops *ops, struct bytes data,
                struct bytes *out_kept)
{
    struct bytes value = {0};
    int rc = 1;
    skein_assert(data.count >= SESSIONS_HEAD_BYTES);
    const struct bytes body =
        bytes_borrow(data.data + SESSIONS_HEAD_BYTES, data.count - SESSIONS_HEAD_BYTES);
    *out_kept = (struct bytes){0};
    /* Always compare checksums here, because `compares` is not set yet on a replica that has just
     * started. */
    if (sessions_look_up(sessions, wire_load(data.data, 8), &value) == 0)
        rc =
            find_reply(&sessions->record, wire_load(data.data + 8, 8),
                       print_of(ops->resolver, ops->head_bytes, body, &sessions->record), out_kept);
    bytes_unref(&value);
    return add_last_reply(sessions, data, rc, out_kept);
}

int
sessions_take(struct sessions *sessions, struct bytes data, uint64_t time_ms,
              struct bytes *out_command, struct bytes *out_kept)
{
    *out_kept = (struct bytes){0};
    expire(sessions, time_ms);
    if (data.count < SESSIONS_HEAD_BYTES)
        return -SKEIN_EINVALID;
    uint64_t id = wire_load(data.data, 8), sequence = wire_load(data.data + 8, 8);
    struct bytes body = {.buf = data.buf,
                         .data = data.data + SESSIONS_HEAD_BYTES,
                         .count = data.count - SESSIONS_HEAD_BYTES};
    *out_command = body;
    if (id == 0)
        return -SKEIN_EINVALID;
    if (sequence == SESSIONS_OPEN)
        return open_one(sessions, id, body, time_ms);
    if (sequence == SESSIONS_CLOSE)
        return close_one(sessions, id);
    int rc = take_write(sessions, id, sequence, &body, time_ms, out_kept);
    return add_last_reply(sessions, data, rc, out_kept);
}

int
sessions_take_checked(struct sessions *sessions, uint64_t id, uint64_t sequence, uint32_t checksum,
                      uint64_t time_ms, struct bytes *out_kept)
{
    *out_kept = (struct bytes){0};
    if (sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return -SKEIN_EINVALID;
    sessions->taken_print = checksum ? checksum : 1;
    return take_write(sessions, id, sequence, NULL, time_ms, out_kept);
}

void
sessions_keep(struct sessions *sessions, const void *reply, size_t count)
{
    struct bytes value = {0};
    struct sessions_kept kept = {.sequence = sessions->taken_sequence,
                                 .print = sessions->taken_print};
    int rc = sessions_look_up(sessions, sessions->taken_id, &value);
    skein_assert(rc == 0);
    const struct sessions_stats *stats = &sessions->stats;
    uint64_t kind_bytes = sessions->record.is_borrowed
                              ? stats->borrowed_reply_bytes
                              : stats->reply_bytes - stats->borrowed_reply_bytes;
    bool is_serial = sessions->knows_serial && kept.sequence >= SESSIONS_SERIAL;
    if (!(is_serial && kept.sequence & SESSIONS_UNSTORED) && count <= SESSIONS_REPLY_BYTES_MAX &&
        count <= SESSIONS_REPLY_BYTES_ALL_MAX - kind_bytes) {
        kept.has_reply = true;
        kept.reply = bytes_borrow(reply, count);
    }
    sessions->has_kept_reply = kept.has_reply;
    last_replies_release(sessions->last_replies, sessions->taken_id);
    uint32_t data_count =
        data_reply_count(&sessions->record) + (kept.reply.count > STATUS_BYTES_MAX);
    sessions_count_out(sessions);
    sessions_record_add(&sessions->record, &kept, is_serial ? 1 : SESSIONS_WINDOW);
    sessions->dropped_data_count += data_count - data_reply_count(&sessions->record);
    sessions_count_in(sessions);
    write_back(sessions, sessions->taken_id);
    bytes_unref(&value);
}

void
sessions_stats(const struct sessions *sessions, struct sessions_stats *out_stats)
{
    *out_stats = sessions->stats;
}

uint32_t
sessions_checksum(struct sessions *sessions)
{
    struct table_cursor *cursor = sessions->table->ops->cursor_open(sessions->table, NULL, "", 0);
    struct bytes key, value;
    uint32_t sum = 0;
    while (sessions->table->ops->cursor_next(cursor, &key, &value) == 0) {
        sum += (uint32_t)key.count; /* include the key's length in the checksum */
        sum = crc32c(sum, key.data, key.count);
        sum = crc32c(sum, value.data, value.count);
    }
    sessions->table->ops->cursor_close(cursor);
    struct wire_writer locks = {0};
    txn_locks_save(&sessions->locks, &locks);
    sum = locks.count ? crc32c(sum, locks.data, locks.count) : sum;
    wire_writer_deinit(&locks);
    return sum;
}
