/* SPDX-License-Identifier: Apache-2.0 */
#include <endian.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

#include "msg/wire/zmtp_exchange.h"

#define GREETING_BYTES 64
#define GREETING_MAJOR 10
#define GREETING_MINOR 11
#define GREETING_MECHANISM 12
#define GREETING_AS_SERVER 32
#define FRAME_LONG 2
#define FRAME_COMMAND 4
#define SHORT_STRING_BYTES_MAX 255

static const char mechanism_names[][20] = {"NULL", "PLAIN", "CURVE"};

int
zmtp_fail(struct zmtp_exchange *exchange, int code, const char *cause)
{
    exchange->peer->failure = cause;
    return code;
}

static int
read_exactly(struct zmtp_exchange *exchange, uint8_t *to, size_t count)
{
    size_t taken = exchange->seen ? wire_left(exchange->seen) : 0;
    if (taken > count)
        taken = count;
    if (taken > 0)
        memcpy(to, wire_get_raw(exchange->seen, taken), taken);
    if (taken == count)
        return 0;
    return skein_stream_read_all(exchange->stream, to + taken, count - taken,
                                 exchange->deadline_ns);
}

/* When libzmq sees another mechanism, it closes before it has sent the rest of its greeting. */
static int
left_early(struct zmtp_exchange *exchange, int code)
{
    if (code != -SKEIN_EEOF && code != -ECONNRESET)
        return code;
    return zmtp_fail(exchange, code,
                     "the peer left during the greeting; it may use another security mechanism");
}

static int
exchange_greetings(struct zmtp_exchange *exchange)
{
    const struct zmtp_config *config = exchange->config;
    uint8_t ours[GREETING_BYTES] = {0xff, [8] = 1, 0x7f, 3, 1}, theirs[GREETING_BYTES];
    memcpy(ours + GREETING_MECHANISM, mechanism_names[config->mechanism], sizeof(*mechanism_names));
    ours[GREETING_AS_SERVER] = config->mechanism != ZMTP_NULL && config->as_server;
    int rc = skein_stream_write(exchange->stream, ours, sizeof(ours), exchange->deadline_ns);

    /* Read in steps: a peer that speaks something else would never send all 64 bytes. */
    if (rc < 0 || (rc = read_exactly(exchange, theirs, 1)) < 0)
        return rc;
    if (theirs[0] != 0xff)
        return zmtp_fail(exchange, -SKEIN_EPROTO, "the peer does not speak ZMTP");
    if ((rc = read_exactly(exchange, theirs + 1, GREETING_MAJOR)) < 0)
        return left_early(exchange, rc);
    if (!(theirs[GREETING_MAJOR - 1] & 1) || theirs[GREETING_MAJOR] < 3)
        return zmtp_fail(exchange, -SKEIN_EPROTO, "the peer's ZMTP is older than version 3.0");
    rc = read_exactly(exchange, theirs + GREETING_MINOR, GREETING_BYTES - GREETING_MINOR);
    if (rc < 0)
        return left_early(exchange, rc);
    if (memcmp(theirs + GREETING_MECHANISM, ours + GREETING_MECHANISM, sizeof(*mechanism_names)))
        return zmtp_fail(exchange, -SKEIN_EPROTO, "the peer uses another ZMTP security mechanism");
    /* The peer's as-server byte is not checked, because libzmq always sends 0. */
    exchange->peer->minor_version = theirs[GREETING_MAJOR] > 3 || theirs[GREETING_MINOR] > 0;
    return 0;
}

int
zmtp_send_command(struct zmtp_exchange *exchange, const char *name, const void *data, size_t count)
{
    size_t name_bytes = strlen(name), body_bytes = 1 + name_bytes + count;
    uint8_t head[10] = {FRAME_COMMAND, (uint8_t)body_bytes};
    size_t head_bytes = 2;
    if (body_bytes > UINT8_MAX) {
        head[0] |= FRAME_LONG;
        wire_store(head + 1, htobe64(body_bytes), 8);
        head_bytes = 9;
    }
    head[head_bytes++] = (uint8_t)name_bytes;
    struct iovec iov[] = {{head, head_bytes}, {(void *)name, name_bytes}, {(void *)data, count}};
    return skein_stream_writev(exchange->stream, iov, count ? 3 : 2, exchange->deadline_ns);
}

