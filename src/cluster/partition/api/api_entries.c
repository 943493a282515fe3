/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_entries.h"

#include <string.h>

#include "base/amount.h"
#include "base/audit_outbox.h"
#include "base/text/escape.h"
#include "cluster/partition/api/api_table.h"
#include "cluster/partition/api/commands.h"
#include "replica/locks/protocol.h"
#include "replica/pruning.h"
#include "skein/outbox.h"
#include "skein/shard.h"
#include "table/api.h"

/* It must never change, because it determines the effect of a log entry. */
#define STRAY_VISIT_COUNT 512u
/* So many partitions commit their shares of a batch at once. */
#define SENDER_COUNT 16u

static void
note_failure(struct adapted *adapted, int rc)
{
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
}

/* ---- strays ---- */

static struct bytes
shortened(struct bytes key)
{
    return bytes_borrow(key.data, amount_min(key.count, PARTITION_STRAY_KEY_BYTES));
}

/* A position has only the start of a key, so a step must not end between two keys that share it. */
static bool
shares_position(struct bytes key, const struct wire_writer *previous)
{
    return skein_bytes_equal(bytes_to_public(shortened(key)), bytes_to_public(txn_view(previous)));
}

void
partition_run_strays(struct adapted *adapted, struct bytes body, bool removes,
                     struct wire_writer *reply)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    struct partition_slots own = {.first = wire_get_u16(&in)};
    own.end = wire_get_u16(&in);
    if (in.failed || !adapted->adapter->extras.routing_key ||
        (removes && !pruning_is_offered(adapted->replica)))
        return;
    partition_update_mask(adapted);
    struct table *table = ((struct skein_table *)adapted->user)->inner;
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, in.at, wire_left(&in));
    struct wire_writer first = {0}, previous = {0};
    struct bytes key = {0}, value;
    uint32_t visit_count = 0, stray_count = 0;
    int rc = 0;
    while (rc == 0 && (rc = table->ops->cursor_next(cursor, &key, &value)) == 0 &&
           (visit_count++ < STRAY_VISIT_COUNT || shares_position(key, &previous))) {
        previous.count = 0;
        wire_put_raw(&previous, key.data, shortened(key).count);
        if (!partition_table_is_stray(own, partition_table_routing_key(adapted->adapter, key)) ||
            table_hides(adapted->user, key.data, key.count))
            continue;
        if (stray_count++ == 0)
            wire_put_raw(&first, previous.data, previous.count);
        if (removes)
            rc = table_remove_any(adapted->user, key, value.count);
    }
    note_failure(adapted, rc);
    if (reply) {
        wire_put_u32(reply, stray_count);
        txn_put_list(reply, first.data, first.count);
        wire_put_raw(reply, key.data, rc == 0 ? shortened(key).count : 0);
    }
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    wire_writer_deinit(&first);
    wire_writer_deinit(&previous);
}

static void
put_search(const struct partition_errand *errand, struct wire_writer *out)
{
    const struct partition_strays *strays = errand->arg;
    wire_put_u8(out, COMMAND_STRAYS);
    wire_put_u16(out, errand->slots.first);
    wire_put_u16(out, errand->slots.end);
    wire_put_raw(out, strays->from, strays->from_bytes);
}

int
partition_find_strays(struct partition_shard *shard, struct partition_strays *strays, bool removes,
                      uint64_t deadline_ns)
{
    struct partition_errand errand = {REPLICA_READ, put_search, strays};
    int rc = partition_route_slot(shard, strays->slot, &errand, deadline_ns);
    /* Strays are rare, so only the steps that have found some go through the log. */
    if (rc == 0 && removes && errand.reply.count >= 4 && wire_load(errand.reply.data, 4) > 0) {
        bytes_unref(&errand.reply);
        errand.kind = REPLICA_WRITE;
        rc = partition_route_slot(shard, strays->slot, &errand, deadline_ns);
    }
    struct wire_reader in = wire_reader_of(errand.reply.data, errand.reply.count);
    uint32_t count = wire_get_u32(&in);
    const struct bytes first = txn_get_list(&in);
    if (rc == 0 && (in.failed || wire_left(&in) > sizeof strays->from))
        rc = -SKEIN_EFORMAT;
    if (rc == 0 && strays->count == 0 && count > 0) {
        strays->first_partition = errand.id;
        (void)escape_name(first.data, first.count, strays->first_key, sizeof strays->first_key);
    }
    if (rc == 0) {
        strays->count += count;
        strays->from_bytes = wire_left(&in);
        memcpy(strays->from, in.at, strays->from_bytes);
        if (strays->from_bytes == 0)
            strays->slot = errand.slots.end;
    }
    bytes_unref(&errand.reply);
    return rc;
}

/* ---- loading a backup ---- */

