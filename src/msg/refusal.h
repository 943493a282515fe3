/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_REFUSAL_H
#define MSG_PEER_REFUSAL_H

#include "msg/peer.h"

/*
 * Nothing is refused in silence. The application learns the reason from last_error and an event,
 * and a Skein peer from a REFUSAL frame. The other protocols have no frame for that.
 */

/* The values are those on the wire. */
enum msg_refusal {
    REFUSAL_OTHER,
    REFUSAL_DENIED,
    REFUSAL_LIMIT,
    REFUSAL_MALFORMED,
    REFUSAL_FULL,
    REFUSAL_PATTERN,
    REFUSAL_COUNT
};

/* msg_refuse - report something that @peer sent, to both sides. The connection goes on. */
void msg_refuse(struct msg_peer *peer, enum msg_refusal reason, const char *why)
    __attribute__((cold));

/* msg_refuse_subscription - the same for a subscription, which it also counts. */
void msg_refuse_subscription(struct msg_peer *peer, enum msg_refusal reason,
                             struct skein_bytes filter, const char *why) __attribute__((cold));

/* msg_refuse_own - report a message of the application, when no call can return the error. */
void msg_refuse_own(struct skein_msg_socket *socket, enum msg_refusal reason, const char *why)
    __attribute__((cold));

/* msg_refusal_write_last - tell a failed peer why, if the cause was a refusal. Runs in the
 * connection's fiber after the writer has ended, and may suspend briefly. */
void msg_refusal_write_last(struct msg_peer *peer);

/* msg_refusal_on_frame - handle a REFUSAL. It may fail the peer. */
void msg_refusal_on_frame(struct msg_peer *peer, uint32_t flags, struct skein_bytes body);

#endif
