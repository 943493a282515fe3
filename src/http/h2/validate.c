/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a request or response is well formed (RFC 9113, section 8). nghttp2 can do that
 * too, but versions 1.67 and 1.68 answer a malformed message by ending its whole connection. Behind
 * a proxy, one client could then end the requests of all others.
 */
#include <string.h>

#include "http/h2/session.h"

/* The bits of h2_validation.seen. */
enum {
    SEEN_METHOD = 1 << 0,
    SEEN_SCHEME = 1 << 1,
    SEEN_PATH = 1 << 2,
    SEEN_AUTHORITY = 1 << 3,
    SEEN_STATUS = 1 << 4,
    SEEN_HOST = 1 << 5,
    SEEN_LENGTH = 1 << 6,
    SEEN_REGULAR = 1 << 7, /* a field that is not a pseudo-header */
    SEEN_CONNECT = 1 << 8,
    SEEN_OPTIONS = 1 << 9,
    SEEN_WEB_SCHEME = 1 << 10, /* http or https */
    SEEN_ABSOLUTE_PATH = 1 << 11,
    SEEN_ASTERISK = 1 << 12,
};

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

static bool
accepts_request_pseudo_header(struct h2_validation *validation, const char *name, size_t name_bytes,
                              const char *value, size_t value_bytes)
{
    const uint8_t *raw = (const uint8_t *)value;
    if (IS(name, ":method")) {
        if (IS(value, "CONNECT"))
            validation->seen |= SEEN_CONNECT;
        else if (IS(value, "OPTIONS"))
            validation->seen |= SEEN_OPTIONS;
        return is_first(validation, SEEN_METHOD) && nghttp2_check_method(raw, value_bytes);
    }
    if (IS(name, ":path")) {
        if (value[0] == '/')
            validation->seen |= SEEN_ABSOLUTE_PATH;
        else if (IS(value, "*"))
            validation->seen |= SEEN_ASTERISK;
        return is_first(validation, SEEN_PATH) && nghttp2_check_path(raw, value_bytes);
    }
    if (IS(name, ":scheme")) {
        if (http_same(value, "https") || http_same(value, "http"))
            validation->seen |= SEEN_WEB_SCHEME;
        return is_first(validation, SEEN_SCHEME) && is_scheme(value, value_bytes);
    }
    return IS(name, ":authority") && is_first(validation, SEEN_AUTHORITY) &&
           nghttp2_check_authority(raw, value_bytes);
}

static bool
accepts_pseudo_header(struct h2_stream *stream, const char *name, size_t name_bytes,
                      const char *value, size_t value_bytes)
{
    struct h2_validation *validation = &stream->validation;
    if (value_bytes == 0 || (validation->seen & SEEN_REGULAR) || stream->head_received)
        return false;
    if (stream->x.front)
        return accepts_request_pseudo_header(validation, name, name_bytes, value, value_bytes);
    uint64_t status;
    if (!IS(name, ":status") || !is_first(validation, SEEN_STATUS) || value_bytes != 3 ||
        !http_parse_length(value, &status) || status < 100 || status == 101)
        return false;
    stream->status = (int)status;
    return true;
}

static bool
accepts_length(struct h2_stream *stream, const char *value)
{
    struct h2_validation *validation = &stream->validation;
    uint64_t length;
    if (!is_first(validation, SEEN_LENGTH) || !http_parse_length(value, &length) ||
        length > INT64_MAX)
        return false;
    if (stream->head_received) /* a trailer does not frame the message */
        return true;
    validation->has_length = true;
    validation->missing_bytes = length;
    return stream->x.front || (stream->status >= 200 && (stream->status != 204 || length == 0));
}

bool
h2_validate_field(struct h2_stream *stream, const char *name, size_t name_bytes, const char *value,
                  size_t value_bytes)
{
    const uint8_t *raw = (const uint8_t *)value;
    if (name_bytes > 0 && name[0] == ':')
        return accepts_pseudo_header(stream, name, name_bytes, value, value_bytes);
    stream->validation.seen |= SEEN_REGULAR;
    if (!nghttp2_check_header_name((const uint8_t *)name, name_bytes))
        return false;
    /* A client tolerates white space around a value, because some servers send it. */
    if (stream->x.front ? !nghttp2_check_header_value_rfc9113(raw, value_bytes)
                        : !nghttp2_check_header_value(raw, value_bytes))
        return false;
    if (IS(name, "content-length"))
        return accepts_length(stream, value);
    if (IS(name, "host") && stream->x.front)
        return is_first(&stream->validation, SEEN_HOST) && value_bytes > 0 &&
               nghttp2_check_authority(raw, value_bytes);
    if (IS(name, "te"))
        return http_same(value, "trailers");
    return !IS(name, "connection") && !IS(name, "keep-alive") && !IS(name, "proxy-connection") &&
           !IS(name, "transfer-encoding") && !IS(name, "upgrade");
}

static bool
is_whole_request(unsigned seen)
{
    const unsigned required = SEEN_METHOD | SEEN_SCHEME | SEEN_PATH;
    if (seen & SEEN_CONNECT)
        return (seen & SEEN_AUTHORITY) && !(seen & (SEEN_SCHEME | SEEN_PATH));
    if ((seen & required) != required || !(seen & (SEEN_AUTHORITY | SEEN_HOST)))
        return false;
    if (!(seen & SEEN_WEB_SCHEME) || (seen & SEEN_ABSOLUTE_PATH))
        return true;
    return (seen & SEEN_ASTERISK) && (seen & SEEN_OPTIONS);
}

bool
h2_validate_block(struct h2_stream *stream, bool ends_stream)
{
    struct h2_validation *validation = &stream->validation;
    unsigned seen = validation->seen;
    validation->seen = 0;
    if (stream->head_received)
        return ends_stream;
    if (stream->x.front)
        return is_whole_request(seen);
    if (!(seen & SEEN_STATUS))
        return false;
    if (stream->status < 200)
        return !ends_stream;
    if (stream->x.is_head || !http_status_has_body(stream->status)) {
        validation->has_length = true;
        validation->missing_bytes = 0;
    }
    return true;
}

bool
h2_validate_data(struct h2_stream *stream, size_t count)
{
    struct h2_validation *validation = &stream->validation;
    if (!stream->head_received || (validation->has_length && count > validation->missing_bytes))
        return false;
    if (validation->has_length)
        validation->missing_bytes -= count;
    return true;
}

bool
h2_validate_end(const struct h2_stream *stream)
{
    return stream->validation.missing_bytes == 0;
}
