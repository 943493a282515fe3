/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/descriptor.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <unistd.h>

#include "base/have.h"

#if HAVE_EVENTFD
#include <sys/eventfd.h>
#endif

#if HAVE_ACCEPT4

int
descriptor_socket(int family, int type, bool nonblocking)
{
    int fd = socket(family, type | SOCK_CLOEXEC | (nonblocking ? SOCK_NONBLOCK : 0), 0);
    return fd < 0 ? -errno : fd;
}

int
descriptor_accept(int listener, struct sockaddr *out_address, socklen_t *bytes)
{
    int fd = accept4(listener, out_address, bytes, SOCK_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

int
descriptor_pipe(int out_ends[2], bool nonblocking)
{
    return pipe2(out_ends, O_CLOEXEC | (nonblocking ? O_NONBLOCK : 0)) < 0 ? -errno : 0;
}

#else

static int
set_flags(int fd, bool nonblocking)
{
    if (fcntl(fd, F_SETFD, FD_CLOEXEC) < 0 || (nonblocking && fcntl(fd, F_SETFL, O_NONBLOCK) < 0))
        return -errno;
    return 0;
}

/*
 * Sets the flags of a new socket. The socket is always made non-blocking, whatever the caller asked
 * for, because macOS ignores MSG_DONTWAIT in a send.
 */
static int
finish_socket(int fd)
{
    if (fd < 0)
        return -errno;
#ifdef SO_NOSIGPIPE
    /*
     * Ignore a failure. It means that the peer is already gone, which the first receive will
     * report.
     */
    (void)setsockopt(fd, SOL_SOCKET, SO_NOSIGPIPE, &(int){1}, sizeof(int));
#endif
    int rc = set_flags(fd, true);
    if (rc < 0)
        close(fd);
    return rc < 0 ? rc : fd;
}

int
descriptor_socket(int family, int type, bool nonblocking)
{
    return finish_socket(socket(family, type, 0));
}

int
descriptor_accept(int listener, struct sockaddr *out_address, socklen_t *bytes)
{
    return finish_socket(accept(listener, out_address, bytes));
}

int
descriptor_pipe(int out_ends[2], bool nonblocking)
{
    if (pipe(out_ends) < 0)
        return -errno;
    int rc = set_flags(out_ends[0], nonblocking);
    if (rc == 0)
        rc = set_flags(out_ends[1], nonblocking);
    if (rc < 0) {
        close(out_ends[0]);
        close(out_ends[1]);
    }
    return rc;
}

#endif

int
descriptor_family(int fd)
{
    struct sockaddr_storage address = {0};
    socklen_t bytes = sizeof(address);
    return getsockname(fd, (struct sockaddr *)&address, &bytes) < 0 ? -errno : address.ss_family;
}

bool
descriptor_lacks_offsets(int fd)
{
    return lseek(fd, 0, SEEK_CUR) < 0 && errno == ESPIPE;
}

bool
descriptor_appends(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_APPEND);
}

bool
descriptor_is_write_only(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_ACCMODE) == O_WRONLY;
}

void
descriptor_hold_standard(void)
{
    for (int stream = STDIN_FILENO; stream <= STDERR_FILENO; stream++) {
        if (fcntl(stream, F_GETFD) >= 0)
            continue;
        /*
         * Open /dev/null for the opposite direction, so that using the stream still fails with
         * EBADF. Avoid dup2, which could close a file that another thread has just opened.
         */
        int fd = open("/dev/null", stream == STDIN_FILENO ? O_WRONLY : O_RDONLY);
        if (fd > STDERR_FILENO)
            close(fd);
    }
}

int
wakeup_open(struct wakeup *out_wakeup)
{
#if HAVE_EVENTFD
    int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    *out_wakeup = (struct wakeup){fd, fd};
    return fd < 0 ? -errno : 0;
#else
    int ends[2] = {-1, -1};
    int rc = descriptor_pipe(ends, true);
    *out_wakeup = (struct wakeup){ends[0], ends[1]};
    return rc;
#endif
}

void
wakeup_close(const struct wakeup *wakeup)
{
    close(wakeup->read_fd);
    if (wakeup->write_fd != wakeup->read_fd)
        close(wakeup->write_fd);
}

bool
wakeup_take(const struct wakeup *wakeup)
{
    uint64_t values[32];
    ssize_t n = read(wakeup->read_fd, values, sizeof(values));
    for (ssize_t more = n; more == (ssize_t)sizeof(values);)
        more = read(wakeup->read_fd, values, sizeof(values));
    return n > 0;
}
