/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_WATCH_H
#define MSG_PEER_WATCH_H

#include "msg/peer.h"

/* msg_watch_start - start a fiber that checks TCP's state for a vanished machine, unless one is
 * running. Does not suspend. */
void msg_watch_start(struct msg_peer *peer);

#endif
