/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_RECONCILER_H
#define CLUSTER_RECONCILER_H

#include "cluster/admin/insight.h"
#include "cluster/failure/detector.h"
#include "replica/membership/roster.h"
#include "skein/cluster.h"

/*
 * Runs a replica on skein/cluster.h without node numbers or a peer list
 * (docs/design/membership.md).
 *
 * A node needs an assignment before it can open its replica: a number, and the members to
 * contact. Founders derive theirs from the agreed list. Every other node is a standby until the
 * Raft leader sends it one, except that a restored node assigns itself a number. An assignment
 * is stored before it is used, so a restart needs no other node.
 */

struct replica_machine_ops;

struct assignment {
    enum {
        ASSIGNMENT_FOUNDER = 1,
        ASSIGNMENT_INVITED,
        ASSIGNMENT_RETIRED, /* the node was removed; its next start moves its files away */
        ASSIGNMENT_VACATED,
    } kind;
    uint32_t node;
    struct roster roster; /* includes this node */
};

/* The encoding of an assignment is: u8 kind | u16 node | roster */
void assignment_encode(struct wire_writer *out, const struct assignment *assignment);
bool assignment_decode(struct bytes data, struct assignment *out_assignment) SKEIN_MUST_CHECK;

struct reconciler_options {
    struct skein_cluster_options cluster; /* the reconciler sets its data_dir, probe_ns and tags */
    const char *data_dir;                 /* the replica's; borrowed */
    const struct replica_machine_ops *machine_ops;
    uint64_t election_ns; /* the replica's election timeout, which gossip's timing follows */
    uint16_t peer_port;
    uint32_t kept_node;   /* the node number that its partition replicas need; 0: any */
    uint32_t voter_count; /* 0: as many as there were founders */
    bool wants_data;      /* join as a learner while not needed as a voter */
    /*
     * If this points to a value other than 0, that value overrides voter_count. It is borrowed, and
     * read on every pass.
     */
    const uint32_t *live_voter_count;
};

struct reconciler;

/* reconciler_open - start gossip. Suspends. **Returns** as skein_gossip_cluster_open. */
int reconciler_open(struct reconciler **out_reconciler, const struct reconciler_options *options,
                    char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
void reconciler_close(struct reconciler *reconciler);
const struct skein_key *reconciler_key(const struct reconciler *reconciler);

/* reconciler_take_assignment - check once for an assignment. Suspends. **Returns** 0; -SKEIN_EAGAIN
 * if there is no node assignment yet; an error of storing it, with a line in @out_why. */
int reconciler_take_assignment(struct reconciler *reconciler, struct assignment *out_assignment,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/*
 * reconciler_locate - set @addr to the peer address that gossip reports for @key, if there is one.
 * It is the callback link_tcp_options.locate, and @arg is the reconciler.
 */
void reconciler_locate(void *arg, const struct skein_public_key *key, struct skein_addr *addr);

/*
 * reconciler_run - add members whenever @replica leads, until the fiber is cancelled. If @detector
 * has a replace_after_ns, also replace the members that it declares gone. If @client_port is set,
 * advertise that port at this node's gossip address. **Returns** 0; -SKEIN_EREMOVED if the node was
 * never admitted and another node has taken its number.
 */
int reconciler_run(struct reconciler *reconciler, struct replica *replica,
                   struct detector *detector, uint16_t client_port) SKEIN_MUST_CHECK;
/*
 * reconciler_standbys - list the standby nodes, including those that gossip suspects of having
 * failed. It is an admin_standbys_fn, and @arg is the reconciler.
 */
size_t reconciler_standbys(void *arg, struct skein_cluster_member *out_members, size_t count_max);
/*
 * reconciler_findings - report discovery's findings to the cluster's health check. @arg is the
 * reconciler.
 */
admin_discovery_fn reconciler_findings;

/* reconciler_retire - make the node start as a standby next time. Suspends. */
int reconciler_retire(struct reconciler *reconciler) SKEIN_MUST_CHECK;

#endif
