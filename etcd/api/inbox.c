/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/inbox.h"

#define QUEUED_BYTES_MAX ((size_t)32 << 10)

static void
receive_main(void *arg)
{
    struct etcd_inbox *inbox = arg;
    struct etcd_span request;
    int rc;
    while ((rc = inbox->call->transport->receive(inbox->call, &request)) == 1) {
        inbox->call->server->metrics.received_bytes += request.count;
        etcd_put_length(&inbox->queued, 1, request.count);
        etcd_put_raw(&inbox->queued, request.data, request.count);
        skein_wake_one(&inbox->wake);
        while (rc >= 0 && (inbox->queued.count >= QUEUED_BYTES_MAX || inbox->queued.failed))
            rc = skein_wait(&inbox->room, SKEIN_NEVER);
        if (rc < 0)
            break;
    }
    inbox->has_ended = rc == 0;
    inbox->error = rc < 0 ? ETCD_CANCELED : ETCD_OK;
    skein_wake_one(&inbox->wake);
}

void
etcd_inbox_open(struct etcd_inbox *inbox, struct etcd_call *call)
{
    *inbox = (struct etcd_inbox){.call = call, .queued.pool = call->out.pool};
    skein_scope_init(&inbox->scope);
    skein_waitq_init(&inbox->wake);
    skein_waitq_init(&inbox->room);
    if (skein_spawn(&inbox->scope, "etcd-inbox", receive_main, inbox, SKEIN_STACK_LARGE) < 0)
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
    return etcd_call_wait(inbox->call, &inbox->wake, deadline_ns);
}
