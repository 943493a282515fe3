/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_BACKEND_H
#define CORE_BACKEND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/uio.h>

#include "base/assert.h"
#include "base/list.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/socket.h"

/*
 * The interface between a shard and the outside world: time, entropy, files, sockets, wake-ups and
 * work for helper threads. No higher layer asks the operating system for any of these. The
 * implementations are in core/backend (io_uring, and epoll, kqueue and poll, which use helper
 * threads for files) and in sim/ (virtual time, a faulty disk and network). The shard does not know
 * which one it uses.
 *
 *    fiber                   core/io            backend
 *      | skein_file_pread ->  | submit(op) ->    |  op belongs to the backend
 *      | (parked)             |                  |  ... kernel, helper thread or simulator ...
 *      |                      | <- complete(op)  |  from within wait(), on the shard's thread
 *      | <- result            |                  |  op and its buffers belong to the caller again
 *
 * Rules
 *  - An op is submitted once and completed exactly once. op->complete is called from wait() (or, in
 *    the simulator, when an event of this node is delivered), never from submit or cancel.
 *  - Every buffer, path and vector of an op must stay valid and untouched until the op completes,
 *    even after cancel. Cancelling is only a request: the op then completes with -SKEIN_ECANCELED,
 *    or with its normal result if it finished first.
 *  - The descriptor that an accept, connect or open yields belongs to the completion handler.
 *  - The backend may read ahead on a handle that has been received from. Such a handle must be
 *    closed with BACKEND_CLOSE, and stays on this backend until BACKEND_RELEASE. Closing it ends
 *    the waiting receives and accepts with -ECONNRESET.
 *  - Errors are -errno. `handle` is an opaque small integer that is valid in this process. A handle
 *    may move to another shard if it has no op in flight, and either was never received or accepted
 *    from or has been released since.
 *
 * Each shard has one backend and one thread. Only `wake` may be called from other threads.
 */

enum backend_op_kind {
    /* File ops. Each comment lists the fields that the op uses, and its result after "->". */
    BACKEND_OPEN,     /* path, flags, mode -> handle */
    BACKEND_CLOSE,    /* handle; also sockets */
    BACKEND_READ,     /* handle, iov, iov_count, offset -> bytes, 0 at the end */
    BACKEND_WRITE,    /* handle, iov, iov_count, offset, flags (SKEIN_FILE_DSYNC) -> bytes, may be
                       * short
                       */
    BACKEND_SYNC,     /* handle, flags (SKEIN_FILE_DATA_ONLY) */
    BACKEND_ALLOCATE, /* handle, offset, bytes: reserve space, the file grows; flags: one of
                       * SKEIN_FILE_RESERVE, _PUNCH, _ZERO, or 0
                       */
    BACKEND_TRUNCATE, /* handle, bytes */
    BACKEND_STAT,     /* path, or handle when that is NULL -> stat */
    BACKEND_RENAME,   /* path, path2: renames path, and replaces path2 atomically */
    BACKEND_UNLINK,   /* path; flags SKEIN_FILE_DIRECTORY: an empty directory */
    BACKEND_MKDIR,    /* path, mode */
    BACKEND_LIST,     /* path -> names (see struct skein_names) */
    /* handle, path or NULL: exclusive advisory lock held until close; -EWOULDBLOCK when taken;
     * -ENOENT, with the lock, if `path` does not name that file */
    BACKEND_LOCK,
    /* sockets */
    /* If unix_addr is not NULL, it is used instead of addr, also for results. */
    BACKEND_LISTEN,  /* addr, backlog, options, flags (BACKEND_REPLACE_STALE) -> handle; port 0
                      * picks a free one
                      */
    BACKEND_LOCAL,   /* handle -> addr: the local address of a socket */
    BACKEND_ACCEPT,  /* handle -> handle; addr: the peer's */
    BACKEND_CONNECT, /* addr, options -> handle */
    BACKEND_RECV,    /* handle, iov, iov_count -> bytes, 0 at the end */
    BACKEND_SEND,    /* handle, iov, iov_count, flags (BACKEND_SAVES_COPY) -> bytes, may be short */
    BACKEND_SHUTDOWN, /* handle: stops sending, so the peer reads end of stream */
    /* handle, iov, iov_count -> the bytes that were read ahead; -SKEIN_ETOOBIG if they do not fit;
     * -EBUSY if a receive is waiting
     */
    BACKEND_RELEASE,
    BACKEND_SPLICE, /* source, bytes, passage -> bytes sent to handle; see backend_passage */
    /* Socket ops that never wait. Real backends run them in core/backend/socket/socket_call.h. */
    BACKEND_SET_OPTIONS,   /* handle, options */
    BACKEND_GET_OPTION,    /* handle, options[0].name -> options[0].value */
    BACKEND_PEER,          /* handle -> addr */
    BACKEND_CREDENTIALS,   /* handle -> credentials */
    BACKEND_DATAGRAM,      /* addr: the local one, options, peer -> handle */
    BACKEND_JOIN,          /* handle, addr: the group, mode: interface */
    BACKEND_LEAVE,         /* the same fields as BACKEND_JOIN */
    BACKEND_SEND_MESSAGES, /* handle, messages -> how many; -EAGAIN: none now */
    BACKEND_RECV_MESSAGES, /* handle, messages -> how many; -EAGAIN: none now */
    /* helper threads */
    BACKEND_WORK, /* work(work_arg) on a helper thread -> what it returned */
    /* any descriptor */
    /*
     * Takes handle and flags (SKEIN_READABLE, SKEIN_WRITABLE). Returns 0 once the handle is ready
     * in one of these ways, has failed or has hung up.
     */
    BACKEND_POLL,
    /* more file ops */
    BACKEND_ALIGNMENT,    /* handle -> alignment */
    BACKEND_SEND_FILE,    /* handle: a socket, source, offset, bytes -> how many were sent */
    BACKEND_MAP,          /* handle, offset, bytes, flags (SKEIN_FILE_RDWR) -> iov[0].iov_base */
    BACKEND_SPACE,        /* path -> space */
    BACKEND_LINK,         /* path, path2: a second name for the file; -EEXIST if that is taken */
    BACKEND_WATCH_OPEN,   /* -> handle, to be polled for events */
    BACKEND_WATCH_ADD,    /* handle, path, flags (SKEIN_WATCH_...) -> the watch's number */
    BACKEND_WATCH_REMOVE, /* handle, offset: the watch's number */
    BACKEND_WATCH_READ    /* handle, iov[0] -> bytes of struct inotify_event; -EAGAIN: none now */
};

