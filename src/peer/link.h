/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_H
#define PEER_LINK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "core/backend.h"
#include "peer/link_frame.h"
#include "skein/key.h"

/*
 * The seam between replicas: delivers *authenticated peer, message*.
 *
 * A link carries whole messages between the nodes of one cluster, at most once, not necessarily in
 * order, possibly never. What it vouches for is who sent a message: `from` in on_message is the
 * peer's authenticated number, whatever the message itself claims. Implementations:
 * peer/link_tcp (connections; plain, loopback by default) and sim/.
 *
 * Bounds: each peer has a queue limited in bytes; what does not fit is dropped, counted and
 * reported by -SKEIN_EAGAIN. The peers may change while it runs; calls of neither kind suspend but
 * start and stop.
 */

#define REPLICA_NODES_MAX 15
/* The largest message; larger frames end the connection. */
#define REPLICA_MESSAGE_BYTES_MAX (64u << 20)

/* With its NUL. The longest member list must fit into a checkpoint's header. */
#define REPLICA_HOST_BYTES 128

struct replica_peer {
    uint32_t node;                 /* 1 to 65535 */
    struct skein_addr addr;        /* with a host name: the port, and maybe a fallback address */
    char host[REPLICA_HOST_BYTES]; /* resolved before each connection attempt; or empty */
    struct skein_public_key key;   /* all zero: the node talks plaintext */
    uint64_t ticket;               /* the ticket that it joined with; 0: none */
    bool to_promote;               /* a learner that the leader makes a voter without being asked */
    bool key_unrecorded;           /* local: the key is from the options, not from the log */
};

static inline bool
replica_key_is_set(const struct skein_public_key *key)
{
    return !skein_public_key_equal(key, &(const struct skein_public_key){{0}});
}

/* This node's keys. The signatures are behind functions, so that the simulator can bring its own.
 */
struct replica_keys {
    struct skein_public_key key;
    struct skein_public_key previous; /* during a rotation; otherwise all zero */
    /* Plaintext is allowed with any peer until the log has recorded that peer's key. */
    bool migrating;
    bool over_tcp; /* this node dials with TLS over TCP instead of QUIC */
    void (*sign)(const struct replica_keys *keys, bool with_previous, const void *data,
                 size_t count, uint8_t out_signature[SKEIN_SIGNATURE_BYTES]);
    bool (*verify)(const struct skein_public_key *key, const void *data, size_t count,
                   const uint8_t signature[SKEIN_SIGNATURE_BYTES]);
};

/* The first byte of a message is its kind. These kinds have a meaning for the link, which gives
 * some of them a channel of their own (peer/wire/hello.h). */
enum link_kind {
    LINK_KIND_RAFT = 1,
    LINK_KIND_FORWARD,
    LINK_KIND_FORWARD_REPLY,
    LINK_KIND_SNAPSHOT,
    LINK_KIND_PEER = 128 /* a message of peer/message.h follows */
};

struct peer_node;
struct replica_link;
struct wire_writer;

/* With its NUL. */
#define LINK_REASON_BYTES 256

struct replica_link_handler {
    void *owner;
    /* A message from the authenticated @from. @message is borrowed (take a reference to keep it).
     * Called on the shard, from a fiber of the link; must not suspend. */
    void (*on_message)(void *owner, uint32_t from, struct bytes message);
    /* What was sent to @node lately may be lost (a connection broke, a queue was full). */
    void (*on_lost)(void *owner, uint32_t node);
    /* @node has hung up one connection, and the one that this node dialled may be dead too. That
     * shows only when something is sent. May be NULL. */
    void (*on_doubt)(void *owner, uint32_t node);
    /* The process of @node seems to have ended: its side has closed the last connection, or refuses
     * a new one. Silence is no such evidence. May be NULL. */
    void (*on_down)(void *owner, uint32_t node);
    /* @node was reached and answers that it does not know this node. NULL: nobody asks. */
    void (*on_refused)(void *owner, uint32_t node);
    /* @node answers that it lists another key for this node. NULL: nobody asks. */
    void (*on_key_refused)(void *owner, uint32_t node);

    /* A link may call these five unless they are NULL. None may suspend. */
    /* What this node says about its cluster in a hello. */
    void (*claim)(void *owner, struct link_claim *out_claim);
    /* An unknown peer dials as @node. Returns the answer for a node of another cluster, or
     * LINK_WELCOME to leave the refusal as it is. */
    enum link_verdict (*on_claim)(void *owner, uint32_t node, const struct link_claim *claim,
                                  struct bytes credential);
    /* The node at the address of @node answers that it is of another cluster. */
    void (*on_other_cluster)(void *owner, uint32_t node, bool is_successor);
    /* Whether this node has been without a leader for long, so the peers may have moved. */
    bool (*is_leaderless)(void *owner);
    /* Whether this node waits to be admitted, so that peers rightly do not know it yet. */
    bool (*is_joining)(void *owner);

