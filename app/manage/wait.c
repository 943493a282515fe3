/* SPDX-License-Identifier: Apache-2.0 */
#include "app/manage/call.h"

#include <inttypes.h>
#include <stdio.h>

#include "skein/fiber.h"
#include "skein/shard.h"

/* The timeout of get-cluster. It is generous, because the node that is asked waits for the other
 * nodes before it answers. */
#define ASK_NS (4 * PROGRESS_LOOK_NS)

void
manage_follow(struct progress_wait *wait, unsigned kinds)
{
    const struct admin_request request = {admin_operation_find("get-cluster")};
    struct manage_result result;
    uint64_t deadline_ns = skein_deadline_in(patience_ns(ASK_NS));
    if (skein_now_ns() < wait->next_look_ns || (wait->is_fixed && deadline_ns > wait->deadline_ns))
        return;
    (void)manage_send_hedged(&request, &result, deadline_ns);
    json_t *view = manage_take_json(&result, deadline_ns);
    (void)progress_wait_follow(wait, view, kinds, 0);
    json_decref(view);
    wait->next_look_ns = skein_deadline_in(PROGRESS_LOOK_NS);
}

struct sending {
    const struct admin_request *request;
    struct manage_result *result;
    struct skein_waitq ended;
    bool has_ended;
};

static void
send_main(void *arg)
{
    struct sending *sending = arg;
    (void)manage_send(sending->request, sending->result, SKEIN_NEVER);
    sending->has_ended = true;
    skein_wake_all(&sending->ended);
}

bool
manage_send_patiently(const struct admin_request *request, unsigned kinds, uint64_t timeout_ns,
                      struct manage_result *out_result)
{
    struct sending sending = {request, out_result};
    struct progress_wait wait;
    struct skein_scope scope;
    progress_wait_begin(&wait, timeout_ns, false);
    skein_waitq_init(&sending.ended);
    skein_scope_init(&scope);
    *out_result = (struct manage_result){0};
    if (skein_spawn(&scope, "request", send_main, &sending, SKEIN_STACK_LARGE) < 0)
        return manage_send(request, out_result, wait.deadline_ns);
    while (!sending.has_ended && skein_now_ns() < wait.deadline_ns &&
           skein_wait(&sending.ended, wait.next_look_ns) == -SKEIN_ETIMEDOUT)
        manage_follow(&wait, kinds);
    bool has_stalled = !sending.has_ended;
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    progress_bar_clear(&wait.bar);
    if (has_stalled && out_result->status <= 0)
        snprintf(out_result->why, sizeof out_result->why,
                 "no answer and no progress for %" PRIu64
                 " s; the work may still be running, and skein status shows it",
                 timeout_ns / 1000000000);
    return out_result->response != NULL;
}
