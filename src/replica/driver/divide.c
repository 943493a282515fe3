/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parent's side of replica/divide.h. A table watch lists the rows that have changed.
 *
 * These invariants hold on the replica that sends deltas, from the split's marker entry on:
 * - A row that the watch does not list has the same value in its child as in the parent, once the
 *   child has all deltas so far. An owned row goes to the child that `owners` has for its prefix.
 * - `owners` is correct for each prefix whose owning row the watch does not list.
 * From the fence on, the parent's rows are read from a snapshot. So once the watch is empty, the
 * children have all rows of that snapshot.
 */
#include "replica/divide.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "disk/explain.h"
#include "replica/control.h"
#include "replica/control/delta.h"
#include "replica/driver/offline.h"
#include "replica/fence.h"
#include "replica/history/folder.h"
#include "replica/propose/propose.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/persist.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "replica/state/signal.h"
#include "replica/wire/entry.h"
#include "table/cold.h"
#include "table/lend.h"
#include "table/watch.h"

#define ALL_PARTS (DIVIDE_STAYS + 1)
#define SCAN_BYTES ((uint64_t)128 << 10)
#define COLLECT_BYTES ((uint64_t)1 << 20)
#define PIECE_BYTES ((size_t)2 << 20)
/* Each row is charged these extra bytes, so that a step over tiny rows is short too. */
#define ROW_COST_BYTES 64u
/* The most rows in a delta for a child on disk, which reads each old row to change it. */
#define DISK_ROWS_MAX 2048u
#define CAUGHT_UP_BYTES ((uint64_t)256 << 10)
#define FRUITLESS_SWEEPS_MAX 7u
/* Writes are not slowed down if requests would wait at the fence for less than this. */
#define SHORT_PAUSE_SECONDS 0.02
#define WRITE_RATE_MIN 256u
#define RECLAIM_NODES 64u
/* A child's table on disk is saved as a file only if that takes at most 1/HISTORY_ROOM_PARTS of the
 * available space, because the file cannot be deleted until the history has it. */
#define HISTORY_ROOM_PARTS 5u

struct divide {
    struct fence_tap tap;
    struct replica *replica;
    const struct replica_divide_ops *ops;
    struct table *table;
    struct divide_options options;
    uint64_t tapped_index;
    uint64_t opened_index; /* the applied index at divide_open */
    const char *obstacle;
    struct table *owners; /* maps an owned prefix to its child's index (u8) */
    struct wire_writer fields;

    /* The state at the marker. */
    struct checkpoint_info info;
    struct table_snapshot *snapshot; /* NULL after the scan */
    struct table_cursor *cursor;
    struct replica_pin pin;
    uint64_t unscanned_count, scanned_bytes;

    /* The following fields are used only on the replica that sends deltas. A sweep is one pass over
     * the rows that had changed when it began. It ignores later changes, because it could otherwise
     * follow a growing list forever. */
    struct table_watch watch;
    struct table_snapshot *sweep_keys; /* NULL between sweeps */
    struct bytes swept_key;            /* the sweep's latest key; borrowed from the cursor */
    struct table_cursor *sweep_cursor;
    uint64_t sweep_bytes, least_sweep_bytes;
    uint64_t sweep_begun_ns, sweep_begun_log_bytes;
    uint32_t fruitless_sweep_count;
    bool was_sweep_short;
    uint32_t generation;           /* the parent's generation at the marker */
    struct table_snapshot *fenced; /* the rows at the fence, or NULL */
    bool has_ended;
    struct {
        struct wire_writer bytes;
        size_t taken_bytes;
        bool is_unfinished; /* the child will be inconsistent after this delta */
    } deltas[DIVIDE_PARTS_MAX];
};

static struct bytes
view_of(const struct wire_writer *writer)
{
    return bytes_borrow(writer->count ? writer->data : (const uint8_t *)"", writer->count);
}

static void
read_fields(struct divide *divide)
{
    divide->fields.count = 0;
    if (divide->ops->put_fields)
        divide->ops->put_fields(divide->replica->machine, &divide->fields);
}

