/* SPDX-License-Identifier: Apache-2.0 */
/* Serving a socket with a handler: a fiber for each message, limits, spans and error replies. */
#include <errno.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/usage.h"
#include "msg/socket.h"
#include "skein/group.h"
#include "skein/log.h"
#include "skein/trace.h"

#define HANDLER_COUNT_DEFAULT 4096

struct server {
    struct skein_msg_socket *socket;
    skein_msg_handler *handler;
    void *arg;
    struct skein_scope handlers;
    uint32_t running_count, running_count_max;
    size_t held_bytes; /* of the handlers' messages, which have left the socket's budget */
};

struct job {
    struct server *server;
    struct skein_msg message;
};

static bool
replies(const struct skein_msg_socket *socket)
{
    return socket->pattern == SKEIN_MSG_REP || socket->pattern == SKEIN_MSG_RESPONDENT ||
           socket->pattern == SKEIN_MSG_ROUTER;
}

static int
send_reply(struct skein_msg_socket *socket, const struct skein_msg *request, int result,
           struct skein_bytes body)
{
    struct skein_msg reply = {.body = body, .status = result < 0 ? result : 0};
    if (result < 0 && body.count == 0)
        reply.body = skein_bytes_static(skein_error_text(result), strlen(skein_error_text(result)));
    /* A cancelled handler cannot wait for room, but its client should still get the answer. */
    return skein_msg_reply(socket, request, &reply,
                           skein_cancelled() ? SKEIN_MSG_NOW : SKEIN_NEVER);
}

/* Logs a failure that nobody else learns of, or that is not the sender's own mistake. */
static void
log_failure(const struct skein_msg_socket *socket, int result)
{
    bool is_mistake = result == -SKEIN_EINVALID || result == -SKEIN_ENOTFOUND ||
                      result == -SKEIN_EEXIST || result == -SKEIN_EREFUSED || result == -EACCES;
    if (!skein_cancelled() && !(is_mistake && replies(socket)))
        skein_log(SKEIN_LOG_WARN, "msg", "a handler failed", "socket=%s code=%s why=\"%s\"",
                  socket->name, skein_error_name(result), skein_error_text(result));
}

/* Sends the handler's answer, or else the reason why that is impossible. */
static int
answer(struct skein_msg_socket *socket, const struct skein_msg *request, int result,
       struct skein_bytes body)
{
    int rc = replies(socket) ? send_reply(socket, request, result, body) : 0;
    if (rc == -SKEIN_ETOOBIG || rc == -SKEIN_ENOMEM) {
        result = rc;
        (void)send_reply(socket, request, result, (struct skein_bytes){0});
    }
    if (result < 0)
        log_failure(socket, result);
    return result;
}

static void
release(struct job *job)
{
    struct server *server = job->server;
    skein_assert(server->running_count > 0);
    server->running_count--;
    server->held_bytes -= job->message.internal.queued_bytes;
    skein_msg_release(&job->message, 1);
    mem_free(job);
    msg_wake_all(&server->socket->changed);
}

static void
job_main(void *arg)
{
    struct job *job = arg;
    struct skein_msg_socket *socket = job->server->socket;
    const struct skein_msg *request = &job->message;
    struct skein_bytes body = {0};
    struct skein_deadline deadline;
    struct skein_span span;
    skein_span_begin(&span, socket->name, replies(socket) ? SKEIN_SPAN_SERVER : SKEIN_SPAN_CONSUMER,
                     skein_msg_trace(request));
    skein_deadline_push(&deadline, request->deadline_ns ? request->deadline_ns : SKEIN_NEVER);
    int result = CALLBACK(job->server->handler(socket, request, &body, job->server->arg));
    skein_deadline_pop(&deadline);
    skein_span_end(&span, answer(socket, request, result, body));
    skein_bytes_unref(&body);
    release(job);
}

static bool
is_full(const struct server *server)
{
    return server->running_count >= server->running_count_max ||
           server->held_bytes >= server->socket->options.recv_bytes_max;
}

static int
serve_next(struct server *server)
{
    struct skein_msg_socket *socket = server->socket;
    struct skein_msg message;
    /* A receive that finds a message waiting does not notice a cancellation. */
    int rc = skein_cancelled() ? -SKEIN_ECANCELED : 0;
    while (rc == 0 && is_full(server))
        rc = msg_socket_wait(socket, &socket->changed, SKEIN_NEVER);
    if (rc < 0 || (rc = skein_msg_recv(socket, &message, SKEIN_NEVER)) < 0)
        return rc;
    struct job *job = mem_alloc(sizeof(*job));
    *job = (struct job){server, message};
    server->running_count++;
    server->held_bytes += message.internal.queued_bytes;
    rc = skein_spawn(&server->handlers, "msg-handler", job_main, job, SKEIN_STACK_LARGE);
    if (rc < 0) {
        (void)answer(socket, &job->message, rc, (struct skein_bytes){0});
        release(job);
    }
    if (skein_should_yield())
        skein_yield();
    return 0;
}

int
skein_msg_serve(struct skein_msg_socket *socket, skein_msg_handler *handler, void *arg)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    USAGE_NOT_NULL(handler);
    if (!msg_socket_receives(socket) || socket->pattern == SKEIN_MSG_REQ ||
        socket->pattern == SKEIN_MSG_SURVEYOR || socket->options.raw)
        return -EOPNOTSUPP;
    struct server server = {socket, handler, arg, .running_count_max = HANDLER_COUNT_DEFAULT};
    if (socket->request_count_chosen)
        server.running_count_max = socket->options.request_count_max;
    skein_scope_init(&server.handlers);
    /* The handlers use the socket, so a fiber that closes it must wait for them. */
    msg_socket_enter(socket);
    int rc;
    while ((rc = serve_next(&server)) == 0)
        continue;
    if (rc == -SKEIN_EEOF) {
        for (rc = 0; rc == 0 && server.running_count > 0;)
            rc = msg_socket_wait(socket, &socket->changed, SKEIN_NEVER);
    }
    skein_scope_cancel(&server.handlers);
    skein_scope_join(&server.handlers);
    skein_assert(server.running_count == 0 && server.held_bytes == 0);
    msg_socket_leave(socket);
    return rc;
}
