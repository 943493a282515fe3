/* SPDX-License-Identifier: Apache-2.0 */
#include <arpa/inet.h>
#include <string.h>

#include "base/assert.h"
#include "net/tls/context.h"

static struct tls_session *
session_of(gnutls_session_t gnutls)
{
    return gnutls_db_get_ptr(gnutls);
}

static int
on_certificate(gnutls_session_t gnutls)
{
    struct tls_session *session = session_of(gnutls);
    session->verified = tls_verify_peer(session) == 0;
    return session->verified ? 0 : GNUTLS_E_CERTIFICATE_ERROR;
}

static void
read_server_name(struct tls_session *session)
{
    size_t bytes = sizeof(session->name);
    unsigned type;
    if (gnutls_server_name_get(session->gnutls, session->name, &bytes, &type, 0) < 0)
        session->name[0] = '\0';
}

/* GnuTLS's own selection compares names literally, and so never picks a wildcard certificate. */
int
tls_select_chain(gnutls_session_t gnutls, const gnutls_datum_t *issuers, int issuer_count,
                 const gnutls_pk_algorithm_t *algorithms, int algorithm_count,
                 gnutls_pcert_st **out_chain, unsigned *out_count, gnutls_privkey_t *out_key)
{
    struct tls_session *session = session_of(gnutls);
    struct tls_credentials *c = session->credentials;
    struct tls_chain *chain = &c->chains[0];
    if (session->flags & TLS_SESSION_SERVER && c->chain_count > 1) {
        read_server_name(session);
        struct tls_chain *named = session->name[0] ? tls_names_find(c, session->name) : NULL;
        chain = named ? named : chain;
    }
    *out_chain = chain->certificates;
    *out_count = chain->count;
    *out_key = chain->key;
    return 0;
}

/* Certificates hold neither the brackets of "[::1]" nor the final dot of "example.org.". */
static bool
copy_name(char out_name[TLS_NAME_BYTES], const char *name)
{
    size_t bytes = strlen(name);
    if (bytes >= 2 && name[0] == '[' && name[bytes - 1] == ']') {
        name++;
        bytes -= 2;
    } else if (bytes > 1 && name[bytes - 1] == '.') {
        bytes--;
    }
    if (bytes >= TLS_NAME_BYTES)
        return false;
    memcpy(out_name, name, bytes);
    out_name[bytes] = '\0';
    return true;
}

static int
expect_server(struct tls_session *session, const struct skein_tls_peer *peer)
{
    const struct skein_tls *tls = session->tls;
    if (peer && peer->name && !copy_name(session->name, peer->name))
        return tls_session_fail(session, SKEIN_TLS_CONFIG, "the server's name is too long");
    if (peer && peer->key) {
        if (!tls->raw_keys)
            return tls_session_fail(session, SKEIN_TLS_CONFIG,
                                    "connecting by key needs a context with a raw key");
        session->has_expected_key = true;
        session->expected_key = *peer->key;
    }
    if (tls->skip_verify || tls->pin_count > 0)
        return 0;
    if (tls->raw_keys ? !session->has_expected_key && !tls->admit : !session->name[0])
        return tls_session_fail(session, SKEIN_TLS_CONFIG,
                                "cannot verify a server without its %s or a pin",
                                tls->raw_keys ? "key" : "name");
    return 0;
}

static int
set_up_client(struct tls_session *session)
{
    /* RFC 6066 forbids addresses in SNI. */
    struct in_addr address;
    const char *name = session->name;
    if (!name[0] || strchr(name, ':') || inet_pton(AF_INET, name, &address) == 1)
        return 0;
    return gnutls_server_name_set(session->gnutls, GNUTLS_NAME_DNS, name, strlen(name));
}

static int
set_up_server(struct tls_session *session, bool tickets)
{
    if (tls_checks_clients(session))
        gnutls_certificate_server_set_request(session->gnutls, session->tls->client_optional
                                                                   ? GNUTLS_CERT_REQUEST
                                                                   : GNUTLS_CERT_REQUIRE);
    return tickets ? gnutls_session_ticket_enable_server(session->gnutls,
                                                         &session->credentials->ticket_key)
                   : 0;
}

