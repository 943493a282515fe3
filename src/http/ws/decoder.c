/* SPDX-License-Identifier: Apache-2.0 */
#include "http/ws/decoder.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/surplus.h"
#include "http/ws/deflate.h"
#include "skein/websocket.h"

/* A larger buffer is freed after its message. */
#define KEPT_BYTES_MAX ((size_t)16 << 10)
/* This exceeds any control frame. */
#define OFFER_BYTES_MIN ((size_t)8 << 10)
#define OFFER_STEP_BYTES ((size_t)128 << 10)
#define INFLATE_STEP_BYTES ((size_t)4 << 10)

static int
fail(struct ws_decoder *d, int close_code)
{
    d->close_code = close_code;
    return close_code == SKEIN_WS_TOO_BIG          ? -SKEIN_ETOOBIG
           : close_code == SKEIN_WS_INTERNAL_ERROR ? -SKEIN_ENOMEM
                                                   : -SKEIN_EPROTO;
}

static uint8_t
opcode_of(const struct ws_decoder *d)
{
    return d->header[0] & 0x0f;
}

static size_t
length_bytes_of(const struct ws_decoder *d)
{
    uint8_t length = d->header[1] & 0x7f;
    return length < 126 ? 0 : length == 126 ? 2 : 8;
}

static size_t
header_bytes_of(const struct ws_decoder *d)
{
    return d->header_count < 2 ? 2 : 2 + length_bytes_of(d) + (d->header[1] & 0x80 ? 4 : 0);
}

static int
begin_data_frame(struct ws_decoder *d)
{
    uint8_t opcode = opcode_of(d);
    bool compressed = d->header[0] & WS_COMPRESSED;
    if (opcode > WS_BINARY || (opcode == WS_CONTINUATION) != (d->message_opcode != 0) ||
        (compressed && (opcode == WS_CONTINUATION || !d->compression)))
        return fail(d, SKEIN_WS_PROTOCOL_ERROR);
    if (opcode != WS_CONTINUATION) {
        d->message_opcode = opcode;
        d->message_compressed = compressed;
        d->message_wire_bytes = 0;
    }
    /* Data that does not compress grows a little, but endless empty blocks must not be taken. */
    uint64_t limit = d->message_bytes_max;
    if (d->message_compressed && limit < UINT64_MAX / 4)
        limit += limit / 4 + 64;
    if (d->payload_bytes > limit - d->message_wire_bytes)
        return fail(d, SKEIN_WS_TOO_BIG);
    d->message_wire_bytes += d->payload_bytes;
    if (d->message_compressed && !d->inflater && !(d->inflater = ws_inflater_open()))
        return fail(d, SKEIN_WS_INTERNAL_ERROR);
    return 0;
}

static int
begin_frame(struct ws_decoder *d)
{
    size_t length_bytes = length_bytes_of(d);
    d->payload_bytes = length_bytes == 0 ? d->header[1] & 0x7f : 0;
    for (size_t i = 0; i < length_bytes; i++)
        d->payload_bytes = d->payload_bytes << 8 | d->header[2 + i];
    d->payload_at = 0;
    d->in_payload = true;
    if ((d->header[0] & 0x30) || (bool)(d->header[1] & 0x80) != d->masked || d->payload_bytes >> 63)
        return fail(d, SKEIN_WS_PROTOCOL_ERROR);
    if (opcode_of(d) < WS_CLOSE)
        return begin_data_frame(d);
    if (opcode_of(d) > WS_PONG || (d->header[0] & 0xf0) != WS_FINAL ||
        d->payload_bytes > WS_CONTROL_BYTES_MAX)
        return fail(d, SKEIN_WS_PROTOCOL_ERROR);
    return 0;
}

/* Makes room for @count more bytes and a NUL. */
static bool
grow(struct ws_decoder *d, size_t count)
{
    size_t wanted = d->message_count + count + 1;
    if (d->message && wanted <= d->message_capacity)
        return true;
    size_t doubled = d->message_capacity * 2;
    if (wanted < doubled && wanted <= d->message_bytes_max)
        wanted = doubled <= d->message_bytes_max ? doubled : d->message_bytes_max + 1;
    uint8_t *grown = mem_try_realloc(d->message, wanted);
    if (!grown)
        return false;
    d->message = grown;
    d->message_capacity = wanted;
    return true;
}

static int
reserve(struct ws_decoder *d, size_t count)
{
    return grow(d, count) ? 0 : fail(d, SKEIN_WS_INTERNAL_ERROR);
}

/* @count bytes were written behind the message. */
static int
commit(struct ws_decoder *d, size_t count)
{
    if (count > d->message_bytes_max - d->message_count)
        return fail(d, SKEIN_WS_TOO_BIG);
    if (d->message_opcode == WS_TEXT && !utf8_feed(&d->utf8, d->message + d->message_count, count))
        return fail(d, SKEIN_WS_INVALID_DATA);
    d->message_count += count;
    return 0;
}