/* ---- the marker: a CONTROL_PROBE, which has no effect, with the split's tag as its body ---- */

static bool
has_marker(const struct divide *divide, struct bytes entry)
{
    struct entry_reader reader;
    if (entry_open(&reader, entry) < 0)
        return false;
    while (reader.left > 0) {
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session);
        if (in_session && control_is(command) && command.count == SESSIONS_HEAD_BYTES + 4 &&
            wire_load(command.data + 8, 8) == CONTROL_PROBE &&
            wire_load(command.data + SESSIONS_HEAD_BYTES, 4) == divide->options.tag)
            return true;
    }
    return false;
}

static void
capture(struct divide *divide)
{
    struct table *table = divide->table;
    checkpoint_describe(divide->replica, &divide->info);
    read_fields(divide);
    divide->generation = fence_offline_generation(divide->replica);
    pin_begin(&divide->pin, divide->replica, "split");
    divide->snapshot = table->ops->snapshot_take(table);
    table_snapshot_may_wait(table, divide->snapshot);
    divide->unscanned_count = table->ops->snapshot_key_count(divide->snapshot);
    if (divide->options.is_source)
        table_watch_init(&divide->watch, table);
}

static void
release_snapshot(struct divide *divide)
{
    if (!divide->snapshot)
        return;
    if (divide->cursor)
        divide->table->ops->cursor_close(divide->cursor);
    divide->table->ops->snapshot_release(divide->snapshot);
    divide->snapshot = NULL;
    pin_end(&divide->pin);
}

/* Limits the parent's writes to @rate bytes of log a second. A rate of 0 lifts the limit. */
static void
limit_writes(struct divide *divide, uint64_t rate)
{
    struct host *host = divide->replica->host;
    if (host->room.split_rate == rate)
        return;
    host->room.split_rate = rate;
    write_limit_tick(host, skein_now_ns());
}

/* Captures the parent's state at the fence, and stops tracking changes. The parent's timers may
 * still change keys that now belong to the children, but no client sees that. Those changes are not
 * passed on, so that the children fire the timers themselves. */
static void
stop_at_fence(struct divide *divide)
{
    read_fields(divide);
    divide->fenced = divide->table->ops->snapshot_take(divide->table);
    table_watch_stop(&divide->watch);
    limit_writes(divide, 0);
}

static void
on_entry(struct fence_tap *tap, const struct raft_entry *entry)
{
    struct divide *divide = BASE_CONTAINER_OF(tap, struct divide, tap);
    /* Ignore all entries once an installed snapshot has skipped some. tapped_index then stays
     * behind the log permanently, and divide_obstacle reports that. */
    if (entry->index != ++divide->tapped_index || entry->type != RAFT_ENTRY_NORMAL)
        return;
    /* A new edition ends the split, because the children keep the edition of their seeds. */
    if (divide_index(divide) && entry_is_word(entry->data))
        divide->obstacle = "the parent has raised its edition";
    else if (!divide_index(divide) && has_marker(divide, entry->data))
        capture(divide);
    else if (divide->watch.table && !divide->fenced &&
             fence_offline_generation(divide->replica) != divide->generation)
        stop_at_fence(divide);
}

bool
divide_is_offered(const struct replica *replica)
{
    return replica->host->options.machine_ops->divide && !witness_is_self(replica) &&
           replica->edition.log >= REPLICA_EDITION_DELTAS;
}

int
divide_open(struct divide **out_divide, struct replica *replica,
            const struct divide_options *options)
{
    skein_assert(options->part_count > 0 && options->part_count <= DIVIDE_PARTS_MAX);
    struct divide *divide = mem_zalloc(sizeof *divide);
    divide->tap.on_entry = on_entry;
    int rc = fence_attach_tap(replica, &divide->tap, &divide->tapped_index);
    if (rc < 0) {
        mem_free(divide);
        return rc;
    }
    divide->replica = replica;
    divide->ops = replica->host->options.machine_ops->divide;
    divide->table = divide->ops->table(replica->machine);
    divide->options = *options;
    divide->opened_index = replica->applied_index;
    divide->least_sweep_bytes = UINT64_MAX;
    rc = table_memtable_open(&divide->owners);
    skein_assert(rc == 0);
    *out_divide = divide;
    return 0;
}

