/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_RPC_H
#define SKEIN_RPC_H

#include "skein/error.h"
#include "skein/http.h"
#include "skein/http_client.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Remote procedure calls. The wire protocol is gRPC over HTTP/2, so any gRPC client or server can
 * be the other side. `protoc --skein_out` generates typed stubs; this is a method written by hand:
 *
 *     static const struct skein_rpc_method echo_method =
 *         {"/demo.Echo/Say", &skein_rpc_bytes_codec};
 *
 *     static int
 *     echo(struct skein_rpc_call *call, void *request, void *arg)
 *     {
 *         return skein_rpc_send(call, request);
 *     }
 *
 *     server = skein_rpc_server_open(NULL);
 *     rc = skein_rpc_server_add(server, &echo_method, echo, NULL);
 *     http_options.handler = skein_rpc_dispatch;
 *     http_options.arg = server;
 *
 *     call = skein_rpc_open(channel, &echo_method, deadline_ns);
 *     rc = skein_rpc_request(call, &request, &response);
 *     skein_rpc_close(call);
 *
 * A call belongs to one shard and has one deadline, which every function on it obeys. One fiber may
 * send while another receives. A handler may cancel its receiving fiber, and return any status.
 *
 * Binary metadata counts at its size in base64, and a received entry above 64 KiB ends the
 * connection. A received message counts against the server's budget until the next skein_rpc_recv.
 * The histograms grpc_server_handled_seconds and grpc_client_handled_seconds have the label
 * grpc_code. Unknown methods, and those beyond the first 256, count as "other". The access log has
 * the field grpc_status, and spans have rpc.grpc.status_code. Over QUIC, one stream of the protocol
 * skein-rpc/1 carries all calls of a channel.
 */

struct skein_quic;
struct skein_quic_peer;
struct skein_quic_pool;
struct skein_rpc_buffer;
struct skein_rpc_call;
struct skein_rpc_channel;
struct skein_rpc_server;

/* The status of a call, with gRPC's numbers. */
enum skein_rpc_code {
    SKEIN_RPC_OK,
    SKEIN_RPC_CANCELLED,
    SKEIN_RPC_UNKNOWN,
    SKEIN_RPC_INVALID_ARGUMENT,
    SKEIN_RPC_DEADLINE_EXCEEDED,
    SKEIN_RPC_NOT_FOUND,
    SKEIN_RPC_ALREADY_EXISTS,
    SKEIN_RPC_PERMISSION_DENIED,
    SKEIN_RPC_RESOURCE_EXHAUSTED,
    SKEIN_RPC_FAILED_PRECONDITION,
    SKEIN_RPC_ABORTED,
    SKEIN_RPC_OUT_OF_RANGE,
    SKEIN_RPC_UNIMPLEMENTED,
    SKEIN_RPC_INTERNAL,
    SKEIN_RPC_UNAVAILABLE,
    SKEIN_RPC_DATA_LOSS,
    SKEIN_RPC_UNAUTHENTICATED
};

/* skein_rpc_code_name - "OK", "NOT_FOUND" and so on; "UNKNOWN" for a number that is not a code. */
const char *skein_rpc_code_name(int code);

/*
 * skein_rpc_code_error - convert a status to an error code.
 * **Returns** 0 for OK, or:
 * - -SKEIN_ECANCELED: CANCELLED.
 * - -SKEIN_ETIMEDOUT: DEADLINE_EXCEEDED.
 * - -SKEIN_EINVALID: INVALID_ARGUMENT, OUT_OF_RANGE.
 * - -SKEIN_ENOTFOUND: NOT_FOUND.
 * - -SKEIN_EEXIST: ALREADY_EXISTS.
 * - -SKEIN_EREFUSED: PERMISSION_DENIED, FAILED_PRECONDITION.
 * - -SKEIN_EBUSY: RESOURCE_EXHAUSTED, ABORTED.
 * - -SKEIN_EIDENTITY: UNAUTHENTICATED.
 * - -SKEIN_ECORRUPT: DATA_LOSS.
 * - -SKEIN_EPROTO: INTERNAL.
 * - -EOPNOTSUPP: UNIMPLEMENTED.
 * - -ENOTCONN: UNAVAILABLE.
 * - -SKEIN_EUNKNOWN: UNKNOWN, and any other number.
 */
int skein_rpc_code_error(int code);

/* ---- codecs and methods ---- */

