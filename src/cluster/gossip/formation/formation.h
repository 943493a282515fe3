/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_FORMATION_H
#define CLUSTER_FORMATION_H

#include "base/assert.h"
#include "base/bytes.h"
#include "base/prng.h"
#include "base/wire.h"
#include "skein/cluster.h"

/*
 * Agreement on a cluster's founders, as a pure machine. It is single-decree Paxos (Lamport 2001)
 * among nodes that have no fixed member list; docs/design/membership.md says why its quorums
 * overlap all the same.
 */

/* The view must be unchanged for this long before a node proposes. */
#define FORMATION_SETTLE_NS UINT64_C(1500000000)

enum formation_kind {
    FORMATION_PREPARE = 1,
    FORMATION_PROMISE,
    FORMATION_ACCEPT,
    FORMATION_ACCEPTED,
    FORMATION_REJECT,
    FORMATION_ASK, /* for the decision */
    FORMATION_DECIDED,
};

/* Also the durable state: kind DECIDED, or else PROMISE with what was promised and accepted. */
struct formation_message {
    enum formation_kind kind;
    uint64_t ballot;
    uint64_t accepted_ballot; /* PROMISE; 0: none */
    struct skein_cluster_founders founders;
};

void formation_encode(struct wire_writer *out, const struct formation_message *message);
bool formation_decode(struct bytes data, struct formation_message *out_message) SKEIN_MUST_CHECK;

/* A live node that takes part. */
struct formation_candidate {
    struct skein_public_key id;
    uint32_t zone;
    uint32_t listed_count; /* how many of the listed addresses lead to it */
    bool witness;
};

struct formation_view {
    const struct formation_candidate *candidates; /* with this node */
    size_t count;
    uint32_t listed_count; /* the length of the list that all nodes share; 0: there is none */
    uint64_t changed_ns;
};

static inline const struct formation_candidate *
formation_candidate_at(const struct formation_view *view, size_t place)
{
    skein_assert(place < view->count);
    return &view->candidates[place];
}

/* Make the machine's `state` durable if `persist` is set, and only then send `message`. */
struct formation_output {
    bool persist;
    enum { FORMATION_TO_NOBODY, FORMATION_TO_SENDER, FORMATION_TO_ALL } to;
    struct formation_message message;
};

struct formation {
    struct skein_public_key id;
    uint32_t expect_count; /* 0: this node only learns the decision */
    struct formation_message state;
    struct prng prng;

    /* This node's own attempt. */
    struct formation_message request; /* PREPARE or ACCEPT; kind 0: none */
    struct skein_public_key *voters;  /* who has granted the request */
    size_t voter_count, voter_capacity;
    uint64_t highest_ballot;
    uint64_t resend_ns, retry_ns;

    /* The rounds in which this node has voted since the view changed. They lengthen its timeout. */
    uint32_t round_count;
    uint64_t view_changed_ns;
};

/* formation_init - @state is what was persisted last, or NULL. */
void formation_init(struct formation *formation, const struct skein_public_key *id,
                    uint32_t expect_count, const struct formation_message *state, uint64_t seed);
void formation_deinit(struct formation *formation);

static inline bool
formation_is_decided(const struct formation *formation)
{
    return formation->state.kind == FORMATION_DECIDED;
}

/* formation_obstacle - why @view allows no attempt, for a person; NULL if it does. */
const char *formation_obstacle(const struct formation *formation,
                               const struct formation_view *view);
/* formation_may_miss_cluster - whether founding must wait, because only @answered_count of a list
 * of @listed_count addresses lead to live nodes, and the others may be a cluster that serves. */
bool formation_may_miss_cluster(uint32_t expect_count, uint32_t listed_count,
                                uint32_t answered_count);
/* formation_tick - call it about ten times a second while nothing else forbids an attempt. */
void formation_tick(struct formation *formation, const struct formation_view *view, uint64_t now_ns,
                    struct formation_output *out);
void formation_step(struct formation *formation, const struct formation_view *view,
                    const struct skein_public_key *from, const struct formation_message *message,
                    uint64_t now_ns, struct formation_output *out);

#endif
