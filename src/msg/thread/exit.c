/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What happens to the sockets that are still open when the process exits. Their senders were told
 * that the messages are queued, so these are delivered, or else reported in the log. The rules are:
 *
 *   1. Nothing of the application is used any more, because the stack of `main` and its objects may
 *      be gone: no callback, no lent body, and no option that an endpoint has borrowed.
 *   2. The exiting thread takes no lock of a socket and allocates nothing, because it may be in a
 *      signal handler. It only posts to the shard, and waits for a limited time.
 *   3. The other threads get no error, which they might take for a failure. Their sends and their
 *      calls wait until the process has ended.
 */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "core/sched/internal.h"
#include "msg/peer.h"
#include "msg/thread/socket.h"
#include "obs/log.h"

#define LINGER_NS_MAX (10 * SECOND_NS)
/* The shard counts as blocked once it has not answered for this long. */
#define BLOCKED_NS (2 * SECOND_NS)
#define CHECK_NS (100 * MS_NS)

#define EVENT "the process exits without having delivered a socket's messages"
#define FIX "close the socket before the process exits"

/* This is static, because the shard may go on after the exiting thread has given up. */
static struct {
    struct background *background;
    pthread_mutex_t lock;
    struct condition ended;
    bool has_ended;
} exiting = {.lock = PTHREAD_MUTEX_INITIALIZER};

static struct skein_msgt *
socket_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct skein_msgt, link);
}

/* ---- on the shard ---- */

static struct skein_msg_socket *
core_of(const struct skein_msgt *socket)
{
    return socket->core ? socket->core : socket->close.core;
}

static bool
has_unsent(struct skein_msgt *socket)
{
    const struct skein_msg_socket *core = core_of(socket);
    pthread_mutex_lock(&socket->lock);
    bool is_empty = msgt_outbox_is_empty(socket);
    pthread_mutex_unlock(&socket->lock);
    return !is_empty || msg_socket_needs_peer(core) ||
           (core->stats.traffic.send_queue_bytes > 0 && core->stats.traffic.sent_count > 0);
}

/* What the kernel has taken can still be lost, because a process that ends with unread input resets
 * its connections. */
static bool
has_undelivered(struct skein_msgt *socket)
{
    const struct msg_peers *peers = &core_of(socket)->peers;
    for (size_t i = 0; i < peers->count; i++)
        if (peers->ready[i]->control.confirmed_count < peers->ready[i]->control.written_count)
            return true;
    return has_unsent(socket);
}

static void
report_unsent(void)
{
    list_for_each (link, background_sockets(exiting.background))
        if (has_unsent(socket_of(link)))
            obs_log(OBS_WARN, "msg", EVENT, "socket=%s fix=\"" FIX "\"",
                    core_of(socket_of(link))->name);
}

void
msgt_exit_on_closed(struct skein_msgt *socket, const char *name)
{
    const struct skein_msg_close_report *report = &socket->close.report;
    uint64_t unsent_count = report->unsent_count;
    if (socket->pattern == SKEIN_MSG_PUB || socket->pattern == SKEIN_MSG_XPUB)
        unsent_count +=
            report->stats.traffic.drop_counts[SKEIN_MSG_DROP_DENIED] - socket->close.denied_count;
    if (unsent_count + report->unconfirmed_count > 0)
        obs_log(OBS_WARN, "msg", EVENT,
                "socket=%s unsent=%" PRIu64 " unconfirmed=%" PRIu64 " fix=\"" FIX "\"", name,
                unsent_count, report->unconfirmed_count);
    skein_wake_all(&socket->drained);
}

static bool
deny(void *arg, const struct skein_identity *identity, enum skein_msg_access access,
     const char *topic, size_t topic_bytes)
{
    return false;
}

/* Applies the rules 1 and 3. **Returns** whether the socket may go on sending. */
static bool
detach(struct skein_msgt *socket, bool has_loans)
{
    struct skein_msg_socket *core = core_of(socket);
    pthread_mutex_lock(&socket->lock);
    socket->is_exiting = true;
    /* A lent body can reach other sockets through inproc:// and through a proxy. */
    socket->window.proxied |= has_loans;
    bool may_read_loan = has_loans && (socket->has_lent || core->is_proxied);
    bool was_given_up = socket->close.unattended;
    pthread_mutex_unlock(&socket->lock);
    msgt_subscriptions_apply(socket);
    core->options.on_event = NULL;
    if (core->options.authorize)
        core->options.authorize = deny;
    socket->close.denied_count = core->stats.traffic.drop_counts[SKEIN_MSG_DROP_DENIED];
    core->given.close_gives_up = true;
    return msg_endpoints_seal(core) && !may_read_loan && !was_given_up &&
           msg_endpoints_dependence(core) == MSG_DEPENDS_TO_CONNECT;
}