bool
divide_flush(struct divide *divide)
{
    struct replica *replica = divide->replica;
    if (!persist_is_machines(replica) || replica->checkpoint.index >= divide->opened_index)
        return true;
    if (!replica->checkpoint.busy) {
        replica->checkpoint.persist_wanted = true;
        checkpoint_signal(replica);
    }
    return false;
}

static void
end_sweep(struct divide *divide)
{
    if (!divide->sweep_keys)
        return;
    divide->watch.changed->ops->cursor_close(divide->sweep_cursor);
    divide->watch.changed->ops->snapshot_release(divide->sweep_keys);
    divide->sweep_keys = NULL;
    divide->swept_key = (struct bytes){0};
}

void
divide_close(struct divide *divide)
{
    if (!divide)
        return;
    fence_detach_tap(divide->replica, &divide->tap);
    limit_writes(divide, 0);
    release_snapshot(divide);
    if (divide->fenced)
        divide->table->ops->snapshot_release(divide->fenced);
    end_sweep(divide);
    table_watch_deinit(&divide->watch);
    divide->owners->ops->close(divide->owners);
    for (uint32_t i = 0; i < divide->options.part_count; i++)
        wire_writer_deinit(&divide->deltas[i].bytes);
    wire_writer_deinit(&divide->fields);
    mem_free(divide);
}

int
divide_put_marker(struct divide *divide, uint64_t deadline_ns)
{
    struct bytes reply = {0};
    uint8_t tag[4];
    wire_store(tag, divide->options.tag, sizeof tag);
    int rc = control_submit(divide->replica, CONTROL_PROBE, bytes_borrow(tag, sizeof tag),
                            deadline_ns, &reply);
    bytes_unref(&reply);
    return rc == -SKEIN_EINVALID ? 0 : rc;
}

uint64_t
divide_index(const struct divide *divide)
{
    return divide->info.snapshot.index;
}

const char *
divide_obstacle(const struct divide *divide)
{
    const struct replica *replica = divide->replica;
    if (replica->load || replica->applied_index != divide->tapped_index) {
        sometimes_if(divide->options.is_source, "split.source_installed_snapshot");
        return "the parent has installed a snapshot";
    }
    if (replica_is_halted(replica))
        return "the parent has halted";
    if (divide->watch.failure)
        return "there is no memory to record which rows have changed";
    return divide->obstacle;
}

/* ---- where a row goes ---- */

struct place {
    uint32_t part; /* a child's index, DIVIDE_STAYS or ALL_PARTS */
    size_t prefix_bytes;
    uint8_t prefix[DIVIDE_PREFIX_BYTES_MAX]; /* the key prefix that the row owns */
};

static uint32_t
owner_of(const struct divide *divide, struct bytes prefix)
{
    struct bytes value;
    if (divide->owners->ops->get(divide->owners, prefix.data, prefix.count, &value) < 0)
        return DIVIDE_STAYS;
    uint32_t part = value.data[0];
    bytes_unref(&value);
    return part;
}

static int
set_owner(struct divide *divide, const struct place *place)
{
    return divide->owners->ops->put(divide->owners, place->prefix, place->prefix_bytes,
                                    bytes_borrow(&(uint8_t){(uint8_t)place->part}, 1));
}

static uint32_t
part_of(const struct divide *divide, struct bytes key)
{
    struct bytes by;
    enum divide_row kind = divide->ops->locate(divide->replica->machine, key, &by);
    if (kind == DIVIDE_SHARED)
        return ALL_PARTS;
    if (kind == DIVIDE_OWNED)
        return owner_of(divide, by);
    return divide->options.route(divide->options.arg, by);
}

static struct place
place_of(const struct divide *divide, uint32_t part, struct bytes key, const struct bytes *value)
{
    struct place place = {part};
    if (value && divide->ops->owned_prefix)
        place.prefix_bytes = divide->ops->owned_prefix(key, *value, place.prefix);
    return place;
}

