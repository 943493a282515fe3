/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PEERS_H
#define REPLICA_PEERS_H

#include "peer/link.h"

/* The nodes of a cluster, as a person writes them: "1=127.0.0.1:7101,2=127.0.0.1:7102". A host name
 * may replace an address, and a public key may precede either: "3=KEY@db-3:7101". */
struct replica_peers {
    struct replica_peer list[REPLICA_NODES_MAX];
    uint32_t count;
};

/* replica_peers_parse - numbers 1 to 65535 and addresses with ports, each once.
 * **Returns** 0; -SKEIN_EINVALID, with what was expected and where in @out_why. */
int replica_peers_parse(const char *text, struct replica_peers *out_peers,
                        char out_why[256]) SKEIN_MUST_CHECK;
/* replica_peers_parse_some - the same, but a node may be given by its number alone:
 * "2,4=127.0.0.1:7104"; their port is 0. */
int replica_peers_parse_some(const char *text, struct replica_peers *out_peers,
                             char out_why[256]) SKEIN_MUST_CHECK;

/* replica_peer_parse - one entry, @bytes long. With @bare, a number alone is enough.
 * **Returns** as replica_peers_parse. */
int replica_peer_parse(const char *text, size_t bytes, bool bare, struct replica_peer *out_peer,
                       char out_why[256]) SKEIN_MUST_CHECK;

/* replica_peers_check_keys - whether the keys in @peers fit @node, which has a key if @has_key.
 * **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int replica_peers_check_keys(const struct replica_peers *peers, uint32_t node, bool has_key,
                             bool migrating, char out_why[256]) SKEIN_MUST_CHECK;

#define REPLICA_PLACE_BYTES (REPLICA_HOST_BYTES + 8)
/* replica_place_parse - "127.0.0.1:7101" or "db-3:7101" into the address and host of @peer.
 * **Returns** 0; -SKEIN_EINVALID with the reason. */
int replica_place_parse(const char *text, struct replica_peer *peer,
                        char out_reason[128]) SKEIN_MUST_CHECK;
/* replica_place_format - the reverse. Returns @out. */
const char *replica_place_format(const struct replica_peer *peer, char out[REPLICA_PLACE_BYTES]);
/* replica_host_is_valid - the @bytes at @name are a host name that a member list can hold. */
bool replica_host_is_valid(const char *name, size_t bytes);

/* replica_peers_beyond_loopback - the first known address that is not loopback, or NULL. */
const struct skein_addr *replica_peers_beyond_loopback(const struct replica_peer *peers,
                                                       uint32_t count);

#endif
