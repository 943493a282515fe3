/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/mem.h"
#include "core/backend/uring/uring_internal.h"
#include "skein/error.h"

/* A stream stops receiving once this many bytes are unread, and resumes when its queue is empty. */
#define QUEUE_BYTES_MAX (32u << 10)
/*
 * A direct receive into the caller's memory is worthwhile from this buffer size on. Direct receives
 * continue for as long as they return at least DIRECT_RESULT_BYTES_MIN.
 */
#define DIRECT_ROOM_BYTES_MIN (16u << 10)
#define DIRECT_RESULT_BYTES_MIN (8u << 10)
/*
 * This many short receives in a row end a bulk transfer. One is not enough, because peers send
 * several short messages, such as acknowledgements, between two long ones.
 */
#define BULK_PATIENCE 16u
/*
 * Accepting stops once this many connections are queued. Further ones wait in the kernel's backlog.
 */
#define ACCEPTED_COUNT_MAX 64u

static void
finish(struct uring *uring, struct backend_op *op, int64_t result)
{
    op->result = result;
    uring_set_done(uring, op);
}

/* ---- requests to the kernel ---- */

static void
prepare_multishot(const struct uring_stream *stream, struct io_uring_sqe *sqe)
{
    if (stream->listens) {
        io_uring_prep_multishot_accept(sqe, stream->fd, NULL, NULL, SOCK_CLOEXEC);
        return;
    }
    io_uring_prep_recv_multishot(sqe, stream->fd, NULL, 0, 0);
    buffers_select(sqe);
}

static void
request(struct uring *uring, struct uring_stream *stream, enum stream_state due,
        enum stream_state done)
{
    struct io_uring_sqe *sqe = uring_entry(uring);
    if (sqe && done == STREAM_ARMED && !stream->listens && stream->hangup == HANGUP_UNWATCHED) {
        io_uring_prep_poll_add(sqe, stream->fd, POLLRDHUP);
        io_uring_sqe_set_data64(sqe, uring_tag(stream, TAG_HANGUP));
        stream->hangup = HANGUP_WATCHED;
        uring->armed_count++;
        sqe = uring_entry(uring);
    }
    if (!sqe) {
        if (stream->state != due)
            list_push_back(&uring->due_streams, &stream->due_link);
        stream->state = due;
        return;
    }
    list_remove(&stream->due_link);
    stream->state = done;
    if (done == STREAM_ARMED) {
        prepare_multishot(stream, sqe);
        io_uring_sqe_set_data64(sqe, uring_tag(stream, TAG_STREAM));
        uring->armed_count++;
    } else {
        io_uring_prep_cancel64(sqe, uring_tag(stream, TAG_STREAM), 0);
        io_uring_sqe_set_data64(sqe, TAG_IGNORED);
    }
}

static void
arm(struct uring *uring, struct uring_stream *stream)
{
    request(uring, stream, STREAM_ARM_DUE, STREAM_ARMED);
}

static void
stop(struct uring *uring, struct uring_stream *stream)
{
    request(uring, stream, STREAM_STOP_DUE, STREAM_STOPPING);
}

/*
 * Cancels the poll that waits for the peer's hang-up. The poll keeps the socket open and points to
 * the stream, so it must end before the socket is closed or the stream is freed. It is cancelled
 * only after the receive has ended, because a cancellation may have to wait in due_streams, and the
 * stream has only one link for that list.
 */
static void
unwatch_when_idle(struct uring *uring, struct uring_stream *stream)
{
    if (stream->state != STREAM_IDLE ||
        (stream->hangup != HANGUP_WATCHED && stream->hangup != HANGUP_CANCEL_DUE))
        return;
    struct io_uring_sqe *sqe = uring_entry(uring);
    list_remove(&stream->due_link);
    if (!sqe) {
        stream->hangup = HANGUP_CANCEL_DUE;
        list_push_back(&uring->due_streams, &stream->due_link);
        return;
    }
    io_uring_prep_cancel64(sqe, uring_tag(stream, TAG_HANGUP), 0);
    io_uring_sqe_set_data64(sqe, TAG_IGNORED);
    stream->hangup = HANGUP_CANCELLING;
}

