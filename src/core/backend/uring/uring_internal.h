/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_URING_INTERNAL_H
#define CORE_URING_INTERNAL_H

#include <liburing.h>

#include "core/backend.h"
#include "core/backend/entropy.h"
#include "core/backend/io_helper.h"
#include "core/backend/io_plain.h"
#include "core/backend/splice.h"

/*
 * The parts of the io_uring backend.
 *
 *   submit --> prepare (uring_prepare.c) --> ring     --> finish (uring_prepare.c) --+
 *          \-> at once: listen, local, lock ----------------------------------------+--> done list
 *          \-> helper threads (io_helper.c): list, stat, truncate, work ------------+      |
 *                                                                       complete, from wait()
 * An op without room in the submission queue waits on `waiting`.
 *
 * A receive on a stream socket goes through a uring_stream (uring_stream.c). The stream keeps one
 * multishot receive in the kernel for the life of the connection, which fills buffers from a ring
 * (uring_buffers.c). A receive op copies out of those buffers, usually without waiting.
 *
 *   IDLE --a receive waits--> ARMED --more than 32 KiB unread--> STOPPING --> IDLE
 *     ^  \--bulk, or no buffer left: DIRECT (into the caller's memory) --------^
 *     +-- the kernel ended it: end of the stream, an error, no buffer
 *
 * Linux can fail to report the end of a stream to a multishot receive, when a reset or the end of a
 * Unix stream arrives together with data. So a poll waits for the hang-up beside the receive, and
 * from then on the stream is received directly.
 *
 * A listener works in the same way, with one multishot accept and a queue of the connections that
 * no accept op has taken yet. A multishot accept empties the whole backlog before it can be
 * stopped, so it is not left armed while that could exceed the caller's limit.
 *
 * Memory is bounded: a stream holds only what the kernel delivers before the stop takes effect, and
 * all streams together hold at most the ring of buffers. If no buffer is free, a receive goes
 * directly into the caller's memory, so unread connections cannot starve the others.
 */

enum uring_place {
    URING_NOWHERE,
    URING_WAITING,
    URING_RING,
    URING_STREAM, /* a receive in its stream's queue */
    URING_HELPER,
    URING_DONE
};

/* Completions are told apart by the low bits of their user data; the rest is an address. */
#define TAG_IGNORED 0ull
#define TAG_OP 1ull
#define TAG_STREAM 2ull
#define TAG_EVENT 3ull
#define TAG_HANGUP 4ull
#define TAG_MASK 7ull

/* An op's private state, which is stored in op->scratch. */
struct uring_op {
    struct uring_stream *stream; /* for a receive or a close: the handle's stream, or NULL */
    int fd;                      /* connect: the socket being connected; -1: none */
    enum uring_place place;
    bool cancel_asked;
    bool closed;         /* the op was cancelled because its handle was closed */
    bool without_direct; /* read, write: O_DIRECT was refused */
    bool without_dsync;  /* a durable write uses a separate sync instead of RWF_DSYNC */
    uint8_t retry_count; /* retries after cancellations by the kernel itself */
    int written_bytes;   /* the write's result, kept while that sync runs; otherwise 0 */
    socklen_t peer_bytes;
    /* The fields from here on are not zeroed at submission, but set where they are used. */
    struct msghdr message;
    union plain_sockaddr peer;
};

_Static_assert(sizeof(struct uring_op) <= HELPER_SCRATCH_WORD * sizeof(uint64_t), "fits scratch");

#define URING_BUFFER_BYTES 4096u
/*
 * The distance between buffers includes an extra cache line. Otherwise the short messages at their
 * starts would all compete for the same few cache sets.
 */
#define URING_BUFFER_STRIDE (URING_BUFFER_BYTES + 64u)
#define URING_BUFFER_COUNT_MAX 1024u

/* A received buffer's unread bytes: [begin, bytes). */
struct uring_part {
    uint32_t begin;
    uint32_t bytes;
    uint16_t next;
};

/* Received buffers in order. */
struct uring_queue {
    uint16_t first, last;
    uint32_t count;
    size_t bytes;
};

/*
 * The receive buffers that are provided to the kernel. Their number starts small and doubles
 * whenever they run out.
 */
struct uring_buffers {
    struct io_uring_buf_ring *ring; /* NULL: not opened */
    char *memory;
    unsigned count;
    unsigned held_count; /* buffers that hold unread data in streams' queues */
    bool has_just_grown; /* nothing has been received since */
    struct uring_part parts[URING_BUFFER_COUNT_MAX];
};

enum stream_state {
    STREAM_IDLE,
    STREAM_ARM_DUE, /* waits for a free submission entry, as does STREAM_STOP_DUE */
    STREAM_ARMED,
    STREAM_STOP_DUE,
    STREAM_STOPPING,
    STREAM_DIRECT
};

