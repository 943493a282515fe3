/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/have.h"
#include "core/backend/io_plain.h"
#include "skein/file_watch.h"

#if HAVE_SPLICE
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/sendfile.h>
#endif

#if HAVE_SPLICE && defined(SO_MEMINFO) && __has_include(<linux/sock_diag.h>)
#define HAVE_SOCKET_MEMORY 1
#include <linux/sock_diag.h>
#endif

#if HAVE_INOTIFY
#include <sys/inotify.h>
#endif

#if HAVE_STATX
#include <linux/stat.h>
#include <sys/syscall.h>
#endif

/* The alignment to assume if the kernel reports none. It suits every current disk. */
#define ALIGNMENT_BYTES_DEFAULT 4096u

/*
 * How long a helper thread waits for a full socket. After that, the caller itself waits for the
 * socket to become writable.
 */
#define SEND_FILE_WAIT_US 10000

int
plain_file_alignment(int fd, struct skein_file_alignment *out)
{
#if HAVE_STATX
    struct statx st = {0};
    *out = (struct skein_file_alignment){ALIGNMENT_BYTES_DEFAULT, ALIGNMENT_BYTES_DEFAULT};
    if (syscall(SYS_statx, fd, "", AT_EMPTY_PATH, STATX_DIOALIGN, &st) < 0)
        return errno == ENOSYS ? 0 : -errno;
    if ((st.stx_mask & STATX_DIOALIGN) && st.stx_dio_mem_align && st.stx_dio_offset_align)
        *out = (struct skein_file_alignment){st.stx_dio_mem_align, st.stx_dio_offset_align};
    return 0;
#else
    *out = (struct skein_file_alignment){ALIGNMENT_BYTES_DEFAULT, ALIGNMENT_BYTES_DEFAULT};
    return fcntl(fd, F_GETFD) < 0 ? -errno : 0;
#endif
}

#if HAVE_SPLICE
/*
 * Returns how many of @bytes a writable socket can take without waiting. sendfile has no
 * MSG_DONTWAIT, so on a blocking socket, as io_uring's are, each slow peer would hold a helper
 * thread until the timeout. Half of the free space is left for the kernel's overhead, which counts
 * against the buffer too. The result is a multiple of the alignment, or all of @bytes, to suit
 * direct files.
 */
static uint64_t
bytes_that_fit(int socket, uint64_t bytes)
{
#ifdef HAVE_SOCKET_MEMORY
    uint32_t memory[SK_MEMINFO_VARS] = {0};
    socklen_t memory_bytes = sizeof(memory);
    if ((fcntl(socket, F_GETFL) & O_NONBLOCK) ||
        getsockopt(socket, SOL_SOCKET, SO_MEMINFO, memory, &memory_bytes) < 0)
        return bytes;
    /* TCP counts its queue in the first value, and a Unix socket in the second. */
    uint64_t used = amount_max(memory[SK_MEMINFO_WMEM_QUEUED], memory[SK_MEMINFO_WMEM_ALLOC]);
    uint64_t fit = amount_less(memory[SK_MEMINFO_SNDBUF], used) / 2;
    /* With a limit on unsent bytes, a socket is writable while it has less than half of them. */
    uint32_t unsent_max = 0;
    socklen_t unsent_bytes = sizeof(unsent_max);
    if (getsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_max, &unsent_bytes) == 0 &&
        unsent_max > 0)
        fit = amount_min(fit, unsent_max / 2);
    fit = amount_max(fit - fit % ALIGNMENT_BYTES_DEFAULT, ALIGNMENT_BYTES_DEFAULT);
    return amount_min(bytes, fit);
#else
    return bytes;
#endif
}

/* Sends the op's range until the socket stops being writable. */
static int64_t
send_while_writable(const struct backend_op *op)
{
    struct pollfd wanted = {.fd = op->handle, .events = POLLOUT};
    off_t offset = (off_t)op->offset;
    uint64_t done = 0;
    bool is_whole;
    do {
        size_t bytes = (size_t)bytes_that_fit(op->handle, op->bytes - done);
        ssize_t n = sendfile(op->handle, op->source, &offset, bytes);
        if (n < 0)
            return done > 0 ? (int64_t)done : -errno;
        done += (uint64_t)n;
        is_whole = (size_t)n == bytes;
    } while (is_whole && done < op->bytes && poll(&wanted, 1, 0) == 1 && wanted.revents == POLLOUT);
    return (int64_t)done;
}
#endif