void
stream_flush_due(struct uring *uring)
{
    size_t room = io_uring_sq_space_left(&uring->ring);
    for (; room > 0 && !list_is_empty(&uring->due_streams); room--) {
        struct uring_stream *stream =
            LIST_ENTRY(uring->due_streams.next, struct uring_stream, due_link);
        if (stream->state == STREAM_ARM_DUE)
            arm(uring, stream);
        else if (stream->state == STREAM_STOP_DUE)
            stop(uring, stream);
        else
            unwatch_when_idle(uring, stream);
    }
}

static bool
wants_direct(const struct uring *uring, const struct uring_stream *stream,
             const struct backend_op *op)
{
    if (stream->single || stream->listens)
        return stream->single || stream->is_near_limit;
    if (uring->buffers.held_count == uring->buffers.count)
        return true;
    /*
     * `bulk` above 1 means that a bulk transfer is in progress, so receive directly whatever the
     * size of the caller's buffer. At 1, a direct receive is worthwhile only if that buffer is
     * large.
     */
    return stream->bulk > 1 || (stream->bulk && backend_op_bytes(op) >= DIRECT_ROOM_BYTES_MIN);
}

static bool
has_some(const struct uring_stream *stream)
{
    return stream->queue.count > 0 || stream->ended ||
           (stream->listens && stream->accepted_count > 0);
}

static bool
is_full(const struct uring_stream *stream)
{
    if (stream->listens)
        return stream->accepted_count >= ACCEPTED_COUNT_MAX || stream->is_near_limit;
    return stream->queue.bytes >= QUEUE_BYTES_MAX;
}

/* One backlog may be accepted before a full queue is noticed, and another until the stop. */
static void
note_limit(struct uring_stream *stream, const struct backend_op *op)
{
    if (op->kind == BACKEND_ACCEPT)
        stream->is_near_limit =
            op->bytes > 0 && op->bytes <= ACCEPTED_COUNT_MAX + 2ull * stream->backlog_count;
}

static void
push_accepted(struct uring_stream *stream, int fd)
{
    size_t used = stream->accepted_first + stream->accepted_count;
    if (used == stream->accepted_capacity && stream->accepted_first > 0) {
        memmove(stream->accepted, stream->accepted + stream->accepted_first,
                stream->accepted_count * sizeof(int));
        stream->accepted_first = 0;
        used = stream->accepted_count;
    }
    mem_grow(&stream->accepted, &stream->accepted_capacity, used, sizeof(int));
    stream->accepted[used] = fd;
    stream->accepted_count++;
}

/*
 * Near the limit, takes the waiting connections itself, and no more than the first op's caller
 * wants. A multishot accept would also take all that arrive before the kernel runs it, and a single
 * accept in each turn would be slow on a busy shard. After an error, the ring's accept reports it.
 */
static void
accept_waiting(struct uring_stream *stream)
{
    if (list_is_empty(&stream->waiters) || stream->state != STREAM_IDLE || stream->release ||
        has_some(stream))
        return;
    const struct backend_op *op = LIST_ENTRY(stream->waiters.next, struct backend_op, link);
    while (op->kind == BACKEND_ACCEPT && stream->accepted_count < op->bytes &&
           stream->accepted_count < ACCEPTED_COUNT_MAX) {
        int fd = accept4(stream->fd, NULL, NULL, SOCK_CLOEXEC);
        if (fd < 0)
            return;
        push_accepted(stream, fd);
    }
}

/* Completes waiting ops from the queued data, and asks the kernel for more if ops still wait. */
static void
pump(struct uring *uring, struct uring_stream *stream)
{
    if (stream->is_near_limit)
        accept_waiting(stream);
    while (!list_is_empty(&stream->waiters) && has_some(stream)) {
        struct backend_op *op =
            LIST_ENTRY(list_pop_front(&stream->waiters), struct backend_op, link);
        finish(uring, op, stream_take(uring, stream, op));
    }
    if (stream->state == STREAM_ARMED && (is_full(stream) || stream->single || stream->bulk > 1)) {
        if (stream->bulk == 0)
            stream->bulk = 1;
        stop(uring, stream);
    }
    if (stream->state != STREAM_IDLE || list_is_empty(&stream->waiters) || stream->release)
        return;
    struct backend_op *op = LIST_ENTRY(stream->waiters.next, struct backend_op, link);
    if (!wants_direct(uring, stream, op)) {
        arm(uring, stream);
        return;
    }
    list_remove(&op->link);
    stream->state = STREAM_DIRECT;
    stream->direct = op;
    uring_submit_to_ring(uring, op);
}

