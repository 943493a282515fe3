/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reply to a forwarded write that is too long for one message. A write cannot be repeated, so
 * the leader keeps the reply and the origin fetches it in pieces:
 *
 *   ENVELOPE_PIECE  u64 offset | u64 length of the reply | bytes
 *   ENVELOPE_MORE   u64 offset, under the attempt's id
 *
 * The origin asks for more after each piece. The leader sends ahead of that, by twice as much as
 * has arrived, so an origin that has no memory for the reply gets only one piece.
 *
 * If a message is lost, the outcome is unknown, because no other replica keeps so long a reply.
 */
#include "base/mem.h"
#include "replica/request/forward.h"
#include "replica/request/request.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "skein/error.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)4 << 20)
#define PIECE_HEAD_BYTES 16u
/* The most bytes of a reply that the leader sends beyond what the origin has confirmed. It equals
 * the limit for appends in flight, and is more than TCP sends in one round trip. */
#define AHEAD_BYTES_MAX (UINT64_C(16) << 20)
/* A host accepts another long reply only while those that it keeps total at most this size. */
#define KEPT_BYTES_MAX (UINT64_C(1) << 30)

/* A reply that the leader is sending, or that the origin is assembling. */
struct long_reply {
    struct skein_list link;
    uint32_t node;
    uint64_t session, id; /* the origin's process, and its attempt */
    struct skein_bytes_buf *buf;
    uint64_t done_bytes, total_bytes;
    uint64_t used_ns;
};

static struct long_reply *
find(struct host *host, uint32_t node, uint64_t session, uint64_t id)
{
    list_for_each (link, &host->forwarding.long_replies) {
        struct long_reply *one = LIST_ENTRY(link, struct long_reply, link);
        if (one->node == node && one->session == session && one->id == id)
            return one;
    }
    return NULL;
}

static struct long_reply *
add(struct host *host, uint32_t node, uint64_t session, uint64_t id, uint64_t total_bytes)
{
    uint64_t kept_bytes = 0;
    list_for_each (link, &host->forwarding.long_replies)
        kept_bytes += LIST_ENTRY(link, struct long_reply, link)->total_bytes;
    bool fits = total_bytes <= UINT32_MAX && kept_bytes <= KEPT_BYTES_MAX;
    struct skein_bytes_buf *buf = fits ? bytes_try_new(total_bytes) : NULL;
    if (!buf)
        return NULL;
    struct long_reply *one = mem_alloc(sizeof *one);
    *one = (struct long_reply){.node = node,
                               .session = session,
                               .id = id,
                               .buf = buf,
                               .total_bytes = total_bytes,
                               .used_ns = skein_now_ns()};
    list_push_back(&host->forwarding.long_replies, &one->link);
    return one;
}

static void
drop(struct long_reply *one)
{
    list_remove(&one->link);
    mem_free(one->buf);
    mem_free(one);
}

void
forward_long_expire(struct host *host)
{
    list_for_each_safe (link, &host->forwarding.long_replies) {
        struct long_reply *one = LIST_ENTRY(link, struct long_reply, link);
        if (host->ending || skein_now_ns() - one->used_ns >=
                                timeouts_ns(replica_timeouts(host->groups[0]), TIMEOUT_ABANDON))
            drop(one);
    }
}

/* ---- on the leader ---- */

/* Returns false if the link's queue is full. */
static bool
send_piece(struct host *host, struct long_reply *one, uint64_t token)
{
    struct wire_writer piece = {0}, out = {0};
    skein_assert(one->done_bytes < one->total_bytes);
    uint64_t left = one->total_bytes - one->done_bytes;
    size_t count = left < PIECE_BYTES ? left : PIECE_BYTES;
    wire_put_u64(&piece, one->done_bytes);
    wire_put_u64(&piece, one->total_bytes);
    wire_put_raw(&piece, one->buf->data + one->done_bytes, count);
    envelope_begin_items(&out, ENVELOPE_FORWARD_REPLY, one->session, token);
    envelope_add_reply(&out, &(struct envelope_reply){one->id, ENVELOPE_PIECE,
                                                      bytes_borrow(piece.data, piece.count)});
    bool is_sent = outbox_send_writer(host, one->node, &out) == 0;
    wire_writer_deinit(&piece);
    wire_writer_deinit(&out);
    one->done_bytes += is_sent ? count : 0;
    return is_sent;
}

