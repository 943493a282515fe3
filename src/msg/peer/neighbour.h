/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_NEIGHBOUR_H
#define MSG_PEER_NEIGHBOUR_H

#include "msg/peer.h"

/*
 * The sockets of this process, by the ids that they announce to their peers. A closing socket looks
 * its peers up here, because a receiver in the same process may be waiting for that very close.
 */

/* msg_neighbour_add, msg_neighbour_remove - call these when @socket opens and closes. */
void msg_neighbour_add(struct skein_msg_socket *socket);
void msg_neighbour_remove(struct skein_msg_socket *socket);

/* msg_neighbour_watch - count the messages that threads take from @socket at @taken_count, which
 * must outlive the socket and change only through msg_neighbour_count. */
void msg_neighbour_watch(struct skein_msg_socket *socket, const uint64_t *taken_count);

/* msg_neighbour_taken_count - a number that grows whenever the application takes a message. */
uint64_t msg_neighbour_taken_count(const struct msg_neighbour *neighbour);

/* msg_neighbour_find - whether @peer is a socket of this process. If so, *@out_taken_count is its
 * msg_neighbour_taken_count. */
bool msg_neighbour_find(const struct msg_peer *peer, uint64_t *out_taken_count);

/* msg_neighbour_count - add @count to a counter that has one writer at a time. */
static inline void
msg_neighbour_count(uint64_t *counter, uint64_t count)
{
    __atomic_store_n(counter, *counter + count, __ATOMIC_RELAXED);
}

#endif
