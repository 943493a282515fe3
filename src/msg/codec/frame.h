/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_WIRE_FRAME_H
#define MSG_WIRE_FRAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/wire.h"

/*
 * Frame headers of the three dialects, as pure functions. docs/design/protocols.md has the
 * formats. A parser returns FRAME_PARSED once the whole header is there, whether or not the body
 * is.
 */

enum frame_result { FRAME_PARSED, FRAME_INCOMPLETE, FRAME_MALFORMED };

struct frame {
    size_t header_bytes; /* after FRAME_INCOMPLETE: how many bytes are needed to go on */
    uint64_t body_bytes;
    uint8_t type;  /* msg: enum frame_type */
    uint8_t flags; /* msg: compression and FRAME_FLAG_*, or the control type. ZMTP: ZMTP_FLAG_* */
    uint32_t id;   /* msg: the request id or the sequence number */
    uint64_t stamp_us;
    const uint8_t *topic;
    size_t topic_bytes;
};

static inline uint64_t
frame_load(const uint8_t *from, size_t bytes)
{
    return __builtin_bswap64(wire_load(from, bytes)) >> (64 - 8 * bytes);
}

/* frame_store - store @value big-endian. **Returns** the position after it. */
static inline uint8_t *
frame_store(uint8_t *to, uint64_t value, size_t bytes)
{
    wire_store(to, __builtin_bswap64(value << (64 - 8 * bytes)), bytes);
    return to + bytes;
}

/* frame_copy - append @count bytes, which may be none. **Returns** the position after them. */
static inline uint8_t *
frame_copy(uint8_t *to, const void *from, size_t count)
{
    if (count > 0)
        memcpy(to, from, count);
    return to + count;
}

/* ---- msg ---- */

enum frame_type { FRAME_TOKEN = 1, FRAME_DATA = 2, FRAME_TOPIC = 3, FRAME_CONTROL = 4 };

#define FRAME_DATA_HEADER_BYTES 10u
#define FRAME_TOPIC_HEADER_BYTES 20u /* without the topic */
#define FRAME_FLAG_PARTS 0x80u       /* extension: the body is a list of parts */
#define FRAME_FLAG_TRACE 0x20u       /* extension: the last part is a trace context */
#define FRAME_FLAG_ERROR 0x40u       /* extension: an error reply */
#define FRAME_FLAG_IN_BODY 0x10u     /* extension: SKEIN_MSG_TOPIC_IN_BODY */
#define FRAME_FLAG_EMPTY 0x08u       /* extension: SKEIN_MSG_TOPIC_EMPTY */

static inline enum frame_result
frame_parse_msg(const uint8_t *data, size_t count, struct frame *out)
{
    out->header_bytes = FRAME_DATA_HEADER_BYTES;
    if (count == 0)
        return FRAME_INCOMPLETE;
    out->type = data[0];
    if (out->type < FRAME_DATA || out->type > FRAME_CONTROL)
        return FRAME_MALFORMED;
    if (count < FRAME_DATA_HEADER_BYTES)
        return FRAME_INCOMPLETE;
    out->flags = data[1];
    if (out->type == FRAME_TOPIC) {
        out->topic = data + 4;
        out->topic_bytes = frame_load(data + 2, 2);
        out->header_bytes = FRAME_TOPIC_HEADER_BYTES + out->topic_bytes;
        if (count < out->header_bytes)
            return FRAME_INCOMPLETE;
        out->stamp_us = frame_load(out->topic + out->topic_bytes, 8);
    }
    out->id = (uint32_t)frame_load(data + out->header_bytes - 8, 4);
    out->body_bytes = frame_load(data + out->header_bytes - 4, 4);
    return FRAME_PARSED;
}

/* frame_put_data - the header of a FRAME_DATA or a FRAME_CONTROL. */
static inline void
frame_put_data(uint8_t *to, enum frame_type type, unsigned flags, uint32_t id, size_t body_bytes)
{
    to = frame_store(to, (unsigned)type << 8 | flags, 2);
    frame_store(to, (uint64_t)id << 32 | body_bytes, 8);
}

/* frame_put_topic - the header of a FRAME_TOPIC. **Returns** where the topic belongs. */
static inline uint8_t *
frame_put_topic(uint8_t *to, unsigned flags, size_t topic_bytes, uint64_t stamp_us,
                uint32_t sequence, size_t body_bytes)
{
    uint8_t *topic = frame_store(to, (unsigned)FRAME_TOPIC << 24 | flags << 16 | topic_bytes, 4);
    frame_store(frame_store(topic + topic_bytes, stamp_us, 8),
                (uint64_t)sequence << 32 | body_bytes, 8);
    return topic;
}

/* ---- SP ---- */

static inline enum frame_result
frame_parse_sp(const uint8_t *data, size_t count, bool ipc, struct frame *out)
{
    out->header_bytes = ipc ? 9 : 8;
    if (ipc && count > 0 && data[0] != 1)
        return FRAME_MALFORMED;
    if (count < out->header_bytes)
        return FRAME_INCOMPLETE;
    out->body_bytes = frame_load(data + out->header_bytes - 8, 8);
    return FRAME_PARSED;
}

/* ---- ZMTP ---- */

#define ZMTP_FLAG_MORE 1u
#define ZMTP_FLAG_LONG 2u
#define ZMTP_FLAG_COMMAND 4u

static inline enum frame_result
frame_parse_zmtp(const uint8_t *data, size_t count, struct frame *out)
{
    out->header_bytes = 2;
    if (count == 0)
        return FRAME_INCOMPLETE;
    out->flags = data[0];
    if (out->flags > (ZMTP_FLAG_COMMAND | ZMTP_FLAG_LONG | ZMTP_FLAG_MORE))
        return FRAME_MALFORMED;
    if (out->flags & ZMTP_FLAG_LONG)
        out->header_bytes = 9;
    if (count < out->header_bytes)
        return FRAME_INCOMPLETE;
    out->body_bytes = out->flags & ZMTP_FLAG_LONG ? frame_load(data + 1, 8) : data[1];
    return FRAME_PARSED;
}

static inline size_t
frame_zmtp_header_bytes(size_t body_bytes)
{
    return body_bytes > UINT8_MAX ? 9 : 2;
}

/* frame_put_zmtp - a frame's header. **Returns** the position after it. */
static inline uint8_t *
frame_put_zmtp(uint8_t *to, unsigned flags, size_t body_bytes)
{
    if (body_bytes <= UINT8_MAX)
        return frame_store(to, flags << 8 | body_bytes, 2);
    *to = (uint8_t)(flags | ZMTP_FLAG_LONG);
    return frame_store(to + 1, body_bytes, 8);
}

#endif
