/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SERVER_EVENTS_H
#define HTTP_SERVER_EVENTS_H

#include "http/buffer.h"
#include "skein/http.h"

/*
 * A writer of server-sent events. It collects text until it is flushed, so that several events
 * share one write. It also writes whenever it has collected HTTP_EVENTS_BATCH_BYTES, which bounds
 * its memory, and so every function may suspend. After an error they all do nothing.
 */

#define HTTP_EVENTS_BATCH_BYTES ((size_t)32 << 10)

struct http_events {
    struct skein_http_exchange *x;
    uint64_t deadline_ns; /* of each write */
    struct http_buffer text;
    int error;
};

/* http_events_init - also set the headers of an event stream, unless the head has been sent. */
void http_events_init(struct http_events *events, struct skein_http_exchange *x,
                      uint64_t deadline_ns);
void http_events_deinit(struct http_events *events);

/* http_events_put_slowly - the part of http_events_put that grows the buffer or writes. */
void http_events_put_slowly(struct http_events *events, const void *text, size_t count);

/* http_events_put - add @text as it is. */
static inline void
http_events_put(struct http_events *events, const void *text, size_t count)
{
    if (events->text.capacity - events->text.end >= count)
        http_buffer_put(&events->text, text, count);
    else
        http_events_put_slowly(events, text, count);
}

#define HTTP_EVENTS_PUT(events, literal) http_events_put(events, literal, sizeof(literal) - 1)

/* http_events_put_line - add a line that begins with @lead. @value has no line break. */
void http_events_put_line(struct http_events *events, const char *lead, const char *value);
/* http_events_put_data - add a line of the field `data` for each line of @data. */
void http_events_put_data(struct http_events *events, const char *data, size_t count);

/* http_events_put_retry - add the field `retry`, which takes effect without an event. */
void http_events_put_retry(struct http_events *events, uint64_t retry_ns);

/* http_events_flush - write what has been collected. **Returns** 0, or the first error. */
int http_events_flush(struct http_events *events);

#endif
