/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects what a command emits, and adds it to the feed if the command is kept.
 *
 * Once the feed is on, each reply to a write ends with the position after it. A session keeps that
 * with the reply, so a repeated write gets the cursor of its first execution.
 *
 *   the reply | u32 lineage | u32 partition | position | 8 bytes of `marker`
 */
#include <string.h>

#include "replica/api/adapter.h"
#include "replica/feed.h"
#include "replica/feed/log.h"
#include "replica/fence.h"
#include "replica/state/replica.h"
#include "table/api.h"
#include "table/changes.h"

#define EMITTED_BYTES_MAX ((size_t)16 << 20)
#define KEPT_BUFFER_BYTES_MAX ((size_t)64 << 10)

/* Sessions store these bytes. */
static const uint8_t marker[] = {0xfe, 'f', 'e', 'e', 'd', 0xe7, 0xb1, 1};
#define PLACE_BYTES (4 + 4 + FEED_POSITION_BYTES + sizeof marker)

/* ---- during a command ---- */

static void
stage(struct adapted *adapted, uint8_t kind, struct bytes key, struct bytes value)
{
    struct adapter_emission *emission = &adapted->emission;
    emission->is_too_long |=
        emission->records.count + key.count + value.count > FEED_LOG_BURST_BYTES_MAX;
    if (!emission->is_too_long)
        feed_put_record(
            &emission->records,
            &(struct feed_record){kind, 0, {key.data, key.count}, {value.data, value.count}});
}

static bool
is_emitted_row(const struct adapted *adapted, struct bytes key)
{
    const char *prefix = adapter_extras_in_force(adapted)->feed_rows;
    /* A typed machine names a table, and a NUL ends that name in the keys of its rows. */
    size_t count = strlen(prefix) + (adapter_extras_in_force(adapted)->schema && prefix[0]);
    return key.count >= count && memcmp(key.data, prefix, count) == 0;
}

static void
stage_clear(struct adapted *adapted)
{
    struct table *table = ((struct skein_table *)adapted->user)->inner;
    const char *prefix = adapter_extras_in_force(adapted)->feed_rows;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, prefix, strlen(prefix));
    struct bytes key, value;
    int rc;
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0 &&
           is_emitted_row(adapted, key) && !adapted->emission.is_too_long)
        if (!table_hides(adapted->user, key.data, key.count) &&
            !table_is_reserved(adapted->user, key.data, key.count))
            stage(adapted, FEED_REMOVAL, key, (struct bytes){0});
    table->ops->cursor_close(cursor);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
}

static void
before_change(void *arg, const struct bytes *key, const struct bytes *value)
{
    struct adapted *adapted = arg;
    struct table *table = ((struct skein_table *)adapted->user)->inner;
    struct bytes old;
    if (!key) {
        stage_clear(adapted);
    } else if (!is_emitted_row(adapted, *key)) {
        return;
    } else if (value) {
        stage(adapted, FEED_VALUE, *key, *value);
    } else if (table->ops->get(table, key->data, key->count, &old) == 0) {
        bytes_unref(&old);
        stage(adapted, FEED_REMOVAL, *key, (struct bytes){0});
    }
}

void
adapter_feed_begin(struct adapted *adapted, struct table_guard *guard)
{
    struct feed_log *log = adapted->replica ? replica_feed(adapted->replica) : NULL;
    if (log && log->is_on) {
        adapted->emission.log = log;
        guard->before_change = adapter_extras_in_force(adapted)->feed_rows ? before_change : NULL;
        guard->observer = adapted;
    } else if (log && adapted->replica->raft && adapted->failure == 0 &&
               adapter_edition(adapted) >= adapted->adapter->extras.feed_edition) {
        /* Each replica would begin to count at another command. */
        adapted->failure = -SKEIN_EFORMAT;
        adapted->failure_text =
            "the state was stored by a version without a feed, although its edition is not below "
            "feed_edition; raise both the machine's edition and feed_edition";
    }
}

