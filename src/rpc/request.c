/* SPDX-License-Identifier: Apache-2.0 */
/* Getting a client's request to a server: connecting, and moving to another connection. */
#include <stdio.h>

#include "core/backoff.h"
#include "rpc/client.h"
#include "rpc/gzip.h"
#include "rpc/text.h"

#define URL_BYTES 1024
/* Of a stream's messages, kept until the response begins. */
#define REPLAY_BYTES_MAX ((size_t)256 << 10)
#define READY_PAUSE_NS_MIN (SECOND_NS / 50)
#define READY_PAUSE_NS_MAX SECOND_NS

static int
add_headers(struct skein_rpc_call *call)
{
    char timeout[RPC_TIMEOUT_TEXT_BYTES];
    uint64_t now_ns = skein_now_ns();
    int rc = now_ns < call->deadline_ns ? rpc_add_head(call) : -SKEIN_ETIMEDOUT;
    if (rc == 0)
        rc = skein_http_add_header(call->x, "te", "trailers");
    if (rc == 0 && http_has_gzip)
        rc = skein_http_add_header(call->x, "grpc-accept-encoding", "gzip");
    if (rc == 0 && call->deadline_ns != SKEIN_NEVER) {
        rpc_timeout_format(call->deadline_ns - now_ns, timeout);
        rc = skein_http_add_header(call->x, "grpc-timeout", timeout);
    }
    for (size_t at = 0; at < call->metadata.count && rc == 0;) {
        const char *key = (const char *)call->metadata.data + at, *value = key + strlen(key) + 1;
        /* The caller's own trace context replaces the fiber's. */
        rc = strcmp(key, "traceparent") == 0 ? skein_http_set_header(call->x, key, value)
                                             : skein_http_add_header(call->x, key, value);
        at += strlen(key) + strlen(value) + 2;
    }
    return rc;
}

/* Obeys the call's deadline even in a shielded fiber, which ignores the pushed one. */
static int
pause_for(const struct skein_rpc_call *call, uint64_t delay_ns)
{
    uint64_t until_ns = skein_deadline_in(delay_ns);
    int rc = skein_sleep(http_min(until_ns, call->deadline_ns));
    if (rc == 0 && until_ns > call->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    return rc;
}

/* With wait-for-ready, tries until there is a connection. rpc_end interrupts it. */
static int
find_connection(struct skein_rpc_call *call, const struct skein_http_request *request,
                uint64_t delay_ns, struct skein_http_exchange **out_x)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, http_min(call->deadline_ns, SKEIN_NEVER - 1));
    call->connector = skein_fiber_self();
    struct backoff backoff = backoff_of(READY_PAUSE_NS_MIN, READY_PAUSE_NS_MAX);
    int rc;
    while ((rc = delay_ns > 0 ? pause_for(call, delay_ns) : 0) == 0) {
        rc = skein_http_begin(call->channel->http, request, out_x, call->deadline_ns);
        if (rc == 0 || !call->wait_for_ready || rc == -SKEIN_EINVALID || rc == -SKEIN_ECANCELED ||
            call->code != RPC_UNDECIDED)
            break;
        delay_ns = backoff_jitter(backoff_next(&backoff));
    }
    call->connector = NULL;
    skein_deadline_pop(&deadline);
    return rc;
}

/* Gives the call an exchange after @delay_ns, or ends it. */
static void
connect_call(struct skein_rpc_call *call, uint64_t delay_ns)
{
    char url[URL_BYTES], why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_exchange *x = NULL;
    const struct skein_http_request request = {.method = "POST", .url = url, .out_why = why};
    int rc =
        snprintf(url, sizeof(url), "%s%s", call->channel->origin, call->method->path) < URL_BYTES
            ? find_connection(call, &request, delay_ns, &x)
            : -SKEIN_EINVALID;
    if (rc < 0) {
        rpc_end_with(call, rc, why[0] ? why : skein_error_text(rc));
        return;
    }
    call->x = x;
    call->decoded = NULL;
    if ((rc = add_headers(call)) < 0)
        rpc_end_on(call, rc);
}

/* Sends what the call has sent before. A stream's head leaves even without a message, because its
 * server may speak first. */
