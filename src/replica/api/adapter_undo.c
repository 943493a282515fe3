/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a command on a table take effect whole or not at all, and tells its caller which.
 *
 * Sessions, inquiries and forwarding carry only a reply's bytes, so the failure travels in them:
 *
 *   16 bytes of `marker` | u8 enum undo_cause | for UNDO_NONE, the machine's own reply
 *
 * A machine's reply gets that head only if it happens to begin with the marker. With a routing_key
 * the reply to a query has the same format, but keeps the machine's reply whatever the cause.
 */
#include <string.h>

#include "core/failure.h"
#include "replica/api/adapter.h"
#include "replica/edition.h"
#include "replica/state/replica.h"
#include "table/api.h"

/* Sessions store these bytes and the numbers of the causes. */
static const uint8_t marker[] = {0xff, 's', 'k', 'e', 'i', 'n',  0,    'u',
                                 'n',  'd', 'o', 'n', 'e', 0xe9, 0xb7, 1};
#define HEAD_BYTES (sizeof marker + 1)

bool
adapter_has_undo(const struct adapted *adapted)
{
    /* No release before that edition could run a machine with a schema or an outbox. */
    return adapted->adapter->is_table &&
           (!adapted->replica || adapter_extras_in_force(adapted)->schema ||
            adapted->replica->edition.log >= REPLICA_EDITION_UNDO || adapter_has_outbox(adapted));
}

void
adapter_undo_begin(struct adapted *adapted, struct table_guard *guard)
{
    if (adapter_has_undo(adapted))
        guard->undo = &adapted->undo;
}

enum undo_cause
adapter_undo_cause(const struct table_guard *guard)
{
    if (guard->is_unconverted)
        return UNDO_UNCONVERTED;
    if (guard->refused)
        return guard->refused_code == -SKEIN_ETOOBIG ? UNDO_TOO_BIG : UNDO_FORBIDDEN;
    if (guard->has_read_foreign)
        return UNDO_FOREIGN_READ;
    if (guard->wants_undo)
        return UNDO_WANTED;
    return guard->is_over_limit ? UNDO_OUTBOX_FULL : UNDO_NONE;
}

void
adapter_undo_revert(struct adapted *adapted)
{
    struct skein_table *table = adapted->user;
    int rc = table_undo_revert(&adapted->undo, table->inner);
    table->version++;
    table->mask.is_counted = false;
    if (adapted->failure == 0)
        adapted->failure = rc;
}

static bool
has_marker(const uint8_t *reply, size_t count)
{
    return count >= sizeof marker && memcmp(reply, marker, sizeof marker) == 0;
}

/* Puts the head before the reply at @reply_at, unless the reply needs none. */
static void
put_head(struct wire_writer *out, size_t reply_at, enum undo_cause cause)
{
    size_t count = out->count - reply_at;
    if (cause == UNDO_NONE && (count == 0 || !has_marker(out->data + reply_at, count)))
        return;
    (void)wire_put_space(out, HEAD_BYTES);
    uint8_t *reply = out->data + reply_at;
    memmove(reply + HEAD_BYTES, reply, count);
    memcpy(reply, marker, sizeof marker);
    reply[sizeof marker] = (uint8_t)cause;
}

static enum undo_cause
take_head(struct bytes *reply)
{
    if (reply->count < HEAD_BYTES || !has_marker(reply->data, reply->count))
        return UNDO_NONE;
    enum undo_cause cause = reply->data[sizeof marker];
    reply->data += HEAD_BYTES;
    reply->count -= HEAD_BYTES;
    return cause;
}

void
adapter_undo_end(struct adapted *adapted, const struct replica_command *command,
                 const struct table_guard *guard, struct wire_writer *out, size_t reply_at)
{
    if (!guard->undo)
        return;
    enum undo_cause cause = adapter_undo_cause(guard);
    if (cause == UNDO_NONE)
        table_undo_forget(&adapted->undo, ((struct skein_table *)adapted->user)->inner);
    else
        adapter_undo_revert(adapted);
    if (cause != UNDO_NONE && command->record && adapted->failure == 0)
        adapter_note_torn(adapted, command);
    if (!out)
        return;
    /* The machine's own reply says why, but a transaction's caller never sees that. */
    if (cause == UNDO_WANTED && !command->record)
        cause = UNDO_NONE;
    if (cause != UNDO_NONE)
        out->count = reply_at;
    else if (out->count - reply_at < sizeof marker)
        return;
    put_head(out, reply_at, cause);
}

bool
adapter_was_undone(struct bytes reply)
{
    return take_head(&reply) != UNDO_NONE;
}

void
adapter_mark_answer(const struct table_guard *guard, struct wire_writer *out, size_t reply_at)
{
    if (guard->is_unconverted)
        put_head(out, reply_at, UNDO_UNCONVERTED);
    else
        put_head(out, reply_at, guard->has_read_foreign ? UNDO_FOREIGN_READ : UNDO_NONE);
}

enum undo_cause
adapter_take_answer(const struct adapter *adapter, struct bytes *reply)
{
    return adapter->extras.routing_key || adapter->extras.adoption ? take_head(reply) : UNDO_NONE;
}

int
adapter_undo_error(enum undo_cause cause)
{
    switch (cause) {
    case UNDO_NONE:
        return 0;
    case UNDO_TOO_BIG:
        return failure_record(-SKEIN_ETOOBIG, 0,
                              "the write was undone, because a key or a value is too long");
    case UNDO_SHORTAGE:
        return failure_record(-SKEIN_ENOMEM, FAILURE_PUBLIC,
                              "a node is short of memory or disk space, so writes that add data "
                              "are refused");
    case UNDO_OUTBOX_FULL:
        return failure_record(-SKEIN_ENOMEM, FAILURE_PUBLIC,
                              "too many messages are waiting (--outbox-bytes), so writes that send "
                              "another are refused");
    case UNDO_FOREIGN_READ:
        return failure_record(
            -SKEIN_EINVALID, 0,
            "the request has read beyond its hash slot, and sees only one partition; "
            "use one {tag}, a transaction or skein_partitions_read_all");
    case UNDO_WANTED:
        return -SKEIN_EREFUSED;
    case UNDO_LOCKED_ROW:
        return -SKEIN_EAGAIN;
    case UNDO_UNCONVERTED:
        return failure_record(-SKEIN_EFORMAT, FAILURE_TEMPORARY,
                              "the request had no effect, because the service is changing from "
                              "an untyped table to typed ones");
    case UNDO_FORBIDDEN:
        break;
    }
    return failure_record(
        -SKEIN_EINVALID, 0,
        "the write was undone, because it changed an entry outside its hash slot");
}

int
adapter_take_reply(const struct adapter *adapter, struct bytes *reply)
{
    struct feed_place place;
    return adapter_take_placed_reply(adapter, reply, &place);
}

int
adapter_take_placed_reply(const struct adapter *adapter, struct bytes *reply,
                          struct feed_place *out_place)
{
    if (adapter->extras.feed_edition)
        (void)adapter_take_place(reply, out_place);
    enum undo_cause cause = adapter->is_table ? take_head(reply) : UNDO_NONE;
    if (cause == UNDO_NONE)
        return 0;
    bytes_unref(reply);
    *reply = (struct bytes){0};
    return adapter_undo_error(cause);
}
