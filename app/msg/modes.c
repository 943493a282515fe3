/* SPDX-License-Identifier: Apache-2.0 */
/* What each mode of the tool does with its socket. */
#include <errno.h>
#include <stdio.h>

#include "app/msg/tool.h"

#define PEER_CHECK_NS 20000000

/* Receive up to @left messages. Only an explicit --timeout-ms limits the wait. */
static int
receive(struct tool *tool, struct skein_msg batch[TOOL_BATCH_COUNT], uint64_t left)
{
    uint64_t timeout_ns = tool->options.timeout_ns;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    return skein_msg_recv_batch(tool->socket, batch,
                                left < TOOL_BATCH_COUNT ? left : TOOL_BATCH_COUNT,
                                timeout_ns ? skein_deadline_in(timeout_ns) : SKEIN_NEVER);
}

static int
print_and_release(struct tool *tool, struct skein_msg *messages, int count)
{
    int status = tool_print(tool, messages, (size_t)count);
    skein_msg_release(messages, (size_t)count);
    return status;
}

/* Without --count, the end of the messages is the normal way for --timeout-ms to end the mode. */
static int
receive_failed(struct tool *tool, int code, uint64_t received)
{
    if (code == -SKEIN_ETIMEDOUT && tool->options.count == TOOL_UNLIMITED && received > 0)
        return 0;
    return tool_fail(tool, "waiting for a message", code);
}

static void
report_error_reply(const struct skein_msg *reply)
{
    fputs("skein msg: error reply: ", stderr);
    for (size_t i = 0; i < reply->body.count && i < 1024; i++) {
        int byte = reply->body.data[i];
        fputc(byte < 0x20 || byte == 0x7f ? ' ' : byte, stderr);
    }
    fputc('\n', stderr);
}

int
tool_run_request(struct tool *tool)
{
    struct skein_msg request = {0}, reply;
    int rc, status = tool_wait_peers(tool);
    while (status == 0 && (rc = tool_next_body(tool, &request.body)) != 0) {
        if (rc < 0)
            return tool_fail(tool, "standard input", rc);
        rc = skein_msg_request(tool->socket, &request, &reply, SKEIN_NEVER);
        if (rc == -EREMOTEIO) {
            report_error_reply(&reply);
            skein_msg_release(&reply, 1);
            return 1;
        }
        if (rc < 0)
            return tool_fail(tool, "waiting for the reply", rc);
        status = print_and_release(tool, &reply, 1);
    }
    return status;
}

int
tool_run_reply(struct tool *tool)
{
    const char *data = tool->options.data;
    struct skein_msg batch[TOOL_BATCH_COUNT], fixed = skein_msg_of(data, data ? strlen(data) : 0);
    for (uint64_t done = 0; done < tool->options.count;) {
        int n = receive(tool, batch, tool->options.count - done), rc = 0;
        if (n < 0)
            return receive_failed(tool, n, done);
        int status = tool->bench ? 0 : tool_print(tool, batch, (size_t)n);
        for (int i = 0; i < n && rc == 0; i++)
            rc = skein_msg_reply(tool->socket, &batch[i], data ? &fixed : &batch[i], SKEIN_NEVER);
        skein_msg_release(batch, (size_t)n);
        if (status != 0 || rc < 0)
            return status ? status : tool_fail(tool, "replying", rc);
        done += (uint64_t)n;
    }
    return 0;
}

int
tool_run_send(struct tool *tool)
{
    struct skein_msg message = {.topic = tool_topic(tool)};
    int rc, status = tool_wait_peers(tool);
    while (status == 0 && (rc = tool_next_body(tool, &message.body)) != 0) {
        if (rc < 0)
            return tool_fail(tool, "standard input", rc);
        if ((rc = tool_send(tool, &message, 1)) < 0)
            return tool_fail(tool, "sending", rc);
    }
    return status ? status : tool_flush(tool);
}

int
tool_run_receive(struct tool *tool)
{
    struct skein_msg batch[TOOL_BATCH_COUNT];
    int status = 0;
    for (uint64_t done = 0; status == 0 && done < tool->options.count;) {
        int n = receive(tool, batch, tool->options.count - done);
        if (n < 0)
            return receive_failed(tool, n, done);
        status = print_and_release(tool, batch, n);
        done += (uint64_t)n;
    }
    return status;
}

static int
print_responses(struct tool *tool)
{
    for (int status = 0;;) {
        struct skein_msg response;
        int rc = skein_msg_recv(tool->socket, &response, SKEIN_NEVER);
        if (rc < 0)
            return tool_fail(tool, "waiting for responses", rc);
        bool ended = response.status == -SKEIN_EEOF;
        if (response.status == 0)
            status = tool_print(tool, &response, 1);
        else if (!ended)
            report_error_reply(&response);
        skein_msg_release(&response, 1);
        if (ended || status != 0)
            return status;
    }
}

int
tool_run_survey(struct tool *tool)
{
    struct skein_msg survey = {0};
    int rc, status = tool_wait_peers(tool);
    while (status == 0 && (rc = tool_next_body(tool, &survey.body)) != 0) {
        if (rc < 0)
            return tool_fail(tool, "standard input", rc);
        if ((rc = tool_send(tool, &survey, 1)) < 0)
            return tool_fail(tool, "sending", rc);
        status = print_responses(tool);
    }
    return status;
}

static int
send_side(void *tool)
{
    return tool_run_send(tool);
}

/* The receiving half of pair, bus and dealer. @sender is the other half. */
static int
receive_side(struct tool *tool, const struct skein_task *sender)
{
    const struct tool_options *o = &tool->options;
    struct skein_msg batch[TOOL_BATCH_COUNT];
    uint64_t done = 0, idle_since_ns = skein_now_ns();
    int status = 0;
    /* With --data it goes on receiving until it has sent everything; the peer may need that. */
    while (status == 0 && (done < o->count || (o->data && sender->fiber))) {
        if (skein_cancelled() || (!sender->fiber && sender->result != 0))
            return sender->result;
        uint64_t left = done < o->count ? o->count - done : TOOL_BATCH_COUNT;
        int n = skein_msg_recv_batch(tool->socket, batch,
                                     left < TOOL_BATCH_COUNT ? left : TOOL_BATCH_COUNT,
                                     skein_deadline_in(PEER_CHECK_NS));
        bool has_sent = tool->next_count > 0;
        if (n > 0 || (sender->fiber && (has_sent || o->data)))
            idle_since_ns = skein_now_ns();
        if (n > 0) {
            status = print_and_release(tool, batch, n);
            done += (uint64_t)n;
            continue;
        }
        if (n != -SKEIN_ETIMEDOUT)
            return tool_fail(tool, "waiting for a message", n);
        /* After sending, answers are welcome but not required. */
        bool idle = skein_now_ns() - idle_since_ns >= tool_timeout_ns(tool);
        if (has_sent && !sender->fiber && (idle || !tool_has_peer(tool)))
            return 0;
        if (!has_sent && idle && o->timeout_ns)
            return receive_failed(tool, n, done);
    }
    return status;
}

int
tool_run_both(struct tool *tool)
{
    struct skein_scope scope;
    struct skein_task sender;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&sender, &scope, "msg sender", send_side, tool, SKEIN_STACK_LARGE);
    if (rc < 0)
        return tool_fail(tool, "starting", rc);
    int status = receive_side(tool, &sender);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return status ? status : sender.result;
}

int
tool_run_proxy(struct tool *tool)
{
    int rc = skein_msg_proxy(tool->socket, tool->back, NULL, SKEIN_NEVER);
    return tool_fail(tool, "forwarding", rc);
}
