/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service's feed as server-sent events.
 *
 * A browser's EventSource reconnects whenever a stream ends, but gives up for good at any status
 * other than 200, and does not tell its script which status that was. So a client of that kind is
 * told of every expected trouble within a stream:
 *
 *   this node cannot serve now   an empty stream, after which the client tries again
 *   its records are gone         the event "trimmed", whose id makes the next attempt end with 410
 *
 * An empty stream looks open to a new client, which then relies on getting all later changes. So it
 * is given the last cursor that the shard knows. If there is none, it gets an id that makes its
 * next stream begin with "trimmed".
 */
#include "base/amount.h"
#include "base/callback.h"
#include "base/options.h"
#include "base/text/base64.h"
#include "base/text/escape.h"
#include "base/text/plain.h"
#include "base/text/utf8.h"
#include "base/units.h"
#include "http/io.h"
#include "http/server/events.h"
#include "http/server/server.h"
#include "http/status.h"
#include "node/feed.h"
#include "node/service.h"
#include "skein/feed.h"

/* This is well below the 60 s after which common proxies close a silent connection. */
#define KEEP_ALIVE_NS (15 * SECOND_NS)
/* How long a client that reads slowly can hold up a drain. */
#define LAST_WRITE_NS SECOND_NS
#define TRIMMED_ID "trimmed"
#define UNPLACED_ID "unplaced"

struct stream {
    struct skein_node_stream_options options;
    struct skein_node *node;
    struct skein_feed *feed;
    bool is_browser, has_id, was_unplaced;
    struct http_events events;
    uint64_t keep_alive_at_ns;
};

/* ---- records as text ---- */

static void
put_escaped(struct http_events *events, const char *at, const char *end)
{
    while (at < end) {
        char escape[ESCAPE_JSON_BYTES];
        const char *special = plain_end(at, end, PLAIN_ANY);
        http_events_put(events, at, (size_t)(special - at));
        if (special == end)
            return;
        /* Quotes are frequent, because many values are JSON themselves. */
        if (*special == '"')
            HTTP_EVENTS_PUT(events, "\\\"");
        else if (escape_json_next(special, 1, ESCAPE_JSON_NAMED, escape) > 0)
            http_events_put(events, escape, strlen(escape));
        at = special + 1;
    }
}

static void
put_base64(struct http_events *events, struct skein_bytes bytes)
{
    enum { PIECE_BYTES = 3 * 128 }; /* a multiple of 3, so that only the last piece is padded */
    char text[BASE64_TEXT_BYTES(PIECE_BYTES)];
    for (size_t at = 0; at < bytes.count; at += PIECE_BYTES) {
        size_t count = bytes.count - at < PIECE_BYTES ? bytes.count - at : PIECE_BYTES;
        http_events_put(events, text, base64_encode(bytes.data + at, count, text));
    }
}

/* Completes a JSON member whose name has been begun. */
static void
put_member(struct http_events *events, struct skein_bytes bytes)
{
    const char *text = bytes.count > 0 ? (const char *)bytes.data : "";
    if (utf8_valid(text, bytes.count)) {
        HTTP_EVENTS_PUT(events, "\":\"");
        put_escaped(events, text, text + bytes.count);
    } else {
        HTTP_EVENTS_PUT(events, "_base64\":\"");
        put_base64(events, bytes);
    }
}

static void
put_json(struct http_events *events, const struct skein_feed_record *record)
{
    HTTP_EVENTS_PUT(events, "data: {\"key");
    put_member(events, record->key);
    if (record->is_removed) {
        HTTP_EVENTS_PUT(events, "\",\"removed\":true}\n");
        return;
    }
    HTTP_EVENTS_PUT(events, "\",\"value");
    put_member(events, record->value);
    HTTP_EVENTS_PUT(events, "\"}\n");
}

static void
put_id(struct stream *stream, const char *id)
{
    HTTP_EVENTS_PUT(&stream->events, "id: ");
    http_events_put(&stream->events, id, strlen(id));
    HTTP_EVENTS_PUT(&stream->events, "\n\n");
    stream->keep_alive_at_ns = http_after(skein_coarse_now_ns(), stream->options.keep_alive_ns);
}

