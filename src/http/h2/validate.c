/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a request or response is well formed (RFC 9113, section 8), and field.c does so
 * for each field. nghttp2 can do that too, but versions 1.67 and 1.68 answer a malformed message by
 * ending its whole connection. Behind a proxy, one client could then end the requests of all
 * others.
 */
#include "http/h2/session.h"

static bool
is_whole_request(unsigned seen)
{
    const unsigned required = H2_SEEN_METHOD | H2_SEEN_SCHEME | H2_SEEN_PATH;
    if (seen & H2_SEEN_CONNECT)
        return (seen & H2_SEEN_AUTHORITY) && !(seen & (H2_SEEN_SCHEME | H2_SEEN_PATH));
    if ((seen & required) != required || !(seen & (H2_SEEN_AUTHORITY | H2_SEEN_HOST)))
        return false;
    if (!(seen & H2_SEEN_WEB_SCHEME) || (seen & H2_SEEN_ABSOLUTE_PATH))
        return true;
    return (seen & H2_SEEN_ASTERISK) && (seen & H2_SEEN_OPTIONS);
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
    if (!(seen & H2_SEEN_STATUS))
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
