/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_RELAY_H
#define PEER_LINK_RELAY_H

#include "peer/transport/link_tcp.h"

/*
 * How a link uses relays, and how it serves as a relay (docs/design/nodes.md). These
 * functions take a link of any kind. They run on its shard and do not suspend, unless they say
 * otherwise.
 */

/*
 * A link passes this node number to its handler's `admit` to ask whether a key may use the relay.
 * The credential then starts with the u16 node number that the key's holder claims. In
 * on_ticket_refused, this value means that a relay refused the ticket.
 */
#define LINK_RELAY_APPLICANT 0u

struct replica;
struct skein_quic;
struct skein_stream;

/* replica_link_of - the link of a replica's node. */
struct replica_link *replica_link_of(const struct replica *replica);

/* link_relays - the relays of @link, or NULL if it has none. Runs on any shard. */
const struct replica_relays *link_relays(const struct replica_link *link);
/* link_relay_trouble - why the node is not registered with relay @index, or NULL if it is. */
const char *link_relay_trouble(const struct replica_link *link, uint32_t index);
/* link_relay_is_over_tcp - whether the node reaches relay @index only by TCP. */
bool link_relay_is_over_tcp(const struct replica_link *link, uint32_t index);
/* link_relay_admit_keys - if this node is a relay, it also admits the keys for which @has_role is
 * true. A NULL @has_role turns this off. */
void link_relay_admit_keys(struct replica_link *link,
                           bool (*has_role)(void *arg, const struct skein_public_key *key),
                           void *arg);
/* link_relay_admit_stored - if this node is a relay, it also admits the @count @peers until
 * the link starts. They would otherwise be cut off for as long as the node loads its data. */
void link_relay_admit_stored(struct replica_link *link, const struct replica_peer *peers,
                             uint32_t count);

#define LINK_REFUSAL_DETAILS_BYTES 32

/* Fills in the details that a relay sends when it refuses @key as node @node. @owner is the `owner`
 * of the link's handler. */
typedef void link_explain_fn(void *owner, uint32_t node, const struct skein_public_key *key,
                             uint8_t out_details[LINK_REFUSAL_DETAILS_BYTES]);
void link_relay_explain_refusals(struct replica_link *link, link_explain_fn *explain);

/* A node that is not a member presents no credential to a relay. These callbacks let the owner of
 * the mesh explain why a relay refuses such a node, and handle such a refusal. */
struct link_mesh_refusals {
    /* Fills in what this node's relay tells a key that it refuses. */
    void (*explain)(void *owner, uint8_t out_details[LINK_REFUSAL_DETAILS_BYTES]);
    /* The relay with the key @relay has refused this node. */
    void (*on_refused)(void *owner, const struct skein_public_key *relay,
                       const uint8_t details[LINK_REFUSAL_DETAILS_BYTES]);
};
/* link_relay_share_refusals - set those callbacks. @refusals is borrowed, and is used while the
 * node accepts the connections of shards. */
void link_relay_share_refusals(struct replica_link *link, const struct link_mesh_refusals *refusals,
                               void *owner);

struct link_refusal {
    uint64_t at_ns; /* 0: there was none */
    enum link_verdict verdict;
    uint8_t details[LINK_REFUSAL_DETAILS_BYTES];
};
/* link_relay_refusal - the last refusal by relay @index of link_relays. Refusals are recorded only
 * from relays that are peers of the link. */
const struct link_refusal *link_relay_refusal(const struct replica_link *link, uint32_t index);

struct link_path {
    enum { LINK_PATH_NONE, LINK_PATH_DIRECT, LINK_PATH_RELAYED } kind;
    uint32_t relay_mask; /* for a relayed path, the entries of link_relays that can carry it */
    bool peer_has_relays;
};
/* link_path_to - describe the QUIC connections with @key. The path counts as relayed if either
 * direction is relayed. */
struct link_path link_path_to(const struct replica_link *link, const struct skein_public_key *key);

/* link_relay_dial - open a stream for a shard to @peer, on the link's own connection with that
 * node. Suspends, and needs a large stack. **Returns** 0; as skein_quic_pool_stream. */
int link_relay_dial(struct replica_link *link, const struct replica_peer *peer,
                    struct skein_stream **out_stream, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* link_relay_finds_twin - whether another process with @key, which is the link's own key, answers
 * through a relay. Call it before the link starts. It suspends for up to a few seconds. */
bool link_relay_finds_twin(const struct replica_link *link, const struct skein_key *key);
/* link_relay_watch_twin - call @on_twin, and give up the registration, if another process with the
 * link's key turns out to have registered with a relay first. @arg must outlive the link. */
void link_relay_watch_twin(struct replica_link *link, void (*on_twin)(void *arg), void *arg);

/* link_relay_use_for_tool - let a tool's new endpoint, which belongs to no node, dial through
 * @relays. The endpoint borrows @relays. **Returns** as quic_relay_add. */
int link_relay_use_for_tool(struct skein_quic *quic,
                            const struct replica_relays *relays) SKEIN_MUST_CHECK;

#endif
