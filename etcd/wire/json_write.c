/* SPDX-License-Identifier: Apache-2.0 */
/* Protobuf to JSON. It builds no tree, so a long range passes through in bounded memory. */
#include <inttypes.h>
#include <stdio.h>

#include "etcd/wire/json.h"

void
etcd_json_put(struct etcd_buffer *out, const char *text)
{
    etcd_put_raw(out, text, strlen(text));
}

void
etcd_json_put_string(struct etcd_buffer *out, struct etcd_span text)
{
    etcd_json_put(out, "\"");
    for (size_t i = 0; i < text.count; i++) {
        char one[8] = {(char)text.data[i]};
        if (text.data[i] < 0x20)
            snprintf(one, sizeof(one), "\\u%04x", text.data[i]);
        else if (text.data[i] == '"' || text.data[i] == '\\')
            etcd_json_put(out, "\\");
        etcd_json_put(out, one);
    }
    etcd_json_put(out, "\"");
}

static void
put_base64(struct etcd_buffer *out, struct etcd_span bytes)
{
    static const uint8_t digits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    uint8_t *to = etcd_buffer_extend(out, (bytes.count + 2) / 3 * 4 + 2);
    if (!to)
        return;
    *to++ = '"';
    for (size_t i = 0; i < bytes.count; i += 3) {
        size_t left = bytes.count - i;
        uint32_t group = 0;
        for (size_t k = 0; k < 3; k++)
            group = group << 8 | (k < left ? bytes.data[i + k] : 0u);
        for (size_t k = 0; k < 4; k++)
            *to++ = k <= left ? digits[group >> (18 - 6 * k) & 63] : '=';
    }
    *to = '"';
}

static void
put_number(struct etcd_buffer *out, const ProtobufCFieldDescriptor *known, uint64_t value)
{
    const ProtobufCEnumValue *named = NULL;
    char text[80];
    if (known->type == PROTOBUF_C_TYPE_ENUM)
        named = protobuf_c_enum_descriptor_get_value(known->descriptor, (int)value);
    if (named)
        snprintf(text, sizeof(text), "\"%s\"", named->name);
    else if (known->type == PROTOBUF_C_TYPE_BOOL)
        snprintf(text, sizeof(text), "%s", value ? "true" : "false");
    else if (known->type == PROTOBUF_C_TYPE_INT64)
        snprintf(text, sizeof(text), "\"%" PRId64 "\"", (int64_t)value);
    else if (known->type == PROTOBUF_C_TYPE_UINT64)
        snprintf(text, sizeof(text), "\"%" PRIu64 "\"", value);
    else
        snprintf(text, sizeof(text), "%" PRId64, (int64_t)value);
    etcd_json_put(out, text);
}

static void
put_value(struct etcd_buffer *out, const ProtobufCFieldDescriptor *known, struct etcd_field field)
{
    if (known->type == PROTOBUF_C_TYPE_MESSAGE) {
        etcd_json_write(&(struct etcd_json_writer){known->descriptor, NULL}, field.bytes, true,
                        out);
    } else if (known->type == PROTOBUF_C_TYPE_BYTES) {
        put_base64(out, field.bytes);
    } else if (known->type == PROTOBUF_C_TYPE_STRING) {
        etcd_json_put_string(out, field.bytes);
    } else if (field.bytes.count == 0) {
        put_number(out, known, field.value);
    } else { /* a packed list */
        for (const char *comma = ""; etcd_take_varint(&field.bytes, &field.value); comma = ",") {
            etcd_json_put(out, comma);
            put_number(out, known, field.value);
        }
    }
}

static bool
is_list(const ProtobufCFieldDescriptor *field)
{
    return field && field->label == PROTOBUF_C_LABEL_REPEATED;
}

void
etcd_json_write(struct etcd_json_writer *writer, struct etcd_span piece, bool is_last,
                struct etcd_buffer *out)
{
    struct etcd_field field;
    while (piece.count > 0 && etcd_take_field(&piece, &field)) {
        const ProtobufCFieldDescriptor *known =
            protobuf_c_message_descriptor_get_field(writer->type, field.number);
        if (!known)
            continue;
        bool continues = known == writer->previous && is_list(known);
        if (!continues && is_list(writer->previous))
            etcd_json_put(out, "]");
        etcd_json_put(out, writer->previous ? "," : "{");
        if (!continues) {
            etcd_json_put(out, "\"");
            etcd_json_put(out, known->name);
            etcd_json_put(out, is_list(known) ? "\":[" : "\":");
        }
        put_value(out, known, field);
        writer->previous = known;
    }
    if (!is_last)
        return;
    if (!writer->previous)
        etcd_json_put(out, "{");
    etcd_json_put(out, is_list(writer->previous) ? "]}" : "}");
    writer->previous = NULL;
}
