/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PEER_PEER_H
#define REPLICA_PEER_PEER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/membership/roster.h"
#include "replica/state/host.h"
#include "replica/state/replica.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- former.c ---- */

/*
 * Two clusters where there was one: a disk whose cluster was recovered
 * (replica/recovery/quorum_rescue.h), and those that were left behind and come back all the same
 * (docs/design/recovery.md).
 *
 *   recovered --- "your cluster goes on as this one", every 200 ms ---> left behind
 *
 * A node that has had no leader ends itself. For any other, and for two nodes that were both
 * recovered from one cluster, foreign_cluster.h decides.
 *
 * Their messages carry another cluster's id and are dropped as any stranger's; this is so that they
 * do not find each other and serve beside us.
 */

struct host;

/* former_leave_behind - of a recovered disk: the nodes that it was started with are no members for
 * that, until they are added; they are told. Before anybody asks for the roster. */
void former_leave_behind(struct host *host);
/* former_tick - tell those who are there. */
void former_tick(struct host *host, uint64_t now_ns);
/* former_on_message - an ENVELOPE_RECOVERED. */
void former_on_message(struct host *host, uint32_t from, struct bytes message);

/* ---- silence.c ---- */

/*
 * How a host uses the node's table of peers (peer/liveness/peer_table.h). The host pings a peer
 * when a message is overdue, probes the link if a ping is overdue too, and starts elections.
 */

/* silence_on_leader - record that @peer has sent an append or a heartbeat as the leader of
 * @replica. */
void silence_on_leader(struct replica *replica, struct peer *peer);
/* silence_on_pre_vote - handle a pre-vote request. Call it before passing the request to Raft. */
void silence_on_pre_vote(struct replica *replica);
/* silence_tick_group - check for overdue messages. Call it at each tick of an awake Raft group. */
void silence_tick_group(struct replica *replica, uint64_t now_ns);
/* silence_has_work - whether silence_turn must run in this round, although no tick is due. */
bool silence_has_work(const struct host *host, uint64_t now_ns);
/* silence_turn - ping overdue peers, and act on those that have become silent. Call it after the
 * round's messages. */
void silence_turn(struct host *host, uint64_t now_ns);
/* silence_due_ns - when silence_turn must next run, or SKEIN_NEVER. */
uint64_t silence_due_ns(struct host *host);

/* ---- twin.c ---- */

/*
 * Two processes that run as one node: a data directory that was copied and started elsewhere, a
 * machine that was cloned, a node number given twice. Each would vote and acknowledge for both. A
 * directory's lock keeps two processes out of one directory, and sees no copy of it.
 *
 * Status messages (status_msg.h) detect them by causality instead of clocks, so delayed or
 * duplicated messages cause no false alarm:
 *
 *   first  -- status ---------------> peer   the peer records the first process
 *   second -- status ---------------> peer   it records the second, which may be a restart
 *   first  <- status for second ----- peer   the first learns the second's process id
 *   first  -- status, names second -> peer   so the first was alive after the second began
 *   second <- status, names first --- peer   the second exits, and says why
 *
 * The second ends, for the first has what the others count on. If they have disks of their own the
 * leader says it, which knows whose is the member: a machine that hung, and was replaced meanwhile,
 * does not end its successor. It ends itself (members_note_other_disk).
 */

/* twin_tell - fill in the process ids of @status_msg, which goes to @peer. */
void twin_tell(const struct host *host, const struct peer *peer,
               struct envelope_status_msg *status_msg);
/* twin_heard - examine a status message from @peer. Returns whether to reply at once. */
bool twin_heard(struct host *host, struct peer *peer, const struct envelope_status_msg *status_msg);

#endif
