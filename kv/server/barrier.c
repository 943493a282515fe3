/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/barrier.h"

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/server/submit.h"
#include "replica/order.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A barrier costs a log entry in each partition, and fails as long as any is down. */
#define PAUSE_NS UINT64_C(1000000000)

static uint64_t
serial_of(struct kv_server *server)
{
    struct order_origin *origin = server->partitions
                                      ? partition_shard_options(server->partitions)->replica.origin
                                      : order_origin_of(kv_server_group(server, 0));
    return atomic_load(&origin->serial);
}

static void
barrier_main(void *arg)
{
    struct kv_server *server = arg;
    uint64_t serial = serial_of(server);
    uint32_t count = server->layout->count;
    struct kv_call *calls = mem_alloc(count * sizeof(*calls));
    struct wire_writer batch = {0};
    bool is_passed = true;
    kv_batch_begin(&batch, &server->options.limits);
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct kv_call){
            server->layout->parts[i].slots,
            {.kind = REPLICA_WRITE, .command = bytes_borrow(batch.data, batch.count)}};
    kv_submit_all(server, calls, count, skein_deadline_in(server->options.command_timeout_ns));
    for (uint32_t i = 0; i < count; i++) {
        is_passed &= calls[i].call.status == 0 && calls[i].call.reply.count == 0;
        bytes_unref(&calls[i].call.reply);
    }
    if (is_passed)
        server->barrier.serial = serial;
    server->barrier.next_ns = skein_deadline_in(PAUSE_NS);
    wire_writer_deinit(&batch);
    mem_free(calls);
}

bool
kv_barrier_is_passed(struct kv_server *server)
{
    struct kv_barrier *barrier = &server->barrier;
    if (barrier->serial == serial_of(server))
        return true;
    if (skein_now_ns() >= barrier->next_ns &&
        skein_spawn(&barrier->fiber, "barrier", barrier_main, server, SKEIN_STACK_SMALL) == 0)
        barrier->next_ns = SKEIN_NEVER;
    return false;
}

void
kv_barrier_init(struct kv_barrier *barrier)
{
    skein_scope_init(&barrier->fiber);
}

void
kv_barrier_deinit(struct kv_barrier *barrier)
{
    skein_scope_cancel(&barrier->fiber);
    skein_scope_join(&barrier->fiber);
}
