/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_BACKEND_H
#define SKEIN_BACKEND_H

#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The I/O backend under a shard: io_uring, epoll, kqueue or poll. All behave alike and differ only
 * in cost. Each shard has one backend, opened on the shard's thread. skein_runtime_run opens
 * backends for you.
 *
 * - io_uring makes one system call per turn and none per receive. All its features need Linux 6.1.
 * - epoll works on any Linux, with one system call per receive or send. Files use helper threads.
 * - kqueue is the same for macOS and FreeBSD.
 * - poll works everywhere, but scans every waiting descriptor in each turn.
 */

struct skein_backend;

enum skein_backend_kind {
    SKEIN_BACKEND_AUTO, /* the first of io_uring, epoll, kqueue and poll that is available */
    SKEIN_BACKEND_IO_URING,
    SKEIN_BACKEND_EPOLL,
    SKEIN_BACKEND_POLL,
    SKEIN_BACKEND_KQUEUE
};

/* Values for gather_ns. */
#define SKEIN_GATHER_NEVER UINT64_MAX
#define SKEIN_GATHER_NS_DEFAULT UINT64_C(40000)

struct skein_backend_options {
    enum skein_backend_kind kind;
    /* Completion batching for io_uring. While at least eight connections have received data within
     * a millisecond, a sleeping shard waits up to this long for a quarter as many completions (half
     * as many from 48 connections, and at most 32). This saves wake-ups, each of which costs about
     * as much as a request, and adds at most this much latency. 0 means
     * SKEIN_GATHER_NS_DEFAULT, and SKEIN_GATHER_NEVER disables it. */
    uint64_t gather_ns;
    unsigned helper_count; /* threads per kind of work, started on demand; 1 to 64, 0 means 2 */
    uint64_t reserved[4];
};

#define SKEIN_BACKEND_OPTIONS_INIT SKEIN_ZEROED

/* The backend that was chosen, and why. */
struct skein_backend_choice {
    enum skein_backend_kind kind;  /* never AUTO */
    int refusal;                   /* with AUTO, the -errno that ruled out io_uring, or 0 */
    char why[SKEIN_WHY_BYTES_MAX]; /* a message; after a failure, the cause and the fix */
    uint64_t reserved[4];
};

/*
 * skein_backend_open - open a backend for the calling thread. @out_choice is filled in even on
 * failure.
 * **Returns** 0; -ENOSYS or -EPERM if io_uring was requested by name and the kernel refuses it;
 * -EOPNOTSUPP if this build lacks the requested kind; -EMFILE or -ENOMEM at the process's limits.
 */
int skein_backend_open(struct skein_backend **out_backend,
                       const struct skein_backend_options *options,
                       struct skein_backend_choice *out_choice) SKEIN_MUST_CHECK;

/* skein_backend_close - close a backend after its shard, and join its helper threads. */
void skein_backend_close(struct skein_backend *backend);

/* skein_backend_kind_name - get the name of @kind: "auto", "io_uring", "epoll" and so on. */
const char *skein_backend_kind_name(enum skein_backend_kind kind);

/*
 * skein_backend_kind_parse - look up a backend by name.
 * **Returns** 0; -SKEIN_EINVALID for an unknown name.
 */
int skein_backend_kind_parse(const char *name, enum skein_backend_kind *out_kind) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
