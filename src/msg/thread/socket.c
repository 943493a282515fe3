/* SPDX-License-Identifier: Apache-2.0 */
/* A socket that threads share: opening it, counting the calls in progress, and closing it. */
#include "msg/thread/socket.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "obs/log.h"
#include "core/backend.h"
#include "base/usage.h"
#include "msg/peer/neighbour.h"
#include "msg/socket.h"
#include "skein/unstable/msg_thread.h"

static bool
is_simulated(void)
{
    return skein_shard_current() && skein_shard_backend()->ops->virtual_time;
}

bool
msgt_refuses_shard(void)
{
    if (!is_simulated())
        return false;
    obs_log(OBS_ERROR, "sim", "a socket for threads cannot be simulated",
            "fix=\"use skein_msg_open\"");
    return true;
}

/* Releases the lock while posting, because posting can wait for the shard, which may need the
 * lock. */
void
msgt_post(struct skein_msgt *socket, void (*fn)(void *arg), void *arg)
{
    pthread_mutex_unlock(&socket->lock);
    background_post(socket->background, fn, arg);
    pthread_mutex_lock(&socket->lock);
}

static void
wake_pump(void *arg)
{
    skein_wake_all(&((struct msgt_pump *)arg)->wake);
}

void
msgt_pump_wake(struct skein_msgt *socket, struct msgt_pump *pump)
{
    pump->asleep = false;
    msgt_post(socket, wake_pump, pump);
}

/* ---- opening ---- */

static int
pumps_start(struct skein_msgt *socket)
{
    struct skein_scope *pumps = &socket->pumps;
    skein_scope_init(pumps);
    skein_waitq_init(&socket->out.wake);
    skein_waitq_init(&socket->in.wake);
    skein_waitq_init(&socket->drained);
    int rc = 0;
    if (!msgt_is_one_of(socket, MSGT_SILENT))
        rc = skein_spawn(pumps, "msg send pump", msgt_send_pump, socket, SKEIN_STACK_LARGE);
    if (rc == 0 && !msgt_is_one_of(socket, MSGT_DEAF))
        rc = skein_spawn(pumps, "msg recv pump", msgt_receive_pump, socket, SKEIN_STACK_LARGE);
    return rc;
}

static void
pumps_stop(struct skein_msgt *socket)
{
    skein_scope_cancel(&socket->pumps);
    skein_scope_join(&socket->pumps);
}

static void
on_error(void *arg, const char *text)
{
    struct skein_msgt *socket = arg;
    pthread_mutex_lock(&socket->lock);
    snprintf(socket->last_error, sizeof(socket->last_error), "%s", text);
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
    if (socket->core->options.on_event || socket->core->options.authorize)
        background_note_callback(socket->background);
    socket->core->on_error = on_error;
    socket->core->on_error_arg = socket;
    socket->core->pool.is_pumped = true;
    msg_neighbour_watch(socket->core, &socket->window.total_count);
    socket->core->filters.catch_up = msgt_subscriptions_apply;
    socket->core->filters.catch_up_arg = socket;
    socket->has_prefix_topics = socket->core->options.prefix_topics;
    socket->raw = socket->core->options.raw;
    socket->window.conflates = socket->core->inbox.common.conflates;
    if ((rc = pumps_start(socket)) < 0) {
        pumps_stop(socket);
        skein_msg_close(socket->core, SKEIN_MSG_NOW, NULL);
        return rc;
    }
    list_push_back(background_sockets(socket->background), &socket->link);
    return 0;
}

static struct skein_msgt *
socket_new(enum skein_msg_pattern pattern)
{
    struct skein_msgt *socket = mem_zalloc(sizeof(*socket));
    OBJECT_OPEN(socket);
    socket->pattern = pattern;
    socket->out.asleep = true;
    socket->window.caught_up = true;
    list_init(&socket->spills.list);
    condition_init(&socket->out.changed);
    condition_init(&socket->in.changed);
    condition_init(&socket->calls_ended);
    pthread_mutex_init(&socket->lock, NULL);
    return socket;
}

static void
lamp_close(struct msgt_lamp *lamp)
{
    if (lamp->exists)
        wakeup_close(&lamp->wakeup);
    lamp->exists = false;
}

static int64_t
nothing(void *arg)
{
    return 0;
}

/* The caller holds the lock, and no other call is in progress. This releases the lock. */
static void
retire(struct skein_msgt *socket)
{
    struct background *background = socket->retired ? NULL : socket->background;
    socket->retired = true;
    lamp_close(&socket->in.lamp);
    lamp_close(&socket->out.lamp);
    pthread_mutex_unlock(&socket->lock);
    if (!background)
        return;
    /* Posts run in order, so after this empty call no pending post refers to the socket. */
    background_call_surely(background, nothing, NULL);
    background_leave(background);
}

static void
socket_free(struct skein_msgt *socket)
{
    if (socket->background)
        background_release(socket->background);
    condition_deinit(&socket->out.changed);
    condition_deinit(&socket->in.changed);
    condition_deinit(&socket->calls_ended);
    pthread_mutex_destroy(&socket->lock);
    OBJECT_CLOSE(socket);
    mem_free(socket);
}

int
skein_msgt_open(struct skein_msgt **out_socket, enum skein_msg_pattern pattern,
                const struct skein_msg_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(msg_options, options, out_why);
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_msgt *socket = NULL;
    int rc = -SKEIN_EINVALID;
    if (is_simulated()) {
        snprintf(why, sizeof(why), "a socket for threads cannot be simulated; use skein_msg_open");
    } else if (skein_shard_current()) {
        snprintf(why, sizeof(why), "skein_msgt_open would block this shard; use skein_msg_open");
    } else {
        socket = socket_new(pattern);
        rc = background_acquire(&socket->background, why);
        if (rc == 0)
            rc = background_call(socket->background, open_on_shard,
                                 &(struct opening){socket, options, why});
        if (rc < 0 && socket->background)
            background_leave(socket->background);
        if (rc < 0)
            socket_free(socket);
    }
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why[0] ? why : skein_error_text(rc));
    *out_socket = rc < 0 ? NULL : socket;
    return rc;
}

