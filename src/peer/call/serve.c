/* SPDX-License-Identifier: Apache-2.0 */
/* The answering side of a call: it admits a request, runs its handler, and sends the reply. */
#include <errno.h>

#include "base/mem.h"
#include "peer/call/internal.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/group.h"

/* A request that has been admitted, and counts against the limits until it is freed. */
struct served {
    struct peer_calls *calls;
    struct call_origin origin;
    struct call_handler handler;
    struct peer_request request;
};

void
peer_serve(struct peer_node *self, enum peer_service service, peer_service_fn *handler, void *arg,
           struct skein_scope *scope)
{
    skein_assert(skein_shard_index() == self->home && handler && scope);
    self->calls->handlers[service] = (struct call_handler){handler, arg, scope};
}

void
peer_withdraw(struct peer_node *self, enum peer_service service)
{
    skein_assert(skein_shard_index() == self->home && service < PEER_SERVICE_END);
    self->calls->handlers[service] = (struct call_handler){0};
}

bool
peer_is_serving(const struct peer_node *self, enum peer_service service)
{
    return self->calls->handlers[service].fn != NULL;
}

static void
free_served(struct served *served)
{
    struct peer_calls *calls = served->calls;
    skein_assert(calls->serving_count > 0 && calls->serving_bytes >= served->request.body.count);
    calls->serving_count--;
    calls->serving_bytes -= served->request.body.count;
    bytes_unref(&served->request.body);
    mem_free(served);
}

static bool
wants_reply(const struct call_origin *origin)
{
    return origin->id != 0;
}

static void
send_error(struct peer_calls *calls, const struct call_origin *origin, int status)
{
    /* If even this is lost, the caller times out. */
    if (wants_reply(origin))
        (void)origin->send_reply(calls->shard, origin, status, (struct bytes){0});
}

/* **Returns** the status of the reply. */
static int
run(const struct served *served, struct wire_writer *reply)
{
    const enum peer_service service = served->request.service;
    if (skein_cancelled())
        return -ESHUTDOWN;
    int status = served->handler.fn(served->handler.arg, &served->request, reply);
    /* It is this node that is stopping, and not the caller that was cancelled. */
    if (status == -SKEIN_ECANCELED)
        return call_delivery(service) == PEER_IDEMPOTENT ? -ESHUTDOWN : -SKEIN_EUNKNOWN;
    if (status == 0 && reply->count > call_bytes_max(service))
        return -SKEIN_ETOOBIG;
    return status;
}

static void
serve_main(void *arg)
{
    struct served *served = arg;
    const struct call_origin *origin = &served->origin;
    struct wire_writer reply = {0};
    int status = run(served, &reply);
    /* If the queue has no space for the body, an error saves the caller from waiting in vain. */
    if (status == 0 && wants_reply(origin) &&
        origin->send_reply(served->calls->shard, origin, 0, bytes_borrow(reply.data, reply.count)) <
            0)
        status = -SKEIN_EUNKNOWN;
    if (status < 0)
        send_error(served->calls, origin, status);
    wire_writer_deinit(&reply);
    free_served(served);
}

/* **Returns** 0, or why the request is refused. */
static int
check(const struct peer_calls *calls, const struct call_origin *origin, size_t body_bytes)
{
    const enum peer_service service = origin->service;
    if (service >= PEER_SERVICE_END ||
        wants_reply(origin) == (call_delivery(service) == PEER_ONE_WAY))
        return -SKEIN_EPROTO;
    if (body_bytes > call_bytes_max(service))
        return -SKEIN_ETOOBIG;
    if (!calls->handlers[service].fn || calls->handlers[service].scope->cancelled)
        return -ESHUTDOWN;
    if (calls->serving_count >= PEER_SERVING_COUNT_MAX ||
        calls->serving_bytes + body_bytes > PEER_SERVING_BYTES_MAX)
        return -SKEIN_EBUSY;
    return 0;
}

/* Requests arrive in a connection's fiber, which must not wait, so each gets a fiber of its own.
 * That fiber runs ahead of the clients' work, because a busy node must not look like a dead one. */
static int
begin(struct peer_calls *calls, const struct call_origin *origin, struct bytes body,
      uint64_t wait_ns)
{
    struct bytes copy;
    if (!call_copy(body, &copy))
        return -SKEIN_EBUSY;
    /* The handler gets only a part of the time, so that its reply can still arrive. */
    const struct peer_request request = {origin->service, origin->node, copy,
                                         skein_deadline_in(wait_ns - wait_ns / 8)};
    struct served *served = mem_alloc(sizeof *served);
    *served = (struct served){calls, *origin, calls->handlers[origin->service], request};
    calls->serving_count++;
    calls->serving_bytes += body.count;
    if (skein_spawn_at(SKEIN_PRIORITY_CRITICAL, served->handler.scope, "peer-call", serve_main,
                       served, SKEIN_STACK_LARGE) == 0)
        return 0;
    free_served(served);
    return -SKEIN_EBUSY;
}

void
call_serve(struct peer_calls *calls, const struct call_origin *origin, struct bytes body,
           uint64_t wait_ns)
{
    int rc = check(calls, origin, body.count);
    if (rc == 0)
        rc = begin(calls, origin, body, wait_ns);
    if (rc < 0)
        send_error(calls, origin, rc);
}
