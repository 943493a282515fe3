/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_KQUEUE_EVENT_H
#define TESTS_KQUEUE_EVENT_H

/*
 * A model of kqueue on Linux, with which tools/portable runs the kqueue backend. Debian has no
 * libkqueue. It covers EVFILT_READ and EVFILT_WRITE with EV_ADD | EV_CLEAR and EV_DELETE, and
 * aborts on anything else. It checks our use of the interface, not any BSD kernel's behavior.
 *
 * The two filters of a descriptor are independent, so each has an epoll instance of its own. The
 * queue is a third one, which holds those two.
 */

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define EVFILT_READ (-1)
#define EVFILT_WRITE (-2)
#define EV_ADD 0x0001
#define EV_DELETE 0x0002
#define EV_CLEAR 0x0020
#define EV_ERROR 0x4000
#define EV_EOF 0x8000

struct kevent {
    uintptr_t ident;
    short filter;
    unsigned short flags;
    unsigned fflags;
    int64_t data;
    void *udata;
};

#define EV_SET(event, a, b, c, d, e, f) (*(event) = (struct kevent){(uintptr_t)(a), b, c, d, e, f})

#define MODEL_QUEUE_MAX 65536
#define MODEL_EVENTS_MAX 256
static int model_filters[MODEL_QUEUE_MAX][2];

static inline int
kqueue(void)
{
    int queue = epoll_create1(0);
    if (queue >= MODEL_QUEUE_MAX)
        abort();
    for (int i = 0; i < 2 && queue >= 0; i++) {
        int filter = model_filters[queue][i] = epoll_create1(EPOLL_CLOEXEC);
        if (filter < 0 ||
            epoll_ctl(queue, EPOLL_CTL_ADD, filter, &(struct epoll_event){.events = EPOLLIN}) < 0)
            return -1;
    }
    return queue;
}

/* The backend closes nothing but its queue. Tests count descriptors, so the filters go with it. */
static inline int
model_close(int queue)
{
    close(model_filters[queue][0]);
    close(model_filters[queue][1]);
    return close(queue);
}
#define close(queue) model_close(queue)

static inline int
model_change(int queue, const struct kevent *change)
{
    int fd = (int)change->ident, writes = change->filter == EVFILT_WRITE;
    struct epoll_event event = {EPOLLET | (writes ? EPOLLOUT : EPOLLIN | EPOLLRDHUP), {.fd = fd}};
    struct stat st;
    if (change->flags == EV_DELETE)
        return epoll_ctl(model_filters[queue][writes], EPOLL_CTL_DEL, fd, NULL);
    if (change->flags != (EV_ADD | EV_CLEAR) || (!writes && change->filter != EVFILT_READ))
        abort();
    /* The BSDs may refuse the direction that an end of a pipe does not have. */
    if (fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode) &&
        (fcntl(fd, F_GETFL) & O_ACCMODE) == (writes ? O_RDONLY : O_WRONLY)) {
        errno = EINVAL;
        return -1;
    }
    return epoll_ctl(model_filters[queue][writes], EPOLL_CTL_ADD, fd, &event);
}

static inline int
kevent(int queue, const struct kevent *changes, int change_count, struct kevent *out_events,
       int event_count_max, const struct timespec *timeout)
{
    struct epoll_event ready[MODEL_EVENTS_MAX];
    for (int i = 0; i < change_count; i++)
        if (model_change(queue, &changes[i]) < 0)
            return -1;
    if (event_count_max == 0)
        return 0;
    if (event_count_max < 2 || event_count_max > MODEL_EVENTS_MAX)
        abort();
    int ms = timeout ? (int)(timeout->tv_sec * 1000 + (timeout->tv_nsec + 999999) / 1000000) : -1;
    if (epoll_wait(queue, ready, 2, ms) < 0)
        return -1;
    int count = 0;
    for (int writes = 0; writes < 2; writes++) {
        int n = epoll_wait(model_filters[queue][writes], ready, event_count_max / 2, 0);
        for (int i = 0; i < n; i++)
            EV_SET(&out_events[count++], ready[i].data.fd, writes ? EVFILT_WRITE : EVFILT_READ,
                   ready[i].events & (EPOLLHUP | EPOLLRDHUP) ? EV_EOF : 0, 0, 0, NULL);
    }
    return count;
}

#endif
