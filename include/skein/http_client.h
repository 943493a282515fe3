/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_CLIENT_H
#define SKEIN_HTTP_CLIENT_H

#include "skein/error.h"
#include "skein/http.h"
#include "skein/pool.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * An HTTP/1.1 and HTTP/2 client. Any number of fibers of one shard can share it.
 *
 *     struct skein_http_request request = {.url = "https://example.org/"};
 *     struct skein_http_exchange *x;
 *     rc = skein_http_client_open_why(&client, NULL, why);
 *     rc = skein_http_fetch(client, &request, &x, deadline_ns);
 *     rc = skein_http_body(x, &text, &bytes, deadline_ns);
 *     skein_http_close(x);
 *
 * The functions of skein/http.h read the response and write a streamed request; that header also
 * lists the errors common to all calls. Each origin (scheme, host and port) gets a skein_pool with
 * a balancer and circuit breakers over its addresses. HTTP/2 connections are shared, and a request
 * goes to the connection with the fewest open streams. A server whose last answer was a failure of
 * its own, such as 503, gets at most an equal share of those requests.
 *
 * TLS always checks the host of the URL, whatever backends and the Host header say. A request has
 * no key for the balancer, so SKEIN_BALANCER_IP_HASH gives no sticky sessions. Connections are
 * replaced after pool.lifetime_ns_max, and when their address leaves the host's DNS records. If a
 * variable names a proxy that Skein cannot use, the requests that need it fail, and are never sent
 * directly.
 */

struct skein_dns;
struct skein_http_client;

enum skein_http_protocol {
    SKEIN_HTTP_AUTO, /* HTTP/2 if ALPN agrees on it, else HTTP/1.1 */
    SKEIN_HTTP_1,
    SKEIN_HTTP_2 /* by prior knowledge where there is no ALPN */
};

struct skein_http_client_options {
    enum skein_http_protocol protocol;
    /* For https; Skein sets `protocols` and `allow_tls12`. NULL: trust the system's authorities. */
    const struct skein_tls_options *tls;
    struct skein_dns *dns; /* borrowed; NULL: the client opens a resolver when it needs one */
    /* If set, all requests are balanced over these instead of going to the URL's host. Each is
     * "HOST:PORT" or "unix:PATH". Copied. */
    const char *const *backends;
    uint32_t backend_count;
    /* If set, this opens every connection instead: a pipe or a QUIC stream, for example. The client
     * owns the stream and adds no TLS. **Returns** 0 or an error, which fails the request. */
    int (*connect)(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns);
    void *arg;
    uint32_t redirect_count_max; /* of one fetch; 0: return redirects to the caller */
    bool decompress;             /* ask for gzip and decode it */
    uint32_t origin_count_max;   /* beyond it, the least recently used origin is closed */
    uint32_t head_bytes_max;     /* of a response head, and of trailers; 256 to 1 MiB */
    uint64_t body_bytes_max;     /* of a response body, after decompression */
    /* The options of each origin's pool. `retry` also governs repeated requests; `prepare` and
     * `arg` are not used. */
    struct skein_pool_options pool;

    bool require_tls13;     /* refuse servers that have only TLS 1.2 */
    const char *user_agent; /* unless a request has its own. NULL: "skein/VERSION"; "": none */
    /* An HTTP/2 server that has requests open and is silent for this long is probed. 0: 60 s;
     * SKEIN_NEVER: no probes. Any value is within the ping policy of gRPC servers. */
    uint64_t ping_ns;
    uint64_t ping_timeout_ns; /* for the answer; then the connection is closed. 0: 20 s */
    /* Proxies, which `backends` and `connect` bypass. The strings are copied. */
    const char *proxy;    /* "http://[USER:PASSWORD@]HOST[:PORT]", for http and https; or NULL */
    const char *no_proxy; /* hosts to reach directly: "example.org,10.0.0.0/8,db:81", or "*" */
    /* Where those two are NULL, read HTTP_PROXY, HTTPS_PROXY and NO_PROXY, in either case. */
    bool proxy_from_environment;
    uint64_t reserved[16];
};

#define SKEIN_HTTP_CLIENT_OPTIONS_INIT                                                    \
    {                                                                                     \
        SKEIN_HTTP_AUTO, NULL, NULL, NULL, 0, NULL, NULL, 10, false, 64, 65536, 67108864, \
            SKEIN_POOL_OPTIONS_INIT, false, NULL, 0, 0, NULL, NULL, false, SKEIN_ZEROED,  \
    }

/*
 * skein_http_client_open_why - create a client. @options may be NULL. No connection is made yet.
 * **Runs on** a fiber.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range or a backend or proxy is malformed;
 * -EOPNOTSUPP for SKEIN_HTTP_2 in a build without it; an error of skein_tls_open_why, which is
 * logged.
 */
