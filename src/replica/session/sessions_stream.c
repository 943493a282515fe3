/* SPDX-License-Identifier: Apache-2.0 */
/* Saves and loads the sessions in a checkpoint. They precede the state machine's bytes, and are
 * captured at the same moment. */
#include <endian.h>
#include <string.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "replica/feed/log.h"
#include "replica/fence.h"
#include "replica/registry.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "skein/error.h"
#include "table/table_stream.h"

#define MAGIC "SKEINSE1"
#define MAGIC_WITH_FEED "SKEINSE2" /* a feed follows the sessions */
#define MAGIC_BYTES 8u
/* The limit on a stored value. It exceeds the largest session record, with SESSIONS_WINDOW
 * sequences and all their replies. */
#define VALUE_BYTES_MAX (FENCE_MAP_BYTES_MAX + 1024)
_Static_assert(SESSIONS_REPLY_BYTES_MAX <= FENCE_MAP_BYTES_MAX, "a session's record fits too");
#define LOCKS_KEY_BYTES 5u
#define LOCKS_PIECE_BYTES ((size_t)FENCE_MAP_BYTES_MAX)

static const uint8_t *
locks_key(uint8_t key[LOCKS_KEY_BYTES], uint32_t piece)
{
    key[0] = 't';
    wire_store(key + 1, __builtin_bswap32(piece), 4);
    return key;
}

static void
remove_lock_rows(struct table *table)
{
    uint8_t key[LOCKS_KEY_BYTES];
    for (uint32_t i = 0; table->ops->remove(table, locks_key(key, i), sizeof key) == 0;)
        i++;
}

/* Takes a snapshot of the session table. Transaction records are written to the table only for this
 * snapshot, which keeps their frequent changes cheap. */
static struct table_snapshot *
capture(struct sessions *sessions)
{
    struct table *table = sessions->table;
    struct wire_writer out = {0};
    uint8_t key[LOCKS_KEY_BYTES];
    txn_locks_save(&sessions->locks, &out);
    for (size_t at = 0; at < out.count; at += LOCKS_PIECE_BYTES) {
        size_t count = out.count - at < LOCKS_PIECE_BYTES ? out.count - at : LOCKS_PIECE_BYTES;
        if (table->ops->put(table, locks_key(key, (uint32_t)(at / LOCKS_PIECE_BYTES)), sizeof key,
                            bytes_borrow(out.data + at, count)) < 0)
            mem_exhausted("out of memory while transactions were saved");
    }
    wire_writer_deinit(&out);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    remove_lock_rows(table);
    return snapshot;
}

/* A sink that writes the sessions just before the state machine's first byte. They cannot be
 * written earlier, because writing may suspend, and the state machine must capture its state at the
 * same moment as the sessions. */
struct save {
    struct replica_sink base;
    struct replica_sink *inner;
    struct table *table;
    struct table_snapshot *snapshot;
    bool written, has_feed;
    struct feed_capture feed;
};

static int
write_inner(void *context, const void *data, size_t count)
{
    struct save *save = context;
    return save->inner->write(save->inner, data, count);
}

static int
write_sessions(struct save *save)
{
    /* These zeros encode an empty table, with no chunks and no keys. */
    static const uint8_t nothing[12];
    save->written = true;
    int rc = write_inner(save, save->has_feed ? MAGIC_WITH_FEED : MAGIC, MAGIC_BYTES);
    if (rc == 0 && mutation_on(MUTATION_SESSIONS_FORGOTTEN))
        rc = write_inner(save, nothing, sizeof(nothing));
    else if (rc == 0)
        rc = table_stream_save(save->table, save->snapshot, write_inner, save);
    return rc == 0 && save->has_feed ? feed_capture_save(&save->feed, save->inner) : rc;
}

static int
write_machine(struct replica_sink *sink, const void *data, size_t count)
{
    struct save *save = BASE_CONTAINER_OF(sink, struct save, base);
    int rc = save->written ? 0 : write_sessions(save);
    return rc == 0 ? write_inner(save, data, count) : rc;
}

