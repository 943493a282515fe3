/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A transaction whose body is on another thread. A fiber runs skein_partitions_transact, with a
 * body that takes its steps from gateway calls.
 *
 * Invariants:
 * - At most one step is pending, and its caller waits until it is answered.
 * - A step that ends an attempt stays pending. It gets -SKEIN_EAGAIN when the body is run again,
 *   and otherwise the transaction's result.
 */
#include "base/mem.h"
#include "cluster/partition/api/commands.h"
#include "node/binding/machine.h"
#include "node/service.h"

#define OPEN_COUNT_MAX 4096u

struct step {
    const struct skein_gateway_call *call;
    bool is_taken, is_answered;
    int status;
    struct bytes reply;
    struct skein_waitq answered;
};

struct remote {
    struct skein_list link;
    struct skein_node *node;
    uint64_t id, session, sequence, deadline_ns;
    struct step *pending;
    struct skein_waitq arrived;
};

static void
answer(struct remote *remote, int status, struct bytes reply)
{
    struct step *step = remote->pending;
    remote->pending = NULL;
    step->status = status;
    step->reply = bytes_copy(reply.data, reply.count);
    step->is_answered = true;
    skein_wake_all(&step->answered);
}

static int
read_or_write(struct remote *remote, struct skein_transaction *transaction)
{
    const struct skein_gateway_call *call = remote->pending->call;
    struct wire_writer command = {0};
    struct bytes reply = {0};
    ssize_t rc;
    binding_put_command(&command, &call->request);
    if (call->kind == SKEIN_GATEWAY_TRANSACTION_WRITE)
        rc = skein_transaction_write(transaction, command.data, command.count);
    else if ((rc = skein_transaction_read(transaction, command.data, command.count, NULL, 0)) >= 0)
        reply = partition_transaction_reply(transaction);
    wire_writer_deinit(&command);
    if (rc < 0)
        return (int)rc;
    answer(remote, 0, reply);
    return 0;
}

static int
run_steps(struct skein_transaction *transaction, void *arg)
{
    struct remote *remote = arg;
    int rc = 0;
    if (remote->pending && remote->pending->is_taken)
        answer(remote, -SKEIN_EAGAIN, (struct bytes){0});
    while (rc == 0) {
        if (!remote->pending) {
            rc = skein_wait(&remote->arrived, remote->deadline_ns);
            continue;
        }
        const struct skein_gateway_call *call = remote->pending->call;
        remote->pending->is_taken = true;
        if (call->kind != SKEIN_GATEWAY_TRANSACTION_END)
            rc = read_or_write(remote, transaction);
        else if (call->request.command_bytes == 2)
            return (int)wire_load(call->request.command, 2);
        else
            rc = -SKEIN_ECANCELED;
    }
    partition_transaction_abandon(transaction, rc);
    return rc;
}

static void
transact(void *arg)
{
    struct remote *remote = arg;
    struct skein_partitions *partitions = remote->node->machine.partitions;
    uint8_t result[8];
    int rc = remote->session
                 ? skein_partitions_transact_once(partitions, remote->session, remote->sequence,
                                                  run_steps, remote, remote->deadline_ns)
                 : skein_partitions_transact(partitions, run_steps, remote, remote->deadline_ns);
    /* Bad arguments are refused before the first step, which has to learn why. */
    if (!remote->pending)
        (void)!skein_wait(&remote->arrived, remote->deadline_ns);
    wire_store(result, (uint64_t)rc, sizeof result);
    if (remote->pending && rc < 0)
        answer(remote, rc, (struct bytes){0});
    else if (remote->pending)
        answer(remote, 0, bytes_borrow(result, sizeof result));
    list_remove(&remote->link);
    mem_free(remote);
}

int
binding_transaction_begin(struct skein_node *node, const struct skein_gateway_call *call,
                          uint64_t *out_id)
{
    struct remote *remote = mem_alloc(sizeof *remote);
    /* The id is random, because a simulated client may outlive this process. */
    *remote = (struct remote){.node = node,
                              .id = skein_random(),
                              .session = call->request.session,
                              .sequence = call->request.sequence,
                              .deadline_ns = call->deadline_ns};
    skein_waitq_init(&remote->arrived);
    if (node->scope.live_count >= OPEN_COUNT_MAX ||
        skein_spawn(&node->scope, "transaction", transact, remote, SKEIN_STACK_LARGE) < 0) {
        mem_free(remote);
        return -SKEIN_EBUSY;
    }
    list_push_back(&node->transactions, &remote->link);
    *out_id = remote->id;
    return 0;
}

int
binding_transaction_step(struct skein_node *node, const struct skein_gateway_call *call,
                         struct bytes *out_reply)
{
    list_for_each (link, &node->transactions) {
        struct remote *remote = LIST_ENTRY(link, struct remote, link);
        if (remote->id != call->number)
            continue;
        if (remote->pending) {
            remote->deadline_ns = 0; /* the caller has given up a step, so no other will come */
            return -SKEIN_EBUSY;
        }
        struct step step = {call};
        skein_waitq_init(&step.answered);
        remote->pending = &step;
        skein_wake_all(&remote->arrived);
        /* Only a node that stops cancels this fiber, and its transactions then end too. */
        if (skein_wait(&step.answered, SKEIN_NEVER) < 0)
            skein_scope_cancel(&node->scope);
        skein_shield(true);
        while (!step.is_answered)
            (void)!skein_wait(&step.answered, SKEIN_NEVER);
        skein_shield(false);
        *out_reply = step.reply;
        return step.status;
    }
    return -SKEIN_ETIMEDOUT;
}
