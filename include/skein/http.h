/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_H
#define SKEIN_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/shard.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * HTTP/1.1 and HTTP/2 behind one interface. This header has the exchange, the server and the
 * router; see also skein/http_client.h and skein/http_middleware.h.
 *
 *     static int
 *     hello(struct skein_http_exchange *x, void *arg)
 *     {
 *         return skein_http_reply_text(x, 200, "hello");
 *     }
 *
 *     struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
 *     options.listen = "127.0.0.1:8080";
 *     options.handler = hello;
 *     return skein_http_main(&options);
 *
 * An exchange is one request with its response, and both sides use the same functions on it. The
 * *incoming* message is the request on a server and the response on a client; the *outgoing*
 * message is the other one.
 *
 * An exchange belongs to one shard. One fiber may read while another writes. Only functions that
 * take a deadline or send a reply suspend. Strings that are returned end in a NUL and stay valid
 * until the exchange ends. Besides the errors that it names, a function that suspends returns:
 *
 *     -SKEIN_ETIMEDOUT   the deadline or a timeout of the server passed
 *     -SKEIN_ECANCELED   the fiber was cancelled
 *     -SKEIN_EPROTO      the peer broke the protocol
 *     -SKEIN_EEOF        the connection ended in the middle of a message
 *     -SKEIN_EAGAIN      the server did not process the request, so it is safe to send it again
 *     -SKEIN_ENOMEM      the memory budget is used up
 *     -ECONNRESET        the stream was reset (see skein_http_reset_code), or the connection lost
 *     -ECONNABORTED      skein_http_abort was called
 */

struct json_t;
struct skein_http_exchange;
struct skein_http_router;
struct skein_http_server;
struct skein_tls;
struct skein_tls_options;

struct skein_http_field {
    const char *name; /* in lower case if it was received */
    const char *value;
};

/* ---- the exchange ---- */

/* skein_http_version - 10, 11 or 20. */
int skein_http_version(const struct skein_http_exchange *x);
/* skein_http_method - "GET", "POST" and so on. */
const char *skein_http_method(const struct skein_http_exchange *x);
/* skein_http_target - the path and query as they were sent, such as "/a%20b?c=d". */
const char *skein_http_target(const struct skein_http_exchange *x);
/* skein_http_authority - the host and port of the request; "" if it names none. */
const char *skein_http_authority(const struct skein_http_exchange *x);
/* skein_http_status - the status of the response. On a client it is 0 until the head arrives. */
int skein_http_status(const struct skein_http_exchange *x);

/* skein_http_peer - like skein_stream_peer, for the connection of @x. */
int skein_http_peer(struct skein_http_exchange *x,
                    struct skein_endpoint *out_endpoint) SKEIN_MUST_CHECK;
/* skein_http_identity - like skein_stream_identity, for the connection of @x. */
void skein_http_identity(struct skein_http_exchange *x, struct skein_identity *out_identity);

/* skein_http_alloc - memory, aligned to 16, that is freed when the exchange ends. Small sizes cost
 * no system allocation. **Returns** NULL if the memory budget is used up. */
void *skein_http_alloc(struct skein_http_exchange *x, size_t bytes) SKEIN_MUST_CHECK;

/* ---- the incoming message ---- */

/* skein_http_header - the value of the first header called @name, in any case, or NULL. */
const char *skein_http_header(const struct skein_http_exchange *x, const char *name);
/* skein_http_header_has - whether a comma-separated header called @name lists @token, in any case.
 * An example is ("connection", "upgrade"). */
bool skein_http_header_has(const struct skein_http_exchange *x, const char *name,
                           const char *token);
/* skein_http_headers - all headers in order, without HTTP/2's pseudo-headers.
 * **Returns** their number. */
size_t skein_http_headers(const struct skein_http_exchange *x,
                          const struct skein_http_field **out_fields);

/* skein_http_trailer, skein_http_trailers - the same for trailers, once the body has been read. */
const char *skein_http_trailer(const struct skein_http_exchange *x, const char *name);
size_t skein_http_trailers(const struct skein_http_exchange *x,
                           const struct skein_http_field **out_fields);