int
sessions_save(struct sessions *sessions, const struct replica_machine_ops *ops, void *machine,
              struct replica_sink *sink)
{
    struct table *table = sessions->table;
    struct save save = {
        .base.write = write_machine, .inner = sink, .table = table, .snapshot = capture(sessions)};
    save.base.has_reader = sink->has_reader;
    save.has_feed = sessions->feed && sessions->feed->is_on;
    if (save.has_feed)
        feed_capture_init(&save.feed, sessions->feed);
    int rc = ops->snapshot_save(machine, &save.base);
    if (rc == 0 && !save.written)
        rc = write_sessions(&save);
    table->ops->snapshot_release(save.snapshot);
    feed_capture_deinit(&save.feed);
    return rc;
}

struct loading {
    struct replica_source *source;
    struct sessions *sessions;
    uint64_t index_count;
    struct wire_writer locks;
};

static int
read_source(void *context, void *data, size_t count)
{
    struct loading *loading = context;
    return loading->source->read(loading->source, data, count);
}

static bool
is_within_limits(const struct sessions_stats *stats)
{
    return stats->count - stats->borrowed_count <= SESSIONS_COUNT_MAX &&
           stats->borrowed_count <= SESSIONS_BORROWED_COUNT_MAX &&
           stats->reply_bytes - stats->borrowed_reply_bytes <= SESSIONS_REPLY_BYTES_ALL_MAX &&
           stats->borrowed_reply_bytes <= SESSIONS_REPLY_BYTES_ALL_MAX;
}

/* Checks one loaded row. The sessions come before the expiry index, which must have exactly one
 * entry for each session. */
static int
check_entry(void *context, struct bytes key, struct bytes value)
{
    struct loading *loading = context;
    struct sessions *sessions = loading->sessions;
    if (registry_owns(key, value) || fence_owns(key, value))
        return 0;
    if (key.count == LOCKS_KEY_BYTES && key.data[0] == 't') {
        uint8_t wanted[LOCKS_KEY_BYTES];
        locks_key(wanted, (uint32_t)(loading->locks.count / LOCKS_PIECE_BYTES));
        wire_put_raw(&loading->locks, value.data, value.count);
        return memcmp(key.data, wanted, sizeof wanted) == 0 ? 0 : -SKEIN_ECORRUPT;
    }
    if (key.count == 9 && key.data[0] == 's') {
        if (sessions_record_decode(value, &sessions->record) < 0)
            return -SKEIN_ECORRUPT;
        sessions_count_in(sessions);
        return is_within_limits(&sessions->stats) ? 0 : -SKEIN_ECORRUPT;
    }
    uint8_t session_key[9] = {'s'};
    struct bytes record = {0};
    uint64_t expiry_ms;
    if (key.count != 17 || value.count)
        return -SKEIN_ECORRUPT;
    memcpy(&expiry_ms, key.data + 1, 8);
    memcpy(session_key + 1, key.data + 9, 8);
    loading->index_count++;
    int rc = sessions->table->ops->get(sessions->table, session_key, 9, &record);
    if (rc == 0)
        rc = sessions_record_decode(record, &sessions->record);
    bool fits = rc == 0 && sessions->record.expiry_ms == be64toh(expiry_ms) &&
                key.data[0] == sessions_index_tag(sessions->record.is_borrowed);
    if (fits && sessions->record.is_borrowed && be64toh(expiry_ms) < sessions->borrowed_soonest_ms)
        sessions->borrowed_soonest_ms = be64toh(expiry_ms);
    bytes_unref(&record);
    return fits ? 0 : -SKEIN_ECORRUPT;
}