/* Sends only an id. Firefox and other EventSources ignore an id that comes without data, so they
 * get an event whose name keeps it from `onmessage`. Other clients may take any data for a record.
 */
static void
put_keep_alive(struct stream *stream, const char *id)
{
    if (stream->is_browser)
        HTTP_EVENTS_PUT(&stream->events, "event: " HTTP_EVENT_CURSOR "\ndata: {}\n");
    put_id(stream, id);
}

/* What `format` makes of a large record lives until the client has read it, so the streams of a
 * shard take turns at that. */
static int
put_formatted(struct stream *stream, const struct skein_feed_record *record)
{
    const struct skein_node_stream_options *options = &stream->options;
    struct skein_semaphore *copies = NULL;
    struct skein_bytes data = {0};
    uint64_t bytes = amount_min(record->key.count + record->value.count, FEED_COPIES_BYTES_MAX);
    if (bytes > HTTP_EVENTS_BATCH_BYTES) {
        copies = &node_feed_here(stream->node)->copies;
        int rc = skein_semaphore_acquire(copies, bytes, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
    int rc = CALLBACK(options->format(options->arg, record, &data));
    if (copies && (!data.buf || data.count <= HTTP_EVENTS_BATCH_BYTES)) {
        skein_semaphore_release(copies, bytes);
        copies = NULL;
    }
    if (rc >= 0 && data.count > 0) {
        http_events_put_data(&stream->events, (const char *)data.data, data.count);
        put_id(stream, skein_feed_cursor(stream->feed));
    }
    skein_bytes_unref(&data);
    if (copies)
        skein_semaphore_release(copies, bytes);
    return rc < 0 ? rc : 0;
}

static int
put_record(struct stream *stream, const struct skein_feed_record *record)
{
    if (stream->options.format)
        return put_formatted(stream, record);
    put_json(&stream->events, record);
    put_id(stream, skein_feed_cursor(stream->feed));
    return 0;
}

/* ---- the stream ---- */

/* Sends records until the feed ends, whose reason goes to @out_end. It writes only when no further
 * record is ready, so a burst shares a write. **Returns** 0; an error of a write or of `format`. */
static int
send_records(struct stream *stream, int *out_end)
{
    struct http_events *events = &stream->events;
    struct skein_feed_record record;
    int rc = 0;
    if (stream->was_unplaced) {
        HTTP_EVENTS_PUT(events, "event: trimmed\ndata: {}\n");
        put_id(stream, skein_feed_cursor(stream->feed));
    } else {
        put_keep_alive(stream, skein_feed_cursor(stream->feed));
    }
    while (rc == 0 && events->error == 0) {
        int next = skein_cancelled() ? -SKEIN_ECANCELED : skein_feed_next(stream->feed, &record, 0);
        if (next == -SKEIN_ETIMEDOUT && http_events_flush(events) == 0)
            next = skein_feed_next(stream->feed, &record, stream->keep_alive_at_ns);
        /* A timeout that is the handler's own deadline ends the stream. */
        if (next < 0 && (next != -SKEIN_ETIMEDOUT || skein_deadline_ns() <= skein_now_ns())) {
            *out_end = next;
            break;
        }
        if (next == 0)
            rc = put_record(stream, &record);
        /* Records that `format` skips may never leave a pause. */
        if (rc == 0 && (next < 0 || skein_coarse_now_ns() >= stream->keep_alive_at_ns)) {
            put_keep_alive(stream, skein_feed_cursor(stream->feed));
            rc = http_events_flush(events);
        }
        if (skein_should_yield())
            skein_yield();
    }
    return rc < 0 ? rc : events->error;
}

static bool
is_temporary(int rc)
{
    return rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_EFORMAT || http_status_of_error(rc) == 503;
}

static void
put_last_id(struct stream *stream)
{
    if (stream->feed) {
        put_keep_alive(stream, skein_feed_cursor(stream->feed));
    } else if (!stream->has_id) {
        struct skein_bytes known = node_feed_known_cursor(stream->node);
        put_keep_alive(stream, known.count > 0 ? (const char *)known.data : UNPLACED_ID);
        skein_bytes_unref(&known);
    }
}

/* The client has not read its record for long. It can resume from the one before. */
static void
abort_stalled(void *x)
{
    skein_http_abort(x, SKEIN_HTTP_RESET_CANCEL);
}

/* Ends the response in an orderly way, if a client can act on the feed's error @end. */
static int
finish(struct stream *stream, int end)
{
    struct http_events *events = &stream->events;
    bool is_drained = end == -SKEIN_ECANCELED && skein_http_draining(events->x);
    if (end != -SKEIN_ETRIMMED && !is_drained && !is_temporary(end))
        return end;
    skein_shield(true);
    events->deadline_ns = is_drained ? skein_deadline_in(LAST_WRITE_NS) : SKEIN_NEVER;
    if (end == -SKEIN_ETRIMMED) {
        HTTP_EVENTS_PUT(events, "event: trimmed\ndata: {}\nid: " TRIMMED_ID "\n\n");
    } else {
        /* On a new connection, a load balancer can give the client another node. */
        skein_http_drain_connection(events->x);
        put_last_id(stream);
        http_events_put_line(events, ": ", skein_error_text(end));
    }
    int rc = http_events_flush(events);
    if (rc == 0)
        rc = skein_http_end(events->x, NULL, 0, events->deadline_ns);
    skein_shield(false);
    return rc;
}

static int
respond(struct stream *stream, struct skein_http_exchange *x, int end)
{
    struct skein_abort_subscription drain = {0};
    int rc = 0;
    http_events_init(&stream->events, x, SKEIN_NEVER);
    if (!http_sends_body(x))
        return 0;
    if (stream->options.retry_ns != 0)
        http_events_put_retry(&stream->events, stream->options.retry_ns);
    if (stream->feed) {
        node_feed_on_overstay(stream->feed, abort_stalled, x);
        skein_abort_attach(&x->front->leave, &drain);
        rc = send_records(stream, &end);
        skein_abort_unsubscribe(&drain);
    }
    if (rc == 0)
        rc = finish(stream, end);
    http_events_deinit(&stream->events);
    return rc;
}

/* The reply has the form of a service's other errors. */
static int
refuse_cursor(struct skein_http_exchange *x, bool is_in_header)
{
    const char *text = "{\"error\":\"the cursor is malformed; pass it on unchanged\"}";
    if (is_in_header)
        text = "{\"error\":\"Last-Event-ID is not a cursor; send the id of an event unchanged\"}";
    return skein_http_reply(x, 400, "application/json", text, strlen(text));
}

int
skein_node_stream_feed(struct skein_node *node, struct skein_http_exchange *x,
                       const struct skein_node_stream_options *options)
{
    OBJECT_CHECK(node);
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    OPTIONS_REQUIRE(node_stream_options, options);
    USAGE_REQUIRE(x->front, "the exchange is a client's; call it in a server's handler");
    struct stream stream = {.node = node};
    if (options)
        stream.options = *options;
    if (stream.options.keep_alive_ns == 0)
        stream.options.keep_alive_ns = KEEP_ALIVE_NS;
    const char *cursor = skein_http_header(x, "last-event-id");
    bool is_in_header = cursor && cursor[0];
    if (!is_in_header)
        cursor = stream.options.cursor;
    if (cursor && strcmp(cursor, TRIMMED_ID) == 0)
        return -SKEIN_ETRIMMED;
    stream.is_browser = skein_http_header_has(x, "accept", "text/event-stream");
    stream.has_id = cursor && cursor[0];
    stream.was_unplaced = cursor && strcmp(cursor, UNPLACED_ID) == 0;
    if (stream.was_unplaced)
        cursor = NULL;
    int rc = skein_http_admit(x, SKEIN_HTTP_TIER_LASTING, 0);
    if (rc == 0)
        rc = skein_feed_open(&stream.feed, node, stream.options.prefix, stream.options.prefix_bytes,
                             cursor, SKEIN_NEVER);
    if (rc == 0 || (stream.is_browser && (rc == -SKEIN_ETRIMMED || is_temporary(rc))))
        rc = respond(&stream, x, rc);
    else if (rc == -SKEIN_EINVALID)
        rc = refuse_cursor(x, is_in_header);
    skein_feed_close(stream.feed);
    return rc;
}
