/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates between a connection's routes and the paths that ngtcp2 sees.
 *
 * ngtcp2 only compares and copies addresses, so a path need not show the real ports. Each path has
 * a number, which is one more than that of the path before it, and which changes a port. A route
 * that a connection has used before is therefore a new path. This matters because from version 1.12
 * ngtcp2 remembers paths, returns to one without checking that it still works, and then never
 * retires the connection ID that it has left.
 *
 * The dialer's local port is simply the number, since the kernel chooses its real source. The
 * acceptor mixes the number into the remote port, because to ngtcp2 another IP address would be a
 * reason to forget the congestion window. The number itself is kept in the remote flow label, which
 * ngtcp2 copies but does not compare.
 */
#include "net/quic/tunnel.h"

#define ANNOUNCE_NS (500 * MS_NS)

/* A relayed path has this address at both ends. It is from the discard prefix (RFC 6666). */
static const struct skein_addr relayed_addr = {.ip = {1, 0, [15] = 1}, .port = 1};

/* The factor keeps consecutive numbers from cancelling the difference of consecutive ports. */
static uint16_t
port_mask(uint16_t number)
{
    return (uint16_t)(number * 0x9e37u);
}

/* IPv4 stays in its mapped form. */
static void
to_sockaddr(const struct skein_addr *addr, ngtcp2_sockaddr_union *storage, ngtcp2_addr *out)
{
    storage->in6 = (struct sockaddr_in6){
        .sin6_family = AF_INET6, .sin6_port = htons(addr->port), .sin6_scope_id = addr->scope};
    memcpy(&storage->in6.sin6_addr, addr->ip, sizeof(addr->ip));
    *out = (ngtcp2_addr){&storage->sa, sizeof(storage->in6)};
}

static struct skein_addr
from_sockaddr(const ngtcp2_addr *from)
{
    const struct sockaddr_in6 *in6 = (const void *)from->addr;
    struct skein_addr addr = {.port = ntohs(in6->sin6_port), .scope = in6->sin6_scope_id};
    memcpy(addr.ip, &in6->sin6_addr, sizeof(addr.ip));
    return addr;
}

static uint16_t
number_of(const ngtcp2_path *path)
{
    return (uint16_t)((const struct sockaddr_in6 *)(const void *)path->remote.addr)->sin6_flowinfo;
}

void
quic_route_to_path(const struct quic_route *route, bool is_dialer, uint16_t number,
                   ngtcp2_path_storage *out)
{
    struct skein_addr local = route->relayed ? relayed_addr : route->local;
    struct skein_addr remote = route->relayed ? relayed_addr : route->remote;
    if (is_dialer)
        local = (struct skein_addr){.port = number};
    else
        remote.port ^= port_mask(number);
    to_sockaddr(&local, &out->local_addrbuf, &out->path.local);
    to_sockaddr(&remote, &out->remote_addrbuf, &out->path.remote);
    out->remote_addrbuf.in6.sin6_flowinfo = number;
    out->path.user_data = NULL;
}

void
quic_route_from_path(struct quic_route *route, const struct skein_quic_conn *conn,
                     const ngtcp2_path *path)
{
    route->remote = from_sockaddr(&path->remote);
    if (conn->dialed) {
        route->local = quic_route_to(conn->quic, &route->remote).local;
    } else {
        route->remote.port ^= port_mask(number_of(path));
        route->local = from_sockaddr(&path->local);
    }
    route->relayed = quic_addr_equal(&route->remote, &relayed_addr);
    if (route->relayed)
        route->local = route->remote = (struct skein_addr){0};
}

void
quic_path_of_packet(const struct skein_quic_conn *conn, const struct quic_route *route,
                    ngtcp2_path_storage *out_path)
{
    const ngtcp2_path *current = ngtcp2_conn_get_path(conn->ng);
    uint16_t number = number_of(current);
    struct quic_route current_route;
    quic_route_from_path(&current_route, conn, current);
    /* A stranded connection treats even its current route as a new path, to validate it again. */
    if (quic_route_equal(route, &current_route) && !conn->is_stranded) {
        quic_route_to_path(route, conn->dialed, number, out_path);
    } else if (conn->dialed) {
        /* The packet is late on the path that the dialer has left, or answers its probe. */
        bool is_probed = conn->probed_number == (uint16_t)(number + 1);
        quic_route_to_path(route, true, is_probed ? number + 1 : number - 1, out_path);
    } else {
        /* Skip a number with which the two ports would look the same. */
        do
            quic_route_to_path(route, false, ++number, out_path);
        while (ngtcp2_path_eq(&out_path->path, current));
    }
}

int
quic_conn_migrate(struct skein_quic_conn *conn, const struct quic_route *route, bool is_immediate)
{
    ngtcp2_path_storage path;
    uint64_t now_ns = conn->quic->now_ns;
    skein_assert(conn->dialed);
    uint16_t number = number_of(ngtcp2_conn_get_path(conn->ng)) + 1;
    quic_route_to_path(route, true, number, &path);
    quic_retire_guard(conn);
    int rc = is_immediate ? ngtcp2_conn_initiate_immediate_migration(conn->ng, &path.path, now_ns)
                          : ngtcp2_conn_initiate_migration(conn->ng, &path.path, now_ns);
    if (rc < 0)
        return rc;
    conn->probed_number = number;
    quic_conn_schedule(conn);
    return 0;
}

void
quic_conn_follow_endpoint(struct skein_quic_conn *conn)
{
    int rc =
        conn->established ? quic_conn_migrate(conn, &conn->route, true) : NGTCP2_ERR_INVALID_STATE;
    if (rc < 0 && rc != NGTCP2_ERR_CONN_ID_BLOCKED) {
        skein_quic_conn_abort(conn, 0); /* it is being dialed, or the peer forbids migration */
        return;
    }
    /* If earlier moves have used up the spare IDs, the connection keeps its ID and its path, which
     * looks to the peer like a NAT's new mapping. In either case only a packet with more than a
     * probe makes the peer follow. The first ping is due at once, because the peer may be
     * validating the address that we have just left, and would soon give up. */
    ngtcp2_conn_set_keep_alive_timeout(conn->ng, 1);
    conn->announcement = QUIC_ANNOUNCEMENT_DUE;
    conn->settled_ns = conn->quic->now_ns + 3 * ngtcp2_conn_get_pto(conn->ng);
    quic_conn_schedule(conn);
}

void
quic_conn_note_announcement(struct skein_quic_conn *conn)
{
    quic_conn_set_keep_alive(conn, MIN(conn->keep_alive_ns, ANNOUNCE_NS));
    conn->announcement = QUIC_ANNOUNCEMENT_SENT;
}
