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
 * The seam between a shard and the world: time, entropy, files, sockets, wake-ups and work handed
 * to helper threads. There is nothing else: no layer above asks the operating system for any of
 * these. Implementations: core/uring (io_uring), core/epoll and core/poll (helper threads for
 * files), and sim/ (virtual time, a faulty disk and network). The shard does not know which is
 * behind it.
 *
 *      fiber       core/io_*.c             backend
 *        |  skein_file_pread ->  |  submit(op)  ->   |   op belongs to the backend
 *        |  (parked)      |                   |   ... kernel, helper thread or simulated world ...
 *        |                |  <- complete(op)  |   from within wait(), on the shard's thread
 *        |  <- result     |                   |   op and its buffers belong to the caller again
 *
 * Rules
 *  - An op is submitted once and completed exactly once; op->complete is called from wait() (or, in
 *    the simulator, when an event of this node is delivered), never from submit or cancel.
 *  - Every buffer, path and vector an op names stays valid and untouched until it is complete, also
 *    after cancel: cancel asks; the final completion answers (-SKEIN_ECANCELED, or the result, if
 *    that came first: a result beats a cancel).
 *  - A descriptor that an accept, connect or open yields belongs to whoever completes the op.
 *  - A handle that was received from is closed by BACKEND_CLOSE only, and stays on this backend
 *    until BACKEND_RELEASE: it may have read ahead. Receives and accepts that still wait end with
 * -ECONNRESET.
 *  - Errors are -errno. `handle` is an opaque small integer, valid in this process: a handle that
 *    has no op in flight and was never received or accepted from, or was released since, may move
 *    to another shard.
 *
 * One shard, one backend, one thread. Only `wake` may be called from any thread.
 */

