/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a socket that threads share: opening, counting the calls inside it, closing. */
#include "msg/thread/socket.h"

#include <sched.h>
#include <stdio.h>
#include <time.h>

#include "base/mem.h"
#include "msg/socket.h"

#define SECOND_NS UINT64_C(1000000000)

uint64_t
msgt_deadline(int timeout_ms)
{
    if (timeout_ms < 0)
        return SKEIN_NEVER;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec +
           (uint64_t)timeout_ms * 1000000;
}

int
msgt_wait(struct skein_msgt *socket, pthread_cond_t *condition, uint64_t deadline_ns)
{
    if (deadline_ns == SKEIN_NEVER)
        return -pthread_cond_wait(condition, &socket->lock);
    uint64_t now_ns = msgt_deadline(0);
    if (deadline_ns <= now_ns)
        return -SKEIN_ETIMEDOUT;
#ifdef __APPLE__ /* its conditions have no monotonic clock */
    uint64_t left_ns = deadline_ns - now_ns;
    struct timespec left = {(time_t)(left_ns / SECOND_NS), (long)(left_ns % SECOND_NS)};
    pthread_cond_timedwait_relative_np(condition, &socket->lock, &left);
#else
    struct timespec until = {(time_t)(deadline_ns / SECOND_NS), (long)(deadline_ns % SECOND_NS)};
    pthread_cond_timedwait(condition, &socket->lock, &until);
#endif
    return 0;
}

bool
msgt_enter(struct skein_msgt *socket)
{
    if (background_inherited(socket->background))
        return false;
    pthread_mutex_lock(&socket->lock);
    if (socket->closing) {
        pthread_mutex_unlock(&socket->lock);
        return false;
    }
    socket->call_count++;
    return true;
}

void
msgt_leave(struct skein_msgt *socket)
{
    if (--socket->call_count == 0 && socket->closing)
        pthread_cond_broadcast(&socket->calls_ended);
    pthread_mutex_unlock(&socket->lock);
}

struct opening {
    struct skein_msgt *socket;
    const struct skein_msg_options *options;
    char *why;
};

static int64_t
open_on_shard(void *arg)
{
    struct opening *opening = arg;
    struct skein_msgt *socket = opening->socket;
    int rc = skein_msg_open(&socket->core, socket->pattern, opening->options, opening->why);
    if (rc < 0)
        return rc;
    socket->message_bytes_max = socket->core->options.message_bytes_max;
    socket->linger_ns = socket->core->options.linger_ns;
    if ((rc = msgt_pumps_start(socket)) < 0) {
        msgt_pumps_stop(socket);
        skein_msg_close(socket->core, SKEIN_MSG_NOW, NULL);
    }
    return rc;
}

static struct skein_msgt *
socket_new(enum skein_msg_pattern pattern)
{
    struct skein_msgt *socket = mem_zalloc(sizeof(*socket));
    socket->pattern = pattern;
    socket->out.asleep = true;
    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
#ifndef __APPLE__
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
#endif
    pthread_cond_init(&socket->out.changed, &monotonic);
    pthread_cond_init(&socket->in.changed, &monotonic);
    pthread_cond_init(&socket->calls_ended, &monotonic);
    pthread_condattr_destroy(&monotonic);
    pthread_mutex_init(&socket->lock, NULL);
    return socket;
}

static void
socket_free(struct skein_msgt *socket)
{
    if (socket->background)
        background_release(socket->background);
    pthread_cond_destroy(&socket->out.changed);
    pthread_cond_destroy(&socket->in.changed);
    pthread_cond_destroy(&socket->calls_ended);
    pthread_mutex_destroy(&socket->lock);
    mem_free(socket);
}

