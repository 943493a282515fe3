/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/protobuf.h"

enum wire_type { VARINT = 0, FIXED64 = 1, DELIMITED = 2, FIXED32 = 5 };

static uint64_t
get_varint(struct wire_reader *in)
{
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
        uint8_t byte = wire_get_u8(in);
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return value;
    }
    in->failed = true;
    return 0;
}

bool
pb_next(struct pb_bytes *message, struct pb_field *out_field)
{
    if (message->count == 0)
        return false;
    struct wire_reader in = wire_reader_of(message->data, message->count);
    uint64_t tag = get_varint(&in), type = tag & 7;
    struct pb_field field = {.number = (uint32_t)(tag >> 3)};
    if (type == VARINT) {
        field.value = get_varint(&in);
    } else if (type == DELIMITED) {
        uint64_t count = get_varint(&in);
        field.bytes.count = count < SIZE_MAX ? (size_t)count : SIZE_MAX;
        field.bytes.data = wire_get_raw(&in, field.bytes.count);
    } else if (type == FIXED64 || type == FIXED32) {
        (void)wire_get_raw(&in, type == FIXED64 ? 8 : 4);
    } else {
        return false;
    }
    if (in.failed || field.number == 0 || tag > UINT32_MAX)
        return false;
    field.record = (struct pb_bytes){message->data, message->count - wire_left(&in)};
    *message = (struct pb_bytes){in.at, wire_left(&in)};
    *out_field = field;
    return true;
}

bool
pb_valid(struct pb_bytes message)
{
    struct pb_field field;
    while (pb_next(&message, &field))
        continue;
    return message.count == 0;
}

bool
pb_next_of(struct pb_bytes *message, uint32_t number, struct pb_field *out_field)
{
    while (pb_next(message, out_field))
        if (out_field->number == number)
            return true;
    return false;
}

struct pb_field
pb_get(struct pb_bytes message, uint32_t number)
{
    struct pb_field field, last = {.bytes = pb_text("")};
    while (pb_next_of(&message, number, &field))
        last = field;
    return last;
}

static void
put_varint(struct wire_writer *out, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        wire_put_u8(out, (uint8_t)(value | 0x80));
    wire_put_u8(out, (uint8_t)value);
}

void
pb_put_varint(struct wire_writer *out, uint32_t number, uint64_t value)
{
    put_varint(out, (uint64_t)number << 3 | VARINT);
    put_varint(out, value);
}

void
pb_put_bytes(struct wire_writer *out, uint32_t number, struct pb_bytes bytes)
{
    put_varint(out, (uint64_t)number << 3 | DELIMITED);
    put_varint(out, bytes.count);
    if (bytes.count > 0)
        wire_put_raw(out, bytes.data, bytes.count);
}

void
pb_put_message(struct wire_writer *out, uint32_t number, struct wire_writer *message)
{
    pb_put_bytes(out, number, (struct pb_bytes){message->data, message->count});
    wire_writer_deinit(message);
}

void
pb_mark_imports(const struct pb_bytes *files, size_t count, size_t index, bool *marks)
{
    struct pb_field import;
    marks[index] = true;
    for (struct pb_bytes rest = files[index]; pb_next_of(&rest, PB_FILE_DEPENDENCY, &import);)
        for (size_t i = 0; i < count; i++)
            if (!marks[i] && pb_equal(pb_get(files[i], PB_NAME).bytes, import.bytes))
                pb_mark_imports(files, count, i, marks);
}