static bool
are_entries(struct wire_reader in)
{
    while (wire_left(&in) > 0 && !in.failed) {
        size_t key_bytes = txn_get_list(&in).count, value_bytes = txn_get_list(&in).count;
        if (key_bytes > TABLE_KEY_BYTES_MAX || value_bytes > TABLE_VALUE_BYTES_MAX)
            return false;
    }
    return !in.failed;
}

/* Entries of an older edition would miss their migration, if the service has any. */
static bool
takes_edition(const struct adapted *adapted, uint16_t edition)
{
    if (adapted->adapter->extras.migrate)
        return edition == adapter_edition(adapted);
    return edition <= adapter_edition(adapted);
}

/* The marks say which messages the present entries reflect. The backup's entries replace those, and
 * bring their own marks. */
static void
forget_marks(struct adapted *adapted)
{
    struct table *table = ((struct skein_table *)adapted->user)->inner;
    struct wire_writer prefix = {0};
    struct bytes key, value;
    outbox_put_area(&prefix, OUTBOX_MARK);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor =
        table->ops->cursor_open(table, snapshot, prefix.data, prefix.count);
    int rc = 0;
    while (rc == 0 && (rc = table->ops->cursor_next(cursor, &key, &value)) == 0 &&
           outbox_area_of(key) == OUTBOX_MARK)
        rc = table_write_reserved(adapted->user, key, (struct bytes){0});
    note_failure(adapted, rc);
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    wire_writer_deinit(&prefix);
    (void)audit_outbox(AUDIT_OUTBOX_MAY_BE_LOST);
}

/* Whether the row with @key, which may come from any file, is one that stores @message. */
static bool
is_row_of(struct bytes key, const struct outbox_message *message)
{
    struct wire_writer own = {0};
    outbox_put_key(&own, message);
    bool is_equal = skein_bytes_equal(bytes_to_public(key), bytes_to_public(txn_view(&own)));
    wire_writer_deinit(&own);
    bool may_have_name = message->area == OUTBOX_LATER || message->area == OUTBOX_OWN;
    return is_equal && message->from.count <= SKEIN_OUTBOX_KEY_BYTES_MAX &&
           message->name.count <= (may_have_name ? SKEIN_OUTBOX_KEY_BYTES_MAX : 0);
}

/* Adds a backup's message to those that wait here, which rebuilds the rows of its slot and its
 * name. The backup's clocks are left out, because one that is set back would repeat ids. */
static void
load_outbox_row(struct adapted *adapted, struct bytes key, struct bytes value)
{
    struct outbox_rows *rows = adapter_outbox_rows(adapted);
    struct outbox_message message;
    struct outbox_row old;
    if (outbox_area_of(key) == OUTBOX_MARK)
        note_failure(adapted, table_write_reserved(adapted->user, key, value));
    if (!outbox_decode(value, &message) || !is_row_of(key, &message))
        return;
    if (outbox_get(rows, key, &old) ||
        (message.name.count > 0 && outbox_get_named(rows, &message, &old))) {
        outbox_remove(rows, &old.message);
        bytes_unref(&old.value);
    }
    outbox_put(rows, &message);
}

static enum partition_load_verdict
check_entries(struct adapted *adapted, enum partition_load_step step)
{
    struct skein_table_stats stats;
    bool has_outbox = adapter_has_outbox(adapted);
    skein_table_stats(adapted->user, &stats);
    if (stats.key_count == 0 && !(has_outbox && outbox_sum(adapter_outbox_rows(adapted)).bytes > 0))
        return PARTITION_LOAD_OK;
    if (step == PARTITION_LOAD_CHECK_EMPTY)
        return PARTITION_LOAD_NOT_EMPTY;
    return has_outbox && !pruning_is_loading(adapted->replica) ? PARTITION_LOAD_MIXES
                                                               : PARTITION_LOAD_OK;
}

static enum partition_load_verdict
take_step(struct adapted *adapted, struct wire_reader in, bool writes)
{
    uint8_t step = wire_get_u8(&in);
    uint16_t edition = wire_get_u16(&in);
    if (!are_entries(in) || step > PARTITION_LOAD_END || writes != (step >= PARTITION_LOAD_BEGIN))
        return PARTITION_LOAD_MALFORMED;
    if (step != PARTITION_LOAD_END && !takes_edition(adapted, edition))
        return PARTITION_LOAD_OTHER_EDITION;
    partition_update_mask(adapted);
    if (step < PARTITION_LOAD_BEGIN)
        return check_entries(adapted, step);
    if (step == PARTITION_LOAD_BEGIN && adapter_has_outbox(adapted) &&
        !pruning_is_loading(adapted->replica))
        forget_marks(adapted);
    if (step == PARTITION_LOAD_BEGIN || step == PARTITION_LOAD_END)
        pruning_set_loading(adapted->replica, step == PARTITION_LOAD_BEGIN);
    if (step != PARTITION_LOAD_ENTRIES)
        return PARTITION_LOAD_OK;
    /* This also keeps a late copy of a batch from overwriting what clients have written since. */
    if (!pruning_is_loading(adapted->replica))
        return PARTITION_LOAD_NOT_BEGUN;
    adapter_feed_skip(adapted); /* like a restore, a load makes followers read the state again */
    while (wire_left(&in) > 0 && adapted->failure == 0) {
        const struct bytes key = txn_get_list(&in), value = txn_get_list(&in);
        if (adapter_has_outbox(adapted) && outbox_is_row(key))
            load_outbox_row(adapted, key, value);
        else
            note_failure(adapted, skein_table_write(adapted->user, key.data, key.count, value.data,
                                                    value.count));
    }
    return PARTITION_LOAD_OK;
}

