/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: tls://, ws:// and wss:// conform, every dialect works over tls://, messages carry the
 * verified identity, and a refusal says which check failed. */
#include "skein/msg_auth.h"
#include "skein/msg_tls.h"
#include "tests/conformance/msg_transport_suite.h"
#include "tests/support/msg_fixture.h"
#include "tests/support/net_fixture.h"
#include "tests/support/tls_fixture.h"

static struct tls_fixture fixture;

static struct skein_msg_tls_options
secure(struct skein_tls_options options)
{
    struct skein_msg_tls_options result = {0};
    options.handshake_timeout_ns = 60000 * MS_NS;
    MUST_BE(skein_tls_open_why(&result.tls, &options, NULL), 0);
    return result;
}

static struct skein_msg_socket *
dial(const char *url, const struct skein_msg_tls_options *tls, enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_REQ, NULL);
    struct skein_msg_endpoint_options options = {.dialect = dialect, .transport_options = tls};
    MUST(skein_msg_connect(socket, url, &options, NULL) >= 0);
    return socket;
}

static const char *
listen_at(struct skein_msg_socket *socket, const char *url, const struct skein_msg_tls_options *tls)
{
    return msg_test_listen(socket, url,
                           &(struct skein_msg_endpoint_options){.transport_options = tls});
}

static void
ask(struct skein_msg_socket *client, struct skein_msg_socket *server, const char *client_name)
{
    msg_test_send(client, "hello");
    struct skein_msg request = msg_test_recv(server);
    MUST(strcmp(request.identity->name, client_name) == 0);
    MUST_BE(skein_msg_reply(server, &request, &request, msg_test_soon()), 0);
    skein_msg_release(&request, 1);
    msg_test_expect_text(client, "hello");
    msg_test_close(client);
}

static void
refused(struct skein_msg_socket *client, struct skein_msg_socket *reporter, const char *words)
{
    EVENTUALLY(strstr(skein_msg_last_error(reporter), words));
    msg_test_abort(client);
}

static int
with_certificates(void *unused)
{
    struct skein_msg_tls_options ours = secure(tls_fixture_server_options(&fixture, true));
    struct skein_msg_tls_options known = secure(tls_fixture_client_options(&fixture, true));
    struct skein_msg_tls_options anonymous = secure(tls_fixture_client_options(&fixture, false));
    struct skein_msg_socket *server = msg_test_open(SKEIN_MSG_REP, NULL), *client;
    char why[SKEIN_WHY_BYTES_MAX];
    MUST_BE(skein_msg_listen(server, "tls://127.0.0.1:0", NULL, why), -SKEIN_EINVALID);
    MUST(strstr(why, "certificate"));
    const char *url = listen_at(server, "tls://127.0.0.1:0", &ours);
    ask(dial(url, &known, SKEIN_MSG_DIALECT_MSG), server, "CN=client");
    ask(dial(url, &known, SKEIN_MSG_DIALECT_SP), server, "CN=client");
    ask(dial(url, &known, SKEIN_MSG_DIALECT_ZMTP), server, "CN=client");

    refused(dial(url, &anonymous, SKEIN_MSG_DIALECT_MSG), server, "no certificate");
    client = dial(url, NULL, SKEIN_MSG_DIALECT_MSG);
    refused(client, client, "trusted authority");
    known.server.name = "example.org";
    client = dial(url, &known, SKEIN_MSG_DIALECT_MSG);
    refused(client, client, "not valid for the name");
    msg_test_close(server);
    skein_tls_close(ours.tls);
    skein_tls_close(known.tls);
    skein_tls_close(anonymous.tls);
    return 0;
}

static int
with_raw_keys(void *unused)
{
    struct skein_key keys[2];
    char name[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    MUST(skein_key_generate(&keys[0]) == 0 && skein_key_generate(&keys[1]) == 0);
    struct skein_msg_tls_options theirs = secure((struct skein_tls_options){.key = &keys[0]});
    struct skein_msg_tls_options ours = secure((struct skein_tls_options){.key = &keys[1]});
    struct skein_msg_socket *server = msg_test_open(SKEIN_MSG_REP, NULL);
    theirs.server.key = &keys[1].public_key;
    ask(dial(listen_at(server, "tls+tcp://127.0.0.1:0", &ours), &theirs, SKEIN_MSG_DIALECT_MSG),
        server, skein_public_key_format(&keys[0].public_key, name));
    msg_test_close(server);
    skein_tls_close(ours.tls);
    skein_tls_close(theirs.tls);
    return 0;
}

static int
conforms(void *check)
{
    struct skein_msg_tls_options server = secure(tls_fixture_server_options(&fixture, true));
    struct skein_msg_tls_options client = secure(tls_fixture_client_options(&fixture, true));
    client.server.name = "127.0.0.1"; /* whichever host name the suite dials */
    const struct msg_transport_subject subjects[] = {
        {"tls://127.0.0.1:0", "tls://127.0.0.1", NULL, &server, &client, .has_addresses = true,
         .identity = SKEIN_IDENTITY_CERTIFICATE, .sockets_only = true},
        {"wss://127.0.0.1:0/feed", "wss://127.0.0.1:x", NULL, &server, &client,
         .has_addresses = true, .identity = SKEIN_IDENTITY_CERTIFICATE, .sockets_only = true},
        {"ws://127.0.0.1:0/feed", "ws://127.0.0.1:x", .has_addresses = true, .sockets_only = true},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(subjects); i++)
        msg_transport_suite_run(check, &subjects[i]);
    skein_tls_close(server.tls);
    skein_tls_close(client.tls);
    return 0;
}

/* Over WebSocket, SP has no byte stream for a hook to talk on. */
static int
hooks_refuse_sp_over_websocket(void *unused)
{
    static const struct skein_msg_token token = {.token = "open sesame"};
    static const struct skein_msg_challenge challenge = {.secret = "open sesame"};
    const struct skein_msg_hook hooks[] = {skein_msg_token_hook(&token),
                                           skein_msg_challenge_hook(&challenge)};
    for (size_t i = 0; i < BASE_COUNT_OF(hooks); i++) {
        struct skein_msg_endpoint_options options = {.hook = hooks[i]};
        struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
        struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, NULL);
        const char *url = msg_test_listen(pull, "ws://127.0.0.1:0/feed", &options);
        options.dialect = SKEIN_MSG_DIALECT_SP;
        MUST_BE(skein_msg_connect(push, url, &options, NULL), 0);
        EVENTUALLY(strstr(skein_msg_last_error(push), "sp dialect over WebSocket"));
        EVENTUALLY(strstr(skein_msg_last_error(pull), "sp dialect over WebSocket"));
        MUST_BE(msg_test_stats(pull).connect_count, 0);
        msg_test_abort(push);
        msg_test_abort(pull);
    }
    return 0;
}

static void
every_case(void **state)
{
    net_test_run(with_certificates);
    net_test_run(with_raw_keys);
    net_test_run(hooks_refuse_sp_over_websocket);
    net_test_run(conforms);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_case)};
    tls_fixture_init(&fixture);
    int failed_count = cmocka_run_group_tests_name("messaging over TLS", tests, NULL, NULL);
    tls_fixture_deinit(&fixture);
    return failed_count;
}
