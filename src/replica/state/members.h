/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_MEMBERS_H
#define REPLICA_STATE_MEMBERS_H

#include "replica/membership/member_change.h"
#include "replica/membership/roster.h"
#include "replica/wire/envelope.h"

/* The parts of a node, a host and a Raft group that concern changes of members. */

/* ---- reconfig/keys.h ---- */

struct host_keys {
    const struct replica_keys *own; /* the link's; NULL: this node has no key */
    struct roster given;            /* the peers in the options, with their keys */
    /* Another member's roster as of an index that this node may not have applied yet. A node that
     * missed a change of keys needs this roster to reach the leader, which can then send the
     * change. */
    struct roster newer;
    uint64_t newer_index;
    bool catching_up;      /* this node was still joining when its peers were last computed */
    uint64_t next_look_ns; /* when the leader may next begin an automatic change */
    struct bytes ticket;   /* the ticket that this node joins with */
    /* The id (last_ticket) and the node number (last_invited) of the last ticket that this process
     * issued. */
    uint64_t last_ticket;
    uint32_t last_invited;

    /* reconfig/join_wait.h */
    struct join_wait *waits; /* an array of REPLICA_NODES_MAX, or NULL until first needed */
    uint64_t put_off_ns;     /* when a member last answered this node with LINK_NOT_YET */
    uint64_t next_warning_ns;
};

/* ---- reconfig/hint.c ---- */

struct host_hint {
    struct roster nodes;
    uint64_t until_ns;
};

/* ---- reconfig/member_change_groups.h ---- */

/* How far a Raft group has adopted the membership of the first Raft group. */
struct replica_follow {
    uint32_t configured_count; /* incremented whenever its configuration may have changed */
    /* The sum of both Raft groups' configured_count when their members last matched. */
    uint32_t same_count;
    uint64_t led_term, led_boot_ns; /* the last term in which this node led, and since when */
};

/* ---- reconfig/removal.h ---- */

/* The evidence that this replica was removed or replaced (member_change_peers.c). */
struct replica_removal {
    bool was_member;       /* this Raft id has been in a configuration */
    bool removed;          /* it has since left both the configuration and the roster */
    uint64_t stop_ns;      /* first group only: when the removed node stops; 0: not removed */
    uint64_t addressed_ns; /* when a Raft message last addressed this Raft id */
    /* The first and last time that a leader addressed a newer Raft id of this node; 0: never. */
    uint64_t replaced_ns, replaced_until_ns;
};

/* ---- reconfig/pending_change.c ---- */

struct replica_pending_change {
    struct envelope_pending_change heard; /* id 0: none */
    uint32_t heard_from;
    uint64_t told_id, next_ns;
    enum replica_change_state told_state;
};

#endif
