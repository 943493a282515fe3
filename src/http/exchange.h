/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_EXCHANGE_H
#define HTTP_EXCHANGE_H

#include "http/buffer.h"
#include "http/io.h"
#include "http/text.h"
#include "skein/breaker.h"
#include "skein/http.h"

/*
 * The part of an exchange that is common to all HTTP versions and both sides. h1/ and h2/ embed the
 * struct and supply the framing through the table of functions. Limits, lengths and content codings
 * are handled here.
 */

#define HTTP_FIELD_COUNT_MAX 128
/* The most bytes that one call of `send` gets. The write timeout applies to each such piece. */
#define HTTP_PIECE_BYTES ((size_t)65536)

struct http_fields {
    struct skein_http_field *at;
    uint32_t count, capacity;
};

struct http_exchange_ops {
    ssize_t (*read)(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns);
    /* Sends the head unless x->head_sent, and the trailers if @last. */
    int (*send)(struct skein_http_exchange *x, const void *data, size_t count, bool last,
                uint64_t deadline_ns);
    void (*abort)(struct skein_http_exchange *x, uint32_t code);
    /* Returns the connection's stream, or NULL once the connection is gone. */
    struct skein_stream *(*transport)(struct skein_http_exchange *x);
    /* HTTP/1 only. */
    int (*upgrade)(struct skein_http_exchange *x, struct skein_stream **out_stream,
                   uint64_t deadline_ns);
    /* Servers only: send "103 Early Hints" with fields that are known to be valid. */
    int (*send_hints)(struct skein_http_exchange *x, const struct http_fields *hints);
    /* Clients only. `close` returns OK if an HTTP/1 connection can be used again. */
    int (*await)(struct skein_http_exchange *x, uint64_t deadline_ns);
    enum skein_outcome (*close)(struct skein_http_exchange *x);
};

/* A content coding between the caller and the framing. It has `read` or `send`. */
struct http_coding {
    ssize_t (*read)(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns);
    int (*send)(struct skein_http_exchange *x, const void *data, size_t count, bool last,
                uint64_t deadline_ns);
    void (*close)(struct skein_http_exchange *x);
};

struct http_incoming {
    struct http_fields headers, trailers;
    uint64_t length; /* the declared length, or HTTP_LENGTH_UNKNOWN */
    uint64_t bytes, bytes_max;
    /* How much longer reads may wait for the body, and the upper limit of that time. Waiting uses
     * the time up, and each byte that arrives adds to it (body.c). */
    uint64_t credit_ns, credit_ns_max;
    struct http_buffer body; /* the buffer of skein_http_body */
    size_t replayed_bytes;   /* how much of that buffer skein_http_read has returned */
    /* An earlier `body`, from before a decoder was added. It is that decoder's first input. */
    struct http_buffer encoded;
    struct http_coding *coding;
    int failure; /* the last error of a read */
    /* is_streamed: skein_http_read has returned bytes that no buffer holds. is_lost: middleware did
     * that, so the next handler cannot have the whole body. */
    bool is_streamed, is_lost;
    bool body_complete, timed_out, wants_continue;
};

struct http_outgoing {
    struct http_fields headers, trailers;
    size_t field_bytes; /* an upper bound on the size of those fields as HTTP/1 text */
    uint64_t length;    /* the body's length, or HTTP_LENGTH_UNKNOWN */
    uint64_t bytes;
    uint64_t piece_ns;
    size_t following_bytes; /* of the caller's write, after the piece that is being sent */
    const char *user_agent; /* added to a request's head, unless the caller sets that header */
    struct http_coding *coding;
    int failure;
    bool head_sent, ended, close, has_date;
    bool refused;          /* a field was invalid, so sending fails instead of omitting the field */
    bool refuses_trailers; /* the head that was sent leaves no place for them */
    bool has_cors_policy;  /* middleware has decided on CORS, even if it added no header */
    /* Middleware has added these to Vary, and a handler that sets that header keeps them. */
    bool varies_by_encoding, varies_by_origin;
};

/* What a client knows about a request that has failed without a response. */
enum http_loss {
    HTTP_LOSS_OTHER,
    /* The request failed with -SKEIN_EAGAIN, because its connection ended before accepting it. That
     * connection had served other requests, so the server works. */
    HTTP_LOSS_DISPLACED,
    /* A reused connection was lost, so the server may have closed it while it was idle. */
    HTTP_LOSS_STALE,
};

/* Lets the reverse proxy follow a request through all the attempts of a client. */
struct http_tap {
    struct skein_http_exchange *attempt; /* NULL between attempts */
    bool is_abandoned;                   /* no further attempt may begin */
    struct http_fields hints; /* early hints that were not yet passed on; stored in `attempt` */
    /* Runs in the fiber that waits for the response, and may suspend. */
    void (*on_hints)(struct http_tap *tap, const struct http_fields *hints);
};

/* Whose fault a failed request is, for the cases in which its status does not show that. */
enum http_blame { HTTP_BLAME_NOBODY, HTTP_BLAME_CLIENT, HTTP_BLAME_SERVER };

/* A request's progress through a router: its matching route and the next middleware to run. */
struct http_routing {
    const struct skein_http_router *router;
    const struct http_route *route;
    /* A route that matches the path but not the method, for a 405. */
    const struct http_route *other_methods;
    size_t next; /* the index of the next middleware */
};

