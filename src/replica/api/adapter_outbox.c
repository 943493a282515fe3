/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements skein/outbox.h. What a command sends and cancels is collected as a list of changes
 * (table/changes.h), and reaches the rows only if the command is kept.
 */
#include "replica/api/adapter_outbox.h"

#include <string.h>

#include "base/hash/hash_slot.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/options.h"
#include "replica/api/outbox_audit.h"
#include "replica/fence.h"
#include "replica/state/log.h"
#include "skein/outbox.h"
#include "table/api.h"
#include "table/changes.h"

#define STAGED_BYTES_MAX ((size_t)32 << 20)
#define KEPT_BUFFER_BYTES_MAX ((size_t)64 << 10)

void
adapter_outbox_init(struct adapted *adapted)
{
    struct skein_table *table = adapted->user;
    table->reserved.prefix = bytes_borrow(OUTBOX_PREFIX, OUTBOX_PREFIX_BYTES);
    adapted->outbox.rows = (struct outbox_rows){.table = table, .failure = &adapted->failure};
    skein_waitq_init(&adapted->outbox.rows.changed);
    (void)audit_outbox(AUDIT_OUTBOX_OPENED, adapted);
}

bool
adapter_has_outbox(const struct adapted *adapted)
{
    uint16_t edition = adapted->adapter->extras.outbox_edition;
    return edition != 0 && adapter_edition(adapted) >= edition;
}

struct outbox_rows *
adapter_outbox_rows(struct adapted *adapted)
{
    skein_assert(adapted->outbox.rows.table == adapted->user);
    if (adapted->adapter->update_mask)
        adapted->adapter->update_mask(adapted);
    adapted->outbox.rows.lineage = adapter_cluster_id(adapted);
    if (mutation_on(MUTATION_OUTBOX_ID_REUSED))
        adapted->outbox.rows.lineage = adapter_partition(adapted);
    return &adapted->outbox.rows;
}

uint32_t
adapter_partition(const struct adapted *adapted)
{
    return replica_number(adapted->replica);
}

/* ---- during a command ---- */

/* The data of the result is NULL if @command has no key. */
static struct bytes
key_of(const struct adapted *adapted, struct bytes command)
{
    const void *key = NULL;
    size_t count = adapted->adapter->key_of ? adapted->adapter->key_of(adapted, command, &key) : 0;
    return key ? bytes_borrow(key, count) : (struct bytes){0};
}

uint16_t
adapter_outbox_slot_of(const struct adapted *adapted, struct bytes command, uint16_t own_slot)
{
    const struct bytes key = key_of(adapted, command);
    return key.data ? (uint16_t)hash_slot(key.data, key.count) : own_slot;
}

/*
 * A partition's state does not say which hash slots it owns, and a node's map may be older or newer
 * than the entry. So a command without a key may send only from the slots in which it has found a
 * row. This has a bit for each slot, while such a command runs, which cannot suspend.
 */
static _Thread_local uint8_t *found_slots;

static void
note_found(const void *row_key, size_t count)
{
    const void *key = NULL;
    row_key = row_key ? row_key : ""; /* a lookup may pass NULL for the empty key */
    size_t key_bytes = adapter_routing_key(adapter_running()->adapter,
                                           bytes_borrow(row_key, count))(row_key, count, &key);
    if (!key || key_bytes == 0) /* every partition has such a row */
        return;
    const uint32_t slot = hash_slot(key, key_bytes);
    found_slots[slot / 8] |= (uint8_t)(1u << slot % 8);
}

void
adapter_outbox_begin(struct adapted *adapted, const struct bytes *command)
{
    struct table_guard *guard = ((struct skein_table *)adapted->user)->guard;
    if (!adapted->adapter->extras.routing_key || !adapted->replica ||
        (command && !adapter_is_timer(adapted, *command) && key_of(adapted, *command).data) ||
        fence_offline_generation(adapted->replica) == 0)
        return;
    found_slots = mem_zalloc(HASH_SLOT_COUNT / 8);
    guard->on_found = note_found;
}