enum hangup_poll { HANGUP_UNWATCHED, HANGUP_WATCHED, HANGUP_CANCEL_DUE, HANGUP_CANCELLING };

/*
 * Gathering batches completions. A shard with many busy connections would otherwise sleep and wake
 * for every few requests, and a wake-up costs as much as a request. So while many streams are busy,
 * a sleep lasts until several completions have arrived or gather_ns has passed. With few busy
 * streams, such as one client that waits for each reply, the first completion ends the sleep.
 */
struct uring_gather {
    uint64_t gather_ns; /* SKEIN_GATHER_NEVER turns gathering off */
    uint64_t begun_ns;  /* when the current window began */
    uint64_t window;
    unsigned busy_count; /* streams that received something in this window */
    /* Completions to wait for, based on the last window; below 2, gathering is off. */
    unsigned wanted;
};

/*
 * The receive state of one socket. The fields that each completion touches come first and fill one
 * cache line.
 */
struct uring_stream {
    struct skein_list waiters; /* receives, in order */
    struct uring_queue queue;
    uint64_t window;          /* the last window in which gather_count counted this stream */
    struct backend_op *close; /* the pending close, or NULL; once it is set, `fd` may be reused */
    enum stream_state state;
    int fd;
    bool listens; /* the socket is a listener, so it yields connections and not bytes */
    /* Multishot requests are off, because the kernel refuses them, they would interfere with a
     * splice, or the peer has hung up.
     */
    bool single;
    uint8_t bulk; /* above 0 during a bulk transfer, which bypasses the buffers */
    bool ended;
    bool close_done;
    bool filled;        /* linked in filled_streams */
    bool is_near_limit; /* a listener's caller cannot take all that might be accepted ahead */
    struct skein_list due_link;
    struct backend_op *release; /* the pending BACKEND_RELEASE, or NULL */
    struct backend_op *direct;  /* the op that was submitted directly, bypassing the buffers */
    int *accepted;              /* a queue of connections that no accept op has taken yet */
    size_t accepted_first, accepted_count, accepted_capacity;
    uint32_t backlog_count; /* a listener's */
    int end_result;         /* 0 if the peer ended the stream, or else -errno */
    enum hangup_poll hangup;
};

#define URING_LINE_BYTES 64
_Static_assert(offsetof(struct uring_stream, due_link) == URING_LINE_BYTES, "fills a line");

/*
 * Ops in the ring that wait for a peer are kept in this many lists, hashed by handle, so that a
 * close can cancel them. The kernel would otherwise keep the socket open until they end.
 */
#define URING_HANDLE_LISTS 64u

struct uring {
    struct skein_backend base;
    uint64_t magic;
    struct io_uring ring;
    struct skein_list waiting; /* ops for which no submission entry was free */
    struct skein_list done;    /* complete, to be delivered by wait */
    /* Ops in the ring whose cancel request still needs a submission entry. */
    struct skein_list uncancelled;
    uint64_t op_count; /* submitted and not yet completed */
    int event_fd;
    int host_fd;                   /* an eventfd for an outer event loop; -1 until requested */
    bool event_due;                /* the poll on event_fd must be armed when an entry is free */
    struct uring_stream **streams; /* by descriptor */
    size_t stream_capacity;
    /* Streams that need a submission entry to start or stop a request. */
    struct skein_list due_streams;
    /* Streams that got data in the current batch of completions. Their waiters are served after the
     * batch, since more data may follow.
     */
    struct skein_list filled_streams;
    size_t armed_count; /* multishot requests and hang-up polls that are still in the kernel */
    struct uring_buffers buffers;
    struct uring_gather gather;
    bool multishot;        /* multishot receives are believed to work on this kernel */
    unsigned inline_count; /* the ops and the bytes that try_now has handled since the last wait */
    size_t inline_bytes;
    /*
     * Whether this turn has already sent a message with a direct system call. Only the first
     * message is sent that way, because its receiver may take over this CPU as soon as the call
     * returns. The other messages are submitted together at the end of the turn.
     */
    bool has_sent;
    unsigned disk_count;     /* disk ops prepared since the last wait */
    unsigned blocking_count; /* ops in the ring that may need a thread of the kernel */
    struct helper_pool helpers;
    struct splice_pipes pipes;
    void *signal_stack;
    struct skein_list of_handles[URING_HANDLE_LISTS];
    struct entropy entropy;
};

static inline struct uring_op *
uring_op_of(struct backend_op *op)
{
    return (struct uring_op *)(void *)op->scratch;
}

static inline uint64_t
uring_tag(const void *address, uint64_t tag)
{
    return (uint64_t)(uintptr_t)address | tag;
}

