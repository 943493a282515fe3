/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_CALL_H
#define ETCD_API_CALL_H

#include "etcd/api/stalls.h"
#include "etcd/state/access.h"
#include "skein/http.h"

/*
 * The API, for any transport. A transport looks a method up in etcd_methods, embeds a struct
 * etcd_call in its own, and runs etcd_call_run. Messages pass in protobuf's wire form. Everything
 * runs on shard 0, in a fiber with a small stack. Cancelling that fiber ends the call.
 */

/* The release of etcd whose API this is. Clients choose features by it. */
#define ETCD_VERSION "3.7.0"

struct etcd_call;
struct etcd_server;

struct etcd_method {
    const char *grpc_path; /* "/etcdserverpb.KV/Range" */
    const char *json_path; /* the part after "/v3/": "kv/range" */
    const ProtobufCMessageDescriptor *request_type, *response_type;
    /* For etcd_call_run. @request is decoded, or NULL if the client streams. */
    enum etcd_error (*handle)(struct etcd_call *call, void *request);
    uint8_t command; /* the enum etcd_command that the handler writes, if any */
    bool client_streams, server_streams;
    /* The method also works on a node that has not reached a leader since its start. */
    bool is_local;
    bool may_last; /* a call can stay open for long, although it has only one response */
};

extern const struct etcd_method etcd_methods[];
extern const size_t etcd_method_count;

/* These functions may suspend, and one fiber may receive while another sends. */
struct etcd_transport {
    /* receive - get the next request of a client's stream, which is valid until the next call.
     * Returns 1, 0 at the end of the stream, or a negative code. */
    int (*receive)(struct etcd_call *call, struct etcd_span *out_request);
    /* send - send a piece of a response, of which @remaining_bytes more follow. Every piece
     * consists of whole fields, and the elements of a repeated field are adjacent. It waits while
     * the client is slow. Returns 0 or a negative code. */
    int (*send)(struct etcd_call *call, struct etcd_span piece, size_t remaining_bytes);
    /* wait_input - as skein_rpc_wait_input. If it is NULL, a second fiber receives. */
    int (*wait_input)(struct etcd_call *call, struct skein_waitq *queue, uint64_t deadline_ns);
};

/* The transport sets the fields up to `requires_leader`. */
struct etcd_call {
    const struct etcd_transport *transport;
    struct etcd_server *server;
    const struct etcd_method *method;
    struct skein_http_exchange *x;
    struct etcd_span request;     /* set unless the client streams its requests */
    const char *token;            /* the metadata `token` or `authorization`, or NULL */
    const char *certificate_name; /* the common name of a verified client certificate, or NULL */
    bool requires_leader;         /* the metadata `hasleader` is "true" */
    bool awaits_changes; /* the call waits for this node's own state to change, as a watch does */

    struct etcd_user user;
    bool was_logged_in; /* the state has accepted `user` during this call */
    int64_t auth_epoch; /* the etcd_auth_epoch at which `user` was last looked up */
    struct etcd_holdings holdings;
    const void *message;    /* the decoded request, unless the client streams */
    struct etcd_buffer out; /* the response that is being made */
    uint64_t borrowed_ns;   /* when a stream of renewals was admitted from a reserve, or 0 */
};

/* etcd_call_admit - check that the node can afford the call, for which the transport will start
 * @fiber_count fibers. Call it before etcd_call_run. A write may wait here for memory. */
enum etcd_error etcd_call_admit(struct etcd_call *call, size_t request_bytes, uint32_t fiber_count);

/* etcd_call_run - serve a call to its end. An error may follow responses, or a part of one. It is
 * ETCD_CANCELED after a failure of the transport. */
enum etcd_error etcd_call_run(struct etcd_call *call);

/* etcd_server_request_bytes_max - the size limit of a request. A transport need not read a longer
 * request. */
size_t etcd_server_request_bytes_max(const struct etcd_server *server);

/* etcd_server_await_users - wait until the state has the newest users that this node can get, which
 * without a leader are those on its disk. */
enum etcd_error etcd_server_await_users(struct etcd_server *server);
/* etcd_server_probe - check that this node can serve a read, which may suspend. */
enum etcd_error etcd_server_probe(struct etcd_server *server, bool linearizable);
/* etcd_server_alarm - ETCD_CORRUPT or ETCD_NO_SPACE while that alarm is raised, else ETCD_OK. */
enum etcd_error etcd_server_alarm(const struct etcd_server *server);

#endif