/* A codec converts messages to and from bytes. @type is the method's request or response type. */
struct skein_rpc_codec {
    const char *name; /* sent as application/grpc+NAME; NULL for plain application/grpc */
    /* Returns 0 or a negative code. */
    int (*encode)(const void *type, const void *message, struct skein_rpc_buffer *out);
    /* Returns NULL if the bytes are malformed. They stay valid as long as the message. */
    void *(*decode)(const void *type, const void *data, size_t count);
    void (*release)(const void *type, void *message);
    uint64_t reserved[4];
};

/* skein_rpc_buffer_append - room for @count more bytes of the encoding, to be filled by the codec.
 * **Returns** NULL if memory or the budget has run out. */
void *skein_rpc_buffer_append(struct skein_rpc_buffer *buffer, size_t count) SKEIN_MUST_CHECK;

/* skein_rpc_run_deep - run @fn(@arg) on a stack of 8 MiB, for a codec that recurses. The fibers of
 * a thread share that stack, so @fn must not suspend. It also works outside a fiber. */
void skein_rpc_run_deep(void (*fn)(void *arg), void *arg);

/* What a field of a protobuf message holds. Both members are NULL for any other field. */
struct skein_rpc_field {
    const char *string_name;  /* its name, if it becomes a C string or one unrepeated message */
    const void *message_type; /* if it is a message */
};

/*
 * skein_rpc_decode_protobuf - check a protobuf message, and then call @decode on a stack that is
 * large enough for it. @field_of describes the fields of @type and of the types within it.
 * Generated stubs decode in this way.
 * **Returns** the result of @decode; NULL if the bytes are malformed, messages are nested more than
 * 100 levels deep, a string contains a NUL byte, or an unrepeated message occurs twice. The call's
 * status then names the cause.
 */
void *skein_rpc_decode_protobuf(const void *type, const void *data, size_t count,
                                struct skein_rpc_field (*field_of)(const void *type,
                                                                   uint32_t number),
                                void *(*decode)(const void *type, const void *data, size_t count));

struct skein_rpc_bytes {
    const void *data;
    size_t count;
};

/* Its messages are struct skein_rpc_bytes. */
extern const struct skein_rpc_codec skein_rpc_bytes_codec;
/* Its messages are jansson's json_t. It exists in a build with the `json` feature. */
extern const struct skein_rpc_codec skein_rpc_json_codec;

/* A method. It is borrowed by servers and calls, so it is usually a constant. */
struct skein_rpc_method {
    const char *path; /* "/package.Service/Method" */
    const struct skein_rpc_codec *codec;
    const void *request_type, *response_type;
    bool client_streams, server_streams;
    bool idempotent; /* a unary call may be repeated although the server may have executed it */
    uint64_t reserved[2];
};

/* ---- calls, on both sides ---- */

/*
 * skein_rpc_send - encode and send one message, waiting while the peer is slow. The response of a
 * method without `server_streams` leaves when the handler returns SKEIN_RPC_OK.
 * **Returns** 0; -SKEIN_EINVALID for a second message where only one is allowed; the codec's error;
 * else the call has ended, and a client gets the result from skein_rpc_wait. It fails as soon as a
 * status has arrived, and with -SKEIN_ECLOSED if the handler has returned OK without the message.
 */
int skein_rpc_send(struct skein_rpc_call *call, const void *message) SKEIN_MUST_CHECK;

/*
 * skein_rpc_recv - receive the next message. It belongs to the call, until the next skein_rpc_recv.
 * **Returns** 1; 0 if the peer has sent its last one; a negative code if the call has failed. A
 * client gets the result from skein_rpc_wait in both cases, and a handler returns the code.
 */
int skein_rpc_recv(struct skein_rpc_call *call, void **out_message) SKEIN_MUST_CHECK;

/*
 * skein_rpc_wait_input - in a handler, wait until the client's next message begins to arrive, or
 * until @queue is woken. A handler can thus serve both directions of a stream without a second
 * fiber. No other fiber may wait on @queue or receive meanwhile. A long wait returns the unused
 * pages of the fiber's stack to the system. With a deadline of 0 it does not suspend.
 * **Returns** 1 if skein_rpc_recv has a message, the end or an error to report; 0 if @queue was
 * woken, which can also happen without a cause; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED;
 * -SKEIN_EINVALID on a client. None of these ends the call.
 */
