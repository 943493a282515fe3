/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/pubsub/tracking.h"

#include <endian.h>
#include <string.h>

#include "base/amount.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/server/pubsub/feed/follower.h"
#include "skein/shard.h"
#include "table/compactor.h"
#include "table/table.h"

#define KEY_HEAD_BYTES 5u
#define ID_BYTES 8u
/* The memory that the table needs for a row beside its key. */
#define ROW_BYTES 64u
#define SWEEP_STEP_BYTES (32u << 10)
#define SWEEP_PAUSE_MS_MAX 100u
/* While the table is over its budget, each added byte causes this many bytes to be searched for
 * dead rows. So the table exceeds its budget by at most a sixteenth. */
#define SWEEP_FACTOR 16u
/* Invalidating more rows than this at once would hold up the node's other clients. */
#define FIRED_ROWS_MAX 100000u

static void plan_sweep(struct kv_tracking *tracking);
static void on_sweeper(void *tracking);

static void
key_row(struct kv_tracking *tracking, struct kv_arg key)
{
    tracking->row.count = 0;
    wire_put_u8(&tracking->row, 'k');
    wire_put_u32(&tracking->row, (uint32_t)key.count);
    wire_put_raw(&tracking->row, key.data, key.count);
}

/* The length is big-endian, so that the prefixes sort by it. */
static void
prefix_row(struct kv_tracking *tracking, struct kv_arg prefix)
{
    const uint32_t length = htobe32((uint32_t)prefix.count);
    tracking->row.count = 0;
    wire_put_u8(&tracking->row, 'p');
    wire_put_raw(&tracking->row, &length, sizeof length);
    wire_put_raw(&tracking->row, prefix.data, prefix.count);
}

static void
tracker_row(uint8_t row[1 + ID_BYTES], uint64_t id)
{
    row[0] = 'c';
    wire_store(row + 1, id, ID_BYTES);
}

static uint64_t
id_of_row(const struct wire_writer *row)
{
    return wire_load(row->data + row->count - ID_BYTES, ID_BYTES);
}

/* Returns NULL if the tracker has stopped. Its rows are then dead, and a sweep removes them. */
static struct kv_tracker *
find_tracker(struct kv_tracking *tracking, uint64_t id)
{
    uint8_t row[1 + ID_BYTES];
    struct bytes value = {0};
    void *tracker = NULL;
    tracker_row(row, id);
    if (tracking->table->ops->get(tracking->table, row, sizeof row, &value) == 0)
        memcpy(&tracker, value.data, sizeof tracker);
    bytes_unref(&value);
    return tracker;
}

static void
remove_row(struct kv_tracking *tracking, const void *row, size_t bytes)
{
    if (tracking->table->ops->remove(tracking->table, row, bytes) < 0)
        mem_exhausted("no memory to stop tracking");
}

/* ---- trackers ---- */

void
kv_tracking_init(struct kv_server *server)
{
    struct kv_tracking *tracking = &server->tracking;
    list_init(&tracking->trackers);
    skein_timer_init(&tracking->sweeper, on_sweeper, tracking);
    tracking->last_id =
        kv_keyspace_hash((struct kv_arg){(const uint8_t *)server->run_id, strlen(server->run_id)})
        << 16;
}

static void
release_if_unused(struct kv_tracking *tracking)
{
    if (tracking->tracker_count > 0)
        return;
    tracking->table->ops->close(tracking->table);
    tracking->table = NULL;
    tracking->flushed_count = 0;
    tracking->key_count = tracking->distinct_count = tracking->bytes = tracking->dead_bytes = 0;
    skein_timer_cancel(&tracking->sweeper);
    wire_writer_deinit(&tracking->sweep_hand);
    wire_writer_deinit(&tracking->evict_hand);
    wire_writer_deinit(&tracking->row);
    wire_writer_deinit(&tracking->message);
}

