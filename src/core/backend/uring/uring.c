/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/uring/uring.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/mem.h"
#include "core/backend/bulk.h"
#include "core/fiber/fiber.h"
#include "core/backend/descriptor.h"
#include "core/backend/io_storage.h"
#include "core/backend/uring/uring_internal.h"
#include "core/sched/internal.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define URING_MAGIC 0x736b7572696e6731ull
#define URING_ENTRY_COUNT 1024
#define URING_COMPLETION_COUNT 4096

/* The most ops and bytes that try_now handles between two waits. Further ops must be submitted. */
#define INLINE_COUNT_MAX 1024u
#define INLINE_BYTES_MAX ((size_t)1 << 20)
/*
 * The first disk op of a turn is submitted to the kernel at once, and later ones in batches of this
 * size. The disk would be idle if they all waited for the end of the turn.
 */
#define DISK_BATCH_COUNT 4u
/* The kernel runs ops that block in FIFO order on threads, of which a ring may have only four. */
#define BACKGROUND_BLOCKING_COUNT_MAX 3u

static struct uring *
uring_of(struct skein_backend *backend)
{
    struct uring *uring = (struct uring *)(void *)backend;
    skein_assert(uring->magic == URING_MAGIC);
    return uring;
}

static uint64_t
on_now_ns(struct skein_backend *backend)
{
    return plain_monotonic_ns();
}

static uint64_t
on_boot_ns(struct skein_backend *backend)
{
    return plain_boot_ns();
}

static uint64_t
on_wall_ns(struct skein_backend *backend)
{
    return plain_wall_ns();
}

static void
on_entropy(struct skein_backend *backend, void *data, size_t count)
{
    entropy_draw(&uring_of(backend)->entropy, data, count);
}

void
uring_set_done(struct uring *uring, struct backend_op *op)
{
    uring_op_of(op)->place = URING_DONE;
    list_push_back(&uring->done, &op->link);
}

/* Submits the prepared entries to the kernel, without waiting. */
static void
hand_over(struct uring *uring)
{
    int rc = io_uring_submit(&uring->ring);
    skein_assert(rc >= 0 || rc == -EBUSY || rc == -EAGAIN || rc == -EINTR || rc == -ENOMEM);
}

struct io_uring_sqe *
uring_entry(struct uring *uring)
{
    struct io_uring_sqe *sqe = io_uring_get_sqe(&uring->ring);
    if (sqe)
        return sqe;
    hand_over(uring);
    return io_uring_get_sqe(&uring->ring);
}

static bool
is_for_disk(enum backend_op_kind kind)
{
    return kind == BACKEND_READ || kind == BACKEND_WRITE || kind == BACKEND_SYNC;
}

/* Returns whether @op changes a file system, for which the kernel may need one of its threads. */
static bool
may_block(const struct backend_op *op)
{
    enum backend_op_kind kind = op->kind;
    if (kind == BACKEND_OPEN)
        return op->flags & (SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC);
    return kind == BACKEND_WRITE || kind == BACKEND_SYNC || kind == BACKEND_ALLOCATE ||
           kind == BACKEND_RENAME || kind == BACKEND_UNLINK || kind == BACKEND_MKDIR;
}

static bool
waits_for_others(enum backend_op_kind kind)
{
    return kind == BACKEND_RECV || kind == BACKEND_SEND || kind == BACKEND_ACCEPT ||
           kind == BACKEND_POLL;
}

static struct skein_list *
list_of(struct uring *uring, int handle)
{
    return &uring->of_handles[(unsigned)handle % URING_HANDLE_LISTS];
}

static void
fill_entry(struct uring *uring, struct io_uring_sqe *sqe, struct backend_op *op)
{
    uring_op_of(op)->place = URING_RING;
    int rc = uring_prepare(sqe, op);
    if (rc < 0) {
        uring->blocking_count -= may_block(op);
        op->result = rc;
        uring_set_done(uring, op);
    } else if (waits_for_others(op->kind)) {
        list_push_back(list_of(uring, op->handle), &op->link);
    }
}

void
uring_submit_to_ring(struct uring *uring, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    struct io_uring_sqe *sqe = list_is_empty(&uring->waiting) ? uring_entry(uring) : NULL;
    if (!sqe) {
        mine->place = URING_WAITING;
        list_push_back(&uring->waiting, &op->link);
        return;
    }
    fill_entry(uring, sqe, op);
    if (is_for_disk(op->kind) && uring->disk_count++ % DISK_BATCH_COUNT == 0)
        hand_over(uring);
}

