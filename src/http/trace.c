/* SPDX-License-Identifier: Apache-2.0 */
#include "http/trace.h"

#include <stdio.h>
#include <string.h>

#include "http/text.h"
#include "http/url.h"

#define STATE_ENTRY_COUNT_MAX 32
#define STATE_PART_BYTES_MAX 256

/*
 * Appends the entries of @list that fit to @state. W3C Trace Context has a long list truncated at
 * its end, where the oldest entries are, and only by whole entries.
 */
static void
append_state(char state[HTTP_TRACE_STATE_BYTES_MAX + 1], const char *list)
{
    size_t used = strlen(state), bytes = strlen(list);
    if (used + (used > 0) + bytes > HTTP_TRACE_STATE_BYTES_MAX) {
        bytes =
            used < HTTP_TRACE_STATE_BYTES_MAX ? HTTP_TRACE_STATE_BYTES_MAX - used - (used > 0) : 0;
        while (bytes > 0 && list[bytes] != ',')
            bytes--;
        while (bytes > 0 && strchr(" \t,", list[bytes - 1]))
            bytes--;
    }
    if (bytes > 0)
        sprintf(state + used, "%s%.*s", used ? "," : "", (int)bytes, list);
}

/* Checks the grammar of W3C Trace Context, section 3.3. Empty entries are allowed. */
static bool
is_valid_state(const char *list, unsigned *entry_count)
{
    static const char key_bytes[] = "_-*/@abcdefghijklmnopqrstuvwxyz0123456789";
    for (const char *at = list; *(at += strspn(at, ", \t"));) {
        size_t key = strspn(at, key_bytes), value = 0;
        if (key == 0 || key > STATE_PART_BYTES_MAX || strchr("_-*/@", *at) || at[key] != '=')
            return false;
        at += key + 1;
        while (at[value] >= ' ' && at[value] <= '~' && at[value] != ',' && at[value] != '=')
            value++;
        const char *next = at + value + strspn(at + value, " \t");
        while (value > 0 && at[value - 1] == ' ')
            value--;
        if (value == 0 || value > STATE_PART_BYTES_MAX || (*next && *next != ',') ||
            ++*entry_count > STATE_ENTRY_COUNT_MAX)
            return false;
        at = next;
    }
    return true;
}

/* Two traceparent headers are invalid, and several tracestate headers form one list. */
bool
http_trace_read_headers(const struct skein_http_exchange *x, struct skein_trace_context *out_parent,
                        char out_state[HTTP_TRACE_STATE_BYTES_MAX + 1])
{
    const struct skein_http_field *fields;
    const char *parent = NULL;
    bool is_valid = true;
    unsigned entry_count = 0;
    size_t count = skein_http_headers(x, &fields);
    for (size_t i = 0; i < count; i++) {
        if (http_same(fields[i].name, "traceparent")) {
            parent = parent ? "" : fields[i].value;
        } else if (http_same(fields[i].name, "tracestate")) {
            is_valid = is_valid && is_valid_state(fields[i].value, &entry_count);
            append_state(out_state, fields[i].value);
        }
    }
    if (!is_valid)
        out_state[0] = '\0';
    return parent && skein_trace_parse(parent, out_parent) == 0;
}

static bool
is_known_method(const char *method)
{
    return method[strspn(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")] == '\0' &&
           http_list_find("GET,HEAD,POST,PUT,PATCH,DELETE,OPTIONS,TRACE,CONNECT", method);
}

/* A client must not be able to invent names of spans. */
static const char *
known_method(const char *method)
{
    return is_known_method(method) ? method : "HTTP";
}

static void
describe_server(struct skein_http_exchange *x)
{
    char text[HTTP_AUTHORITY_BYTES + 16];
    struct http_url url;
    const char *scheme = x->secure ? "https" : "http";
    skein_span_set_text(x->span, "url.scheme", scheme);
    snprintf(text, sizeof(text), "%s://%s", scheme, x->authority);
    if (!http_url_parse(text, &url))
        return;
    skein_span_set_text(x->span, "server.address", url.host);
    skein_span_set_number(x->span, "server.port", url.port);
}

static void
describe(struct skein_http_exchange *x, int failing_from)
{
    char text[16];
    bool is_known = is_known_method(x->method);
    if (!skein_span_is_recording(x->span))
        return;
    skein_span_set_text(x->span, "http.request.method", is_known ? x->method : "_OTHER");
    if (x->status)
        skein_span_set_number(x->span, "http.response.status_code", x->status);
    snprintf(text, sizeof(text), "%d", x->status);
    if (x->status == 0 || x->status >= failing_from)
        trace_fail(x->span, x->status ? text : "no response");
    /* The peer chooses these texts, so they come last, where they cannot crowd out others. */
    describe_server(x);
    if (!is_known)
        skein_span_set_text(x->span, "http.request.method_original", x->method);
}

void
http_trace_serve(struct skein_http_exchange *x, const char *(*serve)(struct skein_http_exchange *x))
{
    struct skein_trace_context parent;
    struct skein_span span;
    char state[HTTP_TRACE_STATE_BYTES_MAX + 1] = "", name[128];
    bool has_parent = http_trace_read_headers(x, &parent, state);
    skein_span_begin(&span, known_method(x->method), SKEIN_SPAN_SERVER,
                     has_parent ? &parent : NULL);
    span.state = has_parent && state[0] ? state : NULL;
    x->span = &span;
    const char *route = serve(x);
    if (skein_span_is_recording(&span)) {
        /* The RPC layer has given a call its own name. */
        if (route && strcmp(span.record->data.name, known_method(x->method)) == 0) {
            snprintf(name, sizeof(name), "%s %s", known_method(x->method), route);
            trace_rename(&span, name);
        }
        /* Neither the path nor the query is recorded, because they may name keys or hold secrets.
         */
        skein_span_set_text(&span, "http.route", route);
        if (x->aborted && x->blame == HTTP_BLAME_CLIENT)
            skein_span_set_text(&span, "skein.aborted_by", "client");
        else if (x->aborted)
            trace_fail(&span, "aborted");
        describe(x, 500);
    }
    x->span = NULL;
    skein_span_end(&span, 0);
}

int
http_trace_request(struct skein_http_exchange *x)
{
    char text[SKEIN_TRACE_TEXT_BYTES];
    if (!trace_current_span() || http_fields_find(&x->out.headers, "traceparent"))
        return 0;
    struct skein_span *span = skein_http_alloc(x, sizeof(*span));
    if (!span)
        return -SKEIN_ENOMEM;
    if (!trace_begin_detached(span, known_method(x->method), SKEIN_SPAN_CLIENT, NULL))
        return 0;
    x->span = span;
    int rc = skein_http_add_header(x, "traceparent", skein_trace_format(&span->context, text));
    if (rc == 0 && span->state)
        rc = skein_http_set_header(x, "tracestate", span->state);
    return rc;
}

void
http_trace_close(struct skein_http_exchange *x)
{
    describe(x, 400);
    skein_span_end(x->span, 0);
    x->span = NULL;
}