int
adapter_feed_emit(struct adapted *adapted, struct bytes key, struct bytes value)
{
    struct table_guard *guard =
        adapted->adapter->is_table ? ((struct skein_table *)adapted->user)->guard : NULL;
    const char *why = NULL;
    int rc = 0;
    if (adapted->adapter->extras.feed_edition == 0) {
        why = "the machine has no feed; set feed_edition in skein_machine_extras";
        rc = -SKEIN_EINVALID;
    } else if (key.count > TABLE_KEY_BYTES_MAX || value.count > EMITTED_BYTES_MAX) {
        why = "a record's key has at most 64 KiB, and its data 16 MiB";
        rc = -SKEIN_ETOOBIG;
    } else if (adapted->emission.log) {
        stage(adapted, FEED_VALUE, key, value);
    }
    if (!why && guard && guard->changes && (adapted->emission.log || adapted->is_in_trial))
        table_change_put(guard->changes, (struct table_change){TABLE_CHANGE_RECORD, key, value});
    if (why && guard) {
        guard->refused = why;
        guard->refused_code = rc;
    }
    return rc;
}

/* ---- after it ---- */

static void
commit(struct adapted *adapted)
{
    struct adapter_emission *emission = &adapted->emission;
    struct feed_log *log = emission->log;
    struct wire_reader in = wire_reader_of(emission->records.data, emission->records.count);
    uint32_t generation = fence_offline_generation(adapted->replica);
    struct feed_record record;
    if (emission->is_too_long) {
        feed_log_skip(log, generation);
    } else if (emission->records.count == 0) {
        log->count++;
        skein_wake_all(&log->ring.grown[1]); /* for skein_feed_wait */
    } else {
        feed_log_trim(log, adapted->adapter->ops.feed_bytes);
        while (feed_next_record(&in, &record, &(struct feed_position){0}))
            feed_log_add(log, generation, &record);
    }
}

void
adapter_feed_end(struct adapted *adapted, const struct table_guard *guard, struct wire_writer *out)
{
    struct adapter_emission *emission = &adapted->emission;
    if (!emission->log)
        return;
    if (guard->undo && adapter_undo_cause(guard) != UNDO_NONE) {
        emission->records.count = 0;
        emission->is_too_long = false;
    }
    commit(adapted);
    if (emission->records.capacity > KEPT_BUFFER_BYTES_MAX)
        wire_writer_deinit(&emission->records);
    emission->records.count = 0;
    emission->is_too_long = false;
    emission->log = NULL;
    if (out)
        adapter_put_place(adapted, out);
}

void
adapter_feed_skip(struct adapted *adapted)
{
    struct feed_log *log = adapted->replica ? replica_feed(adapted->replica) : NULL;
    if (log && log->is_on)
        feed_log_skip(log, fence_offline_generation(adapted->replica));
}

/* ---- the end of a reply ---- */

void
adapter_put_place(struct adapted *adapted, struct wire_writer *out)
{
    const struct feed_log *log = adapted->replica ? replica_feed(adapted->replica) : NULL;
    if (!log)
        return;
    wire_put_u32(out, log->lineage);
    wire_put_u32(out, log->partition);
    feed_put_position(
        out, (struct feed_position){fence_offline_generation(adapted->replica), log->count});
    wire_put_raw(out, marker, sizeof marker);
}

bool
adapter_take_place(struct bytes *reply, struct feed_place *out_place)
{
    *out_place = (struct feed_place){0};
    if (reply->count < PLACE_BYTES ||
        memcmp(reply->data + reply->count - sizeof marker, marker, sizeof marker) != 0)
        return false;
    reply->count -= PLACE_BYTES;
    struct wire_reader in = wire_reader_of(reply->data + reply->count, PLACE_BYTES);
    out_place->lineage = wire_get_u32(&in);
    out_place->partition = wire_get_u32(&in);
    out_place->position = feed_get_position(&in);
    return true;
}
