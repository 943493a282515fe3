/* SPDX-License-Identifier: Apache-2.0 */
/* ICMP errors which say that nobody listens at a peer's address any more. */
#include "net/quic/refusal.h"

#include "net/quic/internal.h"
#include "net/socket.h"

void
quic_heed_refusals(struct skein_quic *quic)
{
    quic->heeds_refusals = net_datagram_keep_refusals(quic->socket) == 0;
}

/* A connection that can fall back to a relay outlives its direct path. */
static bool
depends_on(const struct skein_quic_conn *conn, const struct skein_addr *remote)
{
    return conn->established && conn->quic->relay_count == 0 &&
           quic_addr_equal(&conn->route.remote, remote);
}

/* ICMP is not authenticated, but only a machine on the path can quote a current connection ID. */
static bool
is_genuine(struct skein_quic *quic, const struct skein_datagram *refused)
{
    const uint8_t *quote = refused->iov->iov_base;
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!depends_on(conn, &refused->addr))
            continue;
        const ngtcp2_cid *id = ngtcp2_conn_get_dcid(conn->ng);
        if (id->datalen == QUIC_ID_BYTES && refused->bytes > QUIC_ID_BYTES &&
            memcmp(quote + 1, id->data, QUIC_ID_BYTES) == 0)
            return true;
    }
    return false;
}

bool
quic_take_refusal(struct skein_quic *quic)
{
    uint8_t quote[1 + QUIC_ID_BYTES];
    struct skein_datagram refused = {.iov = &(struct iovec){quote, sizeof quote}, .iov_count = 1};
    int count = quic->heeds_refusals ? net_datagram_take_refusal(quic->socket, &refused) : -EAGAIN;
    if (count <= 0 || !is_genuine(quic, &refused))
        return count >= 0;
    /* Machines limit the rate of ICMP errors, so one error has to count for all connections. */
    list_for_each_safe (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (depends_on(conn, &refused.addr))
            quic_conn_end(conn, -ECONNREFUSED, NULL);
    }
    return true;
}
