/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/echo.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <netinet/in.h>
/* glibc's struct tcp_info lacks the newer fields. musl's has them, and needs no kernel headers. */
#if __has_include(<linux/tcp.h>)
#include <linux/tcp.h>
#else
#include <netinet/tcp.h>
#endif
#endif

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/backend/descriptor.h"
#include "core/backend/thread.h"
#include "skein/fiber.h"
#include "skein/group.h"
#include "skein/shard.h"

#define SOCKET_COUNT_MAX 512u
/* A peer that sends this much at once is not pinging, and is disconnected. */
#define FLOOD_BYTES 256
#define ALARM_BYTE 0xff

/* A message to the thread. It is shorter than PIPE_BUF, so it is written whole or not at all. */
struct handover {
    uint32_t key;
    int fd; /* -1 only wakes the thread */
};

struct echo {
    struct skein_scope fibers;
    bool has_thread;
    atomic_bool is_closing;
    _Atomic uint64_t alarm_ns; /* by thread_now_ns; 0: there was none */
    pthread_t thread;
    int pipe[2];
    /* These belong to the thread. The first entry is the pipe. */
    struct pollfd polled[1 + SOCKET_COUNT_MAX];
    uint32_t keys[1 + SOCKET_COUNT_MAX];
    uint32_t count;
};

static void
drop(struct echo *echo, uint32_t at)
{
    skein_assert(at > 0 && at < echo->count);
    close(echo->polled[at].fd);
    echo->count--;
    echo->polled[at] = echo->polled[echo->count];
    echo->keys[at] = echo->keys[echo->count];
}

static bool
send_now(int fd, const void *data, ssize_t count)
{
    return send(fd, data, (size_t)count, MSG_DONTWAIT | MSG_NOSIGNAL) == count;
}

static void
take_handovers(struct echo *echo)
{
    struct handover given;
    while (read(echo->pipe[0], &given, sizeof given) == sizeof given && given.fd >= 0) {
        for (uint32_t at = echo->count - 1; at > 0; at--)
            if (echo->keys[at] == given.key)
                drop(echo, at);
        if (echo->count > SOCKET_COUNT_MAX || !send_now(given.fd, "", 1)) {
            close(given.fd);
            continue;
        }
        echo->keys[echo->count] = given.key;
        echo->polled[echo->count++] = (struct pollfd){.fd = given.fd, .events = POLLIN};
    }
}

/* The thread has no backend, and never runs in the simulator. */
static uint64_t
thread_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

/* **Returns** whether the socket stays open. */
static bool
answer(struct echo *echo, int fd)
{
    uint8_t data[FLOOD_BYTES];
    ssize_t n = recv(fd, data, sizeof data, MSG_DONTWAIT);
    if (n < 0)
        return errno == EAGAIN || errno == EINTR;
    if (memchr(data, ALARM_BYTE, (size_t)n))
        atomic_store(&echo->alarm_ns, thread_now_ns());
    return n > 0 && n < FLOOD_BYTES && send_now(fd, data, n);
}

static void *
thread_main(void *arg)
{
    struct echo *echo = arg;
    while (!atomic_load(&echo->is_closing)) {
        int rc = poll(echo->polled, echo->count, -1);
        if (rc < 0 && errno == EINTR)
            continue;
        if (rc < 0)
            break;
        for (uint32_t at = echo->count - 1; at > 0; at--)
            if (echo->polled[at].revents && !answer(echo, echo->polled[at].fd))
                drop(echo, at);
        if (echo->polled[0].revents)
            take_handovers(echo);
    }
    /* An open socket that nobody answers would make this process look hung. */
    atomic_store(&echo->is_closing, true);
    while (echo->count > 1)
        drop(echo, 1);
    return NULL;
}

static bool
start_thread(struct echo *echo)
{
    if (echo->has_thread)
        return !atomic_load(&echo->is_closing);
    if (descriptor_pipe(echo->pipe, true) < 0)
        return false;
    echo->polled[0] = (struct pollfd){.fd = echo->pipe[0], .events = POLLIN};
    echo->count = 1;
    echo->has_thread = thread_start(&echo->thread, thread_main, echo) == 0;
    if (!echo->has_thread) {
        close(echo->pipe[0]);
        close(echo->pipe[1]);
    }
    return echo->has_thread;
}

static void
fiber_main(void *arg)
{
    int handle = (int)(intptr_t)arg;
    uint8_t data[FLOOD_BYTES] = {0};
    ssize_t n = 1;
    while (n > 0 && n < FLOOD_BYTES && skein_socket_send(handle, data, (size_t)n, SKEIN_NEVER) == 0)
        n = skein_socket_recv(handle, data, sizeof data, SKEIN_NEVER);
    skein_close(handle);
}

struct echo *
echo_open(void)
{
    struct echo *echo = mem_zalloc(sizeof *echo);
    skein_scope_init(&echo->fibers);
    return echo;
}

void
echo_adopt(struct echo *echo, uint32_t key, int handle)
{
    const struct handover given = {key, handle};
    uint8_t early;
    bool is_adopted;
    if (skein_shard_backend()->ops->virtual_time)
        is_adopted = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &echo->fibers, "echo", fiber_main,
                                    (void *)(intptr_t)handle, SKEIN_STACK_SMALL) == 0;
    else
        is_adopted = skein_socket_release(handle, &early, 1) == 0 && start_thread(echo) &&
                     write(echo->pipe[1], &given, sizeof given) == sizeof given;
    if (!is_adopted)
        skein_close(handle);
}

void
echo_close(struct echo *echo)
{
    struct handover given = {.fd = -1};
    skein_scope_cancel(&echo->fibers);
    skein_scope_join(&echo->fibers);
    if (echo->has_thread) {
        atomic_store(&echo->is_closing, true);
        (void)!write(echo->pipe[1], &given, sizeof given); /* a full pipe wakes it too */
        pthread_join(echo->thread, NULL);
        while (read(echo->pipe[0], &given, sizeof given) == sizeof given && given.fd >= 0)
            close(given.fd);
        close(echo->pipe[0]);
        close(echo->pipe[1]);
    }
    mem_free(echo);
}

void
echo_send_alarm(int handle)
{
    if (!skein_shard_backend()->ops->virtual_time)
        (void)send_now(handle, &(uint8_t){ALARM_BYTE}, 1);
}

uint64_t
echo_alarm_age_ns(const struct echo *echo)
{
    uint64_t alarm_ns = atomic_load(&echo->alarm_ns);
    return alarm_ns == 0 ? UINT64_MAX : amount_less(thread_now_ns(), alarm_ns);
}

/* Retransmissions alone would mislead, because a paused peer acknowledges late and so causes
 * needless ones. The peer reports those (RFC 2883). Its own losses arrive here as gaps. */
uint32_t
echo_loss_count(int handle)
{
#ifdef __linux__
    struct tcp_info info = {0};
    socklen_t bytes = sizeof info;
    if (!skein_shard_backend()->ops->virtual_time &&
        getsockopt(handle, IPPROTO_TCP, TCP_INFO, &info, &bytes) == 0 &&
        bytes > offsetof(struct tcp_info, tcpi_rcv_ooopack) && (info.tcpi_options & TCPI_OPT_SACK))
        return (uint32_t)amount_less(info.tcpi_total_retrans, info.tcpi_dsack_dups) +
               info.tcpi_rcv_ooopack;
#endif
    return 0;
}
