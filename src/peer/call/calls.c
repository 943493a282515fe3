/* SPDX-License-Identifier: Apache-2.0 */
/* The table of services, and the messages of calls (peer/call/internal.h). */
#include "base/amount.h"
#include "base/copy.h"
#include "base/mem.h"
#include "base/units.h"
#include "peer/call/internal.h"
#include "skein/call.h"
#include "skein/error.h"

_Static_assert(PEER_CALL_LARGE_BYTES_MAX + PEER_HEAD_BYTES + 64 <= REPLICA_MESSAGE_BYTES_MAX,
               "a call is one message");
_Static_assert(PEER_CALL_LARGE_BYTES_MAX <= PEER_SERVING_BYTES_MAX,
               "an idle node serves every request");

/* ---- the services ---- */

static const struct {
    enum peer_delivery delivery;
    unsigned flags;
} services[PEER_SERVICE_END] = {
#define ROW(name, number, delivery, flags) [name] = {delivery, flags},
#include "peer/service_rows.h"
#undef ROW
};

enum peer_delivery
call_delivery(enum peer_service service)
{
    skein_assert(service < PEER_SERVICE_END);
    return services[service].delivery;
}

static bool
is_apart(enum peer_service service)
{
    return service < PEER_SERVICE_END && (services[service].flags & PEER_APART);
}

size_t
call_bytes_max(enum peer_service service)
{
    if (call_delivery(service) == PEER_ONE_WAY)
        return PEER_TELL_BYTES_MAX;
    return services[service].flags & PEER_LARGE ? PEER_CALL_LARGE_BYTES_MAX : PEER_CALL_BYTES_MAX;
}

/* ---- sending ---- */

static int
send_message(struct peer_shard *shard, uint32_t node, enum peer_type type,
             enum peer_service service, struct bytes head, struct bytes body)
{
    const struct peer_head to = {type, shard->node->number, 0, service};
    if (is_apart(service))
        return peer_send_apart(shard, node, &to, head, body, false);
    return peer_send(shard, node, &to, head, body, false);
}

enum peer_way
call_way_to(struct peer_calls *calls, uint32_t node, enum peer_service service)
{
    if (is_apart(service))
        return peer_way_apart(calls->shard, node);
    return peer_way_to(calls->shard, node);
}

bool
call_path_to(struct peer_calls *calls, uint32_t node, enum peer_service service,
             struct peer_path *out_path)
{
    if (is_apart(service))
        return peer_path_apart(calls->shard, node, out_path);
    return peer_path_to(calls->shard, node, out_path);
}

static int
take_own_reply(struct peer_shard *shard, const struct call_origin *to, int status,
               struct bytes body)
{
    call_take_reply(shard->node->calls, to->node, to->service, to->id, status, body);
    return 0;
}

int
call_send(struct peer_calls *calls, uint32_t node, enum peer_service service, uint64_t id,
          struct bytes body, uint64_t wait_ns)
{
    skein_assert(body.count <= call_bytes_max(service));
    if (node == calls->shard->node->number) {
        call_serve(calls, &(struct call_origin){node, service, id, .send_reply = take_own_reply},
                   body, wait_ns);
        return 0;
    }
    const enum peer_way way = call_way_to(calls, node, service);
    if (way == PEER_WAY_NONE)
        return -SKEIN_EAGAIN;
    if (way == PEER_WAY_PREVIOUS)
        return previous_call_send(calls->shard->node, node, service, id, body, wait_ns);
    uint8_t head[CALL_HEAD_BYTES];
    wire_store(head, id, 8);
    wire_store(head + 8, amount_min(wait_ns / MS_NS, UINT32_MAX), 4);
    return send_message(calls->shard, node, PEER_TYPE_CALL, service,
                        bytes_borrow(head, sizeof head), body);
}

static int
send_reply(struct peer_shard *shard, const struct call_origin *to, int status, struct bytes body)
{
    uint8_t head[CALL_REPLY_HEAD_BYTES];
    wire_store(head, to->id, 8);
    wire_store(head + 8, (uint64_t)-status, 2);
    return send_message(shard, to->node, PEER_TYPE_REPLY, to->service,
                        bytes_borrow(head, sizeof head), body);
}

bool
peer_tell(struct peer_node *self, uint32_t node, enum peer_service service, struct bytes body)
{
    skein_assert(call_delivery(service) == PEER_ONE_WAY && skein_shard_index() == self->home);
    return body.count <= call_bytes_max(service) &&
           call_send(self->calls, node, service, 0, body, 0) == 0;
}

/* ---- receiving ---- */

bool
call_copy(struct bytes body, struct bytes *out_copy)
{
    struct skein_bytes_buf *buf = bytes_try_new(body.count);
    if (!buf)
        return false;
    mem_copy(buf->data, body.data, body.count);
    *out_copy = bytes_of(buf, body.count);
    return true;
}

static void
on_call(void *calls, const struct peer_head *head, struct bytes message)
{
    struct wire_reader in = wire_reader_of(message.data, message.count);
    const struct call_origin origin = {head->from, (enum peer_service)head->subject,
                                       wire_get_u64(&in), .send_reply = send_reply};
    uint64_t wait_ns = wire_get_u32(&in) * MS_NS;
    if (!in.failed)
        call_serve(calls, &origin, bytes_borrow(in.at, wire_left(&in)), wait_ns);
}

static void
on_reply(void *calls, const struct peer_head *head, struct bytes message)
{
    struct wire_reader in = wire_reader_of(message.data, message.count);
    uint64_t id = wire_get_u64(&in);
    int status = -(int)wire_get_u16(&in);
    if (!in.failed)
        call_take_reply(calls, head->from, (enum peer_service)head->subject, id, status,
                        bytes_borrow(in.at, wire_left(&in)));
}

/* ---- opening ---- */

void
peer_calls_open(struct peer_node *self)
{
    struct peer_calls *calls = mem_zalloc(sizeof *calls);
    calls->shard = peer_shard_here(self);
    calls->listener.on_lost = call_take_loss;
    pending_init(&calls->pending);
    peer_listen(calls->shard, &calls->listener);
    peer_handle(calls->shard, PEER_TYPE_CALL, on_call, calls);
    peer_handle(calls->shard, PEER_TYPE_REPLY, on_reply, calls);
    self->calls = calls;
    previous_calls_open(self);
}

void
peer_calls_close(struct peer_node *self)
{
    struct peer_calls *calls = self->calls;
    skein_assert(pending_is_empty(&calls->pending));
    skein_assert(calls->serving_count == 0 && calls->serving_bytes == 0);
    previous_calls_close(self);
    peer_handle(calls->shard, PEER_TYPE_CALL, NULL, NULL);
    peer_handle(calls->shard, PEER_TYPE_REPLY, NULL, NULL);
    peer_unlisten(&calls->listener);
    mem_free(calls);
    self->calls = NULL;
}