/*
 * SEND_FILE, MAP and SPLICE fail with -EOPNOTSUPP where they are unsupported, as in the simulator
 * and on some file systems. The caller then falls back to copying.
 */

/*
 * For UNLINK and LIST, `bytes` may be the length of a prefix of `path` that names a directory. The
 * op then fails with -ENOTDIR rather than follow a symbolic link in that directory's place or below
 * it. The simulator has no such links.
 */

/* Flag of LISTEN: replace the file of a Unix socket if no process listens on it. */
#define BACKEND_REPLACE_STALE 1u
/* Flag of SEND for try_now: the caller would otherwise have to copy the bytes, so it is worth a
 * system call of its own even if the backend collects this turn's other sends. */
#define BACKEND_SAVES_COPY 1u

/*
 * Gives access to a UDP socket's error queue.
 *
 * With SET_OPTIONS and no options, the socket starts to queue the errors that its datagrams cause,
 * or the op fails with -EOPNOTSUPP. The socket is readable while errors are queued, and each error
 * may make one other call fail.
 *
 * With RECV_MESSAGES, the op takes one error. It returns 1 for ICMP "port unreachable", with the
 * destination and the start of the refused datagram in messages[0], 0 for another error, and
 * -EAGAIN if there is none.
 */
#define BACKEND_REFUSALS 1u
/*
 * Flag of SET_OPTIONS, used without options. It gives a TCP socket the largest send buffer that the
 * system grants on request, unless the buffer would grow that far by itself.
 */
#define BACKEND_LARGEST_SEND_BUFFER 2u

/*
 * The state of a splice between ops: a pipe that holds the bytes that were read from `source` but
 * not yet sent to `handle`. A caller that stops while bytes are held must close both ends of the
 * pipe.
 *
 * SPLICE never waits. It reads from `source` only if the pipe is empty, and sends as much as
 * `handle` accepts. It returns the bytes sent, or one of these:
 *
 *   0            The source has ended.
 *   -EAGAIN      Wait until `handle` is writable if bytes are held, else until `source` has input.
 *   -EBUSY       The source has a receive or read-ahead data, so BACKEND_RELEASE must come first.
 *   -EOPNOTSUPP  The caller must copy the data itself.
 */
struct backend_passage {
    size_t held_bytes; /* read from the source, and not yet sent */
    int ends[2];       /* the pipe; valid while held_bytes is above 0 */
};

/* The result of BACKEND_SPACE, which describes a file or directory and its file system. */
struct backend_space {
    uint64_t free_bytes, total_bytes; /* total_bytes is 0 if the file system reports no size */
    uint64_t link_count;              /* the file's number of hard links */
};

struct backend_op {
    /* The fields that a receive or a send needs come first and fill one cache line. backend_op_init
     * sets only these.
     */
    enum backend_op_kind kind;
    int handle;
    uint32_t flags;
    int iov_count;
    struct iovec *iov; /* not changed by the backend */
    int64_t result;    /* set before complete is called */
    void (*complete)(struct backend_op *op);
    void *waiter; /* for the submitter's use */
    /* The backend uses these two fields from submission to completion. */
    struct skein_list link;
    uint64_t scratch[26];

    int source;
    uint32_t mode;
    const char *path;
    const char *path2;
    uint64_t offset;
    uint64_t bytes;
    struct skein_addr addr;
    int backlog;
    struct skein_unix_addr *unix_addr;
    const struct skein_endpoint *peer; /* NULL: none */
    struct skein_socket_option *options;
    int option_count;
    struct skein_datagram *messages;
    int message_count;
    struct skein_credentials *credentials;
    struct skein_stat *stat;
    struct skein_names *names;
    struct skein_file_alignment *alignment;
    struct backend_passage *passage;
    struct backend_space *space;
    int64_t (*work)(void *arg);
    void *work_arg;
};

