/* SPDX-License-Identifier: Apache-2.0 */
/* Requests whose reply goes to the thread that asked, and not through the inbox. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/thread/socket.h"
#include "skein/unstable/msg_thread.h"

struct exchange {
    const struct skein_msg *request;
    uint64_t deadline_ns;
    struct skein_msg *reply;
    struct handoff_record *record; /* the record that holds the request, if there is one */
};

struct skein_msgt_pending {
    uint64_t magic; /* base/usage.h */
    struct msgt_job job;
    struct exchange exchange;
};

static int
do_request(struct skein_msgt *socket, void *arg)
{
    struct exchange *exchange = arg;
    struct skein_msg request = *exchange->request, reply;
    if (exchange->deadline_ns != SKEIN_NEVER)
        request.deadline_ns = exchange->deadline_ns;
    if (exchange->record)
        handoff_share(exchange->record, &request);
    int rc = skein_msg_request(socket->core, &request, &reply, exchange->deadline_ns);
    if (exchange->record)
        handoff_unshare(&request);
    if (rc < 0 && rc != -EREMOTEIO)
        return rc;
    exchange->reply = msgt_copy_out(&reply);
    skein_msg_release(&reply, 1);
    return exchange->reply ? rc : -SKEIN_ENOMEM;
}

int
skein_msgt_request(struct skein_msgt *socket, const struct skein_msg *request,
                   struct skein_msg **out_reply, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct exchange exchange = {request, condition_deadline(timeout_ms)};
    int rc = msgt_run(socket, do_request, &exchange);
    *out_reply = exchange.reply;
    return rc;
}

/* Without a @lender the request is copied. */
static int
start(struct skein_msgt *socket, const struct skein_msg *request,
      const struct handoff_lender *lender, struct skein_msgt_pending **out_pending, int timeout_ms)
{
    *out_pending = NULL;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    struct handoff queue = {0};
    socket->has_lent |= lender != NULL;
    if (lender)
        handoff_push_lent(&queue, request, *lender, 1);
    else
        handoff_push(&queue, request);
    struct handoff_record *record = handoff_pop(&queue);
    handoff_deinit(&queue);
    if (record) {
        struct skein_msgt_pending *pending = *out_pending = mem_zalloc(sizeof(*pending));
        OBJECT_OPEN(pending);
        pending->exchange =
            (struct exchange){&record->message, condition_deadline(timeout_ms), .record = record};
        msgt_job_start(&pending->job, socket, do_request, &pending->exchange);
    }
    msgt_leave(socket);
    return record ? 0 : -SKEIN_ENOMEM;
}

int
skein_msgt_request_start(struct skein_msgt *socket, const struct skein_msg *request,
                         struct skein_msgt_pending **out_pending, int timeout_ms)
{
    OBJECT_CHECK(socket);
    return start(socket, request, NULL, out_pending, timeout_ms);
}

int
skein_msgt_request_start_lent(struct skein_msgt *socket, const struct skein_msg *request,
                              void (*release)(void *arg), void *arg,
                              struct skein_msgt_pending **out_pending, int timeout_ms)
{
    OBJECT_CHECK(socket);
    *out_pending = NULL;
    if (request->part_count >= SKEIN_MSG_PART_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    struct skein_msg lent = *request;
    lent.flags |= SKEIN_MSG_SHARE_PARTS;
    struct handoff_lender lender = {release, arg, .is_application = true};
    return start(socket, &lent, &lender, out_pending, timeout_ms);
}

int
skein_msgt_request_wait(struct skein_msgt_pending *pending, struct skein_msg **out_reply,
                        int timeout_ms)
{
    OBJECT_CHECK(pending);
    OBJECT_CHECK(pending->job.socket);
    struct skein_msgt *socket = pending->job.socket;
    *out_reply = NULL;
    if (!msgt_enter_anyway(socket))
        return -SKEIN_ECLOSED;
    int rc = msgt_job_wait(&pending->job, condition_deadline(timeout_ms));
    if (rc == 0) {
        rc = pending->job.result;
        pending->job.result = -SKEIN_EINVALID; /* the outcome is returned only once */
        *out_reply = pending->exchange.reply;
        pending->exchange.reply = NULL;
    } else if (rc == -SKEIN_ETIMEDOUT) {
        rc = -SKEIN_EAGAIN;
    }
    msgt_leave(socket);
    return rc;
}

void
skein_msgt_request_end(struct skein_msgt_pending *pending)
{
    OBJECT_CHECK_OR_NULL(pending);
    if (!pending)
        return;
    OBJECT_CHECK(pending->job.socket);
    if (!msgt_enter_anyway(pending->job.socket))
        return;
    msgt_job_end(&pending->job);
    msgt_leave(pending->job.socket);
    skein_msgt_release(pending->exchange.reply);
    handoff_release(pending->exchange.record);
    OBJECT_CLOSE(pending);
    mem_free(pending);
}

static int
do_cancel(struct skein_msgt *socket, void *arg)
{
    uint64_t tag = *(const uint64_t *)arg;
    if (msg_requests_cancel(socket->core, tag) || msgt_outbox_cancel(socket, tag))
        return 0;
    return -SKEIN_ENOTFOUND;
}

int
skein_msgt_request_cancel(struct skein_msgt *socket, uint64_t tag)
{
    OBJECT_CHECK(socket);
    return socket->pattern == SKEIN_MSG_REQ ? msgt_run(socket, do_cancel, &tag) : -EOPNOTSUPP;
}
