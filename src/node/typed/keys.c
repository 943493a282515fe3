/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of rows and requests.
 *
 *     a row:      its table's name | 0 | parts, whose bytes sort as their values do
 *     a part:     'n' (negative) or 'p' | 8 bytes, big-endian
 *                 's' | text, with 0 as 0 255 | 0 1
 *     a request:  "LENGTH:KEY " if it is routed | {"NAME": VALUE}
 *
 * The part that routes a row has its letter in upper case. Text in C has no 0, but C++ may have
 * stored one.
 */
#include "node/typed/typed.h"

#define LOWER_CASE 0x20
#define NUMBER_BYTES 8

static const uint8_t text_end[] = {0, 1};

static bool
is_text(const struct skein_field *field)
{
    return field->kind == SKEIN_KIND_CHARS || field->kind == SKEIN_KIND_TEXT;
}

bool
key_is_part(const struct skein_field *field)
{
    bool is_integer = field->kind == SKEIN_KIND_INT || field->kind == SKEIN_KIND_UINT;
    return (is_text(field) || is_integer) && field->count_bytes == 0 && field->flag_end == 0 &&
           field->unit_ns == 0;
}

const struct skein_field *
key_routing_field(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    for (size_t i = 0; machine->routed_by && i < type->count; i++)
        if (strcmp(field_name(&type->fields[i]), machine->routed_by) == 0)
            return key_is_part(&type->fields[i]) ? &type->fields[i] : NULL;
    return NULL;
}

size_t
key_routing_part(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    const struct skein_field *field = key_routing_field(machine, type);
    return field ? (size_t)(field - type->fields) : 0;
}

static uint64_t
number_of(const struct skein_field *field, const void *value)
{
    return field_load((const char *)value + field->offset, field->item_bytes,
                      field->kind == SKEIN_KIND_INT);
}

static uint8_t
letter_of(const struct skein_field *field, uint64_t number)
{
    if (is_text(field))
        return 's';
    return field->kind == SKEIN_KIND_INT && number >> 63 ? 'n' : 'p';
}

static void
put_number(struct wire_writer *out, uint64_t number)
{
    uint8_t *bytes = wire_put_space(out, NUMBER_BYTES);
    for (int i = 0; i < NUMBER_BYTES; i++)
        bytes[i] = (uint8_t)(number >> (56 - 8 * i));
}

bool
key_put_parts(struct wire_writer *out, const struct skein_type *type, const void *value,
              size_t count, size_t routing_part)
{
    for (size_t i = 0; i < count; i++) {
        const struct skein_field *field = &type->fields[i];
        uint64_t number = is_text(field) ? 0 : number_of(field, value);
        wire_put_u8(out, letter_of(field, number) ^ (i == routing_part ? LOWER_CASE : 0));
        if (!is_text(field)) {
            put_number(out, number);
            continue;
        }
        size_t bytes;
        const char *text = field_text(field, (const char *)value + field->offset, &bytes);
        if (!text)
            return false;
        wire_put_raw(out, text, bytes);
        wire_put_raw(out, text_end, sizeof(text_end));
    }
    return true;
}

/* An empty routing key would give a row to every partition, so an empty text is routed by the 0
 * that ends it. */
void
key_put_routing(struct wire_writer *out, const struct skein_field *field, const void *value)
{
    if (!is_text(field)) {
        put_number(out, number_of(field, value));
        return;
    }
    size_t bytes;
    const char *text = field_text(field, (const char *)value + field->offset, &bytes);
    skein_assert(text); /* the value has been written */
    wire_put_raw(out, text, bytes > 0 ? bytes : 1);
}

/* Removes the first part from @parts. **Returns** its letter, or 0 if there is no whole part. */
static uint8_t
take_part(struct bytes *parts, struct bytes *out_content)
{
    if (parts->count == 0)
        return 0;
    const uint8_t letter = parts->data[0], *begin = parts->data + 1;
    size_t left = parts->count - 1, count = NUMBER_BYTES, end_bytes = 0;
    if ((letter | LOWER_CASE) == 's') {
        const uint8_t *end = memmem(begin, left, text_end, end_bytes = sizeof(text_end));
        count = end ? (size_t)(end - begin) : SIZE_MAX;
    }
    if (count > left)
        return 0;
    *out_content = bytes_borrow(begin, count);
    *parts = bytes_borrow(begin + count + end_bytes, left - count - end_bytes);
    return letter;
}

bool
key_read_parts(struct bytes parts, const struct skein_type *type, void *out_value,
               struct skein_arena *arena)
{
    memset(out_value, 0, type->bytes);
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        struct bytes content = {0};
        char *item = (char *)out_value + field->offset;
        uint8_t letter = take_part(&parts, &content) | LOWER_CASE;
        uint64_t number = 0;
        for (size_t i = 0; !is_text(field) && i < content.count; i++)
            number = number << 8 | content.data[i];
        if (letter != letter_of(field, number))
            return false;
        if (is_text(field)) {
            if (scalar_read(field, item, (const char *)content.data, content.count, arena) < 0)
                return false;
        } else {
            field_store(item, field->item_bytes, number);
            if (number_of(field, out_value) != number)
                return false;
        }
    }
    return parts.count == 0;
}

size_t
key_of_row(const void *row_key, size_t count, const void **out_key)
{
    const uint8_t *end = count > 0 ? memchr(row_key, 0, count) : NULL;
    *out_key = "";
    if (!end)
        return 0;
    struct bytes content = {0};
    struct bytes parts =
        bytes_borrow(end + 1, count - (size_t)(end + 1 - (const uint8_t *)row_key));
    for (uint8_t letter; (letter = take_part(&parts, &content));) {
        if (!(letter & LOWER_CASE)) {
            *out_key = content.data;
            return content.count > 0 ? content.count : 1;
        }
    }
    return 0;
}

size_t
key_of_request(const void *request, size_t count, const void **out_key)
{
    const char *text = request;
    size_t at = 0, key_bytes = 0;
    for (; at < count && key_bytes <= count && text[at] >= '0' && text[at] <= '9'; at++)
        key_bytes = key_bytes * 10 + (size_t)(text[at] - '0');
    bool is_routed = at > 0 && at + key_bytes + 2 <= count;
    *out_key = is_routed ? text + at + 1 : NULL;
    return is_routed ? key_bytes : 0;
}