static bool
add_tracker(struct kv_conn *conn)
{
    struct kv_tracking *tracking = &conn->server->tracking;
    uint8_t row[1 + ID_BYTES];
    if (!tracking->table) {
        if (table_memtable_open(&tracking->table) < 0)
            return false;
        table_compactor_attach(tracking->table);
    }
    void *memory = mem_zalloc(sizeof(struct kv_tracker));
    tracker_row(row, ++tracking->last_id);
    if (tracking->table->ops->put(tracking->table, row, sizeof row,
                                  bytes_borrow(&memory, sizeof memory)) < 0) {
        mem_free(memory);
        release_if_unused(tracking);
        return false;
    }
    conn->tracker = memory;
    conn->tracker->conn = conn;
    conn->tracker->id = tracking->last_id;
    list_push_back(&tracking->trackers, &conn->tracker->link);
    tracking->tracker_count++;
    return true;
}

bool
kv_tracking_start(struct kv_conn *conn, struct kv_tracking_mode mode, struct kv_conn *target)
{
    if (kv_conn_push_open(conn) < 0 || kv_conn_push_open(target) < 0 ||
        (!conn->tracker && !add_tracker(conn)))
        return false;
    if (!kv_follower_start(conn->server)) {
        kv_tracking_stop(conn);
        return false;
    }
    conn->tracker->mode = mode;
    conn->tracker->target = target;
    target->subscriber->is_target |= target != conn;
    if (target->migration.is_away)
        kv_server_recall(conn->server);
    return true;
}

bool
kv_tracking_add_prefixes(struct kv_tracker *tracker, struct bytes prefixes)
{
    struct kv_tracking *tracking = &tracker->conn->server->tracking;
    struct wire_reader in = wire_reader_of(prefixes.data, prefixes.count);
    for (struct kv_arg prefix; kv_tracker_next_prefix(&in, &prefix);) {
        prefix_row(tracking, prefix);
        wire_put_u64(&tracking->row, tracker->id);
        if (tracking->table->ops->put(tracking->table, tracking->row.data, tracking->row.count,
                                      (struct bytes){0}) < 0)
            return false;
        wire_put_u32(&tracker->prefixes, (uint32_t)prefix.count);
        wire_put_raw(&tracker->prefixes, prefix.data, prefix.count);
        tracker->prefix_count++;
        tracking->prefix_count++;
    }
    return true;
}

static void
remove_prefixes(struct kv_tracking *tracking, struct kv_tracker *tracker)
{
    struct wire_reader in = wire_reader_of(tracker->prefixes.data, tracker->prefixes.count);
    for (struct kv_arg prefix; kv_tracker_next_prefix(&in, &prefix);) {
        prefix_row(tracking, prefix);
        wire_put_u64(&tracking->row, tracker->id);
        remove_row(tracking, tracking->row.data, tracking->row.count);
    }
    tracking->prefix_count -= tracker->prefix_count;
    wire_writer_deinit(&tracker->prefixes);
}

void
kv_tracking_stop(struct kv_conn *conn)
{
    struct kv_tracking *tracking = &conn->server->tracking;
    struct kv_tracker *tracker = conn->tracker;
    uint8_t row[1 + ID_BYTES];
    if (!tracker)
        return;
    tracker_row(row, tracker->id);
    remove_row(tracking, row, sizeof row);
    list_remove(&tracker->link);
    remove_prefixes(tracking, tracker);
    wire_writer_deinit(&tracker->written);
    tracking->dead_bytes += tracker->bytes;
    plan_sweep(tracking);
    mem_free(tracker);
    conn->tracker = NULL;
    tracking->tracker_count--;
    release_if_unused(tracking);
}

void
kv_tracking_close(struct kv_conn *conn)
{
    kv_tracking_stop(conn);
    if (!conn->subscriber || !conn->subscriber->is_target)
        return;
    list_for_each (link, &conn->server->tracking.trackers) {
        struct kv_tracker *tracker = LIST_ENTRY(link, struct kv_tracker, link);
        if (tracker->target == conn)
            tracker->target = NULL;
    }
}

bool
kv_tracker_next_prefix(struct wire_reader *in, struct kv_arg *out_prefix)
{
    if (wire_left(in) == 0)
        return false;
    out_prefix->count = wire_get_u32(in);
    out_prefix->data = wire_get_raw(in, out_prefix->count);
    skein_assert(out_prefix->data); /* the list is of our own making */
    return true;
}