/* ---- one stream for each socket ---- */

static int
option_of(int fd, int name)
{
    int value;
    socklen_t bytes = sizeof(value);
    return getsockopt(fd, SOL_SOCKET, name, &value, &bytes) == 0 ? value : -1;
}

/* Linux reports a TCP listener's backlog in tcpi_sacked. A Unix listener may have the largest. */
static uint32_t
backlog_of(int fd)
{
    struct tcp_info info = {0};
    socklen_t bytes = sizeof(info);
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &bytes) == 0 ? info.tcpi_sacked : SOMAXCONN;
}

/*
 * Returns whether @op fits the socket: an accept on a listener, or a receive on a stream socket.
 * Other ops go to the ring directly, so that the kernel reports any error.
 */
static bool
suits(const struct backend_op *op)
{
    if (op->kind == BACKEND_ACCEPT)
        return option_of(op->handle, SO_ACCEPTCONN) == 1;
    return op->kind == BACKEND_RECV && option_of(op->handle, SO_TYPE) == SOCK_STREAM &&
           option_of(op->handle, SO_ACCEPTCONN) == 0;
}

/*
 * For each descriptor, the ring that reads ahead on that socket. This table detects a receive or a
 * close on another shard, which would lose bytes silently. Descriptors beyond the array are not
 * checked.
 */
static _Atomic(const struct uring *) readers[65536];

static void
set_reader(int fd, const struct uring *uring)
{
    if ((size_t)fd < BASE_COUNT_OF(readers))
        atomic_store_explicit(&readers[fd], uring, memory_order_relaxed);
}

static void
check_no_reader(int fd)
{
    if ((size_t)fd < BASE_COUNT_OF(readers) &&
        atomic_load_explicit(&readers[fd], memory_order_relaxed))
        base_die(__FILE__, __LINE__,
                 "a socket was used on one shard after another shard had received from it; call "
                 "skein_socket_release on the first shard before moving the socket");
}

static struct uring_stream *
find(const struct uring *uring, int fd)
{
    return fd >= 0 && (size_t)fd < uring->stream_capacity ? uring->streams[fd] : NULL;
}

static void
make_room(struct uring *uring, int fd)
{
    size_t capacity = uring->stream_capacity ? uring->stream_capacity : 64;
    while (capacity <= (size_t)fd)
        capacity *= 2;
    if (capacity == uring->stream_capacity)
        return;
    uring->streams = mem_realloc(uring->streams, capacity * sizeof(uring->streams[0]));
    memset(uring->streams + uring->stream_capacity, 0,
           (capacity - uring->stream_capacity) * sizeof(uring->streams[0]));
    uring->stream_capacity = capacity;
}

static bool
buffers_ready(struct uring *uring)
{
    if (uring->multishot && !uring->buffers.ring && buffers_open(&uring->buffers, &uring->ring) < 0)
        uring->multishot = false;
    return uring->multishot;
}

static struct uring_stream *
find_or_open(struct uring *uring, const struct backend_op *op)
{
    int fd = op->handle;
    struct uring_stream *stream = find(uring, fd);
    if (stream || !buffers_ready(uring) || !suits(op))
        return stream;
    stream = mem_alloc_aligned(URING_LINE_BYTES, sizeof(*stream));
    *stream = (struct uring_stream){.listens = op->kind == BACKEND_ACCEPT, .fd = fd};
    list_init(&stream->waiters);
    make_room(uring, fd);
    uring->streams[fd] = stream;
    if (stream->listens) {
        stream->backlog_count = backlog_of(fd);
        /* accept_waiting must not block. The ring's own accepts ignore this flag. */
        (void)fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    } else {
        check_no_reader(fd);
        set_reader(fd, uring);
    }
    return stream;
}

