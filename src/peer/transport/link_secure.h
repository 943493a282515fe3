/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_SECURE_H
#define PEER_LINK_SECURE_H

#include "peer/transport/link_tcp.h"
#include "peer/wire/hello.h"
#include "skein/stream.h"

/*
 * Authenticated streams for the link, over QUIC or TLS with raw public keys. The handshake accepts
 * any key, because a new node has to show its ticket; the link authorizes the key when it reads the
 * hello. Everything but link_secure_open and link_secure_keys runs on a fiber and may suspend.
 */

#define LINK_PROTOCOL "skein-raft/1"
/* The number of streams that a peer may open. Only a node with relays allows more, for its
 * partitions, so a higher limit tells peers that a node has relays. */
#define LINK_STREAM_COUNT (4u * LINK_MEMBER_END)

struct link_secure;
struct skein_tls;

struct link_secure_handler {
    void *owner;
    /* A peer has opened a QUIC stream, which now belongs to the owner. */
    void (*on_stream)(void *owner, struct skein_stream *stream);
    /* Whether @key is a peer's. Connections of other keys are limited in time and number. */
    bool (*knows_key)(void *owner, const struct skein_public_key *key);
};

/* link_secure_open - create the state for authenticated streams, with a copy of the keys in
 * @options. It cannot fail. */
struct link_secure *link_secure_open(const struct link_tcp_options *options);
const struct replica_keys *link_secure_keys(struct link_secure *secure);
/* link_secure_key - the node's key, or its @previous one, which may be NULL. Runs on any shard. */
const struct skein_key *link_secure_key(const struct link_secure *secure, bool previous);
/* link_secure_tls - the TLS of the link's shard, once it has started. NULL if @secure is. */
struct skein_tls *link_secure_tls(const struct link_secure *secure);
/* link_secure_start - accept QUIC at @local. If its port is 0, @last_port is tried first.
 * **Returns** 0, or as skein_quic_open_why. */
int link_secure_start(struct link_secure *secure, const struct skein_addr *local,
                      uint16_t last_port,
                      const struct link_secure_handler *handler) SKEIN_MUST_CHECK;
/* link_secure_stop_accepting - stop accepting streams. The handler is not called afterwards.
 * @secure may be NULL. */
void link_secure_stop_accepting(struct link_secure *secure);
/* link_secure_close - free @secure, which may be NULL. All its streams must be closed already. */
void link_secure_close(struct link_secure *secure);

/* link_secure_dial - open a QUIC stream to @key. All streams to one key share a connection.
 * **Returns** 0, or as skein_quic_pool_stream. */
int link_secure_dial(struct link_secure *secure, const struct skein_public_key *key,
                     const struct skein_addr *addrs, size_t addr_count,
                     struct skein_stream **out_stream, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* link_secure_prioritize - set the priority of @stream according to @channel, if it is QUIC. */
void link_secure_prioritize(struct skein_stream *stream, enum link_channel channel);

/* link_secure_accept - replace *@stream by a TLS stream if the peer begins a handshake, and
 * otherwise by one that yields the peer's bytes. The caller closes *@stream, also after an error.
 * **Returns** 0; LINK_SECURE_TUNNEL if the peer is a relay's client; an error. */
#define LINK_SECURE_TUNNEL 1
int link_secure_accept(struct link_secure *secure, struct skein_stream **stream,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
