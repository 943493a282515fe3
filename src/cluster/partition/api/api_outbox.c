/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_outbox.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "cluster/partition/api/api_table.h"
#include "cluster/partition/api/commands.h"
#include "replica/api/outbox_audit.h"
#include "replica/edition.h"
#include "replica/left_out.h"
#include "replica/locks/locks.h"
#include "replica/locks/protocol.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "table/api.h"

#define HEAD_BYTES (1 + OUTBOX_CAUSE_BYTES)
/* No transaction asks for this lock, so only one on the whole partition conflicts with it. */
#define WHOLE_PARTITION_ONLY UINT64_C(0x786f6274756ffeff)

/* ---- building the commands ---- */

static void
put_head(struct wire_writer *out, enum command_kind kind, struct outbox_cause cause)
{
    wire_put_u8(out, (uint8_t)kind);
    wire_put_u32(out, cause.partition);
    wire_put_u64(out, cause.index);
}

void
partition_outbox_begin_settle(struct wire_writer *out, struct outbox_cause cause)
{
    put_head(out, COMMAND_SETTLE, cause);
}

void
partition_outbox_put_settlement(struct wire_writer *out, struct outbox_settlement settlement)
{
    wire_put_u8(out, (uint8_t)settlement.op);
    wire_put_u16(out, settlement.number);
    txn_put_list(out, settlement.key.data, settlement.key.count);
    txn_put_list(out, settlement.bytes.data, settlement.bytes.count);
}

void
partition_outbox_begin_deliver(struct wire_writer *out, struct outbox_cause cause, bool waits,
                               struct partition_slots own)
{
    put_head(out, COMMAND_DELIVER, cause);
    wire_put_u8(out, waits);
    wire_put_u16(out, own.first);
    wire_put_u16(out, own.end);
}

void
partition_outbox_put_message(struct wire_writer *out, const struct outbox_message *message)
{
    struct outbox_message sent = *message;
    if (sent.area == OUTBOX_OWN)
        sent.from = sent.name = sent.data = (struct bytes){0};
    wire_put_u32(out, (uint32_t)outbox_encoded_bytes(&sent));
    outbox_encode(out, &sent);
}

struct cause
partition_outbox_cause(struct bytes command)
{
    if (command.count < HEAD_BYTES ||
        (command.data[0] != COMMAND_DELIVER && command.data[0] != COMMAND_SETTLE))
        return (struct cause){0};
    return (struct cause){(uint32_t)wire_load(command.data + 1, 4), wire_load(command.data + 5, 8)};
}

/* ---- delivering ---- */

struct delivery {
    struct adapted *adapted;
    struct outbox_rows *rows;
    struct wire_reader in;
    bool waits;
    struct partition_slots senders;
    struct wire_writer scratch;
};

static struct delivery
open_delivery(struct adapted *adapted, struct bytes command)
{
    struct delivery delivery = {adapted, adapter_outbox_rows(adapted),
                                wire_reader_of(command.data, command.count)};
    (void)wire_get_raw(&delivery.in, HEAD_BYTES);
    delivery.waits = wire_get_u8(&delivery.in) != 0;
    delivery.senders.first = wire_get_u16(&delivery.in);
    delivery.senders.end = wire_get_u16(&delivery.in);
    if (mutation_on(MUTATION_OUTBOX_MARK_TOO_WIDE))
        delivery.senders = (struct partition_slots){0, SKEIN_PARTITION_SLOT_COUNT};
    return delivery;
}

static bool
next_message(struct delivery *delivery, struct outbox_message *out_message)
{
    return wire_left(&delivery->in) > 0 && !delivery->in.failed &&
           outbox_decode(txn_get_list(&delivery->in), out_message) &&
           (out_message->area == OUTBOX_TO_KEY || out_message->area == OUTBOX_OWN);
}

/* Gets the whole of @message. The caller releases the row's value.
 * **Returns** false if it was for its own slot, and has been applied or cancelled. */
static bool
complete(struct delivery *delivery, const struct outbox_message *message,
         struct outbox_row *out_row)
{
    *out_row = (struct outbox_row){.message = *message};
    if (message->area != OUTBOX_OWN)
        return true;
    delivery->scratch.count = 0;
    outbox_put_key(&delivery->scratch, message);
    return outbox_get(delivery->rows, txn_view(&delivery->scratch), out_row);
}

