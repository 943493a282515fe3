/* SPDX-License-Identifier: Apache-2.0 */
/* A build without the `sodium` feature accepts no CURVE key, so no socket gets to use CURVE. */
#include <errno.h>

#include "base/assert.h"
#include "msg/codec/curve.h"
#include "msg/wire/zmtp_exchange.h"

int
curve_key_parse(const char *text, uint8_t out_key[CURVE_KEY_BYTES])
{
    return -EOPNOTSUPP;
}

void
curve_session_deinit(struct curve_session *session)
{
}

int
curve_handshake(struct zmtp_exchange *exchange)
{
    skein_unreachable();
}

void
curve_seal(struct curve_session *session, unsigned flags, uint8_t *body, size_t payload_bytes)
{
    skein_unreachable();
}

int
curve_open(struct curve_session *session, uint8_t *body, size_t body_bytes)
{
    skein_unreachable();
}

void
curve_key_format(const uint8_t key[CURVE_KEY_BYTES], char out_text[CURVE_KEY_TEXT_BYTES])
{
    skein_unreachable();
}
