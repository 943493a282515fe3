/* SPDX-License-Identifier: Apache-2.0 */
/* Reads server-sent events (HTML Living Standard, "Interpreting an event stream"). */
#include "base/units.h"
#include "core/owner.h"
#include "http/blame.h"
#include "http/story.h"
#include "skein/http_client.h"

#define READ_BYTES 4096

static bool
is_field(const char *line, size_t name_bytes, const char *name)
{
    return name_bytes == strlen(name) && memcmp(line, name, name_bytes) == 0;
}

/* Keeps a NUL after the buffer's bytes. */
static int
append(struct skein_http_exchange *x, struct http_buffer *buffer, const char *text, size_t count)
{
    int rc = http_buffer_reserve(buffer, x->budget, count + 1);
    if (rc < 0)
        return rc;
    http_buffer_put(buffer, text, count);
    buffer->data[buffer->end] = '\0';
    return 0;
}

/* After an error nothing has changed, so the line can be taken again. */
static int
replace(struct skein_http_exchange *x, struct http_buffer *buffer, const char *text, size_t count)
{
    int rc = http_buffer_reserve(buffer, x->budget, count + 1);
    if (rc < 0)
        return rc;
    buffer->end = 0;
    return append(x, buffer, text, count);
}

static const char *
text_of(const struct http_buffer *buffer, const char *otherwise)
{
    return buffer->end > 0 ? buffer->data : otherwise;
}

/* The standard ignores a value that is not a number. */
static void
take_retry(struct http_event_reader *events, const char *value, size_t count)
{
    uint64_t ms = 0;
    for (size_t i = 0; i < count; i++) {
        if (value[i] < '0' || value[i] > '9')
            return;
        ms = ms * 10 + (uint64_t)(value[i] - '0');
        if (ms > UINT32_MAX)
            ms = UINT32_MAX;
    }
    if (count > 0)
        events->retry_ns = ms * MS_NS;
}

/* **Returns** 1 if the line completes an event that has data; 0; -SKEIN_ENOMEM. */
static int
take_line(struct skein_http_exchange *x, struct http_event_reader *events, const char *line,
          size_t count)
{
    if (count == 0) {
        /* An id counts only once its event is complete, or resuming would skip that event. */
        int rc = replace(x, &events->id, text_of(&events->next_id, ""), events->next_id.end);
        if (rc < 0)
            return rc;
        events->has_id = events->next_id.data != NULL;
        if (events->data.end == 0 ||
            is_field(events->name.data, events->name.end, HTTP_EVENT_CURSOR)) {
            events->name.end = events->data.end = 0;
            return 0;
        }
        events->data.data[events->data.end - 1] = '\0'; /* in place of the last line break */
        return 1;
    }
    const char *colon = memchr(line, ':', count), *end = line + count;
    const char *value = colon ? colon + 1 : end;
    size_t name_bytes = colon ? (size_t)(colon - line) : count;
    value += value < end && *value == ' ';
    size_t value_bytes = (size_t)(end - value);
    if (is_field(line, name_bytes, "event"))
        return replace(x, &events->name, value, value_bytes);
    if (is_field(line, name_bytes, "id") && !memchr(value, '\0', value_bytes))
        return replace(x, &events->next_id, value, value_bytes);
    if (!is_field(line, name_bytes, "data")) {
        if (is_field(line, name_bytes, "retry"))
            take_retry(events, value, value_bytes);
        return 0;
    }
    int rc = http_buffer_reserve(&events->data, x->budget, value_bytes + 2);
    if (rc == 0) {
        http_buffer_put(&events->data, value, value_bytes);
        HTTP_PUT_LITERAL(&events->data, "\n");
    }
    return rc;
}

