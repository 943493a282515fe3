/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_WIRE_ZMTP_EXCHANGE_H
#define MSG_WIRE_ZMTP_EXCHANGE_H

#include "msg/wire/zmtp_handshake.h"

/* What the ZMTP security mechanisms share: one handshake's state, and its commands. */

/* The largest command is CURVE's INITIATE: 257 bytes and the metadata. */
#define ZMTP_COMMAND_BYTES_MAX (ZMTP_METADATA_BYTES_MAX + 257)

struct zmtp_exchange {
    struct skein_stream *stream;
    struct wire_reader *seen;
    const struct zmtp_config *config;
    struct zmtp_peer *peer;
    uint64_t deadline_ns;
    uint8_t metadata[ZMTP_METADATA_BYTES_MAX]; /* ours */
    size_t metadata_bytes;
    uint8_t received[ZMTP_COMMAND_BYTES_MAX];
};

/* zmtp_fail - record @cause and return @code. */
int zmtp_fail(struct zmtp_exchange *exchange, int code, const char *cause);

/* zmtp_send_command - send the command @name with @count bytes of @data. */
int zmtp_send_command(struct zmtp_exchange *exchange, const char *name, const void *data,
                      size_t count) SKEIN_MUST_CHECK;

/* zmtp_expect_command - receive the command @name. Its data is in exchange->received until the
 * next call. **Returns** 0; -EACCES if the peer sent ERROR instead. */
int zmtp_expect_command(struct zmtp_exchange *exchange, const char *name,
                        struct wire_reader *out_data) SKEIN_MUST_CHECK;

/* zmtp_accept_metadata - validate and keep the peer's properties. */
int zmtp_accept_metadata(struct zmtp_exchange *exchange, const uint8_t *data,
                         size_t count) SKEIN_MUST_CHECK;

/* zmtp_refuse - tell the client that its credentials are wrong. **Returns** -EACCES. */
int zmtp_refuse(struct zmtp_exchange *exchange);

/* curve_handshake - the commands of the CURVE mechanism, after the greeting. */
int curve_handshake(struct zmtp_exchange *exchange) SKEIN_MUST_CHECK;

#endif
