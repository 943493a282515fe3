/* SPDX-License-Identifier: Apache-2.0 */
#include "http/ws/frame.h"

#include <string.h>

#include "base/mem.h"
#include "http/ws/deflate.h"

void
ws_mask(uint8_t *to, const uint8_t *from, size_t count, const uint8_t mask[4], uint64_t offset)
{
    uint8_t turned[8];
    uint64_t wide, word;
    for (size_t i = 0; i < 8; i++)
        turned[i] = mask[(offset + i) % 4];
    memcpy(&wide, turned, 8);
    size_t at = 0;
    for (; at + 32 <= count; at += 32) {
        uint64_t low __attribute__((vector_size(16))), high __attribute__((vector_size(16)));
        memcpy(&low, from + at, 16);
        memcpy(&high, from + at + 16, 16);
        low ^= wide;
        high ^= wide;
        memcpy(to + at, &low, 16);
        memcpy(to + at + 16, &high, 16);
    }
    for (; at + 8 <= count; at += 8) {
        memcpy(&word, from + at, 8);
        word ^= wide;
        memcpy(to + at, &word, 8);
    }
    for (; at < count; at++)
        to[at] = from[at] ^ turned[at % 8];
}

uint8_t *
ws_put_header(uint8_t *end, uint8_t first, size_t count, const uint8_t *mask)
{
    size_t length_bytes = count < 126 ? 0 : count <= UINT16_MAX ? 2 : 8;
    uint8_t *header = end - (mask ? 4 : 0) - length_bytes - 2;
    header[0] = first;
    header[1] = (uint8_t)((mask ? 0x80 : 0) | (length_bytes == 0   ? count
                                               : length_bytes == 2 ? 126
                                                                   : 127));
    for (size_t i = 0; i < length_bytes; i++)
        header[2 + i] = (uint8_t)((uint64_t)count >> (8 * (length_bytes - 1 - i)));
    if (mask)
        memcpy(end - 4, mask, 4);
    return header;
}

static struct bytes
make_frame(uint8_t first, const void *data, size_t count, const uint8_t *mask)
{
    struct skein_bytes_buf *buf = bytes_try_new(WS_HEADER_BYTES_MAX + count);
    if (!buf)
        return (struct bytes){0};
    uint8_t *payload = buf->data + WS_HEADER_BYTES_MAX;
    if (mask)
        ws_mask(payload, data, count, mask, 0);
    else if (count > 0)
        memcpy(payload, data, count);
    uint8_t *header = ws_put_header(payload, first, count, mask);
    return (struct bytes){.buf = buf, .data = header, .count = (size_t)(payload - header) + count};
}

struct bytes
ws_frame_encode(uint8_t first, const void *data, size_t count, const uint8_t *mask, int window_bits)
{
    /* Compress into a separate buffer. A send queue counts a frame with its compressed size, so the
     * frame must not keep the memory of the whole message. */
    uint8_t *packed = window_bits && count > 0 ? mem_try_alloc(count) : NULL;
    size_t packed_bytes = packed ? ws_deflate(data, count, window_bits, packed) : 0;
    struct bytes frame = packed_bytes > 0
                             ? make_frame(first | WS_COMPRESSED, packed, packed_bytes, mask)
                             : make_frame(first, data, count, mask);
    mem_free(packed);
    return frame;
}

bool
ws_close_code_valid(int code)
{
    return (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014) ||
           (code >= 3000 && code <= 4999);
}
