/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/io_plain.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "base/have.h"
#include "core/backend/descriptor.h"
#include "core/backend/io_storage.h"
#include "core/backend/socket/socket_call.h"

static const uint8_t v4_mapped[12] = {[10] = 0xff, [11] = 0xff};

static uint64_t
read_clock(clockid_t clock)
{
    struct timespec ts;
    int rc = clock_gettime(clock, &ts);
    skein_assert(rc == 0);
    return (uint64_t)ts.tv_sec * 1000000000u + (uint64_t)ts.tv_nsec;
}

uint64_t
plain_monotonic_ns(void)
{
    return read_clock(CLOCK_MONOTONIC);
}

uint64_t
plain_boot_ns(void)
{
#ifdef __linux__
    return read_clock(CLOCK_BOOTTIME);
#else
    return read_clock(CLOCK_MONOTONIC);
#endif
}

uint64_t
plain_wall_ns(void)
{
    return read_clock(CLOCK_REALTIME);
}

void
plain_entropy(void *data, size_t count)
{
    char *at = data;
    while (count > 0) {
        size_t n = count < 256 ? count : 256; /* the limit of getentropy */
        if (getentropy(at, n) < 0)
            base_die(__FILE__, __LINE__, "the kernel gives no random bytes");
        at += n;
        count -= n;
    }
}

socklen_t
plain_to_sockaddr(const struct skein_addr *addr, union plain_sockaddr *out)
{
    memset(out, 0, sizeof(*out));
    if (memcmp(addr->ip, v4_mapped, sizeof(v4_mapped)) == 0) {
        out->v4.sin_family = AF_INET;
        out->v4.sin_port = htons(addr->port);
        memcpy(&out->v4.sin_addr, addr->ip + 12, 4);
        return sizeof(out->v4);
    }
    out->v6.sin6_family = AF_INET6;
    out->v6.sin6_port = htons(addr->port);
    out->v6.sin6_scope_id = addr->scope;
    memcpy(&out->v6.sin6_addr, addr->ip, 16);
    return sizeof(out->v6);
}

void
plain_from_sockaddr(const union plain_sockaddr *from, struct skein_addr *out)
{
    memset(out, 0, sizeof(*out));
    if (from->any.sa_family == AF_INET) {
        memcpy(out->ip, v4_mapped, sizeof(v4_mapped));
        memcpy(out->ip + 12, &from->v4.sin_addr, 4);
        out->port = ntohs(from->v4.sin_port);
    } else if (from->any.sa_family == AF_INET6) {
        memcpy(out->ip, &from->v6.sin6_addr, 16);
        out->port = ntohs(from->v6.sin6_port);
        out->scope = from->v6.sin6_scope_id;
    }
}

int
plain_open_socket(int family, bool nonblocking)
{
    int fd = descriptor_socket(family, SOCK_STREAM, nonblocking);
    if (fd < 0)
        return fd;
    int on = 1;
    if (family != AF_UNIX && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) < 0) {
        int rc = -errno;
        close(fd);
        return rc;
    }
    return fd;
}

int
plain_open_flags(uint32_t flags)
{
    int out = O_CLOEXEC | (flags & SKEIN_FILE_RDWR ? O_RDWR : O_RDONLY);
    out |= flags & SKEIN_FILE_CREATE ? O_CREAT : 0;
    out |= flags & SKEIN_FILE_EXCLUSIVE ? O_EXCL : 0;
    out |= flags & SKEIN_FILE_TRUNC ? O_TRUNC : 0;
    out |= flags & SKEIN_FILE_DIRECTORY ? O_DIRECTORY : 0;
    return out;
}

static int
lock(const struct backend_op *op)
{
    struct stat held, named;
    if (flock(op->handle, LOCK_EX | LOCK_NB) < 0)
        return -errno;
    if (!op->path)
        return 0;
    if (fstat(op->handle, &held) < 0 || stat(op->path, &named) < 0)
        return -errno;
    return held.st_dev == named.st_dev && held.st_ino == named.st_ino ? 0 : -ENOENT;
}