int
skein_msgt_open(struct skein_msgt **out_socket, enum skein_msg_pattern pattern,
                const struct skein_msg_options *options, char out_why[SKEIN_MSG_WHY_BYTES])
{
    char why[SKEIN_MSG_WHY_BYTES] = "";
    struct skein_msgt *socket = NULL;
    int rc = -SKEIN_EINVALID;
    if (skein_shard_current()) {
        snprintf(why, sizeof(why), "skein_msgt_open would block this shard; use skein_msg_open");
    } else {
        socket = socket_new(pattern);
        rc = background_acquire(&socket->background, why);
        if (rc == 0)
            rc = background_call(socket->background, open_on_shard,
                                 &(struct opening){socket, options, why});
        if (rc < 0)
            socket_free(socket);
    }
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_MSG_WHY_BYTES, "%s", why[0] ? why : skein_error_text(rc));
    *out_socket = rc < 0 ? NULL : socket;
    return rc;
}

struct closing {
    struct skein_msgt *socket;
    uint64_t deadline_ns;
    struct skein_msg_close_report report;
    int result;
};

static int64_t
close_on_shard(void *arg)
{
    struct closing *closing = arg;
    struct skein_msgt *socket = closing->socket;
    struct skein_msg_close_report *report = &closing->report;
    msgt_pumps_stop(socket);

    pthread_mutex_lock(&socket->lock);
    size_t unsent = handoff_deinit(&socket->out.queue) + handoff_deinit(&socket->out.in_hand);
    size_t unread = handoff_deinit(&socket->in.queue) + handoff_deinit(&socket->in.in_hand);
    socket->out.asleep = true; /* ends msgt_drain */
    pthread_cond_broadcast(&socket->out.changed);
    pthread_mutex_unlock(&socket->lock);

    struct skein_msg_socket *core = socket->core;
    socket->core = NULL;
    closing->result = skein_msg_close(core, closing->deadline_ns, report);
    msgt_stats_adjust(socket, &report->stats);
    report->stats.traffic.sent_count += unsent;
    report->stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED] += unsent;
    report->unsent_count += unsent;
    report->unread_count += unread;
    if (unsent > 0)
        closing->result = -SKEIN_ETIMEDOUT;
    return 0;
}

/* Closing cannot fail, so it waits while the shard has no room for another call. */
static void
call_surely(struct skein_msgt *socket, int64_t (*fn)(void *arg), void *arg)
{
    while (background_call(socket->background, fn, arg) < 0)
        sched_yield();
}

int
skein_msgt_shutdown(struct skein_msgt *socket, int timeout_ms,
                    struct skein_msg_close_report *out_report)
{
    struct closing closing = {socket, msgt_deadline(timeout_ms), .result = -SKEIN_ECLOSED};
    uint64_t now_ns = msgt_deadline(0);
    if (closing.deadline_ns > now_ns && closing.deadline_ns - now_ns > socket->linger_ns)
        closing.deadline_ns = now_ns + socket->linger_ns;
    if (msgt_enter(socket)) {
        socket->closing = true;
        pthread_cond_broadcast(&socket->out.changed);
        pthread_cond_broadcast(&socket->in.changed);
        msgt_drain(socket, closing.deadline_ns);
        pthread_mutex_unlock(&socket->lock);
        call_surely(socket, close_on_shard, &closing);
        pthread_mutex_lock(&socket->lock);
        msgt_leave(socket);
    }
    if (out_report)
        *out_report = closing.report;
    return closing.result;
}

static int64_t
nothing(void *arg)
{
    return 0;
}

int
skein_msgt_close(struct skein_msgt *socket)
{
    /* A fork's copy may have been made in the middle of a change, so it is left alone. */
    if (!socket || background_inherited(socket->background))
        return 0;
    int rc = skein_msgt_shutdown(socket, -1, NULL);
    pthread_mutex_lock(&socket->lock);
    while (socket->call_count > 0)
        pthread_cond_wait(&socket->calls_ended, &socket->lock);
    pthread_mutex_unlock(&socket->lock);
    call_surely(socket, nothing, NULL); /* the last posts, which point into the socket, have run */
    socket_free(socket);
    return rc == -SKEIN_ECLOSED ? 0 : rc;
}