enum backend_op_kind {
    /* files */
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
    BACKEND_RENAME,   /* path, path2: replaces path2 atomically */
    BACKEND_UNLINK,   /* path; flags SKEIN_FILE_DIRECTORY: an empty directory */
    BACKEND_MKDIR,    /* path, mode */
    BACKEND_LIST,     /* path -> names (see struct skein_names) */
    BACKEND_LOCK, /* handle: exclusive advisory lock held until close; -EWOULDBLOCK when taken */
    /* sockets */
    /* unix_addr, where not NULL, stands in for addr, also in results. */
    BACKEND_LISTEN,   /* addr, backlog, options, flags (BACKEND_REPLACE_STALE) -> handle; port 0
                       * picks a free one
                       */
    BACKEND_LOCAL,    /* handle -> addr: the local address of a socket */
    BACKEND_ACCEPT,   /* handle -> handle; addr: the peer's */
    BACKEND_CONNECT,  /* addr, options -> handle */
    BACKEND_RECV,     /* handle, iov, iov_count -> bytes, 0 at the end */
    BACKEND_SEND,     /* handle, iov, iov_count -> bytes, may be short */
    BACKEND_SHUTDOWN, /* handle: no more sends; the peer reads the end */
    BACKEND_RELEASE,  /* handle, iov, iov_count -> bytes that were read ahead; -SKEIN_ETOOBIG: more
                       * than there is room for; -EBUSY: a receive waits
                       */
    BACKEND_SPLICE,   /* source, bytes, passage -> how many came to handle; see backend_passage */
    /* Sockets, by a call that never waits (real backends: core/backend/socket_call.h). */
    BACKEND_SET_OPTIONS,   /* handle, options */
    BACKEND_GET_OPTION,    /* handle, options[0].name -> options[0].value */
    BACKEND_PEER,          /* handle -> addr */
    BACKEND_CREDENTIALS,   /* handle -> credentials */
    BACKEND_DATAGRAM,      /* addr: the local one, options, peer -> handle */
    BACKEND_JOIN,          /* handle, addr: the group, mode: interface */
    BACKEND_LEAVE,         /* likewise */
    BACKEND_SEND_MESSAGES, /* handle, messages -> how many; -EAGAIN: none now */
    BACKEND_RECV_MESSAGES, /* handle, messages -> how many; -EAGAIN: none now */
    /* helper threads */
    BACKEND_WORK, /* work(work_arg) on a helper thread -> what it returned */
    /* any descriptor */
    BACKEND_POLL, /* handle, flags (SKEIN_READABLE, SKEIN_WRITABLE) -> 0: it is one of them, has
                   * failed or hung up
                   */
    /* files again */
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

/* SEND_FILE, MAP and SPLICE are refused with -EOPNOTSUPP where there is no such thing (the
 * simulator, some file systems): the caller copies. */

/* Flag of LISTEN: a Unix socket's file that nobody listens on is replaced. */
#define BACKEND_REPLACE_STALE 1u

/*
 * Flag of SET_OPTIONS, without options: a UDP socket keeps the errors that its datagrams cause
 * (-EOPNOTSUPP where it cannot). It is readable while it has any, and each may fail one other call.
 * Flag of RECV_MESSAGES: take one error -> 1 for ICMP "port unreachable", with the destination and
 * the start of the refused datagram in messages[0]; 0 for another error; -EAGAIN.
 */
#define BACKEND_REFUSALS 1u
/* Flag of SET_OPTIONS, without options: a TCP socket gets the largest send buffer that the system
 * grants on request, unless its buffer would grow that far by itself. */
#define BACKEND_LARGEST_SEND_BUFFER 2u

/*
 * SPLICE never waits. It takes what the stream @source has, if nothing is held, and gives @handle
 * what that takes. -EAGAIN: nothing now: wait for room if something is held, else for input; 0: the
 * source's end. -EBUSY: the source is received from, or was received ahead of: BACKEND_RELEASE
 * first. -EOPNOTSUPP: the caller copies. Whoever ends while bytes are held closes both ends.
 */
struct backend_passage {
    size_t held_bytes; /* taken, and not given yet */
    int ends[2];       /* valid while something is held */
};

/* Of a file or directory, and of the file system that it is on. */
struct backend_space {
    uint64_t free_bytes, total_bytes; /* total_bytes is 0 if the file system does not count */
    uint64_t link_count;              /* the names that the file has */
};

struct backend_op {
    /* What a receive and a send need: one line of the cache, and backend_op_init sets no more. */
    enum backend_op_kind kind;
    int handle;
    uint32_t flags;
    int iov_count;
    struct iovec *iov; /* not changed by the backend */
    int64_t result;    /* set before complete is called */
    void (*complete)(struct backend_op *op);
    void *waiter; /* the submitter's */
    /* The backend's own, from submit to completion. */
    struct skein_list link;
    uint64_t scratch[32];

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

/* backend_op_init - of a receive or a send, which name handle, iov and iov_count: no other field
 * is set, for they are too short to zero memory that nobody reads. Other kinds use an initialiser.
 */
static inline void
backend_op_init(struct backend_op *op, enum backend_op_kind kind, int handle)
{
    skein_assert_slow(kind == BACKEND_RECV || kind == BACKEND_SEND);
    memset(op, 0, offsetof(struct backend_op, scratch));
    op->kind = kind;
    op->handle = handle;
}

/* backend_op_bytes - what its vector has room for, or holds. */
static inline size_t
backend_op_bytes(const struct backend_op *op)
{
    size_t bytes = 0;
    for (int v = 0; v < op->iov_count; v++)
        bytes += op->iov[v].iov_len;
    return bytes;
}

/* backend_op_in_range - a read's or a write's offset is one that a file can have. To the kernel -1
 * is the descriptor's own position, which nobody here means. */
static inline bool
backend_op_in_range(const struct backend_op *op)
{
    return op->offset <= INT64_MAX;
}

struct backend;

struct backend_ops {
    const char *name; /* "io_uring", "epoll", "poll", "sim" */
    /* Time stands still while code runs: nobody looks how long it takes. */
    bool virtual_time;
    /* Monotonic nanoseconds; never goes back. */
    uint64_t (*now_ns)(struct backend *backend);
    /* The same, but for the time that the machine was suspended, which counts here. */
    uint64_t (*boot_ns)(struct backend *backend);
    /* Nanoseconds since 1970, as the node believes; may jump. */
    uint64_t (*wall_ns)(struct backend *backend);
    void (*entropy)(struct backend *backend, void *data, size_t count);
    void (*submit)(struct backend *backend, struct backend_op *op);
    /*
     * Carry @op out now if that takes no waiting: then op->result is its result, it was never
     * submitted and complete is not called. Returns false: submit it. Between two waits a backend
     * does a bounded amount this way, so that fibers which find everything ready do not keep the
     * others from running. NULL: this backend submits everything.
     */
    bool (*try_now)(struct backend *backend, struct backend_op *op);
    /* Ask that a submitted op ends soon. Its completion still comes. */
    void (*cancel)(struct backend *backend, struct backend_op *op);
    /*
     * Hand submissions over, deliver completions; when there are none, sleep until one comes,
     * `wake` is called, or @deadline_ns. 0: do not sleep. Never called in the simulator.
     */
    void (*wait)(struct backend *backend, uint64_t deadline_ns);
    /* From any thread: make the current or next wait return. */
    void (*wake)(struct backend *backend);
    /* Every op is complete. NULL in the simulator: the world closes it. */
    void (*close)(struct backend *backend);
    /* For a shard inside another event loop; both NULL in the simulator. `descriptor` returns one
     * that is readable when wait has something to deliver, or -errno. `may_rest` follows a wait:
     * it returns false if wait must be called again before anybody sleeps on that descriptor. */
    int (*descriptor)(struct backend *backend);
    bool (*may_rest)(struct backend *backend);
    /* Only in the simulator, for a library that does its own I/O. `file_acquire` creates @path if
     * need be, and returns a real descriptor for its contents, which the caller must not close, or
     * -errno. If the process crashes before `file_release`, @abandon(@user) is called. */
    int (*file_acquire)(struct backend *backend, const char *path, void (*abandon)(void *user),
                        void *user);
    void (*file_release)(struct backend *backend, const void *user);
    /* Only in the simulator, in place of the kernel's count (core/process/headroom.h): the memory
     * that the process uses, and its limit, which is 0 if there is none. */
    uint64_t (*memory)(struct backend *backend, uint64_t *out_limit_bytes);
};

/* Every implementation begins with this. */
struct backend {
    const struct backend_ops *ops;
    /* Calls of skein_hurry that are in force: while there is one, wait holds no completion back. */
    uint32_t hurry_count;
    uint32_t unused;      /* free() overwrites the first 16 bytes */
    uint32_t closed_mark; /* set by skein_backend_close, to catch a second call */
};

#endif
