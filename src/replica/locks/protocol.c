/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/locks/protocol.h"

#include "base/assert.h"

/* A LOCK with a once, without the elements of its lists. */
#define REQUEST_FIXED_BYTES_MAX (1 + TXN_ID_BYTES + 2 + 13 + 4 * 4 + 24)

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

struct bytes
txn_request_encode(const struct txn_request *request)
{
    size_t bytes_max = REQUEST_FIXED_BYTES_MAX + request->forgotten.count + request->locks.count +
                       request->queries.count + request->commands.count + request->members.count +
                       request->once.reply.count;
    struct bytes_buf *buf = bytes_new(bytes_max);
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
        put_view(&out, request->members);
        if (request->flags & TXN_ONCE)
            txn_put_once(&out, &request->once);
    } else if (request->op == TXN_COMMIT) {
        wire_put_u8(&out, request->flags);
        wire_put_u64(&out, request->ticket);
        put_view(&out, request->members);
    }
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
        request->members = txn_get_list(&in);
        if (request->flags & TXN_ONCE)
            request->once = txn_get_once(&in);
    } else if (op == TXN_COMMIT) {
        request->flags = wire_get_u8(&in);
        request->ticket = wire_get_u64(&in);
        request->members = txn_get_list(&in);
    }
    if (!wire_done(&in) || op > TXN_FREEZE || request->id.random == 0 ||
        !txn_locks_are_sorted(request->locks) || request->members.count % TXN_MEMBER_BYTES)
        return false;
    request->op = op;
    return true;
}

void
txn_reply_encode(struct wire_writer *out, const struct txn_reply *reply)
{
    wire_put_u8(out, (uint8_t)reply->verdict);
    wire_put_u64(out, reply->number);
    put_view(out, reply->list);
}

bool
txn_reply_decode(struct bytes data, struct txn_reply *out_reply)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    uint8_t verdict = wire_get_u8(&in);
    out_reply->verdict = verdict <= TXN_NO_SESSION ? verdict : TXN_ABSENT;
    out_reply->number = wire_get_u64(&in);
    out_reply->list = txn_get_list(&in);
    return wire_done(&in) && verdict <= TXN_NO_SESSION;
}
