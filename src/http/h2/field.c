/* SPDX-License-Identifier: Apache-2.0 */
/* Checks each field that arrives, and stores it in its stream's exchange. Usual text is recognized
 * quickly (http/scan.h), and nghttp2's exact checks decide on the rest. */
#include "base/copy.h"
#include "http/h2/session.h"
#include "http/memory.h"
#include "http/scan.h"

/* Each field counts this much more toward the size of a header block (RFC 9113, section 6.5.2). */
#define FIELD_OVERHEAD_BYTES 32

enum h2_field {
    H2_FIELD_MALFORMED,
    /* The pseudo-headers. A scheme or a status is not stored. */
    H2_FIELD_UNSTORED,
    H2_FIELD_METHOD,
    H2_FIELD_PATH,
    H2_FIELD_AUTHORITY,
    /* The regular fields. The kinds after the first concern Skein itself. */
    H2_FIELD_REGULAR,
    H2_FIELD_LENGTH,
    H2_FIELD_EXPECT,
    H2_FIELD_HOST,
    H2_FIELD_COOKIE,
};

/* ---- checking ---- */

#define IS(text, literal) \
    (text##_bytes == sizeof(literal) - 1 && memcmp(text, literal, sizeof(literal) - 1) == 0)

static bool
is_first(struct h2_validation *validation, unsigned bit)
{
    bool was_seen = validation->seen & bit;
    validation->seen |= bit;
    return !was_seen;
}

/* See RFC 3986, section 3.1. */
static bool
is_scheme(const char *value, size_t value_bytes)
{
    for (size_t i = 0; i < value_bytes; i++) {
        char c = value[i], lower = (char)(c | 0x20);
        bool may_follow = (c >= '0' && c <= '9') || c == '+' || c == '-' || c == '.';
        if ((lower < 'a' || lower > 'z') && (i == 0 || !may_follow))
            return false;
    }
    return true;
}

static enum h2_field
kind_if(bool is_valid, enum h2_field kind)
{
    return is_valid ? kind : H2_FIELD_MALFORMED;
}

static bool
accepts_method(struct h2_validation *validation, const char *value, size_t value_bytes)
{
    if (IS(value, "GET") || IS(value, "POST"))
        return true;
    if (IS(value, "CONNECT"))
        validation->seen |= H2_SEEN_CONNECT;
    else if (IS(value, "OPTIONS"))
        validation->seen |= H2_SEEN_OPTIONS;
    return nghttp2_check_method((const uint8_t *)value, value_bytes);
}

static bool
accepts_path(struct h2_validation *validation, const char *value, size_t value_bytes)
{
    if (value[0] == '/')
        validation->seen |= H2_SEEN_ABSOLUTE_PATH;
    else if (IS(value, "*"))
        validation->seen |= H2_SEEN_ASTERISK;
    return http_is_usual(value, value_bytes, HTTP_USUAL_PATH) ||
           nghttp2_check_path((const uint8_t *)value, value_bytes);
}

static bool
accepts_scheme(struct h2_validation *validation, const char *value, size_t value_bytes)
{
    if (IS(value, "https") || IS(value, "http") || http_same(value, "https") ||
        http_same(value, "http")) {
        validation->seen |= H2_SEEN_WEB_SCHEME;
        return true;
    }
    return is_scheme(value, value_bytes);
}

static bool
is_authority(const char *value, size_t value_bytes)
{
    return http_is_usual(value, value_bytes, HTTP_USUAL_AUTHORITY) ||
           nghttp2_check_authority((const uint8_t *)value, value_bytes);
}

static enum h2_field
judge_request_pseudo_header(struct h2_validation *v, const char *name, size_t name_bytes,
                            const char *value, size_t value_bytes)
{
    if (IS(name, ":method"))
        return kind_if(is_first(v, H2_SEEN_METHOD) && accepts_method(v, value, value_bytes),
                       H2_FIELD_METHOD);
    if (IS(name, ":scheme"))
        return kind_if(is_first(v, H2_SEEN_SCHEME) && accepts_scheme(v, value, value_bytes),
                       H2_FIELD_UNSTORED);
    if (IS(name, ":path"))
        return kind_if(is_first(v, H2_SEEN_PATH) && accepts_path(v, value, value_bytes),
                       H2_FIELD_PATH);
    return kind_if(IS(name, ":authority") && is_first(v, H2_SEEN_AUTHORITY) &&
                       is_authority(value, value_bytes),
                   H2_FIELD_AUTHORITY);
}

static bool
accepts_status(struct h2_stream *stream, const char *value, size_t value_bytes)
{
    uint64_t status;
    if (!is_first(&stream->validation, H2_SEEN_STATUS) || value_bytes != 3 ||
        !http_parse_length(value, &status) || status < 100 || status == 101)
        return false;
    stream->status = (int)status;
    return true;
}

static enum h2_field
judge_pseudo_header(struct h2_stream *stream, const char *name, size_t name_bytes,
                    const char *value, size_t value_bytes)
{
    struct h2_validation *validation = &stream->validation;
    if (value_bytes == 0 || (validation->seen & H2_SEEN_REGULAR) || stream->head_received)
        return H2_FIELD_MALFORMED;
    if (stream->x.front)
        return judge_request_pseudo_header(validation, name, name_bytes, value, value_bytes);
    return kind_if(IS(name, ":status") && accepts_status(stream, value, value_bytes),
                   H2_FIELD_UNSTORED);
}

static bool
accepts_length(struct h2_stream *stream, const char *value)
{
    struct h2_validation *validation = &stream->validation;
    uint64_t length;
    if (!is_first(validation, H2_SEEN_LENGTH) || !http_parse_length(value, &length) ||
        length > INT64_MAX)
        return false;
    if (stream->head_received) /* a trailer does not frame the message */
        return true;
    validation->has_length = true;
    validation->missing_bytes = length;
    return stream->x.front || (stream->status >= 200 && (stream->status != 204 || length == 0));
}

static bool
accepts_value(const struct h2_stream *stream, const char *value, size_t value_bytes)
{
    const uint8_t *raw = (const uint8_t *)value;
    if (http_is_usual(value, value_bytes, HTTP_USUAL_VALUE) && value[0] != ' ' &&
        value[value_bytes - 1] != ' ')
        return true;
    /* A client tolerates white space around a value, because some servers send it. */
    return stream->x.front ? nghttp2_check_header_value_rfc9113(raw, value_bytes)
                           : nghttp2_check_header_value(raw, value_bytes);
}

/* The switch spares most names all comparisons. */
static enum h2_field
judge_by_name(struct h2_stream *stream, const char *name, size_t name_bytes, const char *value,
              size_t value_bytes)
{
    switch (name_bytes) {
    case sizeof("te") - 1:
        return kind_if(!IS(name, "te") || http_same(value, "trailers"), H2_FIELD_REGULAR);
    case sizeof("host") - 1:
        if (!IS(name, "host") || !stream->x.front)
            return H2_FIELD_REGULAR;
        return kind_if(is_first(&stream->validation, H2_SEEN_HOST) && value_bytes > 0 &&
                           is_authority(value, value_bytes),
                       H2_FIELD_HOST);
    case sizeof("cookie") - 1:
        if (IS(name, "cookie"))
            return H2_FIELD_COOKIE;
        return IS(name, "expect") && stream->x.front ? H2_FIELD_EXPECT : H2_FIELD_REGULAR;
    case sizeof("upgrade") - 1:
        return kind_if(!IS(name, "upgrade"), H2_FIELD_REGULAR);
    case sizeof("connection") - 1:
        return kind_if(!IS(name, "connection") && !IS(name, "keep-alive"), H2_FIELD_REGULAR);
    case sizeof("content-length") - 1:
        if (!IS(name, "content-length"))
            return H2_FIELD_REGULAR;
        return kind_if(accepts_length(stream, value), H2_FIELD_LENGTH);
    case sizeof("proxy-connection") - 1:
        return kind_if(!IS(name, "proxy-connection"), H2_FIELD_REGULAR);
    case sizeof("transfer-encoding") - 1:
        return kind_if(!IS(name, "transfer-encoding"), H2_FIELD_REGULAR);
    default:
        return H2_FIELD_REGULAR;
    }
}

static enum h2_field
judge_field(struct h2_stream *stream, const char *name, size_t name_bytes, const char *value,
            size_t value_bytes)
{
    if (name[0] == ':')
        return judge_pseudo_header(stream, name, name_bytes, value, value_bytes);
    stream->validation.seen |= H2_SEEN_REGULAR;
    bool has_valid_name = http_is_usual(name, name_bytes, HTTP_USUAL_NAME) ||
                          nghttp2_check_header_name((const uint8_t *)name, name_bytes);
    if (!has_valid_name || !accepts_value(stream, value, value_bytes))
        return H2_FIELD_MALFORMED;
    return judge_by_name(stream, name, name_bytes, value, value_bytes);
}

/* ---- storing ---- */

static int
take_pseudo_header(struct skein_http_exchange *x, enum h2_field kind, const char *value,
                   size_t value_bytes)
{
    if (kind == H2_FIELD_UNSTORED)
        return 0;
    char *copy = http_allocate(x, value_bytes + 1);
    if (!copy)
        return -SKEIN_ENOMEM;
    mem_copy(copy, value, value_bytes + 1);
    if (kind == H2_FIELD_METHOD) {
        x->method = copy;
        x->is_head = value_bytes == 4 && memcmp(value, "HEAD", 4) == 0;
    } else if (kind == H2_FIELD_PATH) {
        x->target = copy;
    } else {
        x->authority = copy;
    }
    return 0;
}

static int
take_field(struct h2_stream *stream, enum h2_field kind, const char *name, size_t name_bytes,
           const char *value, size_t value_bytes)
{
    struct skein_http_exchange *x = &stream->x;
    if (kind < H2_FIELD_REGULAR)
        return take_pseudo_header(x, kind, value, value_bytes);
    char *name_copy = http_allocate(x, name_bytes + value_bytes + 2);
    if (!name_copy)
        return -SKEIN_ENOMEM;
    char *copy = name_copy + name_bytes + 1;
    mem_copy(name_copy, name, name_bytes + 1);
    mem_copy(copy, value, value_bytes + 1);
    if (stream->head_received)
        return http_fields_add(x, &x->in.trailers, name_copy, copy);
    if (kind == H2_FIELD_COOKIE)
        stream->cookie_count++;
    else if (kind == H2_FIELD_LENGTH)
        (void)http_parse_length(copy, &x->in.length);
    else if (kind == H2_FIELD_EXPECT)
        x->in.wants_continue = http_same(copy, "100-continue");
    else if (kind == H2_FIELD_HOST && !x->authority[0])
        x->authority = copy;
    return http_fields_push(x, &x->in.headers, name_copy, copy);
}

int
h2_on_field(nghttp2_session *ng, const nghttp2_frame *frame, const uint8_t *name, size_t name_bytes,
            const uint8_t *value, size_t value_bytes, uint8_t flags, void *arg)
{
    struct h2_session *session = arg;
    struct h2_stream *stream = h2_find_stream(arg, frame->hd.stream_id);
    if (!stream)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    stream->head_bytes += name_bytes + value_bytes + FIELD_OVERHEAD_BYTES;
    if (stream->head_bytes / H2_DECODED_HEAD_FACTOR > session->limits.head_bytes_max) {
        h2_note_refusal(session, "its headers are far larger than head_bytes_max");
        h2_stream_reset(stream, NGHTTP2_ENHANCE_YOUR_CALM, -SKEIN_ETOOBIG);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    enum h2_field kind =
        judge_field(stream, (const char *)name, name_bytes, (const char *)value, value_bytes);
    if (kind == H2_FIELD_MALFORMED) {
        h2_reject_malformed(stream);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (stream->head_bytes > session->limits.head_bytes_max)
        stream->refusal = -SKEIN_ETOOBIG;
    if (stream->refusal == 0)
        stream->refusal = take_field(stream, kind, (const char *)name, name_bytes,
                                     (const char *)value, value_bytes);
    return 0;
}