int skein_http_client_open_why(struct skein_http_client **out_client,
                               const struct skein_http_client_options *options,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_http_client_close - close all connections, after all exchanges were closed. @client may be
 * NULL. Suspends, also in a cancelled fiber. */
void skein_http_client_close(struct skein_http_client *client);

/*
 * skein_http_encode - percent-encode @text for use as one segment of a URL's path, or as a name or
 * value in a query or a form. Three times its length and a NUL always fit. It needs no shard. No
 * encoding keeps a server from resolving the segments "." and "..", so refuse those in a path.
 * **Returns** the length; -SKEIN_ETOOBIG if @out_bytes is too small, in which case @out is empty.
 */
int skein_http_encode(char *out, size_t out_bytes, const char *text) SKEIN_MUST_CHECK;

/* A request; everything is borrowed for the call. */
struct skein_http_request {
    const char *method; /* NULL: "GET" */
    const char *url;    /* "http://host:port/path?query" or "https://..." */
    /* Host replaces the URL's authority. Upgrade makes the request use HTTP/1.1. */
    const struct skein_http_field *headers;
    size_t header_count;
    const void *body; /* only for skein_http_fetch */
    size_t body_bytes;
    bool idempotent; /* may be repeated although its method is POST or PATCH */
    /* NULL, or 256 bytes that receive the reason for a failure, such as what is wrong with
     * the server's certificate. */
    char *out_why;
    uint64_t reserved[2];
};

/*
 * skein_http_fetch - send a request and wait for the head of the response, following redirects. A
 * request that the server has not processed is sent again. If the connection fails before the
 * response, an idempotent request is repeated within the retry budget. Any status counts as
 * success, also one that arrives before the whole body was sent.
 *
 * Another origin gets only the standard headers that describe the body or the wanted response. The
 * response's body is read only after the request's was sent, so use skein_http_begin and two fibers
 * for a server that streams both at once.
 *
 * **Ownership**: close *@out_exchange with skein_http_close.
 * **Returns** 0; -SKEIN_EINVALID for a malformed URL, method, header or proxy variable;
 * -SKEIN_ENOTFOUND if the host does not exist; -ELOOP after too many redirects; -SKEIN_EREFUSED for
 * a redirect from https to http, or if a proxy refuses the tunnel; -SKEIN_ETOOBIG for an oversized
 * head; an error of skein_pool_acquire (-ECONNREFUSED, or -SKEIN_EBUSY if all circuit breakers are
 * open) or of the TLS handshake.
 */
int skein_http_fetch(struct skein_http_client *client, const struct skein_http_request *request,
                     struct skein_http_exchange **out_exchange,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_begin - get a connection for a request whose body is streamed. Nothing is sent until
 * skein_http_write or skein_http_end, so more headers can be added. There are no redirects and no
 * retries. **Ownership**, **Returns**: as skein_http_fetch.
 */
int skein_http_begin(struct skein_http_client *client, const struct skein_http_request *request,
                     struct skein_http_exchange **out_exchange,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_await - wait for the head of the response; this counts as reading. It can be repeated
 * after a timeout. **Returns** the status; -SKEIN_ETOOBIG for an oversized head. */
int skein_http_await(struct skein_http_exchange *x, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* A server-sent event. The texts are valid until the next call on the exchange. */
struct skein_http_event {
    const char *event; /* its name, which is "message" unless the server gave another */
    const char *id;    /* the stream's latest id, or else the request's Last-Event-ID, or "" */
    const char *data;  /* several lines are joined by "\n" */
    uint64_t retry_ns; /* how long the server wants its client to wait before it reconnects, or 0 */
    uint64_t reserved[3];
};

/*
 * skein_http_read_event - read the next server-sent event of a response. Comments and events
 * without data are skipped, and so are the keep-alives of skein_node_stream_feed. The limit on the
 * body's size applies to each event instead. The call can be repeated after a timeout, but do not
 * mix it with other reads.
 * @out_event: its `id` and `retry_ns` are also set after an error, because they may have changed.
 * **Returns** 0; -SKEIN_EEOF at the end of the stream; -SKEIN_EFORMAT if the response is not of the
 * type text/event-stream; an error of skein_http_read.
 */
int skein_http_read_event(struct skein_http_exchange *x, struct skein_http_event *out_event,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_close - end a client's exchange; an unfinished one is cancelled. No other call on it
 * may be in progress. @x may be NULL. May suspend, also in a cancelled fiber. */
void skein_http_close(struct skein_http_exchange *x);

#ifdef __cplusplus
}
#endif

#endif
