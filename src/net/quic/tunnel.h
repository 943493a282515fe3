/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_TUNNEL_H
#define NET_QUIC_TUNNEL_H

#include "net/quic/internal.h"

/*
 * A tunnel is a TCP connection that carries the datagrams between a relay and one of its clients,
 * for a network that blocks UDP. The client sends QUIC_TUNNEL_MAGIC, and then both sides send
 *
 *     length (2 bytes, least significant first) | datagram
 *
 * To the rest of the endpoint a tunnel is only a remote address, from the discard prefix (RFC
 * 6666). So the handshake, the admission and the limits are those of UDP, and leaving a tunnel is
 * an ordinary QUIC migration. The address of a tunnel that has ended leads nowhere.
 */

/* Returns whether @addr is the placeholder address of a tunnel. No network routes such addresses,
 * so callers reject them in packets and messages from the network. */
static inline bool
quic_is_tunnel(const struct skein_addr *addr)
{
    return wire_load(addr->ip, 8) == 1;
}

/* Returns the route to @remote, which may be a tunnel. A tunnel gets a local address of its own,
 * because ngtcp2 migrates only between different local addresses. */
static inline struct quic_route
quic_route_to(const struct skein_quic *quic, const struct skein_addr *remote)
{
    return (struct quic_route){.local = quic_is_tunnel(remote) ? *remote : quic->local,
                               .remote = *remote};
}

/* Makes a tunnel that connects to one of @addrs once it has a datagram to send, and lasts until it
 * fails or is closed. Returns its address. */
struct skein_addr quic_tunnel_dial(struct skein_quic *quic, const struct skein_addr *addrs,
                                   size_t count);
/* Makes a tunnel of the accepted socket @handle. The tunnel ends after the handshake timeout unless
 * a registered client holds it by then. */
void quic_tunnel_adopt(struct skein_quic *quic, int handle, bool owes_magic);

/* These do nothing unless @addr is that of a live tunnel. */
void quic_tunnel_send(struct skein_quic *quic, const struct skein_addr *addr, const void *data,
                      size_t count);
void quic_tunnel_hold(struct skein_quic *quic, const struct skein_addr *addr);
void quic_tunnel_release(struct skein_quic *quic, const struct skein_addr *addr);
void quic_tunnel_close(struct skein_quic *quic, const struct skein_addr *addr);
/* Returns the real address of the TCP peer if @addr is an accepted tunnel, or @addr itself if it is
 * not a live tunnel. */
struct skein_addr quic_tunnel_peer(struct skein_quic *quic, const struct skein_addr *addr);

/* Ends all tunnels of an endpoint that is closing. Suspends. */
void quic_tunnels_stop(struct skein_quic *quic);

#endif
