/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_WIRE_JSON_H
#define ETCD_WIRE_JSON_H

#include "etcd/wire/message.h"

/*
 * Protobuf's wire form to JSON and back, for any message, by its descriptor. Bytes are base64,
 * 64-bit numbers are strings, and enums are names. Input may also have camelCase names, plain
 * numbers, nulls and unknown fields. The types that the API does not use, such as floats and maps,
 * are not supported.
 */

#define ETCD_JSON_WHY_BYTES 256

/* Finds the end of an object in a stream. Zero it for each object. */
struct etcd_json_scan {
    size_t count; /* of bytes scanned */
    size_t depth, value_count;
    bool in_string, is_escaped;
};

/*
 * etcd_json_read - append the message at the front of @text to @out. If @text ends too early, call
 * it again with more, and the same @scan.
 * Returns 1, with the length of the JSON in @scan->count; 0 if more is needed; -SKEIN_EINVALID with
 * a line in @out_why; -SKEIN_ENOMEM.
 */
int etcd_json_read(struct etcd_json_scan *scan, const ProtobufCMessageDescriptor *type,
                   struct etcd_span text, struct etcd_buffer *out,
                   char out_why[ETCD_JSON_WHY_BYTES]);

/* Writes one message, which may come in pieces of whole fields. Set only `type`. */
struct etcd_json_writer {
    const ProtobufCMessageDescriptor *type;
    const ProtobufCFieldDescriptor *previous;
};

/* etcd_json_write - append the JSON of @piece, which this program has encoded. The elements of a
 * repeated field must be adjacent. */
void etcd_json_write(struct etcd_json_writer *writer, struct etcd_span piece, bool is_last,
                     struct etcd_buffer *out);

/* etcd_json_put_string - append @text, which is UTF-8, in quotes. */
void etcd_json_put_string(struct etcd_buffer *out, struct etcd_span text);
/* etcd_json_put - append @text as it is. */
void etcd_json_put(struct etcd_buffer *out, const char *text);

#endif
