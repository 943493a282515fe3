/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REPLICA_H
#define REPLICA_REPLICA_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "disk/progress.h"
#include "skein/fiber.h"
#include "raft/raft.h"
#include "peer/link.h"
#include "replica/machine.h"

/*
 * One replicated state machine: raft + log + checkpoints + link + the user's machine.
 * open.h opens it, submit.h gives it commands, and status.h reports on it.
 *
 *   replica_submit ----> proposals --+                        +--> log writer --> disk
 *   link messages -----> inbox ------+--> driver fiber: raft -+--> link --> peers
 *   ticks, durable writes -----------+                        +--> machine.apply --> waiters
 *
 * Data directory
 *   identity            cluster id, node, this disk's incarnation, first members
 *   LOCK                held while a process uses the directory
 *   wal/                the log (disk/wal/wal.h)
 *   checkpoint-*.skc    the newest complete checkpoint (disk/checkpoint/checkpoint.h)
 *
 * Who is a member (docs/design/membership.md). A raft id names a *disk*, not a
 * machine: node number in the top 16 bits, below it the 48-bit incarnation drawn when the directory
 * was made. A new directory is *uninitialized*: it does not vote. When every configured node is
 * seen uninitialized the lowest-numbered one decides the first membership, durably, and the others
 * adopt it. An uninitialized node that meets members which know another incarnation of it has lost
 * its disk: it asks to be admitted, the leader replaces the old incarnation by the new one through
 * the log (remove, then add), and a snapshot brings it up to date. So an emptied directory never
 * votes with a memory it has lost.
 */

/* raft ids */
static inline uint32_t
replica_raft_node(uint64_t raft_id)
{
    return (uint32_t)(raft_id >> 48);
}

struct driver;
struct peer_path;
struct peer_table;
struct replica;
struct skein_waitq;

/* replica_driver_open, replica_driver_close - a driver to share. The second suspends. */
struct driver *replica_driver_open(void);
void replica_driver_close(struct driver *driver);
/* replica_driver_use_peer_table - set the table for the replicas of a shared driver, whose own
 * links have no table. */
void replica_driver_use_peer_table(struct driver *driver, struct peer_table *table);
/* replica_dormancy - NULL, unless the replica shares a driver and its group is quiescent. Its role
 * and state then stay as they are until the returned queue is woken, which anybody may do early. */
struct skein_waitq *replica_dormancy(struct replica *replica);
/* replica_driver_is_dormant - whether all replicas that share its driver are. */
bool replica_driver_is_dormant(const struct replica *replica);
/* replica_driver_was_dormant - whether they have been all the time since @since_ns, and are still
 * the same replicas. What was learned of them then need not be collected again. */
bool replica_driver_was_dormant(const struct replica *replica, uint64_t since_ns);
/* replica_wake - end its group's quiescence. */
void replica_wake(struct replica *replica);

/* replica_group - the replica of @group in the same process; NULL: there are not so many. The one
 * that replica_open gives is group 0's, and stands for all where the whole node is meant (stop,
 * failure). */
struct replica *replica_group(struct replica *any, uint32_t group);
uint32_t replica_group_count(const struct replica *any);

/* replica_progress - the node's board of long work; never NULL. */
struct progress_board *replica_progress(const struct replica *replica);
/* replica_progress_begin - progress_begin for this Raft group. The task ends before the replica. */
void replica_progress_begin(const struct replica *replica, struct progress_task *task,
                            enum progress_kind kind, uint32_t peer);

/* replica_peer_table - the table of the replica's node, or NULL. */
struct peer_table *replica_peer_table(const struct replica *replica);
/* replica_peer_path - get the path on which @replica forwards requests to @node. Returns false if
 * @node is not its peer. */
bool replica_peer_path(struct replica *replica, uint32_t node, struct peer_path *out_path);
/* replica_lapse_ns - for how long a message from @node, or a report about it, counts as evidence
 * that it is up. */
uint64_t replica_lapse_ns(const struct replica *replica, uint32_t node);

/* replica_peer_loading - whether @node is reading its data directory, and has not stalled
 * (replica/peer/loading.h). @out_task may be NULL. */
bool replica_peer_loading(const struct replica *replica, uint32_t node,
                          struct progress_figures *out_task);

