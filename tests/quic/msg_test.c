/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: messaging works over quic:// in every dialect, names its peers by their keys, and trusts no
 * certificate by default. */
#include "skein/msg_quic.h"
#include "tests/conformance/msg_transport_suite.h"
#include "tests/support/msg_fixture.h"
#include "tests/support/net_fixture.h"

struct side {
    struct skein_key key;
    struct skein_msg_quic_options secure;
    struct skein_msg_endpoint_options endpoint;
};

static void
side_open(struct side *side)
{
    *side = (struct side){.endpoint.transport_options = &side->secure};
    MUST_BE(skein_key_generate(&side->key), 0);
    MUST_BE(skein_tls_open_why(&side->secure.quic.tls,
                               &(struct skein_tls_options){.key = &side->key}, NULL),
            0);
}

static struct skein_msg_socket *
dial(enum skein_msg_pattern pattern, const char *url, const struct side *side)
{
    struct skein_msg_socket *socket = msg_test_open(pattern, NULL);
    MUST(skein_msg_connect(socket, url, side ? &side->endpoint : NULL, NULL) >= 0);
    return socket;
}

static int
transport_contract(void *check)
{
    struct side server, client;
    side_open(&server);
    side_open(&client);
    client.secure.server.key = &server.key.public_key;
    /* Some cases disconnect while the peer does not read. */
    server.secure.drain_ns = client.secure.drain_ns = 200 * MS_NS;
    msg_transport_suite_run(check, &(struct msg_transport_subject){
                                       .url = "quic://127.0.0.1:0",
                                       .bad_url = "quic://127.0.0.1",
                                       .listen_options = &server.secure,
                                       .connect_options = &client.secure,
                                       .has_addresses = true,
                                       .identity = SKEIN_IDENTITY_KEY,
                                   });
    skein_tls_close(server.secure.quic.tls);
    skein_tls_close(client.secure.quic.tls);
    return 0;
}

static int
keys_and_dialects(void *arg)
{
    struct side server, client;
    side_open(&server);
    side_open(&client);
    client.secure.server.key = &server.key.public_key;
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    const char *url = msg_test_listen(rep, "quic://127.0.0.1:0", &server.endpoint);
    for (int dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        client.endpoint.dialect = dialect;
        struct skein_msg_socket *req = dial(SKEIN_MSG_REQ, url, &client);
        msg_test_send(req, "ping");
        struct skein_msg request = msg_test_recv(rep);
        MUST(!memcmp(request.identity->key, client.key.public_key.bytes, SKEIN_PUBLIC_KEY_BYTES));
        MUST_BE(skein_msg_reply(rep, &request, &request, msg_test_soon()), 0);
        skein_msg_release(&request, 1);
        msg_test_expect_text(req, "ping");
        msg_test_close(req);
    }
    EVENTUALLY(msg_test_stats(rep).peer_count == 0);
    msg_test_close(rep);
    skein_tls_close(server.secure.quic.tls);
    skein_tls_close(client.secure.quic.tls);
    return 0;
}

static int
throwaway_certificates(void *arg)
{
    static char large[900000];
    struct side trusting = {.endpoint = {.dialect = SKEIN_MSG_DIALECT_SP}};
    trusting.endpoint.transport_options = &trusting.secure;
    MUST_BE(skein_tls_open_why(&trusting.secure.quic.tls,
                               &(struct skein_tls_options){.insecure_skip_verify = true}, NULL),
            0);
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    const char *url = msg_test_listen(pull, "quic://127.0.0.1:0", NULL);
    struct skein_msg_socket *push = dial(SKEIN_MSG_PUSH, url, NULL);
    MUST_BE(skein_msg_connect(push, "quic://127.0.0.1", NULL, NULL), -SKEIN_EINVALID);
    EVENTUALLY(msg_test_stats(push).dial_failure_count > 0);
    MUST_BE(msg_test_stats(pull).peer_count, 0);
    msg_test_abort(push);

    /* SP has no confirmations, so this rests on the transport finishing before it closes. */
    push = dial(SKEIN_MSG_PUSH, url, &trusting);
    MUST_BE(skein_msg_send(push, large, sizeof(large), msg_test_soon()), 0);
    msg_test_close(push);
    struct skein_msg message = msg_test_recv(pull);
    MUST_BE(message.body.count, sizeof(large));
    skein_msg_release(&message, 1);
    msg_test_close(pull);
    skein_tls_close(trusting.secure.quic.tls);
    return 0;
}

/* The reader takes nothing, so a close that waited for drain_ns would never return. */
static int
closing_obeys_its_deadline(void *arg)
{
    static char job[100000];
    for (int listens = 0; listens < 2; listens++) {
        struct side server, client;
        side_open(&server);
        side_open(&client);
        client.secure.server.key = &server.key.public_key;
        (listens ? &server : &client)->secure.drain_ns = 3600 * SECOND_NS;
        struct skein_msg_socket *listener =
            msg_test_open(listens ? SKEIN_MSG_PUSH : SKEIN_MSG_PULL, NULL);
        const char *url = msg_test_listen(listener, "quic://127.0.0.1:0", &server.endpoint);
        struct skein_msg_socket *dialer =
            dial(listens ? SKEIN_MSG_PULL : SKEIN_MSG_PUSH, url, &client);
        struct skein_msg_socket *push = listens ? listener : dialer;
        MUST_BE(skein_msg_send(push, job, sizeof(job), msg_test_soon()), 0);
        while (skein_msg_send(push, job, sizeof(job), skein_deadline_in(200 * MS_NS)) == 0)
            continue;
        MUST_BE(skein_msg_close(push, skein_deadline_in(MS_NS), NULL), -SKEIN_ETIMEDOUT);
        msg_test_abort(listens ? dialer : listener);
        skein_tls_close(server.secure.quic.tls);
        skein_tls_close(client.secure.quic.tls);
    }
    return 0;
}

int
main(void)
{
    net_test_run(transport_contract);
    net_test_run(keys_and_dialects);
    net_test_run(throwaway_certificates);
    net_test_run(closing_obeys_its_deadline);
    return 0;
}
