/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_READY_H
#define CORE_IO_READY_H

#include "core/backend.h"
#include "core/backend/descriptor.h"
#include "core/backend/entropy.h"
#include "core/backend/io_helper.h"
#include "core/backend/splice.h"

/*
 * A backend over a kernel that says which descriptors are ready (epoll, kqueue, poll).
 *
 *   submit --> socket op: tried at once --> done
 *          |                 \-> -EAGAIN: waits in its descriptor's slot --event--> tried again
 *          \-> file op: a helper thread (io_helper.c) ----------------------------> done
 *                                                             complete, from wait()
 *
 * A socket that gave fewer bytes than there was room for is dry: it is not asked again before an
 * event. Events of descriptors nobody waits for only note that they are not dry any more.
 *
 * Invariant: an op that waits has been refused with -EAGAIN since the last event of its slot.
 */

struct ready_slot {
    int fd;
    struct skein_list readers; /* ops that wait for input: recv, accept, poll */
    struct skein_list writers; /* for room: send, connect */
    bool dry;
    bool ended;      /* the peer's end or an error is there to be read: it does not become dry */
    bool kept;       /* a socket: until it is closed; else until nobody waits any more */
    bool watched;    /* the poller's own */
    size_t position; /* so */
};

struct ready;

/* What differs between epoll, kqueue and poll. */
struct ready_poller {
    const char *name;
    void (*close)(struct backend *backend);
    /* Called when an op begins to wait. **Returns** 0; -errno: it cannot be waited for. */
    int (*watch)(struct ready *ready, struct ready_slot *slot);
    /* Called before the descriptor is closed, if it was watched. */
    void (*forget)(struct ready *ready, struct ready_slot *slot);
    /* Sleep until an event, or @timeout_ns (SKEIN_NEVER: without end); ready_on_event for each. */
    void (*sleep)(struct ready *ready, uint64_t timeout_ns);
    /* A descriptor that is readable when `sleep` would return at once, or -errno. */
    int (*descriptor)(struct ready *ready);
    /* Somebody is about to sleep on that descriptor. May be NULL. */
    void (*rest)(struct ready *ready);
};

struct ready {
    struct backend base;
    struct backend_ops ops; /* with the poller's name and close */
    uint64_t magic;
    const struct ready_poller *poller;
    struct ready_slot **slots; /* by descriptor */
    size_t slot_capacity;
    struct skein_list done;
    uint64_t op_count;    /* submitted and not yet completed */
    struct wakeup wakeup; /* readable: a wake, or helpers have finished something */
    unsigned inline_count;
    size_t inline_bytes;
    struct helper_pool helpers;
    struct splice_pipes pipes;
    void *signal_stack;
    struct entropy entropy;
};

/* ready_init - **Returns** 0; -errno: the caller frees what is its own. */
int ready_init(struct ready *ready, const struct ready_poller *poller,
               unsigned helper_count) SKEIN_MUST_CHECK;
/* ready_deinit - every op is complete. Joins the helpers. */
void ready_deinit(struct ready *ready);
/* ready_on_event - what the kernel said of @fd: POLLIN ..., which EPOLLIN ... are, too. */
void ready_on_event(struct ready *ready, int fd, uint32_t what);
/* ready_wanted - the events that the waiters of @slot need: POLLIN ... */
short ready_wanted(const struct ready *ready, const struct ready_slot *slot);
struct ready *ready_of(struct backend *backend);

#endif