static void
drop_accepted(struct uring_stream *stream)
{
    for (size_t i = 0; i < stream->accepted_count; i++)
        close(stream->accepted[stream->accepted_first + i]);
    mem_free(stream->accepted);
    stream->accepted = NULL;
    stream->accepted_first = stream->accepted_count = stream->accepted_capacity = 0;
}

static void
close_when_idle(struct uring *uring, struct uring_stream *stream)
{
    unwatch_when_idle(uring, stream);
    if (stream->state != STREAM_IDLE || stream->hangup != HANGUP_UNWATCHED || !stream->close_done)
        return;
    uring_set_done(uring, stream->close);
    drop_accepted(stream);
    mem_free(stream);
}

/* ---- entry points for uring.c ---- */

/* Returns whether @stream can serve @op. A poll suits both listeners and connections. */
static bool
takes(const struct uring_stream *stream, const struct backend_op *op)
{
    return op->kind == BACKEND_POLL || stream->listens == (op->kind == BACKEND_ACCEPT);
}

bool
stream_submit(struct uring *uring, struct backend_op *op)
{
    struct uring_stream *stream = find_or_open(uring, op);
    if (!stream || !takes(stream, op))
        return false;
    struct uring_op *mine = uring_op_of(op);
    mine->place = URING_STREAM;
    mine->stream = stream;
    note_limit(stream, op);
    list_push_back(&stream->waiters, &op->link);
    pump(uring, stream);
    return true;
}

bool
stream_has(struct uring *uring, const struct backend_op *op)
{
    const struct uring_stream *stream = find(uring, op->handle);
    return stream && takes(stream, op) && list_is_empty(&stream->waiters) &&
           stream->state != STREAM_DIRECT && has_some(stream);
}

static int
take_accepted(struct uring_stream *stream, struct backend_op *op)
{
    int fd = stream->accepted[stream->accepted_first++];
    if (--stream->accepted_count == 0)
        stream->accepted_first = 0;
    note_limit(stream, op);
    plain_peer(fd, op);
    return fd;
}

int64_t
stream_take(struct uring *uring, struct uring_stream *stream, struct backend_op *op)
{
    if (op->kind == BACKEND_POLL)
        return 0;
    if (stream->listens && stream->accepted_count > 0)
        return take_accepted(stream, op);
    if (stream->queue.count > 0) {
        size_t bytes = buffers_take(&uring->buffers, &stream->queue, op->iov, op->iov_count);
        /*
         * A receive this large starts a bulk transfer, so that later receives bypass the buffers.
         * It must be detected here, because a reader that takes this much at once keeps the queue
         * from filling up, and its next receive may ask for only a small header.
         */
        if (bytes >= QUEUE_BYTES_MAX)
            stream->bulk = BULK_PATIENCE;
        return (int64_t)bytes;
    }
    skein_assert(stream->ended);
    int result = stream->end_result;
    if (result < 0) { /* Report an error only once. The next op asks the kernel again. */
        stream->ended = false;
        stream->end_result = 0;
    }
    return result;
}

int64_t
stream_take_of(struct uring *uring, struct backend_op *op)
{
    return stream_take(uring, find(uring, op->handle), op);
}

bool
stream_take_bulk(struct uring *uring, struct backend_op *op)
{
    struct uring_stream *stream = find(uring, op->handle);
    if (!stream || stream->listens || stream->release || stream->direct ||
        !list_is_empty(&stream->waiters))
        return false;
    stream->bulk = BULK_PATIENCE;
    pump(uring, stream);
    if (has_some(stream)) {
        op->result = stream_take(uring, stream, op);
        return true;
    }
    /* A request that is still in the kernel may hold earlier bytes. */
    if (stream->state != STREAM_IDLE)
        return false;
    op->result = plain_recv_now(op);
    return op->result != -EAGAIN;
}

