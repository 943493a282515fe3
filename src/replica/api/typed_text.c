/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/api/typed_text.h"

#include <ctype.h>
#include <endian.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/utf8.h"
#include "skein/error.h"
#include "skein/struct.h"

/* A longer string is no key, so a search does not undo its escapes. */
#define UNQUOTED_BYTES_MAX 1024

/* ---- characters ---- */

/* Controls, and the characters that are invisible or turn the direction of writing. */
static bool
is_hidden(uint32_t code)
{
    return code < ' ' || (code >= 0x7f && code < 0xa0) || code == 0x61c || code == 0xfeff ||
           (code >= 0x200b && code <= 0x200f) || (code >= 0x2028 && code <= 0x202e) ||
           (code >= 0x2060 && code <= 0x2069);
}

/* **Returns** the length of the character at @at. @out_escape is empty if it stands for itself. */
static size_t
next_character(const uint8_t *at, size_t left, char out_escape[8])
{
    size_t bytes = 1 + (at[0] >= 0xc0) + (at[0] >= 0xe0) + (at[0] >= 0xf0);
    if (bytes > left || !utf8_valid(at, bytes)) {
        snprintf(out_escape, 8, "\\udc%02x", at[0]);
        return 1;
    }
    uint32_t code = bytes == 1 ? at[0] : at[0] & 0x7fu >> bytes;
    for (size_t i = 1; i < bytes; i++)
        code = code << 6 | (at[i] & 0x3f);
    out_escape[0] = '\0';
    if (is_hidden(code))
        snprintf(out_escape, 8, "\\u%04x", (uint16_t)code);
    return bytes;
}

static void
put_escaped(struct typed_text *text, struct bytes raw, bool is_quoted)
{
    for (size_t at = 0; at < raw.count && !text->is_cut;) {
        char piece[8];
        size_t bytes = next_character(raw.data + at, raw.count - at, piece);
        if (is_quoted && (raw.data[at] == '"' || raw.data[at] == '\\'))
            snprintf(piece, sizeof(piece), "\\%c", raw.data[at]);
        else if (!piece[0])
            *(char *)mempcpy(piece, raw.data + at, bytes) = '\0';
        text->is_cut = text->count + strlen(piece) + sizeof("...") > text->capacity;
        char *end = stpcpy(text->data + text->count, text->is_cut ? "..." : piece);
        text->count = (size_t)(end - text->data);
        at += bytes;
    }
}

void
typed_text_put(struct typed_text *text, struct bytes raw)
{
    put_escaped(text, raw, false);
}

void
typed_text_word(struct typed_text *text, const char *word)
{
    put_escaped(text, bytes_borrow(word, strlen(word)), false);
}

/* ---- rows ---- */

static const char *
format_number(uint64_t number, bool is_negative, char out[24])
{
    snprintf(out, 24, "%s%" PRIu64, is_negative ? "-" : "", is_negative ? 0 - number : number);
    return out;
}

/* In a key, 255 follows each NUL of a text. */
static void
put_quoted(struct typed_text *text, const void *data, size_t count)
{
    const uint8_t *at = data, *end = at + count;
    typed_text_word(text, "\"");
    for (const uint8_t *nul; (nul = memmem(at, (size_t)(end - at), "\0\377", 2)); at = nul + 2)
        put_escaped(text, bytes_borrow(at, (size_t)(nul + 1 - at)), true);
    put_escaped(text, bytes_borrow(at, (size_t)(end - at)), true);
    typed_text_word(text, "\"");
}

void
typed_text_key(struct typed_text *text, struct bytes row_key)
{
    struct skein_bytes parts = skein_key_parts(bytes_to_public(row_key));
    const char *separator = "";
    char digits[24];
    typed_text_word(text, "[");
    for (struct skein_key_part part; skein_key_next(&parts, &part, NULL); separator = ", ") {
        typed_text_word(text, separator);
        if (part.text)
            put_quoted(text, part.text, part.bytes);
        else
            typed_text_word(text, format_number(part.number, part.is_negative, digits));
    }
    if (parts.count > 0) { /* the key was shortened, or is from before the service had types */
        typed_text_word(text, separator);
        size_t letter_bytes = parts.data[0] == 's' || parts.data[0] == 'S';
        put_quoted(text, parts.data + letter_bytes, parts.count - letter_bytes);
        typed_text_word(text, "...");
    }
    typed_text_word(text, "]");
}

bool
typed_next_row(struct wire_reader *in, struct table_change *out_change)
{
    struct table_change before = {0};
    for (; table_change_next(in, out_change); before = *out_change) {
        if (out_change->kind == TABLE_CHANGE_PUT)
            return true;
        if (out_change->kind == TABLE_CHANGE_REMOVAL && before.kind == TABLE_CHANGE_BEFORE) {
            out_change->value = before.value;
            return true;
        }
    }
    return false;
}

void
typed_text_row(struct typed_text *text, const struct table_change *change)
{
    const struct bytes key = change->key;
    typed_text_put(text, bytes_borrow(key.data, strnlen((const char *)key.data, key.count)));
    typed_text_word(text, " ");
    typed_text_key(text, key);
    typed_text_word(text, change->kind == TABLE_CHANGE_PUT ? " =" : " removed, was");
}

/* ---- requests ---- */

