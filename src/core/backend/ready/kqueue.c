/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/ready/kqueue.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <time.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/ready/io_ready.h"
#include "skein/shard.h"

#if HAVE_KQUEUE

#include <sys/event.h>

#define EVENT_COUNT 256
/* macOS refuses a timeout above 10^8 seconds. */
#define SLEEP_NS_MAX UINT64_C(1000000000000)

struct kqueue_backend {
    struct ready ready; /* must be the first member */
    int fd;
};

static const struct {
    short event, filter;
} directions[] = {{POLLIN, EVFILT_READ}, {POLLOUT, EVFILT_WRITE}};

static struct kqueue_backend *
kqueue_of(struct ready *ready)
{
    return (struct kqueue_backend *)(void *)ready;
}

static int
change(struct ready *ready, int fd, short filter, unsigned short flags)
{
    struct kevent event;
    EV_SET(&event, fd, filter, flags, 0, 0, NULL);
    /* EINTR counts as success, because kevent applies the change even if it is interrupted. */
    return kevent(kqueue_of(ready)->fd, &event, 1, NULL, 0, NULL) < 0 && errno != EINTR ? -errno
                                                                                        : 0;
}

/*
 * Adds the filter for a direction only when an op first waits for it, because each end of a pipe
 * refuses the filter for the opposite direction. slot->position holds the directions that were
 * added.
 */
static int
watch(struct ready *ready, struct ready_slot *slot)
{
    short wanted = ready_wanted(ready, slot);
    for (size_t i = 0; i < BASE_COUNT_OF(directions); i++) {
        size_t bit = (size_t)directions[i].event;
        if (!(wanted & directions[i].event) || (slot->position & bit))
            continue;
        int rc = change(ready, slot->fd, directions[i].filter, EV_ADD | EV_CLEAR);
        if (rc < 0)
            return rc;
        slot->position |= bit;
        slot->watched = true;
    }
    return 0;
}

/*
 * A failure is ignored. It means that other code has closed the descriptor, which has removed its
 * filters.
 */
static void
forget(struct ready *ready, struct ready_slot *slot)
{
    for (size_t i = 0; i < BASE_COUNT_OF(directions); i++)
        if (slot->position & (size_t)directions[i].event)
            (void)change(ready, slot->fd, directions[i].filter, EV_DELETE);
    slot->position = 0;
    slot->watched = false;
}

static void
sleep_for(struct ready *ready, uint64_t timeout_ns)
{
    struct kevent events[EVENT_COUNT];
    timeout_ns = timeout_ns < SLEEP_NS_MAX ? timeout_ns : SLEEP_NS_MAX;
    struct timespec timeout = {.tv_sec = (time_t)(timeout_ns / 1000000000u),
                               .tv_nsec = (long)(timeout_ns % 1000000000u)};
    int n = kevent(kqueue_of(ready)->fd, NULL, 0, events, EVENT_COUNT, &timeout);
    skein_assert(n >= 0 || errno == EINTR);
    for (int i = 0; i < n; i++) {
        uint32_t what = events[i].filter == EVFILT_READ ? POLLIN : POLLOUT;
        if (events[i].flags & (EV_EOF | EV_ERROR))
            what |= POLLHUP;
        ready_on_event(ready, (int)events[i].ident, what);
    }
}

static void
close_kqueue(struct skein_backend *backend)
{
    struct kqueue_backend *queue = kqueue_of(ready_of(backend));
    ready_deinit(&queue->ready);
    close(queue->fd);
    mem_free(queue);
}

static int
descriptor(struct ready *ready)
{
    return kqueue_of(ready)->fd;
}

static const struct ready_poller poller = {.name = "kqueue",
                                           .close = close_kqueue,
                                           .watch = watch,
                                           .forget = forget,
                                           .sleep = sleep_for,
                                           .descriptor = descriptor};

int
kqueue_open(struct skein_backend **out_backend, unsigned helper_count)
{
    int fd = kqueue();
    if (fd < 0)
        return -errno;
    (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    struct kqueue_backend *queue = mem_zalloc(sizeof(*queue));
    queue->fd = fd;
    int rc = ready_init(&queue->ready, &poller, helper_count);
    if (rc < 0) {
        close(fd);
        mem_free(queue);
        return rc;
    }
    *out_backend = &queue->ready.base;
    return 0;
}

#endif