/* ---- seeds ---- */

/* Returns -ENOSPC if the disk is nearly full, so that the split fails while the log has space. */
static int
check_disk(const struct divide *divide)
{
    const struct account_disk disk = account_disk(divide->replica->host->options.account);
    return disk.freeable_bytes < disk.reserve_bytes / 2 ? -ENOSPC : 0;
}

/* Adds a row to @seed. A seed in memory shares the parent's row instead of copying it. That is safe
 * because such a seed lives only until it is saved. */
static void
add_row(const struct divide *divide, struct replica *seed, struct bytes key, struct bytes value)
{
    struct table *table = divide->ops->table(seed->machine);
    bool lends = table_can_lend(divide->table, table);
    if (lends)
        table_lend_row(divide->cursor, table);
    divide->ops->set_row(seed->machine, key, &value);
    if (lends)
        table_lend_row(NULL, table);
}

/* Copies the next rows to the seeds. **Returns** -SKEIN_ENOTFOUND after the last row. */
static int
scan_rows(struct divide *divide, struct replica *const *seeds)
{
    struct table *table = divide->table;
    struct bytes key = {0}, value;
    for (uint64_t cost = 0; cost < SCAN_BYTES; cost += ROW_COST_BYTES + key.count + value.count) {
        int rc = table->ops->cursor_next(divide->cursor, &key, &value);
        /* If the scan ends before all rows were seen, a damaged page has hidden some of them. */
        if (rc < 0)
            return rc == -SKEIN_ENOTFOUND && divide->unscanned_count ? -SKEIN_ECORRUPT : rc;
        divide->unscanned_count--;
        divide->scanned_bytes += key.count + value.count;
        uint32_t part = part_of(divide, key);
        if (part == DIVIDE_STAYS)
            continue;
        const struct place place = place_of(divide, part, key, &value);
        if (place.prefix_bytes && (rc = set_owner(divide, &place)) < 0)
            return rc;
        /* Copy the value of a table on disk, because sharing it would pin the file's pages. Tables
         * in memory share large values. */
        if (table->ops->disk)
            value.buf = NULL;
        if (!value.buf && !spare_allows(value.count))
            return -SKEIN_ENOMEM;
        for (uint32_t i = 0; i < divide->options.part_count; i++)
            if (place.part == i || place.part == ALL_PARTS)
                add_row(divide, seeds[i], key, value);
    }
    return 0;
}

static int
relieve(const struct divide *divide, struct replica *seed)
{
    struct table *table = divide->ops->table(seed->machine);
    char why[512] = "";
    int rc = seed->host->options.machine_ops->failure(seed->machine, why);
    if (rc == 0 && table->ops->disk)
        rc = table->ops->disk->relieve(table);
    return rc < 0 ? rc : check_disk(divide);
}

int
divide_scan(struct divide *divide, struct replica *const *seeds, struct progress_task *task,
            char out_why[512])
{
    struct table *table = divide->table;
    skein_assert(divide->snapshot);
    if (!divide->cursor) {
        progress_phase(task, "dividing", divide->pin.begun.state_bytes);
        divide->cursor = table->ops->cursor_drain
                             ? table->ops->cursor_drain(divide->snapshot)
                             : table->ops->cursor_open(table, divide->snapshot, "", 0);
        for (uint32_t i = 0; i < divide->options.part_count; i++)
            divide->ops->begin(seeds[i]->machine, view_of(&divide->fields), true);
    }
    int rc = pin_check(&divide->pin, divide->scanned_bytes, out_why, 512);
    if (rc < 0)
        return rc;
    rc = spare_allows_copy() ? scan_rows(divide, seeds) : -SKEIN_ENOMEM;
    progress_reach(task, divide->scanned_bytes);
    if (rc == -SKEIN_ENOTFOUND) {
        release_snapshot(divide);
        for (uint32_t i = 0; i < divide->options.part_count; i++)
            divide->ops->end(seeds[i]->machine, view_of(&divide->fields), true);
        if (divide->watch.table && mutation_on(MUTATION_SPLIT_WATCHES_LATE))
            divide->watch.changed->ops->clear(divide->watch.changed);
        rc = 0;
    }
    for (uint32_t i = 0; rc == 0 && i < divide->options.part_count; i++)
        rc = relieve(divide, seeds[i]);
    if (rc < 0)
        return disk_explain(rc, "cannot divide the rows of", divide->replica->dir, out_why);
    return divide->snapshot != NULL;
}

