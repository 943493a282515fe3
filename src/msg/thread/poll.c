/* SPDX-License-Identifier: Apache-2.0 */
/* The descriptors that show whether a socket is ready, and waiting for several of them. */
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/thread/socket.h"

void
msgt_lamp_flip(struct msgt_lamp *lamp)
{
    lamp->lit = !lamp->lit;
    if (lamp->lit)
        (void)!write(lamp->wakeup.write_fd, &(uint64_t){1}, sizeof(uint64_t));
    else
        wakeup_take(&lamp->wakeup);
}

/* A socket that nobody polls has no descriptors, and so pays no system calls for them. */
static int
lamp_fd(struct skein_msgt *socket, struct msgt_lamp *lamp)
{
    if (!lamp->exists) {
        int rc = wakeup_open(&lamp->wakeup);
        if (rc < 0)
            return rc;
        lamp->exists = true;
        msgt_lamps_update(socket);
    }
    return lamp->wakeup.read_fd;
}

int
skein_msgt_fd(struct skein_msgt *socket, short event)
{
    OBJECT_CHECK(socket);
    if (event != POLLIN && event != POLLOUT)
        return -SKEIN_EINVALID;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    int fd = lamp_fd(socket, event == POLLIN ? &socket->in.lamp : &socket->out.lamp);
    msgt_leave(socket);
    return fd;
}

/* The descriptors of one call of skein_msgt_poll, in the order of its items. */
struct polling {
    struct pollfd *fds;
    size_t fd_count;
    bool *entered; /* for each item: its socket is kept from being freed */
    bool has_closed;
};

static int
add_lamp(struct polling *polling, struct skein_msgt *socket, struct msgt_lamp *lamp)
{
    int fd = lamp_fd(socket, lamp);
    polling->fds[polling->fd_count++] = (struct pollfd){.fd = fd, .events = POLLIN};
    return fd < 0 ? fd : 0;
}

static int
add_item(struct polling *polling, const struct skein_msgt_poll_item *item, bool *out_entered)
{
    struct skein_msgt *socket = item->socket;
    int rc = 0;
    if (!socket) {
        polling->fds[polling->fd_count++] = (struct pollfd){.fd = item->fd, .events = item->events};
    } else if ((*out_entered = msgt_enter(socket))) {
        if (item->events & POLLIN)
            rc = add_lamp(polling, socket, &socket->in.lamp);
        if (rc == 0 && item->events & POLLOUT)
            rc = add_lamp(polling, socket, &socket->out.lamp);
        pthread_mutex_unlock(&socket->lock);
    } else {
        polling->has_closed = true;
    }
    return rc;
}

/* **Returns** the item's revents, and moves @at past its descriptors. */
static short
finish_item(const struct skein_msgt_poll_item *item, bool entered, const struct pollfd **at)
{
    if (!item->socket)
        return (*at)++->revents;
    int wanted = item->events & (POLLIN | POLLOUT), ready = 0;
    if (!entered)
        return (short)(wanted | POLLHUP);
    if (wanted & POLLIN && (*at)++->revents)
        ready |= POLLIN;
    if (wanted & POLLOUT && (*at)++->revents)
        ready |= POLLOUT;
    pthread_mutex_lock(&item->socket->lock);
    if (item->socket->closing)
        ready = wanted | POLLHUP;
    msgt_leave(item->socket);
    return (short)ready;
}

int
skein_msgt_poll(struct skein_msgt_poll_item *items, size_t count, int timeout_ms)
{
    if (count > INT_MAX / 2)
        return -SKEIN_EINVALID;
    size_t fds_bytes = 2 * count * sizeof(struct pollfd), bytes = fds_bytes + count + 1;
    struct polling polling = {.fds = mem_try_alloc(bytes)};
    if (!polling.fds)
        return -SKEIN_ENOMEM;
    memset(polling.fds, 0, bytes);
    polling.entered = (bool *)polling.fds + fds_bytes;
    int rc = 0, ready_count = 0;
    size_t added = 0;
    for (; rc == 0 && added < count; added++)
        rc = add_item(&polling, &items[added], &polling.entered[added]);
    if (rc == 0 && poll(polling.fds, polling.fd_count, polling.has_closed ? 0 : timeout_ms) < 0)
        rc = -errno;
    const struct pollfd *at = polling.fds;
    for (size_t i = 0; i < added; i++) {
        items[i].revents = finish_item(&items[i], polling.entered[i], &at);
        ready_count += items[i].revents != 0;
    }
    mem_free(polling.fds);
    return rc < 0 ? rc : ready_count;
}
