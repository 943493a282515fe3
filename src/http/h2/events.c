/* SPDX-License-Identifier: Apache-2.0 */
/* What nghttp2 reports about the frames that it receives and sends. Nothing here suspends. */
#include <errno.h>

#include "base/assert.h"
#include "base/list.h"
#include "http/h2/session.h"
#include "http/front/front.h"
#include "skein/timer.h"

#define FRAME_HEAD_BYTES 9
/* The unread body of an answered request is dropped up to this size; then the stream is reset. */
#define DISCARD_BYTES_MAX ((size_t)2 * H2_STREAM_WINDOW_BYTES)

static int
on_begin_headers(nghttp2_session *ng, const nghttp2_frame *frame, void *arg)
{
    struct h2_session *session = arg;
    int32_t id = frame->hd.stream_id;
    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST) {
        struct h2_stream *stream = h2_find_stream(arg, id);
        if (stream) {
            stream->head_bytes = 0;
            stream->in_block = true;
        }
        return 0;
    }
    /* The final GOAWAY tells the client that it may send later requests again, so none of them may
     * run. nghttp2 ignores them only once that frame has left, which a slow link can delay. */
    if (session->drain == H2_DRAIN_FINAL)
        return nghttp2_submit_rst_stream(ng, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
    /* Limit the running handlers to twice the stream limit. Handlers can outlast their reset
     * streams, which nghttp2 no longer counts. */
    bool room = session->held_count / 2 < session->limits.stream_count_max;
    struct h2_stream *stream = room ? h2_stream_open(session) : NULL;
    if (!room)
        h2_note_refusal(session, "too many handlers of its cancelled streams are still running");
    else if (!stream)
        h2_flood_excuse(session);
    if (!stream)
        return nghttp2_submit_rst_stream(ng, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
    stream->id = id;
    stream->open = true;
    session->found = stream;
    return nghttp2_session_set_stream_user_data(ng, id, stream);
}

static bool
is_cookie(const struct skein_http_field *field)
{
    return field->name[0] == 'c' && strcmp(field->name, "cookie") == 0;
}

/* A client may split Cookie into several fields (RFC 9113, section 8.2.3). */
static int
join_cookies(struct skein_http_exchange *x)
{
    struct http_fields *headers = &x->in.headers;
    size_t bytes = 0;
    for (uint32_t i = 0; i < headers->count; i++)
        if (is_cookie(&headers->at[i]))
            bytes += strlen(headers->at[i].value) + 2;
    char *joined = skein_http_alloc(x, bytes), *at = joined;
    if (!joined)
        return -SKEIN_ENOMEM;
    for (uint32_t i = 0; i < headers->count; i++)
        if (is_cookie(&headers->at[i]))
            at = stpcpy(at > joined ? stpcpy(at, "; ") : at, headers->at[i].value);
    http_fields_remove(headers, "cookie");
    return http_fields_add(x, headers, "cookie", joined);
}

static void
on_headers_end(struct h2_stream *stream)
{
    struct skein_http_exchange *x = &stream->x;
    stream->in_block = false;
    if (x->front && !stream->head_received) {
        stream->head_received = true;
        if (stream->refusal == 0 && stream->cookie_count > 1)
            stream->refusal = join_cookies(x);
        h2_stream_start(stream);
    } else if (stream->refusal != 0) {
        h2_stream_reset(stream, NGHTTP2_CANCEL, stream->refusal);
    } else if (!stream->head_received && stream->status < 200) {
        /* This is an interim response. The total size of interim responses is limited, because
         * their memory is not freed. */
        int rc = http_keep_hints(x, stream->status);
        x->in.headers.count = 0;
        stream->discarded_bytes += stream->head_bytes;
        if (stream->discarded_bytes > stream->session->limits.head_bytes_max)
            rc = -SKEIN_EPROTO;
        if (rc < 0)
            h2_stream_reset(stream, NGHTTP2_CANCEL, rc);
    } else if (!stream->head_received) {
        stream->head_received = true;
        x->status = stream->status;
        /* Wake the body's sender, which stops if this is a refusal. */
        skein_wake_all(&stream->writable);
        if (x->is_head || !http_status_has_body(x->status))
            x->in.length = HTTP_LENGTH_UNKNOWN;
    }
}

static void
on_frame_of_server(struct h2_session *session, const nghttp2_frame *frame)
{
    struct h2_client *client = &session->client;
    uint8_t type = frame->hd.type;
    if (type == NGHTTP2_HEADERS || type == NGHTTP2_DATA) {
        session->keepalive.pinged = false;
        client->served_some = true;
    } else if (type == NGHTTP2_GOAWAY) {
        /* The last stream id shows whether the server has accepted any stream. INT32_MAX does not
         * count, because a GOAWAY with that id only announces a later GOAWAY. */
        int32_t last_id = frame->goaway.last_stream_id;
        client->served_some |= last_id > 0 && last_id < INT32_MAX;
        skein_wake_all(client->changed);
    } else if (type == NGHTTP2_SETTINGS && !(frame->hd.flags & NGHTTP2_FLAG_ACK)) {
        client->greeted = true;
        skein_wake_all(client->changed);
    }
}

static int
on_frame(nghttp2_session *ng, const nghttp2_frame *frame, void *arg)
{
    struct h2_session *session = arg;
    if (!session->front)
        on_frame_of_server(session, frame);
    if (frame->hd.type == NGHTTP2_PING && !(frame->hd.flags & NGHTTP2_FLAG_ACK))
        return h2_answer_ping(session, frame->ping.opaque_data) == 0 ? 0
                                                                     : NGHTTP2_ERR_CALLBACK_FAILURE;
    if (frame->hd.type == NGHTTP2_PING && session->drain == H2_DRAIN_PINGED)
        h2_go_away(session);
    /* Only the first acknowledgement shows the round trip. Later ones answer probes. */
    if (frame->hd.type == NGHTTP2_SETTINGS && (frame->hd.flags & NGHTTP2_FLAG_ACK) &&
        session->round_trip_ns == 0)
        session->round_trip_ns = skein_coarse_now_ns() - session->opened_ns + 1;
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
        return 0;
    struct h2_stream *stream = h2_find_stream(arg, frame->hd.stream_id);
    if (!stream)
        return 0;
    bool is_last = frame->hd.flags & NGHTTP2_FLAG_END_STREAM;
    bool is_valid = frame->hd.type == NGHTTP2_HEADERS ? h2_validate_block(stream, is_last)
                                                      : h2_validate_data(stream, 0);
    if (!is_valid || (is_last && !h2_validate_end(stream))) {
        h2_reject_malformed(stream);
        return 0;
    }
    if (frame->hd.type == NGHTTP2_HEADERS)
        on_headers_end(stream);
    if (is_last && stream->failure == 0) {
        stream->in_ended = true;
        if (!session->front)
            skein_wake_all(&stream->writable); /* the request's sender may have to give up */
    }
    h2_stream_wake_reader(stream);
    return 0;
}

static int
on_data(nghttp2_session *ng, uint8_t flags, int32_t id, const uint8_t *data, size_t count,
        void *arg)
{
    struct h2_session *session = arg;
    struct h2_stream *stream = h2_find_stream(arg, id);
    nghttp2_session_consume_connection(ng, count);
    if (!stream || stream->failure != 0)
        return 0;
    if (!h2_validate_data(stream, count)) {
        h2_reject_malformed(stream);
        return 0;
    }
    if (stream->held) {
        if (http_buffer_append(&stream->in, session->budget, data, count) < 0)
            h2_stream_reset(stream, NGHTTP2_ENHANCE_YOUR_CALM, -SKEIN_ENOMEM);
        h2_stream_wake_reader(stream);
        return 0;
    }
    stream->discarded_bytes += count;
    if (stream->discarded_bytes > DISCARD_BYTES_MAX && stream->out_sent)
        h2_stream_reset(stream, NGHTTP2_NO_ERROR, -ECONNRESET);
    else
        nghttp2_session_consume_stream(ng, id, count);
    return 0;
}

static int
on_stream_close(nghttp2_session *ng, int32_t id, uint32_t code, void *arg)
{
    struct h2_session *session = arg;
    struct h2_stream *stream = h2_find_stream(arg, id);
    if (session->front)
        h2_flood_note_close(session, stream);
    if (!stream)
        return 0;
    if (stream->failure == 0)
        stream->x.reset_code = code;
    int failure = stream->in_ended && !session->front ? -EPIPE : -ECONNRESET;
    if (code == NGHTTP2_REFUSED_STREAM && !session->front && !stream->head_received)
        failure = -SKEIN_EAGAIN;
    h2_stream_closed(stream, failure);
    return 0;
}

/* Moves a DATA frame from its stream to the connection's output, without nghttp2's copy. */
static int
on_send_data(nghttp2_session *ng, nghttp2_frame *frame, const uint8_t *head, size_t count,
             nghttp2_data_source *source, void *arg)
{
    struct h2_session *session = arg;
    struct h2_stream *stream = source->ptr;
    session->found = stream;
    if (http_buffer_reserve(&session->output, session->budget, FRAME_HEAD_BYTES + count) < 0)
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    http_buffer_put(&session->output, head, FRAME_HEAD_BYTES);
    if (count > 0) {
        http_buffer_put(&session->output, stream->out.data + stream->out.begin, count);
        http_buffer_drop(&stream->out, count);
    }
    /* Only a sizeable frame counts as progress, so that a peer cannot avoid the timeout by opening
     * its window a few bytes at a time. */
    if (count >= H2_PROGRESS_BYTES_MIN)
        stream->progress_ns = session->stall_check.data_ns = skein_coarse_now_ns();
    if (http_buffer_count(&stream->out) < HTTP_PIECE_BYTES)
        skein_wake_all(&stream->writable);
    return session->output.end < session->batch_bytes ? 0 : NGHTTP2_ERR_PAUSE;
}

static int
before_frame_sent(nghttp2_session *ng, const nghttp2_frame *frame, void *arg)
{
    struct h2_stream *stream =
        frame->hd.type == NGHTTP2_HEADERS ? h2_find_stream(arg, frame->hd.stream_id) : NULL;
    if (stream)
        stream->head_left = true;
    return 0;
}

/* nghttp2 ends the connection when it receives a field above 64 KiB. The stream that got the field
 * must fail with its own error, because after a lost connection its request would be repeated. */
static void
blame_oversized_field(struct h2_session *session)
{
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (stream->in_block && stream->failure == 0)
            stream->failure = -SKEIN_ETOOBIG;
    }
}