/* Takes the complete lines of the input until an event is complete. **Returns** as take_line. */
static int
take_lines(struct skein_http_exchange *x, struct http_event_reader *events)
{
    static const char byte_order_mark[] = "\xef\xbb\xbf";
    struct http_buffer *input = &events->input;
    int rc = 0;
    while (rc == 0 && events->scanned_bytes < http_buffer_count(input)) {
        const char *line = input->data + input->begin;
        size_t count = events->scanned_bytes++;
        if (line[count] != '\n' && line[count] != '\r')
            continue;
        bool ends_crlf = count == 0 && line[0] == '\n' && events->was_cr;
        size_t skipped = 0;
        if (!events->has_begun && count >= 3 && memcmp(line, byte_order_mark, 3) == 0)
            skipped = 3;
        events->scanned_bytes = 0;
        if (count + events->data.end > events->bytes_max)
            return -SKEIN_ETOOBIG;
        if (!ends_crlf && (rc = take_line(x, events, line + skipped, count - skipped)) < 0)
            return rc;
        events->has_begun = true;
        events->was_cr = line[count] == '\r';
        http_buffer_drop(input, count + 1);
    }
    return rc;
}

static int
read_more(struct skein_http_exchange *x, struct http_event_reader *events, uint64_t deadline_ns)
{
    struct http_buffer *input = &events->input;
    if (http_buffer_count(input) + events->data.end > events->bytes_max)
        return -SKEIN_ETOOBIG;
    int rc = http_buffer_reserve(input, x->budget, READ_BYTES);
    if (rc < 0)
        return rc;
    ssize_t n = http_read(x, input->data + input->end, input->capacity - input->end, deadline_ns);
    if (n > 0)
        input->end += (size_t)n;
    return n == 0 ? -SKEIN_EEOF : n < 0 ? (int)n : 0;
}

/* A stream without ids leaves the client where it was. */
static const char *
requested_id(struct skein_http_exchange *x)
{
    const char *id = http_fields_find(&x->out.headers, "last-event-id");
    return id ? id : "";
}

static int
begin(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    int rc = skein_http_await(x, deadline_ns);
    if (rc < 0)
        return rc;
    const char *type = skein_http_header(x, "content-type");
    const char *rest = type ? http_skip_prefix(type, "text/event-stream") : NULL;
    if (!rest || !strchr("; \t", *rest))
        return http_blame_peer(x, -SKEIN_EFORMAT, "the response is not a stream of events");
    if (!(x->events = skein_http_alloc(x, sizeof(*x->events))))
        return -SKEIN_ENOMEM;
    *x->events = (struct http_event_reader){.bytes_max = x->in.bytes_max};
    x->in.bytes_max = UINT64_MAX;
    if (story_is_on())
        http_story_receive(x, 0, NULL, 0);
    return 0;
}

int
skein_http_read_event(struct skein_http_exchange *x, struct skein_http_event *out_event,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    USAGE_REQUIRE(x->call != NULL, "the exchange belongs to a server; use skein_http_send_event");
    *out_event = (struct skein_http_event){"", "", ""};
    int rc = x->events ? 0 : begin(x, deadline_ns);
    if (rc < 0) {
        out_event->id = requested_id(x);
        return rc;
    }
    struct http_event_reader *events = x->events;
    if (events->is_delivered)
        events->name.end = events->data.end = 0;
    while ((rc = take_lines(x, events)) == 0 && (rc = read_more(x, events, deadline_ns)) == 0)
        continue;
    events->is_delivered = rc > 0;
    out_event->id = events->has_id ? text_of(&events->id, "") : requested_id(x);
    out_event->retry_ns = events->retry_ns;
    if (rc < 0) {
        if (story_is_on())
            http_story_receive(x, rc, NULL, 0);
        return rc;
    }
    out_event->event = text_of(&events->name, "message");
    out_event->data = events->data.data;
    if (story_is_on())
        stand_in->story->tell("event", x->story_line, out_event->data, events->data.end - 1,
                              "%s id=%s", out_event->event, out_event->id);
    return 0;
}
