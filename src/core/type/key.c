/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of a typed service's rows and requests, for C, for C++ and for the operator's tools.
 *
 *     a row:      its table's name | 0 | parts, whose bytes sort as their values do
 *     a part:     'n' (negative) or 'p' | 8 bytes, big-endian
 *                 's' | text, with 0 as 0 255 | 0 1
 *     a request:  "LENGTH:KEY " if it is routed | {"NAME": VALUE}
 *
 * The part that routes a row has its letter in upper case. Its routing key is the part's content.
 * An empty routing key would give the row to every partition, so an empty text is routed by the 0
 * that ends it.
 */
#include "core/type/type.h"

#include <endian.h>

#include "base/mem.h"

/* **Returns** the length of the text @part, which is written only if that is at most @capacity. */
static __attribute__((noinline)) size_t
write_text(const struct skein_key_part *part, uint8_t *out, size_t capacity)
{
    size_t count = key_part_bytes(part);
    const char *end = part->text + part->bytes;
    for (const char *at = part->text; (at = memchr(at, 0, (size_t)(end - at))); at++)
        count++;
    if (count > capacity)
        return count;
    key_store_part(out, part);
    if (count == key_part_bytes(part))
        return count;
    for (const char *at = part->text; at < end; at++)
        if ((*++out = (uint8_t)*at) == 0)
            *++out = 255;
    memcpy(out + 1, KEY_TEXT_END, 2);
    return count;
}

size_t
skein_key_write(const char *table, const struct skein_key_part *parts, size_t count, void *out,
                size_t capacity)
{
    size_t total = strlen(table) + 1;
    if (total <= capacity)
        mem_copy(out, table, total);
    for (const struct skein_key_part *part = parts; count > 0; part++, count--) {
        if (part->text && total < capacity) {
            total += write_text(part, (uint8_t *)out + total, capacity - total);
        } else if (part->text) {
            total += write_text(part, NULL, 0);
        } else {
            if (total + key_part_bytes(part) <= capacity)
                key_store_part((uint8_t *)out + total, part);
            total += key_part_bytes(part);
        }
    }
    return total;
}

struct skein_bytes
skein_key_parts(struct skein_bytes row_key)
{
    const uint8_t *end = row_key.count > 0 ? memchr(row_key.data, 0, row_key.count) : NULL;
    if (!end)
        return (struct skein_bytes){0};
    return (struct skein_bytes){NULL, end + 1, row_key.count - (size_t)(end + 1 - row_key.data)};
}

/* A 0 within a text is followed by 255, so it never ends the search early. */
static const uint8_t *
find_text_end(const uint8_t *at, const uint8_t *end)
{
    while ((at = memchr(at, 0, (size_t)(end - at))) && at + 1 < end && at[1] != KEY_TEXT_END[1])
        at++;
    return at && at + 1 < end ? at : NULL;
}

bool
skein_key_next(struct skein_bytes *parts, struct skein_key_part *out_part, char *out_text)
{
    if (parts->count == 0)
        return false;
    const uint8_t letter = parts->data[0] | KEY_LOWER_CASE, *begin = parts->data + 1, *end;
    *out_part = (struct skein_key_part){.routes = letter != parts->data[0]};
    if (letter == 's') {
        if (!(end = find_text_end(begin, parts->data + parts->count)))
            return false;
        out_part->text = out_text ? out_text : (const char *)begin;
        out_part->bytes = out_text ? 0 : (size_t)(end - begin);
        for (const uint8_t *at = begin; out_text && at < end; at += *at ? 1 : 2)
            out_text[out_part->bytes++] = (char)*at;
        end += sizeof(KEY_TEXT_END) - 1;
    } else if ((letter == 'n' || letter == 'p') && parts->count > KEY_NUMBER_BYTES) {
        memcpy(&out_part->number, begin, KEY_NUMBER_BYTES);
        out_part->number = be64toh(out_part->number);
        out_part->is_negative = letter == 'n';
        end = begin + KEY_NUMBER_BYTES;
    } else {
        return false;
    }
    *parts = (struct skein_bytes){NULL, end, parts->count - (size_t)(end - parts->data)};
    return true;
}

void
skein_json_key(struct skein_json *json, const char *key, struct skein_bytes row_key)
{
    struct skein_bytes parts = skein_key_parts(row_key);
    char *text = mem_alloc(row_key.count + 1);
    skein_json_array(json, key);
    for (struct skein_key_part part; skein_key_next(&parts, &part, text);) {
        if (part.text)
            skein_json_text_bytes(json, NULL, part.text, part.bytes);
        else if (part.is_negative)
            skein_json_int(json, NULL, (int64_t)part.number);
        else
            skein_json_uint(json, NULL, part.number);
    }
    skein_json_end(json);
    mem_free(text);
}

/* This judges every row that a command writes. */
__attribute__((flatten)) size_t
skein_key_of_row(const void *row_key, size_t count, const void **out_key)
{
    struct skein_bytes parts = skein_key_parts((struct skein_bytes){NULL, row_key, count});
    for (struct skein_key_part part; skein_key_next(&parts, &part, NULL);) {
        if (!part.routes)
            continue;
        if (!part.text) {
            *out_key = parts.data - KEY_NUMBER_BYTES;
            return KEY_NUMBER_BYTES;
        }
        *out_key = part.text;
        return part.bytes > 0 ? part.bytes : 1;
    }
    *out_key = "";
    return 0;
}

size_t
skein_key_of_request(const void *request, size_t count, const void **out_key)
{
    const char *text = request;
    size_t at = 0, key_bytes = 0;
    for (; at < count && key_bytes <= count && text[at] >= '0' && text[at] <= '9'; at++)
        key_bytes = key_bytes * 10 + (size_t)(text[at] - '0');
    bool is_routed = at > 0 && at + key_bytes + 2 <= count;
    *out_key = is_routed ? text + at + 1 : NULL;
    return is_routed ? key_bytes : 0;
}

struct skein_bytes
skein_key_skip(const void *request, size_t count)
{
    const void *key;
    size_t key_bytes = skein_key_of_request(request, count, &key);
    const uint8_t *text = key ? (const uint8_t *)key + key_bytes + 1 : request;
    return (struct skein_bytes){NULL, text, count - (size_t)(text - (const uint8_t *)request)};
}