bool
plain_at_once(struct backend_op *op)
{
    if (op->kind == BACKEND_LOCK)
        op->result = lock(op);
    else if (op->kind == BACKEND_SHUTDOWN)
        op->result = shutdown(op->handle, SHUT_WR) < 0 ? -errno : 0;
    else if (op->kind == BACKEND_SEND_FILE && (op->flags & STORAGE_CACHED_ONLY))
        op->result = plain_send_cached(op);
    else if (op->kind == BACKEND_CLOSE && (op->flags & STORAGE_QUICK_CLOSE))
        op->result = plain_run(op);
    else
        return plain_watch_now(op) || socket_call(op);
    return true;
}

/*
 * Make the system calls directly. The C library's send and recv are cancellation points, which
 * costs time on each call once a process has two threads, and a shard's thread is never cancelled.
 */
#if HAVE_EPOLL
#include <sys/syscall.h>
#define send_raw(...) syscall(SYS_sendto, __VA_ARGS__, NULL, 0)
#define recv_raw(...) syscall(SYS_recvfrom, __VA_ARGS__, NULL, NULL)
#else
#define send_raw send
#define recv_raw recv
#endif

int64_t
plain_send_now(const struct backend_op *op)
{
    int flags = MSG_NOSIGNAL | MSG_DONTWAIT;
    struct msghdr message = {.msg_iov = op->iov, .msg_iovlen = (size_t)op->iov_count};
    ssize_t n;
    do {
        if (op->iov_count == 1)
            n = send_raw(op->handle, op->iov->iov_base, op->iov->iov_len, flags);
        else
            n = sendmsg(op->handle, &message, flags);
    } while (n < 0 && errno == EINTR);
    return n < 0 ? -errno : n;
}

int64_t
plain_recv_now(const struct backend_op *op)
{
    struct msghdr message = {.msg_iov = op->iov, .msg_iovlen = (size_t)op->iov_count};
    ssize_t n;
    do {
        if (op->iov_count == 1)
            n = recv_raw(op->handle, op->iov->iov_base, op->iov->iov_len, MSG_DONTWAIT);
        else
            n = recvmsg(op->handle, &message, MSG_DONTWAIT);
    } while (n < 0 && errno == EINTR);
    return n < 0 ? -errno : n;
}

int64_t
plain_accept_now(struct backend_op *op)
{
    union plain_sockaddr sa = {0};
    socklen_t sa_bytes = sizeof(sa);
    int fd;
    do {
        fd = descriptor_accept(op->handle, &sa.any, &sa_bytes);
    } while (fd == -EINTR);
    if (fd < 0)
        return fd;
    socket_address_read(&sa, sa_bytes, &op->addr, op->unix_addr);
    return fd;
}

void
plain_peer(int fd, struct backend_op *op)
{
    union plain_sockaddr sa = {0};
    socklen_t sa_bytes = sizeof(sa);
    if (getpeername(fd, &sa.any, &sa_bytes) < 0) {
        memset(&op->addr, 0, sizeof(op->addr));
        return;
    }
    socket_address_read(&sa, sa_bytes, &op->addr, op->unix_addr);
}

int
plain_may_release(int fd)
{
    int listens = 0;
    socklen_t bytes = sizeof(listens);
    /* macOS does not support SO_ACCEPTCONN, so ENOPROTOOPT is ignored. */
    if (getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &bytes) < 0 && errno != ENOPROTOOPT)
        return -errno;
    return listens ? -EOPNOTSUPP : 0;
}

short
plain_poll_events(uint32_t flags)
{
    return (short)((flags & SKEIN_READABLE ? POLLIN : 0) | (flags & SKEIN_WRITABLE ? POLLOUT : 0));
}

int64_t
plain_poll_now(int handle, uint32_t flags)
{
    struct pollfd entry = {.fd = handle, .events = plain_poll_events(flags)};
    int n;
    do {
        n = poll(&entry, 1, 0);
    } while (n < 0 && errno == EINTR);
    if (n < 0)
        return -errno;
    if (handle < 0 || entry.revents & POLLNVAL)
        return -EBADF;
    return n == 0 ? -EAGAIN : 0;
}