static void
end_those_of(struct uring *uring, struct skein_list *ops, int handle)
{
    list_for_each_safe (link, ops) {
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        if (op->handle != handle || !waits_for_others(op->kind))
            continue;
        uring_op_of(op)->closed = true;
        uring_cancel(uring, op);
    }
}

static void
submit_close(struct uring *uring, struct backend_op *op)
{
    stream_submit_close(uring, op);
    end_those_of(uring, list_of(uring, op->handle), op->handle);
    end_those_of(uring, &uring->waiting, op->handle);
}

/* Returns whether @op goes to helper threads, because io_uring lacks it or is no faster. */
static bool
is_for_helpers(const struct backend_op *op)
{
    enum backend_op_kind kind = op->kind;
    if (kind == BACKEND_UNLINK)
        return op->bytes > 0; /* the ring would follow links */
    if (kind == BACKEND_WRITE)
        return op->flags & STORAGE_UNALIGNED;
    return kind == BACKEND_LIST || kind == BACKEND_STAT || kind == BACKEND_TRUNCATE ||
           kind == BACKEND_WORK || kind == BACKEND_ALIGNMENT || kind == BACKEND_SEND_FILE ||
           kind == BACKEND_MAP || kind == BACKEND_SPACE || kind == BACKEND_LINK ||
           kind == BACKEND_WATCH_ADD;
}

/*
 * Returns whether @op belongs to a group with fewer shares than "normal", and might take the
 * kernel's last thread. It then goes to the helper threads, which respect the shares.
 */
static bool
would_crowd_ring(const struct uring *uring, const struct backend_op *op)
{
    if (uring->blocking_count < BACKGROUND_BLOCKING_COUNT_MAX || !may_block(op))
        return false;
    const struct skein_group *group = group_submitting();
    if (!group || !share_outranks(&group->shard->sched.normal->io.share, &group->io.share))
        return false;
    if (op->kind != BACKEND_WRITE || (op->flags & SKEIN_FILE_DSYNC))
        return true;
    /* A direct write needs no thread, and a write to a pipe must stay cancellable. */
    return storage_is_buffered(op->handle) && !descriptor_lacks_offsets(op->handle);
}

/*
 * Gives the close of a large, deleted file to a helper thread, because the ring would free its
 * pages and blocks on the shard's thread. Returns false if the ring must close the descriptor.
 */
static bool
close_on_helper(struct uring *uring, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    if (mine->stream || !storage_is_slow_to_close(op->handle))
        return false;
    mine->place = URING_HELPER;
    return helper_submit(&uring->helpers, op) == 0;
}

static int64_t
splice_streams(struct uring *uring, const struct backend_op *op)
{
    bool is_busy = op->flags & SPLICE_NO_READ_AHEAD ? !stream_end_read_ahead(uring, op->source)
                                                    : stream_receives(uring, op->source);
    if (op->passage->held_bytes == 0 && is_busy)
        return -EBUSY;
    return splice_now(&uring->pipes, op);
}

static void
on_submit(struct skein_backend *backend, struct backend_op *op)
{
    struct uring *uring = uring_of(backend);
    struct uring_op *mine = uring_op_of(op);
    skein_assert(op->complete != NULL);
    memset(mine, 0, offsetof(struct uring_op, message));
    mine->fd = -1;
    op->link = (struct skein_list){0};
    uring->op_count++;
    if (plain_at_once(op) || (op->kind == BACKEND_STAT && storage_stat_cached(op))) {
        uring_set_done(uring, op);
        return;
    }
    if (op->kind == BACKEND_SPLICE) {
        op->result = splice_streams(uring, op);
        uring_set_done(uring, op);
        return;
    }
    if (op->kind == BACKEND_RELEASE) {
        stream_release(uring, op);
        return;
    }
    bool of_stream = op->kind == BACKEND_RECV || op->kind == BACKEND_ACCEPT ||
                     (op->kind == BACKEND_POLL && !(op->flags & SKEIN_WRITABLE));
    if (of_stream && stream_submit(uring, op))
        return;
    if (op->kind == BACKEND_CLOSE) {
        submit_close(uring, op);
        if (close_on_helper(uring, op))
            return;
    }
    if (!is_for_helpers(op) && !would_crowd_ring(uring, op)) {
        uring->blocking_count += may_block(op);
        uring_submit_to_ring(uring, op);
        return;
    }
    mine->place = URING_HELPER;
    int rc = helper_submit(&uring->helpers, op);
    if (rc < 0) {
        op->result = rc;
        uring_set_done(uring, op);
    }
}