bool
typed_json_has(struct bytes json, bool (*matches)(const void *arg, struct bytes value),
               const void *arg)
{
    const char *text = (const char *)json.data;
    char unquoted[UNQUOTED_BYTES_MAX];
    for (size_t at = 0, end; at < json.count; at = end + 1) {
        for (end = at; end < json.count && text[end] && strchr("0123456789-+.eE", text[end]);)
            end++;
        struct bytes value = bytes_borrow(text + at, end - at);
        if (text[at] == '"') {
            for (end++; end < json.count && text[end] != '"';)
                end += text[end] == '\\' ? 2 : 1;
            if (end >= json.count || (end + 1 < json.count && text[end + 1] == ':'))
                continue;
            struct skein_json_value string = {text + at, end + 1 - at};
            value = bytes_borrow(string.text + 1, string.bytes - 2);
            if (string.bytes <= sizeof(unquoted) &&
                skein_json_parse(string.text, string.bytes, &string) >= 0)
                value = bytes_borrow(unquoted, skein_json_unquote(string, unquoted));
        } else if (end == at || text[at] == 'e') { /* true and false end in that letter */
            continue;
        }
        if (matches(arg, value))
            return true;
    }
    return false;
}

static bool
is_same(const void *other, struct bytes value)
{
    return skein_bytes_equal(bytes_to_public(*(const struct bytes *)other), bytes_to_public(value));
}

/* A request does not say which type its routing key has. A number has 8 bytes, which are hardly
 * ever printable, and a text that is not printable occurs among the request's values too. */
static bool
is_routed_by_number(const struct typed_request *request)
{
    char buffer[64];
    struct typed_text *text = TYPED_TEXT(buffer);
    if (request->key.count != sizeof(uint64_t))
        return false;
    typed_text_put(text, request->key);
    return text->count != request->key.count &&
           !typed_json_has(request->value, is_same, &request->key);
}

bool
typed_request_parse(struct bytes bytes, struct typed_request *out)
{
    const struct skein_bytes json = skein_key_skip(bytes.data, bytes.count);
    struct skein_json_value outer, item = {0};
    const void *key;
    size_t key_bytes = skein_key_of_request(bytes.data, bytes.count, &key);
    *out = (struct typed_request){.name = bytes, .key = {.data = key, .count = key_bytes}};
    if (bytes.count == strlen("timer") && memcmp(bytes.data, "timer", bytes.count) == 0)
        return true;
    if (skein_json_parse((const char *)json.data, json.count, &outer) < 0 || outer.text[0] != '{' ||
        !skein_json_next(outer, &item))
        return false;
    out->name = bytes_borrow(item.text + 1, item.bytes - 2);
    skein_json_next(outer, &item);
    out->value = bytes_borrow(item.text, item.bytes);
    if (is_routed_by_number(out)) {
        uint64_t number = be64toh(wire_load(out->key.data, sizeof(number)));
        format_number(number, out->key.data[0] == 0xff, out->digits);
        out->key = bytes_borrow(out->digits, strlen(out->digits));
    } else if (key_bytes == 1 && out->key.data[0] == 0) { /* this routes an empty text */
        out->key.count = 0;
    }
    return !skein_json_next(outer, &item);
}

void
typed_text_request(struct typed_text *text, const struct typed_request *request)
{
    typed_text_put(text, request->name);
    if (!request->key.data)
        return;
    typed_text_word(text, " ");
    if (request->digits[0])
        typed_text_word(text, request->digits);
    else
        put_quoted(text, request->key.data, request->key.count);
}

/* ---- refusals ---- */

/* Removes @name and the integer after it from @text. **Returns** whether they were there. */
static bool
take_number(struct bytes *text, const char *name, int *out_number)
{
    size_t at = strlen(name);
    if (text->count <= at || memcmp(text->data, name, at) != 0)
        return false;
    const bool is_negative = text->data[at] == '-';
    int number = 0;
    for (at += is_negative; at < text->count && isdigit(text->data[at]) && number < 1000000; at++)
        number = number * 10 + (text->data[at] - '0');
    *out_number = is_negative ? -number : number;
    *text = bytes_borrow(text->data + at, text->count - at);
    return true;
}

/* A failed message keeps only the beginning of a refusal, which no parser of JSON would accept.
 * Both languages write its fields in this order. */
bool
typed_text_refusal(struct typed_text *text, struct bytes reply)
{
    static const char opening[] = ",\"text\":\"";
    int code, status;
    if (!take_number(&reply, "!{\"code\":", &code) ||
        !take_number(&reply, ",\"status\":", &status) || reply.count < strlen(opening) ||
        memcmp(reply.data, opening, strlen(opening)) != 0)
        return false;
    const uint8_t *first = reply.data + strlen(opening), *end = reply.data + reply.count, *at;
    /* The escapes of controls stay, because the text would get them anyway. */
    for (at = first; at < end && *at != '"'; at++) {
        if (*at == '\\' && at + 1 < end && (at[1] == '"' || at[1] == '\\')) {
            typed_text_put(text, bytes_borrow(first, (size_t)(at - first)));
            first = ++at;
        }
    }
    typed_text_put(text, bytes_borrow(first, (size_t)(at - first)));
    char digits[24];
    snprintf(digits, sizeof(digits), "status %d", status);
    typed_text_word(text, at < end ? " (" : "... (");
    typed_text_word(text, status != 0 ? digits : skein_error_name(code));
    typed_text_word(text, ")");
    return true;
}
