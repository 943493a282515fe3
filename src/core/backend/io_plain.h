/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_PLAIN_H
#define CORE_IO_PLAIN_H

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "core/backend.h"

/*
 * Ops implemented as plain system calls, which all the real backends share.
 *
 *   plain_at_once  calls that never wait (lock, shutdown and core/backend/socket/socket_call.h);
 * they run on the shard's thread plain_..._now  socket calls that return -EAGAIN instead of
 * waiting; on the shard's thread plain_run      file calls, which may block for any time; on a
 * helper thread
 *
 * The results are those of an op: a count, a handle or 0, or else -errno. An interrupted call is
 * retried.
 */

union plain_sockaddr {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    struct sockaddr_un local;
};

uint64_t plain_monotonic_ns(void);
uint64_t plain_boot_ns(void);
uint64_t plain_wall_ns(void);
void plain_entropy(void *data, size_t count);

/* plain_to_sockaddr - convert @addr into @out, and return the length of that socket address. */
socklen_t plain_to_sockaddr(const struct skein_addr *addr, union plain_sockaddr *out);
void plain_from_sockaddr(const union plain_sockaddr *from, struct skein_addr *out);

/*
 * plain_open_socket - create a stream socket. A TCP socket gets TCP_NODELAY, which accepted
 * connections inherit from their listener. To connect, use socket_connecting
 * (core/backend/socket/socket_call.h).
 */
int plain_open_socket(int family, bool nonblocking) SKEIN_MUST_CHECK;
/* plain_open_flags - convert an op's SKEIN_FILE_... flags to those of open(2). */
int plain_open_flags(uint32_t flags);

/*
 * plain_at_once - if @op is of a kind that never waits, execute it, set op->result and return true.
 */
bool plain_at_once(struct backend_op *op) SKEIN_MUST_CHECK;
/* plain_moved_bytes - return how many bytes a finished op has transferred. */
size_t plain_moved_bytes(const struct backend_op *op);

int64_t plain_send_now(const struct backend_op *op) SKEIN_MUST_CHECK;
int64_t plain_recv_now(const struct backend_op *op) SKEIN_MUST_CHECK;
/* plain_accept_now - accept a connection and set op->addr. The listener must be non-blocking. */
int64_t plain_accept_now(struct backend_op *op) SKEIN_MUST_CHECK;
/* plain_peer - set op->addr to the address of @fd's peer, or to zeros if the peer is gone. */
void plain_peer(int fd, struct backend_op *op);
/*
 * plain_may_release - check that BACKEND_RELEASE is valid for @fd.
 * **Returns** 0, -EBADF, -ENOTSOCK, or -EOPNOTSUPP for a listener.
 */
int plain_may_release(int fd) SKEIN_MUST_CHECK;
/* plain_poll_events - convert the flags of BACKEND_POLL to the events of poll(2). */
short plain_poll_events(uint32_t flags);
/* plain_poll_now - execute a BACKEND_POLL, but return -EAGAIN instead of waiting. */
int64_t plain_poll_now(int handle, uint32_t flags) SKEIN_MUST_CHECK;

/*
 * plain_watch_now - if @op is a WATCH_OPEN, WATCH_REMOVE or WATCH_READ, execute it, set op->result
 * and return true.
 */
bool plain_watch_now(struct backend_op *op) SKEIN_MUST_CHECK;

/* Helpers of plain_run, in io_plain_more.c and io_storage.c. */
int plain_allocate_mode(uint32_t flags);
int plain_file_alignment(int fd, struct skein_file_alignment *out) SKEIN_MUST_CHECK;
/*
 * plain_send_file - send as much as the socket accepts within a short timeout. Returns -EAGAIN if
 * it accepts nothing.
 */
int64_t plain_send_file(const struct backend_op *op) SKEIN_MUST_CHECK;
/* plain_send_cached - a BACKEND_SEND_FILE with STORAGE_CACHED_ONLY. It never waits. */
int64_t plain_send_cached(const struct backend_op *op) SKEIN_MUST_CHECK;
int plain_map(struct backend_op *op) SKEIN_MUST_CHECK;
int plain_watch_add(const struct backend_op *op) SKEIN_MUST_CHECK;

/* plain_run - execute a file op or a BACKEND_WORK, and block until it has finished. */
int64_t plain_run(struct backend_op *op) SKEIN_MUST_CHECK;

#endif
