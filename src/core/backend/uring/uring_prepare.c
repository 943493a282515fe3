/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/backend/io_plain.h"
#include "core/backend/io_storage.h"
#include "core/backend/socket/socket_call.h"
#include "core/backend/uring/uring_internal.h"
#include "skein/error.h"

/* The most bytes that the kernel transfers in one call. It also fits an entry's 32-bit length. */
#define TRANSFER_BYTES_MAX 0x7ffff000u
/*
 * The kernel copies cached data while it takes the request, and so on the shard's thread. A longer
 * read is therefore cut short, and its caller goes on in the next turn.
 */
#define BUFFERED_READ_BYTES_MAX ((size_t)1 << 20)

static bool
is_durable_write(const struct backend_op *op)
{
    return op->kind == BACKEND_WRITE && (op->flags & SKEIN_FILE_DSYNC);
}

static void
prepare_message(struct io_uring_sqe *sqe, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    mine->message = (struct msghdr){.msg_iov = op->iov, .msg_iovlen = (size_t)op->iov_count};
    if (op->kind == BACKEND_SEND)
        io_uring_prep_sendmsg(sqe, op->handle, &mine->message, MSG_NOSIGNAL);
    else
        io_uring_prep_recvmsg(sqe, op->handle, &mine->message, 0);
}

static void
prepare_transfer(struct io_uring_sqe *sqe, struct backend_op *op)
{
    int fd = op->handle;
    bool one = op->iov_count == 1;
    void *data = one ? op->iov->iov_base : NULL;
    unsigned count = 0;
    if (one)
        count =
            op->iov->iov_len < TRANSFER_BYTES_MAX ? (unsigned)op->iov->iov_len : TRANSFER_BYTES_MAX;
    unsigned iov_count = (unsigned)op->iov_count;
    if (op->kind == BACKEND_SEND && one)
        io_uring_prep_send(sqe, fd, data, count, MSG_NOSIGNAL);
    else if (op->kind == BACKEND_RECV && one)
        io_uring_prep_recv(sqe, fd, data, count, 0);
    else if (op->kind == BACKEND_SEND || op->kind == BACKEND_RECV)
        prepare_message(sqe, op);
    else if (op->kind == BACKEND_READ && one)
        io_uring_prep_read(sqe, fd, data, count, op->offset);
    else if (op->kind == BACKEND_READ)
        io_uring_prep_readv(sqe, fd, op->iov, iov_count, op->offset);
    else if (one)
        io_uring_prep_write(sqe, fd, data, count, op->offset);
    else
        io_uring_prep_writev(sqe, fd, op->iov, iov_count, op->offset);
}

static void
prepare_start_of_read(struct io_uring_sqe *sqe, const struct backend_op *op)
{
    size_t left_bytes = BUFFERED_READ_BYTES_MAX;
    unsigned count = 0;
    for (; op->iov[count].iov_len < left_bytes; count++)
        left_bytes -= op->iov[count].iov_len;
    /* Empty buffers alone would read nothing, which looks like the end of the file. */
    if (left_bytes == BUFFERED_READ_BYTES_MAX)
        io_uring_prep_read(sqe, op->handle, op->iov[count].iov_base, (unsigned)left_bytes,
                           op->offset);
    else
        io_uring_prep_readv(sqe, op->handle, op->iov, count, op->offset);
}

static void
prepare_file_transfer(struct io_uring_sqe *sqe, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    if (mine->written_bytes > 0) {
        io_uring_prep_fsync(sqe, op->handle, IORING_FSYNC_DATASYNC);
        return;
    }
    if (op->kind == BACKEND_READ && backend_op_bytes(op) > BUFFERED_READ_BYTES_MAX &&
        storage_is_buffered(op->handle)) {
        prepare_start_of_read(sqe, op);
        return;
    }
    prepare_transfer(sqe, op);
    if (!is_durable_write(op) || mine->without_dsync)
        return;
    if (storage_honours_dsync(op->handle))
        sqe->rw_flags = RWF_DSYNC;
    else
        mine->without_dsync = true;
}

static int
prepare_connect(struct io_uring_sqe *sqe, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    if (mine->fd < 0)
        mine->fd = socket_connecting(op, false, &mine->peer, &mine->peer_bytes);
    if (mine->fd < 0)
        return mine->fd;
    io_uring_prep_connect(sqe, mine->fd, &mine->peer.any, mine->peer_bytes);
    return 0;
}

/* Prepares the ops that take a path and not a handle. */
static void
prepare_named(struct io_uring_sqe *sqe, struct backend_op *op)
{
    if (op->kind == BACKEND_OPEN)
        io_uring_prep_openat(sqe, AT_FDCWD, op->path, plain_open_flags(op->flags), op->mode);
    else if (op->kind == BACKEND_RENAME)
        io_uring_prep_renameat(sqe, AT_FDCWD, op->path, AT_FDCWD, op->path2, 0);
    else if (op->kind == BACKEND_UNLINK)
        io_uring_prep_unlinkat(sqe, AT_FDCWD, op->path,
                               op->flags & SKEIN_FILE_DIRECTORY ? AT_REMOVEDIR : 0);
    else
        io_uring_prep_mkdirat(sqe, AT_FDCWD, op->path, op->mode);
}

