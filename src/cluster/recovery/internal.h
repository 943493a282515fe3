/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_RECOVERY_INTERNAL_H
#define CLUSTER_RECOVERY_INTERNAL_H

#include "cluster/gossip/node/node.h"
#include "cluster/recovery/reconciler.h"
#include "replica/membership/cluster_id.h"

/* What a node's tags say: "raft=STAGE,port=P,node=N[,learner][,cluster=ID]" */
enum stage {
    STAGE_OTHER,    /* not a node of the store */
    STAGE_STANDBY,  /* it has no assignment */
    STAGE_ASSIGNED, /* its replica is starting */
    STAGE_JOINING,  /* it was invited, and has received nothing */
    STAGE_MEMBER,
};

struct profile {
    struct skein_cluster_member member;
    enum stage stage;
    uint32_t node;
    struct skein_addr peer_addr;
    bool wants_data;
    uint8_t cluster_id[CLUSTER_ID_BYTES]; /* all zero: it has none, or does not say */
};

/* A directory that skein snapshot restore or skein cluster init has made, before its first start.
 */
struct first_node {
    uint32_t node; /* 0: the directory is none */
    uint64_t opened_ns, logged_ns;
};

struct reconciler {
    struct reconciler_options options;
    struct skein_cluster *cluster;
    struct assignment assignment; /* kind 0: it never had one */
    struct assignment offer;      /* the leader's latest */
    bool said_standby;
    uint8_t cluster_id[CLUSTER_ID_BYTES];
    struct first_node first;
    struct replica *replica; /* during reconciler_run, as is the detector */
    struct detector *detector;
    uint64_t next_claim_ns;

    /* on the leader */
    uint64_t change_id, change_begun_ns;
    bool change_adds;
    struct replica_peer subject; /* the node that this change adds */
    struct replica_peer stuck;   /* the last one whose change timed out */
    uint64_t stuck_until_ns;
    char refusal[512];                     /* logged when it changes */
    uint64_t refused_ns, refused_since_ns; /* the latest of a series of refusals, and the first */
};

void profile_read(const struct gossip_node *member, struct profile *out_profile);
bool profile_find(const struct reconciler *reconciler, const struct skein_public_key *key,
                  struct profile *out_profile);

/* ---- meeting.c: nodes of other clusters ---- */
/* meeting_first_assignment - the node assignment of reconciler->first, once gossip shows no cluster
 * to give way to. */
bool meeting_first_assignment(struct reconciler *reconciler, struct assignment *out_assignment);
/* meeting_turn - send this node's claim to the nodes of other clusters, when that is due. */
void meeting_turn(struct reconciler *reconciler);
void meeting_on_claim(struct reconciler *reconciler, struct bytes data);

/* lead_wanted_voter_count - 0 if that is not known. */
uint32_t lead_wanted_voter_count(const struct reconciler *reconciler);
/* lead_turn - one look at the members by the leader. */
void lead_turn(struct reconciler *reconciler, struct replica *replica);

#endif
