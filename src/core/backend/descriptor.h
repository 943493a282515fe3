/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_DESCRIPTOR_H
#define CORE_DESCRIPTOR_H

#include <stdbool.h>
#include <sys/socket.h>

/*
 * These functions create descriptors with close-on-exec set. Linux and FreeBSD do that in one call.
 * Other systems need a second call, and a fork in another thread can come between the two. Each
 * function returns a descriptor or 0 on success, and -errno on failure.
 */

/*
 * descriptor_socket - create a socket. If @nonblocking is false, the caller must pass MSG_DONTWAIT
 * to each call on it.
 */
int descriptor_socket(int family, int type, bool nonblocking);
int descriptor_accept(int listener, struct sockaddr *out_address, socklen_t *bytes);
int descriptor_pipe(int out_ends[2], bool nonblocking);
/* descriptor_family - the address family of a socket. */
int descriptor_family(int fd);
/* descriptor_lacks_offsets - whether @fd is a pipe, a socket or a terminal. */
bool descriptor_lacks_offsets(int fd);
/* descriptor_appends - whether every write goes to the end of the file, whatever its offset. */
bool descriptor_appends(int fd);
/* descriptor_is_write_only - whether @fd is open, but not for reading. */
bool descriptor_is_write_only(int fd);

/*
 * descriptor_hold_standard - put /dev/null in the place of each closed standard stream. Otherwise a
 * data file or socket would get that number, and receive whatever the program prints.
 */
void descriptor_hold_standard(void);

/* A descriptor that any thread can make readable: an eventfd, or else a pipe. */
struct wakeup {
    int read_fd, write_fd;
};

int wakeup_open(struct wakeup *out_wakeup);
void wakeup_close(const struct wakeup *wakeup);
/* wakeup_take - drain the descriptor. **Returns** whether it was readable. */
bool wakeup_take(const struct wakeup *wakeup);

#endif