static int
set_up(struct tls_session *session)
{
    struct skein_tls *tls = session->tls;
    bool server = session->flags & TLS_SESSION_SERVER, quic = session->flags & TLS_SESSION_QUIC;
    bool tickets = tls->resumption && !quic;
    int rc = gnutls_init(&session->gnutls,
                         (server ? GNUTLS_SERVER : GNUTLS_CLIENT | GNUTLS_KEY_SHARE_TOP) |
                             (tls->raw_keys ? GNUTLS_ENABLE_RAWPK : 0) |
                             (quic ? GNUTLS_NO_END_OF_EARLY_DATA : GNUTLS_NONBLOCK) |
                             (tickets ? 0 : GNUTLS_NO_TICKETS));
    if (rc < 0) {
        session->gnutls = NULL;
        return rc;
    }
    gnutls_session_t gnutls = session->gnutls;
    gnutls_db_set_ptr(gnutls, session);
    gnutls_session_set_verify_function(gnutls, on_certificate);
    /* GnuTLS counts the messages of both sides together. */
    gnutls_handshake_set_max_packet_length(gnutls, (size_t)2 * SKEIN_TLS_HANDSHAKE_BYTES_MAX);
    gnutls_handshake_set_timeout(gnutls, 0); /* the callers have deadlines */
    rc = gnutls_priority_set(gnutls, quic ? tls->quic_priority : tls->stream_priority);
    if (rc == 0)
        rc = gnutls_credentials_set(gnutls, GNUTLS_CRD_CERTIFICATE, session->credentials->gnutls);
    gnutls_datum_t protocols[SKEIN_TLS_PROTOCOL_COUNT_MAX];
    for (size_t i = 0; i < tls->protocol_count; i++)
        protocols[i] = (gnutls_datum_t){(unsigned char *)tls->protocols[i],
                                        (unsigned)strlen(tls->protocols[i])};
    if (rc == 0 && tls->protocol_count > 0)
        rc = gnutls_alpn_set_protocols(gnutls, protocols, (unsigned)tls->protocol_count,
                                       GNUTLS_ALPN_MANDATORY | GNUTLS_ALPN_SERVER_PRECEDENCE);
    if (rc < 0)
        return rc;
    return server ? set_up_server(session, tickets) : set_up_client(session);
}

int
tls_session_init(struct tls_session *session, struct skein_tls *tls, unsigned flags,
                 const struct skein_tls_peer *peer)
{
    *session = (struct tls_session){
        .tls = skein_tls_retain(tls), .credentials = tls_credentials_acquire(tls), .flags = flags};
    int rc = 0;
    if (!(flags & TLS_SESSION_SERVER))
        rc = expect_server(session, peer);
    else if (!tls->raw_keys && session->credentials->chain_count == 0)
        rc = tls_session_fail(session, SKEIN_TLS_CONFIG, "a server needs a certificate or a key");
    else if (tls->admit && !tls_checks_clients(session))
        rc = tls_session_fail(session, SKEIN_TLS_CONFIG,
                              "a server with `admit` needs authorities or pins for its clients");
    int gnutls_code = rc == 0 ? set_up(session) : 0;
    if (gnutls_code < 0)
        rc = tls_session_fail(session, SKEIN_TLS_CONFIG, "cannot start a TLS session: %s",
                              gnutls_strerror(gnutls_code));
    if (rc < 0)
        tls_session_deinit(session);
    return gnutls_code == GNUTLS_E_MEMORY_ERROR ? -SKEIN_ENOMEM : rc;
}

void
tls_session_deinit(struct tls_session *session)
{
    if (session->gnutls)
        gnutls_deinit(session->gnutls);
    tls_credentials_release(session->credentials);
    skein_tls_close(session->tls);
    session->gnutls = NULL;
    session->credentials = NULL;
    session->tls = NULL;
}

int
tls_session_finish(struct tls_session *session)
{
    /* A ticket carries the peer's certificate, which may have expired or lost its admission. */
    int rc = session->verified ? 0 : tls_verify_peer(session);
    if (rc < 0)
        return rc;
    session->verified = true;
    if (session->flags & TLS_SESSION_SERVER)
        read_server_name(session);
    session->tls->handshake_count++;
    if (gnutls_session_is_resumed(session->gnutls))
        session->tls->resumed_count++;
    return 0;
}
