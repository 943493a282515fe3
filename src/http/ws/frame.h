/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_FRAME_H
#define HTTP_WS_FRAME_H

#include "base/bytes.h"

/* Encoding of WebSocket frames (RFC 6455, section 5.2). No I/O. */

enum ws_opcode {
    WS_CONTINUATION = 0,
    WS_TEXT = 1,
    WS_BINARY = 2,
    WS_CLOSE = 8,
    WS_PING = 9,
    WS_PONG = 10
};

/* Bits of the first byte, beside the opcode. */
#define WS_FINAL 0x80u
#define WS_COMPRESSED 0x40u
#define WS_HEADER_BYTES_MAX 14
#define WS_CONTROL_BYTES_MAX 125

/* ws_mask - copy @count bytes, which begin at @offset of their frame, through @mask. */
void ws_mask(uint8_t *to, const uint8_t *from, size_t count, const uint8_t mask[4],
             uint64_t offset);

/* ws_put_header - write the header for a payload of @count bytes so that it ends at @end, which has
 * WS_HEADER_BYTES_MAX before it. **Returns** where it begins. */
uint8_t *ws_put_header(uint8_t *end, uint8_t first, size_t count, const uint8_t *mask);

/*
 * ws_frame_encode - a complete frame that begins with the byte @first. @mask is NULL on a server.
 * With @window_bits from 9 to 15 the payload is compressed, if that makes it smaller.
 * Returns a view without a buffer if memory ran out.
 */
struct bytes ws_frame_encode(uint8_t first, const void *data, size_t count, const uint8_t *mask,
                             int window_bits);

/* ws_close_code_valid - whether @code may appear in a close frame. */
bool ws_close_code_valid(int code);

#endif