/* Handles the result of an op, which comes from the kernel or from a local cancellation. */
static void
on_result(struct uring *uring, struct backend_op *op, int result)
{
    struct uring_op *mine = uring_op_of(op);
    bool closes = op->kind == BACKEND_CLOSE && mine->stream;
    bool direct = op->kind != BACKEND_CLOSE && mine->stream && mine->place != URING_STREAM;
    if (!uring_finish(op, result)) {
        uring_submit_to_ring(uring, op);
        return;
    }
    uring->blocking_count -= may_block(op);
    if (direct)
        stream_on_direct(uring, mine->stream, op);
    if (closes)
        stream_on_close(uring, op);
    else
        uring_set_done(uring, op);
}

static void
request_cancel(struct uring *uring, struct backend_op *op)
{
    struct io_uring_sqe *sqe = uring_entry(uring);
    if (!sqe) {
        list_remove(&op->link);
        list_push_back(&uring->uncancelled, &op->link);
        return;
    }
    io_uring_prep_cancel64(sqe, uring_tag(op, TAG_OP), 0);
    io_uring_sqe_set_data64(sqe, TAG_IGNORED);
}

void
uring_cancel(struct uring *uring, struct backend_op *op)
{
    struct uring_op *mine = uring_op_of(op);
    if (mine->cancel_asked)
        return;
    mine->cancel_asked = true;
    if (mine->place == URING_RING) {
        request_cancel(uring, op);
    } else if (mine->place == URING_WAITING || mine->place == URING_STREAM) {
        list_remove(&op->link);
        on_result(uring, op, -ECANCELED);
    } else if (mine->place == URING_HELPER && helper_withdraw(&uring->helpers, op)) {
        op->result = -SKEIN_ECANCELED;
        uring_set_done(uring, op);
    }
}

static void
on_cancel(struct skein_backend *backend, struct backend_op *op)
{
    uring_cancel(uring_of(backend), op);
}

/*
 * Arms a multishot poll on the eventfd. Each write to it causes one completion, and its value is
 * never read, so a wake-up needs no further system call.
 */
static void
arm_event(struct uring *uring)
{
    struct io_uring_sqe *sqe = uring_entry(uring);
    uring->event_due = sqe == NULL;
    if (!sqe)
        return;
    io_uring_prep_poll_multishot(sqe, uring->event_fd, POLLIN);
    io_uring_sqe_set_data64(sqe, TAG_EVENT);
}

/* Prepares the requests that were deferred because the submission queue was full. */
static void
flush_waiting(struct uring *uring)
{
    if (uring->event_due)
        arm_event(uring);
    stream_flush_due(uring);
    size_t room = io_uring_sq_space_left(&uring->ring);
    for (; room > 0 && !list_is_empty(&uring->uncancelled); room--)
        request_cancel(uring,
                       LIST_ENTRY(list_pop_front(&uring->uncancelled), struct backend_op, link));
    for (; room > 0 && !list_is_empty(&uring->waiting); room--) {
        struct backend_op *op =
            LIST_ENTRY(list_pop_front(&uring->waiting), struct backend_op, link);
        struct io_uring_sqe *sqe = io_uring_get_sqe(&uring->ring);
        skein_assert(sqe != NULL);
        fill_entry(uring, sqe, op);
    }
}

static void
on_completion(struct uring *uring, uint64_t data, int result, unsigned flags)
{
    void *address = (void *)(uintptr_t)(data & ~TAG_MASK);
    uint64_t tag = data & TAG_MASK;
    if (tag == TAG_EVENT) {
        uring->event_due = !(flags & IORING_CQE_F_MORE);
        helper_collect(&uring->helpers, &uring->done);
    } else if (tag == TAG_STREAM) {
        stream_on_completion(uring, address, result, flags);
    } else if (tag == TAG_HANGUP) {
        stream_on_hangup(uring, address);
    } else if (tag == TAG_OP) {
        struct backend_op *op = address;
        skein_assert(uring_op_of(op)->place == URING_RING);
        list_remove(&op->link); /* unlink it from its handle's list or from `uncancelled` */
        on_result(uring, op, result);
    }
}