int skein_rpc_wait_input(struct skein_rpc_call *call, struct skein_waitq *queue,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_rpc_add_metadata - add an entry to the request, or to the head of the response, before the
 * first message is sent. If @key ends in "-bin" the value may be any bytes, else printable ASCII.
 * **Returns** 0; -SKEIN_EINVALID for such a value, or a key that is reserved or not made of a-z,
 * 0-9, '_', '-' and '.'; -SKEIN_ECLOSED if it is too late; -SKEIN_ENOMEM; on a server,
 * -SKEIN_ETOOBIG if the head would exceed 64 KiB, and the call continues without the entry.
 */
int skein_rpc_add_metadata(struct skein_rpc_call *call, const char *key, const void *value,
                           size_t count) SKEIN_MUST_CHECK;
/*
 * skein_rpc_add_trailer - the same for the end of a handler's response, at any time.
 *
 * Other clients apply their retry policies only to a failure that comes without a head, so put what
 * a failure should carry in trailers. grpc-retry-pushback-ms tells them how many milliseconds to
 * wait.
 */
int skein_rpc_add_trailer(struct skein_rpc_call *call, const char *key, const void *value,
                          size_t count) SKEIN_MUST_CHECK;

/*
 * skein_rpc_metadata - the first value that the peer has sent for @key so far, in its head or its
 * trailers, decoded and followed by a NUL. It lives as long as the call. @out_count may be NULL.
 * **Returns** NULL if there is none or it is malformed.
 */
const char *skein_rpc_metadata(struct skein_rpc_call *call, const char *key, size_t *out_count);

/*
 * skein_rpc_send_head - send the head of a handler's response now, with the metadata added so far,
 * instead of with the first message. A second call does nothing.
 * **Returns** 0; -SKEIN_EINVALID on a client; else the call has ended, as for skein_rpc_send.
 */
int skein_rpc_send_head(struct skein_rpc_call *call) SKEIN_MUST_CHECK;

/*
 * skein_rpc_await_head - wait for the head of the response, so that skein_rpc_metadata has its
 * entries before any message has come. This counts as receiving.
 * **Returns** 0; -SKEIN_EINVALID on a server; else the call has failed, and skein_rpc_wait has
 * the status.
 */
int skein_rpc_await_head(struct skein_rpc_call *call) SKEIN_MUST_CHECK;

/* skein_rpc_call_method - the method that is being called. */
const struct skein_rpc_method *skein_rpc_call_method(const struct skein_rpc_call *call);
/* skein_rpc_deadline_ns - the deadline of the call, or SKEIN_NEVER. */
uint64_t skein_rpc_deadline_ns(const struct skein_rpc_call *call);
/* skein_rpc_exchange - the HTTP exchange underneath, for skein_http_identity, skein_http_peer and
 * skein_http_headers. On a client it is NULL until the call has a connection, and a retry may
 * replace the exchange until the response's headers have arrived. */
struct skein_http_exchange *skein_rpc_exchange(const struct skein_rpc_call *call);

/* ---- the server ---- */

/*
 * A handler runs in a fiber of its own on any shard of the HTTP server. Its waits, and the calls
 * that it makes, end at the client's deadline, and it is cancelled if the client cancels. @request
 * is NULL if the client streams. It returns a status code, or a negative error that becomes one:
 *
 *     INVALID_ARGUMENT     -SKEIN_EINVALID, _EFORMAT     NOT_FOUND          -SKEIN_ENOTFOUND
 *     ALREADY_EXISTS       -SKEIN_EEXIST, _EREPEATED     CANCELLED          -SKEIN_ECANCELED
 *     FAILED_PRECONDITION  -SKEIN_EREFUSED, _ESESSION    DEADLINE_EXCEEDED  -SKEIN_ETIMEDOUT
 *     RESOURCE_EXHAUSTED   -SKEIN_ETOOBIG, _ENOMEM       DATA_LOSS          -SKEIN_ECORRUPT
 *     UNAVAILABLE          -SKEIN_ENOLEADER and the other errors that are 502 or 503 in HTTP
 *     UNKNOWN              -SKEIN_EUNKNOWN and all others
 *
 * The error of a call to a database or another service is never blamed on the client, and its cause
 * is logged. It becomes UNAVAILABLE only if that call had no effect, and otherwise INTERNAL, unless
 * the table gives DEADLINE_EXCEEDED or DATA_LOSS, or the error is -SKEIN_EUNKNOWN.
 */
typedef int skein_rpc_handler(struct skein_rpc_call *call, void *request, void *arg);

/* skein_rpc_fail - set the message that goes with a status, cut to 1 KiB. **Returns** @code, for
 * the handler or interceptor to return. */
int skein_rpc_fail(struct skein_rpc_call *call, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

struct skein_rpc_server_options {
    size_t message_bytes_max; /* of a request, after decompression; then RESOURCE_EXHAUSTED */
    bool compress;            /* responses with gzip, for clients that accept it */
    bool health;              /* serve grpc.health.v1.Health */
    bool reflection;          /* serve grpc.reflection.v1 and v1alpha */
    uint64_t reserved[4];
};

#define SKEIN_RPC_SERVER_OPTIONS_INIT             \
    {                                             \
        4194304, false, true, true, SKEIN_ZEROED, \
    }

/* skein_rpc_server_open - an empty table of services; @options may be NULL. It is filled before the
 * HTTP server starts and closed after that has stopped. None of this needs a shard. */
struct skein_rpc_server *skein_rpc_server_open(const struct skein_rpc_server_options *options);
/* skein_rpc_server_close - free the table. @server may be NULL. */
void skein_rpc_server_close(struct skein_rpc_server *server);

/* skein_rpc_server_add - serve @method. **Returns** 0; -SKEIN_EINVALID if its path is malformed or
 * it has no codec; -SKEIN_EEXIST. */
int skein_rpc_server_add(struct skein_rpc_server *server, const struct skein_rpc_method *method,
                         skein_rpc_handler *handler, void *arg) SKEIN_MUST_CHECK;

/* skein_rpc_server_describe - give reflection a serialized FileDescriptorProto, which is borrowed.
 * Generated stubs do this. **Returns** 0, also for a known file; -SKEIN_EINVALID if it is
 * malformed. */
int skein_rpc_server_describe(struct skein_rpc_server *server, const void *descriptor,
                              size_t count) SKEIN_MUST_CHECK;

/* skein_rpc_server_intercept - run @interceptor around every call, in the order of adding and
 * before the request is read. It returns a status itself, or that of skein_rpc_next. */
void skein_rpc_server_intercept(struct skein_rpc_server *server,
                                int (*interceptor)(struct skein_rpc_call *call, void *arg),
                                void *arg);
/* skein_rpc_next - run the remaining interceptors and the handler. **Returns** the status code. */
int skein_rpc_next(struct skein_rpc_call *call);

/* skein_rpc_set_value, skein_rpc_value - skein_http_set_value and skein_http_value for a call that
 * is being served. Interceptors, HTTP middleware and the handler all see the same values. */
void skein_rpc_set_value(struct skein_rpc_call *call, const struct skein_local *key, void *value);
void *skein_rpc_value(const struct skein_rpc_call *call, const struct skein_local *key);

/* skein_rpc_server_set_serving - set what the health service says of @service, or with "" of the
 * whole server. Any thread may call it at any time. **Returns** 0; -SKEIN_ENOTFOUND. */
int skein_rpc_server_set_serving(struct skein_rpc_server *server, const char *service,
                                 bool serving);

/* skein_rpc_dispatch - the HTTP handler whose argument is a skein_rpc_server. It can also be the
 * route for POST of a router, beside other routes. */
int skein_rpc_dispatch(struct skein_http_exchange *x, void *server);

/* ---- the client ---- */

/* Either function may be NULL. */
struct skein_rpc_interceptor {
    /* Runs in skein_rpc_open, and may add metadata. Any status but OK ends the call. */
    int (*before)(struct skein_rpc_call *call, void *arg);
    /* Runs in skein_rpc_close with the final status, in the opposite order. */
    void (*after)(struct skein_rpc_call *call, int code, void *arg);
    void *arg;
    uint64_t reserved[4];
};

struct skein_rpc_channel_options {
    /* Connections and load balancing. `tls` turns TLS on; `backends` or the target's addresses are
     * balanced over; `pool.retry` also limits repeated calls. Its protocol is always HTTP/2. */
    struct skein_http_client_options http;
    size_t message_bytes_max; /* of a response, after decompression; then RESOURCE_EXHAUSTED */
    bool compress;            /* requests, with gzip */
    const struct skein_rpc_interceptor *interceptors; /* borrowed */
    size_t interceptor_count;
    bool wait_for_ready; /* the default of skein_rpc_wait_for_ready */
    uint64_t reserved[4];
};

#define SKEIN_RPC_CHANNEL_OPTIONS_INIT                                                \
    {                                                                                 \
        SKEIN_HTTP_CLIENT_OPTIONS_INIT, 4194304, false, NULL, 0, false, SKEIN_ZEROED, \
    }

/*
 * skein_rpc_channel_open_why - a channel to @target for all fibers of this shard. @target is
 * "HOST:PORT", "dns:///HOST:PORT", "unix:PATH", "unix:///PATH" or "unix-abstract:NAME". No
 * connection is made yet. @options may be NULL. **Runs on** a fiber.
 * @out_why: NULL, or receives the cause of an error and its fix.
 *
 * A name gives up to 32 addresses, and a channel uses up to 64 servers (http.pool.target_count_max
 * and conn_count_max). TLS checks the target's name, also with http.backends. A call that a server
 * has not processed moves to another connection, and so does a stream until it has sent 256 KiB.
 *
 * **Returns** 0; -SKEIN_EINVALID if @target is empty, too long or has a character such as '/' or a
 * space in its host; an error of skein_http_client_open_why. Any other mistake in @target, such as
 * a bad port or the scheme "ipv4:", makes each call end as INTERNAL.
 */
int skein_rpc_channel_open_why(struct skein_rpc_channel **out_channel, const char *target,
                               const struct skein_rpc_channel_options *options,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_rpc_channel_close - close the channel, after all its calls. @channel may be NULL. Suspends.
 */
void skein_rpc_channel_close(struct skein_rpc_channel *channel);

/* skein_rpc_open - prepare a call; it starts with the first send or receive. The fiber's own
 * deadline applies if it is nearer. Does not fail. **Ownership**: close it with skein_rpc_close. */
struct skein_rpc_call *skein_rpc_open(struct skein_rpc_channel *channel,
                                      const struct skein_rpc_method *method, uint64_t deadline_ns);

/* skein_rpc_wait_for_ready - with @wait, a client's call that cannot connect keeps trying until its
 * deadline, instead of ending as UNAVAILABLE. Call it before the first send or receive. */
void skein_rpc_wait_for_ready(struct skein_rpc_call *call, bool wait);

/*
 * skein_rpc_request - send @request and wait for the response, which belongs to the call. Like any
 * call, it moves to another connection if the server refuses it unprocessed. If it ends as
 * UNAVAILABLE it is repeated with backoff, within the retry budget, if it is certain that no server
 * executed it or if the method is idempotent.
 * **Returns** 0, or the negative code that skein_rpc_code_error gives for the status. After a
 * failure, *@out_response is NULL, and skein_rpc_status and skein_rpc_status_message say more.
 */
int skein_rpc_request(struct skein_rpc_call *call, const void *request,
                      void **out_response) SKEIN_MUST_CHECK;

/* skein_rpc_end_sending - tell the server that the client's stream of requests has ended.
 * **Returns** as skein_rpc_send. */
int skein_rpc_end_sending(struct skein_rpc_call *call) SKEIN_MUST_CHECK;

/*
 * skein_rpc_wait - end sending, discard further messages and wait for the end of the call. The last
 * message that was received stays valid.
 * **Returns** 0, or the negative code that skein_rpc_code_error gives for the status.
 */
int skein_rpc_wait(struct skein_rpc_call *call) SKEIN_MUST_CHECK;

/*
 * skein_rpc_status - get the status of a client's call.
 * **Returns** an enum skein_rpc_code; -SKEIN_EAGAIN if the call has not ended.
 */
int skein_rpc_status(const struct skein_rpc_call *call);

/* skein_rpc_status_message - the text that came with the status, or "". It may be any bytes that
 * the peer chose. */
const char *skein_rpc_status_message(const struct skein_rpc_call *call);

/* skein_rpc_cancel - end a client's call as CANCELLED, from any fiber of its shard. */
void skein_rpc_cancel(struct skein_rpc_call *call);

/* skein_rpc_close - free a client's call, cancelling it if it has not ended. @call may be NULL. */
void skein_rpc_close(struct skein_rpc_call *call);

/* ---- between Skein nodes, over QUIC (skein/quic.h) ---- */

#define SKEIN_RPC_QUIC_PROTOCOL "skein-rpc/1"

/*
 * skein_rpc_serve_quic - serve @http, whose handler is skein_rpc_dispatch, to the peers that @quic
 * admits. skein_http_identity gives handlers the caller's key. It runs until its fiber is cancelled
 * or @quic is closed, which must come before skein_http_server_stop.
 * **Returns** -SKEIN_ECANCELED; -SKEIN_ECLOSED; an error of skein_quic_listen.
 */
int skein_rpc_serve_quic(struct skein_http_server *http, struct skein_quic *quic);

struct skein_rpc_quic_target {
    struct skein_quic_pool *pool;
    const struct skein_quic_peer *peer;
};

/* skein_rpc_connect_quic - the `http.connect` of a channel that dials a node by its key; `http.arg`
 * is a struct skein_rpc_quic_target. **Returns** as skein_quic_pool_stream. */
int skein_rpc_connect_quic(void *target, struct skein_stream **out_stream, uint64_t deadline_ns);

#ifdef __cplusplus
}
#endif

#endif