    /* Only a link with keys calls the rest (replica/reconfig/reconfig.h). None may suspend. */
    /* Append what this node shows to a peer that does not know its key. */
    void (*credential)(void *owner, struct wire_writer *out);
    /* The holder of @key claims to be @node, but set_peer has not named that key for that node.
     * Before it returns LINK_WELCOME, the owner makes sure that @node is a peer. */
    enum link_verdict (*admit)(void *owner, uint32_t node, const struct skein_public_key *key,
                               struct bytes credential);
    /* Why `admit` has just answered @node with LINK_NOT_YET, or NULL. The other node gets that as
     * @reason. Both entries may be NULL. */
    const char *(*explain_wait)(void *owner, uint32_t node);
    void (*on_wait)(void *owner, uint32_t from, const char *reason);
    /* @node refuses this node's ticket. */
    void (*on_ticket_refused)(void *owner, uint32_t node, enum link_verdict verdict);

    /* @node answers that it is loading. It may be NULL, and must not suspend. */
    void (*on_loading)(void *owner, uint32_t node, const struct link_loading *figures);
};

struct replica_link_stats {
    uint64_t sent, received; /* messages */
    uint64_t sent_bytes, received_bytes;
    uint64_t dropped_queue_full, dropped_unconnected,
        refused; /* refused: handshakes and frames that broke the protocol */
    /* Connections accepted from nodes that speak an older version of the protocol than this one. */
    uint64_t welcomed_older;
    uint64_t verdicts[LINK_VERDICT_END]; /* answers to the hellos of other nodes */
};

struct replica_link_ops {
    const char *name;
    bool copies; /* its sends keep no reference, so a message can be borrowed */
    /* start - begin to listen, dial and deliver to @handler (borrowed until stop returns). May
     * suspend. */
    int (*start)(struct replica_link *link, const struct replica_link_handler *handler);
    /* send - queue one message for @node; takes a reference of its own. 0, -SKEIN_EAGAIN (queue
     * full), -SKEIN_ENOTFOUND. */
    int (*send)(struct replica_link *link, uint32_t node, struct bytes message);
    /* send_ahead - the same for a short message that is worth nothing when it comes late: it may
     * overtake those that were sent before, and does when they are long. */
    int (*send_ahead)(struct replica_link *link, uint32_t node, struct bytes message);
    /* connected - whether a message sent now has a way. */
    bool (*connected)(struct replica_link *link, uint32_t node);
    /* set_peer - @peer is one from now on, or has another address now. Before start and after.
     * 0, or what starting a fiber gives. This and the next two are NULL in a link that several
     * hosts share, which reaches every node. */
    int (*set_peer)(struct replica_link *link, const struct replica_peer *peer);
    /* drop_peer - @node is none any more: its connections end, what is queued for it is dropped,
     * and it is refused. Unknown: nothing happens. */
    void (*drop_peer)(struct replica_link *link, uint32_t node);
    void (*stats)(struct replica_link *link, struct replica_link_stats *out_stats);
    /* stop - deliver nothing more, end every fiber of the link, free it. Suspends. */
    void (*stop)(struct replica_link *link);
    /* peer_key - the key that @node has proved on the connection in use. False if that connection
     * is plaintext or there is none. Only a link with keys needs this. */
    bool (*peer_key)(struct replica_link *link, uint32_t node, struct skein_public_key *out_key);
    /* send_aside - as send_ahead, but by the connection to @node that is not in use, if there is
     * one. A second process of that node may be at its end (replica/peer/peer.h). May be NULL. */
    int (*send_aside)(struct replica_link *link, uint32_t node, struct bytes message);
    /* is_dialled - whether a connection that was dialled at the address of @node is up. For this
     * node itself, whether any peer has dialled one. NULL in a link without addresses. */
    bool (*is_dialled)(struct replica_link *link, uint32_t node);
    /* is_previous - whether the connection in use leads to the last release. May be NULL. */
    bool (*is_previous)(struct replica_link *link, uint32_t node);
    /* say_loading - before start: listen, and turn every peer away with these figures. It may
     * suspend, and start reports a failure. May be NULL. */
    void (*say_loading)(struct replica_link *link, const struct link_loading *figures);
};

/* Every implementation begins with this. */
struct replica_link {
    const struct replica_link_ops *ops;
    struct peer_node *node; /* the node's instance of this layer; NULL in a partition's link */
    const struct replica_keys *keys; /* NULL: the link is plaintext only */
    uint16_t listen_port;            /* for messages */
    /* A node that lists only itself listens this long for members of an earlier cluster before it
     * serves a new one (replica/peer/foreign_cluster.h). */
    uint64_t await_members_ns;
    uint64_t founding_wait_ns; /* any other founder listens this long */
};

#endif