/* Handles the last completion of a multishot request. */
static void
on_end(struct uring *uring, struct uring_stream *stream, int result)
{
    skein_assert(uring->armed_count > 0);
    uring->armed_count--;
    list_remove(&stream->due_link);
    stream->state = STREAM_IDLE;
    if (result == -ENOBUFS && !stream->listens) {
        buffers_grow(&uring->buffers);
    } else if (result == -EINVAL || result == -EOPNOTSUPP) {
        /*
         * Fall back from multishot to single requests. If the call itself is invalid, the single
         * request will report the error.
         */
        stream->single = true;
    } else if (stream->listens) {
        /* An accept usually fails for lack of descriptors. Report that only to an op that is
         * waiting now, because a later accept may succeed.
         */
        stream->ended = result < 0 && result != -ECANCELED && !list_is_empty(&stream->waiters);
        stream->end_result = stream->ended ? result : 0;
    } else if (result <= 0 && result != -ECANCELED && result != -EINTR) {
        stream->ended = true;
        stream->end_result = result;
    }
}

/* ---- releasing a handle ---- */

/*
 * Finishes BACKEND_RELEASE: copies the read-ahead bytes to @op and frees the stream. Returns their
 * count, or else the stream's pending error.
 */
static int64_t
leave(struct uring *uring, struct uring_stream *stream, const struct backend_op *op)
{
    if (!list_is_empty(&stream->waiters))
        return -EBUSY;
    if (stream->queue.bytes > backend_op_bytes(op))
        return -SKEIN_ETOOBIG;
    int64_t result = (int64_t)buffers_take(&uring->buffers, &stream->queue, op->iov, op->iov_count);
    if (result == 0 && stream->ended)
        result = stream->end_result;
    buffers_drop(&uring->buffers, &stream->queue);
    uring->streams[stream->fd] = NULL;
    set_reader(stream->fd, NULL);
    mem_free(stream);
    return result;
}

static void
release_when_idle(struct uring *uring, struct uring_stream *stream)
{
    struct backend_op *op = stream->release;
    unwatch_when_idle(uring, stream);
    if (stream->state != STREAM_IDLE || stream->hangup != HANGUP_UNWATCHED)
        return;
    stream->release = NULL;
    int64_t result = leave(uring, stream, op);
    finish(uring, op, result);
    if (result == -EBUSY)
        pump(uring, stream);
}

void
stream_release(struct uring *uring, struct backend_op *op)
{
    struct uring_stream *stream = find(uring, op->handle);
    int rc = plain_may_release(op->handle);
    if (rc == 0 && stream &&
        (stream->release || !list_is_empty(&stream->waiters) || stream->direct))
        rc = -EBUSY;
    if (rc < 0 || !stream) {
        finish(uring, op, rc);
        return;
    }
    stream->release = op;
    if (stream->state == STREAM_ARM_DUE) {
        list_remove(&stream->due_link);
        stream->state = STREAM_IDLE;
    } else if (stream->state == STREAM_ARMED) {
        stop(uring, stream);
    }
    release_when_idle(uring, stream);
}

bool
stream_receives(const struct uring *uring, int fd)
{
    const struct uring_stream *stream = find(uring, fd);
    return stream && !stream->listens;
}

bool
stream_end_read_ahead(struct uring *uring, int fd)
{
    struct uring_stream *stream = find(uring, fd);
    if (!stream || stream->listens)
        return true;
    stream->single = true;
    pump(uring, stream);
    return stream->state == STREAM_IDLE && !has_some(stream) && !stream->release;
}

/*
 * Returns whether to serve the waiters only after this batch of completions. A full buffer is
 * usually the start of a longer message whose rest is in the next completions, and the waiter then
 * gets all of it at once.
 */
static bool
awaits_rest(struct uring *uring, struct uring_stream *stream, int result, unsigned flags)
{
    if (stream->filled)
        list_remove(&stream->due_link);
    stream->filled = result == (int)URING_BUFFER_BYTES && (flags & IORING_CQE_F_MORE) &&
                     stream->state == STREAM_ARMED && !list_is_empty(&stream->waiters);
    if (stream->filled)
        list_push_back(&uring->filled_streams, &stream->due_link);
    return stream->filled;
}

void
stream_reaped(struct uring *uring)
{
    struct skein_list *link;
    while ((link = list_pop_front(&uring->filled_streams)) != NULL) {
        struct uring_stream *stream = LIST_ENTRY(link, struct uring_stream, due_link);
        stream->filled = false;
        pump(uring, stream);
    }
}