/* replica_advertise - where this node's clients connect: the others are told, and tell theirs. */
void replica_advertise(struct replica *replica, const struct skein_addr *client_addr);
/* replica_advertise_host - a host name that clients use instead of that address. */
void replica_advertise_host(struct replica *replica, const char *name);
/* replica_client_host - the name that @node advertises, or "". Valid until the fiber suspends. */
const char *replica_client_host(struct replica *replica, uint32_t node);
/* replica_client_format - "name:port" or "address:port" for the clients of @node; "" if it has
 * advertised neither. Returns @out. */
const char *replica_client_format(struct replica *replica, uint32_t node,
                                  char out[REPLICA_HOST_BYTES + 8]);

/* replica_machine_is_whole - the machine is not being loaded from a snapshot, quarantined or
 * failed. */
bool replica_machine_is_whole(const struct replica *replica);
/* replica_expect_work - the caller will hold the shard for about @ms, and peers should wait for it
 * (replica/send/busy.h). May suspend briefly. */
void replica_expect_work(struct replica *replica, uint64_t ms);
/* replica_interrupt - end the long work that this node or a peer has paused in
 * (replica/send/send.h). False if there is none. */
bool replica_interrupt(struct replica *replica);
/* replica_share_shard - @replica, which has just been opened, runs on the shard of @other. Until it
 * is stopped, the long work of either is announced to the peers of both. */
void replica_share_shard(struct replica *replica, struct replica *other);
/* replica_want_checkpoint - checkpoint this Raft group soon, and cut its log. */
void replica_want_checkpoint(struct replica *replica);

/* replica_is_live_voter - the shortage_filter for the writes of @replica, a struct replica. */
bool replica_is_live_voter(const void *replica, uint32_t node);

/* A node as its status messages describe it (replica/peer/status_msg.h). */
struct replica_node {
    uint32_t node;
    struct skein_addr client; /* port 0: it has not advertised one */
    bool is_witness;
    bool is_up; /* it was heard within the last seconds */
};
/* replica_nodes - this node, followed by the other members. Returns their number. */
uint32_t replica_nodes(struct replica *replica,
                       struct replica_node out_nodes[REPLICA_NODES_MAX + 1]);

/* replica_leads - this node leads and has applied an entry of its term. */
bool replica_leads(const struct replica *replica);
/* replica_edition - of the entries that may be written, as of the last applied one. It is never
 * lowered. */
struct replica_edition replica_edition(const struct replica *replica);
/* replica_edition_comes - no node has said that it reads less than @machine: it is in force soon,
 * if the others are there. */
bool replica_edition_comes(const struct replica *replica, uint32_t machine);
/* replica_is_restored - whether this is a Raft group of a root that began with a backup. */
bool replica_is_restored(const struct replica *replica);
/* replica_awaits_edition - whether clients' writes must wait, because the edition in force is still
 * that of the backup from which the cluster was restored, or this node cannot know that yet. */
bool replica_awaits_edition(const struct replica *replica);
/* replica_log_time_ms - of the last applied entry. */
uint64_t replica_log_time_ms(const struct replica *replica);
/* replica_stamp - the log time that an entry gets which is proposed now (log_clock.h). */
uint64_t replica_stamp(struct replica *replica);
/* replica_now_ms - the same on any member, without affecting later stamps. */
uint64_t replica_now_ms(struct replica *replica);
/* replica_machine - the machine, to look at from its own shard (between calls; not to change). */
void *replica_machine(struct replica *replica);

/* replica_failure - 0, or why the replica stopped serving (phase FAILED); @out_why as in
 * replica_open. */
int replica_failure(const struct replica *replica, char out_why[512]);

/*
 * replica_stop - refuse new commands, wait for those in flight, hand leadership over when leading
 * and answer what other nodes had handed on, stop everything, close the log. At @deadline_ns what
 * is left is cut off. Frees the replica; the scope given to open can be joined after.
 */
void replica_stop(struct replica *replica, uint64_t deadline_ns);

/* replica_group_dir - where @group's checkpoints are in @data_dir. **Ownership**: mem_free. */
char *replica_group_dir(const char *data_dir, uint32_t group);

#endif
