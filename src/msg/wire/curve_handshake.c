/* SPDX-License-Identifier: Apache-2.0 */
#include <endian.h>
#include <errno.h>
#include <sodium.h>
#include <string.h>

#include "msg/wire/zmtp_exchange.h"
#include "skein/shard.h"

/*
 * The four commands of ZeroMQ RFC 26. C and S are the long-term keys of client and server, C' and
 * S' their keys for this connection, and a box is a MAC followed by encrypted bytes:
 *
 *     HELLO     version, padding, C', nonce, box[64 zeros](C' -> S)
 *     WELCOME   nonce, box[S', cookie](S -> C')
 *     INITIATE  cookie, nonce, box[C, nonce, box[C', S](C -> S'), metadata](C' -> S')
 *     READY     nonce, box[metadata](S' -> C')
 *
 * The cookie lets a server forget the client between two commands. This one remembers, so its
 * cookie is only random bytes that the client must return.
 */

#define KEY CURVE_KEY_BYTES
#define MAC crypto_box_MACBYTES
#define COUNTER 8       /* a nonce that counts, after a prefix of 16 bytes */
#define RANDOM_NONCE 16 /* a random nonce, after a prefix of 8 bytes */
#define COOKIE 96
#define HELLO_KEY_OFFSET 74
#define HELLO_ZEROS 64
#define HELLO_BYTES (HELLO_KEY_OFFSET + KEY + COUNTER + MAC + HELLO_ZEROS)
#define WELCOME_BYTES (RANDOM_NONCE + MAC + KEY + COOKIE)
#define VOUCH_BYTES (RANDOM_NONCE + MAC + 2 * KEY)
#define INITIATE_HEAD_BYTES (COOKIE + COUNTER + MAC + KEY + VOUCH_BYTES)

struct curve {
    struct zmtp_exchange *exchange;
    struct curve_session *session;
    uint8_t secret[KEY];                            /* long-term */
    uint8_t own_secret[KEY], own[KEY], theirs[KEY]; /* for this connection */
    uint8_t hello_key[KEY], vouch_key[KEY];         /* C' with S, and C with S' */
    uint8_t cookie[COOKIE];
    uint8_t command[ZMTP_COMMAND_BYTES_MAX];
};

/* Complete the nonce @prefix with the first bytes of @field. Returns how many it took. */
static size_t
make_nonce(const char *prefix, const uint8_t *field, uint8_t out_nonce[crypto_box_NONCEBYTES])
{
    size_t count = crypto_box_NONCEBYTES - strlen(prefix);
    memcpy(mempcpy(out_nonce, prefix, strlen(prefix)), field, count);
    return count;
}

/* @field is a nonce, a MAC and @count bytes of text. Fill in the first two and encrypt the last. */
static void
box_seal(struct curve *curve, const char *prefix, const uint8_t *key, uint8_t *field, size_t count)
{
    uint8_t nonce[crypto_box_NONCEBYTES];
    if (strlen(prefix) == crypto_box_NONCEBYTES - COUNTER)
        wire_store(field, htobe64(++curve->session->sent_nonce), COUNTER);
    else
        skein_entropy(field, RANDOM_NONCE);
    uint8_t *mac = field + make_nonce(prefix, field, nonce);
    crypto_secretbox_detached(mac + MAC, mac, mac + MAC, count, nonce, key);
}

/* Decrypt @field in place. Returns the text, or NULL if it is not authentic. */
static uint8_t *
box_open(struct curve *curve, const char *prefix, const uint8_t *key, uint8_t *field, size_t count)
{
    uint8_t nonce[crypto_box_NONCEBYTES];
    uint8_t *mac = field + make_nonce(prefix, field, nonce);
    if (crypto_secretbox_open_detached(mac + MAC, mac + MAC, mac, count, nonce, key) != 0)
        return NULL;
    if (mac == field + COUNTER)
        curve->session->received_nonce = be64toh(wire_load(field, COUNTER));
    return mac + MAC;
}

