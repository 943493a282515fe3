/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_READY_H
#define CORE_IO_READY_H

#include "core/backend.h"
#include "core/backend/descriptor.h"
#include "core/backend/entropy.h"
#include "core/backend/io_helper.h"
#include "core/backend/splice.h"

/*
 * The common part of the readiness-based backends (epoll, kqueue and poll).
 *
 *   submit --> socket op: tried at once --> done
 *          |                 \-> -EAGAIN: waits in its descriptor's slot --event--> tried again
 *          \-> file op: a helper thread (io_helper.c) ----------------------------> done
 *                                                             complete, from wait()
 *
 * A socket is called dry after a receive has not filled its buffer. A dry socket is not read again
 * until its next event. An event for a descriptor without waiters only clears that flag.
 *
 * Invariant: every waiting op has failed with -EAGAIN since the last event of its slot.
 */

struct ready_slot {
    int fd;
    struct skein_list readers; /* ops that wait for input: recv, accept, poll */
    struct skein_list writers; /* ops that wait to write: send, connect */
    bool dry;
    bool ended;      /* end of stream or an error is pending, so a short read does not set `dry` */
    bool kept;       /* the slot stays until the socket is closed, even without waiters */
    bool watched;    /* for the poller's use */
    size_t position; /* for the poller's use */
};

struct ready;

/* What differs between epoll, kqueue and poll. */
struct ready_poller {
    const char *name;
    void (*close)(struct skein_backend *backend);
    /* Called when an op begins to wait.
     * **Returns** 0, or -errno if the descriptor cannot be watched.
     */
    int (*watch)(struct ready *ready, struct ready_slot *slot);
    /* Called before the descriptor is closed, if it was watched. */
    void (*forget)(struct ready *ready, struct ready_slot *slot);
    /* Sleeps until an event or for @timeout_ns, which may be SKEIN_NEVER. Calls ready_on_event for
     * each event.
     */
    void (*sleep)(struct ready *ready, uint64_t timeout_ns);
    /* A descriptor that is readable when `sleep` would return at once, or -errno. */
    int (*descriptor)(struct ready *ready);
    /* Called before an outer event loop sleeps on that descriptor. May be NULL. */
    void (*rest)(struct ready *ready);
};

struct ready {
    struct skein_backend base;
    /* A copy of the common ops, with the poller's name and close function. */
    struct backend_ops ops;
    uint64_t magic;
    const struct ready_poller *poller;
    struct ready_slot **slots; /* by descriptor */
    size_t slot_capacity;
    struct skein_list done;
    uint64_t op_count;    /* submitted and not yet completed */
    struct wakeup wakeup; /* readable after `wake`, or when a helper has finished an op */
    unsigned inline_count;
    size_t inline_bytes;
    int buffered_handle; /* the last that was found to use the page cache in this turn, or -1 */
    struct helper_pool helpers;
    struct splice_pipes pipes;
    void *signal_stack;
    struct entropy entropy;
};

/*
 * ready_init - set up the common part of a backend. **Returns** 0 or -errno. After a failure, the
 * caller frees its own resources but must not call ready_deinit.
 */
int ready_init(struct ready *ready, const struct ready_poller *poller,
               unsigned helper_count) SKEIN_MUST_CHECK;
/* ready_deinit - join the helper threads and free the slots. Every op must be complete. */
void ready_deinit(struct ready *ready);
/*
 * ready_on_event - handle the kernel's events for @fd. @what holds POLLIN and the like, which have
 * the same values as EPOLLIN and the like.
 */
void ready_on_event(struct ready *ready, int fd, uint32_t what);
/* ready_wanted - return the poll(2) events that the waiters of @slot need. */
short ready_wanted(const struct ready *ready, const struct ready_slot *slot);
struct ready *ready_of(struct skein_backend *backend);

#endif