void
partition_run_load(struct adapted *adapted, struct bytes body, bool writes,
                   struct wire_writer *reply)
{
    if (!adapted->adapter->extras.routing_key || !pruning_is_offered(adapted->replica))
        return;
    enum partition_load_verdict verdict =
        take_step(adapted, wire_reader_of(body.data, body.count), writes);
    if (writes)
        adapter_note_change(adapted);
    if (reply)
        wire_put_u8(reply, (uint8_t)verdict);
}

struct batch {
    const struct partition_entries *load;
    struct partition_shard *shard;
    uint64_t timeout_ns;
    struct wire_writer slots; /* a u16 for each entry */
    uint32_t next_slot;       /* the first that no fiber has taken */
    int result;               /* the first that is not 0 */
};

static void
put_share(const struct partition_errand *errand, struct wire_writer *out)
{
    const struct batch *batch = errand->arg;
    const struct partition_entries *load = batch->load;
    struct wire_reader in = wire_reader_of(load->entries.data, load->entries.count);
    wire_put_u8(out, COMMAND_LOAD);
    wire_put_u8(out, (uint8_t)load->step);
    wire_put_u16(out, load->edition);
    size_t head_bytes = out->count;
    for (size_t at = 0; at < batch->slots.count; at += 2) {
        const struct bytes key = txn_get_list(&in), value = txn_get_list(&in);
        uint64_t slot = wire_load(batch->slots.data + at, 2);
        if (slot < errand->slots.first || slot >= errand->slots.end)
            continue;
        txn_put_list(out, key.data, key.count);
        txn_put_list(out, value.data, value.count);
    }
    if (load->step == PARTITION_LOAD_ENTRIES && out->count == head_bytes)
        out->count = 0;
}

/* Takes one partition after another. Each may have split by the time that it is called. */
static void
send_shares(void *arg)
{
    struct batch *batch = arg;
    struct partition_errand errand = {
        batch->load->step >= PARTITION_LOAD_BEGIN ? REPLICA_WRITE : REPLICA_READ, put_share, batch};
    while (batch->result == 0 && batch->next_slot < SKEIN_PARTITION_SLOT_COUNT) {
        const struct partition_map *map = partition_shard_map(batch->shard);
        uint32_t slot = batch->next_slot, end = SKEIN_PARTITION_SLOT_COUNT;
        const struct partition_bound at = partition_bound_of_slot(slot);
        if (map)
            end = partition_range_slots(partition_range(map, partition_map_owner(map, &at))).end;
        for (batch->next_slot = end; batch->result == 0 && slot < end; slot = errand.slots.end) {
            int rc = partition_route_slot(batch->shard, slot, &errand,
                                          skein_deadline_in(batch->timeout_ns));
            if (rc == 0 && !errand.is_skipped)
                rc = errand.reply.count == 1 ? errand.reply.data[0] : -SKEIN_EFORMAT;
            bytes_unref(&errand.reply);
            if (batch->result == 0)
                batch->result = rc;
        }
    }
}

int
partition_load_entries(struct partition_shard *shard, const struct partition_entries *load,
                       uint64_t timeout_ns)
{
    struct wire_reader in = wire_reader_of(load->entries.data, load->entries.count);
    struct batch batch = {load, shard, timeout_ns};
    struct skein_scope scope;
    if (!are_entries(in))
        return PARTITION_LOAD_MALFORMED;
    for (; wire_left(&in) > 0; (void)txn_get_list(&in)) {
        const struct bytes key = partition_table_routing_key(load->adapter, txn_get_list(&in));
        wire_put_u16(&batch.slots, (uint16_t)skein_partition_slot(key.data, key.count));
    }
    skein_scope_init(&scope);
    for (unsigned i = 1; i < SENDER_COUNT; i++)
        (void)!skein_spawn(&scope, "load", send_shares, &batch, SKEIN_STACK_LARGE);
    send_shares(&batch);
    skein_scope_join(&scope);
    wire_writer_deinit(&batch.slots);
    return batch.result;
}
