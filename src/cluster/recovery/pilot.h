/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PILOT_H
#define CLUSTER_PILOT_H

#include "cluster/failure/detector.h"
#include "replica/membership/roster.h"
#include "replica/replica.h"
#include "skein/cluster.h"

/*
 * Runs a replica on skein/cluster.h without node numbers or a peer list
 * (docs/design/0040-formation.md).
 *
 * A node needs a seat before it can open its replica: a number, and the members to contact.
 * Founders derive theirs from the agreed list. Every other node is a standby until the Raft leader
 * sends it one, except that a restored node seats itself. A seat is stored before it is used, so a
 * restart needs no other node.
 */

struct seat {
    enum {
        SEAT_FOUNDER = 1,
        SEAT_INVITED,
        SEAT_RETIRED, /* the node was removed; its next start moves the replica's files away */
        SEAT_VACATED,
    } kind;
    uint32_t node;
    struct roster roster; /* with this node */
};

/* u8 kind | u16 node | roster */
void seat_encode(struct wire_writer *out, const struct seat *seat);
bool seat_decode(struct bytes data, struct seat *out_seat) SKEIN_MUST_CHECK;

struct pilot_options {
    struct skein_cluster_options cluster; /* its data_dir and tags are set here */
    const char *data_dir;                 /* the replica's; borrowed */
    const struct replica_machine_ops *machine_ops;
    uint16_t peer_port;
    uint32_t kept_node;   /* the number that its replicas of partitions need; 0: any */
    uint32_t voter_count; /* 0: as many as there were founders */
    bool wants_data;      /* as a spare, become a learner */
};

struct pilot;

/* pilot_open - start gossip. Suspends. **Returns** as skein_cluster_open. */
int pilot_open(struct pilot **out_pilot, const struct pilot_options *options,
               char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
void pilot_close(struct pilot *pilot);
const struct skein_key *pilot_key(const struct pilot *pilot);

/* pilot_take_seat - look once. Suspends. **Returns** 0; -SKEIN_EAGAIN if there is no seat yet; an
 * error of storing it, with a line in @out_why. */
int pilot_take_seat(struct pilot *pilot, struct seat *out_seat,
                    char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
/* pilot_locate - link_tcp_options.locate; @arg is the pilot. */
void pilot_locate(void *arg, const struct skein_public_key *key, struct skein_addr *addr);

/*
 * pilot_run - whenever @replica leads, add members. If @detector has a replace_after_ns, also
 * replace those that it finds gone. It runs until it is cancelled.
 * With a @client_port, it advertises that at the address by which gossip knows this node.
 * **Returns** 0; -SKEIN_EREMOVED if the node was never admitted and its number has gone to another.
 */
int pilot_run(struct pilot *pilot, struct replica *replica, struct detector *detector,
              uint16_t client_port) SKEIN_MUST_CHECK;
/* pilot_standbys - an admin_standbys_fn; @arg is the pilot. It also lists suspected nodes. */
size_t pilot_standbys(void *arg, struct skein_cluster_member *out_members, size_t count_max);

/* pilot_retire - make the next start a standby's. Suspends. */
int pilot_retire(struct pilot *pilot) SKEIN_MUST_CHECK;

#endif