/* Sends further pieces, given that the origin has the reply up to @offset. It leaves half of the
 * link's queue for other messages. */
static void
send_from(struct host *host, struct long_reply *one, uint64_t offset, uint64_t token)
{
    uint64_t ahead_bytes = 2 * offset < AHEAD_BYTES_MAX ? 2 * offset : AHEAD_BYTES_MAX;
    if (ahead_bytes > host->options.pending_bytes_max / 2)
        ahead_bytes = host->options.pending_bytes_max / 2;
    one->used_ns = skein_now_ns();
    while (one->done_bytes < one->total_bytes &&
           (one->done_bytes == offset || one->done_bytes + PIECE_BYTES <= offset + ahead_bytes))
        if (!send_piece(host, one, token))
            break;
    if (one->done_bytes == one->total_bytes)
        drop(one);
}

bool
forward_long_begin(struct host *host, const struct request *request, struct bytes reply)
{
    struct long_reply *one =
        add(host, request->origin, request->origin_session, request->origin_id, reply.count);
    if (!one)
        return false;
    memcpy(one->buf->data, reply.data, reply.count);
    send_from(host, one, 0, request->origin_token);
    return true;
}

void
forward_long_on_more(struct host *host, uint32_t from, const struct envelope_items *items,
                     const struct envelope_forward *item)
{
    struct long_reply *one = find(host, from, items->session, item->id);
    if (one && item->command.count == 8 && wire_load(item->command.data, 8) <= one->done_bytes)
        send_from(host, one, wire_load(item->command.data, 8), items->token);
}

/* ---- on the origin ---- */

static void
ask_for_more(struct host *host, const struct request_attempt *attempt, uint64_t offset)
{
    struct wire_writer out = {0};
    uint8_t command[8];
    wire_store(command, offset, sizeof command);
    envelope_begin_items(&out, ENVELOPE_FORWARD, host->forwarding.session, attempt->token);
    envelope_add_forward(&out, &(struct envelope_forward){
                                   attempt->request->replica->group, attempt->id, ENVELOPE_MORE,
                                   .command = bytes_borrow(command, sizeof command)});
    (void)!outbox_send_writer(host, attempt->target, &out);
    wire_writer_deinit(&out);
}

void
forward_long_on_piece(const struct request_attempt *attempt, struct bytes piece)
{
    struct host *host = attempt->request->replica->host;
    uint64_t session = host->forwarding.session;
    if (piece.count <= PIECE_HEAD_BYTES)
        return;
    uint64_t offset = wire_load(piece.data, 8), count = piece.count - PIECE_HEAD_BYTES;
    struct long_reply *one = find(host, attempt->target, session, attempt->id);
    if (!one && offset == 0)
        one = add(host, attempt->target, session, attempt->id, wire_load(piece.data + 8, 8));
    if (!one && offset == 0) {
        /* There is no memory for the reply, and an inquiry could not return such a long reply
         * either. */
        struct delivery_event end = {DELIVERY_ON_END, attempt->id, -SKEIN_EUNKNOWN};
        forward_step(attempt->request, end, (struct bytes){0});
        return;
    }
    if (!one || offset != one->done_bytes || count > one->total_bytes - offset)
        return;
    memcpy(one->buf->data + offset, piece.data + PIECE_HEAD_BYTES, count);
    one->used_ns = skein_now_ns();
    if ((one->done_bytes += count) < one->total_bytes) {
        ask_for_more(host, attempt, one->done_bytes);
        return;
    }
    forward_step(attempt->request, (struct delivery_event){DELIVERY_ON_REPLY, attempt->id},
                 bytes_borrow(one->buf->data, one->total_bytes));
    drop(one);
}