uint64_t
partition_outbox_blocker(struct adapted *adapted, const struct txn_locks *locks,
                         struct bytes command)
{
    uint64_t blocker = txn_locks_blocker(locks, WHOLE_PARTITION_ONLY, true);
    if (blocker || command.data[0] != COMMAND_DELIVER || !adapter_has_outbox(adapted))
        return blocker;
    struct delivery delivery = open_delivery(adapted, command);
    struct outbox_message first;
    struct outbox_row row;
    if (delivery.waits && next_message(&delivery, &first) && complete(&delivery, &first, &row)) {
        blocker = partition_user_blocker(adapted, locks, row.message.data, true);
        bytes_unref(&row.value);
    }
    wire_writer_deinit(&delivery.scratch);
    return blocker;
}

/* Makes the checks that a client's @command passes before it is applied. */
static enum outbox_verdict
judge(struct adapted *adapted, const struct replica_command *command, uint16_t edition)
{
    const struct txn_locks *locks = command->locks;
    if (adapter_serving_edition(adapted) < amount_max(edition, adapter_edition(adapted)))
        return OUTBOX_HELD;
    if (adapter_outbox_slot_of(adapted, command->data, UINT16_MAX) == UINT16_MAX &&
        pruning_holds_keyless(adapted->replica))
        return OUTBOX_HELD;
    if (locks && partition_user_blocker(adapted, locks, command->data, true))
        return OUTBOX_LOCKED;
    if (locks && locks->stored_bytes > 0 &&
        replica_edition(adapted->replica).log >= REPLICA_EDITION_TRIALS &&
        adapter_row_blocker(adapted, command))
        return OUTBOX_LOCKED;
    return OUTBOX_TAKEN;
}

/* These texts are stored, so all releases must agree on them. */
static struct bytes
reason_of(enum undo_cause cause, struct bytes reply)
{
    const char *text = "the command has made an invalid change; see the log";
    struct feed_place place;
    (void)adapter_take_place(&reply, &place);
    if (cause == UNDO_WANTED && reply.count > 0)
        return bytes_borrow(reply.data, amount_min(reply.count, OUTBOX_REASON_BYTES_MAX));
    if (cause == UNDO_WANTED)
        text = "the command has undone itself";
    else if (cause == UNDO_FOREIGN_READ)
        text = "the command has read beyond its hash slot";
    else if (cause == UNDO_UNCONVERTED)
        text = "the command is untyped, and the service has become typed";
    return bytes_borrow(text, strlen(text));
}

/* Runs @message as @command, and keeps it here if the service refuses it. A recovery keeps all
 * messages of a delivery that has crashed, which would otherwise come and crash again. */
static void
apply_message(struct delivery *delivery, const struct replica_command *command,
              const struct outbox_message *message)
{
    struct wire_writer *reply = &delivery->scratch;
    reply->count = 0;
    outbox_audit(delivery->rows, AUDIT_OUTBOX_APPLIED, message);
    static const char crashed[] = "a message of this batch has crashed the program";
    enum undo_cause cause = UNDO_WANTED;
    struct bytes reason = bytes_borrow(crashed, sizeof crashed - 1);
    if (!left_out_is_offered(delivery->adapted->replica)) {
        cause = partition_table_deliver(delivery->adapted, command, reply);
        reason = cause == UNDO_NONE ? reason : reason_of(cause, txn_view(reply));
    }
    if (cause == UNDO_NONE || delivery->adapted->failure != 0)
        return;
    outbox_audit(delivery->rows, AUDIT_OUTBOX_FAILED, message);
    struct outbox_message failed = *message;
    failed.area = OUTBOX_FAILED;
    failed.slot = message->to_slot;
    failed.name = (struct bytes){0};
    failed.reason = reason;
    /* After a stale backup or a recovery, the same message may have failed here before. */
    struct wire_writer key = {0};
    struct outbox_row old;
    outbox_put_key(&key, &failed);
    if (outbox_get(delivery->rows, txn_view(&key), &old))
        bytes_unref(&old.value);
    else
        outbox_put(delivery->rows, &failed);
    wire_writer_deinit(&key);
}