/* Take a string that its length precedes in one byte. Returns NULL if the input is too short. */
static const char *
get_short_string(struct wire_reader *reader, size_t *out_bytes)
{
    *out_bytes = wire_get_u8(reader);
    return (const char *)wire_get_raw(reader, *out_bytes);
}

int
zmtp_expect_command(struct zmtp_exchange *exchange, const char *name, struct wire_reader *out_data)
{
    uint8_t head[9];
    int rc = read_exactly(exchange, head, 2);
    if (rc < 0)
        return rc;
    /* libzmq sends some handshake commands without the command flag. */
    if (head[0] & ~(FRAME_COMMAND | FRAME_LONG))
        return zmtp_fail(exchange, -SKEIN_EPROTO, "malformed frame in the ZMTP handshake");
    uint64_t count = head[1];
    if (head[0] & FRAME_LONG) {
        if ((rc = read_exactly(exchange, head + 2, 7)) < 0)
            return rc;
        count = be64toh(wire_load(head + 1, 8));
    }
    if (count > sizeof(exchange->received))
        return zmtp_fail(exchange, -SKEIN_ETOOBIG, "a ZMTP handshake command is too large");
    if ((rc = read_exactly(exchange, exchange->received, count)) < 0)
        return rc;
    *out_data = wire_reader_of(exchange->received, count);
    size_t n;
    const char *got = get_short_string(out_data, &n);
    if (got && n == strlen(name) && memcmp(got, name, n) == 0)
        return 0;
    /* libzmq's CURVE server writes "\x5e" "RROR" where it means "\x05" "ERROR". */
    if ((got && n == 5 && memcmp(got, "ERROR", 5) == 0) ||
        (count >= 5 && memcmp(exchange->received, "^RROR", 5) == 0))
        return zmtp_fail(exchange, -EACCES, "the peer refused the ZMTP handshake");
    return zmtp_fail(exchange, -SKEIN_EPROTO, "unexpected command in the ZMTP handshake");
}

int
zmtp_refuse(struct zmtp_exchange *exchange)
{
    /* 400 is the status of a failed authentication in ZeroMQ RFC 27. */
    int rc = zmtp_send_command(exchange, "ERROR", "\003400", 4);
    (void)rc; /* the connection ends either way */
    return zmtp_fail(exchange, -EACCES, "the peer's ZMTP credentials are not accepted");
}

static int
encode_metadata(struct zmtp_exchange *exchange)
{
    for (size_t i = 0; i < exchange->config->property_count; i++) {
        const struct zmtp_property *property = &exchange->config->properties[i];
        size_t name_bytes = strlen(property->name);
        size_t room = sizeof(exchange->metadata) - exchange->metadata_bytes;
        if (name_bytes > SHORT_STRING_BYTES_MAX || property->value_bytes > room ||
            5 + name_bytes + property->value_bytes > room)
            return zmtp_fail(exchange, -SKEIN_ETOOBIG, "the ZMTP properties are too large");
        uint8_t *at = exchange->metadata + exchange->metadata_bytes;
        *at++ = (uint8_t)name_bytes;
        at = mempcpy(at, property->name, name_bytes);
        wire_store(at, htobe32((uint32_t)property->value_bytes), 4);
        if (property->value_bytes > 0)
            memcpy(at + 4, property->value, property->value_bytes);
        exchange->metadata_bytes += 5 + name_bytes + property->value_bytes;
    }
    return 0;
}

/* Take one property. Returns its value, or NULL if the input is too short. */
static const uint8_t *
get_property(struct wire_reader *reader, const char **out_name, size_t *out_name_bytes,
             size_t *out_value_bytes)
{
    *out_name = get_short_string(reader, out_name_bytes);
    *out_value_bytes = be32toh(wire_get_u32(reader));
    return wire_get_raw(reader, *out_value_bytes);
}

int
zmtp_accept_metadata(struct zmtp_exchange *exchange, const uint8_t *data, size_t count)
{
    if (count > sizeof(exchange->peer->metadata))
        return zmtp_fail(exchange, -SKEIN_ETOOBIG, "the peer's ZMTP properties are too large");
    for (struct wire_reader reader = wire_reader_of(data, count); wire_left(&reader) > 0;) {
        const char *name;
        size_t name_bytes, value_bytes;
        if (!get_property(&reader, &name, &name_bytes, &value_bytes))
            return zmtp_fail(exchange, -SKEIN_EPROTO, "the peer's ZMTP properties are malformed");
    }
    memcpy(exchange->peer->metadata, data, count);
    exchange->peer->metadata_bytes = count;
    return 0;
}

