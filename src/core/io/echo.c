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
#include "base/wire.h"
#include "core/backend.h"
#include "core/backend/descriptor.h"
#include "core/backend/thread.h"
#include "skein/fiber.h"
#include "skein/group.h"
#include "skein/shard.h"

#define SOCKET_COUNT_MAX 512u
/*
 * The size of one receive. An unauthenticated peer that fills it is flooding, and is disconnected.
 */
#define FLOOD_BYTES 256
#define ANSWERS_BYTES (FLOOD_BYTES + ECHO_SEALED_BYTES)
#define ALARM_BYTE 0xff

/* The answering side of one connection. */
struct responder {
    uint32_t key;
    int handle; /* -1 in a message that only tells the thread to close the key's socket */
    struct echo_seal seal;
    uint64_t answered_count;
    struct echo_record arriving; /* the bytes of the next record that have arrived so far */
    bool has_alarmed;
};
/*
 * The thread gets responders through a pipe. A write of up to PIPE_BUF bytes to a pipe is atomic.
 */
_Static_assert(sizeof(struct responder) <= 512, "the least PIPE_BUF");

struct echo {
    struct skein_scope fibers;
    bool has_thread;
    atomic_bool is_closing;
    _Atomic uint64_t alarm_ns; /* when the last alarm arrived, by thread_now_ns, or 0 */
    pthread_t thread;
    int pipe[2];
    /* These belong to the thread. The first entry is the pipe. */
    struct pollfd polled[1 + SOCKET_COUNT_MAX];
    struct responder responders[1 + SOCKET_COUNT_MAX];
    uint32_t count;
};

/* ---- records ---- */

size_t
echo_record_bytes(const struct echo_seal *seal)
{
    return seal->mac ? ECHO_SEALED_BYTES : 1;
}

struct echo_record
echo_record(const struct echo_seal *seal, enum echo_kind kind, uint64_t number)
{
    struct echo_record record = {.count = echo_record_bytes(seal)};
    uint8_t text[9] = {(uint8_t)kind}, mac[ECHO_MAC_BYTES];
    if (!seal->mac) {
        record.bytes[0] = kind == ECHO_ALARM ? ALARM_BYTE : 0;
        return record;
    }
    wire_store(text + 1, number, 8);
    seal->mac(seal->secret, sizeof seal->secret, text, sizeof text, mac);
    memcpy(record.bytes, mac, record.count);
    return record;
}

bool
echo_record_equal(const struct echo_record *a, const struct echo_record *b)
{
    volatile uint8_t difference = 0;
    skein_assert(a->count == b->count);
    for (size_t i = 0; i < a->count; i++)
        difference |= a->bytes[i] ^ b->bytes[i];
    return difference == 0;
}

static bool
has_arrived(const struct responder *responder, enum echo_kind kind, uint64_t number)
{
    const struct echo_record expected = echo_record(&responder->seal, kind, number);
    return echo_record_equal(&responder->arriving, &expected);
}

/*
 * Writes the answers to the records in @data.
 * **Returns** their length, or -1 if the connection must be closed.
 */
static ssize_t
respond(struct responder *responder, const uint8_t *data, size_t count,
        uint8_t out_answers[ANSWERS_BYTES])
{
    struct echo_record *arriving = &responder->arriving;
    size_t length = 0;
    skein_assert(count <= FLOOD_BYTES);
    if (count == 0 || (count == FLOOD_BYTES && !responder->seal.mac))
        return -1;
    for (size_t i = 0; i < count; i++) {
        arriving->bytes[arriving->count++] = data[i];
        if (arriving->count < echo_record_bytes(&responder->seal))
            continue;
        if (has_arrived(responder, ECHO_PING, responder->answered_count)) {
            const struct echo_record answer =
                echo_record(&responder->seal, ECHO_ANSWER, responder->answered_count++);
            memcpy(out_answers + length, answer.bytes, answer.count);
            length += answer.count;
        } else if (!responder->has_alarmed && has_arrived(responder, ECHO_ALARM, 0)) {
            responder->has_alarmed = true;
        } else {
            return -1;
        }
        arriving->count = 0;
    }
    return (ssize_t)length;
}

/* ---- the thread ---- */

static void
drop(struct echo *echo, uint32_t at)
{
    skein_assert(at > 0 && at < echo->count);
    close(echo->polled[at].fd);
    echo->count--;
    echo->polled[at] = echo->polled[echo->count];
    echo->responders[at] = echo->responders[echo->count];
}

static bool
send_now(int fd, const void *data, ssize_t count)
{
    return send(fd, data, (size_t)count, MSG_DONTWAIT | MSG_NOSIGNAL) == count;
}

