/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes one batch of messages through its steps: collect -> deliver -> remove.
 *
 * Invariant: for each destination slot, a batch has the first messages that wait in one state of
 * the table, in order and without a gap. The receiver's marks rely on that, and on nothing else. So
 * a batch may be lost, repeated or overtaken at any step, and batches may overlap.
 */
#include "base/mem.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/timeouts.h"
#include "node/outbox/dispatch.h"
#include "replica/control.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "skein/shard.h"

#define BATCH_BYTES ((size_t)256 << 10)
#define DUE_COUNT_MAX 1024u
#define REPLY_HEAD_BYTES 9u

/* A batch's copies of its messages. */
struct load {
    struct batch *batch;
    struct outbox_cause cause;
    struct wire_writer values; /* a list for each message */
    struct outbox_message *messages;
    uint32_t count;
};

static void
collect(struct load *load, struct outbox_rows *rows)
{
    struct batch *batch = load->batch;
    struct wire_writer from = {0};
    struct outbox_cursor cursor;
    struct outbox_row row;
    outbox_put_area(&from, batch->area);
    size_t prefix_bytes = from.count;
    outbox_put_number(&from, batch->slots.first, 2);
    outbox_cursor_open(&cursor, rows, bytes_borrow(from.data, prefix_bytes), txn_view(&from));
    int rc;
    while ((rc = outbox_cursor_next(&cursor, &row)) == 1 &&
           row.message.to_slot < batch->slots.end) {
        bool is_skipped = row.message.to_slot == batch->skipped_slot;
        if (!is_skipped) {
            txn_put_list(&load->values, row.value.data, row.value.count);
            load->count++;
        }
        batch->is_full = load->count == batch->count_max;
        if (batch->is_full || load->values.count >= BATCH_BYTES)
            break;
        if (is_skipped || batch->is_probe)
            outbox_cursor_skip_queue(&cursor, &row);
    }
    /* A long queue, or one that a split is clearing, must not keep the following ones waiting. */
    uint16_t last = rc == 0 ? batch->slots.end : outbox_to_slot_of(row.key);
    batch->slots.first = last < batch->slots.end ? last + 1 : batch->slots.end;
    outbox_cursor_close(&cursor);
    wire_writer_deinit(&from);
}

/* Keeps the messages up to the first of each queue that some node would not understand. */
static void
keep_understood(struct load *load)
{
    struct wire_reader in = wire_reader_of(load->values.data, load->values.count);
    uint32_t held_slot = UINT32_MAX;
    load->messages = mem_alloc((load->count + 1) * sizeof *load->messages);
    for (load->count = 0; wire_left(&in) > 0;) {
        struct outbox_message *message = &load->messages[load->count];
        bool is_readable = outbox_decode(txn_get_list(&in), message);
        skein_assert(is_readable);
        if (message->to_slot != held_slot &&
            courier_is_understood(load->batch->courier, message->data))
            load->count++;
        else
            held_slot = message->to_slot;
    }
}

/* The receiver may have split meanwhile, and gets only the messages for the slots that it has. */
static void
put_delivery(const struct partition_errand *errand, struct wire_writer *out)
{
    const struct load *load = errand->arg;
    partition_outbox_begin_deliver(out, load->cause, load->batch->waits,
                                   load->batch->courier->slots);
    for (uint32_t i = 0; i < load->count && load->messages[i].to_slot < errand->slots.end; i++)
        partition_outbox_put_message(out, &load->messages[i]);
}

static int
call_receiver(struct load *load, uint16_t slot, struct partition_errand *errand)
{
    struct courier *courier = load->batch->courier;
    struct partition_shard *shard = courier_shard(courier);
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMAND);
    if (load->batch->area == OUTBOX_TO_KEY)
        return partition_route_slot(shard, load->count ? load->messages[0].to_slot : slot, errand,
                                    deadline_ns);
    struct wire_writer command = {0};
    load->cause = (struct outbox_cause){0};
    errand->slots.end = SKEIN_PARTITION_SLOT_COUNT;
    put_delivery(errand, &command);
    int rc = courier_submit(courier, &command, deadline_ns, &errand->reply);
    wire_writer_deinit(&command);
    return rc;
}

