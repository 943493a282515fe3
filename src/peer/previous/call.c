/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates calls to and from the four formats of release 0.10.0.
 *
 * 1. A partition's call, on the shard's own connection. An idempotent service is a read of the
 *    subject ASK that begins with the service's old number. The subject DIRECTORY has
 * PEER_REGISTRY, PEER_OPERATION after the byte ROOT_MANAGE, and PEER_POLL with an op of its own.
 * The root's leader, with which the reply to a poll begins, is in the head of the reply there.
 *
 *      call:   u64 id | u16 shard | u8 op | u8 kind | 29 zeros | u64 ns left | [trace] | command
 *      reply:  u64 id | u16 error | u16 leader | 20 zeros | reply
 *
 * 2. PEER_PROGRAM, in frames of the store. Each is a note of the partitions or a side message.
 *
 *      u8 0xff | u8 kind, or 0 in an answer | u64 id | u32 total bytes | u32 offset | piece
 *
 * 3. PEER_OPERATION_STEP, as a side message whose JSON has the id: {"ask":ID,...} is answered by
 *    {"status":...,"answer":ID}.
 *
 * 4. PEER_NEWS is any other JSON in a side message (news.c), and PEER_DEPARTURE is
 *    u8 0xff | u8 kind.
 *
 * A side message travels on the link:  u8 13 | 16 bytes cluster id | at most 64 KiB
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "peer/previous/internal.h"
#include "skein/error.h"
#include "skein/trace.h"

enum { MESH_CALL = 1, MESH_REPLY = 2, MESH_NOTE = 3 };
enum { KIND_WRITE, KIND_READ };
#define DIRECTORY UINT32_MAX
#define ASK PREVIOUS_CALL_SUBJECT_MIN
#define OP_SERVE 1u
#define OP_POLL 6u
#define OP_TRACED 0x80u
#define ROOT_UPDATE 1u
#define ROOT_MANAGE 2u
#define OLD_CALL_HEAD_BYTES 49u
#define OLD_REPLY_HEAD_BYTES 32u
#define LEADER_AT 10u
#define LEADER_BYTES 2u
/* The id of a poll has this bit, so that its reply can be told from the directory's others. */
#define ID_OF_POLL (UINT64_C(1) << 63)

#define FRAME_TAG 0xffu
#define FRAME_HEAD_BYTES 18u
#define PIECE_BYTES ((size_t)60 << 10)

#define SIDE_KIND 13u
#define CLUSTER_BYTES 16u
#define SIDE_BYTES_MAX ((size_t)64 << 10)

/* A sender does not suspend between the frames of a message, so one message per node suffices. */
struct partial {
    uint32_t node;
    uint64_t id;
    struct wire_writer bytes; /* the kind, and then the pieces */
};

void
previous_calls_open(struct peer_node *self)
{
    self->previous_calls = mem_zalloc(sizeof *self->previous_calls);
}

void
previous_calls_close(struct peer_node *self)
{
    struct previous_calls *previous = self->previous_calls;
    for (size_t i = 0; i < previous->partial_count; i++)
        wire_writer_deinit(&previous->partials[i].bytes);
    mem_free(previous->partials);
    mem_free(previous);
}

static struct bytes
after(struct bytes data, size_t count)
{
    return bytes_borrow(data.data + count, data.count - count);
}

static bool
has_at(struct bytes text, size_t at, const char *word)
{
    return at <= text.count && strlen(word) <= text.count - at &&
           memcmp(text.data + at, word, strlen(word)) == 0;
}

/* ---- side messages ---- */

static bool
has_side(const struct peer_node *self, uint32_t node)
{
    return self->cluster_id && self->link->ops->connected(self->link, node);
}

