/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CALL_H
#define PEER_CALL_H

#include "base/bytes.h"
#include "base/wire.h"
#include "peer/timeouts.h"
#include "skein/fiber.h"

/*
 * Calls to a node, rather than to a Raft group (docs/design/nodes.md). A call needs
 * no leader and no map, and reaches members, witnesses, data nodes and the caller's own node.
 *
 *     peer_serve(self, PEER_ROOM, serve_room, arg, &scope);
 *     ...
 *     struct peer_replies replies =
 *         peer_call_all(self, nodes, count, &(struct peer_call){PEER_ROOM, body, deadline_ns});
 *
 * Each service is a row of peer/service_rows.h, which says how its calls are delivered.
 */

struct peer_node;

enum peer_delivery {
    /* The request is sent again whenever a connection has broken, until the call's deadline. */
    PEER_IDEMPOTENT,
    /* The request is sent once, and the caller gives up on a node that stops answering. */
    PEER_AT_MOST_ONCE,
    /* The request is sent with peer_tell, if there is a connection, and has no reply. */
    PEER_ONE_WAY
};

enum peer_service_flag {
    PEER_LARGE = 1, /* the limit is PEER_CALL_LARGE_BYTES_MAX */
    /* The calls take the shard's own connection, and never the one that Raft uses between two
     * members. That suits long replies, and calls that are meant to test that connection. */
    PEER_APART = 2
};

enum peer_service {
#define ROW(name, number, delivery, flags) name = (number),
#include "peer/service_rows.h"
#undef ROW
    PEER_SERVICE_END
};

/* The size limits of a request and of a reply. A large one holds the longest command. */
#define PEER_TELL_BYTES_MAX ((size_t)64 << 10)
#define PEER_CALL_BYTES_MAX ((size_t)8 << 20)
#define PEER_CALL_LARGE_BYTES_MAX (((size_t)63 << 20) + 4096)
/* A node refuses a request that would take the requests that it is serving past these limits. */
#define PEER_SERVING_COUNT_MAX 1024u
#define PEER_SERVING_BYTES_MAX ((size_t)64 << 20)

/* peer_calls_open, peer_calls_close - for the opening and closing of @self (peer/node.h). */
void peer_calls_open(struct peer_node *self);
void peer_calls_close(struct peer_node *self);

/* ---- calling ---- */

struct peer_reply {
    uint32_t node;
    /*
     * 0, the handler's error, or one of these:
     *   -SKEIN_ETIMEDOUT  The node has not answered, and may have run the request.
     *   -SKEIN_ECANCELED  The caller was cancelled first.
     *   -SKEIN_ETOOBIG    The request or the reply exceeds the service's limit.
     *   -SKEIN_EUNKNOWN   The node has run the request, but had no space to queue the reply.
     * After the others, a request that is sent at most once has certainly not run:
     *   -ENOTCONN         There was no connection. An idempotent call times out instead.
     *   -ESHUTDOWN        The node is starting or stopping, or does not run the service.
     *   -SKEIN_EPROTO     The node's release does not know the service.
     *   -SKEIN_EBUSY      The node is serving too many requests.
     */
    int status;
    struct bytes body; /* empty after an error */
};

struct peer_call {
    enum peer_service service;
    struct bytes body; /* borrowed */
    uint64_t deadline_ns;

    /* If this is set, it gets each successful reply at once, and the replies keep no body. */
    void (*on_reply)(void *arg, struct bytes body);
    void *arg;

    /* The rest concerns only PEER_AT_MOST_ONCE. */

    /* The caller gives up on a node that has left this call, or earlier probes, unanswered for this
     * long. So a node that has stopped answering delays only the first few calls. */
    enum timeout patience;
    /* The handler may hold its reply back for this long, as in a long poll. Until then the node is
     * not probed, and the caller gives up only if a connection breaks. */
    uint64_t hold_ns;
    /* Give up at once on a node that answers no pings. Set this if a mistake does little harm. */
    bool is_hasty;
    /* While this returns true, the time does not count against `patience`. Once it returns false, a
     * request that is still unsent is given up. It may be NULL. */
    bool (*is_awaited)(void *arg, uint32_t node);
};

struct peer_replies {
    struct peer_reply *list;
    uint32_t count;
};

/*
 * peer_call_all - call the @count distinct @nodes concurrently. A node that is down or hangs makes
 * the caller wait, but does not delay the other nodes. **Runs on** any shard, and suspends. The
 * callbacks of @call run on the shard of the node's link, and must not suspend.
 * **Returns** a reply for each node, in their order. **Ownership**: peer_replies_deinit.
 */
struct peer_replies peer_call_all(struct peer_node *self, const uint32_t *nodes, uint32_t count,
                                  const struct peer_call *call);
/* peer_replies_find - **Returns** NULL if @node was not called. */
const struct peer_reply *peer_replies_find(const struct peer_replies *replies, uint32_t node);
void peer_replies_deinit(struct peer_replies *replies);
/* peer_call - like peer_call_all, for one node. **Ownership**: bytes_unref of the reply's body. */
struct peer_reply peer_call(struct peer_node *self, uint32_t node, const struct peer_call *call);

/* The functions below run on the shard of the node's link, and do not suspend. */

/* peer_tell - send @body to a service that is PEER_ONE_WAY. **Returns** whether it was sent. */
bool peer_tell(struct peer_node *self, uint32_t node, enum peer_service service, struct bytes body);

/* ---- serving ---- */

struct peer_request {
    enum peer_service service;
    uint32_t from; /* authenticated */
    struct bytes body;
    uint64_t deadline_ns; /* a reply after this time would be too late for the caller */
};

/* A handler runs in a fiber of its own, and may suspend. What it writes to @reply is dropped if
 * the service is PEER_ONE_WAY.
 * **Returns** 0, or the caller's status, such as -SKEIN_EPROTO for a malformed body. */
typedef int peer_service_fn(void *arg, const struct peer_request *request,
                            struct wire_writer *reply);

/* peer_serve - answer @service with @handler, in fibers of @scope. The owner of @scope cancels and
 * joins it before it frees @arg. */
void peer_serve(struct peer_node *self, enum peer_service service, peer_service_fn *handler,
                void *arg, struct skein_scope *scope);
/* peer_withdraw - begin no further request for @service. It may be repeated. */
void peer_withdraw(struct peer_node *self, enum peer_service service);
bool peer_is_serving(const struct peer_node *self, enum peer_service service);

#endif