static int
on_frame_sent(nghttp2_session *ng, const nghttp2_frame *frame, void *arg)
{
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code == NGHTTP2_COMPRESSION_ERROR)
        blame_oversized_field(arg);
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
        return 0;
    bool is_last = frame->hd.flags & NGHTTP2_FLAG_END_STREAM;
    struct h2_stream *stream = is_last ? h2_find_stream(arg, frame->hd.stream_id) : NULL;
    if (stream)
        stream->out_sent = true;
    return 0;
}

/* Fails a stream whose head is too large for nghttp2 to send. Such a response would otherwise never
 * end. */
static int
on_frame_not_sent(nghttp2_session *ng, const nghttp2_frame *frame, int error, void *arg)
{
    if (frame->hd.type != NGHTTP2_HEADERS || error != NGHTTP2_ERR_FRAME_SIZE_ERROR)
        return 0;
    struct h2_stream *stream = h2_find_stream(arg, frame->hd.stream_id);
    /* Replace the error, because nghttp2 reports such a request as refused, which would cause a
     * useless retry. */
    if (stream && frame->headers.cat == NGHTTP2_HCAT_REQUEST)
        stream->failure = -SKEIN_ETOOBIG;
    else if (stream)
        h2_stream_reset(stream, NGHTTP2_INTERNAL_ERROR, -SKEIN_ETOOBIG);
    return 0;
}

void
h2_set_callbacks(nghttp2_session_callbacks *callbacks, bool is_client)
{
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, h2_on_field);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, on_send_data);
    if (is_client)
        nghttp2_session_callbacks_set_before_frame_send_callback(callbacks, before_frame_sent);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
    nghttp2_session_callbacks_set_on_frame_not_send_callback(callbacks, on_frame_not_sent);
}