static const struct io_uring_cqe *
completion_ahead(const struct uring *uring, unsigned count)
{
    const struct io_uring_cq *cq = &uring->ring.cq;
    return &cq->cqes[(*cq->khead + count) & cq->ring_mask];
}

/*
 * Prefetches the data that the next completions will need, because with a thousand connections it
 * is not in the L1 cache. For the completion four places ahead it fetches the stream, and for the
 * completion two places ahead, the op that waits on its stream. Reading that stream is safe,
 * because a stream is not freed while it has unhandled completions.
 */
static void
prefetch_ahead(const struct uring *uring)
{
    unsigned ready = io_uring_cq_ready(&uring->ring);
    if (ready > 4)
        __builtin_prefetch((void *)(uintptr_t)(completion_ahead(uring, 4)->user_data & ~TAG_MASK));
    if (ready <= 2)
        return;
    uint64_t data = completion_ahead(uring, 2)->user_data;
    if ((data & TAG_MASK) != TAG_STREAM)
        return;
    const struct uring_stream *stream = (void *)(uintptr_t)(data & ~TAG_MASK);
    const struct backend_op *op = LIST_ENTRY(stream->waiters.next, struct backend_op, link);
    __builtin_prefetch(op, 1);
    __builtin_prefetch(&op->link, 1);
}

static void
reap(struct uring *uring)
{
    struct io_uring_cqe *cqe;
    while (io_uring_peek_cqe(&uring->ring, &cqe) == 0 && cqe) {
        uint64_t data = cqe->user_data;
        int result = cqe->res;
        unsigned flags = cqe->flags;
        io_uring_cqe_seen(&uring->ring, cqe);
        prefetch_ahead(uring);
        on_completion(uring, data, result, flags);
    }
    stream_reaped(uring);
}

/*
 * Calls `complete` for the ops that are done now. Ops that finish during these calls wait for the
 * next turn.
 */
static void
deliver(struct uring *uring)
{
    struct skein_list *last = uring->done.prev;
    struct skein_list *link;
    do {
        link = list_pop_front(&uring->done);
        if (!link)
            break;
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        uring_op_of(op)->place = URING_NOWHERE;
        skein_assert(uring->op_count > 0);
        uring->op_count--;
        if (!list_is_empty(&uring->done)) {
            const char *waiter = LIST_ENTRY(uring->done.next, struct backend_op, link)->waiter;
            __builtin_prefetch(waiter, 1);
            __builtin_prefetch(waiter + 64, 1);
        }
        op->complete(op);
    } while (link != last);
}

static bool
enter_is_idle(const struct uring *uring)
{
    unsigned flags = IORING_SQ_TASKRUN | IORING_SQ_CQ_OVERFLOW;
    bool flagged = uring->ring.flags & IORING_SETUP_TASKRUN_FLAG;
    return flagged && io_uring_sq_ready(&uring->ring) == 0 &&
           !(IO_URING_READ_ONCE(*uring->ring.sq.kflags) & flags);
}

static void
check_entered(int rc)
{
    skein_assert(rc >= 0 || rc == -ETIME || rc == -EINTR || rc == -EBUSY || rc == -EAGAIN ||
                 rc == -ENOMEM);
}

/* Sleeps until @wanted completions have arrived, but for at most @left_ns. */
static void
sleep_for(struct uring *uring, unsigned wanted, uint64_t left_ns)
{
    struct __kernel_timespec ts = {.tv_sec = (int64_t)(left_ns / 1000000000u),
                                   .tv_nsec = (long long)(left_ns % 1000000000u)};
    struct io_uring_cqe *cqe;
    check_entered(io_uring_submit_and_wait_timeout(&uring->ring, &cqe, wanted, &ts, NULL));
}

static void
enter_asleep(struct uring *uring, uint64_t deadline_ns)
{
    uint64_t now_ns = on_now_ns(&uring->base);
    unsigned wanted = gather_wanted(&uring->gather, now_ns);
    if (wanted > 1 && uring->base.hurry_count == 0 &&
        deadline_ns > now_ns + uring->gather.gather_ns) {
        sleep_for(uring, wanted, uring->gather.gather_ns);
        if (io_uring_cq_ready(&uring->ring) > 0)
            return;
        now_ns = on_now_ns(&uring->base);
    }
    if (deadline_ns == SKEIN_NEVER)
        check_entered(io_uring_submit_and_wait(&uring->ring, 1));
    else
        sleep_for(uring, 1, deadline_ns > now_ns ? deadline_ns - now_ns : 0);
}

