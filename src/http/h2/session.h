/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_H2_SESSION_H
#define HTTP_H2_SESSION_H

#include <errno.h>
#include <nghttp2/nghttp2.h>

#include "http/h2/h2.h"
#include "net/progress.h"
#include "skein/sync.h"
#include "skein/timer.h"

/*
 * nghttp2 does the framing, and never suspends or does I/O. Around it a connection has two fibers:
 *
 *     reader: stream --> nghttp2 --> events.c fills the streams and starts their handlers
 *     writer: stream <-- nghttp2 <-- stream.c queues what handlers and callers send
 *
 * The writer runs after the fibers that were ready when it was woken, so their frames leave in one
 * write. A stream's window reopens as its body is read. The connection's window reopens at once, so
 * a stream that nobody reads holds up no other; the memory budget bounds the total.
 */

/* Decoding stops at this multiple of head_bytes_max, because a few bytes can repeat a large HPACK
 * table entry many times. */
#define H2_DECODED_HEAD_FACTOR 4

/* The initial flow control windows. Both grow on links with high latency (window.c). */
#define H2_STREAM_WINDOW_BYTES (256 << 10)
#define H2_CONNECTION_WINDOW_BYTES (4 << 20)

/* A smaller frame or window is no progress. */
#define H2_PROGRESS_BYTES_MIN 1024

enum h2_drain {
    H2_DRAIN_NONE,
    H2_DRAIN_NOTICED, /* a first GOAWAY, which only announces the shutdown, is queued */
    H2_DRAIN_PINGED,  /* a PING was sent; once it is answered, all earlier requests have arrived */
    H2_DRAIN_FINAL
};

/* The state of a client's probe after a request that got no reply. It is due after `answer_ns`. */
enum h2_early_probe {
    H2_EARLY_NONE,
    H2_EARLY_SENT,
    H2_EARLY_MARKED, /* the backlog ahead of it has been measured */
};

/* Whether the peer is still there (keepalive.c). */
struct h2_keepalive {
    enum h2_early_probe early;
    uint64_t heard_ns;      /* the last sign of life */
    uint64_t answer_due_ns; /* the deadline of an unanswered probe, or else SKEIN_NEVER */
    bool writing;           /* a write is in progress, which times out after `write_ns` */
    bool pinged;            /* a client has sent a PING since the server's last HEADERS or DATA */
    struct net_progress backlog;
};

/* The state for delaying the answer to a peer's PING. The answer is held back while the timer is
 * armed (ping.c). */
struct h2_held_ping {
    struct skein_timer timer;
    uint64_t sent_bytes; /* the bytes sent since the last answer to a ping */
};

/* The state that adapts a stream's receive window to the link's speed and latency (window.c). */
struct h2_window {
    uint32_t grown_bytes; /* the window's size beyond H2_STREAM_WINDOW_BYTES */
    uint32_t read_bytes;  /* the bytes read since `since_ns` */
    uint64_t since_ns;
};

/* A client's credit for resetting streams (flood.c). */
struct h2_resets {
    uint32_t spent_count;
    uint32_t excused_count; /* streams that the server has refused, and that have yet to close */
    uint64_t credited_ns;
};

/* The fiber that watches a server's responses while buffers are short (stalls.c). */
struct h2_stall_check {
    struct skein_scope fiber;
    uint64_t stall_ns; /* how long the client may take nothing; 0 while there is no fiber */
    uint64_t data_ns;  /* when any stream has last made progress */
    struct net_progress backlog;
};

/* What only a client's session has. */
struct h2_client {
    struct skein_waitq *changed;
    bool greeted; /* the server's SETTINGS have come */
    bool retired;
    bool served_some; /* the server has answered a stream, or its GOAWAY has accepted one */
    bool is_failing;  /* see h2_client_is_failing */
};

/* The requests of a server's session whose handlers have not begun (stream.c). */
struct h2_runners {
    const struct skein_fiber *connection; /* the handlers see this fiber's local values */
    struct skein_list waiting;
    uint32_t waiting_count;
    /* The number of runner fibers that have not started yet. It is at least 1 while a request
     * waits. */
    uint32_t spawned_count;
};