void
adapter_outbox_finish(struct adapted *adapted)
{
    struct table_guard *guard = ((struct skein_table *)adapted->user)->guard;
    if (guard->on_found)
        mem_free(found_slots);
    guard->on_found = NULL;
}

static bool
may_be_foreign(const struct table_guard *guard, uint16_t slot)
{
    return guard->on_found && !(found_slots[slot / 8] & 1u << slot % 8);
}

static int
refuse(struct table_guard *guard, int code, const char *why)
{
    guard->refused = why;
    guard->refused_code = code;
    return code;
}

static bool
is_given_away(struct outbox_rows *rows, uint16_t slot)
{
    rows->key.count = 0;
    outbox_put_area(&rows->key, OUTBOX_SLOT);
    outbox_put_token(&rows->key, slot);
    return table_hides(rows->table, rows->key.data, rows->key.count);
}

/* Completes `from` and the slots. @command is NULL unless the running command can have a key.
 * **Returns** NULL, or the rule that @message breaks. */
static const char *
address(struct adapted *adapted, const struct bytes *command, struct outbox_message *message)
{
    bool is_command = message->handler.count == 0 && message->data.data;
    uint16_t to_slot = is_command ? adapter_outbox_slot_of(adapted, message->data, UINT16_MAX) : 0;
    /* This call comes last, because the guard still uses what key_of has said of this command. */
    const struct bytes own = command ? key_of(adapted, *command) : (struct bytes){0};
    bool is_named = message->from.count > 0;
    if (!is_named)
        message->from = own;
    message->slot = (uint16_t)hash_slot(message->from.count ? message->from.data : (const void *)"",
                                        message->from.count);
    message->to_slot = to_slot == UINT16_MAX ? message->slot : to_slot;
    if (!adapted->adapter->extras.routing_key)
        return NULL;
    if (!is_named && !own.data)
        return "a command without a key must set `from` to the routing key of its message";
    if (is_named && own.data && hash_slot(own.data, own.count) != message->slot)
        return "a message's `from` is in another hash slot than the command's key_of";
    if (!own.data && is_given_away(&adapted->outbox.rows, message->slot))
        return "a message's `from` belongs to another partition";
    return NULL;
}

static bool
is_too_big(const struct adapted *adapted, const struct outbox_message *message)
{
    return message->data.count > SKEIN_OUTBOX_DATA_BYTES_MAX ||
           message->from.count > SKEIN_OUTBOX_KEY_BYTES_MAX ||
           message->name.count > SKEIN_OUTBOX_KEY_BYTES_MAX ||
           message->idempotency_key.count > SKEIN_OUTBOX_KEY_BYTES_MAX ||
           message->handler.count > SKEIN_OUTBOX_HANDLER_BYTES_MAX ||
           adapted->outbox.staged.count + message->data.count > STAGED_BYTES_MAX;
}

void
adapter_outbox_stage(struct adapted *adapted, const struct table_change *change)
{
    struct table_guard *guard = ((struct skein_table *)adapted->user)->guard;
    table_change_put(&adapted->outbox.staged, *change);
    if (guard->changes)
        table_change_put(guard->changes, *change);
    guard->has_changed = true;
    guard->has_sent |= change->kind == TABLE_CHANGE_MESSAGE;
}

