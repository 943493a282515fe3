/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/escape.h"

size_t
escape_json_next(const void *text, size_t count, unsigned style, char out[ESCAPE_JSON_BYTES])
{
    static const char special[] = "\"\\\n\r\t\b\f/", letters[] = "\"\\nrtbf/";
    const uint8_t *at = text;
    uint8_t byte = at[0];
    if (byte > '\\' && byte < 0x7f)
        return 0;
    size_t named_count = style & ESCAPE_JSON_CJSON ? 8 : style & ESCAPE_JSON_NAMED ? 5 : 2;
    const char *named = memchr(special, byte, named_count);
    if (named) {
        memcpy(out, (char[]){'\\', letters[named - special], '\0'}, 3);
        return 1;
    }
    bool is_c1 = (style & ESCAPE_JSON_C1) && byte == 0xc2 && count > 1 && at[1] >> 5 == 4;
    if (byte >= ' ' && byte != 0x7f && !is_c1 && !(byte > 0x7f && (style & ESCAPE_JSON_LATIN1)) &&
        !(byte == '<' && (style & ESCAPE_JSON_SCRIPT)))
        return 0;
    static const char hex[] = "0123456789abcdef";
    memcpy(stpcpy(out, "\\u00"), (char[]){hex[at[is_c1] >> 4], hex[at[is_c1] & 15], '\0'}, 3);
    return 1u + is_c1;
}

void
escape_json(const void *text, size_t count, unsigned style,
            void (*put)(void *arg, const char *piece, size_t count), void *arg)
{
    const char *from = count ? text : "";
    size_t copied = 0;
    put(arg, "\"", 1);
    for (size_t i = 0; i < count;) {
        char escape[ESCAPE_JSON_BYTES];
        size_t replaced = escape_json_next(from + i, count - i, style, escape);
        if (replaced) {
            put(arg, from + copied, i - copied);
            put(arg, escape, strlen(escape));
            copied = i + replaced;
        }
        i += replaced ? replaced : 1;
    }
    put(arg, from + copied, count - copied);
    put(arg, "\"", 1);
}

static void
put_file(void *file, const char *piece, size_t count)
{
    fwrite(piece, 1, count, file);
}

void
escape_json_to_file(FILE *file, const void *text, size_t count, unsigned style)
{
    escape_json(text, count, style, put_file, file);
}

static void
put_wire(void *out, const char *piece, size_t count)
{
    wire_put_raw(out, piece, count);
}

void
escape_json_to_wire(struct wire_writer *out, const void *text, size_t count, unsigned style)
{
    escape_json(text, count, style, put_wire, out);
}

const char *
escape_name(const void *name, size_t count, char *out, size_t out_bytes)
{
    const uint8_t *from = name;
    size_t at = 0, i = 0;
    skein_assert(out_bytes >= sizeof("\\xNN..."));
    for (; i < count && at + sizeof("\\xNN...") <= out_bytes; i++) {
        bool is_plain = from[i] >= ' ' && from[i] <= '~' && from[i] != '"' && from[i] != '\\';
        at += (size_t)snprintf(out + at, out_bytes - at, is_plain ? "%c" : "\\x%02x", from[i]);
    }
    snprintf(out + at, out_bytes - at, "%s", i < count ? "..." : "");
    return out;
}
