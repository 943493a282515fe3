/* SPDX-License-Identifier: Apache-2.0 */
/* A proxy for threads runs on the background shard. The receive pumps of its sockets take no
 * messages meanwhile. */
#include "base/usage.h"
#include "msg/socket.h"
#include "msg/thread/socket.h"

struct arguments {
    struct skein_msgt *sockets[3]; /* front, back, and capture or NULL */
    uint64_t deadline_ns;
};

/* **Returns** false if the socket is already in a proxy, or if the threads' inbox has messages,
 * which the proxy would skip. */
static bool
set_proxied(struct skein_msgt *socket, bool proxied)
{
    pthread_mutex_lock(&socket->lock);
    bool possible = !proxied || (!socket->window.proxied && !socket->in.queue.first);
    if (possible) {
        socket->window.proxied = proxied;
        socket->window.open = false;
    }
    pthread_mutex_unlock(&socket->lock);
    skein_wake_all(&socket->in.wake);
    if (socket->core) {
        socket->core->pool.is_pumped = !socket->window.proxied;
        skein_wake_all(&socket->core->inbox.readable);
    }
    return possible;
}

static int
do_proxy(struct skein_msgt *front, void *arg)
{
    struct arguments *a = arg;
    struct skein_msgt *back = a->sockets[1], *capture = a->sockets[2];
    if (!back->core || (capture && !capture->core))
        return -SKEIN_ECLOSED;
    if (!set_proxied(front, true))
        return -SKEIN_EBUSY;
    int rc = -SKEIN_EBUSY;
    if (back == front || set_proxied(back, true)) {
        /* A signal cancels this fiber, and the program usually calls again after -EINTR. */
        rc = msg_proxy_run(front->core, back->core, capture ? capture->core : NULL, true,
                           a->deadline_ns);
        set_proxied(back, false);
    }
    set_proxied(front, false);
    return rc;
}

int
skein_msgt_proxy(struct skein_msgt *front, struct skein_msgt *back, struct skein_msgt *capture,
                 int timeout_ms)
{
    OBJECT_CHECK(front);
    OBJECT_CHECK(back);
    OBJECT_CHECK_OR_NULL(capture);
    struct arguments a = {{front, back, capture}, condition_deadline(timeout_ms)};
    size_t count = capture ? 3 : 2, entered = 0;
    for (; entered < count && msgt_enter(a.sockets[entered]); entered++)
        pthread_mutex_unlock(&a.sockets[entered]->lock);
    int rc = entered == count ? msgt_run(front, do_proxy, &a) : -SKEIN_ECLOSED;
    while (entered-- > 0) {
        pthread_mutex_lock(&a.sockets[entered]->lock);
        msgt_leave(a.sockets[entered]);
    }
    return rc;
}