/* Receive a command of at least @bytes_min into curve->command. Returns its size. */
static ssize_t
expect(struct curve *curve, const char *name, size_t bytes_min)
{
    struct wire_reader data;
    int rc = zmtp_expect_command(curve->exchange, name, &data);
    if (rc < 0)
        return rc;
    if (wire_left(&data) < bytes_min)
        return zmtp_fail(curve->exchange, -SKEIN_EPROTO, "a CURVE command is too short");
    memcpy(curve->command, data.at, wire_left(&data));
    return (ssize_t)wire_left(&data);
}

static int
forged(struct curve *curve)
{
    return zmtp_fail(curve->exchange, -SKEIN_EPROTO, "a CURVE command is not authentic");
}

static int
client_hello(struct curve *curve, const uint8_t *server_key)
{
    if (crypto_box_beforenm(curve->hello_key, server_key, curve->own_secret) != 0)
        return zmtp_fail(curve->exchange, -SKEIN_EINVALID, "the CURVE server key is not valid");
    memset(curve->command, 0, HELLO_BYTES);
    curve->command[0] = 1; /* version 1.0 */
    uint8_t *field = mempcpy(curve->command + HELLO_KEY_OFFSET, curve->own, KEY);
    box_seal(curve, "CurveZMQHELLO---", curve->hello_key, field, HELLO_ZEROS);
    ssize_t n = zmtp_send_command(curve->exchange, "HELLO", curve->command, HELLO_BYTES);
    if (n < 0)
        return (int)n;
    n = expect(curve, "WELCOME", WELCOME_BYTES);
    if (n == -SKEIN_EEOF)
        return zmtp_fail(curve->exchange, (int)n,
                         "the CURVE server closed the connection; check its public key");
    if (n < 0)
        return (int)n;
    const uint8_t *text =
        box_open(curve, "WELCOME-", curve->hello_key, curve->command, KEY + COOKIE);
    if (!text || crypto_box_beforenm(curve->session->key, text, curve->own_secret) != 0 ||
        crypto_box_beforenm(curve->vouch_key, text, curve->secret) != 0)
        return forged(curve);
    memcpy(curve->cookie, text + KEY, COOKIE);
    return 0;
}

static int
client_initiate(struct curve *curve, const uint8_t *server_key)
{
    struct zmtp_exchange *exchange = curve->exchange;
    uint8_t *field = mempcpy(curve->command, curve->cookie, COOKIE);
    uint8_t *text = field + COUNTER + MAC, *vouch = text + KEY;
    curve_public_key(curve->secret, text);
    memcpy(mempcpy(vouch + RANDOM_NONCE + MAC, curve->own, KEY), server_key, KEY);
    box_seal(curve, "VOUCH---", curve->vouch_key, vouch, (size_t)2 * KEY);
    memcpy(vouch + VOUCH_BYTES, exchange->metadata, exchange->metadata_bytes);
    box_seal(curve, "CurveZMQINITIATE", curve->session->key, field,
             KEY + VOUCH_BYTES + exchange->metadata_bytes);
    ssize_t n = zmtp_send_command(exchange, "INITIATE", curve->command,
                                  INITIATE_HEAD_BYTES + exchange->metadata_bytes);
    if (n < 0 || (n = expect(curve, "READY", COUNTER + MAC)) < 0)
        return (int)n;
    size_t count = (size_t)n - COUNTER - MAC;
    text = box_open(curve, "CurveZMQREADY---", curve->session->key, curve->command, count);
    if (!text)
        return forged(curve);
    memcpy(exchange->peer->public_key, server_key, KEY);
    return zmtp_accept_metadata(exchange, text, count);
}

