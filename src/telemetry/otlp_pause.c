/* SPDX-License-Identifier: Apache-2.0 */
/* What a collector's answer says: how long it wants to be left alone ("Throttling" in OTLP), and
 * what it has rejected ("Partial Success"). */
#include <stdio.h>

#include "base/text/base64.h"
#include "base/units.h"
#include "http/text.h"
#include "telemetry/otlp.h"

#define PAUSE_S_MAX 3600

/* A date is compared with the collector's own clock, where the response shows it. */
static bool
read_retry_after(const struct skein_http_exchange *x, uint64_t *out_seconds)
{
    const char *after = skein_http_header(x, "retry-after"), *date = skein_http_header(x, "date");
    uint64_t then_s, now_s;
    if (!after || !http_parse_date(after, &then_s))
        return after && http_parse_length(after, out_seconds);
    if (!date || !http_parse_date(date, &now_s))
        now_s = skein_wall_ns() / SECOND_NS;
    *out_seconds = then_s > now_s ? then_s - now_s : 0;
    return true;
}

/* ---- protobuf ---- */

struct field {
    uint64_t integer;           /* of a varint */
    struct wire_reader content; /* of a string or message */
};

static bool
get_varint(struct wire_reader *in, uint64_t *out_value)
{
    *out_value = 0;
    for (unsigned shift = 0; shift < 64 && wire_left(in) > 0; shift += 7) {
        uint8_t byte = wire_get_u8(in);
        *out_value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return true;
    }
    return false;
}

/* Finds the next field called @number. These messages have no fields of a fixed size. */
static bool
find_field(struct wire_reader *in, uint64_t number, struct field *out)
{
    for (uint64_t tag; get_varint(in, &tag) && get_varint(in, &out->integer);) {
        bool has_content = (tag & 7) == 2;
        size_t bytes = has_content ? out->integer : 0;
        if (has_content ? out->integer > wire_left(in) : (tag & 7) != 0)
            return false;
        out->content = wire_reader_of(wire_get_raw(in, bytes), bytes);
        if (tag >> 3 == number)
            return true;
    }
    return false;
}

/* A field that is absent is zero or empty. */
static struct field
field_of(struct wire_reader message, uint64_t number)
{
    struct field field;
    return find_field(&message, number, &field) ? field : (struct field){0};
}

/* Status {3: Any {1: type, 2: RetryInfo {1: Duration {1: seconds, 2: nanos}}}} */
static bool
read_retry_info(const struct skein_http_exchange *x, uint64_t *out_seconds, uint64_t *out_nanos)
{
    static const char name[] = "grpc-status-details-bin", type[] = "/google.rpc.RetryInfo";
    const char *text = skein_http_trailer(x, name);
    text = text ? text : skein_http_header(x, name);
    if (!text)
        return false;
    uint8_t *data = mem_alloc(strlen(text));
    ssize_t bytes = base64_decode(text, strlen(text), data, strlen(text));
    struct wire_reader status = wire_reader_of(data, bytes > 0 ? (size_t)bytes : 0);
    bool found = false;
    for (struct field any; !found && find_field(&status, 3, &any);) {
        struct wire_reader url = field_of(any.content, 1).content;
        size_t url_bytes = wire_left(&url);
        const uint8_t *url_text = url_bytes ? wire_get_raw(&url, url_bytes) : NULL;
        found = url_text && memmem(url_text, url_bytes, type, strlen(type));
        struct wire_reader duration = field_of(field_of(any.content, 2).content, 1).content;
        *out_seconds = field_of(duration, 1).integer;
        *out_nanos = field_of(duration, 2).integer % SECOND_NS;
    }
    mem_free(data);
    return found;
}

bool
otlp_asked_pause(const struct skein_http_exchange *x, uint64_t *out_pause_ns)
{
    uint64_t seconds = 0, nanos = 0;
    bool asked = read_retry_after(x, &seconds) || read_retry_info(x, &seconds, &nanos);
    *out_pause_ns = (seconds < PAUSE_S_MAX ? seconds : PAUSE_S_MAX) * SECOND_NS + nanos;
    return asked;
}

/* Response {1: PartialSuccess {1: the rejected spans or data points, 2: message}} */
uint64_t
otlp_rejected_count(const void *response, size_t bytes, char *out_why, size_t why_bytes)
{
    struct wire_reader partial = field_of(wire_reader_of(response, bytes), 1).content;
    struct wire_reader why = field_of(partial, 2).content;
    size_t count = wire_left(&why);
    snprintf(out_why, why_bytes, "%.*s", (int)count,
             count ? (const char *)wire_get_raw(&why, count) : "");
    return field_of(partial, 1).integer;
}
