/* SPDX-License-Identifier: Apache-2.0 */
/* JSON to protobuf. jansson parses, after a scan has bounded its recursion and its memory.
 * skein_json_parse cannot find the end of a request in a stream. */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "etcd/wire/json.h"

/* A message in a list is two levels of JSON. */
#define DEPTH_MAX (2 * (size_t)ETCD_MESSAGE_DEPTH_MAX)
#define VALUE_COUNT_MAX 65536
/* A double holds every whole number up to this. */
#define EXACT_MAX 9007199254740992.0

static bool
refuse(char out_why[ETCD_JSON_WHY_BYTES], const ProtobufCFieldDescriptor *field, const char *rule)
{
    snprintf(out_why, ETCD_JSON_WHY_BYTES, "the field %s %s", field->name, rule);
    return false;
}

/* ---- scalars ---- */

static int
base64_digit(char c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    if (c == '+' || c == '-')
        return 62;
    return c == '/' || c == '_' ? 63 : -1;
}

/* Takes both alphabets, with or without padding, and the line breaks of base64(1). */
static bool
put_decoded(struct etcd_buffer *out, const char *text)
{
    uint8_t *to = etcd_buffer_extend(out, strlen(text));
    uint32_t bits = 0, bit_count = 0, padding = 0;
    if (!to)
        return true; /* the buffer has failed */
    for (; *text; text++) {
        int digit = base64_digit(*text);
        padding += *text == '=';
        if (*text == '=' || *text == '\n' || *text == '\r')
            continue;
        if (digit < 0 || padding > 0)
            return false;
        bits = bits << 6 | (uint32_t)digit;
        bit_count += 6;
        if (bit_count >= 8) {
            bit_count -= 8;
            *to++ = (uint8_t)(bits >> bit_count);
        }
    }
    out->count = (size_t)(to - out->data);
    return bit_count != 6 && (padding == 0 || padding == bit_count / 2);
}

static bool
read_integer(const json_t *value, bool is_signed, uint64_t *out_number)
{
    const char *text = json_string_value(value);
    if (text) {
        const char *digits = text + (is_signed && text[0] == '-');
        errno = 0;
        *out_number = is_signed ? (uint64_t)strtoll(text, NULL, 10) : strtoull(text, NULL, 10);
        return errno == 0 && digits[0] && !digits[strspn(digits, "0123456789")];
    }
    int64_t number = json_integer_value(value);
    if (json_is_real(value)) { /* as Lua and JavaScript write some whole numbers */
        double real = json_real_value(value);
        if (real < -EXACT_MAX || real > EXACT_MAX || (double)(int64_t)real != real)
            return false;
        number = (int64_t)real;
    }
    *out_number = (uint64_t)number;
    return json_is_number(value) && (is_signed || number >= 0);
}

/* Returns NULL, or the rule that @value breaks. */
static const char *
read_number(const ProtobufCFieldDescriptor *field, const json_t *value, uint64_t *out_number)
{
    ProtobufCType type = field->type;
    if (type == PROTOBUF_C_TYPE_BOOL) {
        *out_number = json_is_true(value);
        return json_is_boolean(value) ? NULL : "must be true or false";
    }
    if (type == PROTOBUF_C_TYPE_ENUM && json_is_string(value)) {
        const ProtobufCEnumValue *named = protobuf_c_enum_descriptor_get_value_by_name(
            field->descriptor, json_string_value(value));
        *out_number = named ? (uint64_t)named->value : 0;
        return named ? NULL : "has no value of that name";
    }
    bool is_signed = type != PROTOBUF_C_TYPE_UINT64 && type != PROTOBUF_C_TYPE_UINT32;
    bool fits = read_integer(value, is_signed, out_number);
    if (fits && type != PROTOBUF_C_TYPE_INT64 && type != PROTOBUF_C_TYPE_UINT64)
        fits = is_signed ? (int64_t)*out_number == (int32_t)*out_number : *out_number <= UINT32_MAX;
    return fits ? NULL : "must be a whole number in the range of its type";
}

/* ---- messages ---- */

static bool put_message(struct etcd_buffer *out, const ProtobufCMessageDescriptor *type,
                        const json_t *object, char out_why[ETCD_JSON_WHY_BYTES]);

