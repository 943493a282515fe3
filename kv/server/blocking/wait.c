/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/wait.h"

#include "base/amount.h"
#include "cluster/partition/node.h"
#include "kv/command/service.h"
#include "kv/server/timeouts.h"
#include "skein/shard.h"

#define GENERATION_AT 1
#define RETRY_NS UINT64_C(50000000)
/* So a node repeats about 400 requests a second, until they last for KV_WAIT_NS_MAX. */
#define WAIT_NS_PER_CLIENT UINT64_C(2500000)

static void
put_text(struct wire_writer *out, struct kv_arg text)
{
    wire_put_u32(out, (uint32_t)text.count);
    wire_put_raw(out, text.data, text.count);
}

static void
encode(struct wire_writer *out, const struct keyspace_waiter *wanted, struct bytes batch)
{
    wire_put_u8(out, KV_SERVE_WAIT);
    wire_put_u32(out, 0);
    wire_put_u64(out, wanted->id);
    wire_put_u64(out, wanted->timeout_ms);
    wire_put_u8(out, wanted->db);
    wire_put_u8(out, (uint8_t)wanted->type);
    wire_put_u32(out, wanted->key_count);
    for (uint32_t i = 0; i < wanted->key_count; i++)
        put_text(out, wanted->keys[i]);
    put_text(out, wanted->group);
    if (wanted->type == KV_NONE)
        wire_put_raw(out, batch.data, batch.count);
    else if (wanted->claims)
        wire_put_u8(out, 1);
}

static void
ask(struct kv_server *server, const struct kv_part *part, struct partition_call *call)
{
    struct wire_reader in =
        wire_reader_of(call->call.command.data + 1, call->call.command.count - 1);
    struct wire_writer reply = {0};
    if (!part->replica) {
        uint64_t wait_ns = amount_min(
            amount_max(server->blocked.count * WAIT_NS_PER_CLIENT, KV_WAIT_NS), KV_WAIT_NS_MAX);
        partition_call_all(server->partitions, call, 1,
                           timeouts_deadline(kv_server_timeouts(server), TIMEOUT_ANSWER) + wait_ns);
        return;
    }
    call->call.status = kv_wait_serve(part->replica, &in, &reply, SKEIN_NEVER);
    call->call.reply = bytes_copy(reply.data, reply.count);
    wire_writer_deinit(&reply);
}

bool
kv_wait_for_turn(struct kv_server *server, struct kv_slots slots,
                 const struct keyspace_waiter *wanted, struct bytes batch)
{
    struct wire_writer out = {0};
    const struct kv_part *part;
    bool goes = false;
    encode(&out, wanted, batch);
    /* If a split has separated the keys, the loop ends and the caller divides them again. */
    while (!goes && !skein_cancelled() && (part = kv_layout_find(server->layout, slots))) {
        wire_store(out.data + GENERATION_AT, part->generation, 4);
        struct partition_call call = {
            PARTITION_SERVE,
            part->id,
            0,
            {.kind = REPLICA_READ, .command = bytes_borrow(out.data, out.count)}};
        ask(server, part, &call);
        goes = call.call.reply.count == 1 && call.call.reply.data[0];
        bytes_unref(&call.call.reply);
        if (call.call.status < 0)
            (void)!skein_sleep(skein_deadline_in(RETRY_NS));
    }
    wire_writer_deinit(&out);
    return !skein_cancelled();
}
