/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/splice.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/have.h"
#include "core/backend/io_plain.h"
#include "core/backend/quiet.h"

#if HAVE_SPLICE

/*
 * The most that one op moves, so that other fibers get to run. The kernel also refuses counts above
 * 2 GiB.
 */
#define TAKEN_BYTES_MAX ((uint64_t)1 << 20)

static int
take_pipe(struct splice_pipes *pipes, int out_ends[2])
{
    if (pipes->idle_count > 0) {
        const int *ends = pipes->idle[--pipes->idle_count];
        out_ends[0] = ends[0];
        out_ends[1] = ends[1];
        return 0;
    }
    if (pipe2(out_ends, O_CLOEXEC | O_NONBLOCK) < 0)
        return -errno;
    (void)fcntl(out_ends[1], F_SETPIPE_SZ, SPLICE_HELD_BYTES_MAX);
    if (fcntl(out_ends[1], F_GETPIPE_SZ) >= SPLICE_COPY_BYTES)
        return 0;
    close(out_ends[0]);
    close(out_ends[1]);
    return -EMFILE; /* the pipe is too small, as the user's limit on pipe memory is reached */
}

static void
give_pipe_back(struct splice_pipes *pipes, const int ends[2])
{
    if (pipes->idle_count == SPLICE_IDLE_MAX) {
        close(ends[0]);
        close(ends[1]);
        return;
    }
    pipes->idle[pipes->idle_count][0] = ends[0];
    pipes->idle[pipes->idle_count++][1] = ends[1];
}

static ssize_t
move(int from, int to, size_t bytes)
{
    ssize_t n;
    do {
        n = splice(from, NULL, to, NULL, bytes, SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
    } while (n < 0 && errno == EINTR);
    return n < 0 ? -errno : n;
}

/*
 * Copies a small amount through memory, which takes two system calls where a splice takes ten. The
 * bytes that @op->handle does not accept go into the pipe, as if they had been spliced.
 */
static int64_t
copy(struct splice_pipes *pipes, const struct backend_op *op)
{
    struct backend_passage *passage = op->passage;
    struct iovec iov = {pipes->data, sizeof(pipes->data)};
    struct backend_op part = {.handle = op->source, .iov = &iov, .iov_count = 1};
    if (op->bytes < iov.iov_len)
        iov.iov_len = (size_t)op->bytes;
    int64_t taken = plain_recv_now(&part);
    if (taken <= 0)
        return taken;
    iov.iov_len = (size_t)taken;
    part.handle = op->handle;
    int64_t given = plain_send_now(&part);
    passage->held_bytes = (size_t)(given > 0 ? taken - given : taken);
    if (passage->held_bytes > 0) {
        ssize_t n =
            write(passage->ends[1], pipes->data + taken - passage->held_bytes, passage->held_bytes);
        /* The pipe was empty, so everything fits. */
        skein_assert(n == (ssize_t)passage->held_bytes);
    }
    return given;
}

/*
 * Returns how many bytes to splice, or 0 if so few are available that copying is cheaper. It never
 * exceeds the available bytes, because a splice from an empty socket in blocking mode would wait.
 */
static size_t
bytes_to_splice(const struct backend_op *op)
{
    int available = 0;
    if (op->bytes < SPLICE_COPY_BYTES || ioctl(op->source, FIONREAD, &available) < 0 ||
        available < SPLICE_COPY_BYTES)
        return 0;
    uint64_t wanted = op->bytes < TAKEN_BYTES_MAX ? op->bytes : TAKEN_BYTES_MAX;
    return wanted < (uint64_t)available ? (size_t)wanted : (size_t)available;
}

/* Fills the empty pipe with a part of the *@left_bytes that the source is known to have. */
static ssize_t
fill(const struct backend_op *op, size_t *left_bytes)
{
    skein_assert(op->passage->held_bytes == 0 && *left_bytes > 0);
    ssize_t n = move(op->source, op->passage->ends[1],
                     *left_bytes < SPLICE_HELD_BYTES_MAX ? *left_bytes : SPLICE_HELD_BYTES_MAX);
    if (n > 0) {
        op->passage->held_bytes = (size_t)n;
        *left_bytes -= (size_t)n;
    }
    return n;
}

/*
 * Sends the pipe's contents, and then up to @left_bytes more from the source, for as long as
 * @op->handle accepts everything.
 */
static int64_t
drain_and_refill(const struct backend_op *op, size_t left_bytes)
{
    struct backend_passage *passage = op->passage;
    int64_t given = 0;
    do {
        ssize_t n = move(passage->ends[0], op->handle, passage->held_bytes);
        if (n < 0)
            return n == -EAGAIN && given > 0 ? given : n;
        given += n;
        passage->held_bytes -= (size_t)n;
    } while (passage->held_bytes == 0 && left_bytes > 0 && fill(op, &left_bytes) > 0);
    return given;
}

/*
 * Calls drain_and_refill with SIGPIPE blocked and the destination in non-blocking mode, because the
 * socket's mode decides whether splice waits. Changing and restoring the mode and the signal mask
 * takes five system calls, so one call sends several pipefuls to share that cost.
 */
static int64_t
drain(const struct backend_op *op, size_t left_bytes)
{
    struct quiet quiet;
    int mode = fcntl(op->handle, F_GETFL);
    if (mode < 0 || (!(mode & O_NONBLOCK) && fcntl(op->handle, F_SETFL, mode | O_NONBLOCK) < 0))
        return -errno;
    quiet_begin(&quiet);
    int64_t n = drain_and_refill(op, left_bytes);
    /*
     * SIGPIPE is possible after a short count too. The kernel sends in steps, and if a later step
     * fails, it raises SIGPIPE but returns the bytes sent so far.
     */
    quiet_end(&quiet, n == -EPIPE || (n >= 0 && op->passage->held_bytes > 0));
    if (!(mode & O_NONBLOCK))
        (void)fcntl(op->handle, F_SETFL, mode);
    return n;
}

static int64_t
carry_on(struct splice_pipes *pipes, const struct backend_op *op)
{
    if (op->passage->held_bytes > 0)
        return drain(op, 0);
    size_t left_bytes = bytes_to_splice(op);
    ssize_t n = left_bytes > 0 ? fill(op, &left_bytes) : 0;
    if (n == 0 || n == -EINVAL) /* few bytes are available, or the socket cannot splice */
        return copy(pipes, op);
    return n < 0 ? n : drain(op, left_bytes);
}

int64_t
splice_now(struct splice_pipes *pipes, const struct backend_op *op)
{
    struct backend_passage *passage = op->passage;
    if (passage->held_bytes == 0 && take_pipe(pipes, passage->ends) < 0)
        return -EOPNOTSUPP; /* the caller then copies, which needs no descriptors */
    int64_t n = carry_on(pipes, op);
    if (passage->held_bytes == 0)
        give_pipe_back(pipes, passage->ends);
    return n;
}

#else

int64_t
splice_now(struct splice_pipes *pipes, const struct backend_op *op)
{
    return -EOPNOTSUPP;
}

#endif

void
splice_deinit(struct splice_pipes *pipes)
{
    for (; pipes->idle_count > 0; pipes->idle_count--) {
        close(pipes->idle[pipes->idle_count - 1][0]);
        close(pipes->idle[pipes->idle_count - 1][1]);
    }
}
