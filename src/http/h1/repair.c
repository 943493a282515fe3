/* SPDX-License-Identifier: Apache-2.0 */
/* Repairs responses that violate RFC 9112, but that curl and browsers still accept. */
#include "http/h1/parse.h"

static bool
is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* Whether the line names a header that frames the body. @line ends in a line feed, which stops the
 * comparison. */
static bool
mentions_framing(const char *line)
{
    while (is_blank(*line))
        line++;
    const char *rest = http_skip_prefix(line, "content-length");
    if (!rest && !(rest = http_skip_prefix(line, "transfer-encoding")))
        return false;
    return *rest == ':' || is_blank(*rest);
}

/* Copies a field's value. Returns NULL if it has a NUL or a bare carriage return, at which other
 * parsers would end the line. */
static char *
copy_value(char *out, const char *at, const char *end)
{
    for (;; at++) {
        size_t valid_bytes = http_value_span(at, (size_t)(end - at));
        memmove(out, at, valid_bytes);
        out += valid_bytes;
        at += valid_bytes;
        if (at == end)
            break;
        if (*at == '\0' || *at == '\r')
            return NULL;
        *out++ = ' ';
    }
    *out++ = '\n';
    return out;
}

char *
h1_repair_fields(char *at, const char *end)
{
    char *out = at;
    bool in_field = false; /* the line before was kept, so a folded line continues it */
    for (char *next; out && (next = memchr(at, '\n', (size_t)(end - at))); at = next + 1) {
        const char *line_end = next > at && next[-1] == '\r' ? next - 1 : next;
        if (line_end == at) {
            *out++ = '\n';
            return out;
        }
        const char *name_end = at;
        while (http_token_chars[(uint8_t)*name_end])
            name_end++;
        const char *colon = name_end;
        while (is_blank(*colon))
            colon++;
        if ((name_end == at || *name_end != ':') && mentions_framing(at))
            return NULL;
        if (is_blank(*at) && in_field) {
            out[-1] = ' ';
            out = copy_value(out, colon, line_end);
        } else if ((in_field = name_end > at && *colon == ':')) {
            size_t name_bytes = (size_t)(name_end - at);
            memmove(out, at, name_bytes);
            out = copy_value(out + name_bytes, colon, line_end);
        }
    }
    return NULL;
}