/* ---- invalidating ---- */

static void
put_text(struct wire_writer *out, const char *text)
{
    kv_reply_bulk(out, text, strlen(text));
}

/* Sends an invalidation of @key, or of all keys if @key is NULL. A RESP2 client gets invalidations
 * only while it is subscribed, because it could not otherwise tell them from replies. */
static void
send_invalidation(struct kv_tracker *tracker, const struct kv_arg *key)
{
    struct kv_conn *to = tracker->target ? tracker->target : tracker->conn;
    struct wire_writer *message = &to->server->tracking.message;
    if (key && !(kv_conn_may_see_key(tracker->conn, *key) && kv_conn_may_see_key(to, *key)))
        return;
    if (!to->resp3 && (to == tracker->conn || !kv_conn_subscriptions(to)))
        return;
    message->count = 0;
    kv_conn_push_head(to, message, to->resp3 ? 2 : 3);
    if (!tracker->target) {
        put_text(message, "tracking-redir-broken");
        kv_reply_integer(message, (int64_t)tracker->mode.redirect_id);
        kv_conn_push_raw(to, message);
        return;
    }
    put_text(message, to->resp3 ? "invalidate" : "message");
    if (!to->resp3)
        put_text(message, KV_TRACKING_CHANNEL);
    if (key) {
        kv_reply_array(message, 1);
        kv_reply_bulk(message, key->data, key->count);
    } else if (to->resp3) {
        wire_put_raw(message, "_\r\n", 3);
    } else {
        kv_reply_null(message);
    }
    kv_conn_push_raw(to, message);
}

/* Finds the first row at or after tracking->row that begins with the same @prefix_bytes bytes, and
 * copies it to tracking->row. Returns false if there is no such row. */
static bool
seek(struct kv_tracking *tracking, size_t prefix_bytes)
{
    struct table *table = tracking->table;
    struct wire_writer *row = &tracking->row;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, row->data, row->count);
    struct bytes key, value;
    bool found = table->ops->cursor_next(cursor, &key, &value) == 0 && key.count > prefix_bytes &&
                 memcmp(key.data, row->data, prefix_bytes) == 0;
    if (found) {
        row->count = 0;
        wire_put_raw(row, key.data, key.count);
    }
    table->ops->cursor_close(cursor);
    return found;
}

/* Whether any client has a row for the key in tracking->row. */
static bool
is_key_tracked(const struct kv_tracking *tracking)
{
    struct table *table = tracking->table;
    const struct wire_writer *row = &tracking->row;
    size_t prefix_bytes = row->count - ID_BYTES;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, row->data, prefix_bytes);
    struct bytes key, value;
    bool found = table->ops->cursor_next(cursor, &key, &value) == 0 && key.count == row->count &&
                 memcmp(key.data, row->data, prefix_bytes) == 0;
    table->ops->cursor_close(cursor);
    return found;
}

/* Removes the row in tracking->row, and sends its client an invalidation of the key. It does
 * nothing if that client made the write itself and uses NOLOOP. The row must then stay, because the
 * client may have read the key again later in the same batch. */
static void
fire_row(struct kv_tracking *tracking, uint64_t origin)
{
    const struct wire_writer *row = &tracking->row;
    uint64_t id = id_of_row(row);
    struct kv_tracker *tracker = find_tracker(tracking, id);
    if (tracker && tracker->mode.skips_own && id == origin)
        return;
    remove_row(tracking, row->data, row->count);
    skein_assert(tracking->distinct_count > 0 && tracking->distinct_count <= tracking->key_count);
    tracking->key_count--;
    tracking->distinct_count -= !is_key_tracked(tracking);
    tracking->bytes -= row->count + ROW_BYTES;
    if (tracker)
        tracker->bytes -= row->count + ROW_BYTES;
    else
        tracking->dead_bytes -= row->count + ROW_BYTES;
    skein_assert(tracking->dead_bytes <= tracking->bytes);
    skein_assert((tracking->key_count == 0) == (tracking->bytes == 0));
    skein_assert((tracking->key_count == 0) == (tracking->distinct_count == 0));
    if (tracker)
        send_invalidation(tracker, &(struct kv_arg){row->data + KEY_HEAD_BYTES,
                                                    row->count - KEY_HEAD_BYTES - ID_BYTES});
}

