/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_failed.h"

#include <stdlib.h>

#include "base/amount.h"
#include "cluster/partition/api/commands.h"
#include "replica/locks/protocol.h"

/* ---- listing ---- */

void
partition_run_failed(struct adapted *adapted, struct bytes body, struct wire_writer *reply)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    uint32_t left = amount_min(wire_get_u32(&in), PARTITION_FAILED_COUNT_MAX + 1);
    const struct bytes prefix = txn_get_list(&in), from = txn_get_list(&in);
    if (!wire_done(&in) || !outbox_area_has_messages(outbox_area_of(prefix)))
        return;
    wire_put_u8(reply, COMMAND_FAILED);
    if (!adapter_has_outbox(adapted))
        return;
    struct wire_writer value = {0};
    struct outbox_cursor cursor;
    struct outbox_row row;
    outbox_cursor_open(&cursor, adapter_outbox_rows(adapted), prefix, from);
    /* A query cannot yield, so it passes all the rows that a split is removing. */
    for (int rc; left > 0 && (rc = outbox_cursor_next(&cursor, &row)) != 0;) {
        if (rc < 0)
            continue;
        left--;
        wire_put_u32(reply, (uint32_t)row.message.data.count);
        row.message.data.count = amount_min(row.message.data.count, PARTITION_FAILED_DATA_BYTES);
        value.count = 0;
        outbox_encode(&value, &row.message);
        txn_put_list(reply, row.key.data, row.key.count);
        txn_put_list(reply, value.data, value.count);
    }
    outbox_cursor_close(&cursor);
    wire_writer_deinit(&value);
}

static int
compare_keys(const void *a, const void *b)
{
    const struct bytes first = ((const struct failed_message *)a)->key,
                       second = ((const struct failed_message *)b)->key;
    /* The parts of a key have their lengths, so no key is the beginning of another. */
    return memcmp(first.data, second.data, amount_min(first.count, second.count));
}

static void
keep_first(struct partition_failed *page, uint32_t count)
{
    for (; page->count > count; page->count--) {
        bytes_unref(&page->list[page->count - 1].key);
        bytes_unref(&page->list[page->count - 1].value);
    }
}

/* One message more than the page is kept, which shows where the next page begins. */
static void
merge(void *arg, struct bytes reply)
{
    struct partition_failed *page = arg;
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    page->is_refused |= wire_get_u8(&in) != COMMAND_FAILED;
    for (uint32_t i = 0; i <= page->count_max && wire_left(&in) > 0 && !page->is_refused; i++) {
        struct failed_message *one = &page->list[page->count++];
        *one = (struct failed_message){.data_bytes = wire_get_u32(&in)};
        const struct bytes key = txn_get_list(&in), value = txn_get_list(&in);
        one->key = bytes_copy(key.data, key.count);
        one->value = bytes_copy(value.data, value.count);
        page->is_refused = in.failed || key.count == 0 || !outbox_decode(one->value, &one->message);
    }
    if (!page->is_refused)
        qsort(page->list, page->count, sizeof(*page->list), compare_keys);
    keep_first(page, page->count_max + 1);
}

int
partition_read_failed(struct partition_shard *shard, struct partition_failed *page,
                      uint64_t deadline_ns)
{
    struct wire_writer query = {0};
    skein_assert(page->count_max <= PARTITION_FAILED_COUNT_MAX);
    keep_first(page, 0);
    wire_put_u8(&query, COMMAND_FAILED);
    wire_put_u32(&query, page->count_max + 1);
    txn_put_list(&query, page->prefix.data, page->prefix.count);
    txn_put_list(&query, page->from.data, page->from.count);
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = bytes_copy(query.data, query.count)};
    wire_writer_deinit(&query);
    int rc = partition_route_all(shard, &call, merge, page, deadline_ns);
    bytes_unref(&call.command);
    page->has_more = page->count > page->count_max;
    if (page->has_more) {
        const struct bytes next = page->list[page->count_max].key;
        page->from.count = 0;
        wire_put_raw(&page->from, next.data, next.count);
    }
    keep_first(page, page->count_max);
    return rc == 0 && page->is_refused ? -SKEIN_EFORMAT : rc;
}

void
partition_failed_deinit(struct partition_failed *page)
{
    keep_first(page, 0);
    wire_writer_deinit(&page->prefix);
    wire_writer_deinit(&page->from);
}

/* ---- retrying and dropping ---- */

struct order {
    const struct partition_failed *page;
    enum outbox_op op;
};

static bool
is_share(const struct failed_message *one, struct partition_slots slots)
{
    return one->is_selected && one->message.slot >= slots.first && one->message.slot < slots.end;
}

static void
put_share(const struct partition_errand *errand, struct wire_writer *out)
{
    const struct order *order = errand->arg;
    partition_outbox_begin_settle(out, (struct outbox_cause){0});
    for (uint32_t i = 0; i < order->page->count; i++)
        if (is_share(&order->page->list[i], errand->slots))
            partition_outbox_put_settlement(
                out, (struct outbox_settlement){order->op, order->page->list[i].key});
}

int
partition_settle_failed(struct partition_shard *shard, struct partition_failed *page,
                        enum outbox_op op, uint64_t *count, uint64_t deadline_ns)
{
    const struct order order = {page, op};
    int rc = 0;
    for (uint32_t i = 0; i < page->count && rc == 0; i++) {
        if (!page->list[i].is_selected)
            continue;
        struct partition_errand errand = {REPLICA_WRITE, put_share, &order};
        rc = partition_route_slot(shard, page->list[i].message.slot, &errand, deadline_ns);
        if (rc == 0 && errand.reply.count == 0)
            rc = -SKEIN_EBUSY;
        for (size_t at = 0; rc == 0 && at < errand.reply.count; at++)
            *count += errand.reply.data[at] == 1;
        for (uint32_t other = i; other < page->count; other++)
            page->list[other].is_selected &= !is_share(&page->list[other], errand.slots);
        bytes_unref(&errand.reply);
    }
    return rc;
}
