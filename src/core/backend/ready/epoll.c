/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/ready/epoll.h"

#include <errno.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/under_valgrind.h"
#include "core/backend/ready/io_ready.h"
#include "skein/shard.h"

#define EVENT_COUNT 256

_Static_assert(EPOLLIN == POLLIN, "one event for both");
_Static_assert(EPOLLOUT == POLLOUT, "one event for both");
_Static_assert(EPOLLRDHUP == POLLRDHUP, "one event for both");
_Static_assert(EPOLLHUP == POLLHUP, "one event for both");
_Static_assert(EPOLLERR == POLLERR, "one event for both");

struct epoll {
    struct ready ready; /* must be the first member */
    int epoll_fd;
    bool without_nanoseconds; /* the kernel has no epoll_pwait2, or refuses it */
};

static struct epoll *
epoll_of(struct ready *ready)
{
    return (struct epoll *)(void *)ready;
}

/*
 * Registers the descriptor edge-triggered and for both directions, so that a socket is registered
 * only once in its lifetime.
 */
static int
watch(struct ready *ready, struct ready_slot *slot)
{
    if (slot->watched)
        return 0;
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                                .data.fd = slot->fd};
    /* Each read of the wake-up descriptor would report it as writable, and end the next sleep. */
    if (slot->fd == ready->wakeup.read_fd)
        event.events = EPOLLIN | EPOLLET;
    if (epoll_ctl(epoll_of(ready)->epoll_fd, EPOLL_CTL_ADD, slot->fd, &event) < 0)
        return -errno;
    slot->watched = true;
    return 0;
}

static void
forget(struct ready *ready, struct ready_slot *slot)
{
    int rc = epoll_ctl(epoll_of(ready)->epoll_fd, EPOLL_CTL_DEL, slot->fd, NULL);
    (void)rc; /* a failure means that the descriptor was closed, which has unregistered it */
    slot->watched = false;
}

static int
wait_events(struct epoll *epoll, struct epoll_event *events, uint64_t timeout_ns)
{
    bool forever = timeout_ns == SKEIN_NEVER;
    if (timeout_ns == 0 || forever)
        return epoll_wait(epoll->epoll_fd, events, EVENT_COUNT, forever ? -1 : 0);
#if HAVE_EPOLL_PWAIT2
    if (!epoll->without_nanoseconds) {
        struct timespec ts = {.tv_sec = (time_t)(timeout_ns / 1000000000u),
                              .tv_nsec = (long)(timeout_ns % 1000000000u)};
        /* Make the system call directly, because its wrapper needs glibc 2.35. */
        int n = (int)syscall(SYS_epoll_pwait2, epoll->epoll_fd, events, EVENT_COUNT, &ts, NULL, 0L);
        epoll->without_nanoseconds = n < 0 && (errno == ENOSYS || errno == EPERM);
        if (!epoll->without_nanoseconds)
            return n;
    }
#endif
    uint64_t timeout_ms = (timeout_ns + 999999) / 1000000;
    return epoll_wait(epoll->epoll_fd, events, EVENT_COUNT,
                      timeout_ms > 1000000 ? 1000000 : (int)timeout_ms);
}

static void
sleep_for(struct ready *ready, uint64_t timeout_ns)
{
    struct epoll_event events[EVENT_COUNT];
    int n = wait_events(epoll_of(ready), events, timeout_ns);
    skein_assert(n >= 0 || errno == EINTR);
    for (int i = 0; i < n; i++)
        ready_on_event(ready, events[i].data.fd, events[i].events);
}

static void
close_epoll(struct skein_backend *backend)
{
    struct epoll *epoll = epoll_of(ready_of(backend));
    ready_deinit(&epoll->ready);
    close(epoll->epoll_fd);
    mem_free(epoll);
}

static int
descriptor(struct ready *ready)
{
    return epoll_of(ready)->epoll_fd;
}

static const struct ready_poller poller = {.name = "epoll",
                                           .close = close_epoll,
                                           .watch = watch,
                                           .forget = forget,
                                           .sleep = sleep_for,
                                           .descriptor = descriptor};

int
epoll_open(struct skein_backend **out_backend, unsigned helper_count)
{
    int epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (epoll_fd < 0)
        return -errno;
    struct epoll *epoll = mem_zalloc(sizeof(*epoll));
    /* Valgrind would warn that epoll_pwait2 is an unknown system call. */
    epoll->without_nanoseconds = RUNNING_ON_VALGRIND;
    epoll->epoll_fd = epoll_fd;
    int rc = ready_init(&epoll->ready, &poller, helper_count);
    if (rc < 0) {
        close(epoll_fd);
        mem_free(epoll);
        return rc;
    }
    *out_backend = &epoll->ready.base;
    return 0;
}
