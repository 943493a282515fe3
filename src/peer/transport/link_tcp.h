/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_TCP_H
#define PEER_LINK_TCP_H

#include "base/units.h"
#include "peer/link.h"
#include "peer/link_frame.h"
#include "peer/place.h"

/*
 * The link over byte streams: plain TCP, and with a key QUIC or TLS over TCP.
 *
 *   node 1                                   node 2
 *   dialler of 2 <--- connection ----> accepted      carries, both ways
 *   accepted     <--- connection ----> dialler of 1  stands by
 *
 * Each node listens on its peer address and dials every other. The dialler identifies itself in a
 * hello (link_frame.h), the other side answers with a verdict, and then frames follow in both
 * directions. While both connections of a pair are up, both sides send on the *carrier*, which is
 * the connection that the lower-numbered node dialled. TCP's acknowledgement is then piggybacked on
 * the answer instead of needing its own packet. While the carrier is busy with long messages,
 * send_ahead uses the other, *standby* connection, so that a value that takes longer than an
 * election timeout to send does not depose the leader. A node's newer connection replaces its older
 * one. Plain TCP does not authenticate the dialler, so it is only for loopback and for networks
 * where nobody else can connect. Two nodes of different builds use the newest version of the
 * protocol that both speak, or refuse each other and say why.
 *
 * A node with a key accepts QUIC and TLS on the UDP and TCP port of its address, and dials with one
 * of them. Each pair then has one such pair of streams for each enum link_channel, and a peer must
 * prove the key that is listed for the number in its hello. Plaintext remains possible only with a
 * peer that has no key, on loopback, and during a migration (docs/design/membership.md).
 *
 * Each connection may queue queue_bytes_max. At most 64 connections are accepted at a time,
 * and a new connection evicts the oldest that has sent no hello. A hello must arrive within 5 s,
 * and a frame has at most REPLICA_MESSAGE_BYTES_MAX. A peer that reads nothing, or acknowledges
 * nothing, for 10 s is disconnected.
 */
struct link_tcp_options {
    const char *cluster_name;
    uint32_t node;
    const struct replica_peer *peers; /* includes this node, whose entry says where to listen */
    uint32_t peer_count;
    uint64_t queue_bytes_max; /* default 64 MiB */
    /* Where to listen. If it is NULL, the link uses this node's entry in `peers`. */
    const struct skein_addr *listen;
    const char *listen_host;     /* A host name that replaces the address in `listen`, or NULL. */
    bool loopback_only;          /* refuse plaintext dials of host names that are not loopback */
    const struct skein_key *key; /* NULL: plaintext only */
    const struct skein_key *previous_key; /* during a rotation, or NULL */
    /* Called before each connection attempt. It may replace *@addr with the current address of the
     * node that has @key. */
    void (*locate)(void *arg, const struct skein_public_key *key, struct skein_addr *addr);
    void *locate_arg;
    bool awaits_members;      /* see replica_link.await_members_ns */
    bool migrating, over_tcp; /* as in struct replica_keys */
    /* Relays need a key and QUIC. If a relay has this node's key, this node serves as that relay.
     * May be NULL. */
    const struct replica_relays *relays;
    const char *data_dir; /* where a link with relays keeps its peers' addresses; may be NULL */
    /* The election timeout. If it is 0, the node has no failure detector. */
    uint64_t election_ns;
    uint64_t tick_ns; /* the heartbeat interval, for timeout_keep_alive_ns */
};

/*
 * link_tcp_open - create a link, and copy @options. The link does nothing until its `start`, which
 * may return -EADDRINUSE.
 * **Ownership**: the link's `stop` frees it. **Returns** 0; -SKEIN_EINVALID if @node is not among
 * the peers, or a count is out of range.
 */
int link_tcp_open(struct replica_link **out_link,
                  const struct link_tcp_options *options) SKEIN_MUST_CHECK;

/* link_tcp_listen_addr - where @link listens; all zero if it is of another kind. */
struct skein_addr link_tcp_listen_addr(struct replica_link *link);

/* link_secure_quic - return the QUIC endpoint of a started link, on which other protocols can be
 * served too. Returns NULL if @link has none. */
struct skein_quic *link_secure_quic(const struct replica_link *link);

/* link_watch - let the kernel notice within 10 s that the socket's peer has vanished. */
void link_watch(int handle);

/* link_is_hang_up - whether a connection failed with @error because the other side has closed or
 * refused it, which suggests that its process has ended (see on_down). */
bool link_is_hang_up(int error);

/* link_resolve - the addresses to try for @peer, IPv4 first. There is at least one, unless @peer
 * needs a relay. @dns is opened when it is first needed. Suspends.
 * **Returns** 0, or an error of skein_dns_lookup. */
struct skein_dns;
struct skein_dns_addresses;
int link_resolve(struct skein_dns **dns, const struct replica_peer *peer,
                 struct skein_dns_addresses *out_addresses, uint64_t deadline_ns);

#endif