struct h2_session {
    nghttp2_session *ng;
    struct skein_stream *stream; /* NULL once a client's connection is closed */
    struct http_front *front;    /* NULL on a client */
    struct http_conn *conn;      /* NULL on a client */
    struct skein_budget *budget;
    struct h2_limits limits;
    struct skein_list streams;
    uint32_t stream_count;
    uint32_t held_count; /* streams that a handler or a caller has */
    bool released;
    struct skein_scope fibers;
    struct h2_runners runners;
    struct h2_stream *found; /* the result of the last h2_find_stream, while it is open */
    struct skein_waitq work;
    bool dirty;
    struct http_io reading;
    struct http_buffer output;
    size_t batch_bytes; /* no frame is added to an `output` of this size */
    int failure;        /* -SKEIN_ECLOSED after an orderly end */
    enum h2_drain drain;
    uint64_t check_ns;  /* when the timeouts are looked at next */
    uint64_t active_ns; /* when a stream last began or ended */
    uint64_t opened_ns;
    uint64_t round_trip_ns; /* how long the peer took to acknowledge the SETTINGS; 0 until it has */
    struct h2_keepalive keepalive;
    struct h2_held_ping held_ping;
    struct h2_client client;
    uint64_t read_count;
    uint64_t checked_read_count; /* `read_count` when the timeouts were last looked at */
    uint64_t write_began_ns;
    struct h2_resets resets;
    const char *refusal; /* the cause of a refusal that has yet to be logged, or NULL */
    struct h2_stall_check stall_check;
};

/* The bits of h2_validation.seen. */
enum {
    H2_SEEN_METHOD = 1 << 0,
    H2_SEEN_SCHEME = 1 << 1,
    H2_SEEN_PATH = 1 << 2,
    H2_SEEN_AUTHORITY = 1 << 3,
    H2_SEEN_STATUS = 1 << 4,
    H2_SEEN_HOST = 1 << 5,
    H2_SEEN_LENGTH = 1 << 6,
    H2_SEEN_REGULAR = 1 << 7, /* a field that is not a pseudo-header */
    H2_SEEN_CONNECT = 1 << 8,
    H2_SEEN_OPTIONS = 1 << 9,
    H2_SEEN_WEB_SCHEME = 1 << 10, /* http or https */
    H2_SEEN_ABSOLUTE_PATH = 1 << 11,
    H2_SEEN_ASTERISK = 1 << 12,
};

/* What validate.c knows about the message that a stream receives. */
struct h2_validation {
    unsigned seen; /* in the current header block */
    bool has_length;
    uint64_t missing_bytes; /* of the body, if it has a length */
};

struct h2_stream {
    struct skein_http_exchange x;
    struct h2_session *session;
    struct skein_list link, waiting_link;
    int32_t id; /* 0 until a client sends the head */
    bool open;  /* nghttp2 knows the stream */
    bool held, head_received, in_ended, out_ended, out_sent, deferred;
    bool head_left; /* a client's head was passed to a write, so the server may have received it */
    bool in_block;  /* a header block has begun to arrive, and is not complete */
    bool out_in_memory; /* `out` lies in `memory` and is not to be freed */
    int refusal;        /* why a header block was not stored */
    int failure;
    int status;            /* the status in the header block that a client is receiving */
    uint32_t cookie_count; /* the Cookie fields of a request's head */
    size_t head_bytes, discarded_bytes;
    uint64_t opened_ns, progress_ns, read_count;
    struct h2_window window;
    struct h2_validation validation;
    struct http_buffer in, out;
    struct skein_waitq readable, writable;
    struct skein_waitq *listener;       /* of h2_wait_input; it is woken with `readable` */
    struct skein_abort reset;           /* cancels the handler */
    struct skein_timer *close_timer;    /* set by h2_defer_cancel */
    struct skein_http_field fields[16]; /* a longer head has its own array */
    _Alignas(16) char memory[1024];
};

/* ---- session.c ---- */

static inline void
h2_wake(struct h2_session *session)
{
    if (session->dirty)
        return;
    session->dirty = true;
    skein_wake_one(&session->work);
}

/* h2_frame_early - turn the queued output into frames now, unless the writer is busy with earlier
 * frames. */
void h2_frame_early(struct h2_session *session);
/* h2_go_away - accept no further streams, and close the connection when the current streams have
 * ended. */
void h2_go_away(struct h2_session *session);
/* h2_let_go - record that a held stream was released. This may free the session. */
void h2_let_go(struct h2_session *session);

