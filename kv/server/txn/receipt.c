/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the sender of a forwarded request learns its outcome without the coordinator. The request
 * names a partition, which takes part in its transaction and records its *receipt* at the commit
 * (replica/outcome.h). The sender asks that partition if no answer comes.
 *
 * 1. The sender has changed that partition's order version by the time of its inquiry, so a
 *    transaction whose final LOCK follows the inquiry does not commit (forward.c, invariant 3).
 * 2. An inquiry that follows the final LOCK is decided only when the transaction has ended there.
 * 3. A request without a receipt is thus never applied, unless it changes nothing.
 *
 * The replies of a divided transaction arise only in its commit. Each partition therefore records
 * all of them under one receipt of the coordinator, and a request's note says which are its own.
 *
 *   note    NOTE_LOST, or NOTE_REPLY | the reply, or
 *           NOTE_PIECES | u64 origin | u64 number | u32 partitions in the layout | pieces
 *   piece   u32 partition | u32 replies before the request's | u32 replies of the request
 */
#include "cluster/partition/transport/receipt.h"

#include "base/amount.h"
#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/server/timeouts.h"
#include "kv/server/txn/attempt.h"

#define PIECE_BYTES 12u
/* The replies in notes go through the log, so a transaction carries only this much of them. */
#define REPLY_BYTES_MAX ((size_t)16 << 10)
#define ALL_REPLY_BYTES_MAX ((size_t)256 << 10)

enum note_kind { NOTE_LOST, NOTE_REPLY, NOTE_PIECES };

struct kv_pieces {
    const uint8_t *encoded;
    struct txn_call *calls; /* the reply of each is the list of its partition's replies */
    uint32_t count, layout_count;
};

/* ---- the coordinator ---- */

void
kv_attempt_note_pieces(struct kv_attempt *attempt)
{
    struct kv_txn_request *request = attempt->request;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (request->receipt.number && sub->command_count > sub->earlier_count) {
            wire_put_u32(&request->receipt.pieces, sub->part->id);
            wire_put_u32(&request->receipt.pieces, sub->earlier_count);
            wire_put_u32(&request->receipt.pieces, sub->command_count - sub->earlier_count);
        }
        sub->earlier_count = sub->command_count;
    }
}

static const struct kv_part *
find_part(const struct kv_layout *layout, uint32_t id)
{
    for (uint32_t i = 0; i < layout->count; i++)
        if (layout->parts[i].id == id)
            return &layout->parts[i];
    return NULL;
}

/* Has every partition of a divided attempt record its replies. **Returns** their receipt. */
static struct txn_receipt
keep_replies(struct kv_attempt *attempt)
{
    struct partition_shard *shard = attempt->conn->server->partitions;
    struct order_origin *origin = partition_shard_options(shard)->replica.origin;
    const struct txn_receipt receipt = {origin->id, order_next_number(origin)};
    for (uint32_t i = 0; i < attempt->used_count; i++)
        if (attempt->used[i]->command_count > 0)
            txn_add_receipt(attempt->used[i]->txn, &receipt);
    return receipt;
}

int
kv_attempt_add_receipts(struct kv_attempt *attempt)
{
    uint64_t command_bytes_max = attempt->conn->server->options.command_bytes_max;
    size_t left_bytes = ALL_REPLY_BYTES_MAX;
    struct txn_receipt replies = {0};
    struct wire_writer note = {0};
    int rc = 0;
    if (command_bytes_max)
        left_bytes = amount_min(left_bytes, command_bytes_max / 8);
    for (uint32_t i = 0; i < attempt->request_count && rc == 0; i++) {
        const struct kv_txn_request *request = attempt->requests[i];
        if (request->receipt.number == 0 || kv_attempt_omits(attempt, request))
            continue;
        note.count = 0;
        if (request->receipt.pieces.count > 0) {
            if (replies.number == 0)
                replies = keep_replies(attempt);
            wire_put_u8(&note, NOTE_PIECES);
            wire_put_u64(&note, replies.origin);
            wire_put_u64(&note, replies.number);
            wire_put_u32(&note, attempt->layout->count);
            txn_append(&note, txn_view(&request->receipt.pieces));
        } else if (request->reply.count > 0 &&
                   request->reply.count <= amount_min(left_bytes, REPLY_BYTES_MAX)) {
            wire_put_u8(&note, NOTE_REPLY);
            txn_append(&note, txn_view(&request->reply));
            left_bytes -= request->reply.count;
        } else {
            wire_put_u8(&note, NOTE_LOST);
        }
        const struct kv_part *part = find_part(attempt->layout, request->receipt.partition);
        if (part)
            txn_add_receipt(kv_attempt_sub(attempt, part)->txn,
                            &(struct txn_receipt){request->receipt.origin, request->receipt.number,
                                                  txn_view(&note)});
        else /* the sender has a newer map */
            rc = KV_TXN_RESTART;
    }
    wire_writer_deinit(&note);
    return rc;
}

