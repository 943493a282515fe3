/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CALL_INTERNAL_H
#define PEER_CALL_INTERNAL_H

#include "core/pending.h"
#include "peer/call.h"
#include "peer/node.h"

/*
 * A call is one message each way, whose subject is the service.
 *
 *   PEER_TYPE_CALL:   u64 id, or 0 for no reply | u32 milliseconds that the caller waits | request
 *   PEER_TYPE_REPLY:  u64 id | u16 error | reply
 */
#define CALL_HEAD_BYTES 12u
#define CALL_REPLY_HEAD_BYTES 10u

struct peer_path;

struct peer_calls {
    struct peer_shard *shard; /* that of the node's link */
    struct peer_listener listener;
    struct pending_table pending;
    struct call_handler {
        peer_service_fn *fn;
        void *arg;
        struct skein_scope *scope;
    } handlers[PEER_SERVICE_END];
    uint32_t serving_count;
    size_t serving_bytes;
};

/* Where a request has come from, and how its reply gets there. */
struct call_origin {
    uint32_t node;
    enum peer_service service;
    uint64_t id;
    uint32_t lane; /* only for a caller of release 0.10.0 */
    /* Returns as peer_send. */
    int (*send_reply)(struct peer_shard *shard, const struct call_origin *to, int status,
                      struct bytes body);
};

/* ---- calls.c ---- */
enum peer_delivery call_delivery(enum peer_service service);
size_t call_bytes_max(enum peer_service service);
/* call_way_to, call_path_to - as peer_way_to and peer_path_to, for the connection of @service. */
enum peer_way call_way_to(struct peer_calls *calls, uint32_t node, enum peer_service service);
bool call_path_to(struct peer_calls *calls, uint32_t node, enum peer_service service,
                  struct peer_path *out_path);
/* call_send - send a request. **Returns** as peer_send; -SKEIN_EAGAIN without a connection;
 * -SKEIN_EPROTO if the node's release lacks @service. After an error, the request does not run. */
int call_send(struct peer_calls *calls, uint32_t node, enum peer_service service, uint64_t id,
              struct bytes body, uint64_t wait_ns);
/* call_copy - copy a @body whose size a peer has chosen. **Returns** false if memory is short. */
bool call_copy(struct bytes body, struct bytes *out_copy);

/* ---- caller.c ---- */
/* call_take_reply - give the reply of @from to the call @id, if that still awaits one. */
void call_take_reply(struct peer_calls *calls, uint32_t from, enum peer_service service,
                     uint64_t id, int status, struct bytes body);
void call_take_loss(struct peer_listener *listener, uint32_t node);

/* ---- serve.c ---- */
/* call_serve - begin a request, whose caller waits for @wait_ns. Its service may be unknown. */
void call_serve(struct peer_calls *calls, const struct call_origin *origin, struct bytes body,
                uint64_t wait_ns);

/* ---- supplied by peer/previous, for the nodes of release 0.10.0 ---- */
void previous_calls_open(struct peer_node *self);
void previous_calls_close(struct peer_node *self);
/* previous_call_send - as call_send. */
int previous_call_send(struct peer_node *self, uint32_t node, enum peer_service service,
                       uint64_t id, struct bytes body, uint64_t wait_ns);

#endif
