/* SPDX-License-Identifier: Apache-2.0 */
/* A client's session tickets. Each is used once, so an observer cannot link two connections. */
#include <string.h>

#include "net/tls/context.h"

static void
discard(gnutls_datum_t data)
{
    if (data.data)
        explicit_bzero(data.data, data.size);
    gnutls_free(data.data);
}

void
tls_ticket_offer(struct tls_session *session, const uint8_t server[DIGEST_BYTES])
{
    struct tls_credentials *c = session->credentials;
    gnutls_datum_t data = {0};
    pthread_mutex_lock(&session->tls->lock);
    /* Newest first: an older ticket may be from before the server's last reload. */
    for (unsigned age = 1; age <= TLS_TICKET_COUNT && !data.data; age++) {
        struct tls_ticket *ticket = &c->tickets[(c->ticket_next - age) % TLS_TICKET_COUNT];
        if (memcmp(ticket->server, server, DIGEST_BYTES) == 0) {
            data = ticket->data;
            *ticket = (struct tls_ticket){0};
        }
    }
    pthread_mutex_unlock(&session->tls->lock);
    /* If GnuTLS rejects the ticket, the handshake is simply a full one. */
    if (data.data)
        gnutls_session_set_data(session->gnutls, data.data, data.size);
    discard(data);
}

void
tls_ticket_store(struct tls_session *session, const uint8_t server[DIGEST_BYTES])
{
    struct tls_credentials *c = session->credentials;
    struct tls_ticket fresh;
    memcpy(fresh.server, server, DIGEST_BYTES);
    if (gnutls_session_get_data2(session->gnutls, &fresh.data) < 0)
        return;
    pthread_mutex_lock(&session->tls->lock);
    struct tls_ticket *slot = &c->tickets[c->ticket_next++ % TLS_TICKET_COUNT];
    gnutls_datum_t oldest = slot->data;
    *slot = fresh;
    pthread_mutex_unlock(&session->tls->lock);
    discard(oldest);
}