void
stream_on_completion(struct uring *uring, struct uring_stream *stream, int result, unsigned flags)
{
    if (flags & IORING_CQE_F_BUFFER)
        buffers_push(&uring->buffers, &stream->queue, (uint16_t)(flags >> IORING_CQE_BUFFER_SHIFT),
                     result > 0 ? (uint32_t)result : 0);
    gather_count(&uring->gather, &stream->window);
    if (stream->listens && result >= 0)
        push_accepted(stream, result);
    if (!(flags & IORING_CQE_F_MORE))
        on_end(uring, stream, result);
    if (stream->close) {
        buffers_drop(&uring->buffers, &stream->queue);
        close_when_idle(uring, stream);
        return;
    }
    if (stream->release) {
        release_when_idle(uring, stream);
        return;
    }
    if (!awaits_rest(uring, stream, result, flags))
        pump(uring, stream);
}

void
stream_on_hangup(struct uring *uring, struct uring_stream *stream)
{
    skein_assert(stream->hangup != HANGUP_UNWATCHED && uring->armed_count > 0);
    uring->armed_count--;
    if (stream->hangup == HANGUP_WATCHED)
        stream->single = true;
    else if (stream->hangup == HANGUP_CANCEL_DUE)
        list_remove(&stream->due_link);
    stream->hangup = HANGUP_UNWATCHED;
    if (stream->close)
        close_when_idle(uring, stream);
    else if (stream->release)
        release_when_idle(uring, stream);
    else if (!stream->filled)
        pump(uring, stream);
}

void
stream_on_direct(struct uring *uring, struct uring_stream *stream, struct backend_op *op)
{
    skein_assert(stream->direct == op);
    stream->direct = NULL;
    stream->state = STREAM_IDLE;
    if (!stream->listens && op->result >= (int64_t)DIRECT_RESULT_BYTES_MIN)
        stream->bulk = BULK_PATIENCE;
    else if (stream->bulk > 0)
        stream->bulk--;
    if (stream->close) {
        if (op->result == -SKEIN_ECANCELED)
            op->result = -ECONNRESET;
        close_when_idle(uring, stream);
        return;
    }
    pump(uring, stream);
}

void
stream_submit_close(struct uring *uring, struct backend_op *op)
{
    struct uring_stream *stream = find(uring, op->handle);
    if (!stream) {
        check_no_reader(op->handle);
        return;
    }
    uring->streams[op->handle] = NULL; /* the descriptor may be reused before the close completes */
    set_reader(op->handle, NULL);
    stream->close = op;
    uring_op_of(op)->stream = stream;
    buffers_drop(&uring->buffers, &stream->queue);
    if (stream->release)
        finish(uring, stream->release, -ECONNRESET);
    stream->release = NULL;
    while (!list_is_empty(&stream->waiters))
        finish(uring, LIST_ENTRY(list_pop_front(&stream->waiters), struct backend_op, link),
               -ECONNRESET);
    if (stream->state == STREAM_ARM_DUE) {
        list_remove(&stream->due_link);
        stream->state = STREAM_IDLE;
    } else if (stream->state == STREAM_ARMED) {
        stop(uring, stream);
    } else if (stream->state == STREAM_DIRECT) {
        uring_cancel(uring, stream->direct);
    }
}

void
stream_on_close(struct uring *uring, struct backend_op *op)
{
    struct uring_stream *stream = uring_op_of(op)->stream;
    stream->close_done = true;
    close_when_idle(uring, stream);
}

void
stream_stop_all(struct uring *uring)
{
    for (size_t fd = 0; fd < uring->stream_capacity; fd++) {
        struct uring_stream *stream = uring->streams[fd];
        if (stream && stream->state == STREAM_ARMED)
            stop(uring, stream);
        else if (stream)
            unwatch_when_idle(uring, stream);
    }
}

void
stream_free_all(struct uring *uring)
{
    skein_assert(uring->armed_count == 0);
    for (size_t fd = 0; fd < uring->stream_capacity; fd++) {
        if (uring->streams[fd]) {
            drop_accepted(uring->streams[fd]);
            set_reader((int)fd, NULL);
        }
        mem_free(uring->streams[fd]);
    }
    mem_free(uring->streams);
    uring->streams = NULL;
    uring->stream_capacity = 0;
    buffers_deinit(&uring->buffers);
}
