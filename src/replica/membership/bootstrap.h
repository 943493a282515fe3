/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_BOOTSTRAP_H
#define REPLICA_BOOTSTRAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/wire.h"
#include "raft/raft.h"
#include "peer/link.h"
#include "replica/machine.h"

/*
 * How a cluster is bootstrapped and how a new disk finds its place: a pure machine, messages in,
 * decisions out. The argument for its safety is docs/design/membership.md.
 *
 * An UNINITIALIZED node takes one of three steps, and makes it durable before it acts on it:
 *
 *   all configured nodes are uninitialized, and its number is the lowest   decide -> MEMBER
 *   a peer's initial membership (the map) lists this incarnation           adopt  -> MEMBER
 *   a peer's map does not list it                                          join   -> JOINING
 *
 * JOINING is final here, because a configuration entry in the log admits the node.
 *
 * Each message names its sender's incarnation and the incarnation of the addressee that the sender
 * has heard last. Only a message that names ours counts, so replies to an earlier data directory of
 * this node are ignored.
 *
 * Nodes with another number of groups do not listen to each other. Two nodes without a first
 * membership have to be configured with the same nodes, or they do not listen to each other. A node
 * that is to be added later names itself beside the members, who are bootstrapped: it hears of
 * their membership from them and waits to be admitted.
 *
 * The founders also agree on the edition that they all read (docs/design/replication.md). Each
 * reports its own, and the node that decides passes the lowest on with the map.
 */

enum bootstrap_state { BOOTSTRAP_UNINITIALIZED, BOOTSTRAP_MEMBER, BOOTSTRAP_JOINING };
const char *bootstrap_state_name(enum bootstrap_state state);

/* The first membership: raft ids in ascending order, so by node number. */
struct bootstrap_map {
    uint8_t cluster[16];
    uint64_t ids[REPLICA_NODES_MAX];
    uint32_t count;
};

#define BOOTSTRAP_NAME_BYTES_MAX 64
/* A node that does not ask to join needs no echo. It sends its edition in that field, under this
 * tag, with which no challenge begins. */
#define BOOTSTRAP_EDITION_TAG UINT64_C(0x45444954)

struct bootstrap_message {
    enum bootstrap_state state;
    bool join;            /* the sender wants to join, and must not be counted as a founder */
    uint64_t incarnation; /* the sender's, 48 bits, not 0 */
    uint64_t heard;       /* the addressee's incarnation as the sender knows it; 0: unknown */
    uint64_t challenge;   /* a nonce that the addressee must echo when it asks to join */
    uint64_t echo;        /* the addressee's last challenge; only with `join` */
    /* Without `join`: what an uninitialized sender reads, or else what all founders do. */
    struct replica_edition edition;
    char name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    uint32_t nodes[REPLICA_NODES_MAX]; /* as configured at the sender, ascending */
    uint32_t node_count;
    uint32_t group_count;
    struct bootstrap_map map; /* not set while uninitialized */
};

void bootstrap_encode(struct wire_writer *out, const struct bootstrap_message *message);
/* bootstrap_decode - decode the body after the envelope's kind. **Returns** 0 or -SKEIN_EPROTO. */
int bootstrap_decode(struct wire_reader *in,
                     struct bootstrap_message *out_message) SKEIN_MUST_CHECK;
/* The map alone, for the identity file. */
void bootstrap_encode_map(struct wire_writer *out, const struct bootstrap_map *map);
int bootstrap_decode_map(struct wire_reader *in, struct bootstrap_map *out_map) SKEIN_MUST_CHECK;

struct bootstrap_peer {
    uint32_t node;
    uint64_t incarnation; /* the peer's latest known incarnation; 0: unknown */
    uint64_t challenge;   /* the nonce that the peer must echo when it asks to join */
    uint64_t echo;        /* the peer's nonce, which this node echoes */
    bool uninitialized;   /* it has told our current incarnation that it is uninitialized */
    bool differs;         /* another cluster name or node list: logged once */
    struct replica_edition edition; /* as it reported while uninitialized; 0.0: none */
};

struct bootstrap {
    enum bootstrap_state state;
    uint32_t node;
    bool join_only; /* this node only joins, and never counts as a founder */
    uint64_t incarnation;
    char name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    uint32_t group_count;     /* 1; another number may be set after bootstrap_init */
    struct bootstrap_map map; /* not set while uninitialized */
    struct bootstrap_peer peers[REPLICA_NODES_MAX]; /* ascending, this node included */
    uint32_t peer_count;
    struct replica_edition own_edition; /* may be set after bootstrap_init */
    /* It is 0.0 unless this process was a founder, and every founder has reported one. */
    struct replica_edition founders_edition;
};

/* bootstrap_init - @nodes: ascending, without repetition, @node among them. */
void bootstrap_init(struct bootstrap *bootstrap, const char *name, uint32_t node,
                    uint64_t incarnation, const uint32_t *nodes, uint32_t node_count);

static inline uint64_t
bootstrap_raft_id(uint32_t node, uint64_t incarnation)
{
    return (uint64_t)node << 48 | incarnation;
}

/* What a message asks of the caller. */
struct bootstrap_outcome {
    bool reply;   /* send bootstrap_compose to the sender now */
    bool refused; /* another cluster's or a different node list, seen for the first time */
    bool adopt;   /* make @map durable as a member, then bootstrap_done(BOOTSTRAP_MEMBER) */
    bool join;    /* make @map durable as joining, then bootstrap_done(BOOTSTRAP_JOINING) */
    struct bootstrap_map map;
    uint64_t applicant; /* the Raft id of a live node that asks to join; 0: none */
};

/* bootstrap_step - @from: the link's authenticated number. @random: fresh, for a challenge. */
void bootstrap_step(struct bootstrap *bootstrap, uint32_t from,
                    const struct bootstrap_message *message, uint64_t random,
                    struct bootstrap_outcome *out_outcome);
/* bootstrap_may_decide - whether every configured node has reported that it is uninitialized, and
 * this node has the lowest number. */
bool bootstrap_may_decide(const struct bootstrap *bootstrap);
/* bootstrap_draw_map - the map to make durable as a member. @cluster: fresh random bytes. */
void bootstrap_draw_map(const struct bootstrap *bootstrap, const uint8_t cluster[16],
                        struct bootstrap_map *out_map);
void bootstrap_done(struct bootstrap *bootstrap, enum bootstrap_state state,
                    const struct bootstrap_map *map);
/* bootstrap_set_nodes - once bootstrapped, the nodes to talk to are what the log says. Before, only
 * a node with join_only may change them. @nodes: ascending, this node among them while it is a
 * member. */
void bootstrap_set_nodes(struct bootstrap *bootstrap, const uint32_t *nodes, uint32_t node_count);
bool bootstrap_map_has(const struct bootstrap_map *map, uint64_t raft_id);

/* bootstrap_compose - what to tell @to. @join: ask to be admitted (when joining). */
void bootstrap_compose(const struct bootstrap *bootstrap, uint32_t to, bool join,
                       struct bootstrap_message *out_message);
/* bootstrap_waiting_for - describe the nodes for which an uninitialized node still waits. */
void bootstrap_waiting_for(const struct bootstrap *bootstrap, char *out, size_t out_bytes);

#endif