/* Default values are written too, because they select the member of a oneof. */
static bool
put_field(struct etcd_buffer *out, const ProtobufCFieldDescriptor *field, const json_t *value,
          char out_why[ETCD_JSON_WHY_BYTES])
{
    const char *text = json_string_value(value);
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        size_t begin = etcd_nest_begin(out, field->id);
        if (!json_is_object(value))
            return refuse(out_why, field, "must be an object");
        if (!put_message(out, field->descriptor, value, out_why))
            return false;
        etcd_nest_end(out, begin);
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        size_t begin = etcd_nest_begin(out, field->id);
        if (!text || !put_decoded(out, text))
            return refuse(out_why, field, "must be a string in base64");
        etcd_nest_end(out, begin);
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        if (!text)
            return refuse(out_why, field, "must be a string");
        etcd_put_length(out, field->id, strlen(text));
        etcd_put_raw(out, text, strlen(text));
    } else {
        uint64_t number = 0;
        const char *rule = read_number(field, value, &number);
        if (rule)
            return refuse(out_why, field, rule);
        etcd_put_varint(out, (uint64_t)field->id << 3);
        etcd_put_varint(out, number);
    }
    return true;
}

static const json_t *
get_by_camel_case(const json_t *object, const char *name)
{
    char camel[64];
    size_t count = 0;
    for (size_t i = 0; name[i] && count + 1 < sizeof(camel); i++) {
        bool begins_word = i > 0 && name[i - 1] == '_' && name[i] >= 'a';
        if (name[i] != '_')
            camel[count++] = (char)(begins_word ? name[i] - 'a' + 'A' : name[i]);
    }
    camel[count] = '\0';
    return strchr(name, '_') ? json_object_get(object, camel) : NULL;
}

static bool
put_message(struct etcd_buffer *out, const ProtobufCMessageDescriptor *type, const json_t *object,
            char out_why[ETCD_JSON_WHY_BYTES])
{
    bool has_choice = false; /* no message has more than one oneof */
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        const json_t *value = json_object_get(object, field->name);
        const json_t *other = get_by_camel_case(object, field->name);
        if (value && other)
            return refuse(out_why, field, "is given twice");
        if (!value)
            value = other;
        if (!value || json_is_null(value))
            continue;
        if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) {
            if (has_choice)
                return refuse(out_why, field,
                              "cannot be combined with another field that is given");
            has_choice = true;
        }
        if (field->label != PROTOBUF_C_LABEL_REPEATED) {
            if (!put_field(out, field, value, out_why))
                return false;
            continue;
        }
        if (!json_is_array(value))
            return refuse(out_why, field, "must be an array");
        for (size_t k = 0; k < json_array_size(value); k++)
            if (!put_field(out, field, json_array_get(value, k), out_why))
                return false;
    }
    return true;
}

/* ---- the text ---- */

static int
find_end(struct etcd_json_scan *scan, struct etcd_span text, char out_why[ETCD_JSON_WHY_BYTES])
{
    while (scan->count < text.count) {
        uint8_t c = text.data[scan->count++];
        if (scan->in_string) {
            scan->in_string = scan->is_escaped || c != '"';
            scan->is_escaped = !scan->is_escaped && c == '\\';
            continue;
        }
        if (scan->depth == 0 && (c == 0 || !strchr("{ \t\r\n", c))) {
            snprintf(out_why, ETCD_JSON_WHY_BYTES,
                     "a request must be a JSON object in UTF-8, without a byte order mark");
            return -SKEIN_EINVALID;
        }
        scan->in_string = c == '"';
        scan->depth += c == '{' || c == '[';
        scan->value_count += c == '{' || c == '[' || c == ',';
        if (scan->depth > DEPTH_MAX || scan->value_count > VALUE_COUNT_MAX) {
            snprintf(out_why, ETCD_JSON_WHY_BYTES,
                     "the request has more than %zu levels or %d values", DEPTH_MAX,
                     VALUE_COUNT_MAX);
            return -SKEIN_EINVALID;
        }
        if ((c == '}' || c == ']') && --scan->depth == 0)
            return 1;
    }
    return 0;
}

int
etcd_json_read(struct etcd_json_scan *scan, const ProtobufCMessageDescriptor *type,
               struct etcd_span text, struct etcd_buffer *out, char out_why[ETCD_JSON_WHY_BYTES])
{
    json_error_t error;
    int rc = find_end(scan, text, out_why);
    if (rc <= 0)
        return rc;
    json_t *object =
        json_loadb((const char *)text.data, scan->count, JSON_REJECT_DUPLICATES, &error);
    if (!object) {
        snprintf(out_why, ETCD_JSON_WHY_BYTES, "malformed JSON in line %d, column %d: %s",
                 error.line, error.column, error.text);
        for (char *c = out_why; *c; c++) /* jansson quotes the input, which need not be UTF-8 */
            if ((uint8_t)*c >= 0x80)
                *c = '?';
        return -SKEIN_EINVALID;
    }
    bool is_valid = put_message(out, type, object, out_why);
    json_decref(object);
    if (!is_valid)
        return -SKEIN_EINVALID;
    return out->failed ? -SKEIN_ENOMEM : 1;
}