/* Finds the length of the shortest prefix that has at least *@length bytes. */
static bool
find_prefix_length(struct kv_tracking *tracking, uint32_t *length)
{
    uint32_t big = htobe32(*length);
    tracking->row.count = 0;
    wire_put_u8(&tracking->row, 'p');
    wire_put_raw(&tracking->row, &big, sizeof big);
    if (!seek(tracking, 1))
        return false;
    memcpy(&big, tracking->row.data + 1, sizeof big);
    *length = be32toh(big);
    return true;
}

/* Invalidates @key for the clients with a prefix of it. That takes one search for each length that
 * prefixes have, however many they are. A client's prefixes do not overlap, so it matches once. */
static void
broadcast(struct kv_tracking *tracking, struct kv_arg key, uint64_t origin)
{
    for (uint32_t length = 0; find_prefix_length(tracking, &length) && length <= key.count;
         length++) {
        for (prefix_row(tracking, (struct kv_arg){key.data, length});
             seek(tracking, KEY_HEAD_BYTES + length); wire_put_u8(&tracking->row, 0)) {
            struct kv_tracker *tracker = find_tracker(tracking, id_of_row(&tracking->row));
            if (tracker->is_ready && !(tracker->mode.skips_own && tracker->id == origin))
                send_invalidation(tracker, &key);
        }
    }
}

/*
 * Invalidates every tracked key by its name. A client library such as node-redis does not apply
 * "drop everything" to a read in flight, and would keep that value for ever. Redis sends that
 * message only after FLUSHALL, but a node would send it whenever it may have missed a change.
 */
static void
fire_all_rows(struct kv_tracking *tracking)
{
    while (tracking->key_count > 0) {
        tracking->row.count = 0;
        wire_put_u8(&tracking->row, 'k');
        bool found = seek(tracking, 1);
        skein_assert(found);
        fire_row(tracking, 0);
    }
}

/* The node does not know the keys of a client with BCAST, and a redirected invalidation can
 * overtake the value. */
static bool
is_indirect(const struct kv_tracker *tracker)
{
    return tracker->mode.broadcasts || tracker->target != tracker->conn;
}

void
kv_tracking_flush(struct kv_tracker *tracker)
{
    struct kv_tracking *tracking = &tracker->conn->server->tracking;
    if (is_indirect(tracker))
        send_invalidation(tracker, NULL);
    else if (tracker->bytes > 0 && tracking->key_count <= FIRED_ROWS_MAX)
        fire_all_rows(tracking);
    else if (tracker->bytes > 0)
        kv_conn_kill(tracker->conn); /* a client drops its cache with its connection */
}

/* Tells all tracking clients to drop their whole caches. The rows of tracked keys are kept, because
 * a reply that is still on its way may put a key into a client's cache again. */
static void
invalidate_all(struct kv_tracking *tracking)
{
    tracking->flushed_count = 0;
    list_for_each (link, &tracking->trackers) {
        struct kv_tracker *tracker = LIST_ENTRY(link, struct kv_tracker, link);
        if (tracker->is_ready)
            send_invalidation(tracker, NULL);
    }
}

void
kv_tracking_invalidate(struct kv_server *server, const struct kv_arg *key, uint64_t origin)
{
    struct kv_tracking *tracking = &server->tracking;
    if (!key) {
        list_for_each (link, &tracking->trackers) {
            struct kv_tracker *tracker = LIST_ENTRY(link, struct kv_tracker, link);
            if (tracker->is_ready)
                kv_tracking_flush(tracker);
        }
        return;
    }
    if (tracking->tracker_count == 0 || key->count > KV_KEY_BYTES_MAX)
        return;
    if (tracking->prefix_count > 0)
        broadcast(tracking, *key, origin);
    if (tracking->key_count == 0)
        return;
    for (key_row(tracking, *key); seek(tracking, KEY_HEAD_BYTES + key->count);
         wire_put_u8(&tracking->row, 0))
        fire_row(tracking, origin);
}

