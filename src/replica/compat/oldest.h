/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OLDEST_H
#define REPLICA_OLDEST_H

/*
 * The oldest release that a node accepts as a peer (docs/design/0026-editions.md). The data of
 * every release stays readable.
 *
 * A peer's release is recognized by the log edition that it reports. The state machine's edition
 * cannot be used for that, because each service numbers its own editions.
 */

#define OLDEST_PEER_LOG_EDITION 6u
#define OLDEST_PEER_RELEASE "0.6.0"
#define OLDEST_PEER_REMEDY                                                                      \
    "install release 0.6.0 or 0.7.0 on all nodes first, or stop all nodes and start them with " \
    "this program"

/* The format of the message with which a node stops. Its argument is the peer's node number. */
#define OLDEST_PEER_FAILURE                                       \
    "node %u runs a release of Skein before " OLDEST_PEER_RELEASE \
    ", and this program cannot run beside it; " OLDEST_PEER_REMEDY

#endif
