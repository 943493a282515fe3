/* SPDX-License-Identifier: Apache-2.0 */
/* Saves and loads a table that is a state machine's state, and provides the callbacks for a state
 * machine that consists of only a table. */
#include "replica/api/table_machine.h"

#include "base/callback.h"
#include "obs/log.h"
#include "replica/api/adapter.h"
#include "replica/upgrade/upgrade.h"
#include "skein/group.h"
#include "table/api.h"
#include "table/table_stream.h"

/* The number of rows that one migration step visits. It determines the effect of a log entry, so it
 * must never change. */
#define MIGRATE_VISIT_COUNT 256u

struct saving {
    struct skein_table *frozen;
    struct skein_sink *sink;
};

static bool
is_hidden(void *arg, struct bytes key)
{
    const struct saving *saving = arg;
    if (!table_hides(saving->frozen, key.data, key.count))
        return false;
    /* A long run of hidden rows writes nothing, so nothing else would let other fibers run. */
    if (skein_should_yield())
        skein_yield();
    return true;
}

static int
write_visible(void *saving, const void *data, size_t count)
{
    return skein_sink_put(((struct saving *)saving)->sink, data, count);
}

int
table_machine_save_visible(void *table, struct skein_sink *sink)
{
    struct saving saving = {skein_table_snapshot(table), sink};
    skein_sink_captured(sink);
    int rc = table_stream_save_except(saving.frozen->inner, saving.frozen->snapshot, is_hidden,
                                      write_visible, &saving);
    skein_table_close(saving.frozen);
    return rc;
}

struct loading {
    struct skein_table *table;
    struct skein_source *source;
    const struct skein_machine_extras *extras; /* only for a merge */
};

static int
read_from_source(void *context, void *data, size_t count)
{
    struct loading *loading = context;
    struct table *inner = loading->table->inner;
    int rc = inner->ops->disk ? inner->ops->disk->relieve(inner) : 0;
    if (rc >= 0)
        rc = skein_source_get(loading->source, data, count);
    /* Invalidate cursors, because another fiber may have opened a cursor while this fiber was
     * suspended. */
    loading->table->version++;
    return rc;
}

static int
refuse_second_value(struct bytes key)
{
    obs_log(OBS_ERROR, "service", "several partitions of the restored backup have the same entry",
            "key=\"%.*s\" fix=\"%s\"", (int)(key.count < 60 ? key.count : 60),
            (const char *)key.data,
            "run a program that sets merge_value in skein_machine_extras, to combine their values");
    return -SKEIN_EFORMAT;
}

/* Adds an entry of another partition. Equal values are a conflict too, as two totals would be. */
static int
merge_entry(void *context, struct bytes key, struct bytes value)
{
    const struct loading *loading = context;
    struct table *inner = loading->table->inner;
    struct wire_writer merged = {0};
    struct bytes first;
    int rc = inner->ops->get(inner, key.data, key.count, &first);
    if (rc == -SKEIN_ENOTFOUND)
        return inner->ops->put(inner, key.data, key.count, value);
    if (rc < 0)
        return rc;
    /* The partitions of a stale backup may overlap. Either copy of a message will do. */
    if (loading->extras->outbox_edition && outbox_is_row(key)) {
        rc = 0;
    } else if (loading->extras->merge_value) {
        CALLBACK(loading->extras->merge_value(bytes_to_public(key), bytes_to_public(first),
                                              bytes_to_public(value),
                                              &(struct skein_reply){&merged}));
        rc = skein_table_write(loading->table, key.data, key.count, merged.data, merged.count);
    } else {
        rc = refuse_second_value(key);
    }
    bytes_unref(&first);
    wire_writer_deinit(&merged);
    return rc;
}

static int
add_entries(struct loading loading)
{
    const struct table_stream_limits limits = {TABLE_KEY_BYTES_MAX, TABLE_VALUE_BYTES_MAX};
    struct skein_table *table = loading.table;
    table->user_count++;
    int rc = loading.extras
                 ? table_stream_load(NULL, &limits, read_from_source, merge_entry, &loading)
                 : table_stream_load(table->inner, &limits, read_from_source, NULL, &loading);
    table->user_count--;
    table->reserved.is_counted = false;
    return rc;
}