static int
inflate_into_message(struct ws_decoder *d, const uint8_t *data, size_t count)
{
    ssize_t n;
    do {
        int rc = reserve(d, INFLATE_STEP_BYTES);
        if (rc < 0)
            return rc;
        n = ws_inflate(d->inflater, &data, &count, d->message + d->message_count,
                       INFLATE_STEP_BYTES);
        if (n < 0)
            return fail(d, n == -SKEIN_ENOMEM ? SKEIN_WS_INTERNAL_ERROR : SKEIN_WS_INVALID_DATA);
        if ((rc = commit(d, (size_t)n)) < 0)
            return rc;
    } while (count > 0 || (size_t)n == INFLATE_STEP_BYTES);
    return 0;
}

static void
unmask(const struct ws_decoder *d, uint8_t *to, const uint8_t *from, size_t count, uint64_t offset)
{
    if (d->masked)
        ws_mask(to, from, count, d->header + 2 + length_bytes_of(d), offset);
    else if (to != from)
        memcpy(to, from, count);
}

static int
take_payload(struct ws_decoder *d, uint8_t *data, size_t count)
{
    uint64_t at = d->payload_at;
    d->payload_at += count;
    if (opcode_of(d) >= WS_CLOSE) {
        unmask(d, d->control + at, data, count, at);
        return 0;
    }
    if (d->message_compressed) {
        unmask(d, data, data, count, at);
        return inflate_into_message(d, data, count);
    }
    int rc = reserve(d, count);
    if (rc < 0)
        return rc;
    unmask(d, d->message + d->message_count, data, count, at);
    return commit(d, count);
}

uint8_t *
ws_decoder_offer(struct ws_decoder *d, size_t *out_bytes)
{
    uint64_t left = d->payload_bytes - d->payload_at;
    if (!d->in_payload || d->close_code != 0 || d->message_compressed || left < OFFER_BYTES_MIN)
        return NULL;
    /* The buffer grows with the bytes that have come, in this message or in the one before it, and
     * not with the length that is claimed. In both cases it is at most twice as large. */
    size_t proven_bytes = amount_max(d->message_count, 2 * d->last_message_count);
    size_t bytes = amount_min(left, amount_max(proven_bytes, OFFER_STEP_BYTES));
    if (d->message_capacity > d->message_count + OFFER_BYTES_MIN)
        bytes = amount_min(left, d->message_capacity - d->message_count - 1);
    else if (!grow(d, bytes))
        return NULL;
    *out_bytes = bytes;
    return d->message + d->message_count;
}

static int
end_control_frame(struct ws_decoder *d, struct ws_event *out_event)
{
    size_t count = (size_t)d->payload_bytes;
    d->control[count] = '\0';
    if (opcode_of(d) == WS_CLOSE && count > 0) {
        if (count == 1 || !ws_close_code_valid(d->control[0] << 8 | d->control[1]))
            return fail(d, SKEIN_WS_PROTOCOL_ERROR);
        if (!utf8_valid(d->control + 2, count - 2))
            return fail(d, SKEIN_WS_INVALID_DATA);
    }
    *out_event = (struct ws_event){opcode_of(d), d->control, count};
    return 1;
}

static int
end_message(struct ws_decoder *d, struct ws_event *out_event)
{
    static const uint8_t flush[] = {0, 0, 0xff, 0xff};
    int rc = d->message_compressed ? inflate_into_message(d, flush, sizeof(flush)) : reserve(d, 0);
    if (rc < 0)
        return rc;
    if (d->utf8.missing_count > 0)
        return fail(d, SKEIN_WS_INVALID_DATA);
    if (d->message_compressed && d->keeps_context) {
        ws_inflater_end_message(d->inflater);
    } else if (d->message_compressed) {
        ws_inflater_close(d->inflater);
        d->inflater = NULL;
    }
    d->message[d->message_count] = '\0';
    *out_event = (struct ws_event){d->message_opcode, d->message, d->message_count};
    d->last_message_count = d->message_compressed ? 0 : d->message_count;
    d->message_opcode = 0;
    d->message_count = 0;
    return 1;
}

int
ws_decoder_feed(struct ws_decoder *d, uint8_t **data, size_t *count, struct ws_event *out_event)
{
    size_t capacity = d->message_capacity;
    if (capacity > KEPT_BYTES_MAX)
        surplus_give(ws_decoder_detach(d), capacity);
    int rc = 0;
    while (rc == 0 && *count > 0) {
        size_t taken = 1;
        if (d->in_payload) {
            uint64_t left = d->payload_bytes - d->payload_at;
            taken = left < *count ? (size_t)left : *count;
            rc = take_payload(d, *data, taken);
        } else {
            d->header[d->header_count++] = **data;
            if (d->header_count == header_bytes_of(d))
                rc = begin_frame(d);
        }
        *data += taken;
        *count -= taken;
        if (rc < 0 || !d->in_payload || d->payload_at < d->payload_bytes)
            continue;
        d->in_payload = false;
        d->header_count = 0;
        if (opcode_of(d) >= WS_CLOSE)
            rc = end_control_frame(d, out_event);
        else if (d->header[0] & WS_FINAL)
            rc = end_message(d, out_event);
    }
    return rc;
}

void *
ws_decoder_detach(struct ws_decoder *d)
{
    if (d->message_opcode != 0)
        return NULL;
    void *message = d->message;
    d->message = NULL;
    d->message_capacity = 0;
    return message;
}

void
ws_decoder_deinit(struct ws_decoder *d)
{
    ws_inflater_close(d->inflater);
    mem_free(d->message);
    *d = (struct ws_decoder){0};
}
