/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Faults between a transaction's coordinator and its participants. The requests of one round may
 * arrive far apart, some may fail while the others succeed, and a change of leader may repeat any
 * of them much later. The network's faults seldom do so, because they hold up a whole connection.
 * Recovery does not use this coordinator, and has fault points of its own in the area "txn_loss".
 */
#include "base/sometimes.h"
#include "kv/server/server.h"
#include "replica/locks/protocol.h"
#include "kv/sim/transactions/transactions.h"

#define APART_NS_MAX (80 * MS_NS)
#define LATE_NS_MAX (600 * MS_NS)

/* The same function on every node. */
static void (*deliver)(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
                       uint64_t deadline_ns);

struct late_copy {
    struct txn_coordinator *coordinator;
    struct txn_call call;
};

static void
late_copy_main(void *arg)
{
    struct late_copy *copy = arg;
    if (skein_sleep(skein_deadline_in(skein_random() % LATE_NS_MAX)) == 0)
        deliver(copy->coordinator, &copy->call, 1, skein_deadline_in(SECOND_NS));
    bytes_unref(&copy->call.call.command);
    bytes_unref(&copy->call.call.reply);
    mem_free(copy);
}

static void
repeat_later(struct txn_coordinator *coordinator, const struct txn_call *call)
{
    struct kv_server *server = BASE_CONTAINER_OF(coordinator, struct kv_server, txn.coordinator);
    if (server->stopping)
        return;
    struct late_copy *copy = mem_alloc(sizeof *copy);
    *copy = (struct late_copy){coordinator, *call};
    copy->call.call.command = bytes_copy(call->call.command.data, call->call.command.count);
    if (skein_spawn(&server->scope, "late-copy", late_copy_main, copy, SKEIN_STACK_SMALL) < 0) {
        bytes_unref(&copy->call.call.command);
        mem_free(copy);
    }
}

/* Reads race with writes only while no slow transaction holds the writers up with its locks. */
static bool
are_apart(const struct txn_call *calls)
{
    if (calls[0].call.kind == REPLICA_READ)
        return buggify("txn_reads.apart");
    return buggify("txn.requests_apart");
}

/* Each kind of request has a point of its own, so some seeds spare the early rounds and reach the
 * late ones. Requests fail seldom, because each failure leaves locks for a second. */
static bool
is_lossy(const struct replica_call *call)
{
    struct txn_request request;
    if (call->session != TXN_SESSION || !txn_request_decode(call->command, &request))
        return transactions_below(32) == 0 && buggify("txn_loss.read");
    if (request.op == TXN_COMMIT)
        return transactions_below(4) == 0 && buggify("txn_loss.commit");
    if (request.op == TXN_ABORT)
        return transactions_below(16) == 0 && buggify("txn_loss.abort");
    if (request.op == TXN_FORGET)
        return transactions_below(4) == 0 && buggify("txn_loss.forget");
    return transactions_below(32) == 0 && buggify("txn_loss.lock");
}

static void
fail_call(struct txn_coordinator *coordinator, struct txn_call *one, uint64_t deadline_ns)
{
    enum { REFUSED, REQUEST_LOST, REQUEST_LATE, REPLY_LOST, FATE_COUNT };
    uint32_t fate = one->call.kind == REPLICA_READ ? REFUSED : transactions_below(FATE_COUNT);
    one->call.reply = (struct bytes){0};
    if (fate == REQUEST_LATE)
        repeat_later(coordinator, one);
    if (fate == REPLY_LOST)
        deliver(coordinator, one, 1, deadline_ns);
    bytes_unref(&one->call.reply);
    one->call.status = fate == REFUSED ? -SKEIN_ENOLEADER : -SKEIN_EUNKNOWN;
}

static void
deliver_some(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
             uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        if (transactions_below(2))
            fail_call(coordinator, &calls[i], deadline_ns);
        else
            deliver(coordinator, &calls[i], 1, deadline_ns);
    }
    /* A real failure takes time, so a caller may try again without a pause. */
    (void)!skein_sleep(skein_deadline_in(MS_NS + skein_random() % APART_NS_MAX));
}

static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    /* Late copies leave locks behind and slow all work down, so they have an area of their own. */
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].call.session == TXN_SESSION && buggify("txn_copies.request_repeated"))
            repeat_later(coordinator, &calls[i]);
    if (count > 0 && is_lossy(&calls->call)) {
        deliver_some(coordinator, calls, count, deadline_ns);
        return;
    }
    if (count < 2 || !are_apart(calls)) {
        deliver(coordinator, calls, count, deadline_ns);
        return;
    }
    uint32_t first = transactions_below(count);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) {
            (void)!skein_sleep(skein_deadline_in(skein_random() % (APART_NS_MAX / (count - 1))));
            buggify_pause("txn.request_delayed");
        }
        deliver(coordinator, &calls[(first + i) % count], 1, deadline_ns);
    }
}

void
sim_delivery_attach(struct kv_server *server)
{
    deliver = server->txn.coordinator.call_all;
    server->txn.coordinator.call_all = call_all;
}