int
skein_table_load(struct skein_table *table, struct skein_source *source)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    OBJECT_CHECK_LENT(source);
    skein_table_clear(table);
    int rc = add_entries((struct loading){table, source});
    if (rc < 0)
        skein_table_clear(table);
    return rc;
}

void
table_machine_prolong_migration(const bool *is_paused)
{
    migration_prolong(is_paused);
}

int
skein_table_migrate(struct skein_table *table, const struct skein_command *step,
                    struct skein_reply *next, skein_table_visit_fn *visit, void *arg)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    USAGE_REQUIRE(step && next && visit, "`step`, `next` or `visit` is NULL; all are required");
    /* Iterate over a snapshot, whose cursor stays valid while `visit` changes the table. */
    struct skein_table *frozen = skein_table_snapshot(table);
    struct skein_table_cursor *cursor =
        skein_table_cursor_open(frozen, step->count ? step->data : "", step->count);
    struct skein_bytes key = {0}, value;
    int rc = skein_table_cursor_next(cursor, &key, &value);
    unsigned count_max = step->count == 0 && migration_is_prolonged() ? 1 : MIGRATE_VISIT_COUNT;
    for (unsigned count = 0; rc == 0 && count < count_max; count++) {
        CALLBACK(visit(arg, key, value));
        rc = skein_table_cursor_next(cursor, &key, &value);
    }
    /* Save the next key as the migration's cursor. An empty cursor would end the migration, but
     * this key is not empty, because only a table's first key can be. */
    if (rc == 0)
        skein_reply_put(next, key.data, key.count);
    skein_table_cursor_close(cursor);
    skein_table_close(frozen);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

/* ---- the callbacks of a machine that is a table ---- */

/* Opens the table. It passes NULL for the error text, because skein_table_open also reports that
 * text to the code that is opening the state machine. */
static int
open_durable(void **out_machine, const char *dir, void *config)
{
    const struct skein_table_options options = {.dir = dir};
    struct skein_table *table = NULL;
    int rc = skein_table_open(&table, &options, NULL);
    *out_machine = table;
    return rc;
}

static int
open_in_memory(void **out_machine, void *config)
{
    return open_durable(out_machine, NULL, config);
}

static int
save(void *table, struct skein_sink *sink)
{
    skein_sink_captured(sink); /* the next call takes its snapshot before it suspends */
    return skein_table_save(table, sink);
}

static int
load(void *table, struct skein_source *source)
{
    return skein_table_load(table, source);
}

static void
close_table(void *table)
{
    skein_table_close(table);
}

static int
persist(void *table, const void *position, size_t count)
{
    return skein_table_persist(table, position, count);
}

static int
read_position(void *table, struct skein_bytes *out_position)
{
    return skein_table_note(table, out_position);
}

static int
throttle(void *table)
{
    return skein_table_throttle(table);
}

static bool
is_full(void *table)
{
    return skein_table_is_full(table);
}

int
table_machine_merge(void *table, struct skein_source *source)
{
    return add_entries((struct loading){table, source, adapter_source_extras(source)});
}

uint64_t
table_machine_count_bytes(void *table)
{
    struct table *inner = ((struct skein_table *)table)->inner; /* hidden rows take space too */
    struct table_stats stats;
    inner->ops->stats(inner, &stats);
    return stats.data_bytes;
}

bool
table_machine_is(const struct skein_machine_ops *ops, const struct skein_machine_extras *extras)
{
    return ops && ops->apply && ops->query && !ops->open && !ops->snapshot_save &&
           !ops->snapshot_load && !ops->close && !extras->open_durable && !extras->persist &&
           !extras->position && !extras->throttle && !extras->is_full;
}

void
table_machine_complete(struct skein_machine_ops *ops, struct skein_machine_extras *extras)
{
    skein_assert(table_machine_is(ops, extras));
    ops->open = open_in_memory;
    ops->snapshot_save = save;
    ops->snapshot_load = load;
    ops->close = close_table;
    extras->open_durable = open_durable;
    extras->persist = persist;
    extras->position = read_position;
    extras->throttle = throttle;
    extras->is_full = is_full;
    if (!extras->digest)
        extras->digest = save;
}
