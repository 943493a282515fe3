/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a page of a table's rows for an operator, without calling the service's code. */
#include "cluster/partition/api/api_entries.h"

#include <stdlib.h>

#include "base/amount.h"
#include "base/mem.h"
#include "cluster/partition/api/commands.h"
#include "replica/locks/protocol.h"
#include "skein/table.h"

void
partition_run_rows(struct adapted *adapted, struct bytes body, struct wire_writer *reply)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    uint32_t left = amount_min(wire_get_u32(&in), PARTITION_ROW_COUNT_MAX + 1);
    size_t value_bytes_max = wire_get_u32(&in), prefix_bytes = wire_get_u32(&in);
    if (in.failed || prefix_bytes > wire_left(&in) || !adapted->adapter->is_table)
        return;
    if (adapted->adapter->update_mask)
        adapted->adapter->update_mask(adapted);
    struct skein_table_cursor *cursor =
        skein_table_cursor_open(adapted->user, in.at, wire_left(&in));
    struct skein_bytes key, value;
    int rc = 0;
    wire_put_u8(reply, COMMAND_ROWS);
    while (left-- > 0 && (rc = skein_table_cursor_next(cursor, &key, &value)) == 0 &&
           key.count >= prefix_bytes && memcmp(key.data, in.at, prefix_bytes) == 0) {
        txn_put_list(reply, key.data + prefix_bytes,
                     amount_min(key.count - prefix_bytes, PARTITION_ROW_KEY_BYTES));
        txn_put_list(reply, value.data, amount_min(value.count, value_bytes_max));
    }
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
    skein_table_cursor_close(cursor);
}

static size_t
shared_bytes(const struct partition_row *a, const struct partition_row *b)
{
    size_t count = 0;
    while (count < a->key.count && count < b->key.count && a->key.data[count] == b->key.data[count])
        count++;
    return count;
}

static int
compare_rows(const void *a, const void *b)
{
    const struct bytes first = ((const struct partition_row *)a)->key,
                       second = ((const struct partition_row *)b)->key;
    size_t at = shared_bytes(a, b);
    return (at < first.count ? first.data[at] : -1) - (at < second.count ? second.data[at] : -1);
}

static void
keep_first(struct partition_rows *page, uint32_t count)
{
    for (; page->count > count; page->count--) {
        bytes_unref(&page->rows[page->count - 1].key);
        bytes_unref(&page->rows[page->count - 1].value);
    }
}

/* One row more than the page is kept, which shows where the next page begins. */
static void
merge(void *arg, struct bytes reply)
{
    struct partition_rows *page = arg;
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    (void)wire_get_u8(&in);
    for (uint32_t i = 0; i <= page->count_max && wire_left(&in) > 0 && !in.failed; i++) {
        const struct bytes key = txn_get_list(&in), value = txn_get_list(&in);
        page->rows[page->count++] = (struct partition_row){
            bytes_copy(key.data, amount_min(key.count, PARTITION_ROW_KEY_BYTES)),
            bytes_copy(value.data, value.count)};
    }
    page->is_refused |= in.failed; /* release 0.10.0 gives an empty reply */
    qsort(page->rows, page->count, sizeof(*page->rows), compare_rows);
    keep_first(page, page->count_max + 1);
}

/* A page ends between two rows whose shortened keys differ. If it has no such place, the next page
 * begins after all rows with that beginning. */
static void
end_page(struct partition_rows *page)
{
    const struct partition_row *rows = page->rows;
    uint32_t count = page->count_max;
    while (count > 0 && compare_rows(&rows[count - 1], &rows[count]) == 0)
        count--;
    page->skips = count == 0;
    count = page->skips ? page->count_max : count;
    page->from_bytes =
        amount_min(shared_bytes(&rows[count - 1], &rows[count]) + 1, rows[count].key.count);
    memcpy(page->from, rows[count].key.data, page->from_bytes);
    while (page->skips && page->from_bytes > 0 && ++page->from[page->from_bytes - 1] == 0)
        page->from_bytes--;
    keep_first(page, count);
}

int
partition_read_rows(struct partition_shard *shard, struct partition_rows *page,
                    uint64_t deadline_ns)
{
    struct wire_writer query = {0};
    skein_assert(page->count_max > 0 && page->count_max <= PARTITION_ROW_COUNT_MAX);
    wire_put_u8(&query, COMMAND_ROWS);
    wire_put_u32(&query, page->count_max + 1);
    wire_put_u32(&query, page->value_bytes_max);
    txn_put_list(&query, page->prefix.data, page->prefix.count);
    wire_put_raw(&query, page->from, page->from_bytes);
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = bytes_copy(query.data, query.count)};
    wire_writer_deinit(&query);
    int rc = partition_route_all(shard, &call, merge, page, deadline_ns);
    bytes_unref(&call.command);
    page->from_bytes = 0;
    if (page->count > page->count_max)
        end_page(page);
    return rc == 0 && page->is_refused ? -SKEIN_EFORMAT : rc;
}

void
partition_rows_deinit(struct partition_rows *page)
{
    keep_first(page, 0);
}
