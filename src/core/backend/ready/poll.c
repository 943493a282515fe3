/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/ready/poll.h"

#include <errno.h>
#include <poll.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/epoll.h>
#endif

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/ready/io_ready.h"
#include "skein/shard.h"

struct poll_backend {
    struct ready ready; /* must be the first member */
    struct ready_slot **watched;
    size_t watched_count, watched_capacity;
    struct pollfd *entries; /* one entry for each slot in `watched`, rebuilt before each poll */
    size_t entry_capacity;
    int mirror_fd; /* an epoll set of the entries for an outer event loop; -1 until requested */
    size_t mirrored_count; /* how many of the entries, from the first, are in that set */
};

static struct poll_backend *
poll_of(struct ready *ready)
{
    return (struct poll_backend *)(void *)ready;
}

static int
watch(struct ready *ready, struct ready_slot *slot)
{
    struct poll_backend *own = poll_of(ready);
    if (slot->watched)
        return 0;
    mem_grow(&own->watched, &own->watched_capacity, own->watched_count, sizeof(own->watched[0]));
    slot->position = own->watched_count;
    slot->watched = true;
    own->watched[own->watched_count++] = slot;
    return 0;
}

static void
forget(struct ready *ready, struct ready_slot *slot)
{
    struct poll_backend *own = poll_of(ready);
    struct ready_slot *last = own->watched[--own->watched_count];
    skein_assert(own->watched[slot->position] == slot || slot == last);
    own->watched[slot->position] = last;
    last->position = slot->position;
    slot->watched = false;
}

static size_t
make_entries(struct poll_backend *own)
{
    size_t count = 0;
    while (count < own->watched_count) {
        struct ready_slot *slot = own->watched[count];
        short events = ready_wanted(&own->ready, slot);
        if (events == 0) {
            forget(&own->ready, slot); /* this moves the last slot to index `count` */
            continue;
        }
        mem_grow(&own->entries, &own->entry_capacity, count, sizeof(own->entries[0]));
        own->entries[count++] = (struct pollfd){.fd = slot->fd, .events = events};
    }
    return count;
}

#ifdef __linux__
/*
 * poll has no descriptor of its own, so an epoll set mirrors the entries while an outer event loop
 * sleeps. The wake-up descriptor is always in that set, so that a shard which has work left can ask
 * for its next turn too.
 */
static int
descriptor(struct ready *ready)
{
    struct poll_backend *own = poll_of(ready);
    if (own->mirror_fd >= 0)
        return own->mirror_fd;
    own->mirror_fd = epoll_create1(EPOLL_CLOEXEC);
    if (own->mirror_fd < 0)
        return -errno;
    struct epoll_event event = {.events = EPOLLIN};
    (void)epoll_ctl(own->mirror_fd, EPOLL_CTL_ADD, ready->wakeup.read_fd, &event);
    return own->mirror_fd;
}

static void
end_rest(struct poll_backend *own)
{
    while (own->mirrored_count > 0) {
        int fd = own->entries[--own->mirrored_count].fd;
        if (fd != own->ready.wakeup.read_fd)
            (void)epoll_ctl(own->mirror_fd, EPOLL_CTL_DEL, fd, NULL);
    }
}

static void
on_rest(struct ready *ready)
{
    struct poll_backend *own = poll_of(ready);
    if (own->mirror_fd < 0)
        return;
    end_rest(own);
    own->mirrored_count = make_entries(own);
    for (size_t i = 0; i < own->mirrored_count; i++) {
        struct epoll_event event = {.events = (uint16_t)own->entries[i].events};
        if (own->entries[i].fd != ready->wakeup.read_fd)
            (void)epoll_ctl(own->mirror_fd, EPOLL_CTL_ADD, own->entries[i].fd, &event);
    }
}
#else
static int
descriptor(struct ready *ready)
{
    return -EOPNOTSUPP;
}

static void
end_rest(struct poll_backend *own)
{
}

#define on_rest NULL
#endif

static void
sleep_for(struct ready *ready, uint64_t timeout_ns)
{
    struct poll_backend *own = poll_of(ready);
    end_rest(own);
    size_t count = make_entries(own);
#if HAVE_PPOLL
    struct timespec ts = {.tv_sec = (time_t)(timeout_ns / 1000000000u),
                          .tv_nsec = (long)(timeout_ns % 1000000000u)};
    int n = ppoll(own->entries, count, timeout_ns == SKEIN_NEVER ? NULL : &ts, NULL);
#else
    int timeout_ms =
        timeout_ns > UINT64_C(1000000000000) ? 1000000 : (int)((timeout_ns + 999999) / 1000000);
    int n = poll(own->entries, count, timeout_ms);
#endif
    skein_assert(n >= 0 || errno == EINTR || errno == ENOMEM);
    for (size_t i = 0; n > 0 && i < count; i++)
        if (own->entries[i].revents)
            ready_on_event(ready, own->entries[i].fd, (uint32_t)own->entries[i].revents);
}

static void
close_poll(struct skein_backend *backend)
{
    struct poll_backend *own = poll_of(ready_of(backend));
    ready_deinit(&own->ready);
    if (own->mirror_fd >= 0)
        close(own->mirror_fd);
    mem_free(own->watched);
    mem_free(own->entries);
    mem_free(own);
}

static const struct ready_poller poller = {.name = "poll",
                                           .close = close_poll,
                                           .watch = watch,
                                           .forget = forget,
                                           .sleep = sleep_for,
                                           .descriptor = descriptor,
                                           .rest = on_rest};

int
poll_open(struct skein_backend **out_backend, unsigned helper_count)
{
    struct poll_backend *own = mem_zalloc(sizeof(*own));
    own->mirror_fd = -1;
    int rc = ready_init(&own->ready, &poller, helper_count);
    if (rc < 0) {
        mem_free(own->watched);
        mem_free(own);
        return rc;
    }
    *out_backend = &own->ready.base;
    return 0;
}