struct file_sink {
    struct replica_sink base;
    const struct divide *divide;
    struct progress_task *task;
    struct checkpoint_writer *writer;
};

static int
write_piece(struct replica_sink *base, const void *data, size_t count)
{
    struct file_sink *sink = BASE_CONTAINER_OF(base, struct file_sink, base);
    int rc = skein_cancelled() ? -SKEIN_ECANCELED : check_disk(sink->divide);
    progress_add(sink->task, count);
    return rc < 0 ? rc : checkpoint_write(sink->writer, data, count);
}

/* Returns whether to save the seed as a checkpoint file. A table on disk needs the file only as the
 * base of the child's history. A base taken later would miss the child's first entries, and a large
 * table gets no later base. */
static bool
is_file_wanted(const struct divide *divide, const struct replica *seed)
{
    const struct replica_options *options = &divide->replica->host->options;
    if (!persist_is_machines(seed))
        return true;
    return options->history && options->history->is_on &&
           divide->scanned_bytes <= account_disk(options->account).slack_bytes / HISTORY_ROOM_PARTS;
}

int
divide_save(struct divide *divide, struct replica *seed, const struct identity *identity,
            struct progress_task *task)
{
    struct table *table = divide->ops->table(seed->machine);
    struct file_sink sink = {{write_piece}, divide, task};
    struct checkpoint_info info = divide->info;
    struct table_stats stats;
    skein_assert(divide_index(divide) && !divide->snapshot);
    info.snapshot.config = raft_config_of(identity->map.ids, identity->map.count);
    info.note_bytes = 0; /* omit the roster, which belongs to the parent */
    memcpy(info.cluster, identity->map.cluster, sizeof info.cluster);
    seed->applied_index = info.snapshot.index;
    seed->edition = edition_unpack(info.edition);
    table->ops->stats(table, &stats);
    progress_phase(task, "writing a new partition", stats.data_bytes);
    int rc = fence_record_child(seed->sessions->table, FENCE_CHILD_CONSISTENT);
    if (rc == 0 && persist_is_machines(seed))
        rc = persist_take(seed, &info);
    if (rc < 0 || !is_file_wanted(divide, seed) ||
        (rc = checkpoint_create(&sink.writer, seed->dir, &info)) < 0)
        return rc;
    rc = sessions_save(seed->sessions, seed->host->options.machine_ops, seed->machine, &sink.base);
    if (rc == 0)
        return checkpoint_commit(sink.writer);
    checkpoint_abort(sink.writer);
    return rc;
}

void
divide_close_seed(struct replica *seed)
{
    if (seed && !persist_is_machines(seed)) {
        struct table *table = seed->host->options.machine_ops->divide->table(seed->machine);
        table->ops->clear(table);
        while (table_memtable_reclaim(table, RECLAIM_NODES))
            skein_yield();
    }
    offline_close(seed);
}

/* ---- deltas ---- */

static int
add_step(struct divide *divide, uint32_t part, enum delta_step kind, struct bytes key,
         struct bytes value)
{
    for (uint32_t i = 0; i < divide->options.part_count; i++) {
        struct wire_writer *out = &divide->deltas[i].bytes;
        if (part != i && part != ALL_PARTS)
            continue;
        if (out->count == 0)
            delta_begin(out, false, view_of(&divide->fields));
        if (!delta_add(out, kind, key, value))
            return -SKEIN_ENOMEM;
        divide->sweep_bytes += key.count + value.count;
    }
    return 0;
}