/* ---- field.c ---- */

/* h2_on_field - nghttp2's callback for a received field, whose name and value end in NUL. */
int h2_on_field(nghttp2_session *ng, const nghttp2_frame *frame, const uint8_t *name,
                size_t name_bytes, const uint8_t *value, size_t value_bytes, uint8_t flags,
                void *arg);

/* ---- validate.c: each call returns false if the message is malformed ---- */

/* h2_validate_block - check a complete header block, before it sets `head_received`. */
bool h2_validate_block(struct h2_stream *stream, bool ends_stream);
bool h2_validate_data(struct h2_stream *stream, size_t count);
bool h2_validate_end(const struct h2_stream *stream);

/* ---- keepalive.c ---- */

/* h2_note_alive - record a sign of life from the peer. */
void h2_note_alive(struct h2_session *session);
/* h2_probe_early - ask a server for a sign of life, because a request has got no reply. */
void h2_probe_early(struct h2_session *session);
/* h2_check_alive - probe a silent peer. It may suspend. Returns false if a probe has gone
 * unanswered. */
bool h2_check_alive(struct h2_session *session, uint64_t now_ns);

/* ---- ping.c ---- */

void h2_ping_init(struct h2_session *session);
/* h2_answer_ping - returns 0, or nghttp2's error for a flood of pings. */
int h2_answer_ping(struct h2_session *session, const uint8_t data[8]);
void h2_ping_note_sent(struct h2_session *session, size_t bytes);

/* ---- flood.c ---- */

/* h2_note_refusal - on a server, record that the client loses a stream or its connection. */
void h2_note_refusal(struct h2_session *session, const char *why);
/* h2_log_refusal - log that record. The reader does it, because getting the address suspends. */
void h2_log_refusal(struct h2_session *session);
/* h2_flood_fills_queue - whether the peer has caused too many frames without reading them. */
bool h2_flood_fills_queue(struct h2_session *session);
/* h2_flood_excuse - record that the server refuses a stream for its own lack of resources. */
void h2_flood_excuse(struct h2_session *session);
/* h2_flood_note_close - judge the end of a server's stream, which is NULL if it was refused. */
void h2_flood_note_close(struct h2_session *session, const struct h2_stream *stream);

/* ---- stalls.c ---- */

/* h2_relieve - the function `relieve` of struct http_conn. */
void h2_relieve(void *session, uint64_t stall_ns);

/* ---- window.c ---- */

/* h2_window_note_read - record that the reader of an open stream has taken @count bytes. */
void h2_window_note_read(struct h2_stream *stream, size_t count);

/* ---- events.c ---- */

/* Caches the last stream, because every frame and header field looks up its stream. */
static inline struct h2_stream *
h2_find_stream(struct h2_session *session, int32_t id)
{
    if (!session->found || session->found->id != id)
        session->found = nghttp2_session_get_stream_user_data(session->ng, id);
    return session->found;
}

void h2_set_callbacks(nghttp2_session_callbacks *callbacks, bool is_client);

/* ---- stream.c ---- */

static inline void
h2_stream_wake_reader(struct h2_stream *stream)
{
    skein_wake_all(&stream->readable);
    if (stream->listener)
        skein_wake_all(stream->listener);
}

struct h2_stream *h2_stream_open(struct h2_session *session);
/* h2_stream_start - run the handler of a request whose head is complete. */
void h2_stream_start(struct h2_stream *stream);
/* h2_stream_reset - send RST_STREAM and fail the stream's calls with @failure. */
void h2_stream_reset(struct h2_stream *stream, uint32_t code, int failure);

static inline void
h2_reject_malformed(struct h2_stream *stream)
{
    h2_stream_reset(stream, NGHTTP2_PROTOCOL_ERROR, -ECONNRESET);
}

/* h2_stream_closed - call this when nghttp2 has closed the stream. It may free the stream. */
void h2_stream_closed(struct h2_stream *stream, int failure);
/* h2_stream_is_write - whether a handler has yet to answer a complete request that may write. */
bool h2_stream_is_write(const struct h2_stream *stream);
/* h2_stream_orphaned - like h2_stream_closed, for a stream whose connection has ended. */
void h2_stream_orphaned(struct h2_stream *stream, int failure);

#endif