/* @fault: NULL, or a rule that the caller has already found broken. */
static int
stage(enum table_change_kind kind, struct outbox_message *message, const char *fault)
{
    const struct bytes *command;
    struct adapted *adapted = adapter_writing(&command);
    if (!adapted)
        return -SKEIN_EINVALID;
    struct table_guard *guard = ((struct skein_table *)adapted->user)->guard;
    if (adapted->adapter->extras.outbox_edition == 0)
        return refuse(guard, -SKEIN_EINVALID,
                      "the machine sends no messages; set outbox_edition in skein_machine_extras");
    if (!adapter_has_outbox(adapted))
        return refuse(guard, -SKEIN_EFORMAT,
                      "outbox_edition is not in force yet; ask skein_command_edition first");
    bool is_timer = command && adapter_is_timer(adapted, *command);
    struct outbox_rows *rows = adapter_outbox_rows(adapted);
    if (!fault)
        fault = address(adapted, is_timer ? NULL : command, message);
    if (!fault && kind == TABLE_CHANGE_MESSAGE && may_be_foreign(guard, message->slot))
        fault = "a message's `from` may belong to another partition; without a key of its own, a "
                "command must name the routing key of a row that it has read";
    if (fault)
        return refuse(guard, -SKEIN_EINVALID, fault);
    if (is_too_big(adapted, message))
        return refuse(guard, -SKEIN_ETOOBIG, "a message exceeds a limit of skein/outbox.h");
    if (kind == TABLE_CHANGE_MESSAGE && !guard->drains && !is_timer && !guard->has_sent)
        guard->is_over_limit = outbox_pressure(rows) != 0;
    message->edition = adapter_edition(adapted);
    message->area = message->due_ms ? OUTBOX_LATER : outbox_queue_area(message);
    if (mutation_on(MUTATION_OUTBOX_EARLY) && message->name.count == 0)
        message->area = outbox_queue_area(message);
    rows->value.count = 0;
    outbox_encode(&rows->value, message);
    adapter_outbox_stage(
        adapted,
        &(struct table_change){kind, .value = bytes_borrow(rows->value.data, rows->value.count)});
    return 0;
}

static struct bytes
borrow(struct skein_bytes bytes)
{
    return bytes_borrow(bytes.count ? bytes.data : (const void *)"", bytes.count);
}

int
skein_outbox_send(const struct skein_outbox_message *message)
{
    USAGE_NOT_NULL(message);
    const char *fault = OPTIONS_FAULT(outbox_message, message), *handler = message->handler;
    if (handler && !handler[0])
        fault = "a message's handler has an empty name; leave it NULL to send a command";
    else if (message->name.count > 0 && message->due_ms == 0)
        fault = "a message with a name needs a due time";
    else if (message->idempotency_key.count > 0 &&
             memchr(message->idempotency_key.data, '\0', message->idempotency_key.count))
        fault = "a message's idempotency_key is text, and cannot contain a NUL";
    struct outbox_message own = {.due_ms = message->due_ms,
                                 .from = borrow(message->from),
                                 .handler = bytes_borrow(handler, handler ? strlen(handler) : 0),
                                 .name = borrow(message->name),
                                 .idempotency_key = borrow(message->idempotency_key),
                                 .data = borrow(message->data)};
    return stage(TABLE_CHANGE_MESSAGE, &own, fault);
}

int
skein_outbox_cancel(struct skein_bytes from, struct skein_bytes name)
{
    struct outbox_message own = {.from = borrow(from), .name = borrow(name)};
    return stage(TABLE_CHANGE_CANCEL, &own, name.count ? NULL : "a message's name cannot be empty");
}

/* ---- after it ---- */

static void
store_staged(struct outbox_rows *rows, const struct table_change *change, uint64_t time_ms)
{
    struct outbox_message message;
    struct outbox_row old;
    if (!outbox_decode(change->value, &message)) /* a trial's list may come from a peer's disk */
        return;
    if (message.name.count > 0 && outbox_get_named(rows, &message, &old)) {
        outbox_remove(rows, &old.message);
        outbox_audit(rows, AUDIT_OUTBOX_CANCELLED, &old.message);
        bytes_unref(&old.value);
    }
    if (change->kind == TABLE_CHANGE_CANCEL)
        return;
    message.sent_ms = time_ms;
    outbox_add(rows, &message);
    outbox_audit(rows, AUDIT_OUTBOX_SENT, &message);
}

void
adapter_outbox_end(struct adapted *adapted, bool is_kept, uint64_t time_ms)
{
    struct wire_writer *staged = &adapted->outbox.staged;
    struct wire_reader in = wire_reader_of(staged->data, is_kept ? staged->count : 0);
    for (struct table_change change; adapted->failure == 0 && table_change_next(&in, &change);)
        store_staged(adapter_outbox_rows(adapted), &change, time_ms);
    if (staged->capacity > KEPT_BUFFER_BYTES_MAX)
        wire_writer_deinit(staged);
    staged->count = 0;
}