/* A response that is read as server-sent events (client/events.c). */
struct http_event_reader {
    struct http_buffer input;
    size_t scanned_bytes;                   /* of the input, which have no line break */
    uint64_t bytes_max;                     /* of one event */
    struct http_buffer name, data, next_id; /* of the event that is being read */
    struct http_buffer id;                  /* as of the last complete event */
    uint64_t retry_ns;
    bool has_begun, has_id, was_cr, is_delivered;
};

/* The name of a server-sent event that only carries an id. skein_http_read_event skips it. */
#define HTTP_EVENT_CURSOR "skein-cursor"

struct skein_http_exchange {
    uint64_t magic; /* base/usage.h */
    const struct http_exchange_ops *ops;
    struct skein_shard *shard;
    struct skein_budget *budget;
    struct http_front *front; /* set only on a server */
    struct http_conn *conn;   /* set only on a server */
    struct http_call *call;   /* set only on a client */
    struct http_tap *tap;     /* set only on a client; may be NULL */
    /* HTTP/1 calls this, unless it is NULL, when the head of a client's response has arrived. */
    void (*on_answer)(struct skein_http_exchange *x);
    struct skein_span *span; /* NULL unless it is traced (http/trace.h) */
    const char *method, *target, *authority, *path;
    const char *route_path; /* `path`, with HTTP_ENCODED_SLASH for each %2F */
    int version, status;
    enum http_loss loss;
    uint32_t reset_code;
    uint32_t admitted_fiber_count; /* of skein_http_admit */
    bool secure;                   /* on a client: the scheme is https */
    bool decompress;               /* a client decodes gzip */
    bool is_head, aborted, finished, upgraded;
    bool failing; /* on_error was called */
    enum http_blame blame;
    /* The text for a response with the status explained_status, or NULL (http/json.h). */
    const struct skein_json_error *json_error;
    int explained_status;
    bool is_refused; /* that status is the meaning of -SKEIN_EREFUSED */
    /* The name of the gRPC status, for the access log; NULL for other calls. */
    const char *rpc_status;
    struct http_incoming in;
    struct http_outgoing out;
    struct http_routing routing;
    struct http_value *values;   /* the values of skein_http_set_value, newest first */
    char *free_begin, *free_end; /* the free memory of skein_http_alloc */
    struct http_block *blocks;
    struct http_event_reader *events; /* NULL until skein_http_read_event */
    uint64_t story_line;              /* these two are for http/story.h */
    bool is_status_told;
};

/* http_exchange_init - initialize @x. Its first allocations come from @memory, which must be
 * aligned to 16 bytes. */
void http_exchange_init(struct skein_http_exchange *x, const struct http_exchange_ops *ops,
                        struct skein_budget *budget, void *memory, size_t memory_bytes);
void http_exchange_deinit(struct skein_http_exchange *x);

/* http_copy - copy the bytes to a string in the exchange's memory. Returns NULL without memory. */
char *http_copy(struct skein_http_exchange *x, const void *data, size_t count);
/* http_held_bytes - what the request's body and the exchange's memory take from the budget. */
size_t http_held_bytes(const struct skein_http_exchange *x);

/* http_fields_add - append without copying the strings. Returns 0 or -SKEIN_ENOMEM. */
int http_fields_add(struct skein_http_exchange *x, struct http_fields *fields, const char *name,
                    const char *value) SKEIN_MUST_CHECK;
const char *http_fields_find(const struct http_fields *fields, const char *name);
void http_fields_remove(struct http_fields *fields, const char *name);
/* http_add_parsed_header - skein_http_add_header without its checks, for a field that the parser of
 * HTTP/1 has checked and trimmed, and that is not Transfer-Encoding. */
int http_add_parsed_header(struct skein_http_exchange *x, const struct skein_http_field *field);
/* http_keep_hints - hand the headers of an interim response with @status to the tap of @x, if they
 * are early hints. Returns 0 or -SKEIN_ENOMEM. */
int http_keep_hints(struct skein_http_exchange *x, int status) SKEIN_MUST_CHECK;

static inline bool
http_has_hints(const struct skein_http_exchange *x)
{
    return x->tap && x->tap->hints.count > 0;
}

/* http_read - skein_http_read, without its checks and without telling the simulator. */
ssize_t http_read(struct skein_http_exchange *x, void *data, size_t count,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* http_read_raw, http_send_raw - read and send below the content coding. */
ssize_t http_read_raw(struct skein_http_exchange *x, void *data, size_t count,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
int http_send_raw(struct skein_http_exchange *x, const void *data, size_t count, bool last,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* http_status_has_body - whether a response with this status may have a body (RFC 9110, section
 * 6.4.1). */
static inline bool
http_status_has_body(int status)
{
    return status >= 200 && status != 204 && status != 304;
}

/* http_sends_body - false for a response whose body is left out. */
static inline bool
http_sends_body(const struct skein_http_exchange *x)
{
    return !x->front || (!x->is_head && http_status_has_body(x->status));
}

/* ---- gzip.c: both return 0 or -SKEIN_ENOMEM, and do nothing in a build without zlib ---- */

extern const bool http_has_gzip;
/* http_gzip_decode - decode the incoming body if it is declared as gzip. */
int http_gzip_decode(struct skein_http_exchange *x) SKEIN_MUST_CHECK;
/* http_gzip_encode - compress the response if the client accepts that, and if its head and size
 * suggest a gain. */
int http_gzip_encode(struct skein_http_exchange *x) SKEIN_MUST_CHECK;

#endif
