/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a peer from ending the process through ngtcp2 0.12.1. That version lists the connection IDs
 * whose retirement the peer has yet to acknowledge, and aborts when it retires one of them again,
 * although the protocol allows that. A peer causes it in two ways:
 *
 * 1. It moves without a new ID, and then moves again. Two paths then share an ID, and separate
 *    calls of ngtcp2 retire it for each. So the list is emptied before every call. Its other
 *    purpose is to bound the retirements in flight, which the memory budget does too.
 * 2. It repeats NEW_CONNECTION_ID for an ID that it has asked us to retire, which can happen within
 *    one packet. Such a frame offers nothing usable, so it is blanked before ngtcp2 reads it.
 */
#include "net/quic/retire.h"

#include "net/quic/internal.h"

#define FRAME_PADDING 0x00
#define FRAME_PING 0x01
#define FRAME_NEW_CONNECTION_ID 0x18

struct reader {
    uint8_t *at, *end;
};

static void
skip(struct reader *reader, uint64_t count)
{
    reader->at += MIN(count, (uint64_t)(reader->end - reader->at));
}

/* Reads a variable-length integer (RFC 9000, section 16), or as much of it as there is. */
static uint64_t
take(struct reader *reader)
{
    if (reader->at == reader->end)
        return 0;
    size_t count = (size_t)1 << (*reader->at >> 6);
    uint64_t value = *reader->at++ & 0x3f;
    while (--count > 0 && reader->at < reader->end)
        value = value << 8 | *reader->at++;
    return value;
}

static void
skip_integers(struct reader *reader, uint64_t count)
{
    while (count-- > 0 && reader->at < reader->end)
        take(reader);
}

/* Skips the fields of a frame (RFC 9000, section 19, and RFC 9221). */
static void
skip_fields(struct reader *reader, uint8_t type)
{
    /* The integers with which each type begins. In some types, a length and data follow them. */
    static const struct {
        uint8_t integer_count;
        bool has_data;
    } layouts[0x32] = {[0x04] = {3}, [0x05] = {2},       [0x06] = {1, true}, [0x07] = {0, true},
                       [0x10] = {1}, [0x11] = {2},       [0x12] = {1},       [0x13] = {1},
                       [0x14] = {1}, [0x15] = {2},       [0x16] = {1},       [0x17] = {1},
                       [0x19] = {1}, [0x1c] = {2, true}, [0x1d] = {1, true}, [0x31] = {0, true}};
    if (type >= 0x08 && type <= 0x0f) { /* STREAM, with flags for an offset and a length */
        skip_integers(reader, type & 0x04 ? 2 : 1);
        skip(reader, type & 0x02 ? take(reader) : UINT64_MAX);
    } else if (type == 0x02 || type == 0x03) { /* ACK, without and with the counts of ECN */
        skip_integers(reader, 2);
        skip_integers(reader, 2 * take(reader) + (type == 0x03 ? 4 : 1));
    } else if (type == 0x1a || type == 0x1b) { /* PATH_CHALLENGE and PATH_RESPONSE */
        skip(reader, NGTCP2_PATH_CHALLENGE_DATALEN);
    } else if (type == 0x30 || type >= BASE_COUNT_OF(layouts)) { /* ngtcp2 reads no further */
        skip(reader, UINT64_MAX);
    } else {
        skip_integers(reader, layouts[type].integer_count);
        skip(reader, layouts[type].has_data ? take(reader) : 0);
    }
}

void
quic_blank_retired_ids(uint8_t *frames, size_t count, uint64_t retire_prior_to)
{
    struct reader reader = {frames, frames + count};
    while (reader.at < reader.end) {
        uint8_t *frame = reader.at++;
        if (*frame == FRAME_PADDING)
            continue;
        if (*frame != FRAME_NEW_CONNECTION_ID) {
            skip_fields(&reader, *frame);
            continue;
        }
        uint64_t sequence = take(&reader), prior_to = take(&reader);
        skip(&reader, reader.at < reader.end ? 1u + *reader.at : 0);
        skip(&reader, NGTCP2_STATELESS_RESET_TOKENLEN);
        if (sequence < retire_prior_to) {
            memset(frame, FRAME_PADDING, (size_t)(reader.at - frame));
            *frame = FRAME_PING; /* the packet must still be acknowledged */
        } else {
            retire_prior_to = MAX(retire_prior_to, prior_to);
        }
    }
}

#if COMPAT_RETIRES_TWICE

/* ngtcp2 does not tell the decrypting callback whose packet it has. */
static _Thread_local const struct compat_retirements *reading;

void
quic_retire_guard(struct skein_quic_conn *conn)
{
    conn->retirements->unacked_count = 0;
    reading = conn->retirements;
}

int
quic_retire_decrypt(uint8_t *out, const ngtcp2_crypto_aead *aead,
                    const ngtcp2_crypto_aead_ctx *context, const uint8_t *data, size_t count,
                    const uint8_t *nonce, size_t nonce_bytes, const uint8_t *header,
                    size_t header_bytes)
{
    int rc = ngtcp2_crypto_decrypt_cb(out, aead, context, data, count, nonce, nonce_bytes, header,
                                      header_bytes);
    if (rc == 0)
        quic_blank_retired_ids(out, count - aead->max_overhead, reading->retire_prior_to);
    return rc;
}

#else

void
quic_retire_guard(struct skein_quic_conn *conn)
{
}

#endif
