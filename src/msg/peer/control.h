/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_CONTROL_H
#define MSG_PEER_CONTROL_H

#include "msg/peer.h"

/* Skein's control frames, heartbeats, and the orderly end of a connection. */

enum control_type {
    CONTROL_HELLO = 1,
    CONTROL_STATUS,
    CONTROL_SETTLE,
    CONTROL_REFUSAL,
    CONTROL_FEED,
    CONTROL_WORK,
    CONTROL_DEADLINE,
    CONTROL_ERROR
};

/* msg_control_put - queue a control frame. **Returns** its body, or NULL as msg_peer_reserve does.
 */
uint8_t *msg_control_put(struct msg_peer *peer, enum control_type type, uint32_t flags,
                         size_t body_bytes);

/* msg_control_put_hello - send this side's HELLO, once. */
void msg_control_put_hello(struct msg_peer *peer);

/* msg_control_on_frame - handle a FRAME_CONTROL. It fails the peer on bad input. */
void msg_control_on_frame(struct msg_peer *peer, const struct frame *frame, const uint8_t *body);

/* msg_control_send_status - schedule a STATUS frame for a Skein peer, with the counts of messages
 * read and subscriptions applied. */
void msg_control_send_status(struct msg_peer *peer);

/* msg_control_before_write - queue the control frames that are due. */
void msg_control_before_write(struct msg_peer *peer);

/* msg_control_on_drained - call this when the send queue is empty. While the socket closes, it ends
 * the connection once the peer has everything. It runs in the writer and may suspend. */
void msg_control_on_drained(struct msg_peer *peer);

/* msg_control_on_pong - a peer without the extensions has answered a probe. */
void msg_control_on_pong(struct msg_peer *peer);

/* msg_control_on_behind - tell the peer that this side is busy and stops its heartbeats. The reader
 * calls this after a long wait for the application, if the peer accepts STATUS_BUSY. */
void msg_control_on_behind(struct msg_peer *peer);

/* msg_control_tell_progress - tell a peer that is not being read that the application still takes
 * messages, if @taken_count has grown since the last call. */
void msg_control_tell_progress(struct msg_peer *peer, uint64_t taken_count);

/* msg_control_on_eof - the peer has closed its side. Runs in the reader and may suspend. */
void msg_control_on_eof(struct msg_peer *peer);

/* msg_control_reset_if_unread - make the close of an SP or ZMTP peer's stream reset its
 * connection, if this side ends it with input that it has read ahead or refused. May suspend. */
void msg_control_reset_if_unread(struct msg_peer *peer);

/* msg_control_start_heartbeats - start the heartbeats of a peer that has become ready. */
void msg_control_start_heartbeats(struct msg_peer *peer);

/* msg_control_on_timer - the function of peer->timer. */
void msg_control_on_timer(void *arg);

/* msg_control_on_end - count what the peer has not confirmed, and remember the connection. */
void msg_control_on_end(struct msg_peer *peer);
/* msg_control_settle_late - call this when a broken connection has been read to its end. If its
 * dialer has already reconnected, it exchanges the final message counts over the new connection. */
void msg_control_settle_late(struct msg_peer *ended);

/* msg_control_resender_of - the remote_id of a recently ended peer that resends, or else 0. */
uint64_t msg_control_resender_of(const struct skein_msg_socket *socket, uint64_t peer_id);

#endif
