/* SPDX-License-Identifier: Apache-2.0 */
/* Any requests as commands of skein-etcd's state machine: each field of the input is one, with its
 * kind as the field's number. No request may fail the machine, every response must decode, and a
 * node that makes no responses must reach the same state. */
#include "etcd/api/call.h"
#include "etcd/api/validate.h"
#include "etcd/state/machine.h"
#include "tests/fuzz/on_shard.h"

static void
apply(struct etcd_store *const stores[2], enum etcd_command kind, struct etcd_span message)
{
    struct etcd_buffer command = {0}, response = {0};
    struct etcd_arena arena;
    void *decoded;
    etcd_arena_init(&arena);
    etcd_command_begin(&command, kind, (struct etcd_user){.name = etcd_text("root")});
    etcd_put_raw(&command, message.data, message.count);
    enum etcd_error error = etcd_command_apply(stores[0], etcd_buffer_span(&command), 1, &response);
    skein_assert(etcd_command_apply(stores[1], etcd_buffer_span(&command), 1, NULL) == error);
    skein_assert(!stores[0]->failure && !stores[1]->failure);
    skein_assert(memcmp(&stores[0]->meta, &stores[1]->meta, sizeof(struct etcd_meta)) == 0);
    /* A renewal's reply is no message, but the times of a batch of leases. */
    for (size_t i = 0; i < etcd_method_count && !error && kind != ETCD_COMMAND_RENEW; i++)
        if (etcd_methods[i].command == kind)
            skein_assert(etcd_decode(&arena, etcd_methods[i].response_type,
                                     etcd_buffer_span(&response), &decoded) != ETCD_MALFORMED);
    etcd_arena_deinit(&arena);
    etcd_buffer_deinit(&command);
    etcd_buffer_deinit(&response);
}

/* Whether a node would write @request to the log for a client. */
static bool
is_admitted(struct etcd_field request)
{
    struct etcd_txn_traits traits;
    struct etcd_arena arena;
    void *message;
    bool is_valid = request.number > ETCD_COMMAND_TICK && request.number < ETCD_COMMAND_END;
    etcd_arena_init(&arena);
    if (request.number == ETCD_COMMAND_PUT)
        is_valid =
            !etcd_decode(&arena, &etcdserverpb__put_request__descriptor, request.bytes, &message) &&
            !etcd_validate_put(message);
    if (request.number == ETCD_COMMAND_TXN)
        is_valid =
            !etcd_decode(&arena, &etcdserverpb__txn_request__descriptor, request.bytes, &message) &&
            !etcd_validate_txn(message, 128, &traits);
    etcd_arena_deinit(&arena);
    return is_valid;
}

static void
tick(struct etcd_store *const stores[2])
{
    Skeinetcd__Tick message = SKEINETCD__TICK__INIT;
    struct etcd_buffer bytes = {0};
    message.clock_ms = stores[0]->meta.clock_ms;
    message.elapsed_ms = 400;
    message.quota_bytes = 4096;
    message.floor = stores[0]->meta.compacted;
    message.sweep_count = 2;
    etcd_encode(&bytes, &message.base);
    apply(stores, ETCD_COMMAND_TICK, etcd_buffer_span(&bytes));
    etcd_buffer_deinit(&bytes);
}

static int
run(void *input)
{
    struct etcd_machine_config config = {0};
    struct etcd_field request;
    void *a, *b;
    skein_assert(etcd_machine_ops.open(&a, &config) == 0 &&
                 etcd_machine_ops.open(&b, &config) == 0);
    struct etcd_store *const stores[2] = {a, b};
    while (etcd_take_field(input, &request)) {
        tick(stores);
        if (is_admitted(request))
            apply(stores, request.number, request.bytes);
    }
    etcd_machine_ops.close(a);
    etcd_machine_ops.close(b);
    return 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    fuzz_on_shard(run, &(struct etcd_span){data, count});
    return 0;
}