void
kv_tracking_on_flush(struct kv_server *server)
{
    struct kv_tracking *tracking = &server->tracking;
    if (tracking->tracker_count == 0)
        return;
    if (tracking->flushed_count++ == 0)
        tracking->flushed_ns = skein_now_ns();
    if (tracking->flushed_count >= server->layout->count)
        invalidate_all(tracking);
}

void
kv_tracking_release_flush(struct kv_server *server, uint64_t age_ns)
{
    struct kv_tracking *tracking = &server->tracking;
    if (tracking->flushed_count > 0 && skein_now_ns() - tracking->flushed_ns >= age_ns)
        invalidate_all(tracking);
}

/* ---- remembering ---- */

/* The memory budget of the tracking table. Like other memory for clients, it is derived from
 * --query-bytes-max. */
static uint64_t
bytes_max(const struct kv_server *server)
{
    uint64_t bytes = 2 * server->options.query_bytes_max, limit = server->options.process_bytes_max;
    uint64_t budget_bytes = kv_budget_bytes(limit, KV_BUDGET_TRACKING);
    return bytes < budget_bytes ? bytes : budget_bytes;
}

/* Moves the cursor @hand to the next row of a key, wrapping around at the end, and copies that row
 * to tracking->row. */
static void
advance(struct kv_tracking *tracking, struct wire_writer *hand)
{
    struct wire_writer *row = &tracking->row;
    row->count = 0;
    wire_put_u8(row, 'k');
    if (hand->count > 0)
        wire_put_raw(row, hand->data, hand->count);
    wire_put_u8(row, 0);
    if (!seek(tracking, 1)) {
        row->count = 1;
        bool found = seek(tracking, 1);
        skein_assert(found);
    }
    hand->count = 0;
    wire_put_raw(hand, row->data + 1, row->count - 1);
}

/* Looks at the next @bytes of rows, and removes the dead ones. */
static void
sweep(struct kv_tracking *tracking, uint64_t bytes)
{
    for (uint64_t swept_bytes = 0; swept_bytes < bytes && tracking->dead_bytes > 0;) {
        advance(tracking, &tracking->sweep_hand);
        swept_bytes += tracking->row.count + ROW_BYTES;
        if (!find_tracker(tracking, id_of_row(&tracking->row)))
            fire_row(tracking, 0);
    }
}

/* Schedules the next sweep. The smaller the share of dead rows, the longer the pause before it. */
static void
plan_sweep(struct kv_tracking *tracking)
{
    if (tracking->dead_bytes == 0)
        return;
    uint64_t pause_ms = amount_min(tracking->bytes / tracking->dead_bytes, SWEEP_PAUSE_MS_MAX);
    if (!skein_timer_is_armed(&tracking->sweeper))
        skein_timer_arm(&tracking->sweeper, skein_deadline_in(pause_ms * MS_NS));
}

static void
on_sweeper(void *tracking)
{
    sweep(tracking, SWEEP_STEP_BYTES);
    plan_sweep(tracking);
}

/* Brings the table back towards its budget. Dead rows go first, and a live row is evicted only if
 * the live rows alone exceed the budget. The eviction cursor cycles through the table, so a key
 * that is read again after its eviction stays for a whole cycle, while keys that nobody reads any
 * more stay out. */
static void
make_room(struct kv_tracking *tracking, uint64_t added_bytes, uint64_t budget_bytes)
{
    if (tracking->bytes > budget_bytes)
        sweep(tracking, SWEEP_FACTOR * added_bytes);
    while (tracking->bytes - tracking->dead_bytes > budget_bytes) {
        advance(tracking, &tracking->evict_hand);
        fire_row(tracking, 0);
    }
}