/* Moves the rows under @place's prefix to the child that gets their owning row, if they are not
 * assigned to it yet. Such rows are either new, or have a new owner without having changed
 * themselves, as after a RENAME. */
static int
follow_owner(struct divide *divide, const struct place *place)
{
    struct table *table = divide->table;
    const struct bytes prefix = bytes_borrow(place->prefix, place->prefix_bytes);
    uint32_t former = owner_of(divide, prefix);
    if (former == place->part)
        return 0;
    int rc = add_step(divide, former, DELTA_REMOVE_PREFIX, prefix, (struct bytes){0});
    if (rc < 0 || (rc = set_owner(divide, place)) < 0 || place->part == DIVIDE_STAYS)
        return rc;
    struct table_cursor *cursor =
        table->ops->cursor_open(table, divide->fenced, prefix.data, prefix.count);
    struct bytes key, value;
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0 && key.count >= prefix.count &&
           memcmp(key.data, prefix.data, prefix.count) == 0) {
        table_watch_mark(&divide->watch, key);
        /* Charge these unsent rows to the sweep, so that the split does not look caught up. */
        divide->sweep_bytes += value.count;
    }
    table->ops->cursor_close(cursor);
    return rc == 0 || rc == -SKEIN_ENOTFOUND ? divide->watch.failure : rc;
}

/* Reads from @snapshot, or from the current version of @table if @snapshot is NULL. */
static int
get_row(struct table *table, struct table_snapshot *snapshot, struct bytes key,
        struct bytes *out_value)
{
    return snapshot ? table->ops->snapshot_get(snapshot, key.data, key.count, out_value)
                    : table->ops->get(table, key.data, key.count, out_value);
}

static int
collect_row(struct divide *divide, struct bytes key)
{
    struct bytes value = {0};
    int rc = get_row(divide->table, divide->fenced, key, &value);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        return rc;
    bool exists = rc == 0;
    if (!exists && mutation_on(MUTATION_SPLIT_KEEPS_REMOVED))
        return 0;
    const struct place place = place_of(divide, part_of(divide, key), key, exists ? &value : NULL);
    rc = add_step(divide, place.part, exists ? DELTA_PUT : DELTA_REMOVE, key, value);
    bytes_unref(&value);
    divide->sweep_bytes += ROW_COST_BYTES;
    return rc == 0 && place.prefix_bytes ? follow_owner(divide, &place) : rc;
}

/* Limits the write rate, because requests would otherwise wait at the fence for as long as this
 * sweep took. The limit is half of the write rate during the sweep, or half of the sweep's own rate
 * if that is lower. */
static void
slow_writes_down(struct divide *divide)
{
    const struct replica *replica = divide->replica;
    uint64_t logged_bytes = replica->checkpoint.log_bytes - divide->sweep_begun_log_bytes;
    double seconds = (double)(skein_now_ns() - divide->sweep_begun_ns) / 1e9;
    if (divide->fenced || logged_bytes == 0 || seconds < SHORT_PAUSE_SECONDS)
        return;
    double bytes = (double)amount_min(logged_bytes, divide->sweep_bytes);
    uint64_t rate = (uint64_t)(bytes / seconds / 2);
    /* If there is a limit already, cut it to a quarter or less. That limit did not suffice, which
     * suggests that short commands are changing large rows. */
    if (replica->host->room.split_rate)
        rate = amount_min(rate, replica->host->room.split_rate / 4);
    rate = amount_max(rate, WRITE_RATE_MIN);
    replica_log(replica, OBS_INFO, "writes are slowed down, so that a split can catch up",
                "bytes_per_second=%" PRIu64, rate);
    limit_writes(divide, rate);
}

static void
judge_sweep(struct divide *divide)
{
    divide->was_sweep_short = divide->sweep_bytes <= CAUGHT_UP_BYTES;
    if (divide->was_sweep_short)
        return;
    if (divide->sweep_bytes < divide->least_sweep_bytes / 4 * 3) {
        divide->least_sweep_bytes = divide->sweep_bytes;
        return;
    }
    /* Tighten the limit only every second sweep, because the sweep after a new limit still carries
     * rows that were written before that limit. */
    if (divide->fruitless_sweep_count++ % 2 == 0)
        slow_writes_down(divide);
}