static int
take_reply(struct load *load, const struct partition_errand *errand)
{
    struct batch *batch = load->batch;
    struct wire_reader in = wire_reader_of(errand->reply.data, errand->reply.count);
    struct wire_writer command = {0}, key = {0};
    if (wire_left(&in) < REPLY_HEAD_BYTES)
        return -SKEIN_EAGAIN;
    partition_outbox_begin_settle(&command, (struct outbox_cause){errand->id, wire_get_u64(&in)});
    batch->pressure = wire_get_u8(&in);
    batch->has_reply = true;
    for (uint32_t i = 0; i < load->count && wire_left(&in) > 0; i++) {
        enum outbox_verdict verdict = wire_get_u8(&in);
        if (verdict == OUTBOX_LOCKED && batch->locked_slot == UINT32_MAX)
            batch->locked_slot = load->messages[i].to_slot;
        if (verdict != OUTBOX_TAKEN)
            continue;
        batch->taken_count++;
        key.count = 0;
        outbox_put_key(&key, &load->messages[i]);
        partition_outbox_put_settlement(&command,
                                        (struct outbox_settlement){OUTBOX_OP_DONE, txn_view(&key)});
    }
    bool has_rows = batch->area == OUTBOX_TO_KEY && batch->taken_count > 0;
    int rc = has_rows ? courier_settle(batch->courier, &command) : 0;
    wire_writer_deinit(&command);
    wire_writer_deinit(&key);
    return rc;
}

int
batch_deliver(struct batch *batch)
{
    struct courier *courier = batch->courier;
    struct outbox_rows *rows = courier_rows(courier);
    if (!rows)
        return -SKEIN_ECANCELED;
    struct load load = {batch,
                        {courier->partition, control_figures(courier->replica).applied_index}};
    struct partition_errand errand = {REPLICA_WRITE, put_delivery, &load};
    uint16_t slot = batch->slots.first;
    int rc = 0;
    batch->locked_slot = UINT32_MAX;
    collect(&load, rows);
    batch->found_count = load.count;
    keep_understood(&load);
    if (load.count > 0 || batch->asks_pressure) {
        uint64_t begun_ns = skein_now_ns();
        rc = call_receiver(&load, slot, &errand);
        batch->call_ns = skein_now_ns() - begun_ns;
        if (rc == 0)
            rc = take_reply(&load, &errand);
    }
    bytes_unref(&errand.reply);
    mem_free(load.messages);
    wire_writer_deinit(&load.values);
    return rc;
}

int
batch_release_due(struct courier *courier)
{
    struct outbox_rows *rows = courier_rows(courier);
    if (!rows)
        return -SKEIN_ECANCELED;
    struct wire_writer prefix = {0}, command = {0};
    struct outbox_cursor cursor;
    struct outbox_row row;
    uint64_t now_ms = replica_stamp(courier->replica);
    size_t count = 0, bytes = 0;
    outbox_put_area(&prefix, OUTBOX_LATER);
    partition_outbox_begin_settle(&command, (struct outbox_cause){0});
    outbox_cursor_open(&cursor, rows, txn_view(&prefix), (struct bytes){0});
    while (count < DUE_COUNT_MAX && bytes < BATCH_BYTES && outbox_cursor_next(&cursor, &row) == 1 &&
           row.message.due_ms <= now_ms) {
        partition_outbox_put_settlement(&command,
                                        (struct outbox_settlement){OUTBOX_OP_DUE, row.key});
        bytes += row.value.count;
        count++;
    }
    outbox_cursor_close(&cursor);
    int rc = count > 0 ? courier_settle(courier, &command) : 0;
    wire_writer_deinit(&prefix);
    wire_writer_deinit(&command);
    return rc;
}