_Static_assert(offsetof(struct backend_op, scratch) == 64, "one line of the cache");

/*
 * backend_op_init - initialize a receive or a send, which use only handle, iov and iov_count. The
 * fields from `scratch` on stay uninitialized, because zeroing them would be a notable cost for
 * such short ops. Other kinds of op use an initializer.
 */
static inline void
backend_op_init(struct backend_op *op, enum backend_op_kind kind, int handle)
{
    skein_assert_slow(kind == BACKEND_RECV || kind == BACKEND_SEND);
    memset(op, 0, offsetof(struct backend_op, scratch));
    op->kind = kind;
    op->handle = handle;
}

/* backend_op_bytes - return the total length of the op's I/O vector. */
static inline size_t
backend_op_bytes(const struct backend_op *op)
{
    size_t bytes = 0;
    for (int v = 0; v < op->iov_count; v++)
        bytes += op->iov[v].iov_len;
    return bytes;
}

/*
 * backend_op_in_range - whether the offset of a read or write is a valid file offset. The kernel
 * would take -1 to mean the descriptor's current position, which no caller intends.
 */
static inline bool
backend_op_in_range(const struct backend_op *op)
{
    return op->offset <= INT64_MAX;
}

struct skein_backend;

struct backend_ops {
    const char *name; /* "io_uring", "epoll", "poll", "sim" */
    /* Set if the clock stands still while code runs, so that run times are not measured. */
    bool virtual_time;
    /* Monotonic nanoseconds; never goes back. */
    uint64_t (*now_ns)(struct skein_backend *backend);
    /* Like now_ns, but includes the time during which the machine was suspended. */
    uint64_t (*boot_ns)(struct skein_backend *backend);
    /* The node's wall clock in nanoseconds since 1970. It may jump. */
    uint64_t (*wall_ns)(struct skein_backend *backend);
    void (*entropy)(struct skein_backend *backend, void *data, size_t count);
    void (*submit)(struct skein_backend *backend, struct backend_op *op);
    /*
     * Executes @op at once if that needs no waiting. In that case it sets op->result and returns
     * true, and `complete` is not called. Otherwise the caller must submit the op. A backend
     * executes a limited amount this way between two waits, so that fibers whose I/O is always
     * ready do not starve the others. NULL if the backend needs every op to be submitted.
     */
    bool (*try_now)(struct skein_backend *backend, struct backend_op *op);
    /* Ask that a submitted op ends soon. Its completion still comes. */
    void (*cancel)(struct skein_backend *backend, struct backend_op *op);
    /*
     * Passes submitted ops to the kernel and delivers completions. If there are none, it sleeps
     * until one arrives, `wake` is called or @deadline_ns passes. A deadline of 0 means not to
     * sleep. It is never called in the simulator.
     */
    void (*wait)(struct skein_backend *backend, uint64_t deadline_ns);
    /* From any thread: make the current or next wait return. */
    void (*wake)(struct skein_backend *backend);
    /* Closes the backend, whose ops must all be complete. NULL in the simulator, which closes its
     * backends itself.
     */
    void (*close)(struct skein_backend *backend);
    /* These serve a shard that runs inside another event loop, and are NULL in the simulator.
     * `descriptor` returns a descriptor that is readable when `wait` has something to deliver, or
     * -errno. `may_rest` is called after `wait`, and returns false if `wait` must be called again
     * before the loop sleeps on that descriptor.
     */
    int (*descriptor)(struct skein_backend *backend);
    bool (*may_rest)(struct skein_backend *backend);
    /*
     * These two exist only in the simulator, and give a library that does its own I/O access to a
     * simulated file. `file_acquire` creates @path if need be, and returns a real descriptor for
     * its contents, which the caller must not close, or -errno. If the process crashes before
     * `file_release`, @abandon(@user) is called.
     */
    int (*file_acquire)(struct skein_backend *backend, const char *path,
                        void (*abandon)(void *user), void *user);
    void (*file_release)(struct skein_backend *backend, const void *user);
    /*
     * Returns the process's memory usage, and stores its limit, or 0 if there is none. Only the
     * simulator has this function, as a substitute for the kernel's figures
     * (core/process/headroom.h).
     */
    uint64_t (*memory)(struct skein_backend *backend, uint64_t *out_limit_bytes);
};

/* The first member of every backend's own struct. */
struct skein_backend {
    const struct backend_ops *ops;
    /* The number of skein_hurry calls in force. While it is above 0, `wait` does not delay
     * completions in order to batch them.
     */
    uint32_t hurry_count;
    /* Padding that moves closed_marker past the first 16 bytes, which free() overwrites. */
    uint32_t unused;
    uint32_t closed_marker; /* a marker that skein_backend_close sets to detect a second call */
};

#endif
