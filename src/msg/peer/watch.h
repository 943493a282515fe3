/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_WATCH_H
#define MSG_PEER_WATCH_H

#include "msg/peer.h"

/* msg_watch_start - have TCP asked whether the peer's machine still answers. Does not suspend. */
void msg_watch_start(struct msg_peer *peer);

#endif
