/* SPDX-License-Identifier: Apache-2.0 */
/* Sending multipart/form-data (RFC 7578). */
#include <inttypes.h>
#include <stdio.h>

#include "base/usage.h"
#include "http/exchange.h"
#include "skein/http_form.h"

#define TYPE "multipart/form-data; boundary="
#define FIXED_BYTES_MAX 160 /* of a part's head, with its delimiter */

/* The content is not searched for the boundary; 128 random bits do not occur by chance. */
void
skein_http_multipart_writer_init(struct skein_http_multipart_writer *writer)
{
    USAGE_NOT_NULL(writer);
    uint64_t high = skein_random(), low = skein_random();
    writer->has_part = false;
    snprintf(writer->content_type, sizeof(writer->content_type), TYPE "%016" PRIx64 "%016" PRIx64,
             high, low);
}

static void
put_text(struct http_buffer *out, const char *text)
{
    http_buffer_put(out, text, strlen(text));
}

/* It takes up to three bytes for each. Receivers differ on a backslash, so it is encoded too. */
static void
put_quoted(struct http_buffer *out, const char *text)
{
    put_text(out, "\"");
    for (const unsigned char *c = (const unsigned char *)text; *c; c++) {
        char piece[4];
        bool is_plain = *c >= ' ' && *c != 0x7f && *c != '"' && *c != '\\';
        snprintf(piece, sizeof(piece), is_plain ? "%c" : "%%%02X", *c);
        put_text(out, piece);
    }
    put_text(out, "\"");
}

int
skein_http_multipart_add(struct skein_http_exchange *x, struct skein_http_multipart_writer *writer,
                         const struct skein_http_part *part, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    USAGE_INITIALIZED(writer, content_type[0], "skein_http_multipart_writer_init");
    const char *type = part->content_type;
    size_t type_bytes = type ? strlen(type) : 0;
    if (!part->name || (type && http_value_span(type, type_bytes) != type_bytes))
        return -SKEIN_EINVALID;
    struct http_buffer head = {0};
    size_t name_bytes = strlen(part->name) + (part->filename ? strlen(part->filename) : 0);
    int rc = http_buffer_reserve(&head, x->budget, FIXED_BYTES_MAX + 3 * name_bytes + type_bytes);
    if (rc < 0)
        return rc;
    put_text(&head, writer->has_part ? "\r\n--" : "--");
    put_text(&head, writer->content_type + strlen(TYPE));
    put_text(&head, "\r\nContent-Disposition: form-data; name=");
    put_quoted(&head, part->name);
    if (part->filename) {
        put_text(&head, "; filename=");
        put_quoted(&head, part->filename);
    }
    if (type) {
        put_text(&head, "\r\nContent-Type: ");
        put_text(&head, type);
    }
    put_text(&head, "\r\n\r\n");
    writer->has_part = true;
    rc = skein_http_write(x, head.data, head.end, deadline_ns);
    http_buffer_deinit(&head, x->budget);
    return rc;
}

int
skein_http_multipart_end(struct skein_http_exchange *x,
                         const struct skein_http_multipart_writer *writer, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    USAGE_INITIALIZED(writer, content_type[0], "skein_http_multipart_writer_init");
    char text[sizeof(writer->content_type) + 8];
    int bytes = snprintf(text, sizeof(text), "%s--%s--\r\n", writer->has_part ? "\r\n" : "",
                         writer->content_type + strlen(TYPE));
    return skein_http_end(x, text, (size_t)bytes, deadline_ns);
}
