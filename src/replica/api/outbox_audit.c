/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/api/outbox_audit.h"

#include "base/hash/table.h"
#include "replica/api/adapter.h"
#include "replica/audit.h"
#include "replica/state/replica.h"

void
outbox_audit_emit(struct outbox_rows *rows, struct audit_outbox event,
                  const struct outbox_message *message)
{
    struct adapted *adapted = BASE_CONTAINER_OF(rows, struct adapted, outbox.rows);
    char why[512] = "";
    /* A tool replays the log without Raft, and a replica that has failed may have read wrongly. */
    if (!adapted->replica || !adapted->replica->raft ||
        adapted->adapter->ops.failure(adapted, why) < 0)
        return;
    const struct audit_replica replica = audit_replica_of(adapted->replica);
    event.subject = adapted;
    event.cluster = replica.cluster;
    event.index = replica.index + 1;
    event.time_ms = replica.time_ms;
    event.id = (struct audit_outbox_number){message->id.number, message->id.lineage};
    event.position =
        (struct audit_outbox_number){message->position.number, message->position.lineage};
    uint64_t destination = message->handler.count > 0
                               ? hash_bytes(0, message->handler.data, message->handler.count)
                               : message->to_slot;
    event.queue = hash_bytes(destination, message->from.data, message->from.count);
    event.due_ms = message->due_ms;
    (void)audit_outbox_hook(&event);
}

void
outbox_audit_all(struct outbox_rows *rows)
{
    static const enum outbox_area areas[] = {OUTBOX_FAILED, OUTBOX_OUTSIDE, OUTBOX_TO_KEY,
                                             OUTBOX_OWN, OUTBOX_LATER};
    struct wire_writer prefix = {0};
    for (size_t i = 0; audit_outbox_hook && i < BASE_COUNT_OF(areas); i++) {
        struct outbox_cursor cursor;
        prefix.count = 0;
        outbox_put_area(&prefix, areas[i]);
        outbox_cursor_open(&cursor, rows, bytes_borrow(prefix.data, prefix.count),
                           (struct bytes){0});
        cursor.hidden_left = SIZE_MAX; /* simulated time stands still meanwhile */
        for (struct outbox_row row; outbox_cursor_next(&cursor, &row) == 1;)
            if (!row.message.holds || row.message.area == OUTBOX_FAILED)
                outbox_audit(rows, AUDIT_OUTBOX_SEEN, &row.message);
        outbox_cursor_close(&cursor);
    }
    wire_writer_deinit(&prefix);
}