static enum outbox_verdict
take_message(struct delivery *delivery, struct replica_command command,
             const struct outbox_message *sent)
{
    struct outbox_row row;
    if (!complete(delivery, sent, &row))
        return OUTBOX_TAKEN;
    const struct outbox_message *message = &row.message;
    const struct partition_slots senders = delivery->senders;
    command.data = message->data;
    enum outbox_verdict verdict = judge(delivery->adapted, &command, message->edition);
    if (verdict == OUTBOX_TAKEN && message->area == OUTBOX_OWN) {
        outbox_remove(delivery->rows, message); /* first, since the command may reuse its name */
        apply_message(delivery, &command, message);
    } else if (verdict == OUTBOX_TAKEN &&
               (outbox_mark(delivery->rows, message, senders.first, senders.end) ||
                mutation_on(MUTATION_OUTBOX_MARK_FORGOTTEN))) {
        apply_message(delivery, &command, message);
    }
    bytes_unref(&row.value);
    return verdict;
}

static void
deliver(struct adapted *adapted, const struct replica_command *command, struct wire_writer *reply)
{
    struct delivery delivery = open_delivery(adapted, command->data);
    uint32_t held_slot = UINT32_MAX;
    if (reply) {
        wire_put_u64(reply, command->index);
        wire_put_u8(reply, outbox_pressure(delivery.rows));
    }
    /* The messages for one slot are adjacent, and none may overtake another. */
    for (struct outbox_message sent; adapted->failure == 0 && next_message(&delivery, &sent);) {
        enum outbox_verdict verdict =
            sent.to_slot == held_slot ? OUTBOX_HELD : take_message(&delivery, *command, &sent);
        if (verdict != OUTBOX_TAKEN)
            held_slot = sent.to_slot;
        if (reply)
            wire_put_u8(reply, (uint8_t)verdict);
    }
    wire_writer_deinit(&delivery.scratch);
}

/* ---- settling ---- */

static void
finish(struct adapted *adapted, struct outbox_rows *rows, const struct outbox_message *message,
       const struct outbox_settlement *settlement, uint64_t time_ms)
{
    bool is_outside = message->area == OUTBOX_OUTSIDE;
    if (!is_outside || !mutation_on(MUTATION_OUTBOX_RESULT_TWICE))
        outbox_remove(rows, message);
    outbox_audit(rows, is_outside ? AUDIT_OUTBOX_HANDLED : AUDIT_OUTBOX_REMOVED, message);
    if (settlement->bytes.count == 0 || !is_outside)
        return;
    struct outbox_message result = {
        .id = message->id,
        .edition = (uint16_t)amount_max(settlement->number, message->edition),
        .slot = message->slot,
        .to_slot = adapter_outbox_slot_of(adapted, settlement->bytes, message->slot),
        .sent_ms = time_ms,
        .from = message->from,
        .data = settlement->bytes};
    result.area = outbox_queue_area(&result);
    outbox_add(rows, &result);
    outbox_audit(rows, AUDIT_OUTBOX_MOVED, &result);
}

/* The row that keeps the place of the failed @message in its export. */
static struct outbox_message
placeholder_of(struct outbox_message message)
{
    message.area = OUTBOX_OUTSIDE;
    message.data = message.reason = message.idempotency_key = (struct bytes){0};
    return message;
}

static void
fail(struct outbox_rows *rows, struct outbox_message message,
     const struct outbox_settlement *settlement)
{
    const struct bytes reason = settlement->bytes;
    outbox_remove(rows, &message);
    outbox_audit(rows, AUDIT_OUTBOX_FAILED, &message);
    message.area = OUTBOX_FAILED;
    message.holds = settlement->number == 1;
    message.reason = bytes_borrow(reason.data, amount_min(reason.count, OUTBOX_REASON_BYTES_MAX));
    outbox_put(rows, &message);
    if (message.holds) {
        message = placeholder_of(message);
        outbox_put(rows, &message);
    }
}

