/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_DECODER_H
#define HTTP_WS_DECODER_H

#include "base/text/utf8.h"
#include "http/ws/frame.h"

/* Bytes in, messages and control frames out. No I/O. Memory grows only with the bytes that have
 * arrived, never with the length that a header claims. */
struct ws_decoder {
    /* Set by the owner; the rest starts zeroed. */
    bool masked;        /* the peer is a client */
    bool compression;   /* was negotiated */
    bool keeps_context; /* the peer's messages may refer back to earlier ones */
    size_t message_bytes_max;

    uint8_t header[WS_HEADER_BYTES_MAX];
    uint8_t header_count;
    bool in_payload;
    uint64_t payload_bytes, payload_at;
    uint8_t control[WS_CONTROL_BYTES_MAX + 1];

    uint8_t message_opcode; /* 0: between messages */
    bool message_compressed;
    uint64_t message_wire_bytes;
    uint8_t *message;
    size_t message_count, message_capacity;
    size_t last_message_count; /* 0 if that message was compressed */
    struct utf8_state utf8;
    struct ws_inflater *inflater;
    int close_code; /* after an error: what to tell the peer */
};

struct ws_event {
    enum ws_opcode opcode;
    const uint8_t *data; /* followed by a NUL; valid until the next call */
    size_t count;
};

/*
 * ws_decoder_feed - consume bytes from *@data, which is advanced and may be overwritten, up to the
 * end of the next message or control frame. A close frame has a valid code and reason, or is empty.
 * Returns 1 with @out_event; 0 once all bytes are consumed; -SKEIN_EPROTO, -SKEIN_ETOOBIG or
 * -SKEIN_ENOMEM, after which it must not be called again.
 */
int ws_decoder_feed(struct ws_decoder *decoder, uint8_t **data, size_t *count,
                    struct ws_event *out_event);

/* ws_decoder_detach - take over the memory of the last message, for mem_free, so that later calls
 * leave it alone. Returns NULL if there is none, or the next message has begun. */
void *ws_decoder_detach(struct ws_decoder *decoder);

/* ws_decoder_offer - within a long frame, where the next input can be read so that feeding it needs
 * no copy; otherwise NULL. The previous input must have been fed. */
uint8_t *ws_decoder_offer(struct ws_decoder *decoder, size_t *out_bytes);
void ws_decoder_deinit(struct ws_decoder *decoder);

#endif