static int
prepare(struct io_uring_sqe *sqe, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    switch (op->kind) {
    case BACKEND_OPEN:
    case BACKEND_RENAME:
    case BACKEND_UNLINK:
    case BACKEND_MKDIR:
        prepare_named(sqe, op);
        break;
    case BACKEND_CLOSE:
        io_uring_prep_close(sqe, op->handle);
        break;
    case BACKEND_READ:
    case BACKEND_WRITE:
        if (!backend_op_in_range(op))
            return -EINVAL;
        prepare_file_transfer(sqe, op);
        break;
    case BACKEND_RECV:
    case BACKEND_SEND:
        prepare_transfer(sqe, op);
        break;
    case BACKEND_SYNC:
        io_uring_prep_fsync(sqe, op->handle,
                            op->flags & SKEIN_FILE_DATA_ONLY ? IORING_FSYNC_DATASYNC : 0);
        break;
    case BACKEND_ALLOCATE:
        io_uring_prep_fallocate(sqe, op->handle, plain_allocate_mode(op->flags), (off_t)op->offset,
                                (off_t)op->bytes);
        break;
    case BACKEND_ACCEPT:
        mine->peer_bytes = sizeof(mine->peer);
        io_uring_prep_accept(sqe, op->handle, &mine->peer.any, &mine->peer_bytes, SOCK_CLOEXEC);
        break;
    case BACKEND_CONNECT:
        return prepare_connect(sqe, op);
    case BACKEND_POLL:
        io_uring_prep_poll_add(sqe, op->handle, (unsigned)plain_poll_events(op->flags));
        break;
    case BACKEND_TRUNCATE:
    case BACKEND_STAT:
    case BACKEND_LIST:
    case BACKEND_LOCK:
    case BACKEND_LISTEN:
    case BACKEND_LOCAL:
    case BACKEND_SET_OPTIONS:
    case BACKEND_GET_OPTION:
    case BACKEND_PEER:
    case BACKEND_CREDENTIALS:
    case BACKEND_DATAGRAM:
    case BACKEND_JOIN:
    case BACKEND_LEAVE:
    case BACKEND_SEND_MESSAGES:
    case BACKEND_RECV_MESSAGES:
    case BACKEND_SHUTDOWN:
    case BACKEND_RELEASE:
    case BACKEND_SPLICE:
    case BACKEND_ALIGNMENT:
    case BACKEND_SPACE:
    case BACKEND_LINK:
    case BACKEND_SEND_FILE:
    case BACKEND_MAP:
    case BACKEND_WATCH_OPEN:
    case BACKEND_WATCH_ADD:
    case BACKEND_WATCH_REMOVE:
    case BACKEND_WATCH_READ:
    case BACKEND_WORK:
        skein_unreachable();
    }
    return 0;
}

int
uring_prepare(struct io_uring_sqe *sqe, struct backend_op *op)
{
    int rc = prepare(sqe, op);
    if (rc < 0) /* the submission entry cannot be given back, so make it a no-op */
        io_uring_prep_nop(sqe);
    io_uring_sqe_set_data64(sqe, rc < 0 ? TAG_IGNORED : uring_tag(op, TAG_OP));
    return rc;
}

static int
finish_connect(struct backend_op *op, int result)
{
    struct uring_op *mine = uring_op_of(op);
    int fd = mine->fd;
    mine->fd = -1;
    if (result == 0)
        return fd;
    if (fd >= 0)
        close(fd);
    return result;
}

/* **Returns** false if the transfer needs a further step. A failed sync is never repeated. */
static bool
finish_file_transfer(struct backend_op *op, int *result)
{
    struct uring_op *mine = uring_op_of(op);
    if (mine->written_bytes > 0) {
        if (*result == 0)
            *result = mine->written_bytes;
        return true;
    }
    if (mine->without_dsync && *result > 0) {
        mine->written_bytes = *result;
        return false;
    }
    if (is_durable_write(op) && !mine->without_dsync && storage_is_refusal(*result)) {
        mine->without_dsync = true;
        return false;
    }
    if (!mine->without_direct && storage_leave_direct(op, *result)) {
        mine->without_direct = true;
        return false;
    }
    return true;
}

bool
uring_finish(struct backend_op *op, int result)
{
    struct uring_op *mine = uring_op_of(op);
    /* Never retry an interrupted close. Linux has freed the descriptor, and its number may belong
     * to another file by now.
     */
    if (result == -EINTR && op->kind == BACKEND_CLOSE)
        result = 0;
    if (result == -EINTR && !mine->cancel_asked)
        return false;
    /* The kernel cancels an operation, before it begins, if it cannot start a worker thread. On
     * Linux 6.1 a pending signal is enough for that, so retry. The retries are limited, because the
     * cause may instead be a limit on threads, which does not go away.
     */
    if (result == -ECANCELED && !mine->cancel_asked && !mine->closed) {
        if (mine->retry_count < UINT8_MAX) {
            mine->retry_count++;
            return false;
        }
        result = -EAGAIN;
    }
    if ((op->kind == BACKEND_READ || op->kind == BACKEND_WRITE) &&
        !finish_file_transfer(op, &result))
        return false;
    if (op->kind == BACKEND_OPEN && result >= 0)
        storage_on_opened(op, result);
    if (op->kind == BACKEND_CONNECT)
        result = finish_connect(op, result);
    if (op->kind == BACKEND_ACCEPT && result >= 0)
        socket_address_read(&mine->peer, mine->peer_bytes, &op->addr, op->unix_addr);
    if (op->kind == BACKEND_POLL && result > 0)
        result = 0;
    bool cancelled = result == -ECANCELED || (result == -EINTR && mine->cancel_asked);
    if (cancelled)
        result = mine->closed ? -ECONNRESET : -SKEIN_ECANCELED;
    op->result = result;
    return true;
}
