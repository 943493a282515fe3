/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/turn/shortcut_gate.h"

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/server/turn/submit.h"
#include "replica/order.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* The pause between attempts to open the gate. Each attempt costs a log entry in every partition,
 * and fails as long as any partition is down. */
#define PAUSE_NS UINT64_C(1000000000)
/* Attempts that succeed but take this long are rare enough without a pause. */
#define SLOW_ATTEMPT_NS (PAUSE_NS / 10)
#define LOOK_NS (PAUSE_NS / 100)

static uint64_t
serial_of(struct kv_server *server)
{
    struct order_origin *origin = server->partitions
                                      ? partition_shard_options(server->partitions)->replica.origin
                                      : order_origin_of(kv_server_group(server, 0));
    return atomic_load(&origin->serial);
}

static void
open_gate_main(void *arg)
{
    struct kv_server *server = arg;
    uint64_t serial = serial_of(server), begun_ns = skein_now_ns();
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
        server->shortcuts.serial = serial;
    bool was_slow = skein_now_ns() - begun_ns >= SLOW_ATTEMPT_NS;
    server->shortcuts.next_ns = skein_deadline_in(is_passed && was_slow ? 0 : PAUSE_NS);
    wire_writer_deinit(&batch);
    mem_free(calls);
}

bool
kv_shortcut_gate_is_open(struct kv_server *server)
{
    struct kv_shortcut_gate *shortcuts = &server->shortcuts;
    if (shortcuts->serial == serial_of(server))
        return true;
    if (skein_now_ns() >= shortcuts->next_ns &&
        skein_spawn(&shortcuts->fiber, "barrier", open_gate_main, server, SKEIN_STACK_SMALL) == 0)
        shortcuts->next_ns = SKEIN_NEVER;
    return false;
}

bool
kv_shortcut_gate_await(struct kv_server *server, uint64_t deadline_ns)
{
    while (!kv_shortcut_gate_is_open(server))
        if (server->shortcuts.next_ns != SKEIN_NEVER || skein_now_ns() >= deadline_ns ||
            skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            return false;
    return true;
}

void
kv_shortcut_gate_init(struct kv_shortcut_gate *shortcuts)
{
    skein_scope_init(&shortcuts->fiber);
}

void
kv_shortcut_gate_deinit(struct kv_shortcut_gate *shortcuts)
{
    skein_scope_cancel(&shortcuts->fiber);
    skein_scope_join(&shortcuts->fiber);
}