const uint8_t *
zmtp_peer_property(const struct zmtp_peer *peer, const char *name, size_t *out_bytes)
{
    struct wire_reader reader = wire_reader_of(peer->metadata, peer->metadata_bytes);
    const uint8_t *value;
    const char *found;
    size_t found_bytes;
    while ((value = get_property(&reader, &found, &found_bytes, out_bytes))) {
        if (found_bytes == strlen(name) && strncasecmp(found, name, found_bytes) == 0)
            return value;
    }
    *out_bytes = 0;
    return NULL;
}

static int
send_metadata(struct zmtp_exchange *exchange, const char *command)
{
    return zmtp_send_command(exchange, command, exchange->metadata, exchange->metadata_bytes);
}

static int
expect_metadata(struct zmtp_exchange *exchange, const char *command)
{
    struct wire_reader data;
    int rc = zmtp_expect_command(exchange, command, &data);
    return rc < 0 ? rc : zmtp_accept_metadata(exchange, data.at, wire_left(&data));
}

static int
plain_client(struct zmtp_exchange *exchange)
{
    const char *fields[] = {exchange->config->username, exchange->config->password};
    uint8_t hello[2 * (1 + SHORT_STRING_BYTES_MAX)], *at = hello;
    for (int i = 0; i < 2; i++) {
        const char *field = fields[i] ? fields[i] : "";
        size_t count = strlen(field);
        if (count > SHORT_STRING_BYTES_MAX)
            return zmtp_fail(exchange, -SKEIN_EINVALID,
                             "a PLAIN user name or password is longer than 255 bytes");
        *at++ = (uint8_t)count;
        at = mempcpy(at, field, count);
    }
    struct wire_reader data;
    int rc = zmtp_send_command(exchange, "HELLO", hello, (size_t)(at - hello));
    if (rc < 0 || (rc = zmtp_expect_command(exchange, "WELCOME", &data)) < 0 ||
        (rc = send_metadata(exchange, "INITIATE")) < 0)
        return rc;
    return expect_metadata(exchange, "READY");
}

/* Take a short string as text. A NUL inside it would let "admin\0x" pass for "admin". */
static bool
get_text(struct wire_reader *reader, char out_text[SHORT_STRING_BYTES_MAX + 1])
{
    size_t count;
    const char *text = get_short_string(reader, &count);
    if (!text || memchr(text, '\0', count))
        return false;
    *(char *)mempcpy(out_text, text, count) = '\0';
    return true;
}

static int
plain_server(struct zmtp_exchange *exchange)
{
    const struct zmtp_config *config = exchange->config;
    struct wire_reader data;
    int rc = zmtp_expect_command(exchange, "HELLO", &data);
    if (rc < 0)
        return rc;
    char password[SHORT_STRING_BYTES_MAX + 1];
    if (!get_text(&data, exchange->peer->username) || !get_text(&data, password) ||
        !wire_done(&data))
        return zmtp_fail(exchange, -SKEIN_EPROTO, "malformed PLAIN credentials");
    if (!config->admit || !config->admit(config->context, exchange->peer, password))
        return zmtp_refuse(exchange);
    if ((rc = zmtp_send_command(exchange, "WELCOME", NULL, 0)) < 0 ||
        (rc = expect_metadata(exchange, "INITIATE")) < 0)
        return rc;
    return send_metadata(exchange, "READY");
}

int
zmtp_handshake(struct skein_stream *stream, struct wire_reader *seen,
               const struct zmtp_config *config, struct zmtp_peer *out_peer, uint64_t deadline_ns)
{
    struct zmtp_exchange exchange = {.stream = stream,
                                     .seen = seen,
                                     .config = config,
                                     .peer = out_peer,
                                     .deadline_ns = deadline_ns};
    *out_peer = (struct zmtp_peer){0};
    int rc = encode_metadata(&exchange);
    if (rc < 0 || (rc = exchange_greetings(&exchange)) < 0)
        return rc;
    if (config->mechanism == ZMTP_CURVE)
        return curve_handshake(&exchange);
    if (config->mechanism == ZMTP_PLAIN)
        return config->as_server ? plain_server(&exchange) : plain_client(&exchange);
    rc = send_metadata(&exchange, "READY");
    return rc < 0 ? rc : expect_metadata(&exchange, "READY");
}
