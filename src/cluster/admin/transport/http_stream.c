/* SPDX-License-Identifier: Apache-2.0 */
/* Events as server-sent events and over WebSocket. */
#include "cluster/admin/internal.h"
#include "skein/websocket.h"

struct stream {
    struct skein_http_exchange *x;
    struct skein_ws *ws;
    struct wire_writer text;
    struct admin_call *call;
};

bool
admin_http_wants_stream(struct skein_http_exchange *x)
{
    const char *accept = skein_http_header(x, "accept");
    return strcmp(skein_http_method(x), "GET") == 0 &&
           (skein_http_header_has(x, "upgrade", "websocket") ||
            (accept && strstr(accept, "text/event-stream")));
}

static const char *
format(struct stream *stream, const json_t *event)
{
    stream->text.count = 0;
    admin_json_put(&stream->text, event);
    stream->text.data[--stream->text.count] = '\0';
    return (const char *)stream->text.data;
}

/* Events have no name in the stream, so that EventSource.onmessage gets them all. */
static int
send_event(void *arg, const json_t *event)
{
    struct stream *stream = arg;
    return skein_http_send_event(stream->x, NULL, event ? admin_text(event, "cursor") : NULL,
                                 event ? format(stream, event) : NULL,
                                 skein_deadline_in(ADMIN_WRITE_NS));
}

static int
send_message(void *arg, const json_t *event)
{
    struct stream *stream = arg;
    if (!event)
        return skein_ws_ping(stream->ws);
    const char *text = format(stream, event);
    return skein_ws_send(stream->ws, SKEIN_WS_TEXT, text, stream->text.count,
                         skein_deadline_in(ADMIN_WRITE_NS));
}

/* Receiving is what answers the client's pings and its close frame. */
static void
discard_messages(void *arg)
{
    struct stream *stream = arg;
    struct skein_ws_message message;
    while (skein_ws_recv(stream->ws, &message, SKEIN_NEVER) == 0)
        continue;
    stream->call->client_left = true;
    skein_wake_all(&stream->call->admin->events.changed);
}

static int
follow_websocket(struct stream *stream)
{
    /* The origin has been checked, and may be that of another member. */
    static const char *const origins[] = {"*", NULL};
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    struct skein_scope scope;
    options.origins = origins;
    options.compress = false;
    options.ignore_server_stop = true; /* the last events are sent first */
    options.message_bytes_max = 1024;
    options.queue_bytes_max = 64 << 10;
    int rc = skein_ws_accept(stream->x, &options, &stream->ws);
    if (rc < 0)
        return rc;
    skein_scope_init(&scope);
    if (skein_spawn(&scope, "admin-ws", discard_messages, stream, SKEIN_STACK_LARGE) == 0)
        admin_follow(stream->call, send_message, stream);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    (void)!skein_ws_shutdown(stream->ws, SKEIN_WS_GOING_AWAY, NULL);
    skein_ws_close(stream->ws, skein_deadline_in(SECOND_NS));
    return 0;
}

int
admin_http_follow(struct admin_call *call, struct skein_http_exchange *x)
{
    struct stream stream = {.call = call, .x = x};
    int rc = 0;
    if (skein_http_header_has(x, "upgrade", "websocket"))
        rc = follow_websocket(&stream);
    else
        admin_follow(call, send_event, &stream);
    wire_writer_deinit(&stream.text);
    return rc;
}
