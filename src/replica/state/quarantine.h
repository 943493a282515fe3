/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_QUARANTINE_H
#define REPLICA_STATE_QUARANTINE_H

#include "replica/inspect.h"

/*
 * A replica whose state cannot be used, and is to be replaced by a peer's
 * (docs/design/recovery.md). recovery/state_copy.c fetches the copy.
 *
 *   quarantine_begin -> a peer sends a checkpoint -> Raft skips to it -> it is loaded -> applying
 *
 * Invariants:
 * - A quarantined replica applies nothing, answers no read and takes no checkpoint.
 * - It keeps its log and its vote, so it loses nothing that it has acknowledged.
 * - The copy has a higher index than any checkpoint of its own, so a restart prefers the copy.
 */

struct quarantine {
    enum quarantine_cause cause;
    bool has_requests; /* from before the quarantine, which the driver has yet to send away */
    char *why;
    uint16_t distrusted[RAFT_MEMBERS_MAX]; /* nodes that must not be the source */
    uint32_t distrusted_count;
    uint32_t source; /* the node that is asked for the copy; 0: none */
    uint64_t source_until_ns;
    uint64_t hopeless_since_ns; /* all other copies have been damaged since then; 0: they are not */
    /* Until then a digest has shown that the state differs. It is still used, but must not lead. */
    uint64_t odd_until_ns;
    bool is_announced; /* the last message to the peers said that it is quarantined or odd */
    uint64_t next_announcement_ns;
    uint64_t peers_until_ns; /* the end of the newest quarantine_view */
    uint32_t last_heir;      /* the node that was last asked to take over leadership */
    uint64_t next_transfer_ns;
    uint64_t useless_since_ns; /* it has led since then, quarantined and without an heir */
};

/* What a peer that is quarantined or odd has last said of itself. */
struct quarantine_view {
    uint64_t until_ns; /* it counts until then; 0: the peer is fit */
    uint64_t applied_index;
    enum quarantine_cause cause;
    bool wants_copy; /* from this node */
};

/* quarantine_begin - @why is one line for a person, and is copied. It does nothing if the replica
 * is quarantined already. It does not suspend, and no snapshot may be loading. */
void quarantine_begin(struct replica *replica, enum quarantine_cause cause, const char *why);
/* quarantine_lift - go on applying, from the state that the replica has now. */
void quarantine_lift(struct replica *replica);

/* quarantine_is_unfit - whether the replica is quarantined or odd, and so should not lead. */
bool quarantine_is_unfit(const struct replica *replica);
/* quarantine_peer_is_unfit - whether @node has lately said that of itself. */
bool quarantine_peer_is_unfit(const struct replica *replica, uint32_t node);
/* quarantine_is_other_copy - whether the member at @place of the configuration is another node that
 * holds the data. */
bool quarantine_is_other_copy(const struct replica *replica, uint32_t place);
/* quarantine_can_repair - whether the machine's @failure is one that a peer's state can cure. */
bool quarantine_can_repair(const struct replica *replica, int failure);

#endif