int64_t
plain_send_file(const struct backend_op *op)
{
#if HAVE_SPLICE
    struct timeval before, wait = {.tv_usec = SEND_FILE_WAIT_US};
    socklen_t before_bytes = sizeof(before);
    /* Set a send timeout for this call. If a blocking socket takes less than estimated, sendfile
     * would otherwise wait for the peer indefinitely.
     */
    if (getsockopt(op->handle, SOL_SOCKET, SO_SNDTIMEO, &before, &before_bytes) < 0 ||
        setsockopt(op->handle, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof(wait)) < 0)
        return -errno;
    int64_t n = send_while_writable(op);
    if (setsockopt(op->handle, SOL_SOCKET, SO_SNDTIMEO, &before, sizeof(before)) < 0)
        return -errno;
    return n == -EINVAL ? -EOPNOTSUPP : n; /* the file system does not support sendfile */
#else
    return -EOPNOTSUPP;
#endif
}

int
plain_map(struct backend_op *op)
{
    int protection = PROT_READ | (op->flags & SKEIN_FILE_RDWR ? PROT_WRITE : 0);
    void *at = mmap(NULL, (size_t)op->bytes, protection, MAP_SHARED, op->handle, (off_t)op->offset);
    if (at == MAP_FAILED)
        return errno == ENODEV ? -EOPNOTSUPP : -errno;
    op->iov->iov_base = at;
    return 0;
}

int
plain_watch_add(const struct backend_op *op)
{
#if HAVE_INOTIFY
    static const struct {
        uint32_t ours, kernels;
    } kinds[] = {
        {SKEIN_WATCH_CREATED, IN_CREATE | IN_MOVED_TO},
        {SKEIN_WATCH_REMOVED, IN_DELETE | IN_MOVED_FROM | IN_DELETE_SELF | IN_MOVE_SELF},
        {SKEIN_WATCH_WRITTEN, IN_MODIFY},
        {SKEIN_WATCH_CLOSED, IN_CLOSE_WRITE},
        {SKEIN_WATCH_ATTRIBUTES, IN_ATTRIB},
    };
    uint32_t mask = 0;
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
        mask |= op->flags & kinds[i].ours ? kinds[i].kernels : 0;
    int number = inotify_add_watch(op->handle, op->path, mask);
    return number < 0 ? -errno : number;
#else
    return -EOPNOTSUPP;
#endif
}

size_t
plain_moved_bytes(const struct backend_op *op)
{
    size_t bytes = 0;
    if (op->result <= 0)
        return 0;
    if (op->kind == BACKEND_RECV || op->kind == BACKEND_SEND || op->kind == BACKEND_SPLICE ||
        op->kind == BACKEND_SEND_FILE || op->kind == BACKEND_READ)
        return (size_t)op->result;
    if (op->kind == BACKEND_RECV_MESSAGES)
        for (int64_t i = 0; i < op->result; i++)
            bytes += op->messages[i].bytes;
    if (op->kind == BACKEND_SEND_MESSAGES)
        for (int64_t i = 0; i < op->result; i++)
            for (int v = 0; v < op->messages[i].iov_count; v++)
                bytes += op->messages[i].iov[v].iov_len;
    return bytes;
}

bool
plain_watch_now(struct backend_op *op)
{
#if HAVE_INOTIFY
    int64_t result;
    if (op->kind == BACKEND_WATCH_OPEN)
        result = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    else if (op->kind == BACKEND_WATCH_REMOVE)
        result = inotify_rm_watch(op->handle, (int)op->offset);
    else if (op->kind == BACKEND_WATCH_READ)
        result = read(op->handle, op->iov->iov_base, op->iov->iov_len);
    else
        return false;
    op->result = result < 0 ? -errno : result;
    return true;
#else
    return false; /* without inotify, io/io_file_poll.c submits none of these ops */
#endif
}