static int
send_from_start(struct skein_rpc_call *call)
{
    const struct rpc_replay *replay = &call->replay;
    bool streams = call->method->client_streams;
    const struct http_buffer *bytes = streams ? &replay->sent : &call->out.bytes;
    if (call->code != RPC_UNDECIDED)
        return -SKEIN_ECLOSED;
    if (!streams && !replay->last)
        return 0;
    call->maybe_executed = true;
    return (replay->last ? skein_http_end : skein_http_write)(call->x, bytes->data, bytes->end,
                                                              call->deadline_ns);
}

/* Moves the call for as long as @rc says that the server has not processed it. Returns the result
 * of the last write. The caller holds call->sending. */
static int
settle(struct skein_rpc_call *call, int rc)
{
    struct rpc_replay *replay = &call->replay;
    uint64_t delay_ns;
    while (rc == -SKEIN_EAGAIN && call->code == RPC_UNDECIDED) {
        struct skein_http_exchange *refused = call->x;
        call->maybe_executed = false;
        if (replay->overflowed || !http_resend_take(&replay->resend, refused, &delay_ns))
            break;
        rpc_describe_span(call, SKEIN_RPC_UNAVAILABLE);
        call->x = NULL;
        if (refused != replay->awaited)
            skein_http_close(refused);
        connect_call(call, delay_ns);
        rc = send_from_start(call);
    }
    bool gave_up = rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED || rc == -SKEIN_EAGAIN ||
                   rc == -SKEIN_ENOMEM;
    return gave_up ? rpc_end_on(call, rc) : rc;
}

static void
keep_for_replay(struct skein_rpc_call *call)
{
    struct rpc_replay *replay = &call->replay;
    const struct http_buffer *out = &call->out.bytes;
    if (!call->method->client_streams || replay->overflowed)
        return;
    replay->overflowed =
        call->head_received || replay->sent.end + out->end > REPLAY_BYTES_MAX ||
        http_buffer_append(&replay->sent, call->out.budget, out->data, out->end) < 0;
    if (replay->overflowed)
        http_buffer_deinit(&replay->sent, call->out.budget);
}

/* The sending and the receiving fiber may both be the first to need the exchange. The lock is
 * released before the first message, so that the receiver need not wait for that to be sent. */
void
rpc_begin(struct skein_rpc_call *call, uint64_t delay_ns)
{
    if (call->x)
        return;
    int rc = skein_mutex_lock(&call->sending, call->deadline_ns);
    if (rc < 0) {
        rpc_end_on(call, rc);
        return;
    }
    if (!call->x && call->code == RPC_UNDECIDED) {
        connect_call(call, delay_ns);
        (void)settle(call, send_from_start(call));
    }
    skein_mutex_unlock(&call->sending);
}

int
rpc_transmit(struct skein_rpc_call *call, bool last)
{
    rpc_begin(call, 0);
    int rc = skein_mutex_lock(&call->sending, call->deadline_ns);
    if (rc < 0)
        return rpc_end_on(call, rc);
    rc = -SKEIN_ECLOSED;
    if (call->code == RPC_UNDECIDED) {
        keep_for_replay(call);
        call->replay.last = last;
        call->maybe_executed = true;
        rc = settle(call, rpc_write(call, last));
    }
    call->sending_ended = last || rc < 0;
    skein_mutex_unlock(&call->sending);
    return rc;
}

/* Replaces the awaited exchange, unless the sending fiber does so first. */
static void
replace_awaited(struct skein_rpc_call *call)
{
    struct skein_http_exchange *refused = call->replay.awaited;
    int rc = skein_mutex_lock(&call->sending, call->deadline_ns);
    bool replaced = refused != call->x;
    call->replay.awaited = NULL;
    if (rc < 0) {
        rpc_end_on(call, rc);
    } else {
        if (!replaced)
            (void)settle(call, -SKEIN_EAGAIN);
        skein_mutex_unlock(&call->sending);
    }
    if (replaced)
        skein_http_close(refused);
}

int
rpc_await_status(struct skein_rpc_call *call)
{
    while (call->code == RPC_UNDECIDED) {
        if (!call->x) {
            rpc_begin(call, 0);
            continue;
        }
        struct skein_http_exchange *x = call->replay.awaited = call->x;
        int status = skein_http_await(x, call->deadline_ns);
        if (status == -SKEIN_EAGAIN) {
            replace_awaited(call);
            continue;
        }
        call->replay.awaited = NULL;
        if (x != call->x)
            skein_http_close(x);
        return status < 0 ? rpc_end_on(call, status) : status;
    }
    return -SKEIN_ECLOSED;
}
