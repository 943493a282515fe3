/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_OLDEST_H
#define PEER_OLDEST_H

/*
 * The oldest release that a node accepts as a peer (docs/design/replication.md). The data of
 * every release stays readable.
 *
 * A node reports its release in its status messages, in the form of SKEIN_VERSION_NUMBER.
 */

#define OLDEST_PEER_NUMBER 1000u
#define OLDEST_PEER_RELEASE "0.10.0"
/* No refused release reads this log edition. */
#define OLDEST_PEER_LOG_EDITION 9u
/* Release 0.10.0 runs beside 0.9.0, 0.9.0 beside 0.7.0, and 0.7.0 beside every earlier release. */
#define OLDEST_PEER_REMEDY                                                                         \
    "upgrade all nodes to 0.10.0 first (by way of 0.7.0 and 0.9.0 if they are older than those), " \
    "or stop all nodes and start them with this program"

/* The format of the message with which a node stops. Its argument is the peer's node number. */
#define OLDEST_PEER_FAILURE                                       \
    "node %u runs a release of Skein before " OLDEST_PEER_RELEASE \
    ", and this program cannot run beside it; " OLDEST_PEER_REMEDY

#endif
