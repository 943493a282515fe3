/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_INSPECT_H
#define REPLICA_INSPECT_H

#include "replica/status.h"

/* Questions about one Raft group. They run on its shard and do not suspend. Unlike replica_status,
 * they are cheap enough to be asked for every request. */

enum replica_phase replica_phase(const struct replica *replica);
/* replica_leader - the node that leads, as far as this one knows; 0 if it knows none. */
uint32_t replica_leader(const struct replica *replica);
/* replica_is_leader - whether this node has won the election. See also replica_leads. */
bool replica_is_leader(const struct replica *replica);
uint64_t replica_applied_index(const struct replica *replica);
uint64_t replica_applied_term(const struct replica *replica);
/* replica_leading_term - the term, if replica_leads; else 0. A caller that suspends compares two
 * results to learn that no other node has led in between. */
uint64_t replica_leading_term(const struct replica *replica);
/* The values are sent between nodes. */
enum quarantine_cause {
    QUARANTINE_NONE,
    QUARANTINE_DIVERGED,    /* its digest is not the majority's */
    QUARANTINE_DAMAGED,     /* a command has met a damaged value */
    QUARANTINE_FATAL_ENTRY, /* the next entry keeps ending the process */
    QUARANTINE_CAUSE_END
};
/* replica_quarantine - why it applies nothing until it has a peer's state. @out_why may be NULL. It
 * gets a line for a person, or NULL, which is valid until the caller suspends. */
enum quarantine_cause replica_quarantine(const struct replica *replica, const char **out_why);
/* replica_is_intact - it runs, is not quarantined, and is neither repairing its log nor taking a
 * snapshot over. */
bool replica_is_intact(const struct replica *replica);
/* replica_loading_index - for the machine's snapshot_load: the last entry that the state contains.
 * Raft may not have accepted that snapshot yet. */
uint64_t replica_loading_index(const struct replica *replica);
/* replica_disk_stall_ns - for how long its writes to the log have waited without any completing; 0
 * until that is so long that the disk counts as hung. */
uint64_t replica_disk_stall_ns(const struct replica *replica);
/* replica_load - the requests a second that it answers as the leader; 0 while it is quiescent. */
uint64_t replica_load(const struct replica *replica);

/* replica_add_partition_metrics - add its series to the shard's registry, labelled with @id. Remove
 * them with skein_metrics_remove of @replica before it stops. */
void replica_add_partition_metrics(const struct replica *replica, uint32_t id);

#endif