static int
sweep(struct divide *divide)
{
    struct table *changed = divide->watch.changed;
    uint64_t until_bytes =
        divide->sweep_bytes + (buggify("split.small_deltas") ? 300 : COLLECT_BYTES);
    /* Limit the time of this step, because each read of a table on disk may block the shard. */
    uint64_t until_ns = skein_deadline_in(divide->replica->host->options.tick_ns / 4);
    uint32_t row_count = 0;
    struct bytes key, unused;
    int rc;
    if (!divide->sweep_keys) {
        divide->was_sweep_short = false;
        divide->sweep_begun_ns = skein_now_ns();
        divide->sweep_begun_log_bytes = divide->replica->checkpoint.log_bytes;
        divide->sweep_keys = changed->ops->snapshot_take(changed);
        divide->sweep_cursor = changed->ops->cursor_open(changed, divide->sweep_keys, "", 0);
    }
    while ((rc = changed->ops->cursor_next(divide->sweep_cursor, &key, &unused)) == 0) {
        divide->swept_key = key;
        if ((rc = changed->ops->remove(changed, key.data, key.count)) == 0)
            rc = collect_row(divide, key);
        if (rc < 0 || divide->sweep_bytes >= until_bytes || skein_now_ns() > until_ns ||
            (divide->table->ops->disk && ++row_count == DISK_ROWS_MAX))
            return rc;
    }
    end_sweep(divide);
    judge_sweep(divide);
    divide->sweep_bytes = 0;
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

/* Reads ahead the same owned rows that follow_owner will read. */
static void
read_owned_rows(const struct divide *divide, struct table *table, struct table_snapshot *snapshot,
                const struct place *place)
{
    struct bytes key, value, prefix = bytes_borrow(place->prefix, place->prefix_bytes);
    if (prefix.count == 0 || place->part == DIVIDE_STAYS || owner_of(divide, prefix) == place->part)
        return;
    struct table_cursor *cursor =
        table->ops->cursor_open(table, snapshot, prefix.data, prefix.count);
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && key.count >= prefix.count &&
           memcmp(key.data, prefix.data, prefix.count) == 0)
        continue;
    table->ops->cursor_close(cursor);
}

/* Reads the rows that the next step of the sweep will read. */
static void
read_next_rows(const struct divide *divide, struct table *table, struct table_snapshot *snapshot)
{
    struct table *changed = divide->watch.changed;
    struct table_snapshot *keys = divide->sweep_keys;
    struct bytes key = divide->swept_key, value;
    if (!keys)
        keys = changed->ops->snapshot_take(changed);
    struct table_cursor *cursor = changed->ops->cursor_open(changed, keys, key.data, key.count);
    if (divide->swept_key.data)
        (void)changed->ops->cursor_next(cursor, &key, &value);
    for (uint64_t count = 0, bytes = 0; count < DISK_ROWS_MAX && bytes < COLLECT_BYTES &&
                                        changed->ops->cursor_next(cursor, &key, &value) == 0;
         count++) {
        if (get_row(table, snapshot, key, &value) < 0)
            continue;
        const struct place place = place_of(divide, part_of(divide, key), key, &value);
        bytes += place.part == DIVIDE_STAYS ? 0 : value.count;
        bytes_unref(&value);
        read_owned_rows(divide, table, snapshot, &place);
    }
    changed->ops->cursor_close(cursor);
    if (keys != divide->sweep_keys)
        changed->ops->snapshot_release(keys);
}

static void
dry_run_sweep(void *arg, struct table *view)
{
    read_next_rows(arg, view, NULL);
}

