/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/codec/curve.h"

#include <endian.h>
#include <sodium.h>
#include <string.h>

#include "base/wire.h"

#define MESSAGE_NAME "\007MESSAGE"
#define NONCE_OFFSET 8
#define MAC_OFFSET 16
#define FLAGS_OFFSET 32

static const char z85_digits[] =
    "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#";

static void
message_nonce(bool from_server, const uint8_t *body, uint8_t out_nonce[crypto_box_NONCEBYTES])
{
    memcpy(out_nonce, from_server ? "CurveZMQMESSAGES" : "CurveZMQMESSAGEC", 16);
    memcpy(out_nonce + 16, body + NONCE_OFFSET, 8);
}

void
curve_seal(struct curve_session *session, unsigned flags, uint8_t *body, size_t payload_bytes)
{
    uint8_t nonce[crypto_box_NONCEBYTES];
    memcpy(body, MESSAGE_NAME, NONCE_OFFSET);
    wire_store(body + NONCE_OFFSET, htobe64(++session->sent_nonce), 8);
    message_nonce(session->is_server, body, nonce);
    body[FLAGS_OFFSET] = (uint8_t)flags;
    crypto_secretbox_detached(body + FLAGS_OFFSET, body + MAC_OFFSET, body + FLAGS_OFFSET,
                              payload_bytes + 1, nonce, session->key);
}

int
curve_open(struct curve_session *session, uint8_t *body, size_t body_bytes)
{
    if (body_bytes < CURVE_OVERHEAD_BYTES || memcmp(body, MESSAGE_NAME, NONCE_OFFSET) != 0)
        return -SKEIN_EPROTO;
    uint64_t counter = be64toh(wire_load(body + NONCE_OFFSET, 8));
    if (counter <= session->received_nonce)
        return -SKEIN_EPROTO;
    uint8_t nonce[crypto_box_NONCEBYTES];
    message_nonce(!session->is_server, body, nonce);
    if (crypto_secretbox_open_detached(body + FLAGS_OFFSET, body + FLAGS_OFFSET, body + MAC_OFFSET,
                                       body_bytes - FLAGS_OFFSET, nonce, session->key) != 0)
        return -SKEIN_EPROTO;
    session->received_nonce = counter;
    return body[FLAGS_OFFSET] & (CURVE_FLAG_MORE | CURVE_FLAG_COMMAND);
}

void
curve_session_deinit(struct curve_session *session)
{
    sodium_memzero(session, sizeof(*session));
}

void
curve_public_key(const uint8_t secret_key[CURVE_KEY_BYTES], uint8_t out_key[CURVE_KEY_BYTES])
{
    crypto_scalarmult_base(out_key, secret_key);
}

void
curve_key_format(const uint8_t key[CURVE_KEY_BYTES], char out_text[CURVE_KEY_TEXT_BYTES])
{
    for (size_t word = 0; word < CURVE_KEY_BYTES / 4; word++) {
        uint32_t value = be32toh((uint32_t)wire_load(key + word * 4, 4));
        for (size_t i = 5; i-- > 0; value /= 85)
            out_text[word * 5 + i] = z85_digits[value % 85];
    }
    out_text[CURVE_KEY_TEXT_BYTES - 1] = '\0';
}

int
curve_key_parse(const char *text, uint8_t out_key[CURVE_KEY_BYTES])
{
    text += strspn(text, " \t\r\n");
    for (size_t word = 0; word < CURVE_KEY_BYTES / 4; word++) {
        uint64_t value = 0;
        for (int i = 0; i < 5; i++) {
            const char *digit = *text ? strchr(z85_digits, *text++) : NULL;
            if (!digit)
                return -SKEIN_EINVALID;
            value = value * 85 + (uint64_t)(digit - z85_digits);
        }
        if (value > UINT32_MAX)
            return -SKEIN_EINVALID;
        wire_store(out_key + word * 4, htobe32((uint32_t)value), 4);
    }
    return text[strspn(text, " \t\r\n")] == '\0' ? 0 : -SKEIN_EINVALID;
}