int
previous_side_send(struct peer_node *self, uint32_t node, struct bytes first, struct bytes rest)
{
    struct wire_writer out = {0};
    if (first.count + rest.count > SIDE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if (!has_side(self, node))
        return -SKEIN_EAGAIN;
    wire_put_u8(&out, SIDE_KIND);
    wire_put_raw(&out, self->cluster_id, CLUSTER_BYTES);
    wire_put_raw(&out, first.data, first.count);
    wire_put_raw(&out, rest.data, rest.count);
    struct bytes message = bytes_copy(out.data, out.count);
    int rc = self->link->ops->send(self->link, node, message);
    bytes_unref(&message);
    wire_writer_deinit(&out);
    return rc;
}

/* ---- 1. a partition's call ---- */

static const uint8_t old_numbers[PEER_SERVICE_END] = {
    [PEER_REPLICAS] = 0x01,     [PEER_DIGEST] = 0x80,  [PEER_PRESENCE] = 0x81,
    [PEER_ROOM] = 0x82,         [PEER_HALTED] = 0x90,  [PEER_HALTED_WRITES] = 0x91,
    [PEER_HALTED_RETRY] = 0x92, [PEER_HISTORY] = 0xa0, [PEER_RULES] = 0xac,
    [PEER_VERSIONS] = 0xb3};

static enum peer_service
service_numbered(uint8_t number)
{
    enum peer_service service = 0;
    while (service < PEER_SERVICE_END && (number == 0 || old_numbers[service] != number))
        service++;
    return service;
}

static uint32_t
subject_of(enum peer_service service)
{
    bool is_roots = service == PEER_OPERATION || service == PEER_REGISTRY || service == PEER_POLL;
    return is_roots ? DIRECTORY : ASK;
}

static int
send_partition_call(struct peer_shard *shard, uint32_t node, enum peer_service service, uint64_t id,
                    struct bytes body, uint64_t wait_ns)
{
    const struct peer_head to = {MESH_CALL, shard->node->number, 0, subject_of(service)};
    const bool has_number = service != PEER_REGISTRY && service != PEER_POLL;
    const bool writes = service == PEER_OPERATION ||
                        (service == PEER_REGISTRY && body.count > 0 && body.data[0] == ROOT_UPDATE);
    uint8_t head[OLD_CALL_HEAD_BYTES + 1] = {0};
    if (peer_way_apart(shard, node) == PEER_WAY_NONE)
        return -SKEIN_EAGAIN;
    wire_store(head, service == PEER_POLL ? id | ID_OF_POLL : id, 8);
    head[10] = service == PEER_POLL ? OP_POLL : OP_SERVE;
    head[11] = writes ? KIND_WRITE : KIND_READ;
    wire_store(head + 41, wait_ns - wait_ns / 8, 8);
    head[OLD_CALL_HEAD_BYTES] = service == PEER_OPERATION ? ROOT_MANAGE : old_numbers[service];
    return peer_send_apart(shard, node, &to, bytes_borrow(head, OLD_CALL_HEAD_BYTES + has_number),
                           body, false);
}

static int
send_partition_reply(struct peer_shard *shard, const struct call_origin *to, int status,
                     struct bytes body)
{
    const struct peer_head head = {MESH_REPLY, shard->node->number, to->lane,
                                   subject_of(to->service)};
    struct previous_calls *previous = shard->node->previous_calls;
    uint8_t first[OLD_REPLY_HEAD_BYTES] = {0};
    if (to->service == PEER_POLL && body.count >= LEADER_BYTES) {
        previous->leader = (uint32_t)wire_load(body.data, LEADER_BYTES);
        body = after(body, LEADER_BYTES);
    }
    /* The caller takes every reply of the directory for news about its leader. */
    if (head.subject == DIRECTORY && status == 0)
        wire_store(first + LEADER_AT, previous->leader, LEADER_BYTES);
    wire_store(first, to->id, 8);
    wire_store(first + 8, (uint64_t)(status == -ESHUTDOWN ? SKEIN_ENOTLEADER : -status), 2);
    return peer_send_apart(shard, to->node, &head, bytes_borrow(first, sizeof first), body, false);
}

/* **Returns** the service of *@request, and takes the service's old number off it. */
static enum peer_service
take_service(uint32_t subject, uint8_t op, struct bytes *request)
{
    const uint8_t number = request->data[0];
    if (op == OP_POLL)
        return PEER_POLL;
    if (subject == DIRECTORY && number != ROOT_MANAGE)
        return PEER_REGISTRY;
    *request = after(*request, 1);
    return subject == DIRECTORY ? PEER_OPERATION : service_numbered(number);
}

static bool
take_partition_call(struct peer_node *self, const struct peer_head *head, struct bytes message)
{
    if (message.count <= OLD_CALL_HEAD_BYTES)
        return false;
    const uint8_t op = message.data[10] & (uint8_t)~OP_TRACED;
    size_t at = OLD_CALL_HEAD_BYTES;
    if (message.data[10] & OP_TRACED)
        at += sizeof(struct skein_trace_context);
    if (message.count <= at || (op != OP_SERVE && (op != OP_POLL || head->subject != DIRECTORY)))
        return false;
    struct bytes request = after(message, at);
    const struct call_origin origin = {
        head->from, take_service(head->subject, op, &request), wire_load(message.data, 8),
        (uint32_t)wire_load(message.data + 8, 2), send_partition_reply};
    if (origin.service == PEER_OPERATION && has_at(request, 0, "{\"news\":") &&
        peer_is_serving(self, PEER_OPERATION)) {
        previous_news_relay(self, head->from, request);
        (void)send_partition_reply(self->calls->shard, &origin, 0, (struct bytes){0});
    } else {
        call_serve(self->calls, &origin, request, wire_load(message.data + 41, 8));
    }
    return true;
}

static void
take_partition_reply(struct peer_node *self, const struct peer_head *head, struct bytes message)
{
    if (message.count < OLD_REPLY_HEAD_BYTES)
        return;
    uint64_t id = wire_load(message.data, 8);
    int status = -(int)wire_load(message.data + 8, 2);
    if (status == -SKEIN_ENOTLEADER || status == -SKEIN_ECLOSED)
        status = -ESHUTDOWN;
    /* Other replies of the directory belong to the partitions' own calls. */
    if (!pending_find(&self->calls->pending, id & ~ID_OF_POLL))
        return;
    struct bytes body = after(message, OLD_REPLY_HEAD_BYTES);
    struct wire_writer poll = {0};
    if (id & ID_OF_POLL) {
        wire_put_raw(&poll, message.data + LEADER_AT, LEADER_BYTES);
        wire_put_raw(&poll, body.data, body.count);
        body = bytes_borrow(poll.data, poll.count);
    }
    /* Here a service only names the connection that has answered. */
    call_take_reply(self->calls, head->from, PEER_POLL, id & ~ID_OF_POLL, status, body);
    wire_writer_deinit(&poll);
}

/* ---- 2. the store's frames ---- */

static int
send_frames(struct peer_shard *shard, uint32_t node, uint8_t kind, uint64_t id, struct bytes body)
{
    const struct peer_head note = {MESH_NOTE, shard->node->number, 0, DIRECTORY};
    const bool is_member = has_side(shard->node, node);
    uint8_t head[FRAME_HEAD_BYTES] = {FRAME_TAG, kind};
    const struct bytes first = bytes_borrow(head, sizeof head);
    size_t at = 0;
    int rc;
    wire_store(head + 2, id, 8);
    wire_store(head + 10, body.count, 4);
    do {
        struct bytes piece =
            bytes_borrow(at ? body.data + at : body.data, amount_min(body.count - at, PIECE_BYTES));
        wire_store(head + 14, at, 4);
        rc = is_member ? previous_side_send(shard->node, node, first, piece)
                       : peer_send_apart(shard, node, &note, first, piece, false);
        at += piece.count;
    } while (rc == 0 && at < body.count);
    return rc;
}

/* The format has no errors. A node that is stopping answers with nothing, and else stays silent. */
static int
send_answer_frames(struct peer_shard *shard, const struct call_origin *to, int status,
                   struct bytes body)
{
    if (status != 0 && status != -ESHUTDOWN && status != -SKEIN_EPROTO)
        return 0;
    return send_frames(shard, to->node, 0, to->id, body);
}

static struct partial *
partial_of(struct previous_calls *previous, uint32_t node)
{
    for (size_t i = 0; i < previous->partial_count; i++)
        if (previous->partials[i].node == node)
            return &previous->partials[i];
    mem_grow(&previous->partials, &previous->partial_capacity, previous->partial_count,
             sizeof *previous->partials);
    previous->partials[previous->partial_count] = (struct partial){.node = node};
    return &previous->partials[previous->partial_count++];
}

/* A message that has lost a frame is dropped. */
static void
take_frame(struct peer_node *self, uint32_t from, struct bytes frame)
{
    struct wire_reader in = wire_reader_of(frame.data + 1, frame.count - 1);
    uint8_t kind = wire_get_u8(&in);
    uint64_t id = wire_get_u64(&in);
    size_t total_bytes = wire_get_u32(&in), offset = wire_get_u32(&in);
    if (in.failed || total_bytes > PEER_CALL_BYTES_MAX || offset + wire_left(&in) > total_bytes)
        return;
    struct partial *partial = partial_of(self->previous_calls, from);
    if (offset == 0) {
        partial->id = id;
        partial->bytes.count = 0;
        wire_put_u8(&partial->bytes, kind);
    }
    if (1 + offset != partial->bytes.count || id != partial->id)
        return;
    wire_put_raw(&partial->bytes, in.at, wire_left(&in));
    if (partial->bytes.count < 1 + total_bytes)
        return;
    const struct bytes message = bytes_borrow(partial->bytes.data, partial->bytes.count);
    const struct call_origin origin = {from, PEER_PROGRAM, id, .send_reply = send_answer_frames};
    if (kind == 0)
        call_take_reply(self->calls, from, PEER_PROGRAM, id, 0, after(message, 1));
    else
        call_serve(self->calls, &origin, message, SKEIN_NEVER);
    wire_writer_deinit(&partial->bytes);
}

/* ---- 3. JSON with an id; both releases write it without spaces, and end it with a newline ---- */

#define ASK_KEY "{\"ask\":"
#define STATUS_KEY "{\"status\":"
#define ANSWER_KEY ",\"answer\":"
#define JSON_END "}\n"

static bool
is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static uint64_t
number_at(struct bytes text, size_t at)
{
    uint64_t number = 0;
    for (; at < text.count && is_digit(text.data[at]); at++)
        number = number * 10 + (uint64_t)(text.data[at] - '0');
    return number;
}

static int
send_json_call(struct peer_node *self, uint32_t node, uint64_t id, struct bytes object)
{
    char first[48];
    int count = snprintf(first, sizeof first, ASK_KEY "%" PRIu64 ",", id);
    skein_assert(has_at(object, 0, "{\""));
    return previous_side_send(self, node, bytes_borrow(first, (size_t)count), after(object, 1));
}

static int
send_json_answer(struct peer_shard *shard, const struct call_origin *to, int status,
                 struct bytes object)
{
    char last[48];
    if (status != 0 || !has_at(object, object.count - strlen(JSON_END), JSON_END))
        return 0;
    int count = snprintf(last, sizeof last, ANSWER_KEY "%" PRIu64 JSON_END, to->id);
    return previous_side_send(shard->node, to->node,
                              bytes_borrow(object.data, object.count - strlen(JSON_END)),
                              bytes_borrow(last, (size_t)count));
}

static void
take_json_answer(struct peer_node *self, uint32_t from, struct bytes text)
{
    size_t at = text.count - strlen(JSON_END);
    while (at > 0 && is_digit(text.data[at - 1]))
        at--;
    if (has_at(text, at - strlen(ANSWER_KEY), ANSWER_KEY))
        call_take_reply(self->calls, from, PEER_OPERATION_STEP, number_at(text, at), 0, text);
}

/* ---- choosing among them ---- */

int
previous_call_send(struct peer_node *self, uint32_t node, enum peer_service service, uint64_t id,
                   struct bytes body, uint64_t wait_ns)
{
    struct peer_shard *shard = self->calls->shard;
    const uint8_t tag = FRAME_TAG;
    if (subject_of(service) == DIRECTORY || old_numbers[service] != 0)
        return send_partition_call(shard, node, service, id, body, wait_ns);
    if (service == PEER_PROGRAM && body.count > 0)
        return send_frames(shard, node, body.data[0], id, after(body, 1));
    if (service == PEER_OPERATION_STEP)
        return send_json_call(self, node, id, body);
    if (service == PEER_NEWS)
        return previous_news_send(self, node, body);
    if (service == PEER_DEPARTURE)
        return previous_side_send(self, node, bytes_borrow(&tag, 1), body);
    return -SKEIN_EPROTO;
}

bool
previous_call_take(struct peer_node *self, const struct peer_head *head, struct bytes body)
{
    if (body.count == 0)
        return false;
    if (head->type == MESH_CALL)
        return take_partition_call(self, head, body);
    if (head->type == MESH_REPLY)
        take_partition_reply(self, head, body);
    if (head->type == MESH_NOTE && body.data[0] != FRAME_TAG)
        previous_report_take_note(self->reports, head->from, body);
    if (head->type != MESH_NOTE || body.data[0] != FRAME_TAG || body.count < FRAME_HEAD_BYTES)
        return false;
    take_frame(self, head->from, body);
    return true;
}

void
previous_side_take(struct peer_node *self, uint32_t from, struct bytes message)
{
    const uint8_t *cluster_id = self->cluster_id;
    const size_t head_bytes = 1 + CLUSTER_BYTES;
    if (!cluster_id || message.count <= head_bytes || message.count > head_bytes + SIDE_BYTES_MAX ||
        memcmp(message.data + 1, cluster_id, CLUSTER_BYTES) != 0)
        return;
    const struct bytes body = after(message, head_bytes);
    if (body.data[0] == FRAME_TAG && body.count >= FRAME_HEAD_BYTES) {
        take_frame(self, from, body);
    } else if (body.data[0] == FRAME_TAG) {
        call_serve(self->calls, &(struct call_origin){from, PEER_DEPARTURE}, after(body, 1), 0);
    } else if (has_at(body, 0, ASK_KEY)) {
        const struct call_origin origin = {from, PEER_OPERATION_STEP,
                                           number_at(body, strlen(ASK_KEY)),
                                           .send_reply = send_json_answer};
        call_serve(self->calls, &origin, body, SKEIN_NEVER);
    } else if (has_at(body, 0, STATUS_KEY)) {
        take_json_answer(self, from, body);
    } else {
        previous_news_take(self, from, body);
    }
}
