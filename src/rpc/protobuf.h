/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_PROTOBUF_H
#define RPC_PROTOBUF_H

#include <stdbool.h>
#include <string.h>

#include "base/wire.h"

/* As much of the protobuf wire format as health, reflection and the stub generator need. Users'
 * messages go through protobuf-c, in the generated code, so the library does not link it. */

struct pb_bytes {
    const uint8_t *data;
    size_t count;
};

struct pb_field {
    uint32_t number;
    uint64_t value;         /* of a varint */
    struct pb_bytes bytes;  /* of a string or a message */
    struct pb_bytes record; /* the whole field, with its tag */
};

/* pb_next - take the next field off @message. Returns false at the end, and at malformed bytes,
 * which it leaves in @message. */
bool pb_next(struct pb_bytes *message, struct pb_field *out_field);
/* pb_valid - whether @message is a sequence of complete fields. */
bool pb_valid(struct pb_bytes message);
/* pb_next_of - like pb_next, skipping fields with another number. */
bool pb_next_of(struct pb_bytes *message, uint32_t number, struct pb_field *out_field);
/* pb_get - the last field with this number; empty and zero if there is none. */
struct pb_field pb_get(struct pb_bytes message, uint32_t number);

static inline struct pb_bytes
pb_text(const char *text)
{
    return (struct pb_bytes){(const uint8_t *)text, strlen(text)};
}

static inline bool
pb_equal(struct pb_bytes a, struct pb_bytes b)
{
    return a.count == b.count && (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

void pb_put_varint(struct wire_writer *out, uint32_t number, uint64_t value);
void pb_put_bytes(struct wire_writer *out, uint32_t number, struct pb_bytes bytes);
/* pb_put_message - put @message as a field, and free it. */
void pb_put_message(struct wire_writer *out, uint32_t number, struct wire_writer *message);

/* Field numbers of google/protobuf/descriptor.proto. Every descriptor has its name first. */
enum {
    PB_NAME = 1,
    PB_FILE_PACKAGE = 2,
    PB_FILE_DEPENDENCY = 3,
    PB_FILE_MESSAGE = 4,
    PB_FILE_ENUM = 5,
    PB_FILE_SERVICE = 6,
    PB_FILE_EXTENSION = 7,
    PB_FILE_OPTIONS = 8,
    PB_FILE_SOURCE_INFO = 9,
    PB_FILE_SYNTAX = 12,
    PB_MESSAGE_FIELD = 2,
    PB_MESSAGE_NESTED = 3,
    PB_MESSAGE_ENUM = 4,
    PB_MESSAGE_EXTENSION = 6,
    PB_MESSAGE_OPTIONS = 7,
    PB_MESSAGE_ONEOF = 8,
    PB_FIELD_NUMBER = 3,
    PB_FIELD_LABEL = 4,
    PB_FIELD_TYPE = 5,
    PB_FIELD_TYPE_NAME = 6,
    PB_FIELD_ONEOF = 9,
    PB_FIELD_JSON_NAME = 10,
    PB_FIELD_PROTO3_OPTIONAL = 17,
    PB_ENUM_VALUE = 2,
    PB_VALUE_NUMBER = 2,
    PB_SERVICE_METHOD = 2,
    PB_METHOD_INPUT = 2,
    PB_METHOD_OUTPUT = 3,
    PB_METHOD_OPTIONS = 4,
    PB_METHOD_CLIENT_STREAMS = 5,
    PB_METHOD_SERVER_STREAMS = 6,
    PB_OPTIONS_MAP_ENTRY = 7,
    PB_OPTIONS_IDEMPOTENCY = 34,
};

/* pb_mark_imports - set @marks[@index], and the marks of all of the @count file descriptors that it
 * imports, directly or not. */
void pb_mark_imports(const struct pb_bytes *files, size_t count, size_t index, bool *marks);

#endif