static void
take_handovers(struct echo *echo)
{
    struct responder given;
    while (read(echo->pipe[0], &given, sizeof given) == sizeof given) {
        for (uint32_t at = echo->count - 1; at > 0; at--)
            if (echo->responders[at].key == given.key)
                drop(echo, at);
        if (given.handle < 0)
            continue;
        if (echo->count > SOCKET_COUNT_MAX || !send_now(given.handle, "", 1)) {
            close(given.handle);
            continue;
        }
        echo->responders[echo->count] = given;
        echo->polled[echo->count++] = (struct pollfd){.fd = given.handle, .events = POLLIN};
    }
}

/* Reads the clock directly, because the thread has no backend and never runs in the simulator. */
static uint64_t
thread_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

/* Answers the pings that have arrived on one socket. **Returns** whether the socket stays open. */
static bool
answer(struct echo *echo, struct responder *responder)
{
    uint8_t data[FLOOD_BYTES], answers[ANSWERS_BYTES];
    bool had_alarmed = responder->has_alarmed;
    ssize_t n = recv(responder->handle, data, sizeof data, MSG_DONTWAIT);
    if (n < 0)
        return errno == EAGAIN || errno == EINTR;
    n = respond(responder, data, (size_t)n, answers);
    if (responder->has_alarmed && !had_alarmed)
        atomic_store(&echo->alarm_ns, thread_now_ns());
    return n == 0 || (n > 0 && send_now(responder->handle, answers, n));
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
            if (echo->polled[at].revents && !answer(echo, &echo->responders[at]))
                drop(echo, at);
        if (echo->polled[0].revents)
            take_handovers(echo);
    }
    /*
     * Close all sockets, because an open socket on which nobody answers would make this process
     * look hung.
     */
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
    struct responder *responder = arg;
    uint8_t data[FLOOD_BYTES], answers[ANSWERS_BYTES] = {0};
    ssize_t n = 1;
    while (n >= 0 && skein_socket_send(responder->handle, answers, (size_t)n, SKEIN_NEVER) == 0) {
        n = skein_socket_recv(responder->handle, data, sizeof data, SKEIN_NEVER);
        n = n < 0 ? n : respond(responder, data, (size_t)n, answers);
    }
    skein_close(responder->handle);
    mem_free(responder);
}

static bool
start_fiber(struct echo *echo, const struct responder *given)
{
    struct responder *responder = mem_alloc(sizeof *responder);
    *responder = *given;
    if (skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &echo->fibers, "echo", fiber_main, responder,
                       given->seal.mac ? SKEIN_STACK_LARGE : SKEIN_STACK_SMALL) == 0)
        return true;
    mem_free(responder);
    return false;
}

/* ---- the owner ---- */

struct echo *
echo_open(void)
{
    struct echo *echo = mem_zalloc(sizeof *echo);
    skein_scope_init(&echo->fibers);
    return echo;
}

void
echo_adopt(struct echo *echo, uint32_t key, int handle, const struct echo_seal *seal)
{
    const struct responder given = {key, handle, *seal};
    uint8_t early;
    bool is_adopted;
    if (skein_shard_backend()->ops->virtual_time)
        is_adopted = start_fiber(echo, &given);
    else
        is_adopted = skein_socket_release(handle, &early, 1) == 0 && start_thread(echo) &&
                     write(echo->pipe[1], &given, sizeof given) == sizeof given;
    if (!is_adopted)
        skein_close(handle);
}

void
echo_drop(struct echo *echo, uint32_t key)
{
    const struct responder given = {key, -1};
    if (echo->has_thread)
        (void)!write(echo->pipe[1], &given, sizeof given);
}

void
echo_close(struct echo *echo)
{
    struct responder given;
    skein_scope_cancel(&echo->fibers);
    skein_scope_join(&echo->fibers);
    if (echo->has_thread) {
        atomic_store(&echo->is_closing, true);
        echo_drop(echo, 0); /* wakes the thread; if the pipe is full, it wakes anyway */
        pthread_join(echo->thread, NULL);
        while (read(echo->pipe[0], &given, sizeof given) == sizeof given)
            if (given.handle >= 0)
                close(given.handle);
        close(echo->pipe[0]);
        close(echo->pipe[1]);
    }
    mem_free(echo);
}

void
echo_send_alarm(int handle, const struct echo_record *alarm)
{
    if (!skein_shard_backend()->ops->virtual_time)
        (void)send_now(handle, alarm->bytes, (ssize_t)alarm->count);
}

uint64_t
echo_alarm_age_ns(const struct echo *echo)
{
    uint64_t alarm_ns = atomic_load(&echo->alarm_ns);
    return alarm_ns == 0 ? UINT64_MAX : amount_less(thread_now_ns(), alarm_ns);
}

/*
 * Estimates losses from TCP's counters. Retransmissions alone would mislead, because a paused peer
 * acknowledges late and so causes spurious retransmissions. Those are subtracted, using the peer's
 * reports of duplicates (RFC 2883). Packets that arrived out of order are added, because they
 * reveal losses in the other direction.
 */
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