/* ---- uring.c ---- */
/* uring_entry - return a free submission entry, or NULL if the ring is full. */
struct io_uring_sqe *uring_entry(struct uring *uring);
void uring_submit_to_ring(struct uring *uring, struct backend_op *op);
/* uring_set_done - queue @op, whose result is final, for the next wait to complete it. */
void uring_set_done(struct uring *uring, struct backend_op *op);
void uring_cancel(struct uring *uring, struct backend_op *op);

/* ---- uring_buffers.c ---- */
/* buffers_open - **Returns** 0, or -errno if the kernel refuses to register a buffer ring. */
int buffers_open(struct uring_buffers *buffers, struct io_uring *ring) SKEIN_MUST_CHECK;
void buffers_deinit(struct uring_buffers *buffers);
/* buffers_grow - double the buffers provided to the kernel, up to URING_BUFFER_COUNT_MAX. */
void buffers_grow(struct uring_buffers *buffers);
/* buffers_select - make @sqe receive into a buffer from the buffer ring. */
void buffers_select(struct io_uring_sqe *sqe);
/* buffers_push - append buffer @id, which the kernel has filled with @bytes, to @queue. */
void buffers_push(struct uring_buffers *buffers, struct uring_queue *queue, uint16_t id,
                  uint32_t bytes);
/* buffers_take - copy out of the queue, oldest first; emptied buffers go back to the kernel. */
size_t buffers_take(struct uring_buffers *buffers, struct uring_queue *queue,
                    const struct iovec *iov, int iov_count);
void buffers_drop(struct uring_buffers *buffers, struct uring_queue *queue);

/* ---- uring_gather.c ---- */
void gather_open(struct uring_gather *gather);
/*
 * gather_count - count a stream as busy, once per window. @window is the stream's record of the
 * last window in which it was counted.
 */
void gather_count(struct uring_gather *gather, uint64_t *window);
/*
 * gather_wanted - return how many completions the next sleep should wait for, for at most
 * gather_ns. Below 2, the first completion ends the sleep.
 */
unsigned gather_wanted(struct uring_gather *gather, uint64_t now_ns);

/* ---- uring_stream.c ---- */
/*
 * stream_submit - submit a receive, an accept or a poll for input through the handle's stream.
 * Returns false if the op must go to the ring directly instead.
 */
bool stream_submit(struct uring *uring, struct backend_op *op);
/*
 * stream_has - whether @op, a receive or an accept, can complete now. If so, stream_take_of returns
 * its result.
 */
bool stream_has(struct uring *uring, const struct backend_op *op);
int64_t stream_take(struct uring *uring, struct uring_stream *stream, struct backend_op *op);
int64_t stream_take_of(struct uring *uring, struct backend_op *op);
/* stream_take_bulk - try a receive with BACKEND_REST_OF_BULK. Returns whether it has a result. */
bool stream_take_bulk(struct uring *uring, struct backend_op *op);
/*
 * stream_on_completion - handle a completion of the stream's multishot request. stream_on_direct,
 * below, handles a finished direct op, and stream_on_close a finished close.
 */
void stream_on_completion(struct uring *uring, struct uring_stream *stream, int result,
                          unsigned flags);
/* stream_on_hangup - the poll for the end of the stream has completed. */
void stream_on_hangup(struct uring *uring, struct uring_stream *stream);
/* stream_reaped - give the received data to the waiting ops, after a batch of completions. */
void stream_reaped(struct uring *uring);
void stream_on_direct(struct uring *uring, struct uring_stream *stream, struct backend_op *op);
void stream_on_close(struct uring *uring, struct backend_op *op);
/* stream_submit_close - stop the stream's requests in the kernel, before the close is submitted. */
void stream_submit_close(struct uring *uring, struct backend_op *op);
/* stream_release - execute a BACKEND_RELEASE op, including its completion. */
void stream_release(struct uring *uring, struct backend_op *op);
/*
 * stream_receives - whether the kernel may be receiving from @fd, or has already read ahead on it.
 */
bool stream_receives(const struct uring *uring, int fd);
/*
 * stream_end_read_ahead - receive from @fd only on request from now on. Returns true if no data is
 * buffered and no receive is in progress, so that the next bytes are still in the socket.
 */
bool stream_end_read_ahead(struct uring *uring, int fd);
void stream_flush_due(struct uring *uring);
void stream_stop_all(struct uring *uring);
void stream_free_all(struct uring *uring);

/* ---- uring_prepare.c ---- */
/*
 * uring_prepare - fill @sqe for @op, including its user data.
 * **Returns** 0, or -errno if the op has failed already, in which case @sqe is a no-op.
 */
int uring_prepare(struct io_uring_sqe *sqe, struct backend_op *op) SKEIN_MUST_CHECK;
/*
 * uring_finish - set op->result from the kernel's @result. Returns false if the op must be
 * submitted again instead.
 */
bool uring_finish(struct backend_op *op, int result);

#endif