static void
on_wait(struct skein_backend *backend, uint64_t deadline_ns)
{
    struct uring *uring = uring_of(backend);
    deadline_ns = helper_flush(&uring->helpers, deadline_ns);
    flush_waiting(uring);
    uring->inline_count = 0;
    uring->inline_bytes = 0;
    uring->has_sent = false;
    uring->disk_count = 0;
    bool sleep = list_is_empty(&uring->done) && list_is_empty(&uring->waiting) &&
                 list_is_empty(&uring->due_streams);
    if (sleep && deadline_ns != 0)
        enter_asleep(uring, deadline_ns);
    else if (!enter_is_idle(uring))
        check_entered(io_uring_submit_and_get_events(&uring->ring));
    reap(uring);
    deliver(uring);
}

static bool
answer_from_cache(struct backend_op *op)
{
    if (op->kind == BACKEND_STAT)
        return (op->flags & STORAGE_VERSION) && storage_stat_cached(op);
    return op->kind == BACKEND_READ && (op->flags & STORAGE_BUFFERED) && storage_read_cached(op);
}

static bool
on_try_now(struct skein_backend *backend, struct backend_op *op)
{
    struct uring *uring = uring_of(backend);
    /* It completes a receive that the limits have already let through. */
    if (op->kind == BACKEND_RECV && (op->flags & BACKEND_REST_OF_BULK))
        return stream_take_bulk(uring, op);
    if (uring->inline_count >= INLINE_COUNT_MAX || uring->inline_bytes >= INLINE_BYTES_MAX)
        return false;
    if (op->kind == BACKEND_RECV || op->kind == BACKEND_ACCEPT) {
        if (!stream_has(uring, op))
            return false;
        op->result = stream_take_of(uring, op);
    } else if (op->kind == BACKEND_SEND) {
        if (uring->has_sent && !(op->flags & BACKEND_SAVES_COPY))
            return false;
        uring->has_sent = true;
        op->result = plain_send_now(op);
        if (op->result == -EAGAIN)
            return false;
    } else if (op->kind == BACKEND_SPLICE) {
        op->result = splice_streams(uring, op);
    } else if (!plain_at_once(op) && !answer_from_cache(op)) {
        return false;
    }
    uring->inline_count++;
    uring->inline_bytes += plain_moved_bytes(op);
    return true;
}

static void
on_wake(struct skein_backend *backend)
{
    const struct uring *uring = (struct uring *)(void *)backend;
    helper_announce(uring->event_fd);
}

/*
 * Returns an eventfd for an outer event loop. The ring's own descriptor would not work, because
 * deferred task work does not make it readable.
 */
static int
on_descriptor(struct skein_backend *backend)
{
    struct uring *uring = uring_of(backend);
    if (uring->host_fd >= 0)
        return uring->host_fd;
    int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int rc = fd < 0 ? -errno : io_uring_register_eventfd(&uring->ring, fd);
    if (rc < 0 && fd >= 0)
        close(fd);
    if (rc == 0)
        uring->host_fd = fd;
    return rc < 0 ? rc : fd;
}

static bool
on_may_rest(struct skein_backend *backend)
{
    struct uring *uring = uring_of(backend);
    eventfd_t count;
    /* Clear the eventfd first, so that any event that the checks below miss signals it again. */
    if (uring->host_fd >= 0)
        (void)eventfd_read(uring->host_fd, &count);
    unsigned flags = IORING_SQ_TASKRUN | IORING_SQ_CQ_OVERFLOW;
    return list_is_empty(&uring->done) && list_is_empty(&uring->waiting) &&
           list_is_empty(&uring->due_streams) && list_is_empty(&uring->uncancelled) &&
           !uring->event_due && io_uring_sq_ready(&uring->ring) == 0 &&
           io_uring_cq_ready(&uring->ring) == 0 &&
           !(IO_URING_READ_ONCE(*uring->ring.sq.kflags) & flags);
}

static const struct backend_ops uring_ops = {
    .name = "io_uring",
    .now_ns = on_now_ns,
    .boot_ns = on_boot_ns,
    .wall_ns = on_wall_ns,
    .entropy = on_entropy,
    .submit = on_submit,
    .try_now = on_try_now,
    .cancel = on_cancel,
    .wait = on_wait,
    .wake = on_wake,
    .close = uring_close,
    .descriptor = on_descriptor,
    .may_rest = on_may_rest,
};

/*
 * Opens the ring with the best flags that the kernel supports. -EINVAL means that it does not know
 * a flag.
 */