static int
server_welcome(struct curve *curve)
{
    ssize_t n = expect(curve, "HELLO", HELLO_BYTES);
    if (n < 0)
        return (int)n;
    if (curve->command[0] != 1 || curve->command[1] != 0)
        return zmtp_fail(curve->exchange, -SKEIN_EPROTO, "the peer's CURVE is not version 1.0");
    memcpy(curve->theirs, curve->command + HELLO_KEY_OFFSET, KEY);
    if (crypto_box_beforenm(curve->hello_key, curve->theirs, curve->secret) != 0 ||
        !box_open(curve, "CurveZMQHELLO---", curve->hello_key,
                  curve->command + HELLO_KEY_OFFSET + KEY, HELLO_ZEROS))
        return zmtp_fail(curve->exchange, -EACCES, "the CURVE client expects another server key");
    if (crypto_box_beforenm(curve->session->key, curve->theirs, curve->own_secret) != 0)
        return forged(curve);
    skein_entropy(curve->cookie, COOKIE);
    memcpy(mempcpy(curve->command + RANDOM_NONCE + MAC, curve->own, KEY), curve->cookie, COOKIE);
    box_seal(curve, "WELCOME-", curve->hello_key, curve->command, KEY + COOKIE);
    return zmtp_send_command(curve->exchange, "WELCOME", curve->command, WELCOME_BYTES);
}

/* The vouch proves that the owner of @client_key made this connection's key for this server. */
static bool
vouch_valid(struct curve *curve, const uint8_t *client_key, uint8_t *vouch)
{
    if (crypto_box_beforenm(curve->vouch_key, client_key, curve->own_secret) != 0)
        return false;
    uint8_t expected[2 * KEY];
    curve_public_key(curve->secret, mempcpy(expected, curve->theirs, KEY));
    const uint8_t *text = box_open(curve, "VOUCH---", curve->vouch_key, vouch, sizeof(expected));
    return text && sodium_memcmp(text, expected, sizeof(expected)) == 0;
}

static int
server_ready(struct curve *curve)
{
    struct zmtp_exchange *exchange = curve->exchange;
    const struct zmtp_config *config = exchange->config;
    ssize_t n = expect(curve, "INITIATE", INITIATE_HEAD_BYTES);
    if (n < 0)
        return (int)n;
    uint8_t *text = box_open(curve, "CurveZMQINITIATE", curve->session->key,
                             curve->command + COOKIE, (size_t)n - COOKIE - COUNTER - MAC);
    if (!text || sodium_memcmp(curve->command, curve->cookie, COOKIE) != 0 ||
        !vouch_valid(curve, text, text + KEY))
        return forged(curve);
    memcpy(exchange->peer->public_key, text, KEY);
    int rc =
        zmtp_accept_metadata(exchange, text + KEY + VOUCH_BYTES, (size_t)n - INITIATE_HEAD_BYTES);
    if (rc < 0)
        return rc;
    if (config->admit && !config->admit(config->context, exchange->peer, NULL))
        return zmtp_refuse(exchange);
    memcpy(curve->command + COUNTER + MAC, exchange->metadata, exchange->metadata_bytes);
    box_seal(curve, "CurveZMQREADY---", curve->session->key, curve->command,
             exchange->metadata_bytes);
    return zmtp_send_command(exchange, "READY", curve->command,
                             COUNTER + MAC + exchange->metadata_bytes);
}

int
curve_handshake(struct zmtp_exchange *exchange)
{
    const struct zmtp_config *config = exchange->config;
    if (config->as_server ? !config->secret_key : !config->server_key)
        return zmtp_fail(exchange, -SKEIN_EINVALID,
                         "CURVE needs the server's key: the secret key on the server, and the "
                         "public key on a client");
    /* This selects the vector instructions; libsodium's own random numbers are never used. */
    if (sodium_init() < 0)
        return zmtp_fail(exchange, -SKEIN_EINVALID, "libsodium cannot be initialized");

    struct curve curve = {.exchange = exchange, .session = &exchange->peer->curve};
    curve.session->is_server = config->as_server;
    if (config->secret_key)
        memcpy(curve.secret, config->secret_key, KEY);
    else
        skein_entropy(curve.secret, KEY);
    skein_entropy(curve.own_secret, KEY);
    curve_public_key(curve.own_secret, curve.own);

    int rc = config->as_server ? server_welcome(&curve) : client_hello(&curve, config->server_key);
    if (rc == 0)
        rc = config->as_server ? server_ready(&curve) : client_initiate(&curve, config->server_key);
    if (rc < 0)
        curve_session_deinit(curve.session);
    sodium_memzero(&curve, sizeof(curve));
    return rc;
}
