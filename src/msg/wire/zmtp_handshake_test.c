/* SPDX-License-Identifier: Apache-2.0 */
/* Both roles of each mechanism, over a pipe; tests/msg checks them against libzmq. */
#include "msg/wire/zmtp_handshake.h"

#include <errno.h>
#include <string.h>

#include "tests/support/net_fixture.h"

struct side {
    struct skein_stream *stream;
    struct zmtp_config config;
    struct zmtp_peer peer;
    int rc;
};

static const struct zmtp_property properties[] = {{"Socket-Type", "PAIR", 4}, {"Identity", "", 0}};
static const uint8_t server_secret[CURVE_KEY_BYTES] = {9, 9},
                     client_secret[CURVE_KEY_BYTES] = {7, 7};

static void
run_side(void *arg)
{
    struct side *side = arg;
    side->config.properties = properties;
    side->config.property_count = 2;
    side->rc = zmtp_handshake(side->stream, NULL, &side->config, &side->peer, SKEIN_NEVER);
    skein_stream_close(side->stream);
}

static void
shake(struct check *check, struct side *client, struct side *server)
{
    struct skein_stream *ends[2];
    struct skein_scope scope;
    CHECK(check, skein_stream_pipe(ends, 64) == 0);
    client->stream = ends[0];
    server->stream = ends[1];
    server->config.as_server = true;
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "server", run_side, server, SKEIN_STACK_SMALL) == 0);
    run_side(client);
    skein_scope_join(&scope);
}

static bool
succeeded(const struct side *side)
{
    size_t count;
    const uint8_t *type = zmtp_peer_property(&side->peer, "socket-type", &count);
    return side->rc == 0 && type && count == 4 && memcmp(type, "PAIR", 4) == 0 &&
           !zmtp_peer_property(&side->peer, "Socket", &count);
}

static bool
admit(void *context, const struct zmtp_peer *peer, const char *password)
{
    return password ? strcmp(peer->username, "ada") == 0 && strcmp(password, "right") == 0
                    : memcmp(peer->public_key, context, CURVE_KEY_BYTES) == 0;
}

static void
null_and_plain(struct check *check)
{
    struct side client = {0}, server = {0};
    shake(check, &client, &server);
    CHECK(check, succeeded(&client) && succeeded(&server));
    server.config = (struct zmtp_config){.mechanism = ZMTP_PLAIN, .admit = admit};
    shake(check, &client, &server);
    CHECK(check, client.rc == -SKEIN_EPROTO && server.rc == -SKEIN_EPROTO);
    client.config =
        (struct zmtp_config){.mechanism = ZMTP_PLAIN, .username = "ada", .password = "wrong"};
    shake(check, &client, &server);
    CHECK(check, client.rc == -EACCES && server.rc == -EACCES);
    client.config.password = "right";
    shake(check, &client, &server);
    CHECK(check, succeeded(&client) && succeeded(&server));
}

static void
sealed_frames(struct check *check, struct curve_session *from, struct curve_session *to)
{
    uint8_t body[CURVE_OVERHEAD_BYTES + 2] = {[CURVE_OVERHEAD_BYTES] = 'h', 'i'},
                                        copy[sizeof(body)];
    curve_seal(from, CURVE_FLAG_MORE, body, 2);
    for (size_t i = 0; i < sizeof(body); i++) {
        memcpy(copy, body, sizeof(body));
        copy[i] ^= 0x10;
        CHECK(check, curve_open(to, copy, sizeof(copy)) == -SKEIN_EPROTO);
    }
    memcpy(copy, body, sizeof(body));
    CHECK(check, curve_open(from, copy, sizeof(copy)) == -SKEIN_EPROTO); /* reflected */
    CHECK(check, curve_open(to, body, sizeof(body)) == CURVE_FLAG_MORE);
    CHECK(check, memcmp(body + CURVE_OVERHEAD_BYTES, "hi", 2) == 0);
    CHECK(check, curve_open(to, copy, sizeof(copy)) == -SKEIN_EPROTO); /* replayed */
}

static void
curve(struct check *check)
{
    uint8_t server_key[CURVE_KEY_BYTES], client_key[CURVE_KEY_BYTES];
    curve_public_key(server_secret, server_key);
    curve_public_key(client_secret, client_key);
    struct side client = {.config = {.mechanism = ZMTP_CURVE, .server_key = client_key}};
    struct side server = {.config = {.mechanism = ZMTP_CURVE,
                                     .secret_key = server_secret,
                                     .admit = admit,
                                     .context = client_key}};
    shake(check, &client, &server); /* the client expects another server */
    CHECK(check, client.rc < 0 && strstr(client.peer.failure, "key") && server.rc == -EACCES);
    client.config.server_key = server_key;
    shake(check, &client, &server); /* the server expects another client */
    CHECK(check, client.rc == -EACCES && server.rc == -EACCES);
    client.config.secret_key = client_secret;
    shake(check, &client, &server);
    CHECK(check, succeeded(&client) && succeeded(&server));
    sealed_frames(check, &client.peer.curve, &server.peer.curve);
    sealed_frames(check, &server.peer.curve, &client.peer.curve);

    char text[CURVE_KEY_TEXT_BYTES + 2];
    curve_key_format(server_key, text);
    memcpy(text + 40, "\r\n", 3);
    CHECK(check, curve_key_parse(text, client_key) == 0);
    CHECK(check, memcmp(client_key, server_key, CURVE_KEY_BYTES) == 0);
    text[39] = '\0';
    CHECK(check, curve_key_parse(text, client_key) == -SKEIN_EINVALID);
}

/* The result of a NULL handshake with a peer that greets and then sends @bytes. */
static int
after_greeting(struct check *check, const char *bytes, size_t count)
{
    uint8_t input[128] = {0xff, [9] = 0x7f, 3, 0, 'N', 'U', 'L', 'L'};
    memcpy(input + 64, bytes, count);
    struct wire_reader seen = wire_reader_of(input, 64 + count);
    struct skein_stream *ends[2];
    struct zmtp_peer peer;
    CHECK(check, skein_stream_pipe(ends, 0) == 0);
    CHECK(check, skein_stream_shutdown(ends[1], SKEIN_NEVER) == 0);
    int rc = zmtp_handshake(ends[0], &seen, &(struct zmtp_config){0}, &peer, SKEIN_NEVER);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    return rc < 0 ? rc : (int)wire_left(&seen);
}

static int
cases(void *arg)
{
    struct check *check = arg;
    CHECK(check, after_greeting(check, "\6\0\0\0\1\0\0\0\0", 9) == -SKEIN_ETOOBIG);
    CHECK(check, after_greeting(check, "\4\10\5READY\7x", 10) == -SKEIN_EPROTO);
    CHECK(check, after_greeting(check, "\4\6\5REA", 6) == -SKEIN_EEOF);
    CHECK(check, after_greeting(check, "\4\6\5READY\0\1x", 11) == 3);
    null_and_plain(check);
    curve(check);
    return 0;
}

static void
handshakes(void **state)
{
    net_test_run(cases);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(handshakes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
