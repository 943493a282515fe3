/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SOCKET_H
#define SKEIN_SOCKET_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "skein/error.h"
#include "skein/file.h" /* skein_close */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * TCP sockets for fibers. The calls read like blocking code, but suspend only the calling fiber.
 *
 *     int handle = skein_socket_connect(&addr, deadline_ns);
 *     rc = skein_socket_send(handle, "ping\n", 5, deadline_ns);
 *     n = skein_socket_recv(handle, reply, sizeof(reply), deadline_ns);
 *     rc = skein_close(handle);
 *
 * On a timeout or cancellation, the call cancels its operation and waits for the final completion,
 * so a buffer is never written after the call has returned. A result that arrived first is still
 * returned.
 *
 * A shard receives ahead of the program's calls. After the first accept or receive on a handle,
 * only that shard may use or close it, until skein_socket_release. A newly accepted handle may go
 * to any shard.
 *
 * Every function runs in a fiber and may suspend. It returns 0, a count or a handle, or else
 * -errno, -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED.
 */

/*
 * An IP address and port. IPv4 addresses are v4-mapped, and the port is in host byte order. The
 * scope is the interface index of a link-local IPv6 address, and otherwise 0.
 */
struct skein_addr {
    uint8_t ip[16];
    uint16_t port;
    uint32_t scope;
};

/* ---- sockets ---- */

/*
 * skein_socket_listen - open a listening TCP socket. Port 0 picks a free port.
 * **Returns** a handle.
 */
int skein_socket_listen(const struct skein_addr *addr, int backlog) SKEIN_MUST_CHECK;

/* skein_socket_local_addr - get a socket's local address. */
int skein_socket_local_addr(int handle, struct skein_addr *out_addr) SKEIN_MUST_CHECK;

/* skein_socket_accept - wait for a connection. **Returns** its handle. */
int skein_socket_accept(int handle, struct skein_addr *out_peer,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_socket_connect - open a TCP connection with TCP_NODELAY. **Returns** a handle. */
int skein_socket_connect(const struct skein_addr *addr, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_socket_recv - receive 1 to @count bytes.
 * **Returns** the number, or 0 at the end of the stream.
 */
ssize_t skein_socket_recv(int handle, void *data, size_t count,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_socket_recvv - like skein_socket_recv, filling the pieces of @iov in order. It does not
 * modify @iov.
 */
ssize_t skein_socket_recvv(int handle, struct iovec *iov, int iov_count,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_socket_send - send all @count bytes. After an error the socket can only be closed. */
int skein_socket_send(int handle, const void *data, size_t count,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_socket_sendv - like skein_socket_send, for several pieces. It may modify @iov. */
int skein_socket_sendv(int handle, struct iovec *iov, int iov_count,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_socket_shutdown - end the sending direction, also in a cancelled fiber. */
int skein_socket_shutdown(int handle) SKEIN_MUST_CHECK;

/*
 * skein_socket_release - detach a stream socket from this shard, also in a cancelled fiber. Another
 * shard, a child process or a library can then use it.
 * @data: receives up to @count bytes that were received ahead and not yet read. 64 KiB is enough
 * unless the peer sends in bulk.
 * **Returns** the number of those bytes, usually 0; -SKEIN_ETOOBIG, with nothing changed, if there
 * are more than @count; -EBUSY if a fiber is waiting on the socket; -EOPNOTSUPP for a listener.
 */
ssize_t skein_socket_release(int handle, void *data, size_t count) SKEIN_MUST_CHECK;

/*
 * skein_socket_splice - forward 1 to @count bytes from the socket @from to the socket @to. It is
 * meant for proxies, and avoids copying where the kernel can.
 *
 *     do
 *         n = skein_socket_splice(to, from, SIZE_MAX, skein_deadline_in(IDLE_NS));
 *     while (n > 0);
 *     if (n == 0)
 *         rc = skein_socket_shutdown(to);
 *
 * Splicing saves CPU from about 256 KiB per message. It gains little up to 64 KiB, and short
 * messages cost more than a receive and a send (docs/performance-details.md). A @count of SIZE_MAX
 * forwards whatever has arrived, and bytes beyond @count can still be received normally. After any
 * error except -SKEIN_ETIMEDOUT, bytes may have been lost, so close both sockets.
 * **Returns** the number of bytes forwarded; 0 at the end of @from; -SKEIN_ETIMEDOUT if nothing
 * arrived; -EPIPE if @to is closed or did not accept everything by the deadline; -EBUSY if another
 * fiber is receiving from @from.
 */
ssize_t skein_socket_splice(int to, int from, size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
