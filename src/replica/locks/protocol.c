/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/locks/protocol.h"

#include "base/assert.h"
#include "skein/error.h"

/* The size of the largest request, a LOCK in a session, when its lists are empty. */
#define REQUEST_FIXED_BYTES_MAX (1 + TXN_ID_BYTES + 2 + 13 + 6 * 4 + 24 + 8)

static void
put_view(struct wire_writer *out, struct bytes view)
{
    txn_put_list(out, view.data, view.count);
}

void
txn_put_once(struct wire_writer *out, const struct txn_once *once)
{
    wire_put_u64(out, once->session);
    wire_put_u64(out, once->sequence);
    wire_put_u32(out, once->checksum);
    put_view(out, once->reply);
}

struct txn_once
txn_get_once(struct wire_reader *in)
{
    struct txn_once once = {.session = wire_get_u64(in)};
    once.sequence = wire_get_u64(in);
    once.checksum = wire_get_u32(in);
    once.reply = txn_get_list(in);
    return once;
}

bool
txn_next_once(struct wire_reader *in, struct txn_once *out_once)
{
    if (wire_left(in) == 0)
        return false;
    *out_once = txn_get_once(in);
    return !in->failed;
}

void
txn_put_refusal(struct wire_writer *out, const struct txn_once *once, const struct txn_reply *reply)
{
    wire_put_u64(out, once->session);
    wire_put_u64(out, once->sequence);
    size_t length_at = out->count;
    wire_put_u32(out, 0);
    txn_reply_encode(out, reply);
    wire_store(out->data + length_at, out->count - length_at - 4, 4);
}

bool
txn_find_refusal(struct bytes refusals, uint64_t session, uint64_t sequence,
                 struct txn_reply *out_reply)
{
    struct wire_reader in = wire_reader_of(refusals.data, refusals.count);
    while (wire_left(&in) > 0 && !in.failed) {
        uint64_t its_session = wire_get_u64(&in), its_sequence = wire_get_u64(&in);
        struct bytes reply = txn_get_list(&in);
        if (its_session == session && its_sequence == sequence)
            return txn_reply_decode(reply, out_reply) &&
                   (out_reply->verdict == TXN_REPEATED || out_reply->verdict == TXN_NO_SESSION);
    }
    return false;
}

void
txn_put_receipt(struct wire_writer *out, const struct txn_receipt *receipt)
{
    wire_put_u64(out, receipt->origin);
    wire_put_u64(out, receipt->number);
    put_view(out, receipt->note);
}

bool
txn_next_receipt(struct wire_reader *in, struct txn_receipt *out_receipt)
{
    if (wire_left(in) == 0)
        return false;
    out_receipt->origin = wire_get_u64(in);
    out_receipt->number = wire_get_u64(in);
    out_receipt->note = txn_get_list(in);
    return !in->failed && out_receipt->number != 0;
}

struct bytes
txn_request_encode(const struct txn_request *request)
{
    size_t bytes_max = REQUEST_FIXED_BYTES_MAX + request->forgotten.count + request->locks.count +
                       request->queries.count + request->commands.count +
                       request->participants.count + request->once.reply.count +
                       request->receipts.count + request->once_list.count;
    struct skein_bytes_buf *buf = bytes_new(bytes_max);
    struct wire_writer out = {buf->data, .capacity = bytes_max}; /* it never grows */
    skein_assert(request->forgotten.count / TXN_ID_BYTES <= UINT16_MAX);
    wire_put_u8(&out, (uint8_t)request->op);
    txn_put_id(&out, request->id);
    wire_put_u16(&out, (uint16_t)(request->forgotten.count / TXN_ID_BYTES));
    wire_put_raw(&out, request->forgotten.data, request->forgotten.count);
    if (request->op == TXN_LOCK) {
        wire_put_u32(&out, request->generation);
        wire_put_u32(&out, request->step);
        wire_put_u8(&out, request->flags);
        wire_put_u32(&out, request->patience_ms);
        put_view(&out, request->locks);
        put_view(&out, request->queries);
        put_view(&out, request->commands);
        put_view(&out, request->participants);
        if (request->flags & TXN_ONCE)
            txn_put_once(&out, &request->once);
        if (request->flags & TXN_RECEIPTS)
            put_view(&out, request->receipts);
        if (request->flags & TXN_ONCE_LIST)
            put_view(&out, request->once_list);
    } else if (request->op == TXN_COMMIT) {
        wire_put_u8(&out, request->flags);
        wire_put_u64(&out, request->record_number);
        put_view(&out, request->participants);
    }
    if ((request->op == TXN_LOCK || request->op == TXN_COMMIT) && request->flags & TXN_TIMED)
        wire_put_u64(&out, request->time_ms);
    skein_assert(out.data == buf->data);
    return bytes_of(buf, out.count);
}

