/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_MEMBERS_H
#define REPLICA_STATE_MEMBERS_H

#include "replica/membership/member_change.h"
#include "replica/membership/roster.h"
#include "replica/wire/envelope.h"

/* The parts of a host and of a Raft group that concern changes of members. */

/* ---- reconfig/keys.h ---- */

struct host_keys {
    const struct replica_keys *own; /* the link's; NULL: this node has no key */
    struct roster given;            /* the peers in the options, with their keys */
    /* Another member's roster as of an index that this node may not have applied yet. A node that
     * missed a change of keys needs it to reach the leader that can send it that change. */
    struct roster newer;
    uint64_t newer_index;
    bool catching_up;      /* when the peers were last computed, this disk was no member yet */
    uint64_t next_look_ns; /* of the leader, for something to change */
    struct bytes ticket;   /* that this node joins with */
    uint64_t last_ticket;  /* the id and the node number that this process last issued */
    uint32_t last_invited;
};

/* ---- reconfig/hint.h ---- */

struct host_hint {
    struct roster nodes;
    uint64_t until_ns;
};

/* ---- reconfig/member_change_groups.h ---- */

/* How far a Raft group has followed the members of the first one. */
struct replica_follow {
    uint32_t configured_count;      /* how often its members were looked at anew */
    uint32_t same_count;            /* that and the first group's, when they had the same members */
    uint64_t led_term, led_boot_ns; /* the last term led, and since when */
};

/* ---- reconfig/removal.h ---- */

/* What shows that this replica was removed or replaced (member_change_peers.c). */
struct replica_removal {
    bool was_member;       /* this disk was in a configuration */
    bool removed;          /* and is not, nor its node in the roster */
    uint64_t stop_ns;      /* the first group's: it was removed, and stops then; 0: it was not */
    uint64_t addressed_ns; /* when a core last spoke to this disk, since then */
    /* since when, and until when, leaders spoke to a disk that took its place; 0: to this one */
    uint64_t replaced_ns, replaced_until_ns;
};

/* ---- reconfig/pending_change.h ---- */

struct replica_pending_change {
    struct envelope_pending_change heard; /* id 0: none */
    uint32_t heard_from;
    uint64_t told_id, next_ns;
    enum replica_change_state told_state;
};

#endif