void
divide_read_ahead(struct divide *divide)
{
    struct table *table = divide->table;
    if (!divide->watch.table || divide->has_ended || !table_is_cold(table))
        return;
    table_dry_run(table, dry_run_sweep, divide, true);
    if (!divide->fenced)
        return;
    /* The dry run has fetched many pages at once, but those of the current version. The rows at the
     * fence are on other pages if the table has been written to disk since. */
    table_snapshot_may_wait(table, divide->fenced);
    read_next_rows(divide, table, divide->fenced);
    table_cold_ops_of(table)->on_miss(table, divide->fenced, TABLE_MISS_BLOCKS);
}

bool
divide_has_caught_up(const struct divide *divide)
{
    return divide->was_sweep_short || divide->fruitless_sweep_count >= FRUITLESS_SWEEPS_MAX;
}

static int
add_last_step(struct divide *divide)
{
    struct wire_writer sessions = {0};
    skein_assert(divide->fenced && !divide->watch.was_cleared);
    int rc = sessions_save_for_child(divide->replica->sessions, &sessions);
    if (rc == 0)
        rc = add_step(divide, ALL_PARTS, DELTA_LAST, (struct bytes){0}, view_of(&sessions));
    wire_writer_deinit(&sessions);
    divide->has_ended = true;
    return rc;
}

static void
end_delta(struct divide *divide, uint32_t part, bool is_consistent)
{
    struct wire_writer *out = &divide->deltas[part].bytes;
    if (out->count == 0 && is_consistent && divide->deltas[part].is_unfinished)
        delta_begin(out, false, view_of(&divide->fields));
    if (out->count == 0)
        return;
    divide->deltas[part].is_unfinished = !is_consistent;
    if (is_consistent)
        out->data[0] |= DELTA_CONSISTENT;
}

int
divide_collect(struct divide *divide, uint32_t generation)
{
    struct table_watch *watch = &divide->watch;
    struct table_stats left;
    skein_assert(divide->tapped_index == divide->replica->applied_index && !watch->failure);
    skein_assert(watch->table && !divide->snapshot && !divide_obstacle(divide));
    for (uint32_t i = 0; i < divide->options.part_count; i++)
        if (divide->deltas[i].bytes.count > 0 || divide->has_ended)
            return 0;
    if (!divide->fenced)
        read_fields(divide);
    if (watch->was_cleared) {
        watch->was_cleared = false;
        /* Count the aborted sweep, so that frequent clearing cannot postpone the fence forever. */
        divide->fruitless_sweep_count += divide->sweep_keys != NULL;
        end_sweep(divide);
        divide->owners->ops->clear(divide->owners);
        for (uint32_t i = 0; i < divide->options.part_count; i++)
            delta_begin(&divide->deltas[i].bytes, true, view_of(&divide->fields));
    }
    bool is_fenced = fence_offline_generation(divide->replica) == generation;
    /* @generation must directly follow the generation at the marker. Otherwise the first fence
     * after the marker does not belong to this split. */
    if (divide->generation + 1 != generation)
        return -SKEIN_EMOVED;
    if (is_fenced && mutation_on(MUTATION_LOST_TAIL)) {
        end_sweep(divide);
        watch->changed->ops->clear(watch->changed);
    }
    int rc = sweep(divide);
    watch->changed->ops->stats(watch->changed, &left);
    if (rc == 0 && is_fenced && left.key_count == 0)
        rc = add_last_step(divide);
    for (uint32_t i = 0; i < divide->options.part_count; i++)
        end_delta(divide, i, left.key_count == 0);
    return rc;
}

struct bytes
divide_take_entry(struct divide *divide, uint32_t part)
{
    struct wire_writer *delta = &divide->deltas[part].bytes;
    size_t *taken_bytes = &divide->deltas[part].taken_bytes;
    size_t left = delta->count - *taken_bytes, count = amount_min(left, PIECE_BYTES);
    if (left == 0)
        return (struct bytes){0};
    if (*taken_bytes == 0 && buggify("split.delta_in_pieces"))
        count = count / 2 + 1;
    struct bytes entry = delta_entry(bytes_borrow(delta->data + *taken_bytes, count), count < left,
                                     divide->replica->log_time_ms);
    *taken_bytes += count;
    if (count == left) {
        wire_writer_deinit(delta);
        *taken_bytes = 0;
    }
    return entry;
}
