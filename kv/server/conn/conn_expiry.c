/* SPDX-License-Identifier: Apache-2.0 */
/* Only the writes that name a moment make a server ask for a partition's log time. The nearest
 * replica answers without a leader, and its answer serves for a second. */
#include "base/amount.h"
#include "base/mem.h"
#include "base/spare.h"
#include "base/units.h"
#include "kv/command/expiry.h"
#include "kv/compat/features.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn/expiry.h"
#include "kv/server/timeouts.h"
#include "kv/server/turn/submit.h"
#include "skein/timer.h"

#define VALID_NS SECOND_NS
/* Long enough for the rest of a pipeline to be refused without waiting again. */
#define UNKNOWN_NS (100 * MS_NS)
#define LEAD_COUNT 256u
/* The reply ends with the present log time and a line break. */
#define PRESENT_FROM_END 10u

struct lead {
    uint32_t partition;
    uint64_t ahead_ms; /* of the wall clock */
    uint64_t valid_until_ns;
    bool is_unknown; /* no replica has answered, so that writes which need this are refused */
};

struct kv_log_leads {
    struct lead leads[LEAD_COUNT]; /* by the partition's id, modulo their number */
};

static uint64_t
wall_ms(void)
{
    return skein_wall_ns() / MS_NS;
}

static struct lead *
lead_of(struct kv_server *server, uint16_t slot)
{
    uint32_t partition = kv_layout_owner(server->layout, slot)->id;
    if (!server->log_leads)
        server->log_leads = mem_zalloc(sizeof(*server->log_leads));
    struct lead *lead = &server->log_leads->leads[partition % LEAD_COUNT];
    if (lead->partition != partition)
        *lead = (struct lead){partition};
    return lead;
}

/* Any replica can answer, even without a leader. */
static void
measure(struct kv_server *server, uint16_t slot)
{
    static const uint8_t name = KV_INTERNAL_FETCH, op = KV_FETCH_KEYS | KV_FETCH_PEEK;
    uint64_t deadline_ns = timeouts_deadline(kv_server_timeouts(server), TIMEOUT_EXCHANGE);
    int rc = 0;
    struct replica_call call = {
        .kind = REPLICA_READ, .level = REPLICA_STALE, .stale_ns = UINT64_MAX};
    struct wire_writer batch = {0};
    if (kv_server_await(server, KV_FEATURE_TXN_TIME, deadline_ns)) {
        kv_batch_begin(&batch, &server->options.limits);
        kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, {&op, 1}}, 2);
        call.command = spare_take(&batch);
        rc = kv_submit(server, (struct kv_slots){slot, slot}, &call,
                       skein_deadline_in(server->options.command_timeout_ns));
    }
    struct lead *lead = lead_of(server, slot);
    struct bytes reply = call.reply;
    if (reply.count > PRESENT_FROM_END && reply.data[0] == '$')
        lead->ahead_ms =
            amount_less(wire_load(reply.data + reply.count - PRESENT_FROM_END, 8), wall_ms());
    lead->is_unknown = rc < 0;
    lead->valid_until_ns = skein_coarse_now_ns() + (rc < 0 ? UNKNOWN_NS : VALID_NS);
    bytes_unref(&call.reply);
    bytes_unref(&call.command);
    wire_writer_deinit(&batch);
}

static uint16_t
slot_of(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_slots slots = kv_route(command, argv, argc);
    return kv_slots_is_empty(slots) ? 0 : slots.first;
}

bool
kv_conn_doubts_expiry(struct kv_conn *conn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc)
{
    uint64_t expiry_ms = kv_command_expiry_ms(command, argv, argc);
    if (expiry_ms == 0)
        return false;
    const struct lead *lead = lead_of(conn->server, slot_of(command, argv, argc));
    uint64_t now_ms = wall_ms();
    if (skein_coarse_now_ns() >= lead->valid_until_ns || lead->is_unknown)
        return expiry_ms > now_ms;
    return kv_expiry_is_early(expiry_ms, now_ms + lead->ahead_ms, now_ms);
}

bool
kv_conn_refuse_expiry(struct kv_conn *conn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc)
{
    uint16_t slot = slot_of(command, argv, argc);
    if (skein_coarse_now_ns() >= lead_of(conn->server, slot)->valid_until_ns)
        measure(conn->server, slot);
    const struct lead *lead = lead_of(conn->server, slot);
    uint64_t now_ms = wall_ms(), log_ms = now_ms + lead->ahead_ms;
    if (lead->is_unknown)
        kv_conn_error(conn_buffer_out(conn), -SKEIN_ENOLEADER, false,
                      conn->server->options.command_timeout_ns);
    else if (kv_expiry_is_early(kv_command_expiry_ms(command, argv, argc), log_ms, now_ms))
        kv_reply_early_expiry(conn_buffer_out(conn), log_ms, now_ms);
    else
        return false;
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    return true;
}