static void
empty_all(struct sessions *sessions)
{
    sessions->table->ops->clear(sessions->table);
    txn_locks_clear(&sessions->locks);
    if (sessions->feed)
        feed_log_clear(sessions->feed);
    sessions->stats.count = sessions->stats.reply_bytes = sessions->soonest_ms = 0;
    sessions->stats.borrowed_count = sessions->stats.borrowed_reply_bytes = 0;
    sessions->borrowed_soonest_ms = UINT64_MAX;
}

static int
load_sessions(struct sessions *sessions, struct replica_source *source)
{
    const struct table_stream_limits limits = {.key_bytes_max = REGISTRY_KEY_BYTES_MAX,
                                               .value_bytes_max = VALUE_BYTES_MAX};
    struct loading loading = {.source = source, .sessions = sessions};
    uint8_t magic[MAGIC_BYTES];
    int rc = source->read(source, magic, MAGIC_BYTES);
    bool has_feed = rc == 0 && memcmp(magic, MAGIC_WITH_FEED, MAGIC_BYTES) == 0;
    if (rc == 0 && !has_feed && memcmp(magic, MAGIC, MAGIC_BYTES) != 0)
        rc = -SKEIN_EFORMAT;
    if (rc == 0)
        rc = table_stream_load(sessions->table, &limits, read_source, check_entry, &loading);
    if (rc == 0 && (loading.index_count != sessions->stats.count ||
                    !txn_locks_load(&sessions->locks, txn_view(&loading.locks))))
        rc = -SKEIN_ECORRUPT;
    remove_lock_rows(sessions->table);
    wire_writer_deinit(&loading.locks);
    if (rc < 0 || !has_feed)
        return rc;
    if (!sessions->feed)
        sessions->feed = feed_log_open(FEED_LOG_BYTES_DEFAULT);
    return feed_log_load(sessions->feed, source);
}

int
sessions_load(struct sessions *sessions, const struct replica_machine_ops *ops, void *machine,
              struct replica_source *source)
{
    empty_all(sessions);
    int rc = load_sessions(sessions, source);
    return rc == 0 ? ops->snapshot_load(machine, source) : rc;
}

/* A stand-in machine, so that sessions_save and sessions_load handle only the sessions. */
static int
save_nothing(void *machine, struct replica_sink *sink)
{
    return 0;
}

static int
load_nothing(void *machine, struct replica_source *source)
{
    return 0;
}

static const struct replica_machine_ops no_machine = {
    .name = "none", .snapshot_save = save_nothing, .snapshot_load = load_nothing};

struct memory_sink {
    struct replica_sink base;
    struct wire_writer out;
};

static int
write_memory(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct memory_sink, base)->out, data, count);
    return 0;
}

struct memory_source {
    struct replica_source base;
    struct wire_reader in;
};

static int
read_memory(struct replica_source *source, void *data, size_t count)
{
    struct memory_source *memory = BASE_CONTAINER_OF(source, struct memory_source, base);
    const uint8_t *bytes = wire_get_raw(&memory->in, count);
    if (!bytes)
        return -SKEIN_EEOF;
    memcpy(data, bytes, count);
    return 0;
}

int
sessions_save_alone(struct sessions *sessions, struct wire_writer *out)
{
    struct memory_sink sink = {.base.write = write_memory, .out = *out};
    int rc = sessions_save(sessions, &no_machine, NULL, &sink.base);
    *out = sink.out;
    return rc;
}

int
sessions_save_for_child(struct sessions *sessions, struct wire_writer *out)
{
    struct feed_log *feed = sessions->feed;
    sessions->feed = NULL;
    int rc = sessions_save_alone(sessions, out);
    sessions->feed = feed;
    return rc;
}

int
sessions_load_alone(struct sessions *sessions, struct bytes data)
{
    struct memory_source source = {{read_memory}, wire_reader_of(data.data, data.count)};
    int rc = sessions_load(sessions, &no_machine, NULL, &source.base);
    return rc == 0 && !wire_done(&source.in) ? -SKEIN_ECORRUPT : rc;
}
