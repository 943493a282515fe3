/* SPDX-License-Identifier: Apache-2.0 */
/* The traceparent header of W3C Trace Context, section 3.2: version-trace-parent-flags. */
#include <string.h>

#include "core/trace/trace.h"

static const char digits[] = "0123456789abcdef";

bool
trace_is_valid(const struct skein_trace_context *context)
{
    static const uint8_t zeros[sizeof(context->trace_id)];
    return memcmp(context->trace_id, zeros, sizeof(context->trace_id)) != 0 &&
           memcmp(context->span_id, zeros, sizeof(context->span_id)) != 0;
}

/* Read @count bytes in lower-case hex, and step over the character after them. */
static bool
take_field(const char **at, uint8_t *out, size_t count)
{
    if (strspn(*at, digits) != 2 * count)
        return false;
    for (size_t i = 0; i < count; i++, *at += 2)
        out[i] = (uint8_t)((strchr(digits, (*at)[0]) - digits) << 4 |
                           (strchr(digits, (*at)[1]) - digits));
    return *(*at)++ == '-';
}

int
skein_trace_parse(const char *text, struct skein_trace_context *out_context)
{
    struct skein_trace_context context = {0};
    const char *at = text;
    uint8_t version;
    if (!take_field(&at, &version, 1) || version == 0xff ||
        !take_field(&at, context.trace_id, sizeof(context.trace_id)) ||
        !take_field(&at, context.span_id, sizeof(context.span_id)) || strspn(at, digits) != 2)
        return -SKEIN_EINVALID;
    /*
     * Accept further fields after the flags, except in version 0, since later versions of the
     * header may add some.
     */
    bool has_more = take_field(&at, &context.flags, 1);
    if ((has_more ? version == 0 : at[-1] != '\0') || !trace_is_valid(&context))
        return -SKEIN_EINVALID;
    *out_context = context;
    return 0;
}

static char *
put_field(char *to, const uint8_t *bytes, size_t count)
{
    *to++ = '-';
    for (size_t i = 0; i < count; i++) {
        *to++ = digits[bytes[i] >> 4];
        *to++ = digits[bytes[i] & 15];
    }
    return to;
}

const char *
skein_trace_format(const struct skein_trace_context *context, char out[SKEIN_TRACE_TEXT_BYTES])
{
    out[0] = out[1] = '0';
    char *to = put_field(out + 2, context->trace_id, sizeof(context->trace_id));
    to = put_field(to, context->span_id, sizeof(context->span_id));
    *put_field(to, &context->flags, 1) = '\0';
    return out;
}