/* ---- the sender ---- */

/* Partitions never merge, so two layouts with the same count divide the keys alike. */
bool
kv_attempt_take_pieces(struct kv_attempt *attempt)
{
    const struct kv_pieces *pieces = attempt->pieces;
    if (pieces->layout_count != attempt->layout->count || pieces->count != attempt->used_count)
        return false;
    for (uint32_t i = 0; i < pieces->count; i++) {
        const uint8_t *piece = pieces->encoded + (size_t)i * PIECE_BYTES;
        const struct kv_part *part = find_part(attempt->layout, pieces->calls[i].partition);
        struct kv_sub_batch *sub = part ? attempt->subs[part - attempt->layout->parts] : NULL;
        if (!sub || sub->command_count != wire_load(piece + 8, 4))
            return false;
        struct bytes list = pieces->calls[i].call.reply;
        struct wire_reader in = wire_reader_of(list.data, list.count);
        sub->replies = txn_get_list(&in);
        for (uint64_t left = wire_load(piece + 4, 4); left > 0; left--)
            if (kv_attempt_next_reply(sub).count == 0)
                return false;
    }
    return true;
}

static int
merge_pieces(struct txn *txn, void *attempt)
{
    (void)txn;
    return kv_attempt_run(attempt) < 0 ? -SKEIN_EUNKNOWN : 0;
}

/* Fetches the partitions' replies, and divides the request again in order to merge them. */
static int
collect_pieces(struct kv_txn_request *request, struct wire_reader *note)
{
    struct kv_server *server = request->conn->server;
    struct order_stamp stamp = {.origin = wire_get_u64(note)};
    stamp.number = wire_get_u64(note);
    struct kv_pieces pieces = {.layout_count = wire_get_u32(note)};
    pieces.encoded = note->at;
    pieces.count = (uint32_t)(wire_left(note) / PIECE_BYTES);
    if (note->failed || pieces.count == 0)
        return -SKEIN_EUNKNOWN;
    pieces.calls = mem_zalloc(pieces.count * sizeof(*pieces.calls));
    for (size_t i = 0; i < pieces.count; i++)
        pieces.calls[i].partition = (uint32_t)wire_load(pieces.encoded + i * PIECE_BYTES, 4);
    /* The request is applied, so its reply is worth a little more than its time. */
    uint64_t deadline_ns = amount_max(
        request->deadline_ns, timeouts_deadline(kv_server_timeouts(server), TIMEOUT_ANSWER));
    struct kv_attempt attempt = {.requests = &request, .request_count = 1, .pieces = &pieces};
    int rc = -SKEIN_EUNKNOWN;
    if (partition_fetch_notes(server->partitions, stamp, pieces.calls, pieces.count, deadline_ns))
        rc = kv_attempt_transact(&attempt, merge_pieces);
    for (uint32_t i = 0; i < pieces.count; i++)
        bytes_unref(&pieces.calls[i].call.reply);
    mem_free(pieces.calls);
    return rc;
}

int
kv_txn_learn_outcome(struct kv_txn_request *request, const struct partition_receipt *receipt,
                     const struct partition_call *call)
{
    struct bytes note = {0};
    enum write_outcome outcome = partition_ask_receipt(request->conn->server->partitions, receipt,
                                                       call, request->deadline_ns, &note);
    if (outcome != OUTCOME_APPLIED)
        return outcome == OUTCOME_VOID ? KV_TXN_RESTART : -SKEIN_EUNKNOWN;
    struct wire_reader in = wire_reader_of(note.data, note.count);
    uint8_t kind = wire_get_u8(&in);
    int rc = -SKEIN_EUNKNOWN;
    if (kind == NOTE_PIECES) {
        rc = collect_pieces(request, &in);
    } else if (kind == NOTE_REPLY) {
        request->reply.count = 0;
        wire_put_raw(&request->reply, in.at, wire_left(&in));
        rc = 0;
    }
    request->has_succeeded = rc == 0;
    bytes_unref(&note);
    return rc;
}
