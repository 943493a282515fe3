/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_BULK_H
#define CORE_IO_BULK_H

#include "skein/socket.h"

/* Cheaper ways to move a long message over a stream socket. */

/*
 * socket_send_now - send what the socket takes of @iov without waiting, so that the caller need
 * only copy the rest. No other send may be in progress. It never suspends.
 * **Returns** the number of bytes, which may be 0; an error of the connection.
 */
ssize_t socket_send_now(int handle, struct iovec *iov, int iov_count) SKEIN_MUST_CHECK;

/*
 * socket_recv_now - take the rest of a long message, as far as it has arrived. It never suspends.
 * **Returns** like skein_socket_recv; -SKEIN_EAGAIN if the caller must receive in the ordinary way.
 */
ssize_t socket_recv_now(int handle, void *data, size_t count) SKEIN_MUST_CHECK;

/*
 * socket_recv_owed - receive from a peer that has announced at least @owed_bytes more, without
 * waking the shard for each packet. If the bytes come slowly, those that have arrived are returned
 * after SOCKET_OWED_WAIT_NS. Until it returns, the caller cannot know whether the peer is silent.
 * **Returns** like skein_socket_recv; -SKEIN_EAGAIN if nothing has arrived in twice that time, or
 * if too few bytes or too little time are left. The caller then receives in the ordinary way.
 */
#define SOCKET_OWED_WAIT_NS UINT64_C(2000000)
ssize_t socket_recv_owed(int handle, void *data, size_t count, size_t owed_bytes,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
