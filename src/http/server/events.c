/* SPDX-License-Identifier: Apache-2.0 */
/* Server-sent events. */
#include "http/server/events.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/units.h"
#include "core/failure.h"
#include "core/owner.h"
#include "http/exchange.h"

/* A stream keeps a buffer of up to this size between its writes. Most streams are idle. */
#define KEPT_BYTES_MAX 4096

void
http_events_init(struct http_events *events, struct skein_http_exchange *x, uint64_t deadline_ns)
{
    *events = (struct http_events){.x = x, .deadline_ns = deadline_ns};
    if (x->out.head_sent)
        return;
    skein_http_set_header(x, "Content-Type", "text/event-stream");
    skein_http_set_header(x, "Cache-Control", "no-cache");
    /* Without this header, nginx holds the events back until its buffer is full. */
    if (!http_fields_find(&x->out.headers, "x-accel-buffering"))
        skein_http_add_header(x, "X-Accel-Buffering", "no");
}

void
http_events_deinit(struct http_events *events)
{
    http_buffer_deinit(&events->text, events->x->budget);
}

static void
write_text(struct http_events *events)
{
    if (events->error == 0 && events->text.end > 0)
        events->error =
            skein_http_write(events->x, events->text.data, events->text.end, events->deadline_ns);
    events->text.end = 0;
}

void
http_events_put_slowly(struct http_events *events, const void *text, size_t count)
{
    if (events->text.end + count > HTTP_EVENTS_BATCH_BYTES)
        write_text(events);
    if (events->error < 0)
        return;
    if (count > HTTP_EVENTS_BATCH_BYTES)
        events->error = skein_http_write(events->x, text, count, events->deadline_ns);
    else
        events->error = http_buffer_append(&events->text, events->x->budget, text, count);
}

int
http_events_flush(struct http_events *events)
{
    write_text(events);
    if (events->text.capacity > KEPT_BYTES_MAX)
        http_buffer_deinit(&events->text, events->x->budget);
    return events->error;
}

void
http_events_put_line(struct http_events *events, const char *lead, const char *value)
{
    http_events_put(events, lead, strlen(lead));
    http_events_put(events, value, strlen(value));
    HTTP_EVENTS_PUT(events, "\n");
}

void
http_events_put_retry(struct http_events *events, uint64_t retry_ns)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, (uint64_t)(retry_ns / MS_NS + (retry_ns % MS_NS != 0)));
    http_events_put_line(events, "retry: ", text);
}

/* The length of the first line. The window bounds the search for an LF if the lines end in CR. */
static size_t
line_bytes(const char *text, size_t count)
{
    enum { WINDOW_BYTES = 256 };
    for (size_t at = 0; at < count; at += WINDOW_BYTES) {
        size_t window = count - at < WINDOW_BYTES ? count - at : WINDOW_BYTES;
        const char *feed = memchr(text + at, '\n', window);
        const char *carriage = memchr(text + at, '\r', feed ? (size_t)(feed - text) - at : window);
        if (carriage || feed)
            return (size_t)((carriage ? carriage : feed) - text);
    }
    return count;
}

void
http_events_put_data(struct http_events *events, const char *data, size_t count)
{
    for (size_t begin = 0, end; begin <= count; begin = end + 1) {
        end = begin + line_bytes(data + begin, count - begin);
        HTTP_EVENTS_PUT(events, "data: ");
        http_events_put(events, data + begin, end - begin);
        HTTP_EVENTS_PUT(events, "\n");
        if (end + 1 < count && data[end] == '\r' && data[end + 1] == '\n')
            end++;
    }
}

int
skein_http_send_event(struct skein_http_exchange *x, const char *event, const char *id,
                      const char *data, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if ((event && strpbrk(event, "\r\n")) || (id && strpbrk(id, "\r\n")))
        return failure_record(-SKEIN_EINVALID, 0, "an event's name or id has a line break");
    struct http_events events;
    http_events_init(&events, x, deadline_ns);
    if (event)
        http_events_put_line(&events, "event: ", event);
    if (id)
        http_events_put_line(&events, "id: ", id);
    if (data)
        http_events_put_data(&events, data, strlen(data));
    else
        HTTP_EVENTS_PUT(&events, ":\n");
    HTTP_EVENTS_PUT(&events, "\n");
    int rc = http_events_flush(&events);
    http_events_deinit(&events);
    return rc;
}

int
skein_http_send_retry(struct skein_http_exchange *x, uint64_t retry_ns, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    struct http_events events;
    http_events_init(&events, x, deadline_ns);
    http_events_put_retry(&events, retry_ns);
    HTTP_EVENTS_PUT(&events, "\n");
    int rc = http_events_flush(&events);
    http_events_deinit(&events);
    return rc;
}
