/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/inbox.h"

#define QUEUED_BYTES_MAX ((size_t)32 << 10)

static bool
is_open(const struct etcd_inbox *inbox)
{
    return !inbox->has_ended && !inbox->error;
}

static bool
is_full(const struct etcd_inbox *inbox)
{
    return inbox->queued.count >= QUEUED_BYTES_MAX || inbox->queued.failed;
}

static void
receive_one(struct etcd_inbox *inbox)
{
    struct etcd_span request;
    int rc = inbox->call->transport->receive(inbox->call, &request);
    inbox->has_ended = rc == 0;
    if (rc < 0)
        inbox->error = ETCD_CANCELED;
    if (rc != 1)
        return;
    inbox->call->server->metrics.received_bytes += request.count;
    etcd_put_length(&inbox->queued, 1, request.count);
    etcd_put_raw(&inbox->queued, request.data, request.count);
}

static void
receive_main(void *arg)
{
    struct etcd_inbox *inbox = arg;
    while (is_open(inbox)) {
        if (!is_full(inbox))
            receive_one(inbox);
        else if (skein_wait(&inbox->room, SKEIN_NEVER) < 0)
            inbox->error = ETCD_CANCELED;
        skein_wake_one(&inbox->wake);
    }
}

void
etcd_inbox_open(struct etcd_inbox *inbox, struct etcd_call *call)
{
    *inbox = (struct etcd_inbox){.call = call, .queued.pool = call->out.pool};
    skein_scope_init(&inbox->scope);
    skein_waitq_init(&inbox->wake);
    skein_waitq_init(&inbox->room);
    if (!call->transport->wait_input &&
        skein_spawn(&inbox->scope, "etcd-inbox", receive_main, inbox, SKEIN_STACK_SMALL) < 0)
        inbox->error = ETCD_TOO_MANY_REQUESTS;
}

void
etcd_inbox_close(struct etcd_inbox *inbox)
{
    skein_scope_cancel(&inbox->scope);
    skein_scope_join(&inbox->scope);
    etcd_buffer_deinit(&inbox->queued);
    etcd_buffer_deinit(&inbox->taken);
}

enum etcd_error
etcd_inbox_take(struct etcd_inbox *inbox, struct etcd_span *out_requests)
{
    const struct etcd_transport *transport = inbox->call->transport;
    while (transport->wait_input && is_open(inbox) && !is_full(inbox) &&
           transport->wait_input(inbox->call, &inbox->wake, 0) == 1)
        receive_one(inbox);
    etcd_buffer_deinit(&inbox->taken);
    inbox->taken = inbox->queued;
    inbox->queued = (struct etcd_buffer){.pool = inbox->taken.pool};
    *out_requests = etcd_buffer_span(&inbox->taken);
    skein_wake_one(&inbox->room);
    if (inbox->taken.failed)
        return etcd_buffer_error(&inbox->taken, ETCD_NO_MEMORY);
    return inbox->error && out_requests->count == 0 ? inbox->error : etcd_call_check(inbox->call);
}

enum etcd_error
etcd_inbox_wait(struct etcd_inbox *inbox, uint64_t deadline_ns)
{
    if (inbox->queued.count > 0 || inbox->error)
        return ETCD_OK;
    etcd_buffer_deinit(&inbox->taken);
    if (inbox->call->transport->wait_input && !inbox->has_ended)
        return etcd_call_wait_input(inbox->call, &inbox->wake, deadline_ns);
    return etcd_call_wait(inbox->call, &inbox->wake, deadline_ns);
}