static void
drop(struct outbox_rows *rows, const struct outbox_message *message)
{
    outbox_remove(rows, message);
    if (message->area == OUTBOX_OUTSIDE) /* the operator has given it up */
        outbox_audit(rows, AUDIT_OUTBOX_FAILED, message);
    outbox_audit(rows, AUDIT_OUTBOX_DROPPED, message);
    if (!message->holds)
        return;
    const struct outbox_message placeholder = placeholder_of(*message);
    outbox_remove(rows, &placeholder);
    skein_wake_all(&rows->changed); /* its export can go on */
}

static void
retry(struct outbox_rows *rows, struct outbox_message message)
{
    bool keeps_place = message.holds;
    drop(rows, &message);
    message.area = outbox_queue_area(&message);
    message.holds = false;
    message.reason = (struct bytes){0};
    if (keeps_place)
        outbox_put(rows, &message);
    else
        outbox_add(rows, &message);
    outbox_audit(rows, AUDIT_OUTBOX_MOVED, &message);
}

/* Once another partition or a handler may have seen a message, cancelling it would be a race. */
static void
release(struct outbox_rows *rows, struct outbox_message message)
{
    outbox_remove(rows, &message);
    outbox_audit(rows, AUDIT_OUTBOX_DUE, &message);
    message.area = outbox_queue_area(&message);
    if (message.area != OUTBOX_OWN)
        message.name = (struct bytes){0};
    outbox_add(rows, &message);
    outbox_audit(rows, AUDIT_OUTBOX_MOVED, &message);
}

/* **Returns** whether @settlement suits @message. */
static bool
settle_message(struct adapted *adapted, struct outbox_rows *rows,
               const struct outbox_message *message, const struct outbox_settlement *settlement,
               uint64_t time_ms)
{
    enum outbox_op op = settlement->op;
    bool is_outside = message->area == OUTBOX_OUTSIDE && !message->holds;
    if (op == OUTBOX_OP_DONE && (is_outside || message->area == OUTBOX_TO_KEY))
        finish(adapted, rows, message, settlement, time_ms);
    else if (op == OUTBOX_OP_FAIL && is_outside)
        fail(rows, *message, settlement);
    else if (op == OUTBOX_OP_RETRY && message->area == OUTBOX_FAILED)
        retry(rows, *message);
    else if (op == OUTBOX_OP_DROP && (is_outside || message->area == OUTBOX_FAILED))
        drop(rows, message);
    else if (op == OUTBOX_OP_DUE && message->area == OUTBOX_LATER && message->due_ms <= time_ms)
        release(rows, *message);
    else
        return false;
    return true;
}

static void
settle(struct adapted *adapted, const struct replica_command *command, struct wire_writer *reply)
{
    struct outbox_rows *rows = adapter_outbox_rows(adapted);
    struct wire_reader in = wire_reader_of(command->data.data, command->data.count);
    (void)wire_get_raw(&in, HEAD_BYTES);
    while (wire_left(&in) > 0 && adapted->failure == 0) {
        struct outbox_settlement settlement = {.op = wire_get_u8(&in)};
        settlement.number = wire_get_u16(&in);
        settlement.key = txn_get_list(&in);
        settlement.bytes = txn_get_list(&in);
        if (in.failed)
            return;
        struct outbox_row row;
        bool has_effect = settlement.op == OUTBOX_OP_PRESSURE;
        if (has_effect) {
            outbox_set_pressure(rows, (uint8_t)settlement.number);
        } else if (outbox_get(rows, settlement.key, &row)) {
            has_effect = settle_message(adapted, rows, &row.message, &settlement, command->time_ms);
            bytes_unref(&row.value);
        }
        if (reply)
            wire_put_u8(reply, has_effect);
    }
}

void
partition_outbox_apply(struct adapted *adapted, const struct replica_command *command,
                       struct wire_writer *reply)
{
    if (command->data.count < HEAD_BYTES || !adapter_has_outbox(adapted) ||
        pruning_is_loading(adapted->replica))
        return;
    struct cause cause = partition_outbox_cause(command->data);
    cause.time_ms = command->time_ms;
    cause_note(adapted->replica, cause);
    if (command->data.data[0] == COMMAND_DELIVER)
        deliver(adapted, command, reply);
    else
        settle(adapted, command, reply);
}
