/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_TARGET_H
#define MSG_PEER_TARGET_H

#include "msg/peer.h"

/*
 * Reading a bulk body straight into a buffer of the application, the target.
 *
 * The reader still allocates its own buffer, but leaves a hole where the body belongs, so decoders
 * and budgets work as usual. Invariant: a message with a hole goes to the owner of the target. In
 * every other outcome the hole is filled from the target before another fiber runs.
 */

/*
 * msg_target_recv - wait until a body has been read into @data, or another message has arrived; the
 * caller arranges that socket->changed is woken then.
 * @out_message has its body at @data, and is released as usual.
 * **Returns** 1 for such a message; 0 to receive in the usual way; an error of msg_socket_wait.
 */
int msg_target_recv(struct skein_msg_socket *socket, void *data, size_t capacity,
                    struct skein_msg *out_message, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_target_expect - let readers wait briefly for the next target, instead of reading ahead. */
void msg_target_expect(struct skein_msg_socket *socket);

static inline bool
msg_target_is_expected(const struct skein_msg_socket *socket)
{
    return socket->target.data || socket->target.expected_until_ns > skein_coarse_now_ns();
}

/* msg_target_claim - whether the incomplete message of @peer gets the target. May suspend. */
bool msg_target_claim(struct msg_peer *peer);

/* msg_target_read - add to the input, and store how much in @out_count. If the peer then still has
 * the target, decode the input and call msg_target_finish without suspending.
 * **Returns** 1; or the 0 or error with which the stream has ended. */
ssize_t msg_target_read(struct msg_peer *peer, size_t *out_count);
void msg_target_finish(struct msg_peer *peer);

#endif