bool
txn_locks_are_sorted(struct bytes locks)
{
    if (locks.count % TXN_LOCK_BYTES)
        return false;
    for (size_t at = TXN_LOCK_BYTES; at < locks.count; at += TXN_LOCK_BYTES)
        if (wire_load(locks.data + at, 8) <= wire_load(locks.data + at - TXN_LOCK_BYTES, 8))
            return false;
    return true;
}

bool
txn_request_decode(struct bytes data, struct txn_request *out_request)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    struct txn_request *request = out_request;
    *request = (struct txn_request){0};
    uint8_t op = wire_get_u8(&in);
    request->id = txn_get_id(&in);
    size_t forgotten_bytes = (size_t)wire_get_u16(&in) * TXN_ID_BYTES;
    request->forgotten = bytes_borrow(wire_get_raw(&in, forgotten_bytes), forgotten_bytes);
    if (op == TXN_LOCK) {
        request->generation = wire_get_u32(&in);
        request->step = wire_get_u32(&in);
        request->flags = wire_get_u8(&in);
        request->patience_ms = wire_get_u32(&in);
        request->locks = txn_get_list(&in);
        request->queries = txn_get_list(&in);
        request->commands = txn_get_list(&in);
        request->participants = txn_get_list(&in);
        if (request->flags & TXN_ONCE)
            request->once = txn_get_once(&in);
        if (request->flags & TXN_RECEIPTS)
            request->receipts = txn_get_list(&in);
        if (request->flags & TXN_ONCE_LIST)
            request->once_list = txn_get_list(&in);
    } else if (op == TXN_COMMIT) {
        request->flags = wire_get_u8(&in);
        request->record_number = wire_get_u64(&in);
        request->participants = txn_get_list(&in);
    }
    if (request->flags & TXN_TIMED)
        request->time_ms = wire_get_u64(&in);
    if (!wire_done(&in) || op > TXN_FREEZE || request->id.random == 0 ||
        !txn_locks_are_sorted(request->locks) ||
        request->participants.count % TXN_PARTICIPANT_BYTES)
        return false;
    request->op = op;
    return true;
}

static uint64_t
field_of(const struct txn_reply *reply)
{
    switch (reply->verdict) {
    case TXN_HELD:
        return reply->record_number;
    case TXN_COMMITTED:
        return reply->has_replies;
    case TXN_ABSENT:
        return reply->floor;
    case TXN_CONFLICT:
        return reply->blocked_hash;
    case TXN_NO_SESSION:
        return (uint64_t)-reply->session_error;
    default:
        return 0;
    }
}

static void
set_field(struct txn_reply *reply, uint64_t field)
{
    switch (reply->verdict) {
    case TXN_HELD:
        reply->record_number = field;
        break;
    case TXN_COMMITTED:
        reply->has_replies = field != 0;
        break;
    case TXN_ABSENT:
        reply->floor = field;
        break;
    case TXN_CONFLICT:
        reply->blocked_hash = field;
        break;
    case TXN_NO_SESSION:
        reply->session_error = -SKEIN_ESESSION;
        if (field == SKEIN_EREPEATED || field == SKEIN_EINVALID)
            reply->session_error = -(int)field;
        break;
    default:
        break;
    }
}

void
txn_reply_encode(struct wire_writer *out, const struct txn_reply *reply)
{
    wire_put_u8(out, (uint8_t)reply->verdict);
    wire_put_u64(out, field_of(reply));
    put_view(out, reply->list);
    if (reply->time_ms || reply->order_version)
        wire_put_u64(out, reply->time_ms);
    if (reply->order_version)
        wire_put_u64(out, reply->order_version);
}

bool
txn_reply_decode(struct bytes data, struct txn_reply *out_reply)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    uint8_t verdict = wire_get_u8(&in);
    *out_reply = (struct txn_reply){verdict <= TXN_ONCE_REFUSED ? verdict : TXN_ABSENT};
    set_field(out_reply, wire_get_u64(&in));
    out_reply->list = txn_get_list(&in);
    if (wire_left(&in) > 0)
        out_reply->time_ms = wire_get_u64(&in);
    if (wire_left(&in) > 0)
        out_reply->order_version = wire_get_u64(&in);
    return wire_done(&in) && verdict <= TXN_ONCE_REFUSED;
}
