/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_RETIRE_H
#define NET_QUIC_RETIRE_H

#include <stdint.h>

#include "net/quic/compat.h"

struct skein_quic_conn;

/* Call it before each call of ngtcp2 that reads or writes a packet, handles a timer or migrates. */
void quic_retire_guard(struct skein_quic_conn *conn);

/* Replaces ngtcp2_crypto_decrypt_cb where COMPAT_RETIRES_TWICE is set. */
int quic_retire_decrypt(uint8_t *out, const ngtcp2_crypto_aead *aead,
                        const ngtcp2_crypto_aead_ctx *context, const uint8_t *data, size_t count,
                        const uint8_t *nonce, size_t nonce_bytes, const uint8_t *header,
                        size_t header_bytes);

/* Overwrites each NEW_CONNECTION_ID in a packet's @frames whose sequence number is below
 * @retire_prior_to, or below the same field of an earlier frame. */
void quic_blank_retired_ids(uint8_t *frames, size_t count, uint64_t retire_prior_to);

#endif