static int
open_ring(struct io_uring *ring)
{
    static const unsigned attempts[] = {
        IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_TASKRUN_FLAG |
            IORING_SETUP_SUBMIT_ALL | IORING_SETUP_CQSIZE,
        IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_SUBMIT_ALL |
            IORING_SETUP_CQSIZE,
        IORING_SETUP_CQSIZE,
    };
    int rc = -EINVAL;
    for (size_t i = 0; i < BASE_COUNT_OF(attempts) && rc == -EINVAL; i++) {
        struct io_uring_params params = {.flags = attempts[i],
                                         .cq_entries = URING_COMPLETION_COUNT};
        rc = io_uring_queue_init_params(URING_ENTRY_COUNT, ring, &params);
    }
    if (rc < 0)
        return rc == -EINVAL ? -ENOSYS : rc;
    /*
     * Multishot polls are required but have no feature flag. IORING_FEAT_RSRC_TAGS stands in for
     * them, because both came in Linux 5.13.
     */
    unsigned needed = IORING_FEAT_EXT_ARG | IORING_FEAT_NODROP | IORING_FEAT_RSRC_TAGS;
    if ((ring->features & needed) != needed) {
        io_uring_queue_exit(ring);
        return -ENOSYS;
    }
    /* A seccomp filter may allow the set-up and refuse this call. */
    if (syscall(SYS_io_uring_enter, ring->ring_fd, 0, 0, 0, NULL, 0) < 0) {
        rc = -errno;
        io_uring_queue_exit(ring);
        return rc;
    }
    rc = io_uring_register_ring_fd(ring);
    (void)rc; /* old kernels lack this call, which only saves a look-up in each io_uring_enter */
    return 0;
}

int
uring_open(struct skein_backend **out_backend, unsigned helper_count)
{
    struct io_uring ring;
    int rc = open_ring(&ring);
    if (rc < 0)
        return rc;
    int event_fd = eventfd(0, EFD_CLOEXEC);
    if (event_fd < 0) {
        rc = -errno;
        io_uring_queue_exit(&ring);
        return rc;
    }
    struct uring *uring = mem_zalloc(sizeof(*uring));
    uring->base.ops = &uring_ops;
    uring->magic = URING_MAGIC;
    uring->ring = ring;
    uring->event_fd = event_fd;
    uring->host_fd = -1;
    list_init(&uring->waiting);
    list_init(&uring->done);
    list_init(&uring->uncancelled);
    for (size_t i = 0; i < URING_HANDLE_LISTS; i++)
        list_init(&uring->of_handles[i]);
    list_init(&uring->due_streams);
    list_init(&uring->filled_streams);
    /* A kernel with DEFER_TASKRUN also has multishot receives and buffer rings, which are older. */
    uring->multishot = ring.flags & IORING_SETUP_DEFER_TASKRUN;
    gather_open(&uring->gather);
    helper_init(&uring->helpers, helper_count, event_fd);
    uring->signal_stack = overflow_watch();
    arm_event(uring);
    *out_backend = &uring->base;
    return 0;
}

void
uring_set_gather(struct skein_backend *backend, uint64_t gather_ns)
{
    uring_of(backend)->gather.gather_ns = gather_ns;
}

/*
 * Stops all multishot requests and waits for them, so that the kernel no longer uses the buffers
 * when they are freed.
 */
static void
drain(struct uring *uring)
{
    while (uring->armed_count > 0) {
        stream_flush_due(uring);
        stream_stop_all(uring);
        int rc = io_uring_submit_and_wait(&uring->ring, 1);
        skein_assert(rc >= 0 || rc == -EINTR || rc == -EBUSY || rc == -EAGAIN);
        reap(uring);
    }
    skein_assert(list_is_empty(&uring->done));
}

void
uring_close(struct skein_backend *backend)
{
    if (!backend)
        return;
    struct uring *uring = uring_of(backend);
    skein_assert(uring->op_count == 0);
    drain(uring);
    helper_deinit(&uring->helpers); /* after drain, which may still collect the helpers' results */
    stream_free_all(uring);
    splice_deinit(&uring->pipes);
    entropy_deinit(&uring->entropy);
    io_uring_queue_exit(&uring->ring);
    close(uring->event_fd);
    if (uring->host_fd >= 0)
        close(uring->host_fd);
    overflow_unwatch(uring->signal_stack);
    uring->magic = 0;
    mem_free(uring);
}