static void
close_patiently(void *socket)
{
    msgt_close_on_shard(socket, SKEIN_NEVER);
}

static void
close_at_once(void *socket)
{
    msgt_close_on_shard(socket, SKEIN_MSG_NOW);
}

static void
begin_closing(struct skein_msgt *socket, bool has_loans)
{
    bool may_send = detach(socket, has_loans);
    if (socket->close.core) { /* a thread has begun already */
        if (!may_send)
            fiber_cancel(socket->close.fiber);
        return;
    }
    /* A socket with nothing to deliver stays open, because it may be another one's receiver. */
    if (!has_undelivered(socket) &&
        msg_endpoints_dependence(socket->core) == MSG_DEPENDS_TO_CONNECT)
        return;
    /* The pumps must not get another turn, in which they might read a lent body. */
    if (!may_send)
        skein_scope_cancel(&socket->pumps);
    if (skein_spawn(skein_shard_scope(), "msg exit", may_send ? close_patiently : close_at_once,
                    socket, SKEIN_STACK_LARGE) == 0)
        socket->close.core = socket->core;
    else
        obs_log(OBS_WARN, "msg", EVENT, "socket=%s fix=\"" FIX "\"", socket->core->name);
}

static void
close_all(void)
{
    uint64_t deadline_ns = skein_deadline_in(LINGER_NS_MAX);
    bool has_loans = handoff_abandon_loans();
    list_for_each (link, background_sockets(exiting.background))
        begin_closing(socket_of(link), has_loans);
    /* An exiting socket stays in the list and is never freed, because its calls do not return. */
    list_for_each (link, background_sockets(exiting.background)) {
        struct skein_msgt *socket = socket_of(link);
        while (socket->is_exiting && socket->close.core) {
            if (skein_now_ns() >= deadline_ns && socket->close.fiber)
                fiber_cancel(socket->close.fiber);
            (void)!skein_wait(&socket->drained, skein_deadline_in(CHECK_NS));
        }
    }
}

static void
end_exit(void)
{
    pthread_mutex_lock(&exiting.lock);
    exiting.has_ended = true;
    condition_broadcast(&exiting.ended);
    pthread_mutex_unlock(&exiting.lock);
}

static void
exit_main(void *arg)
{
    bool is_needed = false, is_possible = true;
    list_for_each (link, background_sockets(exiting.background)) {
        is_needed |= has_undelivered(socket_of(link));
        /* Such a socket can neither be closed nor be left running while the others send. */
        is_possible &= msg_endpoints_dependence(core_of(socket_of(link))) != MSG_DEPENDS_TO_CLOSE;
    }
    if (is_needed && is_possible)
        close_all();
    else
        report_unsent();
    end_exit();
}

static void
start_exit(void *arg)
{
    if (skein_spawn(skein_shard_scope(), "msg exit", exit_main, NULL, SKEIN_STACK_LARGE) == 0)
        return;
    report_unsent();
    end_exit();
}

/* ---- on the exiting thread ---- */

static void
report_blocked(void)
{
    static const char text[] = "skein: the process exits while its messaging thread is blocked, so "
                               "queued messages may be lost; " FIX "\n";
    (void)!write(STDERR_FILENO, text, strlen(text));
}

void
msgt_exit(struct background *background, bool is_on_shard)
{
    exiting.background = background;
    if (is_on_shard) {
        report_unsent();
        return;
    }
    exiting.has_ended = false;
    condition_init(&exiting.ended);
    bool is_alive = background_try_post(background, start_exit, NULL);
    uint64_t now_ns = condition_deadline(0), until_ns = now_ns + LINGER_NS_MAX + BLOCKED_NS;
    pthread_mutex_lock(&exiting.lock);
    while (is_alive && !exiting.has_ended) {
        (void)condition_wait(&exiting.ended, &exiting.lock, now_ns + CHECK_NS);
        now_ns = condition_deadline(0);
        is_alive = exiting.has_ended ||
                   (now_ns < until_ns && background_stalled_ns(background, now_ns) < BLOCKED_NS);
    }
    pthread_mutex_unlock(&exiting.lock);
    if (!is_alive)
        report_blocked();
}