/* ---- closing ---- */

int
msgt_close_on_shard(struct skein_msgt *socket, uint64_t deadline_ns)
{
    struct skein_msg_close_report *report = &socket->close.report;
    struct skein_msg_socket *core = socket->core;
    char name[sizeof(core->name)];
    memcpy(name, core->name, sizeof(name));
    socket->close.core = core;
    socket->close.fiber = skein_fiber_self();
    uint64_t until_ns;
    while ((until_ns = msg_linger_next(core, &core->linger, deadline_ns)) &&
           msgt_drain(socket, until_ns) == -SKEIN_ETIMEDOUT)
        continue;
    pumps_stop(socket);

    pthread_mutex_lock(&socket->lock);
    size_t unsent = msgt_outbox_discard(socket);
    size_t unread = msgt_inbox_discard(socket);
    pthread_mutex_unlock(&socket->lock);

    socket->core = NULL;
    skein_wake_all(&socket->drained);
    int rc = skein_msg_close(core, deadline_ns, report);
    socket->close.core = NULL;
    socket->close.fiber = NULL;
    report->stats.traffic.sent_count += unsent;
    report->stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED] += unsent;
    report->unsent_count += unsent;
    report->unread_count += unread;
    if (socket->is_exiting)
        msgt_exit_on_closed(socket, name);
    else
        list_remove(&socket->link);
    return unsent > 0 ? -SKEIN_ETIMEDOUT : rc;
}

static int
close_on_shard(struct skein_msgt *socket, void *arg)
{
    return msgt_close_on_shard(socket, socket->close.deadline_ns);
}

static void
closing_begin(struct skein_msgt *socket, uint64_t deadline_ns)
{
    socket->closing = true;
    socket->close.deadline_ns = deadline_ns;
    condition_broadcast(&socket->out.changed);
    condition_broadcast(&socket->in.changed);
    msgt_lamps_update(socket);
    msgt_job_start(&socket->close.job, socket, close_on_shard, NULL);
}

/* **Returns** the result of closing; -EINTR while it goes on. */
static int
closing_await(struct skein_msgt *socket, uint64_t deadline_ns)
{
    struct msgt_job *job = &socket->close.job;
    for (;;) {
        socket->close.unattended = false;
        if (msgt_job_wait(job, deadline_ns) == -EINTR) {
            socket->close.unattended = true;
            return -EINTR;
        }
        int rc = msgt_job_end(job);
        if (!socket->core)
            return rc;
        /* The job could not get a fiber. Start it again, because closing must not fail. */
        msgt_job_start(job, socket, close_on_shard, NULL);
    }
}

int
skein_msgt_shutdown(struct skein_msgt *socket, int timeout_ms,
                    struct skein_msg_close_report *out_report)
{
    OBJECT_CHECK(socket);
    uint64_t deadline_ns = condition_deadline(timeout_ms);
    int rc = -SKEIN_ECLOSED;
    if (out_report)
        *out_report = (struct skein_msg_close_report){0};
    if (msgt_may_wait() < 0)
        return -EDEADLK;
    if (!msgt_enter_anyway(socket))
        return rc;
    if (!socket->closing) {
        closing_begin(socket, deadline_ns);
        rc = closing_await(socket, SKEIN_NEVER);
    } else if (socket->close.unattended) {
        rc = closing_await(socket, deadline_ns);
    }
    if (out_report && rc != -SKEIN_ECLOSED && rc != -EINTR)
        *out_report = socket->close.report;
    msgt_leave(socket);
    return rc;
}

int
skein_msgt_retire(struct skein_msgt *socket, int timeout_ms)
{
    OBJECT_CHECK(socket);
    if (background_inherited(socket->background))
        return 0;
    uint64_t deadline_ns = condition_deadline(timeout_ms);
    int rc = msgt_may_wait();
    pthread_mutex_lock(&socket->lock);
    if (rc == 0 && !socket->closing)
        rc = -SKEIN_EINVALID;
    while (rc == 0 && socket->call_count > 0)
        rc = condition_wait(&socket->calls_ended, &socket->lock, deadline_ns);
    if (rc == 0 && socket->close.unattended) /* a signal has interrupted the shutdown */
        rc = -SKEIN_EINVALID;
    if (rc == 0)
        retire(socket);
    else
        pthread_mutex_unlock(&socket->lock);
    return rc;
}

int
skein_msgt_close(struct skein_msgt *socket)
{
    OBJECT_CHECK_OR_NULL(socket);
    /* In a forked child the socket may have been copied in the middle of a change, so it is not
     * touched. */
    if (!socket || background_inherited(socket->background))
        return 0;
    USAGE_REQUIRE(
        msgt_may_wait() == 0,
        "it was called from a callback of the socket; close the socket from a thread of your own");
    int rc = skein_msgt_shutdown(socket, -1, NULL);
    pthread_mutex_lock(&socket->lock);
    while (socket->call_count > 0 || socket->close.unattended) {
        if (socket->close.unattended) {
            int result = closing_await(socket, 0);
            rc = result < 0 && rc == -EINTR ? rc : result;
        } else {
            condition_wait(&socket->calls_ended, &socket->lock, SKEIN_NEVER);
        }
    }
    retire(socket);
    socket_free(socket);
    return rc == -SKEIN_ECLOSED ? 0 : rc;
}
