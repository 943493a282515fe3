/* SPDX-License-Identifier: Apache-2.0 */
/* Calls that wait. They do not poll: the server wakes them when the node's condition concerns them.
 */
#include "etcd/api/handlers.h"
#include "skein/timer.h"

struct etcd_wait {
    LIST_ENTRY(etcd_wait) link;
    const struct etcd_call *call;
    struct skein_waitq *queue;
};

static enum etcd_error
check_node(const struct etcd_call *call)
{
    if (call->server->is_stopping)
        return ETCD_STOPPED;
    if (call->awaits_changes && call->server->is_left_behind)
        return ETCD_LEFT_BEHIND;
    return call->requires_leader && call->server->is_leaderless ? ETCD_NO_LEADER : ETCD_OK;
}

enum etcd_error
etcd_call_check(const struct etcd_call *call)
{
    if (call->server->is_stopping)
        return ETCD_STOPPED;
    if (skein_coarse_now_ns() >= skein_deadline_ns())
        return ETCD_DEADLINE;
    return skein_cancelled() ? ETCD_CANCELED : check_node(call);
}

static void
begin_wait(struct etcd_wait *wait, struct etcd_call *call, struct skein_waitq *queue)
{
    *wait = (struct etcd_wait){.call = call, .queue = queue};
    LIST_INSERT_HEAD(&call->server->waits.all, wait, link);
    etcd_buffer_deinit(&call->out); /* free the buffer, because thousands of streams may be idle */
}

static enum etcd_error
end_wait(struct etcd_wait *wait, int rc)
{
    LIST_REMOVE(wait, link);
    if (rc == -SKEIN_ETIMEDOUT && skein_now_ns() >= skein_deadline_ns())
        return ETCD_DEADLINE;
    return etcd_call_check(wait->call);
}

enum etcd_error
etcd_call_wait(struct etcd_call *call, struct skein_waitq *queue, uint64_t deadline_ns)
{
    struct etcd_wait wait;
    begin_wait(&wait, call, queue);
    return end_wait(&wait, queue ? skein_wait(queue, deadline_ns) : skein_sleep(deadline_ns));
}

enum etcd_error
etcd_call_wait_input(struct etcd_call *call, struct skein_waitq *queue, uint64_t deadline_ns)
{
    struct etcd_wait wait;
    begin_wait(&wait, call, queue);
    return end_wait(&wait, call->transport->wait_input(call, queue, deadline_ns));
}

void
etcd_waits_review(struct etcd_server *server)
{
    struct etcd_waits *waits = &server->waits;
    bool concerns_all = waits->auth_epoch != etcd_auth_epoch(server->meta) ||
                        waits->progress_ns != server->limits->progress_ns;
    if (!concerns_all && !server->is_stopping && !server->is_left_behind && !server->is_leaderless)
        return;
    waits->auth_epoch = etcd_auth_epoch(server->meta);
    waits->progress_ns = server->limits->progress_ns;
    for (struct etcd_wait *wait = LIST_FIRST(&waits->all); wait; wait = LIST_NEXT(wait, link))
        if (wait->queue && (concerns_all || check_node(wait->call)))
            skein_wake_all(wait->queue);
}
