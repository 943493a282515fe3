/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_WATCH_H
#define MSG_PEER_WATCH_H

#include "msg/peer.h"

/* msg_watch_start - start a fiber that checks TCP's state for a vanished machine, unless one is
 * running. Does not suspend. */
void msg_watch_start(struct msg_peer *peer);
/* msg_watch_by_keepalive - have TCP end the connection if the peer's machine vanishes, for a side
 * that has shut down and so sends no heartbeats. */
void msg_watch_by_keepalive(struct msg_peer *peer);

#endif