/*
 * skein_http_read - read 1 to @count bytes of the body. The peer is held back while nobody reads.
 * On a server the first read answers `Expect: 100-continue`; on a client it waits for the head. The
 * call can be repeated after its own deadline has passed. It also returns what skein_http_body has.
 * **Returns** the number of bytes, or 0 at the end; -SKEIN_ETOOBIG if the body exceeds the limit;
 * -SKEIN_EINVALID if middleware has used this call, and not skein_http_body, to read the body.
 */
ssize_t skein_http_read(struct skein_http_exchange *x, void *data, size_t count,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_body - read the rest of the body into memory of the exchange, followed by a NUL. A
 * second call returns the same bytes. @out_bytes may be NULL.
 * **Returns** 0, or an error of skein_http_read.
 */
int skein_http_body(struct skein_http_exchange *x, const char **out_data, size_t *out_bytes,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_limit_body - replace `body_bytes_max` and `body_ns` of the options for this exchange.
 * A stream that stays open indefinitely passes UINT64_MAX and SKEIN_NEVER. */
void skein_http_limit_body(struct skein_http_exchange *x, uint64_t bytes_max, uint64_t wait_ns);

/* ---- the outgoing message ---- */

/* skein_http_set_status - set the status of a server's response, 200 to 599; the default is 200.
 * It has no effect once the head was sent. */
void skein_http_set_status(struct skein_http_exchange *x, int status);

/*
 * skein_http_add_header - append a header; both strings are copied. Skein does the framing: it
 * enforces a Content-Length, obeys `Connection: close`, and leaves out on HTTP/2 what only HTTP/1.1
 * allows.
 * **Returns** 0; -SKEIN_EINVALID if @name is not a token or is Transfer-Encoding, if @value has a
 * line break or another control character, or if a Content-Length is not a number;
 * -SKEIN_ECLOSED if the head was sent; -SKEIN_ENOMEM.
 */
int skein_http_add_header(struct skein_http_exchange *x, const char *name, const char *value);
/* skein_http_set_header - the same, replacing headers of that name. A NULL @value removes them. */
int skein_http_set_header(struct skein_http_exchange *x, const char *name, const char *value);
/* skein_http_add_trailer - append a trailer, at any time before skein_http_end. HTTP/1.1 then sends
 * chunks instead of a Content-Length, and HTTP/1.0 has no trailers. **Returns** as
 * skein_http_add_header; -SKEIN_ECLOSED only if HTTP/1 has already sent a Content-Length. */
int skein_http_add_trailer(struct skein_http_exchange *x, const char *name, const char *value);

/*
 * skein_http_write - send the head, unless it was sent, and then @count bytes of the body; @count
 * may be 0. It waits while the peer is slow, and needs no flush. On HTTP/2, what all fibers write
 * before they suspend leaves in one system call. After an error the exchange can only be ended.
 * **Returns** 0; -SKEIN_ECLOSED after skein_http_end; -SKEIN_EINVALID if the body would exceed its
 * Content-Length; -EPIPE if the peer has answered and wants no more; the answer can be read.
 */
int skein_http_write(struct skein_http_exchange *x, const void *data, size_t count,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_end - like skein_http_write, then send the trailers and end the message. Without an
 * earlier write this is the cheapest way to send a message, and it sets the Content-Length. With no
 * body and no trailers either, HTTP/2 sends a single HEADERS frame (gRPC's "trailers-only").
 * **Returns** as skein_http_write; -SKEIN_EINVALID if the body is short of its Content-Length.
 */
int skein_http_end(struct skein_http_exchange *x, const void *data, size_t count,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* Error codes of HTTP/2 (RFC 9113, section 7). */
#define SKEIN_HTTP_RESET_INTERNAL_ERROR 2u
#define SKEIN_HTTP_RESET_REFUSED_STREAM 7u
#define SKEIN_HTTP_RESET_CANCEL 8u
#define SKEIN_HTTP_RESET_ENHANCE_YOUR_CALM 11u

/* skein_http_abort - give up the exchange, from any fiber of its shard. HTTP/2 resets the stream
 * with @code and HTTP/1 closes the connection. Reads and writes fail, also those in progress. */
void skein_http_abort(struct skein_http_exchange *x, uint32_t code);
/* skein_http_reset_code - the code with which the HTTP/2 stream was reset; 0 if it was not. */
uint32_t skein_http_reset_code(const struct skein_http_exchange *x);

/*
 * skein_http_upgrade - take over an HTTP/1.1 connection. A server sends `101 Switching Protocols`
 * with the headers that were added, which should include Upgrade and Connection. A client calls it
 * after it has received that status. The stream begins with the bytes that were read ahead.
 * **Ownership**: the caller closes the stream, which may outlive the exchange and the client.
 * **Returns** 0; -EOPNOTSUPP if the version is not 1.1; -SKEIN_EINVALID if the request has an
 * unread body, another response was begun, or a client received another status.
 */
int skein_http_upgrade(struct skein_http_exchange *x, struct skein_stream **out_stream,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_reason - the reason phrase of @status, such as "Not Found"; "" if it has none. */
const char *skein_http_reason(int status);

/* ---- helpers for handlers ---- */

/* skein_http_path - the path, percent-decoded and without "." segments or repeated slashes. A path
 * with a ".." segment or a control character never reaches a handler. */
const char *skein_http_path(const struct skein_http_exchange *x);
/* skein_http_query - the decoded value of the first query parameter called @name, or NULL. */
const char *skein_http_query(struct skein_http_exchange *x, const char *name);

/*
 * skein_http_form - get a field of an application/x-www-form-urlencoded body.
 * **Returns** 0, with NULL in *@out_value if there is no such field; -SKEIN_EFORMAT for another
 * content type; an error of skein_http_body.
 */
int skein_http_form(struct skein_http_exchange *x, const char *name, const char **out_value,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_json - parse the body with jansson. Clients can use it too.
 * **Ownership**: the caller calls json_decref. **Returns** 0; -SKEIN_EFORMAT if the content type is
 * not JSON; -SKEIN_EINVALID if the body is malformed; an error of skein_http_body.
 */
int skein_http_json(struct skein_http_exchange *x, struct json_t **out_value,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_json_text - format @value in memory of the exchange, as for an outgoing call. Here and
 * in skein_http_reply_json, a number has the fewest digits that read back as the same value.
 * **Returns** NULL if @value is NULL or the memory budget is used up.
 */
const char *skein_http_json_text(struct skein_http_exchange *x, const struct json_t *value);

/* skein_http_reply - send a complete response. @content_type may be NULL.
 * **Returns** as skein_http_add_header and skein_http_end. */
int skein_http_reply(struct skein_http_exchange *x, int status, const char *content_type,
                     const void *data, size_t count);
/* skein_http_reply_text - the same with plain text in UTF-8. */
int skein_http_reply_text(struct skein_http_exchange *x, int status, const char *text);
/* skein_http_reply_json - the same with JSON. **Ownership**: takes the reference to @value; NULL,
 * the result of a failed json_pack, gives -SKEIN_EINVALID if the request has text that is not
 * UTF-8, and else -SKEIN_ENOMEM. */
int skein_http_reply_json(struct skein_http_exchange *x, int status, struct json_t *value);
/* skein_http_reply_error - answer through the server's `on_error`, or else with the reason phrase.
 */
int skein_http_reply_error(struct skein_http_exchange *x, int status);

/*
 * skein_http_send_event - send a server-sent event; the first call sends the head. @event and @id
 * may be NULL, and @data may have several lines. A NULL @data sends a comment as a keep-alive.
 * Firefox ignores an @id without @data, so give it a name and some data.
 * **Returns** as skein_http_write; -SKEIN_EINVALID if @event or @id has a line break.
 */
int skein_http_send_event(struct skein_http_exchange *x, const char *event, const char *id,
                          const char *data, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_send_retry - tell the client of a stream of events to wait @retry_ns before it
 * reconnects. It is rounded up to milliseconds. **Returns** as skein_http_write. */
int skein_http_send_retry(struct skein_http_exchange *x, uint64_t retry_ns,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_draining - whether the server is stopping, so that an endless response should end. */
bool skein_http_draining(const struct skein_http_exchange *x);

/*
 * skein_http_drain_connection - make the client of @x use a new connection for further requests, so
 * that a load balancer can give it another server. Requests in flight may finish. HTTP/2 sends
 * GOAWAY, and HTTP/1 closes the connection after this response. On a client it does nothing.
 */
void skein_http_drain_connection(struct skein_http_exchange *x);

/* How much of the limit of skein_http_server_limit_clients may be in use with a request. */
enum skein_http_tier {
    SKEIN_HTTP_TIER_LASTING,  /* 10/16: it may stay open for long, as a subscription does */
    SKEIN_HTTP_TIER_ORDINARY, /* 13/16 */
    SKEIN_HTTP_TIER_VITAL     /* 15/16: a heartbeat, for example */
};

/*
 * skein_http_admit - check that the server can afford a request of @tier, for which the handler
 * will start @fiber_count more fibers with the server's `stack`. Those are counted until the
 * handler returns. A handler that does not ask, such as a health probe's, can use the whole limit.
 * **Returns** 0; -SKEIN_EBUSY if the handler should refuse; -SKEIN_EINVALID on a client or for an
 * unknown tier.
 */
int skein_http_admit(struct skein_http_exchange *x, enum skein_http_tier tier,
                     uint32_t fiber_count) SKEIN_MUST_CHECK;

/*
 * skein_http_wait_gone - wait until an HTTP/1 client has closed its side of the connection, which a
 * handler that sends nothing would not notice. It counts as reading, and the body must have been
 * read. It cannot detect a close after a pipelined request, or on HTTP/2, which cancels the handler
 * instead.
 * **Returns** 0; -SKEIN_EINVALID on a client or with an unread body; -SKEIN_ETIMEDOUT;
 * -SKEIN_ECANCELED; -SKEIN_ENOMEM.
 */
int skein_http_wait_gone(struct skein_http_exchange *x, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- handlers ---- */

/*
 * A handler runs in a fiber of the shard that has the connection, so all shards share @arg. The
 * exchange ends when the handler returns; join any fibers that use it first. The fiber is cancelled
 * when the server stops and, on HTTP/2, when the stream is reset or the connection is lost.
 *
 * No state of a request outlives the request. Its fiber-local values are destroyed, and the fiber
 * gets back its scheduling group, its name and its deadline.
 *
 * After a result of 0 or more the response is ended, unless the handler did that. An error aborts a
 * response that has begun, and otherwise becomes a status:
 *
 *     400  -SKEIN_EINVALID, _EPROTO, _EEOF               410  -SKEIN_ESESSION, _ETRIMMED
 *     404  -SKEIN_ENOTFOUND                              413  -SKEIN_ETOOBIG
 *     408  -SKEIN_ETIMEDOUT while reading the request    415  -SKEIN_EFORMAT
 *     409  -SKEIN_EEXIST, _EREFUSED, _EREPEATED
 *     502  -ECONNREFUSED, -EHOSTUNREACH, -ENETUNREACH
 *     503  -SKEIN_EBUSY, _EAGAIN, _ENOMEM, _ENOLEADER, _ENOTLEADER, _ESTALE, _EMOVED, _ECLOSED,
 *          _ELATCHED, _EREMOVED: the call had no effect, and may succeed later or on another node
 *     504  -SKEIN_EUNKNOWN, any other -SKEIN_ETIMEDOUT: the call may or may not have had an effect
 *     500  all others, and a refused header
 *
 * That table is for the handler's own codes, and for errors in the request. The error of a call to
 * a database or another service becomes a 5xx instead, and its cause is logged: 504 for a timeout
 * or an unknown outcome, 503 only if the call had no effect, 502 for another service, and else 500.
 * A violated constraint stays 409. See "Errors" in docs/library/http.md.
 */
typedef int skein_http_handler(struct skein_http_exchange *x, void *arg);

/* skein_http_finish - complete the response now, as if the handler had returned @result. Middleware
 * calls it to see the final status. It may suspend. A second call does nothing. */
void skein_http_finish(struct skein_http_exchange *x, int result);

/*
 * skein_http_set_value - attach a value to a request that is being served, such as the user whom
 * middleware has authenticated. @key is identified by its address. A NULL @value removes the value.
 * **Ownership**: takes @value. The key's `destroy` runs when the value is replaced or removed, or
 * else after the response, newest value first. It runs shielded, and may suspend.
 */
void skein_http_set_value(struct skein_http_exchange *x, const struct skein_local *key,
                          void *value);
/* skein_http_value - get the request's value for @key, or NULL, in any fiber of its shard. */
void *skein_http_value(const struct skein_http_exchange *x, const struct skein_local *key);

/* ---- the router ---- */

/* A router is filled before its server starts and is only read afterwards, by all shards. These
 * four functions need no shard. Strings are copied. */
struct skein_http_router *skein_http_router_open(void);
void skein_http_router_close(struct skein_http_router *router);

/*
 * skein_http_route - add a route. @method NULL matches all methods, and "GET" matches HEAD too. In
 * @pattern, a segment ":name" matches any one segment, and a last segment "*" or "*name" matches
 * the rest of the path. From left to right, a literal beats ":name", which beats "*". An encoded
 * slash (%2F) does not end a segment, so a parameter may contain slashes.
 * **Returns** 0; -SKEIN_EINVALID for a malformed pattern or method; -SKEIN_EEXIST for a duplicate.
 */
int skein_http_route(struct skein_http_router *router, const char *method, const char *pattern,
                     skein_http_handler *handler, void *arg) SKEIN_MUST_CHECK;

/*
 * skein_http_use - add middleware for the path @prefix and all paths below it. Middleware runs in
 * the order of adding, also when no route matches. It either answers or calls skein_http_next.
 * **Returns** 0; -SKEIN_EINVALID if @prefix does not begin with a slash.
 */
int skein_http_use(struct skein_http_router *router, const char *prefix,
                   skein_http_handler *middleware, void *arg) SKEIN_MUST_CHECK;

/* skein_http_dispatch - the handler whose argument is a router. It answers 404 or 405 itself. */
int skein_http_dispatch(struct skein_http_exchange *x, void *router);
/* skein_http_next - run the remaining middleware and the route. **Returns** their result. */
int skein_http_next(struct skein_http_exchange *x);
/* skein_http_param - what ":@name" or "*@name" matched, or NULL. A bare "*" is called "*". */
const char *skein_http_param(struct skein_http_exchange *x, const char *name);

/* ---- the server ---- */

struct skein_http_server_options {
    /* As for skein_net_parse; port 0 picks a free one. NULL: only skein_http_server_serve. */
    const char *listen;
    skein_http_handler *handler;
    void *arg;
    const struct skein_tls_options *tls; /* Skein sets `protocols`; NULL: no TLS */
    const char *name;                    /* in the metrics: server="NAME"; borrowed */
    /* Sends the response for an error status that Skein decides on. It gets `arg`. For a request
     * that could not be parsed, the method and the path are empty. May be NULL. */
    int (*on_error)(struct skein_http_exchange *x, int status, void *arg);
    bool all_shards;              /* false: only the shard that starts the server */
    bool http2;                   /* by ALPN, and by prior knowledge without it */
    bool lenient;                 /* accept a head with bare line feeds, or without Host */
    enum skein_stack_class stack; /* of a handler; the default has 64 KiB */

    uint32_t connection_count_max; /* per shard; a further one replaces an idle one, or waits */
    uint32_t stream_count_max;     /* concurrent HTTP/2 requests per connection */
    uint32_t head_bytes_max;       /* of a head, and of trailers; 256 to 1 MiB; then 431 */
    uint64_t body_bytes_max;       /* after decompression; then 413 */
    uint64_t memory_bytes_max;     /* per shard, for heads and buffered bodies; then 503 */
    uint64_t idle_ns;              /* a connection without a request is closed */
    uint64_t head_ns;              /* for the TLS handshake, and for each head; then 408 */
    uint64_t body_ns;  /* how far a request body may fall behind 1,000 bytes a second; then 408 */
    uint64_t write_ns; /* for the client to take each 64 KiB of a response */

    /* An HTTP/2 client that has requests open and is silent for this long gets a ping. 0: as long
     * as `idle_ns`; SKEIN_NEVER: no pings. */
    uint64_t ping_ns;
    uint64_t ping_timeout_ns; /* for the answer; then the connection is closed. 0: 20 s */
    /* A connection of this age, give or take a tenth, ends after its requests in flight, so that
     * its client finds servers that were added meanwhile. 0: no limit. */
    uint64_t age_ns_max;
    uint64_t age_grace_ns; /* HTTP/2: then those requests are cancelled after this long. 0: never */
    /* How often the files of `tls` are read again, as by skein_tls_reload. 0: never, except under
     * skein_http_main, which takes 1 s. */
    uint64_t tls_reload_ns;
    uint64_t reserved[16];
};

#define SKEIN_HTTP_SERVER_OPTIONS_INIT                                                          \
    {                                                                                           \
        NULL, NULL, NULL, NULL, "http", NULL, true, true, false, SKEIN_STACK_SMALL, 10000, 128, \
            32768, 16777216, 268435456, 75000000000ull, 10000000000ull, 30000000000ull,         \
            60000000000ull, 0, 0, 0, 0, 0, SKEIN_ZEROED,                                        \
    }

/*
 * skein_http_server_start - start serving. @out_why, which may be NULL, explains a failure.
 * **Runs on** a fiber, suspends. **Returns** 0; -SKEIN_EINVALID if an option is out of range;
 * an error of skein_tls_open_why or of skein_net_listen (-EADDRINUSE ...).
 */
int skein_http_server_start(struct skein_http_server **out_server,
                            const struct skein_http_server_options *options,
                            char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_http_server_limit_clients - limit the memory of each shard's connections, requests and
 * their stacks to @bytes_max. Without this call, the shards share half of the process's memory
 * limit. Heads and bodies count against `memory_bytes_max` instead. At the limit, new connections
 * are closed and new HTTP/2 streams are refused. Call it again to change the limit; 0 removes it.
 * A stack counts as 16 KiB, or with its whole size under ulimit -d or -v. While half of
 * `memory_bytes_max` is in use, large responses that have stopped moving are ended.
 * **Runs on** the shard that started the server, and suspends if that runs on other shards too.
 */
void skein_http_server_limit_clients(struct skein_http_server *server, uint64_t bytes_max);

/* skein_http_server_port - the TCP port on which the server listens; 0 if it has none. */
uint16_t skein_http_server_port(const struct skein_http_server *server);

/* skein_http_server_tls - the TLS context, borrowed, for skein_tls_reload; NULL without TLS. */
struct skein_tls *skein_http_server_tls(const struct skein_http_server *server);

/*
 * skein_http_server_serve - serve one connection, of any kind, in the calling fiber until it ends.
 * The version is taken from the stream's protocol or its first bytes; `tls` is not applied.
 * Handlers see the fiber-local values of the caller, who keeps owning them.
 * **Ownership**: closes @stream. **Runs on** a shard of the server, before skein_http_server_stop
 * is called. If that call's deadline passes, it cancels this fiber.
 */
void skein_http_server_serve(struct skein_http_server *server, struct skein_stream *stream);

/*
 * skein_http_server_stop - stop accepting, close idle connections, tell WebSockets to go away, and
 * let the requests in flight finish until @deadline_ns (0: do not wait). Then cancel the remaining
 * handlers, wait for them and free the server, which may be NULL. **Runs on** the shard that
 * started it, suspends.
 */
void skein_http_server_stop(struct skein_http_server *server, uint64_t deadline_ns);

/*
 * skein_http_main - a bare server program: start a runtime on all processors, print "listening
 * on ADDRESS", serve until SIGTERM or SIGINT, and drain for up to 10 s. A certificate whose files
 * change is reloaded within `tls_reload_ns`, and at SIGHUP. Errors go to standard error. A
 * web service normally uses skein_http_main_with of skein/http_main.h, which adds routes, hooks,
 * health probes and telemetry.
 * **Runs on** the main thread, outside any runtime. **Returns** the exit status, 0 or 1.
 */
int skein_http_main(const struct skein_http_server_options *options);

#ifdef __cplusplus
}
#endif

#endif
