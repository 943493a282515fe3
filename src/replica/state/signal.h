/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_SIGNAL_H
#define REPLICA_STATE_SIGNAL_H

/* How any folder gets work done by the fibers above it, without calling them. Nothing here
 * suspends. */

struct driver;
struct host;
struct replica;

/* driver_wake - have an idle fiber of @driver look at the hosts that are due. */
void driver_wake(struct driver *driver);
/* driver_signal - there is work that is no group's: replica_signal for those. */
void driver_signal(struct host *host);
/* driver_note_awaiting - whether requests of @replica wait for a disk or a peer may have changed.
 * While those of any group do, the shard sleeps under skein_hurry. */
void driver_note_awaiting(struct replica *replica);
/* checkpoint_signal - one may be due. */
void checkpoint_signal(struct replica *replica);
/* replica_signal - there is work for it: it gets a turn of the driver. */
void replica_signal(struct replica *replica);

#endif