static void
remember(struct kv_tracker *tracker, struct kv_arg key)
{
    struct kv_tracking *tracking = &tracker->conn->server->tracking;
    struct table *table = tracking->table;
    const struct wire_writer *row = &tracking->row;
    struct bytes value = {0};
    if (key.count > KV_KEY_BYTES_MAX) /* such a key can never exist */
        return;
    if (kv_follower_misses_key(tracker->conn->server, key))
        send_invalidation(tracker, &key);
    key_row(tracking, key);
    wire_put_u64(&tracking->row, tracker->id);
    bool is_known = table->ops->get(table, row->data, row->count, &value) == 0;
    bytes_unref(&value);
    if (is_known)
        return;
    bool is_first = !is_key_tracked(tracking);
    if (table->ops->put(table, row->data, row->count, (struct bytes){0}) < 0) {
        send_invalidation(tracker, &key);
        return;
    }
    tracking->key_count++;
    tracking->distinct_count += is_first;
    tracking->bytes += row->count + ROW_BYTES;
    tracker->bytes += row->count + ROW_BYTES;
    make_room(tracking, row->count + ROW_BYTES, bytes_max(tracker->conn->server));
}

static void
note_slots(struct kv_tracker *tracker, struct kv_slots slots)
{
    struct wire_writer *written = &tracker->written;
    struct kv_slots last = KV_SLOTS_NONE;
    if (written->count > 0)
        memcpy(&last, written->data + written->count - sizeof(last), sizeof(last));
    if (kv_slots_cover(last, slots))
        return;
    if (written->count == KV_SLOT_COUNT * sizeof(slots)) {
        written->count = 0;
        slots = KV_SLOTS_ALL;
    }
    wire_put_raw(written, &slots, sizeof(slots));
}

static void
note_write(struct kv_tracker *tracker, const struct kv_command *command, const struct kv_arg *argv,
           uint32_t argc)
{
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    tracker->has_written = true;
    tracker->has_run_script |= command->script;
    if (kv_key_count(keys) == 0 && !command->publishes)
        note_slots(tracker, KV_SLOTS_ALL);
    for (uint32_t n = 0; n < kv_key_count(keys); n++)
        note_slots(tracker, kv_slots_of(argv[kv_key_at(keys, n)]));
}

/* A script that runs across partitions may write undeclared keys in any partition, so all slots
 * count as written. Any other script stays within the partition of its declared keys. */
void
kv_tracking_note_spanning(struct kv_conn *conn)
{
    if (conn->tracker && conn->tracker->has_run_script)
        note_slots(conn->tracker, KV_SLOTS_ALL);
}

/* A script's declared keys are tracked as if it had read them all, because only the leader sees
 * which keys it really reads. */
void
kv_tracking_note(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
                 uint32_t argc)
{
    struct kv_tracker *tracker = conn->tracker;
    const struct kv_tracking_mode *mode = &tracker->mode;
    if (command->kind == KV_WRITE)
        note_write(tracker, command, argv, argc);
    if ((command->kind != KV_READ && !command->script) || mode->broadcasts ||
        (mode->opts_in && !tracker->has_chosen) || (mode->opts_out && tracker->has_chosen))
        return;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++)
        remember(tracker, argv[kv_key_at(keys, n)]);
}

void
kv_tracking_note_batch(struct kv_conn *conn, struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 && (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (command && !command->internal)
            kv_tracking_note(conn, command, argv, argc);
    }
    mem_free(argv);
}

/* The client's id is added only if the cluster supports that. Without the id, the client also gets
 * invalidations for its own writes, which is safe. */
void
kv_tracking_tag(const struct kv_conn *conn, struct wire_writer *batch)
{
    static const uint8_t name = KV_INTERNAL_ORIGIN;
    uint8_t id[ID_BYTES];
    if (!conn->tracker || !conn->tracker->mode.skips_own ||
        !kv_server_has(conn->server, KV_FEATURE_ORIGINS))
        return;
    wire_store(id, conn->tracker->id, ID_BYTES);
    kv_batch_add(batch, (const struct kv_arg[]){{&name, 1}, {id, sizeof id}}, 2);
}
