/* SPDX-License-Identifier: Apache-2.0 */
/* The descriptors that show whether a socket is ready, and waiting for several of them. */
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/units.h"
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
    if (event == POLLIN)
        msgt_inbox_on_export(socket);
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
        if (item->events & POLLIN) {
            rc = add_lamp(polling, socket, &socket->in.lamp);
            msgt_inbox_on_poll(socket);
        }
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
check_item(const struct skein_msgt_poll_item *item, bool entered, const struct pollfd **at)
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
    if ((ready & POLLIN) && !msgt_inbox_claim(item->socket))
        ready &= ~POLLIN;
    if (item->socket->closing)
        ready = wanted | POLLHUP;
    pthread_mutex_unlock(&item->socket->lock);
    return (short)ready;
}

/* Polls again for the rest of the time if the only messages have turned out to be expired.
 * **Returns** as skein_msgt_poll. */
static int
await_items(const struct polling *polling, struct skein_msgt_poll_item *items, size_t count,
            int timeout_ms)
{
    uint64_t deadline_ns = timeout_ms > 0 ? condition_deadline(timeout_ms) : 0;
    for (;;) {
        int lit_count = poll(polling->fds, polling->fd_count, timeout_ms), ready_count = 0;
        if (lit_count < 0)
            return -errno;
        const struct pollfd *at = polling->fds;
        for (size_t i = 0; i < count; i++) {
            items[i].revents = check_item(&items[i], polling->entered[i], &at);
            ready_count += items[i].revents != 0;
        }
        if (ready_count > 0 || lit_count == 0 || timeout_ms == 0)
            return ready_count;
        if (timeout_ms > 0) {
            uint64_t now_ns = condition_deadline(0);
            timeout_ms =
                now_ns < deadline_ns ? (int)((deadline_ns - now_ns + MS_NS - 1) / MS_NS) : 0;
        }
    }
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

    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count; i++) {
        items[i].revents = 0;
        rc = add_item(&polling, &items[i], &polling.entered[i]);
    }
    if (rc == 0)
        rc = await_items(&polling, items, count, polling.has_closed ? 0 : timeout_ms);
    for (size_t i = 0; i < count; i++) {
        if (!polling.entered[i])
            continue;
        pthread_mutex_lock(&items[i].socket->lock);
        msgt_leave(items[i].socket);
    }
    mem_free(polling.fds);
    return rc;
}
